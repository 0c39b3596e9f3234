//! Decides what an event does to the table: nothing, a row in a change log, an upsert or a delete.
//!
//! Holds: with change events, a key and a filter, the table contains exactly those rows of the source that match the filter.

use thalweg_formats::{Json, RecordColumn};
use thalweg_sql_filter::Filter;

use super::event::{Change, Event, Feed, is_unavailable};
use super::row::{Context, EVENT, Field, OP, Row, SOURCE_SCHEMA, SOURCE_TABLE, SOURCE_TIME, UNCHANGED};
use super::rule::{Source, is_same_name};
use super::{Stage, UsedRules};
use crate::Operation;
use crate::value::spelling::{self, shown};

const TRUNCATED: &str = "the source table was truncated, and a truncation cannot be ordered relative to the changes \
                         in other shards: truncate this table too, and take a new snapshot of the source";
const UNDECIDED: &str = "needs a large value that this update does not contain: set REPLICA IDENTITY FULL on \
    the source table";

#[derive(Default)]
pub(super) struct Effect {
    pub(super) json: String,
    pub(super) operation: Operation,
    pub(super) unchanged: Vec<String>,
    pub(super) is_logged_removal: bool,
    pub(super) delete_matches: Vec<bool>,
}

impl Stage {
    pub(super) fn effect(
        &self,
        event: &Event<'_>,
        context: Context<'_>,
        used: &mut UsedRules,
    ) -> Result<Option<Effect>, String> {
        let row = self.row(event, event.row, context)?;
        // Outside the key, a delete may contain nulls or made-up zeros.
        let is_in_source_key = |name: &str| context.key.is_ok_and(|key| key.get(name).is_some());
        let is_reliable = |field: &Field<'_>| self.identifies(field) || is_in_source_key(&field.name);
        let may_concern_table = || self.passes(&row, context, |field| field.is_some_and(is_reliable)) != Some(false);
        let deletes = self.delete_where.as_ref().map(|condition| evaluate("--delete-where", condition, &row, context));
        let passes = match event.change {
            Change::Delete | Change::Truncate => may_concern_table(),
            // Such a record may lack the fields that the filter reads.
            _ if matches!(deletes, Some(Ok(true) | Err(_))) => {
                self.passes(&row, context, |it| it.is_some()) != Some(false)
            }
            _ => self.filter.as_ref().map_or(Ok(true), |filter| evaluate("--where", filter, &row, context))?,
        };
        self.check(event.change, passes, &row, context)?;
        // A rejected row may belong to another table, so it counts only if a rule may be the reason for the rejection.
        if !event.change.removes() && (passes || self.filters_on_mapped_column()) {
            used.add(&self.rules, &row);
        }
        if self.key.is_empty() {
            return passes.then(|| log_entry(row, event.change)).transpose();
        }
        let former = self.row_with_former_key(event, &row, context)?;
        match event.change {
            Change::Truncate if passes => Err(TRUNCATED.to_owned()),
            Change::Delete if passes => self.delete(&row).map(Some),
            _ if passes => self.upsert(&row, former.as_ref(), deletes.transpose()?).map(Some),
            // The row may have matched the filter before this update, or before a repeated snapshot.
            Change::Update | Change::Snapshot => match former {
                Some(former) if self.passes(&former, context, |it| it.is_some_and(is_reliable)) != Some(false) => {
                    self.delete(&former).map(Some)
                }
                _ => may_concern_table().then(|| self.delete(&row)).transpose(),
            },
            _ => Ok(None),
        }
    }

