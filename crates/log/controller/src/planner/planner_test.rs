//! The planner against a model cluster, which checks every plan before it carries it out.

use std::collections::BTreeSet;

use thalweg_catalog::placement::mix;

use super::balance::BALANCE_TRANSFERS_MAX;
use super::repair::TRANSFERS_MAX;
use super::*;

const GB: f64 = 1e9;

#[derive(Clone, Default)]
struct Cluster {
    nodes: Vec<Node>,
    shards: Vec<Shard>,
    random: u64,
    copied_bytes: f64,
}

impl Cluster {
    /// Nodes of 1,000 GB in these zones, with one stream whose replicas have 1 GB.
    fn new(zones: &[usize], shards: usize) -> Cluster {
        let mut cluster = Cluster::default();
        zones.iter().for_each(|zone| cluster.join(*zone, 1_000.0 * GB));
        cluster.create(shards, 3, GB);
        cluster
    }

    fn below(&mut self, bound: usize) -> usize {
        self.random = mix(self.random);
        self.random as usize % bound
    }

    fn join(&mut self, zone: usize, capacity_bytes: f64) {
        self.nodes.push(Node {
            zone,
            state: State::Active,
            is_connected: true,
            is_writable: true,
            is_fit_to_lead: true,
            disk: Some(Disk { capacity_bytes, free_bytes: capacity_bytes }),
            memory_max: 1e6,
            running_memory_max: 2e6,
        });
    }

    fn create(&mut self, shards: usize, replication: usize, bytes: f64) {
        let stream = self.shards.last().map_or(0, |shard| shard.stream + 1);
        let like = Shard { stream, replication, bytes, is_open: true, memory: 1.0, ..Shard::default() };
        for replicas in self.layout().place(&[], &vec![replication; shards], self.random) {
            let seed = self.shards.len() as u64;
            self.shards.push(Shard { seed, leader: Some(replicas[0]), replicas, ..like.clone() });
        }
    }

    /// Sums a value over the replicas of each node, including those that arrive or leave.
    fn sum(&self, value: impl Fn(&Shard, usize) -> f64) -> Vec<f64> {
        let mut sums = vec![0.0; self.nodes.len()];
        for shard in &self.shards {
            shard.replicas.iter().chain(&shard.leaving).for_each(|node| sums[*node] += value(shard, *node));
        }
        sums
    }

    fn count(&self, counts: impl Fn(&Shard, usize) -> bool) -> Vec<i32> {
        self.sum(|shard, node| f64::from(counts(shard, node))).into_iter().map(|sum| sum as i32).collect()
    }

    fn shares(&self) -> Vec<f64> {
        self.sum(|shard, node| shard.bytes / self.nodes[node].disk.map_or(f64::MAX, |disk| disk.capacity_bytes))
    }

    fn receiving(&self) -> Vec<i32> {
        self.count(|shard, node| shard.leader.is_some() && is_target(shard, node))
    }

    fn zones(&self, replicas: &[usize]) -> usize {
        BTreeSet::from_iter(replicas.iter().map(|node| self.nodes[*node].zone)).len()
    }

    fn layout(&self) -> Layout {
        let mut nodes = self.nodes.clone();
        let used = self.sum(|shard, node| if is_target(shard, node) { 0.0 } else { shard.bytes });
        for (node, used) in nodes.iter_mut().zip(used) {
            node.disk.iter_mut().for_each(|disk| disk.free_bytes = (disk.capacity_bytes - used).max(0.0));
        }
        Layout::new(nodes, self.shards.clone())
    }

