//! What it costs the nodes to keep the leases of ten applications on 1,000 shards, renewed as the KCL renews them.
//!
//! `SOAK=1 cargo test --release -p thalweg-system-tests table_load -- --nocapture` prints the figures for 10,000 leases
//! and 3,000 renewals a second. The short version has a hundredth of both. Its bounds compare the nodes with themselves,
//! so they hold for any build and processor, but only while the load on the machine stays the same.

use std::time::Duration;

use futures::future::join_all;
use serde_json::{Value, json};
use thalweg_client::{Client, NewAccessKey, Record, Secret, StreamName};
use thalweg_test_cluster::{ClusterOptions, DynamoDb, TABLE_KEY, TestCluster, short_or_soak, soaking};
use tokio::time::{Instant, interval, sleep, sleep_until};

use crate::ageing::gauge;

const APPLICATIONS: u64 = 10;
const LEASES_OF_A_WORKER: u64 = 50;
/// Three times in the default lease time of ten seconds.
const RENEWAL_INTERVAL: Duration = Duration::from_millis(3_333);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);
/// The time between the last renewal and the beginning of the rest.
const SETTLING: Duration = Duration::from_millis(500);
/// How many writes of one record a renewal may cost. Measured: 1.3 to 1.8.
const RENEWAL_WRITES_MAX: f64 = 3.0;
/// The CPU time of a renewal under the full load, in a release build: twice the figure in `docs/performance.md`.
const SOAK_RENEWAL_SECONDS_MAX: f64 = 0.000_6;
/// How many times as much CPU an idle cluster may use once it has tables, which add one shard.
const REST_FACTOR_MAX: f64 = 1.5;
/// The CPU time of a node is counted in steps of 10 ms, which matters only at rest.
const REST_ERROR_CORES: f64 = 0.01;

/// Renews its leases one after the other, on a connection of its own.
struct Worker {
    node: DynamoDb,
    table: String,
    number: u64,
    /// The counter of each lease.
    counters: Vec<u64>,
    latencies: Vec<Duration>,
    /// Requests that were sent again.
    repeated: u64,
}

#[tokio::test(flavor = "multi_thread")]
async fn leases_are_renewed_with_little_cpu_and_cost_nothing_at_rest() {
    let options = ClusterOptions::new(env!("CARGO_BIN_EXE_test-node")).set("THALWEG_AUTH", "optional");
    let mut cluster = TestCluster::start(options).await.unwrap();
    // With a key the nodes verify each signature.
    let import = Some((TABLE_KEY.0.to_owned(), Secret::new(TABLE_KEY.1)));
    cluster.client().cluster().create_access_key(NewAccessKey { import, ..NewAccessKey::default() }).await.unwrap();
    let (client, stream) = (cluster.client(), "orders".parse().unwrap());
    cluster.create_stream(&stream, 1).await.unwrap();
    let (writing, _) = cores(&mut cluster, write_single_records(&client, &stream)).await;
    let rest = Duration::from_secs(short_or_soak(4, 20));
    let (without_tables, _) = cores(&mut cluster, sleep(rest)).await;

    let (endpoints, count) = (cluster.endpoints(), short_or_soak(2, 200));
    let mut workers: Vec<Worker> = (0..count).map(|number| Worker::new(number, &endpoints)).collect();
    join_all(workers.iter_mut().map(Worker::create_leases)).await;
    let (rounds, begun) = (short_or_soak(1, 18) as u32, Instant::now());
    // The workers of real applications do not renew at the same instant.
    let start = |number| begun + (RENEWAL_INTERVAL / LEASES_OF_A_WORKER as u32).mul_f64(number as f64 / count as f64);
    let renewing = join_all(workers.iter_mut().map(|worker| worker.renew(start(worker.number), rounds)));
    let (busy, took) = cores(&mut cluster, renewing).await;
    // The slowest follower may still be receiving the last renewal.
    sleep(SETTLING).await;
    let logged_before_rest = logged_bytes(&mut cluster).await;
    let (at_rest, _) = cores(&mut cluster, sleep(rest)).await;
    let logged_at_rest = logged_bytes(&mut cluster).await - logged_before_rest;

    for worker in &mut workers {
        assert_eq!(worker.stored_counter(0).await, u64::from(rounds));
    }
    let mut latencies: Vec<Duration> = workers.iter().flat_map(|worker| worker.latencies.iter().copied()).collect();
    latencies.sort_unstable();
    let (rate, repeated) = (latencies.len() as f64 / took, workers.iter().map(|worker| worker.repeated).sum::<u64>());
    let [median, p99] = [50, 99].map(|percent| latencies[latencies.len() * percent / 100]);
    println!("{} leases, {rate:.0} renewals a second, {repeated} requests repeated", count * LEASES_OF_A_WORKER);
    println!("a renewal takes {median:.1?} (median), {p99:.1?} (p99); all nodes together use {busy:.3} cores");
    println!("at rest they use {at_rest:.3} cores, and {without_tables:.3} before there was a table");
    if soaking() {
        assert!(busy / rate <= SOAK_RENEWAL_SECONDS_MAX, "{rate:.0} renewals per second use {busy:.3} cores");
    } else {
        println!("single records at the same rate use {writing:.3} cores");
        assert!(busy <= RENEWAL_WRITES_MAX * writing, "renewals use {busy:.3} cores, and writes {writing:.3}");
    }
    assert_eq!(logged_at_rest, 0, "idle tables write to the log");
    assert!(
        at_rest <= REST_FACTOR_MAX * without_tables + REST_ERROR_CORES,
        "the idle nodes use {at_rest:.3} cores with tables, and {without_tables:.3} without"
    );
}

