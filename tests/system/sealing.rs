//! With a key that is not part of the data, a copy of a node's disk shows none of the cluster's secrets.

use std::path::{Path, PathBuf};
use std::time::Duration;

use thalweg_client::{AccessKey, NewAccessKey, NodeId};
use thalweg_test_cluster::{ClusterOptions, TestCluster, TestNode, eventually};

const PATIENCE: Duration = Duration::from_secs(60);
const KEY_FILE: &str = "THALWEG_SEALING_KEY_FILE";
/// The name of the field with the cluster's own secret.
const CLUSTER_SECRET: &str = "token_secret";

/// A node alone, with access keys that clients need not show.
async fn node_alone(set: &[(&str, &Path)]) -> TestCluster {
    let options = ClusterOptions::new(env!("CARGO_BIN_EXE_test-node")).nodes(1).set("THALWEG_AUTH", "optional");
    let options = set.iter().fold(options, |options, (name, value)| options.set(name, value.to_str().unwrap()));
    TestCluster::start(options).await.unwrap()
}

async fn new_key(cluster: &TestCluster) -> AccessKey {
    cluster.client().cluster().create_access_key(NewAccessKey::default()).await.unwrap()
}

/// The cluster knows the key again, so this node has read what it sealed.
async fn knows(cluster: &TestCluster, key: &AccessKey) {
    let known = async || {
        let keys = cluster.client().cluster().access_keys().await.ok()?;
        keys.iter().any(|known| known.id == key.id).then_some(())
    };
    eventually("the cluster has its keys", PATIENCE, known).await.unwrap();
}

/// The files in `dir` that contain one of the texts.
fn files_with(dir: &Path, texts: &[&str]) -> Vec<PathBuf> {
    let entries = std::fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path());
    let found = |path: PathBuf| match path.is_dir() {
        true => files_with(&path, texts),
        false => {
            let bytes = std::fs::read(&path).unwrap();
            let has = |text: &&str| bytes.windows(text.len()).any(|part| part == text.as_bytes());
            if texts.iter().any(has) { vec![path] } else { Vec::new() }
        }
    };
    entries.flat_map(found).collect()
}

async fn refusal(node: &mut TestNode) -> String {
    node.start().unwrap();
    assert_eq!(node.wait_ended().await.unwrap().code(), Some(1));
    node.log()
}

#[tokio::test(flavor = "multi_thread")]
async fn no_file_of_a_node_with_a_key_contains_a_secret_and_only_its_keys_open_it() {
    let dir = tempfile::tempdir().unwrap();
    let keys = dir.path().join("keys");
    let (old, new) = ("5a".repeat(32), "6b".repeat(32));
    std::fs::write(&keys, &old).unwrap();
    let mut cluster = node_alone(&[(KEY_FILE, &keys)]).await;
    let key = new_key(&cluster).await;
    let secrets = [key.secret.reveal(), CLUSTER_SECRET];
    let id = NodeId(1);
    // A new key first stands beside the old one, and then alone.
    for next in [format!("{old}\n{new}\n"), new] {
        cluster.node(id).stop().await.unwrap();
        assert_eq!(files_with(&cluster.node(id).data_dir(), &secrets), Vec::<PathBuf>::new());
        std::fs::write(&keys, &next).unwrap();
        cluster.node(id).restart().await.unwrap();
        knows(&cluster, &key).await;
    }

    cluster.node(id).stop().await.unwrap();
    std::fs::write(&keys, &old).unwrap();
    let refused = refusal(cluster.node(id)).await;
    assert!(refused.contains("sealed with a key that is not in `sealing_key_file`"), "{refused}");
    cluster.node(id).unset(KEY_FILE);
    let refused = refusal(cluster.node(id)).await;
    assert!(refused.contains("set `sealing_key_file` to the file that contains their sealing key"), "{refused}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_gets_a_key_later_opens_what_it_had_and_seals_what_is_new() {
    let dir = tempfile::tempdir().unwrap();
    let keys = dir.path().join("keys");
    std::fs::write(&keys, "5a".repeat(32)).unwrap();
    let mut cluster = node_alone(&[]).await;
    let before = new_key(&cluster).await;
    let node = cluster.node(NodeId(1));
    node.stop().await.unwrap();
    assert_ne!(files_with(&node.data_dir(), &[before.secret.reveal()]), Vec::<PathBuf>::new(), "without a key");
    node.set(KEY_FILE, keys.to_str().unwrap());
    node.restart().await.unwrap();
    let operator_key = node.data_dir().join("operator-credentials");
    let seals = async || std::fs::read_to_string(&operator_key).ok()?.contains("sealed:").then_some(());
    eventually("the node seals its secrets", PATIENCE, seals).await.unwrap();
    knows(&cluster, &before).await;
    let after = new_key(&cluster).await;
    std::fs::write(&keys, "6b".repeat(32)).unwrap();
    let node = cluster.node(NodeId(1));
    let told = async || node.metrics().await.ok()?.contains("thalweg_sealing_key_lost 1").then_some(());
    eventually("the node reports that it would fail to restart", PATIENCE, told).await.unwrap();
    let logged = async || node.log().contains("would fail to restart").then_some(());
    eventually("its log tells that too", PATIENCE, logged).await.unwrap();
    node.stop().await.unwrap();
    assert_eq!(files_with(&node.data_dir(), &[after.secret.reveal()]), Vec::<PathBuf>::new());
}
