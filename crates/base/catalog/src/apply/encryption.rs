//! Changes the cluster's encryption keys and mode, and binds the affected streams in the same revision.

use std::collections::BTreeSet;
use std::sync::Arc;

use thalweg_types::{KeyName, KeyVersion, StreamName};

use crate::encryption::keys::{EARLIER_KEYS_MAX, KEY_NAMES_MAX, NamedKey};
use crate::encryption::{listed, refused};
use crate::settings::stream_settings::ENCRYPTION_KEY_CHARS_MAX;
use crate::{
    Applied, Catalog, EncryptionChange, EncryptionMode, FIREHOSE_PREFIX, KeyRotation, KmsKey, Outcome, Refusal,
    StreamEncryption, tags,
};

impl Catalog {
    pub(super) fn change_encryption(&mut self, change: &EncryptionChange) -> Outcome {
        let applied = match change {
            EncryptionChange::SetMode(mode) => {
                self.keys_for_mode(*mode)?;
                changed_if(std::mem::replace(&mut self.encryption_mode, *mode) != *mode)
            }
            EncryptionChange::Rotate(rotations) => {
                let mut is_changed = false;
                for rotation in rotations {
                    is_changed |= self.rotate_key(rotation);
                }
                changed_if(is_changed)
            }
            EncryptionChange::PutKmsKey { name, key } => self.put_kms_key(name, key)?,
            EncryptionChange::RemoveKey(name) => self.remove_encryption_key(name)?,
            EncryptionChange::Confirm { stream, id, reached } => {
                let confirmed = self.observed_stream(stream, *id)?.encryption.confirmed(*reached);
                // The stream may have had too many keys to follow a rotation.
                changed_if(self.set_encryption(stream, confirmed) | self.rebind(stream))
            }
            EncryptionChange::SkipEpochs { stream, id, logged } => {
                let mut encryption = self.observed_stream(stream, *id)?.encryption.clone();
                if encryption.epoch < *logged {
                    encryption.epoch = logged.saturating_add(1);
                }
                changed_if(self.set_encryption(stream, encryption))
            }
        };
        if applied == Applied::Changed && change.binds_streams() {
            for name in self.streams.by_name().clone().keys() {
                self.rebind(name);
            }
        }
        Ok(applied)
    }

    /// The keys that `mode` would give to streams that have none. Fails if it cannot give one to each stream that it covers.
    pub(crate) fn keys_for_mode(&self, mode: EncryptionMode) -> Result<BTreeSet<KeyVersion>, Refusal> {
        if !mode.is_off() && self.encryption_keys.is_empty() {
            return Err(refused(
                "the cluster has no encryption keys; set `encryption_key_file` on all nodes, or add a key with `thalweg \
                 admin encryption add-kms-key`",
            ));
        }
        let Ok(default) = self.first_key(mode, None) else {
            return Err(refused(
                "encrypting all streams requires a key named `default`; add it to `encryption_key_file` on all nodes, or \
                 with `thalweg admin encryption add-kms-key`",
            ));
        };
        let mut keys = BTreeSet::from_iter(default);
        let mut unresolved = Vec::new();
        for stream in self.streams().filter(|stream| stream.is_bindable() && stream.encryption.key.is_none()) {
            let Some(mark) = stream.encryption_mark() else { continue };
            match self.first_key(mode, Some(&mark)) {
                Ok(key) => keys.extend(key),
                Err(_) => unresolved.push(format!("`{}` (marked with `{}`)", stream.name, tags::shown(&mark))),
            }
        }
        if unresolved.is_empty() {
            return Ok(keys);
        }
        Err(refused(format!(
            "there is no encryption key for {}; add a key with that name, or one named `default`",
            listed("stream", &unresolved)
        )))
    }

    /// Returns whether the rotation had an effect.
    fn rotate_key(&mut self, rotation: &KeyRotation) -> bool {
        let mut earlier = match self.encryption_keys.get(&rotation.name).map(Arc::as_ref) {
            None if self.encryption_keys.len() < KEY_NAMES_MAX => Vec::new(),
            Some(NamedKey::File { current, earlier }) if rotation.from == Some(*current) && rotation.to != *current => {
                earlier.clone()
            }
            _ => return false,
        };
        for line in rotation.earlier.iter().chain(&rotation.from) {
            earlier.retain(|known| known != line);
            earlier.push(*line);
        }
        earlier.retain(|line| *line != rotation.to);
        earlier.drain(..earlier.len().saturating_sub(EARLIER_KEYS_MAX));
        self.encryption_keys.insert(rotation.name.clone(), Arc::new(NamedKey::File { current: rotation.to, earlier }));
        true
    }

