//! The console has the rights of its viewer and no others, and says what is wrong while nodes are down.

use std::net::{IpAddr, Ipv4Addr};
use std::time::Duration;

use serde_json::json;
use thalweg_client::history::{HistoryMetric, HistoryOf};
use thalweg_client::readers::ReaderKind;
use thalweg_client::traffic::KeysOf;
use thalweg_client::{
    AccessKey, Client, CreateStream, Credentials, Edit, NewAccessKey, NodeId, Options, Reason, Record, Secret,
    StreamName, StreamPatch,
};
use thalweg_proto::v1::history_service_client::HistoryServiceClient;
use thalweg_proto::v1::{GetHistoryRequest, KclReport};
use thalweg_server::OPERATOR_FILE;
use thalweg_test_cluster::{ClusterOptions, TestCluster, eventually, wait_applied};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpSocket;

const PATIENCE: Duration = Duration::from_secs(120);
/// The nodes call each other from 127.0.0.1.
const DESK: Ipv4Addr = Ipv4Addr::new(127, 0, 0, 7);

/// A browser with one cookie.
struct Browser {
    from: Ipv4Addr,
    node: String,
    cookie: String,
}

impl Browser {
    fn at(node: String) -> Browser {
        Browser { from: DESK, node, cookie: String::new() }
    }

    /// The whole answer, as text.
    async fn ask(&self, method: &str, path: &str, form: &str) -> String {
        let socket = TcpSocket::new_v4().unwrap();
        socket.bind((IpAddr::V4(self.from), 0).into()).unwrap();
        let mut connection = socket.connect(self.node.parse().unwrap()).await.unwrap();
        let Browser { node, cookie, .. } = self;
        let head = format!(
            "{method} {path} HTTP/1.1\r\nhost: {node}\r\naccept: text/html\r\ncookie: {cookie}\r\nconnection: close"
        );
        connection
            .write_all(format!("{head}\r\ncontent-length: {}\r\n\r\n{form}", form.len()).as_bytes())
            .await
            .unwrap();
        let mut answer = String::new();
        connection.read_to_string(&mut answer).await.unwrap();
        answer
    }

    /// Waits until a page has a text.
    async fn sees(&self, page: &str, wanted: &str) -> String {
        let mut last = String::new();
        let look = async || {
            last = self.ask("GET", &format!("/console/{page}"), "").await;
            last.contains(wanted).then_some(())
        };
        if let Err(error) = eventually(&format!("`{page}` has `{wanted}`"), PATIENCE, look).await {
            panic!("{error}; the last answer was {last}");
        }
        last
    }

    async fn log_in(&mut self, key: &AccessKey) {
        let secret = key.secret.reveal().replace('+', "%2B");
        let cookie = async || {
            let answer = self.ask("POST", "/console/login", &format!("id={}&secret={secret}", key.id)).await;
            Some(answer.split_once("set-cookie: ")?.1.split(';').next()?.to_owned())
        };
        self.cookie = eventually("the node knows the key", PATIENCE, cookie).await.unwrap();
    }
}

fn connect(cluster: &TestCluster, credentials: Credentials) -> Client {
    let options =
        Options { credentials: Some(credentials), request_timeout: PATIENCE, ..Options::new(cluster.endpoints()) };
    Client::connect(options).unwrap()
}

/// Nodes that require keys, the first of which makes changes; the operator; and a stream with one record.
async fn secured() -> (TestCluster, Client, StreamName) {
    let options = ClusterOptions::new(env!("CARGO_BIN_EXE_test-node")).set("THALWEG_AUTH", "required");
    let mut cluster = TestCluster::start(options).await.unwrap();
    cluster.node(NodeId(1)).set("THALWEG_CONSOLE", "full");
    cluster.node(NodeId(1)).kill().unwrap();
    cluster.node(NodeId(1)).restart().await.unwrap();
    let path = cluster.node(NodeId(1)).data_dir().join(OPERATOR_FILE);
    let file = eventually("the key is written", PATIENCE, async || std::fs::read_to_string(&path).ok()).await.unwrap();
    let (id, secret) = thalweg_input::access_key::parse(&file).unwrap();
    let (operator, orders) = (connect(&cluster, Credentials::new(id, Secret::new(secret))), "orders".parse().unwrap());
    operator.streams().create(&orders, CreateStream::default()).await.unwrap();
    operator.append(&orders, vec![Record::new("secret-key", "secret-data")]).await.unwrap();
    (cluster, operator, orders)
}

