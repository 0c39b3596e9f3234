//! The lag of a Kafka group in each partition, from the reports of the shards. Pure.
//!
//! Holds: a partition is reported only if every shard that retains records of it has answered, so no lag is too low.

use std::collections::BTreeMap;

use thalweg_catalog::Stream;
use thalweg_proto::v1::PartitionLag;
use thalweg_types::{Partition, ShardId};

/// What the shards have reported for each of their partitions.
#[derive(Debug, Default)]
pub(crate) struct Reports(BTreeMap<(ShardId, u32), PartitionLag>);

impl Reports {
    pub(crate) fn add(&mut self, shard: ShardId, partitions: &[PartitionLag]) {
        self.0.extend(partitions.iter().map(|lag| ((shard, lag.partition), *lag)));
    }

    /// Each partition of a topic in order; `None` if it is unknown. A group that `was_moved` has an offset in every partition,
    /// even without a commit.
    pub(crate) fn by_partition(&self, stream: &Stream, was_moved: bool) -> Vec<Option<PartitionLag>> {
        let count = stream.settings.partitions.map_or(0, |partitions| partitions.0);
        let lag = |partition: u32| {
            let shards = stream.shards_of_partition(Partition::try_from(partition).ok()?);
            self.sum(partition, shards.map(|shard| shard.id), was_moved)
        };
        (0..count).map(lag).collect()
    }

    /// Combines the shards of a partition, from the open one to the oldest.
    fn sum(&self, partition: u32, shards: impl Iterator<Item = ShardId>, was_moved: bool) -> Option<PartitionLag> {
        let mut reports = shards.map(|shard| self.0.get(&(shard, partition)));
        let mut sum = *reports.next()??;
        let mut next_offset = first_unread(&sum);
        for older in reports {
            let older = older?;
            // A commit goes to the shard that is open at that time, so the newest shard with a commit has the last one.
            sum.committed_offset = sum.committed_offset.or(older.committed_offset);
            sum.records_behind += older.records_behind;
            if older.records_behind > 0 {
                next_offset = first_unread(older);
            }
        }
        sum.committed_offset = sum.committed_offset.or(was_moved.then_some(next_offset));
        Some(sum)
    }
}

/// The offset of the first unread record in one shard, or its end. The unread records of a shard are its last ones.
fn first_unread(lag: &PartitionLag) -> u64 {
    lag.end_offset.saturating_sub(lag.records_behind)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lag(committed_offset: Option<u64>, end_offset: u64, records_behind: u64) -> PartitionLag {
        PartitionLag { partition: 2, committed_offset, end_offset, records_behind }
    }

    fn sum(child: &[PartitionLag], parent: &[PartitionLag]) -> Option<PartitionLag> {
        sum_of_group(child, parent, false)
    }

    fn sum_of_group(child: &[PartitionLag], parent: &[PartitionLag], was_moved: bool) -> Option<PartitionLag> {
        let mut reports = Reports::default();
        reports.add(ShardId(0), parent);
        reports.add(ShardId(1), child);
        reports.sum(2, [ShardId(1), ShardId(0)].into_iter(), was_moved)
    }

    #[test]
    fn the_lag_across_a_gap_counts_records_and_not_offsets() {
        let after_gap = 1 << 50;
        let found = sum(&[lag(None, after_gap + 5, 5)], &[lag(Some(60), 70, 10)]);
        assert_eq!(found, Some(lag(Some(60), after_gap + 5, 15)));
    }

    #[test]
    fn the_commit_in_the_newest_shard_counts() {
        assert_eq!(sum(&[lag(Some(90), 95, 5)], &[lag(Some(70), 70, 0)]), Some(lag(Some(90), 95, 5)));
    }

    #[test]
    fn a_moved_group_is_at_its_first_unread_record_until_it_commits() {
        let offset = |child, parent, was_moved| sum_of_group(&[child], &[parent], was_moved).unwrap().committed_offset;
        assert_eq!(offset(lag(None, 1_005, 5), lag(None, 70, 10), true), Some(60));
        assert_eq!(offset(lag(None, 1_005, 5), lag(None, 70, 0), true), Some(1_000));
        assert_eq!(offset(lag(None, 1_005, 0), lag(None, 70, 0), true), Some(1_005));
        assert_eq!(offset(lag(Some(2_000), 1_005, 0), lag(None, 70, 0), true), Some(2_000));
        assert_eq!(offset(lag(None, 1_005, 5), lag(None, 70, 10), false), None);
    }

    #[test]
    fn a_partition_is_unknown_if_any_of_its_shards_has_not_answered() {
        assert_eq!(sum(&[lag(Some(90), 95, 5)], &[]), None);
        assert_eq!(sum(&[], &[lag(Some(70), 70, 0)]), None);
    }
}
