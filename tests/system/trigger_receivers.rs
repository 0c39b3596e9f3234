//! Triggers whose receivers crash, hang, break down and want keys: only a record that is at fault becomes a dead letter.

use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use axum::Router;
use axum::extract::State;
use axum::http::{HeaderMap, StatusCode};
use serde_json::{Value, json};
use thalweg_client::triggers::{TriggerSettings, UpdateTriggerRequest};
use thalweg_client::{Client, GroupStart, Record, StreamName};
use thalweg_test_cluster::{TestCluster, eventually};

use crate::triggers::{PATIENCE, SECRET, all_done, cluster, letters, serve};

#[derive(Default)]
struct Receiver {
    is_broken: bool,
    is_hanging: bool,
    /// The number of records in each call.
    sizes: Vec<usize>,
    taken: Vec<String>,
    headers: HeaderMap,
    largest_body: usize,
}

/// Does what the data of the records say. It repeats the header `Authorization` in its answer.
async fn hook(State(receiver): State<Arc<Mutex<Receiver>>>, headers: HeaderMap, body: String) -> (StatusCode, String) {
    let call: Value = serde_json::from_str(&body).unwrap();
    let records =
        Vec::from_iter(call["records"].as_array().unwrap().iter().map(|record| record["data"].as_str().unwrap()));
    receiver.lock().unwrap().sizes.push(records.len());
    if records.contains(&"invalid") {
        // After a failure that is this slow, a trigger sends no probes.
        tokio::time::sleep(Duration::from_millis(150)).await;
        return (StatusCode::UNPROCESSABLE_ENTITY, String::new());
    }
    if let Some(index) = records.iter().position(|data| *data == "misspelled") {
        let failures = json!([{"ItemIdentifier": call["records"][index]["id"]}]);
        return (StatusCode::OK, format!(r#"{{"Ok":false,"BatchItemFailures":{failures}}}"#));
    }
    if records.contains(&"spoils") {
        let all = call["records"].as_array().unwrap().iter().map(|record| json!({"itemIdentifier": record["id"]}));
        return (StatusCode::OK, json!({"batchItemFailures": Vec::from_iter(all)}).to_string());
    }
    if let Some(status) = records.iter().find_map(|data| data.strip_prefix("status ")) {
        return (status.parse().unwrap(), String::new());
    }
    if records.contains(&"slow") {
        tokio::time::sleep(Duration::from_millis(45 * records.len() as u64)).await;
    }
    if records.contains(&"crash") {
        std::panic::resume_unwind(Box::new("cut off"));
    }
    if records.contains(&"hang") {
        receiver.lock().unwrap().is_hanging = true;
        std::future::pending::<()>().await;
    }
    let mut receiver = receiver.lock().unwrap();
    if receiver.is_broken || records.contains(&"poison") {
        return (StatusCode::INTERNAL_SERVER_ERROR, format!("{:?}", headers.get("authorization")));
    }
    receiver.taken.extend(records.into_iter().map(str::to_owned));
    receiver.headers = headers;
    receiver.largest_body = receiver.largest_body.max(body.len());
    (StatusCode::OK, String::new())
}

/// The trigger `mail` on two shards, without retries.
struct Scene {
    _cluster: TestCluster,
    client: Client,
    orders: StreamName,
    dead: StreamName,
    settings: TriggerSettings,
    receiver: Arc<Mutex<Receiver>>,
}

impl Scene {
    async fn start(settings: TriggerSettings) -> Scene {
        let (_cluster, client, [orders, dead]) = cluster(1, 2).await;
        let receiver = Arc::<Mutex<Receiver>>::default();
        let url = serve(Router::new().fallback(hook).with_state(receiver.clone())).await;
        let settings = TriggerSettings { url, dead_letters: dead.to_string(), retries: Some(0), ..settings };
        client.triggers().create("mail", &orders, settings.clone(), SECRET, GroupStart::TrimHorizon).await.unwrap();
        Scene { _cluster, client, orders, dead, settings, receiver }
    }

    fn receiver(&self) -> MutexGuard<'_, Receiver> {
        self.receiver.lock().unwrap()
    }

    /// The keys `a` and `b` are in different shards.
    async fn put(&self, key: &str, records: &[&str]) {
        let records = records.iter().map(|data| Record::new(key, (*data).to_owned()));
        self.client.append(&self.orders, records.collect()).await.unwrap();
    }

    async fn dead_records(&self) -> Vec<String> {
        all_done(&self.client).await;
        letters(&self.client, &self.dead)
            .await
            .iter()
            .map(|letter| String::from_utf8_lossy(&letter.record.data).into_owned())
            .collect()
    }

    async fn reports(&self, problem: &str) {
        let reports = async || {
            let nodes = self.client.triggers().describe("mail").await.ok()?.nodes;
            nodes.iter().any(|node| node.problem.contains(problem)).then_some(())
        };
        eventually(problem, PATIENCE, reports).await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_receiver_that_is_too_slow_for_a_full_batch_gets_smaller_ones_and_causes_no_dead_letters() {
    let scene = Scene::start(TriggerSettings { timeout_ms: Some(3_000), ..Default::default() }).await;
    scene.put("a", &["slow"; 150]).await;
    assert_eq!(scene.dead_records().await.len(), 0);
    let sizes = scene.receiver().sizes.clone();
    assert!(sizes[0] == 100 && sizes[1..].iter().all(|size| *size <= 25), "{sizes:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn only_the_bad_record_of_a_batch_is_a_dead_letter_however_the_receiver_reports_it() {
    let scene = Scene::start(TriggerSettings::default()).await;
    let bad = ["misspelled", "poison", "spoils"];
    for (index, data) in bad.into_iter().enumerate() {
        scene.put("a", &["1", "2", data, "3"]).await;
        assert_eq!(scene.dead_records().await, bad[..=index]);
    }
    assert_eq!(scene.receiver().taken.concat(), "123123123");
}

#[tokio::test(flavor = "multi_thread")]
async fn invalid_records_in_a_row_are_no_outage() {
    let scene = Scene::start(TriggerSettings { batch_size: Some(1), ..Default::default() }).await;
    scene.put("a", &[&["invalid"; 5][..], &["good"]].concat()).await;
    assert_eq!(scene.dead_records().await, ["invalid"; 5]);
    assert_eq!(scene.receiver().sizes, [1; 6]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_record_at_which_the_receiver_drops_the_connection_is_singled_out() {
    let scene = Scene::start(TriggerSettings::default()).await;
    scene.put("a", &["1", "2", "crash", "3"]).await;
    assert_eq!(scene.dead_records().await, ["crash"]);
    assert_eq!(scene.receiver().taken, ["1", "2", "3"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn records_for_which_a_proxy_always_returns_an_error_do_not_block_their_shard() {
    let scene = Scene::start(TriggerSettings::default()).await;
    scene.put("a", &["1", "status 502", "2", "status 504", "3"]).await;
    assert_eq!(scene.dead_records().await, ["status 502", "status 504"]);
    scene.receiver().taken.dedup();
    assert_eq!(scene.receiver().taken, ["1", "2", "3"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_outage_costs_three_dead_letters_which_go_back_to_this_trigger_alone() {
    let scene = Scene::start(TriggerSettings::default()).await;
    scene.receiver().is_broken = true;
    scene.put("a", &["1", "poison", "3", "4", "5", "6"]).await;
    scene.reports("3 records in a row").await;
    scene.receiver().is_broken = false;
    assert_eq!(scene.dead_records().await, ["1", "poison", "3"]);

    let put_back = scene.client.dead_letters(&scene.dead).put_back_for_trigger("mail").await.unwrap();
    assert_eq!((put_back.records, put_back.failed), (2, 1));
    assert_eq!(scene.dead_records().await, ["poison"]);
    assert!(scene.receiver().taken.concat().ends_with("45613"));
}

#[tokio::test(flavor = "multi_thread")]
async fn many_bad_records_in_a_row_do_not_hold_the_good_one_behind_them() {
    let scene = Scene::start(TriggerSettings::default()).await;
    scene.put("a", &[&["poison"; 7][..], &["good"]].concat()).await;
    assert_eq!(scene.dead_records().await, ["poison"; 7]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_change_waits_only_in_the_shard_whose_call_hangs() {
    let scene = Scene::start(TriggerSettings { timeout_ms: Some(900_000), ..Default::default() }).await;
    scene.put("a", &["hang"]).await;
    eventually("a call hangs", PATIENCE, async || scene.receiver().is_hanging.then_some(())).await.unwrap();
    let smaller = TriggerSettings { batch_bytes: Some(5_000), ..scene.settings.clone() };
    scene.client.triggers().update("mail", smaller, 0).await.unwrap();
    scene.reports("a call that started before the last change").await;
    scene.put("b", &[&*"\"".repeat(500); 20]).await;
    eventually("the other shard goes on", PATIENCE, async || (scene.receiver().taken.len() == 20).then_some(()))
        .await
        .unwrap();
    assert!((2_500..=5_000).contains(&scene.receiver().largest_body));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_webhook_gets_its_header_and_two_signatures_and_nothing_shows_them() {
    let scene = Scene::start(TriggerSettings::default()).await;
    let triggers = scene.client.triggers();
    let change = UpdateTriggerRequest {
        name: "mail".to_owned(),
        headers: [("Authorization".to_owned(), "Bearer open-sesame".to_owned())].into(),
        secret: format!("whsec_{}", "A".repeat(32)),
        keep_old_secret: true,
        ..Default::default()
    };
    let changed = triggers.update_as(change).await.unwrap();
    assert!(changed.has_old_secret && changed.header_names == ["authorization"]);
    let has_header = async || {
        scene.put("a", &["1"]).await;
        scene.receiver().headers.get("authorization").cloned()
    };
    assert_eq!(eventually("the header is sent", PATIENCE, has_header).await.unwrap(), "Bearer open-sesame");
    assert_eq!(scene.receiver().headers["webhook-signature"].to_str().unwrap().split(' ').count(), 2);

    scene.put("a", &["poison"]).await;
    all_done(&scene.client).await;
    assert!(letters(&scene.client, &scene.dead).await[0].reason.contains("\"***\""));
    let elsewhere = TriggerSettings { url: serve(Router::new()).await, ..scene.settings.clone() };
    assert!(triggers.update("mail", elsewhere, 0).await.unwrap_err().to_string().contains("a different host"));
}
