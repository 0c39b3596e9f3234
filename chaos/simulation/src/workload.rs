//! The clients. They all run on the machine called `app`.
//!
//! ```text
//!   Forming: create the stream ─► Load: producers, readers, operations ─► Healing: no new records,
//!   every outcome awaited; each open shard takes a fresh record; everything is read, also on each replica ─► Done
//! ```

pub mod backup;
pub mod delivery;
pub mod encryption;
pub mod failover;
pub mod finale;
pub mod kafka;
mod kinesis;
mod lasting;
pub mod operations;
mod pipelined;
pub mod plain;
pub mod probes;
pub mod producers;
pub mod progress;
pub mod queue;
pub mod readers;
pub mod recorder;
mod replicas;
pub mod tables;
pub mod tiering;
pub mod trigger;
mod trims;
pub mod workers;

use std::sync::Arc;
use std::time::Duration;

use thalweg_catalog::EncryptionMode;
use thalweg_client::{CallError, Client, Connector, CreateStream, ListShards, Options, ShardDescription, StreamName};
use tokio::task::JoinHandle;
use tokio::time::sleep;
use tonic::transport::{Channel, Endpoint};

use crate::faults::FaultKind;
use crate::features::Features;
use crate::network::{Dialler, PUBLIC_PORT};
use crate::world::{Phase, World};

/// Name of the clients' machine.
pub const APP: &str = "app";

/// Number of replicas of a shard.
pub const REPLICATION: u32 = 3;

/// A retention that is longer than all the time that passes in a run.
const LASTING_RETENTION_HOURS: u32 = 365 * 24;

/// The stream under load.
pub fn stream() -> StreamName {
    "load".parse().expect("a valid name")
}

/// Simulated time of the current machine, in nanoseconds.
pub fn now_ns() -> u64 {
    turmoil::sim_elapsed().map_or(0, |elapsed| elapsed.as_nanos() as u64)
}

/// A client of the cluster with connections of its own.
pub fn client(world: &World, number: u64) -> Client {
    client_of(world, APP, (1..=world.plan.nodes).map(|id| format!("node-{id}")), number)
}

/// A client on the machine `from`, of the cluster that runs on these machines.
pub fn client_of(world: &World, from: &str, machines: impl IntoIterator<Item = String>, number: u64) -> Client {
    let endpoints = machines.into_iter().map(|name| format!("{name}:{PUBLIC_PORT}"));
    let mut options = Options::new(endpoints);
    options.connector = Arc::new(Dialler::new(from, world.connections.clone()));
    options.seed = Some(world.plan.seed.wrapping_mul(31) ^ number);
    // With one fault at a time, only the zone of the affected node is interesting.
    let zone = world.plan.zone(if world.plan.features.checks_progress { world.plan.victim } else { number });
    options.zone = world.plan.features.has_zones.then_some(zone).inspect(|_| world.cover("client in a zone"));
    Client::connect(options).expect("the endpoints are well formed")
}

/// A new connection from the clients' machine to a port of a node.
async fn channel(world: &World, node: u64, port: u16) -> Result<Channel, tonic::transport::Error> {
    let endpoint = Endpoint::from_shared(format!("http://node-{node}:{port}")).expect("a valid address");
    Dialler::new(APP, world.connections.clone()).connect(endpoint).await
}

/// The open shards of the stream under load.
pub(crate) async fn open_shards(client: &Client) -> Result<Vec<ShardDescription>, CallError> {
    open_shards_of(client, &stream()).await
}

async fn open_shards_of(client: &Client, stream: &StreamName) -> Result<Vec<ShardDescription>, CallError> {
    let shards = client.streams().list_shards(stream, ListShards::default()).await?;
    Ok(shards.into_iter().filter(ShardDescription::is_open).collect())
}

