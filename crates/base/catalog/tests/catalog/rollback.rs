//! After a rollback of all disks, every shard of the snapshot is closed and has a child that no lost history had.

use proptest::prelude::*;
use thalweg_catalog::{
    Applied, Catalog, CatalogOperation, Command, FeatureLevel, NewStream, NodeChange, Outcome, Refusal, Rules, Step,
    StreamSettings, StreamStatus, VideoSettings, reshard, rollback, scale,
};
use thalweg_types::{NodeId, SequenceNumber, ShardId, UnixMillis};

use crate::history_ids::{at_level, cluster_with_topic, first_offsets};
use crate::support::*;

fn snapshot(shards: u32) -> Catalog {
    at_level(cluster_with_stream(shards), FeatureLevel::OWNERSHIP)
}

fn confirm(catalog: &mut Catalog, request: u64, offset_gap: Option<u64>, now: UnixMillis) -> Outcome {
    ask(catalog, CatalogOperation::BeginRollback { request, offset_gap }, now)
}

/// What a leader of the controller would propose, from the catalog alone.
fn due(catalog: &Catalog, now: UnixMillis) -> Vec<Command> {
    let observed = all_ready(catalog);
    let steps = catalog.reshards().filter_map(|running| match reshard::next_step(catalog, running, &observed, now) {
        Step::Propose(command) => Some(command),
        Step::Wait(_) => None,
    });
    let scaling = scale::next_commands(catalog, &name("s"), 2, 1, now);
    steps.chain(scaling).chain(rollback::next_commands(catalog, 1, now)).collect()
}

fn finish(catalog: &mut Catalog, now: UnixMillis) {
    while let Some(command) = due(catalog, now).first() {
        let before = catalog.clone();
        assert_ne!(catalog.apply(command).unwrap(), Applied::Unchanged);
        catalog.check().unwrap();
        assert_eq!(before.with(catalog.changes_since(&before)).as_ref(), Ok(&*catalog));
    }
}

fn open_ids(catalog: &Catalog) -> Vec<ShardId> {
    stream(catalog).open_shards().map(|shard| shard.id).collect()
}

#[test]
fn each_shard_ends_above_its_lost_records_and_has_one_child() {
    let catalog = &mut snapshot(70);
    let bytes_max =
        catalog.bytes() + Command::BeginRollback { request: 1, offset_gap: None, now: START }.bytes_added_max(catalog);
    confirm(catalog, 1, None, at_hour(1)).unwrap();
    assert_eq!((catalog.stale_shards().count(), due(catalog, at_hour(1)).len()), (70, 64));
    assert!(due(catalog, at_hour(1)).iter().all(|command| command.feature_level() == FeatureLevel::OWNERSHIP));
    finish(catalog, at_hour(1));
    assert!(catalog.rollback().unwrap().is_complete && stream(catalog).status == StreamStatus::Active);
    for parent in (0..70).map(|id| shard(catalog, id)) {
        assert_eq!(parent.ending(), Some(SequenceNumber::shard_end(parent.created_at, parent.id)));
        let [child] = stream(catalog).children_of(parent.id)[..] else { panic!("{parent:?}") };
        assert!(child.is_open() && child.range == parent.range && child.id > ShardId(100_000_000));
    }
    assert!(catalog.bytes() <= bytes_max, "{} of {bytes_max}", catalog.bytes());
    assert_eq!(Catalog::decode(&catalog.encode()).unwrap(), *catalog);
    assert_eq!(confirm(catalog, 1, None, at_hour(2)), Ok(Applied::Unchanged), "a repeated request");
}

#[test]
fn two_rollbacks_to_one_snapshot_share_no_shard_stream_revision_or_offset() {
    let [first, second] = [1, 2].map(|hour| {
        let mut catalog = cluster_with_topic(2);
        confirm(&mut catalog, hour, None, at_hour(hour)).unwrap();
        let revision = catalog.revision();
        finish(&mut catalog, at_hour(hour));
        create_stream(&mut catalog, NewStream::named(name("t"), 1), at_hour(hour));
        (catalog, revision)
    });
    assert!(open_ids(&first.0).last() < open_ids(&second.0).first());
    assert!(first.0.stream(&name("t")).unwrap().id < second.0.stream(&name("t")).unwrap().id);
    assert!(first.0.revision() < second.1, "a client of the first history accepts the images of the second");
    assert_eq!(first_offsets(&second.0), [at_hour(2).secs() << 22; 4]);
}