    /// The delete for a Debezium tombstone whose event is gone; `None` if its key does not identify a row of the table.
    pub(super) fn effect_of_lone_tombstone(&self, context: Context<'_>) -> Result<Option<Effect>, String> {
        let event = Event::tombstone(Some(context.key?));
        let Some(Ok(row)) = event.row.map(|key| self.row(&event, Some(key), context)) else { return Ok(None) };
        let is_complete = self.key_fields().all(|column| row.get(column).is_some_and(|field| field.json().is_some()));
        // The delete event would not have had the row's other columns either, but it might have named another table.
        let lacks_metadata = |name: &String| row.get(name).is_none() && self.is_metadata(name);
        let may_be_excluded = || self.filter.iter().flat_map(Filter::fields).any(lacks_metadata);
        let passes = self.passes(&row, context, |field| field.is_some()).unwrap_or_else(|| !may_be_excluded());
        (is_complete && passes).then(|| self.delete(&row)).transpose()
    }

    /// Whether a column of a change event comes from something else than the source's row.
    fn is_metadata(&self, column: &str) -> bool {
        let is_of_event = |name: &str| {
            [SOURCE_SCHEMA, SOURCE_TABLE, SOURCE_TIME, EVENT].iter().any(|known| is_same_name(known, name))
        };
        match self.rules.iter().find(|rule| is_same_name(&rule.column, column)).map(|rule| &rule.source) {
            None | Some(Source::Nothing) => is_of_event(column),
            Some(Source::Field(name, _)) => is_of_event(name),
            Some(_) => true,
        }
    }

    fn filters_on_mapped_column(&self) -> bool {
        let is_read = |column: &str| self.filter.iter().flat_map(Filter::fields).any(|name| is_same_name(name, column));
        self.rules.iter().any(|rule| rule.source != Source::Nothing && is_read(&rule.column))
    }

    pub(super) fn row<'r>(
        &'r self,
        event: &Event<'r>,
        image: Option<Json<'r>>,
        context: Context<'r>,
    ) -> Result<Row<'r>, String> {
        // An ordinary record may be an event that a transform has flattened.
        let has_placeholders = event.change != Change::Snapshot;
        let mut row = Row::new(image, |value| has_placeholders && is_unavailable(value))?;
        let is_hidden = !self.key.is_empty();
        if self.has_deletes() {
            row.add_metadata(OP, spelling::string(event.change.name()), is_hidden);
        }
        if let Some(origin) = &event.origin {
            row.add_metadata(SOURCE_SCHEMA, origin.schema.unwrap_or(Json::NULL), is_hidden);
            row.add_metadata(SOURCE_TABLE, origin.table.unwrap_or(Json::NULL), is_hidden);
            row.add_metadata(SOURCE_TIME, origin.time.as_deref().unwrap_or("null").to_owned(), is_hidden);
            row.add_metadata(EVENT, origin.envelope, true);
        }
        let has_fillers = self.feed == Some(Feed::Debezium) && event.change == Change::Delete;
        row.apply(&self.rules, Context { has_fillers, ..context })?;
        if event.change == Change::Delete && event.origin.is_none() {
            self.complete_tombstone(&mut row, context)?;
        }
        Ok(row)
    }

    /// A key that has no fields is the value of the table's only key column, unless a rule provides that.
    fn complete_tombstone<'r>(&'r self, row: &mut Row<'r>, context: Context<'r>) -> Result<(), String> {
        let Some(missing) = self.key_fields().find(|column| row.get(column).is_none()) else { return Ok(()) };
        let key = context.key?;
        if self.key.len() > 1 || key.is_null() || key.is_object() || spelling::read_bytes(key).is_some() {
            let column = shown(missing);
            return Err(format!(
                "the tombstone's key {} has no value for `{column}`: add a rule such as --map {column}=_key.FIELD or \
                 --map {column}=_key::int64be",
                shown(key.as_written())
            ));
        }
        row.add_metadata(missing, key, false);
        Ok(())
    }

    /// `None` if the result depends on a field that is not known.
    pub(super) fn passes(
        &self,
        row: &Row<'_>,
        context: Context<'_>,
        is_known: impl Fn(Option<&Field<'_>>) -> bool,
    ) -> Option<bool> {
        self.filter.as_ref().map_or(Some(true), |filter| decide(filter, row, context, is_known))
    }

    /// The row before an update that changed its key.
    fn row_with_former_key<'r>(
        &'r self,
        event: &Event<'r>,
        row: &Row<'_>,
        context: Context<'r>,
    ) -> Result<Option<Row<'r>>, String> {
        if event.change != Change::Update || event.before.is_none() {
            return Ok(None);
        }
        let before = self.row(event, event.before, context)?;
        let value = |name| before.get(name).and_then(Field::json).filter(|json| *json != "null");
        let is_changed = self.key_fields().all(|name| value(name).is_some())
            && self.key_fields().any(|name| value(name) != row.get(name).and_then(Field::json));
        Ok(is_changed.then_some(before))
    }

    /// The key columns that the table does not fill itself.
    pub(super) fn key_fields(&self) -> impl Iterator<Item = &str> {
        self.key.iter().map(String::as_str).filter(|column| RecordColumn::named(column).is_none())
    }

    /// Whether a delete keeps the field. Metadata is included because `--newer` may compare it.
    fn identifies(&self, field: &Field<'_>) -> bool {
        !field.is_content || self.key.iter().any(|column| is_same_name(column, &field.name))
    }

    fn delete(&self, row: &Row<'_>) -> Result<Effect, String> {
        Ok(Effect {
            json: row.to_json(|field| self.identifies(field))?,
            operation: Operation::Delete,
            ..Effect::default()
        })
    }

    fn upsert(&self, row: &Row<'_>, former: Option<&Row<'_>>, deletes: Option<bool>) -> Result<Effect, String> {
        let unchanged = row.unchanged().map(str::to_owned).collect();
        let objects = 1 + usize::from(former.is_some());
        let delete_matches = deletes.map_or_else(Vec::new, |deletes| vec![deletes; objects]);
        let upsert = Effect { json: row.to_json(|_| true)?, unchanged, delete_matches, ..Effect::default() };
        Ok(match former {
            Some(former) => {
                Effect { json: self.delete(former)?.json + &upsert.json, operation: Operation::Rekey, ..upsert }
            }
            None => upsert,
        })
    }
}

