//! Handmade events of a tiered shard, each of which must be reported as exactly its anomaly.

use std::ops::Range;

use thalweg_checker::AnomalyKind::{self, Back, Lost, Retention};
use thalweg_checker::{ObjectState, ShardPart, TierEvent, check_expired_objects, check_tiering};
use thalweg_types::{ShardId, StreamId};

const SHARD: (StreamId, ShardId) = (StreamId(1), ShardId(0));

fn part(indexes: Range<u64>) -> ShardPart {
    ShardPart { shard: SHARD, indexes }
}

fn stored_as(indexes: Range<u64>, state: ObjectState) -> TierEvent {
    TierEvent::Stored { name: format!("{indexes:?}"), part: part(indexes), state }
}

fn stored(indexes: Range<u64>) -> TierEvent {
    stored_as(indexes, ObjectState::Intact)
}

fn deleted(indexes: Range<u64>) -> TierEvent {
    TierEvent::Deleted { name: format!("{indexes:?}") }
}

fn applied(replica: u64, horizon: u64, local_first: u64) -> TierEvent {
    TierEvent::Applied { replica, cold: part(horizon..local_first) }
}

fn named(indexes: Range<u64>, listed_from: u64) -> TierEvent {
    TierEvent::Named { backup: "b".to_owned(), part: part(indexes), listed_from }
}

/// The indexes 1 to 19 are tiered in two objects at the times 0 to 2. These events follow at the times 3, 4 and so on.
fn after_two_objects(events: &[TierEvent]) -> Vec<(u64, TierEvent)> {
    (0..).zip([stored(1..10), stored(10..20), applied(0, 1, 20)].into_iter().chain(events.iter().cloned())).collect()
}

fn kinds(events: &[TierEvent]) -> Vec<AnomalyKind> {
    check_tiering(&after_two_objects(events), 1).kinds()
}

#[test]
fn overlapping_objects_leftovers_and_lagging_replicas_are_fine() {
    let leftover = stored_as(20..40, ObjectState::Damaged);
    assert_eq!(kinds(&[leftover, stored(20..25), stored(20..30), applied(0, 1, 30), applied(1, 1, 10)]), []);
    assert_eq!(kinds(&[applied(0, 12, 20), deleted(1..10), applied(1, 1, 20)]), []);
    assert_eq!(kinds(&[applied(0, 50, 50), stored(50..60), applied(0, 50, 60)]), []);
}

#[test]
fn a_cut_needs_intact_objects_from_the_horizon_on() {
    assert_eq!(kinds(&[applied(0, 1, 30)]), [Lost]);
    assert_eq!(kinds(&[applied(0, 1, 30), stored(20..30)]), [Lost]);
    assert_eq!(kinds(&[stored(21..30), applied(0, 1, 30)]), [Lost]);
    assert_eq!(kinds(&[stored_as(20..30, ObjectState::Damaged), applied(0, 1, 30)]), [Lost]);
    assert_eq!(kinds(&[stored_as(10..20, ObjectState::Damaged)]), [Lost]);
}

#[test]
fn the_borders_of_a_replica_are_in_order_and_only_rise() {
    assert_eq!(kinds(&[applied(0, 1, 10)]), [Back]);
    assert_eq!(kinds(&[applied(0, 5, 20), applied(0, 4, 20)]), [Back]);
    assert_eq!(kinds(&[applied(0, 21, 20)]), [Back]);
}

#[test]
fn an_object_stays_while_a_part_of_it_is_readable() {
    assert_eq!(kinds(&[applied(0, 9, 20), deleted(1..10)]), [Lost, Retention]);
    assert_eq!(kinds(&[stored(20..30), deleted(20..30)]), [Retention]);
    assert_eq!(kinds(&[stored_as(20..30, ObjectState::Foreign), deleted(20..30)]), []);
    assert_eq!(kinds(&[TierEvent::Removed { shard: SHARD }, deleted(10..20)]), []);
}

#[test]
fn an_expired_object_stays_for_the_delay() {
    let events = after_two_objects(&[applied(0, 10, 20), applied(0, 11, 20), deleted(1..10)]);
    assert_eq!([2, 3].map(|delay| check_tiering(&events, delay).kinds()), [vec![], vec![Retention]]);
}

#[test]
fn an_object_stays_while_a_backup_names_it() {
    let backup_deleted = TierEvent::BackupDeleted { backup: "b".to_owned() };
    assert_eq!(kinds(&[named(9..20, 3), applied(0, 20, 20), deleted(1..10)]), [Retention]);
    assert_eq!(kinds(&[named(10..20, 3), applied(0, 20, 20), deleted(1..10)]), []);
    assert_eq!(kinds(&[named(1..20, 5), applied(0, 20, 20), deleted(1..10)]), []);
    assert_eq!(kinds(&[named(1..20, 3), applied(0, 20, 20), backup_deleted, deleted(1..10)]), []);
}

#[test]
fn an_expired_object_is_left_only_for_a_backup() {
    let left = |events: &[TierEvent], by| check_expired_objects(&after_two_objects(events), by).anomalies.len();
    assert_eq!([2, 3].map(|by| left(&[applied(0, 15, 20)], by)), [0, 1]);
    assert_eq!(left(&[applied(0, 15, 20), deleted(1..10)], 9), 0);
    assert_eq!(left(&[TierEvent::Removed { shard: SHARD }], 9), 2);
    assert_eq!(left(&[named(1..10, 3), applied(0, 20, 20)], 9), 1);
}
