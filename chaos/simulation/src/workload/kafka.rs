//! Kafka's clients, on a topic and on a stream without partitions. Both are resharded whenever the stream under load is.
//!
//! Holds: no acknowledged record is lost, doubled or out of order; offsets never change their records, and no fetch
//! skips one; only the offsets of a refused batch stay unused; an offset that exists is never out of range;
//! a group gets back its last commit; a deletion removes the records below its offset, and no others.

mod admin;
pub mod compacted;
mod ledger;
mod readers;
mod trimmed;
mod wire;
mod writers;

use std::sync::Arc;
use std::sync::atomic::{AtomicI32, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use rand::rngs::StdRng;
use rand::seq::IteratorRandom;
use rand::{Rng, SeedableRng};
use thalweg_catalog::StreamSettings;
use thalweg_client::{Client, CreateStream, StreamName};
use thalweg_types::Partitions;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use super::{APP, REPLICATION, client, create};
use crate::extras::Extras;
use crate::logs;
use crate::network::Dialler;
use crate::world::{Phase, World};
use ledger::{Ledger, Mark};
use trimmed::Arrivals;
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
const PAUSE_MS_MAX: u64 = 600;
/// Maximum time after the faults in which all batches must be written, and then the same for reading them.
const ENDS_WITHIN: Duration = Duration::from_secs(45);
/// Time in which a record that the native producer has given up may still be written, and replicas catch up.
const LATE: Duration = Duration::from_secs(5);

/// The streams that Kafka's clients use in a run.
pub(super) fn streams(extras: Extras) -> impl Iterator<Item = StreamName> {
    let uncompacted = [TOPIC, KEYED].into_iter().filter(move |_| extras.has_kafka).map(name);
    uncompacted.chain(extras.compaction.map(|_| compacted::stream()))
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
    let is_trimmed = world.plan.extras.rebuilds;
    if is_trimmed {
        actors.spawn(trimmed::trim(actor(), TOPIC));
        actors.spawn(trimmed::trim(actor(), KEYED));
    } else {
        actors.spawn(writers::put(actor()));
    }
    for index in [0, 3, PARTITIONS - 1] {
        let partition = Partition { stream: TOPIC, index };
        actors.spawn(writers::produce(actor(), partition));
        actors.spawn(writers::produce(actor(), Partition { stream: KEYED, index }));
        // These consumers cannot tell which offsets a trim has removed.
        if !is_trimmed {
            actors.spawn(readers::follow(actor(), partition));
            actors.spawn(readers::commit(actor(), partition));
        }
    }
    if world.plan.extras.changes_topic {
        for index in [0, 3] {
            actors.spawn(admin::delete(actor(), Partition { stream: TOPIC, index }));
        }
        for count in RAISED_PARTITIONS {
            actors.spawn(admin::add_partitions(actor(), count, [actor(), actor(), actor()]));
        }
    }
    let _ = world.phase.subscribe().wait_for(|phase| *phase != Phase::Load).await.is_ok();
    if timeout(ENDS_WITHIN, actors.join_all()).await.is_err() {
        return world.violated("liveness", format!("a producer of Kafka waits {ENDS_WITHIN:?} after the faults"));
    }
    sleep(LATE).await;
    let judging = async { if is_trimmed { trimmed::judge(actor()).await } else { judge(actor()).await } };
    if timeout(ENDS_WITHIN, judging).await.is_err() {
        world.violated("liveness", format!("Kafka's streams could not be read within {ENDS_WITHIN:?}"));
    }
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
    shared.check(shared.topic.lock().judge(&marks));
    shared.check(shared.topic.lock().judge_gaps(logs::was_refused));
    let client = client(&shared.world, actor.number.into());
    loop {
        match readers::read_stream(&client, &name(KEYED)).await {
            Ok(marks) => return shared.check(shared.keyed.lock().judge(&marks)),
            Err(_) => actor.pause().await,
        }
    }
}

/// What all clients share.
struct Shared {
    world: Arc<World>,
    topic: Mutex<Ledger>,
    keyed: Mutex<Ledger>,
    arrivals: Mutex<Arrivals>,
    /// The highest number of partitions that was acknowledged for the topic.
    partitions: AtomicI32,
}

impl Shared {
    fn new(world: Arc<World>) -> Arc<Shared> {
        let partitions = AtomicI32::new(PARTITIONS);
        Arc::new(Shared {
            world,
            topic: Mutex::default(),
            keyed: Mutex::default(),
            arrivals: Mutex::default(),
            partitions,
        })
    }

    /// Call it before the records are sent for the first time.
    fn send(&self, marks: &[Mark]) {
        let skew_ms = self.world.plan.skew_ms.iter().map(|skew| skew.unsigned_abs()).max().unwrap_or(0);
        let earliest = self.world.time.calendar().minus_ms(skew_ms);
        marks.iter().for_each(|mark| self.arrivals.lock().send(*mark, earliest));
    }

    fn acknowledge(&self, partition: Partition, first_offset: i64, marks: &[Mark]) {
        for (offset, mark) in (first_offset..).zip(marks) {
            self.arrivals.lock().acknowledge(*mark);
            match partition.stream {
                TOPIC => self.check(self.topic.lock().place(partition.index, offset, *mark)),
                _ => self.keyed.lock().acknowledge(*mark),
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
                // The clients of a compacted topic must reach the group coordinator, which may be on a spare machine.
                let spares = if world.plan.extras.compaction.is_some() { world.plan.spares } else { 0 };
                let is_known = |node: &u64| *node <= world.plan.nodes || world.machine(*node).view().is_some();
                let node = (1..=world.plan.nodes + spares)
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
        self.connection = Some(connection).filter(|_| outcome.is_ok() && self.random.random_bool(0.95));
        outcome
    }
}
