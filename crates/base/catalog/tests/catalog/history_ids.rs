//! Restores, failovers and recoveries give shard ids that no other history has, and topics may continue after a gap.

use std::collections::BTreeSet;

use thalweg_catalog::{
    Applied, Catalog, CatalogOperation, Command, FeatureLevel, NewStream, OFFSET_GAP_MAX, Refusal, Step,
    StreamDefinition, StreamSettings, create,
};
use thalweg_types::{Partitions, ShardId, UnixMillis};

use crate::recovery::recovered_on_node_3;
use crate::support::*;

pub(crate) const PARTITIONS: Partitions = Partitions(4);

pub(crate) fn at_level(mut catalog: Catalog, to: FeatureLevel) -> Catalog {
    catalog.apply(&Command::RaiseFeatureLevel { to }).unwrap();
    catalog
}

pub(crate) fn cluster_with_topic(shards: u32) -> Catalog {
    let mut catalog = at_level(cluster(&["a", "b", "c"]), FeatureLevel::OWNERSHIP);
    let settings = Box::new(StreamSettings { partitions: Some(PARTITIONS), ..StreamSettings::default() });
    create_stream(&mut catalog, NewStream { settings, ..NewStream::named(name("s"), shards) }, START);
    catalog
}

/// The offset of the first record of each partition in its open shard.
pub(crate) fn first_offsets(catalog: &Catalog) -> Vec<u64> {
    let first = |partition| {
        let shard = stream(catalog).shards_of_partition(partition).next().unwrap();
        shard.inherited_offset(PARTITIONS, partition).max(shard.offset_floor(PARTITIONS, partition))
    };
    (0..4).map(first).collect()
}

fn open(catalog: &mut Catalog) {
    while let Some(Step::Propose(command)) = create::next_step(stream(catalog), &all_ready(catalog)) {
        assert_eq!(catalog.apply(&command), Ok(Applied::Changed));
    }
    catalog.check().unwrap();
}

fn restore_command(source: &Catalog) -> CatalogOperation {
    CatalogOperation::RestoreStream {
        definition: Box::new(StreamDefinition::of(stream(source))),
        source: "b".to_owned(),
    }
}

/// A new cluster of this level, into which the stream of `source` is restored at `now`.
fn restored(source: &Catalog, level: FeatureLevel, offset_gap: Option<u64>, now: UnixMillis) -> Catalog {
    let mut catalog = at_level(cluster(&["a", "b", "c"]), level);
    ask(&mut catalog, restore_command(source), now).unwrap();
    ask(&mut catalog, CatalogOperation::EndLoading { stream: name("s"), id: stream(source).id, offset_gap }, now)
        .unwrap();
    open(&mut catalog);
    catalog
}

fn open_ids(catalog: &Catalog) -> BTreeSet<u32> {
    stream(catalog).open_shards().map(|shard| shard.id.0).collect()
}

#[test]
fn two_restores_of_one_backup_share_no_shard_id_also_if_it_is_the_backup_of_a_restore() {
    let original = cluster_with_stream(4);
    let [first, second] = [1, 2].map(|hour| restored(&original, FeatureLevel::OWNERSHIP, None, at_hour(hour)));
    let [third, fourth] = [3, 4].map(|hour| restored(&first, FeatureLevel::OWNERSHIP, None, at_hour(hour)));
    // The clock of this cluster is behind the ids in the backup.
    let [fifth, sixth] = [1, 2].map(|hour| restored(&fourth, FeatureLevel::OWNERSHIP, None, at_hour(hour)));
    let all = [original, first, second, third, fourth, fifth, sixth];
    assert_eq!(all.iter().flat_map(open_ids).collect::<BTreeSet<u32>>().len(), 4 * all.len());
}

