//! Operations on a cluster in use: reshards, drains, joins, replacements, settings.
//!
//! Holds: at the end no node is draining and no additional node is left, whatever the outcome was. An
//! operation that the cluster refuses because of another fault counts as not happened.

use std::time::Duration;

use rand::Rng;
use rand::rngs::StdRng;
use rand::seq::{IndexedRandom, SliceRandom};
use thalweg_checker::{Outcome, RetentionChange};
use thalweg_client::{CallError, Cluster, NodeId, ShardDescription};
use tokio::time::Instant;

use super::arena::{Arena, FaultOutcome, Hold, named};
use super::{FaultKind, shrink};
use crate::cluster::READY_TIMEOUT;

/// Limits of the number of shards: above them shards are only merged, below them only split.
const SHARDS_MAX: usize = 20;
const SHARDS_MIN: usize = 3;
/// Maximum time until an accepted operation is completed, also during other faults.
const DONE_TIMEOUT: Duration = Duration::from_secs(120);
/// Maximum time until a node is refused. It may have to wait until a network partition ends.
const REFUSAL_TIMEOUT: Duration = Duration::from_secs(90);
/// Part of the node's message when it is refused.
const REFUSED: &str = "is registered with another disk";
/// Polling interval, and pause between attempts.
const PAUSE: Duration = Duration::from_millis(250);
const HOUR_MS: u64 = 3_600_000;
/// The retention to which streams are changed, and the initial one.
const RETENTIONS: [u32; 2] = [48, 24];

const TAKEN: FaultOutcome = FaultOutcome::NotNow("the catalog is being changed");

/// Runs an operation.
pub(super) async fn happen(
    kind: FaultKind,
    arena: &Arena,
    lasts: Duration,
    random: &mut StdRng,
) -> anyhow::Result<FaultOutcome> {
    match kind {
        FaultKind::Transfer => transfer(arena, random).await,
        FaultKind::Drain => drain(arena, lasts, random).await,
        FaultKind::AddNode => add_node(arena, lasts).await,
        FaultKind::Shrink => shrink::happen(arena).await,
        FaultKind::Retention => retention(arena, lasts).await,
        _ => reshard(kind, arena, random).await,
    }
}

async fn reshard(kind: FaultKind, arena: &Arena, random: &mut StdRng) -> anyhow::Result<FaultOutcome> {
    let Some(_catalog) = arena.try_hold(Hold::Catalog) else { return Ok(TAKEN) };
    let view = arena.view();
    let mut open: Vec<&ShardDescription> = view.open_shards().collect();
    open.sort_by_key(|shard| shard.range);
    let streams = arena.client.streams();
    let done = match kind {
        FaultKind::Scale => {
            let target = random.random_range(SHARDS_MIN as u32..=SHARDS_MAX as u32 / 2);
            let scaled = streams.scale(&arena.stream, target).await;
            if scaled.is_ok() {
                wait_open(arena, target as usize).await?;
            }
            scaled.map(|_| format!("{} to {target} shards", open.len()))
        }
        FaultKind::Merge => {
            if open.len() <= SHARDS_MIN {
                return Ok(FaultOutcome::NotNow("there are few shards"));
            }
            let at = random.random_range(0..open.len() - 1);
            let (lower, upper) = (open[at].id, open[at + 1].id);
            streams.merge(&arena.stream, lower, upper).await.map(|_| format!("{lower} and {upper}"))
        }
        _ => {
            let Some(shard) = open.choose(random).filter(|_| open.len() < SHARDS_MAX) else {
                return Ok(FaultOutcome::NotNow("there are many shards"));
            };
            streams.split(&arena.stream, shard.id, None).await.map(|_| shard.id.to_string())
        }
    };
    happened(done)
}

/// A refused operation counts as not happened. One with an unknown outcome may have happened.
fn happened(done: Result<String, CallError>) -> anyhow::Result<FaultOutcome> {
    match done {
        Ok(target) => Ok(FaultOutcome::Happened(target)),
        Err(_) => Ok(FaultOutcome::NotNow("it was refused")),
    }
}

async fn wait_open(arena: &Arena, shards: usize) -> anyhow::Result<()> {
    let deadline = Instant::now() + DONE_TIMEOUT;
    while arena.view().open_shards().count() != shards {
        anyhow::ensure!(Instant::now() < deadline, "no {shards} open shards within {DONE_TIMEOUT:?}");
        tokio::time::sleep(PAUSE).await;
    }
    Ok(())
}

async fn transfer(arena: &Arena, random: &mut StdRng) -> anyhow::Result<FaultOutcome> {
    let view = arena.view();
    let mut open: Vec<&ShardDescription> = view.open_shards().collect();
    open.shuffle(random);
    let mut moved = 0;
    for shard in open.iter().take(open.len().div_ceil(2)) {
        let others: Vec<NodeId> = shard.replicas.iter().copied().filter(|id| Some(*id) != shard.leader).collect();
        let Some(to) = others.choose(random) else { continue };
        moved += usize::from(arena.client.cluster().transfer_leader(&arena.stream, shard.id, *to).await.is_ok());
    }
    Ok(if moved > 0 {
        FaultOutcome::Happened(format!("{moved} shards"))
    } else {
        FaultOutcome::NotNow("it was refused")
    })
}

