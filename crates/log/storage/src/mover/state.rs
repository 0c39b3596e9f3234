//! What the mover remembers between rounds, and how other threads wake it and learn of its progress.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering::Relaxed};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use parking_lot::{Condvar, Mutex};

use super::pace::LogSpeed;
use crate::kept::KeptSegments;
use crate::mover::page_cache::PageCache;
use crate::recovery::node_meta::NodeMeta;

/// A reclaim pass is worth its cost when this fraction of the live entries was dropped, or when the record
/// store has grown by this fraction since the last pass: a few dropped entries may be most of its bytes.
const FRACTION: u64 = 8;
/// On a full disk one dropped entry is enough for a pass. The next one then waits this many times as long as
/// the last one took.
const FULL_DISK_WAIT: u32 = 8;

/// The mover's state, shared with the log's other threads.
#[derive(Default)]
pub(crate) struct MoverState {
    /// Locked during a round.
    pub(crate) backlog: Arc<Mutex<Backlog>>,
    /// The reclaim pass that runs beside the rounds, if there is one.
    pub(crate) reclaim_pass: Mutex<Option<ReclaimPass>>,
    /// Bytes of write-ahead log that the last round could not release.
    pub(crate) unreleased_wal_bytes: AtomicU64,
    /// Bytes of one group for which the last round had no disk space; 0 if there was enough.
    pub(crate) missing_disk_bytes: AtomicU64,
    /// The next round is due whatever the thresholds say: there is metadata to save.
    pub(crate) is_urgent: AtomicBool,
    /// Callers that wait for a round.
    pub(crate) callers: AtomicUsize,
    pub(crate) log_speed: Mutex<LogSpeed>,
    /// Bytes that had been appended when the mover last checked whether the log is idle. For
    /// [`Driver::Manual`](crate::Driver).
    pub(crate) appended_before: AtomicU64,
    pub(crate) kept_brake: Arc<Mutex<KeptBrake>>,
    /// A reclaim pass keeps the mover from writing.
    pub(crate) is_paused: Arc<AtomicBool>,
    pub(crate) stop: Mutex<bool>,
    /// Notified when a round may be due.
    pub(crate) wake: Condvar,
    /// Notified when a round must not pause any more.
    pub(crate) pause_ends: Condvar,
    /// Notified after a round.
    pub(crate) progress: Condvar,
}

impl MoverState {
    pub(crate) fn wake(&self) {
        let _stop = self.stop.lock();
        self.wake.notify_one();
    }

    pub(crate) fn wake_urgently(&self) {
        self.is_urgent.store(true, Relaxed);
        self.wake();
        self.pause_ends.notify_one();
    }

    /// Makes rounds go on without a pause as long as the result exists.
    pub(crate) fn hurry(&self) -> Hurry<'_> {
        self.callers.fetch_add(1, Relaxed);
        let _stop = self.stop.lock();
        self.pause_ends.notify_one();
        Hurry(&self.callers)
    }

    /// Whether the running round must not pause: a caller waits for its end, the next round is urgent, or the log stops.
    pub(crate) fn is_hurried(&self) -> bool {
        self.has_callers() || *self.stop.lock()
    }

    fn has_callers(&self) -> bool {
        self.callers.load(Relaxed) > 0 || self.is_urgent.load(Relaxed)
    }

    /// Waits in the middle of a round, unless it is [hurried](Self::is_hurried).
    pub(crate) fn pause(&self, time: Duration) {
        let until = Instant::now() + time;
        let mut stop = self.stop.lock();
        while !*stop && !self.has_callers() && !self.pause_ends.wait_until(&mut stop, until).timed_out() {}
    }
}

/// A caller that waits for a round.
pub(crate) struct Hurry<'a>(&'a AtomicUsize);

impl Drop for Hurry<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Relaxed);
    }
}

/// Holds the writer back while kept segments take all the disk space that they may: it appends only as much as the mover
/// copies.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct KeptBrake {
    /// By how much the appended bytes may exceed the copied ones; `None` while kept segments have room.
    lead_max: Option<i64>,
}

impl KeptBrake {
    /// Starts holding the writer back if kept segments are full, and otherwise stops. The writer may go `slack_bytes`
    /// further than it is now, so that it does not wait after each entry.
    pub(crate) fn set(&mut self, is_full: bool, appended_bytes: u64, copied_bytes: u64, slack_bytes: u64) {
        let now = lead(appended_bytes, copied_bytes) + slack_bytes as i64;
        self.lead_max = is_full.then(|| self.lead_max.unwrap_or(now).min(now));
    }

    /// Stops, because the mover does not copy now.
    pub(crate) fn release(&mut self) {
        self.lead_max = None;
    }

    pub(crate) fn holds(self, appended_bytes: u64, copied_bytes: u64) -> bool {
        self.lead_max.is_some_and(|max| lead(appended_bytes, copied_bytes) > max)
    }
}

/// Negative after a start, because the mover also copies what was appended before.
fn lead(appended_bytes: u64, copied_bytes: u64) -> i64 {
    appended_bytes as i64 - copied_bytes as i64
}

