//! The state machine that openraft drives: an [`Applier`] that reads its entries from the log, one page at a time.
//!
//! openraft loads a whole committed range before it applies any of it, whatever its size, and after a restart that range
//! can exceed the node's memory. So [`LogStore`] gives openraft blank placeholders, and the entries are read here.
//! openraft builds its responses from the placeholders, so a response never contains a membership.
//!
//! Holds: a group keeps at most one page of entries in memory in order to apply them.

use std::io;

use bytes::Bytes;
use futures::{Stream, TryStreamExt};
use openraft::storage::{EntryResponder, RaftStateMachine};
use openraft::{OptionalSend, RaftSnapshotBuilder};

use crate::adapter::applier::Applier;
use crate::adapter::codec::{LogId, Snapshot, SnapshotMeta, StoredMembers, TypeConfig};
use crate::adapter::log_store::LogStore;

/// The replicated state of a group, and the log that is applied to it.
pub(crate) struct PagedApplier {
    pub(crate) applier: Applier,
    pub(crate) store: LogStore,
}

impl RaftStateMachine<TypeConfig> for PagedApplier {
    type SnapshotData = Bytes;
    type SnapshotBuilder = Applier;

    async fn applied_state(&mut self) -> io::Result<(Option<LogId>, StoredMembers)> {
        Ok(self.applier.applied_state())
    }

    async fn apply<S>(&mut self, mut placeholders: S) -> io::Result<()>
    where
        S: Stream<Item = io::Result<EntryResponder<TypeConfig>>> + Unpin + OptionalSend,
    {
        let mut range = None;
        let mut responders = Vec::new();
        while let Some((placeholder, responder)) = placeholders.try_next().await? {
            let index = placeholder.log_id.index;
            range.get_or_insert(index..index).end = index + 1;
            responders.extend(responder.map(|responder| (index, responder)));
        }
        drop(placeholders);
        let Some(range) = range else { return Ok(()) };
        let mut responders = responders.into_iter().peekable();
        let entries = self.store.entries_to_apply(range).map_ok(move |entry| {
            let responder = responders.next_if(|(index, _)| *index == entry.log_id.index);
            (entry, responder.map(|(_, responder)| responder))
        });
        self.applier.apply(entries).await
    }

    async fn get_snapshot_builder(&mut self) -> Applier {
        self.applier.clone()
    }

    async fn install_snapshot(&mut self, meta: &SnapshotMeta, snapshot: Bytes) -> io::Result<()> {
        self.applier.install_snapshot_and_trim(meta, snapshot).await
    }

    async fn get_current_snapshot(&mut self) -> io::Result<Option<Snapshot>> {
        self.applier.current_snapshot()
    }
}

impl RaftSnapshotBuilder<TypeConfig> for Applier {
    type SnapshotData = Bytes;

    async fn build_snapshot(&mut self) -> io::Result<Snapshot> {
        self.current_snapshot()?.ok_or_else(|| io::Error::other("no snapshot is due"))
    }
}
