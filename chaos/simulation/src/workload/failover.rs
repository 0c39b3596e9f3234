//! The cluster backs itself up on a schedule, a standby follows the backups, and an operator opens the standby during the
//! faults. The source is down at that time or alive, and goes on taking records afterwards, as the standby does.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use rand::Rng;
use rand::rngs::StdRng;
use serde::{Deserialize, Serialize};
use thalweg_checker::{Hash, History, Outcome, Place, Start, check_failover};
use thalweg_client::standby::{BackupLocation, StandbyDescription, StandbyState};
use thalweg_client::{Client, ListShards, Position, ReadOptions, ShardId};
use thalweg_types::Clock;
use tokio::time::{Instant, sleep, sleep_until};

use super::recorder::Recorder;
use super::{APP, client, client_of, kafka, now_ns, open_shards, producers, stream, tiering};
use crate::world::{Phase, World};

const RETRY: Duration = Duration::from_millis(500);
/// Maximum time from the end of the faults until the standby is open and has been read.
const ENDS_WITHIN: Duration = Duration::from_secs(150);
/// Number of the client that writes to the standby.
const WRITER: u32 = 3_000_000;
/// Records that it writes before a split, and again after it.
const RECORDS: u64 = 20;

/// The failover of a seed.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct FailoverPlan {
    /// The interval of the backups.
    pub every_secs: u64,
    /// How far back they are kept.
    pub keep_secs: u64,
    /// When the operator opens the standby, from the start of the load.
    pub open_at_ms: u64,
    /// Whether the standby has storage to tier what it loads.
    pub is_tiered: bool,
    /// When the standby loses power, from the start of the run.
    pub power_cuts_at_ms: [Option<u64>; 2],
}

impl FailoverPlan {
    pub(crate) fn draw(load_ms: u64, random: &mut StdRng) -> FailoverPlan {
        let open_at_ms = random.random_range(load_ms / 2..load_ms * 9 / 10);
        let power_cuts_at_ms = [random.random_range(3_000..open_at_ms), open_at_ms + random.random_range(0..4_000)];
        FailoverPlan {
            every_secs: [1, 3, 8][random.random_range(0..3)],
            keep_secs: [8, 20, 3_600][random.random_range(0..3)],
            open_at_ms,
            is_tiered: random.random(),
            power_cuts_at_ms: power_cuts_at_ms.map(|at_ms| random.random_bool(0.5).then_some(at_ms)),
        }
    }
}

/// What the checker needs of the standby.
#[derive(Default)]
pub struct Failover {
    recorder: Recorder,
    /// Set when the standby has been read: when its last backup began at the earliest, in nanoseconds.
    backup_began: Mutex<Option<u64>>,
    /// Each rise of the latest time that a clock of the source has shown, with the time of the simulation.
    clocks: Mutex<Vec<(u64, u64)>>,
}

impl Failover {
    /// The director calls this in each step.
    pub(crate) fn note_clocks(&self, world: &World) {
        let latest = world.machines.iter().map(|machine| machine.clock.now().0).max().unwrap_or(0);
        let mut clocks = self.clocks.lock();
        if clocks.last().is_none_or(|(before, _)| latest > *before) {
            clocks.push((latest, world.time.now_ms()));
        }
    }

    /// A time of the simulation at which no clock had shown `wall_ms` yet. A backup is dated by a clock that may be wrong.
    fn ns_before(&self, wall_ms: u64) -> u64 {
        let clocks = self.clocks.lock();
        clocks[..clocks.partition_point(|(shown, _)| *shown < wall_ms)].last().map_or(0, |(_, at_ms)| at_ms * 1_000_000)
    }
}

/// Runs until the standby has been opened, written to and read.
pub async fn drill(world: &Arc<World>) {
    let Some(plan) = world.plan.features.failover else { return };
    let standby = client_of(world, APP, [world.standby.name.clone()], 791);
    let too_late = async {
        let _ = world.phase.subscribe().wait_for(|phase| *phase > Phase::Load).await.is_ok();
        sleep(ENDS_WITHIN).await;
    };
    tokio::select! {
        biased;
        () = fail_over(world, plan, &standby) => {}
        () = too_late => {
            let state = (standby.standby().describe().await, client(world, 792).standby().schedule().await);
            world.violated("failover liveness", format!("not opened and read within {ENDS_WITHIN:?}: {state:?}"));
        }
    }
}

/// Repeats a call until it succeeds.
async fn insist<T, E: std::fmt::Display>(world: &World, what: &str, call: impl AsyncFn() -> Result<T, E>) -> T {
    loop {
        match call().await {
            Ok(answer) => return answer,
            Err(error) => world.trace(format_args!("failover: cannot {what} yet: {error}")),
        }
        sleep(RETRY).await;
    }
}