    /// Plans once, and starts the transfers.
    fn step(&mut self, balancing: Balancing) -> Plan {
        let plan = self.layout().plan(balancing, true, self.random);
        let mut started = Vec::new();
        for (index, replicas) in &plan.changes {
            let old = self.shards[*index].clone();
            let hosts = old.replicas.iter().chain(&old.leaving).copied();
            let voters = Vec::from_iter(hosts.filter(|node| !is_target(&old, *node)));
            assert_eq!(BTreeSet::from_iter(replicas).len(), replicas.len());
            assert!(replicas.len() >= voters.len().min(old.replication));
            let targets = replicas.iter().filter(|node| !voters.contains(node));
            let transfers = Vec::from_iter(targets.map(|&to| Transfer { to, bytes_left: old.bytes, is_stuck: false }));
            let leaving = Vec::from_iter(voters.iter().copied().filter(|node| !replicas.contains(node)));
            let is_moving = !transfers.is_empty() || !leaving.is_empty();
            let new = Shard { replicas: replicas.clone(), transfers, leaving, is_moving, ..old.clone() };
            for transfer in new.transfers.iter().filter(|transfer| !is_target(&old, transfer.to)) {
                let is_optional = new.purpose(&self.nodes) == Purpose::Balance;
                assert!(!is_optional || self.zones(replicas) >= self.zones(&voters), "{old:?} became {new:?}");
                started.push((transfer.to, is_optional));
                self.copied_bytes += old.bytes;
            }
            self.shards[*index] = new;
        }
        let shares = self.shares();
        let receiving = self.receiving();
        for (to, is_optional) in started {
            assert!(shares[to] <= if is_optional { 0.8 } else { 0.9 }, "node {to} is overfilled: {shares:?}");
            assert!(receiving[to] <= if is_optional { BALANCE_TRANSFERS_MAX } else { TRANSFERS_MAX });
        }
        plan
    }

    /// Plans, and completes most moves, until nothing is left to do. Returns the obstacles.
    fn settle(&mut self, balancing: Balancing) -> Vec<(Option<usize>, Cause)> {
        for _ in 0..2_000 {
            let plan = self.step(balancing);
            if plan.changes.is_empty() && self.shards.iter().all(|shard| !shard.is_moving || shard.leader.is_none()) {
                return plan.obstacles.iter().map(|obstacle| (obstacle.node, obstacle.cause)).collect();
            }
            for index in 0..self.shards.len() {
                let is_slow = self.below(8) == 0;
                let shard = &mut self.shards[index];
                if shard.leader.is_some() && !(shard.is_moving && is_slow) {
                    shard.transfers.clear();
                    shard.leaving.clear();
                    shard.is_moving = false;
                    shard.leader =
                        Some(shard.replicas[0]).filter(|node| self.nodes[*node].is_fit_to_lead).or(shard.leader);
                }
            }
        }
        panic!("the planner does not converge");
    }

    /// Unequal nodes, of which a fifth is new, and streams whose shards differ in size by up to 256 times.
    fn skewed(seed: u64, nodes: usize, zones: usize, shards: usize) -> Cluster {
        let mut cluster = Cluster { random: seed, ..Cluster::default() };
        for node in 0..nodes {
            while node == nodes * 4 / 5 && cluster.shards.len() < shards {
                let width = 1 + cluster.below(shards / 4);
                let replication = [1, 3, 3, 3, 5][cluster.below(5)];
                cluster.create(width, replication, 0.0);
            }
            let terabytes = 1 + cluster.below(4);
            cluster.join(node % zones, terabytes as f64 * 1_000.0 * GB);
        }
        for shard in &mut cluster.shards {
            shard.bytes = ((1 + mix(shard.seed) % 4) << (mix(seed ^ shard.stream as u64) % 7)) as f64;
            shard.is_open = mix(seed ^ shard.seed) % 4 >= seed % 3;
        }
        let fullest = cluster.shares().into_iter().fold(0.0, f64::max);
        let scale = ((50 + cluster.below(50)) as f64 / 100.0 / fullest).floor();
        cluster.shards.iter_mut().for_each(|shard| shard.bytes *= scale);
        cluster
    }
}

fn is_target(shard: &Shard, node: usize) -> bool {
    shard.transfers.iter().any(|transfer| transfer.to == node)
}

