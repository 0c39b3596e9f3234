//! The sessions of roles. They are derived, not stored, so every node can verify them. Pure.
//!
//! ```text
//!   id = ROLE@EXPIRY@SUBJECT-HASH      secret = HMAC(the role's secret, id)
//! ```
//! `EXPIRY` is in seconds since the epoch. The id that signs a request, of a key or of a session, is its *signer*.
//!
//! Holds: the secret covers the whole id, so a session can change neither its role nor its expiry. No stored key has
//! such an id, because `@` is not allowed there.

use std::time::Duration;

use thalweg_catalog::{AccessKey, Secret};
use thalweg_proto::credentials::derive_from;
use thalweg_types::UnixMillis;

/// How long a session lasts by default. The AWS SDKs renew credentials up to 15 minutes before they expire.
pub const SESSION_LIFETIME: Duration = Duration::from_secs(3_600);
/// The length of the subject's hash in an id.
const HASH_CHARS: usize = 12;

/// The temporary credentials of a role.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SessionCredentials {
    /// Takes the place of an access key's id.
    pub id: String,
    /// Takes the place of its secret.
    pub secret: Secret,
    /// From this time on, the credentials are refused.
    pub expires_at: UnixMillis,
}

/// Issues credentials for a subject that the role trusts. They expire no later than the role.
pub fn issue_session(role: &AccessKey, subject: &str, expires_at: UnixMillis) -> SessionCredentials {
    let seconds = role.expires_at.map_or(expires_at, |limit| limit.min(expires_at)).secs();
    let hash = derive_from(role.secret.reveal(), &format!("subject {subject}"));
    let id = format!("{}@{seconds}@{}", role.id, &hash[..HASH_CHARS]);
    SessionCredentials { secret: Secret::new(secret(role, &id)), id, expires_at: UnixMillis(seconds * 1_000) }
}

/// The access key or the role whose rights a signer has.
pub fn key_of_signer(signer: &str) -> &str {
    SessionId::parse(signer).map_or(signer, |session| session.role)
}

pub(crate) fn secret(role: &AccessKey, id: &str) -> String {
    derive_from(role.secret.reveal(), &format!("session {id}"))
}

/// What the id of a session claims.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SessionId<'a> {
    pub(crate) role: &'a str,
    pub(crate) expires_at: UnixMillis,
}

impl SessionId<'_> {
    pub(crate) fn parse(signer: &str) -> Option<SessionId<'_>> {
        let (role, rest) = signer.split_once('@')?;
        let (seconds, hash) = rest.split_once('@')?;
        let expires_at = UnixMillis(seconds.parse::<u64>().ok()?.checked_mul(1_000)?);
        (!role.is_empty() && hash.len() == HASH_CHARS).then_some(SessionId { role, expires_at })
    }
}
