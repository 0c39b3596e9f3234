//! The probes of [`crate::progress`]. They write to and follow every shard: with the Rust client, and with plain records
//! through each node.
//!
//! Holds: a probe waits from its first attempt until its next success, however many attempts fail in between.

use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use thalweg_client::{Client, ProduceError, Record, RecordPosition, ShardDescription, ShardId, StartPosition};
use thalweg_proto::v1::{FollowRequest, GroupStart, PutRecord, PutRequest, group_start};
use tokio::time::{sleep, timeout};

use super::producers::{note, record};
use super::recorder::Sent;
use super::{client, open_shards, plain, stream};
use crate::progress::Probe;
use crate::world::{Phase, World};

/// Pause of the Rust client's probes after a success, and of all probes after a failure.
const PAUSE: Duration = Duration::from_millis(150);
/// Pause of the other probes after a success.
const PLAIN_PAUSE: Duration = Duration::from_millis(500);
/// Timeout of one attempt: the delivery deadline of the libraries. A shorter one would hide a call that hangs.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(30);
/// The first number of the probes in the history.
const FIRST_CLIENT: u32 = 3_000_000;

/// Runs the probes until the load ends and every record has an outcome.
pub(super) async fn probe(world: Arc<World>) {
    let client = client(&world, 900);
    let shards = open_shards(&client).await.expect("no fault has begun");
    let routes = || (1..=world.plan.nodes).map(Some).chain([None]);
    let targets = routes().flat_map(|via| shards.iter().map(move |shard| (via, shard)));
    let writers = targets.zip(FIRST_CLIENT..).map(|((via, shard), number)| write(&world, &client, number, via, shard));
    tokio::select! {
        biased;
        _ = join_all(writers) => {}
        _ = join_all(routes().map(|via| read(&world, &client, via, &shards))) => {}
    }
}

async fn write(world: &World, client: &Client, number: u32, via: Option<u64>, shard: &ShardDescription) {
    let probe = Probe { is_write: true, via, shard: shard.id };
    let producer = client.producer(&stream()).delivery_deadline(ATTEMPT_TIMEOUT).build();
    let hash_key = shard.range.start();
    // Each record has its own key, because an attempt that has timed out may be written after later ones.
    for serial in (1..).take_while(|_| *world.phase.borrow() == Phase::Load) {
        world.waiting_since_ms.lock().entry(probe).or_insert(world.time.now_ms());
        let (record, sent) = record(number, u64::from(number) << 32 | serial, 0, 0);
        let record = Record { explicit_hash_key: Some(hash_key), ..record };
        let outcome = match via {
            Some(node) => put(world, node, number, serial, record).await,
            None => async { producer.send(record).await?.await }.await,
        };
        let pause = if outcome.is_ok() && via.is_some() { PLAIN_PAUSE } else { PAUSE };
        if outcome.is_ok() {
            world.waiting_since_ms.lock().remove(&probe);
        }
        note(world, Sent { hash_key, ..sent }, outcome);
        sleep(pause).await;
    }
}

async fn put(
    world: &World,
    node: u64,
    producer: u32,
    number: u64,
    record: Record,
) -> Result<RecordPosition, ProduceError> {
    let record = PutRecord {
        explicit_hash_key: record.hash_key().to_string(),
        partition_key: record.partition_key,
        data: record.data,
        ..PutRecord::default()
    };
    let request = PutRequest {
        stream_name: stream().to_string(),
        records: vec![record],
        producer_id: producer.to_le_bytes().repeat(4).into(),
        number,
        is_retry: false,
        timeout_ms: ATTEMPT_TIMEOUT.as_millis() as u32,
    };
    match timeout(ATTEMPT_TIMEOUT, plain::put_at(world, node, request)).await {
        Ok(Ok(results)) => plain::outcome(results.first()),
        Ok(Err(last)) => Err(ProduceError::OutcomeUnknown { last }),
        Err(_) => plain::outcome(None),
    }
}

/// Follows the new records of the stream, and starts again after an error. Never returns.
async fn read(world: &World, client: &Client, via: Option<u64>, shards: &[ShardDescription]) {
    let wait_again = |shard| {
        world.waiting_since_ms.lock().insert(Probe { is_write: false, via, shard }, world.time.now_ms());
    };
    shards.iter().for_each(|shard| wait_again(shard.id));
    loop {
        let ended = match via {
            Some(node) => follow(world, node, wait_again).await,
            None => consume(client, wait_again).await,
        };
        world.trace(format_args!("progress: the reader through {via:?} starts again: {ended:?}"));
        sleep(PAUSE).await;
    }
}

async fn consume(client: &Client, on_records: impl Fn(ShardId)) -> turmoil::Result {
    let mut consumer = client.consumer(&stream()).from(StartPosition::Latest).start().await?;
    while let Some(batch) = consumer.next().await.transpose()? {
        if !batch.records.is_empty() {
            on_records(batch.shard);
        }
    }
    Ok(())
}

async fn follow(world: &World, node: u64, on_records: impl Fn(ShardId)) -> turmoil::Result {
    let start = Some(GroupStart { at: Some(group_start::At::Latest(true)) });
    let request = FollowRequest { stream_name: stream().to_string(), start, ..FollowRequest::default() };
    let mut request = tonic::Request::new(request);
    if world.plan.features.has_zones {
        request.metadata_mut().insert(thalweg_proto::zone::ZONE_HEADER, world.plan.zone(node).parse()?);
    }
    let mut responses = plain::connect(world, node).await?.follow(request).await?.into_inner();
    // The libraries use keepalive pings to notice a connection that a power cut has left open.
    while let Some(response) = timeout(ATTEMPT_TIMEOUT, responses.message()).await?? {
        if let Some(first) = response.positions.first().filter(|_| !response.records.is_empty()) {
            on_records(ShardId(first.shard));
        }
    }
    Ok(())
}
