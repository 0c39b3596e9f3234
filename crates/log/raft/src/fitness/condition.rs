//! What a node publishes about itself in its answers to pings.
//!
//! Holds: the numbers of fields and variants are part of the protocol between nodes.

use std::collections::BTreeMap;
use std::fmt;

use thalweg_types::{GroupId, NodeId};

/// How well a replica can do a leader's work, from best to worst. The numbers leave gaps for later variants.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, prost::Enumeration)]
#[repr(i32)]
pub enum Fitness {
    /// Nothing is known to be wrong.
    Fit = 0,
    /// The node was unfit recently. It keeps its leaders, and gets others only from nodes that fail requests.
    Recovering = 10,
    /// The node has disappeared repeatedly, according to its peers.
    Unsteady = 15,
    /// The node's disk, its network or the commits of its shards are much slower than those of its peers.
    Slow = 20,
    /// The replica cannot serve some older records: it lacks their encryption key, has wrongly rejected them, or cannot
    /// read them from the disk.
    OldRecordsUnreadable = 30,
    /// The node's settings reject clients that other nodes accept.
    RejectsClients = 35,
    /// Some nodes or clients cannot reach the node.
    PartlyUnreachable = 40,
    /// The replica lacks the encryption key for new records.
    KeyMissing = 50,
    /// The node has no space for records.
    DiskFull = 60,
    /// The node is shutting down.
    Stopping = 70,
    /// The node's disk completes no writes.
    DiskStalled = 80,
    /// The node does not answer pings.
    Down = 90,
}

impl Fitness {
    /// Whether the node runs, but would not store the records that a leader sends.
    pub fn has_unusable_disk(self) -> bool {
        matches!(self, Fitness::DiskFull | Fitness::DiskStalled)
    }
}

/// Continues a sentence whose subject is the node.
impl fmt::Display for Fitness {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Fitness::Fit => "is fit to lead",
            Fitness::Recovering => "has only just recovered from a fault",
            Fitness::Unsteady => "has disappeared repeatedly",
            Fitness::Slow => "is much slower than its peers",
            Fitness::OldRecordsUnreadable => "cannot serve some older records",
            Fitness::RejectsClients => "rejects clients that other nodes accept",
            Fitness::PartlyUnreachable => "cannot be reached by all nodes and clients",
            Fitness::KeyMissing => "lacks the current encryption key",
            Fitness::DiskFull => "has a full disk",
            Fitness::Stopping => "is shutting down",
            Fitness::DiskStalled => "has a stalled disk",
            Fitness::Down => "is down",
        })
    }
}

/// A node's judgement of itself, and the measurements with which its peers compare their own.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(crate) struct Condition {
    #[prost(enumeration = "Fitness", tag = "1")]
    pub(crate) fitness: i32,
    /// By group: the replicas that have a fault of their own.
    #[prost(btree_map = "uint64, enumeration(Fitness)", tag = "2")]
    pub(crate) unfit_replicas: BTreeMap<u64, i32>,
    /// The peers that answer the node's pings.
    #[prost(uint64, repeated, tag = "3")]
    pub(crate) reached: Vec<u64>,
    /// The peers whose port for clients the node cannot reach.
    #[prost(uint64, repeated, tag = "4")]
    pub(crate) closed_ports: Vec<u64>,
    /// The slowest recent write. `None` if the disk was idle.
    #[prost(uint64, optional, tag = "5")]
    pub(crate) slowest_write_ms: Option<u64>,
    /// The median of the recent round trips to the nearest peer.
    #[prost(uint64, optional, tag = "6")]
    pub(crate) round_trip_ms: Option<u64>,
    /// The median of the recent writes.
    #[prost(uint64, optional, tag = "7")]
    pub(crate) typical_write_ms: Option<u64>,
    /// The free disk space above the reserve.
    #[prost(uint64, optional, tag = "12")]
    pub(crate) room_bytes: Option<u64>,
    /// While the disk is stalled: the groups that have no majority without this node, in rising order.
    #[prost(uint64, repeated, tag = "13")]
    pub(crate) needed_by: Vec<u64>,
    /// For this node and for each peer that it reaches: with how many nodes that one is linked in both directions.
    #[prost(btree_map = "uint64, uint64", tag = "14")]
    pub(crate) link_counts: BTreeMap<u64, u64>,
    /// The slowest recent read from the disk. `None` if there was none.
    #[prost(uint64, optional, tag = "15")]
    pub(crate) slowest_read_ms: Option<u64>,
    /// The typical time to a commit when this node last led busy shards.
    #[prost(uint64, optional, tag = "16")]
    pub(crate) typical_commit_ms: Option<u64>,
    /// The same, if the node has then given up its shards for that reason.
    #[prost(uint64, optional, tag = "19")]
    pub(crate) abandoned_commit_ms: Option<u64>,
    /// The peers that are late in answering this node's new entries.
    #[prost(uint64, repeated, tag = "21")]
    pub(crate) late: Vec<u64>,
    /// The peers that are late, or are catching up.
    #[prost(uint64, repeated, tag = "17")]
    pub(crate) lagging: Vec<u64>,
    /// The peers that have disappeared repeatedly. They cannot tell that themselves.
    #[prost(uint64, repeated, tag = "20")]
    pub(crate) unsteady: Vec<u64>,
    /// Whether a peer says so of this node. Its fitness is then `Recovering`, which earlier releases understand.
    #[prost(bool, tag = "22")]
    pub(crate) is_unsteady: bool,
    /// How long the disk has been stalled or unreadable. `None` if it works.
    #[prost(uint64, optional, tag = "18")]
    pub(crate) disk_failed_ms: Option<u64>,
}

impl Condition {
    pub(crate) fn reaches(&self, node: NodeId) -> bool {
        self.reached.contains(&node.0)
    }

    /// Whether most peers are late in answering the node's entries. The cause is then at the node itself.
    pub(crate) fn is_congested(&self) -> bool {
        2 * self.late.len() > self.reached.len()
    }

    /// Whether a peer is late through its own fault.
    pub(crate) fn blames_for_delay(&self, peer: NodeId) -> bool {
        self.late.contains(&peer.0) && !self.is_congested()
    }

    /// Whether the node's replica of a group stays out of Raft because of a stalled disk.
    pub(crate) fn suspends(&self, group: GroupId) -> bool {
        self.fitness() == Fitness::DiskStalled && self.needed_by.binary_search(&group.0).is_err()
    }

    /// Whether all replicas of the node do.
    pub(crate) fn suspends_all(&self) -> bool {
        self.fitness() == Fitness::DiskStalled && self.needed_by.is_empty()
    }
}
