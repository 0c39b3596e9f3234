//! A node: a [`Core`] with the data on its disk, its [fronts] and its ports.
//!
//! A start reads the files of the configuration and opens the data ([`options`]), starts the core, builds the fronts,
//! and [serves](serve) them.

mod drawn;
mod error;
mod listeners;
pub(crate) mod options;
mod own_client;
mod serve;

use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use futures::future::BoxFuture;
use thalweg_access::Access;
use thalweg_client::{Client, Credentials, in_domain};
use thalweg_controller::{ClusterImage, IdentityStore};
use thalweg_types::{Clock, Incarnation, NodeId};
use thalweg_wal::RealDisk;
use tokio::sync::watch;

use crate::access::exposure::{self, Listening};
use crate::access::given_key::{self, GivenKey};
use crate::access::grpc_access::GrpcAccess;
use crate::access::issuers;
use crate::access::operator_key::{self, OperatorKeyFile};
use crate::access::{client_demands, rejected_clients};
use crate::core::{Core, CoreParts};
use crate::data::sealing::{self, check_sealing};
use crate::data::{self, Rebuild, identity, private_files};
use crate::dev::DevLink;
use crate::encryption::load_keyring;
use crate::fronts::{self, HttpParts};
use crate::health::{crowding, fenced, fitness, outages, reachability, withdrawn};
use crate::machine_clock::MachineClock;
use crate::memory::{self, available_memory_bytes};
use crate::tls::Connectors;
use crate::{Config, descriptors};
use drawn::DrawnAtStart;
pub use error::StartError;
pub use listeners::Listeners;
use options::{core_options, load_tls, metrics_token, open_data, public_address};
use serve::PortParts;

/// A running node: a [`Core`] on sockets, with all fronts.
pub struct Node {
    core: Core,
    client: Client,
    /// The identity of this node, and how its record store is rebuilt, if that is allowed.
    rebuilds: Option<(Arc<dyn IdentityStore>, Rebuild)>,
    operator_key: OperatorKeyFile,
    data_dir: PathBuf,
}

impl Node {
    /// Whether a node could start with this configuration: its certificate and key are read too.
    /// Changes nothing.
    pub fn check(config: &Config) -> Result<(), StartError> {
        data::check_writable(config)?;
        load_tls(config)?;
        metrics_token(config)?;
        options::proxy(config)?;
        issuers::check(config)?;
        GivenKey::read(config)?;
        load_keyring(config)?;
        check_sealing(config)?;
        data::check_sizes(config)?;
        identity::kept(&RealDisk, &config.data_dir).map_err(StartError::Identity)?;
        Ok(())
    }

    /// Starts a node; returns when its ports answer. It joins the cluster in the background: see
    /// [`Node::wait_ready`].
    pub async fn start(config: Config, listeners: Listeners) -> Result<Node, StartError> {
        Node::start_with(config, listeners, Arc::new(MachineClock)).await
    }

    /// As [`Node::start`], with wall-clock time from `clock`, for tests that span days.
    pub async fn start_with(config: Config, listeners: Listeners, clock: Arc<dyn Clock>) -> Result<Node, StartError> {
        Node::start_among(None, config, listeners, clock).await
    }

