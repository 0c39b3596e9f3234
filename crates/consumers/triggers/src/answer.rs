//! What the response of a receiver means for the records of its call. Pure.
//!
//! Holds: a status that says nothing about the records uses up no retry, so a receiver that is down or set up wrongly
//! makes no dead letters. An answer that cannot be understood never counts as a success.

use std::collections::HashMap;
use std::time::Duration;

use serde::Deserialize;
use thalweg_client::UserRecord;
use thalweg_client::functions::Outcome;
use thalweg_egress::{Api, CallOutcome, Meaning, NoReply, Reply};
use thalweg_formats::Json;
use thalweg_input::duration;
use thalweg_lambda::{emulator, error_text};
use thalweg_lanes::Answer;

use crate::definition::Protocol;
use crate::event::record_id;
use crate::misspelled;

/// Most bytes of a response that are read. Enough to name each record of the largest batch.
pub(crate) const BODY_BYTES_MAX: usize = 1024 * 1024;

/// The rest of an answer is passed over: as a value, it could take a hundred times its size.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Body<'a> {
    #[serde(borrow)]
    batch_item_failures: Option<Json<'a>>,
}

/// What the result of an HTTP call means for its records.
pub(crate) fn meaning_of_call(protocol: Protocol, result: &Result<Reply, NoReply>, records: &[&UserRecord]) -> Answer {
    let api = match protocol {
        Protocol::Webhook => Api::Webhook,
        Protocol::Function => Api::Function,
    };
    let reason = || match result {
        Ok(reply) => reply.told_of("the receiver"),
        Err(NoReply::TimedOut(waited)) => format!("the receiver did not respond within {}", duration::format(*waited)),
        Err(error) => error.told_of("the receiver"),
    };
    match (api.meaning(CallOutcome::of(result)), result) {
        (Meaning::Done, Ok(reply)) => meaning_of_body(protocol, reply, records),
        (Meaning::TooLarge, _) => Answer::TooLarge(reason()),
        (Meaning::Record, Err(NoReply::Dropped(_))) => Answer::Dropped(reason()),
        (Meaning::Record, Err(NoReply::TimedOut(_))) => Answer::TimedOut(reason()),
        // Not 400, which many receivers also return for every call while they have the wrong secret.
        (Meaning::Record, Ok(reply)) if reply.status == 422 => Answer::Invalid(reason()),
        (Meaning::Record, Ok(reply)) if is_from_proxy(reply) => {
            Answer::ProxyFailed { reason: reason(), pause: reply.retry_after() }
        }
        (Meaning::Record, _) => Answer::Failed(reason()),
        (Meaning::Destination, Ok(reply)) if matches!(reply.status, 408 | 504 | 524) => {
            Answer::ProxyTimedOut { reason: reason(), pause: reply.retry_after() }
        }
        (Meaning::Destination, Ok(reply)) if matches!(reply.status, 502 | 520) => {
            Answer::ProxyFailed { reason: reason(), pause: reply.retry_after() }
        }
        (Meaning::Destination, Ok(reply)) => Answer::Later { reason: reason(), pause: reply.retry_after() },
        (_, Err(_)) => Answer::Later { reason: reason(), pause: Duration::ZERO },
    }
}

/// The emulator's own 502 has JSON, or no body.
fn is_from_proxy(reply: &Reply) -> bool {
    reply.status == 502 && reply.body.first().is_some_and(|first| *first != b'{')
}

fn meaning_of_body(protocol: Protocol, reply: &Reply, records: &[&UserRecord]) -> Answer {
    if reply.is_cut {
        return Answer::Failed(format!(
            "the response exceeds the maximum of {BODY_BYTES_MAX} bytes: make the receiver return a smaller body"
        ));
    }
    if protocol == Protocol::Function && emulator::has_failed(reply) {
        return function_failure(&reply.shown());
    }
    meaning_of_items(reply, records)
}

fn function_failure(error: &str) -> Answer {
    let reason = format!("the function failed: {error}");
    // Lambda, its emulator and the nodes all use these words.
    if error.contains("Task timed out after") { Answer::TimedOut(reason) } else { Answer::Failed(reason) }
}

fn meaning_of_items(reply: &Reply, records: &[&UserRecord]) -> Answer {
    let body = reply.body.strip_prefix("\u{feff}".as_bytes()).unwrap_or(&reply.body[..]);
    let items = serde_json::from_slice::<Body<'_>>(body)
        .ok()
        .filter(|_| body.trim_ascii_start().starts_with(b"{"))
        .and_then(|body| body.batch_item_failures)
        .map(|items| (items.as_written().len() <= BODY_BYTES_MAX).then(|| items.elements()).flatten());
    let Some(items) = items.filter(|items| !items.as_ref().is_some_and(Vec::is_empty)) else {
        let form = r#"{"batchItemFailures":[{"itemIdentifier":"ID"}]}"#;
        return match misspelled::reports_failures(body) {
            true => {
                Answer::Failed(format!("the response reports failures, but not in the form {form}: {}", reply.shown()))
            }
            false => Answer::Done,
        };
    };
    match items.and_then(|items| first_named(&items, records)) {
        Some(index) => Answer::FailedAt(index, "the receiver listed the record in `batchItemFailures`".to_owned()),
        None => {
            Answer::Failed(format!("`batchItemFailures` lists an item that was not in the batch: {}", reply.shown()))
        }
    }
}

