//! The core of a node, without sockets, threads, clock, disk or entropy: the caller passes them in.
//!
//! ```text
//!   CoreParts: data, clock, seed, connector
//!        └─► Core: log ─► groups ─► shard host ◄─ wiring ─► controller
//!              ├─ public_services(), peer_routes()   gRPC, to be served by the caller
//!              └─ failed(), shutdown()
//! ```
//! [`crate::Node`] runs a core on real sockets, next to the Kinesis front; a simulation runs it on a simulated
//! network. A shutdown goes from the top down: leaders are transferred, calls end, the log is closed.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use futures::future::{BoxFuture, join_all};
use thalweg_access::Access;
use thalweg_catalog::{Catalog, FeatureLevel, ReplicaReports};
use thalweg_controller::{ClusterImage, Controller, ControllerHandle, Membership, Parts};
use thalweg_encryption::Keyring;
use thalweg_node_handles::Lookup;
use thalweg_raft::{AgreedClock, Connector, Group, RaftGroups, ReportedClock};
use thalweg_shard::ShardHost;
use thalweg_storage::{Driver, Health, NodeLog};
use thalweg_types::{Clock, GroupId, NodeId};
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::Instant;
use tonic::service::Routes;

use crate::data::Data;
use crate::fronts::{self, Calling, PublicServices};
use crate::health::checks::{Checks, Sources};
use crate::health::fitness::is_disk_stalled;
use crate::ports::grpc;
use crate::ports::wrong_port::OtherPort;
use crate::wiring;
use crate::wiring::follower_states::FollowerStates;

/// How long the transfer of leaders may take when a node stops.
const HAND_OVER_TIMEOUT: Duration = Duration::from_secs(3);
/// The shortest pause between two checks whether the node can serve.
const CHECK_INTERVAL: Duration = Duration::from_millis(20);

/// Options of a core.
#[derive(Clone)]
pub struct CoreOptions {
    /// Options of its Raft groups.
    pub raft: thalweg_raft::Options,
    /// Options of its shards.
    pub shard: thalweg_shard::Options,
    /// Options of its part of the controller.
    pub controller: thalweg_controller::Options,
}

/// Parts that the caller passes to a core.
pub struct CoreParts {
    /// Id of this node.
    pub id: NodeId,
    /// Identity and log of the node.
    pub data: Data,
    /// Wall-clock time.
    pub clock: Arc<dyn Clock>,
    /// Seed of the controller's randomness.
    pub seed: [u8; 32],
    /// Opens channels to other nodes' peer ports.
    pub connector: Arc<dyn Connector>,
}

/// A running node without sockets. Dropping it has the effect of a crash, except that its tasks run
/// until their runtime ends.
pub struct Core {
    id: NodeId,
    log: NodeLog,
    groups: RaftGroups,
    host: ShardHost,
    keyring: Keyring,
    controller: ControllerHandle,
    clock: AgreedClock,
    checks: Checks,
    reports: watch::Receiver<Arc<ReplicaReports>>,
    drains: Vec<Drain>,
    /// True once the node accepts no more clients.
    stop: watch::Sender<bool>,
    /// The task that serves clients. It ends when all of them have their answers.
    public: Option<JoinHandle<()>>,
    /// True once the other ports close.
    end: watch::Sender<bool>,
    tasks: Vec<JoinHandle<()>>,
}

/// Begins work that an orderly shutdown awaits while the node still serves.
pub(crate) type Drain = Box<dyn FnOnce() -> BoxFuture<'static, ()> + Send + Sync>;

/// Whether the controller's leadership is transferred when a node stops.
enum HandOver {
    Yes,
    No,
}

