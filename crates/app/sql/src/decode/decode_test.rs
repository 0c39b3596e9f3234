//! Records of each format, as the lines of JSON that `SELECT *` prints.

use std::sync::Arc;

use proptest::prelude::*;
use serde_json::json;
use thalweg_client::{ConsumedRecord, SequenceNumber, ShardId, UnixMillis};

use super::*;
use crate::output::json_lines;
use crate::rows::{self, ERROR, Projection, Rows};

const CSV: RecordFormat = RecordFormat::Csv { separator: None, head: None };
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
    let (definition, decoder) =
        TableDefinition { format, columns, ..TableDefinition::default() }.complete(&sample).unwrap();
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
        )
        .unwrap();
    }
    let row = |line: &str| {
        let members: serde_json::Map<_, _> = serde_json::from_str(line).unwrap();
        members.into_iter().filter(|(_, value)| !value.is_null()).collect()
    };
    json_lines(&rows.take(false).batch).unwrap().lines().map(row).collect()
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
    let why = r#"column `items.n` is int, but the record has "two""#;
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
    let records = ["\u{feff}Name;Total\r\n", "\"a;\"\"b\";1.5\r\nc;\r\n", "d"].map(str::as_bytes);
    let rows = table(CSV, Some("name string, total double"), &records);
    let why = "a line has 1 values, but the table has 2 columns";
    assert_eq!(rows, [json!({"name": "a;\"b", "total": 1.5}), json!({"name": "c"}), json!({"_error": why})]);
    assert_eq!(table(CSV, None, &[b"01067,2,x", b"10115,3,"])[0], json!({"c1": "01067", "c2": 2, "c3": "x"}));
}

#[test]
fn headers_match_by_name_and_titles_are_no_data() {
    let file = "Report, 2026, all shops, in EUR, final;;;\n Total;Note;First Name;\n1.5;x;ada;\nend\n2;y;bob;";
    let expected = [
        json!({"_error": "a line before the header is treated as a title, not as data"}),
        json!({"first_name": "ada", "total": 1.5}),
        json!({"_error": "a line has 1 values, but the header has 3 columns"}),
        json!({"first_name": "bob", "total": 2.0}),
    ];
    let utf16: Vec<_> = format!("\u{feff}{file}").encode_utf16().flat_map(u16::to_le_bytes).collect();
    for records in [vec![file.as_bytes()], vec![&utf16[..]], file.lines().map(str::as_bytes).collect()] {
        assert_eq!(table(CSV, Some("first_name string, total double"), &records), expected);
    }
}

#[test]
fn each_record_may_have_its_own_header_but_single_lines_only_one() {
    let columns = "a string, b string";
    assert_eq!(table(CSV, Some(columns), &[b"b,a\n2,1", b"a,b\n1,2", b"1,2"]), vec![json!({"a": "1", "b": "2"}); 3]);
    let definition =
        TableDefinition { format: CSV, columns: crate::parse_columns(columns).ok(), ..TableDefinition::default() };
    let refused = definition.complete(&["a,b", "1,2", "b,a", "2,1"].map(Bytes::from)).unwrap_err();
    assert!(refused.to_string().contains("the header `b,a`"));
}

#[test]
fn a_wrong_quote_costs_only_its_line() {
    for wrong in ["\"Big", "\"Big\" Joe", "\"", "\"Big\"\""] {
        for (next, name) in [("b", "b"), ("\"b\r\n\"\"c\"", "b\r\n\"c"), ("5\" nail", "5\" nail")] {
            let rows =
                table(CSV, Some("id int, name string"), &[format!("id,name\r\n1,{wrong}\r\n2,{next}").as_bytes()]);
            assert!(rows[0]["_error"].as_str().unwrap().contains("quote"));
            assert_eq!(rows[1..], [json!({"id": 2, "name": name})]);
        }
    }
}

#[test]
fn quoted_separators_and_codes_stay_and_separators_alone_are_no_row() {
    let rows = table(CSV, None, &[b"1.5e3,\"a;b;c;d;e;f;g;h\",+4917012345,12E3\n,,,\n"]);
    assert_eq!(rows, [json!({"c1": 1500.0, "c2": "a;b;c;d;e;f;g;h", "c3": "+4917012345", "c4": "12E3"})]);
}

