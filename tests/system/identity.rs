//! Nodes recognise each other: a copy of a node, a disk that was restored from a snapshot and a node of
//! another cluster do no harm, and each is told what is wrong.

use std::collections::BTreeSet;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use thalweg_client::{Client, NodeId, Options, StreamName};
use thalweg_sandbox::notice;
use thalweg_test_cluster::{
    ClusterOptions, Load, LoadOptions, TestCluster, TestNode, Written, eventually, history, read_all,
};

const SHARDS: u32 = 4;
const PATIENCE: Duration = Duration::from_secs(60);

async fn cluster(nodes: u64) -> TestCluster {
    TestCluster::start(ClusterOptions::new(env!("CARGO_BIN_EXE_test-node")).nodes(nodes)).await.unwrap()
}

fn orders() -> StreamName {
    "orders".parse().unwrap()
}

async fn write(client: &Client, records: u64) -> Written {
    let load = Load::start(client, &orders(), LoadOptions::default());
    load.wait_acked(records).await.unwrap();
    load.stop().await.unwrap()
}

async fn check(cluster: &TestCluster, written: &Written) {
    let read = read_all(&cluster.client(), &orders(), written).await.unwrap();
    assert_eq!(history::check(written, &read), Vec::<String>::new());
}

/// Node 3 misses the records that nodes 1 and 2 acknowledge. Then node 2 loses them with its disk, and only node 1
/// has them. If node 2 voted with its old log, it would elect node 3.
#[tokio::test(flavor = "multi_thread")]
async fn a_disk_put_back_from_a_snapshot_while_another_node_was_down_loses_nothing() {
    let mut cluster = cluster(3).await;
    cluster.create_stream(&orders(), SHARDS).await.unwrap();
    let [one, two, three] = [1, 2, 3].map(NodeId);
    let snapshot = cluster.node(two).scratch_path("snapshot");
    cluster.node(two).stop().await.unwrap();
    cluster.node(two).copy_data_to(&snapshot).unwrap();
    cluster.node(two).restart().await.unwrap();

    cluster.node(three).kill().unwrap();
    let written = write(&cluster.client(), 200).await;
    cluster.node(two).kill().unwrap();
    cluster.node(two).restore_data_from(&snapshot).unwrap();
    cluster.node(two).start().unwrap();
    let warned = async || cluster.node(two).log().contains("older than what the node has acknowledged").then_some(());
    eventually("node 2 notices that data is missing", PATIENCE, warned).await.unwrap();
    // Nodes 2 and 3 alone must not continue without the records.
    cluster.node(one).pause().unwrap();
    cluster.node(three).start().unwrap();
    tokio::time::sleep(Duration::from_secs(5)).await;
    cluster.node(one).resume().unwrap();
    cluster.wait_ready().await.unwrap();
    check(&cluster, &written).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn copies_of_all_nodes_end_with_the_reason_and_the_cluster_goes_on() {
    let mut cluster = cluster(3).await;
    cluster.create_stream(&orders(), SHARDS).await.unwrap();
    cluster.nodes().iter_mut().for_each(|node| node.kill().unwrap());
    let mut copies = cluster.copies().unwrap();
    cluster.restart_all().await.unwrap();

    let load = Load::start(&cluster.client(), &orders(), LoadOptions::default());
    load.wait_acked(100).await.unwrap();
    copies.iter_mut().for_each(|copy| copy.start().unwrap());
    for copy in &mut copies {
        assert!(!copy.wait_ended().await.unwrap().success());
        let reason = format!("This data directory is a copy of node {}'s directory", copy.id());
        assert!(copy.log().contains(&reason), "{}", copy.log_end());
    }
    load.wait_acked(200).await.unwrap();
    let written = load.stop().await.unwrap();
    assert_eq!(written.failures(), Vec::<String>::new());
    check(&cluster, &written).await;
}

/// The original of the third copy is down for maintenance, so only its address tells that this one is a copy.
#[tokio::test(flavor = "multi_thread")]
async fn copies_beside_a_cluster_with_a_node_under_maintenance_end_and_disturb_no_original() {
    let mut cluster = cluster(3).await;
    cluster.create_stream(&orders(), SHARDS).await.unwrap();
    cluster.nodes().iter_mut().for_each(|node| node.kill().unwrap());
    let mut copies = cluster.copies().unwrap();
    cluster.restart_all().await.unwrap();
    cluster.node(NodeId(3)).stop().await.unwrap();

    let load = Load::start(&cluster.client(), &orders(), LoadOptions::default());
    load.wait_acked(100).await.unwrap();
    copies.iter_mut().for_each(|copy| copy.start().unwrap());
    for copy in &mut copies {
        assert!(!copy.wait_ended().await.unwrap().success());
        assert!(copy.log().contains("running at"), "{}", copy.log_end());
    }
    cluster.node(NodeId(3)).restart().await.unwrap();
    cluster.wait_ready().await.unwrap();
    load.wait_acked(200).await.unwrap();
    let written = load.stop().await.unwrap();
    assert_eq!(written.failures(), Vec::<String>::new());
    check(&cluster, &written).await;
}

async fn addresses(client: &Client) -> BTreeSet<String> {
    let nodes = client.cluster().describe().await.unwrap().nodes;
    nodes.into_iter().map(|node| node.peer_address).collect()
}

/// Nothing tells copies from a cluster that has moved as a whole while no original runs. They work by themselves then,
/// and go on beside the originals.
#[tokio::test(flavor = "multi_thread")]
async fn copies_that_start_while_all_originals_are_down_form_a_cluster_of_their_own() {
    let mut cluster = cluster(3).await;
    cluster.create_stream(&orders(), SHARDS).await.unwrap();
    let written = write(&cluster.client(), 200).await;
    cluster.nodes().iter_mut().for_each(|node| node.kill().unwrap());
    let mut copies = cluster.copies().unwrap();
    for _ in 0..2 {
        copies.iter_mut().for_each(|copy| copy.start().unwrap());
        for copy in &mut copies {
            copy.wait_ready().await.unwrap();
        }
        copies.iter_mut().for_each(|copy| copy.kill().unwrap());
    }
    copies.iter_mut().for_each(|copy| copy.start().unwrap());
    // The originals return one by one while the copies run.
    for node in cluster.nodes() {
        node.start().unwrap();
        tokio::time::sleep(Duration::from_millis(300)).await;
    }
    cluster.wait_ready().await.unwrap();
    for copy in &mut copies {
        copy.wait_ready().await.unwrap();
        assert!(copy.log().contains("there will be two separate clusters"), "{}", copy.log_end());
    }
    let client = Client::connect(Options::new(copies.iter().map(TestNode::public_address))).unwrap();
    let originals: BTreeSet<String> = cluster.nodes().iter().map(TestNode::peer_address).collect();
    assert_eq!(addresses(&cluster.client()).await, originals);
    assert_eq!(addresses(&client).await, copies.iter().map(TestNode::peer_address).collect());
    let held = async |client: &Client| {
        let nodes = client.cluster().describe().await.unwrap().nodes;
        nodes.iter().filter(|node| node.problems.concat().contains("jobs are held")).count()
    };
    eventually("all copies hold their jobs", PATIENCE, async || (held(&client).await == 3).then_some(()))
        .await
        .unwrap();
    assert_eq!(held(&cluster.client()).await, 0);
    assert!(client.cluster().confirm_move().await.unwrap());
    eventually("one confirmation is for all", PATIENCE, async || (held(&client).await == 0).then_some(()))
        .await
        .unwrap();
    write(&client, 200).await;
    check(&cluster, &written).await;
}

/// Nodes 1 and 3 acknowledge records while node 2 is stopped. Then node 3 gets an older disk while no node runs that
/// could tell it so, and node 2 is the only one that remembers a later run of node 3.
#[tokio::test(flavor = "multi_thread")]
async fn an_old_disk_that_starts_alone_elects_no_leader_without_acknowledged_records() {
    let mut cluster = cluster(3).await;
    cluster.create_stream(&orders(), SHARDS).await.unwrap();
    let [one, two, three] = [1, 2, 3].map(NodeId);
    let snapshot = cluster.node(three).scratch_path("snapshot");
    cluster.node(three).stop().await.unwrap();
    cluster.node(three).copy_data_to(&snapshot).unwrap();
    cluster.node(three).restart().await.unwrap();
    cluster.node(two).stop().await.unwrap();
    let written = write(&cluster.client(), 200).await;

    cluster.node(three).kill().unwrap();
    cluster.node(one).kill().unwrap();
    cluster.node(three).restore_data_from(&snapshot).unwrap();
    cluster.node(three).start().unwrap();
    let opened = async || cluster.node(three).log().contains("opened this node's replica").then_some(());
    eventually("node 3 starts, and nobody contradicts", PATIENCE, opened).await.unwrap();
    cluster.node(two).start().unwrap();
    let warned = async || cluster.node(three).log().contains("older than what the node has acknowledged").then_some(());
    eventually("node 3 learns from node 2 that its disk is old", PATIENCE, warned).await.unwrap();
    cluster.node(one).start().unwrap();
    cluster.wait_ready().await.unwrap();
    check(&cluster, &written).await;
}

/// The old disk does not know node 4, so node 1 cannot ask it at the start.
#[tokio::test(flavor = "multi_thread")]
async fn an_old_disk_is_noticed_by_a_node_that_joined_after_its_snapshot() {
    let mut cluster = cluster(3).await;
    cluster.create_stream(&orders(), SHARDS).await.unwrap();
    let [one, two, three, four] = [1, 2, 3, 4].map(NodeId);
    let snapshot = cluster.node(one).scratch_path("snapshot");
    cluster.node(one).stop().await.unwrap();
    cluster.node(one).copy_data_to(&snapshot).unwrap();
    cluster.node(one).restart().await.unwrap();
    cluster.add_node(four).unwrap();
    cluster.wait_ready().await.unwrap();
    let written = write(&cluster.client(), 200).await;

    for node in [one, two, three] {
        cluster.node(node).kill().unwrap();
    }
    cluster.node(one).restore_data_from(&snapshot).unwrap();
    cluster.node(one).start().unwrap();
    let warned = async || cluster.node(one).log().contains("older than what the node has acknowledged").then_some(());
    eventually("node 1 learns from node 4 that its disk is old", PATIENCE, warned).await.unwrap();
    for node in [two, three] {
        cluster.node(node).start().unwrap();
    }
    cluster.wait_ready().await.unwrap();
    check(&cluster, &written).await;
    let identity = std::fs::read_to_string(cluster.node(one).data_dir().join("identity.json")).unwrap();
    assert!(!identity.contains("fenced_blocks"), "a later snapshot of this disk must not excuse a second loss");
}

/// The other nodes no longer know of the loss, because they have heard from the run that learned of it.
#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_stopped_before_it_was_fenced_is_fenced_at_its_next_start() {
    let mut cluster = cluster(3).await;
    cluster.create_stream(&orders(), SHARDS).await.unwrap();
    let written = write(&cluster.client(), 200).await;
    let node = cluster.node(NodeId(2));
    node.stop().await.unwrap();
    let file = node.data_dir().join("identity.json");
    let read = || serde_json::from_slice::<serde_json::Value>(&std::fs::read(&file).unwrap()).unwrap();
    let mut identity = read();
    let run = identity["runs"][0].clone();
    identity["due_fence"] =
        serde_json::json!({ "node": 2, "starts": run["starts"], "token": run["token"], "durable_block": 1_000_000 });
    std::fs::write(&file, identity.to_string()).unwrap();

    node.start().unwrap();
    cluster.wait_ready().await.unwrap();
    assert!(cluster.node(NodeId(2)).log().contains("older than what the node has acknowledged"));
    assert!(read().get("due_fence").is_none());
    check(&cluster, &written).await;
}

