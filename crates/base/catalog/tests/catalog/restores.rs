//! Restoring a stream from its definition: nothing is shown before all records are there, and shards keep their places.

use thalweg_catalog::{
    Applied, Catalog, CatalogOperation, Command, ConsumerGroup, FeatureLevel, GroupStart, HandledRecords, JobChange,
    JobKind, Refusal, ShardDefinition, ShardState, Step, StreamDefinition, StreamStatus, create, desired_replicas,
};
use thalweg_types::{NodeId, ShardId, StreamId};

use crate::support::*;

/// A stream whose first shard was split, and whose definition knows that.
fn definition() -> StreamDefinition {
    let mut catalog = cluster_with_stream(2);
    ask(&mut catalog, register("audit"), at_hour(1)).unwrap();
    reshard_now(&mut catalog, split(0), at_hour(1));
    StreamDefinition::of(stream(&catalog))
}

fn register(consumer: &str) -> CatalogOperation {
    CatalogOperation::RegisterConsumer { stream: name("s"), consumer: consumer.to_owned(), tags: Default::default() }
}

fn begin(catalog: &mut Catalog, definition: &StreamDefinition, source: &str) -> Result<Applied, Refusal> {
    let restore =
        CatalogOperation::RestoreStream { definition: Box::new(definition.clone()), source: source.to_owned() };
    ask(catalog, restore, at_hour(9))
}

#[test]
fn a_restored_stream_opens_with_its_shards_closed_and_a_successor_for_each_open_one() {
    let (definition, mut catalog) = (definition(), cluster(&["a", "b", "c"]));
    let decoded = StreamDefinition::decode(&definition.encode()).unwrap();
    assert_eq!(decoded, definition);
    assert_eq!(begin(&mut catalog, &definition, "b1"), Ok(Applied::StreamCreated { id: definition.id }));
    assert_eq!(begin(&mut catalog, &definition, "b1"), Ok(Applied::Unchanged), "an interrupted restore continues");
    assert!(matches!(begin(&mut catalog, &definition, "b2"), Err(Refusal::StreamExists { .. })));
    catalog.check().unwrap();
    assert_eq!(Catalog::decode(&catalog.encode()).unwrap(), catalog);
    let loading: Vec<_> = (1..=3).flat_map(|node| desired_replicas(&catalog, NodeId(node))).collect();
    assert_eq!(loading.len(), 4, "one replica a shard");
    assert!(loading.iter().all(|spec| spec.loading && !spec.bootstrap && !spec.writable));
    assert!(stream(&catalog).shards.iter().all(|shard| !shard.is_visible()));
    assert_eq!(create::next_step(stream(&catalog), &all_ready(&catalog)), None, "it does not open by itself");

    let end = CatalogOperation::EndLoading { stream: name("s"), id: definition.id, offset_gap: None };
    assert_eq!(ask(&mut catalog, end.clone(), at_hour(10)), Ok(Applied::Changed));
    assert_eq!(ask(&mut catalog, end, at_hour(10)), Ok(Applied::Unchanged));
    catalog.check().unwrap();
    let mut observed = all_ready(&catalog);
    let unsealed = shard(&catalog, 1).group;
    observed.get_mut(&unsealed).unwrap().sealed_at = None;
    assert_eq!(create::next_step(stream(&catalog), &observed), Some(Step::Wait(vec![unsealed])), "records are missing");
    let Some(Step::Propose(opened)) = create::next_step(stream(&catalog), &all_ready(&catalog)) else { panic!() };
    catalog.apply(&opened).unwrap();
    catalog.check().unwrap();

    let restored = stream(&catalog);
    assert_eq!((restored.status, restored.consumers.len()), (StreamStatus::Active, 1));
    assert!(tiles(restored.open_shards()));
    for ShardDefinition { id, range, parents, created_at, closed, .. } in &definition.shards {
        let shard = shard(&catalog, id.0);
        assert_eq!((shard.range, &shard.parents, shard.created_at), (*range, parents, *created_at));
        let ShardState::Closed { ending, .. } = shard.state else { panic!("{id} takes records") };
        assert_eq!(closed.is_some_and(|closed| closed.ending == ending), closed.is_some());
        assert!(restored.children_of(*id).iter().all(|child| child.starting() > ending));
    }
    let successors: Vec<(ShardId, ShardId)> =
        restored.open_shards().map(|shard| (shard.parent().unwrap(), shard.id)).collect();
    let expected = [(2, 1_000_000), (3, 1_000_001), (1, 1_000_002)];
    assert_eq!(successors, expected.map(|(parent, child)| (ShardId(parent), ShardId(child))));
    assert!(restored.open_shards().all(|shard| shard.replicas.len() == 3));
}

