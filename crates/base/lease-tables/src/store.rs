//! All lease tables of a cluster: the state on which replicas agree.
//!
//! A copy shares everything with its original, so a long read works on a copy and delays no write.
//!
//! Holds: a write first decides everything that it will change, and then changes it, so a refusal leaves no trace. No
//! table and no sum of tables exceeds its [limit](crate::limits).

pub(crate) mod activity;
mod codec;
mod describe;
mod items;
pub(crate) mod leases;
mod policies;
mod read;
mod table;

use std::sync::Arc;

use imbl::{OrdMap, Vector};
use serde::{Deserialize, Serialize};
use thalweg_types::UnixMillis;

use crate::limits::{RECORDED_BYTES_MAX, TABLE_BYTES_MAX, TABLES_MAX, TOTAL_BYTES_MAX, per_key};
use crate::recorded::Setting;
use crate::request::Command;
use crate::{Index, Refusal, RefusalKind, Write};
pub use codec::Malformed;
use table::Table;

/// The JSON of an answer, or why there is none.
pub type Answer = Result<String, Refusal>;

/// The tables by their names.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Tables {
    tables: OrdMap<String, Table>,
    /// Of all tables.
    bytes: usize,
    /// Of the latest transactions that were applied, the oldest first.
    tokens: Vector<Token>,
}

/// Recognises a transaction that is sent again.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Token {
    text: String,
    /// Of its writes.
    checksum: u64,
    at_ms: u64,
}

/// The size of a table.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TableUsage {
    /// Its name.
    pub name: String,
    /// How many items it has.
    pub items: usize,
    /// What counts against the limits.
    pub bytes: usize,
}

impl Tables {
    /// Applies a write that a leader has accepted at `now`.
    pub fn apply(&mut self, write: &Write, now: UnixMillis) -> Answer {
        match &write.0 {
            Command::Create { table, definition, settings } => {
                self.load(table, Table::with_items(definition.clone(), now, &[])?, settings, false)
            }
            Command::Load { table, definition, items, policy, replace, settings } => {
                let mut loaded = Table::with_items(definition.clone(), now, items)?;
                loaded.policy = policy.as_deref().map(Into::into);
                self.load(table, loaded, settings, *replace)
            }
            Command::Policy { table, policy } => self.set_policy(table, policy.as_deref()),
            Command::Alter { table, index, protected, dropped_index, settings } => {
                let altered = self.altered(table, index.as_ref(), dropped_index.as_deref(), *protected)?;
                Ok(describe::changed(table, self.put(table, altered, settings)?, "ACTIVE"))
            }
            Command::Record { table, settings } => {
                let unchanged = self.table(table)?.clone();
                Ok(describe::recorded(&self.put(table, unchanged, settings)?.recorded, settings).to_string())
            }
            Command::Drop { table } => self.delete(table),
            Command::Item(write, returned) => self.write_item(write, *returned),
            Command::Transaction { writes, token } => self.transact(writes, token.as_deref(), now),
        }
    }

    /// The bytes of all tables, as they count against the limit.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// The size of each table.
    pub fn usage(&self) -> impl Iterator<Item = TableUsage> {
        let usage = |(name, table): (&String, &Table)| TableUsage {
            name: name.clone(),
            items: table.items().len(),
            bytes: table.bytes(),
        };
        self.tables.iter().map(usage)
    }

    fn table(&self, name: &str) -> Result<&Table, Refusal> {
        let text = || format!("Requested resource not found: Table: {name} not found");
        self.tables.get(name).ok_or_else(|| Refusal::new(RefusalKind::ResourceNotFound, text()))
    }

    fn load(&mut self, name: &str, mut table: Table, settings: &[Setting], replace: bool) -> Answer {
        let old = self.tables.get(name);
        match old {
            Some(_) if !replace => {
                return Err(Refusal::new(RefusalKind::ResourceInUse, format!("Table already exists: {name}")));
            }
            Some(old) => old.must_be_unprotected(name)?,
            None if self.tables.len() >= TABLES_MAX => {
                let text = format!("The cluster already has the maximum of {TABLES_MAX} tables; delete one");
                return Err(Refusal::new(RefusalKind::LimitExceeded, text));
            }
            None => {}
        }
        self.check_policy_room(name, table.policy.as_deref())?;
        table.policy = table.policy.or_else(|| old?.policy.clone());
        // Items from a scan come without a description.
        if let Some(old) = old.filter(|_| settings.is_empty()) {
            table.recorded = old.recorded.clone();
        }
        Arc::make_mut(&mut table.recorded).creator = old.and_then(|old| old.recorded.creator.clone());
        let bytes = self.bytes - old.map_or(0, Table::bytes) + table.bytes();
        check_room(name, table.bytes(), bytes, |limit| limit)?;
        let answer = describe::changed(name, self.put(name, table, settings)?, "ACTIVE");
        self.bytes = bytes;
        Ok(answer)
    }

