//! Bounds the connections of a node, separately before and after the login.
//!
//! Holds: a new connection is never refused. If there are too many, the oldest one of the tenant with the most is closed.
//! Connections that never log in therefore neither keep a client from logging in, nor displace one that has.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;
use thalweg_memory::{Budget, Purpose, Reservation, Share};
use tokio::sync::Notify;

use crate::fair_table::FairTable;

/// Together, they leave a part of the public port's connections to the other APIs.
const NEW_MAX: usize = 2_048;
const ESTABLISHED_MAX: usize = 12_288;
/// The limits follow the share for requests. The smallest node has 1,024 new and 4,096 established connections.
const SHARE_BYTES_PER_NEW: usize = 16 * 1024;
const SHARE_BYTES_PER_ESTABLISHED: usize = 4 * 1024;

pub(crate) struct Connections {
    /// They have yet to log in or, if they need no login, to complete a request.
    pub(super) new: Arc<Slots>,
    pub(super) established: Arc<Slots>,
}

pub(super) struct Slots {
    open: Mutex<FairTable<u64, Arc<Notify>>>,
    last_id: AtomicU64,
    /// Reports the connections of each tenant to metrics and `status`.
    counts: Share,
}

/// The entry of one connection, which is removed when this is dropped.
pub(super) struct Slot {
    slots: Arc<Slots>,
    id: u64,
    /// Is notified when the connection has to close.
    pub(super) displaced: Arc<Notify>,
    _count: Reservation,
}

impl Connections {
    pub(crate) fn new(budget: &Budget) -> Connections {
        let bytes = budget.share(Purpose::Requests).limit_bytes();
        let slots = |name, limit| {
            let open = Mutex::new(FairTable::new(limit));
            Arc::new(Slots { open, last_id: AtomicU64::new(0), counts: budget.pool(name, limit) })
        };
        Connections {
            new: slots("kafka_logins", (bytes / SHARE_BYTES_PER_NEW).min(NEW_MAX)),
            established: slots("kafka_connections", (bytes / SHARE_BYTES_PER_ESTABLISHED).min(ESTABLISHED_MAX)),
        }
    }
}

impl Slots {
    pub(super) fn occupy(self: &Arc<Self>, tenant: &str, displaced: Arc<Notify>) -> Slot {
        let id = self.last_id.fetch_add(1, Ordering::Relaxed);
        let oldest = self.open.lock().insert(tenant, id, displaced.clone());
        let mut count = self.counts.for_tenant(tenant).empty();
        if let Some(oldest) = oldest {
            oldest.notify_one();
            // A refusal marks the tenant as held back.
            count.grow_or_refuse(1);
        }
        count.resize(1);
        Slot { slots: self.clone(), id, displaced, _count: count }
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        self.slots.open.lock().remove(&self.id);
    }
}
