//! Counts the memory of HTTP and gRPC connections by tenant, and closes connections when there is too much of it.
//!
//! ```text
//!   a connection = a fixed part + its read buffer + bytes that no handler has read + the charges of its requests
//! ```
//! A connection cannot wait for this memory, because its client decides what arrives. Refusing new connections would let
//! one client lock all others out. So the node accepts every connection, and closes the ones that [`victims`] selects.
//! The same rule divides the open files, of which every connection uses one.
//!
//! Holds: the counted memory exceeds its limit only until the call that added to it returns. The connections of other
//! nodes are not counted, and the Kafka front counts its own memory.

pub(crate) mod bodies;
pub(crate) mod grpc_answers;
mod victims;

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Weak};

use parking_lot::Mutex;
use thalweg_access::TenantConnection;
use thalweg_memory::{Budget, Purpose, Reservation, Share};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use crate::descriptors;
use crate::ports::grpc::{CONNECTION_WINDOW_BYTES, FRAME_BYTES};
use victims::Candidate;

/// The name of the pool that counts connections.
pub(crate) const OPEN_FILES: &str = "open_files";
const KIB: usize = 1024;
/// The task and the buffers of an idle connection.
const CONNECTION_BYTES: usize = 32 * KIB;
/// Smaller changes are not passed on to the pool, so that small requests do not take its lock.
const STEP_BYTES: usize = 16 * KIB;
/// Idle connections must fill the pool before they reach the number at which the public port refuses clients.
const POOL_BYTES_MAX: usize = 15_000 * CONNECTION_BYTES;
/// The buffer of an HTTP/1.1 connection on the smallest node, and on large ones.
const BUFFER_BYTES_MIN: usize = 64 * KIB;
const BUFFER_BYTES_MAX: usize = 408 * KIB;

/// The connections of one node.
#[derive(Debug)]
pub(crate) struct ConnectionMemory {
    pool: Share,
    limit_bytes: usize,
    files: Share,
    grpc_answers: Share,
    read_ahead: Share,
    requests: Share,
    open: Mutex<BTreeMap<u64, Weak<Connection>>>,
    /// Held while victims are selected, so that two tasks do not close connections for the same excess.
    evicting: Mutex<()>,
    /// Orders connections and requests by their arrival.
    ticks: AtomicU64,
}

/// One connection. It counts until it is [released](Self::release) or dropped.
#[derive(Debug)]
pub(crate) struct Connection {
    node: Arc<ConnectionMemory>,
    id: u64,
    evicted: CancellationToken,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    /// `None` once the connection is released.
    reserved: Option<Reservation>,
    file: Option<Reservation>,
    tenant: Arc<str>,
    is_authenticated: bool,
    /// The tick of its last request, or of its opening.
    used_at: u64,
    /// A read buffer keeps the size of the largest read.
    buffer_bytes: usize,
    /// Received, and not passed to a handler. It includes protocol overhead until no body is lagging.
    unread_bytes: usize,
    /// Request bodies whose handlers are not waiting for more data.
    lagging_bodies: usize,
    charged_bytes: usize,
    /// When each unsent frame of a gRPC response would have reached a slow client.
    frames_due: BTreeMap<u64, Instant>,
}

impl State {
    fn forget_overhead(&mut self) {
        if self.lagging_bodies == 0 {
            self.unread_bytes = 0;
        }
    }
}

/// Bytes that count for a connection until this is dropped.
#[derive(Debug)]
pub(crate) struct Charge {
    connection: Arc<Connection>,
    bytes: usize,
}

impl ConnectionMemory {
    pub(crate) fn new(memory: &Budget) -> Arc<ConnectionMemory> {
        let memory_bytes = memory.limit_bytes() as usize;
        let limit_bytes = (memory_bytes / 4).min(POOL_BYTES_MAX);
        Arc::new(ConnectionMemory {
            pool: memory.pool("connections", limit_bytes),
            limit_bytes,
            files: memory.pool(OPEN_FILES, descriptors::clients_max()),
            grpc_answers: memory.pool("grpc_answers", memory_bytes / 8),
            read_ahead: memory.share(Purpose::ReadAhead).clone(),
            requests: memory.share(Purpose::Requests).clone(),
            open: Mutex::default(),
            evicting: Mutex::default(),
            ticks: AtomicU64::default(),
        })
    }

    /// How much a client may send on one HTTP/2 connection before the node has read it. Many such windows must fit into
    /// the pool, or ordinary back-pressure would close connections.
    pub(crate) fn window_bytes(&self) -> u32 {
        CONNECTION_WINDOW_BYTES.min((self.limit_bytes / 14) as u32)
    }

    /// The largest buffer of an HTTP/1.1 connection, which also limits the head of a request.
    pub(crate) fn buffer_bytes(&self) -> usize {
        (self.limit_bytes / 1024).clamp(BUFFER_BYTES_MIN, BUFFER_BYTES_MAX)
    }

    /// Counts a new connection.
    pub(crate) fn admit(self: &Arc<Self>, ip: IpAddr) -> Arc<Connection> {
        let id = self.tick();
        let tenant: Arc<str> = ip.to_canonical().to_string().into();
        let reserved = Some(self.pool.for_tenant(&tenant).empty());
        let mut file = self.files.for_tenant(&tenant).empty();
        file.resize(1);
        let state = Mutex::new(State { reserved, file: Some(file), tenant, used_at: id, ..State::default() });
        let connection = Arc::new(Connection { node: self.clone(), id, evicted: CancellationToken::new(), state });
        self.open.lock().insert(id, Arc::downgrade(&connection));
        connection.change(|_| ());
        connection
    }

    fn tick(&self) -> u64 {
        self.ticks.fetch_add(1, Relaxed)
    }

