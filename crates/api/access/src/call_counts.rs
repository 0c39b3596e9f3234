//! Counts the answered calls of an API by operation, and the errors among them by reason.
//!
//! Holds: the number of counts depends on the API and not on its callers. A call without an error takes no lock.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use parking_lot::Mutex;

/// Stands for all operations that the API does not have.
const OTHER: &str = "other";

/// The counts of one API since the start of the node.
pub struct CallCounts {
    /// In order of their names.
    operations: Vec<(String, AtomicU64)>,
    other: AtomicU64,
    errors: Mutex<BTreeMap<(Option<usize>, &'static str), u64>>,
}

/// The errors of one operation for one reason.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ErrorCount<'a> {
    /// The operation.
    pub operation: &'a str,
    /// Why it failed, for machines.
    pub reason: &'static str,
    /// How often.
    pub count: u64,
}

impl CallCounts {
    /// Counts of zero for each of these operations.
    pub fn new(operations: impl IntoIterator<Item = impl Into<String>>) -> CallCounts {
        let mut operations: Vec<String> = operations.into_iter().map(Into::into).collect();
        operations.sort_unstable();
        let operations = operations.into_iter().map(|name| (name, AtomicU64::new(0))).collect();
        CallCounts { operations, other: AtomicU64::new(0), errors: Mutex::default() }
    }

    /// Counts a call that was answered, with the reason if it failed.
    pub fn note(&self, operation: &str, error: Option<&'static str>) {
        let place = self.place(operation);
        place.map_or(&self.other, |place| &self.operations[place].1).fetch_add(1, Relaxed);
        if let Some(reason) = error {
            self.note_error(place, reason);
        }
    }

    /// Counts an error within the answer to a call that is counted on its own.
    pub fn note_part(&self, operation: &str, reason: &'static str) {
        self.note_error(self.place(operation), reason);
    }

    fn place(&self, operation: &str) -> Option<usize> {
        self.operations.binary_search_by(|(name, _)| name.as_str().cmp(operation)).ok()
    }

    fn note_error(&self, place: Option<usize>, reason: &'static str) {
        *self.errors.lock().entry((place, reason)).or_default() += 1;
    }

    /// The number of calls by operation.
    pub fn calls(&self) -> impl Iterator<Item = (&str, u64)> {
        let known = self.operations.iter().map(|(name, count)| (name.as_str(), count.load(Relaxed)));
        known.chain([(OTHER, self.other.load(Relaxed))])
    }

    /// The errors that have occurred.
    pub fn errors(&self) -> Vec<ErrorCount<'_>> {
        let name = |place: Option<usize>| place.map_or(OTHER, |place| self.operations[place].0.as_str());
        let errors = self.errors.lock();
        errors
            .iter()
            .map(|((place, reason), count)| ErrorCount { operation: name(*place), reason, count: *count })
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn operations_that_callers_invent_add_no_counts() {
        let counts = CallCounts::new(["PutRecord", "GetRecords"]);
        counts.note("PutRecord", None);
        for invented in ["", "PutRecor", "putRecord", "X"] {
            counts.note(invented, Some("UnknownOperationException"));
        }
        assert_eq!(counts.calls().collect::<Vec<_>>(), [("GetRecords", 0), ("PutRecord", 1), (OTHER, 4)]);
        let error = ErrorCount { operation: OTHER, reason: "UnknownOperationException", count: 4 };
        assert_eq!(counts.errors(), [error]);
    }
}
