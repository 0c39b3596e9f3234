//! The replica that this node has of a group, one part for each responsibility.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::Mutex;
use thalweg_storage::GroupLog;
use thalweg_types::GroupId;
use tokio::sync::Notify;
use tokio::task::JoinHandle;

use super::activity::Activity;
use super::apply_lag::ApplyLag;
use super::core::RaftCore;
use super::fencing::ReplicaFence;
use super::follower::Follower;
use super::leader_contact::LeaderContact;
use super::majority_contact::MajorityContact;
use super::proposer::Proposer;
use crate::GroupOptions;
use crate::adapter::Raft;
use crate::adapter::applier::Applier;
use crate::election::ballot::Ballots;
use crate::election::elections::Elections;
use crate::election::hand_over::HandOver;
use crate::groups::node::NodeContext;
use crate::recovery::repair::Repairer;

/// This node's replica of a group. Its parts know each other where they need to, so functions take the part that they
/// use.
pub(crate) struct GroupReplica {
    pub(crate) core: Arc<RaftCore>,
    pub(crate) log: GroupLog,
    pub(crate) applier: Applier,
    pub(crate) repairer: Arc<Repairer>,
    pub(crate) activity: Arc<Activity>,
    pub(crate) fence: Arc<ReplicaFence>,
    pub(crate) leader: Arc<LeaderContact>,
    pub(crate) majority: Arc<MajorityContact>,
    pub(crate) elections: Arc<Elections>,
    pub(crate) hand_over: Arc<HandOver>,
    pub(crate) follower: Follower,
    pub(crate) proposer: Proposer,
    pub(crate) tasks: Mutex<Vec<JoinHandle<()>>>,
}

/// What a group is made of besides its node.
pub(crate) struct ReplicaParts {
    pub(crate) log: GroupLog,
    pub(crate) applier: Applier,
    pub(crate) repairer: Arc<Repairer>,
    pub(crate) raft: Raft,
    pub(crate) ballots: Ballots,
}

impl GroupReplica {
    pub(crate) fn new(
        id: GroupId,
        options: GroupOptions,
        node: Arc<NodeContext>,
        parts: ReplicaParts,
    ) -> Arc<GroupReplica> {
        let ReplicaParts { log, applier, repairer, raft, ballots } = parts;
        let fenced = log.state().fence.is_up();
        let core = Arc::new(RaftCore::new(id, node.clone(), raft, fenced));
        let activity = Arc::new(Activity::new(id, node));
        let fence = Arc::new(ReplicaFence::new(core.clone(), log.clone(), repairer.clone(), fenced));
        let leader = Arc::new(LeaderContact::new(core.clone(), activity.clone()));
        let elections = Elections {
            core: core.clone(),
            log: log.clone(),
            activity: activity.clone(),
            fence: fence.clone(),
            leader: leader.clone(),
            options,
            campaigning: AtomicBool::new(false),
            campaign_now: Notify::new(),
            ballots,
            candidates_ahead: Mutex::default(),
        };
        let follower = Follower {
            core: core.clone(),
            log: log.clone(),
            applier: applier.clone(),
            repairer: repairer.clone(),
            activity: activity.clone(),
            fence: fence.clone(),
            leader: leader.clone(),
            apply_lag: ApplyLag::new(),
        };
        let proposer = Proposer {
            core: core.clone(),
            log: log.clone(),
            activity: activity.clone(),
            fence: fence.clone(),
            order: tokio::sync::Mutex::new(()),
        };
        Arc::new(GroupReplica {
            majority: Arc::new(MajorityContact::new(core.clone())),
            elections: Arc::new(elections),
            hand_over: Arc::new(HandOver::new(core.clone())),
            follower,
            proposer,
            core,
            log,
            applier,
            repairer,
            activity,
            fence,
            leader,
            tasks: Mutex::default(),
        })
    }

    /// Stops its tasks and openraft, so that nothing changes the log any more. It may be called again.
    pub(crate) async fn shut_down(&self) {
        self.core.is_closing.store(true, Ordering::Release);
        self.tasks.lock().drain(..).for_each(|task| task.abort());
        self.repairer.close();
        let _ = self.core.raft().shutdown().await;
        self.applier.close().await;
    }
}
