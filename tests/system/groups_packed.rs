//! Readers of a stream that the Kinesis Producer Library writes to: consumer groups and clients without shards get the
//! user records, and a packed record is done only when all of them are.

use std::collections::BTreeSet;
use std::time::Duration;

use thalweg_client::{
    Client, GroupBatch, GroupStart, HashKey, NodeId, Record, RecordPlace, ShardId, StreamName, UserRecord, Worker,
};
use thalweg_proto::aggregated::{PackedRecord, pack};
use thalweg_proto::v1::FollowRequest;
use thalweg_proto::v1::plain_record_service_client::PlainRecordServiceClient;
use thalweg_test_cluster::{ClusterOptions, TestCluster, eventually};

const PATIENCE: Duration = Duration::from_secs(120);
const GROUP: &str = "billing";
/// The highest hash key.
const END: u128 = u128::MAX;

async fn cluster() -> (TestCluster, Client, StreamName) {
    let cluster = TestCluster::start(ClusterOptions::new(env!("CARGO_BIN_EXE_test-node"))).await.unwrap();
    let (client, stream): (_, StreamName) = (cluster.client(), "orders".parse().unwrap());
    cluster.create_stream(&stream, 1).await.unwrap();
    client.groups().create(&stream, GROUP, GroupStart::TrimHorizon).await.unwrap();
    (cluster, client, stream)
}

