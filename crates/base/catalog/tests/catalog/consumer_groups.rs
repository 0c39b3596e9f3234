//! Definitions of consumer groups: creating them again, and moving them.

use thalweg_catalog::{Applied, Catalog, CatalogOperation, GroupStart, HandledRecords, Refusal};
use thalweg_types::{SequenceNumber, ShardId, UnixMillis};

use super::support::{ask, at_hour, cluster_with_stream, name};

fn create(catalog: &mut Catalog, start: GroupStart) -> thalweg_catalog::Outcome {
    let handled = HandledRecords::new();
    let operation =
        CatalogOperation::CreateGroup { stream: name("s"), group: "billing".into(), start, handled, filter: None };
    ask(catalog, operation, at_hour(1))
}

fn seek(catalog: &mut Catalog, start: GroupStart) {
    let handled = HandledRecords::new();
    let operation = CatalogOperation::SeekGroup { stream: name("s"), group: "billing".into(), start, handled };
    ask(catalog, operation, at_hour(2)).unwrap();
}

/// Programs create their group at each start.
#[test]
fn a_group_that_was_moved_can_be_created_again_with_its_first_start() {
    let mut catalog = cluster_with_stream(1);
    create(&mut catalog, GroupStart::TrimHorizon).unwrap();
    seek(&mut catalog, GroupStart::Latest);
    seek(&mut catalog, GroupStart::At(at_hour(2)));
    let moved = catalog.stream(&name("s")).unwrap().groups["billing"].clone();
    assert_eq!(create(&mut catalog, GroupStart::TrimHorizon), Ok(Applied::Unchanged));
    assert_eq!(create(&mut catalog, GroupStart::At(at_hour(2))), Ok(Applied::Unchanged));
    assert!(matches!(create(&mut catalog, GroupStart::Latest), Err(Refusal::GroupExists { .. })));
    assert_eq!(catalog.stream(&name("s")).unwrap().groups["billing"], moved, "it stays where it was moved");
}

/// Workers create their group without a filter.
#[test]
fn a_group_keeps_its_filter_through_moves_and_refuses_another() {
    let mut catalog = cluster_with_stream(1);
    let filtered = |filter: &str| CatalogOperation::CreateGroup {
        stream: name("s"),
        group: "billing".into(),
        start: GroupStart::TrimHorizon,
        handled: HandledRecords::new(),
        filter: Some(filter.to_owned()),
    };
    ask(&mut catalog, filtered("a = 1"), at_hour(1)).unwrap();
    seek(&mut catalog, GroupStart::Latest);
    assert_eq!(create(&mut catalog, GroupStart::TrimHorizon), Ok(Applied::Unchanged));
    assert!(matches!(ask(&mut catalog, filtered("a = 2"), at_hour(3)), Err(Refusal::GroupFilter { .. })));
    assert_eq!(catalog.stream(&name("s")).unwrap().groups["billing"].filter.as_deref(), Some("a = 1"));
}

#[test]
fn a_move_in_one_shard_leaves_the_positions_in_the_others_and_a_common_one_ends_it() {
    let mut catalog = cluster_with_stream(2);
    create(&mut catalog, GroupStart::TrimHorizon).unwrap();
    let created = catalog.revision();
    let after = SequenceNumber::new(UnixMillis(1_000), ShardId(1), 7, 0, UnixMillis(1_000));
    let seek_in = |shard| CatalogOperation::SeekGroupShard { stream: name("s"), group: "billing".into(), shard, after };
    ask(&mut catalog, seek_in(ShardId(1)), at_hour(2)).unwrap();
    let group = |catalog: &Catalog| catalog.stream(&name("s")).unwrap().groups["billing"].clone();
    let moved = group(&catalog);
    assert_eq!((moved.generation_in(ShardId(0)), moved.starts_after(ShardId(0))), (created, None));
    assert_eq!((moved.generation_in(ShardId(1)), moved.starts_after(ShardId(1))), (catalog.revision(), Some(after)));
    assert!(matches!(ask(&mut catalog, seek_in(ShardId(9)), at_hour(2)), Err(Refusal::ShardUnknown { .. })));
    seek(&mut catalog, GroupStart::TrimHorizon);
    let everywhere = group(&catalog);
    assert_eq!((everywhere.generation_in(ShardId(1)), everywhere.starts_after(ShardId(1))), (catalog.revision(), None));
}
