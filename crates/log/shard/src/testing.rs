//! Values that several tests begin with.

pub(crate) mod history;

use thalweg_catalog::{Durability, ReplicaSpec};
use thalweg_types::{GroupId, HashRange, NodeId, ShardId, StreamId, UnixMillis};

/// An open shard over the whole key space, replicated on node 1 alone.
pub(crate) fn spec(group: u64) -> ReplicaSpec {
    ReplicaSpec {
        group: GroupId(group),
        stream_id: StreamId(1),
        stream: "orders".parse().expect("a valid name"),
        shard: ShardId(group as u32),
        range: HashRange::FULL,
        created_at: UnixMillis(1_000_000),
        initial_members: vec![NodeId(1)],
        bootstrap: true,
        loading: false,
        replicas: vec![NodeId(1)],
        placement: 0,
        settled: true,
        preferred_leader: Some(NodeId(1)),
        writable: true,
        seal: None,
        is_sealed_by_recovery: false,
        continuation: None,
        closed: false,
        children: Vec::new(),
        ending: None,
        retention_hours: 24,
        trimmed_until: UnixMillis(0),
        dropped_until: None,
        expiry_resumes_at: None,
        retention_grace: None,
        gaps: Vec::new(),
        size_limit: None,
        holds: Vec::new(),
        durability: Durability::Fsync,
        record_bytes_max: 1024 * 1024,
        topic: None,
        compaction: None,
        encryption_key: None,
        key_epoch: 0,
    }
}
