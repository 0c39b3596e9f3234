//! Moving entries from the write-ahead log to the record store: which ones move, when, and the cost of a restart.

use std::sync::{Arc, Barrier};
use std::time::Duration;

use bytes::Bytes;
use thalweg_storage::{
    Driver, GroupLog, MemoryStore, NodeLog, Options, ReadError, RecordStore, StorageError, WrittenShare,
};
use thalweg_types::GroupId;
use thalweg_wal::SimDisk;

use crate::support::{A, B, Node, done, entries, entries_of_term, ignored, read_all, small_options};

#[test]
fn only_applied_entries_move_and_all_stay_readable() {
    let node = Node::start();
    node.put(A, entries(0..40, 2000));
    node.log.group(A).set_applied(24);
    node.log.flush().unwrap();
    assert_eq!(node.store.read(A, 24, 99, usize::MAX).unwrap(), entries(24..25, 2000));
    assert_eq!(node.log.stats().moved_bytes, entries(0..25, 2000).iter().map(|e| e.byte_count() as u64).sum::<u64>());
    assert_eq!(read_all(&node.log.group(A), 0, 10_000), entries(0..40, 2000));
    let node = node.crash();
    assert_eq!(node.log.group(A).state().applied_hint, Some(24));
    assert_eq!(read_all(&node.log.group(A), 0, 10_000), entries(0..40, 2000));
}

#[test]
fn the_mover_waits_for_its_threshold() {
    let node = Node::start();
    node.put(A, entries(0..10, 2000));
    node.log.group(A).set_applied(9);
    assert!(!node.log.run_mover_once());
    node.put(A, entries(10..20, 2000));
    node.log.group(A).set_applied(19);
    assert!(node.log.run_mover_once());
    assert_eq!(node.log.stats().movable_bytes, 0);
    assert!(!node.log.run_mover_once());
}

#[test]
fn what_is_trimmed_or_destroyed_before_it_moves_is_never_written_to_the_store() {
    let node = Node::start();
    node.put(A, entries(0..40, 2000));
    node.put(B, entries(0..40, 2000));
    node.log.group(A).set_applied(39);
    node.log.group(B).set_applied(39);
    node.log.group(A).trim(29, 1, ignored());
    node.log.group(B).destroy(ignored());
    node.write();
    node.log.flush().unwrap();
    assert_eq!(node.log.stats().moved_bytes, entries(30..40, 2000).iter().map(|e| e.byte_count() as u64).sum::<u64>());
    assert_eq!(node.log.stats().movable_bytes, 0);
}

#[test]
fn the_writer_goes_on_while_a_reclaim_pass_pauses_the_mover() {
    let (disk, store, barrier) = (SimDisk::new(1), MemoryStore::new(), Arc::new(Barrier::new(2)));
    // With so little disk space, the mover must not write during the pass.
    disk.set_capacity(Some(64 << 20));
    store.hold_next_reclaim(barrier.clone());
    let options = Options { wal_bytes_max: 16 << 20, ..small_options() };
    let (log, _) = NodeLog::open(options, Arc::new(disk), Arc::new(store), Driver::Threads).unwrap();
    let group = log.group(A);
    let put = |from: u64| {
        let (done, answer) = done();
        group.append(entries(from..from + 100, 10_000), true, done);
        assert_eq!(answer.recv_timeout(Duration::from_secs(30)), Ok(Ok(())));
        group.set_applied(from + 99);
    };
    put(0);
    log.flush().unwrap();
    group.trim(50, 1, ignored());
    log.flush().unwrap();
    barrier.wait();
    (100..700).step_by(100).for_each(put);
    barrier.wait();
    log.close().unwrap();
}

#[test]
fn a_restart_replays_only_the_hot_tail() {
    let mut next = 0;
    let node = Node::start();
    for _ in 0..100 {
        node.put(A, entries(next..next + 10, 4000));
        next += 10;
        node.log.group(A).set_applied(next - 1);
        node.log.run_mover_once();
    }
    assert!(node.log.stats().wal_bytes < 300_000, "{}", node.log.stats().wal_bytes);
    let node = node.crash();
    assert!(node.report.replayed_records < 100, "{}", node.report.replayed_records);
    assert_eq!(read_all(&node.log.group(A), 0, 100_000), entries(0..next, 4000));
}

