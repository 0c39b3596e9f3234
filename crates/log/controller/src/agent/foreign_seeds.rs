//! Notices that the seeds of this node belong to another cluster.
//!
//! A node that was first started without seeds, or with others, has a cluster of its own and keeps it. Seeds that are
//! set later do not change that, although their operator expects the node to join them.

use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use crate::membership::Membership;
use crate::membership::bootstrap::ask;
use crate::node::Node;
use crate::{Problems, Topic};

/// The pause between two checks, until every seed has answered as a node of this cluster.
const CHECK_INTERVAL: Duration = Duration::from_secs(30);
/// A seed that does not answer within this time is asked again at the next check.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(2);

/// What a seed has answered.
#[derive(Clone, Debug, PartialEq, Eq)]
enum SeedCluster {
    /// Nothing, or that it has no cluster yet.
    Unknown,
    Ours,
    Other(String),
}

/// Looks until every seed has answered as a node of this cluster.
pub(crate) async fn run(node: Arc<Node>, mut membership: watch::Receiver<Membership>, problems: Problems) {
    if membership.wait_for(|now| *now == Membership::Joined).await.is_err() {
        return;
    }
    loop {
        let own = &node.options.advertised.peer_address;
        let seeds = node.options.seeds.iter().filter(|seed| *seed != own);
        let clusters = join_all(seeds.map(async |seed| (seed.as_str(), cluster_of(&node, seed).await))).await;
        let mine = node.keeper.cluster_id();
        problems.set(Topic::Seeds, problem(&mine, &clusters));
        if clusters.iter().all(|(_, cluster)| *cluster == SeedCluster::Ours) {
            return;
        }
        sleep(CHECK_INTERVAL).await;
    }
}

async fn cluster_of(node: &Node, seed: &str) -> SeedCluster {
    let Ok(Ok(answer)) = timeout(ANSWER_TIMEOUT, ask(&node.dialer, seed)).await else { return SeedCluster::Unknown };
    let Some(theirs) = answer.cluster_id else { return SeedCluster::Unknown };
    let mine = node.keeper.get().cluster.map(|belonging| belonging.cluster_id);
    // A recovered cluster has another id than before, and the seed may not have followed it yet.
    let catalog = node.image.borrow().catalog.clone();
    let is_former = catalog.cluster().is_some_and(|cluster| cluster.former.iter().any(|former| former.id == theirs));
    if mine.as_ref() == Some(&theirs) || is_former { SeedCluster::Ours } else { SeedCluster::Other(theirs) }
}

fn problem(mine: &str, seeds: &[(&str, SeedCluster)]) -> Option<String> {
    let other = seeds.iter().find_map(|(seed, cluster)| match cluster {
        SeedCluster::Other(theirs) => Some((seed, theirs)),
        SeedCluster::Unknown | SeedCluster::Ours => None,
    });
    let (seed, theirs) = other?;
    Some(format!(
        "seed {seed} belongs to cluster {theirs}, but this node's data directory belongs to cluster {mine}, so the \
         node stays in that cluster. To join the seed's cluster, start the node with an empty data directory and a new \
         node id; existing streams are not moved. Otherwise, correct `seeds`"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_whose_seeds_have_another_cluster_says_so_and_what_to_do() {
        let theirs = || SeedCluster::Other("theirs".to_owned());
        assert_eq!(problem("ours", &[]), None);
        assert_eq!(problem("ours", &[("a:1", SeedCluster::Ours), ("b:1", SeedCluster::Unknown)]), None);
        let told = problem("ours", &[("a:1", SeedCluster::Unknown), ("b:1", theirs())]).unwrap();
        assert!(
            told.starts_with(
                "seed b:1 belongs to cluster theirs, but this node's data directory belongs to cluster ours"
            ),
            "{told}"
        );
        assert!(told.contains("empty data directory"), "{told}");
    }
}
