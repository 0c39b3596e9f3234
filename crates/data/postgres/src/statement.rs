//! The statements for rows. Pure.
//!
//! In all of them `t` is the table, and `excluded` has the rows of records, as in `ON CONFLICT`.
//!
//! Holds: only the server compares keys and versions, because it knows which spellings are equal.

use std::collections::BTreeSet;
use std::fmt::Write;

use bytes::BytesMut;
use thalweg_formats::REST;
use tokio_postgres::types::{Format, IsNull, ToSql, Type, to_sql_checked};

use crate::address::{listed, quoted};
use crate::layout::Layout;
use crate::order::Action;
use crate::rows::Row;
use crate::session::Parameter;

/// A variable that lasts until the end of the transaction.
const WRITES_SETTING: &str = "thalweg.writes";

/// How the row in the table relates to a record with the same key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum StoredRow {
    Missing,
    Older,
    /// By `--newer`.
    HigherVersion,
    /// By `_seq`.
    LaterRecord,
    Unordered,
}

impl StoredRow {
    pub(crate) fn of_number(number: i64) -> StoredRow {
        let ordered = [StoredRow::Missing, StoredRow::Older, StoredRow::HigherVersion, StoredRow::LaterRecord];
        ordered.into_iter().find(|stored| *stored as i64 == number).unwrap_or(StoredRow::Unordered)
    }
}

#[derive(Default)]
pub(crate) struct Statement<'r> {
    pub(crate) text: String,
    arrays: Vec<Vec<Option<&'r str>>>,
    values: Vec<Untyped<'r>>,
}

