//! Into which objects records are sorted, and when a plan is full.

use std::collections::BTreeSet;

use proptest::prelude::*;
use thalweg_catalog::{Catalog, FeatureLevel};
use thalweg_egress::Outgoing;
use thalweg_egress::bucket::as_typed;
use thalweg_memory::{Lender, Share};

use super::*;
use crate::mapping::Mapping;
use crate::testing::{naming, parsed, record};

const HOUR_MS: u64 = 3_600_000;

fn to(to: &str) -> Definition {
    let partition_by = ["a", "b"].map(|name| (name.to_owned(), format!(".{name}"))).into();
    Definition { to: to.to_owned(), partition_by, ..Definition::default() }
}

fn json(a: &str, b: &str) -> String {
    serde_json::json!({"a": a, "b": b}).to_string()
}

/// The objects as storage has them, and the number of records in the error output.
fn stored(definition: &Definition, records: Vec<UserRecord>) -> (BTreeMap<String, String>, usize) {
    let mut contents = Contents::new(&parsed(definition));
    contents.add(records, &HashRange::FULL, None);
    let (objects, failed, _) = contents.into_objects(&naming(definition));
    let text =
        |object: Object| (as_typed(&object.name).to_string(), String::from_utf8(object.content.concat()).unwrap());
    (objects.into_iter().map(text).collect(), failed.len())
}

#[test]
fn a_backlog_is_sorted_into_the_folders_of_the_times_at_which_it_arrived() {
    let definition = Definition { to: "s3://lake/orders/".to_owned(), ..Definition::default() };
    let records = vec![record(1, 0, "a"), record(2, HOUR_MS - 1, "b"), record(3, 25 * HOUR_MS, "c"), record(4, 5, "d")];
    let objects = stored(&definition, records).0;
    let folders: Vec<_> =
        objects.iter().map(|(name, text)| (name.rsplit_once('/').unwrap().0, text.as_str())).collect();
    assert_eq!(folders, [("orders/1970/01/01/00", "a\nb\nd\n"), ("orders/1970/01/02/01", "c\n")]);
}

#[test]
fn a_slash_is_escaped_unless_firehose_or_an_older_node_names_the_object() {
    let native = to("s3://lake/a=!{partitionKeyFromQuery:a}/");
    let of_firehose = Definition { aws: Some(serde_json::json!({})), ..native.clone() };
    for (planned, folder) in [
        (native.clone().for_plan(FeatureLevel::MANAGED_JOBS), "a=x%2Fy/"),
        (native.for_plan(FeatureLevel::JOBS), "a=x/y/"),
        (of_firehose.for_plan(FeatureLevel::MANAGED_JOBS), "a=x/y/"),
    ] {
        let noted = serde_json::from_str(&serde_json::to_string(&planned).unwrap()).unwrap();
        let (name, _) = stored(&noted, vec![record(1, 0, &json("x/y", "1"))]).0.pop_first().unwrap();
        assert!(name.starts_with(folder), "{name}");
    }
}

#[test]
fn a_value_that_the_prefix_does_not_use_divides_nothing() {
    let records = vec![record(1, 0, &json("x", "1")), record(2, 0, &json("x", "2"))];
    let objects = stored(&to("s3://lake/!{partitionKeyFromQuery:a}/"), records).0;
    assert_eq!(objects.values().map(|text| text.lines().count()).collect::<Vec<_>>(), [2]);
}

#[test]
fn a_value_that_no_storage_takes_as_a_folder_sends_only_its_record_to_the_error_output() {
    let records = vec![record(1, 0, &json(&"x".repeat(256), "1")), record(2, 0, &json(&"x".repeat(255), "1"))];
    let (objects, failed) = stored(&to("s3://lake/!{partitionKeyFromQuery:a}/"), records);
    assert_eq!((objects.len(), failed), (1, 1));
}

#[test]
fn a_plan_ends_at_the_record_that_reaches_its_size() {
    let records = || (1..=9).map(|index| record(index, 0, "ten bytes."));
    let definition = Definition { to: "s3://lake".to_owned(), ..Definition::default() };
    let last = |bytes_max| {
        Contents::new(&parsed(&definition)).add(records(), &HashRange::FULL, bytes_max).unwrap().raft_index()
    };
    assert_eq!([Some(0), Some(30), Some(31), None].map(last), [1, 3, 4, 9]);
}

#[test]
fn too_many_folders_end_the_plan_and_fail_no_record() {
    let records = (0..OBJECTS_MAX as u64 + 9).map(|index| record(index, 0, &json(&index.to_string(), "1")));
    let mut contents = Contents::new(&parsed(&to("s3://lake/!{partitionKeyFromQuery:a}/")));
    contents.add(records, &HashRange::FULL, Some(u64::MAX));
    assert_eq!((contents.records(), contents.failed.len()), (OBJECTS_MAX as u64, 0));
}

#[tokio::test]
async fn empty_records_fill_the_memory_too() {
    let definition = Definition { to: "https://logs.example".to_owned(), ..Definition::default() };
    let loan = Lender::new(Share::new(3 << 20)).borrower().borrow(0).await;
    let mut contents = Contents::new(&parsed(&definition)).within(loan);
    contents.add((0..10_000).map(|index| record(index, 0, "")), &HashRange::FULL, Some(u64::MAX));
    assert!((1_000..3_000).contains(&contents.records()), "{}", contents.records());
}

