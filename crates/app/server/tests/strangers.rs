//! gRPC calls where access keys are required: they need a key, wherever they come from.

use std::time::{Duration, Instant};

use thalweg_client::{
    Client, CreateStream, Credentials, NewAccessKey, Options, Position, ProduceError, ReadOptions, Reason, Record,
    Secret, ShardId, StreamName, TailOptions,
};
use thalweg_server::Auth;
use thalweg_server::dev::{DevCluster, DevOptions};

/// The time limit of every call.
const TIMEOUT: Duration = Duration::from_secs(60);

fn client(cluster: &DevCluster, credentials: Option<Credentials>) -> Client {
    let options = Options::new(cluster.ready().endpoints.clone());
    Client::connect(Options { credentials, request_timeout: TIMEOUT, ..options }).unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_caller_on_the_nodes_own_machine_needs_a_key_too() {
    let options = DevOptions { nodes: 3, port: 0, auth: Auth::Required, ..DevOptions::default() };
    let cluster = DevCluster::start(options).await.unwrap();
    let orders = "orders".parse().unwrap();

    let operator = client(&cluster, cluster.operator_credentials());
    operator.streams().create(&orders, CreateStream { shard_count: Some(3), ..CreateStream::default() }).await.unwrap();
    let made = operator.cluster().create_access_key(NewAccessKey::default()).await.unwrap();
    let with_key = client(&cluster, Some(Credentials::new(&made.id, made.secret.clone())));
    with_key.append(&orders, vec![Record::new("k", "with a key")]).await.unwrap();

    // Until all nodes have reported their version, they may include one whose front shows no key.
    let closed = async {
        for endpoint in &cluster.ready().endpoints {
            let stranger = Client::connect(Options::new([endpoint.clone()])).unwrap();
            while stranger.streams().list().await.is_ok() {
                tokio::time::sleep(Duration::from_millis(50)).await;
            }
        }
    };
    tokio::time::timeout(Duration::from_secs(60), closed).await.expect("the cluster demands keys");
    let wrong = Credentials::new(&made.id, Secret::new("wrong"));
    for (credentials, said) in [(None, "requires an access key"), (Some(wrong), "check AWS_SECRET_ACCESS_KEY")] {
        let stranger = client(&cluster, credentials);
        let begun = Instant::now();
        let refused = stranger.append(&orders, vec![Record::new("k", "without")]).await.unwrap_err();
        assert!(begun.elapsed() < TIMEOUT, "after {:?}", begun.elapsed());
        let ProduceError::Refused(error) = refused.first() else { panic!("{refused}") };
        assert_eq!(error.reason, Reason::Unauthenticated);
        assert!(error.message.contains(said), "{error}");
        assert_eq!(stranger.streams().list().await.unwrap_err().reason(), Some(Reason::Unauthenticated));
    }
    cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_key_may_do_by_grpc_what_it_may_do_by_the_kinesis_api() {
    let options = DevOptions { nodes: 1, port: 0, auth: Auth::Required, ..DevOptions::default() };
    let cluster = DevCluster::start(options).await.unwrap();
    let operator = client(&cluster, cluster.operator_credentials());
    let [orders, audit]: [StreamName; 2] = ["orders", "audit"].map(|name| name.parse().unwrap());
    for stream in [&orders, &audit] {
        operator.streams().create(stream, CreateStream::default()).await.unwrap();
    }
    let set = |names: &[&str]| Some(names.iter().map(|name| (*name).to_owned()).collect());
    let writer = NewAccessKey { allowed: set(&["PutRecords"]), ..NewAccessKey::default() };
    let writer = operator.cluster().create_access_key_for(writer, set(&["ord*"])).await.unwrap();
    let writer = client(&cluster, Some(Credentials::new(&writer.id, writer.secret)));
    let record = || vec![Record::new("k", "v")];
    writer.append(&orders, record()).await.unwrap();

    let refused = writer.append(&audit, record()).await.unwrap_err();
    let ProduceError::Refused(error) = refused.first() else { panic!("{refused}") };
    assert_eq!(error.reason, Reason::PermissionDenied, "{error}");
    assert_eq!(writer.streams().delete(&orders).await.unwrap_err().reason(), Some(Reason::PermissionDenied));
    let read = writer.read_page(&orders, ShardId(0), Position::TrimHorizon, ReadOptions::default()).await;
    assert!(read.unwrap_err().to_string().contains("GetShardIterator"));

    let free = operator.cluster().create_access_key(NewAccessKey::default()).await.unwrap();
    let (free_id, free) = (free.id.clone(), client(&cluster, Some(Credentials::new(&free.id, free.secret))));
    let mut tail = free.tail(&orders, ShardId(0), Position::TrimHorizon, TailOptions::default());
    assert!(tail.next().await.unwrap().is_ok());
    let refused = free.cluster().access_keys().await.unwrap_err();
    assert!(refused.to_string().contains("--admin"), "{refused}");

    operator.cluster().delete_access_key(&free_id).await.unwrap();
    let ended = async { while tail.next().await.is_some_and(|page| page.is_ok()) {} };
    tokio::time::timeout(Duration::from_secs(30), ended).await.expect("a deleted key reads no further");
    cluster.shutdown().await;
}
