//! No request lets an item, a table or all tables exceed their limits.

use serde_json::{Map, Value as Json, json};
use thalweg_lease_tables::Tables;
use thalweg_lease_tables::limits::{
    POLICIES_BYTES_MAX, POLICY_BYTES_MAX, TABLE_BYTES_MAX, TABLES_MAX, TOTAL_BYTES_MAX, per_key,
};

use crate::support::{Node, about, create, s};

fn large(key: usize) -> Json {
    json!({ "leaseKey": s(&key.to_string()), "a": s(&"x".repeat(60_000)) })
}

#[test]
fn full_tables_take_no_new_item_and_let_their_leases_grow() {
    let mut node = Node::with_app();
    let put = |table: &str, key| json!({ "TableName": table, "Item": large(key) });
    let mut fill = |table: &str| {
        drop(node.call("CreateTable", &create(table, "leaseKey")));
        (0..).find_map(|key| node.call("PutItem", &put(table, key)).err()).unwrap().message
    };
    assert!(fill("app").starts_with("Table app would exceed the maximum of 10485760 bytes"));
    fill("second");
    assert!(fill("third").starts_with("The total size of all tables would exceed the maximum of 20971520 bytes"));

    let grow = json!({ "AttributeUpdates": { "checkpoint": { "Value": s(&"1".repeat(5_000)) } } });
    (0..170).for_each(|key| drop(node.ok("UpdateItem", &about(&key.to_string(), &grow))));
    assert!(node.tables.bytes() <= TOTAL_BYTES_MAX && node.tables.usage().all(|table| table.bytes <= TABLE_BYTES_MAX));
    let load = json!({ "TableName": "fourth", "Items": (0..70).map(large).collect::<Json>() });
    assert!(node.refused("LoadTable", &load).starts_with("LimitExceededException"));
    node.ok("DeleteTable", &json!({ "TableName": "second" }));
    node.ok("LoadTable", &load);
}

#[test]
fn a_short_request_cannot_make_much_data() {
    let mut node = Node::with_app();
    node.put(&large(0));
    let copies = |of: &str| format!("SET {}", (0..200).map(|n| format!("c{n} = {of}")).collect::<Vec<_>>().join(","));
    let copied = about("0", &json!({ "UpdateExpression": copies("a") }));
    assert!(node.refused("UpdateItem", &copied).contains("Item size has exceeded"));
    let values: Map<String, Json> = [(":a".to_owned(), large(0)["a"].clone())].into_iter().collect();
    let repeated = about("0", &json!({ "UpdateExpression": copies(":a"), "ExpressionAttributeValues": values }));
    assert!(node.refused("UpdateItem", &repeated).contains("names and values exceed the maximum of"));
}

#[test]
fn the_number_of_tables_is_bounded_and_they_are_listed_in_pages() {
    let mut node = Node::default();
    (0..TABLES_MAX).for_each(|number| drop(node.ok("CreateTable", &create(&format!("t{number:04}"), "key"))));
    assert!(node.refused("CreateTable", &create("more", "key")).contains("maximum of 1000 tables"));
    let page = node.ok("ListTables", &json!({ "ExclusiveStartTableName": "t0100", "Limit": 2 }));
    assert_eq!(page, json!({ "TableNames": ["t0101", "t0102"], "LastEvaluatedTableName": "t0102" }));
    assert_eq!(
        node.ok("ListTables", &json!({ "ExclusiveStartTableName": "t0998" })),
        json!({ "TableNames": ["t0999"] })
    );
}

#[test]
fn the_policies_of_all_tables_are_bounded() {
    let mut node = Node::default();
    let mut put = |table: usize, bytes: usize| {
        let name = format!("table{table}");
        drop(node.call("CreateTable", &create(&name, "key")));
        node.call("PutResourcePolicy", &json!({ "ResourceArn": name, "Policy": "x".repeat(bytes) })).is_ok()
    };
    assert!(!put(0, POLICY_BYTES_MAX + 1));
    assert_eq!((0..).find(|table| !put(*table, POLICY_BYTES_MAX)), Some(POLICIES_BYTES_MAX / POLICY_BYTES_MAX));
    assert!(put(0, POLICY_BYTES_MAX), "a policy takes the room of the one that it replaces");
}

#[test]
fn one_key_leaves_tables_and_policies_for_the_others() {
    let mut node = Node { key: Some("a"), ..Node::default() };
    (0..per_key(TABLES_MAX)).for_each(|number| drop(node.ok("CreateTable", &create(&format!("t{number:04}"), "key"))));
    let policy = |table: &str| json!({ "ResourceArn": table, "Policy": "x".repeat(POLICY_BYTES_MAX) });
    let refusal = (0..).find_map(|number| node.call("PutResourcePolicy", &policy(&format!("t{number:04}"))).err());
    assert!(refusal.unwrap().message.starts_with("Access key a would exceed its maximum of 917504 bytes of policies"));

    // The creator outlasts a replacement of the table and a snapshot.
    node.ok("LoadTable", &json!({ "TableName": "t0000", "Items": [large(0)], "Replace": true }));
    let mut snapshot = Vec::new();
    node.tables.encode(&mut snapshot);
    node.tables = Tables::decode(&snapshot).unwrap();
    assert!(node.refused("CreateTable", &create("more", "key")).contains("its maximum of 875 tables"));
    node.key = Some("b");
    node.ok("CreateTable", &create("more", "key"));
    node.ok("PutResourcePolicy", &policy("more"));
}

#[test]
fn one_key_leaves_space_for_new_items_even_when_its_own_have_grown() {
    let mut node = Node { key: Some("a"), ..Node::default() };
    let put = |key: usize, item: Json| json!({ "TableName": format!("app{}", key % 2), "Item": item });
    for table in ["app0", "app1"] {
        node.ok("CreateTable", &create(table, "leaseKey"));
    }
    (0..400).for_each(|key| drop(node.ok("PutItem", &put(key, json!({ "leaseKey": s(&key.to_string()) })))));
    let refusal = (0..400).find_map(|key| node.call("PutItem", &put(key, large(key))).err());
    assert!(refusal.unwrap().message.starts_with("Access key a would exceed its maximum of 18350080 bytes of items"));
    node.key = Some("b");
    node.ok("CreateTable", &create("app", "leaseKey"));
    (0..40).for_each(|key| node.put(&large(key)));
}
