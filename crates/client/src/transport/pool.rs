//! One connection to each node, shared by all calls but tails, and a second one for routing images. The client of a
//! node needs no connection for the calls that name this node by its advertised address.
//!
//! Connections are opened explicitly, so that "could not connect" (certainly not applied) stays
//! apart from "broke while a request was on its way" (perhaps applied).

use std::borrow::Cow;
use std::collections::HashMap;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use parking_lot::Mutex;
use thalweg_proto::errors::{Reason, WireError};
use thalweg_tls::dial::is_permanent;
use thalweg_tls::rotation::{Rotation, has_alternatives};
use tokio::sync::OnceCell;
use tokio::time::{Instant, timeout_at};
use tonic::transport::Endpoint;

use crate::Options;
use crate::fronts::home::Home;
use crate::transport::connect::{self, Keepalive};
use crate::transport::inner_domain::in_domain;
use crate::transport::link::{Link, WatchedChannel};
use crate::transport::liveness::Liveness;
use crate::transport::outdated::OutdatedViews;
use crate::transport::retry::{CallChannel, call_channel};

/// A node could not be connected to, so nothing was sent.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("cannot connect to {address}: {why}")]
pub(crate) struct Unreachable {
    pub(crate) address: String,
    pub(crate) why: String,
    /// Whether further attempts fail in the same way, because TLS is configured wrongly on one side.
    pub(crate) permanent: bool,
}

impl From<Unreachable> for WireError {
    /// A permanent failure counts as a refusal of this client, so that it is not retried for long.
    fn from(error: Unreachable) -> WireError {
        let reason = if error.permanent { Reason::Unauthenticated } else { Reason::Unavailable };
        WireError::new(reason, error.to_string())
    }
}

/// An open connection.
#[derive(Clone)]
pub(crate) struct Connection {
    pub(crate) address: String,
    link: Link,
    /// Where the pool keeps it; `None` for the node in this process.
    slot: Option<Arc<OnceCell<(WatchedChannel, Rotation)>>>,
}

/// Connections of one kind by address.
type Slots = Mutex<HashMap<String, Arc<OnceCell<(WatchedChannel, Rotation)>>>>;

/// Connections by address, and the known addresses.
pub(crate) struct Pool {
    options: Options,
    slots: Slots,
    watches: Slots,
    known: Mutex<Vec<String>>,
    preferred: AtomicUsize,
    /// The error of the last attempt to connect, if it failed.
    trouble: Mutex<Option<Unreachable>>,
    home: OnceLock<Home>,
    pub(super) outdated: OutdatedViews,
}

impl Pool {
    pub(crate) fn new(options: Options) -> Pool {
        let known = Mutex::new(options.endpoints.clone());
        let (slots, watches, preferred) = Default::default();
        Pool {
            options,
            slots,
            watches,
            known,
            preferred,
            trouble: Mutex::default(),
            home: OnceLock::new(),
            outdated: OutdatedViews::default(),
        }
    }

    /// The node in whose process the client runs.
    pub(crate) fn home(&self) -> Option<&Home> {
        self.home.get()
    }

    /// Only the first call counts.
    pub(crate) fn set_home(&self, home: Home) {
        let _ = self.home.set(home);
    }

    /// The error of the last attempt to connect, if it failed.
    pub(crate) fn trouble(&self) -> Option<String> {
        self.trouble.lock().as_ref().map(ToString::to_string)
    }

    /// The open connection to `address`, or a new one. Concurrent callers share one attempt.
    pub(crate) async fn connection(&self, address: &str) -> Result<Connection, Unreachable> {
        if let Some(home) = self.home().filter(|home| home.address == address && home.port.replaces_connection()) {
            return Ok(Connection { address: address.to_owned(), link: home.link(), slot: None });
        }
        self.connect(&self.slots, address, Keepalive::USUAL).await
    }

    /// As [`Pool::connection`], for a connection that is given up as soon as the node is silent.
    pub(crate) async fn watch_connection(&self, address: &str) -> Result<Connection, Unreachable> {
        self.connect(&self.watches, address, Keepalive::SHORT).await
    }

    async fn connect(&self, slots: &Slots, address: &str, keepalive: Keepalive) -> Result<Connection, Unreachable> {
        let slot = slots.lock().entry(address.to_owned()).or_default().clone();
        let opening = || async {
            let rotation = Rotation::current(address);
            let opened = open(address, &self.options, keepalive, |endpoint| endpoint).await;
            opened.map(|channel| (channel, rotation)).inspect_err(|_| rotation.advance(address))
        };
        let connected = slot.get_or_try_init(opening).await.map(|(channel, _)| channel.clone());
        *self.trouble.lock() = connected.as_ref().err().cloned();
        Ok(Connection { address: address.to_owned(), link: Link::Socket(connected?), slot: Some(slot) })
    }

    /// As [`Pool::connection`], until `deadline`. The next caller starts an attempt that was given up anew.
    pub(crate) async fn connection_by(&self, address: &str, deadline: Instant) -> Result<Connection, Unreachable> {
        let late =
            |_| Unreachable { address: address.to_owned(), why: "connection timed out".to_owned(), permanent: false };
        timeout_at(deadline, self.connection(address)).await.map_err(late)?
    }

