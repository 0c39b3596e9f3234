//! The log of a node: opening, groups, health, figures, closing.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use thalweg_types::GroupId;
use thalweg_wal::Disk;
use tokio::sync::watch;

use crate::group_log::GroupLog;
use crate::mover::{Trigger, reclaim};
use crate::shared::Shared;
use crate::threads::Threads;
use crate::{
    Driver, Health, OpenError, OpenReport, Options, ReadPace, RecordStore, Stats, StorageError, WritePace, mover,
    recovery, space, writer,
};

/// The log of a node: one write-ahead log and one record store for all its groups. Cheap to clone.
///
/// Call [`NodeLog::close`] before the last handle is dropped. Otherwise the effect is that of a crash: nothing
/// acknowledged is lost, but the next start has more to replay.
#[derive(Clone)]
pub struct NodeLog {
    shared: Arc<Shared>,
    threads: Arc<Threads>,
}

impl NodeLog {
    /// Recovers the log from disk and starts it. The time depends on the size of the hot tail only.
    pub fn open(
        options: Options,
        disk: Arc<dyn Disk>,
        store: Arc<dyn RecordStore>,
        driver: Driver,
    ) -> Result<(NodeLog, OpenReport), OpenError> {
        let (recovered, report) = recovery::open(options, disk, store, driver)?;
        let shared = Arc::new(Shared::new(recovered));
        if report.damaged.is_none() {
            space::refund_start(&shared);
        }
        space::update_health(&shared);
        let threads = match driver {
            Driver::Threads => Threads::start(&shared).map_err(OpenError::Threads)?,
            Driver::Manual => Threads::none(&shared),
        };
        Ok((NodeLog { shared, threads: Arc::new(threads) }, report))
    }

    pub(crate) fn shared(&self) -> &Shared {
        &self.shared
    }

    /// The log of a group. A new group begins with its first use.
    pub fn group(&self, group: GroupId) -> GroupLog {
        GroupLog::new(self.shared.clone(), self.shared.group(group), self.threads.clone())
    }

    /// The log of a group, if this node knows the group.
    pub fn known_group(&self, group: GroupId) -> Option<GroupLog> {
        let known = self.shared.groups.read().get(&group).cloned()?;
        Some(GroupLog::new(self.shared.clone(), known, self.threads.clone()))
    }

    /// The groups of which this node has anything: entries, a trim point, a vote or a checkpoint.
    pub fn groups(&self) -> Vec<GroupId> {
        let exists = |group: &Arc<crate::group::GroupMemory>| group.lock().exists();
        self.shared.all_groups().iter().filter(|group| exists(group)).map(|group| group.id).collect()
    }

    /// The logs of all groups in memory, including destroyed ones, whose votes stay.
    pub fn known_groups(&self) -> impl Iterator<Item = GroupLog> {
        let log = |group| GroupLog::new(self.shared.clone(), group, self.threads.clone());
        self.shared.all_groups().into_iter().map(log)
    }

    /// The number of groups in memory. A destroyed group counts, because its vote stays.
    pub fn known_group_count(&self) -> usize {
        self.shared.groups.read().len()
    }

    /// The id below which unknown groups begin fenced, because this node may have lost them without a trace. 0 if no
    /// acknowledged bytes were ever lost here. After a loss it is the highest id, until
    /// [`fence_unknown_below`](Self::fence_unknown_below) is called.
    pub fn fences_unknown_below(&self) -> GroupId {
        GroupId(self.shared.fences_unknown_below.load(Relaxed))
    }

    /// States that no group with the id `below` or a higher one existed when bytes were lost here, so that such a group
    /// need not begin fenced. Valid until bytes are lost again. Blocks until it is durable.
    pub fn fence_unknown_below(&self, below: GroupId) -> Result<(), StorageError> {
        if below < self.fences_unknown_below() {
            mover::save_fences_unknown_below(&self.shared, below)?;
            self.shared.fences_unknown_below.store(below.0, Relaxed);
        }
        Ok(())
    }

    /// Lets the record store refer to segments of the write-ahead log instead of copying every entry at once. Builds
    /// that do not know references cannot open the data any more.
    pub fn keep_segments(&self) {
        self.shared.keeps_segments.store(true, Relaxed);
    }

    /// The newest block of the write-ahead log that is durable. It never falls, unless the disk loses what it has
    /// synced, or is replaced by an older copy.
    pub fn durable_block(&self) -> u64 {
        self.shared.counters.durable_lsn.load(Relaxed)
    }

    /// Fences every group, because another node has shown that this log lacks acknowledged records. `damage_mark` is
    /// that of [`Options`]. No group may be in use yet. Blocks until it is durable.
    pub fn fence_all(&self, damage_mark: u64) -> Result<(), StorageError> {
        mover::fence_all(&self.shared, damage_mark)
    }

    /// Which writes the log accepts.
    pub fn health(&self) -> watch::Receiver<Health> {
        self.shared.health.subscribe()
    }

    /// Why the record store refuses writes, if it does. The log then goes on as long as it has room, and the mover
    /// tries the store again.
    pub fn store_refusal(&self) -> watch::Receiver<Option<String>> {
        self.shared.store_outage.reason.subscribe()
    }

    /// Damage in its own files that the record store cannot repair, if any. It still works, but should be rebuilt.
    pub fn store_damage(&self) -> Option<String> {
        self.shared.store.damage()
    }

