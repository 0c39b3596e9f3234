//! The RocksDB database between opening and closing.

use std::ops::Range;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use bytes::Bytes;
use parking_lot::Mutex;
use rocksdb::{BoundColumnFamily, ColumnFamilyDescriptor, DB, DBRawIterator, ErrorKind, FlushOptions, WriteBatch};
use thalweg_types::GroupId;

use super::background::{Background, Listener};
use super::layout::Key;
use super::live::Live;
use super::plan::LEVEL_0_TABLES_MAX;
use super::reclaim::Progress;
use super::{RocksOptions, aside, manifest, options};
use crate::entry::ReadBudget;
use crate::store::keys::{NODE_KEY, log_key, meta_key, parse_log_key, parse_meta_key, parse_segment_key, segment_key};
use crate::store::value::{self, Stored};
use crate::store::{AtEntry, Change, Reference};
use crate::{LogEntry, StoreError};

pub(super) const LOG: &str = "log";
pub(super) const META: &str = "meta";
/// Approximate bytes of one write batch. It stays in the CPU's cache, and below the size at which the allocator asks
/// the kernel for each one.
const BATCH_BYTES: usize = 64 * 1024;

/// An open database.
pub(super) struct Database {
    pub(super) db: DB,
    pub(super) background: Arc<Background>,
    pub(super) live: Mutex<Live>,
    /// Held while entries are put or removed, so that no key is reused between the check of `live` and its removal.
    pub(super) writing: Mutex<()>,
    pub(super) progress: Mutex<Progress>,
}

impl Database {
    /// Opens the database in `dir`. Creates it if it is missing.
    pub(super) fn open(
        dir: &Path,
        settings: RocksOptions,
        background: Arc<Background>,
    ) -> Result<Database, StoreError> {
        std::fs::create_dir_all(dir).map_err(|error| StoreError::Failed(error.to_string()))?;
        let cache = options::cache(settings.memory_bytes);
        let column_families = [
            ColumnFamilyDescriptor::new("default", options::meta(&cache)),
            ColumnFamilyDescriptor::new(LOG, options::log(settings.memory_bytes, &cache)),
            ColumnFamilyDescriptor::new(META, options::meta(&cache)),
        ];
        manifest::check(dir)?;
        let mut options = options::database(dir, settings);
        options.add_event_listener(Listener(background.clone()));
        let db = DB::open_cf_descriptors(&options, dir, column_families).map_err(failed)?;
        background.is_reclaim_due.store(true, Relaxed);
        let database =
            Database { db, background, live: Mutex::default(), writing: Mutex::default(), progress: Mutex::default() };
        *database.live.lock() = Live::from_metas(database.metas()?);
        Ok(database)
    }

