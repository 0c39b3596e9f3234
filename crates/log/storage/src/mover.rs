//! Moves applied entries from the write-ahead log to the record store, and releases segments.
//!
//! ```text
//! note the current segment ─► drop destroyed groups ─► put entries ─► commit metadata (flush)
//!        ─► memory: moved ─► release segments that nothing needs ─► reclaim dropped space
//! ```
//! Large entries move as references to their segments, which are then [kept](crate::kept). Between the rounds, kept
//! segments are [unpacked](unpack).
//!
//! Holds:
//! - Only applied entries move.
//! - A segment is released only after everything in it is in the record store, truncated, trimmed or
//!   superseded by committed metadata. An entry that was trimmed or truncated since that metadata was put
//!   together still keeps its segment.
//! - A round commits the metadata of every group that changed before the current segment was noted; a group
//!   without committed metadata keeps all segments.
//! - No checkpoint is saved before the entries that it includes are durable.
//! - A round that the record store refuses changes nothing in memory, so that a later round repeats it.

mod copy;
mod pace;
mod page_cache;
pub(crate) mod reclaim;
mod relog;
mod stage;
pub(crate) mod state;
pub(crate) mod store_outage;
pub(crate) mod unpack;

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use parking_lot::MutexGuard;
use thalweg_types::GroupId;

use self::copy::RoundBytes;
use self::stage::{StagedGroup, stage};
use self::state::Backlog;
use crate::group::GroupMemory;
use crate::recovery::node_meta::{EVERY_GROUP, NodeMeta};
use crate::shared::{PanicGuard, Shared};
use crate::store::Change;
use crate::{Fence, StorageError, StoreError, space};

/// The mover checks at least this often whether a round is due.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// However little is written, trimmed entries leave the record store within about this time.
const TRIMMED_WAIT_MAX: Duration = Duration::from_secs(15);

/// How long a caller waits while a reclaim pass keeps the mover from writing.
const PAUSE_WAIT_MAX: Duration = Duration::from_secs(10);

/// When a call begins a round.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Trigger {
    /// Only if a threshold is exceeded or metadata is urgent.
    WhenDue,
    /// Always.
    Always,
}

/// The mover's thread.
pub(crate) fn run_until_stopped(shared: &Shared) {
    let _guard = PanicGuard(shared);
    let mut last_checked = Instant::now();
    let mut stop = shared.mover.stop.lock();
    while !*stop {
        if last_checked.elapsed() >= TRIMMED_WAIT_MAX {
            last_checked = Instant::now();
            MutexGuard::unlocked(&mut stop, || request_round_for_trimmed(shared));
        }
        let worked = MutexGuard::unlocked(&mut stop, || run(shared, Trigger::WhenDue)).unwrap_or(false);
        // An urgent round that had to wait for the store or for disk space is not tried in a tight loop.
        let can_go_on = || {
            let is_urgent = shared.mover.is_urgent.load(Relaxed);
            is_urgent && !shared.store_outage.is_backing_off() && space::require_room_to_drop(shared).is_ok()
        };
        if !worked && !*stop && !can_go_on() {
            shared.mover.wake.wait_for(&mut stop, CHECK_INTERVAL);
        }
    }
}

/// Makes a round due if trimmed or destroyed entries still take disk space. No threshold does so where little is
/// written, or nothing because disk or log are full.
pub(crate) fn request_round_for_trimmed(shared: &Shared) {
    let has_trimmed = |group: &Arc<GroupMemory>| {
        let state = group.lock();
        state.store_has_trimmed && (state.stored_entries > 0 || state.needed_before_trim.is_some())
    };
    // A full log takes no writes that would make a round due, and may have segments to release by now.
    let is_log_full = shared.counters.wal_bytes.load(Relaxed) > shared.log_bytes_for_records();
    // A round also deletes spare segments.
    let spares = shared.counters.wal_room.load(Relaxed) / shared.options.segment_bytes;
    let has_too_many = space::spares_max(shared).is_some_and(|max| spares > max);
    if is_log_full || has_too_many || shared.all_groups().iter().any(has_trimmed) {
        shared.mover.is_urgent.store(true, Relaxed);
    }
}

