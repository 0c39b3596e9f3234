//! The three protocols of CloudWatch: how a request shows which one it speaks, and the answers in each.

use ::http::request::Parts;
use ::http::{Method, Response};
use axum::body::Body;
use serde_json::json;
use thalweg_aws_protocol::ApiError;

use super::SCOPE;
use crate::http::envelope::{Envelope, cbor, query_code};
use crate::http::query::{field, header, signed_service};

const CBOR_PATH: &str = "/service/GraniteServiceVersion20100801/operation/";
const JSON_TARGET: &str = "GraniteServiceVersion20100801.";
const XML_NAMESPACE: &str = "http://monitoring.amazonaws.com/doc/2010-08-01/";

/// How a request to CloudWatch and its answer are encoded. Each generation of SDKs has chosen another one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Protocol {
    /// A form, answered in XML.
    Query,
    /// JSON 1.0.
    Json,
    /// Smithy's RPC v2 with CBOR.
    Cbor,
}

impl Protocol {
    /// The protocol of a request, if it is meant for CloudWatch.
    pub(crate) fn of(parts: &Parts) -> Option<Protocol> {
        if parts.method != Method::POST {
            return None;
        }
        if let Some(target) = header(parts, "x-amz-target") {
            return target.starts_with(JSON_TARGET).then_some(Protocol::Json);
        }
        if parts.uri.path().contains(CBOR_PATH) {
            return Some(Protocol::Cbor);
        }
        // The headers of a form name the service only in the signature.
        (signed_service(parts)? == SCOPE).then_some(Protocol::Query)
    }

    /// The operation that a request names; empty if it names none.
    pub(super) fn operation(self, parts: &Parts, body: &[u8]) -> String {
        let after = |text: &str, start: &str| text.split_once(start).map(|(_, name)| name.to_owned());
        let operation = match self {
            Protocol::Query => field(body, "Action"),
            Protocol::Json => header(parts, "x-amz-target").and_then(|target| after(target, JSON_TARGET)),
            Protocol::Cbor => after(parts.uri.path(), CBOR_PATH),
        };
        operation.unwrap_or_default()
    }

    /// The response to a request with this outcome.
    pub(crate) fn respond(self, outcome: &Result<(), ApiError>, request_id: &str) -> Response<Body> {
        let envelope = match self {
            Protocol::Query => Envelope::Xml(XML_NAMESPACE),
            Protocol::Json => Envelope::Json10,
            Protocol::Cbor => Envelope::Cbor,
        };
        match outcome {
            Ok(()) => envelope.answer(self.success(request_id)),
            Err(error) => envelope.error(query_code(error.kind), error, request_id),
        }
    }

    fn success(self, request_id: &str) -> Vec<u8> {
        match self {
            Protocol::Query => format!(
                "<PutMetricDataResponse xmlns=\"{XML_NAMESPACE}\"><ResponseMetadata><RequestId>{request_id}</RequestId>\
                 </ResponseMetadata></PutMetricDataResponse>\n"
            )
            .into_bytes(),
            Protocol::Json => b"{}".to_vec(),
            Protocol::Cbor => cbor(&json!({})),
        }
    }
}
