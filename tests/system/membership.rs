//! Nodes join, lose their disks, are killed, drained and removed, and no write fails.

use std::time::Duration;

use thalweg_client::{Client, ListShards, NodeId, NodeState, StreamName, StreamPatch};
use thalweg_test_cluster::{ClusterOptions, Load, LoadOptions, TestCluster, eventually, history, read_all};

const SHARDS: u32 = 6;
/// The time limit for moving the replicas of a small stream.
const MOVE_TIMEOUT: Duration = Duration::from_secs(240);

/// A cluster with a stream under constant load.
struct Story {
    cluster: TestCluster,
    stream: StreamName,
    client: Client,
    load: Load,
}

impl Story {
    /// Starts this many nodes, and waits for the first writes.
    async fn begin(nodes: u64) -> Story {
        Story::begin_with(ClusterOptions::new(env!("CARGO_BIN_EXE_test-node")).nodes(nodes)).await
    }

    /// As [`Story::begin`], for a test that loses a node for good. On a busy machine, a living node may count as dead.
    async fn begin_with_a_loss(nodes: u64) -> Story {
        let options = ClusterOptions::new(env!("CARGO_BIN_EXE_test-node")).nodes(nodes);
        Story::begin_with(options.set("THALWEG_NODE_DEAD_AFTER", "5s")).await
    }

    async fn begin_with(options: ClusterOptions) -> Story {
        let cluster = TestCluster::start(options).await.unwrap();
        let stream: StreamName = "orders".parse().unwrap();
        cluster.create_stream(&stream, SHARDS).await.unwrap();
        let client = cluster.client();
        let load = Load::start(&client, &stream, LoadOptions::default());
        load.wait_acked(200).await.unwrap();
        Story { cluster, stream, client, load }
    }

    /// Ends the load. No write may have failed, and all records must be read back.
    async fn end(self) {
        self.load.wait_acked(200).await.unwrap();
        let written = self.load.stop().await.unwrap();
        assert_eq!(written.failures(), Vec::<String>::new());
        let read = read_all(&self.cluster.client(), &self.stream, &written).await.unwrap();
        assert_eq!(history::check(&written, &read), Vec::<String>::new());
    }
}

async fn node_state(client: &Client, id: NodeId) -> Option<NodeState> {
    let nodes = client.cluster().describe().await.unwrap().nodes;
    nodes.iter().find(|node| node.id == id).map(|node| node.state)
}

/// Waits until every shard has three replicas and none of them on `node`.
async fn replicas_moved_off(client: &Client, stream: &StreamName, node: NodeId) {
    let moved = async || {
        let shards = client.streams().list_shards(stream, ListShards::default()).await.ok()?;
        let off = |replicas: &[NodeId]| replicas.len() == 3 && !replicas.contains(&node);
        shards.iter().all(|shard| off(&shard.replicas)).then_some(())
    };
    eventually("three replicas of every shard on other nodes", MOVE_TIMEOUT, moved).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_lost_its_disk_is_refused_and_its_replicas_are_rebuilt_on_a_new_node() {
    let mut story = Story::begin_with_a_loss(3).await;
    story.cluster.add_node(NodeId(4)).unwrap().wait_ready().await.unwrap();
    let (client, joined) = (&story.client, NodeId(4));
    let is_active = async || (node_state(client, joined).await == Some(NodeState::Active)).then_some(());
    eventually("the new node is active", MOVE_TIMEOUT, is_active).await.unwrap();

    let lost = story.cluster.node(NodeId(2));
    lost.kill().unwrap();
    lost.wipe().unwrap();
    lost.start().unwrap();
    assert!(!lost.wait_ended().await.unwrap().success());
    assert!(lost.log().contains("node 2 is registered with another disk"), "{}", lost.log_end());

    replicas_moved_off(&story.client, &story.stream, NodeId(2)).await;
    // Its vote in the controller moves after its replicas, and until then the removal is refused.
    let removed = async || story.client.cluster().remove(NodeId(2)).await.ok();
    eventually("the lost node is removed", MOVE_TIMEOUT, removed).await.unwrap();
    assert!(matches!(node_state(&story.client, NodeId(2)).await, None | Some(NodeState::Removed)));
    story.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_drained_node_hands_over_leaders_and_replicas_without_a_failed_write() {
    let mut story = Story::begin(4).await;
    let drained = NodeId(3);
    let done = async || {
        let left = story.client.cluster().drain(drained).await.ok()?;
        (left.replicas_left == 0 && left.leaders_left == 0).then_some(())
    };
    eventually("the node is drained", MOVE_TIMEOUT, done).await.unwrap();
    replicas_moved_off(&story.client, &story.stream, drained).await;
    story.load.wait_acked(200).await.unwrap();
    let node = story.cluster.node(drained);
    assert!(node.stop().await.unwrap().success(), "{}", node.log_end());
    story.client.cluster().remove(drained).await.unwrap();
    story.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_stays_dead_has_its_replicas_rebuilt_elsewhere() {
    let mut story = Story::begin_with_a_loss(4).await;
    let dead = NodeId(1);
    let holds = async || {
        let shards = story.client.streams().list_shards(&story.stream, ListShards::default()).await.ok()?;
        let held = shards.iter().filter(|shard| shard.present_replicas.contains(&dead)).count();
        (held > 0).then_some(held)
    };
    let held = eventually("the node has replicas", MOVE_TIMEOUT, holds).await.unwrap();
    story.cluster.node(dead).kill().unwrap();
    replicas_moved_off(&story.client, &story.stream, dead).await;
    story.load.wait_acked(200).await.unwrap();
    // Otherwise the balancer may give the node its replicas back before it has deleted them.
    story.client.cluster().drain(dead).await.unwrap();
    let returned = story.cluster.node(dead);
    let deletions = |log: String| log.matches("deleting a released replica").count();
    let before = deletions(returned.log());
    returned.restart().await.unwrap();
    let gave_up = async || (deletions(returned.log()) - before >= held).then_some(());
    eventually("it gives up all that it held", MOVE_TIMEOUT, gave_up).await.unwrap();
    story.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_number_of_replicas_changes_both_ways_without_a_failed_write() {
    let story = Story::begin(3).await;
    let set = async |replication| {
        let patch = StreamPatch { replication: Some(replication), ..StreamPatch::default() };
        story.client.streams().update(&story.stream, &patch).await
    };
    for replication in [1, 3, 2] {
        set(replication).await.unwrap();
        let changed = async || {
            let shards = story.client.streams().list_shards(&story.stream, ListShards::default()).await.ok()?;
            shards.iter().all(|shard| shard.replicas.len() == replication as usize).then_some(())
        };
        eventually("every shard has as many replicas as wanted", MOVE_TIMEOUT, changed).await.unwrap();
        story.load.wait_acked(200).await.unwrap();
    }
    let refused = set(4).await.unwrap_err().to_string();
    assert!(refused.contains("the cluster has 3: add nodes first"), "{refused}");
    story.end().await;
}
