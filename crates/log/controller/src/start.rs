//! Starts and stops the controller's part of a node.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use futures::future::BoxFuture;
use thalweg_catalog::{Applied, Catalog, CatalogOperation, JobTerms, ReplicaReports};
use thalweg_proto::errors::WireError;
use thalweg_proto::peer::controller_peer_service_server::ControllerPeerServiceServer;
use thalweg_proto::v1::backup_service_server::BackupServiceServer;
use thalweg_proto::v1::cluster_service_server::ClusterServiceServer;
use thalweg_proto::v1::stream_service_server::StreamServiceServer;
use thalweg_raft::{Connector, RaftGroups, Run, SteadyClock};
use thalweg_types::{Clock, GroupId};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;
use tracing::warn;

use crate::agent::Agent;
use crate::catalog_budget::CatalogBudget;
use crate::controller_replica::ControllerReplica;
use crate::dialer::Dialer;
use crate::identity::{IdentityStore, Keeper};
use crate::job_terms::{self, Terms};
use crate::leader::hub::Hub;
use crate::leader::placement::status::PlacementStatus;
use crate::leader::propose::Proposer;
use crate::membership::introduction::{
    SavedRuns, fence_if_due, introduce, save_records, save_records_now, settle_missing_runs,
};
use crate::membership::past::{self, OwnRun};
use crate::membership::place::Place;
use crate::membership::{Refused, recovery, swap};
use crate::node::Node;
use crate::random::Random;
use crate::saved_catalog::{self, CatalogStore, SavedCatalog};
use crate::services::forward::{Forwarder, Mutator};
use crate::services::routing::{self, Watchers};
use crate::services::{backup, cluster, peer, stream, wait};
use crate::{
    BackupApi, ClusterApi, ClusterImage, KeyReports, Leaderless, Membership, Options, PeerService, Problems, StreamApi,
    UsageReports, agent, controller_replica, incidents, leader, leaderless, peer_addresses,
};

/// If the successor has not taken over within this time, an election follows.
const HAND_OVER_TIMEOUT: Duration = Duration::from_secs(1);

/// The dependencies of the controller's part of a node.
pub struct Parts {
    /// This node's Raft groups.
    pub groups: RaftGroups,
    /// Stores the node's identity.
    pub identity: Arc<dyn IdentityStore>,
    /// Stores the node's copy of the catalog.
    pub catalog: Arc<dyn CatalogStore>,
    /// Wall-clock time.
    pub clock: Arc<dyn Clock>,
    /// The time by which records are deleted. The server starts to observe it before the controller starts.
    pub steady_clock: Arc<SteadyClock>,
    /// Seed of all randomness; drawn from the operating system in production.
    pub seed: [u8; 32],
    /// Opens channels to other nodes' peer ports.
    pub connector: Arc<dyn Connector>,
    /// The state of this node's shard replicas. Each change is reported at once.
    pub observations: watch::Receiver<Arc<ReplicaReports>>,
}

/// The controller's part of a node.
pub struct Controller;

