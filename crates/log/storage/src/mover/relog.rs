//! Frees old segments that contain only a few entries that were never applied.
//!
//! A group without a quorum may keep a few uncommitted entries for days, while other groups fill the log. If
//! its hot tail is small, the tail is written to the end of the log again, as one block.
//!
//! Holds: at replay the copies replace the originals, because an entry at an existing index replaces that
//! entry and all behind it, and because a block is replayed as a whole or not at all.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use crate::group::GroupMemory;
use crate::shared::Shared;
use crate::writer::queue::Job;
use crate::{LogEntry, read, space};

/// A larger tail is copied only when the log is half full. Then every tail that fits into a block is copied: a
/// shard that cannot commit must not stop all other shards of its node.
const TAIL_BYTES_MAX: u64 = 2 * 1024 * 1024;
const TAIL_ENTRIES_MAX: u64 = 2048;
/// The most bytes that an entry takes in a block besides its own.
const FRAME_BYTES_MAX: u64 = 128;

/// If the log has grown too long, queues copies of small tails that lie in segments below `floor`.
pub(crate) fn free_old_segments(shared: &Shared, groups: &[Arc<GroupMemory>], floor: u64) {
    let wal_bytes = shared.counters.wal_bytes.load(Relaxed);
    if wal_bytes <= shared.options.hot_tail_bytes {
        return;
    }
    // Copies of more than half of the log would fill it sooner than they free it.
    let hot_bytes = shared.gauges.hot_bytes.load(Relaxed);
    let is_half_full = wal_bytes > shared.options.wal_bytes_max / 2 && hot_bytes < wal_bytes / 2;
    // The oldest first, so that also a round that is cut short frees segments.
    let mut groups: Vec<&Arc<GroupMemory>> = groups.iter().collect();
    groups.sort_by_cached_key(|group| group.lock().log.oldest_segment().unwrap_or(u64::MAX));
    for group in groups {
        if shared.queue.bytes() > shared.options.segment_bytes {
            // A later round copies the rest, when these are written.
            return;
        }
        let state = group.lock();
        let holds_old_segment = state.log.oldest_segment().is_some_and(|segment| segment < floor);
        let (from, to) = (state.log.moved_end(), state.log.end());
        let block_bytes = state.log.bytes().hot + (to - from) * FRAME_BYTES_MAX;
        let is_small = block_bytes <= TAIL_BYTES_MAX && to - from <= TAIL_ENTRIES_MAX;
        let fits = block_bytes <= shared.entry_bytes_max && (is_small || is_half_full);
        drop(state);
        if holds_old_segment && fits && space::require_room_for_entries(shared, shared.queue.bytes()).is_ok() {
            queue_copy(shared, group, from, to);
        }
    }
}

fn queue_copy(shared: &Shared, group: &Arc<GroupMemory>, from: u64, to: u64) {
    let mut entries = Vec::new();
    while from + (entries.len() as u64) < to {
        match read::read(shared, group, from + entries.len() as u64, to, usize::MAX) {
            Ok(more) if !more.is_empty() => entries.extend(more),
            _ => return,
        }
    }
    let refused = group.update(|state| {
        // A tail that has changed since is left for the next round.
        if state.log.moved_end() != from || state.log.end() != to || state.has_pending_removals() {
            return None;
        }
        let with_append_id = |entry: LogEntry| {
            let hot = state.log.hot(entry.index).filter(|_| state.log.term_of(entry.index) == Some(entry.term));
            hot.map(|hot| hot.append_id).map(|append_id| (entry, append_id))
        };
        let entries: Option<Vec<(LogEntry, u64)>> = entries.into_iter().map(with_append_id).collect();
        let job = Job::Relog { group: group.clone(), entries: entries? };
        shared.submit(job, Box::new(|_| {}))
    });
    if let Some(refused) = refused {
        refused.answer();
    }
}
