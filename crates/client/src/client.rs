//! The handle of a cluster: connections, random source and routing caches, which all clones share.

use std::sync::Arc;
use std::time::Duration;

use thalweg_proto::errors::WireError;
use thalweg_tls::TlsFiles;
use thalweg_types::StreamName;

use crate::internal::ReadAhead;
use crate::producer::append::Appenders;
use crate::random::Random;
use crate::routing::{Routing, RoutingCache};
use crate::shard::tail::connections::TailConnections;
use crate::transport::connect::TlsConnector;
use crate::transport::endpoint;
use crate::transport::endpoint::Scheme;
use crate::transport::pool::Pool;
use crate::transport::read_trouble::ReadTrouble;
use crate::{Credentials, Options};

/// A client of one cluster. Cheap to clone: clones share connections and caches.
#[derive(Clone)]
pub struct Client {
    inner: Arc<Inner>,
    request_timeout: Duration,
    pub(crate) read_trouble: ReadTrouble,
    /// Whether readers prefer a follower in the same zone or process to the leader.
    pub(crate) reads_nearby: bool,
    pub(crate) read_ahead: ReadAhead,
}

struct Inner {
    options: Options,
    pool: Arc<Pool>,
    random: Random,
    routing_cache: RoutingCache,
    appenders: Appenders,
    tail_connections: TailConnections,
    /// Whether connections use TLS.
    secure: bool,
}

/// Why a client cannot be made.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ConnectError {
    /// No endpoint was given.
    #[error("no endpoint was given: specify at least one node as host:port")]
    NoEndpoint,
    /// An endpoint is neither `host:port` nor a URL of that form.
    #[error("{}", endpoint::why_not(.given))]
    BadEndpoint {
        /// What was given.
        given: String,
    },
}

impl Client {
    /// A client for the cluster behind `options.endpoints`. It connects at its first call, to the first node
    /// that answers.
    pub fn connect(mut options: Options) -> Result<Client, ConnectError> {
        if options.endpoints.is_empty() {
            return Err(ConnectError::NoEndpoint);
        }
        options.zone.take_if(|zone| zone.is_empty());
        let mut scheme = None;
        for given in &mut options.endpoints {
            let parsed = endpoint::parse(given).ok_or_else(|| ConnectError::BadEndpoint { given: given.clone() })?;
            *given = parsed.address;
            scheme = scheme.max(parsed.scheme);
        }
        let secure = scheme.map_or(options.tls.authority.is_some(), |scheme| scheme == Scheme::Https);
        if secure {
            options.connector = Arc::new(TlsConnector::new(options.tls.clone()));
        }
        Ok(Client::of(options, secure))
    }

    fn of(options: Options, secure: bool) -> Client {
        let request_timeout = options.request_timeout;
        let reads_nearby = options.zone.is_some();
        let inner = Inner {
            pool: Arc::new(Pool::new(options.clone())),
            random: Random::new(options.seed),
            routing_cache: RoutingCache::default(),
            appenders: Appenders::default(),
            tail_connections: TailConnections::default(),
            secure,
            options,
        };
        Client {
            inner: Arc::new(inner),
            request_timeout,
            read_trouble: ReadTrouble::default(),
            reads_nearby,
            read_ahead: ReadAhead::default(),
        }
    }

    /// Another client of the same cluster, which shows other credentials. It shares neither connections nor caches with
    /// this one, and has a random seed, so that its producers have ids of their own.
    #[must_use]
    pub fn with_credentials(&self, credentials: Credentials) -> Client {
        let (credentials, request_timeout) = (Some(credentials), self.request_timeout);
        let options = Options { credentials, request_timeout, seed: None, home_first: false, ..self.options().clone() };
        Client { reads_nearby: self.reads_nearby, ..Client::of(options, self.inner.secure) }
    }

    /// The access key that its calls show.
    pub fn credentials(&self) -> Option<&Credentials> {
        self.inner.options.credentials.as_ref()
    }

    /// The endpoints that it was made with, as `host:port`.
    pub fn endpoints(&self) -> &[String] {
        &self.inner.options.endpoints
    }

    /// The same client with another timeout than [`Options::request_timeout`]. The nodes are told the timeout, so
    /// that they can wait for slow work, such as opening thousands of shards.
    #[must_use]
    pub fn with_request_timeout(&self, request_timeout: Duration) -> Client {
        Client { request_timeout, ..self.clone() }
    }

    /// The files for TLS, if this client uses TLS. For programs that also open connections of their own.
    pub fn tls(&self) -> Option<&TlsFiles> {
        self.inner.secure.then_some(&self.inner.options.tls)
    }

    /// Why no node can be reached: the error of the last attempt, until an attempt succeeds.
    pub fn connection_trouble(&self) -> Option<String> {
        self.inner.pool.trouble()
    }

    /// Why a reader of this client or of its clones keeps failing, while it tries again.
    pub fn read_trouble(&self) -> Option<WireError> {
        self.read_trouble.get()
    }

    /// The same client, whose [`Client::read_trouble`] is only about the readers that are made from the result.
    #[must_use]
    pub fn with_own_read_trouble(&self) -> Client {
        Client { read_trouble: ReadTrouble::default(), ..self.clone() }
    }

    /// The routing of a stream. All callers share it. It is kept up to date while it is in use, and for a while
    /// longer.
    pub fn routing(&self, stream: &StreamName) -> Routing {
        let follow = || Routing::follow(self.inner.pool.clone(), stream.clone(), self.inner.random.seed());
        self.inner.routing_cache.get(stream, follow)
    }

    /// Drops what is cached for a deleted stream. Its watch may report the deletion only after the name is in use again.
    pub(crate) fn forget_stream(&self, stream: &StreamName) {
        self.inner.routing_cache.forget(stream);
        self.inner.appenders.forget(stream);
    }

    /// How long one call may take, with its retries.
    pub fn request_timeout(&self) -> Duration {
        self.request_timeout
    }

    pub(crate) fn options(&self) -> &Options {
        &self.inner.options
    }

    pub(crate) fn pool(&self) -> &Arc<Pool> {
        &self.inner.pool
    }

    pub(crate) fn random(&self) -> &Random {
        &self.inner.random
    }

    pub(crate) fn appenders(&self) -> &Appenders {
        &self.inner.appenders
    }

    pub(crate) fn tail_connections(&self) -> &TailConnections {
        &self.inner.tail_connections
    }
}

impl std::fmt::Debug for Client {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Client").field("endpoints", &self.inner.options.endpoints).finish_non_exhaustive()
    }
}