#[test]
fn the_checkpoint_is_saved_with_the_entries_it_speaks_of() {
    let node = Node::start();
    let group = node.log.group(A);
    group.set_checkpoint_source(Arc::new(|| Some((6, Bytes::from_static(b"state at 6")))));
    node.put(A, entries(0..10, 100));
    group.set_applied(4);
    node.log.flush().unwrap();
    let node = node.crash();
    let state = node.log.group(A).state();
    assert_eq!(state.checkpoint, Some((6, Bytes::from_static(b"state at 6"))));
    assert_eq!(state.applied_hint, Some(6), "what the checkpoint covers has moved");
    assert_eq!(node.store.read(A, 6, 7, 1).unwrap(), entries(6..7, 100));
}

#[test]
fn a_state_that_ended_before_the_log_leaves_no_checkpoint() {
    let node = Node::start();
    let group = node.log.group(A);
    group.set_checkpoint_source(Arc::new(|| None));
    node.put(A, entries(0..10, 100));
    group.set_applied(4);
    node.log.flush().unwrap();
    let node = node.crash();
    assert_eq!(node.log.group(A).state().checkpoint, None);
    assert_eq!(read_all(&node.log.group(A), 0, 100_000), entries(0..10, 100));
}

/// Makes a group's checkpoint contain its applied index.
fn tell_applied(group: &GroupLog) {
    let of = group.clone();
    let applied = move || of.state().applied_hint.unwrap();
    group.set_checkpoint_source(Arc::new(move || Some((applied(), Bytes::from(applied().to_string())))));
}

/// Restarts a node after a trim up to 10. The group had 15 applied entries, and was moved with a
/// checkpoint at `moved`.
fn after_a_trim(moved: u64) -> Node {
    let node = Node::start();
    let group = node.log.group(A);
    tell_applied(&group);
    node.put(A, entries(0..20, 100));
    group.set_applied(moved);
    node.log.flush().unwrap();
    group.set_applied(15);
    group.trim(10, 1, ignored());
    node.write();
    node.crash()
}

#[test]
fn a_trim_is_durable_together_with_a_checkpoint_that_stands_for_it() {
    let node = after_a_trim(4);
    let state = node.log.group(A).state();
    assert_eq!((state.trimmed, state.checkpoint), (Some((10, 1)), Some((15, Bytes::from("15")))));
    assert_eq!(state.applied_hint, Some(15));
}

#[test]
fn a_trim_is_durable_together_with_the_state_that_asked_for_it() {
    // The checkpoint that was saved with the moved entries covers more than the trim, but not the command
    // that requested it.
    let node = after_a_trim(12);
    assert_eq!(node.log.group(A).state().checkpoint, Some((15, Bytes::from("15"))));
}

/// The indexes of the trim point, the checkpoint and the last entry after a power failure that follows a round
/// of the mover. During that round a group of 10 entries gets 10 more, applies them and is trimmed up to 3.
fn after_a_trim_in_the_middle_of_a_round(seed: u64, disk_full: bool, written: bool) -> [u64; 3] {
    let node = Node::on(SimDisk::new(seed));
    let group = node.log.group(A);
    tell_applied(&group);
    node.put(A, entries(0..10, 1000));
    group.set_applied(5);
    let (late, log) = (group.clone(), node.log.clone());
    // This is answered after the round has determined which entries to move, so entry 0 will be trimmed by then.
    let in_the_middle = move |_| {
        late.append_admitted(entries(10..20, 1000), true, ignored());
        late.set_applied(19);
        late.trim(3, 1, ignored());
        if written {
            log.begin_write();
        }
    };
    group.repair(entries(0..1, 1000).remove(0), Box::new(in_the_middle));
    group.trim(0, 1, ignored());
    node.write();
    // Space for the metadata of the record store, but for no entry.
    let used = node.disk_used() + node.options.reserve_bytes / 64;
    node.disk.set_capacity(disk_full.then_some(used));
    node.log.flush().unwrap();
    node.disk.set_capacity(None);
    let node = node.crash();
    let state = node.log.group(A).state();
    let (trimmed, last) = (state.trimmed.unwrap().0, state.last.unwrap().0);
    assert_eq!(read_all(&node.log.group(A), trimmed + 1, 100_000), entries(trimmed + 1..last + 1, 1000));
    [trimmed, state.checkpoint.unwrap().0, last]
}