    pub(super) fn family(&self, name: &str) -> Arc<BoundColumnFamily<'_>> {
        self.db.cf_handle(name).expect("the column family was opened with the database")
    }

    /// Calls `remove` if the group's entries up to `last` are still dropped. Returns whether they were.
    pub(super) fn if_dropped(
        &self,
        last: Key,
        remove: impl FnOnce() -> Result<(), rocksdb::Error>,
    ) -> Result<bool, rocksdb::Error> {
        let _writing = self.writing.lock();
        let is_dropped = self.live.lock().is_dropped(last);
        if is_dropped { remove().map(|()| true) } else { Ok(false) }
    }

    fn apply(&self, change: &Change, batch: &mut WriteBatch) {
        let (log, meta) = (self.family(LOG), self.family(META));
        match change {
            Change::Meta { group, meta: bytes } => batch.put_cf(&meta, meta_key(*group), bytes),
            Change::DropBelow { .. } => {}
            // The next incarnation uses the same keys, so this drop needs a tombstone at once.
            Change::DropGroup { group } => {
                batch.delete_range_cf(&log, log_key(*group, 0), log_key(*group, u64::MAX));
                batch.delete_cf(&meta, meta_key(*group));
            }
            Change::Node { meta: bytes } => batch.put_cf(&meta, NODE_KEY, bytes),
            Change::Segment { segment, contents: Some(bytes) } => batch.put_cf(&meta, segment_key(*segment), bytes),
            Change::Segment { segment, contents: None } => batch.delete_cf(&meta, segment_key(*segment)),
        }
    }

    fn write(&self, batch: &WriteBatch) -> Result<(), StoreError> {
        self.db.write_opt(batch, &options::write()).map_err(|error| self.on_refusal(error))
    }

    /// Records why RocksDB refused a write. After damage the store is marked, because it would fail again after a
    /// restart.
    fn on_refusal(&self, error: rocksdb::Error) -> StoreError {
        self.background.on_refusal(&error);
        let refused = failed(error);
        if let StoreError::Damaged(reason) = &refused {
            aside::mark(self.db.path(), reason);
        }
        refused
    }

    /// Reads contiguous, intact entries. Stops before an entry that cannot be read, and returns its error if it is the
    /// first.
    fn collect(
        &self,
        iterator: &mut DBRawIterator<'_>,
        group: GroupId,
        from: u64,
        max_bytes: usize,
    ) -> Result<Vec<LogEntry>, StoreError> {
        let mut budget = ReadBudget::new(max_bytes);
        let mut entries = Vec::new();
        loop {
            let index = from + entries.len() as u64;
            let mut read = read_one(iterator, group, index);
            let is_damaged = matches!(read, Err(StoreError::Corrupt { .. }));
            if is_damaged && let Err(error) = iterator.status() {
                self.background.note_damaged_table(&error);
            }
            if is_damaged && let Some(copy) = self.read_copy(group, index) {
                read = Ok(Some(copy));
            }
            let entry = match read {
                Ok(Some(Stored::Entry(entry))) => entry,
                Err(error) if entries.is_empty() => return Err(error),
                Ok(_) | Err(_) => return Ok(entries),
            };
            if !budget.take(entry.byte_count()) {
                return Ok(entries);
            }
            entries.push(entry);
            budget.end_if_nearly_spent();
            if budget.is_spent() {
                return Ok(entries);
            }
            if is_damaged {
                iterator.seek(log_key(group, index + 1));
            } else {
                iterator.next();
            }
        }
    }

    /// The copy from a peer of an entry in a damaged block, if there is one. An iterator fails at the damaged block
    /// although the copy is newer, because it reads all tables at once. A look-up of the key ends at the newest table
    /// that has it.
    fn read_copy(&self, group: GroupId, index: u64) -> Option<Stored> {
        let found = self.db.get_pinned_cf_opt(&self.family(LOG), log_key(group, index), &options::read());
        let bytes = found.ok().flatten()?;
        value::decode(group, index, Bytes::copy_from_slice(&bytes))
    }

    /// Sets the share of the blob files, the oldest first, whose live values compactions write into new files. False if
    /// that failed.
    pub(super) fn set_rewritten_share(&self, share: Option<f64>) -> bool {
        let (rewrites, share) = (share.is_some().to_string(), share.unwrap_or(0.0).to_string());
        let options = [("enable_blob_garbage_collection", &*rewrites), ("blob_garbage_collection_age_cutoff", &*share)];
        let set = self.db.set_options_cf(&self.family(LOG), &options);
        set.inspect_err(|error| tracing::warn!(%error, "cannot change which files the record store rewrites")).is_ok()
    }

    fn number(&self, family: &str, property: &str) -> u64 {
        let family = self.family(family);
        self.db.property_value_cf(&family, property).ok().flatten().and_then(|text| text.parse().ok()).unwrap_or(0)
    }
}

/// The methods of [`RecordStore`](crate::RecordStore).
impl Database {
    pub(super) fn metas(&self) -> Result<Vec<(GroupId, Bytes)>, StoreError> {
        let meta = self.family(META);
        let mut iterator = self.db.raw_iterator_cf(&meta);
        let mut metas = Vec::new();
        iterator.seek_to_first();
        while let Some((key, value)) = iterator.item() {
            if key != NODE_KEY && parse_segment_key(key).is_none() {
                let group = parse_meta_key(key).ok_or_else(|| StoreError::Failed("unknown key in `meta`".into()))?;
                metas.push((group, Bytes::copy_from_slice(value)));
            }
            iterator.next();
        }
        iterator.status().map_err(failed)?;
        Ok(metas)
    }

