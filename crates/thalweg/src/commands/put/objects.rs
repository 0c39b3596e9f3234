//! Records as JSON objects, in the form in which `tail -o json` prints them.
//!
//! Holds: what `tail` prints becomes the same record again, with its keys, headers and bytes. Other fields have no effect.

use base64_simd::STANDARD as BASE64;
use bytes::Bytes;
use serde_json::{Map, Value};
use thalweg_client::{Attributes, HashKey};
use thalweg_types::{AttributeFields, Partition};

use crate::exit::Failure;
use crate::names;

/// What an object says of a record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Object {
    pub(super) partition_key: Option<String>,
    pub(super) hash_key: Option<HashKey>,
    /// `None` also for a record that `tail` printed without a hash key: its partition key has to place it again.
    pub(super) partition: Option<Partition>,
    pub(super) attributes: Attributes,
    pub(super) data: Bytes,
}

impl Object {
    pub(super) fn parse(line: &[u8]) -> Result<Object, Failure> {
        let object: Map<String, Value> = serde_json::from_slice(line).map_err(|error| {
            Failure::usage(format!("expected a JSON object in the format of `tail -o json`: {error}"))
        })?;
        let hash_key = text(&object, "hash_key")?.map(names::hash_key).transpose();
        let hash_key = hash_key.map_err(|error| Failure::usage(error.to_string()))?;
        let data = match (text(&object, "data")?, text(&object, "data_base64")?) {
            (Some(data), None) => Bytes::from(data.to_owned()),
            (None, Some(data)) => {
                let decoded = BASE64.decode_to_vec(data);
                decoded.map_err(|error| Failure::usage(format!("`data_base64` is not valid base64: {error}")))?.into()
            }
            (None, None) if object.get("tombstone") == Some(&Value::Bool(true)) => Bytes::new(),
            (None, None) if object.contains_key("data") => {
                return Err(Failure::usage(
                    r#"`data` is null: add "tombstone": true to delete the key, or use "data": "" for an empty value"#,
                ));
            }
            (None, None) => return Err(Failure::usage("it has neither `data` nor `data_base64`")),
            (Some(_), Some(_)) => return Err(Failure::usage("it has both `data` and `data_base64`: remove one")),
        };
        let partition_key = text(&object, "partition_key")?.map(str::to_owned);
        let partition = partition(&object).filter(|_| hash_key.is_some() || !object.contains_key("offset"));
        let attributes = attributes(object)?;
        if attributes.view().marks().is_tombstone && !data.is_empty() {
            return Err(Failure::usage("a `tombstone` has no data: remove `tombstone`, or make `data` empty"));
        }
        Ok(Object { partition_key, hash_key, partition, attributes, data })
    }
}

/// The number in `partition`, quoted or not. Other values are not refused, because earlier releases accepted them.
fn partition(object: &Map<String, Value>) -> Option<Partition> {
    let value = object.get("partition")?;
    let number = value.as_u64().or_else(|| value.as_str()?.parse::<u64>().ok())?;
    Some(Partition::try_from(number).unwrap_or(Partition::MAX))
}

fn attributes(mut object: Map<String, Value>) -> Result<Attributes, Failure> {
    object.retain(|_, value| !value.is_null());
    let fields: AttributeFields = serde_json::from_value(object.into()).map_err(|error| {
        let form = r#""headers": [{"name": "a", "value": "b"}], "producer_time_ms": 1797748598000"#;
        Failure::usage(format!("invalid headers or producer time; expected {form}: {error}"))
    })?;
    fields.attributes(|text| BASE64.decode_to_vec(text).ok()).map_err(Failure::usage)
}

/// The text of a field; `None` if it is missing or null.
fn text<'o>(object: &'o Map<String, Value>, field: &str) -> Result<Option<&'o str>, Failure> {
    match object.get(field) {
        None | Some(Value::Null) => Ok(None),
        Some(Value::String(text)) => Ok(Some(text)),
        Some(_) => Err(Failure::usage(format!("`{field}` must be a string: convert it with jq's `tojson`"))),
    }
}

#[cfg(test)]
mod tests {
    use thalweg_client::{ConsumedRecord, Header, SequenceNumber, ShardId, UnixMillis, UserRecord};

    use super::*;
    use crate::commands::tail;

    #[test]
    fn what_tail_prints_is_the_same_record_again() {
        for data in [&b"text \xc3\xa9\n"[..], b"\xff\x00", b""] {
            let (shard, arrived) = (ShardId(2), UnixMillis(1_500));
            let mut record = UserRecord::from(ConsumedRecord {
                shard,
                sequence_number: SequenceNumber::new(UnixMillis(1_000), shard, 9, 1, arrived),
                arrived,
                partition_key: "k \" é".to_owned(),
                explicit_hash_key: Some(HashKey(u128::MAX)),
                data: data.to_vec().into(),
            });
            let attributes =
                Attributes::NONE.with_header(Header::new("h", data)).unwrap().with_producer_time_ms(7).unwrap();
            record.attributes = attributes.clone();
            let printed = tail::object(&record);
            let object = Object::parse(printed.to_string().as_bytes()).unwrap();
            let partition_key = Some("k \" é".to_owned());
            assert_eq!(
                object,
                Object {
                    partition_key,
                    hash_key: Some(HashKey(u128::MAX)),
                    partition: None,
                    attributes,
                    data: data.to_vec().into()
                }
            );
        }
    }

    #[test]
    fn a_tombstone_needs_no_data() {
        for line in [r#"{"tombstone": true}"#, r#"{"tombstone": true, "data": null}"#] {
            assert!(Object::parse(line.as_bytes()).unwrap().attributes.view().marks().is_tombstone);
        }
        assert!(Object::parse(br#"{"data": null}"#).unwrap_err().to_string().contains("tombstone"));
    }

    #[test]
    fn what_is_missing_or_wrong_is_named() {
        let refused = |line: &str| Object::parse(line.as_bytes()).unwrap_err().to_string();
        assert!(refused("hello").contains("tail -o json"));
        assert!(refused("[1]").contains("tail -o json"));
        assert!(refused("{}").contains("neither `data` nor"));
        assert!(refused(r#"{"data": {"a": 1}}"#).contains("`data` must be a string: convert it with jq's `tojson`"));
        assert!(refused(r#"{"data_base64": "?"}"#).contains("not valid base64"));
        assert!(refused(r#"{"data": "a", "hash_key": "x"}"#).contains('x'));
        assert!(refused(r#"{"data": "a", "headers": {"a": "b"}}"#).contains(r#"[{"name": "a", "value": "b"}]"#));
        assert!(
            refused(r#"{"data": "a", "headers": [{"name": "a", "value_base64": "?"}]}"#).contains("not valid base64")
        );
        assert!(refused(r#"{"data": "a", "headers": [{"name": "a", "valu": "7"}]}"#).contains("`valu`"));
        assert!(refused(r#"{"data": "a", "tombstone": true}"#).contains("has no data"));
    }
}
