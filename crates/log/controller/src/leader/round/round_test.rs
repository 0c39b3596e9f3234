//! Decisions of one round, without a cluster.

use thalweg_catalog::on_demand::{self, MeasuredTraffic, ScalingParameters};
use thalweg_catalog::{
    CatalogOperation, Edit, FeatureLevel, MovementPatch, NodeRegistration, ReshardCause, ReshardKind, Rules,
    ShardState, StreamMode, StreamPatch, WriteRate,
};
use thalweg_raft::Fitness;
use thalweg_types::{GroupId, Incarnation, ShardId, StreamName};

use super::*;
use crate::testing::{all_fit, all_sealed, all_well, cluster, create, register};

const DEAD_AFTER: Duration = Duration::from_secs(30);
static NO_MOVES: MoveHistory = MoveHistory::new();

static NO_VOTERS: BTreeSet<NodeId> = BTreeSet::new();

fn with_stream(nodes: u64, shards: u32) -> Catalog {
    let mut catalog = cluster(nodes);
    create(&mut catalog, "orders", shards);
    catalog
}

fn input<'a>(catalog: &'a Catalog, view: &'a ClusterView) -> RoundInput<'a> {
    RoundInput {
        catalog,
        view,
        present_voters: &NO_VOTERS,
        founders: 3,
        fitness: &all_fit,
        disk_failure: &|_| None,
        moves: &NO_MOVES,
        scope: &Scope::Everything,
        now: UnixMillis(10_000),
        agreed_time: Some(UnixMillis(10_000)),
        seed: 1,
        node_dead_after: DEAD_AFTER,
        balance: false,
        on_demand: &[],
    }
}

fn planned(catalog: &Catalog, view: &ClusterView) -> Vec<Command> {
    plan(&input(catalog, view)).0
}

/// Runs rounds until no command is due, and checks the catalog after each.
fn settle(catalog: &mut Catalog, view: impl Fn(&Catalog) -> ClusterView) -> usize {
    for round in 0..200 {
        let commands = planned(catalog, &view(catalog));
        if commands.is_empty() {
            return round;
        }
        for command in commands {
            catalog.apply(&command).unwrap_or_else(|refusal| panic!("{command:?}: {refusal}"));
            catalog.check().unwrap();
        }
    }
    panic!("still not settled: {:?}", planned(catalog, &view(catalog)));
}

#[test]
fn a_stream_opens_once_every_group_is_ready_and_not_before() {
    let mut catalog = with_stream(3, 4);
    let mut view = all_well(&catalog);
    view.observed.get_mut(&GroupId(2)).unwrap().ready = false;
    assert_eq!(planned(&catalog, &view), []);
    settle(&mut catalog, all_well);
    assert!(catalog.shards().all(|(_, shard)| shard.state == ShardState::Open));
}

#[test]
fn a_node_is_given_up_after_its_time_and_not_by_a_new_leader() {
    let mut catalog = with_stream(4, 4);
    settle(&mut catalog, all_well);
    let mut view = all_well(&catalog);
    view.connected.remove(&NodeId(2));
    view.listening = DEAD_AFTER - Duration::from_secs(1);
    assert_eq!(planned(&catalog, &view), [], "this leader has not listened for long enough");
    view.listening = DEAD_AFTER;
    let change = Command::ChangeNode { node: NodeId(2), change: NodeChange::MarkDead, now: UnixMillis(10_000) };
    assert_eq!(planned(&catalog, &view)[0], change);
}

