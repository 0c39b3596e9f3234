//! What a node reports to the controller about each of its replicas.

use std::collections::BTreeSet;

use imbl::OrdMap;
use thalweg_types::{GroupId, NodeId, SequenceNumber};

use crate::{KeyEpochs, WriteRate};

/// All replicas of a node.
pub type ReplicaReports = OrdMap<GroupId, ReplicaReport>;

/// One replica as its node sees it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ReplicaReport {
    /// The leader that this replica follows.
    pub leader: Option<NodeId>,
    /// Its Raft term.
    pub term: u64,
    /// The group's voters; only from the leader.
    pub voters: BTreeSet<NodeId>,
    /// The group's learners; only from the leader.
    pub learners: BTreeSet<NodeId>,
    /// The placement that led to those voters; only from a leader that has carried it out in its term.
    pub placed: Option<u64>,
    /// The replica leads, and accepts writes as soon as the catalog opens the shard.
    pub ready: bool,
    /// Set once the shard is sealed: its last sequence number, or its starting one if it is empty.
    pub sealed_at: Option<SequenceNumber>,
    /// Where each partition of a sealed shard of a topic ends, until its children are open.
    pub end_offsets: Vec<u64>,
    /// The shard is closed and all its records are past retention.
    pub expired: bool,
    /// The replica does not follow its leader closely: it is catching up, being built, or has lost bytes.
    pub behind: bool,
    /// The rate of writes to the shard; only from the leader, once it has measured it.
    pub write: Option<WriteRate>,
    /// The epochs of the stream's encryption key in the shard's log.
    pub key_epochs: KeyEpochs,
}

impl ReplicaReport {
    /// Whether the replica leads its group. Only a leader names voters, and each group has some.
    pub fn is_leading(&self) -> bool {
        !self.voters.is_empty()
    }

    /// The report without the values that change with the traffic.
    pub fn without_rates(&self) -> ReplicaReport {
        ReplicaReport { write: None, ..self.clone() }
    }
}
