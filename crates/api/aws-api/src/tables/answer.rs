//! Answers and errors as DynamoDB sends them.
//!
//! Holds: status 500 stands for an unknown outcome. After any other error the request has changed nothing.

use ::http::header::{CONTENT_LENGTH, CONTENT_TYPE};
use ::http::{HeaderValue, Response, StatusCode};
use axum::body::Body;
use bytes::Bytes;
use serde_json::{Value as Json, json};
use thalweg_aws_protocol::{ApiError, ErrorKind};
use thalweg_client::Reason;
use thalweg_client::tables::{Refusal, RefusalKind, TableError};

use crate::http::ReservedMemory;
use crate::pipeline::ApiFailure;

const JSON: HeaderValue = HeaderValue::from_static("application/x-amz-json-1.0");

/// Why a request has no answer.
pub(crate) enum Failure {
    /// By the rules of tables.
    Refused(Refusal),
    /// By those of the front, or because the cluster did not answer.
    Front(ApiError),
}

impl From<Refusal> for Failure {
    fn from(refusal: Refusal) -> Failure {
        Failure::Refused(refusal)
    }
}

impl From<ApiError> for Failure {
    fn from(error: ApiError) -> Failure {
        Failure::Front(error)
    }
}

impl From<TableError> for Failure {
    fn from(error: TableError) -> Failure {
        let (kind, text) = match error {
            TableError::Refused(refusal) => return Failure::Refused(refusal),
            TableError::Failed(error) if error.perhaps_applied() => {
                (ErrorKind::InternalFailure, format!("The outcome is unknown; a write may have been applied: {error}"))
            }
            TableError::Failed(error) => match error.reason() {
                Some(Reason::Throttled) => (ErrorKind::Throttling, error.to_string()),
                Some(Reason::LimitExceeded | Reason::InUse) => (ErrorKind::LimitExceeded, error.to_string()),
                _ => (ErrorKind::ServiceUnavailable, format!("Nothing was changed; try again: {error}")),
            },
        };
        Failure::Front(ApiError::new(kind, text))
    }
}

impl ApiFailure for Failure {
    fn name(&self) -> &'static str {
        match self {
            Failure::Refused(refusal) => refusal.kind.name(),
            Failure::Front(error) if error.kind == ErrorKind::InternalFailure => "InternalServerError",
            Failure::Front(error) => error.kind.name(),
        }
    }

    fn cause(&self) -> ApiError {
        match self {
            Failure::Front(error) => error.clone(),
            Failure::Refused(refusal) => {
                self.to_log().unwrap_or_else(|| ApiError::new(ErrorKind::InvalidArgument, refusal.to_string()))
            }
        }
    }

    fn is_expected(&self) -> bool {
        self.to_log().is_none()
    }
}

impl Failure {
    /// The error for the node's log; `None` for the answers by which workers of the KCL agree with each other.
    fn to_log(&self) -> Option<ApiError> {
        let refusal = match self {
            Failure::Front(error) => return Some(error.clone()),
            Failure::Refused(refusal) => refusal,
        };
        let kind = match refusal.kind {
            RefusalKind::Validation | RefusalKind::IdempotentParameterMismatch => ErrorKind::Validation,
            RefusalKind::Serialization => ErrorKind::Serialization,
            RefusalKind::UnknownOperation => ErrorKind::UnknownOperation,
            RefusalKind::LimitExceeded => ErrorKind::LimitExceeded,
            RefusalKind::ConditionalCheckFailed
            | RefusalKind::TransactionCanceled
            | RefusalKind::ResourceNotFound
            | RefusalKind::PolicyNotFound
            | RefusalKind::ResourceInUse => return None,
        };
        Some(ApiError::new(kind, &refusal.message))
    }

    pub(super) fn into_response(self) -> Response<Body> {
        let (status, body) = match &self {
            Failure::Refused(refusal) => (400, refusal.to_json()),
            Failure::Front(error) => {
                let name = format!("com.amazonaws.dynamodb.v20120810#{}", self.name());
                (error.kind.status(), json!({ "__type": name, "message": error.message }).to_string())
            }
        };
        let mut response = respond(body.into(), None);
        *response.status_mut() = StatusCode::from_u16(status).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
        response
    }
}

/// The response with this JSON. A page holds its memory until it is sent.
pub(super) fn respond(json: Bytes, room: Option<ReservedMemory>) -> Response<Body> {
    let length = HeaderValue::from(json.len());
    let mut response = Response::new(match room {
        Some(room) => room.body(json),
        None => Body::from(json),
    });
    response.headers_mut().extend([(CONTENT_TYPE, JSON), (CONTENT_LENGTH, length)]);
    response
}

/// Adds the ARNs to an answer that describes a table.
pub(super) fn with_arns(answer: Bytes, arn_of: impl Fn(&str) -> String) -> Bytes {
    let Ok(Json::Object(mut described)) = serde_json::from_slice(&answer) else { return answer };
    for table in described.values_mut().filter(|table| table.get("TableName").is_some()) {
        let arn = arn_of(table["TableName"].as_str().unwrap_or_default());
        for index in table.get_mut("GlobalSecondaryIndexes").and_then(Json::as_array_mut).into_iter().flatten() {
            index["IndexArn"] = format!("{arn}/index/{}", index["IndexName"].as_str().unwrap_or_default()).into();
        }
        table["TableArn"] = arn.into();
    }
    Json::Object(described).to_string().into()
}