impl Controller {
    /// Starts it. A cluster can form only if the services are served on the peer and public ports.
    pub fn start(options: Options, parts: Parts) -> io::Result<ControllerHandle> {
        let (keeper, random) = (Keeper::load(parts.identity)?, Random::seeded(parts.seed));
        let (nonce, from_block) = (random.seed(), parts.groups.node_log().durable_block());
        let begun = keeper.update(|identity| {
            identity.starts += 1;
            let run = Run { starts: identity.starts, nonce };
            past::begin(&mut identity.runs, OwnRun::new(run, from_block));
            (run, std::mem::take(&mut identity.fenced_blocks))
        });
        let (run, fenced_blocks) = begun.map_err(io::Error::other)?;
        parts.groups.set_run(run);
        parts.groups.set_starting(true);
        let keeper = Arc::new(keeper);
        keeper.get().peers.into_iter().for_each(|known| parts.groups.remember_peer(known.into()));
        let missing_runs = watch::Sender::new(None);
        let missing = missing_runs.subscribe();
        parts.groups.keep_runs(Box::new(SavedRuns { identity: keeper.clone(), missing: missing_runs }));
        let place = Place::of(&keeper.get(), &options.advertised.peer_address, &options.seeds);
        let problems = Problems::default();
        let terms = Terms::new(&options, keeper.clone(), problems.clone(), place.is_move_of_cluster(&keeper.get()));
        let image = ClusterImage { fixed_nodes: options.fixed_nodes, ..ClusterImage::default() };
        let own = options.local_peer_address.clone().map(|local| (options.advertised.peer_address.clone(), local));
        let node = Arc::new(Node {
            options,
            keeper,
            fenced_blocks: fenced_blocks.into(),
            is_disk_old: false.into(),
            saved_catalog: SavedCatalog::load(parts.catalog),
            place: place.into(),
            election_watch: Default::default(),
            terms,
            key_reports: KeyReports::default(),
            usage_reports: UsageReports::default(),
            sightings: watch::Sender::default(),
            clock: parts.clock,
            random,
            dialer: Dialer::new(parts.connector, parts.groups.clone(), own),
            groups: parts.groups,
            image: watch::channel(Arc::new(image)).0,
            catalog: watch::channel(Arc::default()).0,
            replica: ControllerReplica::default(),
            restart: watch::channel(false).0,
            stop: CancellationToken::new(),
        });
        node.name_cluster();
        let membership = watch::Sender::new(Membership::waiting("starting"));
        let proposer = Arc::new(Proposer {
            catalog_budget: CatalogBudget::new(node.options.catalog_bytes_max),
            hub: Hub::new(),
            placement_status: PlacementStatus::new(problems.clone()),
            steady_clock: parts.steady_clock,
            node: node.clone(),
        });
        let forwarder = Arc::new(Forwarder { node: node.clone(), proposer, membership: membership.clone() });
        let watchers = Arc::<Watchers>::default();
        let (leaderless, introduced) = (watch::Sender::default(), watch::Sender::new(false));
        let observations = parts.observations;
        let mut tasks = JoinSet::new();
        let agent = Agent {
            node: node.clone(),
            membership: membership.clone(),
            observations: observations.clone(),
            problems: problems.clone(),
        };
        tasks.spawn(begin(agent, introduced.clone()));
        tasks.spawn(settle_missing_runs(forwarder.clone(), missing));
        tasks.spawn(agent::foreign_seeds::run(node.clone(), membership.subscribe(), problems.clone()));
        tasks.spawn(agent::local::run(node.image.clone(), observations));
        tasks.spawn(leaderless::run(forwarder.clone(), leaderless.clone()));
        tasks.spawn(saved_catalog::run(forwarder.clone(), problems.clone()));
        tasks.spawn(incidents::run(forwarder.clone()));
        tasks.spawn(job_terms::record_events(forwarder.clone()));
        tasks.spawn(swap::watch(node.clone(), problems.clone()));
        tasks.spawn(routing::run(node.image.subscribe(), watchers.clone()));
        tasks.spawn(leader::drive::run(forwarder.proposer.clone()));
        Ok(ControllerHandle { node, forwarder, introduced, watchers, problems, leaderless, tasks })
    }
}

/// Takes part in the cluster once the other nodes have recognised this one.
async fn begin(agent: Agent, introduced: watch::Sender<bool>) {
    let (node, problems) = (agent.node.clone(), agent.problems.clone());
    let recognised = async {
        fence_if_due(&node).await?;
        recovery::before_groups_open(&node).await?;
        introduce(&node).await
    };
    if let Err(Refused(reason)) = recognised.await {
        agent::refuse(node.id(), &agent.membership, reason);
        return;
    }
    node.groups.report_durable_block();
    node.groups.set_starting(false);
    introduced.send_replace(true);
    // Each is a task of its own, because some write the identity to the disk, and the agent's reports must not wait.
    let mut tasks = JoinSet::new();
    tasks.spawn(peer_addresses::follow(node.clone()));
    tasks.spawn(agent::run(agent));
    tasks.spawn(controller_replica::run(node.clone(), problems));
    tasks.spawn(save_records(node));
    tasks.join_all().await;
}

