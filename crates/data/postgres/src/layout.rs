//! Which part of a record fills which column, from the settings and the table. Pure.

use std::collections::BTreeSet;

use thalweg_formats::{Picker, REST, RecordColumn};
use thalweg_sink::Settings;
use thalweg_sql_filter::Filter;
use thalweg_types::HashKey;

use crate::order::Coupling;
use crate::properties::Properties;
use crate::rows::Row;
use crate::table::Column;

/// Columns are given by their index in `columns`.
pub(crate) struct Layout {
    /// The table in SQL.
    pub(crate) table: String,
    pub(crate) oid: u32,
    pub(crate) properties: Properties,
    pub(crate) columns: Vec<Column>,
    /// For each column, whether the delivery writes it.
    pub(crate) is_filled: Vec<bool>,
    pub(crate) picker: Picker,
    /// The column of each value that the picker finds.
    pub(crate) picked: Vec<usize>,
    pub(crate) of_record: Vec<(usize, RecordColumn)>,
    pub(crate) key: Vec<usize>,
    pub(crate) newer: Option<usize>,
    pub(crate) delete_where: Option<Filter>,
    pub(crate) may_delete: bool,
    /// Whether change events or tombstones keep the table equal to a source.
    pub(crate) is_mirror: bool,
    pub(crate) refuses_unmapped: bool,
    /// Changes if the hashes of keys or the versions are no longer comparable with earlier ones.
    pub(crate) key_signature: i64,
}

fn may_delete(settings: &Settings) -> bool {
    !settings.rows.key.is_empty() && (settings.has_deletes || !settings.rows.delete_where.is_empty())
}

/// The SQL commands that a delivery runs on its table.
pub(crate) fn commands(settings: &Settings) -> Vec<&'static str> {
    let has_key = !settings.rows.key.is_empty();
    let all = [("SELECT", has_key), ("INSERT", true), ("UPDATE", has_key), ("DELETE", may_delete(settings))];
    all.into_iter().filter_map(|(command, is_used)| is_used.then_some(command)).collect()
}

/// The columns that the settings name.
pub(crate) fn named(settings: &Settings) -> impl Iterator<Item = &String> {
    let rows = &settings.rows;
    let newer = Some(&rows.newer).filter(|newer| !newer.is_empty());
    rows.key.iter().chain(newer).chain(&rows.fill).chain(settings.matching.members.keys())
}

pub(crate) fn is_similar(one: &str, other: &str) -> bool {
    one.to_lowercase() == other.to_lowercase()
}

/// The column of exactly this name, or else one whose name differs in case.
pub(crate) fn find(columns: &[Column], name: &str) -> Option<usize> {
    let similar = || columns.iter().position(|column| is_similar(&column.name, name));
    columns.iter().position(|column| column.name == name).or_else(similar)
}

pub(crate) fn record_column(name: &str) -> Option<RecordColumn> {
    RecordColumn::ALL.into_iter().find(|column| column.name() == name)
}

impl Layout {
    /// Leaves out the named columns that the table lacks, which [`advice`](crate::advice) reports.
    pub(crate) fn new(
        table: String,
        oid: u32,
        properties: Properties,
        mut columns: Vec<Column>,
        settings: &Settings,
        delete_where: Option<Filter>,
    ) -> Layout {
        let rows = &settings.rows;
        columns.iter_mut().for_each(|column| column.kind.configure_times(settings));
        let wanted: BTreeSet<usize> = named(settings).filter_map(|name| find(&columns, name)).collect();
        let all = || 0..columns.len();
        let is_filled: Vec<bool> =
            all().map(|at| !columns[at].is_generated && (rows.fill.is_empty() || wanted.contains(&at))).collect();
        let is_picked =
            |at: &usize| record_column(&columns[*at].name).is_none() && (columns[*at].name != REST || is_filled[*at]);
        let picked: Vec<usize> = all().filter(is_picked).collect();
        let key: Vec<usize> = rows.key.iter().filter_map(|name| find(&columns, name)).collect();
        let signature = key.iter().map(|at| &columns[*at]).fold(rows.newer.to_lowercase(), |signature, column| {
            // Numbers are hashed as text.
            let hashed_as = if column.hashed_as == "numeric" { "text" } else { &column.hashed_as };
            format!("{signature}, {} {hashed_as}", column.name)
        });
        Layout {
            picker: Picker::of_flat_table(picked.iter().map(|at| columns[*at].name.as_str()), &settings.matching)
                .ignoring(&settings.ignored_fields)
                .ignoring_in_any_case(delete_where.as_ref().map(Filter::fields).unwrap_or_default()),
            of_record: all()
                .filter(|at| is_filled[*at])
                .filter_map(|at| Some((at, record_column(&columns[at].name)?)))
                .collect(),
            may_delete: may_delete(settings),
            is_mirror: settings.has_deletes && !rows.key.is_empty(),
            refuses_unmapped: settings.refuse_unmapped,
            key_signature: HashKey::of_partition_key(&signature).0 as i64,
            newer: find(&columns, &rows.newer),
            key,
            table,
            oid,
            properties,
            columns,
            is_filled,
            picked,
            delete_where,
        }
    }

    /// Whether `ON CONFLICT` uses this index.
    pub(crate) fn is_key_index(&self, index: u32) -> bool {
        let mut columns = self.columns.iter().enumerate();
        !self.key.is_empty()
            && columns.all(|(at, column)| column.unique_indexes.contains(&index) == self.key.contains(&at))
    }

    pub(crate) fn has_unique_key(&self) -> bool {
        self.key.is_empty() || self.properties.unique_indexes.iter().any(|index| self.is_key_index(*index))
    }

    /// How these rows affect each other; `None` if each needs a statement of its own.
    pub(crate) fn coupling(&self, rows: &[Row<'_>]) -> Option<Coupling> {
        let Layout { columns, key, properties, .. } = self;
        // The server gives such a column a new value in an insert, and no update changes it.
        let is_drawn = |at: usize| columns[at].is_identity && rows.iter().all(|row| row.get(at).is_none());
        let is_constant = |name: &String| find(columns, name).is_some_and(|at| key.contains(&at) || is_drawn(at));
        let may_conflict = |index: &u32| {
            let is_indexed = |at: &usize| columns[*at].unique_indexes.contains(index);
            !key.iter().all(is_indexed) && !(0..columns.len()).filter(is_indexed).any(is_drawn)
        };
        let updates_cascade = !key.is_empty() && !properties.referenced_columns.iter().all(is_constant);
        (!properties.observes_statements() && !updates_cascade).then(|| Coupling {
            has_conflicts: properties.unique_indexes.iter().any(may_conflict),
            is_referenced: !properties.referenced_columns.is_empty(),
        })
    }

    /// The column `_seq`, if the delivery fills it.
    pub(crate) fn sequence(&self) -> Option<usize> {
        self.of_record.iter().find(|(_, source)| *source == RecordColumn::Seq).map(|(at, _)| *at)
    }

    pub(crate) fn has_rest(&self) -> bool {
        self.columns.iter().any(|column| column.name == REST)
    }

    /// The columns that each record must fill, also one that deletes.
    pub(crate) fn identifying(&self) -> impl Iterator<Item = usize> {
        self.key.iter().copied().chain(self.newer)
    }
}