fn range(counts: &[i32]) -> i32 {
    counts.iter().max().unwrap() - counts.iter().min().unwrap()
}

/// `PLANNER_SEEDS` sets the number of clusters.
#[test]
fn unequal_nodes_with_skewed_streams_converge_safely_and_then_stay_still() {
    for seed in 0..std::env::var("PLANNER_SEEDS").map_or(6, |seeds| seeds.parse().unwrap()) {
        let nodes = if seed % 16 == 0 { 100 } else { 8 + mix(seed) as usize % 23 };
        let zones = [1, 2, 3, 5, nodes][seed as usize % 5];
        println!("seed {seed}: {nodes} nodes in {zones} zones");
        let mut cluster = Cluster::skewed(seed, nodes, zones, (nodes * 8).min(300));
        cluster.step(Balancing::Full);
        for state in [State::Dead, State::Draining] {
            let node = cluster.below(nodes);
            cluster.nodes[node].state = state;
            cluster.step(Balancing::Full);
        }
        assert_eq!(cluster.settle(Balancing::Full), []);
        let layout = cluster.layout();
        for shard in &cluster.shards {
            assert_eq!(shard.replicas.iter().filter(|node| layout.is_active(**node)).count(), shard.replication);
        }
        let stored: f64 = cluster.sum(|shard, _| shard.bytes).iter().sum();
        assert!(cluster.copied_bytes < 1.5 * stored, "copied {} times the data", cluster.copied_bytes / stored);
        // Otherwise the zones decide how full their disks are.
        if zones == 1 || zones == nodes {
            let shares = cluster.shares();
            let mean = layout.mean_share.unwrap();
            let heavy = cluster.count(|shard, _| layout.weight(shard) > 0.0);
            for node in layout.active() {
                let is_divisible = heavy[node] > 1;
                assert!(shares[node] < 1.5 * mean || !is_divisible, "node {node} of {shares:?}, mean {mean}");
            }
        }
        // Fluctuating capacities may tip a few decisions once, but must not keep replicas moving.
        let calm = cluster.nodes.clone();
        let copied = [0, 1, 0, 1, 0, 1, 0, 1].map(|phase| {
            cluster.nodes = calm.clone();
            let disks = cluster.nodes.iter_mut().skip(phase).step_by(2).flat_map(|node| &mut node.disk);
            disks.for_each(|disk| disk.capacity_bytes *= 1.01);
            cluster.settle(Balancing::Full);
            cluster.copied_bytes
        });
        assert_eq!(copied[5], copied[7]);
    }
}

#[test]
#[ignore = "prints a figure"]
fn planning_time_of_a_large_cluster() {
    let mut cluster = Cluster::skewed(1, 30, 3, 50_000);
    for state in [State::Active, State::Dead] {
        cluster.nodes[0].state = state;
        let began = std::time::Instant::now();
        assert!(!cluster.layout().plan(Balancing::Full, true, 0).changes.is_empty());
        println!("{} shards, node 0 is {state:?}: {:?}", cluster.shards.len(), began.elapsed());
    }
}

#[test]
fn new_nodes_take_their_part_of_each_streams_shards_and_leaders() {
    for zones in [[0, 0, 0], [0, 1, 2]] {
        let mut cluster = Cluster::new(&zones, 12);
        [0.0, 0.0, 40.0 * GB].into_iter().for_each(|bytes| cluster.create(12, 3, bytes));
        zones.into_iter().for_each(|zone| cluster.join(zone, 1_000.0 * GB));
        assert_eq!(cluster.step(Balancing::Off), Plan::default());
        cluster.settle(Balancing::Full);
        for stream in 0..4 {
            assert_eq!(cluster.count(|shard, _| shard.stream == stream), [6; 6]);
            assert_eq!(cluster.count(|shard, node| shard.stream == stream && shard.replicas[0] == node), [2; 6]);
        }
        assert!(cluster.copied_bytes < 1.1 * 18.0 * 41.0 * GB, "little more than half of the data moves");
    }
}

