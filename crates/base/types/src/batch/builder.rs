//! Packs records into a batch.

use bytes::{BufMut, BytesMut};

use super::{
    AttributeView, BatchError, BatchFormat, HEADER_BYTES, Record, RecordBatch, RecordRef, check_partition_key,
    finish_header, looks_packed, summary,
};
use crate::HashKey;
use crate::limits::{BATCH_BYTES_MAX, BATCH_RECORDS_MAX, RECORD_BYTES_MAX};

/// Packs records into a batch. Bytes of each record are copied once, here.
#[derive(Debug)]
pub struct BatchBuilder {
    bytes: BytesMut,
    count: usize,
    low: HashKey,
    high: HashKey,
    may_have_packed: bool,
    format: BatchFormat,
}

impl BatchBuilder {
    /// An empty batch with room for `capacity` bytes before it has to grow.
    pub fn with_capacity(capacity: usize) -> BatchBuilder {
        let mut bytes = BytesMut::with_capacity(capacity.max(HEADER_BYTES));
        bytes.put_bytes(0, HEADER_BYTES);
        BatchBuilder {
            bytes,
            count: 0,
            low: HashKey::MAX,
            high: HashKey::MIN,
            may_have_packed: false,
            format: BatchFormat::Basic,
        }
    }

    /// Records so far.
    pub fn record_count(&self) -> usize {
        self.count
    }

    /// Bytes so far, header included.
    pub fn byte_count(&self) -> usize {
        self.bytes.len()
    }

    /// Adds a record with its attributes. The caller has computed its hash key for routing.
    pub fn push_ref(&mut self, record: RecordRef<'_>, hash_key: HashKey) -> Result<(), BatchError> {
        check_partition_key(record.partition_key)?;
        if record.counted_bytes() > RECORD_BYTES_MAX {
            return Err(BatchError::RecordTooLarge { bytes: record.counted_bytes(), limit: RECORD_BYTES_MAX });
        }
        let size = record.encoded_bytes();
        if self.bytes.len() + size > BATCH_BYTES_MAX || self.count == BATCH_RECORDS_MAX {
            return Err(BatchError::Full { bytes: self.bytes.len(), records: self.count });
        }
        self.bytes.reserve(size);
        record.encode(&mut self.bytes);
        self.count += 1;
        self.may_have_packed |= looks_packed(record.data);
        self.format = self.format.max(record.attributes.format());
        self.reach(hash_key);
        Ok(())
    }

    /// Makes the range in the header include a hash key.
    pub(super) fn reach(&mut self, hash_key: HashKey) {
        self.low = self.low.min(hash_key);
        self.high = self.high.max(hash_key);
    }

    /// Adds a record whose hash key the caller has already computed for routing.
    pub fn push_hashed(&mut self, record: &Record, hash_key: HashKey) -> Result<(), BatchError> {
        self.push_ref(RecordRef::of(record, AttributeView::default()), hash_key)
    }

    /// Adds a record. Its partition key is hashed unless it has an explicit hash key.
    pub fn push(&mut self, record: &Record) -> Result<(), BatchError> {
        self.push_hashed(record, record.hash_key())
    }

    /// The finished batch; `None` if no record was added.
    pub fn finish(mut self) -> Option<RecordBatch> {
        if self.count == 0 {
            return None;
        }
        let header = &mut self.bytes[..HEADER_BYTES];
        header[12..16].copy_from_slice(&(self.count as u32).to_le_bytes());
        header[16..32].copy_from_slice(&self.low.0.to_le_bytes());
        header[32..48].copy_from_slice(&self.high.0.to_le_bytes());
        header[summary::FLAGS_AT] = if self.may_have_packed { 0 } else { summary::FLAG_NONE_PACKED };
        finish_header(&mut self.bytes, self.format.magic());
        Some(RecordBatch::of(self.bytes.freeze()))
    }
}
