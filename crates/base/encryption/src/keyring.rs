//! The keys of a node, from the key file and from a key service.
//!
//! Holds: the keyring never substitutes one key for another. A key that has left the key file stays only until
//! [`Keyring::retain_unlisted`] rejects it, and is not among the file's fingerprints.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Instant;

use async_trait::async_trait;
use bytes::Bytes;
use parking_lot::{Mutex, RwLock};
use ring::rand::{SecureRandom, SystemRandom};
use thalweg_types::{
    BatchError, HashRange, KeyFingerprint, KeyName, KeyReference, KeyVersion, Salt, StreamId, is_encrypted,
};

use crate::failures::{Failures, Step};
use crate::key::parse;
use crate::{FailureKind, Key, KeyError};

/// The fingerprints of each name in the key file, the newest last.
pub type Fingerprints = BTreeMap<KeyName, Vec<KeyFingerprint>>;

/// A source of data keys, such as AWS KMS. It is called for every batch, so it must cache its keys and return a cached
/// key at the first poll. Its calls must have a time limit, and may be cancelled at any time.
#[async_trait]
pub trait KeyService: Send + Sync + 'static {
    /// The data key for new batches.
    async fn write_key(&self, name: &KeyName) -> Result<Key, KeyError>;

    /// The data key whose encrypted form is `wrapped`.
    async fn read_key(&self, name: &KeyName, wrapped: &Bytes) -> Result<Key, KeyError>;

    /// The current failures that the service's own checks have found.
    fn failures(&self) -> Vec<KeyError>;
}

/// The figures of a keyring, for metrics.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Usage {
    /// The number of keys from the key file.
    pub file_keys: usize,
    /// The total size of the batches that were encrypted.
    pub encrypted_bytes: u64,
    /// The total size of the batches that were decrypted.
    pub decrypted_bytes: u64,
    /// The total number of failures of each kind.
    pub failures: [(FailureKind, u64); FailureKind::ALL.len()],
}

/// The keys of one node. Cheap to clone: clones share the keys. The default has no keys, and takes its salts from the
/// operating system.
#[derive(Clone)]
pub struct Keyring(Arc<Shared>);

struct Shared {
    salts: Box<dyn Fn() -> Salt + Send + Sync>,
    file: RwLock<FileKeys>,
    service: RwLock<Option<Arc<dyn KeyService>>>,
    failures: Mutex<Failures>,
    encrypted_bytes: AtomicU64,
    decrypted_bytes: AtomicU64,
    failure_counts: [AtomicU64; FailureKind::ALL.len()],
}

type Reporter = Box<dyn Fn(Fingerprints) + Send + Sync>;

#[derive(Default)]
struct FileKeys {
    keys: BTreeMap<KeyVersion, Key>,
    /// Those of `keys` that are no longer in the file.
    unlisted: BTreeSet<KeyVersion>,
    fingerprints: Fingerprints,
    reporter: Option<Reporter>,
}

impl Default for Keyring {
    fn default() -> Keyring {
        // A generator in the process would repeat its salts in the clones of a virtual machine.
        Keyring::with_salts(|| {
            let mut salt = Salt::default();
            SystemRandom::new().fill(&mut salt).expect("the operating system provides random numbers");
            salt
        })
    }
}

impl Keyring {
    /// An empty keyring for a simulation. A repeated salt breaks the encryption of both batches.
    pub fn with_salts(salts: impl Fn() -> Salt + Send + Sync + 'static) -> Keyring {
        Keyring(Arc::new(Shared {
            salts: Box::new(salts),
            file: RwLock::default(),
            service: RwLock::default(),
            failures: Mutex::default(),
            encrypted_bytes: AtomicU64::default(),
            decrypted_bytes: AtomicU64::default(),
            failure_counts: Default::default(),
        }))
    }

    /// Replaces all keys of the key file. `keys` has the order of its lines; a repeated line counts at its last position.
    pub fn set_file_keys(&self, keys: Vec<Key>) {
        self.update_file_keys(keys);
        self.retain_unlisted(|_| false);
    }

    /// As [`Self::set_file_keys`], but the keys that the file no longer lists stay usable.
    pub fn update_file_keys(&self, keys: Vec<Key>) {
        let mut fingerprints = Fingerprints::new();
        for key in &keys {
            if let KeyReference::File { name, fingerprint } = key.reference() {
                let of_name = fingerprints.entry(name.clone()).or_default();
                of_name.retain(|earlier| earlier != fingerprint);
                of_name.push(*fingerprint);
            }
        }
        let mut file = self.0.file.write();
        file.unlisted = file.keys.keys().cloned().collect();
        for key in keys {
            file.unlisted.remove(&key.version());
            file.keys.insert(key.version(), key);
        }
        if let Some(report) = &file.reporter {
            report(fingerprints.clone());
        }
        file.fingerprints = fingerprints;
    }

    /// Destroys the keys that the file no longer lists, unless they are needed. Returns those that stay.
    pub fn retain_unlisted(&self, is_needed: impl Fn(&KeyVersion) -> bool) -> BTreeSet<KeyVersion> {
        let FileKeys { keys, unlisted, .. } = &mut *self.0.file.write();
        for key in unlisted.iter().filter(|key| !is_needed(key)) {
            keys.remove(key);
        }
        unlisted.retain(|key| keys.contains_key(key));
        unlisted.clone()
    }

    /// Calls `report` now and whenever the file keys are replaced, in place of any earlier function. It must not call
    /// the keyring.
    pub fn report_fingerprints(&self, report: impl Fn(Fingerprints) + Send + Sync + 'static) {
        let mut file = self.0.file.write();
        report(file.fingerprints.clone());
        file.reporter = Some(Box::new(report));
    }

