//! Logging in, and the cookie that remembers it. Pure.
//!
//! A cookie is a call token that is signed with the cluster's secret and that of the access key together. Holds: every
//! node accepts it and none stores it. It ends after [`SESSION_MS`], with a logout, when its key is deleted or expires, and
//! when the cluster's secret is replaced.

use http::HeaderMap;
use http::header::COOKIE;
use thalweg_access::{key_of_signer, secrets_of};
use thalweg_catalog::{Catalog, KeyChange};
use thalweg_proto::credentials::{CONSOLE_LOGIN, CallToken, NODE_KEY, TOKEN_SKEW_MS, token};
use thalweg_types::UnixMillis;

use crate::query::Query;

const SESSION_MS: u64 = 12 * 60 * 60 * 1_000;
/// How long a code of `thalweg console` is valid.
const CODE_MS: u64 = 60 * 1_000;
/// Takes the place of the method in the token of a cookie.
const SESSION: &str = "console session";

/// Why a login fails. It does not say whether the key exists.
pub(crate) const WRONG_KEY: &str = "The access key id or the secret is wrong.";
const OLD_CODE: &str = "A login link works only once and expires after a minute. Run `thalweg console` again; if \
                        that does not help, compare the clocks of your machine and the node.";

/// Cookies are not kept apart by port, so two clusters on one machine need two names.
fn cookie_name(catalog: &Catalog) -> String {
    let id = catalog.cluster().map_or("", |cluster| &cluster.id);
    format!("thalweg_{}", id.chars().filter(char::is_ascii_alphanumeric).take(8).collect::<String>())
}

/// The secret for the sessions of a key, if that exists.
fn session_secret(catalog: &Catalog, key: &str, now: UnixMillis) -> Option<String> {
    let newest = |key| secrets_of(catalog, key, now).into_iter().next();
    Some(format!("{} {}", newest(NODE_KEY)?, newest(key).filter(|_| key != NODE_KEY)?))
}

fn is_within(token: &CallToken<'_>, life_ms: u64, now: UnixMillis) -> bool {
    now.0.saturating_sub(token.at.0) <= life_ms && token.at.0.saturating_sub(now.0) <= TOKEN_SKEW_MS
}

/// A code as `thalweg console` makes it, so that typed secrets are compared in the same way.
pub(crate) fn code_of(key: &str, secret: &str, now: UnixMillis) -> String {
    token(key, secret, CONSOLE_LOGIN, now, "typed")
}

/// The access key that made a code. `is_first_use` remembers valid codes.
pub(crate) fn key_of_code(
    catalog: &Catalog,
    code: &str,
    now: UnixMillis,
    is_first_use: impl FnOnce(&str) -> bool,
) -> Result<String, &'static str> {
    let code = CallToken::parse(code).filter(|code| code.key != NODE_KEY).ok_or(WRONG_KEY)?;
    if thalweg_access::expired(catalog, code.key, now).is_some() {
        return Err("This access key has expired. Use another one, or ask an administrator to extend it.");
    }
    // A cookie derives from the newest secret, so one that an older secret had obtained would outlast that secret.
    let secret = secrets_of(catalog, code.key, now).into_iter().next();
    if !secret.is_some_and(|secret| code.is_signed_for(&secret, CONSOLE_LOGIN)) {
        return Err(WRONG_KEY);
    }
    (is_within(&code, CODE_MS, now) && is_first_use(code.claim)).then(|| code.key.to_owned()).ok_or(OLD_CODE)
}

/// The `Set-Cookie` header that begins a session of `key`, or without one ends it. Without `Path`, browsers send the
/// cookie to the console's folder only, whatever prefix it has.
pub(crate) fn set_cookie(catalog: &Catalog, key: Option<&str>, has_tls: bool, now: UnixMillis) -> String {
    let signed = key.and_then(|key| Some(token(key, &session_secret(catalog, key, now)?, SESSION, now, "-")));
    let life_s = if signed.is_some() { SESSION_MS / 1_000 } else { 0 };
    cookie(&cookie_name(catalog), &signed.unwrap_or_default(), life_s, has_tls)
}

/// The `Set-Cookie` header for a cookie that scripts cannot read.
pub(crate) fn cookie(name: &str, value: &str, life_s: u64, has_tls: bool) -> String {
    let value: String = form_urlencoded::byte_serialize(value.as_bytes()).collect();
    let secure = if has_tls { "; Secure" } else { "" };
    format!("{name}={value}; Max-Age={life_s}; HttpOnly; SameSite=Lax{secure}")
}

/// The values of a request's cookies with this name.
pub(crate) fn cookie_values(headers: &HeaderMap, name: &str) -> impl Iterator<Item = String> {
    let lines = headers.get_all(COOKIE).into_iter().map(|line| line.as_bytes());
    let cookies = lines.flat_map(|line| line.split(|byte| *byte == b';'));
    cookies.filter_map(move |cookie| Query::parse(cookie.trim_ascii()).get(name).map(str::to_owned))
}

