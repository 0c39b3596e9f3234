//! A cluster with five voters shrinks to three nodes with three voters, and then survives the loss of one node.

use std::time::Duration;

use anyhow::Context;
use thalweg_client::{NodeId, NodeState};
use tokio::time::{Instant, sleep};

use super::arena::{Arena, FaultOutcome, Hold, named, wait_until};
use super::operations::join;

const NODES_LEFT: usize = 3;
/// The size from which a cluster of three founders has five voters.
const NODES_GROWN: usize = 7;
/// Maximum duration of each step.
const STEP_TIMEOUT: Duration = Duration::from_secs(60);
const RETRY: Duration = Duration::from_secs(1);

/// Removes all nodes but the first three. A cluster of three nodes first grows to seven.
pub(super) async fn happen(arena: &Arena) -> anyhow::Result<FaultOutcome> {
    let Some(_catalog) = arena.try_hold(Hold::Catalog) else {
        return Ok(FaultOutcome::NotNow("the catalog is being changed"));
    };
    if arena.cluster.active().len() == NODES_LEFT {
        for _ in NODES_LEFT..NODES_GROWN {
            join(arena).await?;
        }
    }
    wait_voters(arena, 5).await?;
    let leaving = arena.cluster.active().split_off(NODES_LEFT);
    let ids: Vec<String> = leaving.iter().map(ToString::to_string).collect();
    arena.cluster.administer(&format!("admin drain --entirely {}", ids.join(" "))).await?;
    for id in &leaving {
        remove(arena, *id).await?;
    }
    wait_voters(arena, NODES_LEFT).await?;
    survive_loss(arena).await?;
    Ok(FaultOutcome::Happened(format!("without {}", named(&leaving))))
}

async fn wait_voters(arena: &Arena, count: usize) -> anyhow::Result<()> {
    let has_them = || async {
        let Ok(cluster) = arena.client.cluster().describe().await else { return false };
        let voters: Vec<_> = cluster.nodes.iter().filter(|node| node.controller_voter).collect();
        voters.len() == count && voters.iter().all(|node| node.state == NodeState::Active)
    };
    wait_until(STEP_TIMEOUT, &format!("the controller has {count} voters"), has_them).await
}

async fn remove(arena: &Arena, id: NodeId) -> anyhow::Result<()> {
    arena.cluster.retire(id);
    arena.cluster.node(id).lock().await.stop().await?;
    let deadline = Instant::now() + STEP_TIMEOUT;
    loop {
        match arena.cluster.administer(&format!("admin remove --yes {id}")).await {
            Err(_) if Instant::now() < deadline => sleep(RETRY).await,
            removed => return removed,
        }
    }
}

/// Kills a node. The controller must still change the catalog, and all shards must accept records.
async fn survive_loss(arena: &Arena) -> anyhow::Result<()> {
    // Commands use the first node.
    let mut lost = arena.cluster.node(arena.neighbour(NodeId(1))).lock_owned().await;
    lost.kill().await?;
    let works = async {
        arena.cluster.administer(&format!("stream create shrunk-{} --shards 1", arena.recorder.now())).await?;
        let before = arena.recorder.last_acked();
        let advance =
            || async { arena.recorder.last_acked().iter().all(|(shard, last)| before.get(shard) != Some(last)) };
        wait_until(STEP_TIMEOUT, "every shard accepts records", advance).await
    };
    let worked = works.await;
    arena.restart(&mut lost).await?;
    worked.with_context(|| format!("after the loss of node {}", lost.id()))
}
