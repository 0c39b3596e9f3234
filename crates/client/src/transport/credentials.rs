//! The access key of a client. Each call carries a token that is made with it: [`thalweg_proto::credentials`].

use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use thalweg_catalog::Secret;
use thalweg_proto::credentials::{CONSOLE_LOGIN, token};
use thalweg_types::{Clock, SystemClock};

use crate::transport::session::Sessions;

/// Returns id and secret of the key for the next call, or `None` for a call without credentials.
type KeySource = dyn Fn() -> Option<(String, Secret)> + Send + Sync;

/// Returns the value of [`PEER_HEADER`](thalweg_proto::credentials::PEER_HEADER) for the next call.
type Voucher = dyn Fn() -> String + Send + Sync;

/// An access key for the calls of a client. Clones share it.
#[derive(Clone)]
pub struct Credentials(Arc<Inner>, Option<Arc<Voucher>>);

struct Inner {
    key: Box<KeySource>,
    /// Supplies the key, if the client has a token file.
    sessions: Option<Arc<Sessions>>,
    clock: Arc<dyn Clock>,
    /// Distinguishes this client's tokens from those of other clients with the same key.
    client: u64,
    tokens: AtomicU64,
}

impl Credentials {
    /// The key with this id and secret.
    pub fn new(id: impl Into<String>, secret: Secret) -> Credentials {
        let key = (id.into(), secret);
        Credentials::from_source(move || Some(key.clone()), Arc::new(SystemClock))
    }

    /// The key that `key` returns for each call, and the clock that dates the tokens.
    pub fn from_source(
        key: impl Fn() -> Option<(String, Secret)> + Send + Sync + 'static,
        clock: Arc<dyn Clock>,
    ) -> Credentials {
        Credentials::of(Box::new(key), None, clock)
    }

    /// Sessions of a role, for a file with a token from an OpenID Connect issuer, such as a Kubernetes service account
    /// token. `role` can be `None` if exactly one role trusts the token.
    ///
    /// The client exchanges the token at its first call, and renews the session in the background. It reads the file
    /// again each time. Use these credentials for one cluster only.
    pub fn from_token_file(path: impl Into<PathBuf>, role: Option<String>) -> Credentials {
        let sessions = Sessions::new(path.into(), role);
        let source = sessions.clone();
        Credentials::of(Box::new(move || source.key()), Some(sessions), Arc::new(SystemClock))
    }

    /// The arguments of [`Credentials::from_token_file`], for a process that works for this one and may outlast a session.
    pub fn token_file(&self) -> Option<(PathBuf, Option<String>)> {
        self.0.sessions.as_ref().map(|sessions| (sessions.token_file.clone(), sessions.role.clone()))
    }

    pub(crate) fn sessions(&self) -> Option<Arc<Sessions>> {
        self.0.sessions.clone()
    }

    fn of(key: Box<KeySource>, sessions: Option<Arc<Sessions>>, clock: Arc<dyn Clock>) -> Credentials {
        let client = StdRng::from_os_rng().random();
        Credentials(Arc::new(Inner { key, sessions, clock, client, tokens: AtomicU64::new(0) }), None)
    }

    /// For a node that calls on behalf of a browser: each call also shows what `voucher` says of the browser's address.
    #[must_use]
    pub fn vouching(self, voucher: impl Fn() -> String + Send + Sync + 'static) -> Credentials {
        Credentials(self.0, Some(Arc::new(voucher)))
    }

    pub(crate) fn voucher(&self) -> Option<String> {
        self.1.as_ref().map(|voucher| voucher())
    }

    /// The id and the secret that the next call would use, to hand them to a process that works for this one. With a
    /// token file, they are those of the current session, which exists only after the first call.
    pub fn key(&self) -> Option<(String, Secret)> {
        (self.0.key)()
    }

    /// A code with which a browser logs in to the console with this key: once, and within a minute.
    pub fn console_code(&self) -> Option<String> {
        self.token(CONSOLE_LOGIN)
    }

    /// The token for one call of `method`, which is `/package.Service/Method`.
    pub(crate) fn token(&self, method: &str) -> Option<String> {
        let (id, secret) = (self.0.key)()?;
        Some(self.token_of(&id, &secret, method))
    }

    pub(crate) fn token_of(&self, id: &str, secret: &Secret, method: &str) -> String {
        let nonce = format!("{:016x}{:x}", self.0.client, self.0.tokens.fetch_add(1, Ordering::Relaxed));
        token(id, secret.reveal(), method, self.0.clock.now(), &nonce)
    }
}

impl fmt::Debug for Credentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Credentials(..)")
    }
}
