//! Programs of the Kinesis Client Library with one endpoint and no other service. All records arrive in order, and those
//! of children after their parents', while shards change, nodes are killed, and workers come, go and are killed.
//!
//! `SOAK=1 cargo test -p thalweg-client-tests --test kcl -- --nocapture --test-threads=1` runs the long versions.

mod kcl_operating;

use std::time::Duration;

use client_tests::{Balancer, CREDENTIALS, KCL, KCL_PATIENCE, KclWorkers, Server};
use serde_json::{Value, json};
use thalweg_client::{ListShards, NewAccessKey, NodeId, Secret, ShardDescription, StreamName, StreamStatus};
use thalweg_sandbox::thalweg_binary;
use thalweg_test_cluster::{ClusterOptions, DynamoDb, Load, LoadOptions, TestCluster, eventually, soaking};
use tokio::time::{Instant, sleep, sleep_until};

/// What happens in a round, besides the death of a node.
#[derive(Clone, Copy, Debug)]
enum Step {
    Scale(u32),
    /// A worker joins each application, and gets shards from the others.
    Join,
    /// The oldest worker is killed.
    Kill,
    /// The oldest worker ends in order.
    Leave,
}

const SHORT: &[&[Step]] = &[&[Step::Scale(6), Step::Join], &[Step::Kill, Step::Scale(5)]];
const LONG: &[&[Step]] = &[
    &[Step::Join],
    &[Step::Scale(6)],
    &[Step::Kill],
    &[Step::Join],
    &[Step::Scale(5)],
    &[Step::Leave],
    &[Step::Join],
    &[Step::Scale(10), Step::Kill],
    &[Step::Join],
    &[Step::Leave],
];
/// How long a round of the long version takes at least.
const LONG_ROUND: Duration = Duration::from_secs(60);
/// Each application: its name, the version of the KCL, and its options.
const APPLICATIONS: [(&str, &str, &[&str]); 2] = [("billing", "3.5.1", &[]), ("audit", "2.6.1", &["polling"])];

/// A cluster behind one address, with a stream of three shards that is written to.
struct Stage {
    cluster: TestCluster,
    stream: StreamName,
    server: Server,
    load: Option<Load>,
    _balancer: Balancer,
}

#[tokio::test(flavor = "multi_thread")]
async fn kcl_3_and_2_read_everything_in_order_with_nothing_beside_them() {
    let Some(mut stage) = Stage::start().await else { return };
    let mut applications = APPLICATIONS.map(|(name, ..)| KclWorkers::new(name, &stage.server).unwrap());
    let mut workers = vec![join(&mut applications).await];
    let nodes: Vec<NodeId> = stage.cluster.nodes().iter().map(|node| node.id()).collect();
    let (rounds, begun) = (if soaking() { LONG } else { SHORT }, Instant::now());
    for (steps, node) in rounds.iter().zip(nodes.into_iter().cycle()) {
        let round = Instant::now();
        stage.cluster.node(node).kill().unwrap();
        stage.load().wait_acked(600).await.unwrap();
        stage.cluster.node(node).restart().await.unwrap();
        for step in *steps {
            match step {
                Step::Scale(shards) => stage.scale(*shards).await,
                Step::Join => workers.push(join(&mut applications).await),
                Step::Kill | Step::Leave => end(&mut applications, &workers.remove(0), *step).await,
            }
            println!("{:.0?}: {step:?}", begun.elapsed());
        }
        if soaking() {
            sleep_until(round + LONG_ROUND).await;
        }
    }
    stage.check(&mut applications).await;
    stage.check_reports().await;
    assert_nothing_refused(&applications);
}

#[tokio::test(flavor = "multi_thread")]
async fn kcl_1_saves_its_checkpoints_and_follows_a_split() {
    let Some(mut stage) = Stage::start().await else { return };
    let mut application = KclWorkers::new("logs", &stage.server).unwrap();
    let worker = application.start("1.15.3", &[]).unwrap();
    application.wait_working(&worker).await.unwrap();
    let mut tables = DynamoDb::new(&stage.server.endpoint, KCL_PATIENCE);
    let saved = async || {
        sleep(Duration::from_millis(250)).await;
        assert_nothing_refused(std::slice::from_ref(&application));
        let (_, answer) = tables.call("Scan", &json!({ "TableName": "logs" })).await.ok()?;
        let leases = answer["Items"].as_array()?;
        leases.iter().any(|lease| lease["checkpoint"]["S"] != "TRIM_HORIZON").then_some(())
    };
    eventually("a checkpoint is saved", KCL_PATIENCE, saved).await.unwrap();
    stage.scale(6).await;
    stage.check(std::slice::from_mut(&mut application)).await;
    assert_nothing_refused(&[application]);
}

