//! A whole cluster in one process, for a laptop or CI: real nodes, real gRPC on loopback.

mod clear;
mod reset;

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use serde::Serialize;
use tempfile::TempDir;
use thalweg_catalog::FeatureLevel;
use thalweg_client::Credentials;
use thalweg_tls::directory::DirectoryError;
use thalweg_types::{Clock, SystemClock};

use crate::access::operator_key;
use crate::machine_clock::MachineClock;
use crate::memory::available_memory_bytes;
use crate::{Auth, Config, Listeners, Node, Regions, StartError, TlsSettings};
pub(crate) use reset::DevLink;
use reset::Resets;

/// How often a temporary directory is deleted until nothing is left, and the pause in between.
const DELETIONS_MAX: usize = 100;
const DELETION_PAUSE: Duration = Duration::from_millis(100);

/// The nodes may deliver to services on this machine.
const DEV_HOSTS: [&str; 3] = ["localhost", "127.0.0.0/8", "[::1]"];
/// The folder in the data directory that stands in for buckets.
const DELIVERED: &str = "delivered";

/// Options of a development cluster.
#[derive(Clone, Debug)]
pub struct DevOptions {
    /// Number of nodes, 1 or more. Default 3.
    pub nodes: u32,
    /// The data directory; `None` for a temporary one.
    pub data_dir: Option<PathBuf>,
    /// Keep a temporary directory afterwards.
    pub retain: bool,
    /// Public port of the first node, 0 for a free one. Default 4567. The others take free ports.
    pub port: u16,
    /// The address on which the nodes listen for clients. Default 127.0.0.1.
    pub listen: IpAddr,
    /// The host at which clients reach the nodes, if it differs from `listen`.
    pub advertise: Option<String>,
    /// Accept TLS too, with a generated certificate that is kept with the data.
    pub tls: bool,
    /// Whether Kinesis requests have to be signed. Default off.
    pub auth: Auth,
    /// Whether each region has streams of its own. Default: one set of streams.
    pub regions: Regions,
    /// The account in all Kinesis names: 12 digits. Default `000000000000`.
    pub account: String,
    /// Hosts that the nodes may call besides this machine, as in the setting `outgoing_hosts`.
    pub outgoing_hosts: Vec<String>,
    /// As the setting of this name.
    pub compaction_window: Duration,
    /// As the setting of this name.
    pub encryption_key_file: Option<PathBuf>,
}

impl Default for DevOptions {
    fn default() -> Self {
        DevOptions {
            nodes: 3,
            data_dir: None,
            retain: false,
            port: 4567,
            listen: Ipv4Addr::LOCALHOST.into(),
            advertise: None,
            tls: false,
            auth: Auth::Off,
            regions: Regions::Shared,
            account: Config::default().account,
            outgoing_hosts: Vec::new(),
            compaction_window: Config::default().compaction_window,
            encryption_key_file: None,
        }
    }
}

/// Addresses and data directory of a running cluster.
#[derive(Clone, Debug, Serialize)]
pub struct DevReady {
    /// `host:port` of each node for clients, first node first.
    pub endpoints: Vec<String>,
    /// `host:port` of each node for health and metrics.
    pub admin: Vec<String>,
    /// The data directory.
    pub data_dir: PathBuf,
    /// Id of this process.
    pub pid: u32,
    /// The certificate that TLS clients have to trust.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub certificate: Option<PathBuf>,
    /// The file with the operator's access key, if the cluster checks keys.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub credentials: Option<PathBuf>,
}

/// A cluster in this process.
pub struct DevCluster {
    nodes: Vec<Node>,
    ready: DevReady,
    resets: Resets,
    retain: bool,
    temporary: Option<TempDir>,
}

