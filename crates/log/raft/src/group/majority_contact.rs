//! Whether a majority follows this replica as its leader.

use std::collections::BTreeSet;
use std::sync::Arc;

use parking_lot::Mutex;
use thalweg_types::NodeId;
use tokio::time::Instant;

use super::core::RaftCore;
use crate::read::{ReadBarrierError, ReadIndex};
use crate::single_flight::SingleFlight;

/// The contact of a leader with the majority of its voters.
pub(crate) struct MajorityContact {
    pub(crate) core: Arc<RaftCore>,
    /// When this leader lost contact with a majority; `None` once a majority has confirmed it since.
    lost_at: Mutex<Option<Instant>>,
    pub(crate) read_confirmations: SingleFlight<Result<ReadIndex, ReadBarrierError>>,
}

impl MajorityContact {
    pub(super) fn new(core: Arc<RaftCore>) -> MajorityContact {
        MajorityContact { core, lost_at: Mutex::default(), read_confirmations: SingleFlight::default() }
    }

    /// Whether this leader reaches a majority of the voters, and that majority has confirmed it since the
    /// last time it did not. While it was out of reach, the majority may have elected another leader.
    pub(super) fn is_confirmed(&self, voters: &BTreeSet<NodeId>) -> bool {
        !self.core.lacks_majority(voters) && !self.is_unconfirmed()
    }

    pub(crate) fn is_unconfirmed(&self) -> bool {
        self.lost_at.lock().is_some()
    }

    /// Called when a peer is down. Notes the time if this replica has lost contact with a majority.
    pub(crate) fn note_peer_down(&self) {
        let voters = self.core.status.borrow().voters.clone();
        if self.core.lacks_majority(&voters) {
            self.note_loss();
        }
    }

    /// Notes that the other voters may have elected another leader by now.
    pub(crate) fn note_loss(&self) {
        *self.lost_at.lock() = Some(Instant::now());
    }

    /// Called when a majority that was asked at `asked_at` has confirmed this leader.
    pub(crate) fn note_confirmation(&self, asked_at: Instant) {
        self.lost_at.lock().take_if(|lost_at| *lost_at < asked_at);
    }
}
