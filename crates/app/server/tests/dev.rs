//! Starts a whole cluster in this process, creates a stream, and writes and reads records.

use std::time::{Duration, Instant};

use thalweg_proto::v1;
use thalweg_proto::v1::record_service_client::RecordServiceClient;
use thalweg_proto::v1::stream_service_client::StreamServiceClient;
use thalweg_server::dev::{DevCluster, DevOptions};
use thalweg_types::{BatchBuilder, Record, RecordBatch};

/// How long a call is repeated. Nodes that have just started may not serve a shard yet.
const PATIENCE: Duration = Duration::from_secs(60);

fn batch(records: &[(&str, &str)]) -> RecordBatch {
    let mut builder = BatchBuilder::with_capacity(1024);
    for (key, data) in records {
        builder.push(&Record::new(*key, data.to_string())).unwrap();
    }
    builder.finish().unwrap()
}

async fn append(endpoints: &[String], request: v1::AppendRequest) -> v1::AppendResponse {
    let deadline = Instant::now() + PATIENCE;
    loop {
        for endpoint in endpoints {
            let mut client = RecordServiceClient::connect(format!("http://{endpoint}")).await.unwrap();
            match client.append(request.clone()).await {
                Ok(response) => return response.into_inner(),
                Err(status) => assert!(Instant::now() < deadline, "{status:?}"),
            }
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn three_nodes_take_a_record_and_give_it_back() {
    let cluster = DevCluster::start(DevOptions { port: 0, ..DevOptions::default() }).await.unwrap();
    let endpoints = cluster.ready().endpoints.clone();
    let mut streams = StreamServiceClient::connect(format!("http://{}", endpoints[0])).await.unwrap();
    let request = v1::CreateStreamRequest { name: "orders".to_owned(), shard_count: 1, ..Default::default() };
    let stream = streams.create_stream(request).await.unwrap().into_inner().stream.unwrap();
    assert_eq!((stream.open_shard_count, stream.replication), (1, 3));
    let shard = Some(v1::ShardRef { stream_id: stream.stream_id, shard: 0 });
    let written = batch(&[("a", "1"), ("b", "2")]);
    let request = v1::AppendRequest { shard, batch: written.bytes().clone(), ..Default::default() };
    let appended = append(&endpoints, request).await;
    assert_eq!(appended.record_count, 2);
    for endpoint in &endpoints {
        let mut client = RecordServiceClient::connect(format!("http://{endpoint}")).await.unwrap();
        let at = Some(v1::position::At::TrimHorizon(true));
        let request =
            v1::ReadRequest { shard, position: Some(v1::Position { at }), wait_ms: 5_000, ..Default::default() };
        let deadline = Instant::now() + PATIENCE;
        let page = loop {
            match client.read(request.clone()).await.map(tonic::Response::into_inner) {
                Ok(page) if !page.batches.is_empty() => break page,
                other => assert!(Instant::now() < deadline, "{other:?}"),
            }
            tokio::time::sleep(Duration::from_millis(50)).await;
        };
        assert_eq!(RecordBatch::parse(page.batches[0].batch.clone()).unwrap(), written);
    }
    cluster.shutdown().await;
}
