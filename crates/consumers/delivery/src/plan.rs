//! Which shards share the next objects. Pure.
//!
//! Holds: a shard with enough records for an object of its own waits for no other one, and no record waits longer than the
//! settings say while the destination takes objects. Quiet shards share an object, so that it is not small.

use std::collections::BTreeMap;
use std::time::Duration;

use thalweg_consumer_groups::WaitingRecords;
use thalweg_types::{SequenceNumber, ShardId, UnixMillis};
use tokio::time::Instant;

use crate::note::PARTS_MAX;

/// When an object is due.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Rules {
    /// How long a record may wait.
    pub(crate) every_ms: u64,
    /// Bytes of an object.
    pub(crate) size_bytes: u64,
    /// Records that arrived until then do not wait.
    pub(crate) flush_until: UnixMillis,
}

/// Since when the first waiting record of each shard is known, by the monotonic clock. The times of records alone would not do:
/// after a clock was ahead, they stay in the future until it gets there.
#[derive(Debug, Default)]
pub(crate) struct Noticed {
    /// The position of each shard in which records wait, and when they were first seen there.
    shards: BTreeMap<ShardId, (Option<SequenceNumber>, Instant)>,
}

impl Noticed {
    /// Notes what waits in a shard after `done`, and returns it with an arrival no later than when it was first seen.
    pub(crate) fn dated(
        &mut self,
        (shard, done): (ShardId, Option<SequenceNumber>),
        waiting: WaitingRecords,
        (now, instant): (UnixMillis, Instant),
    ) -> WaitingRecords {
        let known = self.shards.remove(&shard).filter(|(position, _)| *position == done);
        let Some(arrived) = waiting.oldest else { return waiting };
        let (_, since) = *self.shards.entry(shard).or_insert(known.unwrap_or((done, instant)));
        let noticed = now.minus_ms(instant.duration_since(since).as_millis() as u64);
        WaitingRecords { oldest: Some(arrived.min(noticed)), ..waiting }
    }

    /// Forgets the shards that the node does not hold.
    pub(crate) fn retain(&mut self, is_held: impl Fn(&ShardId) -> bool) {
        self.shards.retain(|shard, _| is_held(shard));
    }
}

/// An object that is due.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Due {
    /// The shards whose records it gets. The last one may have more than fit.
    pub(crate) shards: Vec<ShardId>,
    /// About how many bytes wait in them.
    pub(crate) bytes: u64,
}

/// The objects that are due now.
pub(crate) fn due(waiting: &BTreeMap<ShardId, WaitingRecords>, rules: &Rules, now: UnixMillis) -> Vec<Due> {
    let mut shards: Vec<(UnixMillis, ShardId, u64)> =
        waiting.iter().filter_map(|(shard, waiting)| Some((waiting.oldest?, *shard, waiting.bytes))).collect();
    shards.sort_unstable();
    let (busy, quiet): (Vec<_>, Vec<_>) = shards.into_iter().partition(|(_, _, bytes)| *bytes >= rules.size_bytes);
    let mut objects: Vec<Due> = busy.into_iter().map(|(_, shard, bytes)| Due { shards: vec![shard], bytes }).collect();
    let mut quiet = quiet.into_iter().peekable();
    while let Some(&(oldest, _, _)) = quiet.peek() {
        let mut shared = Due::default();
        while shared.bytes < rules.size_bytes
            && shared.shards.len() < PARTS_MAX
            && let Some((_, shard, bytes)) = quiet.next()
        {
            shared.shards.push(shard);
            shared.bytes += bytes;
        }
        if shared.bytes >= rules.size_bytes || oldest <= rules.flush_until || age_ms(oldest, now) >= rules.every_ms {
            objects.push(shared);
        }
    }
    objects
}

