//! Disks that lose power, fill up, stall, fail and return wrong data.
//!
//! Holds: at most one fault at a time removes acknowledged data, and it ends only when the node
//! has everything again.

use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::Context;
use futures::future::try_join_all;
use rand::Rng;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rustix::process::Signal;
use thalweg_sandbox::segment::{self, HEADER_BYTES};

use super::arena::{Arena, FaultOutcome, Hold, NO_NODE, named};
use super::syscalls::{self, Injection};
use super::{FaultKind, dead_disk, exhaustion, operations};
use crate::net::{CLIENTS, LinkRules};
use crate::node::{Node, port};

/// Free space on a full disk, in KiB.
const LEFT_KIB: u64 = 256;
/// Writes a second of a slow disk.
const SLOW_IOPS: u32 = 20;
/// Control group directory with the I/O limits of block devices.
const BLKIO: &str = "/sys/fs/cgroup/blkio";

/// Part of the message of a node that ends because it cannot read its files.
const CANNOT_OPEN: &str = "cannot open the data";
/// Part of the message of a node that has detected damage to its log.
const NOTICED: &str = "acknowledged data may be missing on this node";
/// Number of blocks at the end of a log for which the node may not have recorded yet that they are
/// durable. It is more than a node writes within 100 ms.
const UNSETTLED_BLOCKS: usize = 256;

const NOTHING_YET: FaultOutcome = FaultOutcome::NotNow("there is nothing yet that could be damaged");
const DISKS_TAKEN: FaultOutcome = FaultOutcome::NotNow("another disk is being repaired");

/// Runs a disk fault.
pub(super) async fn happen(
    kind: FaultKind,
    arena: &Arena,
    lasts: Duration,
    random: &mut StdRng,
) -> anyhow::Result<FaultOutcome> {
    match kind {
        FaultKind::PowerCut => power_cut(arena, lasts, random).await,
        FaultKind::PowerCutSilent => power_cut_silent(arena, lasts, random).await,
        FaultKind::PowerCutAll => power_cut_all(arena, lasts).await,
        FaultKind::SyncError | FaultKind::WriteError => failing_calls(kind, arena, lasts, random).await,
        FaultKind::DiskFull
        | FaultKind::StalledDisk
        | FaultKind::SlowDisk
        | FaultKind::DiskFullAll
        | FaultKind::SlowDiskAll => hinder(kind, arena, lasts, random).await,
        FaultKind::NoInodes => exhaustion::no_inodes(arena, lasts, random).await,
        FaultKind::ReadError | FaultKind::ReadHang => syscalls::break_reads(kind, arena, lasts, random).await,
        FaultKind::SlowQuorum => syscalls::slow_quorum(arena, lasts, random).await,
        FaultKind::DeadDisk => dead_disk::happen(arena, lasts, random).await,
        FaultKind::ReadOnly => read_only(arena, lasts, random).await,
        FaultKind::Wipe => operations::wipe(arena, random).await,
        _ => damage(kind, arena, lasts, random).await,
    }
}

async fn power_cut(arena: &Arena, lasts: Duration, random: &mut StdRng) -> anyhow::Result<FaultOutcome> {
    let Some(mut node) = arena.any_node(random, |_| true) else { return Ok(NO_NODE) };
    lose_power(&node)?;
    node.wait_ended().await?;
    tokio::time::sleep(lasts).await;
    node.disk().restore().await?;
    arena.restart(&mut node).await?;
    Ok(FaultOutcome::Happened(named(&[node.id()])))
}

/// The kernel resets the connections of a killed process, so the node's links are cut first.
async fn power_cut_silent(arena: &Arena, lasts: Duration, random: &mut StdRng) -> anyhow::Result<FaultOutcome> {
    let Some(_network) = arena.try_hold(Hold::Network) else { return Ok(FaultOutcome::NotNow("the network is taken")) };
    let Some(mut node) = arena.any_node(random, |_| true) else { return Ok(NO_NODE) };
    let switch = arena.cluster.network().switch();
    for other in arena.cluster.ids().into_iter().map(port).chain([CLIENTS]) {
        switch.set_both(node.port(), other, LinkRules::cut());
    }
    let lost = lose_power(&node);
    tokio::time::sleep(lasts).await;
    switch.heal();
    lost?;
    node.wait_ended().await?;
    node.disk().restore().await?;
    arena.restart(&mut node).await?;
    Ok(FaultOutcome::Happened(named(&[node.id()])))
}

/// Cuts the power at one moment: the process is paused first, so it does not see its disk fail.
fn lose_power(node: &Node) -> anyhow::Result<()> {
    node.signal(Signal::STOP)?;
    node.disk().cut_power()?;
    node.signal(Signal::KILL)
}