async fn drain(arena: &Arena, lasts: Duration, random: &mut StdRng) -> anyhow::Result<FaultOutcome> {
    let Some(_catalog) = arena.try_hold(Hold::Catalog) else { return Ok(TAKEN) };
    let active = arena.cluster.active();
    let Some(id) = active.choose(random).copied() else { return Ok(TAKEN) };
    let until = Instant::now() + lasts;
    let mut begun = false;
    while Instant::now() < until {
        begun |= arena.client.cluster().drain(id).await.is_ok();
        tokio::time::sleep(PAUSE).await;
    }
    until_ok(arena, "a drain is cancelled", |cluster| async move { cluster.cancel_drain(id).await.map(drop) }).await?;
    Ok(if begun { FaultOutcome::Happened(named(&[id])) } else { FaultOutcome::NotNow("it was refused") })
}

/// Repeats a call until it succeeds.
async fn until_ok<F>(arena: &Arena, what: &str, call: impl Fn(Cluster) -> F) -> anyhow::Result<()>
where
    F: Future<Output = Result<(), CallError>>,
{
    let deadline = Instant::now() + DONE_TIMEOUT;
    while let Err(error) = call(arena.client.cluster()).await {
        anyhow::ensure!(Instant::now() < deadline, "not within {DONE_TIMEOUT:?}: {what}: {error}");
        tokio::time::sleep(PAUSE).await;
    }
    Ok(())
}

pub(super) async fn join(arena: &Arena) -> anyhow::Result<NodeId> {
    let id = arena.cluster.free_id();
    arena.cluster.add_node(id).await?;
    arena.observer.add_node(id);
    arena.cluster.node(id).lock().await.wait_ready(READY_TIMEOUT).await?;
    // A client learns addresses from the answers to its requests. All nodes that it knew at the start may
    // leave during the run.
    let _ = arena.client.cluster().describe().await;
    Ok(id)
}

async fn add_node(arena: &Arena, lasts: Duration) -> anyhow::Result<FaultOutcome> {
    let Some(_catalog) = arena.try_hold(Hold::Catalog) else { return Ok(TAKEN) };
    let id = join(arena).await?;
    tokio::time::sleep(lasts).await;
    let deadline = Instant::now() + DONE_TIMEOUT;
    loop {
        let left = arena.client.cluster().drain(id).await;
        if left.as_ref().is_ok_and(|left| left.replicas_left == 0 && left.leaders_left == 0) {
            break;
        }
        anyhow::ensure!(Instant::now() < deadline, "node {id} is not drained within {DONE_TIMEOUT:?}: {left:?}");
        tokio::time::sleep(PAUSE).await;
    }
    arena.cluster.retire(id);
    let node = arena.cluster.node(id);
    let mut node = node.lock_owned().await;
    if node.has_process() {
        node.stop().await?;
    }
    until_ok(arena, "a drained node is removed", |cluster| async move { cluster.remove(id).await }).await?;
    Ok(FaultOutcome::Happened(format!("{} came and went", named(&[id]))))
}

pub(super) async fn wipe(arena: &Arena, random: &mut StdRng) -> anyhow::Result<FaultOutcome> {
    let Some(_catalog) = arena.try_hold(Hold::Catalog) else { return Ok(TAKEN) };
    let Some(_damage) = arena.try_hold(Hold::Damage) else { return Ok(TAKEN) };
    let Some(mut lost) = arena.any_node(random, |_| true) else { return Ok(FaultOutcome::NotNow("no node is free")) };
    let id = lost.id();
    lost.kill().await?;
    lost.disk().wipe().await?;
    lost.start()?;
    match lost.wait_ready(REFUSAL_TIMEOUT).await {
        Ok(()) => arena.recorder.violation(format!("node {id} lost its disk and was taken back under its old id")),
        Err(error) if !lost.has_said(REFUSED) => {
            arena.recorder.violation(format!("node {id} lost its disk and was not refused: {error:#}"));
        }
        Err(_) => {}
    }
    if lost.has_process() {
        lost.kill().await?;
    }
    let new = replace(arena, id).await?;
    Ok(FaultOutcome::Happened(format!("node {id}, replaced by {new}")))
}

/// Replaces a node that is gone for good by a new one, as an operator would.
pub(super) async fn replace(arena: &Arena, id: NodeId) -> anyhow::Result<NodeId> {
    arena.cluster.retire(id);
    let new = join(arena).await?;
    until_ok(arena, "a lost node is removed", |cluster| async move { cluster.remove(id).await }).await?;
    let deadline = Instant::now() + DONE_TIMEOUT;
    while arena.view().open_shards().any(|shard| shard.replicas.contains(&id) || shard.replicas.len() < 3) {
        anyhow::ensure!(Instant::now() < deadline, "the replicas of node {id} are not rebuilt within {DONE_TIMEOUT:?}");
        tokio::time::sleep(PAUSE).await;
    }
    Ok(new)
}

async fn retention(arena: &Arena, lasts: Duration) -> anyhow::Result<FaultOutcome> {
    let Some(_catalog) = arena.try_hold(Hold::Catalog) else { return Ok(TAKEN) };
    let mut changed = 0;
    for hours in RETENTIONS {
        let call = arena.recorder.now();
        let set = arena.client.streams().set_retention(&arena.stream, hours).await;
        let outcome = match &set {
            Ok(_) => Outcome::Ok(()),
            Err(CallError::Refused(refusal)) if !refusal.perhaps_applied() => Outcome::Definite,
            Err(_) => Outcome::Indefinite,
        };
        changed += usize::from(set.is_ok());
        let retention_ms = u64::from(hours) * HOUR_MS;
        arena.recorder.retention(RetentionChange { call, done: arena.recorder.now(), retention_ms, outcome });
        tokio::time::sleep(lasts / 2).await;
    }
    Ok(if changed > 0 {
        FaultOutcome::Happened("48 h and back".to_owned())
    } else {
        FaultOutcome::NotNow("it was refused")
    })
}