impl Core {
    /// Starts the core within a tokio runtime. A cluster only forms if the routes are served.
    pub fn start(options: CoreOptions, parts: CoreParts) -> io::Result<Core> {
        let CoreParts { id, data: Data { identity, catalog, log, .. }, clock, seed, connector } = parts;
        let reported = ReportedClock(Some(clock.clone()));
        let raft_options = thalweg_raft::Options { clock: reported, ..options.raft };
        let groups = RaftGroups::start(id, raft_options, log.clone(), connector.clone());
        let held = log.groups();
        let following_leaders = FollowerStates::new(id, held.iter().copied());
        // All parts of this node use the agreed clock, because the node's own clock may be far off.
        let agreed = AgreedClock::new(clock, groups.clone());
        let clock: Arc<dyn Clock> = Arc::new(agreed.clone());
        let keyring = options.shard.keyring.clone();
        let host = ShardHost::new(groups.clone(), clock.clone(), options.shard);
        let (reports, observations) = watch::channel(Arc::new(ReplicaReports::default()));
        let reported = observations.clone();
        let steady_clock = host.steady_clock();
        let (groups_there, clock_there) = (groups.clone(), clock.clone());
        let parts = Parts {
            groups: groups_there,
            identity,
            catalog,
            clock: clock_there,
            steady_clock,
            seed,
            connector,
            observations,
        };
        let controller = Controller::start(options.controller, parts)?;
        host.open_only_below(controller.saved_groups_below());
        let key_reports = controller.key_reports();
        keyring.report_fingerprints(move |fingerprints| key_reports.set(fingerprints));
        let confirm = controller.confirmer();
        host.keep_retention(move || confirm().map(move |catalog| thalweg_catalog::desired_replicas(&catalog, id)));
        let (stop, end) = (watch::Sender::new(false), watch::Sender::new(false));
        let image = controller.image();
        let checks = Checks::new(Sources {
            node: id,
            membership: controller.membership(),
            image: image.clone(),
            groups: groups.clone(),
            log: log.clone(),
            host: host.clone(),
            problems: controller.problems(),
            keyring: keyring.clone(),
            leaderless: controller.leaderless(),
            filling: controller.filling(),
            stopping: stop.subscribe(),
            held,
        });
        let following = wiring::follow_image(id, image, controller.confirmed(), host.clone(), agreed.clone());
        let (introduced, confirmed, to_be_trusted) = (controller.introduced(), controller.confirmed(), log.clone());
        let tasks = vec![
            tokio::spawn(async move {
                introduced.await;
                unfence_groups_after_loss(&to_be_trusted, confirmed).await;
                following.await;
            }),
            tokio::spawn(wiring::report(host.clone(), groups.clone(), following_leaders, reports)),
            tokio::spawn(wiring::report_usage(host.clone(), groups.clone(), controller.usage_reports())),
            tokio::spawn(checks.clone().watch()),
            tokio::spawn(keep_segments_once_understood(log.clone(), controller.image())),
        ];
        let (clock, reports) = (agreed, reported);
        Ok(Core {
            id,
            log,
            groups,
            host,
            keyring,
            controller,
            clock,
            checks,
            reports,
            drains: Vec::new(),
            stop,
            public: None,
            end,
            tasks,
        })
    }

    /// Builds the fronts for gRPC, Kinesis and Kafka, and the runner of jobs.
    pub fn public_services(&mut self, calling: &Calling, access: &Arc<Access>) -> PublicServices {
        fronts::build(self, calling, None, access)
    }

    /// The services for other nodes.
    pub fn peer_routes(&self) -> Routes {
        grpc::peer_routes(&self.controller, &self.groups, self.other_port("the other nodes of the cluster"))
    }

    /// Turns clients away from a port that has this purpose.
    pub(crate) fn other_port(&self, purpose: &'static str) -> OtherPort {
        OtherPort { purpose, node: self.id(), image: self.controller.image() }
    }

    /// Takes over the drains of the fronts.
    pub(crate) fn drain_at_shutdown(&mut self, drains: Vec<Drain>) {
        self.drains.extend(drains);
    }

    /// Whether the node accepts no more clients. Requests that arrived before are still answered.
    pub fn stopping(&self) -> watch::Receiver<bool> {
        self.stop.subscribe()
    }

    /// Whether the other ports close.
    pub fn ending(&self) -> watch::Receiver<bool> {
        self.end.subscribe()
    }

    /// Takes over the task that serves clients. The task must end when the node is
    /// [stopping](Self::stopping) and all clients have their answers; the shutdown waits for it.
    pub fn serve_clients(&mut self, task: JoinHandle<()>) {
        self.public = Some(task);
    }

    /// Takes over another task that serves a port. It is aborted when the node ends.
    pub fn add_task(&mut self, task: JoinHandle<()>) {
        self.tasks.push(task);
    }

