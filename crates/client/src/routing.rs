//! Where the records of a stream go: one image per stream, shared by all producers and consumers of a client.
//!
//! A task ([`watcher`]) follows the routing images that the nodes send. A refusal that names a new leader
//! corrects the image at once. Readers get each new image through a watch channel.

mod cache;
mod image;
pub(crate) mod nearby;
mod watcher;

use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::Mutex;
use thalweg_proto::errors::{META_LEADER_ADDRESS, Reason, WireError};
use thalweg_types::{HashKey, ShardId, StreamId, StreamName};
use tokio::sync::{Notify, watch};
use tokio::task::AbortHandle;
use tokio::time::Instant;

pub(crate) use cache::RoutingCache;
pub use image::Image;

use crate::transport::pool::Pool;
use crate::transport::retry::CallError;

/// If a node has not answered for this long and the shard has a newer leader, the client leaves the node. A
/// node that is alive says sooner that it no longer leads.
pub(crate) const LEADER_TIMEOUT: Duration = Duration::from_millis(200);
/// How long the client waits for an image that shows what it has seen of the shards, before it asks another node.
pub(crate) const IMAGE_TIMEOUT: Duration = Duration::from_secs(1);

/// What is known of a stream's routing.
#[derive(Clone, Debug)]
pub enum RoutingState {
    /// No node has answered yet. The text is the last error.
    Unknown(Option<String>),
    /// The newest image.
    Known(Arc<Image>),
    /// The stream does not exist, or was deleted.
    Gone,
}

/// Why a stream's routing is not known.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RoutingError {
    /// No such stream.
    #[error("stream `{stream}` does not exist")]
    StreamNotFound {
        /// Its name.
        stream: StreamName,
    },
    /// No node answered in time, or every node that answers refuses this client.
    #[error("{}", said_unreachable(.stream, *.waited, .last, .refusal.is_some()))]
    Unreachable {
        /// The stream.
        stream: StreamName,
        /// How long the client tried.
        waited: Duration,
        /// Why the last attempt failed.
        last: String,
        /// The refusal, if the nodes refuse this client. A longer timeout would not help then.
        refusal: Option<Box<WireError>>,
    },
}

impl RoutingError {
    /// The error of a call that could not be sent without the routing.
    pub(crate) fn into_call_error(self, waited: Duration) -> CallError {
        match self {
            RoutingError::Unreachable { refusal: Some(refusal), .. } => CallError::Refused(*refusal),
            other => CallError::Unreachable { waited, last: other.to_string() },
        }
    }
}

fn said_unreachable(stream: &StreamName, waited: Duration, last: &str, refused: bool) -> String {
    match refused {
        true => last.to_owned(),
        false => {
            format!("cannot get routing information for stream `{stream}` within {waited:?}; last error: {last}")
        }
    }
}

/// The place for the records of a hash key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShardRoute {
    /// The incarnation of the stream.
    pub stream_id: StreamId,
    /// The open shard that takes the key.
    pub shard: ShardId,
    /// `host:port` of its leader, if one is known.
    pub leader: Option<String>,
}

/// A stream's routing. Cheap to clone. Its watch task ends with the last clone.
#[derive(Clone)]
pub struct Routing {
    shared: Arc<SharedRouting>,
}

/// What the handles and the watch task share.
pub(crate) struct SharedRouting {
    core: Arc<RoutingCore>,
    task: AbortHandle,
}

struct RoutingCore {
    stream: StreamName,
    state: watch::Sender<RoutingState>,
    stale: Notify,
    /// When another node was last asked because of a doubt.
    doubted: Mutex<Option<Instant>>,
    /// The refusal of the nodes, while all of them refuse this client.
    refusal: Mutex<Option<WireError>>,
    /// The shortest time in which a node has begun to respond.
    round_trip: Mutex<Option<Duration>>,
    fallbacks: Mutex<nearby::Fallbacks>,
}

impl RoutingCore {
    fn note_round_trip(&self, measured: Duration) {
        let mut shortest = self.round_trip.lock();
        *shortest = Some(shortest.map_or(measured, |shortest| shortest.min(measured)));
    }
}

