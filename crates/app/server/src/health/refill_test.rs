//! What a node with a new disk waits for, while other nodes pause, die and return.

use std::sync::Arc;

use thalweg_catalog::{CatalogOperation, Command, NewStream, NodeChange, NodeRegistration};
use thalweg_types::{Incarnation, StreamName, UnixMillis};

use super::*;

const NOW: UnixMillis = UnixMillis(1);
/// The node with the new disk.
const NEW: u64 = 9;

/// A cluster with one shard, as the new node sees it.
#[derive(Clone)]
struct World {
    image: ClusterImage,
    up: BTreeSet<NodeId>,
}

fn ids(nodes: &[u64]) -> Vec<NodeId> {
    nodes.iter().copied().map(NodeId).collect()
}

fn orders() -> StreamName {
    "orders".parse().unwrap()
}

impl World {
    /// The nodes 1 to `nodes` with a shard on the first of them, and the new node.
    fn new(nodes: u64, replication: u32) -> World {
        let image = ClusterImage { controller_leader: Some(NodeId(1)), ..ClusterImage::default() };
        let mut world = World { image, up: BTreeSet::new() };
        let voters = ids(if nodes < 3 { &[1] } else { &[1, 2, 3] });
        world.apply(Command::FormCluster { cluster_id: "c".into(), token_secret: "s".into(), voters, now: NOW });
        (1..=nodes).for_each(|node| world.join(node));
        let wanted = NewStream { replication, ..NewStream::named(orders(), 1) };
        world.apply(CatalogOperation::CreateStream(wanted).command(&world.image.catalog, NOW, 1).unwrap());
        world.apply(Command::ShardsOpened { stream: orders(), id: world.image.catalog.stream(&orders()).unwrap().id });
        world.place(&Vec::from_iter(1..=nodes.min(replication.into())));
        world.settle();
        world.join(NEW);
        world
    }

    fn apply(&mut self, command: Command) {
        Arc::make_mut(&mut self.image.catalog).apply(&command).unwrap();
    }

    fn join(&mut self, node: u64) {
        self.apply(Command::RegisterNode { node: NodeRegistration::new(NodeId(node), Incarnation(node)), now: NOW });
        self.image.connected.insert(NodeId(node));
        self.up.insert(NodeId(node));
    }

    fn pause(&mut self, node: u64) {
        self.image.connected.remove(&NodeId(node));
        self.up.remove(&NodeId(node));
    }

    fn change(&mut self, node: u64, change: NodeChange) {
        self.apply(Command::ChangeNode { node: NodeId(node), change, now: NOW });
    }

    /// The node is declared dead, and the new node takes its vote in the controller.
    fn lose(&mut self, node: u64) {
        self.pause(node);
        self.change(node, NodeChange::MarkDead);
        let mut voters = self.image.catalog.controller_voters().to_vec();
        if !voters.contains(&NodeId(NEW)) {
            voters.iter_mut().filter(|voter| voter.0 == node).for_each(|voter| *voter = NodeId(NEW));
            self.apply(Command::SetControllerVoters { voters });
        }
    }

    fn shard(&self) -> Shard {
        self.image.catalog.shards().next().unwrap().1.clone()
    }

    fn place(&mut self, replicas: &[u64]) {
        self.apply(Command::SetReplicas { stream: orders(), shard: self.shard().id, replicas: ids(replicas) });
    }

    fn settle(&mut self) {
        let Shard { id, replicas, .. } = self.shard();
        self.apply(Command::ReplicasSettled { stream: orders(), shard: id, voters: replicas, placement: None });
    }

    fn refill_from(&self, new_from: GroupId) -> Refill {
        Refill::of(&self.image, Newcomer { id: NodeId(NEW), new_from, votes: true, up: &self.up })
    }

    fn refill(&self) -> Refill {
        self.refill_from(GroupId(u64::MAX))
    }

    /// Asserts that the node waits, whichever nodes are out of contact, and whether or not these are declared dead.
    #[track_caller]
    fn assert_waits_whoever_pauses(&self) {
        let nodes = Vec::from_iter(self.image.connected.iter().map(|node| node.0));
        for (paused, are_dead) in (0..1_u32 << nodes.len()).flat_map(|paused| [(paused, false), (paused, true)]) {
            let paused = Vec::from_iter((0..nodes.len()).filter(|at| paused & (1 << at) != 0).map(|at| nodes[at]));
            let mut world = self.clone();
            for node in &paused {
                world.pause(*node);
                if are_dead {
                    world.change(*node, NodeChange::MarkDead);
                }
            }
            assert!(!world.refill().is_done(), "ready without {paused:?} of {nodes:?}; dead: {are_dead}");
        }
    }
}

