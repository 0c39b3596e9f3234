//! Opens the connections of this node to others, with TLS if nodes use it.

use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use thalweg_client::Liveness;
use thalweg_tls::dial::{Dialler, PlainFallback};
use tonic::transport::{Channel, Endpoint, Error};

use super::{NodeTls, Tls};

/// The time for a name lookup, a TCP connection and a TLS handshake with another node.
const SECURE_CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

/// The connectors of a node.
pub(crate) struct Connectors {
    /// To the peer ports of other nodes.
    pub(crate) peer: Arc<dyn thalweg_raft::Connector>,
    /// To the public ports of nodes, for the Kinesis front.
    pub(crate) public: Arc<dyn thalweg_client::Connector>,
}

impl Connectors {
    pub(crate) fn new(tls: Option<&Tls>) -> Connectors {
        match tls.and_then(node_dialler) {
            Some(dialler) => {
                let connector = Arc::new(NodeConnector(dialler));
                Connectors { peer: connector.clone(), public: connector }
            }
            None => Connectors {
                peer: Arc::new(thalweg_raft::TcpConnector),
                public: Arc::new(thalweg_client::TcpConnector),
            },
        }
    }
}

fn node_dialler(tls: &Tls) -> Option<Dialler> {
    let (configs, name) = (tls.configs.clone(), tls.settings.node_name().ok()?);
    tls.for_nodes()?;
    let config = move || {
        let current = configs.current();
        Ok(current.nodes.as_ref().expect("the settings have an authority").connect.clone())
    };
    let fallback = match tls.settings.nodes {
        NodeTls::Optional => PlainFallback::Allowed,
        NodeTls::Required => PlainFallback::Never,
    };
    Some(Dialler::new(config, Some(name), fallback))
}

/// Shows this node's certificate, and accepts those of other nodes.
struct NodeConnector(Dialler);

impl thalweg_raft::Connector for NodeConnector {
    fn connect_lazy(&self, endpoint: Endpoint) -> Channel {
        // As without TLS, the endpoint's short timeout covers only TCP. A distant or busy node needs longer for the rest.
        let dialler = self.0.clone().with_tcp_timeout(endpoint.get_connect_timeout());
        endpoint.connect_timeout(SECURE_CONNECT_TIMEOUT).connect_with_connector_lazy(dialler)
    }

    fn resolve(&self, address: &str) -> BoxFuture<'static, Vec<String>> {
        thalweg_raft::look_up(address)
    }
}

impl thalweg_client::Connector for NodeConnector {
    fn connect(&self, endpoint: Endpoint) -> BoxFuture<'static, Result<Channel, Error>> {
        let dialler = self.0.clone();
        Box::pin(async move { endpoint.connect_with_connector(dialler).await })
    }

    fn connect_watched(&self, endpoint: Endpoint, liveness: Liveness) -> BoxFuture<'static, Result<Channel, Error>> {
        liveness.connect(endpoint, self.0.clone())
    }
}
