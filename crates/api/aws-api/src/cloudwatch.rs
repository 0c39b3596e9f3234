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

use std::sync::Arc;

use ::http::header::CONTENT_ENCODING;
use ::http::request::Parts;
use bytes::Bytes;
use thalweg_access::{AuditedCall, Caller, Resources};
use thalweg_aws_protocol::error::excerpt;
use thalweg_aws_protocol::{ApiError, ErrorKind};
use thalweg_proto::v1::KclReport;

use crate::Gateway;
use crate::authorization::signature;
pub(crate) use protocol::Protocol;

/// Takes what applications of the KCL have reported to this node.
pub type KclReportSink = Arc<dyn Fn(Vec<KclReport>) + Send + Sync>;

/// The service's name in the scope of signatures.
const SCOPE: &str = "monitoring";
/// The only operation, and the action that it needs.
const OPERATION: &str = "PutMetricData";
/// The name by which requests are counted.
pub(crate) const COUNTED_NAME: &str = "cloudwatch:PutMetricData";

/// Performs a request whose body has arrived, and returns what the KCL reports in it.
pub(crate) async fn perform(
    gateway: &Gateway,
    protocol: Protocol,
    parts: &Parts,
    body: &Bytes,
) -> Result<Vec<KclReport>, ApiError> {
    let key = signature::identify(gateway, SCOPE, parts, body).await?.access_key;
    let body = request::unpacked(parts.headers.get(CONTENT_ENCODING).map(|value| value.as_bytes()), body)?;
    let operation = protocol.operation(parts, &body);
    if operation != OPERATION {
        let text = format!(
            "Thalweg does not have the operation `{}` of CloudWatch, only {OPERATION}; read the metrics at /metrics on \
             the admin port",
            excerpt(operation)
        );
        return Err(ApiError::new(ErrorKind::UnknownOperation, text));
    }
    let data = request::parse(protocol, &body)?;
    if let Some(key) = key {
        authorize(gateway, &Caller { key, peer: parts.extensions.get().copied() }, &data.namespace)?;
    }
    Ok(reports::of(&data))
}

/// A key that is limited to names needs the namespace among them. The policy of a stream of that name has no say.
fn authorize(gateway: &Gateway, caller: &Caller, namespace: &str) -> Result<(), ApiError> {
    let named = Resources { stream_name: namespace.parse().ok(), ..Resources::default() };
    gateway.access().authorize(caller, &[&[OPERATION]], &named).map_err(|_| {
        let text = format!(
            "access key `{}` does not allow {OPERATION} in the namespace `{namespace}`: use a key that has the action \
             in `--allow` and the namespace in `--streams`",
            caller.key
        );
        let call =
            AuditedCall { key: Some(&caller.key), peer: caller.peer, action: OPERATION, stream: Some(namespace) };
        gateway.access().audit(&call, Err(&text));
        ApiError::new(ErrorKind::AccessDenied, text)
    })
}

#[cfg(test)]
mod cloudwatch_test;
