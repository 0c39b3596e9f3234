//! The PlainRecordService.

use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use futures::stream::{BoxStream, once, unfold};
use futures::{Stream, StreamExt};
use thalweg_catalog::FeatureLevel;
use thalweg_client::internal::ReadAhead;
use thalweg_client::{ProduceError, Producers};
use thalweg_memory::{Reservation, Share, Unsent};
use thalweg_node_handles::{CallerZone, NodeHandles};
use thalweg_proto::errors::{Reason, WireError};
use thalweg_proto::permit::{CallerPermit, RecordUse};
use thalweg_proto::v1::plain_record_service_server::{PlainRecordService, PlainRecordServiceServer};
use thalweg_proto::v1::{
    FollowRequest, FollowResponse, PutRequest, PutResponse, PutResult, PutSize, SeekPartitionRequest,
    SeekPartitionResponse,
};
use thalweg_quotas::{Flow, Meter};
use thalweg_types::BatchFormat;
use tokio::time::Instant;
use tonic::{Request, Response, Status, Streaming};

use crate::catalog::{find_stream, must_be_upgraded};
use crate::put_stream::Call;
use crate::request::{Placed, Put, complete, failed};
use crate::writer::{Progress, Writer};
use crate::{heartbeats, put_stream, reader, seek, size};

/// Largest message: 10 MiB of records and their frames.
const MESSAGE_BYTES_MAX: usize = 12 * 1024 * 1024;
/// The part of its timeout for which a request waits for a quota. The rest is left for the write.
const QUOTA_WAIT_PART: f64 = 0.9;
/// A longer wait for a quota is reported to the client.
const QUOTA_WAIT_USUAL: Duration = Duration::from_millis(20);

/// Answers clients.
#[derive(Clone)]
pub struct PlainRecordApi(pub(crate) Arc<Shared>);

pub(crate) struct Shared {
    pub(crate) node: NodeHandles,
    producers: Producers,
    memory: Share,
}

type Responses<T> = Pin<Box<dyn Stream<Item = Result<T, Status>> + Send>>;

/// The public service for plain records. It writes as many records at a time as fit into `memory`, and further requests wait.
pub fn plain_record_service(node: NodeHandles, memory: Share) -> PlainRecordServiceServer<PlainRecordApi> {
    let shared = Shared { producers: Producers::new(node.client.clone()), node, memory };
    PlainRecordServiceServer::new(PlainRecordApi(Arc::new(shared)))
        .max_decoding_message_size(MESSAGE_BYTES_MAX)
        .max_encoding_message_size(MESSAGE_BYTES_MAX)
}

/// Why a request is not written.
pub(crate) enum NotAccepted {
    /// Later requests of the same call may be written.
    Request(WireError),
    /// The credentials of the call or the catalog of this node are outdated. The request can succeed in a new call.
    Call(WireError),
}

impl From<WireError> for NotAccepted {
    fn from(error: WireError) -> NotAccepted {
        NotAccepted::Request(error)
    }
}

impl From<NotAccepted> for Status {
    fn from((NotAccepted::Request(error) | NotAccepted::Call(error)): NotAccepted) -> Status {
        error.into()
    }
}