#[test]
fn a_node_whose_disk_has_failed_for_long_is_dead_until_it_works_unless_most_disks_fail() {
    let mut catalog = with_stream(4, 4);
    settle(&mut catalog, all_well);
    let view = all_well(&catalog);
    let changes = |catalog: &Catalog, failed: &[u64], lasts| {
        let disk_failure = |node: NodeId| failed.contains(&node.0).then_some(lasts);
        liveness(&RoundInput { disk_failure: &disk_failure, ..input(catalog, &view) })
    };
    let change = |change| Command::ChangeNode { node: NodeId(2), change, now: UnixMillis(10_000) };
    assert_eq!(changes(&catalog, &[2], DEAD_AFTER / 2), []);
    assert_eq!(changes(&catalog, &[2, 3], DEAD_AFTER), []);
    assert_eq!(changes(&catalog, &[2], DEAD_AFTER), [change(NodeChange::MarkDead)]);
    catalog.apply(&change(NodeChange::MarkDead)).unwrap();
    assert_eq!(changes(&catalog, &[2], Duration::ZERO), []);
    assert_eq!(changes(&catalog, &[], Duration::ZERO), [change(NodeChange::MarkAlive)]);
}

#[test]
fn paused_repairs_copy_nothing_until_the_pause_ends_or_the_node_is_drained() {
    let mut catalog = with_stream(4, 8);
    catalog.apply(&Command::RaiseFeatureLevel { to: FeatureLevel::CURRENT }).unwrap();
    settle(&mut catalog, all_well);
    let pause = MovementPatch { repairs_paused_until: Edit::Set(UnixMillis(20_000)), ..MovementPatch::default() };
    catalog.apply(&Command::UpdateMovement(pause)).unwrap();
    let change = |change| Command::ChangeNode { node: NodeId(2), change, now: UnixMillis(9_000) };
    catalog.apply(&change(NodeChange::MarkDead)).unwrap();
    let mut view = all_well(&catalog);
    view.connected.remove(&NodeId(2));
    let copies = |catalog: &Catalog, now| {
        let (commands, _) = plan(&RoundInput { now: UnixMillis(now), ..input(catalog, &view) });
        commands.iter().any(|command| matches!(command, Command::SetReplicas { .. }))
    };
    assert_eq!([19_999, 20_000].map(|now| copies(&catalog, now)), [false, true]);
    catalog.apply(&change(NodeChange::Drain)).unwrap();
    assert!(copies(&catalog, 19_999));
}

#[test]
fn a_dead_nodes_replicas_move_a_few_at_a_time_until_none_is_left() {
    let mut catalog = with_stream(5, 120);
    settle(&mut catalog, all_well);
    let without_two = |catalog: &Catalog| {
        let mut view = all_well(catalog);
        view.connected.remove(&NodeId(2));
        assert!(catalog.unsettled_shards().count() <= 4 * 8);
        view
    };
    settle(&mut catalog, without_two);
    assert_eq!(catalog.replicas_on(NodeId(2)), 0);
    assert!(!catalog.controller_voters().contains(&NodeId(2)));
    assert!(catalog.shards().all(|(_, shard)| shard.replicas.len() == 3 && shard.settled));
}

#[test]
fn a_draining_voter_stays_if_its_successor_dies_before_it_votes() {
    let mut catalog = with_stream(4, 1);
    let change = |node, change| Command::ChangeNode { node: NodeId(node), change, now: UnixMillis(10_000) };
    catalog.apply(&change(2, NodeChange::Drain)).unwrap();
    catalog.apply(&Command::SetControllerVoters { voters: [1, 3, 4].map(NodeId).into() }).unwrap();
    catalog.apply(&change(4, NodeChange::MarkDead)).unwrap();
    let (view, present_voters) = (all_well(&catalog), [1, 2, 3].map(NodeId).into());
    let next =
        |catalog: &Catalog| controller_voters(&RoundInput { present_voters: &present_voters, ..input(catalog, &view) });
    catalog.apply(&next(&catalog).unwrap()).unwrap();
    assert_eq!(BTreeSet::from_iter(catalog.controller_voters().iter().copied()), present_voters);
    assert_eq!(next(&catalog), None);
}

