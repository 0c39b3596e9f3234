//! Topics: shards have whole partitions, and count on from their parents.

use proptest::prelude::*;
use thalweg_catalog::{
    Applied, Catalog, CatalogOperation, Command, FeatureLevel, GroupStart, NewStream, Refusal, Rules, Step,
    StreamDefinition, StreamSettings, TopicOrigin, create, reshard,
};
use thalweg_types::{Partition, Partitions, ShardId};

use crate::support::*;

fn topic(partitions: u32, shards: u32) -> NewStream {
    let settings = Box::new(StreamSettings { partitions: Some(Partitions(partitions)), ..StreamSettings::default() });
    NewStream { settings, ..NewStream::named(name("s"), shards) }
}

fn cluster_with_topic(partitions: u32, shards: u32) -> Catalog {
    let mut catalog = cluster(&["a", "b", "c"]);
    create_stream(&mut catalog, topic(partitions, shards), START);
    catalog
}

/// The offsets at which the shards of a partition begin, from the open one back.
fn starts(catalog: &Catalog, partition: Partition) -> Vec<u64> {
    let (stream, partitions) = (stream(catalog), stream(catalog).settings.partitions.unwrap());
    stream.shards_of_partition(partition).map(|shard| shard.inherited_offset(partitions, partition)).collect()
}

#[test]
fn children_open_only_with_the_ends_of_their_parents() {
    let catalog = &mut cluster_with_topic(4, 1);
    catalog.apply(&plan(catalog, split(0), START)).unwrap();
    let running = catalog.reshards().next().unwrap().id;
    catalog.apply(&Command::SealParents { reshard: running }).unwrap();
    let (mut observed, parent) = (all_ready(catalog), shard(catalog, 0).group);
    observed.get_mut(&parent).unwrap().end_offsets.clear();
    assert_eq!(
        reshard::next_step(catalog, catalog.reshard(running).unwrap(), &observed, START),
        Step::Wait(vec![parent])
    );
    finish_reshards(catalog, START);
    reshard_now(catalog, split(2), at_hour(1));
    reshard_now(catalog, merge(1, 3), at_hour(2));
    assert_eq!(
        [starts(catalog, 1), starts(catalog, 2), starts(catalog, 3)],
        [vec![4, 2, 0], vec![9, 6, 3, 0], vec![8, 4, 0]]
    );
    assert_eq!(Catalog::decode(&catalog.encode()).unwrap(), *catalog);
}

#[test]
fn a_restored_topic_keeps_its_origin_only_under_its_name_and_once_all_nodes_know_origins() {
    let upgraded = |mut catalog: Catalog| {
        catalog.apply(&Command::RaiseFeatureLevel { to: FeatureLevel::TOPIC_IDS }).unwrap();
        catalog
    };
    let original = cluster_with_topic(2, 1);
    assert_eq!(original.saved_origin_of(stream(&original)), None);
    let original = upgraded(original);
    let origin = original.saved_origin_of(stream(&original)).unwrap();
    let origin = TopicOrigin { cluster: "elsewhere".to_owned(), ..origin };
    let definition = StreamDefinition { origin: Some(origin.clone()), ..StreamDefinition::of(stream(&original)) };
    let found = |mut catalog: Catalog, restored_as: &str| {
        let definition = Box::new(StreamDefinition { name: name(restored_as), ..definition.clone() });
        // The restored topic cannot keep its stream id.
        create_stream(&mut catalog, NewStream::named(name("other"), 1), START);
        ask(&mut catalog, CatalogOperation::RestoreStream { definition, source: "b".to_owned() }, START).unwrap();
        assert_eq!(Catalog::decode(&catalog.encode()).unwrap(), catalog);
        let mut candidates = catalog.streams_created_as(origin.stream);
        candidates.find(|it| catalog.origin_of(it) == ("elsewhere", origin.stream)).map(|it| it.name.clone())
    };
    assert_eq!(found(upgraded(cluster(&["a", "b", "c"])), "s"), Some(name("s")));
    assert_eq!(found(upgraded(cluster(&["a", "b", "c"])), "copy"), None);
    assert_eq!(found(cluster(&["a", "b", "c"]), "s"), None);
}

