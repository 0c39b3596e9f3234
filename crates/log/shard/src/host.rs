//! The replicas of this node: opened, informed, watched and closed as the catalog says.
//!
//! ```text
//! apply_specs ─► desired ─► reconcile ─► Replica + supervisor (one a replica: observes, does duties)
//!                   └─────► settings of running replicas, at once        └─► observe()
//!                              sweep (one a node): retries, retention
//! ```
//! Holds: everything is level-triggered, so a lost or repeated call of [`ShardHost::apply_specs`] does no
//! harm. An idle replica has no timer, because the node's one sweep wakes those that need it. A replica
//! that the catalog does not list is deleted from the disk, whether it runs or not, unless a recovery has set it aside.

mod capacity;
mod duties;
mod observation;
mod reconcile;
pub(crate) mod scan;
pub(crate) mod stream_counters;
mod supervisor;
mod sweep;

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::{Arc, OnceLock};

use futures::StreamExt;
use imbl::OrdMap;
use parking_lot::{Mutex, RwLock};
use thalweg_catalog::{FeatureLevel, ReplicaReports, ReplicaSpec};
use thalweg_raft::{RaftGroups, SteadyClock};
use thalweg_types::{Clock, GroupId, NodeId, ShardId, StreamId};
use tokio::sync::{Notify, Semaphore, watch};
use tokio::task::JoinHandle;

use crate::load::Loads;
use crate::metrics::Metrics;
use crate::node::NodeLimits;
use crate::options::Options;
use crate::replica::Replica;
use crate::size::gate::SizeGate;

/// Changes of voters and leaders that this node drives at the same time.
const CHANGES_MAX: usize = 8;

/// What the catalog wants this node to run.
type Desired = OrdMap<GroupId, Arc<ReplicaSpec>>;

/// Runs the shard replicas of a node. Cheap to clone.
#[derive(Clone)]
pub struct ShardHost(Arc<Host>);

type IsNeeded = Box<dyn Fn(GroupId) -> bool + Send + Sync>;

pub(crate) struct Host {
    pub(crate) groups: RaftGroups,
    pub(crate) node: Arc<NodeLimits>,
    desired: watch::Sender<Arc<Desired>>,
    running: RwLock<Running>,
    slots: Mutex<capacity::Slots>,
    /// Groups that may have data here: those that were opened, and those that were found on disk.
    held: Mutex<BTreeSet<GroupId>>,
    /// Groups that were found on disk and that reconciling has yet to check.
    found: Mutex<Vec<GroupId>>,
    /// See [`ShardHost::open_only_below`].
    opens_below: OnceLock<watch::Receiver<GroupId>>,
    /// See [`ShardHost::keep_released_while`].
    is_needed: OnceLock<IsNeeded>,
    /// The logs of shards that are being restored.
    pub(crate) loads: Loads,
    /// The latest observations of the supervisors, which are published together.
    observed: Mutex<ReplicaReports>,
    observed_changed: Notify,
    observations: watch::Sender<Arc<ReplicaReports>>,
    /// Changes of voters and leaders that run now.
    changes: Arc<Semaphore>,
    /// Makes the node check retention before its interval ends.
    retention_due: Notify,
    /// Makes the node trim at once what the catalog has dropped.
    drop_due: Notify,
    tasks: Mutex<Vec<JoinHandle<()>>>,
}

#[derive(Default)]
struct Running {
    by_group: BTreeMap<GroupId, Arc<Replica>>,
    by_shard: HashMap<(StreamId, ShardId), Arc<Replica>>,
}

impl ShardHost {
    /// A host without replicas. Must be called within a tokio runtime; its tasks run until
    /// [`shutdown`](Self::shutdown).
    pub fn new(groups: RaftGroups, clock: Arc<dyn Clock>, options: Options) -> ShardHost {
        let host = Arc::new(Host {
            groups,
            changes: Arc::new(Semaphore::new(CHANGES_MAX)),
            node: NodeLimits::new(options, clock),
            desired: watch::Sender::default(),
            running: RwLock::default(),
            slots: Mutex::default(),
            held: Mutex::default(),
            found: Mutex::default(),
            opens_below: OnceLock::new(),
            is_needed: OnceLock::new(),
            loads: Loads::default(),
            observed: Mutex::default(),
            observed_changed: Notify::new(),
            observations: watch::Sender::default(),
            retention_due: Notify::new(),
            drop_due: Notify::new(),
            tasks: Mutex::default(),
        });
        let tasks = [
            tokio::spawn(reconcile::run(host.clone())),
            tokio::spawn(observation::publish(host.clone())),
            tokio::spawn(observation::measure(host.clone())),
            tokio::spawn(sweep::run(host.clone())),
            tokio::spawn(sweep::trim_dropped(host.clone())),
            tokio::spawn(sweep::count_bytes(host.clone())),
            tokio::spawn(crate::agreement::run(host.clone())),
        ];
        host.tasks.lock().extend(tasks);
        ShardHost(host)
    }

