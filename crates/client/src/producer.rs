//! Writing many records: batches for each shard, sent to its leader and retried until a deadline.
//!
//! ```text
//!   send() ─ room? ─► worker ──► State ──► queue per shard ──► stream per node ══► AppendStream
//!     ▲                 (io)     (pure)      (pure)              (io)                 │
//!     └── Delivery ◄──────────── answers, losses, routing images, time ◄──────────────┘
//! ```
//! Holds: acknowledged records of one partition key lie in the order in which they were sent, through failures,
//! failovers, splits and merges. With idempotence (the default) no record is written twice. An error says
//! whether the record is perhaps written. [`state`] and [`shard_queue`] make the decisions and do no I/O, so look there
//! for a broken rule.
//!
//! [`append`] is the simple form: it takes a vector of records and waits for their positions.

mod admission;
pub(crate) mod append;
mod batch;
mod builder;
mod compression;
mod failure_kind;
mod headers;
mod limits;
mod node_stream;
mod shard_queue;
mod state;
mod ticket;
mod window;
mod worker;

#[cfg(test)]
mod model_test;

use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use thalweg_proto::errors::{Reason, WireError};
use thalweg_types::limits::{PARTITION_KEY_CHARS_MAX, RECORD_BYTES_MAX};
use thalweg_types::{Attributes, Record, SequenceNumber, ShardId, StreamName};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, TryAcquireError, mpsc, oneshot};
use tokio::time::Instant;

use crate::Stats;
use crate::internal::calls::SentCall;
use crate::internal::{WrittenAtRest, unconfirmed_writes};
pub use builder::ProducerBuilder;
use headers::{Extras, TraceHook};
use ticket::{Counters, DeliveryGroup, DeliveryResult, Pending, Ticket};

/// The place of a written record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RecordPosition {
    /// The shard that took it.
    pub shard: ShardId,
    /// Its position there.
    pub sequence_number: SequenceNumber,
}

/// Why a record got no sequence number.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ProduceError {
    // Certainly not written.
    /// The record's partition key is empty or too long.
    #[error("partition key must be 1 to 256 characters long, but has {chars} characters")]
    PartitionKey {
        /// Characters in the key.
        chars: usize,
    },
    /// The record is larger than its stream allows.
    #[error("record size of {bytes} bytes (data and partition key) exceeds the maximum of {limit} bytes")]
    TooLarge {
        /// Bytes of its data, key and headers.
        bytes: usize,
        /// The stream's limit.
        limit: usize,
    },
    /// `try_send` found no free buffer space.
    #[error("the producer's buffer of {limit_bytes} bytes is full")]
    Full {
        /// The buffer's size.
        limit_bytes: usize,
    },
    /// No such stream, or it was deleted.
    #[error("stream `{stream}` does not exist")]
    StreamNotFound {
        /// Its name.
        stream: StreamName,
    },
    /// The cluster refused the batch that held the record.
    #[error("refused: {0}")]
    Refused(WireError),
    /// The record was not written before its deadline.
    #[error("not written within {waited:?}; last error: {last}")]
    DeadlineExceeded {
        /// The delivery deadline.
        waited: Duration,
        /// Why the last attempt failed.
        last: String,
    },
    /// The producer has stopped.
    #[error("the producer is closed")]
    Closed,
    // Perhaps written: writing it again may write it twice.
    /// It is not known whether the record was written.
    #[error("the outcome is unknown: {last}")]
    OutcomeUnknown {
        /// What is known about the last attempt.
        last: String,
    },
}

impl ProduceError {
    /// Whether the record may have been written although the call failed.
    pub fn perhaps_applied(&self) -> bool {
        matches!(self, ProduceError::OutcomeUnknown { .. })
    }

    /// The reason, as the cluster names it.
    pub fn reason(&self) -> Reason {
        match self {
            ProduceError::PartitionKey { .. } | ProduceError::TooLarge { .. } | ProduceError::Closed => {
                Reason::InvalidArgument
            }
            ProduceError::Full { .. } => Reason::Throttled,
            ProduceError::StreamNotFound { .. } => Reason::StreamNotFound,
            ProduceError::Refused(error) => error.reason,
            ProduceError::DeadlineExceeded { .. } => Reason::Timeout,
            ProduceError::OutcomeUnknown { .. } => Reason::OutcomeUnknown,
        }
    }

    fn task_ended() -> ProduceError {
        ProduceError::OutcomeUnknown { last: "the producer's background task has stopped".to_owned() }
    }
}

/// The outcomes of all records that a producer has sent.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CloseReport {
    /// Records that were written.
    pub delivered: u64,
    /// Records that certainly were not written.
    pub failed: u64,
    /// Records whose outcome is unknown.
    pub unknown: u64,
}

/// Writes records to one stream. Share it by reference or `Arc`; made by [`crate::Client::producer`].
pub struct Producer {
    room: Arc<Semaphore>,
    room_bytes: u32,
    delivery_deadline: Duration,
    commands: mpsc::UnboundedSender<Offer>,
    counters: Arc<Counters>,
    is_paced: bool,
    trace: Option<TraceHook>,
}

