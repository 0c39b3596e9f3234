//! CloudWatch's `PutMetricData`, by which the KCL and the KPL report about themselves.
//!
//! ```text
//!   request ──► protocol ──► signature ──► request ──► authorize ──► reports ──► the node's sink
//!               which of three             gunzip, parse             what the KCL says about its shards
//! ```
//! Holds: this is no store of metrics. All data but those that [`reports`] names are accepted and dropped, and all other
//! operations are refused by name.

mod protocol;
mod reports;
mod request;

use std::borrow::Cow;
use std::sync::Arc;

use ::http::Response;
use ::http::header::CONTENT_ENCODING;
use ::http::request::Parts;
use axum::body::Body;
use bytes::Bytes;
use thalweg_access::{Caller, Resources};
use thalweg_aws_protocol::error::excerpt;
use thalweg_aws_protocol::{ApiError, ErrorKind};
use thalweg_proto::origin::RequestId;
use thalweg_proto::v1::KclReport;

use crate::Gateway;
use crate::call::Call;
use crate::pipeline::{Api, Intent};
pub(crate) use protocol::Protocol;

/// Takes what applications of the KCL have reported to this node.
pub type KclReportSink = Arc<dyn Fn(Vec<KclReport>) + Send + Sync>;

/// The service's name in the scope of signatures.
const SCOPE: &str = "monitoring";
/// The only operation, and the action that it needs.
const OPERATION: &str = "PutMetricData";
/// The name by which requests are counted.
pub(crate) const COUNTED_NAME: &str = "cloudwatch:PutMetricData";

/// A request to CloudWatch.
pub(crate) struct CloudWatchApi<'a> {
    pub(crate) protocol: Protocol,
    pub(crate) request_id: RequestId,
    pub(crate) sink: &'a KclReportSink,
}

impl Api for CloudWatchApi<'_> {
    /// The namespace, and what the KCL reports in it.
    type Request = (String, Vec<KclReport>);
    type Error = ApiError;

    fn scope(&self) -> &'static str {
        SCOPE
    }

    fn counted_name(&self) -> Cow<'_, str> {
        COUNTED_NAME.into()
    }

    fn parse(&self, parts: &Parts, body: Bytes) -> Result<(Intent, Self::Request), ApiError> {
        let body = request::unpacked(parts.headers.get(CONTENT_ENCODING).map(|value| value.as_bytes()), &body)?;
        let operation = self.protocol.operation(parts, &body);
        if operation != OPERATION {
            let text = format!(
                "Thalweg does not support the CloudWatch operation `{}`, only {OPERATION}; read the metrics at \
                 /metrics on the admin port",
                excerpt(operation)
            );
            return Err(ApiError::new(ErrorKind::UnknownOperation, text));
        }
        let data = request::parse(self.protocol, &body)?;
        let intent = Intent { operation: OPERATION.into(), is_change: false, subject: Some(data.namespace.clone()) };
        let reports = reports::of(&data);
        Ok((intent, (data.namespace, reports)))
    }

    async fn perform(
        &self,
        gateway: &Gateway,
        call: &Call,
        request: Self::Request,
    ) -> Result<Response<Body>, ApiError> {
        let (namespace, mut reports) = request;
        if let Some(caller) = call.caller() {
            authorize(gateway, &caller, &namespace)?;
            // A report that names a stream appears among the readers of that stream.
            let is_known = |name| gateway.access().lists_stream(&caller, "ListStreams", &name);
            reports.retain(|report| call.scope.name(&report.stream).ok().is_none_or(is_known));
        }
        (self.sink)(reports);
        Ok(self.protocol.respond(&Ok(()), self.request_id.as_str()))
    }

    fn refuse(&self, error: ApiError) -> Response<Body> {
        self.protocol.respond(&Err(error), self.request_id.as_str())
    }
}

/// A key that is limited to names needs the namespace among them. The policy of a stream of that name has no say.
fn authorize(gateway: &Gateway, caller: &Caller, namespace: &str) -> Result<(), ApiError> {
    let named = Resources { stream_name: namespace.parse().ok(), ..Resources::default() };
    gateway.access().authorize(caller, &[&[OPERATION]], &named).map_err(|_| {
        let text = format!(
            "access key `{}` does not allow {OPERATION} in the namespace `{namespace}`: use an access key that lists \
             the action in `--allow` and the namespace in `--streams`",
            caller.key
        );
        ApiError::new(ErrorKind::AccessDenied, text)
    })
}

#[cfg(test)]
mod cloudwatch_test;
