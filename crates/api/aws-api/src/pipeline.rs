//! The steps that every request takes, whichever service of AWS it is for.
//!
//! ```text
//!   body ──► Api::admit ──► signature ──► Api::parse ──► Api::perform ──► audit ──► count, log ──► answer
//!                                                        under a grant
//! ```
//! Holds: a signed request is performed under a [`Grant`] that begins empty. Only [`crate::authorization`] adds to it,
//! so the cluster refuses a handler that uses a name which was not authorized.

use std::borrow::Cow;

use ::http::Response;
use ::http::request::Parts;
use axum::body::Body;
use bytes::Bytes;
use thalweg_access::{AuditedCall, caller_name};
use thalweg_aws_protocol::{ApiError, ErrorKind};
use thalweg_catalog::FeatureLevel;
use thalweg_proto::grant::Grant;
use thalweg_proto::origin::{self, Origin, RequestId};
use tracing::Instrument;

use crate::Gateway;
use crate::authorization::signature::{self, Proof};
use crate::authorization::tenant;
use crate::call::{Call, RegionScope};
use crate::http;
use crate::invocation::Invocation;

/// A service of AWS, with what the head of one request says.
pub(crate) trait Api: Sync {
    /// A request whose form has been checked.
    type Request: Send;
    /// An error as the clients of the service see it.
    type Error: ApiFailure;

    /// Whether the memory for the body stays reserved while the request is performed.
    const HOLDS_BODY: bool = true;

    /// The name of the service in the scope of signatures.
    fn scope(&self) -> &'static str;

    /// The name of the operation in metrics and in the log.
    fn counted_name(&self) -> Cow<'_, str>;

    /// The checks that the service makes before it looks at the signature.
    fn admit(&self, _body: &Bytes) -> Result<(), Self::Error> {
        Ok(())
    }

    /// Whether the handler reads the body while it arrives, so that the bounds on bodies do not apply.
    fn streams_body(&self) -> bool {
        false
    }

    /// How the request shows its caller.
    fn proof(&self) -> Result<Proof, Self::Error> {
        Ok(Proof::Signature)
    }

    /// The error for a request whose caller could not be identified.
    fn unidentified(&self, _body: &Bytes, error: ApiError) -> Self::Error {
        error.into()
    }

    /// Reads a request of an identified caller.
    fn parse(&self, parts: &Parts, body: Bytes) -> Result<(Intent, Self::Request), Self::Error>;

    /// Authorizes each resource of the request, and carries it out.
    fn perform(
        &self,
        gateway: &Gateway,
        call: &Call,
        request: Self::Request,
    ) -> impl Future<Output = Result<Response<Body>, Self::Error>> + Send;

    /// The response with an error.
    fn refuse(&self, error: Self::Error) -> Response<Body>;
}

/// An error of one service.
pub(crate) trait ApiFailure: From<ApiError> + Send {
    /// The name of the exception.
    fn name(&self) -> &'static str;

    /// Its class and its text.
    fn cause(&self) -> ApiError;

    /// Whether clients get it in their usual work, so that the log leaves it out.
    fn is_expected(&self) -> bool {
        false
    }
}

impl ApiFailure for ApiError {
    fn name(&self) -> &'static str {
        self.kind.name()
    }

    fn cause(&self) -> ApiError {
        self.clone()
    }
}

/// What a request does, as the audit log tells it.
pub(crate) struct Intent {
    pub(crate) operation: Cow<'static, str>,
    /// Whether it changes the cluster.
    pub(crate) is_change: bool,
    /// What it names. Without this, the log has the first resource that is authorized.
    pub(crate) subject: Option<String>,
}

/// Answers a request to a service.
pub(crate) async fn serve(
    gateway: &Gateway,
    api: impl Api,
    id: RequestId,
    parts: &Parts,
    body: Body,
) -> Response<Body> {
    let span = origin::span(&id);
    let outcome = answer(gateway, &api, id, parts, body).instrument(span.clone()).await;
    let name = api.counted_name();
    if let Some(error) = outcome.as_ref().err().filter(|error| !error.is_expected()) {
        span.in_scope(|| gateway.log_failure(&name, &error.cause()));
    }
    gateway.calls().note(&name, outcome.as_ref().err().map(ApiFailure::name));
    outcome.unwrap_or_else(|error| api.refuse(error))
}

async fn answer<A: Api>(
    gateway: &Gateway,
    api: &A,
    id: RequestId,
    parts: &Parts,
    body: Body,
) -> Result<Response<Body>, A::Error> {
    let body =
        if api.streams_body() { Default::default() } else { gateway.bodies(parts).read(body, &parts.headers).await? };
    api.admit(&body.bytes)?;
    let proof = api.proof()?;
    let signed = signature::identify(gateway, api.scope(), parts, &body.bytes, proof).await;
    let signed = signed.map_err(|error| api.unidentified(&body.bytes, error))?;
    tenant::assign_connection(gateway, parts, signed.access_key.as_deref());
    let (Intent { operation, is_change, subject }, request) = api.parse(parts, body.bytes.clone())?;
    let is_put = matches!(&*operation, "PutRecord" | "PutRecords" | "PutRecordBatch");
    let invocation = is_put.then(|| invocation(gateway, parts, signed.named_key.as_deref(), &body.bytes)).flatten();
    let _held = A::HOLDS_BODY.then_some(body);
    let config = gateway.config();
    let region = signed.region.unwrap_or_else(|| config.region.clone());
    let call = Call {
        operation,
        account: gateway.account(),
        scope: RegionScope::new(config.regions, &config.region, &region),
        region,
        principal: signed.access_key,
        peer: parts.extensions.get().copied(),
        now: gateway.now(),
        subject: subject.map(Into::into).unwrap_or_default(),
        about: Default::default(),
        invocation,
    };
    let caller = if is_change { caller_name(call.principal.as_deref(), call.peer) } else { None };
    // The state of all handlers together is large.
    let work = Origin { request_id: Some(id), caller }.run(Box::pin(api.perform(gateway, &call, request)));
    let outcome = if call.principal.is_some() { Grant::default().run(work).await } else { work.await };
    let cause = outcome.as_ref().err().map(ApiFailure::cause);
    if is_change || cause.as_ref().is_some_and(|cause| cause.kind == ErrorKind::AccessDenied) {
        let stream = call.subject.get().map(String::as_str);
        let audited = AuditedCall { key: call.principal.as_deref(), peer: call.peer, action: &call.operation, stream };
        gateway.access().audit_about(
            &audited,
            call.about.get().map(String::as_str),
            cause.as_ref().map(reason_of).map_or(Ok(()), Err),
        );
    }
    outcome
}

fn invocation(gateway: &Gateway, parts: &Parts, access_key: Option<&str>, body: &[u8]) -> Option<Invocation> {
    if gateway.catalog().feature_level() < FeatureLevel::SDK_RETRIES {
        return None;
    }
    let nonce = gateway.ids().number() as u32;
    http::compute(body.len(), || Invocation::of(parts, access_key.unwrap_or_default(), body, nonce))
}

/// The text of an error for a log.
pub(crate) fn reason_of(error: &ApiError) -> &str {
    error.message.as_deref().unwrap_or(error.kind.name())
}
