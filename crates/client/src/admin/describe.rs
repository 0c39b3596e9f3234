//! Descriptions of streams, shards and nodes, made from checked messages.

use thalweg_catalog::{AccountSettings, EncryptionSummary, RetentionGrace, StreamSettings};
use thalweg_proto::convert::{optional_hash_key, sequence_number, shard_id, stream_name};
use thalweg_proto::errors::{Reason, WireError};
use thalweg_proto::v1::{self, Durability, NodeState, StreamStatus};
use thalweg_proto::{encryption, wire};
use thalweg_types::{HashRange, NodeId, SequenceNumber, ShardId, StreamId, StreamName, UnixMillis};

/// A stream and its settings.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StreamDescription {
    /// Its name.
    pub name: StreamName,
    /// The incarnation of the stream.
    pub id: StreamId,
    /// Its status.
    pub status: StreamStatus,
    /// Shards that accept records.
    pub open_shard_count: u32,
    /// How long records stay readable, in hours.
    pub retention_hours: u32,
    /// Replicas of each shard.
    pub replication: u32,
    /// When a write is acknowledged.
    pub durability: Durability,
    /// Largest record in bytes, data and partition key together.
    pub record_bytes_max: u32,
    /// When it was created.
    pub created: UnixMillis,
    /// Mode, tags, limits and other settings.
    pub settings: StreamSettings,
    /// Number of registered fan-out consumers.
    pub consumer_count: u32,
    /// The replicas that exist; `replication` is the wanted number. `None` from nodes of earlier versions.
    pub replicas: Option<ReplicaCounts>,
    /// Whether its records are encrypted at rest, and with which keys.
    pub encryption: EncryptionSummary,
    /// Older records are deleted, whatever the retention. `None` from nodes of earlier versions, and in a routing image.
    pub trimmed_until: Option<UnixMillis>,
    /// Set after the retention of a tiered stream was lowered. Known only if `trimmed_until` is.
    pub retention_grace: Option<RetentionGrace>,
}

/// The replicas of a stream's shards.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReplicaCounts {
    /// Replicas that are placed on nodes, of the shard with the fewest. Fewer than wanted if there are too few nodes.
    pub placed: u32,
    /// Present replicas (alive and close to their leader), of the shard with the fewest.
    pub present: u32,
    /// Shards with fewer present replicas than wanted.
    pub under_replicated_shards: u32,
}

impl From<v1::ReplicaCounts> for ReplicaCounts {
    fn from(wire: v1::ReplicaCounts) -> Self {
        let v1::ReplicaCounts { placed, present, under_replicated_shards } = wire;
        ReplicaCounts { placed, present, under_replicated_shards }
    }
}

impl TryFrom<v1::StreamSummary> for StreamDescription {
    type Error = WireError;

    fn try_from(wire: v1::StreamSummary) -> Result<Self, WireError> {
        Ok(StreamDescription {
            name: stream_name(&wire.name)?,
            id: StreamId(wire.stream_id),
            status: wire.status(),
            open_shard_count: wire.open_shard_count,
            retention_hours: wire.retention_hours,
            replication: wire.replication,
            durability: wire.durability(),
            record_bytes_max: wire.record_bytes_max,
            created: UnixMillis(wire.created_ms),
            consumer_count: wire.consumer_count,
            encryption: encryption::summary(&wire),
            trimmed_until: wire.trimmed_until_ms.map(UnixMillis),
            retention_grace: wire.retention_grace.map(|grace| RetentionGrace {
                previous_hours: grace.previous_hours,
                until: grace.until_ms.map(UnixMillis),
            }),
            replicas: wire.replicas.map(Into::into),
            settings: wire::settings(wire.settings.unwrap_or_default())?,
        })
    }
}

/// A shard of a stream.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShardDescription {
    /// Its id.
    pub id: ShardId,
    /// The hash keys of its records.
    pub range: HashRange,
    /// The shard that was split, or the first of the two that were merged.
    pub parent: Option<ShardId>,
    /// The second of the two shards that were merged.
    pub adjacent_parent: Option<ShardId>,
    /// Lower than the sequence number of every record in it.
    pub starting: SequenceNumber,
    /// At least the sequence number of every record in it; `None` while it is open.
    pub ending: Option<SequenceNumber>,
    /// When it was created.
    pub created: UnixMillis,
    /// When it was closed; `None` while it is open.
    pub closed: Option<UnixMillis>,
    /// Nodes that hold a replica.
    pub replicas: Vec<NodeId>,
    /// The node that leads it, if one is known.
    pub leader: Option<NodeId>,
    /// The term of its leader. It rises with every election.
    pub leader_term: u64,
    /// The wanted number of replicas. `None` from nodes of earlier versions, and in a routing image.
    pub wanted_replicas: Option<u32>,
    /// Nodes with a present replica, if the answer has them.
    pub present_replicas: Vec<NodeId>,
    /// Whether too few of its nodes are connected for a quorum. `None` from nodes of earlier versions, and in a routing image.
    pub lacks_quorum: Option<bool>,
}

