//! How commands print access keys and roles. Pure.

use std::collections::BTreeSet;

use serde_json::{Value, json};
use thalweg_client::{AccessKeyDescription, UnixMillis};

use crate::human;

pub(crate) fn object(key: &AccessKeyDescription, now: UnixMillis) -> Value {
    let mut object = json!({
        "id": key.id,
        "created": human::instant(key.created),
        "description": key.description,
        "allowed": key.allowed,
        "streams": key.streams,
        "groups": key.groups,
        "expires": key.expires_at.map(human::instant),
        "expired": key.expires_at.is_some_and(|at| at <= now),
        "last_used": key.last_used_at.map(human::instant),
        "created_by_apply": key.created_by_apply,
    });
    if let Some(trust) = &key.trust {
        object["name"] = json!(key.id);
        object["issuer"] = json!(trust.issuer);
        object["audience"] = json!(trust.audience);
        object["subjects"] = json!(trust.subjects);
        object["claims"] = json!(trust.claims);
    }
    object
}

pub(crate) fn listed(names: &BTreeSet<String>) -> String {
    names.iter().map(String::as_str).collect::<Vec<_>>().join(", ")
}

/// What a key may do.
pub(crate) fn permissions(key: &AccessKeyDescription) -> String {
    let mut text = match &key.allowed {
        None => "everything".to_owned(),
        Some(allowed) if allowed.is_empty() => "by policy".to_owned(),
        Some(allowed) => format!("by policy, {}", listed(allowed)),
    };
    text.extend(key.streams.as_ref().map(|streams| format!(" on {}", listed(streams))));
    text.extend(key.groups.as_ref().map(|groups| format!(" in groups {}", listed(groups))));
    text
}

pub(crate) fn expiry(key: &AccessKeyDescription, now: UnixMillis) -> String {
    match key.expires_at {
        None => "never".to_owned(),
        Some(at) if at <= now => format!("{} (expired)", human::instant(at)),
        Some(at) => human::instant(at),
    }
}

/// Earlier versions recorded no use, so the cell does not claim that there was none.
pub(crate) fn last_use(key: &AccessKeyDescription) -> String {
    key.last_used_at.map_or_else(|| "-".to_owned(), human::instant)
}

pub(crate) fn facts(key: &AccessKeyDescription, now: UnixMillis) -> Vec<(&'static str, String)> {
    vec![("permissions", permissions(key)), ("expires", expiry(key, now))]
}
