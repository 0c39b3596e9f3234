//! The closed shards of a compacted topic stay until the open shards have released them.

use thalweg_catalog::{Applied, Catalog, CatalogOperation, NewStream, StreamDefinition, StreamSettings};
use thalweg_types::limits::RETENTION_HOURS_UNLIMITED;
use thalweg_types::{Partitions, ShardId, UnixMillis};

use crate::support::*;

fn split_topic(policy: &str) -> Catalog {
    let mut settings = Box::new(StreamSettings { partitions: Some(Partitions(4)), ..StreamSettings::default() });
    settings.kafka.values.insert("cleanup.policy".to_owned(), policy.to_owned());
    let topic = NewStream { settings, retention_hours: RETENTION_HOURS_UNLIMITED, ..NewStream::named(name("s"), 1) };
    let mut catalog = cluster(&["a", "b", "c"]);
    create_stream(&mut catalog, topic, START);
    reshard_now(&mut catalog, split(0), at_hour(1));
    catalog
}

fn release(catalog: &mut Catalog, shard: u32) -> Applied {
    let release =
        CatalogOperation::ReleaseAncestors { stream: name("s"), id: stream(catalog).id, shard: ShardId(shard) };
    let applied = ask(catalog, release, at_hour(9)).unwrap();
    catalog.check().unwrap();
    applied
}

fn shards(catalog: &Catalog) -> Vec<u32> {
    stream(catalog).shards.iter().map(|shard| shard.id.0).collect()
}

#[test]
fn ancestors_are_deleted_when_all_open_descendants_have_released_them() {
    let catalog = &mut split_topic("compact");
    reshard_now(catalog, split(2), at_hour(2));
    assert_eq!(stream(catalog).expired_shards(at_hour(1_000_000)), []);
    release(catalog, 3);
    release(catalog, 4);
    assert_eq!(shards(catalog), [0, 1, 2, 3, 4], "shard 2 links shard 0 to its children");
    assert_eq!(Catalog::decode(&catalog.encode()).unwrap(), *catalog);
    release(catalog, 1);
    assert_eq!(shards(catalog), [1, 3, 4]);
    assert_eq!(stream(catalog).trimmed_until, UnixMillis(0), "no record has expired");
    assert_eq!(release(catalog, 1), Applied::Unchanged);
}

#[test]
fn a_release_passes_neither_to_children_nor_into_a_backup() {
    let catalog = &mut split_topic("compact");
    release(catalog, 1);
    assert!(StreamDefinition::of(stream(catalog)).shards.iter().all(|shard| !shard.offsets.has_released_ancestors));
    reshard_now(catalog, split(1), at_hour(2));
    release(catalog, 2);
    release(catalog, 3);
    assert_eq!(shards(catalog), [0, 1, 2, 3, 4]);
    release(catalog, 4);
    assert_eq!(shards(catalog), [2, 3, 4]);
}

#[test]
fn only_an_open_shard_of_a_compacted_topic_releases_its_ancestors() {
    assert_eq!(release(&mut split_topic("delete"), 1), Applied::Unchanged);
    let catalog = &mut split_topic("compact");
    reshard_now(catalog, merge(1, 2), at_hour(2));
    assert_eq!([release(catalog, 1), release(catalog, 2)], [Applied::Unchanged, Applied::Unchanged]);
}
