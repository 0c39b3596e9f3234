//! The state that the handles, the writer and the mover of one node's log share.
//!
//! Holds: a log whose health is [`Health::Failed`] stays so and accepts nothing more.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};

use parking_lot::{Mutex, RwLock};
use thalweg_types::GroupId;
use thalweg_wal::{Disk, Wal, WalReader};
use tokio::sync::watch;

use crate::group::{Gauges, GroupMemory, LogState};
use crate::health::Counters;
use crate::kept::KeptSegments;
use crate::mover::state::{Backlog, MoverState};
use crate::mover::store_outage::StoreOutage;
use crate::read::meter::ReadMeter;
use crate::recovery::node_meta::NodeMeta;
use crate::space::Reserve;
use crate::writer::busy_share::WriteLoad;
use crate::writer::cache::Cache;
use crate::writer::cache_bypass::CacheBypass;
use crate::writer::queue::{Job, Queue, WrittenBatch};
use crate::writer::resource_shortage::ResourceShortage;
use crate::{Done, Driver, Fence, Health, Options, RecordStore, StorageError};

/// More than an entry needs in a block besides its own bytes.
const FRAME_BYTES_MAX: u64 = 4096;

pub(crate) struct Shared {
    pub(crate) options: Options,
    pub(crate) driver: Driver,
    pub(crate) disk: Arc<dyn Disk>,
    pub(crate) store: Arc<dyn RecordStore>,
    pub(crate) reserve: Arc<Reserve>,
    /// None after the log was closed.
    pub(crate) wal: Mutex<Option<Wal>>,
    pub(crate) reader: WalReader,
    pub(crate) reads: ReadMeter,
    /// Whether the record store may refer to segments of the write-ahead log.
    pub(crate) keeps_segments: AtomicBool,
    pub(crate) entry_bytes_max: u64,
    /// Groups with a lower id of which the disk has nothing may have been lost, and begin fenced.
    pub(crate) fences_unknown_below: AtomicU64,
    /// Whether a gap was found, and not only a missing proof. Such groups are fenced accordingly.
    pub(crate) has_gap: AtomicBool,
    /// The mark of the last start that found lost bytes.
    pub(crate) damage_mark: AtomicU64,
    pub(crate) groups: RwLock<BTreeMap<GroupId, Arc<GroupMemory>>>,
    pub(crate) queue: Queue,
    /// The batch between the two halves of a write, see [`crate::NodeLog::begin_write`].
    pub(crate) writing: Mutex<Option<WrittenBatch>>,
    pub(crate) resource_shortage: ResourceShortage,
    pub(crate) store_outage: StoreOutage,
    pub(crate) cache: Cache,
    pub(crate) cache_bypass: Mutex<CacheBypass>,
    pub(crate) gauges: Arc<Gauges>,
    pub(crate) counters: Counters,
    pub(crate) write_load: WriteLoad,
    /// Whether entries were applied since the writer last noted how far the logs are committed.
    pub(crate) has_unnoted_commits: AtomicBool,
    /// Ticks of the writer since then.
    pub(crate) ticks: AtomicU64,
    pub(crate) health: watch::Sender<Health>,
    pub(crate) mover: MoverState,
    next_append_id: AtomicU64,
}

/// The parts of [`Shared`] that recovery brings.
pub(crate) struct Recovered {
    pub(crate) options: Options,
    pub(crate) driver: Driver,
    pub(crate) disk: Arc<dyn Disk>,
    pub(crate) store: Arc<dyn RecordStore>,
    pub(crate) wal: Wal,
    pub(crate) groups: BTreeMap<GroupId, LogState>,
    pub(crate) node: NodeMeta,
    pub(crate) kept: KeptSegments,
}

