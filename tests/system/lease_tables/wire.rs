//! DynamoDB's protocol as the KCL speaks it, and its requests.

use serde_json::{Value, json};
use thalweg_aws_protocol::sign::{BodyHash, RequestParts, Signer};
use thalweg_types::{Clock, SystemClock};

pub(super) const INDEX: &str = "LeaseOwnerToLeaseKeyIndex";

/// A client of one node.
#[derive(Clone)]
pub(super) struct DynamoDb {
    http: reqwest::Client,
    address: String,
    key: Option<(String, String)>,
}

/// An answer with another status than 200; the status is 0 if there was no answer.
#[derive(Debug)]
pub(super) struct Exception {
    pub(super) status: u16,
    pub(super) body: Value,
}

impl Exception {
    pub(super) fn name(&self) -> &str {
        self.body["__type"].as_str().and_then(|name| name.split('#').next_back()).unwrap_or_default()
    }

    pub(super) fn message(&self) -> &str {
        self.body["message"].as_str().unwrap_or_default()
    }
}

impl DynamoDb {
    pub(super) fn at(address: String) -> DynamoDb {
        let http = reqwest::Client::builder().no_proxy().timeout(super::PATIENCE).build().unwrap();
        DynamoDb { http, address, key: None }
    }

    pub(super) fn signed_by(&self, id: &str, secret: &str) -> DynamoDb {
        DynamoDb { key: Some((id.to_owned(), secret.to_owned())), ..self.clone() }
    }

    /// Sends a request once.
    pub(super) async fn send(&self, operation: &str, request: &Value) -> Result<Value, Exception> {
        let body = request.to_string();
        let mut headers = vec![
            ("host", self.address.clone()),
            ("content-type", "application/x-amz-json-1.0".to_owned()),
            ("x-amz-target", format!("DynamoDB_20120810.{operation}")),
        ];
        if let Some((access_key, secret)) = &self.key {
            let signer =
                Signer { access_key, secret, session_token: None, region: "us-east-1", now: SystemClock.now() };
            let signed: Vec<(&str, &[u8])> = headers.iter().map(|(name, value)| (*name, value.as_bytes())).collect();
            let parts = RequestParts { method: "POST", path: "/", query: "", headers: &signed };
            headers.extend(signer.sign_for("dynamodb", &parts, BodyHash::of(body.as_bytes())));
        }
        let post = self.http.post(format!("http://{}/", self.address)).body(body);
        let post = headers.into_iter().fold(post, |post, (name, value)| post.header(name, value));
        let silent = |error: reqwest::Error| Exception { status: 0, body: json!({ "message": error.to_string() }) };
        let response = post.send().await.map_err(silent)?;
        assert_eq!(response.headers()["content-type"], "application/x-amz-json-1.0");
        let status = response.status().as_u16();
        let body = serde_json::from_slice(&response.bytes().await.map_err(silent)?).unwrap();
        if status == 200 { Ok(body) } else { Err(Exception { status, body }) }
    }

    /// Sends a request until the node says more than that it is not available.
    pub(super) async fn call(&self, operation: &str, request: &Value) -> Result<Value, Exception> {
        let answered = async || match self.send(operation, request).await {
            Err(Exception { status: 503, .. }) => None,
            Err(Exception { status: 0 | 500, .. }) if ["GetItem", "Scan"].contains(&operation) => None,
            answer => Some(answer),
        };
        thalweg_test_cluster::eventually(operation, super::PATIENCE, answered).await.unwrap()
    }

    pub(super) async fn items(&self, table: &str) -> Value {
        self.call("Scan", &json!({ "TableName": table })).await.unwrap()["Items"].take()
    }
}

pub(super) fn create(table: &str) -> Value {
    json!({
        "TableName": table,
        "AttributeDefinitions": [{ "AttributeName": "leaseKey", "AttributeType": "S" }],
        "KeySchema": [{ "AttributeName": "leaseKey", "KeyType": "HASH" }],
        "BillingMode": "PAY_PER_REQUEST",
        "DeletionProtectionEnabled": false,
    })
}

pub(super) fn add_index(table: &str) -> Value {
    let key = |name, kind| json!({ "AttributeName": name, "KeyType": kind });
    let string = |name| json!({ "AttributeName": name, "AttributeType": "S" });
    let index = json!({
        "IndexName": INDEX,
        "KeySchema": [key("leaseOwner", "HASH"), key("leaseKey", "RANGE")],
        "Projection": { "ProjectionType": "KEYS_ONLY" },
    });
    json!({
        "TableName": table,
        "AttributeDefinitions": [string("leaseOwner"), string("leaseKey")],
        "GlobalSecondaryIndexUpdates": [{ "Create": index }],
    })
}

pub(super) fn new_lease(table: &str, key: &str, owner: &str) -> Value {
    let item = json!({ "leaseKey": { "S": key }, "leaseCounter": { "N": "0" }, "leaseOwner": { "S": owner } });
    json!({ "TableName": table, "Item": item, "Expected": { "leaseKey": { "Exists": false } } })
}

pub(super) fn renewal(table: &str, key: &str, counter: u64) -> Value {
    json!({
        "TableName": table,
        "Key": { "leaseKey": { "S": key } },
        "Expected": { "leaseCounter": { "Value": { "N": counter.to_string() } }, "checkpointOwner": { "Exists": false } },
        "AttributeUpdates": { "leaseCounter": { "Action": "PUT", "Value": { "N": (counter + 1).to_string() } } },
        "ReturnValuesOnConditionCheckFailure": "ALL_OLD",
    })
}

pub(super) fn leases_of(table: &str, owner: &str) -> Value {
    json!({
        "TableName": table,
        "IndexName": INDEX,
        "KeyConditionExpression": "leaseOwner = :leaseOwner",
        "ExpressionAttributeValues": { ":leaseOwner": { "S": owner } },
    })
}
