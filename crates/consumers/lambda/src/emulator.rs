//! Calls a function behind AWS's Runtime Interface Emulator, or behind another server of Lambda's `Invoke`.
//!
//! Holds: only hosts that [`Outgoing`] allows are called. A status that says nothing about the event is no failure of the
//! function.

use std::time::Duration;

use bytes::Bytes;
use reqwest::Url;
use serde_json::Value;
use thalweg_client::functions::Outcome;
use thalweg_egress::{Outgoing, SentSecrets, upload};

use crate::payload::{self, ANSWER_BYTES_MAX, error_text};

/// Where the emulator takes calls, whatever the function's name is.
const INVOKE_PATH: &str = "/2015-03-31/functions/function/invocations";

/// The address of the calls. The one that a user gives needs no path.
pub fn call_url(given: &str) -> String {
    match Url::parse(given) {
        Ok(mut url) if url.path() == "/" => {
            url.set_path(INVOKE_PATH);
            url.into()
        }
        _ => given.to_owned(),
    }
}

/// Whether a status says that the function has not got the event. The emulator answers 400 while it has another call, and
/// 502 or 504 if the function has died.
pub fn is_refusal(status: u16) -> bool {
    matches!(status, 300..=401 | 403..=405 | 407 | 408 | 410 | 429 | 503)
}

/// Whether the body is that of a function that has thrown or timed out. The emulator answers 200 then, without a header.
pub fn is_error(body: &[u8]) -> bool {
    let is_thrown = |body: Value| body.get("errorMessage").is_some() && body.get("errorType").is_some();
    body.starts_with(b"Task timed out") || serde_json::from_slice(body).is_ok_and(is_thrown)
}

/// The innermost cause of an error, without the address, whose path may be a token.
pub fn cause_of(error: reqwest::Error) -> String {
    let error = error.without_url();
    let causes = std::iter::successors(Some(&error as &dyn std::error::Error), |cause| cause.source());
    causes.last().map(ToString::to_string).unwrap_or_default()
}

/// One address.
pub(crate) struct Emulator {
    client: reqwest::Client,
    url: String,
    secrets: SentSecrets,
}

impl Emulator {
    /// The error is a text for operators.
    pub(crate) fn new(given: &str, timeout: Duration, outgoing: &Outgoing) -> Result<Emulator, String> {
        let url = call_url(given);
        outgoing.check(&url).map_err(|refused| refused.to_string())?;
        Ok(Emulator {
            client: outgoing.http_client(&url, timeout).map_err(cause_of)?,
            url,
            secrets: SentSecrets::new(given, None, None),
        })
    }

    pub(crate) async fn call(&self, event: Bytes, timeout: Duration) -> Outcome {
        match self.exchange(event, timeout).await {
            Ok(outcome) => outcome,
            Err(error) if error.is_connect() => {
                Outcome::NotStarted(format!("cannot reach the function: {}", cause_of(error)))
            }
            Err(error) if error.is_timeout() => Outcome::Error(payload::timed_out(timeout)),
            Err(error) => Outcome::Lost(format!("the connection to the function is lost: {}", cause_of(error))),
        }
    }

    async fn exchange(&self, event: Bytes, timeout: Duration) -> reqwest::Result<Outcome> {
        let request = self.client.post(&self.url).timeout(timeout).header("Content-Type", "application/json");
        let mut answer = upload(request.header("X-Amz-Invocation-Type", "RequestResponse"), event).await?;
        let mut body = Vec::new();
        while body.len() <= ANSWER_BYTES_MAX
            && let Some(chunk) = answer.chunk().await?
        {
            body.extend_from_slice(&chunk);
        }
        let has_error_header = answer.headers().contains_key("x-amz-function-error");
        if !answer.status().is_success() || has_error_header || is_error(&body) {
            body = self.secrets.mask(&String::from_utf8_lossy(&body)).into_bytes();
        }
        Ok(outcome(answer.status().as_u16(), has_error_header, body.into()))
    }
}

fn outcome(status: u16, has_error_header: bool, body: Bytes) -> Outcome {
    let said = || format!("the function's address answers {status}: {}", error_text(&body));
    match status {
        200..=299 if body.len() > ANSWER_BYTES_MAX => Outcome::Error(payload::too_large()),
        200..=299 if !has_error_header && !is_error(&body) => Outcome::Answer(body),
        200..=299 if body.starts_with(b"{") => Outcome::Error(body),
        200..=299 => Outcome::Error(payload::error("Runtime.Unknown", &error_text(&body))),
        _ if is_refusal(status) => Outcome::NotStarted(said()),
        _ => Outcome::Error(payload::error("Runtime.Unknown", &said())),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_the_function_did_is_its_error() {
        let meaning = |status, body: &'static str| match outcome(status, false, body.into()) {
            Outcome::Answer(_) => "answer".to_owned(),
            Outcome::Error(error) => error_text(&error),
            Outcome::NotStarted(_) | Outcome::Lost(_) => "not started".to_owned(),
        };
        assert_eq!(meaning(200, r#"{"errorMessage":"only a member"}"#), "answer");
        assert_eq!(meaning(200, r#"{"errorMessage":"no","errorType":"ValueError"}"#), "ValueError: no");
        assert_eq!(meaning(200, "Task timed out after 3.00 s"), "Runtime.Unknown: Task timed out after 3.00 s");
        assert_eq!(meaning(502, ""), "Runtime.Unknown: the function's address answers 502: no text");
        assert_eq!([400, 404, 429].map(|status| meaning(status, "")), ["not started"; 3]);
    }
}
