//! The RocksDB database between opening and closing.

use std::ops::Range;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use bytes::Bytes;
use rocksdb::{BoundColumnFamily, ColumnFamilyDescriptor, DB, DBRawIterator, ErrorKind, FlushOptions, WriteBatch};
use thalweg_types::GroupId;

use super::background::{Background, Listener};
use super::blob_rewrite::{self, BlobFiles};
use super::{RocksOptions, aside, manifest, options};
use crate::entry::ReadBudget;
use crate::store::keys::{NODE_KEY, log_key, meta_key, parse_log_key, parse_meta_key, parse_segment_key, segment_key};
use crate::store::value::{self, Stored};
use crate::store::{AtEntry, Change, Reference};
use crate::{LogEntry, StoreError};

pub(super) const LOG: &str = "log";
const META: &str = "meta";
/// RocksDB's properties for the bytes of all blob files, and for those of them that nothing refers to.
const BLOB_BYTES: &str = "rocksdb.live-blob-file-size";
const BLOB_BYTES_DROPPED: &str = "rocksdb.live-blob-file-garbage-size";
/// Approximate bytes of one write batch. It stays in the CPU's cache, and below the size at which the allocator asks
/// the kernel for each one.
const BATCH_BYTES: usize = 64 * 1024;
/// Bytes that one iterator reads during a check. An iterator keeps all files that exist when it begins.
const CHECK_BYTES: usize = 256 * 1024 * 1024;

/// An open database.
pub(super) struct Database {
    pub(super) db: DB,
    background: Arc<Background>,
    /// RocksDB begins no compactions by itself, because the last one failed.
    compacts_on_request: AtomicBool,
}

impl Database {
    /// Opens the database in `dir`. Creates it if it is missing.
    pub(super) fn open(
        dir: &Path,
        RocksOptions { buffer_bytes, direct_io }: RocksOptions,
        background: Arc<Background>,
    ) -> Result<Database, StoreError> {
        std::fs::create_dir_all(dir).map_err(|error| StoreError::Failed(error.to_string()))?;
        let column_families = [
            ColumnFamilyDescriptor::new("default", options::meta()),
            ColumnFamilyDescriptor::new(LOG, options::log(buffer_bytes)),
            ColumnFamilyDescriptor::new(META, options::meta()),
        ];
        manifest::check(dir)?;
        let mut options = options::database(dir, direct_io);
        options.add_event_listener(Listener(background.clone()));
        let db = DB::open_cf_descriptors(&options, dir, column_families).map_err(failed)?;
        let database = Database { db, background, compacts_on_request: AtomicBool::new(false) };
        database.drop_orphans()?;
        Ok(database)
    }

