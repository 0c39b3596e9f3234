//! How each protocol of AWS wraps an error. An SDK shows the text of an error only if it comes in the right envelope.

use ::http::header::CONTENT_TYPE;
use ::http::{HeaderValue, Response, StatusCode};
use axum::body::Body;
use serde_json::json;
use thalweg_aws_protocol::{ApiError, ErrorKind};

/// The protocol of an answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Envelope {
    /// JSON 1.0, as of SQS.
    Json10,
    /// JSON 1.1, as of Secrets Manager.
    Json11,
    /// REST with JSON, as of API Gateway.
    RestJson,
    /// Smithy's RPC v2 with CBOR.
    Cbor,
    /// The query protocol, and REST with XML except S3's. It has the XML namespace, which may be empty.
    Xml(&'static str),
    /// EC2's variant of the query protocol.
    Ec2,
    /// S3's variant of REST with XML.
    S3,
}

impl Envelope {
    /// A response with this body.
    pub(crate) fn answer(self, body: impl Into<Body>) -> Response<Body> {
        let content_type = match self {
            Envelope::Json10 => "application/x-amz-json-1.0",
            Envelope::Json11 => "application/x-amz-json-1.1",
            Envelope::RestJson => "application/json",
            Envelope::Cbor => "application/cbor",
            Envelope::Xml(_) | Envelope::Ec2 => "text/xml",
            Envelope::S3 => "application/xml",
        };
        let mut response = Response::new(body.into());
        response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(content_type));
        if self == Envelope::Cbor {
            response.headers_mut().insert("smithy-protocol", HeaderValue::from_static("rpc-v2-cbor"));
        }
        response
    }

    /// A response with this error, which the service calls `code`.
    pub(crate) fn error(self, code: &'static str, error: &ApiError, request_id: &str) -> Response<Body> {
        let message = error.message.as_deref().unwrap_or_default();
        let fault = if error.kind.status() >= 500 { "Receiver" } else { "Sender" };
        let object = json!({ "__type": code, "message": message });
        let elements = format!("<Code>{code}</Code><Message>{}</Message>", xml_text(message));
        let mut response = match self {
            Envelope::Json10 | Envelope::Json11 | Envelope::RestJson => self.answer(object.to_string()),
            Envelope::Cbor => self.answer(cbor(&object)),
            Envelope::Xml(namespace) => self.answer(format!(
                "<ErrorResponse xmlns=\"{namespace}\"><Error><Type>{fault}</Type>{elements}</Error>\
                 <RequestId>{request_id}</RequestId></ErrorResponse>\n"
            )),
            Envelope::Ec2 => self.answer(format!(
                "<Response><Errors><Error>{elements}</Error></Errors><RequestID>{request_id}</RequestID></Response>\n"
            )),
            Envelope::S3 => self.answer(format!("<Error>{elements}<RequestId>{request_id}</RequestId></Error>\n")),
        };
        *response.status_mut() = StatusCode::from_u16(error.kind.status()).expect("errors have valid codes");
        if self == Envelope::RestJson {
            response.headers_mut().insert("x-amzn-errortype", HeaderValue::from_static(code));
        }
        // SDKs of services that have left the query protocol take the code from here.
        let former = HeaderValue::from_str(&format!("{code};{fault}")).expect("codes are ASCII");
        response.headers_mut().insert("x-amzn-query-error", former);
        response
    }
}

/// The name of an error in services that have or had the query protocol.
pub(crate) fn query_code(kind: ErrorKind) -> &'static str {
    match kind {
        ErrorKind::AccessDenied => "AccessDenied",
        ErrorKind::InvalidSignature => "SignatureDoesNotMatch",
        ErrorKind::UnknownOperation => "InvalidAction",
        ErrorKind::UnrecognizedClient => "InvalidClientTokenId",
        ErrorKind::Validation => "InvalidParameterValue",
        other => other.name(),
    }
}

pub(crate) fn cbor(object: &serde_json::Value) -> Vec<u8> {
    let mut bytes = Vec::new();
    ciborium::into_writer(object, &mut bytes).expect("memory takes everything");
    bytes
}

/// A text as the content of an element. XML has no way to write most control characters.
pub(crate) fn xml_text(text: &str) -> String {
    let text = text.replace(|character: char| character.is_control() && character != '\n', "\u{fffd}");
    text.replace(['\u{fffe}', '\u{ffff}'], "\u{fffd}").replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;")
}