    /// The channel for one call on a connection.
    pub(crate) fn call_channel(&self, connection: &Connection, limit: Option<Duration>) -> CallChannel {
        call_channel(connection.link.clone(), &self.options, limit)
    }

    /// Removes a broken connection, unless it was replaced already.
    pub(crate) fn forget(&self, connection: &Connection) {
        let Some(broken) = &connection.slot else { return };
        if let Some((_, rotation)) = broken.get() {
            rotation.advance(&connection.address);
        }
        for slots in [&self.slots, &self.watches] {
            let mut slots = slots.lock();
            if slots.get(&connection.address).is_some_and(|slot| Arc::ptr_eq(slot, broken)) {
                slots.remove(&connection.address);
            }
        }
    }

    /// Leaves a node that cannot serve a call, if its address may stand for all nodes.
    pub(crate) fn leave(&self, connection: &Connection) {
        let is_only_name = self.known.lock().len() == 1 && connection.address.parse::<SocketAddr>().is_err();
        if is_only_name || has_alternatives(&connection.address) {
            self.forget(connection);
        }
    }

    /// Adds addresses that the cluster named.
    pub(crate) fn learn<'a>(&self, addresses: impl Iterator<Item = &'a String>) {
        let mut known = self.known.lock();
        for address in addresses {
            if !address.is_empty() && !known.contains(address) {
                known.push(address.clone());
            }
        }
    }

    /// All known addresses. The one that answered last comes first.
    pub(crate) fn addresses(&self) -> Vec<String> {
        let mut known = self.known.lock().clone();
        let preferred = self.preferred.load(Ordering::Relaxed) % known.len().max(1);
        known.rotate_left(preferred);
        known
    }

    /// Whether this client belongs to the Kinesis front of a node.
    pub(crate) fn belongs_to_front(&self) -> bool {
        self.options.home_first
    }

    /// Asks `address` first from now on, unless the options say that the first endpoint always comes first.
    pub(crate) fn prefer(&self, address: &str) {
        if self.options.home_first {
            return;
        }
        let at = self.known.lock().iter().position(|known| known == address);
        if let Some(at) = at {
            self.preferred.store(at, Ordering::Relaxed);
        }
    }
}

/// Opens a connection with the common settings, which `tuned` may change.
pub(crate) async fn open(
    address: &str,
    options: &Options,
    keepalive: Keepalive,
    tuned: impl FnOnce(Endpoint) -> Endpoint,
) -> Result<WatchedChannel, Unreachable> {
    let unreachable = |why: String| Unreachable { address: address.to_owned(), why, permanent: false };
    let failed = |error| Unreachable { permanent: is_permanent(&error), ..unreachable(described(&error)) };
    let endpoint = connect::endpoint(&dialled(address, options), options.connect_timeout, keepalive).map_err(failed)?;
    let liveness = Liveness::new(keepalive);
    let connecting = options.connector.connect_watched(tuned(endpoint), liveness.clone());
    match tokio::time::timeout(options.connect_timeout, connecting).await {
        Ok(connected) => Ok(WatchedChannel { channel: connected.map_err(failed)?, liveness }),
        Err(_) => Err(unreachable(format!("no response within {:?}", options.connect_timeout))),
    }
}

/// The address at which this client reaches what the cluster calls `address`.
fn dialled<'a>(address: &'a str, options: &'a Options) -> Cow<'a, str> {
    if options.home_address.as_deref() == Some(address) {
        return options.endpoints.first().map_or(address, String::as_str).into();
    }
    let is_given = options.endpoints.iter().any(|endpoint| endpoint == address);
    let inner = in_domain(address, &options.inner_domain).filter(|_| !is_given);
    inner.map_or(Cow::Borrowed(address), Cow::Owned)
}

/// The deepest cause of an error: above it, transport errors only say that they are transport errors.
fn described(error: &dyn std::error::Error) -> String {
    std::iter::successors(Some(error), |cause| cause.source()).last().unwrap_or(error).to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn first_after_another_answered(home_first: bool) -> String {
        let pool = Pool::new(Options { home_first, ..Options::new(["home:1"]) });
        pool.learn([&"other:1".to_owned()].into_iter());
        pool.prefer("other:1");
        pool.addresses().swap_remove(0)
    }

    #[test]
    fn a_client_of_the_inner_network_changes_only_names_that_the_cluster_gave_it() {
        let mut options = Options::new(["streams.default.svc:4567"]);
        options.inner_domain = "nodes.default.svc".to_owned();
        options.home_address = Some("pod-0.streams.example:4567".to_owned());
        for (address, expected) in [
            ("pod-0.streams.example:4567", "streams.default.svc:4567"),
            ("pod-1.streams.example:4567", "pod-1.nodes.default.svc:4567"),
            ("streams.default.svc:4567", "streams.default.svc:4567"),
        ] {
            assert_eq!(dialled(address, &options), expected);
        }
    }

    #[test]
    fn who_stays_at_home_asks_there_first_whoever_answered_last() {
        assert_eq!(first_after_another_answered(false), "other:1");
        assert_eq!(first_after_another_answered(true), "home:1");
    }
}
