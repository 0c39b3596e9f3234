//! Opening connections, and the settings of every connection.
//!
//! Windows and frames are large because batches are. A connection that is silent for half a second is
//! pinged, so a halted or unreachable peer is noticed within 2.5 s, and a reset at once. A new leader is
//! noticed much sooner: see [`with_short_keepalive`].

use std::time::Duration;

use futures::future::BoxFuture;
use thalweg_tls::dial::Dialler;
use thalweg_tls::{TlsFiles, rotation};
use tonic::transport::{Channel, Endpoint, Error};

/// Largest message in either direction.
pub const MESSAGE_BYTES_MAX: usize = 16 * 1024 * 1024;
const STREAM_WINDOW_BYTES: u32 = 8 * 1024 * 1024;
const CONNECTION_WINDOW_BYTES: u32 = 32 * 1024 * 1024;
const FRAME_BYTES_MAX: u32 = 1024 * 1024;
const PING_INTERVAL: Duration = Duration::from_millis(500);
const PING_TIMEOUT: Duration = Duration::from_secs(2);
const WATCH_PING_INTERVAL: Duration = Duration::from_millis(200);
const WATCH_PING_TIMEOUT: Duration = Duration::from_millis(400);

/// Opens a connection to an endpoint that is already configured.
pub trait Connector: Send + Sync + 'static {
    /// Connects, or returns the reason why not. The caller limits the time.
    fn connect(&self, endpoint: Endpoint) -> BoxFuture<'static, Result<Channel, Error>>;
}

/// Plain TCP.
#[derive(Clone, Copy, Debug, Default)]
pub struct TcpConnector;

impl Connector for TcpConnector {
    fn connect(&self, endpoint: Endpoint) -> BoxFuture<'static, Result<Channel, Error>> {
        let mut tcp = rotation::connector();
        // The addresses of a name share this time.
        tcp.set_connect_timeout(endpoint.get_connect_timeout());
        Box::pin(async move { endpoint.connect_with_connector(tcp).await })
    }
}

/// TLS over TCP.
pub(crate) struct TlsConnector(Dialler);

impl TlsConnector {
    pub(crate) fn new(files: TlsFiles) -> TlsConnector {
        TlsConnector(Dialler::for_client(files))
    }
}

impl Connector for TlsConnector {
    fn connect(&self, endpoint: Endpoint) -> BoxFuture<'static, Result<Channel, Error>> {
        let dialler = self.0.clone();
        Box::pin(async move { endpoint.connect_with_connector(dialler).await })
    }
}

/// The endpoint for `host:port`, with all settings.
pub(crate) fn endpoint(address: &str, connect_timeout: Duration) -> Result<Endpoint, Error> {
    let endpoint = Endpoint::from_shared(format!("http://{address}"))?
        .connect_timeout(connect_timeout)
        .tcp_nodelay(true)
        .initial_stream_window_size(STREAM_WINDOW_BYTES)
        .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
        .max_frame_size(FRAME_BYTES_MAX)
        .http2_keep_alive_interval(PING_INTERVAL)
        .keep_alive_timeout(PING_TIMEOUT)
        .keep_alive_while_idle(true);
    Ok(endpoint)
}

/// Settings for a connection that carries routing images only: it is given up after 600 ms of silence,
/// because every other node sends the same images.
pub(crate) fn with_short_keepalive(endpoint: Endpoint) -> Endpoint {
    endpoint.http2_keep_alive_interval(WATCH_PING_INTERVAL).keep_alive_timeout(WATCH_PING_TIMEOUT)
}
