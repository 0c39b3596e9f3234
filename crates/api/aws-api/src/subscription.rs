//! A running subscription: sends the pages of a shard as events until the shard ends, five minutes have
//! passed, another subscription takes over, the consumer or its stream is deleted, or the caller loses its right.
//!
//! A consumer may have a rate limit. After an event there is then a pause, in which only empty events
//! are sent, as they are when no records are written.
//!
//! Holds: every event has either a continuation number or, for the last event of a closed shard, its
//! children, and never both. Reading from the continuation number neither skips nor repeats a record. If
//! a connection takes no data, its subscription ends at most [`STALL_MAX`] after its five minutes; while
//! the node is full of events, it ends after that time in any case.

mod memory;

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt;
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use thalweg_access::{Flow, Meter};
use thalweg_aws_protocol::{ApiError, ErrorKind, Format, Struct, Value, codec, event, texts};
use thalweg_catalog::{Catalog, ConsumerRef, FanOutConsumer, Stream};
use thalweg_client::internal::{PageAtRest, next_page_at_rest, while_delivering};
use thalweg_client::{Tail, TailError};
use thalweg_types::ShardId;
use tokio::sync::{mpsc, watch};
use tokio::time::Instant;

use crate::authorization::permit::Revocation;
use crate::conversions::page::{self, PageWriter};
use crate::conversions::present;
use crate::http::{PIECE_BYTES, STALL_MAX};
use crate::monitoring::metrics::FollowerState;
use crate::resources::resource;
use crate::{Gateway, failure, limits};
pub(crate) use memory::EventMemory;

/// How long this node waits for its catalog to show the children of a shard whose end was read.
const CHILDREN_TIMEOUT: Duration = Duration::from_secs(10);
/// Interval of empty events while a consumer's rate limit delays records: clients expect an event every
/// five seconds.
const PAUSED_EVERY: Duration = Duration::from_secs(4);

/// Least time between two checks of the catalog by a subscription that waits. The catalog changes with every
/// stream, and there may be thousands of subscriptions.
const CATALOG_CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// How often a frame that is not taken in time is checked again against the memory that is left.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// One consumer's subscription to one shard.
pub(crate) struct Subscription {
    gateway: Gateway,
    stream: Arc<Stream>,
    shard: ShardId,
    consumer: FanOutConsumer,
    standing: Registration,
    tail: Tail,
    /// Holds the consumer's name at the leader. Below feature level 6, `tail` does that.
    claim: Option<Tail>,
    next: Next,
    pace: Pace,
    meter: Meter,
    ends: Instant,
}

/// Enforces the rate limit of a consumer.
#[derive(Clone, Debug)]
struct Pace {
    bytes_per_second: Option<u64>,
    /// When the events sent so far are paid off.
    paid: Instant,
    told: Instant,
    /// Continuation number and lag of the last event, for the empty events in between.
    last: (String, u64),
}

impl Pace {
    fn of(stream: &Stream, now: Instant) -> Pace {
        let bytes_per_second = limits::fan_out_rate(stream);
        Pace { bytes_per_second, paid: now, told: now, last: Default::default() }
    }

    /// Charges an event of this size, which is sent now.
    fn note(&mut self, bytes: usize, last: (String, u64), now: Instant) {
        let owed = self
            .bytes_per_second
            .map_or(Duration::ZERO, |rate| Duration::from_secs_f64(bytes as f64 / rate.max(1) as f64));
        *self = Pace { paid: self.paid.max(now) + owed, told: now, last, ..*self };
    }

    /// When an empty event is due, if records are delayed until after that.
    fn due(&self, now: Instant) -> Option<Instant> {
        let due = self.told + PAUSED_EVERY;
        (now < self.paid && due < self.paid).then_some(due)
    }
}

/// Checks that a subscription may continue: the consumer is registered, and its stream exists.
struct Registration {
    catalogs: watch::Receiver<Arc<Catalog>>,
    stream: Arc<Stream>,
    consumer: ConsumerRef,
    account: String,
}

impl Registration {
    /// Waits until the subscription must end, and returns the error.
    async fn lost(&mut self) -> ApiError {
        loop {
            if let Err(gone) = self.check() {
                return gone;
            }
            let next_check = Instant::now() + CATALOG_CHECK_INTERVAL;
            if self.catalogs.changed().await.is_err() {
                // The node is shutting down, which also ends the connection.
                std::future::pending::<()>().await;
            }
            tokio::time::sleep_until(next_check).await;
        }
    }

