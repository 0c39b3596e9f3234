//! Opens connections to nodes: a connector for gRPC channels.

use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use http::Uri;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use rustls::ClientConfig;
use rustls::client::WebPkiServerVerifier;
use rustls::pki_types::ServerName;
use rustls::sign::SingleCertAndKey;
use tokio::net::TcpStream;
use tokio::time::Instant;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use tokio_util::either::Either;
use tower::{Service, ServiceExt};

use crate::rotation::{self, Resolver};
use crate::{HandshakeError, HandshakeFault, Refresh, Reloaded, TlsFiles, TlsMaterial, UnusableFiles, provider};

/// The shortest time between two warnings.
const LOG_INTERVAL: Duration = Duration::from_secs(10);

/// A connection to a node.
pub type NodeSocket = TokioIo<Either<TlsStream<TcpStream>, TcpStream>>;
type BoxError = Box<dyn std::error::Error + Send + Sync>;
pub(crate) type BoxFuture<T> = std::pin::Pin<Box<dyn Future<Output = T> + Send>>;

/// Whether a connection may go on without TLS.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PlainFallback {
    /// No. The connection fails if the handshake does.
    Never,
    /// If the handshake fails, another connection is opened without TLS. For clusters that are being moved to TLS.
    Allowed,
}

/// Opens TCP connections with TLS on them. Each connection uses the configuration that is current then.
#[derive(Clone)]
pub struct Dialler {
    config: Arc<dyn Fn() -> Result<Arc<ClientConfig>, UnusableFiles> + Send + Sync>,
    expected: Option<ServerName<'static>>,
    fallback: PlainFallback,
    tcp: HttpConnector<Resolver>,
    /// When a failed handshake was last logged as a warning.
    told: Arc<Mutex<Option<Instant>>>,
}

impl Dialler {
    /// Expects a certificate for `expected`, or if that is `None`, for the host that is dialled.
    pub fn new(
        config: impl Fn() -> Result<Arc<ClientConfig>, UnusableFiles> + Send + Sync + 'static,
        expected: Option<ServerName<'static>>,
        fallback: PlainFallback,
    ) -> Dialler {
        Dialler { config: Arc::new(config), expected, fallback, tcp: rotation::connector(), told: Arc::default() }
    }

    /// For clients: expects a certificate for the host that is dialled. The files are read at the first connection,
    /// and looked at again at each further one.
    pub fn for_client(files: TlsFiles) -> Dialler {
        Dialler::for_client_of(files, b"h2")
    }

    /// As [`Dialler::for_client`], for a client that speaks HTTP/1.1 and not gRPC.
    pub fn for_http1_client(files: TlsFiles) -> Dialler {
        Dialler::for_client_of(files, b"http/1.1")
    }

    fn for_client_of(files: TlsFiles, protocol: &'static [u8]) -> Dialler {
        let loaded: Mutex<Option<Reloaded<Arc<ClientConfig>>>> = Mutex::new(None);
        let current = move || {
            let mut loaded = loaded.lock();
            if let Some(loaded) = &*loaded {
                if let Refresh::Kept(error) = loaded.refresh() {
                    tracing::warn!(%error, "cannot load the changed TLS files; continuing with the previous ones");
                }
                return Ok(loaded.current().as_ref().clone());
            }
            let first = Reloaded::load(files.clone(), |credentials| {
                let mut config = config(credentials)?;
                config.alpn_protocols = vec![protocol.to_vec()];
                Ok(Arc::new(config))
            })?;
            Ok(loaded.insert(first).current().as_ref().clone())
        };
        Dialler::new(current, None, PlainFallback::Never)
    }

    /// Limits the time for the TCP connection, without the name lookup and the TLS handshake.
    pub fn with_tcp_timeout(mut self, timeout: Option<Duration>) -> Dialler {
        self.tcp.set_connect_timeout(timeout);
        self
    }

    /// Connects to `host:port`.
    pub async fn connect(&self, address: &str) -> Result<NodeSocket, BoxError> {
        // The scheme is that of the TCP connector below, as for gRPC channels.
        self.clone().dial(format!("http://{address}").parse()?).await
    }

