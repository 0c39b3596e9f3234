//! Tells a call that waits or streams when its caller has lost the right to it.
//!
//! Holds: a front asks for this before it polls the work of the call. So it hands out nothing after this node's catalog
//! shows that the key is deleted. A change that leaves the key its secret and the rights for a call does not end it.

use std::fmt;
use std::time::Duration;

use thalweg_catalog::{Catalog, Secret};
use thalweg_proto::credentials::is_derived;
use thalweg_types::UnixMillis;

use crate::{Access, Caller, NotAuthorized, expired, expiry_of, key_of_signer};

/// The longest wait for an expiry before the wall clock, which may jump, is read again.
const CLOCK_CHECK: Duration = Duration::from_secs(10);

/// Why an open call ends.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Revoked {
    /// The access key with this id was deleted.
    KeyDeleted(String),
    /// The access key or the role has expired.
    KeyExpired {
        /// Its id.
        key: String,
        /// Whether it is a role.
        is_role: bool,
        /// When it expired.
        at: UnixMillis,
    },
    /// The session has expired, but its role can issue another.
    SessionExpired {
        /// The name of the role.
        role: String,
        /// When the session expired.
        at: UnixMillis,
    },
    /// The key with this id has lost a secret with which the call may have been signed.
    SecretReplaced(String),
    /// The call would be refused now.
    Refused(NotAuthorized),
}

impl Revoked {
    /// Whether the caller may already have newer credentials, with which it should repeat the call.
    pub fn is_retriable(&self) -> bool {
        matches!(self, Revoked::SessionExpired { .. } | Revoked::SecretReplaced(_))
    }
}

impl fmt::Display for Revoked {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let time = |at: &UnixMillis| jiff::Timestamp::from_second(at.secs() as i64).unwrap_or(jiff::Timestamp::MAX);
        match self {
            Revoked::KeyDeleted(key) => write!(f, "the access key `{key}` was deleted: use another one"),
            Revoked::KeyExpired { key, is_role, at } => {
                let (noun, command) = if *is_role { ("role", "role") } else { ("access key", "access-key") };
                write!(
                    f,
                    "the {noun} `{key}` expired at {}: use another one, or have an administrator extend it with \
                     `thalweg {command} update {key} --expires TIME`",
                    time(at)
                )
            }
            Revoked::SessionExpired { role, at } => {
                write!(f, "the session of role `{role}` expired at {}: exchange a token for a new session", time(at))
            }
            Revoked::SecretReplaced(key) => {
                write!(f, "the secret of `{key}` was replaced: connect again with current credentials")
            }
            Revoked::Refused(why) => why.fmt(f),
        }
    }
}

/// The credentials of a caller as they were when its call or its connection began.
#[derive(Clone, Debug)]
pub struct Validity {
    signer: String,
    /// Distinguishes the key from a later one with the same id.
    created_at: Option<UnixMillis>,
    secrets: Vec<Secret>,
}

impl Validity {
    fn of(catalog: &Catalog, caller: &Caller) -> Validity {
        let key = catalog.access_key(&caller.key);
        Validity {
            signer: caller.signer().to_owned(),
            created_at: key.map(|key| key.created_at),
            secrets: key.into_iter().flat_map(|key| catalog.key_secrets(key)).cloned().collect(),
        }
    }

    /// Checks that the credentials are still valid.
    pub fn check(&self, catalog: &Catalog, now: UnixMillis) -> Result<(), Revoked> {
        let id = key_of_signer(&self.signer);
        if is_derived(id) {
            return Ok(());
        }
        let key = catalog.access_key(id).filter(|key| Some(key.created_at) == self.created_at);
        let key = key.ok_or_else(|| Revoked::KeyDeleted(id.to_owned()))?;
        expired(catalog, &self.signer, now).map_or(Ok(()), Err)?;
        match self.secrets.iter().all(|secret| catalog.key_secrets(key).any(|valid| valid == secret)) {
            true => Ok(()),
            false => Err(Revoked::SecretReplaced(id.to_owned())),
        }
    }
}

impl Access {
    /// Remembers the credentials of a caller that has just been verified.
    pub fn validity(&self, caller: &Caller) -> Validity {
        Validity::of(&self.catalog.borrow(), caller)
    }

    /// Checks by this node's catalog and clock that credentials are still valid.
    pub fn check_validity(&self, validity: &Validity) -> Result<(), Revoked> {
        validity.check(&self.catalog.borrow(), self.clock.now())
    }

    /// Resolves when the caller's credentials are no longer valid, or when `check` fails. That is asked after each change
    /// of the catalog.
    pub fn revoked<C>(&self, caller: &Caller, check: C) -> impl Future<Output = Revoked> + use<C>
    where
        C: Fn() -> Result<(), NotAuthorized>,
    {
        let mut catalog = self.catalog.clone();
        let clock = self.clock.clone();
        let validity = Validity::of(&catalog.borrow_and_update(), caller);
        async move {
            let mut checked = Ok(());
            loop {
                // The credentials come first, because the check also fails for a key that is deleted.
                let now = clock.now();
                let valid = validity.check(&catalog.borrow(), now);
                if let Err(revoked) = valid.and(checked.map_err(Revoked::Refused)) {
                    return revoked;
                }
                let expiry = expiry_of(&catalog.borrow(), &validity.signer);
                let left = expiry.map(|at| Duration::from_millis(at.0.saturating_sub(now.0)).min(CLOCK_CHECK));
                let changed = match left {
                    Some(left) => tokio::time::timeout(left, catalog.changed()).await.unwrap_or(Ok(())),
                    None => catalog.changed().await,
                };
                if changed.is_err() {
                    // The node stops, which ends the call.
                    return std::future::pending().await;
                }
                checked = check();
            }
        }
    }
}
