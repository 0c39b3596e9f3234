//! What the response of a receiver means for the records of its call. Pure.
//!
//! Holds: a status that says nothing about the records uses up no retry, so a receiver that is down or set up wrongly
//! makes no dead letters. An answer that cannot be understood never counts as a success.

use std::collections::HashMap;
use std::time::Duration;

use serde_json::Value;
use thalweg_client::UserRecord;
use thalweg_client::functions::Outcome;
use thalweg_egress::SentSecrets;
use thalweg_lambda::{emulator, error_text};
use thalweg_lanes::Answer;
use thalweg_types::visible;

use crate::definition::Protocol;
use crate::event::record_id;

/// Most bytes of a response that are read. Enough to name each record of the largest batch.
pub(crate) const BODY_BYTES_MAX: usize = 1024 * 1024;
/// Most bytes of a response that operators see.
const SHOWN_BYTES_MAX: usize = 300;
/// The longest pause that a receiver can ask for.
const RETRY_AFTER_MAX: Duration = Duration::from_secs(300);

/// What a receiver has answered.
#[derive(Debug, Default)]
pub(crate) struct Response {
    pub(crate) status: u16,
    /// The header `Retry-After`, if it has seconds.
    pub(crate) retry_after_secs: Option<u64>,
    /// Whether it has the header `X-Amz-Function-Error`.
    pub(crate) has_function_error: bool,
    /// Longer than [`BODY_BYTES_MAX`] if the rest was not read.
    pub(crate) body: Vec<u8>,
    /// What it may repeat, and operators must not see.
    pub(crate) secrets: SentSecrets,
}

impl Response {
    pub(crate) fn meaning(&self, protocol: Protocol, records: &[&UserRecord]) -> Answer {
        let said = || format!("the receiver answers {}: {}", self.status, self.shown());
        let is_refused = match protocol {
            Protocol::Webhook => matches!(self.status, 300..=399 | 401 | 403..=405 | 407 | 408 | 410 | 429 | 502..=504),
            Protocol::Function => emulator::is_refusal(self.status),
        };
        match self.status {
            200..=299 => self.meaning_of_body(protocol, records),
            _ if is_refused => {
                let pause = Duration::from_secs(self.retry_after_secs.unwrap_or(0)).min(RETRY_AFTER_MAX);
                Answer::Later { reason: said(), pause }
            }
            _ => Answer::Failed(said()),
        }
    }

    fn meaning_of_body(&self, protocol: Protocol, records: &[&UserRecord]) -> Answer {
        if self.body.len() > BODY_BYTES_MAX {
            return Answer::Failed(format!(
                "the answer has more than {BODY_BYTES_MAX} bytes: let the receiver answer less"
            ));
        }
        if protocol == Protocol::Function && (self.has_function_error || emulator::is_error(&self.body)) {
            return Answer::Failed(format!("the function has failed: {}", self.shown()));
        }
        self.meaning_of_items(records)
    }

    fn meaning_of_items(&self, records: &[&UserRecord]) -> Answer {
        let body: Value = serde_json::from_slice(&self.body).unwrap_or_default();
        let first = match &body["batchItemFailures"] {
            Value::Null => return Answer::Done,
            Value::Array(items) if items.is_empty() => return Answer::Done,
            Value::Array(items) => first_named(items, records),
            _ => None,
        };
        match first {
            Some(index) => Answer::FailedAt(index, "the receiver names the record in `batchItemFailures`".to_owned()),
            None => {
                Answer::Failed(format!("`batchItemFailures` names what is no record of the call: {}", self.shown()))
            }
        }
    }

    fn shown(&self) -> String {
        let text = self.secrets.mask(&String::from_utf8_lossy(&self.body));
        let start = &text[..text.floor_char_boundary(SHOWN_BYTES_MAX)];
        if start.trim().is_empty() { "no text".to_owned() } else { visible(start.trim()).to_string() }
    }
}

