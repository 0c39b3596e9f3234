//! Readers of GetRecords that do not take their answers: how much memory they hold, and for how long.

use std::net::SocketAddr;
use std::time::Duration;

use base64_simd::STANDARD as BASE64;
use serde_json::json;
use thalweg_aws_api::Gateway;
use thalweg_server::Auth;
use tokio::io::AsyncReadExt;
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio::time::{Instant, timeout};

use crate::support::api::data_of;
use crate::support::{Api, PATIENCE, main_cluster, wire};

const MIB: usize = 1024 * 1024;
/// Size of a record: more than sockets can buffer.
const RECORD_BYTES: usize = 9 * MIB;
const STALL: Duration = Duration::from_secs(8);

/// A separate front with memory for one page that is being written, and one answer that is not taken.
async fn narrow_front() -> SocketAddr {
    let cluster = main_cluster();
    let parts = cluster.gateway_parts(Auth::Off);
    let gateway = Gateway::new(parts).with_answer_room(40 * MIB, STALL);
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    tokio::spawn(async move { axum::serve(listener, gateway.router()).await });
    address
}

/// Requests a page, and reads only the head of the answer.
async fn stalled(address: SocketAddr, iterator: &str) -> TcpStream {
    let socket = TcpSocket::new_v4().unwrap();
    socket.set_recv_buffer_size(64 * 1024).unwrap();
    let mut socket = socket.connect(address).await.unwrap();
    wire::begun(&mut socket, "GetRecords", &json!({ "ShardIterator": iterator }).to_string()).await;
    socket
}

#[tokio::test]
async fn readers_that_take_nothing_hold_a_bounded_room_for_a_bounded_time() {
    let api = Api::to(main_cluster(), 0).await;
    let wanted = json!({ "StreamName": "not-taken", "ShardCount": 1, "MaxRecordSizeInKiB": 10_240 });
    api.ok("CreateStream", wanted).await;
    api.until_active("not-taken").await;
    let data = BASE64.encode_to_string(vec![b'x'; RECORD_BYTES]);
    api.ok("PutRecord", json!({ "StreamName": "not-taken", "PartitionKey": "k", "Data": data })).await;
    let iterator = api.iterator("not-taken", 0, "TRIM_HORIZON").await;
    let address = narrow_front().await;
    let front = Api::at(address).await;
    assert_eq!(data_of(&front.page(&iterator).await)[0].len(), RECORD_BYTES, "a brisk reader gets all");

    let begun = Instant::now();
    let mut first = stalled(address, &iterator).await;
    let _second = stalled(address, &iterator).await;
    let refused = front.refused("GetRecords", json!({ "ShardIterator": iterator })).await;
    assert!(begun.elapsed() < STALL + PATIENCE, "refused after {:?}", begun.elapsed());
    assert_eq!(refused.kind, "ProvisionedThroughputExceededException", "there is no room for a third page");

    let served = loop {
        match front.call("GetRecords", json!({ "ShardIterator": iterator })).await {
            Ok(page) => break page,
            Err(refused) => assert!(begun.elapsed() < STALL + PATIENCE, "the room does not come back: {refused:?}"),
        }
    };
    assert_eq!(data_of(&served)[0].len(), RECORD_BYTES);
    let mut rest = Vec::new();
    let ended = timeout(PATIENCE, first.read_to_end(&mut rest)).await.expect("the connection ends");
    let sent = rest.len();
    assert!(sent < RECORD_BYTES * 4 / 3, "{sent} bytes came of an answer that was cut, and then {ended:?}");
}
