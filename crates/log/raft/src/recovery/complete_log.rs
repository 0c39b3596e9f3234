//! Finds the voter that may lead although fences leave the group no majority.
//!
//! A fenced replica waits for voters that are not fenced. If a power cut takes a small file from several nodes, all of
//! them wait for each other, although no entry is missing. So a voter asks all others where their logs end, fenced or
//! not. If it has everything that any of them has, its log is complete, under the conditions below. Entries of an earlier
//! term than its last one do not count, unless its own log has a gap: the leader of the later term had all that were
//! acknowledged before, and no majority took others since. An old leader that was cut off has such entries.
//!
//! * The voters that are not fenced are no majority, or all others are not fenced. Otherwise a leader that they elect
//!   lifts the other fences.
//! * All voters answer. One that does not may have more.
//! * At most one of the others knows of a [gap](Fence::Gap). All the rest are not fenced, or only
//!   [in doubt](Fence::InDoubt). The log with the gap does not count: a disk from elsewhere has one too, and perhaps
//!   later entries.
//! * Some voter has no gap. The replica that asks may be none, if its removal is not committed. If the only voter has a
//!   gap then, no log shows what that voter acknowledged alone.
//!
//! # Why nothing is lost
//!
//! The cluster promises to keep what was acknowledged if one disk at a time loses acknowledged bytes. An entry was
//! acknowledged when a majority had it. At most one of these voters has lost it, the one that knows of a gap if there is
//! one. So another one shows it, and no voter without the entry finds its log complete. If two disks had lost the entry,
//! no running node would have it, and waiting would not bring it back. That may be true of two gaps as well. But a disk
//! that was replaced may still exist, so they are left to an operator.
//!
//! Entries may be acknowledged after the voters were asked. Each of them is on a majority, too. A voter that had such
//! an entry and lost it has [assumed a vote](super::fence::assumed_vote) above all terms that were in use until then.
//! So it does not vote in the term for which the candidate has asked. A replica that lifts its own fence by this rule
//! is then like any other one that the entry has not reached yet.
//!
//! `chaos/models/src/identity.rs` explores these conditions, with an election as one step.

use std::collections::BTreeSet;

use thalweg_storage::Fence;
use thalweg_types::NodeId;

use crate::adapter::codec::{LogId, term_of};
use crate::election::ballot::has_majority;

/// The log of a voter, as that voter describes it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct VoterLog {
    pub(crate) node: NodeId,
    pub(crate) last: Option<LogId>,
    pub(crate) fence: Fence,
}

/// The voters that cannot prove that their logs are complete, if the log of `own` is. `others` are the answers of all
/// other voters of `configs`, `None` for one that did not answer. `has_all_of` tells whether `own` has everything up to
/// an entry.
pub(crate) fn voters_in_doubt(
    configs: &[BTreeSet<u64>],
    own: VoterLog,
    others: &[Option<VoterLog>],
    has_all_of: impl Fn(Option<LogId>) -> bool,
) -> Option<BTreeSet<NodeId>> {
    let others = others.iter().copied().collect::<Option<Vec<VoterLog>>>()?;
    let (whole, gaps): (Vec<VoterLog>, Vec<VoterLog>) = others.iter().partition(|other| other.fence != Fence::Gap);
    let in_doubt = others.iter().chain([&own]).filter(|voter| voter.fence.is_up()).map(|voter| voter.node);
    let in_doubt: BTreeSet<NodeId> = in_doubt.collect();
    let has_no_peer_in_doubt = others.iter().all(|other| !other.fence.is_up());
    let can_wait = has_majority(configs, |voter| !in_doubt.contains(&NodeId(voter)));
    let has_voter_without_gap = !whole.is_empty() || configs.iter().any(|voters| voters.contains(&own.node.0));
    let may_lead = match own.fence {
        // What this replica has lost, the others show.
        Fence::Gap => has_no_peer_in_doubt && !others.is_empty(),
        Fence::None | Fence::InDoubt => has_no_peer_in_doubt || (!can_wait && gaps.len() <= 1 && has_voter_without_gap),
    };
    let term = |last: Option<LogId>| last.as_ref().map(term_of);
    let is_outdated = |other: &VoterLog| own.fence != Fence::Gap && term(other.last) < term(own.last);
    (may_lead && whole.iter().all(|other| is_outdated(other) || has_all_of(other.last))).then_some(in_doubt)
}

