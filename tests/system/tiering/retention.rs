//! A lower retention of a tiered stream can be undone for as long as `delete_after`.

use std::process::{Command, Stdio};
use std::time::Duration;

use thalweg_client::{Client, Edit, Record, RetentionChange, UnixMillis};
use thalweg_sandbox::thalweg_binary;
use thalweg_test_cluster::{TestCluster, eventually};
use tokio::io::AsyncWriteExt;

use super::deletion::{objects_become, restart_ahead};
use super::storage::Bucket;
use super::{DAY, PATIENCE, SHARD, has_no_problem, keep_local, one_node, orders, texts, tier};
use crate::backup::records;

pub(super) const YEAR: u32 = 365 * 24;

async fn texts_become(client: &Client, wanted: &[&str]) {
    let is_so = async || (texts(client).await == wanted).then_some(());
    eventually(&format!("the records are {wanted:?}"), PATIENCE, is_so).await.unwrap();
}

pub(super) async fn retain(client: &Client, hours: u32) {
    client.streams().set_retention(&orders(), hours).await.unwrap();
}

/// Runs `thalweg stream` as a script would, and returns its standard output and standard error. It must succeed.
async fn stream_command(cluster: &TestCluster, arguments: &str) -> (String, String) {
    let mut command = Command::new(thalweg_binary());
    command.arg("stream").args(arguments.split(' ')).args(["--endpoint", &cluster.endpoints()[0]]);
    let output = tokio::task::spawn_blocking(move || command.stdin(Stdio::null()).output().unwrap()).await.unwrap();
    assert!(output.status.success(), "{output:?}");
    (String::from_utf8(output.stdout).unwrap(), String::from_utf8(output.stderr).unwrap())
}

/// Runs `thalweg stream` on a terminal and types `answer`. Returns the exit code and the text on the screen.
async fn on_terminal(cluster: &TestCluster, arguments: &str, answer: &str) -> (Option<i32>, String) {
    let line = format!("'{}' stream {arguments} --endpoint {}", thalweg_binary().display(), cluster.endpoints()[0]);
    let mut script = tokio::process::Command::new("script");
    script.args(["--quiet", "--return", "--command", line.as_str(), "/dev/null"]).env("SHELL", "/bin/sh");
    let mut child = script.stdin(Stdio::piped()).stdout(Stdio::piped()).kill_on_drop(true).spawn().unwrap();
    let mut keyboard = child.stdin.take().unwrap();
    keyboard.write_all(answer.as_bytes()).await.unwrap();
    let output = tokio::time::timeout(PATIENCE, child.wait_with_output()).await.expect("the command ends").unwrap();
    (output.status.code(), String::from_utf8(output.stdout).unwrap())
}

/// A stream with a retention of a year, in which "a" and "b" are 100 hours old and "c" is new.
pub(super) async fn with_old_records(bucket: &Bucket, delete_after: Duration) -> (TestCluster, Client) {
    let (mut cluster, client) = one_node(bucket, delete_after).await;
    retain(&client, YEAR).await;
    tier(&client, &["a"]).await;
    tier(&client, &["b"]).await;
    restart_ahead(&mut cluster, 100).await;
    tier(&client, &["c"]).await;
    (cluster, client)
}

