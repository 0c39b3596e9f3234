//! The record store on disk: RocksDB.
//!
//! RocksDB's own write-ahead log is off. `commit` flushes both column families atomically, and until then the node's
//! log still has all entries. Entries of 1 KiB or more go to blob files, and smaller ones stay in the tables. The store
//! chooses its compactions itself: `rocks/reclaim.rs`.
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
mod layout;
mod live;
mod manifest;
mod options;
mod plan;
mod reclaim;
#[cfg(test)]
mod reclaim_test;
mod salvage;

use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Instant;

use bytes::Bytes;
use parking_lot::RwLock;
use rocksdb::ErrorKind;
use thalweg_types::GroupId;

use self::background::Background;
use self::database::Database;
use super::{AtEntry, Change, Reclaimed, RecordStore, Reference, Room};
use crate::{LogEntry, StoreError};

/// How a record store uses memory and the disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RocksOptions {
    /// Memory for write buffers, table indexes and open tables. Default [`RocksStore::MEMORY_BYTES`].
    pub memory_bytes: usize,
    /// Whether to write past the page cache where the file system can do it. Default yes.
    pub direct_io: bool,
}

impl Default for RocksOptions {
    fn default() -> Self {
        RocksOptions { memory_bytes: RocksStore::MEMORY_BYTES, direct_io: true }
    }
}

/// The record store of a node, on disk.
pub struct RocksStore {
    dir: PathBuf,
    options: RocksOptions,
    background: Arc<Background>,
    /// None after the database was closed, or could not be opened again.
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
    /// The default memory. More is of little use.
    pub const MEMORY_BYTES: usize = 256 * 1024 * 1024;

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
            None => Err(StoreError::Failed("the record store is not open".into())),
        }
    }

    /// Removes the salvaged table. Other calls wait while the database is closed for that, and lose nothing.
    fn remove_salvaged(&self) -> Result<(), StoreError> {
        let mut slot = self.database.write();
        let Some(database) = slot.as_ref() else { return Ok(()) };
        let Some(table) = database.progress.lock().salvaged.take() else { return Ok(()) };
        database.flush_all()?;
        // The metadata does not include what the mover has put since its last commit.
        let live = database.live.lock().clone();
        *slot = None;
        let removed = manifest::remove_table(&self.dir, &table);
        *slot.insert(Database::open(&self.dir, self.options, self.background.clone())?).live.get_mut() = live;
        removed.map_err(|error| StoreError::Failed(error.to_string()))?;
        tracing::info!(table.number, "a damaged table of the record store was replaced");
        Ok(())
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
        self.with(|database| database.write_out(true))
    }

    fn begin_write_out(&self) -> Result<(), StoreError> {
        self.with(|database| database.write_out(false))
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

    fn is_reclaim_due(&self) -> bool {
        self.background.is_reclaim_due.load(Relaxed)
    }

    fn reclaim(&self, room: Room<'_>) -> Reclaimed {
        self.background.is_reclaim_due.store(false, Relaxed);
        let cycle = |database: &Database| Ok((reclaim::run_cycle(database, room), database.progress.lock().salvaged));
        let (mut reclaimed, salvaged) = self.with(cycle).unwrap_or_default();
        if salvaged.is_some() && (room.claim)(2 * manifest::bytes(&self.dir)) {
            match self.remove_salvaged() {
                Ok(()) => reclaimed.has_progressed = true,
                Err(error) => tracing::warn!(%error, "cannot remove a damaged table of the record store yet"),
            }
        }
        if self.damage().is_none() {
            aside::unmark(&self.dir);
        }
        reclaimed.has_progressed &= !self.background.is_stopping();
        reclaimed
    }

    /// RocksDB recovers from a full disk by itself. After any other error the database has to be closed and opened
    /// again, which loses the entries that were put since the last commit.
    fn recover(&self) -> Result<(), StoreError> {
        if self.background.is_stopping() {
            return Err(StoreError::Failed("the record store has been stopped".into()));
        }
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
        let damage = self.background.damage(Instant::now())?;
        if aside::marked(&self.dir).is_none() {
            aside::mark(&self.dir, &damage);
        }
        Some(damage)
    }

    fn stop(&self) {
        self.background.stop();
        let _ = self.with(|database| {
            database.cancel();
            Ok(())
        });
    }

    fn close(&self) {
        *self.database.write() = None;
    }

    fn bytes_on_disk(&self) -> u64 {
        if let Some(database) = self.database.try_read().as_deref().and_then(Option::as_ref) {
            self.bytes_seen.store(database.bytes_on_disk(), Relaxed);
        }
        self.bytes_seen.load(Relaxed)
    }
}
