//! The clients of a run: writers and readers, which work until they are stopped.
//!
//! ```text
//!   writers ── producers: idempotent, plain, and plain ones that resend records with unknown outcomes
//!   readers ── pollers from the horizon and from the latest, tails, fan-out, slow readers
//!                 │
//!                 └──► Recorder: every operation, its interval, its outcome
//! ```
//! Holds: every payload is unique and identifies its writer, and every operation is recorded.

pub(crate) mod ballast;
mod fan_out;
mod payload;
mod pollers;
pub(crate) mod probes;
mod tails;
mod writers;

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use serde::Deserialize;
use thalweg_checker::{Position, Seen};
use thalweg_client::{Client, ConsumedRecord, StreamName};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::Instant;

use crate::record::Recorder;
use writers::{Manner, Writer};

/// Maximum time to wait for outcomes after the end of the load. It is longer than any writer tries.
const LAST_OUTCOMES: Duration = Duration::from_secs(150);
/// Maximum time after the last write until all readers that follow the stream have everything.
const FOLLOWED_WITHIN: Duration = Duration::from_secs(60);
/// Interval at which their progress is checked.
const PAUSE: Duration = Duration::from_millis(500);

/// Records a second that a burst sends.
const BURST_PER_SECOND: u32 = 8_000;

/// The clients and their load: the table `[load]` of a scenario.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub(crate) struct LoadPlan {
    /// Records a second, for all writers together.
    pub(crate) records_per_second: u32,
    /// Smallest and largest record in bytes.
    pub(crate) record_bytes: (usize, usize),
    /// Partition keys of each writer.
    pub(crate) keys: u32,
    /// Number of idempotent producers.
    pub(crate) idempotent: u32,
    /// Number of producers without idempotence that report unknown outcomes.
    pub(crate) plain: u32,
    /// Number of producers without idempotence that resend records with unknown outcomes.
    pub(crate) retrying: u32,
    /// Share of records with the same key, 0 to 1.
    pub(crate) hot_key: f64,
    /// Number of consumers of the whole stream.
    pub(crate) tails: u32,
    /// Number of slow consumers, which also restart from their checkpoint.
    pub(crate) slow: u32,
    /// Number of consumers that subscribe to every shard under a registered name.
    pub(crate) fan_out: u32,
    /// Number of readers that repeatedly read from the horizon.
    pub(crate) catch_up: u32,
    /// Number of readers that repeatedly start after the newest record.
    pub(crate) latest: u32,
}

impl Default for LoadPlan {
    fn default() -> LoadPlan {
        LoadPlan {
            records_per_second: 400,
            record_bytes: (64, 2_048),
            keys: 64,
            idempotent: 2,
            plain: 1,
            retrying: 1,
            hot_key: 0.0,
            tails: 1,
            slow: 1,
            fan_out: 1,
            catch_up: 1,
            latest: 1,
        }
    }
}

/// What every client needs.
#[derive(Clone)]
struct Context {
    client: Client,
    stream: StreamName,
    recorder: Arc<Recorder>,
}

/// The running clients.
pub(crate) struct Load {
    stop_writing: watch::Sender<bool>,
    stop_reading: watch::Sender<bool>,
    writers: JoinSet<()>,
    readers: JoinSet<()>,
    /// Readers that should keep up with the whole stream.
    followers: Vec<u32>,
}

impl Load {
    /// Starts all clients, each with connections of its own.
    pub(crate) fn start(
        plan: &LoadPlan,
        stream: &StreamName,
        recorder: &Arc<Recorder>,
        seed: u64,
        client: impl Fn() -> Client,
    ) -> Load {
        let mut load = Load {
            stop_writing: watch::Sender::new(false),
            stop_reading: watch::Sender::new(false),
            writers: JoinSet::new(),
            readers: JoinSet::new(),
            followers: Vec::new(),
        };
        let context = || Context { client: client(), stream: stream.clone(), recorder: recorder.clone() };
        let mut random = StdRng::seed_from_u64(seed);
        let manners = [
            vec![Manner::Idempotent; plan.idempotent as usize],
            vec![Manner::Plain; plan.plain as usize],
            vec![Manner::Retrying; plan.retrying as usize],
        ]
        .concat();
        for (id, manner) in (1..).zip(manners.iter().copied()) {
            let writer = Writer::new(id, manner, plan, manners.len() as u32, random.random());
            load.writers.spawn(writer.run(context(), load.stop_writing.subscribe()));
        }
        load.start_readers(plan, context);
        load
    }