fn assert_nothing_refused(applications: &[KclWorkers]) {
    for (worker, log) in applications.iter().flat_map(KclWorkers::logs) {
        let refused = ["ValidationException", "UnknownOperation", "is not supported", "Unable to unmarshall"];
        let line = log.lines().find(|line| refused.iter().any(|text| line.contains(text)));
        assert_eq!(line, None, "{worker} has asked for something that the cluster lacks");
    }
}

/// Starts a worker in each application. Returns their names, in the order of the applications.
async fn join(applications: &mut [KclWorkers]) -> Vec<String> {
    let mut workers = Vec::new();
    for (application, (_, version, options)) in applications.iter_mut().zip(APPLICATIONS) {
        workers.push(application.start(version, options).unwrap());
    }
    for (application, worker) in applications.iter_mut().zip(&workers) {
        application.wait_working(worker).await.unwrap();
    }
    workers
}

async fn end(applications: &mut [KclWorkers], workers: &[String], how: Step) {
    for (application, worker) in applications.iter_mut().zip(workers) {
        match how {
            Step::Kill => application.kill(worker).await.unwrap(),
            _ => application.stop(worker).await.unwrap(),
        }
    }
}

/// KCL 3.4 has three tables. KCL 3.5 moves their items into one, with a transaction, in two deployments.
#[tokio::test(flavor = "multi_thread")]
async fn kcl_3_5_moves_the_tables_of_kcl_3_4() {
    let Some(mut stage) = Stage::start().await else { return };
    let mut application = KclWorkers::new("billing", &stage.server).unwrap();
    let mut tables = DynamoDb::new(&stage.server.endpoint, KCL_PATIENCE);
    let mut worker = application.start("3.4.2", &["by-cpu"]).unwrap();
    application.wait_working(&worker).await.unwrap();
    let deployments: [(&[&str], _, _); 2] =
        [(&["by-cpu"], "INIT", "DEPLOYED"), (&["by-cpu", "one-table"], "PENDING", "COMPLETE")];
    for (options, waiting, reached) in deployments {
        let next = application.start("3.5.1", options).unwrap();
        application.stop(&std::mem::replace(&mut worker, next)).await.unwrap();
        application.wait_working(&worker).await.unwrap();
        wait_for_move(&mut tables, waiting).await;
        // The KCL stays in this state for at least an hour after the time in the item.
        let long_ago = json!({ "mts": { "Action": "PUT", "Value": { "N": "1" } } });
        let request = json!({ "TableName": OLD_TABLE, "Key": move_key(), "AttributeUpdates": long_ago });
        assert_eq!(tables.call("UpdateItem", &request).await.unwrap().0, 200);
        wait_for_move(&mut tables, reached).await;
    }
    stage.scale(6).await;
    stage.check(std::slice::from_mut(&mut application)).await;
    let moved =
        json!({ "TableName": "billing", "Key": { "leaseKey": { "S": "Migration3.0" } }, "ConsistentRead": true });
    let (_, answer) = tables.call("GetItem", &moved).await.unwrap();
    assert!(answer.get("Item").is_some(), "{answer}");
}

const OLD_TABLE: &str = "billing-CoordinatorState";

/// The key of the item in which the KCL notes how far the move is.
fn move_key() -> Value {
    json!({ "key": { "S": "TableMigration3.5" } })
}

async fn wait_for_move(tables: &mut DynamoDb, status: &str) {
    let request = json!({ "TableName": OLD_TABLE, "Key": move_key(), "ConsistentRead": true });
    let reached = async || {
        sleep(Duration::from_millis(500)).await;
        let (_, answer) = tables.call("GetItem", &request).await.ok()?;
        answer["Item"]["tm"]["S"].as_str()?.ends_with(status).then_some(())
    };
    eventually(&format!("the move is {status}"), KCL_PATIENCE, reached).await.unwrap();
    println!("the move is {status}");
}

