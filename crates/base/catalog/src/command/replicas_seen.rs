//! What the controller reports to the event log about missing replicas.

use serde::{Deserialize, Serialize};
use thalweg_types::NodeId;

/// Whether the replicas on one node, or the replicas that have no node, are present.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplicasSeen {
    /// The node; `None` for replicas that streams want although there are too few nodes.
    pub node: Option<NodeId>,
    /// Number of shards that lack this replica; 0 if all have it again.
    pub missing: u32,
    /// Whether the node is out of contact. Otherwise its replicas have not caught up yet.
    pub silent: bool,
    /// Replicas that are wanted, of the affected shard with the fewest present ones. `None` in logs of versions that
    /// did not count them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub wanted: Option<u32>,
    /// Those of them that are present.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub present: Option<u32>,
}
