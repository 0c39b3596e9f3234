//! Splits a file into records: lines, CSV rows, or JSON values. Pure.
//!
//! Holds: the records do not depend on how the bytes were divided when they arrived, and memory is bounded by the
//! largest record.

mod csv;
mod detect;
mod json;
#[cfg(test)]
mod split_test;

use clap::ValueEnum;
use thalweg_input::lines::{LineError, Lines, LinesError, SavedAs, Transcoder};

pub(super) use detect::{detect, doubt, obstacle};

/// How the input is split into records.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Split {
    /// One record per line
    Lines,
    /// One record per CSV row; a quoted value may contain line breaks
    Csv,
    /// One record per element of a top-level JSON array, or per top-level value
    Json,
}

/// A record, or why this part of the input is not one.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Part {
    /// The line on which it starts, counted from 1.
    pub(super) line: u64,
    pub(super) data: Result<Vec<u8>, String>,
}

/// Splits one file.
pub(super) enum Splitter {
    Lines { lines: Option<Lines>, count: u64 },
    Scanned { transcoder: Transcoder, syntax: Syntax, parts: Parts },
}

/// A format whose records may span lines.
pub(super) enum Syntax {
    Csv(csv::Rows),
    Json(json::Values),
}

impl Splitter {
    pub(super) fn new(split: Split, saved_as: SavedAs, bytes_max: usize) -> Splitter {
        let syntax = match split {
            Split::Lines => return Splitter::Lines { lines: Some(Lines::new(saved_as, bytes_max)), count: 0 },
            Split::Csv => Syntax::Csv(csv::Rows::default()),
            Split::Json => Syntax::Json(json::Values::default()),
        };
        let parts = Parts { bytes_max, line: 1, ..Parts::default() };
        Splitter::Scanned { transcoder: Transcoder::new(saved_as), syntax, parts }
    }

    /// Returns the records that these bytes complete. An empty slice marks the end of the file.
    pub(super) fn feed(&mut self, bytes: &[u8]) -> Result<Vec<Part>, LinesError> {
        match self {
            Splitter::Lines { lines, count } => {
                let found = match lines {
                    Some(lines) if !bytes.is_empty() => lines.feed(bytes)?,
                    _ => lines.take().map_or(Ok(Vec::new()), Lines::finish)?,
                };
                let numbers = *count + 1..;
                *count += found.len() as u64;
                let found = found.into_iter().map(|data| data.map_err(|error| error.to_string()));
                Ok(numbers.zip(found).map(|(line, data)| Part { line, data }).collect())
            }
            Splitter::Scanned { transcoder, syntax, parts } => {
                transcoder.feed(bytes, bytes.is_empty(), &mut |piece| match piece {
                    Ok(text) => syntax.scan(text, parts),
                    Err(error) => parts.reject(error),
                })?;
                if bytes.is_empty() {
                    syntax.finish(parts);
                }
                Ok(std::mem::take(&mut parts.complete))
            }
        }
    }
}

impl Syntax {
    fn scan(&mut self, text: &[u8], parts: &mut Parts) {
        for &byte in text {
            match self {
                Syntax::Csv(rows) => rows.scan(byte, parts),
                Syntax::Json(values) => values.scan(byte, parts),
            }
            parts.line += u64::from(byte == b'\n');
        }
    }

    fn finish(&mut self, parts: &mut Parts) {
        match self {
            Syntax::Csv(rows) => rows.finish(parts),
            Syntax::Json(values) => values.finish(parts),
        }
    }
}

/// The complete records that have not been returned yet, and the current one.
#[derive(Default)]
pub(super) struct Parts {
    complete: Vec<Part>,
    data: Vec<u8>,
    error: Option<String>,
    /// `None` between records.
    first_line: Option<u64>,
    line: u64,
    bytes_max: usize,
}

impl Parts {
    fn is_started(&self) -> bool {
        self.first_line.is_some()
    }

    fn push(&mut self, byte: u8) {
        self.first_line.get_or_insert(self.line);
        if self.data.len() < self.bytes_max {
            self.data.push(byte);
        } else {
            self.reject(LineError::TooLong { limit: self.bytes_max });
        }
    }

    /// Marks the current record as invalid. The first reason is kept.
    fn reject(&mut self, reason: impl ToString) {
        self.first_line.get_or_insert(self.line);
        self.error.get_or_insert_with(|| reason.to_string());
    }

    fn end(&mut self) {
        let data = std::mem::take(&mut self.data);
        let line = self.first_line.take().unwrap_or(self.line);
        self.complete.push(Part { line, data: self.error.take().map_or(Ok(data), Err) });
    }
}
