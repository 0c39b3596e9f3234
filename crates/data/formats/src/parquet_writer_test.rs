//! Files read back with the reader of the same library.

use parquet::file::reader::{FileReader, SerializedFileReader};
use proptest::prelude::*;
use serde_json::{Value, json};
use thalweg_types::{AttributeView, Attributes, Marks, OriginalKey, ShardId, UnixMillis};

use super::*;
use crate::schema::{ColumnType, Field, FieldType, Inference, KeptColumns};

fn schema(columns: &str, record_columns: &[RecordColumn]) -> Schema {
    let ColumnType::Struct(columns) = format!("struct<{columns}>").parse().unwrap() else { unreachable!() };
    Schema::new(columns, record_columns).unwrap()
}

fn record(data: &[u8]) -> ObjectRecord<'_> {
    ObjectRecord {
        sequence_number: "495",
        sub_sequence_number: None,
        shard: ShardId(1),
        arrived: UnixMillis(1_565_382_027_500),
        partition_key: "k",
        attributes: AttributeView::default(),
        data,
    }
}

fn file(schema: &Schema, compression: ParquetCompression, records: &[impl AsRef<[u8]>]) -> (Bytes, Vec<Unfit>) {
    let mut writer = ParquetWriter::new(schema, compression);
    let failures = records.iter().filter_map(|data| writer.add(&record(data.as_ref())).err()).collect();
    (writer.finish().concat().into(), failures)
}

fn rows(file: Bytes) -> Vec<String> {
    let reader = SerializedFileReader::new(file).unwrap();
    reader.get_row_iter(None).unwrap().map(|row| row.unwrap().to_string()).collect()
}

