//! Headers and the producer's time reach every reader that knows them, and the others get the records without them.

use std::path::{Path, PathBuf};
use std::time::Duration;

use thalweg_backup::{Location, Progress, S3Access};
use thalweg_client::plain::{FollowOptions, PutRecord, PutRequest};
use thalweg_client::queues::QueueSettings;
use thalweg_client::{
    Attributes, Client, CreateStream, Edit, EndPosition, GroupRecord, GroupStart, Header, Marks, NodeId, OriginalKey,
    Partitions, QueueRecord, Record, Retries, ShardId, StartPosition, StreamName, StreamPatch, StreamSettings,
    TRACEPARENT, Unhandled, UserRecord,
};
use thalweg_proto::attributes;
use thalweg_proto::convert::to_shard_ref;
use thalweg_proto::v1::backup_service_client::BackupServiceClient;
use thalweg_proto::v1::group_service_client::GroupServiceClient;
use thalweg_proto::v1::plain_record_service_client::PlainRecordServiceClient;
use thalweg_proto::v1::queue_service_client::QueueServiceClient;
use thalweg_proto::v1::record_service_client::RecordServiceClient;
use thalweg_proto::v1::{self, Join, ReadRequest, WorkRequest, position, work_request, work_response};
use thalweg_test_cluster::{ClusterOptions, TestCluster, eventually};
use thalweg_types::{BatchFormat, Clock, OMITTED_HEADERS, RecordBatch, SystemClock};
use tokio_stream::StreamExt;

use crate::tiering::storage::Bucket;

const PATIENCE: Duration = Duration::from_secs(180);
const TRACE: &str = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01";

fn orders() -> StreamName {
    "orders".parse().unwrap()
}

/// One node with the stream `orders`, its client and its address.
async fn start() -> (TestCluster, Client, String) {
    let options = ClusterOptions::new(env!("CARGO_BIN_EXE_test-node")).nodes(1);
    let options = options.set("THALWEG_OUTGOING_HOSTS", "127.0.0.1").set("THALWEG_RETENTION_INTERVAL", "1s");
    let mut cluster = TestCluster::start(options).await.unwrap();
    cluster.create_stream(&orders(), 1).await.unwrap();
    let client = cluster.client().with_request_timeout(PATIENCE);
    let url = format!("http://{}", cluster.node(NodeId(1)).public_address());
    (cluster, client, url)
}

/// The headers of a record that Spring has retried 60 times.
fn retried() -> Attributes {
    let (attempts, stack_trace) =
        (Vec::from_iter((1..=60_u32).map(u32::to_be_bytes)), "\tat Listener\n".repeat(10_000));
    let repeated =
        attempts.iter().flat_map(|nth| ["attempts", "backoff", "original"].map(|name| Header::new(name, nth)));
    let first = [Header::new("type", "order"), Header::new("stacktrace", &stack_trace)];
    Attributes::new(Marks::default(), first.into_iter().chain(repeated)).unwrap()
}

/// Writes a record without attributes, one with headers, a tombstone of Kafka, and a record with large headers.
async fn write(client: &Client) -> Vec<(Record, Attributes)> {
    let headers = [Header::new("tenant", "7"), Header::new("id", b"\xff\0"), Header { name: "id", value: None }];
    let tagged = Attributes::new(Marks { producer_time_ms: Some(1_500), ..Marks::default() }, headers).unwrap();
    let of_kafka = Marks { producer_time_ms: None, key: OriginalKey::Binary(b"\xfe"), is_tombstone: true };
    let records = vec![
        (Record::new("k", "plain"), Attributes::NONE),
        (Record::new("k", "tagged ".repeat(100)), tagged),
        (Record::new("k", ""), Attributes::new(of_kafka, []).unwrap()),
        (Record::new("k", "retried"), retried()),
    ];
    let producer = client.producer(&orders()).build();
    assert!(producer.send_all_with(records.clone()).await.unwrap().await.iter().all(Result::is_ok));
    records
}

