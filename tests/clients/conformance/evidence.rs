//! Keeps what is needed to explain a play that has failed, because some fail once in hundreds of runs.
//!
//! Holds: at most [`FOLDERS_MAX`] folders are kept, the newest ones.

use std::fmt::Debug;
use std::path::{Path, PathBuf};
use std::time::Duration;

use thalweg_client::{ListEvents, ListShards, StreamName};
use thalweg_test_cluster::TestCluster;
use thalweg_types::{Clock, SystemClock};

use crate::log::Log;

/// The filter of the nodes' logs. It adds why a node did not claim, acknowledge or give back a shard, and the
/// lines that [`crate::expiry`] reads.
pub(crate) const NODE_LOG: &str = "info,thalweg_consumer_groups=debug,thalweg_queues=debug,thalweg_shard::cursor=debug";
const FOLDERS_MAX: usize = 10;
/// The cluster may be what has failed.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(10);

/// Keeps the evidence of the play with this stream. Returns a sentence that names the folder.
pub(crate) async fn keep(stream: &StreamName, log: &Log, complaints: &[String], cluster: &TestCluster) -> String {
    let client = cluster.client();
    let all = ListEvents { limit: Some(1_000), ..ListEvents::default() };
    let (events, shards, group) = tokio::join!(
        answer(async { client.cluster().events(&all).await }),
        answer(async { client.streams().list_shards(stream, ListShards::default()).await }),
        answer(async { client.groups().describe(stream, "readers").await }),
    );
    let mut files = vec![
        ("complaints.txt".to_owned(), complaints.join("\n") + "\n"),
        ("agents.log".to_owned(), log.transcript()),
        ("events.txt".to_owned(), events),
        ("shards.txt".to_owned(), shards),
        ("group.txt".to_owned(), group),
    ];
    files.extend(cluster.logs().into_iter().map(|(node, log)| (format!("node-{node}.log"), log)));
    let name = format!("{}-{stream}", SystemClock.now().0);
    match write(&client_tests::cache().join("failures/conformance"), &name, &files) {
        Ok(folder) => format!("the evidence is in {}", folder.display()),
        Err(error) => format!("the evidence could not be kept: {error}"),
    }
}

async fn answer<T: Debug>(call: impl Future<Output = Result<T, impl Debug>>) -> String {
    match tokio::time::timeout(ANSWER_TIMEOUT, call).await {
        Ok(Ok(answer)) => format!("{answer:#?}\n"),
        Ok(Err(error)) => format!("{error:#?}\n"),
        Err(_) => format!("no answer within {ANSWER_TIMEOUT:?}\n"),
    }
}

/// Writes a folder below `all`, and deletes those beyond the limit whose names come first.
fn write(all: &Path, name: &str, files: &[(String, String)]) -> std::io::Result<PathBuf> {
    let folder = all.join(name);
    std::fs::create_dir_all(&folder)?;
    for (name, content) in files {
        std::fs::write(folder.join(name), content)?;
    }
    let mut folders: Vec<PathBuf> = std::fs::read_dir(all)?.flatten().map(|entry| entry.path()).collect();
    folders.sort();
    for old in folders.iter().rev().skip(FOLDERS_MAX).filter(|old| **old != folder) {
        // Another test may have deleted it.
        let _ = std::fs::remove_dir_all(old);
    }
    Ok(folder)
}

#[test]
fn only_the_newest_folders_are_kept() {
    let all = tempfile::tempdir().unwrap();
    let files = [("agents.log".to_owned(), "handled".to_owned())];
    let written = (100..115).map(|time| write(all.path(), &format!("{time}-orderly"), &files).unwrap());
    let written: Vec<PathBuf> = written.collect();
    let kept: Vec<&PathBuf> = written.iter().filter(|folder| folder.join("agents.log").exists()).collect();
    assert!(kept.into_iter().eq(&written[15 - FOLDERS_MAX..]));
}