    /// The clock that all parts of this node use.
    pub fn clock(&self) -> Arc<dyn Clock> {
        Arc::new(self.clock.clone())
    }

    pub(crate) fn agreed_clock(&self) -> AgreedClock {
        self.clock.clone()
    }

    /// This node's id.
    pub fn id(&self) -> NodeId {
        self.id
    }

    /// The cluster as this node knows it.
    pub fn image(&self) -> watch::Receiver<Arc<ClusterImage>> {
        self.controller.image()
    }

    /// Finds what calls name in this node's catalog.
    pub(crate) fn lookup(&self) -> Lookup {
        let image = self.image();
        let isolation = self.checks().isolation();
        let follows = move || image.borrow().has_controller_quorum() && !isolation.borrow().sends_clients_away();
        Lookup { catalog: self.controller.catalog(), follows_controller: Arc::new(follows) }
    }

    /// The controller's part on this node.
    pub fn controller(&self) -> &ControllerHandle {
        &self.controller
    }

    /// The raft groups.
    pub fn groups(&self) -> &RaftGroups {
        &self.groups
    }

    /// The shard replicas.
    pub fn host(&self) -> &ShardHost {
        &self.host
    }

    /// The keys that encrypt records.
    pub fn keyring(&self) -> &Keyring {
        &self.keyring
    }

    /// The log.
    pub fn log(&self) -> &NodeLog {
        &self.log
    }

    pub(crate) fn checks(&self) -> &Checks {
        &self.checks
    }

    /// What this node reports to the controller about its replicas.
    pub(crate) fn reports(&self) -> watch::Receiver<Arc<ReplicaReports>> {
        self.reports.clone()
    }

    /// Returns `Ok` if this node can serve clients, or else what it waits for.
    pub fn ready(&self) -> Result<(), String> {
        self.checks.ready().map_err(|why| why.to_string())
    }

    /// Waits until this node can serve clients. Returns the reason if it never can.
    pub async fn wait_ready(&self) -> Result<(), String> {
        let membership = self.controller.membership();
        loop {
            let began = Instant::now();
            if self.ready().is_ok() {
                return Ok(());
            }
            if let Membership::Refused { reason } = &*membership.borrow() {
                return Err(reason.clone());
            }
            if membership.has_changed().is_err() {
                return Err("the node stopped".to_owned());
            }
            // A check walks over all shards. While a thousand of them open and elect leaders, one check for each
            // change would take more of the machine than the changes do.
            tokio::time::sleep(CHECK_INTERVAL.max(wiring::rest_after(began.elapsed()))).await;
        }
    }

    /// Resolves, with the reason, when the node must end: its disk failed, a raft group stopped, or
    /// the cluster refused it.
    pub async fn failed(&self) -> String {
        let mut health = self.log.health();
        let mut failure = self.groups.failure();
        let mut membership = self.controller.membership();
        let disk = async {
            match health.wait_for(|health| matches!(health, Health::Failed(_))).await.as_deref() {
                Ok(Health::Failed(reason)) => format!("storage failed and no longer accepts writes: {reason}"),
                _ => std::future::pending().await,
            }
        };
        let raft = async {
            match failure.wait_for(Option::is_some).await.as_deref() {
                Ok(Some(reason)) => reason.clone(),
                _ => std::future::pending().await,
            }
        };
        let refused = async {
            match membership.wait_for(|now| matches!(now, Membership::Refused { .. })).await.as_deref() {
                Ok(Membership::Refused { reason }) => reason.clone(),
                _ => std::future::pending().await,
            }
        };
        // A failed disk also stops the groups on it. `biased` reports the disk first, because it is the cause.
        tokio::select! { biased; reason = disk => reason, reason = raft => reason, reason = refused => reason }
    }

    /// Ends the node in order: transfers leaders, drains the fronts, answers open requests, ends calls,
    /// closes the log.
    pub async fn shutdown(mut self) {
        if is_disk_stalled(&self.groups.findings()) {
            tracing::error!("the shutdown waits for a stalled disk; killing the process loses no acknowledged record");
        }
        let drained = join_all(self.drains.drain(..).map(|drain| drain()));
        tokio::join!(self.hand_over_leaders(), drained);
        self.end(HandOver::Yes).await;
    }

