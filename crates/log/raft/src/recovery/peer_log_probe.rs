//! Asks other replicas about their logs, and decides by the answers.
//!
//! A fenced replica without a leader asks whether it lacks anything at all, because it does not know how
//! much it lost. Every majority that may have acknowledged an entry with this replica contains another
//! voter. So if no other voter is fenced, and none has an entry that is missing here, no acknowledged
//! entry is missing, and the fence is lifted. Without this check, a group that no other replica can lead
//! would wait for ever. An example is a group in which only the founder had written the first entries
//! when its log was damaged. If others are fenced as well, [`complete_log`] has the conditions.
//!
//! Holds: all voters of the newest configuration in the log are asked. The replica may have lost a later
//! configuration, but a majority of these voters agreed to that one, and has more entries then. A replica whose
//! removal is not committed also asks the voters of the configuration before, in which it acknowledged entries.

use std::collections::BTreeSet;

use openraft::async_runtime::WatchReceiver;
use openraft::raft::{VoteRequest, VoteResponse};
use thalweg_marks::Branch;
use thalweg_storage::{Fence, GroupLog};
use thalweg_types::{GroupId, NodeId};

use crate::adapter::codec::{LogId, Vote, log_id};
use crate::group::core::RaftCore;
use crate::group::fencing::ReplicaFence;
use crate::recovery::complete_log::{self, VoterLog};
use crate::recovery::fence;
use crate::timing::RPC_TIMEOUT;
use crate::transport::{CallError, Peers, Reply, Request};

/// Asks every other voter once. Lifts the fence if nothing is missing.
pub(crate) async fn lift_fence_if_nothing_is_missing(fence: &ReplicaFence) {
    let core = &fence.core;
    let metrics = core.raft().server_metrics().borrow_watched().clone();
    let is_voter = |configs: &[BTreeSet<u64>]| configs.iter().any(|voters| voters.contains(&core.node.id.0));
    let mut configs = metrics.membership_config.membership().get_joint_config().clone();
    if !is_voter(&configs) {
        configs.extend_from_slice(metrics.committed_membership_config.membership().get_joint_config());
    }
    if !is_voter(&configs) || fence.repairer.missing().borrow().blocks_leading() {
        return;
    }
    let Some(in_doubt) = LogProbe::of(core).compare(&fence.log, &configs).await else { return };
    warn_of_doubt(core.id, &core.node.peers, in_doubt);
    Branch::LogProvedComplete.mark();
    fence.request_lift();
    let mut status = core.status.subscribe();
    let lifted = status.wait_for(|status| !status.fenced);
    let _ = tokio::time::timeout(RPC_TIMEOUT, lifted).await.is_ok();
}

/// Says by which logs this replica has judged that its own is complete, unless all other voters have proven theirs.
pub(crate) fn warn_of_doubt(group: GroupId, peers: &Peers, in_doubt: BTreeSet<NodeId>) {
    if in_doubt.iter().any(|node| *node != peers.node()) {
        let nodes = in_doubt.iter().map(NodeId::to_string).collect::<Vec<_>>().join(", ");
        tracing::warn!(
            %group, %nodes,
            "these nodes cannot prove that their logs are complete. This replica can still become leader, because all \
             voters have responded and its log is at least as complete as theirs"
        );
        peers.note_doubt(group, in_doubt);
    }
}

/// Whether the log of the group has not been begun. More than half of the first members, counting this
/// one, must answer, must not be fenced, and must have an empty log. No member that answers may have an
/// entry.
pub(crate) async fn no_member_has_entries(core: &RaftCore, members: &[NodeId]) -> bool {
    let others = members.iter().filter(|member| **member != core.node.id);
    let probe = LogProbe::of(core);
    let peer_logs = futures::future::join_all(others.map(|node| probe.last_log_id_of(*node))).await;
    let answered: Vec<Option<LogId>> = peer_logs.into_iter().flatten().collect();
    (answered.len() + 1) * 2 > members.len() && answered.iter().all(Option::is_none)
}

/// Whether the answers of all first members show that nothing was ever written to the group, although this replica is
/// fenced.
pub(crate) async fn is_new_to_all(core: &RaftCore, log: &GroupLog, members: &[NodeId]) -> bool {
    let others = members.iter().filter(|member| **member != core.node.id);
    let probe = LogProbe::of(core);
    let others = futures::future::join_all(others.map(|node| probe.log_of(*node))).await;
    let state = log.state();
    state.last.is_none() && complete_log::was_never_begun(state.fence, &others)
}