#[test]
fn a_node_with_an_unusable_disk_receives_no_replica_of_a_dead_one() {
    let (dead, full) = (NodeId(2), NodeId(5));
    let mut catalog = with_stream(5, 24);
    settle(&mut catalog, all_well);
    let mut view = all_well(&catalog);
    view.connected.remove(&dead);
    catalog.apply(&Command::ChangeNode { node: dead, change: NodeChange::MarkDead, now: UnixMillis(9_000) }).unwrap();
    let before = [dead, full].map(|node| catalog.shards().filter(|(_, shard)| shard.replicas.contains(&node)).count());
    let fitness = |node: NodeId, _: GroupId| if node == full { Fitness::DiskFull } else { Fitness::Fit };
    for command in plan(&RoundInput { fitness: &fitness, ..input(&catalog, &view) }).0 {
        catalog.apply(&command).unwrap();
    }
    let after = [dead, full].map(|node| catalog.shards().filter(|(_, shard)| shard.replicas.contains(&node)).count());
    assert!(after[0] < before[0] && after[1] == before[1], "{before:?}, then {after:?}");
}

/// The leader continues to lead, although no change of voters that it starts can be committed.
#[test]
fn a_shard_whose_leader_lost_its_majority_is_not_moved() {
    let mut catalog = with_stream(5, 1);
    settle(&mut catalog, all_well);
    let (_, shard) = catalog.shards().next().unwrap();
    let lost: Vec<NodeId> = shard.replicas[1..].to_vec();
    let mut view = all_well(&catalog);
    for node in lost {
        view.connected.remove(&node);
        let change = Command::ChangeNode { node, change: NodeChange::MarkDead, now: UnixMillis(9_000) };
        catalog.apply(&change).unwrap();
    }
    let moves = |command: &Command| matches!(command, Command::SetReplicas { .. });
    assert!(!planned(&catalog, &view).iter().any(moves));
    view.connected.extend(catalog.nodes().map(|node| node.id));
    assert!(planned(&catalog, &view).iter().any(moves));
}

/// Both voter sets of a change need a majority, so the change may wait for that node for ever.
#[test]
fn a_move_that_needs_the_lost_node_it_leaves_holds_up_no_other() {
    let mut catalog = with_stream(4, 1);
    settle(&mut catalog, all_well);
    let (stream, shard) = catalog.shards().next().unwrap();
    let (stream, id, group, pair) = (stream.name.clone(), shard.id, shard.group, shard.replicas[..2].to_vec());
    let third = shard.replicas[2];
    let moved = vec![pair[0], third];
    catalog.apply(&Command::SetReplicas { stream, shard: id, replicas: moved.clone() }).unwrap();
    let mut view = all_well(&catalog);
    view.observed.get_mut(&group).unwrap().voters = vec![pair[0], pair[1], third];
    let (_, shard) = catalog.shards().next().unwrap();
    assert!(view.with_majority(shard).is_some());
    view.connected.remove(&pair[1]);
    assert!(view.with_majority(shard).is_none());
}

/// A leader that lost its majority still reports that it leads.
#[test]
fn a_reshard_seals_no_parent_while_another_lacks_its_majority_and_is_given_up_once_that_is_lost() {
    let mut catalog = with_stream(6, 2);
    settle(&mut catalog, all_well);
    let stream: StreamName = "orders".parse().unwrap();
    let replicas = |id| catalog.shard(&stream, ShardId(id)).unwrap().replicas.clone();
    let (healthy, stopped) = (replicas(0), replicas(1));
    assert!(stopped.iter().all(|node| !healthy.contains(node)), "six nodes for two shards");
    let kind = ReshardKind::Merge { shard: ShardId(0), adjacent: ShardId(1) };
    let (cause, now) = (ReshardCause::Requested, UnixMillis(9_000));
    let merge = Command::PlanReshard { stream, kind, cause, placement: vec![healthy], rules: Rules::Free, now };
    catalog.apply(&merge).unwrap();
    let reshard = catalog.reshards().next().unwrap().id;
    let mut view = all_well(&catalog);
    assert_eq!(planned(&catalog, &view), [Command::SealParents { reshard }]);
    for node in &stopped[..2] {
        view.connected.remove(node);
        view.absent.insert(*node, Duration::from_secs(1));
    }
    assert_eq!(planned(&catalog, &view), [], "they may return");
    for node in &stopped[..2] {
        catalog.apply(&Command::ChangeNode { node: *node, change: NodeChange::MarkDead, now }).unwrap();
    }
    assert!(planned(&catalog, &view).contains(&Command::AbortReshard { reshard }));
}

