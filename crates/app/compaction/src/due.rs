//! When a shard needs a round, and which records the round may include.
//!
//! Holds: `now` is a time that has certainly been reached, so a clock that jumps ahead makes nothing due early.

use thalweg_catalog::{CompactionPolicy, ReplicaSpec};
use thalweg_types::{TombstoneMark, UnixMillis};

use crate::Options;
use crate::sightings::Sightings;

pub(crate) const HOUR_MS: u64 = 3_600_000;
/// A record of this age starts a round, however little was written.
const QUIET_MS: u64 = 24 * HOUR_MS;
/// Rewriting so few bytes costs next to nothing, so they do not count for `min.cleanable.dirty.ratio`.
const FREE_BASE_BYTES: u64 = 1 << 20;
/// How often within its retention period a base is rewritten only to remove expired records.
const EXPIRIES_PER_RETENTION: u64 = 8;

/// The settings of a shard at one time.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Terms {
    pub(crate) options: Options,
    pub(crate) policy: CompactionPolicy,
    pub(crate) now: UnixMillis,
    /// Records that arrived earlier are removed, even the last one of a key.
    pub(crate) expired_until: UnixMillis,
    pub(crate) seen: Sightings,
    retention_ms: u64,
}

/// What a shard contains.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Contents {
    pub(crate) base: Option<BaseContents>,
    /// When its oldest uncompacted record arrived.
    pub(crate) oldest_uncompacted: Option<UnixMillis>,
    /// About how many uncompacted bytes precede the cutoff.
    pub(crate) uncompacted_bytes: u64,
    /// When it replaced its parents, if one of them still exists.
    pub(crate) parents_closed_at: Option<UnixMillis>,
    /// Whether one of those has records with offsets.
    pub(crate) has_topic_parent: bool,
    /// Whether a delivery is loading the base. Its table may have rows from an earlier base, which only tombstones remove.
    pub(crate) is_being_loaded: bool,
}

/// What the current base contains.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct BaseContents {
    pub(crate) bytes: u64,
    pub(crate) closed_at: UnixMillis,
    pub(crate) oldest: Option<UnixMillis>,
    pub(crate) mark: Option<TombstoneMark>,
    /// Whether DeleteRecords has hidden some of its records.
    pub(crate) has_deleted: bool,
}

impl Terms {
    /// `None` unless the shard belongs to a compacted topic and accepts writes.
    pub(crate) fn of(spec: &ReplicaSpec, options: Options, now: UnixMillis, seen: Sightings) -> Option<Terms> {
        Some(Terms {
            options,
            policy: spec.compaction.filter(|_| spec.writable && spec.seal.is_none() && spec.topic.is_some())?,
            now,
            seen,
            expired_until: spec.expired_until(now).max(spec.dropped_until.unwrap_or_default()),
            retention_ms: u64::from(spec.retention_hours) * HOUR_MS,
        })
    }

    pub(crate) fn has_passed(&self, ms: u64, since: UnixMillis) -> bool {
        since.0.saturating_add(ms) <= self.now.0 || self.seen.has_aged(ms, since)
    }

    /// A round includes the records that arrived before this time, unless a reader holds them.
    pub(crate) fn cutoff(&self) -> UnixMillis {
        self.now.minus_ms(self.policy.window_ms(self.retention_ms, self.options.window_ms()))
    }

    /// The cutoff for a reader whose oldest unhandled record arrived at `unhandled`.
    pub(crate) fn held_cutoff(&self, unhandled: UnixMillis, hold_ms: u64) -> UnixMillis {
        unhandled.clamp(self.cutoff().minus_ms(hold_ms), self.cutoff())
    }

    /// Whether the tombstones before the mark may be removed.
    pub(crate) fn is_mark_due(&self, shard: &Contents) -> bool {
        let mark = shard.base.and_then(|base| base.mark).filter(|_| !shard.has_topic_parent && !shard.is_being_loaded);
        mark.is_some_and(|mark| self.has_passed(self.policy.tombstone_retention_ms, mark.set_at))
    }

    /// Whether a new round up to `cutoff` is worth its cost.
    pub(crate) fn is_due(&self, shard: &Contents, cutoff: UnixMillis) -> bool {
        match (shard.base, shard.parents_closed_at) {
            // The first round includes all records of the ancestors. Their readers hold the ancestors themselves.
            (None, Some(closed_at)) => closed_at < self.cutoff(),
            (None, None) => self.is_dirty(shard, cutoff),
            (Some(base), _) => {
                self.has_passed(self.options.window_ms(), base.closed_at)
                    && (self.is_dirty(shard, cutoff) || self.is_mark_due(shard) || self.needs_expiry(base))
            }
        }
    }

    fn is_dirty(&self, shard: &Contents, cutoff: UnixMillis) -> bool {
        let Some(oldest) = shard.oldest_uncompacted.filter(|oldest| *oldest < cutoff) else { return false };
        let base_bytes = shard.base.map_or(0, |base| base.bytes.saturating_sub(FREE_BASE_BYTES));
        let bytes = shard.uncompacted_bytes.max(1);
        let is_enough = bytes >= self.options.min_bytes || self.has_passed(self.policy.segment_ms, oldest);
        // With a long lag or hold, every record is a day old before a round may include it.
        let is_quiet = self.has_passed(QUIET_MS, shard.base.map_or(oldest, |base| base.closed_at.max(oldest)));
        (is_enough && self.policy.is_dirty_enough(bytes, base_bytes))
            || self.has_passed(self.policy.max_lag_ms, oldest)
            || is_quiet
    }

