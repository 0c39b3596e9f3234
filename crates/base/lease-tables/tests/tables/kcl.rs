//! The calls of the KCL, and what is refused beside them.

use serde_json::json;

use crate::support::{INDEX, Node, about, add_index, create, leases_of, n, s, with};

const FAILED: &str = "ConditionalCheckFailedException: The conditional request failed";

#[test]
fn a_lease_is_created_once_assigned_renewed_by_its_owner_only_and_evicted() {
    let mut node = Node::with_app();
    let lease = json!({ "leaseKey": s("0"), "leaseCounter": n(0), "parentShardId": { "SS": ["a", "b"] } });
    let create = json!({ "TableName": "app", "Item": lease, "Expected": { "leaseKey": { "Exists": false } } });
    assert_eq!(node.ok("PutItem", &create), json!({}));
    assert_eq!(node.refused("PutItem", &create), FAILED);

    let count = json!({ "Action": "ADD", "Value": n(1) });
    let assign = json!({
        "Expected": { "leaseKey": { "Exists": true, "Value": s("0") }, "leaseOwner": { "Exists": false } },
        "AttributeUpdates": {
            "leaseOwner": { "Action": "PUT", "Value": s("w") }, "checkpointOwner": { "Action": "DELETE" },
            "leaseCounter": count, "switches": count,
        },
        "ReturnValues": "ALL_NEW",
    });
    let assigned = with(lease, &json!({ "leaseOwner": s("w"), "leaseCounter": n(1), "switches": n(1) }));
    assert_eq!(node.ok("UpdateItem", &about("0", &assign)), json!({ "Attributes": assigned }));
    assert_eq!(node.refused("UpdateItem", &about("0", &assign)), FAILED);
    assert_eq!(node.refused("UpdateItem", &about("deleted", &assign)), FAILED);
    assert_eq!(node.ok("Query", &leases_of("w"))["Items"], json!([{ "leaseKey": s("0"), "leaseOwner": s("w") }]));

    let renew = json!({
        "Expected": { "leaseCounter": { "Value": n("1.0") } },
        "AttributeUpdates": { "leaseCounter": { "Value": n(2) }, "throughputKBps": { "Value": n("1.0E-4") } },
    });
    node.ok("UpdateItem", &about("0", &renew));
    assert_eq!(node.get("0")["throughputKBps"], n("0.0001"));
    assert_eq!(node.call("UpdateItem", &about("0", &renew)).unwrap_err().item, None);
    let asking = with(renew, &json!({ "ReturnValuesOnConditionCheckFailure": "ALL_OLD" }));
    let late = node.call("UpdateItem", &about("0", &asking)).unwrap_err().to_json();
    let name = "com.amazonaws.dynamodb.v20120810#ConditionalCheckFailedException";
    let expected = json!({ "__type": name, "message": "The conditional request failed", "Item": node.get("0") });
    assert_eq!(serde_json::from_str::<serde_json::Value>(&late).unwrap(), expected);

    node.ok("UpdateItem", &about("0", &json!({ "AttributeUpdates": { "leaseOwner": { "Action": "DELETE" } } })));
    assert_eq!(node.ok("Query", &leases_of("w"))["Count"], 0);
    node.ok("DeleteItem", &about("0", &json!({})));
    assert_eq!(node.ok("GetItem", &about("0", &json!({}))), json!({}));
}

#[test]
fn the_lock_of_the_leader_has_one_holder() {
    let mut node = Node::with_app();
    let take = json!({
        "TableName": "app",
        "Item": { "leaseKey": s("Leader"), "ownerName": s("w"), "recordVersionNumber": s("1") },
        "ConditionExpression": "attribute_not_exists(#pk)",
        "ExpressionAttributeNames": { "#pk": "leaseKey" },
    });
    node.ok("PutItem", &take);
    assert_eq!(node.refused("PutItem", &take), FAILED);
    let heartbeat = json!({
        "ConditionExpression": "attribute_exists (leaseKey) AND #rvn = :rvn AND #on = :on",
        "UpdateExpression": "SET #rvn = :newRvn",
        "ExpressionAttributeNames": { "#rvn": "recordVersionNumber", "#on": "ownerName" },
        "ExpressionAttributeValues": { ":rvn": s("1"), ":newRvn": s("2"), ":on": s("w") },
    });
    node.ok("UpdateItem", &about("Leader", &heartbeat));
    assert_eq!(node.refused("UpdateItem", &about("Leader", &heartbeat)), FAILED);
}

#[test]
fn every_type_of_value_reads_back() {
    let mut node = Node::with_app();
    let item = json!({
        "leaseKey": s("é\n\"0"), "b": { "B": "AP8=" }, "bool": { "BOOL": false }, "null": { "NULL": true },
        "ns": { "NS": ["-1", "2.5"] }, "bs": { "BS": ["AA=="] }, "sts": { "M": { "CPU": { "L": [n("12.5"), s("")] } } },
    });
    node.put(&item);
    assert_eq!(node.get("é\n\"0"), item);
}

