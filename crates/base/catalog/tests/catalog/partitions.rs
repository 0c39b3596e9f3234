//! Adding partitions to a topic, and converting a stream into a topic.

use proptest::prelude::*;
use thalweg_catalog::{
    Applied, Catalog, CatalogOperation, Command, FeatureLevel, NewStream, Outcome, Refusal, ReshardKind, Rules, Step,
    StreamDefinition, StreamSettings, StreamStatus, create, reshard, rollback, scale,
};
use thalweg_types::{HashKey, Partition, PartitionLayout, Partitions, ShardId};

use crate::history_ids::at_level;
use crate::recovery::recovered_on_node_3;
use crate::support::*;

fn empty_cluster() -> Catalog {
    at_level(cluster(&["a", "b", "c"]), FeatureLevel::OWNERSHIP)
}

fn cluster_with(partitions: Option<u32>, shards: u32) -> Catalog {
    let mut catalog = empty_cluster();
    let settings = Box::new(StreamSettings { partitions: partitions.map(Partitions), ..StreamSettings::default() });
    create_stream(&mut catalog, NewStream { settings, ..NewStream::named(name("s"), shards) }, START);
    catalog
}

fn request(count: u32) -> CatalogOperation {
    CatalogOperation::SetPartitions { stream: name("s"), partitions: Partitions(count) }
}

fn set(catalog: &mut Catalog, count: u32) -> Outcome {
    ask(catalog, request(count), START)
}

/// Applies one of the commands that a leader of the controller would propose. Returns whether there was one.
fn step(catalog: &mut Catalog, choice: usize) -> bool {
    let (observed, now) = (all_ready(catalog), at_hour(1));
    let steps = catalog.reshards().map(|running| reshard::next_step(catalog, running, &observed, now));
    let steps = steps.chain(create::next_step(stream(catalog), &observed));
    let mut due = Vec::from_iter(steps.filter_map(|step| match step {
        Step::Propose(command) => Some(command),
        Step::Wait(_) => None,
    }));
    due.extend(scale::next_commands(catalog, &name("s"), 3, 1, now));
    due.extend(rollback::next_commands(catalog, 1, now));
    let Some(command) = due.get(choice % due.len().max(1)) else { return false };
    let before = catalog.clone();
    assert_ne!(catalog.apply(command).unwrap(), Applied::Unchanged);
    catalog.check().unwrap();
    assert_eq!(before.with(catalog.changes_since(&before)).as_ref(), Ok(&*catalog));
    for shard in stream(catalog).shards.iter() {
        let old = stream(&before).shards.get(shard.id);
        assert!(old.is_none_or(|old| stream(&before).layout_of(old) == stream(catalog).layout_of(shard)));
    }
    true
}

fn finish(catalog: &mut Catalog) {
    while step(catalog, 0) {}
    assert_eq!(stream(catalog).status, StreamStatus::Active);
    assert_eq!(Catalog::decode(&catalog.encode()).unwrap(), *catalog);
}

/// Continues until one shard has the new partitions, and others do not.
fn replace_one_shard(catalog: &mut Catalog) {
    let has_new = |catalog: &Catalog| {
        let stream = stream(catalog);
        stream.open_shards().any(|shard| stream.layout_of(shard) == stream.pending_layout())
    };
    while !has_new(catalog) {
        assert!(step(catalog, 0));
    }
}

/// The offsets at which the shards of a partition begin, from the open one back. In these tests, each shard has one record
/// in partition 0, two in partition 1, and so on.
fn starts(catalog: &Catalog, partition: Partition) -> Vec<u64> {
    let (stream, partitions) = (stream(catalog), stream(catalog).settings.partitions.unwrap());
    stream.shards_of_partition(partition).map(|shard| shard.inherited_offset(partitions, partition)).collect()
}

/// The offset of the first record of each partition in its open shard.
fn first_offsets(catalog: &Catalog) -> Vec<u64> {
    let first = |partition| {
        let shard = stream(catalog).shards_of_partition(partition).next()?;
        let shard = stream(catalog).topic_shard(shard)?;
        Some(shard.inherited_offset(partition).max(shard.offset_floor(partition)))
    };
    (0..).map_while(first).collect()
}

fn restored(source: &Catalog, offset_gap: Option<u64>) -> Catalog {
    let mut catalog = empty_cluster();
    let definition = Box::new(StreamDefinition::decode(&StreamDefinition::of(stream(source)).encode()).unwrap());
    let id = definition.id;
    ask(&mut catalog, CatalogOperation::RestoreStream { definition, source: "b".to_owned() }, at_hour(2)).unwrap();
    ask(&mut catalog, CatalogOperation::EndLoading { stream: name("s"), id, offset_gap }, at_hour(2)).unwrap();
    finish(&mut catalog);
    catalog
}

