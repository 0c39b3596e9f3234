//! The fronts of a node: the ways in which records enter and leave it.
//!
//! ```text
//!   FrontParts ──► each of FRONTS ──► Front ──┬─ gRPC services, HTTP routes ──► the public port
//!                                             ├─ metrics ─────────────────────► the admin port
//!                                             ├─ tasks ───────────────────────► run until the node ends
//!                                             ├─ kinds of jobs ───────────────► the one runner
//!                                             └─ drains ──────────────────────► awaited before the node stops
//! ```
//! A new front or kind of job is a file in this folder and a line in [`FRONTS`]. Holds: a front starts nothing and serves
//! no port itself, so a node on sockets and a simulated one are built from the same list.

mod access_keys;
mod agreement;
mod calls_end;
mod compaction;
mod console;
mod consumer_groups;
mod credentials_file;
mod deliveries;
mod earlier_backups;
mod encryption;
mod front;
mod functions;
mod health_paths;
mod history;
mod kafka;
mod keyring;
mod kinesis;
mod kms;
mod leadership;
mod lease_tables;
mod native;
mod outgoing_dir;
mod ownership;
mod plain_records;
mod queues;
mod quotas;
mod readers;
mod sessions;
mod sizes;
mod standby;
mod tiering;
mod triggers;
mod video;

use std::sync::Arc;

use axum::Router;
use futures::future::BoxFuture;
use thalweg_access::Access;
use thalweg_backup::OpenStore;
use thalweg_client::Client;
use thalweg_consumer_groups::{AdviserApi, KclApi, KclReports};
use thalweg_delivery::Outside;
use thalweg_jobs::Runner;
use thalweg_kafka::Kafka;
use thalweg_node_handles::{CrossZoneBytes, NodeHandles};
use thalweg_ownership::Owner;
use tonic::service::Routes;

use crate::Config;
use crate::core::Core;
use crate::dev::DevLink;
use crate::metrics::Collectors;
use crate::sizes::Sizes;
use crate::stores::Stores;
use crate::tls::Tls;
use front::Front;

/// All fronts. Their metrics appear in this order.
const FRONTS: &[fn(&FrontParts<'_>) -> Front] = &[
    native::front,
    sizes::front,
    quotas::front,
    encryption::front,
    tiering::front,
    compaction::front,
    agreement::front,
    keyring::front,
    kms::front,
    credentials_file::front,
    standby::front,
    ownership::front,
    access_keys::front,
    lease_tables::front,
    plain_records::front,
    video::front,
    kafka::front,
    consumer_groups::front,
    deliveries::front,
    triggers::front,
    queues::front,
    readers::front,
    history::front,
    functions::front,
    sessions::front,
    console::front,
    health_paths::front,
    kinesis::front,
];

/// What the fronts need besides their node.
#[derive(Clone)]
pub struct Calling {
    /// Calls other nodes with the credentials of this one.
    pub client: Client,
    /// The address at which clients reach this node.
    pub address: String,
    /// Distinguishes the calls of this node from those of others.
    pub seed: u64,
    /// What the node may use outside the cluster.
    pub outside: Outside,
    /// What a simulation changes about its triggers.
    pub triggers: thalweg_triggers::TriggerOptions,
    /// How the node compacts topics.
    pub compaction: thalweg_compaction::Options,
    /// The storage of a simulation for tiered records and backups, in place of what `outside` reaches.
    pub stores: Option<OpenStore>,
}

/// What only a node on sockets has. Without it, the Kinesis front has its default settings, and the other fronts that speak
/// HTTP are left out.
#[derive(Clone, Copy)]
pub(crate) struct HttpParts<'a> {
    pub(crate) config: &'a Config,
    pub(crate) access: &'a Arc<Access>,
    pub(crate) tls: Option<&'a Tls>,
    /// Only in a development cluster.
    pub(crate) dev: Option<&'a DevLink>,
}

/// What a front is made from.
struct FrontParts<'a> {
    core: &'a Core,
    calling: &'a Calling,
    http: Option<HttpParts<'a>>,
    access: &'a Arc<Access>,
    node: NodeHandles,
    sizes: Sizes,
    /// Opens the storage for tiered records and backups.
    stores: OpenStore,
    /// What all members of consumer groups on this node share: those of clients, and those of jobs.
    consumer_groups: thalweg_consumer_groups::Parts,
    /// Knows the members of the groups that this node advises.
    adviser: AdviserApi,
    kcl_reports: Arc<KclReports>,
    kcl: Arc<KclApi>,
    /// The health of the readers that this node reports.
    monitor: Arc<thalweg_health::HealthMonitor>,
    /// Calls Lambda functions by name.
    functions: thalweg_lambda::Dispatcher,
    kafka: Option<Arc<Kafka>>,
}

