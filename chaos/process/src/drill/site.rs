//! Sites: clusters of real nodes, their snapshots, and the `thalweg` commands that an operator runs against them.
//!
//! Holds: no node reaches a node of another site, and no address is given to two sites unless a copy keeps one.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, ensure};
use serde_json::Value;
use thalweg_client::NodeId;
use tokio::io::AsyncWriteExt;
use tokio::process::Command;
use tokio::time::timeout;

use super::honesty::Status;
use super::journal::Journal;
use super::outside;
use crate::cluster::{self, ClusterPlan, READY_TIMEOUT};
use crate::disk::Disk;
use crate::key_file::KeyFile;
use crate::net::{self, LinkRules, Network};
use crate::node::{self, Launch, Node};
use crate::tools::{run, run_aside};

/// The `--timeout` of commands. It is long because test machines are busy.
const COMMAND_TIMEOUT: &str = "60s";
/// Time after which a command is killed. For some commands `--timeout` limits each request only.
const COMMAND_LIMIT: Duration = Duration::from_secs(240);
/// Most characters of a command's output in the journal.
const OUTPUT_CHARS_MAX: usize = 1_500;

/// Where a site is. Each region has its own locations for backups and tiering.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Region {
    A,
    B,
}

impl Region {
    pub(super) fn other(self) -> Region {
        if self == Region::A { Region::B } else { Region::A }
    }

    pub(super) fn name(self) -> &'static str {
        if self == Region::A { "site-a" } else { "site-b" }
    }

    /// The bucket and prefix of its backups.
    pub(super) fn backups(self) -> String {
        format!("vault/{}", self.name())
    }
}

/// Creates sites.
#[derive(Debug)]
pub(super) struct Sites {
    network: Network,
    launch: Launch,
    dir: PathBuf,
    results: PathBuf,
    journal: Arc<Journal>,
    /// Number of nodes so far. Their ids count from 1.
    nodes: u64,
    compacts: bool,
    /// `None` for an earlier release, which cannot encrypt.
    key_file: Option<KeyFile>,
}

/// The data directories of all nodes of a site at one moment.
#[derive(Debug)]
pub(super) struct Snapshot {
    dir: tempfile::TempDir,
    /// Every record that was acknowledged before this time is in it.
    pub(super) at: Duration,
}

impl Snapshot {
    /// Replaces the data directory of a stopped node by that of the site's node at `index`.
    async fn write(&self, index: usize, node: &Node) -> anyhow::Result<()> {
        let data_dir = node.disk().data_dir();
        if data_dir.exists() {
            std::fs::remove_dir_all(&data_dir)?;
        }
        copy_dir(&self.dir.path().join(index.to_string()), &data_dir).await
    }
}

async fn copy_dir(from: &Path, to: &Path) -> anyhow::Result<()> {
    run_aside(format!("cp -a --sparse=always {} {}", from.display(), to.display())).await.map(drop)
}

impl Sites {
    pub(super) async fn start(
        seed: u64,
        binary: &Path,
        dir: &Path,
        results: &Path,
        journal: Arc<Journal>,
    ) -> anyhow::Result<Sites> {
        let help = Command::new(binary).args(["server", "--help"]).output().await?.stdout;
        let compacts = String::from_utf8_lossy(&help).contains("--compaction-window");
        let mut settings =
            BTreeMap::from([("outgoing_hosts".to_owned(), format!("{}/32", net::address(net::CLIENTS)))]);
        if compacts {
            settings.insert("compaction_window".to_owned(), "2s".to_owned());
            settings.insert("compaction_min_bytes".to_owned(), "1".to_owned());
        } else {
            journal.note("the program cannot compact, so `profiles` is an ordinary topic");
        }
        let encrypts = String::from_utf8_lossy(&help).contains("--encryption-key-file");
        let key_file = encrypts.then(|| KeyFile::create(dir)).transpose()?;
        if let Some(file) = &key_file {
            settings.insert("encryption_key_file".to_owned(), file.path().display().to_string());
        } else {
            journal.note("the program cannot encrypt, so all streams are plain");
        }
        let environment = cluster::environment(&ClusterPlan { settings, ..ClusterPlan::default() });
        let launch = Launch { binary: binary.to_owned(), environment, seeds: Vec::new(), clock: false };
        let network = Network::start(seed).await?;
        Ok(Sites {
            network,
            launch,
            dir: dir.to_owned(),
            results: results.to_owned(),
            journal,
            nodes: 0,
            compacts,
            key_file,
        })
    }

    /// Gives all sites a new version of the encryption key. It does not wait until they use it.
    pub(super) fn rotate_key(&mut self) -> anyhow::Result<()> {
        self.key_file.as_mut().map_or(Ok(()), KeyFile::rotate)
    }

    /// Starts a new, empty cluster.
    pub(super) async fn create(&mut self, region: Region, nodes: u64) -> anyhow::Result<Site> {
        let machines = self.machines(nodes).await?;
        let seeds = machines.iter().map(|(id, _)| node::peer_address(*id)).collect();
        let launch = Launch { seeds, ..self.launch.clone() };
        let nodes = machines.into_iter().map(|(id, disk)| Node::new(id, disk, &self.results, launch.clone()));
        let mut site = self.site(region, nodes.collect(), false);
        site.start().await?;
        Ok(site)
    }