    /// Checks whether a key in AWS KMS may be added under this name.
    pub fn check_kms_key(&self, name: &KeyName, key: &KmsKey) -> Result<(), Refusal> {
        if !(1..=ENCRYPTION_KEY_CHARS_MAX).contains(&key.key_id.len()) || key.key_id.contains(char::is_control) {
            return Err(refused(format!(
                "a KMS key ID must be 1 to {ENCRYPTION_KEY_CHARS_MAX} bytes long, without control characters"
            )));
        }
        if self.place(&key.connection).is_none() {
            return Err(Refusal::PlaceUnknown { name: tags::shown(&key.connection) });
        }
        match self.encryption_key(name) {
            Some(known) if known.fingerprint.is_some() => {
                Err(refused(format!("`{name}` is already the name of a key from the key file; choose another name")))
            }
            None if self.encryption_keys.len() >= KEY_NAMES_MAX => Err(refused(format!(
                "the cluster already has the maximum of {KEY_NAMES_MAX} encryption keys; remove one that is unused"
            ))),
            _ => Ok(()),
        }
    }

    fn put_kms_key(&mut self, name: &KeyName, key: &KmsKey) -> Outcome {
        self.check_kms_key(name, key)?;
        if self.kms_key(name) == Some(key) {
            return Ok(Applied::Unchanged);
        }
        self.encryption_keys.insert(name.clone(), Arc::new(NamedKey::Kms(key.clone())));
        Ok(Applied::Changed)
    }

    fn remove_encryption_key(&mut self, name: &KeyName) -> Outcome {
        if !self.encryption_keys.contains_key(name) {
            return Ok(Applied::Unchanged);
        }
        let needed = self.needed_keys().into_iter().filter(|(key, _)| key.name == *name);
        let streams = BTreeSet::from_iter(needed.flat_map(|(_, streams)| streams).map(|stream| format!("`{stream}`")));
        if !streams.is_empty() {
            return Err(refused(format!(
                "encryption key `{name}` is needed by {}; delete such a stream, or give it another key and wait until \
                 its earlier records expire",
                listed("stream", &Vec::from_iter(streams))
            )));
        }
        if name.as_str() == KeyName::DEFAULT && self.encryption_mode == EncryptionMode::All {
            return Err(refused(
                "encryption key `default` is needed for new streams; run `thalweg admin encryption disable` first",
            ));
        }
        self.encryption_keys.remove(name);
        Ok(Applied::Changed)
    }

    /// Gives a stream the key that is due, and returns whether it had another one.
    pub(super) fn rebind(&mut self, name: &StreamName) -> bool {
        let Some(stream) = self.stream(name).filter(|stream| !stream.encryption.is_full()) else { return false };
        let Some(key) = self.due_key(stream) else { return false };
        let mut encryption = stream.encryption.clone();
        encryption.switch_to(Some(key));
        self.set_encryption(name, encryption)
    }

    /// Returns whether the stream had other keys.
    pub(super) fn set_encryption(&mut self, name: &StreamName, encryption: StreamEncryption) -> bool {
        let differs = self.stream(name).is_some_and(|stream| stream.encryption != encryption);
        if differs && let Ok(stream) = self.stream_mut(name) {
            stream.encryption = encryption;
            stream.refresh_status();
        }
        differs
    }

    /// Applies a change of a job. The job of a Firehose delivery stream contains the mark of its stream.
    pub(super) fn with_firehose_mark(
        &mut self,
        name: &StreamName,
        change: impl FnOnce(&mut Catalog) -> Outcome,
    ) -> Outcome {
        let Some(before) = self.stream(name).filter(|_| name.local().starts_with(FIREHOSE_PREFIX)).cloned() else {
            return change(self);
        };
        let mut next = self.clone();
        let applied = change(&mut next)?;
        let mark = next.known_stream(name)?.encryption_mark();
        if mark != before.encryption_mark() {
            next.set_encryption(name, self.requested_encryption(&before, mark.as_deref())?);
        }
        *self = next;
        Ok(applied)
    }
}

fn changed_if(is_changed: bool) -> Applied {
    if is_changed { Applied::Changed } else { Applied::Unchanged }
}
