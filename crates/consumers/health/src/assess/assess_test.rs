//! Which state follows from which observation.

use ReaderState::*;
use proptest::prelude::*;

use super::*;

const MINUTE: u64 = 60_000;
const NOW: UnixMillis = UnixMillis(10_000 * MINUTE);

fn delivery() -> Observation {
    Observation { kind: ReaderKind::Delivery, name: "lake".to_owned(), gathers_ms: 5 * MINUTE, ..Default::default() }
}

fn states(seen: Observation) -> Vec<ReaderState> {
    assess(seen, NOW).conditions.iter().map(ReaderCondition::state).collect()
}

fn ago(records: u64, minutes: u64) -> Tally {
    Tally::new(records, NOW.minus_ms(minutes * MINUTE))
}

#[test]
fn a_delivery_that_gathers_records_is_not_late() {
    assert_eq!(assess(Observation { millis_behind: 5 * MINUTE, ..delivery() }, NOW).state(), Active);
    assert_eq!(states(Observation { millis_behind: 6 * MINUTE, ..delivery() }), [Late]);
}

#[test]
fn a_reader_that_compaction_overtakes_is_told_so_before_and_after() {
    let counts = ReaderCounts { expired: ago(3, 1), ..Default::default() };
    let seen = Observation { reads_uncompacted_tail: true, millis_to_loss: Some(MINUTE), counts, ..delivery() };
    assert_eq!(states(seen.clone()), [LostRecords, Expiring]);
    assert!(assess(seen, NOW).conditions.iter().all(|condition| condition.reason.contains("min.compaction.lag.ms")));
}

#[test]
fn refused_records_count_until_they_are_retried_or_an_hour_of_successes_has_passed() {
    let with = |done, refused, retried| {
        states(Observation { counts: ReaderCounts { done, refused, retried, ..Default::default() }, ..delivery() })
    };
    let none = Tally::default();
    assert_eq!(with(none, ago(53_131, 600), none), [Refusing]);
    assert_eq!(with(ago(9, 1), ago(3, 59), none), [Refusing]);
    assert_eq!(with(ago(9, 1), ago(3, 61), none), []);
    assert_eq!(with(none, ago(3, 5), ago(2, 1)), [Refusing]);
    assert_eq!(with(none, ago(3, 5), ago(3, 1)), []);
    assert_eq!(with(none, ago(3, 1), ago(7, 5)), [Refusing], "the retried ones were of a shard that has expired");
}

#[test]
fn a_paused_job_neither_fails_nor_is_late_and_yet_warns_before_its_records_expire() {
    let problem = Some("refused".to_owned());
    let paused =
        Observation { is_paused: true, problem, lacks_workers: true, millis_behind: 600 * MINUTE, ..delivery() };
    assert_eq!(assess(paused.clone(), NOW).reason(), "resume it with `thalweg deliver resume lake`");
    assert_eq!(states(Observation { millis_to_loss: Some(119 * MINUTE), ..paused }), [Expiring, Paused]);
}

#[test]
fn a_queue_needs_workers_only_if_records_wait() {
    let idle = Observation { kind: ReaderKind::Queue, lacks_workers: true, ..Observation::default() };
    assert_eq!(states(idle.clone()), []);
    assert_eq!(states(Observation { millis_behind: MINUTE, ..idle }), [NoWorkers, Late]);
}

proptest! {
    #[test]
    fn a_reader_is_active_only_if_nothing_is_wrong_or_unknown(flags in any::<[bool; 7]>(), only in 0usize..8) {
        // Half of the cases have at most one flag.
        let is = |flag: usize| if flags[0] { flag == only } else { flags[flag] };
        let text = |flag| is(flag).then(|| "why".to_owned());
        let seen = Observation {
            is_paused: is(0),
            is_held: is(1),
            unknown: text(2),
            problem: text(3),
            dead_letters_command: text(4),
            full_shards: is(5).into(),
            counts: ReaderCounts { expired: ago(is(6).into(), 1), ..ReaderCounts::default() },
            ..delivery()
        };
        let health = assess(seen, NOW);
        prop_assert_eq!(health.state() == Active, !(0..7).any(is));
        prop_assert_eq!(health.state() == Active, health.reason().is_empty());
    }
}

#[test]
fn a_job_that_cannot_be_resumed_says_why_in_place_of_the_command() {
    let restored = Observation { is_paused: true, obstacle: Some("set the whole address".to_owned()), ..delivery() };
    assert_eq!(assess(restored, NOW).reason(), "set the whole address");
}

#[test]
fn counts_without_the_answer_of_a_leader_are_partial() {
    assert!(!assess(delivery(), NOW).partial_counts);
    assert!(assess(Observation { unknown: Some("no leader".to_owned()), ..delivery() }, NOW).partial_counts);
}

#[test]
fn a_group_of_kafka_without_clients_names_their_setting() {
    let left = Observation { kind: ReaderKind::Group, is_kafka: true, lacks_workers: true, ..Observation::default() };
    let health = assess(Observation { millis_behind: 2 * MINUTE, ..left }, NOW);
    assert_eq!((health.state(), health.is_kafka), (NoWorkers, true));
    assert!(health.reason().contains("`group.id`"), "{}", health.reason());
}

#[test]
fn an_application_that_was_abandoned_before_the_upgrade_is_only_a_warning() {
    let idle = Observation { kind: ReaderKind::Kcl, lacks_workers: true, is_abandoned: true, ..Observation::default() };
    assert_eq!(states(idle.clone()), []);
    let behind = Observation { has_lost: true, millis_behind: 600 * MINUTE, millis_to_loss: Some(0), ..idle };
    assert_eq!(states(behind.clone()), [Abandoned]);
    assert_eq!(states(Observation { is_abandoned: false, ..behind }), [LostRecords, Expiring, NoWorkers, Late]);
}

#[test]
fn records_that_are_not_due_count_as_lag_but_make_no_reader_late() {
    let health = assess(Observation { millis_behind: 600 * MINUTE, overdue_ms: Some(0), ..delivery() }, NOW);
    assert_eq!((health.state(), health.millis_behind), (Active, 600 * MINUTE));
}
