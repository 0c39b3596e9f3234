//! Finds a group's committed offset among the values that the shards of a partition have stored.
//!
//! A commit is written to the open shard first, so the newest shard with a value has the last commit. While the group is
//! reading an older shard, a closed shard stores its own first offset as a *marker*, which looks like a commit. The search
//! can reach a marker only if a restore or a recovery has lost the commit of a newer shard.
//!
//! Holds: without such a loss, the result is an offset that a client has committed. After one, the result skips no record.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

use thalweg_catalog::{ConsumerGroup, Shard, Stream};
use thalweg_proto::convert::to_shard_ref;
use thalweg_proto::v1::{GroupRef, ListCommitsRequest, OffsetCommit};
use thalweg_types::{Partition, Partitions, ShardId};

use crate::CallError;
use crate::partitions::PartitionCalls;

/// The commits of a group in the partitions of a shard, from that shard and its ancestors.
pub async fn find_commits(
    calls: &PartitionCalls,
    stream: &Stream,
    group: &ConsumerGroup,
    newest: ShardId,
) -> Result<BTreeMap<Partition, OffsetCommit>, CallError> {
    let mut commits = BTreeMap::new();
    let own = stream.shards.get(newest).and_then(|shard| stream.partitions_of(shard));
    let Some((own, partitions)) = own.zip(stream.settings.partitions) else { return Ok(commits) };
    let mut stored = BTreeMap::new();
    for partition in own {
        let mut search = CommitSearch::default();
        let mut found = None;
        let shards = Vec::from_iter(stream.shards_of_partition(partition).skip_while(|shard| shard.id != newest));
        for shard in shards {
            if let Entry::Vacant(unknown) = stored.entry(shard.id) {
                let group = Some(GroupRef { group: group.name.clone(), generation: group.generation_in(shard.id) });
                let request =
                    ListCommitsRequest { shard: Some(to_shard_ref(stream.id, shard.id)), group, coordinator: None };
                let listed = calls.commits(request).await?;
                unknown.insert(BTreeMap::from_iter(listed.into_iter().map(|commit| (commit.partition, commit))));
            }
            let commit = stored[&shard.id].get(&u32::from(partition)).cloned();
            found = search.visit(PartitionStart::of(shard, partitions, partition), commit);
            if found.is_some() {
                break;
            }
        }
        commits.extend(found.or(search.oldest_marker()).map(|commit| (partition, commit)));
    }
    Ok(commits)
}

/// `None` for a negative offset.
pub fn position_of(commit: &OffsetCommit) -> Option<u64> {
    (commit.offset.cast_signed() >= 0).then_some(commit.offset)
}

/// Where a partition begins in one shard.
#[derive(Clone, Copy, Debug, Default)]
pub struct PartitionStart {
    /// The offset at which the parents ended.
    inherited: u64,
    /// No record has a lower offset. A restore or a recovery raises it.
    floor: u64,
    /// Whether the shard follows a restore for which an operator chose the gap in the offsets.
    follows_gap: bool,
}

impl PartitionStart {
    /// `partitions` are those of the topic.
    pub fn of(shard: &Shard, partitions: Partitions, partition: Partition) -> PartitionStart {
        PartitionStart {
            inherited: shard.inherited_offset(partitions, partition),
            floor: shard.offset_floor(partitions, partition),
            follows_gap: shard.offsets.gap.is_some(),
        }
    }
}

/// Visits the shards of a partition from the newest to the oldest.
#[derive(Debug, Default)]
pub struct CommitSearch {
    /// The highest floor of the visited shards.
    floor: u64,
    /// The first offset after the oldest gap among the visited shards.
    gap_end: Option<u64>,
    marker: Option<OffsetCommit>,
}

impl CommitSearch {
    /// Returns the group's commit if this shard decides it.
    pub fn visit(&mut self, start: PartitionStart, stored: Option<OffsetCommit>) -> Option<OffsetCommit> {
        let precedes_loss = self.gap_end.is_some() || self.floor > start.floor;
        match stored {
            Some(commit) if precedes_loss && commit.offset == start.inherited && commit.metadata.is_empty() => {
                self.marker = Some(commit);
            }
            Some(commit) if position_of(&commit).is_none() => return Some(commit),
            // A restored commit may be ahead of the restored records, and beyond a small gap. It must not skip new records.
            Some(commit) => {
                return Some(OffsetCommit { offset: commit.offset.min(self.gap_end.unwrap_or(u64::MAX)), ..commit });
            }
            None => {}
        }
        self.floor = self.floor.max(start.floor);
        if start.follows_gap {
            self.gap_end = Some(start.inherited.max(start.floor));
        }
        None
    }

    /// The result if no shard has decided.
    pub fn oldest_marker(self) -> Option<OffsetCommit> {
        self.marker
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const RESTORED: u64 = 1 << 52;

    fn from(inherited: u64) -> PartitionStart {
        PartitionStart { inherited, ..PartitionStart::default() }
    }

    fn committed(newest_first: &[(PartitionStart, Option<u64>)]) -> Option<u64> {
        let mut search = CommitSearch::default();
        let commit = |offset| OffsetCommit { offset, ..OffsetCommit::default() };
        let found = newest_first.iter().find_map(|(start, stored)| search.visit(*start, stored.map(commit)));
        found.or(search.oldest_marker()).map(|commit| commit.offset)
    }

    #[test]
    fn a_commit_at_the_start_of_a_shard_takes_effect_whole_if_a_parent_has_missed_it() {
        for floor in [0, RESTORED] {
            let shard = |inherited, stored: Option<u64>| {
                (PartitionStart { floor, ..from(floor + inherited) }, stored.map(|offset| floor + offset))
            };
            let shards = [shard(400, None), shard(300, Some(300)), shard(179, Some(179)), shard(0, Some(179))];
            assert_eq!(committed(&shards), Some(floor + 300));
        }
    }

    #[test]
    fn a_marker_skips_no_record_after_the_commit_of_its_child_was_lost() {
        for restored in
            [PartitionStart { floor: RESTORED, ..from(400) }, PartitionStart { follows_gap: true, ..from(400) }]
        {
            let shards = [(restored, None), (from(300), None), (from(179), Some(179)), (from(0), Some(18))];
            assert_eq!(committed(&shards), Some(18));
            assert_eq!(committed(&shards[..3]), Some(179), "the oldest shard has expired");
        }
    }

    #[test]
    fn a_restored_commit_beyond_a_gap_continues_at_the_first_new_record() {
        let restored = PartitionStart { inherited: 100, floor: 110, follows_gap: true };
        assert_eq!(committed(&[(restored, None), (from(0), Some(150))]), Some(110));
        assert_eq!(committed(&[(restored, Some(150)), (from(0), Some(100))]), Some(150));
        let negative = (-2_i64).cast_unsigned();
        assert_eq!(committed(&[(restored, None), (from(0), Some(negative))]), Some(negative));
    }
}
