//! Divides a stream of bytes into lines. The bytes may be text in any encoding, or no text at all.
//!
//! Holds: the lines do not depend on how the bytes were divided when they arrived. Memory is bounded by
//! the longest accepted line. Bytes without a known encoding are not changed.

use encoding_rs::{Decoder, DecoderResult, Encoding, UTF_8};

use crate::text::{Beginning, beginning};

/// The encoding of the bytes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum SavedAs {
    /// The encoding of the byte-order mark; without a mark, lines are raw bytes.
    #[default]
    Marked,
    /// No encoding: lines are raw bytes, including a byte-order mark.
    Bytes,
    /// A certain encoding.
    Encoding(&'static Encoding),
}

impl std::str::FromStr for SavedAs {
    type Err = String;

    fn from_str(given: &str) -> Result<SavedAs, String> {
        match given.to_ascii_lowercase().as_str() {
            "auto" => Ok(SavedAs::Marked),
            "bytes" => Ok(SavedAs::Bytes),
            label => Encoding::for_label_no_replacement(label.as_bytes()).map(SavedAs::Encoding).ok_or_else(|| {
                format!(
                    "`{given}` is not a supported encoding; use auto, bytes, or a name such as utf-8, utf-16le or \
                     windows-1252"
                )
            }),
        }
    }
}

/// The line cannot be used.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum LineError {
    /// It is longer than the longest accepted line.
    #[error("it is longer than {limit} bytes")]
    TooLong {
        /// The limit in bytes.
        limit: usize,
    },
    /// It contains bytes that are not valid in the encoding.
    #[error("it is not valid {encoding}")]
    Malformed {
        /// The encoding that was expected.
        encoding: &'static str,
    },
}

/// The stream cannot be divided into lines.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum LinesError {
    /// Its byte-order mark is that of UTF-32.
    #[error("it is saved as UTF-32; save it as UTF-8")]
    Utf32,
    /// It has no byte-order mark, but every other byte of its first line is 0.
    #[error("it looks like {encoding} without a byte-order mark")]
    LikeUtf16 {
        /// The encoding that it probably has.
        encoding: &'static str,
    },
}

/// A line without its end.
pub type Line = Result<Vec<u8>, LineError>;

/// Divides bytes into lines, and converts them to UTF-8 if their encoding is known.
pub struct Lines {
    transcoder: Transcoder,
    divider: Divider,
}

/// Converts a stream of bytes to UTF-8 if its encoding is known, and passes it on unchanged otherwise.
pub struct Transcoder {
    form: Form,
}

/// Receives the pieces of a stream, and an error in place of bytes that are not valid in its encoding.
pub type Pieces<'p> = dyn FnMut(Result<&[u8], LineError>) + 'p;

enum Form {
    /// The first bytes, until there are enough to detect the encoding.
    Undecided(Vec<u8>),
    Bytes,
    Encoded(Decoder),
}

/// Size of the buffer for decoded text, in bytes.
const DECODED_BYTES: usize = 8 * 1024;

impl Lines {
    /// Divides into lines of at most `line_bytes_max` bytes.
    pub fn new(saved_as: SavedAs, line_bytes_max: usize) -> Lines {
        Lines {
            transcoder: Transcoder::new(saved_as),
            divider: Divider { line: Vec::new(), flaw: None, line_bytes_max },
        }
    }

    /// Takes the next bytes and returns the lines that they complete.
    pub fn feed(&mut self, bytes: &[u8]) -> Result<Vec<Line>, LinesError> {
        let mut lines = Vec::new();
        self.take_in(bytes, false, &mut lines)?;
        Ok(lines)
    }

    /// Call this after the last bytes. Returns the lines that were not complete yet.
    pub fn finish(mut self) -> Result<Vec<Line>, LinesError> {
        let mut lines = Vec::new();
        self.take_in(&[], true, &mut lines)?;
        if !self.divider.line.is_empty() || self.divider.flaw.is_some() {
            lines.push(self.divider.end_line());
        }
        Ok(lines)
    }

