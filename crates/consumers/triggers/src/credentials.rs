//! The secrets and the fixed headers of a webhook, which the catalog seals together as the secret of its job. Pure.
//!
//! A single secret is stored as it is. With more, which needs feature level 4, they are a JSON object.
//!
//! Holds: no error repeats a secret, or anything of a header that may be one.

use std::collections::{BTreeMap, HashMap};

use reqwest::header::{HeaderName, HeaderValue};
use serde::{Deserialize, Serialize};
use thalweg_catalog::Secret;

use crate::signature::{SecretError, Signer};

/// Most bytes of all names and values. Web servers refuse more.
const HEADER_BYTES_MAX: usize = 8_000;
/// The beginnings of the headers that the node sets, or that belong to the connection.
const OWN_HEADERS: [&str; 9] = [
    "accept-encoding",
    "connection",
    "content-",
    "expect",
    "host",
    "keep-alive",
    "transfer-encoding",
    "upgrade",
    "webhook-",
];
/// Shorter parts of a header are taken for words, which an answer may have for other reasons.
const TOKEN_BYTES_MIN: usize = 8;

#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Credentials {
    /// The newest first; at most two.
    pub(crate) secrets: Vec<String>,
    pub(crate) headers: BTreeMap<String, String>,
}

/// The members are those of `UpdateTriggerRequest`.
#[derive(Default, PartialEq, Eq)]
pub(crate) struct CredentialsChange {
    pub(crate) secret: String,
    pub(crate) headers: HashMap<String, String>,
    pub(crate) keep_old_secret: bool,
    pub(crate) drop_old_secret: bool,
}

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum CredentialsError {
    #[error(transparent)]
    Secret(#[from] SecretError),
    #[error("the old secret can be kept only when you also specify a new secret")]
    NoNewSecret,
    #[error("the webhook already has two signing secrets: drop the old one first")]
    ThirdSecret,
    #[error("a header name contains a space, or a header contains a character that HTTP does not allow")]
    Malformed,
    #[error("the node sets the header `{0}` itself: leave it out")]
    OwnHeader(String),
    #[error("the total size of the headers exceeds the maximum of {HEADER_BYTES_MAX} bytes")]
    TooLarge,
}

/// Checks the headers of a webhook as a node does.
pub fn check_headers(headers: HashMap<String, String>) -> Result<(), String> {
    Credentials::default().with_headers(headers).map(drop).map_err(|error| error.to_string())
}

impl Credentials {
    pub(crate) fn of(stored: Option<&Secret>) -> Credentials {
        let Some(text) = stored.map(Secret::reveal) else { return Credentials::default() };
        serde_json::from_str(text)
            .unwrap_or_else(|_| Credentials { secrets: vec![text.to_owned()], ..Credentials::default() })
    }

    pub(crate) fn is_single_secret(&self) -> bool {
        self.secrets.len() == 1 && self.headers.is_empty()
    }

    pub(crate) fn encode(&self) -> Secret {
        Secret::new(if self.is_single_secret() {
            self.secrets[0].clone()
        } else {
            serde_json::to_string(self).expect("texts are JSON")
        })
    }

    /// The same change again changes nothing.
    pub(crate) fn changed(mut self, change: CredentialsChange) -> Result<Credentials, CredentialsError> {
        if change.drop_old_secret {
            self.secrets.truncate(1);
        }
        match (change.secret, change.keep_old_secret) {
            (secret, true) if secret.is_empty() => return Err(CredentialsError::NoNewSecret),
            (secret, false) if secret.is_empty() => {}
            (secret, false) => self.secrets = vec![secret],
            (secret, true) if self.secrets.first() == Some(&secret) => {}
            (_, true) if self.secrets.len() > 1 => return Err(CredentialsError::ThirdSecret),
            (secret, true) => self.secrets.insert(0, secret),
        }
        Signer::new(self.secrets.first().ok_or(SecretError)?)?;
        self.with_headers(change.headers)
    }

    fn with_headers(mut self, headers: HashMap<String, String>) -> Result<Credentials, CredentialsError> {
        for (name, value) in headers {
            let name = HeaderName::try_from(name).map_err(|_| CredentialsError::Malformed)?.to_string();
            HeaderValue::try_from(&value).map_err(|_| CredentialsError::Malformed)?;
            if OWN_HEADERS.iter().any(|own| name.starts_with(own)) {
                return Err(CredentialsError::OwnHeader(name));
            }
            self.headers.insert(name, value);
        }
        self.headers.retain(|_, value| !value.is_empty());
        let bytes: usize = self.headers.iter().map(|(name, value)| name.len() + value.len()).sum();
        if bytes > HEADER_BYTES_MAX { Err(CredentialsError::TooLarge) } else { Ok(self) }
    }

    /// What is masked in the answers of the receiver.
    pub(crate) fn tokens(&self) -> impl Iterator<Item = String> {
        let parts = self.headers.values().flat_map(|value| value.split(' ').chain([value.as_str()]));
        let keys = self.secrets.iter().map(|secret| secret.trim_start_matches("whsec_"));
        parts.filter(|part| part.len() >= TOKEN_BYTES_MIN).chain(keys).map(str::to_owned)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn secret(letter: &str) -> String {
        format!("whsec_{}", letter.repeat(32))
    }

    fn first() -> Credentials {
        Credentials::of(Some(&Secret::new(secret("A"))))
    }

    #[test]
    fn two_secrets_sign_until_the_old_one_is_dropped() {
        let rotate = |letter| CredentialsChange { secret: secret(letter), keep_old_secret: true, ..Default::default() };
        let both = first().changed(rotate("B")).unwrap().changed(rotate("B")).unwrap();
        assert_eq!(Credentials::of(Some(&both.encode())).secrets, [secret("B"), secret("A")]);
        assert_eq!(both.clone().changed(rotate("C")).err(), Some(CredentialsError::ThirdSecret));
        let one = both.changed(CredentialsChange { drop_old_secret: true, ..Default::default() }).unwrap();
        assert_eq!(one.encode().reveal(), secret("B"));
    }

    #[test]
    fn a_header_cannot_add_others_or_replace_the_signature() {
        for (name, value) in
            [("X-A", "a\r\nX-B: b"), ("X A", "a"), ("Webhook-Signature", "v1"), ("X-A", &"a".repeat(9_000))]
        {
            let change =
                CredentialsChange { headers: [(name.to_owned(), value.to_owned())].into(), ..Default::default() };
            assert!(first().changed(change).is_err(), "{name}");
        }
    }
}
