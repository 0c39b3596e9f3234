//! Compaction rounds with real processes: they survive their leader, absorb ancestors, and wait for native readers.

use std::collections::BTreeMap;
use std::ops::Range;

use thalweg_client::{CreateStream, GroupStart, NodeId, Partitions, Record, ShardId, StreamPatch, StreamSettings};
use thalweg_proto::v1;
use thalweg_test_cluster::{CLOCK_AHEAD_HOURS, ClusterOptions, TestCluster, eventually};
use thalweg_types::limits::RETENTION_HOURS_UNLIMITED;
use thalweg_types::{Attributes, Marks, Partition, TopicBatch, UnixMillis};

use super::{ALL, PARTITIONS, PATIENCE, Site, orders};

/// The key of the record at each offset.
type Keys = BTreeMap<u64, u64>;

async fn compacted_site(nodes: u64, memory: &str) -> Site {
    let options = ClusterOptions::new(env!("CARGO_BIN_EXE_test-node"))
        .nodes(nodes)
        .set("THALWEG_COMPACTION_WINDOW", "1s")
        .set("THALWEG_COMPACTION_MEMORY_BYTES", memory);
    let cluster = TestCluster::start(options).await.unwrap();
    let site = Site { client: cluster.client().with_request_timeout(PATIENCE), cluster };
    let mut settings = StreamSettings { partitions: Some(PARTITIONS), ..StreamSettings::default() };
    let values = [("cleanup.policy", "compact"), ("max.compaction.lag.ms", "1"), ("delete.retention.ms", "100")];
    settings.kafka.values.extend(values.map(|(name, value)| (name.to_owned(), value.to_owned())));
    let retention_hours = Some(RETENTION_HOURS_UNLIMITED);
    let topic = CreateStream { shard_count: Some(1), retention_hours, settings, ..CreateStream::default() };
    site.client.streams().create(&orders(), topic).await.unwrap();
    site
}

/// Writes the same keys into each partition. A value of no bytes is a tombstone.
async fn put(site: &Site, keys: Range<u64>, value_bytes: usize) {
    let attributes = Attributes::new(Marks { is_tombstone: value_bytes == 0, ..Marks::default() }, []).unwrap();
    let record = |key: u64, partition| {
        let explicit_hash_key = Some(PARTITIONS.range(partition).start());
        (Record { explicit_hash_key, ..Record::new(key.to_string(), vec![7_u8; value_bytes]) }, attributes.clone())
    };
    let records = keys.flat_map(|key| ALL.map(move |partition| record(key, partition)));
    site.client.append_with(&orders(), records.collect()).await.unwrap();
}

/// What the open shard of a partition serves from offset 0; `None` if that offset has expired or is only in an ancestor.
async fn keys_of(site: &Site, partition: Partition) -> Option<Keys> {
    let shard = site.shards_of(partition).await.pop();
    let mut read = v1::PartitionRead { partition: partition.into(), offset: 0, index: 0, max_bytes: 1 << 20 };
    let mut keys = Keys::new();
    loop {
        let request = v1::ReadPartitionsRequest {
            shard,
            partitions: vec![read],
            max_bytes: 1 << 20,
            wait_ms: 0,
            follower_index: None,
        };
        let page = site.client.partitions(&orders(), PATIENCE).read(request).await.unwrap();
        let progress = Some(page.partitions[0]).filter(|progress| !progress.is_expired)?;
        for batch in page.batches {
            let batch = TopicBatch::parse(batch, UnixMillis(0)).unwrap();
            for stored in batch.records().filter(|stored| stored.partition == partition) {
                keys.insert(stored.offset, stored.record.partition_key.parse().unwrap());
            }
        }
        if progress.offset >= progress.end {
            return Some(keys);
        }
        read = v1::PartitionRead { offset: progress.offset, index: progress.index, ..read };
    }
}

async fn ends_with(site: &Site, expected: Keys) {
    for partition in ALL {
        let is_compacted = async || keys_of(site, partition).await.filter(|keys| keys.len() <= expected.len());
        assert_eq!(eventually("the partition is compacted", PATIENCE, is_compacted).await.unwrap(), expected);
    }
}

async fn loses_ancestors(site: &Site) {
    for partition in ALL {
        let is_alone = async || (site.shards_of(partition).await.len() == 1).then_some(());
        eventually("the ancestors are deleted", PATIENCE, is_alone).await.unwrap();
    }
}

