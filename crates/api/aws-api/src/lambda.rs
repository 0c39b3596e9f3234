//! The API of AWS Lambda, as far as it concerns streams: event source mappings, each of which is a trigger, and `Invoke`.
//!
//! [`route`] reads the operation from the path, [`mapping`] converts between a mapping and a trigger, and [`manage`] and
//! [`invoke`] have the handlers.
//!
//! Holds: an operation needs the actions for all that it causes, as the same change needs them over gRPC.

mod error;
mod invoke;
mod manage;
mod mapping;
mod route;

use ::http::request::Parts;
use ::http::{Response, StatusCode};
use axum::body::Body;
use axum::response::IntoResponse;
use bytes::Bytes;
use serde_json::Value;
use thalweg_access::{AuditedCall, caller_name};
use thalweg_aws_protocol::{ApiError, ErrorKind, Operation};
use thalweg_proto::origin::{self, Origin};
use tracing::Instrument;

use crate::authorization::signature;
use crate::call::{Call, RegionScope};
use crate::{Gateway, http};
use error::LambdaError;
use manage::Mappings;
pub(crate) use mapping::function_name;
pub(crate) use route::is_asked;
use route::{LambdaOperation, Route};

/// The name of the service in signatures.
const SERVICE: &str = "lambda";
/// Most bytes of a request without an event.
const REQUEST_BYTES_MAX: usize = 256 * 1024;

fn counted_name(operation: &str) -> String {
    format!("{SERVICE}:{operation}")
}

/// The names by which the operations are counted.
pub(crate) fn counted_names() -> impl Iterator<Item = String> {
    LambdaOperation::ALL.iter().map(|operation| counted_name(&operation.name()))
}

/// Answers a request for which [`is_asked`] holds.
pub(crate) async fn serve(gateway: &Gateway, stamp: http::Stamp, parts: &Parts, body: Body) -> Response<Body> {
    let (route, span) = (Route::of(parts), origin::span(&stamp.request_id()));
    let name = counted_name(&route.as_ref().map(|route| route.operation.name()).unwrap_or_default());
    let origin = Origin { request_id: Some(stamp.request_id()), caller: None };
    let answered = origin.run(answer(gateway, route, parts, body)).instrument(span.clone()).await;
    if let Err(error) = &answered {
        span.in_scope(|| gateway.log_failure(&name, &ApiError::new(error.kind, error.message.clone())));
    }
    gateway.calls().note(&name, answered.as_ref().err().map(|error| error.name));
    stamp.on(answered.unwrap_or_else(LambdaError::into_response))
}

async fn answer(
    gateway: &Gateway,
    route: Result<Route, LambdaError>,
    parts: &Parts,
    body: Body,
) -> Result<Response<Body>, LambdaError> {
    // The memory for bodies is not held while a function runs. Its inbox has a bound of its own.
    let body = gateway.bodies().read(body, &parts.headers).await?.bytes;
    let (route, call) = (route?, identify(gateway, parts, &body).await?);
    let (operation, mappings) = (route.operation, Mappings::new(gateway, &call));
    let caller = if operation.is_change() { caller_name(call.principal.as_deref(), call.peer) } else { None };
    let work = async {
        if operation == LambdaOperation::Invoke {
            return invoke::perform(gateway, &call, &route.subject, &parts.headers, body).await;
        }
        if body.len() > REQUEST_BYTES_MAX {
            return Err(LambdaError::too_large(body.len(), REQUEST_BYTES_MAX));
        }
        mappings.perform(&route, &body).await
    };
    let outcome = Origin { caller, ..Origin::current() }.run(work).await;
    if operation.is_change() || outcome.as_ref().is_err_and(|error| error.kind == ErrorKind::AccessDenied) {
        let (key, action, stream) = (call.principal.as_deref(), operation.name(), mappings.stream());
        let audited = AuditedCall { key, peer: call.peer, action: &action, stream: stream.as_deref() };
        gateway.access().audit(&audited, outcome.as_ref().map(drop).map_err(|error| error.message.as_str()));
    }
    outcome
}

async fn identify(gateway: &Gateway, parts: &Parts, body: &Bytes) -> Result<Call, ApiError> {
    let caller = signature::identify(gateway, SERVICE, parts, body).await?;
    let (config, now) = (gateway.config(), gateway.now());
    let region = caller.region.unwrap_or_else(|| config.region.clone());
    Ok(Call {
        // What a mapping does to its stream.
        operation: Operation::GetRecords,
        account: config.account.as_str().into(),
        scope: RegionScope::new(config.regions, &config.region, &region),
        region,
        principal: caller.access_key,
        peer: parts.extensions.get().copied(),
        now,
    })
}

fn json(status: StatusCode, body: &Value) -> Response<Body> {
    (status, [("content-type", "application/json")], body.to_string()).into_response()
}
