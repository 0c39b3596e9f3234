//! Reads records back: page by page, or with a consumer that follows while records are written.
//!
//! Both continue until they have seen every acknowledged record, or until no more records arrive.
//! [`crate::history::check`] then reports what is missing.

use std::collections::HashSet;
use std::time::Duration;

use anyhow::bail;
use thalweg_client::{
    Client, ConsumedBatch, ConsumedRecord, Consumer, ListShards, Position, ReadOptions, SequenceNumber, ShardId,
    ShardProgress, StartPosition, StreamId, StreamName,
};
use thalweg_proto::convert::to_shard_ref;
use thalweg_proto::v1;
use thalweg_proto::v1::record_service_client::RecordServiceClient;
use tokio::sync::watch;
use tokio::task::JoinHandle;

use crate::history::{Mark, Page, ReadBack, Written, now, slim};
use crate::wait::eventually;

/// Maximum time until an acknowledged record is readable at every replica.
const SILENCE_MAX: Duration = Duration::from_secs(90);
/// How long one page may wait for a first record.
const PAGE_WAIT: Duration = Duration::from_secs(1);

/// Waits until the node at `address` serves a record. A follower learns of a commit later than the writer does, and
/// never if the other nodes are killed first.
pub async fn wait_applied(address: &str, stream: StreamId, number: SequenceNumber) -> anyhow::Result<()> {
    let mut records = RecordServiceClient::connect(format!("http://{address}")).await?;
    let request = v1::ReadRequest {
        shard: Some(to_shard_ref(stream, number.shard())),
        position: Some(Position::Index(number.raft_index()).into()),
        ..v1::ReadRequest::default()
    };
    let read = async || records.read(request.clone()).await.ok().filter(|page| !page.get_ref().batches.is_empty());
    eventually("the node has applied the record", SILENCE_MAX, read).await.map(drop)
}

/// Reads every record of a stream page by page, parents before children.
pub async fn read_all(client: &Client, stream: &StreamName, written: &Written) -> anyhow::Result<ReadBack> {
    let mut pages = Vec::new();
    let mut missing: HashSet<Mark> = written.acked.keys().copied().collect();
    let shards = client.streams().list_shards(stream, ListShards::default()).await?;
    // Ids increase from parents to children.
    for shard in &shards {
        let wanted: HashSet<Mark> =
            missing.iter().filter(|mark| written.acked[mark].shard == shard.id).copied().collect();
        let found = read_shard(client, stream, shard.id, wanted).await?;
        found.iter().for_each(|page| remove_found(&mut missing, &page.records));
        pages.extend(found);
    }
    Ok(ReadBack::new(pages, &shards))
}

/// Reads a shard to its end, or until no more records arrive and all wanted ones were found.
async fn read_shard(
    client: &Client,
    stream: &StreamName,
    shard: ShardId,
    mut wanted: HashSet<Mark>,
) -> anyhow::Result<Vec<Page>> {
    let mut position = Position::TrimHorizon;
    let mut pages = Vec::new();
    let mut patience = SILENCE_MAX.as_secs() / PAGE_WAIT.as_secs();
    loop {
        let wait = if wanted.is_empty() { Duration::ZERO } else { PAGE_WAIT };
        let call = now();
        let page = client.read_page(stream, shard, position, ReadOptions { wait, ..ReadOptions::default() }).await?;
        position = Position::Index(page.next_index);
        remove_found(&mut wanted, &page.records);
        let (silent, end) = (page.records.is_empty(), page.end.is_some());
        let records = page.records.into_iter().map(slim).collect();
        pages.push(Page { shard, call, done: now(), records, end });
        if end || (silent && page.millis_behind_latest == 0 && (wanted.is_empty() || patience == 0)) {
            return Ok(pages);
        }
        patience = patience.saturating_sub(u64::from(silent));
    }
}

/// Removes the records that were found from the missing ones.
fn remove_found(missing: &mut HashSet<Mark>, found: &[ConsumedRecord]) {
    for mark in found.iter().filter_map(Mark::of) {
        missing.remove(&mark);
    }
}

/// A consumer that runs next to a load and keeps all records.
#[derive(Debug)]
pub struct Tail {
    client: Client,
    stream: StreamName,
    stop: watch::Sender<bool>,
    task: JoinHandle<anyhow::Result<Follower>>,
}

impl Tail {
    /// Starts to read the stream, from its oldest record on.
    pub async fn start(client: &Client, stream: &StreamName) -> anyhow::Result<Tail> {
        let begun = now();
        let consumer = client.consumer(stream).from(StartPosition::TrimHorizon).start().await?;
        let stop = watch::Sender::new(false);
        let follower = Follower { consumer, pages: Vec::new(), asked: begun };
        let task = tokio::spawn(follower.run(stop.subscribe()));
        Ok(Tail { client: client.clone(), stream: stream.clone(), stop, task })
    }

    /// Continues until every acknowledged record was read or no more arrive. Returns all records that
    /// were read, in order.
    pub async fn finish(self, written: &Written) -> anyhow::Result<ReadBack> {
        self.stop.send_replace(true);
        let mut follower = self.task.await??;
        let mut missing: HashSet<Mark> = written.acked.keys().copied().collect();
        follower.pages.iter().for_each(|page| remove_found(&mut missing, &page.records));
        while !missing.is_empty() {
            let Ok(page) = tokio::time::timeout(SILENCE_MAX, follower.next()).await else { break };
            remove_found(&mut missing, &page?.records);
        }
        let shards = self.client.streams().list_shards(&self.stream, ListShards::default()).await?;
        Ok(ReadBack::new(follower.pages, &shards))
    }
}

#[derive(Debug)]
struct Follower {
    consumer: Consumer,
    pages: Vec<Page>,
    /// When the last batch arrived.
    asked: u64,
}

impl Follower {
    async fn run(mut self, mut stop: watch::Receiver<bool>) -> anyhow::Result<Follower> {
        loop {
            tokio::select! {
                biased;
                _ = stop.wait_for(|stop| *stop) => return Ok(self),
                page = self.next() => drop(page?),
            }
        }
    }

    /// Receives the next batch and keeps it. Cancel safe.
    async fn next(&mut self) -> anyhow::Result<&Page> {
        let Some(batch) = self.consumer.next().await else { bail!("the consumer ended") };
        let ConsumedBatch { shard, records, progress, .. } = batch?;
        let (call, done, end) = (self.asked, now(), progress == ShardProgress::Finished);
        self.asked = done;
        self.pages.push(Page { shard, call, done, records: records.into_iter().map(slim).collect(), end });
        Ok(self.pages.last().expect("one was just added"))
    }
}
