//! What an operator sees of a real KCL application, and how it resumes after a seek.

use std::time::Duration;

use client_tests::{KCL, KCL_PATIENCE, KclWorkers, Server};
use serde_json::json;
use thalweg_client::readers::{KclSeek, ReaderHealth, ReaderState};
use thalweg_client::tables::Operation;
use thalweg_client::{GroupStart, HashKey, Reason, Record, ShardId, StreamName};
use thalweg_sandbox::thalweg_binary;
use thalweg_test_cluster::{ClusterOptions, TestCluster, eventually};
use tokio::time::sleep;

/// One node with a stream of two shards.
struct Stage {
    cluster: TestCluster,
    stream: StreamName,
    workers: KclWorkers,
}

impl Stage {
    async fn start() -> Option<Stage> {
        if !KCL.can_run() {
            return None;
        }
        KCL.install().await.unwrap();
        let cluster =
            TestCluster::start(ClusterOptions::new(thalweg_binary().to_str().unwrap()).nodes(1)).await.unwrap();
        let stream: StreamName = "orders".parse().unwrap();
        cluster.create_stream(&stream, 2).await.unwrap();
        let server = Server { endpoint: cluster.endpoints()[0].clone(), stream: stream.to_string() };
        Some(Stage { cluster, stream, workers: KclWorkers::new("billing", &server).unwrap() })
    }

    async fn put(&self, hash_key: HashKey, key: &'static str, data: &'static str) {
        let record = Record { explicit_hash_key: Some(hash_key), ..Record::new(key, data) };
        self.cluster.client().append(&self.stream, vec![record]).await.unwrap();
    }

    async fn becomes(&self, state: ReaderState) -> ReaderHealth {
        let look = async || {
            sleep(Duration::from_secs(1)).await;
            self.cluster.client().readers().health().await.ok()?.readers.pop().filter(|health| health.state() == state)
        };
        eventually(&format!("the application is {}", state.name()), KCL_PATIENCE, look).await.unwrap()
    }

    async fn seek(&self, start: GroupStart) -> Result<u32, Option<Reason>> {
        let client = self.cluster.client().with_request_timeout(KCL_PATIENCE);
        client
            .seek_kcl_application(&self.stream, "billing", KclSeek::InAll(start), false)
            .await
            .map_err(|error| error.reason())
    }

    /// Kills a worker, and waits for the checkpoint or renewal that it had sent already. A seek would rightly take that
    /// write for a sign of a running worker.
    async fn kill_and_settle(&mut self, worker: &str) {
        self.workers.kill(worker).await.unwrap();
        let (tables, scan) = (self.cluster.client().tables(), json!({ "TableName": "billing" }));
        let leases = async || tables.call_json(Operation::Scan, &scan).await.unwrap();
        let is_quiet = async || {
            let before = leases().await;
            sleep(Duration::from_secs(2)).await;
            (leases().await == before).then_some(())
        };
        eventually("the leases no longer change", KCL_PATIENCE, is_quiet).await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_hung_processor_is_late_and_one_that_awaits_its_next_checkpoint_is_not() {
    let Some(mut stage) = Stage::start().await else { return };
    stage.put(HashKey::MIN, "no-checkpoint", "older").await;
    stage.put(HashKey::MAX, "hang", "newer").await;
    let worker = stage.workers.start("3.5.1", &[]).unwrap();
    stage.workers.processed_by(&worker, 1).await.unwrap();
    let late = stage.becomes(ReaderState::Late).await;
    assert!(late.reason().contains("shardId-000000000001"), "{late:?}");
    assert!(late.records_behind == 2 && late.millis_behind > 120_000 && late.millis_to_loss.is_some(), "{late:?}");
    assert_eq!(stage.seek(GroupStart::Latest).await, Err(Some(Reason::InUse)));

    stage.workers.kill(&worker).await.unwrap();
    let node = stage.cluster.nodes()[0].id();
    stage.cluster.node(node).kill().unwrap();
    stage.cluster.node(node).restart().await.unwrap();
    assert_eq!(stage.becomes(ReaderState::NoWorkers).await.records_behind, 2);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_idle_application_is_active_under_any_table_name_and_is_told_if_it_lacks_metrics() {
    let Some(mut stage) = Stage::start().await else { return };
    stage.put(HashKey::MIN, "no-checkpoint", "last").await;
    let server = Server { endpoint: stage.cluster.endpoints()[0].clone(), stream: stage.stream.to_string() };
    let mut silent = KclWorkers::new("silent", &server).unwrap();
    let worker = stage.workers.start("3.5.1", &["own-table"]).unwrap();
    let other = silent.start("2.6.1", &["no-metrics", "polling"]).unwrap();
    stage.workers.processed_by(&worker, 1).await.unwrap();
    silent.processed_by(&other, 1).await.unwrap();

    let late = stage.becomes(ReaderState::Late).await;
    assert!(late.name == "silent" && late.reason().contains("`metricsLevel`"), "{late:?}");
    let readers = stage.cluster.client().readers().health().await.unwrap().readers;
    let states = Vec::from_iter(readers.iter().map(|health| (health.name.as_str(), health.state())));
    assert_eq!(states, [("billing-leases", ReaderState::Active), ("silent", ReaderState::Late)], "{readers:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn kcl_3_resumes_where_it_was_moved() {
    resumes_where_it_was_moved("3.5.1", &[]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_polling_kcl_2_resumes_where_it_was_moved() {
    resumes_where_it_was_moved("2.6.1", &["polling"]).await;
}

async fn resumes_where_it_was_moved(version: &str, options: &[&str]) {
    let Some(mut stage) = Stage::start().await else { return };
    stage.put(HashKey::MIN, "key", "first").await;
    let mut worker = stage.workers.start(version, options).unwrap();
    stage.workers.processed_by(&worker, 1).await.unwrap();
    stage.kill_and_settle(&worker).await;
    stage.cluster.client().streams().split(&stage.stream, ShardId(0), None).await.unwrap();
    stage.put(HashKey::MIN, "key", "skipped").await;

    stage.seek(GroupStart::Latest).await.unwrap();
    stage.put(HashKey::MIN, "key", "last").await;
    worker = stage.workers.start(version, options).unwrap();
    assert_eq!(stage.workers.processed_by(&worker, 1).await.unwrap(), ["last"]);
    stage.kill_and_settle(&worker).await;

    stage.seek(GroupStart::TrimHorizon).await.unwrap();
    worker = stage.workers.start(version, options).unwrap();
    assert_eq!(stage.workers.processed_by(&worker, 3).await.unwrap(), ["first", "skipped", "last"]);
}