    /// Trims records that are past retention, from this call on. `confirm` returns what this node has to
    /// run, by a catalog that is as new as the call. Until it has returned, nothing is trimmed.
    pub fn keep_retention<F>(&self, confirm: impl Fn() -> F + Send + 'static)
    where
        F: Future<Output = Vec<ReplicaSpec>> + Send + 'static,
    {
        self.0.tasks.lock().push(tokio::spawn(sweep::trim(self.0.clone(), confirm)));
    }

    /// Lets a group wait to be opened until its id is below `limit`, which rises as the node saves the catalog. A recovery then
    /// finds the stream and the shard of every replica on the same disk.
    pub fn open_only_below(&self, limit: watch::Receiver<GroupId>) {
        self.0.opens_below.get_or_init(|| limit);
    }

    /// Postpones the deletion of a replica that is no longer listed. If the other replicas are lost, it is the last copy.
    pub fn keep_released_while(&self, is_needed: impl Fn(GroupId) -> bool + Send + Sync + 'static) {
        self.0.is_needed.get_or_init(|| Box::new(is_needed));
    }

    /// The clock by which records expire.
    pub fn steady_clock(&self) -> Arc<SteadyClock> {
        self.0.node.steady_clock.clone()
    }

    /// Sets the level that all nodes of the cluster understand. Leaders refuse commands that need a higher one. Until the
    /// first call it is [`FeatureLevel::FIRST`].
    pub fn set_feature_level(&self, level: FeatureLevel) {
        self.0.node.set_feature_level(level);
    }

    /// Sets the catalog in which leaders find the readers of their shards, to count what expires unhandled.
    pub fn set_catalog(&self, catalog: Arc<thalweg_catalog::Catalog>) {
        self.0.node.set_catalog(catalog);
    }

    /// Sets everything that this node has to run. Running replicas learn of changes at once. Missing ones
    /// are opened. Those that are not listed are closed and their data is deleted; for replicas that have
    /// not run since the start, see [`Self::remove_unlisted`]. When this is called, the clock must know
    /// whether there are other nodes.
    pub fn apply_specs(&self, specs: Vec<ReplicaSpec>) {
        self.0.node.steady_clock.start_comparison();
        let desired: Desired = specs.into_iter().map(|spec| (spec.group, Arc::new(spec))).collect();
        self.0.desired.send_replace(Arc::new(desired.clone()));
        self.0.update_replicas(desired.values());
    }

    /// Applies changes to the specs that were applied last, by group; `None` deletes a replica. The cost depends
    /// on the number of changes, and not on the number of replicas.
    pub fn apply_changes(&self, changes: BTreeMap<GroupId, Option<ReplicaSpec>>) {
        self.0.node.steady_clock.start_comparison();
        let mut desired = Desired::clone(&self.0.desired.borrow());
        let mut changed_specs = Vec::new();
        for (group, spec) in changes {
            match spec.map(Arc::new) {
                Some(spec) => {
                    changed_specs.push(spec.clone());
                    desired.insert(group, spec);
                }
                None => drop(desired.remove(&group)),
            }
        }
        self.0.desired.send_replace(Arc::new(desired));
        self.0.update_replicas(changed_specs.iter());
    }

    /// Confirms that the specs that were applied last are no older than this start of the node. They are
    /// those of a catalog that had assigned the group ids below `next`. Other groups of these ids on the
    /// disk were released while the node was away, and are deleted. An older catalog might not know what
    /// this node was given just before it stopped.
    pub fn remove_unlisted(&self, next: GroupId) {
        let on_disk = self.0.groups.node_log().groups();
        let shards = on_disk.into_iter().filter(|group| GroupId::CONTROLLER < *group && *group < next);
        let shards: Vec<GroupId> = shards.collect();
        self.0.held.lock().extend(shards.iter().copied());
        self.0.found.lock().extend(shards);
        self.0.desired.send_modify(|_| ());
    }

    /// What is known of every replica that runs here. Changes are coalesced, so that steps may be
    /// missing.
    pub fn observe(&self) -> watch::Receiver<Arc<ReplicaReports>> {
        self.0.observations.subscribe()
    }

    /// A replica that runs here.
    pub fn replica(&self, stream: StreamId, shard: ShardId) -> Option<Arc<Replica>> {
        self.0.running.read().by_shard.get(&(stream, shard)).filter(|replica| !replica.is_removed()).cloned()
    }

    /// A replica that runs here, by its group.
    pub fn replica_of(&self, group: GroupId) -> Option<Arc<Replica>> {
        self.0.running.read().by_group.get(&group).filter(|replica| !replica.is_removed()).cloned()
    }

    /// All replicas that run here.
    pub fn replicas(&self) -> Vec<Arc<Replica>> {
        self.0.replicas()
    }

    /// Whether a replica should run here, even if it is not open yet.
    pub fn expects(&self, stream: StreamId, shard: ShardId) -> bool {
        self.0.find_spec(stream, shard).is_some()
    }

    /// The number of replicas that stay closed, because the node has too little memory for them.
    pub fn deferred_replicas(&self) -> usize {
        self.0.slots.lock().waiting()
    }

    /// Whether a replica is one of those.
    pub fn is_deferred(&self, group: GroupId) -> bool {
        self.0.slots.lock().is_waiting(group)
    }

    pub(crate) fn host(&self) -> &Host {
        &self.0
    }

    pub(crate) fn shared(&self) -> Arc<Host> {
        self.0.clone()
    }

    /// This node.
    pub fn node_id(&self) -> NodeId {
        self.0.groups.node_id()
    }

    /// Whether this node has a connection to another one.
    pub fn reaches(&self, node: NodeId) -> bool {
        self.0.groups.peers_up().borrow().contains(&node)
    }

    /// Decides how much the leaders of streams with a size limit accept. They accept nothing without a grant.
    pub fn size_gate(&self) -> &SizeGate {
        &self.0.node.size_gate
    }

    /// Counters of all replicas together.
    pub fn metrics(&self) -> &Arc<Metrics> {
        &self.0.node.metrics
    }

    pub(crate) fn options(&self) -> &Options {
        &self.0.node.options
    }

    /// The memory budget of the node.
    pub fn memory(&self) -> &thalweg_memory::Budget {
        &self.options().memory
    }

    /// Stops all tasks and closes all replicas; their data stays.
    pub async fn shutdown(&self) {
        self.0.tasks.lock().drain(..).for_each(|task| task.abort());
        let closing = futures::stream::iter(self.0.replicas()).for_each_concurrent(
            self.options().opens_max,
            |replica| async move {
                self.0.unregister(&replica);
                self.0.groups.close(replica.group().id()).await;
            },
        );
        closing.await;
    }
}

impl Host {
    /// Gives running replicas their new specs. `desired` must hold them already: a replica that is being opened
    /// reads its spec there once it runs, so none is missed.
    fn update_replicas<'s>(&self, specs: impl Iterator<Item = &'s Arc<ReplicaSpec>>) {
        let mut retention_changed = false;
        for spec in specs {
            let Some(replica) = self.running.read().by_group.get(&spec.group).cloned() else { continue };
            let old = replica.spec();
            retention_changed |= (old.retention_hours, old.trimmed_until) != (spec.retention_hours, spec.trimmed_until);
            replica.set_spec(spec);
            if old != *spec {
                self.node.active.note(spec.group);
            }
            if old.dropped_until != spec.dropped_until {
                self.drop_due.notify_one();
            }
        }
        if retention_changed {
            self.retention_due.notify_one();
        }
    }

