//! One `thalweg server` process in its own namespace and on its own disk.
//!
//! Holds: a node keeps its address and disk over all restarts. The address belongs to the id under which the run knows it.

use std::fs::OpenOptions;
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use parking_lot::Mutex;
use rustix::process::{Pid, Signal, kill_process};
use thalweg_client::NodeId;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::{Instant, timeout};

use crate::disk::Disk;
use crate::key_file::KeyFile;
use crate::net::{self, Port};
use crate::tools::run;

/// Ports of every node. Each node has an address of its own.
const PUBLIC_PORT: u16 = 4567;
const PEER_PORT: u16 = 4568;
const ADMIN_PORT: u16 = 4569;
/// Maximum time until a node ends after it was asked to.
const END_TIMEOUT: Duration = Duration::from_secs(40);
/// Timeout of a request to a node.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(2);
/// Polling interval for the state of a process.
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// The library that fakes the time, in an architecture-specific directory below /usr/lib.
const FAKETIME: &str = "faketime/libfaketime.so.1";

/// Settings for starting a node.
#[derive(Clone, Debug)]
pub(crate) struct Launch {
    /// The program.
    pub(crate) binary: PathBuf,
    /// Settings of the node, as environment variables.
    pub(crate) environment: Vec<(String, String)>,
    /// Peer addresses with which it forms or joins a cluster.
    pub(crate) seeds: Vec<String>,
    /// Whether its wall clock can be set.
    pub(crate) clock: bool,
}

/// A node.
#[derive(Debug)]
pub(crate) struct Node {
    id: NodeId,
    /// The node id that it is started with.
    given_id: String,
    peer_address: String,
    /// The number of its zone. By default each node has a zone of its own.
    pub(crate) zone: u64,
    disk: Disk,
    log: PathBuf,
    clock: PathBuf,
    launch: Launch,
    /// Its own key file, if the stream of a scenario is encrypted.
    pub(crate) key_file: Option<KeyFile>,
    child: Option<Child>,
    state: SharedState,
    /// Size of its log file at the last start.
    log_begun: u64,
}

/// State of a node's process.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub(crate) enum State {
    /// There is no process.
    #[default]
    Down,
    /// It is running.
    Running,
    /// It is paused by SIGSTOP.
    Halted,
    /// The node has left the cluster for good.
    Gone,
}

impl std::fmt::Display for State {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.pad(match self {
            State::Down => "down",
            State::Running => "up",
            State::Halted => "halted",
            State::Gone => "gone",
        })
    }
}

/// State of a node, readable without its lock.
pub(crate) type SharedState = Arc<Mutex<State>>;

/// The port of a node.
pub(crate) fn port(id: NodeId) -> Port {
    Port(id.0 as u8)
}

/// Address for clients.
pub(crate) fn public_address(id: NodeId) -> String {
    format!("{}:{PUBLIC_PORT}", net::address(port(id)))
}

/// The id under which the run knows the node at an address for clients. The cluster may have chosen another one.
pub(crate) fn at(public_address: &str) -> Option<NodeId> {
    let ip: Ipv4Addr = public_address.rsplit_once(':')?.0.parse().ok()?;
    Some(NodeId(ip.octets()[3].into()))
}

/// Address for other nodes.
pub(crate) fn peer_address(id: NodeId) -> String {
    format!("{}:{PEER_PORT}", net::address(port(id)))
}

/// Address for health checks and metrics.
pub(crate) fn admin_address(id: NodeId) -> String {
    format!("{}:{ADMIN_PORT}", net::address(port(id)))
}

impl Node {
    /// Creates a node without a process. Its log goes into the directory `logs`.
    pub(crate) fn new(id: NodeId, disk: Disk, logs: &Path, launch: Launch) -> Node {
        let log = logs.join(format!("node-{id}.log"));
        let clock = logs.join(format!("node-{id}.clock"));
        let (given_id, state) = (id.to_string(), SharedState::default());
        Node {
            id,
            given_id,
            peer_address: peer_address(id),
            zone: id.0,
            disk,
            log,
            clock,
            launch,
            key_file: None,
            child: None,
            state,
            log_begun: 0,
        }
    }

    /// A node for a copy of this one's disk, at the address that belongs to `id`.
    pub(crate) fn copy(&self, id: NodeId, disk: Disk, logs: &Path, seeds: Vec<String>) -> Node {
        let mut copy = Node::new(id, disk, logs, Launch { seeds, ..self.launch.clone() });
        copy.given_id.clone_from(&self.given_id);
        copy.key_file.clone_from(&self.key_file);
        copy
    }

    /// Sets its address for other nodes from its next start on. Its namespace must have that address.
    pub(crate) fn set_peer_address(&mut self, address: String) {
        self.peer_address = address;
    }

