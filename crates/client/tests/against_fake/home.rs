//! The client of a node calls that node through its port, and the other nodes over connections.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};

use futures::future::BoxFuture;
use futures::{FutureExt, TryFutureExt};
use thalweg_client::internal::HomePort;
use thalweg_client::{Client, Position, ReadOptions, Record, ShardId, StreamId, StreamName};
use thalweg_proto::convert::to_shard_ref;
use thalweg_proto::v1::record_service_client::RecordServiceClient;
use thalweg_proto::v1::record_service_server::RecordServiceServer;
use thalweg_proto::{SkipResponseEncoding, v1};
use tonic::body::Body;
use tonic::codegen::{Service, http};
use tonic::{Request, Status};

use crate::fake::Fake;
use crate::fake::service::records;

/// The node that leads shard 0.
const HOME: u64 = 1;

struct CountingPort {
    fake: Fake,
    is_open: AtomicBool,
    calls: AtomicUsize,
}

impl HomePort for CountingPort {
    fn replaces_connection(&self) -> bool {
        self.is_open.load(Relaxed)
    }

    fn call(&self, request: http::Request<Body>) -> BoxFuture<'static, Result<http::Response<Body>, Status>> {
        self.calls.fetch_add(1, Relaxed);
        let mut service = RecordServiceServer::new(records(&self.fake, HOME));
        Service::call(&mut service, request).map_err(|never| -> Status { match never {} }).boxed()
    }
}

fn stream() -> StreamName {
    "s".parse().unwrap()
}

/// A client in the process of [`HOME`]. It receives the routing from another node.
fn client_at_home(fake: &Fake) -> (Client, Arc<CountingPort>) {
    let port =
        Arc::new(CountingPort { fake: fake.clone(), is_open: AtomicBool::new(true), calls: AtomicUsize::new(0) });
    let client = fake.client_of(["n2:1"]);
    client.set_home_port(format!("n{HOME}:1"), port.clone());
    (client, port)
}

async fn read(client: &Client, shard: u32) -> usize {
    let page = client.read_page(&stream(), ShardId(shard), Position::TrimHorizon, ReadOptions::default()).await;
    page.unwrap().records.len()
}

#[tokio::test(start_paused = true)]
async fn a_shard_that_is_led_at_home_needs_no_connection() {
    let fake = Fake::start(1);
    fake.network.stop(HOME);
    let (client, port) = client_at_home(&fake);
    client.append(&stream(), vec![Record::new("k", "v")]).await.unwrap();
    assert_eq!(read(&client, 0).await, 1);
    assert_eq!(port.calls.load(Relaxed), 2);
}

#[tokio::test(start_paused = true)]
async fn other_leaders_and_a_home_whose_port_has_closed_are_called_over_connections() {
    let fake = Fake::start(2);
    let (client, port) = client_at_home(&fake);
    read(&client, 1).await;
    port.is_open.store(false, Relaxed);
    read(&client, 0).await;
    assert_eq!(fake.look().read_requests, [2, HOME]);
    assert_eq!(port.calls.load(Relaxed), 0);
}

#[tokio::test(start_paused = true)]
async fn a_home_with_only_a_record_service_is_asked_first_for_a_backlog() {
    let fake = Fake::start(2);
    let client = fake.client();
    client.set_home(format!("n{HOME}:1"), records(&fake, HOME));
    let incarnation = Some(StreamId(fake.look().stream_id));
    let options = ReadOptions { incarnation, ..ReadOptions::default() };
    read(&client, 1).await;
    client.read_backlog_page(&stream(), ShardId(1), Position::TrimHorizon, options).await.unwrap();
    assert_eq!(fake.look().read_requests, [2, HOME, 2]);
}

#[tokio::test(start_paused = true)]
async fn a_page_that_skips_encoding_arrives_whole() {
    let fake = Fake::start(1);
    fake.client().append(&stream(), vec![Record::new("k", "v")]).await.unwrap();
    let shard = Some(to_shard_ref(StreamId(fake.look().stream_id), ShardId(0)));
    let message = v1::ReadRequest { shard, position: Some(Position::TrimHorizon.into()), ..Default::default() };
    let mut request = Request::new(message);
    request.extensions_mut().insert(SkipResponseEncoding);
    // An encoded page would exceed this limit.
    let mut stub =
        RecordServiceClient::new(RecordServiceServer::new(records(&fake, HOME))).max_decoding_message_size(1);
    assert_eq!(stub.read(request).await.unwrap().into_inner().batches.len(), 1);
}
