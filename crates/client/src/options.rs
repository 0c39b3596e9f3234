//! Options of a client. A simulation replaces the connector and the seed.

use std::sync::Arc;
use std::time::Duration;

use thalweg_tls::TlsFiles;

use crate::Credentials;
use crate::transport::connect::{Connector, TcpConnector};

/// How to reach a cluster, and the timeouts.
#[derive(Clone)]
pub struct Options {
    /// `host:port`, `http://host:port` or `https://host:port` of at least one node. The client learns the others from
    /// the cluster. If one endpoint asks for TLS, all connections use it.
    pub endpoints: Vec<String>,
    /// Whether every call starts at the first endpoint, not at the node that answered last. A caller that must see
    /// its own changes at that endpoint needs it. Default false.
    pub home_first: bool,
    /// The address that the cluster names for the node at the first endpoint. Connections to it go to that endpoint, because
    /// a node may not reach itself where others do. Default none.
    pub home_address: Option<String>,
    /// The domain in which this client reaches the nodes, if the cluster advertises names for clients elsewhere: see
    /// [`in_domain`](crate::in_domain). Endpoints that are given stay as they are. Default empty: the advertised one.
    pub inner_domain: String,
    /// The zone in which this client runs, as in the nodes' setting `zone`. The client then reads records from the replica
    /// in that zone, up to 40 ms later, and from the leader while that replica lags. Default none.
    pub zone: Option<String>,
    /// For one connection attempt; default 1 s.
    pub connect_timeout: Duration,
    /// For one call with its retries, unless the call has its own timeout; default 10 s.
    pub request_timeout: Duration,
    /// The authorities that TLS connections trust, by default those of this machine, and the certificate that they
    /// show, by default none. If there is an authority, an endpoint without `http://` means TLS.
    pub tls: TlsFiles,
    /// Opens connections without TLS; default [`TcpConnector`].
    pub connector: Arc<dyn Connector>,
    /// The access key that calls show; default none. Clusters with `auth = "required"` refuse calls without one.
    pub credentials: Option<Credentials>,
    /// Makes producer ids and jitter repeatable; default: a random seed.
    pub seed: Option<u64>,
}

impl Options {
    /// Default options for a cluster with these endpoints.
    pub fn new<E: Into<String>>(endpoints: impl IntoIterator<Item = E>) -> Options {
        Options {
            endpoints: endpoints.into_iter().map(Into::into).collect(),
            home_first: false,
            home_address: None,
            inner_domain: String::new(),
            zone: None,
            connect_timeout: Duration::from_secs(1),
            request_timeout: Duration::from_secs(10),
            tls: TlsFiles::default(),
            connector: Arc::new(TcpConnector),
            credentials: None,
            seed: None,
        }
    }
}

impl std::fmt::Debug for Options {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Options").field("endpoints", &self.endpoints).finish_non_exhaustive()
    }
}