/// Runs the clients from the beginning to the end.
pub async fn run(world: Arc<World>) -> turmoil::Result {
    let ops = client(&world, 0);
    prepare(&world, &ops).await;
    world.phase.send_replace(Phase::Load);
    let mut producing = Vec::new();
    for number in 0..world.plan.load.producers {
        producing.push(tokio::spawn(producers::produce(world.clone(), number)));
    }
    for number in 0..world.plan.load.tails {
        tokio::spawn(readers::follow(world.clone(), number));
    }
    for number in 0..world.plan.load.catch_ups {
        tokio::spawn(readers::catch_up(world.clone(), number));
    }
    if world.plan.features.probes_latest {
        tokio::spawn(probes::probe_latest(world.clone()));
    }
    if world.plan.features.misdirects {
        tokio::spawn(probes::misdirect(world.clone()));
    }
    let Features { plain_producers, pipelined_producers, sdk_producers, .. } = world.plan.features;
    for number in 0..plain_producers {
        producing.push(tokio::spawn(plain::produce(world.clone(), number)));
    }
    for number in plain_producers..plain_producers + pipelined_producers {
        producing.push(tokio::spawn(pipelined::produce(world.clone(), number)));
    }
    for number in 0..sdk_producers {
        producing.push(tokio::task::spawn_local(kinesis::produce(world.clone(), number)));
    }
    if world.plan.has(FaultKind::Trim) {
        tokio::spawn(trims::operate(world.clone()));
    }
    if let Some(plan) = world.plan.features.trigger {
        tokio::spawn(trigger::operate(world.clone(), plan));
    }
    if let Some(plan) = world.plan.features.queue {
        tokio::spawn(queue::work(world.clone(), plan));
    }
    if world.plan.features.workers > 0 {
        tokio::spawn(workers::work(world.clone()));
    }
    if let Some(plan) = world.plan.features.delivery {
        tokio::spawn(delivery::deliver(world.clone(), plan));
    }
    if let Some(plan) = world.plan.features.tables {
        producing.push(tokio::spawn(tables::contend(world.clone(), plan)));
    }
    if world.plan.features.has_kafka {
        producing.push(tokio::spawn(kafka::run(world.clone())));
    }
    if let Some(plan) = world.plan.features.compaction {
        producing.push(tokio::task::spawn_local(kafka::compacted::run(world.clone(), plan)));
    }
    if let Some(plan) = world.plan.features.tiering {
        tokio::spawn(tiering::operate(world.clone(), plan));
    }
    if let Some(plan) = world.plan.features.encryption {
        producing.push(tokio::task::spawn_local(encryption::operate(world.clone(), plan)));
    }
    if world.plan.features.checks_progress {
        producing.push(tokio::task::spawn_local(progress::probe(world.clone())));
    }
    tokio::spawn(readers::observe(world.clone()));
    tokio::spawn(operations::operate(world.clone(), ops.clone()));
    tokio::spawn(lasting::check(world.clone()));
    tokio::join!(finish(&world, &ops, producing), Box::pin(backup::drill(&world)), Box::pin(failover::drill(&world)));
    replicas::compare(&world).await;
    world.phase.send_replace(Phase::Done);
    Ok(())
}

/// Waits for the end of the faults and for the outcomes of the producers, and reads everything.
async fn finish(world: &Arc<World>, ops: &Client, producing: Vec<JoinHandle<()>>) {
    let mut phase = world.phase.subscribe();
    let _ = phase.wait_for(|phase| *phase >= Phase::Healing).await.is_ok();
    let outcomes = async {
        for task in producing {
            let _ = task.await;
        }
    };
    tokio::join!(finale::serve(world, ops), outcomes);
    finale::read(world, ops).await;
}

async fn prepare(world: &World, ops: &Client) {
    if let Some(plan) = world.plan.features.encryption {
        Box::pin(encryption::prepare(world, ops, plan)).await;
    }
    if world.plan.features.checks_progress {
        encryption::set_mode(world, ops, EncryptionMode::All).await;
    }
    let settings = CreateStream {
        shard_count: Some(world.plan.shards),
        replication: Some(REPLICATION),
        ..CreateStream::default()
    };
    create(world, ops, &stream(), settings).await;
    world.recorder.retention(0, now_ns(), 24);
    world.trace(format_args!("app: the stream is there"));
    if world.plan.features.has_kafka {
        kafka::prepare(world, ops).await;
    }
    if let Some(plan) = world.plan.features.compaction {
        kafka::compacted::prepare(world, ops, plan).await;
    }
}

async fn create(world: &World, ops: &Client, name: &StreamName, settings: CreateStream) {
    loop {
        match ops.streams().create(name, settings.clone()).await {
            Ok(_) => break,
            Err(error) => world.trace(format_args!("app: not created yet: {error}")),
        }
        if ops.streams().describe(name).await.is_ok() {
            break;
        }
        sleep(Duration::from_millis(500)).await;
    }
}
