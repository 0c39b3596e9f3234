//! Shards of topics: offsets are counted, and any offset and any time is found, however rare its partition is.

use std::sync::Arc;
use std::time::Duration;

use thalweg_catalog::{ReplicaSpec, ShardOffsets, TopicShard};
use thalweg_proto::errors::{Reason, WireError};
use thalweg_proto::v1::partition_service_client::PartitionServiceClient;
use thalweg_proto::v1::position::At;
use thalweg_proto::v1::{
    CommitOffsetsRequest, FindOffsetsRequest, FindTimeRequest, GroupRef, ListCommitsRequest, OffsetCommit,
    PartitionRead, Position, ReadPartitionsRequest, ShardRef,
};
use thalweg_shard::{LoadedBatch, LoadedPage, Replica};
use thalweg_types::{
    Attributes, BatchBuilder, BatchOffsets, HashRange, Partition, PartitionLayout, Partitions, Record, RecordRef, Run,
    ShardId, StreamId, TopicBatch, crc32c,
};
use tonic::transport::Channel;

use crate::deleted_records::delete;
use crate::encryption::{assert_key_is_missing, set_keys, with_key};
use crate::support::*;

pub(crate) const PARTITIONS: Partitions = Partitions(8);
pub(crate) const SHARD: Option<ShardRef> = Some(ShardRef { stream_id: 1, shard: 1 });
pub(crate) const INHERITED: u64 = 100;

pub(crate) fn topic(nodes: &[u64], floor: u64) -> ReplicaSpec {
    let offsets = ShardOffsets { inherited: vec![INHERITED; 8], floor, ..ShardOffsets::default() };
    ReplicaSpec { topic: Some(TopicShard::new(PARTITIONS.into(), HashRange::FULL, offsets)), ..spec(1, nodes) }
}

fn random(seed: usize, below: u32) -> u32 {
    crc32c(&seed.to_le_bytes()).wrapping_mul(0x9e37_79b1) / 4_096 % below
}

/// The time of each record of each partition. The data of a record is its time.
#[derive(Default)]
struct Model([Vec<i64>; 8]);

impl Model {
    /// Partition 6 gets a record in every 300th batch, and partition 7 none. Times rise, with some disorder.
    async fn write(&mut self, shard: &Arc<Replica>, batches: std::ops::Range<usize>) {
        let mut submitted = Vec::new();
        for nth in batches {
            let mut batch = BatchBuilder::with_capacity(0);
            for place in 0..=random(nth, 3) as usize {
                let partition =
                    if (nth % 300, place) == (299, 0) { 6 } else { random(nth * 7 + place, 6) as Partition };
                let (key, time) =
                    (PARTITIONS.range(partition).end(), (nth * 10) as i64 - i64::from(random(nth + place, 50)));
                let attributes = Attributes::NONE.with_producer_time_ms(time).unwrap();
                let (attributes, data) = (attributes.view(), &time.to_le_bytes());
                batch
                    .push_ref(RecordRef { partition_key: "k", explicit_hash_key: Some(key), attributes, data }, key)
                    .unwrap();
                self.0[usize::from(partition)].push(time);
            }
            submitted.push(shard.submit(batch.finish().unwrap().bytes().clone(), None, PATIENCE).await.unwrap());
        }
        for batch in submitted {
            batch.outcome(PATIENCE).await.unwrap();
        }
    }

    /// The records of a partition from an offset on, if the first has the offset `first`.
    fn from(&self, partition: u32, first: u64, offset: u64) -> Vec<(u64, i64)> {
        (first..).zip(self.0[partition as usize].iter().copied()).filter(|(at, _)| *at >= offset).collect()
    }
}

pub(crate) async fn client(cluster: &Cluster, node: u64) -> PartitionServiceClient<Channel> {
    PartitionServiceClient::connect(format!("http://{}", cluster.address(node))).await.unwrap()
}