    fn needs_expiry(&self, base: BaseContents) -> bool {
        let interval_ms = (self.retention_ms / EXPIRIES_PER_RETENTION).min(self.policy.segment_ms).min(QUIET_MS);
        let has_expired = base.oldest.is_some_and(|oldest| oldest < self.expired_until);
        (has_expired || base.has_deleted) && self.has_passed(interval_ms, base.closed_at)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const START: UnixMillis = UnixMillis(1_800_000_000_000);
    const MINUTE_MS: u64 = 60_000;

    fn terms(policy: CompactionPolicy, minutes: u64) -> Terms {
        let now = UnixMillis(START.0 + minutes * MINUTE_MS);
        let retention_ms = if policy.deletes { 24 * HOUR_MS } else { u64::MAX };
        let seen = Sightings::default();
        Terms {
            options: Options::default(),
            policy,
            now,
            seen,
            expired_until: now.minus_ms(retention_ms),
            retention_ms,
        }
    }

    /// The first minute at which a round is due, within a week.
    fn due_after(policy: CompactionPolicy, shard: Contents) -> Option<u64> {
        (0..7 * 1_440).find(|minutes| terms(policy, *minutes).is_due(&shard, terms(policy, *minutes).cutoff()))
    }

    fn base(mib: u64) -> BaseContents {
        BaseContents { bytes: mib << 20, closed_at: START, oldest: Some(START), ..BaseContents::default() }
    }

    fn written(mib: u64, base_mib: u64) -> Contents {
        let base = Some(base(base_mib));
        Contents { base, oldest_uncompacted: Some(START), uncompacted_bytes: mib << 20, ..Contents::default() }
    }

    #[test]
    fn bytes_or_age_start_a_round_but_never_within_the_window() {
        let usual = CompactionPolicy::default();
        assert_eq!(due_after(usual, written(100, 100)), Some(16));
        assert_eq!(due_after(usual, written(20, 100)), Some(1_440));
        assert_eq!(due_after(usual, written(1, 0)), Some(1_440));
        assert_eq!(due_after(CompactionPolicy { dirty_ratio_permille: 10, ..usual }, written(20, 100)), Some(16));
        assert_eq!(due_after(CompactionPolicy { segment_ms: 100, ..usual }, written(1, 0)), Some(16));
        assert_eq!(due_after(CompactionPolicy { segment_ms: 100, ..usual }, written(1, 100)), Some(1_440));
        assert_eq!(due_after(CompactionPolicy { max_lag_ms: HOUR_MS, ..usual }, written(1, 100)), Some(60));
        assert_eq!(due_after(CompactionPolicy { min_lag_ms: HOUR_MS, ..usual }, written(100, 0)), Some(61));
    }

    #[test]
    fn an_idle_shard_has_rounds_only_for_ancestors_tombstones_and_expiry() {
        let usual = CompactionPolicy::default();
        let idle = Contents { base: Some(base(1)), ..Contents::default() };
        assert_eq!([due_after(usual, idle), due_after(usual, Contents::default())], [None, None]);
        assert_eq!(due_after(CompactionPolicy { deletes: true, ..usual }, idle), Some(1_441));
        assert_eq!(due_after(usual, Contents { parents_closed_at: Some(START), ..Contents::default() }), Some(16));
        let mark = Some(TombstoneMark { arrived: START, set_at: START });
        let marked = Contents { base: Some(BaseContents { mark, ..base(1) }), ..idle };
        assert_eq!(due_after(usual, marked), Some(1_440));
        assert_eq!(due_after(usual, Contents { has_topic_parent: true, ..marked }), None);
        assert_eq!(due_after(usual, Contents { is_being_loaded: true, ..marked }), None);
    }

    #[tokio::test(start_paused = true)]
    async fn a_base_from_a_clock_that_was_ahead_delays_neither_rounds_nor_tombstones() {
        let ahead = UnixMillis(START.0 + 9 * QUIET_MS);
        let mark = Some(TombstoneMark { arrived: START, set_at: ahead });
        let shard = Contents { base: Some(BaseContents { closed_at: ahead, mark, ..base(1) }), ..written(100, 1) };
        let closing = thalweg_types::BaseClosing { at: ahead, mark, ..Default::default() };
        let mut seen = Sightings::default();
        for minute in 0..=1_440 {
            seen = seen.with(&closing);
            let terms = Terms { seen, ..terms(CompactionPolicy::default(), 60 + minute) };
            assert_eq!(terms.is_due(&shard, terms.cutoff()), minute >= 15);
            assert_eq!(terms.is_mark_due(&shard), minute == 1_440);
            tokio::time::advance(std::time::Duration::from_secs(60)).await;
        }
    }

    proptest! {
        #[test]
        fn a_cutoff_respects_the_window_the_lag_and_a_hold(
            min_lag_ms in prop_oneof![0..QUIET_MS, Just(i64::MAX as u64)],
            unhandled_ms in 0..3 * QUIET_MS,
        ) {
            let terms = terms(CompactionPolicy { min_lag_ms, ..CompactionPolicy::default() }, 0);
            let unhandled = START.minus_ms(unhandled_ms);
            let cutoff = terms.held_cutoff(unhandled, QUIET_MS);
            prop_assert!(cutoff <= START.minus_ms(min_lag_ms.max(15 * MINUTE_MS)));
            prop_assert!(cutoff <= unhandled || unhandled_ms > QUIET_MS);
        }
    }
}
