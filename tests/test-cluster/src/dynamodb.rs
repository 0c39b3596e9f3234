//! Calls the lease tables of a node as an SDK does, but sends each request once, so that its outcome is that of one
//! attempt.

use std::io;
use std::time::Duration;

use serde_json::{Value, json};
use thalweg_aws_protocol::sign::{BodyHash, RequestParts, Signer};
use thalweg_types::{Clock, SystemClock};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;

use crate::eventually;

/// Id and secret of the access key that signs all requests. A node that checks keys must know it.
pub const TABLE_KEY: (&str, &str) = ("test", "test");
/// Enough for a new cluster on a busy machine.
const CREATE_TIMEOUT: Duration = Duration::from_secs(120);

/// A connection to one node, which is opened when it is needed.
#[derive(Debug)]
pub struct DynamoDb {
    address: String,
    timeout: Duration,
    connection: Option<BufReader<TcpStream>>,
}

/// Why a request has no answer.
#[derive(Debug)]
pub enum NoAnswer {
    /// The node did not get it.
    NotSent(io::Error),
    /// The node may have got it.
    Lost(io::Error),
}

impl DynamoDb {
    /// For the node at `host:port`. A request is given up after `timeout`.
    pub fn new(address: &str, timeout: Duration) -> DynamoDb {
        DynamoDb { address: address.to_owned(), timeout, connection: None }
    }

    /// Creates a table with the key of the KCL's leases, unless it exists.
    pub async fn create_table(&mut self, name: &str) -> anyhow::Result<()> {
        let request = json!({
            "TableName": name,
            "BillingMode": "PAY_PER_REQUEST",
            "AttributeDefinitions": [{ "AttributeName": "leaseKey", "AttributeType": "S" }],
            "KeySchema": [{ "AttributeName": "leaseKey", "KeyType": "HASH" }],
        });
        let create = async || {
            let (status, answer) = self.call("CreateTable", &request).await.ok()?;
            (status == 200 || answer.to_string().contains("ResourceInUseException")).then_some(())
        };
        eventually("the table is created", CREATE_TIMEOUT, create).await
    }

    /// The status code and the body of the answer.
    pub async fn call(&mut self, operation: &str, request: &Value) -> Result<(u16, Value), NoAnswer> {
        let mut connection = match self.connection.take() {
            Some(open) => open,
            None => BufReader::new(TcpStream::connect(&self.address).await.map_err(NoAnswer::NotSent)?),
        };
        let exchange = async {
            connection.write_all(self.signed(operation, &request.to_string()).as_bytes()).await?;
            answer(&mut connection).await
        };
        let answered = tokio::time::timeout(self.timeout, exchange).await.map_err(io::Error::from);
        let answer = answered.flatten().map_err(NoAnswer::Lost)?;
        self.connection = Some(connection);
        Ok(answer)
    }

    fn signed(&self, operation: &str, body: &str) -> String {
        let mut headers = vec![
            ("host", self.address.clone()),
            ("content-type", "application/x-amz-json-1.0".to_owned()),
            ("x-amz-target", format!("DynamoDB_20120810.{operation}")),
        ];
        let (access_key, secret) = TABLE_KEY;
        let signer = Signer { access_key, secret, session_token: None, region: "us-east-1", now: SystemClock.now() };
        let bytes: Vec<_> = headers.iter().map(|(name, value)| (*name, value.as_bytes())).collect();
        let parts = RequestParts { method: "POST", path: "/", query: "", headers: &bytes };
        headers.extend(signer.sign_for("dynamodb", &parts, BodyHash::of(body.as_bytes())));
        let headers: String = headers.iter().map(|(name, value)| format!("{name}: {value}\r\n")).collect();
        format!("POST / HTTP/1.1\r\n{headers}content-length: {}\r\n\r\n{body}", body.len())
    }
}

async fn answer(connection: &mut BufReader<TcpStream>) -> io::Result<(u16, Value)> {
    let mut head = String::new();
    while !head.ends_with("\r\n\r\n") {
        if connection.read_line(&mut head).await? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
    }
    let status = head.split(' ').nth(1).and_then(|code| code.parse().ok());
    let length = head.lines().find_map(|line| line.strip_prefix("content-length: ")?.parse().ok());
    let (status, length) = status.zip(length).ok_or_else(|| io::Error::other(format!("not an answer: {head}")))?;
    let mut body = vec![0; length];
    connection.read_exact(&mut body).await?;
    Ok((status, serde_json::from_slice(&body)?))
}
