//! A record store that refuses writes does not affect a node until its log is full.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use thalweg_storage::{Driver, Health, MemoryStore, NodeLog, RecordStore, StorageError};
use thalweg_wal::SimDisk;

use crate::support::{A, B, Node, done, entries, eventually, ignored, read_all, small_options};

#[test]
fn the_log_goes_on_while_the_store_refuses_and_everything_moves_once_it_takes_writes_again() {
    let node = Node::start();
    let (group, other) = (node.log.group(A), node.log.group(B));
    node.put(A, entries(0..30, 1000));
    node.put(B, entries(0..30, 1000));
    group.set_applied(29);
    other.set_applied(29);
    node.log.flush().unwrap();
    node.store.fail_writes("no such file");
    node.put(A, entries(30..60, 1000));
    group.set_applied(59);
    assert!(matches!(node.log.flush(), Err(StorageError::StoreRefuses { .. })));
    assert!(!node.log.run_mover_once(), "it is left alone for a while");
    assert_eq!(*node.log.health().borrow(), Health::Ok);
    assert!(node.log.store_refusal().borrow().as_ref().unwrap().contains("no such file"));
    // Entries that should be dropped meanwhile are dropped later.
    group.trim(9, 1, ignored());
    other.destroy(ignored());
    node.put(A, entries(60..90, 1000));
    group.set_applied(89);
    assert!(node.log.flush().is_err());
    assert_eq!(read_all(&group, 10, 5000), entries(10..90, 1000));

    node.store.heal();
    node.log.flush().unwrap();
    assert_eq!(*node.log.store_refusal().borrow(), None);
    assert_eq!(node.store.read(A, 10, 99, usize::MAX), Ok(entries(10..90, 1000)));
    assert_eq!(node.store.read(A, 9, 10, usize::MAX), Ok(Vec::new()));
    assert_eq!(node.store.read(B, 0, 99, usize::MAX), Ok(Vec::new()));
    let node = node.crash();
    assert_eq!((node.report.damaged.clone(), node.log.groups()), (None, vec![A]));
    assert_eq!(read_all(&node.log.group(A), 10, 5000), entries(10..90, 1000));
}

#[test]
fn a_repair_waits_until_the_store_takes_it() {
    let node = Node::with(thalweg_storage::Options { cache_bytes: 0, ..small_options() });
    node.put(A, entries(0..10, 1000));
    let group = node.log.group(A);
    group.set_applied(9);
    node.log.flush().unwrap();
    assert!(node.store.corrupt(A, 4) && node.store.corrupt(A, 5));
    node.store.fail_writes("no more");
    let answers = [4, 5].map(|index| {
        let (callback, answer) = done();
        group.repair(entries(index..index + 1, 1000).remove(0), callback);
        answer
    });
    assert!(node.log.flush().is_err());
    assert!(answers.iter().all(|answer| answer.try_recv().is_err()));
    node.store.heal();
    node.log.flush().unwrap();
    assert!(answers.iter().all(|answer| answer.try_recv() == Ok(Ok(()))));
    assert_eq!(read_all(&group, 0, 5000), entries(0..10, 1000));
}

#[test]
fn records_are_refused_as_on_a_full_disk_when_the_log_is_full_and_votes_go_on() {
    let node = Node::start();
    let group = node.log.group(A);
    node.store.fail_writes("no more");
    let mut next = 0;
    while group.takes_records() {
        node.put(A, entries(next..next + 10, 4000));
        next += 10;
        group.set_applied(next - 1);
        let _ = node.log.flush().is_err();
    }
    node.log.tick_writer();
    assert!(matches!(&*node.log.health().borrow(), Health::LogFull { reason } if reason.contains("no more")));
    let (callback, answer) = done();
    group.append(entries(next..next + 1, 4000), true, callback);
    let (callback, voted) = done();
    group.save_vote(Bytes::from_static(b"vote"), callback);
    node.write();
    assert!(matches!(answer.try_recv(), Ok(Err(StorageError::LogFull { .. }))));
    assert_eq!(voted.try_recv(), Ok(Ok(())));
    assert_eq!(read_all(&group, 0, 50_000), entries(0..next, 4000));
    node.store.heal();
    node.log.flush().unwrap();
    node.log.tick_writer();
    assert_eq!(*node.log.health().borrow(), Health::Ok);
    node.put(A, entries(next..next + 1, 4000));
}

#[test]
fn the_threads_of_a_log_outlive_a_store_that_refuses_and_heal_it() {
    let (disk, store) = (SimDisk::new(1), MemoryStore::new());
    let (log, _) = NodeLog::open(small_options(), Arc::new(disk), Arc::new(store.clone()), Driver::Threads).unwrap();
    let group = log.group(A);
    store.fail_writes("no more");
    for next in (0..100).step_by(10) {
        let (callback, answer) = done();
        group.append(entries(next..next + 10, 4000), true, callback);
        assert_eq!(answer.recv_timeout(Duration::from_secs(30)), Ok(Ok(())));
        group.set_applied(next + 9);
    }
    eventually(|| log.store_refusal().borrow().is_some());
    store.heal();
    eventually(|| log.store_refusal().borrow().is_none());
    log.close().unwrap();
    assert_eq!(store.read(A, 0, 200, usize::MAX), Ok(entries(0..100, 4000)));
}
