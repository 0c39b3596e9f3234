//! Queues open no way to streams that an access key may not read, and a key of a worker can do no more than work.

use std::time::Duration;

use thalweg_client::queues::QueueSettings;
use thalweg_client::{Client, CreateStream, Credentials, GroupStart, NewAccessKey, Options, Record, StreamName};
use thalweg_server::Auth;
use thalweg_server::dev::{DevCluster, DevOptions};

use crate::trigger_rights::assert_denied;

const WAIT: Duration = Duration::from_secs(20);

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_key_gets_the_records_of_a_queue_only_by_its_actions_for_the_stream() {
    let options = DevOptions { nodes: 1, port: 0, auth: Auth::Required, ..DevOptions::default() };
    let cluster = DevCluster::start(options).await.unwrap();
    let connect = |credentials| {
        let options = Options::new(cluster.ready().endpoints.clone());
        Client::connect(Options { credentials, request_timeout: Duration::from_secs(60), ..options }).unwrap()
    };
    let (operator, orders): (_, StreamName) = (connect(cluster.operator_credentials()), "orders".parse().unwrap());
    operator.streams().create(&orders, CreateStream { shard_count: Some(1), ..Default::default() }).await.unwrap();
    operator.append(&orders, vec![Record::new("k", "job")]).await.unwrap();
    let create = async |client: &Client, name: &str| {
        client.queues().create(name, &orders, QueueSettings::default(), GroupStart::TrimHorizon).await
    };
    // A new cluster refuses queues until it has raised its feature level.
    let created = async { while create(&operator, "crm").await.is_err() {} };
    tokio::time::timeout(Duration::from_secs(120), created).await.expect("the feature level rises");
    let with_key = async |allowed: &[&str], stream: &str| {
        let (allowed, streams) =
            (Some(allowed.iter().map(ToString::to_string).collect()), Some([stream.to_owned()].into()));
        let key = NewAccessKey { allowed, ..Default::default() };
        let key = operator.cluster().create_access_key_for(key, streams).await.unwrap();
        connect(Some(Credentials::new(key.id, key.secret)))
    };

    assert_denied(create(&with_key(&["*Queue*"], "orders").await, "mine").await, "does not allow GetShardIterator");
    assert_denied(with_key(&["*"], "other").await.queue("crm").receive(1, WAIT).await, "ReceiveQueueRecords");

    let worker = with_key(&["ReceiveQueueRecords", "AcknowledgeQueueRecords"], "orders").await;
    assert_denied(worker.queue("crm").dead_letters().receive(1, WAIT).await, "ReceiveDeadLetterQueueRecords");
    assert_denied(worker.queues().seek("crm", GroupStart::Latest).await, "UpdateQueue");
    let received = worker.queue("crm").receive(1, WAIT).await.unwrap().records;
    assert_eq!(worker.queue("crm").ack(vec![received[0].receipt.clone()]).await.unwrap(), []);
    cluster.shutdown().await;
}
