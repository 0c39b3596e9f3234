//! Which part of a record fills which column, from the settings and the table. Pure.

use std::collections::BTreeSet;

use thalweg_formats::{Picker, REST, RecordColumn};
use thalweg_sink::Settings;
use thalweg_sql_filter::Filter;

use crate::table::Column;

/// Columns are given by their index in `columns`.
pub(crate) struct Layout {
    /// The table in SQL.
    pub(crate) table: String,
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
        mut columns: Vec<Column>,
        settings: &Settings,
        delete_where: Option<Filter>,
    ) -> Layout {
        let rows = &settings.rows;
        if rows.cut_times {
            columns.iter_mut().for_each(|column| column.kind.cut_times());
        }
        let wanted: BTreeSet<usize> = named(settings).filter_map(|name| find(&columns, name)).collect();
        let all = || 0..columns.len();
        let is_filled: Vec<bool> =
            all().map(|at| !columns[at].is_generated && (rows.fill.is_empty() || wanted.contains(&at))).collect();
        let picked: Vec<usize> = all().filter(|at| record_column(&columns[*at].name).is_none()).collect();
        Layout {
            picker: Picker::of_flat_table(picked.iter().map(|at| columns[*at].name.as_str()), &settings.matching),
            of_record: all()
                .filter(|at| is_filled[*at])
                .filter_map(|at| Some((at, record_column(&columns[at].name)?)))
                .collect(),
            key: rows.key.iter().filter_map(|name| find(&columns, name)).collect(),
            newer: find(&columns, &rows.newer),
            table,
            columns,
            is_filled,
            picked,
            delete_where,
        }
    }

    pub(crate) fn has_unique_key(&self) -> bool {
        let is_of_key = |index: &u32| {
            self.columns
                .iter()
                .enumerate()
                .all(|(at, column)| column.unique_indexes.contains(index) == self.key.contains(&at))
        };
        self.key.first().is_none_or(|first| self.columns[*first].unique_indexes.iter().any(is_of_key))
    }

    pub(crate) fn has_rest(&self) -> bool {
        self.columns.iter().any(|column| column.name == REST)
    }

    /// The columns that each record must fill, also one that deletes.
    pub(crate) fn identifying(&self) -> impl Iterator<Item = usize> {
        self.key.iter().copied().chain(self.newer)
    }
}
