//! What nodes do after an operator has copied or deleted their data, or has given them different settings.

use std::path::Path;
use std::time::Duration;

use thalweg_client::deliveries::DeliverySettings;
use thalweg_client::functions::Function;
use thalweg_client::triggers::TriggerSettings;
use thalweg_client::{Client, CreateStream, GroupStart, ListEvents, Options, Record, StreamName};
use thalweg_server::dev::{DevCluster, DevOptions};
use thalweg_server::{Config, Listeners, Node};
use tokio::net::TcpListener;
use tokio::time::timeout;

const PATIENCE: Duration = Duration::from_secs(60);
/// Two rounds of the runner of jobs.
const QUIET: Duration = Duration::from_secs(1);
/// No outgoing connection takes a port of this address, so a node can start at its port again.
const ANY_PORT: &str = "127.0.0.9:0";
const START: GroupStart = GroupStart::TrimHorizon;

fn config(dir: &Path, id: u64) -> Config {
    Config {
        node_id: id.into(),
        data_dir: dir.join(id.to_string()),
        public_address: ANY_PORT.to_owned(),
        peer_address: ANY_PORT.to_owned(),
        admin_address: ANY_PORT.to_owned(),
        outgoing_hosts: vec!["127.0.0.1".to_owned()],
        outgoing_dir: Some(dir.join("delivered")),
        ..Config::default()
    }
}

struct Started {
    node: Node,
    client: Client,
    peer_address: String,
}

async fn start(config: Config) -> Started {
    let listeners = Listeners::bind(&config).await.unwrap();
    let options = Options { request_timeout: PATIENCE, ..Options::new([listeners.public().to_string()]) };
    let peer_address = listeners.peer().to_string();
    let node = Node::start(config, listeners).await.unwrap();
    timeout(PATIENCE, node.wait_ready()).await.unwrap().unwrap();
    Started { node, client: Client::connect(options).unwrap(), peer_address }
}

async fn until(what: &str, holds: impl AsyncFn() -> bool) {
    let mut looks = tokio::time::interval(Duration::from_millis(50));
    let waited = timeout(PATIENCE, async {
        while !holds().await {
            looks.tick().await;
        }
    });
    waited.await.expect(what);
}

async fn create_stream(client: &Client) -> StreamName {
    let orders = "orders".parse().unwrap();
    client.streams().create(&orders, CreateStream { shard_count: Some(1), ..Default::default() }).await.unwrap();
    orders
}

/// Creates a trigger and a function that call `receiver`, and a delivery to the folder.
async fn create_jobs(client: &Client, name: &str, stream: &StreamName, receiver: &TcpListener) {
    let url = format!("http://{}", receiver.local_addr().unwrap());
    let calls = TriggerSettings { function: url.clone(), ..Default::default() };
    client.triggers().create(name, stream, calls, "", START).await.unwrap();
    let writes = DeliverySettings { to: format!("file:///{name}/"), ..Default::default() };
    client.deliveries().create(name, stream, writes, START).await.unwrap();
    client.functions().put(Function { name: name.to_owned(), url, ..Default::default() }, "").await.unwrap();
}

async fn problems(client: &Client) -> Vec<String> {
    client.cluster().describe().await.unwrap().nodes.into_iter().map(|node| node.problems.concat()).collect()
}

