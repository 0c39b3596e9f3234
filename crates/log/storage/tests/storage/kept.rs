//! Segments of the write-ahead log to which the record store refers.

use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use thalweg_storage::store::AtEntry;
use thalweg_storage::{Driver, LogEntry, MemoryStore, NodeLog, Options, ReadError, RecordStore};
use thalweg_wal::{Disk, SimDisk};

use crate::support::{A, B, Node, done, entries, ignored, read_all, small_options};

const BYTES: usize = 4000;
const MIB: u64 = 1 << 20;

/// A node with `count` applied entries, most of them in kept segments.
fn with_kept(count: u64) -> Node {
    let node = Node::start();
    node.log.keep_segments();
    for next in (0..count).step_by(10) {
        node.put(A, entries(next..next + 10, BYTES));
        node.log.group(A).set_applied(next + 9);
        node.log.run_mover_once();
    }
    node
}

fn unpack_all(node: &Node) {
    node.log.flush().unwrap();
    node.log.run_mover_once();
    while node.log.run_mover_once() {}
}

fn files(node: &Node, prefix: &str) -> Vec<PathBuf> {
    let names = node.disk.list(&node.options.dir).unwrap();
    names.into_iter().filter(|name| name.starts_with(prefix)).map(|name| node.options.dir.join(name)).collect()
}

#[test]
fn large_entries_are_written_once_and_a_restart_replays_only_the_hot_tail() {
    let node = with_kept(200);
    let stats = node.log.stats();
    assert_eq!(stats.moved_bytes, 0);
    assert!(stats.kept_bytes > 500_000 && stats.wal_bytes < 300_000, "{stats:?}");
    assert_eq!(read_all(&node.log.group(A), 0, 100_000), entries(0..200, BYTES));
    let node = node.crash();
    assert!(node.report.replayed_records < 100, "{}", node.report.replayed_records);
    assert_eq!(read_all(&node.log.group(A), 0, 100_000), entries(0..200, BYTES));
}

#[test]
fn the_scrubber_gets_full_pages_of_kept_segments() {
    let node = with_kept(200);
    node.log.flush().unwrap();
    assert_eq!(node.log.group(A).read_at_rest(0, MIB as usize).unwrap().len(), 200);
}

#[test]
fn small_entries_are_copied_at_once() {
    let node = Node::start();
    node.log.keep_segments();
    let mixed: Vec<LogEntry> =
        (0..40).flat_map(|index| entries(index..index + 1, if index % 3 == 0 { 10 } else { 2000 })).collect();
    node.put(A, mixed.clone());
    node.log.group(A).set_applied(39);
    node.log.flush().unwrap();
    assert!((1..1000).contains(&node.log.stats().moved_bytes));
    assert_eq!(read_all(&node.log.group(A), 0, 10_000), mixed);
    let node = node.crash();
    assert_eq!(read_all(&node.log.group(A), 0, 10_000), mixed);
}

#[test]
fn what_is_dropped_in_time_is_never_copied() {
    let node = with_kept(200);
    let used = node.disk_used();
    node.log.group(A).trim(199, 1, ignored());
    node.write();
    node.log.flush().unwrap();
    assert_eq!((node.log.stats().moved_bytes, node.log.stats().kept_bytes), (0, 0));
    assert!(node.disk_used() < used / 2, "{} of {used}", node.disk_used());
}

#[test]
fn an_idle_log_copies_what_is_live_and_gives_the_segments_back() {
    let node = with_kept(200);
    node.log.group(A).trim(99, 1, ignored());
    node.write();
    unpack_all(&node);
    let stats = node.log.stats();
    assert_eq!(stats.kept_bytes, 0);
    assert!((250_000..500_000).contains(&stats.moved_bytes), "{}", stats.moved_bytes);
    assert_eq!(read_all(&node.log.group(A), 100, 100_000), entries(100..200, BYTES));
    let node = node.crash();
    assert!(files(&node, "kept-").is_empty());
    assert_eq!(read_all(&node.log.group(A), 100, 100_000), entries(100..200, BYTES));
}

