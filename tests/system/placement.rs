//! New nodes receive their part of the writes, and a small disk holds up neither repairs nor drains.

use std::path::Path;
use std::process::Command;
use std::time::Duration;

use thalweg_client::internal::balancing::{self, UpdateBalancingRequest};
use thalweg_client::{Client, ListShards, NodeId, Record, StreamName};
use thalweg_test_cluster::{ClusterOptions, TestCluster, eventually};

const TIMEOUT: Duration = Duration::from_secs(120);

/// Writes records that do not compress, spread over all shards.
async fn write(client: &Client, stream: &StreamName, records: u64, record_bytes: u64) {
    let append = |key: u64| {
        let mut data = Vec::new();
        for number in key * record_bytes / 8..(key + 1) * record_bytes / 8 {
            data.extend_from_slice(&(2 * number + 3).wrapping_pow(41).to_le_bytes());
        }
        client.append(stream, vec![Record::new(key.to_string(), data)])
    };
    for first in (0..records).step_by(10) {
        futures::future::try_join_all((first..first + 10).map(append)).await.unwrap();
    }
}

/// The replicas of a stream on the nodes 1 to 6, if all of them are present.
async fn replicas(client: &Client, stream: &StreamName) -> Option<[usize; 6]> {
    let mut counts = [0; 6];
    for shard in client.streams().list_shards(stream, ListShards::default()).await.ok()? {
        for node in &shard.replicas {
            counts[node.0 as usize - 1] += shard.present_replicas.contains(node).then_some(1)?;
        }
    }
    Some(counts)
}

async fn set_paused(client: &Client, paused: bool) {
    let request = UpdateBalancingRequest { paused: Some(paused), ..Default::default() };
    eventually("balancing changes", TIMEOUT, async || balancing::update(client, request).await.ok()).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn added_nodes_receive_their_part_of_a_busy_stream_once_balancing_is_resumed() {
    let mut cluster = TestCluster::start(ClusterOptions::new(env!("CARGO_BIN_EXE_test-node"))).await.unwrap();
    let streams = ["a", "b", "c", "orders"].map(|name| name.parse::<StreamName>().unwrap());
    for stream in &streams {
        cluster.create_stream(stream, 4).await.unwrap();
    }
    set_paused(&cluster.client(), true).await;
    cluster.kill_all().unwrap();
    cluster.restart_all().await.unwrap();
    for id in 4..=6 {
        cluster.add_node(NodeId(id)).unwrap();
    }
    cluster.wait_ready().await.unwrap();
    let client = cluster.client();
    let warns = async || client.cluster().warnings().await.ok()?.concat().contains("balancing is paused").then_some(());
    eventually("the pause is reported", TIMEOUT, warns).await.unwrap();
    assert!(cluster.nodes()[5].metrics().await.unwrap().contains("thalweg_balancing_paused 1"));
    assert!(client.cluster().describe().await.unwrap().nodes[3..].iter().all(|node| node.replica_count == 0));

    set_paused(&client, false).await;
    for stream in &streams {
        let is_spread = async || replicas(&client, stream).await.filter(|counts| *counts == [2; 6]);
        eventually("the stream is spread", TIMEOUT, is_spread).await.unwrap();
    }
    write(&client, &streams[3], 200, 10_000).await;
    let is_even = async || {
        let disks = balancing::describe(&client).await.ok()?.disks;
        (disks.iter().filter(|disk| (750_000..1_250_000).contains(&disk.replica_bytes)).count() == 6).then_some(())
    };
    eventually("each node has half of the 2 MB", TIMEOUT, is_even).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_small_disk_is_not_filled_and_a_drain_that_needs_it_says_why_it_waits() {
    let probe = Command::new("unshare").args("--map-root-user --mount mount -t tmpfs probe /mnt".split(' ')).output();
    if !probe.is_ok_and(|probe| probe.status.success()) {
        return eprintln!("not tested: this user cannot mount a file system in a namespace");
    }
    let mut options =
        ClusterOptions::new(env!("CARGO_BIN_EXE_test-node")).nodes(4).set("THALWEG_NODE_DEAD_AFTER", "5s");
    let wrapper = Path::new(&std::env::var_os("CARGO_MANIFEST_DIR").expect("cargo runs this")).join("small-disk");
    let program = std::mem::replace(&mut options.binary, wrapper);
    // About 1 MiB is left beside the reserve, the first log segment and the room for another.
    let options = options.set("NODE_PROGRAM", program.to_str().unwrap()).set("SMALL_NODE", "5").set("SMALL_MIB", "353");
    let mut cluster = TestCluster::start(options).await.unwrap();
    let [orders, later] = ["orders", "later"].map(|name| name.parse::<StreamName>().unwrap());
    cluster.create_stream(&orders, 28).await.unwrap();
    let client = cluster.client();
    write(&client, &orders, 200, 80_000).await;

    cluster.add_node(NodeId(5)).unwrap().wait_ready().await.unwrap();
    cluster.node(NodeId(4)).kill().unwrap();
    let is_repaired = async || replicas(&client, &orders).await.filter(|counts| counts[3] == 0);
    eventually("all shards are repaired", TIMEOUT, is_repaired).await.unwrap();
    eventually("the dead node is removed", TIMEOUT, async || client.cluster().remove(NodeId(4)).await.ok())
        .await
        .unwrap();

    client.cluster().drain(NodeId(3)).await.unwrap();
    let is_explained = async || {
        let problems = client.cluster().describe().await.ok()?.problems().concat();
        assert!(!problems.contains("the disk is full"), "{problems}");
        problems.contains("draining node 3 cannot move, because no other node has a working disk").then_some(())
    };
    eventually("the drain reports the lack of space", TIMEOUT, is_explained).await.unwrap();
    cluster.add_node(NodeId(6)).unwrap().wait_ready().await.unwrap();
    cluster.create_stream(&later, 4).await.unwrap();
    let placed = eventually("the new shards run", TIMEOUT, async || replicas(&client, &later).await).await.unwrap();
    assert_eq!(placed, [4, 4, 0, 0, 0, 4]);
    let is_drained = async || client.cluster().drain(NodeId(3)).await.ok().filter(|left| left.replicas_left == 0);
    eventually("the node is drained", TIMEOUT, is_drained).await.unwrap();
}
