//! Collects the records of one object in memory.

use std::io::Write;

use bytes::Bytes;
use thalweg_types::{AttributeView, ShardId, UnixMillis};

use super::encoder::Encoder;
use super::{Compression, Format, json_line, line_break};

/// Why writes cannot fail.
pub(super) const IN_MEMORY: &str = "a compressor that writes to memory does not fail";

/// A record as it is delivered.
#[derive(Clone, Copy, Debug)]
pub struct ObjectRecord<'a> {
    /// The position of the record in its shard.
    pub sequence_number: &'a str,
    /// Its place among the records that a producer library packed into one.
    pub sub_sequence_number: Option<u32>,
    /// The shard that it was read from.
    pub shard: ShardId,
    /// When it reached the stream.
    pub arrived: UnixMillis,
    /// Its partition key.
    pub partition_key: &'a str,
    /// Its headers and its producer's time.
    pub attributes: AttributeView<'a>,
    /// Its content.
    pub data: &'a [u8],
}

/// Writes records into one object, compressed as they come. The caller decides when the object is large enough.
pub struct ObjectWriter {
    format: Format,
    encoder: Encoder,
    raw_bytes: usize,
    records: u64,
    /// Kept between records, so that a line needs no new memory.
    line: Vec<u8>,
}

impl ObjectWriter {
    /// An object without records.
    pub fn new(format: Format, compression: Compression) -> Self {
        ObjectWriter { format, encoder: Encoder::new(compression), raw_bytes: 0, records: 0, line: Vec::new() }
    }

    /// Adds a record.
    pub fn add(&mut self, record: &ObjectRecord<'_>) {
        if self.records == 0 {
            self.encoder.begin_at(record);
        }
        self.records += 1;
        match self.format {
            Format::Raw => self.write(record.data),
            Format::Lines => {
                self.write(record.data);
                self.write(line_break::after(record.data));
            }
            Format::JsonLines => {
                let mut line = std::mem::take(&mut self.line);
                json_line::write(&mut line, record);
                self.write(&line);
                line.clear();
                self.line = line;
            }
        }
    }

    /// Length of the object before compression.
    pub fn raw_bytes(&self) -> usize {
        self.raw_bytes
    }

    /// How many records it has.
    pub fn records(&self) -> u64 {
        self.records
    }

    /// The bytes of the object, in pieces that follow each other. Without compression, an object without bytes has no
    /// pieces.
    pub fn finish(self) -> Vec<Bytes> {
        self.encoder.finish()
    }

    fn write(&mut self, bytes: &[u8]) {
        self.encoder.write_all(bytes).expect(IN_MEMORY);
        self.raw_bytes += bytes.len();
    }
}

/// Compresses bytes that are no object, such as the body of a request.
pub fn gzip(bytes: &[u8]) -> Vec<u8> {
    let mut encoder = Encoder::new(Compression::Gzip);
    encoder.write_all(bytes).expect(IN_MEMORY);
    encoder.finish().concat()
}
