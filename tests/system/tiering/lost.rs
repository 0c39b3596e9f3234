//! A lost object is a problem until it is repaired or abandoned, and readers continue behind an abandoned one.

use std::collections::BTreeSet;
use std::time::Duration;

use thalweg_client::queues::QueueSettings;
use thalweg_client::tiering::TieredGap;
use thalweg_client::{
    Client, CreateStream, GroupStart, NodeId, Partitions, Position, ReadOptions, Reason, StreamSettings, UnixMillis,
};
use thalweg_proto::convert::to_shard_ref;
use thalweg_proto::v1;
use thalweg_test_cluster::{TestCluster, eventually};
use thalweg_types::RecordBatch;

use super::deletion::{DELETE_AFTER, restart_ahead};
use super::storage::Bucket;
use super::{DAY, PATIENCE, SHARD, has_no_problem, has_problem, one_node, orders, start, texts, tier};
use crate::backup::records;

/// Starts the nodes again, which forget the objects that they have read.
async fn restart(cluster: &mut TestCluster) {
    cluster.kill_all().unwrap();
    cluster.restart_all().await.unwrap();
}

/// Abandons the object that the cluster's problem names.
pub(super) async fn abandon_reported(client: &Client) -> TieredGap {
    has_problem(client, "thalweg tiering abandon").await;
    let problem = client.tiering().describe().await.unwrap().problems.remove(0);
    let preview = client.tiering().preview_abandon(problem.split('\'').nth(1).unwrap()).await.unwrap();
    client.tiering().abandon(&preview.gap.unwrap()).await.unwrap().gap.unwrap()
}

/// Abandons the object with this name in the bucket.
pub(super) async fn abandon(client: &Client, name: &str) -> TieredGap {
    let preview = client.tiering().preview_abandon(name).await.unwrap();
    client.tiering().abandon(&preview.gap.unwrap()).await.unwrap().gap.unwrap()
}

/// The objects that each call of `tier` has written. A slow machine may spread one call over several.
async fn tier_each(client: &Client, bucket: &Bucket, calls: &[&[&str]]) -> Vec<Vec<String>> {
    let mut written: Vec<Vec<String>> = Vec::new();
    for texts in calls {
        tier(client, texts).await;
        written.push(bucket.tiered().await.split_off(written.iter().map(Vec::len).sum()));
    }
    written
}

