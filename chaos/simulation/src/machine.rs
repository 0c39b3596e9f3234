//! A machine of the simulated cluster: what survives its processes, and a read-only view of the running one.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use thalweg_controller::{ClusterImage, Problems};
use thalweg_raft::RaftGroups;
use thalweg_shard::ShardHost;
use thalweg_storage::{GroupLog, MemoryStore, NodeLog, Sealing, SealingKey, WrittenShare};
use thalweg_types::{GroupId, NodeId};
use thalweg_wal::{Disk, SimDisk};
use tokio::sync::{Notify, watch};

use crate::clock::SimClock;
use crate::node::DATA_DIR;

/// What the disk of a machine contains of a group after the last sync.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Durable {
    /// Index and term of the last entry.
    pub last: Option<(u64, u64)>,
    /// The vote: its term, its node, and whether a quorum confirmed it.
    pub vote: Option<(u64, u64, bool)>,
}

impl Durable {
    /// Whether the log of a replica contains all of this, or something newer.
    pub fn is_in(&self, log: &GroupLog) -> bool {
        let vote = log.state().vote.as_deref().and_then(decode_vote);
        let votes_on = self.vote.is_none_or(|(term, ..)| vote.is_some_and(|(now, ..)| now >= term));
        self.entries_in(log) && votes_on
    }

    /// Whether a node contains all of this, see [`is_in`](Self::is_in).
    pub fn is_on(&self, node: &NodeLog, group: GroupId) -> bool {
        node.known_group(group).is_some_and(|log| self.is_in(&log))
    }

    /// Whether the log of a replica contains the entries.
    pub fn entries_in(&self, log: &GroupLog) -> bool {
        let state = log.state();
        let has = |(index, term): (u64, u64)| {
            let end = state.last.map_or(0, |(last, _)| last + 1);
            let trimmed = state.trimmed.is_some_and(|(trimmed, _)| trimmed >= index);
            // An unreadable term means that the record store is damaged, which other checks detect.
            trimmed || (index < end && log.read_term(index).is_none_or(|found| found == term))
        };
        self.last.is_none_or(has)
    }
}

/// Maximum time until an acknowledgement reaches the client.
const NEWS_MS_MAX: u64 = 10_000;

/// What was on the disk of a machine at one moment.
pub struct Snapshot(SimDisk, MemoryStore);

/// One machine.
pub struct Machine {
    /// The node on this machine. If the machine loses its disk, the node is given up too.
    pub id: NodeId,
    /// The name of the machine in the network.
    pub name: String,
    /// Its disk.
    pub disk: SimDisk,
    /// The record store on it.
    store: Mutex<MemoryStore>,
    /// The key of the secrets on its disk. Every other machine has one.
    pub sealing: Sealing,
    /// The peer addresses that its node looks for its cluster at, if they are not those of the first nodes.
    pub seeds: Option<Vec<String>>,
    /// Its wall clock.
    pub clock: SimClock,
    random: Mutex<StdRng>,
    /// Duration of a sync in microseconds: the minimum, and the maximum that is added to it.
    pub sync_micros: (AtomicU64, AtomicU64),
    /// While true, syncs do not return.
    pub stalled: AtomicBool,
    /// Whether an operator has removed the node because its disk is lost for good.
    pub removed: AtomicBool,
    /// Asks the node to shut down.
    pub stop: Notify,
    /// The last answer of its `/readyz`.
    pub is_ready: AtomicBool,
    /// The runtime of its last process.
    pub runtime: Mutex<Option<tokio::runtime::Id>>,
    /// View of the running node.
    pub view: Mutex<Option<View>>,
    /// Why the last node on this machine ended by itself.
    pub ended: Mutex<Option<String>>,
    /// Number of starts so far.
    pub boots: AtomicU64,
    /// Durable state of each group at the last sync.
    pub durable: Mutex<BTreeMap<GroupId, Durable>>,
    /// When the disk was last damaged, and what was durable before.
    pub lost: Mutex<(u64, BTreeMap<GroupId, Durable>)>,
    /// Durable state of each group when the log's fence file was last written.
    pub remembered: Mutex<BTreeMap<GroupId, Durable>>,
    /// The part of it that damage may have removed, until the replica has it again.
    pub owed: Mutex<BTreeMap<GroupId, Durable>>,
    /// Groups of which the current write takes something back: by a truncation, a snapshot or the end of the group.
    pub taken_back: Mutex<BTreeSet<GroupId>>,
}

