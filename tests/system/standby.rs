//! A second site with real processes: after `open`, each record up to the last loaded backup is there with its number, and no
//! number appears twice over both clusters. [`schedule`] is about the backups, [`ownership`] about copies and returning
//! sites, [`rollbacks`] about a source that returns to a snapshot, and [`troubles`] about what else may be lost.

mod ownership;
mod rollbacks;
mod schedule;
mod troubles;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use serde_json::json;
use thalweg_backup::Progress;
use thalweg_backup::remainder::Remainder;
use thalweg_client::queues::QueueSettings;
use thalweg_client::standby::{BackupLocation, StandbyDescription, StandbyState};
use thalweg_client::tables::Operation;
use thalweg_client::{Client, ConsumedRecord, GroupStart, NodeId, Record, ShardId, StreamName, UnixMillis};
use thalweg_sandbox::notice;
use thalweg_test_cluster::{ClusterOptions, Load, LoadOptions, TestCluster, eventually};
use thalweg_types::{Clock, SystemClock};

use crate::backup::{records, work};
use crate::tiering::storage::{Bucket, Gate};

const PATIENCE: Duration = Duration::from_secs(180);
const SECOND: Duration = Duration::from_secs(1);

fn orders() -> StreamName {
    "orders".parse().unwrap()
}

pub(crate) fn location(bucket: &Bucket) -> BackupLocation {
    BackupLocation { url: bucket.url(), connection: String::new() }
}

pub(crate) async fn site(nodes: u64, bucket: &Bucket) -> (TestCluster, Client) {
    site_with(site_options(nodes), bucket).await
}

fn site_options(nodes: u64) -> ClusterOptions {
    ClusterOptions::new(env!("CARGO_BIN_EXE_test-node")).nodes(nodes).set("THALWEG_OUTGOING_HOSTS", "127.0.0.1")
}

async fn site_with(options: ClusterOptions, bucket: &Bucket) -> (TestCluster, Client) {
    let cluster = TestCluster::start(options).await.unwrap();
    let client = cluster.client().with_request_timeout(PATIENCE);
    bucket.connect(&client).await;
    (cluster, client)
}

/// A source of one node that backs up its stream `orders` every second, and its standby.
async fn sites(standby_nodes: u64, shards: u32, bucket: &Bucket) -> [(TestCluster, Client); 2] {
    let (a, b) = tokio::join!(site(1, bucket), site(standby_nodes, bucket));
    a.0.create_stream(&orders(), shards).await.unwrap();
    a.1.standby().set_schedule(location(bucket), Some(SECOND), None).await.unwrap();
    b.1.standby().follow(location(bucket), None).await.unwrap();
    [a, b]
}

async fn standby_is(b: &Client, what: &str, is_wanted: impl Fn(&StandbyDescription) -> bool) -> StandbyDescription {
    eventually(what, PATIENCE, async || b.standby().describe().await.ok()?.filter(&is_wanted)).await.unwrap()
}

/// Waits until the standby has all that has happened so far.
pub(crate) async fn caught_up(b: &Client) {
    let now = SystemClock.now();
    standby_is(b, "the standby has caught up", |standby| standby.complete && standby.loaded_backup_ms > now.0).await;
}

pub(crate) async fn open(b: &Client, force: bool) -> StandbyDescription {
    b.standby().begin_open(force).await.unwrap();
    standby_is(b, "the standby is open", |standby| standby.state() == StandbyState::Open).await
}

async fn has_problem(client: &Client, part: &str) {
    let problem =
        async || client.cluster().describe().await.ok()?.problems().iter().any(|it| it.contains(part)).then_some(());
    eventually(&format!("a problem says `{part}`"), PATIENCE, problem).await.unwrap();
}

async fn write(client: &Client, stream: &StreamName, numbers: std::ops::Range<u32>) {
    for number in numbers {
        client.append(stream, vec![Record::new(format!("key {}", number % 7), number.to_string())]).await.unwrap();
    }
}