#[tokio::test(flavor = "multi_thread")]
async fn abandoning_a_missing_object_loses_only_its_records_and_the_gap_shows_until_it_expires() {
    let bucket = Bucket::in_memory().await;
    let (mut cluster, client) = one_node(&bucket, DELETE_AFTER).await;
    let objects = tier_each(&client, &bucket, &[&["a"], &["b", "c"], &["d"]]).await;
    let written = records(&client, &orders()).await.remove(&SHARD).unwrap();
    let intact = client.tiering().preview_abandon(&objects[1][0]).await.unwrap_err();
    assert!(intact.reason() == Some(Reason::InUse) && intact.to_string().contains("is intact"), "{intact}");

    for name in &objects[1] {
        bucket.take(name).await;
    }
    let gap = abandon_reported(&client).await;
    assert_eq!((gap.records, gap.is_exact, &*gap.stream_name), (2, true, "orders"));
    assert_eq!([gap.after_ms, gap.until_ms], [written[0].arrived.0, written[2].arrived.0]);
    has_no_problem(&client).await;
    restart(&mut cluster).await;
    assert_eq!(texts(&client).await, ["a", "d"]);
    for lost in [Position::AtTime(written[1].arrived), Position::At(written[2].sequence_number)] {
        let page = client.read_page(&orders(), SHARD, lost, ReadOptions::default()).await.unwrap();
        assert_eq!(page.records[0].data, "d");
    }
    let described = client.tiering().describe().await.unwrap();
    assert_eq!((described.gaps, described.problems), (vec![gap.clone()], Vec::new()));
    assert!(client.tiering().abandon(&gap).await.unwrap().was_abandoned);

    restart_ahead(&mut cluster, 30).await;
    let is_gone = async || client.tiering().describe().await.ok()?.gaps.is_empty().then_some(());
    eventually("the gap has expired", PATIENCE, is_gone).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn changed_bytes_stay_a_problem_after_a_restart_until_the_object_is_repaired() {
    let bucket = Bucket::in_memory().await;
    let (mut cluster, client) = one_node(&bucket, Duration::from_secs(8)).await;
    let name = tier_each(&client, &bucket, &[&["a"], &["b"]]).await.remove(0).remove(0);
    cluster.kill_all().unwrap();
    let content = bucket.take(&name).await;
    let mut changed = content.to_vec();
    changed[40] ^= 1;
    bucket.put(&name, changed.clone().into()).await;
    cluster.restart_all().await.unwrap();
    let read = async || client.read_page(&orders(), SHARD, Position::TrimHorizon, ReadOptions::default()).await;
    assert!(read().await.unwrap_err().to_string().contains("thalweg tiering abandon"));
    let is_recorded = async || {
        let source = client.backups().source(&orders()).await.ok()?;
        (source.definition.lost_objects.len() == 1).then_some(())
    };
    eventually("the catalog has the damage", PATIENCE, is_recorded).await.unwrap();

    restart(&mut cluster).await;
    has_problem(&client, "fails its checksum").await;
    bucket.put(&name, content).await;
    has_no_problem(&client).await;
    assert_eq!(texts(&client).await, ["a", "b"]);

    bucket.put(&name, changed.into()).await;
    assert_eq!(abandon(&client, &name).await.records, 1);
    assert_eq!(texts(&client).await, ["b"]);
    let trimmed = client.streams().trim(&orders(), UnixMillis(abandon(&client, &name).await.until_ms + 1)).await;
    assert_eq!(trimmed.unwrap().pending_shards, 0);
    assert_eq!(texts(&client).await, ["b"]);
}

/// The records of partition 0 from `offset` to the end of the first shard.
pub(super) async fn fetched(client: &Client, mut offset: u64) -> (Vec<String>, u64) {
    let shard = to_shard_ref(client.streams().describe(&orders()).await.unwrap().id, SHARD);
    let mut texts = Vec::new();
    for _ in 0..100 {
        let partitions = vec![v1::PartitionRead { partition: 0, offset, index: 0, max_bytes: 1 }];
        let request = v1::ReadPartitionsRequest {
            shard: Some(shard),
            partitions,
            max_bytes: 1 << 20,
            wait_ms: 0,
            follower_index: None,
        };
        let page = client.partitions(&orders(), PATIENCE).read(request).await.unwrap();
        assert!(!page.partitions[0].is_expired, "a client would jump to the end");
        for batch in page.batches {
            let batch = RecordBatch::parse(batch).unwrap();
            texts.extend(batch.records().map(|record| String::from_utf8(record.data.to_vec()).unwrap()));
        }
        offset = page.partitions[0].offset;
        if offset == page.partitions[0].end {
            return (texts, offset);
        }
    }
    panic!("the fetch stays at offset {offset}");
}

/// One node whose topic `orders` has one partition and keeps records for a second.
pub(super) async fn one_topic(bucket: &Bucket) -> (TestCluster, Client) {
    let (cluster, client) = start(1).await;
    bucket.give_to(&client, DAY).await;
    let settings =
        StreamSettings { partitions: Some(Partitions(1)), keep_local_secs: Some(1), ..StreamSettings::default() };
    let topic = CreateStream { shard_count: Some(1), settings, ..CreateStream::default() };
    client.streams().create(&orders(), topic).await.unwrap();
    (cluster, client)
}

#[tokio::test(flavor = "multi_thread")]
async fn fetches_groups_and_queues_pass_gaps_at_the_start_in_the_middle_and_at_the_end() {
    let bucket = Bucket::in_memory().await;
    let (mut cluster, client) = one_topic(&bucket).await;
    let objects = tier_each(&client, &bucket, &[&["a"], &["b"], &["c"], &["d"], &["e"]]).await;
    client.groups().create(&orders(), "billing", GroupStart::TrimHorizon).await.unwrap();
    client.queues().create("crm", &orders(), QueueSettings::default(), GroupStart::TrimHorizon).await.unwrap();
    let queue = client.queue("crm");
    let unanswered = async || queue.receive(1, Duration::from_secs(1)).await.ok()?.records.pop();
    let unanswered = eventually("the queue hands out a record", PATIENCE, unanswered).await.unwrap();
    queue.extend(vec![unanswered.receipt], Duration::ZERO).await.unwrap();

    for lost in [0, 2, 4] {
        bucket.take(&objects[lost][0]).await;
        assert_eq!(abandon(&client, &objects[lost][0]).await.records, 1);
    }
    cluster.node(NodeId(1)).kill().unwrap();
    cluster.restart_all().await.unwrap();
    assert_eq!(texts(&client).await, ["b", "d"]);
    assert_eq!(fetched(&client, 0).await, (vec!["b".to_owned(), "d".to_owned()], 5));
    assert_eq!(fetched(&client, 2).await, (vec!["d".to_owned()], 5));
    assert_eq!(fetched(&client, 4).await, (Vec::new(), 5));
    assert_eq!(client.groups().describe(&orders(), "billing").await.unwrap().shards[0].records_behind, 2);

    let mut received = BTreeSet::new();
    let drain = async || {
        let records = queue.receive(10, Duration::from_secs(1)).await.ok()?.records;
        received.extend(records.iter().map(|record| record.records[0].data.clone()));
        for record in records {
            queue.ack(vec![record.receipt]).await.ok()?;
        }
        let counts = client.queues().describe("crm").await.ok()?.counts?;
        (counts.visible + counts.in_flight == 0).then_some(())
    };
    eventually("the queue is empty", PATIENCE, drain).await.unwrap();
    assert_eq!(Vec::from_iter(received), ["b", "d"]);
    has_no_problem(&client).await;
}
