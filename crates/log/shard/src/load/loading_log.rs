//! Shortens the log of a shard while it is being loaded, so that a standby cluster needs no more disk than its source.
//!
//! All indexes of such a log are those of the backup, so no entry can carry a trim or a cut. The node is the only replica:
//! it changes the state directly, and saves it together with the new beginning of the log.

use std::sync::Arc;

use bytes::Bytes;
use thalweg_catalog::{Loading, ReplicaSpec};
use thalweg_types::UnixMillis;

use super::{Load, LoadError};
use crate::command::{EntryFacts, ShardCommand};
use crate::host::Host;
use crate::read::{DataPage, ReadError, Search, as_data};
use crate::replica::machine::SharedState;
use crate::replica::retention::SweepError;

/// The log of a shard that is being loaded on this node.
#[derive(Clone)]
pub(crate) struct LoadingLog {
    host: Arc<Host>,
    spec: Arc<ReplicaSpec>,
    state: Arc<SharedState>,
}

impl LoadingLog {
    pub(crate) async fn open(host: Arc<Host>, spec: Arc<ReplicaSpec>) -> Result<LoadingLog, LoadError> {
        let state = Load::lock(&host, &spec).await?.state.clone();
        Ok(LoadingLog { host, spec, state })
    }

    pub(crate) fn spec(&self) -> Arc<ReplicaSpec> {
        self.spec.clone()
    }

    pub(crate) fn state(&self) -> &SharedState {
        &self.state
    }

    /// The batches from a local index on. A loader has checked them, so none is rejected.
    pub(crate) async fn read(&self, mut from: u64, max_bytes: usize) -> Result<DataPage, ReadError> {
        let unreadable = |reason: String| ReadError::Io { reason };
        loop {
            let load = Load::lock(&self.host, &self.spec).await.map_err(|error| unreadable(error.to_string()))?;
            let page = load.loader.read(from, max_bytes).await.map_err(|error| unreadable(error.to_string()))?;
            let entries = page.entries.into_iter().filter_map(|entry| as_data(entry.index, entry.payload));
            let page = DataPage { entries: entries.collect(), next_index: page.next_index };
            if !page.entries.is_empty() || page.next_index == from {
                return Ok(page);
            }
            from = page.next_index;
        }
    }

    /// Applies a trim or a cut, which `command` makes from the present time.
    pub(crate) async fn shorten(&self, command: impl FnOnce(UnixMillis) -> ShardCommand) -> Result<(), LoadError> {
        let node = &self.host.node;
        let payload = command(node.clock.now()).to_payload(Bytes::new(), node.feature_level())?;
        Ok(Load::lock(&self.host, &self.spec).await?.loader.shorten(&payload).await?)
    }

    /// Trims what is past the retention of `spec`, and past the hold of every job that the stream will get.
    pub(crate) async fn expire(&self, spec: &ReplicaSpec, now: UnixMillis) -> Result<(), SweepError> {
        if self.is_compacted() {
            return Ok(());
        }
        let catalog = self.host.node.catalog();
        let loading = catalog.as_ref().and_then(|catalog| catalog.stream_by_id(spec.stream_id)?.loading.as_ref());
        let Some(Loading { groups, .. }) = loading else { return Ok(()) };
        let hold_ms = groups.values().filter_map(|group| Some(group.job.as_ref()?.hold_ms)).max().unwrap_or(0);
        let search = Search { extent: self.state.with(|state| state.extent()), spec, node: &self.host.node };
        let cutoff = spec.deletable_until(now).minus_ms(hold_ms);
        if let Some(last) = search.last_before(cutoff, |index| self.first_from(index)).await? {
            self.shorten(|at| ShardCommand::Trim { last, at }).await?;
        }
        Ok(())
    }

    /// Trims the batches below an index. It leaves tiered ones until the index has passed them all.
    pub(super) async fn trim_below(&self, index: u64) -> Result<(), SweepError> {
        let extent = self.state.with(|state| state.extent());
        if self.is_compacted() || extent.is_sealed || index <= extent.horizon() || index < extent.local_first() {
            return Ok(());
        }
        let last = if extent.last.is_none_or(|last| last.index < index) {
            extent.last
        } else {
            let Some(first_kept) = self.first_from(index).await? else { return Ok(()) };
            let search = Search { extent, spec: &self.spec, node: &self.host.node };
            search.last_before(first_kept.arrived, |index| self.first_from(index)).await?
        };
        if let Some(last) = last.filter(|last| last.index >= extent.horizon()) {
            self.shorten(|at| ShardCommand::Trim { last, at }).await?;
        }
        Ok(())
    }

    /// Whether only closing batches may trim the log. Any other trim could pass the cut of a base that has yet to arrive.
    fn is_compacted(&self) -> bool {
        self.spec.compaction.is_some() || self.state.with(|state| state.bases().is_used())
    }

    async fn first_from(&self, index: u64) -> Result<Option<EntryFacts>, ReadError> {
        Ok(self.read(index, 1).await?.entries.first().map(|entry| entry.facts))
    }
}
