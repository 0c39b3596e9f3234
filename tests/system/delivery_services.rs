//! Deliveries to services: small servers on loopback stand for a log collector and for OpenSearch.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use axum::Router;
use axum::extract::State;
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse, Response};
use axum::routing::post;
use serde_json::{Value, json};
use thalweg_client::deliveries::{DeliverySettings, Place};
use thalweg_client::{CallError, Client, GroupStart, Record, StreamName};
use thalweg_test_cluster::{ClusterOptions, TestCluster, eventually};

const PATIENCE: Duration = Duration::from_secs(60);

/// What a service has got, by the id of the request or of the document.
type Got = Arc<Mutex<BTreeMap<String, Vec<String>>>>;

async fn serve(router: Router) -> String {
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    tokio::spawn(async move { axum::serve(listener, router).await.unwrap() });
    url
}

/// Takes records as a log collector does, but none that contains `poison`.
async fn collect(State(got): State<Got>, headers: HeaderMap, body: String) -> Response {
    let request: Value = serde_json::from_str(&body).unwrap();
    let id = request["requestId"].as_str().unwrap().to_owned();
    assert_eq!(headers["x-amz-firehose-request-id"], id.as_str());
    if headers.get("x-amz-firehose-access-key").is_none_or(|key| key != "secret") {
        return StatusCode::UNAUTHORIZED.into_response();
    }
    let data = |record: &Value| {
        let data = base64_simd::STANDARD.decode_to_vec(record["data"].as_str().unwrap()).unwrap();
        String::from_utf8(data).unwrap()
    };
    let records: Vec<String> = request["records"].as_array().unwrap().iter().map(data).collect();
    let answer = json!({"requestId": id, "timestamp": request["timestamp"]});
    if records.iter().any(|record| record.contains("poison")) {
        return (StatusCode::BAD_REQUEST, answer.to_string()).into_response();
    }
    got.lock().unwrap().insert(id, records);
    answer.to_string().into_response()
}

/// Indexes documents, but none that has the member `poison`.
async fn index(State(got): State<Got>, body: String) -> String {
    let lines: Vec<Value> = body.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    let answer = |pair: &[Value]| {
        if pair[1].get("poison").is_some() {
            return json!({"index": {"status": 400, "error": {"type": "mapper_parsing_exception"}}});
        }
        let id = format!("{}/{}", pair[0]["index"]["_index"], pair[0]["index"]["_id"]);
        got.lock().unwrap().insert(id, vec![pair[1].to_string()]);
        json!({"index": {"status": 201}})
    };
    let items: Vec<Value> = lines.chunks(2).map(answer).collect();
    let has_errors = items.iter().any(|item| item["index"]["status"] != 201);
    json!({"took": 1, "errors": has_errors, "items": items}).to_string()
}

async fn cluster(errors: &std::path::Path) -> (TestCluster, Client, StreamName) {
    let options = ClusterOptions::new(env!("CARGO_BIN_EXE_test-node")).set("THALWEG_OUTGOING_HOSTS", "127.0.0.1");
    let options = options.set("THALWEG_OUTGOING_DIR", errors.to_str().unwrap());
    let cluster = TestCluster::start(options).await.unwrap();
    let (client, stream): (_, StreamName) = (cluster.client(), "orders".parse().unwrap());
    cluster.create_stream(&stream, 1).await.unwrap();
    (cluster, client, stream)
}

/// Delivers to `to` with the key of the service at `endpoint`.
async fn deliver(client: &Client, stream: &StreamName, endpoint: String, to: String) -> Result<(), CallError> {
    let place = Place { name: "collector".to_owned(), endpoint, key_id: "user".to_owned(), ..Place::default() };
    client.deliveries().put_place(place, "secret").await.unwrap();
    let settings = DeliverySettings {
        to,
        place: "collector".to_owned(),
        errors: "file:///errors/".to_owned(),
        every_ms: Some(0),
        ..DeliverySettings::default()
    };
    client.deliveries().create("logs", stream, settings, GroupStart::TrimHorizon).await.map(drop)
}

