//! StreamService: creates, describes, reshards and deletes streams.
//!
//! The other methods of the trait are in [`super::settings`] and [`super::consumers`].

use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use thalweg_catalog::{Applied, CatalogOperation, Durability, NewStream, Refusal, ReshardId, Rules, Stream};
use thalweg_proto::convert::{encoded_len, optional_hash_key, optional_stream_id, shard_id, stream_name};
use thalweg_proto::errors::{Reason, WireError};
use thalweg_proto::permit::{CallerPermit, Shown};
use thalweg_proto::v1::stream_service_server::{StreamService, StreamServiceServer};
use thalweg_proto::v1::{
    self, CreateStreamRequest, CreateStreamResponse, DeleteStreamRequest, DeleteStreamResponse,
    DeregisterConsumerRequest, DeregisterConsumerResponse, DescribeStreamRequest, DescribeStreamResponse,
    ListConsumersRequest, ListConsumersResponse, ListShardsRequest, ListShardsResponse, ListStreamsRequest,
    ListStreamsResponse, MergeShardsRequest, MergeShardsResponse, RegisterConsumerRequest, RegisterConsumerResponse,
    SetPartitionsRequest, SetPartitionsResponse, SplitShardRequest, SplitShardResponse, StreamSummary,
    TagStreamRequest, TagStreamResponse, UpdateConsumerRequest, UpdateConsumerResponse, UpdateRetentionRequest,
    UpdateRetentionResponse, UpdateShardCountRequest, UpdateShardCountResponse, UpdateStreamRequest,
    UpdateStreamResponse,
};
use thalweg_proto::wire;
use thalweg_types::{Partitions, ShardId, StreamName, UnixMillis};
use tokio::time::Instant;
use tonic::{Request, Response, Status};

use super::forward::{Forwarder, Mutator, must_be_member};
use super::routing::not_found;
use super::{present, refusals, wait};
use crate::{ClusterImage, Presence};

/// How long a deletion waits until all nodes have deleted the stream's data.
const REMOVAL_WAIT: Duration = Duration::from_secs(3);
/// How long a creation waits for replicas beyond the majority, so that its answer can count them.
const REPLICAS_WAIT: Duration = Duration::from_millis(500);
const STREAMS_PER_PAGE: (u32, u32) = (100, 1_000);
const SHARDS_PER_PAGE: (u32, u32) = (1_000, 10_000);
/// A page of streams is also full at this size, because tags and policies may be long.
const STREAMS_PAGE_BYTES_MAX: usize = 1 << 20;

/// Looks at a stream that is about to be deleted. Returns what has to be done if it then is.
pub type BeforeDeletion = Arc<dyn Fn(Arc<Stream>) -> BoxFuture<'static, BoxFuture<'static, ()>> + Send + Sync>;

/// The public stream API of one node.
pub struct StreamApi(pub(super) Mutator, Option<BeforeDeletion>);

pub(crate) fn service(
    forwarder: Arc<Forwarder>,
    before_deletion: Option<BeforeDeletion>,
) -> StreamServiceServer<StreamApi> {
    StreamServiceServer::new(StreamApi(Mutator::new(forwarder), before_deletion))
}

impl StreamApi {
    pub(super) fn new(forwarder: Arc<Forwarder>) -> StreamApi {
        StreamApi(Mutator::new(forwarder), None)
    }

    /// The same service, with the time limit that the client of this request has set.
    pub(super) fn with_timeout_of<T>(&self, request: &Request<T>) -> StreamApi {
        StreamApi(self.0.with_timeout_of(request), self.1.clone())
    }

    pub(super) fn image(&self) -> Result<Arc<ClusterImage>, WireError> {
        must_be_member(&self.0.forwarder.membership)?;
        Ok(self.0.node.image.borrow().clone())
    }

    /// Waits until every shard of a new stream accepts records.
    pub(super) async fn opened(&self, name: &StreamName, deadline: Instant) -> Result<StreamSummary, WireError> {
        let ready = |image: &ClusterImage| match image.catalog.stream(name) {
            Some(stream) => (stream.serves() && image.is_led(stream)).then_some(Ok(())),
            None => Some(Err(not_found(name))),
        };
        let late = |image: &ClusterImage| {
            let shards = image.catalog.stream(name).map_or(0, |stream| stream.shards.len());
            format!(
                "stream `{name}` was created, but its {shards} shards are still opening: describe the stream to see \
                 when it is active"
            )
        };
        wait::until(&self.0.node.image, deadline, ready, late).await.map_err(WireError::under_way)??;
        self.replicated(name).await;
        self.summary(name)
    }

