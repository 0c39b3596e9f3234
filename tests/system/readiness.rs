//! The readiness of nodes, and the reports of missing replicas, while nodes are killed, restarted and removed.

use std::time::Duration;

use thalweg_client::{Client, ClusterEvent, CreateStream, ListEvents, NodeId, Options, StreamName};
use thalweg_test_cluster::{ClusterOptions, Load, LoadOptions, TestCluster, TestNode, eventually, history, read_all};

/// Every condition here is met within seconds, unless the machine is busy.
const SOON: Duration = Duration::from_secs(180);

fn options() -> ClusterOptions {
    ClusterOptions::new(env!("CARGO_BIN_EXE_test-node"))
}

fn orders() -> StreamName {
    "orders".parse().unwrap()
}

/// The reports of the nodes that are not ready.
async fn unready(cluster: &mut TestCluster, nodes: &[u64]) -> Vec<String> {
    let mut said = Vec::new();
    for id in nodes {
        let node = cluster.node(NodeId(*id));
        let answered =
            async || Some(node.ready().await).filter(|ready| !matches!(ready, Err(why) if why == "timed out"));
        let ready = eventually("the node says whether it is ready", SOON, answered).await.unwrap();
        said.extend(ready.err().map(|why| format!("node {id}: {why}")));
    }
    said
}

async fn events(cluster: &TestCluster, kind: &str) -> Vec<ClusterEvent> {
    let wanted = ListEvents { limit: Some(1_000), ..ListEvents::default() };
    let page = cluster.client().cluster().events(&wanted).await.unwrap();
    page.events.into_iter().filter(|event| event.kind == kind).collect()
}

/// The wanted and the present replicas of all shards in the metrics of a node.
async fn counted_replicas(node: &TestNode) -> Option<(u32, u32)> {
    let metrics = node.metrics().await.ok()?;
    let value = |name: &str| metrics.lines().find_map(|line| line.strip_prefix(name)?.trim().parse().ok());
    Some((value("thalweg_shard_replicas_wanted ")?, value("thalweg_shard_replicas_present ")?))
}