#[test]
fn existing_partitions_count_on_and_new_ones_begin_at_zero() {
    let catalog = &mut cluster_with(Some(3), 3);
    set(catalog, 6).unwrap();
    replace_one_shard(catalog);
    assert_eq!(stream(catalog).settings.partitions, Some(Partitions(3)));
    assert_eq!(stream(catalog).shards_of_partition(3).count(), 0);
    finish(catalog);
    assert_eq!(stream(catalog).partition_layout(), Some(PartitionLayout { first: 3, count: 6 }));
    assert_eq!([starts(catalog, 0), starts(catalog, 2), starts(catalog, 5)], [vec![1, 0], vec![3, 0], vec![0]]);
}

#[test]
fn a_topic_with_one_shard_for_each_partition_spreads_over_the_nodes() {
    let shards_after = |partitions, shards, count| {
        let catalog = &mut cluster_with(partitions, shards);
        set(catalog, count).unwrap();
        finish(catalog);
        stream(catalog).shards.open_count()
    };
    assert_eq!([shards_after(Some(1), 1, 50), shards_after(Some(1), 1, 2), shards_after(Some(4), 4, 8)], [3, 2, 4]);
    assert_eq!([shards_after(Some(4), 1, 8), shards_after(None, 1, 8), shards_after(None, 4, 2)], [1, 1, 2]);
}

#[test]
fn a_conversion_moves_a_border_by_a_few_keys_without_creating_a_shard_of_a_few_keys() {
    // Rounding puts a third of the hash space and four twelfths of it one key apart.
    let catalog = &mut cluster_with(None, 3);
    set(catalog, 12).unwrap();
    finish(catalog);
    let stream = stream(catalog);
    assert!(stream.open_shards().map(|shard| shard.range).eq(Partitions(12).tile(3)));
    assert!(stream.shards.iter().all(|shard| shard.range.width_minus_one() > u128::MAX / 13));
    assert_eq!(stream.topic_shard(shard(catalog, 0)), None);
    assert!((0..12).all(|partition| starts(catalog, partition).last() == Some(&0)));
}

#[test]
fn a_request_can_be_repeated_or_raised_but_not_lowered_or_stopped() {
    let catalog = &mut cluster_with(Some(3), 2);
    let fewer = |partitions, given| Err(Refusal::FewerPartitions { stream: name("s"), partitions, given });
    assert_eq!([set(catalog, 3), set(catalog, 2)], [Ok(Applied::Unchanged), fewer(3, 2)]);
    assert_eq!(set(catalog, 10_001), Err(Refusal::Partitions { given: 10_001 }));
    assert_eq!([set(catalog, 6), set(catalog, 6)], [Ok(Applied::Changed), Ok(Applied::Unchanged)]);
    assert_eq!(set(catalog, 5), fewer(6, 5));
    replace_one_shard(catalog);
    let stopped = ask(catalog, CatalogOperation::StopScaling { stream: name("s") }, START);
    assert!(matches!(stopped, Err(Refusal::StreamStatus { .. })), "{stopped:?}");
    assert_eq!(catalog.apply(&Command::FinishPartitions { stream: name("s") }), Ok(Applied::Unchanged));
    set(catalog, 20).unwrap();
    finish(catalog);
    assert_eq!(stream(catalog).partition_layout(), Some(PartitionLayout { first: 3, count: 20 }));
}

#[test]
fn a_conversion_waits_for_a_running_split() {
    let catalog = &mut cluster_with(None, 1);
    catalog.apply(&plan(catalog, split(0), START)).unwrap();
    assert!(matches!(set(catalog, 3), Err(Refusal::StreamStatus { .. })));
}

#[test]
fn a_change_and_the_restore_of_its_result_need_level_5_and_fit_into_the_reserved_room() {
    let catalog = &mut cluster_with(None, 7);
    let command = request(12).command(catalog, START, 1).unwrap();
    assert_eq!(command.feature_level(), FeatureLevel::OWNERSHIP);
    assert!(!StreamDefinition::of(stream(catalog)).needs_level_5_reader());
    let bytes_max = catalog.bytes() + command.bytes_added_max(catalog);
    catalog.apply(&command).unwrap();
    finish(catalog);
    assert!(catalog.bytes() <= bytes_max, "{} of {bytes_max}", catalog.bytes());
    let definition = Box::new(StreamDefinition::of(stream(catalog)));
    assert!(definition.needs_level_5_reader());
    let restore = Command::RestoreStream { definition, source: String::new(), placement: Vec::new() };
    assert_eq!(restore.feature_level(), FeatureLevel::OWNERSHIP);
}

#[test]
fn a_restore_completes_a_change_that_had_reached_some_shards_and_reuses_no_offset() {
    for partitions in [Some(2), None] {
        let source = &mut cluster_with(partitions, 2);
        set(source, 4).unwrap();
        replace_one_shard(source);
        let catalog = restored(source, None);
        assert_eq!(stream(&catalog).settings.partitions, Some(Partitions(4)));
        let (offsets, floor) = (first_offsets(&catalog), at_hour(2).secs() << 22);
        // The second shard of the plain stream had no offsets that could be reused.
        assert_eq!(offsets, if partitions.is_some() { [floor; 4] } else { [floor, floor, 0, 0] });
    }
}

