//! Sends the statements for a sequence of records, and verifies that they took effect.
//!
//! Holds: a statement that affects no row counts as a success only if the table needed no change, or if a trigger or a rule
//! has changed the table instead.

use std::collections::{BTreeMap, BTreeSet};

use crate::error::Error;
use crate::layout::Layout;
use crate::order::{Action, Change, group};
use crate::rows::{Converted, Row};
use crate::session::Session;
use crate::statement::{Statement, Statements};

const STATEMENT_ROWS_MAX: usize = 1_000;
/// The protocol counts parameters in 16 bits.
const STATEMENT_VALUES_MAX: usize = 30_000;
/// A statement ends with the row that reaches this size.
const STATEMENT_BYTES: usize = 512 << 10;
/// Writes that are sent without waiting for a response.
const PIPELINE_WRITES_MAX: usize = 64;
const IN_CHILD_TABLE: &str = "a table that inherits from this table contains the record's key, and the unique index does \
    not cover it: move that row into the parent table, or use declarative partitioning";

/// Splits rows into portions that fit one statement.
pub(crate) fn portions<'r>(
    layout: &Layout,
    records: &'r [&Converted],
) -> impl Iterator<Item = Vec<Row<'r>>> + Send + use<'r> {
    let rows_max = STATEMENT_ROWS_MAX.min(STATEMENT_VALUES_MAX / layout.columns.len());
    let records: &'r [&'r Converted] = records;
    let mut rows = records.iter().copied().flat_map(Converted::rows);
    std::iter::from_fn(move || {
        let mut portion = Vec::new();
        let mut bytes = 0;
        while portion.len() < rows_max
            && bytes < STATEMENT_BYTES
            && let Some(row) = rows.next()
        {
            bytes += row.bytes();
            portion.push(row);
        }
        (!portion.is_empty()).then_some(portion)
    })
}

pub(crate) struct Writer<'w> {
    pub(crate) session: &'w Session,
    pub(crate) layout: &'w Layout,
    /// Called after each round trip, because a batch that is written row by row can take minutes.
    pub(crate) progressed: &'w (dyn Fn() + Sync),
    /// Whether to spend further statements on the cases that otherwise end with [`Error::Unverified`].
    pub(crate) verifies: bool,
}

impl Writer<'_> {
    pub(crate) async fn write(&self, records: &[&Converted]) -> Result<(), Error> {
        let properties = &self.layout.properties;
        // Where a trigger routes rows to child tables, that is where they belong.
        let checks_children = properties.has_child_tables && !properties.may_intercept() && !self.layout.key.is_empty();
        for rows in portions(self.layout, records) {
            if checks_children && !self.session.select(&Statements(self.layout).in_child_table(&rows)).await?.is_empty()
            {
                return Err(Error::Row(IN_CHILD_TABLE.to_owned()));
            }
            for groups in self.groups(rows).await?.chunks(PIPELINE_WRITES_MAX) {
                self.send(groups).await?;
                (self.progressed)();
            }
        }
        Ok(())
    }

    /// The rows of each statement.
    async fn groups<'r>(&self, rows: Vec<Row<'r>>) -> Result<Vec<Vec<Row<'r>>>, Error> {
        let layout = self.layout;
        let Some(coupling) = layout.coupling(&rows).filter(|_| rows.len() > 1) else {
            return Ok(rows.into_iter().map(|row| vec![row]).collect());
        };
        if layout.key.is_empty() {
            return Ok(vec![rows]);
        }
        let identities: Vec<usize> = (0..layout.columns.len()).filter(|at| layout.columns[*at].is_identity).collect();
        let shape = |row: &Row<'_>| identities.iter().map(|at| row.get(*at).is_some()).collect::<Vec<_>>();
        let spelling = |row: &Row<'r>| layout.key.iter().map(|at| row.get(*at)).collect::<Vec<_>>();
        let first_shape = shape(&rows[0]);
        let mut seen = BTreeSet::new();
        // If two keys differ only in their spelling, the server rejects this statement.
        if !self.verifies
            && rows
                .iter()
                .all(|row| row.action == Action::Upsert && shape(row) == first_shape && seen.insert(spelling(row)))
        {
            return Ok(vec![rows]);
        }
        let [keys, versions] = self.session.select_arrays(&Statements(layout).ranks(&rows), rows.len()).await?;
        let mut shapes = BTreeMap::new();
        let mut spellings = BTreeMap::new();
        let change = |(at, row): (usize, &Row<'r>)| Change {
            action: row.action,
            key: (keys[at] as usize).min(rows.len() - 1),
            spelling: *spellings.entry(spelling(row)).or_insert(at),
            version: versions[at] as usize,
            shape: *shapes.entry(shape(row)).or_insert(at),
            may_omit: row.record.has_one_row(),
        };
        let changes: Vec<Change> = rows.iter().enumerate().map(change).collect();
        Ok(group(&changes, coupling).into_iter().map(|group| group.into_iter().map(|at| rows[at]).collect()).collect())
    }

    async fn send(&self, groups: &[Vec<Row<'_>>]) -> Result<(), Error> {
        let statements = Statements(self.layout);
        let properties = &self.layout.properties;
        let mut pipeline: Vec<Statement<'_>> = Vec::new();
        // For each row that the server may skip, the statements of which one must count a row.
        let mut proofs = Vec::new();
        for rows in groups {
            let row = rows[0];
            if self.verifies && properties.may_intercept() {
                pipeline.push(statements.remember_writes());
            }
            let start = pipeline.len();
            pipeline.push(match row.action {
                Action::Delete => statements.delete(rows),
                Action::Upsert => statements.upsert(rows),
                Action::Update => statements.update(row),
            });
            // In all these cases, a statement has a single row.
            if properties.may_intercept() || properties.has_row_security || row.action == Action::Update {
                pipeline.extend(self.verifies.then(|| statements.is_settled(row)));
                proofs.push((row.action, start..pipeline.len()));
            }
        }
        let counts = self.session.pipeline(&pipeline).await?;
        match proofs.into_iter().find(|(_, proof)| counts[proof.clone()].iter().all(|count| *count == 0)) {
            Some((action, _)) => Err(Error::Unverified(self.why_skipped(action))),
            None => Ok(()),
        }
    }

    fn why_skipped(&self, action: Action) -> String {
        let properties = &self.layout.properties;
        let causes = [
            (
                action == Action::Update,
                "the row does not exist and the change event omits unchanged values (set REPLICA IDENTITY FULL on the \
                 source table)",
            ),
            (action != Action::Upsert && properties.has_row_security, "no row-level security policy allows it"),
            (action == Action::Delete && properties.may_hide_rows, "the row is missing or hidden by a SELECT policy"),
            (properties.has_before_triggers, "a BEFORE trigger returned NULL"),
            (properties.has_instead_rules, "a DO INSTEAD rule replaced the statement"),
        ];
        let causes: Vec<&str> = causes.into_iter().filter_map(|(applies, cause)| applies.then_some(cause)).collect();
        let verb = if action == Action::Delete { "delete" } else { "write" };
        format!("PostgreSQL did not {verb} the row: {}", causes.join(", or "))
    }
}
