//! Keeps the public keys of one issuer up to date.
//!
//! Holds: one task fetches, with a pause of at least [`FETCH_PAUSE_MIN`], however many tokens arrive. The last keys stay
//! in use during an outage. A token is refused for an unknown key only after a fetch that began after it arrived.

use std::net::IpAddr;
use std::path::PathBuf;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use serde::Deserialize;
use thalweg_types::Backoff;
use tokio::sync::{Notify, Semaphore, watch};
use tokio::time::{sleep, timeout};

use super::key_set::KeySet;
use super::refusal::{TokenRefusal, shown};
use super::token::{Claims, Token};

/// Bounds how long a withdrawn key is still accepted, and how long an outage stays unnoticed.
const REFRESH_INTERVAL: Duration = Duration::from_secs(60);
const FETCH_PAUSE_MIN: Duration = Duration::from_secs(1);
const RETRY_PAUSE_MAX: Duration = Duration::from_secs(8);
/// How long an exchange waits for a fetch. Clients try another node after three seconds.
const WAIT_MAX: Duration = Duration::from_millis(2_500);
const WAITERS_MAX: usize = 64;
/// A single failed fetch is not reported as an outage.
const FAILURES_REPORTED: u32 = 2;

/// Resolves to the text of a document, or to the reason why it cannot be had.
pub type Fetching<'a> = Pin<Box<dyn Future<Output = Result<String, String>> + Send + 'a>>;

/// The network and the disk, as far as issuers need them. It bounds the time and the size of each answer.
pub trait IssuerClient: Send + Sync {
    /// Reads a document.
    fn get<'a>(&'a self, location: &'a Location) -> Fetching<'a>;

    /// Sends a form, with a value for the header `Authorization`. An error does not repeat `secret`.
    fn post<'a>(
        &'a self,
        url: &'a str,
        form: String,
        authorization: Option<String>,
        secret: Option<String>,
    ) -> Fetching<'a>;
}

/// Where a document is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Location {
    /// At this URL.
    Url(String),
    /// In this file.
    File(PathBuf),
    /// At this URL of Kubernetes' API server, which requires the `token` and the `ca.crt` in this folder.
    Kubernetes(String, PathBuf),
}

/// An issuer as the node's settings describe it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct IssuerSettings {
    /// The claim `iss` of its tokens.
    pub url: String,
    /// Its key set; `None` if its discovery document names that.
    pub keys: Option<Location>,
    /// Whether it is the issuer of the Kubernetes cluster in which the node runs.
    pub is_kubernetes: bool,
    /// Whether the console uses it for single sign-on, which always needs the discovery document.
    pub is_for_sign_on: bool,
}

/// An issuer, with its cached keys.
pub struct Issuer {
    settings: IssuerSettings,
    pub(super) client: Arc<dyn IssuerClient>,
    state: watch::Sender<State>,
    fetches_begun: AtomicU64,
    fetch_wanted: Notify,
    waiters: Semaphore,
}

#[derive(Default)]
struct State {
    keys: Arc<KeySet>,
    /// Those of the `keys` that only the issuer's own address lists.
    published: KeySet,
    discovery: Option<Arc<Discovery>>,
    fetches_ended: u64,
    /// Why the last fetch failed.
    failure: Option<String>,
}

/// The fields of `/.well-known/openid-configuration` that a node uses.
#[derive(Deserialize)]
pub(super) struct Discovery {
    issuer: String,
    jwks_uri: String,
    pub(super) authorization_endpoint: Option<String>,
    pub(super) token_endpoint: Option<String>,
    pub(super) token_endpoint_auth_methods_supported: Option<Vec<String>>,
}

/// Whether a URL uses TLS or stays on this machine, and has no password. An altered key set would allow forged tokens.
pub fn is_protected_url(url: &str) -> bool {
    let Some(url) = url.parse::<http::Uri>().ok().filter(|_| !url.contains('#')) else { return false };
    let Some(authority) = url.authority().filter(|authority| !authority.as_str().contains('@')) else { return false };
    let host = authority.host().trim_matches(['[', ']']);
    let is_local = host == "localhost" || host.parse::<IpAddr>().is_ok_and(|ip| ip.is_loopback());
    url.scheme_str() == Some("https") || (url.scheme_str() == Some("http") && is_local)
}

impl Issuer {
    /// An issuer that has no keys until [`Issuer::follow`] runs.
    pub fn new(settings: IssuerSettings, client: Arc<dyn IssuerClient>) -> Arc<Issuer> {
        Arc::new(Issuer {
            settings,
            client,
            state: watch::Sender::new(State::default()),
            fetches_begun: AtomicU64::new(0),
            fetch_wanted: Notify::new(),
            waiters: Semaphore::new(WAITERS_MAX),
        })
    }

    /// The claim `iss` of its tokens.
    pub fn url(&self) -> &str {
        &self.settings.url
    }

    /// What it was made from.
    pub fn settings(&self) -> &IssuerSettings {
        &self.settings
    }

    /// Whether the last fetch succeeded.
    pub fn is_up(&self) -> bool {
        let state = self.state.borrow();
        state.fetches_ended > 0 && state.failure.is_none()
    }

    /// Fetches the keys until the node ends. After each fetch, it reports the issuer's problem, if there is one.
    pub async fn follow(self: Arc<Self>, report: impl Fn(Option<String>) + Send) {
        let mut failures: u32 = 0;
        let mut has_keys = false;
        loop {
            self.fetches_begun.fetch_add(1, Ordering::SeqCst);
            let failure = self.fetch().await.err();
            self.state.send_modify(|state| {
                state.fetches_ended += 1;
                state.failure.clone_from(&failure);
            });
            has_keys |= failure.is_none();
            failures = if failure.is_some() { failures.saturating_add(1) } else { 0 };
            report(failure.filter(|_| failures >= FAILURES_REPORTED).map(|why| self.problem(&why, has_keys)));
            let pause = match failures.checked_sub(1) {
                Some(retries) => Backoff::new(FETCH_PAUSE_MIN, RETRY_PAUSE_MAX).pause(retries),
                None => REFRESH_INTERVAL,
            };
            sleep(FETCH_PAUSE_MIN).await;
            let _ = timeout(pause.saturating_sub(FETCH_PAUSE_MIN), self.fetch_wanted.notified()).await;
        }
    }

