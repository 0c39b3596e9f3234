//! Writes rows in the order of their records, and finds the records that the server refuses.
//!
//! Each attempt runs under a savepoint. After a refusal the next one has half as many records, and after a success twice
//! as many.
//!
//! Holds: the work is linear in the records, however many are bad. A record is refused only if it fails alone, after all
//! accepted ones before it.

use std::collections::BTreeSet;
use std::ops::Range;

use thalweg_sink::Refusal;

use crate::error::Error;
use crate::rows::{Converted, Row};
use crate::session::Session;
use crate::statement::{Origin, Statement, Statements};

const STATEMENT_ROWS_MAX: usize = 1_000;
/// The protocol counts parameters in 16 bits.
const STATEMENT_VALUES_MAX: usize = 30_000;
/// A statement ends with the row that reaches this size.
const STATEMENT_BYTES: usize = 512 << 10;
/// A transaction with more than 64 subtransactions slows all sessions of the server. Triggers may need some too.
const SUBTRANSACTIONS_MAX: usize = 48;
const UNDECIDED: &str = "the table has a row of this key that may be newer: neither --newer nor a column `_seq` \
    tells. If the record still holds, put it into the stream again";

/// Which records the next attempt has.
struct Search {
    left: Range<usize>,
    size: usize,
}

impl Search {
    fn new(count: usize) -> Search {
        Search { left: 0..count, size: count }
    }

    fn attempt(&self) -> Range<usize> {
        self.left.start..self.left.end.min(self.left.start + self.size)
    }

    fn accepted(&mut self) {
        self.left.start = self.attempt().end;
        self.size *= 2;
    }

    /// Returns the record that is at fault, if that is known now.
    fn refused(&mut self) -> Option<usize> {
        let count = self.attempt().len();
        self.size = count.div_ceil(2);
        if count == 1 { self.left.next() } else { None }
    }
}

pub(crate) struct Loader<'l> {
    pub(crate) session: &'l Session,
    pub(crate) statements: Statements<'l>,
}

impl Loader<'_> {
    pub(crate) async fn load(&self, records: &[Converted]) -> Result<Vec<Refusal>, Error> {
        let mut refused = Vec::new();
        let mut search = Search::new(records.len());
        let mut subtransactions = 0;
        self.session.run("SAVEPOINT attempt").await?;
        while !search.left.is_empty() {
            let attempt = &records[search.attempt()];
            match self.write(attempt).await {
                Ok(()) if subtransactions < SUBTRANSACTIONS_MAX => {
                    subtransactions += 1;
                    self.session.run("RELEASE attempt; SAVEPOINT attempt").await?;
                    search.accepted();
                }
                // A subtransaction that is rolled back does not count, and these rows are now known to be good.
                Ok(()) => {
                    self.session.run("ROLLBACK TO attempt; RELEASE attempt").await?;
                    self.write(attempt).await?;
                    self.session.run("SAVEPOINT attempt").await?;
                    search.accepted();
                }
                Err(Error::Row(reason)) => {
                    self.session.run("ROLLBACK TO attempt").await?;
                    refused.extend(search.refused().map(|at| Refusal { index: records[at].index, reason }));
                }
                Err(error) => return Err(error),
            }
        }
        self.session.run("RELEASE attempt").await?;
        Ok(refused)
    }

    async fn write(&self, records: &[Converted]) -> Result<(), Error> {
        let rows_max = STATEMENT_ROWS_MAX.min(STATEMENT_VALUES_MAX / self.statements.layout.columns.len());
        let mut rows = Vec::new();
        let mut bytes = 0;
        for record in records {
            for row in record.rows() {
                if rows.len() >= rows_max || bytes >= STATEMENT_BYTES {
                    self.write_rows(std::mem::take(&mut rows)).await?;
                    bytes = 0;
                }
                bytes += row.bytes();
                rows.push(row);
            }
        }
        self.write_rows(rows).await
    }

    /// With a key: all deletes, and then the newest row of each key, unless that is a delete.
    async fn write_rows(&self, mut rows: Vec<Row<'_>>) -> Result<(), Error> {
        let statements = &self.statements;
        if statements.layout.key.is_empty() {
            return self.send(statements.insert(&rows)).await.map(drop);
        }
        if statements.origin == Origin::ErrorOutput && !self.send(statements.undecided(&rows)).await?.is_empty() {
            return Err(Error::Row(UNDECIDED.to_owned()));
        }
        let deletes: Vec<Row<'_>> = rows.iter().copied().filter(|row| row.deletes).collect();
        if !deletes.is_empty() {
            self.send(statements.delete(&deletes)).await?;
        }
        // If keys differ only in their spelling, the server refuses the insert, and the search divides the rows.
        if rows.len() > 1
            && (!deletes.is_empty() || self.repeats_key(&rows))
            && let Some(newest) = self.send(statements.newest(&rows)).await?.pop()
        {
            rows =
                newest.try_get::<_, Vec<i64>>(0)?.into_iter().filter_map(|at| rows.get(at as usize).copied()).collect();
        }
        rows.retain(|row| !row.deletes);
        let columns = &statements.layout.columns;
        let identities: Vec<usize> = (0..columns.len()).filter(|at| columns[*at].is_identity).collect();
        let runs: Vec<_> = rows
            .chunk_by(|one, next| identities.iter().all(|at| one.get(*at).is_some() == next.get(*at).is_some()))
            .collect();
        for run in runs {
            self.send(statements.insert(run)).await?;
        }
        Ok(())
    }

    fn repeats_key(&self, rows: &[Row<'_>]) -> bool {
        let key = &self.statements.layout.key;
        let mut seen = BTreeSet::new();
        !rows.iter().all(|row| seen.insert(key.iter().map(|at| row.get(*at)).collect::<Vec<_>>()))
    }

    async fn send(&self, statement: Statement<'_>) -> Result<Vec<tokio_postgres::Row>, Error> {
        self.session.query(&statement.text, &statement.parameters()).await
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
            while !search.left.is_empty() {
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
