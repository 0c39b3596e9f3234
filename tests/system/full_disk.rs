//! Clients of a node whose disk or stream is full learn the cause, by both APIs, and that nothing was written.

use std::path::Path;
use std::time::Duration;

use thalweg_client::sizes::{SizeLimit, WhenFull};
use thalweg_client::{Edit, Position, ReadOptions, Record, ShardId, StreamName, StreamPatch};
use thalweg_proto::v1::plain_record_service_client::PlainRecordServiceClient;
use thalweg_proto::v1::{PutRecord, PutRequest, error};
use thalweg_test_cluster::{ClusterOptions, TestCluster, eventually};
use thalweg_types::{Clock, SystemClock};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

/// A reserve with which a node treats its disk as full. What deletes records may still use three quarters of it.
fn reserve_beyond_free_space(dir: &Path) -> String {
    let disk = rustix::fs::statvfs(dir).unwrap();
    (disk.f_bavail * disk.f_frsize / 2 * 3).to_string()
}

/// Sends a request of the Kinesis API, and returns the answer with its head.
pub(crate) async fn kinesis(address: &str, operation: &str, body: &str) -> String {
    let mut connection = TcpStream::connect(address).await.unwrap();
    let length = body.len();
    let request = format!(
        "POST / HTTP/1.1\r\nhost: localhost\r\ncontent-type: application/x-amz-json-1.1\r\ncontent-length: {length}\r\n\
         x-amz-target: Kinesis_20131202.{operation}\r\nconnection: close\r\n\r\n{body}"
    );
    connection.write_all(request.as_bytes()).await.unwrap();
    let mut answer = String::new();
    connection.read_to_string(&mut answer).await.unwrap();
    answer
}

#[tokio::test(flavor = "multi_thread")]
async fn a_full_disk_is_named_to_clients_of_both_apis_and_among_the_problems() {
    let mut cluster = TestCluster::start(ClusterOptions::new(env!("CARGO_BIN_EXE_test-node")).nodes(1)).await.unwrap();
    let stream: StreamName = "orders".parse().unwrap();
    cluster.create_stream(&stream, 1).await.unwrap();
    cluster.client().append(&stream, vec![Record::new("k", "before")]).await.unwrap();
    let flood: StreamName = "flood".parse().unwrap();
    cluster.create_stream(&flood, 1).await.unwrap();
    cluster.client().append(&flood, vec![Record::new("k", "too much")]).await.unwrap();
    let node = &mut cluster.nodes()[0];
    node.stop().await.unwrap();
    node.set("THALWEG_RESERVE_BYTES", &reserve_beyond_free_space(&node.data_dir()));
    node.restart().await.unwrap();
    let address = node.public_address();

    let one = r#"{"StreamName":"orders","PartitionKey":"k","Data":"eA=="}"#;
    let answer = kinesis(&address, "PutRecord", one).await;
    assert!(answer.starts_with("HTTP/1.1 503") && answer.contains("ServiceUnavailableException"), "{answer}");
    assert!(answer.contains("was not written") && answer.contains("is full"), "{answer}");
    let several = r#"{"StreamName":"orders","Records":[{"PartitionKey":"k","Data":"eA=="}]}"#;
    let answer = kinesis(&address, "PutRecords", several).await;
    assert!(answer.starts_with("HTTP/1.1 200") && answer.contains(r#""ErrorCode":"InternalFailure""#), "{answer}");
    assert!(answer.contains("was not written") && answer.contains("is full"), "{answer}");

    let mut plain = PlainRecordServiceClient::connect(format!("http://{address}")).await.unwrap();
    let record = PutRecord { partition_key: "k".to_owned(), data: "x".into(), ..PutRecord::default() };
    let request = PutRequest { stream_name: "orders".to_owned(), records: vec![record], ..PutRequest::default() };
    let answer = plain.put(request).await.unwrap().into_inner();
    let failure = answer.results[0].failure.clone().expect("there is no room");
    assert_eq!((failure.reason, failure.perhaps_applied), (error::Reason::DiskFull as i32, false), "{failure:?}");
    assert!(failure.message.contains("disk"), "{failure:?}");

    let client = cluster.client();
    let problems = async || client.cluster().describe().await.ok().map(|described| described.problems().join("\n"));
    let reported = async || problems().await.filter(|problems| problems.contains("node 1: the disk is full"));
    eventually("the cluster reports the full disk", Duration::from_secs(60), reported).await.unwrap();

    let trimmed = cluster.client().streams().trim(&flood, SystemClock.now()).await.unwrap();
    assert!(trimmed.bytes > 0 && (trimmed.size.bytes, trimmed.pending_shards) == (0, 0), "{trimmed:?}");

    // Nothing of it was written, and reads go on.
    let node = &mut cluster.nodes()[0];
    node.stop().await.unwrap();
    node.unset("THALWEG_RESERVE_BYTES");
    node.restart().await.unwrap();
    let client = cluster.client();
    let written = async || client.append(&stream, vec![Record::new("k", "after")]).await.ok();
    eventually("the node has room again", Duration::from_secs(60), written).await.unwrap();
    let page = client.read_page(&stream, ShardId(0), Position::TrimHorizon, ReadOptions::default()).await.unwrap();
    let read: Vec<&[u8]> = page.records.iter().map(|record| &*record.data).collect();
    assert_eq!(read, [&b"before"[..], b"after"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_full_stream_is_named_to_clients_of_both_apis_also_after_a_restart() {
    let mut cluster = TestCluster::start(ClusterOptions::new(env!("CARGO_BIN_EXE_test-node")).nodes(1)).await.unwrap();
    let stream: StreamName = "orders".parse().unwrap();
    cluster.create_stream(&stream, 1).await.unwrap();
    let data: Vec<u8> = (1..400u64).flat_map(|n| n.wrapping_pow(41).to_le_bytes()).collect();
    cluster.client().append(&stream, vec![Record::new("k", data)]).await.unwrap();
    let size_limit = Edit::Set(SizeLimit { bytes: 1024, when_full: WhenFull::Refuse });
    let patch = StreamPatch { size_limit, ..StreamPatch::default() };
    let limited = async || cluster.client().streams().update(&stream, &patch).await.ok();
    eventually("the feature level rises", Duration::from_secs(60), limited).await.unwrap();
    let node = &mut cluster.nodes()[0];
    node.stop().await.unwrap();
    node.restart().await.unwrap();
    let address = node.public_address();

    let one = r#"{"StreamName":"orders","PartitionKey":"k","Data":"eA=="}"#;
    let several = r#"{"StreamName":"orders","Records":[{"PartitionKey":"k","Data":"eA=="}]}"#;
    for answer in [kinesis(&address, "PutRecord", one).await, kinesis(&address, "PutRecords", several).await] {
        assert!(answer.contains("ProvisionedThroughputExceededException"), "{answer}");
        assert!(answer.contains("was not written: stream `orders` is full"), "{answer}");
    }
    let mut plain = PlainRecordServiceClient::connect(format!("http://{address}")).await.unwrap();
    let record = PutRecord { partition_key: "k".to_owned(), data: "x".into(), ..PutRecord::default() };
    let request = PutRequest { stream_name: "orders".to_owned(), records: vec![record], ..PutRequest::default() };
    let failure = plain.put(request).await.unwrap().into_inner().results[0].failure.clone().expect("it is full");
    assert_eq!((failure.reason, failure.perhaps_applied), (error::Reason::LimitExceeded as i32, false), "{failure:?}");
}
