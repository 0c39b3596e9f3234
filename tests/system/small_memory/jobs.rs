//! Jobs and lease tables on a node with the least memory.

use std::collections::BTreeMap;
use std::sync::Mutex;

use axum::Router;
use axum::extract::{DefaultBodyLimit, State};
use axum::http::{HeaderMap, Uri};
use base64_simd::STANDARD as BASE64;
use serde_json::{Value, json};
use thalweg_client::deliveries::{DeliverySettings, Place};
use thalweg_client::tables::Operation;
use thalweg_client::triggers::TriggerSettings;
use thalweg_client::{Client, GroupStart};
use thalweg_test_cluster::eventually;
use tokio::net::TcpListener;

use super::*;

/// Only detects hangs. On a busy machine, a debug build needs minutes to load the large table.
const PATIENCE: Duration = Duration::from_secs(600);
const SECRET: &str = "whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw";
/// The beginning of each record, before three bytes with its number. In Base64, neither shares a character with other bytes.
const MARK: &[u8] = b"a number:";

/// One node in a control group.
struct SmallNode {
    cluster: TestCluster,
    peak_bytes: Arc<AtomicU64>,
    _surroundings: (MemoryGroups, tempfile::TempDir),
}

impl SmallNode {
    async fn start(test: &str) -> Option<SmallNode> {
        let untested = |why| notice::not_tested(test, format!("needs a control group: {why}"));
        let groups = MemoryGroups::create(1, MEMORY_BYTES).map_err(untested).ok()?;
        let scratch = tempfile::tempdir().unwrap();
        let options = ClusterOptions::new(env!("CARGO_BIN_EXE_test-node")).nodes(1);
        let options = options.set("THALWEG_MEMORY_BYTES", "256MiB").set("THALWEG_OUTGOING_HOSTS", "127.0.0.1");
        let binary = groups.launcher(scratch.path(), &thalweg_binary());
        let mut cluster = TestCluster::start(ClusterOptions { binary, ..options }).await.unwrap();
        let process = cluster.nodes()[0].process_id().unwrap();
        let peak_bytes = Arc::new(AtomicU64::new(0));
        let peak = peak_bytes.clone();
        tokio::spawn(async move {
            let mut samples = tokio::time::interval(Duration::from_millis(20));
            loop {
                samples.tick().await;
                peak.fetch_max(anonymous_bytes(process), Relaxed);
            }
        });
        Some(SmallNode { cluster, peak_bytes, _surroundings: (groups, scratch) })
    }

    async fn metric(&mut self, name: &str) -> u64 {
        let metrics = self.cluster.nodes()[0].metrics().await.unwrap();
        metrics.lines().find_map(|line| line.strip_prefix(name)?.trim().parse().ok()).expect(name)
    }
}

impl Drop for SmallNode {
    fn drop(&mut self) {
        println!("the node had at most {} MiB", self.peak_bytes.load(Relaxed) / MIB);
    }
}

/// When each record has first come, by the path of the job and the number of the record.
type Arrivals = Arc<Mutex<BTreeMap<(String, u16), Instant>>>;

async fn receive(State(arrivals): State<Arrivals>, uri: Uri, headers: HeaderMap, body: String) -> String {
    if uri.path() == "/hangs" {
        drop(body);
        return std::future::pending().await;
    }
    for record in body.split(&BASE64.encode_to_string(MARK)).skip(1) {
        let bytes = BASE64.decode_to_vec(&record[..4]).unwrap();
        let number = u16::from_be_bytes([bytes[0], bytes[1]]);
        arrivals.lock().unwrap().entry((uri.path().to_owned(), number)).or_insert_with(Instant::now);
    }
    json!({ "requestId": headers.get("x-amz-firehose-request-id").map(|id| id.to_str().unwrap()) }).to_string()
}

async fn listen() -> (TcpListener, String) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    (listener, url)
}