/// The records in the error output.
fn refused(folder: &std::path::Path) -> Vec<String> {
    let mut folders = vec![folder.join("errors")];
    let mut lines = Vec::new();
    while let Some(folder) = folders.pop() {
        for entry in std::fs::read_dir(folder).into_iter().flatten() {
            let path = entry.unwrap().path();
            match path.is_dir() {
                true => folders.push(path),
                false => lines.extend(std::fs::read_to_string(path).unwrap().lines().map(str::to_owned)),
            }
        }
    }
    let record = |line: &String| {
        let line: Value = serde_json::from_str(line).unwrap();
        let data = base64_simd::STANDARD.decode_to_vec(line["rawData"].as_str().unwrap()).unwrap();
        String::from_utf8(data).unwrap()
    };
    lines.iter().map(record).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_log_collector_gets_all_records_but_those_that_it_refuses() {
    let (got, errors) = (Got::default(), tempfile::tempdir().unwrap());
    let url = serve(Router::new().route("/in", post(collect)).with_state(got.clone())).await;
    let (_cluster, client, stream) = cluster(errors.path()).await;
    let producer = client.producer(&stream).build();
    let texts: Vec<String> =
        (0..50).map(|number| if number == 33 { "poison".to_owned() } else { number.to_string() }).collect();
    for text in &texts {
        producer.send(Record::new("k", text.clone())).await.unwrap().await.unwrap();
    }
    deliver(&client, &stream, url.clone(), format!("{url}/in")).await.unwrap();
    let wanted: Vec<String> = texts.iter().filter(|text| *text != "poison").cloned().collect();
    let has_all = async || {
        let mut all: Vec<u32> = got.lock().unwrap().values().flatten().map(|text| text.parse().unwrap()).collect();
        all.sort_unstable();
        (all.iter().map(u32::to_string).eq(wanted.iter().cloned()) && refused(errors.path()) == ["poison"])
            .then_some(())
    };
    eventually("the collector has the records", PATIENCE, has_all).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_search_cluster_has_a_document_for_each_record_that_is_one() {
    let (got, errors) = (Got::default(), tempfile::tempdir().unwrap());
    let url = serve(Router::new().route("/_bulk", post(index)).with_state(got.clone())).await;
    let (_cluster, client, stream) = cluster(errors.path()).await;
    let producer = client.producer(&stream).build();
    for text in ["{\"n\":\n1}", "no document", r#"{"n":2}"#, r#"{"poison":1}"#, "[3]"] {
        producer.send(Record::new("k", text)).await.unwrap().await.unwrap();
    }
    deliver(&client, &stream, url.clone(), format!("opensearch+{url}/orders")).await.unwrap();
    let has_all = async || {
        let documents: Vec<String> = got.lock().unwrap().values().flatten().cloned().collect();
        let mut refused = refused(errors.path());
        refused.sort();
        (documents == [r#"{"n":1}"#, r#"{"n":2}"#] && refused == ["[3]", "no document", r#"{"poison":1}"#])
            .then_some(())
    };
    eventually("the documents are there", PATIENCE, has_all).await.unwrap();
    assert!(got.lock().unwrap().keys().all(|id| id.starts_with("\"orders\"/")));
}

#[tokio::test(flavor = "multi_thread")]
async fn the_secret_of_a_place_goes_to_no_other_address() {
    let (own, other, errors) = (serve(Router::new()).await, serve(Router::new()).await, tempfile::tempdir().unwrap());
    let (_cluster, client, stream) = cluster(errors.path()).await;
    for (endpoint, to) in [(own.clone(), other.clone()), (own, format!("opensearch+{other}/x")), (String::new(), other)]
    {
        let refused = deliver(&client, &stream, endpoint, to).await.unwrap_err().to_string();
        assert!(refused.contains("its secret is sent only to its own URL"), "{refused}");
    }
}
