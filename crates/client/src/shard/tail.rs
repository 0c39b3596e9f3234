//! Follows one shard page by page, through all failures.
//!
//! ```text
//!   Opening ──answered──► OpenTail ──page──► caller
//!      ▲  (pause, image, choice of node)  │
//!      └───────── broken ─────────────────┘   definite error or the shard's end ──► Ended
//! ```
//! The client of a node reads a long [`backlog`] by [`paging`], and then opens the tail again.
//! A client with a zone prefers the [nearby follower](crate::routing::nearby), and returns to it after a fallback.
//!
//! Holds: after a failure, reading continues at the index that the last page named, so no record is missed or
//! repeated. A connection counts as broken if it is silent for longer than a server ever is, or if its node has
//! nothing for a while and may lack records. A tail follows one incarnation of its stream. A call of
//! [`Tail::next`] may be dropped before it returns, and nothing is lost.
//!
//! A tail reads only while it is polled. If it is not polled, it holds at most one [`window`] of received bytes in
//! this process and one page at the node, and does not block other calls: see [`connections`].

mod backlog;
pub(crate) mod connections;
mod open;
pub(crate) mod paging;
mod route;
pub(crate) mod window;

use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use thalweg_proto::errors::{Reason, WireError};
use thalweg_proto::v1;
use thalweg_types::compression::uncompressed_len;
use thalweg_types::{ShardId, StreamId, StreamName};
use tokio::time::Instant;

use crate::client::Client;
use crate::fronts::home::is_part_of_backlog;
use crate::internal::KeySearch;
use crate::routing::{Routing, RoutingError};
use crate::shard::read::{Position, ReadPage, decode, may_lack_records};
use crate::transport::backoff::Backoff;
use crate::transport::retry::{
    CATALOG_DELAY_MAX, Idempotency, RetryDecision, leader_hint, may_be_outdated, retry_decision,
};
use crate::user_record::UserRecord;
use backlog::Backlog;
use open::{OpenTail, TailAttempt, TailFailure};
use route::Route;

/// Damaged pages in a row after which the tail fails.
const DAMAGED_MAX: u32 = 5;
/// Failures that last this long are no change of the leader, and show in [`Client::read_trouble`].
const TROUBLE_AFTER: Duration = Duration::from_secs(5);
/// The pause after no replica could use the encryption key.
const KEY_PAUSE: Duration = Duration::from_secs(1);

/// A named reader of a shard. The shard's leader serves one tail per name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Subscriber {
    /// The name; 1 to 512 bytes.
    pub name: String,
    /// Distinguishes this tail from others of its name. Draw it at random.
    pub id: u64,
}

/// How to follow a shard.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TailOptions {
    /// The incarnation of the stream; default: the first that is found.
    pub incarnation: Option<StreamId>,
    /// The reader's name; default none. Any number of tails without a name may follow a shard.
    pub subscriber: Option<Subscriber>,
    /// Most bytes of batches in one page. At least one batch is returned. Default 256 KiB.
    pub max_bytes: u32,
    /// Whether pages without records are returned as well. One comes when the tail is accepted, and then at least one
    /// every 5 s. Default true.
    pub heartbeats: bool,
}

impl Default for TailOptions {
    fn default() -> Self {
        TailOptions { incarnation: None, subscriber: None, max_bytes: 256 * 1024, heartbeats: true }
    }
}

