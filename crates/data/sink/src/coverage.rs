//! Which pass of a delivery has brought which records of a shard to its table. Pure.
//!
//! Each seek begins a *pass*, which takes or refuses its records anew. What an earlier pass has left of them in the error
//! output is then a second copy, which a retry must not write.
//!
//! Holds: a range has only records that its pass has committed. So a forgotten range may cause a duplicate, but no loss.

use serde::{Deserialize, Serialize};

use crate::positions::Offset;

/// Ranges of one shard. A pass over all its records leaves one.
const RANGES_MAX: usize = 8;

/// The ranges of one shard, the newest last. Each is a pass, its first offset and its last one.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Coverage(pub Vec<[u64; 3]>);

/// The records of one shard in a commit.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Covered {
    pub(crate) pass: u64,
    /// The position of the table before the commit.
    pub(crate) after: Option<Offset>,
    /// The first record that the table lacked. After a rollback of the cluster it may be below `after`.
    pub(crate) first: Offset,
    pub(crate) last: Offset,
}

impl Coverage {
    pub(crate) fn add(&mut self, Covered { pass, after, first, last }: Covered) {
        let first = match self.0.last() {
            Some(&[known, start, end]) if known == pass && Some(Offset(end)) == after && end < first.0 => start,
            _ => first.0,
        };
        // A later pass can only have covered these offsets in a history that a rollback has abandoned.
        for [_, _, end] in self.0.iter_mut().filter(|[known, ..]| *known > pass) {
            *end = first.saturating_sub(1).min(*end);
        }
        self.0.retain(|&[_, start, end]| start <= end && (start < first || end > last.0));
        self.0.push([pass, first, last.0]);
        self.0.drain(..self.0.len().saturating_sub(RANGES_MAX));
    }

    /// The latest pass that is known to have taken or refused a record.
    pub fn pass_of(&self, record: Offset) -> Option<u64> {
        self.0.iter().filter(|[_, first, last]| (*first..=*last).contains(&record.0)).map(|[pass, ..]| *pass).max()
    }
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn after_a_rollback_a_pass_of_the_abandoned_history_covers_no_new_record() {
        let mut coverage = Coverage(vec![[1, 1, 5], [2, 6, 20]]);
        coverage.add(Covered { pass: 1, after: Some(Offset(20)), first: Offset(9), last: Offset(10) });
        assert_eq!([3, 7, 9, 15].map(|record| coverage.pass_of(Offset(record))), [Some(1), Some(2), Some(1), None]);
    }

    /// Otherwise a retry would wait forever for the records that were refused before the rollback.
    #[test]
    fn after_a_rollback_the_same_pass_keeps_its_earlier_range() {
        let mut coverage = Coverage(vec![[1, 1, 20]]);
        coverage.add(Covered { pass: 1, after: Some(Offset(20)), first: Offset(9), last: Offset(10) });
        coverage.add(Covered { pass: 1, after: Some(Offset(10)), first: Offset(11), last: Offset(12) });
        assert_eq!(coverage.0, [[1, 1, 20], [1, 9, 12]]);
    }

    proptest! {
        #[test]
        fn each_record_has_the_last_pass_that_committed_it(passes in vec((0..40_u64, vec(1..5_u64, 0..12)), 0..30)) {
            let mut coverage = Coverage::default();
            let mut expected = [None; 100];
            for (pass, (start, sizes)) in (0..).zip(&passes) {
                let mut after: Option<Offset> = None;
                for size in sizes {
                    let first = after.map_or(*start, |after| after.0 + 1);
                    let last = Offset(first + size - 1);
                    coverage.add(Covered { pass, after, first: Offset(first), last });
                    expected[first as usize..=last.0 as usize].fill(Some(pass));
                    after = Some(last);
                }
            }
            prop_assert!(coverage.0.len() <= RANGES_MAX);
            for (record, expected) in (0..).zip(expected) {
                let known = coverage.pass_of(Offset(record));
                prop_assert!(known == expected || (known.is_none() && passes.len() > RANGES_MAX));
            }
        }
    }
}
