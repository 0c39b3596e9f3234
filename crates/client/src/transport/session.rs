//! The session of a client that has a token file instead of an access key.
//!
//! ```text
//!   first call ──► exchange ──► half of the lifetime: renewal in the background, retried ──► nine tenths: calls exchange
//! ```
//! Holds: the file is read again for every exchange. A failed renewal fails no call while the session lasts. A call whose
//! exchange fails was not sent.

use std::future::poll_fn;
use std::path::PathBuf;
use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::Mutex;
use thalweg_catalog::Secret;
use thalweg_input::text;
use thalweg_proto::credentials::TOKEN_HEADER;
use thalweg_proto::errors::{Reason, WireError};
use thalweg_proto::v1::AssumeRoleRequest;
use thalweg_proto::v1::session_service_client::SessionServiceClient;
use thalweg_types::trim_invisible;
use tokio::time::{Instant, sleep, sleep_until, timeout};
use tonic::body::Body;
use tonic::codegen::{Service, http};
use tonic::{Code, Status};

use crate::Credentials;
use crate::transport::link::Link;

/// Other calls wait for an exchange, so a silent node must not hold it for long.
const EXCHANGE_TIMEOUT: Duration = Duration::from_secs(5);
const RENEWAL_PAUSE_MAX: Duration = Duration::from_secs(30);
/// Bounds on the lifetime that a node reports.
const LIFETIME_MIN: Duration = Duration::from_millis(500);
const LIFETIME_MAX: Duration = Duration::from_secs(24 * 60 * 60);

/// Obtains and renews the sessions of one token file.
pub(crate) struct Sessions {
    pub(super) token_file: PathBuf,
    pub(super) role: Option<String>,
    current: Mutex<Option<Arc<Session>>>,
    /// Lets concurrent calls share one exchange.
    exchanging: tokio::sync::Mutex<()>,
}

struct Session {
    id: String,
    secret: Secret,
    requested: Instant,
    lifetime: Duration,
    /// Leads to the node that answered last, which is asked for the renewal.
    link: Mutex<Link>,
}

impl Session {
    /// The last tenth of the lifetime is left for calls that are in flight.
    fn is_usable(&self) -> bool {
        self.requested.elapsed() < self.lifetime * 9 / 10
    }
}

impl Sessions {
    pub(super) fn new(token_file: PathBuf, role: Option<String>) -> Arc<Sessions> {
        Arc::new(Sessions { token_file, role, current: Mutex::default(), exchanging: tokio::sync::Mutex::default() })
    }

    /// The id and the secret of the latest session.
    pub(super) fn key(&self) -> Option<(String, Secret)> {
        self.current.lock().as_ref().map(|session| (session.id.clone(), session.secret.clone()))
    }

    fn usable(&self) -> Option<Arc<Session>> {
        self.current.lock().clone().filter(|session| session.is_usable())
    }

    async fn obtain(self: &Arc<Self>, link: &Link) -> Result<Arc<Session>, WireError> {
        let _exchanging = self.exchanging.lock().await;
        match self.usable() {
            Some(session) => Ok(session),
            None => Ok(self.adopt(self.exchange(link.clone()).await?)),
        }
    }

    fn adopt(self: &Arc<Self>, session: Session) -> Arc<Session> {
        let due = session.requested + session.lifetime / 2;
        let session = Arc::new(session);
        *self.current.lock() = Some(session.clone());
        tokio::spawn(renew(Arc::downgrade(self), Arc::downgrade(&session), due));
        session
    }

    async fn exchange(&self, link: Link) -> Result<Session, WireError> {
        let token = self.read_token().await.map_err(|why| {
            let text = format!("cannot read the token file {}: {why}", self.token_file.display());
            WireError::new(Reason::Unauthenticated, text)
        })?;
        let request = AssumeRoleRequest { role: self.role.clone().unwrap_or_default(), token };
        let unavailable = |why: &str| WireError::new(Reason::Unavailable, format!("cannot exchange the token: {why}"));
        let requested = Instant::now();
        let mut stub = SessionServiceClient::new(link.clone());
        let answer = timeout(EXCHANGE_TIMEOUT, stub.assume_role(request)).await;
        match answer.map_err(|_| unavailable("the node did not respond in time"))? {
            Ok(answer) => {
                let answer = answer.into_inner();
                let lifetime = Duration::from_millis(answer.lifetime_ms).clamp(LIFETIME_MIN, LIFETIME_MAX);
                let secret = Secret::new(answer.secret);
                Ok(Session { id: answer.access_key_id, secret, requested, lifetime, link: Mutex::new(link) })
            }
            Err(status) => {
                let error = WireError::from_status(&status);
                Err(if error.perhaps_applied() { unavailable(&error.message) } else { error })
            }
        }
    }

    async fn read_token(&self) -> Result<String, String> {
        let bytes = tokio::fs::read(&self.token_file).await.map_err(|error| error.to_string())?;
        let text = text::decode(&bytes).map_err(|error| error.to_string())?;
        match trim_invisible(&text) {
            "" => Err("the file is empty".to_owned()),
            token => Ok(token.to_owned()),
        }
    }
}

/// Replaces a session from `due` on. Stops when the client is dropped, or the session is replaced or no longer usable.
async fn renew(sessions: Weak<Sessions>, session: Weak<Session>, due: Instant) {
    sleep_until(due).await;
    while let Some(sessions) = sessions.upgrade()
        && let Some(session) = sessions.usable().filter(|current| Arc::downgrade(current).ptr_eq(&session))
    {
        let link = session.link.lock().clone();
        match sessions.exchange(link).await {
            Ok(renewed) => {
                sessions.adopt(renewed);
                return;
            }
            Err(error) => tracing::warn!(%error, "cannot renew the session; trying again"),
        }
        sleep((session.lifetime / 20).min(RENEWAL_PAUSE_MAX)).await;
    }
}

/// A link whose calls are signed with a session.
#[derive(Clone)]
pub(crate) struct SessionLink {
    pub(super) link: Link,
    pub(super) sessions: Arc<Sessions>,
    pub(super) credentials: Credentials,
}

impl SessionLink {
    pub(super) async fn send(self, mut request: http::Request<Body>) -> Result<http::Response<Body>, Status> {
        let SessionLink { mut link, sessions, credentials } = self;
        let (session, is_new) = match sessions.usable() {
            Some(session) => (session, false),
            None => (sessions.obtain(&link).await?, true),
        };
        let token = credentials.token_of(&session.id, &session.secret, request.uri().path());
        let token = token.parse().map_err(|_| Status::unauthenticated("the session's id is not valid ASCII"))?;
        request.headers_mut().insert(TOKEN_HEADER, token);
        poll_fn(|context| link.poll_ready(context)).await?;
        let response = link.call(request).await?;
        *session.link.lock() = link;
        let status = Status::from_header_map(response.headers());
        if let Some(refusal) = status.filter(|status| status.code() == Code::Unauthenticated) {
            sessions.current.lock().take_if(|current| Arc::ptr_eq(current, &session));
            // The role's sessions were ended, or this machine was suspended. The next attempt exchanges the token again.
            if !is_new {
                return Err(WireError::new(Reason::Unavailable, refusal.message()).into());
            }
        }
        Ok(response)
    }
}
