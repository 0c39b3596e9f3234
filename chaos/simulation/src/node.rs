//! One run of a node: the core of the real server, on this machine's disk, clock and network.

use std::future::pending;
use std::io;
use std::net::Ipv4Addr;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures::{Stream, StreamExt};
use thalweg_access::{Access, AccessConfig, Auth, Peer};
use thalweg_client::{Client, Options};
use thalweg_controller::Advertised;
use thalweg_delivery::{Outside, PlacelessBuckets, Storage};
use thalweg_kafka::{Kafka, Listener};
use thalweg_server::core::{Core, CoreOptions, CoreParts};
use thalweg_server::{Calling, Data, InProcessPort, serve, without_access_control};
use thalweg_storage::{Driver, RecordStore};
use thalweg_types::{Clock, Incarnation};

use crate::bucket::BucketAccess;
use crate::elsewhere::Elsewhere;
use crate::invariants;
use crate::key_files;
use crate::machine::{Machine, View};
use crate::network::{Accepted, Dialler, KAFKA_PORT, KINESIS_PORT, PEER_PORT, PUBLIC_PORT, listen};
use crate::plan::Tuning;
use crate::storage;
use crate::store::{self, User};
use crate::workload::kafka::compacted::CompactionPlan;
use crate::workload::trigger;
use crate::world::World;

/// Data directory of a node.
pub const DATA_DIR: &str = "/data";

/// Interval of the scrub, short enough that stored entries are verified several times in a run.
const SCRUB_INTERVAL: Duration = Duration::from_secs(20);
/// Interval at which the readiness of a node is probed.
const PROBE_INTERVAL: Duration = Duration::from_millis(250);

/// Runs a node until the machine's runtime is dropped. If the node ends by itself, this stores the reason
/// and waits until the director cleans up.
pub async fn run(world: Arc<World>, machine: Arc<Machine>) -> turmoil::Result {
    let boot = machine.boots.fetch_add(1, Ordering::Relaxed) + 1;
    *machine.runtime.lock() = Some(tokio::runtime::Handle::current().id());
    world.trace(format_args!("{} starts, time {boot}", machine.name));
    let reason = match start(&world, &machine).await {
        Ok(core) => live(&world, &machine, core).await,
        Err(reason) => format!("did not start: {reason}"),
    };
    world.trace(format_args!("{} ended: {reason}", machine.name));
    *machine.view.lock() = None;
    *machine.ended.lock() = Some(reason);
    pending().await
}

async fn live(world: &World, machine: &Machine, core: Core) -> String {
    tokio::select! {
        reason = core.failed() => return reason,
        () = core.controller().restart_due() => return "has to start again".to_owned(),
        () = probe_readiness(machine, &core) => {}
        () = machine.stop.notified() => {}
    }
    machine.is_ready.store(false, Ordering::Relaxed);
    world.trace(format_args!("{} is asked to end", machine.name));
    core.shutdown().await;
    "asked to".to_owned()
}

/// Never returns.
async fn probe_readiness(machine: &Machine, core: &Core) {
    loop {
        machine.is_ready.store(core.ready().is_ok(), Ordering::Relaxed);
        tokio::time::sleep(PROBE_INTERVAL).await;
    }
}

async fn start(world: &Arc<World>, machine: &Arc<Machine>) -> Result<Core, String> {
    let entropy = machine.entropy();
    let incarnation = Incarnation(u64::from_le_bytes(entropy[..8].try_into().expect("eight bytes")));
    let store: Arc<dyn RecordStore> = Arc::new(machine.store());
    let data = Data::open(
        (machine.id, incarnation),
        Path::new(DATA_DIR),
        thalweg_storage::Options { damage_mark: machine.clock.now().0, ..storage_options(&world.plan.tuning) },
        Arc::new(machine.disk.clone()),
        |_| Ok(store),
        |_| Ok(machine.sealing.clone()),
        Driver::Manual,
    );
    let data = data.map_err(|error| error.to_string())?;
    if data.damaged {
        world.cover("fence raised");
        world.trace(format_args!("{} found its log damaged", machine.name));
    }
    let log = data.log.clone();
    invariants::kept::started(world, machine, &log);
    // A start makes everything it finds durable before it does anything else.
    machine.synced(machine.queued(&log));
    let parts = CoreParts {
        id: machine.id,
        data,
        clock: Arc::new(machine.clock.clone()),
        seed: entropy[8..].try_into().expect("32 bytes"),
        connector: Arc::new(Dialler::new(&machine.name, world.connections.clone())),
    };
    tokio::spawn(storage::drive(machine.clone(), log.clone()));
    let mut core = Core::start(core_options(world, machine), parts).map_err(|error| error.to_string())?;
    let public = listen(PUBLIC_PORT).await.map_err(|error| error.to_string())?;
    let peer = listen(PEER_PORT).await.map_err(|error| error.to_string())?;
    let calling = Calling {
        client: client(world, machine),
        address: format!("{}:{PUBLIC_PORT}", machine.name),
        seed: u64::from_le_bytes(entropy[8..16].try_into().expect("eight bytes")),
        outside: outside(world, machine),
        triggers: trigger::node_options(world, machine),
        compaction: world.plan.features.compaction.map(CompactionPlan::node_options).unwrap_or_default(),
        stores: Some(store::opener(world, user(world, machine))),
    };
    let services = core.public_services(&calling, &open_access(&core));
    if let Some(kafka) = services.kafka {
        let connections = listen(KAFKA_PORT).await.map_err(|error| error.to_string())?;
        core.add_task(tokio::spawn(serve_kafka(kafka, connections)));
    }
    let kinesis = listen(KINESIS_PORT).await.map_err(|error| error.to_string())?;
    core.add_task(tokio::spawn(serve(kinesis, services.http.into(), core.stopping())));
    core.add_task(tokio::spawn(services.jobs));
    services.tasks.into_iter().for_each(|task| core.add_task(tokio::spawn(task)));
    let public_routes = without_access_control(services.routes);
    let peer_routes = core.peer_routes();
    let router = public_routes.clone().into_axum_router();
    let in_process = InProcessPort::open(&calling.client, calling.address.clone(), router);
    let sockets = serve(public, public_routes, core.stopping());
    core.serve_clients(tokio::spawn(in_process.serve_with(sockets, core.stopping())));
    core.add_task(tokio::spawn(serve(peer, peer_routes, core.ending())));
    let problems = core.controller().problems();
    let view = View { groups: core.groups().clone(), log, host: core.host().clone(), image: core.image(), problems };
    *machine.view.lock() = Some(view);
    Ok(core)
}

