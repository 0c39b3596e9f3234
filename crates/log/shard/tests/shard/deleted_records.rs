//! Deleting the oldest records of partitions: readers no longer find them, and the log frees what no partition needs.

use std::sync::Arc;

use bytes::Bytes;
use thalweg_catalog::{ConsumerGroup, FeatureLevel, ReplicaSpec, RetentionHold};
use thalweg_proto::v1::partition_service_client::PartitionServiceClient;
use thalweg_proto::v1::position::At;
use thalweg_proto::v1::{
    DeleteRecordsRequest, FindHighestTimeRequest, FindOffsetsRequest, FindTimeRequest, PartitionRead, Position,
    ReadPartitionsRequest, ReadRequest, ShardRef, StartOffset,
};
use thalweg_shard::read::ReadPosition;
use thalweg_shard::{LoadedBatch, LoadedPage, Replica, StartOffsets};
use thalweg_types::{Attributes, BatchBuilder, Partition, RecordBatch, RecordRef, Run, ShardId, StreamId, UnixMillis};
use tonic::Status;
use tonic::transport::Channel;

use crate::support::*;
use crate::topics::{INHERITED, PARTITIONS, SHARD, client, read, topic};

pub(crate) type Client = PartitionServiceClient<Channel>;

/// Longer than a producer retries a batch.
pub(crate) const RETRIES_OVER_MS: u64 = 6 * 60 * 1_000;

/// A batch with one record, whose data is its time.
pub(crate) fn record(partition: Partition, time: i64) -> RecordBatch {
    let key = PARTITIONS.range(partition).end();
    let attributes = Attributes::NONE.with_producer_time_ms(time).unwrap();
    let data = &time.to_le_bytes();
    let mut batch = BatchBuilder::with_capacity(0);
    let record = RecordRef { partition_key: "k", explicit_hash_key: Some(key), attributes: attributes.view(), data };
    batch.push_ref(record, key).unwrap();
    batch.finish().unwrap()
}

/// Each record arrives in a batch and a millisecond of its own.
async fn write(cluster: &Cluster, shard: &Replica, records: &[(Partition, i64)]) {
    for (partition, time) in records {
        shard.append(record(*partition, *time).bytes().clone(), None, PATIENCE).await.unwrap();
        cluster.clock.advance_ms(1);
    }
}

/// Returns the new start of the partition.
pub(crate) async fn delete(
    client: &mut Client,
    shard: Option<ShardRef>,
    partition: u32,
    offset: u64,
) -> Result<u64, Status> {
    let request = DeleteRecordsRequest { shard, starts: vec![StartOffset { partition, offset }] };
    Ok(client.delete_records(request).await?.into_inner().removed_until[0])
}

pub(crate) async fn earliest(client: &mut Client) -> Vec<u64> {
    let request = FindOffsetsRequest { shard: SHARD, position: Some(Position { at: Some(At::TrimHorizon(true)) }) };
    client.find_offsets(request).await.unwrap().into_inner().offsets[..2].to_vec()
}

/// The times of the records that the log has, deleted or not.
pub(crate) async fn stored(shard: &Arc<Replica>) -> Vec<i64> {
    let time = |batch: &Bytes| {
        let batch = RecordBatch::parse(batch.clone()).unwrap();
        i64::from_le_bytes(batch.refs().next().unwrap().data.try_into().unwrap())
    };
    page(shard, ReadPosition::at(0)).await.batches.iter().map(|read| time(&read.batch)).collect()
}

async fn is_trimmed_to(shard: &Arc<Replica>, expected: &[i64]) {
    let trimmed = async {
        while stored(shard).await != expected {
            tokio::task::yield_now().await;
        }
    };
    tokio::time::timeout(PATIENCE, trimmed).await.expect("the deleted batches are trimmed in time");
}

