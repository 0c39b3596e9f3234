//! A cluster is upgraded node by node from an earlier release, and back, while clients write and read.
//!
//! The script `upgrades` beside this file runs it against each release. `THALWEG_OLD_BIN` names the program of the release,
//! and `THALWEG_OLD_LEVEL` its feature level.

use std::path::{Path, PathBuf};
use std::time::Duration;

use thalweg_catalog::FeatureLevel;
use thalweg_client::{Client, Edit, ListEvents, NodeId, StreamName, StreamPatch};
use thalweg_test_cluster::{ClusterOptions, Load, LoadOptions, TestCluster, eventually, history, read_all};

const PATIENCE: Duration = Duration::from_secs(60);

/// The program and the feature level of the earlier release.
pub(crate) fn old_release() -> (PathBuf, FeatureLevel) {
    let old = PathBuf::from(std::env::var_os("THALWEG_OLD_BIN").expect("THALWEG_OLD_BIN names an earlier release"));
    let old_level = std::env::var("THALWEG_OLD_LEVEL").expect("THALWEG_OLD_LEVEL is the feature level of that release");
    (old, FeatureLevel(old_level.parse().expect("THALWEG_OLD_LEVEL is a number")))
}

/// Stops the node in order and starts it with another program. The others go on meanwhile.
async fn replace(cluster: &mut TestCluster, id: u64, binary: &Path) {
    let node = cluster.node(NodeId(id));
    assert!(node.stop().await.unwrap().success());
    node.run_with(binary);
    node.restart().await.unwrap();
    cluster.wait_ready().await.unwrap();
}

/// Waits until the cluster has raised its feature level to this one. A new cluster begins at the first, without an event.
async fn reaches_level(client: &Client, level: FeatureLevel) {
    // Released versions use the second text.
    let texts = [format!("feature level {level};"), format!("features of level {level};")];
    let names_level = |what: &str| texts.iter().any(|text| what.contains(text.as_str()));
    let raised = async || {
        let page = client.cluster().events(&ListEvents { limit: Some(1_000), ..ListEvents::default() }).await.ok()?;
        page.events.iter().any(|event| event.kind == "feature_level_raised" && names_level(&event.what)).then_some(())
    };
    if level > FeatureLevel::FIRST {
        eventually(&format!("the feature level is {level}"), PATIENCE, raised).await.unwrap();
    }
}

/// Starts a node with a program that the cluster refuses, and then with the right one.
async fn is_refused(cluster: &mut TestCluster, old: &Path, new: &Path) {
    let late = cluster.node(NodeId(3));
    late.stop().await.unwrap();
    late.run_with(old);
    late.start().unwrap();
    assert!(!late.wait_ended().await.unwrap().success());
    // The older version does not know the segments to which the record store refers, if there are some by now.
    // Either version may word the refusal.
    let reasons = [
        "start it with the same version as the other nodes",
        "start it with the version of the other nodes",
        "strange key in `meta`",
    ];
    assert!(reasons.iter().any(|reason| late.log().contains(reason)), "{}", late.log_end());
    late.run_with(new);
    late.restart().await.unwrap();
    cluster.wait_ready().await.unwrap();
}

/// An older node would skip the setting, and cut no log.
async fn tiering_is_refused(client: &Client, stream: &StreamName) {
    let patch = StreamPatch { keep_local_secs: Edit::Set(60), ..StreamPatch::default() };
    let refused = client.streams().update(stream, &patch).await.unwrap_err();
    assert!(refused.to_string().contains("newer version"), "{refused}");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs the program of an earlier release: tests/system/upgrades runs it"]
async fn no_call_fails_while_nodes_are_upgraded_and_the_older_version_can_return_until_all_are() {
    let (old, old_level) = old_release();
    let new = ClusterOptions::new(env!("CARGO_BIN_EXE_test-node")).binary;
    let options = ClusterOptions { binary: old.clone(), ..ClusterOptions::new("") };
    let mut cluster = TestCluster::start(options).await.unwrap();
    let orders: StreamName = "orders".parse().unwrap();
    cluster.create_stream(&orders, 6).await.unwrap();
    let client = cluster.client();
    reaches_level(&client, old_level).await;
    let load = Load::start(&client, &orders, LoadOptions::default());
    load.wait_acked(200).await.unwrap();

    for (id, binary) in [(1, &new), (2, &new), (2, &old), (1, &old), (3, &new), (2, &new), (1, &new)] {
        if old_level < FeatureLevel::MANAGED_JOBS {
            tiering_is_refused(&client, &orders).await;
        }
        replace(&mut cluster, id, binary).await;
        load.wait_acked(200).await.unwrap();
    }
    // The cluster is younger than `rollback_window`, so the new features are used at once.
    reaches_level(&client, FeatureLevel::CURRENT).await;
    if old_level < FeatureLevel::CURRENT {
        is_refused(&mut cluster, &old, &new).await;
    } else {
        // No level was raised, so the upgrade never becomes final: all nodes may return.
        for id in [3, 1, 2] {
            replace(&mut cluster, id, &old).await;
            load.wait_acked(200).await.unwrap();
        }
    }

    load.wait_acked(200).await.unwrap();
    let written = load.stop().await.unwrap();
    assert_eq!(written.failures(), Vec::<String>::new());
    let read = read_all(&client, &orders, &written).await.unwrap();
    assert_eq!(history::check(&written, &read), Vec::<String>::new());
}