    /// As [`Node::start_with`]. `dev` makes it a node of a development cluster.
    ///
    /// The future is boxed so that it is compiled here, and not again in each program that starts a node.
    pub(crate) fn start_among(
        dev: Option<&DevLink>,
        config: Config,
        listeners: Listeners,
        clock: Arc<dyn Clock>,
    ) -> BoxFuture<'_, Result<Node, StartError>> {
        Box::pin(Node::assemble(dev, config, listeners, clock))
    }

    async fn assemble(
        dev: Option<&DevLink>,
        mut config: Config,
        listeners: Listeners,
        clock: Arc<dyn Clock>,
    ) -> Result<Node, StartError> {
        descriptors::raise_limit();
        // The same for all parts, also if the limit of the container changes meanwhile.
        let memory_bytes = *config.memory_bytes.get_or_insert_with(available_memory_bytes);
        if let Some(shortage) = memory::shortage(memory_bytes) {
            tracing::warn!("{shortage}");
        }
        let budget = thalweg_memory::Budget::new(memory_bytes, config.cache_bytes);
        thalweg_storage::claim_space_to_start(Arc::new(RealDisk), &data::reserve_file(&config), config.segment_bytes);
        data::check_writable(&config)?;
        issuers::check(&config)?;
        let metrics_token = metrics_token(&config)?;
        let given_key = GivenKey::read(&config)?;
        let keyring = load_keyring(&config)?;
        check_sealing(&config)?;
        let sealing_keys = sealing::keys_of(&config)?;
        let (public, peer, admin) = (listeners.public(), listeners.peer(), listeners.admin());
        exposure::warn(&config, Listening { public, peer, admin });
        exposure::warn_of_files(&config);
        let tls = load_tls(&config)?;
        let drawn = DrawnAtStart::draw().map_err(StartError::Identity)?;
        private_files::protect(&config.data_dir).map_err(StartError::Identity)?;
        let kept = identity::kept(&RealDisk, &config.data_dir).map_err(StartError::Identity)?;
        let id = config.node_id.resolve(kept, drawn.node_id);
        let data =
            open_data(&config, budget.storage(), (id, Incarnation(drawn.incarnation)), drawn.data_key, clock.now())
                .await?;
        let (sealing, catalog_file) = (data.sealing.clone(), data.catalog.clone());
        let rebuilds = Some(Rebuild::of(&config)).filter(|rebuild| rebuild.allowed);
        let rebuilds = rebuilds.map(|rebuild| (data.identity.clone(), rebuild));
        let connectors = Connectors::new(tls.as_ref());
        let parts = CoreParts { id, data, clock, seed: drawn.core_seed, connector: connectors.peer };
        let mut options = core_options(&config, &listeners, budget);
        options.shard.keyring = keyring;
        options.controller.fixed_nodes = dev.map(|dev| dev.nodes);
        let mut core = Core::start(options, parts).map_err(StartError::Identity)?;
        let (seed, advertised) = (drawn.front_seed, public_address(&config, &listeners));
        let client = own_client::client(&config, (public, advertised.clone()), connectors.public, &core, seed);
        given_key::keep(&mut core, given_key);
        let calling = options::calling(&config, &listeners, client, seed)?;
        let oidc = issuers::load(&config, calling.outside.outgoing.clone())?;
        let access = Access::with_oidc(options::access(&config), core.controller().catalog(), core.clock(), oidc);
        let grpc_access = GrpcAccess::new(access.clone(), core.image(), core.clock(), drawn.grpc_seed);
        let grpc_access = grpc_access.with_restorer(Box::new(core.controller().restorer()));
        let catalog = core.controller().catalog();
        if config.sealing_key_file.is_some() {
            core.add_task(tokio::spawn(sealing::watch_key(config.clone(), core.controller().problems())));
        }
        let sealed = sealing::begin_when_understood(config.clone(), drawn.data_key, sealing.clone(), catalog.clone());
        core.add_task(tokio::spawn(sealing::then_seal_catalog(sealed, sealing.clone(), catalog_file)));
        let unfound = watch_reachability(&mut core, &config, advertised);
        let outages = outages::watch(
            core.log().clone(),
            core.host().clone(),
            core.checks().clone(),
            core.controller().problems(),
        );
        core.add_task(tokio::spawn(outages));
        core.add_task(tokio::spawn(withdrawn::watch(core.groups().clone(), core.controller().problems())));
        let demands =
            client_demands::follow(config.clone(), tls.clone(), catalog.clone(), core.controller().problems());
        core.add_task(tokio::spawn(demands));
        core.add_task(tokio::spawn(rejected_clients::watch(
            core.groups().clone(),
            core.image(),
            core.controller().problems(),
        )));
        let (host, groups) = (core.host().clone(), core.groups().clone());
        core.add_task(tokio::spawn(fenced::watch(host, groups, core.controller().problems())));
        core.add_task(tokio::spawn(crowding::watch(core.host().clone(), core.image(), core.controller().problems())));
        let operator_key = OperatorKeyFile::keep(&config, (sealing, sealing_keys), catalog);
        let fronts = fronts::build(
            &mut core,
            &calling,
            Some(HttpParts { config: &config, access: &access, tls: tls.as_ref(), dev }),
            &access,
        );
        let ports = PortParts { tls, grpc_access, metrics_token, unfound };
        serve::start(&mut core, listeners, &calling, fronts, ports);
        Ok(Node { core, client: calling.client, rebuilds, operator_key, data_dir: config.data_dir })
    }

    /// This node's id.
    pub fn id(&self) -> NodeId {
        self.core.id()
    }

    /// The client of this node. It may do everything, and reaches the node whatever address that advertises.
    pub(crate) fn client(&self) -> &Client {
        &self.client
    }

    /// The cluster as this node knows it.
    pub fn image(&self) -> watch::Receiver<Arc<ClusterImage>> {
        self.core.image()
    }

    /// Returns `Ok` if this node can serve clients, or else what it waits for.
    pub fn ready(&self) -> Result<(), String> {
        self.core.ready()
    }

    /// Waits until this node can serve clients. Returns the reason if it never can.
    pub async fn wait_ready(&self) -> Result<(), String> {
        self.core.wait_ready().await?;
        self.operator_key.written().await;
        Ok(())
    }

    /// The operator's access key, once this node knows its cluster.
    pub fn operator_credentials(&self) -> Option<Credentials> {
        let (id, secret) = operator_key::of(&self.core.image().borrow().catalog)?;
        Some(Credentials::new(id, secret))
    }

    /// Resolves, with the reason, when the node must end: its disk failed, its data was deleted, a raft group stopped, or
    /// the cluster refused it.
    pub async fn failed(&self) -> String {
        let damaged = async {
            match &self.rebuilds {
                Some((identity, rebuild)) => data::damage_to_rebuild(self.core.log(), &**identity, rebuild).await,
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            biased;
            reason = self.core.failed() => reason,
            reason = damaged => reason,
            reason = data::presence::lost(&self.data_dir) => reason,
        }
    }

    /// Resolves when the process has to [start again](start_again) after an orderly shutdown, because the cluster is
    /// being recovered from the loss of most nodes.
    pub async fn restart_due(&self) {
        self.core.controller().restart_due().await;
    }

    /// Ends the node in order: transfers leaders, answers open requests, ends calls, closes the log. It does not wait for a
    /// disk that stays stalled, because an exit without a shutdown loses no acknowledged record.
    pub async fn shutdown(self) {
        let groups = self.core.groups().clone();
        tokio::select! {
            () = self.core.shutdown() => {}
            () = fitness::stalled_for_good(groups) => tracing::error!("the disk is stalled; exiting without closing the log"),
        }
    }

    /// Ends the node without transferring leaders, for a cluster that ends as a whole.
    pub(crate) async fn stop_all(self) {
        self.core.stop_all().await;
    }
}

/// Watches whether the addresses of the nodes lead to them. Returns why `advertised` does not lead to this node yet.
fn watch_reachability(core: &mut Core, config: &Config, advertised: String) -> watch::Receiver<Option<String>> {
    let (id, image, groups) = (core.id(), core.image(), core.groups().clone());
    let (me, problems) = ((id, config.inner_domain.clone()), core.controller().problems());
    core.add_task(tokio::spawn(reachability::watch(me, image.clone(), groups.clone(), problems)));
    let own_address = in_domain(&advertised, &config.inner_domain).unwrap_or(advertised);
    reachability::until_found(own_address, move || reachability::is_found(id, &image.borrow(), &groups))
}

/// Replaces this process by a new one with the same program and arguments. Returns only if that fails. The process id
/// stays, so that a supervisor notices nothing.
pub fn start_again() -> io::Error {
    let mut arguments = std::env::args_os();
    let program = arguments.next().unwrap_or_default();
    // An upgrade may have replaced the file of the running program. Then the name by which it was started counts.
    let running = std::env::current_exe().ok().filter(|path| path.exists());
    let program = running.unwrap_or_else(|| program.into());
    std::os::unix::process::CommandExt::exec(std::process::Command::new(program).args(arguments))
}
