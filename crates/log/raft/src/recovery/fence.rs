//! The amnesia fence: a replica whose log lost acknowledged entries neither votes nor leads until it has
//! them again.
//!
//! If a replica acknowledged an entry and then lost it, its vote could elect a leader without that entry,
//! and acknowledged data would be gone. So a fenced replica refuses votes and pre-votes, does not
//! campaign and serves no fresh reads. It only receives entries. The same applies to a replica that left
//! its group and returned: a member that missed both changes still counts its vote, and could be elected
//! without the entries that the group has acknowledged meanwhile.
//!
//! # Why it is enough to catch up
//!
//! Everything that was acknowledged with this replica's help is also on another member of that majority.
//! So a leader that the other voters elect has it. Once that leader has committed an entry of its *own*
//! term, and the log of this replica contains that entry, the log contains everything that was
//! acknowledged before the leader was elected.
//!
//! This requires that the replica has not helped to elect a leader of a newer term. Its stored vote
//! guarantees that, and [`assumed_vote`] replaces a vote that was lost.
//!
//! # Exceptions
//!
//! [One of two](is_one_of_two) voters may vote although it is fenced. Without its vote the group could
//! never elect a leader, and the fence would never be lifted. The replica votes only for a candidate for
//! which all other voters, the [`witnesses`], have voted in the same term. Each majority that
//! acknowledged an entry with this replica contains the candidate or a witness. A witness votes for no
//! candidate that lacks the entry, and accepts nothing of an older term afterwards. A group of two voters
//! has no witnesses, because the candidate itself was in each such majority.
//!
//! If a group has no leader, a fenced replica [asks](super::peer_log_probe) the other voters whether it
//! lacks anything at all.

use std::collections::BTreeSet;

use thalweg_types::NodeId;

use crate::adapter::codec::{LogId, Vote, term_of};

/// More elections than a group can hold between the lost vote and the newest term that is still known.
const ELECTIONS_LOST_MAX: u64 = 1 << 20;
/// More elections than a group can hold while one of its replicas is fenced.
const ELECTIONS_FENCED_MAX: u64 = 1 << 12;

/// The vote that a replica must assume if it may have lost its own; `None` if the stored vote is valid.
/// It is a vote for itself in a term that is higher than any that it can have seen: the time in
/// milliseconds at which the loss was found, because no group holds an election each millisecond for
/// decades. `mark` is that time, 0 if nothing was lost. `last_term` is the term of the last entry in the
/// log.
///
/// Without this vote, the replica could follow a leader whose term is older than the lost vote. That
/// leader does not know of the newer leader that this replica helped to elect. It could bring the replica
/// up to date by its own log, and commit entries with it. The assumed vote makes the group elect a leader
/// whose term is above the mark.
///
/// The clock may have been ahead at an earlier loss, or may be behind at this one. Then the known terms
/// can exceed the mark by more than the elections that a group holds during a fence, and the mark proves
/// nothing. In this case the assumed term is far above the known ones. With such a clock, the replica
/// assumes a new vote at each start until the fence is lifted.
pub(crate) fn assumed_vote(vote: Option<Vote>, last_term: u64, mark: u64, node: NodeId) -> Option<Vote> {
    let voted = vote.map_or(0, |vote| vote.leader_id.term);
    let known = voted.max(last_term);
    let made_since = (mark..mark.saturating_add(ELECTIONS_FENCED_MAX)).contains(&voted);
    if mark == 0 || made_since {
        return None;
    }
    let term = if known < mark { mark } else { known.saturating_add(ELECTIONS_LOST_MAX) };
    Some(Vote::new(term, node.0))
}

/// Whether a follower has all acknowledged entries again. Its leader, of term `leader_term`, has reported
/// `committed` as committed. `term_of_entry` returns the terms of the follower's entries. The length of
/// the log does not suffice, because a longer log may contain entries that were withdrawn before the
/// loss.
pub(crate) fn may_lift(leader_term: u64, committed: Option<LogId>, term_of_entry: impl Fn(u64) -> Option<u64>) -> bool {
    let Some(committed) = committed else { return false };
    let own_term = term_of(&committed) == leader_term;
    own_term && has_all_of(Some(committed), term_of_entry)
}

/// Whether there is no majority without the voter `asked`, because it is one of two voters in some
/// configuration. It must not be the only voter of any: then no other replica knows what it acknowledged.
pub(crate) fn is_one_of_two(configs: &[BTreeSet<u64>], asked: NodeId) -> bool {
    configs.iter().any(|voters| voters.len() == 2 && voters.contains(&asked.0))
        && configs.iter().all(|voters| voters.len() >= 2)
}

/// The voters that must have voted for the candidate before the fenced replica `asked` may. If there is a
/// configuration that the candidate does not know, a majority of these voters agreed to it. They have
/// more entries than the candidate, and do not vote for it.
pub(crate) fn witnesses(configs: &[BTreeSet<u64>], candidate: u64, asked: NodeId) -> BTreeSet<u64> {
    configs.iter().flatten().copied().filter(|voter| *voter != candidate && *voter != asked.0).collect()
}

/// Whether a replica has all entries of another one, whose log ends at `others_last`. Two logs that have
/// one entry in common are equal up to that entry. `term_of_entry` returns the terms of this replica's
/// entries.
pub(crate) fn has_all_of(others_last: Option<LogId>, term_of_entry: impl Fn(u64) -> Option<u64>) -> bool {
    others_last.is_none_or(|last| term_of_entry(last.index) == Some(term_of(&last)))
}

