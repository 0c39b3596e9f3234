//! Decides which role trusts a verified token. Pure.

use std::collections::BTreeSet;

use thalweg_catalog::{AccessKey, TrustRule};
use thalweg_types::UnixMillis;

use super::issuer::IssuerSettings;
use super::refusal::{TokenRefusal, shown};
use super::token::Claims;
use crate::policy::matches;

/// A failed check. The variants are in the order of the checks.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Mismatch<'r> {
    Issuer,
    Audience(&'r str),
    Subject,
    Claim(&'r str),
    UnverifiedEmail,
    RoleExpired,
}

/// The role `wanted`, or else the only one that trusts the token. A refusal describes the role that came closest.
pub(super) fn choose<'r>(
    roles: impl Iterator<Item = &'r AccessKey>,
    wanted: Option<&str>,
    issuer: &IssuerSettings,
    claims: &Claims,
    now: UnixMillis,
) -> Result<(&'r AccessKey, &'r TrustRule), TokenRefusal> {
    let mut trusting = Vec::new();
    let mut closest = None;
    for role in roles.filter(|role| wanted.is_none_or(|wanted| role.id == wanted)) {
        let Some(rule) = &role.trust else { continue };
        match mismatch(rule, issuer, claims).or(role.is_expired(now).then_some(Mismatch::RoleExpired)) {
            None => trusting.push((role, rule)),
            failed => closest = closest.max(failed),
        }
    }
    match (&trusting[..], closest, wanted) {
        ([only], ..) => Ok(*only),
        ([], None, Some(wanted)) => Err(TokenRefusal::Untrusted(format!(
            "this cluster has no role `{}`: `thalweg role ls` lists the roles",
            shown(wanted)
        ))),
        ([], ..) => Err(refusal(closest.unwrap_or(Mismatch::Issuer), wanted, claims)),
        (several, ..) => Err(TokenRefusal::SeveralRoles(several.iter().map(|(role, _)| role.id.clone()).collect())),
    }
}

fn mismatch<'r>(rule: &'r TrustRule, issuer: &IssuerSettings, claims: &Claims) -> Option<Mismatch<'r>> {
    let fits = |name: &str, patterns: &BTreeSet<String>| {
        claims.values(name).iter().any(|value| patterns.iter().any(|pattern| matches(pattern, value)))
    };
    let is_issuer = if rule.issuer == TrustRule::KUBERNETES { issuer.is_kubernetes } else { rule.issuer == issuer.url };
    if !is_issuer {
        return Some(Mismatch::Issuer);
    }
    if !claims.values("aud").contains(&rule.audience) {
        return Some(Mismatch::Audience(&rule.audience));
    }
    if !rule.subjects.is_empty() && !fits("sub", &rule.subjects) {
        return Some(Mismatch::Subject);
    }
    if let Some((name, _)) = rule.claims.iter().find(|(name, patterns)| !fits(name, patterns)) {
        return Some(Mismatch::Claim(name));
    }
    // Many issuers let users enter any address.
    let is_unverified = rule.claims.contains_key("email") && claims.values("email_verified") == ["false"];
    is_unverified.then_some(Mismatch::UnverifiedEmail)
}

fn refusal(mismatch: Mismatch<'_>, wanted: Option<&str>, claims: &Claims) -> TokenRefusal {
    const REMEDY: &str = "an administrator can check the trust rules with `thalweg role ls`";
    let value = |name: &str| match claims.values(name) {
        values if values.is_empty() => "missing".to_owned(),
        values => format!("`{}`", shown(&values.join("`, `"))),
    };
    let verdict = match wanted {
        Some(role) => format!("role `{role}` does not trust the token"),
        None => "no role trusts the token".to_owned(),
    };
    let why = match mismatch {
        Mismatch::Audience(expected) => {
            let found = value("aud");
            let text = format!("{verdict}: its audience (`aud`) is {found}; request a token for `{expected}`");
            return TokenRefusal::Audience(text);
        }
        Mismatch::Issuer => format!("its issuer (`iss`) is {}; {REMEDY}", value("iss")),
        Mismatch::Subject => format!("its subject (`sub`) is {}; {REMEDY}", value("sub")),
        Mismatch::Claim(name) => format!("its claim `{name}` is {}; {REMEDY}", value(name)),
        Mismatch::UnverifiedEmail => "its claim `email_verified` is false; verify the address at the issuer".to_owned(),
        Mismatch::RoleExpired => "the role has expired; extend it with `thalweg role update --expires`".to_owned(),
    };
    TokenRefusal::Untrusted(format!("{verdict}: {why}"))
}