impl Stage {
    /// `None` if this machine cannot run the KCL.
    async fn start() -> Option<Stage> {
        if !KCL.can_run() {
            return None;
        }
        KCL.install().await.unwrap();
        // The nodes verify the signatures of the KCL, and this test needs none.
        let options = ClusterOptions::new(thalweg_binary().to_str().unwrap()).set("THALWEG_AUTH", "optional");
        let cluster = TestCluster::start(options).await.unwrap();
        let import = Some((CREDENTIALS.0.to_owned(), Secret::new(CREDENTIALS.1)));
        cluster.client().cluster().create_access_key(NewAccessKey { import, ..NewAccessKey::default() }).await.unwrap();
        let stream: StreamName = "orders".parse().unwrap();
        cluster.create_stream(&stream, 3).await.unwrap();
        let balancer = Balancer::start(cluster.endpoints()).await.unwrap();
        let server = Server { endpoint: balancer.address().to_owned(), stream: stream.to_string() };
        let options = LoadOptions { records_per_tick: 1, record_bytes: 0, ..LoadOptions::default() };
        let load = Some(Load::start(&cluster.client(), &stream, options));
        Some(Stage { cluster, stream, server, load, _balancer: balancer })
    }

    fn load(&self) -> &Load {
        self.load.as_ref().expect("it runs until the check")
    }

    async fn shards(&self) -> Option<Vec<ShardDescription>> {
        self.cluster.client().streams().list_shards(&self.stream, ListShards::default()).await.ok()
    }

    async fn scale(&self, shards: u32) {
        let client = self.cluster.client();
        let scaled = async || {
            sleep(Duration::from_millis(200)).await;
            if client.streams().describe(&self.stream).await.ok()?.status != StreamStatus::Active {
                return None;
            }
            let open = self.shards().await?.iter().filter(|shard| shard.is_open()).count();
            if open != shards as usize {
                // The next look shows whether it took effect.
                let _ = client.streams().scale(&self.stream, shards).await;
            }
            (open == shards as usize).then_some(())
        };
        eventually(&format!("the stream has {shards} shards"), KCL_PATIENCE, scaled).await.unwrap();
        self.load().wait_acked(400).await.unwrap();
    }

    /// Ends the load, and compares it with what the applications have processed.
    async fn check(&mut self, applications: &mut [KclWorkers]) {
        let written = self.load.take().expect("it runs").stop().await.unwrap();
        let shards = eventually("the shards are listed", KCL_PATIENCE, async || self.shards().await).await.unwrap();
        for application in applications {
            let complaints = application.check(&written, &shards).await.unwrap();
            assert_eq!(complaints, Vec::<String>::new(), "{}", application.name);
        }
    }

    /// Every node shows every application, in its metrics and in the table of groups, but not in the JSON.
    async fn check_reports(&mut self) {
        for node in self.cluster.nodes() {
            let (endpoint, stream) = (node.public_address(), self.stream.to_string());
            let list = async |format: &str| {
                let mut command = tokio::process::Command::new(thalweg_binary());
                command.env_clear().args(["group", "ls", &stream, "--endpoint", &endpoint, "-o", format]);
                let output = command.output().await.unwrap();
                output.status.success().then(|| String::from_utf8(output.stdout).unwrap())
            };
            let shown = async || {
                sleep(Duration::from_millis(250)).await;
                let (metrics, table) = (node.metrics().await.ok()?, list("table").await?);
                let has = |name: &str| {
                    let lag =
                        format!("thalweg_kcl_lag_milliseconds{{application=\"{name}\",stream=\"\",shard=\"shardId-");
                    metrics.contains(&lag) && table.lines().any(|line| line.starts_with(name))
                };
                let json = list("json").await?;
                APPLICATIONS.iter().all(|(name, ..)| has(name)).then_some((table, json))
            };
            let (table, json) = eventually("the node shows the applications", KCL_PATIENCE, shown).await.unwrap();
            println!("{table}");
            assert_eq!(json, "");
        }
    }
}
