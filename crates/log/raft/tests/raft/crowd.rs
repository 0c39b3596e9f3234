//! Many groups at once. What electing one leader costs does not depend on how many other groups there are, so that
//! elections end even on nodes that get little CPU time.
//!
//! `SOAK=1 cargo test --release -p thalweg-raft --test raft crowd -- --nocapture --test-threads=1` runs the long
//! versions, with 1,000 and 5,000 groups.

use std::time::{Duration, Instant};

use futures::StreamExt;
use thalweg_raft::Group;
use thalweg_types::NodeId;

use crate::notice;
use crate::support::Cluster;

const MEMBERS: [u64; 3] = [1, 2, 3];
/// Groups that a node opens at the same time.
const OPENS_MAX: usize = 32;
/// The share of a core that a starved node gets.
const STARVED: f64 = 0.03;
/// How much more CPU time a group may take among five times as many. If its cost grew with their number, it would take
/// five times as much.
const DEARER_MAX: f64 = 2.5;
/// How often a test measures at most. A pause of the whole machine spoils an attempt.
const ATTEMPTS_MAX: usize = 3;
/// Set in the process that measures.
const ALONE: &str = "CROWD_ALONE";

/// `long` if SOAK=1 is set, else `short`.
fn short_or_soak<T>(short: T, long: T) -> T {
    if std::env::var_os("SOAK").is_some_and(|value| value != "0") { long } else { short }
}

/// CPU time of this process, also of threads that have ended; in hundredths of a second.
fn cpu() -> Duration {
    let stat = std::fs::read_to_string("/proc/self/stat").unwrap();
    let after_name = stat.rsplit(')').next().unwrap();
    let ticks: u64 = after_name.split_whitespace().skip(11).take(2).map(|ticks| ticks.parse::<u64>().unwrap()).sum();
    Duration::from_millis(10 * ticks)
}

/// Groups 1 to `count` on three nodes.
struct Crowd {
    cluster: Cluster,
    count: u64,
    /// The replicas on each node that runs.
    nodes: Vec<Vec<Group>>,
    /// The newest term of each group.
    terms: Vec<u64>,
}

/// What it took until every group had a leader.
#[derive(Clone, Copy)]
struct Elected {
    /// Elections that groups needed.
    needed: u64,
    /// Elections beyond those.
    repeated: u64,
    took: Duration,
    cpu: Duration,
}

impl std::fmt::Display for Elected {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Elected { needed, repeated, took, cpu } = self;
        write!(f, "{needed} elections and {repeated} repeated ones, ")?;
        write!(f, "{:.1} s, {:.2} CPU-s", took.as_secs_f64(), cpu.as_secs_f64())
    }
}

impl Elected {
    /// Whether hardly any election was repeated.
    fn was_once(self, what: &str) -> bool {
        println!("{what}: {self}");
        self.repeated <= self.needed.div_ceil(10)
    }
}

impl Crowd {
    async fn new(count: u64, share: f64) -> Crowd {
        let cluster = Cluster::start_held(3, share).await;
        Crowd { cluster, count, nodes: Vec::new(), terms: vec![0; count as usize] }
    }

    /// Opens all groups on all nodes. The preferred leader differs from group to group.
    async fn open(&mut self) {
        let cluster = &self.cluster;
        let open = |id: u64, group: u64| async move {
            let mut members = MEMBERS;
            members.rotate_left(group as usize % MEMBERS.len());
            cluster.open(id, group, &members).await
        };
        let open_all = |id| futures::stream::iter(1..=self.count).map(move |group| open(id, group)).buffered(OPENS_MAX);
        self.nodes = futures::future::join_all(MEMBERS.map(|id| open_all(id).collect())).await;
    }

    /// Waits until every group has a leader; `needed` of them had none.
    async fn elect(&mut self, needed: u64, (began, cpu_before): (Instant, Duration)) -> Elected {
        let leading = |groups: Vec<Group>| async move {
            let watch = |group: Group| async move { group.status().wait_for(|status| status.leading).await.map(drop) };
            futures::future::select_all(groups.into_iter().map(|group| Box::pin(watch(group)))).await.0.unwrap();
        };
        let of_group = |at: usize| self.nodes.iter().map(|groups| groups[at].clone()).collect::<Vec<_>>();
        let all = futures::future::join_all((0..self.terms.len()).map(|at| leading(of_group(at))));
        let patience = short_or_soak(Duration::from_secs(600), Duration::from_secs(3_600));
        tokio::time::timeout(patience, all).await.expect("every group has had a leader");
        let term = |group: &Group| group.status().borrow().term;
        let terms: Vec<u64> = (0..self.terms.len()).map(|at| of_group(at).iter().map(term).max().unwrap()).collect();
        let held = terms.iter().sum::<u64>() - self.terms.iter().sum::<u64>();
        self.terms = terms;
        Elected { needed, repeated: held - needed, took: began.elapsed(), cpu: cpu() - cpu_before }
    }

