//! A record as one line of JSON.
//!
//! Holds: a line is valid JSON without line breaks, whatever bytes the record has.

use std::fmt;
use std::io::Write;

use base64_simd::STANDARD as BASE64;
use jiff::Timestamp;
use serde::de::{DeserializeSeed, Deserializer, Error, MapAccess, SeqAccess, Visitor};

use super::ObjectRecord;

/// A value that is nested deeper is written as text, because many programs refuse to read it.
const DEPTH_MAX: u32 = 100;

/// Appends the line of a record, with its line break.
pub(super) fn write(line: &mut Vec<u8>, record: &ObjectRecord<'_>) {
    line.extend_from_slice(b"{\"shard\":\"");
    append(line, format_args!("{}", record.shard));
    line.extend_from_slice(b"\",\"sequence_number\":");
    text(line, record.sequence_number);
    if let Some(place) = record.sub_sequence_number {
        append(line, format_args!(",\"sub_sequence_number\":{place}"));
    }
    let arrived = i64::try_from(record.arrived.0).ok().and_then(|millis| Timestamp::from_millisecond(millis).ok());
    append(line, format_args!(",\"arrived\":\"{:.3}\"", arrived.unwrap_or(Timestamp::MAX)));
    line.extend_from_slice(b",\"partition_key\":");
    text(line, record.partition_key);
    if !record.attributes.is_empty() {
        // The members of this object continue those of the line.
        let object =
            serde_json::to_vec(&crate::attribute_fields(record.attributes)).expect("texts and numbers are JSON");
        let members = &object[1..object.len() - 1];
        line.extend((!members.is_empty()).then_some(b','));
        line.extend_from_slice(members);
    }
    data(line, record.data);
    line.extend_from_slice(b"}\n");
}

fn data(line: &mut Vec<u8>, data: &[u8]) {
    let Ok(utf8) = std::str::from_utf8(data) else {
        line.extend_from_slice(b",\"data_base64\":\"");
        line.extend_from_slice(BASE64.encode_to_string(data).as_bytes());
        line.push(b'"');
        return;
    };
    line.extend_from_slice(b",\"data\":");
    if is_json(utf8) {
        // In JSON, a line break only stands between values and marks, where it has no meaning.
        data.split(|byte| matches!(byte, b'\n' | b'\r')).for_each(|piece| line.extend_from_slice(piece));
    } else {
        text(line, utf8);
    }
}

fn append(line: &mut Vec<u8>, text: fmt::Arguments<'_>) {
    line.write_fmt(text).expect("a vector takes every text");
}

fn text(line: &mut Vec<u8>, text: &str) {
    serde_json::to_writer(line, text).expect("a vector takes every text");
}

/// Whether other programs can read the text as one JSON value.
fn is_json(text: &str) -> bool {
    let mut json = serde_json::Deserializer::from_str(text);
    Readable { depth: 0 }.deserialize(&mut json).is_ok() && json.end().is_ok()
}

/// Reads any value and keeps nothing. Unlike `IgnoredAny`, it refuses numbers and escapes that cannot be represented.
#[derive(Clone, Copy)]
struct Readable {
    depth: u32,
}

impl Readable {
    fn inner<E: Error>(self) -> Result<Readable, E> {
        match self.depth < DEPTH_MAX {
            true => Ok(Readable { depth: self.depth + 1 }),
            false => Err(E::custom("nested too deep")),
        }
    }
}

impl<'de> DeserializeSeed<'de> for Readable {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<(), D::Error> {
        deserializer.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for Readable {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a JSON value")
    }

    fn visit_unit<E: Error>(self) -> Result<(), E> {
        Ok(())
    }

    fn visit_bool<E: Error>(self, _: bool) -> Result<(), E> {
        Ok(())
    }

    fn visit_i64<E: Error>(self, _: i64) -> Result<(), E> {
        Ok(())
    }

