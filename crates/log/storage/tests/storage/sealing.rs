//! The controller's log contains secrets, which are sealed on the disk if the node has a key.

use std::sync::Arc;

use bytes::Bytes;
use thalweg_storage::{Options, ReadError, RecordStore, SealingKey, Unopened};
use thalweg_types::GroupId;

use crate::support::{A, Node, entries, read_all, small_options};

const SEALED: GroupId = GroupId::CONTROLLER;

fn sealed_with(secret: &str) -> Options {
    Options { cache_bytes: 0, sealing: Some(SealingKey::new(secret.as_bytes())).into(), ..small_options() }
}

#[test]
fn the_controllers_log_opens_with_its_key_only() {
    let node = Node::with(sealed_with("one"));
    node.put(A, entries(0..20, 100));
    node.put(SEALED, entries(0..20, 100));
    let group = node.log.group(SEALED);
    group.set_checkpoint_source(Arc::new(|| Some((10, Bytes::from_static(b"state at 10")))));
    group.set_applied(10);
    node.log.flush().unwrap();
    let mut node = node.crash();
    assert_eq!(read_all(&node.log.group(SEALED), 0, 1_000), entries(0..20, 100));
    assert_eq!(node.log.group(SEALED).checkpoint(), Ok(Some((10, Bytes::from_static(b"state at 10")))));
    assert_ne!(node.store.read(SEALED, 3, 4, 1).unwrap(), entries(3..4, 100), "the store has sealed bytes");

    node.options = sealed_with("two");
    let node = node.restart();
    let group = node.log.group(SEALED);
    for index in [3, 15] {
        assert_eq!(group.read(index, 20, 1), Err(ReadError::Corrupt { group: SEALED, index }));
    }
    assert_eq!(group.checkpoint(), Err(Unopened));
    assert_eq!(read_all(&node.log.group(A), 0, 1_000), entries(0..20, 100), "records are not sealed");
}

#[test]
fn a_log_that_was_written_before_its_node_had_a_key_stays_readable() {
    let mut node = Node::start();
    node.put(SEALED, entries(0..5, 100));
    node.options = sealed_with("one");
    let node = node.restart();
    node.put(SEALED, entries(5..10, 100));
    assert_eq!(read_all(&node.log.group(SEALED), 0, 1_000), entries(0..10, 100));
}

#[test]
fn a_log_that_gets_a_key_while_it_runs_seals_from_then_on() {
    let node = Node::with(Options { cache_bytes: 0, ..small_options() });
    let group = node.log.group(SEALED);
    group.set_checkpoint_source(Arc::new(|| Some((8, Bytes::from_static(b"state at 8")))));
    node.put(SEALED, entries(0..5, 100));
    node.options.sealing.begin(SealingKey::new(b"one"));
    node.put(SEALED, entries(5..10, 100));
    group.set_applied(8);
    node.log.flush().unwrap();
    let stored = |index| node.store.read(SEALED, index, index + 1, 1).unwrap();
    assert_eq!(stored(3), entries(3..4, 100));
    assert_ne!(stored(7), entries(7..8, 100), "the store has sealed bytes");
    let node = node.crash();
    assert_eq!(read_all(&node.log.group(SEALED), 0, 1_000), entries(0..10, 100));
    assert_eq!(node.log.group(SEALED).checkpoint(), Ok(Some((8, Bytes::from_static(b"state at 8")))));
}
