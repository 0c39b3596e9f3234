//! The task that keeps a stream's image up to date. It watches one node, and changes to another node when the
//! watch fails or the image is reported stale. The watch has its own connection, which notices a halted node
//! soon. Leaving a node that is merely slow costs nothing here.
//!
//! Holds: an image is never replaced by an earlier image. A stream counts as deleted only if nodes report it
//! missing for [`CATALOG_DELAY_MAX`], because a node may not know a new stream yet. A client counts as refused if
//! all reachable nodes refuse it; the watcher continues to ask.

use std::sync::Arc;
use std::time::Duration;

use thalweg_proto::errors::{Reason, WireError};
use thalweg_proto::v1::{WatchRoutingRequest, WatchRoutingResponse};
use tokio::time::{Instant, timeout};

use super::image::ImageParts;
use super::{Image, RoutingCore, RoutingState};
use crate::transport::backoff::Backoff;
use crate::transport::pool::{Connection, Pool};
use crate::transport::{outdated, stub};

/// How long a node may take to send its first image.
const FIRST_IMAGE_TIMEOUT: Duration = Duration::from_secs(2);
/// A stream that is reported missing for this long is deleted.
const CATALOG_DELAY_MAX: Duration = Duration::from_millis(500);
/// A watch that ended sooner may have been given up too early.
const SHORT_LIVED: Duration = Duration::from_secs(5);
/// A younger image is not requested again.
const STALE_AFTER: Duration = Duration::from_millis(100);

struct Watcher {
    core: Arc<RoutingCore>,
    pool: Arc<Pool>,
    backoff: Backoff,
    missing_since: Option<Instant>,
    /// Watches in a row that ended within [`SHORT_LIVED`].
    short_lived: usize,
    /// The last refusal of this client, and the attempts since the first one. `None` once a node has answered
    /// anything else.
    refusal: Option<(WireError, usize)>,
}

/// Watches until the stream is deleted.
pub(super) async fn run(core: Arc<RoutingCore>, pool: Arc<Pool>, seed: u64) {
    let backoff = Backoff::seeded(seed);
    let mut watcher = Watcher { core, pool, backoff, missing_since: None, short_lived: 0, refusal: None };
    for attempt in 0.. {
        let addresses = watcher.pool.addresses();
        let address = &addresses[attempt % addresses.len()];
        let Err(error) = watcher.follow(address).await else {
            watcher.refusal = None;
            continue;
        };
        tracing::debug!(stream = %watcher.core.stream, address, %error, "routing watch ended");
        if watcher.is_gone(&error) {
            watcher.core.state.send_replace(RoutingState::Gone);
            return;
        }
        watcher.note_failure(&error);
        let delay = watcher.backoff.next_for_other_node();
        tokio::time::sleep(delay).await;
    }
}

impl Watcher {
    /// Follows one node until it fails. `Ok` means that another node should be asked.
    async fn follow(&mut self, address: &str) -> Result<(), WireError> {
        // If all nodes are slow, leaving a silent one does not help.
        let connected = match self.short_lived < self.pool.addresses().len() {
            true => self.pool.watch_connection(address).await,
            false => self.pool.connection(address).await,
        };
        let connection = connected?;
        let began = Instant::now();
        let followed = self.take_all(&connection).await;
        let broke = followed.as_ref().is_err_and(|error| error.reason != Reason::StreamNotFound);
        self.short_lived = if broke && began.elapsed() < SHORT_LIVED { self.short_lived + 1 } else { 0 };
        // A broken or silent connection must not be used for the next watch.
        if broke {
            self.pool.forget(&connection);
        }
        followed
    }

    async fn take_all(&mut self, connection: &Connection) -> Result<(), WireError> {
        let request = WatchRoutingRequest { stream_name: self.core.stream.to_string(), accepts_partial: true };
        let mut stub = stub::cluster(self.pool.call_channel(connection, None));
        let sent = Instant::now();
        let answer = timeout(FIRST_IMAGE_TIMEOUT, stub.watch_routing(request)).await;
        let answer = answer.map_err(|_| unavailable(format!("{} sent no routing information", connection.address)))?;
        if outdated::is_marked(&answer)
            && outdated::find_current(&self.pool, &connection.address, Duration::MAX).await.is_some()
        {
            return Err(unavailable(format!("{} is cut off from the other nodes", connection.address)));
        }
        let mut images = answer.map_err(|status| WireError::from_status(&status))?.into_inner();
        self.core.note_round_trip(sent.elapsed());
        let mut parts = ImageParts::default();
        loop {
            let part = timeout(FIRST_IMAGE_TIMEOUT, images.message()).await;
            if let Some(first) = parts.add(received(part.unwrap_or(Ok(None)))?)? {
                self.take(first);
                break;
            }
        }
        self.backoff.reset();
        self.missing_since = None;
        let core = self.core.clone();
        loop {
            let fresh_since = Instant::now();
            tokio::select! {
                message = images.message() => if let Some(image) = parts.add(received(message)?)? {
                    self.take(image);
                },
                () = stale(&core, fresh_since) => return Ok(()),
            }
        }
    }

    fn take(&self, image: Image) {
        let addresses: Vec<String> = image.addresses().map(str::to_owned).collect();
        self.pool.learn(addresses.iter());
        self.core.state.send_if_modified(|state| match state {
            RoutingState::Known(old) if !image.succeeds(old) => false,
            RoutingState::Known(old) => {
                *state = RoutingState::Known(Arc::new(image.with_newer_leaders_of(old)));
                true
            }
            _ => {
                *state = RoutingState::Known(Arc::new(image));
                true
            }
        });
    }

    fn is_gone(&mut self, error: &WireError) -> bool {
        if error.reason != Reason::StreamNotFound {
            return false;
        }
        self.missing_since.get_or_insert_with(Instant::now).elapsed() >= CATALOG_DELAY_MAX
    }

    fn note_failure(&mut self, error: &WireError) {
        self.refusal = match (error.reason, self.refusal.take()) {
            (Reason::Unauthenticated | Reason::PermissionDenied, before) => {
                Some((error.clone(), before.map_or(1, |(_, attempts)| attempts + 1)))
            }
            // An unreachable node does not change what the others answer.
            (Reason::Unavailable | Reason::OutcomeUnknown, Some((refusal, attempts))) => Some((refusal, attempts + 1)),
            _ => None,
        };
        let asked_all = |attempts: usize| attempts >= self.pool.addresses().len();
        // Nodes refuse the Kinesis front of another node only until they know that node.
        let refused =
            self.refusal.as_ref().filter(|(_, attempts)| asked_all(*attempts) && !self.pool.belongs_to_front());
        let refusal = refused.map(|(refusal, _)| refusal.clone());
        let last_error = refusal.as_ref().unwrap_or(error).message.clone();
        *self.core.refusal.lock() = refusal;
        self.core.state.send_if_modified(|state| match state {
            RoutingState::Unknown(last) => {
                *last = Some(last_error);
                true
            }
            _ => false,
        });
    }
}

fn unavailable(text: String) -> WireError {
    WireError::new(Reason::Unavailable, text)
}

fn received(message: Result<Option<WatchRoutingResponse>, tonic::Status>) -> Result<WatchRoutingResponse, WireError> {
    let ended = || unavailable("the routing watch ended without returning routing information".to_owned());
    message.map_err(|status| WireError::from_status(&status))?.ok_or_else(ended)
}

/// Returns when a caller has reported the image of `fresh_since` as stale.
async fn stale(core: &RoutingCore, fresh_since: Instant) {
    core.stale.notified().await;
    tokio::time::sleep_until(fresh_since + STALE_AFTER).await;
}
