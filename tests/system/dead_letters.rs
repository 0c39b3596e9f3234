//! A Rust worker with retries and dead letters, and putting the letters back.

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::time::Duration;

use thalweg_client::dead_letters::Cause;
use thalweg_client::{
    Client, EndPosition, GroupRecord, GroupStart, Record, Retries, RunError, StartPosition, StreamName, Unhandled,
};
use thalweg_test_cluster::{ClusterOptions, TestCluster, eventually};

const PATIENCE: Duration = Duration::from_secs(120);

async fn cluster_with(records: Vec<Record>) -> (TestCluster, Client, [StreamName; 3]) {
    let cluster = TestCluster::start(ClusterOptions::new(env!("CARGO_BIN_EXE_test-node")).nodes(1)).await.unwrap();
    let (client, streams) = (cluster.client(), ["orders", "dead", "again"].map(|name| name.parse().unwrap()));
    for stream in &streams {
        cluster.create_stream(stream, 1).await.unwrap();
    }
    client.append(&streams[0], records).await.unwrap();
    client.groups().create(&streams[0], "billing", GroupStart::TrimHorizon).await.unwrap();
    (cluster, client, streams)
}

fn quick(retries: u32) -> Retries {
    Retries::at_most(retries).pauses(Duration::from_millis(1), Duration::from_millis(10))
}

#[tokio::test(flavor = "multi_thread")]
async fn records_that_a_worker_gives_up_are_put_back_as_they_were() {
    // The letter of the second record has no room for its data.
    let (binary, large) = (Record::new("fails", vec![0, 255, 7]), Record::new("refused", vec![255; 1_000_000]));
    let records = vec![binary.clone(), large.clone(), Record::new("later", "x"), Record::new("good", "y")];
    let (_cluster, client, [orders, dead, again]) = cluster_with(records).await;
    let calls: Mutex<BTreeMap<String, u32>> = Mutex::default();
    let handle = |handed: GroupRecord| {
        let (key, mut calls) = (handed.record.partition_key, calls.lock().unwrap());
        let call = *calls.entry(key.clone()).and_modify(|calls| *calls += 1).or_insert(1);
        std::future::ready(match key.as_str() {
            "fails" => Err(Unhandled::Failed("no")),
            "refused" => Err(Unhandled::Refused("never")),
            "later" if call < 9 => Err(Unhandled::Later(Duration::ZERO)),
            _ => Ok(()),
        })
    };
    let is_done = async || {
        let shard = client.groups().describe(&orders, "billing").await.ok()?.shards.pop()?;
        (shard.position.is_some() && shard.records_behind == 0).then_some(())
    };
    let stop = async { eventually("all records are done", PATIENCE, is_done).await.unwrap() };
    let worker = client.consumer(&orders).group("billing").start();
    worker.run_with(quick(2).dead_letters(&dead), 4, stop, handle).await.unwrap();

    let (mut waiting, mut letters) = (client.dead_letters(&dead).waiting().await.unwrap(), BTreeMap::new());
    while let Some((_, letter)) = waiting.next().await.transpose().unwrap() {
        letters.insert(letter.reason, (letter.cause, letter.attempts, letter.has_data));
    }
    let expected = [("never".to_owned(), (Cause::Refused, 1, false)), ("no".to_owned(), (Cause::Failed, 3, true))];
    assert_eq!(letters, expected.into());
    let early = client.dead_letters(&dead).put_back_planned(&Default::default()).await.unwrap();
    assert_eq!(early.records, 0, "a plan covers only the letters that it has counted");
    client.dead_letters(&dead).put_back(Some(&again)).await.unwrap();
    assert_eq!(client.dead_letters(&dead).put_back(Some(&again)).await.unwrap().records, 0);
    let consumer = client.consumer(&again).from(StartPosition::TrimHorizon).until(EndPosition::Now);
    let (mut consumer, mut found) = (consumer.start().await.unwrap(), BTreeMap::new());
    while let Some(batch) = consumer.next().await {
        found.extend(batch.unwrap().records.into_iter().map(|record| (record.partition_key, record.data)));
    }
    assert!(found == [binary, large].map(|record| (record.partition_key, record.data)).into());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_record_stays_undone_if_its_letter_has_no_place() {
    let (_cluster, client, [orders, ..]) = cluster_with(vec![Record::new("k", "x")]).await;
    let run = async |retries| {
        let worker = client.consumer(&orders).group("billing").start();
        worker.run_with(retries, 1, std::future::pending(), |_| async { Err(Unhandled::Failed("no")) }).await
    };
    assert!(matches!(run(quick(1)).await, Err(RunError::Handler("no"))));
    let error = run(quick(1).dead_letters(&"missing".parse().unwrap())).await.unwrap_err();
    assert!(error.to_string().contains("`missing` does not exist"), "{error}");
    assert_eq!(client.groups().describe(&orders, "billing").await.unwrap().shards[0].position, None);
}
