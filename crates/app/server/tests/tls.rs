//! Nodes that speak TLS with each other: over real sockets, with certificates from files.

use std::path::Path;
use std::time::Duration;

use thalweg_catalog::Demand;
use thalweg_client::{Client, Options, Record, StreamName, TlsFiles};
use thalweg_server::{ClientTls, Config, Listeners, Node, NodeTls, TlsSettings};
use thalweg_tls::directory::{self, Wanted};
use thalweg_tls::issue::Role;
use thalweg_types::{Clock, SystemClock, UnixMillis};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

fn config(dir: &Path, id: u64, tls: Option<TlsSettings>) -> Config {
    Config {
        node_id: id.into(),
        data_dir: dir.join(format!("node-{id}")),
        public_address: "127.0.0.1:0".to_owned(),
        peer_address: "127.0.0.1:0".to_owned(),
        admin_address: "127.0.0.1:0".to_owned(),
        tls,
        ..Config::default()
    }
}

/// Starts a node for each configuration. Returns them with their public and peer addresses.
async fn cluster(configs: Vec<Config>) -> (Vec<Node>, Vec<String>, Vec<String>) {
    cluster_behind(configs, async |address| address).await
}

/// As [`cluster`], with nodes that advertise the peer address that `route` gives them.
async fn cluster_behind(
    configs: Vec<Config>,
    route: impl AsyncFn(String) -> String,
) -> (Vec<Node>, Vec<String>, Vec<String>) {
    let mut prepared = Vec::new();
    let mut peer = Vec::new();
    for mut config in configs {
        let listeners = Listeners::bind(&config).await.unwrap();
        let advertised = route(listeners.peer().to_string()).await;
        peer.push(advertised.clone());
        config.advertise_peer = Some(advertised);
        prepared.push((config, listeners));
    }
    let public = prepared.iter().map(|(_, listeners)| listeners.public().to_string()).collect();
    let starting = prepared.into_iter().map(|(config, listeners)| {
        let config = Config { seeds: peer.clone(), ..config };
        Node::start(config, listeners)
    });
    let nodes = futures::future::try_join_all(starting).await.unwrap();
    let ready = futures::future::try_join_all(nodes.iter().map(Node::wait_ready));
    tokio::time::timeout(Duration::from_secs(180), ready).await.expect("the nodes reach each other").unwrap();
    (nodes, public, peer)
}

fn certificates(dir: &Path, name: &str) -> TlsSettings {
    TlsSettings::create_in(&dir.join("tls"), name, SystemClock.now()).unwrap()
}

async fn write_a_record(options: Options) {
    let client = Client::connect(Options { request_timeout: Duration::from_secs(60), ..options }).unwrap();
    let orders: StreamName = "orders".parse().unwrap();
    client.streams().create(&orders, Default::default()).await.unwrap();
    let delivery = client.producer(&orders).build().send(Record::new("key", "data")).await.unwrap();
    delivery.await.unwrap();
}

/// The address of a relay that delays the start of each connection, as two round trips of 300 ms do.
async fn slow_relay(to: String) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    tokio::spawn(async move {
        while let Ok((mut incoming, _)) = listener.accept().await {
            let to = to.clone();
            tokio::spawn(async move {
                tokio::time::sleep(Duration::from_millis(600)).await;
                tokio::io::copy_bidirectional(&mut incoming, &mut TcpStream::connect(to).await?).await
            });
        }
    });
    address
}

