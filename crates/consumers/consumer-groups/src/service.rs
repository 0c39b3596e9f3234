//! The GroupService: creates, describes, moves and deletes groups, and serves the calls of their members.

use std::pin::Pin;
use std::sync::Arc;

use futures::Stream;
use thalweg_catalog::{CatalogOperation, FeatureLevel, GroupStart, HandledRecords, Refusal, is_job_group};
use thalweg_client::internal::ReadAhead;
use thalweg_node_handles::CallerZone;
use thalweg_node_handles::catalog_with;
use thalweg_proto::convert::stream_name;
use thalweg_proto::errors::{Reason, WireError, not_upgraded};
use thalweg_proto::permit::CallerPermit;
use thalweg_proto::v1::group_service_server::{GroupService, GroupServiceServer};
use thalweg_proto::v1::{
    CreateGroupRequest, CreateGroupResponse, DeleteGroupRequest, DeleteGroupResponse, DescribeGroupRequest,
    DescribeGroupResponse, Group, ListGroupsRequest, ListGroupsResponse, SeekGroupRequest, SeekGroupResponse,
    WorkRequest, WorkResponse,
};
use thalweg_proto::wire;
use thalweg_quotas::Meter;
use thalweg_sql_filter::Filter;
use thalweg_types::{ReaderCounts, StreamName, UnixMillis, visible};
use tonic::{Request, Response, Status, Streaming};

use crate::context::{Context, Parts};
use crate::{describe, starts, work};

/// Answers clients.
pub struct ConsumerGroupApi(Arc<Context>);

/// The public service for consumer groups.
pub fn group_service(parts: Parts) -> GroupServiceServer<ConsumerGroupApi> {
    GroupServiceServer::new(ConsumerGroupApi::new(parts))
}

impl ConsumerGroupApi {
    /// For services that stand on consumer groups.
    pub fn new(parts: Parts) -> ConsumerGroupApi {
        ConsumerGroupApi(Context::new(parts))
    }

    /// Carries out a change, and returns the group.
    async fn change(&self, stream: &StreamName, group: &str, operation: CatalogOperation) -> Result<Group, WireError> {
        self.must_be_upgraded().await?;
        (self.0.parts.node.change)(operation).await?;
        let image = self.0.find(stream, group)?;
        Ok(wire::to_group(stream, &image.group))
    }

    /// The state of a group: its members, and its position in each shard, with the ages of records at `now`.
    pub async fn describe_image(
        &self,
        stream: &StreamName,
        group: &str,
        now: UnixMillis,
    ) -> Result<DescribeGroupResponse, WireError> {
        let image = self.0.find_soon(stream, group).await?;
        Ok(describe::group(&self.0, &image, &image, now).await)
    }

    /// Adds to the counts of a group what no owner of a shard has done.
    pub async fn add_counts(&self, stream: &StreamName, group: &str, more: &ReaderCounts) {
        let Ok(image) = self.0.find(stream, group) else { return };
        self.0.add_counts(&image, more).await;
    }

    /// The newest record of each shard, if a group is to start after them.
    pub async fn newest(&self, stream: &StreamName, start: GroupStart) -> HandledRecords {
        self.handled(stream, start).await
    }

    /// Refuses a start time before the uncompacted tail of a compacted topic, unless the group is a Kafka group. The
    /// catalog itself refuses a start at the oldest record.
    pub async fn check_start_time(&self, stream: &StreamName, group: &str, start: GroupStart) -> Result<(), WireError> {
        if !matches!(start, GroupStart::At(_)) {
            return Ok(());
        }
        // The topic may have been created at another node a moment ago.
        let catalog = catalog_with(&self.0.parts.node.catalog, |catalog| catalog.stream(stream).is_some()).await;
        match catalog.stream(stream).filter(|found| found.groups.get(group).is_none_or(|group| !group.is_kafka)) {
            Some(found) => starts::check(&self.0, found, start).await,
            None => Ok(()),
        }
    }

    /// Replicas of an earlier version do not understand the positions of groups.
    async fn must_be_upgraded(&self) -> Result<(), WireError> {
        match self.knows(FeatureLevel::NAMED_PEERS).await {
            true => Ok(()),
            false => Err(not_upgraded(Reason::InUse, "consumer groups")),
        }
    }

    /// Whether all nodes have this level, or have it soon.
    async fn knows(&self, level: FeatureLevel) -> bool {
        self.0.parts.node.has_level(level).await
    }

    /// The newest records, if a group is to start after them.
    async fn handled(&self, stream: &StreamName, start: GroupStart) -> HandledRecords {
        let found = self.0.parts.node.catalog.borrow().stream(stream).cloned();
        match found.filter(|_| start == GroupStart::Latest) {
            Some(stream) if self.knows(FeatureLevel::INCIDENTS).await => starts::newest(&self.0, &stream).await,
            _ => HandledRecords::new(),
        }
    }

    async fn create(&self, request: CreateGroupRequest) -> Result<CreateGroupResponse, WireError> {
        let (stream, group) = (stream_name(&request.stream_name)?, request.group);
        let start = wire::group_start(request.start);
        let filter = Filter::optional(&request.filter)
            .map_err(|error| WireError::new(Reason::InvalidArgument, error.to_string()))?;
        let filter = filter.map(|filter| filter.text().to_owned());
        if filter.is_some() && !self.knows(FeatureLevel::JOBS).await {
            return Err(not_upgraded(Reason::InUse, "filters"));
        }
        // Programs create their group at each start.
        let is_new = self.0.find(&stream, &group).is_err();
        if is_new {
            self.check_start_time(&stream, &group, start).await?;
        }
        let handled = if is_new { self.handled(&stream, start).await } else { HandledRecords::new() };
        let operation =
            CatalogOperation::CreateGroup { stream: stream.clone(), group: group.clone(), start, handled, filter };
        Ok(CreateGroupResponse { group: Some(self.change(&stream, &group, operation).await?) })
    }

