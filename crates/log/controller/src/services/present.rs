//! Converts values of the catalog to messages of the public API.

use thalweg_catalog::{Durability, Node, NodeState, Shard, ShardFilter, Stream, StreamStatus};
use thalweg_proto::v1;
use thalweg_proto::{encryption, wire};
use thalweg_types::{NodeId, UnixMillis};

use crate::{ClusterImage, Presence, ReplicaCounts};

pub(crate) fn summary(stream: &Stream) -> v1::StreamSummary {
    v1::StreamSummary {
        name: stream.name.to_string(),
        stream_id: stream.id.0,
        status: status(stream.status).into(),
        open_shard_count: stream.shards.open_count() as u32,
        retention_hours: stream.retention_hours,
        replication: stream.replication,
        durability: durability(stream.durability).into(),
        record_bytes_max: stream.record_bytes_max,
        created_ms: stream.created_at.0,
        settings: Some(wire::to_settings(&stream.settings)),
        consumer_count: stream.consumers.len() as u32,
        replicas: None,
        encryption: encryption::to_summary(stream),
        trimmed_until_ms: None,
        retention_grace: None,
    }
}

/// A stream with the current counts of its replicas.
pub(crate) fn summary_now(presence: Presence<'_>, stream: &Stream) -> v1::StreamSummary {
    let ReplicaCounts { placed, present, under_replicated } = presence.counts(stream);
    let replicas = v1::ReplicaCounts { placed, present, under_replicated_shards: under_replicated };
    let retention_grace = stream.tiering.grace.map(|grace| v1::RetentionGrace {
        previous_hours: grace.previous_hours,
        until_ms: grace.until.map(|until| until.0),
    });
    v1::StreamSummary {
        replicas: Some(replicas),
        trimmed_until_ms: Some(stream.deleted_until().0),
        retention_grace,
        ..summary(stream)
    }
}

fn status(status: StreamStatus) -> v1::StreamStatus {
    match status {
        StreamStatus::Creating => v1::StreamStatus::Creating,
        StreamStatus::Active => v1::StreamStatus::Active,
        StreamStatus::Updating => v1::StreamStatus::Updating,
        StreamStatus::Deleting => v1::StreamStatus::Deleting,
    }
}

fn durability(durability: Durability) -> v1::Durability {
    match durability {
        Durability::Fsync => v1::Durability::Fsync,
        Durability::Os => v1::Durability::Os,
    }
}

pub(crate) fn shard(image: &ClusterImage, shard: &Shard) -> v1::Shard {
    let text = |id: Option<thalweg_types::ShardId>| id.map_or_else(String::new, |id| id.to_string());
    let leader = image.leaders.get(&shard.group);
    v1::Shard {
        shard_id: shard.id.to_string(),
        starting_hash_key: shard.range.start().to_string(),
        ending_hash_key: shard.range.end().to_string(),
        parent_shard_id: text(shard.parent()),
        adjacent_parent_shard_id: text(shard.adjacent_parent()),
        starting_sequence_number: shard.starting().to_string(),
        ending_sequence_number: shard.ending().map_or_else(String::new, |ending| ending.to_string()),
        created_ms: shard.created_at.0,
        closed_ms: shard.closed_at().map_or(0, |closed| closed.0),
        replicas: shard.replicas.iter().map(|node| node.0).collect(),
        leader: leader.map_or(0, |leader| leader.node.0),
        leader_term: leader.map_or(0, |leader| leader.term),
        wanted_replicas: 0,
        present_replicas: Vec::new(),
        lacks_quorum: None,
    }
}

/// A shard with its present replicas.
pub(crate) fn shard_now(image: &ClusterImage, presence: Presence<'_>, stream: &Stream, known: &Shard) -> v1::Shard {
    let present_replicas = presence.nodes(known).map(|node| node.0).collect();
    let lacks_quorum = Some(!known.has_quorum(|node| presence.is_alive(node)));
    v1::Shard { wanted_replicas: stream.replication, present_replicas, lacks_quorum, ..shard(image, known) }
}

/// Decodes a shard filter.
pub(crate) fn filter(wanted: v1::ShardFilter, time: UnixMillis) -> ShardFilter {
    match wanted {
        v1::ShardFilter::Unspecified | v1::ShardFilter::FromTrimHorizon => ShardFilter::FromTrimHorizon,
        v1::ShardFilter::AtLatest => ShardFilter::AtLatest,
        v1::ShardFilter::AtTrimHorizon => ShardFilter::AtTrimHorizon,
        v1::ShardFilter::AtTimestamp => ShardFilter::AtTimestamp(time),
        v1::ShardFilter::FromTimestamp => ShardFilter::FromTimestamp(time),
    }
}

/// A node, without its counts of replicas and leaders.
pub(crate) fn node(image: &ClusterImage, node: &Node) -> v1::Node {
    // A drained node is marked dead so that nothing waits for it, but it has not failed.
    let state = if image.catalog.is_drained(node) { NodeState::Draining } else { node.state };
    v1::Node {
        node_id: node.id.0,
        public_address: node.public_address.clone(),
        peer_address: node.peer_address.clone(),
        admin_address: node.admin_address.clone(),
        zone: node.zone.clone(),
        state: node_state(state).into(),
        connected: image.connected.contains(&node.id),
        replica_count: 0,
        leader_count: 0,
        controller_voter: image.catalog.controller_voters().contains(&node.id),
        present_replica_count: None,
        problems: Vec::new(),
        is_excluded: node.is_excluded,
        dependent_shards: 0,
    }
}

/// A node in a routing image. The address of a node that is gone may belong to another cluster, which would accept records.
pub(crate) fn routed_node(image: &ClusterImage, known: &Node) -> v1::Node {
    let public_address = if known.is_gone() { String::new() } else { known.public_address.clone() };
    v1::Node { public_address, ..node(image, known) }
}

fn node_state(state: NodeState) -> v1::NodeState {
    match state {
        NodeState::Active => v1::NodeState::Active,
        NodeState::Draining => v1::NodeState::Draining,
        NodeState::Dead { .. } => v1::NodeState::Dead,
        NodeState::Removed => v1::NodeState::Removed,
    }
}

/// The number of replicas placed on a node, and the number of shards that it leads.
pub(crate) fn load(image: &ClusterImage, node: NodeId) -> (u32, u32) {
    let leads = |shard: &Shard| image.leader(shard.group) == Some(node);
    let leaders = image.catalog.shards().filter(|(_, shard)| leads(shard)).count() as u32;
    (image.catalog.replicas_on(node), leaders)
}
