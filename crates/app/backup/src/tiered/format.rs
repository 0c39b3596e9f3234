//! The format of objects with tiered records: that of [record objects](crate::records) with a table at the end, so that a
//! reader fetches only the block that it needs. Version 2, little endian. Pure.
//!
//! ```text
//! magic "TWBACKR2" │ block │ block │ … │ table
//! block: whole frames of version 1, about a MiB
//! table: [end of the block u64 │ its crc32c u32 │ its last batch] … │ the batch before the object │ blocks u32 │ crc32c u32
//! batch: log index u64 │ arrival, ms u64 │ records u32
//! ```
//! Holds: a block is returned only if it has the checksum from a table that fits the name of the object.

use std::ops::Range;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use sha2::{Digest, Sha256};
use thalweg_client::backup::StoredBatch;
use thalweg_types::{BatchSummary, UnixMillis, crc32c};

use super::TieredObject;
use crate::records::{self, Frame};

const MAGIC: &[u8] = b"TWBACKR2";
/// A block ends as soon as it has this many bytes.
pub const BLOCK_BYTES: usize = 1024 * 1024;
/// The table is within so many bytes at the end of an object.
pub const TABLE_BYTES_MAX: u64 = 4096;
const ROW_BYTES: usize = 32;
const TABLE_END_BYTES: usize = 28;
const BLOCKS_MAX: usize = (TABLE_BYTES_MAX as usize - TABLE_END_BYTES) / ROW_BYTES;

/// What is known of a batch without its records.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct BatchFacts {
    /// Its place in the log.
    pub index: u64,
    /// When it arrived.
    pub arrived: UnixMillis,
    /// Its records.
    pub record_count: u32,
}

/// A part of an object that can be read by itself.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Block {
    /// Where it is in the object.
    pub bytes: Range<u64>,
    crc: u32,
    /// The batch before its first one.
    pub before: BatchFacts,
    /// Its last batch.
    pub last: BatchFacts,
}

/// The blocks of an object, in order; at least one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Table(pub Vec<Block>);

/// Collects the batches of one object.
pub struct TieredWriter {
    blocks: Vec<Block>,
    parts: Vec<Bytes>,
    open: BytesMut,
    hash: Sha256,
    before: BatchFacts,
    last: BatchFacts,
    records: u64,
}

impl TieredWriter {
    /// An object that begins after this batch, or after index 0.
    pub fn after(before: BatchFacts) -> TieredWriter {
        let (parts, hash) = (vec![Bytes::from_static(MAGIC)], Sha256::new_with_prefix(MAGIC));
        TieredWriter { blocks: Vec::new(), parts, open: BytesMut::new(), hash, before, last: before, records: 0 }
    }

    /// Adds a batch. A damaged one is refused with the reason.
    pub fn push(&mut self, stored: &StoredBatch) -> Result<(), String> {
        let StoredBatch { index, arrived, ref batch } = *stored;
        let summary = BatchSummary::of(batch).map_err(|error| format!("index {index}: {error}"))?;
        if self.blocks.len() >= BLOCKS_MAX {
            return Err("the object is too large".to_owned());
        }
        self.open.put_slice(&records::frame(stored));
        self.open.put_slice(batch);
        self.last = BatchFacts { index, arrived, record_count: summary.record_count };
        self.records += u64::from(summary.record_count);
        if self.open.len() >= BLOCK_BYTES {
            self.end_block();
        }
        Ok(())
    }

    fn end_block(&mut self) {
        // The buffer has grown by doubling, so a copy frees up to half of it.
        let content = Bytes::copy_from_slice(&self.open);
        let (begin, before) = self.end_of_blocks();
        let bytes = begin..begin + content.len() as u64;
        self.blocks.push(Block { bytes, crc: crc32c(&content), before, last: self.last });
        self.hash.update(&content);
        self.parts.push(content);
        self.open.clear();
    }