/// What the peer port answers to HTTP/2 without TLS.
async fn plain_answer(peer: &str) -> Vec<u8> {
    let mut socket = TcpStream::connect(peer).await.unwrap();
    socket.write_all(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0").await.unwrap();
    let mut answer = vec![0; 9];
    let read =
        tokio::time::timeout(Duration::from_secs(30), socket.read(&mut answer)).await.expect("an answer or an end");
    answer.truncate(read.unwrap_or(0));
    answer
}

#[tokio::test(flavor = "multi_thread")]
async fn a_certificate_that_other_nodes_refuse_ends_the_start_and_the_check_with_the_remedy() {
    let (dir, now) = (tempfile::tempdir().unwrap(), SystemClock.now());
    let tls = dir.path().join("tls");
    // A client's certificate lacks the usage of a server, as that of a web server lacks the usage of a client.
    let wanted = Wanted { role: Role::Client, name: "node-1".to_owned(), hosts: Vec::new() };
    directory::create(&tls, &[wanted], now).unwrap();
    let (certificate, key) = directory::files(&tls, "node-1");
    let settings =
        TlsSettings { authority: Some(directory::authority_file(&tls)), ..TlsSettings::new(certificate, key) };
    let alone = config(dir.path(), 1, Some(settings));
    Node::check(&alone).unwrap();
    let with_others = Config { seeds: vec!["node-2:4568".to_owned()], ..alone };
    let listeners = Listeners::bind(&with_others).await.unwrap();
    let refusals = [Node::check(&with_others).err(), Node::start(with_others, listeners).await.err()];
    for refused in refusals.map(|refused| refused.unwrap().to_string()) {
        assert!(refused.contains("usage `server auth`") && refused.contains("cert-manager"), "{refused}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nodes_speak_tls_with_each_other_and_a_caller_without_a_certificate_gets_no_answer() {
    let dir = tempfile::tempdir().unwrap();
    let configs = (1..=3).map(|id| config(dir.path(), id, Some(certificates(dir.path(), &format!("node-{id}")))));
    let (nodes, public, peer) = cluster(configs.collect()).await;
    write_a_record(Options::new([public[0].clone()])).await;
    // A TLS alert at most, and no frame of HTTP/2.
    let answer = plain_answer(&peer[0]).await;
    assert!(answer.is_empty() || answer[0] == 0x15, "{answer:?}");
    futures::future::join_all(nodes.into_iter().map(Node::shutdown)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nodes_with_slow_handshakes_form_a_cluster() {
    let dir = tempfile::tempdir().unwrap();
    let configs = (1..=3).map(|id| config(dir.path(), id, Some(certificates(dir.path(), &format!("node-{id}")))));
    let (nodes, public, _) = cluster_behind(configs.collect(), slow_relay).await;
    write_a_record(Options::new([public[0].clone()])).await;
    futures::future::join_all(nodes.into_iter().map(Node::shutdown)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cluster_that_is_being_moved_to_tls_has_nodes_with_and_without_it() {
    let dir = tempfile::tempdir().unwrap();
    let optional =
        |id: u64| TlsSettings { nodes: NodeTls::Optional, ..certificates(dir.path(), &format!("node-{id}")) };
    let configs = vec![
        config(dir.path(), 1, None),
        config(dir.path(), 2, Some(optional(2))),
        config(dir.path(), 3, Some(optional(3))),
    ];
    let (nodes, public, peer) = cluster(configs).await;
    write_a_record(Options::new([public[0].clone()])).await;
    assert!(plain_answer(&peer[1]).await.len() == 9, "a node without TLS is served");
    futures::future::join_all(nodes.into_iter().map(Node::shutdown)).await;

    let next = dir.path().join("next");
    let demanding = TlsSettings { clients: ClientTls::Required, ..certificates(dir.path(), "node-1") };
    let configs = vec![config(&next, 1, Some(demanding)), config(&next, 2, Some(optional(2)))];
    let (nodes, public, _) = cluster(configs).await;
    // The nodes close connections when the cluster begins to demand TLS.
    let mut image = nodes[1].image();
    drop(image.wait_for(|image| image.catalog.demands().contains(Demand::Tls)).await);
    write_a_record(trusting(public[1].clone(), &optional(2))).await;
    futures::future::join_all(nodes.into_iter().map(Node::shutdown)).await;
}

/// The error of a call with these options. It has to come before the time limit of the call.
async fn error_of(options: Options) -> String {
    let began = tokio::time::Instant::now();
    let client = Client::connect(Options { request_timeout: Duration::from_secs(60), ..options }).unwrap();
    let error = client.cluster().describe().await.unwrap_err().to_string();
    assert!(began.elapsed() < Duration::from_secs(55), "{error}");
    error
}

fn trusting(endpoint: String, tls: &TlsSettings) -> Options {
    let tls = TlsFiles { authority: tls.authority.clone(), identity: None };
    Options { tls, ..Options::new([endpoint]) }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_client_uses_tls_or_learns_at_once_what_is_wrong() {
    let dir = tempfile::tempdir().unwrap();
    let (good, other) = (certificates(dir.path(), "node-1"), certificates(&dir.path().join("other"), "node-1"));
    let public_address = "127.0.0.2:0".to_owned();
    let strict = TlsSettings { clients: ClientTls::Required, ..good.clone() };
    let (node, public, _) = cluster(vec![config(dir.path(), 1, Some(strict))]).await;
    let (foreign, elsewhere, _) =
        cluster(vec![Config { public_address, ..config(&dir.path().join("2"), 1, Some(good.clone())) }]).await;
    let (open, plain, _) = cluster(vec![config(&dir.path().join("3"), 1, None)]).await;

    let client = Client::connect(trusting(public[0].clone(), &good)).unwrap();
    client.cluster().describe().await.expect("with the authority, an address means TLS");
    for (options, cause) in [
        (trusting(format!("https://{}", public[0]), &other), "an authority that is not trusted"),
        (Options::new([format!("http://{}", public[0])]), "accepts only TLS"),
        (trusting(format!("https://{}", elsewhere[0]), &good), "localhost"),
        (trusting(format!("https://{}", plain[0]), &good), "does not speak TLS"),
    ] {
        let error = error_of(options).await;
        assert!(error.contains(cause), "{cause}: {error}");
    }
    let missing = TlsFiles { authority: Some(dir.path().join("missing.pem")), identity: None };
    let error = error_of(Options { tls: missing, ..Options::new([public[0].clone()]) }).await;
    assert!(error.contains("missing.pem"), "{error}");
    futures::future::join_all(node.into_iter().chain(foreign).chain(open).map(Node::shutdown)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_client_without_the_certificate_that_is_demanded_is_told_so() {
    let dir = tempfile::tempdir().unwrap();
    let tls = TlsSettings { clients: ClientTls::Certificate, ..certificates(dir.path(), "node-1") };
    let (nodes, public, _) = cluster(vec![config(dir.path(), 1, Some(tls.clone()))]).await;
    let error = error_of(trusting(public[0].clone(), &tls)).await;
    assert!(error.contains("--tls-certificate"), "{error}");

    let showing = |authority: &str| {
        let wanted = Wanted { role: Role::Client, name: "app".to_owned(), hosts: Vec::new() };
        let made = directory::create(&dir.path().join(authority), &[wanted], SystemClock.now()).unwrap().swap_remove(0);
        let mut options = trusting(public[0].clone(), &tls);
        options.tls.identity = Some((made.certificate, made.key));
        options
    };
    let error = error_of(showing("other")).await;
    assert!(error.contains("valid certificate signed by the cluster's certificate authority"), "{error}");
    Client::connect(showing("tls")).unwrap().cluster().describe().await.unwrap();
    futures::future::join_all(nodes.into_iter().map(Node::shutdown)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_without_the_setting_demands_the_certificates_that_its_cluster_does() {
    let dir = tempfile::tempdir().unwrap();
    let silent = certificates(dir.path(), "node-1");
    let strict = TlsSettings { clients: ClientTls::Certificate, ..certificates(dir.path(), "node-2") };
    let configs = vec![config(dir.path(), 1, Some(silent.clone())), config(dir.path(), 2, Some(strict))];
    let (nodes, public, _) = cluster(configs).await;
    let demanded = async {
        while Client::connect(trusting(public[0].clone(), &silent)).unwrap().cluster().describe().await.is_ok() {
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(60), demanded).await.expect("the first node demands what the second does");
    let error = error_of(trusting(public[0].clone(), &silent)).await;
    assert!(error.contains("--tls-certificate"), "{error}");
    let mut node = trusting(public[0].clone(), &silent);
    node.tls.identity = Some((silent.certificate, silent.key));
    Client::connect(node).unwrap().cluster().describe().await.unwrap();
    futures::future::join_all(nodes.into_iter().map(Node::shutdown)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_expired_certificate_is_named_and_a_renewed_one_is_taken_without_a_restart() {
    let dir = tempfile::tempdir().unwrap();
    let years_ago = UnixMillis(SystemClock.now().0 - 3 * 365 * 24 * 3_600_000);
    let tls = TlsSettings::create_in(&dir.path().join("tls"), "node-1", years_ago).unwrap();
    // Without an authority of its own: an expired certificate does not open peer ports either.
    let for_clients = TlsSettings::new(tls.certificate.clone(), tls.key.clone());
    let (nodes, public, _) = cluster(vec![config(dir.path(), 1, Some(for_clients))]).await;
    let error = error_of(trusting(public[0].clone(), &tls)).await;
    assert!(error.contains("has expired"), "{error}");

    directory::renew(&dir.path().join("tls"), SystemClock.now()).unwrap();
    let client = Client::connect(trusting(public[0].clone(), &tls)).unwrap();
    let renewed = async {
        while client.cluster().describe().await.is_err() {
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(60), renewed).await.expect("the node looks at the files again");
    futures::future::join_all(nodes.into_iter().map(Node::shutdown)).await;
}