    fn problem(&self, why: &str, has_keys: bool) -> String {
        let effect = if has_keys { "uses the keys that it fetched earlier" } else { "cannot verify its tokens" };
        format!("{}; the node {effect}. Check the issuer and the node's `oidc_*` settings", self.unreachable(why))
    }

    fn unreachable(&self, why: &str) -> String {
        format!("cannot fetch the signing keys of the issuer `{}`: {why}", self.url())
    }

    async fn fetch(&self) -> Result<(), String> {
        let location = match &self.settings.keys {
            Some(location) => location.clone(),
            None => Location::Url(self.discover().await?.jwks_uri.clone()),
        };
        let keys = KeySet::parse(&self.client.get(&location).await?)?;
        let published = self.published_keys(&location, &keys).await;
        self.state.send_modify(|state| {
            if let Ok(published) = &published {
                state.published = published.clone();
            }
            state.keys = Arc::new(keys.with(&state.published));
        });
        published?;
        if self.settings.is_for_sign_on && self.settings.keys.is_some() {
            self.discover().await?;
        }
        Ok(())
    }

    /// The API server of EKS before 1.34 does not list the key that signs its tokens. The node's own token reveals that,
    /// so no caller can make the node fetch from another address.
    async fn published_keys(&self, location: &Location, listed: &KeySet) -> Result<KeySet, String> {
        let Location::Kubernetes(_, folder) = location else { return Ok(KeySet::default()) };
        let own = self.client.get(&Location::File(folder.join("token"))).await?;
        if !Token::parse(own.trim()).is_ok_and(|own| matches!(listed.verify(&own), Err(TokenRefusal::UnknownKey(_)))) {
            return Ok(KeySet::default());
        }
        let fetching = async {
            if !is_protected_url(self.url()) {
                return Err("its name is not an https URL".to_owned());
            }
            let location = Location::Url(self.discover().await?.jwks_uri.clone());
            // These keys may lack that of the node's token too, if the issuer has withdrawn it.
            KeySet::parse(&self.client.get(&location).await?)
        };
        fetching.await.map_err(|why| {
            format!(
                "the API server does not list the key of the node's own token, and the issuer did not provide it: {why}"
            )
        })
    }

    async fn discover(&self) -> Result<Arc<Discovery>, String> {
        let url = format!("{}/.well-known/openid-configuration", self.url().trim_end_matches('/'));
        let text = self.client.get(&Location::Url(url.clone())).await?;
        let found: Discovery = serde_json::from_str(&text).map_err(|_| format!("{url} is not a discovery document"))?;
        if found.issuer != self.url() {
            return Err(format!("its discovery document names a different issuer, `{}`", shown(&found.issuer)));
        }
        let urls = [Some(&found.jwks_uri), found.authorization_endpoint.as_ref(), found.token_endpoint.as_ref()];
        // Issuers that serve no browsers put placeholders into the last two fields.
        let used = if self.settings.is_for_sign_on { &urls[..] } else { &urls[..1] };
        if let Some(url) = used.iter().flatten().find(|url| !is_protected_url(url)) {
            return Err(format!("its discovery document names `{}`, which is not an https URL", shown(url)));
        }
        let found = Arc::new(found);
        self.state.send_modify(|state| state.discovery = Some(found.clone()));
        Ok(found)
    }

    /// Waits for a fetch that begins after this call.
    async fn refresh(&self) -> Result<(), TokenRefusal> {
        let unavailable = |why: &str| TokenRefusal::Unavailable(self.unreachable(why));
        let _waiting = self.waiters.try_acquire().map_err(|_| unavailable("too many requests are waiting for them"))?;
        let begun = self.fetches_begun.load(Ordering::SeqCst);
        self.fetch_wanted.notify_one();
        let mut states = self.state.subscribe();
        let has_ended = timeout(WAIT_MAX, states.wait_for(|state| state.fetches_ended > begun)).await.is_ok();
        let failure = self.state.borrow().failure.clone();
        match &failure {
            Some(why) => Err(unavailable(why)),
            None if has_ended => Ok(()),
            None => Err(unavailable("it has not responded yet")),
        }
    }

    fn keys(&self) -> Arc<KeySet> {
        self.state.borrow().keys.clone()
    }

    /// The claims of a token that this issuer has signed.
    pub(super) async fn verify(&self, token: &Token<'_>) -> Result<Claims, TokenRefusal> {
        match self.keys().verify(token) {
            // The issuer may have a new key, even under an old id.
            Err(TokenRefusal::UnknownKey(_) | TokenRefusal::Signature) => {}
            outcome => return outcome,
        }
        let refreshed = self.refresh().await;
        match (self.keys().verify(token), refreshed) {
            (Err(TokenRefusal::UnknownKey(_)), Err(unavailable)) => Err(unavailable),
            (outcome, _) => outcome,
        }
    }

    /// The last discovery document.
    pub(super) async fn discovery(&self) -> Result<Arc<Discovery>, TokenRefusal> {
        let cached = || self.state.borrow().discovery.clone();
        if cached().is_none() {
            self.refresh().await?;
        }
        cached().ok_or_else(|| TokenRefusal::SignOn("the issuer has no discovery document".to_owned()))
    }
}
