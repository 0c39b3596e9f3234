//! The controller's leader compares the replicas of the catalog.
//!
//! Holds: only replicas of the leader's version are compared. A disagreement is not stored in the catalog, which is the
//! state in doubt: each new leader compares at once, and finds it again.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use thalweg_catalog::{Catalog, FeatureLevel};
use thalweg_proto::v1::{Disagreement, ReplicaComparison};
use thalweg_raft::{Comparison, Group, RaftGroups};
use thalweg_shard::agreement::Dispute;
use thalweg_types::{GroupId, NodeId};
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

use super::to_disagreement;
use crate::core::Core;

const LEADER_POLL: Duration = Duration::from_secs(1);
const INTERVAL: Duration = Duration::from_secs(300);
/// While the replicas disagree, or one could not be compared.
const RETRY_INTERVAL: Duration = Duration::from_secs(5);

/// Compares the catalog's replicas while this node leads the controller. Cheap to clone.
#[derive(Clone)]
pub(crate) struct CatalogComparer {
    node: NodeId,
    groups: RaftGroups,
    catalog: watch::Receiver<Arc<Catalog>>,
    disagreement: Arc<Mutex<Option<Disagreement>>>,
}

impl CatalogComparer {
    pub(super) fn new(core: &Core) -> CatalogComparer {
        CatalogComparer {
            node: core.id(),
            groups: core.groups().clone(),
            catalog: core.controller().catalog(),
            disagreement: Arc::default(),
        }
    }

    fn led_group(&self) -> Option<Group> {
        self.groups.get(GroupId::CONTROLLER).filter(|group| group.status().borrow().leading)
    }

    /// What this node has found, if it leads the controller.
    pub(super) fn disagreement(&self) -> Option<Disagreement> {
        self.led_group().and_then(|_| self.disagreement.lock().clone())
    }

    /// Compares now. `None` if this node does not lead the controller, or the cluster is below feature level 7.
    pub(super) async fn compare(&self) -> Option<ReplicaComparison> {
        let group = self.led_group().filter(|_| self.catalog.borrow().feature_level() >= FeatureLevel::AGREEMENT)?;
        let voters = BTreeSet::from_iter(group.status().borrow().voters.iter().copied());
        let compared = group.compare(&voters).await;
        let mut known = self.disagreement.lock();
        let outcome = match compared {
            Ok(comparison) => judge(comparison, self.node, known.take()),
            Err(error) => {
                ReplicaComparison { disagreement: known.take(), error: error.to_string(), ..Default::default() }
            }
        };
        known.clone_from(&outcome.disagreement);
        Some(outcome)
    }

    /// Compares whenever this node is elected, and regularly from then on.
    pub(crate) async fn run(self) {
        let mut compared_term = None;
        let mut due = Instant::now();
        loop {
            sleep(LEADER_POLL).await;
            let term = self.led_group().map(|group| group.status().borrow().term);
            if term != compared_term {
                // The disagreement may have ended under another leader.
                *self.disagreement.lock() = None;
                compared_term = term;
            } else if Instant::now() < due {
                continue;
            }
            let do_all_agree = self.compare().await == Some(ReplicaComparison::default());
            due = Instant::now() + if do_all_agree { INTERVAL } else { RETRY_INTERVAL };
        }
    }
}

/// The outcome of a comparison by `leader`. A known disagreement stays while one of its nodes cannot be compared.
fn judge(mut comparison: Comparison, leader: NodeId, known: Option<Disagreement>) -> ReplicaComparison {
    let own = comparison.digests.get(&leader).cloned().unwrap_or_default();
    let mut uncompared = comparison.unanswered.clone();
    uncompared.extend(comparison.digests.iter().filter(|(_, it)| !it.keys().eq(own.keys())).map(|(node, _)| *node));
    comparison.digests.retain(|node, _| !uncompared.contains(node));
    let is_uncompared = |node: &u64| uncompared.contains(&NodeId(*node));
    let known = known.filter(|known| known.sides.iter().flat_map(|side| &side.node_ids).any(is_uncompared));
    let found = Dispute::of(&comparison);
    ReplicaComparison {
        disagreement: if found.parts.is_empty() { known } else { Some(to_disagreement(found)) },
        uncompared_node_ids: uncompared.iter().map(|node| node.0).collect(),
        error: String::new(),
    }
}

#[cfg(test)]
mod tests {
    use thalweg_raft::Digest;

    use super::*;

    /// Node 1 leads. A node without a part does not answer.
    fn judged(parts: &[Option<(&str, u64)>], known: Option<Disagreement>) -> ReplicaComparison {
        let mut comparison = Comparison::default();
        for (node, part) in (1..).map(NodeId).zip(parts) {
            match part {
                Some((name, hash)) => drop(comparison.digests.insert(node, Digest::from([((*name).into(), *hash)]))),
                None => drop(comparison.unanswered.insert(node)),
            }
        }
        judge(comparison, NodeId(1), known)
    }

    #[test]
    fn a_replica_of_another_version_neither_agrees_nor_disagrees() {
        let outcome = judged(&[Some(("new", 1)), Some(("old", 2)), Some(("old", 3))], None);
        assert_eq!((outcome.disagreement, outcome.uncompared_node_ids), (None, vec![2, 3]));
    }

    #[test]
    fn a_disagreement_ends_only_when_the_dissenter_has_agreed_or_left() {
        let [one, other] = [1, 2].map(|hash| Some(("catalog", hash)));
        let known = judged(&[one, one, other], None).disagreement;
        let sides = known.iter().flat_map(|known| &known.sides).map(|side| side.node_ids.clone());
        assert_eq!(Vec::from_iter(sides), [vec![1, 2], vec![3]]);
        assert_eq!(judged(&[one, one, None], known.clone()).disagreement, known);
        assert_eq!(judged(&[one, one, one], known.clone()), ReplicaComparison::default());
        assert_eq!(judged(&[one, one], known), ReplicaComparison::default());
    }
}