async fn all(client: &Client, stream: &StreamName) -> Vec<ConsumedRecord> {
    records(client, stream).await.into_values().flatten().collect()
}

/// The data of each key, in the order in which a consumer gets it.
fn by_key(records: &[ConsumedRecord]) -> BTreeMap<&str, Vec<&[u8]>> {
    let mut keys = BTreeMap::<_, Vec<_>>::new();
    records.iter().for_each(|record| keys.entry(record.partition_key.as_str()).or_default().push(&record.data[..]));
    keys
}

/// Checks the promise of a failover. Returns how many records only the source has.
fn check_failover(of_source: &[ConsumedRecord], of_standby: &[ConsumedRecord], loaded: UnixMillis) -> usize {
    let by_number: BTreeMap<_, _> = of_standby.iter().map(|record| (record.sequence_number, record)).collect();
    assert_eq!(by_number.len(), of_standby.len());
    let mut lacking = 0;
    for record in of_source {
        match by_number.get(&record.sequence_number) {
            Some(same) => assert_eq!(*same, record, "one number has two records"),
            None => lacking += 1,
        }
        // A record arrives a moment before it is acknowledged.
        let is_due = record.arrived.0 + 5_000 < loaded.0;
        assert!(!is_due || by_number.contains_key(&record.sequence_number), "{record:?} is missing");
    }
    lacking
}

/// The records that the standby lacks, after they were put if `put`.
async fn remainder(a: &Client, b: &Client, stream: &StreamName, put: bool) -> u64 {
    let (known, progress) = (b.standby().source_streams().await.unwrap(), Progress::default());
    let remainder = Remainder::of(a, b, stream, &known).await.unwrap();
    let shards = if put { remainder.put(&progress).await } else { remainder.list(&progress).await };
    shards.unwrap().iter().map(|shard| shard.records).sum()
}

