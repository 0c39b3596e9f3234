//! Opening connections, and the settings of every connection.
//!
//! Windows and frames are large because batches are. A connection that is silent for half a second is
//! pinged, so a halted or unreachable peer is noticed within 2.5 s, and a reset at once. A new leader is
//! noticed much sooner: see [`Keepalive::SHORT`].

use std::time::Duration;

use futures::future::BoxFuture;
use thalweg_tls::dial::Dialler;
use thalweg_tls::{TlsFiles, rotation};
use tonic::transport::{Channel, Endpoint, Error};

use super::liveness::Liveness;

/// Largest message in either direction.
pub const MESSAGE_BYTES_MAX: usize = 16 * 1024 * 1024;
const STREAM_WINDOW_BYTES: u32 = 8 * 1024 * 1024;
const CONNECTION_WINDOW_BYTES: u32 = 32 * 1024 * 1024;
/// The node's own pings wait behind a frame, and time out after 10 s.
const FRAME_BYTES_MAX: u32 = 256 * 1024;
/// Timeouts that grow with the size of a message allow for this rate.
pub(crate) const SLOW_BYTES_PER_SECOND: u64 = 32 * 1024;

/// A connection is pinged after `interval` of silence, and closed if that lasts for another `timeout`.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Keepalive {
    pub(super) interval: Duration,
    pub(super) timeout: Duration,
}

impl Keepalive {
    pub(crate) const USUAL: Keepalive =
        Keepalive { interval: Duration::from_millis(500), timeout: Duration::from_secs(2) };
    /// For a connection that carries only routing images, because every other node sends the same images.
    pub(crate) const SHORT: Keepalive =
        Keepalive { interval: Duration::from_millis(200), timeout: Duration::from_millis(400) };
}

/// Opens a connection to an endpoint that is already configured.
pub trait Connector: Send + Sync + 'static {
    /// Connects, or returns the reason why not. The caller limits the time.
    fn connect(&self, endpoint: Endpoint) -> BoxFuture<'static, Result<Channel, Error>>;

    /// The method that the client calls. Implement it with [`Liveness::connect`] to support slow networks: otherwise a
    /// connection fails if a ping waits behind a message for 2 s.
    fn connect_watched(&self, endpoint: Endpoint, _liveness: Liveness) -> BoxFuture<'static, Result<Channel, Error>> {
        self.connect(endpoint)
    }
}

/// Plain TCP.
#[derive(Clone, Copy, Debug, Default)]
pub struct TcpConnector;

impl Connector for TcpConnector {
    fn connect(&self, endpoint: Endpoint) -> BoxFuture<'static, Result<Channel, Error>> {
        Box::pin(async move { endpoint.connect().await })
    }

    fn connect_watched(&self, endpoint: Endpoint, liveness: Liveness) -> BoxFuture<'static, Result<Channel, Error>> {
        let mut tcp = rotation::connector();
        // The addresses of a name share this time.
        tcp.set_connect_timeout(endpoint.get_connect_timeout());
        liveness.connect(endpoint, tcp)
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

    fn connect_watched(&self, endpoint: Endpoint, liveness: Liveness) -> BoxFuture<'static, Result<Channel, Error>> {
        liveness.connect(endpoint, self.0.clone())
    }
}

/// The endpoint for `host:port`, with all settings.
pub(crate) fn endpoint(address: &str, connect_timeout: Duration, keepalive: Keepalive) -> Result<Endpoint, Error> {
    let endpoint = Endpoint::from_shared(format!("http://{address}"))?
        .connect_timeout(connect_timeout)
        .tcp_nodelay(true)
        .initial_stream_window_size(STREAM_WINDOW_BYTES)
        .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
        .max_frame_size(FRAME_BYTES_MAX)
        .http2_keep_alive_interval(keepalive.interval)
        .keep_alive_timeout(keepalive.timeout)
        .keep_alive_while_idle(true);
    Ok(endpoint)
}
