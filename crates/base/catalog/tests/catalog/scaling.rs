//! A scaling ends with the wanted number of shards and even ranges, whatever the ranges at its start.

use proptest::prelude::*;
use proptest::sample::Index;
use thalweg_catalog::{
    Applied, Catalog, CatalogOperation, Command, NewStream, NodeChange, Refusal, ReshardCause, ReshardKind, Rules,
    StreamStatus, scale,
};
use thalweg_types::{HashKey, HashRange, ShardId, StreamId};

use crate::support::{
    START, ask, at_hour, cluster, cluster_with_stream, create_stream, finish_reshards, finish_scaling, name, plan,
    reshard_now, shard, split, stream,
};

fn start_scaling(catalog: &mut Catalog, target: u32) {
    ask(catalog, CatalogOperation::UpdateShardCount { stream: name("s"), target, rules: Rules::Free }, at_hour(1))
        .unwrap();
}

fn open_ranges(catalog: &Catalog) -> Vec<HashRange> {
    stream(catalog).open_shards().map(|shard| shard.range).collect()
}

/// One step, as a controller of any version may plan it.
fn scaling_step(catalog: &mut Catalog, kind: ReshardKind) {
    let Command::PlanReshard { stream, placement, now, .. } = plan(catalog, kind, at_hour(1)) else {
        unreachable!("a plan is a plan");
    };
    let cause = ReshardCause::Scaling;
    catalog.apply(&Command::PlanReshard { stream, kind, cause, placement, rules: Rules::Free, now }).unwrap();
    finish_reshards(catalog, at_hour(1));
}

/// Splits an open shard at any allowed key.
fn split_somewhere(catalog: &mut Catalog, which: &Index, at: u128) {
    let open: Vec<_> = stream(catalog).open_shards().map(|shard| (shard.id, shard.range)).collect();
    let (shard, range) = *which.get(&open);
    let inside = range.start().0 + 2 + at % (range.width_minus_one() - 3);
    let wish = CatalogOperation::SplitShard { stream: name("s"), shard, at: Some(HashKey(inside)), rules: Rules::Free };
    ask(catalog, wish, at_hour(1)).unwrap();
    finish_reshards(catalog, at_hour(1));
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 64, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn a_series_of_scalings_keeps_ranges_even_and_makes_as_many_shards_as_room_was_made_for(
        first in 1u32..12, targets in prop::collection::vec(1u32..40, 1..4), at_once in 1usize..9,
        splits in prop::collection::vec((any::<Index>(), any::<u128>()), 0..8),
    ) {
        let mut catalog = cluster_with_stream(first);
        for (which, at) in &splits {
            split_somewhere(&mut catalog, which, *at);
        }
        for target in targets {
            let (shards, to_come) = (stream(&catalog).shards.len(), scale::shards_to_come(stream(&catalog), target));
            start_scaling(&mut catalog, target);
            finish_scaling(&mut catalog, at_once, at_hour(2));
            let widths: Vec<u128> = open_ranges(&catalog).iter().map(HashRange::width_minus_one).collect();
            prop_assert_eq!(widths.len(), target as usize);
            let (widest, narrowest) = (*widths.iter().max().unwrap(), *widths.iter().min().unwrap());
            prop_assert!(widest / 2 - narrowest / 1_000 <= narrowest, "{widest} keys beside {narrowest}");
            prop_assert_eq!(stream(&catalog).status, StreamStatus::Active);
            prop_assert_eq!(stream(&catalog).shards.len(), shards + to_come);
        }
    }
}

/// If an earlier version wants the same final ranges, all versions end the scaling with the last step.
/// Otherwise the controller proposes the end, because an earlier version would not consider the scaling
/// complete.
#[test]
fn a_scaling_of_which_nothing_is_left_is_ended_by_the_controller() {
    let mut catalog = cluster_with_stream(10);
    start_scaling(&mut catalog, 13);
    let (mut last, next) = (Vec::new(), |on: &Catalog| scale::next_commands(on, &name("s"), 8, 3, at_hour(2)));
    while stream(&catalog).scaling.is_some() {
        last = next(&catalog);
        last.iter().for_each(|command| drop(catalog.apply(command).unwrap()));
        assert_eq!(stream(&catalog).reshards.is_empty(), stream(&catalog).scaling.is_none());
        finish_reshards(&mut catalog, at_hour(2));
    }
    assert_eq!(last, [Command::EndScaling { stream: name("s") }]);
    assert_eq!((stream(&catalog).shards.len(), stream(&catalog).status), (37, StreamStatus::Active));
}

/// An older controller splits at the borders of 13 equal ranges, and merges the shards between them.
#[test]
fn a_scaling_that_an_older_controller_has_half_done_is_finished() {
    for done in 0..9 {
        let mut catalog = cluster_with_stream(10);
        start_scaling(&mut catalog, 13);
        for border in HashRange::tile(13).iter().skip(1).take(done).map(HashRange::start) {
            let parent = stream(&catalog).shard_for(border).unwrap().id;
            scaling_step(&mut catalog, ReshardKind::Split { shard: parent, at: Some(border) });
            let neighbours: Vec<ShardId> = stream(&catalog).open_shards().map(|shard| shard.id).collect();
            let [shard, adjacent] = neighbours[done / 2..done / 2 + 2] else { unreachable!("there are ten") };
            scaling_step(&mut catalog, ReshardKind::Merge { shard, adjacent });
        }
        finish_scaling(&mut catalog, 8, at_hour(2));
        assert_eq!((open_ranges(&catalog).len(), stream(&catalog).status), (13, StreamStatus::Active));
    }
}