/// What the outcome of an invocation means for its records.
pub(crate) fn meaning_of_outcome(outcome: Outcome, records: &[&UserRecord]) -> Answer {
    match outcome {
        Outcome::Answer(body) => Response { body: body.into(), ..Response::default() }.meaning_of_items(records),
        Outcome::Error(error) => Answer::Failed(format!("the function has failed: {}", error_text(&error))),
        Outcome::NotStarted(reason) | Outcome::Lost(reason) => Answer::Later { reason, pause: Duration::ZERO },
    }
}

/// The index of the first record that the items name; `None` if one of them names no record.
fn first_named(items: &[Value], records: &[&UserRecord]) -> Option<usize> {
    // In reverse, so that a sequence number names the first of the records that share it.
    let names = records.iter().enumerate().rev();
    let names =
        names.flat_map(|(index, record)| [(record_id(record), index), (record.sequence_number.to_string(), index)]);
    let names: HashMap<String, usize> = names.collect();
    items.iter().try_fold(usize::MAX, |first, item| Some(first.min(*names.get(item["itemIdentifier"].as_str()?)?)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::event::tests::record;

    fn meaning(protocol: Protocol, status: u16, body: &str) -> &'static str {
        let records = [1, 2, 3].map(|index| record(index, b""));
        let body = body.replace("SECOND", &record_id(&records[1])).replace("THIRD", &record_id(&records[2]));
        match (Response { status, body: body.into(), ..Response::default() }).meaning(protocol, &records.each_ref()) {
            Answer::Done => "done",
            Answer::Later { .. } => "later",
            Answer::Failed(_) => "failed",
            Answer::FailedAt(1, _) => "from the second",
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn partial_answers_count_as_in_lambda() {
        for (body, expected) in [
            ("", "done"),
            ("null", "done"),
            ("ok", "done"),
            (r#"{"batchItemFailures":null}"#, "done"),
            (r#"{"batchItemFailures":[]}"#, "done"),
            (r#"{"batchItemFailures":[{"itemIdentifier":"THIRD"},{"itemIdentifier":"SECOND"}]}"#, "from the second"),
            (r#"{"batchItemFailures":[{"itemIdentifier":"SECOND"},{"itemIdentifier":"7"}]}"#, "failed"),
            (r#"{"batchItemFailures":[{"itemIdentifier":null}]}"#, "failed"),
            (r#"{"batchItemFailures":[{"id":"SECOND"}]}"#, "failed"),
            (r#"{"batchItemFailures":"SECOND"}"#, "failed"),
            (&" ".repeat(BODY_BYTES_MAX + 1), "failed"),
        ] {
            assert_eq!([Protocol::Webhook, Protocol::Function].map(|kind| meaning(kind, 200, body)), [expected; 2]);
        }
    }

    #[test]
    fn only_failures_of_the_handler_use_up_a_retry() {
        for (status, body, of_webhook, of_function) in [
            (200, r#"{"errorMessage":"no","errorType":"ValueError"}"#, "done", "failed"),
            (200, "Task timed out after 3.00 seconds", "done", "failed"),
            (302, "", "later", "later"),
            (400, "", "failed", "later"),
            (404, "", "later", "later"),
            (429, "", "later", "later"),
            (500, "", "failed", "failed"),
            (502, "", "later", "failed"),
        ] {
            let meanings = [Protocol::Webhook, Protocol::Function].map(|kind| meaning(kind, status, body));
            assert_eq!(meanings, [of_webhook, of_function], "{status} {body}");
        }
    }

    #[test]
    fn a_receiver_cannot_ask_for_a_pause_without_end() {
        let response = Response { status: 429, retry_after_secs: Some(u64::MAX), ..Response::default() };
        assert!(matches!(response.meaning(Protocol::Webhook, &[]), Answer::Later { pause: RETRY_AFTER_MAX, .. }));
    }
}