#[tokio::test(flavor = "multi_thread")]
async fn raising_the_retention_again_brings_back_closed_shards_and_records_that_were_still_local() {
    let bucket = Bucket::in_memory().await;
    let (mut cluster, client) = one_node(&bucket, DAY).await;
    retain(&client, YEAR).await;
    tier(&client, &["a"]).await;
    client.streams().split(&orders(), SHARD, None).await.unwrap();
    keep_local(&client, Edit::Clear).await;
    client.append(&orders(), vec![Record::new("key", "b")]).await.unwrap();
    restart_ahead(&mut cluster, 100).await;
    client.append(&orders(), vec![Record::new("key", "c")]).await.unwrap();
    let written = records(&client, &orders()).await;

    let preview =
        async || client.streams().preview_retention(&orders(), 24).await.ok()?.filter(|it| it.unknown_shards == 0);
    let preview = eventually("all shards are counted", PATIENCE, preview).await.unwrap();
    assert_eq!((preview.records, preview.grace_seconds), (2, DAY.as_secs()));
    retain(&client, 24).await;
    texts_become(&client, &["c"]).await;
    restart_ahead(&mut cluster, 110).await;
    retain(&client, 48).await;
    retain(&client, YEAR).await;
    texts_become(&client, &["a", "b", "c"]).await;
    assert_eq!(records(&client, &orders()).await, written);
    has_no_problem(&client).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn trimmed_records_and_those_of_a_decrease_by_the_kinesis_api_stay_deleted() {
    let bucket = Bucket::in_memory().await;
    let (_cluster, client) = with_old_records(&bucket, DAY).await;
    let first = records(&client, &orders()).await[&SHARD][0].arrived;
    retain(&client, 24).await;
    texts_become(&client, &["c"]).await;
    client.streams().trim(&orders(), UnixMillis(first.0 + 1)).await.unwrap();
    retain(&client, YEAR).await;
    texts_become(&client, &["b", "c"]).await;

    client.streams().change_retention(&orders(), 24, RetentionChange::Decrease).await.unwrap();
    texts_become(&client, &["c"]).await;
    retain(&client, YEAR).await;
    tier(&client, &["d"]).await;
    assert_eq!(texts(&client).await, ["c", "d"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_objects_are_deleted_after_the_grace_period() {
    let bucket = Bucket::in_memory().await;
    let (_cluster, client) = with_old_records(&bucket, Duration::from_secs(3)).await;
    let names = bucket.tiered().await;
    retain(&client, 24).await;
    objects_become(&bucket, &names[2..]).await;
    retain(&client, YEAR).await;
    tier(&client, &["d"]).await;
    assert_eq!(texts(&client).await, ["c", "d"]);
    has_no_problem(&client).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn stream_describe_says_how_to_bring_hidden_records_back() {
    let bucket = Bucket::in_memory().await;
    let (cluster, client) = with_old_records(&bucket, DAY).await;
    let describe = async || stream_command(&cluster, "describe orders -o table").await.0;
    retain(&client, 24).await;
    let described = describe().await;
    assert!(described.contains("run `thalweg stream change orders --retention 365d` before 2"), "{described}");
    retain(&client, YEAR).await;
    let described = describe().await;
    assert!(!described.contains("hidden"), "{described}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_script_that_lowers_the_retention_succeeds_with_a_warning() {
    let bucket = Bucket::in_memory().await;
    let (cluster, client) = with_old_records(&bucket, DAY).await;
    for command in ["change orders --retention 24h", "retention orders 24h"] {
        let (_, warning) = stream_command(&cluster, &format!("{command} --timeout 60s")).await;
        assert!(warning.contains("warning: lowering the retention of `orders` from 365d"), "{command}: {warning}");
        texts_become(&client, &["c"]).await;
        retain(&client, YEAR).await;
        texts_become(&client, &["a", "b", "c"]).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn on_a_terminal_the_retention_is_lowered_only_after_the_name_is_typed() {
    let bucket = Bucket::in_memory().await;
    let (cluster, client) = with_old_records(&bucket, DAY).await;
    for command in ["change orders --retention 24h", "retention orders 24h"] {
        for (answer, code, hours) in [("no\n", 2, YEAR), ("orders\n", 0, 24)] {
            let (exited, screen) = on_terminal(&cluster, &format!("{command} --timeout 60s"), answer).await;
            assert!(screen.contains("deletes") && screen.contains("Type the name"), "{command}: {screen}");
            let kept = client.streams().describe(&orders()).await.unwrap().retention_hours;
            assert_eq!((exited, kept), (Some(code), hours), "{command}: {screen}");
        }
        retain(&client, YEAR).await;
        texts_become(&client, &["a", "b", "c"]).await;
    }
}
