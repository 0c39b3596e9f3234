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

    /// Each partition of a topic in order; `None` if it is unknown.
    pub(crate) fn by_partition(&self, stream: &Stream) -> Vec<Option<PartitionLag>> {
        let count = stream.settings.partitions.map_or(0, |partitions| partitions.0);
        let lag = |partition: u32| {
            let shards = stream.shards_of_partition(Partition::try_from(partition).ok()?);
            self.sum(partition, shards.map(|shard| shard.id))
        };
        (0..count).map(lag).collect()
    }

    /// Combines the shards of a partition, from the open one to the oldest.
    fn sum(&self, partition: u32, shards: impl Iterator<Item = ShardId>) -> Option<PartitionLag> {
        let mut reports = shards.map(|shard| self.0.get(&(shard, partition)));
        let mut sum = *reports.next()??;
        for older in reports {
            let older = older?;
            // A commit goes to the shard that is open at that time, so the newest shard with a commit has the last one.
            sum.committed_offset = sum.committed_offset.or(older.committed_offset);
            sum.records_behind += older.records_behind;
        }
        Some(sum)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lag(committed_offset: Option<u64>, end_offset: u64, records_behind: u64) -> PartitionLag {
        PartitionLag { partition: 2, committed_offset, end_offset, records_behind }
    }

    fn sum(child: &[PartitionLag], parent: &[PartitionLag]) -> Option<PartitionLag> {
        let mut reports = Reports::default();
        reports.add(ShardId(0), parent);
        reports.add(ShardId(1), child);
        reports.sum(2, [ShardId(1), ShardId(0)].into_iter())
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
    fn a_partition_is_unknown_if_any_of_its_shards_has_not_answered() {
        assert_eq!(sum(&[lag(Some(90), 95, 5)], &[]), None);
        assert_eq!(sum(&[], &[lag(Some(70), 70, 0)]), None);
    }
}
