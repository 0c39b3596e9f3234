//! The API of AWS Lambda, as far as it concerns streams: event source mappings, each of which is a trigger, and `Invoke`.
//!
//! [`route`] reads the operation from the path, [`mapping`] converts between a mapping and a trigger, and [`manage`] and
//! [`invoke`] have the handlers. [`destination`] says where the records go that a mapping gives up, and [`letters`]
//! creates what that needs.
//!
//! Holds: an operation needs the actions for all that it causes, as the same change needs them over gRPC.

mod constraints;
mod destination;
mod error;
mod invoke;
mod letters;
mod manage;
mod mapping;
mod route;

use std::borrow::Cow;

use ::http::request::Parts;
use ::http::{HeaderMap, Response, StatusCode};
use axum::body::Body;
use axum::response::IntoResponse;
use bytes::Bytes;
use serde_json::Value;

use crate::Gateway;
use crate::call::Call;
use crate::pipeline::{Api, Intent};
use error::LambdaError;
use manage::Mappings;
pub(crate) use mapping::function_name;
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

/// A request to Lambda.
pub(crate) struct LambdaApi<'a> {
    route: Result<Route, LambdaError>,
    headers: &'a HeaderMap,
}

impl LambdaApi<'_> {
    /// `None` for a request to another service.
    pub(crate) fn of(parts: &Parts) -> Option<LambdaApi<'_>> {
        route::is_asked(parts).then(|| LambdaApi { route: Route::of(parts), headers: &parts.headers })
    }

    fn route(&self) -> Result<&Route, LambdaError> {
        self.route.as_ref().map_err(Clone::clone)
    }
}

impl Api for LambdaApi<'_> {
    type Request = Bytes;
    type Error = LambdaError;

    /// A function may run for minutes, and its inbox counts the event.
    const HOLDS_BODY: bool = false;

    fn scope(&self) -> &'static str {
        SERVICE
    }

    fn counted_name(&self) -> Cow<'_, str> {
        counted_name(&self.route().map(|route| route.operation.name()).unwrap_or_default()).into()
    }

    fn admit(&self, _: &Bytes) -> Result<(), LambdaError> {
        self.route().map(drop)
    }

    fn parse(&self, _: &Parts, body: Bytes) -> Result<(Intent, Bytes), LambdaError> {
        let operation = self.route()?.operation;
        if operation != LambdaOperation::Invoke && body.len() > REQUEST_BYTES_MAX {
            return Err(LambdaError::too_large(body.len(), REQUEST_BYTES_MAX));
        }
        Ok((Intent { operation: operation.name().into(), is_change: operation.is_change(), subject: None }, body))
    }

    async fn perform(&self, gateway: &Gateway, call: &Call, body: Bytes) -> Result<Response<Body>, LambdaError> {
        let route = self.route()?;
        match route.operation {
            LambdaOperation::Invoke => invoke::perform(gateway, call, &route.subject, self.headers, body).await,
            _ => Mappings::new(gateway, call).perform(route, &body).await,
        }
    }

    fn refuse(&self, error: LambdaError) -> Response<Body> {
        error.into_response()
    }
}

fn json(status: StatusCode, body: &Value) -> Response<Body> {
    (status, [("content-type", "application/json")], body.to_string()).into_response()
}
