//! Records of each format, as the lines of JSON that `SELECT *` prints.

use std::sync::Arc;

use proptest::prelude::*;
use serde_json::json;
use thalweg_client::{ConsumedRecord, SequenceNumber, ShardId, UnixMillis};

use super::*;
use crate::output::json_lines;
use crate::rows::{self, ERROR, Projection, Rows};

const AVRO: &str = r#"{"type": "record", "name": "Order", "fields": [
    {"name": "id", "type": "long"},
    {"name": "note", "type": ["null", "string"]},
    {"name": "total", "type": {"type": "bytes", "logicalType": "decimal", "precision": 5, "scale": 2}},
    {"name": "day", "type": {"type": "int", "logicalType": "date"}},
    {"name": "next", "type": ["null", "Order"]}]}"#;
const PROTO: &str = "\u{feff}syntax = 'proto3';\r\npackage shop;\r\nimport 'google/protobuf/timestamp.proto';\r\n\
    message Other {}\r\nmessage Order { uint64 id = 1; repeated string tags = 2; google.protobuf.Timestamp paidAt = 3; \
    map<int32, bool> seen = 4; Order next = 5; }";

/// The columns of the records and `_error`, without nulls.
fn table(format: RecordFormat, columns: Option<&str>, records: &[&[u8]]) -> Vec<Value> {
    let sample: Vec<_> = records.iter().map(|record| Bytes::copy_from_slice(record)).collect();
    let columns = columns.map(|text| crate::parse_columns(text).unwrap());
    let (definition, decoder) = TableDefinition { format, columns }.complete(&sample).unwrap();
    let columns = definition.visible_columns();
    let all = rows::schema(&columns);
    let wanted: Vec<_> = (0..columns.len()).chain([all.index_of(ERROR).unwrap()]).collect();
    let projection = Projection::new(all.project(&wanted).unwrap().into(), &columns, &Arc::new(decoder));
    let mut rows = Rows::new(projection.into(), None);
    for data in sample {
        let (shard, arrived, partition_key) = (ShardId(0), UnixMillis(0), "k".to_owned());
        let sequence_number = SequenceNumber::shard_start(arrived, shard);
        rows.add(
            ConsumedRecord { shard, sequence_number, arrived, partition_key, explicit_hash_key: None, data }.into(),
        );
    }
    let row = |line: &str| {
        let members: serde_json::Map<_, _> = serde_json::from_str(line).unwrap();
        members.into_iter().filter(|(_, value)| !value.is_null()).collect()
    };
    json_lines(&rows.take().0).unwrap().lines().map(row).collect()
}

fn protobuf() -> RecordFormat {
    let folder = tempfile::tempdir().unwrap();
    std::fs::write(folder.path().join("order.proto"), PROTO).unwrap();
    RecordFormat::of_proto_file(&folder.path().join("order.proto"), Some("Order")).unwrap()
}

#[test]
fn a_value_that_does_not_fit_is_null_and_the_row_says_why() {
    let records = [r#"{"ID": 1, "items": [{"n": 2}, {"n": "two"}]}"#, "ping", r#"{"id": "2"} {"id": 3, "items": 4}"#];
    let rows = table(RecordFormat::Json, Some("id int, items array<struct<n:int>>"), &records.map(str::as_bytes));
    let why = r#"column `items.n` is int, and the record has "two" there"#;
    assert_eq!(rows[0], json!({"id": 1, "items": [{"n": 2}, {"n": null}], "_error": why}));
    assert!(rows[1]["_error"].as_str().unwrap().starts_with("the record is not JSON"));
    assert_eq!((&rows[2], &rows[3]["id"]), (&json!({"id": 2}), &json!(3)));
}

#[test]
fn members_do_not_hide_the_columns_of_every_table() {
    let rows = table(RecordFormat::Json, None, &[br#"{"_error": "mine", "userName": "a"}"#]);
    assert_eq!(rows, [json!({"_error__2": "mine", "username": "a"})]);
}

#[test]
fn lines_have_the_given_columns_or_numbered_ones() {
    let csv = RecordFormat::Csv { separator: None };
    let records = ["\u{feff}Name;Total\r\n", "\"a;\"\"b\";1.5\r\nc;\r\n", "d"].map(str::as_bytes);
    let rows = table(csv.clone(), Some("name string, total double"), &records);
    let why = "a line has 1 values, and the table 2 columns";
    assert_eq!(rows, [json!({"name": "a;\"b", "total": 1.5}), json!({"name": "c"}), json!({"_error": why})]);
    assert_eq!(table(csv, None, &[b"01067,2,x", b"10115,3,"])[0], json!({"c1": "01067", "c2": 2, "c3": "x"}));
}

#[test]
fn avro_is_read_with_and_without_the_head_of_a_registry() {
    let bare = [0, 2, 2, b'x', 4, 0xFF, 0x38, 2, 0];
    let framed = [&[0, 0, 0, 0, 7][..], &bare].concat();
    let rows = table(RecordFormat::Avro { schema: AVRO.to_owned() }, None, &[&bare, &framed, &bare[..3]]);
    let order = json!({"id": 0, "note": "x", "total": -2.0, "day": "1970-01-02"});
    assert_eq!(rows[..2], [order.clone(), order]);
    assert!(rows[2]["_error"].as_str().unwrap().contains("not Avro"));
}

#[test]
fn protobuf_is_read_with_and_without_the_head_of_a_registry() {
    let bare = [0x08, 7, 0x12, 1, b'a', 0x1A, 2, 0x08, 60, 0x22, 4, 0x08, 3, 0x10, 1];
    let framed = [&[0, 0, 0, 0, 7, 2, 2][..], &bare].concat();
    let rows = table(protobuf(), None, &[&bare, &framed, &bare[..4]]);
    let order = json!({"id": 7, "tags": ["a"], "paidat": "1970-01-01T00:01:00Z", "seen": {"3": true}});
    assert_eq!(rows[..2], [order.clone(), order]);
    assert!(rows[2]["_error"].as_str().unwrap().contains("no message `Order`"));
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(16))]
    #[test]
    fn no_record_ends_a_query(records in prop::collection::vec(prop::collection::vec(prop_oneof![0..5u8, any::<u8>()], 0..24), 64)) {
        let records: Vec<_> = records.iter().map(Vec::as_slice).collect();
        for format in [RecordFormat::Json, RecordFormat::Avro { schema: AVRO.to_owned() }, protobuf()] {
            prop_assert_eq!(table(format, Some("id int"), &records).len(), records.len());
        }
        table(RecordFormat::Csv { separator: None }, None, &records);
    }
}
