//! The cost of a shard does not depend on how many others there are.

use std::time::Duration;

use thalweg_client::{StreamName, StreamStatus};
use thalweg_test_cluster::{ClusterOptions, TestCluster, TestNode, eventually, short_or_soak};

/// How much more CPU time a shard may cost among eight times as many. Measured: 1.0 to 1.2.
const DEARER_MAX: u32 = 2;

/// Within this time, all shards are open.
const PATIENCE: Duration = Duration::from_secs(600);

/// The CPU time that a restart of the whole cluster takes, from the start of the processes until every replica follows
/// its leader.
async fn restart_cost(shards: u32) -> Duration {
    let mut cluster = TestCluster::start(ClusterOptions::new(env!("CARGO_BIN_EXE_test-node"))).await.unwrap();
    let orders: StreamName = "orders".parse().unwrap();
    let client = cluster.client();
    // On a busy machine, the shards may take longer to open than a call may last.
    let _ = cluster.create_stream(&orders, shards).await;
    let is_open = async || {
        let described = client.streams().describe(&orders).await.ok()?;
        (described.status == StreamStatus::Active && described.open_shard_count == shards).then_some(())
    };
    eventually("the shards are open", PATIENCE, is_open).await.unwrap();
    cluster.kill_all().unwrap();
    cluster.restart_all().await.unwrap();
    cluster.nodes().iter().map(TestNode::cpu_time).sum()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restart_costs_each_shard_the_same_however_many_there_are() {
    let few = short_or_soak(25, 100) as u32;
    let of_few = restart_cost(few).await;
    let of_many = restart_cost(8 * few).await;
    assert!(of_many <= of_few * 8 * DEARER_MAX, "{few} shards took {of_few:?}, {} took {of_many:?}", 8 * few);
}
