//! A node that follows a stream for a client takes a long backlog from its own replica, also if another node leads.

use std::time::Duration;

use rand::rngs::StdRng;
use rand::{RngCore, SeedableRng};
use thalweg_client::plain::FollowOptions;
use thalweg_client::{Client, GroupStart, Options, Record, StreamName};
use thalweg_test_cluster::{ClusterOptions, TestCluster, TestNode, eventually};

const PATIENCE: Duration = Duration::from_secs(60);
const RECORDS: usize = 80;
/// Each record fills a page.
const RECORD_BYTES: usize = 200_000;

pub(crate) async fn read_bytes(node: &TestNode) -> usize {
    let metrics = node.metrics().await.unwrap();
    metrics.lines().find_map(|line| line.strip_prefix("thalweg_read_bytes_total ")).unwrap().parse().unwrap()
}

/// The records of the stream, as this node reads them.
async fn read_through(node: &TestNode, stream: &StreamName) -> Vec<Record> {
    let client = Client::connect(Options::new([node.public_address()])).unwrap();
    let (start, filter) = (GroupStart::TrimHorizon, String::new());
    let options = FollowOptions { start, end: None, shard: None, filter, whole_records: false };
    let (mut follow, mut read) = (client.follow(stream, options), Vec::new());
    while read.len() < RECORDS {
        let records = tokio::time::timeout(PATIENCE, follow.next()).await.unwrap().unwrap().unwrap();
        read.extend(records.into_iter().map(|record| Record::new(record.partition_key, record.data)));
    }
    read
}

#[tokio::test(flavor = "multi_thread")]
async fn each_node_reads_a_backlog_whole_and_mostly_from_its_own_replica() {
    let mut cluster = TestCluster::start(ClusterOptions::new(env!("CARGO_BIN_EXE_test-node"))).await.unwrap();
    let (client, stream): (_, StreamName) = (cluster.client(), "orders".parse().unwrap());
    cluster.create_stream(&stream, 1).await.unwrap();
    let (mut random, mut written) = (StdRng::seed_from_u64(1), Vec::new());
    for number in 0..RECORDS {
        let mut data = vec![0; RECORD_BYTES];
        random.fill_bytes(&mut data);
        written.push(Record::new(number.to_string(), data));
        client.append(&stream, written[number..].to_vec()).await.unwrap();
    }
    for node in &*cluster.nodes() {
        // A follower may not have the records yet.
        let is_read_at_home = async || {
            let before = read_bytes(node).await;
            assert!(read_through(node, &stream).await == written, "node {} reads other records", node.id());
            (read_bytes(node).await - before > RECORDS * RECORD_BYTES / 2).then_some(())
        };
        eventually("the node reads its own replica", PATIENCE, is_read_at_home).await.unwrap();
    }
}
