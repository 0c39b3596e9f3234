//! Groups and jobs read cold records. While they cannot, they wait and say why.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use axum::Router;
use serde_json::Value;
use thalweg_client::deliveries::DeliverySettings;
use thalweg_client::readers::{ReaderHealth, ReaderState};
use thalweg_client::triggers::TriggerSettings;
use thalweg_client::{Client, Edit, GroupStart, NodeId, Record};
use thalweg_test_cluster::eventually;
use thalweg_types::{Clock, SystemClock};

use super::lost::abandon;
use super::storage::{Bucket, Gate};
use super::{DAY, PATIENCE, SHARD, keep_local, one_node, orders, size_is, tier};
use crate::triggers::{SECRET, serve};

const TEXTS: [&str; 5] = ["a", "b", "c", "d", "e"];

fn data(record: &Value) -> String {
    record["data"].as_str().unwrap().to_owned()
}

/// Starts the delivery `archive`.
async fn deliver(client: &Client, bucket: &Bucket) {
    let to = format!("{}/delivered/", bucket.url());
    let settings = DeliverySettings { to, format: "json_lines".to_owned(), every_ms: Some(300), ..Default::default() };
    client.deliveries().create("archive", &orders(), settings, GroupStart::TrimHorizon).await.unwrap();
}

/// Waits for this many records of the delivery.
async fn delivered(bucket: &Bucket, count: usize) -> Vec<String> {
    let mut delivered = Vec::new();
    let all_delivered = async || {
        for name in bucket.names("/delivered/").await {
            let lines = String::from_utf8(bucket.take(&name).await.to_vec()).unwrap();
            delivered.extend(lines.lines().map(|line| data(&serde_json::from_str(line).unwrap())));
        }
        (delivered.len() >= count).then_some(())
    };
    eventually("the delivery writes", PATIENCE, all_delivered).await.unwrap();
    delivered
}

/// Starts the trigger `mail`, and returns the records with which it calls.
async fn trigger(client: &Client) -> Arc<Mutex<Vec<String>>> {
    let called = Arc::new(Mutex::new(Vec::new()));
    let seen = called.clone();
    let hook = async move |body: String| {
        let body: Value = serde_json::from_str(&body).unwrap();
        seen.lock().unwrap().extend(body["records"].as_array().unwrap().iter().map(data));
    };
    let settings = TriggerSettings { url: serve(Router::new().fallback(hook)).await, ..TriggerSettings::default() };
    client.triggers().create("mail", &orders(), settings, SECRET, GroupStart::TrimHorizon).await.unwrap();
    called
}

#[tokio::test(flavor = "multi_thread")]
async fn a_delivery_and_a_trigger_get_each_record_once_across_an_outage_and_the_border() {
    let bucket = Bucket::in_memory().await;
    let (_cluster, client) = one_node(&bucket, DAY).await;
    tier(&client, &TEXTS[..2]).await;
    tier(&client, &TEXTS[2..4]).await;
    keep_local(&client, Edit::Clear).await;
    size_is(&client, "nothing is due", |size| size.tiering_behind_seconds == 0).await;
    client.append(&orders(), vec![Record::new("key", TEXTS[4])]).await.unwrap();

    deliver(&client, &bucket).await;
    bucket.set(Gate::Closed);
    let called = trigger(&client).await;
    tokio::time::sleep(Duration::from_secs(4)).await;
    bucket.set(Gate::Open);

    let all_called = async || Some(called.lock().unwrap().clone()).filter(|called| called.len() >= TEXTS.len());
    assert_eq!(eventually("the trigger calls", PATIENCE, all_called).await.unwrap(), TEXTS);
    assert_eq!(delivered(&bucket, TEXTS.len()).await, TEXTS);
}