/// Reads partitions together to their ends, in small pages. `None` stands for one whose offset has expired.
pub(crate) async fn read(
    client: &mut PartitionServiceClient<Channel>,
    from: &[(u32, u64)],
) -> Vec<Option<Vec<(u64, i64)>>> {
    let wanted = |(partition, offset): &(u32, u64)| PartitionRead {
        partition: *partition,
        offset: *offset,
        index: 0,
        max_bytes: 2_000,
    };
    let (mut partitions, mut found) = (Vec::from_iter(from.iter().map(wanted)), vec![Some(Vec::new()); from.len()]);
    for _ in 0..1_000 {
        let request = ReadPartitionsRequest {
            shard: SHARD,
            partitions: partitions.clone(),
            max_bytes: 8_000,
            wait_ms: 0,
            follower_index: None,
        };
        let answer = client.read_partitions(request).await.unwrap().into_inner();
        for ((wanted, progress), found) in partitions.iter_mut().zip(&answer.partitions).zip(&mut found) {
            found.take_if(|_| progress.is_expired);
            let records = answer.batches.iter().flat_map(|batch| records_of(batch, wanted.partition));
            let records = records.filter(|(offset, _)| (wanted.offset..progress.offset).contains(offset));
            found.iter_mut().zip([records]).for_each(|(found, records)| found.extend(records));
            (wanted.offset, wanted.index) = (progress.offset, progress.index);
        }
        if answer.partitions.iter().all(|progress| progress.is_expired || progress.offset >= progress.end) {
            return found;
        }
    }
    panic!("the read makes no progress: {partitions:?}");
}