/// 20 triggers and 5 deliveries that hang, and a healthy one of each. The destination `deaf` does not even read requests.
async fn create_jobs(client: &Client, stream: &StreamName, url: &str, deaf: &str) {
    let place = Place { name: "default".into(), endpoint: deaf.into(), key_id: "key".into(), ..Place::default() };
    client.deliveries().put_place(place, "secret").await.unwrap();
    let hanging = [deaf.to_owned(), format!("{url}/hangs"), "s3://lake/".to_owned()];
    for (number, url) in hanging[..2].iter().cycle().take(20).cloned().chain([format!("{url}/trigger")]).enumerate() {
        let (name, settings) = (format!("t{number}"), TriggerSettings { url, ..TriggerSettings::default() });
        client.triggers().create(&name, stream, settings, SECRET, GroupStart::TrimHorizon).await.unwrap();
    }
    for (number, to) in hanging.into_iter().cycle().take(5).chain([format!("{url}/delivery")]).enumerate() {
        let settings = DeliverySettings { to, every_ms: Some(0), ..DeliverySettings::default() };
        client.deliveries().create(&format!("d{number}"), stream, settings, GroupStart::TrimHorizon).await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn hanging_destinations_fail_no_write_and_stop_no_healthy_job() {
    let Some(node) = SmallNode::start("jobs with the least memory").await else { return };
    write_beside_hanging_jobs(&node).await;
}

/// Checks a bound of real time, so it needs an idle machine.
#[tokio::test(flavor = "multi_thread")]
async fn hanging_destinations_delay_no_healthy_job() {
    let Some(node) = SmallNode::start("the delay of jobs with the least memory").await else { return };
    let lateness = write_beside_hanging_jobs(&node).await;
    assert!(lateness.values().all(|late| *late < Duration::from_secs(5)), "late by at most {lateness:?}");
}

/// Checks that every write succeeds and reaches both healthy jobs. Returns the longest delay of each of them.
async fn write_beside_hanging_jobs(node: &SmallNode) -> BTreeMap<String, Duration> {
    let (client, stream) = (node.cluster.client(), "orders".parse().unwrap());
    node.cluster.create_stream(&stream, 4).await.unwrap();
    let (listener, url) = listen().await;
    let (_never_accepts, deaf) = listen().await;
    let arrivals = Arrivals::default();
    let router = Router::new().fallback(receive).layer(DefaultBodyLimit::disable()).with_state(arrivals.clone());
    tokio::spawn(async move { axum::serve(listener, router).await.unwrap() });
    create_jobs(&client, &stream, &url, &deaf).await;

    let mut filling = vec![0; RECORD_BYTES];
    StdRng::seed_from_u64(1).fill_bytes(&mut filling);
    // The writer does not wait for the jobs, so a job that the hanging ones slow down falls further and further behind.
    let mut pace = tokio::time::interval(Duration::from_millis(300));
    let mut written = Vec::new();
    for number in 0..short_or_soak(16, 400) as u16 {
        pace.tick().await;
        let record = Record::new(number.to_string(), [MARK, &number.to_be_bytes(), &filling].concat());
        client.append(&stream, vec![record]).await.unwrap();
        written.push(Instant::now());
    }
    let have_all = async || (arrivals.lock().unwrap().len() == 2 * written.len()).then_some(());
    eventually("both healthy jobs have all records", PATIENCE, have_all).await.unwrap();
    let mut lateness = BTreeMap::<String, Duration>::new();
    let arrivals = std::mem::take(&mut *arrivals.lock().unwrap());
    for ((job, number), arrived) in arrivals {
        let most = lateness.entry(job).or_default();
        *most = (arrived - written[usize::from(number)]).max(*most);
    }
    println!("late by at most {lateness:?}");
    lateness
}

fn lease(number: u32) -> Value {
    let mut lease = json!({ "leaseKey": { "S": format!("shardId-{number:012}") } });
    for attribute in 0..16 {
        lease[format!("attribute{attribute}")] = json!({ "S": "0123456789" });
    }
    lease
}

#[tokio::test(flavor = "multi_thread")]
async fn a_large_table_is_loaded_and_shrinks_the_other_shares() {
    let Some(mut node) = SmallNode::start("lease tables with the least memory").await else { return };
    let tables = node.cluster.client().with_request_timeout(PATIENCE).tables();
    let saved = json!({ "Items": (0..16_000).map(lease).collect::<Value>() });
    // On a busy machine, a debug build needs longer than one call may take. The load is then perhaps applied.
    let is_loaded = async || {
        if tables.names().await.ok()?.is_empty() {
            tables.load("billing", &saved, false).await.inspect_err(|error| println!("{error}")).ok()?;
        }
        tables.call_json(Operation::DescribeTable, &json!({ "TableName": "billing" })).await.ok()
    };
    assert_eq!(eventually("the table is loaded", PATIENCE, is_loaded).await.unwrap()["Table"]["ItemCount"], 16_000);
    let share = r#"thalweg_memory_share_limit_bytes{share="deliveries"}"#;
    let has_shrunk = async || (node.metric(share).await < 20 * MIB).then_some(());
    eventually("the table takes memory from the deliveries", PATIENCE, has_shrunk).await.unwrap();
}
