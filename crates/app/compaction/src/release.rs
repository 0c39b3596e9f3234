//! Releases the ancestors of a shard whose base contains their records, so that the catalog can delete them.
//!
//! Holds: before the release, the shard has a copy of every commit that Kafka's groups made in an ancestor, and the native
//! readers have handled the ancestors' records.

use thalweg_catalog::{CatalogOperation, ConsumerGroup};
use thalweg_client::internal::find_commits;
use thalweg_client::sizes::LossSubject;
use thalweg_proto::v1::OffsetCommit;
use thalweg_shard::cursor::Commit;
use thalweg_types::UnixMillis;

use crate::error::{CALL_TIMEOUT, CompactionError, in_time};
use crate::turn::{LedShard, Outcome};

impl LedShard {
    /// When the shard absorbed its ancestors, if it is time to release them.
    pub(crate) fn release_due(&self) -> Option<UnixMillis> {
        let shard = self.stream.shards.get(self.log.spec().shard)?;
        let absorbed_at = self.replica.bases().current?.closing.first_at;
        let is_pending = !shard.offsets.has_released_ancestors && !self.stream.parents_of(shard.id).is_empty();
        // The delay lets the reads and backups finish that began in an ancestor.
        (is_pending && self.terms.has_passed(self.terms.options.window_ms(), absorbed_at)).then_some(absorbed_at)
    }

    pub(crate) async fn release(&self, absorbed_at: UnixMillis) -> Result<Outcome, CompactionError> {
        if self.awaits_reader(absorbed_at).await? {
            return Ok(Outcome::Deferred);
        }
        let catalog = in_time(self.compaction.node.confirmed_catalog()).await?;
        let confirmed = catalog.stream_by_id(self.stream.id);
        let generations = |group: &ConsumerGroup| (group.generation, group.shard_starts.clone());
        if confirmed
            .is_none_or(|now| now.groups.values().map(generations).ne(self.stream.groups.values().map(generations)))
        {
            return Ok(Outcome::Deferred);
        }
        for group in self.stream.groups.values() {
            if group.is_kafka {
                self.copy_commits(group).await?;
            }
        }
        let shard = self.log.spec().shard;
        let release =
            CatalogOperation::ReleaseAncestors { stream: self.stream.name.clone(), id: self.stream.id, shard };
        in_time((self.compaction.node.change)(release)).await?;
        Ok(Outcome::Done)
    }

    /// Whether a native reader may need an ancestor. That becomes a problem when the reader's hold has ended.
    async fn awaits_reader(&self, absorbed_at: UnixMillis) -> Result<bool, CompactionError> {
        if self.stream.groups.values().all(|group| group.is_kafka) {
            return Ok(false);
        }
        let streams = self.compaction.node.client.streams();
        let subject = LossSubject::StreamName(self.stream.name.to_string());
        let mut awaits = false;
        for unhandled in in_time(streams.preview_loss(subject, Some(absorbed_at))).await?.lost {
            let hold_ms = self.stream.groups.get(&unhandled.group).and_then(ConsumerGroup::compaction_hold_ms);
            if hold_ms.is_some_and(|hold_ms| self.terms.has_passed(hold_ms, absorbed_at)) {
                return Err(CompactionError::ReaderBehind(unhandled.group));
            }
            awaits |= hold_ms.is_some();
        }
        Ok(awaits)
    }

    async fn copy_commits(&self, group: &ConsumerGroup) -> Result<(), CompactionError> {
        let calls = self.compaction.node.client.partitions(&self.stream.name, CALL_TIMEOUT);
        // Each call has its own timeout, because a shard can have any number of ancestors.
        let found = find_commits(&calls, &self.stream, group, self.log.spec().shard).await?.into_iter();
        let commits = found
            .map(|(partition, OffsetCommit { offset, metadata, leader_epoch, .. })| {
                (partition, Commit { offset, metadata, leader_epoch })
            })
            .collect();
        in_time(self.replica.adopt_commits(group, commits)).await
    }
}
