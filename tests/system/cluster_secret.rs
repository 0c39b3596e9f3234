//! The secret of a cluster is replaced while the cluster serves.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use thalweg_client::{
    CallError, Client, CreateStream, Credentials, GroupStart, ListEvents, Options, Reason, Secret, StreamName,
};
use thalweg_input::access_key;
use thalweg_server::{Auth, Config, Listeners, Node, OPERATOR_FILE};
use thalweg_types::{Clock, SystemClock, UnixMillis};

const PATIENCE: Duration = Duration::from_secs(60);
/// For how long a former secret works.
const OVERLAP: Duration = Duration::from_secs(10 * 60);

/// The machine's time, and an offset that the test changes.
#[derive(Clone, Default)]
struct TestClock(Arc<AtomicU64>);

impl Clock for TestClock {
    fn now(&self) -> UnixMillis {
        UnixMillis(SystemClock.now().0 + self.0.load(Ordering::SeqCst))
    }
}

struct Cluster {
    nodes: Vec<Node>,
    endpoints: Vec<String>,
    data_dirs: Vec<PathBuf>,
    clock: TestClock,
}

impl Cluster {
    async fn start(dir: &Path) -> Cluster {
        let any = || "127.0.0.1:0".to_owned();
        let (clock, mut prepared) = (TestClock::default(), Vec::new());
        for id in 1..=3 {
            let config = Config {
                node_id: id.into(),
                data_dir: dir.join(id.to_string()),
                public_address: any(),
                peer_address: any(),
                admin_address: any(),
                auth: Auth::Required,
                ..Config::default()
            };
            let listeners = Listeners::bind(&config).await.unwrap();
            prepared.push((config, listeners));
        }
        let seeds: Vec<String> = prepared.iter().map(|(_, listeners)| listeners.peer().to_string()).collect();
        let endpoints = prepared.iter().map(|(_, listeners)| listeners.public().to_string()).collect();
        let data_dirs = prepared.iter().map(|(config, _)| config.data_dir.clone()).collect();
        let starting = prepared.into_iter().map(|(config, listeners)| {
            Node::start_with(Config { seeds: seeds.clone(), ..config }, listeners, Arc::new(clock.clone()))
        });
        let nodes = futures::future::try_join_all(starting).await.unwrap();
        let ready = futures::future::try_join_all(nodes.iter().map(Node::wait_ready));
        tokio::time::timeout(PATIENCE, ready).await.expect("the cluster forms").unwrap();
        Cluster { nodes, endpoints, data_dirs, clock }
    }

    /// The operator's keys in the files of the nodes.
    fn operator_keys(&self) -> Vec<(String, String)> {
        let read = |dir: &PathBuf| std::fs::read_to_string(dir.join(OPERATOR_FILE)).unwrap();
        self.data_dirs.iter().map(|dir| access_key::parse(&read(dir)).unwrap()).collect()
    }

    fn client(&self, node: usize, (id, secret): &(String, String)) -> Client {
        let key = (id.clone(), Secret::new(secret));
        let credentials = Credentials::from_source(move || Some(key.clone()), Arc::new(self.clock.clone()));
        let options = Options { credentials: Some(credentials), ..Options::new([self.endpoints[node].clone()]) };
        Client::connect(options).unwrap()
    }

    /// Has each node answer a question for which it calls the others with the key of nodes.
    async fn asks_all_nodes(&self, key: &(String, String), stream: &StreamName) -> Result<(), CallError> {
        for node in 0..self.endpoints.len() {
            self.client(node, key).groups().describe(stream, "billing").await?;
        }
        Ok(())
    }
}

async fn eventually(what: &str, mut holds: impl AsyncFnMut() -> bool) {
    let waiting = async {
        while !holds().await {
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    };
    tokio::time::timeout(PATIENCE, waiting).await.unwrap_or_else(|_| panic!("not in time: {what}"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replaced_secret_works_for_ten_minutes_and_the_operators_key_follows_on_all_nodes() {
    let dir = tempfile::tempdir().unwrap();
    let cluster = Cluster::start(dir.path()).await;
    let former = cluster.operator_keys()[0].clone();
    let (operator, orders) = (cluster.client(0, &former), "orders".parse().unwrap());
    operator.streams().create(&orders, CreateStream { shard_count: Some(6), ..CreateStream::default() }).await.unwrap();
    operator.groups().create(&orders, "billing", GroupStart::TrimHorizon).await.unwrap();

    assert_eq!(operator.cluster().replace_secret().await.unwrap(), OVERLAP);
    let refused = operator.cluster().replace_secret().await.unwrap_err();
    assert_eq!(refused.reason(), Some(Reason::InUse), "{refused}");
    let follow = async || cluster.operator_keys().iter().all(|key| *key != former);
    eventually("all files have the new key", follow).await;
    let newest = cluster.operator_keys()[0].clone();
    assert!(cluster.operator_keys().iter().all(|key| *key == newest));
    for key in [&former, &newest] {
        cluster.asks_all_nodes(key, &orders).await.unwrap();
    }

    cluster.clock.0.fetch_add(OVERLAP.as_millis() as u64, Ordering::SeqCst);
    // Nodes believe a clock that has jumped only when the others agree.
    eventually("the new key works", async || cluster.asks_all_nodes(&newest, &orders).await.is_ok()).await;
    for node in 0..3 {
        let client = cluster.client(node, &former);
        let is_refused =
            async || client.streams().list().await.is_err_and(|error| error.to_string().contains("wrong secret"));
        eventually("the former key is refused", is_refused).await;
    }
    let events = cluster.client(1, &newest).cluster().events(&ListEvents::default()).await.unwrap().events;
    let told = |kind: &str| events.iter().find(|event| event.kind == kind).map(|event| event.caller.as_deref());
    assert_eq!((told("secret_replaced"), told("secret_retired")), (Some(Some("operator")), Some(None)));
    futures::future::join_all(cluster.nodes.into_iter().map(Node::shutdown)).await;
}