    fn end_of_blocks(&self) -> (u64, BatchFacts) {
        self.blocks.last().map_or((MAGIC.len() as u64, self.before), |block| (block.bytes.end, block.last))
    }

    /// The bytes that it has so far.
    pub fn bytes(&self) -> usize {
        self.end_of_blocks().0 as usize + self.open.len()
    }

    /// Its newest batch; `None` while it is empty.
    pub fn last(&self) -> Option<BatchFacts> {
        (self.records > 0).then_some(self.last)
    }

    /// The content, and its name as the first object of a shard in epoch 0. It must not be empty.
    pub fn finish(mut self) -> (TieredObject, Vec<Bytes>) {
        if !self.open.is_empty() {
            self.end_block();
        }
        let mut table = BytesMut::new();
        for block in &self.blocks {
            table.put_u64_le(block.bytes.end);
            table.put_u32_le(block.crc);
            put_facts(&mut table, block.last);
        }
        put_facts(&mut table, self.before);
        table.put_u32_le(self.blocks.len() as u32);
        table.put_u32_le(crc32c(&table));
        let object = TieredObject {
            next: self.last.index + 1,
            first: self.before.index + 1,
            arrived: self.last.arrived,
            epoch: 0,
            records_before: 0,
            records: self.records,
            bytes_before: 0,
            bytes: (self.bytes() + table.len()) as u64,
            sha256: self.hash.chain_update(&table).finalize().into(),
        };
        self.parts.push(table.freeze());
        (object, self.parts)
    }
}

fn put_facts(to: &mut BytesMut, facts: BatchFacts) {
    to.put_u64_le(facts.index);
    to.put_u64_le(facts.arrived.0);
    to.put_u32_le(facts.record_count);
}

fn get_facts(from: &mut &[u8]) -> BatchFacts {
    BatchFacts { index: from.get_u64_le(), arrived: UnixMillis(from.get_u64_le()), record_count: from.get_u32_le() }
}

impl Table {
    /// The bytes of an object that contain its table.
    pub fn place(object: &TieredObject) -> Range<u64> {
        object.bytes.saturating_sub(TABLE_BYTES_MAX)..object.bytes
    }

    /// The table in the last bytes of an object, or what is wrong with it.
    pub fn decode(object: &TieredObject, end: &[u8]) -> Result<Table, String> {
        let damaged = || "its block table is damaged".to_owned();
        let (checked, crc) = end.split_last_chunk().ok_or_else(damaged)?;
        let count = checked.last_chunk().map(|count| u32::from_le_bytes(*count) as usize).ok_or_else(damaged)?;
        let table_bytes = Some(count).filter(|count| (1..=BLOCKS_MAX).contains(count)).ok_or_else(damaged)? * ROW_BYTES
            + TABLE_END_BYTES;
        let mut rows = &checked[end.len().checked_sub(table_bytes).ok_or_else(damaged)?..];
        if crc32c(rows) != u32::from_le_bytes(*crc) {
            return Err(damaged());
        }
        let mut before = get_facts(&mut &rows[count * ROW_BYTES..]);
        let first = before.index.saturating_add(1);
        let (mut begin, mut blocks) = (MAGIC.len() as u64, Vec::with_capacity(count));
        for _ in 0..count {
            let (end, crc, last) = (rows.get_u64_le(), rows.get_u32_le(), get_facts(&mut rows));
            if end <= begin || last.index <= before.index {
                return Err(damaged());
            }
            blocks.push(Block { bytes: begin..end, crc, before, last });
            (begin, before) = (end, last);
        }
        let found = (first, before.index.saturating_add(1), before.arrived, begin.saturating_add(table_bytes as u64));
        match found == (object.first, object.next, object.arrived, object.bytes) {
            true => Ok(Table(blocks)),
            false => Err("its batches do not match its name".to_owned()),
        }
    }
}

