//! A disk that stays stalled. Its node must hold rollouts, and must then be replaced like a dead one.

use std::collections::BTreeSet;
use std::time::Duration;

use futures::future::join_all;
use rand::rngs::StdRng;
use thalweg_client::{NodeId, NodeState};

use super::arena::{Arena, FaultOutcome, Hold, NO_NODE, named, wait_until};
use crate::node;

/// Maximum time until the peers know of the stall. `node_dead_after` must be longer.
const NOTICED_WITHIN: Duration = Duration::from_secs(15);
/// Maximum time until all nodes of a healthy cluster may be stopped.
const HEALTHY_WITHIN: Duration = Duration::from_secs(30);

/// Stalls a disk until its replicas are rebuilt, which may take `lasts`. The cluster needs a spare node.
pub(super) async fn happen(arena: &Arena, lasts: Duration, random: &mut StdRng) -> anyhow::Result<FaultOutcome> {
    let Some(_catalog) = arena.try_hold(Hold::Catalog) else {
        return Ok(FaultOutcome::NotNow("the catalog is being changed"));
    };
    let Some(stalled) = arena.any_node(random, |_| true) else { return Ok(NO_NODE) };
    let id = stalled.id();
    let all = BTreeSet::from_iter(arena.cluster.active());
    expect_stoppable(arena, &all, 200, HEALTHY_WITHIN).await;
    let view = arena.view();
    let shared = view.open_shards().filter(|shard| shard.replicas.contains(&id));
    let peers = shared.flat_map(|shard| shard.replicas.iter().copied()).filter(|peer| *peer != id).collect();

    stalled.disk().freeze().await?;
    expect_stoppable(arena, &peers, 503, NOTICED_WITHIN).await;
    for node in &all {
        if !node::is_ready(*node).await {
            arena.recorder.violation(format!("node {node} is not ready while the disk of node {id} is stalled"));
        }
    }
    let what = format!("node {id} is marked dead, and its replicas are rebuilt");
    let replaced = wait_until(lasts, &what, || is_replaced(arena, id)).await;
    stalled.disk().thaw().await?;
    replaced?;

    expect_stoppable(arena, &all, 200, HEALTHY_WITHIN).await;
    Ok(FaultOutcome::Happened(named(&[id])))
}

async fn expect_stoppable(arena: &Arena, nodes: &BTreeSet<NodeId>, status: u16, within: Duration) {
    let answers = || join_all(nodes.iter().map(|id| node::get(*id, "/stoppable")));
    let agree = || async { answers().await.iter().all(|answer| answer.as_ref().is_some_and(|it| it.0 == status)) };
    let what = format!("`/stoppable` returns {status} on {}", named(&Vec::from_iter(nodes.iter().copied())));
    if let Err(error) = wait_until(within, &what, agree).await {
        let answers = answers().await;
        arena.recorder.violation(format!("{error}: {answers:?}"));
    }
}

async fn is_replaced(arena: &Arena, id: NodeId) -> bool {
    let Ok(cluster) = arena.client.cluster().describe().await else { return false };
    let is_dead = cluster.nodes.iter().any(|node| node.id == id && node.state == NodeState::Dead);
    is_dead && arena.view().open_shards().all(|shard| !shard.replicas.contains(&id) && shard.replicas.len() >= 3)
}