fn only_entry(folder: PathBuf) -> PathBuf {
    folder.read_dir().unwrap().next().unwrap().unwrap().path()
}

fn written(records: impl IntoIterator<Item = UserRecord>) -> Vec<(Record, Attributes)> {
    records.into_iter().map(|record| (Record::new(record.partition_key, record.data), record.attributes)).collect()
}

async fn read(client: &Client, stream: &StreamName) -> Vec<UserRecord> {
    let consumer = client.consumer(stream).from(StartPosition::TrimHorizon).until(EndPosition::Now);
    let mut consumer = consumer.start_user_records().await.unwrap();
    let mut records = Vec::new();
    while let Some(batch) = consumer.next().await {
        records.extend(batch.unwrap().records);
    }
    records
}

#[tokio::test(flavor = "multi_thread")]
async fn consumers_workers_queues_and_filters_get_the_headers() {
    let (_cluster, client, _) = start().await;
    let records = write(&client).await;
    assert_eq!(written(read(&client, &orders()).await), records);

    client.groups().create(&orders(), "billing", GroupStart::TrimHorizon).await.unwrap();
    let mut worker = client.consumer(&orders()).group("billing").max_records(2).start();
    let mut handled = Vec::new();
    while handled.len() < records.len() {
        handled.extend(worker.next().await.unwrap().unwrap().into_user_records());
    }
    assert_eq!(written(handled), records);

    client.queues().create("crm", &orders(), QueueSettings::default(), GroupStart::TrimHorizon).await.unwrap();
    let receive =
        async || client.queue("crm").receive(10, Duration::from_secs(1)).await.ok().filter(|it| !it.records.is_empty());
    let received = eventually("the queue hands out the records", PATIENCE, receive).await.unwrap().records;
    let received = received.iter().flat_map(|delivery| QueueRecord::all_of(delivery).unwrap());
    assert_eq!(written(received.map(|it| it.record)), records);

    let filter = "header('tenant') = '7' AND _producer_time < '1971-01-01'".to_owned();
    let options =
        FollowOptions { start: GroupStart::TrimHorizon, end: Some(None), shard: None, filter, whole_records: false };
    let mut follow = client.follow(&orders(), options);
    let mut passed = Vec::new();
    while let Some(more) = follow.next().await.unwrap() {
        passed.extend(more);
    }
    assert_eq!(written(passed), records[1..2]);
}

#[tokio::test(flavor = "multi_thread")]
async fn readers_of_earlier_releases_get_no_extended_batch() {
    let (_cluster, client, url) = start().await;
    let records = write(&client).await;
    let request = ReadRequest {
        shard: Some(to_shard_ref(client.streams().describe(&orders()).await.unwrap().id, ShardId(0))),
        position: Some(v1::Position { at: Some(position::At::TrimHorizon(true)) }),
        accepts_compressed: true,
        ..ReadRequest::default()
    };
    let page = RecordServiceClient::connect(url.clone()).await.unwrap().read(request).await.unwrap().into_inner();
    assert!(page.batches.iter().all(|stored| stored.batch.starts_with(b"TWB1")));
    let read = page.batches.into_iter().flat_map(|stored| RecordBatch::parse(stored.batch).unwrap().records());
    assert_eq!(Vec::from_iter(read), Vec::from_iter(records.into_iter().map(|(record, _)| record)));

    let batch = first_batch_of_worker(&client, url).await;
    assert_eq!((batch.unopened.len(), batch.records[1].headers.len()), (0, 3));
}

/// What a group worker of an earlier release receives first.
async fn first_batch_of_worker(client: &Client, url: String) -> v1::Batch {
    client.groups().create(&orders(), "billing", GroupStart::TrimHorizon).await.unwrap();
    let (stream_name, group, member) = ("orders".to_owned(), "billing".to_owned(), "a".to_owned());
    let join = Join { stream_name, group, member, opens_batches: true, ..Join::default() };
    let requests = tokio_stream::once(WorkRequest { what: Some(work_request::What::Join(join)) });
    let mut service = GroupServiceClient::connect(url).await.unwrap();
    let mut responses = service.work(requests.chain(tokio_stream::pending())).await.unwrap().into_inner();
    loop {
        if let Some(work_response::What::Batch(batch)) = responses.message().await.unwrap().unwrap().what {
            return batch;
        }
    }
}