/// Writes so much that a round is due each time.
fn write_constantly(node: &Node, indexes: Range<u64>) {
    for next in indexes.step_by(10) {
        node.put(A, entries(next..next + 10, BYTES));
        node.log.group(A).set_applied(next + 9);
        assert!(node.log.run_mover_once(), "a round is due each time");
        let kept_bytes = node.log.stats().kept_bytes;
        assert!(kept_bytes < 3 * MIB, "{kept_bytes} after {next}");
    }
}

#[test]
fn under_constant_load_kept_segments_take_only_their_share_of_the_disk() {
    let node = Node::start();
    node.log.keep_segments();
    node.disk.set_capacity(Some(6 * MIB));
    write_constantly(&node, 0..2000);
    assert_eq!(read_all(&node.log.group(A), 0, 100_000), entries(0..2000, BYTES));
}

const LARGE_BYTES: usize = 7000;

/// Writes large entries of two groups, a segment at a time, so that a round is due each time.
fn write_large(node: &Node, indexes: Range<u64>) {
    for next in indexes.step_by(4) {
        for group in [A, B] {
            node.put(group, entries(next..next + 4, LARGE_BYTES));
            node.log.group(group).set_applied(next + 3);
        }
        assert!(node.log.run_mover_once(), "a round is due each time");
    }
}

/// A node with 80 such segments, which take more than half of its disk.
fn with_staying() -> Node {
    let node = Node::with(Options { segment_bytes: 68 * 1024, ..small_options() });
    node.log.keep_segments();
    node.disk.set_capacity(Some(8 * MIB));
    write_large(&node, 0..320);
    node
}

#[test]
fn under_constant_load_large_entries_are_written_once_also_after_a_restart() {
    let node = with_staying();
    assert!(node.log.stats().kept_bytes > 5 * MIB && node.log.stats().moved_bytes == 0, "{:?}", node.log.stats());
    let node = node.crash();
    node.log.keep_segments();
    write_large(&node, 320..360);
    assert!(node.log.stats().moved_bytes < 100_000, "only the last segment before the crash may be half empty");
    assert_eq!(read_all(&node.log.group(B), 0, 100_000), entries(0..360, LARGE_BYTES));
}

/// Otherwise a stream that is kept for a year would hold the disk space of one that is kept for a day.
#[test]
fn under_constant_load_a_segment_stays_only_until_much_of_it_is_dropped() {
    let node = with_staying();
    let oldest = files(&node, "kept-")[..20].to_vec();
    node.log.group(A).trim(319, 1, ignored());
    node.write();
    write_large(&node, 320..440);
    assert!(files(&node, "kept-").iter().all(|file| !oldest.contains(file)));
    assert_eq!(read_all(&node.log.group(B), 0, 100_000), entries(0..440, LARGE_BYTES));
}

#[test]
fn under_constant_load_a_small_stream_does_not_keep_the_segments_of_a_trimmed_one() {
    let node = Node::start();
    node.log.keep_segments();
    for round in 0..100 {
        node.put(B, entries(round..round + 1, 1500));
        node.log.group(B).set_applied(round);
        write_constantly(&node, round * 10..round * 10 + 10);
        node.log.group(A).trim((round * 10).saturating_sub(30), 1, ignored());
        assert!(node.log.stats().kept_bytes <= 12 * node.options.segment_bytes, "{:?}", node.log.stats());
    }
    assert_eq!(read_all(&node.log.group(B), 0, 100_000), entries(0..100, 1500));
}

#[test]
fn the_reserve_file_lets_a_log_restart_and_free_space_on_a_disk_that_something_else_has_filled() {
    let file = small_options().dir.with_file_name("reserve");
    let node = Node::with(Options { reserve_file: Some(file.clone()), segment_bytes: 8 * MIB, ..small_options() });
    node.log.keep_segments();
    // This fills the last segment, so that the restart gets little space back from it.
    for next in 0..63 {
        node.put(A, entries(next..next + 1, MIB as usize));
        node.log.group(A).set_applied(next);
        node.log.flush().unwrap();
    }
    let stats = node.log.stats();
    node.disk.set_capacity(Some(stats.disk_bytes - node.disk.free_bytes(&node.options.dir).unwrap()));
    thalweg_storage::claim_space_to_start(Arc::new(node.disk.clone()), &file, 8 * MIB);
    let node = node.restart();
    assert!(node.log.stats().free_bytes < stats.reserve_bytes);
    unpack_all(&node);
    assert_eq!(node.log.stats().moved_bytes, 0, "a partial copy would only use up the reserve");
    node.log.group(A).trim(62, 1, ignored());
    node.write();
    node.log.flush().unwrap();
    node.put(A, entries(63..64, BYTES));
}

