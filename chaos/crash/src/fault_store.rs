//! A record store with the same faults as its node's disk.

use std::sync::Arc;

use bytes::Bytes;
use thalweg_storage::store::{AtEntry, Change, Reclaimed, Reference, Room};
use thalweg_storage::{LogEntry, RecordStore, StoreError};
use thalweg_types::GroupId;

use crate::fault_disk::{Faults, Step};

/// A record store with injected faults.
pub struct FaultStore {
    inner: Arc<dyn RecordStore>,
    faults: Faults,
}

impl FaultStore {
    /// Wraps a record store.
    pub fn new(inner: Arc<dyn RecordStore>, faults: &Faults) -> FaultStore {
        FaultStore { inner, faults: faults.clone() }
    }

    fn around(&self, step: Step, run: impl FnOnce() -> Result<(), StoreError>) -> Result<(), StoreError> {
        let run = || run().map_err(std::io::Error::other);
        self.faults.around(step, run).map_err(|error| StoreError::Failed(error.to_string()))
    }
}

impl RecordStore for FaultStore {
    fn metas(&self) -> Result<Vec<(GroupId, Bytes)>, StoreError> {
        self.inner.metas()
    }

    fn node(&self) -> Result<Option<Bytes>, StoreError> {
        self.inner.node()
    }

    fn put(&self, group: GroupId, entries: &[LogEntry]) -> Result<(), StoreError> {
        self.around(Step::Put, || self.inner.put(group, entries))
    }

    fn refer(&self, group: GroupId, references: &[Reference]) -> Result<(), StoreError> {
        self.around(Step::Put, || self.inner.refer(group, references))
    }

    fn commit(&self, changes: &[Change]) -> Result<(), StoreError> {
        self.around(Step::Commit, || self.inner.commit(changes))
    }

    fn read(&self, group: GroupId, from: u64, to: u64, max_bytes: usize) -> Result<Vec<LogEntry>, StoreError> {
        self.inner.read(group, from, to, max_bytes)
    }

    fn references(
        &self,
        group: GroupId,
        from: u64,
        to: u64,
        max: usize,
        at_entry: AtEntry,
    ) -> Result<Vec<Reference>, StoreError> {
        self.inner.references(group, from, to, max, at_entry)
    }

    fn segments(&self) -> Result<Vec<(u64, Bytes)>, StoreError> {
        self.inner.segments()
    }

    fn is_reclaim_due(&self) -> bool {
        self.inner.is_reclaim_due()
    }

    /// A store ignores errors here, because a failure loses no data.
    fn reclaim(&self, room: Room<'_>) -> Reclaimed {
        let mut reclaimed = Reclaimed::default();
        let _ = self.around(Step::Reclaim, || {
            reclaimed = self.inner.reclaim(room);
            Ok(())
        });
        reclaimed
    }

    fn recover(&self) -> Result<(), StoreError> {
        self.inner.recover()
    }

    fn damage(&self) -> Option<String> {
        self.inner.damage()
    }

    fn stop(&self) {
        self.inner.stop();
    }

    fn bytes_on_disk(&self) -> u64 {
        self.inner.bytes_on_disk()
    }
}