#[test]
fn a_gap_follows_each_partition_of_a_topic_that_has_received_partitions() {
    let source = &mut cluster_with(Some(2), 1);
    set(source, 4).unwrap();
    finish(source);
    assert_eq!(first_offsets(&restored(source, Some(100))), [102, 104, 103, 104]);
}

/// Restores a topic of two partitions with a gap of 100. The backup has a record only in partition 1.
fn restored_with_empty_partition(level: FeatureLevel, saved_ends: &[u64], hour: u64) -> Catalog {
    let mut catalog = at_level(cluster(&["a", "b", "c"]), level);
    let mut definition = Box::new(StreamDefinition::of(stream(&cluster_with(Some(2), 1))));
    definition.shards[0].offsets.saved_ends = saved_ends.to_vec();
    let end = CatalogOperation::EndLoading { stream: name("s"), id: definition.id, offset_gap: Some(100) };
    ask(&mut catalog, CatalogOperation::RestoreStream { definition, source: "b".to_owned() }, at_hour(hour)).unwrap();
    ask(&mut catalog, end, at_hour(hour)).unwrap();
    let mut observed = all_ready(&catalog);
    observed.get_mut(&shard(&catalog, 0).group).unwrap().end_offsets = vec![0, 1];
    while let Some(Step::Propose(command)) = create::next_step(stream(&catalog), &observed) {
        catalog.apply(&command).unwrap();
    }
    catalog
}

#[test]
fn a_partition_that_is_added_after_a_gap_begins_above_it() {
    for (level, first) in [(FeatureLevel::OWNERSHIP, 0), (FeatureLevel::COMPLETE_GAPS, 100)] {
        let catalog = &mut restored_with_empty_partition(level, &[], 1);
        set(catalog, 3).unwrap();
        finish(catalog);
        assert_eq!(first_offsets(catalog), [100, 101, first]);
    }
}

#[test]
fn a_partition_whose_last_offset_may_have_expired_continues_from_the_clock() {
    let first = |level, saved: &[u64], hour| first_offsets(&restored_with_empty_partition(level, saved, hour));
    assert_eq!(first(FeatureLevel::COMPLETE_GAPS, &[], 30), [at_hour(30).secs() << 22, 101]);
    assert_eq!(first(FeatureLevel::COMPLETE_GAPS, &[7, 1], 30), [107, 101]);
    assert_eq!(first(FeatureLevel::COMPLETE_GAPS, &[], 2), [100, 101]);
    assert_eq!(first(FeatureLevel::OWNERSHIP, &[], 30), [100, 101]);
}

#[test]
fn a_recovery_and_a_rollback_complete_a_running_change() {
    let catalog = &mut cluster_with(Some(3), 3);
    set(catalog, 6).unwrap();
    replace_one_shard(catalog);
    let recovered = &mut recovered_on_node_3(catalog, at_hour(2));
    ask(catalog, CatalogOperation::BeginRollback { request: 1, offset_gap: None }, at_hour(2)).unwrap();
    for catalog in [recovered, catalog] {
        finish(catalog);
        let offsets = first_offsets(catalog);
        assert!(offsets.len() == 6 && offsets.iter().all(|offset| *offset >= at_hour(1).secs() << 22), "{offsets:?}");
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(32))]

    #[test]
    fn no_partition_skips_or_repeats_an_offset_in_whichever_order_the_steps_complete(
        partitions in prop::option::of(1u32..8),
        shards in 1u32..6,
        split_at in prop::option::of(2..u128::MAX / 6),
        changes in prop::collection::vec((1u32..9, prop::collection::vec(0usize..8, 0..30)), 1..4),
        target in 1u32..8,
    ) {
        let catalog = &mut cluster_with(partitions, shards.min(partitions.unwrap_or(shards)));
        if let Some(at) = split_at.filter(|_| partitions.is_none()) {
            reshard_now(catalog, ReshardKind::Split { shard: ShardId(0), at: Some(HashKey(at)) }, START);
        }
        let mut count = partitions.unwrap_or(0);
        for (added, choices) in changes {
            count += added;
            set(catalog, count).unwrap();
            for choice in choices {
                step(catalog, choice);
            }
        }
        finish(catalog);
        let target = target.min(count);
        catalog.apply(&Command::StartScaling { stream: name("s"), target, rules: Rules::Free, now: START }).unwrap();
        finish(catalog);

        let layout = stream(catalog).partition_layout().unwrap();
        prop_assert_eq!(layout.count, count);
        prop_assert!(stream(catalog).open_shards().map(|shard| shard.range).eq(layout.tile(target)));
        for partition in 0..count as Partition {
            let starts = starts(catalog, partition);
            prop_assert!(!starts.is_empty());
            prop_assert!(starts.into_iter().rev().zip(0..).all(|(start, nth)| start == nth * u64::from(partition + 1)));
        }
    }
}
