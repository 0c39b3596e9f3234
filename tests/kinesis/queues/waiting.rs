//! Long polls: when they end, and what they hold meanwhile.

use std::net::SocketAddr;
use std::time::Duration;

use serde_json::{Value, json};
use thalweg_aws_api::{Gateway, GatewayParts};
use thalweg_client::internal::CallsEnd;
use thalweg_client::{Client, Options};
use thalweg_server::Auth;
use tokio::io::AsyncReadExt;
use tokio::net::{TcpListener, TcpSocket};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout};

use super::{Queue, RECEIVE, data};
use crate::support::{Api, PATIENCE, Refusal, main_cluster, wire};

const MIB: usize = 1024 * 1024;
/// The longest wait of a call. A call that is answered earlier was ended by something else.
const LONGEST: Duration = Duration::from_secs(20);

fn gateway() -> Gateway {
    Gateway::new(main_cluster().gateway_parts(Auth::Off))
}

/// Serves a further front, and returns the queue as that front has it.
async fn served(queue: &Queue, gateway: Gateway) -> (Queue, SocketAddr) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    tokio::spawn(async move { axum::serve(listener, gateway.router()).await });
    (Queue { api: Api::at(address).await, ..queue.clone() }, address)
}

/// Returns when one call waits, at a front that lets only one wait: the other of two is throttled.
async fn waiting(queue: &Queue) -> JoinSet<Result<Value, Refusal>> {
    let mut calls = JoinSet::new();
    for queue in [queue.clone(), queue.clone()] {
        calls.spawn(async move { queue.call(RECEIVE, json!({ "WaitTimeSeconds": LONGEST.as_secs() })).await });
    }
    assert_eq!(outcome(&mut calls).await.unwrap_err().kind, "ThrottlingException");
    calls
}

async fn outcome(calls: &mut JoinSet<Result<Value, Refusal>>) -> Result<Value, Refusal> {
    timeout(PATIENCE, calls.join_next()).await.expect("a call ends").expect("a call").expect("no panic")
}

#[tokio::test]
async fn a_call_that_waits_holds_no_memory_and_gets_the_next_record() {
    // Any page needs all the memory of this front.
    let narrow = gateway().with_long_polls_max(1).with_answer_room(1024, PATIENCE);
    let (queue, _) = served(&Queue::with_stream("q-next", 2).await, narrow).await;
    let mut calls = waiting(&queue).await;
    queue.api.page(&queue.api.iterator("q-next", 0, "TRIM_HORIZON").await).await;
    queue.api.put("q-next", "k", b"new").await;
    assert_eq!(data(&outcome(&mut calls).await.unwrap()["QueueRecords"][0]), b"new");
}

#[tokio::test]
async fn an_idle_call_is_answered_after_its_wait_also_if_the_cluster_is_silent() {
    let queue = Queue::with_stream("q-idle", 1).await;
    let silent = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let client = Client::connect(Options::new([silent.local_addr().unwrap().to_string()])).unwrap();
    let parts = GatewayParts { client, ..main_cluster().gateway_parts(Auth::Off) };
    for queue in [served(&queue, Gateway::new(parts)).await.0, queue] {
        let begun = Instant::now();
        assert_eq!(queue.ok(RECEIVE, json!({ "WaitTimeSeconds": 1 })).await, json!({ "QueueRecords": [] }));
        assert!(begun.elapsed() >= Duration::from_millis(900), "answered after {:?}", begun.elapsed());
    }
}

#[tokio::test]
async fn a_call_that_waits_ends_when_its_node_stops() {
    let (stop, stopping) = watch::channel(None);
    let front = gateway().with_long_polls_max(1).with_stop(stopping);
    let (queue, _) = served(&Queue::with_stream("q-stop", 1).await, front).await;
    let begun = Instant::now();
    let mut calls = waiting(&queue).await;
    stop.send_replace(Some(CallsEnd::Stopping));
    assert_eq!(outcome(&mut calls).await, Ok(json!({ "QueueRecords": [] })));
    assert!(begun.elapsed() < LONGEST);
    assert_eq!(queue.call(RECEIVE, json!({})).await.unwrap_err().kind, "ServiceUnavailableException");
}

#[tokio::test]
async fn a_call_that_waits_ends_when_its_queue_is_deleted() {
    let (queue, _) = served(&Queue::with_stream("q-ended", 1).await, gateway().with_long_polls_max(1)).await;
    let mut calls = waiting(&queue).await;
    queue.ok("DeleteQueue", json!({})).await;
    assert_eq!(outcome(&mut calls).await.unwrap_err().kind, "ResourceNotFoundException");
}

#[tokio::test]
async fn a_large_body_may_not_wait() {
    let queue = Queue::with_stream("q-padded", 1).await;
    let refused = queue.call(RECEIVE, json!({ "Padding": " ".repeat(16 * 1024) })).await.unwrap_err();
    assert_eq!(refused.kind, "RequestEntityTooLargeException");
}

#[tokio::test]
async fn records_that_find_no_memory_are_given_back_uncounted() {
    let queue = Queue::with_stream("q-no-room", 1).await;
    let larger = json!({ "StreamARN": crate::support::arn("q-no-room"), "MaxRecordSizeInKiB": 10_240 });
    queue.api.ok("UpdateMaxRecordSize", larger).await;
    queue.api.until_active("q-no-room").await;
    // More than sockets can buffer, so that a reader that takes nothing holds the memory.
    queue.api.put("q-no-room", "k", &vec![b'x'; 9 * MIB]).await;
    let (narrow, address) = served(&queue, gateway().with_answer_room(MIB, 10 * PATIENCE)).await;
    let socket = TcpSocket::new_v4().unwrap();
    socket.set_recv_buffer_size(64 * 1024).unwrap();
    let mut stalled = socket.connect(address).await.unwrap();
    let input = json!({ "QueueARN": queue.arn, "WaitTimeSeconds": LONGEST.as_secs() });
    wire::begun(&mut stalled, RECEIVE, &input.to_string()).await;
    stalled.read_exact(&mut [0; 1024]).await.expect("the answer has the large record");

    queue.api.put("q-no-room", "k", b"small").await;
    assert_eq!(narrow.api.refused(RECEIVE, input).await.kind, "ThrottlingException");
    let record = queue.one(RECEIVE).await;
    assert_eq!((data(&record), &record["ReceiveCount"]), (b"small".to_vec(), &json!(1)));
}
