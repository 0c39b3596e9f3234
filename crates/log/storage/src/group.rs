//! What a node keeps in memory about one group's log: positions, recent entries, vote, checkpoint.
//!
//! A change is made here first, under the group's lock, and enters the writer's queue under the same
//! lock. So the write-ahead log gets a group's changes in the order in which they were made.
//!
//! Lock order: the cache's list of appends, then a group, then the queue.

pub(crate) mod log_index;
pub(crate) mod meta;
pub(crate) mod recent_entries;
pub(crate) mod repair;
mod shrink;
pub(crate) mod term_runs;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use bytes::Bytes;
use parking_lot::{Mutex, MutexGuard};
use thalweg_types::GroupId;
use thalweg_wal::WalPosition;
use tokio::sync::watch;

use self::log_index::{HotEntry, LogIndex};
use self::meta::GroupMeta;
use self::recent_entries::RecentEntries;
use self::repair::Repair;
use crate::{Fence, LogEntry};

/// Returns the state to save with the moved entries: `(applied index, state)`.
pub type CheckpointSource = Arc<dyn Fn() -> Option<(u64, Bytes)> + Send + Sync>;

/// One group's log in memory, behind its lock.
pub(crate) struct GroupMemory {
    pub(crate) id: GroupId,
    state: Mutex<LogState>,
    source: Mutex<Option<CheckpointSource>>,
    /// The applied entry that the mover cannot read.
    pub(crate) unreadable: watch::Sender<Option<u64>>,
    gauges: Arc<Gauges>,
}

/// Sums over all groups.
#[derive(Debug, Default)]
pub(crate) struct Gauges {
    pub(crate) hot_bytes: AtomicU64,
    pub(crate) movable_bytes: AtomicU64,
    pub(crate) cache_bytes: AtomicU64,
}

impl Gauges {
    fn adjust(&self, before: (u64, u64, u64), after: (u64, u64, u64)) {
        // Adding a difference that wrapped around subtracts.
        self.hot_bytes.fetch_add(after.0.wrapping_sub(before.0), Relaxed);
        self.movable_bytes.fetch_add(after.1.wrapping_sub(before.1), Relaxed);
        self.cache_bytes.fetch_add(after.2.wrapping_sub(before.2), Relaxed);
    }
}

#[derive(Default)]
pub(crate) struct LogState {
    /// Number of times that this group was destroyed on this node.
    pub(crate) incarnation: u64,
    pub(crate) log: LogIndex,
    pub(crate) recent: RecentEntries,
    pub(crate) vote: Option<Bytes>,
    pub(crate) checkpoint: Option<(u64, Bytes)>,
    pub(crate) fence: Fence,
    /// One past the last entry that an earlier start has noted as committed, see [`Self::committed_end`].
    pub(crate) committed_end: u64,
    /// The group was destroyed and not used since; the vote is older than that.
    pub(crate) has_left: bool,
    /// The writer refuses queued appends with this id or a lower one, because they follow a refused one.
    pub(crate) refused_through: u64,
    /// The metadata in the record store is out of date.
    pub(crate) dirty: bool,
    /// The record store may still contain trimmed entries.
    pub(crate) store_has_trimmed: bool,
    /// The oldest segment that this group needed before a trim that no round of the mover has staged yet. A replay that
    /// began behind that segment would meet a gap before it met the trim. 0 if a round could not save the metadata.
    pub(crate) needed_before_trim: Option<u64>,
    /// Destructions that are not durable yet. Until they are, the record store must not change.
    pub(crate) pending_destroys: u32,
    /// Those of them that were refused. A later one ends the same incarnations.
    pub(crate) refused_destroys: u32,
    /// Truncations that are not durable yet. Until they are, the truncated entries must stay on disk.
    pub(crate) pending_truncates: u32,
    /// The record store may still contain an earlier incarnation, whose destruction is durable.
    pub(crate) store_has_destroyed: bool,
    /// Entries in the record store, including trimmed ones that it has not dropped yet.
    pub(crate) stored_entries: u64,
    /// The next entry to move cannot be read, so that nothing behind it moves.
    pub(crate) is_move_blocked: bool,
    pub(crate) repairs: Vec<Repair>,
}

impl GroupMemory {
    pub(crate) fn new(id: GroupId, state: LogState, gauges: Arc<Gauges>) -> GroupMemory {
        gauges.adjust((0, 0, 0), state.gauge_values());
        let unreadable = watch::Sender::new(None);
        GroupMemory { id, state: Mutex::new(state), source: Mutex::new(None), unreadable, gauges }
    }