    fn check(&mut self) -> Result<(), ApiError> {
        let catalog = self.catalogs.borrow_and_update();
        let stream = catalog.stream(&self.stream.name).filter(|stream| stream.id == self.stream.id);
        let stream = stream.ok_or_else(|| texts::stream_not_found(&self.stream.name, &self.account))?;
        let found = stream.consumer(&self.consumer).map(drop);
        found.ok_or_else(|| resource::unknown(&self.account, &self.stream, &self.consumer.name))
    }
}

/// The error with which a claim ends, such as a takeover. `None` at once if there is no claim.
async fn claim_lost(claim: Option<&mut Tail>) -> Option<TailError> {
    let claim = claim?;
    loop {
        if let Err(error) = claim.next().await? {
            return Some(error);
        }
    }
}

/// The next frame to send.
enum Next {
    Hello(Box<PageAtRest>),
    Event(Box<PageAtRest>),
    /// A page that waits for a quota. The future keeps its place among the waiting readers.
    Unpaid(BoxFuture<'static, PageAtRest>),
    Page,
    Nothing,
}

impl Drop for Subscription {
    fn drop(&mut self) {
        self.gateway.counts().forget_follower(&self.stream.name, self.shard, &self.consumer.name);
    }
}

impl Subscription {
    /// A subscription that was accepted at `now` with its first page.
    pub(crate) fn begin(
        gateway: Gateway,
        stream: &Arc<Stream>,
        shard: ShardId,
        consumer: FanOutConsumer,
        tail: Tail,
        first: PageAtRest,
        now: Instant,
    ) -> Subscription {
        let stream = stream.clone();
        let standing = Registration {
            catalogs: gateway.catalogs(),
            stream: stream.clone(),
            consumer: ConsumerRef::from(&consumer),
            account: gateway.config().account.clone(),
        };
        let next = Next::Hello(Box::new(first));
        let (ends, pace) = (now + gateway.subscription_life(), Pace::of(&stream, now));
        Subscription {
            gateway,
            stream,
            shard,
            consumer,
            standing,
            tail,
            claim: None,
            next,
            pace,
            meter: Meter::default(),
            ends,
        }
    }

    pub(crate) fn with_claim(mut self, claim: Option<Tail>) -> Subscription {
        self.claim = claim;
        self
    }

    /// Keeps the pages after the first one to the quotas of the caller.
    pub(crate) fn metered(mut self, meter: Meter) -> Subscription {
        self.meter = meter;
        self
    }

    /// The frames of the subscription, in pieces. A separate task creates each frame when the previous ones have
    /// been taken, because a connection without room does not poll the stream, and would not notice the end of
    /// the subscription. Frames contain their length, so a client never takes a truncated frame for a whole one.
    pub(crate) fn frames(mut self, memory: EventMemory, mut revoked: Revocation) -> BoxStream<'static, Bytes> {
        let (pieces, taken) = mpsc::channel(1);
        let given_up = self.ends + STALL_MAX;
        let long_polls = self.gateway.long_polls();
        tokio::spawn(async move {
            let send_all = async {
                while let Some(frame) = tokio::select! {
                    frame = self.frame_unless(&memory, &mut revoked) => frame,
                    // The consumer subscribes again, at another node.
                    true = long_polls.until_stopped() => None,
                } {
                    if !while_delivering(&mut self.tail, send(&memory, &pieces, frame)).await {
                        return;
                    }
                }
            };
            tokio::select! {
                () = send_all => {}
                () = pieces.closed() => {}
                () = tokio::time::sleep_until(given_up) => {}
            }
        });
        futures::stream::unfold(taken, |mut taken| async move { Some((taken.recv().await?, taken)) }).boxed()
    }

    async fn frame_unless(&mut self, memory: &EventMemory, revoked: &mut Revocation) -> Option<Bytes> {
        if matches!(self.next, Next::Hello(_) | Next::Nothing) {
            return self.frame(memory).await;
        }
        tokio::select! {
            biased;
            // A consumer with renewed credentials subscribes again, as after the regular end of a subscription.
            why = revoked => (why.kind != ErrorKind::ServiceUnavailable).then(|| self.end(&why)),
            frame = self.frame(memory) => frame,
        }
    }

