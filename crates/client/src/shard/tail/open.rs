//! One attempt to follow a shard at one node, and the open stream of pages.

use std::time::Duration;

use thalweg_proto::convert::to_shard_ref;
use thalweg_proto::errors::{Reason, WireError};
use thalweg_proto::v1::{self, TailRequest, TailResponse};
use thalweg_types::{ShardId, StreamId};
use tokio::time::{Instant, sleep_until, timeout};
use tonic::{Status, Streaming};

use super::connections::ConnectionShare;
use super::route::Route;
use super::window::{Window, long_round_trip};
use super::{TailError, TailOptions};
use crate::client::Client;
use crate::routing::Routing;
use crate::shard::read::{Position, may_lack_records};
use crate::transport::connect::{MESSAGE_BYTES_MAX, SLOW_BYTES_PER_SECOND};
use crate::transport::link::Link;
use crate::transport::retry::{call_channel, is_broken_connection};
use crate::transport::stub;

/// The server sends a page at least every 5 s, if need be an empty one.
const SILENCE_MAX: Duration = Duration::from_secs(8);
/// How long a node may take to start its answer.
const OPEN_TIMEOUT: Duration = Duration::from_secs(2);

/// Why an attempt failed or a stream of pages ended.
pub(super) enum TailFailure {
    /// Final: another attempt would fail as well.
    Final(TailError),
    /// The image has no such shard.
    Missing,
    /// The call failed, or could not be sent.
    Failed { address: String, error: WireError },
    /// The node is silent, and the shard has a newer leader at this address.
    Succeeded(String),
    /// A page is damaged.
    Damaged { address: String, what: String },
}

/// The state of one attempt. It owns everything, so that it continues if the caller stops waiting.
pub(super) struct TailAttempt {
    pub(super) client: Client,
    pub(super) routing: Routing,
    pub(super) shard: ShardId,
    pub(super) options: TailOptions,
    pub(super) position: Position,
    /// The incarnation to follow, if it is known.
    pub(super) stream: Option<StreamId>,
    pub(super) route: Route,
    pub(super) pause: Duration,
    /// The bytes per second for which the window is sized.
    pub(super) rate: f64,
    pub(super) omits_records: bool,
}

/// An open stream of pages.
pub(super) struct OpenTail {
    client: Client,
    address: String,
    stream: StreamId,
    pages: Streaming<TailResponse>,
    share: ConnectionShare,
    pub(super) window: Window,
    /// Whether the node was chosen as the follower in the client's zone.
    pub(super) is_nearby: bool,
    /// The wait for the next page, which continues across dropped calls.
    wait: Option<PageWait>,
    /// Shows a newer leader of the shard.
    routing: Routing,
    shard: ShardId,
    /// The term of the newest election that was known when the stream was opened.
    pub(super) known_term: u64,
    /// Whether the last page may lack records. A healthy node may send one such page when a tail starts; the second
    /// in a row counts as a failure.
    in_doubt: bool,
}

/// When a wait for a page began, and how much the connection had received by then.
#[derive(Clone, Copy)]
struct PageWait {
    since: Instant,
    received_bytes: u64,
}

impl PageWait {
    /// Returns when the page is late, not counting the time that a slow network needs for the bytes that have arrived. After
    /// more than the largest message, the network is evidently not the cause.
    async fn overdue(self, share: &ConnectionShare) {
        loop {
            let bytes = share.received_bytes() - self.received_bytes;
            let transfer_seconds = if bytes > MESSAGE_BYTES_MAX as u64 { 0 } else { bytes / SLOW_BYTES_PER_SECOND };
            let deadline = self.since + SILENCE_MAX + Duration::from_secs(transfer_seconds);
            if Instant::now() >= deadline {
                return;
            }
            sleep_until(deadline.min(Instant::now() + SILENCE_MAX)).await;
        }
    }
}