    /// Lets the cluster choose its id at its next start with an empty disk.
    pub(crate) fn take_new_id(&mut self) {
        self.given_id = "auto".to_owned();
    }

    /// Its id.
    pub(crate) fn id(&self) -> NodeId {
        self.id
    }

    /// Its current state, which is updated.
    pub(crate) fn state(&self) -> SharedState {
        self.state.clone()
    }

    /// Its disk.
    pub(crate) fn disk(&self) -> &Disk {
        &self.disk
    }

    /// Its port on the switch.
    pub(crate) fn port(&self) -> Port {
        port(self.id)
    }

    /// Starts its process and returns at once.
    pub(crate) fn start(&mut self) -> anyhow::Result<()> {
        anyhow::ensure!(self.child.is_none(), "node {} runs already", self.id);
        let log = OpenOptions::new().create(true).append(true).open(&self.log)?;
        self.log_begun = log.metadata()?.len();
        let mut command = Command::new("nsenter");
        command.arg(format!("--net=/run/netns/{}", net::namespace(self.port()))).arg("--");
        command.arg(&self.launch.binary).arg("server").args(self.arguments());
        // `THALWEG_` variables of the person who runs the test must not affect the nodes.
        for (name, _) in std::env::vars().filter(|(name, _)| name.starts_with("THALWEG_")) {
            command.env_remove(name);
        }
        command.env("THALWEG_REBUILD_DAMAGED_STORE", "true");
        command.envs(self.launch.environment.iter().cloned());
        command.envs(self.key_file.iter().map(|file| ("THALWEG_ENCRYPTION_KEY_FILE", file.path())));
        if self.launch.clock {
            self.give_clock(&mut command)?;
        }
        command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::from(log));
        self.child = Some(command.spawn().context("cannot start nsenter")?);
        *self.state.lock() = State::Running;
        Ok(())
    }

    fn arguments(&self) -> Vec<String> {
        let pairs = [
            ("--node-id", self.given_id.clone()),
            ("--data-dir", self.disk.data_dir().display().to_string()),
            ("--public-address", public_address(self.id)),
            ("--peer-address", self.peer_address.clone()),
            ("--admin-address", admin_address(self.id)),
            ("--zone", format!("zone-{}", self.zone)),
            ("--seeds", self.launch.seeds.join(",")),
        ];
        pairs.into_iter().flat_map(|(flag, value)| [flag.to_owned(), value]).collect()
    }

    fn give_clock(&self, command: &mut Command) -> anyhow::Result<()> {
        if !self.clock.exists() {
            std::fs::write(&self.clock, "+0\n")?;
        }
        let library = faketime().context("clocks cannot be set: libfaketime is missing")?;
        command.env("LD_PRELOAD", library).env("FAKETIME_TIMESTAMP_FILE", &self.clock);
        command.env("FAKETIME_DONT_FAKE_MONOTONIC", "1").env("FAKETIME_CACHE_DURATION", "1");
        Ok(())
    }

    /// Whether clocks can be set on this machine.
    pub(crate) fn has_faketime() -> bool {
        faketime().is_some()
    }

    /// Sets its wall clock to `ahead_secs` seconds ahead of the machine's clock, or behind it if
    /// negative, running at `speed` times its speed.
    pub(crate) fn set_clock(&self, ahead_secs: i64, speed: f64) -> anyhow::Result<()> {
        let speed = if speed == 1.0 { String::new() } else { format!(" x{speed}") };
        Ok(std::fs::write(&self.clock, format!("{ahead_secs:+}{speed}\n"))?)
    }

    /// Stops its wall clock at the current time of the machine.
    pub(crate) fn stop_clock(&self) -> anyhow::Result<()> {
        let now = run("date +%Y-%m-%d_%H:%M:%S")?;
        Ok(std::fs::write(&self.clock, now.replace('_', " "))?)
    }

    /// Whether it has a process, running or paused.
    pub(crate) fn has_process(&self) -> bool {
        self.child.is_some()
    }

    /// The id of its process.
    pub(crate) fn process_id(&self) -> Option<u32> {
        self.child.as_ref().map(Child::id)
    }

    /// Sends a signal.
    pub(crate) fn signal(&self, signal: Signal) -> anyhow::Result<()> {
        let child = self.child.as_ref().with_context(|| format!("node {} does not run", self.id))?;
        kill_process(Pid::from_child(child), signal)?;
        match signal {
            Signal::STOP => *self.state.lock() = State::Halted,
            Signal::CONT => *self.state.lock() = State::Running,
            _ => {}
        }
        Ok(())
    }

    /// Kills its process and waits until it has ended.
    pub(crate) async fn kill(&mut self) -> anyhow::Result<()> {
        self.signal(Signal::KILL)?;
        self.wait_ended().await.map(drop)
    }

    /// Asks it to shut down in order, and waits until it has ended.
    pub(crate) async fn stop(&mut self) -> anyhow::Result<ExitStatus> {
        self.signal(Signal::TERM)?;
        self.wait_ended().await
    }

    /// Exit status of its process, if it has ended.
    pub(crate) fn ended(&mut self) -> anyhow::Result<Option<ExitStatus>> {
        let Some(child) = self.child.as_mut() else { return Ok(None) };
        let status = child.try_wait()?;
        if status.is_some() {
            self.child = None;
            *self.state.lock() = State::Down;
        }
        Ok(status)
    }

    /// Waits until its process has ended.
    pub(crate) async fn wait_ended(&mut self) -> anyhow::Result<ExitStatus> {
        let deadline = Instant::now() + END_TIMEOUT;
        loop {
            if let Some(status) = self.ended()? {
                return Ok(status);
            }
            anyhow::ensure!(self.child.is_some(), "node {} does not run", self.id);
            anyhow::ensure!(Instant::now() < deadline, "node {} did not end within {END_TIMEOUT:?}", self.id);
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Waits until it is ready.
    pub(crate) async fn wait_ready(&mut self, within: Duration) -> anyhow::Result<()> {
        let deadline = Instant::now() + within;
        loop {
            anyhow::ensure!(self.child.is_some(), "node {} does not run", self.id);
            if let Some(status) = self.ended()? {
                anyhow::bail!("node {} ended instead of getting ready ({status}):\n{}", self.id, self.log_end());
            }
            let answer = get(self.id, "/readyz").await;
            // A draining node is not ready, but it works.
            if answer.as_ref().is_some_and(|(status, why)| *status == 200 || why.trim() == "draining") {
                return Ok(());
            }
            let why = || answer.as_ref().map_or("no answer".to_owned(), |(_, why)| why.trim().to_owned());
            anyhow::ensure!(Instant::now() < deadline, "node {} is not ready within {within:?}: {}", self.id, why());
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Whether its log contains these words since the last start.
    pub(crate) fn has_said(&self, words: &str) -> bool {
        let log = std::fs::read(&self.log).unwrap_or_default();
        let since = log.get(self.log_begun as usize..).unwrap_or_default();
        String::from_utf8_lossy(since).contains(words)
    }

    /// How often its log contains these words, over all starts.
    pub(crate) fn times_said(&self, words: &str) -> u64 {
        String::from_utf8_lossy(&std::fs::read(&self.log).unwrap_or_default()).matches(words).count() as u64
    }

    /// The last lines of its log.
    pub(crate) fn log_end(&self) -> String {
        const LINES: usize = 12;
        let log = std::fs::read_to_string(&self.log).unwrap_or_default();
        let lines: Vec<&str> = log.lines().collect();
        lines[lines.len().saturating_sub(LINES)..].join("\n")
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        if let Some(mut child) = self.child.take() {
            let _ = child.kill();
            let _ = child.wait();
        }
    }
}

fn faketime() -> Option<PathBuf> {
    let dirs = std::fs::read_dir("/usr/lib").ok()?.flatten();
    dirs.map(|dir| dir.path().join(FAKETIME)).find(|path| path.exists())
}

/// The value of a metric of a node.
pub(crate) async fn metric(id: NodeId, name: &str) -> Option<f64> {
    let (_, body) = get(id, "/metrics").await?;
    let line = body.lines().find(|line| line.split([' ', '{']).next() == Some(name))?;
    line.rsplit(' ').next()?.parse().ok()
}

/// Whether a node answers that it is ready.
pub(crate) async fn is_ready(id: NodeId) -> bool {
    get(id, "/readyz").await.is_some_and(|(status, _)| status == 200)
}

/// The status and the body with which a node's admin port responds.
pub(crate) async fn get(id: NodeId, path: &str) -> Option<(u16, String)> {
    let address = admin_address(id);
    let asked = async {
        let mut connection = TcpStream::connect(&address).await?;
        let request = format!("GET {path} HTTP/1.1\r\nhost: {address}\r\nconnection: close\r\n\r\n");
        connection.write_all(request.as_bytes()).await?;
        let mut answer = String::new();
        connection.read_to_string(&mut answer).await?;
        Ok::<_, std::io::Error>(answer)
    };
    let answer = timeout(ANSWER_TIMEOUT, asked).await.ok()?.ok()?;
    let (head, body) = answer.split_once("\r\n\r\n").unwrap_or((&answer, ""));
    Some((head.split(' ').nth(1)?.parse().ok()?, body.to_owned()))
}
