//! A cluster that cannot elect a leader any more continues with what its disks have, when an operator says so: after the
//! loss of most nodes, and after accidents that fenced them.

use std::path::Path;
use std::process::{Command, Output, Stdio};
use std::time::Duration;

use thalweg_client::{Client, ListEvents, ListShards, NodeId, Options, Recovery, ShardId, StreamName, StreamStatus};
use thalweg_sandbox::thalweg_binary;
use thalweg_test_cluster::{ClusterOptions, Load, LoadOptions, TestCluster, Written, eventually, history, read_all};

const SHARDS: u32 = 4;
const PATIENCE: Duration = Duration::from_secs(240);

async fn cluster(nodes: u64) -> TestCluster {
    let options = ClusterOptions::new(env!("CARGO_BIN_EXE_test-node")).nodes(nodes);
    TestCluster::start(options.set("THALWEG_NODE_DEAD_AFTER", "2s")).await.unwrap()
}

fn orders() -> StreamName {
    "orders".parse().unwrap()
}

/// A client of one node.
fn client_of(cluster: &mut TestCluster, node: NodeId) -> Client {
    let mut options = Options::new([cluster.node(node).public_address()]);
    options.request_timeout = Duration::from_secs(60);
    Client::connect(options).unwrap()
}

async fn write(client: &Client, records: u64) -> Written {
    let load = Load::start(client, &orders(), LoadOptions::default());
    load.wait_acked(records).await.unwrap();
    load.stop().await.unwrap()
}

async fn opened(client: &Client) {
    let active = async || {
        let stream = client.streams().describe(&orders()).await.ok()?;
        (stream.status == StreamStatus::Active).then_some(())
    };
    eventually("the stream is open again", PATIENCE, active).await.unwrap();
}

async fn check(client: &Client, written: &Written) {
    let read = read_all(client, &orders(), written).await.unwrap();
    assert_eq!(history::check(written, &read), Vec::<String>::new());
}

