//! Shows and controls balancing through any node. Only the controller's leader knows the disks and the moves.

use std::collections::BTreeSet;
use std::time::Duration;

use thalweg_catalog::{Catalog, CatalogOperation, Edit, MovementPatch};
use thalweg_proto::errors::{Reason, WireError, is_unknown_method, not_upgraded};
use thalweg_proto::peer::ReadBalancingRequest;
use thalweg_proto::v1::{DescribeBalancingResponse, MoveObstacle, UpdateBalancingRequest};
use thalweg_types::{NodeId, UnixMillis};

use super::cluster::ClusterApi;
use super::forward::{find_leader, must_be_member};
use crate::leader::placement::Snapshot;
use crate::leader::propose::Proposer;

/// How long the leader has to answer. The client repeats the request.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(2);
/// With a lower rate, a replica would receive nothing for minutes.
const CATCH_UP_BYTES_PER_S_MIN: u64 = 100_000;
/// A pause that was forgotten must not leave shards without a spare replica for good.
const REPAIR_PAUSE_MS_MAX: u64 = 7 * 86_400_000;

/// `None` unless this node leads the controller.
pub(super) fn describe_as_leader(proposer: &Proposer) -> Option<DescribeBalancingResponse> {
    let node = &proposer.node;
    let mut voters = node.replica.led_group()?.status().borrow().voters.clone();
    // A leader that removes itself is needed until it has stepped down.
    voters.insert(node.id());
    let catalog = node.replica.applied.borrow().clone();
    let fitness = |id, group| node.groups.fitness(id, group);
    let view = proposer.hub.view();
    let snapshot = Snapshot::new(&catalog, &view, &fitness).pausing_repairs(node.now());
    let mut description = snapshot.describe(&proposer.placement_status);
    description.obstacles.extend(remaining_votes(&catalog, &voters));
    Some(description)
}

/// The drained nodes that are still among the `voters` of the controller's group. The catalog names the new voters before
/// these have caught up, and until then the group may need the former ones for its majority.
fn remaining_votes(catalog: &Catalog, voters: &BTreeSet<NodeId>) -> Vec<MoveObstacle> {
    let drained = catalog.nodes().filter(|node| voters.contains(&node.id) && catalog.is_drained(node));
    let obstacle = |node: NodeId| MoveObstacle {
        node_id: Some(node.0),
        text: format!("node {node} votes in the controller until its successor has caught up. Keep all nodes running"),
    };
    drained.map(|node| obstacle(node.id)).collect()
}

impl ClusterApi {
    pub(super) async fn balancing(&self) -> Result<DescribeBalancingResponse, WireError> {
        let mut description = self.balancing_of_leader().await?;
        let image = self.node().image.borrow().clone();
        let obstacle = |(node, text): (NodeId, String)| MoveObstacle {
            node_id: Some(node.0),
            text: format!("node {node}: {text}"),
        };
        description.obstacles.extend(image.lost_majorities(&self.node().reached()).into_iter().map(obstacle));
        Ok(description)
    }

    async fn balancing_of_leader(&self) -> Result<DescribeBalancingResponse, WireError> {
        must_be_member(&self.mutator.forwarder.membership)?;
        if let Some(description) = describe_as_leader(&self.mutator.forwarder.proposer) {
            return Ok(description);
        }
        let unavailable =
            |why: &str| WireError::new(Reason::Unavailable, format!("cannot query the controller: {why}"));
        let address = find_leader(self.node()).await.ok_or_else(|| unavailable("it has no leader"))?;
        let mut peer = self.node().dialer.peer(&address).map_err(|error| unavailable(&error.to_string()))?;
        match tokio::time::timeout(ANSWER_TIMEOUT, peer.read_balancing(ReadBalancingRequest {})).await {
            Ok(Ok(answer)) => thalweg_proto::decode(&answer.into_inner().description),
            Ok(Err(status)) if is_unknown_method(&status) => Err(not_upgraded(Reason::InUse, "reports on balancing")),
            Ok(Err(status)) => Err(unavailable(status.message())),
            Err(_) => Err(unavailable("its leader does not respond")),
        }
    }

    pub(super) async fn change_balancing(&self, request: UpdateBalancingRequest) -> Result<(), WireError> {
        let catch_up_bytes_per_s = match request.catch_up_bytes_per_s {
            None => Edit::Keep,
            Some(0) => Edit::Clear,
            Some(rate @ CATCH_UP_BYTES_PER_S_MIN..) => Edit::Set(rate),
            Some(rate) => {
                let text = format!(
                    "a catch-up rate of {rate} bytes per second is below the minimum of {CATCH_UP_BYTES_PER_S_MIN}"
                );
                return Err(WireError::new(Reason::InvalidArgument, text));
            }
        };
        let repairs_paused_until = match request.pause_repairs_ms {
            None => Edit::Keep,
            Some(0) => Edit::Clear,
            Some(ms @ ..=REPAIR_PAUSE_MS_MAX) => Edit::Set(UnixMillis(self.node().now().0 + ms)),
            Some(_) => {
                let text = "repairs can be paused for at most 7 days: repeat the pause if the outage lasts longer";
                return Err(WireError::new(Reason::InvalidArgument, text));
            }
        };
        let patch = MovementPatch { balancing_paused: request.paused, catch_up_bytes_per_s, repairs_paused_until };
        self.mutator.mutate(CatalogOperation::UpdateMovement(patch), self.mutator.deadline()).await.map(drop)
    }
}

#[cfg(test)]
mod tests {
    use thalweg_catalog::{Command, NodeChange};

    use super::*;
    use crate::testing::{NOW, cluster};

    #[test]
    fn a_drain_is_not_complete_while_the_group_of_the_controller_counts_the_node() {
        let mut catalog = cluster(4);
        catalog.apply(&Command::ChangeNode { node: NodeId(3), change: NodeChange::Drain, now: NOW }).unwrap();
        catalog.apply(&Command::SetControllerVoters { voters: [1, 2, 4].map(NodeId).into() }).unwrap();
        let remaining = |voters: &[u64]| -> Vec<u64> {
            let obstacles = remaining_votes(&catalog, &voters.iter().copied().map(NodeId).collect());
            obstacles.iter().filter_map(|obstacle| obstacle.node_id).collect()
        };
        assert_eq!(remaining(&[1, 2, 3]), [3]);
        assert_eq!(remaining(&[1, 2, 3, 4]), [3]);
        assert_eq!(remaining(&[1, 2, 4]), [0; 0]);
    }
}
