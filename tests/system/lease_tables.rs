//! Lease tables on real nodes: any node speaks DynamoDB's protocol, and a write that was acknowledged outlives the loss
//! of nodes, their replacement, a recovery and a restore.

mod wire;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::SeqCst};
use std::time::Duration;

use serde_json::{Value, json};
use thalweg_client::tables::Operation;
use thalweg_client::{NewAccessKey, NodeId, ShardId, StreamName};
use thalweg_test_cluster::{ClusterOptions, TestCluster, eventually};
use wire::{DynamoDb, Exception};

const PATIENCE: Duration = Duration::from_secs(180);

fn options() -> ClusterOptions {
    ClusterOptions::new(env!("CARGO_BIN_EXE_test-node"))
}

fn at(cluster: &mut TestCluster, node: u64) -> DynamoDb {
    DynamoDb::at(cluster.node(NodeId(node)).public_address())
}

/// The table `app` of KCL 3 with one lease of each of two workers.
async fn create_app(node: &DynamoDb) {
    node.call("CreateTable", &wire::create("app")).await.unwrap();
    node.call("UpdateTable", &wire::add_index("app")).await.unwrap();
    for (key, owner) in [("shard-0", "a"), ("shard-1", "b")] {
        node.call("PutItem", &wire::new_lease("app", key, owner)).await.unwrap();
    }
}

