//! Triggers: each record is in a successful call or in a dead letter, and the records of a key are first called in order,
//! while nodes are killed, the receiver fails, and shards split and merge. A small server on loopback is the receiver.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use axum::Router;
use axum::extract::State;
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse, Response};
use axum::routing::post;
use serde_json::{Value, json};
use thalweg_client::triggers::TriggerSettings;
use thalweg_client::{
    Client, DeadLetter, GroupShardState, GroupStart, ListShards, NodeId, Record, ShardFilter, ShardId, StreamName,
};
use thalweg_test_cluster::{ClusterOptions, TestCluster, eventually};
use thalweg_types::{Clock, SystemClock};
use tokio::sync::watch;
use tokio::task::JoinHandle;

pub(crate) const PATIENCE: Duration = Duration::from_secs(180);
pub(crate) const SECRET: &str = "whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw";
const KEYS: u64 = 7;

/// A partition key, and the number of a record among those of the key.
type Numbered = (String, u64);

/// What the receiver has seen.
#[derive(Default)]
struct Seen {
    calls: u64,
    /// Of each key, how many records were called.
    called: BTreeMap<String, u64>,
    /// Records that were called before an earlier one of their key.
    early: Vec<Numbered>,
    taken: BTreeSet<Numbered>,
    /// The ids of the calls, by their records.
    ids: BTreeMap<Vec<Numbered>, BTreeSet<String>>,
    is_down: bool,
}

type Shared = Arc<Mutex<Seen>>;

pub(crate) async fn serve(router: Router) -> String {
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    tokio::spawn(async move { axum::serve(listener, router).await.unwrap() });
    url
}

fn is_poison((key, number): &Numbered) -> bool {
    key == "key3" && number % 40 == 5
}

/// Refuses poison. Of other calls, some fail as a whole or in part, and some lose their answer.
async fn hook(State(seen): State<Shared>, headers: HeaderMap, body: String) -> Response {
    let body: Value = serde_json::from_str(&body).unwrap();
    let numbered = |record: &Value| {
        (record["partition_key"].as_str().unwrap().to_owned(), record["data"].as_str().unwrap().parse().unwrap())
    };
    let records: Vec<Numbered> = body["records"].as_array().unwrap().iter().map(numbered).collect();
    let mut seen = seen.lock().unwrap();
    seen.calls += 1;
    seen.ids.entry(records.clone()).or_default().insert(headers["webhook-id"].to_str().unwrap().to_owned());
    for (key, number) in &records {
        let called = seen.called.entry(key.clone()).or_default();
        let is_early = *number > *called;
        *called = (*called).max(number + 1);
        seen.early.extend(is_early.then(|| (key.clone(), *number)));
    }
    if records.iter().any(is_poison) {
        return (StatusCode::UNPROCESSABLE_ENTITY, "poison").into_response();
    }
    match seen.calls % 31 {
        3 => StatusCode::SERVICE_UNAVAILABLE.into_response(),
        11 => StatusCode::INTERNAL_SERVER_ERROR.into_response(),
        17 => {
            let failed = records.len() / 2;
            seen.taken.extend(records.into_iter().take(failed));
            json!({"batchItemFailures": [{"itemIdentifier": body["records"][failed]["id"]}]})
                .to_string()
                .into_response()
        }
        23 => {
            drop(seen);
            std::panic::resume_unwind(Box::new("cut off"))
        }
        _ => {
            seen.taken.extend(records);
            StatusCode::NO_CONTENT.into_response()
        }
    }
}

pub(crate) async fn cluster(nodes: usize, shards: u32) -> (TestCluster, Client, [StreamName; 2]) {
    let options = ClusterOptions::new(env!("CARGO_BIN_EXE_test-node")).set("THALWEG_OUTGOING_HOSTS", "127.0.0.1");
    let cluster = TestCluster::start(options.nodes(nodes as _)).await.unwrap();
    let (client, [orders, dead]) = (cluster.client(), ["orders", "dead"].map(|name| name.parse().unwrap()));
    cluster.create_stream(&orders, shards).await.unwrap();
    cluster.create_stream(&dead, 1).await.unwrap();
    (cluster, client, [orders, dead])
}

