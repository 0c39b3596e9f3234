//! Checks RocksDB's list of files (`MANIFEST`) before RocksDB reads it.
//!
//! ```text
//! blocks of 32 KiB, each of records:  crc u32 │ length u16 │ type u8 │ payload      (little endian)
//! ```
//! If a record has a type of recycled logs, which never occurs in a list of files, RocksDB 11 reads the record again
//! and again without end. One flipped bit could thus block the start of a node. RocksDB reports all other damage of
//! the list itself.

use std::path::Path;

use crate::StoreError;

const BLOCK_BYTES: usize = 32 * 1024;
const HEADER_BYTES: usize = 7;
/// Types of records in recycled logs.
const RECYCLED: [u8; 6] = [5, 6, 7, 8, 11, 131];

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
    let crc = stored.wrapping_sub(0xa282_ead8).rotate_left(15);
    crc == thalweg_types::crc32c(&record[6..])
}
