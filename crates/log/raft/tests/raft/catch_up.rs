//! Node 3 gets the entries that it has missed, while nodes 1 and 2 continue to write.

use std::num::NonZeroU64;
use std::time::Duration;

use thalweg_raft::{Fitness, Group, GroupOptions, RaftGroups};
use thalweg_types::{GroupId, NodeId};
use tokio::time::{Instant, sleep, timeout};

use crate::shaped::{Line, Network};
use crate::support::{Recorder, command, leader_of, put, trim};

const MB: usize = 1_000_000;
const SECOND: Duration = Duration::from_secs(1);
const FAST: Line = Line { bytes_per_s: 1e9, delay: Duration::from_millis(1) };

struct Scene {
    network: Network,
    nodes: Vec<RaftGroups>,
    /// The leaders of the groups that node 3 lacks.
    leaders: Vec<Group>,
}

impl Scene {
    /// Groups 1 to `groups`, each with `entries` of 1 MB.
    async fn new(groups: u64, entries: usize) -> Scene {
        let network = Network::new(FAST);
        let mut scene = Scene { nodes: network.start(3), network, leaders: Vec::new() };
        for group in 1..=groups {
            let leader = leader_of(&[scene.open(1, group).await, scene.open(2, group).await]).await;
            for _ in 0..entries {
                write(&leader, MB).await;
            }
            scene.leaders.push(leader);
        }
        scene
    }

    /// Node 1 leads the odd groups, and node 2 the even ones.
    async fn open(&self, node: usize, group: u64) -> Group {
        let initial_members = [2 - group % 2, 1 + group % 2, 3].map(NodeId).to_vec();
        let options = GroupOptions { preferred_leader: Some(initial_members[0]), initial_members, sync: true };
        self.nodes[node - 1].open(GroupId(group), options, Box::new(Recorder::default())).await.unwrap()
    }

    async fn start_catch_up(&self, limit: usize) {
        self.set_limit(limit);
        for leader in &self.leaders {
            self.open(3, leader.id().0).await;
        }
    }

    fn set_limit(&self, bytes_per_s: usize) {
        self.nodes.iter().for_each(|node| node.set_catch_up_limit(NonZeroU64::new(bytes_per_s as u64)));
    }

    fn lag_of(&self, leader: &Group) -> u64 {
        let last = |group: &Group| group.log().state().last.map_or(0, |(index, _)| index);
        last(leader) - last(&self.nodes[2].get(leader.id()).unwrap())
    }

    /// The entries that node 3 lacks.
    fn lag(&self) -> u64 {
        self.leaders.iter().map(|leader| self.lag_of(leader)).sum()
    }

    async fn gain_within(&self, time: Duration) -> u64 {
        let before = self.lag();
        sleep(time).await;
        before - self.lag()
    }

    fn assert_undisturbed(&self) {
        assert!(self.leaders.iter().all(|leader| leader.status().borrow().term == 1), "there was an election");
        assert!(self.nodes.iter().all(|node| node.fitness(node.node_id(), GroupId::CONTROLLER) == Fitness::Fit));
    }
}

/// Returns the latency.
async fn write(leader: &Group, bytes: usize) -> Duration {
    let began = Instant::now();
    leader.propose(command(vec![7; bytes])).await.unwrap().outcome().await.unwrap();
    began.elapsed()
}

#[tokio::test(start_paused = true)]
async fn a_rebuild_uses_most_of_a_slow_line_and_hardly_delays_other_writes() {
    for (bytes_per_s, groups, entries) in [(1e6, 2, 6), (5e6, 4, 10), (20e6, 1, 80)] {
        let scene = Scene::new(groups, entries).await;
        let other = leader_of(&[scene.open(1, 9).await, scene.open(2, 9).await, scene.open(3, 9).await]).await;
        scene.network.line.lock().bytes_per_s = bytes_per_s;
        let usual = write(&other, 100).await;
        scene.start_catch_up(0).await;
        let began = Instant::now();
        let mut writes = Vec::new();
        while scene.lag() > 0 && began.elapsed() < 60 * SECOND {
            let other = other.clone();
            writes.push(tokio::spawn(async move { write(&other, 100).await }));
            sleep(SECOND / 20).await;
        }
        let share = (groups as usize * entries * MB) as f64 / began.elapsed().as_secs_f64() / bytes_per_s;
        let mut latencies = futures::future::try_join_all(writes).await.unwrap();
        latencies.sort_unstable();
        let [median, p90] = [5, 9].map(|tenths| latencies[latencies.len() * tenths / 10]);
        println!("{bytes_per_s} B/s, {groups} groups: {share:.2} of the line; {usual:?} -> {median:?}, p90 {p90:?}");
        assert!(usual < SECOND / 100 && median <= 2 * usual && share > 0.65);
        scene.assert_undisturbed();
    }
}