/// Waits until a counter of a node has reached a value.
async fn reaches(site: &mut Site, node: NodeId, counter: &str, least: u64) {
    let node = &*site.cluster.node(node);
    let name = format!("thalweg_compaction_{counter}_total ");
    let has_reached = async || {
        let metrics = node.metrics().await.ok()?;
        let value = metrics.lines().find_map(|line| line.strip_prefix(&name))?;
        (value.parse::<u64>().unwrap() >= least).then_some(())
    };
    eventually(&name, PATIENCE, has_reached).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn the_next_leader_completes_a_round_of_many_passes() {
    let mut site = compacted_site(3, "16KiB").await;
    let leader = site.cluster.leader_of(&site.client, &orders(), ShardId(0)).await.unwrap();
    put(&site, 0..3_000, 300).await;
    put(&site, 1_000..2_000, 300).await;
    reaches(&mut site, leader, "written_bytes", 1).await;
    site.cluster.node(leader).kill().unwrap();
    let unchanged = (0..1_000).chain(2_000..3_000).map(|key| (key, key));
    ends_with(&site, unchanged.chain((3_000..4_000).zip(1_000..2_000)).collect()).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn idle_children_take_over_the_records_and_commits_of_a_chain_of_ancestors() {
    let site = compacted_site(1, "1MiB").await;
    put(&site, 0..4, 10).await;
    site.commit([0, 1, 3, 4]).await;
    put(&site, 3..4, 10).await;
    ends_with(&site, [(0, 0), (1, 1), (2, 2), (4, 3)].into()).await;
    site.split(0).await;
    put(&site, 1..2, 0).await;
    site.client.streams().merge(&orders(), ShardId(1), ShardId(2)).await.unwrap();
    put(&site, 2..3, 10).await;
    site.client.streams().set_partitions(&orders(), Partitions(6)).await.unwrap();
    loses_ancestors(&site).await;
    ends_with(&site, [(0, 0), (4, 3), (6, 2)].into()).await;
    site.has_commits([0, 1, 3, 4]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_native_reader_holds_its_unhandled_records_and_their_shard() {
    let mut site = compacted_site(1, "1MiB").await;
    site.client.groups().create(&orders(), "audit", GroupStart::Latest).await.unwrap();
    put(&site, 0..1, 10).await;
    site.split(0).await;
    put(&site, 0..1, 10).await;
    put(&site, 0..1, 10).await;
    reaches(&mut site, NodeId(1), "rounds", 2).await;
    // Nothing may happen for several windows.
    tokio::time::sleep(std::time::Duration::from_secs(3)).await;
    assert_eq!(keys_of(&site, 0).await, Some([(0, 0), (1, 0), (2, 0)].into()));
    assert_eq!(site.shards_of(0).await.len(), 2);
    site.client.groups().delete(&orders(), "audit").await.unwrap();
    loses_ancestors(&site).await;
    ends_with(&site, [(2, 0)].into()).await;
}

async fn restart(site: &mut Site, hours_ahead: &str, window: &str) {
    let node = site.cluster.node(NodeId(1));
    node.kill().unwrap();
    node.set(CLOCK_AHEAD_HOURS, hours_ahead);
    node.set("THALWEG_COMPACTION_WINDOW", window);
    node.restart().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn an_idle_base_expires_if_the_policy_also_deletes() {
    let mut site = compacted_site(1, "1MiB").await;
    let mut patch = StreamPatch::default();
    patch.kafka.set.values.insert("cleanup.policy".to_owned(), "compact,delete".to_owned());
    site.client.streams().update(&orders(), &patch).await.unwrap();
    site.client.streams().set_retention(&orders(), 24).await.unwrap();
    put(&site, 0..2, 10).await;
    put(&site, 0..1, 10).await;
    ends_with(&site, [(1, 1), (2, 0)].into()).await;
    restart(&mut site, "25", "1s").await;
    reaches(&mut site, NodeId(1), "removed_records", 8).await;
    assert_eq!(keys_of(&site, 0).await, None);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_reports_a_shard_that_it_cannot_compact_until_the_topic_is_deleted() {
    let mut site = compacted_site(1, "1MiB").await;
    restart(&mut site, "48", "1h").await;
    put(&site, 0..1, 10).await;
    restart(&mut site, "0", "1s").await;
    let is_reported = async || {
        let nodes = site.client.cluster().describe().await.unwrap().nodes;
        nodes[0].problems.iter().any(|problem| problem.contains("topic `orders` is failing: the shard's records"))
    };
    eventually("the problem is reported", PATIENCE, async || is_reported().await.then_some(())).await.unwrap();
    site.client.streams().delete(&orders()).await.unwrap();
    eventually("the problem ends", PATIENCE, async || (!is_reported().await).then_some(())).await.unwrap();
}
