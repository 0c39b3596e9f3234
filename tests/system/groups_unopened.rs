//! A member that opens record batches itself gets them as they are stored, unless the node has to filter, unpack or
//! divide them.

use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use thalweg_client::{Client, GroupStart, HashKey, NodeId, Record, SequenceNumber, StreamName};
use thalweg_proto::aggregated::{PackedRecord, pack};
use thalweg_proto::v1::group_service_client::GroupServiceClient;
use thalweg_proto::v1::plain_record_service_client::PlainRecordServiceClient;
use thalweg_proto::v1::work_response::What;
use thalweg_proto::v1::{Ack, Batch, Join, PutRecord, PutRequest, WorkRequest, WorkResponse, work_request};
use thalweg_test_cluster::{ClusterOptions, TestCluster, eventually};
use thalweg_types::RecordBatch;
use thalweg_types::compression::is_compressed;
use tokio::sync::mpsc;
use tokio_stream::wrappers::UnboundedReceiverStream;
use tonic::Streaming;

use crate::backlog::read_bytes;

const PATIENCE: Duration = Duration::from_secs(120);
const STREAM: &str = "orders";
const GROUP: &str = "billing";

struct Setting {
    cluster: TestCluster,
    client: Client,
    stream: StreamName,
    url: String,
}

impl Setting {
    async fn new(shards: u32, filter: &str) -> Setting {
        let mut cluster = TestCluster::start(ClusterOptions::new(env!("CARGO_BIN_EXE_test-node"))).await.unwrap();
        let (client, stream): (_, StreamName) = (cluster.client(), STREAM.parse().unwrap());
        cluster.create_stream(&stream, shards).await.unwrap();
        client.groups().create_filtered(&stream, GROUP, GroupStart::TrimHorizon, filter).await.unwrap();
        let url = format!("http://{}", cluster.node(NodeId(1)).public_address());
        Setting { cluster, client, stream, url }
    }

    /// Writes the first batch of a shard, with 1,000 bytes a record. Returns their sequence numbers.
    async fn write(&self, hash_key: u128, count: usize) -> Vec<String> {
        let record = PutRecord {
            partition_key: "k".to_owned(),
            data: vec![7; 1000].into(),
            explicit_hash_key: HashKey(hash_key).to_string(),
            ..PutRecord::default()
        };
        let request = PutRequest {
            stream_name: STREAM.to_owned(),
            records: vec![record; count],
            producer_id: vec![1; 16].into(),
            number: 1,
            timeout_ms: 60_000,
            ..PutRequest::default()
        };
        let mut service = PlainRecordServiceClient::connect(self.url.clone()).await.unwrap();
        let results = service.put(request).await.unwrap().into_inner().results;
        assert!(results.iter().all(|result| result.failure.is_none()), "{results:?}");
        results.into_iter().map(|result| result.sequence_number).collect()
    }

    async fn join(&self, max_unacked_bytes: u64) -> Member {
        Member::join(self.url.clone(), GROUP, max_unacked_bytes).await
    }
}

struct Member {
    requests: mpsc::UnboundedSender<WorkRequest>,
    responses: Streaming<WorkResponse>,
}

impl Member {
    async fn join(url: String, group: &str, max_unacked_bytes: u64) -> Member {
        let (stream_name, group, member) = (STREAM.to_owned(), group.to_owned(), "a".to_owned());
        let join = Join { stream_name, group, member, max_unacked_bytes, opens_batches: true, ..Join::default() };
        let (requests, outgoing) = mpsc::unbounded_channel();
        requests.send(WorkRequest { what: Some(work_request::What::Join(join)) }).unwrap();
        let mut service = GroupServiceClient::connect(url).await.unwrap();
        let responses = service.work(UnboundedReceiverStream::new(outgoing)).await.unwrap().into_inner();
        Member { requests, responses }
    }

    async fn next_message(&mut self) -> Option<What> {
        tokio::time::timeout(PATIENCE, self.responses.message()).await.expect("a message in time").unwrap()?.what
    }

    async fn next_batch(&mut self) -> Batch {
        loop {
            if let What::Batch(batch) = self.next_message().await.expect("the call goes on") {
                return batch;
            }
        }
    }

    fn acknowledge(&self, lease: u64, up_to: &str) {
        let ack = Ack { lease, up_to: up_to.to_owned(), sub_sequence_number: 0 };
        self.requests.send(WorkRequest { what: Some(work_request::What::Ack(ack)) }).unwrap();
    }

