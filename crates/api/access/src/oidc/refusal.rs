//! Why a token yields no session.
//!
//! Holds: a refusal names the failed check and the token's value, but never contains the token or a role's patterns.

use thalweg_types::visible;

use crate::cut_for_log;

/// The check that an exchange failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TokenRefusal {
    /// The connection has no TLS, and does not come from this machine.
    #[error(
        "tokens are accepted only over TLS: give the nodes a certificate (`tls.certificate`), and connect with TLS"
    )]
    Unencrypted,
    /// The token cannot be parsed, or lacks a claim.
    #[error("the token is malformed: {0}")]
    Malformed(String),
    /// The token is unsigned, or signed with a shared secret or an unknown algorithm.
    #[error(
        "the token's signature algorithm (`alg`) `{0}` is not accepted: the issuer must use one such as RS256 or ES256"
    )]
    Algorithm(String),
    /// The node's settings do not list the issuer.
    #[error(
        "the token's issuer (`iss`) `{0}` is not trusted: it must appear exactly so in the nodes' setting `oidc_issuers`"
    )]
    UnknownIssuer(String),
    /// The issuer does not publish the key that the token names.
    #[error("the token's signature uses the key (`kid`) `{0}`, which its issuer does not publish: get a new token")]
    UnknownKey(String),
    /// No key of the issuer has made the signature.
    #[error("the token's signature is invalid: the token was altered, or was not signed by the issuer that it names")]
    Signature,
    /// The token expired this many seconds ago.
    #[error("the token expired (`exp`) {0} s ago: get a new token, or correct the clock of the issuer or the node")]
    Expired(u64),
    /// The token becomes valid in this many seconds.
    #[error("the token is not yet valid (`nbf`), for another {0} s: correct the clock of the issuer or the node")]
    NotYetValid(u64),
    /// The token is authentic, but was issued for another service.
    #[error("{0}")]
    Audience(String),
    /// The token is authentic, but the role does not exist or does not trust it.
    #[error("{0}")]
    Untrusted(String),
    /// The request names no role, and these trust the token.
    #[error("several roles trust the token: specify one of {}", .0.join(", "))]
    SeveralRoles(Vec<String>),
    /// A step of single sign-on failed.
    #[error("single sign-on failed: {0}")]
    SignOn(String),
    /// The node cannot decide now.
    #[error("cannot verify the token now: {0}; try again")]
    Unavailable(String),
}

impl TokenRefusal {
    /// Whether the same token may be accepted later, or by another node.
    pub fn is_retriable(&self) -> bool {
        matches!(self, TokenRefusal::Unavailable(_))
    }
}

/// A value that a caller chose, in a form that is safe to print.
pub(super) fn shown(value: &str) -> String {
    visible(cut_for_log(value)).to_string()
}
