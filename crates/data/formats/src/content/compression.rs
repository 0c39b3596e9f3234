//! How objects are compressed, and what that is called in names and headers.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

use crate::ChoiceError;
use crate::choice;

/// The compression of an object.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Compression {
    /// The records as they are.
    #[default]
    None,
    /// One gzip member.
    Gzip,
    /// One Zstandard frame.
    Zstd,
    /// Snappy in the stream format of snappy-java, which is not Snappy's own framing format.
    Snappy,
    /// Snappy in the blocks of Hadoop's `SnappyCodec`.
    HadoopSnappy,
    /// A zip archive with one file.
    Zip,
}

impl Compression {
    /// All compressions.
    pub const ALL: [Compression; 6] = [
        Compression::None,
        Compression::Gzip,
        Compression::Zstd,
        Compression::Snappy,
        Compression::HadoopSnappy,
        Compression::Zip,
    ];

    /// Gzip or Zstandard, if a record begins like one of them.
    pub(super) fn of_record(record: &[u8]) -> Option<Compression> {
        match record {
            [0x1f, 0x8b, 0x08, ..] => Some(Compression::Gzip),
            [0x28, 0xb5, 0x2f, 0xfd, ..] => Some(Compression::Zstd),
            _ => None,
        }
    }

    /// The word for it in settings.
    pub fn name(self) -> &'static str {
        match self {
            Compression::None => "none",
            Compression::Gzip => "gzip",
            Compression::Zstd => "zstd",
            Compression::Snappy => "snappy",
            Compression::HadoopSnappy => "hadoop_snappy",
            Compression::Zip => "zip",
        }
    }

    /// The header `Content-Encoding` of an object, as Amazon Data Firehose sets it.
    pub fn content_encoding(self) -> Option<&'static str> {
        match self {
            Compression::None => None,
            Compression::Gzip => Some("gzip"),
            Compression::Zstd => Some("zstd"),
            Compression::Snappy => Some("snappy-java"),
            Compression::HadoopSnappy => Some("hadoop-snappy"),
            Compression::Zip => Some("zip"),
        }
    }

    /// The end of an object's name, with its dot; empty without compression.
    pub fn extension(self) -> &'static str {
        match self {
            Compression::None => "",
            Compression::Gzip => ".gz",
            Compression::Zstd => ".zst",
            Compression::Snappy | Compression::HadoopSnappy => ".snappy",
            Compression::Zip => ".zip",
        }
    }
}

impl fmt::Display for Compression {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl FromStr for Compression {
    type Err = ChoiceError;

    fn from_str(given: &str) -> Result<Self, Self::Err> {
        choice::parse("compression", given, &Self::ALL, Self::name)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn settings_and_commands_use_the_same_words() {
        for compression in Compression::ALL {
            assert_eq!(compression.to_string().parse(), Ok(compression));
            assert_eq!(serde_json::to_value(compression).unwrap(), compression.name());
        }
        assert_eq!("HADOOP-SNAPPY".parse(), Ok(Compression::HadoopSnappy));
        let error = "lz4\n".parse::<Compression>().unwrap_err().to_string();
        assert_eq!(error, "`lz4\\n` is not a compression: use one of none, gzip, zstd, snappy, hadoop_snappy, zip");
    }
}