/// A request as the Rust client of feature level 4 sends it.
async fn level_4_read(client: &Client, at: position::At, max_bytes: u32) -> ReadRequest {
    ReadRequest {
        shard: Some(to_shard_ref(client.streams().describe(&orders()).await.unwrap().id, ShardId(0))),
        position: Some(v1::Position { at: Some(at) }),
        max_bytes,
        accepts_compressed: true,
        accepts_extended: true,
        ..ReadRequest::default()
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn readers_of_feature_level_4_get_a_copy_of_large_headers_within_their_limits() {
    let (_cluster, client, url) = start().await;
    let producer = client.producer(&orders()).build();
    producer.send_with(Record::new("k", "retried"), retried()).await.unwrap().await.unwrap();
    let last = 60_u32.to_be_bytes();
    let kept = ["attempts", "backoff", "original"].map(|name| Header::new(name, &last));
    let headers = [Header::new("type", "order")].into_iter().chain(kept).chain([Header::new(OMITTED_HEADERS, "178")]);
    let copy = Attributes::new(Marks::default(), headers).unwrap();

    let request = level_4_read(&client, position::At::TrimHorizon(true), 1).await;
    let page = RecordServiceClient::connect(url.clone()).await.unwrap().read(request).await.unwrap().into_inner();
    let batch = RecordBatch::parse(page.batches[0].batch.clone()).unwrap();
    assert_eq!(batch.format(), BatchFormat::Extended);
    assert_eq!(batch.records().next_with_attributes(), Some((Record::new("k", "retried"), copy.clone())));

    let batch = first_batch_of_worker(&client, url.clone()).await;
    assert_eq!(attributes::of_work(&batch.records[0]).unwrap(), copy);

    client.queues().create("crm", &orders(), QueueSettings::default(), GroupStart::TrimHorizon).await.unwrap();
    let queues = QueueServiceClient::connect(url).await.unwrap();
    let request = v1::ReceiveRequest { queue: "crm".to_owned(), ..Default::default() };
    let receive = async || queues.clone().receive(request.clone()).await.ok()?.into_inner().records.pop();
    let received = eventually("the queue hands out the record", PATIENCE, receive).await.unwrap();
    assert_eq!(attributes::of_work(&received.records[0]).unwrap(), copy);
}

/// Why a node refuses the first request that `backup create --without-majority` of feature level 4 sends for `orders`.
pub(crate) async fn refusal_without_majority(url: &str) -> Option<String> {
    let name = "orders".to_owned();
    let request =
        v1::GetStreamDefinitionRequest { name, without_majority: true, knows_topics: true, ..Default::default() };
    let mut service = BackupServiceClient::connect(url.to_owned()).await.unwrap();
    service.get_stream_definition(request).await.err().map(|refusal| refusal.message().to_owned())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_program_of_feature_level_4_can_neither_back_up_nor_restore_large_headers() {
    let (_cluster, client, url) = start().await;
    let producer = client.producer(&orders()).build();
    let tagged = Attributes::NONE.with_header(Header::new("tenant", "7")).unwrap();
    producer.send_with(Record::new("k", "tagged"), tagged).await.unwrap().await.unwrap();
    let mut service = RecordServiceClient::connect(url.clone()).await.unwrap();
    let is_accepted = async || refusal_without_majority(&url).await.is_none().then_some(());
    eventually("a backup without a majority is accepted", PATIENCE, is_accepted).await.unwrap();
    let end_for_backup = level_4_read(&client, position::At::Latest(true), 0).await;
    assert!(service.read(end_for_backup.clone()).await.unwrap().into_inner().first_extended_index > 0);

    producer.send_with(Record::new("k", "retried"), retried()).await.unwrap().await.unwrap();
    let refused = service.read(end_for_backup).await.unwrap_err();
    assert!(refused.message().contains("this version of the program cannot back up"), "{refused}");
    let is_refused =
        async || refusal_without_majority(&url).await.filter(|text| text.contains("has records with large"));
    eventually("a backup without a majority is refused", PATIENCE, is_refused).await.unwrap();
    let end_for_consumer = level_4_read(&client, position::At::Latest(true), 1).await;
    let page = service.read(end_for_consumer).await.unwrap().into_inner();
    assert_eq!(page.first_extended_index, 0, "a backup without a majority must not mark its objects as complete");

    let folder = tempfile::tempdir().unwrap();
    let store = Location::Folder(folder.path().to_owned()).create(&S3Access::default()).unwrap();
    thalweg_backup::create(&client, &store, &[], SystemClock.now(), &Progress::default()).await.unwrap();
    let stream = std::fs::read_to_string(only_entry(folder.path().join("streams/orders"))).unwrap();
    assert!(stream.contains(r#""format":5"#), "{stream}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_put_writes_headers_once_and_a_trace_fails_no_record() {
    let (_cluster, client, url) = start().await;
    let limit = client.streams().describe(&orders()).await.unwrap().record_bytes_max as usize;
    let record = |headers, data_bytes| PutRecord {
        partition_key: "k".to_owned(),
        data: vec![7; data_bytes].into(),
        headers: vec![v1::Header { name: "tenant".to_owned(), value: Some("7".into()) }; headers],
        traceparent: TRACE.to_owned(),
        ..PutRecord::default()
    };
    let records =
        vec![PutRecord { producer_time_ms: Some(-1), ..record(1, 1) }, record(1, limit - 1), record(0, limit - 1)];
    let unnumbered =
        PutRequest { stream_name: "orders".to_owned(), records, timeout_ms: 60_000, ..PutRequest::default() };
    let numbered = PutRequest { producer_id: vec![1; 16].into(), number: 1, ..unnumbered.clone() };
    let mut service = PlainRecordServiceClient::connect(url).await.unwrap();
    for request in [unnumbered, numbered.clone(), PutRequest { is_retry: true, ..numbered.clone() }] {
        let response = service.put(request).await.unwrap().into_inner();
        let failures = Vec::from_iter(response.results.iter().map(|result| result.failure.is_some()));
        assert_eq!((response.keeps_headers, failures), (true, vec![false, true, false]));
    }
    let mut other = numbered;
    other.records[0].headers.clear();
    let failure = service.put(other).await.unwrap().into_inner().results.remove(0).failure.unwrap();
    assert!(failure.message.contains("for different records"), "{failure:?}");

    let producer = client.producer(&orders()).traceparent(|| Some(TRACE.to_owned())).build();
    for data_bytes in [1, limit - 1] {
        producer.send(Record::new("k", vec![7; data_bytes])).await.unwrap().await.unwrap();
    }
    let stored = read(&client, &orders()).await;
    assert_eq!(Vec::from_iter(stored.iter().map(UserRecord::traceparent)), [Some(TRACE), None].repeat(3));
    let headers = [Header::new("tenant", "7"), Header::new(TRACEPARENT, TRACE)];
    for record in [&stored[0], &stored[2]] {
        assert_eq!((Vec::from_iter(record.headers()), record.producer_time_ms()), (headers.to_vec(), Some(-1)));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_dead_letter_is_put_back_with_its_headers() {
    let (cluster, client, _) = start().await;
    let records = write(&client).await;
    let (dead, again): (StreamName, StreamName) = ("dead".parse().unwrap(), "again".parse().unwrap());
    let letters = client.dead_letters(&dead);
    letters.create().await.unwrap();
    cluster.create_stream(&again, 1).await.unwrap();
    client.groups().create(&orders(), "billing", GroupStart::TrimHorizon).await.unwrap();
    let all_given_up = async {
        let has_all = async || (read(&client, &dead).await.len() == records.len()).then_some(());
        eventually("all records are given up", PATIENCE, has_all).await.unwrap();
    };
    let worker = client.consumer(&orders()).group("billing").start();
    let refuse = |_: GroupRecord| std::future::ready(Err(Unhandled::Refused("no")));
    worker.run_with(Retries::at_most(0).dead_letters(&dead), 1, all_given_up, refuse).await.unwrap();
    assert_eq!(read(&client, &dead).await[1].attributes, records[1].1);
    letters.put_back(Some(&again)).await.unwrap();
    assert_eq!(written(read(&client, &again).await), records);
}

#[tokio::test(flavor = "multi_thread")]
async fn headers_survive_a_restore_and_tiering() {
    let (first, client, _) = start().await;
    let records = write(&client).await;
    let folder = tempfile::tempdir().unwrap();
    let store = Location::Folder(folder.path().to_owned()).create(&S3Access::default()).unwrap();
    let created = thalweg_backup::create(&client, &store, &[], SystemClock.now(), &Progress::default()).await.unwrap();

    let bucket = Bucket::in_memory().await;
    bucket.give_to(&client, PATIENCE).await;
    let patch = StreamPatch { keep_local_secs: Edit::Set(1), ..StreamPatch::default() };
    client.streams().update(&orders(), &patch).await.unwrap();
    let is_tiered =
        async || client.streams().size(&orders()).await.ok().filter(|size| size.bytes == 0 && size.tiered_bytes > 0);
    eventually("all records have left the disk", PATIENCE, is_tiered).await.unwrap();
    assert_eq!(written(read(&client, &orders()).await), records);
    drop(first);

    let (_second, client, _) = start().await;
    let restored: StreamName = "restored".parse().unwrap();
    crate::backup::restore(&client, &store, &created.backup, &restored).await;
    assert_eq!(written(read(&client, &restored).await), records);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backup_does_not_use_the_objects_of_a_program_that_leaves_headers_out() {
    let (_cluster, client, _) = start().await;
    let folder = tempfile::tempdir().unwrap();
    let store = Location::Folder(folder.path().to_owned()).create(&S3Access::default()).unwrap();
    let back_up = async || thalweg_backup::create(&client, &store, &[], SystemClock.now(), &Progress::default()).await;
    let marked = |shard: &Path| {
        let names = shard.read_dir().unwrap().map(|entry| entry.unwrap().file_name().into_string().unwrap());
        Vec::from_iter(names.filter(|name| name.ends_with("-headers.records")))
    };
    client.producer(&orders()).build().send(Record::new("k", "early")).await.unwrap().await.unwrap();
    back_up().await.unwrap();
    let shard = only_entry(only_entry(only_entry(folder.path().join("records"))));
    assert_eq!(marked(&shard), [""; 0], "earlier releases can restore records without headers");

    let records = write(&client).await;
    back_up().await.unwrap();
    let names = marked(&shard);
    let [name] = &names[..] else { panic!("{names:?}") };
    std::fs::rename(shard.join(name), shard.join(name.replace("-headers", ""))).unwrap();
    let created = back_up().await.unwrap();
    assert_eq!(marked(&shard), names, "that part is written again, and only that");
    let restored: StreamName = "restored".parse().unwrap();
    crate::backup::restore(&client, &store, &created.backup, &restored).await;
    assert_eq!(written(read(&client, &restored).await)[1..], records);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_program_of_an_earlier_release_cannot_back_up_a_topic() {
    let (_cluster, client, url) = start().await;
    let settings = StreamSettings { partitions: Some(Partitions(2)), ..StreamSettings::default() };
    client.streams().create(&"topic".parse().unwrap(), CreateStream { settings, ..Default::default() }).await.unwrap();
    let mut service = BackupServiceClient::connect(url).await.unwrap();
    let request = |name: &str| v1::GetStreamDefinitionRequest { name: name.to_owned(), ..Default::default() };
    service.get_stream_definition(request("orders")).await.unwrap();
    let refused = service.get_stream_definition(request("topic")).await.unwrap_err();
    assert!(refused.message().contains("is a topic, which this client version cannot back up"), "{refused}");
}
