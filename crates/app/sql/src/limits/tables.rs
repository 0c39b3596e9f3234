//! Counts the tables of a statement as its plan will have them. Pure.
//!
//! The plan has a copy of a `WITH` query for each use, so thirty queries that each use the previous one twice would make
//! a billion.

use std::collections::BTreeMap;
use std::ops::ControlFlow;

use datafusion::sql::parser::Statement as Parsed;
use datafusion::sql::sqlparser::ast::{ObjectName, Query, Select, Visit, Visitor};

use crate::SqlError;

const TABLES_MAX: usize = 1_000;
/// The time to plan a join grows with the cube of its tables.
const JOINED_MAX: usize = 64;

/// Refuses a statement with too many tables.
pub(crate) fn check(statement: &Parsed) -> Result<(), SqlError> {
    match statement {
        Parsed::Explain(explain) => check(&explain.statement),
        Parsed::Statement(statement) => statement.visit(&mut Counter::default()).break_value().map_or(Ok(()), Err),
        _ => Ok(()),
    }
}

#[derive(Default)]
struct Counter {
    /// The queries around the current place, outermost first.
    open: Vec<OpenQuery>,
}

#[derive(Default)]
struct OpenQuery {
    tables: usize,
    /// The names of its `WITH` queries that are still to come, last first. They are visited before its other subqueries.
    unvisited: Vec<String>,
    /// The tables of the others.
    named: BTreeMap<String, usize>,
}

impl Counter {
    fn add(&mut self, tables: usize) -> ControlFlow<SqlError> {
        let Some(query) = self.open.last_mut() else { return ControlFlow::Continue(()) };
        query.tables += tables;
        if query.tables <= TABLES_MAX {
            return ControlFlow::Continue(());
        }
        ControlFlow::Break(SqlError::Limit(format!(
            "the statement has too many tables: the limit is {TABLES_MAX}, and each reference to a WITH query \
             counts all the tables in that query; split the statement"
        )))
    }
}

impl Visitor for Counter {
    type Break = SqlError;

    fn pre_visit_query(&mut self, query: &Query) -> ControlFlow<SqlError> {
        let named = query.with.iter().flat_map(|with| &with.cte_tables);
        let unvisited = named.rev().map(|named| named.alias.name.value.to_lowercase()).collect();
        self.open.push(OpenQuery { unvisited, ..OpenQuery::default() });
        ControlFlow::Continue(())
    }

    fn post_visit_query(&mut self, _: &Query) -> ControlFlow<SqlError> {
        let tables = self.open.pop().map_or(1, |ended| ended.tables.max(1));
        if let Some(outer) = self.open.last_mut()
            && let Some(name) = outer.unvisited.pop()
        {
            // The query counts itself, so that a long line of queries with one use each has a bound too.
            outer.named.insert(name, tables + 1);
            return ControlFlow::Continue(());
        }
        self.add(tables)
    }

    fn pre_visit_select(&mut self, select: &Select) -> ControlFlow<SqlError> {
        match select.from.iter().map(|first| 1 + first.joins.len()).sum::<usize>() {
            0 => self.add(1),
            1..=JOINED_MAX => ControlFlow::Continue(()),
            _ => ControlFlow::Break(SqlError::Limit(format!(
                "the statement joins too many tables: the limit is {JOINED_MAX} in one FROM; split the statement"
            ))),
        }
    }

    fn pre_visit_relation(&mut self, relation: &ObjectName) -> ControlFlow<SqlError> {
        let name = relation.0.first().and_then(|part| part.as_ident()).map(|name| name.value.to_lowercase());
        let tables = name.and_then(|name| self.open.iter().rev().find_map(|query| query.named.get(&name).copied()));
        self.add(tables.unwrap_or(1))
    }
}
