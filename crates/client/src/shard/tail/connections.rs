//! Connections for tails only, so that a tail that is not read does not block other calls.
//!
//! An HTTP/2 sender stops when the receiver's windows are full: the window of the stream, or the one that all
//! streams of the connection share. Bytes that a stalled tail has received but not read stay in both. So a few
//! stalled tails on a shared connection would stop everything on it, also the answers to appends.
//!
//! Holds: no connection carries more tails than its window has space for full stream windows. So a stalled tail
//! takes its own [window](super::window) and no more.

use std::collections::HashMap;
use std::sync::{Arc, Weak};

use parking_lot::Mutex;
use tokio::sync::OnceCell;

use super::window::WindowBudget;
use crate::Options;
use crate::transport::connect::Keepalive;
use crate::transport::link::WatchedChannel;
use crate::transport::pool::{self, Unreachable};

/// Most tails on one connection.
const TAILS_MAX: usize = 64;

/// The open connections by address.
#[derive(Default)]
pub(crate) struct TailConnections {
    connections: Mutex<HashMap<String, Vec<Weak<SharedConnection>>>>,
    pub(super) windows: WindowBudget,
}

struct SharedConnection {
    address: String,
    /// Most bytes on their way to one tail, or received and not read.
    window_bytes: u32,
    channel: OnceCell<WatchedChannel>,
}

/// A tail's share of a connection. The connection closes with its last share.
pub(crate) struct ConnectionShare(Arc<SharedConnection>);

impl TailConnections {
    /// A share for one tail, of a connection to `address`.
    pub(crate) fn share(&self, address: &str, window_bytes: u32) -> ConnectionShare {
        let mut connections = self.connections.lock();
        let connections = connections.entry(address.to_owned()).or_default();
        connections.retain(|connection| connection.strong_count() > 0);
        let with_room = connections
            .iter()
            .filter(|connection| connection.strong_count() < TAILS_MAX)
            .filter_map(Weak::upgrade)
            .find(|connection| connection.window_bytes == window_bytes);
        ConnectionShare(with_room.unwrap_or_else(|| {
            let connection =
                Arc::new(SharedConnection { address: address.to_owned(), window_bytes, channel: OnceCell::new() });
            connections.push(Arc::downgrade(&connection));
            connection
        }))
    }

    /// Removes a broken connection, so that new tails do not use it.
    pub(crate) fn forget(&self, share: &ConnectionShare) {
        if let Some(connections) = self.connections.lock().get_mut(&share.0.address) {
            connections.retain(|connection| !std::ptr::eq(connection.as_ptr(), Arc::as_ptr(&share.0)));
        }
    }
}

impl ConnectionShare {
    /// The bytes that have arrived for all tails of the connection.
    pub(super) fn received_bytes(&self) -> u64 {
        self.0.channel.get().map_or(0, |channel| channel.liveness.received_bytes())
    }

    /// The open connection. Concurrent callers share one attempt to open it.
    pub(crate) async fn channel(&self, options: &Options) -> Result<WatchedChannel, Unreachable> {
        let open = || {
            pool::open(&self.0.address, options, Keepalive::USUAL, |endpoint| {
                endpoint
                    .initial_stream_window_size(self.0.window_bytes)
                    .initial_connection_window_size(self.0.window_bytes * TAILS_MAX as u32)
            })
        };
        self.0.channel.get_or_try_init(open).await.cloned()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_connection_takes_as_many_tails_as_its_window_has_room_for() {
        let connections = TailConnections::default();
        let mut shares: Vec<ConnectionShare> = (0..=TAILS_MAX).map(|_| connections.share("a:1", 1)).collect();
        let last = shares.pop().unwrap();
        assert!(shares.iter().all(|share| Arc::ptr_eq(&share.0, &shares[0].0)));
        assert!(!Arc::ptr_eq(&last.0, &shares[0].0));
        shares.truncate(1);
        assert!(Arc::ptr_eq(&connections.share("a:1", 1).0, &shares[0].0), "room that became free is used again");
        assert!(!Arc::ptr_eq(&connections.share("a:1", 2).0, &shares[0].0));
        assert!(!Arc::ptr_eq(&connections.share("b:1", 1).0, &shares[0].0));
    }

    #[test]
    fn a_broken_connection_gets_no_new_tails() {
        let connections = TailConnections::default();
        let broken = connections.share("a:1", 1);
        connections.forget(&broken);
        assert!(!Arc::ptr_eq(&connections.share("a:1", 1).0, &broken.0));
    }
}