/// Whether a fenced replica without entries belongs to a group that never had any. `others` are the answers of all other
/// first members. The conditions are those above, for an empty log.
pub(crate) fn was_never_begun(own: Fence, others: &[Option<VoterLog>]) -> bool {
    let gaps = others.iter().flatten().filter(|other| other.fence == Fence::Gap).count();
    let is_empty = |other: &Option<VoterLog>| other.is_some_and(|other| other.last.is_none());
    own != Fence::Gap && gaps <= 1 && others.iter().all(is_empty)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::adapter::codec::log_id;
    use crate::recovery::fence;

    const NO: Fence = Fence::None;
    const DOUBT: Fence = Fence::InDoubt;
    const GAP: Fence = Fence::Gap;

    /// Each log is a list of terms. The first one asks, an empty slice of the others does not answer.
    #[test]
    fn a_voter_leads_if_all_answer_and_none_can_have_more() {
        type Log = (&'static [u64], Fence);
        type Case<'a> = (&'a str, &'a [Log], Option<&'a [u64]>);
        let cases: &[Case<'_>] = &[
            ("two fence files are lost", &[(&[1, 1], DOUBT), (&[1, 1], DOUBT), (&[1, 1], NO)], Some(&[1, 2])),
            ("all are lost", &[(&[1, 1], DOUBT), (&[1, 1], DOUBT), (&[1, 1], DOUBT)], Some(&[1, 2, 3])),
            ("another one has more", &[(&[1], DOUBT), (&[1, 1], DOUBT), (&[1], NO)], None),
            ("the one that has more asks", &[(&[1, 1], DOUBT), (&[1], DOUBT), (&[1], NO)], Some(&[1, 2])),
            ("another one has entries of a later term", &[(&[1, 2, 2], DOUBT), (&[1, 3], DOUBT), (&[1], NO)], None),
            ("another one led before", &[(&[1, 3], DOUBT), (&[1, 2, 2], DOUBT), (&[1], NO)], Some(&[1, 2])),
            ("another one led before a gap", &[(&[1, 3], GAP), (&[1, 2, 2], NO), (&[1], NO)], None),
            ("one does not answer", &[(&[1, 1], DOUBT), (&[1, 1], DOUBT), (&[], NO)], None),
            ("one gap beside doubts", &[(&[1, 1], DOUBT), (&[1], GAP), (&[1, 1], DOUBT)], Some(&[1, 2, 3])),
            ("the one with a gap has more", &[(&[1, 1], DOUBT), (&[1, 1, 2], GAP), (&[1, 1], NO)], Some(&[1, 2])),
            ("the one with a gap asks", &[(&[1, 1], GAP), (&[1, 1], DOUBT), (&[1], NO)], None),
            (
                "the others are a majority",
                &[(&[1, 1], DOUBT), (&[1, 1], NO), (&[1, 1], NO), (&[1], DOUBT), (&[1], NO)],
                None,
            ),
            ("two gaps", &[(&[1, 1], DOUBT), (&[1], GAP), (&[1], GAP)], None),
            ("two gaps, one of them asks", &[(&[1, 1], GAP), (&[1], GAP), (&[1], NO)], None),
            ("no other one is fenced", &[(&[1, 1], GAP), (&[1, 1], NO), (&[1], NO)], Some(&[1])),
            ("nothing is in doubt", &[(&[1, 1], NO), (&[1, 1], NO), (&[1], NO)], Some(&[])),
            ("a sole voter in doubt", &[(&[1], DOUBT)], Some(&[1])),
            ("a sole voter with a gap", &[(&[1], GAP)], None),
            ("of two, one has a gap", &[(&[1], DOUBT), (&[1], GAP)], Some(&[1, 2])),
            ("of two, both have a gap", &[(&[1], GAP), (&[1], GAP)], None),
        ];
        for (what, logs, expected) in cases {
            let voter = |at: usize| {
                let (terms, fence) = logs[at];
                let last = terms.last().map(|term| log_id(*term, terms.len() as u64 - 1));
                (!terms.is_empty()).then_some(VoterLog { node: NodeId(at as u64 + 1), last, fence })
            };
            let others: Vec<Option<VoterLog>> = (1..logs.len()).map(voter).collect();
            let term_of_entry = |index: u64| logs[0].0.get(index as usize).copied();
            let (configs, own) = ([(1..=logs.len() as u64).collect()], voter(0).expect("it asks"));
            let in_doubt = voters_in_doubt(&configs, own, &others, |last| fence::has_all_of(last, term_of_entry));
            assert_eq!(in_doubt, expected.map(|nodes| nodes.iter().map(|node| NodeId(*node)).collect()), "{what}");
        }
    }

    #[test]
    fn a_removed_replica_does_not_lead_in_place_of_an_only_voter_with_a_gap() {
        let log = |node, fence| VoterLog { node: NodeId(node), last: Some(log_id(1, 1)), fence };
        let may_lead = |others: &[VoterLog]| {
            let configs = [others.iter().map(|other| other.node.0).collect()];
            let others: Vec<Option<VoterLog>> = others.iter().copied().map(Some).collect();
            voters_in_doubt(&configs, log(1, NO), &others, |_| true).is_some()
        };
        assert!(!may_lead(&[log(2, GAP)]));
        assert!(may_lead(&[log(2, DOUBT)]));
        assert!(may_lead(&[log(2, GAP), log(3, NO)]));
    }

    #[test]
    fn a_group_without_entries_is_new_if_all_first_members_say_so() {
        let other = |last: Option<u64>, fence| {
            Some(VoterLog { node: NodeId(2), last: last.map(|index| log_id(1, index)), fence })
        };
        assert!(was_never_begun(DOUBT, &[other(None, DOUBT), other(None, DOUBT)]));
        assert!(was_never_begun(DOUBT, &[other(None, GAP), other(None, NO)]));
        assert!(was_never_begun(DOUBT, &[]));
        assert!(!was_never_begun(DOUBT, &[other(None, GAP), other(None, GAP)]));
        assert!(!was_never_begun(DOUBT, &[other(Some(0), DOUBT), other(None, DOUBT)]));
        assert!(!was_never_begun(DOUBT, &[None, other(None, DOUBT)]));
        assert!(!was_never_begun(GAP, &[other(None, DOUBT), other(None, DOUBT)]));
    }
}
