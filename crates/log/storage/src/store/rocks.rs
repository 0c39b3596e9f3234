//! The record store on disk: RocksDB.
//!
//! RocksDB's own write-ahead log is off. `commit` flushes both column families atomically, and until then the node's
//! log still has all entries. Payloads go to blob files, so that the tree contains only keys and references and
//! compactions rewrite little. RocksDB deletes a blob file when nothing refers to it any more. When half the bytes of
//! all blob files are dropped, the live entries are written into new ones: `rocks/blob_rewrite.rs`.
//!
//! After an error from which RocksDB does not recover, the database is opened again: `rocks/background.rs`.
//!
//! Options: `rocks/options.rs`. Why blob files and not ingested files: docs/decisions.md.

mod aside;
mod background;
mod blob_rewrite;
#[cfg(test)]
mod blob_rewrite_test;
mod database;
mod direct_io;
#[cfg(test)]
mod flipped_bit_test;
mod manifest;
mod options;

use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

use bytes::Bytes;
use parking_lot::RwLock;
use rocksdb::ErrorKind;
use thalweg_types::GroupId;

use self::background::Background;
use self::database::Database;
use super::{AtEntry, Change, RecordStore, Reference};
use crate::{LogEntry, StoreError};

/// How a record store uses memory and the disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RocksOptions {
    /// Most bytes in memory that are yet to be written out. Default [`RocksStore::BUFFER_BYTES`].
    pub buffer_bytes: usize,
    /// Whether to write past the page cache where the file system can do it. Default yes.
    pub direct_io: bool,
}

impl Default for RocksOptions {
    fn default() -> Self {
        RocksOptions { buffer_bytes: RocksStore::BUFFER_BYTES, direct_io: true }
    }
}

/// The record store of a node, on disk.
pub struct RocksStore {
    dir: PathBuf,
    options: RocksOptions,
    background: Arc<Background>,
    /// None after the database could not be opened again.
    database: RwLock<Option<Database>>,
    /// The size as last seen, for callers that must not wait while the database is opened again.
    bytes_seen: AtomicU64,
}

impl fmt::Debug for RocksStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RocksStore").field("dir", &self.dir).finish_non_exhaustive()
    }
}

impl RocksStore {
    /// The default number of bytes in memory that are yet to be written out.
    pub const BUFFER_BYTES: usize = 256 * 1024 * 1024;

    /// Opens the store in `dir`. Creates it if it is missing.
    pub fn open(dir: &Path) -> Result<RocksStore, StoreError> {
        RocksStore::open_with(dir, RocksOptions::default())
    }

    /// As [`Self::open`], with other options than the default ones.
    pub fn open_with(dir: &Path, options: RocksOptions) -> Result<RocksStore, StoreError> {
        aside::unmark(dir);
        let background = Arc::new(Background::default());
        let database = RwLock::new(Some(Database::open(dir, options, background.clone())?));
        Ok(RocksStore { dir: dir.to_owned(), options, background, database, bytes_seen: AtomicU64::new(0) })
    }

    /// As [`Self::open_with`]. If the files are damaged, they are set aside and an empty store takes their place,
    /// for a node to which other nodes can send all records again. Refused if less than the store's size is free on
    /// the disk, which is asked only then.
    pub fn open_or_put_aside(
        dir: &Path,
        options: RocksOptions,
        free_bytes: impl FnOnce() -> u64,
    ) -> Result<RocksStore, StoreError> {
        let marked = aside::marked(dir).map_or(Ok(()), |reason| Err(StoreError::Damaged(reason)));
        match marked.and_then(|()| RocksStore::open_with(dir, options)) {
            Err(StoreError::Damaged(reason)) => {
                aside::set_aside(dir, free_bytes(), &reason)?;
                RocksStore::open_with(dir, options)
            }
            opened => opened,
        }
    }

    /// Why [`Self::open_or_put_aside`] could not put the store in `dir` aside with `free_bytes` free on the disk.
    pub fn check_put_aside(dir: &Path, free_bytes: u64) -> Result<(), String> {
        aside::destination(dir, free_bytes).map(|_| ())
    }