async fn has_event(client: &Client, kind: &str) -> bool {
    client.cluster().events(&ListEvents::default()).await.unwrap().events.iter().any(|event| event.kind == kind)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cluster_that_starts_elsewhere_holds_its_jobs_until_the_move_is_confirmed() {
    let dir = tempfile::tempdir().unwrap();
    let receiver = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let original = start(config(dir.path(), 1)).await;
    let orders = create_stream(&original.client).await;
    create_jobs(&original.client, "job", &orders, &receiver).await;
    original.node.shutdown().await;

    let at = |address: &str| Config { peer_address: address.to_owned(), ..config(dir.path(), 1) };
    let copy = start(at("127.0.0.10:0")).await;
    copy.client.append(&orders, vec![Record::new("key", "{}")]).await.unwrap();
    until("the hold is an event", async || has_event(&copy.client, "jobs_held").await).await;
    copy.node.shutdown().await;

    let Started { node, client, peer_address } = start(at(&copy.peer_address)).await;
    assert!(problems(&client).await[0].contains("thalweg admin confirm-move"), "also after a restart");
    assert!(client.deliveries().flush("job").await.unwrap_err().to_string().contains("held"));
    assert!(client.deliveries().retry("job", "").await.unwrap_err().to_string().contains("held"));
    assert!(format!("{:?}", client.functions().invoke("job", "{}".into(), None).await).contains("held"));
    assert!(timeout(QUIET, receiver.accept()).await.is_err(), "the copy has made a call");
    assert_eq!(client.deliveries().describe("job").await.unwrap().nodes, []);

    assert!(client.cluster().confirm_move().await.unwrap());
    timeout(PATIENCE, receiver.accept()).await.expect("the trigger goes on").unwrap();
    until("the confirmation is an event", async || has_event(&client, "move_confirmed").await).await;
    node.shutdown().await;

    for not_held in [at(&peer_address), Config { confirm_move: true, ..at(ANY_PORT) }] {
        let Started { node, client, .. } = start(not_held).await;
        assert_eq!(problems(&client).await, [""]);
        assert!(!client.cluster().confirm_move().await.unwrap());
        node.shutdown().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_development_cluster_of_one_node_has_no_problem_also_at_its_next_start() {
    let dir = tempfile::tempdir().unwrap();
    for is_first in [true, false] {
        let options = DevOptions { nodes: 1, port: 0, data_dir: Some(dir.path().to_owned()), ..DevOptions::default() };
        let cluster = DevCluster::start(options).await.unwrap();
        let client = Client::connect(Options::new(cluster.ready().endpoints.clone())).unwrap();
        if is_first {
            create_stream(&client).await;
        }
        let is_complete = async || client.cluster().describe().await.unwrap().under_replicated_shards == Some(0);
        until("no shard lacks a replica", is_complete).await;
        assert_eq!(problems(&client).await, [""]);
        cluster.shutdown().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn jobs_pass_over_a_node_that_lacks_their_settings_and_the_cluster_lists_it() {
    let dir = tempfile::tempdir().unwrap();
    let receiver = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let Started { node, client, peer_address } = start(config(dir.path(), 1)).await;
    let orders = create_stream(&client).await;
    let lacking =
        Config { seeds: vec![peer_address], outgoing_hosts: Vec::new(), outgoing_dir: None, ..config(dir.path(), 2) };
    let lacking = start(lacking).await;
    let is_listed = async || problems(&client).await[1].contains("in `outgoing_hosts` and `outgoing_dir`");
    until("the difference is a problem", is_listed).await;
    let names = ["a", "b", "c", "d", "e", "f"];
    for name in names {
        create_jobs(&client, name, &orders, &receiver).await;
    }
    for name in names {
        let works = async || {
            let trigger = client.triggers().describe(name).await.unwrap().nodes.into_iter().map(|node| node.name);
            let delivery = client.deliveries().describe(name).await.unwrap().nodes.into_iter().map(|node| node.name);
            trigger.chain(delivery).eq(["node-1"; 2])
        };
        until("only the node with the settings works on the jobs", works).await;
        assert_eq!(lacking.client.functions().describe(name).await.unwrap().node_id, 1);
    }
    tokio::join!(node.shutdown(), lacking.node.shutdown());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn separate_outgoing_dirs_are_a_problem_until_both_paths_lead_to_one_directory() {
    let dir = tempfile::tempdir().unwrap();
    let Started { node, client, peer_address } = start(config(dir.path(), 1)).await;
    let orders = create_stream(&client).await;
    let mount = |target: &str| {
        std::fs::create_dir_all(dir.path().join(target)).unwrap();
        std::os::unix::fs::symlink(target, dir.path().join("next")).unwrap();
        std::fs::rename(dir.path().join("next"), dir.path().join("mount")).unwrap();
    };
    mount("separate");
    let outgoing_dir = Some(dir.path().join("mount"));
    let other = start(Config { seeds: vec![peer_address], outgoing_dir, ..config(dir.path(), 2) }).await;
    let writes = DeliverySettings { to: "file:///lake/".to_owned(), ..Default::default() };
    client.deliveries().create("lake", &orders, writes, START).await.unwrap();
    let reports = async || problems(&client).await.concat().matches("does not share its `outgoing_dir`").count();
    until("both nodes report it", async || reports().await == 2).await;
    mount("delivered");
    until("the problem ends", async || reports().await == 0).await;
    tokio::join!(node.shutdown(), other.node.shutdown());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_idle_node_ends_when_its_data_directory_is_gone() {
    let dir = tempfile::tempdir().unwrap();
    let Started { node, .. } = start(config(dir.path(), 1)).await;
    std::fs::rename(dir.path().join("1"), dir.path().join("trash")).unwrap();
    let reason = timeout(PATIENCE, node.failed()).await.expect("the node notices it");
    assert!(reason.contains("was deleted or moved"), "{reason}");
    node.shutdown().await;
}
