//! Whether this node may stop without costing a shard or the controller its quorum.
//!
//! Holds: a rollout waits for unready nodes by itself, so a stop is held up only by nodes that run and cannot serve their
//! replicas. Nodes that stop together therefore never wait for each other.

use std::time::Duration;

use thalweg_controller::Dependents;
use thalweg_types::NodeId;
use tokio::time::sleep;

use super::checks::Checks;

/// Kubernetes takes a pod out of its services while it ends it. Until that has happened, the node must serve as before.
const LEAVING_TIME: Duration = Duration::from_secs(3);
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Why this node must not stop now.
pub(crate) fn refusal(Dependents { shards, lacking }: &Dependents) -> String {
    let nodes = Vec::from_iter(lacking.iter().map(|node| format!("node {node}"))).join(", ");
    format!(
        "not stoppable: {shards} Raft groups have no quorum without this node, because their replicas on {nodes} cannot \
         take over; see `thalweg status`"
    )
}

/// Returns when a deployment tool may stop this node. Once the wait has begun, it lasts until no quorum depends on this
/// node, also if the faulty node is restarted meanwhile.
pub(crate) async fn hold(checks: &Checks) {
    let is_running = |node: &NodeId| checks.is_running(*node);
    if let Some(dependents) = checks.dependents().filter(|dependents| dependents.lacking.iter().any(is_running)) {
        tracing::warn!(why = refusal(&dependents), "delaying the stop of this node");
        while checks.dependents().is_some() {
            sleep(CHECK_INTERVAL).await;
        }
    }
    sleep(LEAVING_TIME).await;
}
