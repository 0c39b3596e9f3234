//! Reads the service, the operation and the encoding from the headers of a request, or refuses it.

use ::http::header::CONTENT_TYPE;
use ::http::request::Parts;
use ::http::{HeaderMap, HeaderValue, Method, Response, StatusCode};
use axum::body::Body;
use thalweg_aws_protocol::{Format, Service};

const TARGET: &str = "x-amz-target";

/// The operation of a request, which may not exist, and its encoding.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Head {
    /// The service that the target names; Kinesis if it names none that this front has.
    pub(crate) service: Service,
    /// The name after that of the service; empty if the target names another service.
    pub(crate) operation: String,
    /// The encoding of the request and of its answer.
    pub(crate) format: Format,
}

/// A refusal before the encoding for an error is known: the service answers in XML.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Rejection {
    /// Neither method nor headers name an operation.
    NoOperation,
    /// An operation in an encoding that the service does not support.
    UnknownEncoding,
}

impl Head {
    /// Reads method and headers.
    pub(crate) fn read(parts: &Parts) -> Result<Head, Rejection> {
        let target = text(&parts.headers, TARGET);
        if parts.method != Method::POST {
            return Err(Rejection::NoOperation);
        }
        let encoding = parts.headers.get(CONTENT_TYPE).and_then(|value| value.to_str().ok());
        let (service, operation) = target.and_then(Service::of_target).unwrap_or((Service::Kinesis, ""));
        let format = encoding.and_then(Format::from_content_type).filter(|format| service.formats().contains(format));
        match (format, target) {
            (Some(format), _) => Ok(Head { service, operation: operation.to_owned(), format }),
            (None, Some(_)) => Err(Rejection::UnknownEncoding),
            (None, None) => Err(Rejection::NoOperation),
        }
    }
}

fn text<'h>(headers: &'h HeaderMap, name: &str) -> Option<&'h str> {
    headers.get(name).and_then(|value| value.to_str().ok()).filter(|value| !value.is_empty())
}

impl Rejection {
    /// The service's answer, byte for byte.
    pub(crate) fn into_response(self) -> Response<Body> {
        let (status, body) = match self {
            Rejection::NoOperation => (
                StatusCode::FORBIDDEN,
                "<AccessDeniedException>\n  <Message>Unable to determine service/operation name to be \
                 authorized</Message>\n</AccessDeniedException>\n",
            ),
            Rejection::UnknownEncoding => (StatusCode::NOT_FOUND, "<UnknownOperationException/>\n"),
        };
        let mut response = Response::new(Body::from(body));
        *response.status_mut() = status;
        response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("application/xml"));
        response
    }
}

#[cfg(test)]
mod tests {
    use ::http::Request;

    use super::*;

    fn head(method: Method, headers: &[(&str, &str)]) -> Result<Head, Rejection> {
        let mut request = Request::builder().method(method).uri("/");
        for (name, value) in headers {
            request = request.header(*name, *value);
        }
        Head::read(&request.body(()).unwrap().into_parts().0)
    }

    const JSON: (&str, &str) = ("content-type", "application/x-amz-json-1.1");
    const LIST: (&str, &str) = (TARGET, "Kinesis_20131202.ListStreams");

    #[test]
    fn an_operation_and_an_encoding_are_needed() {
        let listed = Head { service: Service::Kinesis, operation: "ListStreams".to_owned(), format: Format::Json };
        assert_eq!(head(Method::POST, &[JSON, LIST]), Ok(listed));
        assert_eq!(head(Method::GET, &[JSON, LIST]), Err(Rejection::NoOperation));
        assert_eq!(head(Method::POST, &[]), Err(Rejection::NoOperation));
        assert_eq!(head(Method::POST, &[LIST]), Err(Rejection::UnknownEncoding));
        assert_eq!(head(Method::POST, &[("content-type", "application/json"), LIST]), Err(Rejection::UnknownEncoding));
    }

    #[test]
    fn firehose_takes_json_only() {
        let put = (TARGET, "Firehose_20150804.PutRecord");
        let taken = Head { service: Service::Firehose, operation: "PutRecord".to_owned(), format: Format::Json };
        assert_eq!(head(Method::POST, &[JSON, put]), Ok(taken));
        let cbor = ("content-type", "application/x-amz-cbor-1.1");
        assert_eq!(head(Method::POST, &[cbor, put]), Err(Rejection::UnknownEncoding));
    }

    #[test]
    fn a_target_of_another_service_names_no_operation() {
        let other = head(Method::POST, &[JSON, (TARGET, "DynamoDB_20120810.ListTables")]).unwrap();
        assert_eq!(other.operation, "");
    }
}