    /// Calls the database, which is not closed during the call.
    fn with<T>(&self, call: impl FnOnce(&Database) -> Result<T, StoreError>) -> Result<T, StoreError> {
        match &*self.database.read() {
            Some(database) => call(database),
            None => Err(StoreError::Failed("the record store has not been reopened yet".into())),
        }
    }

    /// Checks that the disk accepts writes, so that the database is not closed in vain: while it is open, it serves
    /// reads.
    fn try_disk(&self) -> Result<(), StoreError> {
        let probe = self.dir.join("probe");
        let tried = std::fs::File::create(&probe).and_then(|file| file.sync_all());
        let _ = std::fs::remove_file(&probe);
        tried.map_err(|error| StoreError::Failed(format!("writing to {}: {error}", self.dir.display())))
    }
}

impl RecordStore for RocksStore {
    fn metas(&self) -> Result<Vec<(GroupId, Bytes)>, StoreError> {
        self.with(Database::metas)
    }

    fn node(&self) -> Result<Option<Bytes>, StoreError> {
        self.with(Database::node)
    }

    fn put(&self, group: GroupId, entries: &[LogEntry]) -> Result<(), StoreError> {
        self.with(|database| database.put(group, entries))
    }

    fn refer(&self, group: GroupId, references: &[Reference]) -> Result<(), StoreError> {
        self.with(|database| database.refer(group, references))
    }

    fn write_out(&self) -> Result<(), StoreError> {
        self.with(Database::write_out)
    }

    fn commit(&self, changes: &[Change]) -> Result<(), StoreError> {
        self.with(|database| database.commit(changes))
    }

    fn read(&self, group: GroupId, from: u64, to: u64, max_bytes: usize) -> Result<Vec<LogEntry>, StoreError> {
        self.with(|database| database.read(group, from, to, max_bytes))
    }

    fn references(
        &self,
        group: GroupId,
        from: u64,
        to: u64,
        max: usize,
        at_entry: AtEntry,
    ) -> Result<Vec<Reference>, StoreError> {
        self.with(|database| database.references(group, from..to, max, at_entry))
    }

    fn segments(&self) -> Result<Vec<(u64, Bytes)>, StoreError> {
        self.with(Database::segments)
    }

    fn reclaim(&self) {
        let _ = self.with(|database| {
            database.reclaim();
            Ok(())
        });
    }

    fn is_rewrite_due(&self, room: &dyn Fn() -> u64) -> bool {
        self.with(|database| Ok(database.is_rewrite_due(room))).unwrap_or(false)
    }

    fn rewrite_live(&self, room: u64) {
        let _ = self.with(|database| {
            database.rewrite_live(room);
            Ok(())
        });
    }

    /// RocksDB recovers from a full disk by itself. After any other error the database has to be closed and opened
    /// again, which loses the entries that were put since the last commit.
    fn recover(&self) -> Result<(), StoreError> {
        if let Some(database) = &*self.database.read() {
            if self.background.lacked_space() {
                match database.resume() {
                    Ok(()) => return Ok(()),
                    Err(error) if error.kind() == ErrorKind::Busy => {
                        return Err(StoreError::Failed(error.into_string()));
                    }
                    Err(_) => {}
                }
            }
            self.try_disk()?;
            self.background.set_reopening(true);
            database.cancel();
        }
        let mut database = self.database.write();
        // Must be closed first, because it locks the files.
        *database = None;
        self.background.set_reopening(false);
        *database = Some(Database::open(&self.dir, self.options, self.background.clone())?);
        Ok(())
    }

    fn damage(&self) -> Option<String> {
        self.background.damage()
    }

    fn stop(&self) {
        self.background.stop();
        let _ = self.with(|database| {
            database.cancel();
            Ok(())
        });
    }

    fn bytes_on_disk(&self) -> u64 {
        if let Some(database) = self.database.try_read().as_deref().and_then(Option::as_ref) {
            self.bytes_seen.store(database.bytes_on_disk(), Relaxed);
        }
        self.bytes_seen.load(Relaxed)
    }
}
