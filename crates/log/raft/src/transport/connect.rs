//! How a node connects to another. The connector is injected, so that a simulation can supply its own
//! network.

use std::net::SocketAddr;
use std::time::Duration;

use futures::FutureExt;
use futures::future::BoxFuture;
use tonic::transport::{Channel, Endpoint};

/// Opens channels to peers.
pub trait Connector: Send + Sync + 'static {
    /// A channel to an endpoint, with all its settings. It connects when it is first used, and again
    /// after the connection broke.
    fn connect_lazy(&self, endpoint: Endpoint) -> Channel;

    /// The addresses that `address` stands for: several if its host name belongs to several machines. Empty if
    /// the name is not known.
    fn resolve(&self, address: &str) -> BoxFuture<'static, Vec<String>> {
        std::future::ready(vec![address.to_owned()]).boxed()
    }

    /// A channel to `address` (`host:port`) with the settings for replication.
    fn channel(&self, address: &str) -> Result<Channel, String> {
        Ok(self.connect_lazy(peer_endpoint(address)?))
    }
}

/// Plain TCP.
#[derive(Clone, Copy, Debug, Default)]
pub struct TcpConnector;

impl Connector for TcpConnector {
    fn connect_lazy(&self, endpoint: Endpoint) -> Channel {
        endpoint.connect_lazy()
    }

    fn resolve(&self, address: &str) -> BoxFuture<'static, Vec<String>> {
        look_up(address)
    }
}

/// Asks the system's resolver for the addresses of a host name. A machine may have one of each family, so that
/// those of IPv6 count only if there is none of IPv4.
pub fn look_up(address: &str) -> BoxFuture<'static, Vec<String>> {
    let address = address.to_owned();
    async move {
        let found: Vec<SocketAddr> = tokio::net::lookup_host(address).await.map(Iterator::collect).unwrap_or_default();
        let has_ipv4 = found.iter().any(SocketAddr::is_ipv4);
        found.iter().filter(|found| found.is_ipv4() == has_ipv4).map(SocketAddr::to_string).collect()
    }
    .boxed()
}

/// How long connecting may take.
const CONNECT_TIMEOUT: Duration = Duration::from_millis(500);
const STREAM_WINDOW_BYTES: u32 = 16 * 1024 * 1024;
const CONNECTION_WINDOW_BYTES: u32 = 32 * 1024 * 1024;
/// A connection that is silent for this long is probed with an HTTP/2 ping.
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(1);
/// Without an answer within this time, the connection is closed and opened again. TCP alone would repeat
/// its packets at ever longer intervals: after a minute without network it could take another minute to
/// notice that the network is back.
const KEEPALIVE_TIMEOUT: Duration = Duration::from_secs(5);

/// An endpoint with the windows and timeouts for replication.
fn peer_endpoint(address: &str) -> Result<Endpoint, String> {
    let endpoint = Endpoint::from_shared(format!("http://{address}")).map_err(|error| error.to_string())?;
    Ok(endpoint
        .connect_timeout(CONNECT_TIMEOUT)
        .tcp_nodelay(true)
        .initial_stream_window_size(STREAM_WINDOW_BYTES)
        .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
        .http2_keep_alive_interval(KEEPALIVE_INTERVAL)
        .keep_alive_timeout(KEEPALIVE_TIMEOUT)
        .keep_alive_while_idle(true))
}