pub(crate) fn records_of(batch: &bytes::Bytes, partition: u32) -> Vec<(u64, i64)> {
    let batch = TopicBatch::parse(batch.clone(), START).unwrap();
    let records = batch.records().filter(|it| u32::from(it.partition) == partition);
    records.map(|it| (it.offset, i64::from_le_bytes(it.record.data.try_into().unwrap()))).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn any_offset_and_any_time_is_found_and_the_next_leader_counts_on() {
    let (cluster, mut model) = (Cluster::start(3).await, Model::default());
    cluster.apply(&[topic(&[1, 2, 3], 0)]);
    let first = cluster.leader(1).await;
    model.write(&first, 0..700).await;
    cluster.stop(first.node_id().0).await;
    let second = cluster.leader_among(&Vec::from_iter((1..=3).filter(|node| *node != first.node_id().0)), 1).await;
    model.write(&second, 700..1_300).await;
    let mut client = client(&cluster, second.node_id().0).await;
    for seed in 0..12 {
        let partitions = (0..8).filter(|partition| seed == 0 || random(seed * 8 + partition, 3) == 0);
        let offset =
            |partition: usize| INHERITED + u64::from(random(seed + partition, model.0[partition].len() as u32 + 1));
        let from = Vec::from_iter(partitions.map(|partition| (partition as u32, offset(partition))));
        let expected = from.iter().map(|(partition, offset)| Some(model.from(*partition, INHERITED, *offset)));
        assert_eq!(read(&mut client, &from).await, Vec::from_iter(expected), "{from:?}");

        let time_ms = i64::from(random(seed, 14_000)) - 100;
        for partition in [0, 6, 7] {
            let found =
                client.find_time(FindTimeRequest { shard: SHARD, partition, time_ms }).await.unwrap().into_inner();
            let expected = model.from(partition, INHERITED, 0).into_iter().find(|(_, time)| *time >= time_ms);
            assert_eq!(found.offset.map(|offset| (offset, found.time_ms)), expected, "{partition} at {time_ms}");
        }
    }
}

/// Writes batches of about 1 KiB to the partitions in turn, and returns the bytes of all.
async fn write_in_turn(shard: &Arc<Replica>, partitions: Partitions, batches: u32) -> u64 {
    let mut bytes = 0;
    let mut submitted = Vec::new();
    let partition_key = "k".repeat(256);
    for nth in 0..batches {
        let key = partitions.range((nth % partitions.0) as Partition).start();
        let (attributes, data) = (Attributes::NONE, &i64::from(nth).to_le_bytes());
        let record = RecordRef {
            partition_key: &partition_key,
            explicit_hash_key: Some(key),
            attributes: attributes.view(),
            data,
        };
        let mut batch = BatchBuilder::with_capacity(0);
        (0..4).for_each(|_| batch.push_ref(record, key).unwrap());
        let batch = batch.finish().unwrap();
        bytes += batch.uncompressed_len() as u64;
        submitted.push(shard.submit(batch.bytes().clone(), None, PATIENCE).await.unwrap());
    }
    for batch in submitted {
        batch.outcome(PATIENCE).await.unwrap();
    }
    bytes
}

/// Without the index, the consumers would load the log once each.
#[tokio::test(flavor = "multi_thread")]
async fn consumers_of_single_partitions_together_load_the_log_about_once_also_after_a_restart() {
    const CONSUMERS: u32 = 32;
    const BATCHES: u32 = 100 * CONSUMERS;
    let mut cluster = Cluster::start(1).await;
    let wide = TopicShard::new(Partitions(CONSUMERS).into(), HashRange::FULL, ShardOffsets::default());
    let wide = [ReplicaSpec { topic: Some(wide), ..spec(1, &[1]) }];
    cluster.apply(&wide);
    let written = write_in_turn(&cluster.leader(1).await, Partitions(CONSUMERS), BATCHES).await;
    for is_restarted in [false, true] {
        if is_restarted {
            cluster.restart(1).await;
            cluster.apply(&wide);
        }
        cluster.leader(1).await;
        let client = client(&cluster, 1).await;
        let consumers = (0..CONSUMERS).map(|partition| {
            let mut client = client.clone();
            async move { read(&mut client, &[(partition, 0)]).await }
        });
        for (partition, found) in (0..CONSUMERS).zip(futures::future::join_all(consumers).await) {
            let batches = (partition..BATCHES).step_by(CONSUMERS as usize);
            let records = (0_u64..).zip(batches.flat_map(|nth| [i64::from(nth); 4]));
            assert_eq!(found, [Some(Vec::from_iter(records))], "partition {partition}");
        }
        // Each consumer also scans from the end of its search to its first batch, and a restart costs one scan of the log.
        let loaded = cluster.node(1).host.metrics().partition_loaded_bytes.get();
        assert!(loaded < 6 * written, "{loaded} bytes were loaded from a log of {written}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_batch_of_many_partitions_is_loaded_once_and_served_only_while_its_key_exists() {
    let cluster = Cluster::start(1).await;
    set_keys(&cluster, &[1]);
    cluster.apply(&[with_key(1, topic(&[1], 0))]);
    let shard = cluster.leader(1).await;
    let mut batch = BatchBuilder::with_capacity(0);
    for partition in 0..8 {
        let record = Record::new("k", i64::from(partition).to_le_bytes().to_vec());
        batch.push(&Record { explicit_hash_key: Some(PARTITIONS.range(partition).end()), ..record }).unwrap();
    }
    let batch = batch.finish().unwrap().bytes().clone();
    shard.append(batch.clone(), None, PATIENCE).await.unwrap();
    let client = client(&cluster, 1).await;
    let read = async |partition| client.clone().read_partitions(request(partition, INHERITED, None)).await;
    for (partition, answer) in (0..).zip(futures::future::join_all((0..8).map(&read)).await) {
        assert_eq!(records_of(&answer.unwrap().get_ref().batches[0], partition), [(INHERITED, i64::from(partition))]);
    }
    assert_eq!(cluster.node(1).host.metrics().partition_loaded_bytes.get(), batch.len() as u64);
    set_keys(&cluster, &[]);
    assert_key_is_missing(&read(0).await.unwrap_err());
}

/// A read with a bookmark at the start of the log, so that it needs no search.
fn request(partition: u32, offset: u64, follower_index: Option<u64>) -> ReadPartitionsRequest {
    let partitions = vec![PartitionRead { partition, offset, index: 1, max_bytes: 8_000 }];
    ReadPartitionsRequest { shard: SHARD, partitions, max_bytes: 8_000, wait_ms: 0, follower_index }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_follower_serves_what_its_leader_has_confirmed_and_never_judges_an_offset() {
    let cluster = Cluster::start(3).await;
    cluster.apply(&[topic(&[1, 2, 3], 0)]);
    let shard = cluster.leader(1).await;
    let mut leader = client(&cluster, shard.node_id().0).await;
    let mut follower = client(&cluster, shard.node_id().0 % 3 + 1).await;
    Model::default().write(&shard, 0..50).await;
    delete(&mut leader, SHARD, 0, INHERITED + 1).await.unwrap();
    let confirmation = leader.read_partitions(ReadPartitionsRequest { shard: SHARD, ..Default::default() }).await;
    let index = confirmation.unwrap().into_inner().confirmed_index;
    let served = tokio::time::timeout(PATIENCE, async {
        loop {
            if let Ok(answer) = follower.read_partitions(request(0, INHERITED + 1, index)).await {
                return answer.into_inner();
            }
        }
    });
    let served = served.await.unwrap();
    assert_eq!(served, leader.read_partitions(request(0, INHERITED + 1, None)).await.unwrap().into_inner());
    let end = served.partitions[0].end;
    for (offset, index) in [(INHERITED, index), (end + 1, index), (end, Some(u64::MAX)), (end, None)] {
        let refusal = follower.read_partitions(request(0, offset, index)).await.unwrap_err();
        assert_eq!(WireError::from_status(&refusal).reason, Reason::NotLeader);
    }
}

/// A batch that a restore loads at `index`. One of its runs has a record.
fn restored(index: u64, runs: &[Run]) -> LoadedBatch {
    let mut batch = BatchBuilder::with_capacity(0);
    batch.push(&Record::new("k".repeat(256), 0_i64.to_le_bytes().to_vec())).unwrap();
    LoadedBatch { index, arrived: START, batch: batch.finish().unwrap().with_offsets(runs, &[]).unwrap() }
}

/// Only an empty run shows that the offsets are unused, and the index does not list empty runs.
#[tokio::test(flavor = "multi_thread")]
async fn a_read_skips_unused_offsets_at_the_end_of_a_closed_shard() {
    const FIRST: u64 = 1_000;
    // They fill several pages of a search.
    const OTHERS: u64 = 600;
    let run = |partition, records, first| Run { partition, records, first, latest_ms: 0 };
    let mut batches = vec![restored(FIRST, &[run(0, 1, INHERITED)])];
    batches.extend((0..OTHERS).map(|nth| restored(FIRST + 1 + nth, &[run(1, 1, INHERITED + nth)])));
    batches.push(restored(FIRST + 1 + OTHERS, &[run(0, 0, INHERITED + 3), run(1, 1, INHERITED + OTHERS)]));

    let cluster = Cluster::start(1).await;
    let loading = ReplicaSpec { loading: true, bootstrap: false, writable: false, closed: true, ..topic(&[1], 0) };
    cluster.apply(std::slice::from_ref(&loading));
    let page = LoadedPage { first_index: FIRST, batches, closed: Some(START), ..LoadedPage::default() };
    cluster.node(1).host.load(StreamId(1), ShardId(1), page).await.unwrap();
    cluster.apply(&[ReplicaSpec { loading: false, children: vec![ShardId(7)], ..loading }]);
    cluster.leader(1).await;
    let mut client = client(&cluster, 1).await;
    // The first consumer fills the index, and the second one uses it.
    for _ in 0..2 {
        assert_eq!(read(&mut client, &[(0, INHERITED)]).await, [Some(vec![(INHERITED, 0)])]);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_waiting_read_returns_only_its_own_records_of_a_batch() {
    let cluster = Cluster::start(1).await;
    cluster.apply(&[topic(&[1], 0)]);
    let (shard, mut client) = (cluster.leader(1).await, client(&cluster, 1).await);
    let partitions = vec![PartitionRead { partition: 5, offset: INHERITED, index: 0, max_bytes: 8_000 }];
    let request =
        ReadPartitionsRequest { shard: SHARD, partitions, max_bytes: 8_000, wait_ms: 30_000, follower_index: None };
    let mut model = Model::default();
    let reading = tokio::time::timeout(Duration::from_secs(25), client.read_partitions(request));
    let (answer, ()) = tokio::join!(reading, model.write(&shard, 0..100));
    let answer = answer.expect("an append ends the wait").unwrap().into_inner();
    assert!(!answer.batches.is_empty());
    for batch in &answer.batches {
        assert!(BatchOffsets::of(batch).unwrap().runs().all(|run| run.partition == 5 || run.records == 0));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_jump_to_the_floor_is_no_loss_and_an_expired_offset_is_one() {
    const FLOOR: u64 = 1 << 50;
    let (cluster, mut model) = (Cluster::start(1).await, Model::default());
    cluster.apply(&[topic(&[1], FLOOR)]);
    let (shard, mut client) = (cluster.leader(1).await, client(&cluster, 1).await);
    model.write(&shard, 0..20).await;
    let old = model.0.each_ref().map(|records| records.len() as u64);
    cluster.clock.advance_ms(DAY_MS / 2);
    model.write(&shard, 20..320).await;
    let all = |partition| Some(model.from(partition, FLOOR, 0));
    assert_eq!(
        read(&mut client, &[(0, INHERITED), (6, INHERITED + 5), (7, INHERITED)]).await,
        [all(0), all(6), all(7)]
    );

    cluster.clock.advance_ms(DAY_MS / 2 + 1);
    let oldest = FindOffsetsRequest { shard: SHARD, position: Some(Position { at: Some(At::TrimHorizon(true)) }) };
    let starts = Vec::from_iter(old[..7].iter().map(|expired| FLOOR + expired).chain([INHERITED]));
    let trimmed = async { while client.find_offsets(oldest.clone()).await.unwrap().into_inner().offsets != starts {} };
    tokio::time::timeout(PATIENCE, trimmed).await.expect("the old records expire");
    let found = read(&mut client, &[(0, starts[0] - 1), (1, starts[1]), (6, INHERITED)]).await;
    assert_eq!(found, [None, Some(model.from(1, FLOOR, starts[1])), all(6)]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_shard_with_added_partitions_counts_the_offsets_of_each() {
    let cluster = Cluster::start(1).await;
    // In the order of their hash keys, its partitions are 0, 2, 1 and 3.
    let layout = PartitionLayout { first: 2, count: 4 };
    let offsets = ShardOffsets { inherited: vec![10, 0, 20, 0], ..ShardOffsets::default() };
    cluster.apply(&[ReplicaSpec { topic: Some(TopicShard::new(layout, HashRange::FULL, offsets)), ..spec(1, &[1]) }]);
    let (shard, mut client) = (cluster.leader(1).await, client(&cluster, 1).await);
    let mut batch = BatchBuilder::with_capacity(0);
    for partition in [2, 1, 0, 1] {
        let (key, data) = (layout.range(partition).start(), &i64::from(partition).to_le_bytes());
        let attributes = Attributes::NONE;
        let record =
            RecordRef { partition_key: "k", explicit_hash_key: Some(key), attributes: attributes.view(), data };
        batch.push_ref(record, key).unwrap();
    }
    shard.append(batch.finish().unwrap().bytes().clone(), None, PATIENCE).await.unwrap();
    let expected = [vec![(10, 0)], vec![(20, 1), (21, 1)], vec![(0, 2)], vec![]];
    assert_eq!(read(&mut client, &[(0, 10), (1, 20), (2, 0), (3, 0)]).await, expected.map(Some));
}

#[tokio::test(flavor = "multi_thread")]
async fn many_groups_commit_a_thousand_partitions_with_metadata_and_keep_them_through_a_restart() {
    let mut cluster = Cluster::start(1).await;
    let wide = TopicShard::new(Partitions(1_000).into(), HashRange::FULL, ShardOffsets::default());
    let wide = [ReplicaSpec { topic: Some(wide), ..spec(1, &[1]) }];
    cluster.apply(&wide);
    cluster.leader(1).await;
    let group = |nth: u64| Some(GroupRef { group: format!("{nth:0255}"), generation: 1 });
    // The last offset is Kafka's -2.
    let commits = |nth: u64| {
        let offset = |partition| if partition == 999 { u64::MAX - 1 } else { nth };
        let commit = |partition| OffsetCommit {
            partition,
            offset: offset(partition),
            metadata: format!("{nth:036}"),
            leader_epoch: None,
        };
        Vec::from_iter((0..1_000).map(commit))
    };
    let mut before = client(&cluster, 1).await;
    for nth in 0..40 {
        let request =
            CommitOffsetsRequest { shard: SHARD, group: group(nth), commits: commits(nth), coordinator: None };
        before.commit_offsets(request).await.unwrap();
    }
    drop(before);
    cluster.restart(1).await;
    cluster.apply(&wide);
    cluster.leader(1).await;
    let mut after = client(&cluster, 1).await;
    for nth in [0, 39] {
        let listed = after
            .list_commits(ListCommitsRequest { shard: SHARD, group: group(nth), coordinator: None })
            .await
            .unwrap();
        assert!(listed.into_inner().commits == commits(nth), "group {nth}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replaced_coordinator_can_neither_move_an_offset_back_nor_read_it() {
    let cluster = Cluster::start(1).await;
    let topic = TopicShard::new(Partitions(1).into(), HashRange::FULL, ShardOffsets::default());
    cluster.apply(&[ReplicaSpec { topic: Some(topic), ..spec(1, &[1]) }]);
    cluster.leader(1).await;
    let mut client = client(&cluster, 1).await;
    let group = Some(GroupRef { group: "g".to_owned(), generation: 1 });
    for (has_controller, node, offset, is_accepted) in
        [(true, 1, 8, true), (true, 1, 7, true), (true, 2, 5, false), (false, 1, 9, true), (false, 2, 5, false)]
    {
        cluster.controller.send_replace(has_controller);
        let commits = vec![OffsetCommit { offset, ..OffsetCommit::default() }];
        let request = CommitOffsetsRequest { shard: SHARD, group: group.clone(), commits, coordinator: Some(node) };
        assert_eq!(client.commit_offsets(request).await.is_ok(), is_accepted);
    }
    cluster.controller.send_replace(true);
    let asked_by = |node| ListCommitsRequest { shard: SHARD, group: group.clone(), coordinator: Some(node) };
    assert_eq!(client.list_commits(asked_by(1)).await.unwrap().into_inner().commits[0].offset, 9);
    assert!(client.list_commits(asked_by(2)).await.is_err(), "its catalog may lack the shard with the newest commit");
}