    fn visit_u64<E: Error>(self, _: u64) -> Result<(), E> {
        Ok(())
    }

    fn visit_f64<E: Error>(self, _: f64) -> Result<(), E> {
        Ok(())
    }

    fn visit_str<E: Error>(self, _: &str) -> Result<(), E> {
        Ok(())
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut values: A) -> Result<(), A::Error> {
        let inner = self.inner()?;
        while values.next_element_seed(inner)?.is_some() {}
        Ok(())
    }

    fn visit_map<A: MapAccess<'de>>(self, mut members: A) -> Result<(), A::Error> {
        let inner = self.inner()?;
        while members.next_key_seed(inner)?.is_some() {
            members.next_value_seed(inner)?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use serde_json::{Value, json};
    use thalweg_types::{AttributeView, ShardId, UnixMillis};

    use super::*;
    use crate::attributes::tests::{HEADERS, example};

    fn line(data: &[u8], partition_key: &str) -> String {
        line_with(data, partition_key, AttributeView::default())
    }

    fn line_with(data: &[u8], partition_key: &str, attributes: AttributeView<'_>) -> String {
        let mut line = Vec::new();
        let record = ObjectRecord {
            sequence_number: "495",
            sub_sequence_number: None,
            shard: ShardId(2),
            arrived: UnixMillis(1_500),
            partition_key,
            attributes,
            data,
        };
        write(&mut line, &record);
        String::from_utf8(line).unwrap()
    }

    fn data_of(data: &[u8]) -> Value {
        serde_json::from_str::<Value>(&line(data, "k")).unwrap()["data"].clone()
    }

    #[test]
    fn a_line_has_the_members_that_tail_prints() {
        let expected = "{\"shard\":\"shardId-000000000002\",\"sequence_number\":\"495\",\
            \"arrived\":\"1970-01-01T00:00:01.500Z\",\"partition_key\":\"k \\\"\",\"data\":{\"a\": 1.50}}\n";
        assert_eq!(line(b"{\"a\": 1.50}\n", "k \""), expected);
    }

    #[test]
    fn json_is_a_value_and_everything_else_text() {
        assert_eq!(data_of(b"{\r\n  \"a\": [1,\n 2]\n}\n"), json!({"a": [1, 2]}));
        assert_eq!(data_of(b"12"), json!(12));
        for text in ["", "a\nb", "{\"a\": 1} {\"a\": 2}", "007", "\"\\ud800\"", "1e999", "{'a': 1}"] {
            assert_eq!(data_of(text.as_bytes()), json!(text));
        }
        let deep = "[".repeat(5_000) + &"]".repeat(5_000);
        assert_eq!(data_of(deep.as_bytes()), json!(deep));
    }

    proptest! {
        #[test]
        fn every_record_is_one_line_that_can_be_read(data in any::<Vec<u8>>(), key in ".*") {
            let line = line(&data, &key);
            prop_assert_eq!(line.find(['\n', '\r']), Some(line.len() - 1));
            let object: Value = serde_json::from_str(&line).unwrap();
            prop_assert_eq!(object["partition_key"].as_str(), Some(&*key));
            if let Some(base64) = object["data_base64"].as_str() {
                prop_assert_eq!(BASE64.decode_to_vec(base64).unwrap(), data);
            }
        }

        #[test]
        fn text_that_looks_like_json_gives_a_line_that_can_be_read(data in r#"[\[\]{}",:0-9eE.\\u\n -]{0,12}"#) {
            prop_assert!(serde_json::from_str::<Value>(&line(data.as_bytes(), "k")).is_ok());
        }
    }

    #[test]
    fn a_line_has_the_headers_and_the_time_of_its_record() {
        let line = line_with(b"1", "k", example().view());
        assert!(
            line.ends_with(&format!("\"k\",\"headers\":{HEADERS},\"producer_time_ms\":1500,\"data\":1}}\n")),
            "{line}"
        );
    }
}