/// Its seeds still name the old address, as those of all nodes do.
#[tokio::test(flavor = "multi_thread")]
async fn a_node_with_a_new_address_is_accepted_once_its_old_one_has_been_silent_for_long() {
    let options = ClusterOptions::new(env!("CARGO_BIN_EXE_test-node")).set("THALWEG_NODE_DEAD_AFTER", "10s");
    let mut cluster = TestCluster::start(options).await.unwrap();
    cluster.create_stream(&orders(), SHARDS).await.unwrap();
    let moved = NodeId(3);
    cluster.node(moved).stop().await.unwrap();
    let before = cluster.node(moved).peer_address();
    cluster.node(moved).move_peer_address();
    cluster.node(moved).start().unwrap();
    let told = async || cluster.node(moved).ready().await.err().filter(|why| why.contains(&before));
    let why = eventually("the node says what it waits for", PATIENCE, told).await.unwrap();
    assert!(why.contains("from its `seeds`"), "{why}");
    let written = write(&cluster.client(), 200).await;
    cluster.node(moved).wait_ready().await.unwrap();
    check(&cluster, &written).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_of_another_cluster_at_the_address_of_a_dead_node_does_no_harm() {
    let (mut ours, mut theirs) = (cluster(3).await, cluster(3).await);
    for cluster in [&ours, &theirs] {
        cluster.create_stream(&orders(), SHARDS).await.unwrap();
    }
    let (dead, moved) = (NodeId(3), NodeId(3));
    ours.node(dead).kill().unwrap();
    theirs.node(moved).kill().unwrap();
    let address_of = ours.node(dead);
    theirs.node(moved).take_peer_address_of(address_of);
    let seed = theirs.node(NodeId(1)).peer_address();
    theirs.node(moved).join(&seed);
    theirs.node(moved).restart().await.unwrap();

    let refused = async || ours.node(NodeId(1)).log().contains("refused a connection between nodes").then_some(());
    eventually("the stranger is refused", PATIENCE, refused).await.unwrap();
    for cluster in [&ours, &theirs] {
        let written = write(&cluster.client(), 200).await;
        assert_eq!(written.failures(), Vec::<String>::new());
        check(cluster, &written).await;
    }
}

/// Nodes 2 and 3 say that they are reached at each other's address, as when their names were exchanged.
#[tokio::test(flavor = "multi_thread")]
async fn nodes_whose_names_lead_to_each_other_are_told_so_and_keep_their_addresses() {
    let mut cluster = cluster(3).await;
    cluster.create_stream(&orders(), SHARDS).await.unwrap();
    let addresses_before = addresses(&cluster.client()).await;
    let [second, third] = [2, 3].map(|id| cluster.node(NodeId(id)).peer_address());
    for (id, address) in [(2, &third), (3, &second)] {
        cluster.node(NodeId(id)).stop().await.unwrap();
        cluster.node(NodeId(id)).set("THALWEG_ADVERTISE_PEER", address);
        cluster.node(NodeId(id)).start().unwrap();
    }
    for (id, address) in [(2, &third), (3, &second)] {
        let expected = format!("other nodes cannot reach this node at {address}");
        let told = async || cluster.node(NodeId(id)).log().contains(&expected).then_some(());
        eventually("the node says that its address is wrong", PATIENCE, told).await.unwrap();
    }
    let written = write(&cluster.client(), 200).await;
    assert_eq!(addresses(&cluster.client()).await, addresses_before);
    for (id, address) in [(2, &second), (3, &third)] {
        cluster.node(NodeId(id)).kill().unwrap();
        cluster.node(NodeId(id)).set("THALWEG_ADVERTISE_PEER", address);
        cluster.node(NodeId(id)).start().unwrap();
    }
    cluster.wait_ready().await.unwrap();
    check(&cluster, &written).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn two_nodes_whose_volumes_are_swapped_go_on_at_each_other_s_addresses() {
    let mut cluster = cluster(3).await;
    cluster.create_stream(&orders(), SHARDS).await.unwrap();
    let written = write(&cluster.client(), 50).await;
    let swapped = [2, 3].map(NodeId);
    swapped.iter().for_each(|id| cluster.node(*id).kill().unwrap());
    let [second, third] = swapped.map(|id| cluster.node(id).data_dir());
    let aside = cluster.node(swapped[0]).scratch_path("aside");
    for (from, to) in [(&second, &aside), (&third, &second), (&aside, &third)] {
        std::fs::rename(from, to).unwrap();
    }
    for id in swapped {
        cluster.node(id).take_new_id();
        cluster.node(id).start().unwrap();
    }
    cluster.wait_ready().await.unwrap();
    check(&cluster, &written).await;
    write(&cluster.client(), 50).await;
}

/// Processes that end with the test.
struct Processes(Vec<Child>);

impl Drop for Processes {
    fn drop(&mut self) {
        for process in &mut self.0 {
            let _ = process.kill();
            let _ = process.wait();
        }
    }
}

/// A command that sees another `/etc/hosts`; `None` if this machine does not allow that.
fn with_hosts(hosts: &Path) -> Option<impl Fn(&str) -> Command> {
    let script = format!("mount --bind {} /etc/hosts && exec \"$0\" \"$@\"", hosts.display());
    let command = move |program: &str| {
        let mut command = Command::new("unshare");
        command.args(["--mount", "sh", "-c", &script, program]).stdout(Stdio::null()).stderr(Stdio::null());
        command
    };
    command("true").status().is_ok_and(|status| status.success()).then_some(command)
}

#[tokio::test(flavor = "multi_thread")]
async fn nodes_whose_only_seed_is_one_name_for_all_of_them_form_one_cluster() {
    let dir = tempfile::tempdir().unwrap();
    let (hosts, machines) = (dir.path().join("hosts"), [11, 12, 13].map(|machine| format!("127.0.0.{machine}")));
    std::fs::write(&hosts, machines.iter().map(|ip| format!("{ip} nodes.test\n")).collect::<String>()).unwrap();
    let Some(command) = with_hosts(&hosts) else {
        return notice::not_tested("one name as the seed of all nodes", "needs root and `unshare --mount`");
    };
    let port = std::net::TcpListener::bind((&*machines[0], 0)).unwrap().local_addr().unwrap().port();
    let mut processes = Processes(Vec::new());
    for (id, ip) in (1..).zip(&machines) {
        let mut node = command(env!("CARGO_BIN_EXE_test-node"));
        node.args(["server", "--node-id", &id.to_string(), "--seeds", &format!("nodes.test:{port}")]);
        node.args(["--data-dir", &dir.path().join(id.to_string()).display().to_string()]);
        node.args(["--peer-address", &format!("{ip}:{port}"), "--public-address", &format!("{ip}:{}", port + 1)]);
        node.args(["--admin-address", &format!("{ip}:{}", port + 2), "--segment-bytes", "50331648"]);
        processes.0.push(node.spawn().unwrap());
    }
    let clients = machines.map(|ip| Client::connect(Options::new([format!("{ip}:{}", port + 1)])).unwrap());
    let one_cluster = async || {
        let mut ids = BTreeSet::new();
        for client in &clients {
            let cluster = client.cluster().describe().await.ok()?;
            ids.insert((cluster.nodes.len() == 3).then_some(cluster.cluster_id)?);
        }
        (ids.len() == 1).then_some(())
    };
    eventually("all three nodes are in one cluster", PATIENCE, one_cluster).await.unwrap();
}
