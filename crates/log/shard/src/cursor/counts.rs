//! The leader's part in the counts of readers: it collects them, and writes them into the log together with cursors.
//!
//! The owner of a cursor reports totals, so a repeated report changes nothing. The leader itself adds what it sees: the
//! acknowledgements of queues, and the records that [expire](super::expired).
//!
//! Holds: no position depends on a count. Until all nodes know counts, the leader drops them.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use thalweg_catalog::{ConsumerGroup, FeatureLevel};
use thalweg_types::{ReaderCounts, ShardId};

use super::{CursorChange, ReaderKey};
use crate::append::AppendError;
use crate::replica::Replica;

/// How long the leader collects its own counts. It is short, because no other node would report them again.
const COLLECT: Duration = Duration::from_millis(500);

impl ReaderKey {
    /// Names a reader of the catalog in one of its shards.
    pub(crate) fn of(group: &ConsumerGroup, shard: ShardId) -> ReaderKey {
        match group.is_queue() {
            true => ReaderKey::of_queue(group.generation),
            false => ReaderKey { group: group.name.clone(), generation: group.generation_in(shard) },
        }
    }

    /// A shard knows a queue by its generation only.
    pub(crate) fn of_queue(generation: u64) -> ReaderKey {
        ReaderKey { group: String::new(), generation }
    }
}

impl Replica {
    /// The counts of a reader, with those that are not replicated yet.
    pub(crate) fn reader_counts(&self, reader: &ReaderKey) -> ReaderCounts {
        let collected = self.cursor_keeper().counts.lock().get(reader).cloned();
        let mut counts = collected.unwrap_or_default();
        counts.merge(&self.replicated_counts(reader));
        counts
    }

    fn replicated_counts(&self, reader: &ReaderKey) -> ReaderCounts {
        self.state().with(|state| state.cursors().counts(reader).cloned()).unwrap_or_default()
    }

    /// Changes the counts of a reader in memory. The next entry with cursors has them.
    pub(crate) fn change_counts(&self, reader: &ReaderKey, change: impl FnOnce(&mut ReaderCounts)) {
        if self.node().feature_level() >= FeatureLevel::MANAGED_JOBS {
            let mut collected = self.cursor_keeper().counts.lock();
            let counts = collected.entry(reader.clone()).or_default();
            counts.merge(&self.replicated_counts(reader));
            change(counts);
        }
    }

    /// Adds to the counts of a reader, and replicates them soon.
    pub(crate) fn count_soon(self: &Arc<Self>, reader: &ReaderKey, more: &ReaderCounts) {
        if *more == ReaderCounts::default() {
            return;
        }
        self.change_counts(reader, |counts| counts.add(more));
        if self.cursor_keeper().is_counting.swap(true, Ordering::AcqRel) {
            return;
        }
        let replica = self.clone();
        tokio::spawn(async move {
            tokio::time::sleep(COLLECT).await;
            replica.cursor_keeper().is_counting.store(false, Ordering::Release);
            if let Err(error) = replica.save_counts().await {
                tracing::debug!(%error, "counts were not replicated");
            }
        });
    }

    /// Replicates the collected counts now.
    pub(crate) async fn save_counts(&self) -> Result<(), AppendError> {
        self.replicate(Vec::new()).await
    }

    /// The changes that bring the replicated counts up to date.
    pub(super) fn unsaved_counts(&self) -> Vec<CursorChange> {
        let mut changes = Vec::new();
        let mut is_growing = false;
        let mut collected = self.cursor_keeper().counts.lock();
        collected.retain(|reader, counts| {
            let replicated = self.replicated_counts(reader);
            counts.merge(&replicated);
            if *counts == replicated {
                return false;
            }
            is_growing |= replicated == ReaderCounts::default();
            let error = counts.error.clone().filter(|_| counts.error != replicated.error);
            let counts = ReaderCounts::from_parts(counts.tallies(), error);
            changes.push(CursorChange::Count { reader: reader.clone(), counts });
            true
        });
        if is_growing {
            for reader in self.gone_readers() {
                collected.remove(&reader);
                changes.push(CursorChange::DropCounts { reader });
            }
        }
        changes
    }

    /// The readers with counts that were deleted or moved. Generations are revisions of the catalog.
    pub(crate) fn gone_readers(&self) -> Vec<ReaderKey> {
        let spec = self.spec();
        let Some(catalog) = self.node().catalog() else { return Vec::new() };
        let Some(stream) = catalog.stream_by_id(spec.stream_id) else { return Vec::new() };
        let known: BTreeSet<_> = stream.groups.values().map(|group| ReaderKey::of(group, spec.shard)).collect();
        let is_gone = |reader: &&ReaderKey| reader.generation <= catalog.revision() && !known.contains(*reader);
        self.state().with(|state| state.cursors().readers().filter(is_gone).cloned().collect())
    }
}
