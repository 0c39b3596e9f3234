//! What a service does for a caller that names its zone, and the counts of the bytes that cross zones.
//!
//! Holds: only the called node counts a call's bytes, in both directions, so the sum over all nodes has each byte once.

use std::collections::BTreeSet;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

use futures::FutureExt;
use futures::future::{BoxFuture, Shared};
use parking_lot::Mutex;
use thalweg_catalog::Catalog;
use thalweg_client::Client;
use thalweg_client::internal::{META_PLANNED, with_nearby_reads};
use thalweg_proto::errors::{Reason, WireError};
use thalweg_proto::zone::ZONE_HEADER;
use tonic::Request;

/// Clients choose these names, so a node logs only so many, and only their beginning.
const UNKNOWN_ZONES_MAX: usize = 64;
const UNKNOWN_ZONE_CHARS_MAX: usize = 64;

/// How the zone of its caller affects a long call.
#[derive(Clone)]
pub struct CallerZone {
    is_named: bool,
    node_returned: Option<Shared<BoxFuture<'static, ()>>>,
}

impl CallerZone {
    /// The request extension for a caller in another zone. The future resolves when a node has come up there.
    pub fn elsewhere(node_returned: impl Future<Output = ()> + Send + 'static) -> CallerZone {
        CallerZone { is_named: true, node_returned: Some(node_returned.boxed().shared()) }
    }

    /// The zone of this call.
    pub fn of<T>(request: &Request<T>) -> CallerZone {
        let is_named = request.metadata().contains_key(ZONE_HEADER);
        request.extensions().get().cloned().unwrap_or(CallerZone { is_named, node_returned: None })
    }

    /// A client that reads only for this call: from nearby replicas, if the caller has named a zone.
    pub fn reader(&self, client: &Client) -> Client {
        with_nearby_reads(&client.with_own_read_trouble(), self.is_named)
    }

    /// Resolves with the error that ends the call when the caller should move back to its own zone.
    pub async fn failback(&self) -> WireError {
        let Some(node_returned) = self.node_returned.clone() else { return std::future::pending().await };
        node_returned.await;
        WireError::new(Reason::Unavailable, "a node in the client's zone is available again: reconnect")
            .with(META_PLANNED, "true")
    }
}

/// Why bytes cross zones.
#[derive(Clone, Copy, Debug)]
pub enum Traffic {
    /// Calls on the peer port.
    Replication,
    /// Calls that another node makes for its clients or jobs.
    Forwarded,
    /// Calls of clients that name their zone.
    Client,
}

/// The bytes that this node has exchanged with callers in other zones.
#[derive(Debug, Default)]
pub struct CrossZoneBytes {
    zone: String,
    received: [AtomicU64; 3],
    sent: [AtomicU64; 3],
    unknown_zones: Mutex<BTreeSet<String>>,
}

impl CrossZoneBytes {
    /// For a node in this zone.
    pub fn new(zone: String) -> CrossZoneBytes {
        CrossZoneBytes { zone, ..CrossZoneBytes::default() }
    }

    /// The zone of this node; empty if it has none.
    pub fn zone(&self) -> &str {
        &self.zone
    }

    /// Counts bytes if both zones are known and differ.
    pub fn count(&self, traffic: Traffic, caller_zone: &str, received_bytes: usize, sent_bytes: usize) {
        if !self.zone.is_empty() && !caller_zone.is_empty() && caller_zone != self.zone {
            self.received[traffic as usize].fetch_add(received_bytes as u64, Relaxed);
            self.sent[traffic as usize].fetch_add(sent_bytes as u64, Relaxed);
        }
    }

    /// As [`Self::count`], for a client.
    pub fn count_client(&self, zone: &str, received_bytes: usize, sent_bytes: usize) {
        self.count(Traffic::Client, zone, received_bytes, sent_bytes);
    }

    /// Logs once that no node is in a client's zone. A misspelled zone would otherwise show only in the network bill.
    pub fn warn_if_unknown(&self, zone: &str, catalog: &Catalog) {
        let known = || catalog.nodes().map(|node| node.zone.as_str()).chain([self.zone()]);
        if self.zone.is_empty() || zone.is_empty() || known().any(|known| known == zone) {
            return;
        }
        let zone = String::from_iter(zone.chars().take(UNKNOWN_ZONE_CHARS_MAX));
        let mut logged = self.unknown_zones.lock();
        if logged.len() < UNKNOWN_ZONES_MAX && logged.insert(zone.clone()) {
            tracing::warn!(
                zone = %thalweg_types::visible(&zone),
                known = ?BTreeSet::from_iter(known()),
                "no node is in a client's zone, so its reads cross zones: check its `zone` or `client.rack`"
            );
        }
    }

    /// The bytes so far, by the name of their direction.
    pub fn totals(&self, traffic: Traffic) -> [(&'static str, u64); 2] {
        [
            ("received", self.received[traffic as usize].load(Relaxed)),
            ("sent", self.sent[traffic as usize].load(Relaxed)),
        ]
    }
}
