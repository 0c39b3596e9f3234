//! Tiering with real processes: records leave the disks and every reader still gets them, whatever the nodes and the storage
//! do. [`deletion`] is about who deletes objects and when, [`backups`] about backups that name them,
//! [`jobs`] about jobs that read them, [`lost`] about abandoning them, [`moves`] about other locations, [`restores`] about
//! a lost cluster, and [`retention`] about undoing a lower retention.

mod backups;
mod deletion;
mod jobs;
mod lost;
mod moves;
mod restores;
mod retention;
pub(crate) mod storage;

use std::collections::BTreeSet;
use std::time::Duration;

use thalweg_client::plain::FollowOptions;
use thalweg_client::queues::QueueSettings;
use thalweg_client::sizes::{SizeLimit, StreamSize, WhenFull};
use thalweg_client::{
    Client, ConsumedRecord, Edit, GroupStart, NodeId, Position, ReadOptions, Reason, Record, ShardId, StreamName,
    StreamPatch, TailError, TailOptions, UnixMillis,
};
use thalweg_sandbox::notice;
use thalweg_test_cluster::history::check;
use thalweg_test_cluster::{ClusterOptions, Load, LoadOptions, Tail, TestCluster, eventually, read_all};

use crate::backup::records;
use crate::full_disk::kinesis;
use storage::{Bucket, Gate};

const PATIENCE: Duration = Duration::from_secs(180);
const DAY: Duration = Duration::from_secs(24 * 3_600);
const SHARD: ShardId = ShardId(0);

fn orders() -> StreamName {
    "orders".parse().unwrap()
}

async fn start(nodes: u64) -> (TestCluster, Client) {
    let options = ClusterOptions::new(env!("CARGO_BIN_EXE_test-node")).nodes(nodes);
    let options = options.set("THALWEG_OUTGOING_HOSTS", "127.0.0.1").set("THALWEG_RETENTION_INTERVAL", "1s");
    let cluster = TestCluster::start(options).await.unwrap();
    let client = cluster.client().with_request_timeout(PATIENCE);
    (cluster, client)
}

async fn keep_local(client: &Client, keep_local_secs: Edit<u64>) {
    client.streams().update(&orders(), &StreamPatch { keep_local_secs, ..StreamPatch::default() }).await.unwrap();
}

/// One node whose stream `orders` has one shard and keeps records for a second.
async fn one_node(bucket: &Bucket, delete_after: Duration) -> (TestCluster, Client) {
    let (cluster, client) = start(1).await;
    cluster.create_stream(&orders(), 1).await.unwrap();
    bucket.give_to(&client, delete_after).await;
    keep_local(&client, Edit::Set(1)).await;
    (cluster, client)
}

async fn size_is(client: &Client, what: &str, is_wanted: impl Fn(&StreamSize) -> bool) -> StreamSize {
    let size =
        async || client.streams().size(&orders()).await.ok().filter(|size| size.unknown_shards == 0 && is_wanted(size));
    eventually(what, PATIENCE, size).await.unwrap()
}

async fn all_tiered(client: &Client) -> StreamSize {
    size_is(client, "all records have left the disks", |size| size.bytes == 0 && size.tiered_bytes > 0).await
}

/// Writes a batch for each text, and waits until an object has them.
async fn tier(client: &Client, texts: &[&str]) {
    for text in texts {
        client.append(&orders(), vec![Record::new("key", (*text).to_owned())]).await.unwrap();
    }
    all_tiered(client).await;
}

async fn texts(client: &Client) -> Vec<String> {
    let text = |record: ConsumedRecord| String::from_utf8(record.data.to_vec()).unwrap();
    records(client, &orders()).await.into_values().flatten().map(text).collect()
}

async fn has_problem(client: &Client, part: &str) {
    let problem =
        async || client.tiering().describe().await.ok()?.problems.iter().any(|it| it.contains(part)).then_some(());
    eventually(&format!("a problem says `{part}`"), PATIENCE, problem).await.unwrap();
}

