//! The end of the load: the cluster must soon serve again, and must still have all records.

use std::sync::Arc;
use std::time::Duration;

use thalweg_client::{Client, ListShards, Record, RecordPosition, ShardDescription};
use tokio::time::{Instant, sleep, timeout, timeout_at};

use super::recorder::Sent;
use super::{delivery, now_ns, open_shards, producers, queue, readers, stream, tiering, trigger, workers};
use crate::world::World;

/// Maximum time from the end of the last fault until every open shard has accepted a new record.
pub const SERVES_WITHIN: Duration = Duration::from_secs(30);
/// Number of readers that read everything.
const READERS: u32 = 2;
/// Maximum time of one reader.
const READ_TIMEOUT: Duration = Duration::from_secs(60);
/// Maximum time in which a reader that follows the stream must reach its end, after others have read everything.
const FOLLOWED_WITHIN: Duration = Duration::from_secs(20);
/// Time in which a record that its client has given up may still be written, because it is on its way or
/// waits at a node. A reader that starts earlier may miss it.
const LATE: Duration = Duration::from_secs(5);
/// Number of the client that writes the new records.
const FRESH_CLIENT: u32 = 1_000_000;

/// Writes a new record into every open shard.
pub async fn serve(world: &Arc<World>, client: &Client) {
    let deadline = Instant::now() + SERVES_WITHIN;
    let served = timeout_at(deadline, write_fresh(world, client, FRESH_CLIENT)).await.is_ok();
    if !served {
        world.violated(
            "liveness",
            format!("not every open shard accepted a record within {SERVES_WITHIN:?} after the faults"),
        );
    }
    world.trace(format_args!("app: fresh records are in"));
}

/// Reads all shards completely, and waits for the readers that follow them.
pub async fn read(world: &Arc<World>, client: &Client) {
    world.trace(format_args!("app: all producers have ended"));
    take_drains_back(world, client).await;
    sleep(LATE).await;
    for round in 1..=READERS {
        let Ok(shards) = timeout(READ_TIMEOUT, read_all(world, client)).await else {
            return world.violated("liveness", format!("not every shard could be read within {READ_TIMEOUT:?}"));
        };
        if round == READERS {
            world.recorder.lineage(&shards, now_ns());
            wait_followed(world, &shards).await;
            world.trace(format_args!("app: everything is read"));
            tiering::reclaim(world, client).await;
            tokio::join!(trigger::finish(world), queue::finish(world));
            workers::wait_handled(world).await;
            world.trace(format_args!("app: everything is handled"));
            delivery::wait_delivered(world).await;
            tiering::finish(world).await;
        }
    }
}

/// Waits until all readers that follow the stream have reached its end. Otherwise a reader that has
/// stopped for good would not be noticed.
async fn wait_followed(world: &World, shards: &[ShardDescription]) {
    let deadline = Instant::now() + FOLLOWED_WITHIN;
    while let Some((tail, shard)) = readers::left_behind(world, shards) {
        if Instant::now() >= deadline {
            return world.violated("followers", format!("tail {tail} has not reached the end of {shard}"));
        }
        sleep(Duration::from_millis(200)).await;
    }
}

/// Writes one record into each open shard, including those that a split or merge opens meanwhile. `writer` is the
/// number of the client in the history.
pub(super) async fn write_fresh(world: &Arc<World>, client: &Client, writer: u32) -> Vec<RecordPosition> {
    let producer = client.producer(&stream()).delivery_deadline(SERVES_WITHIN).build();
    let mut round = 0;
    loop {
        let Some(open) = open_shards(client).await.ok().filter(|open| !open.is_empty()) else {
            sleep(Duration::from_millis(500)).await;
            continue;
        };
        let mut written = Vec::new();
        for shard in &open {
            let (record, sent) = fresh(shard, writer, round);
            let outcome = match producer.send(record).await {
                Ok(delivery) => delivery.await,
                Err(error) => Err(error),
            };
            written.extend(outcome.as_ref().ok().copied());
            producers::note(world, sent, outcome);
            round += 1;
        }
        if written.len() == open.len() {
            return written;
        }
    }
}

fn fresh(shard: &ShardDescription, writer: u32, round: u64) -> (Record, Sent) {
    let hash_key = shard.range.start();
    let (record, sent) = producers::record(writer, u64::from(writer) + round, 0, 0);
    (Record { explicit_hash_key: Some(hash_key), ..record }, Sent { hash_key, ..sent })
}

/// Cancels the drains of all nodes. The operation that cancels a drain may have been overtaken by the drain itself.
async fn take_drains_back(world: &World, client: &Client) {
    for machine in &world.machines {
        let _ = client.cluster().cancel_drain(machine.id).await;
    }
}

async fn read_all(world: &Arc<World>, client: &Client) -> Vec<ShardDescription> {
    let mut reader = world.recorder.reader();
    let shards = loop {
        match client.streams().list_shards(&stream(), ListShards::default()).await {
            Ok(shards) => break shards,
            Err(error) => world.trace(format_args!("app: shards are not listed: {error}")),
        }
        sleep(Duration::from_millis(500)).await;
    };
    for shard in &shards {
        while let Err(error) = readers::read_shard(world, client, reader, shard.id, true, !shard.is_open()).await {
            world.trace(format_args!("app: {} is not read: {error}", shard.id));
            // What was read so far stays in the history. The next attempt counts as another reader, which also
            // reads the children: the earlier one has not reached the end of their parent.
            reader = world.recorder.reader();
            sleep(Duration::from_millis(500)).await;
        }
    }
    shards
}
