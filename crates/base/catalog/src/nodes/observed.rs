//! What the controller's leader observes of groups, and the next step of a workflow.

use imbl::OrdMap;
use thalweg_types::{GroupId, NodeId, SequenceNumber};

use crate::{Command, KeyEpochs, WriteRate};

/// The observed state of one group. It is not replicated: each new leader collects it again.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Observed {
    /// The group's leader.
    pub leader: Option<NodeId>,
    /// The voters of its committed membership.
    pub voters: Vec<NodeId>,
    /// The placement ([`crate::Shard::placement`]) that the leader has carried out and will not revert.
    pub placed: Option<u64>,
    /// Whether the leader has committed an entry of its own term, so that it can accept records at once.
    pub ready: bool,
    /// The highest sequence number of the shard, once its seal is committed.
    pub sealed_at: Option<SequenceNumber>,
    /// Where each partition of a sealed shard of a topic ends, until its children are open.
    pub end_offsets: Vec<u64>,
    /// The rate of writes that the leader measures, once it has a value.
    pub write: Option<WriteRate>,
    /// The epochs of the stream's encryption key in the shard's log.
    pub key_epochs: KeyEpochs,
}

impl Observed {
    /// Whether the group can accept records at once.
    pub fn can_serve(&self) -> bool {
        self.ready && self.leader.is_some()
    }
}

/// The observed state of each group. A missing group has not been observed.
pub type Observations = OrdMap<GroupId, Observed>;

/// The next step of a workflow.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    /// Wait for a change of these groups.
    Wait(Vec<GroupId>),
    /// Propose this command.
    Propose(Command),
}
