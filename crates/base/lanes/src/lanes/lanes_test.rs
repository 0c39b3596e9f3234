//! Single rules of the core, each as a story. A record is its own position.

use super::*;
use crate::{Cause, Work};

type Numbers = Lanes<u8, u8, u32, u32>;

fn secs(seconds: u64) -> Duration {
    Duration::from_secs(seconds)
}

fn rules(batch_records: usize) -> Rules {
    Rules { batch_records, pause_min: secs(1), pause_max: secs(4), ..Rules::default() }
}

fn add(lanes: &mut Numbers, (lane, source): (u8, u8), records: impl IntoIterator<Item = u32>) {
    for record in records {
        lanes.add(Incoming { lane, source, position: record, bytes: 10, age: secs(0), record }, secs(0));
    }
}

fn with(rules: Rules, records: u32) -> Numbers {
    let mut lanes = Lanes::new(rules);
    add(&mut lanes, (0, 0), 1..=records);
    lanes
}

fn batch(lanes: &mut Numbers, now: u64) -> Vec<u32> {
    match lanes.start(secs(now)).map(|task| task.work) {
        Some(Work::Handle(records)) => records,
        None => Vec::new(),
        Some(other) => panic!("{other:?}"),
    }
}

fn letters(lanes: &mut Numbers, now: u64) -> Vec<(u32, Cause, u32)> {
    let Some(Work::GiveUp(letters)) = lanes.start(secs(now)).map(|task| task.work) else { panic!("no letters") };
    letters.into_iter().map(|letter| (letter.record, letter.cause, letter.attempts)).collect()
}

fn finish(lanes: &mut Numbers, answer: Answer, now: u64) -> Option<u32> {
    lanes.finish(&0, answer, secs(now)).position.map(|(_, position)| position)
}

fn failed() -> Answer {
    Answer::Failed("no".to_owned())
}

fn later(seconds: u64) -> Answer {
    Answer::Later { reason: "down".to_owned(), pause: secs(seconds) }
}

#[test]
fn a_batch_goes_out_when_it_is_full_or_its_first_record_has_waited_for_the_window() {
    let mut lanes = with(Rules { window: secs(5), ..rules(3) }, 4);
    assert_eq!(batch(&mut lanes, 0), [1, 2, 3]);
    assert_eq!(finish(&mut lanes, Answer::Done, 1), Some(3));
    assert_eq!((batch(&mut lanes, 4), lanes.due_at()), (vec![], Some(secs(5))));
    assert_eq!(batch(&mut lanes, 5), [4]);
    assert_eq!(batch(&mut with(Rules { window: secs(5), batch_bytes: 25, ..rules(9) }, 4), 0), [1, 2]);
    assert_eq!(batch(&mut with(Rules { batch_bytes: 1, ..rules(9) }, 4), 0), [1], "a large record comes alone");
}

#[test]
fn a_retry_has_the_same_records_and_waits_longer_each_time() {
    let (mut lanes, mut now) = (with(Rules { blame: Blame::Batch, ..rules(9) }, 2), 0);
    for (more, pause) in (3..).zip([1, 2, 4, 4]) {
        assert_eq!(batch(&mut lanes, now), [1, 2]);
        add(&mut lanes, (0, 0), [more]);
        finish(&mut lanes, failed(), now);
        now += pause;
        assert_eq!(lanes.due_at(), Some(secs(now)));
    }
}

#[test]
fn a_handler_that_is_down_uses_up_no_retry_and_gets_the_pause_that_it_asks_for() {
    let mut lanes = with(Rules { retries: Some(0), ..rules(9) }, 2);
    for now in [0, 60, 120] {
        assert_eq!(batch(&mut lanes, now), [1, 2]);
        finish(&mut lanes, later(60), now);
        assert_eq!(lanes.due_at(), Some(secs(now + 60)));
    }
}

