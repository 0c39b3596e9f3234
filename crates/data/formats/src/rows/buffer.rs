//! The rows of a file, until they are written.
//!
//! Holds: a record adds all its rows and counts its unmapped fields, or leaves no trace.

use super::node::{Attempt, Columns};
use super::unmapped::Tally;
use super::{Leaf, Place, Unfit, Unmapped};
use crate::ParquetOptions;

/// The columns that records fill.
#[derive(Debug)]
pub(crate) struct RowBuffer {
    columns: Columns,
    attempt: Attempt,
    unmapped: Tally,
    refuses_unmapped: bool,
}

impl RowBuffer {
    pub(crate) fn new(columns: Columns, options: &ParquetOptions) -> RowBuffer {
        let refuses_unmapped = options.refuse_unmapped;
        RowBuffer { columns, attempt: Attempt::default(), unmapped: Tally::default(), refuses_unmapped }
    }

    /// Whether a record would fit.
    pub(crate) fn check_record(&mut self, record: &[u8]) -> Result<(), Unfit> {
        let added = self.add_rows(record);
        self.columns.end_record(false);
        added.map(drop)
    }

    /// Adds a row for each object of a record, and returns their number.
    pub(crate) fn add_record(&mut self, record: &[u8], rows_max: usize) -> Result<usize, Unfit> {
        let added = self.add_rows(record);
        let added = added.and_then(|rows| if rows > rows_max { Err(Unfit::Rows { rows, rows_max }) } else { Ok(rows) });
        self.columns.end_record(added.is_ok());
        added.inspect(|_| self.unmapped.add(&mut self.attempt.unmapped))
    }

    pub(crate) fn unmapped(&mut self) -> &Unmapped {
        self.unmapped.total()
    }

    /// See [`Columns::write`].
    pub(crate) fn write(&mut self, rows: &[Place], write: &mut dyn FnMut(&mut Leaf, &[Place])) {
        self.columns.write(rows, write);
    }

    fn add_rows(&mut self, record: &[u8]) -> Result<usize, Unfit> {
        self.attempt.unmapped.clear();
        self.attempt.diverts = false;
        let mut added = self.columns.add_rows(record, &mut self.attempt);
        // Diverting converts each value twice, so only the records that need it pay for it.
        if matches!(added, Err(Unfit::Value { .. })) && self.columns.may_divert() && !self.refuses_unmapped {
            self.columns.end_record(false);
            self.attempt.unmapped.clear();
            self.attempt.diverts = true;
            added = self.columns.add_rows(record, &mut self.attempt);
        }
        match self.attempt.unmapped.iter().next() {
            Some(path) if self.refuses_unmapped => Err(Unfit::of_unmapped(path)),
            _ => added,
        }
    }
}
