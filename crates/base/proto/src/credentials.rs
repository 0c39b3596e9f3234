//! The credential of a gRPC call: a token that proves that the caller has the secret of an access key.
//!
//! ```text
//!   authorization: THALWEG-HMAC-SHA256 KEY-ID:TIME:NONCE:SIGNATURE
//!   SIGNATURE = hex(HMAC-SHA256(secret, "KEY-ID:TIME:NONCE:/thalweg.v1.StreamService/ListStreams"))
//! ```
//! `TIME` is in milliseconds since the epoch; `NONCE` is any text that the caller does not use twice. The
//! secret does not travel. A token is valid for one method, and for [`TOKEN_SKEW_MS`] around its time.
//!
//! Two keys are derived from the cluster's secret and are not in the catalog. Holds: an access key of the catalog
//! cannot have their ids, because `@` is not allowed in them.

use hmac::{Hmac, KeyInit, Mac};
use sha2::Sha256;
use thalweg_types::UnixMillis;

/// The metadata that carries the token.
pub const TOKEN_HEADER: &str = "authorization";
/// The metadata in which a node vouches for the address of the browser on whose behalf it calls.
pub const PEER_HEADER: &str = "x-thalweg-peer";
/// Takes the place of the method in a token with which a browser logs in to the console.
pub const CONSOLE_LOGIN: &str = "console login";
/// The scheme at the start of the header's value.
const SCHEME: &str = "THALWEG-HMAC-SHA256";
/// The most by which the clocks of caller and node may differ: as much as for signatures of Kinesis requests.
pub const TOKEN_SKEW_MS: u64 = 5 * 60 * 1000;
/// The same for calls of nodes, which use their own clocks if these are up to ten minutes off.
pub const NODE_TOKEN_SKEW_MS: u64 = 30 * 60 * 1000;
/// Maximum length of a nonce.
const NONCE_BYTES_MAX: usize = 64;

/// The key with which the nodes of a cluster call each other on the public port.
pub const NODE_KEY: &str = "@node";
/// The key of the operator: it may do everything, and every node keeps it in its data directory.
pub const OPERATOR_KEY: &str = "@operator";

/// Whether a key belongs to the cluster itself, and so may do everything.
pub fn is_derived(key: &str) -> bool {
    matches!(key, NODE_KEY | OPERATOR_KEY)
}

/// The secret of [`NODE_KEY`] or [`OPERATOR_KEY`], from the secret of the cluster; `None` for other ids.
pub fn derived_secret(cluster_secret: &str, key: &str) -> Option<String> {
    is_derived(key).then(|| derive_from(cluster_secret, &format!("access key {key}")))
}

/// A value that only the holders of `secret` can compute, in hexadecimal digits. `purpose` contains a space, so
/// that the value is never the signature of a call.
pub fn derive_from(secret: &str, purpose: &str) -> String {
    hex(&keyed(secret, purpose).finalize().into_bytes())
}

/// Identifies the secret of an access key. It reveals no more than any signed request does.
pub fn secret_fingerprint(key: &str, secret: &str) -> String {
    derive_from(secret, &format!("fingerprint {key}"))[..16].to_owned()
}

/// The value of [`TOKEN_HEADER`] for one call of `method`, which is `/package.Service/Method`.
pub fn token(key: &str, secret: &str, method: &str, now: UnixMillis, nonce: &str) -> String {
    let claim = format!("{key}:{}:{nonce}", now.0);
    let signature = hex(&keyed(secret, &format!("{claim}:{method}")).finalize().into_bytes());
    format!("{SCHEME} {claim}:{signature}")
}

/// A token that arrived with a call. It proves nothing until [`CallToken::is_signed_for`] says so.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CallToken<'a> {
    /// The id of the access key.
    pub key: &'a str,
    /// When the caller made the token, by its own clock.
    pub at: UnixMillis,
    /// Distinguishes the tokens of one key.
    pub nonce: &'a str,
    /// What was signed besides the method: it tells this token from all others.
    pub claim: &'a str,
    signature: &'a str,
}

