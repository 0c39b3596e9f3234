//! The catalog after the loss of a majority: it serves again, keeps what survives, and gives no number twice.

use std::collections::BTreeSet;

use proptest::prelude::*;
use thalweg_catalog::{
    Catalog, Command, FeatureLevel, LogIntegrity, NewController, NewStream, NodeChange, Observations, RecoveryChange,
    RecoveryPlan, Refusal, RetentionChange, SetAsideReplica, Shard, ShardLoss, Step, SurvivingReplica, Survivors,
    desired_replicas, recovery, reshard,
};
use thalweg_types::{GroupId, NodeId, ShardId, StreamId, UnixMillis};

use crate::support::*;

fn replica(node: NodeId, voters: &[NodeId]) -> SurvivingReplica {
    let voters = vec![voters.iter().copied().collect()];
    SurvivingReplica { node, integrity: LogIntegrity::Intact, voters, trimmed_index: 0 }
}

/// The survivors `nodes`, with all replicas that the catalog gives them.
fn survivors(catalog: &Catalog, nodes: &[u64]) -> Survivors {
    let nodes: BTreeSet<NodeId> = ids(nodes).into_iter().collect();
    let replicas = |shard: &Shard| {
        Vec::from_iter(shard.hosts().filter(|host| nodes.contains(host)).map(|host| replica(host, &shard.replicas)))
    };
    let held = catalog.shards().map(|(_, shard)| (shard.group, replicas(shard)));
    Survivors { replicas: held.filter(|(_, replicas)| !replicas.is_empty()).collect(), nodes, term_max: 7 }
}

fn recover_controller(catalog: &Catalog, survivors: &Survivors) -> (Catalog, RecoveryPlan) {
    recover_controller_at(catalog, survivors, at_hour(2))
}

/// The catalog once node 3 has continued alone, and its shards are replaced.
pub(crate) fn recovered_on_node_3(catalog: &Catalog, now: UnixMillis) -> Catalog {
    let (mut after, _) = recover_controller_at(catalog, &survivors(catalog, &[3]), now);
    settle(&mut after, &[]);
    after
}

fn recover_controller_at(catalog: &Catalog, survivors: &Survivors, now: UnixMillis) -> (Catalog, RecoveryPlan) {
    let founder = *survivors.nodes.first().unwrap();
    let new = NewController { former_id: "c1".to_owned(), cluster_id: "c2".to_owned(), founder, now };
    let (after, plan) = catalog.recovered(&new, survivors).unwrap();
    after.check().unwrap();
    assert_eq!(Catalog::decode(&after.encode()).unwrap(), after);
    (after, plan)
}

fn change(change: RecoveryChange) -> Command {
    Command::ChangeRecovery { change, now: at_hour(2) }
}

fn recover_shards(catalog: &Catalog, survivors: &Survivors) -> (Catalog, RecoveryPlan) {
    let (mut after, plan) = (catalog.clone(), catalog.plan_shard_recovery(survivors));
    after.apply(&change(RecoveryChange::Recover(plan.clone()))).unwrap();
    after.check().unwrap();
    (after, plan)
}

/// Each group has a leader, which seals its log if the catalog asks for it or the group is among `sealed`.
fn observed(catalog: &Catalog, sealed: &[GroupId]) -> Observations {
    let mut observed = all_ready(catalog);
    for (stream, shard) in catalog.shards() {
        let is_sealed = thalweg_catalog::ReplicaSpec::of(catalog, stream, shard).seal.is_some();
        let sealed_at = (is_sealed || sealed.contains(&shard.group)).then(|| last_number(shard));
        observed.get_mut(&shard.group).unwrap().sealed_at = sealed_at;
    }
    observed
}