/// Whether a threshold makes a round due. Log bytes that the last round could not release count again only when
/// another segment has been filled, and entries for which it had no disk space only when there is some. A log
/// that accepts no new records makes a round due for any movable byte. After a refusal by the record store no
/// round is due for a while.
pub(crate) fn is_due(shared: &Shared) -> bool {
    if shared.store_outage.is_backing_off() {
        return false;
    }
    let wal_bytes = shared.counters.wal_bytes.load(Relaxed);
    let unreleased_bytes = shared.mover.unreleased_wal_bytes.load(Relaxed);
    let missing_bytes = shared.mover.missing_disk_bytes.load(Relaxed);
    let threshold = if wal_bytes > shared.log_bytes_for_records() { 0 } else { shared.options.move_bytes };
    (shared.gauges.movable_bytes.load(Relaxed) > threshold && (missing_bytes == 0 || room(shared) >= missing_bytes))
        || (wal_bytes > shared.options.hot_tail_bytes && wal_bytes > unreleased_bytes + shared.options.segment_bytes)
}

/// Runs one round if it is due. False if it was not, or if it has to wait for the record store or for disk space:
/// also a round that frees space takes a little first.
pub(crate) fn run(shared: &Shared, trigger: Trigger) -> Result<bool, StorageError> {
    let _hurry = (trigger == Trigger::Always).then(|| shared.mover.hurry());
    let Some(mut backlog) = lock_backlog(shared, trigger) else {
        return Err(StorageError::StoreRefuses { reason: space::PAUSED.to_owned() });
    };
    if let Some(failure) = shared.failure() {
        refuse_repairs(shared, &failure);
        return Err(failure);
    }
    let worked = move_or_unpack(shared, &mut backlog, trigger);
    reclaim::begin_if_due(shared);
    worked
}

fn move_or_unpack(shared: &Shared, backlog: &mut Backlog, trigger: Trigger) -> Result<bool, StorageError> {
    if let Err(full) = space::require_room_to_drop(shared) {
        return if trigger == Trigger::WhenDue { Ok(false) } else { Err(full) };
    }
    if trigger == Trigger::WhenDue && shared.store_outage.is_backing_off() {
        return Ok(false);
    }
    let is_urgent = shared.mover.is_urgent.swap(false, Relaxed) || shared.store_outage.is_active();
    let worked = if trigger == Trigger::Always || is_urgent || is_due(shared) {
        let moved = recover_store(shared).and_then(|()| round(shared, backlog));
        // Rounds may be due all the time, and kept segments must not take the whole disk meanwhile.
        let unpacked = moved.and_then(|()| match trigger {
            Trigger::WhenDue => unpack::run_if_pressing(shared, backlog),
            Trigger::Always => Ok(false),
        });
        unpacked.map(|_| true)
    } else {
        unpack::run_if_due(shared, backlog)
    };
    match worked {
        Ok(false) => Ok(false),
        Ok(true) => {
            shared.store_outage.on_success();
            shared.mover.progress.notify_all();
            Ok(true)
        }
        Err(error) => {
            shared.mover.kept_brake.lock().release();
            let failure = shared.failure();
            if let Some(failure) = &failure {
                refuse_repairs(shared, failure);
            }
            Err(failure.unwrap_or_else(|| shared.store_outage.on_refusal(&error)))
        }
    }
}

/// `None` if a reclaim pass keeps the mover from writing, which may take long, and the log is being closed or a caller
/// has waited for long.
fn lock_backlog(shared: &Shared, trigger: Trigger) -> Option<MutexGuard<'_, Backlog>> {
    let began = Instant::now();
    loop {
        if let Some(backlog) = shared.mover.backlog.try_lock_for(CHECK_INTERVAL) {
            return Some(backlog);
        }
        let gives_up = trigger == Trigger::Always && began.elapsed() >= PAUSE_WAIT_MAX;
        if shared.mover.is_paused.load(Relaxed) && (gives_up || *shared.mover.stop.lock()) {
            return None;
        }
    }
}

/// Makes a record store that has refused a write accept writes again. If its files are damaged, the log fails, so
/// that the next start may rebuild the store.
fn recover_store(shared: &Shared) -> Result<(), StoreError> {
    if !shared.store_outage.is_active() {
        return Ok(());
    }
    // After a full disk, RocksDB resumes only when a whole write buffer would fit.
    shared.reserve.claim(shared.reserve.bytes() / 2);
    shared.store.recover().inspect_err(|error| {
        if let StoreError::Damaged(reason) = error {
            shared.fail(format!("record store: {reason}"));
        }
    })
}

