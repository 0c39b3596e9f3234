//! A cluster of processes in a temporary directory. KEEP_TEST_DATA=1 keeps the directory.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::Context;
use futures::future::try_join_all;
use rustix::process::Signal;
use tempfile::TempDir;
use thalweg_client::{Client, CreateStream, ListShards, NodeId, Options, ShardId, StreamDescription, StreamName};
use tokio::time::{Instant, sleep};

use crate::node::{Launch, TestNode};
use crate::wait::POLL_INTERVAL;

/// The nodes wait as long as a client allows, and a busy machine needs long to open or seal shards.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(120);

/// Options of a cluster.
#[derive(Clone, Debug)]
pub struct ClusterOptions {
    /// The node's program; `THALWEG_BIN` overrides it.
    pub binary: PathBuf,
    /// Number of nodes that form the cluster.
    pub nodes: u64,
    /// Settings of every node, as environment variables such as `THALWEG_NODE_DEAD_AFTER`.
    pub environment: Vec<(String, String)>,
    /// Maximum number of open files of a node; `None` for the limit of the test process.
    pub open_files_max: Option<u64>,
    /// Number of open files that a node may have until it raises its limit to the maximum itself; `None` for the
    /// maximum.
    pub open_files_at_start: Option<u64>,
}

impl ClusterOptions {
    /// Three nodes with small log segments, so that a test's log has several.
    pub fn new(binary: &str) -> ClusterOptions {
        let binary = std::env::var_os("THALWEG_BIN").map_or_else(|| PathBuf::from(binary), PathBuf::from);
        let (open_files_max, open_files_at_start) = (None, None);
        let options = ClusterOptions { binary, nodes: 3, environment: Vec::new(), open_files_max, open_files_at_start };
        // Test machines are small, and often have little free disk space.
        options.set("THALWEG_SEGMENT_BYTES", "50331648").set("THALWEG_CACHE_BYTES", "33554432")
    }

    /// Changes the number of nodes.
    #[must_use]
    pub fn nodes(mut self, nodes: u64) -> Self {
        self.nodes = nodes;
        self
    }

    /// Adds a setting.
    #[must_use]
    pub fn set(mut self, name: &str, value: &str) -> Self {
        self.environment.push((name.to_owned(), value.to_owned()));
        self
    }
}

/// The nodes and their directory.
#[derive(Debug)]
pub struct TestCluster {
    // Declared before the directory, so that the processes end before it is deleted.
    nodes: Vec<TestNode>,
    options: ClusterOptions,
    dir: TempDir,
}

impl TestCluster {
    /// Starts the nodes and waits until all can serve.
    pub async fn start(options: ClusterOptions) -> anyhow::Result<TestCluster> {
        let mut dir = tempfile::Builder::new().prefix("thalweg-test-").tempdir()?;
        dir.disable_cleanup(std::env::var_os("KEEP_TEST_DATA").is_some());
        let mut cluster = TestCluster { nodes: Vec::new(), options, dir };
        for id in 1..=cluster.options.nodes {
            let node = cluster.new_node(NodeId(id))?;
            cluster.nodes.push(node);
        }
        let seeds: Vec<String> = cluster.nodes.iter().map(TestNode::peer_address).collect();
        for node in &mut cluster.nodes {
            node.set_seeds(&seeds);
            node.start()?;
        }
        cluster.wait_ready().await?;
        Ok(cluster)
    }

    fn new_node(&self, id: NodeId) -> anyhow::Result<TestNode> {
        TestNode::new(id, self.dir.path().join(format!("node-{id}")), self.launch())
    }

    fn launch(&self) -> Launch {
        Launch {
            binary: self.options.binary.clone(),
            arguments: Vec::new(),
            environment: self.options.environment.clone(),
            open_files_max: self.options.open_files_max,
            open_files_at_start: self.options.open_files_at_start,
        }
    }

    /// Adds a node that has the others as seeds, and starts it. It may not be ready yet.
    pub fn add_node(&mut self, id: NodeId) -> anyhow::Result<&mut TestNode> {
        let mut node = self.new_node(id)?;
        let seeds: Vec<String> = self.nodes.iter().map(TestNode::peer_address).collect();
        node.set_seeds(&seeds);
        node.start()?;
        self.nodes.push(node);
        Ok(self.nodes.last_mut().expect("one was just added"))
    }