async fn key(operator: &Client, allowed: &[&str]) -> AccessKey {
    let allowed = Some(allowed.iter().map(ToString::to_string).collect());
    operator.cluster().create_access_key(NewAccessKey { allowed, ..NewAccessKey::default() }).await.unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_key_sees_in_the_console_only_what_it_may_read_from_its_own_address() {
    let (cluster, operator, orders) = secured().await;
    let mut browser = Browser::at(cluster.endpoints()[1].clone());
    browser.sees("records?stream=orders", "location: login?next=").await;

    let describer = key(&operator, &["Describe*", "List*"]).await;
    browser.log_in(&describer).await;
    let page = browser.sees("stream?stream=orders", "Shard 0").await
        + &browser.sees("records?stream=orders", "GetShardIterator").await;
    assert!(!page.contains("secret-"), "{page}");
    let direct = connect(&cluster, Credentials::new(describer.id, describer.secret));
    for keys in [KeysOf::Busiest(1), KeysOf::Shard(thalweg_client::ShardId(0))] {
        assert_eq!(direct.traffic(&orders, keys).await.unwrap_err().reason(), Some(Reason::PermissionDenied));
    }

    direct.history(HistoryOf::Stream(&orders)).await.unwrap();
    let lister = key(&operator, &["ListStreams"]).await;
    let lister = connect(&cluster, Credentials::new(lister.id, lister.secret));
    for (client, of) in [
        (&direct, HistoryOf::Node(NodeId(1))),
        (&direct, HistoryOf::Schedule("totals")),
        (&lister, HistoryOf::Stream(&orders)),
        (&lister, HistoryOf::Reader(&orders, ReaderKind::Group, "billing")),
    ] {
        let is_denied =
            async || (client.history(of).await.unwrap_err().reason() == Some(Reason::PermissionDenied)).then_some(());
        eventually("all nodes know the key, and deny it", PATIENCE, is_denied).await.unwrap();
    }

    let reader = key(&operator, &["*"]).await;
    browser.log_in(&reader).await;
    browser.sees("records?stream=orders", "secret-data").await;
    browser.sees("events", "is not allowed to administer the cluster").await;
    let policy = format!(
        r#"{{"Version": "2012-10-17", "Statement": [{{"Effect": "Deny", "Principal": "*", "Action": "kinesis:GetRecords",
            "Resource": "*", "Condition": {{"IpAddress": {{"aws:SourceIp": "{DESK}/32"}}}}}}]}}"#
    );
    operator
        .streams()
        .update(&orders, &StreamPatch { policy: Edit::Set(policy), ..StreamPatch::default() })
        .await
        .unwrap();
    assert!(!browser.sees("records?stream=orders", "denies").await.contains("secret-data"));
    browser.from = Ipv4Addr::new(127, 0, 0, 8);
    browser.sees("records?stream=orders", "secret-data").await;

    // Only a node may say that a call comes from elsewhere.
    let forged = Credentials::new(reader.id, reader.secret)
        .vouching(|| "10.0.0.1 tls THALWEG-HMAC-SHA256 @node:1:-:00".to_owned());
    assert_eq!(connect(&cluster, forged).streams().list().await.unwrap_err().reason(), Some(Reason::Unauthenticated));
    operator.cluster().replace_secret().await.unwrap();
    browser.sees("records?stream=orders", "location: login?next=").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_change_needs_the_setting_the_right_and_a_confirmation_and_is_audited() {
    let (mut cluster, operator, orders) = secured().await;
    let (split, put) = ("action=split&stream=orders&shard=0", "action=put&stream=orders&key=k&data=typed");
    let (writer, anything) = (key(&operator, &["Describe*", "PutRecords"]).await, key(&operator, &["*"]).await);
    let mut browser = Browser::at(cluster.endpoints()[1].clone());
    browser.log_in(&anything).await;
    browser.sees(&format!("change?{split}"), "thalweg stream split orders 0").await;
    let confirm = async |browser: &Browser, form: &str| {
        browser.ask("POST", "/console/change", &format!("{form}&confirm=yes")).await
    };
    assert!(confirm(&browser, split).await.contains("This console is read-only"));

    // The session holds on every node.
    browser.node = cluster.endpoints()[0].clone();
    browser.sees(&format!("change?{split}&confirm=yes"), "Shard 0 will be closed").await;
    assert!(browser.ask("POST", "/console/change", split).await.contains("Shard 0 will be closed"));
    browser.log_in(&writer).await;
    assert!(confirm(&browser, split).await.contains("does not allow SplitShard"));
    assert!(confirm(&browser, put).await.contains("done=put"));
    assert_eq!(operator.streams().describe(&orders).await.unwrap().open_shard_count, 1);
    browser.log_in(&anything).await;
    assert!(confirm(&browser, split).await.contains("done=split"));

    for (key, action) in [(&writer, "ConsoleLogin"), (&writer, "PutRecords"), (&anything, "SplitShard")] {
        let is_line = |line: &str| ["done", &key.id, &DESK.to_string(), action].iter().all(|part| line.contains(part));
        let logged = async || cluster.nodes().iter().any(|node| node.log().lines().any(is_line)).then_some(());
        eventually(&format!("{action} is in the audit log"), PATIENCE, logged).await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn it_names_a_missing_node_shows_records_without_a_majority_and_can_be_switched_off() {
    let mut cluster = TestCluster::start(ClusterOptions::new(env!("CARGO_BIN_EXE_test-node"))).await.unwrap();
    let (browser, orders) = (Browser::at(cluster.endpoints()[0].clone()), "orders".parse().unwrap());
    let stream = cluster.create_stream(&orders, 3).await.unwrap().id;
    let written = cluster.client().append(&orders, vec![Record::new("k", "kept")]).await.unwrap();
    wait_applied(&browser.node, stream, written[0].sequence_number).await.unwrap();
    browser.sees("", "healthy").await;
    assert!(browser.ask("GET", "/", "").await.contains("href=\"console/\""));
    cluster.node(NodeId(3)).kill().unwrap();
    browser.sees("cluster", "Node 3 is out of contact").await;
    cluster.node(NodeId(2)).kill().unwrap();
    browser.sees("cluster", "The controller has no leader").await;
    browser.sees("records?stream=orders", "kept").await;
    let page = browser.sees("records?stream=orders", "may be missing here").await;
    assert!(!page.contains("nothing left to read") && !page.contains("--last"), "{page}");
    browser.sees("letters?stream=orders", "check that a majority of the shard's replicas are running").await;

    cluster.node(NodeId(1)).set("THALWEG_CONSOLE", "off");
    cluster.node(NodeId(1)).kill().unwrap();
    cluster.restart_all().await.unwrap();
    let answer = browser.ask("GET", "/console/", "").await;
    assert!(answer.starts_with("HTTP/1.1 404") && !answer.contains("console"), "{answer}");
}

#[tokio::test(flavor = "multi_thread")]
async fn it_shows_a_late_kcl_application_with_its_leases() {
    let cluster = TestCluster::start(ClusterOptions::new(env!("CARGO_BIN_EXE_test-node")).nodes(1)).await.unwrap();
    let (node, client) = (cluster.endpoints()[0].clone(), cluster.client());
    cluster.create_stream(&"orders".parse().unwrap(), 1).await.unwrap();
    let lease =
        json!({"leaseKey": {"S": "shardId-000000000000"}, "leaseOwner": {"S": "<a>"}, "checkpoint": {"S": "LATEST"}});
    let (tables, saved) = (client.tables(), json!({ "Items": [lease] }));
    eventually("the table is loaded", PATIENCE, async || tables.load("ledger", &saved, true).await.ok()).await.unwrap();
    let (application, stream) = ("ledger".to_owned(), "orders".to_owned());
    let counts = KclReport { records: 9, failures: 2, ..KclReport::default() };
    let report = KclReport { application, stream, shard: Some(0), millis_behind: Some(300_000), ..counts };
    client.share_kcl_reports(&node, vec![report], PATIENCE).await.unwrap();
    let browser = Browser::at(node);
    browser.sees("", "kcl?stream=orders&amp;name=ledger").await;
    assert!(browser.sees("kcl?stream=orders&name=ledger", "&lt;a&gt;").await.contains("5\u{a0}min"));
}

#[tokio::test(flavor = "multi_thread")]
async fn the_history_of_a_stream_outlives_its_leader_and_goes_on_after_a_gap() {
    let mut cluster = TestCluster::start(ClusterOptions::new(env!("CARGO_BIN_EXE_test-node"))).await.unwrap();
    let orders: StreamName = "orders".parse().unwrap();
    cluster.create_stream(&orders, 1).await.unwrap();
    let client = cluster.client().clone();
    // Writes a record, and returns the last ten minutes: `+` for a step with records, `?` for a gap.
    let steps = async || {
        client.append(&orders, vec![Record::new("k", "data")]).await.ok()?;
        let all = client.history(HistoryOf::Stream(&orders)).await.ok()?.series;
        let records = all.into_iter().find(|series| series.metric() == HistoryMetric::Records)?;
        let sign = |rate: &f32| if rate.is_nan() { Some('?') } else { (*rate > 0.0).then_some('+') };
        Some(records.values.iter().filter_map(sign).collect::<String>())
    };
    let endpoints = cluster.endpoints().to_vec();
    let rates_at = async |node: usize| {
        let request = GetHistoryRequest { stream_name: orders.to_string(), ..Default::default() };
        let mut service = HistoryServiceClient::connect(format!("http://{}", endpoints[node])).await.ok()?;
        Some(service.get_history(request).await.ok()?.into_inner().series.into_iter().next()?.values)
    };
    // Only the leader has the rate of its first interval, because the other nodes need two samples.
    for node in 0..endpoints.len() {
        let has_rate = async || steps().await.and(rates_at(node).await)?.into_iter().find(|rate| *rate > 0.0);
        eventually("each node has a rate", PATIENCE, has_rate).await.unwrap();
    }

    let leader = client.streams().list_shards(&orders, Default::default()).await.unwrap()[0].leader.unwrap();
    cluster.node(leader).kill().unwrap();
    let goes_on = async || steps().await.filter(|steps| steps.contains("+?") && steps.ends_with('+'));
    eventually("it goes on after a gap", PATIENCE, goes_on).await.unwrap();

    cluster.node(leader).restart().await.unwrap();
    let has_copied = async || {
        let rates = rates_at(leader.0 as usize - 1).await?;
        rates.windows(2).any(|pair| pair[0] > 0.0 && pair[1].is_nan()).then_some(())
    };
    eventually("the restarted node has the time before its death", PATIENCE, has_copied).await.unwrap();
}