#[test]
fn no_checkpoint_is_saved_before_the_entries_it_speaks_of() {
    for seed in 0..20 {
        assert_eq!(after_a_trim_in_the_middle_of_a_round(seed, false, false), [3, 19, 19], "they move as well");
        assert_eq!(after_a_trim_in_the_middle_of_a_round(seed, true, true), [3, 19, 19], "the log is synced first");
        assert_eq!(after_a_trim_in_the_middle_of_a_round(seed, true, false), [0, 5, 9], "it waits for them");
    }
}

#[test]
fn an_installed_snapshot_replaces_log_and_checkpoint_together() {
    let node = Node::start();
    node.put(A, entries(0..5, 100));
    node.log.group(A).install(99, 7, Bytes::from("as of 99"), ignored());
    let lost = node.crash();
    assert_eq!(lost.log.group(A).state().last, Some((4, 1)), "not durable yet");
    lost.log.group(A).install(99, 7, Bytes::from("as of 99"), ignored());
    lost.write();
    for node in [lost.crash()].map(|node| (node.log.flush().unwrap(), node.crash()).1) {
        let state = node.log.group(A).state();
        assert_eq!((state.last, state.checkpoint), (Some((99, 7)), Some((99, Bytes::from("as of 99")))));
    }
}

#[test]
fn votes_and_trims_survive_the_release_of_their_segments() {
    let node = Node::start();
    node.log.group(B).save_vote(Bytes::from_static(b"vote of b"), ignored());
    node.put(A, entries(0..10, 100));
    node.log.group(A).set_applied(9);
    node.log.group(A).trim(3, 1, ignored());
    node.write();
    let mut next = 10;
    for _ in 0..40 {
        node.put(A, entries(next..next + 10, 4000));
        next += 10;
        node.log.group(A).set_applied(next - 1);
        node.log.run_mover_once();
    }
    let node = node.crash();
    assert!(node.report.replayed_records < 100);
    assert_eq!(node.log.group(B).state().vote, Some(Bytes::from_static(b"vote of b")));
    assert_eq!(node.log.group(A).state().trimmed, Some((3, 1)));
    assert_eq!(node.log.group(A).read(3, 9, 1), Err(ReadError::Trimmed { first: 4 }));
    assert_eq!(read_all(&node.log.group(A), 4, 100_000)[6..], entries(10..next, 4000));
}

#[test]
fn a_trim_hides_at_once_and_empties_the_store_later() {
    let node = Node::start();
    node.put(A, entries(0..40, 1000));
    let group = node.log.group(A);
    group.set_applied(29);
    node.log.flush().unwrap();
    group.trim(34, 1, ignored());
    assert_eq!(group.read(34, 99, 1), Err(ReadError::Trimmed { first: 35 }));
    assert_eq!(group.cached(34, 99, 1), None);
    assert_eq!(group.read_term(34), Some(1), "the last trimmed entry's term stays known");
    assert_eq!(read_all(&group, 35, 1000), entries(35..40, 1000));
    node.write();
    node.log.flush().unwrap();
    assert_eq!(node.store.bytes_on_disk(), 0);
    let node = node.crash();
    assert_eq!(read_all(&node.log.group(A), 35, 1000), entries(35..40, 1000));
}

#[test]
fn a_trim_past_the_end_leaves_an_empty_log_that_continues_behind_it() {
    let node = Node::start();
    node.put(A, entries(0..10, 100));
    let group = node.log.group(A);
    group.trim(99, 5, ignored());
    let state = group.state();
    assert_eq!((state.trimmed, state.last), (Some((99, 5)), Some((99, 5))));
    node.put(A, entries_of_term(100..103, 6, 100));
    let node = node.crash();
    let group = node.log.group(A);
    assert_eq!((group.state().trimmed, group.state().last), (Some((99, 5)), Some((102, 6))));
    node.log.flush().unwrap();
    let node = node.crash();
    assert_eq!(read_all(&node.log.group(A), 100, 100), entries_of_term(100..103, 6, 100));
}