/// Writes for as long and at the same rate as the two workers of the short version renew.
async fn write_single_records(client: &Client, stream: &StreamName) {
    let records = 2 * LEASES_OF_A_WORKER as u32;
    let mut pace = interval(RENEWAL_INTERVAL / records);
    for _ in 0..records {
        pace.tick().await;
        client.append(stream, vec![Record::new("key", vec![0; 300])]).await.unwrap();
    }
}

/// The bytes that all nodes have written to their logs.
async fn logged_bytes(cluster: &mut TestCluster) -> u64 {
    let mut bytes = 0;
    for node in cluster.nodes() {
        bytes += gauge(node, "wal_appended_bytes_total").await.unwrap();
    }
    bytes
}

/// The cores that all nodes use during `work`, and its seconds.
async fn cores(cluster: &mut TestCluster, work: impl Future) -> (f64, f64) {
    let mut cpu_time = || cluster.nodes().iter().map(|node| node.cpu_time()).sum::<Duration>();
    let (before, begun) = (cpu_time(), Instant::now());
    work.await;
    let seconds = begun.elapsed().as_secs_f64();
    ((cpu_time() - before).as_secs_f64() / seconds, seconds)
}

impl Worker {
    fn new(number: u64, endpoints: &[String]) -> Worker {
        let node = DynamoDb::new(&endpoints[number as usize % endpoints.len()], REQUEST_TIMEOUT);
        let (table, counters) =
            (format!("application-{}", number % APPLICATIONS), vec![0; LEASES_OF_A_WORKER as usize]);
        Worker { node, table, number, counters, latencies: Vec::new(), repeated: 0 }
    }

    fn key(&self, lease: usize) -> Value {
        let shard = self.number / APPLICATIONS * LEASES_OF_A_WORKER + lease as u64;
        json!({ "S": format!("shardId-{shard:012}") })
    }

    async fn create_leases(&mut self) {
        self.node.create_table(&self.table).await.unwrap();
        for lease in 0..self.counters.len() {
            let item = json!({
                "leaseKey": self.key(lease),
                "entityType": { "S": "LEASE" },
                "leaseOwner": { "S": format!("worker-{:029}", self.number) },
                "leaseCounter": { "N": "0" },
                "checkpoint": { "S": "4".repeat(56) },
                "checkpointSubSequenceNumber": { "N": "0" },
                "ownerSwitchesSinceCheckpoint": { "N": "0" },
                "startingHashKey": { "S": "1".repeat(39) },
                "endingHashKey": { "S": "2".repeat(39) },
            });
            self.call("PutItem", &json!({ "TableName": self.table, "Item": item })).await;
        }
    }

    async fn renew(&mut self, mut due: Instant, rounds: u32) {
        for lease in (0..rounds).flat_map(|_| 0..LEASES_OF_A_WORKER as usize) {
            sleep_until(due).await;
            due += RENEWAL_INTERVAL / LEASES_OF_A_WORKER as u32;
            let (counter, begun) = (self.counters[lease], Instant::now());
            let put = |number: String| json!({ "Action": "PUT", "Value": { "N": number } });
            let request = json!({
                "TableName": self.table,
                "Key": { "leaseKey": self.key(lease) },
                "Expected": {
                    "leaseCounter": { "Value": { "N": counter.to_string() } },
                    "checkpointOwner": { "Exists": false },
                },
                "AttributeUpdates": { "leaseCounter": put((counter + 1).to_string()), "throughputKBps": put("12.5".into()) },
                "ReturnValuesOnConditionCheckFailure": "ALL_OLD",
            });
            self.call("UpdateItem", &request).await;
            self.counters[lease] += 1;
            self.latencies.push(begun.elapsed());
        }
    }

    async fn stored_counter(&mut self, lease: usize) -> u64 {
        let request =
            json!({ "TableName": self.table, "Key": { "leaseKey": self.key(lease) }, "ConsistentRead": true });
        self.call("GetItem", &request).await["Item"]["leaseCounter"]["N"].as_str().unwrap().parse().unwrap()
    }

    /// Repeats a request after failures, as an SDK does. Then its condition may fail on what the first attempt wrote.
    async fn call(&mut self, operation: &str, request: &Value) -> Value {
        let (deadline, before) = (Instant::now() + 4 * REQUEST_TIMEOUT, self.repeated);
        loop {
            match self.node.call(operation, request).await {
                Ok((200, answer)) => return answer,
                Ok((400, answer)) if self.repeated > before && answer.get("Item").is_some() => return answer,
                Ok((400, answer)) => panic!("{operation}: {answer}"),
                failed => assert!(Instant::now() < deadline, "{operation}: {failed:?}"),
            }
            self.repeated += 1;
            sleep(Duration::from_millis(100)).await;
        }
    }
}