fn open_access(core: &Core) -> Arc<Access> {
    let config = AccessConfig { auth: Auth::Off, account: "0".repeat(12), region: "us-east-1".to_owned() };
    Access::new(config, core.controller().catalog(), core.clock())
}

async fn serve_kafka(kafka: Arc<Kafka>, connections: impl Stream<Item = io::Result<Accepted>>) {
    let peer = Peer { ip: Ipv4Addr::LOCALHOST.into(), secure: false };
    let accepted = connections.filter_map(async |connection| connection.ok());
    let serve = |connection| kafka.clone().serve(connection, None, peer, Listener::Public, None, pending());
    accepted.for_each_concurrent(None, serve).await;
}

/// A copy of a node may reach as much as its original, and must hold its jobs by itself.
fn outside(world: &Arc<World>, machine: &Arc<Machine>) -> Outside {
    let bucket: Arc<dyn Storage> = match world.is_original(machine) {
        true => Arc::new(BucketAccess(world.clone())),
        false => Arc::new(Elsewhere::of(world, machine)),
    };
    Outside { placeless: PlacelessBuckets::Given(bucket), outgoing: trigger::outgoing(), ..Outside::default() }
}

/// All clusters reach the same storage for tiered records and backups.
fn user(world: &World, machine: &Arc<Machine>) -> User {
    let others = [&world.standby, &world.restored, &world.restored_topic];
    match world.is_original(machine) {
        true => User::Original,
        false if others.into_iter().any(|other| Arc::ptr_eq(machine, other)) => User::Other,
        false => User::Copy,
    }
}

/// Calls the other nodes for the clients of this one.
fn client(world: &World, machine: &Machine) -> Client {
    let mut options = Options::new([format!("{}:{PUBLIC_PORT}", machine.name)]);
    options.connector = Arc::new(Dialler::new(&machine.name, world.connections.clone()));
    // Producer ids come from this seed, so each run of a node needs another, as it has outside.
    options.seed = Some(world.plan.seed ^ machine.id.0.wrapping_mul(77) ^ (world.time.now_ms() << 16));
    Client::connect(options).expect("the endpoint is well formed")
}

/// Small limits, so that a short run reaches them.
fn storage_options(tuning: &Tuning) -> thalweg_storage::Options {
    thalweg_storage::Options {
        segment_bytes: tuning.segment_bytes,
        cache_bytes: tuning.cache_bytes,
        move_bytes: tuning.move_bytes,
        hot_tail_bytes: tuning.hot_tail_bytes,
        wal_bytes_max: tuning.wal_bytes_max,
        reserve_bytes: tuning.reserve_bytes,
        queue_bytes_max: tuning.queue_bytes_max,
        batch_bytes_max: tuning.batch_bytes_max,
        ..thalweg_storage::Options::new("")
    }
}

fn core_options(world: &Arc<World>, machine: &Arc<Machine>) -> CoreOptions {
    let tuning = &world.plan.tuning;
    let advertised = Advertised {
        peer_address: format!("{}:{PEER_PORT}", machine.name),
        public_address: format!("{}:{PUBLIC_PORT}", machine.name),
        admin_address: String::new(),
        zone: world.plan.zone(machine.id.0),
    };
    let first_nodes = || (1..=world.plan.nodes).map(|id| format!("node-{id}:{PEER_PORT}")).collect();
    let seeds = machine.seeds.clone().unwrap_or_else(first_nodes);
    let mut controller = thalweg_controller::Options::new(advertised, seeds);
    controller.node_dead_after = tuning.node_dead_after;
    // The catalog of a standby also has the state of the queues, but its snapshot has few events.
    let catalog_factor = if Arc::ptr_eq(machine, &world.standby) { 6 } else { 1 };
    controller.catalog_bytes_max = catalog_factor * tuning.catalog_bytes_max();
    let shard = thalweg_shard::Options::default();
    CoreOptions {
        raft: thalweg_raft::Options { scrub_interval: SCRUB_INTERVAL, ..thalweg_raft::Options::default() },
        shard: thalweg_shard::Options {
            retention_interval: tuning.retention_interval,
            memory: thalweg_server::Budget::new(thalweg_server::MEMORY_BYTES_MIN, 0),
            keyring: key_files::keyring(world, machine),
            compare_interval: tuning.compare_interval.unwrap_or(shard.compare_interval),
            ..shard
        },
        controller,
    }
}
