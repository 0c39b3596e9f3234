//! The keys that one stream needs, and how its shards confirm a change of key.
//!
//! Each change of a stream's key starts a new *epoch*. The leader of each shard writes the epoch into its log as a fence,
//! and a leader whose image has a lower epoch than its log refuses writes. A replica that missed the change therefore
//! cannot write with the previous key, or without one, if it is elected later.
//!
//! Holds: a key stays listed until every shard has deleted all batches from the epochs of that key. This depends on no
//! clock, so it covers retention, the holds of jobs, trims and compaction alike.

use std::fmt;

use serde::{Deserialize, Serialize};
use thalweg_types::KeyVersion;

use crate::{Catalog, EncryptionChange, Observations, Stream};

/// A stream with this many retired keys keeps its current key until records expire.
pub(crate) const RETIRED_KEYS_MAX: usize = 512;

/// Whether a stream encrypts new records.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum EncryptionState {
    /// It does not.
    #[default]
    Plain,
    /// It does not, although it has the setting `encryption_key`.
    MarkedOnly,
    /// Not all of its shards have confirmed the key yet.
    Starting,
    /// It does.
    Encrypted,
}

impl EncryptionState {
    /// The state as one word, for programs.
    pub fn as_str(self) -> &'static str {
        match self {
            EncryptionState::Plain => "plain",
            EncryptionState::MarkedOnly => "marked",
            EncryptionState::Starting => "starting",
            EncryptionState::Encrypted => "encrypted",
        }
    }
}

impl fmt::Display for EncryptionState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            EncryptionState::Plain => "not encrypted",
            EncryptionState::MarkedOnly => "marked, not encrypted",
            EncryptionState::Starting => "starting to encrypt",
            EncryptionState::Encrypted => "encrypted",
        })
    }
}

/// The keys of a stream.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct StreamEncryption {
    /// The key for new batches.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub key: Option<KeyVersion>,
    /// Rises with each change of `key`. It is 0 for a stream that was never encrypted.
    pub epoch: u64,
    /// Whether the shards have yet to confirm a start, a stop or another key name. A rotation does not set it.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_changing: bool,
    /// The earlier keys that retained records may need, oldest first.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub retired: Vec<RetiredKey>,
    /// The epoch in which encryption started, for as long as plain records from before it may be retained.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub plain_until_epoch: Option<u64>,
}

/// A key with which a stream no longer writes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RetiredKey {
    /// The key.
    pub key: KeyVersion,
    /// No batch of this or a later epoch needs it.
    pub until_epoch: u64,
}

/// The epochs in the log of a shard.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyEpochs {
    /// The shard accepts no batch of a lower epoch.
    pub fenced: u64,
    /// The shard neither retains nor accepts a batch of a lower epoch.
    pub oldest: u64,
}

impl StreamEncryption {
    /// The keys of a new stream. Its replicas have never seen it without the key, so they need not confirm it.
    pub(crate) fn at_creation(key: Option<KeyVersion>) -> StreamEncryption {
        StreamEncryption { epoch: u64::from(key.is_some()), key, ..StreamEncryption::default() }
    }

    /// The retired keys, and then the key for new batches.
    pub fn needed_keys(&self) -> impl Iterator<Item = &KeyVersion> {
        self.retired.iter().map(|retired| &retired.key).chain(&self.key)
    }

    /// Whether the stream needs any key.
    pub fn is_used(&self) -> bool {
        self.needed_keys().next().is_some()
    }

    pub(crate) fn is_default(&self) -> bool {
        *self == StreamEncryption::default()
    }

    /// Whether the current key cannot be retired.
    pub(crate) fn is_full(&self) -> bool {
        self.key.is_some() && self.retired.len() >= RETIRED_KEYS_MAX
    }

    /// Starts an epoch with this key, unless it is the current one.
    pub(crate) fn switch_to(&mut self, key: Option<KeyVersion>) {
        if self.key == key {
            return;
        }
        self.epoch = self.epoch.saturating_add(1);
        self.is_changing |= self.key.as_ref().map(|key| &key.name) != key.as_ref().map(|key| &key.name);
        self.retired.retain(|retired| Some(&retired.key) != key.as_ref());
        match std::mem::replace(&mut self.key, key) {
            Some(key) => self.retired.push(RetiredKey { key, until_epoch: self.epoch }),
            None => self.plain_until_epoch = Some(self.epoch),
        }
    }

    /// The keys after all shards have reached these epochs.
    pub(crate) fn confirmed(&self, reached: KeyEpochs) -> StreamEncryption {
        let mut next = self.clone();
        next.is_changing &= reached.fenced < self.epoch;
        next.retired.retain(|retired| reached.oldest < retired.until_epoch);
        next.plain_until_epoch = self.plain_until_epoch.filter(|epoch| reached.oldest < *epoch);
        next
    }
}

impl Stream {
    /// Whether the stream encrypts new records.
    pub fn encryption_state(&self) -> EncryptionState {
        match &self.encryption.key {
            Some(_) if self.encryption.is_changing => EncryptionState::Starting,
            Some(_) => EncryptionState::Encrypted,
            None if self.settings.encryption_key.is_some() => EncryptionState::MarkedOnly,
            None => EncryptionState::Plain,
        }
    }
}

impl Catalog {
    /// The change that the reports of a stream's shards call for.
    pub fn encryption_step(&self, stream: &Stream, observed: &Observations) -> Option<EncryptionChange> {
        let epoch = stream.encryption.epoch;
        let may_have_lost_changes =
            self.rollback.is_some() || self.cluster().is_some_and(|cluster| !cluster.former.is_empty());
        if epoch == 0 && !may_have_lost_changes {
            return None;
        }
        let mut reached = KeyEpochs { fenced: epoch, oldest: epoch };
        for shard in stream.shards.iter() {
            let report = observed.get(&shard.group);
            let KeyEpochs { fenced, oldest } = report.map(|report| report.key_epochs).unwrap_or_default();
            if fenced > epoch {
                return Some(EncryptionChange::SkipEpochs {
                    stream: stream.name.clone(),
                    id: stream.id,
                    logged: fenced,
                });
            }
            if shard.closed_at().is_none() && report.is_none_or(|report| report.sealed_at.is_none()) {
                reached.fenced = reached.fenced.min(fenced);
            }
            reached.oldest = reached.oldest.min(oldest);
        }
        let has_effect = stream.encryption.confirmed(reached) != stream.encryption;
        has_effect.then(|| EncryptionChange::Confirm { stream: stream.name.clone(), id: stream.id, reached })
    }
}
