//! The records of an object again, without its compression.
//!
//! Holds: memory stays within the bound that the caller gives, whatever the object claims to contain.

use std::io::{self, Read};

use flate2::read::{DeflateDecoder, MultiGzDecoder};

use super::Compression;
use super::snappy::XERIAL_HEADER;
use super::zip::{DEFLATED, FILE_SIGNATURE};

/// Why an object cannot be decompressed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DecodeError {
    /// The bytes are not what the compression writes.
    #[error("the object is not {compression}, or it is damaged: {reason}")]
    Damaged {
        /// The expected compression.
        compression: Compression,
        /// What is wrong with it.
        reason: String,
    },
    /// The content is longer than the caller takes.
    #[error("the decompressed object exceeds the maximum of {bytes_max} bytes")]
    TooLong {
        /// The bound.
        bytes_max: usize,
    },
}

/// Decompresses an object. Its content may have `bytes_max` bytes at most.
pub fn decompress(object: &[u8], compression: Compression, bytes_max: usize) -> Result<Vec<u8>, DecodeError> {
    let read = match compression {
        Compression::None => read_all(object, bytes_max),
        Compression::Gzip => read_all(MultiGzDecoder::new(object), bytes_max),
        Compression::Zstd => zstd::Decoder::with_buffer(object).and_then(|zstd| read_all(zstd, bytes_max)),
        Compression::Snappy => match object.strip_prefix(&XERIAL_HEADER) {
            Some(blocks) => snappy_blocks(blocks, bytes_max),
            None => Err(io::Error::other("the snappy-java header is missing")),
        },
        Compression::HadoopSnappy => hadoop_blocks(object, bytes_max),
        Compression::Zip => unzip(object, bytes_max),
    };
    let content = read.map_err(|error| DecodeError::Damaged { compression, reason: error.to_string() })?;
    if content.len() > bytes_max { Err(DecodeError::TooLong { bytes_max }) } else { Ok(content) }
}

/// Reads to the end, or one byte more than the bound.
fn read_all(from: impl Read, bytes_max: usize) -> io::Result<Vec<u8>> {
    let mut content = Vec::new();
    from.take((bytes_max as u64).saturating_add(1)).read_to_end(&mut content)?;
    Ok(content)
}

fn snappy_blocks(mut rest: &[u8], bytes_max: usize) -> io::Result<Vec<u8>> {
    let mut content = Vec::new();
    while !rest.is_empty() && content.len() <= bytes_max {
        rest = snappy_block(rest, &mut content, bytes_max)?;
    }
    Ok(content)
}

/// Hadoop's writers may divide what they call a block into several compressed ones.
fn hadoop_blocks(mut rest: &[u8], bytes_max: usize) -> io::Result<Vec<u8>> {
    let mut content = Vec::new();
    while !rest.is_empty() && content.len() <= bytes_max {
        let (length, blocks) = length(rest)?;
        rest = blocks;
        let end = content.len() + length;
        while content.len() < end && content.len() <= bytes_max {
            rest = snappy_block(rest, &mut content, bytes_max)?;
        }
    }
    Ok(content)
}

/// Appends the content of one block, and gives the bytes after it.
fn snappy_block<'o>(rest: &'o [u8], content: &mut Vec<u8>, bytes_max: usize) -> io::Result<&'o [u8]> {
    let (compressed, rest) = length(rest)?;
    let (block, rest) = rest.split_at_checked(compressed).ok_or_else(ends_early)?;
    let (begin, length) = (content.len(), snap::raw::decompress_len(block)?);
    if length == 0 {
        return Err(io::Error::other("a block has no content"));
    }
    if length > bytes_max - begin {
        // The caller refuses this length without knowing the bytes.
        content.resize(bytes_max + 1, 0);
        return Ok(rest);
    }
    content.resize(begin + length, 0);
    snap::raw::Decoder::new().decompress(block, &mut content[begin..])?;
    Ok(rest)
}

fn length(rest: &[u8]) -> io::Result<(usize, &[u8])> {
    let (length, rest) = rest.split_first_chunk().ok_or_else(ends_early)?;
    Ok((u32::from_be_bytes(*length) as usize, rest))
}

/// The first file of an archive.
fn unzip(archive: &[u8], bytes_max: usize) -> io::Result<Vec<u8>> {
    let file =
        archive.strip_prefix(&FILE_SIGNATURE).ok_or_else(|| io::Error::other("the ZIP file header is missing"))?;
    let (facts, rest) = file.split_first_chunk::<26>().ok_or_else(ends_early)?;
    let number = |at: usize| u16::from_le_bytes([facts[at], facts[at + 1]]);
    if number(4) != DEFLATED {
        return Err(io::Error::other("the archived file does not use deflate compression"));
    }
    let names = usize::from(number(22)) + usize::from(number(24));
    read_all(DeflateDecoder::new(rest.get(names..).ok_or_else(ends_early)?), bytes_max)
}

