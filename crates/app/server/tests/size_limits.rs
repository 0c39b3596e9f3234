//! The size limit of a stream holds for all its shards together, on whichever nodes they are.

use std::time::Duration;

use thalweg_client::sizes::{SizeLimit, WhenFull};
use thalweg_client::{
    Client, CreateStream, Credentials, Edit, HashKey, ListEvents, NewAccessKey, Options, Position, ReadOptions, Record,
    ShardId, StreamName, StreamPatch, UnixMillis,
};
use thalweg_server::Auth;
use thalweg_server::dev::{DevCluster, DevOptions};

use crate::trigger_rights::assert_denied;

const LIMIT_BYTES: u64 = 400_000;
const RECORD_BYTES: u64 = 10_000;

/// A record that cannot be compressed.
fn record(key: &str) -> Vec<Record> {
    let data = (0..RECORD_BYTES / 16).flat_map(|n| HashKey::of_partition_key(&n.to_string()).0.to_le_bytes());
    vec![Record::new(key, data.collect::<Vec<u8>>())]
}

fn limit(when_full: WhenFull) -> StreamPatch {
    StreamPatch { size_limit: Edit::Set(SizeLimit { bytes: LIMIT_BYTES, when_full }), ..StreamPatch::default() }
}

async fn eventually(what: &str, holds: impl AsyncFn() -> bool) {
    let mut looks = tokio::time::interval(Duration::from_millis(50));
    let held = async {
        while !holds().await {
            looks.tick().await;
        }
    };
    tokio::time::timeout(Duration::from_secs(60), held).await.expect(what);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_limit_holds_across_nodes_uneven_keys_and_a_split() {
    let options = DevOptions { nodes: 3, port: 0, auth: Auth::Required, ..DevOptions::default() };
    let cluster = DevCluster::start(options).await.unwrap();
    let connect = |credentials| {
        let options = Options::new(cluster.ready().endpoints.clone());
        Client::connect(Options { credentials, request_timeout: Duration::from_secs(60), ..options }).unwrap()
    };
    let client = connect(cluster.operator_credentials());
    let streams = client.streams();
    let orders: StreamName = "orders".parse().unwrap();
    streams.create(&orders, CreateStream { shard_count: Some(3), ..CreateStream::default() }).await.unwrap();
    eventually("the level rises", async || streams.update(&orders, &limit(WhenFull::Refuse)).await.is_ok()).await;
    let has_problem = async || {
        let nodes = client.cluster().describe().await.unwrap().nodes;
        nodes.iter().flat_map(|node| &node.problems).any(|problem| problem.contains("1 stream is full"))
    };
    let has_event = async |kind: &str| {
        client.cluster().events(&ListEvents::default()).await.unwrap().events.iter().any(|event| event.kind == kind)
    };

    // Shard 0 takes half of the limit, and still counts when it is closed.
    for _ in 0..20 {
        client.append(&orders, record("a")).await.unwrap();
    }
    streams.split(&orders, ShardId(0), None).await.unwrap();
    let mut written = 20;
    let refused = loop {
        match client.append(&orders, record(&written.to_string())).await {
            Ok(_) => written += 1,
            Err(refused) => break refused,
        }
        assert!(written < 60, "the stream is far beyond its limit");
    };
    assert!(refused.to_string().contains("`orders` is full") && !refused.first().perhaps_applied(), "{refused}");
    let size = streams.size(&orders).await.unwrap();
    assert!(size.full && size.bytes / RECORD_BYTES == written, "{size:?} of {written} records");
    eventually("it is reported", async || has_problem().await && has_event("stream_full").await).await;

    let key = NewAccessKey { allowed: Some(["UpdateStreamLimits".to_owned()].into()), ..NewAccessKey::default() };
    let key = client.cluster().create_access_key_for(key, None).await.unwrap();
    let limiter = connect(Some(Credentials::new(key.id, key.secret))).streams();
    eventually("the key is known", async || limiter.update(&orders, &limit(WhenFull::Refuse)).await.is_ok()).await;
    assert_denied(limiter.update(&orders, &limit(WhenFull::DropOldest)).await, "TrimStream");
    assert_denied(limiter.trim(&orders, UnixMillis(1)).await, "TrimStream");

    streams.update(&orders, &limit(WhenFull::DropOldest)).await.unwrap();
    eventually("the problem ends", async || !has_problem().await).await;
    for _ in 0..25 {
        client.append(&orders, record("b")).await.unwrap();
    }
    eventually("it shrinks", async || streams.size(&orders).await.unwrap().bytes <= LIMIT_BYTES).await;
    let oldest = async || client.read_page(&orders, ShardId(0), Position::TrimHorizon, ReadOptions::default()).await;
    eventually("the oldest records go", async || oldest().await.unwrap().records.is_empty()).await;
    let size = streams.size(&orders).await.unwrap();
    assert!(size.bytes >= LIMIT_BYTES / 8 * 7 && has_event("oldest_records_dropped").await, "{size:?}");
    cluster.shutdown().await;
}
