//! Passes the memory of a response from the service that reads its records to the port that sends them.
//!
//! Holds: the records are counted without a gap, from before they are read until the port drops their reservation.

use std::sync::Arc;

use parking_lot::Mutex;

use crate::{Reservation, Share};

/// The memory of the responses of one call. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Unsent {
    share: Share,
    produced: Arc<Mutex<Reservation>>,
}

impl Unsent {
    /// For a call of the tenant of this view.
    pub fn new(share: Share) -> Unsent {
        Unsent { produced: Arc::new(Mutex::new(share.empty())), share }
    }

    /// The view from which the service reserves before it reads.
    pub fn share(&self) -> &Share {
        &self.share
    }

    /// Keeps the reservation of a response until the response is encoded.
    pub fn keep(&self, reservation: Reservation) {
        self.produced.lock().merge(reservation);
    }

    /// The reservation for so many encoded bytes, which replaces all that were kept.
    pub fn encoded(&self, bytes: usize) -> Reservation {
        let mut reservation = std::mem::replace(&mut *self.produced.lock(), self.share.empty());
        reservation.resize(bytes);
        reservation
    }
}