#[test]
fn a_function_gets_the_parts_and_what_cannot_be_unpacked_still_goes_to_the_error_output() {
    let mut definition = Definition { to: "s3://lake".to_owned(), ..Definition::default() };
    definition.unpack.split = "json".parse().ok();
    let mut contents = Contents::new(&parsed(&definition));
    let mut read = contents.for_function();
    read.add(vec![record(1, 0, "{}{}"), record(2, 0, "{")], &HashRange::FULL, None);
    let ids: BTreeSet<String> = contents.take_for_function(read).iter().map(record_id).collect();
    assert_eq!((ids.len(), contents.into_failed().len()), (2, 1));
}

proptest! {
    /// `a/` and `a`, or `a/b` + `c` and `a` + `b/c`, are one folder to the storage.
    #[test]
    fn each_record_is_in_one_object_and_in_order_whatever_its_values_are(
        values in prop::collection::vec(("[a/]{1,3}", "[a/]{1,3}", 0..3 * HOUR_MS), 1..60),
    ) {
        let line = |index: u64, a: &str, b: &str| format!(r#"{{"n":{index:2},"a":"{a}","b":"{b}"}}"#);
        let records = (0..).zip(&values).map(|(index, (a, b, time))| record(index, *time, &line(index, a, b)));
        let definition = to("s3://lake/!{partitionKeyFromQuery:a}/!{partitionKeyFromQuery:b}/!{timestamp:HH}/");
        let objects = stored(&definition, records.collect()).0;
        prop_assert!(objects.values().all(|text| text.lines().is_sorted()));
        let lines: Vec<&str> = objects.values().flat_map(|text| text.lines()).collect();
        prop_assert_eq!((lines.len(), lines.iter().collect::<BTreeSet<_>>().len()), (values.len(), values.len()));
    }
}

#[test]
fn headers_reach_json_lines_and_come_back_from_the_error_output() {
    let mut tagged = record(1, 0, "{}");
    tagged.attributes = tagged.attributes.with_header(thalweg_types::Header::new("tenant", "7")).unwrap();
    let definition =
        Definition { format: crate::layout::Layout::JsonLines, partition_by: BTreeMap::new(), ..to("s3://lake/all/") };
    let (objects, _) = stored(&definition, vec![tagged.clone(), record(2, 0, "{}")]);
    let has_header = |line: &str| line.contains(r#""headers":[{"name":"tenant","value":"7"}]"#);
    assert_eq!(Vec::from_iter(objects.values().flat_map(|object| object.lines()).map(has_header)), [true, false]);
    let line = Failed::new(tagged.clone(), Cause::Format, String::new()).line(None);
    assert_eq!(crate::error_object::record(thalweg_formats::FailedRecord::from_line(line.as_bytes()).unwrap()), tagged);
}

/// Contents for a table, whose mapping makes a row of a hundred copies of the field `a`.
fn inflating() -> Contents {
    let mut definition = Definition { to: "postgres://db/shop/public.orders".to_owned(), ..Definition::default() };
    definition.mapping.map = (0..100).map(|number| format!("copy{number}=a")).collect();
    let parsed = parsed(&definition);
    let mapping = Mapping::of(&parsed.definition, &Catalog::default(), &Outgoing::default(), None).unwrap();
    Contents::new(&parsed).mapped_by(mapping)
}

#[tokio::test]
async fn the_decoded_size_of_records_fills_the_memory() {
    let mut contents = inflating().within(Lender::new(Share::new(3 << 20)).borrower().borrow(0).await);
    let data = json(&"x".repeat(1_000), "");
    contents.add((0..100).map(|index| record(index, 0, &data)), &HashRange::FULL, Some(u64::MAX));
    assert!((2..10).contains(&contents.records()), "{}", contents.records());
}

#[test]
fn an_error_object_that_outgrows_the_memory_is_retried_in_parts() {
    let mut contents = inflating().indivisible();
    let records: Vec<_> = (0..5).map(|index| record(index, 0, &json(&"x".repeat(60_000), ""))).collect();
    records.iter().for_each(|record| contents.add_one(record.clone()));
    assert_eq!(contents.take_records().unwrap().len(), 3);
    assert_eq!(Vec::from_iter(contents.into_failed().into_iter().map(|failed| failed.record)), records[3..]);
}

#[tokio::test(start_paused = true)]
async fn a_large_record_is_decoded_only_when_its_memory_is_reserved() {
    let lender = Lender::new(Share::new(3 << 20));
    let decode = async |field_bytes: usize| {
        let mut contents = inflating().within(lender.borrower().borrow(0).await);
        contents.add_one(record(1, 0, &json(&"x".repeat(field_bytes), "")));
        tokio::time::timeout(std::time::Duration::from_secs(60), contents.decoded()).await.ok().map(Result::unwrap)
    };
    let first = decode(30_000).await.unwrap();
    assert!(decode(30_000).await.is_none());
    assert!(decode(10).await.is_some());
    drop(first);
    assert!(decode(30_000).await.unwrap().take_records().unwrap()[0].data.len() > 3_000_000);
}

#[tokio::test]
async fn results_of_a_function_that_expand_too_much_are_left_to_the_next_plan() {
    let records: Vec<_> = (0..5).map(|index| record(index, 0, "{}")).collect();
    let verdict = Verdict::Ok { data: json(&"x".repeat(60_000), "").into(), keys: Values::new() };
    let verdicts = records.iter().map(|record| (record_id(record), verdict.clone())).collect();
    let third = records[2].sequence_number;
    let (mut contents, end) = inflating().with_judged_prefix(records.into(), verdicts).await.unwrap();
    assert_eq!((end, contents.take_records().unwrap().len(), contents.failed.len()), (Some(third), 3, 0));
}
