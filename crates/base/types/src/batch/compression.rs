//! Compressed batches: the records as one Zstandard frame, behind the same header.
//!
//! The sender compresses a batch once. Leader, followers, disk and readers pass on the same smaller bytes. The header
//! differs from that of a plain batch in two places: the magic number, and bytes 48 to 51 with the length of the records
//! as they were before.

use std::cell::RefCell;

use bytes::{BufMut, Bytes, BytesMut};
use zstd::bulk::{Compressor, Decompressor};
use zstd::zstd_safe::{CParameter, ResetDirective, find_frame_compressed_size};

use super::{BatchError, BatchFormat, HEADER_BYTES, base, envelope, finish_header, offset_bytes, record_area};

/// Where the header has the length of the records before compression.
pub(super) const RECORD_BYTES_AT: usize = 48;
/// A batch is compressed if that saves at least one part in this many.
const SAVING_MIN_PART: usize = 8;

/// A thread keeps a buffer of this size for the next batch.
const KEPT_BYTES_MAX: usize = 1024 * 1024;

/// How much work the compressor does. Readers need not know.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Effort {
    /// Only removes repetitions. That suffices if the rest is random, such as binary ids or encrypted fields.
    Repetitions,
    /// Also gives frequent bytes shorter codes. It makes JSON a sixth as long.
    #[default]
    Full,
}

impl Effort {
    /// Zstandard's higher levels take several times as long for a tenth more.
    fn level(self) -> i32 {
        match self {
            Effort::Repetitions => -1,
            Effort::Full => 1,
        }
    }
}

thread_local! {
    // Each has buffers that are larger than most batches.
    static COMPRESSOR: RefCell<(Compressor<'static>, Vec<u8>)> = RefCell::default();
    static DECOMPRESSOR: RefCell<Decompressor<'static>> =
        RefCell::new(Decompressor::new().expect("without a dictionary, nothing can fail"));
}

/// Whether these are the bytes of a compressed batch.
pub fn is_compressed(batch: &[u8]) -> bool {
    BatchFormat::is_compressed(batch)
}

/// Bytes of all data, keys and attributes in a batch with this many records, before compression.
pub fn counted_bytes(batch: &[u8], record_count: usize) -> usize {
    uncompressed_len(batch).saturating_sub(HEADER_BYTES + record_count * super::frame::RECORD_HEADER_BYTES)
}

/// Length that a batch has without compression, encryption and offsets, by its header, which may be damaged.
pub fn uncompressed_len(batch: &[u8]) -> usize {
    match batch.get(RECORD_BYTES_AT..RECORD_BYTES_AT + 4) {
        Some(length) if is_compressed(batch) => {
            HEADER_BYTES + u32::from_le_bytes(length.try_into().expect("four bytes")) as usize
        }
        _ if envelope::is_encrypted(batch) => envelope::uncompressed_len(batch),
        _ if base::is_base(batch) => base::uncompressed_len(batch),
        _ => batch.len().saturating_sub(offset_bytes(batch)),
    }
}

/// The compressed form of a plain batch; `None` if it is hardly shorter.
pub(super) fn compress(plain: &Bytes, effort: Effort) -> Option<Bytes> {
    let records = &plain[HEADER_BYTES..];
    let mut bytes = with_frame(records, effort, |frame| {
        let mut batch = BytesMut::with_capacity(HEADER_BYTES + frame.len());
        batch.put_slice(&plain[..HEADER_BYTES]);
        batch.put_slice(frame);
        batch
    })?;
    bytes[RECORD_BYTES_AT..RECORD_BYTES_AT + 4].copy_from_slice(&(records.len() as u32).to_le_bytes());
    finish_header(&mut bytes, BatchFormat::of(plain).compressed_magic());
    Some(bytes.freeze())
}

/// Compresses records, and passes the frame to `pack`; `None` if the frame is hardly shorter.
pub fn with_frame<T>(records: &[u8], effort: Effort, pack: impl FnOnce(&[u8]) -> T) -> Option<T> {
    let saved_min = records.len() / SAVING_MIN_PART + 1;
    COMPRESSOR.with_borrow_mut(|(zstd, buffer)| {
        // After a result that did not fit, the compressor is still within its frame.
        zstd.context_mut().reset(ResetDirective::SessionOnly).ok()?;
        zstd.set_parameter(CParameter::CompressionLevel(effort.level())).ok()?;
        buffer.reserve(records.len());
        // Fails if the result does not fit.
        let length = zstd.compress_to_buffer(records, buffer).ok();
        let batch = length.filter(|length| length + saved_min <= records.len()).map(|_| pack(buffer));
        buffer.clear();
        buffer.shrink_to(KEPT_BYTES_MAX);
        batch
    })
}

/// The records of a compressed batch whose header was checked.
pub(super) fn decompress(batch: &[u8]) -> Result<Bytes, BatchError> {
    decompress_frame(&batch[record_area(batch)], uncompressed_len(batch) - HEADER_BYTES)
}

/// The content of a frame, which must have this length.
pub(super) fn decompress_frame(frame: &[u8], length: usize) -> Result<Bytes, BatchError> {
    // Further frames may be empty. Then they would be bytes that no limit counts.
    if find_frame_compressed_size(frame).is_ok_and(|bytes| bytes < frame.len()) {
        return Err(BatchError::Malformed("its records span more than one Zstandard frame"));
    }
    let records = DECOMPRESSOR.with_borrow_mut(|zstd| zstd.decompress(frame, length));
    match records {
        Ok(records) if records.len() == length => Ok(records.into()),
        Ok(_) => Err(BatchError::Malformed("its records are shorter than its header says")),
        Err(_) => Err(BatchError::Malformed("its compressed records are damaged, or longer than its header says")),
    }
}

/// The plain form of a compressed batch with these records.
pub(super) fn plain(compressed: &[u8], records: &[u8]) -> Bytes {
    let mut bytes = BytesMut::with_capacity(HEADER_BYTES + records.len());
    bytes.put_slice(&compressed[..HEADER_BYTES]);
    bytes[RECORD_BYTES_AT..RECORD_BYTES_AT + 4].fill(0);
    bytes.put_slice(records);
    bytes.put_slice(&compressed[record_area(compressed).end..]);
    finish_header(&mut bytes, BatchFormat::of(compressed).magic());
    bytes.freeze()
}