#[test]
fn a_restore_of_many_closed_shards_reserves_enough_and_little_more() {
    let mut old = cluster_with_stream(1);
    for round in 0..40 {
        let children = reshard_now(&mut old, split(3 * round), at_hour(1));
        reshard_now(&mut old, merge(children[0].0, children[1].0), at_hour(1));
    }
    let definition = Box::new(StreamDefinition::of(stream(&old)));
    let end = CatalogOperation::EndLoading { stream: name("s"), id: definition.id, offset_gap: None };
    let placement = vec![ids(&[1]); definition.shards.len()];
    let restore = Command::RestoreStream { definition, source: "b1".to_owned(), placement };
    let mut catalog = cluster(&["a", "b", "c"]);
    let reserved = catalog.bytes() + restore.bytes_added_max(&catalog);
    catalog.apply(&restore).unwrap();
    let mut upgraded = catalog.clone();
    upgraded.apply(&Command::RaiseFeatureLevel { to: thalweg_catalog::FeatureLevel::AGEING }).unwrap();
    assert_eq!(thalweg_catalog::capacity::replicas_counted(&upgraded, NodeId(1)), 1 + 120 / 4);
    ask(&mut catalog, end, at_hour(2)).unwrap();
    assert!(catalog.bytes() <= reserved, "{} of {reserved}", catalog.bytes());
    assert!(reserved < old.bytes() * 4 / 3, "{reserved} for {}", old.bytes());
}

#[test]
fn consumer_groups_return_in_a_new_generation_when_all_records_are_there() {
    let mut old = cluster_with_stream(1);
    let create = |group: &str| CatalogOperation::CreateGroup {
        filter: None,
        stream: name("s"),
        group: group.to_owned(),
        start: GroupStart::At(at_hour(2)),
        handled: HandledRecords::new(),
    };
    ask(&mut old, create("billing"), at_hour(3)).unwrap();
    let definition = StreamDefinition::of(stream(&old));
    let mut catalog = cluster(&["a"]);
    begin(&mut catalog, &definition, "b1").unwrap();
    let generation = catalog.revision();
    assert!(stream(&catalog).groups.is_empty(), "no worker may read yet");
    ask(
        &mut catalog,
        CatalogOperation::EndLoading { stream: name("s"), id: definition.id, offset_gap: None },
        at_hour(10),
    )
    .unwrap();
    let restored = &stream(&catalog).groups["billing"];
    assert_eq!(*restored, ConsumerGroup { generation, ..definition.groups[0].clone() });
}

#[test]
fn new_shards_have_no_id_that_the_old_cluster_has_given_since_the_backup() {
    let mut old = cluster_with_stream(2);
    let definition = StreamDefinition::of(stream(&old));
    reshard_now(&mut old, split(0), at_hour(2));
    let mut restored = cluster(&["a"]);
    begin(&mut restored, &definition, "b1").unwrap();
    ask(
        &mut restored,
        CatalogOperation::EndLoading { stream: name("s"), id: definition.id, offset_gap: None },
        at_hour(10),
    )
    .unwrap();
    let successors = || stream(&restored).shards.iter().filter(|shard| !shard.parents.is_empty());
    assert_eq!(successors().count(), 2);
    assert!(successors().all(|shard| stream(&old).shards.get(shard.id).is_none()), "a checkpoint would skip records");
}

#[test]
fn a_definition_without_consumer_groups_is_that_of_earlier_versions() {
    let encoded = String::from_utf8(definition().encode()).unwrap();
    assert!(!encoded.contains("groups"), "{encoded}");
    assert_eq!(StreamDefinition::decode(encoded.as_bytes()).unwrap(), definition());
}

#[test]
fn a_restore_can_be_given_up_and_takes_no_id_that_is_in_use() {
    let (definition, mut catalog) = (definition(), cluster_with_stream(1));
    let copy = StreamDefinition { name: name("copy"), ..definition };
    assert_eq!(begin(&mut catalog, &copy, "b1"), Ok(Applied::StreamCreated { id: StreamId(2) }));
    ask(&mut catalog, CatalogOperation::DeleteStream { stream: name("copy"), with_consumers: false }, at_hour(9))
        .unwrap();
    catalog.check().unwrap();
}

