//! Clients that change the topic while it is used: they delete records, and add partitions.
//!
//! Holds: only records that the ledger has placed are deleted, so the ledger still knows every record that was written.

use std::sync::atomic::Ordering;

use rand::Rng;
use thalweg_client::StreamStatus;

use super::wire::{Connection, Failure, Partition};
use super::{Actor, TOPIC, name, readers, writers};
use crate::workload::client;

/// How many pauses a client makes before it adds partitions.
const PAUSES_BEFORE_ADDING: std::ops::Range<u32> = 10..150;

/// Reads a partition until the load ends, and now and then deletes a part of what it has read, as Kafka Streams does.
pub(super) async fn delete(mut actor: Actor, partition: Partition) {
    let shared = actor.shared.clone();
    let mut read_until = 0;
    while actor.is_loading() {
        actor.pause().await;
        readers::fetch(&mut actor, partition, &mut read_until).await;
        match actor.random.random_range(0..10) {
            0 => delete_below(&mut actor, partition, read_until).await,
            1 => {
                let offset = actor.random.random_range(0..=read_until);
                delete_below(&mut actor, partition, offset).await;
            }
            // A deposed leader may not know the newest deletion, so the start has no lower bound during the faults.
            2 => {
                if let Ok(start) = actor.call("start", async |it: &mut Connection| it.start(partition).await).await {
                    shared.check(shared.topic().note_start(partition.index, start, 0));
                }
            }
            _ => {}
        }
    }
}

async fn delete_below(actor: &mut Actor, partition: Partition, offset: i64) {
    actor.shared.topic().request_deletion(partition.index, offset);
    let deleted = actor.call("delete", async |it: &mut Connection| it.delete_records(partition, offset).await).await;
    let shared = &actor.shared;
    match deleted {
        Ok(start) => shared.check(shared.topic().acknowledge_deletion(partition.index, offset, start)),
        Err(Failure::OUT_OF_RANGE) => {
            shared.violated(format!("offset {offset} of {partition:?} was read, and its deletion is out of range"));
        }
        Err(_) => {}
    }
}

/// Checks after the faults that the records of acknowledged deletions are gone.
pub(super) async fn judge_deletion(actor: &mut Actor, partition: Partition) {
    let shared = actor.shared.clone();
    let deleted_until = shared.topic().deletion(partition.index).acknowledged;
    if deleted_until == 0 {
        return;
    }
    let last = deleted_until - 1;
    loop {
        match actor.call("fetch", async |it: &mut Connection| it.fetch(partition, last).await).await {
            Err(Failure::OUT_OF_RANGE) => break,
            Ok(records) if !records.is_empty() => {
                return shared.violated(format!("offset {last} of {partition:?} was deleted, and is fetched"));
            }
            _ => actor.pause().await,
        }
    }
    loop {
        match actor.call("start", async |it: &mut Connection| it.start(partition).await).await {
            Ok(start) => return shared.check(shared.topic().note_start(partition.index, start, deleted_until)),
            Err(_) => actor.pause().await,
        }
    }
}

/// Raises the number of partitions to `count` at some time during the load. The `users` then write, read and delete in the
/// last partition.
pub(super) async fn add_partitions(mut actor: Actor, count: i32, users: [Actor; 3]) {
    for _ in 0..actor.random.random_range(PAUSES_BEFORE_ADDING) {
        actor.pause().await;
        if !actor.is_loading() {
            return;
        }
    }
    // The request is repeated even after the load, so that the final number of partitions is known.
    loop {
        match actor.call("add partitions", async |it: &mut Connection| it.add_partitions(TOPIC, count).await).await {
            // The topic has at least so many already, or is receiving them.
            Ok(()) | Err(Failure::INVALID_PARTITIONS) => break,
            // The small catalog of the simulation is full, and nothing frees space after the load.
            Err(Failure::POLICY_VIOLATION) if !actor.is_loading() => return,
            Err(_) => actor.pause().await,
        }
    }
    actor.shared.partitions.fetch_max(count, Ordering::Relaxed);
    let partition = Partition { stream: TOPIC, index: count - 1 };
    let [writer, reader, deleter] = users;
    tokio::join!(writers::produce(writer, partition), readers::follow(reader, partition), delete(deleter, partition));
}

/// Waits until clients see all partitions that were added, and no more.
pub(super) async fn await_partitions(actor: &mut Actor, count: i32) {
    let streams = client(&actor.shared.world, actor.number.into()).streams();
    loop {
        let described = streams.describe(&name(TOPIC)).await.ok().filter(|it| it.status == StreamStatus::Active);
        if described.and_then(|it| it.settings.partitions).is_some_and(|partitions| partitions.0 == count as u32) {
            return;
        }
        actor.pause().await;
    }
}