#[tokio::test(flavor = "multi_thread")]
async fn deleted_records_stay_hidden_under_a_new_leader_and_leave_the_log_once_no_partition_needs_it() {
    let cluster = Cluster::start(3).await;
    cluster.apply(&[topic(&[1, 2, 3], 0)]);
    let first = cluster.leader_among(&[1], 1).await;
    write(&cluster, &first, &[(0, 10), (0, 20), (1, 30), (0, 40), (0, 50)]).await;
    let mut at_first = client(&cluster, 1).await;
    assert_eq!(delete(&mut at_first, SHARD, 0, INHERITED + 3).await.unwrap(), INHERITED + 3);
    assert_eq!(delete(&mut at_first, SHARD, 0, INHERITED + 1).await.unwrap(), INHERITED + 3, "a start never falls");
    cluster.stop(1).await;

    let second = cluster.leader_among(&[2, 3], 1).await;
    let mut client = client(&cluster, second.node_id().0).await;
    for stays in [&[10, 20, 30, 40, 50][..], &[30, 40, 50]] {
        assert_eq!(earliest(&mut client).await, [INHERITED + 3, INHERITED]);
        is_trimmed_to(&second, stays).await;
        let found = read(&mut client, &[(0, INHERITED + 2), (1, INHERITED)]).await;
        assert_eq!(found, [None, Some(vec![(INHERITED, 30)])]);
        assert_eq!(read(&mut client, &[(0, INHERITED + 3)]).await, [Some(vec![(INHERITED + 3, 50)])]);
        cluster.clock.advance_ms(RETRIES_OVER_MS);
    }

    assert_eq!(delete(&mut client, SHARD, 0, u64::MAX).await.unwrap(), INHERITED + 4, "it stops at the end");
    assert_eq!(delete(&mut client, SHARD, 1, INHERITED + 1).await.unwrap(), INHERITED + 1);
    is_trimmed_to(&second, &[]).await;
    write(&cluster, &second, &[(0, 60)]).await;
    assert_eq!(read(&mut client, &[(0, INHERITED + 4)]).await, [Some(vec![(INHERITED + 4, 60)])]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_read_reports_where_retention_has_left_a_partition() {
    let cluster = Cluster::start(1).await;
    cluster.apply(&[topic(&[1], 0)]);
    let (shard, mut client) = (cluster.leader(1).await, client(&cluster, 1).await);
    write(&cluster, &shard, &[(0, 10), (0, 20)]).await;
    cluster.clock.advance_ms(DAY_MS + 1);
    write(&cluster, &shard, &[(0, 30), (1, 40)]).await;
    is_trimmed_to(&shard, &[30, 40]).await;
    let partitions = [0, 1].map(|partition| PartitionRead { partition, ..PartitionRead::default() }).to_vec();
    let request = ReadPartitionsRequest { shard: SHARD, partitions, max_bytes: 0, wait_ms: 0, follower_index: None };
    let answer = client.read_partitions(request).await.unwrap().into_inner();
    assert_eq!(Vec::from_iter(answer.partitions.iter().map(|it| it.removed_until)), [INHERITED + 2, 0]);
}

#[tokio::test(flavor = "multi_thread")]
async fn searches_by_time_return_no_deleted_record() {
    let cluster = Cluster::start(1).await;
    cluster.apply(&[topic(&[1], 0)]);
    let (shard, mut client) = (cluster.leader(1).await, client(&cluster, 1).await);
    let times = [5, 900, 7, 60, 60].into_iter().chain(10..40);
    write(&cluster, &shard, &Vec::from_iter(times.flat_map(|time| [(0, time), (1, 1_000)]))).await;
    for (deleted, highest, since_6) in [
        (0, Some((1, 900)), Some((1, 900))),
        (2, Some((3, 60)), Some((2, 7))),
        (5, Some((34, 39)), Some((5, 10))),
        (35, None, None),
    ] {
        delete(&mut client, SHARD, 0, INHERITED + deleted).await.unwrap();
        let answers = [
            client.find_highest_time(FindHighestTimeRequest { shard: SHARD, partition: 0 }).await,
            client.find_time(FindTimeRequest { shard: SHARD, partition: 0, time_ms: 6 }).await,
        ];
        let found = answers.map(|answer| answer.unwrap().into_inner());
        let found = found.map(|found| found.offset.map(|offset| (offset - INHERITED, found.time_ms)));
        assert_eq!(found, [highest, since_6], "after deleting {deleted} records");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_job_that_holds_records_receives_them_although_they_are_deleted() {
    let cluster = Cluster::start(1).await;
    let hold = RetentionHold { group: ConsumerGroup::unregistered("deliver:archive"), hold_ms: DAY_MS };
    let other = ReplicaSpec { topic: topic(&[1], 0).topic, ..spec(2, &[1]) };
    cluster.apply(&[ReplicaSpec { holds: vec![hold], ..topic(&[1], 0) }, other]);
    let (held, other) = (cluster.leader(1).await, cluster.leader(2).await);
    let mut client = client(&cluster, 1).await;
    // The second round shows that a whole sweep has passed since the first.
    for (time, stays) in [(10, &[10][..]), (20, &[10, 20])] {
        for (shard, id) in [(&held, 1), (&other, 2)] {
            write(&cluster, shard, &[(0, time)]).await;
            delete(&mut client, Some(ShardRef { stream_id: 1, shard: id }), 0, u64::MAX).await.unwrap();
        }
        cluster.clock.advance_ms(RETRIES_OVER_MS);
        is_trimmed_to(&other, &[]).await;
        assert_eq!(stored(&held).await, stays);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_standby_drops_what_its_source_has_trimmed_and_opens_with_the_start_offsets() {
    let cluster = Cluster::start(1).await;
    let host = &cluster.node(1).host;
    let loading = ReplicaSpec { loading: true, bootstrap: false, writable: false, closed: true, ..topic(&[1], 0) };
    host.apply_specs(vec![loading.clone()]);
    let loaded = |nth: u64| {
        let run = Run { partition: 0, records: 1, first: INHERITED + nth, latest_ms: nth as i64 };
        let batch = record(0, nth as i64).with_offsets(&[run], &[]).unwrap();
        LoadedBatch { index: 10 + nth, arrived: UnixMillis(START.0 + nth), batch }
    };
    // The start of partition 1 is ahead of the saved records, as when they are deleted while a backup runs.
    let start_offsets = StartOffsets::from_iter([(0, INHERITED + 3), (1, INHERITED + 7)]);
    let later = LoadedPage { first_index: 12, start_offsets, ..LoadedPage::default() };
    let first = LoadedPage { first_index: 10, batches: (0..4).map(loaded).collect(), ..LoadedPage::default() };
    for page in [first, later.clone(), LoadedPage { closed: Some(START), ..later }] {
        host.load(StreamId(1), ShardId(1), page).await.unwrap();
    }

    host.apply_specs(vec![ReplicaSpec { loading: false, children: vec![ShardId(7)], ..loading }]);
    let (shard, mut client) = (cluster.leader(1).await, client(&cluster, 1).await);
    assert_eq!(earliest(&mut client).await, [INHERITED + 3, INHERITED + 7]);
    assert_eq!(stored(&shard).await, [2, 3]);
}

#[tokio::test(flavor = "multi_thread")]
async fn neither_an_older_node_nor_an_older_backup_program_can_overlook_a_deletion() {
    let cluster = Cluster::start(1).await;
    cluster.node(1).host.set_feature_level(FeatureLevel::MANAGED_JOBS);
    cluster.apply(&[topic(&[1], 0)]);
    let (shard, mut client) = (cluster.leader(1).await, client(&cluster, 1).await);
    write(&cluster, &shard, &[(0, 10)]).await;
    let refused = delete(&mut client, SHARD, 0, INHERITED + 1).await.unwrap_err();
    assert!(refused.message().contains("need a newer version on all nodes"), "{refused}");

    let mut records = cluster.client(1).await;
    let position = Some(Position { at: Some(At::Latest(true)) });
    let of_old_backup = ReadRequest { shard: SHARD, position, accepts_extended: true, ..ReadRequest::default() };
    records.read(of_old_backup.clone()).await.unwrap();
    cluster.node(1).host.set_feature_level(FeatureLevel::OWNERSHIP);
    delete(&mut client, SHARD, 0, INHERITED + 1).await.unwrap();
    let refused = records.read(of_old_backup).await.unwrap_err();
    assert!(refused.message().contains("has deleted records"), "{refused}");
}