/// How long to wait until something may be due, if nothing is now.
pub(crate) fn pause(waiting: &BTreeMap<ShardId, WaitingRecords>, rules: &Rules, now: UnixMillis) -> Duration {
    /// How often shards are measured.
    const LOOK_MS: std::ops::RangeInclusive<u64> = 200..=10_000;
    let look = (rules.every_ms / 10).clamp(*LOOK_MS.start(), *LOOK_MS.end());
    let oldest = waiting.values().filter_map(|waiting| waiting.oldest).min();
    let left = oldest.map(|oldest| rules.every_ms.saturating_sub(age_ms(oldest, now)));
    Duration::from_millis(left.map_or(look, |left| left.clamp(*LOOK_MS.start(), look)))
}

fn age_ms(arrived: UnixMillis, now: UnixMillis) -> u64 {
    now.0.saturating_sub(arrived.0)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use proptest::prelude::*;

    use super::*;

    fn waiting(shards: &[(u64, u64)]) -> BTreeMap<ShardId, WaitingRecords> {
        let waits = |(bytes, arrived): &(u64, u64)| WaitingRecords {
            bytes: *bytes,
            oldest: (*bytes > 0).then_some(UnixMillis(*arrived)),
        };
        (0..).map(ShardId).zip(shards.iter().map(waits)).collect()
    }

    fn rules() -> Rules {
        Rules { every_ms: 1_000, size_bytes: 100, flush_until: UnixMillis(0) }
    }

    fn objects(shards: &[(u64, u64)], now: u64) -> Vec<Vec<u32>> {
        let due = due(&waiting(shards), &rules(), UnixMillis(now));
        due.into_iter().map(|object| object.shards.into_iter().map(|shard| shard.0).collect()).collect()
    }

    #[test]
    fn quiet_shards_share_an_object_when_the_oldest_record_has_waited_long_enough() {
        assert_eq!(objects(&[(10, 500), (0, 0), (20, 100)], 1_099), Vec::<Vec<u32>>::new());
        assert_eq!(objects(&[(10, 500), (0, 0), (20, 100)], 1_100), [[2, 0]]);
    }

    #[test]
    fn what_is_left_after_a_full_object_makes_no_small_one() {
        assert_eq!(objects(&[(20, 503), (60, 500), (50, 501)], 504), [[1, 2]]);
    }

    #[test]
    fn a_busy_shard_has_objects_of_its_own() {
        assert_eq!(objects(&[(100, 500), (10, 500)], 501), [[0]]);
        assert_eq!(objects(&[(100, 500), (10, 500)], 1_500), [[0], [1]]);
    }

    #[test]
    fn a_record_from_a_clock_that_was_ahead_waits_no_longer_than_others() {
        let (mut noticed, start) = (Noticed::default(), Instant::now());
        let mut is_due = |after_ms: u64| {
            let (now, future) = (UnixMillis(5_000 + after_ms), waiting(&[(1, 900_000)])[&ShardId(0)]);
            let dated = noticed.dated((ShardId(0), None), future, (now, start + Duration::from_millis(after_ms)));
            !due(&[(ShardId(0), dated)].into(), &rules(), now).is_empty()
        };
        assert_eq!([0, 999, 1_000].map(&mut is_due), [false, false, true]);
    }

    #[test]
    fn nothing_waits_after_a_flush() {
        let rules = Rules { flush_until: UnixMillis(500), ..rules() };
        assert_eq!(due(&waiting(&[(1, 500)]), &rules, UnixMillis(501)).len(), 1);
        assert_eq!(due(&waiting(&[(1, 501)]), &rules, UnixMillis(501)).len(), 0);
    }

    proptest! {
        #[test]
        fn each_shard_with_records_is_in_one_object_when_all_are_due(
            shards in prop::collection::vec((0u64..150, 1u64..10), 0..500),
        ) {
            let objects = objects(&shards, 5_000);
            let all: Vec<u32> = objects.iter().flatten().copied().collect();
            let unique: BTreeSet<u32> = all.iter().copied().collect();
            let busy = (0u32..).zip(&shards).filter(|(_, (bytes, _))| *bytes > 0).map(|(shard, _)| shard);
            prop_assert_eq!(all.len(), unique.len());
            prop_assert_eq!(unique, busy.collect::<BTreeSet<u32>>());
            prop_assert!(objects.iter().all(|object| object.len() <= PARTS_MAX));
        }
    }
}