async fn power_cut_all(arena: &Arena, lasts: Duration) -> anyhow::Result<FaultOutcome> {
    let Some(mut nodes) = arena.all_nodes() else { return Ok(FaultOutcome::NotNow("not all nodes are free")) };
    nodes.iter().try_for_each(|node| node.signal(Signal::STOP))?;
    nodes.iter().try_for_each(|node| node.disk().cut_power())?;
    nodes.iter().try_for_each(|node| node.signal(Signal::KILL))?;
    for node in &mut nodes {
        node.wait_ended().await?;
    }
    tokio::time::sleep(lasts).await;
    for node in &nodes {
        node.disk().restore().await?;
    }
    arena.restart_all(&mut nodes).await?;
    Ok(FaultOutcome::Happened("all nodes".to_owned()))
}

async fn failing_calls(
    kind: FaultKind,
    arena: &Arena,
    lasts: Duration,
    random: &mut StdRng,
) -> anyhow::Result<FaultOutcome> {
    let Some(mut node) = arena.any_node(random, |_| true) else { return Ok(NO_NODE) };
    let calls = if kind == FaultKind::WriteError { "pwrite64,pwritev" } else { "fdatasync" };
    let injection = Injection::fail(arena, &node, calls)?;
    let ended = node.wait_ended().await;
    drop(injection);
    let status = ended.with_context(|| format!("a node continued although its {calls} failed"))?;
    if status.success() {
        arena.recorder.violation(format!("node {}: {calls} failed, but it ended with success", node.id()));
    }
    tokio::time::sleep(lasts).await;
    arena.restart(&mut node).await?;
    Ok(FaultOutcome::Happened(named(&[node.id()])))
}

async fn hinder(kind: FaultKind, arena: &Arena, lasts: Duration, random: &mut StdRng) -> anyhow::Result<FaultOutcome> {
    let nodes = match kind {
        FaultKind::DiskFullAll | FaultKind::SlowDiskAll => arena.all_nodes(),
        _ => arena.any_node(random, |_| true).map(|node| vec![node]),
    };
    let Some(nodes) = nodes else { return Ok(NO_NODE) };
    match kind {
        FaultKind::DiskFull | FaultKind::DiskFullAll => {
            try_join_all(nodes.iter().map(|node| node.disk().fill(LEFT_KIB))).await?;
            tokio::time::sleep(lasts).await;
            nodes.iter().try_for_each(|node| node.disk().empty())?;
        }
        FaultKind::StalledDisk => {
            nodes[0].disk().freeze().await?;
            tokio::time::sleep(lasts).await;
            nodes[0].disk().thaw().await?;
        }
        _ => {
            let slow: Option<Vec<_>> = nodes.iter().map(|node| SlowDisk::of(node)).collect::<anyhow::Result<_>>()?;
            let Some(slow) = slow else { return Ok(FaultOutcome::NotNow("no limits of devices here")) };
            tokio::time::sleep(lasts).await;
            drop(slow);
        }
    }
    Ok(FaultOutcome::Happened(named(&nodes.iter().map(|node| node.id()).collect::<Vec<_>>())))
}

/// A control group that limits the writes of a device. Dropping this value removes the limit.
struct SlowDisk {
    group: PathBuf,
    process: u32,
}

impl SlowDisk {
    fn of(node: &Node) -> anyhow::Result<Option<SlowDisk>> {
        let Some(process) = node.process_id() else { return Ok(None) };
        // Concurrent runs have the same node ids, but different devices.
        let group = Path::new(BLKIO).join(format!("thalweg-chaos-{}", node.disk().device()?));
        if !Path::new(BLKIO).join("cgroup.procs").exists() {
            return Ok(None);
        }
        std::fs::create_dir_all(&group)?;
        let slow = SlowDisk { group, process };
        let limit = format!("{} {SLOW_IOPS}", node.disk().device()?);
        std::fs::write(slow.group.join("blkio.throttle.write_iops_device"), limit)?;
        std::fs::write(slow.group.join("cgroup.procs"), process.to_string())?;
        Ok(Some(slow))
    }
}

impl Drop for SlowDisk {
    fn drop(&mut self) {
        // If the process has ended, the group is empty and this fails.
        let _ = std::fs::write(Path::new(BLKIO).join("cgroup.procs"), self.process.to_string());
        let _ = std::fs::remove_dir(&self.group);
    }
}

async fn read_only(arena: &Arena, lasts: Duration, random: &mut StdRng) -> anyhow::Result<FaultOutcome> {
    // Only ext4 can do this, and nodes with odd ids use it; see `Disk`.
    let Some(mut node) = arena.any_node(random, |id| id.0 % 2 == 1) else { return Ok(NO_NODE) };
    node.disk().turn_read_only()?;
    tokio::time::sleep(lasts).await;
    // The node may have ended by itself, which is correct, or may not have noticed the fault yet.
    if node.ended()?.is_none() && node.has_process() {
        node.kill().await?;
    }
    node.disk().restore().await?;
    arena.restart(&mut node).await?;
    Ok(FaultOutcome::Happened(named(&[node.id()])))
}

