//! Nodes receive the changes of a catalog, and not the whole catalog.

use thalweg_catalog::{Catalog, CatalogOperation, Changes, ChangesError, Command, NewStream, desired_changes};
use thalweg_types::NodeId;

use crate::support::{START, ask, cluster, create_stream, name, reshard_now, split};

/// A cluster with the stream `s` and `others` further streams of so many shards.
fn crowded(others: usize, shards: u32) -> Catalog {
    let mut catalog = cluster(&["a", "b", "c"]);
    create_stream(&mut catalog, NewStream::named(name("s"), 2), START);
    for other in 0..others {
        create_stream(&mut catalog, NewStream::named(name(&format!("other-{other:05}")), shards), START);
    }
    catalog
}

fn after(catalog: &Catalog, change: impl FnOnce(&mut Catalog)) -> Catalog {
    let mut next = catalog.clone();
    change(&mut next);
    next
}

#[test]
fn what_travels_for_a_change_does_not_depend_on_the_other_streams() {
    let create = |catalog: &mut Catalog| create_stream(catalog, NewStream::named(name("t"), 1), START);
    let retag =
        |catalog: &mut Catalog| drop(ask(catalog, CatalogOperation::SetShardLimit { shards: 30_000 }, START).unwrap());
    let reshard = |catalog: &mut Catalog| drop(reshard_now(catalog, split(0), START));
    let (few, many) = (crowded(10, 10), crowded(100, 100));
    for change in [&create as &dyn Fn(&mut Catalog), &retag, &reshard] {
        let bytes = |catalog: &Catalog| after(catalog, change).changes_since(catalog).encode().len();
        let (among_few, among_many) = (bytes(&few), bytes(&many));
        // The difference is due to numbers with more digits.
        assert!(among_many <= among_few + 64, "{among_many} bytes among 10,000 shards, {among_few} among 100");
        assert!(among_many < 8_192, "{among_many} bytes");
    }
}

#[test]
fn a_new_stream_touches_its_own_replicas_however_many_others_there_are() {
    for others in [10, 100] {
        let before = crowded(others, others as u32);
        let next = after(&before, |catalog| create_stream(catalog, NewStream::named(name("t"), 1), START));
        assert_eq!(next.streams_changed_since(&before), [name("t")]);
        for node in 1..=3 {
            let replicas = desired_changes(&before, &next, NodeId(node));
            assert_eq!(replicas.values().map(|spec| spec.clone().unwrap().stream).collect::<Vec<_>>(), [name("t")]);
        }
    }
}

#[test]
fn a_change_of_one_shard_brings_no_other_shard_of_its_stream() {
    let changed = |shards: u32| {
        let mut catalog = cluster(&["a", "b", "c"]);
        create_stream(&mut catalog, NewStream::named(name("s"), shards), START);
        let next = after(&catalog, |catalog| drop(reshard_now(catalog, split(1), START)));
        next.changes_since(&catalog).encode().len()
    };
    // The split makes it 10,000 shards, which is the most that a stream may have.
    let (of_few, of_many) = (changed(100), changed(9_999));
    assert!(of_many <= of_few + 64, "{of_many} bytes among 10,000 shards, {of_few} among 100");
}

#[test]
fn changes_fit_the_revision_before_them_and_no_other() {
    let old = crowded(1, 1);
    let newer = after(&old, |catalog| {
        drop(ask(catalog, CatalogOperation::DrainNode { node: NodeId(1), cancel: false }, START))
    });
    let newest = after(&newer, |catalog| reshard_now(catalog, split(0), START).clear());
    let changes = newest.changes_since(&newer);
    let gap = ChangesError::Gap { since: newer.revision(), revision: old.revision() };
    assert_eq!(old.with(changes.clone()), Err(gap));
    assert_eq!(newer.with(changes), Ok(newest));
}

#[test]
fn a_receiver_whose_catalog_differs_notices() {
    let same_revision = |shards| {
        after(&crowded(1, 1), |catalog| {
            catalog.apply(&Command::SetShardLimit { shards }).unwrap();
        })
    };
    let (sent, kept) = (same_revision(7_000), same_revision(7_000));
    assert_eq!(sent.digest(), kept.digest());
    let other = after(&crowded(1, 1), |catalog| {
        catalog.apply(&Command::DeleteStream { stream: name("other-00000"), with_consumers: false }).unwrap();
    });
    let newest = after(&sent, |catalog| drop(reshard_now(catalog, split(0), START)));
    let changes = Changes::decode(&newest.changes_since(&sent).encode()).unwrap();
    assert_eq!(other.with(changes.clone()), Err(ChangesError::Differs { revision: newest.revision() }));
    assert_eq!(kept.with(changes), Ok(newest));
}
