//! Nodes that run out of open files or of inodes.

use std::time::Duration;

use anyhow::Context;
use rand::rngs::StdRng;
use rustix::process::{Pid, Resource, Rlimit, getrlimit, prlimit};
use tokio::net::TcpStream;
use tokio::time::{Instant, sleep, timeout};

use super::arena::{Arena, FaultOutcome, NO_NODE, named};
use crate::node::public_address;

/// A node uses all lower descriptors for as long as it runs, so it cannot open anything.
const FILES_MAX: u64 = 8;
/// Interval at which a new client connects, or at which inodes that the node has freed are used up.
const INTERVAL: Duration = Duration::from_millis(250);

pub(super) async fn no_files(arena: &Arena, lasts: Duration, random: &mut StdRng) -> anyhow::Result<FaultOutcome> {
    let Some(node) = arena.any_node(random, |_| true) else { return Ok(NO_NODE) };
    let process = node.process_id().and_then(|id| Pid::from_raw(id as i32)).context("the node does not run")?;
    // The node has inherited the hard limit of this process.
    let low = Rlimit { current: Some(FILES_MAX), ..getrlimit(Resource::Nofile) };
    let before = prlimit(Some(process), Resource::Nofile, low)?;
    let until = Instant::now() + lasts;
    while Instant::now() < until {
        let _client = timeout(INTERVAL, TcpStream::connect(public_address(node.id()))).await;
        sleep(INTERVAL).await;
    }
    prlimit(Some(process), Resource::Nofile, before)?;
    Ok(FaultOutcome::Happened(named(&[node.id()])))
}

pub(super) async fn no_inodes(arena: &Arena, lasts: Duration, random: &mut StdRng) -> anyhow::Result<FaultOutcome> {
    let Some(node) = arena.any_node(random, |_| true) else { return Ok(NO_NODE) };
    let exhaust = async {
        let until = Instant::now() + lasts;
        while Instant::now() < until {
            node.disk().use_up_inodes(0).await?;
            sleep(INTERVAL).await;
        }
        anyhow::Ok(())
    };
    let exhausted = exhaust.await;
    node.disk().free_inodes().await?;
    exhausted.map(|()| FaultOutcome::Happened(named(&[node.id()])))
}