impl Block {
    /// The batches in the content of this block, or what is wrong with it.
    pub fn decode(&self, content: &Bytes) -> Result<Vec<(BatchFacts, Bytes)>, String> {
        if crc32c(content) != self.crc {
            return Err(format!("the block at byte {} fails its checksum", self.bytes.start));
        }
        let (mut at, mut batches) = (0, Vec::new());
        while at < content.len() {
            let Frame { index, arrived, begin, end } = Frame::at(content, at)?;
            let summary = BatchSummary::of_header(content.get(begin..end).unwrap_or_default());
            let record_count = summary.map_err(|error| format!("index {index}: {error}"))?.record_count;
            batches.push((BatchFacts { index, arrived, record_count }, content.slice(begin..end)));
            at = end;
        }
        match batches.last().is_some_and(|(last, _)| *last == self.last) {
            true => Ok(batches),
            false => Err(format!("the block at byte {} does not match the block table", self.bytes.start)),
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use thalweg_types::{BatchBuilder, Record};

    use super::*;

    /// Batches of these sizes at every third index.
    fn object(sizes: &[usize]) -> (TieredObject, Bytes, Vec<StoredBatch>) {
        let stored = |(place, size): (u64, &usize)| {
            let mut builder = BatchBuilder::with_capacity(0);
            builder.push(&Record::new("key", vec![place as u8; *size])).unwrap();
            StoredBatch {
                index: place * 3,
                arrived: UnixMillis(place),
                batch: builder.finish().unwrap().bytes().clone(),
            }
        };
        let batches: Vec<StoredBatch> = (2..).zip(sizes).map(stored).collect();
        let mut writer = TieredWriter::after(BatchFacts { index: 4, arrived: UnixMillis(1), record_count: 9 });
        batches.iter().for_each(|batch| writer.push(batch).unwrap());
        let (object, parts) = writer.finish();
        (object, parts.concat().into(), batches)
    }

    fn read(object: &TieredObject, content: &Bytes) -> Result<Vec<StoredBatch>, String> {
        let part = |range: Range<u64>| content.slice(range.start as usize..range.end as usize);
        let mut read = Vec::new();
        for block in Table::decode(object, &part(Table::place(object)))?.0 {
            let batches = block.decode(&part(block.bytes.clone()))?.into_iter();
            read.extend(batches.map(|(facts, batch)| StoredBatch {
                index: facts.index,
                arrived: facts.arrived,
                batch,
            }));
        }
        Ok(read)
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(32))]
        #[test]
        fn batches_read_back_block_by_block(sizes in proptest::collection::vec(0usize..500_000, 1..8)) {
            let (object, content, batches) = object(&sizes);
            prop_assert_eq!((object.first, object.bytes, object.records), (5, content.len() as u64, sizes.len() as u64));
            prop_assert_eq!(&object.sha256[..], &Sha256::digest(&content)[..]);
            prop_assert_eq!(read(&object, &content), Ok(batches));
        }
    }

    proptest! {
        #[test]
        fn other_bytes_are_no_table(end: Vec<u8>) {
            prop_assert!(Table::decode(&object(&[1]).0, &end).is_err());
        }
    }

    /// A reader fetches only the table and blocks, so it never sees the magic number.
    #[test]
    fn every_flipped_bit_is_detected_or_changes_no_batch() {
        let (object, content, batches) = object(&[10, 20]);
        for bit in 0..content.len() * 8 {
            let mut flipped = content.to_vec();
            flipped[bit / 8] ^= 1 << (bit % 8);
            let expected = (bit / 8 < MAGIC.len()).then_some(&batches);
            assert_eq!(read(&object, &flipped.into()).ok().as_ref(), expected, "bit {bit}");
        }
    }

    #[test]
    fn an_intact_object_under_another_name_is_refused() {
        let (object, content, _) = object(&[10]);
        let other = TieredObject { first: object.first - 1, ..object };
        assert_eq!(read(&other, &content), Err("its batches do not match its name".to_owned()));
    }
}
