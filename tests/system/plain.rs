//! Plain records: a client that knows neither shards nor batches writes each record once and in order, while nodes die,
//! connections break, and shards split and merge.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use thalweg_client::{CreateStream, ListShards, NodeId, Reason, ShardFilter, ShardId, StreamName, WireError};
use thalweg_proto::v1::plain_record_service_client::PlainRecordServiceClient;
use thalweg_proto::v1::{
    FollowEnd, FollowPosition, FollowRequest, FollowResponse, GroupStart, PutRecord, PutRequest, PutResponse,
    PutResult, error, follow_end, group_start,
};
use thalweg_test_cluster::{ClusterOptions, TestCluster, eventually};
use tokio::sync::{mpsc, watch};
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::Channel;

const PATIENCE: Duration = Duration::from_secs(180);
/// After this time without an answer, a request is sent to another node.
const ANSWER_MAX: Duration = Duration::from_secs(10);
const KEYS: usize = 24;
const LAST: &str = "last";

type Service = PlainRecordServiceClient<Channel>;

async fn cluster_with(shards: u32) -> (TestCluster, StreamName) {
    let cluster = TestCluster::start(ClusterOptions::new(env!("CARGO_BIN_EXE_test-node"))).await.unwrap();
    let stream: StreamName = "orders".parse().unwrap();
    cluster.create_stream(&stream, shards).await.unwrap();
    (cluster, stream)
}

async fn connect(address: &str) -> Option<Service> {
    let endpoint = Channel::from_shared(format!("http://{address}")).unwrap().connect_timeout(ANSWER_MAX);
    Some(PlainRecordServiceClient::new(endpoint.connect().await.ok()?))
}

/// One record with this text for each key.
fn request(producer: u8, number: u64, text: &str) -> PutRequest {
    let record =
        |key| PutRecord { partition_key: format!("key-{key}"), data: text.to_owned().into(), ..Default::default() };
    PutRequest {
        stream_name: "orders".to_owned(),
        records: (0..KEYS).map(record).collect(),
        producer_id: vec![producer; 16].into(),
        number,
        timeout_ms: 60_000,
        ..PutRequest::default()
    }
}

/// The results, if all records are written.
fn written(response: PutResponse) -> Option<Vec<PutResult>> {
    assert_eq!(response.refused, None);
    response.results.iter().all(|result| result.failure.is_none()).then_some(response.results)
}

