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
    pub(crate) first: Offset,
    pub(crate) last: Offset,
}

impl Coverage {
    pub(crate) fn add(&mut self, Covered { pass, after, first, last }: Covered) {
        let first = match self.0.last() {
            Some(&[known, start, end]) if known == pass && Some(Offset(end)) == after => start,
            _ => first.0.max(after.map_or(0, |after| after.0 + 1)),
        };
        self.0.retain(|&[known, start, end]| known > pass || start < first || end > last.0);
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
