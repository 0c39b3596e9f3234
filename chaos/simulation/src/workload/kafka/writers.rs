//! Idempotent producers of Kafka, and a native one that writes into the same topic.

use std::collections::VecDeque;
use std::time::Duration;

use bytes::Bytes;
use kafka_protocol::protocol::StrBytes;
use kafka_protocol::records::{Record, TimestampType};
use rand::Rng;
use thalweg_client::{Attributes, Header};

use super::ledger::Mark;
use super::wire::{Connection, Failure, Partition};
use super::{Actor, HEADER, TOPIC};
use crate::workload::{client, now_ns};

/// Batches on their way, as in Kafka's clients.
const IN_FLIGHT_MAX: usize = 5;
const RECORDS_MAX: usize = 8;
const KEYS: u32 = 16;

/// The records of one writer.
struct Marks {
    writer: u32,
    serials: [u32; KEYS as usize],
}

impl Marks {
    fn new(writer: u32) -> Marks {
        Marks { writer, serials: Default::default() }
    }

    fn next(&mut self, actor: &mut Actor) -> Mark {
        let key = actor.random.random_range(0..KEYS);
        self.serials[key as usize] += 1;
        Mark { writer: self.writer, key, serial: self.serials[key as usize] }
    }
}

/// A batch that has no acknowledgement yet.
struct Batch {
    sequence: i32,
    marks: Vec<Mark>,
    attempts: u32,
}

impl Batch {
    fn records(&self) -> Vec<Record> {
        let record = |(place, mark): (i32, &Mark)| Record {
            transactional: false,
            control: false,
            delete_horizon: false,
            partition_leader_epoch: -1,
            producer_id: mark.writer.into(),
            producer_epoch: 0,
            timestamp_type: TimestampType::Creation,
            offset: place.into(),
            sequence: self.sequence + place,
            timestamp: mark.serial.into(),
            key: Some(format!("key-{}", mark.key).into()),
            value: Some(mark.data().into()),
            headers: [(StrBytes::from_static_str(HEADER), Some(Bytes::from(mark.data())))].into(),
        };
        (0..).zip(&self.marks).map(record).collect()
    }
}

/// Writes to one partition until the load ends. It repeats each batch at any node until it is acknowledged.
pub(super) async fn produce(mut actor: Actor, partition: Partition) {
    let (mut marks, mut sequence) = (Marks::new(actor.number), 0);
    let mut waiting = VecDeque::new();
    // Whether the last acknowledged batch was retried for longer than the retention.
    let mut follows_expired = false;
    while actor.is_loading() || !waiting.is_empty() {
        actor.pause().await;
        let in_flight = if actor.is_loading() { actor.random.random_range(1..=IN_FLIGHT_MAX) } else { 0 };
        while waiting.len() < in_flight {
            let count = actor.random.random_range(1..=RECORDS_MAX);
            let batch = Batch { sequence, marks: (0..count).map(|_| marks.next(&mut actor)).collect(), attempts: 0 };
            actor.shared.send(partition.stream, &batch.marks);
            waiting.push_back(batch);
            sequence += count as i32;
        }
        let shared = actor.shared.clone();
        // Requests that arrive together are merged, and those that arrive apart are pipelined.
        let gap = Duration::from_millis(actor.random.random_range(0..shared.world.plan.burst_gap_ms_max(4)));
        let sending = async |connection: &mut Connection| {
            for batch in &mut waiting {
                batch.attempts += 1;
                connection.produce(partition, &batch.records()).await?;
                if !gap.is_zero() {
                    tokio::time::sleep(gap).await;
                }
            }
            while let Some(batch) = waiting.front() {
                shared.acknowledge(partition, connection.produced().await?, &batch.marks, batch.attempts > 1);
                follows_expired = shared.ledger(partition.stream).may_have_expired(&batch.marks[0]);
                waiting.pop_front();
            }
            Ok(())
        };
        // The first batch of the connection follows an acknowledged one.
        if actor.call("produce", sending).await == Err(Failure::OUT_OF_ORDER) {
            let (writer, Batch { sequence, marks, .. }) = (actor.number, &waiting[0]);
            // No shard has to remember a batch for longer than its retention, and no real producer retries that long.
            if !follows_expired && !shared.ledger(partition.stream).may_have_expired(&marks[0]) {
                shared.violated(format!("{partition:?} refuses batch {sequence} of {writer} as out of order"));
            }
            return;
        }
    }
}

/// Writes to the topic by the native API until the load ends.
pub(super) async fn put(mut actor: Actor) {
    let producer = client(&actor.shared.world, actor.number.into()).producer(&super::name(TOPIC)).build();
    let mut marks = Marks::new(actor.number);
    while actor.is_loading() {
        actor.pause().await;
        // One batch has records of several partitions.
        let mut deliveries = Vec::new();
        for _ in 0..actor.random.random_range(1..=RECORDS_MAX) {
            let mark = marks.next(&mut actor);
            let attributes = Attributes::NONE.with_header(Header::new(HEADER, &mark.data())).expect("it is small");
            let record = thalweg_client::Record::new(format!("key-{}", mark.key), mark.data());
            let Ok(delivery) = producer.try_send_with(record, attributes) else { continue };
            actor.shared.send(TOPIC, &[mark]);
            deliveries.push((mark, delivery));
        }
        for (mark, delivery) in deliveries {
            let acknowledged_ns = delivery.await.is_ok().then(now_ns);
            actor.shared.topic().settle(mark, acknowledged_ns);
        }
    }
}
