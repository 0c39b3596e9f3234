//! The adviser of a stream's consumer groups: the node that leads the open shard with the lowest hash key.
//!
//! Its knowledge is in memory. When another node becomes the adviser, it learns the owners of the shards from their
//! cursors and the members from their next reports.
//!
//! Holds: knowledge counts for one [`Tenure`]. Between two of them another node may have given shards to members, and
//! advice from the earlier knowledge would take them away while their records are being handled.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use parking_lot::Mutex;
use thalweg_catalog::Stream;
use thalweg_node_handles::find_stream;
use thalweg_proto::convert::{shard_ref, stream_name};
use thalweg_proto::errors::{Reason, WireError};
use thalweg_proto::v1::adviser_service_server::{AdviserService, AdviserServiceServer};
use thalweg_proto::v1::{
    AdviseRequest, AdviseResponse, Cursor, GroupMember, GroupRef, ListKafkaMembersRequest, ListKafkaMembersResponse,
    ListMembersRequest, ListMembersResponse, ListRefusedCommitsRequest, ListRefusedCommitsResponse, RefusedCommits,
    ShardRef,
};
use thalweg_types::{ShardId, StreamId};
use tokio::time::Instant;
use tonic::{Request, Response, Status};

use crate::context::{ConsumerGroupImage, Context, Parts};
use crate::kafka;
use crate::members::{Advice, CallId, Members, Report, Shards};
use crate::monitor::ConsumerGroupMonitor;

/// Cursors that are read at the same time.
const READS_MAX: usize = 16;
/// How long the leader of a shard may take to answer. Until it does, no member gets the shard.
const READ_TIMEOUT: Duration = Duration::from_secs(1);
/// How often the cursors of closed shards are read until they are finished.
const READ_INTERVAL: Duration = Duration::from_millis(500);
/// What is known of a group is dropped when no member has reported for this long.
const FORGET_AFTER: Duration = Duration::from_secs(60);

/// Advises the members of consumer groups. Clones share what they know.
#[derive(Clone)]
pub struct AdviserApi {
    context: Arc<Context>,
    groups: Arc<Mutex<BTreeMap<Tenure, Arc<AdvisedConsumerGroup>>>>,
}

/// The time in which this node advises one generation of a group: one term as the leader of one shard.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Tenure {
    stream: StreamId,
    group: String,
    generation: u64,
    shard: ShardId,
    term: u64,
}

impl Tenure {
    fn new(image: &ConsumerGroupImage, shard: ShardId, term: u64) -> Tenure {
        let (stream, group, generation) = (image.stream.id, image.group.name.clone(), image.group.generation);
        Tenure { stream, group, generation, shard, term }
    }
}

struct AdvisedConsumerGroup {
    state: Mutex<State>,
    /// Held while cursors are read.
    reading: tokio::sync::Mutex<()>,
}

struct State {
    members: Members,
    /// Shards whose cursors were read.
    known: BTreeSet<ShardId>,
    finished: BTreeSet<ShardId>,
    /// The group's generation in shards in which it was moved, as far as that was noticed.
    moved: BTreeMap<ShardId, u64>,
    read_at: Option<Instant>,
    used_at: Instant,
}

impl AdviserApi {
    /// Without any knowledge yet.
    pub fn new(parts: Parts) -> AdviserApi {
        AdviserApi { context: Context::new(parts), groups: Arc::default() }
    }

    /// The service for nodes that serve members.
    pub fn service(&self) -> AdviserServiceServer<AdviserApi> {
        AdviserServiceServer::new(self.clone())
    }

    /// Measures the groups of this node.
    pub fn monitor(&self) -> Arc<ConsumerGroupMonitor> {
        ConsumerGroupMonitor::new(self.clone())
    }

    pub(crate) fn context(&self) -> &Context {
        &self.context
    }

    pub(crate) fn parts(&self) -> &Parts {
        &self.context.parts
    }

    /// The members of each of these groups of Kafka; `None` if their coordinator does not answer.
    pub async fn kafka_members(&self, stream: &Stream, groups: Vec<String>) -> Option<Vec<Vec<GroupMember>>> {
        kafka::members(&self.context, stream, groups).await
    }

