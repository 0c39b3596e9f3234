//! The columns of a query's sample, and those of a delivery from object to object.

use super::*;
use crate::{ColumnType, format_columns};

/// The columns after these objects. Each text has the records of one, and the columns are stored in between.
fn kept_after(objects: &[&str]) -> String {
    let mut kept = KeptColumns::default();
    for records in objects {
        kept = Inference::of(records.lines().map(str::as_bytes)).widen(&kept, &RecordColumn::ALL);
        kept = serde_json::from_str(&serde_json::to_string(&kept).unwrap()).unwrap();
    }
    format_columns(kept.schema(&RecordColumn::ALL).columns())
}

fn lines(count: usize, record: impl Fn(usize) -> String) -> String {
    (0..count).map(|number| record(number) + "\n").collect()
}

#[test]
fn a_type_fits_all_records() {
    let records = [
        r#"{"id": 1, "total": 2, "tags": [], "paid": true, "at": "2026-01-01", "x": null, "items": [{"a": 1}]}"#,
        "no json",
        "[1]",
        r#"{"Id": 2, "total": 2.5, "tags": ["a"], "paid": "yes", "items": [{"b": {}}, null]} {"more": {"c": 1}}"#,
    ];
    let columns = infer(records.map(str::as_bytes));
    let text = ColumnType::Struct(columns).to_string();
    assert_eq!(
        text,
        "struct<at:string,id:bigint,items:array<struct<a:bigint,b:string>>,more:struct<c:bigint>,paid:string,\
         tags:array<string>,total:double,x:string>"
    );
    assert_eq!(infer([&b"1"[..]]), []);
}

#[test]
fn numbers_get_a_type_that_holds_all_of_them() {
    for (numbers, kind) in [
        ("1234567890123456789, 1234567890123456790", "bigint"),
        ("1234567890123456789, 18446744073709551615, -1", "decimal(20,0)"),
        ("1, 94.95886283158103, 1e300, 0.10000000000000001", "double"),
        ("9007199254740993, 0.5", "decimal(17,1)"),
        ("99999999999999.99", "decimal(16,2)"),
        ("9007199254740993, 1e300", "string"),
        ("1e400", "string"),
        ("1e-400", "string"),
    ] {
        assert_eq!(kept_after(&[&format!(r#"{{"n": [{numbers}]}}"#)]), format!("n array<{kind}>"), "{numbers}");
    }
}

#[test]
fn kept_columns_only_widen() {
    for (first, second, columns) in [
        ("10", "0.25", "v double"),
        ("0.25", "10", "v double"),
        ("9007199254740993", "0.25", "v decimal(21,2)"),
        ("0.25", "9007199254740993", "v string"),
        ("null", "7", "v bigint"),
        ("7", "null", "v bigint"),
        ("[]", "[true]", "v array<boolean>"),
        ("{}", r#"{"a": 1}"#, "v struct<_rest:string,a:bigint>"),
        (r#"{"b:c": 1}"#, r#"{"a": 1}"#, "v struct<`b:c`:bigint,a:bigint>"),
        ("true", "1", "v string"),
        ("[1]", "1", "v array<bigint>, _rest string"),
    ] {
        let [first, second] = [first, second].map(|value| format!(r#"{{"id": 1, "v": {value}}}"#));
        assert_eq!(kept_after(&[&first, &second]), format!("id bigint, {columns}"), "{first} {second}");
    }
}

#[test]
fn members_whose_names_collide_have_a_column_each() {
    assert_eq!(kept_after(&[r#"{"E": 17, "e": "trade"}"#, r#"{"E": 0.5}"#]), "e string, E__2 double");
    assert_eq!(kept_after(&[r#"{"E": 17}"#, r#"{"E": 17, "e": "trade"}"#]), "E bigint, e__2 string");
    let record = r#"{"_time": 1, "": 2, "_rest": 3, "a": {"_time": 4}}"#;
    assert_eq!(kept_after(&[record, record]), "__2 bigint, _rest__2 bigint, _time__2 bigint, a struct<_time:bigint>");
}

#[test]
fn ids_as_names_take_no_columns_from_other_members() {
    let within = lines(1_500, |id| format!(r#"{{"id": 1, "by": {{"u{id}": 1}}}}"#));
    assert_eq!(kept_after(&[&within]), "by string, id bigint");
    let flood = lines(NAMES_MAX + 500, |id| format!(r#"{{"u{id}": 1}}"#)) + &lines(200, |_| r#"{"id": 1}"#.to_owned());
    assert!(Inference::of(flood.lines().map(str::as_bytes)).records.name_count() <= NAMES_MAX);
    assert_eq!(kept_after(&[&flood]), "id bigint, _rest string");
}

#[test]
fn the_widest_records_make_a_schema() {
    let members: Vec<_> = (0..3_000).map(|number| format!(r#""m{number}": {{"a": 1}}"#)).collect();
    let records = lines(2, |_| format!("{{{}}}", members.join(",")));
    let columns = crate::parse_columns(&kept_after(&[&records, r#"{"late": 1}"#])).unwrap();
    assert_eq!(Schema::new(columns, &RecordColumn::ALL).unwrap().columns().len(), 2_000);
}

#[test]
fn the_stored_form_stays() {
    let kept = Inference::of([&br#"{"a": {"id": 9007199254740993}}"#[..]]).widen(&KeptColumns::default(), &[]);
    let stored = r#"{"columns":[{"name":"a","type":"struct<id:bigint>"}],"large_integers":[[0,0]]}"#;
    assert_eq!(serde_json::to_string(&kept).unwrap(), stored);
}
