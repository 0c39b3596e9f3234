//! Begins and ends the replacement of all shards after a rollback of the disks. [`crate::rollback`] plans its steps.

use thalweg_types::{StreamId, StreamName, UnixMillis};

use crate::history_ids::{first_id, first_shard_id};
use crate::{Applied, Catalog, Outcome, Refusal, Rollback};

impl Catalog {
    /// A request with another id starts over, even while shards are being replaced: the snapshot may have been taken
    /// during that work, and then the finished children have lost records too.
    pub(super) fn begin_rollback(&mut self, request: u64, offset_gap: Option<u64>, now: UnixMillis) -> Outcome {
        if self.rollback.is_some_and(|known| known.request == request) {
            return Ok(Applied::Unchanged);
        }
        if self.closed_standby().is_some() {
            return Err(Refusal::RollbackOfStandby);
        }
        let names: Vec<StreamName> = self.streams().map(|stream| stream.name.clone()).collect();
        for name in names.iter().filter(|name| !name.is_internal()) {
            let stream = self.stream_mut(name)?;
            stream.next_shard = first_shard_id(stream.next_shard, now);
        }
        // Backups, tiered objects and checkpoints may name streams that the lost history has created.
        self.next_stream = StreamId(first_id(self.next_stream.0, now));
        // A running client ignores routing images below the newest revision that it has seen. The generations of
        // consumer groups are revisions too.
        self.revision = first_id(self.revision, now);
        self.rollback = Some(Rollback { request, first_group: self.next_group, offset_gap, is_complete: false });
        Ok(Applied::Changed)
    }

    pub(super) fn end_rollback(&mut self, request: u64) -> Applied {
        let ended = self.running_rollback().filter(|running| running.request == request);
        match ended.filter(|_| self.stale_shards().next().is_none()).copied() {
            Some(ended) => {
                self.rollback = Some(Rollback { is_complete: true, ..ended });
                Applied::Changed
            }
            None => Applied::Unchanged,
        }
    }
}
