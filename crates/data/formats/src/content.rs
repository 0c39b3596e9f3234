//! The content of objects: records in a format, compressed.

mod compression;
mod decode;
mod encoder;
mod format;
mod json_line;
mod line_break;
mod snappy;
mod unpack;
mod writer;
mod zip;

pub use compression::Compression;
pub use decode::{DecodeError, decompress};
pub use format::Format;
pub use unpack::{Decompress, Extract, Split, Unpack, UnpackError};
pub use writer::{ObjectRecord, ObjectWriter, gzip};
