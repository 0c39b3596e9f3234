//! Settings without an effect are described as they were given, and are kept wherever a table is.

use proptest::prelude::*;
use proptest::sample::select;
use serde_json::{Value as Json, json};
use thalweg_lease_tables::limits::{RECORDED_BYTES_MAX, TAGS_MAX};
use thalweg_lease_tables::{Operation, Request, Tables, Write};

use crate::support::{INDEX, Node, add_index, create, leases_of, s, with};

fn app(more: Json) -> Json {
    with(more, &json!({ "TableName": "app" }))
}

fn index_update(update: &Json) -> Json {
    app(json!({ "GlobalSecondaryIndexUpdates": [update] }))
}

fn setting_all() -> Vec<(&'static str, Json)> {
    let units = |read| json!({ "ReadCapacityUnits": read, "WriteCapacityUnits": 2 });
    let recovery = json!({ "PointInTimeRecoveryEnabled": true, "RecoveryPeriodInDays": 7 });
    vec![
        ("UpdateTable", app(json!({ "ProvisionedThroughput": units(5), "TableClass": "STANDARD_INFREQUENT_ACCESS" }))),
        ("UpdateTable", index_update(&json!({ "Update": { "IndexName": INDEX, "ProvisionedThroughput": units(3) } }))),
        ("UpdateTable", app(json!({ "WarmThroughput": { "ReadUnitsPerSecond": 13_000 } }))),
        ("UpdateTable", app(json!({ "SSESpecification": { "Enabled": true, "KMSMasterKeyId": "key" } }))),
        ("UpdateTimeToLive", app(json!({ "TimeToLiveSpecification": { "Enabled": true, "AttributeName": "until" } }))),
        ("UpdateContinuousBackups", app(json!({ "PointInTimeRecoverySpecification": recovery }))),
        ("TagResource", json!({ "ResourceArn": "app", "Tags": [{ "Key": "é \"", "Value": "" }] })),
        ("UntagResource", json!({ "ResourceArn": "app", "TagKeys": ["team", "unknown"] })),
    ]
}

fn undoing() -> Vec<(&'static str, Json)> {
    let on_demand = json!({ "BillingMode": "PAY_PER_REQUEST", "OnDemandThroughput": { "MaxReadRequestUnits": 9 } });
    vec![
        ("UpdateTable", app(on_demand)),
        ("UpdateTable", app(json!({ "SSESpecification": { "Enabled": false } }))),
        ("UpdateTable", index_update(&json!({ "Delete": { "IndexName": INDEX } }))),
        ("UpdateTimeToLive", app(json!({ "TimeToLiveSpecification": { "Enabled": false, "AttributeName": "until" } }))),
    ]
}

/// The answers of all describing operations as one object, after these requests.
fn described_after(node: &mut Node, requests: &[(&str, Json)]) -> Json {
    requests.iter().for_each(|(operation, request)| drop(node.ok(operation, request)));
    let tags = node.ok("ListTagsOfResource", &json!({ "ResourceArn": "app" }));
    let operations = ["DescribeTable", "DescribeTimeToLive", "DescribeContinuousBackups"];
    operations.iter().fold(tags, |all, operation| with(all, &node.ok(operation, &app(json!({})))))
}

#[test]
fn a_table_is_described_as_it_was_set() {
    let mut node = Node::with_app();
    let warm = |read, write| json!({ "ReadUnitsPerSecond": read, "WriteUnitsPerSecond": write, "Status": "ACTIVE" });
    assert_eq!(described_after(&mut node, &[])["Table"]["WarmThroughput"], warm(12_000, 4_000));
    let set = described_after(&mut node, &setting_all());
    let undone = described_after(&mut node, &undoing());
    let tags = json!([{ "Key": "é \"", "Value": "" }]);
    for (pointer, expected) in [
        ("/Table/BillingModeSummary/BillingMode", json!(["PROVISIONED", "PAY_PER_REQUEST"])),
        ("/Table/ProvisionedThroughput/ReadCapacityUnits", json!([5, 0])),
        ("/Table/OnDemandThroughput", json!([null, { "MaxReadRequestUnits": 9 }])),
        ("/Table/WarmThroughput", json!([warm(13_000, 2), warm(13_000, 4_000)])),
        ("/Table/GlobalSecondaryIndexes/0/ProvisionedThroughput/ReadCapacityUnits", json!([3, null])),
        ("/Table/TableClassSummary/TableClass", json!(vec!["STANDARD_INFREQUENT_ACCESS"; 2])),
        ("/Table/SSEDescription/KMSMasterKeyArn", json!(["key", null])),
        ("/TimeToLiveDescription/AttributeName", json!(["until", null])),
        ("/ContinuousBackupsDescription/PointInTimeRecoveryDescription/RecoveryPeriodInDays", json!([7, 7])),
        ("/Tags", json!([tags, tags])),
    ] {
        assert_eq!(json!([set.pointer(pointer), undone.pointer(pointer)]), expected, "{pointer}");
    }
    assert!(node.refused("Query", &leases_of("w")).contains("does not have the specified index"));
    let scanned = app(json!({ "Items": [{ "leaseKey": s("0") }], "Replace": true }));
    assert_eq!(described_after(&mut node, &[("LoadTable", scanned)])["Tags"], tags);
}