#[test]
fn restarts_on_a_full_disk_do_not_use_up_the_reserve() {
    let file = small_options().dir.with_file_name("reserve");
    let mut node = Node::with(Options { reserve_file: Some(file.clone()), segment_bytes: 8 * MIB, ..small_options() });
    node.disk.set_capacity(Some(100 * MIB));
    node.log.flush().unwrap();
    node.disk.set_capacity(Some(100 * MIB - node.disk.free_bytes(&node.options.dir).unwrap()));
    for start in 0..10 {
        node.log.group(A).append_admitted(entries(start..start + 1, BYTES), true, ignored());
        node.write();
        thalweg_storage::claim_space_to_start(Arc::new(node.disk.clone()), &file, 8 * MIB);
        node = node.crash();
        assert_eq!(node.report.damaged, None);
        assert!(node.disk.free_bytes(&node.options.dir).unwrap() < 8 * MIB, "other programs could take a segment");
    }
    assert_eq!(read_all(&node.log.group(A), 0, 100_000), entries(0..10, BYTES));
}

/// Otherwise its syncs would wait for the copies.
#[test]
#[expect(clippy::disallowed_methods, reason = "the pauses set the speed of the load")]
fn under_light_load_large_entries_are_written_once() {
    let options = Options { segment_bytes: 68 * 1024, ..small_options() };
    let (disk, store) = (Arc::new(SimDisk::new(1)), Arc::new(MemoryStore::new()));
    let (log, _) = NodeLog::open(options, disk, store, Driver::Threads).unwrap();
    log.keep_segments();
    let group = log.group(A);
    for next in 0..120 {
        let (callback, answer) = done();
        group.append(entries(next..next + 1, LARGE_BYTES), true, callback);
        answer.recv().unwrap().unwrap();
        group.set_applied(next);
        // At most 280 kB a second.
        std::thread::sleep(Duration::from_millis(25));
    }
    let stats = log.stats();
    assert!(stats.kept_bytes > 400_000 && stats.moved_bytes < 200_000, "{stats:?}");
    log.close().unwrap();
}

#[test]
fn an_idle_log_also_copies_the_segments_that_stayed() {
    let node = with_staying();
    unpack_all(&node);
    assert_eq!(node.log.stats().kept_bytes, 0);
    assert_eq!(read_all(&node.log.group(A), 0, 100_000), entries(0..320, LARGE_BYTES));
}

/// Otherwise a disk that copies more slowly than it appends would fill with kept segments.
#[test]
fn a_slow_record_store_slows_down_the_writer_before_kept_segments_take_more_than_their_share() {
    let (disk, store) = (SimDisk::new(1), MemoryStore::new());
    disk.set_capacity(Some(16 * MIB));
    store.slow_down(Duration::from_millis(20));
    let options = Options { wal_bytes_max: 8 * MIB, ..small_options() };
    let (log, _) = NodeLog::open(options, Arc::new(disk), Arc::new(store), Driver::Threads).unwrap();
    log.keep_segments();
    let group = log.group(A);
    let mut most_kept_bytes = 0;
    for next in (0..4000).step_by(10) {
        let (callback, answer) = done();
        group.append(entries(next..next + 10, BYTES), true, callback);
        answer.recv().unwrap().unwrap();
        group.set_applied(next + 9);
        most_kept_bytes = most_kept_bytes.max(log.stats().kept_bytes);
    }
    assert!((4 * MIB..12 * MIB).contains(&most_kept_bytes), "{most_kept_bytes}");
    assert_eq!(read_all(&group, 0, 100_000), entries(0..4000, BYTES));
    log.close().unwrap();
}

