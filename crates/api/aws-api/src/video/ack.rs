//! The lines with which `PutMedia` answers. Pure.
//!
//! Holds: only bad input, an unusable encryption key, or a stream that this node's catalog shows as deleted, gets an id
//! upon which producers drop video.

use serde_json::{Value, json};
use thalweg_aws_protocol::ErrorKind;
use thalweg_client::ProduceError;
use thalweg_video::media::MatroskaError;
use thalweg_video::{Ack, UploadError};

use super::{Exception, present};
use crate::failure;

pub(super) const IDLE: &str = "{\"EventType\":\"IDLE\"}\n";

/// Producers send the fragment again after the first and the last.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum ErrorId {
    StreamRead = 4000,
    FragmentSize = 4001,
    InvalidData = 4006,
    InvalidTimestamp = 4007,
    NotActive = 4008,
    UnknownTrack = 4010,
    KeyDenied = 4500,
    KeyDisabled = 4501,
    KeyState = 4505,
    KeyNotFound = 4506,
    Archival = 5001,
}

use ErrorId::*;

impl ErrorId {
    pub(super) const ALL: [ErrorId; 11] = [
        StreamRead,
        FragmentSize,
        InvalidData,
        InvalidTimestamp,
        NotActive,
        UnknownTrack,
        KeyDenied,
        KeyDisabled,
        KeyState,
        KeyNotFound,
        Archival,
    ];

    fn code(self) -> &'static str {
        match self {
            StreamRead => "STREAM_READ_ERROR",
            FragmentSize => "MAX_FRAGMENT_SIZE_REACHED",
            InvalidData => "INVALID_MKV_DATA",
            InvalidTimestamp => "INVALID_PRODUCER_TIMESTAMP",
            NotActive => "STREAM_NOT_ACTIVE",
            UnknownTrack => "TRACK_NUMBER_MISMATCH",
            KeyDenied => "KMS_KEY_ACCESS_DENIED",
            KeyDisabled => "KMS_KEY_DISABLED",
            KeyState => "KMS_KEY_INVALID_STATE",
            KeyNotFound => "KMS_KEY_NOT_FOUND",
            Archival => "ARCHIVAL_ERROR",
        }
    }
}

/// Why an upload ends early.
pub(super) struct Failure {
    pub(super) id: ErrorId,
    /// For the log, because an acknowledgement has no member for a text.
    pub(super) cause: Exception,
}

impl From<UploadError> for Failure {
    fn from(error: UploadError) -> Failure {
        if let UploadError::Write(ProduceError::Refused(refusal)) = &error
            && let Some(kind) = failure::kind_of_key(refusal)
        {
            return Exception::new(kind, refusal.message.clone()).into();
        }
        let id = match error {
            UploadError::Input(MatroskaError::TooLarge) => FragmentSize,
            UploadError::Input(MatroskaError::Timestamp) => InvalidTimestamp,
            UploadError::Input(MatroskaError::UnknownTrack(_)) => UnknownTrack,
            UploadError::Input(_) => InvalidData,
            // A node that does not find the stream may only lag behind.
            UploadError::Memory { .. } | UploadError::Write(_) => Archival,
        };
        let kind = if id == Archival { ErrorKind::ServiceUnavailable } else { ErrorKind::InvalidArgument };
        Failure { id, cause: Exception::new(kind, error.to_string()) }
    }
}

/// For an [interruption](super::Target::interruption), or trouble with the connection.
impl From<Exception> for Failure {
    fn from(cause: Exception) -> Failure {
        let id = match cause.kind {
            ErrorKind::ResourceNotFound => NotActive,
            ErrorKind::AccessDenied | ErrorKind::RequestTimeout => StreamRead,
            ErrorKind::KmsAccessDenied => KeyDenied,
            ErrorKind::KmsDisabled => KeyDisabled,
            ErrorKind::KmsInvalidState => KeyState,
            ErrorKind::KmsNotFound => KeyNotFound,
            _ => Archival,
        };
        Failure { id, cause }
    }
}

pub(super) fn progress(ack: &Ack, timecode: Option<u64>) -> String {
    let (event, number) = match ack {
        Ack::Buffering => ("BUFFERING", None),
        Ack::Received(_) => ("RECEIVED", None),
        Ack::Persisted(fragment) => ("PERSISTED", Some(fragment.number)),
    };
    line(json!({"EventType": event, "FragmentTimecode": timecode, "FragmentNumber": number}))
}

pub(super) fn error(id: ErrorId, timecode: Option<u64>) -> String {
    line(json!({"EventType": "ERROR", "FragmentTimecode": timecode, "ErrorCode": id.code(), "ErrorId": id as u16}))
}

fn line(event: Value) -> String {
    format!("{}\n", present(event))
}