    pub(crate) fn lock(&self) -> MutexGuard<'_, LogState> {
        self.state.lock()
    }

    /// Changes the group's state and adjusts the sums over all groups.
    pub(crate) fn update<R>(&self, change: impl FnOnce(&mut LogState) -> R) -> R {
        let mut state = self.state.lock();
        let before = state.gauge_values();
        let result = change(&mut state);
        self.gauges.adjust(before, state.gauge_values());
        result
    }

    /// Publishes which entry the mover cannot read. Subscribers are woken again for the same entry, because
    /// it may have been readable when they tried.
    pub(crate) fn set_unreadable(&self, unreadable: Option<u64>) {
        self.update(|state| state.is_move_blocked = unreadable.is_some());
        self.unreadable
            .send_if_modified(|known| std::mem::replace(known, unreadable) != unreadable || unreadable.is_some());
    }

    pub(crate) fn set_checkpoint_source(&self, source: CheckpointSource) {
        *self.source.lock() = Some(source);
    }

    pub(crate) fn remove_checkpoint_source(&self) {
        *self.source.lock() = None;
    }

    /// Asks the group's owner for its state. No lock is held during the call.
    pub(crate) fn ask_checkpoint(&self) -> Option<(u64, Bytes)> {
        let source = self.source.lock().clone();
        source.and_then(|source| source())
    }
}

impl LogState {
    pub(crate) fn from_meta(meta: &GroupMeta) -> LogState {
        LogState {
            incarnation: meta.incarnation,
            log: LogIndex::from_meta(meta),
            stored_entries: meta.moved_end.saturating_sub(meta.extent().first),
            vote: meta.vote.clone(),
            checkpoint: meta.checkpoint.clone(),
            fence: meta.fence,
            has_left: meta.has_left,
            ..LogState::default()
        }
    }

    /// The metadata to save when the record store has all entries below `moved_end`.
    pub(crate) fn meta(&self, moved_end: u64) -> GroupMeta {
        GroupMeta {
            incarnation: self.incarnation,
            moved_end,
            trimmed: self.log.trimmed(),
            checkpoint: self.checkpoint.clone(),
            vote: self.vote.clone(),
            terms: self.log.terms_below(moved_end),
            fence: self.fence,
            has_left: self.has_left,
        }
    }

    /// Whether this node has anything of the group. The vote of a destroyed group does not count.
    pub(crate) fn exists(&self) -> bool {
        (self.vote.is_some() && !self.has_left) || self.checkpoint.is_some() || self.log.last().is_some()
    }

    pub(crate) fn save_vote(&mut self, vote: &[u8]) {
        self.vote = Some(Bytes::copy_from_slice(vote));
        self.has_left = false;
        self.dirty = true;
    }

    pub(crate) fn append(&mut self, entry: LogEntry, append_id: u64, position: Option<WalPosition>) {
        let bytes = entry.byte_count() as u32;
        self.log.push(entry.term, HotEntry { position, append_id, bytes, peer_copy: None });
        self.recent.push(entry, append_id);
    }

    /// One past the last entry that is known to be committed. After a start, entries may be known to be committed that
    /// are not applied again yet.
    pub(crate) fn committed_end(&self) -> u64 {
        self.committed_end.min(self.log.end()).max(self.log.applied_end())
    }

    /// How far the log is committed, if no start would know that. It counts as noted then.
    pub(crate) fn take_committed_end(&mut self) -> Option<u64> {
        let end = self.log.applied_end();
        let is_news = end > self.committed_end.max(self.log.moved_end());
        is_news.then(|| {
            self.committed_end = end;
            end
        })
    }

    pub(crate) fn truncate(&mut self, end: u64) {
        self.committed_end = self.committed_end.min(end);
        self.log.truncate(end);
        self.recent.truncate(self.log.end());
    }

    /// Trims, and takes the checkpoint that stands for the trimmed entries, unless the present one is newer.
    pub(crate) fn trim(&mut self, index: u64, term: u64, checkpoint: Option<(u64, Bytes)>) {
        // A start may replay a trim although the record store already has a later one.
        let newest = self.log.trimmed().filter(|(trimmed, _)| *trimmed <= index);
        let checkpoint = self.unless_superseded(checkpoint, newest);
        self.needed_before_trim = self.needed_before_trim.or(self.log.oldest_segment());
        self.log.trim(index, term);
        self.recent.trim(self.log.first());
        if let Some((applied, _)) = &checkpoint {
            self.log.set_applied_end(applied.saturating_add(1));
        }
        self.raise_checkpoint(checkpoint);
        self.dirty = true;
        self.store_has_trimmed = true;
    }