/// Why a development cluster did not start.
#[derive(Debug, thiserror::Error)]
pub enum DevError {
    /// A node did not start.
    #[error(transparent)]
    Start(#[from] StartError),
    /// The data directory cannot be made.
    #[error("cannot create a data directory: {0}")]
    DataDir(std::io::Error),
    /// The certificate for TLS cannot be made.
    #[error("cannot create a certificate: {0}")]
    Certificate(DirectoryError),
    /// The directory has the data of more nodes; a part of them may have no majority.
    #[error("{dir} contains the data of {found} nodes: start with --nodes {found}, or specify a different --data-dir")]
    Nodes {
        /// The data directory.
        dir: String,
        /// Nodes that have data there.
        found: u32,
    },
    /// A node will never be ready.
    #[error("the cluster did not form: {0}")]
    Form(String),
}

impl DevCluster {
    /// Starts the nodes and returns when all of them can serve. `/health` also waits for [`DevCluster::set_up`].
    pub async fn start(options: DevOptions) -> Result<DevCluster, DevError> {
        let temporary = match options.data_dir {
            Some(_) => None,
            None => Some(tempfile::Builder::new().prefix("thalweg-dev-").tempdir().map_err(DevError::DataDir)?),
        };
        let dir = options.data_dir.clone().or_else(|| temporary.as_ref().map(|dir| dir.path().to_owned()));
        let data_dir = dir.expect("either a directory was given or a temporary one was made");
        let found = (1..).take_while(|id| node_dir(&data_dir, *id).is_dir()).count() as u32;
        if found > options.nodes.max(1) {
            return Err(DevError::Nodes { dir: data_dir.display().to_string(), found });
        }
        let tls = options.tls.then(|| certificate_in(&data_dir)).transpose().map_err(DevError::Certificate)?;
        let mut prepared = Vec::new();
        for id in 1..=options.nodes.max(1) {
            let config = Config {
                node_id: u64::from(id).into(),
                data_dir: node_dir(&data_dir, id),
                public_address: SocketAddr::new(options.listen, if id == 1 { options.port } else { 0 }).to_string(),
                peer_address: "127.0.0.1:0".to_owned(),
                admin_address: "127.0.0.1:0".to_owned(),
                tls: tls.clone(),
                auth: options.auth,
                console: crate::ConsoleMode::Full,
                regions: options.regions,
                account: options.account.clone(),
                outgoing_hosts: [DEV_HOSTS.map(str::to_owned).as_slice(), &options.outgoing_hosts].concat(),
                outgoing_dir: Some(data_dir.join(DELIVERED)),
                buckets_as_folders: true,
                kafka_auto_create_topics: true,
                compaction_window: options.compaction_window,
                encryption_key_file: options.encryption_key_file.clone(),
                // An application under test should meet compaction even though it writes little.
                compaction_min_bytes: 0,
                // The ports change at each start.
                confirm_move: true,
                memory_bytes: Some(available_memory_bytes() / u64::from(options.nodes.max(1))),
                ..Config::default()
            };
            let listeners = Listeners::bind(&config).await?;
            let public = match (&options.advertise, options.listen.is_unspecified()) {
                (Some(host), _) => format!("{host}:{}", listeners.public().port()),
                (None, true) => format!("127.0.0.1:{}", listeners.public().port()),
                (None, false) => listeners.public().to_string(),
            };
            prepared.push((Config { advertise_public: Some(public), ..config }, listeners));
        }
        let seeds: Vec<String> = prepared.iter().map(|(_, listeners)| listeners.peer().to_string()).collect();
        let ready = DevReady {
            endpoints: prepared.iter().filter_map(|(config, _)| config.advertise_public.clone()).collect(),
            admin: prepared.iter().map(|(_, listeners)| listeners.admin().to_string()).collect(),
            credentials: (options.auth != Auth::Off).then(|| operator_key::path(&node_dir(&data_dir, 1))),
            data_dir,
            pid: std::process::id(),
            certificate: tls.map(|tls| tls.authority.unwrap_or(tls.certificate)),
        };
        let (resets, link) = Resets::new(options.nodes.max(1));
        let starting = prepared.into_iter().map(|(config, listeners)| {
            let config = Config { seeds: seeds.clone(), ..config };
            Node::start_among(Some(&link), config, listeners, Arc::new(MachineClock))
        });
        let nodes = futures::future::try_join_all(starting).await?;
        futures::future::try_join_all(nodes.iter().map(Node::wait_ready)).await.map_err(DevError::Form)?;
        let cluster = DevCluster { nodes, ready, resets, retain: options.retain, temporary };
        // The data of an older version keeps its level for the rollback window.
        if found == 0 {
            tokio::select! {
                () = cluster.until_all_show(|catalog| catalog.feature_level() >= FeatureLevel::CURRENT) => {}
                reason = cluster.failed() => return Err(DevError::Form(reason)),
            }
        }
        Ok(cluster)
    }

    /// The addresses of the cluster.
    pub fn ready(&self) -> &DevReady {
        &self.ready
    }

    /// The operator's access key, which may do everything.
    pub fn operator_credentials(&self) -> Option<Credentials> {
        self.nodes.first()?.operator_credentials()
    }

    /// Resolves with the reason when a node fails.
    pub async fn failed(&self) -> String {
        let failures = self.nodes.iter().map(|node| Box::pin(node.failed()));
        futures::future::select_all(failures).await.0
    }

    /// Ends all nodes. Deletes a temporary directory unless it is to be kept; returns the directory if
    /// it still exists.
    pub async fn shutdown(mut self) -> Option<PathBuf> {
        if self.retain
            && let Some(dir) = self.temporary.take()
        {
            let _ = dir.keep();
        }
        futures::future::join_all(self.nodes.drain(..).map(Node::stop_all)).await;
        let Some(dir) = &self.temporary else { return Some(self.ready.data_dir.clone()) };
        delete(dir).await;
        None
    }
}

/// Deletes a directory to which the store of a node that has ended may still write for a moment.
async fn delete(dir: &TempDir) {
    for _ in 0..DELETIONS_MAX {
        if std::fs::remove_dir_all(dir.path()).is_ok() || !dir.path().exists() {
            return;
        }
        tokio::time::sleep(DELETION_PAUSE).await;
    }
}

fn node_dir(data_dir: &Path, id: u32) -> PathBuf {
    data_dir.join(format!("node-{id}"))
}

/// The certificate of an earlier start in this directory, or a new one.
fn certificate_in(data_dir: &Path) -> Result<TlsSettings, DirectoryError> {
    let earlier = TlsSettings::new(data_dir.join("tls-certificate.pem"), data_dir.join("tls-key.pem"));
    if earlier.certificate.is_file() && earlier.key.is_file() {
        return Ok(earlier);
    }
    TlsSettings::create_in(&data_dir.join("tls"), "node", SystemClock.now())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_temporary_directory_is_deleted_although_a_store_still_writes_to_it() {
        let dir = TempDir::new().unwrap();
        let store = dir.path().to_owned();
        let writes = tokio::task::spawn_blocking(move || {
            (0..100_000).take_while(|number| std::fs::write(store.join(number.to_string()), "").is_ok()).count()
        });
        delete(&dir).await;
        writes.await.unwrap();
        assert!(!dir.path().exists());
    }
}
