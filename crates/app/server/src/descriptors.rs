//! Divides the process's limit of open files among clients, monitoring, other nodes and storage.
//!
//! ```text
//!   share of the limit        public port                  admin port    peer port   log and record store
//!   0 ─────────── 8/16 ─ 9/16 ─ 10/16 ─ 12/16 ── 16/16
//!   ├─ clients ────┤      │       │       │        │
//!   ├─ monitoring ────────┤       │       │        │
//!   ├─ calls of other nodes ──────┤       │        │
//!   ├─ consensus with other nodes ────────┤        │
//!   ├─ log and record store ───────────────────────┤
//! ```
//! The kernel gives a new descriptor the lowest free number. If the number of a new connection is beyond
//! its part, all lower descriptors are in use, and the connection is closed at once. Before clients get that far,
//! their port is [running short](Port::running_short), and the tenant with the most connections loses some.
//!
//! Nodes call each other on the public port, for the records that clients send to the wrong node. When clients have used
//! up their part, the port passes further connections on to the [`reserve`](Port::with_reserve), which serves
//! [only nodes](crate::node_calls).
//! Holds: no connection takes a descriptor of the last quarter. However many connections clients and monitoring
//! keep open, a sixteenth is left for calls of other nodes, and an eighth for consensus.

use std::io;
use std::net::SocketAddr;
use std::os::fd::AsRawFd;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Mutex as AsyncMutex, Notify, mpsc};
use tokio::time::Instant;

use crate::ports::public::Connections;

/// The limit that a node sets if it may: more than all its connections and files need.
const WANTED: u64 = 131_072;
/// Below this limit a node warns at its start that clients may be refused.
const PLENTY: u64 = 16_384;
/// Pause after a failed accept, for example because the process has no free descriptor.
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);
/// Least time between two log messages about refused connections.
const LOG_INTERVAL: Duration = Duration::from_secs(60);
/// Number of clients' connections from which on the public port only takes those of nodes. It is below the number at
/// which the port closes all further ones.
const CLIENTS_MAX: usize = 16_000;
/// With this number, the port is running short. Neither HTTP nor Kafka clients alone can reach it.
const CLIENTS_SHORT: usize = 15_500;
/// Connections that wait to be taken over by the reserve. It takes them at once, so more are not worth keeping.
const RESERVE_QUEUE: usize = 64;

/// Why connections are refused, and the remedy.
pub(crate) const TOO_MANY_FILES: &str = "too many files are open; raise LimitNOFILE or `ulimit -n`";

/// Raises the limit of this process as far as it may, and warns if the limit is still low.
pub(crate) fn raise_limit() {
    let limit = getrlimit(Resource::Nofile);
    if let Some(raised) = raised(limit)
        && let Err(error) = setrlimit(Resource::Nofile, raised)
    {
        tracing::warn!(%error, "cannot raise the open file limit");
    }
    let files = open_files_max();
    if files < PLENTY {
        tracing::warn!(
            files,
            clients = DescriptorShare::Clients.end(files),
            "the open file limit is low, so this node can accept only a few connections; raise the hard limit with \
             `ulimit -Hn 65536`, or with LimitNOFILE=65536 in the systemd unit"
        );
    }
}

fn raised(limit: Rlimit) -> Option<Rlimit> {
    let wanted = limit.maximum.map_or(WANTED, |maximum| maximum.min(WANTED));
    let is_lower = limit.current.is_some_and(|current| current < wanted);
    is_lower.then_some(Rlimit { current: Some(wanted), maximum: limit.maximum })
}

fn open_files_max() -> u64 {
    getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX)
}

/// The most connections of clients, if the node had no other open file.
pub(crate) fn clients_max() -> usize {
    DescriptorShare::Clients.end(open_files_max()).min(CLIENTS_MAX as u64) as usize
}

/// Number of connections in the share of [`DescriptorShare::NodeCalls`] that may be open before a node has shown its
/// key: at most a quarter of the share.
pub(crate) fn trials_max() -> usize {
    (open_files_max() / 64).clamp(4, 16) as usize
}

/// The purpose of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum DescriptorShare {
    /// Clients on the public port.
    Clients,
    /// Callers of the admin port, which may be any program that reaches it.
    Monitoring,
    /// Other nodes on the public port.
    NodeCalls,
    /// Other nodes on the peer port.
    Nodes,
}

impl DescriptorShare {
    /// The first descriptor that is beyond this share.
    fn end(self, files: u64) -> u64 {
        match self {
            DescriptorShare::Clients => files / 2,
            DescriptorShare::Monitoring => files / 16 * 9,
            DescriptorShare::NodeCalls => files / 8 * 5,
            DescriptorShare::Nodes => files / 4 * 3,
        }
    }
}

/// The connections that the ports of a node have refused. Clones share them.
#[derive(Clone, Debug, Default)]
pub(crate) struct Refusals(Arc<Mutex<Refused>>);

#[derive(Debug, Default)]
struct Refused {
    count: u64,
    logged_at: Option<Instant>,
    /// Since when every connection of a client was refused.
    clients_since: Option<Instant>,
}

impl Refusals {
    /// Counts a refused connection.
    pub(crate) fn note(&self, why: &'static str) {
        let mut refused = self.0.lock();
        refused.count += 1;
        if refused.logged_at.is_none_or(|at| at.elapsed() >= LOG_INTERVAL) {
            refused.logged_at = Some(Instant::now());
            tracing::warn!(refused = refused.count, open_files_max = open_files_max(), why, "refusing new connections");
        }
    }

    /// Number of refused connections since the start.
    pub(crate) fn count(&self) -> u64 {
        self.0.lock().count
    }

    fn note_client(&self, is_admitted: bool) {
        let since = &mut self.0.lock().clients_since;
        *since = if is_admitted { None } else { since.or(Some(Instant::now())) };
    }