#[test]
fn what_an_earlier_release_has_balanced_stays_in_place_during_an_upgrade() {
    let mut cluster = Cluster::new(&[0; 3], 12);
    cluster.create(12, 3, 0.0);
    (0..3).for_each(|_| cluster.join(0, 1_000.0 * GB));
    cluster.shards[12..].iter_mut().flat_map(|shard| &mut shard.replicas).for_each(|node| *node += 3);
    assert_eq!(cluster.step(Balancing::Counts), Plan::default());
    cluster.join(0, 0.0);
    cluster.nodes[6].disk = None;
    cluster.settle(Balancing::Counts);
    assert!(range(&cluster.count(|_, _| true)) <= 1, "a node that reports no disk still gets its part");
}

#[test]
fn a_node_whose_disk_is_full_of_other_files_sheds_its_replicas_even_during_an_upgrade() {
    let Cluster { mut nodes, shards, .. } = Cluster::new(&[0; 4], 4);
    nodes[2].is_writable = false;
    nodes[2].disk = Some(Disk { capacity_bytes: 1_000.0 * GB, free_bytes: 0.0 });
    for balancing in [Balancing::Counts, Balancing::Full] {
        let plan = Layout::new(nodes.clone(), shards.clone()).plan(balancing, false, 0);
        assert_eq!(plan.changes.len(), 3, "{plan:?}");
        assert!(plan.changes.values().all(|replicas| !replicas.contains(&2)), "{plan:?}");
    }
}

#[test]
fn new_shards_and_their_leaders_are_even_and_span_all_zones() {
    for seed in 0..200 {
        let cluster = Cluster::new(&[0, 1, 2].repeat(1 + seed % 4), 1 + seed / 4);
        assert!(range(&cluster.count(|_, _| true)) <= 1);
        assert!(range(&cluster.count(|shard, node| shard.replicas[0] == node)) <= 1);
        assert!(cluster.shards.iter().all(|shard| cluster.zones(&shard.replicas) == 3));
    }
}

#[test]
fn new_shards_use_full_and_disconnected_nodes_only_if_they_must() {
    let mut cluster = Cluster::new(&[0; 4], 0);
    cluster.join(0, 0.0);
    cluster.nodes[0].is_connected = false;
    cluster.create(6, 3, 0.0);
    assert_eq!(cluster.count(|_, _| true), [0, 6, 6, 6, 0]);
    cluster.create(6, 5, 0.0);
    assert!(cluster.shards[6..].iter().all(|shard| shard.replicas[4] == 0));
}

#[test]
fn a_repair_copies_only_what_was_lost_keeps_the_zones_and_is_faster_with_more_nodes() {
    let mut cluster = Cluster::new(&[0, 1, 2].repeat(10), 1_000);
    cluster.nodes[0].state = State::Dead;
    cluster.shards.iter_mut().for_each(|shard| shard.leader = shard.replicas.iter().copied().find(|node| *node != 0));
    cluster.step(Balancing::Off);
    assert_eq!(cluster.receiving().iter().sum::<i32>(), 9 * TRANSFERS_MAX);
    cluster.settle(Balancing::Off);
    assert_eq!(cluster.copied_bytes, 100.0 * GB);
    assert!(cluster.shards.iter().all(|shard| cluster.zones(&shard.replicas) == 3));
}

