//! Recognizes a record that two passes have refused, if the table's coverage cannot: it may be from before the table.
//!
//! A retry lists such records after the table has accepted them, in one object per hour of arrival. Each seek and each change
//! of the table begins new lists, because the table may then lack the rows.
//!
//! Holds: an entry is discarded only if this table has accepted an identical record from another pass's entry. A lost or
//! full list may cause a duplicate, but no loss.

use std::collections::{BTreeMap, BTreeSet};

use thalweg_formats::FailedRecord;
use thalweg_types::{HashKey, SequenceNumber};

use crate::error::TargetError;
use crate::error_object::number_of;
use crate::storage::{Existing, Object, Storage};

const HOUR_MS: u64 = 3_600_000;
/// An item of a list is the hash of a record, followed by the pass of its entry.
const HASH_BYTES: usize = 16;
const ITEM_BYTES: usize = HASH_BYTES + 8;
const LIST_BYTES_MAX: usize = 500_000 * ITEM_BYTES;

/// An entry of an error object that may have a twin.
pub(super) struct Entry {
    pub(super) index: usize,
    pub(super) number: SequenceNumber,
    pub(super) part: Option<u32>,
    hour: u64,
    hash: [u8; HASH_BYTES],
    pass: [u8; 8],
}

impl Entry {
    pub(super) fn of(index: usize, failed: &FailedRecord) -> Option<Entry> {
        let number = number_of(failed)?;
        let part = failed.sub_sequence_number;
        let key = failed.partition_key.as_deref().unwrap_or_default();
        let data = HashKey::of_bytes(&failed.data).0;
        let identity = format!("{number} {} {} {data} {key}", part.unwrap_or_default(), failed.arrived.0);
        let hash = HashKey::of_bytes(identity.as_bytes()).0.to_be_bytes();
        Some(Entry { index, number, part, hour: failed.arrived.0 / HOUR_MS, hash, pass: failed.pass?.to_be_bytes() })
    }
}

/// The lists of one table in one pass.
pub(super) struct Twins<'a> {
    pub(super) storage: &'a dyn Storage,
    pub(super) prefix: String,
}

impl Twins<'_> {
    /// The indexes of the entries whose twins are in the table.
    pub(super) async fn written(&self, entries: &[Entry]) -> Result<BTreeSet<usize>, TargetError> {
        let mut written = BTreeSet::new();
        for (name, entries) in self.by_list(entries) {
            let list = self.storage.get(&name).await?.unwrap_or_default();
            for item in list.as_chunks::<ITEM_BYTES>().0 {
                let (hash, pass) = item.split_at(HASH_BYTES);
                written.extend(entries.get(hash).filter(|entry| entry.pass != *pass).map(|entry| entry.index));
            }
        }
        Ok(written)
    }

    /// Lists entries that the table has accepted.
    pub(super) async fn add(&self, entries: &[Entry]) -> Result<(), TargetError> {
        for (name, entries) in self.by_list(entries) {
            let mut list = Vec::from(self.storage.get(&name).await?.unwrap_or_default());
            for entry in entries.values() {
                list.extend(entry.hash);
                list.extend(entry.pass);
            }
            list.truncate(LIST_BYTES_MAX);
            self.storage.put(Object::plain(name, list), Existing::Replace).await?;
        }
        Ok(())
    }

    fn by_list<'e>(&self, entries: &'e [Entry]) -> BTreeMap<String, BTreeMap<[u8; HASH_BYTES], &'e Entry>> {
        let mut lists: BTreeMap<_, BTreeMap<_, _>> = BTreeMap::new();
        for entry in entries {
            lists.entry(format!("{}-{}", self.prefix, entry.hour)).or_default().insert(entry.hash, entry);
        }
        lists
    }
}
