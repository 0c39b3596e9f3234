//! Clients that name their zone read from the replica there, and from the leader while that replica is unavailable.

use std::time::Duration;

use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use thalweg_client::plain::FollowOptions;
use thalweg_client::{Client, GroupStart, Options, Position, ReadOptions, Record, ShardId, StreamName, TailOptions};
use thalweg_test_cluster::{ClusterOptions, TestCluster, eventually};
use thalweg_types::NodeId;

const PATIENCE: Duration = Duration::from_secs(60);
const SHARD: ShardId = ShardId(0);
const RECORD_BYTES: usize = 100_000;

async fn cross_zone_bytes(cluster: &mut TestCluster, traffic: &[&str]) -> usize {
    let mut bytes = 0;
    for node in cluster.nodes() {
        let metrics = node.metrics().await.unwrap();
        let lines = metrics.lines().filter(|line| line.starts_with("thalweg_cross_zone_bytes_total"));
        let lines = lines.filter(|line| traffic.iter().any(|name| line.contains(name)));
        bytes += lines.map(|line| line.rsplit(' ').next().unwrap().parse::<usize>().unwrap()).sum::<usize>();
    }
    bytes
}

#[tokio::test(flavor = "multi_thread")]
async fn readers_stay_in_their_zone_see_their_writes_and_survive_the_loss_of_its_node() {
    let mut cluster = TestCluster::start(ClusterOptions::new(env!("CARGO_BIN_EXE_test-node"))).await.unwrap();
    cluster.kill_all().unwrap();
    cluster.nodes().iter_mut().for_each(|node| node.set("THALWEG_ZONE", &format!("zone-{}", node.id())));
    cluster.restart_all().await.unwrap();
    let stream: StreamName = "orders".parse().unwrap();
    cluster.create_stream(&stream, 1).await.unwrap();
    let writer = cluster.client();
    let leader = cluster.leader_of(&writer, &stream, SHARD).await.unwrap();
    let follower = NodeId(leader.0 % 3 + 1);
    let options = Options::new([cluster.node(leader).public_address()]);
    let options = Options { zone: Some(format!("zone-{follower}")), request_timeout: PATIENCE, ..options };
    let reader = Client::connect(options).unwrap();

    let mut tail =
        reader.tail(&stream, SHARD, Position::TrimHorizon, TailOptions { heartbeats: false, ..TailOptions::default() });
    let all = FollowOptions {
        start: GroupStart::TrimHorizon,
        end: None,
        shard: None,
        filter: String::new(),
        whole_records: false,
    };
    let mut follow = reader.follow(&stream, all);
    let mut position = Position::TrimHorizon;
    let mut random = StdRng::seed_from_u64(1);
    let mut write_and_read = async || {
        let mut data = vec![0_u8; RECORD_BYTES];
        random.fill(&mut data[..]);
        writer.append(&stream, vec![Record::new("k", data.clone())]).await.unwrap();
        let page = reader.read_page(&stream, SHARD, position, ReadOptions::default()).await.unwrap();
        position = Position::Index(page.next_index);
        let tailed = tokio::time::timeout(PATIENCE, tail.next()).await.unwrap().unwrap().unwrap();
        let followed = eventually("a record", PATIENCE, async || follow.next().await.unwrap()?.pop()).await.unwrap();
        assert!(page.records.len() == 1 && page.records == tailed.records);
        assert!(page.records[0].data == data && followed.data == data);
    };

    // A new replica, or one on a busy machine, may lag at first.
    let stays_in_zone = async || {
        let before = cross_zone_bytes(&mut cluster, &["client", "forwarded"]).await;
        for _ in 0..3 {
            write_and_read().await;
        }
        (cross_zone_bytes(&mut cluster, &["client", "forwarded"]).await - before < RECORD_BYTES / 10).then_some(())
    };
    eventually("reads that stay in their zone", PATIENCE, stays_in_zone).await.unwrap();
    assert!(cross_zone_bytes(&mut cluster, &["replication"]).await > 5 * RECORD_BYTES);

    cluster.node(follower).kill().unwrap();
    write_and_read().await;
    cluster.node(follower).restart().await.unwrap();
    assert!(cross_zone_bytes(&mut cluster, &["client"]).await > 3 * RECORD_BYTES);
}