impl<'r> Statement<'r> {
    pub(crate) fn parameters(&self) -> Vec<Parameter<'_>> {
        let arrays = self.arrays.iter().map(|array| -> Parameter<'_> { (array, Type::TEXT_ARRAY) });
        arrays.chain(self.values.iter().map(|value| -> Parameter<'_> { (value, Type::UNKNOWN) })).collect()
    }

    /// Adds a parameter, and returns its number.
    fn bind(&mut self, value: Option<&'r str>) -> usize {
        self.values.push(Untyped(value));
        self.arrays.len() + self.values.len()
    }
}

pub(crate) struct Statements<'l>(pub(crate) &'l Layout);

impl Statements<'_> {
    /// Inserts or replaces rows of different keys, which have values for the same identity columns.
    pub(crate) fn upsert<'r>(&self, rows: &[Row<'r>]) -> Statement<'r> {
        let Layout { table, columns, key, newer, .. } = self.0;
        let given: Vec<usize> = (0..columns.len()).filter(|at| rows.iter().any(|row| row.get(*at).is_some())).collect();
        let mut statement = Statement::default();
        let mut text = format!("INSERT INTO {table} AS t ({}) VALUES ", self.names(&given));
        for row in rows {
            for (nth, at) in given.iter().enumerate() {
                text.push(if nth == 0 { '(' } else { ',' });
                match row.get(*at) {
                    Some(value) => {
                        write!(text, "${}", statement.bind(value)).expect("a string takes any text");
                        text.push_str(columns[*at].input_cast);
                    }
                    None => text.push_str("DEFAULT"),
                }
            }
            text.push_str("),");
        }
        text.pop();
        if !key.is_empty() {
            let set = listed(self.replaced(rows[0]).map(|at| format!("{0} = excluded.{0}", self.name(at))));
            let condition = newer.map(|at| self.compare(at, "<=", &format!("excluded.{}", self.name(at))));
            let action = match condition {
                _ if set.is_empty() => "NOTHING".to_owned(),
                Some(condition) => format!("UPDATE SET {set} WHERE {condition} IS NOT FALSE"),
                None => format!("UPDATE SET {set}"),
            };
            text += &format!(" ON CONFLICT ({}) DO {action}", self.names(key));
        }
        Statement { text, ..statement }
    }

    /// Replaces a row except for its unchanged columns. An upsert would check `NOT NULL` before it finds the row.
    pub(crate) fn update<'r>(&self, row: Row<'r>) -> Statement<'r> {
        let (mut statement, source) = self.over(&[row]);
        let unchanged = row.record.unchanged.as_deref();
        let set = listed(self.replaced(row).map(|at| {
            let column = &self.0.columns[at];
            let name = self.name(at);
            let kept_fields = unchanged.and_then(|unchanged| unchanged.rest.as_deref()).filter(|_| column.name == REST);
            match row.get(at) {
                value if kept_fields.is_some() => format!(
                    "{name} = coalesce((SELECT jsonb_object_agg(f.key, f.value) FROM jsonb_each(t.{name}::jsonb) f \
                     WHERE ${}::jsonb ? f.key), '{{}}') || ${}::jsonb",
                    statement.bind(kept_fields),
                    statement.bind(value.flatten().or(Some("{}"))),
                ),
                Some(value) => format!("{name} = ${}{}", statement.bind(value), column.input_cast),
                None if unchanged.is_some_and(|unchanged| unchanged.columns.contains(&at)) => {
                    format!("{name} = t.{name}")
                }
                None => format!("{name} = DEFAULT"),
            }
        }));
        let text = format!(
            "UPDATE {} t SET {set} FROM {source} WHERE {} AND {}",
            self.0.table,
            self.has_key(),
            self.may_replace()
        );
        Statement { text, ..statement }
    }

    pub(crate) fn delete<'r>(&self, rows: &[Row<'r>]) -> Statement<'r> {
        let (statement, source) = self.over(rows);
        let text = format!(
            "DELETE FROM {} t USING {source} WHERE {} AND {}",
            self.0.table,
            self.has_key(),
            self.may_replace()
        );
        Statement { text, ..statement }
    }

    /// Precedes a write, so that [`is_settled`](Self::is_settled) notices what a trigger or a rule writes instead.
    pub(crate) fn remember_writes(&self) -> Statement<'static> {
        Statement {
            text: format!("SELECT set_config('{WRITES_SETTING}', {}, true)", self.writes()),
            ..Statement::default()
        }
    }

    /// Follows a write, and selects a row if it is harmless that the write affected no row.
    pub(crate) fn is_settled<'r>(&self, row: Row<'r>) -> Statement<'r> {
        let Layout { table, columns, key, properties, .. } = self.0;
        let is_redirected = match properties.may_intercept() {
            true => format!("current_setting('{WRITES_SETTING}') <> {}", self.writes()),
            false => "false".to_owned(),
        };
        if key.is_empty() {
            return Statement { text: format!("SELECT WHERE {is_redirected}"), ..Statement::default() };
        }
        let (mut statement, source) = self.over(&[row]);
        let mut has_values = (row.action != Action::Delete).to_string();
        for at in self.replaced(row).filter(|_| row.action != Action::Delete) {
            let column = &columns[at];
            // Not every type has an equality operator.
            if let Some(value) = row.get(at).or((row.action == Action::Upsert && !column.has_default).then_some(None)) {
                let given = format!("${}{}::{}", statement.bind(value), column.input_cast, column.declared);
                has_values +=
                    &format!(" AND t.{}::text COLLATE \"C\" IS NOT DISTINCT FROM {given}::text", self.name(at));
            }
        }
        let may_be_missing = row.action == Action::Delete && !properties.may_hide_rows;
        let text = format!(
            "SELECT FROM {table} t, {source} WHERE {} \
             HAVING coalesce(bool_and(NOT ({}) OR {has_values}), {may_be_missing}) OR {is_redirected}",
            self.has_key(),
            self.may_replace(),
        );
        Statement { text, ..statement }
    }

    /// Selects a row if one of these keys is in a table that inherits from the table.
    pub(crate) fn in_child_table<'r>(&self, rows: &[Row<'r>]) -> Statement<'r> {
        let Layout { table, oid, .. } = self.0;
        let (statement, source) = self.over(rows);
        let text = format!("SELECT FROM {table} t, {source} WHERE {} AND t.tableoid <> {oid} LIMIT 1", self.has_key());
        Statement { text, ..statement }
    }

    /// Selects two arrays: the rank of each row's key and of its version, from 0. A missing version is the highest.
    pub(crate) fn ranks<'r>(&self, rows: &[Row<'r>]) -> Statement<'r> {
        let rank = |order: String| format!("dense_rank() OVER (ORDER BY {order}) - 1");
        let key = rank(listed(self.0.key.iter().map(|at| self.given(*at))));
        self.arrays(rows, &[key, self.0.newer.map_or("0".to_owned(), |at| rank(self.given(at)))])
    }

    /// Selects an array with the hash of each row's key. These hashes are stable, because hash partitioning relies on them.
    pub(crate) fn hashes<'r>(&self, rows: &[Row<'r>]) -> Statement<'r> {
        let hashes = listed(self.0.key.iter().map(|at| {
            let hashed_as = &self.0.columns[*at].hashed_as;
            let value = match hashed_as.as_str() {
                // The hash of a `numeric` ignores its sign. As text, it also survives a change of the column to `text`.
                "numeric" => format!("trim_scale({}::numeric)::text", self.given(*at)),
                _ => format!("({})::{hashed_as}", self.given(*at)),
            };
            format!("hash_array_extended(ARRAY[{value}], 0)")
        }));
        self.arrays(rows, &[format!("hashtextextended(ARRAY[{hashes}]::text, 0)")])
    }

    /// Selects an array with a [`StoredRow`] for each row.
    pub(crate) fn stored_rows<'r>(&self, rows: &[Row<'r>]) -> Statement<'r> {
        let case = |column: Option<usize>, operator: &str, result: StoredRow| {
            let condition = column.map_or("false".to_owned(), |at| self.compare(at, operator, &self.given(at)));
            format!("WHEN {condition} THEN {}", result as i64)
        };
        let cases = [
            case(self.0.newer, "<", StoredRow::Older),
            case(self.0.newer, ">", StoredRow::HigherVersion),
            case(self.0.sequence(), "<", StoredRow::Older),
            case(self.0.sequence(), ">", StoredRow::LaterRecord),
        ];
        let stored = format!(
            "coalesce((SELECT max(CASE {} ELSE {} END) FROM {} t WHERE {}), {})",
            cases.join(" "),
            StoredRow::Unordered as i64,
            self.0.table,
            self.has_key(),
            StoredRow::Missing as i64,
        );
        self.arrays(rows, &[stored])
    }

    /// Selects one array for each expression, with its value for each row.
    fn arrays<'r>(&self, rows: &[Row<'r>], expressions: &[String]) -> Statement<'r> {
        let (statement, source) = self.over(rows);
        let values = listed(expressions.iter().enumerate().map(|(nth, value)| format!("{value} AS v{nth}")));
        let arrays = listed((0..expressions.len()).map(|nth| format!("array_agg(v{nth}::bigint ORDER BY n)")));
        Statement { text: format!("SELECT {arrays} FROM (SELECT n, {values} FROM {source}) v"), ..statement }
    }

    /// The parameters and the `FROM` item for the keys and versions of rows as strings, with their number `n`.
    fn over<'r>(&self, rows: &[Row<'r>]) -> (Statement<'r>, String) {
        let columns: BTreeSet<usize> = self.0.identifying().chain(self.0.sequence()).collect();
        let parameters = listed((1..=columns.len()).map(|number| format!("${number}")));
        let names = listed(columns.iter().map(|at| format!("c{at}")));
        let arrays = columns.iter().map(|at| rows.iter().map(|row| row.get(*at).flatten()).collect()).collect();
        (
            Statement { arrays, ..Statement::default() },
            format!("unnest({parameters}) WITH ORDINALITY excluded ({names}, n)"),
        )
    }

    /// One of those strings with the type of its column.
    fn given(&self, at: usize) -> String {
        let column = &self.0.columns[at];
        format!("excluded.c{at}{}::{}", column.input_cast, column.compared_as)
    }

    fn has_key(&self) -> String {
        self.0.key.iter().map(|at| self.compare(*at, "=", &self.given(*at))).collect::<Vec<_>>().join(" AND ")
    }

    fn may_replace(&self) -> String {
        self.0.newer.map_or("true".to_owned(), |at| format!("{} IS NOT FALSE", self.compare(at, "<=", &self.given(at))))
    }

    /// The operator is qualified, because a type such as `citext` would compare as `text` outside the `search_path`.
    fn compare(&self, at: usize, operator: &str, value: &str) -> String {
        format!("(t.{} OPERATOR({}.{operator}) {value})", self.name(at), self.0.columns[at].operator_schema)
    }

    /// A string that changes whenever this transaction writes a row of the table or of its descendants.
    fn writes(&self) -> String {
        format!(
            "(SELECT sum(pg_stat_get_xact_tuples_inserted(r) + pg_stat_get_xact_tuples_updated(r) \
             + pg_stat_get_xact_tuples_deleted(r))::text FROM unnest('{{{}}}'::oid[]) r)",
            listed(self.0.properties.family.iter().map(ToString::to_string))
        )
    }

    /// The columns that a record overwrites in an existing row.
    fn replaced(&self, row: Row<'_>) -> impl Iterator<Item = usize> {
        let Layout { columns, is_filled, key, .. } = self.0;
        (0..columns.len()).filter(move |at| {
            is_filled[*at] && !key.contains(at) && (!columns[*at].is_identity || row.get(*at).is_some())
        })
    }

    fn name(&self, at: usize) -> String {
        quoted(&self.0.columns[at].name)
    }

    fn names(&self, columns: &[usize]) -> String {
        listed(columns.iter().map(|at| self.name(*at)))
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
