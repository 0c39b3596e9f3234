//! Kafka's clients, on a topic and on a stream without partitions. Both are resharded whenever the stream under load is.
//!
//! Holds: no acknowledged record is lost, doubled or out of order; offsets never change their records, and no fetch
//! skips one; only the offsets of a refused batch stay unused; an offset that exists is never out of range;
//! a group gets back its last commit; a deletion removes the records below its offset, and no others. A record may be missing
//! only if a trim or its expiry can have removed it.

mod admin;
pub mod compacted;
mod ledger;
mod members;
mod readers;
mod wire;
mod writers;

use std::sync::Arc;
use std::sync::atomic::{AtomicI32, Ordering};
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use rand::rngs::StdRng;
use rand::seq::IteratorRandom;
use rand::{Rng, SeedableRng};
use thalweg_catalog::StreamSettings;
use thalweg_client::{Client, CreateStream, StreamName};
use thalweg_types::Partitions;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use super::{APP, REPLICATION, client, create, now_ns, trims};
use crate::faults::FaultKind;
use crate::features::Features;
use crate::logs;
use crate::network::Dialler;
use crate::world::{Phase, World};
use ledger::{Ledger, Mark};
use wire::{Connection, Failure, Partition};

const TOPIC: &str = "topic";
const KEYED: &str = "keyed";
/// Each record has its data once more in this header.
const HEADER: &str = "copy";
/// As many as operations make shards.
const PARTITIONS: i32 = 6;
/// The numbers to which clients raise the partitions, in any order. Neither divides the hash space evenly.
const RAISED_PARTITIONS: [i32; 2] = [7, 10];
/// Number of the first client, which also seeds its choices.
const FIRST_CLIENT: u32 = 1_100;
const MEMBERS: usize = 3;
const PAUSE_MS_MAX: u64 = 600;
/// Maximum time after the faults in which all batches must be written, and then the same for reading them.
const ENDS_WITHIN: Duration = Duration::from_secs(45);
/// Time in which a record that the native producer has given up may still be written, and replicas catch up.
const LATE: Duration = Duration::from_secs(5);

/// The streams that Kafka's clients use in a run.
pub(super) fn streams(features: Features) -> impl Iterator<Item = StreamName> {
    uncompacted_streams(features).chain(features.compaction.map(|_| compacted::stream()))
}

/// Those of them that can be tiered and trimmed.
pub(super) fn uncompacted_streams(features: Features) -> impl Iterator<Item = StreamName> {
    [TOPIC, KEYED].into_iter().filter(move |_| features.has_kafka).map(name)
}

fn name(stream: &str) -> StreamName {
    stream.parse().expect("a valid name")
}

/// Creates both streams.
pub(super) async fn prepare(world: &World, client: &Client) {
    for (stream, partitions) in [(TOPIC, Some(Partitions(PARTITIONS as u32))), (KEYED, None)] {
        let settings = CreateStream {
            shard_count: Some(2),
            replication: Some(REPLICATION),
            settings: StreamSettings { partitions, ..StreamSettings::default() },
            ..CreateStream::default()
        };
        create(world, client, &name(stream), settings).await;
    }
}

