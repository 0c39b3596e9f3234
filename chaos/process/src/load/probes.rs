//! Small clients that write to and read from every shard, through every API and node, and record how long they wait.
//!
//! Plain and Kinesis probes stay with one node. Native and Kafka probes know all nodes, and find the leaders themselves.
//! All probes connect before the fault. Their records become part of the history that the checker judges.
//!
//! Holds: a wait lasts from a probe's first attempt until its next success, however many attempts fail in between.

mod backlog;
mod grpc;
mod kafka;
mod kinesis;
mod times;
mod waits;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::time::Duration;

use anyhow::Context;
use futures::future::join_all;
use parking_lot::Mutex;
use thalweg_checker::{Hash, Outcome, Place, Producer, Read, Seen, Start, Write};
use thalweg_client::{Record, ShardDescription, ShardId, StreamName};
use thalweg_types::SequenceNumber;
use tokio::task::JoinSet;
use tokio::time::{Instant, Interval, MissedTickBehavior, sleep, timeout};

use self::waits::Waits;
pub(crate) use self::waits::{Api, Operation, Probe, Wait};
use crate::cluster::Cluster;
use crate::faults::Arena;
use crate::record::Recorder;

/// Interval at which each API writes to each shard. It is the resolution of the measured pauses.
const INTERVAL: Duration = Duration::from_millis(150);
/// Pause after a failed attempt.
const RETRY: Duration = Duration::from_millis(100);
/// Timeout of one attempt, as in the AWS SDKs. A shorter one would hide a call that a node never answers.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(60);
/// Maximum time until every probe succeeds on a healthy cluster.
const WORKING_WITHIN: Duration = Duration::from_secs(90);
/// The first number of the probes among the clients and readers of the history.
const FIRST_CLIENT: u32 = 2_000;

/// The running probes.
pub(crate) struct Probes {
    shared: Arc<Shared>,
    writers: JoinSet<()>,
    readers: JoinSet<()>,
}

struct Shared {
    stream: StreamName,
    shards: Vec<ShardDescription>,
    recorder: Arc<Recorder>,
    waits: Mutex<Waits>,
    offsets: Mutex<kafka::Offsets>,
    clients: AtomicU32,
    is_stopping: AtomicBool,
}

/// Writes one record through some API.
trait Put: Send {
    fn put(&mut self, record: Record) -> impl Future<Output = anyhow::Result<SequenceNumber>> + Send;
}

impl Probes {
    /// Starts all probes. The stream must be a topic with one partition for each shard.
    pub(crate) fn start(arena: &Arena) -> anyhow::Result<Probes> {
        let shared = Arc::new(Shared {
            stream: arena.stream.clone(),
            shards: arena.view().open_shards().cloned().collect(),
            recorder: arena.recorder.clone(),
            waits: Mutex::default(),
            offsets: Mutex::default(),
            clients: AtomicU32::new(FIRST_CLIENT),
            is_stopping: AtomicBool::new(false),
        });
        let mut probes = Probes { shared, writers: JoinSet::new(), readers: JoinSet::new() };
        let nodes = arena.cluster.ids();
        grpc::start_native(&mut probes, arena.cluster.client(Duration::from_secs(10)));
        kafka::start(&mut probes, &nodes)?;
        for (turn, node) in (0..).zip(&nodes) {
            let pace = Pace { turn, turns: nodes.len() as u32 };
            grpc::start_plain(&mut probes, *node, pace)?;
            kinesis::start(&mut probes, *node, pace)?;
        }
        Ok(probes)
    }

    /// Adds probes that read the oldest records. They start after a second.
    pub(crate) fn read_backlog(&mut self, cluster: &Cluster) -> anyhow::Result<()> {
        backlog::start(self, cluster)
    }

    /// Checks arrival times and reads by time, for every shard and through every node.
    pub(crate) async fn check_times(&self, cluster: &Cluster, when: &str) {
        let shared = &*self.shared;
        let check = async |node, shard| {
            let checked = async { times::check(&kinesis::Kinesis::new(shared, node)?, shard).await };
            if let Err(error) = checked.await {
                shared.recorder.violation(format!("{when}, {shard} through node {node}: {error:#}"));
            }
        };
        let nodes = cluster.ids();
        join_all(shared.shards.iter().flat_map(|shard| nodes.iter().map(|node| check(*node, shard.id)))).await;
    }

    /// Waits until every probe has succeeded again.
    pub(crate) async fn wait_working(&self) -> anyhow::Result<()> {
        let since = self.shared.recorder.elapsed();
        loop {
            sleep(RETRY).await;
            let Some(stuck) = self.shared.waits.lock().without_success(since) else { return Ok(()) };
            let is_in_time = self.shared.recorder.elapsed() < since + WORKING_WITHIN;
            anyhow::ensure!(is_in_time, "no success within {WORKING_WITHIN:?} on a healthy cluster: {stuck}");
        }
    }