async fn controller(client: &Client) -> NodeId {
    eventually("the controller has a leader", PATIENCE, async || {
        client.cluster().describe().await.ok()?.controller_leader
    })
    .await
    .unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_standby_takes_over_from_a_killed_source_although_its_own_nodes_die() {
    let bucket = Bucket::real().await;
    if !bucket.is_real() {
        notice::left_out(
            "a standby with SeaweedFS",
            "`weed` is not on the PATH, so the server of the tests keeps the objects",
        );
    }
    let [(mut site_a, a), (mut site_b, b)] = sites(3, 3, &bucket).await;
    let options = LoadOptions { records_per_tick: 1, ..LoadOptions::default() };
    let load = Load::start(&a, &orders(), options);
    caught_up(&b).await;
    a.streams().split(&orders(), ShardId(0), None).await.unwrap();
    let leader = controller(&b).await;
    site_b.node(leader).kill().unwrap();
    a.streams().merge(&orders(), ShardId(1), ShardId(2)).await.unwrap();
    site_b.node(leader).restart().await.unwrap();
    let early = all(&a, &orders()).await;
    caught_up(&b).await;
    assert!(site_b.node(leader).metrics().await.unwrap().contains("\nthalweg_standby_behind_seconds "));

    load.wait_acked(50).await.unwrap();
    site_a.kill_all().unwrap();
    b.standby().begin_open(false).await.unwrap();
    site_b.kill_all().unwrap();
    site_b.restart_all().await.unwrap();
    let opened = open(&b, false).await;
    assert_eq!(check_failover(&early, &all(&b, &orders()).await, UnixMillis(u64::MAX)), 0);

    // Both sites take records now.
    site_a.restart_all().await.unwrap();
    load.wait_acked(50).await.unwrap();
    load.stop().await.unwrap();
    let of_a = all(&a, &orders()).await;
    write(&b, &orders(), 0..20).await;
    let lacking = check_failover(&of_a, &all(&b, &orders()).await, UnixMillis(opened.loaded_backup_ms));
    assert!(lacking >= 50, "{lacking}");
    assert_eq!(remainder(&a, &b, &orders(), false).await, lacking as u64);
    assert_eq!(remainder(&a, &b, &orders(), true).await, lacking as u64);
    assert_eq!(remainder(&a, &b, &orders(), true).await, 0);
    let mut of_b = all(&b, &orders()).await;
    of_b.retain(|record| !record.partition_key.starts_with("key "));
    assert_eq!(by_key(&of_b), by_key(&of_a), "each record once, and each key in order");
}

#[tokio::test(flavor = "multi_thread")]
async fn readers_go_on_where_they_were_although_the_storage_is_lost_with_the_source() {
    let bucket = Bucket::in_memory().await;
    let [(mut site_a, a), (mut site_b, b)] = sites(1, 1, &bucket).await;
    let [gone, again] = ["gone", "again"].map(|name| name.parse::<StreamName>().unwrap());
    for stream in [&gone, &again] {
        site_a.create_stream(stream, 1).await.unwrap();
        write(&a, stream, 0..3).await;
    }
    write(&a, &orders(), 0..4).await;
    caught_up(&b).await;
    a.streams().delete(&gone).await.unwrap();
    a.streams().delete(&again).await.unwrap();
    let id =
        eventually("the name is free", PATIENCE, async || site_a.create_stream(&again, 2).await.ok()).await.unwrap().id;
    write(&a, &again, 3..5).await;
    a.streams().set_retention(&orders(), 48).await.unwrap();
    a.groups().create(&orders(), "billing", GroupStart::TrimHorizon).await.unwrap();
    assert_eq!(work(&a, &orders(), 4).await, ["0", "1", "2", "3"]);
    a.queues().create("crm", &orders(), QueueSettings::default(), GroupStart::TrimHorizon).await.unwrap();
    let first = a.queue("crm").receive(1, 20 * SECOND).await.unwrap().records.remove(0);
    assert_eq!(a.queue("crm").ack(vec![first.receipt]).await.unwrap(), []);
    let lease = json!({ "leaseKey": { "S": "shardId-000000000000" }, "checkpoint": { "S": "49" } });
    let table = json!({
        "TableName": "app", "BillingMode": "PAY_PER_REQUEST",
        "AttributeDefinitions": [{ "AttributeName": "leaseKey", "AttributeType": "S" }],
        "KeySchema": [{ "AttributeName": "leaseKey", "KeyType": "HASH" }],
    });
    a.tables().call_json(Operation::CreateTable, &table).await.unwrap();
    caught_up(&b).await;
    a.tables().call_json(Operation::PutItem, &json!({ "TableName": "app", "Item": lease })).await.unwrap();
    write(&a, &orders(), 4..6).await;
    caught_up(&b).await;

    site_a.kill_all().unwrap();
    bucket.set(Gate::Hangs);
    site_b.kill_all().unwrap();
    site_b.restart_all().await.unwrap();
    assert!(open(&b, false).await.unread.contains("did not respond"));
    let streams = b.streams().list().await.unwrap();
    let found: Vec<_> = streams.iter().map(|stream| (stream.name.as_str(), stream.retention_hours)).collect();
    assert_eq!((found, streams[0].id), (vec![("again", 24), ("orders", 48)], id));
    assert_eq!(
        all(&b, &again).await.iter().map(|record| &record.data[..]).collect::<BTreeSet<_>>(),
        [&b"3"[..], b"4"].into()
    );
    write(&b, &orders(), 6..7).await;
    assert_eq!(work(&b, &orders(), 3).await, ["4", "5", "6"]);
    assert!(b.queues().find("crm").await.unwrap().paused);
    assert_eq!(b.queues().describe("crm").await.unwrap().counts.unwrap().visible, 6);
    assert_eq!(
        b.tables().call_json(Operation::Scan, &json!({ "TableName": "app" })).await.unwrap()["Items"],
        json!([lease])
    );
}
