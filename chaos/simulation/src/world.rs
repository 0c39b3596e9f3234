//! State that the director, the nodes and the clients of one run share.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use thalweg_checker::{Call, QueueHistory, Report};
use thalweg_controller::ClusterImage;
use thalweg_types::{GroupId, NodeId, ShardId, StreamName, UnixMillis};
use tokio::sync::{mpsc, watch};

use crate::bucket::Bucket;
use crate::clock::{SimClock, SimTime};
use crate::elsewhere::Output;
use crate::invariants::tiered::TierHistory;
use crate::key_files::KeyFiles;
use crate::machine::Machine;
use crate::marks::Ambushes;
use crate::network::{Connections, PEER_PORT};
use crate::plan::Plan;
use crate::progress::Probe;
use crate::store::ObjectStorage;
use crate::trace::Trace;
use crate::workload::failover::Failover;
use crate::workload::kafka::Ledgers;
use crate::workload::operations::Operation;
use crate::workload::recorder::Recorder;
use crate::workload::workers::Handling;

/// Phase of a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Phase {
    /// The cluster forms.
    Forming,
    /// Clients work and faults occur.
    Load,
    /// All faults have ended.
    Healing,
    /// The clients have read everything.
    Done,
}

/// State of the [lasting fault](Plan::lasting_fault).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Lasting {
    /// It has not begun.
    Awaited,
    /// The clients are checking the cluster.
    Active,
    /// The director may end it.
    Judged,
}

/// A violated invariant.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Violation {
    /// Name of the invariant, or of the checker's finding.
    pub invariant: String,
    /// When it was detected, in simulated milliseconds.
    pub at_ms: u64,
    /// What was found.
    pub detail: String,
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.invariant, self.detail)
    }
}

/// Maximum number of violations that are recorded for each invariant.
const DESCRIBED_MAX: usize = 8;

/// The shared state.
pub struct World {
    /// The plan of the run.
    pub plan: Plan,
    /// The simulated time.
    pub time: SimTime,
    /// The trace of the run.
    pub trace: Trace,
    /// All connections.
    pub connections: Connections,
    /// All machines, including spare ones, ordered by node id.
    pub machines: Vec<Arc<Machine>>,
    /// History of what clients see.
    pub recorder: Recorder,
    /// What the workers of the consumer group have handled.
    pub handling: Handling,
    /// The calls that the receiver of the trigger has got.
    pub calls: Mutex<Vec<Call>>,
    /// What the workers of the queue have seen.
    pub queue: Mutex<QueueHistory>,
    /// Whether they have all stopped.
    pub queue_is_left: watch::Sender<bool>,
    /// What the nodes have delivered.
    pub bucket: Bucket,
    /// The storage for tiered records and backups.
    pub store: ObjectStorage,
    /// The cuts of shards, and the changes of their objects.
    pub tiered: TierHistory,
    /// What Kafka's clients know of their streams.
    pub(crate) kafka: Ledgers,
    /// The only machine of the cluster into which a whole backup is restored.
    pub restored: Arc<Machine>,
    /// The only machine of the cluster into which the compacted topic is restored.
    pub restored_topic: Arc<Machine>,
    /// The only machine of the cluster that follows the backups.
    pub standby: Arc<Machine>,
    /// What clients have seen of the standby after it was opened.
    pub failover: Failover,
    /// What the jobs of other clusters and of copies have done. A cluster is here once its jobs are released.
    pub elsewhere: Mutex<BTreeMap<String, Output>>,
    /// The key files of the machines.
    pub key_files: Mutex<KeyFiles>,
    /// The probes that are waiting for a success, with the time of their first attempt.
    pub waiting_since_ms: Mutex<BTreeMap<Probe, u64>>,
    /// Phase of the run.
    pub phase: watch::Sender<Phase>,
    /// Whether the scheduled faults have ended. The load continues while the lasting fault is checked.
    pub is_calm: AtomicBool,
    /// State of the lasting fault.
    pub lasting: watch::Sender<Lasting>,
    /// The events that wait for a node at a point in its code.
    pub ambushes: Ambushes,
    /// Sends operations to the clients.
    pub operations: mpsc::UnboundedSender<Operation>,
    /// The receiving end of `operations`, until the clients take it.
    pub to_do: Mutex<Option<mpsc::UnboundedReceiver<Operation>>>,
    /// All shards that the stream under load ever had, with their creation time.
    pub shards: Mutex<BTreeMap<GroupId, (ShardId, UnixMillis)>>,
    /// For each group, an index up to which it is known to be committed.
    pub applied: Mutex<BTreeMap<GroupId, u64>>,
    /// For each group, the fewest replicas that the catalog has wanted since the group last had the wanted voters.
    pub fewest_voters: Mutex<BTreeMap<GroupId, usize>>,
    /// Factor by which the load is multiplied.
    pub load_factor: AtomicU32,
    violations: Mutex<Vec<Violation>>,
    coverage: Mutex<BTreeMap<String, u64>>,
}