async fn has_no_problem(client: &Client) {
    let none = async || client.tiering().describe().await.ok()?.problems.is_empty().then_some(());
    eventually("tiering has no problem", PATIENCE, none).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn every_record_stays_readable_while_nodes_die_shards_split_and_the_storage_fails() {
    let bucket = Bucket::real().await;
    if !bucket.is_real() {
        notice::left_out(
            "tiering to SeaweedFS",
            "`weed` is not on the PATH, so the server of the tests keeps the objects",
        );
    }
    let (mut cluster, client) = start(3).await;
    cluster.create_stream(&orders(), 2).await.unwrap();
    bucket.give_to(&client, DAY).await;
    let load = Load::start(&client, &orders(), LoadOptions::default());
    load.wait_acked(300).await.unwrap();
    keep_local(&client, Edit::Set(1)).await;
    size_is(&client, "records are tiered", |size| size.tiered_bytes > 0).await;
    let tail = Tail::start(&client, &orders()).await.unwrap();

    let leader = cluster.leader_of(&client, &orders(), SHARD).await.unwrap();
    cluster.node(leader).kill().unwrap();
    load.wait_acked(300).await.unwrap();
    cluster.node(leader).restart().await.unwrap();
    client.streams().split(&orders(), SHARD, None).await.unwrap();

    bucket.set(Gate::Closed);
    size_is(&client, "the stream says that it is behind", |size| size.tiering_behind_seconds >= 2).await;
    load.wait_acked(300).await.unwrap();
    bucket.set(Gate::Open);
    let written = load.stop().await.unwrap();
    assert_eq!(written.failures(), Vec::<String>::new());
    let size = all_tiered(&client).await;
    assert_eq!(check(&written, &tail.finish(&written).await.unwrap()), Vec::<String>::new());

    // The new replicas of this node have never had a record.
    cluster.node(NodeId(1)).kill().unwrap();
    cluster.node(NodeId(1)).wipe().unwrap();
    cluster.node(NodeId(1)).take_new_id();
    cluster.node(NodeId(1)).restart().await.unwrap();
    assert_eq!(check(&written, &read_all(&client, &orders(), &written).await.unwrap()), Vec::<String>::new());
    assert_eq!(all_tiered(&client).await.tiered_bytes, size.tiered_bytes);
    has_no_problem(&client).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn times_numbers_groups_and_queues_do_not_see_the_border() {
    let bucket = Bucket::in_memory().await;
    let (_cluster, client) = one_node(&bucket, DAY).await;
    tier(&client, &["a", "b"]).await;
    tier(&client, &["c", "d"]).await;
    keep_local(&client, Edit::Clear).await;
    size_is(&client, "nothing is due", |size| size.tiering_behind_seconds == 0).await;
    for text in ["e", "f"] {
        client.append(&orders(), vec![Record::new("key", text)]).await.unwrap();
    }
    assert_eq!(texts(&client).await, ["a", "b", "c", "d", "e", "f"]);

    let all = records(&client, &orders()).await.remove(&SHARD).unwrap();
    let first_at = async |position| {
        let page = client.read_page(&orders(), SHARD, position, ReadOptions::default()).await.unwrap();
        page.records.first().cloned()
    };
    for (place, record) in all.iter().enumerate() {
        let same_time = all.iter().find(|other| other.arrived == record.arrived);
        assert_eq!(first_at(Position::AtTime(record.arrived)).await.as_ref(), same_time);
        assert_eq!(first_at(Position::At(record.sequence_number)).await.as_ref(), Some(record));
        assert_eq!(first_at(Position::After(record.sequence_number)).await.as_ref(), all.get(place + 1));
    }

    client.groups().create(&orders(), "billing", GroupStart::TrimHorizon).await.unwrap();
    let lag = &client.groups().describe(&orders(), "billing").await.unwrap().shards[0];
    assert_eq!((lag.records_behind, lag.has_more_records), (6, false));

    client.queues().create("crm", &orders(), QueueSettings::default(), GroupStart::TrimHorizon).await.unwrap();
    let mut received = BTreeSet::new();
    let receive = async || {
        let records = client.queue("crm").receive(10, Duration::from_secs(1)).await.ok()?.records;
        received.extend(records.into_iter().map(|record| record.receipt));
        (received.len() == all.len()).then_some(())
    };
    eventually("the queue hands out all records", PATIENCE, receive).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn storage_that_hangs_keeps_records_on_the_disk_and_gives_get_records_an_error() {
    let bucket = Bucket::in_memory().await;
    let (mut cluster, client) = one_node(&bucket, DAY).await;
    tier(&client, &["cold"]).await;
    bucket.set(Gate::Hangs);
    client.append(&orders(), vec![Record::new("key", "hot")]).await.unwrap();

    let address = cluster.node(NodeId(1)).public_address();
    let request = r#"{"StreamName":"orders","ShardId":"shardId-000000000000","ShardIteratorType":"TRIM_HORIZON"}"#;
    let answer = kinesis(&address, "GetShardIterator", request).await;
    let get_records = &answer[answer.find('{').unwrap()..];
    let answer = kinesis(&address, "GetRecords", get_records).await;
    assert!(answer.starts_with("HTTP/1.1 50") && answer.contains("cannot read tiered records"), "{answer}");
    let size = size_is(&client, "the stream says that it is behind", |size| size.tiering_behind_seconds >= 1).await;
    assert!(size.bytes > 0);
    let metrics = cluster.node(NodeId(1)).metrics().await.unwrap();
    let behind =
        metrics.lines().find_map(|line| line.strip_prefix("thalweg_tiering_behind_seconds{stream=\"orders\"} "));
    assert!(behind.is_some_and(|seconds| seconds != "0"), "{behind:?}");

    let options = TailOptions { heartbeats: false, ..TailOptions::default() };
    let mut tail = client.tail(&orders(), SHARD, Position::TrimHorizon, options);
    let first_page = tokio::spawn(async move { tail.next().await });
    let trouble = eventually("the tail says why it waits", PATIENCE, async || client.read_trouble()).await.unwrap();
    assert!(trouble.message.contains("cannot read tiered records"), "{trouble}");
    has_problem(&client, "tiered records cannot be read").await;
    let filtering = client.with_own_read_trouble();
    let filter = "_key = 'key'".to_owned();
    let options =
        FollowOptions { start: GroupStart::TrimHorizon, end: None, shard: None, filter, whole_records: false };
    let mut follow = filtering.follow(&orders(), options);
    let first_filtered = tokio::spawn(async move {
        loop {
            if let Some(first) = follow.next().await.unwrap().unwrap().into_iter().next() {
                return first;
            }
        }
    });
    eventually("a filtered read says why it waits", PATIENCE, async || filtering.read_trouble()).await.unwrap();

    bucket.set(Gate::Open);
    assert_eq!(first_page.await.unwrap().unwrap().unwrap().records[0].data, "cold");
    assert_eq!(first_filtered.await.unwrap().data, "cold");
    assert_eq!(client.read_trouble(), None);
    has_no_problem(&client).await;
    all_tiered(&client).await;
    let has_records = async || kinesis(&address, "GetRecords", get_records).await.contains("Y29sZA==").then_some(());
    eventually("the same iterator gives the record", PATIENCE, has_records).await.unwrap();
    assert_eq!(texts(&client).await, ["cold", "hot"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_reader_after_the_last_cold_record_needs_no_storage_and_no_error_shows_its_address() {
    let bucket = Bucket::in_memory().await;
    let (mut cluster, client) = one_node(&bucket, DAY).await;
    tier(&client, &["cold"]).await;
    let cold = records(&client, &orders()).await[&SHARD][0].sequence_number;
    bucket.set(Gate::Closed);
    // The node has the record in memory.
    cluster.kill_all().unwrap();
    cluster.restart_all().await.unwrap();
    client.append(&orders(), vec![Record::new("key", "hot")]).await.unwrap();
    let page = client.read_page(&orders(), SHARD, Position::After(cold), ReadOptions::default()).await.unwrap();
    assert_eq!(page.records[0].data, "hot");

    let mut tail = client.tail(&orders(), SHARD, Position::At(cold), TailOptions::default());
    let reading = tokio::spawn(async move { while tail.next().await.is_some() {} });
    let told =
        eventually("the tail says why it waits", PATIENCE, async || client.read_trouble()).await.unwrap().message;
    assert!(told.contains("thalweg tiering describe") && !told.contains("://"), "{told}");
    reading.abort();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_missing_object_ends_a_tail_with_its_name_until_it_is_copied_back_or_trimmed() {
    let bucket = Bucket::in_memory().await;
    let (mut cluster, client) = one_node(&bucket, Duration::from_secs(4)).await;
    for text in ["a", "b", "c"] {
        tier(&client, &[text]).await;
    }
    let written = records(&client, &orders()).await.remove(&SHARD).unwrap();
    let last = written[2].arrived;
    let name = bucket.tiered().await.remove(1);
    let content = bucket.take(&name).await;
    let told = &name[..name.rfind('/').unwrap() + 15];
    // The node has the records in memory.
    cluster.node(NodeId(1)).kill().unwrap();
    cluster.restart_all().await.unwrap();
    has_problem(&client, told).await;

    let mut tail = client.tail(&orders(), SHARD, Position::TrimHorizon, TailOptions::default());
    assert_eq!(tail.next().await.unwrap().unwrap().records.len(), 1);
    let ended = tail.next().await.unwrap();
    assert!(matches!(&ended, Err(TailError::Damaged { what, .. }) if what.contains(told)), "{ended:?}");

    bucket.put(&name, content).await;
    let healed = async || client.read_page(&orders(), SHARD, Position::AtTime(last), ReadOptions::default()).await.ok();
    eventually("a search finds all objects", PATIENCE, healed).await.unwrap();
    tokio::time::sleep(Duration::from_secs(1)).await;
    assert_eq!(texts(&client).await, ["a", "b", "c"]);
    has_no_problem(&client).await;

    bucket.take(&name).await;
    has_problem(&client, told).await;
    let before = UnixMillis(written[1].arrived.0 + 1);
    let had = all_tiered(&client).await.tiered_bytes;
    let trimmed = client.streams().trim(&orders(), before).await.unwrap();
    assert_eq!(trimmed.pending_shards, 0);
    assert_eq!((trimmed.bytes, trimmed.size.tiered_bytes), (had / 3 * 2, had / 3), "the objects have one size");
    assert_eq!(texts(&client).await, ["c"]);
    has_no_problem(&client).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_size_limit_counts_what_is_local_and_mistakes_are_refused_with_the_remedy() {
    let bucket = Bucket::in_memory().await;
    let (cluster, client) = start(1).await;
    cluster.create_stream(&orders(), 1).await.unwrap();
    let update =
        async |patch| client.streams().update(&orders(), &patch).await.map(drop).map_err(|error| error.to_string());
    let tiered = || StreamPatch { keep_local_secs: Edit::Set(1), ..StreamPatch::default() };
    assert!(update(tiered()).await.unwrap_err().contains("thalweg tiering create"));

    bucket.give_to(&client, DAY).await;
    let limit = |when_full| Edit::Set(SizeLimit { bytes: 4_096, when_full });
    let refused = update(StreamPatch { size_limit: limit(WhenFull::DropOldest), ..tiered() }).await;
    assert!(refused.unwrap_err().contains("cannot drop its oldest records"));
    update(StreamPatch { size_limit: limit(WhenFull::Refuse), ..tiered() }).await.unwrap();
    for round in 0..3_u64 {
        let data: Vec<u8> =
            (0..3_000_u64).map(|at| ((at + round).wrapping_mul(at).wrapping_mul(0x9e37_79b9) >> 13) as u8).collect();
        let write = async || client.append(&orders(), vec![Record::new("key", data.clone())]).await.ok();
        eventually("the stream has room", PATIENCE, write).await.unwrap();
        all_tiered(&client).await;
    }
    assert!(all_tiered(&client).await.tiered_bytes > 2 * 4_096);

    assert_eq!(client.deliveries().delete_place("default").await.unwrap_err().reason(), Some(Reason::InUse));
    assert_eq!(client.tiering().remove().await.unwrap_err().reason(), Some(Reason::InUse));
    let mut elsewhere = client.tiering().storage().await.unwrap().unwrap();
    elsewhere.url += "/moved";
    let refused = client.tiering().set(&elsewhere).await.unwrap_err().to_string();
    assert!(refused.contains("is missing; copy the folder"), "{refused}");
    for name in bucket.tiered().await {
        bucket.put(&name.replacen("site/", "site/moved/", 1), bucket.take(&name).await).await;
    }
    client.tiering().set(&elsewhere).await.unwrap();
    tier(&client, &["moved"]).await;
    assert_eq!(records(&client, &orders()).await[&SHARD].len(), 4);
}
