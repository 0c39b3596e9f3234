//! Scans and queries return each item once, however they are cut into pages and segments.

use std::collections::BTreeMap;

use proptest::prelude::*;
use serde_json::{Value as Json, json};

use crate::support::{Node, about, leases_of, s, with};

/// The keys of all pages.
fn keys(node: &mut Node, operation: &str, mut request: Json) -> Vec<String> {
    let mut keys = Vec::new();
    loop {
        let page = node.ok(operation, &request);
        let items = page["Items"].as_array().unwrap();
        assert_eq!(page["Count"], items.len());
        keys.extend(items.iter().map(|item| item["leaseKey"]["S"].as_str().unwrap().to_owned()));
        match page.get("LastEvaluatedKey") {
            Some(key) => request["ExclusiveStartKey"] = key.clone(),
            None => return keys,
        }
    }
}

proptest! {
    #[test]
    fn pages_agree_with_a_map(
        writes in prop::collection::vec(("[a-d]{1,2}", prop::option::of(prop::option::of("w|ww|x"))), 0..40),
        limit in 1..6,
        segments in 1..4,
    ) {
        let (mut node, mut owners) = (Node::with_app(), BTreeMap::new());
        for (key, write) in writes {
            match &write {
                Some(Some(owner)) => node.put(&json!({ "leaseKey": s(&key), "leaseOwner": s(owner) })),
                Some(None) => node.put(&json!({ "leaseKey": s(&key) })),
                None => drop(node.ok("DeleteItem", &about(&key, &json!({})))),
            }
            match write {
                Some(owner) => owners.insert(key, owner),
                None => owners.remove(&key),
            };
        }
        let scan = json!({ "TableName": "app", "Limit": limit });
        let segment = |segment| with(json!({ "Segment": segment, "TotalSegments": segments }), &scan);
        let mut scanned: Vec<String> = (0..segments).flat_map(|number| keys(&mut node, "Scan", segment(number))).collect();
        scanned.sort();
        prop_assert_eq!(scanned, owners.keys().cloned().collect::<Vec<_>>());

        owners.retain(|_, owner| owner.as_deref() == Some("w"));
        let owned: Vec<String> = owners.into_keys().collect();
        prop_assert_eq!(&keys(&mut node, "Query", with(leases_of("w"), &scan)), &owned);
        let filter = json!({ "FilterExpression": "leaseOwner = :w", "ExpressionAttributeValues": { ":w": s("w") } });
        prop_assert_eq!(keys(&mut node, "Scan", with(filter, &scan)), owned);
    }
}

#[test]
fn a_page_ends_after_a_mebibyte_also_if_it_returns_less() {
    let mut node = Node::with_app();
    (0..30).for_each(|key| node.put(&json!({ "leaseKey": s(&format!("{key:02}")), "a": s(&"x".repeat(60_000)) })));
    let counted = node.ok("Scan", &json!({ "TableName": "app", "Select": "COUNT" }));
    assert_eq!(counted, json!({ "Count": 18, "ScannedCount": 18, "LastEvaluatedKey": { "leaseKey": s("17") } }));
    let projected = json!({ "TableName": "app", "ProjectionExpression": "leaseKey, missing" });
    assert_eq!(node.ok("Scan", &projected)["Items"][0], json!({ "leaseKey": s("00") }));
    assert_eq!(keys(&mut node, "Scan", projected).len(), 30);
}
