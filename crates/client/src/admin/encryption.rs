//! Encryption at rest: the cluster's mode and keys. Only administrators may change them.

use thalweg_catalog::{EncryptionMode, EncryptionStatus};
use thalweg_proto::{encryption, v1};

use crate::Client;
use crate::transport::retry::{CallChannel, CallError, Idempotency};
use crate::transport::{stub, version};

const FEATURE: &str = "encrypted streams";

impl Client {
    /// Chooses which streams start to encrypt. They are UPDATING until all their shards do.
    pub async fn set_encryption_mode(&self, mode: EncryptionMode) -> Result<(), CallError> {
        let request = v1::SetEncryptionModeRequest { mode: encryption::to_mode(mode) };
        let call = |line: CallChannel| async move {
            version::or_not_upgraded(stub::encryption(line).set_encryption_mode(request).await, FEATURE)
        };
        self.call(Idempotency::IdempotentAndSlow, call).await.map(drop)
    }

    /// Gives a name to a key in AWS KMS, or replaces the KMS key of a name.
    pub async fn add_kms_key(&self, name: &str, connection: &str, key_id: &str) -> Result<(), CallError> {
        let key = v1::KmsKey { connection: connection.to_owned(), key_id: key_id.to_owned() };
        let request = &v1::AddKmsKeyRequest { name: name.to_owned(), key: Some(key) };
        let call = |line: CallChannel| async move {
            version::or_not_upgraded(stub::encryption(line).add_kms_key(request.clone()).await, FEATURE)
        };
        self.call(Idempotency::IdempotentAndSlow, call).await.map(drop)
    }

    /// Makes the last line of a name in the key file current, even if the current key is newer or missing.
    pub async fn use_encryption_key(&self, name: &str) -> Result<(), CallError> {
        let request = &v1::UseEncryptionKeyRequest { name: name.to_owned() };
        let call = |line: CallChannel| async move {
            version::or_not_upgraded(stub::encryption(line).use_encryption_key(request.clone()).await, FEATURE)
        };
        self.call(Idempotency::IdempotentAndSlow, call).await.map(drop)
    }

    /// Forgets a key name. Fails if the name is unknown, or while a stream needs it.
    pub async fn remove_encryption_key(&self, name: &str) -> Result<(), CallError> {
        let request = &v1::RemoveEncryptionKeyRequest { name: name.to_owned() };
        let call = |line: CallChannel| async move {
            version::or_not_upgraded(stub::encryption(line).remove_encryption_key(request.clone()).await, FEATURE)
        };
        self.call(Idempotency::IdempotentAndSlow, call).await.map(drop)
    }

    /// The mode and the keys. A client that is not an administrator sees only its own streams and their keys.
    pub async fn describe_encryption(&self) -> Result<EncryptionStatus, CallError> {
        let call = |line: CallChannel| async move {
            version::or_default(stub::encryption(line).describe_encryption(v1::DescribeEncryptionRequest {}).await)
        };
        let message = self.call(Idempotency::Idempotent, call).await?;
        encryption::status(message).map_err(|error| CallError::BadAnswer(error.message))
    }
}
