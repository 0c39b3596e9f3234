//! Takes a record apart before it is delivered, as the processors of Amazon Data Firehose do.
//!
//! ```text
//!   record ──► decompress ──► extract the messages ──► split ──► parts
//! ```
//! Holds: a record gives all of its parts or an error, and no more bytes than the caller allows.

use std::fmt;
use std::str::FromStr;

use base64_simd::STANDARD as BASE64;
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;

use super::{Compression, DecodeError, decompress};
use crate::{ChoiceError, choice};

/// How records are taken apart. By default they stay as they are.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Unpack {
    /// The first step.
    pub decompress: Option<Decompress>,
    /// The second step, for records that were compressed.
    pub extract: Option<Extract>,
    /// The third step.
    pub split: Option<Split>,
}

/// Which records are decompressed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Decompress {
    /// All of them; one that is not gzip is refused.
    Gzip,
    /// Those that begin like gzip or Zstandard.
    Auto,
}

/// The envelope around messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Extract {
    /// That of a subscription of CloudWatch Logs. Each message becomes a line.
    CloudwatchLogs,
}

/// Where a record is divided.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Split {
    /// Between JSON values that follow each other.
    Json,
    /// At these bytes, which belong to no part.
    Delimiter(Vec<u8>),
}

/// Why a record cannot be taken apart.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum UnpackError {
    /// It cannot be decompressed.
    #[error("the record is not {0}, or it is damaged: {1}")]
    Damaged(Compression, String),
    /// Its content is longer than the caller allows.
    #[error("the decompressed record exceeds the maximum of {0} bytes: send smaller records")]
    TooLong(usize),
    /// It lacks the envelope.
    #[error(
        "the record is not a CloudWatch Logs message: it needs `messageType`, and `logEvents` with a `message` each"
    )]
    NoEnvelope,
    /// It cannot be split.
    #[error("the record is not a sequence of JSON values: {0}")]
    NoJson(String),
    /// It has too many parts.
    #[error("the record has more than {} parts: send smaller records", Unpack::PARTS_MAX)]
    TooManyParts,
}

impl Unpack {
    /// Most parts of one record: the events in a batch of CloudWatch Logs.
    pub const PARTS_MAX: usize = 10_000;

    /// Whether records stay as they are.
    pub fn is_none(&self) -> bool {
        self.decompress.is_none() && self.extract.is_none() && self.split.is_none()
    }

    /// The parts of a record, which may have `bytes_max` bytes without its compression.
    pub fn parts(&self, record: &Bytes, bytes_max: usize) -> Result<Vec<Bytes>, UnpackError> {
        let compression = self.decompress.and_then(|which| match which {
            Decompress::Gzip => Some(Compression::Gzip),
            Decompress::Auto => Compression::of_record(record),
        });
        let content = compression.map(|compression| content(record, compression, bytes_max)).transpose()?;
        let messages = match (content, self.extract) {
            (Some(content), Some(Extract::CloudwatchLogs)) => log_messages(&content)?,
            (Some(content), None) => vec![content],
            (None, _) => vec![record.clone()],
        };
        let mut parts = Vec::new();
        for message in messages {
            match &self.split {
                Some(split) => parts.extend(split.parts(&message)?),
                None => parts.push(message),
            }
            if parts.len() > Unpack::PARTS_MAX {
                return Err(UnpackError::TooManyParts);
            }
        }
        Ok(parts)
    }
}

fn content(record: &[u8], compression: Compression, bytes_max: usize) -> Result<Bytes, UnpackError> {
    match decompress(record, compression, bytes_max) {
        Ok(content) => Ok(content.into_boxed_slice().into()),
        Err(DecodeError::Damaged { compression, reason }) => Err(UnpackError::Damaged(compression, reason)),
        Err(DecodeError::TooLong { bytes_max }) => Err(UnpackError::TooLong(bytes_max)),
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Envelope {
    message_type: String,
    log_events: Vec<LogEvent>,
}

#[derive(Deserialize)]
struct LogEvent {
    message: Box<str>,
}

fn log_messages(content: &[u8]) -> Result<Vec<Bytes>, UnpackError> {
    let envelope: Envelope = serde_json::from_slice(content).map_err(|_| UnpackError::NoEnvelope)?;
    // With such a record, CloudWatch Logs only checks that it reaches the stream.
    if envelope.message_type == "CONTROL_MESSAGE" {
        return Ok(Vec::new());
    }
    if envelope.log_events.len() > Unpack::PARTS_MAX {
        return Err(UnpackError::TooManyParts);
    }
    let line = |LogEvent { message }| Bytes::from([message.strip_suffix('\n').unwrap_or(&message), "\n"].concat());
    Ok(envelope.log_events.into_iter().map(line).collect())
}

impl Split {
    /// At most one part too many. They are copies, so that one that is kept does not keep the whole record in memory.
    fn parts(&self, data: &[u8]) -> Result<Vec<Bytes>, UnpackError> {
        match self {
            Split::Json => serde_json::Deserializer::from_slice(data)
                .into_iter::<&RawValue>()
                .take(Unpack::PARTS_MAX + 1)
                .map(|value| value.map(|value| Bytes::copy_from_slice(value.get().as_bytes())))
                .collect::<Result<_, _>>()
                .map_err(|error| UnpackError::NoJson(error.to_string())),
            Split::Delimiter(delimiter) => {
                let mut start = 0;
                let ends = memchr::memmem::find_iter(data, delimiter).chain([data.len()]);
                let parts = ends.map(|end| &data[std::mem::replace(&mut start, end + delimiter.len())..end]);
                Ok(parts
                    .filter(|part| !part.is_empty())
                    .take(Unpack::PARTS_MAX + 1)
                    .map(Bytes::copy_from_slice)
                    .collect())
            }
        }
    }
}

impl Decompress {
    /// The word for it in settings.
    pub fn name(self) -> &'static str {
        match self {
            Decompress::Gzip => "gzip",
            Decompress::Auto => "auto",
        }
    }
}

impl FromStr for Decompress {
    type Err = ChoiceError;

    fn from_str(given: &str) -> Result<Self, ChoiceError> {
        choice::parse("decompression method", given, &[Decompress::Gzip, Decompress::Auto], Self::name)
    }
}

impl Extract {
    /// The word for it in settings.
    pub fn name(self) -> &'static str {
        match self {
            Extract::CloudwatchLogs => "cloudwatch_logs",
        }
    }
}

