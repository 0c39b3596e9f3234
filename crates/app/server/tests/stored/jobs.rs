//! What a stored directory has since feature level 3: deliveries, a trigger with its function, a queue, a group with a
//! filter, a place, a schema and a lease table.
//!
//! All of them read one stream of numbered records. They have handled the records of [`HANDLED`] when the node first
//! stops. The records of [`WAITING`], and some changes of the queue and the table, are only in the write-ahead log.

use std::ops::Range;
use std::path::{Path, PathBuf};
use std::time::Duration;

use serde_json::{Value, json};
use thalweg_client::deliveries::{DeliverySettings, GroupShard, Place};
use thalweg_client::functions::{Finish, Function};
use thalweg_client::queue::ReceivedRecord;
use thalweg_client::queues::QueueSettings;
use thalweg_client::tables::Operation;
use thalweg_client::triggers::TriggerSettings;
use thalweg_client::{Client, CreateStream, GroupStart, NewAccessKey, Queue, Record, Rejection, Secret};
use thalweg_types::ManualClock;

use super::{READY_TIMEOUT, YEAR_HOURS, name};

pub(super) const STREAM: &str = "payments";
/// An access key that may administer the cluster, which calls for places and lease tables need.
pub(super) const KEY: (&str, &str) = ("STOREDADMIN", "another-secret-that-opens-nothing-but-these-folders");
const HANDLED: Range<u64> = 0..10;
const WAITING: Range<u64> = 10..20;
/// The queue's records that are a dead letter, acknowledged out of order, and received without an answer.
const DEAD: u64 = 3;
const ACKNOWLEDGED: [u64; 2] = [11, 13];
const IN_FLIGHT: [u64; 2] = [10, 12];
const VISIBILITY_MS: u64 = 60 * 60 * 1_000;
/// The longest interval of a delivery, so that it writes only when it is flushed.
const EVERY_MS: u64 = 15 * 60 * 1_000;
const DELIVERIES: [&str; 2] = ["archive", "lake"];
const COLUMNS: &str = "n int, kind string";
const REFUNDS: &str = "kind = 'refund'";
const REASON: &str = "no such customer";

fn is_refund(number: &u64) -> bool {
    number.is_multiple_of(3)
}

fn number(data: &[u8]) -> u64 {
    serde_json::from_slice::<Value>(data).unwrap()["n"].as_u64().unwrap()
}

async fn write(client: &Client, numbers: Range<u64>) {
    let data = |n| json!({ "n": n, "kind": if is_refund(&n) { "refund" } else { "sale" } }).to_string();
    client.append(&name(STREAM), numbers.map(|n| Record::new("key", data(n))).collect()).await.unwrap();
}

