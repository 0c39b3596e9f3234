//! What `thalweg tail` says while it follows a stream.

use std::fs::{File, read_to_string};
use std::process::Stdio;
use std::time::Duration;

use tempfile::TempDir;
use thalweg_client::{CreateStream, Record, ShardId, StreamName};
use thalweg_sandbox::thalweg_binary;
use thalweg_test_cluster::{ClusterOptions, TestCluster, eventually};
use thalweg_types::{Clock, SystemClock};
use tokio::process::{Child, Command};

const PATIENCE: Duration = Duration::from_secs(120);

struct Following {
    _process: Child,
    output: TempDir,
}

impl Following {
    fn start(cluster: &TestCluster, options: &[&str]) -> Following {
        let output = tempfile::tempdir().unwrap();
        let file = |name| File::create(output.path().join(name)).unwrap();
        let mut command = Command::new(thalweg_binary());
        command.args(["tail", "orders", "--timeout", "60s"]).args(options).kill_on_drop(true);
        command.env("THALWEG_ENDPOINT", cluster.endpoints().join(","));
        command.stdin(Stdio::null()).stdout(file("stdout")).stderr(file("stderr"));
        Following { _process: command.spawn().unwrap(), output }
    }

    /// The whole output, as soon as it contains `text`.
    async fn wait_for(&self, name: &str, text: &str) -> String {
        let output = async || read_to_string(self.output.path().join(name)).ok().filter(|all| all.contains(text));
        eventually(text, PATIENCE, output).await.unwrap()
    }
}

async fn cluster(nodes: u64) -> (TestCluster, StreamName) {
    let options = ClusterOptions::new(env!("CARGO_BIN_EXE_test-node")).nodes(nodes);
    let (cluster, name) = (TestCluster::start(options).await.unwrap(), "orders".parse().unwrap());
    cluster
        .client()
        .streams()
        .create(&name, CreateStream { replication: Some(1), ..CreateStream::default() })
        .await
        .unwrap();
    (cluster, name)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_filtered_tail_names_a_shard_that_is_down_and_its_return() {
    let (mut cluster, name) = cluster(3).await;
    let client = cluster.client();
    client.append(&name, vec![Record::new("k", "first")]).await.unwrap();
    let tail = Following::start(&cluster, &["--key", "k", "--from", "oldest"]);
    tail.wait_for("stdout", "first").await;

    let host = cluster.leader_of(&client, &name, ShardId(0)).await.unwrap();
    cluster.node(host).kill().unwrap();
    tail.wait_for("stderr", "no majority of the replicas is reachable for shardId-000000000000").await;
    cluster.node(host).start().unwrap();
    tail.wait_for("stderr", "all shards are available again").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_tail_from_a_future_time_prints_no_earlier_record() {
    let (cluster, name) = cluster(1).await;
    let (client, start) = (cluster.client(), SystemClock.now().secs() + 6);
    let from = start.to_string();
    let tails = [&[][..], &["--key", "k"], &["--shard", "0"]]
        .map(|options| Following::start(&cluster, &[&["--from", &from, "--format", "{seq}"], options].concat()));
    let first_wanted = loop {
        let written = client.append(&name, vec![Record::new("k", "v")]).await.unwrap();
        let number = written[0].sequence_number;
        if number.record_secs() >= start {
            break number;
        }
        tokio::time::sleep(Duration::from_millis(200)).await;
    };
    for tail in tails {
        let line = format!("{first_wanted}\n");
        assert_eq!(tail.wait_for("stdout", &line).await, line);
    }
}