impl TailAttempt {
    pub(super) async fn run(self) -> Result<OpenTail, TailFailure> {
        tokio::time::sleep(self.pause).await;
        let image = self.routing.known_of(self.stream, self.client.request_timeout()).await;
        let image = image.map_err(|error| TailFailure::Final(error.into()))?;
        let stream = image.stream_id();
        if image.shard(self.shard).is_none() {
            return Err(TailFailure::Missing);
        }
        // A follower may place these positions too early. The tail moves there after its first page.
        let needs_leader =
            self.options.subscriber.is_some() || matches!(self.position, Position::Latest | Position::AtTime(_));
        let follower = self.routing.nearby_follower(&self.client, self.shard).filter(|_| !needs_leader);
        let is_nearby = follower.is_some();
        let address = follower.unwrap_or_else(|| self.route.choose(&image, self.shard));
        let connections = self.client.tail_connections();
        let round_trip = long_round_trip(&self.client, &self.routing).unwrap_or_default();
        let window = connections.windows.reserve(self.rate, round_trip);
        let share = connections.share(&address, window.bytes());
        let began = Instant::now();
        let opening =
            self.routing.unless_replaced(self.shard, &address, Box::pin(self.open(&share, stream, is_nearby)));
        let opened = match timeout(OPEN_TIMEOUT, opening).await {
            Ok(opened) => opened,
            Err(_) => Err(unavailable(format!("{address} did not start responding within {OPEN_TIMEOUT:?}"))),
        };
        match opened {
            Ok(pages) => {
                self.routing.note_round_trip(began.elapsed());
                let known_term = image.leader_term(self.shard);
                let TailAttempt { client, routing, shard, .. } = self;
                Ok(OpenTail {
                    client,
                    address,
                    stream,
                    pages,
                    share,
                    window,
                    is_nearby,
                    wait: None,
                    routing,
                    shard,
                    known_term,
                    in_doubt: false,
                })
            }
            Err(error) => {
                if is_nearby {
                    self.routing.fall_back_to_leader(self.shard);
                }
                Err(TailFailure::Failed { address, error })
            }
        }
    }

    async fn open(
        &self,
        share: &ConnectionShare,
        stream: StreamId,
        requires_current: bool,
    ) -> Result<Streaming<TailResponse>, WireError> {
        let channel = share.channel(self.client.options()).await?;
        let (subscriber, subscription_id) = match &self.options.subscriber {
            Some(subscriber) => (subscriber.name.clone(), subscriber.id),
            None => Default::default(),
        };
        let request = TailRequest {
            shard: Some(to_shard_ref(stream, self.shard)),
            position: Some(self.position.into()),
            max_bytes: self.options.max_bytes,
            subscriber,
            subscription_id,
            accepts_compressed: true,
            accepts_extended: true,
            accepts_large_headers: true,
            accepts_encrypted: false,
            requires_current,
            omits_records: self.omits_records,
        };
        match stub::records(call_channel(Link::Socket(channel), self.client.options(), None)).tail(request).await {
            Ok(answer) => Ok(answer.into_inner()),
            Err(status) => Err(wire_error(&self.client, share, &status)),
        }
    }
}

impl OpenTail {
    pub(super) fn stream(&self) -> StreamId {
        self.stream
    }

    pub(super) async fn page(&mut self) -> Result<v1::ReadResponse, TailFailure> {
        let wait = *self
            .wait
            .get_or_insert_with(|| PageWait { since: Instant::now(), received_bytes: self.share.received_bytes() });
        let successor = self.routing.successor(self.shard, &self.address, self.known_term, wait.since);
        let message = tokio::select! {
            biased;
            message = self.pages.message() => Some(message),
            () = wait.overdue(&self.share) => None,
            leader = successor, if !self.is_nearby => return Err(TailFailure::Succeeded(leader)),
        };
        self.wait = None;
        match message {
            Some(Ok(Some(TailResponse { page: Some(page) }))) => {
                let was_in_doubt = std::mem::replace(&mut self.in_doubt, may_lack_records(&page));
                if was_in_doubt && self.in_doubt {
                    return Err(self.failed(unavailable(format!("{} may be missing the newest records", self.address))));
                }
                Ok(page)
            }
            Some(Ok(Some(_))) => Err(self.damaged("a tail message contains no page".to_owned())),
            Some(Ok(None)) => Err(self.failed(unavailable(format!("{} closed the tail stream", self.address)))),
            Some(Err(status)) => Err(self.failed(wire_error(&self.client, &self.share, &status))),
            None => Err(self.failed(unavailable(format!("{} sent nothing for {SILENCE_MAX:?}", self.address)))),
        }
    }

    pub(super) fn damaged(&self, what: String) -> TailFailure {
        TailFailure::Damaged { address: self.address.clone(), what }
    }

    fn failed(&self, error: WireError) -> TailFailure {
        TailFailure::Failed { address: self.address.clone(), error }
    }
}

fn wire_error(client: &Client, share: &ConnectionShare, status: &Status) -> WireError {
    if is_broken_connection(status) {
        client.tail_connections().forget(share);
    }
    WireError::from_status(status)
}

fn unavailable(text: String) -> WireError {
    WireError::new(Reason::Unavailable, text)
}
