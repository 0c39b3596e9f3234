//! What an operator finds out about a request: its line in the log, its caller in the event log, its metrics.

use std::io::Write;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use serde_json::json;
use thalweg_client::{Client, ListEvents, Options};
use thalweg_server::dev::{DevCluster, DevOptions};
use thalweg_server::{Config, Listeners, Node, ShardMetrics};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpSocket;
use tracing_subscriber::EnvFilter;

/// An address of this machine that no node has, so that it names the caller.
const CALLER: &str = "127.0.0.2";

/// What the port answers, as text.
async fn answer(address: &str, head: &str, body: &[u8]) -> String {
    let socket = TcpSocket::new_v4().unwrap();
    socket.bind(format!("{CALLER}:0").parse().unwrap()).unwrap();
    let mut socket = socket.connect(address.parse().unwrap()).await.unwrap();
    let head = format!("{head}\r\nhost: localhost\r\ncontent-length: {}\r\nconnection: close\r\n\r\n", body.len());
    socket.write_all(&[head.as_bytes(), body].concat()).await.unwrap();
    let mut answer = Vec::new();
    tokio::time::timeout(Duration::from_secs(30), socket.read_to_end(&mut answer)).await.unwrap().unwrap();
    String::from_utf8_lossy(&answer).into_owned()
}

async fn kinesis(address: &str, operation: &str, body: &str) -> String {
    let head = format!(
        "POST / HTTP/1.1\r\ncontent-type: application/x-amz-json-1.1\r\nx-amz-target: Kinesis_20131202.{operation}"
    );
    answer(address, &head, body.as_bytes()).await
}

async fn done(address: &str, operation: &str, body: &str) {
    let answered = kinesis(address, operation, body).await;
    assert!(answered.starts_with("HTTP/1.1 200"), "{operation} {body}: {answered}");
}

#[derive(Clone, Default)]
struct Written(Arc<Mutex<Vec<u8>>>);

impl Write for Written {
    fn write(&mut self, bytes: &[u8]) -> std::io::Result<usize> {
        Write::write(&mut *self.0.lock().unwrap(), bytes)
    }

