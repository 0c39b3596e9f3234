//! The catalog after the loss of most nodes: it serves again, keeps what survives, and gives no number twice.

use std::collections::{BTreeMap, BTreeSet};

use proptest::prelude::*;
use thalweg_catalog::{
    Catalog, Command, FormerCluster, Losses, NewStream, NodeState, ShardState, Step, StreamStatus, Survivors, create,
    desired_replicas,
};
use thalweg_types::{GroupId, NodeId, ShardId};

use crate::support::*;

/// The survivors `nodes`, with all replicas that the catalog gives them.
fn survivors(catalog: &Catalog, nodes: &[u64]) -> Survivors {
    let nodes: BTreeSet<NodeId> = ids(nodes).into_iter().collect();
    let held = catalog
        .shards()
        .map(|(_, shard)| (shard.group, shard.hosts().filter(|host| nodes.contains(host)).collect::<Vec<NodeId>>()));
    let holders: BTreeMap<GroupId, Vec<NodeId>> = held.filter(|(_, holders)| !holders.is_empty()).collect();
    let founder = *nodes.first().unwrap();
    Survivors { cluster_id: "c2".to_owned(), founder, nodes, holders, fenced: BTreeMap::new(), now: at_hour(2) }
}

fn open(catalog: &mut Catalog) {
    let Some(Step::Propose(opened)) = create::next_step(stream(catalog), &all_ready(catalog)) else {
        panic!("the stream opens once all groups are ready");
    };
    catalog.apply(&opened).unwrap();
    catalog.check().unwrap();
}

#[test]
fn a_shard_that_lost_its_majority_keeps_its_records_and_another_takes_the_new_ones() {
    let before = cluster_with_stream(2);
    let (mut after, losses) = before.recovered(&survivors(&before, &[3])).unwrap();
    after.check().unwrap();
    assert_eq!(Catalog::decode(&after.encode()).unwrap(), after);
    let both = [0, 1].map(|id| (name("s"), ShardId(id))).to_vec();
    assert_eq!(losses, Losses { lost: Vec::new(), uncertain: both });
    let (cluster, former) = (after.cluster().unwrap(), FormerCluster { id: "c1".to_owned(), lost_nodes: ids(&[1, 2]) });
    assert_eq!((&*cluster.id, &cluster.former), ("c2", &vec![former]));
    assert_eq!(after.controller_voters(), ids(&[3]));
    let is_dead = |id| matches!(after.node(NodeId(id)).unwrap().state, NodeState::Dead { .. });
    assert_eq!([1, 2, 3].map(is_dead), [true, true, false]);
    assert!(after.next_group().0 > before.next_group().0 + 1000, "the lost nodes may have given ids since");
    assert_eq!(after.recovered_on(NodeId(3)).len(), 2);

    let specs = desired_replicas(&after, NodeId(3));
    assert_eq!(specs.iter().filter(|spec| spec.bootstrap).count(), 2, "the new shards");
    assert!(specs.iter().all(|spec| spec.bootstrap || (spec.seal.is_some() && spec.closed && !spec.writable)));
    open(&mut after);
    assert_eq!(stream(&after).status, StreamStatus::Active);
    assert!(tiles(stream(&after).open_shards()));
    assert!(after.recovered_on(NodeId(3)).is_empty(), "no later start continues a group alone");
    for old in [0, 1] {
        let parent = shard(&after, old);
        assert!(matches!(parent.state, ShardState::Closed { .. }) && parent.replicas == ids(&[3]));
        let child = stream(&after).children_of(ShardId(old))[0];
        assert!(child.starting() > last_number(parent) && Some(child.starting()) > parent.ending());
    }
}

/// A consumer may have read children that only the lost nodes knew of.
#[test]
fn new_shards_have_no_id_that_the_lost_nodes_have_given() {
    let survivors_know = cluster_with_stream(2);
    let mut lost = survivors_know.clone();
    reshard_now(&mut lost, split(0), at_hour(1));
    let (mut after, _) = survivors_know.recovered(&survivors(&survivors_know, &[3])).unwrap();
    open(&mut after);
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
    let (mut after, losses) = before.recovered(&survivors(&before, &[1, 2])).unwrap();
    after.check().unwrap();
    assert_eq!((losses.lost.len(), losses.uncertain.len()), (3, 0));
    open(&mut after);
    for kept in before.shards().map(|(_, shard)| shard).filter(|shard| shard.replicas[0] <= NodeId(2)) {
        assert_eq!(shard(&after, kept.id.0), kept);
    }
    assert!(losses.lost.iter().all(|(stream, id)| after.shard(stream, *id).is_none()));
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn whatever_is_lost_in_whatever_step_every_stream_opens_again(
        lost in proptest::collection::btree_set(1u64..=5, 1..5), steps in 0usize..4,
    ) {
        let mut before = cluster(&["a", "b", "c", "d", "e"]);
        create_stream(&mut before, NewStream::named(name("s"), 3), START);
        reshard_now(&mut before, split(1), at_hour(1));
        if steps > 0 {
            before.apply(&plan(&before, split(0), at_hour(1))).ok();
        }
        let running = before.reshards().next().map(|running| running.id);
        if let Some(reshard) = running.filter(|_| steps > 1) {
            before.apply(&Command::SealParents { reshard }).unwrap();
        }
        let left: Vec<u64> = (1..=5).filter(|id| !lost.contains(id)).collect();
        let (mut after, losses) = before.recovered(&survivors(&before, &left)).unwrap();
        after.check().unwrap();
        prop_assert_eq!(after.digest(), Catalog::decode(&after.encode()).unwrap().digest());
        if stream(&after).status == StreamStatus::Creating {
            open(&mut after);
        }
        prop_assert!(tiles(stream(&after).open_shards()));
        for (_, id) in &losses.uncertain {
            prop_assert!(shard(&after, id.0).closed_at().is_some());
        }
    }
}