async fn until(what: &str, condition: impl AsyncFn() -> bool) {
    let met = async {
        while !condition().await {
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    };
    tokio::time::timeout(READY_TIMEOUT, met).await.expect(what);
}

fn has_caught_up(shards: &[GroupShard]) -> bool {
    matches!(shards, [shard] if !shard.position.is_empty() && shard.records_behind == 0)
}

/// Creates the jobs, and lets them handle the first records.
pub(super) async fn fill(client: &Client) {
    let stream = CreateStream { retention_hours: Some(YEAR_HOURS), shard_count: Some(1), ..Default::default() };
    client.streams().create(&name(STREAM), stream).await.unwrap();
    let import = Some((KEY.0.to_owned(), Secret::new(KEY.1)));
    let allowed = Some(["*", "AdministerCluster"].map(str::to_owned).into());
    client.cluster().create_access_key(NewAccessKey { import, allowed, ..Default::default() }).await.unwrap();
    create_jobs(client).await;
    let key = json!([{ "AttributeName": "leaseKey", "KeyType": "HASH" }]);
    let attributes = json!([{ "AttributeName": "leaseKey", "AttributeType": "S" }]);
    let table = json!({ "KeySchema": key, "AttributeDefinitions": attributes, "BillingMode": "PAY_PER_REQUEST" });
    call_table(client, Operation::CreateTable, table).await;
    for shard in ["a", "b"] {
        call_table(client, Operation::PutItem, json!({ "Item": lease(shard, 1) })).await;
    }

    write(client, HANDLED).await;
    flush(client).await;
    assert_eq!(run_function(client, HANDLED.count()).await, Vec::from_iter(HANDLED));
    work_in_group(client, HANDLED).await;
    let queue = client.queue("crm");
    let received = receive(&queue, HANDLED.count()).await;
    let rejection = Rejection::GiveUp { reason: REASON.to_owned() };
    assert_eq!(queue.reject(receipts(&received, |n| n == DEAD), rejection).await.unwrap(), []);
    assert_eq!(queue.ack(receipts(&received, |n| n != DEAD)).await.unwrap(), []);
}

async fn create_jobs(client: &Client) {
    let (stream, start) = (name(STREAM), GroupStart::TrimHorizon);
    let deliveries = client.deliveries();
    // No delivery uses the place.
    let place = Place { name: "vault".into(), region: "eu-north-1".into(), key_id: "id".into(), ..Place::default() };
    deliveries.put_place(place, "a-secret-that-opens-nothing").await.unwrap();
    deliveries.put_schema("shop/payments", COLUMNS).await.unwrap();
    let to = |to: &str| DeliverySettings { to: to.to_owned(), every_ms: Some(EVERY_MS), ..Default::default() };
    deliveries.create("archive", &stream, to("file:///archive/"), start).await.unwrap();
    let lake = DeliverySettings { format: "parquet".into(), schema: "shop/payments".into(), ..to("file:///lake/") };
    deliveries.create("lake", &stream, lake, start).await.unwrap();
    // The function has no address: its runtime asks the node for invocations.
    let function = Function { name: "mail".into(), timeout_ms: Some(600_000), ..Function::default() };
    client.functions().put(function, "aSecretOfARuntimeThatOpensNothing0").await.unwrap();
    let trigger = TriggerSettings { function: "mail".into(), batch_size: Some(4), ..TriggerSettings::default() };
    client.triggers().create("notify", &stream, trigger, "", start).await.unwrap();
    let queue = QueueSettings { visibility_ms: Some(VISIBILITY_MS), max_receives: Some(5) };
    client.queues().create("crm", &stream, queue, start).await.unwrap();
    client.groups().create_filtered(&stream, "refunds", start, REFUNDS).await.unwrap();
}

/// Writes the records that wait, leaves gaps in the queue, and renews a lease.
pub(super) async fn fill_log(client: &Client) {
    write(client, WAITING).await;
    let queue = client.queue("crm");
    let received = receive(&queue, ACKNOWLEDGED.len() + IN_FLIGHT.len()).await;
    assert_eq!(queue.ack(receipts(&received, |n| ACKNOWLEDGED.contains(&n))).await.unwrap(), []);
    renew_lease(client, 1).await;
}

pub(super) async fn have_their_settings(client: &Client) {
    let places = client.deliveries().places().await.unwrap();
    let places: Vec<_> = places.iter().map(|one| [&one.name, &one.region, &one.key_id]).collect();
    assert_eq!(places, [["vault", "eu-north-1", "id"]]);
    let schemas = client.deliveries().schemas().await.unwrap();
    let schemas: Vec<_> = schemas.iter().map(|one| [&one.name, &one.columns, &one.deliveries[0]]).collect();
    assert_eq!(schemas, [["shop/payments", COLUMNS, "lake"]]);
    for delivery in DELIVERIES {
        let settings = client.deliveries().describe(delivery).await.unwrap().delivery.unwrap().settings.unwrap();
        assert_eq!((settings.to, settings.every_ms), (format!("file:///{delivery}/"), Some(EVERY_MS)));
    }
    let functions = client.functions().list().await.unwrap();
    let functions: Vec<_> = functions.iter().map(|one| (&*one.name, one.timeout_ms, one.has_secret)).collect();
    assert_eq!(functions, [("mail", Some(600_000), true)]);
    let trigger = client.triggers().describe("notify").await.unwrap().trigger.unwrap().settings.unwrap();
    assert_eq!((&*trigger.function, trigger.batch_size), ("mail", Some(4)));
    let queue = client.queues().find("crm").await.unwrap().settings.unwrap();
    assert_eq!((queue.visibility_ms, queue.max_receives), (Some(VISIBILITY_MS), Some(5)));
    let items = call_table(client, Operation::Scan, json!({})).await;
    assert_eq!(items["Items"], json!([lease("a", 2), lease("b", 1)]));
}

/// Each job handles the records that wait, and no others. The folder for deliveries is empty at first.
pub(super) async fn continue_where_they_were(client: &Client, delivered: &Path, clock: &ManualClock) {
    flush(client).await;
    let objects = |folder| files(&delivered.join(folder)).into_iter().map(|file| std::fs::read(file).unwrap());
    let lines = String::from_utf8(objects("archive").flatten().collect()).unwrap();
    assert_eq!(lines.lines().map(|line| number(line.as_bytes())).collect::<Vec<_>>(), Vec::from_iter(WAITING));
    assert_eq!(objects("lake").map(|object| object.starts_with(b"PAR1")).collect::<Vec<_>>(), [true]);
    assert_eq!(run_function(client, WAITING.count()).await, Vec::from_iter(WAITING));
    work_in_group(client, WAITING).await;
    renew_lease(client, 2).await;
    queue_continues(client, clock).await;
}

async fn queue_continues(client: &Client, clock: &ManualClock) {
    let queue = client.queue("crm");
    let finish = async |numbers: Vec<u64>, receive_count: u32| {
        let received = receive(&queue, numbers.len()).await;
        let found: Vec<_> = received.iter().map(|one| (number(&one.records[0].data), one.receive_count)).collect();
        assert_eq!(found, numbers.into_iter().map(|n| (n, receive_count)).collect::<Vec<_>>());
        assert_eq!(queue.ack(receipts(&received, |_| true)).await.unwrap(), []);
    };
    finish(WAITING.filter(|n| !ACKNOWLEDGED.contains(n) && !IN_FLIGHT.contains(n)).collect(), 1).await;
    clock.advance_ms(2 * VISIBILITY_MS);
    finish(IN_FLIGHT.to_vec(), 2).await;
    let counts = client.queues().describe("crm").await.unwrap().counts.unwrap();
    assert_eq!((counts.visible, counts.in_flight, counts.visible_dead_letters), (0, 0, 1));
    let letters = receive(&queue.clone().dead_letters(), 1).await;
    assert_eq!((number(&letters[0].records[0].data), &*letters[0].reason), (DEAD, REASON));
}

/// Lets the deliveries write all records that wait.
async fn flush(client: &Client) {
    let deliveries = client.deliveries();
    for delivery in DELIVERIES {
        deliveries.flush(delivery).await.unwrap();
        until(delivery, async || has_caught_up(&deliveries.describe(delivery).await.unwrap().shards)).await;
    }
}

/// All files under a folder, by name.
fn files(folder: &Path) -> Vec<PathBuf> {
    let entries = std::fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path());
    let mut found: Vec<_> = entries.flat_map(|path| if path.is_dir() { files(&path) } else { vec![path] }).collect();
    found.sort();
    found
}

