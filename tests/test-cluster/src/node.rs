//! One node as a process, with the operations that tests need.
//!
//! Holds: a node keeps its id, addresses and data directory across restarts. Its process ends when the
//! value is dropped.

use std::fs::{File, OpenOptions};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::Duration;

use anyhow::{Context, bail};
use rustix::process::{Pid, Signal, kill_process};
use thalweg_client::NodeId;
use tokio::time::Instant;

use crate::admin_port;
use crate::ports::Port;

/// A node that is not ready by then is broken. The limit is generous, because test machines are busy.
const READY_TIMEOUT: Duration = Duration::from_secs(180);
/// Maximum time in which a node shuts down.
const END_TIMEOUT: Duration = Duration::from_secs(180);
/// How often a process or its admin port is polled, because neither sends notifications.
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// Lines of a node's log shown when a test fails.
const LOG_LINES_SHOWN: usize = 60;

/// A node of a [`crate::TestCluster`].
#[derive(Debug)]
pub struct TestNode {
    id: NodeId,
    /// The node id that it is started with.
    given_id: String,
    dir: PathBuf,
    public: Port,
    peer: Port,
    admin: Port,
    launch: Launch,
    child: Option<Child>,
}

/// How its process is started.
#[derive(Clone, Debug)]
pub(crate) struct Launch {
    pub(crate) binary: PathBuf,
    pub(crate) arguments: Vec<String>,
    pub(crate) environment: Vec<(String, String)>,
    /// Maximum number of open files; `None` for the limit of this process.
    pub(crate) open_files_max: Option<u64>,
    /// Number of open files that the process may have unless it raises its limit.
    pub(crate) open_files_at_start: Option<u64>,
}

impl Launch {
    fn command(&self) -> Command {
        let limits = [("-n", self.open_files_max), ("-Sn", self.open_files_at_start)];
        let limits = limits.into_iter().filter_map(|(which, files)| Some(format!("ulimit {which} {} && ", files?)));
        let limits: String = limits.collect();
        if limits.is_empty() {
            return Command::new(&self.binary);
        }
        let mut command = Command::new("sh");
        command.args(["-c", &format!("{limits}exec \"$0\" \"$@\"")]).arg(&self.binary);
        command
    }
}

impl TestNode {
    /// A node that is not running yet, with its data and log under `dir`.
    pub(crate) fn new(id: NodeId, dir: PathBuf, launch: Launch) -> anyhow::Result<TestNode> {
        std::fs::create_dir_all(&dir)?;
        let [public, peer, admin] = std::array::from_fn(|_| Port::reserve());
        let (given_id, child) = (id.to_string(), None);
        Ok(TestNode { id, given_id, dir, public, peer, admin, launch, child })
    }

    /// Its id.
    pub fn id(&self) -> NodeId {
        self.id
    }

    /// Its address for clients.
    pub fn public_address(&self) -> String {
        self.public.address().to_string()
    }

    /// Its address for other nodes.
    pub fn peer_address(&self) -> String {
        self.peer.address().to_string()
    }

    /// Its address for health and metrics.
    pub fn admin_address(&self) -> String {
        self.admin.address().to_string()
    }

    /// Its data directory.
    pub fn data_dir(&self) -> PathBuf {
        self.dir.join("data")
    }

    /// The id of its process.
    pub fn process_id(&self) -> Option<u32> {
        self.child.as_ref().map(Child::id)
    }

    /// The CPU time that its process has used; 0 if it does not run.
    pub fn cpu_time(&self) -> Duration {
        let stat = self.process_id().and_then(|id| std::fs::read_to_string(format!("/proc/{id}/stat")).ok());
        // The name of the program, in parentheses, may contain spaces. The fields 14 and 15 are in ticks of 10 ms.
        let ticks = stat.as_deref().and_then(|stat| stat.rsplit_once(')')).map(|(_, fields)| {
            fields.split_whitespace().skip(11).take(2).filter_map(|ticks| ticks.parse::<u64>().ok()).sum()
        });
        Duration::from_millis(10 * ticks.unwrap_or(0))
    }

