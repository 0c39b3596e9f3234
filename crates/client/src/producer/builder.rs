//! Settings of a producer.

use std::sync::Arc;
use std::time::Duration;

use thalweg_types::limits::{BATCH_BYTES_MAX, BATCH_RECORDS_MAX};
use thalweg_types::{StreamId, StreamName};
use tokio::sync::{Semaphore, mpsc};

use super::headers::TraceHook;
use super::limits::{IN_FLIGHT_MAX, ProducerLimits};
use super::ticket::Counters;
use super::{Producer, worker};
use crate::Client;

/// Builds a [`Producer`]. Every setting has a default.
///
/// If a shard's latency limits the rate, the producer keeps up to 8 batches of four times the default size in flight.
/// Setting `batch_bytes`, `batch_records` or `in_flight_per_shard` fixes all three instead.
#[derive(Clone, Debug)]
pub struct ProducerBuilder {
    client: Client,
    stream: StreamName,
    since: Option<StreamId>,
    limits: ProducerLimits,
    max_buffered_bytes: usize,
    trace: Option<TraceHook>,
}

impl Client {
    /// A builder of a producer for a stream.
    pub fn producer(&self, stream: &StreamName) -> ProducerBuilder {
        ProducerBuilder::new(self.clone(), stream.clone())
    }
}

impl ProducerBuilder {
    pub(crate) fn new(client: Client, stream: StreamName) -> ProducerBuilder {
        let limits = ProducerLimits {
            batch_bytes: 256 * 1024,
            batch_records: 1_000,
            in_flight: 4,
            adaptive: true,
            idempotent: true,
            compressed: true,
            attempt_timeout: client.request_timeout(),
            delivery_deadline: Duration::from_secs(120),
        };
        ProducerBuilder { client, stream, since: None, limits, max_buffered_bytes: 32 * 1024 * 1024, trace: None }
    }

    /// Writes to this incarnation of the stream or to a later one. Nodes that still know an earlier stream of the name are
    /// not believed.
    #[must_use]
    pub fn since(mut self, incarnation: StreamId) -> Self {
        self.since = Some(incarnation);
        self
    }

    /// Largest batch in bytes; default 256 KiB. A larger record is sent alone.
    #[must_use]
    pub fn batch_bytes(mut self, bytes: usize) -> Self {
        self.limits.batch_bytes = bytes.clamp(1, BATCH_BYTES_MAX);
        self.limits.adaptive = false;
        self
    }

    /// Most records in a batch; default 1,000.
    #[must_use]
    pub fn batch_records(mut self, records: usize) -> Self {
        self.limits.batch_records = records.clamp(1, BATCH_RECORDS_MAX);
        self.limits.adaptive = false;
        self
    }

    /// Most unanswered batches of one shard; default 4, at most 8.
    #[must_use]
    pub fn in_flight_per_shard(mut self, batches: usize) -> Self {
        self.limits.in_flight = batches.clamp(1, IN_FLIGHT_MAX);
        self.limits.adaptive = false;
        self
    }

    /// Most bytes of unacknowledged records; default 32 MiB. Above it, `send` waits. It waits earlier if the network
    /// is too slow to deliver that much in time.
    #[must_use]
    pub fn max_buffered_bytes(mut self, bytes: usize) -> Self {
        self.max_buffered_bytes = bytes.clamp(1, u32::MAX as usize / 8);
        self
    }

    /// How long a record is retried; default 120 s. While the leader's disk is full, a record fails up to 2 s earlier.
    #[must_use]
    pub fn delivery_deadline(mut self, deadline: Duration) -> Self {
        self.limits.delivery_deadline = deadline;
        self
    }

    /// Whether a retry never writes a record twice; default true. If false, an unknown outcome is reported and not
    /// retried, and one batch of a shard is in flight at a time.
    #[must_use]
    pub fn idempotent(mut self, idempotent: bool) -> Self {
        self.limits.idempotent = idempotent;
        self
    }

    /// Whether batches whose records shrink by an eighth or more are compressed; default true. Replicas and disks then
    /// keep the smaller form too. Readers get the same records.
    #[must_use]
    pub fn compressed(mut self, compressed: bool) -> Self {
        self.limits.compressed = compressed;
        self
    }

    /// Calls `current` in the task that sends a record, for the context of its trace as W3C's Trace Context defines it. That
    /// becomes the header `traceparent`, unless the record has that header or no room for it, or the cluster does not know
    /// headers yet. So it never makes a record fail. Handlers get it from
    /// [`UserRecord::traceparent`](crate::UserRecord::traceparent).
    #[must_use]
    pub fn traceparent(mut self, current: impl Fn() -> Option<String> + Send + Sync + 'static) -> Self {
        self.trace = Some(TraceHook(Arc::new(current)));
        self
    }

    /// Starts the producer. Must be called within a tokio runtime.
    pub fn build(mut self) -> Producer {
        if !self.limits.idempotent {
            self.limits.in_flight = 1;
            self.limits.adaptive = false;
        }
        let room = Arc::new(Semaphore::new(self.max_buffered_bytes));
        let (commands, queue) = mpsc::unbounded_channel();
        let delivery_deadline = self.limits.delivery_deadline;
        let counters = Arc::new(Counters::default());
        worker::start(&self.client, (&self.stream, self.since), self.limits, queue, room.clone(), counters.clone());
        let room_bytes = self.max_buffered_bytes as u32;
        Producer {
            room,
            room_bytes,
            delivery_deadline,
            commands,
            counters,
            // A node's producer serves many clients, and one unavailable shard must not delay them all.
            is_paced: !self.client.pool().belongs_to_front(),
            trace: self.trace,
        }
    }
}
