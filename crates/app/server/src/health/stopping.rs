//! Whether this node may stop without costing a shard or the controller its quorum.
//!
//! Holds: nodes that are all told to stop do not wait for each other, so a broken cluster can still be shut down.

use std::time::Duration;

use thalweg_controller::{Dependents, Problems, Severity, Topic};
use tokio::time::sleep;

use super::checks::Checks;

/// Kubernetes takes a pod out of its services while it ends it. Until that has happened, the node must serve as before.
const LEAVING_TIME: Duration = Duration::from_secs(3);
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
const DELAYED: &str = "delaying the stop of this node, because a quorum depends on it. Repair or replace the nodes whose \
                       replicas are missing or faulty";

/// Why this node must not stop now.
pub(crate) fn refusal(Dependents { shards, lacking }: &Dependents) -> String {
    let nodes = Vec::from_iter(lacking.iter().map(|node| format!("node {node}"))).join(", ");
    format!(
        "not stoppable: {shards} Raft groups have no quorum without this node, because their replicas on {nodes} cannot \
         take over; see `thalweg status`"
    )
}

/// Returns when a deployment tool may stop this node.
pub(crate) async fn hold(checks: &Checks) {
    let notice = Notice(checks.problem_list());
    while let Some(dependents) = checks.dependents() {
        notice.0.set_with_severity(Topic::DelayedStop, Some((Severity::Warning, DELAYED.to_owned())));
        if checks.are_others_leaving(&dependents.lacking) {
            break;
        }
        sleep(CHECK_INTERVAL).await;
    }
    // The other waiting nodes see the notice meanwhile.
    sleep(LEAVING_TIME).await;
}

/// Withdraws the warning, also if the caller stops waiting.
struct Notice(Problems);

impl Drop for Notice {
    fn drop(&mut self) {
        self.0.set(Topic::DelayedStop, None);
    }
}
