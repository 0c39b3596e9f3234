//! The newest election of one replica: which voters it has asked, and which of them agreed.

use std::collections::BTreeSet;
use std::sync::Arc;

use tokio::sync::watch;

use crate::adapter::codec::Vote;

/// What a candidate asks for: a vote, or whether it would get one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct VoteRound {
    pub(crate) vote: Vote,
    pub(crate) is_pre_vote: bool,
}

impl VoteRound {
    /// A vote is asked for after the pre-vote of its term.
    fn order(&self) -> (u64, bool) {
        (self.vote.leader_id.term, !self.is_pre_vote)
    }
}

/// The voters' answers in the newest round.
#[derive(Debug, Default)]
pub(crate) struct Ballot {
    round: Option<VoteRound>,
    granted: BTreeSet<u64>,
    /// Voters that refused, or whose request has failed.
    refused: BTreeSet<u64>,
    pending: BTreeSet<u64>,
    /// Requests for a vote or a pre-vote since the replica was opened.
    pub(crate) requests: u64,
}

/// The ballot of one group, written by its network.
pub(crate) type Ballots = Arc<watch::Sender<Ballot>>;

impl Ballot {
    /// A request to `voter` is about to leave.
    pub(crate) fn ask(&mut self, round: VoteRound, voter: u64) {
        self.requests += 1;
        let newest = self.round.map(|newest| newest.order());
        // A pre-vote that was lost leaves the term, so the next one looks the same.
        let is_repeated = round.is_pre_vote
            && self.round == Some(round)
            && (self.granted.contains(&voter) || self.refused.contains(&voter));
        if is_repeated || newest.is_none_or(|newest| newest < round.order()) {
            *self = Ballot { round: Some(round), requests: self.requests, ..Ballot::default() };
        }
        if self.round == Some(round) {
            self.pending.insert(voter);
        }
    }

    /// `voter` has answered, or its request has failed.
    pub(crate) fn close(&mut self, round: VoteRound, voter: u64, granted: bool) {
        if self.round == Some(round) {
            self.pending.remove(&voter);
            let answers = if granted { &mut self.granted } else { &mut self.refused };
            answers.insert(voter);
        }
    }

    /// Whether all `voters` agreed.
    pub(crate) fn is_granted_by(&self, round: VoteRound, voters: &BTreeSet<u64>) -> bool {
        self.round == Some(round) && voters.is_subset(&self.granted)
    }

    /// Whether live voters have not answered yet.
    pub(crate) fn is_pending(&self, is_up: impl Fn(u64) -> bool) -> bool {
        self.pending.iter().any(|voter| is_up(*voter))
    }

    /// Whether the election is over because a later term has begun.
    pub(crate) fn is_superseded(&self, term: u64) -> bool {
        self.round.is_some_and(|round| round.vote.leader_id.term < term)
    }

    /// Whether the candidate can still get a majority, from the voters that have agreed and the live ones
    /// that have not answered. Each request has a task of its own, so the one to a dead voter may have failed
    /// before the others are sent.
    pub(crate) fn may_win(&self, configs: &[BTreeSet<u64>], candidate: u64, is_up: impl Fn(u64) -> bool) -> bool {
        has_majority(configs, |voter| {
            voter == candidate || self.granted.contains(&voter) || (!self.refused.contains(&voter) && is_up(voter))
        })
    }
}

/// Whether the voters for which `counts` is true are a majority of each configuration.
pub(crate) fn has_majority(configs: &[BTreeSet<u64>], counts: impl Fn(u64) -> bool) -> bool {
    configs.iter().all(|voters| voters.iter().filter(|voter| counts(**voter)).count() * 2 > voters.len())
}

#[cfg(test)]
mod tests {
    use super::*;

    const ALL_UP: fn(u64) -> bool = |_| true;

    fn round(term: u64, is_pre_vote: bool) -> VoteRound {
        VoteRound { vote: Vote::new(term, 1), is_pre_vote }
    }

    #[test]
    fn an_election_is_lost_when_no_majority_can_agree_any_more() {
        let (configs, asked) = ([BTreeSet::from([1, 2, 3])], round(2, true));
        let mut ballot = Ballot::default();
        ballot.ask(asked, 2);
        ballot.close(asked, 2, false);
        assert!(ballot.may_win(&configs, 1, ALL_UP), "the third voter is asked next");
        ballot.ask(asked, 3);
        assert!(ballot.may_win(&configs, 1, ALL_UP), "the third voter may agree");
        assert!(!ballot.may_win(&configs, 1, |voter| voter != 3), "it is down");
        ballot.close(asked, 3, false);
        assert!(!ballot.may_win(&configs, 1, ALL_UP));
        ballot.ask(asked, 2);
        assert!(ballot.may_win(&configs, 1, ALL_UP), "what was refused to an earlier pre-vote does not count");
        ballot.close(asked, 2, false);
        ballot.ask(asked, 3);
        ballot.close(asked, 3, false);
        assert!(!ballot.may_win(&configs, 1, ALL_UP));
    }

    #[test]
    fn a_late_request_of_an_earlier_round_does_not_affect_the_newest() {
        let (before, newest, voters) = (round(2, true), round(2, false), BTreeSet::from([2]));
        let mut ballot = Ballot::default();
        ballot.ask(newest, 2);
        ballot.ask(before, 3);
        ballot.close(before, 3, true);
        ballot.close(newest, 2, true);
        assert!(ballot.is_granted_by(newest, &voters) && !ballot.is_granted_by(before, &voters));
    }

    #[test]
    fn both_configurations_of_a_change_must_agree() {
        let changing = [BTreeSet::from([1, 2, 3]), BTreeSet::from([1, 2, 4])];
        assert!(has_majority(&changing, |voter| voter <= 2));
        assert!(!has_majority(&changing, |voter| voter == 2 || voter == 3));
    }
}
