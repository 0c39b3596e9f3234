//! Reads and syncs that fail or take long, injected with `strace`.

use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use anyhow::Context;
use rand::rngs::StdRng;

use super::FaultKind;
use super::arena::{Arena, FaultOutcome, NO_NODE, named};
use crate::node::Node;

/// The calls with which the log and the record store read their files. Sockets use other calls.
const READS: &str = "pread64,preadv,preadv2";
/// Longer than the pause after which a disk counts as stalled.
const SLOW_SYNC: Duration = Duration::from_millis(4_500);

/// Changes system calls of a node until it is dropped.
pub(super) struct Injection {
    strace: Child,
    trace: PathBuf,
}

impl Injection {
    /// Makes the calls fail with an I/O error.
    pub(super) fn fail(arena: &Arena, node: &Node, calls: &str) -> anyhow::Result<Injection> {
        Injection::start(arena, node, calls, "error=EIO")
    }

    fn delay(arena: &Arena, node: &Node, calls: &str, delay: Duration) -> anyhow::Result<Injection> {
        Injection::start(arena, node, calls, &format!("delay_enter={}", delay.as_micros()))
    }

    fn start(arena: &Arena, node: &Node, calls: &str, effect: &str) -> anyhow::Result<Injection> {
        let process = node.process_id().context("the node does not run")?;
        let trace = arena.cluster.folder().join(format!("strace-{}", node.id()));
        let mut strace = Command::new("strace");
        strace.args(["-f", "-qq", "-e", "signal=none", "-p", &process.to_string(), "-o"]).arg(&trace);
        strace.args(["-e", &format!("trace={calls}"), "-e", &format!("inject={calls}:{effect}")]);
        strace.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
        Ok(Injection { strace: strace.spawn().context("cannot start strace")?, trace })
    }

    /// Ends the injection after this time, and returns the number of affected calls, which must not be zero.
    async fn last(self, lasts: Duration) -> anyhow::Result<usize> {
        tokio::time::sleep(lasts).await;
        let trace = std::fs::read_to_string(&self.trace)?;
        let calls = trace.lines().filter(|line| !line.contains("resumed>")).count();
        anyhow::ensure!(calls > 0, "the node has made none of the affected system calls");
        Ok(calls)
    }
}

impl Drop for Injection {
    fn drop(&mut self) {
        // The kernel resumes the delayed calls when their tracer exits.
        let _ = self.strace.kill();
        let _ = self.strace.wait();
    }
}

pub(super) async fn break_reads(
    kind: FaultKind,
    arena: &Arena,
    lasts: Duration,
    random: &mut StdRng,
) -> anyhow::Result<FaultOutcome> {
    let Some(node) = arena.any_node(random, |_| true) else { return Ok(NO_NODE) };
    let injection = match kind {
        FaultKind::ReadHang => Injection::delay(arena, &node, READS, lasts)?,
        _ => Injection::fail(arena, &node, READS)?,
    };
    let reads = injection.last(lasts).await?;
    Ok(FaultOutcome::Happened(format!("{}: {reads} reads", named(&[node.id()]))))
}

/// Stops one node, and slows down the syncs of another one, which the quorums then need.
pub(super) async fn slow_quorum(arena: &Arena, lasts: Duration, random: &mut StdRng) -> anyhow::Result<FaultOutcome> {
    let Some(slow) = arena.any_node(random, |_| true) else { return Ok(NO_NODE) };
    let Some(mut stopped) = arena.cluster.try_hold(arena.neighbour(slow.id())) else { return Ok(NO_NODE) };
    stopped.stop().await?;
    let syncs = async { Injection::delay(arena, &slow, "fdatasync,fsync", SLOW_SYNC)?.last(lasts).await }.await;
    arena.restart(&mut stopped).await?;
    Ok(FaultOutcome::Happened(format!("node {}: {} syncs, without node {}", slow.id(), syncs?, stopped.id())))
}
