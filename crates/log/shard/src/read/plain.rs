//! Turns stored batches into batches whose records can be parsed.
//!
//! Holds: this is the only place where a shard decrypts. Code that only copies, counts or trims batches uses [`DataEntry`],
//! and needs no key. A batch that cannot be decrypted is an error: it is never skipped, and never repaired, because its
//! checksum shows that the other replicas have the same bytes.

use bytes::Bytes;
use thalweg_encryption::KeyError;
use thalweg_types::{Envelope, is_encrypted};

use super::{DataEntry, ReadError};
use crate::command::EntryFacts;
use crate::replica::Replica;

/// A batch as its producer sent it, or a copy of some of its records. It must not be stored.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct PlainEntry {
    /// Its place and arrival.
    pub facts: EntryFacts,
    /// The batch, which is not encrypted.
    pub batch: Bytes,
}

/// The form in which a reader receives encrypted batches.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Form {
    /// Decrypted.
    Plain,
    /// Still encrypted, as backups need them.
    Stored,
}

impl Replica {
    /// Decrypts a batch of this shard. A batch that is not encrypted is returned without a copy.
    pub async fn decrypt(&self, DataEntry { facts, batch }: DataEntry) -> Result<PlainEntry, ReadError> {
        if !is_encrypted(&batch) {
            return Ok(PlainEntry { facts, batch });
        }
        let decrypted = self.node().options.keyring.decrypt(self.spec().stream_id, batch).await;
        Ok(PlainEntry { facts, batch: decrypted.map_err(|error| ReadError::Key { batch: facts, error })? })
    }

    /// Checks that the node still has the key of a batch. A cache calls this before it serves decrypted records.
    pub(crate) async fn check_read_key(&self, entry: &DataEntry) -> Result<(), ReadError> {
        if !is_encrypted(&entry.batch) {
            return Ok(());
        }
        let envelope = Envelope::of(&entry.batch).map_err(|error| ReadError::damaged(entry.facts.index, &error))?;
        let key = self.node().options.keyring.read_key(self.spec().stream_id, envelope.key()).await;
        key.map(drop).map_err(|error| ReadError::Key { batch: entry.facts, error })
    }

    /// Checks that the node has the key for new batches, if the stream is encrypted.
    pub async fn check_write_key(&self) -> Result<(), KeyError> {
        let spec = self.spec();
        let Some(version) = &spec.encryption_key else { return Ok(()) };
        self.node().options.keyring.write_key(spec.stream_id, version).await.map(drop)
    }

    /// Whether the stream is encrypted, or has been.
    pub(crate) fn may_be_encrypted(&self) -> bool {
        self.spec().key_epoch > 0
    }

    /// How many copies of a page are in memory while it is read: the stored one, and perhaps a decrypted one.
    pub(crate) fn page_copies(&self, form: Form) -> usize {
        if form == Form::Plain && self.may_be_encrypted() { 2 } else { 1 }
    }
}
