//! Stages the groups of a round: puts what each has to move into the record store, and puts its metadata together.
//!
//! Holds: a staged group whose commit is refused gets its state back, so that a later round repeats it.

use std::sync::Arc;

use bytes::Bytes;
use parking_lot::MutexGuard;

use super::copy::{RoundBytes, put_entries};
use crate::group::meta::GroupMeta;
use crate::group::repair::Repair;
use crate::group::{GroupMemory, LogState};
use crate::shared::Shared;
use crate::store::Change;
use crate::{StorageError, StoreError};

/// A group's part of a round: its entries are in the record store, but not committed.
pub(super) struct StagedGroup {
    pub(super) group: Arc<GroupMemory>,
    pub(super) meta: GroupMeta,
    /// The record store is to drop the entries below this index.
    drop_below: Option<u64>,
    /// The group's value before the round.
    needed_before_trim: Option<u64>,
    pub(super) repaired: Vec<Repair>,
}

impl StagedGroup {
    pub(super) fn changes(&self) -> Vec<Change> {
        let group = self.group.id;
        let drop = self.drop_below.map(|first| Change::DropBelow { group, first });
        let meta = Change::Meta { group, meta: self.meta.encode() };
        drop.into_iter().chain([meta]).collect()
    }

    /// The store refused the commit: restores the group's state.
    pub(super) fn on_refused(self) {
        let StagedGroup { group, meta, drop_below, needed_before_trim, repaired } = self;
        let obsolete = group.update(|state| {
            if state.incarnation != meta.incarnation {
                return repaired;
            }
            state.dirty = true;
            state.store_has_trimmed |= drop_below.is_some();
            // A later trim needs no older segment.
            state.needed_before_trim = needed_before_trim.or(state.needed_before_trim);
            state.repairs.extend(repaired);
            Vec::new()
        });
        obsolete.into_iter().for_each(|repair| repair.answer(Ok(())));
    }

    /// The commit is durable: updates the group's state.
    pub(super) fn on_committed(self) {
        let StagedGroup { group, meta, drop_below, repaired, .. } = self;
        group.update(|state| {
            if state.incarnation != meta.incarnation {
                return;
            }
            let moved = meta.moved_end.saturating_sub(state.log.moved_end());
            state.log.set_moved_end(meta.moved_end);
            // Not earlier: a trim must not rely on a checkpoint that is not durable.
            let checkpoint = state.unless_superseded(meta.checkpoint, meta.trimmed);
            state.raise_checkpoint(checkpoint);
            state.stored_entries =
                drop_below.map_or(state.stored_entries + moved, |first| meta.moved_end.saturating_sub(first));
        });
        repaired.into_iter().for_each(|repair| repair.answer(Ok(())));
    }
}

/// Puts what a group has to move into the record store. None if the group has not changed.
pub(super) fn stage(
    shared: &Shared,
    group: &Arc<GroupMemory>,
    bytes: &mut RoundBytes,
) -> Result<Option<StagedGroup>, StoreError> {
    let (anything_applied, trimmed) = {
        let state = group.lock();
        let unchanged = !state.dirty && state.log.applied_end() == state.log.moved_end();
        if unchanged || state.pending_destroys > 0 || state.store_has_destroyed {
            return Ok(None);
        }
        (state.log.applied_end() > 0, state.log.trimmed())
    };
    let checkpoint = if anything_applied { group.ask_checkpoint() } else { None };
    let (incarnation, from, upto) = group.update(|state| {
        if let Some((applied, _)) = &checkpoint {
            state.log.set_applied_end(applied.saturating_add(1));
        }
        (state.incarnation, state.log.moved_end(), state.log.applied_end())
    });
    let repaired = stage_repairs(shared, group)?;
    let (reached, mut state) = match put_up_to_checkpoint(shared, group, from, upto, bytes) {
        Ok(put) => put,
        Err(error) => {
            group.lock().repairs.extend(repaired);
            return Err(error);
        }
    };
    if state.incarnation != incarnation {
        drop(state);
        // The entries to repair are destroyed, so their repair has nothing left to do.
        repaired.into_iter().for_each(|repair| repair.answer(Ok(())));
        return Ok(None);
    }
    if state.checkpoint_includes_unwritten(reached) {
        // A later round saves the metadata. Until then only the log has the group's changes.
        state.needed_before_trim = Some(0);
        state.repairs.extend(repaired);
        return Ok(None);
    }
    let checkpoint = state.unless_superseded(checkpoint, trimmed);
    Ok(Some(stage_meta(&mut state, group, reached, checkpoint, repaired)))
}