/// Whether another log ends among the entries that this replica has trimmed, up to the index and term `trimmed`. Those
/// were committed, so the other log has a part of them, and perhaps entries that can never be.
pub(crate) fn ends_within(others_last: Option<LogId>, trimmed: Option<(u64, u64)>) -> bool {
    others_last.zip(trimmed).is_some_and(|(last, (index, term))| last.index < index && term_of(&last) <= term)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::adapter::codec::log_id;

    #[test]
    fn one_of_two_may_vote_for_a_candidate_that_has_all_other_votes() {
        let set = |ids: &[u64]| ids.iter().copied().collect::<BTreeSet<u64>>();
        assert!(is_one_of_two(&[set(&[1, 3])], NodeId(3)));
        assert_eq!(witnesses(&[set(&[1, 3])], 1, NodeId(3)), set(&[]));
        let growing = [set(&[2, 3]), set(&[1, 2, 3])];
        assert!(is_one_of_two(&growing, NodeId(2)));
        assert!(!is_one_of_two(&growing, NodeId(1)), "there is a majority without it");
        assert_eq!(witnesses(&growing, 3, NodeId(2)), set(&[1]));
        assert_eq!(witnesses(&growing, 1, NodeId(2)), set(&[3]));
        assert!(!is_one_of_two(&[set(&[1, 2, 3])], NodeId(3)));
        assert!(!is_one_of_two(&[set(&[1, 2])], NodeId(3)), "the replica that is asked is no voter");
        assert!(!is_one_of_two(&[set(&[1, 3]), set(&[3])], NodeId(3)), "it may have acknowledged something alone");
        assert!(!is_one_of_two(&[], NodeId(3)));
    }

    #[test]
    fn a_log_that_has_the_last_entry_of_another_has_all_of_it() {
        let terms = |index: u64| [1, 1, 4].get(index as usize).copied();
        assert!(has_all_of(Some(log_id(4, 2)), terms));
        assert!(has_all_of(Some(log_id(1, 1)), terms), "and more than it");
        assert!(!has_all_of(Some(log_id(3, 2)), terms), "it has another entry there");
        assert!(!has_all_of(Some(log_id(4, 3)), terms));
        assert!(has_all_of(None, terms), "an empty log has nothing that could be missing");
    }

    #[test]
    fn a_log_that_ends_before_the_trim_point_has_nothing_that_is_missing() {
        let trimmed = Some((68, 2));
        assert!(ends_within(Some(log_id(1, 47)), trimmed) && ends_within(Some(log_id(2, 67)), trimmed));
        assert!(!ends_within(Some(log_id(2, 69)), trimmed) && !ends_within(Some(log_id(1, 47)), None));
        assert!(!ends_within(Some(log_id(3, 47)), trimmed), "no leader of this group has written that");
    }

    #[test]
    fn a_forgotten_vote_is_taken_for_one_in_a_higher_term_than_any_and_once_only() {
        let (me, now) = (NodeId(3), 1_790_000_000_000);
        let assumed = Some(Vote::new(now, me.0));
        assert_eq!(assumed_vote(None, 0, now, me), assumed);
        assert_eq!(assumed_vote(Some(Vote::new_committed(7, 1)), 7, now, me), assumed);
        assert_eq!(assumed_vote(assumed, 7, now, me), None, "it was assumed before");
        assert_eq!(assumed_vote(Some(Vote::new(now + 1, 2)), now + 1, now, me), None, "a promise made since");
        assert_eq!(assumed_vote(None, 0, 0, me), None, "nothing was lost");
        assert_eq!(assumed_vote(Some(Vote::new(7, 1)), 7, 0, me), None, "nothing was lost");
    }

    #[test]
    fn a_clock_that_is_behind_the_terms_in_use_does_not_bring_a_forgotten_vote_back() {
        let (me, ahead, now) = (NodeId(3), 4_000_000_000_000, 1_790_000_000_000);
        let known = Vote::new_committed(ahead + 5, 2);
        for (vote, last_term) in [(Some(known), ahead + 5), (Some(known), 0), (None, ahead + 5)] {
            let assumed = assumed_vote(vote, last_term, now, me).expect("a promise");
            assert_eq!(assumed.leader_id.voted_for, me.0);
            assert!(assumed.leader_id.term > ahead + 100_000, "above what may have been lost: {assumed}");
        }
        assert!(assumed_vote(Some(Vote::new(u64::MAX, 1)), 0, now, me).is_some(), "nor does it overflow");
    }

    #[test]
    fn the_fence_stands_until_an_entry_of_the_leaders_own_term_is_here() {
        let (shorter, longer) = ([4; 10], [4, 4, 4, 4, 4, 4, 4, 4, 4, 4, 5]);
        let of = |terms: &[u64], index: u64| terms.get(index as usize).copied();
        assert!(!may_lift(5, None, |index| of(&shorter, index)));
        assert!(!may_lift(5, Some(log_id(4, 9)), |index| of(&shorter, index)), "committed under an older leader");
        assert!(!may_lift(5, Some(log_id(5, 10)), |index| of(&shorter, index)), "the entry has not arrived");
        assert!(may_lift(5, Some(log_id(5, 10)), |index| of(&longer, index)));
    }

    #[test]
    fn a_log_that_is_longer_with_entries_that_were_withdrawn_lifts_no_fence() {
        let withdrawn = |index: u64| [4; 13].get(index as usize).copied();
        assert!(!may_lift(5, Some(log_id(5, 10)), withdrawn));
    }
}
