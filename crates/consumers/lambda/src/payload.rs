//! The bounds of events and answers, and the JSON of errors. Pure.

use std::time::Duration;

use bytes::Bytes;
use serde::Deserialize;
use serde_json::json;
use serde_json::value::RawValue;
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

/// The members that make an answer an error. The rest is passed over: as a value, it could take a hundred times its size.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Thrown<'a> {
    #[serde(borrow)]
    error_type: &'a RawValue,
    #[serde(borrow)]
    error_message: &'a RawValue,
}

impl Thrown<'_> {
    pub(crate) fn of(payload: &[u8]) -> Option<Thrown<'_>> {
        // A struct is also read from a list.
        serde_json::from_slice(payload).ok().filter(|_| payload.trim_ascii_start().starts_with(b"{"))
    }
}

/// An error as runtimes report them.
pub(crate) fn error(kind: &str, message: &str) -> Bytes {
    json!({"errorType": kind, "errorMessage": message}).to_string().into()
}

pub(crate) fn timed_out(timeout: Duration) -> Bytes {
    error("Sandbox.Timedout", &format!("Task timed out after {}", duration::format(timeout)))
}

pub(crate) fn too_large() -> Bytes {
    error("Function.ResponseSizeTooLarge", &format!("the response exceeds the maximum of {ANSWER_BYTES_MAX} bytes"))
}

/// `how` continues the words "the runtime".
pub(crate) fn runtime_ended(how: &str) -> Bytes {
    error("Runtime.ExitError", &format!("the runtime {how} before it responded"))
}

/// The error of a function in one short line.
pub fn error_text(payload: &[u8]) -> String {
    let text = |member: &RawValue| serde_json::from_str::<String>(member.get()).ok();
    let text = match Thrown::of(payload).and_then(|error| text(error.error_type).zip(text(error.error_message))) {
        Some((kind, message)) => format!("{kind}: {message}"),
        _ => String::from_utf8_lossy(&payload[..payload.len().min(4 * SHOWN_CHARS_MAX)]).into_owned(),
    };
    match text.trim() {
        "" => "no error message".to_owned(),
        text => visible(&text.chars().take(SHOWN_CHARS_MAX).collect::<String>()).to_string(),
    }
}
