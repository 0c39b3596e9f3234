//! Avro and Protobuf: agreement with Apache's encoder, schemas from a registry, and the limits for malformed records.

use std::sync::{Arc, LazyLock};

use apache_avro::types::Value as Datum;
use apache_avro::writer::datum::GenericDatumWriter;
use proptest::prelude::*;
use serde_json::{Value, json};
use thalweg_formats::Json;

use super::*;
use crate::stage::stage_test::{apply, columns, stage, text};

const PROTO: &str = "syntax = 'proto3'; import 'google/protobuf/any.proto'; import 'google/protobuf/timestamp.proto';
    message M { repeated M more = 1; google.protobuf.Any any = 2; map<int32, bytes> map = 3;
    google.protobuf.Timestamp at = 4; repeated sint64 numbers = 5; }";

/// A record named `R` with the fields `a`, `b` and so on.
fn record(types: Value) -> String {
    let fields = types.as_array().unwrap().iter().zip('a'..).map(|(kind, name)| json!({"name": name, "type": kind}));
    json!({"type": "record", "name": "R", "fields": Vec::from_iter(fields)}).to_string()
}

fn avro(types: Value) -> Decoder {
    Decoder::avro(&record(types), Purpose::Delivery).unwrap()
}

static PROTOBUF: LazyLock<Decoder> = LazyLock::new(|| {
    let file = ProtoFile::compile("m.proto", |name| (name == "m.proto").then(|| Ok(PROTO.to_owned()))).unwrap();
    Decoder::protobuf(&file.descriptors(), "M", Purpose::Delivery).unwrap()
});

fn delimited(number: u8, content: &[u8]) -> Vec<u8> {
    let mut field = vec![number << 3 | 2];
    prost_reflect::prost::encoding::encode_varint(content.len() as u64, &mut field);
    [&field, content].concat()
}

/// Fetches these ids from a registry whose responses are given by path.
fn registry(ids: &[u32], responses: Value) -> Schemas {
    let fetch = |id: &u32| {
        let mut fetch = SchemaFetch::new(*id);
        while let Some(path) = fetch.next_path() {
            fetch.accept(responses[&path].to_string().as_bytes()).expect(&path);
        }
        (*id, fetch.finish().map(Arc::new))
    };
    ids.iter().map(fetch).collect()
}

fn reference(name: &str) -> Value {
    json!({"name": name, "subject": name, "version": 1})
}