    pub(super) fn node(&self) -> Result<Option<Bytes>, StoreError> {
        let node = self.db.get_cf(&self.family(META), NODE_KEY).map_err(failed)?;
        Ok(node.map(Bytes::from))
    }

    pub(super) fn put(&self, group: GroupId, entries: &[LogEntry]) -> Result<(), StoreError> {
        self.put_values(group, entries, |entry, value| {
            value::encode(group, entry, value);
            entry.index
        })
    }

    pub(super) fn refer(&self, group: GroupId, references: &[Reference]) -> Result<(), StoreError> {
        self.put_values(group, references, |reference, value| {
            value::encode_reference(group, reference.index, reference.position, value);
            reference.index
        })
    }

    /// Stages a value for each item. `encode` replaces the content of the buffer, and returns the item's log index.
    fn put_values<T>(
        &self,
        group: GroupId,
        items: &[T],
        encode: impl Fn(&T, &mut Vec<u8>) -> u64,
    ) -> Result<(), StoreError> {
        let log = self.family(LOG);
        let mut batch = WriteBatch::default();
        let mut value = Vec::new();
        let _writing = self.writing.lock();
        for item in items {
            let index = encode(item, &mut value);
            self.live.lock().on_put(group, index..index.saturating_add(1), value.len() as u64);
            batch.put_cf(&log, log_key(group, index), &value);
            if batch.size_in_bytes() >= BATCH_BYTES {
                self.write(&std::mem::take(&mut batch))?;
            }
        }
        if batch.is_empty() { Ok(()) } else { self.write(&batch) }
    }

    pub(super) fn commit(&self, changes: &[Change]) -> Result<(), StoreError> {
        let mut batch = WriteBatch::default();
        changes.iter().for_each(|change| self.apply(change, &mut batch));
        if !batch.is_empty() {
            let _writing = self.writing.lock();
            self.write(&batch)?;
        }
        self.flush_all()?;
        let has_dropped = self.live.lock().on_committed(changes);
        let level_0 = self.number(LOG, "rocksdb.num-files-at-level0");
        if has_dropped || level_0 >= LEVEL_0_TABLES_MAX as u64 || !self.background.damaged_tables().is_empty() {
            self.background.is_reclaim_due.store(true, Relaxed);
        }
        Ok(())
    }

    pub(super) fn write_out(&self, waits: bool) -> Result<(), StoreError> {
        self.flush(&[LOG], waits)
    }

    pub(super) fn flush_all(&self) -> Result<(), StoreError> {
        self.flush(&[LOG, META], true)
    }

    fn flush(&self, families: &[&str], waits: bool) -> Result<(), StoreError> {
        let mut wait = FlushOptions::default();
        wait.set_wait(waits);
        let families: Vec<_> = families.iter().map(|name| self.family(name)).collect();
        let families: Vec<_> = families.iter().collect();
        self.db.flush_cfs_opt(&families, &wait).map_err(|error| self.on_refusal(error))
    }

    pub(super) fn read(
        &self,
        group: GroupId,
        from: u64,
        to: u64,
        max_bytes: usize,
    ) -> Result<Vec<LogEntry>, StoreError> {
        if from >= to || from < self.live.lock().first(group) {
            return Ok(Vec::new());
        }
        self.collect(&mut self.iterator(group, from, to), group, from, max_bytes)
    }