async fn fail_over(world: &World, plan: FailoverPlan, standby: &Client) {
    let open_at = Instant::now() + Duration::from_millis(plan.open_at_ms);
    let location = BackupLocation { url: tiering::URL.to_owned(), connection: String::new() };
    let (every, keep) = (Duration::from_secs(plan.every_secs), Duration::from_secs(plan.keep_secs));
    let (source, calls) = (client(world, 790).standby(), standby.standby());
    insist(world, "set the schedule", async || source.set_schedule(location.clone(), Some(every), Some(keep)).await)
        .await;
    if let Some(tiering) = world.plan.features.tiering.filter(|_| plan.is_tiered) {
        insist(world, "tier the standby", async || standby.tiering().set(&tiering.storage()).await).await;
    }
    insist(world, "follow", async || calls.follow(location.clone(), None).await).await;
    sleep_until(open_at).await;
    wait_for(world, standby, |described| described.loaded_backup_ms > 0).await;
    let is_down = world.machines.iter().all(|machine| machine.view().is_none());
    world.cover(if is_down {
        "failover: opened while the source is down"
    } else {
        "failover: opened beside the source"
    });
    insist(world, "open", async || calls.begin_open(false).await).await;
    let opened = wait_for(world, standby, |described| described.state() == StandbyState::Open).await;
    world.trace(format_args!("failover: {opened:?}"));
    write(world, standby, 0).await;
    // The new shards have ids that the source may give as well.
    let first = insist(world, "list", async || open_shards(standby).await).await.first().map(|shard| shard.id);
    if let Some(shard) = first {
        let split = standby.streams().split(&stream(), shard, None).await.map(drop);
        world.trace(format_args!("failover: {shard} was split: {split:?}"));
    }
    write(world, standby, 1).await;
    let _ = world.phase.subscribe().wait_for(|phase| *phase > Phase::Load).await.is_ok();
    let shards =
        insist(world, "list", async || standby.streams().list_shards(&stream(), ListShards::default()).await).await;
    for shard in shards {
        read(world, standby, shard.id).await;
    }
    let backup_began_ns = world.failover.ns_before(opened.loaded_backup_ms);
    kafka::judge_copy(world, standby, backup_began_ns).await;
    *world.failover.backup_began.lock() = Some(backup_began_ns);
}

async fn wait_for(world: &World, standby: &Client, holds: impl Fn(&StandbyDescription) -> bool) -> StandbyDescription {
    let describe = async || match standby.standby().describe().await {
        Ok(Some(described)) if holds(&described) => Ok(described),
        other => Err(format!("{other:?}")),
    };
    insist(world, "go on", describe).await
}

async fn write(world: &World, standby: &Client, serial: u64) {
    for key in 0..RECORDS {
        let (record, sent) = producers::record(WRITER, key, serial, 10);
        let outcome = match standby.append(&stream(), vec![record]).await.as_deref() {
            Ok([at]) => Outcome::Ok(Place { shard: at.shard, position: at.sequence_number.into(), arrived_ms: 0 }),
            _ => Outcome::Indefinite,
        };
        world.cover(if outcome == Outcome::Indefinite { "failover: write failed" } else { "failover: record written" });
        world.failover.recorder.wrote(sent, now_ns(), outcome);
    }
}

async fn read(world: &World, standby: &Client, shard: ShardId) {
    let mut position = Position::TrimHorizon;
    loop {
        let (call, options) = (now_ns(), ReadOptions::default());
        let page = insist(world, "read", async || standby.read_page(&stream(), shard, position, options).await).await;
        world.failover.recorder.read(0, shard, (call, now_ns()), Start::Continue, &page.records, (false, false, false));
        if page.end.is_some() || (page.records.is_empty() && page.millis_behind_latest == 0) {
            return;
        }
        position = Position::Index(page.next_index);
    }
}

/// Reports what the checker finds in the histories of both clusters.
pub fn judge(world: &World) {
    let Some(backup_began) = *world.failover.backup_began.lock() else { return };
    let mut standby = world.failover.recorder.take();
    let mut source = world.recorder.check(History::clone);
    if let Some(moved_ms) = world.time.moved_at_ms() {
        [&mut source, &mut standby].into_iter().for_each(|history| excuse_expired(history, moved_ms * 1_000_000));
    }
    let report = check_failover(&source, &standby, backup_began);
    world.cover("failover: standby judged");
    (0..report.figures.records_read).for_each(|_| world.cover("failover: record read from the standby"));
    world.report("failover", report);
}

/// The standby expires records by its own clock, so it need not have those that were sent until time last moved.
fn excuse_expired(history: &mut History, moved_ns: u64) {
    let mut old = BTreeSet::<Hash>::new();
    for write in history.writes.iter_mut().filter(|write| write.call <= moved_ns && write.outcome != Outcome::Definite)
    {
        write.outcome = Outcome::Indefinite;
        old.insert(write.hash);
    }
    history.reads.iter_mut().for_each(|read| read.records.retain(|seen| !old.contains(&seen.hash)));
}