    fn take_in(&mut self, bytes: &[u8], last: bool, lines: &mut Vec<Line>) -> Result<(), LinesError> {
        self.transcoder.feed(bytes, last, &mut |piece| match piece {
            Ok(text) => self.divider.divide(text, lines),
            Err(flaw) => self.divider.flaw = self.divider.flaw.or(Some(flaw)),
        })
    }
}

impl Transcoder {
    /// A transcoder at the start of a stream.
    pub fn new(saved_as: SavedAs) -> Transcoder {
        let form = match saved_as {
            SavedAs::Marked => Form::Undecided(Vec::new()),
            SavedAs::Bytes => Form::Bytes,
            SavedAs::Encoding(encoding) => Form::Encoded(encoding.new_decoder_with_bom_removal()),
        };
        Transcoder { form }
    }

    /// Converts the next bytes. No call may follow the `last` one.
    pub fn feed(&mut self, bytes: &[u8], last: bool, pieces: &mut Pieces<'_>) -> Result<(), LinesError> {
        match &mut self.form {
            Form::Undecided(head) => {
                head.extend_from_slice(bytes);
                let Some(beginning) = beginning(head, last) else { return Ok(()) };
                let head = std::mem::take(head);
                let (form, mark_bytes) = form_of(beginning)?;
                self.form = form;
                return self.feed(&head[mark_bytes..], last, pieces);
            }
            Form::Bytes => pieces(Ok(bytes)),
            Form::Encoded(decoder) => decode(decoder, bytes, last, pieces),
        }
        Ok(())
    }
}

fn decode(decoder: &mut Decoder, mut bytes: &[u8], last: bool, pieces: &mut Pieces<'_>) {
    let mut text = [0; DECODED_BYTES];
    loop {
        let (result, read, written) = decoder.decode_to_utf8_without_replacement(bytes, &mut text, last);
        bytes = &bytes[read..];
        pieces(Ok(&text[..written]));
        match result {
            DecoderResult::InputEmpty => return,
            DecoderResult::OutputFull => {}
            DecoderResult::Malformed(..) => pieces(Err(LineError::Malformed { encoding: decoder.encoding().name() })),
        }
    }
}

/// The form of the lines for this encoding, and the length of the byte-order mark.
fn form_of(beginning: Beginning) -> Result<(Form, usize), LinesError> {
    match beginning {
        Beginning::Utf32 => Err(LinesError::Utf32),
        Beginning::LikeUtf16(encoding) => Err(LinesError::LikeUtf16 { encoding: encoding.name() }),
        Beginning::Marked(encoding, mark_bytes) if encoding == UTF_8 => Ok((Form::Bytes, mark_bytes)),
        Beginning::Marked(encoding, mark_bytes) => {
            Ok((Form::Encoded(encoding.new_decoder_without_bom_handling()), mark_bytes))
        }
        Beginning::Unmarked => Ok((Form::Bytes, 0)),
    }
}

/// The current, incomplete line.
struct Divider {
    line: Vec<u8>,
    flaw: Option<LineError>,
    line_bytes_max: usize,
}

impl Divider {
    fn divide(&mut self, bytes: &[u8], lines: &mut Vec<Line>) {
        for piece in bytes.split_inclusive(|byte| *byte == b'\n') {
            let (content, ended) = piece.strip_suffix(b"\n").map_or((piece, false), |content| (content, true));
            // Accept one more byte, because it may be the carriage return of the line's end.
            if self.line.len() + content.len() <= self.line_bytes_max + 1 {
                self.line.extend_from_slice(content);
            } else {
                self.line.clear();
                self.flaw = Some(LineError::TooLong { limit: self.line_bytes_max });
            }
            if ended {
                lines.push(self.end_line());
            }
        }
    }

    fn end_line(&mut self) -> Line {
        let mut line = std::mem::take(&mut self.line);
        line.pop_if(|last| *last == b'\r');
        match self.flaw.take() {
            Some(flaw) => Err(flaw),
            None if line.len() > self.line_bytes_max => Err(LineError::TooLong { limit: self.line_bytes_max }),
            None => Ok(line),
        }
    }
}

#[cfg(test)]
mod tests {
    use encoding_rs::{UTF_16LE, WINDOWS_1252};
    use proptest::prelude::*;

    use super::*;
    use crate::testing::utf16;