    /// Figures for metrics.
    pub fn stats(&self) -> Stats {
        let gauges = &self.shared.gauges;
        Stats {
            queued_bytes: self.shared.queue.bytes(),
            hot_tail_bytes: gauges.hot_bytes.load(Relaxed),
            movable_bytes: gauges.movable_bytes.load(Relaxed),
            cache_bytes: gauges.cache_bytes.load(Relaxed),
            store_bytes: self.shared.store.bytes_on_disk() + self.shared.counters.kept_bytes.load(Relaxed),
            free_bytes: self.shared.reserve.free_bytes().unwrap_or(0),
            disk_bytes: self.shared.disk.total_bytes(&self.shared.options.dir).unwrap_or(0),
            reserve_bytes: self.shared.reserve.bytes(),
            segment_bytes: self.shared.options.segment_bytes,
            ..self.shared.counters.stats()
        }
    }

    /// The share of its time that the writer has spent on jobs lately, from 0 to 1.
    pub fn write_load(&self) -> f64 {
        self.shared.write_load.share(Instant::now())
    }

    /// The speed of the writer since the last call. It does not touch the disk, which may be stalled.
    pub fn take_write_pace(&self) -> WritePace {
        self.shared.queue.take_pace()
    }

    /// Whether the disk is full because it has no inodes left.
    pub fn lacks_inodes(&self) -> bool {
        space::is_disk_full(&self.shared) && self.shared.disk.lacks_inodes(&self.shared.options.dir)
    }

    /// The reads from the disk since the last call.
    pub fn take_read_pace(&self) -> ReadPace {
        self.shared.reads.take()
    }

    /// Moves all applied entries to the record store, and blocks until they are durable there. Fails with
    /// [`StorageError::Full`] if the disk has almost no space, and with [`StorageError::StoreRefuses`].
    pub fn flush(&self) -> Result<(), StorageError> {
        mover::run(&self.shared, Trigger::Always).map(|_| ())
    }

    /// Writes all queued jobs, moves all applied entries, and saves the exact end of the write-ahead log. Later calls
    /// are refused with [`StorageError::Closed`]. The record store is closed too, even if other handles still exist.
    ///
    /// Do not call it from a `done` callback.
    pub fn close(&self) -> Result<(), StorageError> {
        let closed = self.close_wal();
        reclaim::stop(&self.shared);
        self.shared.store.close();
        closed
    }

    fn close_wal(&self) -> Result<(), StorageError> {
        self.shared.queue.close();
        self.threads.join();
        self.finish_write();
        while writer::run_once(&self.shared, Duration::ZERO) || !self.shared.queue.is_empty() {}
        if let Some(failure) = self.shared.failure() {
            return Err(failure);
        }
        if let Err(error) = self.flush() {
            if let Some(failure) = self.shared.failure() {
                return Err(failure);
            }
            tracing::warn!(
                %error,
                "cannot move all entries to the record store; the next start will replay more of the write-ahead log"
            );
            mover::refuse_repairs(&self.shared, &StorageError::Closed);
        }
        self.shared.all_groups().iter().for_each(|group| group.remove_checkpoint_source());
        let wal = self.shared.wal.lock().take();
        match wal {
            Some(wal) => wal.close().map_err(|error| self.shared.fail(error.to_string())),
            None => Ok(()),
        }
    }

    /// Which threads run the log.
    pub fn driver(&self) -> Driver {
        self.shared.driver
    }

    /// Waits until the writer's queue has a job. For [`Driver::Manual`].
    pub async fn write_queued(&self) {
        self.shared.queue.filled().await;
    }

    /// Writes and syncs one batch from the queue. False if the queue was empty. For [`Driver::Manual`].
    pub fn run_writer_once(&self) -> bool {
        let written = self.begin_write();
        self.finish_write();
        written != WrittenShare::Nothing
    }

    /// The first half of [`run_writer_once`](Self::run_writer_once): finishes the batch of an earlier call, and writes
    /// the next one, which a crash may still lose.
    pub fn begin_write(&self) -> WrittenShare {
        self.finish_write();
        let batch = writer::begin(&self.shared, Duration::ZERO);
        let written = match &batch {
            None => WrittenShare::Nothing,
            Some(batch) if !batch.refused.is_empty() || !self.shared.queue.is_empty() => WrittenShare::Part,
            Some(_) => WrittenShare::All,
        };
        *self.shared.writing.lock() = batch;
        written
    }

    /// The second half: syncs the written batch, and answers.
    pub fn finish_write(&self) {
        let batch = self.shared.writing.lock().take();
        if let Some(batch) = batch {
            writer::finish(&self.shared, batch);
        }
    }

    /// Updates the health and writes the fence file, as the writer's thread does every 100 ms while there are writes,
    /// and once more after the last. For [`Driver::Manual`].
    pub fn tick_writer(&self) {
        writer::tick(&self.shared);
    }

    /// Runs a round of the mover if it is due. False if it was not. For [`Driver::Manual`].
    pub fn run_mover_once(&self) -> bool {
        mover::run(&self.shared, Trigger::WhenDue).unwrap_or(false)
    }

    /// Whether the writer's thread would wait for the mover before the next batch. For [`Driver::Manual`].
    pub fn writer_awaits_mover(&self) -> bool {
        writer::awaits_mover(&self.shared)
    }

    /// Makes the next round due if the record store still contains trimmed entries. The mover's thread does so every
    /// 15 s. For [`Driver::Manual`].
    pub fn request_round_for_trimmed(&self) {
        mover::request_round_for_trimmed(&self.shared);
    }
}

/// How much of the queue a call of [`NodeLog::begin_write`] has written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WrittenShare {
    /// The queue was empty, or nothing could be written.
    Nothing,
    /// The batch was full, or a part of it was refused.
    Part,
    /// Everything.
    All,
}
