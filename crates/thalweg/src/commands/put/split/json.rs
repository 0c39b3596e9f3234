//! Finds the elements of top-level JSON arrays, and other top-level values.
//!
//! Holds: each record is valid JSON on one line. Only white space between tokens is removed, so numbers keep their
//! digits and fields their order.

use serde::de::IgnoredAny;

use super::Parts;

/// The position within a JSON text.
#[derive(Default)]
pub(crate) struct Values {
    is_in_array: bool,
    /// The open brackets within the current record.
    depth: u64,
    is_in_string: bool,
    is_escaped: bool,
    follows_space: bool,
}

impl Values {
    pub(super) fn scan(&mut self, byte: u8, parts: &mut Parts) {
        if self.is_in_string {
            self.is_in_string = self.is_escaped || byte != b'"';
            self.is_escaped = !self.is_escaped && byte == b'\\';
            return parts.push(byte);
        }
        let follows_space = std::mem::replace(&mut self.follows_space, byte.is_ascii_whitespace());
        let is_outermost = self.depth == 0;
        match byte {
            _ if self.follows_space && is_outermost && !self.is_in_array => end_value(parts),
            _ if self.follows_space => {}
            b'[' if is_outermost && !self.is_in_array => {
                end_value(parts);
                self.is_in_array = true;
            }
            b',' | b']' if is_outermost && self.is_in_array => {
                end_value(parts);
                self.is_in_array = byte == b',';
            }
            _ => {
                // Without the space, the invalid `1 2` would become `12`.
                if follows_space && is_in_word(byte) && parts.data.last().copied().is_some_and(is_in_word) {
                    parts.push(b' ');
                }
                self.add(byte, parts);
            }
        }
    }

    pub(super) fn finish(&mut self, parts: &mut Parts) {
        if self.is_in_array {
            parts.reject("the input ends before the JSON array is closed; check whether it is truncated");
        }
        end_value(parts);
    }

    fn add(&mut self, byte: u8, parts: &mut Parts) {
        parts.push(byte);
        match byte {
            b'"' => self.is_in_string = true,
            b'{' | b'[' => self.depth += 1,
            b'}' | b']' => {
                self.depth = self.depth.saturating_sub(1);
                if self.depth == 0 && !self.is_in_array {
                    end_value(parts);
                }
            }
            _ => {}
        }
    }
}

fn is_in_word(byte: u8) -> bool {
    !b"{}[],:\"".contains(&byte)
}

fn end_value(parts: &mut Parts) {
    if !parts.is_started() {
        return;
    }
    match str::from_utf8(&parts.data).map(serde_json::from_str::<IgnoredAny>) {
        Ok(Ok(_)) => {}
        Ok(Err(error)) => {
            // The position refers to the record without its white space, not to the file.
            let error = error.to_string();
            let cause = error.split(" at line ").next().unwrap_or_default();
            parts.reject(format!(
                "invalid JSON ({cause}): fix it, or use `--split lines` to write each line as a record"
            ));
        }
        Err(_) => parts.reject("it is not valid UTF-8: pass the file's encoding, as in `--encoding windows-1252`"),
    }
    parts.end();
}