#[test]
fn the_same_number_again_changes_nothing_where_a_scaling_has_left_it() {
    let wish = |target| CatalogOperation::UpdateShardCount { stream: name("s"), target, rules: Rules::Kinesis };
    let mut catalog = cluster_with_stream(10);
    assert!(wish(10).is_fulfilled(&catalog) && !wish(13).is_fulfilled(&catalog));
    start_scaling(&mut catalog, 13);
    assert!(!wish(13).is_fulfilled(&catalog), "the scaling is not complete yet");
    finish_scaling(&mut catalog, 8, at_hour(2));
    assert!(wish(13).is_fulfilled(&catalog));
    let id = stream(&catalog).id;
    let operation = Box::new(wish(13));
    assert!(
        CatalogOperation::OfIncarnation { stream: name("s"), id, operation: operation.clone() }.is_fulfilled(&catalog)
    );
    let other = CatalogOperation::OfIncarnation { stream: name("s"), id: StreamId(id.0 + 1), operation };
    assert!(!other.is_fulfilled(&catalog), "the operation is refused");
    let lowest = stream(&catalog).shard_for(HashKey::MIN).unwrap().id;
    reshard_now(&mut catalog, ReshardKind::Split { shard: lowest, at: Some(HashKey(12_345)) }, at_hour(3));
    assert!(!wish(14).is_fulfilled(&catalog), "a scaling to 14 makes the ranges even again");
}

#[test]
fn doubling_takes_one_split_a_shard_and_all_may_run_at_once() {
    let mut catalog = cluster_with_stream(4);
    start_scaling(&mut catalog, 8);
    assert_eq!(stream(&catalog).status, StreamStatus::Updating);
    let commands = scale::next_commands(&catalog, &name("s"), 100, 1, at_hour(1));
    assert_eq!(commands.len(), 4);
    for command in &commands {
        catalog.apply(command).unwrap();
        catalog.check().unwrap();
    }
    assert_eq!(scale::next_commands(&catalog, &name("s"), 100, 1, at_hour(1)), []);
    finish_reshards(&mut catalog, at_hour(1));
    assert_eq!(open_ranges(&catalog), HashRange::tile(8));
}

#[test]
fn a_scaling_that_is_stopped_lets_running_steps_end_and_begins_no_other() {
    let mut catalog = cluster_with_stream(1);
    start_scaling(&mut catalog, 3);
    let step = scale::next_commands(&catalog, &name("s"), 1, 1, at_hour(1)).remove(0);
    catalog.apply(&step).unwrap();
    ask(&mut catalog, CatalogOperation::StopScaling { stream: name("s") }, at_hour(1)).unwrap();
    assert_eq!(stream(&catalog).status, StreamStatus::Updating);
    finish_reshards(&mut catalog, at_hour(1));
    assert_eq!((stream(&catalog).status, open_ranges(&catalog).len()), (StreamStatus::Active, 2));
    assert_eq!(catalog.apply(&step), Err(Refusal::NoScaling { stream: name("s") }));
}

/// Such a step would be aborted and planned again, and would delay the others.
#[test]
fn a_scaling_passes_over_shards_that_lost_their_majority() {
    let mut catalog = cluster(&["a"; 6]);
    create_stream(&mut catalog, NewStream::named(name("s"), 2), START);
    start_scaling(&mut catalog, 4);
    let lost = shard(&catalog, 0).replicas[..2].to_vec();
    for node in lost {
        catalog.apply(&Command::ChangeNode { node, change: NodeChange::MarkDead, now: at_hour(1) }).unwrap();
    }
    let parents = |command: &Command| match command {
        Command::PlanReshard { kind, .. } => kind.parents(),
        other => panic!("a plan, not {other:?}"),
    };
    let planned: Vec<ShardId> =
        scale::next_commands(&catalog, &name("s"), 1, 3, at_hour(1)).iter().flat_map(parents).collect();
    assert_eq!(planned, [ShardId(1)]);
}

#[test]
fn users_cannot_reshard_while_a_scaling_runs() {
    let mut catalog = cluster_with_stream(2);
    start_scaling(&mut catalog, 3);
    assert!(matches!(catalog.apply(&plan(&catalog, split(0), at_hour(1))), Err(Refusal::StreamStatus { .. })));
    let again = ask(
        &mut catalog,
        CatalogOperation::UpdateShardCount { stream: name("s"), target: 5, rules: Rules::Free },
        at_hour(1),
    );
    assert_eq!(again, Err(Refusal::ScalingRuns { stream: name("s"), target: 3 }));
}

#[test]
fn scaling_to_the_present_equal_ranges_changes_nothing() {
    let mut catalog = cluster_with_stream(2);
    let same = ask(
        &mut catalog,
        CatalogOperation::UpdateShardCount { stream: name("s"), target: 2, rules: Rules::Free },
        at_hour(1),
    );
    assert_eq!(same, Ok(Applied::Unchanged));
}

/// Controllers of this version never plan such a step, but the logs of earlier versions contain it.
#[test]
fn a_logged_step_of_a_scaling_may_split_at_the_very_edge_where_a_user_may_not() {
    let mut catalog = cluster_with_stream(1);
    start_scaling(&mut catalog, 2);
    scaling_step(&mut catalog, ReshardKind::Split { shard: ShardId(0), at: Some(HashKey(1)) });
    catalog.check().unwrap();
    finish_scaling(&mut catalog, 1, at_hour(2));
    assert_eq!(open_ranges(&catalog), HashRange::tile(2), "and the narrow shard goes");
}

#[test]
fn the_services_own_bounds_are_half_and_double() {
    let allowed = |open, target| scale::service_bounds(open).contains(&target);
    assert!(allowed(5, 3) && allowed(5, 10) && !allowed(5, 2) && !allowed(5, 11));
    assert!(allowed(10_000, 10_000) && !allowed(10_000, 10_001));
}
