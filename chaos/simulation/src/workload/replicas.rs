//! Reads the log of every replica at the end of a run, through the code that serves readers. Clients mostly read from
//! leaders, so they would not notice a follower that hides records.
//!
//! Holds: all replicas of a shard return the same batches. Tiered records are left out, because replicas share them.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use thalweg_shard::Replica;
use thalweg_shard::command::EntryFacts;
use thalweg_shard::read::ReadPosition;
use thalweg_types::{GroupId, NodeId, crc32c};
use tokio::time::{Instant, sleep};

use crate::world::World;

/// Replicas may still be catching up or moving, so this is as long as a cluster may need to settle.
const READ_WITHIN: Duration = Duration::from_secs(120);
const RETRY: Duration = Duration::from_millis(200);
const PAGE_BYTES: usize = 256 * 1024;

/// The facts and the checksum of each batch, by log index.
type Batches = BTreeMap<u64, (EntryFacts, u32)>;

/// Compares the replicas of every shard of every stream.
pub(super) async fn compare(world: &World) {
    let Some(image) = world.newest_image() else { return };
    let deadline = Instant::now() + READ_WITHIN;
    for (stream, shard) in image.catalog.shards() {
        // Clients may still be working, so a replica only has to reach what is committed now.
        let committed = world.applied.lock().get(&shard.group).copied().unwrap_or(0);
        let subject = format!("{} {}, group {}", stream.name, shard.id, shard.group);
        loop {
            match difference(world, shard.group, committed).await {
                Ok(None) => break,
                Ok(Some(difference)) => break world.violated("replicas", format!("{subject}: {difference}")),
                Err(error) if Instant::now() >= deadline => {
                    return world
                        .violated("liveness", format!("{subject} is not read within {READ_WITHIN:?}: {error:#}"));
                }
                Err(_) => sleep(RETRY).await,
            }
        }
    }
    world.trace(format_args!("app: every replica is read"));
}

/// How the replicas that the catalog lists now differ up to the index `last`, if they do.
async fn difference(world: &World, group: GroupId, last: u64) -> anyhow::Result<Option<String>> {
    let image = world.newest_image().context("no node has an image")?;
    let shard = image.catalog.shards().find(|(_, shard)| shard.group == group);
    let mut read: Vec<(NodeId, Batches)> = Vec::new();
    let mut first = 0;
    for node in shard.into_iter().flat_map(|(_, shard)| shard.replicas.iter().copied()) {
        let replica = world.machine(node.0).view().and_then(|view| view.host.replica_of(group));
        let replica = replica.with_context(|| format!("it is not open on node {node}"))?;
        read.push((node, read_through(&replica, last).await.with_context(|| format!("node {node}"))?));
        first = first.max(replica.extent().local_first());
    }
    read.iter_mut().for_each(|(_, batches)| batches.retain(|index, _| (first..=last).contains(index)));
    let mut indexes = read.iter().flat_map(|(_, batches)| batches.keys());
    let differing = indexes.find(|index| read.iter().any(|(_, batches)| batches.get(index) != read[0].1.get(index)));
    Ok(differing.map(|index| {
        let describe = |(node, batches): &(NodeId, Batches)| {
            format!("node {node} returns {} batches, and {:?} at index {index}", batches.len(), batches.get(index))
        };
        read.iter().map(describe).collect::<Vec<_>>().join("; ")
    }))
}

async fn read_through(replica: &Arc<Replica>, last: u64) -> anyhow::Result<Batches> {
    let mut batches = Batches::new();
    let mut from = ReadPosition::at(replica.extent().local_first());
    while from.index <= last {
        let page = replica.read(from, PAGE_BYTES, Duration::ZERO).await?;
        anyhow::ensure!(page.next.index > from.index, "it has not applied index {} of {last}", from.index);
        batches.extend(page.batches.iter().map(|read| (read.facts.index, (read.facts, crc32c(&read.batch)))));
        from = page.next;
    }
    Ok(batches)
}