/// The emptiest node is the best target for every shard. Without the check, all concurrent moves would
/// go there.
#[test]
fn repair_goes_on_beside_a_node_that_cannot_be_reached() {
    let mut catalog = with_stream(4, 12);
    settle(&mut catalog, all_well);
    [5, 6].into_iter().for_each(|node| register(&mut catalog, node));
    catalog.apply(&Command::ChangeNode { node: NodeId(4), change: NodeChange::Drain, now: UnixMillis(9_000) }).unwrap();
    let without_five = |catalog: &Catalog| {
        let mut view = all_well(catalog);
        view.connected.remove(&NodeId(5));
        view.absent.insert(NodeId(5), Duration::from_secs(1));
        view
    };
    settle(&mut catalog, without_five);
    assert_eq!((catalog.replicas_on(NodeId(4)), catalog.replicas_on(NodeId(5))), (0, 0));
}

#[test]
fn no_replica_moves_to_a_node_that_is_away_or_still_holds_what_it_left() {
    let mut catalog = with_stream(4, 1);
    settle(&mut catalog, all_well);
    let (_, shard) = catalog.shards().next().unwrap();
    // A lost first replica would only change the preferred leader, which moves nothing.
    let (group, lost) = (shard.group, shard.replicas[2]);
    let newcomer = (1..=4).map(NodeId).find(|node| !shard.replicas.contains(node)).unwrap();
    catalog.apply(&Command::ChangeNode { node: lost, change: NodeChange::MarkDead, now: UnixMillis(9_000) }).unwrap();
    let mut view = all_well(&catalog);
    view.connected.remove(&lost);
    let moves = |view: &ClusterView| {
        let commands = planned(&catalog, view);
        commands.iter().filter(|command| matches!(command, Command::SetReplicas { .. })).count()
    };
    assert_eq!(moves(&view), 1);
    view.holders.entry(group).or_default().insert(newcomer);
    assert_eq!(moves(&view), 0, "it has yet to throw its old replica away");
    view.holders.entry(group).or_default().remove(&newcomer);
    view.connected.remove(&newcomer);
    assert_eq!(moves(&view), 0, "it is away");
}

#[test]
fn a_scaling_runs_to_equal_ranges_by_rounds_alone() {
    let mut catalog = with_stream(3, 3);
    settle(&mut catalog, all_well);
    let stream = "orders".parse().unwrap();
    catalog.apply(&Command::StartScaling { stream, target: 50, rules: Rules::Free, now: UnixMillis(9_000) }).unwrap();
    settle(&mut catalog, all_sealed);
    let stream = catalog.streams().next().unwrap();
    assert!(scale::is_complete(stream, 50) && stream.status == StreamStatus::Active);
}

#[test]
fn a_deleted_stream_is_forgotten_when_nobody_can_hold_it_any_more() {
    let mut catalog = with_stream(3, 2);
    settle(&mut catalog, all_well);
    catalog.apply(&Command::DeleteStream { stream: "orders".parse().unwrap(), with_consumers: false }).unwrap();
    assert_eq!(planned(&catalog, &all_well(&catalog)), [], "replicas are still held");
    let mut view = all_well(&catalog);
    view.holders.clear();
    view.connected.remove(&NodeId(3));
    view.absent.insert(NodeId(3), Duration::from_secs(1));
    assert_eq!(planned(&catalog, &view), [], "node 3 may hold one");
    view.connected.insert(NodeId(3));
    catalog.apply(&planned(&catalog, &view)[0]).unwrap();
    assert_eq!(catalog.streams().count(), 0);
}

