//! Rules, filters and tombstones on ordinary records.

use proptest::prelude::*;
use thalweg_types::{Attributes, Header, Marks, OriginalKey, ShardId, UnixMillis};

use super::*;
use crate::Operation;

pub(crate) type Outcome = Result<Option<Mapped>, String>;

pub(crate) fn stage(options: serde_json::Value, key: &[&str]) -> Stage {
    let key: Vec<_> = key.iter().map(ToString::to_string).collect();
    Stage::new(&serde_json::from_value(options).unwrap(), &key).unwrap()
}

/// Applies the stage to a Kafka record, with only the schemas that the stage asks for.
pub(crate) fn apply(stage: &Stage, key: Option<&[u8]>, value: Option<&[u8]>, registry: &Schemas) -> Outcome {
    let key = key.map_or(OriginalKey::Null, OriginalKey::Binary);
    let marks = Marks { producer_time_ms: Some(1_500), key, is_tombstone: value.is_none() };
    let attributes = Attributes::new(marks, [Header::new("tenant", "0007")]).unwrap();
    let (attributes, data) = (attributes.view(), value.unwrap_or_default());
    let record = RecordView { shard: ShardId(0), arrived: UnixMillis(0), partition_key: "p0", attributes, data };
    let schemas = stage.schema_ids(record).filter_map(|id| Some((id, registry.get(&id)?.clone()))).collect();
    // Every test thereby also shows that the first sufficient allowance gives the right result.
    let attempt = |allowance: Allowance| {
        let outcome = stage.apply(record, &schemas, &allowance, &mut UsedRules::default());
        (!allowance.is_exceeded()).then_some(outcome)
    };
    [16, 64, 256, ROW_BYTES_MAX].map(Allowance::new).into_iter().find_map(attempt).unwrap()
}

pub(crate) fn run(stage: &Stage, value: impl ToString) -> Outcome {
    apply(stage, None, Some(value.to_string().as_bytes()), &Schemas::new())
}

/// The rows, preceded by the operation unless that is an upsert.
pub(crate) fn text(outcome: Outcome) -> String {
    let Some(Mapped { data, facts, .. }) = outcome.unwrap() else { return "skipped".to_owned() };
    let json = str::from_utf8(&data).unwrap();
    if facts.operation == Operation::Upsert { json.to_owned() } else { format!("{:?} {json}", facts.operation) }
}

pub(crate) fn columns(outcome: Outcome) -> String {
    let columns = outcome.unwrap().unwrap().facts.columns.unwrap();
    Vec::from_iter(columns.iter().map(|column| format!("{} {}", column.name, column.kind))).join(", ")
}

fn mapping(rules: &[&str]) -> Stage {
    stage(serde_json::json!({"map": rules}), &[])
}

