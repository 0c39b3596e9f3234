//! Refuses records that show that the options do not fit the feed, before rows are wrongly kept or deleted.

use thalweg_formats::Json;

use super::Stage;
use super::event::{Change, Event, Feed};
use super::row::{Context, OP, Row};
use super::rule::is_same_name;
use crate::OptionsError;
use crate::value::spelling::shown;

/// What Debezium writes for a `NOT NULL` column that a delete does not contain.
const MADE_UP: [&str; 2] = ["", "0"];

impl Stage {
    /// Rejects a filter such as `_op <> 'd'`, which would exclude nothing.
    pub(super) fn checked(self) -> Result<Stage, OptionsError> {
        let is_mapped = self.rules.iter().any(|rule| is_same_name(&rule.column, OP));
        let words: Vec<_> = self.filter.iter().flat_map(|filter| filter.strings_of(OP)).collect();
        let is_valid = |word: &String| Change::ALL.iter().any(|change| change.name() == word);
        if self.has_deletes() && !is_mapped && !words.iter().all(is_valid) {
            return Err(OptionsError::Usage(
                "--where: `_op` must be 'snapshot', 'insert', 'update', 'upsert', 'delete' or 'truncate'",
            ));
        }
        Ok(self)
    }

    /// `passes` is the result of the filter.
    pub(super) fn check(
        &self,
        change: Change,
        passes: bool,
        row: &Row<'_>,
        context: Context<'_>,
    ) -> Result<(), String> {
        let reason = match (self.feed, change, passes) {
            (Some(Feed::Debezium), Change::Delete, true) => self.made_up_key(row, context),
            (Some(Feed::Debezium), Change::Snapshot | Change::Insert | Change::Update, false) => {
                self.missing_column(row, context)
            }
            (None, Change::Upsert, true) if self.tombstones_delete => self.different_key(row, context),
            _ => None,
        };
        reason.map_or(Ok(()), Err)
    }

    fn made_up_key(&self, row: &Row<'_>, context: Context<'_>) -> Option<String> {
        let key = context.key.ok()?.members()?;
        let is_made_up = |value: String| {
            MADE_UP.contains(&value.as_str())
                && key.values().all(|part| part.to_text().as_deref() != Some(value.as_str()))
        };
        let column = shown(self.key_fields().find(|column| text(row, column).is_some_and(is_made_up))?);
        Some(format!(
            "the delete event may contain a placeholder instead of the real value of `{column}`: set --key to the \
             source's primary key, or set REPLICA IDENTITY FULL on the source table"
        ))
    }

    /// Debezium sends every column, so a missing one is misspelled or was renamed.
    fn missing_column(&self, row: &Row<'_>, context: Context<'_>) -> Option<String> {
        let is_mapped = |name: &str| self.rules.iter().any(|rule| is_same_name(&rule.column, name));
        let name = self.filter.as_ref()?.fields().iter().find(|name| row.get(name).is_none() && !is_mapped(name))?;
        let is_needed = self.passes(row, context, |field| field.is_some()).is_none();
        is_needed.then(|| format!("--where reads `{}`, but the source row has no such column", shown(name)))
    }

    fn different_key(&self, row: &Row<'_>, context: Context<'_>) -> Option<String> {
        let tombstone = Event::tombstone(context.key.ok());
        let deleted = self.row(&tombstone, tombstone.row, context).ok()?;
        self.key_fields().find_map(|column| {
            let (value, key) = (text(row, column)?, text(&deleted, column)?);
            (value != key).then(|| {
                let (column, value, key) = (shown(column), shown(&value), shown(&key));
                format!(
                    "`{column}` is `{value}`, but the record's key gives `{key}`, so a tombstone would not find the \
                     row to delete: add a column `_key` and use --key _key"
                )
            })
        })
    }
}

fn text(row: &Row<'_>, column: &str) -> Option<String> {
    Some(Json::parse(row.get(column)?.json()?).ok()?.to_text()?.into_owned())
}
