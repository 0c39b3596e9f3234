//! Damage to the write-ahead log fences all groups of the node durably, until each fence is lifted.

use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use thalweg_storage::{Fence, MemoryStore, Options};
use thalweg_types::GroupId;
use thalweg_wal::SimDisk;

use crate::support::{A, B, Node, entries, entries_of_term, ignored, read_all};

fn damaged_node() -> Node {
    let node = Node::start();
    node.put(A, entries(0..3, 500));
    node.put(B, entries(0..3, 500));
    node.put(A, entries(3..6, 500));
    // An idle writer writes the fence file, which records what was acknowledged.
    node.write();
    // Blocks start on page boundaries, so this byte is in the second append.
    node.flip_in_newest_segment(2 * 4096 + 100);
    let options = Options { damage_mark: 7, ..node.options.clone() };
    Node { options, ..node }.restart()
}

#[test]
fn damage_fences_every_group_that_is_left() {
    let node = damaged_node();
    let reason = node.report.damaged.clone().expect("acknowledged bytes are missing");
    assert!(!reason.is_empty());
    assert_eq!(node.report.fenced_groups, node.log.groups().len());
    assert!(node.log.group(A).state().fence.is_up());
    let left = read_all(&node.log.group(A), 0, 100);
    assert_eq!(left, entries(0..left.len() as u64, 500), "what is left is a prefix");
}

/// A small file may be lost without the log. A damaged log, or an older one, shows that entries are missing.
#[test]
fn a_log_that_only_lost_the_proof_of_its_end_is_fenced_in_doubt() {
    let fence_file = Path::new("/data/wal/fence");
    let node = Node::start();
    node.put(A, entries(0..3, 500));
    node.disk.lose(fence_file);
    let mut node = node.crash();
    assert!(node.report.damaged.is_some());
    for _ in 0..2 {
        assert_eq!(node.log.group(A).state().fence, Fence::InDoubt);
        assert_eq!(read_all(&node.log.group(A), 0, 100), entries(0..3, 500));
        node = node.crash();
    }
    node.log.fence_all(7).unwrap();
    assert_eq!(node.log.group(A).state().fence, Fence::Gap);

    assert_eq!(damaged_node().log.group(A).state().fence, Fence::Gap);
    let node = damaged_node();
    node.disk.lose(fence_file);
    assert_eq!(node.crash().log.group(A).state().fence, Fence::Gap, "the loss of the proof makes nothing good");
}

#[test]
fn the_fence_outlives_restarts_until_it_is_lifted() {
    let node = damaged_node().crash().restart();
    assert_eq!(node.report.damaged, None, "reported once");
    assert!(node.log.group(A).state().fence.is_up());
    node.log.group(A).lift_fence();
    assert!(!node.log.group(A).state().fence.is_up());
    assert!(node.log.run_mover_once(), "lifting is urgent");
    let node = node.crash();
    assert!(!node.log.group(A).state().fence.is_up());
}

#[test]
fn a_log_that_lacks_records_according_to_another_node_is_fenced_like_a_damaged_one() {
    let node = Node::start();
    node.put(A, entries(0..3, 500));
    assert!(node.log.durable_block() > 0);
    let node = node.crash();
    assert!(!node.log.group(A).state().fence.is_up());
    node.log.fence_all(7).unwrap();
    let mut node = node;
    for _ in 0..2 {
        node = node.crash();
        assert!(node.log.group(A).state().fence.is_up() && node.log.group(B).state().fence.is_up());
        assert_eq!((node.log.group(A).damage_mark(), node.log.fences_unknown_below()), (7, GroupId(u64::MAX)));
        assert_eq!(read_all(&node.log.group(A), 0, 100), entries(0..3, 500));
    }
}

#[test]
fn a_lifted_fence_that_was_not_saved_is_up_again() {
    let node = damaged_node();
    node.log.group(A).lift_fence();
    assert!(node.crash().log.group(A).state().fence.is_up());
}

/// The group starts fenced, because it may have existed before the damage. A restart has no more information.
#[test]
fn a_group_that_is_new_after_the_damage_is_fenced_after_a_crash_too() {
    const NEW: GroupId = GroupId(77);
    let node = damaged_node();
    assert!(node.log.group(NEW).state().fence.is_up());
    node.log.group(NEW).save_vote(Bytes::from_static(b"vote"), ignored());
    node.put(NEW, entries(0..3, 500));
    let node = node.crash();
    assert!(node.log.group(NEW).state().fence.is_up(), "only the log knew of it");
    node.log.group(NEW).lift_fence();
    while node.log.run_mover_once() {}
    assert!(!node.crash().log.group(NEW).state().fence.is_up());
}