fn round(shared: &Shared, backlog: &mut Backlog) -> Result<(), StoreError> {
    let floor = shared.wal.lock().as_ref().map_or(0, thalweg_wal::Wal::current_segment);
    let groups = shared.all_groups();
    drop_destroyed(shared, &groups, backlog)?;
    backlog.kept.on_round();
    let mut bytes = RoundBytes::new(shared);
    shared.mover.missing_disk_bytes.store(0, Relaxed);
    let mut staged = Vec::new();
    let stored = groups.iter().try_for_each(|group| {
        staged.extend(stage(shared, group, &mut bytes)?);
        Ok(())
    });
    backlog.kept.add(std::mem::take(&mut bytes.referred));
    let changes: Vec<Change> = staged.iter().flat_map(StagedGroup::changes).collect();
    let stored = stored.and_then(|()| if staged.is_empty() { Ok(()) } else { commit(shared, backlog, changes) });
    if let Err(error) = stored {
        staged.into_iter().for_each(StagedGroup::on_refused);
        return Err(error);
    }
    if !staged.is_empty() {
        shared.counters.moves.fetch_add(1, Relaxed);
        for StagedGroup { group, meta, repaired, .. } in &staged {
            backlog.kept.on_committed_group(group.id, meta.extent());
            if !repaired.is_empty() {
                backlog.kept.on_repaired(group.id);
            }
        }
        staged.into_iter().for_each(StagedGroup::on_committed);
    }
    release_segments(shared, &groups, floor, backlog);
    discard_lost_segments(shared, &groups, backlog);
    Ok(())
}

/// Removes destroyed groups from the record store, before anything of their next incarnation enters it. The same
/// commit saves their fence and vote, because the log may have no other record of them any more.
fn drop_destroyed(shared: &Shared, groups: &[Arc<GroupMemory>], backlog: &mut Backlog) -> Result<(), StoreError> {
    let (mut changes, mut dropped) = (Vec::new(), Vec::new());
    for group in groups {
        let mut state = group.lock();
        // While another destruction of the group is not durable, the incarnation that it ends may come back.
        if state.store_has_destroyed && state.pending_destroys == 0 {
            state.store_has_destroyed = false;
            state.dirty = true;
            let meta = state.meta(state.log.moved_end());
            dropped.push((group, meta.extent()));
            let meta = meta.encode();
            changes.extend([Change::DropGroup { group: group.id }, Change::Meta { group: group.id, meta }]);
        }
    }
    if changes.is_empty() {
        return Ok(());
    }
    let committed = commit(shared, backlog, changes);
    for (group, left) in dropped {
        if committed.is_ok() {
            backlog.kept.on_committed_group(group.id, left);
        } else {
            group.lock().store_has_destroyed = true;
        }
    }
    committed
}

/// Commits changes, with the number of the commit and the end of the durable log. Syncs the log first, because a
/// checkpoint may include entries that did not move.
fn commit(shared: &Shared, backlog: &mut Backlog, mut changes: Vec<Change>) -> Result<(), StoreError> {
    let synced = shared.wal.lock().as_mut().map_or(Ok(0), |wal| wal.sync().map(|()| wal.durable_lsn()));
    let durable_lsn = synced.map_err(|error| StoreError::Failed(shared.fail(error.to_string()).to_string()))?;
    let node = NodeMeta { commit: backlog.node.commit + 1, durable_lsn, ..backlog.node };
    changes.extend(backlog.kept.changes());
    changes.push(Change::Node { meta: node.encode() });
    space::claim_for_store(shared, 0);
    shared.store.commit(&changes)?;
    backlog.kept.on_committed();
    backlog.node = node;
    Ok(())
}

/// Saves durably that unknown groups are fenced only if their id is below `below`.
pub(crate) fn save_fences_unknown_below(shared: &Shared, below: GroupId) -> Result<(), StorageError> {
    let mut backlog = shared.mover.backlog.lock();
    if let Some(failure) = shared.failure() {
        return Err(failure);
    }
    let before = std::mem::replace(&mut backlog.node.fences_unknown_below, below);
    if let Err(error) = recover_store(shared).and_then(|()| commit(shared, &mut backlog, Vec::new())) {
        backlog.node.fences_unknown_below = before;
        return Err(shared.failure().unwrap_or_else(|| shared.store_outage.on_refusal(&error)));
    }
    if let Some(wal) = shared.wal.lock().as_mut() {
        wal.remember_for_owner(backlog.node.commit);
    }
    Ok(())
}

