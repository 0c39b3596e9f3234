//! Snappy as Java programs write it: in blocks, with their lengths as big-endian numbers of four bytes.
//!
//! snappy-java (also called xerial) begins with a magic number and two versions, then has `compressed length, block`.
//! Hadoop has no beginning, and `length, compressed length, block`. Snappy's own framing format is a third one, which
//! neither reads.

use std::io::{self, Write};

use snap::raw::{Encoder, max_compress_len};

use super::encoder::Pieces;
use super::writer::IN_MEMORY;

/// What a stream of snappy-java begins with: magic number, version 1, readable by version 1.
pub(super) const XERIAL_HEADER: [u8; 16] = *b"\x82SNAPPY\0\0\0\0\x01\0\0\0\x01";
/// Length of a block before compression, as in snappy-java. Hadoop's reader takes up to 256 KiB.
const BLOCK_BYTES: usize = 32 * 1024;

/// Where the blocks are in a stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Framing {
    /// As snappy-java's `SnappyOutputStream`.
    Xerial,
    /// As Hadoop's `SnappyCodec`.
    Hadoop,
}

/// Collects blocks and compresses them.
pub(super) struct SnappyEncoder {
    framing: Framing,
    block: Vec<u8>,
    encoder: Encoder,
    compressed: Vec<u8>,
    pieces: Pieces,
}

impl SnappyEncoder {
    pub(super) fn new(framing: Framing) -> SnappyEncoder {
        let mut pieces = Pieces::default();
        if framing == Framing::Xerial {
            pieces.write_all(&XERIAL_HEADER).expect(IN_MEMORY);
        }
        let (block, compressed) = (Vec::with_capacity(BLOCK_BYTES), vec![0; max_compress_len(BLOCK_BYTES)]);
        SnappyEncoder { framing, block, encoder: Encoder::new(), compressed, pieces }
    }

    pub(super) fn finish(mut self) -> Pieces {
        if !self.block.is_empty() {
            self.write_block();
        }
        self.pieces
    }

    fn write_block(&mut self) {
        let length = self.encoder.compress(&self.block, &mut self.compressed).expect("the buffer fits every block");
        let mut write = |bytes: &[u8]| self.pieces.write_all(bytes).expect(IN_MEMORY);
        if self.framing == Framing::Hadoop {
            write(&(self.block.len() as u32).to_be_bytes());
        }
        write(&(length as u32).to_be_bytes());
        write(&self.compressed[..length]);
        self.block.clear();
    }
}

impl Write for SnappyEncoder {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let taken = bytes.len().min(BLOCK_BYTES - self.block.len());
        self.block.extend_from_slice(&bytes[..taken]);
        if self.block.len() == BLOCK_BYTES {
            self.write_block();
        }
        Ok(taken)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
