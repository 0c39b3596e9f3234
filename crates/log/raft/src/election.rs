//! Elections: in which order the replicas of a group campaign, and how many elections a node runs at
//! once.
//!
//! The live voters of a group form a queue of candidates, which begins with a different node in each
//! group, and ends with those that are [unfit to lead](crate::fitness).
//! The first candidate campaigns at once, the others only if there is still no leader after a
//! while. Each election takes one of the node's [slots], so that a thousand groups without a leader
//! wait in turn instead of holding a thousand elections at once. A replica whose removal is not committed
//! [campaigns too](GroupStatus::may_campaign), after all voters.
//!
//! Holds: a replica does not campaign again while its vote requests are under way, nor while a live
//! candidate that has its vote or pre-vote may still win. Of candidates that campaign at the same time, the
//! first in the queue gets the pre-votes of the others. So elections that take long, because the nodes are busy,
//! are not repeated. A group takes no slot until a majority of its voters is up.

pub(crate) mod ballot;
pub(crate) mod elections;
pub(crate) mod failover;
pub(crate) mod founding;
pub(crate) mod hand_over;
pub(crate) mod slots;

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use openraft::async_runtime::WatchReceiver;
use openraft::raft::TransferLeaderRequest;
use thalweg_types::{Backoff, GroupId, NodeId};
use tokio::time::Instant;

use crate::GroupStatus;
use crate::adapter::Raft;
use crate::adapter::codec::{NO_NODE, Vote};
use crate::group::core::RaftCore;
use crate::group::leader_contact::LeaderContact;
use crate::recovery::peer_log_probe;
use crate::timing::{ELECTION_TIMEOUT, TAKEOVER_STAGGER};
use ballot::{Ballots, has_majority};
use elections::Elections;
use slots::{ElectionSlot, Rank};

/// How often a replica campaigns before it leaves the rest to [`crate::election::failover::check_leader`].
const CAMPAIGNS_MAX: u32 = 8;
/// How far the status of a group may lag behind its log.
const STATUS_LAG: Duration = Duration::from_millis(200);
/// The pause after a lost election of a replica that has refused another candidate for lack of entries.
const SKIPPED_QUEUE_PAUSE: Duration = Duration::from_millis(50);
/// If openraft has sent no vote request within this time, the election has not started.
const ASK_TIMEOUT: Duration = Duration::from_millis(500);
/// The pause after a lost election grows to this multiple of the first one.
const PAUSE_FACTOR_MAX: u32 = 8;

/// Campaigns when it is this replica's turn, until the group has a leader other than `dead`. If a task
/// already campaigns for this replica, it goes on, and without a further pause if `at_once`.
pub(crate) async fn campaign(elections: &Arc<Elections>, dead: Option<NodeId>, at_once: bool) {
    if elections.campaigning.swap(true, Ordering::AcqRel) {
        if at_once {
            elections.campaign_now.notify_one();
        }
        return;
    }
    campaign_until_led(elections, dead, at_once).await;
    elections.campaigning.store(false, Ordering::Release);
}

