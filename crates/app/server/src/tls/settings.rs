//! The settings of TLS: `tls.…` in the table of settings.

use std::path::{Path, PathBuf};

use rustls::pki_types::ServerName;
use serde::{Deserialize, Serialize};
use thalweg_catalog::{Demand, Demands};
use thalweg_tls::directory::{self, DirectoryError, Wanted};
use thalweg_tls::issue::Role;
use thalweg_types::UnixMillis;

/// The files, and the connections that must use TLS.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct TlsSettings {
    /// The certificate, followed by its chain, in PEM.
    pub certificate: PathBuf,
    /// The certificate's private key, in PEM.
    pub key: PathBuf,
    /// The authorities that sign the certificates of nodes, in PEM.
    #[serde(default)]
    pub authority: Option<PathBuf>,
    /// How nodes reach each other, if there is an authority.
    #[serde(default)]
    pub nodes: NodeTls,
    /// Which connections the public port serves.
    #[serde(default)]
    pub clients: ClientTls,
    /// The DNS name that the certificates of this cluster's nodes contain.
    #[serde(default = "node_name")]
    pub node_name: String,
}

/// How nodes reach each other if there is an authority.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum NodeTls {
    /// Nodes without TLS are served too, and connected to.
    Optional,
    /// Only TLS.
    #[default]
    Required,
}

/// Which connections the public port serves.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum ClientTls {
    /// Those that its cluster serves; all if the cluster demands nothing of them.
    #[default]
    #[serde(skip)]
    AsCluster,
    /// All.
    Optional,
    /// Only TLS.
    Required,
    /// Only TLS, from clients with a certificate of the authority.
    Certificate,
}

impl ClientTls {
    /// What the demands of a cluster mean for a node that has no setting of its own.
    pub(crate) fn of_cluster(demands: &Demands) -> ClientTls {
        match (demands.contains(Demand::Certificate), demands.contains(Demand::Tls)) {
            (true, _) => ClientTls::Certificate,
            (false, true) => ClientTls::Required,
            (false, false) => ClientTls::Optional,
        }
    }
}

fn node_name() -> String {
    thalweg_tls::NODE_NAME.to_owned()
}

impl TlsSettings {
    /// TLS for clients only.
    pub fn new(certificate: PathBuf, key: PathBuf) -> TlsSettings {
        let (nodes, clients) = Default::default();
        TlsSettings { certificate, key, authority: None, nodes, clients, node_name: node_name() }
    }

    /// A certificate for a node on this machine, with its authority: the one that `dir` has, or a new one
    /// if that ends soon.
    pub fn create_in(dir: &Path, node: &str, now: UnixMillis) -> Result<TlsSettings, DirectoryError> {
        let (certificate, key) = directory::files(dir, node);
        if directory::ends_soon(&certificate, now) {
            let wanted = Wanted { role: Role::Node, name: node.to_owned(), hosts: Vec::new() };
            directory::create(dir, &[wanted], now)?;
        }
        Ok(TlsSettings { authority: Some(directory::authority_file(dir)), ..TlsSettings::new(certificate, key) })
    }

    /// Returns which setting is missing, if one is.
    pub(crate) fn check(&self) -> Result<(), String> {
        match self.authority {
            None if matches!(self.clients, ClientTls::Required | ClientTls::Certificate) => Err(
                "`tls.clients` needs `tls.authority`: nodes connect to each other's public ports, and authenticate \
                 with certificates signed by that authority"
                    .to_owned(),
            ),
            _ => self.node_name().map(|_| ()),
        }
    }

    /// The name that the certificate of another node must contain.
    pub(super) fn node_name(&self) -> Result<ServerName<'static>, String> {
        match ServerName::try_from(self.node_name.clone()) {
            Ok(name @ ServerName::DnsName(_)) => Ok(name),
            _ => {
                Err(format!("`tls.node_name` {:?} is not a DNS name: use a name such as thalweg-node", self.node_name))
            }
        }
    }
}
