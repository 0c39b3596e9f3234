//! Three AWS SDKs with their default settings write through a balancer, while nodes are killed and frozen and the stream is
//! resharded. No record is lost, duplicated or reordered.
//!
//! Each program has six writers with their own keys, which alternate between PutRecord and PutRecords and never resend a
//! record themselves. It answers an empty line with the number of acknowledged records, and ends with a [`Report`].

use std::time::Duration;

use client_tests::report::{self, Noted};
use client_tests::{Balancer, Program, Running, Server};
use serde::Deserialize;
use thalweg_checker::{Hash, Outcome, Place, Producer, Write};
use thalweg_client::{Client, NodeId, Options, StreamName};
use thalweg_sandbox::thalweg_binary;
use thalweg_test_cluster::{ClusterOptions, Mark, TestCluster, eventually, history, read_all, short_or_soak};

use crate::PROGRESS_TIMEOUT;

const WRITERS: [Program; 3] = [
    Program { run: "exec $OUT/venv/bin/python retries.py", ..Program::BOTO3 },
    Program { run: "exec node $OUT/retries.mjs", ..Program::JAVASCRIPT },
    Program {
        run: "exec java -XX:TieredStopAtLevel=1 -XX:+UseSerialGC -cp \"$OUT/classes:$OUT/dependency/*\" Retries",
        ..Program::JAVA
    },
];
/// Longer than the timeouts of boto3 and Java. JavaScript has none.
const FREEZE: Duration = Duration::from_secs(75);

#[derive(Deserialize)]
struct Report {
    written: Vec<Noted>,
    /// The key and the serial of each record that was not acknowledged.
    failed: Vec<(u32, u64)>,
}

#[tokio::test(flavor = "multi_thread")]
async fn three_sdks_store_each_record_once_and_in_order() -> anyhow::Result<()> {
    if !WRITERS.iter().all(Program::can_run) {
        return Ok(());
    }
    for program in WRITERS {
        program.install().await?;
    }
    let mut cluster = TestCluster::start(ClusterOptions::new(thalweg_binary().to_str().unwrap())).await?;
    let mut streams = Vec::new();
    let mut balancers = Vec::new();
    let mut writers = Vec::new();
    for program in WRITERS {
        let stream: StreamName = program.folder.parse()?;
        cluster.create_stream(&stream, 2).await?;
        let balancer = Balancer::start(cluster.endpoints()).await?;
        writers.push(program.start(&Server { endpoint: balancer.address().to_owned(), stream: stream.to_string() })?);
        balancers.push(balancer);
        streams.push(stream);
    }
    for round in 0..short_or_soak(1, 4) {
        inject_faults(&mut cluster, NodeId(round % 3 + 1), &streams, &mut writers).await?;
    }
    let mut complaints = Vec::new();
    for (writer, stream) in writers.into_iter().zip(&streams) {
        let report = serde_json::from_str(&writer.finish().await?)?;
        complaints.extend(judge(&cluster, stream, &report).await?.iter().map(|text| format!("{stream}: {text}")));
    }
    anyhow::ensure!(complaints.is_empty(), "{complaints:#?}");
    Ok(())
}

/// Splits all shards while a node is frozen, and merges them while the nodes are killed in turn.
async fn inject_faults(
    cluster: &mut TestCluster,
    frozen: NodeId,
    streams: &[StreamName],
    writers: &mut [Running],
) -> anyhow::Result<()> {
    wait_for_progress(writers).await?;
    // A request to scale is not idempotent, so it would wait for the frozen node.
    let running = cluster.node(NodeId(frozen.0 % 3 + 1)).public_address();
    let client = Client::connect(Options::new(vec![running]))?;
    cluster.node(frozen).pause()?;
    // By then, Java's retries are in the parents. Those of boto3 will be in the children.
    tokio::time::sleep(FREEZE / 2).await;
    let (scaled, ()) = tokio::join!(scale(&client, streams, 4), tokio::time::sleep(FREEZE / 2));
    cluster.node(frozen).resume()?;
    scaled?;
    for kill in 0..6 {
        wait_for_progress(writers).await?;
        if kill == 3 {
            scale(&client, streams, 2).await?;
        }
        let node = cluster.node(NodeId(kill % 3 + 1));
        node.kill()?;
        node.restart().await?;
    }
    wait_for_progress(writers).await
}

async fn scale(client: &Client, streams: &[StreamName], shards: u32) -> anyhow::Result<()> {
    for stream in streams {
        eventually("scaling begins", PROGRESS_TIMEOUT, async || client.streams().scale(stream, shards).await.ok())
            .await?;
    }
    Ok(())
}

async fn wait_for_progress(writers: &mut [Running]) -> anyhow::Result<()> {
    for writer in writers {
        let goal = writer.ask().await?.parse::<usize>()? + 60;
        let has_progressed = async || writer.ask().await.unwrap().parse::<usize>().ok().filter(|count| *count >= goal);
        eventually("the program continues", PROGRESS_TIMEOUT, has_progressed).await?;
    }
    Ok(())
}

async fn judge(cluster: &TestCluster, stream: &StreamName, report: &Report) -> anyhow::Result<Vec<String>> {
    println!("{stream}: {} records acknowledged, {} failed", report.written.len(), report.failed.len());
    let written = report::written(&report.written)?;
    let acked = written.acked.iter().map(|(mark, at)| {
        (*mark, Outcome::Ok(Place { shard: at.shard, position: at.sequence_number.into(), arrived_ms: 0 }))
    });
    let failed = report.failed.iter().map(|&(key, serial)| (Mark { key, serial }, Outcome::Indefinite));
    let done = history::now();
    let to_write = |(mark, outcome): (Mark, _)| {
        let record = mark.record(0);
        let hash = Hash::of(&record.partition_key, &record.data);
        let Mark { key, serial } = mark;
        Write {
            client: 0,
            key: key.into(),
            serial,
            hash,
            hash_key: None,
            producer: Producer::Sdk,
            attempts: 1,
            call: 0,
            done,
            outcome,
        }
    };
    let read = read_all(&cluster.client(), stream, &written).await?;
    Ok(history::check_writes(acked.chain(failed).map(to_write).collect(), &read))
}
