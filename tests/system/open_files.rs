//! Connections never take the files that a node's log and store need.

use std::time::Duration;

use thalweg_client::{Record, StreamName};
use thalweg_proto::v1::plain_record_service_client::PlainRecordServiceClient;
use thalweg_proto::v1::{PutRecord, PutRequest};
use thalweg_test_cluster::{ClusterOptions, TestCluster, eventually};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;

/// More than a node with so few files can serve.
const CONNECTIONS: usize = 400;
const OPEN_FILES_MAX: u64 = 384;
const RECORD_BYTES: usize = 1_000_000;

/// The limit of open files of a process, as its system enforces it.
fn open_files_limit(process: u32) -> u64 {
    let limits = std::fs::read_to_string(format!("/proc/{process}/limits")).unwrap();
    let soft = limits.lines().find_map(|line| line.strip_prefix("Max open files")?.split_whitespace().next());
    soft.unwrap().parse().unwrap()
}

/// How clients and callers of the admin port begin.
const REQUEST: &str = "GET / HTTP/1.1\r\nhost: localhost\r\n";
/// How other nodes begin.
const GRPC: &str = "PRI * HTTP/2.0\r\n";

/// Opens connections that begin like this and send nothing more. Returns them, and how many the node has closed.
async fn connect_idly(address: &str, beginning: &str, connections: usize) -> (Vec<TcpStream>, usize) {
    let mut open = Vec::new();
    for _ in 0..connections {
        open.extend(TcpStream::connect(address).await);
    }
    for connection in &mut open {
        // Fails if the node has closed the connection.
        let _ = connection.write_all(beginning.as_bytes()).await.is_ok();
    }
    let mut closed = 0;
    for connection in &mut open {
        let ended = timeout(Duration::from_millis(2), connection.read(&mut [0])).await;
        // The peer port sends its settings at once.
        closed += usize::from(matches!(ended, Ok(Ok(0) | Err(_))));
    }
    (open, closed)
}

#[tokio::test(flavor = "multi_thread")]
async fn idle_connections_do_not_stop_a_node_that_may_open_few_files() {
    let options = ClusterOptions::new(env!("CARGO_BIN_EXE_test-node")).nodes(1);
    let (open_files_max, open_files_at_start) = (Some(OPEN_FILES_MAX), Some(OPEN_FILES_MAX / 2));
    let options = ClusterOptions { open_files_max, open_files_at_start, ..options };
    let mut cluster = TestCluster::start(options).await.unwrap();
    let process = cluster.nodes()[0].process_id().unwrap();
    assert_eq!(open_files_limit(process), OPEN_FILES_MAX, "the node raises its limit as far as it may");
    let stream: StreamName = "orders".parse().unwrap();
    cluster.create_stream(&stream, 1).await.unwrap();
    let client = cluster.client();
    client.append(&stream, vec![Record::new("k", "first")]).await.unwrap();

    let node = &mut cluster.nodes()[0];
    let (clients, refused_clients) = connect_idly(&node.public_address(), REQUEST, CONNECTIONS).await;
    let (strangers, _) = connect_idly(&node.admin_address(), REQUEST, CONNECTIONS).await;
    let (peers, refused_peers) = connect_idly(&node.peer_address(), GRPC, CONNECTIONS).await;
    assert!(refused_peers < peers.len(), "callers of the admin port leave none for other nodes");
    drop(strangers);
    assert!(refused_clients > CONNECTIONS / 4, "{refused_clients} of {} are closed", clients.len());
    assert!(refused_peers > CONNECTIONS / 4, "{refused_peers} of {} are closed", peers.len());
    // The log needs a file for each segment, and the record store some for moved records.
    for serial in 0..160_u8 {
        let record = Record::new("k", vec![serial; RECORD_BYTES]);
        client.append(&stream, vec![record]).await.unwrap();
    }
    let node = &mut cluster.nodes()[0];
    node.ready().await.unwrap();
    assert!(node.metrics().await.unwrap().contains("thalweg_connections_refused_total"));
    assert!(node.log().contains("LimitNOFILE"), "the log names the remedy");

    drop((clients, peers));
    let another = cluster.client();
    let served = async || another.append(&stream, vec![Record::new("k", "last")]).await.ok();
    eventually("a new client is served", Duration::from_secs(30), served).await.unwrap();
}

const FILES_OF_A_NODE: u64 = 1_024;
/// More than the half that clients may use, and less than the five eighths for calls of other nodes.
const FILES_IN_USE: usize = 560;
/// More than a node needs to find the leaders of all shards.
const PUT_TIMEOUT_MS: u32 = 60_000;

#[tokio::test(flavor = "multi_thread")]
async fn a_node_without_files_for_clients_still_takes_the_records_that_arrive_at_others() {
    let options = ClusterOptions::new(env!("CARGO_BIN_EXE_test-node"));
    let mut cluster =
        TestCluster::start(ClusterOptions { open_files_max: Some(FILES_OF_A_NODE), ..options }).await.unwrap();
    cluster.create_stream(&"orders".parse().unwrap(), 6).await.unwrap();
    let (full, other) = (cluster.nodes()[0].public_address(), cluster.nodes()[1].public_address());
    // The node would close idle clients to admit new ones, but it closes no connection of the peer port.
    let node = &cluster.nodes()[0];
    let files = std::fs::read_dir(format!("/proc/{}/fd", node.process_id().unwrap())).unwrap().count();
    let (idle, _) = connect_idly(&node.peer_address(), GRPC, FILES_IN_USE - files).await;
    // Node 2 passes them on to the leaders, and has not called node 1 before.
    let mut node = PlainRecordServiceClient::connect(format!("http://{other}")).await.unwrap();
    let record = |key| PutRecord { partition_key: format!("key-{key}"), data: "text".into(), ..PutRecord::default() };
    let (stream_name, records) = ("orders".to_owned(), (0..40).map(record).collect());
    let request = PutRequest { stream_name, records, timeout_ms: PUT_TIMEOUT_MS, ..PutRequest::default() };
    let answer = node.put(request).await.unwrap().into_inner();
    let failures: Vec<_> = answer.results.iter().filter_map(|result| result.failure.as_ref()).collect();
    assert!(answer.refused.is_none() && failures.is_empty(), "{failures:?}");
    assert_eq!(answer.results.len(), 40);
    // A caller that names itself a node, but lacks the key of nodes, is a client.
    let mut claiming = PlainRecordServiceClient::with_interceptor(
        tonic::transport::Channel::from_shared(format!("http://{full}")).unwrap().connect_lazy(),
        |mut call: tonic::Request<()>| {
            let claim = "THALWEG-HMAC-SHA256 @node:1:n:00";
            call.metadata_mut().insert("authorization", claim.parse().expect("plain text"));
            Ok(call)
        },
    );
    let refusal = claiming.put(PutRequest::default()).await.unwrap_err();
    assert_eq!(refusal.code(), tonic::Code::Unavailable, "{refusal}");
    drop(idle);
}