/// Writes the numbers 0, 1, 2 … with each key until `stop` is true. Returns how many each key has.
fn write(client: &Client, stream: &StreamName, stop: watch::Receiver<bool>) -> JoinHandle<u64> {
    let producer = client.producer(stream).delivery_deadline(PATIENCE).build();
    tokio::spawn(async move {
        let mut number = 0_u64;
        while !*stop.borrow() {
            let records = (0..KEYS).map(|key| Record::new(format!("key{key}"), number.to_string()));
            let written = records.map(async |record| producer.send(record).await.unwrap().await.unwrap());
            futures::future::join_all(written).await;
            tokio::time::sleep(Duration::from_millis(100)).await;
            number += 1;
        }
        number
    })
}

pub(crate) async fn all_done(client: &Client) {
    let is_done = async || {
        let shards = client.triggers().describe("mail").await.ok()?.shards;
        shards.iter().all(|shard| shard.state() != GroupShardState::Unknown && shard.records_behind == 0).then_some(())
    };
    eventually("the trigger has caught up", PATIENCE, is_done).await.unwrap();
}

pub(crate) async fn letters(client: &Client, dead: &StreamName) -> Vec<DeadLetter> {
    let read = async || {
        let (mut waiting, mut letters) = (client.dead_letters(dead).waiting().await.ok()?, Vec::new());
        while let Some((_, letter)) = waiting.next().await.transpose().ok()? {
            letters.push(letter);
        }
        Some(letters)
    };
    eventually("the letters are read", PATIENCE, read).await.unwrap()
}

