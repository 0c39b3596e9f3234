//! Which replica of a group should lead. Pure.
//!
//! Holds: a leader hands over only to a strictly fitter voter. So one replica still leads if none is fit, and
//! leadership cannot move in a circle while the conditions stay the same.

use std::collections::BTreeSet;

use thalweg_types::NodeId;

use super::condition::Fitness;

/// A voter of one group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Voter {
    pub(crate) id: NodeId,
    /// What applies to all replicas of its node.
    pub(crate) node: Fitness,
    /// What applies to this replica alone.
    pub(crate) replica: Fitness,
    /// Whether its node is [`Fitness::Slow`] because of its disk.
    pub(crate) has_slow_disk: bool,
}

impl Voter {
    pub(crate) fn fitness(self) -> Fitness {
        self.node.max(self.replica)
    }
}

/// The voters to which `leader` should hand over, the fittest first. Equally fit voters keep their order.
pub(crate) fn successors(leader: Voter, voters: &[Voter]) -> Vec<NodeId> {
    let is_unaffected =
        |voter: &&Voter| voter.node < Fitness::DiskFull && !(voter.has_slow_disk && leader.has_slow_disk);
    let unaffected = voters.iter().filter(|voter| voter.id != leader.id).filter(is_unaffected).count();
    let is_better = |voter: &&Voter| match leader.fitness() {
        Fitness::Fit | Fitness::Recovering => false,
        // Every other leader would have to wait for this replica or another slow disk, and so would its election.
        Fitness::Slow | Fitness::DiskFull if 2 * unaffected <= voters.len() => false,
        // Leading may be what makes a node slow, so a voter that was slow a moment ago would be slow again.
        Fitness::Unsteady | Fitness::Slow => voter.fitness() == Fitness::Fit,
        unfit => voter.fitness() < unfit,
    };
    let mut better: Vec<&Voter> = voters.iter().filter(|voter| voter.id != leader.id).filter(is_better).collect();
    better.sort_by_key(|voter| voter.fitness());
    better.into_iter().map(|voter| voter.id).collect()
}

/// Whether `leader` and the fit voters that hold all applied entries are a majority. Otherwise a commit has to wait for
/// an unfit voter, or for one that is `behind` to catch up, which is not the leader's fault.
pub(crate) fn has_fit_majority(leader: NodeId, voters: &[Voter], behind: &BTreeSet<NodeId>) -> bool {
    let counts = |voter: &&Voter| voter.id == leader || (voter.node < Fitness::Slow && !behind.contains(&voter.id));
    voters.len() > 1 && 2 * voters.iter().filter(counts).count() > voters.len()
}

/// Whether `leader` may hand over to `preferred` merely to balance the load.
pub(crate) fn may_balance(leader: Voter, preferred: Voter) -> bool {
    preferred.node == Fitness::Fit && preferred.replica <= leader.replica
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::Fitness::*;
    use super::*;

    fn voter(id: u64, node: Fitness) -> Voter {
        Voter { id: NodeId(id), node, replica: Fit, has_slow_disk: node == Slow }
    }

    fn successors_of_first(nodes: &[Fitness]) -> Vec<u64> {
        let voters = Vec::from_iter((1..).zip(nodes).map(|(id, node)| voter(id, *node)));
        successors(voters[0], &voters).into_iter().map(|node| node.0).collect()
    }

    #[test]
    fn an_unfit_leader_hands_over_to_the_fittest_voter() {
        assert_eq!(successors_of_first(&[DiskFull, Slow, Fit]), [3, 2]);
        assert_eq!(successors_of_first(&[PartlyUnreachable, PartlyUnreachable, Recovering]), [3]);
        assert_eq!(successors_of_first(&[Slow, Fit, RejectsClients]), [2]);
        assert_eq!(successors_of_first(&[Unsteady, Recovering, Fit]), [3]);
        assert_eq!(successors_of_first(&[Stopping, Down, DiskFull]), [3]);
    }

    #[test]
    fn a_leader_is_not_judged_while_its_quorum_waits_for_a_follower_to_catch_up() {
        let is_judged = |third, behind: &[u64]| {
            let voters = [voter(1, Fit), voter(2, Fit), voter(3, third)];
            has_fit_majority(NodeId(1), &voters, &behind.iter().copied().map(NodeId).collect())
        };
        assert_eq!([is_judged(Fit, &[2]), is_judged(Down, &[3]), is_judged(Down, &[2])], [true, true, false]);
    }

    #[test]
    fn a_distant_voter_does_not_keep_a_slow_leader_in_place() {
        let voters = [voter(1, Slow), voter(2, Fit), Voter { has_slow_disk: false, ..voter(3, Slow) }];
        assert_eq!(successors(voters[0], &voters), [NodeId(2)]);
    }

    #[test]
    fn a_leader_stays_if_a_handover_would_not_help() {
        let needed = [[DiskFull; 3], [DiskFull, DiskFull, Fit], [Slow, Fit, Down], [Slow, Fit, Slow]];
        for nodes in needed.into_iter().chain([[Slow, Recovering, Slow], [Recovering, Fit, Fit]]) {
            assert!(successors_of_first(&nodes).is_empty(), "{nodes:?}");
        }
    }

    fn voters() -> impl Strategy<Value = Vec<Voter>> {
        let node = prop::sample::select(vec![Fit, Fit, Recovering, Unsteady, Slow, PartlyUnreachable, DiskFull, Down]);
        let replica = prop::sample::select(vec![Fit, Fit, OldRecordsUnreadable, KeyMissing]);
        let voter = |(id, (node, replica, is_disk))| Voter {
            id: NodeId(id),
            node,
            replica,
            has_slow_disk: is_disk && node == Slow,
        };
        prop::collection::vec((node, replica, any::<bool>()), 1..6)
            .prop_map(move |voters| (0..).zip(voters).map(voter).collect())
    }

    proptest! {
        #[test]
        fn handovers_and_balancing_together_come_to_rest(voters in voters(), preferred: prop::sample::Index) {
            let preferred = *preferred.get(&voters);
            let next = |leader: &Voter| match successors(*leader, &voters).first() {
                Some(successor) => Some(voters[successor.0 as usize]),
                None => (*leader != preferred && may_balance(*leader, preferred)).then_some(preferred),
            };
            let leaders = Vec::from_iter(std::iter::successors(Some(voters[0]), next).take(10));
            prop_assert!(leaders.len() <= 3, "{:?}", leaders);
            prop_assert!(leaders.is_sorted_by(|earlier, later| later.fitness() <= earlier.fitness()));
        }
    }
}
