//! Producers of plain records. They know neither shards nor leaders: each request goes to any node, and again to others
//! until its outcome is certain.

use std::sync::Arc;
use std::time::Duration;

use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use thalweg_client::{ProduceError, RecordPosition, ShardId};
use thalweg_proto::v1::plain_record_service_client::PlainRecordServiceClient;
use thalweg_proto::v1::{PutRecord, PutRequest, PutResult};
use thalweg_types::UnixMillis;
use tokio::time::{sleep, timeout};
use tonic::transport::Channel;

use super::producers::{Records, note};
use super::recorder::Sent;
use super::{channel, stream};
use crate::network::PUBLIC_PORT;
use crate::world::{Phase, World};

/// The first number of these producers in the history.
const FIRST_CLIENT: u32 = 50;
/// Most records of a request.
const RECORDS_MAX: usize = 12;
/// How long one node may take to answer.
pub(super) const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(3);
/// After this time, records that are not written count as failed.
const GIVE_UP_AFTER_MS: u64 = 15_000;

/// It follows the calendar, because nodes recognise a retry only for ten minutes, and a day may pass while they are off.
pub(super) fn is_given_up(world: &World, began: UnixMillis) -> bool {
    world.time.calendar().0 >= began.0 + GIVE_UP_AFTER_MS
}

/// Draws the requests of one producer.
pub(super) struct Requests {
    pub(super) random: StdRng,
    records: Records,
    producer_id: [u8; 16],
    pub(super) last_number: u64,
}

impl Requests {
    pub(super) fn new(world: &World, producer: u32) -> Requests {
        let mut random = StdRng::seed_from_u64(world.plan.seed.wrapping_add(600 + u64::from(producer)));
        let producer_id = random.random();
        Requests { random, records: Records::new(world, FIRST_CLIENT + producer), producer_id, last_number: 0 }
    }

    pub(super) fn draw(&mut self) -> (PutRequest, Vec<Sent>) {
        let count = self.random.random_range(1..=RECORDS_MAX);
        let (records, sent): (Vec<_>, Vec<_>) = self.records.by_ref().take(count).unzip();
        let plain = |record: thalweg_client::Record| PutRecord {
            partition_key: record.partition_key,
            data: record.data,
            ..PutRecord::default()
        };
        self.last_number += 1;
        let request = PutRequest {
            stream_name: stream().to_string(),
            records: records.into_iter().map(plain).collect(),
            producer_id: self.producer_id.to_vec().into(),
            number: self.last_number,
            is_retry: false,
            timeout_ms: ATTEMPT_TIMEOUT.as_millis() as u32,
        };
        (request, sent)
    }
}

/// Runs a producer until the load ends and every record has an outcome.
pub async fn produce(world: Arc<World>, number: u32) {
    let mut requests = Requests::new(&world, number);
    loop {
        sleep(Duration::from_millis(requests.random.random_range(0..400))).await;
        if *world.phase.borrow() != Phase::Load {
            return;
        }
        let (request, sent) = requests.draw();
        note_results(&world, sent, &put(&world, request, &mut requests.random).await);
    }
}

pub(super) fn note_results(world: &World, sent: Vec<Sent>, results: &[PutResult]) {
    for (place, sent) in sent.into_iter().enumerate() {
        note(world, sent, outcome(results.get(place)));
    }
}

/// Sends a request until all its records are written or the time is over, and returns the last results.
async fn put(world: &World, mut request: PutRequest, random: &mut StdRng) -> Vec<PutResult> {
    let (began, mut last) = (world.time.calendar(), Vec::new());
    while !is_given_up(world, began) {
        let node = random.random_range(1..=world.plan.nodes);
        match timeout(ATTEMPT_TIMEOUT, put_at(world, node, request.clone())).await {
            Ok(Ok(results)) if results.iter().all(|result| result.failure.is_none()) => {
                world.cover("plain records written");
                return results;
            }
            Ok(Ok(results)) => last = results,
            Ok(Err(error)) => world.trace(format_args!("plain: node {node}: {error}")),
            Err(_) => {}
        }
        world.cover("plain records sent again");
        request.is_retry = true;
        sleep(Duration::from_millis(random.random_range(20..500))).await;
    }
    last
}

pub(super) async fn connect(world: &World, node: u64) -> Result<PlainRecordServiceClient<Channel>, String> {
    channel(world, node, PUBLIC_PORT).await.map(PlainRecordServiceClient::new).map_err(|error| error.to_string())
}

pub(super) async fn put_at(world: &World, node: u64, request: PutRequest) -> Result<Vec<PutResult>, String> {
    let answer = connect(world, node).await?.put(request).await;
    Ok(answer.map_err(|status| status.message().to_owned())?.into_inner().results)
}

pub(super) fn outcome(result: Option<&PutResult>) -> Result<RecordPosition, ProduceError> {
    match result {
        Some(PutResult { failure: None, shard, sequence_number }) => {
            let sequence_number = sequence_number.parse().expect("a node returns valid numbers");
            Ok(RecordPosition { shard: ShardId(*shard), sequence_number })
        }
        // An attempt that is still under way may write the record.
        Some(PutResult { failure: Some(failure), .. }) => {
            Err(ProduceError::OutcomeUnknown { last: failure.message.clone() })
        }
        None => Err(ProduceError::OutcomeUnknown { last: "no node has answered".to_owned() }),
    }
}
