//! Writes Postgres' syntax in ways that DataFusion plans, and refuses what it would accept and get wrong. Pure.

use std::mem::replace;
use std::ops::ControlFlow;

use datafusion::sql::sqlparser::ast::{
    AccessExpr, BinaryOperator, CastKind, CharacterLength, DataType, Expr, FunctionArg, FunctionArgExpr,
    FunctionArguments, Ident, LimitClause, ObjectName, Query, SetExpr, SetOperator, SetQuantifier, Statement,
    Subscript, TableAlias, TableFactor, Value, VisitMut, VisitorMut, visit_expressions_mut,
};
use datafusion::sql::sqlparser::dialect::{GenericDialect, PostgreSqlDialect};
use datafusion::sql::sqlparser::parser::Parser;

use super::literals::{self, keep_digits, null, text_of};
use super::{Zone, joins, precedence, tuples};
use crate::SqlError;

const OWN_SQL: &str = "the SQL of this crate is valid";

pub(super) fn rewrite(statement: &mut Statement, zone: &Zone) -> Result<(), SqlError> {
    each_expression(statement, precedence::regroup);
    statement.visit(&mut Rewriter { zone }).break_value().map_or(Ok(()), Err)
}

/// Changes each expression of a tree, the inner ones first.
pub(crate) fn each_expression(tree: &mut impl VisitMut, mut change: impl FnMut(&mut Expr)) {
    let _: ControlFlow<()> = visit_expressions_mut(tree, |expression| {
        change(expression);
        ControlFlow::Continue(())
    });
}

/// 0 for `$1`.
pub(crate) fn placeholder(expression: &Expr) -> Option<usize> {
    let Expr::Value(constant) = expression else { return None };
    let Value::Placeholder(name) = &constant.value else { return None };
    usize::from(name.strip_prefix('$')?.parse::<u16>().ok()?).checked_sub(1)
}

/// Puts values in the place of `$1`, `$2` and so on.
pub(crate) fn fill(tree: &mut impl VisitMut, values: &[Expr]) {
    each_expression(tree, |expression| {
        if let Some(value) = placeholder(expression).and_then(|nth| values.get(nth)) {
            *expression = value.clone();
        }
    });
}

/// An expression from SQL of this crate. What a user wrote comes in only through `values`.
pub(crate) fn template(sql: &str, values: impl AsRef<[Expr]>) -> Expr {
    let mut expression =
        Parser::new(&PostgreSqlDialect {}).try_with_sql(sql).and_then(|mut it| it.parse_expr()).expect(OWN_SQL);
    fill(&mut expression, values.as_ref());
    expression
}

/// As [`template`], for a query. It may have `* EXCEPT` and `* REPLACE`.
pub(crate) fn query(sql: &str, values: &[Expr]) -> Box<Query> {
    let mut query =
        Parser::new(&GenericDialect {}).try_with_sql(sql).and_then(|mut it| it.parse_query()).expect(OWN_SQL);
    fill(&mut query, values);
    query
}

/// A query in the place of the table `name`.
pub(crate) fn derived(subquery: Box<Query>, alias: Option<TableAlias>, name: &str) -> TableFactor {
    let alias = alias.unwrap_or(TableAlias { explicit: true, name: Ident::new(name), columns: Vec::new(), at: None });
    TableFactor::Derived { lateral: false, subquery, alias: Some(alias), sample: None }
}

/// A name as SQL means it: in lower case, unless it has quotes.
pub(crate) fn folded(name: &Ident) -> String {
    if name.quote_style.is_some() { name.value.clone() } else { name.value.to_lowercase() }
}

/// The folded parts of a name, with dots between them.
pub(crate) fn path(name: &ObjectName) -> String {
    name.0.iter().filter_map(|part| part.as_ident()).map(folded).collect::<Vec<_>>().join(".")
}

/// The name and the arguments of a call.
pub(crate) fn call(expression: &Expr) -> Option<(String, Vec<&Expr>)> {
    let Expr::Function(function) = expression else { return None };
    let arguments = match &function.args {
        FunctionArguments::List(list) => unnamed(&list.args),
        _ => Vec::new(),
    };
    Some((path(&function.name), arguments))
}

fn unnamed(arguments: &[FunctionArg]) -> Vec<&Expr> {
    let values = arguments.iter().filter_map(|argument| match argument {
        FunctionArg::Unnamed(FunctionArgExpr::Expr(value)) => Some(value),
        _ => None,
    });
    values.collect()
}