#[test]
fn a_table_has_one_index_that_includes_older_items_and_may_be_protected() {
    let (mut node, app) = (Node::default(), json!({ "TableName": "app" }));
    assert!(node.refused("DescribeTable", &app).starts_with("ResourceNotFoundException"));
    node.ok("CreateTable", &with(create("app", "leaseKey"), &json!({ "DeletionProtectionEnabled": true })));
    assert_eq!(node.refused("CreateTable", &create("app", "key")), "ResourceInUseException: Table already exists: app");
    node.put(&json!({ "leaseKey": s("0"), "leaseOwner": s("w") }));
    assert!(node.refused("Query", &leases_of("w")).contains("does not have the specified index"));
    node.ok("UpdateTable", &add_index("app", INDEX));
    assert_eq!(node.ok("Query", &leases_of("w"))["Count"], 1);
    assert!(node.refused("UpdateTable", &add_index("app", INDEX)).starts_with("ResourceInUseException"));
    assert!(node.refused("UpdateTable", &add_index("app", "other")).contains("A second index is not supported"));
    let recovery = json!({ "PointInTimeRecoverySpecification": { "PointInTimeRecoveryEnabled": true } });
    assert!(node.ok("UpdateContinuousBackups", &with(recovery, &app)).to_string().contains("ENABLED"));

    assert!(node.refused("DeleteTable", &app).contains("protected against deletion"));
    node.ok("UpdateTable", &with(json!({ "DeletionProtectionEnabled": false }), &app));
    node.ok("DeleteTable", &app);
    assert_eq!((node.ok("ListTables", &json!({})), node.tables.bytes()), (json!({ "TableNames": [] }), 0));
}

#[test]
fn what_is_wrong_or_beyond_lease_tables_is_refused_by_name() {
    let put = |item| json!({ "TableName": "app", "Item": item });
    let value = |value| put(json!({ "leaseKey": s("0"), "a": value }));
    let table = |more| with(create("new", "k"), &more);
    let ranged = ["HASH", "RANGE"].map(|kind| json!({ "AttributeName": "k", "KeyType": kind }));
    let numbered = [json!({ "AttributeName": "k", "AttributeType": "N" })];
    let cases = [
        ("BatchGetItem", json!({}), "UnknownOperationException: The operation BatchGetItem is not supported"),
        ("CreateTable", table(json!({ "StreamSpecification": {} })), "The parameter StreamSpecification is not"),
        ("CreateTable", table(json!({ "KeySchema": ranged })), "A table with a RANGE key is not supported"),
        ("CreateTable", table(json!({ "AttributeDefinitions": numbered })), "AttributeType N is not supported"),
        ("CreateTable", create("a@b", "k"), "Member must have 3 to 128 characters"),
        ("UpdateTable", json!({ "TableName": "app", "GlobalSecondaryIndexUpdates": [{ "Delete": {} }] }), "IndexName"),
        ("Query", json!({ "TableName": "app" }), "A query without IndexName is not supported"),
        (
            "Scan",
            json!({ "TableName": "app", "AttributesToGet": [] }),
            "The parameter AttributesToGet is not supported",
        ),
        ("Scan", json!({ "TableName": "app", "Limit": 0 }), "Value at 'Limit' failed"),
        (
            "Scan",
            json!({ "TableName": "app", "Segment": 1, "TotalSegments": 1 }),
            "Segment must be less than TotalSegments",
        ),
        ("Scan", json!({ "TableName": 7 }), "SerializationException: TableName: expected a string"),
        ("GetItem", json!({ "TableName": "app", "Key": { "id": s("0") } }), "does not match the schema"),
        ("PutItem", put(json!({ "id": s("0") })), "Missing the key leaseKey"),
        ("PutItem", put(json!({ "leaseKey": s("") })), "The key leaseKey must be 1 to 2048 bytes"),
        ("PutItem", put(json!({ "leaseKey": s("0"), "leaseOwner": n(1) })), "Type mismatch for key leaseOwner"),
        ("PutItem", value(json!({})), "exactly one of the supported datatypes"),
        ("PutItem", value(json!({ "SS": [] })), "A set may not be empty"),
        ("PutItem", value(json!({ "NS": ["1", "1.0"] })), "contains duplicates"),
        (
            "UpdateItem",
            about("0", &json!({ "AttributeUpdates": { "leaseKey": { "Value": s("1") } } })),
            "part of the key",
        ),
        ("DeleteItem", about("0", &json!({ "Expected": { "a": { "Exists": true } } })), "Value must be provided"),
        ("DeleteItem", about("0", &json!({ "Expected": { "a": { "ComparisonOperator": "XY" } } })), "XY is not"),
        ("DeleteItem", about("0", &json!({ "ReturnValues": "ALL_NEW" })), "use NONE, ALL_OLD"),
    ];
    let mut node = Node::with_app();
    for (operation, request, said) in cases {
        let refused = node.refused(operation, &request);
        assert!(refused.contains(said), "{refused}");
    }
}
