//! The `encryption_key_file`: lines of the form `NAME KEY`, where the last line of a name is its newest key.
//!
//! Holds: an error contains no text from the file, because any part of a malformed line may be a key. A key has exactly
//! 32 bytes, so a truncated line is never mistaken for a new key.

use std::fs::File;
use std::io::Read;
use std::path::Path;

use thalweg_input::text::{self, TextError};
use thalweg_types::limits::FILE_KEYS_MAX;
use thalweg_types::{KeyNameError, trim_invisible};

use crate::Key;
use crate::key::KEY_BYTES;

const FILE_BYTES_MAX: u64 = 4 * 1024 * 1024;

/// Why a key file cannot be used. Line numbers begin at 1.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum KeyFileError {
    /// The operating system's error.
    #[error("{0}")]
    Unreadable(String),
    /// The file is not text.
    #[error(transparent)]
    Text(#[from] TextError),
    /// The file exceeds a limit.
    #[error("the file exceeds the maximum of {FILE_KEYS_MAX} keys or {FILE_BYTES_MAX} bytes; remove unused keys")]
    TooLarge,
    /// The line with this number does not consist of a name and a key.
    #[error("line {0} must contain a name, a space and a key, in this order; for example `default KEY`")]
    Line(usize),
    /// The name on the line with this number is invalid.
    #[error("line {0}: {1}")]
    Name(usize, KeyNameError),
    /// The key on the line with this number is invalid.
    #[error(
        "the key on line {0} must be {KEY_BYTES} bytes, written as 64 hexadecimal digits or in base64; check that it \
         was copied completely, or generate a new key with `openssl rand -hex 32`"
    )]
    Key(usize),
}

/// Reads the keys of a file, in the order of their lines. This function blocks.
pub fn read_key_file(path: &Path) -> Result<Vec<Key>, KeyFileError> {
    let mut bytes = Vec::new();
    let read = File::open(path).and_then(|file| file.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes));
    if read.map_err(|error| KeyFileError::Unreadable(error.to_string()))? as u64 > FILE_BYTES_MAX {
        return Err(KeyFileError::TooLarge);
    }
    parse_keys(&text::decode(&bytes)?)
}

/// Parses the text of a key file. A file without keys is valid, so that the last key can be destroyed too.
pub fn parse_keys(content: &str) -> Result<Vec<Key>, KeyFileError> {
    // If a carriage return alone did not end a line, a comment could hide all keys after it.
    let content = content.replace("\r\n", "\n").replace('\r', "\n");
    if text::entries(&content).count() > FILE_KEYS_MAX {
        return Err(KeyFileError::TooLarge);
    }
    text::entries(&content).map(|(number, line)| parse_line(number, line)).collect()
}

fn parse_line(number: usize, line: &str) -> Result<Key, KeyFileError> {
    let words = Vec::from_iter(line.split_whitespace().map(trim_invisible).take_while(|word| !word.starts_with('#')));
    let [name, key] = words[..] else { return Err(KeyFileError::Line(number)) };
    // Names are logged and stored in clear, so a key must never become one.
    if decode_key(name).is_some() {
        return Err(KeyFileError::Line(number));
    }
    let name = name.parse().map_err(|error| KeyFileError::Name(number, error))?;
    Ok(Key::from_file(name, &decode_key(key).ok_or(KeyFileError::Key(number))?))
}

fn decode_key(word: &str) -> Option<[u8; KEY_BYTES]> {
    let bytes = base16ct::mixed::decode_vec(word).ok().or_else(|| base64_simd::STANDARD.decode_to_vec(word).ok());
    bytes?.try_into().ok()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const HEX: &str = "fbfbfbfbfbfbfbfbfbfbfbfbfbfbfbfbfbfbfbfbfbfbfbfbfbfbfbfbfbfbfbfb";
    const BASE64: &str = "+/v7+/v7+/v7+/v7+/v7+/v7+/v7+/v7+/v7+/v7+/s=";

    #[test]
    fn a_key_is_the_same_however_it_was_saved() {
        for content in [
            format!("orders {HEX}"),
            format!("\u{feff}# keys\r\n\r\n  orders\t{} # March\r\n", HEX.to_uppercase()),
            format!("# keys\rorders\u{a0}\u{200b}{BASE64}\r"),
        ] {
            assert_eq!(parse_keys(&content), Ok(vec![Key::from_file("orders".parse().unwrap(), &[0xfb; 32])]));
        }
        assert_eq!(parse_keys("# all keys were destroyed\n"), Ok(Vec::new()));
    }

    #[test]
    fn an_error_names_the_line_and_never_its_content() {
        for (line, expected) in [
            (HEX.to_owned(), KeyFileError::Line(3)),
            (format!("orders={HEX}"), KeyFileError::Line(3)),
            (format!("{HEX} orders"), KeyFileError::Line(3)),
            (format!("{HEX} {HEX}"), KeyFileError::Line(3)),
            (format!("orders {HEX}orders {HEX}"), KeyFileError::Line(3)),
            (format!("{HEX}! {HEX}"), KeyFileError::Name(3, KeyNameError)),
            (format!("orders {HEX}00"), KeyFileError::Key(3)),
        ] {
            let error = parse_keys(&format!("# keys\r\ndefault {HEX}\r\n{line}\r\n")).unwrap_err();
            assert_eq!(error, expected);
            assert!(error.to_string().contains("line 3") && !error.to_string().contains("fbfb"), "{error}");
        }
    }

    #[test]
    fn a_truncated_line_is_never_a_key() {
        for line in [format!("orders {HEX}"), format!("orders {BASE64}")] {
            assert!((1..line.len()).all(|length| parse_keys(&line[..length]).is_err()));
        }
    }

    #[test]
    fn the_number_of_keys_is_limited() {
        assert_eq!(parse_keys(&format!("a {HEX}\n").repeat(FILE_KEYS_MAX + 1)), Err(KeyFileError::TooLarge));
    }

    proptest! {
        #[test]
        fn arbitrary_text_never_panics(content in "(.{0,70}[ #\r\n]){0,4}") {
            let _ = parse_keys(&content);
        }
    }
}