#[test]
fn a_fresh_leader_moves_nothing_before_nodes_had_time_to_report() {
    let mut catalog = with_stream(4, 4);
    settle(&mut catalog, all_well);
    let drain = Command::ChangeNode { node: NodeId(1), change: NodeChange::Drain, now: UnixMillis(9_000) };
    catalog.apply(&drain).unwrap();
    let mut view = all_well(&catalog);
    let moves = |view: &ClusterView| {
        planned(&catalog, view).iter().filter(|command| matches!(command, Command::SetReplicas { .. })).count()
    };
    assert!(moves(&view) > 0);
    view.listening = Duration::from_secs(1);
    assert_eq!(moves(&view), 0);
}

/// The stream of `with_stream`, on demand.
fn with_on_demand_stream(shards: u32) -> Catalog {
    let mut catalog = with_stream(4, shards);
    settle(&mut catalog, all_well);
    let patch = Box::new(StreamPatch { mode: Some(StreamMode::OnDemand), ..StreamPatch::default() });
    let stream = "orders".parse().unwrap();
    catalog.apply(&Command::UpdateStream { stream, patch, rules: Rules::Free, now: UnixMillis(9_000) }).unwrap();
    catalog
}

#[test]
fn a_hot_shard_of_an_on_demand_stream_is_split_on_nodes_that_answer_and_by_the_usual_workflow() {
    let mut catalog = with_on_demand_stream(4);
    let mut view = all_well(&catalog);
    view.connected.remove(&NodeId(2));
    view.absent.insert(NodeId(2), Duration::from_secs(1));
    let (parameters, mut measured) = (ScalingParameters::default(), MeasuredTraffic::default());
    let hot = catalog.shard(&"orders".parse().unwrap(), ShardId(1)).unwrap().group;
    for group in catalog.groups().keys() {
        let seen = view.observed.get_mut(group).unwrap();
        let bytes_per_s = if *group == hot { 800 << 10 } else { 1 << 10 };
        seen.write = Some(WriteRate { bytes_per_s, records_per_s: 1 });
    }
    measured.look(&catalog, &view.observed, Duration::ZERO, &parameters);
    assert_eq!(on_demand::due(&catalog, &measured, Duration::ZERO, &parameters), []);
    measured.look(&catalog, &view.observed, parameters.split_after, &parameters);
    let steps = on_demand::due(&catalog, &measured, parameters.split_after, &parameters);
    let input = RoundInput { on_demand: &steps, ..input(&catalog, &view) };
    let commands = plan(&input).0;
    let [Command::PlanReshard { kind, placement, cause: ReshardCause::OnDemand(_), .. }] = &commands[..] else {
        panic!("one split, not {commands:?}");
    };
    assert_eq!(*kind, ReshardKind::Split { shard: ShardId(1), at: None });
    assert!(placement.iter().flatten().all(|node| *node != NodeId(2)), "{placement:?}");
    catalog.apply(&commands[0]).unwrap();
    settle(&mut catalog, all_sealed);
    assert_eq!(catalog.streams().next().unwrap().open_shards().count(), 5);
}