fn ends_early() -> io::Error {
    io::Error::other("the data is truncated")
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use thalweg_types::{ShardId, UnixMillis};

    use super::super::{Format, ObjectRecord, ObjectWriter};
    use super::*;

    fn object(format: Format, compression: Compression, records: &[Vec<u8>]) -> (Vec<u8>, usize) {
        let mut writer = ObjectWriter::new(format, compression);
        for (number, data) in records.iter().enumerate() {
            let sequence_number = number.to_string();
            writer.add(&ObjectRecord {
                attributes: Default::default(),
                sequence_number: &sequence_number,
                sub_sequence_number: None,
                shard: ShardId(0),
                arrived: UnixMillis(number as u64),
                partition_key: "k",
                data,
            });
        }
        assert_eq!(writer.records(), records.len() as u64);
        let raw_bytes = writer.raw_bytes();
        (writer.finish().concat(), raw_bytes)
    }

    fn compressions() -> impl Strategy<Value = Compression> {
        prop::sample::select(&Compression::ALL[..])
    }

    /// Records that compress well and badly, shorter and longer than the blocks and pieces.
    fn records() -> impl Strategy<Value = Vec<Vec<u8>>> {
        let repeated = (any::<u8>(), 0usize..70_000).prop_map(|(byte, length)| vec![byte; length]);
        prop::collection::vec(prop_oneof![3 => any::<Vec<u8>>(), 1 => repeated], 0..12)
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(64))]

        #[test]
        fn an_object_has_all_records_again(compression in compressions(), records in records()) {
            let (bytes, raw_bytes) = object(Format::Raw, compression, &records);
            let content = records.concat();
            prop_assert_eq!(raw_bytes, content.len());
            prop_assert!(decompress(&bytes, compression, raw_bytes) == Ok(content));
            if raw_bytes > 0 {
                let bytes_max = raw_bytes - 1;
                let is_refused = decompress(&bytes, compression, bytes_max) == Err(DecodeError::TooLong { bytes_max });
                prop_assert!(is_refused);
            }
        }

        #[test]
        fn the_same_records_give_the_same_bytes(compression in compressions(), records in records()) {
            prop_assert!(object(Format::JsonLines, compression, &records) == object(Format::JsonLines, compression, &records));
        }

        #[test]
        fn any_bytes_are_refused_or_read_within_the_bound(
            compression in compressions(), mut bytes in any::<Vec<u8>>(), damage in 0usize..200,
        ) {
            let read = |bytes: &[u8]| decompress(bytes, compression, 1_000).map_or(0, |content| content.len());
            prop_assert!(read(&bytes) <= 1_000);
            bytes = object(Format::Lines, compression, &[bytes]).0;
            if let Some(byte) = bytes.get_mut(damage) {
                *byte ^= 0x55;
            }
            prop_assert!(read(&bytes) <= 1_000);
            bytes.truncate(damage);
            prop_assert!(read(&bytes) <= 1_000);
        }
    }

    #[test]
    fn a_writer_can_move_between_threads() {
        fn takes_send(_: impl Send) {}
        takes_send(ObjectWriter::new(Format::Lines, Compression::Zstd));
    }

    #[test]
    fn lines_get_a_line_break_only_where_there_is_none() {
        let records = [b"a".to_vec(), b"b\n".to_vec(), b"c\n\n".to_vec(), Vec::new()];
        assert_eq!(object(Format::Lines, Compression::None, &records).0, b"a\nb\nc\n\n\n");
        assert_eq!(object(Format::Raw, Compression::None, &records).0, b"ab\nc\n\n");
    }

    /// Other versions and other nodes must write the same bytes, so a change here is a change of the format.
    #[test]
    fn the_bytes_of_small_objects_stay() {
        let hex = |compression| {
            let bytes = object(Format::Lines, compression, &[b"abc".to_vec()]).0;
            bytes.iter().map(|byte| format!("{byte:02x}")).collect::<String>()
        };
        let expected = [
            "6162630a",
            "1f8b08000000000000ff4b4c4ae602004e81884704000000",
            "28b52ffd00482100006162630a",
            "82534e4150505900000000010000000100000006040c6162630a",
            "0000000400000006040c6162630a",
            "504b0304140000000800000021004e818847060000000400000009000000\
             7265636f7264732d304b4c4ae60200\
             504b01021400140000000800000021004e818847060000000400000009000000000000000000000000000000\
             00007265636f7264732d30\
             504b05060000000001000100370000002d0000000000",
        ];
        assert_eq!(Compression::ALL.map(hex), expected);
    }
}
