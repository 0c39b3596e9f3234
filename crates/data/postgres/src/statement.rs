//! The statements for rows. Pure.
//!
//! In all of them `t` is the table, and `excluded` has the rows of records, as in `ON CONFLICT`.
//!
//! Holds: only the server compares keys and versions, because it knows which spellings are equal.

use std::fmt::Write;

use bytes::BytesMut;
use thalweg_formats::RecordColumn;
use tokio_postgres::types::{Format, IsNull, ToSql, Type, to_sql_checked};

use crate::address::{listed, quoted};
use crate::layout::Layout;
use crate::rows::Row;
use crate::session::Parameter;

/// Where records come from.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Origin {
    /// They follow all that the table has.
    Stream,
    /// The table may have later records of their keys.
    ErrorOutput,
}

pub(crate) struct Statements<'l> {
    pub(crate) layout: &'l Layout,
    pub(crate) origin: Origin,
    /// The columns that tell which of two rows of a key is newer.
    version: Vec<usize>,
}

pub(crate) struct Statement<'r> {
    pub(crate) text: String,
    values: Vec<Untyped<'r>>,
    arrays: Vec<Vec<Option<&'r str>>>,
}

impl Statement<'_> {
    pub(crate) fn parameters(&self) -> Vec<Parameter<'_>> {
        let values = self.values.iter().map(|value| -> Parameter<'_> { (value, Type::UNKNOWN) });
        values.chain(self.arrays.iter().map(|array| -> Parameter<'_> { (array, Type::TEXT_ARRAY) })).collect()
    }
}

impl<'l> Statements<'l> {
    pub(crate) fn new(layout: &'l Layout, origin: Origin) -> Self {
        let sequence = layout.of_record.iter().find(|(_, source)| *source == RecordColumn::Seq);
        let sequence = sequence.filter(|_| origin == Origin::ErrorOutput).map(|(at, _)| *at);
        Statements { layout, origin, version: layout.newer.into_iter().chain(sequence).collect() }
    }

    /// Inserts or replaces rows of different keys, which give the same identity columns.
    pub(crate) fn insert<'r>(&self, rows: &[Row<'r>]) -> Statement<'r> {
        let Layout { table, columns, is_filled, key, .. } = self.layout;
        let filled = || (0..columns.len()).filter(|at| is_filled[*at]);
        let given: Vec<usize> = filled().filter(|at| rows.iter().any(|row| row.get(*at).is_some())).collect();
        let mut text = format!("INSERT INTO {table} AS t ({}) VALUES ", self.names("", &given));
        let mut values = Vec::new();
        for row in rows {
            for (nth, at) in given.iter().enumerate() {
                text.push(if nth == 0 { '(' } else { ',' });
                match row.get(*at) {
                    Some(value) => {
                        values.push(Untyped(value));
                        write!(text, "${}", values.len()).expect("a string takes any text");
                    }
                    None => text.push_str("DEFAULT"),
                }
            }
            text.push_str("),");
        }
        text.pop();
        if !key.is_empty() {
            let replaced = filled().filter(|at| !key.contains(at) && (!columns[*at].is_identity || given.contains(at)));
            let set = listed(replaced.map(|at| format!("{0} = excluded.{0}", quoted(&columns[at].name))));
            let action = if set.is_empty() {
                "NOTHING".to_owned()
            } else {
                format!("UPDATE SET {set} WHERE {}", self.may_replace(&self.names("excluded.", &self.version)))
            };
            text += &format!(" ON CONFLICT ({}) DO {action}", self.names("", key));
        }
        Statement { text, values, arrays: Vec::new() }
    }

    pub(crate) fn delete<'r>(&self, rows: &[Row<'r>]) -> Statement<'r> {
        let may_replace = self.may_replace(&listed(self.cast(&self.version)));
        self.over(rows, |source| {
            format!("DELETE FROM {} t USING {source} WHERE {} AND {may_replace}", self.layout.table, self.has_key())
        })
    }

    /// Selects an array with the index of the newest row of each key, in rising order.
    pub(crate) fn newest<'r>(&self, rows: &[Row<'r>]) -> Statement<'r> {
        let key = listed(self.cast(&self.layout.key));
        let version: String = self.cast(&self.version).map(|value| value + " DESC, ").collect();
        self.over(rows, |source| {
            format!(
                "SELECT array_agg(n - 1 ORDER BY n) FROM (SELECT DISTINCT ON ({key}) n \
         FROM {source} ORDER BY {key}, {version}n DESC) newest"
            )
        })
    }

    /// Selects a row if the table has one of these keys, and does not tell whether its row is older or newer.
    pub(crate) fn undecided<'r>(&self, rows: &[Row<'r>]) -> Statement<'r> {
        let stored = self.names("t.", &self.version);
        let given = listed(self.cast(&self.version));
        let is_decided = if given.is_empty() {
            "false".to_owned()
        } else {
            format!("({stored}) < ({given}) OR ({stored}) > ({given})")
        };
        self.over(rows, |source| {
            format!(
                "SELECT 1 FROM {} t, {source} WHERE {} AND ({is_decided}) IS NOT TRUE LIMIT 1",
                self.layout.table,
                self.has_key()
            )
        })
    }

    fn may_replace(&self, given: &str) -> String {
        let stored = self.names("t.", &self.version);
        match self.origin {
            origin if self.version.is_empty() => (origin == Origin::Stream).to_string(),
            Origin::Stream => format!("({stored} <= {given}) IS NOT FALSE"),
            Origin::ErrorOutput => format!("({stored}) < ({given})"),
        }
    }

    fn has_key(&self) -> String {
        format!("({}) = ({})", self.names("t.", &self.layout.key), listed(self.cast(&self.layout.key)))
    }

    /// A statement that reads the keys and versions of rows as texts, with their number `n`.
    fn over<'r>(&self, rows: &[Row<'r>], text: impl FnOnce(String) -> String) -> Statement<'r> {
        let mut columns = [&self.layout.key[..], &self.version[..]].concat();
        columns.sort_unstable();
        columns.dedup();
        let parameters = listed((1..=columns.len()).map(|number| format!("${number}")));
        let names = listed(columns.iter().map(|at| format!("c{at}")));
        Statement {
            text: text(format!("unnest({parameters}) WITH ORDINALITY excluded ({names}, n)")),
            values: Vec::new(),
            arrays: columns.iter().map(|at| rows.iter().map(|row| row.get(*at).flatten()).collect()).collect(),
        }
    }

    /// Those texts with the types of their columns.
    fn cast(&self, columns: &[usize]) -> impl Iterator<Item = String> {
        columns.iter().map(|at| format!("excluded.c{at}::{}", self.layout.columns[*at].compared_as))
    }

    fn names(&self, prefix: &str, columns: &[usize]) -> String {
        listed(columns.iter().map(|at| format!("{prefix}{}", quoted(&self.layout.columns[*at].name))))
    }
}

/// A text that the server reads as the type of its column.
#[derive(Debug)]
struct Untyped<'r>(Option<&'r str>);

impl ToSql for Untyped<'_> {
    fn to_sql(&self, _: &Type, out: &mut BytesMut) -> Result<IsNull, Box<dyn std::error::Error + Sync + Send>> {
        self.0.to_sql(&Type::TEXT, out)
    }

    fn accepts(_: &Type) -> bool {
        true
    }

    fn encode_format(&self, _: &Type) -> Format {
        Format::Text
    }

    to_sql_checked!();
}
