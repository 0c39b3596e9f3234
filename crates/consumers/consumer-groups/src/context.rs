//! What the parts of this crate use of their node.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use futures::future::BoxFuture;
use thalweg_catalog::{Catalog, ConsumerGroup, GroupBacklog, GroupStart, HandledRecords, Stream};
use thalweg_client::{Cursors, Position};
use thalweg_node_handles::{NodeHandles, find_stream};
use thalweg_proto::errors::{Reason, WireError};
use thalweg_proto::v1::{DescribeCursorRequest, GroupRef, ShardRef};
use thalweg_types::{GroupId, HashKey, SequenceNumber, ShardId, StreamId, StreamName, UnixMillis, visible};

use crate::acknowledger::Acknowledger;
use crate::counts::ConsumerGroupCounts;
use crate::kafka::KafkaCoordinator;
use crate::monitor::ConsumerGroupName;
use crate::worker_calls::WorkerCalls;

/// Returns the term in which this node leads a shard, or else an error that names the leader.
pub type CheckLeader = Arc<dyn Fn(StreamId, ShardId) -> Result<u64, WireError> + Send + Sync>;

/// Waits until this node's replica has applied all that its Raft group has committed; `None` if no quorum confirms that.
pub type ReadBarrier = Arc<dyn Fn(GroupId) -> BoxFuture<'static, Option<u64>> + Send + Sync>;

/// Returns what a group has left to do in a shard that this node leads; `None` if the shard does not answer. The generation
/// of the group existed at the given time.
pub type MeasureWaiting =
    Arc<dyn Fn(StreamId, ShardId, ConsumerGroup, UnixMillis) -> BoxFuture<'static, Option<GroupBacklog>> + Send + Sync>;

/// What the services need of their node.
#[derive(Clone)]
pub struct Parts {
    /// What all services of this node use.
    pub node: NodeHandles,
    /// Whether this node leads a shard.
    pub leads: CheckLeader,
    /// Brings `leads` up to date.
    pub read_barrier: ReadBarrier,
    /// Measures how far a group is behind.
    pub waiting: MeasureWaiting,
    /// Knows the members of Kafka's groups.
    pub kafka: Arc<dyn KafkaCoordinator>,
    /// Counts for the metrics of this node.
    pub counts: Arc<ConsumerGroupCounts>,
    /// The calls of workers, which end before the node does.
    pub worker_calls: WorkerCalls,
    /// The address at which clients reach this node, for operators.
    pub address: String,
}

/// How long a call to the leader of a shard may take.
pub(crate) const CALL_TIMEOUT: Duration = Duration::from_secs(3);

pub(crate) struct Context {
    pub(crate) parts: Parts,
    calls: AtomicU64,
    pub(crate) acknowledger: Acknowledger,
}

/// A group, as one revision of the catalog has it.
#[derive(Clone, Debug)]
pub(crate) struct ConsumerGroupImage {
    pub(crate) stream: Arc<Stream>,
    pub(crate) group: ConsumerGroup,
    pub(crate) revision: u64,
}

impl Context {
    pub(crate) fn new(parts: Parts) -> Arc<Context> {
        let calls = AtomicU64::new(parts.node.seed);
        Arc::new(Context { parts, calls, acknowledger: Acknowledger::default() })
    }

    pub(crate) fn next_call(&self) -> u64 {
        self.calls.fetch_add(1, Ordering::Relaxed)
    }

    pub(crate) fn cursors(&self, stream: &StreamName) -> Cursors {
        self.parts.node.client.cursors(stream, CALL_TIMEOUT)
    }

    /// The group in the newest catalog.
    pub(crate) fn find(&self, stream: &StreamName, group: &str) -> Result<ConsumerGroupImage, WireError> {
        let catalog = self.parts.node.catalog.borrow().clone();
        ConsumerGroupImage::of(&catalog, stream, group)
    }

