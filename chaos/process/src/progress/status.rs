//! What `status` reports, and which nodes it blames.

use std::collections::BTreeSet;

use anyhow::Context;
use serde_json::Value;
use thalweg_client::NodeId;

use crate::cluster::Cluster;

/// The problems and warnings that `status` reports through a node.
pub(super) async fn problems(cluster: &Cluster, via: NodeId) -> anyhow::Result<Vec<String>> {
    let output = cluster.command(via, "status -o json").await?;
    let failed = || format!("`status` failed: {}", String::from_utf8_lossy(&output.stderr).trim());
    let mut status: Value = serde_json::from_slice(&output.stdout).with_context(failed)?;
    let lists = ["problems", "warnings"].map(|field| status[field].take());
    Ok(serde_json::from_value::<Vec<Vec<String>>>(lists.into()).with_context(failed)?.concat())
}

/// The nodes that a problem mentions, as in "node 1" or "nodes 2, 3 and 4".
pub(super) fn named_nodes(problem: &str) -> BTreeSet<NodeId> {
    let lists = problem.to_lowercase().replace("nodes ", "node ");
    let words = lists.split("node ").skip(1).flat_map(|list| {
        let words = list.split(' ').filter(|word| *word != "and");
        words.map_while(|word| word.trim_end_matches(|c: char| c.is_ascii_punctuation()).parse().ok())
    });
    words.map(NodeId).collect()
}

/// Whether a problem is attributed to a healthy node, without a reference to a faulty one.
pub(super) fn blames_healthy_node(problem: &str, faulty: &BTreeSet<NodeId>) -> bool {
    problem.starts_with("node") && named_nodes(problem).is_disjoint(faulty)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_healthy_node_may_only_report_a_faulty_one() {
        let blames = |problem| blames_healthy_node(problem, &BTreeSet::from([NodeId(3)]));
        assert!(blames("node 1: the disk is slow in 3 shards"));
        assert!(blames("node 2 is out of contact"));
        assert!(!blames("node 3: the disk is slow"));
        assert!(!blames("node 1: the links to nodes 2, 4 and 3 are broken"));
        assert!(!blames("replicas are missing in 2 shards"));
    }
}
