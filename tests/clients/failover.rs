//! boto3 with its default retries, while nodes that lead shards are killed or stopped in order. No error
//! reaches the program, and no record is lost, duplicated or reordered. An orderly stop fails no request
//! at all; it may only cost a connection.

mod retries;

use std::time::Duration;

use client_tests::report::{self, Noted};
use client_tests::{Balancer, Program, Running, Server};
use serde::Deserialize;
use thalweg_client::{ListShards, NodeId, StreamName};
use thalweg_sandbox::thalweg_binary;
use thalweg_test_cluster::{ClusterOptions, ReadBack, TestCluster, eventually, history, read_all, short_or_soak};

const SHARDS: u32 = 8;
/// This number of records after a kill takes many batches, each of which reaches most shards.
const RECORDS_AFTER_A_KILL: usize = 300;
/// Enough for a failover on a busy machine, and for the retries of the SDK.
const PROGRESS_TIMEOUT: Duration = Duration::from_secs(180);

const FAILOVER: Program = Program { run: "exec $OUT/venv/bin/python failover.py", ..Program::BOTO3 };

#[derive(Deserialize)]
struct Report {
    written: Vec<Noted>,
    polled: Vec<Noted>,
    longest_ms: LongestMs,
    /// Attempts that the SDK retried.
    retried: u64,
    /// Answers with a status that means a failure of the server.
    failures: Vec<String>,
}

/// The longest calls, retries included.
#[derive(Debug, Deserialize)]
struct LongestMs {
    #[allow(dead_code, reason = "for the line that is printed")]
    put_records: u64,
    #[allow(dead_code, reason = "for the line that is printed")]
    get_records: u64,
}

#[tokio::test(flavor = "multi_thread")]
async fn boto3_notices_no_killed_leader() {
    if FAILOVER.can_run() {
        kill_leaders().await.unwrap();
    }
}

/// Fails if an error reaches the program. A gateway fails a write after 8 s, so each failover must take less.
async fn kill_leaders() -> anyhow::Result<()> {
    let (mut cluster, stream) = cluster_with_a_stream().await;
    // An SDK has only one address, so this node keeps running.
    let spared = cluster.nodes()[0].id();
    let endpoint = cluster.node(spared).public_address();
    let mut program = FAILOVER.start(&Server { endpoint, stream: stream.to_string() }).unwrap();
    for _ in 0..short_or_soak(3, 20) {
        follow(&mut program).await?;
        let leader = a_leader_beside(&cluster, &stream, spared).await;
        cluster.node(leader).kill().unwrap();
        follow(&mut program).await?;
        cluster.node(leader).restart().await.unwrap();
    }
    follow(&mut program).await?;
    finish(program, &cluster, &stream).await.map(drop)
}

#[tokio::test(flavor = "multi_thread")]
async fn boto3_notices_no_node_that_is_stopped_in_order() {
    if FAILOVER.can_run() {
        stop_in_order().await.unwrap();
    }
}

/// Fails if an error reaches the program or the SDK.
async fn stop_in_order() -> anyhow::Result<()> {
    let (mut cluster, stream) = cluster_with_a_stream().await;
    let balancer = Balancer::start(cluster.endpoints()).await.unwrap();
    let server = Server { endpoint: balancer.address().to_owned(), stream: stream.to_string() };
    let mut program = FAILOVER.start(&server).unwrap();
    let nodes: Vec<NodeId> = cluster.nodes().iter().map(|node| node.id()).collect();
    let stops = short_or_soak(2, 10) * nodes.len() as u64;
    for node in nodes.into_iter().cycle().take(stops as usize) {
        follow(&mut program).await?;
        let status = cluster.node(node).stop().await.unwrap();
        assert!(status.success(), "node {node} ended with {status}");
        follow(&mut program).await?;
        cluster.node(node).restart().await.unwrap();
    }
    follow(&mut program).await?;
    let report = finish(program, &cluster, &stream).await?;
    anyhow::ensure!(report.failures.is_empty(), "the SDK hid {:?}", report.failures);
    // If a connection closes while a request is in flight, the request must be sent again: HTTP/1.1 has
    // no other way. Writer and reader have one connection each.
    anyhow::ensure!(report.retried <= 2 * stops, "{} attempts were made again in {stops} stops", report.retried);
    Ok(())
}

/// Installs the program, and starts a cluster with a stream for it.
async fn cluster_with_a_stream() -> (TestCluster, StreamName) {
    FAILOVER.install().await.unwrap();
    let binary = thalweg_binary();
    let options = ClusterOptions::new(binary.to_str().unwrap());
    let cluster = TestCluster::start(options).await.unwrap();
    let stream: StreamName = "orders".parse().unwrap();
    cluster.create_stream(&stream, SHARDS).await.unwrap();
    (cluster, stream)
}

/// Ends the program and checks what it wrote and read.
async fn finish(program: Running, cluster: &TestCluster, stream: &StreamName) -> anyhow::Result<Report> {
    let report: Report = serde_json::from_str(&program.finish().await?)?;
    let Report { written, longest_ms, retried, failures, .. } = &report;
    println!("{} records, longest calls {longest_ms:?}", written.len());
    println!("spared the program: {retried} more attempts, failures {failures:?}");
    let written = report::written(written).unwrap();
    let polled = ReadBack::told(report::read(&report.polled).unwrap(), &[]);
    assert_eq!(history::check(&written, &polled), Vec::<String>::new());
    let native = read_all(&cluster.client(), stream, &written).await.unwrap();
    assert_eq!(history::check(&written, &native), Vec::<String>::new());
    Ok(report)
}

/// Waits until the program has written and read for a while.
async fn follow(program: &mut Running) -> anyhow::Result<()> {
    let begun = progress(program).await?;
    let goal = begun.map(|records| records + RECORDS_AFTER_A_KILL);
    let gone_on = eventually("the program continues", PROGRESS_TIMEOUT, async || match progress(program).await {
        Ok([written, read]) => (written >= goal[0] && read >= goal[1]).then_some(Ok(())),
        Err(ended) => Some(Err(ended)),
    });
    gone_on.await?
}

/// The numbers of records that it has written and read.
async fn progress(program: &mut Running) -> anyhow::Result<[usize; 2]> {
    Ok(serde_json::from_str(&program.ask().await?)?)
}

/// A node other than `spared` that leads a shard. After two kills, `spared` may lead all until the leaders are rebalanced.
async fn a_leader_beside(cluster: &TestCluster, stream: &StreamName, spared: NodeId) -> NodeId {
    let leader = eventually("leaders are spread over the nodes", PROGRESS_TIMEOUT, async || {
        let shards = cluster.client().streams().list_shards(stream, ListShards::default()).await.unwrap();
        shards.iter().filter_map(|shard| shard.leader).find(|leader| *leader != spared)
    });
    leader.await.unwrap()
}
