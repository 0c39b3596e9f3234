//! A zip archive with one compressed file.
//!
//! The archive is in memory, so its header is written last, with the lengths in it. Programs that read an archive as a
//! stream need them there.

use std::io::{self, Write};

use bytes::{BufMut, Bytes, BytesMut};
use flate2::Crc;
use flate2::write::DeflateEncoder;

use super::ObjectRecord;
use super::encoder::{DEFLATE_LEVEL, Pieces};
use super::writer::IN_MEMORY;

/// What the header of a file begins with.
pub(super) const FILE_SIGNATURE: [u8; 4] = *b"PK\x03\x04";
const DIRECTORY_SIGNATURE: [u8; 4] = *b"PK\x01\x02";
const END_SIGNATURE: [u8; 4] = *b"PK\x05\x06";
/// Version 2.0, which any program can read.
const VERSION: u16 = 20;
/// The method `deflate`.
pub(super) const DEFLATED: u16 = 8;
/// 1 January 1980, the first day that the format knows.
const DATE: u16 = 0b10_0001;
const NAME_CHARS_MAX: usize = 80;

/// Compresses the file of an archive.
pub(super) struct ZipEncoder {
    name: String,
    crc: Crc,
    deflate: DeflateEncoder<Pieces>,
}

impl ZipEncoder {
    pub(super) fn new() -> ZipEncoder {
        let deflate = DeflateEncoder::new(Pieces::default(), flate2::Compression::new(DEFLATE_LEVEL));
        ZipEncoder { name: "records".to_owned(), crc: Crc::new(), deflate }
    }

    /// Names the file after its first record. Other archives of the delivery have other names, so that all can be
    /// unpacked into one folder.
    pub(super) fn name_after(&mut self, record: &ObjectRecord<'_>) {
        let number = record.sequence_number.chars().filter(char::is_ascii_alphanumeric).take(NAME_CHARS_MAX);
        self.name = format!("records-{}", number.collect::<String>());
        if let Some(place) = record.sub_sequence_number {
            self.name += &format!("-{place}");
        }
    }

    pub(super) fn finish(self) -> Vec<Bytes> {
        let mut archive = self.deflate.finish().expect(IN_MEMORY).into_bytes();
        let compressed: usize = archive.iter().map(Bytes::len).sum();
        let mut facts = BytesMut::new();
        facts.put_u16_le(VERSION);
        facts.put_u16_le(0);
        facts.put_u16_le(DEFLATED);
        facts.put_u16_le(0);
        facts.put_u16_le(DATE);
        facts.put_u32_le(self.crc.sum());
        facts.put_u32_le(compressed as u32);
        facts.put_u32_le(self.crc.amount());
        facts.put_u16_le(self.name.len() as u16);
        facts.put_u16_le(0);

        let header: Bytes = [&FILE_SIGNATURE, &*facts, self.name.as_bytes()].concat().into();
        let mut end = BytesMut::new();
        end.put_slice(&DIRECTORY_SIGNATURE);
        end.put_u16_le(VERSION);
        end.put_slice(&facts);
        // No comment, first disk, no attributes, and the header is at the beginning.
        end.put_bytes(0, 14);
        end.put_slice(self.name.as_bytes());
        let directory = end.len();
        end.put_slice(&END_SIGNATURE);
        end.put_u32_le(0);
        end.put_u16_le(1);
        end.put_u16_le(1);
        end.put_u32_le(directory as u32);
        end.put_u32_le((header.len() + compressed) as u32);
        end.put_u16_le(0);
        archive.insert(0, header);
        archive.push(end.freeze());
        archive
    }
}

impl Write for ZipEncoder {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let taken = self.deflate.write(bytes)?;
        self.crc.update(&bytes[..taken]);
        Ok(taken)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
