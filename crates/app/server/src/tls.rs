//! TLS of a node: on the public port, on the peer port, and on its connections to other nodes.
//!
//! ```text
//!   TlsSettings ──► Tls: configurations, made anew when the files change
//!                     ├─ public port   the operator's certificate
//!                     ├─ peer port     sockets: only nodes with a certificate of the authority
//!                     └─ connector     to the peer and public ports of other nodes
//! ```

mod connector;
mod demands;
mod expiry;
mod own_certificate;
mod settings;
mod sockets;

use std::io;
use std::sync::Arc;
use std::time::Duration;

use rustls::pki_types::ServerName;
use rustls::{ClientConfig, ServerConfig};
use thalweg_catalog::Demands;
use thalweg_controller::{Problems, Topic};
use thalweg_tls::{
    CertificateFacts, ClientVerifier, Refresh, Reloaded, TlsFiles, TlsMaterial, UnusableFiles, dial, server,
};
use thalweg_types::Clock;
use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;

use expiry::Warnings;

pub(crate) use connector::Connectors;
pub(crate) use demands::Lacking;
pub use settings::{ClientTls, NodeTls, TlsSettings};
pub(crate) use sockets::{TLS_HANDSHAKE, peer_sockets};

/// How often the files are checked.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);

/// The configurations of one state of the files.
struct Configs {
    certificates: Vec<(&'static str, CertificateFacts)>,
    clients: Arc<ServerConfig>,
    /// For clients that have to show a certificate, if there is an authority.
    with_certificates: Option<(Arc<ServerConfig>, ClientVerifier)>,
    nodes: Option<NodeConfigs>,
}

struct NodeConfigs {
    accept: Arc<ServerConfig>,
    connect: Arc<ClientConfig>,
}

/// The current configurations of a node with a certificate.
#[derive(Clone)]
pub(crate) struct Tls {
    settings: Arc<TlsSettings>,
    configs: Arc<Reloaded<Configs>>,
    /// What the cluster demands of clients.
    of_cluster: Arc<watch::Sender<ClientTls>>,
}

impl Tls {
    /// Reads the files. If the cluster has other nodes, they have to accept the certificate.
    pub(crate) fn load(settings: &TlsSettings, has_others: bool) -> Result<Tls, UnusableFiles> {
        let node_name = settings.authority.as_ref().map(|_| settings.node_name()).transpose();
        let node_name = node_name.map_err(UnusableFiles::Unusable)?;
        let files = TlsFiles {
            identity: Some((settings.certificate.clone(), settings.key.clone())),
            authority: settings.authority.clone(),
        };
        let rule = own_certificate::Rule::of(settings, node_name.clone(), has_others);
        let configs = Reloaded::load(files, move |credentials| {
            rule.check(credentials)?;
            let nodes = |name: &ServerName<'static>| -> Result<NodeConfigs, String> {
                let accept = Arc::new(server::for_nodes(credentials, name)?);
                Ok(NodeConfigs { accept, connect: Arc::new(dial::config(credentials)?) })
            };
            let (clients, certificates) =
                (Arc::new(server::for_clients(credentials)?), credentials.certificates.clone());
            let judging = node_name.as_ref().map(|_| server::for_clients_with_certificates(credentials)).transpose()?;
            let with_certificates = judging.map(|(config, verifier)| (Arc::new(config), verifier));
            Ok(Configs { certificates, clients, with_certificates, nodes: node_name.as_ref().map(nodes).transpose()? })
        })?;
        let of_cluster = Arc::new(watch::channel(ClientTls::Optional).0);
        Ok(Tls { settings: Arc::new(settings.clone()), configs: Arc::new(configs), of_cluster })
    }

