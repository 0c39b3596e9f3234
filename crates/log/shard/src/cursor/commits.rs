//! The committed offsets of one group of Kafka in a shard, and the bounds on those of all groups. Pure.
//!
//! Holds: the commits of a shard fit into a checkpoint, into a snapshot and into the message that restores them. A commit
//! that does not add to their size is never refused.

use std::collections::BTreeMap;
use std::sync::Arc;

use thalweg_catalog::FeatureLevel;
use thalweg_types::Partition;

use super::{Commit, CursorChange, ReaderKey};

/// The size of a commit without its metadata, in the saved state or in a message.
const COMMIT_BYTES: usize = 16;
/// Most bytes of all commits in a shard. A message has at most 16 MiB.
const SHARD_BYTES_MAX: usize = 15 * 1024 * 1024;
/// Most bytes of metadata of one group in a shard. Below feature level 5, this bounds all groups together.
const METADATA_BYTES_MAX: usize = 1024 * 1024;
/// Most bytes of the commits in one change, so that it fits into a log entry.
const CHANGE_BYTES_MAX: usize = 44 * 1024;

/// The last commit of a group in each partition. Cheap to clone.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Commits {
    by_partition: Arc<BTreeMap<Partition, Commit>>,
    metadata_bytes: usize,
    /// Whether a [`CursorChange::Commits`] has written any. Then the saved state has them in that shorter form too.
    pub(super) is_packed: bool,
}

/// How much some commits take.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct CommitsSize {
    pub(crate) count: usize,
    pub(crate) metadata_bytes: usize,
}

/// Why commits do not fit into a shard.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum CommitsTooLarge {
    #[error(
        "the metadata of the group's committed offsets in this shard would exceed the maximum of {METADATA_BYTES_MAX} \
         bytes: commit shorter metadata, or give the topic more shards"
    )]
    Group,
    #[error(
        "the committed offsets of all groups in this shard would exceed the maximum of {SHARD_BYTES_MAX} bytes: delete \
         unused groups, or give the topic more shards"
    )]
    Shard,
    #[error(
        "the metadata of all committed offsets in this shard would exceed the maximum of {METADATA_BYTES_MAX} bytes: \
         upgrade all nodes to raise this limit"
    )]
    ShardBeforeUpgrade,
}

impl Commits {
    pub(crate) fn get(&self, partition: Partition) -> Option<&Commit> {
        self.by_partition.get(&partition)
    }

    /// The next offset that the group reads in a partition, if its last commit names one.
    pub(crate) fn position(&self, partition: Partition) -> Option<u64> {
        self.get(partition)?.position()
    }

    pub(crate) fn iter(&self) -> impl ExactSizeIterator<Item = (&Partition, &Commit)> {
        self.by_partition.iter()
    }

    pub(crate) fn insert(&mut self, partition: Partition, commit: Commit) {
        self.metadata_bytes += commit.metadata.len();
        let replaced = Arc::make_mut(&mut self.by_partition).insert(partition, commit);
        self.metadata_bytes -= replaced.map_or(0, |replaced| replaced.metadata.len());
    }

    pub(crate) fn size(&self) -> CommitsSize {
        CommitsSize { count: self.by_partition.len(), metadata_bytes: self.metadata_bytes }
    }

    /// Their size once `new` is applied.
    pub(crate) fn size_with(&self, new: &BTreeMap<Partition, Commit>) -> CommitsSize {
        let mut size = self.size();
        for (partition, commit) in new {
            size.metadata_bytes += commit.metadata.len();
            match self.get(*partition) {
                Some(replaced) => size.metadata_bytes -= replaced.metadata.len(),
                None => size.count += 1,
            }
        }
        size
    }
}

impl CommitsSize {
    pub(crate) fn plus(self, other: CommitsSize) -> CommitsSize {
        CommitsSize { count: self.count + other.count, metadata_bytes: self.metadata_bytes + other.metadata_bytes }
    }

    pub(crate) fn bytes(self) -> usize {
        self.count * COMMIT_BYTES + self.metadata_bytes
    }

    /// Checks that the commits of a group may grow to this size, beside those of the other groups.
    pub(crate) fn check(self, others: CommitsSize, level: FeatureLevel) -> Result<(), CommitsTooLarge> {
        let all = self.plus(others);
        if level < FeatureLevel::OWNERSHIP {
            let fits = self.metadata_bytes == 0 || all.metadata_bytes <= METADATA_BYTES_MAX;
            return if fits { Ok(()) } else { Err(CommitsTooLarge::ShardBeforeUpgrade) };
        }
        if self.metadata_bytes > METADATA_BYTES_MAX {
            return Err(CommitsTooLarge::Group);
        }
        if all.bytes() > SHARD_BYTES_MAX { Err(CommitsTooLarge::Shard) } else { Ok(()) }
    }
}

/// The changes that write these commits, in the shortest form that all nodes understand.
pub(crate) fn commit_changes(
    reader: &ReaderKey,
    mut commits: BTreeMap<Partition, Commit>,
    level: FeatureLevel,
) -> Vec<CursorChange> {
    if level < FeatureLevel::COMMIT_EPOCHS {
        commits.values_mut().for_each(|commit| commit.leader_epoch = None);
    }
    if level < FeatureLevel::OWNERSHIP {
        let change = |(partition, commit)| CursorChange::Commit { reader: reader.clone(), partition, commit };
        return commits.into_iter().map(change).collect();
    }
    let mut parts: Vec<Vec<(Partition, Commit)>> = Vec::new();
    let mut part_bytes = 0;
    for (partition, commit) in commits {
        let bytes = packed_bytes(&commit);
        match parts.last_mut().filter(|_| part_bytes + bytes <= CHANGE_BYTES_MAX) {
            Some(part) => part.push((partition, commit)),
            None => {
                parts.push(vec![(partition, commit)]);
                part_bytes = 0;
            }
        }
        part_bytes += bytes;
    }
    parts.into_iter().map(|commits| CursorChange::Commits { reader: reader.clone(), commits }).collect()
}