impl Drop for SharedRouting {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl Routing {
    pub(crate) fn follow(pool: Arc<Pool>, stream: StreamName, seed: u64) -> Routing {
        let state = watch::Sender::new(RoutingState::Unknown(None));
        let (doubted, refusal) = (Mutex::new(None), Mutex::new(None));
        let core = Arc::new(RoutingCore {
            stream,
            state,
            stale: Notify::new(),
            doubted,
            refusal,
            round_trip: Mutex::default(),
            fallbacks: Mutex::default(),
        });
        let task = tokio::spawn(watcher::run(core.clone(), pool, seed)).abort_handle();
        Routing { shared: Arc::new(SharedRouting { core, task }) }
    }

    pub(crate) fn of(shared: Arc<SharedRouting>) -> Routing {
        Routing { shared }
    }

    pub(crate) fn downgrade(&self) -> Weak<SharedRouting> {
        Arc::downgrade(&self.shared)
    }

    /// The stream's name.
    pub fn stream(&self) -> &StreamName {
        &self.shared.core.stream
    }

    /// The newest image, if there is one.
    pub fn image(&self) -> Option<Arc<Image>> {
        match &*self.shared.core.state.borrow() {
            RoutingState::Known(image) => Some(image.clone()),
            _ => None,
        }
    }

    /// The refusal of the nodes, if they refuse to send this client the routing. The
    /// [watched](Self::watch) state is sent again when a refusal is recorded.
    pub(crate) fn refusal(&self) -> Option<WireError> {
        self.shared.core.refusal.lock().clone()
    }

    /// The network's delay to the cluster; zero before a node has responded.
    pub(crate) fn round_trip(&self) -> Duration {
        self.shared.core.round_trip.lock().unwrap_or_default()
    }

    pub(crate) fn note_round_trip(&self, measured: Duration) {
        self.shared.core.note_round_trip(measured);
    }

    pub(crate) fn is_gone(&self) -> bool {
        matches!(*self.shared.core.state.borrow(), RoutingState::Gone)
    }

    /// A receiver of every later state.
    pub fn watch(&self) -> watch::Receiver<RoutingState> {
        self.shared.core.state.subscribe()
    }

    /// The newest image. Waits for the first one, but not while the nodes refuse this client.
    pub async fn known(&self, timeout: Duration) -> Result<Arc<Image>, RoutingError> {
        let (began, mut watch) = (Instant::now(), self.watch());
        let decided = watch.wait_for(|state| !matches!(state, RoutingState::Unknown(_)) || self.refusal().is_some());
        let state = match tokio::time::timeout(timeout, decided).await {
            Ok(Ok(state)) => state.clone(),
            _ => return Err(self.unreachable(timeout)),
        };
        match state {
            RoutingState::Known(image) => Ok(image),
            RoutingState::Gone => Err(self.not_found()),
            RoutingState::Unknown(_) => Err(self.unreachable(began.elapsed())),
        }
    }

    /// The newest image of this incarnation of the stream, or of any incarnation if none is given. A later
    /// stream of the same name counts as not found.
    pub async fn known_of(&self, incarnation: Option<StreamId>, timeout: Duration) -> Result<Arc<Image>, RoutingError> {
        let Some(wanted) = incarnation else { return self.known(timeout).await };
        let image = self.known_since(wanted, timeout).await?;
        if image.stream_id() == wanted { Ok(image) } else { Err(self.not_found()) }
    }

    /// The newest image of this incarnation of the stream or of a later one. Stream ids rise, so a node with an
    /// earlier one is behind, and another node is asked.
    pub(crate) async fn known_since(&self, oldest: StreamId, timeout: Duration) -> Result<Arc<Image>, RoutingError> {
        let began = Instant::now();
        let mut states = self.watch();
        loop {
            let image = self.known(timeout).await?;
            if image.stream_id() >= oldest {
                return Ok(image);
            }
            let left = timeout.saturating_sub(began.elapsed());
            if left.is_zero() {
                return Err(self.outdated(timeout));
            }
            self.note_stale();
            let _ = tokio::time::timeout(left.min(IMAGE_TIMEOUT), states.changed()).await;
        }
    }

