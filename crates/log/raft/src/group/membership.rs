//! Changes which nodes vote in a group.
//!
//! Holds:
//! * A node has the whole log before it votes, and so has a majority of the new voters. A voter that is
//!   dead does not stop a change.
//! * One joint change replaces any number of voters at once, and no voter is removed before the new
//!   configuration is committed.
//! * Only a voter changes anything, and only in the term for which the change was asked. If a leader is
//!   elected again, another leader may have replaced the voters meanwhile.

use std::collections::BTreeSet;
use std::time::Duration;

use openraft::ChangeMembers;
use openraft::async_runtime::WatchReceiver;
use openraft::raft::Precondition;
use thalweg_types::NodeId;

use crate::adapter::codec::{Members, committed_term};
use crate::group::core::RaftCore;
use crate::recovery::peer_log_probe;
use crate::timing::CAUGHT_UP_ENTRIES;

/// Why the voters are not changed yet. The caller may always try again.
#[derive(Debug, Clone, thiserror::Error)]
pub enum MembershipError {
    /// This node does not lead the group, another change is under way, or no majority answers.
    #[error("membership cannot change now: {0}")]
    Refused(String),
    /// The new nodes have not caught up in time. They keep what they have.
    #[error("{0} has not caught up yet")]
    StillLearning(NodeId),
    /// The group stopped.
    #[error("the group stopped: {0}")]
    Stopped(String),
}

const LEARN_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a change may take to be committed. If the group loses its majority meanwhile, the caller gets
/// an error.
const COMMIT_TIMEOUT: Duration = Duration::from_secs(10);
const LEARN_POLL: Duration = Duration::from_millis(20);

pub(crate) async fn change_voters(core: &RaftCore, term: u64, voters: BTreeSet<NodeId>) -> Result<(), MembershipError> {
    let refused = |error: &dyn std::fmt::Display| MembershipError::Refused(error.to_string());
    let wanted: BTreeSet<u64> = voters.iter().map(|node| node.0).collect();
    if !core.raft().voter_ids().any(|node| node == core.node.id.0) {
        return Err(refused(&"this node has left the group"));
    }
    let known: BTreeSet<u64> = core.raft().voter_ids().chain(core.raft().learner_ids()).collect();
    for node in wanted.difference(&known) {
        committed(core.raft().add_learner(*node, (), false)).await?;
    }
    wait_caught_up(core, &wanted).await?;
    let voters: BTreeSet<u64> = core.raft().voter_ids().collect();
    for node in wanted.difference(&voters) {
        wait_until_not_fenced(core, NodeId(*node)).await?;
    }
    let in_term = || [Precondition::CommittedLeaderId { committed_leader_id: committed_term(term) }];
    let present = core.raft().metrics().borrow_watched().membership_config.clone();
    if !is_complete(present.membership(), &wanted) {
        committed(core.raft().change_membership_if(wanted.clone(), false, in_term())).await?;
    } else if core.raft().metrics().borrow_watched().committed_membership_config.log_id() != present.log_id() {
        // An earlier call stopped waiting for this change, and the next leader may not have it.
        return Err(refused(&"the last change is not committed yet"));
    }
    // A leader that has removed itself does not lead any more, and openraft asserts that it is not asked
    // for another change. Its successor removes the learners.
    if !wanted.contains(&core.node.id.0) {
        return Ok(());
    }
    let learners: BTreeSet<u64> = core.raft().learner_ids().filter(|node| !wanted.contains(node)).collect();
    if !learners.is_empty() {
        let removal = ChangeMembers::RemoveNodes(learners);
        committed(core.raft().change_membership_if(removal, false, in_term())).await?;
    }
    check_term(core, term)
}

/// Whether `wanted` are the voters, and no change is half done. During a joint change the majority of the
/// old voters is still needed, even if all of them are among the new.
fn is_complete(present: &Members, wanted: &BTreeSet<u64>) -> bool {
    matches!(&present.get_joint_config()[..], [only] if only == wanted)
}