    /// Waits a short time for the replicas of a new stream that start after the majority.
    async fn replicated(&self, name: &StreamName) {
        let reached = self.0.node.reached();
        let all = |image: &ClusterImage| {
            let counts = image.catalog.stream(name).map(|stream| Presence::new(image, &reached).counts(stream));
            counts.is_none_or(|counts| counts.present >= counts.placed).then_some(())
        };
        let _ = wait::until(&self.0.node.image, Instant::now() + REPLICAS_WAIT, all, |_| String::new()).await;
    }

    /// A stream as this node's image has it.
    pub(super) fn summary(&self, name: &StreamName) -> Result<StreamSummary, WireError> {
        let (image, reached) = (self.image()?, self.0.node.reached());
        Ok(present::summary_now(Presence::new(&image, &reached), known(&image, name)?))
    }

    /// Waits until a split or merge has ended, and returns the children.
    async fn reshard(&self, name: StreamName, operation: CatalogOperation) -> Result<Vec<v1::Shard>, WireError> {
        let deadline = self.0.deadline();
        let Applied::ReshardPlanned { reshard, children } = self.0.mutate(operation, deadline).await? else {
            return Err(WireError::new(Reason::Internal, "the controller planned no reshard"));
        };
        let reached = self.0.node.reached();
        let ended = |image: &ClusterImage| {
            (image.catalog.reshard(reshard).is_none())
                .then(|| opened(image, Presence::new(image, &reached), &name, &children))
        };
        wait::until(&self.0.node.image, deadline, ended, |_| still_runs(reshard)).await.map_err(WireError::under_way)?
    }
}

fn still_runs(reshard: ReshardId) -> String {
    format!("{reshard} has started and is still in progress; list the shards to see when it has finished")
}

/// The children of a reshard that has ended. If they do not exist, the reshard was aborted.
fn opened(
    image: &ClusterImage,
    presence: Presence<'_>,
    name: &StreamName,
    children: &[ShardId],
) -> Result<Vec<v1::Shard>, WireError> {
    let stream = image.catalog.stream(name).ok_or_else(|| not_found(name))?;
    let shards: Vec<v1::Shard> = children
        .iter()
        .filter_map(|child| stream.visible_shard(*child))
        .map(|shard| present::shard_now(image, presence, stream, shard))
        .collect();
    if shards.len() == children.len() {
        return Ok(shards);
    }
    let message = "the reshard was aborted, because a parent or child shard lost a majority of its replicas; nothing \
                   was changed, so try again later";
    Err(WireError::new(Reason::Unavailable, message))
}

/// Binds the operation to the incarnation of the stream that the request names, if it names one.
pub(super) fn about(stream: &StreamName, id: u64, operation: CatalogOperation) -> CatalogOperation {
    match optional_stream_id(id) {
        None => operation,
        Some(id) => CatalogOperation::OfIncarnation { stream: stream.clone(), id, operation: Box::new(operation) },
    }
}

/// The rules that apply to a request.
pub(super) fn rules(kinesis: bool) -> Rules {
    if kinesis { Rules::Kinesis } else { Rules::Free }
}

pub(super) fn known<'i>(image: &'i ClusterImage, name: &StreamName) -> Result<&'i Arc<Stream>, WireError> {
    image.catalog.stream(name).ok_or_else(|| not_found(name))
}

/// A page size within its bounds; 0 means the default.
fn page_size(asked: u32, (default, most): (u32, u32)) -> usize {
    (if asked == 0 { default } else { asked.min(most) }) as usize
}

/// As many summaries as fit into a page, and whether all of them did.
fn within_page(presence: Presence<'_>, streams: &[&Arc<Stream>]) -> (Vec<StreamSummary>, bool) {
    let mut bytes = 0;
    let mut summaries = Vec::new();
    for stream in streams {
        let summary = present::summary_now(presence, stream);
        bytes += encoded_len(&summary);
        if bytes > STREAMS_PAGE_BYTES_MAX && !summaries.is_empty() {
            return (summaries, false);
        }
        summaries.push(summary);
    }
    (summaries, true)
}

fn new_stream(request: &CreateStreamRequest) -> Result<NewStream, WireError> {
    let mut wanted = NewStream::named(stream_name(&request.name)?, request.shard_count.max(1));
    let set = |field: &mut u32, given: u32| *field = if given == 0 { *field } else { given };
    set(&mut wanted.replication, request.replication);
    set(&mut wanted.retention_hours, request.retention_hours);
    set(&mut wanted.record_bytes_max, request.record_bytes_max);
    wanted.durability = match request.durability() {
        v1::Durability::Unspecified | v1::Durability::Fsync => Durability::Fsync,
        v1::Durability::Os => Durability::Os,
    };
    wanted.settings = Box::new(wire::settings(request.settings.clone().unwrap_or_default())?);
    wanted.rules = rules(request.kinesis_rules);
    Ok(wanted)
}

