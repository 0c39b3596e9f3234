//! Records that `put` could not write: counted, and the first ones named on stderr.

use super::source::InputPlace;
use crate::output::tell;

/// Failed records that are named individually, at most.
const NAMED_MAX: u64 = 100;

/// Records that were not written.
pub(super) struct Failures {
    /// How many.
    pub(super) count: u64,
    /// The first of them, with its error.
    pub(super) first: Option<(InputPlace, anyhow::Error)>,
    named: bool,
}

impl Failures {
    /// Without failures. With `named`, each failure is printed when it is added, up to a maximum.
    pub(super) fn new(named: bool) -> Failures {
        Failures { count: 0, first: None, named }
    }

    /// Adds one.
    pub(super) fn note(&mut self, place: InputPlace, error: anyhow::Error) {
        self.count += 1;
        match self.count {
            _ if !self.named => {}
            1..=NAMED_MAX => tell(&format!("{place}: {error:#}")),
            count if count == NAMED_MAX + 1 => tell("further failures are only counted, not listed"),
            _ => {}
        }
        self.first.get_or_insert((place, error));
    }
}
