//! What a client has proved at its login, and whether that is still valid. It reads no clock.

use thalweg_access::{Caller, expired, secrets_of};
use thalweg_catalog::Catalog;
use thalweg_types::UnixMillis;

use crate::first_bits;

pub(crate) struct Credential {
    pub(crate) caller: Caller,
    /// A hash of the secret.
    secret: u128,
    /// When the session of a role ends. The expiry of an access key can change, so it is looked up.
    pub(super) session_ends: Option<UnixMillis>,
}

impl Credential {
    pub(super) fn new(caller: Caller, secret: &str, expiry: Option<UnixMillis>) -> Credential {
        let session_ends = expiry.filter(|_| caller.session.is_some());
        Credential { caller, secret: first_bits(secret.as_bytes()), session_ends }
    }

    /// Fails if the key was deleted, has expired, or has another secret.
    pub(crate) fn check(&self, catalog: &Catalog, now: UnixMillis) -> Result<(), String> {
        let signer = self.caller.signer();
        if secrets_of(catalog, signer, now).iter().any(|known| first_bits(known.as_bytes()) == self.secret) {
            return Ok(());
        }
        Err(match expired(catalog, signer, now) {
            Some(expired) => expired.to_string(),
            None => format!("access key `{}` was deleted or replaced", self.caller.key),
        })
    }

    /// Like [`Credential::check`], but accepts an expired session while its role is valid. Clients renew a session only
    /// when they have a request to send.
    pub(crate) fn check_renewable(&self, catalog: &Catalog, now: UnixMillis) -> Result<(), String> {
        let is_renewable = self.session_ends.is_some_and(|end| end <= now)
            && catalog.role(&self.caller.key).is_some_and(|role| !role.is_expired(now));
        if is_renewable { Ok(()) } else { self.check(catalog, now) }
    }
}
