//! Finds the ends of CSV rows. A CSV parser would not do, because a row must keep its bytes, including its quotes.
//!
//! Holds: lines are joined only within a well-formed quoted value, so a stray quote never merges rows silently.

use super::Parts;

/// A quote opens a value only at the start of a row or after one of these, so the `"` in `5" nail` is ordinary.
pub(super) const SEPARATORS: &[u8] = b",;\t|";
const UNCLOSED: &str = "a quoted CSV value is not closed properly: close it and double the quotes within it, or use \
                        `--split lines` to write each line as a record";

#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum State {
    #[default]
    ValueStart,
    Unquoted,
    Quoted,
    /// After a quote that either closes the value or is the first of a pair.
    AfterQuote,
}

/// The position within a row.
#[derive(Default)]
pub(crate) struct Rows {
    state: State,
    value_spans_lines: bool,
    /// Until a row has ended with LF, a lone CR ends one too, as in Excel's "CSV (Macintosh)".
    has_line_feeds: bool,
    follows_return: bool,
}

impl Rows {
    pub(super) fn scan(&mut self, byte: u8, parts: &mut Parts) {
        if self.follows_return && !self.has_line_feeds && !matches!(byte, b'\r' | b'\n') {
            self.end_row(parts);
            parts.line += 1;
        }
        self.follows_return = byte == b'\r' && self.state != State::Quoted;
        self.has_line_feeds |= byte == b'\n' && self.state != State::Quoted;
        self.state = match (self.state, byte) {
            (State::Quoted, b'"') => State::AfterQuote,
            (State::Quoted, _) | (State::AfterQuote, b'"') => {
                self.value_spans_lines |= matches!(byte, b'\r' | b'\n');
                State::Quoted
            }
            (_, b'\n') => return self.end_row(parts),
            (State::ValueStart, b'"') => {
                self.value_spans_lines = false;
                State::Quoted
            }
            (_, byte) if SEPARATORS.contains(&byte) => State::ValueStart,
            (state, b' ' | b'\r') => state,
            (State::AfterQuote, _) if self.value_spans_lines => {
                parts.reject(UNCLOSED);
                State::Unquoted
            }
            _ => State::Unquoted,
        };
        parts.push(byte);
    }

    pub(super) fn finish(&mut self, parts: &mut Parts) {
        if self.state == State::Quoted {
            parts.error = Some(UNCLOSED.to_owned());
        }
        if parts.is_started() {
            self.end_row(parts);
        }
    }

    fn end_row(&mut self, parts: &mut Parts) {
        self.state = State::ValueStart;
        parts.data.pop_if(|last| *last == b'\r');
        parts.end();
    }
}