/// Deleting a shard also deletes all older records of the stream.
#[test]
fn shards_are_forgotten_only_by_a_time_that_is_sure() {
    const DAY_MS: u64 = 24 * 3_600_000;
    let mut catalog = with_stream(3, 2);
    settle(&mut catalog, all_well);
    let stream: StreamName = "orders".parse().unwrap();
    let split =
        CatalogOperation::SplitShard { stream: stream.clone(), shard: ShardId(0), at: None, rules: Rules::Free };
    catalog.apply(&split.command(&catalog, UnixMillis(10_000), 1).unwrap()).unwrap();
    settle(&mut catalog, all_sealed);
    let mut view = all_well(&catalog);
    view.expired.insert(catalog.shard(&stream, ShardId(0)).unwrap().group);
    let ahead = UnixMillis(10_000 + 2 * DAY_MS);
    for agreed_time in [None, Some(UnixMillis(10_000)), Some(UnixMillis(10_000 + DAY_MS - 1))] {
        assert_eq!(plan(&RoundInput { now: ahead, agreed_time, ..input(&catalog, &view) }).0, [], "{agreed_time:?}");
    }
    let sure = RoundInput { now: ahead, agreed_time: Some(ahead), ..input(&catalog, &view) };
    assert_eq!(plan(&sure).0, [Command::ExpireShards { stream, shards: vec![ShardId(0)], now: ahead }]);
}

/// Readers would take its children for shards without parents, and read them beside the records of their grandparent.
#[test]
fn a_shard_is_not_forgotten_before_its_parent() {
    let (mut catalog, stream): (_, StreamName) = (with_stream(3, 1), "orders".parse().unwrap());
    settle(&mut catalog, all_well);
    for shard in [ShardId(0), ShardId(1)] {
        let split = CatalogOperation::SplitShard { stream: stream.clone(), shard, at: None, rules: Rules::Free };
        catalog.apply(&split.command(&catalog, UnixMillis(10_000), 1).unwrap()).unwrap();
        settle(&mut catalog, all_sealed);
    }
    let (mut view, now) = (all_well(&catalog), UnixMillis(48 * 3_600_000));
    let mut expire = |shard| {
        view.expired.insert(catalog.shard(&stream, shard).unwrap().group);
        plan(&RoundInput { now, agreed_time: Some(now), ..input(&catalog, &view) }).0
    };
    assert_eq!(expire(ShardId(1)), []);
    let both = Command::ExpireShards { stream: stream.clone(), shards: vec![ShardId(0), ShardId(1)], now };
    assert_eq!(expire(ShardId(0)), [both]);
}

#[test]
fn a_node_is_removed_when_another_one_with_a_new_disk_has_taken_its_address_and_its_replicas() {
    let mut catalog = with_stream(3, 4);
    let address = |catalog: &mut Catalog, id: u64, peer_address: &str, now: u64| {
        let node = NodeRegistration {
            peer_address: peer_address.to_owned(),
            ..NodeRegistration::new(NodeId(id), Incarnation(id))
        };
        catalog.apply(&Command::RegisterNode { node, now: UnixMillis(now) }).unwrap();
    };
    (1..=3).for_each(|id| address(&mut catalog, id, &format!("pod-{id}:4568"), 5_000));
    let (lost, new) = (NodeId(3), NodeId(4));
    let seen = |catalog: &Catalog, away: Duration| {
        let mut view = all_well(catalog);
        view.connected.remove(&lost);
        view.absent.insert(lost, away);
        view
    };
    assert!(!planned(&catalog, &seen(&catalog, DEAD_AFTER / 2)).iter().any(|command| marks_dead(command, lost)));
    address(&mut catalog, new.0, "pod-3:4568", 8_000);
    let away = REPLACED_AFTER;
    let mut now = 10_000;
    for _ in 0..200 {
        let view = seen(&catalog, away);
        let input = RoundInput { now: UnixMillis(now), node_dead_after: away * 100, ..input(&catalog, &view) };
        plan(&input).0.iter().for_each(|command| drop(catalog.apply(command)));
        now += 1_000;
    }
    assert_eq!(catalog.node(lost).unwrap().state, NodeState::Removed);
    assert_eq!((catalog.replicas_on(lost), catalog.replicas_on(new)), (0, 4));
    assert!(catalog.nodes().filter(|node| node.id != lost).all(|node| node.state == NodeState::Active));
}

fn marks_dead(command: &Command, lost: NodeId) -> bool {
    matches!(command, Command::ChangeNode { node, change: NodeChange::MarkDead, .. } if *node == lost)
}