    async fn frame(&mut self, memory: &EventMemory) -> Option<Bytes> {
        match std::mem::replace(&mut self.next, Next::Page) {
            Next::Hello(first) => {
                self.next = Next::Event(first);
                Some(event::initial_response())
            }
            Next::Event(page) => self.event(memory, *page).await,
            Next::Unpaid(page) => self.event_when_paid(memory, page).await,
            // Checked first, because a page that is ready would win against any deadline.
            Next::Page if Instant::now() >= self.ends => None,
            Next::Page => {
                let due = self.pace.due(Instant::now());
                let (paid, until) = (self.pace.paid, due.unwrap_or(self.ends).min(self.ends));
                let page = async {
                    tokio::time::sleep_until(paid).await;
                    next_page_at_rest(&mut self.tail).await
                };
                // All futures can be dropped without losing data.
                let came = tokio::select! {
                    biased;
                    gone = self.standing.lost() => Err(gone),
                    Some(error) = claim_lost(self.claim.as_mut()) => Ok(Ok(Some(Err(error)))),
                    came = tokio::time::timeout_at(until, page) => Ok(came),
                };
                match came {
                    Ok(Ok(Some(Ok(page)))) if self.meter.applies_to(&self.stream.name) => {
                        let paying = paid_page(self.meter.clone(), self.stream.clone(), page);
                        self.event_when_paid(memory, Box::pin(paying)).await
                    }
                    Ok(Ok(Some(Ok(page)))) => self.event(memory, page).await,
                    // If the stream is deleted, the tail only reports that it was not found.
                    Ok(Ok(Some(Err(error)))) => Some(match self.standing.check() {
                        Ok(()) => self.exception(&error),
                        Err(gone) => self.end(&gone),
                    }),
                    Ok(Err(_)) if until < self.ends => Some(self.empty_event()),
                    Ok(Ok(None) | Err(_)) => None,
                    Err(gone) => Some(self.end(&gone)),
                }
            }
            Next::Nothing => None,
        }
    }

    /// The event for a page once its quotas allow it, or an empty event if one is due before.
    async fn event_when_paid(
        &mut self,
        memory: &EventMemory,
        mut page: BoxFuture<'static, PageAtRest>,
    ) -> Option<Bytes> {
        let until = (self.pace.told + PAUSED_EVERY).min(self.ends);
        let paid = while_delivering(&mut self.tail, tokio::time::timeout_at(until, &mut page)).await;
        match (self.standing.check(), paid) {
            (Err(gone), _) => Some(self.end(&gone)),
            (Ok(()), Ok(page)) => self.event(memory, page).await,
            (Ok(()), Err(_)) if until < self.ends => {
                self.next = Next::Unpaid(page);
                // A lag of zero would tell the consumer that it has all records.
                self.pace.last.1 = self.pace.last.1.max(1);
                Some(self.empty_event())
            }
            (Ok(()), Err(_)) => None,
        }
    }

    /// An empty event, which keeps the subscription alive while the consumer's rate limit delays records.
    fn empty_event(&mut self) -> Bytes {
        let (number, behind) = self.pace.last.clone();
        self.pace.told = Instant::now();
        let payload = Struct::new()
            .with("Records", Vec::<Value>::new())
            .with("ContinuationSequenceNumber", number)
            .with("MillisBehindLatest", behind as i64);
        event::event("SubscribeToShardEvent", &codec::encode(Format::Json, &payload))
    }

    async fn event(&mut self, memory: &EventMemory, page: PageAtRest) -> Option<Bytes> {
        let payload = Struct::new();
        let payload = match page.end {
            None => payload.with("ContinuationSequenceNumber", page.next_sequence_number().to_string()),
            Some(_) => {
                self.next = Next::Nothing;
                // Without children a client would never consider the shard finished. End the
                // subscription, so that it asks again.
                payload.with("ChildShards", self.children().await?)
            }
        };
        let payload = payload.with("MillisBehindLatest", page.millis_behind_latest as i64);
        let mut writer = PageWriter::new(Format::Json);
        let records = page::records(&self.gateway, &self.stream, &page, usize::MAX);
        // Without memory in which to wait, the page becomes a frame at once, for which `send` accounts.
        let waiting = memory.try_reserve(page.records.iter().map(|read| read.batch.uncompressed_len()).sum());
        writer.write(waiting.is_some().then(|| self.gateway.bulk_work()), &records).await;
        self.account_for(&page, &writer);
        Some(event::event_of_pieces("SubscribeToShardEvent", &writer.finish(&payload)))
    }