#[test]
fn a_restored_topic_keeps_its_offsets_and_gives_new_ones_above_a_floor_that_its_children_keep() {
    let original = &mut cluster_with_topic(2, 1);
    reshard_now(original, split(0), START);
    let (definition, catalog) = (StreamDefinition::of(stream(original)), &mut cluster(&["a", "b", "c"]));
    let end = CatalogOperation::EndLoading { stream: name("s"), id: definition.id, offset_gap: None };
    ask(
        catalog,
        CatalogOperation::RestoreStream { definition: Box::new(definition), source: "b".to_owned() },
        at_hour(9),
    )
    .unwrap();
    ask(catalog, end, at_hour(10)).unwrap();
    while let Some(Step::Propose(command)) = create::next_step(stream(catalog), &all_ready(catalog)) {
        assert_eq!(catalog.apply(&command), Ok(Applied::Changed));
    }
    assert_eq!(starts(catalog, 1), [4, 2, 0]);
    let child = reshard_now(catalog, merge(1_000_000, 1_000_001), at_hour(11))[0];
    assert_eq!(shard(catalog, child.0).offsets.floor, at_hour(10).secs() << 22);
}

#[test]
fn no_shard_has_less_than_a_partition() {
    let catalog = &mut cluster_with_topic(2, 2);
    let create = |wanted| CatalogOperation::CreateStream(NewStream { name: name("t"), ..wanted });
    let too_many = Err(Refusal::TopicShards { partitions: 2, shards: 3 });
    assert_eq!(ask(catalog, create(topic(2, 3)), START), too_many);
    assert_eq!(ask(catalog, create(topic(0, 1)), START), Err(Refusal::Partitions { given: 0 }));
    assert_eq!(
        catalog.apply(&Command::StartScaling { stream: name("s"), target: 3, rules: Rules::Free, now: START }),
        too_many
    );
    assert_eq!(catalog.apply(&plan(catalog, split(0), START)), Err(Refusal::OnePartition { shard: ShardId(0) }));
    let command = Command::CreateStream { wanted: topic(1, 1), placement: Vec::new(), now: START };
    assert_eq!(command.feature_level(), FeatureLevel::MANAGED_JOBS);
}

#[test]
fn a_group_has_members_of_one_protocol() {
    let catalog = &mut cluster_with_topic(1, 1);
    let of_kafka =
        |group: &str| CatalogOperation::CreateKafkaGroup { stream: name("s"), creator: None, group: group.to_owned() };
    let own = |group: &str| CatalogOperation::CreateGroup {
        stream: name("s"),
        group: group.to_owned(),
        start: GroupStart::Latest,
        handled: Default::default(),
        filter: None,
    };
    let outcomes = [of_kafka("a"), of_kafka("a"), own("a"), own("b"), of_kafka("b")].map(|it| ask(catalog, it, START));
    let mixed = |group: &str| Err(Refusal::GroupProtocol { stream: name("s"), group: group.to_owned() });
    assert_eq!(outcomes, [Ok(Applied::Changed), Ok(Applied::Unchanged), mixed("a"), Ok(Applied::Changed), mixed("b")]);
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(32))]

    #[test]
    fn scalings_end_at_borders_of_partitions(partitions in 1u32..24, targets in prop::collection::vec(1u32..24, 1..4)) {
        let catalog = &mut cluster_with_topic(partitions, 1);
        for target in targets.into_iter().map(|target| target.min(partitions)) {
            catalog.apply(&Command::StartScaling { stream: name("s"), target, rules: Rules::Free, now: START }).unwrap();
            finish_scaling(catalog, 3, START);
            prop_assert!(stream(catalog).open_shards().map(|shard| shard.range).eq(Partitions(partitions).tile(target)));
        }
        for partition in 0..partitions as Partition {
            let starts = starts(catalog, partition);
            prop_assert!(starts.into_iter().rev().zip(0..).all(|(start, nth)| start == nth * u64::from(partition + 1)));
        }
    }
}