    /// The groups of Kafka whose commits are being refused; `None` if their coordinator does not answer.
    pub async fn refused_commits(&self) -> Option<Vec<RefusedCommits>> {
        kafka::refused_commits(&self.context).await
    }

    /// The members of a group, if this node advises or coordinates it.
    pub(crate) fn members_of(&self, image: &ConsumerGroupImage) -> Option<Vec<GroupMember>> {
        if image.group.is_kafka {
            return kafka::local_members(&self.context, &image.stream, &image.group.name);
        }
        let shard = image.adviser_shard()?;
        let term = (self.context.parts.leads)(image.stream.id, shard).ok()?;
        let group = self.groups.lock().get(&Tenure::new(image, shard, term)).cloned();
        Some(group.map(|group| group.state.lock().members.describe(Instant::now())).unwrap_or_default())
    }

    /// The members of a group by its name, if this node advises it.
    pub fn members(&self, stream: &thalweg_types::StreamName, group: &str) -> Option<Vec<GroupMember>> {
        self.members_of(&self.context.find(stream, group).ok()?)
    }

    /// The group that a request means, if this node advises it.
    fn advised(
        &self,
        shard: Option<&ShardRef>,
        group: Option<GroupRef>,
    ) -> Result<(Tenure, ConsumerGroupImage), WireError> {
        let (stream_id, shard) = shard_ref(shard)?;
        let term = (self.context.parts.leads)(stream_id, shard)?;
        let GroupRef { group, generation } = group.unwrap_or_default();
        let catalog = self.context.parts.node.catalog.borrow().clone();
        let stream = catalog.stream_by_id(stream_id).map(|stream| stream.name.clone());
        let image = stream.and_then(|name| ConsumerGroupImage::of(&catalog, &name, &group).ok());
        // This node's catalog may be older or newer than that of the caller, who then asks again.
        let other = || WireError::new(Reason::Unavailable, "this node has a different revision of the consumer group");
        let image = image.filter(|image| image.group.generation == generation).ok_or_else(other)?;
        Ok((Tenure::new(&image, shard, term), image))
    }

    fn group(&self, tenure: Tenure) -> Arc<AdvisedConsumerGroup> {
        let (mut groups, now) = (self.groups.lock(), Instant::now());
        if !groups.contains_key(&tenure) {
            groups.retain(|_, group| now.duration_since(group.state.lock().used_at) < FORGET_AFTER);
        }
        let group = groups.entry(tenure).or_insert_with(|| Arc::new(AdvisedConsumerGroup::new(now))).clone();
        group.state.lock().used_at = now;
        group
    }

    async fn advise_one(&self, request: AdviseRequest) -> Result<AdviseResponse, WireError> {
        let (tenure, image) = self.advised(request.adviser_shard.as_ref(), request.group.clone())?;
        let held: BTreeSet<u32> = request.held_shards.iter().copied().collect();
        let advice = self.decide(tenure.clone(), &image, request).await;
        if !advice.only_free && advice.shards.iter().any(|shard| !held.contains(shard)) {
            self.confirm(&tenure, &image).await?;
        }
        Ok(advice)
    }

    /// Fails unless a quorum confirms this adviser. A node that was frozen still believes that it leads, and would take the
    /// shards of all members that have reported to its successor in the meantime.
    async fn confirm(&self, tenure: &Tenure, image: &ConsumerGroupImage) -> Result<(), WireError> {
        let Parts { read_barrier, leads, .. } = self.parts();
        if let Some(shard) = image.stream.visible_shard(tenure.shard)
            && read_barrier(shard.group).await.is_some()
            && leads(tenure.stream, tenure.shard)? == tenure.term
        {
            return Ok(());
        }
        Err(WireError::new(Reason::Unavailable, format!("no quorum confirms that this node leads {}", tenure.shard)))
    }

