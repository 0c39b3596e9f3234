//! The three protocols of CloudWatch: how a request shows which one it speaks, and the answers in each.

use ::http::header::{AUTHORIZATION, CONTENT_TYPE};
use ::http::request::Parts;
use ::http::{HeaderValue, Method, Response, StatusCode};
use axum::body::Body;
use serde_json::json;
use thalweg_aws_protocol::{ApiError, ErrorKind};

use super::{SCOPE, request};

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
        let scope = header(parts, AUTHORIZATION.as_str())?.split_once("/aws4_request")?.0;
        (scope.rsplit('/').next() == Some(SCOPE)).then_some(Protocol::Query)
    }

    /// The operation that a request names; empty if it names none.
    pub(super) fn operation(self, parts: &Parts, body: &[u8]) -> String {
        let after = |text: &str, start: &str| text.split_once(start).map(|(_, name)| name.to_owned());
        let operation = match self {
            Protocol::Query => request::fields(body).find(|(name, _)| name == "Action").map(|(_, action)| action),
            Protocol::Json => header(parts, "x-amz-target").and_then(|target| after(target, JSON_TARGET)),
            Protocol::Cbor => after(parts.uri.path(), CBOR_PATH),
        };
        operation.unwrap_or_default()
    }

    /// The response to a request with this outcome.
    pub(crate) fn respond(self, outcome: &Result<(), ApiError>, request_id: &str) -> Response<Body> {
        let body = match outcome {
            Ok(()) => self.success(request_id),
            Err(error) => self.failure(error, request_id),
        };
        let mut response = Response::new(Body::from(body));
        let content_type = match self {
            Protocol::Query => "text/xml",
            Protocol::Json => "application/x-amz-json-1.0",
            Protocol::Cbor => "application/cbor",
        };
        response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(content_type));
        if self == Protocol::Cbor {
            response.headers_mut().insert("smithy-protocol", HeaderValue::from_static("rpc-v2-cbor"));
        }
        if let Err(error) = outcome {
            *response.status_mut() = StatusCode::from_u16(error.kind.status()).expect("errors have valid codes");
            // SDKs that have left the form behind take the code of an error from here.
            let code = HeaderValue::from_str(&format!("{};{}", code(error.kind), fault(error.kind)));
            response.headers_mut().insert("x-amzn-query-error", code.expect("codes are ASCII"));
        }
        response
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

    fn failure(self, error: &ApiError, request_id: &str) -> Vec<u8> {
        let (code, message) = (code(error.kind), error.message.as_deref().unwrap_or_default());
        let object = json!({ "__type": code, "message": message });
        match self {
            Protocol::Query => format!(
                "<ErrorResponse xmlns=\"{XML_NAMESPACE}\"><Error><Type>{}</Type><Code>{code}</Code><Message>{}</Message>\
                 </Error><RequestId>{request_id}</RequestId></ErrorResponse>\n",
                fault(error.kind),
                xml_text(message)
            )
            .into_bytes(),
            Protocol::Json => object.to_string().into_bytes(),
            Protocol::Cbor => cbor(&object),
        }
    }
}

fn header<'p>(parts: &'p Parts, name: &str) -> Option<&'p str> {
    parts.headers.get(name)?.to_str().ok()
}

/// CloudWatch's name of an error.
fn code(kind: ErrorKind) -> &'static str {
    match kind {
        ErrorKind::AccessDenied => "AccessDenied",
        ErrorKind::InvalidSignature => "SignatureDoesNotMatch",
        ErrorKind::UnknownOperation => "InvalidAction",
        ErrorKind::UnrecognizedClient => "InvalidClientTokenId",
        ErrorKind::Validation => "InvalidParameterValue",
        other => other.name(),
    }
}

fn fault(kind: ErrorKind) -> &'static str {
    if kind.status() >= 500 { "Receiver" } else { "Sender" }
}

fn cbor(object: &serde_json::Value) -> Vec<u8> {
    let mut bytes = Vec::new();
    ciborium::into_writer(object, &mut bytes).expect("memory takes everything");
    bytes
}

/// A text as the content of an element. XML has no way to write most control characters.
fn xml_text(text: &str) -> String {
    let text = text.replace(|character: char| character.is_control() && character != '\n', "\u{fffd}");
    text.replace(['\u{fffe}', '\u{ffff}'], "\u{fffd}").replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;")
}
