//! Reads for those who only measure. They go through all shards and readers of a node in turn, so none of them may wait for
//! storage that hangs. The fetch goes on, and serves the next measurement.

use thalweg_types::UnixMillis;

use super::{ColdError, DataPage, ReadError, data_from, first_since};
use crate::replica::Replica;

impl Replica {
    /// Limits the time of a read that `is_cold`.
    pub(crate) async fn glance<T>(
        &self,
        is_cold: bool,
        read: impl Future<Output = Result<T, ReadError>>,
    ) -> Result<T, ReadError> {
        if !is_cold {
            return read.await;
        }
        let silent = || ColdError::Unavailable("the object storage is not responding");
        tokio::time::timeout(self.node().cold()?.patience(), read).await.unwrap_or_else(|_| Err(silent().into()))
    }

    /// Whether a read from this index on begins with tiered records.
    pub(crate) fn is_cold_from(&self, index: u64) -> bool {
        let cold = self.extent().cold();
        cold.contains(&index.max(cold.start))
    }

    /// See [`data_from`].
    pub(crate) async fn glance_from(&self, index: u64, max_bytes: usize) -> Result<DataPage, ReadError> {
        self.glance(self.is_cold_from(index), data_from(self, index, max_bytes)).await
    }

    /// See [`first_since`].
    pub(crate) async fn glance_since(&self, time: UnixMillis) -> Result<u64, ReadError> {
        self.glance(self.last_cold_arrival() >= Some(time), first_since(self, time)).await
    }

    /// When the newest tiered batch arrived. A reader that stands among tiered records is at least so far behind.
    pub(crate) fn last_cold_arrival(&self) -> Option<UnixMillis> {
        let extent = self.extent();
        extent.before_local().filter(|_| !extent.cold().is_empty()).map(|last| last.arrived)
    }
}