    async fn decide(&self, tenure: Tenure, image: &ConsumerGroupImage, request: AdviseRequest) -> AdviseResponse {
        let state = request.state();
        // After a split or merge, one of the two catalogs is older. The member keeps its shards until its next report.
        let is_missing = |shard: &u32| image.stream.visible_shard(ShardId(*shard)).is_none();
        let is_behind = request.revision > image.revision && request.held_shards.iter().any(is_missing);
        if is_behind || image.adviser_shard() != Some(tenure.shard) {
            return AdviseResponse { shards: request.held_shards, only_free: true, ..AdviseResponse::default() };
        }
        let group = self.group(tenure);
        group.note_moves(image);
        // The member may not have noticed a move yet, after which it has not finished the shard. Older nodes name no
        // revision.
        let has_noticed = |shard: &ShardId| match request.revision {
            0 => true,
            revision => image.group.generation_in(*shard) <= revision,
        };
        group.note_finished(request.finished_shards.iter().copied().map(ShardId).filter(has_noticed));
        group.read_cursors(&self.context, image).await;
        let held: BTreeSet<ShardId> = request.held_shards.iter().copied().map(ShardId).collect();
        let report = Report {
            member: request.member.clone(),
            call: CallId { began_ms: request.call_began_ms, number: request.call_id },
            state,
            shards_max: if request.max_shards == 0 { usize::MAX } else { request.max_shards as usize },
            held: held.clone(),
            order: request.held_shards.into_iter().map(ShardId).collect(),
            one_process: request.one_process,
            oldest_unacked_ms: request.oldest_unacked_ms,
            stalled_ms: request.stalled_ms,
            waits: request.waits,
            node_address: request.address,
            problem: request.problem,
        };
        let mut state = group.state.lock();
        let shards = state.shards(&image.stream);
        let unavailable_shards = shards.unknown.difference(&state.known).map(|shard| shard.0).take(READS_MAX).collect();
        let now = Instant::now();
        for (member, shard) in state.members.expire(now) {
            // The conformance suite reads this line.
            let stream = &image.stream.name;
            tracing::debug!(%stream, group = image.group.name, member, shard = shard.0, "a lease timed out");
        }
        match state.members.on_report(report, &shards, now) {
            Advice::Hold(shards) => AdviseResponse {
                shards: shards.iter().map(|shard| shard.0).collect(),
                replaced: false,
                only_free: !state.members.may_take_over(&(&shards - &held), now),
                unavailable_shards,
                awaits_earlier_call: state.members.has_closing_call(&request.member),
            },
            Advice::Replaced => AdviseResponse { replaced: true, ..AdviseResponse::default() },
        }
    }

    fn list(&self, request: ListMembersRequest) -> Result<ListMembersResponse, WireError> {
        let (_, image) = self.advised(request.adviser_shard.as_ref(), request.group)?;
        Ok(ListMembersResponse { members: self.members_of(&image).unwrap_or_default() })
    }

    fn list_kafka(&self, request: &ListKafkaMembersRequest) -> Result<ListKafkaMembersResponse, WireError> {
        let catalog = self.context.parts.node.catalog.borrow().clone();
        let stream = find_stream(&catalog, &stream_name(&request.stream_name)?)?;
        let listed = |group: &String| {
            kafka::local_members(&self.context, stream, group).map(|members| ListMembersResponse { members })
        };
        Ok(ListKafkaMembersResponse {
            groups: request.groups.iter().map(listed).collect::<Option<_>>().ok_or_else(not_coordinator)?,
        })
    }
}

fn not_coordinator() -> WireError {
    WireError::new(Reason::Unavailable, "this node is not the Kafka group coordinator")
}

impl AdvisedConsumerGroup {
    fn new(now: Instant) -> AdvisedConsumerGroup {
        let (members, known, finished, moved) = Default::default();
        let state = State { members, known, finished, moved, read_at: None, used_at: now };
        AdvisedConsumerGroup { state: Mutex::new(state), reading: tokio::sync::Mutex::default() }
    }

    /// A shard in which the group was moved is not finished any more.
    fn note_moves(&self, image: &ConsumerGroupImage) {
        let mut state = self.state.lock();
        for (shard, start) in &image.group.shard_starts {
            if state.moved.insert(*shard, start.generation) != Some(start.generation) {
                state.finished.remove(shard);
            }
        }
    }

