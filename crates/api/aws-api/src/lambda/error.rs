//! The errors of Lambda's API, and the mapping from those of the other APIs.

use ::http::{HeaderValue, Response, StatusCode};
use axum::body::Body;
use serde_json::json;
use thalweg_aws_protocol::error::excerpt;
use thalweg_aws_protocol::{ApiError, ErrorKind};

use crate::pipeline::ApiFailure;

/// An error as a client of Lambda sees it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct LambdaError {
    /// Its class among the errors of this front.
    pub(super) kind: ErrorKind,
    pub(super) name: &'static str,
    status: u16,
    pub(super) message: String,
}

impl From<ApiError> for LambdaError {
    fn from(ApiError { kind, message }: ApiError) -> LambdaError {
        use ErrorKind::*;
        let (name, status) = match kind {
            InvalidArgument | Validation | LimitExceeded => ("InvalidParameterValueException", 400),
            Serialization => ("InvalidRequestContentException", 400),
            ResourceNotFound => (kind.name(), 404),
            ResourceInUse | ConcurrentModification => ("ResourceConflictException", 409),
            RequestEntityTooLarge => ("RequestTooLargeException", 413),
            Throttling | ProvisionedThroughputExceeded => ("TooManyRequestsException", 429),
            InternalFailure => ("ServiceException", 500),
            AccessDenied | MissingAuthenticationToken | InvalidSignature | UnrecognizedClient | ExpiredToken => {
                (kind.name(), 403)
            }
            _ => (kind.name(), kind.status()),
        };
        LambdaError { kind, name, status, message: message.unwrap_or_default() }
    }
}

impl ApiFailure for LambdaError {
    fn name(&self) -> &'static str {
        self.name
    }

    fn cause(&self) -> ApiError {
        ApiError::new(self.kind, self.message.clone())
    }
}

impl LambdaError {
    pub(super) fn new(kind: ErrorKind, message: impl Into<String>) -> LambdaError {
        ApiError::new(kind, message.into()).into()
    }

    pub(super) fn invalid(message: impl Into<String>) -> LambdaError {
        LambdaError::new(ErrorKind::InvalidArgument, message)
    }

    /// A member breaks a constraint of the API's model.
    pub(super) fn violation(member: &str, given: impl std::fmt::Display, constraint: &str) -> LambdaError {
        let message = format!(
            "1 validation error detected: Value '{}' at '{member}' failed to satisfy constraint: Member must {constraint}",
            excerpt(given)
        );
        LambdaError { kind: ErrorKind::Validation, name: "ValidationException", status: 400, message }
    }

    pub(super) fn too_large(bytes: usize, bytes_max: usize) -> LambdaError {
        let text = format!("Request size {bytes} exceeds the maximum of {bytes_max} bytes.");
        LambdaError::new(ErrorKind::RequestEntityTooLarge, text)
    }

    /// A function has not got the event.
    pub(super) fn not_ready(message: String) -> LambdaError {
        LambdaError { kind: ErrorKind::ResourceInUse, name: "ResourceNotReadyException", status: 502, message }
    }

    pub(super) fn into_response(self) -> Response<Body> {
        let status = StatusCode::from_u16(self.status).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
        let party = if status.is_server_error() { "Service" } else { "User" };
        let mut response = super::json(status, &json!({"Type": party, "message": self.message}));
        response.headers_mut().insert("x-amzn-errortype", HeaderValue::from_static(self.name));
        response
    }
}
