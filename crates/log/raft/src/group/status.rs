//! What a node knows of a group, for the code that routes requests, places replicas and monitors.

use std::collections::BTreeSet;

use openraft::ServerState;
use openraft::metrics::RaftServerMetrics;
use thalweg_types::NodeId;

use crate::adapter::codec::TypeConfig;

/// A group as one of its replicas sees it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct GroupStatus {
    /// The leader that has sent this replica something since it was opened, or this replica itself.
    pub leader: Option<NodeId>,
    /// The Raft term that this replica knows.
    pub term: u64,
    /// Whether this node leads and has applied the first entry of its own term. Its state then contains
    /// every acknowledged command, so that it may decide about new ones.
    pub leading: bool,
    /// The voters, of which a majority commits. During a change of voters, and until that change is
    /// committed, these are the voters of both configurations, because the group may still need those
    /// that are being removed.
    pub voters: BTreeSet<NodeId>,
    /// Whether this replica is a voter, or does not know yet that its removal is committed. The other voters may lack
    /// the entry that removes it. They then need its vote, which it refuses to their shorter logs, so it has to
    /// campaign itself. Its own vote does not count in that election, and it hands over once the entry is committed.
    pub may_campaign: bool,
    /// Nodes that receive entries and do not vote.
    pub learners: BTreeSet<NodeId>,
    /// Whether this replica is fenced, because it lost acknowledged entries, or needs an entry that is
    /// damaged here.
    pub fenced: bool,
}

impl GroupStatus {
    /// `contact_term` is the newest term whose leader has sent something since the replica was opened.
    /// Without it, the leader that openraft names may stem from a vote before a restart, and may not lead
    /// any more.
    pub(crate) fn new(
        metrics: &RaftServerMetrics<TypeConfig>,
        contact_term: u64,
        applied_term: u64,
        fenced: bool,
    ) -> GroupStatus {
        let members = metrics.membership_config.membership();
        // A follower learns late which membership is committed, so its knowledge does not show which
        // nodes vote.
        let committed =
            (metrics.state == ServerState::Leader).then(|| metrics.committed_membership_config.membership());
        let leads = metrics.state == ServerState::Leader;
        let term = metrics.vote.leader_id.term;
        let has_contact = contact_term == term && metrics.current_leader != Some(metrics.id);
        let leader = metrics.current_leader.filter(|_| leads || has_contact).map(NodeId);
        let mut present_or_leaving = members.voter_ids().chain(metrics.committed_membership_config.voter_ids());
        GroupStatus {
            leader,
            term,
            leading: leads && !fenced && applied_term == term,
            voters: members.voter_ids().chain(committed.into_iter().flat_map(|c| c.voter_ids())).map(NodeId).collect(),
            may_campaign: present_or_leaving.any(|voter| voter == metrics.id),
            learners: members.non_write_voter_ids().map(NodeId).collect(),
            fenced,
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use openraft::Membership;

    use super::*;
    use crate::adapter::codec::{StoredMembers, Vote, log_id};

    fn stored(index: u64, configs: &[&[u64]]) -> Arc<StoredMembers> {
        let configs: Vec<BTreeSet<u64>> = configs.iter().map(|ids| ids.iter().copied().collect()).collect();
        let nodes: std::collections::BTreeMap<u64, ()> = configs.iter().flatten().map(|id| (*id, ())).collect();
        Arc::new(StoredMembers::new(Some(log_id(3, index)), Membership::new(configs, nodes).unwrap()))
    }

    /// If the old voters were released earlier, they could not vote for the change, and there might be no
    /// majority without them.
    #[test]
    fn a_removed_voter_stays_one_until_its_removal_is_committed() {
        let (joint, new) = (stored(8, &[&[1, 2], &[3, 4]]), stored(9, &[&[3, 4]]));
        let mut metrics = RaftServerMetrics::<TypeConfig> {
            id: 1,
            vote: Vote::new_committed(3, 1),
            state: ServerState::Leader,
            current_leader: Some(1),
            last_leader_contact: None,
            membership_config: new.clone(),
            committed_membership_config: joint,
        };
        let voters = |metrics: &_| GroupStatus::new(metrics, 3, 3, false).voters;
        assert_eq!(voters(&metrics), [1, 2, 3, 4].map(NodeId).into());
        metrics.committed_membership_config = new;
        assert_eq!(voters(&metrics), [3, 4].map(NodeId).into());
    }
}
