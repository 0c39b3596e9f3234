//! The rules of the ledger, each with a history that keeps it and one that breaks it.

use super::Destination::{Bucket, Iceberg, KafkaGroup, Postgres, Queue};
use super::Violation::{Missing, Phantom, Repeated, ReusedOffset};
use super::*;

const END: Duration = Duration::MAX;

fn at(seconds: u64) -> Duration {
    Duration::from_secs(seconds)
}

/// A ledger whose records 0, 1, 2 and so on were acknowledged at these seconds.
fn acknowledged(stream: Stream, seconds: &[u64]) -> Ledger {
    let mut ledger = Ledger::default();
    for second in seconds {
        let id = ledger.send(stream, at(*second));
        ledger.answer(id, Outcome::Acknowledged(at(*second)));
    }
    ledger
}

#[test]
fn only_the_records_of_plain_streams_may_be_readable_in_a_backup() {
    assert_eq!(acknowledged(Stream::Signups, &[1, 2]).exposed(&[0, 1]), None);
    assert_eq!(acknowledged(Stream::Payments, &[1, 2]).exposed(&[1, 1]), Some(Violation::Exposed(vec![1])));
}

#[test]
fn an_acknowledged_record_is_missing_until_it_arrives_and_again_if_it_vanishes() {
    let mut ledger = acknowledged(Stream::Payments, &[1, 5]);
    assert_eq!(ledger.missing(Postgres, at(2)), Some(Missing(Postgres, vec![0])));
    assert_eq!(ledger.missing(Queue, END), None, "the queue reads another stream");
    ledger.observe(Postgres, &[0, 1], at(6));
    assert_eq!(ledger.missing(Postgres, END), None);
    ledger.observe(Postgres, &[1], at(7));
    assert_eq!(ledger.missing(Postgres, END), Some(Missing(Postgres, vec![0])));
}

#[test]
fn a_record_without_an_answer_may_arrive_and_a_refused_one_may_not() {
    let mut ledger = Ledger::default();
    let unknown = ledger.send(Stream::Payments, at(1));
    let refused = ledger.send(Stream::Payments, at(2));
    ledger.answer(refused, Outcome::Refused);
    assert_eq!(ledger.missing(Iceberg, END), None);
    ledger.observe(Iceberg, &[unknown, refused, 99], at(3));
    assert_eq!(ledger.excess(Iceberg), [Phantom(Iceberg, vec![refused, 99])]);
}

#[test]
fn a_rewind_releases_only_the_records_after_its_point() {
    let mut ledger = acknowledged(Stream::Payments, &[1, 5]);
    assert_eq!(ledger.rewind(at(3)), [1]);
    let later = ledger.send(Stream::Payments, at(9));
    ledger.answer(later, Outcome::Acknowledged(at(9)));
    assert_eq!(ledger.missing(Postgres, END), Some(Missing(Postgres, vec![0, later])));
    assert_eq!(ledger.rewind(at(3)), [later], "a second restore of the same backup");
}

#[test]
fn after_a_rewind_the_bucket_may_repeat_recent_records_and_tables_may_not() {
    let mut ledger = acknowledged(Stream::Payments, &[1, 2]);
    ledger.observe(Bucket, &[0], at(2));
    ledger.observe(Bucket, &[0, 1], at(4));
    ledger.rewind(at(3));
    ledger.observe(Bucket, &[0, 0, 1, 1], at(9));
    ledger.observe(Postgres, &[0, 1, 1], at(9));
    assert_eq!(ledger.excess(Bucket), [Repeated(Bucket, vec![0])]);
    assert_eq!(ledger.excess(Postgres), [Repeated(Postgres, vec![1])]);
}

#[test]
fn a_remainder_is_promised_again_once_in_its_stream_and_up_to_twice_in_tables() {
    let stream = Destination::Stream(Stream::Payments);
    let mut ledger = acknowledged(Stream::Payments, &[5]);
    let remainder = ledger.rewind(at(3));
    ledger.put_remainder(&remainder);
    assert_eq!(ledger.missing(stream, END), Some(Missing(stream, vec![0])));
    ledger.observe(stream, &[0, 0], at(9));
    ledger.observe(Postgres, &[0, 0], at(9));
    assert_eq!(ledger.excess(stream), [Repeated(stream, vec![0])]);
    assert_eq!(ledger.excess(Postgres), []);
}

#[test]
fn a_lost_object_excuses_only_its_own_records() {
    let stream = Destination::Stream(Stream::Clicks);
    let mut ledger = acknowledged(Stream::Clicks, &[1, 2, 3]);
    ledger.give_up(&[1]);
    ledger.observe(stream, &[2], at(9));
    assert_eq!(ledger.missing(stream, END), Some(Missing(stream, vec![0])));
}

#[test]
fn a_kafka_group_may_receive_a_record_again_but_no_other_record_at_its_offset() {
    let mut ledger = acknowledged(Stream::Events, &[1, 2]);
    ledger.receive_at_offset(0, 7, 0);
    ledger.receive_at_offset(0, 7, 0);
    assert_eq!(ledger.excess(KafkaGroup), []);
    ledger.receive_at_offset(0, 7, 1);
    assert_eq!(ledger.excess(KafkaGroup), [ReusedOffset(vec![1])]);
}

#[test]
fn ids_are_found_in_lines_in_quoted_json_and_between_binary_data() {
    let quoted = serde_json::json!({"data": payload(12)}).to_string();
    let bytes = [payload(3).as_bytes(), b"\n\xff\x00drill-x", quoted.as_bytes()].concat();
    assert_eq!(ids_in(&bytes), [3, 12]);
}

#[test]
fn a_compacted_topic_must_end_with_the_last_promised_record_of_each_key() {
    // Record 3 deletes the key of record 0, record 2 overwrites record 1, and record 4 has a key of its own.
    let mut ledger = acknowledged(Stream::Profiles, &[0, 1, 2, 3, 4]);
    for sound in [&[0, 1, 2, 3, 4][..], &[2, 3, 4], &[2, 4]] {
        assert_eq!(ledger.wrong_keys(sound, END), []);
        assert_eq!(ledger.count_compacted(sound, at(0), END), 5 - sound.len());
    }
    assert_eq!(ledger.wrong_keys(&[4], END), [Missing(Destination::Stream(Stream::Profiles), vec![2])]);
    assert_eq!(ledger.wrong_keys(&[0, 2, 4], END), [Violation::Outdated(vec![0])]);
    assert_eq!(ledger.wrong_keys(&[2, 1, 4], END), [Violation::Outdated(vec![1])]);
    ledger.rewind(at(1));
    assert_eq!(ledger.wrong_keys(&[0, 1], END), []);
}