/// Sends a request to one node after the other until all its records are written.
async fn put(nodes: &[String], mut request: PutRequest) -> Vec<PutResult> {
    for attempt in 0.. {
        request.is_retry |= attempt > 0;
        let address = &nodes[(request.number as usize + attempt) % nodes.len()];
        if let Some(mut service) = connect(address).await
            && let Ok(Ok(response)) = tokio::time::timeout(ANSWER_MAX, service.put(request.clone())).await
            && let Some(results) = written(response.into_inner())
        {
            return results;
        }
        assert!(attempt < 200, "request {} was never written", request.number);
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    unreachable!()
}

/// Writes requests until `stop` is true, and each third one twice. Returns how many.
async fn write(nodes: Vec<String>, mut stop: watch::Receiver<bool>) -> u64 {
    for number in 1.. {
        let is_last = *stop.borrow_and_update();
        let text = if is_last { LAST.to_owned() } else { number.to_string() };
        let request = request(1, number, &text);
        let results = put(&nodes, request.clone()).await;
        if number % 3 == 0 {
            assert_eq!(put(&nodes, PutRequest { is_retry: true, ..request }).await, results, "the same records");
        }
        if is_last {
            return number - 1;
        }
    }
    unreachable!()
}

/// All records by key, up to the last one of each. The call is broken after every few responses.
async fn read(nodes: &[String]) -> BTreeMap<String, Vec<String>> {
    let mut request = FollowRequest { stream_name: "orders".to_owned(), ..FollowRequest::default() };
    let (mut positions, mut read) = (BTreeMap::<u32, FollowPosition>::new(), BTreeMap::<String, Vec<String>>::new());
    for node in nodes.iter().cycle().take(10_000) {
        request.positions = positions.values().copied().collect();
        let mut responses = connect(node).await.unwrap().follow(request.clone()).await.unwrap().into_inner();
        for _ in 0..20 {
            let FollowResponse { records, positions: newest, stream_id, .. } =
                responses.message().await.unwrap().unwrap();
            request.stream_id = stream_id;
            positions.extend(newest.into_iter().map(|position| (position.shard, position)));
            for record in records {
                read.entry(record.partition_key).or_default().push(String::from_utf8(record.data.to_vec()).unwrap());
            }
            if read.len() == KEYS && read.values().all(|texts| texts.last().is_some_and(|text| text == LAST)) {
                return read;
            }
        }
    }
    panic!("the last records are missing: {read:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn each_record_is_written_once_and_in_order_through_failures_splits_and_merges() {
    let (mut cluster, stream) = cluster_with(2).await;
    let (client, nodes, stop) = (cluster.client(), cluster.nodes(), watch::Sender::new(false));
    let nodes: Vec<String> = nodes.iter().map(|node| node.public_address()).collect();
    let writing = tokio::spawn(write(nodes.clone(), stop.subscribe()));
    for round in 0..2 {
        client.streams().split(&stream, ShardId(round * 3 + 1), None).await.unwrap();
        let leader: NodeId = cluster.leader_of(&client, &stream, ShardId(round * 3 + 2)).await.unwrap();
        cluster.node(leader).kill().unwrap();
        tokio::time::sleep(Duration::from_millis(300)).await;
        cluster.node(leader).restart().await.unwrap();
        let which = ListShards { filter: ShardFilter::AtLatest, ..ListShards::default() };
        let mut open = client.streams().list_shards(&stream, which).await.unwrap();
        open.sort_by_key(|shard| shard.range.start());
        client.streams().merge(&stream, open[0].id, open[1].id).await.unwrap();
    }
    stop.send_replace(true);
    let numbers = tokio::time::timeout(PATIENCE, writing).await.unwrap().unwrap();
    println!("{numbers} requests of {KEYS} records");
    for (key, texts) in read(&nodes).await {
        let expected: Vec<String> = (1..=numbers).map(|number| number.to_string()).chain([LAST.to_owned()]).collect();
        assert_eq!(texts, expected, "{key}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_broken_stream_of_requests_continues_at_another_node() {
    let (mut cluster, _) = cluster_with(3).await;
    let nodes: Vec<String> = cluster.nodes().iter().map(|node| node.public_address()).collect();
    let (mut unanswered, mut next, mut results) = (VecDeque::new(), 1, BTreeMap::new());
    for node in nodes.iter().cycle() {
        let (requests, outbound) = mpsc::channel(16);
        for request in &mut unanswered {
            let PutRequest { is_retry, .. } = request;
            *is_retry = true;
            requests.send(request.clone()).await.unwrap();
        }
        let mut service = connect(node).await.unwrap();
        let mut responses = service.put_stream(ReceiverStream::new(outbound)).await.unwrap().into_inner();
        // The connection breaks while up to eight requests are unanswered.
        for _ in 0..30 {
            while unanswered.len() < 8 && next <= 150 {
                let request = request(2, next, &if next == 150 { LAST.to_owned() } else { next.to_string() });
                requests.send(request.clone()).await.unwrap();
                unanswered.push_back(request);
                next += 1;
            }
            if unanswered.is_empty() {
                break;
            }
            let response = responses.message().await.unwrap().unwrap();
            unanswered.retain(|request| request.number != response.number);
            results.insert(response.number, written(response).unwrap());
        }
        if unanswered.is_empty() {
            break;
        }
    }
    assert_eq!(results.len(), 150);
    for (key, texts) in read(&nodes).await {
        let expected: Vec<String> = (1..150).map(|number| number.to_string()).chain([LAST.to_owned()]).collect();
        assert_eq!(texts, expected, "{key}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_plain_client_learns_what_is_wrong_and_what_was_written() {
    let (mut cluster, _) = cluster_with(1).await;
    let address = cluster.node(NodeId(1)).public_address();
    let mut service = connect(&address).await.unwrap();
    let record = |key: &str, bytes| PutRecord {
        partition_key: key.to_owned(),
        data: vec![7; bytes].into(),
        ..Default::default()
    };
    let records = vec![record("a", 1), record("", 1), record("b", 1024 * 1024), record("c", 1)];
    // Without a producer id, nothing tells a retry from another request.
    let request = PutRequest { stream_name: "orders".to_owned(), records, ..PutRequest::default() };
    let results = service.put(request.clone()).await.unwrap().into_inner().results;
    let failures: Vec<_> = results.iter().map(|result| result.failure.clone()).collect();
    assert!(failures[0].is_none() && failures[3].is_none(), "{failures:?}");
    for (failure, says) in [(&failures[1], "partition key is empty"), (&failures[2], "the stream's maximum of 1048576")]
    {
        let failure = failure.as_ref().unwrap();
        assert!(failure.message.contains(says) && !failure.perhaps_applied, "{failure:?}");
        assert_eq!(failure.reason(), error::Reason::InvalidArgument);
    }

    let unknown = PutRequest { stream_name: "nothing".to_owned(), ..request.clone() };
    let refused = WireError::from_status(&service.put(unknown).await.unwrap_err());
    assert_eq!((refused.reason, refused.perhaps_applied()), (Reason::StreamNotFound, false), "{refused}");

    // A number that is used for other records is a fault of the client, and not a retry.
    let used = PutRequest { records: vec![record("a", 1)], ..self::request(3, 1, "x") };
    let place = written(service.put(used.clone()).await.unwrap().into_inner());
    assert!(place.is_some());
    assert_eq!(written(service.put(used.clone()).await.unwrap().into_inner()), place, "a repetition");
    // A process that was forked goes on with the numbers of its parent.
    for records in [vec![record("a", 1), record("b", 1)], vec![record("a", 2)], vec![record("b", 1)]] {
        let results = service.put(PutRequest { records, ..used.clone() }).await.unwrap().into_inner().results;
        let failure = results[0].failure.as_ref().unwrap();
        assert!(failure.message.contains("increase it with each request") && !failure.perhaps_applied, "{failure:?}");
    }

    let latest = GroupStart { at: Some(group_start::At::Latest(true)) };
    let follow =
        FollowRequest { stream_name: "orders".to_owned(), start: Some(latest), shard: Some(0), ..Default::default() };
    let mut responses = service.follow(follow.clone()).await.unwrap().into_inner();
    assert_eq!(responses.message().await.unwrap().unwrap().records.len(), 0);
    service.put(self::request(3, 2, "new")).await.unwrap();
    let next = async || responses.message().await.unwrap().unwrap().records.first().map(|record| record.data.clone());
    assert_eq!(eventually("a record", PATIENCE, next).await.unwrap(), "new");
    let missing = service.follow(FollowRequest { shard: Some(9), ..follow }).await.unwrap_err();
    assert_eq!(WireError::from_status(&missing).reason, Reason::ShardNotFound);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_request_of_the_advised_size_is_written_once_also_if_it_is_repeated_at_another_node() {
    let (mut cluster, _) = cluster_with(8).await;
    let nodes = [1, 2].map(|id| cluster.node(NodeId(id)).public_address());
    let (mut service, mut number) = (connect(&nodes[0]).await.unwrap(), 0);
    // A new cluster takes a moment to find out what all its nodes know.
    let advice = async || {
        number += 1;
        service.put(request(1, number, "small")).await.ok()?.into_inner().advised
    };
    let advised = eventually("a response with advice", PATIENCE, advice).await.unwrap();
    assert_eq!(advised.records, 4_000);

    let small = request(2, 1, "large");
    let records = small.records.iter().cycle().take(advised.records as usize).cloned().collect();
    let large = PutRequest { records, ..small };
    let results = put(&nodes[..1], large.clone()).await;
    assert_eq!(results.len(), 4_000);
    assert_eq!(put(&nodes[1..], PutRequest { is_retry: true, ..large }).await, results);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_call_gets_advice_only_while_it_is_fast() {
    let (mut cluster, _) = cluster_with(8).await;
    let mut service = connect(&cluster.node(NodeId(1)).public_address()).await.unwrap();
    let (requests, outbound) = mpsc::channel(8);
    let mut responses = service.put_stream(ReceiverStream::new(outbound)).await.unwrap().into_inner();
    let mut number = 0;
    let mut is_advised = async |count, bytes| {
        for _ in 0..count {
            number += 1;
            requests.send(request(1, number, &"x".repeat(bytes))).await.unwrap();
        }
        let mut found = false;
        for _ in 0..count {
            found |= responses.message().await.unwrap().unwrap().advised.is_some();
        }
        found
    };
    let burst = async || is_advised(8, 40_000).await.then_some(());
    eventually("advice after a burst", PATIENCE, burst).await.unwrap();
    tokio::time::sleep(Duration::from_secs(2)).await;
    assert!(!is_advised(1, 1).await);
}

/// Otherwise its clients would wait as long as it does, although another node can serve them.
#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_is_cut_off_sends_its_clients_away() {
    let (mut cluster, _) = cluster_with(1).await;
    let mut service = connect(&cluster.node(NodeId(1)).public_address()).await.unwrap();
    let (requests, outbound) = mpsc::channel(1);
    let mut responses = service.put_stream(ReceiverStream::new(outbound)).await.unwrap().into_inner();
    requests.send(request(4, 1, LAST)).await.unwrap();
    assert!(written(responses.message().await.unwrap().unwrap()).is_some());

    // As for the first node, it makes no difference whether the others are dead or only out of reach.
    for other in [2, 3] {
        cluster.node(NodeId(other)).kill().unwrap();
    }
    let ended = tokio::time::timeout(PATIENCE, responses.message()).await.unwrap().unwrap_err();
    let error = WireError::from_status(&ended);
    assert_eq!(error.reason, Reason::Unavailable);
    assert!(error.message.contains("cut off"), "{error}");
}

/// The stream may have been created while the node was away, and "not found" would stop a producer for good.
#[tokio::test(flavor = "multi_thread")]
async fn only_a_node_that_follows_the_controller_says_that_a_stream_is_missing() {
    let (mut cluster, _) = cluster_with(1).await;
    let service = connect(&cluster.node(NodeId(1)).public_address()).await.unwrap();
    let fails_with = async |reason: Reason| {
        let request = PutRequest { stream_name: "newer".to_owned(), ..request(4, 1, LAST) };
        let error = WireError::from_status(&service.clone().put(request).await.unwrap_err());
        (error.reason == reason && error.message.contains("`newer` does not exist")).then_some(())
    };
    eventually("the error is final", PATIENCE, async || fails_with(Reason::StreamNotFound).await).await.unwrap();
    for other in [2, 3] {
        cluster.node(NodeId(other)).kill().unwrap();
    }
    eventually("the error is temporary", PATIENCE, async || fails_with(Reason::Unavailable).await).await.unwrap();
}

/// The records of a call that has an end. It continues at another node after each response.
async fn read_to_end(nodes: &[String], mut request: FollowRequest) -> Vec<String> {
    let (mut positions, mut texts) = (BTreeMap::<u32, FollowPosition>::new(), Vec::new());
    for node in nodes.iter().cycle().take(1_000) {
        request.positions = positions.values().copied().collect();
        let mut responses = connect(node).await.unwrap().follow(request.clone()).await.unwrap().into_inner();
        let begun = responses.message().await.unwrap().unwrap();
        if request.stream_id == 0 {
            request.stream_id = begun.stream_id;
            request.end = Some(FollowEnd { positions: begun.ends, at: None });
        }
        positions.extend(begun.positions.into_iter().map(|position| (position.shard, position)));
        let Some(next) = responses.message().await.unwrap() else { return texts };
        positions.extend(next.positions.into_iter().map(|position| (position.shard, position)));
        texts.extend(next.records.into_iter().map(|record| String::from_utf8(record.data.to_vec()).unwrap()));
    }
    panic!("the call never ended: {texts:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_last_records_and_those_of_a_time_are_read_without_a_consumer_group() {
    let (mut cluster, stream) = cluster_with(2).await;
    let (client, nodes) = (cluster.client(), cluster.nodes());
    let nodes: Vec<String> = nodes.iter().map(|node| node.public_address()).collect();
    put(&nodes, request(5, 1, "1")).await;
    client.streams().split(&stream, ShardId(0), None).await.unwrap();
    tokio::time::sleep(Duration::from_millis(5)).await;
    let written = put(&nodes, request(5, 2, "2")).await;
    let second = written.iter().map(|result| arrived(&nodes, result)).next().unwrap().await;
    tokio::time::sleep(Duration::from_millis(5)).await;
    put(&nodes, request(5, 3, "3")).await;

    let all = FollowRequest { stream_name: "orders".to_owned(), ..FollowRequest::default() };
    let until = |at| Some(FollowEnd { at: Some(at), positions: Vec::new() });
    let now = FollowRequest { end: until(follow_end::At::Now(true)), ..all.clone() };
    assert_eq!(read_to_end(&nodes, now.clone()).await.len(), 3 * KEYS);
    let mut last = read_to_end(&nodes, FollowRequest { last: KEYS as u32 + 5, ..now.clone() }).await;
    last.sort();
    assert_eq!(last, [vec!["2"; 5], vec!["3"; KEYS]].concat());
    let before = FollowRequest { end: until(follow_end::At::AtTimestampMs(second)), ..all.clone() };
    assert_eq!(read_to_end(&nodes, before).await, vec!["1"; KEYS]);

    let mut service = connect(&nodes[0]).await.unwrap();
    let future = FollowRequest { end: until(follow_end::At::AtTimestampMs(u64::MAX)), ..all.clone() };
    let too_many = FollowRequest { last: 100_001, ..all };
    for (request, says) in [(future, "in the future"), (too_many, "exceeds the maximum of 100000")] {
        let refused = WireError::from_status(&service.follow(request).await.unwrap_err());
        assert!(refused.reason == Reason::InvalidArgument && refused.message.contains(says), "{refused}");
    }
}

/// The earliest time at which a record of the same request may have arrived.
async fn arrived(nodes: &[String], written: &PutResult) -> u64 {
    let all = FollowRequest { stream_name: "orders".to_owned(), ..FollowRequest::default() };
    let mut responses = connect(&nodes[0]).await.unwrap().follow(all).await.unwrap().into_inner();
    let (mut times, mut found) = (Vec::new(), false);
    while !found || times.len() < KEYS {
        let response = responses.message().await.unwrap().unwrap();
        found |= response.records.iter().any(|record| record.sequence_number == written.sequence_number);
        times.extend(response.records.iter().filter(|record| record.data == "2").map(|record| record.arrived_ms));
    }
    times.into_iter().min().unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn only_a_client_that_asks_receives_partial_responses_and_its_reduced_retry_is_written_once() {
    let mut cluster = TestCluster::start(ClusterOptions::new(env!("CARGO_BIN_EXE_test-node"))).await.unwrap();
    let client = cluster.client();
    let stream: StreamName = "orders".parse().unwrap();
    let unreplicated = CreateStream { replication: Some(1), shard_count: Some(3), ..CreateStream::default() };
    client.streams().create(&stream, unreplicated).await.unwrap();
    let lost = cluster.leader_of(&client, &stream, ShardId(0)).await.unwrap();
    let mut nodes: Vec<String> = cluster.nodes().iter().map(|node| node.public_address()).collect();
    nodes.retain(|address| *address != cluster.node(lost).public_address());
    put(&nodes, request(1, 1, "first")).await;
    cluster.node(lost).kill().unwrap();

    let mut last = request(1, 2, LAST);
    let mut service = connect(&nodes[0]).await.unwrap();
    let mut call = tonic::Request::new(tokio_stream::once(last.clone()));
    call.metadata_mut().insert("thalweg-partial-responses", 1.into());
    let mut responses = service.put_stream(call).await.unwrap().into_inner();
    let partial = responses.message().await.unwrap().unwrap();
    assert_eq!(partial.stalled[0].first[..], [0; 16]);

    let as_released = tokio_stream::once(PutRequest { is_retry: true, timeout_ms: 500, ..last.clone() });
    let whole = service.put_stream(as_released).await.unwrap().into_inner().message().await.unwrap().unwrap();
    assert!(whole.stalled.is_empty() && !whole.results.contains(&PutResult::default()));

    let mut results = partial.results.iter();
    last.records.retain(|_| results.next() == Some(&PutResult::default()));
    cluster.node(lost).restart().await.unwrap();
    let retried = put(&nodes, PutRequest { is_retry: true, ..last }).await;
    assert_eq!(responses.message().await.unwrap().unwrap().results.len(), retried.len());
    for (key, texts) in read(&nodes).await {
        assert_eq!(texts, ["first", LAST], "{key}");
    }
}