fn decide(
    filter: &Filter,
    row: &Row<'_>,
    context: Context<'_>,
    is_known: impl Fn(Option<&Field<'_>>) -> bool,
) -> Option<bool> {
    let is_unknown = |name: &str| !is_known(row.get(name)) || row.get(name).is_some_and(|it| it.json().is_none());
    filter.decide(context.record, operands(filter, row).as_bytes(), is_unknown)
}

/// The fields that the filter reads, as a JSON object.
fn operands(filter: &Filter, row: &Row<'_>) -> String {
    spelling::object(filter.fields().iter().filter_map(|name| Some((name.as_str(), row.get(name)?.json()?))))
}

/// The result of an option's condition for a complete row, or the reason why it has none.
fn evaluate(option: &str, filter: &Filter, row: &Row<'_>, context: Context<'_>) -> Result<bool, String> {
    decide(filter, row, context, |_| true).ok_or_else(|| {
        if filter.fields().iter().filter_map(|name| row.get(name)).all(|field| field.json().is_some()) {
            return format!("{option} {}", filter.why_incomparable(context.record, operands(filter, row).as_bytes()));
        }
        row.to_json(|_| true).err().unwrap_or_else(|| format!("{option} {UNDECIDED}"))
    })
}

fn log_entry(mut row: Row<'_>, change: Change) -> Result<Effect, String> {
    let unchanged: Vec<_> = row.unchanged().map(spelling::string).collect();
    if !unchanged.is_empty() {
        row.add_metadata(UNCHANGED, format!("[{}]", unchanged.join(",")), false);
    }
    // A rule may rename or drop `_op` on purpose.
    let is_logged_removal = change.removes() && row.fills(OP);
    Ok(Effect { json: row.to_json(|_| true)?, is_logged_removal, ..Effect::default() })
}
