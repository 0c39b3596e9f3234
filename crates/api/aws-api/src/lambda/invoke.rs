//! `Invoke`: calls a function, and waits for its answer.

use ::http::{HeaderMap, HeaderValue, Response, StatusCode};
use axum::body::Body;
use axum::response::IntoResponse;
use bytes::Bytes;
use serde::de::IgnoredAny;
use thalweg_access::{INVOKE_FUNCTION, NamedUse};
use thalweg_aws_protocol::ErrorKind;
use thalweg_client::CallError;
use thalweg_client::functions::Outcome;

use super::constraints;
use super::error::LambdaError;
use super::manage::has_function;
use super::mapping::{function_arn, function_name};
use crate::authorization::permit::{permit_named, revocation};
use crate::call::Call;
use crate::{Gateway, failure};

/// Most bytes of an event, as in Lambda.
const EVENT_BYTES_MAX: usize = 6 * 1024 * 1024;
/// Most invocations in flight. Like a long poll, each takes a stream of the connection that all calls of the front share.
const INVOCATIONS_MAX: usize = 1_024;

pub(super) async fn perform(
    gateway: &Gateway,
    call: &Call,
    function: &str,
    headers: &HeaderMap,
    event: Bytes,
) -> Result<Response<Body>, LambdaError> {
    let name = function_name(constraints::function(function)?).0;
    permit_named(gateway, call, &NamedUse::new(INVOKE_FUNCTION, name), None)?;
    let event = checked(event)?;
    if !has_function(gateway, name).await? {
        let text =
            format!("Function not found: {}. Create it with `thalweg function create`.", function_arn(call, name));
        return Err(LambdaError::new(ErrorKind::ResourceNotFound, text));
    }
    match headers.get("x-amz-invocation-type").map(HeaderValue::as_bytes) {
        None | Some(b"RequestResponse") => {}
        Some(b"DryRun") => return Ok(StatusCode::NO_CONTENT.into_response()),
        Some(other) => {
            constraints::one_of(
                "invocationType",
                &String::from_utf8_lossy(other),
                &["Event", "RequestResponse", "DryRun"],
            )?;
            return Err(LambdaError::invalid(
                "Thalweg supports the invocation types RequestResponse and DryRun. Instead of Event, put a record \
                 into a stream that has an event source mapping.",
            ));
        }
    }
    let slots = call.share_of(&gateway.config().memory.pool("invocations", INVOCATIONS_MAX));
    let busy = || LambdaError::not_ready("this node has too many invocations in flight; try again".to_owned());
    let _slot = slots.reserve_or_refuse(1).ok_or_else(busy)?;
    let front = gateway.clone();
    let caller = call.caller();
    let used = NamedUse::new(INVOKE_FUNCTION, name);
    let check = move || {
        let Some(caller) = &caller else { return Ok(()) };
        front.access().authorize(caller, &[&[used.action]], &Default::default())?;
        front.access().authorize_named(caller, &used)
    };
    let functions = gateway.client().functions();
    let outcome = tokio::select! {
        biased;
        revoked = revocation(gateway, call, check) => Ok(Outcome::Lost(revoked.message.unwrap_or_default())),
        outcome = functions.invoke(name, event, None) => outcome,
    };
    let headers = [("content-type", "application/json"), ("x-amz-executed-version", "$LATEST")];
    match outcome.map_err(|error| failure::of_call(call, &CallError::Refused(error)))? {
        Outcome::Answer(answer) => Ok((headers, answer).into_response()),
        Outcome::Error(error) => Ok((headers, [("x-amz-function-error", "Unhandled")], error).into_response()),
        Outcome::NotStarted(why) => Err(LambdaError::not_ready(why)),
        Outcome::Lost(why) => {
            let text = format!("It is unknown whether the function has handled the event: {why}");
            Err(LambdaError::new(ErrorKind::InternalFailure, text))
        }
    }
}

fn checked(event: Bytes) -> Result<Bytes, LambdaError> {
    match event.len() {
        0 => Ok(Bytes::from_static(b"{}")),
        1..=EVENT_BYTES_MAX => serde_json::from_slice::<IgnoredAny>(&event).map(|_| event.clone()).map_err(|error| {
            LambdaError::new(ErrorKind::Serialization, format!("Could not parse request body into json: {error}"))
        }),
        bytes => Err(LambdaError::too_large(bytes, EVENT_BYTES_MAX)),
    }
}
