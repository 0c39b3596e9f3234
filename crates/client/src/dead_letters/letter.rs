//! The stored format of a dead letter: one JSON object, under the partition key of its record, and with its attributes.
//!
//! Holds: data of any bytes comes back unchanged. A reader ignores members that it does not know, and refuses another
//! version.

use std::borrow::Cow;

use base64_simd::STANDARD as BASE64;
use serde::{Deserialize, Serialize};
use thalweg_lanes::{Cause, GivenUp};
use thalweg_types::{Attributes, Marks, Record, StreamName, UnixMillis};

use crate::user_record::UserRecord;

const VERSION: u32 = 1;
/// Most characters of a reason.
const REASON_CHARS_MAX: usize = 1_000;
const CAUSES: [(Cause, &str); 3] = [(Cause::Failed, "failed"), (Cause::Refused, "refused"), (Cause::TooOld, "too_old")];

/// A record that its handler could not take, with where it came from and why it was given up.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct DeadLetter {
    /// The stream of the record.
    pub stream: StreamName,
    /// The consumer group that gave it up. That of a trigger is `trigger:NAME`.
    pub group: String,
    /// The record as it was.
    pub record: UserRecord,
    /// False if the letter would be too large with the record's data. The data is then only in the record's stream.
    pub has_data: bool,
    /// Which rule gave it up.
    pub cause: Cause,
    /// The reason of its last failure; empty if it had none.
    pub reason: String,
    /// How often it has failed.
    pub attempts: u32,
}

#[derive(Serialize, Deserialize)]
struct Stored<'a> {
    dead_letter: u32,
    stream: String,
    group: Cow<'a, str>,
    shard: String,
    sequence_number: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    sub_sequence_number: Option<u32>,
    arrived_ms: u64,
    partition_key: Cow<'a, str>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    hash_key: Option<String>,
    cause: Cow<'a, str>,
    reason: Cow<'a, str>,
    attempts: u32,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    data: Option<Cow<'a, str>>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    data_base64: Option<String>,
    /// The letter has data, so it cannot have this mark of its record.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    tombstone: bool,
}

impl DeadLetter {
    /// The letter for a record of `stream` that `group` has given up.
    pub fn new(stream: &StreamName, group: &str, given_up: GivenUp<UserRecord>) -> DeadLetter {
        let GivenUp { record, cause, reason, attempts } = given_up;
        let reason = reason.chars().take(REASON_CHARS_MAX).collect();
        DeadLetter { stream: stream.clone(), group: group.to_owned(), record, has_data: true, cause, reason, attempts }
    }

    /// The cause as the stored format names it: `failed`, `refused` or `too_old`.
    pub fn cause_name(&self) -> &'static str {
        CAUSES.iter().find(|(cause, _)| *cause == self.cause).map_or("", |(_, name)| name)
    }

    /// The record for the dead-letter stream, and its attributes.
    pub(super) fn encode_with_attributes(&self) -> (Record, Attributes) {
        (self.encode(), with_tombstone(&self.record.attributes, false))
    }

    /// The letter in a record of a dead-letter stream, with the headers of the record that was given up; `None` if it is no
    /// dead letter of this version.
    pub fn of_record(stored: &UserRecord) -> Option<DeadLetter> {
        let mut letter = DeadLetter::decode(&stored.data)?;
        let is_tombstone = letter.record.attributes.view().marks().is_tombstone;
        letter.record.attributes = with_tombstone(&stored.attributes, is_tombstone);
        Some(letter)
    }

    /// The record for the dead-letter stream. [`DeadLetters::write`](super::DeadLetters::write) adds the headers.
    pub fn encode(&self) -> Record {
        let record = &self.record;
        // JSON needs six bytes for most control characters.
        let is_plain = |text: &&str| !text.bytes().any(|byte| byte < b' ' && !matches!(byte, b'\n' | b'\r' | b'\t'));
        let text = std::str::from_utf8(&record.data).ok().filter(is_plain);
        let stored = Stored {
            dead_letter: VERSION,
            stream: self.stream.to_string(),
            group: Cow::from(&self.group),
            shard: record.shard.to_string(),
            sequence_number: record.sequence_number.to_string(),
            sub_sequence_number: record.sub_sequence_number,
            arrived_ms: record.arrived.0,
            partition_key: Cow::from(&record.partition_key),
            hash_key: record.explicit_hash_key.map(|key| key.to_string()),
            cause: self.cause_name().into(),
            reason: Cow::from(&self.reason),
            attempts: self.attempts,
            data: text.filter(|_| self.has_data).map(Cow::from),
            data_base64: (self.has_data && text.is_none()).then(|| BASE64.encode_to_string(&record.data)),
            tombstone: record.attributes.view().marks().is_tombstone,
        };
        Record::new(&*record.partition_key, serde_json::to_vec(&stored).expect("texts and numbers are JSON"))
    }

    /// The letter in the data of a record, without headers; `None` if it is no dead letter of this version.
    pub fn decode(data: &[u8]) -> Option<DeadLetter> {
        let stored = serde_json::from_slice::<Stored<'_>>(data).ok().filter(|stored| stored.dead_letter == VERSION)?;
        let data = match (stored.data, stored.data_base64) {
            (Some(text), _) => Some(text.into_owned().into_bytes()),
            (None, Some(encoded)) => Some(BASE64.decode_to_vec(encoded).ok()?),
            (None, None) => None,
        };
        Some(DeadLetter {
            stream: stored.stream.parse().ok()?,
            group: stored.group.into_owned(),
            has_data: data.is_some(),
            record: UserRecord {
                shard: stored.shard.parse().ok()?,
                sequence_number: stored.sequence_number.parse().ok()?,
                sub_sequence_number: stored.sub_sequence_number,
                arrived: UnixMillis(stored.arrived_ms),
                partition_key: stored.partition_key.into_owned(),
                explicit_hash_key: stored.hash_key.map(|key| key.parse()).transpose().ok()?,
                data: data.unwrap_or_default().into(),
                attributes: with_tombstone(&Attributes::NONE, stored.tombstone),
                partition_offset: None,
            },
            cause: CAUSES.iter().find(|(_, name)| *name == stored.cause)?.0,
            reason: stored.reason.into_owned(),
            attempts: stored.attempts,
        })
    }
}