#[tokio::test(flavor = "multi_thread")]
async fn the_only_survivor_continues_with_all_it_has_and_a_lost_node_cannot_return() {
    let mut cluster = cluster(3).await;
    cluster.create_stream(&orders(), SHARDS).await.unwrap();
    let before = write(&cluster.client(), 200).await;
    check(&cluster.client(), &before).await;
    let refused = cluster.client().cluster().plan_recovery().await.unwrap_err().to_string();
    assert!(refused.contains("nothing to recover"), "{refused}");
    // The survivor has everything that was acknowledged before its last orderly stop.
    cluster.node(NodeId(3)).stop().await.unwrap();
    cluster.node(NodeId(3)).restart().await.unwrap();
    cluster.wait_ready().await.unwrap();

    for lost in [1, 2].map(NodeId) {
        cluster.node(lost).kill().unwrap();
    }
    // It does not matter whether the survivor was started again since.
    cluster.node(NodeId(3)).kill().unwrap();
    cluster.node(NodeId(3)).start().unwrap();
    let client = client_of(&mut cluster, NodeId(3));
    let planned = async || client.cluster().plan_recovery().await.ok();
    let plan = eventually("the survivor says what is lost", PATIENCE, planned).await.unwrap();
    assert_eq!(
        (&*plan.survivors, &*plan.lost_nodes, plan.founder),
        (&[NodeId(3)][..], &[1, 2].map(NodeId)[..], NodeId(3))
    );
    assert_eq!((plan.lost_shards.len(), plan.uncertain_shards.len()), (0, SHARDS as usize));
    client.cluster().recover(&plan).await.unwrap();
    opened(&client).await;
    check(&client, &before).await;
    let after = write(&client, 200).await;
    assert_eq!(after.failures(), Vec::<String>::new());

    let returned = cluster.node(NodeId(1));
    returned.start().unwrap();
    assert!(!returned.wait_ended().await.unwrap().success());
    assert!(returned.log().contains("the cluster was recovered without node 1"), "{}", returned.log_end());

    for new in [4, 5].map(NodeId) {
        cluster.add_node(new).unwrap();
    }
    let rebuilt = async || {
        let shards = client.streams().list_shards(&orders(), ListShards::default()).await.ok()?;
        let whole = |replicas: &[NodeId]| replicas.len() == 3 && !replicas.iter().any(|node| node.0 < 3);
        shards.iter().all(|shard| whole(&shard.replicas)).then_some(())
    };
    eventually("new nodes get replicas of every shard", PATIENCE, rebuilt).await.unwrap();
    let events = client.cluster().events(&ListEvents::default()).await.unwrap().events;
    assert!(events.iter().any(|event| event.kind == "cluster_recovered"), "{events:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn two_of_five_nodes_continue_together() {
    let mut cluster = cluster(5).await;
    cluster.create_stream(&orders(), SHARDS).await.unwrap();
    write(&cluster.client(), 200).await;
    let old_id = cluster.client().cluster().describe().await.unwrap().cluster_id;
    for lost in [1, 2, 3].map(NodeId) {
        cluster.node(lost).kill().unwrap();
    }
    let client = client_of(&mut cluster, NodeId(5));
    let plan = client.cluster().plan_recovery().await.unwrap();
    assert_eq!(plan.survivors, [4, 5].map(NodeId));
    client.cluster().recover(&plan).await.unwrap();
    let joined = async || {
        // Node 5 describes the old cluster until it restarts.
        let nodes = client.cluster().describe().await.ok().filter(|it| it.cluster_id != old_id)?.nodes;
        let connected: Vec<NodeId> = nodes.iter().filter(|node| node.connected).map(|node| node.id).collect();
        (connected == [4, 5].map(NodeId)).then_some(())
    };
    eventually("both survivors are members", PATIENCE, joined).await.unwrap();
    opened(&client).await;
    let after = write(&client, 200).await;
    assert_eq!(after.failures(), Vec::<String>::new());
}

async fn voters(client: &Client) -> Vec<NodeId> {
    let nodes = client.cluster().describe().await.unwrap().nodes;
    nodes.iter().filter(|node| node.controller_voter).map(|node| node.id).collect()
}

async fn recover_when_possible(client: &Client) -> Recovery {
    let recovered = async || client.cluster().recover(&client.cluster().plan_recovery().await.ok()?).await.ok();
    eventually("the cluster is recovered", PATIENCE, recovered).await.unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_survivor_that_never_voted_in_the_controller_keeps_its_records() {
    let mut cluster = cluster(1).await;
    cluster.add_node(NodeId(2)).unwrap().wait_ready().await.unwrap();
    cluster.create_stream(&orders(), SHARDS).await.unwrap();
    assert_eq!(voters(&cluster.client()).await, [NodeId(1)]);
    // With two replicas, both have each record before it is acknowledged.
    let before = write(&cluster.client(), 200).await;
    cluster.kill_all().unwrap();
    cluster.node(NodeId(2)).start().unwrap();

    let client = client_of(&mut cluster, NodeId(2));
    let plan = recover_when_possible(&client).await;
    assert_eq!((plan.uncertain_shards.len(), plan.set_aside.len()), (SHARDS as usize, 0), "{plan:?}");
    opened(&client).await;
    check(&client, &before).await;
    assert_eq!(write(&client, 200).await.failures(), Vec::<String>::new());
}

#[tokio::test(flavor = "multi_thread")]
async fn shards_that_lost_their_majority_are_recovered_while_the_controller_lives() {
    let mut cluster = cluster(3).await;
    for new in [4, 5].map(NodeId) {
        cluster.add_node(new).unwrap().wait_ready().await.unwrap();
    }
    cluster.create_stream(&orders(), 20).await.unwrap();
    let client = cluster.client();
    let before = write(&client, 200).await;
    let voters = voters(&client).await;
    let shards = client.streams().list_shards(&orders(), ListShards::default()).await.unwrap();
    let pairs = shards.iter().map(|shard| [shard.replicas[0], shard.replicas[1]]);
    let lost = pairs.into_iter().find(|pair| !pair.iter().all(|node| voters.contains(node))).unwrap();
    // Reads need a leader, which brings the remaining replicas up to date.
    cluster.node(lost[0]).kill().unwrap();
    check(&client, &before).await;
    cluster.node(lost[1]).kill().unwrap();

    let plan = recover_when_possible(&client).await;
    assert!(plan.controller_survives && !plan.uncertain_shards.is_empty(), "{plan:?}");
    opened(&client).await;
    check(&client, &before).await;
    assert_eq!(write(&client, 200).await.failures(), Vec::<String>::new());
    let open = client.streams().list_shards(&orders(), ListShards::default()).await.unwrap();
    let is_open = |id: &ShardId| open.iter().any(|shard| shard.id == *id && shard.is_open());
    assert!(!plan.uncertain_shards.iter().any(|(_, id)| is_open(id)), "a sequence number could be used twice");
}

/// Three nodes with records that were acknowledged, all killed at once.
async fn killed_cluster() -> (TestCluster, Written) {
    let mut cluster = cluster(3).await;
    cluster.create_stream(&orders(), SHARDS).await.unwrap();
    let written = write(&cluster.client(), 200).await;
    for node in [1, 2, 3].map(NodeId) {
        cluster.node(node).kill().unwrap();
    }
    (cluster, written)
}

/// Starts all nodes and recovers the cluster. Returns false if it got a leader by itself.
async fn start_and_recover(cluster: &mut TestCluster, survivors: &[u64]) -> bool {
    for node in [1, 2, 3].map(NodeId) {
        cluster.node(node).start().unwrap();
    }
    let client = client_of(cluster, NodeId(1));
    let recovered = async || match client.cluster().plan_recovery().await {
        Ok(plan) if plan.survivors.iter().map(|node| node.0).eq(survivors.iter().copied()) => {
            client.cluster().recover(&plan).await.ok().map(|_| true)
        }
        Ok(_) => None,
        Err(error) => error.to_string().contains("has a leader").then_some(false),
    };
    eventually("the cluster is recovered, or has a leader", PATIENCE, recovered).await.unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn two_nodes_without_their_fence_files_cost_no_record() {
    let (mut cluster, written) = killed_cluster().await;
    for node in [2, 3].map(NodeId) {
        std::fs::remove_file(cluster.node(node).data_dir().join("wal/fence")).unwrap();
    }
    assert!(!start_and_recover(&mut cluster, &[1, 2, 3]).await, "a recovery must not overtake the election");
    let client = client_of(&mut cluster, NodeId(1));
    opened(&client).await;
    check(&client, &written).await;
    let after = write(&client, 200).await;
    assert_eq!(after.failures(), Vec::<String>::new());
}

/// The nodes have worked with copies of each other, so each of them hears at its start that its disk is too old.
#[tokio::test(flavor = "multi_thread")]
async fn originals_that_a_copy_left_fenced_are_recovered_with_all_records() {
    let (mut cluster, written) = killed_cluster().await;
    let nodes = [1, 2, 3];
    for node in nodes {
        let file = cluster.node(NodeId(node)).data_dir().join("identity.json");
        let mut identity: serde_json::Value = serde_json::from_slice(&std::fs::read(&file).unwrap()).unwrap();
        let copy = |other: &u64| serde_json::json!({ "node": other, "starts": 9, "token": 7, "durable_block": 0 });
        identity["peers"] = nodes.iter().filter(|other| **other != node).map(copy).collect();
        std::fs::write(&file, identity.to_string()).unwrap();
    }
    assert!(start_and_recover(&mut cluster, &nodes).await, "no leader can be elected");
    let client = client_of(&mut cluster, NodeId(1));
    opened(&client).await;
    check(&client, &written).await;
}

/// Runs `thalweg` at a node with its operator's key, as the node's administrator does.
fn typed(endpoint: &str, data_dir: &Path, sealing_key: &Path, arguments: &[&str]) -> Output {
    let mut command = Command::new(thalweg_binary());
    command.args(arguments).args(["--endpoint", endpoint, "--timeout", "120s"]).stdin(Stdio::null());
    command.env("THALWEG_CREDENTIALS", data_dir.join("operator-credentials"));
    command.env("THALWEG_SEALING_KEY_FILE", sealing_key).output().unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn an_operator_types_the_command_and_the_cluster_continues() {
    let dir = tempfile::tempdir().unwrap();
    let sealing_key = dir.path().join("key");
    std::fs::write(&sealing_key, "5a".repeat(32)).unwrap();
    let options = ClusterOptions::new(env!("CARGO_BIN_EXE_test-node")).set("THALWEG_AUTH", "required");
    let options = options.set("THALWEG_SEALING_KEY_FILE", sealing_key.to_str().unwrap());
    let mut cluster = TestCluster::start(options).await.unwrap();
    let survivor = cluster.node(NodeId(3));
    let (endpoint, data_dir) = (survivor.public_address(), survivor.data_dir());
    let typed = |arguments: &[&str]| typed(&endpoint, &data_dir, &sealing_key, arguments);
    let succeeds = |arguments: &[&str]| {
        let output = typed(arguments);
        assert!(output.status.success(), "{arguments:?}: {output:?}");
        String::from_utf8(output.stdout).unwrap()
    };
    let refused = |arguments: &[&str], code: i32, why: &str| {
        let output = typed(arguments);
        let said = String::from_utf8(output.stderr).unwrap();
        assert!(output.status.code() == Some(code) && said.contains(why), "{arguments:?}: {:?} {said}", output.status);
        assert!(!said.contains("stream describe"), "{said}");
        String::from_utf8(output.stdout).unwrap()
    };
    succeeds(&["stream", "create", "orders", "--shards", "2"]);
    refused(&["admin", "recover", "--yes"], 4, "there is nothing to recover");
    for lost in [1, 2].map(NodeId) {
        cluster.node(lost).kill().unwrap();
        cluster.node(lost).wipe().unwrap();
    }
    // A survivor that was started again does not know the policies of other keys.
    cluster.node(NodeId(3)).kill().unwrap();
    cluster.node(NodeId(3)).start().unwrap();
    let answers = async || typed(&["admin", "recover"]).stdout.starts_with(b"{").then_some(());
    eventually("the survivor says what is lost", PATIENCE, answers).await.unwrap();
    let plan = refused(&["admin", "recover"], 2, "add --yes");
    assert!(plan.contains("\"lost_nodes\":[1,2]") && plan.contains("\"survivors\":[3]"), "{plan}");
    succeeds(&["admin", "recover", "--yes"]);
    succeeds(&["put", "orders", "after", "--key", "k"]);
    assert!(succeeds(&["admin", "events"]).contains("cluster_recovered"));
}
