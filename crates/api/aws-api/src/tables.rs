//! DynamoDB's JSON protocol, for the lease tables of the Kinesis Client Library.
//!
//! ```text
//!   POST / ──► signature ──► Request::parse ──► authorize ──► client ──► the leader of the tables' shard
//! ```
//! The rules are in the `tables` crate. [`authorize`] decides with the [`policies`] of the tables, and [`answer`] maps the
//! cluster's errors to those of DynamoDB.
//!
//! Holds: a request needs an action for each table that it names.

mod answer;
mod authorize;
mod policies;

use std::borrow::Cow;

use ::http::request::Parts;
use ::http::{Method, Response};
use axum::body::Body;
use bytes::Bytes;
use serde_json::{Value, json};
use thalweg_catalog::FeatureLevel;
use thalweg_client::internal::charging_tables_to;
use thalweg_client::tables::{Operation, Refusal, Request, limits};

use crate::call::{Call, RegionScope};
use crate::pipeline::{Api, Intent};
use crate::{Gateway, http};
use answer::Failure;
use authorize::TableCall;
pub(crate) use policies::TablePolicies;

/// The service in the scope of a signature, and before the operation in counts and in the audit log.
const SERVICE: &str = "dynamodb";
/// Default number of names in an answer.
const NAMES_PER_PAGE: usize = 100;
/// Most calls that are performed at a time. All writes share one queue, so this bounds how many a write can be behind.
const CALLS_MAX: usize = 1_024;
/// The memory that is reserved for a page of items.
const PAGE: http::PageSize = http::PageSize { bytes: limits::PAGE_BYTES_MAX as u32, records: 0 };

/// A request to DynamoDB, with the name of its operation.
pub(crate) struct TableApi<'a>(&'a str);

impl TableApi<'_> {
    /// `None` for a request to another service.
    pub(crate) fn of(parts: &Parts) -> Option<TableApi<'_>> {
        let target = parts.headers.get("x-amz-target").filter(|_| parts.method == Method::POST)?;
        target.to_str().ok()?.strip_prefix("DynamoDB_20120810.").map(TableApi)
    }
}

/// The names by which the operations are counted.
pub(crate) fn counted_names() -> impl Iterator<Item = String> {
    let operations = Operation::ALL.iter().filter(|operation| Operation::of_dynamodb(operation.name()).is_ok());
    operations.map(|operation| counted_name(operation.name()))
}

fn counted_name(operation: &str) -> String {
    format!("{SERVICE}:{operation}")
}

impl Api for TableApi<'_> {
    type Request = (Operation, Request, Bytes);
    type Error = Failure;

    fn scope(&self) -> &'static str {
        SERVICE
    }

    fn counted_name(&self) -> Cow<'_, str> {
        counted_name(self.0).into()
    }

    fn parse(&self, _: &Parts, body: Bytes) -> Result<(Intent, Self::Request), Failure> {
        let operation = Operation::of_dynamodb(self.0)?;
        let request = Request::parse(operation, &body)?;
        let subject =
            request.actions(operation).first().and_then(|(_, table)| *table).map(|table| format!("table/{table}"));
        let intent = Intent { operation: counted_name(self.0).into(), is_change: operation.changes_table(), subject };
        Ok((intent, (operation, request, body)))
    }

    async fn perform(&self, gateway: &Gateway, call: &Call, request: Self::Request) -> Result<Response<Body>, Failure> {
        let (operation, request, body) = request;
        check_region(gateway, call)?;
        let answers = gateway.answers(call);
        let calls = call.share_of(&gateway.config().memory.pool("table_calls", CALLS_MAX));
        let _slot = calls.reserve(1).await;
        let tables = charging_tables_to(gateway.tables(), call.caller().map(|caller| caller.key.clone()));
        let call = TableCall { gateway, region: &call.region, caller: call.caller() };
        call.authorize(operation, &request).await?;
        call.check_policy(&request)?;
        let is_upgraded = gateway.catalog().feature_level() >= FeatureLevel::MANAGED_JOBS;
        let request = if is_upgraded { request } else { request.below_level_4(operation)? };
        let room = match operation {
            Operation::ListTables => return Ok(answer::respond(page(call.listed().await?, &body), None)),
            Operation::Scan | Operation::Query => Some(answers.room(PAGE).await?),
            _ => None,
        };
        let outcome = tables.call_checked(operation, body, &request).await;
        if operation.changes_table() {
            gateway.table_policies().forget();
        }
        let describes = operation.changes_table() || operation == Operation::DescribeTable;
        Ok(answer::respond(
            if describes { answer::with_arns(outcome?, |table| call.arn(table)) } else { outcome? },
            room,
        ))
    }

    fn refuse(&self, error: Failure) -> Response<Body> {
        error.into_response()
    }
}

/// The page of these names for a valid request to ListTables.
fn page(mut names: Vec<String>, request: &[u8]) -> Bytes {
    let request: Value = serde_json::from_slice(request).unwrap_or_default();
    names.retain(|name| Some(name.as_str()) > request["ExclusiveStartTableName"].as_str());
    let limit = request["Limit"].as_u64().map_or(NAMES_PER_PAGE, |limit| limit as usize);
    let page = match names.len() > limit {
        true => json!({ "TableNames": names[..limit], "LastEvaluatedTableName": names[..limit].last() }),
        false => json!({ "TableNames": names }),
    };
    page.to_string().into()
}

/// Applications of the same name in separate regions must not share their leases.
fn check_region(gateway: &Gateway, call: &Call) -> Result<(), Refusal> {
    let RegionScope::Other(_) = call.scope else { return Ok(()) };
    let own = &gateway.config().region;
    Err(Refusal::invalid(format!(
        "This cluster keeps regions separate, and has lease tables only in {own}; use that region for DynamoDB"
    )))
}
