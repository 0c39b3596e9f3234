//! Hands leadership to a named replica, and makes sure that another replica takes over in the end.
//!
//! Once openraft has begun a handover, its leader takes no command until another replica is elected,
//! even if the message to that replica is lost. So a handover begins only with a replica that has just
//! proved to be reachable and to hold the log. The message is repeated until this node does not lead any
//! more, after a few attempts also to the other voters. This goes on even if the caller has stopped
//! waiting.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use openraft::ServerState;
use openraft::async_runtime::WatchReceiver;
use thalweg_types::NodeId;

use crate::adapter::codec::Vote;
use crate::group::core::RaftCore;
use crate::group::fencing::ReplicaFence;
use crate::group::membership::MembershipError;
use crate::read::read_index::heartbeat;
use crate::transport::{AppendResult, Reply, Request};

/// A replica that was asked to take over and has not won within this time is asked again.
const TAKE_OVER_TIMEOUT: Duration = Duration::from_millis(300);
/// At full load, a follower may be a few entries behind at any single check.
const CATCH_UP_CHECKS_MAX: u32 = 10;
const CATCH_UP_CHECK_INTERVAL: Duration = Duration::from_millis(20);
/// How often the named replica is asked before the others are.
const NAMED_REQUESTS_MAX: usize = 3;
/// How long the caller of a handover waits for its end at most.
const HAND_OVER_TIMEOUT: Duration = Duration::from_secs(6);

/// The handovers of one replica.
pub(crate) struct HandOver {
    core: Arc<RaftCore>,
    /// The last term in which this replica led and began to hand over.
    begun_term: AtomicU64,
}

impl HandOver {
    pub(crate) fn new(core: Arc<RaftCore>) -> HandOver {
        HandOver { core, begun_term: AtomicU64::new(0) }
    }

    pub(crate) async fn hand_over(&self, to: NodeId) -> Result<(), MembershipError> {
        if !self.core.leads() {
            return Err(MembershipError::Refused("this node does not lead the group".to_owned()));
        }
        if to == self.core.node.id {
            return Ok(());
        }
        if !self.is_under_way() {
            self.begin(to).await?;
        }
        match self.core.leading_term() {
            Some(term) if !steps_down_within(&self.core, term, HAND_OVER_TIMEOUT).await => {
                Err(MembershipError::Refused(format!(
                    "no other replica has taken over leadership yet; {to} was asked first"
                )))
            }
            _ => Ok(()),
        }
    }

    /// Whether this replica leads but takes no commands, because it has begun to hand over.
    pub(crate) fn is_under_way(&self) -> bool {
        self.core.leading_term() == Some(self.begun_term.load(Ordering::Acquire))
    }

    /// Whether this replica began to hand over in `term`.
    pub(crate) fn has_begun_in(&self, term: u64) -> bool {
        self.begun_term.load(Ordering::Acquire) == term
    }

    /// Begins a handover, and starts the task that completes it.
    async fn begin(&self, to: NodeId) -> Result<(), MembershipError> {
        wait_caught_up(&self.core, to).await?;
        let begun = self.core.raft().trigger().transfer_leader(to.0).await;
        begun.map_err(|fatal| MembershipError::Stopped(fatal.to_string()))?;
        if let Some(term) = self.core.leading_term()
            && self.begun_term.swap(term, Ordering::AcqRel) != term
        {
            tokio::spawn(complete_hand_over(self.core.clone(), to, term));
        }
        Ok(())
    }
}

/// Asks one replica after the other until this one does not lead in `term` any more.
async fn complete_hand_over(core: Arc<RaftCore>, to: NodeId, term: u64) {
    for attempt in 0.. {
        if steps_down_within(&core, term, TAKE_OVER_TIMEOUT).await {
            return;
        }
        let to = next_candidate(&core, to, attempt);
        announce_leader(&core, to, to, term).await;
    }
}

/// The replica to ask next: `to` a few times, then all live voters in turn. `to` stays one of them: the
/// obstacle may have passed, and `to` may be the only replica that has the whole log.
fn next_candidate(core: &RaftCore, to: NodeId, attempt: usize) -> NodeId {
    let voters = core.status.borrow().voters.clone();
    let mut live_voters: Vec<NodeId> = voters.into_iter().filter(|node| core.is_up(*node)).collect();
    live_voters.sort_by_key(|node| *node == to);
    match attempt.checked_sub(NAMED_REQUESTS_MAX) {
        Some(turn) if !live_voters.is_empty() => live_voters[turn % live_voters.len()],
        _ => to,
    }
}

/// Waits briefly for a replica that is only a little behind.
async fn wait_caught_up(core: &RaftCore, node: NodeId) -> Result<(), MembershipError> {
    for _ in 1..CATCH_UP_CHECKS_MAX {
        match check_caught_up(core, node).await {
            Err(MembershipError::StillLearning(_)) => tokio::time::sleep(CATCH_UP_CHECK_INTERVAL).await,
            checked => return checked,
        }
    }
    check_caught_up(core, node).await
}

