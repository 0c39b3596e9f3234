//! What compaction needs of a leader apart from its bases: the start of its log, and the commits of its ancestors.
//!
//! Holds: a commit from an ancestor never replaces one that a client has made in this shard.

use std::collections::BTreeMap;

use thalweg_catalog::ConsumerGroup;
use thalweg_types::{NodeId, Partition, UnixMillis};

use super::{Kind, LedLog};
use crate::append::AppendError;
use crate::cursor::commits::commit_changes;
use crate::cursor::{Commit, ReaderKey};
use crate::read::ReadError;
use crate::topic::commits::CommitError;
use crate::{Replica, ShardHost, StartOffsets};

/// Why the commits of an ancestor were not saved, or may not have been.
#[derive(Debug, thiserror::Error)]
#[error(transparent)]
pub struct AdoptError(CommitError);

impl ShardHost {
    /// The logs of compacted topics that this node leads.
    pub fn led_compacted_logs(&self) -> Vec<LedLog> {
        let compacted = self.host().replicas().into_iter().filter(|replica| replica.spec().compaction.is_some());
        compacted.filter(|replica| replica.is_leading()).map(|replica| LedLog(Kind::Replica(replica))).collect()
    }
}

impl Replica {
    /// When the oldest record arrived that is not in a base.
    pub async fn oldest_arrival(&self) -> Result<Option<UnixMillis>, ReadError> {
        let extent = self.extent();
        if extent.last.is_none_or(|last| last.index < extent.horizon()) {
            return Ok(None);
        }
        Ok(self.oldest().await?.map(|oldest| oldest.arrived))
    }

    /// See [`thalweg_raft::Group::least_room`].
    pub fn least_room(&self) -> Option<(NodeId, u64)> {
        self.group().least_room()
    }

    /// The offsets below which the records of its partitions are deleted.
    pub fn start_offsets(&self) -> StartOffsets {
        self.state().with(|state| state.start_offsets().clone())
    }

    /// Replicates the commits of those partitions in which the group has none yet.
    pub async fn adopt_commits(
        &self,
        group: &ConsumerGroup,
        mut commits: BTreeMap<Partition, Commit>,
    ) -> Result<(), AdoptError> {
        let reader = ReaderKey::of(group, self.spec().shard);
        let _turn = self.cursor_keeper().claims.lock().await;
        let unavailable = |error: ReadError| AdoptError(AppendError::Unavailable { reason: error.to_string() }.into());
        self.read_barrier().await.map_err(unavailable)?;
        let known = self.commits(&reader);
        commits.retain(|partition, _| known.get(*partition).is_none());
        if commits.is_empty() {
            return Ok(());
        }
        let mut changes =
            self.make_room(&reader, known.size_with(&commits)).map_err(|error| AdoptError(error.into()))?;
        changes.extend(commit_changes(&reader, commits, self.node().feature_level()));
        self.replicate(changes).await.map_err(|error| AdoptError(error.into()))
    }
}
