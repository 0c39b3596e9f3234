//! Reads everything on this node's disk from time to time, so that damage is found while other nodes
//! still have intact copies.
//!
//! Holds: every entry that an open group has in the record store is read there once in
//! [`crate::Options::scrub_interval`]. A pass is spread over up to half of that time, so that even a
//! large store loads its disk little. Each pass begins at another place, so that a node that restarts
//! often still covers everything. A damaged entry is repaired as if a reader had found it.

use std::sync::Weak;
use std::time::Duration;

use thalweg_storage::{GroupLog, ReadError};
use thalweg_types::GroupId;
use tokio::time::Instant;

use crate::groups::Registry;
use crate::log_io::blocking;
use crate::recovery::repair::Repairer;

/// Bytes read at once.
const CHUNK_BYTES: usize = 1024 * 1024;
/// The longest pause between two chunks, and between two checks whether a pass is due.
const PAUSE_MAX: Duration = Duration::from_secs(10);

/// After so many failures in a row, the next pass tries the rest of the group.
const FAILURES_MAX: u32 = 10;

/// One pass after the other, until the node's groups are gone.
pub(crate) async fn run(registry: Weak<Registry>) {
    let Some(interval) = registry.upgrade().map(|registry| registry.node.options.scrub_interval) else { return };
    // By then most groups are open.
    let mut due = Instant::now() + PAUSE_MAX.min(interval);
    while registry.strong_count() > 0 {
        let now = Instant::now();
        if now < due {
            tokio::time::sleep(PAUSE_MAX.min(due - now)).await;
            continue;
        }
        due = now + interval;
        pass(&registry, interval / 2).await;
    }
}

/// Reads all groups, in `time` or less.
async fn pass(registry: &Weak<Registry>, time: Duration) {
    let Some((ranges, stored)) =
        registry.upgrade().map(|registry| (scan_order(&registry), registry.node.log.stats().store_bytes))
    else {
        return;
    };
    for EntryRange { group: id, mut next, end } in ranges {
        let mut failures = 0;
        while let Some(group) = registry.upgrade().and_then(|registry| registry.get(id)).filter(|_| next < end) {
            let (log, repairer) = (group.log().clone(), group.replica().repairer.clone());
            drop(group);
            let Some((read_to, bytes)) = read_chunk(&log, &repairer, next).await else { break };
            failures = if read_to == next { failures + 1 } else { 0 };
            if failures > FAILURES_MAX {
                break;
            }
            next = read_to;
            if let Some(registry) = registry.upgrade() {
                registry.node.repairs.note_scrubbed(bytes);
            }
            tokio::time::sleep(pause(bytes, stored, time)).await;
        }
    }
}

/// A range of entries of one group.
struct EntryRange {
    group: GroupId,
    next: u64,
    end: u64,
}

/// All entries of the open groups, beginning at an arbitrary place.
fn scan_order(registry: &Registry) -> Vec<EntryRange> {
    let groups = registry.all();
    let all = |group: &crate::Group| EntryRange { group: group.replica().core.id, next: 0, end: u64::MAX };
    let mut ranges: Vec<EntryRange> = groups.iter().map(all).collect();
    let seed = registry.node.options.clock.0.as_ref().map_or(0, |clock| clock.now().0);
    let Some(first) = seed.checked_rem(groups.len() as u64) else { return ranges };
    ranges.rotate_left(first as usize);
    let begin = seed % groups[first as usize].log().state().moved_end.max(1);
    ranges[0].next = begin;
    ranges.push(EntryRange { group: ranges[0].group, next: 0, end: begin });
    ranges
}

/// Reads a chunk of the record store from `next` on, and repairs a damaged entry. Returns where the chunk
/// ended and how many bytes it had; `None` if there is no more.
async fn read_chunk(log: &GroupLog, repairer: &Repairer, next: u64) -> Option<(u64, u64)> {
    // Spares a thread for each group that has nothing there.
    if next >= log.state().moved_end {
        return None;
    }
    let reader = log.clone();
    match blocking(log.driver(), move || reader.read_at_rest(next, CHUNK_BYTES)).await.ok()? {
        Ok(entries) => {
            let bytes = entries.iter().map(|entry| entry.byte_count() as u64).sum();
            Some((entries.last()?.index + 1, bytes))
        }
        Err(ReadError::Corrupt { index, .. }) => {
            // Fails if no node has an intact copy. The failure is counted, and the next pass tries again.
            let _ = repairer.repair_at_rest(index).await;
            Some((index + 1, 0))
        }
        Err(ReadError::Trimmed { first }) => Some((first, 0)),
        // The record store is being reopened, or the process lacks file descriptors.
        Err(ReadError::Io(_)) => {
            tokio::time::sleep(PAUSE_MAX).await;
            Some((next, 0))
        }
        Err(_) => None,
    }
}

/// How long to pause after `bytes`, so that reading all `stored` bytes takes `time`.
fn pause(bytes: u64, stored: u64, time: Duration) -> Duration {
    time.mul_f64((bytes as f64 / stored.max(1) as f64).min(1.0)).min(PAUSE_MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pass_over_a_large_store_is_spread_over_the_interval_and_a_small_one_is_read_at_once() {
        let (chunk, days) = (CHUNK_BYTES as u64, Duration::from_secs(3 * 86_400));
        assert_eq!(pause(chunk, chunk * 259_200, days), Duration::from_secs(1));
        assert_eq!(pause(chunk, 2 * chunk, days), PAUSE_MAX);
        assert_eq!(pause(0, 0, days), Duration::ZERO);
    }
}