#[test]
fn halving_gives_up_only_the_failing_record() {
    let mut lanes = with(Rules { retries: Some(0), ..rules(4) }, 4);
    for (records, answer) in [(&[1, 2, 3, 4][..], failed()), (&[1, 2], Answer::Done), (&[3, 4], failed())] {
        assert_eq!(batch(&mut lanes, 0), records);
        finish(&mut lanes, answer, 0);
    }
    assert_eq!(batch(&mut lanes, 0), [3]);
    assert!(lanes.finish(&0, failed(), secs(0)).gives_up);
    assert_eq!(letters(&mut lanes, 0), [(3, Cause::Failed, 1)]);
    assert_eq!(finish(&mut lanes, later(0), 0), None, "the letter is not written");
    assert_eq!(letters(&mut lanes, 1), [(3, Cause::Failed, 1)]);
    assert_eq!(finish(&mut lanes, Answer::Done, 1), Some(3));
    assert_eq!(batch(&mut lanes, 1), [4]);
}

#[test]
fn a_partial_answer_moves_the_position_and_blames_one_record() {
    let mut lanes = with(Rules { retries: Some(1), blame: Blame::Named, ..rules(4) }, 4);
    batch(&mut lanes, 0);
    assert_eq!(finish(&mut lanes, Answer::FailedAt(2, "no".to_owned()), 0), Some(2));
    assert_eq!(batch(&mut lanes, 1), [3, 4]);
    finish(&mut lanes, Answer::FailedAt(0, "no".to_owned()), 1);
    assert_eq!(letters(&mut lanes, 1), [(3, Cause::Failed, 2)]);
    finish(&mut lanes, Answer::Done, 1);
    assert_eq!(batch(&mut lanes, 1), [4]);
}

#[test]
fn a_record_that_gets_too_old_during_a_pause_is_given_up_at_once() {
    let mut lanes = with(Rules { age_max: Some(secs(10)), ..rules(9) }, 1);
    batch(&mut lanes, 0);
    finish(&mut lanes, later(60), 0);
    lanes.add(Incoming { lane: 0, source: 0, position: 2, bytes: 1, age: secs(0), record: 2 }, secs(9));
    assert_eq!(letters(&mut lanes, 10), [(1, Cause::TooOld, 0)]);
    finish(&mut lanes, Answer::Done, 10);
    assert_eq!(lanes.due_at(), Some(secs(19)), "the handler's pause goes on");
}

#[test]
fn a_failure_in_a_pipeline_counts_only_when_its_record_was_out_alone() {
    let mut lanes = with(Rules { retries: Some(0), pipeline: 2, ..rules(1) }, 4);
    assert_eq!([0; 3].map(|now| batch(&mut lanes, now)), [vec![1], vec![2], vec![]]);
    finish(&mut lanes, failed(), 0);
    assert_eq!([0; 2].map(|now| batch(&mut lanes, now)), [vec![1], vec![]]);
    finish(&mut lanes, Answer::Done, 0);
    assert_eq!([0; 2].map(|now| batch(&mut lanes, now)), [vec![2], vec![]]);
    finish(&mut lanes, failed(), 0);
    assert_eq!(letters(&mut lanes, 0), [(2, Cause::Failed, 1)]);
    finish(&mut lanes, Answer::Done, 0);
    assert_eq!([0; 2].map(|now| batch(&mut lanes, now)), [vec![3], vec![4]]);
}

#[test]
fn records_of_a_lost_lease_are_left_out_and_come_again_with_the_next() {
    let mut lanes = Numbers::new(rules(1));
    [(0, 1), (1, 2), (2, 3)].into_iter().for_each(|(lane, record)| add(&mut lanes, (lane, 1), [record]));
    add(&mut lanes, (1, 2), [2]);
    assert_eq!([0; 3].map(|now| batch(&mut lanes, now)), [[1], [2], [3]]);
    lanes.abandon(&1);
    assert_eq!(lanes.finish(&2, Answer::Done, secs(0)).position, None);
    assert_eq!(lanes.finish(&0, Answer::Done, secs(0)).position, Some((1, 1)), "not past the abandoned one");
    assert_eq!(lanes.start(secs(0)).map(|task| task.source), Some(2));
    assert_eq!(lanes.finish(&1, Answer::Done, secs(0)).position, Some((2, 2)));
    assert_eq!(lanes.positions.entries(), 0);
}