    /// Counts a page in the metrics and against the consumer's rate limit.
    fn account_for(&mut self, page: &PageAtRest, written: &PageWriter) {
        let bytes = written.bytes;
        let (stream, shard, counts) = (&self.stream.name, self.shard, self.gateway.counts());
        counts.count(stream, shard, |counts| {
            counts.outgoing_bytes += bytes as u64;
            counts.outgoing_records += written.records as u64;
        });
        let retention_ms = self.stream.retention_ms();
        let lag_ms = page.millis_behind_latest;
        let state = FollowerState { lag_ms, expires_in_ms: retention_ms.saturating_sub(lag_ms) };
        counts.note_follower(stream, shard, &self.consumer.name, state);
        self.pace.note(bytes, (page.next_sequence_number().to_string(), lag_ms), Instant::now());
    }

    /// The children of the shard, once this node's catalog has them.
    async fn children(&mut self) -> Option<Vec<Value>> {
        let deadline = Instant::now() + CHILDREN_TIMEOUT;
        let mut catalogs = self.gateway.catalogs();
        loop {
            let catalog = catalogs.borrow_and_update().clone();
            let stream = catalog.stream(&self.stream.name).filter(|stream| stream.id == self.stream.id)?;
            let children = present::children(stream, self.shard);
            if !children.is_empty() {
                return Some(children);
            }
            tokio::time::timeout_at(deadline, catalogs.changed()).await.ok()?.ok()?;
        }
    }

    /// The last event of a subscription that ends early, with the reason.
    fn end(&mut self, why: &ApiError) -> Bytes {
        self.next = Next::Nothing;
        event::exception(why)
    }

    fn exception(&mut self, error: &TailError) -> Bytes {
        let account = &self.gateway.config().account;
        let why = match error {
            TailError::TakenOver { .. } => ApiError::new(
                ErrorKind::ResourceInUse,
                format!(
                    "Another subscription of consumer {} took over {}:{}:{}",
                    self.consumer.name, account, self.stream.name, self.shard
                ),
            ),
            other => failure::of_tail(other),
        };
        self.end(&why)
    }
}

async fn paid_page(meter: Meter, stream: Arc<Stream>, next: PageAtRest) -> PageAtRest {
    meter.pay(Flow::Read, &stream.name, page::total_bytes(&next)).await;
    next
}

/// Returns whether the whole frame was taken. If not, the subscription ends, and the consumer subscribes again at the same
/// position.
async fn send(memory: &EventMemory, pieces: &mpsc::Sender<Bytes>, frame: Bytes) -> bool {
    let Some(_room) = memory.reserve(frame.len()).await else { return false };
    let since = Instant::now();
    let mut crowding_out = pin!(memory.crowding_out());
    for piece in frame.chunks(PIECE_BYTES) {
        // Copy the piece, so that it does not keep the whole frame in memory.
        let given = give(memory, pieces, Bytes::copy_from_slice(piece), since);
        tokio::select! {
            biased;
            is_taken = given => if !is_taken { return false },
            () = &mut crowding_out => return false,
        }
    }
    true
}