/// Takes the steps of the controller's leader until none is due.
fn settle(catalog: &mut Catalog, sealed: &[GroupId]) {
    for _ in 0..20 {
        let observed = observed(catalog, sealed);
        let mut commands = recovery::next_commands(catalog, stream(catalog), &observed, 1, at_hour(2));
        for running in catalog.reshards() {
            if let Step::Propose(command) = reshard::next_step(catalog, running, &observed, at_hour(2)) {
                commands.push(command);
            }
        }
        if commands.is_empty() {
            assert!(catalog.reshards().next().is_none() && catalog.stale_shards().next().is_none());
            return assert!(tiles(stream(catalog).open_shards()));
        }
        for command in commands {
            catalog.apply(&command).unwrap();
            catalog.check().unwrap();
        }
    }
    panic!("the recovery does not end");
}

fn losses(plan: &RecoveryPlan) -> Vec<ShardLoss> {
    plan.shards.iter().map(|shard| shard.loss).collect()
}

#[test]
fn a_shard_that_lost_its_majority_keeps_its_records_and_another_takes_the_new_ones() {
    let before = cluster_with_stream(2);
    let (mut after, plan) = recover_controller(&before, &survivors(&before, &[3]));
    assert_eq!((losses(&plan), &plan.lost_nodes), (vec![ShardLoss::Recent; 2], &ids(&[1, 2])));
    let cluster = after.cluster().unwrap();
    assert_eq!((&*cluster.id, &*cluster.former[0].id, cluster.former.len()), ("c2", "c1", 1));
    assert_eq!((after.controller_voters(), after.feature_level()), (&ids(&[3])[..], FeatureLevel::RECOVERY));
    assert_eq!([1, 2, 3].map(|id| after.node(NodeId(id)).unwrap().is_excluded), [true, true, false]);
    assert!(after.next_group().0 > before.next_group().0 + 1000, "the lost nodes may have given ids since");
    assert_eq!([1, 2].map(|id| after.may_have_lost_stream(StreamId(id))), [false, true]);

    for spec in desired_replicas(&after, NodeId(3)) {
        assert!(spec.seal.is_some() && spec.is_sealed_by_recovery && !spec.writable && !spec.bootstrap);
        assert!(spec.continuation.is_some_and(|it| it.node == NodeId(3) && it.term > 7));
    }
    settle(&mut after, &[]);
    for old in [0, 1] {
        let parent = shard(&after, old);
        assert_eq!(parent.replicas, ids(&[3]));
        let child = stream(&after).children_of(ShardId(old))[0];
        assert!(parent.ending() > Some(last_number(parent)), "a consumer may have read further");
        assert!(Some(child.starting()) > parent.ending());
    }
}

/// A consumer may have read children that only the lost nodes knew of.
#[test]
fn new_shards_have_no_id_that_the_lost_nodes_have_given() {
    let survivors_know = cluster_with_stream(2);
    let mut lost = survivors_know.clone();
    reshard_now(&mut lost, split(0), at_hour(1));
    let (mut after, _) = recover_controller(&survivors_know, &survivors(&survivors_know, &[3]));
    settle(&mut after, &[]);
    let first = stream(&after).open_shards().next().unwrap().id.0;
    reshard_now(&mut after, split(first), at_hour(3));
    let new = || stream(&after).shards.iter().filter(|shard| !shard.parents.is_empty());
    assert_eq!(new().count(), 4);
    assert!(new().all(|shard| stream(&lost).shards.get(shard.id).is_none()));
}

#[test]
fn a_shard_with_a_surviving_majority_goes_on_and_one_without_a_replica_is_replaced() {
    let mut before = cluster(&["a", "b", "c", "d", "e"]);
    create_stream(&mut before, NewStream { replication: 1, ..NewStream::named(name("s"), 5) }, START);
    let (mut after, plan) = recover_controller(&before, &survivors(&before, &[1, 2]));
    assert_eq!(losses(&plan), [ShardLoss::All; 3]);
    settle(&mut after, &[]);
    for (_, was) in before.shards() {
        let is = shard(&after, was.id.0);
        assert_eq!(is.is_open() && is.replicas == was.replicas, was.replicas[0] <= NodeId(2));
    }
}