#[test]
fn a_blocked_repair_names_its_cause_and_the_lost_replica_stays_without_leading() {
    let mut cluster = Cluster::new(&[0, 1, 2], 6);
    cluster.nodes[0].state = State::Dead;
    assert_eq!(cluster.settle(Balancing::Full), [(Some(0), Cause::TooFewNodes)]);
    assert!(cluster.shards.iter().all(|shard| shard.replicas[2] == 0));
    cluster.join(0, 1_000.0 * GB);
    cluster.nodes[3].is_connected = false;
    assert_eq!(cluster.settle(Balancing::Off), [(Some(0), Cause::Disconnected)]);
    cluster.join(1, 3.0 * GB);
    assert_eq!(cluster.settle(Balancing::Off), [(Some(0), Cause::NoSpace)]);
    assert_eq!(cluster.count(|_, _| true), [4, 6, 6, 0, 2]);
    cluster.nodes[3].is_connected = true;
    assert_eq!(cluster.settle(Balancing::Full), []);
    assert!(cluster.shards.iter().all(|shard| cluster.zones(&shard.replicas) == 3), "the zones are separated again");
}

#[test]
fn a_drain_hands_its_leaders_to_a_fit_node_or_reports_that_there_is_none() {
    let mut cluster = Cluster::new(&[0; 3], 6);
    cluster.nodes[0].state = State::Draining;
    cluster.nodes[1..].iter_mut().for_each(|node| node.is_fit_to_lead = false);
    assert!(cluster.settle(Balancing::Off).contains(&(Some(0), Cause::NoFitLeader)));
    cluster.nodes[2].is_fit_to_lead = true;
    assert_eq!(cluster.settle(Balancing::Off), [(Some(0), Cause::TooFewNodes)]);
    assert_eq!(cluster.count(|shard, node| shard.leader == Some(node)), [0, 2, 4]);
}

#[test]
fn a_transfer_that_cannot_finish_goes_to_another_node_or_is_taken_back() {
    let faults: [fn(&mut Cluster); 4] = [
        |cluster| cluster.shards[0].transfers[0].is_stuck = true,
        |cluster| cluster.nodes[3].state = State::Dead,
        |cluster| cluster.nodes[3].state = State::Draining,
        |cluster| cluster.nodes[3].disk.as_mut().unwrap().capacity_bytes = GB / 2.0,
    ];
    for fault in faults {
        let mut cluster = Cluster::new(&[0; 3], 1);
        cluster.join(0, 1_000.0 * GB);
        cluster.nodes[0].state = State::Draining;
        cluster.step(Balancing::Off);
        fault(&mut cluster);
        assert_eq!(cluster.clone().step(Balancing::Off).changes[&0][2], 0);
        cluster.join(0, 1_000.0 * GB);
        assert_eq!(cluster.step(Balancing::Off).changes[&0][2], 4);
    }
}

#[test]
fn repairs_displace_balancing_and_do_not_wait_for_shards_without_a_quorum() {
    let mut cluster = Cluster::new(&[0; 6], 200);
    cluster.join(0, 1_000.0 * GB);
    cluster.step(Balancing::Full);
    assert_eq!(cluster.receiving()[6], BALANCE_TRANSFERS_MAX);
    cluster.nodes[0].state = State::Dead;
    cluster.step(Balancing::Full);
    for shard in cluster.shards.iter_mut().filter(|shard| shard.is_moving) {
        assert_eq!(shard.purpose(&cluster.nodes), Purpose::Repair);
        shard.leader = None;
    }
    cluster.settle(Balancing::Off);
    assert!(cluster.shards.iter().all(|shard| !shard.replicas.contains(&0)));
}

#[test]
fn shards_gain_and_release_replicas_without_a_change_of_leaders_or_a_loss_of_zones() {
    let mut cluster = Cluster::new(&[0, 1, 2, 0], 6);
    let before = cluster.shards.clone();
    for replication in [1, 3, 2, 4, 3] {
        cluster.shards.iter_mut().for_each(|shard| shard.replication = replication);
        cluster.settle(Balancing::Off);
        for (old, new) in before.iter().zip(&cluster.shards) {
            assert_eq!((new.replicas.len(), new.replicas[0]), (replication, old.replicas[0]));
            assert_eq!(cluster.zones(&new.replicas), replication.min(3));
        }
    }
}