impl FrontParts<'_> {
    fn owner(&self) -> Owner {
        Owner { node: self.node.clone(), stores: self.stores.clone() }
    }
}

/// All fronts together. The caller serves the routes, and runs the jobs and the tasks.
pub struct PublicServices {
    /// The gRPC services.
    pub routes: Routes,
    /// Works on the jobs of this node, once it has checked that its cluster may run them.
    pub jobs: BoxFuture<'static, ()>,
    /// What the fronts do in the background, such as measuring the lag of consumer groups.
    pub tasks: Vec<BoxFuture<'static, ()>>,
    /// Answers all requests that are not gRPC.
    pub http: Router,
    pub(crate) metrics: Collectors,
    pub(crate) cross_zone: Arc<CrossZoneBytes>,
    /// Serves the connections that speak Kafka's protocol.
    pub kafka: Option<Arc<Kafka>>,
}

/// Builds all fronts, and lets `core` drain them when it shuts down.
pub(crate) fn build(
    core: &mut Core,
    calling: &Calling,
    http: Option<HttpParts<'_>>,
    access: &Arc<Access>,
) -> PublicServices {
    let calls_end = calls_end::watch(core);
    let isolation = core.checks().isolation();
    let image = core.image();
    let sizes =
        Sizes::new(core, calling.client.clone(), calling.compaction.window, http.map(|http| http.access.clone()));
    let steady_clock = core.host().steady_clock();
    let cross_zone = Arc::new(CrossZoneBytes::new(http.map(|http| http.config.zone.clone()).unwrap_or_default()));
    let node = NodeHandles {
        client: calling.client.clone(),
        catalog: core.controller().catalog(),
        job_terms: core.controller().job_terms(),
        leads_controller: leadership::watch(core),
        change: sizes.changer(),
        clock: core.clock(),
        time_lower_bound: Arc::new(move || steady_clock.lower_bound()),
        calls_end,
        is_cut_off: Arc::new(move || isolation.borrow().sends_clients_away()),
        lookup: core.lookup(),
        is_unavailable: Arc::new(move |shard| image.borrow().is_unavailable(shard)),
        seed: calling.seed,
        cross_zone: cross_zone.clone(),
    };
    let topics = http.map(|http| http.config.topic_defaults()).unwrap_or_default();
    let compression = http.map(|http| http.config.kafka_fetch_compression).unwrap_or_default();
    let has_kafka = http.is_none_or(|http| http.config.kafka);
    let kafka = has_kafka.then(|| kafka::kafka(core, calling, access.clone(), node.clone(), topics, compression));
    let consumer_groups =
        consumer_groups::parts(core, calling, node.clone(), kafka::coordinator(core, calling, kafka.clone()));
    let functions = functions::dispatcher(core, calling, http);
    let adviser = AdviserApi::new(consumer_groups.clone());
    let stores = calling.stores.clone().unwrap_or_else(|| {
        let stores = Stores::new(calling.outside.clone(), node.catalog.clone());
        core.add_task(tokio::spawn(stores.clone().try_changes(core.controller().problems())));
        stores.opener()
    });
    let kcl_reports = Arc::<KclReports>::default();
    let kcl = Arc::new(KclApi::new(consumer_groups.clone(), kcl_reports.clone(), sizes.kcl_leases.clone()));
    let parts = FrontParts {
        core,
        calling,
        http,
        access,
        node,
        sizes,
        stores,
        consumer_groups,
        adviser,
        kcl_reports,
        kcl,
        monitor: Arc::default(),
        functions,
        kafka: kafka.clone(),
    };
    let all = FRONTS.iter().map(|front| front(&parts)).fold(Front::default(), Front::and);
    let Front { services, http, metrics, tasks, jobs, drains } = all;
    let routes = services.into_iter().fold(Routes::default(), |routes, add| add(routes));
    let owner = parts.owner();
    let runner = Runner::new(core.id(), parts.consumer_groups, core.groups().peers_up(), jobs);
    let jobs = Box::pin(async move {
        owner.check_at_start().await;
        runner.run().await;
    });
    core.drain_at_shutdown(drains);
    PublicServices { routes, jobs, tasks, http, metrics, cross_zone, kafka }
}