    pub(super) fn family(&self, name: &str) -> Arc<BoundColumnFamily<'_>> {
        self.db.cf_handle(name).expect("the column family was opened with the database")
    }

    /// Drops entries of groups without metadata, which a crash between `put` and `commit` leaves.
    fn drop_orphans(&self) -> Result<(), StoreError> {
        let known: std::collections::BTreeSet<GroupId> = self.metas()?.into_iter().map(|(group, _)| group).collect();
        let orphans: Vec<Change> = self
            .groups_with_entries()?
            .into_iter()
            .filter(|group| !known.contains(group))
            .map(|group| Change::DropGroup { group })
            .collect();
        if orphans.is_empty() { Ok(()) } else { self.commit(&orphans) }
    }

    /// All groups that have an entry. Needs one seek a group.
    fn groups_with_entries(&self) -> Result<Vec<GroupId>, StoreError> {
        let log = self.family(LOG);
        let mut iterator = self.db.raw_iterator_cf_opt(&log, options::read());
        let mut groups = Vec::new();
        iterator.seek_to_first();
        while let Some((group, _)) = iterator.key().and_then(parse_log_key) {
            groups.push(group);
            iterator.seek(log_key(group, u64::MAX));
        }
        iterator.status().map_err(failed)?;
        Ok(groups)
    }

    fn apply(&self, change: &Change, batch: &mut WriteBatch) {
        let (log, meta) = (self.family(LOG), self.family(META));
        match change {
            Change::Meta { group, meta: bytes } => batch.put_cf(&meta, meta_key(*group), bytes),
            Change::DropBelow { group, first } => {
                batch.delete_range_cf(&log, log_key(*group, 0), log_key(*group, *first));
            }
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

    pub(super) fn compact(&self) {
        self.background.take_failed_compaction();
        self.db.compact_range_cf_opt(&self.family(LOG), None::<&[u8]>, None::<&[u8]>, &options::reclaim());
        self.compact_on_request(self.background.take_failed_compaction());
    }

    /// Keeps RocksDB from beginning compactions by itself, or allows it again. It would repeat a failing compaction all
    /// the time, and read all its files each time.
    fn compact_on_request(&self, only: bool) {
        if self.compacts_on_request.swap(only, Relaxed) == only {
            return;
        }
        if let Some(reason) = self.background.damage() {
            aside::mark(self.db.path(), &reason);
        }
        if let Err(error) =
            self.db.set_options_cf(&self.family(LOG), &[("disable_auto_compactions", &only.to_string())])
        {
            tracing::warn!(%error, "cannot change the record store's automatic compaction setting");
        }
    }

    /// Whether every entry can be read. A compaction that reads a damaged value frees nothing, so it has to wait
    /// until a peer has repaired the value. Also false as soon as `go_on` returns false.
    fn is_intact(&self, go_on: impl Fn() -> bool) -> bool {
        let mut next = Some(Vec::new());
        while let Some(from) = next {
            if !go_on() {
                return false;
            }
            let mut iterator = self.db.raw_iterator_cf_opt(&self.family(LOG), options::read());
            iterator.seek(from);
            let mut bytes = 0;
            while let Some(value) = iterator.value().filter(|_| bytes < CHECK_BYTES) {
                bytes += value.len();
                iterator.next();
            }
            if let Err(error) = iterator.status() {
                tracing::warn!(
                    %error,
                    "a stored entry is damaged; some disk space cannot be reclaimed until it is repaired or dropped"
                );
                return false;
            }
            next = iterator.key().map(<[u8]>::to_vec);
        }
        true
    }

    fn share_to_rewrite(&self, files: BlobFiles, room: u64) -> Option<f64> {
        let (bytes, dropped) = (self.number(LOG, BLOB_BYTES), self.number(LOG, BLOB_BYTES_DROPPED));
        blob_rewrite::share_to_rewrite(files, bytes, dropped, room)
    }

    /// Sets the share of the blob files, the oldest first, whose live values compactions write into new files.
    pub(super) fn set_rewritten_share(&self, share: Option<f64>) {
        let (rewrites, share) = (share.is_some().to_string(), share.unwrap_or(0.0).to_string());
        let options = [("enable_blob_garbage_collection", &*rewrites), ("blob_garbage_collection_age_cutoff", &*share)];
        if let Err(error) = self.db.set_options_cf(&self.family(LOG), &options) {
            tracing::warn!(%error, "cannot change which files the record store rewrites");
        }
    }

    fn number(&self, family: &str, property: &str) -> u64 {
        let family = self.family(family);
        self.db.property_int_value_cf(&family, property).ok().flatten().unwrap_or(0)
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
        for item in items {
            let index = encode(item, &mut value);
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
            self.write(&batch)?;
        }
        if self.background.take_failed_compaction() {
            self.compact_on_request(true);
        }
        self.flush(&[LOG, META])
    }

    pub(super) fn write_out(&self) -> Result<(), StoreError> {
        self.flush(&[LOG])
    }

    fn flush(&self, families: &[&str]) -> Result<(), StoreError> {
        let mut wait = FlushOptions::default();
        wait.set_wait(true);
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
        if from >= to {
            return Ok(Vec::new());
        }
        self.collect(&mut self.iterator(group, from, to), group, from, max_bytes)
    }

    /// An iterator over the entries of a group from `from` up to `to`.
    fn iterator(&self, group: GroupId, from: u64, to: u64) -> DBRawIterator<'_> {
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
        let Range { start: mut next, end: to } = indexes;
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

    pub(super) fn reclaim(&self) {
        // The tree contains only keys and references, so a full compaction costs little. It drops the last references
        // to blob files, and so the files.
        self.compact();
    }

    pub(super) fn is_rewrite_due(&self, room: &dyn Fn() -> u64) -> bool {
        let is_worth_it =
            || !self.background.is_stopping() && self.share_to_rewrite(BlobFiles::Oldest, room()).is_some();
        is_worth_it() && self.is_intact(is_worth_it)
    }

    pub(super) fn rewrite_live(&self, room: u64) {
        for files in [BlobFiles::Oldest, BlobFiles::All] {
            let Some(share) = self.share_to_rewrite(files, room).filter(|_| !self.background.is_stopping()) else {
                return;
            };
            self.set_rewritten_share(Some(share));
            self.compact();
            self.set_rewritten_share(None);
        }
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
