//! The `sealing_key_file`: one key a line, the newest last.
//!
//! Holds: only the newest key seals, and every key opens.

use std::path::{Path, PathBuf};

use crate::SealingKey;
use crate::text::{open, seal};

/// Shorter keys could be guessed.
const KEY_CHARS_MIN: usize = 32;

/// The file with the keys cannot be used.
#[derive(Debug, thiserror::Error)]
#[error("`sealing_key_file` {}: {why}", path.display())]
pub struct KeyFileError {
    path: PathBuf,
    why: String,
}

/// The keys of a `sealing_key_file`, the newest last.
#[derive(Debug)]
pub struct SealingKeys {
    path: PathBuf,
    keys: Vec<SealingKey>,
}

/// What a sealed text contained.
pub struct Opened {
    /// The plain bytes.
    pub plain: Vec<u8>,
    /// Whether the newest key opened it.
    pub by_newest: bool,
}

impl SealingKeys {
    /// Reads a file with one key a line. Empty lines and those that begin with `#` are left out.
    pub fn read(path: &Path) -> Result<SealingKeys, KeyFileError> {
        let refused = |why: String| KeyFileError { path: path.to_owned(), why };
        let bytes = std::fs::read(path).map_err(|error| refused(error.to_string()))?;
        let text = thalweg_input::text::decode(&bytes).map_err(|error| refused(error.to_string()))?;
        Ok(SealingKeys { path: path.to_owned(), keys: parse(&text).map_err(refused)? })
    }

    /// The file that has the keys.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Seals `plain` with the newest key, as text that opens only for the same `place`.
    pub fn seal(&self, place: &str, plain: &[u8]) -> String {
        seal(self.keys.last().expect("a file without keys is refused"), place, plain)
    }

    /// Opens a text that was sealed for `place`; `None` if no key fits.
    pub fn open(&self, place: &str, text: &str) -> Option<Opened> {
        let mut newest_first = self.keys.iter().rev().enumerate();
        newest_first.find_map(|(age, key)| Some(Opened { plain: open(key, place, text)?, by_newest: age == 0 }))
    }

    /// The plain form of a secret that was sealed for `place`.
    pub(crate) fn open_text(&self, place: &str, text: &str) -> Option<String> {
        String::from_utf8(self.open(place, text)?.plain).ok()
    }
}

fn parse(text: &str) -> Result<Vec<SealingKey>, String> {
    let keys = thalweg_input::text::entries(text).map(|(number, line)| match line.chars().count() {
        KEY_CHARS_MIN.. => Ok(SealingKey::new(line.as_bytes())),
        _ => Err(format!("the sealing key on line {number} is shorter than {KEY_CHARS_MIN} characters; {REMEDY}")),
    });
    let keys = keys.collect::<Result<Vec<_>, _>>()?;
    if keys.is_empty() { Err(format!("the file contains no sealing key; {REMEDY}")) } else { Ok(keys) }
}

const REMEDY: &str = "generate one with `openssl rand -hex 32`";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_are_read_as_people_save_them() {
        let (first, second) = ("0a".repeat(32), "+/=".repeat(15));
        assert_eq!(parse(&format!("\u{feff}# old\r\n{first}\r\n\r\n  {second} ")).unwrap().len(), 2);
        assert!(
            parse(&format!("{first}\nsecret")).unwrap_err().starts_with("the sealing key on line 2 is shorter than 32")
        );
        assert!(parse("\n# none\n").unwrap_err().contains("openssl rand -hex 32"));
    }
}