    fn start_readers(&mut self, plan: &LoadPlan, context: impl Fn() -> Context) {
        let mut ids = 1u32..;
        let mut next = || ids.next().expect("numbers do not run out");
        for _ in 0..plan.tails {
            let id = next();
            self.followers.push(id);
            self.readers.spawn(tails::follow(context(), id, None, self.stop_reading.subscribe()));
        }
        for _ in 0..plan.slow {
            let pace = Some(Duration::from_millis(250));
            self.readers.spawn(tails::follow(context(), next(), pace, self.stop_reading.subscribe()));
        }
        for _ in 0..plan.fan_out {
            let id = next();
            self.followers.push(id);
            self.readers.spawn(fan_out::follow(context(), id, self.stop_reading.subscribe()));
        }
        for _ in 0..plan.catch_up {
            self.readers.spawn(pollers::from_horizon(context(), next(), self.stop_reading.subscribe()));
        }
        for _ in 0..plan.latest {
            self.readers.spawn(pollers::from_latest(context(), next(), self.stop_reading.subscribe()));
        }
    }

    /// Stops the writers, and waits until every record has its outcome.
    pub(crate) async fn stop_writing(&mut self) -> anyhow::Result<()> {
        self.stop_writing.send_replace(true);
        finish(&mut self.writers).await
    }

    /// Waits until every follower has the last record of every shard. Otherwise a follower that has
    /// stopped for good would not be noticed.
    pub(crate) async fn wait_followed(&self, recorder: &Recorder) {
        let deadline = Instant::now() + FOLLOWED_WITHIN;
        loop {
            let behind = recorder.behind(&self.followers);
            if behind.is_empty() {
                return;
            }
            if Instant::now() >= deadline {
                for (reader, shard) in behind {
                    recorder.violation(format!("reader {reader} has not reached the end of {shard}"));
                }
                return;
            }
            tokio::time::sleep(PAUSE).await;
        }
    }

    /// Stops the readers at their current positions.
    pub(crate) async fn stop_reading(&mut self) -> anyhow::Result<()> {
        self.stop_reading.send_replace(true);
        finish(&mut self.readers).await
    }
}

/// Number of the next burst's writer.
static NEXT_BURST: AtomicU32 = AtomicU32::new(10_000);

/// Writes as much as possible to one key for the given time, and waits for the outcomes.
pub(crate) async fn burst(
    client: Client,
    stream: &StreamName,
    recorder: &Arc<Recorder>,
    seed: u64,
    lasts: Duration,
) -> anyhow::Result<()> {
    let id = NEXT_BURST.fetch_add(1, Ordering::Relaxed);
    let plan = LoadPlan {
        records_per_second: BURST_PER_SECOND,
        record_bytes: (200, 4_096),
        hot_key: 1.0,
        ..LoadPlan::default()
    };
    let context = Context { client, stream: stream.clone(), recorder: recorder.clone() };
    let stop = watch::Sender::new(false);
    let writer = tokio::spawn(Writer::new(id, Manner::Idempotent, &plan, 1, seed).run(context, stop.subscribe()));
    tokio::time::sleep(lasts).await;
    stop.send_replace(true);
    Ok(writer.await?)
}

async fn finish(tasks: &mut JoinSet<()>) -> anyhow::Result<()> {
    while let Some(ended) = tasks.join_next().await {
        ended?;
    }
    Ok(())
}

/// Converts a record for the checker.
fn seen(record: &ConsumedRecord) -> Seen {
    Seen {
        position: Position::from(record.sequence_number),
        hash: thalweg_checker::Hash::of(&record.partition_key, &record.data),
        arrived_ms: record.arrived.0,
    }
}
