//! The call that resets a development cluster between tests.
//!
//! Holds: only a gateway that was given a [`Reset`] performs it. No web page can cause it, whatever its origin, because
//! browsers name the origin in every POST. A caller with an access key has to administer the cluster.

use std::borrow::Cow;
use std::sync::Arc;

use ::http::request::Parts;
use ::http::{Method, Response, StatusCode};
use axum::body::Body;
use axum::response::IntoResponse;
use bytes::Bytes;
use futures::future::BoxFuture;
use thalweg_access::{ADMINISTER, Resources, is_from_page};
use thalweg_aws_protocol::{ApiError, ErrorKind};

use crate::Gateway;
use crate::call::Call;
use crate::pipeline::{Api, Intent, reason_of};

/// Resets the cluster, or says why it could not.
pub type Reset = Arc<dyn Fn() -> BoxFuture<'static, Result<(), String>> + Send + Sync>;

const PATHS: [&str; 2] = ["/reset", "/_localstack/state/reset"];
const OPERATION: &str = "Reset";

/// A request to reset the cluster.
pub(crate) struct ResetApi<'a> {
    parts: &'a Parts,
    reset: Option<&'a Reset>,
}

impl<'a> ResetApi<'a> {
    /// `None` for any other request.
    pub(crate) fn of(parts: &'a Parts, reset: Option<&'a Reset>) -> Option<ResetApi<'a>> {
        let is_asked = PATHS.contains(&parts.uri.path()) && !parts.headers.contains_key("x-amz-target");
        is_asked.then_some(ResetApi { parts, reset })
    }

    fn admitted(&self) -> Result<&Reset, ApiError> {
        let why = match self.reset {
            None => "only a `thalweg dev` cluster can be reset, but this node was started with `thalweg server`",
            Some(_) if is_from_page(&self.parts.headers) => {
                "a web page cannot reset the cluster: use `thalweg dev reset`"
            }
            Some(_) if self.parts.method != Method::POST => "a reset requires the POST method",
            Some(reset) => return Ok(reset),
        };
        Err(ApiError::new(ErrorKind::AccessDenied, why))
    }
}

impl Api for ResetApi<'_> {
    type Request = ();
    type Error = ApiError;

    const HOLDS_BODY: bool = false;

    fn scope(&self) -> &'static str {
        "kinesis"
    }

    fn counted_name(&self) -> Cow<'_, str> {
        OPERATION.into()
    }

    fn admit(&self, _: &Bytes) -> Result<(), ApiError> {
        self.admitted().map(drop)
    }

    fn unidentified(&self, _: &Bytes, error: ApiError) -> ApiError {
        if error.kind != ErrorKind::MissingAuthenticationToken {
            return error;
        }
        let text = "this cluster requires access keys: sign `POST /reset` with the operator's access key, for \
                    example with `curl --aws-sigv4 aws:amz:us-east-1:kinesis --user ID:SECRET`";
        ApiError::new(error.kind, text)
    }

    fn parse(&self, _: &Parts, _: Bytes) -> Result<(Intent, ()), ApiError> {
        Ok((Intent { operation: OPERATION.into(), is_change: true, subject: None }, ()))
    }

    async fn perform(&self, gateway: &Gateway, call: &Call, (): ()) -> Result<Response<Body>, ApiError> {
        if let Some(caller) = call.caller() {
            gateway.access().authorize(&caller, &[&[ADMINISTER]], &Resources::default()).map_err(|_| {
                let text = format!("access key `{}` does not allow {ADMINISTER}, which a reset needs", caller.key);
                ApiError::new(ErrorKind::AccessDenied, text)
            })?;
        }
        self.admitted()?().await.map_err(|why| ApiError::new(ErrorKind::ServiceUnavailable, why))?;
        Ok("the cluster is reset\n".into_response())
    }

    fn refuse(&self, error: ApiError) -> Response<Body> {
        let status = if error.kind.status() >= 500 { StatusCode::SERVICE_UNAVAILABLE } else { StatusCode::FORBIDDEN };
        (status, format!("{}\n", reason_of(&error))).into_response()
    }
}
