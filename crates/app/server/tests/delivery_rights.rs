//! Deliveries open no way to records that an access key may not read.

use std::fmt::Debug;
use std::time::Duration;

use thalweg_client::deliveries::DeliverySettings;
use thalweg_client::{
    CallError, Client, CreateStream, Credentials, Edit, GroupStart, NewAccessKey, Options, StreamPatch,
};
use thalweg_proto::errors::Reason;
use thalweg_server::Auth;
use thalweg_server::dev::{DevCluster, DevOptions};

#[track_caller]
fn assert_denied(outcome: Result<impl Debug, CallError>, text: &str) {
    let refused = outcome.unwrap_err();
    assert_eq!(refused.reason(), Some(Reason::PermissionDenied), "{refused}");
    assert!(refused.to_string().contains(text), "{refused}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_a_key_that_may_read_a_stream_creates_redirects_or_previews_its_deliveries() {
    let options = DevOptions { nodes: 1, port: 0, auth: Auth::Required, ..DevOptions::default() };
    let cluster = DevCluster::start(options).await.unwrap();
    let connect = |credentials| {
        let options = Options::new(cluster.ready().endpoints.clone());
        Client::connect(Options { credentials, request_timeout: Duration::from_secs(60), ..options }).unwrap()
    };
    let (operator, orders) = (connect(cluster.operator_credentials()), "orders".parse().unwrap());
    operator.streams().create(&orders, CreateStream { shard_count: Some(1), ..CreateStream::default() }).await.unwrap();
    let with_key = async |allowed: &[&str]| {
        let allowed = Some(allowed.iter().map(ToString::to_string).collect());
        let key = operator.cluster().create_access_key(NewAccessKey { allowed, ..Default::default() }).await.unwrap();
        connect(Some(Credentials::new(key.id, key.secret))).deliveries()
    };
    let to = |prefix: &str| DeliverySettings { to: format!("s3://lake/{prefix}/"), ..DeliverySettings::default() };
    let start = GroupStart::TrimHorizon;

    let reader = with_key(&["*Delivery", "UsePlace", "Get*"]).await;
    // A new cluster refuses deliveries until it has raised its feature level.
    let created = async {
        loop {
            match reader.create("archive", &orders, to("a"), start).await {
                Err(error) if error.reason() == Some(Reason::InUse) => {}
                created => break created.unwrap(),
            }
        }
    };
    tokio::time::timeout(Duration::from_secs(120), created).await.expect("the feature level rises");
    reader.preview("archive", &orders, to("a")).await.unwrap();

    let without_places = with_key(&["*Delivery", "Get*"]).await;
    assert_denied(without_places.create("mine", &orders, to("b"), start).await, "does not allow UsePlace");
    assert_denied(without_places.update("archive", to("b"), 0).await, "does not allow UsePlace");

    let blind = with_key(&["*Delivery", "UsePlace"]).await;
    assert_denied(blind.create("mine", &orders, to("b"), start).await, "does not allow GetShardIterator");
    assert_denied(blind.update("archive", to("b"), 0).await, "does not allow GetShardIterator");
    assert_denied(blind.preview("mine", &orders, to("b")).await, "does not allow GetShardIterator");
    assert!(blind.pause("archive", true).await.unwrap().paused, "that sends no record elsewhere");

    let set_policy = async |effect: &str, action: &str| {
        let policy = format!(r#"{{"Statement":{{"Effect":"{effect}","Principal":"*","Action":"kinesis:{action}"}}}}"#);
        let patch = StreamPatch { policy: Edit::Set(policy), ..StreamPatch::default() };
        operator.streams().update(&orders, &patch).await.unwrap();
    };
    set_policy("Allow", "*").await;
    blind.preview("mine", &orders, to("b")).await.unwrap();
    assert_denied(without_places.update("archive", to("b"), 0).await, "does not allow UsePlace");

    set_policy("Deny", "GetRecords").await;
    assert_denied(reader.update("archive", to("b"), 0).await, "a resource policy denies GetRecords");
    assert_denied(reader.preview("mine", &orders, to("b")).await, "a resource policy denies GetRecords");
    cluster.shutdown().await;
}
