//! How the values of partition keys stand in the names of objects.

use std::fmt::Write;

use serde::{Deserialize, Serialize};

use crate::Prefix;

/// The characters that Hive escapes, beside control characters, which no partition key has.
const ESCAPED: &str = "\"#%'*/:=?\\[]^{";
/// The values that readers take for null.
const NULLS: [&str; 2] = ["null", "__HIVE_DEFAULT_PARTITION__"];

/// How values become folders. An object that is written again needs the rules of its first attempt, to get the same name.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum FolderRules {
    /// Those of nodes below feature level 4: numbers have 64 bits, times are seconds, and nothing is escaped.
    #[default]
    Former,
    /// Values stand as they are, as with Amazon Data Firehose.
    Plain,
    /// Values are escaped in folders of the form `name=value`.
    Hive,
}

impl FolderRules {
    /// The value of a partition key as it stands in this prefix.
    pub fn in_prefix(self, prefix: &Prefix, key: &str, value: String) -> String {
        if self == FolderRules::Hive && prefix.has_in_hive_folder(key) { escaped(value) } else { value }
    }
}

fn escaped(value: String) -> String {
    let looks_null = NULLS.iter().any(|null| value.eq_ignore_ascii_case(null));
    let mut escaped = String::with_capacity(value.len());
    for (place, letter) in value.char_indices() {
        match (letter.is_ascii_punctuation() && ESCAPED.contains(letter)) || (looks_null && place == 0) {
            true => write!(escaped, "%{:02X}", u32::from(letter)).expect("a string takes every text"),
            false => escaped.push(letter),
        }
    }
    escaped
}