    /// Opens new groups on nodes that are connected.
    async fn found(&mut self) -> Elected {
        for id in MEMBERS {
            let mut up = self.cluster.node(id).groups.peers_up();
            up.wait_for(|up| up.len() == MEMBERS.len() - 1).await.unwrap();
        }
        let began = (Instant::now(), cpu());
        self.open().await;
        self.elect(self.count, began).await
    }

    /// Kills all nodes, and starts them again.
    async fn restart(&mut self) -> Elected {
        self.nodes.clear();
        // All at once, so that none of them sees another one die.
        let runtimes = self.cluster.nodes.iter_mut().flatten().filter_map(|node| node.runtime.take());
        runtimes.for_each(tokio::runtime::Runtime::shutdown_background);
        let mut parts = Vec::new();
        for id in MEMBERS {
            parts.push((id, self.cluster.kill(id).await));
        }
        let began = (Instant::now(), cpu());
        for (id, parts) in parts {
            self.cluster.restart(id, parts).await;
        }
        MEMBERS.into_iter().for_each(|id| self.cluster.introduce(id));
        self.open().await;
        self.elect(self.count, began).await
    }

    /// Kills the first node for good.
    async fn lose_a_node(&mut self) -> Elected {
        let lost = self.nodes.remove(0);
        let leads = |group: &&Group| group.status().borrow().leader == Some(NodeId(1));
        let needed = lost.iter().filter(leads).count() as u64;
        let began = (Instant::now(), cpu());
        self.cluster.kill(1).await;
        drop(lost);
        self.elect(needed, began).await
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn starved_nodes_repeat_no_election_because_of_other_groups() {
    for attempt in 0..ATTEMPTS_MAX {
        if attempt > 0 {
            notice::repeated("more than a tenth of the elections were repeated");
        }
        let mut crowd = Crowd::new(short_or_soak(60, 1_000), STARVED).await;
        let founded = crowd.found().await.was_once("new groups");
        let restarted = crowd.restart().await.was_once("all nodes restarted");
        let survived = crowd.lose_a_node().await.was_once("one node lost");
        if founded && restarted && survived {
            return;
        }
    }
    panic!("elections were repeated in every attempt");
}

/// Measures in a process of its own, because the CPU time of this one includes that of the tests that run beside it.
#[test]
fn a_group_costs_the_same_cpu_time_among_five_times_as_many() {
    if std::env::var_os(ALONE).is_some() {
        return tokio::runtime::Runtime::new().unwrap().block_on(compare_costs());
    }
    let name = std::thread::current().name().expect("the thread of a test has its name").to_owned();
    let mut alone = std::process::Command::new(std::env::current_exe().unwrap());
    let ran = alone.args(["--exact", "--nocapture", &name]).env(ALONE, "1").output().unwrap();
    let said = [ran.stdout, ran.stderr].map(|said| String::from_utf8_lossy(&said).into_owned()).concat();
    notice::pass_on(&said);
    // Without the notices, which would be counted twice.
    let said = said.replace("\nrepeated: ", "\n");
    println!("{said}");
    assert!(ran.status.success() && said.contains("1 passed"), "{said}");
}

async fn compare_costs() {
    let mut ratios = Vec::<f64>::new();
    while ratios.last().is_none_or(|ratio| *ratio > DEARER_MAX) {
        assert!(ratios.len() < ATTEMPTS_MAX, "times as much CPU time a group: {ratios:?}");
        if let Some(ratio) = ratios.last() {
            notice::repeated(format!("a group took {ratio:.1} times as much CPU time"));
        }
        ratios.push(cost_ratio().await);
    }
}

/// How many times as much CPU time a group takes among five times as many.
async fn cost_ratio() -> f64 {
    let few = short_or_soak(100, 1_000);
    let mut costs = Vec::new();
    for count in [few, 5 * few] {
        let mut crowd = Crowd::new(count, 1.0).await;
        let (founded, restarted) = (crowd.found().await, crowd.restart().await);
        println!("{count} groups: new: {founded}; all nodes restarted: {restarted}");
        costs.push((founded.cpu + restarted.cpu).as_secs_f64() / count as f64);
    }
    costs[1] / costs[0]
}