    /// Stores a table with these changes of its recorded settings.
    fn put(&mut self, name: &str, mut table: Table, settings: &[Setting]) -> Result<&Table, Refusal> {
        table.recorded = Arc::new(table.recorded.as_ref().clone().with(settings, table.definition())?);
        let others = self.tables.iter().filter(|(other, _)| *other != name).map(|(_, other)| other);
        if others.chain([&table]).map(|table| table.recorded.text_bytes()).sum::<usize>() > RECORDED_BYTES_MAX {
            let text = format!(
                "The tags and settings of all tables would exceed the maximum of {RECORDED_BYTES_MAX} bytes; remove \
                 tags"
            );
            return Err(Refusal::new(RefusalKind::LimitExceeded, text));
        }
        self.check_share(name, &table, TABLES_MAX, "tables", |_, _| 1)?;
        self.check_share(name, &table, RECORDED_BYTES_MAX, "bytes of tags", |_, table| table.recorded.text_bytes())?;
        self.tables.insert(name.to_owned(), table);
        self.table(name)
    }

    /// Refuses to store `table` under `name` if the tables of its creator would exceed their share of `limit`.
    fn check_share(
        &self,
        name: &str,
        table: &Table,
        limit: usize,
        unit: &str,
        size: impl Fn(&str, &Table) -> usize,
    ) -> Result<(), Refusal> {
        let Some(key) = &table.recorded.creator else { return Ok(()) };
        let others =
            self.tables.iter().filter(|(other, it)| *other != name && it.recorded.creator.as_ref() == Some(key));
        let share = per_key(limit);
        if others.map(|(other, it)| size(other, it)).sum::<usize>() + size(name, table) <= share {
            return Ok(());
        }
        let text = format!(
            "Access key {key} would exceed its maximum of {share} {unit}; delete unused tables that it has created"
        );
        Err(Refusal::new(RefusalKind::LimitExceeded, text))
    }

    fn altered(
        &self,
        name: &str,
        index: Option<&Index>,
        dropped_index: Option<&str>,
        protected: Option<bool>,
    ) -> Result<Table, Refusal> {
        let old = self.table(name)?;
        let mut definition = old.definition().clone();
        if let Some(dropped) = dropped_index {
            definition.must_have_index(dropped)?;
            definition.index = None;
        }
        if let Some(index) = index {
            match definition.index.replace(index.clone()) {
                // Workers of the KCL that start together all create the index, and expect this refusal.
                Some(existing) if existing.name == index.name => {
                    let text = format!("Attempting to create an index which already exists: {}", index.name);
                    return Err(Refusal::new(RefusalKind::ResourceInUse, text));
                }
                Some(_) => return Err(Refusal::unsupported("A second index")),
                None => definition.check()?,
            }
        }
        definition.protected = protected.unwrap_or(definition.protected);
        old.redefined(definition)
    }

    fn delete(&mut self, name: &str) -> Answer {
        let table = self.table(name)?;
        table.must_be_unprotected(name)?;
        let answer = describe::changed(name, table, "DELETING");
        self.bytes -= table.bytes();
        self.tables.remove(name);
        Ok(answer)
    }
}

/// Refuses these sizes of a table and of all tables if one exceeds the `usable` part of its limit.
fn check_room(name: &str, table_bytes: usize, total_bytes: usize, usable: fn(usize) -> usize) -> Result<(), Refusal> {
    let (table_max, total_max) = (usable(TABLE_BYTES_MAX), usable(TOTAL_BYTES_MAX));
    let text = if table_bytes > table_max {
        format!("Table {name} would exceed the maximum of {table_max} bytes; delete items")
    } else if total_bytes > total_max {
        format!("The total size of all tables would exceed the maximum of {total_max} bytes; delete unused tables")
    } else {
        return Ok(());
    };
    Err(Refusal::new(RefusalKind::LimitExceeded, text))
}
