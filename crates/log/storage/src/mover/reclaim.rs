//! Runs the record store's compactions, which give the disk space of dropped entries back.
//!
//! A *pass* calls [`RecordStore::reclaim`] until that makes no more progress. Holds: a pass runs on its own thread beside
//! the mover. The mover waits for it only where disk space is short, and then only for one call at a time. One pass
//! runs at a time, and it ends before the log does.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use parking_lot::{Mutex, MutexGuard};

use crate::entry::ReadBudget;
use crate::group::GroupMemory;
use crate::group::repair::Repair;
use crate::mover::state::{Backlog, KeptBrake};
use crate::shared::Shared;
use crate::space::Reserve;
use crate::store::Room;
use crate::{Driver, RecordStore, space};

/// With less free space nothing else writes to the record store during a call, because the store fails when a flush
/// finds no space.
const SHORT_BYTES: u64 = 4 << 30;
/// A pass begins at least this often, to retry what has failed or lacked space. On a full disk it does not wait.
const RETRY_INTERVAL: Duration = Duration::from_secs(15);
/// The next pass waits this many times as long as the store took to find that nothing is left to do.
const IDLE_FACTOR: u32 = 8;

/// The running pass, or when the last one ended.
#[derive(Default)]
pub(crate) struct Passes {
    /// The thread returns the value for `not_before`.
    running: Option<JoinHandle<Instant>>,
    /// Disk space that the running pass may take while the mover writes.
    reserved_bytes: u64,
    not_before: Option<Instant>,
}

/// Disk space that the running pass may take while the mover writes. A pass may last for hours, so half of what is free
/// now is always left to the mover.
pub(crate) fn reserved_bytes(shared: &Shared) -> u64 {
    let passes = shared.mover.reclaim.lock();
    let is_running = passes.running.as_ref().is_some_and(|thread| !thread.is_finished());
    if is_running { passes.reserved_bytes.min(space::bytes_for_store(shared) / 2) } else { 0 }
}

/// Begins a pass if there may be work. The caller holds the backlog.
pub(super) fn begin_if_due(shared: &Shared) {
    let mut passes = shared.mover.reclaim.lock();
    if let Some(thread) = passes.running.take_if(|thread| thread.is_finished()) {
        // A panic on the thread has harmed nothing but the pass.
        passes.not_before = Some(thread.join().unwrap_or_else(|_| Instant::now() + RETRY_INTERVAL));
    }
    if passes.running.is_some() || shared.store_outage.is_active() {
        return;
    }
    space::adjust_reserve(shared, shared.options.segment_bytes);
    let is_due = shared.store.is_reclaim_due() || space::is_disk_full(shared);
    let wait = if is_due { Duration::ZERO } else { RETRY_INTERVAL };
    if !passes.not_before.map_or(is_due, |time| Instant::now() >= time + wait) {
        return;
    }
    let pass = Pass::new(shared);
    if shared.driver == Driver::Manual {
        while pass.call(u64::MAX) {}
        return;
    }
    let free_bytes = pass.free_bytes();
    let reserved_bytes = if free_bytes < SHORT_BYTES { 0 } else { free_bytes / 2 };
    passes.reserved_bytes = reserved_bytes;
    match std::thread::Builder::new().name("storage-reclaim".into()).spawn(move || pass.run(reserved_bytes)) {
        Ok(thread) => passes.running = Some(thread),
        Err(error) => tracing::warn!(%error, "cannot start the thread that reclaims disk space from dropped entries"),
    }
}

struct Pass {
    store: Arc<dyn RecordStore>,
    reserve: Arc<Reserve>,
    groups: Vec<Arc<GroupMemory>>,
    backlog: Arc<Mutex<Backlog>>,
    is_paused: Arc<AtomicBool>,
    is_urgent: Arc<AtomicBool>,
    brake: Arc<Mutex<KeptBrake>>,
}

impl Pass {
    fn new(shared: &Shared) -> Pass {
        Pass {
            store: shared.store.clone(),
            reserve: shared.reserve.clone(),
            groups: shared.all_groups(),
            backlog: shared.mover.backlog.clone(),
            is_paused: shared.mover.is_paused.clone(),
            is_urgent: shared.mover.is_urgent.clone(),
            brake: shared.mover.kept_brake.clone(),
        }
    }

    /// Returns the earliest time for the next pass.
    fn run(&self, reserved_bytes: u64) -> Instant {
        loop {
            let share_bytes = reserved_bytes.min(self.free_bytes() / 2);
            let paused = (share_bytes < SHORT_BYTES / 2).then(|| self.pause_mover());
            let began = Instant::now();
            if !self.call(if paused.is_some() { u64::MAX } else { share_bytes }) {
                return Instant::now() + RETRY_INTERVAL.min(began.elapsed() * IDLE_FACTOR);
            }
        }
    }

    /// Lets the store use up to `bytes_max` of the free space. Returns whether it has made progress.
    fn call(&self, bytes_max: u64) -> bool {
        let margin_bytes = space::bytes_to_drop(&self.reserve);
        let usable_bytes = || self.free_bytes().saturating_sub(margin_bytes).min(bytes_max);
        let claim = |bytes: u64| {
            let fits = bytes <= usable_bytes();
            if fits {
                self.reserve.claim(bytes + margin_bytes);
            }
            fits
        };
        let spare_bytes = self.free_bytes().saturating_sub(self.reserve.bytes()).min(bytes_max);
        let room = Room { spare_bytes, bytes_max: usable_bytes(), is_full: spare_bytes == 0, claim: &claim };
        let reclaimed = self.store.reclaim(room);
        for (id, index) in reclaimed.unreadable {
            if let Some(group) = self.groups.iter().find(|group| group.id == id) {
                self.request_repair(group, index);
            }
        }
        reclaimed.has_progressed
    }

    /// Repairs an entry from memory, or else asks the group's owner for a peer's copy.
    fn request_repair(&self, group: &GroupMemory, index: u64) {
        let mut state = group.lock();
        match state.recent.read(index, index + 1, &mut ReadBudget::new(1)).pop() {
            Some(entry) => {
                state.repairs.push(Repair::new(entry, Box::new(|_| {})));
                state.dirty = true;
                self.is_urgent.store(true, Relaxed);
            }
            None => drop(group.unreadable.send_replace(Some(index))),
        }
    }

    fn free_bytes(&self) -> u64 {
        self.reserve.free_bytes().unwrap_or(u64::MAX)
    }

    fn pause_mover(&self) -> PausedMover<'_> {
        let backlog = Some(self.backlog.lock());
        self.is_paused.store(true, Relaxed);
        PausedMover { backlog, pass: self }
    }
}

/// The mover does not write as long as this exists, and the writer does not wait for it.
struct PausedMover<'a> {
    backlog: Option<MutexGuard<'a, Backlog>>,
    pass: &'a Pass,
}

impl Drop for PausedMover<'_> {
    fn drop(&mut self) {
        // The mover did not copy what was appended meanwhile, and the writer must not wait until it has.
        self.pass.brake.lock().release();
        self.pass.is_paused.store(false, Relaxed);
        if let Some(backlog) = self.backlog.take() {
            // A waiting mover gets its turn before the next call.
            MutexGuard::unlock_fair(backlog);
        }
    }
}

/// Ends the running pass and waits for it. The record store accepts no writes afterwards.
pub(crate) fn stop(shared: &Shared) {
    shared.store.stop();
    let running = shared.mover.reclaim.lock().running.take();
    let _ = running.map(JoinHandle::join);
}
