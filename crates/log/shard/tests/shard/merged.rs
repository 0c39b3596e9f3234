//! Merged appends: several producer batches share one log entry, and each is still recognized as a retry.

use bytes::Bytes;
use thalweg_catalog::FeatureLevel;
use thalweg_proto::v1::{self, AppendMergedRequest};
use thalweg_shard::command::MergedBatch;
use thalweg_types::{BatchBuilder, Partition, ProducerId, Record};

use crate::support::*;
use crate::topics::{INHERITED, PARTITIONS, SHARD, client, topic};

/// A partition, which is also its producer, and a sequence. Each such batch has two records.
type Part = (Partition, u64);

fn part((partition, sequence): Part) -> MergedBatch {
    MergedBatch { producer: ProducerId(partition.into()), sequence, record_count: 2, follows: None }
}

fn records(parts: &[Part]) -> Bytes {
    let mut builder = BatchBuilder::with_capacity(0);
    for (partition, sequence) in parts {
        let explicit_hash_key = Some(PARTITIONS.range(*partition).start());
        let record = Record { explicit_hash_key, ..Record::new("k", sequence.to_string()) };
        builder.push(&record).unwrap();
        builder.push(&record).unwrap();
    }
    builder.finish().unwrap().bytes().clone()
}

pub(crate) fn request(parts: &[Part]) -> AppendMergedRequest {
    let message = |batch: MergedBatch| v1::MergedBatch {
        producer_id: batch.producer.0.to_be_bytes().to_vec().into(),
        sequence: batch.sequence,
        record_count: batch.record_count,
        follows: batch.follows,
    };
    let merged = parts.iter().copied().map(part).map(message).collect();
    AppendMergedRequest { shard: SHARD, batch: records(parts), merged }
}

#[tokio::test(flavor = "multi_thread")]
async fn merged_batches_share_one_entry_and_none_is_written_twice() {
    let cluster = Cluster::start(1).await;
    cluster.apply(&[topic(&[1], 0)]);
    let shard = cluster.leader(1).await;
    let mut client = client(&cluster, 1).await;
    let alone = |batch: Part| shard.append(records(&[batch]), Some(part(batch).tag()), PATIENCE);
    alone((3, 10)).await.unwrap();

    let parts = [(3, 20), (3, 30), (5, 10)];
    let answer = client.append_merged(request(&parts)).await.unwrap().into_inner();
    let offsets = Vec::from_iter(answer.partitions.iter().map(|it| (it.partition, it.first_offset)));
    assert_eq!(offsets, [(3, INHERITED + 2), (5, INHERITED)]);

    assert!(client.append_merged(request(&[(5, 10), (6, 10)])).await.is_err());
    let next = alone((6, 10)).await.unwrap();
    assert_eq!((next.duplicate, next.first_offset), (false, Some((6, INHERITED))));

    let mut indexes = Vec::new();
    for batch in parts {
        let retry = alone(batch).await.unwrap();
        assert_eq!((retry.duplicate, retry.record_count), (true, 2));
        indexes.push(retry.first.raft_index());
    }
    indexes.dedup();
    assert_eq!(indexes.len(), 1);
    assert_eq!(all_payloads(&shard).await, ["10", "10", "20", "20", "30", "30", "10", "10", "10", "10"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_pipelined_entry_is_stored_only_after_the_predecessors_of_all_its_batches() {
    let cluster = Cluster::start(1).await;
    cluster.apply(&[topic(&[1], 0)]);
    let shard = cluster.leader(1).await;
    let mut client = client(&cluster, 1).await;
    let mut pipelined = request(&[(3, 20), (5, 30)]);
    pipelined.merged[1].follows = Some(10);
    assert!(client.append_merged(pipelined.clone()).await.is_err());

    client.append_merged(request(&[(5, 10)])).await.unwrap();
    client.append_merged(pipelined).await.unwrap();
    assert_eq!(all_payloads(&shard).await, ["10", "10", "20", "20", "30", "30"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn nothing_is_merged_while_an_earlier_release_may_return() {
    let cluster = Cluster::start(1).await;
    cluster.apply(&[topic(&[1], 0)]);
    cluster.leader(1).await;
    let mut client = client(&cluster, 1).await;
    let parts = [(3, 10), (3, 20)];
    cluster.node(1).host.set_feature_level(FeatureLevel::MANAGED_JOBS);
    assert!(client.append_merged(request(&parts)).await.is_err());

    cluster.node(1).host.set_feature_level(FeatureLevel::OWNERSHIP);
    let answer = client.append_merged(request(&parts)).await.unwrap().into_inner();
    assert_eq!(answer.partitions[0].first_offset, INHERITED);
}
