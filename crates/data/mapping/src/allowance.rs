//! Limits a record to the memory that its caller has reserved, which is usually far less than a record may need.

use std::cell::Cell;

use crate::ROW_BYTES_MAX;

/// The size up to which one attempt decodes and maps a record. The default allows every valid record.
#[derive(Debug)]
pub struct Allowance {
    row_bytes: usize,
    is_exceeded: Cell<bool>,
}

impl Default for Allowance {
    fn default() -> Allowance {
        Allowance::new(ROW_BYTES_MAX)
    }
}

impl Allowance {
    /// Allows rows of this size.
    pub fn new(row_bytes: usize) -> Allowance {
        Allowance { row_bytes, is_exceeded: Cell::new(false) }
    }

    /// Whether the result of the attempt is void, even if it is not an error. The caller then tries a larger allowance.
    pub fn is_exceeded(&self) -> bool {
        self.is_exceeded.get()
    }

    /// Call this after checking the fixed limits, so that the default is never exceeded.
    pub(crate) fn check(&self, row_bytes: usize) -> Result<(), String> {
        if row_bytes > self.row_bytes {
            self.is_exceeded.set(true);
            return Err("it needs more memory than is reserved".to_owned());
        }
        Ok(())
    }
}