    /// Copies the data of all nodes for processes that have other addresses, and each other as seeds. They are not
    /// started yet.
    pub fn copies(&self) -> anyhow::Result<Vec<TestNode>> {
        self.copies_keeping(&[])
    }

    /// As [`TestCluster::copies`], but the copies of these nodes have the peer addresses of their originals.
    pub fn copies_keeping(&self, kept: &[NodeId]) -> anyhow::Result<Vec<TestNode>> {
        let copy = |node: &TestNode| {
            let mut copy =
                TestNode::new(node.id(), self.dir.path().join(format!("copy-{}", node.id())), self.launch())?;
            if kept.contains(&node.id()) {
                copy.take_peer_address_of(node);
            }
            node.copy_data_to(&copy.data_dir())?;
            Ok(copy)
        };
        let mut copies: Vec<TestNode> = self.nodes.iter().map(copy).collect::<anyhow::Result<_>>()?;
        let seeds: Vec<String> = copies.iter().map(TestNode::peer_address).collect();
        copies.iter_mut().for_each(|copy| copy.set_seeds(&seeds));
        Ok(copies)
    }

    /// The nodes, first node first.
    pub fn nodes(&mut self) -> &mut [TestNode] {
        &mut self.nodes
    }

    /// Everything that each node has logged.
    pub fn logs(&self) -> Vec<(NodeId, String)> {
        self.nodes.iter().map(|node| (node.id(), node.log())).collect()
    }

    /// One node.
    pub fn node(&mut self, id: NodeId) -> &mut TestNode {
        self.nodes.iter_mut().find(|node| node.id() == id).expect("a node of this cluster")
    }

    /// Waits until all nodes can serve.
    pub async fn wait_ready(&mut self) -> anyhow::Result<()> {
        try_join_all(self.nodes.iter_mut().map(TestNode::wait_ready)).await.map(drop)
    }

    /// Sends SIGKILL to all nodes at once, so that no node can react to the end of another.
    pub fn kill_all(&mut self) -> anyhow::Result<()> {
        // Suspend all processes first, so that none sees another end.
        self.nodes.iter().try_for_each(|node| node.signal(Signal::STOP))?;
        self.nodes.iter().try_for_each(|node| node.signal(Signal::KILL))?;
        self.nodes.iter_mut().try_for_each(TestNode::reap)
    }

    /// Starts all nodes and waits until they can serve.
    pub async fn restart_all(&mut self) -> anyhow::Result<()> {
        self.nodes.iter_mut().try_for_each(TestNode::start)?;
        self.wait_ready().await
    }

    /// The addresses of the nodes for clients.
    pub fn endpoints(&self) -> Vec<String> {
        self.nodes.iter().map(TestNode::public_address).collect()
    }

    /// A new client that knows all nodes.
    pub fn client(&self) -> Client {
        let mut options = Options::new(self.endpoints());
        options.request_timeout = REQUEST_TIMEOUT;
        Client::connect(options).expect("the endpoints are addresses")
    }

    /// Creates a stream.
    pub async fn create_stream(&self, name: &StreamName, shards: u32) -> anyhow::Result<StreamDescription> {
        let settings = CreateStream { shard_count: Some(shards), ..CreateStream::default() };
        Ok(self.client().streams().create(name, settings).await?)
    }

    /// The leader of a shard, according to the cluster. Waits for one, because a node learns of an election late.
    pub async fn leader_of(&self, client: &Client, stream: &StreamName, shard: ShardId) -> anyhow::Result<NodeId> {
        let deadline = Instant::now() + REQUEST_TIMEOUT;
        loop {
            let shards = client.streams().list_shards(stream, ListShards::default()).await?;
            if let Some(leader) = shards.iter().find(|found| found.id == shard).context("no such shard")?.leader {
                return Ok(leader);
            }
            anyhow::ensure!(Instant::now() < deadline, "{shard} has no leader");
            sleep(POLL_INTERVAL).await;
        }
    }
}
