//! What has become of the records of a reader, such as a consumer group or a delivery.
//!
//! Holds: all counts only rise. So [`ReaderCounts::merge`] gives the same result however often and in whichever order the
//! reports about one shard arrive.

use crate::UnixMillis;

/// Most bytes of the text of an error.
pub const ERROR_BYTES_MAX: usize = 400;
/// For how long refused or expired records need attention, even if the reader works again.
const RECENT_MS: u64 = 3_600_000;

/// A number of records.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Tally {
    /// How many.
    pub records: u64,
    /// When the number rose last; 0 if it never has.
    pub last: UnixMillis,
}

impl Tally {
    /// So many records at this time.
    pub fn new(records: u64, now: UnixMillis) -> Tally {
        if records == 0 { Tally::default() } else { Tally { records, last: now } }
    }

    /// Whether it has risen within the last hour.
    pub fn is_recent(self, now: UnixMillis) -> bool {
        self.records > 0 && self.last.0.abs_diff(now.0) < RECENT_MS
    }
}

/// Why a reader has failed, or has refused a record.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ReaderError {
    at: UnixMillis,
    text: String,
}

impl ReaderError {
    /// Keeps the first [`ERROR_BYTES_MAX`] bytes of the text.
    pub fn new(text: &str, at: UnixMillis) -> ReaderError {
        ReaderError { at, text: text[..text.floor_char_boundary(ERROR_BYTES_MAX)].to_owned() }
    }

    /// When it happened.
    pub fn at(&self) -> UnixMillis {
        self.at
    }

    /// What happened.
    pub fn text(&self) -> &str {
        &self.text
    }
}

/// The counts of one reader, in one shard or in several.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ReaderCounts {
    /// Records that it has handled.
    pub done: Tally,
    /// Records that a delivery has written to its error output.
    pub refused: Tally,
    /// Records that a retry has delivered from the error output.
    pub retried: Tally,
    /// Records that a trigger has written as dead letters.
    pub dead: Tally,
    /// Records that were trimmed before it had handled them.
    pub expired: Tally,
    /// Its newest error.
    pub error: Option<ReaderError>,
}

impl ReaderCounts {
    /// The tallies, in the order in which they are stored.
    pub fn tallies(&self) -> [Tally; 5] {
        [self.done, self.refused, self.retried, self.dead, self.expired]
    }

    /// The reverse of [`ReaderCounts::tallies`].
    pub fn from_parts([done, refused, retried, dead, expired]: [Tally; 5], error: Option<ReaderError>) -> ReaderCounts {
        ReaderCounts { done, refused, retried, dead, expired, error }
    }

    /// Takes over what is newer in another report about the same shard.
    pub fn merge(&mut self, other: &ReaderCounts) {
        self.combine(other, |own, other| {
            // A repeated report has the same number and a later time.
            std::cmp::max_by_key(own, other, |tally| (tally.records, std::cmp::Reverse(tally.last)))
        });
    }

    /// Adds further records, or the counts of another shard.
    pub fn add(&mut self, other: &ReaderCounts) {
        self.combine(other, |own, other| Tally {
            records: own.records.saturating_add(other.records),
            last: own.last.max(other.last),
        });
    }

    fn combine(&mut self, other: &ReaderCounts, combine: impl Fn(Tally, Tally) -> Tally) {
        let tallies = std::array::from_fn(|kind| combine(self.tallies()[kind], other.tallies()[kind]));
        let error = if other.error > self.error { other.error.clone() } else { self.error.take() };
        *self = ReaderCounts::from_parts(tallies, error);
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn any_counts() -> impl Strategy<Value = ReaderCounts> {
        let tally = (0u64..3, 1u64..4).prop_map(|(records, at)| Tally::new(records, UnixMillis(at)));
        let error = ("[ab]", 0u64..3).prop_map(|(text, at)| ReaderError::new(&text, UnixMillis(at)));
        (prop::array::uniform5(tally), prop::option::of(error))
            .prop_map(|(tallies, error)| ReaderCounts::from_parts(tallies, error))
    }

    proptest! {
        #[test]
        fn repeated_and_reordered_reports_give_the_same_counts(reports in prop::collection::vec(any_counts(), 0..6)) {
            let mut once = ReaderCounts::default();
            reports.iter().for_each(|report| once.merge(report));
            let mut again = ReaderCounts::default();
            reports.iter().rev().chain(&reports).for_each(|report| again.merge(report));
            prop_assert_eq!(once, again);
        }
    }
}