#[tokio::test(flavor = "multi_thread")]
async fn nodes_that_rebuild_the_replicas_of_a_dead_one_stay_ready_and_the_loss_is_told_until_it_is_made_good() {
    let mut cluster = TestCluster::start(options().nodes(4).set("THALWEG_NODE_DEAD_AFTER", "20s")).await.unwrap();
    let create = CreateStream { shard_count: Some(24), ..CreateStream::default() };
    let created = cluster.client().streams().create(&orders(), create).await.unwrap();
    assert_eq!(created.replicas.unwrap().placed, 3);
    // The answer waits only for a moment for more replicas than the majority.
    let client = cluster.client();
    let whole = async || {
        let replicas = client.streams().describe(&orders()).await.ok()?.replicas?;
        (replicas.present == 3 && replicas.under_replicated_shards == 0).then_some(())
    };
    eventually("all replicas are present", SOON, whole).await.unwrap();

    let node = cluster.node(NodeId(1));
    let complete = async || counted_replicas(node).await.filter(|counts| *counts == (72, 72));
    eventually("the metrics count three replicas a shard", SOON, complete).await.unwrap();

    cluster.node(NodeId(4)).kill().unwrap();
    let node = cluster.node(NodeId(1));
    let incomplete = async || counted_replicas(node).await.filter(|(wanted, present)| *wanted == 72 && *present < 72);
    eventually("the metrics count the missing replicas", SOON, incomplete).await.unwrap();
    let lacking = async || {
        let replicas = client.streams().describe(&orders()).await.ok()?.replicas?;
        (replicas.present == 2 && replicas.under_replicated_shards > 0).then_some(())
    };
    eventually("the missing replicas are counted", SOON, lacking).await.unwrap();

    let deadline = tokio::time::Instant::now() + SOON;
    loop {
        assert_eq!(unready(&mut cluster, &[1, 2, 3]).await, Vec::<String>::new());
        let described = client.cluster().describe().await.unwrap();
        let emptied = described.nodes.iter().all(|node| node.id != NodeId(4) || node.replica_count == 0);
        if emptied && described.under_replicated_shards == Some(0) {
            break;
        }
        assert!(tokio::time::Instant::now() < deadline, "not rebuilt: {described:?}");
    }
    // On a busy machine, a living node may be silent for long enough to be reported as well.
    let of_the_dead =
        async |kind: &'static str| events(&cluster, kind).await.into_iter().find(|event| event.node == Some(NodeId(4)));
    let told = eventually("the loss is reported", SOON, async || of_the_dead("replicas_missing").await).await.unwrap();
    assert!(told.wanted_replicas == Some(3) && told.present_replicas < Some(3), "{told:?}");
    eventually("the end of the loss is reported", SOON, async || of_the_dead("node_emptied").await).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_has_lost_most_others_says_so_until_they_are_back() {
    let mut cluster = TestCluster::start(options()).await.unwrap();
    cluster.create_stream(&orders(), 4).await.unwrap();
    cluster.node(NodeId(2)).kill().unwrap();
    cluster.node(NodeId(3)).kill().unwrap();
    let left = cluster.node(NodeId(1));
    let cut_off = async || left.ready().await.err().filter(|why| why.starts_with("cut off: "));
    let why = eventually("it says that it is cut off", SOON, cut_off).await.unwrap();
    assert!(why.contains("0 of 4 open shards"), "{why}");
    cluster.node(NodeId(2)).restart().await.unwrap();
    cluster.node(NodeId(1)).wait_ready().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_drained_node_is_ready_and_a_removed_one_ends_with_the_same_words_at_each_start() {
    let mut cluster = TestCluster::start(options().nodes(4)).await.unwrap();
    cluster.create_stream(&orders(), 4).await.unwrap();
    let (client, drained) = (cluster.client(), NodeId(4));
    let empty = async || {
        let left = client.cluster().drain(drained).await.ok()?;
        (left.replicas_left == 0 && left.leaders_left == 0).then_some(())
    };
    eventually("the node is drained", SOON, empty).await.unwrap();
    assert_eq!(unready(&mut cluster, &[1, 2, 3, 4]).await, Vec::<String>::new());
    let node = cluster.node(drained);
    assert!(node.stop().await.unwrap().success(), "{}", node.log_end());
    node.restart().await.unwrap();

    client.cluster().remove(drained).await.unwrap();
    let node = cluster.node(drained);
    let said = "node 4 was permanently removed from the cluster";
    let says_so = |line: &&str| line.to_lowercase().starts_with("error") && line.contains(said);
    for times in 1..=2 {
        assert!(!node.wait_ended().await.unwrap().success());
        let errors = node.log().lines().filter(says_so).count();
        assert_eq!(errors, times, "{}", node.log_end());
        assert!(node.data_dir().join("identity.json").is_file() && node.data_dir().join("store").is_dir());
        if times == 1 {
            node.start().unwrap();
        }
    }
}

/// As the page for Kubernetes says it for a lost volume, one node after the other.
#[tokio::test(flavor = "multi_thread")]
async fn all_disks_can_be_replaced_in_turn_waiting_only_for_ready() {
    let mut cluster = TestCluster::start(options().nodes(3).set("THALWEG_NODE_DEAD_AFTER", "2s")).await.unwrap();
    cluster.create_stream(&orders(), 8).await.unwrap();
    let load = Load::start(&cluster.client(), &orders(), LoadOptions::default());
    load.wait_acked(500).await.unwrap();
    let written = load.stop().await.unwrap();
    for (lost, new) in [(2, 4), (1, 5), (3, 6)].map(|(lost, new)| (NodeId(lost), NodeId(new))) {
        cluster.node(lost).kill().unwrap();
        cluster.node(lost).wipe().unwrap();
        let node = cluster.add_node(new).unwrap();
        node.wait_ready().await.unwrap();
    }
    let mut options = Options::new([4, 5, 6].map(|id| cluster.node(NodeId(id)).public_address()));
    options.request_timeout = SOON;
    let client = Client::connect(options).unwrap();
    let read = read_all(&client, &orders(), &written).await.unwrap();
    assert_eq!(history::check(&written, &read), Vec::<String>::new());

    // A disk that was complete once waits for no other node.
    cluster.node(NodeId(5)).kill().unwrap();
    cluster.node(NodeId(4)).kill().unwrap();
    cluster.node(NodeId(4)).restart().await.unwrap();
}

/// The other nodes still name its address as that of the controller's leader when the new node asks them.
#[tokio::test(flavor = "multi_thread")]
async fn the_leader_of_the_controller_gets_a_new_disk_and_joins_at_its_address_as_a_new_node() {
    let mut cluster = TestCluster::start(options().nodes(3).set("THALWEG_NODE_DEAD_AFTER", "2s")).await.unwrap();
    for _ in 0..3 {
        let described = cluster.client().cluster().describe().await.unwrap();
        let leader = described.nodes.iter().find(|node| Some(node.id) == described.controller_leader).unwrap();
        let leader = leader.public_address.clone();
        let node = cluster.nodes().iter_mut().find(|node| node.public_address() == leader).unwrap();
        node.kill().unwrap();
        node.wipe().unwrap();
        node.take_new_id();
        node.restart().await.unwrap();
    }
}
