//! Calls a function behind AWS's Runtime Interface Emulator, or behind another server of Lambda's `Invoke`.
//!
//! Holds: only hosts that [`Outgoing`] allows are called. A status that says nothing about the event is no failure of the
//! function. No event is sent that the emulator would cut.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use reqwest::Url;
use thalweg_client::functions::Outcome;
use thalweg_egress::{
    Api, CallLimits, CallOutcome, Caller, CallerError, Meaning, NoReply, Outgoing, Reply, Request, SentSecrets,
};

use crate::payload::{self, error_text};

/// Where the emulator takes calls, whatever the function's name is.
const INVOKE_PATH: &str = "/2015-03-31/functions/function/invocations";
/// Most bytes of an event, as in Lambda. The emulator cuts a larger one, and reports nothing.
const EVENT_BYTES_MAX: usize = 6 * 1024 * 1024;
/// How long an address may take to show that a server is behind it.
const PROBE_TIMEOUT: Duration = Duration::from_secs(2);

/// The address of the calls. The one that a user gives needs no path.
fn call_url(given: &str) -> String {
    match Url::parse(given) {
        Ok(mut url) if url.path() == "/" => {
            url.set_path(INVOKE_PATH);
            url.into()
        }
        _ => given.to_owned(),
    }
}

/// A call that waits for the answer of the function.
fn request(event: Bytes) -> Request {
    let request = Request::new("application/json", event);
    request.header("X-Amz-Invocation-Type", "RequestResponse").header("X-Amz-Log-Type", "None")
}

/// Whether the function has thrown or timed out. The emulator answers 200 then, without Lambda's header.
pub fn has_failed(reply: &Reply) -> bool {
    reply.headers.contains_key("x-amz-function-error")
        || reply.body.starts_with(b"Task timed out")
        || payload::Thrown::of(&reply.body).is_some()
}

/// Why an event was not sent.
#[derive(Debug, thiserror::Error)]
pub enum NotSent {
    /// The event has so many bytes that the emulator would cut it.
    #[error(
        "event size {0} exceeds the emulator's maximum of {EVENT_BYTES_MAX} bytes: use `thalweg function run` for \
         larger events"
    )]
    TooLarge(usize),
    /// No server is behind the address.
    #[error("no server responds at the function's URL: start its emulator")]
    Down,
}

/// One address.
pub struct Emulator {
    caller: Caller,
    url: String,
    prober: reqwest::Client,
    /// Whether the last call has lost its connection.
    has_dropped: AtomicBool,
}

impl Emulator {
    /// Checks the address, and makes no connection yet.
    pub fn new(given: &str, limits: CallLimits, outgoing: &Outgoing) -> Result<Emulator, CallerError> {
        let caller = Caller::new(outgoing, call_url(given), limits, SentSecrets::new(given, None, None))?;
        let prober =
            outgoing.http_client(given, PROBE_TIMEOUT).map_err(|error| CallerError::Client(error.to_string()))?;
        Ok(Emulator { caller, url: call_url(given), prober, has_dropped: AtomicBool::new(false) })
    }

    /// Sends an event once, unless it cannot reach the function as it is.
    pub async fn send(&self, event: Bytes, timeout: Duration) -> Result<Result<Reply, NoReply>, NotSent> {
        if event.len() > EVENT_BYTES_MAX {
            return Err(NotSent::TooLarge(event.len()));
        }
        if self.has_dropped.load(Ordering::Relaxed) && self.is_down().await {
            return Err(NotSent::Down);
        }
        let replied = self.caller.post(request(event).timeout(timeout)).await;
        self.has_dropped.store(matches!(replied, Err(NoReply::Dropped(_))), Ordering::Relaxed);
        Ok(replied)
    }

    pub(crate) async fn call(&self, event: Bytes, timeout: Duration) -> Outcome {
        let replied = match self.send(event, timeout).await {
            Ok(replied) => replied,
            Err(error @ NotSent::TooLarge(_)) => {
                return Outcome::Error(payload::error("RequestTooLarge", &error.to_string()));
            }
            Err(error @ NotSent::Down) => return Outcome::NotStarted(error.to_string()),
        };
        match replied {
            Ok(reply) => outcome(reply),
            Err(NoReply::TimedOut(_)) => Outcome::Error(payload::timed_out(timeout)),
            Err(error @ NoReply::Unreachable(_)) => Outcome::NotStarted(error.told_of("the function")),
            Err(error @ NoReply::Dropped(_)) => {
                Outcome::Error(payload::error("Runtime.ExitError", &error.told_of("the function")))
            }
        }
    }

    /// A forwarded port, such as Docker's, drops every connection while its server is down. No event is at fault then.
    /// The probe has another path than calls, because the emulator invokes the function whatever the method is.
    async fn is_down(&self) -> bool {
        let Ok(root) = Url::parse(&self.url).and_then(|url| url.join("/")) else { return false };
        self.prober.get(root).send().await.is_err()
    }
}

fn outcome(reply: Reply) -> Outcome {
    let text = || error_text(reply.masked().as_bytes());
    let said = || format!("the function's URL returned {}: {}", reply.status, text());
    match Api::Function.meaning(CallOutcome::Status(reply.status)) {
        Meaning::Done if reply.is_cut => Outcome::Error(payload::too_large()),
        Meaning::Done if !has_failed(&reply) => Outcome::Answer(reply.body),
        Meaning::Done if reply.body.starts_with(b"{") => Outcome::Error(reply.masked().into()),
        Meaning::Done => Outcome::Error(payload::error("Runtime.Unknown", &text())),
        Meaning::Destination => Outcome::NotStarted(said()),
        Meaning::TooLarge | Meaning::Record => Outcome::Error(payload::error("Runtime.Unknown", &said())),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_needs_no_path() {
        assert_eq!(call_url("http://mail:8080"), "http://mail:8080/2015-03-31/functions/function/invocations");
    }

    #[test]
    fn only_what_the_function_did_is_its_error() {
        let meaning =
            |status, body: &'static str| match outcome(Reply { status, body: body.into(), ..Reply::default() }) {
                Outcome::Answer(_) => "answer".to_owned(),
                Outcome::Error(error) => error_text(&error),
                Outcome::NotStarted(_) | Outcome::Lost(_) => "not started".to_owned(),
            };
        assert_eq!(meaning(200, r#"{"errorMessage":"only a member"}"#), "answer");
        assert_eq!(meaning(200, r#"{"errorMessage":"no","errorType":"ValueError"}"#), "ValueError: no");
        assert_eq!(meaning(200, "Task timed out after 3.00 s"), "Runtime.Unknown: Task timed out after 3.00 s");
        assert_eq!(meaning(502, ""), "Runtime.Unknown: the function's URL returned 502: no error message");
        assert_eq!([400, 404, 429].map(|status| meaning(status, "")), ["not started"; 3]);
    }
}