impl World {
    /// The shared state for a plan, with a trace into `file`.
    pub fn new(plan: Plan, file: Option<std::fs::File>) -> Arc<World> {
        let time = SimTime::default();
        let machine = |id: u64| {
            let clock = SimClock::new(time.clone());
            clock.jump_ms(plan.skew_ms[id as usize - 1]);
            Arc::new(Machine::new(NodeId(id), clock, plan.seed.wrapping_mul(1_000_003) ^ id))
        };
        let other_cluster = |name: &str| {
            let mut machine = Machine::new(NodeId(1), SimClock::new(time.clone()), plan.seed ^ name.len() as u64);
            machine.name = name.to_owned();
            machine.seeds = Some(vec![format!("{name}:{PEER_PORT}")]);
            Arc::new(machine)
        };
        let (operations, to_do) = mpsc::unbounded_channel();
        Arc::new(World {
            trace: Trace::new(time.clone(), file),
            connections: Connections::default(),
            machines: (1..=plan.nodes + plan.spares).map(machine).collect(),
            recorder: Recorder::default(),
            handling: Handling::default(),
            calls: Mutex::default(),
            queue: Mutex::default(),
            queue_is_left: watch::Sender::new(false),
            bucket: Bucket::new(plan.seed),
            store: ObjectStorage::new(plan.seed),
            tiered: TierHistory::default(),
            kafka: Ledgers::default(),
            restored: other_cluster("restored"),
            restored_topic: other_cluster("restored-topic"),
            standby: other_cluster("standby"),
            failover: Failover::default(),
            elsewhere: Mutex::default(),
            key_files: Mutex::new(KeyFiles { rotations: plan.features.checks_progress.into(), ..KeyFiles::default() }),
            waiting_since_ms: Mutex::default(),
            phase: watch::Sender::new(Phase::Forming),
            is_calm: AtomicBool::new(false),
            lasting: watch::Sender::new(Lasting::Awaited),
            ambushes: Ambushes::default(),
            operations,
            to_do: Mutex::new(Some(to_do)),
            shards: Mutex::default(),
            applied: Mutex::default(),
            fewest_voters: Mutex::default(),
            load_factor: AtomicU32::new(1),
            violations: Mutex::default(),
            coverage: Mutex::default(),
            time,
            plan,
        })
    }

    /// Writes a line into the trace.
    pub fn trace(&self, what: std::fmt::Arguments<'_>) {
        self.trace.line(what);
    }

    /// Whether faults may begin: the load has started, and the scheduled faults have not ended.
    pub fn has_faults(&self) -> bool {
        *self.phase.borrow() == Phase::Load && !self.is_calm.load(Ordering::Relaxed)
    }

    /// Whether something has occurred.
    pub fn has_covered(&self, what: &str) -> bool {
        self.coverage.lock().contains_key(what)
    }

    /// Counts an occurrence of `what`.
    pub fn cover(&self, what: impl Into<String>) {
        *self.coverage.lock().entry(what.into()).or_default() += 1;
    }

    /// All occurrences with their counts.
    pub fn coverage(&self) -> BTreeMap<String, u64> {
        self.coverage.lock().clone()
    }