#[test]
fn one_of_two_replicas_proves_that_nothing_is_missing_unless_it_is_fenced() {
    let mut before = cluster(&["a", "b", "c"]);
    create_stream(&mut before, NewStream { replication: 2, ..NewStream::named(name("s"), 1) }, START);
    let [kept, lost] = shard(&before, 0).replicas[..] else { panic!("it has two replicas") };
    let mut left = survivors(&before, &[kept.0]);
    let (mut after, plan) = recover_shards(&before, &left);
    assert_eq!((losses(&plan), plan.lost_nodes), (vec![ShardLoss::None], vec![lost]), "the third node has no replica");
    assert!(desired_replicas(&after, kept)[0].writable);
    let returns = Command::ChangeNode { node: lost, change: NodeChange::MarkAlive, now: at_hour(3) };
    assert_eq!(after.apply(&returns), Err(Refusal::NodeExcluded { node: lost }));
    assert_eq!(after.cluster().unwrap().last_loss_ms, 0);

    let (_, plan) = recover_controller(&before, &left);
    assert_eq!(losses(&plan), [ShardLoss::Recent], "the other replica may have been recovered without this one");

    left.replicas.values_mut().flatten().for_each(|replica| replica.integrity = LogIntegrity::InDoubt);
    let (after, plan) = recover_shards(&before, &left);
    assert_eq!((losses(&plan), after.cluster().unwrap().last_loss_ms), (vec![ShardLoss::Recent], at_hour(2).0));
    assert_eq!(plan.lost_nodes.len(), 2, "the third node may have an outdated replica");
}

#[test]
fn a_shard_is_recovered_if_its_nodes_run_but_have_lost_its_log() {
    let before = cluster_with_stream(1);
    let left = Survivors { replicas: [].into(), ..survivors(&before, &[1, 2, 3]) };
    let (_, plan) = recover_shards(&before, &left);
    assert_eq!((losses(&plan), plan.lost_nodes), (vec![ShardLoss::All], vec![]));
}

#[test]
fn a_second_recovery_does_not_use_a_replica_that_the_first_has_set_aside() {
    let mut catalog = cluster_with_stream(1);
    let aside = SetAsideReplica { node: NodeId(2), group: shard(&catalog, 0).group };
    catalog
        .apply(&change(RecoveryChange::Recover(RecoveryPlan { set_aside: vec![aside], ..Default::default() })))
        .unwrap();
    for recover in [recover_shards, recover_controller] {
        let hosts = |nodes| recover(&catalog, &survivors(&catalog, nodes)).1.shards[0].hosts.clone();
        assert_eq!(hosts(&[2, 3]), ids(&[3]));
        assert_eq!(hosts(&[2]), ids(&[2]), "it is the last copy");
    }
}

#[test]
fn a_plan_is_refused_once_a_shard_has_changed() {
    let before = cluster_with_stream(1);
    let (mut after, plan) = recover_shards(&before, &survivors(&before, &[3]));
    assert_eq!(after.apply(&change(RecoveryChange::Recover(plan))), Err(Refusal::RecoveryOutdated));
}

#[test]
fn an_unknown_replica_is_set_aside_until_it_is_discarded_and_the_sealed_parent_is_replaced() {
    let known = cluster_with_stream(1);
    let mut lost = known.clone();
    reshard_now(&mut lost, split(0), at_hour(1));
    let (mut after, plan) = recover_controller(&known, &survivors(&lost, &[2, 3]));
    assert!(plan.shards.is_empty(), "the parent has a majority");
    let children = [1, 2].map(|id| shard(&lost, id).group);
    let aside = |node| children.map(|group| SetAsideReplica { node: NodeId(node), group });
    assert_eq!(Vec::from_iter(after.set_aside()), [aside(2), aside(3)].concat());

    settle(&mut after, &[shard(&known, 0).group]);
    assert!(shard(&after, 0).closed_at().is_some());
    after.apply(&change(RecoveryChange::DiscardSetAside)).unwrap();
    assert_eq!(after.set_aside().count(), 0);
}

