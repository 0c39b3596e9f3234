//! The part of a base batch that can be read without its records.
//!
//! ```text
//! flags u8 │ cut │ number u32 │ record count u32 │ tombstones u32 │ oldest arrival u64 │ positions │ [closing when flag 2]
//! flags:      1 the positions are complete, 2 a closing batch
//! cut:        index u64 │ batch index u64 │ batch records u32 │ arrival u64
//! positions:  count u16: [partition u16 │ end u64 │ records u64 │ latest time i64 │ latest arrival u64] …
//! closing:    at u64 │ first at u64 │ 0, or 1 and the mark: arrival u64 │ set at u64
//!             │ count u16: [partition u16 │ start u64 │ end u64 │ latest time i64] …
//! ```
//! The saved state of a shard uses the same encodings for these parts.

use std::collections::BTreeMap;

use bytes::{Buf, BufMut, Bytes, BytesMut};

use super::{SUMMARY_AT, checked_summary};
use crate::{BatchError, Partition, UnixMillis};

const HAS_ALL_POSITIONS: u8 = 1;
const IS_CLOSING: u8 = 2;
const FIXED_BYTES: usize = 51;
const POSITION_BYTES: usize = 34;

/// The bytes before the body of a batch with records and this many positions.
pub(super) fn header_bytes(positions: usize) -> usize {
    SUMMARY_AT + FIXED_BYTES + positions * POSITION_BYTES
}

/// The end of the part of a shard's log that a base replaces. It identifies the round.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct BaseCut {
    /// The last log index that is replaced. Its entry need not be a batch.
    pub index: u64,
    /// The index of the newest ordinary batch up to the cut; 0 if there has been none.
    pub batch_index: u64,
    /// The number of records in that batch.
    pub batch_records: u32,
    /// When that batch arrived.
    pub arrived: UnixMillis,
}

/// The records that a base contains of one partition, up to and including some batch. No field ever falls within a base.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BasePosition {
    /// The offset after the last record.
    pub end: u64,
    /// The number of records.
    pub records: u64,
    /// Their highest time.
    pub latest_ms: i64,
    /// Their latest arrival.
    pub arrived: UnixMillis,
}

/// The positions of the partitions that have records.
pub type BasePositions = BTreeMap<Partition, BasePosition>;

/// Records since when tombstones have been part of a complete base. Their retention begins at that time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TombstoneMark {
    /// The arrival time that separates the marked tombstones from later ones.
    pub arrived: UnixMillis,
    /// When the mark was set.
    pub set_at: UnixMillis,
}

/// The offsets of a partition that a base covers, whether their records have survived or not.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BaseBounds {
    /// The records below this offset have expired or were deleted.
    pub start: u64,
    /// The offset at the cut.
    pub end: u64,
    /// No record that the shard accepted up to the cut has a later time.
    pub latest_ms: i64,
}

/// The content of the batch that completes a base. It includes everything that a restored shard cannot learn from the
/// entries after the cut.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct BaseClosing {
    /// When the base was completed.
    pub at: UnixMillis,
    /// When the first base of the shard was completed.
    pub first_at: UnixMillis,
    /// The mark for the next round.
    pub mark: Option<TombstoneMark>,
    /// The bounds of all partitions of the shard.
    pub bounds: BTreeMap<Partition, BaseBounds>,
}

/// The header of a base batch.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct BaseSummary {
    /// The cut of its round.
    pub cut: BaseCut,
    /// Its number in the round, from 0.
    pub number: u32,
    /// It is 0 exactly in a closing batch.
    pub record_count: u32,
    /// How many of the records are tombstones.
    pub tombstones: u32,
    /// The earliest arrival of the records.
    pub oldest: Option<UnixMillis>,
    /// The positions after this batch. They include every partition that has a record in it.
    pub positions: BasePositions,
    /// Whether they also include the partitions of all earlier batches. The largest batches have no room for those.
    pub has_all_positions: bool,
    /// Set in a closing batch.
    pub closing: Option<BaseClosing>,
}

impl BaseSummary {
    /// Checks the header and the checksum of a base batch, but not its records.
    pub fn of(batch: &[u8]) -> Result<BaseSummary, BatchError> {
        BaseSummary::decode(checked_summary(batch)?)
            .ok_or(BatchError::Malformed("the summary of a base batch is invalid"))
    }

    pub(super) fn encode(&self, to: &mut BytesMut) {
        let of_positions = if self.has_all_positions { HAS_ALL_POSITIONS } else { 0 };
        to.put_u8(of_positions | self.closing.as_ref().map_or(0, |_| IS_CLOSING));
        self.cut.encode(to);
        to.put_u32_le(self.number);
        to.put_u32_le(self.record_count);
        to.put_u32_le(self.tombstones);
        to.put_u64_le(self.oldest.unwrap_or_default().0);
        BasePosition::encode_all(&self.positions, to);
        if let Some(closing) = &self.closing {
            closing.encode(to);
        }
    }