#[test]
fn rules_rename_copy_and_drop_fields() {
    for (rules, record, row) in [
        (&["city=a.City"][..], r#"{"z":1.10,"a":{"city":"x"}}"#, r#"{"z":1.10,"a":{"city":"x"},"city":"x"}"#),
        (&["a=", r#""n 1" = a."b.c"[1]"#], r#"{"a":{"b.c":[1,2]}}"#, r#"{"n 1":2}"#),
        (&["a=b", "b=a"], r#"{"a":1,"b":2}"#, r#"{"a":2,"b":1}"#),
        (&["total=amount"], r#"{"amount":1} {"total":2}"#, r#"{"total":1}{"total":2}"#),
        (&["n=doc.n", "doc="], r#"{"doc":"{\"n\": 1}"}"#, r#"{"n":1}"#),
        (&["total=amount"], r#"{"total":9,"amount":null}"#, r#"{"total":9}"#),
        (&["a=b", "b=a"], r#"{"a":1,"b":null}"#, r#"{"a":null,"b":1}"#),
        (&["secret="], r#"{"secret":1,"Secret":2,"a":3}"#, r#"{"a":3}"#),
        (&["t=header('tenant')", "u=header(other)", "k=_key"], "{}", r#"{"t":"0007","k":null}"#),
        (&["at=_producer_time"], "{}", r#"{"at":"1970-01-01T00:00:01.500Z"}"#),
    ] {
        assert_eq!(text(run(&mapping(rules), record)), row, "{rules:?}");
    }
}

#[test]
fn a_value_that_the_filter_cannot_compare_is_refused_if_it_matters() {
    let stage = stage(serde_json::json!({"filter": "v > 100 OR at > DATE '2026-01-01' OR day > '2026-01-01'"}), &[]);
    for record in [r#"{"v":"1,500"}"#, r#"{"at":253402214400000}"#, r#"{"day":20455}"#] {
        assert!(run(&stage, record).unwrap_err().contains("cannot compare"), "{record}");
    }
    assert_eq!(text(run(&stage, r#"{"v":null}"#)), "skipped");
    assert_eq!(text(run(&stage, r#"{"v":101,"at":5}"#)), r#"{"v":101,"at":5}"#);
}

#[test]
fn a_path_to_an_unchanged_value_keeps_its_column() {
    let rules = ["whole=_event.after.doc", "part=_event.after.doc.n", "doc="];
    let stage = stage(serde_json::json!({"changes": "debezium", "map": rules}), &["id"]);
    let mapped = run(&stage, r#"{"op":"u","after":{"id":1,"doc":"__debezium_unavailable_value"}}"#);
    assert_eq!(mapped.unwrap().unwrap().facts.unchanged, ["whole", "part"]);
}

#[test]
fn a_delete_condition_reads_dropped_fields() {
    let stage = stage(serde_json::json!({"map": ["op="]}), &["id"]).with_delete_where("op = 'd'");
    let mapped = run(&stage, r#"{"id":1,"op":"u"} {"id":1,"op":"d"}"#);
    assert_eq!(mapped.unwrap().unwrap().facts.delete_matches, [false, true]);
}

#[test]
fn timestamps_are_not_compared_as_text() {
    let stage = stage(serde_json::json!({"map": ["t=t::s"], "filter": "t >= '1970-01-01 12:00:00'"}), &[]);
    assert_eq!(text(run(&stage, r#"{"t":3600} {"t":43200}"#)), r#"{"t":"1970-01-01T12:00:00Z"}"#);
}

#[test]
fn a_filter_must_name_operations_that_exist() {
    let options = |filter: &str| Options { changes: "debezium".into(), filter: filter.into(), ..Options::default() };
    assert!(Stage::new(&options("_op <> 'd'"), &[]).is_err());
    assert!(Stage::new(&options("_op <> 'delete' AND op = 'd'"), &[]).is_ok());
}

#[test]
fn a_logged_delete_needs_its_operation_but_not_its_fillers() {
    let stage = stage(serde_json::json!({"changes": "debezium", "map": ["n=n::number"]}), &[]);
    let facts = run(&stage, r#"{"op":"d","before":{"id":1,"n":""}}"#).unwrap().unwrap().facts;
    assert!(facts.check_operation(["id"].into_iter()).is_err());
    assert!(facts.check_operation(["id", "_op"].into_iter()).is_ok());
    assert!(run(&stage, r#"{"op":"c","after":{"id":1,"n":""}}"#).is_err());
}

#[test]
fn conversions_are_exact_or_refuse_the_record() {
    for (conversion, value, expected) in [
        ("ms", "253402214400000", Some(r#""9999-12-31T00:00:00Z""#)),
        ("s", "-1.25", Some(r#""1969-12-31T23:59:58.750Z""#)),
        ("s", "1e999999999", None),
        ("s", "1767225600000", None),
        ("ns", "0.5", None),
        ("ticks", "639028224000000001", Some(r#""2026-01-01T00:00:00.000000100Z""#)),
        ("ticks", r#""0""#, Some(r#""0001-01-01T00:00:00Z""#)),
        ("ticks", "3155378976000000000", None),
        ("ticks", "-1", None),
        ("days", "-1", Some(r#""1969-12-31""#)),
        ("days", "1.5", None),
        ("time(us)", "86400000000", Some(r#""24:00:00""#)),
        ("duration(s)", "-86401.5", Some(r#""P0M-1DT-1.500S""#)),
        ("decimal(2)", r#""/zg=""#, Some("-2.00")),
        ("decimal(-2)", r#""AA==""#, Some("0")),
        ("number", r#""1234""#, Some("1234")),
        ("number", r#""01067""#, Some("1067")),
        ("number", r#""-00.50""#, Some("-0.50")),
        ("number", r#""+000""#, Some("0")),
        ("number", r#""+-7""#, None),
        ("number", r#""007 8""#, None),
        ("number", r#""0x10""#, None),
        ("base64", r#""AP8=""#, Some(r#""\\x00ff""#)),
        ("hex", r#""0x00FF""#, Some(r#""\\x00ff""#)),
        ("int32be", r#""1234""#, None),
        ("ms", "null", Some("null")),
    ] {
        let outcome = run(&mapping(&[&format!("v=v::{conversion}")]), format!(r#"{{"v":{value}}}"#));
        let found = outcome.is_ok().then(|| text(outcome));
        assert_eq!(found, expected.map(|json| format!(r#"{{"v":{json}}}"#)), "{value}::{conversion}");
    }
    assert_eq!(columns(run(&mapping(&["a=a::ms", "b=b::decimal(2)"]), "{}")), "a timestamp, b decimal(38,2)");
}

#[test]
fn the_filter_sees_original_and_mapped_fields_and_skips_what_cannot_be_mapped() {
    let options = serde_json::json!({"map": ["kind=", "at=ts::s"], "filter": "kind = 'a' AND at > DATE '1970-01-01'"});
    let stage = stage(options, &[]);
    assert_eq!(text(run(&stage, r#"{"kind":"a","ts":0} {"kind":"a","ts":1}"#)), r#"{"at":"1970-01-01T00:00:01Z"}"#);
    assert_eq!(text(run(&stage, r#"{"kind":"b","ts":[]}"#)), "skipped");
    assert!(run(&stage, r#"{"kind":"a","ts":[]}"#).unwrap_err().contains("cannot map column `at`"));
}

#[test]
fn a_tombstone_deletes_the_row_of_its_key() {
    let delete = |rules: &[&str], columns: &[&str], key: Option<&[u8]>| {
        let options = serde_json::json!({"map": rules, "tombstones": true, "filter": "total IS NOT NULL"});
        apply(&stage(options, columns), key, None, &Schemas::new())
    };
    assert_eq!(text(delete(&[], &["id"], Some(b"7"))), r#"Delete {"id":"7"}"#);
    assert_eq!(text(delete(&[], &["_key"], Some(b"7"))), "Delete {}");
    assert_eq!(text(delete(&[], &["a", "b"], Some(br#"{"a":1,"b":2}"#))), r#"Delete {"a":1,"b":2}"#);
    assert_eq!(text(delete(&["id=_key.n"], &["id"], Some(br#"{"n":1}"#))), r#"Delete {"id":1}"#);
    assert_eq!(text(delete(&["id=_key"], &[], Some(b"7"))), r#"{"_op":"delete","id":"7"}"#);
    for key in [None, Some(&7_i64.to_be_bytes()[..]), Some(b"{}")] {
        assert!(delete(&[], &["id"], key).unwrap_err().contains("--map id=_key"));
    }
}

#[test]
fn a_row_that_its_tombstone_would_miss_is_refused() {
    let stage = stage(serde_json::json!({"tombstones": true}), &["id"]);
    let put = |key: &str| apply(&stage, Some(key.as_bytes()), Some(br#"{"id":"a"}"#), &Schemas::new());
    assert!(put("a").is_ok() && put(r#""a""#).is_ok());
    assert!(put("Struct{id=a}").unwrap_err().contains("--key _key"));
}

#[test]
fn the_filter_keeps_a_delete_that_lacks_its_fields() {
    let stage = stage(serde_json::json!({"filter": "kind = 'a'"}), &["id"]).with_delete_where("op = 'd'");
    assert_eq!(text(run(&stage, r#"{"id":1,"op":"d"}"#)), r#"{"id":1,"op":"d"}"#);
    assert_eq!(text(run(&stage, r#"{"id":1,"op":"d","kind":"b"}"#)), "skipped");
}

#[test]
fn a_renamed_field_in_a_dropped_object_is_refused_unless_it_is_optional() {
    let record = r#"{"a":{"town":"B"}}"#;
    assert!(run(&mapping(&["city=a.city", "a="]), record).unwrap_err().contains("a.city?"));
    assert_eq!(text(run(&mapping(&["city=a.city?", "a="]), record)), "{}");
}

#[test]
fn wrong_options_are_refused_with_a_remedy() {
    for (options, message) in [
        (r#"{"decode": "avro"}"#, "--input-schema FILE or --registry"),
        (r#"{"decode": "xml"}"#, "json, avro or protobuf"),
        (r#"{"schema": "{}"}"#, "the Avro schema is not valid"),
        (r#"{"schema": "message A {}", "message": "B"}"#, "it defines: A"),
        (r#"{"changes": "maxwell"}"#, "debezium or dms"),
        (r#"{"map": ["a=b,c=d"]}"#, "expected COLUMN=SOURCE"),
        (r#"{"map": ["a=b::long"]}"#, "int64be"),
        (r#"{"map": ["a=b", "A=c"]}"#, "already sets"),
        (r#"{"filter": "a ="}"#, "--where"),
    ] {
        let error = Stage::new(&serde_json::from_str(options).unwrap(), &[]).unwrap_err().to_string();
        assert!(error.contains(message), "{error}");
    }
}

proptest! {
    #[test]
    fn every_long_key_is_its_number(id in prop_oneof![0..1_000_i64, any::<i64>()]) {
        let options = serde_json::json!({"map": ["id=_key::int64be"], "tombstones": true, "registry": "r"});
        let row = |value| text(apply(&stage(options.clone(), &["id"]), Some(&id.to_be_bytes()), value, &Schemas::new()));
        prop_assert_eq!(row(Some(b"{}")), format!(r#"{{"id":{id}}}"#));
        prop_assert_eq!(row(None), format!(r#"Delete {{"id":{id}}}"#));
    }

    #[test]
    fn any_rule_is_refused_or_yields_json(rule in r#"a=(a|ä|_key|header\(|[.'" )0\[\]]|::|ms|hex|time\(){0,6}"#) {
        if let Ok(stage) = Stage::new(&Options { map: vec![rule], ..Options::default() }, &[])
            && let Ok(row) = run(&stage, r#"{"a": {"a": [1]}, "ä": 2}"#)
        {
            prop_assert!(Json::parse(&text(Ok(row))).is_ok());
        }
    }
}

#[test]
fn a_rejected_row_counts_against_rules_only_if_the_filter_reads_a_mapped_column() {
    let marks = Marks { producer_time_ms: None, key: OriginalKey::Null, is_tombstone: false };
    let attributes = Attributes::new(marks, [Header::new("tenant", "0007")]).unwrap();
    let (attributes, data) = (attributes.view(), br#"{"kind":"customer"}"#.as_slice());
    let record = RecordView { shard: ShardId(0), arrived: UnixMillis(0), partition_key: "p0", attributes, data };
    for (filter, is_reported) in [("kind = 'order'", false), ("total > 0", true)] {
        let stage = stage(serde_json::json!({"filter": filter, "map": ["total=amount"]}), &[]);
        let mut used = UsedRules::default();
        assert_eq!(text(stage.apply(record, &Schemas::new(), &Allowance::default(), &mut used)), "skipped");
        assert_eq!(used.flags().contains(&false), is_reported, "{filter}");
    }
}

#[test]
fn protobuf_fields_that_the_schema_lacks_are_named_at_any_depth() {
    let schema = "syntax = 'proto3'; message Order { int32 id = 1; Item item = 2; } message Item {}".to_owned();
    let stage = Stage::new(&Options { schema, ..Options::default() }, &[]).unwrap();
    let unknown =
        |data: &[u8]| Vec::from_iter(apply(&stage, None, Some(data), &Schemas::new()).unwrap().unwrap().unknown);
    let newer = [8, 5, 18, 2, 24, 1, 56, 1];
    for prefix in [&[][..], &[0, 0, 0, 0, 9, 0]] {
        assert_eq!(unknown(&[prefix, &newer].concat()), ["Item#3", "Order#7"]);
    }
    assert!(unknown(&newer[..2]).is_empty());
}