/// Records on their way to the worker.
enum Offer {
    One(Pending),
    Many(Vec<Pending>),
    /// Fails all earlier records.
    Abandon(ProduceError),
}

/// A record that is not accepted yet.
type Outgoing = (Record, Option<Box<Extras>>);

/// Buffer space that each record takes besides its own bytes.
const RECORD_OVERHEAD_BYTES: usize = 128;
/// An unanswered request counts as a problem after this time, even if `request_timeout` is longer.
const OVERDUE_AFTER: Duration = Duration::from_secs(10);

impl Producer {
    /// A builder of a producer.
    pub fn builder(client: crate::Client, stream: StreamName) -> ProducerBuilder {
        ProducerBuilder::new(client, stream)
    }

    /// Waits for buffer space, then accepts the record. The returned [`Delivery`] waits for its sequence number.
    /// Records are written in the order in which this returns.
    pub async fn send(&self, record: Record) -> Result<Delivery, ProduceError> {
        self.send_with(record, Attributes::NONE).await
    }

    /// As [`Producer::send`], with headers and the producer's time. They count towards the size of the record.
    pub async fn send_with(&self, record: Record, attributes: Attributes) -> Result<Delivery, ProduceError> {
        let record = (record, Extras::of(attributes, self.trace()));
        check(&record)?;
        let room = self.room.clone().acquire_many_owned(self.room_for(&record)).await;
        let room = room.map_err(|_| ProduceError::Closed)?;
        self.admit(room.num_permits()).await;
        self.enqueue(record, room)
    }

    async fn admit(&self, bytes: usize) {
        match self.is_paced && self.is_running() {
            true => self.counters.admission.admit(bytes).await,
            false => self.counters.admission.add(bytes),
        }
    }

    /// As [`Producer::send`] for many records, with one wait for buffer space. They reach each shard together. If a
    /// record cannot be written, only that record fails.
    pub async fn send_all(&self, records: Vec<Record>) -> Result<Deliveries, ProduceError> {
        self.send_call(records, None).await
    }

    pub(crate) async fn send_call(
        &self,
        records: Vec<Record>,
        call: Option<SentCall>,
    ) -> Result<Deliveries, ProduceError> {
        let trace = self.trace();
        let outgoing = |record| (record, Extras::of(Attributes::NONE, trace.clone()));
        self.send_together(records.into_iter().map(outgoing).collect(), call).await
    }

    /// As [`Producer::send_all`], with the headers and the producer's time of each record.
    pub async fn send_all_with(&self, records: Vec<(Record, Attributes)>) -> Result<Deliveries, ProduceError> {
        let trace = self.trace();
        let outgoing = |(record, attributes)| (record, Extras::of(attributes, trace.clone()));
        self.send_together(records.into_iter().map(outgoing).collect(), None).await
    }

    async fn send_together(&self, records: Vec<Outgoing>, call: Option<SentCall>) -> Result<Deliveries, ProduceError> {
        let bytes: usize = records.iter().map(|record| self.room_for(record) as usize).sum();
        let room = u32::try_from(bytes).unwrap_or(u32::MAX).min(self.room_bytes);
        let room = self.room.clone().acquire_many_owned(room).await.map_err(|_| ProduceError::Closed)?;
        self.admit(bytes).await;
        let (reply, outcomes) = oneshot::channel();
        let mut group = DeliveryGroup::new((records.len(), bytes), reply, Some(room), self.counters.clone());
        group.call = call;
        let group = Arc::new(group);
        let deadline = Instant::now() + self.delivery_deadline;
        let mut sent = Vec::with_capacity(records.len());
        for (place, record) in records.into_iter().enumerate() {
            let bytes = self.room_for(&record);
            match check(&record) {
                Ok(()) => {
                    let (record, extras) = record;
                    let (hash_key, ticket) = (record.hash_key(), Ticket::of(group.clone(), place, bytes, deadline));
                    sent.push(Pending { record, extras, hash_key, ticket });
                }
                Err(error) => group.note(place, bytes, Err(error), false),
            }
        }
        self.commands.send(Offer::Many(sent)).map_err(|_| ProduceError::Closed)?;
        Ok(Deliveries { outcomes })
    }

    /// As [`Producer::send`], but fails at once if there is no free buffer space.
    pub fn try_send(&self, record: Record) -> Result<Delivery, ProduceError> {
        self.try_send_with(record, Attributes::NONE)
    }

    /// As [`Producer::try_send`], with headers and the producer's time.
    pub fn try_send_with(&self, record: Record, attributes: Attributes) -> Result<Delivery, ProduceError> {
        let record = (record, Extras::of(attributes, self.trace()));
        check(&record)?;
        let room = self.room.clone().try_acquire_many_owned(self.room_for(&record)).map_err(|error| match error {
            TryAcquireError::NoPermits => ProduceError::Full { limit_bytes: self.room_bytes as usize },
            TryAcquireError::Closed => ProduceError::Closed,
        })?;
        self.counters.admission.add(room.num_permits());
        self.enqueue(record, room)
    }

