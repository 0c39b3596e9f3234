//! Splits a record into lines of values. Pure.
//!
//! Holds: a quote in a wrong place costs only its own line.

use std::cell::RefCell;

use csv_core::{ReadFieldResult, Reader, ReaderBuilder};

const WRONG_QUOTE: &str = "a quoted value has no closing quote: add one, and double any quotes inside the value";

thread_local! {
    /// The reader that was used last, with its separator. Making one takes longer than reading a hundred lines.
    static READER: RefCell<Option<(u8, Reader)>> = const { RefCell::new(None) };
}

/// The values of a line, or why it has none.
pub(super) type Line = Result<Vec<String>, &'static str>;

/// The lines of a record, without those that have only separators.
pub(super) fn read(separator: u8, record: &[u8]) -> Vec<Line> {
    // Each separator and line break of UTF-16 has a zero.
    let decoded = record.contains(&0).then(|| thalweg_input::text::decode(record).ok()).flatten();
    let Some(text) = decoded.as_deref().or_else(|| std::str::from_utf8(record).ok()) else {
        return vec![Err("the record is not valid UTF-8")];
    };
    READER.with_borrow_mut(|kept| {
        kept.take_if(|(known, _)| *known != separator);
        let (_, reader) = kept.get_or_insert_with(|| (separator, ReaderBuilder::new().delimiter(separator).build()));
        reader.reset();
        let mut rest = text.trim_start_matches('\u{feff}').as_bytes();
        let mut buffer = vec![0; rest.len() + 1];
        let is_blank = |values: &Vec<String>| values.len() > 1 && values.iter().all(String::is_empty);
        let lines = std::iter::from_fn(|| next_line(reader, &mut rest, &mut buffer));
        lines.filter(|line| !line.as_ref().is_ok_and(is_blank)).collect()
    })
}

fn is_break(byte: &u8) -> bool {
    matches!(byte, b'\r' | b'\n')
}

fn next_line(reader: &mut Reader, rest: &mut &[u8], buffer: &mut [u8]) -> Option<Line> {
    *rest = &rest[rest.iter().position(|byte| !is_break(byte))?..];
    let mut values = Vec::new();
    loop {
        let (result, read, written) = reader.read_field(rest, buffer);
        let has_more = result == ReadFieldResult::Field { record_end: false };
        if !is_well_quoted(&rest[..read - usize::from(has_more)]) {
            *rest = &rest[rest.iter().position(is_break).unwrap_or(rest.len())..];
            reader.reset();
            return Some(Err(WRONG_QUOTE));
        }
        *rest = &rest[read..];
        values.push(String::from_utf8_lossy(&buffer[..written]).into_owned());
        if !has_more {
            return Some(Ok(values));
        }
    }
}

fn is_well_quoted(written: &[u8]) -> bool {
    let Some(opened) = written.strip_prefix(b"\"") else { return true };
    let within = opened.trim_ascii_end().strip_suffix(b"\"");
    within.is_some_and(|within| within.split(|byte| *byte != b'"').all(|quotes| quotes.len().is_multiple_of(2)))
}