    /// How long every new connection of a client has been refused.
    pub(crate) fn clients_refused_for(&self) -> Duration {
        self.0.lock().clients_since.map_or(Duration::ZERO, |since| since.elapsed())
    }
}

/// A port that leaves enough descriptors for the rest of the process.
#[derive(Debug)]
pub(crate) struct Port {
    source: Source,
    share: DescriptorShare,
    refusals: Refusals,
    short: Notify,
}

/// Where the connections of a port come from.
#[derive(Debug)]
enum Source {
    Listener {
        listener: TcpListener,
        reserve: Option<Reserve>,
    },
    /// The connections that another port has no room for.
    Passed(AsyncMutex<mpsc::Receiver<(TcpStream, SocketAddr)>>),
}

/// Takes the connections for which clients have left no room.
#[derive(Debug)]
struct Reserve {
    clients: Connections,
    connections: mpsc::Sender<(TcpStream, SocketAddr)>,
}

impl Port {
    pub(crate) fn new(listener: TcpListener, share: DescriptorShare, refusals: Refusals) -> Port {
        Port { source: Source::Listener { listener, reserve: None }, share, refusals, short: Notify::new() }
    }

    /// Passes the connections that are beyond the share of this port, or beyond the number of `clients`, on to a second
    /// port, which has the share of [`DescriptorShare::NodeCalls`].
    pub(crate) fn with_reserve(self, clients: Connections) -> (Port, Port) {
        let (connections, passed) = mpsc::channel(RESERVE_QUEUE);
        let (share, refusals) = (DescriptorShare::NodeCalls, self.refusals.clone());
        let reserved = Port { source: Source::Passed(AsyncMutex::new(passed)), share, refusals, short: Notify::new() };
        let source = match self.source {
            Source::Listener { listener, .. } => {
                Source::Listener { listener, reserve: Some(Reserve { clients, connections }) }
            }
            passed @ Source::Passed(_) => passed,
        };
        (Port { source, ..self }, reserved)
    }

    /// Accepts the next connection whose descriptor is within the share.
    pub(crate) async fn accept(&self) -> (TcpStream, SocketAddr) {
        loop {
            let (accepted, reserve) = match &self.source {
                Source::Listener { listener, reserve } => (listener.accept().await, reserve.as_ref()),
                Source::Passed(passed) => match passed.lock().await.recv().await {
                    Some(passed) => (Ok(passed), None),
                    // The port that passes connections on has closed.
                    None => std::future::pending().await,
                },
            };
            let (socket, from) = match accepted {
                Ok(accepted) => accepted,
                Err(error) => {
                    tracing::debug!(%error, "a connection was not accepted");
                    self.refusals.note("accepting a connection failed");
                    self.note_admission(false);
                    tokio::time::sleep(ACCEPT_PAUSE).await;
                    continue;
                }
            };
            let descriptor = socket.as_raw_fd() as u64;
            let end = self.share.end(open_files_max());
            let is_short = descriptor >= end / 8 * 7 || reserve.is_some_and(|it| it.clients.open() >= CLIENTS_SHORT);
            if is_short && self.share == DescriptorShare::Clients {
                self.short.notify_one();
            }
            let is_beyond = descriptor >= end;
            let has_room = !is_beyond && reserve.is_none_or(|reserve| reserve.clients.open() < CLIENTS_MAX);
            self.note_admission(has_room);
            match reserve {
                Some(reserve) if !has_room => {
                    if reserve.connections.try_send((socket, from)).is_err() {
                        self.refusals.note(TOO_MANY_FILES);
                    }
                }
                _ if is_beyond => {
                    drop(socket);
                    self.refusals.note(TOO_MANY_FILES);
                }
                _ => return (socket, from),
            }
        }
    }

    fn note_admission(&self, is_admitted: bool) {
        if self.share == DescriptorShare::Clients {
            self.refusals.note_client(is_admitted);
        }
    }

    /// Resolves when a client has connected while seven eighths of the clients' descriptors were in use.
    pub(crate) async fn running_short(&self) {
        self.short.notified().await;
    }

    /// The accepted connections, with `TCP_NODELAY` set.
    pub(crate) fn into_stream(self) -> impl futures::Stream<Item = io::Result<TcpStream>> {
        futures::stream::unfold(self, |port| async {
            loop {
                let (socket, _) = port.accept().await;
                // This fails if the connection has ended already.
                if socket.set_nodelay(true).is_ok() {
                    return Some((Ok(socket), port));
                }
            }
        })
    }

    pub(crate) fn refusals(&self) -> &Refusals {
        &self.refusals
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_limit_is_raised_as_far_as_it_may_and_never_lowered() {
        let of = |current, maximum| raised(Rlimit { current, maximum }).and_then(|raised| raised.current);
        assert_eq!(of(Some(1_024), Some(4_096)), Some(4_096));
        assert_eq!(of(Some(1_024), Some(1 << 30)), Some(WANTED));
        assert_eq!(of(Some(1_024), None), Some(WANTED));
        assert_eq!(of(Some(1_024), Some(1_024)), None);
        assert_eq!(of(Some(1 << 20), Some(1 << 20)), None);
        assert_eq!(of(None, None), None);
    }

    #[test]
    fn clients_and_monitoring_leave_room_for_other_nodes_and_all_of_them_for_log_and_store() {
        use DescriptorShare::{Clients, Monitoring, NodeCalls, Nodes};
        for files in [256, 1_024, 65_536, u64::MAX] {
            let ends = [Clients, Monitoring, NodeCalls, Nodes].map(|share| share.end(files));
            assert!(ends.is_sorted_by(|a, b| a < b) && ends[3] < files, "{files}: {ends:?}");
        }
    }
}