    /// Starts a snapshot of `original` on new machines. With `keeps_address`, its first node has the peer address of
    /// the original's first node, within the network of the copy.
    pub(super) async fn copy(
        &mut self,
        original: &Site,
        snapshot: &Snapshot,
        keeps_address: bool,
    ) -> anyhow::Result<Site> {
        let machines = self.machines(original.nodes.len() as u64).await?;
        let kept = original.nodes[0].id();
        let mut peers: Vec<NodeId> = machines.iter().map(|(id, _)| *id).collect();
        if keeps_address {
            share_address(&peers, kept)?;
            peers[0] = kept;
        }
        let seeds: Vec<String> = peers.iter().copied().map(node::peer_address).collect();
        let mut nodes = Vec::new();
        for (index, (id, disk)) in machines.into_iter().enumerate() {
            let mut node = original.nodes[index].copy(id, disk, &self.results, seeds.clone());
            node.set_peer_address(seeds[index].clone());
            snapshot.write(index, &node).await?;
            nodes.push(node);
        }
        let mut site = self.site(original.region, nodes, true);
        site.start().await?;
        Ok(site)
    }

    /// Copies the data directories of a running site while all its disks are frozen.
    pub(super) async fn snapshot(&self, site: &Site) -> anyhow::Result<Snapshot> {
        let snapshot = Snapshot { dir: tempfile::tempdir_in(&self.dir)?, at: self.journal.now() };
        let copied = async {
            for node in &site.nodes {
                node.disk().freeze().await?;
            }
            for (index, node) in site.nodes.iter().enumerate() {
                copy_dir(&node.disk().data_dir(), &snapshot.dir.path().join(index.to_string())).await?;
            }
            anyhow::Ok(())
        };
        let copied = copied.await;
        for node in &site.nodes {
            node.disk().thaw().await?;
        }
        self.journal.note(format_args!("took a snapshot of {site}"));
        copied.map(|()| snapshot)
    }

    /// New addresses and empty disks, separated from all earlier nodes.
    async fn machines(&mut self, count: u64) -> anyhow::Result<Vec<(NodeId, Disk)>> {
        let earlier = self.nodes;
        self.nodes += count;
        ensure!(self.nodes < u64::from(net::CLIENTS.0), "the network has no more addresses: name fewer episodes");
        let mut machines = Vec::new();
        for id in (earlier + 1..=self.nodes).map(NodeId) {
            for other in (1..=earlier).map(NodeId) {
                self.network.switch().set_both(node::port(id), node::port(other), LinkRules::cut());
            }
            self.network.add_node(node::port(id)).await?;
            machines.push((id, Disk::create(&self.dir, id.0, ClusterPlan::default().disk_mib).await?));
        }
        Ok(machines)
    }

    fn site(&self, region: Region, nodes: Vec<Node>, is_copy: bool) -> Site {
        Site {
            region,
            nodes,
            compacts: self.compacts,
            encrypts: self.key_file.is_some(),
            is_copy,
            binary: self.launch.binary.clone(),
            journal: self.journal.clone(),
        }
    }
}

/// Gives the first of `nodes` the address of `kept` as a second one, which only the other `nodes` reach.
fn share_address(nodes: &[NodeId], kept: NodeId) -> anyhow::Result<()> {
    let kept = net::address(node::port(kept));
    let holder = node::port(nodes[0]);
    let namespace = net::namespace(holder);
    // The node must not answer ARP requests for the address, or announce it: clients still need the original.
    let script = "cd /proc/sys/net/ipv4/conf/all && echo 1 > arp_ignore && echo 2 > arp_announce";
    let set = std::process::Command::new("ip").args(["netns", "exec", &namespace, "sh", "-c", script]).status()?;
    ensure!(set.success(), "cannot configure ARP in the namespace {namespace}");
    run(&format!("ip -n {namespace} addr add {kept}/32 dev lo"))?;
    for other in &nodes[1..] {
        run(&format!("ip -n {} route add {kept}/32 via {}", net::namespace(node::port(*other)), net::address(holder)))?;
    }
    Ok(())
}

/// One cluster. Dropping it kills its nodes.
#[derive(Debug)]
pub(super) struct Site {
    pub(super) region: Region,
    pub(super) nodes: Vec<Node>,
    /// False for an earlier release, which has no compacted topics.
    pub(super) compacts: bool,
    /// False for an earlier release, which cannot encrypt.
    pub(super) encrypts: bool,
    /// Commands for a copy run in its own network, where no stale address can lead them to the original.
    is_copy: bool,
    binary: PathBuf,
    journal: Arc<Journal>,
}

/// How a command ended.
#[derive(Debug)]
pub(super) struct Ended {
    pub(super) succeeded: bool,
    pub(super) stdout: String,
    pub(super) stderr: String,
}

