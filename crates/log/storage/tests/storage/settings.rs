//! A node's log continues to accept records, whatever sizes are configured.

use std::sync::Arc;
use std::time::{Duration, Instant};

use thalweg_storage::{Driver, GroupLog, LogEntry, MemoryStore, NodeLog, Options};
use thalweg_wal::SimDisk;

use crate::support::{A, done, entries, small_options};

/// Size of an entry. It fills the smallest segment about as much as the largest batch fills one of a server.
const ENTRY_BYTES: usize = 14 * 1024;
/// More than the log of `small_options` may contain.
const ENTRIES: u64 = 120;

/// Each limiting setting at its minimum and at its maximum, and settings with which the writer would have
/// to wait before the mover starts.
fn corners() -> Vec<Options> {
    let least_and_most = [0, u64::MAX];
    let of = |change: fn(&mut Options, u64)| {
        least_and_most.map(|value| {
            let mut options = small_options();
            change(&mut options, value);
            options
        })
    };
    let mut corners = [
        of(|options, value| options.segment_bytes = value.clamp(64 * 1024, 1 << 30)),
        of(|options, value| options.cache_bytes = value),
        of(|options, value| options.move_bytes = value),
        of(|options, value| options.hot_tail_bytes = value),
        of(|options, value| options.wal_bytes_max = value),
        of(|options, value| options.queue_bytes_max = value),
        of(|options, value| options.batch_bytes_max = value),
        of(|options, value| options.batch_records_max = value as usize),
        least_and_most.map(|value| Options { move_bytes: value, hot_tail_bytes: value, ..small_options() }),
    ]
    .concat();
    corners.push(Options { move_bytes: 1024 * 1024, hot_tail_bytes: 4 * 1024, ..small_options() });
    corners
}

/// Appends an entry as Raft does, when there is room. Fails if there is none for a long time.
#[allow(clippy::disallowed_methods)]
fn append(group: &GroupLog, entry: LogEntry) -> Result<(), String> {
    let end = Instant::now() + Duration::from_secs(30);
    while !group.takes_records() || group.admits(std::slice::from_ref(&entry)).is_err() {
        if Instant::now() > end {
            return Err(format!("no room: {:?}", group.admits(&[entry])));
        }
        std::thread::sleep(Duration::from_millis(1));
    }
    let (callback, answer) = done();
    group.append_admitted(vec![entry], true, callback);
    answer.recv_timeout(end - Instant::now()).map_err(|_| "no answer".to_owned())?.map_err(|error| error.to_string())
}

#[test]
fn no_size_that_a_log_is_given_stops_its_writes() {
    for options in corners() {
        let (disk, store) = (Arc::new(SimDisk::new(1)), Arc::new(MemoryStore::new()));
        let (log, _) = NodeLog::open(options.clone(), disk, store, Driver::Threads).unwrap();
        let group = log.group(A);
        for entry in entries(0..ENTRIES, ENTRY_BYTES) {
            let index = entry.index;
            append(&group, entry).unwrap_or_else(|why| panic!("entry {index}: {why}, with {options:?}"));
            group.set_applied(index);
        }
        log.close().unwrap();
    }
}