#[test]
fn no_pause_of_any_nodes_ends_the_wait_before_the_lost_replica_is_rebuilt() {
    for nodes in [3, 4, 5, 6] {
        let mut world = World::new(nodes, 3);
        world.pause(2);
        world.assert_waits_whoever_pauses();
        world.lose(2);
        world.assert_waits_whoever_pauses();
        world.place(&[1, 3, NEW]);
        world.assert_waits_whoever_pauses();
        world.settle();
        assert!(world.refill().is_done(), "{nodes} nodes");
    }
}

#[test]
fn a_replica_that_is_rebuilt_on_another_node_counts_only_when_the_lost_one_has_left_the_group() {
    let mut world = World::new(5, 3);
    world.lose(2);
    world.place(&[1, 3, 5]);
    world.assert_waits_whoever_pauses();
    world.settle();
    assert!(world.refill().is_done());
}

#[test]
fn a_lost_node_counts_as_missing_before_the_controller_notices_its_silence() {
    let mut world = World::new(3, 3);
    world.up.remove(&NodeId(2));
    assert_eq!(world.refill(), Refill { shards: 1, lacking: 1, stalled: 0, controller: true });
}

#[test]
fn a_draining_node_does_not_stand_in_for_the_lost_one() {
    let mut world = World::new(3, 3);
    world.change(3, NodeChange::Drain);
    world.lose(2);
    assert_eq!(world.refill().lacking, 1);
}

#[test]
fn an_additional_node_waits_neither_for_balancing_nor_for_newer_shards() {
    let mut world = World::new(3, 3);
    assert!(world.refill().is_done());
    world.place(&[1, 2, NEW]);
    assert!(world.refill().is_done());
    world.pause(3);
    assert_eq!((world.refill().lacking, world.refill_from(world.shard().group).lacking), (1, 0));
}

#[test]
fn a_small_cluster_waits_for_as_many_replicas_as_it_has_nodes() {
    for (nodes, grown) in [(1, &[1, NEW][..]), (2, &[1, 2, NEW])] {
        let mut world = World::new(nodes, 3);
        assert_eq!(world.refill().lacking, 1);
        world.place(grown);
        world.assert_waits_whoever_pauses();
        world.settle();
        assert!(world.refill().is_done(), "{nodes} nodes");
    }
}

#[test]
fn a_shard_with_one_or_two_replicas_delays_the_node_only_until_its_lost_node_is_dead() {
    for (nodes, replication, lost) in [(3, 1, 1), (3, 2, 2), (6, 2, 1), (2, 3, 2)] {
        let mut world = World::new(nodes, replication);
        world.pause(lost);
        assert_eq!(world.refill().lacking, 1);
        world.lose(lost);
        assert!(world.refill().is_done(), "{nodes} nodes, {replication} replicas");
    }
}

#[test]
fn a_shard_that_lost_its_majority_delays_the_node_until_an_operator_drains_the_dead_nodes() {
    for is_rebuilding in [false, true] {
        let mut world = World::new(6, 3);
        world.apply(Command::SetControllerVoters { voters: ids(&[4, 5, 6]) });
        world.lose(2);
        world.change(2, NodeChange::Drain);
        if is_rebuilding {
            world.place(&[1, 3, NEW]);
        }
        world.lose(3);
        let told = world.refill().to_string();
        assert!(told.contains("1 of them have no majority") && !world.refill().is_done(), "{told}");
        world.change(3, NodeChange::Drain);
        assert!(world.refill().is_done());
    }
}

#[test]
fn the_loss_of_a_replacement_does_not_excuse_a_shard_that_can_still_be_rebuilt() {
    let mut world = World::new(4, 3);
    world.place(&[1, 3, 4]);
    for lost in [2, 4] {
        world.lose(lost);
        world.change(lost, NodeChange::Drain);
    }
    world.place(&[1, 3, NEW]);
    assert_eq!(world.refill(), Refill { shards: 1, lacking: 1, stalled: 0, controller: false });
}

#[test]
fn nothing_is_known_without_a_leader_of_the_controller() {
    let mut world = World::new(3, 3);
    world.image.controller_leader = None;
    assert!(!world.refill().is_done());
}