/// A node whose log has released segments because the store has their entries, and an earlier state of that store.
fn moved_node() -> (Node, MemoryStore) {
    let node = Node::start();
    node.put(A, entries(0..20, 4000));
    node.log.group(A).set_applied(19);
    node.log.group(B).save_vote(Bytes::from_static(b"vote"), ignored());
    node.write();
    let before = node.store.fork();
    node.log.flush().unwrap();
    node.put(GroupId(9), entries(0..30, 4000));
    node.log.group(GroupId(9)).set_applied(29);
    node.log.flush().unwrap();
    (node, before)
}

#[test]
fn a_record_store_that_was_put_back_or_lost_fences_the_node() {
    for store in [moved_node().1, MemoryStore::new()] {
        let (node, _) = moved_node();
        let node = Node { store, ..node }.restart();
        assert!(node.report.damaged.is_some(), "the log relies on what the store has not");
        assert!(node.log.fences_unknown_below() > A && node.log.group(A).state().fence.is_up());
        let node = node.crash();
        assert_eq!(node.report.damaged, None, "reported once");
        assert!(node.log.group(A).state().fence.is_up() && node.log.group(B).state().fence.is_up(), "for good");
    }
}

#[test]
fn a_write_ahead_log_that_was_put_back_or_lost_fences_the_node() {
    let node = Node::start();
    node.put(A, entries(0..5, 1000));
    node.write();
    let before = node.disk.fork();
    for disk in [before, SimDisk::new(1)] {
        let (node, _) = moved_node();
        let node = Node { disk, ..node }.restart();
        assert!(node.report.damaged.is_some());
        assert!(node.log.group(A).state().fence.is_up() && node.log.group(B).state().fence.is_up());
    }
}

#[test]
fn a_group_that_damage_took_altogether_begins_fenced_after_any_number_of_starts() {
    let node = damaged_node();
    assert_eq!(node.log.fences_unknown_below(), GroupId(u64::MAX));
    let node = node.crash().restart();
    assert_eq!((node.report.damaged.clone(), node.log.fences_unknown_below()), (None, GroupId(u64::MAX)));
    assert!(node.log.group(GroupId(99)).state().fence.is_up(), "it may have been here and voted");
    assert!(!Node::start().log.group(GroupId(99)).state().fence.is_up(), "on a node without damage it was not");
}

#[test]
fn a_group_younger_than_the_damage_is_trusted_after_any_number_of_starts_until_the_next_damage() {
    let node = damaged_node();
    node.log.fence_unknown_below(GroupId(100)).unwrap();
    let (older, younger) = (GroupId(99), GroupId(100));
    let mut node = node.crash();
    for _ in 0..3 {
        assert_eq!((node.report.damaged.clone(), node.log.fences_unknown_below()), (None, younger));
        assert!(node.log.group(older).state().fence.is_up(), "it may have been here and voted");
        assert!(!node.log.group(younger).state().fence.is_up(), "it was nowhere then");
        let next = node.log.group(younger).state().last.map_or(0, |(index, _)| index + 1);
        node.put(younger, entries(next..next + 1, 100));
        node = node.crash();
    }
    assert_eq!((node.log.group(older).damage_mark(), node.log.group(younger).damage_mark()), (7, 0));
    let options = Options { damage_mark: 9, ..node.options.clone() };
    let node = Node { store: MemoryStore::new(), options, ..node }.restart();
    assert!(node.report.damaged.is_some());
    assert_eq!((node.log.group(older).damage_mark(), node.log.group(younger).damage_mark()), (9, 9));
    assert!(node.log.group(younger).state().fence.is_up() && node.log.group(GroupId(101)).state().fence.is_up());
}

/// Votes since the first loss are in terms above its mark, and they may be lost now.
#[test]
fn a_clock_that_went_back_gives_no_lower_mark_than_an_earlier_loss_had() {
    for (given, at_least) in [(3, 1_000), (0, 1_000), (1 << 40, 1 << 40)] {
        let node = damaged_node();
        assert_eq!(node.log.group(A).damage_mark(), 7);
        node.put(GroupId(9), entries(0..3, 500));
        node.log.group(GroupId(9)).set_applied(2);
        node.log.flush().unwrap();
        let options = Options { damage_mark: given, ..node.options.clone() };
        let node = Node { disk: SimDisk::new(2), options, ..node }.restart();
        assert!(node.report.damaged.is_some(), "the log is gone");
        let mark = node.log.group(A).damage_mark();
        assert!(mark >= at_least, "given {given}: {mark}");
    }
}