    fn note_finished(&self, shards: impl Iterator<Item = ShardId>) {
        self.state.lock().finished.extend(shards);
    }

    /// Reads the cursors of shards that are new here, and of closed ones that may have been finished.
    async fn read_cursors(&self, context: &Context, image: &ConsumerGroupImage) {
        let is_first = self.state.lock().read_at.is_none();
        let reading = match self.reading.try_lock() {
            Ok(reading) => reading,
            // Without any cursor there is nothing to advise.
            Err(_) if is_first => self.reading.lock().await,
            Err(_) => return,
        };
        let due = self.state.lock().due(image);
        let reads = due.into_iter().map(|shard| async move { (shard, read(context, image, shard).await) });
        let mut cursors = futures::stream::iter(reads).buffer_unordered(READS_MAX);
        while let Some((shard, cursor)) = cursors.next().await {
            if let Some(cursor) = cursor {
                self.state.lock().learn(shard, &cursor);
            }
        }
        self.state.lock().read_at = Some(Instant::now());
        drop(reading);
    }
}

impl State {
    fn shards(&self, stream: &Stream) -> Shards {
        let ready = &stream.readable_shards(&self.finished) & &self.known;
        let is_unknown = |shard: &ShardId| {
            let waits =
                || stream.unfinished_parents(*shard, &self.finished).iter().any(|parent| self.known.contains(parent));
            !ready.contains(shard) && !self.finished.contains(shard) && !waits()
        };
        let unknown = stream.visible_shards().map(|shard| shard.id).filter(is_unknown).collect();
        Shards { ready, unknown }
    }

    fn due(&self, image: &ConsumerGroupImage) -> Vec<ShardId> {
        let is_time = self.read_at.is_none_or(|at| at.elapsed() >= READ_INTERVAL);
        let is_open = |shard: ShardId| image.stream.shards.get(shard).is_some_and(|shard| shard.is_open());
        let is_due = |shard: &ShardId| {
            let may_have_finished = !is_open(*shard) && !self.finished.contains(shard);
            !self.known.contains(shard) || (may_have_finished && is_time)
        };
        image.stream.visible_shards().map(|shard| shard.id).filter(is_due).collect()
    }

    fn learn(&mut self, shard: ShardId, cursor: &Cursor) {
        if cursor.finished {
            self.finished.insert(shard);
        }
        let is_new = self.known.insert(shard);
        if is_new && !cursor.owner.is_empty() && !cursor.released && !cursor.finished {
            self.members.learn(shard, &cursor.owner, Instant::now());
        }
    }
}

async fn read(context: &Context, image: &ConsumerGroupImage, shard: ShardId) -> Option<Cursor> {
    let cursors = context.parts.node.client.cursors(&image.stream.name, READ_TIMEOUT);
    cursors.describe(image.cursor_request(shard)).await.ok().map(|answer| answer.cursor.unwrap_or_default())
}

#[tonic::async_trait]
impl AdviserService for AdviserApi {
    async fn advise(&self, request: Request<AdviseRequest>) -> Result<Response<AdviseResponse>, Status> {
        Ok(Response::new(self.advise_one(request.into_inner()).await?))
    }

    async fn list_members(
        &self,
        request: Request<ListMembersRequest>,
    ) -> Result<Response<ListMembersResponse>, Status> {
        Ok(Response::new(self.list(request.into_inner())?))
    }

    async fn list_kafka_members(
        &self,
        request: Request<ListKafkaMembersRequest>,
    ) -> Result<Response<ListKafkaMembersResponse>, Status> {
        Ok(Response::new(self.list_kafka(request.get_ref())?))
    }

    async fn list_refused_commits(
        &self,
        _: Request<ListRefusedCommitsRequest>,
    ) -> Result<Response<ListRefusedCommitsResponse>, Status> {
        let refused = self.context.parts.kafka.refused_commits().ok_or_else(not_coordinator)?;
        Ok(Response::new(ListRefusedCommitsResponse { refused }))
    }
}
