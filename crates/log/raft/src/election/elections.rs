//! What a replica needs to campaign, and to answer other candidates.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use parking_lot::Mutex;
use thalweg_storage::GroupLog;
use thalweg_types::NodeId;
use tokio::sync::Notify;

use super::ballot::Ballots;
use crate::GroupOptions;
use crate::group::activity::Activity;
use crate::group::core::RaftCore;
use crate::group::fencing::ReplicaFence;
use crate::group::leader_contact::LeaderContact;

/// The elections in which one replica takes part.
pub(crate) struct Elections {
    pub(crate) core: Arc<RaftCore>,
    pub(crate) log: GroupLog,
    pub(crate) activity: Arc<Activity>,
    pub(crate) fence: Arc<ReplicaFence>,
    pub(crate) leader: Arc<LeaderContact>,
    pub(crate) options: GroupOptions,
    /// Whether a task campaigns for this replica.
    pub(crate) campaigning: AtomicBool,
    /// Notified when this replica has refused a candidate whose log ends before its own. It then
    /// campaigns itself.
    pub(crate) campaign_now: Notify,
    /// The voters' answers in the latest election of this replica.
    pub(crate) ballots: Ballots,
    /// While this replica runs an election: the candidates before it in the queue of its group.
    pub(crate) candidates_ahead: Mutex<Option<Vec<NodeId>>>,
}
