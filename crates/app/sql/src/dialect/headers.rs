//! `header('NAME')`, and the columns with the headers and the producer's time of records.
//!
//! Holds: a table has `_headers`, `_producer_time` or `_tombstone` only in a statement that names it.

use std::sync::Arc;

use datafusion::arrow::array::StringArray;
use datafusion::arrow::datatypes::DataType;
use datafusion::sql::sqlparser::ast::{Expr, Statement};
use thalweg_formats::{AttributeColumn, header_text};

use super::function::{Function, as_texts};
use super::syntax::{call, each_expression, folded};

/// What a statement needs of the attributes of records.
#[derive(Debug, Default)]
pub(crate) struct AttributeUse {
    /// The columns that its tables have beside the usual ones.
    pub(crate) columns: Vec<AttributeColumn>,
    /// If so, a member `_headers` is no column: one record must not forge or hide the headers of all.
    pub(crate) calls_header: bool,
}

pub(super) fn attribute_use(statement: &mut Statement) -> AttributeUse {
    let (mut found, mut calls_header) = (Vec::new(), false);
    each_expression(statement, |expression| {
        found.extend(column_of(expression));
        calls_header |= is_header_call(expression);
    });
    let columns = AttributeColumn::ALL.into_iter().filter(|column| found.contains(column)).collect();
    AttributeUse { columns, calls_header }
}

fn is_header_call(expression: &Expr) -> bool {
    call(expression).is_some_and(|call| call.0 == "header")
}

fn column_of(expression: &Expr) -> Option<AttributeColumn> {
    let name = match expression {
        Expr::Identifier(name) => folded(name),
        Expr::CompoundIdentifier(path) => folded(path.last()?),
        _ => return is_header_call(expression).then_some(AttributeColumn::Headers),
    };
    AttributeColumn::ALL.into_iter().find(|column| column.name() == name)
}

/// `header(name, headers)`. A call without the second argument gets `_headers` before it is planned.
pub(super) fn function() -> Function {
    let header = Function::new("header", DataType::Utf8, |values| {
        let (names, headers) = (as_texts(&values[0])?, as_texts(&values[1])?);
        let found = names.iter().zip(&headers).map(|(name, headers)| header_text(headers?, name?));
        Ok(Arc::new(found.collect::<StringArray>()))
    });
    header.with_arguments(2)
}