/// What one round leaves to the next.
#[derive(Debug, Default)]
pub(crate) struct Backlog {
    pub(crate) reclaim: ReclaimSchedule,
    pub(crate) kept: KeptSegments,
    pub(crate) page_cache: PageCache,
    /// Disk space without which no kept segment is unpacked, because the last attempt had too little.
    pub(crate) unpacking_needs: u64,
    /// A group was fenced when the last round ended.
    pub(crate) any_fenced: bool,
    /// No group needs the segments that damage cut off any more, and they are not removed yet.
    pub(crate) has_lost_segments: bool,
    /// The node's metadata in the last commit.
    pub(crate) node: NodeMeta,
}

/// When the next reclaim pass is due.
#[derive(Debug, Default)]
pub(crate) struct ReclaimSchedule {
    /// Entries that the record store dropped since the last pass began.
    pub(crate) dropped_entries: u64,
    /// Bytes of the record store after the last pass, or when the log was opened.
    pub(crate) store_bytes: u64,
    /// A full disk alone makes no pass due before.
    full_disk_wait_until: Option<Instant>,
}

/// A reclaim pass on its own thread.
pub(crate) struct ReclaimPass {
    pub(crate) thread: JoinHandle<ReclaimResult>,
    /// Disk space that the pass may take while the mover writes.
    pub(crate) reserved_bytes: u64,
}

/// What the mover learns from a finished pass.
pub(crate) struct ReclaimResult {
    pub(crate) store_bytes: u64,
    /// How long the first part took, which only drops files.
    pub(crate) drop_time: Duration,
}

impl ReclaimSchedule {
    /// The schedule for a record store of `store_bytes`.
    pub(crate) fn new(store_bytes: u64) -> ReclaimSchedule {
        ReclaimSchedule { store_bytes, ..ReclaimSchedule::default() }
    }

    pub(crate) fn is_due(&self, live_entries: u64, store_bytes: u64, is_disk_full: bool) -> bool {
        let has_grown = store_bytes > self.store_bytes + self.store_bytes / FRACTION;
        let needs_space = is_disk_full && self.full_disk_wait_until.is_none_or(|until| Instant::now() >= until);
        self.dropped_entries > 0 && (self.dropped_entries >= live_entries / FRACTION || has_grown || needs_space)
    }

    pub(crate) fn on_finished(&mut self, result: &ReclaimResult) {
        self.store_bytes = result.store_bytes;
        self.full_disk_wait_until = Some(Instant::now() + result.drop_time * FULL_DISK_WAIT);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pause_ends_when_a_caller_waits_or_the_log_stops() {
        let (mover, day) = (MoverState::default(), Duration::from_secs(86_400));
        let hurry = std::thread::scope(|scope| {
            scope.spawn(|| mover.pause(day));
            mover.hurry()
        });
        assert!(mover.is_hurried());
        drop(hurry);
        assert!(!mover.is_hurried());
        std::thread::scope(|scope| {
            scope.spawn(|| mover.pause(day));
            mover.wake_urgently();
        });
        mover.is_urgent.store(false, Relaxed);
        *mover.stop.lock() = true;
        mover.pause(day);
    }

    #[test]
    fn the_writer_appends_as_much_as_is_copied_while_kept_segments_are_full() {
        let mut brake = KeptBrake::default();
        assert!(!brake.holds(u64::MAX / 2, 0));
        brake.set(true, 100, 500, 10);
        assert!(!brake.holds(110, 500) && brake.holds(111, 500) && !brake.holds(111, 501));
        brake.set(true, 111, 501, 10);
        assert!(brake.holds(112, 501), "it does not get further with each call");
        brake.set(true, 111, 700, 10);
        assert!(brake.holds(122, 700), "what it did not use is not saved up");
        brake.release();
        assert!(!brake.holds(9_999, 700));
        brake.set(true, 111, 700, 10);
        brake.set(false, 111, 700, 10);
        assert!(!brake.holds(9_999, 700));
    }

    #[test]
    fn a_pass_is_due_for_many_entries_for_many_bytes_or_for_any_on_a_full_disk() {
        let after = |dropped_entries| ReclaimSchedule { dropped_entries, ..ReclaimSchedule::new(1000) };
        assert!(after(10).is_due(80, 1000, false));
        assert!(!after(9).is_due(80, 1000, false));
        assert!(after(1).is_due(80, 1126, false) && !after(1).is_due(80, 1125, false));
        assert!(after(1).is_due(80, 1000, true));
        assert!(!after(0).is_due(0, 9000, true), "nothing was dropped");
    }

    #[test]
    fn on_a_full_disk_passes_wait_in_proportion_to_their_duration() {
        let mut schedule = ReclaimSchedule { dropped_entries: 1, ..ReclaimSchedule::default() };
        schedule.on_finished(&ReclaimResult { store_bytes: 1000, drop_time: Duration::from_secs(60) });
        assert!(!schedule.is_due(80, 1000, true));
        schedule.on_finished(&ReclaimResult { store_bytes: 1000, drop_time: Duration::ZERO });
        assert!(schedule.is_due(80, 1000, true));
    }
}