    /// Logs what is wrong between two nodes, for their operator. A client returns the error to its caller.
    fn log_failure(&self, error: &HandshakeError, may_be_plain: bool) {
        let is_expected = may_be_plain && error.fault == HandshakeFault::Plain;
        if self.expected.is_none() || is_expected || !error.is_permanent() {
            return tracing::debug!(%error, "a TLS handshake failed");
        }
        let mut told = self.told.lock();
        if told.is_none_or(|at| at.elapsed() >= LOG_INTERVAL) {
            *told = Some(Instant::now());
            tracing::warn!(%error, "cannot establish a TLS connection to another node");
        }
    }

    async fn dial(self, uri: Uri) -> Result<NodeSocket, BoxError> {
        let peer = uri.authority().map_or_else(String::new, ToString::to_string);
        let name = match &self.expected {
            Some(name) => name.clone(),
            None => {
                let host = uri.host().unwrap_or("").trim_start_matches('[').trim_end_matches(']').to_owned();
                ServerName::try_from(host)?
            }
        };
        let config = (self.config)()?;
        let socket = self.tcp.clone().oneshot(uri.clone()).await?.into_inner();
        match TlsConnector::from(config).connect(name, socket).await {
            Ok(secured) => Ok(TokioIo::new(Either::Left(secured))),
            Err(error) => {
                let error = HandshakeError::new(&peer, &error);
                let may_be_plain = self.fallback == PlainFallback::Allowed;
                self.log_failure(&error, may_be_plain);
                if !may_be_plain {
                    return Err(error.into());
                }
                let socket = self.tcp.oneshot(uri).await?.into_inner();
                Ok(TokioIo::new(Either::Right(socket)))
            }
        }
    }
}

impl Service<Uri> for Dialler {
    type Response = NodeSocket;
    type Error = BoxError;
    type Future = BoxFuture<Result<NodeSocket, BoxError>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), BoxError>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, uri: Uri) -> Self::Future {
        Box::pin(self.clone().dial(uri))
    }
}

/// A configuration that accepts certificates of the authority, or without one, those that this machine trusts. It
/// shows the certificate of the credentials if there is one.
pub fn config(credentials: &TlsMaterial) -> Result<ClientConfig, String> {
    let authority = match &credentials.authority {
        Some(authority) => authority.clone(),
        None => Arc::new(trusted_by_this_machine()?),
    };
    let verifier = WebPkiServerVerifier::builder_with_provider(authority, provider()).build();
    let builder = ClientConfig::builder_with_provider(provider())
        .with_safe_default_protocol_versions()
        .map_err(|error| error.to_string())?
        .with_webpki_verifier(verifier.map_err(|error| error.to_string())?);
    let mut config = match &credentials.identity {
        Some(identity) => builder.with_client_cert_resolver(Arc::new(SingleCertAndKey::from(identity.clone()))),
        None => builder.with_no_client_auth(),
    };
    config.alpn_protocols = vec![b"h2".to_vec()];
    Ok(config)
}

/// Whether connecting failed for a reason that stays until the configuration of one side is changed.
pub fn is_permanent(error: &(dyn std::error::Error + 'static)) -> bool {
    std::iter::successors(Some(error), |error| error.source()).any(|error| {
        let handshake = error.downcast_ref::<HandshakeError>().is_some_and(HandshakeError::is_permanent);
        handshake || error.is::<UnusableFiles>()
    })
}

fn trusted_by_this_machine() -> Result<rustls::RootCertStore, String> {
    let found = rustls_native_certs::load_native_certs();
    let mut roots = rustls::RootCertStore::empty();
    roots.add_parsable_certificates(found.certs);
    match roots.is_empty() {
        true => Err("this machine has no trusted certificate authorities: specify the PEM file of the cluster's \
                     certificate authority (--tls-authority)"
            .to_owned()),
        false => Ok(roots),
    }
}
