//! How a replica answers the requests of other nodes: votes, appends, snapshots, handovers and
//! hibernation.

use openraft::async_runtime::WatchReceiver;
use openraft::raft::{VoteRequest, VoteResponse};
use thalweg_marks::Branch;
use thalweg_types::NodeId;
use tokio::time::Instant;

use super::replica::GroupReplica;
use crate::adapter::codec::{self, LogId, Snapshot, SnapshotMeta, TypeConfig};
use crate::election::elections::Elections;
use crate::recovery::peer_log_probe;
use crate::transport::{Reply, Request};
use crate::{compare, election};

/// Why a fenced replica refuses to vote. Candidates of other nodes compare this text.
pub(crate) const FENCED: &str = "fenced";

impl GroupReplica {
    /// Answers a request of another node.
    pub(crate) async fn handle_request(&self, from: NodeId, request: Request) -> Reply {
        match request {
            Request::Append(_, append) => self.follower.handle_append(append).await,
            Request::Vote(_, _, witnessed) | Request::PreVote(_, _, witnessed) if !self.fence.may_vote(witnessed) => {
                Branch::FencedReplicaRefusedVote.mark();
                Reply::Refused(FENCED.to_owned())
            }
            Request::PreVote(_, probe, true) if probe.last_log_id.is_none() => {
                let vote = self.core.raft().server_metrics().borrow_watched().vote;
                peer_log_probe::answer_of_fenced(&self.log, vote)
            }
            Request::Vote(_, mut vote, _) => {
                self.activity.wake();
                if vote.leadership_transfer_from.is_some() {
                    // A handover overrides the lease of whichever leader this replica follows. No read relies on it.
                    let own_vote = Box::pin(self.core.raft().with_raft_state(|state| *state.vote_ref()));
                    vote.leadership_transfer_from = own_vote.await.ok();
                }
                let candidate_last = vote.last_log_id;
                let answer = self.core.raft().vote(vote).await;
                self.elections.reply_to_candidate(from, candidate_last, answer)
            }
            Request::PreVote(_, vote, _) => {
                if let Some(refusal) = self.elections.refuse_if_led(from, &vote).await {
                    return refusal;
                }
                if let Some(refusal) = self.elections.refuse_during_own_election(from, &vote) {
                    return refusal;
                }
                // The candidate has no leader. If it lacks entries, it loses the pre-vote and never asks
                // for votes. So a replica that has more entries must wake up here and look for a leader.
                // It may be a leader that slept while a higher term deposed it.
                self.activity.wake();
                let candidate_last = vote.last_log_id;
                let answer = self.core.raft().pre_vote(vote).await;
                self.elections.reply_to_candidate(from, candidate_last, answer)
            }
            Request::Snapshot(_, vote, last_log_id, last_membership, data) => {
                let meta = SnapshotMeta { last_log_id, last_membership };
                let snapshot = Snapshot { meta, snapshot: data };
                let installed = Box::pin(self.core.raft().install_full_snapshot(vote, snapshot)).await;
                installed.map_or_else(refused, |response| Reply::Snapshot(response.vote))
            }
            Request::Transfer(_, vote, to, last) => {
                if self.fence.is_fenced() {
                    return Reply::No;
                }
                self.activity.wake();
                let request = openraft::raft::TransferLeaderRequest::new(vote, to, last);
                match Box::pin(self.core.raft().handle_transfer_leader(request)).await {
                    Ok(Ok(())) => Reply::Yes,
                    Ok(Err(_))
                        if to == self.core.node.id.0 && self.core.status.borrow().leader.is_none_or(|l| l == from) =>
                    {
                        // An earlier request has already changed this node's vote, and its answer was
                        // lost. Campaign again.
                        Box::pin(election::end_leader_lease(&self.core, self.core.node.id)).await;
                        Reply::Yes
                    }
                    Ok(Err(_)) => Reply::No,
                    Err(fatal) => refused(fatal),
                }
            }
            Request::Hibernate(_, term, last) => self.handle_hibernate(from, term, last),
            Request::Inspect(_, index, detail) => compare::answer(&self.applier, index, detail).await,
            Request::Ping | Request::Checkup { .. } => Reply::Yes,
            // The node answers this request itself, because the group need not be open.
            Request::Fetch(..) => Reply::No,
        }
    }