    /// As [`Context::find`]. If the group is missing, it may have been created at another node a moment ago.
    pub(crate) async fn find_soon(&self, stream: &StreamName, group: &str) -> Result<ConsumerGroupImage, WireError> {
        self.parts.node.lookup.find(|catalog| ConsumerGroupImage::of(catalog, stream, group)).await
    }
}

impl ConsumerGroupImage {
    pub(crate) fn of(catalog: &Catalog, name: &StreamName, group: &str) -> Result<ConsumerGroupImage, WireError> {
        let stream = find_stream(catalog, name)?;
        let found = stream.groups.get(group).cloned().ok_or_else(|| {
            let or_commit =
                stream.settings.partitions.map_or("", |_| ", or commit an offset for it from a Kafka client");
            let remedy = "create it first, with an access key that may create groups";
            let text = format!("stream `{name}` has no consumer group `{}`; {remedy}{or_commit}", visible(group));
            WireError::new(Reason::GroupNotFound, text)
        })?;
        Ok(ConsumerGroupImage { stream: stream.clone(), group: found, revision: catalog.revision() })
    }

    pub(crate) fn name(&self) -> ConsumerGroupName {
        ConsumerGroupName { stream: self.stream.name.clone(), group: self.group.name.clone() }
    }

    /// What a move to `start` would make of the group. No shard has positions of the generation that it names.
    pub(crate) fn after_move_to(&self, start: GroupStart, now: UnixMillis) -> ConsumerGroupImage {
        ConsumerGroupImage {
            group: self.group.moved_to((start, &HandledRecords::new()), u64::MAX, now),
            ..self.clone()
        }
    }

    /// What a move in one shard would make of the group.
    pub(crate) fn after_move_in(&self, shard: ShardId, after: SequenceNumber) -> ConsumerGroupImage {
        ConsumerGroupImage { group: self.group.moved_in(shard, after, u64::MAX), ..self.clone() }
    }

    pub(crate) fn group_ref(&self) -> GroupRef {
        to_ref(&self.group)
    }

    /// Names the generation of the group's cursor in a shard.
    pub(crate) fn group_ref_in(&self, shard: ShardId) -> GroupRef {
        GroupRef { group: self.group.name.clone(), generation: self.group.generation_in(shard) }
    }

    /// The record after which the group starts in a shard; empty if it starts by time.
    pub(crate) fn start_after(&self, shard: ShardId) -> String {
        self.group.starts_after(shard).map(|number| number.to_string()).unwrap_or_default()
    }

    /// Where the group continues in a shard whose records are done up to `done`.
    pub(crate) fn position_after(&self, done: Option<SequenceNumber>) -> Position {
        match (done, self.group.since) {
            (Some(done), _) => Position::After(done),
            (None, Some(time)) => Position::AtTime(time),
            (None, None) => Position::TrimHorizon,
        }
    }

    pub(crate) fn shard_ref(&self, shard: ShardId) -> ShardRef {
        ShardRef { stream_id: self.stream.id.0, shard: shard.0 }
    }

    /// Asks for the group's cursor of a shard, but not how far it is behind.
    pub(crate) fn cursor_request(&self, shard: ShardId) -> DescribeCursorRequest {
        DescribeCursorRequest {
            shard: Some(self.shard_ref(shard)),
            group: Some(self.group_ref_in(shard)),
            with_lag: false,
            without_count: false,
            start_ms: 0,
            start_after: self.start_after(shard),
        }
    }

    /// The open shard with the lowest hash key, whose leader advises all groups of the stream.
    pub(crate) fn adviser_shard(&self) -> Option<ShardId> {
        self.stream.shard_for(HashKey::MIN).map(|shard| shard.id)
    }

    /// All groups of the stream.
    pub(crate) fn known_groups(&self) -> Vec<GroupRef> {
        self.stream.groups.values().map(to_ref).collect()
    }
}

fn to_ref(group: &ConsumerGroup) -> GroupRef {
    GroupRef { group: group.name.clone(), generation: group.generation }
}