#[tonic::async_trait]
impl StreamService for StreamApi {
    async fn create_stream(
        &self,
        request: Request<CreateStreamRequest>,
    ) -> Result<Response<CreateStreamResponse>, Status> {
        let this = self.with_timeout_of(&request);
        let (wanted, deadline) = (new_stream(request.get_ref())?, this.0.deadline());
        let name = wanted.name.clone();
        this.0.mutate(CatalogOperation::CreateStream(wanted), deadline).await?;
        let stream = this.opened(&name, deadline).await?;
        Ok(Response::new(CreateStreamResponse { stream: Some(stream) }))
    }

    async fn delete_stream(
        &self,
        request: Request<DeleteStreamRequest>,
    ) -> Result<Response<DeleteStreamResponse>, Status> {
        let this = self.with_timeout_of(&request);
        let DeleteStreamRequest { name, with_consumers, stream_id } = request.into_inner();
        let name = stream_name(&name)?;
        let stream = known(&*self.image()?, &name).ok().cloned();
        let id = stream.as_ref().map(|stream| stream.id);
        let afterwards = match (&self.1, stream) {
            (Some(before_deletion), Some(stream)) => Some(before_deletion(stream).await),
            _ => None,
        };
        let operation = CatalogOperation::DeleteStream { stream: name.clone(), with_consumers };
        this.0.mutate(about(&name, stream_id, operation), this.0.deadline()).await?;
        if let Some(afterwards) = afterwards {
            afterwards.await;
        }
        // The name can be used again once all nodes have deleted their replicas. A node that is out of
        // contact delays that, but for clients the stream is gone already.
        let gone = |image: &ClusterImage| {
            let left = image.catalog.stream(&name).map(|stream| stream.id);
            (left.is_none() || left != id).then_some(())
        };
        let removed_by = this.0.deadline().min(Instant::now() + REMOVAL_WAIT);
        let _ = wait::until(&self.0.node.image, removed_by, gone, |_| String::new()).await;
        Ok(Response::new(DeleteStreamResponse {}))
    }

    async fn describe_stream(
        &self,
        request: Request<DescribeStreamRequest>,
    ) -> Result<Response<DescribeStreamResponse>, Status> {
        let stream = self.summary(&stream_name(&request.get_ref().name)?)?;
        Ok(Response::new(DescribeStreamResponse { stream: Some(stream) }))
    }

    async fn list_streams(
        &self,
        request: Request<ListStreamsRequest>,
    ) -> Result<Response<ListStreamsResponse>, Status> {
        let permit = CallerPermit::of(&request);
        let (request, image) = (request.into_inner(), self.image()?);
        let size = page_size(request.page_size, STREAMS_PER_PAGE);
        let is_listed = |stream: &&Arc<Stream>| !stream.name.is_internal() && permit.covers(Shown::Stream(stream.id));
        let mut page: Vec<&Arc<Stream>> = match request.page_token.is_empty() {
            true => image.catalog.streams().filter(is_listed).take(size + 1).collect(),
            false => {
                let after = stream_name(&request.page_token)?;
                image.catalog.streams_after(&after).filter(is_listed).take(size + 1).collect()
            }
        };
        let more = page.len() > size;
        page.truncate(size);
        let reached = self.0.node.reached();
        let (streams, whole) = within_page(Presence::new(&image, &reached), &page);
        let next = streams.last().filter(|_| more || !whole).map(|stream| stream.name.clone());
        Ok(Response::new(ListStreamsResponse { streams, next_page_token: next.unwrap_or_default() }))
    }

    async fn list_shards(&self, request: Request<ListShardsRequest>) -> Result<Response<ListShardsResponse>, Status> {
        let (request, image) = (request.into_inner(), self.image()?);
        let stream = known(&image, &stream_name(&request.name)?)?;
        let after = match request.exclusive_start_shard_id.is_empty() {
            true => None,
            false => Some(shard_id(&request.exclusive_start_shard_id)?),
        };
        let filter = present::filter(request.filter(), UnixMillis(request.timestamp_ms));
        let listed = stream.list_shards(filter, self.0.node.now());
        let mut rest = listed.into_iter().filter(|shard| after.is_none_or(|after| shard.id > after));
        let size = page_size(request.page_size, SHARDS_PER_PAGE);
        let reached = self.0.node.reached();
        let presence = Presence::new(&image, &reached);
        let shown = |shard| present::shard_now(&image, presence, stream, shard);
        let shards = rest.by_ref().take(size).map(shown).collect();
        Ok(Response::new(ListShardsResponse { shards, has_more: rest.next().is_some() }))
    }