/// Sends a piece of a frame that has held its memory since `since`. There is no time limit, unless the node is full
/// of events: then the subscription ends after `STALL_MAX`, and the consumer subscribes again at the same position.
async fn give(memory: &EventMemory, pieces: &mpsc::Sender<Bytes>, piece: Bytes, since: Instant) -> bool {
    let mut taken = pin!(pieces.send(piece));
    let mut patience = since + STALL_MAX;
    loop {
        if Instant::now() >= patience {
            if memory.is_full() {
                return false;
            }
            patience = Instant::now() + CHECK_INTERVAL;
        }
        if let Ok(taken) = tokio::time::timeout_at(patience, &mut taken).await {
            return taken.is_ok();
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use thalweg_client::internal::BatchAtRest;
    use thalweg_client::{Position, TailOptions};
    use thalweg_types::{BatchBuilder, Record, SequenceNumber, UnixMillis};

    use super::*;
    use crate::testing;

    fn paced(limits: serde_json::Value, now: Instant) -> Pace {
        let catalog = testing::catalog(None, None, limits);
        Pace::of(catalog.streams().next().expect("one stream"), now)
    }

    #[tokio::test]
    async fn a_slow_rate_keeps_records_back_but_an_event_is_due_in_time() {
        let (start, after) = (Instant::now(), |secs| Instant::now() + Duration::from_secs(secs));
        let mut pace = paced(json!({ "custom": { "read_bytes_per_second": 100 } }), start);
        assert_eq!(pace.due(start), None, "nothing is kept back yet");
        pace.note(2_000, ("7".to_owned(), 5), start);
        assert_eq!((pace.paid, pace.last.clone()), (start + Duration::from_secs(20), ("7".to_owned(), 5)));
        let mut events = 0;
        let mut now = start;
        while let Some(due) = pace.due(now) {
            assert!(due - pace.told <= Duration::from_secs(5), "an event at least every five seconds");
            (now, pace.told, events) = (due, due, events + 1);
        }
        assert_eq!(events, 4);
        assert!(pace.paid <= after(25));
    }

    #[tokio::test]
    async fn without_a_rate_nothing_is_kept_back() {
        let start = Instant::now();
        for limits in [json!("unlimited"), json!({ "custom": { "write_records_per_second": 1 } })] {
            let mut pace = paced(limits, start);
            pace.note(1 << 30, Default::default(), start);
            assert_eq!((pace.paid, pace.due(start)), (start, None));
        }
    }

    fn memory(gateway: &Gateway) -> EventMemory {
        let call = testing::call(thalweg_aws_protocol::Operation::SubscribeToShard, "us-east-1");
        EventMemory::of(gateway, &crate::call::Call { principal: None, ..call })
    }

    /// A subscription whose first page has one record of three pieces, with its gateway.
    fn begun(life: Duration) -> (Gateway, BoxStream<'static, Bytes>) {
        let gateway = testing::gateway(testing::catalog(None, None, json!("unlimited")), thalweg_access::Auth::Off);
        let gateway = gateway.with_subscription_life(life);
        let catalog = gateway.catalog();
        let stream = catalog.streams().next().expect("one stream");
        let (shard, arrived) = (ShardId(0), UnixMillis(5_000));
        let mut builder = BatchBuilder::with_capacity(0);
        builder.push(&Record::new("k", vec![0; 3 * PIECE_BYTES])).unwrap();
        let (batch, first) = (builder.finish().unwrap(), SequenceNumber::new(arrived, shard, 1, 0, arrived));
        let records = vec![BatchAtRest { batch, first, arrived, skip_records: 0, is_encrypted: false }];
        let first =
            PageAtRest { shard, records, next_index: 2, millis_behind_latest: 0, end: None, shard_created: arrived };
        let tail = gateway.client().tail(&stream.name, shard, Position::TrimHorizon, TailOptions::default());
        let consumer = stream.consumers["reader"].clone();
        let begun = Subscription::begin(gateway.clone(), stream, shard, consumer, tail, first, Instant::now());
        let memory = memory(&gateway);
        (gateway, begun.frames(memory, Box::pin(std::future::pending())))
    }

    #[tokio::test(start_paused = true)]
    async fn a_subscription_that_nobody_reads_is_let_go_soon_after_its_life() {
        let life = Duration::from_secs(5);
        let (gateway, mut frames) = begun(life);
        for _ in 0..2 {
            frames.next().await.expect("the first frame, and the beginning of the second");
        }
        tokio::time::sleep(life).await;
        assert_eq!(gateway.counts().followers().len(), 1, "it may still be read");
        tokio::time::sleep(STALL_MAX + Duration::from_secs(1)).await;
        assert_eq!(gateway.counts().followers().len(), 0);
        assert!(frames.count().await <= 1, "a piece may be on its way");
    }

    #[tokio::test(start_paused = true)]
    async fn a_subscription_that_nobody_reads_makes_room_for_others() {
        let (gateway, mut frames) = begun(Duration::from_secs(3_600));
        for _ in 0..2 {
            frames.next().await.expect("the first frame, and the beginning of the second");
        }
        tokio::time::sleep(3 * STALL_MAX).await;
        assert_eq!(gateway.counts().followers().len(), 1, "no other event needs the room");
        let others = memory(&gateway).reserve(500 << 20).await;
        let waiting = tokio::spawn({
            let gateway = gateway.clone();
            async move { memory(&gateway).reserve(100 << 20).await.is_some() }
        });
        tokio::time::sleep(2 * STALL_MAX).await;
        assert_eq!(gateway.counts().followers().len(), 0);
        assert!(memory(&gateway).reserve(100 << 20).await.is_none(), "as many wait as may");
        drop(others);
        assert!(waiting.await.unwrap(), "an event that waits for room gets it");
    }
}