#[tokio::test(start_paused = true)]
async fn a_rebuild_uses_most_of_a_long_line() {
    let scene = Scene::new(1, 140).await;
    *scene.network.line.lock() = Line { bytes_per_s: 20e6, delay: Duration::from_millis(40) };
    scene.start_catch_up(0).await;
    sleep(4 * SECOND).await;
    let gained = scene.gain_within(4 * SECOND).await;
    println!("{gained} of 80 MB");
    assert!(gained >= 56);
}

#[tokio::test(start_paused = true)]
async fn a_lack_of_cpu_time_does_not_starve_a_rebuild() {
    let scene = Scene::new(1, 40).await;
    scene.start_catch_up(0).await;
    for step in 0..280_u64 {
        // No task runs during this jump.
        tokio::time::advance(Duration::from_millis(step.pow(3) % 101)).await;
        sleep(Duration::from_millis(1)).await;
    }
    assert_eq!(scene.lag(), 0);
}

#[tokio::test(start_paused = true)]
async fn the_limit_covers_all_groups_of_a_node_and_changes_at_once() {
    let scene = Scene::new(4, 10).await;
    scene.start_catch_up(1).await;
    sleep(20 * SECOND).await;
    assert_eq!(scene.gain_within(15 * SECOND).await, 0);
    assert_eq!(scene.nodes[0].catch_up_counts().replicas, 2);
    scene.set_limit(MB);
    sleep(3 * SECOND).await;
    let gained = scene.gain_within(10 * SECOND).await;
    assert!((18..=22).contains(&gained), "two nodes sent {gained} MB");
    scene.set_limit(0);
    sleep(2 * SECOND).await;
    assert_eq!(scene.lag(), 0);
    assert_eq!(scene.nodes[0].catch_up_counts().replicas, 0);
    scene.assert_undisturbed();
}

#[tokio::test(start_paused = true)]
async fn a_replica_that_the_quorum_needs_is_not_limited() {
    // The other follower dies, or only stops accepting entries.
    for (dies, patience) in [(true, SECOND / 2), (false, 3 * SECOND)] {
        let scene = Scene::new(1, 20).await;
        scene.start_catch_up(1).await;
        sleep(2 * SECOND).await;
        assert!(scene.lag() > 15);
        scene.nodes[1].close_all().await;
        if dies {
            scene.nodes[0].remove_peer(NodeId(2));
        }
        timeout(patience, write(&scene.leaders[0], 100)).await.expect("a commit");
    }
}

#[tokio::test(start_paused = true)]
async fn a_limited_replica_gains_on_the_writes_of_its_group() {
    let scene = Scene::new(3, 6).await;
    scene.start_catch_up(1).await;
    sleep(SECOND).await;
    for _ in 0..36 {
        write(&scene.leaders[0], MB).await;
        sleep(SECOND / 4).await;
    }
    assert_eq!(scene.lag_of(&scene.leaders[0]), 0);
    assert!(scene.lag_of(&scene.leaders[2]) > 2, "the idle group is still limited");
}

#[tokio::test(start_paused = true)]
async fn a_trim_does_not_wait_for_a_paced_replica() {
    let scene = Scene::new(1, 20).await;
    scene.start_catch_up(MB / 4).await;
    sleep(20 * SECOND).await;
    assert!(scene.lag() > 10);
    let cut = put(&scene.leaders[0], "last").await;
    timeout(SECOND, trim(&scene.leaders, cut)).await.expect("the leader trims");
    sleep(SECOND).await;
    assert_eq!(scene.lag(), 0);
}

#[tokio::test(start_paused = true)]
async fn a_learner_does_not_vote_while_it_is_paced() {
    let scene = Scene::new(1, 20).await;
    let leader = &scene.leaders[0];
    leader.change_voters([1, 2].map(NodeId).into()).await.unwrap();
    scene.start_catch_up(MB).await;
    assert!(leader.change_voters([1, 2, 3].map(NodeId).into()).await.is_err());
    scene.set_limit(0);
    leader.change_voters([1, 2, 3].map(NodeId).into()).await.unwrap();
}
