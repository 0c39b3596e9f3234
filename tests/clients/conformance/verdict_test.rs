//! What [`judge`] accepts, and what it complains about.

use serde_json::{Value, json};

use super::*;

/// Five records of one key, in one shard.
fn produced() -> Produced {
    Produced { id: "p".to_owned(), keys: 1, records: 5, at: now() }
}

fn sequence_number(n: u64) -> String {
    SequenceNumber::new(UnixMillis(1_000), ShardId(0), 10 + n, 0, UnixMillis(1_000)).to_string()
}

fn written(n: u64) -> Event {
    Event::Written { id: "p".to_owned(), n, shard: 0, sequence_number: sequence_number(n) }
}

fn handled(n: u64, token: u64) -> Event {
    let (id, sequence_number) = ("w".to_owned(), sequence_number(n));
    Event::Handled {
        id,
        shard: 0,
        sequence_number,
        token,
        receive_count: 0,
        key: "p-0".to_owned(),
        data: format!("p {n}"),
    }
}

/// All records are written, and each process handles some of them: numbers with their tokens.
fn complaints(workers: &[&[(u64, u64)]], may_repeat: bool) -> String {
    complaints_with(workers, &Leeway { may_repeat, ..Leeway::default() })
}

fn complaints_with(workers: &[&[(u64, u64)]], leeway: &Leeway) -> String {
    let produced = produced();
    let note = |process, event| Noted { process, at: now(), event };
    let mut events: Vec<Noted> = (0..5).map(|n| note(0, written(n))).collect();
    for (process, records) in workers.iter().enumerate() {
        events.extend(records.iter().map(|(n, token)| note(process, handled(*n, *token))));
    }
    judge(&events, &[produced], &[], leeway).join("\n")
}

#[test]
fn records_that_are_handled_once_and_in_order_are_right() {
    assert_eq!(complaints(&[&[(0, 1), (1, 1), (2, 1), (3, 1), (4, 1)]], false), "");
}

#[test]
fn a_record_may_come_again_after_a_fault_only() {
    let workers: &[&[(u64, u64)]] = &[&[(0, 1), (1, 1), (2, 1)], &[(1, 2), (2, 2), (3, 2), (4, 2)]];
    assert_eq!(complaints(workers, true), "");
    assert!(complaints(workers, false).contains("delivered twice"));
}

#[test]
fn the_events_of_the_second_owner_may_arrive_first() {
    assert_eq!(complaints(&[&[(3, 2), (4, 2)], &[(0, 1), (1, 1), (2, 1)]], false), "");
}

#[test]
fn lost_and_reordered_records_and_falling_tokens_are_wrong() {
    assert!(complaints(&[&[(0, 1), (1, 1), (3, 1), (4, 1)]], true).contains("lost"));
    assert!(complaints(&[&[(0, 1), (1, 1), (2, 1), (3, 1)]], true).contains("4 of 5"));
    assert!(!complaints(&[&[(0, 1), (2, 1), (1, 1), (3, 1), (4, 1)]], true).is_empty());
    assert!(complaints(&[&[(0, 2), (1, 1), (2, 1), (3, 1), (4, 1)]], true).contains("fell from 2 to 1"));
}

#[test]
fn workers_that_handle_several_keys_at_a_time_keep_the_order_of_each() {
    let by_key = &Leeway { is_by_key: true, ..Leeway::default() };
    assert_eq!(complaints_with(&[&[(0, 1), (1, 1), (2, 1), (3, 1), (4, 1)]], by_key), "");
    let reordered = complaints_with(&[&[(0, 1), (2, 1), (1, 1), (3, 1), (4, 1)]], by_key);
    assert_eq!(reordered, "p 1 was handled after a later record of its key");

    let record = |key: &'static str, sequence_number: &'static str| Handled {
        process: 0,
        token: 1,
        key,
        data: "",
        shard: ShardId(0),
        sequence_number,
    };
    let mut handled = vec![record("a", "9"), record("b", "11"), record("a", "10")];
    assert_eq!(reordered_keys(&handled), Vec::<String>::new());
    sort_within_shards(&mut handled);
    assert_eq!(handled.iter().map(|record| record.sequence_number).collect::<Vec<_>>(), ["9", "10", "11"]);
}

/// Record 2 is handled under the tokens 1 and 2.
const REPEATING: &[&[(u64, u64)]] = &[&[(2, 2), (3, 2), (4, 2)], &[(0, 1), (1, 1), (2, 1)]];

/// A line of a node's log about the lease with token 1, unless `fields` say otherwise.
fn logged(message: &str, fields: &Value) -> String {
    let mut all = json!({"message": message, "stream": "s", "member": "one", "shard": 0, "token": 1});
    all.as_object_mut().unwrap().extend(fields.as_object().unwrap().clone());
    json!({"fields": all}).to_string()
}

/// Whether the play passes if a lease ended with these fields, and the nodes also logged the other messages.
fn passes(workers: &[&[(u64, u64)]], ended: &Value, others: &[&str]) -> bool {
    let mut lines = vec![logged("a lease ended", ended)];
    lines.extend(others.iter().map(|message| logged(message, &json!({}))));
    let leeway = Leeway { expiries: Expiries::of("s", &lines.join("\n")), ..Leeway::default() };
    complaints_with(workers, &leeway).is_empty()
}

#[test]
fn an_expired_lease_excuses_only_its_own_unacknowledged_records() {
    assert!(passes(REPEATING, &json!({"is_overdue": true, "acknowledged": sequence_number(1)}), &[]));
    assert!(!passes(REPEATING, &json!({"is_overdue": true, "acknowledged": sequence_number(2)}), &[]));
    assert!(!passes(REPEATING, &json!({"is_overdue": true, "token": 2}), &[]));
    assert!(!passes(REPEATING, &json!({"is_overdue": true, "shard": 1}), &[]));
    assert!(!passes(REPEATING, &json!({"is_overdue": true, "stream": "other"}), &[]));
    let within_one_lease: &[(u64, u64)] = &[(0, 1), (1, 1), (2, 1), (2, 1), (3, 1), (4, 1)];
    assert!(!passes(&[within_one_lease], &json!({"is_overdue": true}), &[]));
}

#[test]
fn a_lease_that_ends_without_a_timeout_excuses_nothing() {
    assert!(!passes(REPEATING, &json!({}), &["a lease timed out"]));
    assert!(!passes(REPEATING, &json!({"is_refused": true}), &[]));
    assert!(passes(REPEATING, &json!({"is_refused": true}), &["a lease timed out"]));
    assert!(!passes(REPEATING, &json!({"call_ended": true}), &["a worker joined"]));
    assert!(passes(REPEATING, &json!({"call_ended": true}), &["a worker joined"; 2]));
}