async fn campaign_until_led(elections: &Arc<Elections>, dead: Option<NodeId>, at_once: bool) {
    let (core, began) = (&elections.core, Instant::now());
    let mut status = core.status.subscribe();
    let may_campaign = status.wait_for(|status| status.may_campaign);
    let may_campaign = tokio::time::timeout(STATUS_LAG, may_campaign).await.is_ok();
    if elections.fence.is_fenced() {
        Box::pin(peer_log_probe::lift_fence_if_nothing_is_missing(&elections.fence)).await;
    }
    if elections.fence.is_fenced() || !may_campaign {
        elections.activity.wake();
        return;
    }
    let candidates = candidate_queue(core, elections.options.preferred_leader, &status.borrow(), dead);
    elections.activity.wake();
    let (queue, place) = fittest_first(core, &candidates);
    if let (Some(_), Some(first)) = (dead, queue.first().filter(|_| place > 0)) {
        Box::pin(end_leader_lease(core, *first)).await;
    }
    // If the leader was declared dead by mistake, it sends messages again.
    let is_led = |status: &GroupStatus| {
        status
            .leader
            .is_some_and(|leader| Some(leader) != dead || elections.leader.has_contact_since(status.term, began))
    };
    let (pause, mut up) = (TAKEOVER_STAGGER * (queue.len() as u32 + 1), core.node.peers.up());
    let (mut wait, mut lost) = (if at_once { Duration::ZERO } else { TAKEOVER_STAGGER * place as u32 }, 0);
    for _ in 0..CAMPAIGNS_MAX {
        // Candidates that disagree about their order refuse each other, so a change of fitness must reach all of them.
        let (queue, place) = fittest_first(core, &candidates);
        up.mark_unchanged();
        let turn = async {
            // After a lost election a peer that comes up may be the voter that was missing.
            tokio::select! {
                _ = up.changed(), if lost > 0 => {}
                () = tokio::time::sleep(wait) => {}
            }
            wait_for_granted_vote(&elections.leader).await;
        };
        let mut skips_queue = tokio::select! {
            _ = status.wait_for(is_led) => return,
            () = elections.campaign_now.notified() => true,
            () = turn => false,
        };
        let slot = loop {
            let first = Rank { is_background: core.is_background.load(Ordering::Relaxed), ..Rank::default() };
            let rank = if skips_queue { first } else { Rank { lost, place, ..first } };
            tokio::select! {
                _ = status.wait_for(is_led) => return,
                () = elections.campaign_now.notified(), if !skips_queue => skips_queue = true,
                slot = take_slot(core, rank) => break slot,
            }
        };
        if !skips_queue && promised_candidate(&elections.leader).is_some() {
            // While this replica waited for its slot, it has agreed to another candidate.
            release_slot(slot, ElectionResult::Lost);
            continue;
        }
        if elections.fence.is_fenced() {
            return;
        }
        let is_first_successor = dead.is_some() && place == 0 && lost == 0;
        *elections.candidates_ahead.lock() = Some(if skips_queue { Vec::new() } else { queue[..place].to_vec() });
        let ended = run_election(core, &elections.ballots, is_led, async {
            if is_first_successor {
                end_leader_lease(core, core.node.id).await;
            } else {
                // This runs a pre-vote first. A replica that lacks entries must not depose, by its higher
                // term, the leader that has them.
                let _ = core.raft().trigger().elect(true).await;
            }
        });
        // Boxed, because thousands of replicas may wait for a slot, and few have one.
        let ended = Box::pin(ended).await;
        *elections.candidates_ahead.lock() = None;
        release_slot(slot, ended);
        tracing::debug!(group = %core.id, node = %core.node.id, place, lost, skips_queue, ?ended, "campaigned");
        if ended == ElectionResult::Led {
            return;
        }
        wait =
            if skips_queue { SKIPPED_QUEUE_PAUSE } else { Backoff::new(pause, pause * PAUSE_FACTOR_MAX).pause(lost) };
        lost += 1;
    }
}

/// Initialises a group with its first members, which starts an election, once this replica has a slot. If
/// the election is lost, the replica goes on to campaign.
pub(crate) async fn hold_first_election(
    elections: &Arc<Elections>,
    place: usize,
    initialise: impl Future<Output = ()>,
) {
    let core = &elections.core;
    let mut status = core.status.subscribe();
    let is_led = |status: &GroupStatus| status.leader.is_some();
    let slot = tokio::select! {
        _ = status.wait_for(is_led) => return,
        slot = take_slot(core, Rank { place, ..Rank::default() }) => slot,
    };
    let ended = run_election(core, &elections.ballots, is_led, initialise).await;
    release_slot(slot, ended);
    if ended != ElectionResult::Led {
        campaign(elections, None, false).await;
    }
}

/// How an election ended for its candidate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ElectionResult {
    /// There is a leader. If it is this replica, it has applied an entry of its term.
    Led,
    /// No majority agreed.
    Lost,
    /// The election took so long that its votes do not count any more.
    TimedOut,
}

