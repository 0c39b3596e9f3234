//! The principals of a statement.
//!
//! The callers of this cluster are the access keys and the roles of its one account. `user/NAME` matches either, and
//! `role/NAME` only a role. Other principals (sessions, other accounts, services) are valid but match no caller.

use std::collections::BTreeMap;

use serde::Deserialize;

use super::BadPolicy;
use super::facts::PolicyContext;
use super::syntax::OneOrMany;

/// The value of `Principal` or `NotPrincipal`.
#[derive(Clone, Debug, Deserialize)]
#[serde(
    untagged,
    expecting = "a Principal must be `*` or an object such as {\"AWS\": ...}, with one name or a list of names"
)]
pub(super) enum Principal {
    Anyone(String),
    /// Names by their kind.
    Named(BTreeMap<String, OneOrMany<String>>),
}

/// The kind of all callers of this cluster.
const AWS: &str = "AWS";
/// The other kinds that AWS has.
const OTHER_KINDS: &[&str] = &["Service", "Federated", "CanonicalUser"];

/// The callers that a name stands for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Named<'a> {
    Everyone,
    /// Every access key of this cluster.
    Account,
    Key(&'a str),
    Role(&'a str),
    /// No caller of this cluster.
    Other,
}

impl<'a> Named<'a> {
    fn by(name: &'a str, account: &str) -> Named<'a> {
        if name == "*" {
            return Named::Everyone;
        }
        if name == account {
            return Named::Account;
        }
        let parts: Vec<&str> = name.splitn(6, ':').collect();
        match parts[..] {
            ["arn", _, "iam", "", of, "root"] if of == account => Named::Account,
            ["arn", _, "iam", "", of, role] if of == account && role.starts_with("role/") => {
                role.rsplit('/').next().filter(|name| is_key_id(name)).map_or(Named::Other, Named::Role)
            }
            ["arn", _, "iam", "", of, user] if of == account => {
                user.strip_prefix("user/").filter(|key| is_key_id(key)).map_or(Named::Other, Named::Key)
            }
            _ => Named::Other,
        }
    }
}

impl Named<'_> {
    fn includes(self, context: &PolicyContext<'_>) -> bool {
        match self {
            Named::Everyone | Named::Account => true,
            Named::Key(key) => key == context.access_key,
            Named::Role(role) => context.is_role && role == context.access_key,
            Named::Other => false,
        }
    }
}

/// Whether a text has only characters that ids of access keys may have.
fn is_key_id(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"_.-".contains(&byte))
}

/// Whether a name is an account, an ARN, or the id that AWS writes in place of a deleted user or role.
fn is_principal(name: &str) -> bool {
    let is_account = name.len() == 12 && name.bytes().all(|byte| byte.is_ascii_digit());
    let is_id = name.len() >= 16 && name.bytes().all(|byte| byte.is_ascii_uppercase() || byte.is_ascii_digit());
    name == "*" || is_account || is_id || (name.starts_with("arn:") && name.splitn(6, ':').count() == 6)
}

impl Principal {
    /// A plain text means every caller, and must be `*`.
    pub(super) fn check_anyone(&self) -> Result<(), String> {
        match self {
            Principal::Anyone(name) if name != "*" => {
                Err(format!("the Principal `{name}` has to be `*` or {{\"AWS\": ...}}"))
            }
            _ => Ok(()),
        }
    }

    /// Checks that a new policy may contain these names.
    pub(super) fn check(&self) -> Result<(), BadPolicy> {
        let Principal::Named(kinds) = self else { return Ok(()) };
        if let Some(kind) = kinds.keys().find(|kind| *kind != AWS && !OTHER_KINDS.contains(&kind.as_str())) {
            return Err(BadPolicy(format!(
                "unknown principal type `{kind}`: expected one of {AWS}, {}",
                OTHER_KINDS.join(", ")
            )));
        }
        if self.all().next().is_none() {
            return Err(BadPolicy("the Principal is empty".to_owned()));
        }
        match self.all().find(|(kind, name)| *kind == AWS && !is_principal(name)) {
            Some((_, name)) => Err(BadPolicy(format!(
                "the Principal `{name}` is neither an account nor an ARN, such as arn:aws:iam::ACCOUNT:user/KEY-ID"
            ))),
            None => Ok(()),
        }
    }

    /// Whether the names include the caller, directly or through its account.
    pub(super) fn includes(&self, context: &PolicyContext<'_>) -> bool {
        self.is_anyone() || self.named(context.account).any(|named| named.includes(context))
    }

    /// Whether the names include the caller directly. As on AWS, an account in `NotPrincipal` does not
    /// exempt its users.
    pub(super) fn names(&self, context: &PolicyContext<'_>) -> bool {
        self.is_anyone() || self.named(context.account).any(|named| named != Named::Account && named.includes(context))
    }

    /// The names that match no caller of this cluster.
    pub(super) fn unmatched_names(&self, account: &str) -> impl Iterator<Item = &str> {
        let is_unmatched = move |kind: &str, name: &str| kind != AWS || Named::by(name, account) == Named::Other;
        self.all().filter(move |(kind, name)| is_unmatched(kind, name)).map(|(_, name)| name)
    }

    fn is_anyone(&self) -> bool {
        matches!(self, Principal::Anyone(_))
    }

    fn named<'a>(&'a self, account: &'a str) -> impl Iterator<Item = Named<'a>> {
        self.all().filter(|(kind, _)| *kind == AWS).map(|(_, name)| Named::by(name, account))
    }

    /// All names with their kinds.
    fn all(&self) -> impl Iterator<Item = (&str, &str)> {
        let kinds = match self {
            Principal::Anyone(_) => None,
            Principal::Named(kinds) => Some(kinds),
        };
        kinds.into_iter().flatten().flat_map(|(kind, names)| names.0.iter().map(move |name| (&**kind, &**name)))
    }
}