/// Read-only view of a running node.
#[derive(Clone)]
pub struct View {
    /// Its groups.
    pub groups: RaftGroups,
    /// Its log.
    pub log: NodeLog,
    /// Its shards.
    pub host: ShardHost,
    /// The node's current image of the cluster.
    pub image: watch::Receiver<Arc<ClusterImage>>,
    /// What it reports as wrong.
    pub problems: Problems,
}

impl Machine {
    /// A machine with an empty disk.
    pub fn new(id: NodeId, clock: SimClock, seed: u64) -> Machine {
        let mut random = StdRng::seed_from_u64(seed);
        Machine {
            id,
            name: format!("node-{}", id.0),
            disk: SimDisk::new(random.random()),
            store: Mutex::new(MemoryStore::new()),
            sealing: seed.is_multiple_of(2).then(|| SealingKey::new(&seed.to_le_bytes())).into(),
            seeds: None,
            clock,
            random: Mutex::new(random),
            sync_micros: (AtomicU64::new(500), AtomicU64::new(1_000)),
            stalled: AtomicBool::new(false),
            removed: AtomicBool::new(false),
            stop: Notify::new(),
            is_ready: AtomicBool::new(false),
            runtime: Mutex::default(),
            view: Mutex::default(),
            ended: Mutex::default(),
            boots: AtomicU64::new(0),
            durable: Mutex::default(),
            lost: Mutex::default(),
            remembered: Mutex::default(),
            owed: Mutex::default(),
            taken_back: Mutex::default(),
        }
    }

    /// Another machine, named `name`, that has a copy of this one's data.
    pub fn copy(&self, name: String, seed: u64) -> Machine {
        let copy = Machine::new(self.id, self.clock.clone(), seed);
        copy.put_back(&self.snapshot());
        Machine { name, sealing: self.sealing.clone(), ..copy }
    }

    /// A copy of everything on the disk. No node runs on this machine meanwhile.
    pub fn snapshot(&self) -> Snapshot {
        Snapshot(self.disk.fork(), self.store().fork())
    }

    /// Replaces everything on the disk by an earlier state.
    pub fn put_back(&self, snapshot: &Snapshot) {
        self.disk.restore(&snapshot.0);
        *self.store.lock() = snapshot.1.fork();
        // The fence file is that of the snapshot, so it knows of nothing that is missing.
        self.owed.lock().clear();
        self.remembered.lock().clear();
        self.taken_back.lock().clear();
    }

    /// The record store of this machine.
    pub fn store(&self) -> MemoryStore {
        self.store.lock().clone()
    }

    /// Replaces the disk by an empty one.
    pub fn wipe(&self, now: u64) {
        for dir in [Path::new(DATA_DIR).join("wal"), Path::new(DATA_DIR).to_owned()] {
            for file in self.disk.list(&dir).unwrap_or_default() {
                self.disk.lose(&dir.join(file));
            }
        }
        *self.store.lock() = MemoryStore::new();
        self.lose(now);
        self.owed.lock().clear();
        self.taken_back.lock().clear();
    }

    /// Random bytes for a node that starts.
    pub fn entropy(&self) -> [u8; 40] {
        let mut bytes = [0; 40];
        self.random.lock().fill(&mut bytes[..]);
        bytes
    }

    /// Duration of the next sync.
    pub fn sync_takes(&self) -> Duration {
        let (least, more) = (self.sync_micros.0.load(Ordering::Relaxed), self.sync_micros.1.load(Ordering::Relaxed));
        Duration::from_micros(least + self.random.lock().random_range(0..=more))
    }

    /// Whether syncs do not return at the moment.
    pub fn disk_stalls(&self) -> bool {
        self.stalled.load(Ordering::Relaxed)
    }