/// The access key of the request's session, if it has a valid one.
pub(crate) fn key_of_session(catalog: &Catalog, headers: &HeaderMap, now: UnixMillis) -> Option<String> {
    valid_session(catalog, headers, now).map(|(signer, _)| signer)
}

/// The change that ends the request's session, if it has a valid one.
pub(crate) fn logout(catalog: &Catalog, headers: &HeaderMap, now: UnixMillis) -> Option<KeyChange> {
    let (signer, expires_at) = valid_session(catalog, headers, now)?;
    Some(KeyChange::LogOut { id: key_of_signer(&signer).to_owned(), expires_at })
}

/// The signer and the expiry.
fn valid_session(catalog: &Catalog, headers: &HeaderMap, now: UnixMillis) -> Option<(String, UnixMillis)> {
    cookie_values(headers, &cookie_name(catalog)).find_map(|cookie| {
        let token = CallToken::parse(&cookie)?;
        let is_valid = token.is_signed_for(&session_secret(catalog, token.key, now)?, SESSION);
        let expires_at = UnixMillis(token.at.0.saturating_add(SESSION_MS));
        let is_open =
            is_within(&token, SESSION_MS, now) && !catalog.has_logged_out(key_of_signer(token.key), expires_at);
        (is_valid && is_open).then(|| (token.key.to_owned(), expires_at))
    })
}

#[cfg(test)]
mod tests {
    use thalweg_catalog::Command;
    use thalweg_proto::credentials::{OPERATOR_KEY, derived_secret};
    use thalweg_types::NodeId;

    use super::*;

    const NOW: UnixMillis = UnixMillis(1_000_000_000);

    fn cluster(secret: &str) -> Catalog {
        let (mut catalog, voters) = (Catalog::new(), vec![NodeId(1)]);
        catalog
            .apply(&Command::FormCluster { cluster_id: "c1".into(), token_secret: secret.into(), voters, now: NOW })
            .unwrap();
        catalog
    }

    fn cookies(set_cookie: &str) -> HeaderMap {
        let line = format!("other=1; {}", set_cookie.split(';').next().unwrap());
        HeaderMap::from_iter([(COOKIE, line.parse().unwrap())])
    }

    #[test]
    fn a_session_lasts_twelve_hours_and_only_with_the_secret_of_its_cluster() {
        let catalog = cluster("hush");
        let set = set_cookie(&catalog, Some(OPERATOR_KEY), true, NOW);
        assert!(set.ends_with("; HttpOnly; SameSite=Lax; Secure"), "{set}");
        let at = |catalog, later| key_of_session(catalog, &cookies(&set), UnixMillis(NOW.0 + later));
        assert_eq!(at(&catalog, SESSION_MS).as_deref(), Some(OPERATOR_KEY));
        assert_eq!((at(&catalog, SESSION_MS + 1), at(&cluster("other"), 0)), (None, None));
        let prolonged = set.replace(&NOW.0.to_string(), &(NOW.0 + 1).to_string());
        assert_eq!(key_of_session(&catalog, &cookies(&prolonged), NOW), None);
    }

    #[test]
    fn a_code_works_once_within_a_minute_and_never_for_the_key_of_the_nodes() {
        let catalog = cluster("hush");
        let code = |key| code_of(key, &derived_secret("hush", key).unwrap(), NOW);
        let log_in = |code: &str, later, is_first| key_of_code(&catalog, code, UnixMillis(NOW.0 + later), |_| is_first);
        assert_eq!(log_in(&code(OPERATOR_KEY), CODE_MS, true).as_deref(), Ok(OPERATOR_KEY));
        assert_eq!(log_in(&code(OPERATOR_KEY), CODE_MS + 1, true), Err(OLD_CODE));
        assert_eq!(log_in(&code(OPERATOR_KEY), 0, false), Err(OLD_CODE));
        for wrong in [code(NODE_KEY), code_of(OPERATOR_KEY, "guess", NOW), code_of("none", "", NOW), String::new()] {
            assert_eq!(log_in(&wrong, 0, true), Err(WRONG_KEY));
        }
    }

    #[test]
    fn a_logout_invalidates_copies_of_its_cookie_but_no_other_session() {
        let mut catalog = cluster("hush");
        let sessions = [NOW, NOW.minus_ms(1)].map(|at| cookies(&set_cookie(&catalog, Some(OPERATOR_KEY), true, at)));
        let change = Box::new(logout(&catalog, &sessions[0], NOW).unwrap());
        catalog.apply(&Command::ChangeKeys { change, now: NOW }).unwrap();
        assert_eq!(sessions.map(|headers| key_of_session(&catalog, &headers, NOW).is_some()), [false, true]);
    }
}
