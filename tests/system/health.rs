//! The health of readers in a cluster of three nodes: all nodes say the same, and the counts outlast a restart.

use std::sync::Arc;
use std::sync::atomic::{AtomicU16, Ordering};
use std::time::Duration;

use axum::Router;
use axum::http::{StatusCode, Uri};
use thalweg_client::readers::{ReaderHealth, ReaderState};
use thalweg_client::triggers::TriggerSettings;
use thalweg_client::{Client, GroupStart, Record, StreamName};
use thalweg_test_cluster::{CLOCK_AHEAD_HOURS, ClusterOptions, TestCluster, eventually};

use crate::triggers::{SECRET, serve};

const PATIENCE: Duration = Duration::from_secs(90);
const START: GroupStart = GroupStart::TrimHorizon;

async fn put(client: &Client, stream: &StreamName, records: u32) {
    client.append(stream, (0..records).map(|key| Record::new(key.to_string(), "x")).collect()).await.unwrap();
}

async fn becomes(client: &Client, name: &str, state: ReaderState, also: fn(&ReaderHealth) -> bool) -> ReaderHealth {
    let health = async || client.readers().named(name).health().await.ok()?.readers.pop();
    let as_wanted = async || health().await.filter(|health| health.state() == state && also(health));
    match eventually("the reader is as wanted", PATIENCE, as_wanted).await {
        Ok(health) => health,
        Err(_) => panic!("`{name}` is not {state:?}: {:#?}", health().await),
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn failures_dead_letters_and_expired_records_are_shown_and_counted() {
    let options = ClusterOptions::new(env!("CARGO_BIN_EXE_test-node")).set("THALWEG_OUTGOING_HOSTS", "127.0.0.1");
    let mut cluster = TestCluster::start(options.set("THALWEG_RETENTION_INTERVAL", "1s")).await.unwrap();
    let client = cluster.client();
    let [orders, dead, again]: [StreamName; 3] = ["orders", "dead", "again"].map(|name| name.parse().unwrap());
    for (stream, shards) in [(&orders, 3), (&dead, 1), (&again, 1)] {
        cluster.create_stream(stream, shards).await.unwrap();
    }
    let status = Arc::new(AtomicU16::new(503));
    let answered = status.clone();
    let echo = async move |uri: Uri| match StatusCode::from_u16(answered.load(Ordering::SeqCst)).unwrap() {
        status if uri.query() == Some("token=hush") => (status, uri.to_string()),
        _ => (StatusCode::UNAUTHORIZED, String::new()),
    };
    let url = format!("{}/in?token=hush", serve(Router::new().fallback(echo)).await);
    let settings = TriggerSettings { url, dead_letters: dead.to_string(), retries: Some(0), ..Default::default() };
    let shown = client.triggers().create("mail", &orders, settings, SECRET, START).await.unwrap().settings.unwrap();
    assert!(shown.url.ends_with("?token=***"), "{shown:?}");
    client.triggers().update("mail", TriggerSettings { batch_size: Some(50), ..shown }, 0).await.unwrap();
    client.groups().create(&orders, "forgotten", START).await.unwrap();
    client.queues().create("crm", &orders, Default::default(), START).await.unwrap();

    put(&client, &orders, 20).await;
    let failing = becomes(&client, "mail", ReaderState::Failing, |health| health.records_behind == 20).await;
    assert!(failing.reason().contains("503") && !format!("{failing:?}").contains("hush"), "{failing:?}");
    status.store(200, Ordering::SeqCst);
    let mended = becomes(&client, "mail", ReaderState::Active, |health| health.records_done == 20).await;
    assert!(mended.last_success_ms > 0 && mended.last_error.contains("503"), "{mended:?}");

    status.store(422, Ordering::SeqCst);
    put(&client, &orders, 2).await;
    becomes(&client, "mail", ReaderState::DeadLetters, |health| health.records_dead == 2).await;
    client.dead_letters(&dead).put_back(Some(&again)).await.unwrap();
    becomes(&client, "mail", ReaderState::Active, |health| health.records_behind == 0).await;
    client.triggers().pause("mail", true).await.unwrap();

    for node in cluster.nodes() {
        node.set(CLOCK_AHEAD_HOURS, "30");
    }
    cluster.kill_all().unwrap();
    cluster.restart_all().await.unwrap();
    for name in ["forgotten", "crm"] {
        becomes(&client, name, ReaderState::LostRecords, |health| health.records_expired == 22).await;
    }
    let paused = becomes(&client, "mail", ReaderState::Paused, |health| health.conditions.len() == 1).await;
    assert_eq!((paused.records_done, paused.records_dead, paused.records_expired), (20, 2, 0));
    let line = r#"thalweg_reader_state{kind="queue",stream="orders",reader="crm",state="lost-records"} 1"#;
    let nodes = &*cluster.nodes();
    let is_reported_once = async || {
        let all = futures::future::try_join_all(nodes.iter().map(|node| node.metrics())).await.ok()?;
        (all.concat().matches(line).count() == 1).then_some(())
    };
    eventually("one node reports the state", PATIENCE, is_reported_once).await.unwrap();
}
