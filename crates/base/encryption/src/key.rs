//! The cipher: AES-256-GCM with a separate key for each batch.
//!
//! ```text
//!   batch key   = HMAC-SHA256(key, salt)                    the nonce is zero
//!   fingerprint = HMAC-SHA256(key, "thalweg key fingerprint"), first 8 bytes
//! ```
//! Holds: a batch key encrypts only one batch, because each batch has a random salt. The fingerprint reveals no batch
//! key, because its label is longer than a salt.

use std::fmt;
use std::sync::Arc;

use bytes::Bytes;
use ring::aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use ring::hmac;
use thalweg_types::limits::WRAPPED_KEY_BYTES_MAX;
use thalweg_types::{BatchError, Envelope, HashRange, KeyFingerprint, KeyName, KeyReference, KeyVersion, Salt};

use crate::KeyError;

pub(crate) const KEY_BYTES: usize = 32;
const FINGERPRINT_LABEL: &[u8] = b"thalweg key fingerprint";

/// A secret key with its public reference. Cheap to clone. Two keys are equal if their references are equal.
#[derive(Clone)]
pub struct Key(Arc<Parts>);

struct Parts {
    reference: KeyReference,
    secret: hmac::Key,
}

impl Key {
    /// The key of one line of the key file.
    pub fn from_file(name: KeyName, secret: &[u8; KEY_BYTES]) -> Key {
        let secret = hmac::Key::new(hmac::HMAC_SHA256, secret);
        let hash = hmac::sign(&secret, FINGERPRINT_LABEL);
        let fingerprint = KeyFingerprint(*hash.as_ref().first_chunk().expect("the hash is longer than a fingerprint"));
        Key(Arc::new(Parts { reference: KeyReference::File { name, fingerprint }, secret }))
    }

    /// A data key from KMS. `wrapped` is its encrypted form, which is stored in each batch.
    pub fn from_kms(name: KeyName, plaintext: &[u8], wrapped: Bytes) -> Result<Key, KeyError> {
        if plaintext.len() != KEY_BYTES || !(1..=WRAPPED_KEY_BYTES_MAX).contains(&wrapped.len()) {
            let reason = format!(
                "the data key has {} bytes and its encrypted form has {}, but {KEY_BYTES} and 1 to \
                 {WRAPPED_KEY_BYTES_MAX} are required; check the endpoint of the connection",
                plaintext.len(),
                wrapped.len()
            );
            return Err(KeyError::Refused { name, exception: String::new(), reason });
        }
        let secret = hmac::Key::new(hmac::HMAC_SHA256, plaintext);
        Ok(Key(Arc::new(Parts { reference: KeyReference::Kms { name, wrapped }, secret })))
    }

    /// How encrypted batches identify this key.
    pub fn reference(&self) -> &KeyReference {
        &self.0.reference
    }

    /// How the catalog identifies this key.
    pub fn version(&self) -> KeyVersion {
        self.0.reference.version()
    }

    /// The caller must never use a salt twice.
    pub(crate) fn encrypt(&self, batch: &[u8], shard_range: HashRange, salt: &Salt) -> Result<Bytes, BatchError> {
        Envelope::wrap(batch, shard_range, self.reference(), salt, |associated, plaintext| {
            let tag = self.batch_key(salt).seal_in_place_separate_tag(zero_nonce(), Aad::from(associated), plaintext);
            let tag = tag.expect("a batch is far below the size limit of AES-GCM");
            *tag.as_ref().first_chunk().expect("the tag of AES-GCM has 16 bytes")
        })
    }

    /// The batch inside an envelope. A node uses [`Keyring::decrypt`](crate::Keyring::decrypt), which also records
    /// failures.
    pub fn decrypt(&self, envelope: &[u8]) -> Result<Bytes, KeyError> {
        self.open(&parse(envelope)?)
    }

    pub(crate) fn open(&self, envelope: &Envelope<'_>) -> Result<Bytes, KeyError> {
        let batch = envelope.open(|associated, encrypted| {
            self.batch_key(envelope.salt()).open_in_place(zero_nonce(), Aad::from(associated), encrypted).is_ok()
        });
        batch.ok_or_else(|| KeyError::Authentication { key: Some(envelope.key().version()) })
    }

    fn batch_key(&self, salt: &Salt) -> LessSafeKey {
        let derived = hmac::sign(&self.0.secret, salt);
        LessSafeKey::new(UnboundKey::new(&AES_256_GCM, derived.as_ref()).expect("the hash has the length of a key"))
    }
}

pub(crate) fn parse(envelope: &[u8]) -> Result<Envelope<'_>, KeyError> {
    Envelope::of(envelope).map_err(|_| KeyError::Authentication { key: None })
}

fn zero_nonce() -> Nonce {
    Nonce::assume_unique_for_key([0; NONCE_LEN])
}

impl fmt::Debug for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Key({})", self.version())
    }
}

impl PartialEq for Key {
    fn eq(&self, other: &Key) -> bool {
        self.reference() == other.reference()
    }
}

impl Eq for Key {}

#[cfg(test)]
mod key_test;