#[test]
fn lines_keep_the_digits_of_their_numbers() {
    let rows = table(CSV, None, &[b"1234567890123456789,94.95886283158103", b"18446744073709551615,1"]);
    assert_eq!(rows[0], json!({"c1": 1_234_567_890_123_456_789_u64, "c2": 94.95886283158103}));
    assert_eq!(rows[1]["c1"], u64::MAX);
}

#[test]
fn no_value_of_avro_becomes_null() {
    let schema = json!({"type": "record", "name": "A", "namespace": "shop", "fields": [
        {"name": "e", "type": {"type": "fixed", "name": "Money", "size": 1, "logicalType": "decimal", "precision": 2, "scale": 1}},
        {"name": "E", "type": "Money"},
        {"name": "_key", "type": ["int", {"type": "bytes", "logicalType": "decimal", "precision": 50, "scale": 2}]},
        {"name": "until", "type": {"type": "int", "logicalType": "date"}},
        {"name": "x", "type": "double"},
    ]});
    let record = [&[15, 25, 2, 2, 7, 0xC0, 0x82, 0xE6, 0x02][..], &f64::INFINITY.to_le_bytes()].concat();
    let rows = table(RecordFormat::Avro { schema: schema.to_string() }, None, &[&record]);
    assert_eq!(rows, [json!({"e": 1.5, "e__2": 2.5, "_key__2": "0.07", "until": "9999-12-31", "x": "Infinity"})]);
}

#[test]
fn protobuf_keeps_its_largest_integer() {
    assert_eq!(table(protobuf(), None, &[&[&[0x08][..], &[0xFF; 9], &[1]].concat()])[0]["id"], u64::MAX);
}

#[test]
fn a_stored_schedule_that_does_not_tell_widens_unless_it_has_a_decimal() {
    let widens = |kind| {
        let stored = json!({"format": {"format": "csv", "separator": 44}, "columns": [{"name": "n", "type": kind}]});
        serde_json::from_value::<TableDefinition>(stored).unwrap().of_schedule().widens
    };
    assert_eq!(["bigint", "decimal(5,2)"].map(widens), [Some(true), Some(false)]);
}

#[test]
fn avro_is_read_with_and_without_the_head_of_a_registry() {
    let bare = [0, 2, 2, b'x', 4, 0xFF, 0x38, 2, 0];
    let framed = [&[0, 0, 0, 0, 7][..], &bare].concat();
    let rows = table(RecordFormat::Avro { schema: AVRO.to_owned() }, None, &[&bare, &framed, &bare[..3]]);
    let order = json!({"id": 0, "note": "x", "total": -2.0, "day": "1970-01-02"});
    assert_eq!(rows[..2], [order.clone(), order]);
    assert!(rows[2]["_error"].as_str().unwrap().contains("does not match the Avro schema"));
}

#[test]
fn protobuf_is_read_with_and_without_the_head_of_a_registry() {
    let bare = [0x08, 7, 0x12, 1, b'a', 0x1A, 2, 0x08, 60, 0x22, 4, 0x08, 3, 0x10, 1];
    let framed = [&[0, 0, 0, 0, 7, 2, 2][..], &bare].concat();
    let rows = table(protobuf(), None, &[&bare, &framed, &bare[..4]]);
    let order = json!({"id": 7, "tags": ["a"], "paidat": "1970-01-01T00:01:00Z", "seen": {"3": true}});
    assert_eq!(rows[..2], [order.clone(), order]);
    assert!(rows[2]["_error"].as_str().unwrap().contains("not a valid `Order` message"));
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(16))]
    #[test]
    fn no_record_ends_a_query(records in prop::collection::vec(prop::collection::vec(prop_oneof![0..5u8, any::<u8>()], 0..24), 64)) {
        let records: Vec<_> = records.iter().map(Vec::as_slice).collect();
        for format in [RecordFormat::Json, RecordFormat::Avro { schema: AVRO.to_owned() }, protobuf()] {
            prop_assert_eq!(table(format, Some("id int"), &records).len(), records.len());
        }
        table(CSV, None, &records);
    }
}
