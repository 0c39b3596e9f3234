//! Readers: some follow the stream, some read everything repeatedly, and one watches the images.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use thalweg_checker::Start;
use thalweg_client::{
    Client, ListShards, Position, ReadError, ReadOptions, ShardDescription, ShardId, ShardProgress, StartPosition,
};
use tokio::time::sleep;

use super::{client, now_ns, stream};
use crate::invariants::durable;
use crate::world::{Phase, World};

/// Maximum size of a page.
const PAGE_BYTES: u32 = 16 * 1024;
/// The same for the last readers, which have a time limit. Each page takes several steps of the simulation, so with small
/// pages that limit would measure the length of the stream instead of the cluster's health.
const LAST_PAGE_BYTES: u32 = 256 * 1024;
/// A replica computes how far it is behind from its leader's last message, which may be as old as this.
const BELATED_NS: u64 = 10_000_000_000;
/// Number of requests for the end of a closed shard, and the pause between them.
const WAITS_FOR_END_MAX: u32 = 100;
const WAIT_FOR_END: Duration = Duration::from_millis(200);
/// Pause between two rounds of a reader that reads everything.
const ROUND_PAUSE: Duration = Duration::from_secs(5);

/// Follows all shards from their beginning. After an interruption it continues from its checkpoint.
pub async fn follow(world: Arc<World>, number: u32) {
    let client = client(&world, 200 + u64::from(number));
    let reader = world.recorder.reader();
    let mut begun: BTreeSet<ShardId> = BTreeSet::new();
    let mut from = StartPosition::TrimHorizon;
    loop {
        let mut consumer = match client.consumer(&stream()).page_bytes(PAGE_BYTES).from(from.clone()).start().await {
            Ok(consumer) => consumer,
            Err(error) => {
                world.trace(format_args!("tail {number}: cannot start: {error}"));
                sleep(Duration::from_secs(1)).await;
                continue;
            }
        };
        let mut call = now_ns();
        while let Some(next) = consumer.next().await {
            let done = now_ns();
            match next {
                Ok(batch) => {
                    let start = if begun.insert(batch.shard) { Start::Horizon } else { Start::Continue };
                    if let Some(newest) = batch.records.last() {
                        durable::read(&world, batch.shard, newest.sequence_number);
                        world.recorder.followed(number, batch.shard, newest.sequence_number.raft_index());
                    }
                    let told = (matches!(batch.progress, ShardProgress::Finished), false, false);
                    world.recorder.read(reader, batch.shard, (call, done), start, &batch.records, told);
                }
                Err(error) => world.trace(format_args!("tail {number}: {error}")),
            }
            call = done;
            if dawdles(&world, number) {
                sleep(Duration::from_millis(world.plan.load.slow_reader_ms)).await;
            }
        }
        from = StartPosition::Resume(consumer.checkpoint().clone());
        world.cover("consumer resumed");
    }
}

fn dawdles(world: &World, tail: u32) -> bool {
    world.plan.load.slow_reader_ms > 0 && tail > 0
}

/// A fast tail that lacks an acknowledged record, and the shard of that record. Expired records do not count.
pub fn left_behind(world: &World, shards: &[ShardDescription]) -> Option<(u32, ShardId)> {
    let tails = (0..world.plan.load.tails).filter(|tail| !dawdles(world, *tail));
    let mut each = tails.flat_map(|tail| shards.iter().map(move |shard| (tail, shard.id)));
    each.find(|(tail, shard)| world.recorder.lacks(*tail, *shard))
}

/// Reads everything repeatedly.
pub async fn catch_up(world: Arc<World>, number: u32) {
    let client = client(&world, 300 + u64::from(number));
    while *world.phase.borrow() == Phase::Load {
        if let Ok(shards) = client.streams().list_shards(&stream(), ListShards::default()).await
            && let Err(error) = catch_up_once(&world, &client, &shards).await
        {
            world.trace(format_args!("catch-up {number}: {error}"));
        }
        sleep(ROUND_PAUSE).await;
    }
}

/// Reads everything once.
///
/// Only the end marker of a page guarantees that a parent takes no more records. A missing marker means
/// nothing: a replica may have every record of a closed shard while its node does not know yet that the
/// shard is closed. Consumers wait for the marker. This reader continues with the children, and counts as
/// another reader there, because it does not keep the order.
async fn catch_up_once(world: &World, client: &Client, shards: &[ShardDescription]) -> Result<(), ReadError> {
    let reader = world.recorder.reader();
    let mut unfinished: BTreeSet<ShardId> = BTreeSet::new();
    for shard in shards {
        let early = shard.parents().any(|parent| unfinished.contains(&parent));
        if early {
            world.cover("child read before its parent's end was told");
        }
        let reader = if early { world.recorder.reader() } else { reader };
        if !read_shard(world, client, reader, shard.id, false, false).await? {
            unfinished.insert(shard.id);
        }
    }
    Ok(())
}

/// Reads a shard from its beginning to its current end. Returns whether the shard is closed and read
/// completely. `last` means that no more records are written. Then the end marker of a `closed` shard is
/// waited for, because its replicas may not know yet that it is closed.
pub async fn read_shard(
    world: &World,
    client: &Client,
    reader: u32,
    shard: ShardId,
    last: bool,
    closed: bool,
) -> Result<bool, ReadError> {
    let (mut position, mut start) = (Position::TrimHorizon, Start::Horizon);
    let mut waits = if last && closed { WAITS_FOR_END_MAX } else { 0 };
    let max_bytes = if last { LAST_PAGE_BYTES } else { PAGE_BYTES };
    loop {
        let call = now_ns();
        let options = ReadOptions { max_bytes, ..ReadOptions::default() };
        let page = client.read_page(&stream(), shard, position, options).await?;
        if let Some(newest) = page.records.last() {
            durable::read(world, shard, newest.sequence_number);
        }
        let (end, fresh) = (page.end.is_some(), page.millis_behind_latest == 0);
        if fresh && !end {
            caught_up(world, shard, page.next_index, if last { call } else { call.saturating_sub(BELATED_NS) });
        }
        let no_more = page.records.is_empty() && fresh;
        let waits_for_end = no_more && !end && waits > 0;
        let over = end || (no_more && !waits_for_end);
        // That a replica is not behind is its own estimate and not a guarantee, so it is not recorded.
        let told = (end, false, last && over);
        world.recorder.read(reader, shard, (call, now_ns()), start, &page.records, told);
        if over {
            return Ok(end);
        }
        (position, start) = (Position::Index(page.next_index), Start::Continue);
        if waits_for_end {
            waits -= 1;
            sleep(WAIT_FOR_END).await;
        }
    }
}

/// Checks a replica that reported nothing unread from `next` on. It must have everything that was
/// acknowledged before `since`.
fn caught_up(world: &World, shard: ShardId, next: u64, since: u64) {
    if let Some(known) = world.recorder.known_before(shard, since).filter(|known| *known >= next) {
        let states = world.group_of(&stream(), shard).map(|(group, _)| world.where_is(group)).unwrap_or_default();
        let said = format!("a replica reports nothing after {next}, but {known} was acknowledged long ago");
        world.violated("behind", format!("{shard}: {said}; {states}"));
    }
}

/// Records every image of the stream.
pub async fn observe(world: Arc<World>) {
    let client = client(&world, 400);
    let routing = client.routing(&stream());
    let mut watch = routing.watch();
    loop {
        if let Some(image) = routing.image() {
            world.recorder.image(0, image.revision(), now_ns(), image.shards());
        }
        if watch.changed().await.is_err() {
            return;
        }
    }
}
