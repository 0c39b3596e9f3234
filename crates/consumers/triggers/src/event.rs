//! The bodies and the ids of calls. Pure.
//!
//! Holds: the id of a call depends only on the trigger, its generation and the records, so every node makes the same one.

use std::fmt;
use std::io::Write;

use base64_simd::STANDARD as BASE64;
use serde_json::{Value, json};
use sha2::{Digest, Sha256};
use thalweg_client::UserRecord;
use thalweg_formats::attribute_fields;
use thalweg_lambda::Account;
use thalweg_types::{AttributeFields, StreamId, StreamName};

use crate::definition::Protocol;

/// Most bytes of a body beside its records.
pub(crate) const ENVELOPE_BYTES_MAX: usize = 320;
/// Most bytes of a record in a body beside its key and its data. An event also names the stream in each.
const WEBHOOK_MEMBERS_BYTES_MAX: usize = 360;
const EVENT_MEMBERS_BYTES_MAX: usize = 580;

/// At least the bytes that a record of this stream has in the body of a call.
pub(crate) fn body_bytes(record: &UserRecord, protocol: Protocol, stream: &StreamName) -> usize {
    let escaped = |text: &str| {
        text.bytes()
            .map(|byte| match byte {
                b'"' | b'\\' | b'\n' | b'\r' | b'\t' => 2,
                ..b' ' => 6,
                _ => 1,
            })
            .sum::<usize>()
    };
    let in_base64 = BASE64.encoded_length(record.data.len());
    let rest = match protocol {
        Protocol::Webhook => {
            WEBHOOK_MEMBERS_BYTES_MAX
                + attribute_bytes(record)
                + std::str::from_utf8(&record.data).map_or(in_base64, escaped)
        }
        Protocol::Function => EVENT_MEMBERS_BYTES_MAX + stream.as_str().len() + in_base64,
    };
    escaped(&record.partition_key) + rest
}

/// At least the bytes of the JSON fields for the headers and the producer's time of a record.
fn attribute_bytes(record: &UserRecord) -> usize {
    match record.attributes.view() {
        attributes if attributes.is_empty() => 0,
        attributes => serde_json::to_vec(&attribute_fields(attributes)).expect("strings and numbers are JSON").len(),
    }
}

/// A record in the body of a webhook call. Its headers never become a [`Value`], which needs hundreds of bytes for each.
struct WebhookRecord {
    fields: Value,
    attributes: AttributeFields,
}

/// One JSON object with the fields of both. A [`Value`] escapes the data in `serde_json`'s own code, which is optimized in
/// debug builds too; a derived `Serialize` would do so in this crate, several times more slowly.
impl fmt::Display for WebhookRecord {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let attributes = serde_json::to_string(&self.attributes).map_err(|_| fmt::Error)?;
        if attributes == "{}" {
            return write!(f, "{}", self.fields);
        }
        let fields = self.fields.to_string();
        write!(f, "{},{}", &fields[..fields.len() - 1], &attributes[1..])
    }
}

/// The trigger that makes a call.
#[derive(Clone, Debug)]
pub(crate) struct Origin {
    pub(crate) trigger: String,
    pub(crate) stream: StreamName,
    pub(crate) stream_id: StreamId,
    /// Rises with each seek. Records that an operator replays must not look like repeats.
    pub(crate) generation: u64,
    pub(crate) account: Account,
}

/// Unique in the stream. Records that were packed together share their sequence number.
pub(crate) fn record_id(record: &UserRecord) -> String {
    match record.sub_sequence_number {
        Some(sub) => format!("{}.{sub}", record.sequence_number),
        None => record.sequence_number.to_string(),
    }
}

/// A JSON text that ends with a list of records. Only one record at a time is built.
fn with_records(start: &str, records: impl Iterator<Item = impl fmt::Display>) -> Vec<u8> {
    let mut body = start.as_bytes().to_vec();
    for (index, record) in records.enumerate() {
        body.push(if index == 0 { b'[' } else { b',' });
        write!(body, "{record}").expect("a vector takes all bytes");
    }
    body.extend_from_slice(b"]}");
    body
}

