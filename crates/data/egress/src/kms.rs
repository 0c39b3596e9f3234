//! A client of AWS KMS for the two operations of envelope encryption: GenerateDataKey and Decrypt.
//!
//! Holds: each operation sends one request to KMS, and the caller decides about retries.

mod reply;

use std::time::Duration;

use base64_simd::STANDARD as BASE64;
use bytes::Bytes;
use serde_json::{Value, json};

use crate::aws::{AwsApi, AwsCallError, AwsService};
use crate::bucket::S3Access;
use crate::caller::CallLimits;
use crate::outgoing::Outgoing;

/// The only entry of the encryption context. Every stored data key is bound to it, so it must never change.
const CONTEXT_KEY: &str = "thalweg:key";
/// A reply contains at most 6 KiB of ciphertext, a key and an ARN.
const REPLY_BYTES_MAX: usize = 16 * 1024;

/// Why KMS returned no key. The messages contain the cause and the remedy.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum KmsError {
    /// AWS has decided that the caller must not use the key.
    #[error("{text}")]
    Refused {
        /// The name of the exception, such as `DisabledException`.
        exception: String,
        /// The cause and the remedy.
        text: String,
    },
    /// There is no decision, for example because of an outage, throttling or a wrong setting.
    #[error("{0}")]
    Unavailable(String),
}

impl KmsError {
    /// A failure that is not a decision of AWS.
    pub fn unavailable(cause: impl std::fmt::Display) -> KmsError {
        KmsError::Unavailable(cause.to_string())
    }
}

/// A decrypted data key. It has no `Debug`, so that it cannot reach a log.
pub struct DataKey {
    /// The key.
    pub plaintext: Vec<u8>,
    /// The ARN of the KMS key that wraps it.
    pub arn: String,
}

/// Calls one endpoint of KMS with one set of credentials.
pub struct Kms {
    service: AwsService,
}

impl Kms {
    /// Checks the settings, and makes no connection yet.
    pub fn new(access: S3Access, outgoing: &Outgoing, timeout: Duration) -> Result<Kms, KmsError> {
        let limits = CallLimits { timeout, reply_bytes: REPLY_BYTES_MAX };
        let service = AwsService::new(AwsApi::KMS, access, Some(outgoing), limits).map_err(KmsError::unavailable)?;
        Ok(Kms { service })
    }

    /// Generates a data key of 256 bits that is bound to `name`, and returns it in its wrapped form.
    pub async fn generate_data_key(&self, key_id: &str, name: &str) -> Result<Bytes, KmsError> {
        let input = json!({"KeyId": key_id, "KeySpec": "AES_256", "EncryptionContext": {CONTEXT_KEY: name}});
        let output = self.call("GenerateDataKey", input).await?;
        reply::blob(&output, "CiphertextBlob").map(Bytes::from)
    }

    /// Decrypts a data key. The request names no KMS key, because an alias may point to another key by now.
    pub async fn decrypt(&self, wrapped: &[u8], name: &str) -> Result<DataKey, KmsError> {
        let input =
            json!({"CiphertextBlob": BASE64.encode_to_string(wrapped), "EncryptionContext": {CONTEXT_KEY: name}});
        let output = self.call("Decrypt", input).await?;
        Ok(DataKey { plaintext: reply::blob(&output, "Plaintext")?, arn: reply::text(&output, "KeyId")?.to_owned() })
    }

    async fn call(&self, operation: &str, input: Value) -> Result<Value, KmsError> {
        let reply = self.service.call(operation, &input).await.map_err(|error| match error {
            AwsCallError::Credentials(error) => reply::without_credentials(error),
            AwsCallError::NoReply(failure) => {
                let cause = failure.told_of(&self.service.origin());
                KmsError::Unavailable(format!("{cause}; check the network, and the URL and region of the connection"))
            }
        })?;
        reply::output(operation, &reply)
    }
}

/// The region in the ARN of a key or an alias. `None` for other forms of a key ID.
pub fn region_of(key_id: &str) -> Option<&str> {
    key_id.strip_prefix("arn:")?.split(':').nth(2).filter(|region| !region.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_arn_names_a_region() {
        assert_eq!(region_of("arn:aws:kms:eu-west-1:111122223333:alias/orders"), Some("eu-west-1"));
        assert_eq!(["alias/orders", "arn:aws:kms::1:key/a", "arn:"].map(region_of), [None; 3]);
    }

    #[test]
    fn a_client_needs_credentials_a_valid_region_and_an_allowed_host() {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let access = S3Access {
            key_id: Some("key".to_owned()),
            secret: Some("secret".to_owned()),
            endpoint: Some(format!("http://{}", listener.local_addr().unwrap())),
            ..S3Access::default()
        };
        let error = |access| Kms::new(access, &Outgoing::default(), Duration::from_secs(1)).err().unwrap().to_string();
        assert!(error(S3Access { secret: None, ..access.clone() }).contains("no credentials"));
        assert!(error(S3Access { region: Some("eu west".to_owned()), ..access.clone() }).contains("valid region"));
        assert!(error(access).contains("outgoing_hosts"));
    }
}
