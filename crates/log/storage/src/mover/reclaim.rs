//! Gives the disk space of dropped entries back.
//!
//! A pass over the record store may take minutes, and longer where it has to read everything first. Holds:
//! it runs on its own thread beside the mover. The mover waits for it only where disk space is short, and
//! only while the pass writes. One pass runs at a time, and it ends before the log does.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Instant;

use parking_lot::{Mutex, MutexGuard};

use crate::group::GroupMemory;
use crate::mover::state::{Backlog, KeptBrake, MoverState, ReclaimPass, ReclaimResult, ReclaimSchedule};
use crate::shared::Shared;
use crate::{Driver, Health, RecordStore, space};

/// Disk space that a pass may take for a while. With less to spare nothing else writes to the record store
/// meanwhile, because the store fails when a flush finds no space.
const PASS_BYTES: u64 = 4 << 30;

/// Whether a round may have to begin a pass although nothing was dropped or written: a pass has ended since the
/// last round, or the disk is full.
pub(crate) fn may_be_due(shared: &Shared) -> bool {
    let has_ended = shared.mover.reclaim_pass.lock().as_ref().is_some_and(|pass| pass.thread.is_finished());
    // A pass that keeps the mover from writing holds the backlog.
    let has_dropped = || shared.mover.backlog.try_lock().is_some_and(|backlog| backlog.reclaim.dropped_entries > 0);
    has_ended || (is_disk_full(shared) && has_dropped())
}

/// Disk space that the running pass may take while the mover writes. A pass may last for hours, so half of what is free
/// now is always left to the mover.
pub(crate) fn reserved_bytes(shared: &Shared) -> u64 {
    let running = shared.mover.reclaim_pass.lock();
    let reserved = running.as_ref().filter(|pass| !pass.thread.is_finished()).map_or(0, |pass| pass.reserved_bytes);
    reserved.min(space::bytes_for_store(&*shared.disk, &shared.options) / 2)
}

/// Begins a pass if it is worth its cost.
pub(crate) fn begin_if_due(shared: &Shared, groups: &[Arc<GroupMemory>], schedule: &mut ReclaimSchedule) {
    let mut running = shared.mover.reclaim_pass.lock();
    // A panic on the thread has harmed nothing but the pass.
    if let Some(Ok(result)) = running.take_if(|pass| pass.thread.is_finished()).map(|pass| pass.thread.join()) {
        schedule.on_finished(&result);
    }
    if schedule.dropped_entries == 0 || running.is_some() {
        return;
    }
    let live_entries = groups.iter().map(|group| group.lock().stored_entries).sum();
    if !schedule.is_due(live_entries, shared.store.bytes_on_disk(), is_disk_full(shared)) {
        return;
    }
    schedule.dropped_entries = 0;
    let (store, disk, options) = (shared.store.clone(), shared.disk.clone(), shared.options.clone());
    // The other half is for the mover.
    let half = space::bytes_for_store(&*disk, &options) / 2;
    let room = move || half.min(space::bytes_for_store(&*disk, &options) / 2);
    if shared.driver == Driver::Manual {
        schedule.store_bytes = run_pass(&*store, room, || ()).store_bytes;
        return;
    }
    let (is_short, pauser) = (half < PASS_BYTES / 2, MoverPauser::new(&shared.mover));
    let run = move || run_pass(&*store, room, || is_short.then(|| pauser.pause()));
    match std::thread::Builder::new().name("storage-reclaim".into()).spawn(run) {
        Ok(thread) => *running = Some(ReclaimPass { thread, reserved_bytes: if is_short { 0 } else { half } }),
        Err(error) => tracing::warn!(%error, "cannot start the thread that reclaims disk space from dropped entries"),
    }
}

/// Keeps the mover from writing.
struct MoverPauser {
    backlog: Arc<Mutex<Backlog>>,
    is_paused: Arc<AtomicBool>,
    brake: Arc<Mutex<KeptBrake>>,
}

/// The mover does not write as long as this exists, and the writer does not wait for it.
struct PausedMover<'a> {
    _backlog: MutexGuard<'a, Backlog>,
    pauser: &'a MoverPauser,
}

impl MoverPauser {
    fn new(mover: &MoverState) -> MoverPauser {
        MoverPauser {
            backlog: mover.backlog.clone(),
            is_paused: mover.is_paused.clone(),
            brake: mover.kept_brake.clone(),
        }
    }

    fn pause(&self) -> PausedMover<'_> {
        let backlog = self.backlog.lock();
        self.is_paused.store(true, Relaxed);
        PausedMover { _backlog: backlog, pauser: self }
    }
}

impl Drop for PausedMover<'_> {
    fn drop(&mut self) {
        // The mover did not copy what was appended meanwhile, and the writer must not wait until it has.
        self.pauser.brake.lock().release();
        self.pauser.is_paused.store(false, Relaxed);
    }
}

/// One pass, which may take about `room` bytes before it gives any back. `pause_mover` returns a guard that
/// keeps the mover from writing, if disk space is short.
fn run_pass<T>(store: &dyn RecordStore, room: impl Fn() -> u64, pause_mover: impl Fn() -> T) -> ReclaimResult {
    let paused = pause_mover();
    let began = Instant::now();
    store.reclaim();
    let drop_time = began.elapsed();
    drop(paused);
    if store.is_rewrite_due(&room) {
        let _paused = pause_mover();
        store.rewrite_live(room());
    }
    ReclaimResult { store_bytes: store.bytes_on_disk(), drop_time }
}

fn is_disk_full(shared: &Shared) -> bool {
    matches!(&*shared.health.borrow(), Health::DiskFull { .. })
}

/// Ends the running pass and waits for it. The record store accepts no writes afterwards.
pub(crate) fn stop(shared: &Shared) {
    shared.store.stop();
    let pass = shared.mover.reclaim_pass.lock().take();
    let _ = pass.map(|pass| pass.thread.join());
}
