//! Answers the queries about what Thalweg does not have, such as indexes, without planning them. Pure.
//!
//! Tools ask for these with functions and subqueries that DataFusion lacks. But an inner join with an empty table has no rows,
//! whatever else it says.

use std::ops::ControlFlow;

use datafusion::sql::sqlparser::ast::{
    BinaryOperator, Expr, GroupByExpr, Ident, JoinOperator, Query, Select, SelectItem, SetExpr, SetOperator, Statement,
    TableFactor, VisitMut, VisitorMut, visit_expressions,
};

use super::uncast;
use crate::dialect::literals::null;
use crate::dialect::syntax::{call, each_expression, folded, path, query, template};

const EMPTY_TABLES: &str = "pg_attrdef pg_collation pg_constraint pg_description pg_enum pg_extension pg_index pg_inherits \
                            pg_policy pg_publication pg_sequence pg_statistic_ext pg_trigger";
/// Any other function may be an aggregate, which makes a row from none.
const PLAIN_FUNCTIONS: &str = "array array_to_string coalesce current_database format_type generate_subscripts \
                               json_build_object nullif quote_ident unnest _pg_expandarray";

pub(super) fn is_empty_table(name: &str) -> bool {
    EMPTY_TABLES.split(' ').any(|empty| empty == name)
}

pub(super) fn prune(statement: &mut Statement) {
    let _ = statement.visit(&mut Pruner);
}

struct Pruner;

impl VisitorMut for Pruner {
    type Break = ();

    fn pre_visit_query(&mut self, whole: &mut Query) -> ControlFlow<()> {
        if is_empty(&whole.body)
            && let Some(columns) = null_columns(&whole.body)
        {
            *whole = *query("SELECT 1 WHERE false", &[]);
            if let SetExpr::Select(select) = &mut *whole.body {
                select.projection = columns;
            }
        }
        ControlFlow::Continue(())
    }

    fn pre_visit_expr(&mut self, expression: &mut Expr) -> ControlFlow<()> {
        match expression {
            Expr::Subquery(inner) if is_empty(&inner.body) => *expression = null(),
            Expr::Subquery(inner) => aggregate_lookup(inner),
            Expr::InSubquery { subquery, negated, .. } | Expr::Exists { subquery, negated }
                if is_empty(&subquery.body) =>
            {
                *expression = template(&negated.to_string(), []);
            }
            Expr::InSubquery { expr, subquery, negated: false } if lists_search_path(subquery) => {
                *expression = template("($1 = 'public')", [Expr::clone(expr)]);
            }
            _ => {}
        }
        ControlFlow::Continue(())
    }
}

fn is_empty(body: &SetExpr) -> bool {
    match body {
        SetExpr::Select(select) => joins_empty_table(select) && !may_aggregate_all(select),
        SetExpr::Query(inner) => is_empty(&inner.body),
        SetExpr::SetOperation { left, op, right, .. } => {
            is_empty(left) && (*op != SetOperator::Union || is_empty(right))
        }
        _ => false,
    }
}

fn catalog_table(table: &TableFactor) -> Option<String> {
    let TableFactor::Table { name, .. } = table else { return None };
    path(name).strip_prefix("pg_catalog.").map(str::to_owned)
}

fn joins_empty_table(select: &Select) -> bool {
    use JoinOperator::{CrossJoin, Inner, Join, Left, LeftOuter};
    let has_no_rows = |table: &TableFactor| match table {
        TableFactor::Derived { subquery, .. } => is_empty(&subquery.body),
        other => catalog_table(other).is_some_and(|name| is_empty_table(&name)),
    };
    select.from.iter().any(|first| {
        first.joins.iter().fold(has_no_rows(&first.relation), |is_empty, join| match join.join_operator {
            Join(_) | Inner(_) | CrossJoin(_) => is_empty || has_no_rows(&join.relation),
            Left(_) | LeftOuter(_) => is_empty,
            _ => false,
        })
    })
}

fn may_aggregate_all(select: &Select) -> bool {
    let is_grouped = matches!(&select.group_by, GroupByExpr::Expressions(keys, _) if !keys.is_empty());
    let is_plain = |name: &str| name.starts_with("pg_") || PLAIN_FUNCTIONS.split(' ').any(|plain| plain == name);
    // The aggregates of a subquery are its own.
    let mut columns = select.projection.clone();
    each_expression(&mut columns, |expression| {
        if matches!(expression, Expr::Subquery(_)) {
            *expression = null();
        }
    });
    let found = visit_expressions(&columns, |expression| match call(expression) {
        Some((name, _)) if !is_plain(&name) => ControlFlow::Break(()),
        _ => ControlFlow::Continue(()),
    });
    !is_grouped && (found.is_break() || select.having.is_some())
}

/// A null under the name of each column; `None` for a wildcard.
fn null_columns(body: &SetExpr) -> Option<Vec<SelectItem>> {
    let column = |item: &SelectItem| {
        let alias = match item {
            SelectItem::ExprWithAlias { alias, .. } => alias.clone(),
            SelectItem::UnnamedExpr(expression) => match uncast(expression) {
                Expr::Identifier(name) => name.clone(),
                Expr::CompoundIdentifier(parts) => parts.last()?.clone(),
                _ => Ident::with_quote('"', "?column?"),
            },
            _ => return None,
        };
        Some(SelectItem::ExprWithAlias { expr: null(), alias })
    };
    match body {
        SetExpr::Select(select) => select.projection.iter().map(column).collect(),
        SetExpr::Query(inner) => null_columns(&inner.body),
        SetExpr::SetOperation { left, .. } => null_columns(left),
        _ => None,
    }
}

/// DataFusion takes a correlated subquery only with an aggregate. A lookup by `oid` has one row at most, so `max` is that row.
fn aggregate_lookup(lookup: &mut Query) {
    let SetExpr::Select(select) = &mut *lookup.body else { return };
    let is_oid = |side: &Expr| match side {
        Expr::Identifier(name) => folded(name) == "oid",
        Expr::CompoundIdentifier(parts) => parts.last().is_some_and(|name| folded(name) == "oid"),
        _ => false,
    };
    let is_lookup = matches!(&select.from[..], [only] if only.joins.is_empty() && catalog_table(&only.relation).is_some())
        && matches!(&select.selection, Some(Expr::BinaryOp { left, op: BinaryOperator::Eq, .. }) if is_oid(left))
        && !may_aggregate_all(select);
    if is_lookup
        && let [SelectItem::UnnamedExpr(value) | SelectItem::ExprWithAlias { expr: value, .. }] =
            &mut select.projection[..]
    {
        *value = template("max($1)", [value.clone()]);
    }
}

/// Whether a query takes the search path apart, as Grafana does. The path has no other schema with tables than `public`.
fn lists_search_path(list: &Query) -> bool {
    let SetExpr::Select(select) = &*list.body else { return false };
    select.from.iter().any(|table| {
        matches!(table.relation, TableFactor::Table { args: Some(_), .. })
            && table.to_string().starts_with("string_to_array(current_setting('search_path')")
    })
}