    /// The waits from `since` until now, with times that count from `since`.
    pub(crate) fn waits(&self, since: Duration) -> Vec<Wait> {
        self.shared.waits.lock().between(since, self.shared.recorder.elapsed())
    }

    /// Stops the probes, and checks that Kafka's consumers have received what its producers wrote.
    pub(crate) async fn stop(mut self) -> anyhow::Result<()> {
        self.shared.is_stopping.store(true, Ordering::Relaxed);
        super::finish(&mut self.writers).await?;
        let deadline = Instant::now() + WORKING_WITHIN;
        let missing = || self.shared.offsets.lock().missing();
        while missing().is_some() && Instant::now() < deadline {
            sleep(RETRY).await;
        }
        self.readers.shutdown().await;
        missing().map_or(Ok(()), |what| Err(anyhow::anyhow!(what)))
    }
}

/// The nodes take turns, so that the load on a shard does not depend on their number.
#[derive(Clone, Copy)]
struct Pace {
    turn: u32,
    turns: u32,
}

impl Pace {
    const ALONE: Pace = Pace { turn: 0, turns: 1 };

    fn ticks(self) -> Interval {
        let mut ticks = tokio::time::interval_at(Instant::now() + INTERVAL * self.turn, INTERVAL * self.turns);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Skip);
        ticks
    }
}

impl Shared {
    fn next_client(&self) -> u32 {
        self.clients.fetch_add(1, Ordering::Relaxed)
    }

    /// Numbers for the records of a writer. They end when the probes are stopped.
    fn serials(&self) -> impl Iterator<Item = u64> + Send {
        (0..).take_while(|_| !self.is_stopping.load(Ordering::Relaxed))
    }

    fn begin(&self, probe: Probe) {
        self.waits.lock().begin(probe, self.recorder.elapsed());
    }

    fn succeed(&self, probe: Probe) {
        self.waits.lock().succeed(probe, self.recorder.elapsed());
    }

    /// Notes a success of a probe that waits for the next one immediately.
    fn advance(&self, probe: Probe) {
        self.succeed(probe);
        self.begin(probe);
    }

    async fn fail(&self, probe: Probe, error: anyhow::Error) {
        self.waits.lock().fail(probe, format!("{error:#}"));
        sleep(RETRY).await;
    }

    /// The entry in the history for a record that is sent now.
    fn sent(&self, client: u32, serial: u64, record: &Record) -> Write {
        let call = self.recorder.now();
        Write {
            client,
            key: 0,
            serial,
            hash: Hash::of(&record.partition_key, &record.data),
            hash_key: record.explicit_hash_key,
            producer: Producer::Plain,
            attempts: 1,
            call,
            done: call,
            outcome: Outcome::Indefinite,
        }
    }

    /// Writes one record after the other to a shard.
    async fn write(self: Arc<Self>, probe: Probe, pace: Pace, mut api: impl Put) {
        let client = self.next_client();
        let explicit_hash_key =
            self.shards.iter().find(|shard| shard.id == probe.shard).map(|shard| shard.range.start());
        let mut ticks = pace.ticks();
        self.begin(probe);
        for serial in self.serials() {
            let record = Record { explicit_hash_key, ..Record::new(format!("probe-{client}"), serial.to_string()) };
            let sent = self.sent(client, serial, &record);
            let bytes = record.counted_bytes();
            match timeout(ATTEMPT_TIMEOUT, api.put(record)).await.context("no answer").flatten() {
                Ok(number) => {
                    let outcome = Outcome::Ok(Place { shard: number.shard(), position: number.into(), arrived_ms: 0 });
                    self.recorder.write(Write { done: self.recorder.now(), outcome, ..sent }, bytes);
                    self.succeed(probe);
                    ticks.tick().await;
                    self.begin(probe);
                }
                Err(error) => {
                    self.recorder.write(sent, bytes);
                    self.fail(probe, error).await;
                }
            }
        }
    }
}

/// Adds the pages that one reader receives from one shard to the history.
struct Pages {
    recorder: Arc<Recorder>,
    next: Read,
}

impl Pages {
    fn from_horizon(shared: &Shared, shard: ShardId) -> Pages {
        let call = shared.recorder.now();
        let next = Read {
            reader: shared.next_client(),
            shard,
            call,
            done: call,
            start: Start::Horizon,
            records: Vec::new(),
            end: false,
            fresh: false,
            last: false,
        };
        Pages { recorder: shared.recorder.clone(), next }
    }

    fn add(&mut self, records: Vec<Seen>) {
        let done = self.recorder.now();
        self.recorder.read(Read { done, records, ..self.next.clone() });
        self.next.call = done;
        self.next.start = Start::Continue;
    }
}

fn seen(sequence_number: &str, partition_key: &str, data: &[u8]) -> anyhow::Result<Seen> {
    let position = sequence_number.parse::<SequenceNumber>()?.into();
    Ok(Seen { position, hash: Hash::of(partition_key, data), arrived_ms: 0 })
}
