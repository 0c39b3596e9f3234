//! A node that pauses or restarts at the wrong moment never makes the cluster permit an irreversible step: erasing the next
//! disk, or removing a drained node.

use std::process::{Command, Stdio};
use std::time::Duration;

use serde_json::Value;
use thalweg_client::internal::balancing::{self, UpdateBalancingRequest};
use thalweg_client::{Client, CreateStream, ListShards, NodeDescription, NodeId, NodeState, Options, StreamName};
use thalweg_sandbox::thalweg_binary;
use thalweg_test_cluster::{
    ClusterOptions, Load, LoadOptions, TestCluster, TestNode, Written, eventually, history, read_all,
};
use tokio::time::{Instant, sleep};

const SOON: Duration = Duration::from_secs(180);
/// The exit code of a drain that is refused.
const CONFLICT: i32 = 4;

async fn start(nodes: u64, dead_after: &str) -> TestCluster {
    let options = ClusterOptions::new(thalweg_binary().to_str().unwrap()).nodes(nodes);
    let cluster = TestCluster::start(options.set("THALWEG_NODE_DEAD_AFTER", dead_after)).await.unwrap();
    cluster.create_stream(&orders(), 8).await.unwrap();
    cluster
}

fn orders() -> StreamName {
    "orders".parse().unwrap()
}

fn client_of(node: &TestNode) -> Client {
    let mut options = Options::new([node.public_address()]);
    options.request_timeout = SOON;
    Client::connect(options).unwrap()
}

async fn write(cluster: &TestCluster, record_bytes: usize) -> Written {
    let options = LoadOptions { record_bytes, records_per_tick: 1, compressed: false, ..LoadOptions::default() };
    let load = Load::start(&cluster.client(), &orders(), options);
    load.wait_acked(500).await.unwrap();
    load.stop().await.unwrap()
}

async fn update_balancing(client: &Client, request: UpdateBalancingRequest) {
    eventually("balancing changes", SOON, async || balancing::update(client, request).await.ok()).await.unwrap();
}

async fn described(client: &Client, id: NodeId) -> NodeDescription {
    let found = async || client.cluster().describe().await.ok()?.nodes.into_iter().find(|node| node.id == id);
    eventually("the node is listed", SOON, found).await.unwrap()
}

/// The leader of the controller among the nodes 1 to 3, and then the other two.
async fn founders(client: &Client) -> [NodeId; 3] {
    let known = async || client.cluster().describe().await.ok()?.controller_leader;
    let leader = eventually("the controller has a leader", SOON, known).await.unwrap();
    let mut nodes = [1, 2, 3].map(NodeId);
    nodes.sort_by_key(|node| *node != leader);
    nodes
}