/// The most bytes that a commit adds to a [`CursorChange::Commits`].
pub(super) fn packed_bytes(commit: &Commit) -> usize {
    COMMIT_BYTES + commit.metadata.len()
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use proptest::prelude::*;
    use thalweg_types::UnixMillis;

    use super::*;
    use crate::command::ShardCommand;
    use crate::cursor::{GROUP_BYTES_MAX, codec};
    use crate::state::ReplicatedState;

    fn commits(partitions: Partition, metadata_bytes: usize) -> BTreeMap<Partition, Commit> {
        let commit = Commit { offset: 1 << 52, metadata: "m".repeat(metadata_bytes), leader_epoch: Some(3) };
        (0..partitions).map(|partition| (partition, commit.clone())).collect()
    }

    fn size(count: usize, metadata_bytes_each: usize) -> CommitsSize {
        CommitsSize { count, metadata_bytes: count * metadata_bytes_each }
    }

    /// Returns how many entries the commits took.
    fn write(
        state: &mut ReplicatedState,
        group: String,
        new: BTreeMap<Partition, Commit>,
        level: FeatureLevel,
    ) -> usize {
        let entries = codec::entries(commit_changes(&ReaderKey { group, generation: 1 }, new, level));
        let count = entries.len();
        for changes in entries {
            let command = ShardCommand::Cursors { changes, at: UnixMillis(1) };
            let head = command.to_payload(Bytes::new(), level).unwrap().head;
            assert!(head.len() <= thalweg_storage::HEAD_BYTES_MAX);
            state.apply(1, &ShardCommand::decode(&head).unwrap());
        }
        count
    }

    #[test]
    fn hundreds_of_groups_with_a_thousand_commits_each_fit_into_a_snapshot() {
        let mut state = ReplicatedState::default();
        for group in 0..290 {
            let others = state.cursors().commits_size(|_| true);
            assert_eq!(size(1_000, 36).check(others, FeatureLevel::CURRENT), Ok(()), "group {group}");
            let name = format!("{group:0GROUP_BYTES_MAX$}");
            assert_eq!(write(&mut state, name, commits(1_000, 36), FeatureLevel::CURRENT), 2);
        }
        let snapshot = state.as_of_trim().encode();
        assert!(snapshot.len() <= SHARD_BYTES_MAX, "{} bytes", snapshot.len());
        assert!(ReplicatedState::decode(&snapshot) == Ok(state));
    }

    #[test]
    fn each_bound_has_its_own_refusal() {
        let (old, new) = (FeatureLevel::MANAGED_JOBS, FeatureLevel::OWNERSHIP);
        assert_eq!(size(257, 4_096).check(size(0, 0), new), Err(CommitsTooLarge::Group));
        assert_eq!(size(1, 0).check(size(1_000_000, 0), new), Err(CommitsTooLarge::Shard));
        assert_eq!(size(1_000, 36).check(size(28_000, 36), old), Ok(()));
        assert_eq!(size(1_000, 36).check(size(29_000, 36), old), Err(CommitsTooLarge::ShardBeforeUpgrade));
    }

    #[test]
    fn commits_are_saved_in_the_released_form_until_all_nodes_know_the_shorter_one() {
        let saved = |level| {
            let mut state = ReplicatedState::default();
            write(&mut state, "billing".to_owned(), commits(2, 0), level);
            let saved = state.encode();
            assert_eq!(ReplicatedState::decode(&saved), Ok(state));
            // A change begins with its kind, and the length and the name of its group.
            let kinds = saved.windows(9).filter(|bytes| bytes.ends_with(b"\x07billing")).map(|bytes| bytes[0]);
            kinds.collect::<Vec<u8>>()
        };
        assert_eq!(saved(FeatureLevel::MANAGED_JOBS), [131, 131]);
        assert_eq!(saved(FeatureLevel::OWNERSHIP), [132]);
    }

    #[test]
    fn a_leader_epoch_is_kept_once_all_nodes_can_read_it() {
        let kept = |level| {
            let mut state = ReplicatedState::default();
            write(&mut state, "billing".to_owned(), commits(1, 2), level);
            let state = ReplicatedState::decode(&state.encode()).unwrap();
            state.cursors().commits.values().next().unwrap().get(0).unwrap().leader_epoch
        };
        assert_eq!([FeatureLevel::CREATORS, FeatureLevel::COMMIT_EPOCHS].map(kept), [None, Some(3)]);
    }

    proptest! {
        #[test]
        fn a_replaced_commit_no_longer_counts(rounds in prop::collection::vec((0u16..6, 0usize..9), 0..8)) {
            let mut known = Commits::default();
            for (partitions, metadata_bytes) in rounds {
                let new = commits(partitions, metadata_bytes);
                let expected = known.size_with(&new);
                new.into_iter().for_each(|(partition, commit)| known.insert(partition, commit));
                let metadata_bytes = known.iter().map(|(_, commit)| commit.metadata.len()).sum();
                prop_assert_eq!([known.size(), expected], [CommitsSize { count: known.iter().len(), metadata_bytes }; 2]);
            }
        }
    }
}