impl FromStr for Extract {
    type Err = ChoiceError;

    fn from_str(given: &str) -> Result<Self, ChoiceError> {
        choice::parse("supported envelope", given, &[Extract::CloudwatchLogs], Self::name)
    }
}

impl fmt::Display for Split {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Split::Json => f.write_str("json"),
            Split::Delimiter(delimiter) if delimiter == b"\n" => f.write_str("lines"),
            Split::Delimiter(delimiter) => write!(f, "base64:{}", BASE64.encode_to_string(delimiter)),
        }
    }
}

impl FromStr for Split {
    type Err = ChoiceError;

    fn from_str(given: &str) -> Result<Self, ChoiceError> {
        let encoded = given.trim().strip_prefix("base64:").and_then(|text| BASE64.decode_to_vec(text).ok());
        match (given.trim().to_ascii_lowercase().as_str(), encoded) {
            ("json", _) => Ok(Split::Json),
            ("lines", _) => Ok(Split::Delimiter(b"\n".to_vec())),
            (_, Some(delimiter)) if !delimiter.is_empty() => Ok(Split::Delimiter(delimiter)),
            _ => Err(ChoiceError {
                setting: "record splitting method",
                given: given.chars().take(64).collect(),
                words: vec!["json", "lines", "base64:DELIMITER"],
            }),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::gzip;

    fn parts([decompress, extract, split]: [&str; 3], record: &[u8]) -> Result<Vec<Bytes>, UnpackError> {
        let unpack =
            Unpack { decompress: decompress.parse().ok(), extract: extract.parse().ok(), split: split.parse().ok() };
        unpack.parts(&Bytes::copy_from_slice(record), 1_000)
    }

    #[test]
    fn compressed_records_give_their_content_within_the_bound() {
        for record in [gzip(b"a"), zstd::encode_all(&b"a"[..], 0).unwrap(), b"a".to_vec()] {
            assert_eq!(parts(["auto", "", ""], &record).unwrap(), ["a"]);
        }
        assert!(matches!(parts(["gzip", "", ""], b"a"), Err(UnpackError::Damaged(..))));
        assert!(matches!(parts(["auto", "", ""], &gzip(b"abc")[..15]), Err(UnpackError::Damaged(..))));
        assert_eq!(parts(["gzip", "", ""], &gzip(&[0; 1_001])), Err(UnpackError::TooLong(1_000)));
    }

    #[test]
    fn each_message_of_cloudwatch_logs_becomes_a_line() {
        let of = |text: &str| parts(["gzip", "cloudwatch-logs", ""], &gzip(text.as_bytes()));
        let logs = r#"{"messageType":"DATA_MESSAGE","logEvents":[{"id":"1","message":"a \"b\""},{"message":"c\n"}]}"#;
        assert_eq!(of(logs).unwrap(), ["a \"b\"\n", "c\n"]);
        assert_eq!(of(&logs.replace("DATA", "CONTROL")), Ok(Vec::new()));
        assert_eq!(of("{}"), Err(UnpackError::NoEnvelope));
    }

    #[test]
    fn a_record_is_split_without_a_change_of_its_values_or_refused_as_a_whole() {
        let json = parts(["", "", "json"], b"{\"a\": 1.10}{\"b\":\"}{\"}\n[1e999]").unwrap();
        assert_eq!(json, ["{\"a\": 1.10}", "{\"b\":\"}{\"}", "[1e999]"]);
        assert!(matches!(parts(["", "", "json"], b"{}{"), Err(UnpackError::NoJson(_))));
        assert_eq!(parts(["", "", "base64:IyM="], b"##a#b####c##").unwrap(), ["a#b", "c"]);
        let lines = |count| parts(["", "", "lines"], &b"a\n".repeat(count)).map(|parts| parts.len());
        assert_eq!(lines(Unpack::PARTS_MAX), Ok(Unpack::PARTS_MAX));
        assert_eq!(lines(Unpack::PARTS_MAX + 1), Err(UnpackError::TooManyParts));
    }

    #[test]
    fn a_way_to_split_is_shown_as_it_is_given() {
        for given in ["json", "lines", "base64:IyM="] {
            assert_eq!(given.parse::<Split>().unwrap().to_string(), given);
        }
        assert!(["base64:", "base64:#", ";"].iter().all(|given| given.parse::<Split>().is_err()));
    }
}