async fn assert_unready_for(node: &TestNode, time: Duration) {
    let end = Instant::now() + time;
    while Instant::now() < end {
        assert!(node.ready().await.is_err(), "node {} is ready too early", node.id());
        sleep(Duration::from_millis(100)).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_disk_is_not_ready_while_a_survivor_pauses_or_after_its_own_restart_in_the_rebuild() {
    let mut cluster = start(3, "2s").await;
    let written = write(&cluster, 16_000).await;
    let [leader, lost, paused] = founders(&cluster.client()).await;
    let client = client_of(cluster.node(leader));
    let rate = |rate| UpdateBalancingRequest { catch_up_bytes_per_s: Some(rate), ..Default::default() };
    // The rebuild of 8 MB takes more than a minute.
    update_balancing(&client, rate(100_000)).await;
    cluster.node(lost).kill().unwrap();
    let new = NodeId(4);
    cluster.add_node(new).unwrap();
    let rebuilds =
        async || Some(described(&client, new).await).filter(|it| it.controller_voter && it.replica_count > 0);
    eventually("the rebuild begins", SOON, rebuilds).await.unwrap();
    assert_unready_for(cluster.node(new), Duration::from_secs(3)).await;

    cluster.node(paused).pause().unwrap();
    assert_unready_for(cluster.node(new), Duration::from_secs(8)).await;
    cluster.node(paused).resume().unwrap();
    cluster.node(new).kill().unwrap();
    cluster.node(new).start().unwrap();
    assert_unready_for(cluster.node(new), Duration::from_secs(5)).await;

    update_balancing(&client, rate(0)).await;
    cluster.node(new).wait_ready().await.unwrap();
    cluster.node(leader).kill().unwrap();
    let read = read_all(&client_of(cluster.node(new)), &orders(), &written).await.unwrap();
    assert_eq!(history::check(&written, &read), Vec::<String>::new());
}

/// The controller notices a silent machine only after some seconds, in which the new node has joined.
#[tokio::test(flavor = "multi_thread")]
async fn a_new_disk_waits_for_the_replicas_of_a_silent_machine_but_not_for_those_that_cannot_be_rebuilt() {
    let mut cluster = start(3, "5s").await;
    let [leader, lost, other] = founders(&cluster.client()).await;
    let client = client_of(cluster.node(leader));
    update_balancing(&client, UpdateBalancingRequest { paused: Some(true), ..Default::default() }).await;
    for (name, replication) in [("single", 1), ("double", 2)] {
        let create = CreateStream { shard_count: Some(3), replication: Some(replication), ..CreateStream::default() };
        client.streams().create(&name.parse().unwrap(), create).await.unwrap();
    }
    let beyond_repair = described(&client, lost).await.replica_count - 8;
    assert!(beyond_repair > 0);

    cluster.node(lost).pause().unwrap();
    let new = NodeId(4);
    cluster.add_node(new).unwrap().wait_ready().await.unwrap();
    assert_eq!(described(&client_of(cluster.node(new)), lost).await.replica_count, beyond_repair);

    cluster.kill_all().unwrap();
    for id in [leader, other, new] {
        cluster.node(id).start().unwrap();
    }
    for id in [leader, other, new] {
        cluster.node(id).wait_ready().await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_disk_from_a_snapshot_is_not_ready_while_the_leader_that_must_repair_it_pauses() {
    let mut cluster = start(5, "5min").await;
    let restored = NodeId(5);
    let client = client_of(cluster.node(NodeId(1)));
    update_balancing(&client, UpdateBalancingRequest { paused: Some(true), ..Default::default() }).await;
    let snapshot = cluster.node(restored).scratch_path("snapshot");
    write(&cluster, 128).await;
    cluster.node(restored).stop().await.unwrap();
    cluster.node(restored).copy_data_to(&snapshot).unwrap();
    cluster.node(restored).restart().await.unwrap();
    write(&cluster, 128).await;
    cluster.node(restored).stop().await.unwrap();
    cluster.node(restored).restore_data_from(&snapshot).unwrap();

    let leads_a_shard_of_it = async || {
        let shards = client.streams().list_shards(&orders(), ListShards::default()).await.ok()?;
        shards.iter().find(|shard| shard.replicas.contains(&restored))?.leader.filter(|leader| *leader != restored)
    };
    let paused = eventually("another node leads", SOON, leads_a_shard_of_it).await.unwrap();
    cluster.node(paused).pause().unwrap();
    cluster.node(restored).start().unwrap();
    assert_unready_for(cluster.node(restored), Duration::from_secs(20)).await;
    cluster.node(paused).resume().unwrap();
    cluster.node(restored).wait_ready().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn an_entire_drain_waits_for_all_replicas_if_another_node_restarts_as_it_begins() {
    let mut cluster = start(4, "5min").await;
    let drained = NodeId(4);
    for _attempt in 0..5 {
        let [leader, slow, restarted] = founders(&cluster.client()).await;
        let client = client_of(cluster.node(leader));
        let whole = async || client.cluster().describe().await.ok().filter(|it| it.under_replicated_shards == Some(0));
        eventually("all nodes have their replicas", SOON, whole).await.unwrap();
        // Without a majority, the command stalls after it has checked that enough nodes remain.
        cluster.node(slow).pause().unwrap();
        cluster.node(restarted).pause().unwrap();
        let mut command = Command::new(thalweg_binary());
        command.args(["admin", "drain", "--entirely", "4", "--timeout", "180s", "-o", "json"]);
        command.args(["--endpoint", &cluster.node(leader).public_address()]);
        let mut drain = command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
        sleep(Duration::from_millis(700)).await;
        cluster.node(restarted).kill().unwrap();
        cluster.node(slow).resume().unwrap();

        let leads_nothing = async || {
            let node = described(&client, drained).await;
            (drain.try_wait().unwrap().is_some() || (node.state == NodeState::Draining && node.leader_count == 0))
                .then_some(())
        };
        eventually("the leaders leave the node", SOON, leads_nothing).await.unwrap();
        sleep(Duration::from_secs(2)).await;
        cluster.node(restarted).restart().await.unwrap();
        let output = drain.wait_with_output().unwrap();
        // On a busy machine, the command may check the nodes only after the kill, and refuse.
        if output.status.code() == Some(CONFLICT) {
            continue;
        }
        assert!(output.status.success(), "{output:?}");
        let result: Value = serde_json::from_slice(&output.stdout).unwrap();
        assert_eq!((&result["state"], &result["replicas_left"]), (&"drained".into(), &0.into()));
        cluster.node(drained).kill().unwrap();
        client.cluster().remove(drained).await.unwrap();
        return;
    }
    panic!("the drain was refused every time");
}
