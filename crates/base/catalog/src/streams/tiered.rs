//! What the catalog records about the tiered records of a stream: lost objects, and a lower retention that can be undone.
//!
//! Holds: an abandoned object stays recorded, unchanged, until its records have expired, so readers skip exactly those records.

use std::fmt;
use std::ops::Range;

use serde::{Deserialize, Serialize};
use thalweg_types::{ShardId, UnixMillis};

use crate::Stream;
use crate::utc::Utc;

/// The tiering state of one stream. It stays empty below feature level 5.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct StreamTiering {
    /// Set if the stream may have tiered objects although it no longer has `keep_local_secs`.
    pub was_tiered: bool,
    /// Set after the retention was lowered.
    pub grace: Option<RetentionGrace>,
    /// Sorted by shard and log index. They do not overlap.
    pub lost: Vec<LostObject>,
}

/// The period in which a lower retention only hides records, so that raising it again brings them back.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RetentionGrace {
    /// The retention before it was lowered.
    pub previous_hours: u32,
    /// When the period ends. `None` until the cluster has a time on which its nodes agree.
    pub until: Option<UnixMillis>,
}

/// A tiered object that is missing or damaged. Adjacent missing objects cannot be told apart, and count as one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LostObject {
    /// Its shard.
    pub shard: ShardId,
    /// The first log index that cannot be read.
    pub first_index: u64,
    /// The log index after its last batch.
    pub next_index: u64,
    /// The last part of its name. Only the beginning is known of a missing object's name, which then ends in `*`.
    pub name: String,
    /// What is wrong with it, such as "is missing".
    pub problem: String,
    /// The byte at which damage was found, so that a later check can start there.
    pub damaged_at: u64,
    /// The number of its records.
    pub records: u64,
    /// Its size.
    pub bytes: u64,
    /// If false, `records` and `bytes` are upper bounds.
    pub is_exact: bool,
    /// None of its records arrived before this time; 0 if that is unknown.
    pub after: UnixMillis,
    /// None of its records arrived after this time.
    pub until: UnixMillis,
    /// Whether an operator has given it up. Readers then skip it; otherwise they stop there.
    pub is_abandoned: bool,
}

/// A change of [`StreamTiering`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum TieredStreamChange {
    /// The stream has tiered objects.
    HasObjects,
    /// Records a lost object, or abandons it. It replaces overlapping entries, unless one of them is abandoned.
    Lose(Box<LostObject>),
    /// A lost object that was not abandoned is readable again.
    Repaired {
        /// Its shard.
        shard: ShardId,
        /// The log index after its last batch.
        next_index: u64,
    },
    /// Forgets the lost objects whose records have all expired.
    Expired {
        /// Their shard.
        shard: ShardId,
        /// The log index below which the shard has deleted all records.
        horizon: u64,
    },
}

impl RetentionGrace {
    /// Whether the period has not ended.
    pub fn runs_at(&self, now: UnixMillis) -> bool {
        self.until.is_none_or(|until| now < until)
    }
}

impl Default for LostObject {
    fn default() -> LostObject {
        LostObject {
            shard: ShardId(0),
            first_index: 0,
            next_index: 0,
            name: String::new(),
            problem: String::new(),
            damaged_at: 0,
            records: 0,
            bytes: 0,
            is_exact: false,
            after: UnixMillis(0),
            until: UnixMillis(0),
            is_abandoned: false,
        }
    }
}

impl LostObject {
    /// The log indexes that cannot be read.
    pub fn indexes(&self) -> Range<u64> {
        self.first_index..self.next_index
    }

    /// Whether it covers one of these log indexes of a shard.
    pub fn overlaps(&self, shard: ShardId, indexes: &Range<u64>) -> bool {
        self.shard == shard && self.first_index < indexes.end && indexes.start < self.next_index
    }
}

impl fmt::Display for LostObject {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let bound = if self.is_exact { "" } else { "up to " };
        let plural = if self.records == 1 { "" } else { "s" };
        write!(f, "{bound}{} record{plural} of {} that arrived ", self.records, self.shard)?;
        match self.after {
            UnixMillis(0) => write!(f, "no later than {}", Utc(self.until)),
            after => write!(f, "between {} and {}", Utc(after), Utc(self.until)),
        }
    }
}

impl StreamTiering {
    /// The maximum number of abandoned objects of a stream.
    pub const ABANDONED_MAX: usize = 1_000;
    /// The maximum number of its other lost objects that are recorded. The others are found again when there is space.
    pub const REPORTED_MAX: usize = 16;

    pub(crate) fn is_default(&self) -> bool {
        *self == StreamTiering::default()
    }

    /// The abandoned objects of a shard, by log index.
    pub fn gaps(&self, shard: ShardId) -> impl Iterator<Item = &LostObject> {
        self.lost.iter().filter(move |lost| lost.is_abandoned && lost.shard == shard)
    }

