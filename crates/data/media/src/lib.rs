//! Cuts Matroska into fragments, and puts their frames into MP4. Pure.
//!
//! ```text
//!   bytes ──► demuxer: headers, tags, blocks ──► fragmenter ──► content, facts ──► MP4: init, segment
//! ```
//! A *fragment* is one cluster with the headers that it needs, so it is a Matroska file of its own.
//!
//! Holds: no frame is changed, and memory grows only with bytes that have arrived.
//!
//! Read in this order: [`ebml`], [`header`], [`block`], [`demuxer`], [`timing`], [`fragmenter`], [`codec`], [`mp4`],
//! [`regular`].

mod block;
mod codec;
mod demuxer;
mod ebml;
mod fragmenter;
mod header;
#[cfg(test)]
mod media_test;
mod mp4;
mod regular;
mod tags;
mod timing;

pub use codec::{Audio, PlayError};
pub use fragmenter::{Cutting, Facts, Fragmenter, NewFragment, Pause, Step};
pub use header::{Header, Track, TrackKind};
pub use mp4::Movie;
pub use regular::RegularMp4;
pub use tags::{AWS_TAG_PREFIX, cluster_offset, tags_element};
pub use timing::TICKS_PER_SECOND;

/// Most bytes of the blocks of a fragment, as in Kinesis.
pub const FRAGMENT_BYTES_MAX: usize = 50_000_000;
/// Most frames of a fragment.
pub const FRAGMENT_FRAMES_MAX: usize = 100_000;
/// Most bytes of each element that fragments repeat, and of the tags of one.
const HEADER_BYTES_MAX: usize = 64 * 1024;
/// Most bytes of a fragment with its headers and tags.
pub const CONTENT_BYTES_MAX: usize = FRAGMENT_BYTES_MAX + 5 * HEADER_BYTES_MAX;

/// Why input is refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum MatroskaError {
    /// It does not begin as Matroska does.
    #[error("the input is not Matroska: convert it with `ffmpeg -i INPUT -c copy -f matroska -`")]
    OtherFormat,
    /// It breaks a rule of the format.
    #[error("invalid Matroska data: {0}")]
    Invalid(&'static str),
    /// It ends too early.
    #[error("the Matroska data ends in the middle of an element")]
    Cut,
    /// A frame belongs to no track.
    #[error("a frame refers to track {0}, which is not defined in the header")]
    UnknownTrack(u64),
    /// It continues without frames.
    #[error("the Matroska data continues without any frames: check the program that writes it")]
    NoFrames,
    /// A time is out of range.
    #[error("a timestamp is beyond the year 9999")]
    Timestamp,
    /// A cluster or a frame exceeds a bound.
    #[error(
        "a fragment exceeds {FRAGMENT_BYTES_MAX} bytes or {FRAGMENT_FRAMES_MAX} frames: send key frames more often"
    )]
    TooLarge,
}
