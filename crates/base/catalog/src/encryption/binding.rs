//! Chooses the key of a stream from its *mark*, which is the free text that a client gave as its encryption key.
//!
//! Holds: without a request, a binding changes only from none to a key, from `default` to the stream's own key, or to the
//! current key of the same name.

use thalweg_types::{KeyName, KeyVersion, StreamName};

use super::refused;
use super::stream_keys::RETIRED_KEYS_MAX;
use crate::{Catalog, EncryptionMode, Refusal, Stream, StreamEncryption, StreamStatus, tags};

/// The forms of a mark, from the longest to the shortest: the ARN, `alias/NAME` or `key/NAME`, and `NAME`.
fn forms(mark: &str) -> [&str; 3] {
    let resource = mark.strip_prefix("arn:").and_then(|arn| arn.splitn(5, ':').nth(4)).unwrap_or(mark);
    [mark, resource, resource.strip_prefix("alias/").or(resource.strip_prefix("key/")).unwrap_or(resource)]
}

/// The key names that a mark may stand for, in order of precedence.
pub(super) fn names_in(mark: &str) -> impl Iterator<Item = KeyName> {
    forms(mark).into_iter().filter_map(|form| form.parse().ok())
}

impl Stream {
    pub(crate) fn encryption_mark(&self) -> Option<String> {
        self.settings.encryption_key.clone().or_else(|| self.firehose_key())
    }

    /// Whether the cluster chooses the key. A loading stream has the keys of its backup, and lease tables have no batches.
    pub(crate) fn is_bindable(&self) -> bool {
        self.status != StreamStatus::Deleting && self.loading.is_none() && !self.name.is_internal()
    }
}

impl Catalog {
    /// The key that a mark names, by its name or by its ID in AWS KMS.
    pub(super) fn key_named_by(&self, mark: &str) -> Option<KeyVersion> {
        names_in(mark).find_map(|name| self.encryption_key(&name)).or_else(|| {
            // Two ARNs with the same alias may belong to different accounts, so one side must match in full.
            let has_id = |id: &str| forms(mark).contains(&id) || forms(id).contains(&mark);
            let (name, _) = self.kms_keys().find(|(_, key)| has_id(&key.key_id))?;
            Some(KeyVersion::kms(name.clone()))
        })
    }

    fn key_or_default(&self, mark: Option<&str>) -> Result<KeyVersion, Refusal> {
        let key = mark.and_then(|mark| self.key_named_by(mark)).or_else(|| self.encryption_key(&KeyName::default()));
        key.ok_or_else(|| Refusal::EncryptionKeyUnknown { key: tags::shown(mark.unwrap_or(KeyName::DEFAULT)) })
    }

    /// The key that `mode` gives to a stream that has none.
    pub(crate) fn first_key(&self, mode: EncryptionMode, mark: Option<&str>) -> Result<Option<KeyVersion>, Refusal> {
        match (mode, mark) {
            (EncryptionMode::Off, _) | (EncryptionMode::Marked, None) => Ok(None),
            (EncryptionMode::Marked | EncryptionMode::All, _) => self.key_or_default(mark).map(Some),
        }
    }

    /// The keys of a stream that is being created.
    pub(crate) fn new_encryption(&self, name: &StreamName, mark: Option<&str>) -> Result<StreamEncryption, Refusal> {
        let key = if name.is_internal() { None } else { self.first_key(self.encryption_mode, mark)? };
        Ok(StreamEncryption::at_creation(key))
    }

    /// The keys of a stream after a client has set or cleared its mark.
    pub(crate) fn requested_encryption(
        &self,
        stream: &Stream,
        mark: Option<&str>,
    ) -> Result<StreamEncryption, Refusal> {
        let mut encryption = stream.encryption.clone();
        let key = match (&encryption.key, mark) {
            // A restored stream may be bound to a name that this cluster does not know yet.
            (Some(key), Some(mark))
                if stream.encryption_mark().as_deref() == Some(mark)
                    || self.key_named_by(mark).is_none() && names_in(mark).any(|name| name == key.name) =>
            {
                return Ok(encryption);
            }
            (Some(_), Some(_)) => Some(self.key_or_default(mark)?),
            (None, _) | (_, None) => self.first_key(self.encryption_mode, mark)?,
        };
        if key != encryption.key && encryption.is_full() {
            return Err(refused(too_many_keys(&stream.name)));
        }
        encryption.switch_to(key);
        Ok(encryption)
    }

    /// The key to which a stream should change without a request, if there is one.
    pub(crate) fn due_key(&self, stream: &Stream) -> Option<KeyVersion> {
        if !stream.is_bindable() {
            return None;
        }
        let Some(key) = &stream.encryption.key else {
            // A restored stream whose mark names no key stays marked, and `status` reports it.
            return self.first_key(self.encryption_mode, stream.encryption_mark().as_deref()).ok()?;
        };
        let unresolved = stream.encryption_mark().filter(|_| key.name.as_str() == KeyName::DEFAULT);
        let own = unresolved.and_then(|mark| self.key_named_by(&mark));
        own.or_else(|| self.encryption_key(&key.name)).filter(|due| due != key)
    }
}

pub(super) fn too_many_keys(stream: &StreamName) -> String {
    format!(
        "stream `{stream}` cannot change its encryption key, because its records already need the maximum of \
         {RETIRED_KEYS_MAX} earlier keys; trim the stream, or wait until its oldest records expire"
    )
}