    async fn split_shard(&self, request: Request<SplitShardRequest>) -> Result<Response<SplitShardResponse>, Status> {
        let this = self.with_timeout_of(&request);
        let request = request.into_inner();
        let (stream, shard) = (stream_name(&request.name)?, shard_id(&request.shard_id)?);
        let at = optional_hash_key(&request.new_starting_hash_key)?;
        let rules = rules(request.kinesis_rules);
        let operation = CatalogOperation::SplitShard { stream: stream.clone(), shard, at, rules };
        let operation = about(&stream, request.stream_id, operation);
        let children = this.reshard(stream, operation).await?;
        Ok(Response::new(SplitShardResponse { children }))
    }

    async fn merge_shards(
        &self,
        request: Request<MergeShardsRequest>,
    ) -> Result<Response<MergeShardsResponse>, Status> {
        let this = self.with_timeout_of(&request);
        let request = request.into_inner();
        let (stream, shard) = (stream_name(&request.name)?, shard_id(&request.shard_id)?);
        let adjacent = shard_id(&request.adjacent_shard_id)?;
        let rules = rules(request.kinesis_rules);
        let operation = CatalogOperation::MergeShards { stream: stream.clone(), shard, adjacent, rules };
        let operation = about(&stream, request.stream_id, operation);
        let children = this.reshard(stream, operation).await?;
        Ok(Response::new(MergeShardsResponse { child: children.into_iter().next() }))
    }

    async fn update_shard_count(
        &self,
        request: Request<UpdateShardCountRequest>,
    ) -> Result<Response<UpdateShardCountResponse>, Status> {
        let this = self.with_timeout_of(&request);
        let request = request.into_inner();
        let (stream, target) = (stream_name(&request.name)?, request.target_shard_count);
        let current = known(&*self.image()?, &stream).map_or(0, |stream| stream.shards.open_count() as u32);
        let rules = rules(request.kinesis_rules);
        let operation = CatalogOperation::UpdateShardCount { stream: stream.clone(), target, rules };
        let outcome = this.0.try_mutate(about(&stream, request.stream_id, operation), this.0.deadline()).await?;
        // A client that lost the response repeats its request.
        let is_under_way = matches!(outcome, Err(Refusal::ScalingRuns { target: running, .. }) if running == target);
        if !is_under_way || request.kinesis_rules {
            refusals::applied(outcome)?;
        }
        Ok(Response::new(UpdateShardCountResponse { current_shard_count: current, target_shard_count: target }))
    }

    async fn set_partitions(
        &self,
        request: Request<SetPartitionsRequest>,
    ) -> Result<Response<SetPartitionsResponse>, Status> {
        let this = self.with_timeout_of(&request);
        let request = request.into_inner();
        let stream = stream_name(&request.name)?;
        let operation =
            CatalogOperation::SetPartitions { stream: stream.clone(), partitions: Partitions(request.partitions) };
        this.0.mutate(about(&stream, request.stream_id, operation), this.0.deadline()).await?;
        Ok(Response::new(SetPartitionsResponse {}))
    }

    async fn update_retention(
        &self,
        request: Request<UpdateRetentionRequest>,
    ) -> Result<Response<UpdateRetentionResponse>, Status> {
        Ok(Response::new(self.with_timeout_of(&request).set_retention(request.into_inner()).await?))
    }

    async fn update_stream(
        &self,
        request: Request<UpdateStreamRequest>,
    ) -> Result<Response<UpdateStreamResponse>, Status> {
        Ok(Response::new(self.with_timeout_of(&request).update(request.into_inner()).await?))
    }

    async fn tag_stream(&self, request: Request<TagStreamRequest>) -> Result<Response<TagStreamResponse>, Status> {
        Ok(Response::new(self.with_timeout_of(&request).tag(request.into_inner()).await?))
    }

    async fn register_consumer(
        &self,
        request: Request<RegisterConsumerRequest>,
    ) -> Result<Response<RegisterConsumerResponse>, Status> {
        Ok(Response::new(self.with_timeout_of(&request).register(request.into_inner()).await?))
    }

    async fn deregister_consumer(
        &self,
        request: Request<DeregisterConsumerRequest>,
    ) -> Result<Response<DeregisterConsumerResponse>, Status> {
        Ok(Response::new(self.with_timeout_of(&request).deregister(request.into_inner()).await?))
    }

    async fn list_consumers(
        &self,
        request: Request<ListConsumersRequest>,
    ) -> Result<Response<ListConsumersResponse>, Status> {
        Ok(Response::new(self.consumers(&request.get_ref().stream_name)?))
    }

    async fn update_consumer(
        &self,
        request: Request<UpdateConsumerRequest>,
    ) -> Result<Response<UpdateConsumerResponse>, Status> {
        Ok(Response::new(self.with_timeout_of(&request).change_consumer(request.into_inner()).await?))
    }
}
