//! The compressors behind one type, and the memory that they write to.
//!
//! Holds: the bytes depend on the records, the settings and the version of the program, not on the time or the processor.

use std::io::{self, BufWriter, Write};

use bytes::Bytes;
use flate2::GzBuilder;
use flate2::write::GzEncoder;

use super::snappy::{Framing, SnappyEncoder};
use super::writer::IN_MEMORY;
use super::zip::ZipEncoder;
use super::{Compression, ObjectRecord};

/// Takes a third of the time of the usual level 6, and makes JSON a sixth larger than that.
pub(super) const DEFLATE_LEVEL: u32 = 2;
/// The levels 2 and 3 take more time, and make JSON no smaller.
const ZSTD_LEVEL: i32 = 1;

/// The first piece of an object. Many objects are small.
const PIECE_BYTES_MIN: usize = 8 * 1024;
/// Each piece is twice as long as the one before it, up to this length.
const PIECE_BYTES_MAX: usize = 1024 * 1024;

/// A call of a compressor costs more than to copy a small record. Records of this length and more are not copied.
const GATHERED_BYTES: usize = 32 * 1024;

/// One of the compressors.
pub(super) enum Encoder {
    Plain(Pieces),
    Gzip(BufWriter<GzEncoder<Pieces>>),
    Zstd(BufWriter<zstd::Encoder<'static, Pieces>>),
    Snappy(Box<SnappyEncoder>),
    Zip(BufWriter<ZipEncoder>),
}

impl Encoder {
    pub(super) fn new(compression: Compression) -> Encoder {
        let pieces = Pieces::default();
        match compression {
            Compression::None => Encoder::Plain(pieces),
            // The time stays zero, and the operating system unknown.
            Compression::Gzip => {
                let level = flate2::Compression::new(DEFLATE_LEVEL);
                Encoder::Gzip(gathered(GzBuilder::new().write(pieces, level)))
            }
            Compression::Zstd => {
                Encoder::Zstd(gathered(zstd::Encoder::new(pieces, ZSTD_LEVEL).expect("zstd has this level")))
            }
            Compression::Snappy => Encoder::Snappy(SnappyEncoder::new(Framing::Xerial).into()),
            Compression::HadoopSnappy => Encoder::Snappy(SnappyEncoder::new(Framing::Hadoop).into()),
            Compression::Zip => Encoder::Zip(gathered(ZipEncoder::new())),
        }
    }

    /// Tells which record is the first one, before it is written.
    pub(super) fn begin_at(&mut self, record: &ObjectRecord<'_>) {
        if let Encoder::Zip(zip) = self {
            zip.get_mut().name_after(record);
        }
    }

    pub(super) fn finish(self) -> Vec<Bytes> {
        match self {
            Encoder::Plain(pieces) => pieces.into_bytes(),
            Encoder::Gzip(gzip) => complete(gzip).finish().expect(IN_MEMORY).into_bytes(),
            Encoder::Zstd(zstd) => complete(zstd).finish().expect(IN_MEMORY).into_bytes(),
            Encoder::Snappy(snappy) => snappy.finish().into_bytes(),
            Encoder::Zip(zip) => complete(zip).finish(),
        }
    }

    fn inner(&mut self) -> &mut dyn Write {
        match self {
            Encoder::Plain(pieces) => pieces,
            Encoder::Gzip(gzip) => gzip,
            Encoder::Zstd(zstd) => zstd,
            Encoder::Snappy(snappy) => &mut **snappy,
            Encoder::Zip(zip) => zip,
        }
    }
}

impl Write for Encoder {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.inner().write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.inner().flush()
    }
}

fn gathered<W: Write>(compressor: W) -> BufWriter<W> {
    BufWriter::with_capacity(GATHERED_BYTES, compressor)
}

fn complete<W: Write>(gathered: BufWriter<W>) -> W {
    gathered.into_inner().map_err(|error| error.into_error()).expect(IN_MEMORY)
}

/// Memory that grows without moving what was written.
#[derive(Default)]
pub(super) struct Pieces {
    full: Vec<Bytes>,
    last: Vec<u8>,
}

impl Pieces {
    pub(super) fn into_bytes(mut self) -> Vec<Bytes> {
        if !self.last.is_empty() {
            self.full.push(self.last.into());
        }
        self.full
    }
}

impl Write for Pieces {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.last.len() == self.last.capacity() {
            let length = (2 * self.last.capacity()).clamp(PIECE_BYTES_MIN, PIECE_BYTES_MAX);
            let full = std::mem::replace(&mut self.last, Vec::with_capacity(length));
            if !full.is_empty() {
                self.full.push(full.into());
            }
        }
        let taken = bytes.len().min(self.last.capacity() - self.last.len());
        self.last.extend_from_slice(&bytes[..taken]);
        Ok(taken)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