    /// Whether another lost object of this kind can be recorded.
    pub fn has_space(&self, is_abandoned: bool) -> bool {
        let max = if is_abandoned { Self::ABANDONED_MAX } else { Self::REPORTED_MAX };
        self.lost.iter().filter(|lost| lost.is_abandoned == is_abandoned).count() < max
    }

    /// The state after a change.
    pub(crate) fn after(&self, change: &TieredStreamChange) -> StreamTiering {
        let mut next = self.clone();
        match change {
            TieredStreamChange::HasObjects => next.was_tiered = true,
            TieredStreamChange::Lose(new) => {
                let overlaps = |lost: &LostObject| lost.overlaps(new.shard, &new.indexes());
                next.lost.retain(|lost| lost.is_abandoned || !overlaps(lost));
                if new.indexes().is_empty() || next.lost.iter().any(overlaps) || !next.has_space(new.is_abandoned) {
                    return self.clone();
                }
                next.lost.push((**new).clone());
                next.lost.sort_by_key(|lost| (lost.shard, lost.first_index));
            }
            TieredStreamChange::Repaired { shard, next_index } => {
                next.lost.retain(|lost| lost.is_abandoned || (lost.shard, lost.next_index) != (*shard, *next_index));
            }
            TieredStreamChange::Expired { shard, horizon } => {
                next.lost.retain(|lost| lost.shard != *shard || lost.next_index > *horizon);
            }
        }
        next
    }
}

impl Stream {
    /// Whether the stream tiers its records, or may have tiered objects from earlier.
    pub fn is_tiered(&self) -> bool {
        self.settings.keep_local_secs.is_some() || self.tiering.was_tiered
    }

    /// Changes the retention of a tiered stream. What a lower retention hides can be brought back for `grace_secs`.
    /// `now` is 0 if the nodes have not agreed on the time.
    pub(crate) fn retain_with_grace(&mut self, hours: u32, grace_secs: u64, now: UnixMillis) {
        let running = self.tiering.grace.filter(|grace| grace.runs_at(now));
        let previous_hours = running.map_or(self.retention_hours, |grace| grace.previous_hours);
        self.end_retention_of(previous_hours, now);
        let until = (now > UnixMillis(0)).then(|| UnixMillis(now.0.saturating_add(grace_secs * 1_000)));
        self.tiering.grace = match hours < self.retention_hours {
            true => Some(RetentionGrace { previous_hours, until }),
            false => running.filter(|_| hours < previous_hours),
        };
        self.retention_hours = hours;
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn any_change() -> impl Strategy<Value = TieredStreamChange> {
        let lose = |(shard, first_index, length, is_abandoned): (u32, u64, u64, bool)| {
            let next_index = first_index + length;
            let lost =
                LostObject { shard: ShardId(shard), first_index, next_index, is_abandoned, ..Default::default() };
            TieredStreamChange::Lose(Box::new(lost))
        };
        prop_oneof![
            4 => (0..2_u32, 0..60_u64, 0..8_u64, any::<bool>()).prop_map(lose),
            1 => (0..60_u64).prop_map(|next_index| TieredStreamChange::Repaired { shard: ShardId(0), next_index }),
            1 => (0..30_u64).prop_map(|horizon| TieredStreamChange::Expired { shard: ShardId(0), horizon }),
        ]
    }

    proptest! {
        #[test]
        fn lost_objects_never_overlap_and_a_gap_stays_until_it_expires(changes in prop::collection::vec(any_change(), 0..60)) {
            let mut state = StreamTiering::default();
            for change in changes {
                let next = state.after(&change);
                let horizon = if let TieredStreamChange::Expired { horizon, .. } = change { horizon } else { 0 };
                prop_assert!(state.gaps(ShardId(0)).all(|gap| next.lost.contains(gap) == (gap.next_index > horizon)));
                let is_before = |a: &LostObject, b: &LostObject| (a.shard, a.next_index) <= (b.shard, b.first_index);
                prop_assert!(next.lost.windows(2).all(|pair| is_before(&pair[0], &pair[1])));
                prop_assert!(next.lost.iter().filter(|lost| !lost.is_abandoned).count() <= StreamTiering::REPORTED_MAX);
                state = next;
            }
        }
    }

    #[test]
    fn a_lost_object_states_its_records_shard_and_time() {
        let (after, until) = (UnixMillis(1_709_251_199_999), UnixMillis(1_798_761_600_001));
        let lost = LostObject { records: 100, is_exact: true, after, until, ..LostObject::default() };
        assert_eq!(
            lost.to_string(),
            "100 records of shardId-000000000000 that arrived between 2024-02-29T23:59:59.999Z and 2027-01-01T00:00:00.001Z"
        );
    }
}
