//! Nodes whose settings do not fit their cluster do no harm, and say what to change.

use std::time::Duration;

use thalweg_client::{Client, ClusterDescription, Credentials, NodeId, Options, Reason, Secret};
use thalweg_input::access_key;
use thalweg_server::OPERATOR_FILE;
use thalweg_test_cluster::{ClusterOptions, TestCluster, TestNode, eventually};

const PATIENCE: Duration = Duration::from_secs(60);

fn options(nodes: u64) -> ClusterOptions {
    ClusterOptions::new(env!("CARGO_BIN_EXE_test-node")).nodes(nodes)
}

/// A client of one node, with the key of its operator or without any.
fn client(node: &TestNode, has_key: bool) -> Client {
    let key = || {
        let file = std::fs::read_to_string(node.data_dir().join(OPERATOR_FILE)).unwrap();
        let (id, secret) = access_key::parse(&file).unwrap();
        Credentials::new(id, Secret::new(secret))
    };
    let options = Options::new([node.public_address()]);
    Client::connect(Options { credentials: has_key.then(key), ..options }).unwrap()
}

/// Whether a node serves a caller without an access key. `None` while it starts.
async fn is_open(node: &TestNode) -> Option<bool> {
    match client(node, false).streams().list().await {
        Ok(_) => Some(true),
        Err(error) => (error.reason() == Some(Reason::Unauthenticated)).then_some(false),
    }
}

async fn becomes(cluster: &mut TestCluster, node: u64, open: bool) {
    let node = cluster.node(NodeId(node));
    let asked = async || (is_open(node).await == Some(open)).then_some(());
    eventually(&format!("node {} is open: {open}", node.id()), PATIENCE, asked).await.unwrap();
}

async fn set_auth(cluster: &mut TestCluster, node: u64, auth: &str) {
    let node = cluster.node(NodeId(node));
    node.stop().await.unwrap();
    node.set("THALWEG_AUTH", auth);
    node.restart().await.unwrap();
}

fn problems(cluster: &ClusterDescription, node: u64) -> String {
    cluster.nodes.iter().find(|known| known.id == NodeId(node)).map(|node| node.problems.join("\n")).unwrap_or_default()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_without_the_setting_does_not_open_a_cluster_that_requires_keys() {
    let mut cluster = TestCluster::start(options(3).set("THALWEG_AUTH", "required")).await.unwrap();
    becomes(&mut cluster, 1, false).await;
    cluster.add_node(NodeId(4)).unwrap().wait_ready().await.unwrap();
    set_auth(&mut cluster, 4, "off").await;
    set_auth(&mut cluster, 2, "off").await;
    for node in [2, 4] {
        assert_eq!(is_open(cluster.node(NodeId(node))).await, Some(false), "node {node} from its first answer on");
        assert!(cluster.node(NodeId(node)).log().contains("`auth` is `off` on this node"));
    }
    let client = client(cluster.node(NodeId(1)), true);
    let told = async || {
        let cluster = client.cluster().describe().await.ok()?;
        let told = |node| problems(&cluster, node).contains("set `auth` to `required`");
        (told(2) && told(4) && !told(1)).then_some(())
    };
    eventually("every node shows which settings differ", PATIENCE, told).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn keys_are_turned_on_and_off_node_by_node() {
    let mut cluster = TestCluster::start(options(3)).await.unwrap();
    for (auth, open) in [("optional", true), ("required", false)] {
        for node in [1, 2, 3] {
            set_auth(&mut cluster, node, auth).await;
            becomes(&mut cluster, node, open).await;
        }
    }
    for node in [1, 2] {
        set_auth(&mut cluster, node, "off").await;
        becomes(&mut cluster, node, false).await;
    }
    set_auth(&mut cluster, 3, "off").await;
    for node in [1, 2, 3] {
        becomes(&mut cluster, node, true).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_with_a_cluster_of_its_own_says_that_its_seeds_have_another_one() {
    let (mut ours, mut theirs) =
        (TestCluster::start(options(1)).await.unwrap(), TestCluster::start(options(1)).await.unwrap());
    let seed = theirs.node(NodeId(1)).peer_address();
    let node = ours.node(NodeId(1));
    node.stop().await.unwrap();
    node.join(&seed);
    node.restart().await.unwrap();
    let told = async || node.log().contains("start the node with an empty data directory").then_some(());
    eventually("the log says that the node does not join its seeds", PATIENCE, told).await.unwrap();
    assert!(node.log().contains(&format!("seed {seed} belongs to cluster")), "{}", node.log_end());
}

/// The advertised address works only from other machines, or not at all. The node does not need it to reach itself.
#[tokio::test(flavor = "multi_thread")]
async fn an_address_that_leads_nowhere_is_named_and_the_node_itself_goes_on() {
    let mut cluster = TestCluster::start(options(1)).await.unwrap();
    let node = cluster.node(NodeId(1));
    node.stop().await.unwrap();
    // Port 1 of this machine has no listener.
    node.set("THALWEG_ADVERTISE_PUBLIC", "127.0.0.1:1");
    node.set("THALWEG_ADVERTISE_PEER", "127.0.0.1:2");
    node.restart().await.unwrap();
    let told = async || node.log().contains("cannot reach its own public address 127.0.0.1:1 (").then_some(());
    eventually("the log names the address", PATIENCE, told).await.unwrap();
}