#[test]
fn segments_with_damage_do_not_keep_others_from_being_unpacked() {
    let node = Node::start();
    node.log.keep_segments();
    node.disk.set_capacity(Some(6 * MIB));
    write_constantly(&node, 0..100);
    let kept = files(&node, "kept-");
    kept.iter().take(2).for_each(|file| node.disk.flip_bit(file, 20_000, 3));
    write_constantly(&node, 100..2000);
    assert!(files(&node, "kept-").starts_with(&kept[..2]));
}

#[test]
fn a_destroyed_group_leaves_no_kept_segment() {
    let node = with_kept(100);
    node.log.group(A).destroy(ignored());
    node.write();
    node.log.flush().unwrap();
    node.log.flush().unwrap();
    assert_eq!(node.log.stats().kept_bytes, 0);
    node.put(A, entries(0..20, BYTES));
    node.log.group(A).set_applied(19);
    node.log.flush().unwrap();
    let node = node.crash();
    assert_eq!(read_all(&node.log.group(A), 0, 100_000), entries(0..20, BYTES));
}

#[test]
fn a_damaged_entry_keeps_its_segment_until_a_peer_has_repaired_it() {
    let node = with_kept(100);
    node.log.flush().unwrap();
    let kept = files(&node, "kept-");
    node.disk.flip_bit(&kept[0], 20_000, 3);
    unpack_all(&node);
    let group = node.log.group(A);
    let damaged = group.unreadable().borrow().expect("the damage is published");
    assert_eq!(group.read_at_rest(damaged, 1), Err(ReadError::Corrupt { group: A, index: damaged }));
    assert!(files(&node, "kept-").contains(&kept[0]));
    let (callback, answer) = done();
    group.repair(entries(damaged..damaged + 1, BYTES).remove(0), callback);
    unpack_all(&node);
    assert_eq!(answer.try_recv(), Ok(Ok(())));
    assert!(files(&node, "kept-").is_empty());
    assert_eq!(read_all(&group, 0, 100_000), entries(0..100, BYTES));
}

#[test]
fn a_segment_with_several_damaged_entries_is_given_up_as_soon_as_all_are_repaired() {
    let node = with_kept(100);
    node.log.flush().unwrap();
    let kept = files(&node, "kept-");
    for at in [10_000, 20_000, 30_000] {
        node.disk.flip_bit(&kept[0], at, 3);
    }
    let unpack = || while node.log.run_mover_once() || node.log.run_mover_once() {};
    for _ in 0..3 {
        unpack();
        let group = node.log.group(A);
        let damaged = group.unreadable().borrow().expect("the damage is published");
        let (callback, answer) = done();
        group.repair(entries(damaged..damaged + 1, BYTES).remove(0), callback);
        node.log.flush().unwrap();
        assert_eq!(answer.try_recv(), Ok(Ok(())));
    }
    unpack();
    assert!(files(&node, "kept-").is_empty());
    assert_eq!(read_all(&node.log.group(A), 0, 100_000), entries(0..100, BYTES));
}

#[test]
fn entries_of_a_lost_segment_are_reported_as_corrupt() {
    let node = with_kept(100);
    node.disk.lose(&files(&node, "kept-")[0]);
    let node = node.crash();
    assert_eq!(node.log.group(A).read(0, 9, 1), Err(ReadError::Corrupt { group: A, index: 0 }));
}

#[test]
fn without_its_record_store_a_node_sets_kept_segments_aside_until_peers_have_sent_everything() {
    let mut node = with_kept(100);
    node.put(B, entries(0..1, 10));
    let kept = files(&node, "kept-").len();
    node.store = thalweg_storage::MemoryStore::new();
    let node = node.crash();
    assert!(node.report.damaged.is_some());
    assert_eq!((files(&node, "kept-").len(), files(&node, "lost-").len()), (0, kept));
}

#[test]
fn a_store_that_refers_to_segments_does_not_return_them_as_entries() {
    let node = with_kept(50);
    assert_eq!(node.store.read(A, 0, 9, 1).unwrap(), []);
    assert_eq!(node.store.references(A, 0, 9, 5, AtEntry::Stop).unwrap().len(), 5);
}
