//! Is each record in a successful call of a trigger or in a dead letter, and are the records of a key first called in order?

use std::collections::{BTreeMap, BTreeSet};

use crate::anomaly::{AnomalyKind, Figures, Findings, Report};
use crate::contents::{Contents, RecordPlace};
use crate::history::{Hash, History};

/// How many records a node may give up before it recognises an outage.
const GIVEN_UP_MAX: usize = 3;

/// A record in a call or in a dead letter.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CalledRecord {
    /// Where the stream has it.
    pub place: RecordPlace,
    /// Its partition key.
    pub key: String,
    /// Hash of its content.
    pub hash: Hash,
}

/// A call that has reached the receiver.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Call {
    /// Its records, in the order in which it has them.
    pub records: Vec<CalledRecord>,
    /// How many of the first ones the receiver has taken.
    pub taken: usize,
    /// Set if it has failed because the receiver failed for all records. Calls have the same number if one node made them
    /// with the same settings, and got no success between them.
    pub outage: Option<u64>,
}

/// Compares the calls of a trigger without filters, in the order of their arrival, and its dead letters with what clients
/// have written and read. The trigger began at the oldest record. A record that has expired may be missing or late.
pub fn check_calls(history: &History, calls: &[Call], letters: &[CalledRecord]) -> Report {
    let (contents, mut findings) = (Contents::of(history), Findings::default());
    let (mut called, mut newest) = (BTreeSet::new(), BTreeMap::new());
    for CalledRecord { place, key, hash } in calls.iter().flat_map(|call| &call.records) {
        contents.compare((*place, *hash), "a call", &mut findings);
        // Positions rise from a parent to its children.
        let newest = newest.entry(key).or_insert(place.1);
        if called.insert(place) && place.1 < *newest && !contents.has_expired(*place) {
            let detail = || format!("the record of {key} was first called after the one at {newest:?}");
            findings.add(AnomalyKind::Reordered, place.0, Some(place.1), detail);
        }
        *newest = place.1.max(*newest);
    }
    letters.iter().for_each(|letter| contents.compare((letter.place, letter.hash), "a dead letter", &mut findings));
    let taken = calls.iter().flat_map(|call| call.records.iter().take(call.taken));
    let done: BTreeSet<RecordPlace> = taken.chain(letters).map(|record| record.place).collect();
    let detail = "the record is in no successful call and in no dead letter";
    contents.find_lost(|place| done.contains(place), detail, &mut findings);
    let dead = letters.iter().map(|letter| letter.place).filter(|place| !contents.has_expired(*place));
    find_blamed(calls, dead.collect(), &mut findings);
    find_bystanders(calls, letters, &mut findings);
    findings.report(Figures { records_read: done.len() as u64, ..Figures::default() })
}

/// Finds dead letters that were never the only record of a call.
fn find_bystanders(calls: &[Call], letters: &[CalledRecord], findings: &mut Findings) {
    let alone: BTreeSet<RecordPlace> =
        calls.iter().filter(|call| call.records.len() == 1).map(|call| call.records[0].place).collect();
    for CalledRecord { place, .. } in letters.iter().filter(|letter| !alone.contains(&letter.place)) {
        findings
            .add(AnomalyKind::Blamed, place.0, Some(place.1), || "the dead letter was never called alone".to_owned());
    }
}

/// Finds dead letters that were made after an outage had to be recognised. The last call of a record has given it up.
fn find_blamed(calls: &[Call], mut dead: BTreeSet<RecordPlace>, findings: &mut Findings) {
    let mut given_up = BTreeMap::<u64, usize>::new();
    for call in calls.iter().rev() {
        let last_called: Vec<_> = call.records.iter().filter_map(|record| dead.take(&record.place)).collect();
        let Some((outage, place)) = call.outage.zip(last_called.first()) else { continue };
        let batches = given_up.entry(outage).or_default();
        *batches += 1;
        if *batches > GIVEN_UP_MAX {
            findings.add(AnomalyKind::Blamed, place.0, Some(place.1), || {
                format!("{batches} batches were given up in one outage")
            });
        }
    }
}

#[cfg(test)]
mod tests {
    use thalweg_types::ShardId;

    use super::*;
    use crate::contents::three_records;
    use crate::history::Position;

    /// The records 1 and 3 have the same key.
    fn record(number: u64) -> CalledRecord {
        let place = (ShardId(0), Position(number.into()));
        CalledRecord { place, key: (number % 2).to_string(), hash: Hash(number) }
    }

    /// Each call is its records, and how many were taken.
    fn kinds(calls: &[(&[u64], usize)], letters: &[CalledRecord], trimmed_before: u128) -> Vec<AnomalyKind> {
        let call = |(records, taken): &(&[u64], usize)| Call {
            records: records.iter().copied().map(record).collect(),
            taken: *taken,
            outage: (*taken == 0).then_some(0),
        };
        check_calls(&three_records(trimmed_before), &calls.iter().map(call).collect::<Vec<_>>(), letters).kinds()
    }

    #[test]
    fn repeats_other_keys_and_dead_letters_are_no_anomaly() {
        assert_eq!(kinds(&[(&[2], 1), (&[1, 3], 1), (&[3], 1), (&[1, 2], 0)], &[], 0), []);
        assert_eq!(kinds(&[(&[1, 2, 3], 2), (&[3], 0)], &[record(3)], 0), []);
    }

    #[test]
    fn each_fault_of_calls_is_reported_as_its_anomaly() {
        assert_eq!(kinds(&[(&[1, 2], 2)], &[], 0), [AnomalyKind::Lost]);
        assert_eq!(kinds(&[(&[1, 2, 3], 2)], &[], 0), [AnomalyKind::Lost]);
        assert_eq!(kinds(&[(&[3], 0), (&[1, 2, 3], 3)], &[], 0), [AnomalyKind::Reordered]);
        assert_eq!(kinds(&[(&[1, 2, 3, 4], 4)], &[], 0), [AnomalyKind::Phantom]);
        assert_eq!(kinds(&[(&[1, 2, 3], 2)], &[record(3)], 0), [AnomalyKind::Blamed]);
        let changed = CalledRecord { hash: Hash(9), ..record(3) };
        assert_eq!(kinds(&[(&[1, 2, 3], 2), (&[3], 0)], &[changed], 0), [AnomalyKind::Changed]);
    }

    #[test]
    fn a_fourth_batch_that_is_given_up_in_an_outage_is_an_anomaly() {
        let calls: [(&[u64], usize); 4] = [(&[1], 0), (&[2], 0), (&[3], 0), (&[4], 0)];
        assert_eq!(kinds(&calls[..3], &[1, 2, 3].map(record), 0), []);
        assert!(kinds(&calls, &[1, 2, 3, 4].map(record), 0).contains(&AnomalyKind::Blamed));
    }

    #[test]
    fn records_that_have_expired_may_be_missing_or_late() {
        assert_eq!(kinds(&[(&[3], 1), (&[1], 0)], &[], 3), []);
    }
}