    /// The fingerprints of the file keys.
    pub fn fingerprints(&self) -> Fingerprints {
        self.0.file.read().fingerprints.clone()
    }

    /// Whether this key of the key file is usable, even if the file no longer lists it.
    pub fn has(&self, key: &KeyVersion) -> bool {
        self.0.file.read().keys.contains_key(key)
    }

    /// Sets the source of the keys that have no fingerprint.
    pub fn set_service(&self, service: Arc<dyn KeyService>) {
        *self.0.service.write() = Some(service);
    }

    /// The key for a new batch. The caller must not cache it, or a destroyed key would stay in use.
    pub async fn write_key(&self, stream: StreamId, key: &KeyVersion) -> Result<Key, KeyError> {
        if key.fingerprint.is_none()
            && let Some(service) = self.service()
        {
            return self.note_service_result(Step::WriteKey, stream, service.write_key(&key.name).await);
        }
        self.file_key(Step::WriteKey, stream, key)
    }

    /// Whether [`Self::write_key`] would succeed. A negative answer is not recorded as a failure.
    pub async fn can_write(&self, key: &KeyVersion) -> bool {
        match self.service().filter(|_| key.fingerprint.is_none()) {
            Some(service) => service.write_key(&key.name).await.is_ok(),
            None => self.has(key),
        }
    }

    /// The key that an envelope names.
    pub async fn read_key(&self, stream: StreamId, key: &KeyReference) -> Result<Key, KeyError> {
        if let KeyReference::Kms { name, wrapped } = key
            && let Some(service) = self.service()
        {
            return self.note_service_result(Step::ReadKey, stream, service.read_key(name, wrapped).await);
        }
        self.file_key(Step::ReadKey, stream, &key.version())
    }

    /// Encrypts a valid record batch or base batch. `shard_range` is stored in clear, so it must be the hash range of
    /// the shard and not that of the batch.
    pub fn encrypt(&self, key: &Key, batch: &[u8], shard_range: HashRange) -> Result<Bytes, BatchError> {
        let envelope = key.encrypt(batch, shard_range, &(self.0.salts)())?;
        self.0.encrypted_bytes.fetch_add(batch.len() as u64, Ordering::Relaxed);
        Ok(envelope)
    }

    /// The batch inside an envelope. A batch that is not encrypted is returned unchanged.
    pub async fn decrypt(&self, stream: StreamId, batch: Bytes) -> Result<Bytes, KeyError> {
        if !is_encrypted(&batch) {
            return Ok(batch);
        }
        let envelope = parse(&batch).map_err(|error| self.record(Step::Decrypt, stream, error))?;
        let key = self.read_key(stream, envelope.key()).await?;
        self.note_decryption(stream, key.open(&envelope))
    }

    /// Decrypts an envelope with the key from [`Self::read_key`].
    pub fn decrypt_with(&self, stream: StreamId, key: &Key, envelope: &[u8]) -> Result<Bytes, KeyError> {
        self.note_decryption(stream, key.decrypt(envelope))
    }

    /// The failures of the key service, followed by the recent failures of reads and writes. A failure is forgotten when
    /// its key is available again, when it has not recurred for some time, or when `is_relevant` rejects it.
    pub fn failures(&self, now: Instant, is_relevant: impl Fn(StreamId, &KeyError) -> bool) -> Vec<KeyError> {
        let mut all = self.service().map(|service| service.failures()).unwrap_or_default();
        let has_returned = |error: &KeyError| matches!(error, KeyError::Missing { key } if self.has(key));
        all.extend(
            self.0.failures.lock().sweep(now, |stream, error| !has_returned(error) && is_relevant(stream, error)),
        );
        all
    }

    /// The figures since the keyring was created.
    pub fn usage(&self) -> Usage {
        Usage {
            file_keys: self.0.file.read().fingerprints.values().map(Vec::len).sum(),
            encrypted_bytes: self.0.encrypted_bytes.load(Ordering::Relaxed),
            decrypted_bytes: self.0.decrypted_bytes.load(Ordering::Relaxed),
            failures: FailureKind::ALL.map(|kind| (kind, self.0.failure_counts[kind as usize].load(Ordering::Relaxed))),
        }
    }

    fn service(&self) -> Option<Arc<dyn KeyService>> {
        self.0.service.read().clone()
    }

    fn file_key(&self, step: Step, stream: StreamId, key: &KeyVersion) -> Result<Key, KeyError> {
        let found = self.0.file.read().keys.get(key).cloned();
        found.ok_or_else(|| self.record(step, stream, KeyError::Missing { key: key.clone() }))
    }

    fn note_service_result(
        &self,
        step: Step,
        stream: StreamId,
        result: Result<Key, KeyError>,
    ) -> Result<Key, KeyError> {
        let key = result.map_err(|error| self.record(step, stream, error))?;
        self.0.failures.lock().resolve(step, |failed| *failed == key.version());
        Ok(key)
    }

    fn note_decryption(&self, stream: StreamId, result: Result<Bytes, KeyError>) -> Result<Bytes, KeyError> {
        let batch = result.map_err(|error| self.record(Step::Decrypt, stream, error))?;
        self.0.decrypted_bytes.fetch_add(batch.len() as u64, Ordering::Relaxed);
        Ok(batch)
    }

    fn record(&self, step: Step, stream: StreamId, error: KeyError) -> KeyError {
        self.0.failure_counts[error.kind() as usize].fetch_add(1, Ordering::Relaxed);
        self.0.failures.lock().record(step, stream, error.clone());
        error
    }
}

impl fmt::Debug for Keyring {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Keyring").finish_non_exhaustive()
    }
}

#[cfg(test)]
mod keyring_test;
