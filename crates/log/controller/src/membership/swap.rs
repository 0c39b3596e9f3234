//! Notices that the data directory of this node was swapped with that of another one.
//!
//! The controller's leader gives such nodes their new addresses (`relocation`). Until then they say what has happened,
//! because the swap may leave the controller without a leader.

use std::sync::Arc;
use std::time::Duration;

use thalweg_proto::peer::IdentifyRequest;
use tokio::time::{sleep, timeout};

use super::place::{self, Place};
use crate::Problems;
use crate::node::Node;

/// Time between two questions, and the time for an answer.
const ASK_INTERVAL: Duration = Duration::from_secs(1);

/// Keeps the problem up to date until the cluster has accepted the address of this node.
pub(crate) async fn watch(node: Arc<Node>, problems: Problems) {
    while node.place() == Place::Moved {
        problems.set("swap", find(&node).await);
        sleep(ASK_INTERVAL).await;
    }
    problems.set("swap", None);
}

/// A text for operators, if another node of this cluster answers at the former address of this one.
async fn find(node: &Node) -> Option<String> {
    let identity = node.keeper.get();
    let home = place::home(&identity)?;
    let mut peer = node.dialer.peer(home).ok()?;
    let answer = timeout(ASK_INTERVAL, peer.identify(IdentifyRequest {})).await.ok()?.ok()?.into_inner();
    let (me, other) = (node.id().0, answer.node_id);
    (answer.cluster_id == node.keeper.cluster_id() && other != me).then(|| {
        format!(
            "the data directories or addresses of nodes {me} and {other} are swapped: node {other} answers at {home}, where \
             node {me} was. If the nodes do not become ready, stop both and swap them back"
        )
    })
}