/// Whether the data directory of a node is new, and lacks its share of the replicas. Cheap to clone.
#[derive(Clone)]
pub struct Filling(Arc<Node>);

impl Filling {
    /// Whether the directory has never been complete.
    pub fn is_due(&self) -> bool {
        self.0.keeper.get().unfilled
    }

    /// Whether the node formed its cluster with this directory, and therefore replaces no other node.
    pub fn is_founder(&self) -> bool {
        let identity = self.0.keeper.get();
        identity.cluster.iter().flat_map(|cluster| &cluster.founders).any(|founder| founder.node == identity.node)
    }

    /// Saves that it is complete.
    pub fn end(&self) -> io::Result<()> {
        self.0.keeper.update(|identity| identity.unfilled = false).map_err(io::Error::other)
    }
}

/// A running controller part. Dropping it stops its tasks without the orderly steps of
/// [`ControllerHandle::shutdown`].
pub struct ControllerHandle {
    node: Arc<Node>,
    forwarder: Arc<Forwarder>,
    /// True once the node may open its replicas.
    introduced: watch::Sender<bool>,
    /// Clients that watch the routing of a stream.
    watchers: Arc<Watchers>,
    problems: Problems,
    leaderless: watch::Sender<Option<Arc<Leaderless>>>,
    tasks: JoinSet<()>,
}

impl ControllerHandle {
    /// Watches the image of this node.
    pub fn image(&self) -> watch::Receiver<Arc<ClusterImage>> {
        self.node.image.subscribe()
    }

    /// Watches the catalog of the image. Unlike [`ControllerHandle::image`], this does not notify of
    /// changed leaders and connections. It contains every change that this node has confirmed to a
    /// caller. The channel closes when the node stops.
    pub fn catalog(&self) -> watch::Receiver<Arc<Catalog>> {
        self.node.catalog.subscribe()
    }

    /// Watches the id below which the groups are known to the catalog that this node has saved, or has failed to save.
    pub fn saved_groups_below(&self) -> watch::Receiver<GroupId> {
        self.node.saved_catalog.groups_below.subscribe()
    }

