//! Notices that the cluster was recovered while this node kept running.
//!
//! A node asks the others if it has no controller, and also if it and another node have refused each other. Excluded nodes
//! that were only frozen or cut off can have a leader among themselves, so a refusal is their only sign.

use std::time::Duration;

use tokio::time::{Instant, sleep};

use crate::membership::{Refused, recovery};
use crate::node::Node;

const CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// How long the controller is out of contact before the node asks, and how long it then waits to ask again.
const LEADERLESS_WAIT: Duration = Duration::from_secs(10);
/// The least time between two questions. A wrong address can cause refusals for as long as it is configured.
const ASK_INTERVAL: Duration = Duration::from_secs(2);

/// Returns once this node restarts to follow the recovered cluster, or is excluded from it.
pub(super) async fn until_recovered(node: &Node, cluster_id: &str) -> Result<(), Refused> {
    let (mut quiet_since, mut refusals) = (Instant::now(), node.groups.peer_refusals());
    loop {
        sleep(CHECK_INTERVAL).await;
        if node.image.borrow().has_controller_quorum() {
            quiet_since = Instant::now();
        }
        if node.groups.peer_refusals() == refusals && quiet_since.elapsed() < LEADERLESS_WAIT {
            continue;
        }
        (quiet_since, refusals) = (Instant::now(), node.groups.peer_refusals());
        if recovery::follow(node, cluster_id).await? {
            return Ok(());
        }
        sleep(ASK_INTERVAL).await;
    }
}