/// Runs an election that `begin` starts, and waits until it has ended.
async fn run_election(
    core: &RaftCore,
    ballots: &Ballots,
    is_led: impl Fn(&GroupStatus) -> bool,
    begin: impl Future<Output = ()>,
) -> ElectionResult {
    let (mut status, mut ballots) = (core.status.subscribe(), ballots.subscribe());
    let (mut up, requests) = (core.node.peers.up(), ballots.borrow().requests);
    let own_vote = || {
        let vote = core.raft().server_metrics().borrow_watched().vote;
        (vote.leader_id.voted_for == core.node.id.0 && !vote.committed).then_some(vote.leader_id.term)
    };
    let is_up = |voter: u64| core.is_up(NodeId(voter));
    // After a timeout the votes of the last election may still be under way.
    if !ballots.borrow().is_pending(is_up) {
        let voted_before = own_vote();
        begin.await;
        loop {
            // A replica that is the only voter sends no requests and leads at once.
            let began = tokio::select! {
                _ = ballots.wait_for(|ballot| ballot.requests > requests) => true,
                _ = status.wait_for(&is_led) => true,
                () = tokio::time::sleep(ASK_TIMEOUT) => core.raft().voter_ids().eq([core.node.id.0]),
            };
            if began {
                break;
            }
            // A busy node may take longer to save its own vote, after which it asks for others.
            if own_vote() <= voted_before {
                return ElectionResult::Lost;
            }
        }
    }
    let ended = async {
        loop {
            let (is_led, is_ready, term) = {
                let status = status.borrow_and_update();
                (is_led(&status), status.leading || status.leader != Some(core.node.id), status.term)
            };
            if is_led && is_ready {
                return ElectionResult::Led;
            }
            up.mark_unchanged();
            let configs =
                core.raft().metrics().borrow_watched().membership_config.membership().get_joint_config().clone();
            let is_lost = {
                let ballot = ballots.borrow_and_update();
                ballot.is_superseded(term) || !ballot.may_win(&configs, core.node.id.0, is_up)
            };
            if !is_led && is_lost {
                return ElectionResult::Lost;
            }
            tokio::select! {
                changed = status.changed() => if changed.is_err() { return ElectionResult::Lost },
                changed = ballots.changed() => if changed.is_err() { return ElectionResult::Lost },
                changed = up.changed() => if changed.is_err() { return ElectionResult::Lost },
            }
        }
    };
    // One timeout for the pre-votes, and one for the votes.
    tokio::time::timeout(2 * ELECTION_TIMEOUT, ended).await.unwrap_or(ElectionResult::TimedOut)
}

/// Waits until a majority of the voters is up, and then for a slot. The controller's group needs no slot,
/// because nothing else works without a controller.
async fn take_slot(core: &RaftCore, rank: Rank) -> Option<ElectionSlot> {
    let mut up = core.node.peers.up();
    let is_electable = || {
        let metrics = core.raft().metrics();
        let configs = metrics.borrow_watched().membership_config.membership().get_joint_config().clone();
        has_majority(&configs, |voter| voter == core.node.id.0 || core.node.peers.is_up(NodeId(voter)))
    };
    while !is_electable() && up.changed().await.is_ok() {}
    if core.id == GroupId::CONTROLLER { None } else { Some(core.node.elections.take(rank).await) }
}

fn release_slot(slot: Option<ElectionSlot>, ended: ElectionResult) {
    if let Some(slot) = slot {
        if ended == ElectionResult::Lost { slot.release_lost() } else { drop(slot) }
    }
}

/// Another live candidate that has this replica's vote or pre-vote, and until when it may win.
fn promised_candidate(leader: &LeaderContact) -> Option<(NodeId, Instant)> {
    leader.granted_vote().filter(|(candidate, until)| *until > Instant::now() && leader.core.is_up(*candidate))
}

/// Waits as long as another live candidate that has this replica's vote or pre-vote may win.
async fn wait_for_granted_vote(leader: &LeaderContact) {
    let Some((candidate, until)) = promised_candidate(leader) else { return };
    let mut up = leader.core.node.peers.up();
    let gone = up.wait_for(|up| !up.contains(&candidate));
    let _ = tokio::time::timeout_at(until, gone).await.is_ok();
}

/// The queue of candidates: the live voters, beginning with a different one in each group.
fn candidate_queue(
    core: &RaftCore,
    preferred_leader: Option<NodeId>,
    status: &GroupStatus,
    dead: Option<NodeId>,
) -> Vec<NodeId> {
    let is_live = |node: &NodeId| Some(*node) != dead && (*node == core.node.id || core.is_up(*node));
    let mut queue = order_of_candidates(status.voters.iter().copied().collect(), core.id);
    queue.retain(is_live);
    // After a start the preferred leader comes first. Any other leader would hand over to it, which costs
    // another election.
    if let (None, Some(preferred)) = (dead, preferred_leader) {
        queue.sort_by_key(|node| *node != preferred);
    }
    queue
}

/// The queue with its fittest candidates first, and the place of this replica in it.
fn fittest_first(core: &RaftCore, candidates: &[NodeId]) -> (Vec<NodeId>, usize) {
    let mut queue = candidates.to_vec();
    queue.sort_by_cached_key(|node| core.node.voter(*node, core.id).fitness());
    let place = queue.iter().position(|node| *node == core.node.id).unwrap_or(queue.len());
    (queue, place)
}

