//! Decodes text files: UTF-8 with or without a byte-order mark, and UTF-16.
//!
//! Holds: the byte-order mark is never part of the text.

use encoding_rs::{DecoderResult, Encoding, UTF_8, UTF_16BE, UTF_16LE};
use thalweg_types::trim_invisible;

/// The file cannot be read as text.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TextError {
    /// Its byte-order mark is that of UTF-32.
    #[error("it is saved as UTF-32; save it as UTF-8")]
    Utf32,
    /// Some bytes are not valid in the encoding.
    #[error("line {line} is not valid {encoding}; save the file as UTF-8")]
    Malformed {
        /// The line of these bytes, from 1.
        line: usize,
        /// The encoding that was expected.
        encoding: &'static str,
    },
}

/// Decodes a file, without its byte-order mark.
pub fn decode(file: &[u8]) -> Result<String, TextError> {
    let (encoding, body) = match beginning(file, true) {
        Some(Beginning::Utf32) => return Err(TextError::Utf32),
        Some(Beginning::Marked(encoding, mark_bytes)) => (encoding, &file[mark_bytes..]),
        Some(Beginning::LikeUtf16(encoding)) => (encoding, file),
        Some(Beginning::Unmarked) | None => (UTF_8, file),
    };
    let mut decoder = encoding.new_decoder_without_bom_handling();
    let room = decoder.max_utf8_buffer_length_without_replacement(body.len());
    let mut text = String::with_capacity(room.expect("a file in memory is shorter than half of the address space"));
    match decoder.decode_to_string_without_replacement(body, &mut text, true) {
        (DecoderResult::Malformed(..), _) => {
            let line = text.bytes().filter(|byte| *byte == b'\n').count() + 1;
            Err(TextError::Malformed { line, encoding: encoding.name() })
        }
        _ => Ok(text),
    }
}

/// The trimmed lines of a file with their numbers, from 1. Empty lines and lines that begin with `#` are omitted.
pub fn entries(text: &str) -> impl Iterator<Item = (usize, &str)> {
    (1..).zip(text.lines().map(trim_invisible)).filter(|(_, line)| !line.is_empty() && !line.starts_with('#'))
}

/// What the first bytes of a file reveal about its encoding.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Beginning {
    /// It has a byte-order mark of this many bytes.
    Marked(&'static Encoding, usize),
    /// It has the byte-order mark of UTF-32.
    Utf32,
    /// It has no mark, but every character of its first line has a 0 byte beside it, as in UTF-16.
    LikeUtf16(&'static Encoding),
    /// None of these: it is UTF-8, another encoding, or no text.
    Unmarked,
}

const UTF_32_MARKS: [&[u8]; 2] = [b"\xff\xfe\0\0", b"\0\0\xfe\xff"];
const OTHER_MARKS: [&[u8]; 3] = [b"\xef\xbb\xbf", b"\xff\xfe", b"\xfe\xff"];
/// Only this many bytes of the first line are examined.
const SAMPLE_BYTES: usize = 256;

/// Detects the encoding from the first line, so that the result does not depend on how many bytes
/// arrived at once. Returns `None` if more bytes are needed. `complete` means that no more will come.
pub(crate) fn beginning(head: &[u8], complete: bool) -> Option<Beginning> {
    let mut marks = UTF_32_MARKS.iter().chain(&OTHER_MARKS);
    if !complete && marks.any(|mark| head.len() < mark.len() && mark.starts_with(head)) {
        return None;
    }
    if UTF_32_MARKS.iter().any(|mark| head.starts_with(mark)) {
        return Some(Beginning::Utf32);
    }
    if let Some((encoding, mark_bytes)) = Encoding::for_bom(head) {
        return Some(Beginning::Marked(encoding, mark_bytes));
    }
    let sample = &head[..head.len().min(SAMPLE_BYTES)];
    let Some(end) = sample.iter().position(|byte| *byte == b'\n') else {
        let enough = complete || sample.len() == SAMPLE_BYTES;
        return enough.then(|| {
            like_utf16(sample).filter(|_| sample.len() >= 6).map_or(Beginning::Unmarked, Beginning::LikeUtf16)
        });
    };
    match like_utf16(&sample[..=end]) {
        // The second byte of the line feed has not arrived yet.
        Some(encoding) if encoding == UTF_16LE => match head.get(end + 1) {
            None if !complete => None,
            Some(0) => Some(Beginning::LikeUtf16(encoding)),
            _ => Some(Beginning::Unmarked),
        },
        Some(encoding) => Some(Beginning::LikeUtf16(encoding)),
        None => Some(Beginning::Unmarked),
    }
}

/// Whether every other byte is 0 and all bytes in between are Latin-1 characters.
fn like_utf16(line: &[u8]) -> Option<&'static Encoding> {
    let is_text = |byte: u8| byte >= b' ' || matches!(byte, b'\t' | b'\r' | b'\n');
    let fits = |zeros_at: usize| {
        line.iter().enumerate().all(|(at, byte)| if at % 2 == zeros_at { *byte == 0 } else { is_text(*byte) })
    };
    match line.len() {
        0..=2 => None,
        _ if fits(1) => Some(UTF_16LE),
        _ if fits(0) => Some(UTF_16BE),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::utf16;

    #[test]
    fn a_text_is_the_same_however_it_was_saved() {
        let text = "zone = \"Köln\"\r\n";
        let marked = |mark: &[u8], body: Vec<u8>| [mark, &body].concat();
        for file in [
            text.as_bytes().to_vec(),
            marked(b"\xef\xbb\xbf", text.as_bytes().to_vec()),
            marked(b"\xff\xfe", utf16(text, u16::to_le_bytes)),
            marked(b"\xfe\xff", utf16(text, u16::to_be_bytes)),
            utf16(text, u16::to_le_bytes),
            utf16(text, u16::to_be_bytes),
        ] {
            assert_eq!(decode(&file).as_deref(), Ok(text), "{file:?}");
        }
        assert_eq!(decode(b"").as_deref(), Ok(""));
    }

    #[test]
    fn what_cannot_be_read_names_the_line_and_the_remedy() {
        let latin = decode(b"a = 1\nzone = \"K\xf6ln\"\n").unwrap_err().to_string();
        assert!(latin.contains("line 2") && latin.contains("UTF-8"), "{latin}");
        assert_eq!(decode(b"\xff\xfe\0\0a\0\0\0"), Err(TextError::Utf32));
    }
}