/// Whether `node` answers and its replica is not fenced.
pub(crate) async fn is_not_fenced(core: &RaftCore, node: NodeId) -> bool {
    LogProbe::of(core).last_log_id_of(node).await.is_some()
}

/// Whether the replica of `node` can begin the log of the group, or has begun it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Founder {
    Able,
    /// It is not open or fenced, or it has voted: openraft does not initialise a replica that has.
    Unable,
    /// The node is up, but does not answer in time.
    Busy,
    Down,
}

/// Asks whether `node` can begin the log of the group.
pub(crate) async fn ask_founder(core: &RaftCore, node: NodeId) -> Founder {
    match LogProbe::of(core).ask(node, false).await {
        _ if !core.node.peers.is_up(node) => Founder::Down,
        Ok(Reply::Vote(other)) if other.last_log_id.is_some() || other.vote.leader_id.term == 0 => Founder::Able,
        Ok(_) => Founder::Unable,
        Err(_) => Founder::Busy,
    }
}

/// Asks the other replicas of one group about their logs.
///
/// A probe is a pre-vote, which changes nothing. Unlike a candidate's, it names no log. Otherwise all replicas with more
/// entries would campaign, all at once and again at each probe.
pub(crate) struct LogProbe<'a> {
    pub(crate) group: GroupId,
    pub(crate) me: NodeId,
    pub(crate) term: u64,
    pub(crate) peers: &'a Peers,
}

impl LogProbe<'_> {
    fn of(core: &RaftCore) -> LogProbe<'_> {
        let term = core.raft().metrics().borrow_watched().vote.leader_id.term;
        LogProbe { group: core.id, me: core.node.id, term, peers: &core.node.peers }
    }

    /// Asks another node's replica. A fenced one answers only if `even_fenced`, see [`answer_of_fenced`].
    async fn ask(&self, node: NodeId, even_fenced: bool) -> Result<Reply, CallError> {
        let probe = VoteRequest::new(Vote::new(self.term, self.me.0), None);
        self.peers.ask(node, Request::PreVote(self.group, probe, even_fenced)).await
    }

    /// Where the log of another node's replica ends; `None` if the node does not answer, or its replica is fenced.
    async fn last_log_id_of(&self, node: NodeId) -> Option<Option<LogId>> {
        match self.ask(node, false).await {
            Ok(Reply::Vote(other)) => Some(other.last_log_id),
            _ => None,
        }
    }

    /// The log of another voter, fenced or not.
    async fn log_of(&self, node: NodeId) -> Option<VoterLog> {
        if let Some(last) = self.last_log_id_of(node).await {
            return Some(VoterLog { node, last, fence: Fence::None });
        }
        let (other, fence) = match self.ask(node, true).await {
            Ok(Reply::InDoubt(other)) => (other, Fence::InDoubt),
            Ok(Reply::Vote(other)) => (other, Fence::Gap),
            _ => return None,
        };
        Some(VoterLog { node, last: other.last_log_id, fence })
    }

    /// Compares `log` with those of all other voters. Returns the voters that cannot prove theirs, if `log` is
    /// [complete](complete_log).
    pub(crate) async fn compare(&self, log: &GroupLog, configs: &[BTreeSet<u64>]) -> Option<BTreeSet<NodeId>> {
        let voters: BTreeSet<u64> = configs.iter().flatten().copied().collect();
        let others = voters.into_iter().filter(|voter| *voter != self.me.0);
        let others = futures::future::join_all(others.map(|node| self.log_of(NodeId(node)))).await;
        let state = log.state();
        let last = state.last.map(|(index, term)| log_id(term, index));
        let own = VoterLog { node: self.me, last, fence: state.fence };
        let has_all_of =
            |last| fence::ends_within(last, state.trimmed) || fence::has_all_of(last, |index| log.read_term(index));
        complete_log::voters_in_doubt(configs, own, &others, has_all_of)
    }
}

/// How a fenced replica answers a probe that is meant for fenced ones too.
pub(crate) fn answer_of_fenced(log: &GroupLog, vote: Vote) -> Reply {
    let state = log.state();
    let answer = VoteResponse::new(vote, state.last.map(|(index, term)| log_id(term, index)), false);
    if state.fence == Fence::InDoubt { Reply::InDoubt(answer) } else { Reply::Vote(answer) }
}