    async fn seek(&self, request: SeekGroupRequest) -> Result<SeekGroupResponse, WireError> {
        let (stream, group) = (stream_name(&request.stream_name)?, of_application(request.group)?);
        let operation = match &request.shard_start {
            Some(start) => {
                if !self.knows(FeatureLevel::INCIDENTS).await {
                    return Err(not_upgraded(Reason::InUse, "seeks in a single shard"));
                }
                let image = self.0.find(&stream, &group)?;
                let (shard, after) = starts::in_shard(&self.0, &image.stream, start).await?;
                CatalogOperation::SeekGroupShard { stream: stream.clone(), group: group.clone(), shard, after }
            }
            None => {
                let start = wire::group_start(request.start);
                self.check_start_time(&stream, &group, start).await?;
                let handled = self.handled(&stream, start).await;
                CatalogOperation::SeekGroup { stream: stream.clone(), group: group.clone(), start, handled }
            }
        };
        Ok(SeekGroupResponse { group: Some(self.change(&stream, &group, operation).await?) })
    }

    async fn delete(&self, request: DeleteGroupRequest) -> Result<DeleteGroupResponse, WireError> {
        let (stream, group) = (stream_name(&request.stream_name)?, of_application(request.group)?);
        let operation = CatalogOperation::DeleteGroup { stream, group };
        (self.0.parts.node.change)(operation).await?;
        Ok(DeleteGroupResponse {})
    }

    async fn list(&self, request: ListGroupsRequest) -> Result<ListGroupsResponse, WireError> {
        let name = stream_name(&request.stream_name)?;
        let stream = self.0.parts.node.lookup.stream(&name).await?;
        let groups = stream.groups.values().filter(|group| group.job.is_none());
        Ok(ListGroupsResponse { groups: groups.map(|group| wire::to_group(&name, group)).collect() })
    }

    async fn describe(&self, request: DescribeGroupRequest) -> Result<DescribeGroupResponse, WireError> {
        let stream = stream_name(&request.stream_name)?;
        let image = self.0.find(&stream, &of_application(request.group)?);
        let image = image.map_err(|error| self.0.parts.node.lookup.missing(error))?;
        let now = self.0.parts.node.clock.now();
        if let Some(start) = request.if_moved_to.filter(|_| !image.group.is_kafka) {
            starts::check(&self.0, &image.stream, wire::group_start(Some(start))).await?;
        }
        let moved = match &request.if_shard_moved_to {
            Some(_) if image.group.is_kafka => {
                return Err(WireError::new(Reason::InvalidArgument, Refusal::KafkaGroupShard.to_string()));
            }
            Some(start) => {
                let (shard, after) = starts::in_shard(&self.0, &image.stream, start).await?;
                Some(image.after_move_in(shard, after))
            }
            None => request.if_moved_to.map(|start| image.after_move_to(wire::group_start(Some(start)), now)),
        };
        Ok(describe::group(&self.0, &image, moved.as_ref().unwrap_or(&image), now).await)
    }
}

/// The name of a group that is no job. Jobs have calls of their own.
pub(crate) fn of_application(group: String) -> Result<String, WireError> {
    if is_job_group(&group) {
        let text = format!(
            "there is no consumer group `{}`: such names are reserved for deliveries, triggers and queues",
            visible(&group)
        );
        return Err(WireError::new(Reason::GroupNotFound, text));
    }
    Ok(group)
}

#[tonic::async_trait]
impl GroupService for ConsumerGroupApi {
    type WorkStream = Pin<Box<dyn Stream<Item = Result<WorkResponse, Status>> + Send>>;

    async fn create_group(
        &self,
        request: Request<CreateGroupRequest>,
    ) -> Result<Response<CreateGroupResponse>, Status> {
        Ok(Response::new(self.create(request.into_inner()).await?))
    }

    async fn describe_group(
        &self,
        request: Request<DescribeGroupRequest>,
    ) -> Result<Response<DescribeGroupResponse>, Status> {
        Ok(Response::new(self.describe(request.into_inner()).await?))
    }

    async fn list_groups(&self, request: Request<ListGroupsRequest>) -> Result<Response<ListGroupsResponse>, Status> {
        Ok(Response::new(self.list(request.into_inner()).await?))
    }

    async fn seek_group(&self, request: Request<SeekGroupRequest>) -> Result<Response<SeekGroupResponse>, Status> {
        Ok(Response::new(self.seek(request.into_inner()).await?))
    }

    async fn delete_group(
        &self,
        request: Request<DeleteGroupRequest>,
    ) -> Result<Response<DeleteGroupResponse>, Status> {
        Ok(Response::new(self.delete(request.into_inner()).await?))
    }

    async fn work(&self, request: Request<Streaming<WorkRequest>>) -> Result<Response<Self::WorkStream>, Status> {
        let permit = CallerPermit::of(&request);
        let mut responses = work::serve(
            self.0.clone(),
            permit,
            Meter::of(request.extensions()),
            CallerZone::of(&request),
            ReadAhead::of(&request),
            request.into_inner(),
        );
        let responses = futures::stream::poll_fn(move |context| responses.poll_recv(context));
        Ok(Response::new(Box::pin(responses)))
    }
}
