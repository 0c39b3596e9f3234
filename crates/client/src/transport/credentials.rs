//! The access key of a client. Each call carries a token that is made with it: [`thalweg_proto::credentials`].

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use thalweg_catalog::Secret;
use thalweg_proto::credentials::{CONSOLE_LOGIN, token};
use thalweg_types::{Clock, SystemClock};

/// Returns id and secret of the key for the next call, or `None` for a call without credentials.
type KeySource = dyn Fn() -> Option<(String, Secret)> + Send + Sync;

/// Returns the value of [`PEER_HEADER`](thalweg_proto::credentials::PEER_HEADER) for the next call.
type Voucher = dyn Fn() -> String + Send + Sync;

/// An access key for the calls of a client. Clones share it.
#[derive(Clone)]
pub struct Credentials(Arc<Inner>, Option<Arc<Voucher>>);

struct Inner {
    key: Box<KeySource>,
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
        let client = StdRng::from_os_rng().random();
        Credentials(Arc::new(Inner { key: Box::new(key), clock, client, tokens: AtomicU64::new(0) }), None)
    }

    /// For a node that calls on behalf of a browser: each call also shows what `voucher` says of the browser's address.
    #[must_use]
    pub fn vouching(self, voucher: impl Fn() -> String + Send + Sync + 'static) -> Credentials {
        Credentials(self.0, Some(Arc::new(voucher)))
    }

    pub(crate) fn voucher(&self) -> Option<String> {
        self.1.as_ref().map(|voucher| voucher())
    }

    /// The id and the secret that the next call would use, to hand them to a process that works for this one.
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
        let nonce = format!("{:016x}{:x}", self.0.client, self.0.tokens.fetch_add(1, Ordering::Relaxed));
        Some(token(&id, secret.reveal(), method, self.0.clock.now(), &nonce))
    }
}

impl fmt::Debug for Credentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Credentials(..)")
    }
}