/// One or more conditions with `AND` or `OR` between them, as a shallow tree.
pub(super) fn joined(mut conditions: Vec<Expr>, operator: &str) -> Expr {
    if conditions.len() <= 1 {
        return conditions.pop().unwrap_or_else(null);
    }
    let later = conditions.split_off(conditions.len() / 2);
    template(&format!("($1 {operator} $2)"), [joined(conditions, operator), joined(later, operator)])
}

pub(super) fn take(expression: &mut Expr) -> Expr {
    replace(expression, null())
}

struct Rewriter<'a> {
    zone: &'a Zone,
}

fn refuse(why: &str) -> ControlFlow<SqlError> {
    ControlFlow::Break(SqlError::invalid(why))
}

impl VisitorMut for Rewriter<'_> {
    type Break = SqlError;

    fn pre_visit_expr(&mut self, expression: &mut Expr) -> ControlFlow<SqlError> {
        if let Some(expanded) = tuples::expanded(expression) {
            *expression = expanded;
        }
        ControlFlow::Continue(())
    }

    fn post_visit_expr(&mut self, expression: &mut Expr) -> ControlFlow<SqlError> {
        constants(expression);
        mark_subscripts(expression);
        if let Some(other) = respelled(expression) {
            *expression = other;
        }
        lists(expression).map_or_else(ControlFlow::Break, ControlFlow::Continue)
    }

    fn post_visit_query(&mut self, query: &mut Query) -> ControlFlow<SqlError> {
        if counts_duplicates(&query.body) {
            return refuse("EXCEPT ALL and INTERSECT ALL are not supported: remove ALL, or join the row counts");
        }
        if let Some(fetch) = query.fetch.take_if(|fetch| !fetch.with_ties && !fetch.percent) {
            let none = LimitClause::LimitOffset { limit: None, offset: None, limit_by: Vec::new() };
            let LimitClause::LimitOffset { limit: limit @ None, .. } = query.limit_clause.get_or_insert(none) else {
                return refuse("a query cannot have both LIMIT and FETCH: remove one");
            };
            *limit = Some(fetch.quantity.unwrap_or_else(|| template("1", [])));
        }
        joins::rewrite(&mut query.body, query.order_by.as_mut()).map_or_else(ControlFlow::Break, ControlFlow::Continue)
    }

    fn post_visit_table_factor(&mut self, table: &mut TableFactor) -> ControlFlow<SqlError> {
        match table {
            TableFactor::Table { sample: Some(_), .. } | TableFactor::Derived { sample: Some(_), .. } => {
                return refuse("TABLESAMPLE is not supported: use WHERE random() < 0.01");
            }
            TableFactor::Table { with_ordinality: true, .. } => {
                return refuse("WITH ORDINALITY is not supported: use row_number() OVER ()");
            }
            // DataFusion computes the arguments of a table function at once, in UTC.
            TableFactor::Table { name, alias, args: Some(arguments), .. } if !self.zone.is_utc() => {
                let name = path(name);
                if let ("generate_series" | "range", [first, last, step]) = (&*name, &unnamed(&arguments.args)[..])
                    && (text_of(step).is_some() || step.to_string().contains("INTERVAL"))
                {
                    let series =
                        format!("SELECT unnest({name}($1::timestamptz, $2::timestamptz, $3::interval)) AS value");
                    *table = derived(query(&series, &[*first, *last, *step].map(Expr::clone)), alias.take(), &name);
                }
            }
            _ => {}
        }
        ControlFlow::Continue(())
    }
}

fn counts_duplicates(body: &SetExpr) -> bool {
    let SetExpr::SetOperation { left, op, set_quantifier, right } = body else { return false };
    (*op != SetOperator::Union && *set_quantifier == SetQuantifier::All)
        || counts_duplicates(left)
        || counts_duplicates(right)
}

/// Whole numbers keep their digits everywhere, and others where they are compared or cast.
fn constants(expression: &mut Expr) {
    use BinaryOperator::{Eq, Gt, GtEq, Lt, LtEq, NotEq};
    match expression {
        Expr::Value(constant) if matches!(&constant.value, Value::Number(it, _) if !it.contains('.')) => {
            keep_digits(expression)
        }
        Expr::BinaryOp { left, op: Eq | NotEq | Lt | LtEq | Gt | GtEq, right }
        | Expr::IsDistinctFrom(left, right)
        | Expr::IsNotDistinctFrom(left, right)
        | Expr::Between { low: left, high: right, .. } => {
            keep_digits(left);
            keep_digits(right);
        }
        Expr::InList { list, .. } => list.iter_mut().for_each(keep_digits),
        Expr::Cast { expr, .. } => keep_digits(expr),
        _ => {}
    }
}

