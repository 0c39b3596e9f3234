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

use ::http::request::Parts;
use ::http::{Method, Response};
use axum::body::Body;
use thalweg_client::tables::{Operation, Refusal, Request, limits};

use crate::authorization::signature;
use crate::{Gateway, Regions, http};
use answer::Failure;
use authorize::TableCall;
pub(crate) use policies::TablePolicies;

/// The service in the scope of a signature, and before the operation in counts and in the audit log.
const SERVICE: &str = "dynamodb";
/// The memory that is reserved for a page of items.
const PAGE: http::PageSize = http::PageSize { bytes: limits::PAGE_BYTES_MAX as u32, records: 0 };

/// The name of the operation, if the request is one to DynamoDB.
pub(crate) fn operation_of(parts: &Parts) -> Option<&str> {
    let target = parts.headers.get("x-amz-target").filter(|_| parts.method == Method::POST)?;
    target.to_str().ok()?.strip_prefix("DynamoDB_20120810.")
}

/// The names by which the operations are counted.
pub(crate) fn counted_names() -> impl Iterator<Item = String> {
    let operations = Operation::ALL.iter().filter(|operation| Operation::of_dynamodb(operation.name()).is_ok());
    operations.map(|operation| counted_name(operation.name()))
}

fn counted_name(operation: &str) -> String {
    format!("{SERVICE}:{operation}")
}

/// Answers a request.
pub(crate) async fn serve(gateway: &Gateway, operation: &str, parts: &Parts, body: Body) -> Response<Body> {
    let (name, outcome) = (counted_name(operation), perform(gateway, operation, parts, body).await);
    gateway.calls().note(&name, outcome.as_ref().err().map(Failure::name));
    if let Some(error) = outcome.as_ref().err().and_then(Failure::to_log) {
        gateway.log_failure(&name, &error);
    }
    outcome.unwrap_or_else(Failure::into_response)
}

async fn perform(gateway: &Gateway, name: &str, parts: &Parts, body: Body) -> Result<Response<Body>, Failure> {
    let body = gateway.bodies().read(body, &parts.headers).await?;
    let signed = signature::identify(gateway, SERVICE, parts, &body.bytes).await?;
    let operation = Operation::of_dynamodb(name)?;
    let request = Request::parse(operation, &body.bytes)?;
    let region = region(gateway, signed.region.as_deref())?;
    let call = TableCall { gateway, region, key: signed.access_key.as_deref(), peer: parts.extensions.get().copied() };
    call.authorize(operation, &request).await?;
    call.check_policy(&request)?;
    let room = match operation {
        Operation::Scan | Operation::Query => Some(gateway.answers().room(PAGE).await?),
        _ => None,
    };
    let outcome = gateway.tables().call_checked(operation, body.bytes.clone(), &request).await;
    if operation.changes_table() {
        gateway.table_policies().forget();
        let table = request.actions(operation).first().and_then(|(_, table)| *table);
        let why = outcome.as_ref().err().map(ToString::to_string);
        call.audit(name, table, why.as_deref().map_or(Ok(()), Err));
    }
    let describes = operation.changes_table() || operation == Operation::DescribeTable;
    Ok(answer::respond(if describes { answer::with_arns(outcome?, |table| call.arn(table)) } else { outcome? }, room))
}

/// The region that the answer names. Applications of the same name in separate regions must not share their leases.
fn region<'a>(gateway: &'a Gateway, signed: Option<&'a str>) -> Result<&'a str, Refusal> {
    let own = gateway.config().region.as_str();
    match signed.unwrap_or(own) {
        region if region != own && gateway.config().regions == Regions::Separate => Err(Refusal::invalid(format!(
            "This cluster keeps regions separate, and has lease tables only in {own}; use that region for DynamoDB"
        ))),
        region => Ok(region),
    }
}
