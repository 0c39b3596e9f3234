//! Fragments of video as records of a stream. Commands, the console and the AWS front all use it as a client.
//!
//! ```text
//!   Upload ──► begin, part, …, part, end ──► Reader ──► Cursor: fragments ──► Timeline ──► Clip, playlists
//! ```
//! Holds: `end` is written after the other records are acknowledged, and only `end` makes a fragment visible. Its sequence
//! number is the number of the fragment.
//!
//! Read in this order: [`record`], [`dating`], [`upload`], [`log`], [`cursor`], [`reader`], [`index`], [`seek`],
//! [`lead_in`], [`timeline`], [`play`], [`transfer`], [`state`].

mod cursor;
mod dating;
mod index;
mod lead_in;
mod log;
mod play;
mod reader;
#[cfg(test)]
mod reader_test;
mod record;
mod seek;
mod state;
mod timeline;
pub mod transfer;
mod upload;

pub use cursor::Cursor;
pub use dating::{Timecodes, may_be_live};
pub use play::{Clip, Init, RegularClip};
pub use reader::{Reader, VideoError};
pub use record::{Ending, Fragment, Marks};
pub use seek::{Selection, Start, TimeSource};
pub use state::{Source, SourceState};
pub use thalweg_media as media;
pub use timeline::{Placed, Timeline};
pub use upload::{Ack, Upload, UploadError, UploadOptions, finish_recording, update_index};