#[test]
fn logical_types_of_avro_are_exact() {
    let logical = |kind: &str, name: &str| json!({"type": kind, "logicalType": name, "precision": 4, "scale": 2});
    let fixed = |size: u8, name: &str| json!({"type": "fixed", "name": "F", "size": size, "logicalType": name});
    for (kind, bytes, expected) in [
        (logical("bytes", "decimal"), &[4, 0xFF, 0x38][..], "-2.00"),
        (logical("bytes", "big-decimal"), &[6, 2, 15, 2], "1.5"),
        (logical("int", "time-millis"), &[2], r#""00:00:00.001""#),
        (logical("long", "local-timestamp-nanos"), &[1], r#""1969-12-31T23:59:59.999999999Z""#),
        (logical("long", "unknown"), &[1], "-1"),
        (fixed(12, "duration"), &[1, 0, 0, 0, 2, 0, 0, 0, 3, 0, 0, 0], r#""P1M2DT0.003S""#),
        (fixed(16, "uuid"), &[0xAB; 16], r#""abababab-abab-abab-abab-abababababab""#),
        (json!({"type": "int", "connect.name": "io.debezium.time.Date"}), &[2], r#""1970-01-02""#),
        (json!("float"), &0.1_f32.to_le_bytes(), "0.1"),
        (json!({"type": "array", "items": "int"}), &[1, 2, 4, 2, 6, 0], "[2,3]"),
    ] {
        assert_eq!(avro(json!([kind])).decode(bytes), Ok(format!(r#"{{"a":{expected}}}"#)));
    }
}

#[test]
fn values_and_keys_use_registered_schemas_and_their_references() {
    let inner = json!({"type": "record", "name": "x.Inner", "fields": [{"name": "e", "type": "E"}]});
    let responses = json!({
        "/schemas/ids/1": {"schema": record(json!(["x.Inner", "x.E"])), "references": [reference("x.Inner"), reference("x.E")]},
        "/subjects/x.Inner/versions/1?deleted=true": {"schema": inner.to_string(), "references": [reference("x.E")]},
        "/subjects/x.E/versions/1?deleted=true": {"schema": r#"{"type": "enum", "name": "x.E", "symbols": ["P", "Q"]}"#},
        "/schemas/ids/2": {"schema": "\"long\""},
        "/schemas/ids/3": {"schemaType": "JSON", "schema": "{}", "references": [reference("unused")]},
    });
    let schemas = registry(&[1, 2, 3], responses);
    let stage = stage(json!({"registry": "r", "map": ["id=_key"], "tombstones": true}), &["id"]);
    let row = |value: Option<&[u8]>| apply(&stage, Some(&[0, 0, 0, 0, 2, 14]), value, &schemas);
    assert_eq!(text(row(Some(&[0, 0, 0, 0, 1, 0, 2]))), r#"{"a":{"e":"P"},"b":"Q","id":7}"#);
    assert_eq!(columns(row(Some(&[0, 0, 0, 0, 1, 0, 2]))), "a struct<e:string>, b string, id bigint");
    assert_eq!(text(row(Some(b"\0\0\0\0\x03{\"n\":1}"))), r#"{"n":1,"id":7}"#);
    assert_eq!(text(row(None)), r#"Delete {"id":7}"#);
}

#[test]
fn message_indexes_select_a_nested_message() {
    let main =
        "syntax = 'proto3'; import 'x/o.proto'; import 'confluent/type/decimal.proto'; import 'confluent/meta.proto';
        message A {} message B { map<int32, int32> m = 1; message C { O o = 1; optional int32 n = 3;
        confluent.type.Decimal d = 2 [(confluent.field_meta) = { params: [{ key: 'scale', value: '1' }] }]; } }";
    let responses = json!({
        "/schemas/ids/1": {"schemaType": "PROTOBUF", "schema": main, "references": [reference("x/o.proto")]},
        "/subjects/x%2Fo.proto/versions/1?deleted=true": {"schema": "syntax = 'proto3'; message O { bytes b = 1; }"},
    });
    let (schemas, stage) = (registry(&[1], responses), stage(json!({"registry": "r"}), &[]));
    let fields = [delimited(1, &delimited(1, b"a")), delimited(2, &[10, 1, 15, 24, 1])].concat();
    let row = |indexes: &[u8]| apply(&stage, None, Some(&[&[0, 0, 0, 0, 1], indexes, &fields].concat()), &schemas);
    assert_eq!(text(row(&[4, 2, 0])), r#"{"o":{"b":"\\x61"},"d":1.5,"n":null}"#);
    assert!(row(&[2, 4]).unwrap_err().contains("message indexes"));
}

#[test]
fn a_stored_schema_refuses_another_message_of_its_file() {
    let stage = stage(json!({"schema": "message A {} message B {}"}), &[]);
    assert!(apply(&stage, None, Some(&[0, 0, 0, 0, 9, 2, 2]), &Schemas::new()).unwrap_err().contains("FILE#B"));
}

#[test]
fn an_endless_chain_of_references_ends() {
    let mut fetch = SchemaFetch::new(1);
    assert!(fetch.accept(b"<html>").is_err());
    for number in 0..=100 {
        let response = json!({"schema": "\"int\"", "references": [reference(&number.to_string())]});
        fetch.accept(response.to_string().as_bytes()).unwrap();
    }
    assert_eq!(fetch.next_path(), None);
    assert!(fetch.finish().unwrap_err().contains("100 references"));
}

#[test]
fn small_records_cannot_exhaust_the_memory_or_the_stack() {
    let nested_any =
        (0..200).fold(Vec::new(), |inner, _| delimited(2, &[delimited(1, b"/M"), delimited(2, &inner)].concat()));
    let nested = |depth| (0..depth).fold(Vec::new(), |inner, _| delimited(1, &inner));
    for (decoded, why) in [
        (avro(json!([{"type": "array", "items": "null"}])).decode(&[0xFE, 0xFF, 0xFF, 0xFF, 0x7F]), "maximum"),
        (avro(json!(["bytes"])).decode(&[0xFE, 0xFF, 0xFF, 0xFF, 0x7F]), "ends too early"),
        (avro(json!(["R"])).decode(&[]), "nested"),
        (avro(json!([["null", "R"]])).decode(&[2; 10_000]), "nested"),
        (PROTOBUF.decode(&nested(2).repeat(50_000)), "maximum"),
        (PROTOBUF.decode(&nested(99)), "nested"),
        (PROTOBUF.decode(&nested_any), "nested"),
    ] {
        assert!(decoded.as_ref().is_err_and(|error| error.contains(why)), "{decoded:?}");
    }
}

#[test]
fn a_schema_that_reuses_its_types_has_a_bounded_number_of_columns() {
    let level = |n: u8| {
        let kind = if n == 0 { "int".to_owned() } else { format!("L{}", n - 1) };
        let fields = Vec::from_iter((0..50).map(|field| json!({"name": format!("f{field}"), "type": kind})));
        json!({"type": "record", "name": format!("L{n}"), "fields": fields})
    };
    assert!(thalweg_formats::format_columns(&avro((0..8).map(level).collect()).columns()).len() < 1_000_000);
}

proptest! {
    #[test]
    fn what_the_apache_library_encodes_is_decoded(
        numbers: Vec<i64>, note: Option<String>, key: String, flag: bool, double in prop::num::f64::NORMAL, unscaled: i128,
    ) {
        let decimal = json!({"type": "bytes", "logicalType": "decimal", "precision": 39});
        let (array, map) = (json!({"type": "array", "items": "long"}), json!({"type": "map", "values": "boolean"}));
        let types = json!([array, ["null", "string"], map, "double", decimal]);
        let values = [
            Datum::Array(numbers.iter().copied().map(Datum::Long).collect()),
            note.clone().into(),
            Datum::Map([(key.clone(), flag.into())].into()),
            double.into(),
            Datum::Decimal(apache_avro::Decimal::new(unscaled.to_be_bytes()).unwrap()),
        ];
        let schema = apache_avro::Schema::parse_str(&record(types.clone())).unwrap();
        let datum = Datum::Record(('a'..).map(String::from).zip(values).collect());
        let bytes = GenericDatumWriter::builder(&schema).build().unwrap().write_value_to_vec(datum).unwrap();
        let (a, b, c) = (json!(numbers), json!(note), json!({key: flag}));
        let expected = format!(r#"{{"a":{a},"b":{b},"c":{c},"d":{double:?},"e":{unscaled}}}"#);
        prop_assert_eq!(avro(types).decode_bare(&bytes, &Allowance::default()).map(|(json, _)| json), Ok(expected));
    }

    #[test]
    fn any_bytes_are_refused_or_become_json(
        records in prop::collection::vec(prop::collection::vec(prop_oneof![4 => 0..12_u8, 1 => any::<u8>()], 0..12), 32),
    ) {
        let logical = |kind: &str, name: &str| json!({"type": kind, "logicalType": name, "precision": 4, "scale": 2});
        let (time, decimal) = (logical("long", "timestamp-millis"), logical("bytes", "big-decimal"));
        let avro = avro(json!([["R", {"type": "map", "values": "R"}, time, decimal, "float", "string"]]));
        for json in records.iter().flat_map(|record| [avro.decode(record), PROTOBUF.decode(record)]).flatten() {
            prop_assert!(Json::parse(&json).is_ok(), "{}", json);
        }
    }
}

#[test]
fn a_truncated_record_with_a_prefix_is_reported_as_truncated() {
    let schema = r#"{"type": "record", "name": "r", "fields": [{"name": "a", "type": "string"}]}"#;
    let error = Decoder::avro(schema, Purpose::Delivery).unwrap().decode(b"\0\0\0\0\x01\x08ab").unwrap_err();
    assert!(error.contains("ends too early"), "{error}");
}

#[test]
fn a_bare_record_that_begins_like_a_prefix_keeps_its_first_fields() {
    let array = json!({"type": "array", "items": "int"});
    let decoded = avro(json!(["int", array])).decode(&[0, 8, 6, 14, 18, 2, 0]);
    assert_eq!(decoded.unwrap(), r#"{"a":0,"b":[3,7,9,1]}"#);

    let text = avro(json!(["int", "int", "string"])).decode(b"\0\0\x40c4ca6238a0b923820dcc509a6f75849b");
    assert_eq!(text.unwrap(), r#"{"a":0,"b":0,"c":"c4ca6238a0b923820dcc509a6f75849b"}"#);

    // Two zeros and a small number can also be the beginning of a real prefix, so only the schema can tell.
    let mut schema: Value = record(json!(["int", "int", array])).parse().unwrap();
    let decode = |schema: &Value| {
        Decoder::avro(&schema.to_string(), Purpose::Delivery).unwrap().decode(&[0, 0, 8, 6, 14, 18, 2, 0]).unwrap()
    };
    assert_eq!(decode(&schema), r#"{"a":9,"b":1,"c":[]}"#);
    schema["thalweg.prefix"] = false.into();
    assert_eq!(decode(&schema), r#"{"a":0,"b":0,"c":[3,7,9,1]}"#);
}
