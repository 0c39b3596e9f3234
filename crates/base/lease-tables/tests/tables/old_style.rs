//! The conditions that are older than expressions.

use serde_json::{Value as Json, json};
use thalweg_lease_tables::{Operation, Request};

use crate::support::{INDEX, Node, about, n, s, with};

fn compared(operator: &str, values: &[Json]) -> Json {
    json!({ "ComparisonOperator": operator, "AttributeValueList": values })
}

#[test]
fn kcl_1_saves_checkpoints_until_the_end_of_the_shard() {
    let mut node = Node::with_app();
    node.put(&json!({ "leaseKey": s("0"), "checkpoint": s("TRIM_HORIZON") }));
    let expected = json!({ "checkpoint": { "Value": s("SHARD_END"), "ComparisonOperator": "NE" } });
    let save = |checkpoint: &str| {
        about("0", &json!({ "Expected": expected, "AttributeUpdates": { "checkpoint": { "Value": s(checkpoint) } } }))
    };
    for checkpoint in ["17", "SHARD_END"] {
        node.ok("UpdateItem", &save(checkpoint));
        assert_eq!(node.get("0")["checkpoint"], s(checkpoint));
    }
    assert!(node.refused("UpdateItem", &save("18")).starts_with("ConditionalCheckFailed"));
}

#[test]
fn every_operator_decides_writes_and_scans_and_only_contains_needs_new_replicas() {
    let mut node = Node::with_app();
    let item = json!({ "leaseKey": s("0"), "five": n(5), "nine": n(9), "text": s("abc"), "set": { "SS": ["ab"] } });
    node.put(&item);
    for (operator, values, meets, fails) in [
        ("EQ", vec![n(5)], "five", "nine"),
        ("NE", vec![n(5)], "absent", "five"),
        ("LT", vec![n(9)], "five", "nine"),
        ("LE", vec![n(5)], "five", "nine"),
        ("GT", vec![n(5)], "nine", "five"),
        ("GE", vec![n(9)], "nine", "five"),
        ("NULL", vec![], "absent", "five"),
        ("NOT_NULL", vec![], "five", "absent"),
        ("BEGINS_WITH", vec![s("ab")], "text", "set"),
        ("CONTAINS", vec![s("b")], "text", "set"),
        ("CONTAINS", vec![s("ab")], "set", "absent"),
        ("NOT_CONTAINS", vec![s("b")], "set", "text"),
        ("IN", vec![n(1), n(5)], "five", "nine"),
        ("BETWEEN", vec![n(5), n(8)], "five", "nine"),
    ] {
        for (name, holds) in [(meets, true), (fails, false)] {
            let condition = json!({ name: compared(operator, &values) });
            let put = json!({ "TableName": "app", "Item": item, "Expected": condition });
            assert_eq!(node.call("PutItem", &put).is_ok(), holds, "{condition}");
            let scanned = node.ok("Scan", &json!({ "TableName": "app", "ScanFilter": condition }));
            assert_eq!(scanned["Count"], u64::from(holds), "{condition}");
            let parsed = Request::parse(Operation::PutItem, put.to_string().as_bytes());
            let Ok(Request::Write(write)) = parsed else { panic!("{parsed:?}") };
            assert_eq!(write.uses_contains(), operator.ends_with("CONTAINS"));
        }
    }
}

#[test]
fn a_query_takes_key_conditions_and_a_filter() {
    let mut node = Node::with_app();
    for (key, owner) in [("0", "v"), ("1", "w")] {
        node.put(&json!({ "leaseKey": s(key), "leaseOwner": s(owner) }));
    }
    let keys = json!({ "leaseOwner": compared("EQ", &[s("w")]) });
    let query = json!({ "TableName": "app", "IndexName": INDEX, "KeyConditions": keys });
    assert_eq!(node.ok("Query", &query)["Count"], 1);
    let filter = json!({ "QueryFilter": { "absent": compared("NOT_NULL", &[]) } });
    assert_eq!(node.ok("Query", &with(query, &filter))["Count"], 0);
}

#[test]
fn values_that_do_not_fit_their_operator_are_refused() {
    for (condition, said) in [
        (compared("NE", &[]), "Invalid number"),
        (compared("BEGINS_WITH", &[n(1)]), "type of a value"),
        (compared("BETWEEN", &[n(2), n(1)]), "in ascending order"),
        (compared("IN", &vec![n(1); 5_000]), "too large"),
        (with(compared("NULL", &[]), &json!({ "Exists": false })), "cannot be used together"),
    ] {
        let request = about("0", &json!({ "Expected": { "count": condition } }));
        let refused = Node::with_app().refused("DeleteItem", &request);
        assert!(refused.contains(said), "{refused}");
    }
}
