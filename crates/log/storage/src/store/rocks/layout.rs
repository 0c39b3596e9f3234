//! The files that contain entries: tables by level, and blob files.
//!
//! RocksDB's C interface reports neither which tables refer to blob files nor the garbage in each blob file. Both are
//! parsed from the property `rocksdb.sstables`. A line that cannot be parsed is an error, so no table is overlooked.

use thalweg_types::GroupId;

use crate::store::keys::log_key;

pub(super) const PROPERTY: &str = "rocksdb.sstables";
/// The level in which tables stay.
pub(super) const BOTTOM: usize = 6;
/// Keys that share this many bytes form a *bucket*: 65,536 consecutive entries of one group. Compactions end a table
/// where its bucket ends.
pub(super) const BUCKET_PREFIX_BYTES: usize = 14;

/// The key of an entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Key {
    pub(super) group: GroupId,
    pub(super) index: u64,
}

impl Key {
    pub(super) fn bytes(self) -> Vec<u8> {
        log_key(self.group, self.index).to_vec()
    }

    /// The exclusive end of a range whose last key is this one. It sorts before the next entry's key, because RocksDB
    /// would otherwise include the next table in a compaction of the range.
    pub(super) fn end_bytes(self) -> Vec<u8> {
        [self.bytes(), vec![0]].concat()
    }

    /// The last key of this key's bucket.
    pub(super) fn bucket(self) -> Key {
        Key { index: self.index | (u64::MAX >> (8 * (BUCKET_PREFIX_BYTES - 8))), ..self }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Table {
    pub(super) number: u64,
    pub(super) level: usize,
    pub(super) bytes: u64,
    pub(super) first: Key,
    pub(super) last: Key,
    /// The oldest blob file to which the table refers.
    pub(super) oldest_blob: Option<u64>,
}

impl Table {
    pub(super) fn spans_buckets(&self) -> bool {
        self.first.bucket() != self.last.bucket()
    }

    pub(super) fn spans_groups(&self) -> bool {
        self.first.group != self.last.group
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct BlobFile {
    pub(super) number: u64,
    /// Bytes to which tables refer.
    pub(super) live_bytes: u64,
    pub(super) garbage_bytes: u64,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Layout {
    /// Level 0 lists its newest table first. The other levels are sorted by key.
    pub(super) levels: [Vec<Table>; BOTTOM + 1],
    /// Oldest first.
    pub(super) blobs: Vec<BlobFile>,
}

pub(super) fn bytes_of<'a>(tables: impl IntoIterator<Item = &'a Table>) -> u64 {
    tables.into_iter().map(|table| table.bytes).sum()
}

impl Layout {
    pub(super) fn parse(text: &str) -> Option<Layout> {
        let mut layout = Layout::default();
        let mut level = 0;
        for line in text.lines() {
            if let Some(next) = number_after(line, "--- level ") {
                level = next as usize;
            } else if let Some(number) = number_after(line, "blob_file_number: ") {
                let garbage_bytes = number_after(line, "garbage_blob_bytes: ")?;
                let live_bytes = number_after(line, "total_blob_bytes: ")?.saturating_sub(garbage_bytes);
                layout.blobs.push(BlobFile { number, live_bytes, garbage_bytes });
            } else if !line.starts_with("--- blob files") {
                layout.levels.get_mut(level)?.push(parse_table(line, level)?);
            }
        }
        Some(layout)
    }

    pub(super) fn tables(&self) -> impl Iterator<Item = &Table> {
        self.levels.iter().flatten()
    }

    /// The size of the blob files from `number` on.
    pub(super) fn blob_bytes_from(&self, number: u64) -> u64 {
        self.blobs.iter().filter(|file| file.number >= number).map(|file| file.live_bytes + file.garbage_bytes).sum()
    }

    /// The tables of a sorted level that overlap the keys from `first` to `last`.
    pub(super) fn overlapping(&self, level: usize, first: Key, last: Key) -> &[Table] {
        let tables = &self.levels[level];
        let tables = &tables[tables.partition_point(|table| table.last < first)..];
        &tables[..tables.partition_point(|table| table.first <= last)]
    }

    /// Whether a table between level 0 and the bottom has yet to be merged into this table.
    pub(super) fn is_shadowed(&self, table: &Table) -> bool {
        (1..table.level).any(|level| !self.overlapping(level, table.first, table.last).is_empty())
    }

    /// The tables that RocksDB reads to compact `chosen` into `output_level`.
    pub(super) fn inputs(&self, chosen: &[Table], output_level: usize) -> Vec<Table> {
        let Some(&Table { level: top, mut first, mut last, .. }) = chosen.first() else { return Vec::new() };
        for table in chosen {
            first = first.min(table.first);
            last = last.max(table.last);
        }
        let mut inputs = if top == 0 { chosen.to_vec() } else { Vec::new() };
        for level in top.max(1)..=output_level {
            let mut found: &[Table] = &[];
            // Neighbours that share a range tombstone touch each other, and are compacted together.
            while found.len() < self.overlapping(level, first, last).len() {
                found = self.overlapping(level, first, last);
                first = first.min(found[0].first);
                last = last.max(found[found.len() - 1].last);
            }
            inputs.extend(found);
        }
        inputs
    }
}

/// Parses ` 17:123[1 .. 9]['HEX' seq:1, type:1 .. 'HEX' seq:9, type:17] blob_file:16(0)`.
fn parse_table(line: &str, level: usize) -> Option<Table> {
    let mut keys = line.split('\'').skip(1).step_by(2).map(|hex| {
        let key = u128::from_str_radix(hex.get(..32)?, 16).ok()?;
        Some(Key { group: GroupId((key >> 64) as u64), index: key as u64 })
    });
    Some(Table {
        number: number_after(line, " ")?,
        level,
        bytes: number_after(line, ":")?,
        first: keys.next()??,
        last: keys.next()??,
        oldest_blob: number_after(line, "blob_file:"),
    })
}

fn number_after(line: &str, label: &str) -> Option<u64> {
    line.split_once(label)?.1.split(|c: char| !c.is_ascii_digit()).next()?.parse().ok()
}
