//! Processes that are killed, stopped, paused and deprived of CPU.

use std::time::Duration;

use anyhow::Context;
use rand::Rng;
use rand::rngs::StdRng;
use rustix::process::Signal;

use super::arena::{Arena, FaultOutcome, Hold, named};
use super::{FaultKind, exhaustion};
use crate::cluster::READY_TIMEOUT;

/// Range of a pause that is too short for an election, in milliseconds.
const SHORT_PAUSE: (u64, u64) = (20, 200);
/// A node without enough CPU runs for this time, then pauses for a random time from the range below.
const STARVED_RUN: Duration = Duration::from_millis(8);
const STARVED_HALT_MS: (u64, u64) = (20, 120);
/// Number of restarts in a crash loop.
const LIVES: usize = 5;
/// Minimum pause between two nodes of a rolling restart.
const SETTLE: Duration = Duration::from_secs(1);

/// Runs a process fault.
pub(super) async fn happen(
    kind: FaultKind,
    arena: &Arena,
    lasts: Duration,
    random: &mut StdRng,
) -> anyhow::Result<FaultOutcome> {
    match kind {
        FaultKind::KillAll => kill_all(arena, lasts).await,
        FaultKind::OldKeyFile => old_key_file(arena, lasts, random).await,
        FaultKind::NoFiles => exhaustion::no_files(arena, lasts, random).await,
        FaultKind::Stop => stop(arena, lasts, random).await,
        FaultKind::PauseShort | FaultKind::PauseLeader => pause(kind, arena, lasts, random).await,
        FaultKind::StarveCpu => starve(arena, lasts, random).await,
        FaultKind::CrashLoop | FaultKind::KillInRecovery => crash_loop(kind, arena, lasts, random).await,
        FaultKind::RollingRestart => rolling_restart(arena, lasts).await,
        _ => kill(kind, arena, lasts, random).await,
    }
}

async fn kill(kind: FaultKind, arena: &Arena, lasts: Duration, random: &mut StdRng) -> anyhow::Result<FaultOutcome> {
    let (leading, controller) = (arena.leading(), arena.view().controller);
    let wanted = |id| match kind {
        FaultKind::KillLeader => leading.contains(&id),
        FaultKind::KillController => controller == Some(id),
        _ => true,
    };
    let Some(mut node) = arena.any_node(random, wanted) else {
        return Ok(FaultOutcome::NotNow("no such node is free"));
    };
    node.kill().await?;
    tokio::time::sleep(lasts).await;
    arena.restart(&mut node).await?;
    Ok(FaultOutcome::Happened(named(&[node.id()])))
}

async fn kill_all(arena: &Arena, lasts: Duration) -> anyhow::Result<FaultOutcome> {
    let Some(mut nodes) = arena.all_nodes() else { return Ok(FaultOutcome::NotNow("not all nodes are free")) };
    // All processes are paused first, so that none sees another one end.
    nodes.iter().try_for_each(|node| node.signal(Signal::STOP))?;
    nodes.iter().try_for_each(|node| node.signal(Signal::KILL))?;
    for node in &mut nodes {
        node.wait_ended().await?;
    }
    tokio::time::sleep(lasts).await;
    arena.restart_all(&mut nodes).await?;
    Ok(FaultOutcome::Happened("all nodes".to_owned()))
}

async fn stop(arena: &Arena, lasts: Duration, random: &mut StdRng) -> anyhow::Result<FaultOutcome> {
    let Some(mut node) = arena.any_node(random, |_| true) else { return Ok(FaultOutcome::NotNow("no node is free")) };
    let status = node.stop().await?;
    if !status.success() {
        arena.recorder.violation(format!("node {} was asked to end and ended with {status}", node.id()));
    }
    tokio::time::sleep(lasts).await;
    arena.restart(&mut node).await?;
    Ok(FaultOutcome::Happened(named(&[node.id()])))
}

async fn old_key_file(arena: &Arena, lasts: Duration, random: &mut StdRng) -> anyhow::Result<FaultOutcome> {
    let Some(mut node) = arena.any_node(random, |_| true) else { return Ok(FaultOutcome::NotNow("no node is free")) };
    let mut file = node.key_file.clone().context("this fault needs `encrypted = true` in [cluster]")?;
    node.stop().await?;
    file.roll_back()?;
    node.start()?;
    tokio::time::sleep(lasts).await;
    file.rotate()?;
    node.wait_ready(READY_TIMEOUT).await?;
    Ok(FaultOutcome::Happened(named(&[node.id()])))
}

async fn pause(kind: FaultKind, arena: &Arena, lasts: Duration, random: &mut StdRng) -> anyhow::Result<FaultOutcome> {
    let (short, leading) = (kind == FaultKind::PauseShort, arena.leading());
    let wanted = |id| short || leading.contains(&id);
    let Some(node) = arena.any_node(random, wanted) else { return Ok(FaultOutcome::NotNow("no such node is free")) };
    let lasts = match short {
        true => Duration::from_millis(random.random_range(SHORT_PAUSE.0..=SHORT_PAUSE.1)),
        false => lasts,
    };
    node.signal(Signal::STOP)?;
    tokio::time::sleep(lasts).await;
    node.signal(Signal::CONT)?;
    Ok(FaultOutcome::Happened(named(&[node.id()])))
}

async fn starve(arena: &Arena, lasts: Duration, random: &mut StdRng) -> anyhow::Result<FaultOutcome> {
    let Some(node) = arena.any_node(random, |_| true) else { return Ok(FaultOutcome::NotNow("no node is free")) };
    let until = tokio::time::Instant::now() + lasts;
    while tokio::time::Instant::now() < until {
        node.signal(Signal::STOP)?;
        tokio::time::sleep(Duration::from_millis(random.random_range(STARVED_HALT_MS.0..=STARVED_HALT_MS.1))).await;
        node.signal(Signal::CONT)?;
        tokio::time::sleep(STARVED_RUN).await;
    }
    Ok(FaultOutcome::Happened(named(&[node.id()])))
}

async fn crash_loop(
    kind: FaultKind,
    arena: &Arena,
    lasts: Duration,
    random: &mut StdRng,
) -> anyhow::Result<FaultOutcome> {
    let Some(mut node) = arena.any_node(random, |_| true) else { return Ok(FaultOutcome::NotNow("no node is free")) };
    // A node reads its log immediately after its start.
    let longest_ms = if kind == FaultKind::KillInRecovery { 150 } else { lasts.as_millis() as u64 / LIVES as u64 };
    node.kill().await?;
    for _ in 0..LIVES {
        node.start()?;
        tokio::time::sleep(Duration::from_millis(random.random_range(5..=longest_ms.max(6)))).await;
        node.kill().await?;
    }
    arena.restart(&mut node).await?;
    Ok(FaultOutcome::Happened(named(&[node.id()])))
}

async fn rolling_restart(arena: &Arena, lasts: Duration) -> anyhow::Result<FaultOutcome> {
    let Some(_catalog) = arena.try_hold(Hold::Catalog) else {
        return Ok(FaultOutcome::NotNow("nodes are being changed"));
    };
    for id in arena.cluster.active() {
        let node = arena.cluster.node(id);
        let mut node = node.lock_owned().await;
        if !node.has_process() {
            continue;
        }
        let status = node.stop().await?;
        if !status.success() {
            arena.recorder.violation(format!("node {id} was asked to end and ended with {status}"));
        }
        arena.restart(&mut node).await?;
        tokio::time::sleep(SETTLE.max(lasts / 10)).await;
    }
    Ok(FaultOutcome::Happened("all nodes in turn".to_owned()))
}
