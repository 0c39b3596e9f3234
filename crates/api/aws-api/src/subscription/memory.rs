//! The memory for the events of one tenant's subscriptions.

use thalweg_memory::{Purpose, Reservation, Share};

use crate::Gateway;
use crate::call::Call;
use crate::http::CROWDING_MAX;

/// A caller's views of the two shares for events. Cheap to clone.
#[derive(Clone)]
pub(crate) struct EventMemory {
    sending: Share,
    waiting: Share,
}

impl EventMemory {
    pub(crate) fn of(gateway: &Gateway, call: &Call) -> EventMemory {
        let view = |purpose| call.share_of(gateway.config().memory.share(purpose));
        EventMemory { sending: view(Purpose::Events), waiting: view(Purpose::WaitingEvents) }
    }

    /// Waits for memory for an event, which it holds until its subscriber has taken it. Returns `None` if too many
    /// events wait.
    pub(super) async fn reserve(&self, bytes: usize) -> Option<Reservation> {
        if let Some(room) = self.sending.try_reserve(bytes) {
            return Some(room);
        }
        let _waiting = self.waiting.reserve_or_refuse(bytes)?;
        Some(self.sending.reserve(bytes).await)
    }

    /// Memory for a page that waits for its turn to be encoded, if it is free now.
    pub(super) fn try_reserve(&self, bytes: usize) -> Option<Reservation> {
        self.sending.try_reserve(bytes).filter(|_| !self.is_full())
    }

    /// Whether events that subscribers do not take may soon delay others.
    pub(super) fn is_full(&self) -> bool {
        self.sending.waiting() > 0 || self.sending.used_bytes() > self.sending.limit_bytes() / 2
    }

    /// Ends when an event has held its memory for too long while another tenant waits.
    pub(super) async fn crowding_out(&self) {
        self.sending.crowding_out_after(CROWDING_MAX).await;
    }
}