#[test]
fn a_few_unapplied_entries_do_not_pin_the_log() {
    let node = Node::start();
    node.put(B, entries_of_term(0..3, 9, 500));
    let mut next = 0;
    for _ in 0..100 {
        node.put(A, entries(next..next + 10, 4000));
        next += 10;
        node.log.group(A).set_applied(next - 1);
        node.log.run_mover_once();
    }
    assert!(node.log.stats().wal_bytes < 600_000, "{}", node.log.stats().wal_bytes);
    let node = node.crash();
    assert_eq!(node.report.damaged, None);
    assert_eq!(read_all(&node.log.group(B), 0, 1000), entries_of_term(0..3, 9, 500));
    assert_eq!(node.log.group(B).state().applied_hint, None);
}

#[test]
fn copies_of_unapplied_entries_are_durable_before_the_originals_go() {
    for seed in 0..20 {
        let node = Node::on(SimDisk::new(seed));
        node.put(B, entries_of_term(0..3, 9, 500));
        let mut next = 0;
        while node.log.stats().queued_bytes == 0 {
            node.put(A, entries(next..next + 10, 4000));
            next += 10;
            node.log.group(A).set_applied(next - 1);
            node.log.run_mover_once();
        }
        // The power fails between the write and the sync of the copies, after a round of the mover.
        assert_eq!(node.log.begin_write(), WrittenShare::All);
        node.log.flush().unwrap();
        let node = node.crash();
        assert_eq!(read_all(&node.log.group(B), 0, 1000), entries_of_term(0..3, 9, 500), "seed {seed}");
    }
}

#[test]
fn a_log_full_of_unapplied_entries_refuses_until_they_are_applied() {
    let node = Node::with(Options { wal_bytes_max: 400_000, ..small_options() });
    let mut next = 0;
    let refusal = loop {
        let (callback, answer) = done();
        node.log.group(A).append(entries(next..next + 10, 4000), true, callback);
        node.write();
        node.log.run_mover_once();
        match answer.recv().unwrap() {
            Ok(()) => next += 10,
            Err(refusal) => break refusal,
        }
    };
    assert!(matches!(refusal, StorageError::LogFull { .. }), "{refusal}");
    node.log.group(A).set_applied(next - 1);
    assert!(node.log.run_mover_once());
    node.put(A, entries(next..next + 10, 4000));
    assert_eq!(read_all(&node.log.group(A), 0, 100_000), entries(0..next + 10, 4000));
}

/// Its uncommitted tail is copied, however long it is, before it fills the log.
#[test]
fn a_shard_that_cannot_commit_does_not_stop_the_others_of_its_node() {
    const MIB: u64 = 1 << 20;
    let node = Node::with(Options {
        segment_bytes: MIB,
        hot_tail_bytes: MIB,
        wal_bytes_max: 6 * MIB,
        reserve_bytes: 4 * MIB,
        ..small_options()
    });
    node.put(B, entries(0..2100, 10));
    for next in (0..3000).step_by(50) {
        node.put(A, entries(next..next + 50, 8000));
        node.log.group(A).set_applied(next + 49);
        node.log.run_mover_once();
    }
    assert_eq!(read_all(&node.log.group(B), 0, 100_000), entries(0..2100, 10));
}

#[test]
fn entries_applied_before_their_own_write_may_move() {
    let node = Node::start();
    let group = node.log.group(A);
    group.append(entries(0..5, 100), true, ignored());
    group.set_applied(3);
    node.log.flush().unwrap();
    assert_eq!(read_all(&group, 0, 1), entries(0..5, 100));
    let node = node.crash();
    assert_eq!(read_all(&node.log.group(A), 0, 1), entries(0..4, 100));
    node.put(A, entries(4..9, 100));
    let node = node.crash();
    assert_eq!(read_all(&node.log.group(A), 0, 1), entries(0..9, 100));
}

#[test]
fn many_groups_move_in_one_commit() {
    let node = Node::with(Options { wal_bytes_max: 1 << 30, ..small_options() });
    for id in 0..300 {
        node.put(GroupId(id), entries(0..3, 50));
        node.log.group(GroupId(id)).set_applied(1);
    }
    node.log.flush().unwrap();
    assert_eq!(node.log.stats().moves, 1);
    let node = node.crash();
    for id in 0..300 {
        assert_eq!(read_all(&node.log.group(GroupId(id)), 0, 99), entries(0..3, 50));
    }
}

