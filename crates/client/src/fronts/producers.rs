//! One producer for each stream, shared by all requests to a node: concurrent small requests to a shard are sent in one
//! batch, and a retry inside the cluster never writes a record twice.
//!
//! Holds: there are at most [`PRODUCERS_MAX`] producers, each with a bounded buffer; an idle one ends
//! after a while.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use thalweg_types::{StreamId, StreamName};
use tokio::time::Instant;

use crate::client::Client;
use crate::internal::calls::DELIVERY_DEADLINE;
use crate::producer::Producer;

/// Maximum number of producers.
const PRODUCERS_MAX: usize = 1_000;
/// How long a producer is kept after its last use.
const IDLE_MAX: Duration = Duration::from_secs(300);
/// Maximum of unacknowledged bytes for one stream; beyond it requests wait.
pub const BUFFER_BYTES: usize = 64 * 1024 * 1024;
/// Records wait only for the previous batch of their shard, so large batches add no delay.
const BATCH_BYTES: usize = 1024 * 1024;
const BATCH_RECORDS: usize = 4_000;

/// The producers that the requests to a node share.
pub struct Producers {
    client: Client,
    running: Mutex<HashMap<StreamId, SharedProducer>>,
}

struct SharedProducer {
    producer: Arc<Producer>,
    used: Instant,
}

impl Producers {
    /// Without any producer yet.
    pub fn new(client: Client) -> Producers {
        Producers { client, running: Mutex::default() }
    }

    /// The producer for this incarnation of a stream.
    pub fn of(&self, name: &StreamName, stream: StreamId) -> Arc<Producer> {
        let now = Instant::now();
        let mut running = self.running.lock();
        if let Some(known) = running.get_mut(&stream).filter(|known| known.producer.is_running()) {
            known.used = now;
            return known.producer.clone();
        }
        make_room(&mut running, now);
        let producer = self.client.producer(name);
        let producer = producer
            .since(stream)
            .batch_bytes(BATCH_BYTES)
            .batch_records(BATCH_RECORDS)
            .max_buffered_bytes(BUFFER_BYTES)
            .delivery_deadline(DELIVERY_DEADLINE)
            .build();
        let producer = Arc::new(producer);
        running.insert(stream, SharedProducer { producer: producer.clone(), used: now });
        producer
    }
}

/// Drops producers that have ended or are idle, and the one that was idle longest if there are too many.
/// A dropped producer still delivers the records that it has accepted.
fn make_room(running: &mut HashMap<StreamId, SharedProducer>, now: Instant) {
    running.retain(|_, known| known.producer.is_running() && now - known.used < IDLE_MAX);
    if running.len() >= PRODUCERS_MAX
        && let Some(oldest) = running.iter().min_by_key(|(_, known)| known.used).map(|(id, _)| *id)
    {
        running.remove(&oldest);
    }
}