#[test]
fn entries_behind_a_gap_do_not_continue_what_peers_gave_back() {
    let node = Node::start();
    node.put(A, entries(0..20, 4000));
    node.log.group(A).set_applied(19);
    node.log.flush().unwrap();
    node.put(A, entries(20..30, 100));
    // This entry is never applied, so it holds the segment.
    node.put(B, entries(0..1, 100));
    let node = Node { store: MemoryStore::new(), ..node }.restart();
    assert_eq!((node.report.damaged.is_some(), node.log.group(A).state().last), (true, None));
    node.put(A, entries(0..20, 100));
    node.put(A, entries_of_term(20..25, 2, 100));
    node.log.group(A).set_applied(24);
    node.log.group(A).lift_fence();
    node.log.flush().unwrap();
    let node = node.crash();
    assert_eq!((node.report.damaged.clone(), node.log.group(A).state().last), (None, Some((24, 2))));
}

/// A node whose group A is trimmed and has a checkpoint, and the earlier state of its store.
fn trimmed_node() -> (Node, MemoryStore) {
    let node = Node::start();
    node.put(A, entries(0..20, 4000));
    node.log.group(A).save_vote(Bytes::from_static(b"vote"), ignored());
    node.log.group(A).set_applied(19);
    node.write();
    node.log.flush().unwrap();
    let before = node.store.fork();
    node.log.group(A).set_checkpoint_source(Arc::new(|| Some((14, Bytes::from_static(b"state")))));
    node.put(A, entries(20..22, 100));
    node.log.group(A).set_applied(21);
    node.log.group(A).trim(9, 1, ignored());
    node.write();
    node.log.flush().unwrap();
    // The segment with the trim is released.
    node.put(GroupId(9), entries(0..40, 4000));
    node.log.group(GroupId(9)).set_applied(39);
    node.log.flush().unwrap();
    // This trim has no checkpoint, so only the lost store has one.
    node.log.group(A).set_checkpoint_source(Arc::new(|| None));
    node.log.group(A).trim(12, 1, ignored());
    node.write();
    (node, before)
}

#[test]
fn a_group_whose_checkpoint_does_not_fit_what_is_left_of_its_log_begins_anew() {
    let (node, before) = trimmed_node();
    let mut node = Node { store: before, ..node }.restart();
    assert!(node.report.damaged.is_some());
    for _ in 0..3 {
        let state = node.log.group(A).state();
        assert_eq!((state.trimmed, state.last, state.checkpoint), (None, None, None), "nothing is taken for expired");
        assert_eq!(
            (state.vote, state.fence.is_up()),
            (Some(Bytes::from_static(b"vote")), true),
            "what was promised stays"
        );
        node = node.crash();
    }
    let (callback, installed) = crate::support::done();
    node.log.group(A).install(14, 1, Bytes::from_static(b"state"), callback);
    node.write();
    assert_eq!(installed.try_recv(), Ok(Ok(())));
    node.put(A, entries(15..20, 100));
    node.log.group(A).lift_fence();
    node.log.flush().unwrap();
    let node = node.crash();
    assert_eq!(node.report.damaged, None);
    assert_eq!(read_all(&node.log.group(A), 15, 1000), entries(15..20, 100));
    assert!(!node.log.group(A).state().fence.is_up());
}

#[test]
fn replaced_entries_do_not_return_behind_their_replacements_when_the_log_loses_its_end() {
    let node = Node::start();
    node.put(A, entries(0..10, 100));
    node.write();
    let before = node.disk.fork();
    node.log.group(A).truncate_after(4, ignored());
    node.put(A, entries_of_term(5..8, 2, 100));
    node.log.group(A).set_applied(7);
    node.log.flush().unwrap();
    let mut node = Node { disk: before, ..node }.restart();
    assert!(node.report.damaged.is_some());
    for _ in 0..2 {
        assert_eq!(read_all(&node.log.group(A), 0, 1000), [entries(0..5, 100), entries_of_term(5..8, 2, 100)].concat());
        node = node.crash();
    }
}