/// Why a tail ended before its shard did. All errors are final.
#[derive(Clone, Debug, thiserror::Error)]
pub enum TailError {
    /// The stream does not exist or was deleted, or no node answered where its shards are.
    #[error(transparent)]
    Routing(#[from] RoutingError),
    /// The stream has no such shard, or retention has removed it.
    #[error("the stream has no {shard}")]
    ShardNotFound {
        /// The shard.
        shard: ShardId,
    },
    /// Another tail of this name started less than 5 s ago.
    #[error("this subscriber is already subscribed to {shard}: {error}")]
    AlreadySubscribed {
        /// The shard.
        shard: ShardId,
        /// The leader's error.
        error: WireError,
    },
    /// Another tail of this name follows the shard now.
    #[error("another subscription of this subscriber took over {shard}: {error}")]
    TakenOver {
        /// The shard.
        shard: ShardId,
        /// The leader's error.
        error: WireError,
    },
    /// The shard has the maximum of subscribers.
    #[error("{shard} has reached its subscriber limit: {error}")]
    LimitExceeded {
        /// The shard.
        shard: ShardId,
        /// The leader's error.
        error: WireError,
    },
    /// The cluster refuses the read, for example because the position belongs to another shard.
    #[error("cannot read {shard}: {error}")]
    Refused {
        /// The shard.
        shard: ShardId,
        /// Why.
        error: WireError,
    },
    /// No replica has an intact copy of the records at this place.
    #[error("the data read from {shard} is damaged: {what}")]
    Damaged {
        /// The shard.
        shard: ShardId,
        /// What is wrong.
        what: String,
    },
}

/// Returns the pages of one shard. Made by [`Client::tail`]. Reading stops when it is dropped.
pub struct Tail {
    client: Client,
    routing: Routing,
    shard: ShardId,
    options: TailOptions,
    position: Position,
    stream: Option<StreamId>,
    route: Route,
    /// The shard's newest term that was known when the last attempt began.
    attempt_term: Option<u64>,
    backlog: Backlog,
    /// Most bytes of a page while the tail is paging, and the caller's limit on that.
    home_page_bytes: u32,
    paging_bytes_max: u32,
    backoff: Backoff,
    damaged: u32,
    missing_since: Option<Instant>,
    refused_since: Option<Instant>,
    failing_since: Option<Instant>,
    trouble: Option<Arc<WireError>>,
    key_search: KeySearch,
    /// Whether the tail waits or fails when no replica can use the encryption key.
    pub(crate) waits_for_key: bool,
    /// The bytes per second for which the next window is sized.
    rate: f64,
    omits_records: bool,
    stage: TailStage,
}

/// Decodes a page of a shard without the batches below an index, and adds what the caller wants to know of it.
type Decode<'a, R, T> = dyn Fn(ShardId, v1::ReadResponse, u64) -> Result<(ReadPage<R>, T), String> + Sync + 'a;

enum TailStage {
    Opening(BoxFuture<'static, Result<OpenTail, TailFailure>>),
    OpenTail(Box<OpenTail>),
    Paging(BoxFuture<'static, Option<v1::ReadResponse>>),
    Ended,
}

impl Client {
    /// Follows a shard from `position` to its end, through failovers and broken connections. Nothing is sent before
    /// the tail is polled. [`Position::Latest`] is the end of the shard when the first page comes.
    ///
    /// While no replica can use the encryption key of the next records, the tail waits: see [`Client::read_trouble`].
    pub fn tail(&self, stream: &StreamName, shard: ShardId, position: Position, options: TailOptions) -> Tail {
        Tail::begin(self.clone(), self.routing(stream), shard, position, options)
    }
}

/// Makes a new tail only hold the name of its subscriber, so that another tail can read the records from a follower.
pub fn omitting_records(mut tail: Tail) -> Tail {
    tail.omits_records = true;
    tail.stage = tail.opening(Duration::ZERO);
    tail
}

impl Tail {
    /// As [`Client::tail`], with a routing that the caller holds.
    pub(crate) fn begin(
        client: Client,
        routing: Routing,
        shard: ShardId,
        position: Position,
        options: TailOptions,
    ) -> Tail {
        let mut tail = Tail {
            backoff: Backoff::seeded(client.random().seed()),
            route: Route::default(),
            attempt_term: None,
            backlog: Backlog::default(),
            home_page_bytes: options.max_bytes,
            paging_bytes_max: u32::MAX,
            stream: options.incarnation,
            damaged: 0,
            missing_since: None,
            refused_since: None,
            failing_since: None,
            trouble: None,
            key_search: KeySearch::default(),
            waits_for_key: true,
            rate: window::INITIAL_RATE,
            omits_records: false,
            stage: TailStage::Ended,
            client,
            routing,
            shard,
            options,
            position,
        };
        tail.stage = tail.opening(Duration::ZERO);
        tail
    }

    /// The next page. `None` after a page with [`ReadPage::end`] and after an error. The call may be dropped before
    /// it returns, and repeated.
    pub async fn next(&mut self) -> Option<Result<ReadPage, TailError>> {
        self.next_of().await
    }

    /// As [`Tail::next`], with the headers and the producer's time of each record.
    pub async fn next_with_headers(&mut self) -> Option<Result<ReadPage<UserRecord>, TailError>> {
        self.next_of().await
    }

    async fn next_of<R: From<UserRecord>>(&mut self) -> Option<Result<ReadPage<R>, TailError>> {
        loop {
            match self.next_sized().await? {
                Ok((page, _)) if !self.options.heartbeats && page.records.is_empty() && page.end.is_none() => {}
                page => return Some(page.map(|(page, _)| page)),
            }
        }
    }

    /// The next page, also if it is empty, and the size of its batches in bytes.
    pub(crate) async fn next_sized<R: From<UserRecord>>(&mut self) -> Option<Result<(ReadPage<R>, usize), TailError>> {
        self.next_decoded(&|shard, page: v1::ReadResponse, from_index| {
            let bytes = page.batches.iter().map(|stored| uncompressed_len(&stored.batch)).sum::<usize>();
            Ok((decode(shard, page, from_index)?, bytes))
        })
        .await
    }

    /// The next page that `decode` accepts. One that it refuses counts as damaged, and is read from another node.
    pub(crate) async fn next_decoded<R, T>(
        &mut self,
        decode: &Decode<'_, R, T>,
    ) -> Option<Result<(ReadPage<R>, T), TailError>> {
        loop {
            let broken = match &mut self.stage {
                TailStage::Ended => return None,
                TailStage::Opening(attempt) => match attempt.await {
                    Ok(following) => {
                        self.stream = Some(following.stream());
                        self.attempt_term = Some(following.known_term);
                        self.stage = TailStage::OpenTail(Box::new(following));
                        continue;
                    }
                    Err(broken) => broken,
                },
                TailStage::OpenTail(following) => match following.page().await {
                    Ok(page) => match self.take_from_node(page, decode) {
                        Ok(taken) => return Some(Ok(taken)),
                        Err(broken) => broken,
                    },
                    Err(broken) => broken,
                },
                TailStage::Paging(reading) => {
                    let page = reading.await;
                    match self.take_requested(page, decode) {
                        Some(taken) => return Some(Ok(taken)),
                        None => continue,
                    }
                }
            };
            let is_throttled = matches!(&broken, TailFailure::Failed { error, .. } if error.retry_after().is_some());
            if matches!(&self.stage, TailStage::OpenTail(open) if open.is_nearby) && !is_throttled {
                self.routing.fall_back_to_leader(self.shard);
            }
            self.stage = TailStage::Ended;
            let pause = match self.search_key(&broken) {
                Some(pause) => pause,
                None => self.note(broken).map(|()| self.backoff.next_for_other_node()),
            };
            match pause {
                Ok(pause) => self.stage = self.opening(pause),
                Err(error) => return Some(Err(error)),
            }
        }
    }

    fn opening(&mut self, pause: Duration) -> TailStage {
        self.attempt_term = self.routing.image().map(|image| image.leader_term(self.shard));
        let attempt = TailAttempt {
            client: self.client.clone(),
            routing: self.routing.clone(),
            shard: self.shard,
            options: self.options.clone(),
            position: self.position,
            stream: self.stream,
            route: self.route.for_one_attempt(),
            pause,
            rate: self.rate,
            omits_records: self.omits_records,
        };
        TailStage::Opening(Box::pin(attempt.run()))
    }

    fn take_from_node<R, T>(
        &mut self,
        page: v1::ReadResponse,
        decode: &Decode<'_, R, T>,
    ) -> Result<(ReadPage<R>, T), TailFailure> {
        let is_behind = is_part_of_backlog(&page) && page.end.is_none();
        let bytes = page.batches.iter().map(|stored| stored.batch.len()).sum();
        let taken = self.take(page, decode).map_err(|what| self.damaged(what))?;
        if self.backlog.on_page(is_behind) {
            self.request_page();
        }
        if let TailStage::OpenTail(open) = &mut self.stage {
            let new_rate = open.window.on_page(bytes, is_behind, Instant::now());
            let may_move = !open.is_nearby && self.options.subscriber.is_none();
            if new_rate.is_some() || (may_move && self.routing.nearby_follower(&self.client, self.shard).is_some()) {
                self.rate = new_rate.unwrap_or(self.rate);
                self.stage = self.opening(Duration::ZERO);
            }
        }
        Ok(taken)
    }

    fn take<R, T>(&mut self, page: v1::ReadResponse, decode: &Decode<'_, R, T>) -> Result<(ReadPage<R>, T), String> {
        let from_index = match self.position {
            Position::Index(index) => index,
            _ => 0,
        };
        let informed = !may_lack_records(&page);
        let (page, addition) = decode(self.shard, page, from_index)?;
        if informed {
            self.backoff.reset();
            self.route.reset();
        }
        (self.damaged, self.missing_since, self.refused_since) = (0, None, None);
        if informed || page.next_index > from_index {
            (self.failing_since, self.trouble) = (None, None);
        } else {
            // The surviving replica of a shard without a quorum still answers.
            self.note_trouble(&WireError::new(Reason::Unavailable, "its replica has no contact with a leader"));
        }
        self.key_search = KeySearch::default();
        self.position = Position::Index(page.next_index);
        if page.end.is_some() {
            self.stage = TailStage::Ended;
        }
        Ok((page, addition))
    }

    fn damaged(&self, what: String) -> TailFailure {
        match &self.stage {
            TailStage::OpenTail(following) => following.damaged(what),
            _ => unreachable!("pages come from a node that is followed"),
        }
    }

    /// If a replica cannot use the encryption key, chooses the next replica and returns the pause before that attempt.
    fn search_key(&mut self, broken: &TailFailure) -> Option<Result<Duration, TailError>> {
        let TailFailure::Failed { address, error } = broken else { return None };
        let image = self.routing.image()?;
        Some(match self.key_search.after(&image, self.shard, address, error)? {
            Ok(replica) => {
                self.route.follow(Some(replica));
                Ok(Duration::ZERO)
            }
            Err(error) if self.waits_for_key => {
                self.trouble = Some(self.client.read_trouble.show(error));
                Ok(KEY_PAUSE)
            }
            Err(error) => Err(TailError::Refused { shard: self.shard, error }),
        })
    }

    /// Shows failures that last. Errors of the network differ from one replica to the next, so the first one stays.
    fn note_trouble(&mut self, error: &WireError) {
        let is_outage = |error: &WireError| {
            use Reason::{NotLeader, OutcomeUnknown, Timeout, Unavailable};
            matches!(error.reason, NotLeader | OutcomeUnknown | Timeout | Unavailable) && !error.is_tiered()
        };
        let is_known = is_outage(error) && self.trouble.as_deref().is_some_and(is_outage);
        if self.failing_since.get_or_insert_with(Instant::now).elapsed() >= TROUBLE_AFTER && !is_known {
            let remedy = if is_outage(error) { " (check that a majority of its replicas are running)" } else { "" };
            let message = format!("{}: {}{remedy}", self.shard, error.message);
            self.trouble = Some(self.client.read_trouble.show(WireError { message, ..error.clone() }));
        }
    }

    /// Prepares the next attempt, or returns the final error.
    fn note(&mut self, broken: TailFailure) -> Result<(), TailError> {
        let shard = self.shard;
        match broken {
            TailFailure::Final(error) => return Err(error),
            TailFailure::Missing => {
                let since = *self.missing_since.get_or_insert_with(Instant::now);
                if since.elapsed() >= CATALOG_DELAY_MAX {
                    return Err(TailError::ShardNotFound { shard });
                }
            }
            // A damaged log is repaired from another replica, but all of them read the same objects.
            TailFailure::Failed { address, error } if error.reason == Reason::CorruptData && error.is_tiered() => {
                return self.note(TailFailure::Damaged { address, what: error.message });
            }
            TailFailure::Failed { address, error } => {
                tracing::debug!(%shard, address, %error, "tail interrupted");
                self.note_trouble(&error);
                // A node may not have a new key yet. Nodes refuse the Kinesis front of another node only until they
                // know that node.
                let is_refused = matches!(error.reason, Reason::Unauthenticated | Reason::PermissionDenied);
                if is_refused && !self.client.pool().belongs_to_front() {
                    let since = *self.refused_since.get_or_insert_with(Instant::now);
                    if since.elapsed() >= CATALOG_DELAY_MAX {
                        return Err(definite(shard, error));
                    }
                }
                match retry_decision(&error, Idempotency::Idempotent) {
                    RetryDecision::GiveUp if !may_be_outdated(error.reason) => return Err(definite(shard, error)),
                    RetryDecision::TryAt(_) => self.route.follow(leader_hint(&error)),
                    _ => self.route.pass_over(&address, self.attempt_term),
                }
            }
            TailFailure::Succeeded(leader) => {
                tracing::debug!(%shard, leader, "tail continues on the new leader");
                self.route.follow(Some(leader));
                return Ok(());
            }
            TailFailure::Damaged { address, what } => {
                tracing::warn!(%shard, address, what, "damaged page");
                self.damaged += 1;
                self.route.pass_over(&address, self.attempt_term);
                if self.damaged >= DAMAGED_MAX {
                    return Err(TailError::Damaged { shard, what });
                }
                return Ok(());
            }
        }
        self.routing.note_stale();
        Ok(())
    }
}

fn definite(shard: ShardId, error: WireError) -> TailError {
    match error.reason {
        Reason::AlreadySubscribed => TailError::AlreadySubscribed { shard, error },
        Reason::TakenOver => TailError::TakenOver { shard, error },
        Reason::LimitExceeded => TailError::LimitExceeded { shard, error },
        _ => TailError::Refused { shard, error },
    }
}

impl std::fmt::Debug for Tail {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Tail { shard, position, options, .. } = self;
        f.debug_struct("Tail").field("shard", shard).field("position", position).field("options", options).finish()
    }
}
