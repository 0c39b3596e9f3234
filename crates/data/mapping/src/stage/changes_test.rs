//! Change events. The suite `tests/tables/test_debezium.py` uses those of a real connector.

use std::collections::BTreeMap;

use proptest::prelude::*;
use serde_json::{Value, json};
use thalweg_types::{Attributes, Marks, ShardId, UnixMillis};

use super::stage_test::{apply, columns, run, stage, text};
use super::*;
use crate::{Literal, Target};

fn debezium(key: &[&str]) -> Stage {
    stage(json!({"changes": "debezium"}), key)
}

fn event(op: &str, before: Value, after: Value) -> Value {
    json!({"op": op, "before": before, "after": after, "source": {"db": "shop", "table": "t", "ts_ms": 0, "lsn": 9}})
}

/// An update whose row has the one field `v`.
fn typed(mut field: Value, value: Value) -> Value {
    field["field"] = "v".into();
    let schema = json!({"type": "struct", "fields": [{"field": "after", "type": "struct", "fields": [field]}]});
    json!({"schema": schema, "payload": event("u", Value::Null, json!({"v": value}))})
}

#[test]
fn semantic_types_are_converted_exactly() {
    let parts = json!({"year": 2026, "month": 1, "day": 2, "hour": 3, "nanos": 4, "offsetSeconds": -1_800});
    for (name, value, expected) in [
        ("time.Date", json!(-719_529), r#""-000001-12-31""#),
        ("time.IsoDate", json!("2026-01-02Z"), r#""2026-01-02""#),
        ("time.Time", json!(1), r#""00:00:00.001""#),
        ("time.MicroTime", json!(-3_020_399_000_000_i64), r#""-838:59:59""#),
        ("time.NanoTime", json!(1), r#""00:00:00.000000001""#),
        ("time.Timestamp", json!(-1), r#""1969-12-31T23:59:59.999Z""#),
        ("time.MicroTimestamp", json!(9_223_372_036_825_200_000_i64), r#""infinity""#),
        ("time.NanoTimestamp", json!(1), r#""1970-01-01T00:00:00.000000001Z""#),
        ("time.StructuredZonedTimestamp", parts, r#""2026-01-02T03:00:00.000000004-00:30""#),
        ("time.StructuredDate", json!({"specialValue": "NEGATIVE_INFINITY"}), r#""-infinity""#),
        ("time.StructuredDuration", json!({"years": 1, "days": -2, "seconds": 3}), r#""P12M-2DT3S""#),
        ("time.MicroDuration", json!(90_000_000_001_i64), r#""P1DT3600.000001S""#),
        ("time.Year", json!(2026), "2026"),
        ("data.EnumSet", json!("a,b"), r#""a,b""#),
        ("data.Bits", json!("AQE="), r#""b0100000001""#),
        ("data.VariableScaleDecimal", json!({"scale": 20, "value": "/w=="}), "-0.00000000000000000001"),
    ] {
        let field = json!({"type": "string", "name": format!("io.debezium.{name}"), "parameters": {"length": "10"}});
        assert_eq!(text(run(&debezium(&["v"]), typed(field, value))), format!(r#"{{"v":{expected}}}"#), "{name}");
    }
}

#[test]
fn every_form_of_the_placeholder_leaves_its_column_unchanged() {
    let marker = "__debezium_unavailable_value";
    let base64 = base64_simd::STANDARD.encode_to_string(marker);
    let of = |kind: &str| json!({"type": kind});
    let array = |items: Value| json!({"type": "array", "items": items});
    for (field, value) in [
        (of("string"), json!(marker)),
        (of("bytes"), json!(base64)),
        (of("string"), json!(json!({marker: marker}).to_string())),
        (json!({"type": "map", "values": of("string")}), json!({marker: marker})),
        (array(of("string")), json!([marker])),
        (array(of("bytes")), json!([base64])),
        (array(of("int64")), json!(marker.as_bytes())),
        (array(json!({"type": "int32", "name": "io.debezium.time.Date"})), json!(marker.as_bytes())),
        (array(of("string")), json!(["b68a35a7-17ad-35b3-af2a-ae46edb4545a"])),
    ] {
        let record = typed(field, value);
        let flattened = json!({"schema": record["schema"]["fields"][0], "payload": record["payload"]["after"]});
        assert_eq!(run(&stage(json!({"decode": "json"}), &["id"]), flattened).unwrap().unwrap().facts.unchanged, ["v"]);
        for record in [&record, &record["payload"]] {
            let row = run(&debezium(&["id"]), record).unwrap().unwrap();
            assert_eq!((&row.data[..], row.facts.unchanged), (&b"{}"[..], vec!["v".to_owned()]), "{record}");
            assert!(text(run(&debezium(&[]), record)).ends_with(r#""_unchanged":["v"]}"#));
        }
    }
}

#[test]
fn without_a_schema_a_value_is_converted_only_if_its_meaning_is_certain() {
    let facts = run(&debezium(&["id"]), event("c", Value::Null, json!({}))).unwrap().unwrap().facts;
    let literal = |kind, json| facts.literal(Json::parse(json).unwrap(), Target::of_postgres(kind));
    for (kind, json, expected) in [
        ("date", "1", Literal::Json(r#""1970-01-02""#.into())),
        ("date", "-719529", Literal::Text("0002-12-31 BC".into())),
        ("timestamp", "1767225600000001", Literal::Json(r#""2026-01-01T00:00:00.000001Z""#.into())),
        ("bytea", r#""AP8=""#, Literal::Text(r"\x00ff".into())),
        ("jsonb", r#""null""#, Literal::Text("null".into())),
        ("numeric", r#""1.50""#, Literal::Unchanged),
        ("geometry", r#"{"wkb": "AP8=", "srid": 4326}"#, Literal::Text("SRID=4326;00FF".into())),
        ("sparsevec", r#"{"dimensions": 5, "vector": [[1, 0.5]]}"#, Literal::Text("{1:0.5}/5".into())),
    ] {
        assert_eq!(literal(kind, json), Ok(expected));
    }
    for (kind, json, remedy) in [
        ("numeric", r#""1234""#, "decimal(SCALE)"),
        ("timestamp", "1767225600000", "::ms"),
        ("time", "1000", "time(us)"),
        ("interval", "2629800000000", "interval.handling.mode=string"),
        ("bit", r#""AQ==""#, "schemas.enable"),
    ] {
        assert!(literal(kind, json).unwrap_err().contains(remedy), "{kind}");
    }
    let table = thalweg_formats::parse_columns("b binary, d array<date>").unwrap();
    let row = facts.conform(br#"{"B":"AP8=","d":[0,null]}"#, &table).unwrap().unwrap();
    assert_eq!(row, r#"{"B":"\\x00ff","d":["1970-01-01",null]}"#);
}

#[test]
fn events_without_a_row_are_skipped_and_other_records_are_refused() {
    let stage = debezium(&["id"]);
    for record in [r#"{"ts_ms":1}"#, r#"{"op":"m"}"#, r#"{"schema":null,"payload":null}"#, r#"{"source":{},"ddl":""}"#]
    {
        assert_eq!(text(run(&stage, record)), "skipped");
    }
    assert_eq!(text(apply(&stage, None, None, &Schemas::new())), "skipped");
    for (record, why) in [(r#"{"id":1}"#, "flattens"), (r#"{"op":"t"}"#, "truncated"), (r#"{"op":"c"}"#, "its row")] {
        assert!(run(&stage, record).unwrap_err().contains(why));
    }
}

#[test]
fn a_delete_keeps_its_key_and_metadata_but_no_made_up_values() {
    let stage = stage(json!({"changes": "debezium", "map": ["lsn=_event.source.lsn"]}), &["id"]);
    assert_eq!(
        text(run(&stage, event("d", json!({"id": 1, "version": 0}), Value::Null))),
        r#"Delete {"id":1,"lsn":9}"#
    );
}

#[test]
fn a_compacted_tombstone_deletes_the_row_that_its_key_identifies() {
    let (plain, routed) = (r#"{"id":1}"#, r#"{"id":1,"table":"a"}"#);
    for (key_column, filter, key, deletes) in [
        ("id", "", plain, true),
        ("id", r#"total > 10 AND "table" = 'a'"#, routed, true),
        ("id", "_source_table = 'a'", plain, false),
        ("id", "origin = 'a'", plain, false),
        ("id", "_event.op <> 'd'", plain, false),
        ("id", r#""table" = 'a'"#, routed, true),
        ("id", r#""table" = 'b'"#, routed, false),
        ("id", "_source_table = 'a'", routed, false),
        ("id", "_op <> 'delete'", plain, false),
        ("id", "", "Struct{id=1}", false),
        ("email", "", plain, false),
    ] {
        let stage =
            stage(json!({"changes": "debezium", "filter": filter, "map": ["origin=_source_table"]}), &[key_column]);
        let attributes = Attributes::new(Marks { is_tombstone: true, ..Marks::default() }, []).unwrap();
        let (attributes, arrived) = (attributes.view(), UnixMillis(0));
        let record = RecordView { shard: ShardId(0), arrived, partition_key: key, attributes, data: b"" };
        let outcome = stage.apply_compacted(record, &Schemas::new(), &Allowance::default(), &mut UsedRules::default());
        assert_eq!(text(outcome), if deletes { r#"Delete {"id":1}"# } else { "skipped" }, "{filter}, {key}");
    }
}

#[test]
fn a_change_log_has_typed_columns_and_hides_no_field() {
    let record = typed(json!({"type": "bytes"}), Value::Null);
    let metadata = "_op string, _source_schema string, _source_table string, _source_time timestamp";
    assert_eq!(columns(run(&debezium(&[]), record)), format!("v binary, {metadata}, _unchanged array<string>"));
    let record = event("r", Value::Null, json!({"_op": 1}));
    assert!(run(&debezium(&[]), &record).unwrap_err().contains("--map NEW=_op"));
    let row: Value = text(run(&stage(json!({"changes": "debezium", "map": ["op=_op"]}), &[]), record)).parse().unwrap();
    assert_eq!((&row["op"], &row["_op"], &row["_source_schema"]), (&json!(1), &json!("snapshot"), &json!("shop")));
}

#[test]
fn options_that_do_not_fit_the_source_neither_keep_nor_delete_rows_silently() {
    let filtered = stage(json!({"changes": "debezium", "filter": "v < 10"}), &["id"]);
    assert!(run(&filtered, event("u", Value::Null, json!({"id": 1, "vv": 1}))).unwrap_err().contains("reads `v`"));
    assert_eq!(text(run(&filtered, event("r", Value::Null, json!({"id": 1, "v": 50})))), r#"Delete {"id":1}"#);
    let record = event("d", json!({"id": 0, "email": ""}), Value::Null).to_string();
    let delete = |key: &str| apply(&debezium(&[key]), Some(br#"{"id":0}"#), Some(record.as_bytes()), &Schemas::new());
    assert!(delete("id").is_ok() && delete("email").unwrap_err().contains("primary key"));
    let flattened = run(&stage(json!({"decode": "json"}), &["id"]), json!({"t": "__debezium_unavailable_value"}));
    assert_eq!(flattened.unwrap().unwrap().facts.unchanged, ["t"]);
}

#[test]
fn dms_events_are_applied_and_its_control_records_are_skipped() {
    let stage = stage(json!({"changes": "dms", "filter": "_source_table = 't'"}), &["id"]);
    for (kind, operation, table, expected) in [
        ("data", "load", "t", r#"{"id":2,"n":3}"#),
        ("data", "update", "t", r#"Rekey {"id":1}{"id":2,"n":3}"#),
        ("data", "delete", "t", r#"Delete {"id":2}"#),
        ("data", "update", "other", "skipped"),
        ("control", "create-table", "t", "skipped"),
    ] {
        let metadata = json!({"record-type": kind, "operation": operation, "table-name": table});
        let record = json!({"data": {"id": 2, "n": 3}, "before-image": {"id": 1}, "metadata": metadata});
        assert_eq!(text(run(&stage, record)), expected);
    }
}

#[test]
fn a_rule_keeps_the_former_key_in_a_dms_change_log() {
    let stage = stage(json!({"changes": "dms", "map": ["old_id=_event.before.id?"]}), &[]);
    let logged = |record: Value| text(run(&stage, record)).parse::<Value>().unwrap();
    let update = logged(json!({"data": {"ID": 2}, "before": {"ID": 1}, "metadata": {"operation": "update"}}));
    assert_eq!((&update["ID"], &update["old_id"]), (&json!(2), &json!(1)));
    assert!(logged(json!({"data": {"ID": 1}, "metadata": {"operation": "load"}}))["old_id"].is_null());
}

proptest! {
    #[test]
    fn a_filtered_mirror_has_the_matching_rows_of_the_source(
        changes in prop::collection::vec((0..2, 0..3, prop::option::of(0..4)), 0..24),
    ) {
        let stage = stage(json!({"changes": "debezium", "filter": "NOT (tenant = 1 OR n < 2)"}), &["id"]);
        let (mut source, mut mirror) = (BTreeMap::new(), BTreeMap::new());
        for (tenant, id, n) in changes {
            let row = json!({"tenant": tenant, "id": id, "n": n.unwrap_or(0)});
            let existed = source.remove(&(tenant, id)).is_some();
            source.extend(n.map(|_| ((tenant, id), row.clone())));
            let record = match n {
                Some(_) => event(if existed { "u" } else { "c" }, Value::Null, row),
                None => event("d", row, Value::Null),
            };
            let (key, record) = (json!({"tenant": tenant, "id": id}).to_string(), record.to_string());
            match apply(&stage, Some(key.as_bytes()), Some(record.as_bytes()), &Schemas::new()).unwrap() {
                Some(mapped) if mapped.facts.deletes(0) => mirror.remove(&id),
                Some(mapped) => mirror.insert(id, serde_json::from_slice::<Value>(&mapped.data).unwrap()),
                None => None,
            };
        }
        source.retain(|(tenant, _), row| *tenant == 0 && row["n"].as_i64() >= Some(2));
        prop_assert_eq!(Vec::from_iter(mirror.values()), Vec::from_iter(source.values()));
    }
}