    /// What the catalog says of a shard, if it wants a replica here.
    pub(crate) fn find_spec(&self, stream: StreamId, shard: ShardId) -> Option<Arc<ReplicaSpec>> {
        let desired = self.desired.borrow();
        desired.values().find(|spec| (spec.stream_id, spec.shard) == (stream, shard)).cloned()
    }

    /// Whether the catalog wants this group to be loaded here.
    pub(crate) fn is_loading(&self, group: GroupId) -> bool {
        self.desired.borrow().get(&group).is_some_and(|spec| spec.loading)
    }

    /// The shards that are being loaded here.
    pub(crate) fn loading_specs(&self) -> Vec<Arc<ReplicaSpec>> {
        self.desired.borrow().values().filter(|spec| spec.loading).cloned().collect()
    }

    /// Notes that a group may have data here.
    pub(crate) fn hold(&self, group: GroupId) {
        self.held.lock().insert(group);
    }

    pub(crate) fn replicas(&self) -> Vec<Arc<Replica>> {
        self.running.read().by_group.values().cloned().collect()
    }

    fn register(&self, replica: &Arc<Replica>) {
        let spec = replica.spec();
        let mut running = self.running.write();
        running.by_group.insert(spec.group, replica.clone());
        running.by_shard.insert((spec.stream_id, spec.shard), replica.clone());
    }

    /// Takes a replica out of every register, and wakes the callers that wait for it.
    fn unregister(&self, replica: &Replica) {
        let spec = replica.spec();
        let mut running = self.running.write();
        running.by_group.remove(&spec.group);
        running.by_shard.remove(&(spec.stream_id, spec.shard));
        drop(running);
        replica.mark_removed();
        self.observed.lock().remove(&spec.group);
        self.observed_changed.notify_one();
    }
}
