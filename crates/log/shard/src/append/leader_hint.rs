//! Answers to writers while a shard has no leader, or its leader is handing over.
//!
//! A writer that is refused then would only try again, with growing pauses. So its refusal waits here,
//! outside the shard's queue, until it can name the new leader. Holds: a refusal stays a refusal, however
//! short its caller's timeout is. Only a few refusals wait at a time, and only briefly. They count
//! as batches in flight, and a shard may be without a leader for long.

use std::sync::Arc;
use std::time::Duration;

use thalweg_raft::GroupStatus;
use thalweg_types::NodeId;
use tokio::sync::{Semaphore, watch};

use super::AppendError;

/// An election without obstacles ends within this time, and so does a handover.
const ELECTION_WAIT_MAX: Duration = Duration::from_millis(250);
/// Refusals of a node that may wait at a time; half of the batches that one call may have in flight.
pub(crate) const WAITING_REFUSALS_MAX: usize = 32;

/// Names the leader of a shard in refusals, as soon as this node knows it.
#[derive(Debug)]
pub(super) struct LeaderHint {
    pub(super) status: watch::Receiver<GroupStatus>,
    pub(super) node_id: NodeId,
    pub(super) waiting: Arc<Semaphore>,
}

impl LeaderHint {
    /// The final form of a refusal. If the batch was refused because this replica does not lead, waits
    /// briefly until the refusal can name the leader.
    pub(super) async fn add_leader(&self, refused: AppendError, timeout: Duration) -> AppendError {
        let AppendError::NotLeader { leader: named } = refused else { return refused };
        let mut status = self.status.clone();
        let now = status.borrow_and_update().clone();
        // If a leader's own group refuses a batch, the leader was deposed or has begun to hand over. Wait
        // for its successor.
        let chosen = |status: &GroupStatus| {
            let leader = leader(status, self.node_id);
            leader.filter(|_| status.term > now.term || !now.leading)
        };
        let named = || AppendError::NotLeader { leader: named };
        let Ok(_permit) = self.waiting.try_acquire() else { return named() };
        let known = status.wait_for(|status| chosen(status).is_some());
        match tokio::time::timeout(timeout.min(ELECTION_WAIT_MAX), known).await {
            Ok(Ok(status)) => AppendError::NotLeader { leader: chosen(&status) },
            _ => named(),
        }
    }
}

/// The leader to which batches can be sent.
fn leader(status: &GroupStatus, node_id: NodeId) -> Option<NodeId> {
    if status.leading { Some(node_id) } else { status.leader.filter(|leader| *leader != node_id) }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ME: NodeId = NodeId(1);
    const OTHER: NodeId = NodeId(2);
    const TIMEOUT: Duration = Duration::from_secs(10);

    fn status(term: u64, leader: Option<NodeId>, leading: bool) -> GroupStatus {
        GroupStatus { leader, term, leading, ..GroupStatus::default() }
    }

    fn not_leader(leader: Option<NodeId>) -> AppendError {
        AppendError::NotLeader { leader }
    }

    /// What a refusal becomes when the status changes to each of `then`, 50 ms after one another.
    async fn answered(
        refused: AppendError,
        timeout: Duration,
        now: GroupStatus,
        then: Vec<GroupStatus>,
    ) -> (AppendError, Duration) {
        let began = tokio::time::Instant::now();
        let (sender, receiver) = watch::channel(now);
        let changing = async move {
            for status in then {
                tokio::time::sleep(Duration::from_millis(50)).await;
                sender.send_replace(status);
            }
            std::future::pending::<()>().await;
        };
        let leader_hint = LeaderHint { status: receiver, node_id: ME, waiting: Arc::new(Semaphore::new(1)) };
        tokio::select! {
            refused = leader_hint.add_leader(refused, timeout) => (refused, began.elapsed()),
            () = changing => unreachable!(),
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_writer_refused_during_an_election_is_sent_to_its_winner() {
        let then = vec![status(4, None, false), status(4, Some(OTHER), false)];
        let answer = answered(not_leader(None), TIMEOUT, status(3, None, false), then).await;
        assert_eq!(answer, (not_leader(Some(OTHER)), Duration::from_millis(100)));
        let then = vec![status(4, Some(ME), false), status(4, Some(ME), true)];
        let answer = answered(not_leader(None), TIMEOUT, status(3, None, false), then).await;
        assert_eq!(answer, (not_leader(Some(ME)), Duration::from_millis(100)), "a winner that has taken over");
    }

    #[tokio::test(start_paused = true)]
    async fn a_leader_that_hands_over_or_is_deposed_names_its_successor_once_that_leads() {
        for named in [Some(OTHER), None] {
            let then = vec![status(4, None, false), status(4, Some(OTHER), false)];
            let answer = answered(not_leader(named), TIMEOUT, status(3, Some(ME), true), then).await;
            assert_eq!(answer, (not_leader(Some(OTHER)), Duration::from_millis(100)));
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_refusal_waits_briefly_and_never_for_a_known_leader() {
        let answer = answered(not_leader(None), TIMEOUT, status(3, None, false), Vec::new()).await;
        assert_eq!(answer, (not_leader(None), ELECTION_WAIT_MAX));
        for named in [Some(OTHER), None] {
            let answer = answered(not_leader(named), TIMEOUT, status(3, Some(OTHER), false), Vec::new()).await;
            assert_eq!(answer, (not_leader(Some(OTHER)), Duration::ZERO), "known since it was refused");
        }
        let answer = answered(AppendError::Closed, TIMEOUT, status(3, None, false), Vec::new()).await;
        assert_eq!(answer, (AppendError::Closed, Duration::ZERO));
    }

    #[tokio::test(start_paused = true)]
    async fn a_refusal_stays_one_when_time_or_permits_run_out() {
        let timeout = Duration::from_millis(50);
        let answer = answered(not_leader(None), timeout, status(3, None, false), Vec::new()).await;
        assert_eq!(answer, (not_leader(None), timeout));
        let (_sender, receiver) = watch::channel(status(3, None, false));
        let leader_hint = LeaderHint { status: receiver, node_id: ME, waiting: Arc::new(Semaphore::new(0)) };
        assert_eq!(leader_hint.add_leader(not_leader(None), TIMEOUT).await, not_leader(None));
    }
}
