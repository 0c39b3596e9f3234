//! What this crate uses of its node.

use std::sync::Arc;

use futures::future::BoxFuture;
use thalweg_catalog::{ConsumerGroup, Job};
use thalweg_client::tables::Tables;
use thalweg_consumer_groups::{AdviserApi, KclApi};
use thalweg_node_handles::NodeHandles;
use thalweg_proto::v1::ReaderFacts;
use thalweg_quotas::Meters;
use thalweg_types::{NodeId, SequenceNumber, ShardId, StreamId, StreamName};

use crate::ErrorOutputs;

/// The shards that this node leads.
pub trait LedShards: Send + Sync + 'static {
    /// Whether this node leads the shard.
    fn leads(&self, stream: StreamId, shard: ShardId) -> bool;

    /// The newest record that a led shard has removed.
    fn last_removed(&self, stream: StreamId, shard: ShardId) -> Option<SequenceNumber>;

    /// Measures a reader of a stream with so many open shards, and counts its waiting records in at most `counted_bytes` of
    /// the shard. `None` if this node does not lead the shard, or cannot read it.
    fn measure<'a>(
        &'a self,
        stream: StreamId,
        shard: ShardId,
        group: &'a ConsumerGroup,
        open_shards: u32,
        counted_bytes: usize,
    ) -> BoxFuture<'a, Option<ReaderFacts>>;
}

/// The settings of a job that matter for its health.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct JobSettings {
    /// How long it lets a record wait for others.
    pub gathers_ms: u64,
    /// The stream for the records that it gives up.
    pub dead_letters: Option<StreamName>,
    /// Whether it skips the records of a predecessor, without knowing which of them were refused.
    pub has_predecessor: bool,
    /// Whether it writes to a table, which a retry never gives a record twice.
    pub is_table: bool,
}

/// Measures and assesses readers.
pub struct Health {
    /// This node.
    pub id: NodeId,
    /// What all its services use.
    pub node: NodeHandles,
    /// The shards that it leads.
    pub shards: Box<dyn LedShards>,
    /// Knows the members of the groups that it advises.
    pub adviser: AdviserApi,
    /// Knows the applications of the KCL.
    pub kcl: Arc<KclApi>,
    /// The lease tables, one of which has the schedules.
    pub tables: Tables,
    /// Reads the definition of a job.
    pub settings_of: fn(&Job) -> JobSettings,
    /// Knows of refusals that deliveries no longer count.
    pub error_outputs: ErrorOutputs,
    /// Knows which quotas throttle reads, if the node enforces quotas.
    pub meters: Option<Arc<Meters>>,
}