/// Runs the clients until the faults end, and then reads and judges both streams.
pub async fn run(world: Arc<World>) {
    let shared = Shared::new(world.clone());
    let mut numbers = FIRST_CLIENT..;
    let mut actor = || Actor::new(shared.clone(), numbers.next().expect("the range has no end"));
    let mut actors = JoinSet::new();
    actors.spawn(writers::put(actor()));
    if world.plan.has(FaultKind::Trim) {
        actors.spawn(trim(actor(), TOPIC));
        actors.spawn(trim(actor(), KEYED));
    }
    for index in [0, 3, PARTITIONS - 1] {
        let partition = Partition { stream: TOPIC, index };
        actors.spawn(writers::produce(actor(), partition));
        actors.spawn(writers::produce(actor(), Partition { stream: KEYED, index }));
        actors.spawn(readers::follow(actor(), partition));
        actors.spawn(readers::commit(actor(), partition));
    }
    if world.plan.features.changes_topic {
        for index in [0, 3] {
            actors.spawn(admin::delete(actor(), Partition { stream: TOPIC, index }));
        }
        for count in RAISED_PARTITIONS {
            actors.spawn(admin::add_partitions(actor(), count, [actor(), actor(), actor()]));
        }
    }
    if world.plan.features.has_kafka_members {
        let owners = members::Owners::default();
        for _ in 0..MEMBERS {
            actors.spawn(members::take_part(actor(), owners.clone()));
        }
        if world.plan.features.seeks_kafka_group {
            actors.spawn(members::seek(actor()));
        }
    }
    let _ = world.phase.subscribe().wait_for(|phase| *phase != Phase::Load).await.is_ok();
    if timeout(ENDS_WITHIN, actors.join_all()).await.is_err() {
        return world.violated("liveness", format!("a producer of Kafka waits {ENDS_WITHIN:?} after the faults"));
    }
    sleep(LATE).await;
    if timeout(ENDS_WITHIN, judge(actor())).await.is_err() {
        world.violated("liveness", format!("Kafka's streams could not be read within {ENDS_WITHIN:?}"));
    }
}

/// Trims a stream until the load ends.
async fn trim(actor: Actor, stream: &str) {
    let world = &actor.shared.world;
    let approve = |before| actor.shared.ledger(stream).approve_trim(before);
    trims::trim_as_planned(world, &client(world, actor.number.into()), &name(stream), approve).await;
}

async fn judge(mut actor: Actor) {
    let (shared, mut marks) = (actor.shared.clone(), Vec::new());
    let partitions = shared.partitions.load(Ordering::Relaxed);
    if partitions > PARTITIONS {
        admin::await_partitions(&mut actor, partitions).await;
    }
    // A key only moves to a higher partition, so this order keeps that of its records.
    for index in 0..partitions {
        let partition = Partition { stream: TOPIC, index };
        marks.extend(readers::read_partition(&mut actor, partition).await);
        admin::judge_deletion(&mut actor, partition).await;
    }
    shared.check(shared.topic().judge(&marks));
    shared.check(shared.topic().judge_gaps(logs::was_refused));
    let marks = readers::read_stream(&client(&shared.world, actor.number.into()), &name(KEYED)).await;
    shared.check(shared.ledger(KEYED).judge(&marks));
    shared.world.cover("kafka: streams judged");
}

/// Judges both streams in a cluster that has loaded or restored a backup.
pub(super) async fn judge_copy(world: &World, client: &Client, backup_began_ns: u64) {
    for stream in uncompacted_streams(world.plan.features) {
        let marks = readers::read_stream(client, &stream).await;
        let verdict = world.kafka.of(world, stream.as_str()).judge_copy(&marks, backup_began_ns);
        if let Err(broken) = verdict {
            world.violated("kafka", format!("in the copy of `{stream}`, {broken}"));
        }
    }
}

/// What the clients know of both streams.
#[derive(Default)]
pub(crate) struct Ledgers {
    topic: Mutex<Ledger>,
    keyed: Mutex<Ledger>,
}

impl Ledgers {
    /// The ledger of a stream, which knows what the clocks have done so far.
    fn of(&self, world: &World, stream: &str) -> MutexGuard<'_, Ledger> {
        let mut ledger = if stream == TOPIC { self.topic.lock() } else { self.keyed.lock() };
        ledger.note_clocks(world.time.error_spread_ms(), world.time.moved_at_ms().map(|ms| ms * 1_000_000));
        ledger
    }
}

/// What all clients share.
struct Shared {
    world: Arc<World>,
    /// The highest number of partitions that was acknowledged for the topic.
    partitions: AtomicI32,
}

