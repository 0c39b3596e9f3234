//! Lambda's Runtime API on the wire: what runtimes ask, and how they are answered.
//!
//! Holds: the answer of a runtime is always accepted with 202, because runtimes end after any other status.

use std::time::Duration;

use axum::body::Body;
use axum::response::{IntoResponse, Response};
use futures::StreamExt;
use http::{Method, StatusCode, header};
use thalweg_client::functions::{Finish, Invocation};
use thalweg_types::UnixMillis;

use crate::payload::{self, ANSWER_BYTES_MAX, ERROR_BYTES_MAX, error_text};

/// How all paths of the API begin.
pub(crate) const ROOT: &str = "/2018-06-01/runtime/";
/// How long the body of a request may take to arrive.
const BODY_TIMEOUT: Duration = Duration::from_secs(60);

/// What a runtime asks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Asked<'a> {
    Next,
    /// With the id of the invocation.
    Response(&'a str),
    Error(&'a str),
    StartError,
}

impl Asked<'_> {
    /// What a request asks, and the part of its path before that of the API.
    pub(crate) fn of<'a>(method: &Method, path: &'a str) -> Option<(&'a str, Asked<'a>)> {
        let (before, rest) = path.split_once(ROOT)?;
        let asked = match (method.as_str(), rest.splitn(4, '/').collect::<Vec<_>>().as_slice()) {
            ("GET", ["invocation", "next"]) => Asked::Next,
            ("POST", ["invocation", id, "response"]) => Asked::Response(id),
            ("POST", ["invocation", id, "error"]) => Asked::Error(id),
            ("POST", ["init", "error"]) => Asked::StartError,
            _ => return None,
        };
        Some((before, asked))
    }

    /// Reads what a runtime of this function reports. `None` if the body does not arrive.
    pub(crate) async fn report(self, function: &str, body: Body) -> Option<Finish> {
        let failed = !matches!(self, Asked::Response(_));
        let bytes_max = if failed { ERROR_BYTES_MAX } else { ANSWER_BYTES_MAX };
        let read = tokio::time::timeout(BODY_TIMEOUT, beginning(body, bytes_max + 1)).await.ok()??;
        let (failed, payload) = match read.len() > bytes_max {
            true if failed => (true, payload::error("Runtime.Unknown", &error_text(&read))),
            true => (true, payload::too_large()),
            false => (failed, read.into()),
        };
        let finish = Finish { failed, payload, ..Finish::default() };
        Some(match self {
            Asked::Response(id) | Asked::Error(id) => Finish { id: id.to_owned(), ..finish },
            Asked::Next | Asked::StartError => Finish { not_started: function.to_owned(), ..finish },
        })
    }
}

/// The first bytes of a body. The rest is read too, so that the runtime gets its status.
async fn beginning(body: Body, bytes_max: usize) -> Option<Vec<u8>> {
    let (mut pieces, mut read) = (body.into_data_stream(), Vec::new());
    while let Some(piece) = pieces.next().await {
        let piece = piece.ok()?;
        read.extend_from_slice(&piece[..piece.len().min(bytes_max - read.len())]);
    }
    Some(read)
}

/// The error of an invocation whose runtime has ended. `how` continues the words "the runtime".
pub(crate) fn ended(id: String, how: &str) -> Finish {
    Finish { id, failed: true, payload: payload::runtime_ended(how), ..Finish::default() }
}

/// The answer to [`Asked::Next`].
pub(crate) fn invocation(invocation: Invocation, now: UnixMillis) -> Response {
    let headers = [
        ("content-type", "application/json".to_owned()),
        ("lambda-runtime-aws-request-id", invocation.id),
        ("lambda-runtime-deadline-ms", now.0.saturating_add(invocation.timeout_ms).to_string()),
        ("lambda-runtime-invoked-function-arn", invocation.function_arn),
    ];
    (headers, invocation.payload).into_response()
}

pub(crate) fn accepted() -> Response {
    (StatusCode::ACCEPTED, [(header::CONTENT_TYPE, "application/json")], r#"{"status":"OK"}"#).into_response()
}

pub(crate) fn refusal(status: StatusCode, why: &str) -> Response {
    (status, [(header::CONTENT_TYPE, "application/json")], payload::error("Thalweg.Refused", why)).into_response()
}

pub(crate) fn unknown_path() -> Response {
    refusal(StatusCode::NOT_FOUND, "unknown Runtime API request; extensions and snapshots are not supported")
}

/// A page could take invocations away, and runtimes are no pages.
pub(crate) fn from_page() -> Response {
    refusal(StatusCode::FORBIDDEN, "web pages may not call the Runtime API")
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[tokio::test]
    async fn an_answer_that_is_too_large_becomes_an_error() {
        let report = async |bytes| Asked::Response("7").report("mail", vec![b' '; bytes].into()).await.unwrap();
        let (largest, larger) = (report(ANSWER_BYTES_MAX).await, report(ANSWER_BYTES_MAX + 1).await);
        assert_eq!((largest.failed, largest.payload.len()), (false, ANSWER_BYTES_MAX));
        assert_eq!((larger.failed, larger.payload), (true, payload::too_large()));
    }

    proptest! {
        #[test]
        fn a_path_gives_back_its_parts(before in "(/[a-z]{1,5}){0,3}", id in "[a-f0-9-]{1,40}", rest: String) {
            let path = format!("{before}{ROOT}invocation/{id}/response");
            prop_assert_eq!(Asked::of(&Method::POST, &path), Some((&*before, Asked::Response(&id))));
            prop_assert_eq!(Asked::of(&Method::GET, &path), None);
            let longer = format!("{path}/{rest}");
            prop_assert_eq!(Asked::of(&Method::POST, &longer), None);
        }
    }
}