/// Puts the entries below `upto`, and further ones if a trim has meanwhile brought a checkpoint that includes
/// them. Returns the group locked, so that no such trim comes before its metadata is put together.
fn put_up_to_checkpoint<'a>(
    shared: &Shared,
    group: &'a GroupMemory,
    from: u64,
    mut upto: u64,
    bytes: &mut RoundBytes,
) -> Result<(u64, MutexGuard<'a, LogState>), StoreError> {
    let mut reached = from;
    loop {
        reached = put_entries(shared, group, reached, upto, bytes)?;
        let state = group.lock();
        if reached < upto || !state.checkpoint_includes_unwritten(reached) {
            return Ok((reached, state));
        }
        upto = state.log.applied_end();
    }
}

fn stage_meta(
    state: &mut LogState,
    group: &Arc<GroupMemory>,
    reached: u64,
    checkpoint: Option<(u64, Bytes)>,
    repaired: Vec<Repair>,
) -> StagedGroup {
    // A trim may have passed the entries that were put.
    let moved_end = reached.max(state.log.moved_end());
    // The record store cannot truncate, so an entry that a leader may still replace would stay there for good.
    assert!(moved_end <= state.log.applied_end(), "group {}: entry {} moves unapplied", group.id, moved_end - 1);
    let mut meta = state.meta(moved_end);
    let applied = |checkpoint: &Option<(u64, Bytes)>| checkpoint.as_ref().map(|(applied, _)| *applied);
    if applied(&checkpoint).is_some_and(|index| index < moved_end) && applied(&checkpoint) >= applied(&meta.checkpoint)
    {
        meta.checkpoint = checkpoint;
    }
    let is_unwritten = |index| (moved_end..state.log.end()).contains(&index) && !state.log.is_written(index);
    debug_assert!(
        !applied(&meta.checkpoint).is_some_and(is_unwritten),
        "a saved checkpoint includes no entry that the writer has yet to write"
    );
    // New repairs may have been requested since this round took the earlier ones.
    state.dirty = !state.repairs.is_empty();
    let needed_before_trim = state.needed_before_trim.take();
    let drop_below = std::mem::take(&mut state.store_has_trimmed).then(|| state.log.first());
    StagedGroup { group: group.clone(), meta, drop_below, needed_before_trim, repaired }
}

/// Puts intact copies from peers into the record store. The copy of a hot entry stays in memory until the entry
/// moves.
fn stage_repairs(shared: &Shared, group: &GroupMemory) -> Result<Vec<Repair>, StoreError> {
    let repairs: Vec<Repair> = std::mem::take(&mut group.lock().repairs);
    let mut repaired = Vec::with_capacity(repairs.len());
    let mut repairs = repairs.into_iter();
    while let Some(repair) = repairs.next() {
        let (index, entry) = (repair.entry.index, repair.entry.clone());
        let is_in_store = group.update(|state| {
            if index < state.log.first() || state.log.term_of(index) != Some(entry.term) {
                return None;
            }
            match state.log.hot_mut(index) {
                Some(hot) => hot.peer_copy = Some(Box::new(entry.clone())),
                None => return Some(true),
            }
            Some(false)
        });
        match is_in_store {
            None => {
                repair.answer(Err(StorageError::NotRepairable { group: group.id, index }));
                continue;
            }
            Some(true) => {
                if let Err(error) = shared.store.put(group.id, std::slice::from_ref(&entry)) {
                    group.lock().repairs.extend(repaired.into_iter().chain([repair]).chain(repairs));
                    return Err(error);
                }
            }
            Some(false) => {}
        }
        repaired.push(repair);
    }
    Ok(repaired)
}