impl Shared {
    /// Checks a request, and takes its turn after the earlier ones. The result writes the records, and yields
    /// any partial responses and then the last one.
    pub(crate) async fn accept(
        self: &Arc<Self>,
        permit: &CallerPermit,
        meter: &Meter,
        memory: &Share,
        request: PutRequest,
        call: &Call,
    ) -> Result<BoxStream<'static, PutResponse>, NotAccepted> {
        let number = request.number;
        let mut put = Put::of(request)?;
        let not_accepted = |error: WireError| match error.reason {
            Reason::Unavailable => NotAccepted::Call(error),
            _ => NotAccepted::Request(error),
        };
        let lookup = find_stream(&self.node, &put.stream);
        let stream = permit.find(&put.stream, RecordUse::Append, lookup).await.map_err(not_accepted)?;
        put.refuse_above(stream.record_bytes_max as usize);
        // A trace alone is not worth waiting for the feature level.
        let knows_headers = match put.needs(BatchFormat::Extended) {
            true => self.node.has_level(FeatureLevel::MANAGED_JOBS).await,
            false => self.node.catalog.borrow().feature_level() >= FeatureLevel::MANAGED_JOBS,
        };
        match knows_headers {
            true => put.add_traces(stream.record_bytes_max as usize),
            false => put.refuse(BatchFormat::Extended),
        }
        if put.needs(BatchFormat::LargeHeaders) && !self.node.has_level(FeatureLevel::OWNERSHIP).await {
            put.refuse(BatchFormat::LargeHeaders);
        }
        let bytes = put.records.iter().map(|one| one.whole().counted_bytes()).sum::<usize>();
        // Client libraries treat a refusal as final, so the request waits, and its call reads no further request.
        let arrived = Instant::now();
        let quota = || meter.charge(Flow::Write, &stream.name, 0).map(|throttle| throttle.to_string());
        let paying = call.waits.during(QUOTA_WAIT_USUAL, quota, meter.pay(Flow::Write, &stream.name, bytes));
        if tokio::time::timeout(put.timeout.mul_f64(QUOTA_WAIT_PART), paying).await.is_err() {
            meter.admit(Flow::Write, &stream.name, bytes).map_err(WireError::from)?;
        }
        put.timeout = put.timeout.saturating_sub(arrived.elapsed());
        let advised = meter.request_bytes(&stream.name).and_then(size::reduced).or_else(|| self.advice(&stream));
        let response = move |Progress { results, stalled }| PutResponse {
            number,
            results,
            refused: None,
            advised,
            keeps_headers: true,
            keeps_kafka_fields: true,
            heartbeat: None,
            stalled,
        };
        if let Some(tag) = put.tag.take() {
            let refund = |_: &WireError| meter.refund(Flow::Write, &stream.name, bytes);
            must_be_upgraded(&self.node).await.inspect_err(refund)?;
            let began = Instant::now();
            let room = Self::reserve(memory, bytes, put.timeout).await.inspect_err(refund)?;
            put.timeout = put.timeout.saturating_sub(began.elapsed());
            let writer = Writer::new(&self.node, stream, put, tag, call);
            return Ok(Box::pin(unfold(Some((writer, room)), move |unfinished| async move {
                let (mut writer, room) = unfinished?;
                let progress = writer.advance().await;
                let unfinished = (!progress.stalled.is_empty()).then_some((writer, room));
                Some((response(progress), unfinished))
            })));
        }
        // Without a tag, a refusal would let the next request of the call overtake this one.
        let room = memory.reserve(bytes).await;
        let Put { timeout, records, mut results, .. } = put;
        let (places, records): (Vec<usize>, Vec<_>) =
            records.into_iter().map(|Placed { place, record, attributes, .. }| (place, (record, attributes))).unzip();
        let deliveries =
            self.producers.of(&stream.name, stream.id).send_all_with(records).await.map_err(|error| to_wire(&error))?;
        Ok(Box::pin(once(async move {
            let delivered = tokio::time::timeout(timeout, deliveries).await;
            drop(room);
            let late = || Err(ProduceError::OutcomeUnknown { last: format!("no response within {timeout:?}") });
            let outcomes = delivered.unwrap_or_else(|_| places.iter().map(|_| late()).collect());
            for (place, outcome) in places.into_iter().zip(outcomes) {
                results[place] = Some(match outcome {
                    Ok(position) => PutResult {
                        shard: position.shard.0,
                        sequence_number: position.sequence_number.to_string(),
                        failure: None,
                    },
                    Err(error) => failed(&to_wire(&error), error.perhaps_applied()),
                });
            }
            response(Progress { results: complete(results), stalled: Vec::new() })
        })))
    }

    /// The view of the memory for the tenant that the port has found for a call.
    fn memory_of<T>(&self, request: &Request<T>) -> Share {
        self.memory.for_tenant_of(request.extensions().get().map_or(&self.memory, Unsent::share))
    }

    fn advice(&self, stream: &thalweg_catalog::Stream) -> Option<PutSize> {
        let level = self.node.catalog.borrow().feature_level();
        size::advice(
            stream.shards.open_count(),
            stream.settings.limits.shard_limits(),
            level,
            self.memory.limit_bytes(),
        )
    }

    /// Reserves memory for the records of a request. Until it has some, its call reads no further request.
    async fn reserve(memory: &Share, bytes: usize, timeout: Duration) -> Result<Reservation, WireError> {
        let text = "this node's memory budget for incoming records is exhausted: try again";
        let reserved = tokio::time::timeout(timeout, memory.reserve(bytes)).await;
        reserved.map_err(|_| WireError::new(Reason::Throttled, text))
    }
}

fn to_wire(error: &ProduceError) -> WireError {
    let reason = match error {
        ProduceError::Refused(error) => return error.clone(),
        // The client did not close the producer, and may send the record again.
        ProduceError::DeadlineExceeded { .. } | ProduceError::Closed => Reason::Unavailable,
        error => error.reason(),
    };
    WireError::new(reason, error.to_string())
}

#[tonic::async_trait]
impl PlainRecordService for PlainRecordApi {
    type PutStreamStream = Responses<PutResponse>;
    type FollowStream = Responses<FollowResponse>;

    async fn put(&self, request: Request<PutRequest>) -> Result<Response<PutResponse>, Status> {
        let memory = self.0.memory_of(&request);
        let meter = Meter::of(request.extensions());
        let (permit, request) = (CallerPermit::of(&request), request.into_inner());
        let call = Call::default();
        let mut responses = self.0.accept(&permit, &meter, &memory, request, &call).await?;
        Ok(Response::new(responses.next().await.expect("every request has a response")))
    }

    async fn put_stream(
        &self,
        request: Request<Streaming<PutRequest>>,
    ) -> Result<Response<Self::PutStreamStream>, Status> {
        let mut responses = put_stream::serve(
            self.0.clone(),
            CallerPermit::of(&request),
            Meter::of(request.extensions()),
            self.0.memory_of(&request),
            request,
        );
        Ok(Response::new(Box::pin(futures::stream::poll_fn(move |context| responses.poll_recv(context)))))
    }

    async fn follow(&self, request: Request<FollowRequest>) -> Result<Response<Self::FollowStream>, Status> {
        let permit = CallerPermit::of(&request);
        let buffer_bytes = reader::buffer_bytes(request.extensions().get());
        let meter = Meter::of(request.extensions());
        let has_heartbeats = heartbeats::are_wanted(&request);
        let zone = CallerZone::of(&request);
        let mut node = self.0.node.clone();
        ReadAhead::of(&request).apply_to(&mut node.client);
        let mut responses =
            reader::serve(node, permit, meter, buffer_bytes, has_heartbeats, zone, request.into_inner()).await?;
        Ok(Response::new(Box::pin(futures::stream::poll_fn(move |context| responses.poll_recv(context)))))
    }

    async fn seek_partition(
        &self,
        request: Request<SeekPartitionRequest>,
    ) -> Result<Response<SeekPartitionResponse>, Status> {
        let permit = CallerPermit::of(&request);
        Ok(Response::new(seek::serve(&self.0.node, &permit, request.into_inner()).await?))
    }
}

/// How often a long call checks that its caller still has the right.
pub(crate) const PERMIT_INTERVAL: Duration = Duration::from_secs(5);
