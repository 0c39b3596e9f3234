//! The nodes of a run. Each is behind a lock, and only the holder of the lock acts on the node.
//!
//! Holds: node ids are never used twice. The supervisor checks a process only while it holds the lock, so
//! a process that it finds ended has ended by itself.

use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZeroU64;
use std::path::{Path, PathBuf};
use std::process::{Output, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use futures::future::try_join_all;
use parking_lot::Mutex as PlainMutex;
use thalweg_client::{Client, NodeId, Options, StreamName};
use tokio::process::Command;
use tokio::sync::{Mutex, OwnedMutexGuard};

use crate::disk::Disk;
use crate::key_file::{KEY_NAME, KeyFile};
use crate::net::Network;
use crate::node::{self, Launch, Node, SharedState, State};

/// Maximum time until a node is ready. It is long because test machines are busy.
pub(crate) const READY_TIMEOUT: Duration = Duration::from_secs(90);

/// Settings of a cluster: the table `[cluster]` of a scenario.
#[derive(Clone, Debug, serde::Deserialize)]
#[serde(deny_unknown_fields, default)]
pub(crate) struct ClusterPlan {
    /// Initial number of nodes.
    pub(crate) nodes: u64,
    /// Number of zones, to which the nodes are assigned in turn. By default each node has a zone of its own.
    pub(crate) zones: Option<NonZeroU64>,
    /// Number of shards of the stream.
    pub(crate) shards: u32,
    /// Whether the stream is a topic, with one partition for each shard.
    pub(crate) topic: bool,
    /// Whether the stream is encrypted, with the second of two keys.
    pub(crate) encrypted: bool,
    /// Whether the nodes' wall clocks can be set.
    pub(crate) clocks: bool,
    /// Size of each node's disk.
    pub(crate) disk_mib: u64,
    /// Settings of all nodes, named as in their configuration.
    pub(crate) settings: BTreeMap<String, String>,
}

impl Default for ClusterPlan {
    fn default() -> ClusterPlan {
        ClusterPlan {
            nodes: 3,
            zones: None,
            shards: 8,
            topic: false,
            encrypted: false,
            clocks: false,
            disk_mib: 2_048,
            settings: BTreeMap::new(),
        }
    }
}

/// The nodes and their network.
#[derive(Debug)]
pub(crate) struct Cluster {
    plan: ClusterPlan,
    network: Network,
    disks: PathBuf,
    results: PathBuf,
    launch: Launch,
    nodes: PlainMutex<BTreeMap<NodeId, Arc<Mutex<Node>>>>,
    retired: PlainMutex<BTreeSet<NodeId>>,
    states: PlainMutex<BTreeMap<NodeId, SharedState>>,
    /// Number of nodes that were started from copied disks.
    copies: AtomicU64,
}

/// The first of the ids whose addresses copied nodes get, downwards. No other node of a run has so high an id.
const COPY_ID: u64 = 249;

impl Cluster {
    /// Starts the nodes and waits until all are ready.
    pub(crate) async fn start(
        plan: ClusterPlan,
        seed: u64,
        binary: PathBuf,
        disks: &Path,
        results: &Path,
    ) -> anyhow::Result<Cluster> {
        let launch = Launch { binary, environment: environment(&plan), seeds: Vec::new(), clock: plan.clocks };
        let network = Network::start(seed).await?;
        let (disks, results) = (disks.to_owned(), results.to_owned());
        let (nodes, retired, states, copies) = Default::default();
        let cluster = Cluster { plan, network, disks, results, launch, nodes, retired, states, copies };
        for id in 1..=cluster.plan.nodes {
            cluster.add_node(NodeId(id)).await?;
        }
        try_join_all(cluster.ids().into_iter().map(|id| {
            let node = cluster.node(id);
            async move { node.lock().await.wait_ready(READY_TIMEOUT).await }
        }))
        .await?;
        Ok(cluster)
    }

    /// Creates and starts a node. It may not be ready when this returns.
    pub(crate) async fn add_node(&self, id: NodeId) -> anyhow::Result<()> {
        self.network.add_node(node::port(id)).await?;
        let disk = Disk::create(&self.disks, id.0, self.plan.disk_mib).await?;
        let launch = Launch { seeds: self.seeds(id), ..self.launch.clone() };
        let mut node = Node::new(id, disk, &self.results, launch);
        node.zone = self.zone(id);
        if self.plan.encrypted {
            node.key_file.insert(KeyFile::create(&self.disks.join(format!("keys-{id}")))?).rotate()?;
        }
        node.start()?;
        self.states.lock().insert(id, node.state());
        self.nodes.lock().insert(id, Arc::new(Mutex::new(node)));
        Ok(())
    }

    /// Creates a node with an empty disk for a copy of `node`. It is one of `count` copies, whose seeds are only each other.
    /// The cluster does not list it.
    pub(crate) async fn copy_of(&self, node: &Node, count: usize) -> anyhow::Result<Node> {
        let number = self.copies.fetch_add(1, Ordering::Relaxed);
        let (id, first) = (NodeId(COPY_ID - number), number - number % count as u64);
        let seeds = (first..first + count as u64).map(|number| node::peer_address(NodeId(COPY_ID - number)));
        self.network.add_node(node::port(id)).await?;
        let disk = Disk::create(&self.disks, id.0, self.plan.disk_mib).await?;
        Ok(node.copy(id, disk, &self.results, seeds.collect()))
    }

    /// The program of the nodes.
    pub(crate) fn program(&self) -> &Path {
        &self.launch.binary
    }

    /// The directory of the run, which is removed at its end.
    pub(crate) fn folder(&self) -> &Path {
        &self.disks
    }

    /// The seed addresses of a new node. Founders use each other. Later nodes use the active ones,
    /// because the founders may have left.
    fn seeds(&self, new: NodeId) -> Vec<String> {
        let founders = (1..=self.plan.nodes).map(NodeId);
        let known = if new.0 <= self.plan.nodes { founders.collect() } else { self.active() };
        known.into_iter().map(node::peer_address).collect()
    }

    fn zone(&self, id: NodeId) -> u64 {
        self.plan.zones.map_or(id.0, |zones| (id.0 - 1) % zones + 1)
    }

    /// The active nodes in the zone of this node.
    pub(crate) fn zone_of(&self, id: NodeId) -> Vec<NodeId> {
        self.active().into_iter().filter(|other| self.zone(*other) == self.zone(id)).collect()
    }

    /// The next node id that has never been used.
    pub(crate) fn free_id(&self) -> NodeId {
        NodeId(self.nodes.lock().keys().next_back().map_or(1, |last| last.0 + 1))
    }

    /// All nodes of the run, including those that have left.
    pub(crate) fn ids(&self) -> Vec<NodeId> {
        self.nodes.lock().keys().copied().collect()
    }

    /// Nodes that belong to the cluster.
    pub(crate) fn active(&self) -> Vec<NodeId> {
        let retired = self.retired.lock();
        self.ids().into_iter().filter(|id| !retired.contains(id)).collect()
    }

    /// Marks a node as leaving the cluster, so that no further fault affects it.
    pub(crate) fn retire(&self, id: NodeId) {
        self.retired.lock().insert(id);
    }

    /// State of every node of the run.
    pub(crate) fn states(&self) -> BTreeMap<NodeId, State> {
        let (states, retired) = (self.states.lock(), self.retired.lock());
        let state = |id: &NodeId, state: &SharedState| if retired.contains(id) { State::Gone } else { *state.lock() };
        states.iter().map(|(id, shared)| (*id, state(id, shared))).collect()
    }

    /// One node.
    pub(crate) fn node(&self, id: NodeId) -> Arc<Mutex<Node>> {
        self.nodes.lock()[&id].clone()
    }

    /// Locks a node, unless a fault or the supervisor holds it.
    pub(crate) fn try_hold(&self, id: NodeId) -> Option<OwnedMutexGuard<Node>> {
        self.node(id).try_lock_owned().ok()
    }

    /// The network between the nodes.
    pub(crate) fn network(&self) -> &Network {
        &self.network
    }

    /// A new client that knows all nodes.
    pub(crate) fn client(&self, request_timeout: Duration) -> Client {
        let mut options = Options::new(self.ids().into_iter().map(node::public_address));
        options.request_timeout = request_timeout;
        Client::connect(options).expect("the endpoints are addresses")
    }

    /// Creates the stream.
    pub(crate) async fn create_stream(&self, name: &StreamName) -> anyhow::Result<()> {
        let shards = self.plan.shards;
        let mut create = format!("stream create {name} --shards {shards}");
        if self.plan.topic {
            create += &format!(" --partitions {shards}");
        }
        if self.plan.encrypted {
            self.administer("admin encryption enable").await?;
            create += &format!(" --encryption-key {KEY_NAME}");
        }
        self.administer(&create).await
    }

    /// Runs a `thalweg` command that must succeed. The first node must be running.
    pub(crate) async fn administer(&self, line: &str) -> anyhow::Result<()> {
        let output = self.command(NodeId(1), &format!("{line} --timeout 90s")).await?;
        anyhow::ensure!(output.status.success(), "`thalweg {line}`: {}", String::from_utf8_lossy(&output.stderr));
        Ok(())
    }

    /// Runs a `thalweg` command with one node as its endpoint.
    pub(crate) async fn command(&self, via: NodeId, line: &str) -> anyhow::Result<Output> {
        let mut command = Command::new(self.program());
        command.args(line.split_whitespace()).args(["--endpoint", &node::public_address(via)]);
        // The keys and contexts of the person who runs the test must not affect the command.
        command.env_clear().env("HOME", &self.disks).env("AWS_EC2_METADATA_DISABLED", "true");
        Ok(command.stdin(Stdio::null()).kill_on_drop(true).output().await?)
    }
}

/// Small logs and caches, so that a short run uses several segments. Settings of the plan override them.
pub(crate) fn environment(plan: &ClusterPlan) -> Vec<(String, String)> {
    let defaults = [
        ("segment_bytes", "50331648"),
        ("cache_bytes", "33554432"),
        ("hot_tail_bytes", "67108864"),
        ("reserve_bytes", "201326592"),
        ("retention_interval", "5s"),
        ("node_dead_after", "60s"),
    ];
    let defaults = defaults.into_iter().filter(|(name, _)| !plan.settings.contains_key(*name));
    let all = defaults.chain(plan.settings.iter().map(|(name, value)| (name.as_str(), value.as_str())));
    all.map(|(name, value)| (format!("THALWEG_{}", name.to_uppercase()), value.to_owned())).collect()
}