/// Writes one record that contains a user record for each text, at these places of the hash space.
async fn write_packed(client: &Client, stream: &StreamName, records: &[(u128, &'static str)]) {
    write_packed_at(records[0].0, client, stream, records).await;
}

/// As [`write_packed`], to another place than that of the first user record.
async fn write_packed_at(place: u128, client: &Client, stream: &StreamName, records: &[(u128, &'static str)]) {
    let packed = records.iter().map(|(hash_key, text)| PackedRecord {
        partition_key: "k".into(),
        explicit_hash_key: Some(HashKey(*hash_key)),
        data: (*text).into(),
    });
    let record =
        Record { explicit_hash_key: Some(HashKey(place)), ..Record::new("a", pack(&packed.collect::<Vec<_>>())) };
    client.append(stream, vec![record]).await.unwrap();
}

fn work(client: &Client, stream: &StreamName, member: &str) -> Worker {
    client.consumer(stream).group(GROUP).member(member).start()
}

async fn next(worker: &mut Worker) -> GroupBatch {
    tokio::time::timeout(PATIENCE, worker.next()).await.expect("a batch in time").unwrap().unwrap()
}

/// Handles records one after the other until this many are handled. Returns their texts.
async fn handle(worker: &mut Worker, count: usize, up_to: impl Fn(&UserRecord) -> RecordPlace) -> Vec<String> {
    let mut texts = Vec::new();
    while texts.len() < count {
        let batch = next(worker).await;
        let lease = batch.lease;
        for record in batch.into_user_records().take(count - texts.len()) {
            texts.push(String::from_utf8_lossy(&record.data).into_owned());
            worker.done_up_to(lease, up_to(&record));
        }
    }
    texts
}

/// Waits until this many records are left to the group. If the leader of a shard is busy, it may not answer in time, and
/// then none of the shard's records counts.
async fn until_left(client: &Client, stream: &StreamName, records: u64) -> anyhow::Result<()> {
    let as_wanted = async || {
        let described = client.groups().describe(stream, GROUP).await.ok()?;
        let left: u64 = described.shards.iter().map(|shard| shard.records_behind).sum();
        (left == records).then_some(())
    };
    eventually(&format!("{records} records are left"), PATIENCE, as_wanted).await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_packed_record_comes_again_until_all_in_it_is_done() -> anyhow::Result<()> {
    let (_cluster, client, stream) = cluster().await;
    write_packed(&client, &stream, &[(1, "one"), (2, "two"), (3, "three")]).await;
    client.append(&stream, vec![Record::new("k", "alone")]).await.unwrap();
    write_packed(&client, &stream, &[(4, "four"), (5, "five")]).await;

    let mut worker = work(&client, &stream, "a");
    let handled = handle(&mut worker, 2, |record| record.into()).await;
    anyhow::ensure!(handled == ["one", "two"], "{handled:?}");
    worker.leave().await;
    // A packed record counts as one.
    until_left(&client, &stream, 3).await?;

    // The number of a record says nothing of those that share it.
    let mut worker = work(&client, &stream, "a");
    let by_number = |record: &UserRecord| record.sequence_number.into();
    let handled = handle(&mut worker, 6, by_number).await;
    anyhow::ensure!(handled == ["one", "two", "three", "alone", "four", "five"], "{handled:?}");
    worker.leave().await;
    until_left(&client, &stream, 1).await?;

    let mut worker = work(&client, &stream, "a");
    let handled = handle(&mut worker, 2, |record| record.into()).await;
    anyhow::ensure!(handled == ["four", "five"], "{handled:?}");
    worker.leave().await;
    until_left(&client, &stream, 0).await
}

#[tokio::test(flavor = "multi_thread")]
async fn user_records_come_once_and_from_their_own_shard_when_a_shard_is_split() -> anyhow::Result<()> {
    let (_cluster, client, stream) = cluster().await;
    write_packed(&client, &stream, &[(1, "low"), (END, "high")]).await;
    client.streams().split(&stream, ShardId(0), None).await.unwrap();
    let split = async || {
        let described = client.streams().describe(&stream).await.ok()?;
        (described.open_shard_count == 2).then_some(())
    };
    eventually("the shard is split", PATIENCE, split).await.unwrap();
    // As a producer does that does not know of the split: the library writes the misplaced one again.
    write_packed(&client, &stream, &[(1, "low again"), (END, "misplaced")]).await;
    write_packed(&client, &stream, &[(2, "only"), (END, "misplaced")]).await;
    write_packed(&client, &stream, &[(END, "high again")]).await;
    write_packed(&client, &stream, &[(END, "last")]).await;
    // A stream with the distribution `AUTO` places records like this one, and the producer does not write them again.
    write_packed_at(3, &client, &stream, &[(END, "spread"), (1, "at random")]).await;

    let mut worker = work(&client, &stream, "a");
    let mut texts = Vec::new();
    while texts.len() < 8 {
        let batch = next(&mut worker).await;
        texts.extend(batch.records.iter().map(|record| String::from_utf8_lossy(&record.data).into_owned()));
        worker.done(&batch);
    }
    assert_eq!(texts[..2], ["low", "high"], "the children follow when the parent is done");
    texts.sort();
    let each_once = ["at random", "high", "high again", "last", "low", "low again", "only", "spread"];
    anyhow::ensure!(texts == each_once, "{texts:?}");
    worker.leave().await;
    until_left(&client, &stream, 0).await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_worker_that_asks_for_whole_records_gets_them() -> anyhow::Result<()> {
    let (_cluster, client, stream) = cluster().await;
    write_packed(&client, &stream, &[(1, "one"), (2, "two")]).await;
    let mut worker = client.consumer(&stream).whole_records().group(GROUP).member("a").start();
    let batch = next(&mut worker).await;
    assert_eq!(batch.records.len(), 1);
    worker.done_up_to(batch.lease, batch.records[0].sequence_number);
    worker.leave().await;
    until_left(&client, &stream, 0).await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_packed_record_that_no_message_can_hold_is_followed_without_a_gap() {
    const COUNT: usize = 60_000;
    let (mut cluster, client, stream) = cluster().await;
    write_packed(&client, &stream, &vec![(1, "x"); COUNT]).await;
    client.append(&stream, vec![Record::new("k", "after")]).await.unwrap();

    // With the limits of a generated client.
    let address = format!("http://{}", cluster.node(NodeId(1)).public_address());
    let mut service = PlainRecordServiceClient::connect(address).await.unwrap();
    for shard in [None, Some(0)] {
        let mut request = FollowRequest { stream_name: stream.to_string(), shard, ..FollowRequest::default() };
        let (mut places, mut is_read) = (BTreeSet::new(), false);
        while !is_read {
            let mut responses = service.follow(request.clone()).await.unwrap().into_inner();
            // The first call breaks within the packed record.
            let breaks = places.is_empty();
            loop {
                let response = tokio::time::timeout(PATIENCE, responses.message()).await.unwrap().unwrap().unwrap();
                (request.positions, request.stream_id) = (response.positions, response.stream_id);
                places.extend(response.records.iter().filter_map(|record| record.sub_sequence_number));
                is_read = response.records.iter().any(|record| record.data == "after");
                if is_read || (breaks && !places.is_empty()) {
                    break;
                }
            }
        }
        assert_eq!(places.len(), COUNT, "of shard {shard:?}");
    }
}