    /// Receives and acknowledges so many records, in either form. Returns their sequence numbers.
    async fn handle(&mut self, count: usize) -> Vec<String> {
        let mut numbers = Vec::new();
        while numbers.len() < count {
            let batch = self.next_batch().await;
            numbers.extend(numbers_in(&batch));
            self.acknowledge(batch.lease, numbers.last().unwrap());
        }
        numbers
    }
}

fn numbers_in(batch: &Batch) -> Vec<String> {
    let unopened = batch.unopened.iter().flat_map(|one| {
        let first: SequenceNumber = one.first_sequence_number.parse().unwrap();
        let count = RecordBatch::parse(one.batch.clone()).unwrap().record_count() as u32;
        (0..count).map(move |place| first.later_in_batch(place).to_string())
    });
    batch.records.iter().map(|record| record.sequence_number.clone()).chain(unopened).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_batch_comes_as_it_is_stored_and_its_records_are_acknowledged_one_by_one() {
    let setting = Setting::new(1, "").await;
    let written = setting.write(0, 5).await;
    let mut member = setting.join(0).await;
    let batch = member.next_batch().await;
    assert_eq!((batch.records.len(), batch.unopened.len()), (0, 1));
    assert!(is_compressed(&batch.unopened[0].batch));
    assert_eq!(numbers_in(&batch), written);

    member.acknowledge(batch.lease, &written[1]);
    while !matches!(member.next_message().await.expect("the call goes on"), What::Committed(_)) {}
    drop(member);
    assert_eq!(setting.join(0).await.handle(3).await, written[2..]);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_node_still_filters_and_unpacks() {
    let packed = |key: &str| PackedRecord { partition_key: key.into(), explicit_hash_key: None, data: "x".into() };
    let cases = [
        ("", vec![Record::new("k", pack(&[packed("a")]))]),
        ("_key = 'a'", vec![Record::new("b", "x"), Record::new("a", "x")]),
    ];
    for (filter, records) in cases {
        let setting = Setting::new(1, filter).await;
        setting.client.append(&setting.stream, records).await.unwrap();
        let batch = setting.join(0).await.next_batch().await;
        let keys: Vec<_> = batch.records.iter().map(|record| record.partition_key.as_str()).collect();
        assert_eq!((keys, batch.unopened.len()), (vec!["a"], 0), "{filter}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_batch_that_is_larger_than_the_room_comes_in_parts() {
    let setting = Setting::new(1, "").await;
    let written = setting.write(0, 50).await;
    let mut member = setting.join(10_000).await;
    let first = member.next_batch().await;
    let mut numbers = numbers_in(&first);
    assert!(numbers.len() < 10, "{} records", numbers.len());
    member.acknowledge(first.lease, numbers.last().unwrap());
    numbers.extend(member.handle(written.len() - numbers.len()).await);
    assert_eq!(numbers, written);
}

/// Each batch fits into the common half of the room, but not twice, and not into the share of its shard.
#[tokio::test(flavor = "multi_thread")]
async fn a_batch_that_is_never_acknowledged_does_not_stop_those_of_another_shard() {
    let setting = Setting::new(2, "").await;
    let kept = setting.write(0, 40).await;
    let mut member = setting.join(100_000).await;
    assert_eq!(numbers_in(&member.next_batch().await), kept);
    let written = setting.write(u128::MAX, 40).await;
    assert_eq!(member.handle(written.len()).await, written);
}

#[tokio::test(flavor = "multi_thread")]
async fn only_the_end_of_a_backlog_comes_from_another_node() {
    const RECORD_BYTES: usize = 200_000;
    let Setting { mut cluster, client, stream, .. } = Setting::new(1, "").await;
    for _ in 0..30 {
        client.append(&stream, vec![Record::new("k", vec![7; RECORD_BYTES])]).await.unwrap();
    }
    let (nodes, groups) = (&*cluster.nodes(), AtomicU32::new(0));
    for node in nodes {
        let others = || nodes.iter().filter(|other| other.id() != node.id());
        let read_elsewhere = async || futures::future::join_all(others().map(read_bytes)).await.iter().sum::<usize>();
        // A follower may not have the records yet.
        let is_read_at_home = async || {
            let group = format!("group-{}", groups.fetch_add(1, Ordering::Relaxed));
            client.groups().create_filtered(&stream, &group, GroupStart::TrimHorizon, "").await.unwrap();
            let before = read_elsewhere().await;
            let numbers = Member::join(format!("http://{}", node.public_address()), &group, 0).await.handle(30).await;
            assert!(numbers.is_sorted_by(|earlier, later| earlier < later), "{numbers:?}");
            (read_elsewhere().await - before < 7 * RECORD_BYTES).then_some(())
        };
        eventually("the node begins with its own replica", PATIENCE, is_read_at_home).await.unwrap();
    }
}
