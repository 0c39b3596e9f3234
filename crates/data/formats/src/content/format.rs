//! How records follow each other in an object.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

use crate::ChoiceError;
use crate::choice;

/// The format of an object.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Format {
    /// Record after record, with nothing in between.
    Raw,
    /// A line break after each record that does not end with one. It is compressed if the record is.
    #[default]
    Lines,
    /// One JSON object a record, on a line of its own, with the members that `thalweg tail -o json` prints: `shard`,
    /// `sequence_number`, `sub_sequence_number` of a record that a producer library packed, `arrived`,
    /// `partition_key`, its attributes if it has any,
    /// and `data` or `data_base64`. Unlike there, `data` is the JSON value if the record is JSON. If
    /// it is other text, `data` is that text; if it is not UTF-8, `data_base64` has its bytes.
    JsonLines,
}

impl Format {
    /// All formats.
    pub const ALL: [Format; 3] = [Format::Raw, Format::Lines, Format::JsonLines];

    /// The word for it in settings.
    pub fn name(self) -> &'static str {
        match self {
            Format::Raw => "raw",
            Format::Lines => "lines",
            Format::JsonLines => "json_lines",
        }
    }
}

impl fmt::Display for Format {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl FromStr for Format {
    type Err = ChoiceError;

    fn from_str(given: &str) -> Result<Self, Self::Err> {
        choice::parse("format", given, &Self::ALL, Self::name)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn settings_and_commands_use_the_same_words() {
        for format in Format::ALL {
            assert_eq!(format.to_string().parse(), Ok(format));
            assert_eq!(serde_json::to_value(format).unwrap(), format.name());
        }
    }
}
