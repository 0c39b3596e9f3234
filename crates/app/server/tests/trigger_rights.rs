//! Triggers open no way to streams that an access key may not read or write.

use std::fmt::Debug;
use std::time::Duration;

use thalweg_client::triggers::TriggerSettings;
use thalweg_client::{CallError, Client, CreateStream, Credentials, GroupStart, NewAccessKey, Options, StreamName};
use thalweg_proto::errors::Reason;
use thalweg_server::Auth;
use thalweg_server::dev::{DevCluster, DevOptions};

#[track_caller]
pub(crate) fn assert_denied(outcome: Result<impl Debug, CallError>, text: &str) {
    let refused = outcome.unwrap_err();
    assert_eq!(refused.reason(), Some(Reason::PermissionDenied), "{refused}");
    assert!(refused.to_string().contains(text), "{refused}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_key_sets_up_a_trigger_only_if_it_may_read_the_stream_and_write_the_dead_letters() {
    let options = DevOptions { nodes: 1, port: 0, auth: Auth::Required, ..DevOptions::default() };
    let cluster = DevCluster::start(options).await.unwrap();
    let connect = |credentials| {
        let options = Options::new(cluster.ready().endpoints.clone());
        Client::connect(Options { credentials, request_timeout: Duration::from_secs(60), ..options }).unwrap()
    };
    let operator = connect(cluster.operator_credentials());
    let [orders, dead]: [StreamName; 2] = ["orders", "dead"].map(|name| name.parse().unwrap());
    for stream in [&orders, &dead] {
        operator.streams().create(stream, CreateStream { shard_count: Some(1), ..Default::default() }).await.unwrap();
    }
    let with_key = async |allowed: &[&str]| {
        let allowed = Some(allowed.iter().map(ToString::to_string).collect());
        let key = operator.cluster().create_access_key(NewAccessKey { allowed, ..Default::default() }).await.unwrap();
        connect(Some(Credentials::new(key.id, key.secret))).triggers()
    };
    // It answers no call.
    let function = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let plain = TriggerSettings {
        function: format!("http://{}", function.local_addr().unwrap()),
        timeout_ms: Some(100),
        ..Default::default()
    };
    let (with_letters, start) =
        (TriggerSettings { dead_letters: dead.to_string(), ..plain.clone() }, GroupStart::TrimHorizon);

    let writer = with_key(&["*Trigger", "Get*", "PutRecords"]).await;
    // A new cluster refuses triggers until it has raised its feature level.
    let created = async {
        loop {
            match writer.create("mail", &orders, with_letters.clone(), "", start).await {
                Err(error) if error.reason() == Some(Reason::InUse) => {}
                created => break created.unwrap(),
            }
        }
    };
    tokio::time::timeout(Duration::from_secs(120), created).await.expect("the feature level rises");

    let back = TriggerSettings { dead_letters: orders.to_string(), ..plain.clone() };
    assert!(writer.create("back", &dead, back, "", start).await.unwrap_err().to_string().contains("endless loop"));

    let reader = with_key(&["*Trigger", "Get*"]).await;
    assert_denied(reader.create("mine", &orders, with_letters.clone(), "", start).await, "does not allow PutRecords");
    assert_denied(reader.update("mail", with_letters, 0).await, "does not allow PutRecords");
    reader.update("mail", plain.clone(), 0).await.unwrap();

    let blind = with_key(&["*Trigger"]).await;
    assert_denied(blind.create("mine", &orders, plain.clone(), "", start).await, "does not allow GetShardIterator");
    assert_denied(blind.update("mail", plain.clone(), 0).await, "does not allow GetShardIterator");
    operator.append(&orders, vec![thalweg_client::Record::new("k", "private")]).await.unwrap();
    for (key, shown) in [(&reader, "did not respond"), (&blind, "use an access key that is allowed to read the stream")]
    {
        let fails = async {
            while !key.describe("mail").await.unwrap().nodes.iter().any(|node| node.problem.contains(shown)) {}
        };
        tokio::time::timeout(Duration::from_secs(120), fails).await.expect(shown);
    }
    assert!(blind.pause("mail", true).await.unwrap().paused, "that sends no record elsewhere");

    let other = with_key(&["Get*", "PutRecords"]).await;
    assert_denied(other.create("mine", &orders, plain, "", start).await, "does not allow CreateTrigger");
    assert_denied(other.delete("mail").await, "does not allow DeleteTrigger");
    cluster.shutdown().await;
}
