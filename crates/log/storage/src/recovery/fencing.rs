//! Fences all groups when a start finds that acknowledged records may be missing.
//!
//! A checkpoint stands for the trimmed entries, and includes retained ones. Damage may destroy a checkpoint
//! without its entries, or the reverse. Raft would then take missing entries for expired ones, or lack the
//! state at the trim point. If nothing is trimmed, applying the entries again gives the state. Otherwise the
//! group is emptied, and its peers send it a snapshot and the log.
//!
//! What is left of a damaged log may be older than the record store. It can then end with entries that a later leader has
//! replaced. Those that follow the store's entries with a lower term are removed here. Those that the checkpoint includes
//! can be recognised only by the group's owner, which can read the checkpoint's term.
//!
//! Holds: entries that are removed here are first removed durably in the log, so that no later start brings a
//! part of them back.

use std::collections::BTreeMap;

use thalweg_types::GroupId;
use thalweg_wal::{Wal, WalRecord};

use super::node_meta::NodeMeta;
use crate::group::LogState;
use crate::group::meta::GroupMeta;
use crate::store::Change;
use crate::writer::control_records;
use crate::{Fence, OpenError, RecordStore};

/// Fences every group that is on this node, or was according to `gaps`, at least with `fence`.
pub(crate) fn fence_all(
    wal: &mut Wal,
    store: &dyn RecordStore,
    node: &NodeMeta,
    fence: Fence,
    groups: &mut BTreeMap<GroupId, LogState>,
    gaps: &BTreeMap<GroupId, u64>,
) -> Result<(), OpenError> {
    let mut changes = vec![Change::Node { meta: node.encode() }];
    let mut records = Vec::new();
    let is_here = |group: &GroupId, state: &LogState| state.exists() || gaps.contains_key(group);
    for (group, state) in groups.iter_mut().filter(|(group, state)| is_here(group, state)) {
        let is_replaced = has_replaced_tail(state);
        if is_replaced {
            state.truncate(state.log.moved_end());
        }
        if is_replaced || gaps.get(group).is_some_and(|gap| state.log.end() < *gap) {
            // Otherwise a later start would join these entries, or those behind the gap, to those that peers sent back.
            records.push(control_records::truncate(*group, state.log.end().saturating_sub(1)));
        }
        if !checkpoint_fits(state) {
            (state.checkpoint, state.fence) = (None, Fence::Gap);
            if state.log.trimmed().is_some() {
                tracing::error!(
                    %group,
                    "the group's checkpoint does not match its log; its peers must send it a snapshot and the log"
                );
                records.extend(empty(*group, state));
                changes.push(Change::DropGroup { group: *group });
            }
        }
        if std::mem::take(&mut state.store_has_destroyed) {
            // Must precede the metadata: it removes the metadata in the store, with the fence.
            changes.push(Change::DropGroup { group: *group });
        }
        state.fence = state.fence.max(fence);
        let meta = state.meta(state.log.moved_end());
        changes.push(Change::Meta { group: *group, meta: meta.encode() });
    }
    for record in records {
        wal.append(&[record]).map_err(|error| OpenError::Wal(error.to_string()))?;
    }
    wal.sync().map_err(|error| OpenError::Wal(error.to_string()))?;
    Ok(store.commit(&changes)?)
}

/// After damage, a group may have been lost without a trace. So groups with an id below `fences_unknown_below` also
/// begin fenced if the record store does not know them, or if only their destruction is left. Groups with higher
/// ids are younger than the damage, see [`crate::NodeLog::fence_unknown_below`].
pub(crate) fn fence_unsaved(
    groups: &mut BTreeMap<GroupId, LogState>,
    saved: &BTreeMap<GroupId, GroupMeta>,
    node: &NodeMeta,
) {
    let unsaved = |group: &GroupId, state: &LogState| !state.exists() || !saved.contains_key(group);
    for (_, state) in groups.range_mut(..node.fences_unknown_below).filter(|(group, state)| unsaved(group, state)) {
        if !state.fence.is_up() {
            state.fence = node.unknown_fence;
        }
        state.dirty |= state.exists();
    }
}

fn has_replaced_tail(state: &LogState) -> bool {
    let first_hot = state.log.moved_end();
    let last_moved_term = first_hot.checked_sub(1).and_then(|index| state.log.term_of(index));
    state.log.term_of(first_hot).is_some_and(|term| Some(term) < last_moved_term)
}

fn checkpoint_fits(state: &LogState) -> bool {
    let applied = state.checkpoint.as_ref().map(|(applied, _)| *applied);
    let trimmed = state.log.trimmed().map(|(index, _)| index);
    applied >= trimmed && applied.is_none_or(|applied| applied < state.log.end())
}

/// Empties a group except for its vote. Returns the records with which a later start does the same.
fn empty(group: GroupId, state: &mut LogState) -> Vec<WalRecord> {
    let destroyed = control_records::destroy(group, state.incarnation);
    let voted = state.vote.clone().map(|vote| control_records::vote(group, vote));
    *state = LogState { vote: state.vote.take(), has_left: false, ..LogState::after_destroy(state.incarnation, None) };
    [destroyed].into_iter().chain(voted).collect()
}
