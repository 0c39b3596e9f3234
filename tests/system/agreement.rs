//! Replicas that differ are found, reported and cured as the runbook says, and equal ones raise no alarm.
//!
//! A difference is planted in the checkpoints of a stopped node.

use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::time::Duration;

use serde_json::Value;
use thalweg_client::internal::agreement::{acknowledge_gap, reconcile};
use thalweg_client::{Client, Credentials, NodeId, Reason, Secret, ShardId, StreamName};
use thalweg_sandbox::thalweg_binary;
use thalweg_storage::store::{Change, RecordStore, RocksStore};
use thalweg_test_cluster::{ClusterOptions, Load, LoadOptions, TestCluster, TestNode, eventually};
use thalweg_types::GroupId;

const SOON: Duration = Duration::from_secs(120);
const SECRET: &str = "a-secret-that-only-these-tests-know-0000";
const CONFLICT: i32 = 4;
const NODES: [NodeId; 3] = [NodeId(1), NodeId(2), NodeId(3)];

/// Runs commands with one access key.
struct Caller {
    endpoints: String,
    key_file: PathBuf,
}

/// The exit code of a command, and what it printed.
#[derive(Debug)]
struct Ended {
    code: i32,
    stdout: String,
    stderr: String,
}

impl Caller {
    fn command(&self, line: &str) -> Command {
        let mut command = Command::new(thalweg_binary());
        command.args(line.split(' ')).env("THALWEG_ENDPOINT", &self.endpoints);
        command.env("THALWEG_CREDENTIALS", &self.key_file).stdin(Stdio::null());
        command
    }

    fn run(&self, line: &str) -> Ended {
        let output = self.command(line).output().unwrap();
        let [stdout, stderr] = [output.stdout, output.stderr].map(|bytes| String::from_utf8(bytes).unwrap());
        Ended { code: output.status.code().unwrap(), stdout, stderr }
    }

    fn ok(&self, line: &str) -> Ended {
        let ended = self.run(line);
        assert_eq!(ended.code, 0, "{line}: {ended:?}");
        ended
    }

    /// Repeats `stream check` until it has compared every replica. None may disagree meanwhile.
    async fn await_agreement(&self) {
        let agree = async || {
            let ended = self.run("stream check");
            assert!(!ended.stderr.contains("disagree"), "{ended:?}");
            (ended.code == 0 && ended.stderr.contains("all replicas agree")).then_some(())
        };
        eventually("all replicas agree", SOON, agree).await.unwrap();
    }

    /// Repeats `stream check` until it finds a disagreement, and returns its message.
    async fn await_disagreement(&self) -> String {
        let found = async || Some(self.run("stream check")).filter(|ended| ended.stderr.contains("disagree"));
        let ended = eventually("`stream check` finds the disagreement", SOON, found).await.unwrap();
        assert_eq!(ended.code, CONFLICT, "{ended:?}");
        ended.stderr
    }

    /// The problems of `status` that are about disagreement; `None` if no node answers.
    fn alarms(&self) -> Option<Vec<String>> {
        let ended = self.run("status -o json");
        let status: Value = serde_json::from_str(&ended.stdout).ok()?;
        let problems = status["problems"].as_array()?.iter().filter_map(Value::as_str);
        let alarms = Vec::from_iter(problems.filter(|text| text.contains("disagree")).map(str::to_owned));
        assert!(alarms.is_empty() || ended.code == 1, "{ended:?}");
        Some(alarms)
    }

    /// Waits until `status` reports a disagreement, which it must do only once.
    async fn await_alarm(&self) -> String {
        let raised = async || self.alarms().filter(|alarms| !alarms.is_empty());
        let mut alarms = eventually("`status` reports the disagreement", SOON, raised).await.unwrap();
        assert_eq!(alarms.len(), 1, "{alarms:?}");
        alarms.remove(0)
    }

    async fn await_no_alarm(&self) {
        eventually("the report ends", SOON, async || self.alarms().filter(Vec::is_empty)).await.unwrap();
    }
}

/// Three nodes that require access keys, and their administrator.
async fn start(folder: &tempfile::TempDir) -> (TestCluster, Client, Caller) {
    let key_file = folder.path().join("administrator");
    std::fs::write(&key_file, format!("aws_access_key_id = admin\naws_secret_access_key = {SECRET}\n")).unwrap();
    let options = ClusterOptions::new(thalweg_binary().to_str().unwrap())
        .set("THALWEG_AUTH", "required")
        .set("THALWEG_ACCESS_KEY_FILE", key_file.to_str().unwrap());
    let cluster = TestCluster::start(options).await.unwrap();
    let client = cluster.client().with_credentials(Credentials::new("admin", Secret::new(SECRET)));
    let admin = Caller { endpoints: cluster.endpoints().join(","), key_file };
    admin.await_agreement().await;
    (cluster, client, admin)
}

