//! Signs the calls of a webhook as Standard Webhooks specifies. Pure.
//!
//! ```text
//!   webhook-signature: v1,BASE64(HMAC-SHA256(key, "ID.SECONDS.BODY"))
//! ```

use base64_simd::STANDARD as BASE64;
use hmac::{Hmac, KeyInit, Mac};
use sha2::Sha256;

/// A text is no secret for a webhook. The message does not repeat the text.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "a webhook needs a secret: `whsec_` followed by 24 to 64 random bytes in Base64, for example from `openssl rand \
     -base64 32`"
)]
pub(crate) struct SecretError;

pub(crate) struct Signer(Hmac<Sha256>);

impl Signer {
    pub(crate) fn new(secret: &str) -> Result<Signer, SecretError> {
        let key = secret.strip_prefix("whsec_").and_then(|key| BASE64.decode_to_vec(key).ok());
        let key = key.filter(|key| (24..=64).contains(&key.len())).ok_or(SecretError)?;
        Ok(Signer(Hmac::new_from_slice(&key).expect("HMAC takes keys of any length")))
    }

    pub(crate) fn sign(&self, id: &str, seconds: u64, body: &[u8]) -> String {
        let signature = self.0.clone().chain_update(format!("{id}.{seconds}.")).chain_update(body).finalize();
        format!("v1,{}", BASE64.encode_to_string(signature.into_bytes()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_signature_is_that_of_the_standard_libraries() {
        // Computed with `Webhook(secret).sign(…)` of the Python package `standardwebhooks`.
        let signer = Signer::new("whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw").unwrap();
        let signature = signer.sign("msg_p5jXN8AQM9LWM0D4loKWxJek", 1_614_265_330, br#"{"test": 2432232314}"#);
        assert_eq!(signature, "v1,g0hM9SsE+OTPJTGt/tmIKtSyZlE3uFJELVlNIOLJ1OE=");
    }

    #[test]
    fn a_short_or_malformed_secret_is_refused() {
        for secret in
            ["", "MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw", "whsec_c2hvcnQ=", "whsec_not base64 at all, but long enough"]
        {
            assert!(Signer::new(secret).is_err(), "{secret}");
        }
    }
}
