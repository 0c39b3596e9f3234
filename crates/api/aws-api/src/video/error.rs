//! The errors of the video API, and the mapping from those of the other APIs and of readers.

use ::http::{HeaderValue, Response, StatusCode};
use axum::body::Body;
use serde_json::json;
use thalweg_aws_protocol::error::excerpt;
use thalweg_aws_protocol::{ApiError, ErrorKind};
use thalweg_client::{ReadError, Reason};
use thalweg_video::VideoError;
use thalweg_video::media::PlayError;

use crate::failure;
use crate::pipeline::ApiFailure;

/// An error as a client of Kinesis Video sees it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Exception {
    /// Its class among the errors of this front.
    pub(super) kind: ErrorKind,
    name: &'static str,
    status: u16,
    pub(super) message: String,
}

impl From<ApiError> for Exception {
    fn from(ApiError { kind, message }: ApiError) -> Exception {
        use ErrorKind::*;
        let (name, status) = match kind {
            Validation | Serialization | ExpiredNextToken => (InvalidArgument.name(), 400),
            ResourceNotFound => (kind.name(), 404),
            AccessDenied => ("NotAuthorizedException", 401),
            ConcurrentModification => ("VersionMismatchException", 400),
            LimitExceeded | Throttling | ProvisionedThroughputExceeded => ("ClientLimitExceededException", 400),
            MissingAuthenticationToken | InvalidSignature | UnrecognizedClient | ExpiredToken => (kind.name(), 403),
            _ => (kind.name(), kind.status()),
        };
        let message = match kind {
            RequestEntityTooLarge => "The body is too large. For PutMedia, sign the header \
                `x-amz-content-sha256: UNSIGNED-PAYLOAD` in place of the body."
                .to_owned(),
            _ => message.unwrap_or_default(),
        };
        Exception { kind, name, status, message }
    }
}

impl From<VideoError> for Exception {
    fn from(error: VideoError) -> Exception {
        let text = error.to_string();
        match error {
            VideoError::Read(ReadError::Refused { error, .. }) if error.reason == Reason::Unavailable => {
                Exception::new(ErrorKind::ServiceUnavailable, error.message)
            }
            VideoError::Read(error) => failure::of_read(&error).into(),
            VideoError::Busy => Exception::new(ErrorKind::ServiceUnavailable, text),
            VideoError::TooLong => Exception::invalid(text),
            VideoError::NoFragment(_) => Exception::not_found(text),
            VideoError::Play(error) => Exception::invalid(excerpt(text)).named(match error {
                PlayError::Codec(_) => "UnsupportedStreamMediaTypeException",
                PlayError::MissingPrivateData => "MissingCodecPrivateDataException",
                PlayError::InvalidPrivateData => "InvalidCodecPrivateDataException",
                PlayError::Frames | PlayError::Content(_) => "InvalidMediaFrameException",
            }),
        }
    }
}

impl ApiFailure for Exception {
    fn name(&self) -> &'static str {
        self.name
    }

    fn cause(&self) -> ApiError {
        ApiError::new(self.kind, self.message.clone())
    }
}

impl Exception {
    pub(super) fn new(kind: ErrorKind, message: impl Into<String>) -> Exception {
        ApiError::new(kind, message).into()
    }

    pub(super) fn named(self, name: &'static str) -> Exception {
        Exception { name, ..self }
    }

    pub(super) fn invalid(message: impl Into<String>) -> Exception {
        Exception::new(ErrorKind::InvalidArgument, message)
    }

    pub(super) fn not_found(message: impl Into<String>) -> Exception {
        Exception::new(ErrorKind::ResourceNotFound, message)
    }

    pub(super) fn nothing_to_play() -> Exception {
        Exception::not_found("No fragments that begin with a key frame were found: see ListFragments for their times.")
    }

    pub(super) fn too_many_connections(message: String) -> Exception {
        Exception::new(ErrorKind::LimitExceeded, message).named("ConnectionLimitExceededException")
    }

    pub(super) fn unsupported(name: &str) -> Exception {
        let text = format!(
            "Thalweg does not support {}. Its Kinesis Video API supports streams, PutMedia, GetMedia, fragment \
             lists, HLS and GetClip.",
            excerpt(name)
        );
        Exception::new(ErrorKind::UnknownOperation, text)
    }

    pub(super) fn into_response(self) -> Response<Body> {
        let mut response = super::respond(json!({"Message": self.message}));
        *response.status_mut() = StatusCode::from_u16(self.status).expect("errors have valid codes");
        response.headers_mut().insert("x-amzn-errortype", HeaderValue::from_static(self.name));
        response
    }
}
