//! The settings at the top of `docs/operating/security.md` close every port of a cluster to callers without a credential, and
//! open it to those with one.
//!
//! ```text
//!   network of the caller                network of the nodes
//!   10.77.1.2 ─────────────────────────► 10.77.1.1: public, peer and admin ports of three nodes
//!        └────► port + 10000: TCP proxy ─► 127.0.0.1, as programs of the same machine connect
//! ```

use std::fs::File;
use std::io::{self, Write};
use std::net::{Shutdown, TcpListener, TcpStream as PlainStream};
use std::os::fd::AsFd;
use std::path::{Path, PathBuf};
use std::sync::mpsc;
use std::thread::{self, JoinHandle};
use std::time::Duration;

use rustix::thread::{LinkNameSpaceType, move_into_link_name_space};
use thalweg_aws_protocol::sign::{BodyHash, RequestParts, Signer};
use thalweg_client::{Client, CreateStream, Credentials, NewAccessKey, Options, Record, Secret, StreamName, TlsFiles};
use thalweg_proto::credentials::token;
use thalweg_proto::public_methods;
use thalweg_sandbox::namespaces::{self, Network};
use thalweg_sandbox::notice;
use thalweg_sandbox::tools::run;
use thalweg_server::{Config, Listeners, Node, OPERATOR_FILE};
use thalweg_tls::dial::Dialler;
use thalweg_tls::directory::{self, Wanted};
use thalweg_tls::issue::Role;
use thalweg_types::{Clock, SystemClock};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::sync::oneshot;

const PATIENCE: Duration = Duration::from_secs(60);
const MACHINE: &str = "10.77.1.1";
const PORTS: [u16; 3] = [4567, 4568, 4569];
/// The proxy of a port is on the port with this number more.
const PROXIED: u16 = 10_000;
const TOKEN: &str = "token-of-the-monitoring";
/// How a browser marks the request of a page from elsewhere.
const PAGE: &str = "origin: https://elsewhere.example\r\n";
const GRPC: &str = "content-type: application/grpc\r\nte: trailers\r\n";
const KINESIS: &str = "content-type: application/x-amz-json-1.1\r\nx-amz-target: Kinesis_20131202.ListStreams\r\n";
const REFLECTION: &str = "/grpc.reflection.v1.ServerReflection/ServerReflectionInfo";
/// Asks the reflection for the list of services.
const LIST_SERVICES: &[u8] = b"\0\0\0\0\x02\x3a\0";

#[test]
fn a_cluster_with_the_settings_of_the_security_page_answers_only_callers_with_a_credential() {
    if namespaces::is_inside() {
        return inside();
    }
    let is_possible =
        namespaces::command(Network::Own).args(["ip", "link"]).output().is_ok_and(|ran| ran.status.success());
    if !is_possible {
        return notice::not_tested("the settings of the security page", "needs root, `ip` and network namespaces");
    }
    let mut again = namespaces::command(Network::Own);
    again.arg(std::env::current_exe().unwrap()).args(["--exact", "--nocapture"]);
    let ran = again.arg(thread::current().name().expect("the thread of a test has its name")).output().unwrap();
    let said = [ran.stdout, ran.stderr].map(|said| String::from_utf8_lossy(&said).into_owned());
    assert!(ran.status.success() && said[0].contains("1 passed"), "{}", said.concat());
}

fn inside() {
    std::fs::create_dir_all("/run/netns").unwrap();
    for line in [
        "mount -t tmpfs tmpfs /run/netns",
        "ip netns add machine",
        "ip -n machine link set lo up",
        "ip link add caller type veth peer name eth0 netns machine",
        "ip addr add 10.77.1.2/24 dev caller",
        "ip link set caller up",
        "ip -n machine addr add 10.77.1.1/24 dev eth0",
        "ip -n machine link set eth0 up",
    ] {
        run(line).unwrap();
    }
    let dir = tempfile::tempdir().unwrap();
    let (ready, is_ready) = mpsc::channel();
    let (end, ended) = oneshot::channel();
    let configs = configs(dir.path());
    let nodes = on_machine(move || {
        PORTS.into_iter().for_each(proxy);
        runtime().block_on(serve(configs, ready, ended));
    });
    is_ready.recv_timeout(PATIENCE).expect("the nodes form a cluster");
    runtime().block_on(try_every_port(dir.path()));
    end.send(()).unwrap();
    nodes.join().unwrap();
}

