//! Deliveries: each record is in exactly one object, while nodes are killed, shards split and merge, and the storage fails.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use thalweg_checker::{DeliveredObject, Hash, History, Outcome, Producer, Write, check_objects};
use thalweg_client::deliveries::{DeliverySettings, GroupShardState, Place};
use thalweg_client::{Client, GroupStart, ListShards, NodeId, Record, ShardFilter, ShardId, StreamName};
use thalweg_sandbox::notice;
use thalweg_test_cluster::{ClusterOptions, TestCluster, eventually};
use tokio::sync::watch;
use tokio::task::JoinHandle;

use crate::delivery_storage::{KEY, SECRET, SeaweedFs, Storage};

const PATIENCE: Duration = Duration::from_secs(120);
const KEYS: u64 = 7;

async fn cluster() -> (TestCluster, Client, StreamName) {
    let options = ClusterOptions::new(env!("CARGO_BIN_EXE_test-node")).set("THALWEG_OUTGOING_HOSTS", "127.0.0.1");
    let cluster = TestCluster::start(options).await.unwrap();
    let (client, stream): (_, StreamName) = (cluster.client(), "orders".parse().unwrap());
    cluster.create_stream(&stream, 3).await.unwrap();
    (cluster, client, stream)
}

/// Writes a record with each key, again and again until `stop` is true.
fn write(client: Client, stream: &StreamName, mut stop: watch::Receiver<bool>) -> JoinHandle<History> {
    let producer = client.producer(stream).build();
    tokio::spawn(async move {
        let mut history = History::default();
        for serial in 0.. {
            let send = async |key: u64| {
                let (name, data) = (format!("key{key}"), format!("record {serial}"));
                let hash = Hash::of(&name, data.as_bytes());
                let at = producer.send(Record::new(name, data)).await.unwrap().await.unwrap();
                let place =
                    thalweg_checker::Place { shard: at.shard, position: at.sequence_number.into(), arrived_ms: 0 };
                let (producer, outcome) = (Producer::Idempotent, Outcome::Ok(place));
                Write { client: 0, key, serial, hash, hash_key: None, producer, attempts: 1, call: 0, done: 0, outcome }
            };
            history.writes.extend(futures::future::join_all((0..KEYS).map(send)).await);
            if *stop.borrow_and_update() {
                break;
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        history
    })
}

async fn put_place(client: &Client, url: String) {
    let place = Place { name: "default".to_owned(), endpoint: url, key_id: KEY.to_owned(), ..Place::default() };
    client.deliveries().put_place(place, SECRET).await.unwrap();
}

async fn deliver(client: &Client, stream: &StreamName, url: String) {
    put_place(client, url).await;
    let settings = DeliverySettings {
        to: "s3://lake/orders/".to_owned(),
        format: "json_lines".to_owned(),
        every_ms: Some(300),
        size_bytes: Some(16 * 1024),
        ..DeliverySettings::default()
    };
    client.deliveries().create("archive", stream, settings, GroupStart::TrimHorizon).await.unwrap();
}

async fn all_delivered(client: &Client) {
    client.deliveries().flush("archive").await.unwrap();
    let is_done = async || {
        let described = client.deliveries().describe("archive").await.unwrap();
        let problems: Vec<_> = described.nodes.iter().map(|node| node.problem.clone()).collect();
        let is_known = described.shards.iter().all(|shard| shard.state() != GroupShardState::Unknown);
        let is_done = is_known && described.oldest_waiting_ms.is_none();
        is_done.then_some(()).ok_or_else(|| eprintln!("waits: {problems:?}")).ok()
    };
    eventually("everything is delivered", PATIENCE, is_done).await.unwrap();
}

async fn check(storage: &Storage, history: &History) {
    let read =
        |(name, content): (&String, &axum::body::Bytes)| DeliveredObject::from_json_lines(name, content).unwrap();
    let report = check_objects(history, &storage.objects().await.iter().map(read).collect::<Vec<_>>());
    assert!(report.is_clean(), "{report:?}");
    assert_eq!(report.figures.records_read, history.writes.len() as u64);
}

#[tokio::test(flavor = "multi_thread")]
async fn each_record_is_in_one_object_while_nodes_die_and_the_storage_fails() {
    let server = SeaweedFs::start().await;
    if server.is_none() {
        notice::left_out(
            "deliveries to SeaweedFS",
            "`weed` is not on the PATH, so the server of the tests keeps the objects",
        );
    }
    let storage = Arc::new(Storage::with_faults(server));
    let (mut cluster, client, stream) = cluster().await;
    deliver(&client, &stream, storage.serve().await).await;
    let (stop, stopped) = watch::channel(false);
    let writing = write(client.clone(), &stream, stopped);
    for round in 0..3 {
        let before = storage.count();
        let has_more = async || (storage.count() > before + 3).then_some(());
        eventually("objects are written", PATIENCE, has_more).await.unwrap();
        let described = client.deliveries().describe("archive").await.unwrap();
        let worker = described.nodes.iter().find(|node| !node.shards.is_empty()).map(|node| node.name.clone());
        let worker = NodeId(worker.and_then(|name| name.trim_start_matches("node-").parse().ok()).unwrap_or(1));
        cluster.node(worker).kill().unwrap();
        let before = storage.count();
        let has_more = async || (storage.count() > before + 1).then_some(());
        eventually("another node writes objects", PATIENCE, has_more).await.unwrap();
        cluster.node(worker).restart().await.unwrap();
        match round {
            0 => drop(client.streams().split(&stream, ShardId(0), None).await.unwrap()),
            1 => {
                let which = ListShards { filter: ShardFilter::AtLatest, ..ListShards::default() };
                let mut open = client.streams().list_shards(&stream, which).await.unwrap();
                open.sort_by_key(|shard| shard.range.start());
                client.streams().merge(&stream, open[0].id, open[1].id).await.unwrap();
            }
            _ => {}
        }
    }
    stop.send_replace(true);
    let history = writing.await.unwrap();
    all_delivered(&client).await;
    check(&storage, &history).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_arrival_of_the_oldest_waiting_record_does_not_depend_on_how_long_a_description_takes() {
    let (_cluster, client, stream) = cluster().await;
    let deliveries = client.deliveries();
    deliver(&client, &stream, "http://127.0.0.1:1".to_owned()).await;
    deliveries.pause("archive", true).await.unwrap();
    let producer = client.producer(&stream).build();
    producer.send(Record::new("key".to_owned(), "waits".to_owned())).await.unwrap().await.unwrap();
    let mut arrivals = BTreeSet::new();
    for _ in 0..300 {
        arrivals.extend(deliveries.describe("archive").await.unwrap().oldest_waiting_ms);
    }
    assert_eq!(arrivals.len(), 1, "{arrivals:?}");
}

/// The lines of all files below a folder, by the name of the file without its own part.
fn files(folder: &Path) -> BTreeMap<String, Vec<String>> {
    let (mut folders, mut files) = (vec![folder.to_owned()], BTreeMap::<String, Vec<String>>::new());
    while let Some(next) = folders.pop() {
        for entry in std::fs::read_dir(next).into_iter().flatten() {
            let path = entry.unwrap().path();
            if path.is_dir() {
                folders.push(path);
                continue;
            }
            let place = path.parent().unwrap().strip_prefix(folder).unwrap().display().to_string();
            let lines = std::fs::read_to_string(&path).unwrap();
            files.entry(place).or_default().extend(lines.lines().map(str::to_owned));
        }
    }
    files
}

#[tokio::test(flavor = "multi_thread")]
async fn records_are_sorted_into_folders_and_those_that_do_not_fit_are_delivered_later() {
    let lake = tempfile::tempdir().unwrap();
    let options = ClusterOptions::new(env!("CARGO_BIN_EXE_test-node")).nodes(1);
    let cluster = TestCluster::start(options.set("THALWEG_OUTGOING_DIR", lake.path().to_str().unwrap())).await.unwrap();
    let (client, stream): (_, StreamName) = (cluster.client(), "orders".parse().unwrap());
    cluster.create_stream(&stream, 2).await.unwrap();
    let producer = client.producer(&stream).build();
    let (a, b, none) = (r#"{"from":"a"}"#, r#"{"from":"b"}"#, r#"{"to":"c"}"#);
    for text in [a, b, none, a] {
        producer.send(Record::new(text, text)).await.unwrap().await.unwrap();
    }
    let settings = |path: &str| DeliverySettings {
        to: "file:///lake/from=!{partitionKeyFromQuery:from}/".to_owned(),
        partition_by: [("from".to_owned(), path.to_owned())].into(),
        ..DeliverySettings::default()
    };
    let deliveries = client.deliveries();
    let preview = deliveries.preview("archive", &stream, settings(".from")).await.unwrap();
    let folders: BTreeSet<&str> = preview.objects.iter().filter_map(|name| name.split('/').nth(1)).collect();
    assert_eq!((folders, preview.problems.len()), (["from=a", "from=b"].into(), 1));
    let created = deliveries.create("archive", &stream, settings(".from"), GroupStart::TrimHorizon).await.unwrap();
    all_delivered(&client).await;
    let found = files(lake.path());
    assert_eq!(
        (&found["lake/from=a"][..], &found["lake/from=b"][..]),
        (&[a, a].map(str::to_owned)[..], &[b.to_owned()][..])
    );
    assert_eq!(found.iter().filter(|(place, _)| place.starts_with("errors/archive/processing-failed")).count(), 1);
    deliveries.update("archive", settings(".from // \"nobody\""), created.version).await.unwrap();
    let retried = deliveries.retry("archive", "").await.unwrap();
    assert_eq!((retried.records, retried.refused, retried.next.as_str()), (1, 0, ""));
    let found = files(lake.path());
    assert_eq!(found["lake/from=nobody"], [none]);
    assert!(!found.keys().any(|place| place.starts_with("errors")));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_delivery_goes_on_where_it_was_paused_and_says_what_it_waits_for() {
    let storage = Arc::new(Storage::default());
    let (_cluster, client, stream) = cluster().await;
    // A port that is taken and does not listen refuses connections.
    let closed = tokio::net::TcpSocket::new_v4().unwrap();
    closed.bind(([127, 0, 0, 1], 0).into()).unwrap();
    let address = closed.local_addr().unwrap().to_string();
    deliver(&client, &stream, format!("http://{address}")).await;
    let (stop, stopped) = watch::channel(false);
    let writing = write(client.clone(), &stream, stopped);
    let tells = async || {
        let described = client.deliveries().describe("archive").await.unwrap();
        let problems: Vec<String> = described.nodes.into_iter().map(|node| node.problem).collect();
        problems.iter().any(|problem| problem.contains(&address)).then_some(())
    };
    eventually("the delivery says what it waits for", PATIENCE, tells).await.unwrap();
    client.deliveries().pause("archive", true).await.unwrap();
    stop.send_replace(true);
    let history = writing.await.unwrap();
    put_place(&client, storage.serve().await).await;
    client.deliveries().pause("archive", false).await.unwrap();
    all_delivered(&client).await;
    check(&storage, &history).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_bucket_without_a_place_is_refused_and_does_not_become_a_folder_of_the_node() {
    let lake = tempfile::tempdir().unwrap();
    let options = ClusterOptions::new(env!("CARGO_BIN_EXE_test-node")).nodes(1);
    let cluster = TestCluster::start(options.set("THALWEG_OUTGOING_DIR", lake.path().to_str().unwrap())).await.unwrap();
    let stream: StreamName = "orders".parse().unwrap();
    cluster.create_stream(&stream, 1).await.unwrap();
    let settings = DeliverySettings { to: "s3://lake/".to_owned(), ..DeliverySettings::default() };
    let refused = cluster.client().deliveries().create("archive", &stream, settings, GroupStart::TrimHorizon).await;
    assert!(refused.unwrap_err().to_string().contains("thalweg connection create default"));
}
