//! Makes a damaged table unnecessary. RocksDB cannot compact such a table, even after peers have repaired its entries.
//!
//! The live entries in its intact blocks are written again. For the keys of a damaged block, another table must have
//! the entry, or else a peer has to send it. The table is then [removed](super::manifest::remove_table).
//!
//! Holds: a table is given up only when every live entry can be read without it.

use std::time::{Duration, Instant};

use bytes::Bytes;
use rocksdb::{DBRawIterator, Error, ErrorKind};

use super::database::{Database, LOG, META};
use super::layout::{Key, Table};
use super::options;
use crate::group::meta::GroupMeta;
use crate::store::Room;
use crate::store::keys::{meta_key, parse_log_key, segment_key};
use crate::store::value::{self, Stored};

/// The limits of one call.
const CALL_TIME: Duration = Duration::from_secs(2);
const CALL_BYTES: u64 = 16 * 1024 * 1024;

#[derive(Debug)]
pub(super) struct Salvage {
    /// The table is not needed for any key before this one.
    next: Key,
    copied_bytes: u64,
}

#[derive(Debug)]
pub(super) enum Outcome {
    Advanced,
    Complete,
    /// A peer has to send this entry first.
    Unreadable(Key),
    LacksRoom,
}

impl Salvage {
    pub(super) fn new(table: &Table) -> Salvage {
        Salvage { next: table.first, copied_bytes: 0 }
    }

    pub(super) fn advance(&mut self, database: &Database, table: &Table, room: Room<'_>) -> Result<Outcome, Error> {
        // The table's own space comes back at once, but that of its blobs does not, so they must not use the reserve.
        let is_affordable = self.copied_bytes <= table.bytes || room.spare_bytes >= CALL_BYTES;
        if !is_affordable || !(room.claim)(CALL_BYTES) {
            return Ok(Outcome::LacksRoom);
        }
        let Salvage { next, copied_bytes } = *self;
        let outcome = self.copy_some(database, table)?;
        if self.copied_bytes > copied_bytes {
            database.db.flush_cf(&database.family(LOG))?;
        }
        if self.next > next {
            database.background.set_salvage_stalled(table.number, false);
        }
        Ok(outcome)
    }

    fn copy_some(&mut self, database: &Database, table: &Table) -> Result<Outcome, Error> {
        let began = Instant::now();
        let bytes_max = self.copied_bytes + CALL_BYTES;
        while began.elapsed() < CALL_TIME && self.copied_bytes < bytes_max && !database.background.is_stopping() {
            let next = database.live.lock().next(self.next);
            let Some(key) = next.filter(|key| *key <= table.last) else { return Ok(Outcome::Complete) };
            let inside = seek(database, key, table.number, true);
            let found = inside.key().and_then(parse_log_key).map(|(_, index)| index);
            if found != Some(key.index) && inside.status().is_ok() {
                self.next = Key { index: found.unwrap_or(key.bucket().index.saturating_add(1)), ..key };
                continue;
            }
            // The mover must not replace or drop the entry between the read and the write.
            let _writing = database.writing.lock();
            match database.db.get_pinned_cf_opt(&database.family(LOG), key.bytes(), &options::read()) {
                Ok(Some(value)) => {
                    database.db.put_cf_opt(&database.family(LOG), key.bytes(), &value, &options::write())?;
                    self.copied_bytes += value.len() as u64;
                }
                Ok(None) => {}
                Err(error) if error.kind() != ErrorKind::Corruption => return Err(error),
                Err(_) if is_elsewhere(database, table, key) == Some(true) => {}
                Err(_) => return Ok(Outcome::Unreadable(key)),
            }
            self.next = Key { index: key.index + 1, ..key };
        }
        Ok(Outcome::Advanced)
    }
}

/// Seeks among the keys of one table, or among the entries of all others. RocksDB opens every table that it skips, so
/// the search ends with the key's bucket.
fn seek(database: &Database, key: Key, number: u64, is_inside: bool) -> DBRawIterator<'_> {
    let mut read = options::read();
    read.set_table_filter(move |properties| (properties.orig_file_number() == number) == is_inside);
    read.set_allow_unprepared_value(is_inside);
    read.set_iterate_upper_bound(key.bucket().end_bytes());
    let mut iterator = database.db.raw_iterator_cf_opt(&database.family(LOG), read);
    iterator.seek(key.bytes());
    iterator
}

/// Whether an older table has a valid value for the key. A block of level 0 can span entries that it never contained.
fn is_elsewhere(database: &Database, table: &Table, key: Key) -> Option<bool> {
    let outside = seek(database, key, table.number, false);
    let meta = |key: &[u8]| database.db.get_cf(&database.family(META), key).ok().flatten();
    // The checksum includes the key, so the value of another key does not decode.
    match value::decode(key.group, key.index, Bytes::copy_from_slice(outside.value()?))? {
        Stored::Reference(position) => Some(meta(&segment_key(position.segment)).is_some()),
        Stored::Entry(entry) => {
            let terms = GroupMeta::decode(meta(&meta_key(key.group))?.into()).ok()?.terms;
            Some(terms.term_of(key.index) == Some(entry.term))
        }
    }
}