impl std::fmt::Display for Site {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} (node {})", self.region.name(), self.nodes[0].id())
    }
}

impl Site {
    /// Starts the nodes that do not run, and waits until all are ready.
    pub(super) async fn start(&mut self) -> anyhow::Result<()> {
        for node in self.nodes.iter_mut().filter(|node| !node.has_process()) {
            node.start()?;
        }
        for node in &mut self.nodes {
            node.wait_ready(READY_TIMEOUT).await?;
        }
        self.journal.note(format_args!("{self} is ready"));
        Ok(())
    }

    /// Kills all nodes. Their disks stay.
    pub(super) async fn kill(&mut self) -> anyhow::Result<()> {
        for node in self.nodes.iter_mut().filter(|node| node.has_process()) {
            ensure!(node.ended()?.is_none(), "node {} ended by itself:\n{}", node.id(), node.log_end());
            node.kill().await?;
        }
        self.journal.note(format_args!("{self} is down"));
        Ok(())
    }

    /// Rolls the disks of the stopped site back.
    pub(super) async fn roll_back(&self, snapshot: &Snapshot) -> anyhow::Result<()> {
        for (index, node) in self.nodes.iter().enumerate() {
            snapshot.write(index, node).await?;
        }
        Ok(())
    }

    /// The addresses for clients, separated by commas.
    pub(super) fn endpoints(&self) -> String {
        self.nodes.iter().map(|node| node::public_address(node.id())).collect::<Vec<_>>().join(",")
    }

    /// The addresses from which the nodes call the outside.
    pub(super) fn addresses(&self) -> Vec<IpAddr> {
        self.nodes.iter().map(|node| net::address(node.port()).into()).collect()
    }

    /// Runs `thalweg` with these arguments and this standard input. Blanks separate the arguments.
    pub(super) async fn attempt(&self, line: &str, input: &str) -> anyhow::Result<Ended> {
        let mut command = Command::new(if self.is_copy { Path::new("nsenter") } else { &self.binary });
        if self.is_copy {
            let network = format!("--net=/run/netns/{}", net::namespace(self.nodes[0].port()));
            command.arg(network).arg("--").arg(&self.binary);
        }
        command.args(line.split_whitespace());
        command.args(["--endpoint", &self.endpoints(), "--timeout", COMMAND_TIMEOUT]);
        // The keys, contexts and proxies of the person who runs the drill must not affect the command.
        command.env_clear().env("PATH", std::env::var_os("PATH").unwrap_or_default());
        command.env("AWS_ENDPOINT_URL", outside::url()).env("AWS_EC2_METADATA_DISABLED", "true");
        command.env("AWS_ACCESS_KEY_ID", "drill").env("AWS_SECRET_ACCESS_KEY", "drill");
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).kill_on_drop(true);
        let mut child = command.spawn()?;
        // A command that fails early closes its input, and its exit code reports that.
        let _ = child.stdin.take().expect("it is piped").write_all(input.as_bytes()).await;
        let ended = timeout(COMMAND_LIMIT, child.wait_with_output()).await;
        let output = ended.with_context(|| format!("`thalweg {line}` at {self} did not end"))??;
        let [stdout, stderr] = [output.stdout, output.stderr].map(|it| String::from_utf8_lossy(&it).trim().to_owned());
        let is_bulky = line.starts_with("tail") || line.ends_with("--help");
        let shown = format!("{stderr} {}", if is_bulky { "" } else { &stdout });
        let shown: String = shown.trim().chars().take(OUTPUT_CHARS_MAX).collect();
        self.journal.note(format_args!("{self}: thalweg {line} [{}] {shown}", output.status));
        Ok(Ended { succeeded: output.status.success(), stdout, stderr })
    }

    /// Runs a command that must succeed, with this standard input.
    pub(super) async fn run_with(&self, line: &str, input: &str) -> anyhow::Result<()> {
        let ended = self.attempt(line, input).await?;
        ensure!(ended.succeeded, "`thalweg {line}` failed at {self}: {}", ended.stderr);
        Ok(())
    }

    /// Runs a command that must succeed.
    pub(super) async fn run(&self, line: &str) -> anyhow::Result<()> {
        self.run_with(line, "").await
    }

    /// Whether the help of a command mentions `word`. An earlier release lacks some commands and options.
    pub(super) async fn offers(&self, command: &str, word: &str) -> anyhow::Result<bool> {
        Ok(self.attempt(&format!("{command} --help"), "").await?.stdout.split_whitespace().any(|it| it == word))
    }

    pub(super) async fn status(&self) -> anyhow::Result<Status> {
        let ended = self.attempt("status -o json", "").await?;
        Ok(Status { is_well: ended.succeeded, json: serde_json::from_str(&ended.stdout).unwrap_or(Value::Null) })
    }

    pub(super) async fn cluster_id(&self) -> anyhow::Result<String> {
        let status = self.status().await?;
        Ok(status.json["cluster"].as_str().with_context(|| format!("{self} does not answer `status`"))?.to_owned())
    }
}
