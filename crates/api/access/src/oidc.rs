//! Exchanges the tokens of OpenID Connect issuers for sessions of roles.
//!
//! ```text
//!   token ──► its issuer is configured ──► signature ──► times ──► a role trusts it ──► session
//!             issuer                       key_set       token     trust
//! ```
//! [`sign_on`] obtains such a token for a browser. Holds: no address is taken from a token, no token is logged, and
//! nothing about roles is revealed before the signature is verified.

mod crypto;
mod issuer;
mod key_set;
#[cfg(test)]
mod oidc_test;
mod refusal;
mod sign_on;
mod token;
mod trust;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use thalweg_types::UnixMillis;

use crate::{Access, AuditedCall, Peer, issue_session};
pub use issuer::{Fetching, Issuer, IssuerClient, IssuerSettings, Location, is_protected_url};
pub use refusal::TokenRefusal;
pub use sign_on::{SignOn, SignOnAttempt, SignOnSettings};
pub use token::issuer_of;
use token::{Claims, Token};

/// The issuers whose tokens a node verifies.
#[derive(Default)]
pub struct Oidc {
    issuers: Vec<Arc<Issuer>>,
    session_duration: Duration,
    sign_on: Option<SignOn>,
    accepted: AtomicU64,
    refused: AtomicU64,
    unavailable: AtomicU64,
}

/// A request to exchange a token.
#[derive(Clone, Copy)]
pub struct AssumeRole<'a> {
    /// A JSON Web Token.
    pub token: &'a str,
    /// The role; `None` for the only one that trusts the token.
    pub role: Option<&'a str>,
    /// The other end of the connection.
    pub peer: Option<Peer>,
    /// The operation, for the audit log.
    pub action: &'a str,
    /// Asks for a session that is shorter than the node's setting.
    pub duration: Option<Duration>,
}

/// A session, and the identity to which it was issued.
#[derive(Clone)]
pub struct AssumedRole {
    /// The name of the role.
    pub role: String,
    /// The token's claim `iss`.
    pub issuer: String,
    /// The token's claim `sub`.
    pub subject: String,
    /// The audience that the role requires.
    pub audience: String,
    /// The id with which the session signs.
    pub key: String,
    /// The secret with which the session signs.
    pub secret: String,
    /// When the session ends.
    pub expires: UnixMillis,
}

impl Oidc {
    /// The caller must run [`Issuer::follow`] for each issuer, including that of `sign_on`.
    pub fn new(issuers: Vec<Arc<Issuer>>, sign_on: Option<SignOn>, session_duration: Duration) -> Oidc {
        Oidc { issuers, session_duration, sign_on, ..Oidc::default() }
    }

    /// All issuers.
    pub fn issuers(&self) -> &[Arc<Issuer>] {
        &self.issuers
    }

    /// Single sign-on, if it is configured.
    pub fn sign_on(&self) -> Option<&SignOn> {
        self.sign_on.as_ref()
    }

    /// The number of exchanges so far, by outcome.
    pub fn exchanges(&self) -> [(&'static str, u64); 3] {
        [("accepted", &self.accepted), ("refused", &self.refused), ("unavailable", &self.unavailable)]
            .map(|(outcome, count)| (outcome, count.load(Ordering::Relaxed)))
    }

    /// The issuer and the claims of an authentic token that is valid at `now`.
    async fn verify(&self, text: &str, now: UnixMillis) -> Result<(&Issuer, Claims), TokenRefusal> {
        let token = Token::parse(text)?;
        let named = token.issuer()?;
        let issuer = self.issuers.iter().find(|issuer| issuer.url() == named);
        let issuer = issuer.ok_or_else(|| TokenRefusal::UnknownIssuer(refusal::shown(named)))?;
        let claims = issuer.verify(&token).await?;
        claims.check_times(now)?;
        Ok((issuer.as_ref(), claims))
    }
}

impl Access {
    /// The issuers that this node trusts.
    pub fn oidc(&self) -> &Oidc {
        &self.oidc
    }

    /// Exchanges a token for a session. Writes the outcome to the audit log, and delays repeated refusals.
    pub async fn assume_role(&self, request: AssumeRole<'_>) -> Result<AssumedRole, TokenRefusal> {
        let outcome = async {
            if !request.peer.is_some_and(|peer| peer.secure || peer.ip.to_canonical().is_loopback()) {
                return Err(TokenRefusal::Unencrypted);
            }
            let (issuer, claims) = self.oidc.verify(request.token, self.clock.now()).await?;
            self.session_for(issuer, &claims, request.role, request.duration)
        };
        let outcome = outcome.await;
        self.record_exchange(request.action, request.peer, request.role, &outcome).await;
        outcome
    }

    fn session_for(
        &self,
        issuer: &Issuer,
        claims: &Claims,
        role: Option<&str>,
        duration: Option<Duration>,
    ) -> Result<AssumedRole, TokenRefusal> {
        let catalog = self.catalog();
        if catalog.cluster().is_none() {
            return Err(TokenRefusal::Unavailable("this node has not loaded its cluster's roles yet".to_owned()));
        }
        let now = self.clock.now();
        let subject = claims.required_text("sub")?;
        let (role, rule) = trust::choose(catalog.roles().map(Arc::as_ref), role, issuer.settings(), claims, now)?;
        let duration = duration.unwrap_or(Duration::MAX).min(self.oidc.session_duration);
        let session = issue_session(role, subject, UnixMillis(now.0 + duration.as_millis() as u64));
        Ok(AssumedRole {
            role: role.id.clone(),
            issuer: issuer.url().to_owned(),
            subject: subject.to_owned(),
            audience: rule.audience.clone(),
            secret: session.secret.reveal().to_owned(),
            key: session.id,
            expires: session.expires_at,
        })
    }

    async fn record_exchange(
        &self,
        action: &str,
        peer: Option<Peer>,
        role: Option<&str>,
        outcome: &Result<AssumedRole, TokenRefusal>,
    ) {
        let key = outcome.as_ref().ok().map(|session| session.key.as_str());
        let call = AuditedCall { key, peer, action, stream: None };
        match outcome {
            Ok(session) => {
                self.oidc.accepted.fetch_add(1, Ordering::Relaxed);
                self.note_use(&session.key);
                self.audit_about(&call, Some(&format!("subject {}", session.subject)), Ok(()));
            }
            Err(refusal) => {
                let about = role.map(|role| format!("role {}", refusal::shown(role)));
                self.audit_about(&call, about.as_deref(), Err(&refusal.to_string()));
                if refusal.is_retriable() {
                    self.oidc.unavailable.fetch_add(1, Ordering::Relaxed);
                } else {
                    self.oidc.refused.fetch_add(1, Ordering::Relaxed);
                    self.after_failed_signature(peer, role.unwrap_or_default()).await;
                }
            }
        }
    }
}
