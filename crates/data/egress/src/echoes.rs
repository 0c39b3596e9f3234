//! Masks the secrets of a request in the answer of a service, which operators see in errors, logs and dead letters.
//!
//! Holds: an answer is masked before it is shortened, so the beginning of a secret does not remain either.

use std::fmt;
use std::sync::Arc;

use percent_encoding::percent_decode_str;
use reqwest::Url;
use thalweg_types::secrets::{MASK, secrets_of};

/// Shorter parts of an address are taken for words, which an answer may have for other reasons.
const PART_BYTES_MIN: usize = 8;

/// The secrets that a service knows, in each form in which it may repeat them. Cheap to clone.
#[derive(Clone, Default)]
pub struct SentSecrets(Arc<[String]>);

impl SentSecrets {
    /// For requests to `url` with a further `secret`, which may be the password of a `user`.
    pub fn new(url: &str, user: Option<&str>, secret: Option<&str>) -> SentSecrets {
        let mut secrets: Vec<String> = secrets_of(url).chain(secret).map(str::to_owned).collect();
        secrets.extend(user.zip(secret).map(|(user, password)| basic_login(user, password)));
        if let Ok(url) = Url::parse(url) {
            secrets.extend(secrets_of(url.as_str()).map(str::to_owned));
            if !url.username().is_empty() || url.password().is_some() {
                secrets.push(basic_login(&decoded(url.username()), &decoded(url.password().unwrap_or_default())));
            }
            let values = url.query_pairs().map(|(_, value)| value.into_owned());
            let parts = url.path().split('/').chain([url.username()]).chain(url.query()).map(str::to_owned);
            secrets.extend(parts.chain(values).filter(|part| part.len() >= PART_BYTES_MIN));
        }
        SentSecrets::default().and(secrets)
    }

    /// These and further secrets.
    #[must_use]
    pub fn and(&self, secrets: impl IntoIterator<Item = String>) -> SentSecrets {
        let forms = |secret: String| {
            [decoded(&secret), secret.replace('\\', r"\\").replace('"', "\\\""), secret.replace('/', r"\/"), secret]
        };
        let mut secrets: Vec<String> = secrets.into_iter().flat_map(forms).filter(|form| !form.is_empty()).collect();
        secrets.extend_from_slice(&self.0);
        // A secret may contain a shorter one.
        secrets.sort_by(|one, other| (other.len(), other).cmp(&(one.len(), one)));
        secrets.dedup();
        SentSecrets(secrets.into())
    }

    /// The answer without what it repeats of the secrets.
    pub fn mask(&self, answer: &str) -> String {
        self.0.iter().fold(answer.to_owned(), |text, secret| text.replace(secret, MASK))
    }
}

impl fmt::Debug for SentSecrets {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("SentSecrets")
    }
}

fn decoded(text: &str) -> String {
    percent_decode_str(text).decode_utf8_lossy().into_owned()
}

/// As the header `Authorization: Basic` has it.
fn basic_login(user: &str, password: &str) -> String {
    base64_simd::STANDARD_NO_PAD.encode_to_string(format!("{user}:{password}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_form_of_a_secret_stays_in_an_answer() {
        let sent = SentSecrets::new("https://ann:p%40ss@logs/in/T0123456789?token=t0k", Some("bob"), Some("k/ey"));
        assert_eq!(sent.mask("cannot POST /in/T0123456789?token=t0k"), "cannot POST /in/***?***");
        assert_eq!(sent.mask("wrong: p@ss, p%40ss, t0k, k/ey, k\\/ey"), "wrong: ***, ***, ***, ***, ***");
        assert_eq!(sent.mask("Basic YW5uOnBAc3M=, Basic Ym9iOmsvZXk="), "Basic ***=, Basic ***=");
    }
}
