//! The conditions under which a follower serves the readers of its zone in place of the leader.
//!
//! Holds: a deferred read returns every record that the leader would have returned. A tail may be slightly behind the
//! leader, and ends when its replica is no longer current. A replica that may hide records serves readers only if no fitter
//! voter is running.

use std::time::Duration;

use tokio::time::{sleep, timeout};

use super::{ReadError, ReadPosition};
use crate::replica::Replica;

/// A healthy follower learns of a commit within 40 ms.
const APPLY_TIMEOUT: Duration = Duration::from_millis(250);
/// How often a tail without new records checks its replica.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);

impl Replica {
    /// See [`thalweg_raft::Group::is_current`]. A follower that may hide records is never current.
    pub fn is_current(&self) -> bool {
        self.group().is_current() && !self.is_incomplete_follower()
    }

    fn is_incomplete_follower(&self) -> bool {
        self.state().may_hide_records() && !self.is_leading()
    }

    /// Fails if this replica may hide records, and another one can serve the reader now or after a handover.
    pub(crate) fn check_complete(&self) -> Result<(), ReadError> {
        if !(self.state().awaits_repair() && self.state().may_hide_records()) {
            return Ok(());
        }
        // The next sweep would be too late for an entry that has just been rejected.
        self.check_fitness();
        match self.group().successors().first() {
            None => Ok(()),
            Some(successor) if self.is_leading() => Err(ReadError::HandingOver { successor: *successor }),
            Some(_) => Err(self.not_leader()),
        }
    }

    /// The index that another replica must apply to serve a read from `from`; `None` if no whole batch is unread.
    pub(crate) fn deferred_index(&self, from: ReadPosition) -> Option<u64> {
        let (last, horizon) = self.state().with(|state| (state.last(), state.horizon()));
        let first_unread = horizon.max(from.index.saturating_add(u64::from(from.skip_records > 0)));
        last.filter(|last| last.index >= first_unread).map(|last| last.index.max(self.applied()))
    }

    pub(crate) async fn wait_for_deferred(&self, index: u64) -> Result<(), ReadError> {
        if index > 0 && self.is_incomplete_follower() {
            return Err(ReadError::Lagging);
        }
        let mut applied = self.group().applied();
        let _ = timeout(APPLY_TIMEOUT, applied.wait_for(|applied| *applied >= index)).await;
        if self.applied() >= index { Ok(()) } else { Err(ReadError::Lagging) }
    }

    /// Resolves when this replica is not current.
    pub(crate) async fn until_lagging(&self) {
        while self.is_current() {
            sleep(CHECK_INTERVAL).await;
        }
    }
}