    fn connections(&self) -> Vec<Arc<Connection>> {
        self.open.lock().values().filter_map(Weak::upgrade).collect()
    }

    fn evict_excess(&self) {
        let _evicting = self.evicting.lock();
        if self.pool.used_bytes() > self.limit_bytes {
            self.evict_from(&self.pool, self.limit_bytes, |state| state.reserved.as_ref());
        }
    }

    /// Closes a sixteenth of the connections, unless they are too few to have caused a lack of descriptors. Returns how
    /// many will close.
    pub(crate) fn free_descriptors(&self) -> usize {
        let _evicting = self.evicting.lock();
        let open = self.files.used_bytes();
        if open < self.files.limit_bytes() / 4 {
            return 0;
        }
        self.evict_from(&self.files, open, |state| state.file.as_ref())
    }

    fn evict_from(&self, pool: &Share, limit: usize, held: fn(&State) -> Option<&Reservation>) -> usize {
        let candidates = self.connections().into_iter().filter_map(|connection| {
            let state = connection.state.lock();
            Some(Candidate {
                bytes: held(&state)?.bytes(),
                tenant: state.tenant.clone(),
                is_authenticated: state.is_authenticated,
                is_idle: state.charged_bytes == 0,
                used_at: state.used_at,
                connection: connection.clone(),
            })
        });
        let victims = victims::select(candidates.collect(), limit);
        for victim in &victims {
            pool.for_tenant(&victim.tenant).note_held_back();
            victim.connection.evict();
        }
        victims.len()
    }
}

impl Connection {
    /// Resolves when the connection has to be closed at once.
    pub(crate) async fn evicted(&self) {
        self.evicted.cancelled().await;
    }

    /// Stops counting the connection for good.
    pub(crate) fn release(&self) {
        self.release_memory();
        self.state.lock().file = None;
    }

    /// From now on, the connection counts only as an open file.
    pub(crate) fn release_memory(&self) {
        self.state.lock().reserved = None;
    }

    /// Counts one read from the socket.
    pub(crate) fn note_received(&self, bytes: usize) {
        let unread_max = (self.node.window_bytes() + FRAME_BYTES) as usize;
        self.change(|state| {
            state.buffer_bytes = state.buffer_bytes.max(bytes).min(self.node.buffer_bytes());
            state.unread_bytes = (state.unread_bytes + bytes).min(unread_max);
        });
    }

    pub(crate) fn charge(self: &Arc<Self>, bytes: usize) -> Charge {
        let mut charge = Charge { connection: self.clone(), bytes: 0 };
        charge.set(bytes);
        charge
    }

    /// Distinguishes the connections of this node.
    pub(crate) fn id(&self) -> u64 {
        self.id
    }

    /// Whether the pool would be at most half full with so many more bytes, so that they close no connection.
    pub(super) fn has_room_for(&self, bytes: usize) -> bool {
        self.node.pool.used_bytes() + bytes <= self.node.limit_bytes / 2
    }

    /// The share for requests that are too large to count for their connection.
    pub(super) fn requests(&self) -> &Share {
        &self.node.requests
    }

    pub(super) fn evict(&self) {
        self.release();
        self.evicted.cancel();
    }

    fn change(&self, change: impl FnOnce(&mut State)) {
        let mut state = self.state.lock();
        change(&mut state);
        let bytes = CONNECTION_BYTES + state.buffer_bytes.max(state.unread_bytes) + state.charged_bytes;
        let bytes = bytes - bytes % STEP_BYTES;
        let Some(reserved) = &mut state.reserved else { return };
        let has_grown = bytes > reserved.bytes();
        reserved.resize(bytes);
        drop(state);
        if has_grown {
            self.node.evict_excess();
        }
    }
}

impl TenantConnection for Connection {
    fn assign_to(&self, tenant: &str) {
        let mut state = self.state.lock();
        state.is_authenticated = true;
        if *state.tenant != *tenant {
            state.tenant = tenant.into();
            let moved = |before: Reservation| {
                let mut moved = before.share().for_tenant(tenant).empty();
                moved.merge(before);
                moved
            };
            state.reserved = state.reserved.take().map(moved);
            state.file = state.file.take().map(moved);
        }
    }

    fn belongs_to(&self, tenant: &str) -> bool {
        let state = self.state.lock();
        state.is_authenticated && *state.tenant == *tenant
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        self.node.open.lock().remove(&self.id);
    }
}

impl Charge {
    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(crate) fn set(&mut self, bytes: usize) {
        let before = std::mem::replace(&mut self.bytes, bytes);
        if before != bytes {
            self.connection.change(|state| state.charged_bytes = state.charged_bytes - before + bytes);
        }
    }
}

impl Drop for Charge {
    fn drop(&mut self) {
        self.set(0);
    }
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use thalweg_memory::MEMORY_BYTES_MIN;

    use super::*;

    #[test]
    fn a_flood_without_credentials_closes_only_its_own_oldest_connections() {
        let node = ConnectionMemory::new(&Budget::new(MEMORY_BYTES_MIN, 0));
        let connect = |bytes| {
            let connection = node.admit(Ipv4Addr::LOCALHOST.into());
            connection.note_received(bytes);
            assert!(node.pool.used_bytes() <= node.limit_bytes);
            connection
        };
        let known = connect(100);
        known.assign_to("team-b");
        let flood: Vec<_> = (0..5_000).map(|_| connect(60_000)).collect();
        assert!(!known.evicted.is_cancelled() && flood[0].evicted.is_cancelled());
        assert!(flood[4_500..].iter().all(|newcomer| !newcomer.evicted.is_cancelled()));
        drop((known, flood));
        assert_eq!((node.pool.used_bytes(), node.connections().len()), (0, 0));
    }
}
