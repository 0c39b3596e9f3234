//! Unpacks the records of a batch with one of Kafka's four codecs, and packs them with one of three.
//!
//! Holds: no batch takes more memory than [`UNPACKED_BYTES_MAX`] and the window of its codec, whatever it claims.

use std::borrow::Cow;
use std::io::{self, Read, Write};

use bytes::Buf;
use lz4_flex::frame::{BlockSize, FrameEncoder, FrameInfo};
use thalweg_node_handles::compression;
use thalweg_types::compression::{Effort, with_frame};
use thalweg_types::limits::BATCH_BYTES_MAX;

use crate::failure::{Code, Failure, Result};

pub(super) const UNPACKED_BYTES_MAX: usize = BATCH_BYTES_MAX;
/// A window of 16 MiB, which is more than a batch has.
const ZSTD_WINDOW_BITS_MAX: u32 = 24;
/// Java frames Snappy in blocks, behind this and two versions.
const SNAPPY_FRAMED: &[u8] = b"\x82SNAPPY\0";

/// A codec for responses, with its number in the attributes of a batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Codec {
    Gzip = 1,
    Lz4 = 3,
    Zstd = 4,
}

/// `None` if packing saves little.
pub(super) fn pack(codec: Codec, records: &[u8]) -> Option<Vec<u8>> {
    compression::if_worthwhile(records, |plain| match codec {
        Codec::Gzip => compression::gzip(plain),
        Codec::Lz4 => {
            // Java's client allocates a buffer of the block size, and librdkafka one of the content size.
            let frame = FrameInfo::new().block_size(BlockSize::Max64KB).content_size(Some(plain.len() as u64));
            let mut encoder = FrameEncoder::with_frame_info(frame, Vec::new());
            encoder.write_all(plain).ok()?;
            encoder.finish().ok()
        }
        Codec::Zstd => with_frame(plain, Effort::Full, <[u8]>::to_vec),
    })
}

pub(super) fn unpack(codec: i16, packed: &[u8]) -> Result<Cow<'_, [u8]>> {
    let unpacked = match codec {
        0 if packed.len() <= UNPACKED_BYTES_MAX => return Ok(packed.into()),
        0 => return Err(too_large()),
        1 => read(flate2::bufread::MultiGzDecoder::new(packed)),
        2 => snappy(packed),
        3 => read(lz4_flex::frame::FrameDecoder::new(packed)),
        4 => zstd(packed),
        _ => return Err(Code::UnsupportedCompression.because("use gzip, snappy, lz4 or zstd")),
    };
    let damaged = |error| Code::InvalidRecord.because(format!("the compressed records are damaged: {error}"));
    unpacked.map_err(damaged)?.map(Cow::Owned).ok_or_else(too_large)
}

fn too_large() -> Failure {
    Code::TooLarge.because("the uncompressed batch exceeds the maximum of 10 MiB: lower `batch.size`")
}

/// `None` if there is too much.
fn read(from: impl Read) -> io::Result<Option<Vec<u8>>> {
    let mut bytes = Vec::new();
    from.take(UNPACKED_BYTES_MAX as u64 + 1).read_to_end(&mut bytes)?;
    Ok(Some(bytes).filter(|bytes| bytes.len() <= UNPACKED_BYTES_MAX))
}

fn zstd(packed: &[u8]) -> io::Result<Option<Vec<u8>>> {
    let mut decoder = zstd::Decoder::with_buffer(packed)?;
    decoder.window_log_max(ZSTD_WINDOW_BITS_MAX)?;
    read(decoder)
}

fn snappy(packed: &[u8]) -> io::Result<Option<Vec<u8>>> {
    let mut bytes = Vec::new();
    let mut add = |block: &[u8]| {
        let (start, length) = (bytes.len(), snap::raw::decompress_len(block)?);
        if start + length > UNPACKED_BYTES_MAX {
            return Ok(false);
        }
        bytes.resize(start + length, 0);
        snap::raw::Decoder::new().decompress(block, &mut bytes[start..]).map(|_| true)
    };
    let Some(mut blocks) = packed.strip_prefix(SNAPPY_FRAMED).and_then(|rest| rest.get(2 * size_of::<i32>()..)) else {
        return Ok(add(packed)?.then_some(bytes));
    };
    while !blocks.is_empty() {
        let block = blocks.try_get_u32().ok().and_then(|length| blocks.split_off(..length as usize));
        if !add(block.ok_or(io::ErrorKind::UnexpectedEof)?)? {
            return Ok(None);
        }
    }
    Ok(Some(bytes))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// The same bytes in each codec, and in Java's frames of Snappy.
    fn packings(bytes: &[u8]) -> [(i16, Vec<u8>); 5] {
        let mut gzip = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
        let mut lz4 = lz4_flex::frame::FrameEncoder::new(Vec::new());
        gzip.write_all(bytes).and(lz4.write_all(bytes)).unwrap();
        let snappy = |bytes| snap::raw::Encoder::new().compress_vec(bytes).unwrap();
        let block = |bytes| Some(snappy(bytes)).map(|it| [&(it.len() as u32).to_be_bytes()[..], &it].concat()).unwrap();
        let framed = [SNAPPY_FRAMED.to_vec(), vec![0; 8]].into_iter().chain(bytes.chunks(32_768).map(block));
        let zstd = zstd::encode_all(bytes, 1).unwrap();
        [
            (1, gzip.finish().unwrap()),
            (2, snappy(bytes)),
            (2, framed.flatten().collect()),
            (3, lz4.finish().unwrap()),
            (4, zstd),
        ]
    }

    #[test]
    fn no_codec_unpacks_more_than_a_batch_may_have() {
        for (codec, packed) in packings(&vec![0; UNPACKED_BYTES_MAX + 1]) {
            assert_eq!(unpack(codec, &packed).map(|_| codec), Err(too_large()));
        }
    }

    proptest! {
        #[test]
        fn all_codecs_unpack_and_damage_never_panics(bytes in prop::collection::vec(0u8..4, 0..300), at: prop::sample::Index, byte: u8) {
            for (codec, mut packed) in packings(&bytes) {
                prop_assert_eq!(unpack(codec, &packed).unwrap(), &bytes[..]);
                *at.get_mut(&mut packed) = byte;
                let _ = unpack(codec, &packed);
            }
        }
    }
}
