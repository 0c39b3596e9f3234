//! The plan that a seed stands for.

use std::collections::BTreeSet;

use thalweg_simulation::extras::{
    COMPACTION_SEEDS, ENCRYPTION_SEEDS, FIRST_SEED, IDENTITY_SEED, KAFKA_SEEDS, LATER_SEED, OPERATOR_SEED,
    REBUILD_SEEDS, RESERVE_SEED, TOPIC_CHANGE_SEEDS,
};
use thalweg_simulation::faults::FaultKind;
use thalweg_simulation::{Plan, Request, progress};

fn request(seed: u64) -> Request {
    Request { seed, ..Request::default() }
}

/// `count` seeds of each range, because higher seeds have more kinds.
fn of_every_age(count: u64) -> impl Iterator<Item = u64> {
    [1, FIRST_SEED, LATER_SEED, IDENTITY_SEED, OPERATOR_SEED, progress::SEEDS.start, REBUILD_SEEDS.start]
        .into_iter()
        .flat_map(move |first| first..first + count)
}

#[test]
fn leaving_events_out_changes_no_other() {
    for seed in of_every_age(200) {
        let whole = Plan::of(&request(seed));
        let without: BTreeSet<u32> = whole.events.iter().map(|event| event.id).filter(|id| id % 3 == 0).collect();
        let fewer = Plan::of(&Request { without: without.clone(), ..request(seed) });
        let expected: Vec<_> = whole.events.iter().filter(|event| !without.contains(&event.id)).copied().collect();
        assert_eq!(fewer.events, expected);
        let kept = Plan::of(&Request { keep: Some(without.clone()), ..request(seed) });
        assert!(kept.events.iter().all(|event| without.contains(&event.id)));
        assert_eq!(kept.events.len(), without.len());
    }
}

#[test]
fn a_shorter_run_has_the_same_beginning() {
    for seed in of_every_age(200) {
        let (long, short) = (Plan::of(&request(seed)), Plan::of(&Request { seconds: Some(20), ..request(seed) }));
        assert_eq!(long.events[..short.events.len()], short.events[..]);
    }
}

#[test]
fn only_the_highest_seeds_vary_the_reserve_of_disk_space() {
    let reserves = |first: u64| -> BTreeSet<u64> {
        let tunings = (first..first + 100).map(|seed| Plan::of(&request(seed)).tuning);
        tunings.map(|tuning| tuning.reserve_bytes / tuning.reserve_bytes_min()).collect()
    };
    assert_eq!(reserves(RESERVE_SEED - 100), BTreeSet::from([1]));
    assert_eq!(reserves(RESERVE_SEED), BTreeSet::from([0, 1, 4, 64]));
}

#[test]
fn only_the_later_seeds_with_kafka_change_their_topic() {
    for (first, changes_topic) in [(KAFKA_SEEDS.start, false), (TOPIC_CHANGE_SEEDS.start, true)] {
        for seed in first..first + 50 {
            let extras = Plan::of(&request(seed)).extras;
            assert_eq!((extras.has_kafka, extras.changes_topic), (true, changes_topic));
            assert!(extras.failover.is_none() && extras.tiering.is_none() && extras.delivery.is_none());
        }
    }
}

#[test]
fn only_the_compaction_seeds_have_a_compacted_topic_and_a_node_misses_its_tombstones() {
    assert!(Plan::of(&request(COMPACTION_SEEDS.start - 1)).extras.compaction.is_none());
    for seed in COMPACTION_SEEDS.take(50) {
        let plan = Plan::of(&request(seed));
        let retention_ms = plan.extras.compaction.unwrap().tombstone_retention_ms;
        let mut absences = plan.events.iter().filter(|event| matches!(event.kind, FaultKind::Kill | FaultKind::Halves));
        assert!(absences.any(|event| event.for_ms > 2 * retention_ms));
    }
}

#[test]
fn only_the_encryption_seeds_encrypt_and_each_workload_does_so_from_the_start_and_midway() {
    for seed in [ENCRYPTION_SEEDS.start - 1, ENCRYPTION_SEEDS.end] {
        assert!(Plan::of(&request(seed)).extras.encryption.is_none());
    }
    let mut combinations = BTreeSet::new();
    for seed in ENCRYPTION_SEEDS.take(100) {
        let Plan { extras, events, .. } = Plan::of(&Request { seconds: Some(70), ..request(seed) });
        let encryption = extras.encryption.unwrap();
        for at_ms in encryption.rotations_at_ms {
            assert!(events.iter().any(|event| event.at_ms.abs_diff(at_ms) < 2_000));
        }
        let workloads = [extras.backs_up, extras.failover.is_some(), extras.changes_topic, extras.compaction.is_some()];
        assert_eq!(workloads, [0, 1, 2, 3].map(|turn| seed % 4 == turn));
        combinations.insert((workloads, encryption.starts_at_ms.is_some()));
    }
    assert_eq!(combinations.len(), 8);
}

#[test]
fn only_the_rebuild_seeds_trim_during_faults_and_the_odd_ones_have_kafka() {
    for seed in [REBUILD_SEEDS.start - 1, REBUILD_SEEDS.end] {
        assert!(!Plan::of(&request(seed)).extras.rebuilds);
    }
    for seed in REBUILD_SEEDS.take(50) {
        let extras = Plan::of(&request(seed)).extras;
        assert!(extras.rebuilds && extras.has_zones && extras.plain_producers > 0);
        assert_eq!(extras.has_kafka, seed % 2 == 1);
    }
}

#[test]
fn the_progress_seeds_have_one_fault_at_a_time_and_each_kind_with_three_and_five_nodes() {
    let mut combinations = BTreeSet::new();
    for seed in progress::SEEDS.take(2 * progress::KINDS.len()) {
        let Plan { nodes, events, extras, .. } = Plan::of(&request(seed));
        assert!(extras.checks_progress);
        assert!(events.windows(2).all(|pair| pair[0].at_ms + pair[0].for_ms < pair[1].at_ms));
        combinations.insert((events[0].kind, nodes));
    }
    assert_eq!(combinations, progress::KINDS.into_iter().flat_map(|kind| [(kind, 3), (kind, 5)]).collect());
}

#[test]
fn every_kind_comes_and_has_a_name_of_its_own() {
    let kinds: BTreeSet<FaultKind> =
        of_every_age(300).flat_map(|seed| Plan::of(&request(seed)).events).map(|event| event.kind).collect();
    assert_eq!(kinds.len(), FaultKind::ALL.len());
    for kind in FaultKind::ALL {
        assert_eq!(FaultKind::named(&kind.name()), Some(kind));
    }
}
