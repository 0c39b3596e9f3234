//! Fills one disk or all disks with records, and recovers with a command that the errors name.
//!
//! Holds: a case passes only if every node accepts writes again in time without an intervention on its disk, and every
//! acknowledged record that the command has spared is read back.

mod writers;

use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context, ensure};
use clap::{Args, ValueEnum};
use thalweg_client::NodeId;
use tokio::time::{Instant, sleep};

use self::writers::{Shape, Writers};
use crate::cluster::{Cluster, ClusterPlan, READY_TIMEOUT};
use crate::node;
use crate::sandbox::{self, RunDir};

const RESUMES_WITHIN: Duration = Duration::from_secs(40);
const FILLS_WITHIN: Duration = Duration::from_secs(1_800);
/// The node whose disk is full in every case.
const VICTIM: NodeId = NodeId(1);
/// How much is written after one disk is full. Its node follows for up to two segments, and then falls behind.
const OVERRUN_BYTES: usize = 104 << 20;
/// How much more space the other nodes have in that case.
const EXTRA_MIB: u64 = 1_024;

/// Arguments of `thalweg-chaos full-disks`.
#[derive(Args, Debug)]
pub(crate) struct FullDisksArguments {
    /// Which disks fill up
    disks: Disks,
    /// What fills them
    shape: Shape,
    /// The command that frees space
    remedy: Remedy,
    /// The size of a disk that fills up
    #[arg(long, value_name = "N", default_value_t = 1_024)]
    disk_mib: u64,
    /// The program of nodes and commands
    #[arg(long, env = "THALWEG_BIN", value_name = "FILE")]
    binary: PathBuf,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Disks {
    One,
    All,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Remedy {
    /// Trim a third of what fits on the disk, and as much as was written beyond that
    Trim,
    /// Restart a full node, and delete the stream
    Delete,
}

/// Runs one case.
pub(crate) fn run(case: &FullDisksArguments) -> anyhow::Result<ExitCode> {
    if !sandbox::is_inside() {
        let Some(why) = sandbox::missing() else { return Err(sandbox::enter()) };
        println!("not tested: full disks: {why}");
        return Ok(if sandbox::is_required() { ExitCode::FAILURE } else { ExitCode::SUCCESS });
    }
    sandbox::prepare()?;
    let dir = RunDir::new(sandbox::PREFIX)?;
    let name = format!("full-disks-{:?}-{:?}-{:?}", case.disks, case.shape, case.remedy).to_lowercase();
    let results = std::env::current_exe()?.with_file_name("chaos-results").join(&name);
    if results.exists() {
        std::fs::remove_dir_all(&results)?;
    }
    std::fs::create_dir_all(&results)?;
    let binary = sandbox::copy_program(&dir, &case.binary, "thalweg")?;
    let disk_mib = case.disk_mib + if case.disks == Disks::One { EXTRA_MIB } else { 0 };
    let plan = ClusterPlan { disk_mib, shards: writers::SHARDS, ..ClusterPlan::default() };
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build()?;
    let outcome =
        runtime.block_on(async { play(case, &Cluster::start(plan, 1, binary, dir.path(), &results).await?).await });
    runtime.shutdown_background();
    println!("{name}: {}", outcome.with_context(|| format!("{name} (logs in {})", results.display()))?);
    Ok(ExitCode::SUCCESS)
}

async fn play(case: &FullDisksArguments, cluster: &Cluster) -> anyhow::Result<String> {
    if case.disks == Disks::One {
        let free_kib = node::metric(VICTIM, "thalweg_disk_free_bytes").await.context("no metrics")? as u64 / 1_024;
        cluster.node(VICTIM).lock().await.disk().fill(free_kib - EXTRA_MIB * 1_024).await?;
    }
    let mut flood = Writers::create(cluster, "flood", case.shape).await?;
    let mut bystander = Writers::create(cluster, "bystander", Shape::Trickle).await?;
    let (fitting_bytes, refusal) = fill(case.disks, &mut flood, &mut bystander).await?;
    let written_bytes = flood.bytes();
    let command = if case.remedy == Remedy::Trim { "stream trim" } else { "stream delete" };
    let advises = |text: &str| text.contains("the disk is full") && text.contains(&format!("`thalweg {command}`"));
    ensure!(refusal.as_deref().is_none_or(advises), "the refusal does not name `{command}`: {refusal:?}");
    let is_reported = async || status(cluster).await.is_err_and(|error| advises(&error.to_string()));
    until(RESUMES_WITHIN, async || is_reported().await.then_some(()).context("`status` names no remedy")).await?;

    let options = match case.remedy {
        Remedy::Trim => format!("--before {}", flood.forget(written_bytes - fitting_bytes / 3 * 2)?),
        Remedy::Delete => restart(cluster).await.map(|()| String::new())?,
    };
    let began = Instant::now();
    cluster.administer(&format!("{command} flood --yes {options}")).await?;
    until(RESUMES_WITHIN.saturating_sub(began.elapsed()), async || {
        ensure!(full_nodes().await == 0, "a node accepts no writes: {:?}", status(cluster).await);
        bystander.write().await
    })
    .await?;
    let resumed = began.elapsed();
    until(RESUMES_WITHIN, async || status(cluster).await).await?;

    // Without another node, a write succeeds only if the victim has caught up, and its replicas serve half of the reads.
    restart(cluster).await?;
    cluster.node(NodeId(2)).lock().await.kill().await?;
    let mut records = 0;
    for mut writers in [bystander].into_iter().chain((case.remedy == Remedy::Trim).then_some(flood)) {
        until(RESUMES_WITHIN, async || writers.write().await).await?;
        records += writers.verify().await?;
    }
    Ok(format!("{} MiB written, writes resumed after {resumed:.1?}, {records} records read back", written_bytes >> 20))
}

/// Writes until the disks stay full. Returns the bytes that fitted, and the error with which a client was refused.
async fn fill(disks: Disks, flood: &mut Writers, bystander: &mut Writers) -> anyhow::Result<(usize, Option<String>)> {
    let began = Instant::now();
    let mut fitting_bytes = 0;
    loop {
        let before = flood.bytes();
        let (written, _) = tokio::join!(flood.write(), bystander.write());
        ensure!(began.elapsed() < FILLS_WITHIN, "the disks do not fill up: {written:?}");
        let full = full_nodes().await;
        if full == 0 {
            fitting_bytes = flood.bytes();
        }
        match (disks, written) {
            (Disks::One, Ok(())) if flood.bytes() >= fitting_bytes + OVERRUN_BYTES => return Ok((fitting_bytes, None)),
            (Disks::All, Err(refusal)) if full >= 2 && flood.bytes() == before => {
                return Ok((fitting_bytes, Some(refusal.to_string())));
            }
            _ => {}
        }
    }
}

async fn full_nodes() -> usize {
    let answers = (1..=3).map(|id| node::metric(NodeId(id), "thalweg_disk_takes_writes"));
    futures::future::join_all(answers).await.into_iter().filter(|takes_writes| *takes_writes != Some(1.0)).count()
}

/// Fails with the output of `thalweg status`, unless its exit code is 0.
async fn status(cluster: &Cluster) -> anyhow::Result<()> {
    let output = cluster.command(VICTIM, "status").await?;
    ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stdout));
    Ok(())
}

async fn restart(cluster: &Cluster) -> anyhow::Result<()> {
    let mut victim = cluster.node(VICTIM).lock_owned().await;
    victim.kill().await?;
    victim.start()?;
    // A full node that lags is not ready, but it answers.
    let began = Instant::now();
    while cluster.administer("stream ls").await.is_err() {
        ensure!(began.elapsed() < READY_TIMEOUT, "the node does not start:\n{}", victim.log_end());
        sleep(Duration::from_secs(1)).await;
    }
    Ok(())
}

/// Repeats an attempt, which must succeed within `limit`.
async fn until(limit: Duration, mut attempt: impl AsyncFnMut() -> anyhow::Result<()>) -> anyhow::Result<()> {
    let began = Instant::now();
    loop {
        let outcome = attempt().await;
        ensure!(began.elapsed() <= limit, "after {:.0?}: {outcome:?}", began.elapsed());
        if outcome.is_ok() {
            return Ok(());
        }
        sleep(Duration::from_millis(500)).await;
    }
}