fn orders() -> StreamName {
    "orders".parse().unwrap()
}

/// Stops a node, replaces bytes in the checkpoints of the chosen groups, and starts it again.
async fn plant(node: &mut TestNode, is_chosen: fn(GroupId) -> bool, old: &[u8], new: &[u8]) {
    assert!(node.stop().await.unwrap().success());
    let store = RocksStore::open(&node.data_dir().join("store")).unwrap();
    let changes =
        store.metas().unwrap().into_iter().filter(|(group, _)| is_chosen(*group)).filter_map(|(group, meta)| {
            let at = meta.windows(old.len()).position(|bytes| bytes == old)?;
            let mut meta = meta.to_vec();
            meta[at..at + old.len()].copy_from_slice(new);
            Some(Change::Meta { group, meta: meta.into() })
        });
    let changes = Vec::from_iter(changes);
    assert_eq!(changes.len(), 1, "one checkpoint has these bytes");
    store.commit(&changes).unwrap();
    store.stop();
    store.close();
    node.restart().await.unwrap();
}

async fn await_metric(node: &TestNode, line: &str) {
    let has = async || node.metrics().await.ok().filter(|metrics| metrics.lines().any(|found| found == line));
    eventually(line, SOON, has).await.unwrap();
}

/// The leader first, and then the two others.
fn roles(leader: NodeId) -> [NodeId; 3] {
    let mut nodes = NODES;
    nodes.sort_by_key(|node| *node != leader);
    nodes
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replica_with_another_reader_position_is_reported_through_a_failover_until_it_is_reconciled() {
    let folder = tempfile::tempdir().unwrap();
    let (mut cluster, client, admin) = start(&folder).await;
    admin.ok("stream create orders --shards 1");
    admin.ok("put orders first");
    admin.ok("work orders --group billing -- head -n 1");
    admin.await_agreement().await;
    let [_, right, wrong] = roles(cluster.leader_of(&client, &orders(), ShardId(0)).await.unwrap());
    plant(cluster.node(wrong), |group| group != GroupId::CONTROLLER, b"billing", b"planted").await;

    let found = admin.await_disagreement().await;
    assert!(found.contains("shardId-000000000000 of `orders` disagree on the reader positions"), "{found}");
    let alarm = admin.await_alarm().await;
    assert!(alarm.contains("`thalweg admin replicas reconcile orders 0 --trust NODE`"), "{alarm}");
    for node in NODES {
        await_metric(cluster.node(node), "thalweg_agreement_disputed_shards 1").await;
    }
    let listed: Value = serde_json::from_str(&admin.ok("admin replicas ls -o json").stdout).unwrap();
    assert!(listed["disagreement"]["sides"].as_array().unwrap().contains(&serde_json::json!([wrong.0])), "{listed}");
    // The chart's check before an upgrade.
    admin.ok("stream check 1 2");

    let team = Caller { endpoints: admin.endpoints.clone(), key_file: folder.path().join("team") };
    let created = admin.ok("access-key create --allow ListStreams,DescribeStreamSummary --streams other*");
    let created: Value = serde_json::from_str(&created.stdout).unwrap();
    let [id, secret] = ["id", "secret"].map(|field| created[field].as_str().unwrap());
    std::fs::write(&team.key_file, format!("aws_access_key_id = {id}\naws_secret_access_key = {secret}\n")).unwrap();
    team.await_agreement().await;
    assert_eq!(team.alarms(), Some(Vec::new()), "the stream belongs to another team");
    assert_eq!(team.ok("admin replicas ls -o json").stdout, "");
    assert_ne!(team.run("admin replicas ls --stream orders").code, 0);
    let as_team = client.with_credentials(Credentials::new(id, Secret::new(secret)));
    let refusals = [
        reconcile(&as_team, "orders", ShardId(0), wrong).await.unwrap_err(),
        acknowledge_gap(&as_team, "orders", ShardId(0)).await.unwrap_err(),
    ];
    assert_eq!(refusals.map(|error| error.reason()), [Some(Reason::PermissionDenied); 2]);

    let leader = cluster.leader_of(&client, &orders(), ShardId(0)).await.unwrap();
    cluster.node(leader).kill().unwrap();
    admin.ok("put orders second --timeout 2m");
    let is_noticed =
        async || client.cluster().describe().await.ok().filter(|it| it.nodes.iter().any(|it| !it.connected));
    eventually("the controller misses the node", SOON, is_noticed).await.unwrap();
    admin.await_alarm().await;
    cluster.node(leader).restart().await.unwrap();
    admin.await_disagreement().await;

    let back_up = || {
        let created = admin.ok(&format!("backup create {} -o json", folder.path().join("backups").display()));
        let created: Value = serde_json::from_str(&created.stdout).unwrap();
        (created["replica_warnings"][0]["cause"].as_str().map(str::to_owned), created["new_bytes"] != 0)
    };
    assert_eq!(back_up(), (Some("disagreement".to_owned()), true));

    assert!(admin.run("admin replicas reconcile orders 0 --trust 9").stderr.contains("node 9 has no replica"));
    admin.ok(&format!("admin replicas reconcile orders 0 --trust {right}"));
    admin.await_agreement().await;
    admin.await_no_alarm().await;
    for node in NODES {
        await_metric(cluster.node(node), "thalweg_agreement_disputed_shards 0").await;
    }
    assert_eq!([back_up(), back_up()], [(None, true), (None, false)], "the records are copied again once");
    let about = format!("shard 0 of orders, trusting node {right}");
    let is_audit = |line: &str| ["thalweg::audit", "done", &about].iter().all(|part| line.contains(part));
    assert!(cluster.logs().iter().any(|(_, log)| log.lines().any(is_audit)));
    admin.ok(&format!("admin transfer-leader orders 0 --to {wrong}"));
    let leads = async || cluster.leader_of(&client, &orders(), ShardId(0)).await.ok().filter(|node| *node == wrong);
    eventually("the cured replica leads", SOON, leads).await.unwrap();
    let received = folder.path().join("received");
    admin.ok(&format!("work orders --group billing -- sed -n -e w{} -e p -e q", received.display()));
    let resumed = std::fs::read_to_string(received).unwrap();
    assert!(resumed.contains("second"), "{resumed}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_catalog_that_differs_is_found_by_each_new_leader_until_its_disk_is_replaced() {
    let folder = tempfile::tempdir().unwrap();
    let (mut cluster, client, admin) = start(&folder).await;
    admin.ok("stream create orders --shards 1");
    let controller = async || client.cluster().describe().await.ok()?.controller_leader;
    let [leader, _, wrong] = roles(eventually("the controller has a leader", SOON, controller).await.unwrap());
    let [old, new] = [br#""shard_limit":20000"#, br#""shard_limit":20001"#];
    plant(cluster.node(wrong), |group| group == GroupId::CONTROLLER, old, new).await;

    let found = admin.await_disagreement().await;
    assert!(found.contains("the replicas of the catalog disagree"), "{found}");
    admin.await_alarm().await;
    await_metric(cluster.node(leader), "thalweg_agreement_catalog_disputed 1").await;

    assert!(cluster.node(leader).stop().await.unwrap().success());
    let succeeds = async || controller().await.filter(|node| *node != leader);
    let successor = eventually("another node leads the controller", SOON, succeeds).await.unwrap();
    await_metric(cluster.node(successor), "thalweg_agreement_catalog_disputed 1").await;
    admin.await_alarm().await;
    cluster.node(leader).restart().await.unwrap();

    assert!(cluster.node(wrong).stop().await.unwrap().success());
    cluster.add_node(NodeId(4)).unwrap();
    let removed = async || (admin.run(&format!("admin remove {wrong} --yes")).code == 0).then_some(());
    eventually("the node is replaced", SOON, removed).await.unwrap();
    admin.await_no_alarm().await;
    admin.await_agreement().await;
    assert_eq!(client.cluster().describe().await.unwrap().shards_max, 20_000);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_busy_cluster_raises_no_alarm_through_trims_splits_and_restarts() {
    let folder = tempfile::tempdir().unwrap();
    let (mut cluster, client, admin) = start(&folder).await;
    admin.ok("stream create orders --shards 4");
    admin.ok("queue create mail --stream orders");
    let mut workers = ["work orders --group billing -- cat", "work orders --queue mail -- cat"].map(|line| {
        let mut command = tokio::process::Command::from(admin.command(line));
        command.stderr(Stdio::null()).kill_on_drop(true).spawn().unwrap()
    });
    let load = Load::start(&client, &orders(), LoadOptions { records_per_tick: 1, ..LoadOptions::default() });
    for (shard, node) in NODES.into_iter().enumerate() {
        load.wait_acked(100).await.unwrap();
        admin.await_agreement().await;
        cluster.node(node).kill().unwrap();
        load.wait_acked(100).await.unwrap();
        // The node misses the trim, and therefore restarts from a snapshot.
        admin.ok("stream trim orders --before now --yes --timeout 2m");
        cluster.node(node).restart().await.unwrap();
        admin.ok(&format!("stream split orders {shard} --timeout 2m"));
        admin.await_agreement().await;
    }
    load.stop().await.unwrap();
    assert!(workers.iter_mut().all(|worker| worker.try_wait().unwrap().is_none()), "the readers are still working");
    assert_eq!(admin.ok("admin replicas ls -o json").stdout, "");
    for (node, log) in cluster.logs() {
        let alarm = log.lines().find(|line| line.contains("disagree") || line.contains("agreement"));
        assert_eq!(alarm, None, "node {node}");
    }
}