    /// Falls asleep together with the leader, if this follower has applied exactly the log that the
    /// leader names.
    fn handle_hibernate(&self, leader: NodeId, term: u64, last: u64) -> Reply {
        let status = self.core.status.borrow().clone();
        let applied = *self.applier.applied().borrow();
        let at_rest = status.leader == Some(leader) && status.term == term && applied == last && !status.fenced;
        // Only a heartbeat shows that a leader whose node was down still leads.
        if at_rest && !self.leader.was_down() {
            self.activity.sleep();
            Reply::Yes
        } else {
            Reply::No
        }
    }
}

impl Elections {
    /// Refuses a pre-vote if this replica has a live leader. The candidate may not know that leader yet,
    /// because it was just opened, and a sleeping group has no leader lease that would make openraft refuse. If
    /// this replica leads, it sends a heartbeat, which tells the candidate.
    async fn refuse_if_led(&self, candidate: NodeId, request: &VoteRequest<TypeConfig>) -> Option<Reply> {
        let vote = self.core.raft().server_metrics().borrow_watched().vote;
        let leader = self.core.status.borrow().leader;
        // A request that names no log only asks where this log ends, see [`crate::recovery::peer_log_probe`].
        let is_candidate = request.last_log_id.is_some() && leader != Some(candidate);
        if !is_candidate
            || !vote.committed
            || request.vote.leader_id.term > vote.leader_id.term + 1
            || self.fence.is_fenced()
            || !self.leader.has_live_leader(leader)
        {
            return None;
        }
        if leader == Some(self.core.node.id) {
            self.activity.wake();
            self.core.send_heartbeat().await;
        }
        let last = self.log.state().last.map(|(index, term)| codec::log_id(term, index));
        Some(Reply::Vote(VoteResponse::new(vote, last, false)))
    }

    /// Refuses a pre-vote while this replica runs an election itself, unless the candidate is before it in the
    /// queue of the group, or the logs differ. If candidates agreed to each other, all of them would ask for
    /// votes, none might get a majority, and each such election costs a term.
    fn refuse_during_own_election(&self, candidate: NodeId, request: &VoteRequest<TypeConfig>) -> Option<Reply> {
        let is_behind = self.candidates_ahead.lock().as_ref().is_some_and(|ahead| !ahead.contains(&candidate));
        let last = self.log.state().last.map(|(index, term)| codec::log_id(term, index));
        let vote = self.core.raft().server_metrics().borrow_watched().vote;
        let refuses = is_behind && last.is_some() && request.last_log_id == last;
        refuses.then(|| Reply::Vote(VoteResponse::new(vote, last, false)))
    }

    /// Turns openraft's answer to a candidate into a reply. `candidate_last` is the end of the
    /// candidate's log. If this replica refuses because it has more entries, it campaigns itself. If it agrees,
    /// it leaves the candidate time to win. A request that names no log is no candidacy, see
    /// [`crate::recovery::peer_log_probe`].
    fn reply_to_candidate(
        &self,
        candidate: NodeId,
        candidate_last: Option<LogId>,
        answer: Result<VoteResponse<TypeConfig>, impl std::fmt::Display>,
    ) -> Reply {
        let has_more = |answer: &VoteResponse<TypeConfig>| answer.last_log_id > candidate_last;
        if candidate_last.is_some() && answer.as_ref().is_ok_and(|answer| !answer.vote_granted && has_more(answer)) {
            self.campaign_now.notify_one();
        }
        if candidate_last.is_some() && answer.as_ref().is_ok_and(|answer| answer.vote_granted) {
            *self.leader.granted_vote.lock() = Some((candidate, Instant::now()));
        }
        answer.map_or_else(refused, Reply::Vote)
    }
}

pub(super) fn refused(error: impl std::fmt::Display) -> Reply {
    Reply::Refused(error.to_string())
}