    fn trace(&self) -> Option<String> {
        self.trace.as_ref().and_then(|current| current.0())
    }

    fn room_for(&self, (record, extras): &Outgoing) -> u32 {
        let bytes = record.counted_bytes() + extras.as_ref().map_or(0, |extras| extras.buffered_bytes());
        let bytes = u32::try_from(bytes + RECORD_OVERHEAD_BYTES).unwrap_or(u32::MAX);
        bytes.min(self.room_bytes)
    }

    fn enqueue(&self, (record, extras): Outgoing, room: OwnedSemaphorePermit) -> Result<Delivery, ProduceError> {
        let (reply, outcome) = oneshot::channel();
        let deadline = Instant::now() + self.delivery_deadline;
        let hash_key = record.hash_key();
        let ticket = Ticket::new(reply, deadline, Some(room), self.counters.clone());
        self.commands
            .send(Offer::One(Pending { record, extras, hash_key, ticket }))
            .map_err(|_| ProduceError::Closed)?;
        Ok(Delivery { outcome })
    }

    /// Returns when every record sent before has its outcome. Records that are sent meanwhile wait.
    pub async fn flush(&self) {
        // All space is free only if nothing is buffered, and the semaphore serves callers in their order.
        let _all = self.room.acquire_many(self.room_bytes).await;
    }

    /// Whether records are still taken; false after the stream was deleted.
    pub fn is_running(&self) -> bool {
        !self.commands.is_closed()
    }

    /// The outcomes so far.
    pub fn report(&self) -> CloseReport {
        self.counters.report()
    }

    /// The current state, for health checks and metrics.
    pub fn stats(&self) -> Stats {
        let CloseReport { delivered, failed, unknown } = self.report();
        let buffered_bytes = self.counters.admission.buffered_bytes();
        let attempts = self.counters.attempts.lock().clone();
        let overdue = self.counters.oldest_request.lock().filter(|(_, sent)| sent.elapsed() >= OVERDUE_AFTER);
        let overdue = overdue.filter(|_| buffered_bytes > 0).map(|(shard, _)| unconfirmed_writes(shard));
        let problem = attempts.problem.or(overdue);
        Stats { records: delivered, failures: failed + unknown, buffered_bytes, problem, ..attempts }
    }

    /// As [`Producer::close`], but the records that have no outcome after `timeout` fail: with
    /// [`ProduceError::OutcomeUnknown`] if they may have been written, and otherwise with
    /// [`ProduceError::DeadlineExceeded`].
    pub async fn close_within(self, timeout: Duration) -> CloseReport {
        if tokio::time::timeout(timeout, self.flush()).await.is_err() {
            let last = self.stats().problem.unwrap_or_else(|| ProduceError::Closed.to_string());
            // If the task has ended, all records have their outcomes.
            let _ = self.commands.send(Offer::Abandon(ProduceError::DeadlineExceeded { waited: timeout, last }));
        }
        self.close().await
    }

    /// Waits until every record has its outcome, and returns the counts.
    pub async fn close(self) -> CloseReport {
        self.flush().await;
        self.report()
    }
}

fn check((record, extras): &Outgoing) -> Result<(), ProduceError> {
    let chars = record.partition_key.chars().count();
    if chars == 0 || chars > PARTITION_KEY_CHARS_MAX {
        return Err(ProduceError::PartitionKey { chars });
    }
    let bytes = record.counted_bytes() + extras.as_ref().map_or(0, |extras| extras.attributes.counted_bytes());
    if bytes > RECORD_BYTES_MAX {
        return Err(ProduceError::TooLarge { bytes, limit: RECORD_BYTES_MAX });
    }
    Ok(())
}

impl std::fmt::Debug for Producer {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Producer").field("report", &self.report()).finish_non_exhaustive()
    }
}

/// Waits for the sequence number of an accepted record. Dropping it does not cancel the write.
#[derive(Debug)]
pub struct Delivery {
    outcome: oneshot::Receiver<DeliveryResult>,
}

impl Future for Delivery {
    type Output = Result<RecordPosition, ProduceError>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        let outcome = ready!(Pin::new(&mut self.outcome).poll(cx));
        Poll::Ready(outcome.unwrap_or_else(|_| Err(ProduceError::task_ended())))
    }
}

/// Waits for the outcomes of records that were sent together, in their order. Dropping it does not cancel the
/// writes.
#[derive(Debug)]
pub struct Deliveries {
    pub(crate) outcomes: oneshot::Receiver<WrittenAtRest>,
}

impl Future for Deliveries {
    type Output = Vec<Result<RecordPosition, ProduceError>>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        let outcomes = ready!(Pin::new(&mut self.outcomes).poll(cx));
        Poll::Ready(outcomes.expect("a group reports its outcomes when it is dropped").outcomes)
    }
}