#[test]
fn a_topic_continues_after_the_chosen_gap() {
    let catalog = &mut cluster_with_topic(2);
    confirm(catalog, 1, Some(1_000), at_hour(1)).unwrap();
    finish(catalog, at_hour(1));
    assert_eq!(first_offsets(catalog), [1_001, 1_002, 1_003, 1_004]);
}

#[test]
fn the_shard_of_a_video_stream_is_replaced_but_not_that_of_the_lease_tables() {
    let catalog = &mut at_level(cluster(&["a", "b", "c"]), FeatureLevel::OWNERSHIP);
    let settings = Box::new(StreamSettings { video: Some(VideoSettings::default()), ..StreamSettings::default() });
    create_stream(catalog, NewStream { settings, ..NewStream::named(name("s"), 1) }, START);
    create_stream(catalog, NewStream::named(thalweg_types::StreamName::of_lease_tables(), 1), START);
    confirm(catalog, 1, None, at_hour(1)).unwrap();
    finish(catalog, at_hour(1));
    let shards: Vec<_> =
        catalog.streams().map(|stream| (stream.name.is_internal(), stream.shards.iter().count())).collect();
    assert!(shards.contains(&(true, 1)) && shards.contains(&(false, 2)), "{shards:?}");
}

#[test]
fn a_stale_shard_is_not_split_and_waits_for_its_majority() {
    let catalog = &mut snapshot(1);
    confirm(catalog, 1, None, at_hour(1)).unwrap();
    let refused = catalog.apply(&plan(catalog, split(0), at_hour(1)));
    assert_eq!(refused, Err(Refusal::ShardStale { stream: name("s"), shard: ShardId(0) }));
    let change = |catalog: &mut Catalog, change| {
        for node in [1, 2].map(NodeId) {
            catalog.apply(&Command::ChangeNode { node, change, now: at_hour(1) }).unwrap();
        }
    };
    change(catalog, NodeChange::MarkDead);
    assert_eq!(due(catalog, at_hour(1)), []);
    assert_eq!(catalog.apply(&Command::EndRollback { request: 1 }), Ok(Applied::Unchanged));
    change(catalog, NodeChange::MarkAlive);
    finish(catalog, at_hour(1));
    assert_eq!(catalog.stale_shards().count(), 0);
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(48))]

    /// A deposed leader may have proposed any command twice, and the operator may run the command again at any step.
    #[test]
    fn whatever_the_snapshot_was_doing_no_shard_of_it_stays_open(
        target in 1u32..=4,
        before_snapshot in 0usize..12,
        picks in prop::collection::vec((any::<prop::sample::Index>(), any::<bool>()), 0..24),
        repeated_at in 0usize..30,
    ) {
        let catalog = &mut cluster_with_topic(2);
        catalog.apply(&Command::StartScaling { stream: name("s"), target, rules: Rules::Free, now: START }).unwrap();
        for _ in 0..before_snapshot {
            due(catalog, START).first().map(|command| catalog.apply(command).unwrap());
        }
        let mut first_group = catalog.next_group();
        confirm(catalog, 1, None, at_hour(1)).unwrap();
        for (step, (pick, is_proposed_twice)) in picks.into_iter().enumerate() {
            if step == repeated_at {
                first_group = catalog.next_group();
                confirm(catalog, 2, None, at_hour(1)).unwrap();
            }
            let commands = due(catalog, at_hour(1));
            if !commands.is_empty() {
                catalog.apply(pick.get(&commands)).unwrap();
                if is_proposed_twice {
                    prop_assert!(matches!(catalog.apply(pick.get(&commands)), Ok(Applied::Unchanged) | Err(_)));
                }
                catalog.check().unwrap();
            }
        }
        finish(catalog, at_hour(1));
        prop_assert!(catalog.rollback().unwrap().is_complete);
        prop_assert!(stream(catalog).open_shards().all(|shard| shard.group >= first_group));
        prop_assert_eq!(open_ids(catalog).len(), target as usize);
        prop_assert!(first_offsets(catalog).iter().all(|offset| *offset >= at_hour(1).secs() << 22));
    }
}