/// Marks the indexes in brackets that may be negative, because a plan does not tell them from arguments of functions.
fn mark_subscripts(expression: &mut Expr) {
    let Expr::CompoundFieldAccess { access_chain, .. } = expression else { return };
    let indexes = access_chain.iter_mut().flat_map(|access| match access {
        AccessExpr::Subscript(Subscript::Index { index }) => [Some(index), None],
        AccessExpr::Subscript(Subscript::Slice { lower_bound, upper_bound, .. }) => {
            [lower_bound.as_mut(), upper_bound.as_mut()]
        }
        AccessExpr::Dot(_) => [None, None],
    });
    for index in indexes.flatten().filter(|index| !matches!(index, Expr::Value(_))) {
        *index = template("subscript($1)", [take(index)]);
    }
}

fn respelled(expression: &mut Expr) -> Option<Expr> {
    Some(match expression {
        Expr::AtTimeZone { timestamp, time_zone } => {
            template("at_time_zone($1, $2)", [take(timestamp), take(time_zone)])
        }
        // The operators of JSON take texts.
        Expr::Cast { expr, data_type: DataType::JSON | DataType::JSONB, .. } => template("($1)", [take(expr)]),
        Expr::Cast { expr, data_type: DataType::Varchar(Some(size)) | DataType::Char(Some(size)), .. } => {
            let CharacterLength::IntegerLength { length, .. } = size else { return None };
            template(&format!("to_varchar($1::text, {length})"), [take(expr)])
        }
        Expr::Cast { expr, kind, data_type: DataType::Timestamp(Some(digits @ (0 | 3)), zone), .. } => {
            let cast = if *kind == CastKind::TryCast { "TRY_CAST" } else { "CAST" };
            let exact = DataType::Timestamp(Some(6), *zone);
            let micros = if *digits == 0 { 1_000_000 } else { 1_000 };
            **expr = template(&format!("round_time({cast}($1 AS {exact}), {micros})"), [take(expr)]);
            return None;
        }
        Expr::Substring { expr, substring_from: Some(pattern), substring_for: None, shorthand: false, .. }
            if text_of(pattern).is_some() =>
        {
            template("array_element(regexp_match($1, $2), 1)", [take(expr), take(pattern)])
        }
        Expr::Collate { expr, collation } => match path(collation).trim_start_matches("pg_catalog.") {
            "C" | "POSIX" | "default" => take(expr),
            _ => return None,
        },
        _ => {
            let (name, arguments) = call(expression)?;
            let sql = match (&*name, arguments.len()) {
                ("date", 1) => "$1::date",
                ("header", 1) => "header($1, _headers)",
                ("localtimestamp", 0) => "now()::timestamp",
                ("timezone", 2) => "at_time_zone($2, $1)",
                ("date_trunc", 3) => "at_time_zone(date_trunc($1, at_time_zone($2::timestamptz, $3)), $3)",
                _ => return None,
            };
            template(sql, arguments.into_iter().cloned().collect::<Vec<_>>())
        }
    })
}

/// Rewrites what stands for a list of values.
fn lists(expression: &mut Expr) -> Result<(), SqlError> {
    let is_cast = matches!(expression, Expr::Cast { .. });
    let (Expr::AnyOp { right: values, .. }
    | Expr::AllOp { right: values, .. }
    | Expr::Cast { expr: values, data_type: DataType::Array(_), .. }) = expression
    else {
        return Ok(());
    };
    if let Some(array) = text_of(values) {
        let elements = literals::elements(array)?.into_iter().map(|element| element.map_or_else(null, literals::text));
        **values = literals::list(elements.collect());
    } else if !is_cast && let Expr::Subquery(inner) = &mut **values {
        // If both sides have the same name, DataFusion compares the inner column with itself.
        let rows = replace(inner, query("WITH _compared (_value) AS (SELECT 1) SELECT _value FROM _compared", &[]));
        inner.with.as_mut().expect(OWN_SQL).cte_tables[0].query = rows;
    }
    Ok(())
}