impl Shared {
    pub(crate) fn new(parts: Recovered) -> Shared {
        let gauges = Arc::new(Gauges::default());
        let group = |(id, state)| (id, Arc::new(GroupMemory::new(id, state, gauges.clone())));
        let any_fenced = parts.groups.values().any(LogState::awaits_entries);
        let counters = Counters::default();
        counters.measure(&parts.wal);
        let kept = parts.kept.count_before(parts.wal.oldest_segment());
        counters.kept_bytes.store(kept * parts.options.segment_bytes, Relaxed);
        let groups: BTreeMap<_, _> = parts.groups.into_iter().map(group).collect();
        let cache = Cache::new(parts.options.cache_bytes, gauges.clone());
        groups.values().for_each(|group| cache.add(group, 0));
        Shared {
            reads: ReadMeter::default(),
            reserve: Arc::new(Reserve::new(parts.disk.clone(), &parts.options)),
            reader: parts.wal.reader(),
            keeps_segments: AtomicBool::new(false),
            entry_bytes_max: parts.options.wal().block_bytes_max().saturating_sub(FRAME_BYTES_MAX),
            groups: RwLock::new(groups),
            cache,
            cache_bypass: Mutex::new(CacheBypass::new(&parts.options)),
            damage_mark: AtomicU64::new(parts.node.damage_mark),
            fences_unknown_below: AtomicU64::new(parts.node.fences_unknown_below.0),
            has_gap: AtomicBool::new(parts.node.unknown_fence == Fence::Gap),
            wal: Mutex::new(Some(parts.wal)),
            options: parts.options,
            driver: parts.driver,
            disk: parts.disk,
            store: parts.store,
            queue: Queue::new(parts.driver),
            writing: Mutex::new(None),
            resource_shortage: ResourceShortage::default(),
            store_outage: StoreOutage::default(),
            gauges,
            counters,
            write_load: WriteLoad::default(),
            has_unnoted_commits: AtomicBool::new(false),
            ticks: AtomicU64::new(0),
            health: watch::Sender::new(Health::Ok),
            mover: MoverState {
                backlog: Arc::new(Mutex::new(Backlog {
                    kept: parts.kept,
                    any_fenced,
                    node: parts.node,
                    ..Backlog::default()
                })),
                ..MoverState::default()
            },
            // Replayed entries have the id 0.
            next_append_id: AtomicU64::new(1),
        }
    }

    pub(crate) fn group(&self, id: GroupId) -> Arc<GroupMemory> {
        if let Some(group) = self.groups.read().get(&id) {
            return group.clone();
        }
        let fence = match id.0 < self.fences_unknown_below.load(Relaxed) {
            true if self.has_gap.load(Relaxed) => Fence::Gap,
            true => Fence::InDoubt,
            false => Fence::None,
        };
        let state = LogState { fence, ..LogState::default() };
        let fresh = || Arc::new(GroupMemory::new(id, state, self.gauges.clone()));
        self.groups.write().entry(id).or_insert_with(fresh).clone()
    }

    pub(crate) fn all_groups(&self) -> Vec<Arc<GroupMemory>> {
        self.groups.read().values().cloned().collect()
    }

    pub(crate) fn next_append_id(&self) -> u64 {
        self.next_append_id.fetch_add(1, Relaxed)
    }

    /// The failure after which this log accepts nothing more, if there was one.
    pub(crate) fn failure(&self) -> Option<StorageError> {
        match &*self.health.borrow() {
            Health::Failed(reason) => Some(StorageError::Failed { reason: reason.clone() }),
            Health::Ok | Health::DiskFull { .. } | Health::LogFull { .. } => None,
        }
    }

    /// Stops the log until the node restarts. The first reason stays.
    pub(crate) fn fail(&self, reason: String) -> StorageError {
        self.health.send_if_modified(|health| {
            let is_first = !matches!(health, Health::Failed(_));
            if is_first {
                tracing::error!(%reason, "storage failed; no writes are accepted until the node is restarted");
                *health = Health::Failed(reason.clone());
            }
            is_first
        });
        self.mover.progress.notify_all();
        self.failure().unwrap_or(StorageError::Failed { reason })
    }

    /// Bytes of write-ahead log up to which new records are accepted. The rest is for entries that must go on.
    pub(crate) fn log_bytes_for_records(&self) -> u64 {
        self.options.wal_bytes_max / 8 * 7
    }

    /// Queues a job. The caller holds the group's lock, under which no callback may run, so a refusal is
    /// returned.
    #[must_use = "answer the refused caller when no lock is held"]
    pub(crate) fn submit(&self, job: Job, done: Done) -> Option<RefusedCall> {
        match self.queue.push(job, done) {
            Ok(()) => None,
            Err(refused) => Some(RefusedCall(refused.done, self.failure().unwrap_or(StorageError::Closed))),
        }
    }

    /// Answers a call after those before it.
    pub(crate) fn answer_in_order(&self, result: Result<(), StorageError>, done: Done) {
        if let Some(refused) = self.submit(Job::Answer(result), done) {
            refused.answer();
        }
    }
}

/// Held by a thread of the log. If the thread panics, the log fails instead of standing still.
pub(crate) struct PanicGuard<'a>(pub(crate) &'a Shared);

impl Drop for PanicGuard<'_> {
    fn drop(&mut self) {
        if std::thread::panicking() {
            self.0.fail("a storage thread panicked".into());
            self.0.queue.close();
            self.0.queue.clear();
        }
    }
}

/// A call that the closed queue refused, and why.
pub(crate) struct RefusedCall(Done, StorageError);

impl RefusedCall {
    pub(crate) fn answer(self) {
        (self.0)(Err(self.1));
    }
}
