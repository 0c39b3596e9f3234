//! The lease tables of the Kinesis Client Library. Requests and answers are DynamoDB's JSON.
//!
//! ```no_run
//! # async fn example(client: thalweg_client::Client) -> Result<(), thalweg_client::tables::TableError> {
//! use thalweg_client::tables::Operation;
//!
//! let request = serde_json::json!({ "TableName": "billing" });
//! let page = client.tables().call_json(Operation::Scan, &request).await?;
//! println!("{} leases", page["Count"]);
//! # Ok(())
//! # }
//! ```
//! With access control, these calls need the right to administer the cluster.
//!
//! Holds: all calls are linearizable. A write is sent again only if it certainly had no effect.

mod leader;
mod queue;

use std::sync::Arc;

use bytes::Bytes;
use futures::future::BoxFuture;
use serde_json::{Value as Json, json};
pub use thalweg_lease_tables::{Operation, Refusal, RefusalKind, Request, checked_name, limits};
use thalweg_proto::v1::{ReadTablesRequest, TableAnswer, TableCall, WriteTablesRequest};
use thalweg_types::UnixMillis;
use tokio::time::Instant;

use crate::client::Client;
use crate::transport::retry::{CallError, Idempotency};
use crate::transport::stub;
use leader::{Leader, bad_answer};
use queue::WriteQueue;

/// Calls about lease tables. Made by [`Client::tables`]. Concurrent writes of its clones share entries of the log.
#[derive(Clone, Debug)]
pub struct Tables {
    leader: Arc<Leader>,
    queue: Arc<WriteQueue>,
    /// See [`crate::internal::charging_tables_to`].
    pub(crate) creator: Option<String>,
}

/// Why an operation on lease tables has no answer.
#[derive(Clone, Debug, thiserror::Error)]
pub enum TableError {
    /// The tables refused it, for example because of its condition. It changed nothing.
    #[error(transparent)]
    Refused(#[from] Refusal),
    /// The cluster did not answer it: see [`TableError::perhaps_applied`].
    #[error(transparent)]
    Failed(#[from] CallError),
}

impl TableError {
    /// Whether a write may have had its effect, or may still have it.
    pub fn perhaps_applied(&self) -> bool {
        matches!(self, TableError::Failed(error) if error.perhaps_applied())
    }

    /// The class of the refusal, if the tables refused.
    pub fn kind(&self) -> Option<RefusalKind> {
        match self {
            TableError::Refused(refusal) => Some(refusal.kind),
            TableError::Failed(_) => None,
        }
    }
}

impl Client {
    /// The lease tables of the Kinesis Client Library.
    pub fn tables(&self) -> Tables {
        Tables { leader: Arc::new(Leader::new(self.clone())), queue: Arc::default(), creator: None }
    }
}

impl Tables {
    /// Performs an operation, and returns the JSON of its answer.
    pub async fn call(&self, operation: Operation, request: Bytes) -> Result<Bytes, TableError> {
        let checked = Request::parse(operation, &request)?;
        self.call_checked(operation, request, &checked).await
    }

    /// As [`Tables::call`], for a caller that has parsed `request` into `checked` already.
    pub async fn call_checked(
        &self,
        operation: Operation,
        request: Bytes,
        checked: &Request,
    ) -> Result<Bytes, TableError> {
        self.perform(operation, request, checked).await
    }

    /// Boxed, so that the crates that use lease tables do not each compile it.
    fn perform<'a>(
        &'a self,
        operation: Operation,
        request: Bytes,
        checked: &'a Request,
    ) -> BoxFuture<'a, Result<Bytes, TableError>> {
        Box::pin(async move {
            if !self.leader.exists().await? {
                match checked {
                    _ if matches!(operation, Operation::CreateTable | Operation::LoadTable) => {
                        self.leader.create().await?
                    }
                    Request::Read(read) => return Ok(thalweg_lease_tables::Tables::default().read(read)?.into()),
                    Request::Write(write) => {
                        return Ok(thalweg_lease_tables::Tables::default().apply(write, UnixMillis(0))?.into());
                    }
                }
            }
            let call = TableCall { operation: operation.name().to_owned(), request };
            let answer = match checked {
                Request::Read(_) => self.read(call).await?,
                Request::Write(_) if operation.changes_table() => self.change(call).await?,
                Request::Write(_) => self.queue.write(&self.leader, call, operation.writes_item()).await?,
            };
            match answer.refused {
                false => Ok(answer.body),
                true => Err(Refusal::from_json(&answer.body).ok_or_else(|| bad_answer("an unknown error"))?.into()),
            }
        })
    }

    /// As [`Tables::call`], with values in place of bytes.
    pub async fn call_json(&self, operation: Operation, request: &Json) -> Result<Json, TableError> {
        let answer = self.call(operation, request.to_string().into()).await?;
        Ok(serde_json::from_slice(&answer).map_err(|_| bad_answer("invalid JSON"))?)
    }

    /// The names of all tables, in order.
    pub async fn names(&self) -> Result<Vec<String>, TableError> {
        let (mut names, mut after) = (Vec::new(), Json::Null);
        loop {
            let mut page = self.call_json(Operation::ListTables, &json!({ "ExclusiveStartTableName": after })).await?;
            let listed = page["TableNames"].as_array().into_iter().flatten();
            names.extend(listed.filter_map(Json::as_str).map(str::to_owned));
            after = page.get_mut("LastEvaluatedTableName").map(Json::take).unwrap_or_default();
            if after.is_null() {
                return Ok(names);
            }
        }
    }

    /// A table at one moment, as JSON: its description in `Table`, its `Policy`, and `Items` as in a scan.
    pub async fn save(&self, table: &str) -> Result<Bytes, TableError> {
        self.call(Operation::SaveTable, json!({ "TableName": table }).to_string().into()).await
    }

    /// Creates a table from the result of [`Tables::save`] or of a scan, in one step. Returns its description.
    pub async fn load(&self, table: &str, saved: &Json, replace: bool) -> Result<Json, TableError> {
        let request = json!({ "TableName": table, "Table": saved["Table"], "Policy": saved["Policy"], "Items": saved["Items"], "Replace": replace });
        Ok(self.call_json(Operation::LoadTable, &request).await?["TableDescription"].clone())
    }

    async fn change(&self, call: TableCall) -> Result<TableAnswer, CallError> {
        let change = |shard, line| {
            let request =
                WriteTablesRequest { shard: Some(shard), calls: vec![call.clone()], creator: self.creator.clone() };
            async move { stub::tables(line).change_tables(request).await }
        };
        let patient = (call.operation == Operation::LoadTable.name()).then(|| self.leader.patient());
        let leader = patient.as_ref().unwrap_or(&self.leader);
        let mut response = leader.ask(Idempotency::NotIdempotent, Instant::now(), change).await?;
        response.answers.pop().ok_or_else(|| bad_answer("nothing"))
    }

    async fn read(&self, call: TableCall) -> Result<TableAnswer, CallError> {
        let read = |shard, line| {
            let request = ReadTablesRequest { shard: Some(shard), call: Some(call.clone()) };
            async move { stub::tables(line).read_tables(request).await }
        };
        let response = self.leader.ask(Idempotency::Idempotent, Instant::now(), read).await?;
        response.answer.ok_or_else(|| bad_answer("nothing"))
    }
}
