//! Probes of the gRPC API: the Rust client, and the calls for plain records that the other libraries use.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::Arc;

use anyhow::{Context, bail};
use futures::channel::mpsc;
use thalweg_client::{Client, NodeId, Producer, Record, ShardId, StartPosition};
use thalweg_proto::v1::plain_record_service_client::PlainRecordServiceClient;
use thalweg_proto::v1::{FollowRequest, GroupStart, PutRecord, PutRequest, PutResponse, group_start};
use thalweg_types::SequenceNumber;
use tonic::Streaming;
use tonic::transport::{Channel, Endpoint};

use super::{Api, Operation, Pace, Pages, Probe, Probes, Put, Shared, seen};
use crate::node::public_address;

/// How long a node may try to write a request: the delivery deadline of the libraries.
const PUT_TIMEOUT_MS: u32 = 30_000;

pub(super) type Service = PlainRecordServiceClient<Channel>;

pub(super) fn connect(node: NodeId) -> anyhow::Result<Service> {
    Ok(Service::new(Endpoint::new(format!("http://{}", public_address(node)))?.connect_lazy()))
}

/// The request to follow the whole stream from its oldest records.
pub(super) fn from_horizon(shared: &Shared) -> FollowRequest {
    let start = Some(GroupStart { at: Some(group_start::At::TrimHorizon(true)) });
    FollowRequest { stream_name: shared.stream.to_string(), start, ..FollowRequest::default() }
}

pub(super) fn start_native(Probes { shared, writers, readers }: &mut Probes, client: Client) {
    let probe = |operation, shard| Probe { api: Api::Native, operation, via: None, shard };
    for shard in &shared.shards {
        let producer = client.producer(&shared.stream).idempotent(true).build();
        writers.spawn(shared.clone().write(probe(Operation::Write, shard.id), Pace::ALONE, producer));
        shared.begin(probe(Operation::Read, shard.id));
    }
    let shared = shared.clone();
    readers.spawn(async move {
        let consumed = async {
            let mut consumer = client.consumer(&shared.stream).from(StartPosition::TrimHorizon).start().await?;
            loop {
                let batch = consumer.next().await.context("the stream has ended")??;
                if !batch.records.is_empty() {
                    shared.advance(probe(Operation::Read, batch.shard));
                }
            }
        };
        let Err(error): anyhow::Result<Infallible> = consumed.await;
        shared.recorder.violation(format!("the native consumer has stopped: {error:#}"));
    });
}

impl Put for Producer {
    async fn put(&mut self, record: Record) -> anyhow::Result<SequenceNumber> {
        Ok(self.send(record).await?.await?.sequence_number)
    }
}

pub(super) fn start_plain(
    Probes { shared, writers, readers }: &mut Probes,
    node: NodeId,
    pace: Pace,
) -> anyhow::Result<()> {
    let service = connect(node)?;
    for shard in &shared.shards {
        let probe = |operation| Probe { api: Api::Plain, operation, via: Some(node), shard: shard.id };
        let request = PutRequest {
            stream_name: shared.stream.to_string(),
            producer_id: shared.next_client().to_le_bytes().repeat(4).into(),
            timeout_ms: PUT_TIMEOUT_MS,
            ..PutRequest::default()
        };
        let producer = PlainProducer { service: service.clone(), request, call: None };
        writers.spawn(shared.clone().write(probe(Operation::Write), pace, producer));
        shared.begin(probe(Operation::Read));
    }
    readers.spawn(follow(shared.clone(), service, node));
    Ok(())
}

struct PlainProducer {
    service: Service,
    /// The last request, without its records.
    request: PutRequest,
    /// The open call. It has at most one request in flight.
    call: Option<(mpsc::UnboundedSender<PutRequest>, Streaming<PutResponse>)>,
}

impl Put for PlainProducer {
    async fn put(&mut self, record: Record) -> anyhow::Result<SequenceNumber> {
        self.request.number += 1;
        let record = PutRecord {
            explicit_hash_key: record.hash_key().to_string(),
            partition_key: record.partition_key,
            data: record.data,
            ..PutRecord::default()
        };
        let (requests, mut responses) = match self.call.take() {
            Some(call) => call,
            None => {
                let (requests, sent) = mpsc::unbounded();
                (requests, self.service.put_stream(sent).await?.into_inner())
            }
        };
        requests.unbounded_send(PutRequest { records: vec![record], ..self.request.clone() })?;
        let response = responses.message().await?.context("the node has ended the call")?;
        self.call = Some((requests, responses));
        let result = response.results.into_iter().next().unwrap_or_default();
        match response.refused.or(result.failure) {
            Some(failure) => bail!(failure.message),
            None => Ok(result.sequence_number.parse()?),
        }
    }
}

/// Follows the whole stream, and resumes at the same node after an error.
async fn follow(shared: Arc<Shared>, mut service: Service, node: NodeId) {
    let probe = |shard| Probe { api: Api::Plain, operation: Operation::Read, via: Some(node), shard };
    let request = from_horizon(&shared);
    let mut pages = BTreeMap::new();
    let mut positions = BTreeMap::new();
    loop {
        let resume = FollowRequest { positions: positions.values().copied().collect(), ..request.clone() };
        let followed = async {
            let mut responses = service.follow(resume).await?.into_inner();
            loop {
                let response = responses.message().await?.context("the node has ended the call")?;
                if let Some(first) = response.positions.first().filter(|_| !response.records.is_empty()) {
                    let shard = ShardId(first.shard);
                    let records =
                        response.records.iter().map(|it| seen(&it.sequence_number, &it.partition_key, &it.data));
                    let records = records.collect::<anyhow::Result<_>>()?;
                    pages.entry(shard).or_insert_with(|| Pages::from_horizon(&shared, shard)).add(records);
                    shared.advance(probe(shard));
                }
                positions.extend(response.positions.into_iter().map(|position| (position.shard, position)));
            }
        };
        let Err(error): anyhow::Result<Infallible> = followed.await;
        shared.fail(probe(shared.shards[0].id), error).await;
    }
}