#[test]
fn objects_become_maps_whose_keys_have_a_type() {
    let records = [r#"{"m":{"a":[1,2],"b":null},"n":{"1":"x"}}"#, r#"{"n":{"one":"x"}}"#, r#"{"m":{}}"#];
    let schema = schema("m:map<string,array<int>>,n:map<int,string>", &[]);
    let (file, failures) = file(&schema, ParquetCompression::None, &records);
    assert_eq!(rows(file), [r#"{m: {"a" -> [1, 2], "b" -> null}, n: {1 -> "x"}}"#, "{m: {}, n: null}"]);
    assert_eq!(failures.len(), 1);
}

#[test]
fn records_become_rows_with_all_types() {
    let columns = "s:string,b:boolean,i:int,l:bigint,d:double,m:decimal(10,2),t:timestamp,day:date,\
        tags:array<string>,o:struct<a:int,list:array<struct<x:int>>>";
    let records = [
        r#"{"s":"é","B":true,"i":1,"l":2,"d":0.5,"m":"1.25","t":1565382027,"day":"2019-08-09","tags":["x",null,"y"],
            "o":{"a":1,"list":[{"x":1},{"x":2}]},"unknown":1}"#,
        r#"{"tags":[],"o":{"list":[]}} {"o":{"list":[null,{}]}}"#,
    ];
    for compression in [ParquetCompression::Snappy, ParquetCompression::Zstd] {
        let (file, failures) = file(&schema(columns, &RecordColumn::ALL), compression, &records);
        assert_eq!(failures, []);
        let record_columns = "_time: 2019-08-09 20:20:27.500000 +00:00, _key: \"k\", \
            _shard: \"shardId-000000000001\", _seq: \"495\"}";
        let nulls = "{s: null, b: null, i: null, l: null, d: null, m: null, t: null, day: null";
        let expected = [
            format!(
                "{{s: \"é\", b: true, i: 1, l: 2, d: 0.5, m: 1.25, t: 2019-08-09 20:20:27.000000 +00:00, day: \
                 2019-08-09, tags: [\"x\", null, \"y\"], o: {{a: 1, list: [{{x: 1}}, {{x: 2}}]}}, {record_columns}"
            ),
            format!("{nulls}, tags: [], o: {{a: null, list: []}}, {record_columns}"),
            format!("{nulls}, tags: null, o: {{a: null, list: [null, {{x: null}}]}}, {record_columns}"),
        ];
        assert_eq!(rows(file), expected);
    }
}

#[test]
fn a_record_that_does_not_fit_is_left_out_as_a_whole() {
    let records = [
        r#"{"a":[1,2],"b":1}"#,
        r#"{"a":[3,4],"b":"x"}"#,
        r#"{"a":[5,"y"],"b":2}"#,
        r#"{"a":[6],"b":3} {"a":7}"#,
        "hello",
        "[1]",
        "",
        r#"{"a":[8],"b":4}"#,
    ];
    let (file, failures) = file(&schema("a:array<int>,b:int", &[]), ParquetCompression::Snappy, &records);
    let failures: Vec<String> = failures.iter().map(|failure| format!("{} {failure}", failure.code())).collect();
    assert_eq!(
        failures,
        [
            "DataFormatConversion.MalformedData column `b` is int, but the record has \"x\"",
            "DataFormatConversion.MalformedData column `a` is int, but the record has \"y\"",
            "DataFormatConversion.MalformedData column `a` is array<int>, but the record has 7",
            "DataFormatConversion.ParseError the record is not JSON: expected value at line 1 column 1",
            "DataFormatConversion.MalformedData the record is an array, but a row requires a JSON object",
            "DataFormatConversion.MalformedData the record is empty, but a row requires a JSON object",
        ]
    );
    assert_eq!(rows(file), ["{a: [1, 2], b: 1}", "{a: [8], b: 4}"]);
}

#[test]
fn a_writer_can_move_between_threads() {
    fn takes_send(_: impl Send) {}
    takes_send(ParquetWriter::new(&schema("a:int", &[]), ParquetCompression::Zstd));
}

#[test]
fn a_file_without_records_can_be_read() {
    let (file, _) = file(&schema("a:int", &[]), ParquetCompression::Snappy, &[""; 0]);
    assert_eq!(rows(file), [""; 0]);
}

/// JSON objects with few names, so that records have the same columns in different types.
fn objects() -> impl Strategy<Value = Value> {
    let scalar = prop_oneof![
        Just(Value::Null),
        any::<bool>().prop_map(Value::from),
        any::<i64>().prop_map(Value::from),
        any::<f64>().prop_map(Value::from),
        ".{0,3}".prop_map(Value::from),
    ];
    let value = scalar.prop_recursive(4, 20, 4, |inner| {
        prop_oneof![
            prop::collection::vec(inner.clone(), 0..4).prop_map(Value::from),
            prop::collection::btree_map("[abAB]|[aA]__2|_rest|\n|", inner, 0..4)
                .prop_map(|members| Value::Object(members.into_iter().collect())),
        ]
    });
    prop::collection::btree_map("[a-c]", value, 1..4).prop_map(|members| Value::Object(members.into_iter().collect()))
}

#[test]
fn a_member_that_no_kept_column_holds_is_in_the_rest() {
    let first = r#"{"a": {"b": [1]}}"#;
    let records = [r#"{"a": 1.10}"#, r#"{"a": {"b": {"c": 2}}}"#, first];
    let kept = Inference::of([first.as_bytes()]).widen(&KeptColumns::default(), &[]);
    let schema = Inference::of(records.map(str::as_bytes)).widen(&kept, &[]).schema(&[]);
    let expected = [
        r#"{a: null, _rest: "{"a":1.10}"}"#,
        r#"{a: {b: null, _rest: "{"b":{"c":2}}"}, _rest: null}"#,
        "{a: {b: [1], _rest: null}, _rest: null}",
    ];
    assert_eq!(rows(file(&schema, ParquetCompression::None, &records).0), expected);
}

#[test]
fn a_second_spelling_of_a_numbered_name_is_in_the_rest() {
    let records = [r#"{"A__2": null, "a__2": false}"#, r#"{"A__2": []}"#];
    let schema = Inference::of(records.map(str::as_bytes)).widen(&KeptColumns::default(), &[]).schema(&[]);
    let expected = ["{a__2: false, _rest: null}", r#"{a__2: null, _rest: "{"A__2":[]}"}"#];
    assert_eq!(rows(file(&schema, ParquetCompression::None, &records).0), expected);
}

proptest! {
    /// So an object that is written again, when the columns are wider, has the same records.
    #[test]
    fn records_fit_whichever_columns_were_kept(plans in prop::collection::vec(prop::collection::vec(objects(), 1..4), 1..5)) {
        let mut kept = KeptColumns::default();
        for objects in plans.iter().chain(&plans[..1]) {
            let records: Vec<String> = objects.iter().map(Value::to_string).collect();
            let inference = Inference::of(records.iter().map(String::as_bytes));
            kept = inference.widen(&kept, &[]);
            for schema in [kept.schema(&[]), inference.filled(&kept.schema(&[]))] {
                prop_assert!(Schema::new(schema.columns().to_vec(), &[]).is_ok());
                prop_assert_eq!(file(&schema, ParquetCompression::None, &records).1, []);
            }
        }
    }

    #[test]
    fn records_fit_the_schema_that_was_inferred_from_them(objects in prop::collection::vec(objects(), 1..8)) {
        let records: Vec<String> = objects.iter().map(Value::to_string).collect();
        let schema = Inference::of(records.iter().map(String::as_bytes)).widen(&KeptColumns::default(), &[]).schema(&[]);
        let (first, failures) = file(&schema, ParquetCompression::Snappy, &records);
        prop_assert_eq!(failures, []);
        prop_assert_eq!(rows(first.clone()).len(), records.len());
        prop_assert_eq!(first, file(&schema, ParquetCompression::Snappy, &records).0);
    }

    #[test]
    fn failures_change_nothing_for_the_others(objects in prop::collection::vec(objects(), 1..8)) {
        let schema = schema("a:int,b:array<struct<a:int,b:string>>,c:struct<a:array<double>,b:boolean>", &[]);
        let records: Vec<String> = objects.iter().map(Value::to_string).collect();
        let (with_all, _) = file(&schema, ParquetCompression::Snappy, &records);
        let fits = |record: &&String| file(&schema, ParquetCompression::Snappy, &[record.as_str()]).1.is_empty();
        let fitting: Vec<&String> = records.iter().filter(fits).collect();
        let (with_fitting, failures) = file(&schema, ParquetCompression::Snappy, &fitting);
        prop_assert_eq!(failures, []);
        prop_assert_eq!(with_all, with_fitting);
    }
}

#[test]
fn large_objects_have_several_row_groups() {
    let long = json!({"a": "x".repeat(1_000_000)}).to_string();
    let (file, failures) = file(&schema("a:string", &[]), ParquetCompression::Zstd, &vec![long; 70]);
    assert_eq!(failures, []);
    assert_eq!(SerializedFileReader::new(file).unwrap().metadata().num_row_groups(), 2);
}

#[test]
fn a_file_has_columns_for_the_attributes_that_its_records_have() {
    let attributes = crate::attributes::tests::example();
    let records =
        [ObjectRecord { attributes: attributes.view(), ..record(br#"{"a":1}{"a":2}"#) }, record(br#"{"a":3}"#)];
    let written = |columns, records: &[ObjectRecord<'_>]| {
        let schema = schema(columns, &[]).with_attributes_of(records.iter().map(|record| record.attributes));
        let mut writer = ParquetWriter::new(&schema, ParquetCompression::None);
        records.iter().for_each(|record| writer.add(record).unwrap());
        rows(writer.finish().concat().into())
    };
    let all = written("a:int", &records);
    let start =
        format!(r#"{{a: 2, _headers: "{}", _producer_time: 1970-01-01 00:00:01.5"#, crate::attributes::tests::HEADERS);
    assert!(all[1].starts_with(&start), "{all:?}");
    assert_eq!(all[2], "{a: 3, _headers: null, _producer_time: null}");
    assert_eq!(written("a:int", &records[1..]), ["{a: 3}"]);
    let displaced = written("a:int,_Headers:int", &records);
    assert!(displaced[0].starts_with(r#"{a: 1, _Headers: null, _record_headers: "[{"#), "{displaced:?}");
}

#[test]
fn large_headers_are_not_repeated_in_thousands_of_rows() {
    let attributes = thalweg_types::Attributes::NONE;
    let attributes = attributes.with_header(thalweg_types::Header::new("a", &[b'x'; 60_000])).unwrap();
    let schema = schema("a:int", &[]).with_attributes_of([attributes.view()].into_iter());
    let mut writer = ParquetWriter::new(&schema, ParquetCompression::None);
    let mut add =
        |rows| writer.add(&ObjectRecord { attributes: attributes.view(), ..record(&br#"{"a":1}"#.repeat(rows)) });
    assert_eq!(add(10_000), Err(Unfit::Rows { rows: 10_000, rows_max: 138 }));
    assert_eq!(add(64), Ok(()));
    assert_eq!(rows(writer.finish().concat().into()).len(), 64);
}

#[test]
fn an_ambiguous_number_is_a_time_only_with_a_unit() {
    let schema = schema("at:timestamp", &[]);
    let never = record(br#"{"at":253402214400000}"#);
    let refusal = ParquetWriter::new(&schema, ParquetOptions::default()).add(&never).unwrap_err().to_string();
    assert!(refusal.contains("--time-unit"), "{refusal}");
    let options = ParquetOptions { time_unit: Some(TimeUnit::Milliseconds), ..Default::default() };
    let mut writer = ParquetWriter::new(&schema, options);
    writer.add(&never).unwrap();
    assert_eq!(rows(writer.finish().concat().into()), ["{at: 9999-12-31 00:00:00.000000 +00:00}"]);
}

#[test]
fn unmapped_fields_are_counted_or_refused_at_every_level() {
    let schema = schema("id:int,items:array<struct<sku:int>>,meta:struct<a:int>", &[]);
    let ignored_fields = vec!["meta".to_owned(), "items.note".to_owned()];
    let options = ParquetOptions { ignored_fields, ..Default::default() };
    let records = [
        r#"{"ID":1,"gone":null,"meta":{"b":1},"items":[{"note":1}]}"#,
        r#"{"id":2,"sum":5,"items":[{"size":1},{"size":2}]}"#,
        r#"{"id":3,"sum":5} {"sum":6}"#,
        r#"{"id":"refused","other":1}"#,
    ];
    let add_all = |writer: &mut ParquetWriter| records.map(|data| writer.add(&record(data.as_bytes())).is_ok());
    let mut writer = ParquetWriter::new(&schema, options.clone());
    assert_eq!(add_all(&mut writer), [true, true, true, false]);
    let fields = [("items.size".to_owned(), 1), ("sum".to_owned(), 2)].into();
    assert_eq!(writer.unmapped(), &Unmapped { records: 2, fields });

    let mut writer = ParquetWriter::new(&schema, ParquetOptions { refuse_unmapped: true, ..options });
    assert_eq!(add_all(&mut writer), [true, false, false, false]);
    assert_eq!(rows(writer.finish().concat().into()).len(), 1);
}

#[test]
fn tombstones_null_keys_and_binary_keys_are_visible() {
    let marked = |key, is_tombstone| Attributes::new(Marks { key, is_tombstone, ..Marks::default() }, []).unwrap();
    let attributes = [marked(OriginalKey::Null, false), marked(OriginalKey::Binary(b"\0\xff"), true)];
    let schema = schema("a:int", &[RecordColumn::Key]).with_attributes_of(attributes.iter().map(Attributes::view));
    let mut writer = ParquetWriter::new(&schema, ParquetOptions { row_group_bytes: Some(1), ..Default::default() });
    writer.add(&ObjectRecord { attributes: attributes[0].view(), ..record(br#"{"a":1}"#) }).unwrap();
    writer.add(&ObjectRecord { attributes: attributes[1].view(), ..record(b"") }).unwrap();
    let expected = ["{a: 1, _key: null, _tombstone: false}", r#"{a: null, _key: "\x00ff", _tombstone: true}"#];
    assert_eq!(rows(writer.finish().concat().into()), expected);
}

#[test]
fn declared_types_are_kept_and_refuse_no_record() {
    let records = [r#"{"b":"\\x00ff","d":"2026-01-02","m":{"k":1},"x":"NaN"}"#, r#"{"d":"infinity"}"#];
    let mut inference = Inference::of(records.map(str::as_bytes));
    let declared = schema("b:binary,d:date,m:map<string,int>,n:decimal(9,2),x:double", &[]);
    inference.declare(declared.columns());
    let kept = inference.widen(&KeptColumns::default(), &[]);
    assert_eq!(inference.widen(&kept, &[]), kept);
    assert_eq!(kept.schema(&[]).columns()[..5], *declared.columns());
    let mut writer = ParquetWriter::new(&kept.schema(&[]), ParquetOptions { hex_bytes: true, ..Default::default() });
    records.iter().for_each(|data| writer.add(&record(data.as_bytes())).unwrap());
    let expected = [
        r#"{b: [0, 255], d: 2026-01-02, m: {"k" -> 1}, n: null, x: NaN, _rest: null}"#,
        r#"{b: null, d: null, m: null, n: null, x: null, _rest: "{"d":"infinity"}"}"#,
    ];
    assert_eq!(rows(writer.finish().concat().into()), expected);
}

#[test]
fn a_table_inferred_from_its_first_record_stores_later_ones_unchanged() {
    let first = br#"{"day":"2026-01-02","id":1,"mag":2,"none":null,"zip":10115}"#;
    let later = br#"{"day":"soon","id":9007199254740993,"mag":2.5,"zip":"01067"}"#;
    let columns = Inference::of([&first[..]]).extend_inferred(Vec::new());
    let columns = Inference::of([&later[..]]).extend_inferred(columns);
    let field =
        |(id, crate::Column { name, kind })| Field { id, name, is_required: false, kind: FieldType::Plain(kind) };
    let fields: Vec<Field> = (1..).zip(columns).map(field).collect();
    let options = ParquetOptions { is_inferred: true, ..Default::default() };
    let mut writer = crate::TableWriter::new(&fields, &options);
    writer.add(&record(later)).unwrap();
    assert_eq!(writer.unmapped().fields, [("zip".to_owned(), 1)].into());
    let expected = r#"{day: "soon", id: 9007199254740993, mag: 2.5, zip: null, _rest: "{"zip":"01067"}"}"#;
    assert_eq!(rows(writer.finish().unwrap().content.concat().into()), [expected]);

    let by_zip = ParquetOptions { partition_sources: vec![4], ..options };
    assert!(crate::TableWriter::new(&fields, &by_zip).check(later).is_err());
}