    /// Records a violated invariant.
    pub fn violated(&self, invariant: &str, detail: String) {
        let mut violations = self.violations.lock();
        if violations.iter().filter(|known| known.invariant == invariant).count() < DESCRIBED_MAX {
            self.trace.line(format_args!("VIOLATED {invariant}: {detail}"));
            violations.push(Violation { invariant: invariant.to_owned(), at_ms: self.time.now_ms(), detail });
        }
    }

    /// Records the findings of the checker about `subject` as violations.
    pub fn report(&self, subject: &str, report: Report) {
        for anomaly in report.anomalies {
            let detail = format!("{:?} {:?}: {}", anomaly.shard, anomaly.position, anomaly.detail);
            self.violated(&format!("{subject}: {}", anomaly.kind), detail);
        }
    }

    /// All recorded violations.
    pub fn violations(&self) -> Vec<Violation> {
        self.violations.lock().clone()
    }

    /// The machine of a node.
    pub fn machine(&self, node: u64) -> &Arc<Machine> {
        &self.machines[node as usize - 1]
    }

    /// Whether a machine is no copy of another.
    pub fn is_original(&self, machine: &Arc<Machine>) -> bool {
        self.machines.iter().any(|original| Arc::ptr_eq(original, machine))
    }

    /// The group of a shard according to the newest image, and its minimum number of replicas. It can be
    /// lower than configured while nodes are dead or draining.
    pub fn group_of(&self, stream: &StreamName, shard: ShardId) -> Option<(GroupId, usize)> {
        let image = self.newest_image()?;
        let shard = image.catalog.shard(stream, shard)?;
        let before = self.fewest_voters.lock().get(&shard.group).copied().unwrap_or(usize::MAX);
        Some((shard.group, shard.replicas.len().min(before)))
    }

    /// The newest image of any node.
    pub fn newest_image(&self) -> Option<Arc<ClusterImage>> {
        let images = self.machines.iter().filter_map(|machine| Some(machine.view()?.image.borrow().clone()));
        images.max_by_key(|image| image.catalog.revision())
    }

    /// Whether any replica has applied entry `index` of a group.
    pub fn was_applied(&self, group: GroupId, index: u64) -> bool {
        let running = self.machines.iter().filter_map(|machine| machine.view()?.groups.get(group));
        let now = running.map(|replica| *replica.applied().borrow()).max();
        let before = self.applied.lock().get(&group).copied();
        now.max(before).is_some_and(|applied| applied >= index)
    }

    /// Records that entry `index` of a group is committed. The replicas that applied it may end
    /// before the next check.
    pub fn note_committed(&self, group: GroupId, index: u64) {
        let mut applied = self.applied.lock();
        let applied = applied.entry(group).or_default();
        *applied = (*applied).max(index);
    }

    /// Describes the state of a group on every machine, for the details of a violation.
    pub fn where_is(&self, group: GroupId) -> String {
        let on = |machine: &Arc<Machine>| {
            let durable = machine.durable.lock().get(&group).cloned();
            let lost = machine.lost.lock().1.get(&group).cloned();
            let replica = machine.view().and_then(|view| view.groups.get(group));
            let replica = replica.map(|replica| {
                let (status, last) = (replica.status().borrow().clone(), replica.log().state().last);
                let (applied, behind) = (*replica.applied().borrow(), replica.entries_behind());
                format!("{status:?}, last {last:?}, applied {applied}, behind {behind:?}")
            });
            let known = durable.is_some() || lost.is_some() || replica.is_some();
            let replica = replica.unwrap_or_else(|| "not open".to_owned());
            known.then(|| format!("{}: {replica}, durable {durable:?}, lost {lost:?}", machine.name))
        };
        self.machines.iter().filter_map(on).collect::<Vec<_>>().join("; ")
    }

    /// Number of machines on which entry `index` of a group is durable.
    pub fn durable_on(&self, group: GroupId, index: u64) -> usize {
        let now = self.time.now_ms();
        let has = |machine: &&Arc<Machine>| machine.has(group, index, now);
        self.machines.iter().filter(has).count()
    }
}
