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

use openraft::EntryPayload;
use openraft::async_runtime::WatchReceiver;
use openraft::raft::Precondition;
use thalweg_marks::Point;
use thalweg_types::NodeId;

use crate::adapter::codec::{Members, StoredMembers, committed_term};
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
    // Read from the core, because its metrics may not show yet that the learners were added.
    let memberships = core.raft().with_raft_state(|state| state.membership_state.clone()).await;
    let memberships = memberships.map_err(|fatal| MembershipError::Stopped(fatal.to_string()))?;
    let mut present = StoredMembers::clone(memberships.effective());
    if memberships.committed().log_id() != present.log_id() {
        // An earlier call stopped waiting for this change, and the next leader may not have it.
        return Err(refused(&"the last change is not committed yet"));
    }
    while !is_complete(present.membership(), &wanted) {
        present = replace(core, term, &present, next_step(present.membership(), &wanted)).await?;
        Point::VotersChanged.pause().await;
    }
    // A leader that has removed itself is about to step down. Its successor removes the learners.
    if !wanted.contains(&core.node.id.0) {
        return Ok(());
    }
    let without_learners = Members::from(wanted);
    if *present.membership() != without_learners {
        replace(core, term, &present, without_learners).await?;
    }
    check_term(core, term)
}

/// The membership that follows `present` on the way to the voters `wanted`. Learners stay, and removed voters leave.
///
/// openraft's `change_membership` is not used. It skips the joint step where majorities overlap, which the rules of the
/// [fence](crate::recovery::fence) do not cover. It also extends an interrupted change to three configurations, which the
/// log format does not allow.
fn next_step(present: &Members, wanted: &BTreeSet<u64>) -> Members {
    let configs = present.get_joint_config();
    let outgoing = configs.last().filter(|_| !configs.contains(wanted));
    Members::new_with_defaults(outgoing.into_iter().chain([wanted]).cloned().collect(), present.non_write_voter_ids())
}

/// Commits `next`, if this replica leads in `term` and `present` is still its newest membership.
async fn replace(
    core: &RaftCore,
    term: u64,
    present: &StoredMembers,
    next: Members,
) -> Result<StoredMembers, MembershipError> {
    let unchanged = [
        Precondition::CommittedLeaderId { committed_leader_id: committed_term(term) },
        Precondition::LastMembershipLogId { last_membership_log_id: *present.log_id() },
    ];
    let appended = committed(core.raft().append_membership(next.clone(), EntryPayload::Blank, unchanged)).await?;
    Ok(StoredMembers::new(Some(appended.log_id), next))
}

/// Whether `wanted` are the voters, and no change is half done. During a joint change the majority of the
/// old voters is still needed, even if all of them are among the new.
fn is_complete(present: &Members, wanted: &BTreeSet<u64>) -> bool {
    matches!(&present.get_joint_config()[..], [only] if only == wanted)
}

/// Waits until a change is committed, up to a limit. A change may be committed after that, and the next
/// attempt finds it.
async fn committed<T, E: std::fmt::Display>(change: impl Future<Output = Result<T, E>>) -> Result<T, MembershipError> {
    match tokio::time::timeout(COMMIT_TIMEOUT, change).await {
        Ok(made) => made.map_err(|error| MembershipError::Refused(error.to_string())),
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
        // A few entries may be many megabytes.
        let is_paced = core.node.peers.catch_up_link(NodeId(*node)).is_some_and(|link| link.is_used_by(core.id));
        *node != metrics.id && !(has_most && !is_paced && core.node.peers.is_up(NodeId(*node)))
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

    use proptest::collection::{btree_set, vec};
    use proptest::prelude::*;

    use super::*;

    proptest! {
        /// Each goal interrupts the change to the one before it.
        #[test]
        fn each_step_keeps_one_configuration_and_has_at_most_two(goals in vec(btree_set(1u64..6, 1..5), 1..8)) {
            const LEARNER: u64 = 9;
            let mut present = Members::new_with_defaults(vec![[1, 2, 3].into()], [LEARNER]);
            for wanted in goals {
                let next = next_step(&present, &wanted);
                let configs = next.get_joint_config();
                prop_assert!(configs.len() <= 2);
                prop_assert!(present.get_joint_config().contains(&configs[0]));
                prop_assert!(next.non_write_voter_ids().eq([LEARNER]));
                prop_assert!(is_complete(&next_step(&next, &wanted), &wanted));
                present = next;
            }
        }
    }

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
