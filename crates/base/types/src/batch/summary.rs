//! What the header of a batch tells, for a node that passes the batch on without decompressing it.

use super::{
    BatchError, Frame, check_checksum, check_header, compression, is_encrypted, is_extended, record_area, record_count,
};

/// The first bytes of a record in which the Kinesis Producer Library has packed others.
pub const PACKED_MAGIC: [u8; 4] = [0xf3, 0x89, 0x9a, 0xc2];

/// Whether the Kinesis Producer Library may have packed records into this data. It costs only a look at the first bytes.
pub fn looks_packed(data: &[u8]) -> bool {
    data.starts_with(&PACKED_MAGIC)
}

pub(super) const FLAGS_AT: usize = 52;
/// No record begins with [`PACKED_MAGIC`]. A packer may leave it out, and readers may ignore it.
pub(super) const FLAG_NONE_PACKED: u8 = 1;

/// The header of a batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BatchSummary {
    /// At least one.
    pub record_count: u32,
    /// Length of the encoded batch without compression.
    pub uncompressed_len: usize,
    /// False if the packer says that the Kinesis Producer Library has packed no other records into any of them.
    pub may_have_packed: bool,
    /// Whether it may have attributes or offsets, which readers of earlier releases cannot open.
    pub is_extended: bool,
}

impl BatchSummary {
    /// Checks the header, the checksum and the magic number, but not the content of the records. The leader has checked
    /// that of a stored batch.
    pub fn of(batch: &[u8]) -> Result<BatchSummary, BatchError> {
        let summary = BatchSummary::of_header(batch)?;
        check_checksum(batch)?;
        let is_plain = !compression::is_compressed(batch) && !is_encrypted(batch);
        if is_plain && !summary.matches_frames(&batch[record_area(batch)]) {
            return Err(BatchError::Malformed("its records do not have the format that its magic number names"));
        }
        Ok(summary)
    }

    /// The checksum does not cover the magic number, so only the frames show that a batch is as plain as it claims.
    fn matches_frames(&self, records: &[u8]) -> bool {
        let rest = (0..self.record_count).try_fold(records, |rest, _| {
            let frame = Frame::read(rest).filter(|frame| self.is_extended || frame.attributes().is_empty())?;
            rest.get(frame.end()..)
        });
        rest.is_some_and(<[u8]>::is_empty)
    }

    /// Checks only the form of the header, so the result may be that of a damaged batch.
    pub fn of_header(batch: &[u8]) -> Result<BatchSummary, BatchError> {
        check_header(batch)?;
        Ok(BatchSummary {
            record_count: record_count(batch),
            uncompressed_len: compression::uncompressed_len(batch),
            may_have_packed: batch[FLAGS_AT] & FLAG_NONE_PACKED == 0,
            is_extended: is_extended(batch),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::batch::{BatchBuilder, BatchFormat, Record, RecordBatch, finish_header};

    fn batch(data: &[&[u8]]) -> RecordBatch {
        let mut builder = BatchBuilder::with_capacity(0);
        data.iter().for_each(|data| builder.push(&Record::new("k", data.to_vec())).unwrap());
        builder.finish().unwrap()
    }

    #[test]
    fn a_compressed_batch_has_the_summary_of_the_plain_one() {
        let plain = batch(&[&[7; 1000], b"x"]);
        let summary = BatchSummary {
            record_count: 2,
            uncompressed_len: plain.bytes().len(),
            may_have_packed: false,
            is_extended: false,
        };
        assert_eq!(BatchSummary::of(plain.bytes()), Ok(summary));
        assert_eq!(BatchSummary::of(plain.into_compressed().bytes()), Ok(summary));
    }

    #[test]
    fn one_record_that_looks_packed_counts_for_its_batch() {
        assert!(BatchSummary::of(batch(&[b"x", &PACKED_MAGIC, b"y"]).bytes()).unwrap().may_have_packed);
    }

    #[test]
    fn a_batch_without_flags_may_have_packed_records() {
        let mut bytes = batch(&[b"x"]).bytes().to_vec();
        bytes[FLAGS_AT] = 0;
        finish_header(&mut bytes, BatchFormat::Basic.magic());
        assert!(BatchSummary::of(&bytes).unwrap().may_have_packed);
    }
}
