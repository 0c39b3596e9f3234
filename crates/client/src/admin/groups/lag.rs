//! How far a consumer group is behind in each shard and in total, and what a seek would change about that. Pure.

use std::collections::BTreeMap;
use std::fmt;

use thalweg_input::size;
use thalweg_proto::v1::GroupShardState;
use thalweg_types::{SequenceNumber, ShardId};

/// The position of a consumer group in one shard.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupShard {
    /// The shard.
    pub shard: ShardId,
    /// Whether it is read, and if not, why.
    pub state: GroupShardState,
    /// The member that reads it, or was the last to do so; empty if there was none.
    pub member: String,
    /// The token of that member.
    pub token: u64,
    /// The last record up to which all are done.
    pub position: Option<SequenceNumber>,
    /// The parents for which the shard waits.
    pub waits_for: Vec<ShardId>,
    /// Number of records that are not done, as far as they were counted.
    pub records_behind: u64,
    /// Whether there are more than were counted.
    pub has_more_records: bool,
    /// Size of all records that are not done, as they are stored. An estimate if not all were counted.
    pub bytes_behind: u64,
    /// Age of the oldest record that is not done, in milliseconds; 0 if there is none.
    pub millis_behind: u64,
    /// Time until that record expires, in milliseconds.
    pub millis_to_loss: Option<u64>,
}

/// The lag of all shards together.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Lag {
    /// Records that are not done, as far as they were counted.
    pub records: u64,
    /// Whether there are more than were counted.
    pub has_more: bool,
    /// Their size, as they are stored.
    pub bytes: u64,
    /// The age of the oldest one, in milliseconds.
    pub millis_behind: u64,
    /// The time until the first one expires, in milliseconds.
    pub millis_to_loss: Option<u64>,
}

impl Lag {
    /// The lag of these shards.
    pub fn of(shards: &[GroupShard]) -> Lag {
        Lag {
            records: shards.iter().map(|shard| shard.records_behind).sum(),
            has_more: shards.iter().any(|shard| shard.has_more_records),
            bytes: shards.iter().map(|shard| shard.bytes_behind).sum(),
            millis_behind: shards.iter().map(|shard| shard.millis_behind).max().unwrap_or(0),
            millis_to_loss: shards.iter().filter_map(|shard| shard.millis_to_loss).min(),
        }
    }
}

/// What becomes of the records when a group is moved. It is displayed as a clause: "it gets 3 records (30 B) again".
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MoveEffect {
    again: Amount,
    skipped: Amount,
    is_counted: bool,
    unknown_shards: usize,
    shards: usize,
}

impl MoveEffect {
    /// From the shards of the group as they are, and as they would be after the move.
    pub fn of(present: &[GroupShard], moved: &[GroupShard]) -> MoveEffect {
        let is_known = |shard: &&GroupShard| shard.state != GroupShardState::Unknown;
        let before: BTreeMap<_, _> = present.iter().filter(is_known).map(|shard| (shard.shard, shard)).collect();
        let pairs = moved.iter().filter(is_known).filter_map(|after| Some((*before.get(&after.shard)?, after)));
        let pairs: Vec<_> = pairs.collect();
        MoveEffect {
            again: Amount::sum(pairs.iter().map(|(before, after)| (*after, *before))),
            skipped: Amount::sum(pairs.iter().copied()),
            is_counted: !pairs.iter().any(|(before, after)| before.has_more_records || after.has_more_records),
            unknown_shards: moved.len() - pairs.len(),
            shards: moved.len(),
        }
    }
}

impl fmt::Display for MoveEffect {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (self.again.text(self.is_counted), self.skipped.text(self.is_counted)) {
            (None, None) => f.write_str("it reprocesses no records"),
            (Some(again), None) => write!(f, "it reprocesses {again}"),
            (None, Some(skipped)) => write!(f, "it skips {skipped}"),
            (Some(again), Some(skipped)) => write!(f, "it reprocesses {again} and skips {skipped}"),
        }?;
        match self.unknown_shards {
            0 => Ok(()),
            missing => write!(f, " ({missing} of {} shards did not respond)", self.shards),
        }
    }
}

/// By how much more is left in some shards than in others.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Amount {
    records: u64,
    bytes: u64,
}

impl Amount {
    fn sum<'a>(pairs: impl Iterator<Item = (&'a GroupShard, &'a GroupShard)>) -> Amount {
        pairs.fold(Amount::default(), |sum, (more, less)| Amount {
            records: sum.records + more.records_behind.saturating_sub(less.records_behind),
            bytes: sum.bytes + more.bytes_behind.saturating_sub(less.bytes_behind),
        })
    }

    fn text(&self, is_counted: bool) -> Option<String> {
        match (is_counted, self.records, self.bytes) {
            (true, 0, _) | (false, _, 0) => None,
            (true, 1, bytes) => Some(format!("1 record ({})", size::format(bytes))),
            (true, records, bytes) => Some(format!("{records} records ({})", size::format(bytes))),
            (false, _, bytes) => Some(format!("about {} of records", size::format(bytes))),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shard(shard: u32, records_behind: u64, has_more_records: bool, bytes_behind: u64) -> GroupShard {
        GroupShard {
            shard: ShardId(shard),
            state: GroupShardState::Free,
            member: String::new(),
            token: 0,
            position: None,
            waits_for: Vec::new(),
            records_behind,
            has_more_records,
            bytes_behind,
            millis_behind: 0,
            millis_to_loss: None,
        }
    }

    #[test]
    fn a_move_says_what_comes_again_and_what_is_passed_over() {
        let present = [shard(0, 0, false, 0), shard(1, 5, false, 50)];
        let effect = |first, second| MoveEffect::of(&present, &[first, second]).to_string();
        assert_eq!(effect(shard(0, 0, false, 0), shard(1, 5, false, 50)), "it reprocesses no records");
        let both = effect(shard(0, 3, false, 30), shard(1, 4, false, 40));
        assert_eq!(both, "it reprocesses 3 records (30 B) and skips 1 record (10 B)");
        let many = effect(shard(0, 900, true, 5_000_000), shard(1, 5, false, 50));
        assert!(many.starts_with("it reprocesses about ") && many.ends_with(" of records"), "{many}");
        let silent = GroupShard { state: GroupShardState::Unknown, ..shard(1, 0, false, 0) };
        assert_eq!(effect(shard(0, 0, false, 0), silent), "it reprocesses no records (1 of 2 shards did not respond)");
    }
}
