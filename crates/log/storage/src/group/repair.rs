//! An intact copy of a damaged entry, on its way to the place of the damaged one.
//!
//! Holds: the caller always gets an answer, also when the repair is dropped because the log failed or
//! was closed.

use crate::{Done, LogEntry, StorageError};

pub(crate) struct Repair {
    pub(crate) entry: LogEntry,
    done: Option<Done>,
}

impl Repair {
    pub(crate) fn new(entry: LogEntry, done: Done) -> Repair {
        Repair { entry, done: Some(done) }
    }

    pub(crate) fn answer(mut self, result: Result<(), StorageError>) {
        if let Some(done) = self.done.take() {
            done(result);
        }
    }
}

impl Drop for Repair {
    fn drop(&mut self) {
        if let Some(done) = self.done.take() {
            done(Err(StorageError::Failed { reason: "the log was closed before the entry was repaired".into() }));
        }
    }
}