    fn flush(&mut self) -> std::io::Result<()> {
        Ok(())
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_log_names_failed_calls_and_what_a_policy_has_in_vain_and_events_name_their_callers() {
    let written = Written::default();
    let to = written.clone();
    let lines = tracing_subscriber::fmt().with_ansi(false).with_writer(move || to.clone());
    lines
        .with_env_filter(EnvFilter::new("error,thalweg::request=debug,thalweg::audit=info,thalweg_aws_api=warn"))
        .try_init()
        .unwrap();
    let cluster = DevCluster::start(DevOptions { port: 0, ..DevOptions::default() }).await.unwrap();
    let endpoints = cluster.ready().endpoints.clone();

    // At most one of the nodes leads the controller; the others pass the change on.
    for (number, endpoint) in endpoints.iter().enumerate() {
        done(endpoint, "CreateStream", &format!(r#"{{"StreamName":"s{number}","ShardCount":1}}"#)).await;
    }
    let half = u128::MAX / 2 + 1;
    let split = format!(r#"{{"StreamName":"s0","ShardToSplit":"shardId-000000000000","NewStartingHashKey":"{half}"}}"#);
    done(&endpoints[1], "SplitShard", &split).await;
    let client =
        Client::connect(Options { request_timeout: Duration::from_secs(60), ..Options::new([endpoints[2].clone()]) })
            .unwrap();
    let of_stream = ListEvents { stream: Some("s0".parse().unwrap()), ..ListEvents::default() };
    let ended = tokio::time::timeout(Duration::from_secs(60), async {
        while client.cluster().events(&of_stream).await.unwrap().events.len() < 2 {
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    });
    ended.await.expect("the split ends");
    let events = client.cluster().events(&ListEvents::default()).await.unwrap().events;
    let changes: Vec<_> = events.iter().filter(|event| event.stream.is_some()).collect();
    assert_eq!(changes.len(), endpoints.len() + 1);
    assert!(changes.iter().all(|event| event.caller.as_deref() == Some(CALLER)), "{changes:?}");
    assert!(events.iter().any(|event| event.kind == "node_joined" && event.caller.is_none()), "{events:?}");

    let arn = "arn:aws:kinesis:us-east-1:000000000000:stream/s1";
    let principal = json!({ "Service": "lambda.amazonaws.com" });
    let policy = json!({ "Statement": { "Effect": "Allow", "Principal": principal, "Action": "*" } }).to_string();
    done(&endpoints[0], "PutResourcePolicy", &json!({ "ResourceARN": arn, "Policy": policy }).to_string()).await;

    let refused = kinesis(&endpoints[0], "DescribeStreamSummary", r#"{"StreamName":"nowhere"}"#).await;
    let id = refused.lines().find_map(|line| line.strip_prefix("x-amzn-requestid: ")).unwrap().to_owned();
    let call = "POST /thalweg.v1.StreamService/DescribeStream HTTP/1.1\r\ncontent-type: application/grpc\r\n\
                te: trailers\r\nx-request-id: ticket-4711";
    let refused = answer(&endpoints[1], call, b"\0\0\0\0\0").await;
    assert!(refused.contains("x-request-id: ticket-4711"), "{refused}");
    client.streams().set_retention(&"s2".parse().unwrap(), 48).await.unwrap();
    let log = String::from_utf8(written.0.lock().unwrap().clone()).unwrap();
    assert!(log.lines().any(|line| line.contains("UpdateRetention") && line.contains("s2")), "{log}");
    for (id, action) in [(&*id, "DescribeStreamSummary"), ("ticket-4711", "StreamService/DescribeStream")] {
        assert!(log.lines().any(|line| line.contains(id) && line.contains(action)), "{id}: {log}");
    }
    let in_vain = "principal lambda.amazonaws.com: matches no access key of this cluster";
    assert!(log.lines().any(|line| line.contains(arn) && line.contains(in_vain)), "{log}");
    cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn shards_have_series_of_their_own_only_if_a_setting_asks_for_them() {
    let dir = tempfile::tempdir().unwrap();
    let any = || "127.0.0.1:0".to_owned();
    let config = Config {
        node_id: 1.into(),
        data_dir: dir.path().join("data"),
        public_address: any(),
        peer_address: any(),
        admin_address: any(),
        shard_metrics: ShardMetrics::Monitored,
        ..Config::default()
    };
    let listeners = Listeners::bind(&config).await.unwrap();
    let (public, admin) = (listeners.public().to_string(), listeners.admin().to_string());
    let node = Node::start(config, listeners).await.unwrap();
    node.wait_ready().await.unwrap();
    done(&public, "CreateStream", r#"{"StreamName":"orders","ShardCount":1}"#).await;
    done(&public, "PutRecord", r#"{"StreamName":"orders","Data":"eA==","PartitionKey":"k"}"#).await;
    let series = async || {
        let metrics = answer(&admin, "GET /metrics HTTP/1.1", b"").await;
        assert!(metrics.contains("# TYPE thalweg_appends_total counter\nthalweg_appends_total 1\n"), "{metrics}");
        let of_shards = metrics.lines().filter(|line| line.contains(r#"stream="orders""#));
        // A stream has one series for its size, however many shards it has.
        let of_shards = of_shards.filter(|line| !line.starts_with(r#"thalweg_stream_size_bytes{stream="orders"}"#));
        of_shards.map(|line| line.split('{').next().unwrap().to_owned()).collect::<Vec<_>>()
    };
    assert_eq!(series().await, [""; 0]);
    done(&public, "EnableEnhancedMonitoring", r#"{"StreamName":"orders","ShardLevelMetrics":["IncomingBytes"]}"#).await;
    assert_eq!(series().await, ["thalweg_kinesis_incoming_bytes_total"]);
    node.shutdown().await;
}
