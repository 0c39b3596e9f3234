//! `header('NAME')`, and the columns with the headers and the producer's time of records.
//!
//! Holds: a table has `_headers` or `_producer_time` only in a statement that names it, so `*` is otherwise without them.

use std::sync::Arc;

use datafusion::arrow::array::StringArray;
use datafusion::arrow::datatypes::DataType;
use datafusion::sql::sqlparser::ast::{Expr, Statement};
use thalweg_formats::{AttributeColumn, header_text};

use super::function::{Function, as_texts};
use super::syntax::{call, each_expression, folded};

/// The columns that a statement needs.
pub(super) fn named(statement: &mut Statement) -> Vec<AttributeColumn> {
    let mut found = Vec::new();
    each_expression(statement, |expression| found.extend(column_of(expression)));
    AttributeColumn::ALL.into_iter().filter(|column| found.contains(column)).collect()
}

fn column_of(expression: &Expr) -> Option<AttributeColumn> {
    let name = match expression {
        Expr::Identifier(name) => folded(name),
        Expr::CompoundIdentifier(path) => folded(path.last()?),
        _ => return (call(expression)?.0 == "header").then_some(AttributeColumn::Headers),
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
