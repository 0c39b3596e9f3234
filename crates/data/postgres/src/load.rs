//! Writes rows in the order of their records, and finds the records that the server refuses.
//!
//! Each attempt runs under a savepoint. After a refusal the next one has half as many records, and after a success twice
//! as many.
//!
//! Holds: the work is linear in the records, however many are bad. A record is refused only if it fails alone, after all
//! accepted ones before it.

use std::collections::BTreeMap;
use std::ops::Range;

use thalweg_sink::Refusal;
use thalweg_types::{SequenceNumber, ShardId};

use crate::error::Error;
use crate::rows::Converted;
use crate::waits::Waits;
use crate::write::Writer;

/// A transaction with more than 64 subtransactions slows all sessions of the server. Triggers may need some too.
const SUBTRANSACTIONS_MAX: usize = 48;

/// Which records the next attempt has.
pub(crate) struct Search {
    left: Range<usize>,
    size: usize,
}

impl Search {
    pub(crate) fn new(count: usize) -> Search {
        Search { left: 0..count, size: count }
    }

    pub(crate) fn is_done(&self) -> bool {
        self.left.is_empty()
    }

    pub(crate) fn attempt(&self) -> Range<usize> {
        self.left.start..self.left.end.min(self.left.start + self.size)
    }

    pub(crate) fn accepted(&mut self) {
        self.left.start = self.attempt().end;
        self.size *= 2;
    }

    /// Returns the record that is at fault, if that is known now.
    pub(crate) fn refused(&mut self) -> Option<usize> {
        let count = self.attempt().len();
        self.size = count.div_ceil(2);
        if count == 1 { self.left.next() } else { None }
    }
}

/// The records that were not written.
#[derive(Default)]
pub(crate) struct Loaded {
    pub(crate) refused: Vec<Refusal>,
    /// The records that wait for another table. The later records of their shards wait with them.
    pub(crate) stops: BTreeMap<ShardId, SequenceNumber>,
    /// The server's error for one of these records.
    pub(crate) violation: Option<String>,
}

impl Loaded {
    pub(crate) fn is_waiting(&self, record: SequenceNumber) -> bool {
        self.stops.get(&record.shard()).is_some_and(|stop| record >= *stop)
    }
}

pub(crate) struct Loader<'l> {
    writer: Writer<'l>,
    /// Without it, a record that violates a foreign key is refused at once.
    waits: Option<Waits<'l>>,
    subtransactions: usize,
    loaded: Loaded,
}

impl<'l> Loader<'l> {
    pub(crate) fn new(writer: Writer<'l>, waits: Option<Waits<'l>>) -> Self {
        Loader { writer, waits, subtransactions: 0, loaded: Loaded::default() }
    }

    /// The first attempt has at most `first_size` records.
    pub(crate) async fn load(mut self, records: &[Converted], first_size: usize) -> Result<Loaded, Error> {
        let session = self.writer.session;
        session.run("SAVEPOINT batch; SAVEPOINT attempt").await?;
        while !self.pass(records, first_size).await? {
            session.run("ROLLBACK TO batch; SAVEPOINT attempt").await?;
            self.loaded.refused.clear();
        }
        session.run("RELEASE batch").await?;
        if let Some(waits) = &self.waits {
            waits.save().await?;
        }
        Ok(self.loaded)
    }

    /// Returns false if a shard has stopped in the middle of an aggregated record, where no position can point.
    async fn pass(&mut self, all: &[Converted], first_size: usize) -> Result<bool, Error> {
        let mut records: Vec<&Converted> =
            all.iter().filter(|record| !self.loaded.is_waiting(record.sequence_number)).collect();
        let mut search = Search { left: 0..records.len(), size: first_size.min(records.len()) };
        let mut is_committable = true;
        while !search.is_done() {
            let (reason, may_wait) = match self.attempt(&records[search.attempt()]).await? {
                None => {
                    search.accepted();
                    continue;
                }
                Some(Error::Unverified(_)) if !self.writer.verifies => {
                    self.writer.verifies = true;
                    continue;
                }
                Some(Error::Row(reason) | Error::Unverified(reason)) => (reason, false),
                Some(Error::ForeignKey(reason)) => (reason, true),
                Some(error) => return Err(error),
            };
            let Some(at) = search.refused() else { continue };
            let record = records[at];
            if may_wait
                && let Some(waits) = &mut self.waits
                && waits.should_wait(record).await?
            {
                is_committable &=
                    records[..at].last().is_none_or(|before| before.sequence_number != record.sequence_number);
                self.loaded.stops.insert(record.sequence_number.shard(), record.sequence_number);
                self.loaded.violation = Some(reason);
                records.drain(..at);
                records.retain(|later| !self.loaded.is_waiting(later.sequence_number));
                search.left = 0..records.len();
            } else {
                self.loaded.refused.push(Refusal { index: record.index, reason });
            }
        }
        Ok(is_committable)
    }

    /// Writes all these records, or writes none and returns the error that one of them caused.
    async fn attempt(&mut self, records: &[&Converted]) -> Result<Option<Error>, Error> {
        let session = self.writer.session;
        match self.writer.write(records).await {
            Ok(()) if self.subtransactions < SUBTRANSACTIONS_MAX => {
                self.subtransactions += 1;
                session.run("RELEASE attempt; SAVEPOINT attempt").await?;
            }
            // A subtransaction that is rolled back does not count, and these rows are now known to be good.
            Ok(()) => {
                session.run("ROLLBACK TO attempt; RELEASE attempt").await?;
                self.writer.write(records).await?;
                session.run("SAVEPOINT attempt").await?;
            }
            Err(error @ (Error::Row(_) | Error::Unverified(_) | Error::ForeignKey(_))) => {
                session.run("ROLLBACK TO attempt").await?;
                return Ok(Some(error));
            }
            Err(error) => return Err(error),
        }
        Ok(None)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn exactly_the_bad_records_are_refused_with_linear_work(
            is_bad in (0..10).prop_flat_map(|rarity| prop::collection::vec(prop::bool::weighted(0.5_f64.powi(rarity)), 0..500))
        ) {
            let mut search = Search::new(is_bad.len());
            let mut found = Vec::new();
            let mut sent = 0;
            while !search.is_done() {
                sent += search.attempt().len();
                if is_bad[search.attempt()].contains(&true) {
                    found.extend(search.refused().map(|_| true));
                } else {
                    found.extend(search.attempt().map(|_| false));
                    search.accepted();
                }
            }
            prop_assert!(sent <= 6 * is_bad.len());
            prop_assert_eq!(found, is_bad);
        }
    }
}
