//! The bounds of events and answers, and the JSON of errors. Pure.

use std::time::Duration;

use bytes::Bytes;
use serde_json::{Value, json};
use thalweg_input::duration;
use thalweg_types::visible;

/// Most bytes of an event. The largest record fits in Base64.
pub const EVENT_BYTES_MAX: usize = 15 * 1024 * 1024;
/// Most bytes of an answer, as in Lambda.
pub(crate) const ANSWER_BYTES_MAX: usize = 6 * 1024 * 1024;
/// Most bytes of an error with its stack trace.
pub(crate) const ERROR_BYTES_MAX: usize = 64 * 1024;
/// Most characters of an error that operators see.
const SHOWN_CHARS_MAX: usize = 300;

/// An error as runtimes report them.
pub(crate) fn error(kind: &str, message: &str) -> Bytes {
    json!({"errorType": kind, "errorMessage": message}).to_string().into()
}

pub(crate) fn timed_out(timeout: Duration) -> Bytes {
    error("Sandbox.Timedout", &format!("Task timed out after {}", duration::format(timeout)))
}

pub(crate) fn too_large() -> Bytes {
    error("Function.ResponseSizeTooLarge", &format!("the answer has more than {ANSWER_BYTES_MAX} bytes"))
}

/// `how` continues the words "the runtime".
pub(crate) fn runtime_ended(how: &str) -> Bytes {
    error("Runtime.ExitError", &format!("the runtime {how} before it answered"))
}

/// The error of a function in one short line.
pub fn error_text(payload: &[u8]) -> String {
    let error: Value = serde_json::from_slice(payload).unwrap_or_default();
    let text = match (error["errorType"].as_str(), error["errorMessage"].as_str()) {
        (Some(kind), Some(message)) => format!("{kind}: {message}"),
        _ => String::from_utf8_lossy(&payload[..payload.len().min(4 * SHOWN_CHARS_MAX)]).into_owned(),
    };
    match text.trim() {
        "" => "no text".to_owned(),
        text => visible(&text.chars().take(SHOWN_CHARS_MAX).collect::<String>()).to_string(),
    }
}
