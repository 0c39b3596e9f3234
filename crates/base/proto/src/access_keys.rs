//! Conversions between messages and the access keys and roles of the catalog.
//!
//! Holds: the description of a key never contains its secret.

use std::collections::BTreeSet;

use thalweg_catalog::{AccessKey, Catalog, Edit, KeyPatch, Secret, TrustRule};
use thalweg_types::UnixMillis;

use crate::credentials::secret_fingerprint;
use crate::{v1, wire};

/// The description of a key of this catalog.
pub fn to_key(key: &AccessKey, catalog: &Catalog) -> v1::AccessKey {
    v1::AccessKey {
        id: key.id.clone(),
        description: key.description.clone(),
        created_ms: key.created_at.0,
        restricted: key.allowed.is_some(),
        allowed_actions: key.allowed.iter().flatten().cloned().collect(),
        streams: key.streams.iter().flatten().cloned().collect(),
        groups: key.groups.iter().flatten().cloned().collect(),
        expires_ms: key.expires_at.map(|at| at.0),
        trust: key.trust.clone().map(to_trust),
        created_by_apply: key.created_by_apply,
        last_used_ms: key.last_used_at.map(|at| at.0),
        version: key.version(),
        from_file: catalog.is_key_from_file(&key.id),
        secret_fingerprint: match key.trust {
            Some(_) => String::new(),
            None => secret_fingerprint(&key.id, key.secret.reveal()),
        },
    }
}

/// The message for a trust rule.
pub fn to_trust(TrustRule { issuer, audience, subjects, claims }: TrustRule) -> v1::TrustRule {
    let claims = claims.into_iter().map(|(name, patterns)| (name, to_list(patterns))).collect();
    v1::TrustRule { issuer, audience, subjects: Vec::from_iter(subjects), claims }
}

/// The trust rule of a message.
pub fn trust(v1::TrustRule { issuer, audience, subjects, claims }: v1::TrustRule) -> TrustRule {
    let claims = claims.into_iter().map(|(name, list)| (name, BTreeSet::from_iter(list.patterns))).collect();
    TrustRule { issuer, audience, subjects: BTreeSet::from_iter(subjects), claims }
}

/// The request that applies a patch to a key.
pub fn to_update(id: &str, patch: KeyPatch) -> v1::UpdateAccessKeyRequest {
    let KeyPatch { description, secret, allowed, streams, groups, expires_at, trust } = patch;
    let allowed = new_value(allowed);
    v1::UpdateAccessKeyRequest {
        id: id.to_owned(),
        description,
        secret: secret.map(|secret| secret.reveal().to_owned()),
        generate_secret: false,
        expected_version: None,
        restricted: allowed.as_ref().map(Option::is_some),
        allowed_actions: Vec::from_iter(allowed.flatten().unwrap_or_default()),
        streams: new_value(streams).map(|patterns| to_list(patterns.unwrap_or_default())),
        groups: new_value(groups).map(|patterns| to_list(patterns.unwrap_or_default())),
        expires_ms: new_value(expires_at).map(|at| at.map_or(0, |at| at.0.max(1))),
        trust: trust.map(to_trust),
    }
}

/// The patch of a request.
pub fn patch(request: v1::UpdateAccessKeyRequest) -> KeyPatch {
    let restricted = request.restricted.or((!request.allowed_actions.is_empty()).then_some(true));
    KeyPatch {
        description: request.description,
        secret: request.secret.map(Secret::new),
        allowed: edit(restricted.map(|restricted| wire::allowed_actions(restricted, request.allowed_actions))),
        streams: edit(request.streams.map(|list| wire::allowed_streams(list.patterns))),
        groups: edit(request.groups.map(|list| wire::allowed_streams(list.patterns))),
        expires_at: edit(request.expires_ms.map(|ms| (ms > 0).then_some(UnixMillis(ms)))),
        trust: request.trust.map(trust),
    }
}

fn to_list(patterns: BTreeSet<String>) -> v1::PatternList {
    v1::PatternList { patterns: Vec::from_iter(patterns) }
}

fn new_value<T>(edit: Edit<T>) -> Option<Option<T>> {
    match edit {
        Edit::Keep => None,
        Edit::Clear => Some(None),
        Edit::Set(value) => Some(Some(value)),
    }
}

fn edit<T>(new_value: Option<Option<T>>) -> Edit<T> {
    new_value.map_or(Edit::Keep, |value| value.map_or(Edit::Clear, Edit::Set))
}

#[cfg(test)]
mod tests {
    use proptest::collection::btree_set;
    use proptest::option;
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn a_patch_arrives_as_it_was_sent(
            allowed in option::of(option::of(btree_set("[a-c]", 0..3))),
            streams in option::of(option::of(btree_set("[a-c]", 1..3))),
            groups in option::of(option::of(btree_set("[a-c]", 1..3))),
            expires_at in option::of(option::of((1..9u64).prop_map(UnixMillis))),
        ) {
            let sent = KeyPatch {
                allowed: edit(allowed),
                streams: edit(streams),
                groups: edit(groups),
                expires_at: edit(expires_at),
                ..KeyPatch::default()
            };
            prop_assert_eq!(patch(to_update("key", sent.clone())), sent);
        }
    }
}
