//! Wall clocks that jump, drift, and differ from each other.

use std::time::Duration;

use rand::Rng;
use rand::rngs::StdRng;

use super::FaultKind;
use super::arena::{Arena, FaultOutcome, Hold, named};

/// Maximum jump of a clock, in seconds.
const JUMP_SECS_MAX: i64 = 10 * 3_600;
/// An error that request signatures and shard iterators still tolerate, in seconds.
const OFFSET_SECS: i64 = 4 * 60;
/// Ten years.
const YEARS_SECS: i64 = 10 * 365 * 86_400;
/// Time until a process uses a changed clock. It reads its clock file once a second.
const NOTICED: Duration = Duration::from_secs(2);
const CLOCKS_TAKEN: FaultOutcome = FaultOutcome::NotNow("another clock is wrong by years");
/// Maximum difference between clocks, in seconds.
const SKEW_SECS_MAX: i64 = 30;

/// Runs a clock fault.
pub(super) async fn happen(
    kind: FaultKind,
    arena: &Arena,
    lasts: Duration,
    random: &mut StdRng,
) -> anyhow::Result<FaultOutcome> {
    match kind {
        FaultKind::RestartInWrongYear => restart_in_wrong_year(arena, lasts, random).await,
        FaultKind::ClockSkew => skew(arena, lasts, random).await,
        _ => shift(kind, arena, lasts, random).await,
    }
}

async fn shift(kind: FaultKind, arena: &Arena, lasts: Duration, random: &mut StdRng) -> anyhow::Result<FaultOutcome> {
    let Some(node) = arena.any_node(random, |_| true) else { return Ok(FaultOutcome::NotNow("no node is free")) };
    if kind == FaultKind::ClockFreeze {
        node.stop_clock()?;
        tokio::time::sleep(lasts).await;
        node.set_clock(0, 1.0)?;
        return Ok(FaultOutcome::Happened(named(&[node.id()])));
    }
    let years = (kind == FaultKind::ClockYears).then(|| arena.try_hold(Hold::Clocks));
    if matches!(years, Some(None)) {
        return Ok(CLOCKS_TAKEN);
    }
    let (ahead, speed) = match kind {
        FaultKind::ClockForward => (random.random_range(60..=JUMP_SECS_MAX), 1.0),
        FaultKind::ClockBack => (-random.random_range(60..=JUMP_SECS_MAX), 1.0),
        FaultKind::ClockAhead => (OFFSET_SECS, 1.0),
        FaultKind::ClockBehind => (-OFFSET_SECS, 1.0),
        FaultKind::ClockYears => (if random.random() { YEARS_SECS } else { -YEARS_SECS }, 1.0),
        _ => (0, if random.random() { 2.0 } else { 0.5 }),
    };
    node.set_clock(ahead, speed)?;
    tokio::time::sleep(lasts).await;
    node.set_clock(0, 1.0)?;
    tokio::time::sleep(NOTICED).await;
    let what = if speed == 1.0 { format!("{ahead:+} s") } else { format!("{speed} times as fast") };
    Ok(FaultOutcome::Happened(format!("{}: {what}", named(&[node.id()]))))
}

async fn skew(arena: &Arena, lasts: Duration, random: &mut StdRng) -> anyhow::Result<FaultOutcome> {
    let Some(nodes) = arena.all_nodes() else { return Ok(FaultOutcome::NotNow("not all nodes are free")) };
    for node in &nodes {
        node.set_clock(random.random_range(-SKEW_SECS_MAX..=SKEW_SECS_MAX), 1.0)?;
    }
    tokio::time::sleep(lasts).await;
    nodes.iter().try_for_each(|node| node.set_clock(0, 1.0))?;
    Ok(FaultOutcome::Happened("all nodes".to_owned()))
}

/// Restarts a node with a wrong clock. The node may become a leader, and the clock is corrected while it runs.
async fn restart_in_wrong_year(arena: &Arena, lasts: Duration, random: &mut StdRng) -> anyhow::Result<FaultOutcome> {
    let Some(_clocks) = arena.try_hold(Hold::Clocks) else { return Ok(CLOCKS_TAKEN) };
    let Some(mut node) = arena.any_node(random, |_| true) else { return Ok(FaultOutcome::NotNow("no node is free")) };
    let ahead = if random.random() { YEARS_SECS } else { -YEARS_SECS };
    node.kill().await?;
    node.set_clock(ahead, 1.0)?;
    arena.restart(&mut node).await?;
    tokio::time::sleep(lasts).await;
    node.set_clock(0, 1.0)?;
    tokio::time::sleep(NOTICED).await;
    Ok(FaultOutcome::Happened(format!("{}: {ahead:+} s", named(&[node.id()]))))
}
