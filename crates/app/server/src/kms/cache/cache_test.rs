//! The cache against a model of KMS, in simulated time.

use std::collections::BTreeSet;

use proptest::prelude::*;
use thalweg_types::{KeyName, KeyReference};

use super::*;

const RECHECK: Duration = Duration::from_secs(300);
const HOUR: Duration = Duration::from_secs(3_600);

/// KMS keys are numbers, and the first byte of a wrapped key is its KMS key.
struct World {
    cache: Cache,
    now: Instant,
    alias_target: u8,
    disabled: BTreeSet<u8>,
    is_down: bool,
    calls: usize,
}

fn wrapped(kms_key: u8, label: impl std::fmt::Display) -> Bytes {
    [&[kms_key], label.to_string().as_bytes()].concat().into()
}

impl World {
    fn new() -> World {
        let now = Instant::now();
        let cache = Cache::new(RECHECK, now);
        let mut world = World { cache, now, alias_target: 0, disabled: BTreeSet::new(), is_down: false, calls: 0 };
        world.advance(Duration::ZERO);
        world
    }

    fn answer(&self, call: &Call) -> Result<Fetched, KeyError> {
        let name = KeyName::default();
        let wrapped = match call {
            Call::Generate => wrapped(self.alias_target, format!("new-{}", self.calls)),
            Call::Recheck { wrapped, .. } | Call::Decrypt { wrapped } => wrapped.clone(),
        };
        if self.is_down {
            return Err(KeyError::Unreachable { name, reason: String::new() });
        }
        if self.disabled.contains(&wrapped[0]) {
            return Err(KeyError::Refused { name, exception: String::new(), reason: String::new() });
        }
        Ok(Fetched { key: Key::from_kms(name, &[7; 32], wrapped.clone())?, arn: wrapped[0].to_string(), wrapped })
    }

    /// Returns the number of calls during this time.
    fn advance(&mut self, time: Duration) -> usize {
        let end = self.now + time;
        let before = self.calls;
        while let (call, due) = self.cache.next_call()
            && due <= end
        {
            self.calls += 1;
            let answer = self.answer(&call);
            self.cache.record(&call, answer, due);
        }
        self.now = end;
        self.calls - before
    }

    fn write(&mut self) -> Result<KeyReference, FailureKind> {
        self.advance(Duration::ZERO);
        ready(self.cache.write_key(self.now))
    }

    fn read(&mut self, kms_key: u8, number: usize) -> Result<KeyReference, FailureKind> {
        self.cache.read_key(&wrapped(kms_key, number), self.now);
        self.advance(Duration::ZERO);
        ready(self.cache.read_key(&wrapped(kms_key, number), self.now))
    }

    fn failure(&self) -> Option<FailureKind> {
        self.cache.failure().map(KeyError::kind)
    }
}

fn ready(lookup: Lookup) -> Result<KeyReference, FailureKind> {
    let Lookup::Ready(result) = lookup else { panic!("the lookup has no result") };
    result.map(|key| key.reference().clone()).map_err(|error| error.kind())
}

#[test]
fn the_write_key_changes_daily() {
    let mut world = World::new();
    let first = world.write().unwrap();
    assert_eq!(world.advance(23 * HOUR), 23 * 12);
    assert_eq!(world.write().unwrap(), first);
    world.advance(HOUR);
    assert_ne!(world.write().unwrap(), first);
}

#[test]
fn concurrent_readers_share_one_call() {
    let mut world = World::new();
    for _ in 0..100 {
        assert!(matches!(world.cache.read_key(&wrapped(0, 1), world.now), Lookup::Pending { .. }));
    }
    assert_eq!(world.advance(Duration::ZERO), 1);
}

#[test]
fn a_year_of_keys_from_five_nodes_needs_bounded_memory_and_one_recheck() {
    let mut world = World::new();
    let writing = world.write();
    for number in 0..5 * 365 {
        world.advance(Duration::from_millis(1));
        world.read(0, number).unwrap();
    }
    assert_eq!(world.cache.keys.len(), KEYS_MAX);
    assert_eq!(world.write(), writing);
    assert_eq!(world.advance(RECHECK), 1);
    world.advance(DAY);
    assert_eq!(world.cache.keys.len(), 1);
}

#[test]
fn an_outage_of_days_keeps_the_keys_and_is_reported_and_backed_off() {
    let mut world = World::new();
    let writing = world.write();
    world.read(0, 1).unwrap();
    world.is_down = true;
    world.advance(2 * DAY);
    assert_eq!(world.advance(RETRIES.longest), 2, "one recheck, and one attempt to replace the write key");
    assert_eq!(world.failure(), Some(FailureKind::Unreachable));
    assert_eq!(world.write(), writing);
    world.read(0, 1).unwrap();
    assert_eq!(world.read(0, 2), Err(FailureKind::Unreachable));
}

#[test]
fn a_refusal_is_reported_without_traffic_and_an_outage_does_not_undo_it() {
    let mut world = World::new();
    world.disabled.insert(0);
    world.advance(RECHECK);
    assert_eq!(world.failure(), Some(FailureKind::Refused));
    world.is_down = true;
    world.advance(HOUR);
    assert!(world.write().is_err() && world.cache.keys.is_empty());
}

#[test]
fn a_refused_earlier_kms_key_affects_only_its_records_and_is_reported_while_they_are_requested() {
    let mut world = World::new();
    world.read(1, 1).unwrap();
    world.disabled.insert(1);
    world.advance(RECHECK);
    assert_eq!(world.read(1, 1), Err(FailureKind::Refused));
    assert!(world.write().is_ok() && world.read(0, 1).is_ok());
    assert_eq!(world.failure(), Some(FailureKind::Refused));
    world.advance(REQUEST_LIFETIME + RETRIES.longest);
    assert_eq!(world.failure(), None);
}

#[test]
fn readers_cannot_plan_calls_without_bound() {
    let mut world = World::new();
    for number in 0..2 * PLANNED_CALLS_MAX {
        world.cache.read_key(&wrapped(0, number), world.now);
    }
    assert_eq!(world.cache.plans.len(), PLANNED_CALLS_MAX);
}

proptest! {
    #[test]
    fn after_any_history_one_interval_aligns_the_cache_with_kms(
        steps in prop::collection::vec((0..7_u8, 0..3_u8, 0..400_u64), 0..40),
    ) {
        let mut world = World::new();
        for (action, kms_key, seconds) in steps {
            match action {
                0 => world.disabled.extend([kms_key]),
                1 => world.disabled.retain(|disabled| *disabled != kms_key),
                2 => world.is_down = !world.is_down,
                3 => {
                    world.alias_target = kms_key;
                    world.cache.retire_write_key();
                    world.cache.repeat_calls(world.now);
                }
                _ => {
                    world.cache.read_key(&wrapped(kms_key, seconds % 2), world.now);
                }
            }
            world.advance(Duration::from_secs(seconds));
        }
        world.is_down = false;
        world.advance(RECHECK);
        let is_writable = !world.disabled.contains(&world.alias_target);
        prop_assert_eq!(world.failure().is_none(), is_writable);
        prop_assert_eq!(world.write().is_ok(), is_writable);
        for kms_key in 0..3 {
            prop_assert_eq!(world.read(kms_key, 0).is_err(), world.disabled.contains(&kms_key));
        }
    }
}