    /// The lines of `bytes` when they arrive in pieces of this size.
    fn lines_of(bytes: &[u8], saved_as: SavedAs, piece: usize) -> Result<Vec<Line>, LinesError> {
        let mut lines = Lines::new(saved_as, 20);
        let mut all = Vec::new();
        for bytes in bytes.chunks(piece) {
            all.extend(lines.feed(bytes)?);
        }
        all.extend(lines.finish()?);
        Ok(all)
    }

    fn texts(bytes: &[u8], saved_as: SavedAs) -> Vec<String> {
        let lines = lines_of(bytes, saved_as, 3).unwrap();
        lines.into_iter().map(|line| String::from_utf8(line.unwrap()).unwrap()).collect()
    }

    #[test]
    fn a_mark_is_no_part_of_the_first_line() {
        assert_eq!(texts(b"\xef\xbb\xbfk1:a\r\n\nk2:b", SavedAs::Marked), ["k1:a", "", "k2:b"]);
        for (mark, half) in [(b"\xff\xfe", u16::to_le_bytes as fn(u16) -> [u8; 2]), (b"\xfe\xff", u16::to_be_bytes)] {
            let file = [mark, utf16("k1:ä\r\nk2:\u{1f30a}\r\n", half).as_slice()].concat();
            assert_eq!(texts(&file, SavedAs::Marked), ["k1:ä", "k2:\u{1f30a}"]);
        }
    }

    #[test]
    fn utf_16_without_a_mark_is_named_instead_of_cut_into_pieces() {
        for text in ["k1:a\nk2:b\n", "1\n2\n", "Köln"] {
            let file = utf16(text, u16::to_le_bytes);
            let error = lines_of(&file, SavedAs::Marked, 1).unwrap_err().to_string();
            assert!(error.contains("UTF-16LE"), "{error}");
            let lines: Vec<_> = text.lines().collect();
            assert_eq!(texts(&file, SavedAs::Encoding(UTF_16LE)), lines);
        }
    }

    #[test]
    fn bytes_that_are_no_text_stay_as_they_are() {
        for line in [&b"\0\x01\x02\xff"[..], b"\xff\xfb\x90\0", b"a\0", b"K\xf6ln", b"\x89PNG\r", b"\0\0\0\0\0\0\0\0"] {
            let bytes = [line, b"\r\n", line].concat();
            let last = line.strip_suffix(b"\r").unwrap_or(line);
            assert_eq!(lines_of(&bytes, SavedAs::Marked, 2), Ok(vec![Ok(line.to_vec()), Ok(last.to_vec())]));
        }
        assert_eq!(lines_of(b"\xef\xbb\xbfa", SavedAs::Bytes, 9), Ok(vec![Ok(b"\xef\xbb\xbfa".to_vec())]));
    }

    #[test]
    fn a_line_that_is_too_long_or_malformed_is_one_bad_line_among_good_ones() {
        let long = LineError::TooLong { limit: 20 };
        let bytes = [b"a\n", [b'x'; 1_000].as_slice(), b"\r\n12345678901234567890\r\nb"].concat();
        let good = |text: &str| Ok(text.as_bytes().to_vec());
        assert_eq!(
            lines_of(&bytes, SavedAs::Marked, 7),
            Ok(vec![good("a"), Err(long), good("12345678901234567890"), good("b")])
        );
        let malformed = LineError::Malformed { encoding: "UTF-8" };
        let utf_8 = "utf-8".parse().unwrap();
        assert_eq!(lines_of(b"a\nK\xf6ln\nb", utf_8, 2), Ok(vec![good("a"), Err(malformed), good("b")]));
        assert_eq!(texts(b"K\xf6ln", SavedAs::Encoding(WINDOWS_1252)), ["Köln"]);
    }

    proptest! {
        #[test]
        fn lines_do_not_depend_on_how_their_bytes_came(
            bytes in prop::collection::vec(prop::sample::select(b"\0\0\xef\xbb\xbf\xff\xfe\n\n\ra ".to_vec()), 0..40),
            piece in 1..40_usize,
        ) {
            prop_assert_eq!(lines_of(&bytes, SavedAs::Marked, piece), lines_of(&bytes, SavedAs::Marked, 1_000));
        }
    }
}
