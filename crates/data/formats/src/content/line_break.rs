//! What ends the line of a record.
//!
//! `gzip -d` and `zstd -d` read compressed records that follow each other, but stop at a plain line break between two. So a
//! compressed record gets a line break in its own compression. Holds: the bytes of the record stay as they are.

use std::io::{self, BufRead, BufReader, Read};

use flate2::bufread::MultiGzDecoder;
use thalweg_types::limits::RECORD_BYTES_MAX;

use super::Compression;

/// A gzip member and a Zstandard frame with one line break each.
const IN_GZIP: &[u8] = b"\x1f\x8b\x08\0\0\0\0\0\0\xff\xe3\x02\0\x93\x06\xd7\x32\x01\0\0\0";
const IN_ZSTD: &[u8] = b"\x28\xb5\x2f\xfd\x20\x01\x09\0\0\n";

/// The bytes to write after a record; none if it ends with a line break.
pub(super) fn after(record: &[u8]) -> &'static [u8] {
    let compressed = match Compression::of_record(record) {
        Some(Compression::Gzip) => ends_line(MultiGzDecoder::new(record)).ok().zip(Some(IN_GZIP)),
        Some(Compression::Zstd) => zstd::Decoder::with_buffer(record).and_then(ends_line).ok().zip(Some(IN_ZSTD)),
        _ => None,
    };
    match compressed.unwrap_or((record.ends_with(b"\n"), b"\n")) {
        (true, _) => b"",
        (false, line_break) => line_break,
    }
}

/// Content that is longer than any record is not read to its end, and counts as open.
fn ends_line(content: impl Read) -> io::Result<bool> {
    let mut content = BufReader::new(content.take(RECORD_BYTES_MAX as u64));
    let mut last = None;
    while let piece @ [.., end] = content.fill_buf()? {
        last = Some(*end);
        let length = piece.len();
        content.consume(length);
    }
    Ok(last == Some(b'\n') && content.get_ref().limit() > 0)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{decompress, gzip};

    #[test]
    fn records_that_are_compressed_already_are_read_as_one_file_of_lines() {
        let zstd: fn(&[u8]) -> Vec<u8> = |text| zstd::encode_all(text, 0).unwrap();
        for (compression, compress) in [(Compression::Zstd, zstd), (Compression::Gzip, gzip)] {
            let records = ["a", "b\n", "c"].map(|text| compress(text.as_bytes()));
            let object = records.map(|record| [&record[..], after(&record)].concat()).concat();
            assert_eq!(decompress(&object, compression, 100).unwrap(), b"a\nb\nc\n");
        }
        assert_eq!(after(b"\x1f\x8b\x08 only begins like gzip"), b"\n");
    }
}
