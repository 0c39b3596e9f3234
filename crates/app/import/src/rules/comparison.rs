//! Compares the records of a source shard with those of its copy, in order.
//!
//! Each side expires its oldest records independently. A record that only one side has is therefore accepted if the other
//! side may have expired it, but it does not count as equal.

use std::cmp::Ordering;

use serde::{Deserialize, Serialize};

use super::record::{SourceRecord, Stamp};

/// How far a pair of shards has been compared.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Compared {
    /// The last record of the target that was examined.
    pub(crate) last: Option<Stamp>,
    pub(crate) equal: u64,
}

/// A record of the target, with the number and the time of its stamp.
#[derive(Clone, Debug)]
pub(crate) struct Copied {
    pub(crate) stamp: Stamp,
    pub(crate) record: SourceRecord,
}

/// Which records a step has consumed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Consumed {
    Source,
    Target,
    Both,
}

impl Compared {
    /// Examines the next record of the target, and the next one of the source if it has any. `source_may_lack` says whether
    /// the source may have expired the target's record. An error describes the difference.
    pub(crate) fn step(
        &mut self,
        source: Option<&SourceRecord>,
        target: &Copied,
        source_may_lack: bool,
    ) -> Result<Consumed, String> {
        let number = &target.stamp.source;
        let expected = self.last.as_ref().map_or(1, |last| last.ordinal + 1);
        if target.stamp.ordinal < expected || self.last.as_ref().is_some_and(|last| last.source >= *number) {
            return Err(format!("the copy has record {number} twice, or out of order"));
        }
        let consumed = match source.map(|source| (source.number.cmp(number), source)) {
            // Ordinals are missing only where the target has expired records.
            Some((Ordering::Less, _)) if target.stamp.ordinal > expected => return Ok(Consumed::Source),
            Some((Ordering::Less, source)) => return Err(format!("the copy lacks record {}", source.number)),
            Some((Ordering::Equal, source)) if *source == target.record => Consumed::Both,
            Some((Ordering::Equal, _)) => return Err(format!("the key, data or time of record {number} differs")),
            _ if source_may_lack => Consumed::Target,
            _ => return Err(format!("the copy has record {number}, but the source does not")),
        };
        self.equal += u64::from(consumed == Consumed::Both);
        self.last = Some(target.stamp.clone());
        Ok(consumed)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::rules::record::tests::{record, stamp};

    fn copies(numbers: impl IntoIterator<Item = u64>) -> Vec<Copied> {
        (1..).zip(numbers).map(|(ordinal, it)| Copied { stamp: stamp(ordinal, it), record: record(it) }).collect()
    }

    fn equal_records(source: impl IntoIterator<Item = u64>, mut target: &[Copied]) -> Result<u64, String> {
        let mut source = source.into_iter().map(record).peekable();
        let mut compared = Compared::default();
        while let Some(next) = target.first() {
            let consumed = compared.step(source.peek(), next, compared.equal == 0)?;
            source.next_if(|_| consumed != Consumed::Target);
            target = &target[usize::from(consumed != Consumed::Source)..];
        }
        Ok(compared.equal)
    }

    proptest! {
        #[test]
        fn only_records_that_both_sides_retain_count_as_equal(in_source in 0..=20u64, in_target in 0..=20u64) {
            let equal = equal_records(in_source..20, &copies(0..20)[in_target as usize..]);
            prop_assert_eq!(equal, Ok(20 - in_source.max(in_target)));
        }

        #[test]
        fn every_missing_repeated_added_or_changed_record_is_found(at in 1..19u64) {
            let without = || (0..20).filter(|number| *number != at);
            let mut changed = copies(0..20);
            changed[at as usize].record.data = "other".into();
            for (outcome, cause) in [
                (equal_records(0..20, &copies(without())), "lacks"),
                (equal_records(0..20, &copies((0..=at).chain(at..20))), "twice"),
                (equal_records(without(), &copies(0..20)), "the source does not"),
                (equal_records(0..20, &changed), "differs"),
            ] {
                prop_assert!(outcome.unwrap_err().contains(cause));
            }
        }
    }
}