#[test]
fn a_batch_that_is_too_large_is_halved_at_once_and_without_a_retry() {
    let mut lanes = with(Rules { retries: Some(0), ..rules(4) }, 4);
    for records in [&[1, 2, 3, 4][..], &[1, 2], &[1]] {
        assert_eq!(batch(&mut lanes, 0), records);
        finish(&mut lanes, Answer::TooLarge("413".to_owned()), 0);
    }
    assert_eq!(letters(&mut lanes, 0), [(1, Cause::Failed, 1)]);
    finish(&mut lanes, Answer::Done, 0);
    assert_eq!(batch(&mut lanes, 0), [2]);
}

#[test]
fn after_a_batch_that_was_too_large_the_next_ones_are_smaller_for_a_while() {
    let mut lanes = with(rules(4), 12);
    batch(&mut lanes, 0);
    finish(&mut lanes, Answer::TooLarge("413".to_owned()), 0);
    for (now, size) in [(0, 2), (0, 2), (599, 2), (600, 4)] {
        assert_eq!(batch(&mut lanes, now).len(), size);
        finish(&mut lanes, Answer::Done, now);
    }
}

#[test]
fn a_record_at_which_the_handler_goes_away_twice_is_singled_out() {
    let mut lanes = with(Rules { retries: Some(0), ..rules(2) }, 2);
    let dropped = || Answer::Dropped("lost".to_owned());
    for (now, records, answer) in
        [(0, &[1, 2][..], dropped()), (1, &[1, 2], dropped()), (1, &[1], Answer::Done), (1, &[2], dropped())]
    {
        assert_eq!(batch(&mut lanes, now), records);
        finish(&mut lanes, answer, now);
    }
    assert_eq!(letters(&mut lanes, 1), [(2, Cause::Failed, 1)]);
}

#[test]
fn probes_try_later_records_in_order_and_finish_none() {
    let mut lanes = with(Rules { retries: Some(0), ..rules(1) }, 4);
    for (now, record) in [(0, 1), (0, 2), (1, 1), (1, 3), (1, 4), (3, 1), (3, 2)] {
        assert_eq!([batch(&mut lanes, now), batch(&mut lanes, now)], [vec![record], vec![]]);
        finish(&mut lanes, Answer::Doubtful { reason: "500".to_owned(), probes: true }, now);
    }
    assert_eq!((batch(&mut lanes, 3), finish(&mut lanes, Answer::Done, 3)), (vec![3], None));
    for record in 1..=4 {
        assert_eq!((batch(&mut lanes, 3), finish(&mut lanes, Answer::Done, 3)), (vec![record], Some(record)));
    }
}

#[test]
fn a_named_record_is_tried_alone_before_it_is_given_up() {
    for retries in [0, 1] {
        let mut lanes = with(Rules { retries: Some(retries), ..rules(4) }, 4);
        batch(&mut lanes, 0);
        assert_eq!(finish(&mut lanes, Answer::FailedAt(1, "no".to_owned()), 0), Some(1));
        assert_eq!(batch(&mut lanes, 1), [2]);
        finish(&mut lanes, Answer::FailedAt(0, "no".to_owned()), 1);
        assert_eq!(letters(&mut lanes, 1), [(2, Cause::Failed, retries + 1)]);
    }
}

/// The sizes of the next `N` batches for a handler that needs `record_ms` per record. A call ends with `late` after 30 s.
fn sizes<const N: usize>(lanes: &mut Numbers, now: &mut u64, record_ms: u64, late: &Answer) -> [usize; N] {
    [(); N].map(|()| {
        let count = batch(lanes, *now).len();
        let took = Duration::from_millis(count as u64 * record_ms).min(secs(30));
        let answer = if took == secs(30) { late.clone() } else { Answer::Done };
        lanes.note_duration(&0, &answer, took, secs(*now));
        finish(lanes, answer, *now);
        *now += 30;
        count
    })
}

#[test]
fn after_a_timeout_batches_stay_small_until_calls_are_quick_again() {
    for late in [Answer::TimedOut(String::new()), Answer::ProxyTimedOut { reason: String::new(), pause: secs(0) }] {
        let mut lanes = with(Rules { retries: Some(0), ..rules(100) }, 1_000);
        let mut now = 0;
        assert_eq!(sizes(&mut lanes, &mut now, 500, &late), [100, 25, 25, 25, 25, 25, 25]);
        assert_eq!(sizes(&mut lanes, &mut now, 10, &late), [25, 50, 100, 100]);
    }
}

