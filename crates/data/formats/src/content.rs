//! The content of objects: records in a format, compressed.

mod compression;
mod decode;
mod encoder;
mod format;
mod json_line;
mod snappy;
mod writer;
mod zip;

pub use compression::Compression;
pub use decode::{DecodeError, decompress};
pub use format::Format;
pub use writer::{ObjectRecord, ObjectWriter, gzip};