    /// Sets a checkpoint unless the current one is newer.
    pub(crate) fn raise_checkpoint(&mut self, checkpoint: Option<(u64, Bytes)>) {
        let newer = |applied: u64| self.checkpoint.as_ref().is_none_or(|(present, _)| *present <= applied);
        if let Some((applied, state)) = checkpoint
            && newer(applied)
        {
            self.checkpoint = Some((applied, state));
        }
    }

    /// Filters a checkpoint that the mover took when the trim point was `trimmed`. If a later trim has brought a checkpoint
    /// of the same index, that one is newer: the state of a loading group or a full follower changes without an entry.
    pub(crate) fn unless_superseded(
        &self,
        checkpoint: Option<(u64, Bytes)>,
        trimmed: Option<(u64, u64)>,
    ) -> Option<(u64, Bytes)> {
        let present = self.checkpoint.as_ref().map(|(applied, _)| *applied);
        checkpoint.filter(|(applied, _)| trimmed == self.log.trimmed() || Some(*applied) != present)
    }

    /// Whether the checkpoint includes an entry at or above `moved_end` that the writer has not written yet.
    /// Were the checkpoint saved and the entry lost, the next start would find a log that ends before the
    /// applied state.
    pub(crate) fn checkpoint_includes_unwritten(&self, moved_end: u64) -> bool {
        let applied = self.checkpoint.as_ref().map(|(applied, _)| *applied).filter(|applied| *applied >= moved_end);
        applied.and_then(|applied| self.log.hot(applied)).is_some_and(|hot| hot.position.is_none())
    }

    /// The state of a group after its incarnation `ended` was destroyed: empty, fenced, and with its last
    /// vote. The group may be used on this node again. A member that has not heard that this replica left
    /// may then ask for its vote, or lead in an older term, and this replica no longer has the entries that
    /// it acknowledged.
    pub(crate) fn after_destroy(ended: u64, vote: Option<Bytes>) -> LogState {
        LogState { incarnation: ended + 1, vote, has_left: true, fence: Fence::Gap, dirty: true, ..LogState::default() }
    }

    /// Empties the group and begins its next incarnation.
    pub(crate) fn destroy(&mut self) {
        *self = LogState {
            pending_destroys: self.pending_destroys + 1,
            refused_destroys: self.refused_destroys,
            pending_truncates: self.pending_truncates,
            store_has_destroyed: self.store_has_destroyed,
            refused_through: self.refused_through,
            repairs: std::mem::take(&mut self.repairs),
            ..LogState::after_destroy(self.incarnation, self.vote.take())
        };
    }

    /// The writer has answered a destruction. If it was refused, the group comes back at the next start,
    /// unless a later destruction succeeds.
    pub(crate) fn on_destroy_answered(&mut self, durable: bool) {
        if durable {
            self.pending_destroys -= 1 + std::mem::take(&mut self.refused_destroys);
            self.store_has_destroyed = true;
        } else {
            self.refused_destroys += 1;
        }
    }

    /// The writer has answered a truncation. If it was refused, the truncated entries may come back at the
    /// next start.
    pub(crate) fn on_truncate_answered(&mut self, durable: bool) {
        self.pending_truncates -= u32::from(durable);
    }

    /// The oldest segment of the write-ahead log that the next start needs for this group, if it needs one.
    pub(crate) fn oldest_segment_needed(&self) -> Option<u64> {
        // Truncated entries may come back until the truncation is durable. And until the record store has
        // dropped an earlier incarnation, only the log tells that it ended, and what was voted since it was
        // last saved.
        if self.has_pending_removals() || self.store_has_destroyed {
            return Some(0);
        }
        self.needed_before_trim.into_iter().chain(self.log.oldest_segment()).min()
    }

    /// Whether entries were removed from memory whose removal is not durable yet.
    pub(crate) fn has_pending_removals(&self) -> bool {
        self.pending_destroys > 0 || self.pending_truncates > 0
    }

    /// Whether peers have yet to send acknowledged entries back. A destroyed group needs none.
    pub(crate) fn awaits_entries(&self) -> bool {
        self.fence.is_up() && (self.incarnation == 0 || self.exists())
    }

    fn gauge_values(&self) -> (u64, u64, u64) {
        let tail = self.log.bytes();
        // Bytes that cannot move must not make the mover run or the writer wait.
        let movable = if self.is_move_blocked { 0 } else { tail.movable };
        (tail.hot, movable, self.recent.bytes())
    }
}