fn with_tombstone(attributes: &Attributes, is_tombstone: bool) -> Attributes {
    let view = attributes.view();
    Attributes::new(Marks { is_tombstone, ..view.marks() }, view.headers()).expect("the mark takes no further bytes")
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use thalweg_types::{HashKey, Header, OriginalKey, SequenceNumber, ShardId};

    use super::*;

    fn letter(data: Vec<u8>) -> DeadLetter {
        let (shard, arrived) = (ShardId(2), UnixMillis(5_000));
        let record = UserRecord {
            shard,
            sequence_number: SequenceNumber::new(UnixMillis(1_000), shard, 7, 0, arrived),
            sub_sequence_number: None,
            arrived,
            partition_key: "k".to_owned(),
            explicit_hash_key: None,
            data: data.into(),
            attributes: Attributes::NONE,
            partition_offset: None,
        };
        let given_up = GivenUp { record, cause: Cause::Failed, reason: "no".into(), attempts: 3 };
        DeadLetter::new(&"orders".parse().unwrap(), "billing", given_up)
    }

    proptest! {
        #[test]
        fn a_letter_comes_back_as_it_was(
            data in prop_oneof![any::<Vec<u8>>(), any::<String>().prop_map(String::into_bytes)],
            key: String, reason: String, hash_key: Option<u128>, sub_sequence_number: Option<u32>, cause in 0..3_usize,
        ) {
            let mut letter = DeadLetter { reason, cause: CAUSES[cause].0, ..letter(data) };
            (letter.record.partition_key, letter.record.explicit_hash_key) = (key, hash_key.map(HashKey));
            letter.record.sub_sequence_number = sub_sequence_number;
            prop_assert_eq!(DeadLetter::decode(&letter.encode().data), Some(letter));
        }
    }

    #[test]
    fn the_stored_form_stays() {
        let letter = letter(b"{}".to_vec());
        let stored = format!(
            r#"{{"dead_letter":1,"stream":"orders","group":"billing","shard":"shardId-000000000002","sequence_number":"{}","arrived_ms":5000,"partition_key":"k","cause":"failed","reason":"no","attempts":3,"data":"{{}}"}}"#,
            letter.record.sequence_number
        );
        assert_eq!(letter.encode(), Record::new("k", stored.clone()));
        assert_eq!(DeadLetter::decode(stored.replace(r#""dead_letter":1"#, r#""dead_letter":2"#).as_bytes()), None);
        let without_data = DeadLetter { has_data: false, ..letter };
        assert!(!DeadLetter::decode(&without_data.encode().data).unwrap().has_data);
    }

    #[test]
    fn a_letter_keeps_the_attributes_of_its_record_but_is_no_tombstone() {
        let mut given = letter(Vec::new());
        let marks = Marks { producer_time_ms: Some(7), key: OriginalKey::Null, is_tombstone: true };
        given.record.attributes = Attributes::new(marks, [Header::new("a", b"\xff")]).unwrap();
        let (Record { data, .. }, attributes) = given.encode_with_attributes();
        assert_eq!(attributes.view().marks(), Marks { is_tombstone: false, ..marks });
        let stored = UserRecord { data, attributes, ..given.record.clone() };
        assert_eq!(DeadLetter::of_record(&stored), Some(given));
    }
}
