//! What the leader of a shard has to do for the catalog: a pure decision, and an effect for each duty.

use std::collections::BTreeSet;
use std::sync::Arc;

use thalweg_catalog::{ReplicaSpec, ReshardId};
use thalweg_raft::GroupStatus;
use thalweg_types::NodeId;
use tokio::sync::Semaphore;

use crate::replica::Replica;
use crate::replica::placement::{self, Placed};

/// Something a leader has to do.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum LeaderDuty {
    /// Make these the voters, by this placement and in this term.
    Voters { placed: Placed, voters: BTreeSet<NodeId> },
    /// Seal the log for this reshard.
    Seal(u64),
    /// Commit the fence of this key epoch.
    FenceKey(u64),
    /// Hand leadership to the preferred node.
    HandOver(NodeId),
}

/// Duties without their arguments: one of each kind runs at a time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum DutyKind {
    Voters,
    Seal,
    FenceKey,
    HandOver,
}

impl LeaderDuty {
    pub(super) fn kind(&self) -> DutyKind {
        match self {
            LeaderDuty::Voters { .. } => DutyKind::Voters,
            LeaderDuty::Seal(_) => DutyKind::Seal,
            LeaderDuty::FenceKey(_) => DutyKind::FenceKey,
            LeaderDuty::HandOver(_) => DutyKind::HandOver,
        }
    }
}

/// What the replica itself knows to be done already.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Completed {
    /// Whether the log is sealed.
    pub(super) sealed: bool,
    /// The newest key epoch in the log.
    pub(super) key_epoch: u64,
    /// The newest placement in the log.
    pub(super) placement: u64,
    /// The placement that it has carried out, as a leader.
    pub(super) placed: Option<Placed>,
}

/// What the replica on node `me` has to do at present.
pub(super) fn due(me: NodeId, status: &GroupStatus, spec: &ReplicaSpec, completed: Completed) -> Vec<LeaderDuty> {
    let mut duties = Vec::new();
    if !status.leading {
        return duties;
    }
    if let Some(ReshardId(reshard)) = spec.seal.filter(|_| !completed.sealed) {
        duties.push(LeaderDuty::Seal(reshard));
    }
    if spec.key_epoch > completed.key_epoch && !completed.sealed {
        duties.push(LeaderDuty::FenceKey(spec.key_epoch));
    }
    let placed = Placed { placement: spec.placement, term: status.term };
    let voters: BTreeSet<NodeId> = spec.replicas.iter().copied().collect();
    let voters_match = status.voters == voters && status.learners.is_empty();
    let settled = voters_match && (spec.settled || completed.placed == Some(placed));
    let may_follow = placement::may_follow(spec.placement, completed.placement);
    if !settled && may_follow && !voters.is_empty() {
        duties.push(LeaderDuty::Voters { placed, voters });
    }
    // After a handover in the middle of a change of voters, the next leader would have to start the
    // change again.
    let preferred = spec.preferred_leader.filter(|node| settled && *node != me && status.voters.contains(node));
    duties.extend(preferred.map(LeaderDuty::HandOver));
    duties
}

/// Performs a duty. After an error, the supervisor tries it again.
pub(super) async fn perform(replica: Arc<Replica>, duty: LeaderDuty, changes: Arc<Semaphore>) -> Result<(), String> {
    match duty {
        LeaderDuty::Seal(reshard) => replica.seal(reshard).await.map_err(|error| error.to_string()),
        LeaderDuty::FenceKey(epoch) => replica.fence_key(epoch).await.map_err(|error| error.to_string()),
        LeaderDuty::Voters { placed, voters } => {
            let _slot = changes.acquire_owned().await;
            placement::apply_placement(&replica, placed, voters).await
        }
        LeaderDuty::HandOver(to) => {
            if !replica.group().may_balance_to(to) {
                return Err(format!("node {to} is not fit to lead"));
            }
            let _slot = changes.acquire_owned().await;
            replica.group().transfer_leader(to).await.map_err(|error| error.to_string())
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::spec;

    fn nodes(ids: &[u64]) -> BTreeSet<NodeId> {
        ids.iter().copied().map(NodeId).collect()
    }

    fn leading(voters: &[u64]) -> GroupStatus {
        GroupStatus { leading: true, term: 4, voters: nodes(voters), ..GroupStatus::default() }
    }

    fn voters(placement: u64, ids: &[u64]) -> LeaderDuty {
        LeaderDuty::Voters { placed: Placed { placement, term: 4 }, voters: nodes(ids) }
    }

    #[test]
    fn only_the_leader_has_duties() {
        let spec = ReplicaSpec { seal: Some(ReshardId(1)), ..spec(1) };
        assert_eq!(due(NodeId(1), &GroupStatus::default(), &spec, Completed::default()), vec![]);
    }

    #[test]
    fn a_shard_is_sealed_once() {
        let spec = ReplicaSpec { seal: Some(ReshardId(9)), ..spec(1) };
        assert_eq!(due(NodeId(1), &leading(&[1]), &spec, Completed::default()), vec![LeaderDuty::Seal(9)]);
        assert_eq!(due(NodeId(1), &leading(&[1]), &spec, Completed { sealed: true, ..Completed::default() }), vec![]);
    }

    #[test]
    fn leadership_is_handed_over_only_after_the_voters_are_settled() {
        let spec = ReplicaSpec {
            replicas: vec![NodeId(1), NodeId(2)],
            preferred_leader: Some(NodeId(2)),
            placement: 7,
            ..spec(1)
        };
        let due = |me, voters: &[u64]| due(NodeId(me), &leading(voters), &spec, Completed::default());
        assert_eq!(due(1, &[1, 2, 3]), vec![voters(7, &[1, 2])]);
        assert_eq!(due(1, &[1, 2]), vec![LeaderDuty::HandOver(NodeId(2))]);
        assert_eq!(due(2, &[1, 2]), vec![]);
    }

    #[test]
    fn a_leader_carries_out_a_placement_that_is_not_settled_even_if_the_voters_are_right() {
        let spec = ReplicaSpec { replicas: vec![NodeId(1), NodeId(2)], placement: 7, settled: false, ..spec(1) };
        let due = |placed| due(NodeId(1), &leading(&[1, 2]), &spec, Completed { placed, ..Completed::default() });
        assert_eq!(due(None), vec![voters(7, &[1, 2])]);
        assert_eq!(due(Some(Placed { placement: 7, term: 3 })), vec![voters(7, &[1, 2])], "another term's");
        assert_eq!(due(Some(Placed { placement: 7, term: 4 })), vec![]);
    }

    #[test]
    fn a_placement_older_than_the_newest_in_the_log_is_not_followed() {
        let spec = ReplicaSpec { replicas: [1, 2, 3].map(NodeId).into(), placement: 7, ..spec(1) };
        let due =
            |placement| due(NodeId(1), &leading(&[1, 3, 5]), &spec, Completed { placement, ..Completed::default() });
        assert_eq!(due(7), vec![voters(7, &[1, 2, 3])]);
        assert_eq!(due(8), vec![]);
    }
}