impl Shared {
    fn new(world: Arc<World>) -> Arc<Shared> {
        Arc::new(Shared { world, partitions: AtomicI32::new(PARTITIONS) })
    }

    fn ledger(&self, stream: &str) -> MutexGuard<'_, Ledger> {
        self.world.kafka.of(&self.world, stream)
    }

    fn topic(&self) -> MutexGuard<'_, Ledger> {
        self.ledger(TOPIC)
    }

    /// Call it before the records are sent for the first time.
    fn send(&self, stream: &str, marks: &[Mark]) {
        let mut ledger = self.ledger(stream);
        marks.iter().for_each(|mark| ledger.send(*mark, now_ns(), self.world.time.calendar()));
    }

    fn acknowledge(&self, partition: Partition, first_offset: i64, marks: &[Mark], is_retry: bool) {
        let mut ledger = self.ledger(partition.stream);
        // A node may no longer know the offset of an earlier attempt.
        let has_offset = first_offset != -1 || !is_retry;
        for (offset, mark) in (first_offset..).zip(marks) {
            ledger.settle(*mark, Some(now_ns()));
            if partition.stream == TOPIC && has_offset {
                self.check(ledger.place(partition.index, offset, *mark));
            }
        }
    }

    fn check(&self, rule: Result<(), String>) {
        rule.unwrap_or_else(|broken| self.violated(broken));
    }

    fn violated(&self, detail: String) {
        self.world.violated("kafka", detail);
    }
}

/// One client, with at most one connection.
struct Actor {
    shared: Arc<Shared>,
    number: u32,
    random: StdRng,
    connection: Option<Connection>,
    /// The machine that it calls, if it is a client of the second cluster.
    host: Option<String>,
}

impl Actor {
    fn new(shared: Arc<Shared>, number: u32) -> Actor {
        let random = StdRng::seed_from_u64(shared.world.plan.seed ^ u64::from(number) << 32);
        Actor { shared, number, random, connection: None, host: None }
    }

    fn is_loading(&self) -> bool {
        *self.shared.world.phase.borrow() == Phase::Load
    }

    async fn pause(&mut self) {
        sleep(Duration::from_millis(self.random.random_range(0..PAUSE_MS_MAX))).await;
    }

    /// Uses the connection. After a failure, and now and then without one, the next call goes to any node.
    async fn call<T>(
        &mut self,
        what: &str,
        call: impl AsyncFnOnce(&mut Connection) -> Result<T, Failure>,
    ) -> Result<T, Failure> {
        let world = &self.shared.world;
        let is_loading = self.is_loading();
        let mut connection = match (self.connection.take(), &self.host) {
            (Some(open), _) => open,
            (None, Some(host)) => Connection::open(&Dialler::new(APP, world.connections.clone()), host).await?,
            (None, None) => {
                // After the faults, a machine without a node is gone for good.
                let is_tried = |node: &u64| is_loading || world.machine(*node).view().is_some();
                // The group coordinator may be on a spare machine.
                let is_known = |node: &u64| *node <= world.plan.nodes || world.machine(*node).view().is_some();
                let node = (1..=world.plan.nodes + world.plan.spares)
                    .filter(is_known)
                    .filter(is_tried)
                    .choose(&mut self.random)
                    .unwrap_or(1);
                world.trace(format_args!("kafka {}: connects to node {node}", self.number));
                Connection::open(&Dialler::new(APP, world.connections.clone()), &world.machine(node).name).await?
            }
        };
        let outcome = call(&mut connection).await;
        let word = outcome.as_ref().map_or_else(|failure| format!("{failure:?}"), |_| "done".to_owned());
        world.trace(format_args!("kafka {}: {what} {word}", self.number));
        world.cover(format!("kafka {what} {word}"));
        self.connection = (outcome.is_ok() && self.random.random_bool(0.95)).then_some(connection);
        outcome
    }
}