#[test]
fn a_restore_below_level_5_gives_the_ids_that_older_nodes_compute() {
    let restored = restored(&cluster_with_stream(2), FeatureLevel::MANAGED_JOBS, None, at_hour(1));
    assert_eq!(open_ids(&restored), [1_000_000, 1_000_001].into());
    assert_eq!(stream(&restored).next_shard, ShardId(1_000_002));
}

#[test]
fn two_recoveries_from_one_disk_share_no_shard_id() {
    let before = at_level(cluster_with_stream(2), FeatureLevel::OWNERSHIP);
    let [first, second] = [1, 2].map(|hour| open_ids(&recovered_on_node_3(&before, at_hour(hour))));
    assert!(first.len() == 2 && first.is_disjoint(&second), "{first:?} {second:?}");
}

#[test]
fn a_gap_follows_the_last_record_of_each_partition_and_outlasts_a_merge_without_records() {
    // The shards of these tests have one record in partition 0, two in partition 1, and so on.
    let mut catalog = restored(&cluster_with_topic(2), FeatureLevel::OWNERSHIP, Some(100), at_hour(1));
    assert_eq!(first_offsets(&catalog), [101, 102, 103, 104]);
    let parents = Vec::from_iter(open_ids(&catalog));
    // The parents report ends that are still below their floors.
    reshard_now(&mut catalog, merge(parents[0], parents[1]), at_hour(2));
    assert_eq!(first_offsets(&catalog), [101, 102, 103, 104]);
    assert_eq!(Catalog::decode(&catalog.encode()).unwrap(), catalog);

    let again = restored(&catalog, FeatureLevel::OWNERSHIP, Some(10), at_hour(3));
    assert_eq!(first_offsets(&again), [111, 112, 113, 114], "the lost records began at the floors");
    let by_default = restored(&catalog, FeatureLevel::OWNERSHIP, None, at_hour(3));
    assert_eq!(first_offsets(&by_default), [at_hour(3).secs() << 22; 4]);
    let restore = restore_command(&catalog).command(&cluster(&["a"]), START, 1).unwrap();
    assert_eq!(restore.feature_level(), FeatureLevel::OWNERSHIP);
}

#[test]
fn a_gap_needs_level_5_and_has_a_maximum() {
    let catalog = cluster_with_topic(1);
    let end = |offset_gap| {
        CatalogOperation::EndLoading { stream: name("s"), id: stream(&catalog).id, offset_gap }
            .command(&catalog, START, 1)
    };
    assert_eq!(end(None).unwrap().feature_level(), FeatureLevel::NAMED_PEERS);
    assert_eq!(end(Some(0)).unwrap().feature_level(), FeatureLevel::OWNERSHIP);
    assert_eq!(end(Some(OFFSET_GAP_MAX + 1)), Err(Refusal::OffsetGap { given: OFFSET_GAP_MAX + 1 }));
}

#[test]
fn a_gap_begins_at_the_saved_end_if_the_restored_log_ends_before_it() {
    let mut definition = StreamDefinition::of(stream(&cluster_with_topic(1)));
    definition.shards[0].offsets.saved_ends = vec![500, 0, 70, 0];
    let loading = |level| {
        let mut catalog = at_level(cluster(&["a", "b", "c"]), level);
        let (definition, source) = (Box::new(definition.clone()), "b".to_owned());
        ask(&mut catalog, CatalogOperation::RestoreStream { definition, source }, at_hour(1)).unwrap();
        catalog
    };
    let mut catalog = loading(FeatureLevel::OWNERSHIP);
    let end = CatalogOperation::EndLoading { stream: name("s"), id: definition.id, offset_gap: Some(10) };
    ask(&mut catalog, end, at_hour(1)).unwrap();
    open(&mut catalog);
    // The restored logs end at 1, 2, 3 and 4.
    assert_eq!(first_offsets(&catalog), [510, 12, 80, 14]);
    assert!(shard(&loading(FeatureLevel::MANAGED_JOBS), 0).offsets.saved_ends.is_empty(), "as on an older node");
}
