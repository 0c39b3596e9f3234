//! The properties of a table that change what a successful statement means.

use tokio_postgres::types::Type;

use crate::error::Error;
use crate::session::Session;

/// Triggers, rules and policies count only if they apply to a command that the delivery runs.
pub(crate) struct Properties {
    /// The table, its partitions and the tables that inherit from it.
    pub(crate) family: Vec<u32>,
    has_triggers: bool,
    /// Such a trigger skips its row by returning NULL.
    pub(crate) has_before_triggers: bool,
    /// Whether `session_replication_role` disables the table's triggers or foreign keys.
    pub(crate) skips_triggers: bool,
    /// The commands that have a rule.
    pub(crate) rules: Vec<String>,
    pub(crate) has_instead_rules: bool,
    pub(crate) has_row_security: bool,
    /// The commands that row-level security allows for no row.
    pub(crate) missing_policies: Vec<String>,
    /// Whether the table can contain rows that the user does not see.
    pub(crate) may_hide_rows: bool,
    /// By inheritance, not as partitions.
    pub(crate) has_child_tables: bool,
    pub(crate) unlogged_partition: Option<String>,
    pub(crate) foreign_partition: Option<String>,
    /// Includes the indexes of exclusion constraints.
    pub(crate) unique_indexes: Vec<u32>,
    has_deferrable_index: bool,
    /// The unique indexes whose collation disagrees with their column's about which strings are equal.
    pub(crate) recollated_indexes: Vec<u32>,
    /// The columns that foreign keys reference.
    pub(crate) referenced_columns: Vec<String>,
    references_itself: bool,
    /// Whether a default or a check constraint calls a function that may query the table.
    calls_functions: bool,
}

impl Properties {
    pub(crate) async fn read(session: &Session, table: Option<u32>, commands: &[&str]) -> Result<Properties, Error> {
        let statement = include_str!("properties.sql");
        let row = session.query_one(statement, &[(&table, Type::OID), (&commands, Type::TEXT_ARRAY)]).await?;
        Ok(Properties {
            family: row.try_get("family")?,
            has_triggers: row.try_get("has_triggers")?,
            has_before_triggers: row.try_get("has_before_triggers")?,
            skips_triggers: row.try_get("skips_triggers")?,
            rules: row.try_get("rules")?,
            has_instead_rules: row.try_get("has_instead_rules")?,
            has_row_security: row.try_get("has_row_security")?,
            missing_policies: row.try_get("missing_policies")?,
            may_hide_rows: row.try_get("may_hide_rows")?,
            has_child_tables: row.try_get("has_child_tables")?,
            unlogged_partition: row.try_get("unlogged_partition")?,
            foreign_partition: row.try_get("foreign_partition")?,
            unique_indexes: row.try_get("unique_indexes")?,
            has_deferrable_index: row.try_get("has_deferrable_index")?,
            recollated_indexes: row.try_get("recollated_indexes")?,
            referenced_columns: row.try_get("referenced_columns")?,
            references_itself: row.try_get("references_itself")?,
            calls_functions: row.try_get("calls_functions")?,
        })
    }

    /// Whether the outcome can depend on where one statement ends and the next begins.
    pub(crate) fn observes_statements(&self) -> bool {
        self.has_triggers
            || !self.rules.is_empty()
            || self.has_row_security
            || self.has_deferrable_index
            || !self.recollated_indexes.is_empty()
            || self.references_itself
            || self.calls_functions
    }

    /// Whether a trigger or a rule can replace a statement's effect with its own, or with nothing.
    pub(crate) fn may_intercept(&self) -> bool {
        self.has_before_triggers || self.has_instead_rules
    }
}