/// Waits until a change is committed, up to a limit. A change may be committed after that, and the next
/// attempt finds it.
async fn committed<T, E: std::fmt::Display>(change: impl Future<Output = Result<T, E>>) -> Result<(), MembershipError> {
    match tokio::time::timeout(COMMIT_TIMEOUT, change).await {
        Ok(made) => made.map(drop).map_err(|error| MembershipError::Refused(error.to_string())),
        Err(_) => Err(MembershipError::Refused(format!("not committed by a quorum within {COMMIT_TIMEOUT:?}"))),
    }
}

/// Whether this replica still leads in the term for which the change was asked. Otherwise the voters that
/// it found in place may be those of the next leader, and not committed.
fn check_term(core: &RaftCore, term: u64) -> Result<(), MembershipError> {
    if core.leading_term() == Some(term) {
        return Ok(());
    }
    let now = core.raft().server_metrics().borrow_watched().vote.leader_id.term;
    Err(MembershipError::Refused(format!("this node is not the leader in term {term}; its current term is {now}")))
}

/// Waits until each new voter, and a majority of all voters, is up and has the log almost to the leader's
/// end.
async fn wait_caught_up(core: &RaftCore, wanted: &BTreeSet<u64>) -> Result<(), MembershipError> {
    let mut behind = core.node.id;
    let caught_up = async {
        loop {
            match voter_behind(core, wanted)? {
                None => return Ok(()),
                Some(node) => behind = node,
            }
            tokio::time::sleep(LEARN_POLL).await;
        }
    };
    let timed = tokio::time::timeout(LEARN_TIMEOUT, caught_up).await;
    timed.unwrap_or(Err(MembershipError::StillLearning(behind)))
}

/// Waits until a new voter is not fenced. If all new voters were fenced, they could elect no leader, and
/// the old voters would be gone.
async fn wait_until_not_fenced(core: &RaftCore, node: NodeId) -> Result<(), MembershipError> {
    let not_fenced = async {
        while !peer_log_probe::is_not_fenced(core, node).await {
            tokio::time::sleep(LEARN_POLL).await;
        }
    };
    tokio::time::timeout(LEARN_TIMEOUT, not_fenced).await.map_err(|_| MembershipError::StillLearning(node))
}

/// The voter for which the change has to wait; `None` if there is none.
fn voter_behind(core: &RaftCore, wanted: &BTreeSet<u64>) -> Result<Option<NodeId>, MembershipError> {
    let metrics = core.raft().metrics().borrow_watched().clone();
    let Some(replication) = metrics.replication else {
        return Err(MembershipError::Refused("this node does not lead the group".to_owned()));
    };
    let last = metrics.last_log_index.unwrap_or(0);
    let is_behind = |node: &u64| {
        // If the log is so short that all of it may be missing, a node that never answered has nothing.
        let matched = replication.get(node).and_then(|id| id.as_ref().map(|id| id.index));
        let has_most = matched.is_some_and(|matched| matched + CAUGHT_UP_ENTRIES >= last);
        *node != metrics.id && !(has_most && core.node.peers.is_up(NodeId(*node)))
    };
    let voters: BTreeSet<u64> = metrics.membership_config.membership().voter_ids().collect();
    let behind: Vec<u64> = wanted.iter().copied().filter(is_behind).collect();
    let new_voter = behind.iter().find(|node| !voters.contains(node));
    let minority = behind.len() * 2 < wanted.len();
    Ok(new_voter.or(behind.first().filter(|_| !minority)).map(|node| NodeId(*node)))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    /// The leader may end in the middle of a change. The group would then need the first node for ever.
    #[test]
    fn half_a_change_of_voters_is_not_complete() {
        let (one, three) = (BTreeSet::from([1]), BTreeSet::from([1, 2, 3]));
        let nodes: BTreeMap<u64, ()> = three.iter().map(|id| (*id, ())).collect();
        let is_complete = |configs| is_complete(&Members::new(configs, nodes.clone()).unwrap(), &three);
        assert!(!is_complete(vec![one.clone()]));
        assert!(!is_complete(vec![one, three.clone()]));
        assert!(is_complete(vec![three.clone()]));
    }
}
