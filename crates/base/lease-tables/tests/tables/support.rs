//! Tables that are called as a node calls them: each write goes through the form that it has in the log.

use serde_json::{Value as Json, json};
use thalweg_lease_tables::{Operation, Refusal, Request, Tables, Write};
use thalweg_types::UnixMillis;

pub(crate) const INDEX: &str = "LeaseOwnerToLeaseKeyIndex";

#[derive(Default)]
pub(crate) struct Node {
    pub(crate) tables: Tables,
    pub(crate) now_ms: u64,
    /// The caller's access key.
    pub(crate) key: Option<&'static str>,
}

impl Node {
    /// With the empty table `app` of KCL 3.
    pub(crate) fn with_app() -> Node {
        let mut node = Node::default();
        node.ok("CreateTable", &create("app", "leaseKey"));
        node.ok("UpdateTable", &add_index("app", INDEX));
        node
    }

    /// Also checks that a refusal changes nothing.
    pub(crate) fn call(&mut self, operation: &str, request: &Json) -> Result<Json, Refusal> {
        let before = self.tables.clone();
        let answer = match Request::parse(Operation::by_name(operation)?, request.to_string().as_bytes())? {
            Request::Read(read) => self.tables.read(&read),
            Request::Write(mut write) => {
                self.key.into_iter().for_each(|key| write.set_creator(key));
                let logged = Write::decode_all(&Write::encode_all(std::slice::from_ref(&write))).unwrap();
                assert_eq!(logged, [write]);
                self.tables.apply(&logged[0], UnixMillis(self.now_ms))
            }
        };
        if let Err(refusal) = &answer {
            assert!(self.tables == before, "{refusal}");
            assert_eq!(Refusal::from_json(refusal.to_json().as_bytes()).as_ref(), Some(refusal));
        }
        answer.map(|json| serde_json::from_str(&json).unwrap())
    }

    #[track_caller]
    pub(crate) fn ok(&mut self, operation: &str, request: &Json) -> Json {
        self.call(operation, request).unwrap()
    }

    /// The name and the message of the exception.
    #[track_caller]
    pub(crate) fn refused(&mut self, operation: &str, request: &Json) -> String {
        let refusal = self.call(operation, request).unwrap_err();
        format!("{}: {refusal}", refusal.kind.name())
    }

    pub(crate) fn put(&mut self, item: &Json) {
        self.ok("PutItem", &json!({ "TableName": "app", "Item": item }));
    }

    pub(crate) fn get(&mut self, key: &str) -> Json {
        self.ok("GetItem", &about(key, &json!({ "ConsistentRead": true })))["Item"].clone()
    }
}

pub(crate) fn s(text: &str) -> Json {
    json!({ "S": text })
}

pub(crate) fn n(number: impl ToString) -> Json {
    json!({ "N": number.to_string() })
}

/// Both objects as one.
pub(crate) fn with(mut request: Json, more: &Json) -> Json {
    request.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
    request
}

/// A request about one item of `app`.
pub(crate) fn about(key: &str, more: &Json) -> Json {
    with(json!({ "TableName": "app", "Key": { "leaseKey": s(key) } }), more)
}

pub(crate) fn create(table: &str, key: &str) -> Json {
    json!({
        "TableName": table,
        "AttributeDefinitions": [{ "AttributeName": key, "AttributeType": "S" }],
        "KeySchema": [{ "AttributeName": key, "KeyType": "HASH" }],
        "BillingMode": "PAY_PER_REQUEST",
        "Tags": [{ "Key": "team", "Value": "billing" }],
    })
}

pub(crate) fn add_index(table: &str, name: &str) -> Json {
    let key = |name, kind| json!({ "AttributeName": name, "KeyType": kind });
    let string = |name| json!({ "AttributeName": name, "AttributeType": "S" });
    let index = json!({
        "IndexName": name,
        "KeySchema": [key("leaseOwner", "HASH"), key("leaseKey", "RANGE")],
        "Projection": { "ProjectionType": "KEYS_ONLY" },
        "ProvisionedThroughput": { "ReadCapacityUnits": 10, "WriteCapacityUnits": 10 },
    });
    json!({
        "TableName": table,
        "AttributeDefinitions": [string("leaseOwner"), string("leaseKey")],
        "GlobalSecondaryIndexUpdates": [{ "Create": index }],
    })
}

pub(crate) fn leases_of(owner: &str) -> Json {
    json!({
        "TableName": "app",
        "IndexName": INDEX,
        "KeyConditionExpression": "leaseOwner = :leaseOwner",
        "ExpressionAttributeValues": { ":leaseOwner": s(owner) },
    })
}