    /// The running node, if there is one.
    pub fn view(&self) -> Option<View> {
        self.view.lock().clone()
    }

    /// What is in memory and will be durable after the next write and sync.
    pub fn queued(&self, log: &NodeLog) -> BTreeMap<GroupId, Durable> {
        let durable = |group: GroupId| {
            let state = log.known_group(group)?.state();
            Some((group, Durable { last: state.last, vote: state.vote.as_deref().and_then(decode_vote) }))
        };
        log.groups().into_iter().filter_map(durable).collect()
    }

    /// What is written and will be durable after the next sync. It cannot be seen whether a vote was
    /// written, nor a trim. So if the write did not include everything, the previous vote counts, and a trim does not.
    pub fn written(&self, log: &NodeLog, begun: WrittenShare) -> BTreeMap<GroupId, Durable> {
        let mut queued = self.queued(log);
        let before = self.durable.lock();
        for (group, durable) in &mut queued {
            let Some(log) = log.known_group(*group).filter(|_| begun != WrittenShare::All) else { continue };
            let before = before.get(group).cloned().unwrap_or_default();
            let last = log.last_written();
            *durable = if last.is_some() && last == log.state().trimmed { before } else { Durable { last, ..before } };
        }
        queued
    }

    /// Handles a loss of durable data. Clients may still receive acknowledgements that the node sent before `now`.
    pub fn lose(&self, now: u64) {
        let mut lost = self.lost.lock();
        if now >= lost.0 + NEWS_MS_MAX {
            lost.1.clear();
        }
        lost.0 = now;
        add(&mut lost.1, std::mem::take(&mut *self.durable.lock()));
        add(&mut self.owed.lock(), std::mem::take(&mut *self.remembered.lock()));
    }

    /// Whether entry `index` of a group is on this disk, or was until just before `now`.
    pub fn has(&self, group: GroupId, index: u64, now: u64) -> bool {
        let reaches = |durable: &BTreeMap<GroupId, Durable>| {
            durable.get(&group).and_then(|durable| durable.last).is_some_and(|(last, _)| last >= index)
        };
        let lost = self.lost.lock();
        reaches(&self.durable.lock()) || (now < lost.0 + NEWS_MS_MAX && reaches(&lost.1))
    }

    /// Handles the start of a write of everything that is in memory.
    pub fn writes(&self, log: &NodeLog) {
        let here: BTreeSet<GroupId> = log.groups().into_iter().collect();
        let durable = self.durable.lock();
        let taken_back = durable.iter().filter(|(group, before)| !(here.contains(group) && before.is_on(log, **group)));
        *self.taken_back.lock() = taken_back.map(|(group, _)| *group).collect();
        // Entries that a leader has taken back are not missed after damage either.
        self.remembered.lock().retain(|group, before| before.is_on(log, *group));
    }

    /// Handles the end of a sync that covered `what`.
    pub fn synced(&self, what: BTreeMap<GroupId, Durable>) {
        *self.durable.lock() = what;
        self.taken_back.lock().clear();
    }

    /// Handles a write of the log's fence file.
    pub fn remembers(&self) {
        *self.remembered.lock() = self.durable.lock().clone();
    }
}

/// Adds the newer parts of `more` to `to`.
fn add(to: &mut BTreeMap<GroupId, Durable>, more: BTreeMap<GroupId, Durable>) {
    for (group, durable) in more {
        let known = to.entry(group).or_default();
        let term_first = |last: &Option<(u64, u64)>| last.map(|(index, term)| (term, index));
        known.last = std::cmp::max_by_key(known.last, durable.last, term_first);
        known.vote = known.vote.max(durable.vote);
    }
}

/// Decodes a vote as `thalweg_raft` writes it: its term, its node, and whether a quorum confirmed it.
fn decode_vote(bytes: &[u8]) -> Option<(u64, u64, bool)> {
    let term = u64::from_le_bytes(bytes.get(..8)?.try_into().ok()?);
    let node = u64::from_le_bytes(bytes.get(8..16)?.try_into().ok()?);
    Some((term, node, *bytes.get(16)? == 1))
}