#[test]
fn wrong_settings_are_refused_with_their_cause() {
    let many = |count: usize| (0..count).map(|key| json!({ "Key": key.to_string() })).collect::<Json>();
    for (operation, request, said) in [
        ("UpdateTable", app(json!({ "BillingMode": "FREE" })), "use PROVISIONED, PAY_PER_REQUEST"),
        ("UpdateTable", app(json!({ "WarmThroughput": { "ReadUnitsPerSecond": -1 } })), "at least 0"),
        ("UpdateTable", index_update(&json!({ "Update": { "IndexName": "other" } })), "Index: other not found"),
        ("UpdateTable", index_update(&json!({ "Delete": { "IndexName": "other" } })), "Index: other not found"),
        ("UpdateTimeToLive", app(json!({ "TimeToLiveSpecification": { "Enabled": true } })), "AttributeName"),
        ("TagResource", json!({ "ResourceArn": "app", "Tags": many(TAGS_MAX) }), "at most 50 tags"),
        ("TagResource", json!({ "ResourceArn": "app", "Tags": [{ "Key": "" }] }), "1 to 128"),
        ("TagResource", json!({ "ResourceArn": "other", "Tags": many(1) }), "Table: other not found"),
    ] {
        let refused = Node::with_app().refused(operation, &request);
        assert!(refused.contains(said), "{refused}");
    }
}

#[test]
fn the_tags_of_all_tables_are_bounded() {
    let mut node = Node::default();
    let tags: Json = (0..TAGS_MAX).map(|key| json!({ "Key": key.to_string(), "Value": "x".repeat(256) })).collect();
    let tagged = |number| with(create(&format!("table{number}"), "key"), &json!({ "Tags": tags }));
    let mut numbers = 0..=RECORDED_BYTES_MAX / (TAGS_MAX * 256);
    let refusal = numbers.find_map(|number| node.call("CreateTable", &tagged(number)).err()).unwrap();
    assert!(refusal.message.contains("remove tags"), "{refusal}");
}

#[test]
fn below_feature_level_4_the_kcl_is_served_and_nothing_new_enters_the_log() {
    let of_kcl = vec![("CreateTable", create("app", "key")), ("UpdateTable", add_index("app", INDEX))];
    let mut refused = Vec::new();
    for (name, request) in [of_kcl, setting_all(), undoing()].concat() {
        let operation = Operation::by_name(name).unwrap();
        match Request::parse(operation, request.to_string().as_bytes()).unwrap().below_level_4(operation) {
            Ok(Request::Write(write)) => {
                let entry = String::from_utf8(Write::encode_all(&[write])).unwrap();
                assert!(!entry.contains("settings") && !entry.contains("dropped_index"), "{entry}");
            }
            Ok(Request::Read(_)) => assert_eq!(name, "UpdateContinuousBackups"),
            Err(_) => refused.push(name),
        }
    }
    assert_eq!(refused, ["UpdateTimeToLive", "TagResource", "UntagResource", "UpdateTable", "UpdateTimeToLive"]);
}

proptest! {
    #[test]
    fn snapshots_and_saved_tables_keep_any_settings(
        requests in prop::collection::vec(select([setting_all(), undoing()].concat()), 0..12),
    ) {
        let mut node = Node::with_app();
        requests.iter().for_each(|(operation, request)| drop(node.call(operation, request)));
        let mut restored = Node::default();
        restored.ok("LoadTable", &app(node.ok("SaveTable", &app(json!({})))));
        prop_assert_eq!(&restored.tables, &node.tables);
        let mut snapshot = Vec::new();
        node.tables.encode(&mut snapshot);
        prop_assert_eq!(Tables::decode(&snapshot), Ok(node.tables));
    }
}