async fn more_calls(seen: &Shared) {
    let before = seen.lock().unwrap().calls;
    let has_more = async || (seen.lock().unwrap().calls > before + 40).then_some(());
    eventually("the receiver is called", PATIENCE, has_more).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn each_record_is_taken_or_dead_while_nodes_die_and_the_receiver_fails() {
    let (seen, (mut cluster, client, [orders, dead])) = (Shared::default(), cluster(3, 3).await);
    let settings = TriggerSettings {
        url: serve(Router::new().fallback(hook).with_state(seen.clone())).await,
        batch_size: Some(8),
        lanes: Some(3),
        dead_letters: dead.to_string(),
        retries: Some(1),
        ..TriggerSettings::default()
    };
    client.triggers().create("mail", &orders, settings, SECRET, GroupStart::TrimHorizon).await.unwrap();
    let (stop, stopped) = watch::channel(false);
    let writing = write(&client, &orders, stopped);
    for round in 0..3 {
        more_calls(&seen).await;
        let worker = async || {
            let nodes = client.triggers().describe("mail").await.ok()?.nodes;
            nodes.iter().find(|node| !node.shards.is_empty())?.name.trim_start_matches("node-").parse().ok()
        };
        let worker = NodeId(eventually("a node has shards", PATIENCE, worker).await.unwrap());
        cluster.node(worker).kill().unwrap();
        more_calls(&seen).await;
        cluster.node(worker).restart().await.unwrap();
        let streams = client.with_request_timeout(PATIENCE).streams();
        match round {
            0 => drop(streams.split(&orders, ShardId(0), None).await.unwrap()),
            1 => {
                let which = ListShards { filter: ShardFilter::AtLatest, ..ListShards::default() };
                let mut open = streams.list_shards(&orders, which).await.unwrap();
                open.sort_by_key(|shard| shard.range.start());
                streams.merge(&orders, open[0].id, open[1].id).await.unwrap();
            }
            _ => {}
        }
    }
    stop.send_replace(true);
    let each = writing.await.unwrap();
    all_done(&client).await;

    let numbered = |letter: DeadLetter| {
        (letter.record.partition_key, String::from_utf8_lossy(&letter.record.data).parse().unwrap())
    };
    let given_up: BTreeSet<Numbered> = letters(&client, &dead).await.into_iter().map(numbered).collect();
    let seen = seen.lock().unwrap();
    let all = (0..KEYS).flat_map(|key| (0..each).map(move |number| (format!("key{key}"), number)));
    let lost: Vec<Numbered> = all.filter(|record| !seen.taken.contains(record) && !given_up.contains(record)).collect();
    assert_eq!((lost, &seen.early), (vec![], &vec![]), "records that are lost, and those that came too early");
    assert!(seen.ids.values().all(|ids| ids.len() == 1), "the same records have come with different ids");
}

/// Answers as the Runtime Interface Emulator does for a function that throws at number 2 and reports number 4.
async fn invoke(State(seen): State<Shared>, body: String) -> Response {
    let (event, mut seen) = (serde_json::from_str::<Value>(&body).unwrap(), seen.lock().unwrap());
    seen.calls += 1;
    if seen.is_down {
        return (StatusCode::SERVICE_UNAVAILABLE, "starting").into_response();
    }
    for record in event["Records"].as_array().unwrap() {
        let data = base64_simd::STANDARD.decode_to_vec(record["kinesis"]["data"].as_str().unwrap()).unwrap();
        let answer = match serde_json::from_slice::<Value>(&data).unwrap()["number"].as_u64().unwrap() {
            2 => json!({"errorMessage": "two", "errorType": "ValueError"}),
            4 => json!({"batchItemFailures": [{"itemIdentifier": record["kinesis"]["sequenceNumber"]}]}),
            number => {
                seen.taken.insert((String::new(), number));
                continue;
            }
        };
        return answer.to_string().into_response();
    }
    "null".into_response()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_function_that_is_down_loses_nothing_and_only_its_failing_records_are_given_up() {
    let (_cluster, client, [orders, dead]) = cluster(1, 1).await;
    let seen = Shared::new(Mutex::new(Seen { is_down: true, ..Seen::default() }));
    let router = Router::new().route("/2015-03-31/functions/function/invocations", post(invoke));
    let settings = TriggerSettings {
        function: serve(router.with_state(seen.clone())).await,
        filters: vec![r#"{"data":{"number":[{"numeric":["<",6]}]}}"#.to_owned()],
        dead_letters: dead.to_string(),
        retries: Some(0),
        ..TriggerSettings::default()
    };
    let records = (0..8).map(|number| Record::new("k", json!({"number": number}).to_string()));
    client.append(&orders, records.collect()).await.unwrap();
    let triggers = client.triggers();
    triggers.create("mail", &orders, settings, "", GroupStart::TrimHorizon).await.unwrap();
    let tells = async || {
        let nodes = triggers.describe("mail").await.ok()?.nodes;
        (nodes.iter().any(|node| node.problem.contains("503: starting")) && seen.lock().unwrap().calls > 2)
            .then_some(())
    };
    eventually("the trigger says what it waits for", PATIENCE, tells).await.unwrap();
    assert_eq!(letters(&client, &dead).await, []);

    assert!(triggers.pause("mail", true).await.unwrap().paused);
    seen.lock().unwrap().is_down = false;
    triggers.pause("mail", false).await.unwrap();
    all_done(&client).await;
    let taken = || seen.lock().unwrap().taken.iter().map(|(_, number)| *number).collect::<Vec<_>>();
    assert_eq!(taken(), [0, 1, 3, 5]);
    let reasons: BTreeMap<_, _> =
        letters(&client, &dead).await.into_iter().map(|letter| (letter.record.data, letter.reason)).collect();
    let reason = |number: u64| &reasons[json!({"number": number}).to_string().as_bytes()];
    assert!(reasons.len() == 2 && reason(2).contains("ValueError") && reason(4).contains("batchItem"), "{reasons:?}");

    seen.lock().unwrap().taken.clear();
    triggers.seek("mail", GroupStart::TrimHorizon).await.unwrap();
    eventually("the records come again", PATIENCE, async || (taken() == [0, 1, 3, 5]).then_some(())).await.unwrap();
    triggers.delete("mail").await.unwrap();
    assert_eq!(triggers.list(None).await.unwrap(), []);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backlog_that_is_larger_than_the_room_of_a_trigger_is_called_whole() {
    let (seen, (_cluster, client, [orders, _])) = (Shared::default(), cluster(1, 8).await);
    let router = Router::new().fallback(take_keys).layer(axum::extract::DefaultBodyLimit::disable());
    let settings = TriggerSettings { url: serve(router.with_state(seen.clone())).await, ..TriggerSettings::default() };
    // With its overhead, each of these records takes more than 512 bytes of the 16 MiB.
    let records = (0..40_000).map(|key| Record::new(key.to_string(), "x"));
    client.with_request_timeout(PATIENCE).append(&orders, records.collect()).await.unwrap();
    client.triggers().create("mail", &orders, settings, SECRET, GroupStart::TrimHorizon).await.unwrap();
    all_done(&client).await;
    assert_eq!(seen.lock().unwrap().taken.len(), 40_000);
}

/// Takes records by their keys.
async fn take_keys(State(seen): State<Shared>, body: String) -> StatusCode {
    let body: Value = serde_json::from_str(&body).unwrap();
    let key = |record: &Value| (record["partition_key"].as_str().unwrap().to_owned(), 0);
    seen.lock().unwrap().taken.extend(body["records"].as_array().unwrap().iter().map(key));
    StatusCode::OK
}

#[tokio::test(flavor = "multi_thread")]
async fn a_receiver_that_limits_its_bodies_gets_smaller_calls_and_makes_no_dead_letters() {
    let (_cluster, client, [orders, dead]) = cluster(1, 1).await;
    let seen = Shared::default();
    let router = Router::new().fallback(take_keys).layer(axum::extract::DefaultBodyLimit::max(100_000));
    let settings = TriggerSettings {
        url: serve(router.with_state(seen.clone())).await,
        dead_letters: dead.to_string(),
        retries: Some(0),
        ..TriggerSettings::default()
    };
    client
        .append(&orders, (0..250).map(|key| Record::new(key.to_string(), "x".repeat(1_000))).collect())
        .await
        .unwrap();
    client.triggers().create("mail", &orders, settings, SECRET, GroupStart::TrimHorizon).await.unwrap();
    all_done(&client).await;
    assert_eq!(letters(&client, &dead).await, []);
    assert_eq!(seen.lock().unwrap().taken.len(), 250);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_record_that_a_trim_has_deleted_is_not_tried_any_more() {
    let (_cluster, client, [orders, _]) = cluster(1, 1).await;
    let (called, mut last_call) = watch::channel(String::new());
    let fail = async |State(called): State<watch::Sender<String>>, body: String| {
        called.send_replace(body);
        StatusCode::INTERNAL_SERVER_ERROR
    };
    let settings = TriggerSettings {
        url: serve(Router::new().fallback(fail).with_state(called)).await,
        ..TriggerSettings::default()
    };
    client.append(&orders, vec![Record::new("k", "deleted")]).await.unwrap();
    client.triggers().create("mail", &orders, settings, SECRET, GroupStart::TrimHorizon).await.unwrap();
    tokio::time::timeout(PATIENCE, last_call.changed()).await.unwrap().unwrap();
    client.streams().trim(&orders, SystemClock.now()).await.unwrap();
    client.append(&orders, vec![Record::new("k", "following")]).await.unwrap();
    let goes_on = last_call.wait_for(|body| body.contains("following") && !body.contains("deleted"));
    tokio::time::timeout(PATIENCE, goes_on).await.unwrap().unwrap();
}