    /// An iterator over the entries of a group from `from` up to `to`.
    pub(super) fn iterator(&self, group: GroupId, from: u64, to: u64) -> DBRawIterator<'_> {
        let mut read = options::read();
        read.set_iterate_upper_bound(log_key(group, to).to_vec());
        let mut iterator = self.db.raw_iterator_cf_opt(&self.family(LOG), read);
        iterator.seek(log_key(group, from));
        iterator
    }

    pub(super) fn references(
        &self,
        group: GroupId,
        indexes: Range<u64>,
        max: usize,
        at_entry: AtEntry,
    ) -> Result<Vec<Reference>, StoreError> {
        let mut next = indexes.start.max(self.live.lock().first(group));
        let to = indexes.end;
        let mut references = Vec::new();
        while next < to {
            let mut iterator = self.iterator(group, next, to);
            while references.len() < max
                && let Some((key, bytes)) = iterator.item()
            {
                let index = parse_log_key(key).map(|(_, index)| index);
                let stored = index.and_then(|index| value::decode(group, index, Bytes::copy_from_slice(bytes)));
                match (index, stored) {
                    (Some(index), Some(Stored::Reference(position))) => references.push(Reference { index, position }),
                    _ if at_entry == AtEntry::Stop => return Ok(references),
                    _ => {}
                }
                next = index.map_or(next, |index| index + 1);
                iterator.next();
            }
            match iterator.status() {
                Err(error) if references.is_empty() && error.kind() == ErrorKind::Corruption => {
                    self.background.note_damaged_table(&error);
                    // As for entries: the damaged block may be that of an older table.
                    match self.read_copy(group, next) {
                        Some(Stored::Reference(position)) => return Ok(vec![Reference { index: next, position }]),
                        Some(Stored::Entry(_)) if at_entry == AtEntry::GoOn => next += 1,
                        _ => return Err(StoreError::Corrupt { group, index: next }),
                    }
                }
                Err(error) if references.is_empty() => return Err(failed(error)),
                _ => return Ok(references),
            }
        }
        Ok(references)
    }

    pub(super) fn segments(&self) -> Result<Vec<(u64, Bytes)>, StoreError> {
        let mut iterator = self.db.raw_iterator_cf(&self.family(META));
        let mut segments = Vec::new();
        iterator.seek(segment_key(0));
        while let Some((key, contents)) = iterator.item().filter(|(key, _)| *key <= &*segment_key(u64::MAX)) {
            // The key of a group may lie between them.
            if let Some(segment) = parse_segment_key(key) {
                segments.push((segment, Bytes::copy_from_slice(contents)));
            }
            iterator.next();
        }
        iterator.status().map_err(failed)?;
        Ok(segments)
    }

    /// Makes RocksDB recover from a full disk. The error says whether it is still busy with that.
    pub(super) fn resume(&self) -> Result<(), rocksdb::Error> {
        self.db.resume()
    }

    /// Ends all background work. Only reads continue.
    pub(super) fn cancel(&self) {
        self.db.cancel_all_background_work(false);
    }

    pub(super) fn bytes_on_disk(&self) -> u64 {
        let tree = |family| self.number(family, "rocksdb.total-sst-files-size");
        tree(LOG) + tree(META) + self.number(LOG, "rocksdb.total-blob-file-size")
    }
}

/// The entry at the iterator's position, if its index is `index`.
fn read_one(iterator: &DBRawIterator<'_>, group: GroupId, index: u64) -> Result<Option<Stored>, StoreError> {
    // Only the status tells an iterator at the end from one at a damaged block.
    let Some((key, bytes)) = iterator.item() else {
        return match iterator.status() {
            Ok(()) => Ok(None),
            Err(error) if error.kind() == ErrorKind::Corruption => Err(StoreError::Corrupt { group, index }),
            Err(error) => Err(failed(error)),
        };
    };
    if parse_log_key(key) != Some((group, index)) {
        return Ok(None);
    }
    value::decode(group, index, Bytes::copy_from_slice(bytes)).map(Some).ok_or(StoreError::Corrupt { group, index })
}

fn failed(error: rocksdb::Error) -> StoreError {
    match error.kind() {
        ErrorKind::Corruption => StoreError::Damaged(error.into_string()),
        _ => StoreError::Failed(error.into_string()),
    }
}