#[test]
fn a_shard_that_has_moved_since_the_catalog_keeps_the_replicas_of_its_log() {
    let mut before = cluster(&["a", "b", "c", "d", "e", "f"]);
    create_stream(&mut before, NewStream::named(name("s"), 1), START);
    let was = shard(&before, 0);
    let others = Vec::from_iter(before.nodes().map(|node| node.id).filter(|node| !was.replicas.contains(node)));
    let replicas = [(was.group, Vec::from_iter(others.iter().map(|node| replica(*node, &others))))].into();
    let (after, plan) =
        recover_controller(&before, &Survivors { nodes: others.iter().copied().collect(), replicas, term_max: 1 });
    assert!(plan.shards.is_empty() && plan.set_aside.is_empty());
    assert_eq!(shard(&after, 0).replicas, others);
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(128))]

    #[test]
    fn whatever_is_lost_in_whatever_step_every_replica_stays_and_every_range_takes_writes(
        lost in proptest::collection::btree_set(1u64..=5, 1..5),
        replication in 1u32..=5,
        steps in 0usize..3,
        controller_survives: bool,
    ) {
        let mut before = cluster(&["a", "b", "c", "d", "e"]);
        create_stream(&mut before, NewStream { replication, ..NewStream::named(name("s"), 3) }, START);
        reshard_now(&mut before, split(1), at_hour(1));
        if steps > 0 {
            before.apply(&plan(&before, split(0), at_hour(1))).unwrap();
        }
        let running = before.reshards().next().map(|running| running.id);
        if let Some(reshard) = running.filter(|_| steps > 1) {
            before.apply(&Command::SealParents { reshard }).unwrap();
        }
        let left = survivors(&before, &Vec::from_iter((1..=5).filter(|id| !lost.contains(id))));
        let recover = if controller_survives { recover_shards } else { recover_controller };
        let (mut after, plan) = recover(&before, &left);
        // The controller marks the other lost nodes dead in time.
        for node in ids(&Vec::from_iter(lost)) {
            after.apply(&Command::ChangeNode { node, change: NodeChange::MarkDead, now: at_hour(2) }).unwrap();
        }
        settle(&mut after, &[]);
        for (group, replicas) in &left.replicas {
            let (_, shard) = after.shard_of_group(*group).unwrap();
            prop_assert!(replicas.iter().all(|replica| shard.hosts().any(|host| host == replica.node)));
        }
        for recovered in &plan.shards {
            let (_, shard) = after.shard_of_group(recovered.group).unwrap();
            prop_assert!(recovered.loss == ShardLoss::None || shard.closed_at().is_some());
        }
        for shard in stream(&after).open_shards() {
            let alive = shard.replicas.iter().filter(|node| left.nodes.contains(node)).count();
            prop_assert!(2 * alive > shard.replicas.len() && !shard.is_sealed_by_recovery, "{shard:?}");
        }
    }
}

#[test]
fn a_lost_increase_of_the_retention_can_be_repeated_before_anything_expires() {
    let mut after = recovered_on_node_3(&cluster_with_stream(1), at_hour(100));
    let deletable_until = |catalog: &Catalog, now| desired_replicas(catalog, NodeId(3))[0].deletable_until(now);
    assert_eq!(deletable_until(&after, at_hour(105)), UnixMillis(0));
    assert_eq!(desired_replicas(&after, NodeId(3))[0].expired_until(at_hour(105)), UnixMillis(0), "nothing is hidden");
    assert_eq!(stream(&after).trim_horizon(at_hour(105)), stream(&after).created_at, "closed shards stay listed");
    assert_eq!(deletable_until(&after, at_hour(106)), at_hour(82));

    let raise = |now| Command::SetRetention { stream: name("s"), hours: 96, change: RetentionChange::Increase, now };
    let mut late = after.clone();
    late.apply(&raise(at_hour(106))).unwrap();
    assert_eq!(deletable_until(&late, at_hour(106)), at_hour(82), "what has expired stays deleted");
    after.apply(&raise(at_hour(101))).unwrap();
    assert_eq!(deletable_until(&after, at_hour(101)), at_hour(5), "the new retention applies at once");
}