    fn not_found(&self) -> RoutingError {
        RoutingError::StreamNotFound { stream: self.stream().clone() }
    }

    fn unreachable(&self, waited: Duration) -> RoutingError {
        let last = match &*self.shared.core.state.borrow() {
            RoutingState::Unknown(Some(last)) => last.clone(),
            _ => "none".to_owned(),
        };
        RoutingError::Unreachable { stream: self.stream().clone(), waited, last, refusal: self.refusal().map(Box::new) }
    }

    /// For a caller that knows a later stream of this name than any node that answered.
    fn outdated(&self, waited: Duration) -> RoutingError {
        let last = "the nodes that responded only know an earlier stream with this name".to_owned();
        RoutingError::Unreachable { stream: self.stream().clone(), waited, last, refusal: None }
    }

    /// The place for records with `key`.
    pub async fn route(&self, key: HashKey, timeout: Duration) -> Result<ShardRoute, RoutingError> {
        let image = self.known(timeout).await?;
        image.route(key).ok_or_else(|| self.unreachable(timeout))
    }

    /// Records the leader that a refusal named.
    pub(crate) fn note_leader(&self, shard: ShardId, address: &str) {
        self.shared.core.state.send_if_modified(|state| match state {
            RoutingState::Known(image) if image.leader_address(shard) != Some(address) => {
                *image = Arc::new(image.with_leader(shard, address));
                true
            }
            _ => false,
        });
    }

    /// Returns the address of a leader that was elected after `known_term`, once `address` has been silent for
    /// [`LEADER_TIMEOUT`] since `since`.
    pub(crate) async fn successor(&self, shard: ShardId, address: &str, known_term: u64, since: Instant) -> String {
        let successor = |state: &RoutingState| match state {
            RoutingState::Known(image) if image.leader_term(shard) > known_term => {
                image.leader_address(shard).filter(|leader| *leader != address).map(str::to_owned)
            }
            _ => None,
        };
        let mut states = self.watch();
        while states.wait_for(|state| successor(state).is_some()).await.is_ok() {
            tokio::time::sleep_until(since + LEADER_TIMEOUT).await;
            let leader = successor(&states.borrow());
            if let Some(leader) = leader {
                return leader;
            }
        }
        std::future::pending().await
    }

    /// Awaits a call to the node at `address`, unless another node is elected to lead the shard meanwhile. A machine that
    /// has lost power resets no connection, so the election is the first sign of that. The error then names the new leader.
    pub(crate) async fn unless_replaced<T>(
        &self,
        shard: ShardId,
        address: &str,
        call: impl Future<Output = Result<T, WireError>>,
    ) -> Result<T, WireError> {
        let known_term = self.image().map_or(0, |image| image.leader_term(shard));
        tokio::select! {
            biased;
            answer = call => answer,
            leader = self.successor(shard, address, known_term, Instant::now()) => {
                let mut error = WireError::new(Reason::OutcomeUnknown, format!("former leader {address} is not responding"));
                error.metadata.insert(META_LEADER_ADDRESS.to_owned(), leader);
                Err(error)
            }
        }
    }

    /// Asks another node for the image, because a node's answer contradicts it.
    pub(crate) fn note_stale(&self) {
        self.shared.core.stale.notify_one();
    }

    /// As [`Routing::note_stale`], after the answer of a node that may lack new records. Asks at most once per
    /// [`IMAGE_TIMEOUT`], because all nodes may be in this state for long.
    pub(crate) fn note_doubt(&self) {
        let now = Instant::now();
        let mut doubted = self.shared.core.doubted.lock();
        if doubted.is_none_or(|last| now >= last + IMAGE_TIMEOUT) {
            *doubted = Some(now);
            self.note_stale();
        }
    }
}

impl std::fmt::Debug for Routing {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Routing").field("stream", self.stream()).finish_non_exhaustive()
    }
}