    fn decode(mut bytes: &[u8]) -> Option<BaseSummary> {
        let from = &mut bytes;
        let flags = from.try_get_u8().ok().filter(|flags| *flags <= HAS_ALL_POSITIONS | IS_CLOSING)?;
        let is_closing = flags & IS_CLOSING != 0;
        let summary = BaseSummary {
            cut: BaseCut::decode(from)?,
            number: from.try_get_u32_le().ok()?,
            record_count: from.try_get_u32_le().ok()?,
            tombstones: from.try_get_u32_le().ok()?,
            oldest: (!is_closing).then_some(get_time(from)?),
            positions: BasePosition::decode_all(from)?,
            has_all_positions: flags & HAS_ALL_POSITIONS != 0,
            closing: if is_closing { Some(BaseClosing::decode(from)?) } else { None },
        };
        (from.is_empty() && is_closing == (summary.record_count == 0)).then_some(summary)
    }
}

impl BaseCut {
    /// Appends the encoding.
    pub fn encode(&self, to: &mut BytesMut) {
        to.put_u64_le(self.index);
        to.put_u64_le(self.batch_index);
        to.put_u32_le(self.batch_records);
        to.put_u64_le(self.arrived.0);
    }

    /// Consumes the encoding; `None` if it is malformed.
    pub fn decode(from: &mut &[u8]) -> Option<BaseCut> {
        let cut = BaseCut {
            index: from.try_get_u64_le().ok()?,
            batch_index: from.try_get_u64_le().ok()?,
            batch_records: from.try_get_u32_le().ok()?,
            arrived: get_time(from)?,
        };
        (cut.batch_index <= cut.index).then_some(cut)
    }
}

impl BasePosition {
    /// Appends the encoding of positions.
    pub fn encode_all(positions: &BasePositions, to: &mut BytesMut) {
        put_table(to, positions, |to, position| {
            to.put_u64_le(position.end);
            to.put_u64_le(position.records);
            to.put_i64_le(position.latest_ms);
            to.put_u64_le(position.arrived.0);
        });
    }

    /// Consumes the encoding of positions; `None` if it is malformed.
    pub fn decode_all(from: &mut &[u8]) -> Option<BasePositions> {
        get_table(from, |from| {
            Some(BasePosition {
                end: from.try_get_u64_le().ok()?,
                records: from.try_get_u64_le().ok()?,
                latest_ms: from.try_get_i64_le().ok()?,
                arrived: get_time(from)?,
            })
        })
    }
}

impl BaseClosing {
    /// The closing batch of the round with this cut, after `number` batches with records.
    pub fn to_batch(&self, cut: BaseCut, number: u32) -> Bytes {
        super::encode(&BaseSummary { cut, number, closing: Some(self.clone()), ..BaseSummary::default() }, &[], 0)
    }

    /// Appends the encoding.
    pub fn encode(&self, to: &mut BytesMut) {
        to.put_u64_le(self.at.0);
        to.put_u64_le(self.first_at.0);
        to.put_u8(u8::from(self.mark.is_some()));
        if let Some(mark) = self.mark {
            to.put_u64_le(mark.arrived.0);
            to.put_u64_le(mark.set_at.0);
        }
        put_table(to, &self.bounds, |to, bounds| {
            to.put_u64_le(bounds.start);
            to.put_u64_le(bounds.end);
            to.put_i64_le(bounds.latest_ms);
        });
    }

    /// Consumes the encoding; `None` if it is malformed.
    pub fn decode(from: &mut &[u8]) -> Option<BaseClosing> {
        let at = get_time(from)?;
        let first_at = get_time(from)?;
        let mark = match from.try_get_u8().ok()? {
            0 => None,
            1 => Some(TombstoneMark { arrived: get_time(from)?, set_at: get_time(from)? }),
            _ => return None,
        };
        let bounds = get_table(from, |from| {
            Some(BaseBounds {
                start: from.try_get_u64_le().ok()?,
                end: from.try_get_u64_le().ok()?,
                latest_ms: from.try_get_i64_le().ok()?,
            })
        })?;
        Some(BaseClosing { at, first_at, mark, bounds })
    }
}

fn get_time(from: &mut &[u8]) -> Option<UnixMillis> {
    from.try_get_u64_le().ok().map(UnixMillis)
}

fn put_table<T>(to: &mut BytesMut, table: &BTreeMap<Partition, T>, put: impl Fn(&mut BytesMut, &T)) {
    to.put_u16_le(table.len() as u16);
    for (partition, row) in table {
        to.put_u16_le(*partition);
        put(to, row);
    }
}

fn get_table<T>(from: &mut &[u8], get: impl Fn(&mut &[u8]) -> Option<T>) -> Option<BTreeMap<Partition, T>> {
    let count = from.try_get_u16_le().ok()?;
    (0..count).map(|_| Some((from.try_get_u16_le().ok()?, get(from)?))).collect()
}