/// Whether `node` answers and has everything that is applied here.
async fn check_caught_up(core: &RaftCore, node: NodeId) -> Result<(), MembershipError> {
    let metrics = core.raft().metrics().borrow_watched().clone();
    // Leadership may have moved since. Then the vote is that of another leader, and this node must not
    // use it.
    if metrics.state != ServerState::Leader || metrics.vote.leader_id.voted_for != core.node.id.0 {
        return Err(MembershipError::Refused("this node no longer leads the group".to_owned()));
    }
    let heartbeat = heartbeat(metrics.vote, metrics.last_applied);
    match core.node.peers.ask(node, Request::Append(core.id, heartbeat)).await {
        Ok(Reply::Append(AppendResult::Matched(_))) => Ok(()),
        Ok(Reply::Append(_)) => Err(MembershipError::StillLearning(node)),
        Ok(other) => Err(MembershipError::Refused(format!("{node} cannot take over: {other:?}"))),
        Err(error) => Err(MembershipError::Refused(format!("{node} cannot take over: {error}"))),
    }
}

/// Waits for this node not to lead in `term` any more.
async fn steps_down_within(core: &RaftCore, term: u64, timeout: Duration) -> bool {
    let mut metrics = core.raft().server_metrics();
    let gone = async { while core.leading_term() == Some(term) && metrics.changed().await.is_ok() {} };
    tokio::time::timeout(timeout, gone).await.is_ok()
}

/// Lets another replica lead, without openraft's handover. A leader that cannot do its part asks each of
/// the other voters in turn to campaign. If none of them wins, it remains the leader in name.
pub(crate) async fn ask_others_to_lead(fence: &ReplicaFence) {
    let core = &fence.core;
    let Some(term) = core.leading_term() else { return };
    for node in live_other_voters(core) {
        if !fence.is_fenced() {
            return;
        }
        announce_leader(core, node, node, term).await;
        if steps_down_within(core, term, TAKE_OVER_TIMEOUT).await {
            tracing::warn!(
                group = %core.id,
                %node,
                "asked another replica to take over leadership, because this replica is damaged"
            );
            return;
        }
    }
}

/// The other voters that are up.
fn live_other_voters(core: &RaftCore) -> Vec<NodeId> {
    let voters = &core.status.borrow().voters;
    voters.iter().copied().filter(|node| *node != core.node.id && core.is_up(*node)).collect()
}

/// Tells `node` that `to` takes over, if `node` still follows this leader of `term`. If `node` is `to`,
/// it campaigns.
async fn announce_leader(core: &RaftCore, node: NodeId, to: NodeId, term: u64) {
    let vote = Vote::new_committed(term, core.node.id.0);
    let asked = core.node.peers.ask(node, Request::Transfer(core.id, vote, to.0, None)).await;
    tracing::debug!(group = %core.id, %node, %to, ?asked, "announced the next leader");
}

/// Tells the other voters that this node does not lead in `term` any more, so that they may vote for
/// another candidate, or for this node again. Waits for their answers only briefly.
pub(crate) async fn release_voters(core: &RaftCore, term: u64) {
    let announcements = live_other_voters(core).into_iter().map(|node| announce_leader(core, node, core.node.id, term));
    let _ = tokio::time::timeout(TAKE_OVER_TIMEOUT, futures::future::join_all(announcements)).await.is_ok();
}

#[cfg(test)]
mod tests {
    use openraft::raft::VoteRequest;
    use tokio::sync::mpsc;

    use super::*;
    use crate::adapter::codec::log_id;
    use crate::testing::{OTHERS, answer, connect, leader};

    const LONG: Duration = Duration::from_secs(60);

    /// Otherwise its duties would be tried again
    /// without a pause, and the runtime's other tasks would not run.
    #[tokio::test(start_paused = true)]
    async fn a_replica_whose_core_has_ended_does_not_lead() {
        let (_groups, group, _) = leader().await;
        let mut status = group.status();
        group.replica().core.raft().shutdown().await.unwrap();
        let ended = tokio::time::timeout(LONG, status.wait_for(|status| !status.leading)).await;
        assert_eq!(ended.expect("the status changes").unwrap().leader, None);
        assert!(!group.replica().core.leads());
        assert!(group.transfer_leader(OTHERS[0]).await.is_err());
    }

    /// For example, the chosen replica answers, but its disk is stuck. Only another replica can end the
    /// handover then.
    #[tokio::test(start_paused = true)]
    async fn a_hand_over_goes_on_until_a_replica_has_taken_over() {
        let (_groups, group, _) = leader().await;
        let (asked, mut requests) = mpsc::unbounded_channel();
        connect(&group, move |node, request| match request {
            Request::Transfer(_, _, to, _) if to == node.0 => asked.send(node).map_or(Reply::No, |()| Reply::Yes),
            Request::Hibernate(..) => Reply::Yes,
            request => answer(request, false),
        });
        assert!(group.transfer_leader(OTHERS[0]).await.is_err(), "no replica took over");
        tokio::time::sleep(LONG).await;
        assert!(group.replica().activity.is_awake(), "a group that slept would take no command any more");

        while requests.try_recv().is_ok() {}
        let term = group.replica().core.leading_term().unwrap();
        let (vote, last_log_id) = (Vote::new(term + 1, OTHERS[1].0), Some(log_id(term, 1_000)));
        let campaign = VoteRequest { vote, last_log_id, leadership_transfer_from: Some(vote) };
        let taking_over = async {
            while requests.recv().await != Some(OTHERS[1]) {}
            group.replica().handle_request(OTHERS[1], Request::Vote(group.id(), campaign, false)).await
        };
        let both = async { tokio::join!(group.transfer_leader(OTHERS[0]), taking_over) };
        let (handed_over, vote) = tokio::time::timeout(LONG, both).await.expect("the other one is asked as well");
        assert!(matches!(&vote, Reply::Vote(vote) if vote.vote_granted), "{vote:?}");
        assert!(handed_over.is_ok(), "{handed_over:?}");
    }
}
