//! Decides which records of the error output may still be written to a table with a key.
//!
//! Holds: a record is written only if that cannot undo a later record, and discarded only if a later record has replaced it
//! completely. In case of doubt it stays in the error output.

use std::collections::{BTreeMap, BTreeSet};

use thalweg_sink::Refusal;
use thalweg_types::UnixMillis;

use crate::error::Error;
use crate::key_log::{KeyLog, Logged, Version};
use crate::layout::Layout;
use crate::load::Search;
use crate::order::Action;
use crate::positions::Positions;
use crate::rows::{Converted, Row};
use crate::statement::{Statements, StoredRow};
use crate::write::portions;

const UNORDERED: &str = "the table has a row with this key that may be newer, and neither --newer nor a `_seq` column \
                         shows which version is newer";
const PERHAPS_DELETED: &str = "a later record may have deleted the row with this key";
const PARTLY_REPLACED: &str =
    "the row with this key is newer, but a later change event may have omitted values that only this record contains";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Decision {
    Write,
    Discard,
    Refuse(&'static str),
}

/// What has happened to the key of a row since its record arrived.
struct History {
    stored: StoredRow,
    later_delete: Option<Logged>,
    may_lack_deletes: bool,
    may_have_later_update: bool,
    /// Whether an earlier record of this retry deletes the row.
    retry_deletes: bool,
}

fn decide(action: Action, version: Version, history: &History) -> Decision {
    if let Some(Logged { latest_version, highest_version, .. }) = history.later_delete {
        let are_known = ![version, latest_version].contains(&Version::UNKNOWN);
        if latest_version == Version::UNCONDITIONAL || (are_known && latest_version >= version) {
            return Decision::Discard;
        }
        if !are_known || highest_version >= version {
            return Decision::Refuse(PERHAPS_DELETED);
        }
    }
    let writes = action != Action::Delete;
    match history.stored {
        StoredRow::Unordered => Decision::Refuse(UNORDERED),
        StoredRow::Missing if writes && history.may_lack_deletes => Decision::Refuse(PERHAPS_DELETED),
        StoredRow::HigherVersion | StoredRow::LaterRecord if writes && history.may_have_later_update => {
            Decision::Refuse(PARTLY_REPLACED)
        }
        StoredRow::LaterRecord => Decision::Discard,
        StoredRow::HigherVersion if !history.retry_deletes => Decision::Discard,
        // The statement compares versions again, because an earlier record of this retry may delete the row.
        StoredRow::Missing | StoredRow::Older | StoredRow::HigherVersion => Decision::Write,
    }
}

/// The caller must keep all other deliveries from writing to the table.
pub(crate) struct Screening<'s> {
    pub(crate) positions: &'s Positions<'s>,
    pub(crate) layout: &'s Layout,
    /// Up to this time, an earlier release may have deleted rows without logging them.
    pub(crate) unlogged_until: Option<UnixMillis>,
}

impl Screening<'_> {
    /// Sorts the records, and removes the rows that must not be written. Returns the records that stay in the error output.
    pub(crate) async fn screen(&self, records: &mut Vec<Converted>) -> Result<Vec<Refusal>, Error> {
        records.sort_by_key(Converted::place);
        let mut deleted = BTreeSet::new();
        let session = self.positions.session;
        let mut refused = BTreeMap::new();
        let mut search = Search::new(records.len());
        session.run("SAVEPOINT screening").await?;
        while !search.is_done() {
            let attempt = &mut records[search.attempt()];
            match self.decisions(attempt, &mut deleted).await {
                Ok(decisions) => {
                    apply(decisions, attempt, &mut refused);
                    search.accepted();
                }
                // A key or a version does not fit its column.
                Err(Error::Row(reason)) => {
                    session.run("ROLLBACK TO screening").await?;
                    refused.extend(search.refused().map(|at| (records[at].index, reason)));
                }
                Err(error) => return Err(error),
            }
        }
        session.run("RELEASE screening").await?;
        records.retain(|record| !refused.contains_key(&record.index));
        Ok(refused.into_iter().map(|(index, reason)| Refusal { index, reason }).collect())
    }

    /// One decision for each row. `deleted` collects the hashes of the keys that the retry deletes.
    async fn decisions(&self, records: &[Converted], deleted: &mut BTreeSet<i64>) -> Result<Vec<Decision>, Error> {
        let Screening { positions, layout, unlogged_until } = *self;
        let records: Vec<&Converted> = records.iter().collect();
        let mut decisions = Vec::new();
        for rows in portions(layout, &records) {
            let [stored] = positions.session.select_arrays(&Statements(layout).stored_rows(&rows), rows.len()).await?;
            let [hashes] = positions.session.select_arrays(&Statements(layout).hashes(&rows), rows.len()).await?;
            let since = rows[0].record.arrived;
            let deletes = KeyLog::of_deletes(positions, layout).find(&hashes, since).await?;
            let updates = KeyLog::of_updates(positions, layout).find(&hashes, since).await?;
            let decision = |(at, row): (usize, &Row<'_>)| {
                let is_later = |logged: &&Logged| logged.latest > row.record.place();
                let arrived = Some(row.record.arrived);
                let history = History {
                    retry_deletes: deleted.contains(&hashes[at]),
                    stored: StoredRow::of_number(stored[at]),
                    later_delete: deletes.by_hash.get(&hashes[at]).filter(is_later).copied(),
                    may_lack_deletes: arrived <= deletes.gap_until.max(unlogged_until),
                    may_have_later_update: arrived <= updates.gap_until
                        || updates.by_hash.get(&hashes[at]).is_some_and(|logged| is_later(&logged)),
                };
                let decision = decide(row.action, Version::of(layout, *row), &history);
                if (row.action, decision) == (Action::Delete, Decision::Write) {
                    deleted.insert(hashes[at]);
                }
                decision
            };
            decisions.extend(rows.iter().enumerate().map(decision));
        }
        Ok(decisions)
    }
}

fn apply(decisions: Vec<Decision>, records: &mut [Converted], refused: &mut BTreeMap<usize, String>) {
    let mut decisions = decisions.into_iter();
    for record in records {
        let index = record.index;
        record.retain_rows(|| {
            let decision = decisions.next();
            if let Some(Decision::Refuse(cause)) = decision {
                refused.insert(
                    index,
                    format!("{cause}. If the row is wrong, write its current state to the stream again"),
                );
            }
            decision == Some(Decision::Write)
        });
    }
}