impl ShardDescription {
    /// Whether it accepts records.
    pub fn is_open(&self) -> bool {
        self.ending.is_none()
    }

    /// The shards that it was made from: none, one or two.
    pub fn parents(&self) -> impl Iterator<Item = ShardId> {
        self.parent.into_iter().chain(self.adjacent_parent)
    }
}

impl TryFrom<v1::Shard> for ShardDescription {
    type Error = WireError;

    fn try_from(wire: v1::Shard) -> Result<Self, WireError> {
        Ok(ShardDescription {
            id: shard_id(&wire.shard_id)?,
            range: hash_range(&wire)?,
            parent: present(&wire.parent_shard_id).map(shard_id).transpose()?,
            adjacent_parent: present(&wire.adjacent_parent_shard_id).map(shard_id).transpose()?,
            starting: sequence_number(&wire.starting_sequence_number)?,
            ending: present(&wire.ending_sequence_number).map(sequence_number).transpose()?,
            created: UnixMillis(wire.created_ms),
            closed: (wire.closed_ms > 0).then_some(UnixMillis(wire.closed_ms)),
            replicas: wire.replicas.into_iter().map(NodeId).collect(),
            leader: known_node(wire.leader),
            leader_term: wire.leader_term,
            wanted_replicas: (wire.wanted_replicas > 0).then_some(wire.wanted_replicas),
            present_replicas: wire.present_replicas.into_iter().map(NodeId).collect(),
            lacks_quorum: wire.lacks_quorum,
        })
    }
}

fn hash_range(wire: &v1::Shard) -> Result<HashRange, WireError> {
    let start = optional_hash_key(&wire.starting_hash_key)?;
    let end = optional_hash_key(&wire.ending_hash_key)?;
    let range = start.zip(end).and_then(|(start, end)| HashRange::new(start, end));
    let text = || format!("{} has no hash key range", wire.shard_id);
    range.ok_or_else(|| WireError::new(Reason::Internal, text()))
}

fn present(text: &str) -> Option<&str> {
    (!text.is_empty()).then_some(text)
}

/// A node id of a message, in which 0 means none.
pub(crate) fn known_node(id: u64) -> Option<NodeId> {
    (id != 0).then_some(NodeId(id))
}

/// The cluster and its nodes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClusterDescription {
    /// The id that was drawn when the cluster was formed.
    pub cluster_id: String,
    /// Its nodes.
    pub nodes: Vec<NodeDescription>,
    /// The node that leads the controller, if one is known.
    pub controller_leader: Option<NodeId>,
    /// The revision of the catalog; it rises with every change.
    pub revision: u64,
    /// The settings of the account.
    pub account: AccountSettings,
    /// Most open shards of all streams together.
    pub shards_max: u32,
    /// Shards with fewer present replicas than wanted. `None` from nodes of earlier versions.
    pub under_replicated_shards: Option<u32>,
    /// Why the controller has no leader, and last what helps, in texts for people. Empty while it has one, and from nodes
    /// of earlier versions.
    pub no_leader: Vec<String>,
    /// The time of the last recovery that may have lost records. 0 if there was none, and from nodes of earlier versions.
    pub last_loss_ms: u64,
}

/// A node of the cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeDescription {
    /// Its id.
    pub id: NodeId,
    /// `host:port` for clients.
    pub public_address: String,
    /// `host:port` for other nodes.
    pub peer_address: String,
    /// `host:port` for health and metrics.
    pub admin_address: String,
    /// Its failure domain.
    pub zone: String,
    /// Whether it is active, draining, dead or removed.
    pub state: NodeState,
    /// Whether it is in contact with the controller.
    pub connected: bool,
    /// Replicas on it.
    pub replica_count: u32,
    /// Shards it leads.
    pub leader_count: u32,
    /// Whether it votes in the controller's group.
    pub controller_voter: bool,
    /// Present replicas on it. `None` from nodes of earlier versions.
    pub present_replica_count: Option<u32>,
    /// What is wrong with it although it runs, in texts for people.
    pub problems: Vec<String>,
    /// Whether a recovery has excluded it.
    pub is_excluded: bool,
    /// Shards of three or more replicas that would lose their quorum if it stopped now. The controller counts as one.
    pub dependent_shards: u32,
}

impl From<v1::Node> for NodeDescription {
    fn from(wire: v1::Node) -> Self {
        NodeDescription {
            id: NodeId(wire.node_id),
            state: wire.state(),
            public_address: wire.public_address,
            peer_address: wire.peer_address,
            admin_address: wire.admin_address,
            zone: wire.zone,
            connected: wire.connected,
            replica_count: wire.replica_count,
            leader_count: wire.leader_count,
            controller_voter: wire.controller_voter,
            present_replica_count: wire.present_replica_count,
            problems: wire.problems,
            is_excluded: wire.is_excluded,
            dependent_shards: wire.dependent_shards,
        }
    }
}