async fn damage(kind: FaultKind, arena: &Arena, lasts: Duration, random: &mut StdRng) -> anyhow::Result<FaultOutcome> {
    let Some(_damage) = arena.try_hold(Hold::Damage) else { return Ok(DISKS_TAKEN) };
    // A node that cannot open its store is replaced, which changes the catalog.
    let catalog = (kind == FaultKind::StoreFlip).then(|| arena.try_hold(Hold::Catalog));
    if matches!(catalog, Some(None)) {
        return Ok(FaultOutcome::NotNow("the catalog is being changed"));
    }
    let Some(mut node) = arena.any_node(random, |_| true) else { return Ok(NO_NODE) };
    // A file may be removed while it is read. This is an attempt without effect; the fault is retried later.
    if !matches!(place(kind, &node.disk().data_dir(), random), Ok(Some(_))) {
        return Ok(NOTHING_YET);
    }
    node.kill().await?;
    let done = damage_files(kind, &node.disk().data_dir(), random);
    tokio::time::sleep(lasts).await;
    let restarted = arena.restart(&mut node).await;
    let Some(what) = done? else {
        return restarted.map(|()| NOTHING_YET);
    };
    let id = node.id();
    match restarted {
        Ok(()) if kind != FaultKind::StoreFlip && !node.has_said(NOTICED) => {
            anyhow::bail!("node {id} has not noticed the damage to its log: {what}");
        }
        Ok(()) => arena.wait_repaired(id).await?,
        // The node has detected the damage and reports that it cannot open its data.
        Err(_) if kind == FaultKind::StoreFlip && !node.has_process() && node.log_end().contains(CANNOT_OPEN) => {
            let new = operations::replace(arena, id).await?;
            return Ok(FaultOutcome::Happened(format!("node {id}: {what}; it refused to start, replaced by {new}")));
        }
        Err(error) => return Err(error.context(what)),
    }
    Ok(FaultOutcome::Happened(format!("node {id}: {what}")))
}

/// Damages a file and returns the position; `None` if there is no suitable file yet.
fn damage_files(kind: FaultKind, data: &Path, random: &mut StdRng) -> anyhow::Result<Option<String>> {
    let Some((path, at)) = place(kind, data, random)? else { return Ok(None) };
    match kind {
        FaultKind::WalDelete => std::fs::remove_file(&path)?,
        FaultKind::WalCut => std::fs::OpenOptions::new().write(true).open(&path)?.set_len(at)?,
        _ => {
            let file = std::fs::OpenOptions::new().read(true).write(true).open(&path)?;
            let mut byte = [0];
            file.read_exact_at(&mut byte, at)?;
            file.write_all_at(&[byte[0] ^ (1 << random.random_range(0..8u32))], at)?;
        }
    }
    Ok(Some(format!("{} at {at}", path.file_name().unwrap_or_default().to_string_lossy())))
}

/// Selects the byte that will be damaged.
fn place(kind: FaultKind, data: &Path, random: &mut StdRng) -> anyhow::Result<Option<(PathBuf, u64)>> {
    if kind == FaultKind::StoreFlip { records(data, random) } else { settled_block(data, random) }
}

/// Selects a byte of a file in which the record store keeps records.
fn records(data: &Path, random: &mut StdRng) -> anyhow::Result<Option<(PathBuf, u64)>> {
    let files = files(&data.join("store"), |name| name.ends_with(".sst") || name.ends_with(".blob"))?;
    let Some(path) = files.choose(random) else { return Ok(None) };
    let bytes = std::fs::read(path)?;
    let used = bytes.iter().rposition(|byte| *byte != 0).map_or(0, |last| last + 1);
    Ok((used > 0).then(|| (path.clone(), random.random_range(0..used as u64))))
}

/// Selects a byte of the log whose damage the node must detect: in the records of a block, and not at
/// the end of the log.
fn settled_block(data: &Path, random: &mut StdRng) -> anyhow::Result<Option<(PathBuf, u64)>> {
    let mut blocks = Vec::new();
    for path in files(&data.join("wal"), |name| name.starts_with("wal-"))? {
        let bytes = std::fs::read(&path)?;
        blocks.extend(segment::blocks(&bytes, &path).into_iter().map(|block| (path.clone(), block)));
    }
    blocks.truncate(blocks.len().saturating_sub(UNSETTLED_BLOCKS));
    let Some((path, (offset, len))) = blocks.choose(random) else { return Ok(None) };
    Ok(Some((path.clone(), random.random_range(offset + HEADER_BYTES..offset + len))))
}

/// The files of a directory whose names match, sorted.
fn files(dir: &Path, wanted: impl Fn(&str) -> bool) -> anyhow::Result<Vec<PathBuf>> {
    let mut files = Vec::new();
    for entry in std::fs::read_dir(dir).with_context(|| dir.display().to_string())? {
        let entry = entry?;
        if wanted(&entry.file_name().to_string_lossy()) {
            files.push(entry.path());
        }
    }
    files.sort();
    Ok(files)
}
