//! What a node knows of the visible records in the shards of a queue, and which shard the next receive asks. Pure.
//!
//! ```text
//!   idle ──► watched ──► stocked ──► asked ──┬─ the answer says that more are visible ──► stocked
//!    ▲          │                            └─ it says that none is, or does not come ──► idle
//!    └──────────┘ nothing is visible
//! ```
//! Holds: no more receives ask a shard than it has records for, and stocked shards take turns.

use std::collections::{BTreeMap, BTreeSet};

use thalweg_proto::v1::{ReceivedRecord, ShardSupply};
use thalweg_types::ShardId;

#[derive(Debug, Default)]
pub(crate) struct Supply {
    /// Shards with visible records: about how many no receive has asked for.
    stocked: BTreeMap<ShardId, u32>,
    /// The receives that are on their way to each shard.
    asked: BTreeMap<ShardId, Asked>,
    /// Shards whose last answer was [`Portion::Single`].
    one_by_one: BTreeSet<ShardId>,
    /// Shards that are not stocked, not asked, and not watched.
    idle: BTreeSet<ShardId>,
    full: BTreeSet<ShardId>,
    last_asked: Option<ShardId>,
}

#[derive(Clone, Copy, Debug, Default)]
struct Asked {
    receives: u32,
    /// The sum of their limits.
    records: u32,
}

/// How many records a shard returns to a receive.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Portion {
    UpToLimit,
    /// A shard isolates some retries, so after a worker's crash it returns many records one by one, whatever the limit.
    Single,
}

impl Portion {
    /// What the next receives can expect after this answer.
    pub(crate) fn of(records: &[ReceivedRecord]) -> Portion {
        match records {
            [record] if record.receive_count > 1 => Portion::Single,
            _ => Portion::UpToLimit,
        }
    }
}

impl Supply {
    /// Forgets which shards are watched. All shards of the queue are these.
    pub(crate) fn begin_round(&mut self, shards: BTreeSet<ShardId>) {
        self.stocked.retain(|shard, _| shards.contains(shard));
        self.full.retain(|shard| shards.contains(shard));
        self.one_by_one.retain(|shard| shards.contains(shard));
        self.idle = shards;
        self.idle.retain(|shard| !self.stocked.contains_key(shard) && !self.asked.contains_key(shard));
    }

    /// The shards that have to be watched from now on.
    pub(crate) fn take_idle(&mut self) -> BTreeSet<ShardId> {
        std::mem::take(&mut self.idle)
    }

    /// Takes what a leader has said of a shard.
    pub(crate) fn note(&mut self, supply: ShardSupply) {
        let shard = ShardId(supply.shard);
        let _ = if supply.full { self.full.insert(shard) } else { self.full.remove(&shard) };
        let asked = self.expected_records(shard, self.asked.get(&shard).copied().unwrap_or_default());
        match supply.visible.saturating_sub(asked) {
            0 => {
                self.stocked.remove(&shard);
                self.idle.extend((asked == 0).then_some(shard));
            }
            left => {
                self.stocked.insert(shard, left);
                self.idle.remove(&shard);
            }
        }
    }

    /// The shard that a receive of `limit` records asks. [`Supply::answered`] must follow.
    pub(crate) fn ask(&mut self, limit: u32) -> Option<ShardId> {
        let after = self.last_asked.map_or(0, |last| last.0.saturating_add(1));
        let (&shard, &visible) = self.stocked.range(ShardId(after)..).chain(&self.stocked).next()?;
        let left = visible.saturating_sub(self.expected_records(shard, Asked { receives: 1, records: limit }));
        let _ = if left > 0 { self.stocked.insert(shard, left) } else { self.stocked.remove(&shard) };
        let asked = self.asked.entry(shard).or_default();
        asked.receives += 1;
        asked.records += limit;
        self.last_asked = Some(shard);
        Some(shard)
    }

    /// A receive of `limit` records has its answer from a shard, or has failed.
    pub(crate) fn answered(&mut self, shard: ShardId, limit: u32, portion: Portion, supply: Option<ShardSupply>) {
        if let Some(Asked { receives: receives @ 2.., records }) = self.asked.remove(&shard) {
            self.asked.insert(shard, Asked { receives: receives - 1, records: records.saturating_sub(limit) });
        }
        let _ = match portion {
            Portion::Single => self.one_by_one.insert(shard),
            Portion::UpToLimit => self.one_by_one.remove(&shard),
        };
        self.note(supply.unwrap_or(ShardSupply { shard: shard.0, visible: 0, full: self.full.contains(&shard) }));
    }

    /// How many records these receives will take from a shard that has enough.
    fn expected_records(&self, shard: ShardId, asked: Asked) -> u32 {
        if self.one_by_one.contains(&shard) { asked.receives } else { asked.records }
    }

    pub(crate) fn is_stocked(&self) -> bool {
        !self.stocked.is_empty()
    }

    pub(crate) fn has_idle(&self) -> bool {
        !self.idle.is_empty()
    }

    /// The shards that hand out no fresh records.
    pub(crate) fn full(&self) -> &BTreeSet<ShardId> {
        &self.full
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn has(shard: u32, visible: u32) -> ShardSupply {
        ShardSupply { shard, visible, full: false }
    }

    fn watched(shards: u32) -> Supply {
        let mut supply = Supply::default();
        supply.begin_round((0..shards).map(ShardId).collect());
        assert_eq!(supply.take_idle().len(), shards as usize);
        supply
    }

    #[test]
    fn one_record_makes_one_receive_ask_and_then_its_shard_is_watched_again() {
        let mut supply = watched(3);
        supply.note(has(1, 1));
        assert_eq!([supply.ask(10), supply.ask(10)], [Some(ShardId(1)), None]);
        assert!(!supply.has_idle());
        supply.answered(ShardId(1), 10, Portion::UpToLimit, Some(has(1, 0)));
        assert_eq!(supply.take_idle(), [ShardId(1)].into());
    }

    #[test]
    fn a_shard_with_a_backlog_does_not_starve_the_others() {
        let mut supply = watched(3);
        supply.note(has(0, 2_000));
        supply.note(has(2, 15));
        assert_eq!([(); 5].map(|()| supply.ask(10).unwrap().0), [0, 2, 0, 2, 0]);
    }

    #[test]
    fn a_shard_that_returns_retries_one_by_one_is_asked_by_as_many_receives_as_it_has_records() {
        let retry = ReceivedRecord { receive_count: 2, ..Default::default() };
        let mut supply = watched(1);
        supply.note(has(0, 21));
        let shard = supply.ask(500).unwrap();
        supply.answered(shard, 500, Portion::of(&[retry]), Some(has(0, 20)));
        assert_eq!(std::iter::from_fn(|| supply.ask(500)).count(), 20);

        // After a batch, the 19 receives that are still on their way count with their limits again.
        let batch = vec![ReceivedRecord { receive_count: 1, ..Default::default() }; 500];
        supply.answered(shard, 500, Portion::of(&batch), Some(has(0, 20 * 500)));
        assert_eq!(std::iter::from_fn(|| supply.ask(500)).count(), 1);
    }

    #[test]
    fn a_shard_that_fails_is_not_asked_until_its_leader_is_found() {
        let mut supply = watched(1);
        supply.note(has(0, 2_000));
        let shard = supply.ask(10).unwrap();
        supply.answered(shard, 10, Portion::UpToLimit, None);
        assert_eq!((supply.ask(10), supply.has_idle()), (None, true));
    }
}