/// Is the runtime of the function until it has got so many records, and returns their numbers.
async fn run_function(client: &Client, count: usize) -> Vec<u64> {
    let functions = client.functions();
    let mut numbers = Vec::new();
    let answered = async {
        while numbers.len() < count {
            let Some(taken) = functions.take("mail").await.unwrap() else { continue };
            let event: Value = serde_json::from_slice(&taken.invocation.payload).unwrap();
            let data = event["Records"].as_array().unwrap().iter().map(|one| one["kinesis"]["data"].as_str().unwrap());
            numbers.extend(data.map(|data| number(&base64_simd::STANDARD.decode_to_vec(data).unwrap())));
            let answer = Finish { id: taken.invocation.id.clone(), payload: "{}".into(), ..Finish::default() };
            functions.finish(answer).await.unwrap();
        }
    };
    tokio::time::timeout(READY_TIMEOUT, answered).await.expect("the trigger calls its function");
    let has_finished = async || has_caught_up(&client.triggers().describe("notify").await.unwrap().shards);
    until("the trigger saves its position", has_finished).await;
    numbers
}

/// Expects that a worker of the group gets the refunds among these records.
async fn work_in_group(client: &Client, numbers: Range<u64>) {
    let expected: Vec<u64> = numbers.filter(is_refund).collect();
    let mut worker = client.consumer(&name(STREAM)).group("refunds").member("one").start();
    let mut found = Vec::new();
    while found.len() < expected.len() {
        let batch = tokio::time::timeout(READY_TIMEOUT, worker.next()).await.unwrap().unwrap().unwrap();
        found.extend(batch.records.iter().map(|record| number(&record.data)));
        worker.done(&batch);
    }
    worker.leave().await;
    assert_eq!(found, expected);
}

/// Receives so many records, and sorts them by their numbers.
async fn receive(queue: &Queue, count: usize) -> Vec<ReceivedRecord> {
    let mut received = Vec::new();
    let complete = async {
        while received.len() < count {
            received.extend(queue.receive(count - received.len(), Duration::from_secs(1)).await.unwrap().records);
        }
    };
    tokio::time::timeout(READY_TIMEOUT, complete).await.expect("the queue has the records");
    received.sort_by_key(|one| number(&one.records[0].data));
    received
}

fn receipts(received: &[ReceivedRecord], is_wanted: impl Fn(u64) -> bool) -> Vec<String> {
    received.iter().filter(|one| is_wanted(number(&one.records[0].data))).map(|one| one.receipt.clone()).collect()
}

fn lease(shard: &str, counter: u32) -> Value {
    json!({ "leaseKey": { "S": shard }, "leaseCounter": { "N": counter.to_string() }, "parents": { "SS": ["x"] } })
}

/// Counts the lease `a` up, on the condition that it has this counter.
async fn renew_lease(client: &Client, counter: u32) {
    let request = json!({
        "Key": { "leaseKey": { "S": "a" } },
        "ConditionExpression": "leaseCounter = :was",
        "UpdateExpression": "SET leaseCounter = leaseCounter + :one",
        "ExpressionAttributeValues": { ":was": { "N": counter.to_string() }, ":one": { "N": "1" } },
    });
    call_table(client, Operation::UpdateItem, request).await;
}

async fn call_table(client: &Client, operation: Operation, mut request: Value) -> Value {
    request["TableName"] = "billing".into();
    client.tables().call_json(operation, &request).await.unwrap()
}
