//! The secrets of all signers: the keys of the catalog, the sessions of its roles, and the keys that are derived from
//! the cluster's secret.
//!
//! Holds: every front verifies signatures with [`secrets_of`], so none accepts an expired key or a bare role.

use std::borrow::Cow;

use thalweg_catalog::Catalog;
use thalweg_proto::credentials::derived_secret;
use thalweg_types::UnixMillis;

use crate::session::{self, SessionId};
use crate::{Revoked, key_of_signer};

/// The secrets with which a signer may sign, the one for new signatures first. Empty if the cluster has no such key,
/// or if it has [`expired`]. A key has several secrets while the cluster's secret or `access_key_file` is rotated.
pub fn secrets_of<'c>(catalog: &'c Catalog, signer: &str, now: UnixMillis) -> Vec<Cow<'c, str>> {
    let Some(key) = catalog.access_key(key_of_signer(signer)) else {
        let of_cluster = catalog.cluster().into_iter().flat_map(|cluster| cluster.secrets(now));
        return of_cluster.filter_map(|secret| derived_secret(secret, signer)).map(Cow::Owned).collect();
    };
    match (SessionId::parse(signer), &key.trust) {
        _ if key.is_expired(now) => Vec::new(),
        (None, None) => catalog.key_secrets(key).map(|secret| Cow::Borrowed(secret.reveal())).collect(),
        (Some(id), Some(_)) if now < id.expires_at => vec![Cow::Owned(session::secret(key, signer))],
        _ => Vec::new(),
    }
}

/// When a signer expires, if it does.
pub fn expiry_of(catalog: &Catalog, signer: &str) -> Option<UnixMillis> {
    let of_key = catalog.access_key(key_of_signer(signer))?.expires_at;
    of_key.into_iter().chain(SessionId::parse(signer).map(|session| session.expires_at)).min()
}

/// The error for a signer that has expired; `None` if it is valid or unknown.
pub fn expired(catalog: &Catalog, signer: &str, now: UnixMillis) -> Option<Revoked> {
    let key = catalog.access_key(key_of_signer(signer))?;
    if let Some(at) = key.expires_at.filter(|_| key.is_expired(now)) {
        return Some(Revoked::KeyExpired { key: key.id.clone(), is_role: key.trust.is_some(), at });
    }
    let at = SessionId::parse(signer).filter(|_| key.trust.is_some())?.expires_at;
    (at <= now).then(|| Revoked::SessionExpired { role: key.id.clone(), at })
}

#[cfg(test)]
mod keys_test;