async fn leader(cluster: &TestCluster) -> NodeId {
    cluster.leader_of(&cluster.client(), &StreamName::of_lease_tables(), ShardId(0)).await.unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn any_node_answers_the_calls_of_the_kcl_and_no_list_shows_a_stream_for_it() {
    let mut cluster = TestCluster::start(options()).await.unwrap();
    let ([first, second, third], app) = ([1, 2, 3].map(|node| at(&mut cluster, node)), json!({ "TableName": "app" }));
    assert_eq!(third.call("DescribeTable", &app).await.unwrap_err().name(), "ResourceNotFoundException");
    assert_eq!(third.call("ListTables", &json!({})).await.unwrap(), json!({ "TableNames": [] }));
    create_app(&first).await;
    assert_eq!(second.call("CreateTable", &wire::create("app")).await.unwrap_err().name(), "ResourceInUseException");
    let table = third.call("DescribeTable", &app).await.unwrap()["Table"].take();
    assert_eq!(table["TableArn"], "arn:aws:dynamodb:us-east-1:000000000000:table/app");
    assert_eq!(table["GlobalSecondaryIndexes"][0]["IndexStatus"], "ACTIVE");

    second.call("UpdateItem", &wire::renewal("app", "shard-0", 0)).await.unwrap();
    let late = third.call("UpdateItem", &wire::renewal("app", "shard-0", 0)).await.unwrap_err();
    assert_eq!((late.status, late.name()), (400, "ConditionalCheckFailedException"));
    assert_eq!(late.body["Item"]["leaseCounter"], json!({ "N": "1" }));
    let owned = first.call("Query", &wire::leases_of("app", "b")).await.unwrap();
    assert_eq!(owned["Items"], json!([{ "leaseKey": { "S": "shard-1" }, "leaseOwner": { "S": "b" } }]));
    for operation in ["BatchWriteItem", "SaveTable"] {
        let refused = first.call(operation, &app).await.unwrap_err();
        assert!(refused.message().starts_with(&format!("The operation {operation} is not supported")), "{refused:?}");
    }

    let (streams, internal) = (cluster.client().streams(), StreamName::of_lease_tables());
    assert_eq!(streams.list().await.unwrap().len(), 0);
    let refusals = [streams.delete(&internal).await.unwrap_err(), streams.scale(&internal, 2).await.unwrap_err()];
    assert!(refusals.iter().all(|refused| refused.to_string().contains("stores the lease tables")), "{refusals:?}");
    let leader = leader(&cluster).await;
    let metrics = cluster.node(leader).metrics().await.unwrap();
    assert!(metrics.contains("thalweg_lease_table_items{table=\"app\"} 2"), "{metrics}");
}

/// What writers know of a counter to which each write adds one.
#[derive(Default)]
struct Additions {
    acknowledged: AtomicU64,
    unknown: AtomicU64,
    stop: AtomicBool,
}

impl Additions {
    /// Each write has 20 KB, so that the log is trimmed after a hundred.
    async fn write(self: Arc<Self>, node: DynamoDb) -> Vec<u64> {
        let request = json!({
            "TableName": "app",
            "Key": { "leaseKey": { "S": "counter" } },
            "UpdateExpression": "SET filling = :filling ADD n :one",
            "ExpressionAttributeValues": { ":one": { "N": "1" }, ":filling": { "S": "x".repeat(20_000) } },
            "ReturnValues": "UPDATED_NEW",
        });
        let mut seen = Vec::new();
        while !self.stop.load(SeqCst) {
            let before = self.acknowledged.load(SeqCst);
            match node.send("UpdateItem", &request).await.inspect_err(|error| println!("{error:?}")) {
                Ok(answer) => {
                    seen.push(counter(&answer["Attributes"]));
                    assert!(seen.last() > Some(&before), "an acknowledged write is lost");
                    self.acknowledged.fetch_add(1, SeqCst);
                }
                Err(Exception { status: 503, .. }) => {}
                Err(Exception { status: 0 | 500, .. }) => drop(self.unknown.fetch_add(1, SeqCst)),
                Err(other) => panic!("{other:?}"),
            }
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        seen
    }

    async fn wait_for_more(&self, count: u64) {
        let wanted = self.acknowledged.load(SeqCst) + count;
        let reached = async || (self.acknowledged.load(SeqCst) >= wanted).then_some(());
        eventually("writes are acknowledged", PATIENCE, reached).await.unwrap();
    }
}

fn counter(item: &Value) -> u64 {
    item["n"]["N"].as_str().unwrap().parse().unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn no_write_is_lost_or_applied_twice_when_leaders_fail_and_all_nodes_restart() {
    let mut cluster = TestCluster::start(options()).await.unwrap();
    create_app(&at(&mut cluster, 1)).await;
    let additions = Arc::new(Additions::default());
    // One node stays, so that its writers know which of their writes have an unknown outcome.
    let first = leader(&cluster).await;
    let staying = first.0 % 3 + 1;
    let writers: Vec<_> = (0..4).map(|_| tokio::spawn(additions.clone().write(at(&mut cluster, staying)))).collect();
    additions.wait_for_more(20).await;
    cluster.node(first).kill().unwrap();
    // The node returns to a log that was trimmed.
    additions.wait_for_more(150).await;
    cluster.node(first).restart().await.unwrap();
    let (client, internal) = (cluster.client(), StreamName::of_lease_tables());
    let leads = async || {
        client.cluster().transfer_leader(&internal, ShardId(0), first).await.ok()?;
        (leader(&cluster).await == first).then_some(())
    };
    eventually("the node that has returned leads", PATIENCE, leads).await.unwrap();
    additions.wait_for_more(20).await;
    cluster.node(first).pause().unwrap();
    additions.wait_for_more(20).await;
    cluster.node(first).resume().unwrap();
    additions.wait_for_more(20).await;
    additions.stop.store(true, SeqCst);
    let seen: Vec<u64> = futures::future::try_join_all(writers).await.unwrap().concat();
    assert_eq!(seen.iter().collect::<BTreeSet<_>>().len(), seen.len(), "two writes had the same result");

    cluster.kill_all().unwrap();
    cluster.restart_all().await.unwrap();
    let (acknowledged, unknown) = (additions.acknowledged.load(SeqCst), additions.unknown.load(SeqCst));
    let count = counter(&at(&mut cluster, first.0).items("app").await[0]);
    assert!((acknowledged..=acknowledged + unknown).contains(&count), "{count}: {acknowledged} and {unknown} unknown");
    assert_eq!(at(&mut cluster, 2).call("Query", &wire::leases_of("app", "a")).await.unwrap()["Count"], 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn tables_move_with_a_drain() {
    let mut cluster = TestCluster::start(options().nodes(1)).await.unwrap();
    create_app(&at(&mut cluster, 1)).await;
    let additions = Arc::new(Additions::default());
    let writer = tokio::spawn(additions.clone().write(at(&mut cluster, 1)));
    additions.wait_for_more(120).await;
    additions.stop.store(true, SeqCst);
    writer.await.unwrap();
    let items = at(&mut cluster, 1).items("app").await;
    for new in [2, 3, 4].map(NodeId) {
        cluster.add_node(new).unwrap();
    }
    cluster.wait_ready().await.unwrap();
    let client = cluster.client();
    let removed = async || {
        client.cluster().drain(NodeId(1)).await.ok()?;
        client.cluster().remove(NodeId(1)).await.ok()
    };
    eventually("the first node is drained and removed", PATIENCE, removed).await.unwrap();
    assert_eq!(at(&mut cluster, 4).items("app").await, items);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_only_survivor_continues_with_its_tables() {
    let mut cluster = TestCluster::start(options().set("THALWEG_NODE_DEAD_AFTER", "2s")).await.unwrap();
    create_app(&at(&mut cluster, 1)).await;
    let items = at(&mut cluster, 1).items("app").await;
    let survivor = leader(&cluster).await;
    for lost in [1, 2, 3].map(NodeId).into_iter().filter(|node| *node != survivor) {
        cluster.node(lost).kill().unwrap();
    }
    let address = cluster.node(survivor).public_address();
    let client = thalweg_client::Client::connect(thalweg_client::Options::new([address])).unwrap();
    let client = client.with_request_timeout(PATIENCE);
    let planned = async || client.cluster().plan_recovery().await.ok();
    let plan = eventually("the survivor says what is lost", PATIENCE, planned).await.unwrap();
    client.cluster().recover(&plan).await.unwrap();
    let node = at(&mut cluster, survivor.0);
    assert_eq!(node.items("app").await, items);
    node.call("UpdateItem", &wire::renewal("app", "shard-0", 0)).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_key_needs_the_name_of_each_table_or_its_policy_and_only_changes_of_tables_are_audited() {
    let mut cluster = TestCluster::start(options().nodes(1).set("THALWEG_AUTH", "optional")).await.unwrap();
    let (unsigned, admin) = (at(&mut cluster, 1), cluster.client().cluster());
    let names = |names: &[&str]| names.iter().map(|name| (*name).to_owned()).collect::<BTreeSet<_>>();
    let of_app = admin.create_access_key_for(NewAccessKey::default(), Some(names(&["app*"]))).await.unwrap();
    let reads = NewAccessKey { allowed: Some(names(&["Scan"])), ..NewAccessKey::default() };
    let reads = admin.create_access_key(reads).await.unwrap();
    let [worker, reader] = [&of_app, &reads].map(|key| unsigned.signed_by(&key.id, key.secret.reveal()));
    create_app(&worker).await;
    unsigned.call("CreateTable", &wire::create("other")).await.unwrap();
    worker.call("UpdateItem", &wire::renewal("app", "shard-0", 0)).await.unwrap();

    let put = |table| json!({ "Put": { "TableName": table, "Item": { "leaseKey": { "S": "new" } } } });
    let denied = [
        (&worker, "Scan", json!({ "TableName": "other" })),
        (&worker, "Scan", json!({ "TableName": "arn:aws:dynamodb:app:app:table/other" })),
        (&worker, "ListTables", json!({})),
        (&worker, "TransactWriteItems", json!({ "TransactItems": [put("app"), put("other")] })),
        (&reader, "DeleteTable", json!({ "TableName": "app" })),
    ];
    for (caller, operation, request) in denied {
        assert_eq!(caller.call(operation, &request).await.unwrap_err().name(), "AccessDeniedException", "{request}");
    }
    let forged = unsigned.signed_by(&of_app.id, "guessed").call("Scan", &json!({ "TableName": "app" })).await;
    assert_eq!(forged.unwrap_err().name(), "InvalidSignatureException");
    assert_eq!(reader.items("app").await.as_array().unwrap().len(), 2);

    let arn = "arn:aws:dynamodb:us-east-1:000000000000:table/app";
    let put_policy = async |statements: Value| {
        let policy = json!({ "Statement": statements }).to_string();
        worker.call("PutResourcePolicy", &json!({ "ResourceArn": arn, "Policy": policy })).await
    };
    let statement = |effect, action| {
        let user = format!("arn:aws:iam::000000000000:user/{}", reads.id);
        json!({ "Effect": effect, "Principal": { "AWS": user }, "Action": action, "Resource": format!("{arn}*") })
    };
    let wrong = put_policy(statement("Allow", "kinesis:*")).await.unwrap_err();
    assert!(wrong.message().contains("must start with `dynamodb:`"), "{wrong:?}");
    put_policy(json!([statement("Allow", "dynamodb:Query"), statement("Deny", "dynamodb:Scan")])).await.unwrap();
    reader.call("Query", &wire::leases_of("app", "a")).await.unwrap();
    assert!(reader.call("Scan", &json!({ "TableName": "app" })).await.unwrap_err().message().contains("explicit deny"));
    reader.items("other").await;
    // A change that another node has made.
    let tables = cluster.client().tables();
    tables.call_json(Operation::DeleteResourcePolicy, &json!({ "ResourceArn": arn })).await.unwrap();
    let scans = async || reader.call("Scan", &json!({ "TableName": "app" })).await.ok();
    eventually("the policy is gone", PATIENCE, scans).await.unwrap();

    let node = &*cluster.node(NodeId(1));
    let audited =
        async || Some(node.log()).filter(|log| log.contains("dynamodb:DeleteTable") && log.contains("ChangeTables"));
    let log = eventually("the calls are in the audit log", PATIENCE, audited).await.unwrap();
    assert!(log.lines().any(|line| line.contains("dynamodb:CreateTable") && line.contains(&of_app.id)), "{log}");
    assert!(!log.contains("UpdateItem") && !log.contains("WriteTables"), "{log}");
}
