//! The transactions by which KCL 3.5 moves the tables of earlier versions into one.

use serde_json::{Value as Json, json};
use thalweg_lease_tables::limits::TOKEN_LIFE_MS;

use crate::support::{Node, create, s};

fn node() -> Node {
    let mut node = Node::with_app();
    node.ok("CreateTable", &create("app-CoordinatorState", "key"));
    for item in [json!({ "key": s("Leader"), "ownerName": s("w") }), json!({ "key": s("Migration") })] {
        node.ok("PutItem", &json!({ "TableName": "app-CoordinatorState", "Item": item }));
    }
    node
}

fn migration(owner: &str, token: &str) -> Json {
    let leads = json!({
        "TableName": "app-CoordinatorState", "Key": { "key": s("Leader") },
        "ConditionExpression": "ownerName = :owner", "ExpressionAttributeValues": { ":owner": s(owner) },
        "ReturnValuesOnConditionCheckFailure": "ALL_OLD",
    });
    let put = json!({
        "TableName": "app", "Item": { "leaseKey": s("Migration") }, "ConditionExpression": "attribute_not_exists(leaseKey)",
    });
    let delete = json!({ "TableName": "app-CoordinatorState", "Key": { "key": s("Migration") } });
    json!({ "TransactItems": [{ "Put": put }, { "ConditionCheck": leads }, { "Delete": delete }], "ClientRequestToken": token })
}

#[test]
fn a_transaction_changes_all_its_items_or_says_which_one_stopped_it() {
    let mut node = node();
    let cancelled = node.call("TransactWriteItems", &migration("other", "t")).unwrap_err();
    assert!(cancelled.message.ends_with("specific reasons [None, ConditionalCheckFailed, None]"));
    let failed = json!({
        "Code": "ConditionalCheckFailed", "Message": "The conditional request failed",
        "Item": { "key": s("Leader"), "ownerName": s("w") },
    });
    assert_eq!(json!(cancelled.reasons), json!([{ "Code": "None" }, failed, { "Code": "None" }]));

    node.ok("TransactWriteItems", &migration("w", "t"));
    assert_eq!(node.get("Migration"), json!({ "leaseKey": s("Migration") }));
    assert_eq!(node.ok("Scan", &json!({ "TableName": "app-CoordinatorState" }))["Count"], 1);
}

#[test]
fn a_transaction_that_is_sent_again_succeeds_without_being_applied_again() {
    let mut node = node();
    node.ok("TransactWriteItems", &migration("w", "t"));
    node.ok("TransactWriteItems", &migration("w", "t"));
    assert!(node.refused("TransactWriteItems", &migration("other", "t")).starts_with("IdempotentParameterMismatch"));
    assert!(node.refused("TransactWriteItems", &migration("w", "u")).starts_with("TransactionCanceled"));
    node.now_ms += TOKEN_LIFE_MS;
    assert!(node.refused("TransactWriteItems", &migration("w", "t")).starts_with("TransactionCanceled"));
}

#[test]
fn a_transaction_names_each_item_once_and_only_tables_that_exist() {
    let put = |table| json!({ "Put": { "TableName": table, "Item": { "leaseKey": s("0") } } });
    let refused = |parts: Json| node().refused("TransactWriteItems", &json!({ "TransactItems": parts }));
    assert!(refused(json!([put("app"), put("app")])).contains("multiple operations on one item"));
    assert!(refused(json!([put("app"), put("gone")])).starts_with("ResourceNotFoundException"));
    assert!(refused(json!([{}])).contains("can only contain one of"));
    assert!(refused(json!(vec![put("app"); 101])).contains("length 1 to 100"));
}