    /// Sets an environment variable of the node, from its next start on.
    pub fn set(&mut self, name: &str, value: &str) {
        self.launch.environment.push((name.to_owned(), value.to_owned()));
    }

    /// Leaves an environment variable of the node out, from its next start on.
    pub fn unset(&mut self, name: &str) {
        self.launch.environment.retain(|(set, _)| set != name);
    }

    /// Runs another program, from its next start on: another version, for example.
    pub fn run_with(&mut self, binary: &Path) {
        self.launch.binary = binary.to_owned();
    }

    /// Adds seeds.
    pub(crate) fn set_seeds(&mut self, seeds: &[String]) {
        self.launch.arguments.extend(["--seeds".to_owned(), seeds.join(",")]);
    }

    /// Replaces its seeds by the peer address of another node, from its next start on.
    pub fn join(&mut self, seed: &str) {
        let at = self.launch.arguments.iter().position(|argument| argument == "--seeds");
        if let Some(at) = at {
            self.launch.arguments.drain(at..=at + 1);
        }
        self.set_seeds(&[seed.to_owned()]);
    }

    /// Lets the cluster choose its id, for a start with an empty data directory.
    pub fn take_new_id(&mut self) {
        self.given_id = "auto".to_owned();
    }

    /// Starts its process and returns at once.
    pub fn start(&mut self) -> anyhow::Result<()> {
        anyhow::ensure!(self.child.is_none(), "node {} runs already", self.id);
        let log = OpenOptions::new().create(true).append(true).open(self.log_path())?;
        let binary = &self.launch.binary;
        let mut command = self.launch.command();
        command.arg("server").args(self.own_arguments()).args(&self.launch.arguments);
        // The settings of the user who runs the tests must not affect the node.
        for (name, _) in std::env::vars().filter(|(name, _)| name.starts_with("THALWEG_")) {
            command.env_remove(name);
        }
        command.envs(self.launch.environment.iter().cloned());
        command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::from(log));
        self.child = Some(command.spawn().with_context(|| format!("cannot start {}", binary.display()))?);
        Ok(())
    }

    fn own_arguments(&self) -> Vec<String> {
        let pairs = [
            ("--node-id", self.given_id.clone()),
            ("--data-dir", self.data_dir().display().to_string()),
            ("--public-address", self.public.address().to_string()),
            ("--peer-address", self.peer.address().to_string()),
            ("--admin-address", self.admin.address().to_string()),
        ];
        pairs.into_iter().flat_map(|(flag, value)| [flag.to_owned(), value]).collect()
    }

    /// Starts it and waits until it can serve.
    pub async fn restart(&mut self) -> anyhow::Result<()> {
        self.start()?;
        self.wait_ready().await
    }

    /// Returns `Ok` if the node reports that it is ready, or else its reason.
    pub async fn ready(&self) -> Result<(), String> {
        match admin_port::get(self.admin.address(), "/readyz").await {
            Ok((200, _)) => Ok(()),
            Ok((_, reason)) => Err(reason.trim().to_owned()),
            Err(error) => Err(error.to_string()),
        }
    }

    /// Waits until it is ready.
    pub async fn wait_ready(&mut self) -> anyhow::Result<()> {
        let deadline = Instant::now() + READY_TIMEOUT;
        loop {
            let Err(reason) = self.ready().await else { return Ok(()) };
            if let Some(status) = self.child.as_mut().context("not running")?.try_wait()? {
                self.child = None;
                bail!("node {} ended with {status} instead of becoming ready:\n{}", self.id, self.log_end());
            }
            anyhow::ensure!(Instant::now() < deadline, "node {} is not ready: {reason}", self.id);
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Its metrics as text.
    pub async fn metrics(&self) -> anyhow::Result<String> {
        Ok(admin_port::get(self.admin.address(), "/metrics").await?.1)
    }

    /// Ends it at once, like a crash of the process: SIGKILL.
    pub fn kill(&mut self) -> anyhow::Result<()> {
        self.signal(Signal::KILL)?;
        self.reap()
    }

    /// Sends a signal to its process.
    pub fn signal(&self, signal: Signal) -> anyhow::Result<()> {
        let child = self.child.as_ref().with_context(|| format!("node {} does not run", self.id))?;
        let pid = Pid::from_raw(child.id() as i32).context("a process has an id")?;
        Ok(kill_process(pid, signal)?)
    }

    /// Waits for a process that was killed.
    pub fn reap(&mut self) -> anyhow::Result<()> {
        if let Some(mut child) = self.child.take() {
            child.wait()?;
        }
        Ok(())
    }

    /// Suspends it, with its connections open: SIGSTOP.
    pub fn pause(&self) -> anyhow::Result<()> {
        self.signal(Signal::STOP)
    }

    /// Resumes it: SIGCONT.
    pub fn resume(&self) -> anyhow::Result<()> {
        self.signal(Signal::CONT)
    }

    /// Asks it to shut down in order, and waits until it has ended.
    pub async fn stop(&mut self) -> anyhow::Result<ExitStatus> {
        self.signal(Signal::TERM)?;
        self.wait_ended().await
    }

    /// Waits until it ends by itself.
    pub async fn wait_ended(&mut self) -> anyhow::Result<ExitStatus> {
        let deadline = Instant::now() + END_TIMEOUT;
        let child = self.child.as_mut().with_context(|| format!("node {} does not run", self.id))?;
        loop {
            if let Some(status) = child.try_wait()? {
                self.child = None;
                return Ok(status);
            }
            anyhow::ensure!(Instant::now() < deadline, "node {} did not end", self.id);
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Simulates the loss of its disk: deletes the data directory.
    pub fn wipe(&self) -> anyhow::Result<()> {
        anyhow::ensure!(self.child.is_none(), "node {} still runs", self.id);
        Ok(std::fs::remove_dir_all(self.data_dir())?)
    }

    /// Copies its data directory, as a snapshot of its disk.
    pub fn copy_data_to(&self, copy: &Path) -> anyhow::Result<()> {
        copy_dir(&self.data_dir(), copy)
    }

    /// Replaces its data directory by a copy, as when a disk is restored from a snapshot.
    pub fn restore_data_from(&self, copy: &Path) -> anyhow::Result<()> {
        self.wipe()?;
        copy_dir(copy, &self.data_dir())
    }

    /// Moves its peer port to the address of another node.
    pub fn take_peer_address_of(&mut self, other: &TestNode) {
        self.peer = other.peer.clone();
    }

    /// Moves its peer port to a new address.
    pub fn move_peer_address(&mut self) {
        self.peer = Port::reserve();
    }

    /// Everything its processes have logged.
    pub fn log(&self) -> String {
        std::fs::read_to_string(self.log_path()).unwrap_or_default()
    }

    /// The end of its log.
    pub fn log_end(&self) -> String {
        let log = self.log();
        let lines: Vec<&str> = log.lines().collect();
        lines[lines.len().saturating_sub(LOG_LINES_SHOWN)..].join("\n")
    }

    fn log_path(&self) -> PathBuf {
        self.dir.join("log")
    }

    /// A path next to its data, for files of a test.
    pub fn scratch_path(&self, name: &str) -> PathBuf {
        self.dir.join(name)
    }

    /// Opens one of its data files for writing, to damage it.
    pub fn open_for_damage(&self, path: &Path) -> anyhow::Result<File> {
        anyhow::ensure!(self.child.is_none(), "node {} still runs", self.id);
        Ok(OpenOptions::new().read(true).write(true).open(path)?)
    }
}

fn copy_dir(from: &Path, to: &Path) -> anyhow::Result<()> {
    let copied = Command::new("cp").arg("-a").arg(from).arg(to).status()?;
    anyhow::ensure!(copied.success(), "cannot copy {} to {}", from.display(), to.display());
    Ok(())
}

impl Drop for TestNode {
    fn drop(&mut self) {
        if let Some(mut child) = self.child.take() {
            let _ = child.kill();
            let _ = child.wait();
        }
        if std::thread::panicking() {
            eprintln!("--- node {} logged last:\n{}", self.id, self.log_end());
        }
    }
}