#[test]
fn a_damaged_definition_is_refused_with_the_reason() {
    let good = definition();
    let refused = |change: &dyn Fn(&mut StreamDefinition)| {
        let mut bad = good.clone();
        change(&mut bad);
        begin(&mut cluster(&["a"]), &bad, "b").unwrap_err().to_string()
    };
    assert!(refused(&|bad| bad.shards.truncate(3)).contains("hash space"));
    assert!(refused(&|bad| bad.shards[0].closed = None).contains("an open shard has children"));
    assert!(refused(&|bad| bad.shards[1].id = ShardId(0)).contains("ids are duplicated"));
    assert!(refused(&|bad| bad.shards[2].created_at.0 += 1).contains("not a whole second"));
    let group = ConsumerGroup {
        name: "b/c".to_owned(),
        generation: 1,
        start: GroupStart::Latest,
        since: None,
        created_at: at_hour(1),
        first_start: None,
        shard_starts: Default::default(),
        filter: None,
        job: None,
        is_kafka: false,
        creator: None,
        moved_at: None,
    };
    assert!(refused(&|bad| bad.groups = vec![group.clone()]).contains("b/c"));
    assert!(refused(&|bad| bad.groups = vec![group.clone(); 101]).contains("too many consumer groups"));
    assert!(refused(&|bad| bad.retention_hours = 3).contains("retention of 3 hours is too short"));
}

#[test]
fn a_restored_group_lacks_the_time_of_its_move_because_older_nodes_would_drop_it() {
    let mut source = cluster_with_stream(1);
    let creation = CatalogOperation::CreateKafkaGroup { stream: name("s"), group: "g".to_owned(), creator: None };
    ask(&mut source, creation, at_hour(1)).unwrap();
    let mut definition = StreamDefinition::of(stream(&source));
    definition.groups[0].moved_at = Some(at_hour(2));
    let mut catalog = cluster(&["a", "b", "c"]);
    begin(&mut catalog, &definition, "b1").unwrap();
    assert_eq!(stream(&catalog).loading.as_ref().unwrap().groups["g"].moved_at, None);
}

#[test]
fn a_job_learns_only_from_its_newest_state_and_a_backup_has_that() {
    let mut catalog = cluster_with_stream(1);
    let mut change = |change: &str| {
        let change = serde_json::from_str(change).unwrap();
        let operation = CatalogOperation::ChangeJob { stream: name("s"), group: "deliver:a".to_owned(), change };
        ask(&mut catalog, operation, at_hour(1)).unwrap();
    };
    change(r#"{"Create":{"kind":"deliver","definition":"{}","start":"Latest","handled":{}}}"#);
    for (version, text) in [(1, "first"), (2, "second"), (2, "stale"), (4, "ahead")] {
        change(&format!(r#"{{"Learn":{{"version":{version},"text":"{text}"}}}}"#));
    }
    let saved = stream(&catalog).saved_jobs().remove(0).group.job.unwrap();
    assert_eq!((saved.version, saved.learned.as_ref().unwrap().text.as_str()), (1, "second"));
}

#[test]
fn jobs_return_paused_in_generations_of_their_own_and_keep_their_names_meanwhile() {
    let create = |queue: &str| {
        let change =
            format!(r#"{{"Create":{{"kind":"queue","definition":"{queue}","start":"Latest","handled":{{}}}}}}"#);
        let change: Box<JobChange> = serde_json::from_str(&change).unwrap();
        CatalogOperation::ChangeJob { stream: name("s"), group: JobKind::Queue.group_name(queue), change }
    };
    let mut old = cluster_with_stream(1);
    for queue in ["a", "b", "taken"] {
        ask(&mut old, create(queue), at_hour(1)).unwrap();
    }
    let groups = stream(&old).saved_jobs().into_iter().map(|job| job.group).collect();
    let definition = Box::new(StreamDefinition { name: name("copy"), groups, ..StreamDefinition::of(stream(&old)) });

    let mut catalog = cluster_with_stream(1);
    ask(&mut catalog, create("taken"), at_hour(2)).unwrap();
    let before = catalog.revision();
    let restore = CatalogOperation::RestoreStream { definition, source: "b1".to_owned() };
    let restore = restore.command(&catalog, at_hour(3), 7).unwrap();
    assert_eq!(restore.feature_level(), FeatureLevel::MANAGED_JOBS);
    let Ok(Applied::StreamCreated { id }) = catalog.apply(&restore) else { panic!() };
    let after = catalog.revision();
    assert!(matches!(ask(&mut catalog, create("a"), at_hour(3)), Err(Refusal::JobExists { .. })));
    ask(&mut catalog, CatalogOperation::EndLoading { stream: name("copy"), id, offset_gap: None }, at_hour(4)).unwrap();

    let restored: Vec<_> = catalog.stream(&name("copy")).unwrap().queues().collect();
    let [a, b] = restored[..] else { panic!("{restored:?}") };
    assert!(a.has_partial_counts(), "a backup has no counts");
    assert!(before < a.generation && a.generation < b.generation && b.generation <= after);
    assert!(restored.iter().all(|queue| queue.job.as_ref().unwrap().is_paused));
}