async fn is_failing(client: &Client, reader: &str, cause: &str) {
    let health = async || client.readers().named(reader).health().await.ok()?.readers.pop();
    let is_told =
        |health: &ReaderHealth| health.state() == ReaderState::Failing && format!("{health:?}").contains(cause);
    let told = eventually(&format!("{reader} is failing"), PATIENCE, async || health().await.filter(is_told)).await;
    assert!(told.unwrap().millis_behind > 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_group_gets_the_records_before_a_missing_object_once_and_only_its_health_names_the_object() {
    let bucket = Bucket::in_memory().await;
    let (mut cluster, client) = one_node(&bucket, DAY).await;
    for text in &TEXTS[..3] {
        tier(&client, &[text]).await;
    }
    client.groups().create(&orders(), "billing", GroupStart::TrimHorizon).await.unwrap();
    client.groups().create(&orders(), "recent", GroupStart::Latest).await.unwrap();
    let name = bucket.tiered().await.remove(1);
    let content = bucket.take(&name).await;
    bucket.set(Gate::Hangs);
    // The node has the records in memory.
    cluster.node(NodeId(1)).kill().unwrap();
    cluster.restart_all().await.unwrap();
    is_failing(&client, "billing", "cannot read tiered records").await;
    let recent = async || client.readers().named("recent").health().await.ok()?.readers.pop();
    let is_active = async || recent().await.filter(|health| health.state() == ReaderState::Active);
    eventually("a reader without cold records is not affected", PATIENCE, is_active).await.unwrap();

    bucket.set(Gate::Open);
    let mut worker = client.consumer(&orders()).group("billing").member("a").start();
    let first = worker.next().await.unwrap().unwrap();
    assert_eq!(first.records.len(), 1);
    let again = tokio::time::timeout(Duration::from_secs(2), worker.next()).await;
    assert!(again.is_err(), "{again:?}");
    worker.done_up_to(first.lease, first.records[0].sequence_number);
    is_failing(&client, "billing", "is missing").await;
    bucket.put(&name, content).await;
    let next = worker.next().await.unwrap().unwrap();
    assert_eq!((next.lease, &next.records[0].data[..]), (first.lease, &b"b"[..]));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_trim_counts_the_records_that_a_group_loses_in_several_objects() {
    let bucket = Bucket::in_memory().await;
    let (_cluster, client) = one_node(&bucket, DAY).await;
    client.groups().create(&orders(), "billing", GroupStart::TrimHorizon).await.unwrap();
    client.append(&orders(), vec![Record::new("key", "many"); 100]).await.unwrap();
    for text in TEXTS {
        tier(&client, &[text]).await;
    }
    client.streams().trim(&orders(), SystemClock.now()).await.unwrap();
    let health = async || client.readers().named("billing").health().await.ok()?.readers.pop();
    let lost = eventually("the loss is counted", PATIENCE, async || health().await.filter(|it| it.records_expired > 0));
    assert_eq!(lost.await.unwrap().records_expired, 105);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_waiting_group_and_jobs_continue_in_the_children_of_a_shard_whose_last_object_is_abandoned() {
    let bucket = Bucket::in_memory().await;
    let (mut cluster, client) = one_node(&bucket, DAY).await;
    for text in &TEXTS[..4] {
        tier(&client, &[text]).await;
    }
    let names = bucket.tiered().await;
    client.streams().split(&orders(), SHARD, None).await.unwrap();
    tier(&client, &TEXTS[4..]).await;
    // The node has the records in memory.
    cluster.kill_all().unwrap();
    bucket.take(&names[1]).await;
    bucket.take(&names[3]).await;
    cluster.restart_all().await.unwrap();

    deliver(&client, &bucket).await;
    let called = trigger(&client).await;
    client.groups().create(&orders(), "billing", GroupStart::TrimHorizon).await.unwrap();
    let mut worker = client.consumer(&orders()).group("billing").member("a").start();
    let worked = tokio::spawn(async move {
        let mut worked = Vec::new();
        while worked.len() < 3 {
            let batch = worker.next().await.unwrap().unwrap();
            worked.extend(batch.records.iter().map(|record| record.data.clone()));
            batch.records.last().inspect(|last| worker.done_up_to(batch.lease, last.sequence_number));
        }
        worked
    });
    for reader in ["archive", "mail", "billing"] {
        is_failing(&client, reader, "is missing").await;
    }
    abandon(&client, &names[1]).await;
    abandon(&client, &names[3]).await;

    assert_eq!(tokio::time::timeout(PATIENCE, worked).await.unwrap().unwrap(), ["a", "c", "e"]);
    let all_called = async || Some(called.lock().unwrap().clone()).filter(|called| called.len() >= 3);
    assert_eq!(eventually("the trigger calls", PATIENCE, all_called).await.unwrap(), ["a", "c", "e"]);
    let mut delivered = delivered(&bucket, 3).await;
    delivered.sort();
    assert_eq!(delivered, ["a", "c", "e"]);
    for reader in ["archive", "mail"] {
        let health = async || client.readers().named(reader).health().await.ok()?.readers.pop();
        let is_active = async || health().await.filter(|health| health.state() == ReaderState::Active);
        eventually(&format!("{reader} is active"), PATIENCE, is_active).await.unwrap();
    }
}