impl<'a> CallToken<'a> {
    /// Parses the value of [`TOKEN_HEADER`]; `None` if it has another form.
    pub fn parse(value: &'a str) -> Option<CallToken<'a>> {
        let (scheme, rest) = value.trim().split_once(' ')?;
        let (claim, signature) = rest.trim().rsplit_once(':')?;
        let (key_and_time, nonce) = claim.rsplit_once(':')?;
        let (key, at) = key_and_time.rsplit_once(':')?;
        let is_number = at.bytes().all(|byte| byte.is_ascii_digit());
        let at = UnixMillis(at.parse().ok().filter(|_| is_number)?);
        let is_whole = scheme.eq_ignore_ascii_case(SCHEME) && !key.is_empty();
        let has_nonce = (1..=NONCE_BYTES_MAX).contains(&nonce.len());
        (is_whole && has_nonce).then_some(CallToken { key, at, nonce, claim, signature })
    }

    /// Whether the token was made with this secret, for this method. Compares in constant time.
    pub fn is_signed_for(&self, secret: &str, method: &str) -> bool {
        let mut given = [0; 32];
        let decoded = base16ct::mixed::decode(self.signature, &mut given).map(<[u8]>::len);
        decoded == Ok(given.len()) && keyed(secret, &format!("{}:{method}", self.claim)).verify_slice(&given).is_ok()
    }

    /// Whether the token is recent.
    pub fn is_current(&self, now: UnixMillis) -> bool {
        let skew_ms = if self.key == NODE_KEY { NODE_TOKEN_SKEW_MS } else { TOKEN_SKEW_MS };
        self.at.0.abs_diff(now.0) <= skew_ms
    }
}

fn keyed(secret: &str, message: &str) -> Hmac<Sha256> {
    Hmac::new_from_slice(secret.as_bytes()).expect("HMAC takes keys of any length").chain_update(message)
}

fn hex(bytes: &[u8]) -> String {
    base16ct::lower::encode_string(bytes)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const LIST: &str = "/thalweg.v1.StreamService/ListStreams";

    #[test]
    fn a_token_is_what_the_documentation_says() {
        // Computed with Python: hmac.new(b"secret", b"reports:1700000000000:n1:" + method, "sha256").hexdigest()
        let expected = "THALWEG-HMAC-SHA256 reports:1700000000000:n1:cb250b90603717f74cb24e56ecb88d919d180f0abb9cfe79163ac55ce660205f";
        assert_eq!(token("reports", "secret", LIST, UnixMillis(1_700_000_000_000), "n1"), expected);
    }

    #[test]
    fn only_the_keys_of_the_cluster_itself_are_derived_and_they_differ() {
        assert_eq!(derived_secret("c", "reports"), None);
        let (node, operator) = (derived_secret("c", NODE_KEY), derived_secret("c", OPERATOR_KEY));
        assert!(node.is_some() && operator.is_some() && node != operator);
        assert_ne!(node, derived_secret("d", NODE_KEY));
    }

    #[test]
    fn what_is_no_token_is_not_parsed() {
        let whole = token("a", "s", LIST, UnixMillis(1), "n");
        assert!(CallToken::parse(&whole).is_some());
        for other in ["", "Bearer x", "THALWEG-HMAC-SHA256", "THALWEG-HMAC-SHA256 a:1:n", "AWS4-HMAC-SHA256 a:1:n:00"] {
            assert_eq!(CallToken::parse(other), None, "{other}");
        }
        assert_eq!(CallToken::parse(&token("a", "s", LIST, UnixMillis(1), "")), None, "a token needs a nonce");
    }

    proptest! {
        #[test]
        fn a_token_fits_its_key_method_and_time_only(
            key in "[a-zA-Z0-9_.@-]{1,20}", secret in "[!-~]{1,40}", nonce in "[a-z0-9]{1,20}", at in 0..u64::MAX / 2,
        ) {
            let value = token(&key, &secret, LIST, UnixMillis(at), &nonce);
            let parsed = CallToken::parse(&value).unwrap();
            prop_assert_eq!((parsed.key, parsed.at.0, parsed.nonce), (&*key, at, &*nonce));
            prop_assert!(parsed.is_signed_for(&secret, LIST));
            let other_secret = secret.clone() + "x";
            prop_assert!(!parsed.is_signed_for(&other_secret, LIST));
            prop_assert!(!parsed.is_signed_for(&secret, "/thalweg.v1.StreamService/DeleteStream"));
            prop_assert!(parsed.is_current(UnixMillis(at + TOKEN_SKEW_MS)));
            prop_assert!(!parsed.is_current(UnixMillis(at + TOKEN_SKEW_MS + 1)));
            let later = value.replacen(&format!(":{at}:"), &format!(":{}:", at + 1), 1);
            prop_assert!(!CallToken::parse(&later).unwrap().is_signed_for(&secret, LIST));
        }
    }
}