    /// Resolves once this node may open its replicas, see `membership::introduction`.
    pub fn introduced(&self) -> impl Future<Output = ()> + Send + 'static {
        once_true(self.introduced.subscribe())
    }

    /// Watches the progress of this node towards membership of its cluster.
    pub fn membership(&self) -> watch::Receiver<Membership> {
        self.forwarder.membership.subscribe()
    }

    /// Watches whether jobs are held, and what the settings of the nodes allow them.
    pub fn job_terms(&self) -> watch::Receiver<JobTerms> {
        self.node.terms.current.subscribe()
    }

    /// Returns a function that sets or clears the problem that other nodes do not share this node's `outgoing_dir`.
    pub fn unshared_dir_reporter(&self) -> impl Fn(Option<String>) + use<> {
        let node = self.node.clone();
        move |problem| node.terms.report_outgoing(|problems| problems.unshared_dir = problem)
    }

    /// What is wrong with this node although it runs.
    pub fn problems(&self) -> Problems {
        self.problems.clone()
    }

    /// Where this node reports the fingerprints of its encryption keys.
    pub fn key_reports(&self) -> KeyReports {
        self.node.key_reports.clone()
    }

    /// Where this node reports its disk and the sizes of its replicas.
    pub fn usage_reports(&self) -> UsageReports {
        self.node.usage_reports.clone()
    }

    /// Why the controller has no leader; `None` while it has one.
    pub fn leaderless(&self) -> watch::Receiver<Option<Arc<Leaderless>>> {
        self.leaderless.subscribe()
    }

    /// Resolves to a catalog that contains everything committed before the first poll. Waits for as long
    /// as the controller has no leader.
    pub fn confirmed(&self) -> impl Future<Output = Arc<Catalog>> + Send + 'static {
        self.confirmer()()
    }

    /// Whether the data directory of this node is new.
    pub fn filling(&self) -> Filling {
        Filling(self.node.clone())
    }

    /// Resolves when the node has to start again, because its cluster is being recovered from the loss of most nodes.
    pub fn restart_due(&self) -> impl Future<Output = ()> + Send + 'static {
        once_true(self.node.restart.subscribe())
    }

    /// Returns a function that restores the newest catalog from this node's data, for a node that has not found its
    /// cluster.
    pub fn restorer(&self) -> impl Fn() -> BoxFuture<'static, Arc<Catalog>> + Send + Sync + 'static {
        let node = self.node.clone();
        move || {
            let node = node.clone();
            async move { recovery::newest(&node).await.catalog }.boxed()
        }
    }

    /// Returns a function that starts a new [`ControllerHandle::confirmed`] with each call.
    pub fn confirmer(&self) -> impl Fn() -> BoxFuture<'static, Arc<Catalog>> + Send + 'static {
        let forwarder = self.forwarder.clone();
        move || {
            let forwarder = forwarder.clone();
            async move { wait::confirmed(&forwarder).await }.boxed()
        }
    }

    /// Returns a function that carries out a change of the catalog. It resolves when this node's image contains the
    /// change.
    pub fn changer(
        &self,
    ) -> impl Fn(CatalogOperation) -> BoxFuture<'static, Result<Applied, WireError>> + Send + Sync + 'static {
        let forwarder = self.forwarder.clone();
        move |operation| {
            let mutator = Mutator::new(forwarder.clone());
            async move { mutator.mutate(operation, mutator.deadline()).await }.boxed()
        }
    }

    /// Whether this node leads the controller right now.
    pub fn leads(&self) -> bool {
        self.node.replica.leads()
    }

    /// The service for the peer port.
    pub fn peer_service(&self) -> ControllerPeerServiceServer<PeerService> {
        peer::service(self.forwarder.clone())
    }

    /// The stream service for the public port.
    pub fn stream_service(&self) -> StreamServiceServer<StreamApi> {
        stream::service(self.forwarder.clone(), None)
    }

    /// The same, with a look at each stream that it deletes.
    pub fn stream_service_with(&self, before_deletion: stream::BeforeDeletion) -> StreamServiceServer<StreamApi> {
        stream::service(self.forwarder.clone(), Some(before_deletion))
    }

    /// The backup service for the public port.
    pub fn backup_service(&self, check_earlier_backup: backup::EarlierBackupCheck) -> BackupServiceServer<BackupApi> {
        backup::service(self.forwarder.clone(), check_earlier_backup)
    }

    /// The cluster service for the public port.
    pub fn cluster_service(&self) -> ClusterServiceServer<ClusterApi> {
        cluster::service(self.forwarder.clone(), self.watchers.clone(), self.leaderless.clone())
    }

    /// Hands over the leadership of the controller if this node has it, stops all tasks and closes group 0.
    pub async fn shutdown(self) {
        self.hand_over().await;
        self.stop().await;
    }

    /// Stops all tasks and closes group 0 without a handover, for a cluster that stops as a whole.
    pub async fn stop(mut self) {
        self.node.stop.cancel();
        self.tasks.shutdown().await;
        if *self.introduced.borrow() {
            save_records_now(&self.node);
        }
        self.node.groups.close(GroupId::CONTROLLER).await;
    }

    async fn hand_over(&self) {
        let Some(group) = self.node.replica.led_group() else { return };
        self.node.groups.announce_stop();
        if group.successors().is_empty() {
            return;
        }
        if !matches!(tokio::time::timeout(HAND_OVER_TIMEOUT, group.hand_over()).await, Ok(Some(_))) {
            warn!("no other node took over the leadership of the controller in time");
        }
    }
}

/// Resolves once the value is true; never if the node stops before.
async fn once_true(mut value: watch::Receiver<bool>) {
    if value.wait_for(|value| *value).await.is_err() {
        std::future::pending().await
    }
}

impl Drop for ControllerHandle {
    fn drop(&mut self) {
        self.node.stop.cancel();
    }
}
