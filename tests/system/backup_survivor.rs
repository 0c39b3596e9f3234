//! Nodes are down or lost for good. Before anything is changed, an operator saves what the others have, and reads it.

use std::process::{Command, Output, Stdio};
use std::time::Duration;

use thalweg_client::backup::GroupPosition;
use thalweg_client::{CreateStream, GroupStart, ListShards, NodeId, Record, ShardId, StreamName};
use thalweg_proto::convert::to_shard_ref;
use thalweg_proto::v1;
use thalweg_proto::v1::load_service_client::LoadServiceClient;
use thalweg_sandbox::thalweg_binary;
use thalweg_test_cluster::{ClusterOptions, TestCluster, eventually, wait_applied};

use crate::backup::{records, work};

const PATIENCE: Duration = Duration::from_secs(180);
const SURVIVOR: NodeId = NodeId(3);
const RECORDS: usize = 60;
const HANDLED: usize = 25;

fn options() -> ClusterOptions {
    ClusterOptions::new(env!("CARGO_BIN_EXE_test-node"))
}

fn typed(endpoint: &str, arguments: &[&str]) -> Output {
    let mut command = Command::new(thalweg_binary());
    command.args(arguments).env("THALWEG_ENDPOINT", endpoint).stdin(Stdio::null()).output().unwrap()
}

fn stderr(output: &Output) -> &str {
    std::str::from_utf8(&output.stderr).unwrap()
}

/// Waits until one node knows that a group has come this far in a shard: like a record, a cursor may reach it last.
async fn has_cursor(address: &str, stream: thalweg_client::StreamId, shard: ShardId, wanted: &GroupPosition) {
    let mut loads = LoadServiceClient::connect(format!("http://{address}")).await.unwrap();
    let request = v1::ListPositionsRequest { shard: Some(to_shard_ref(stream, shard)) };
    let done = wanted.done.map(|done| done.to_string()).unwrap_or_default();
    let knows = async || {
        let positions = loads.list_positions(request).await.ok()?.into_inner().positions;
        positions.iter().any(|position| position.done == done).then_some(())
    };
    eventually("the node has the newest cursor", PATIENCE, knows).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn what_the_only_survivor_has_is_saved_and_restored_elsewhere() {
    let (name, dir): (StreamName, _) = ("orders".parse().unwrap(), tempfile::tempdir().unwrap());
    let place = dir.path().to_str().unwrap();
    let mut cluster = TestCluster::start(options()).await.unwrap();
    let client = cluster.client();
    let stream = cluster.create_stream(&name, 2).await.unwrap().id;
    client.groups().create(&name, "billing", GroupStart::TrimHorizon).await.unwrap();
    for number in 0..RECORDS {
        client.append(&name, vec![Record::new(number.to_string(), number.to_string())]).await.unwrap();
    }
    let mut handled = work(&client, &name, HANDLED).await;
    let expected = records(&client, &name).await;
    let survivor = cluster.node(SURVIVOR).public_address();
    for record in expected.values().filter_map(|records| records.last()) {
        wait_applied(&survivor, stream, record.sequence_number).await.unwrap();
    }
    let groups = client.backups().source(&name).await.unwrap().definition.groups;
    for shard in expected.keys() {
        for position in client.backups().positions(&name, stream, *shard, &groups).await.unwrap() {
            has_cursor(&survivor, stream, *shard, &position).await;
        }
    }
    for lost in [1, 2].map(NodeId) {
        cluster.node(lost).kill().unwrap();
        cluster.node(lost).wipe().unwrap();
    }

    let refused = typed(&survivor, &["backup", "create", place, "--timeout", "3s"]);
    assert!(!refused.status.success() && stderr(&refused).contains("--without-majority"), "{refused:?}");
    let read =
        typed(&survivor, &["tail", "orders", "--from", "trim-horizon", "--no-follow", "-o", "raw", "--timeout", "3s"]);
    assert!(read.status.success() && stderr(&read).contains("no majority"), "{read:?}");
    assert_eq!(read.stdout.iter().filter(|byte| **byte == b'\n').count(), RECORDS);
    for end in ["--no-follow", "--limit=3"] {
        let newest = typed(&survivor, &["tail", "orders", "--last", "3", end, "-o", "raw", "--timeout", "3s"]);
        assert!(newest.status.success() && stderr(&newest).contains("no majority"), "{newest:?}");
        assert_eq!(String::from_utf8_lossy(&newest.stdout).lines().count(), 3);
    }
    let saved = typed(&survivor, &["backup", "create", place, "--without-majority"]);
    assert!(saved.status.success() && stderr(&saved).contains("was made without a majority"), "{saved:?}");
    let saved = String::from_utf8(saved.stdout).unwrap();
    assert!(
        saved.contains("\"without_majority\":true") && saved.contains(&format!("\"records\":{RECORDS}")),
        "{saved}"
    );
    drop(cluster);

    let cluster = TestCluster::start(options().nodes(1)).await.unwrap();
    let (client, endpoint) = (cluster.client(), cluster.endpoints().remove(0));
    let restored = typed(&endpoint, &["backup", "restore", place, "--timeout", "120s"]);
    assert!(restored.status.success() && stderr(&restored).contains("was made without a majority"), "{restored:?}");
    let mut found = records(&client, &name).await;
    found.retain(|shard, _| expected.contains_key(shard));
    assert_eq!(found, expected);
    handled.extend(work(&client, &name, RECORDS - HANDLED).await);
    let mut numbers: Vec<usize> = handled.iter().map(|data| data.parse().unwrap()).collect();
    numbers.sort_unstable();
    assert!(numbers.into_iter().eq(0..RECORDS), "the group continues where it was");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stream_whose_only_node_is_down_leaves_a_partial_backup_of_the_rest() {
    let [orders, cache]: [StreamName; 2] = ["orders", "cache"].map(|name| name.parse().unwrap());
    let dir = tempfile::tempdir().unwrap();
    let place = dir.path().to_str().unwrap();
    let mut cluster = TestCluster::start(options()).await.unwrap();
    let client = cluster.client();
    cluster.create_stream(&orders, 1).await.unwrap();
    client.streams().create(&cache, CreateStream { replication: Some(1), ..CreateStream::default() }).await.unwrap();
    let down = client.streams().list_shards(&cache, ListShards::default()).await.unwrap()[0].replicas[0];
    let endpoint = cluster.node(NodeId(down.0 % 3 + 1)).public_address();
    let object = |output: &Output| {
        serde_json::from_slice::<serde_json::Value>(&output.stdout).unwrap_or_else(|_| panic!("{}", stderr(output)))
    };
    assert!(typed(&endpoint, &["backup", "create", place]).status.success());
    cluster.node(down).kill().unwrap();
    client.append(&orders, vec![Record::new("k", "new")]).await.unwrap();
    client.backups().source(&orders).await.unwrap();

    let partial = typed(&endpoint, &["backup", "create", place, "--keep-last", "1", "--timeout", "3s"]);
    assert!(partial.status.code() == Some(6) && stderr(&partial).contains("lacks stream cache"), "{partial:?}");
    let partial = object(&partial);
    assert!(partial["partial"] == true && partial["records"] == 1, "{partial}");
    drop(cluster);

    let cluster = TestCluster::start(options().nodes(1)).await.unwrap();
    let restore = |more: &[&str]| {
        object(&typed(&cluster.endpoints()[0], &[&["backup", "restore", place, "--stream", "orders"], more].concat()))
    };
    assert_eq!(restore(&["--as", "complete"])["records"], 0);
    assert_eq!(restore(&[partial["id"].as_str().unwrap()])["records"], 1);
}
