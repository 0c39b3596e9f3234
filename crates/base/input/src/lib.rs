//! Parses what users type and save: durations, times, sizes, text files and access keys in them.
//!
//! ```text
//!   "1h 30min" ─► duration      "2026-12-20T06:36+01:00" ─► time      a file ─► encoding ─► text, or lines
//! ```
//! Holds: a value is either parsed exactly or refused. An ambiguous value, or one that does not fit, is
//! refused with an error that shows an accepted spelling. Nothing is guessed or cut off.

pub mod access_key;
pub mod duration;
pub mod lines;
mod number;
pub mod retention;
pub mod size;
pub mod text;
pub mod time;

#[cfg(test)]
mod testing {
    //! Text in the encodings that Windows uses.

    /// UTF-16 without a byte-order mark.
    pub(crate) fn utf16(text: &str, bytes: fn(u16) -> [u8; 2]) -> Vec<u8> {
        text.encode_utf16().flat_map(bytes).collect()
    }
}
