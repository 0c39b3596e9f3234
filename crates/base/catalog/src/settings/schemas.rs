//! Schemas: the columns of tables by name, as AWS Glue keeps them for Amazon Data Firehose.
//!
//! The columns are a text. The part of the program that writes tables checks it before it is proposed.

use std::sync::Arc;

use serde::{Deserialize, Serialize};
use thalweg_types::UnixMillis;

use crate::{Applied, Catalog, Outcome, Refusal, tags};

/// Most schemas of one cluster.
pub(crate) const SCHEMAS_MAX: usize = 200;
/// Most characters of the name of a database, and of a table; at least one.
pub(crate) const SCHEMA_NAME_CHARS_MAX: usize = 255;
/// Most bytes of the columns. The note of each object that is being written contains them.
pub(crate) const SCHEMA_BYTES_MAX: usize = 6 * 1024;

/// The columns of a table.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TableSchema {
    /// `DATABASE/TABLE`, each of `[a-z0-9_.-]`.
    pub name: String,
    /// Such as `customer string, total decimal(10,2)`.
    pub columns: String,
    /// When it was created or changed.
    pub changed_at: UnixMillis,
}

impl TableSchema {
    /// Checks its name and its size.
    pub fn check(&self) -> Result<(), Refusal> {
        let allowed = |b: u8| matches!(b, b'a'..=b'z' | b'0'..=b'9' | b'_' | b'.' | b'-');
        let is_name = |part: &str| (1..=SCHEMA_NAME_CHARS_MAX).contains(&part.len()) && part.bytes().all(allowed);
        if !self.name.split_once('/').is_some_and(|(database, table)| is_name(database) && is_name(table)) {
            return Err(Refusal::SchemaName { name: tags::shown(&self.name) });
        }
        match self.columns.len() {
            ..=SCHEMA_BYTES_MAX => Ok(()),
            bytes => Err(Refusal::SchemaBytes { bytes }),
        }
    }
}

impl Catalog {
    /// All schemas, by name.
    pub fn schemas(&self) -> impl Iterator<Item = &Arc<TableSchema>> {
        self.schemas.values()
    }

    /// A schema by name.
    pub fn schema(&self, name: &str) -> Option<&Arc<TableSchema>> {
        self.schemas.get(name)
    }

    pub(crate) fn put_schema(&mut self, schema: &TableSchema) -> Outcome {
        schema.check()?;
        match self.schemas.get(&schema.name) {
            Some(known) if known.columns == schema.columns => return Ok(Applied::Unchanged),
            None if self.schemas.len() >= SCHEMAS_MAX => return Err(Refusal::SchemaLimit),
            _ => {}
        }
        self.schemas.insert(schema.name.clone(), Arc::new(schema.clone()));
        Ok(Applied::Changed)
    }

    pub(crate) fn delete_schema(&mut self, name: &str) -> Applied {
        if self.schemas.remove(name).is_some() { Applied::Changed } else { Applied::Unchanged }
    }
}