/// What the outcome of an invocation means for its records.
pub(crate) fn meaning_of_outcome(outcome: Outcome, records: &[&UserRecord]) -> Answer {
    match outcome {
        Outcome::Answer(body) => meaning_of_items(&Reply { body, ..Reply::default() }, records),
        Outcome::Error(error) => function_failure(&error_text(&error)),
        Outcome::NotStarted(reason) | Outcome::Lost(reason) => Answer::Later { reason, pause: Duration::ZERO },
    }
}

/// The index of the first record that the items name; `None` if one of them names no record.
fn first_named(items: &[Json<'_>], records: &[&UserRecord]) -> Option<usize> {
    // In reverse, so that a sequence number names the first of the records that share it.
    let names = records.iter().enumerate().rev();
    let names =
        names.flat_map(|(index, record)| [(record_id(record), index), (record.sequence_number.to_string(), index)]);
    let names: HashMap<String, usize> = names.collect();
    items.iter().try_fold(usize::MAX, |first, item| Some(first.min(*names.get(&*item.get("itemIdentifier")?.text()?)?)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::event::tests::record;

    fn meaning(protocol: Protocol, status: u16, body: &str) -> &'static str {
        let records = [1, 2, 3].map(|index| record(index, b""));
        let body = body.replace("SECOND", &record_id(&records[1])).replace("THIRD", &record_id(&records[2]));
        let reply = Reply { status, is_cut: body.len() > BODY_BYTES_MAX, body: body.into(), ..Reply::default() };
        match meaning_of_call(protocol, &Ok(reply), &records.each_ref()) {
            Answer::TooLarge(_) => "halved",
            Answer::Done => "done",
            Answer::Later { .. } | Answer::ProxyFailed { .. } => "later",
            Answer::ProxyTimedOut { .. } => "later and smaller",
            Answer::TimedOut(_) => "smaller",
            Answer::Invalid(_) => "invalid",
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
            ("[1]", "done"),
            (r#"{"BatchItemFailures":[]}"#, "done"),
            (r#"{"BatchItemFailures":[{"ItemIdentifier":"SECOND"}]}"#, "failed"),
            (r#""{\"batch_item_failures\":[{\"item_identifier\":\"SECOND\"}]}""#, "failed"),
            (r#"{"Ok":false,"BatchItemFailures":[{"ItemIdentifier":"SECOND"}]}"#, "failed"),
            (r#"{"batchItemFailures":[],"batch_item_failures":["SECOND"]}"#, "failed"),
            (r#"{"batchItemFailures":[],"batchItemFailures":[{"itemIdentifier":"SECOND"}]}"#, "failed"),
            (r#"{"it's":"\"","result":{"batchItemFailures" : [{"itemIdentifier":"SECOND"}]}}"#, "failed"),
            (r#"{"statusCode":200,"body":"{\"ok\":0,\"batchItemFailures\":[1]}"}"#, "failed"),
            (r#"{"failures":[{"why":"no","itemIdentifier":"SECOND"}]}"#, "failed"),
            ("{'ok': False, 'batchItemFailures': [{'itemIdentifier': 'SECOND'}]}", "failed"),
            ("\u{feff}{\"batchItemFailures\":[{\"itemIdentifier\":\"SECOND\"}]}", "from the second"),
            (r#"{"Ok":true,"BatchItemFailures":[ ],"done":[{"itemIdentifier":"SECOND"}]}"#, "done"),
            (r#"{"log":"no batchItemFailures: fine","data":"{\"batchItemFailures\":[1]}"}"#, "done"),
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
            (200, "Task timed out after 3.00 seconds", "done", "smaller"),
            (302, "", "later", "later"),
            (400, "", "failed", "later"),
            (404, "", "later", "later"),
            (413, "", "halved", "halved"),
            (422, "", "invalid", "invalid"),
            (429, "", "later", "later"),
            (500, "", "failed", "failed"),
            (502, "", "later", "failed"),
            (502, "<html>Bad Gateway</html>", "later", "later"),
            (504, "", "later and smaller", "later and smaller"),
        ] {
            let meanings = [Protocol::Webhook, Protocol::Function].map(|kind| meaning(kind, status, body));
            assert_eq!(meanings, [of_webhook, of_function], "{status} {body}");
        }
    }

    #[test]
    fn a_receiver_cannot_ask_for_a_pause_without_end() {
        let mut reply = Reply { status: 429, ..Reply::default() };
        reply.headers.insert("retry-after", u64::MAX.into());
        let answer = meaning_of_call(Protocol::Webhook, &Ok(reply), &[]);
        assert!(matches!(answer, Answer::Later { pause, .. } if pause == Duration::from_secs(300)));
    }
}
