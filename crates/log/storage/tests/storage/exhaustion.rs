//! The log of a process without file descriptors or memory waits, and continues when there are some.

use std::sync::Arc;
use std::sync::mpsc::{TryRecvError, channel};
use std::time::Duration;

use bytes::Bytes;
use thalweg_storage::{Done, Driver, Health, MemoryStore, NodeLog, StorageError};
use thalweg_wal::SimDisk;

use crate::support::{A, B, Node, done, entries, ignored, read_all, small_options};

#[test]
fn a_node_without_descriptors_answers_late_in_order_and_loses_nothing() {
    for opens in 0..3 {
        let node = Node::start();
        let (group, other) = (node.log.group(A), node.log.group(B));
        let (sender, answers) = channel();
        let tell = |number: u32| -> Done {
            let sender = sender.clone();
            Box::new(move |result| sender.send((number, result)).unwrap())
        };
        node.disk.set_opens_left(Some(opens));
        // One append that fits, one that needs several segments, and others after them.
        group.append(entries(0..5, 1000), true, tell(0));
        group.append(entries(5..45, 10_000), true, tell(1));
        other.save_vote(Bytes::from_static(b"vote"), tell(2));
        // This append does not continue the log, so it is refused, but only when its turn comes.
        group.append(entries(99..100, 10), true, tell(3));
        node.write();
        node.write();
        assert_eq!(answers.try_recv(), Ok((0, Ok(()))));
        assert_eq!(answers.try_recv(), Err(TryRecvError::Empty));
        assert_eq!(*node.log.health().borrow(), Health::Ok);
        assert_eq!(read_all(&group, 0, 50_000).len(), 45, "what waits is in memory");
        node.disk.set_opens_left(None);
        node.write();
        let refused = StorageError::NotContiguous { group: A, expected: 45, found: 99 };
        assert_eq!(answers.try_iter().collect::<Vec<_>>(), [(1, Ok(())), (2, Ok(())), (3, Err(refused))]);
        let node = node.crash();
        assert_eq!(node.report.damaged, None);
        let written: Vec<_> = entries(0..5, 1000).into_iter().chain(entries(5..45, 10_000)).collect();
        assert_eq!(read_all(&node.log.group(A), 0, 50_000), written);
        assert_eq!(node.log.group(B).state().vote, Some(Bytes::from_static(b"vote")));
    }
}

#[test]
fn the_writers_thread_waits_for_descriptors_and_goes_on_by_itself() {
    let (disk, store) = (SimDisk::new(1), Arc::new(MemoryStore::new()));
    let (log, _) = NodeLog::open(small_options(), Arc::new(disk.clone()), store, Driver::Threads).unwrap();
    disk.set_opens_left(Some(0));
    disk.lack_memory_during_next_write();
    let (callback, answer) = done();
    log.group(A).append(entries(0..20, 10_000), true, callback);
    assert!(answer.recv_timeout(Duration::from_millis(300)).is_err());
    disk.set_opens_left(None);
    assert_eq!(answer.recv_timeout(Duration::from_secs(30)), Ok(Ok(())));
    log.close().unwrap();
}

#[test]
fn a_log_that_is_closed_while_it_waits_says_that_the_rest_is_unknown() {
    let node = Node::start();
    node.put(A, entries(0..5, 1000));
    node.disk.set_opens_left(Some(0));
    let (callback, answer) = done();
    node.log.group(A).append(entries(5..25, 10_000), true, callback);
    node.write();
    assert!(node.log.close().is_err());
    assert!(matches!(answer.try_recv(), Ok(Err(StorageError::Failed { .. }))));
    node.disk.set_opens_left(None);
    let node = node.crash();
    assert_eq!(node.report.damaged, None);
    assert_eq!(read_all(&node.log.group(A), 0, 50_000)[..5], entries(0..5, 1000));
    node.log.group(A).save_vote(Bytes::from_static(b"vote"), ignored());
    node.write();
}