#[test]
fn a_larger_batch_is_tried_after_an_hour_of_slow_calls() {
    let mut lanes = with(rules(100), 1_000);
    let late = Answer::TimedOut(String::new());
    sizes::<5>(&mut lanes, &mut 0, 500, &late);
    assert_eq!(sizes(&mut lanes, &mut 3_600, 500, &late), [25, 50, 50]);
}

#[test]
fn with_the_rules_of_lambda_a_batch_that_times_out_is_given_up_whole() {
    let mut lanes = with(Rules { retries: Some(1), blame: Blame::Batch, ..rules(100) }, 150);
    assert_eq!(sizes(&mut lanes, &mut 0, 500, &Answer::TimedOut(String::new())), [100, 100]);
    assert_eq!(letters(&mut lanes, 60).len(), 100);
}

#[test]
fn a_batch_is_halved_during_an_outage_too_so_that_its_good_records_end_the_outage() {
    let mut lanes = with(rules(4), 4);
    batch(&mut lanes, 0);
    finish(&mut lanes, Answer::Doubtful { reason: "500".to_owned(), probes: false }, 0);
    assert_eq!(batch(&mut lanes, 0), [1, 2]);
}

/// Sends 20 records through a proxy, whose errors take `took` seconds. `fails` receives the records, the number of the call
/// and the time. Returns the records that the handler has accepted, and the dead letters.
fn through_proxy(took: u64, mut fails: impl FnMut(&[u32], u64, u64) -> bool) -> (Vec<u32>, Vec<u32>) {
    let mut lanes = with(Rules { retries: Some(0), ..rules(8) }, 20);
    let mut accepted = Vec::new();
    let mut dead = Vec::new();
    let mut now = 0;
    for call in 0..10_000 {
        let Some(due) = lanes.due_at() else { return (accepted, dead) };
        now = due.as_secs().max(now);
        let mut answer = Answer::Done;
        match lanes.start(secs(now)).unwrap().work {
            Work::Handle(records) if fails(&records, call, now) => {
                now += took;
                answer = Answer::ProxyFailed { reason: "502".to_owned(), pause: secs(0) };
            }
            Work::Handle(records) => accepted.extend(records),
            Work::GiveUp(letters) => dead.extend(letters.iter().map(|letter| letter.record)),
        }
        finish(&mut lanes, answer, now);
    }
    panic!("the lane is blocked after {accepted:?}");
}

#[test]
fn records_for_which_a_proxy_always_fails_are_the_only_dead_letters() {
    for bad in [&[1][..], &[8], &[3, 4, 5, 19]] {
        for took in [0, 60] {
            let (accepted, dead) = through_proxy(took, |records, _, _| records.iter().any(|one| bad.contains(one)));
            assert_eq!(dead, bad);
            assert!((1..=20).all(|record| accepted.contains(&record) != bad.contains(&record)));
        }
    }
}

#[test]
fn a_record_after_which_the_handler_has_to_restart_is_the_only_dead_letter() {
    for bad in [1, 5] {
        let mut up_at = 0;
        let (_, dead) = through_proxy(0, |records, _, now| {
            if now >= up_at && records.contains(&bad) {
                up_at = now + 3;
            }
            now < up_at
        });
        assert_eq!(dead, [bad]);
    }
}

#[test]
fn after_an_outage_behind_a_proxy_each_record_arrives_once_and_in_order() {
    for (took, until) in [(0, 3), (0, 3_600), (10, 280)] {
        assert_eq!(through_proxy(took, |_, _, now| now < until), (Vec::from_iter(1..=20), vec![]));
    }
}

#[test]
fn a_flapping_handler_behind_a_proxy_causes_no_dead_letters() {
    for period in 2..=10 {
        for pattern in 1..1_u64 << period {
            let (_, dead) =
                through_proxy(0, |_, call, _| call < 20 || (call < 500 && (pattern >> (call % period)) & 1 == 0));
            assert!(dead.is_empty(), "{pattern:b} of {period} calls");
        }
    }
}
