//! The named encryption keys of a cluster, its mode, and the commands that change them.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use thalweg_types::{KeyFingerprint, KeyName, KeyVersion, StreamId, StreamName};

use super::listed;
use crate::{Catalog, EventKind, KeyEpochs, StreamStatus};

/// The most key names of a cluster, including those whose lines were destroyed.
pub(crate) const KEY_NAMES_MAX: usize = 8_192;
/// How many earlier fingerprints of a name the catalog remembers.
pub(crate) const EARLIER_KEYS_MAX: usize = 256;

/// Which streams the cluster starts to encrypt. A stream that is encrypted stays so in every mode.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum EncryptionMode {
    /// None. The setting `encryption_key` only marks a stream.
    #[default]
    Off,
    /// The streams that have the setting `encryption_key`.
    Marked,
    /// All streams.
    All,
}

impl EncryptionMode {
    /// The mode as one word.
    pub fn as_str(self) -> &'static str {
        match self {
            EncryptionMode::Off => "off",
            EncryptionMode::Marked => "marked",
            EncryptionMode::All => "all",
        }
    }

    pub(crate) fn is_off(&self) -> bool {
        *self == EncryptionMode::Off
    }
}

/// A key in AWS KMS.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct KmsKey {
    /// The connection through which the nodes reach KMS.
    pub connection: String,
    /// The ID, alias or ARN of the key.
    pub key_id: String,
}

/// What a key name stands for.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum NamedKey {
    /// Lines of the key file. An `earlier` line becomes current again only at an operator's request.
    File {
        current: KeyFingerprint,
        earlier: Vec<KeyFingerprint>,
    },
    Kms(KmsKey),
}

/// Makes a line of the key file the current key of its name.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyRotation {
    /// The name on the line.
    pub name: KeyName,
    /// The current key that the proposer saw. If another one is current by now, the rotation has no effect.
    pub from: Option<KeyFingerprint>,
    /// The new key.
    pub to: KeyFingerprint,
    /// The lines of the name that precede it in the file.
    pub earlier: Vec<KeyFingerprint>,
}

/// A change of the cluster's encryption.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[allow(missing_docs, reason = "the description of each variant covers its fields")]
pub enum EncryptionChange {
    /// Sets the mode, and binds the streams that it covers.
    SetMode(EncryptionMode),
    /// Adds or rotates keys of the key file.
    Rotate(Vec<KeyRotation>),
    /// Adds or replaces a key in AWS KMS.
    PutKmsKey { name: KeyName, key: KmsKey },
    /// Forgets a name that no stream needs.
    RemoveKey(KeyName),
    /// Records the epochs that all shards of a stream have reached.
    Confirm { stream: StreamName, id: StreamId, reached: KeyEpochs },
    /// Raises the epoch of a stream above one that a shard has logged and that the catalog lost in a recovery.
    SkipEpochs { stream: StreamName, id: StreamId, logged: u64 },
}

impl EncryptionChange {
    /// Whether the change may bind streams to other keys.
    pub(crate) fn binds_streams(&self) -> bool {
        matches!(self, Self::SetMode(_) | Self::Rotate(_) | Self::PutKmsKey { .. })
    }

    pub(crate) fn event(&self) -> Option<EventKind> {
        let what = match self {
            Self::SetMode(EncryptionMode::Off) => "encryption disabled for further streams".to_owned(),
            Self::SetMode(mode) => format!("encryption enabled for {} streams", mode.as_str()),
            Self::Rotate(rotations) => {
                let keys = rotations.iter().map(|rotation| KeyVersion::file(rotation.name.clone(), rotation.to));
                format!("{} became current", listed("encryption key", &Vec::from_iter(keys)))
            }
            Self::PutKmsKey { name, .. } => format!("encryption key {} set", KeyVersion::kms(name.clone())),
            Self::RemoveKey(name) => format!("encryption key `{name}` removed"),
            Self::Confirm { .. } | Self::SkipEpochs { .. } => return None,
        };
        Some(EventKind::EncryptionChanged { what })
    }
}

impl Catalog {
    /// Which streams the cluster starts to encrypt.
    pub fn encryption_mode(&self) -> EncryptionMode {
        self.encryption_mode
    }

    /// The current key of a name.
    pub fn encryption_key(&self, name: &KeyName) -> Option<KeyVersion> {
        Some(match self.encryption_keys.get(name)?.as_ref() {
            NamedKey::File { current, .. } => KeyVersion::file(name.clone(), *current),
            NamedKey::Kms(_) => KeyVersion::kms(name.clone()),
        })
    }

    /// The current key of each name.
    pub fn encryption_keys(&self) -> impl Iterator<Item = KeyVersion> {
        self.encryption_keys.keys().filter_map(|name| self.encryption_key(name))
    }

    /// The key in AWS KMS that has this name.
    pub fn kms_key(&self, name: &KeyName) -> Option<&KmsKey> {
        match self.encryption_keys.get(name)?.as_ref() {
            NamedKey::File { .. } => None,
            NamedKey::Kms(key) => Some(key),
        }
    }

    /// All keys in AWS KMS, by name.
    pub fn kms_keys(&self) -> impl Iterator<Item = (&KeyName, &KmsKey)> {
        self.encryption_keys.keys().filter_map(|name| Some((name, self.kms_key(name)?)))
    }

    /// The keys that streams need for writing or reading, with those streams. It includes streams that are loading.
    pub fn needed_keys(&self) -> BTreeMap<KeyVersion, Vec<StreamName>> {
        let mut needed = BTreeMap::<_, Vec<_>>::new();
        for stream in self.streams().filter(|stream| stream.status != StreamStatus::Deleting) {
            for key in stream.encryption.needed_keys() {
                needed.entry(key.clone()).or_default().push(stream.name.clone());
            }
        }
        needed
    }
}
