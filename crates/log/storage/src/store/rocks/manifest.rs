//! Checks RocksDB's list of files (`MANIFEST`) before RocksDB reads it, and removes damaged tables from it.
//!
//! ```text
//! blocks of 32 KiB, each of records:  crc u32 │ length u16 │ type u8 │ payload      (little endian)
//! ```
//! If a record has a type of recycled logs, which never occurs in a list of files, RocksDB 11 reads the record again
//! and again without end. One flipped bit could thus block the start of a node. RocksDB reports all other damage of
//! the list itself.

use std::io::{self, Write};
use std::path::{Path, PathBuf};

use super::layout::Table;
use crate::StoreError;

const BLOCK_BYTES: usize = 32 * 1024;
const HEADER_BYTES: usize = 7;
/// Types of records: a whole payload, or its first or last part.
const WHOLE: u8 = 1;
const FIRST: u8 = 2;
const LAST: u8 = 4;
/// Types of records in recycled logs.
const RECYCLED: [u8; 6] = [5, 6, 7, 8, 11, 131];
const CHECKSUM_DELTA: u32 = 0xa282_ead8;
/// Tags of the fields of a record.
const DELETED_FILE: u64 = 6;
const COLUMN_FAMILY: u64 = 200;
/// The entries' column family is the first that a store creates.
const LOG_FAMILY: u64 = 1;

/// Refuses a list of files that RocksDB would read without end.
pub(super) fn check(dir: &Path) -> Result<(), StoreError> {
    // If `CURRENT` or the list is missing, RocksDB reports it.
    let Ok(current) = std::fs::read_to_string(dir.join("CURRENT")) else { return Ok(()) };
    let name = current.trim_end();
    let Ok(bytes) = std::fs::read(dir.join(name)) else { return Ok(()) };
    if name.is_empty() || !bytes.chunks(BLOCK_BYTES).any(has_recycled_record) {
        return Ok(());
    }
    Err(StoreError::Damaged(format!("Corruption: the manifest `{name}` contains a record of an invalid type")))
}

fn has_recycled_record(mut block: &[u8]) -> bool {
    while block.len() >= HEADER_BYTES {
        let end = HEADER_BYTES + usize::from(u16::from_le_bytes([block[4], block[5]]));
        if RECYCLED.contains(&block[6]) {
            return true;
        }
        let Some(record) = block.get(..end).filter(|record| is_intact(record)) else { return false };
        block = &block[record.len()..];
    }
    false
}

/// Whether the checksum is right. RocksDB rotates it and adds a constant.
fn is_intact(record: &[u8]) -> bool {
    let stored = u32::from_le_bytes([record[0], record[1], record[2], record[3]]);
    let crc = stored.wrapping_sub(CHECKSUM_DELTA).rotate_left(15);
    crc == thalweg_types::crc32c(&record[6..])
}

fn current(dir: &Path) -> io::Result<PathBuf> {
    Ok(dir.join(std::fs::read_to_string(dir.join("CURRENT"))?.trim_end()))
}

pub(super) fn bytes(dir: &Path) -> u64 {
    current(dir).and_then(std::fs::metadata).map_or(0, |metadata| metadata.len())
}

/// Removes a table from the list of a closed database, atomically. RocksDB has no call that removes a table of level 0
/// without reading it. It deletes the file when it opens.
pub(super) fn remove_table(dir: &Path, table: &Table) -> io::Result<()> {
    let path = current(dir)?;
    let mut list = std::fs::read(&path)?;
    let mut payload = Vec::new();
    for mut number in [DELETED_FILE, table.level as u64, table.number, COLUMN_FAMILY, LOG_FAMILY] {
        while number >= 0x80 {
            payload.push(number as u8 | 0x80);
            number >>= 7;
        }
        payload.push(number as u8);
    }
    if !ends_with_record(&list) {
        return Err(io::Error::other("the manifest ends with an incomplete record"));
    }
    append_record(&mut list, &payload);
    let draft = dir.join("manifest.tmp");
    let mut file = std::fs::File::create(&draft)?;
    file.write_all(&list)?;
    file.sync_all()?;
    std::fs::rename(draft, path)?;
    std::fs::File::open(dir)?.sync_all()
}

/// False after a write that failed halfway. A record behind it would make the list unreadable.
fn ends_with_record(list: &[u8]) -> bool {
    let mut block = list.chunks(BLOCK_BYTES).next_back().unwrap_or_default();
    while let [_, _, _, _, low, high, kind, ..] = *block {
        let end = HEADER_BYTES + usize::from(u16::from_le_bytes([low, high]));
        if end >= block.len() {
            return is_intact(block) && matches!(kind, WHOLE | LAST);
        }
        block = &block[end..];
    }
    false
}

/// Appends a short payload, in two parts if it crosses the end of a block.
fn append_record(list: &mut Vec<u8>, payload: &[u8]) {
    if BLOCK_BYTES - list.len() % BLOCK_BYTES < HEADER_BYTES {
        list.resize(list.len().next_multiple_of(BLOCK_BYTES), 0);
    }
    let parts = match payload.split_at(payload.len().min(BLOCK_BYTES - list.len() % BLOCK_BYTES - HEADER_BYTES)) {
        (whole, []) => vec![(WHOLE, whole)],
        (first, last) => vec![(FIRST, first), (LAST, last)],
    };
    for (kind, part) in parts {
        let body = [&[kind], part].concat();
        list.extend(thalweg_types::crc32c(&body).rotate_right(15).wrapping_add(CHECKSUM_DELTA).to_le_bytes());
        list.extend((part.len() as u16).to_le_bytes());
        list.extend(body);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_record_can_be_appended_at_any_distance_from_the_end_of_a_block() {
        for distance in 0..20 {
            let mut list = Vec::new();
            append_record(&mut list, &vec![1; BLOCK_BYTES - HEADER_BYTES - distance]);
            append_record(&mut list, b"payload");
            assert!(ends_with_record(&list) && !ends_with_record(&list[..list.len() - 1]), "{distance}");
        }
    }
}