    /// Ends the node without transferring leaders, for a cluster that ends as a whole.
    pub async fn stop_all(self) {
        self.end(HandOver::No).await;
    }

    async fn end(mut self, controller: HandOver) {
        self.stop.send_replace(true);
        // Open requests need the rest of the node, so wait for them first. The task bounds this wait itself.
        if let Some(public) = self.public.take() {
            let _ = public.await.is_ok();
        }
        self.end.send_replace(true);
        self.save_state().await;
        match controller {
            HandOver::Yes => self.controller.shutdown().await,
            HandOver::No => self.controller.stop().await,
        }
        self.host.shutdown().await;
        self.groups.shutdown().await;
        for task in self.tasks {
            task.abort();
            let _ = task.await;
        }
        if let Err(error) = on_log(&self.log, NodeLog::close).await {
            tracing::warn!(%error, "the log was not closed cleanly; it will be recovered at the next start");
        }
    }

    /// Flushes applied entries to the record store while the replicas can still report their applied
    /// index, so that the next start applies almost nothing again.
    async fn save_state(&self) {
        if let Err(error) = on_log(&self.log, NodeLog::flush).await {
            tracing::warn!(%error, "cannot save the state; the next start will replay more of the log");
        }
    }

    /// Transfers each shard that this node leads to the fittest other voter, and waits a bounded time for it.
    async fn hand_over_leaders(&self) {
        self.groups.announce_stop();
        let observed = self.host.observe().borrow().clone();
        let led = observed.iter().filter(|(_, replica)| replica.is_leading());
        let (closed, open): (Vec<_>, Vec<_>) =
            led.filter_map(|(group, _)| self.groups.get(*group)).partition(Group::is_background);
        let hand_over = |group: Group| async move {
            let mut status = group.status();
            if group.hand_over().await.is_some() {
                let _ = status.wait_for(|status| !status.leading).await.is_ok();
            }
        };
        // Thousands of closed shards must not delay those that writers wait for.
        let all = async {
            join_all(open.into_iter().map(hand_over)).await;
            join_all(closed.into_iter().map(hand_over)).await;
        };
        if tokio::time::timeout(HAND_OVER_TIMEOUT, all).await.is_err() {
            tracing::warn!(
                "not all leadership transfers finished in time; the remaining groups will elect new leaders"
            );
        }
    }
}

/// Lets the record store refer to segments of the write-ahead log as soon as no node with an older version, which could
/// not read such data, can come back.
async fn keep_segments_once_understood(log: NodeLog, mut image: watch::Receiver<Arc<ClusterImage>>) {
    if image.wait_for(|image| image.catalog.feature_level() >= FeatureLevel::NAMED_PEERS).await.is_ok() {
        log.keep_segments();
    }
}

/// If the log lost bytes, a group that is missing here may be one of the losses, and is fenced. Before
/// any group is opened, this asks the controller for the next group id: groups from that id on are newer
/// than the loss and can be trusted.
async fn unfence_groups_after_loss(log: &NodeLog, confirmed: impl Future<Output = Arc<Catalog>>) {
    if log.fences_unknown_below() < GroupId(u64::MAX) {
        return;
    }
    let next = confirmed.await.next_group();
    match on_log(log, move |log| log.fence_unknown_below(next)).await {
        Ok(()) => tracing::info!(from = %next, "groups with this id or higher are not fenced"),
        Err(error) => tracing::warn!(
            error,
            "replicas of new Raft groups on this node will start fenced (unable to vote) until the node is restarted"
        ),
    }
}

/// Runs a blocking call on a thread for such calls, or directly if the log starts no threads.
async fn on_log<E: std::fmt::Display + Send + 'static>(
    log: &NodeLog,
    call: impl FnOnce(&NodeLog) -> Result<(), E> + Send + 'static,
) -> Result<(), String> {
    if log.driver() == Driver::Manual {
        return call(log).map_err(|error| error.to_string());
    }
    let log = log.clone();
    let called = tokio::task::spawn_blocking(move || call(&log)).await;
    called.map_err(|error| error.to_string())?.map_err(|error| error.to_string())
}