impl Origin {
    pub(crate) fn call_id(&self, records: &[&UserRecord]) -> String {
        let mut hash = Sha256::new_with_prefix(format!("{}/{}/{}", self.stream_id.0, self.trigger, self.generation));
        for record in records {
            hash.update(record.sequence_number.to_be_bytes());
            hash.update(record.sub_sequence_number.unwrap_or_default().to_be_bytes());
        }
        let first_half = hash.finalize()[..16].iter().fold(0_u128, |sum, byte| (sum << 8) | u128::from(*byte));
        format!("msg_{first_half:032x}")
    }

    /// The records are as `thalweg tail` prints them, each with an id. There is at least one.
    pub(crate) fn webhook_body(&self, records: &[&UserRecord]) -> Vec<u8> {
        let object = |record: &&UserRecord| {
            let mut object = json!({
                "id": record_id(record),
                "shard": record.shard.to_string(),
                "sequence_number": record.sequence_number.to_string(),
                "arrived": thalweg_input::time::format(record.arrived),
                "partition_key": record.partition_key,
            });
            if let Some(sub) = record.sub_sequence_number {
                object["sub_sequence_number"] = sub.into();
            }
            if let Some(key) = record.explicit_hash_key {
                object["hash_key"] = key.to_string().into();
            }
            match std::str::from_utf8(&record.data) {
                Ok(text) => object["data"] = text.into(),
                Err(_) => object["data_base64"] = BASE64.encode_to_string(&record.data).into(),
            }
            WebhookRecord { fields: object, attributes: attribute_fields(record.attributes.view()) }
        };
        let (trigger, stream) = (json!(self.trigger), json!(self.stream.to_string()));
        let start = format!(r#"{{"type":"thalweg.records","trigger":{trigger},"stream":{stream},"records":"#);
        with_records(&start, records.iter().map(object))
    }

    /// The event that Lambda makes of records from Kinesis. There is at least one.
    pub(crate) fn lambda_event(&self, records: &[&UserRecord]) -> Vec<u8> {
        let (region, account) = (self.stream.region().unwrap_or(&self.account.region), &self.account.id);
        let source = format!("arn:aws:kinesis:{region}:{account}:stream/{}", self.stream.local());
        let identity = format!("arn:aws:iam::{account}:role/thalweg-trigger");
        let object = |record: &&UserRecord| {
            json!({
                "kinesis": {
                    "kinesisSchemaVersion": "1.0",
                    "partitionKey": record.partition_key,
                    "sequenceNumber": record.sequence_number.to_string(),
                    "data": BASE64.encode_to_string(&record.data),
                    "approximateArrivalTimestamp": record.arrived.0 as f64 / 1_000.0,
                },
                "eventSource": "aws:kinesis",
                "eventVersion": "1.0",
                "eventID": format!("{}:{}", record.shard, record_id(record)),
                "eventName": "aws:kinesis:record",
                "invokeIdentityArn": identity,
                "awsRegion": region,
                "eventSourceARN": source,
            })
        };
        with_records(r#"{"Records":"#, records.iter().map(object))
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use thalweg_client::ConsumedRecord;
    use thalweg_types::{Header, SequenceNumber, ShardId, UnixMillis};

    use super::*;

    pub(crate) fn record(index: u64, data: &'static [u8]) -> UserRecord {
        let (shard, arrived, partition_key) = (ShardId(6), UnixMillis(1_545_084_650_987), "k".to_owned());
        let sequence_number = SequenceNumber::new(UnixMillis(1_000), shard, index, 0, arrived);
        ConsumedRecord { shard, sequence_number, arrived, partition_key, explicit_hash_key: None, data: data.into() }
            .into()
    }

    fn origin(stream: &str, generation: u64) -> Origin {
        let account = Account { region: "us-east-1".to_owned(), id: "123456789012".to_owned() };
        Origin {
            trigger: "mail".to_owned(),
            stream: stream.parse().unwrap(),
            stream_id: StreamId(1),
            generation,
            account,
        }
    }

    #[test]
    fn a_function_gets_the_event_of_lambda() {
        let record = record(1, b"hi");
        let event: Value = serde_json::from_slice(&origin("s@us-east-2", 1).lambda_event(&[&record])).unwrap();
        let number = record.sequence_number.to_string();
        let expected = json!({"Records": [{
            "kinesis": {"kinesisSchemaVersion": "1.0", "partitionKey": "k", "sequenceNumber": number, "data": "aGk=",
                "approximateArrivalTimestamp": 1_545_084_650.987},
            "eventSource": "aws:kinesis", "eventVersion": "1.0", "eventID": format!("shardId-000000000006:{number}"),
            "eventName": "aws:kinesis:record", "invokeIdentityArn": "arn:aws:iam::123456789012:role/thalweg-trigger",
            "awsRegion": "us-east-2", "eventSourceARN": "arn:aws:kinesis:us-east-2:123456789012:stream/s",
        }]});
        assert_eq!(event, expected);
    }

    #[test]
    fn a_webhook_gets_text_as_it_is_and_other_data_in_base64() {
        let body = origin("s", 1).webhook_body(&[&record(1, b"hi"), &record(2, &[255])]);
        let body: Value = serde_json::from_slice(&body).unwrap();
        assert_eq!(
            [&body["trigger"], &body["records"][0]["data"], &body["records"][1]["data_base64"]],
            ["mail", "hi", "/w=="]
        );
    }

    #[test]
    fn no_body_is_larger_than_its_records_were_counted() {
        let origin = Origin { trigger: "t".repeat(64), ..origin(&format!("{}@ap-southeast-1", "s".repeat(128)), 1) };
        for data in [&b""[..], &[b'"'; 999], &[1; 999], &[255; 1_000]] {
            let mut record = record(1, data);
            record.partition_key = "\u{1}".repeat(256);
            record.sub_sequence_number = Some(999_999);
            record.attributes = record.attributes.with_header(Header::new("\u{1}", data)).unwrap();
            record.explicit_hash_key = Some(thalweg_types::HashKey(u128::MAX));
            for records in [vec![&record], vec![&record; 999]] {
                let counted =
                    |protocol| ENVELOPE_BYTES_MAX + records.len() * body_bytes(&record, protocol, &origin.stream);
                assert!(origin.webhook_body(&records).len() <= counted(Protocol::Webhook));
                assert!(origin.lambda_event(&records).len() <= counted(Protocol::Function));
            }
        }
    }

    #[test]
    fn the_id_of_a_call_changes_only_with_its_records_or_a_seek() {
        let (one, two) = (record(1, b""), record(2, b""));
        let id = origin("s", 1).call_id(&[&one, &two]);
        assert_eq!(id, origin("s", 1).call_id(&[&one, &two]));
        assert!(id != origin("s", 1).call_id(&[&one]) && id != origin("s", 2).call_id(&[&one, &two]));
    }

    #[test]
    fn a_webhook_gets_headers_where_there_are_any_and_the_event_of_lambda_stays() {
        let (plain, mut tagged) = (record(1, b"hi"), record(1, b"hi"));
        tagged.attributes = tagged.attributes.with_header(Header::new("id", b"\xff")).unwrap();
        let body: Value = serde_json::from_slice(&origin("s", 1).webhook_body(&[&tagged, &plain])).unwrap();
        assert_eq!(body["records"][0]["headers"], json!([{"name": "id", "value_base64": "/w=="}]));
        assert_eq!(body["records"][1].get("headers"), None);
        assert_eq!(origin("s", 1).lambda_event(&[&tagged]), origin("s", 1).lambda_event(&[&plain]));
    }
}