    /// Secures the connection of a client, and returns what it lacks.
    pub(crate) async fn accept(&self, socket: TcpStream) -> io::Result<(TlsStream<TcpStream>, Option<Lacking>)> {
        let configs = self.configs.current();
        let judging = configs.with_certificates.as_ref().filter(|_| self.clients() == ClientTls::Certificate);
        let config = judging.map_or(&configs.clients, |(config, _)| config);
        let secured = TlsAcceptor::from(config.clone()).accept(socket).await?;
        let shown = secured.get_ref().1.peer_certificates().unwrap_or_default();
        let has_certificate = judging.is_some_and(|(_, verifier)| verifier.accepts(shown));
        Ok((secured, self.clients().lacking(true, has_certificate)))
    }

    /// What a connection without TLS lacks.
    pub(crate) fn lacking_in_plain(&self) -> Option<Lacking> {
        self.clients().lacking(false, false)
    }

    /// Which clients the public port serves.
    fn clients(&self) -> ClientTls {
        match self.settings.clients {
            ClientTls::AsCluster => *self.of_cluster.borrow(),
            own => own,
        }
    }

    /// Takes over what the cluster demands of clients, for a node whose settings do not say it.
    pub(crate) fn follow_cluster(&self, demands: &Demands) {
        let demanded = ClientTls::of_cluster(demands);
        self.of_cluster.send_if_modified(|known| std::mem::replace(known, demanded) != demanded);
    }

    /// Resolves when the node demands something else of clients than now. Open connections then have to be closed,
    /// because they were judged before: a node that starts does not know yet what its cluster demands.
    pub(crate) fn clients_changed(&self) -> impl Future<Output = ()> + Send + 'static {
        let (mut demanded, has_own) = (self.of_cluster.subscribe(), self.settings.clients != ClientTls::AsCluster);
        async move {
            if has_own || demanded.changed().await.is_err() {
                std::future::pending().await
            }
        }
    }

    /// The certificates in use, each with the name of its file's setting.
    pub(crate) fn certificates(&self) -> Vec<(&'static str, CertificateFacts)> {
        self.configs.current().certificates.clone()
    }

    /// The names for which the certificate of this node is valid.
    pub(crate) fn own_names(&self) -> Vec<String> {
        let own = self.certificates().into_iter().find(|(file, _)| *file == "certificate");
        own.map(|(_, facts)| facts.names).unwrap_or_default()
    }

    /// Accepts connections of nodes, if nodes use TLS.
    fn for_nodes(&self) -> Option<TlsAcceptor> {
        Some(self.configs.current().nodes.as_ref()?.accept.clone().into())
    }

    /// Takes over the changes of the files that keep peers and clients working, and reports the others. Warns of
    /// certificates that end soon. Runs until the node ends.
    pub(crate) async fn keep_current(self, public_address: String, clock: Arc<dyn Clock>, problems: Problems) {
        let mut warnings = Warnings::default();
        let mut was_signed = false;
        loop {
            let now = clock.now();
            let signature = |files: &TlsMaterial| files.check_signature(now);
            let host = |files: &TlsMaterial| own_certificate::check_host(files, &public_address);
            if self.configs.refresh_at(now, &[&signature, &host]) == Refresh::Renewed {
                tracing::info!("new connections use the changed TLS files");
            }
            let refused = self.configs.refusal().map(|why| {
                format!(
                    "cannot use the changed TLS files: {why}. The node keeps its previous certificate, and switches \
                     as soon as the files are valid; do not restart it before then"
                )
            });
            let in_use = self.configs.material();
            let invalid = in_use.check_dates(now).err();
            let invalid =
                invalid.map(|why| format!("new TLS connections fail, because {why}: replace `tls.certificate`"));
            // Without TLS between nodes, the authorities are only those of clients.
            let unsigned = in_use.check_signature(now).err();
            was_signed |= unsigned.is_none();
            let distrusted = unsigned.filter(|_| was_signed && self.configs.current().nodes.is_some()).map(|why| {
                format!("new connections between nodes fail, because {why}: replace `tls.certificate`, or restore `tls.authority`")
            });
            problems.set(Topic::TlsFiles, refused.into_iter().chain(invalid.or(distrusted)));
            warnings.give(&in_use.certificates, now);
            tokio::time::sleep(CHECK_INTERVAL).await;
        }
    }
}
