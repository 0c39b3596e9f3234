//! Decides whether compressing a response is worth the processor time, for all fronts and codecs. Pure.
//!
//! Holds: a large response that does not shrink costs only the compression of a small sample.

use std::io::Write;

use flate2::Compression;
use flate2::write::GzEncoder;

const PLAIN_BYTES_MIN: usize = 512;
const SAMPLE_BYTES: usize = 4 * 1024;
/// The fastest level that builds Huffman tables.
const GZIP_LEVEL: Compression = Compression::new(2);

/// The output of `codec`, if it saves at least a quarter.
pub fn if_worthwhile(plain: &[u8], codec: impl Fn(&[u8]) -> Option<Vec<u8>>) -> Option<Vec<u8>> {
    let shrink = |bytes: &[u8]| codec(bytes).filter(|compressed| compressed.len() <= bytes.len() / 4 * 3);
    if plain.len() < PLAIN_BYTES_MIN {
        return None;
    }
    if plain.len() > 2 * SAMPLE_BYTES {
        shrink(&plain[plain.len() / 2..][..SAMPLE_BYTES])?;
    }
    shrink(plain)
}

/// One gzip stream.
pub fn gzip(plain: &[u8]) -> Option<Vec<u8>> {
    let mut encoder = GzEncoder::new(Vec::new(), GZIP_LEVEL);
    encoder.write_all(plain).ok()?;
    encoder.finish().ok()
}