fn runtime() -> tokio::runtime::Runtime {
    tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build().unwrap()
}

/// Runs `work` on a thread in the network of the nodes. Threads that it starts are there too.
fn on_machine(work: impl FnOnce() + Send + 'static) -> JoinHandle<()> {
    thread::spawn(|| {
        let machine = File::open("/run/netns/machine").unwrap();
        move_into_link_name_space(machine.as_fd(), Some(LinkNameSpaceType::Network)).unwrap();
        work();
    })
}

/// Passes connections on to a port of this machine.
fn proxy(port: u16) {
    let listener = TcpListener::bind((MACHINE, port + PROXIED)).unwrap();
    thread::spawn(move || {
        for caller in listener.incoming().map(Result::unwrap) {
            let node = PlainStream::connect(("127.0.0.1", port)).unwrap();
            for (mut from, mut to) in [(caller.try_clone(), node.try_clone()), (Ok(node), Ok(caller))].map(both) {
                thread::spawn(move || {
                    let _ = io::copy(&mut from, &mut to).is_ok();
                    let _ = to.shutdown(Shutdown::Write).is_ok();
                });
            }
        }
    });
}

fn both((from, to): (io::Result<PlainStream>, io::Result<PlainStream>)) -> (PlainStream, PlainStream) {
    (from.unwrap(), to.unwrap())
}

/// Certificates and token as the page names them, and the configuration of each node: the settings of the page in its
/// file, its id and addresses as flags.
fn configs(dir: &Path) -> Vec<Config> {
    let page = include_str!("../../docs/operating/security.md");
    let settings =
        page.split("```toml\n").nth(1).and_then(|rest| rest.split("```").next()).expect("the page has settings");
    assert!(settings.contains("auth = \"required\""), "{settings}");
    let wanted = |role, name: &str, hosts: &[&str]| Wanted {
        role,
        name: name.to_owned(),
        hosts: hosts.iter().map(|host| (*host).to_owned()).collect(),
    };
    let wanted = [wanted(Role::Node, "node-1.example.com", &[MACHINE]), wanted(Role::Client, "app", &[])];
    directory::create(dir, &wanted, SystemClock.now()).unwrap();
    std::fs::write(dir.join("metrics-token"), TOKEN).unwrap();
    let file = dir.join("node.toml");
    std::fs::write(&file, settings.replace("/etc/thalweg", dir.to_str().unwrap())).unwrap();
    let seeds = (0..3).map(|at| format!("{MACHINE}:{}", PORTS[1] + 10 * at)).collect::<Vec<_>>().join(",");
    let config = |at: u16| {
        let [public, peer, admin] = PORTS.map(|port| port + 10 * at);
        let flags = [
            ("node_id", (at + 1).to_string()),
            ("data_dir", dir.join(format!("node-{}", at + 1)).display().to_string()),
            ("public_address", format!("0.0.0.0:{public}")),
            ("advertise_public", format!("{MACHINE}:{public}")),
            ("peer_address", format!("0.0.0.0:{peer}")),
            ("advertise_peer", format!("{MACHINE}:{peer}")),
            ("admin_address", format!("0.0.0.0:{admin}")),
            ("seeds", seeds.clone()),
        ];
        Config::load(Some(&file), &flags).unwrap()
    };
    (0..3).map(config).collect()
}

async fn serve(configs: Vec<Config>, ready: mpsc::Sender<()>, ended: oneshot::Receiver<()>) {
    let starting = configs.into_iter().map(async |config| {
        let listeners = Listeners::bind(&config).await.unwrap();
        Node::start(config, listeners).await.unwrap()
    });
    let nodes = futures::future::join_all(starting).await;
    for node in &nodes {
        node.wait_ready().await.unwrap();
    }
    ready.send(()).unwrap();
    let _ = ended.await.is_ok();
    futures::future::join_all(nodes.into_iter().map(Node::shutdown)).await;
}

/// A caller and what it has.
struct Caller {
    trusting: TlsFiles,
    app: TlsFiles,
    node: TlsFiles,
    key: (String, Secret),
}