#[test]
fn a_trim_while_the_mover_works_frees_no_segment_before_it_is_saved() {
    let node = Node::start();
    node.put(A, entries(0..40, 4000));
    node.put(B, entries(0..1, 10));
    node.log.group(B).set_applied(0);
    let a = node.log.group(A);
    node.log.group(B).set_checkpoint_source(Arc::new(move || {
        // The round has already handled group A, so its commit does not contain the following changes.
        a.set_applied(34);
        a.trim(34, 1, ignored());
        None
    }));
    node.log.flush().unwrap();
    let node = node.crash();
    assert_eq!(node.report.damaged, None);
    assert_eq!(read_all(&node.log.group(A), 0, 100_000), entries(0..40, 4000), "the trim was never durable");
}

#[test]
fn a_durable_trim_that_is_not_saved_yet_keeps_what_lies_before_it_in_the_log() {
    let node = Node::start();
    // One group holds the second segment, so the log begins in the middle of the other group's entries.
    node.put(A, entries(0..10, 5000));
    node.put(A, entries(10..20, 5000));
    node.put(GroupId(9), entries(0..1, 10));
    node.put(A, entries(20..40, 5000));
    node.put(B, entries(0..1, 10));
    node.log.group(B).set_applied(0);
    let (a, log) = (node.log.group(A), node.log.clone());
    node.log.group(B).set_checkpoint_source(Arc::new(move || {
        a.set_applied(14);
        a.trim(14, 1, ignored());
        while log.run_writer_once() {}
        None
    }));
    node.log.flush().unwrap();
    let node = node.crash();
    assert_eq!(node.report.damaged, None);
    assert_eq!(read_all(&node.log.group(A), 15, 100_000), entries(15..40, 5000));
}

#[test]
fn copies_of_entries_that_a_trim_has_shown_to_be_applied_add_nothing_at_the_next_start() {
    let node = Node::start();
    node.put(A, entries(0..3, 500));
    // The group has so many unapplied entries that small tails are copied to release their segments.
    for next in (0..80).step_by(10) {
        node.put(GroupId(9), entries(next..next + 10, 4000));
    }
    node.put(B, entries(0..1, 10));
    node.log.group(B).set_applied(0);
    let a = node.log.group(A);
    a.set_checkpoint_source(Arc::new(|| Some((2, Bytes::from("state")))));
    node.log.group(B).set_checkpoint_source(Arc::new(move || {
        // The round has already handled group A, so the entries that it copies are applied but not moved.
        a.set_applied(2);
        a.trim(0, 1, ignored());
        None
    }));
    let before = node.log.stats().appended_bytes;
    node.log.flush().unwrap();
    node.write();
    assert!(node.log.stats().appended_bytes > before + 1000, "the tail was logged again");
    let node = node.crash();
    let state = node.log.group(A).state();
    assert_eq!((node.report.damaged.clone(), state.last, state.applied_hint), (None, Some((2, 1)), Some(2)));
    assert_eq!(read_all(&node.log.group(A), 1, 100_000), entries(1..3, 500));
}

/// Lets a trim of group A change its state without a new entry, as in a shard that a standby loads. The trim happens
/// while the mover asks `asked` for a checkpoint, and after it has taken the one of group A.
fn trim_during_a_round(asked: GroupId) -> Node {
    let node = Node::start();
    node.put(A, entries(0..10, 100));
    node.put(B, entries(0..1, 10));
    node.log.group(A).set_applied(9);
    node.log.group(B).set_applied(0);
    let a = node.log.group(A);
    a.set_checkpoint_source(Arc::new(|| Some((9, Bytes::from("before the trim")))));
    node.log.group(asked).set_checkpoint_source(Arc::new(move || {
        a.set_checkpoint_source(Arc::new(|| Some((9, Bytes::from("after the trim")))));
        a.trim(4, 1, ignored());
        (asked == A).then(|| (9, Bytes::from("before the trim")))
    }));
    node.log.flush().unwrap();
    node.write();
    node
}

#[test]
fn the_checkpoint_of_a_trim_is_not_replaced_by_an_earlier_one_of_the_same_index() {
    for asked in [A, B] {
        let node = trim_during_a_round(asked);
        let expected = Some((9, Bytes::from("after the trim")));
        assert_eq!(node.log.group(A).state().checkpoint, expected, "asked group {asked}");
        assert_eq!(node.crash().log.group(A).state().checkpoint, expected, "asked group {asked}, after a crash");
    }
}
