//! What the mover remembers between rounds, and how other threads wake it and learn of its progress.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering::Relaxed};
use std::time::{Duration, Instant};

use parking_lot::{Condvar, Mutex};

use super::pace::LogSpeed;
use super::reclaim::Passes;
use crate::kept::KeptSegments;
use crate::mover::page_cache::PageCache;
use crate::recovery::node_meta::NodeMeta;

/// The mover's state, shared with the log's other threads.
#[derive(Default)]
pub(crate) struct MoverState {
    /// Locked during a round.
    pub(crate) backlog: Arc<Mutex<Backlog>>,
    pub(crate) reclaim: Mutex<Passes>,
    /// Bytes of write-ahead log that the last round could not release.
    pub(crate) unreleased_wal_bytes: AtomicU64,
    /// Bytes of one group for which the last round had no disk space; 0 if there was enough.
    pub(crate) missing_disk_bytes: AtomicU64,
    /// The next round is due whatever the thresholds say: there is metadata to save.
    pub(crate) is_urgent: Arc<AtomicBool>,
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
}