async fn try_every_port(dir: &Path) {
    let files = |name: Option<&str>| TlsFiles {
        authority: Some(directory::authority_file(dir)),
        identity: name.map(|name| directory::files(dir, name)),
    };
    let (trusting, app, node) = (files(None), files(Some("app")), files(Some("node-1.example.com")));
    let connect = |address: String, (id, secret): &(String, Secret)| {
        let (tls, credentials) = (trusting.clone(), Some(Credentials::new(id, secret.clone())));
        Client::connect(Options { tls, credentials, ..Options::new([address]) }).unwrap()
    };
    let operator = connect(format!("{MACHINE}:{}", PORTS[0]), &operator_key(dir.join("node-1").join(OPERATOR_FILE)));
    let made = operator.cluster().create_access_key(NewAccessKey::default()).await.unwrap();
    let caller = Caller { trusting: trusting.clone(), app, node, key: (made.id, made.secret) };
    let orders: StreamName = "orders".parse().unwrap();
    operator.streams().create(&orders, CreateStream::default()).await.unwrap();
    for shift in [0, PROXIED] {
        let [public, peer, admin] = PORTS.map(|port| format!("{MACHINE}:{}", port + shift));
        caller.is_refused_by_the_public_port(&public).await;
        caller.is_served_by_the_public_port(&public).await;
        connect(public, &caller.key).append(&orders, vec![Record::new("k", "v")]).await.unwrap();
        caller.tries_the_peer_port(&peer).await;
        tries_the_admin_port(&admin).await;
    }
}

/// The key in the file that the page names for the first steps.
fn operator_key(file: PathBuf) -> (String, Secret) {
    let text = std::fs::read_to_string(file).unwrap();
    let value = |key: &str| {
        let line = text.lines().find_map(|line| line.trim().strip_prefix(key)).expect("the file has an access key");
        line.trim_start_matches([' ', '=']).to_owned()
    };
    (value("aws_access_key_id"), Secret::new(value("aws_secret_access_key")))
}

impl Caller {
    async fn is_refused_by_the_public_port(&self, to: &str) {
        let calls = public_methods().into_iter().chain([REFLECTION.to_owned()]);
        for method in calls {
            for (headers, tls) in [("", Some(&self.app)), (PAGE, Some(&self.app)), ("", None)] {
                let answer = post(to, tls, &method, &format!("{GRPC}{headers}"), LIST_SERVICES).await;
                let is_refused = answer.contains("grpc-status: 16") || answer.contains("grpc-status: 7");
                assert!(is_refused || (tls.is_none() && answer.contains("TLS")), "{to} {method} {headers}: {answer}");
            }
        }
        for headers in ["", PAGE] {
            let answer = post(to, Some(&self.app), "/", &format!("{KINESIS}{headers}"), b"{}").await;
            assert!(answer.contains("MissingAuthenticationToken") && !answer.contains("orders"), "{to}: {answer}");
            let answer = post(to, None, "/", &format!("{KINESIS}{headers}"), b"{}").await;
            assert!(answer.contains("TLS") && !answer.contains("orders"), "{to}: {answer}");
        }
        // Supervisors ask without a key, and learn nothing else.
        let health = post(to, Some(&self.trusting), "/grpc.health.v1.Health/Check", GRPC, &[0; 5]).await;
        assert!(health.contains("\0\0\0\0\x02\x08\x01"), "{to}: {health}");
    }