/// Fences every group durably, as recovery does when it finds damage.
pub(crate) fn fence_all(shared: &Shared, damage_mark: u64) -> Result<(), StorageError> {
    let mut backlog = shared.mover.backlog.lock();
    if let Some(failure) = shared.failure() {
        return Err(failure);
    }
    let groups = shared.all_groups();
    let saved = recover_store(shared).and_then(|()| {
        drop_destroyed(shared, &groups, &mut backlog)?;
        let damage_mark = backlog.node.mark_after(damage_mark);
        let unknown_fence = Fence::Gap;
        backlog.node = NodeMeta { fences_unknown_below: EVERY_GROUP, unknown_fence, damage_mark, ..backlog.node };
        backlog.any_fenced = true;
        let fence = |group: &Arc<GroupMemory>| {
            let mut state = group.lock();
            state.fence = Fence::Gap;
            Change::Meta { group: group.id, meta: state.meta(state.log.moved_end()).encode() }
        };
        let changes = groups.iter().filter(|group| group.lock().exists()).map(fence).collect();
        commit(shared, &mut backlog, changes)
    });
    if let Err(error) = saved {
        return Err(shared.failure().unwrap_or_else(|| shared.store_outage.on_refusal(&error)));
    }
    shared.damage_mark.store(backlog.node.damage_mark, Relaxed);
    shared.has_gap.store(true, Relaxed);
    shared.fences_unknown_below.store(EVERY_GROUP.0, Relaxed);
    if let Some(wal) = shared.wal.lock().as_mut() {
        wal.remember_for_owner(backlog.node.commit);
    }
    Ok(())
}

/// Bytes that may be moved without filling the disk.
fn room(shared: &Shared) -> u64 {
    space::bytes_for_store(shared).saturating_sub(reclaim::reserved_bytes(shared))
}

/// Answers all requested repairs with the reason why none is made any more.
pub(crate) fn refuse_repairs(shared: &Shared, failure: &StorageError) {
    for group in shared.all_groups() {
        let repairs = std::mem::take(&mut group.lock().repairs);
        repairs.into_iter().for_each(|repair| repair.answer(Err(failure.clone())));
    }
}

/// Releases the segments that no group needs to have replayed any more. Everything that this relies on is committed.
fn release_segments(shared: &Shared, groups: &[Arc<GroupMemory>], floor: u64, backlog: &mut Backlog) {
    let needed = |group: &Arc<GroupMemory>| group.lock().oldest_segment_needed();
    let lowest = groups.iter().filter_map(needed).min().unwrap_or(floor).min(floor);
    if let Some(wal) = shared.wal.lock().as_mut() {
        wal.remember_for_owner(backlog.node.commit);
        wal.set_kept(backlog.kept.needed());
        match wal.release_below(lowest) {
            Ok(()) => {}
            // A later round tries again.
            Err(thalweg_wal::ReleaseError::Exhausted { source }) => shared.resource_shortage.on_failure(&source),
            Err(thalweg_wal::ReleaseError::Failed { reason }) => {
                shared.fail(reason);
            }
            Err(error) => tracing::warn!(%error, "write-ahead log segment not recycled"),
        }
        if let Some(max) = space::spares_max(shared)
            && let Err(error) = wal.remove_spares(max as usize)
        {
            tracing::warn!(%error, "cannot delete spare segments of the write-ahead log");
        }
        debug_assert!(
            groups.iter().filter_map(|group| group.lock().log.oldest_segment()).all(|hot| hot >= wal.oldest_segment()),
            "no segment with an entry of a hot tail is released"
        );
        shared.counters.measure(wal);
        shared.mover.unreleased_wal_bytes.store(wal.bytes_in_use(), Relaxed);
    }
    unpack::give_up_emptied(shared, backlog);
    backlog.page_cache.drop_old(shared);
    if lowest < floor {
        relog::free_old_segments(shared, groups, floor);
    }
}

/// Deletes the segments that damage had cut off, once every group has its entries back from its peers.
fn discard_lost_segments(shared: &Shared, groups: &[Arc<GroupMemory>], backlog: &mut Backlog) {
    let any_fenced = groups.iter().any(|group| group.lock().awaits_entries());
    if std::mem::replace(&mut backlog.any_fenced, any_fenced) && !any_fenced {
        backlog.has_lost_segments = true;
    }
    if any_fenced || !backlog.has_lost_segments {
        return;
    }
    let discarded = shared.wal.lock().as_mut().map(thalweg_wal::Wal::discard_lost);
    match discarded {
        Some(Err(error)) => tracing::warn!(
            %error,
            "cannot remove the segments that follow the damaged part of the log"
        ),
        _ => backlog.has_lost_segments = false,
    }
}
