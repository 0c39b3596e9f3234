//! Requests to the ports of a node on the same machine: as a browser sends them for a web page from elsewhere, and
//! without the token for metrics.

use std::time::Duration;

use thalweg_client::{Client, Options};
use thalweg_server::dev::{DevCluster, DevOptions};
use thalweg_server::{Config, Listeners, Node};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

/// A page whose name resolves to this machine, so that the browser sends its requests without a preflight.
const PAGE: &str = "origin: http://elsewhere.example:4567\r\nhost: elsewhere.example:4567";

/// What the port answers, as text.
async fn answer(address: &str, head: &str, body: &[u8]) -> String {
    let mut socket = TcpStream::connect(address).await.unwrap();
    let head = format!("{head}\r\ncontent-length: {}\r\nconnection: close\r\n\r\n", body.len());
    socket.write_all(&[head.as_bytes(), body].concat()).await.unwrap();
    let mut answer = Vec::new();
    // A port that speaks only HTTP/2 may reset the connection.
    let _ = tokio::time::timeout(Duration::from_secs(20), socket.read_to_end(&mut answer)).await.unwrap().is_ok();
    String::from_utf8_lossy(&answer).into_owned()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_web_page_from_elsewhere_can_use_no_port_of_this_machine() {
    let cluster = DevCluster::start(DevOptions { nodes: 1, port: 0, ..DevOptions::default() }).await.unwrap();
    let (public, admin) = (&cluster.ready().endpoints[0], &cluster.ready().admin[0].clone());
    let nodes = Client::connect(Options::new([public.clone()])).unwrap().cluster().describe().await.unwrap().nodes;
    let list = "POST /thalweg.v1.StreamService/ListStreams HTTP/1.1\r\ncontent-type: application/grpc\r\nte: trailers";
    let empty = b"\0\0\0\0\0";

    let by_page = answer(public, &format!("{list}\r\n{PAGE}"), empty).await;
    assert!(by_page.contains("grpc-status: 7"), "{by_page}");
    let by_program = answer(public, &format!("{list}\r\nhost: localhost"), empty).await;
    assert!(!by_program.contains("grpc-status: 7"), "{by_program}");

    let kinesis =
        "POST / HTTP/1.1\r\ncontent-type: application/x-amz-json-1.1\r\nx-amz-target: Kinesis_20131202.ListStreams";
    let by_page = answer(public, &format!("{kinesis}\r\n{PAGE}"), b"{}").await;
    assert!(by_page.contains("AccessDeniedException") && by_page.contains("web_origins"), "{by_page}");
    let local = "origin: http://localhost:3000\r\nhost: localhost:4567";
    assert!(answer(public, &format!("{kinesis}\r\n{local}"), b"{}").await.starts_with("HTTP/1.1 200"));
    let preflight = format!("OPTIONS / HTTP/1.1\r\n{PAGE}\r\naccess-control-request-method: POST");
    assert!(answer(public, &preflight, b"").await.starts_with("HTTP/1.1 403"));

    let by_page = answer(&nodes[0].peer_address, &format!("{list}\r\n{PAGE}"), empty).await;
    assert!(!by_page.starts_with("HTTP/1"), "browsers speak HTTP/2 only with TLS: {by_page}");

    let metrics = "GET /metrics HTTP/1.1";
    assert!(answer(admin, &format!("{metrics}\r\n{PAGE}"), b"").await.starts_with("HTTP/1.1 403"));
    assert!(answer(admin, &format!("{metrics}\r\nhost: localhost"), b"").await.starts_with("HTTP/1.1 200"));
    assert!(answer(admin, &format!("GET /livez HTTP/1.1\r\n{PAGE}"), b"").await.starts_with("HTTP/1.1 200"));
    cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn with_a_token_for_metrics_only_health_is_open() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("token");
    std::fs::write(&file, "\u{feff}s3cret\r\n").unwrap();
    let any = || "127.0.0.1:0".to_owned();
    let config = Config {
        node_id: 1.into(),
        data_dir: dir.path().join("data"),
        public_address: any(),
        peer_address: any(),
        admin_address: any(),
        metrics_token_file: Some(file),
        ..Config::default()
    };
    let listeners = Listeners::bind(&config).await.unwrap();
    let admin = listeners.admin().to_string();
    let node = Node::start(config, listeners).await.unwrap();
    for (path, header, status) in [
        ("/livez", "accept: */*", "200"),
        ("/metrics", "accept: */*", "401"),
        ("/metrics", "authorization: Bearer s3creT", "401"),
        ("/metrics", "authorization: Bearer s3cret", "200"),
        ("/", "accept: text/html", "401"),
    ] {
        let answer = answer(&admin, &format!("GET {path} HTTP/1.1\r\nhost: localhost\r\n{header}"), b"").await;
        assert!(answer.starts_with(&format!("HTTP/1.1 {status}")), "{path} {header}: {answer}");
    }
    node.shutdown().await;
}