    async fn is_served_by_the_public_port(&self, to: &str) {
        let (id, secret) = (&self.key.0, self.key.1.reveal());
        let nonce = to.replace(':', "-");
        let shown = format!("{GRPC}authorization: {}\r\n", token(id, secret, REFLECTION, SystemClock.now(), &nonce));
        let services = post(to, Some(&self.trusting), REFLECTION, &shown, LIST_SERVICES).await;
        assert!(services.contains("thalweg.v1.StreamService"), "{to}: {services}");

        let preflight = format!("OPTIONS / HTTP/1.1\r\n{PAGE}access-control-request-method: POST\r\n");
        let allowed = answer(to, Some(&self.trusting), &preflight, b"").await;
        assert!(allowed.to_lowercase().contains("access-control-allow-origin"), "{to}: {allowed}");
        let signer =
            Signer { access_key: id, secret, session_token: None, region: "us-east-1", now: SystemClock.now() };
        let headers: Vec<(&str, &[u8])> = [("host", to)]
            .into_iter()
            .chain(KINESIS.lines().filter_map(|line| line.split_once(": ")))
            .map(|(name, value)| (name, value.as_bytes()))
            .collect();
        let parts = RequestParts { method: "POST", path: "/", query: "", headers: &headers };
        let signature: String = signer
            .sign(&parts, BodyHash::of(b"{}"))
            .iter()
            .map(|(name, value)| format!("{name}: {value}\r\n"))
            .collect();
        for headers in ["", PAGE] {
            let answer = post(to, Some(&self.trusting), "/", &format!("{KINESIS}{signature}{headers}"), b"{}").await;
            assert!(answer.contains("orders"), "{to}: {answer}");
        }
    }

    /// Only the certificate of a node opens the port.
    async fn tries_the_peer_port(&self, to: &str) {
        const BEGINNING: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0";
        const SETTINGS: u8 = 4;
        for (tls, is_node) in
            [(None, false), (Some(&self.trusting), false), (Some(&self.app), false), (Some(&self.node), true)]
        {
            let mut frame = [0; 9];
            let read = async {
                match tls {
                    None => first_bytes(TcpStream::connect(to).await?, BEGINNING, &mut frame).await,
                    Some(files) => {
                        let socket = Dialler::for_client(files.clone()).connect(to).await.map_err(io::Error::other)?;
                        first_bytes(socket.into_inner(), BEGINNING, &mut frame).await
                    }
                }
            };
            let read = tokio::time::timeout(PATIENCE, read).await.expect("an answer or an end");
            assert_eq!(read.is_ok() && frame[3] == SETTINGS, is_node, "{to} {tls:?}: {read:?} {frame:?}");
        }
    }
}

async fn first_bytes(mut socket: impl AsyncRead + AsyncWrite + Unpin, sent: &[u8], read: &mut [u8]) -> io::Result<()> {
    socket.write_all(sent).await?;
    socket.read_exact(read).await.map(drop)
}

async fn tries_the_admin_port(to: &str) {
    let shown = format!("authorization: Bearer {TOKEN}\r\n");
    for (path, headers, status) in [
        ("/livez", "", 200),
        ("/readyz", "", 200),
        ("/metrics", "", 401),
        ("/metrics", PAGE, 401),
        ("/", "accept: text/html\r\n", 401),
        ("/metrics", &shown, 200),
    ] {
        let answer = answer(to, None, &format!("GET {path} HTTP/1.1\r\n{headers}"), b"").await;
        assert!(answer.starts_with(&format!("HTTP/1.1 {status}")), "{to} {path} {headers}: {answer}");
    }
}

async fn post(to: &str, tls: Option<&TlsFiles>, path: &str, headers: &str, body: &[u8]) -> String {
    answer(to, tls, &format!("POST {path} HTTP/1.1\r\n{headers}"), body).await
}

/// What the port answers to a request, head and body as text.
async fn answer(to: &str, tls: Option<&TlsFiles>, head: &str, body: &[u8]) -> String {
    let mut request = Vec::new();
    write!(request, "{head}host: {to}\r\ncontent-length: {}\r\nconnection: close\r\n\r\n", body.len()).unwrap();
    request.extend(body);
    let answered = async {
        match tls {
            None => exchange(TcpStream::connect(to).await.unwrap(), &request).await,
            Some(files) => {
                exchange(Dialler::for_http1_client(files.clone()).connect(to).await.unwrap().into_inner(), &request)
                    .await
            }
        }
    };
    tokio::time::timeout(PATIENCE, answered).await.expect("an answer in time")
}

async fn exchange(mut socket: impl AsyncRead + AsyncWrite + Unpin, request: &[u8]) -> String {
    // A port may answer and close before it has read everything.
    let _ = socket.write_all(request).await.is_ok();
    let mut answer = Vec::new();
    let _ = socket.read_to_end(&mut answer).await.is_ok();
    String::from_utf8_lossy(&answer).into_owned()
}