/// The order of all voters, so that replicas which see different nodes alive agree on which of two candidates comes
/// first. Over many groups each order is equally frequent, so that the groups of a dead leader go to all others.
pub(crate) fn order_of_candidates(mut voters: Vec<NodeId>, group: GroupId) -> Vec<NodeId> {
    let (mut order, mut number) = (Vec::with_capacity(voters.len()), group.0 as usize);
    while !voters.is_empty() {
        order.push(voters.remove(number % voters.len()));
        number /= voters.len() + 1;
    }
    order
}

/// Ends the dead leader's lease on this replica, as if that leader had handed over to `next`. If `next`
/// is this node, it campaigns at once.
pub(crate) async fn end_leader_lease(core: &RaftCore, next: NodeId) {
    let vote = core.raft().server_metrics().borrow_watched().vote;
    let request = TransferLeaderRequest::new(vote, next.0, None);
    let asked = tokio::time::timeout(ASK_TIMEOUT, core.raft().handle_transfer_leader(request)).await;
    if next == core.node.id && matches!(asked, Ok(Ok(Err(_)))) {
        // The vote is not a leader's, or nothing was received in this term yet. Start a plain election.
        let _ = core.raft().trigger().elect(false).await;
    }
}

/// Ends the lease that openraft grants to the leader of the stored `vote` when a replica opens. That leader may be gone,
/// and after a restart of all nodes no group could hold an election until the lease expired. The lease stays off for the
/// rest of the term. As in a sleeping group, a live leader then relies on its followers refusing pre-votes.
pub(crate) async fn end_restored_lease(raft: &Raft, vote: Vote) {
    // Fails only if the core has stopped, which the group's status task reports.
    let _ = raft.handle_transfer_leader(TransferLeaderRequest::new(vote, NO_NODE, None)).await;
}

#[cfg(test)]
mod change_of_voters_test;

#[cfg(test)]
mod tests {
    use openraft::raft::VoteRequest;

    use super::*;
    use crate::adapter::codec::log_id;
    use crate::testing::{OTHERS, connect_with_delay, first_member, follow_until, leader};
    use crate::transport::{Reply, Request};

    #[test]
    fn the_groups_of_a_dead_leader_go_to_all_other_voters_alike() {
        let mut successors = std::collections::BTreeMap::new();
        for group in 0..600 {
            let order = order_of_candidates([1, 2, 3].map(NodeId).to_vec(), GroupId(group));
            *successors.entry((order[0], order[1])).or_insert(0) += 1;
        }
        assert_eq!(successors.into_values().collect::<Vec<_>>(), [100; 6]);
    }

    #[tokio::test(start_paused = true)]
    async fn an_unfit_replica_campaigns_last() {
        let (_groups, group, _) = leader().await;
        let candidates = [1, 3, 2].map(NodeId);
        assert_eq!(fittest_first(&group.replica().core, &candidates), (candidates.to_vec(), 0));
        group.set_fitness(crate::Fitness::KeyMissing);
        assert_eq!(fittest_first(&group.replica().core, &candidates), ([3, 2, 1].map(NodeId).to_vec(), 2));
    }

    /// If a candidate campaigned again while it waits, it would make its own votes void each time.
    #[tokio::test(start_paused = true)]
    async fn a_candidate_waits_for_slow_votes_and_does_not_request_them_again() {
        let (_groups, group) = first_member().await;
        connect_with_delay(&group, Duration::from_millis(1_200), follow_until(Default::default()));
        let mut status = group.status();
        let led = tokio::time::timeout(Duration::from_secs(60), status.wait_for(|status| status.leading));
        assert_eq!(led.await.expect("it is elected").unwrap().term, 1);
    }

    /// The replica knows no leader yet, because a leader that sleeps sends nothing.
    #[tokio::test(start_paused = true)]
    async fn a_replica_that_was_just_opened_deposes_no_leader_that_sleeps() {
        let (_groups, group, _) = leader().await;
        group.replica().activity.sleep();
        let term = group.status().borrow().term;
        let (vote, last_log_id) = (Vote::new(term + 1, OTHERS[0].0), Some(log_id(term, 1_000)));
        let question = VoteRequest::new(vote, last_log_id);
        let answer = group.replica().handle_request(OTHERS[0], Request::PreVote(group.id(), question, false)).await;
        assert!(matches!(&answer, Reply::Vote(answer) if !answer.vote_granted), "{answer:?}");
        assert!(group.replica().activity.is_awake(), "it informs the candidate that it leads");
    }
}
