//! The parameters of a prepared statement, as constants of its syntax tree. Pure.
//!
//! Holds: a value is never parsed as SQL. It keeps the type that its client declares, so `id < $1` with 2.5 is not `id < 2`.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use datafusion::arrow::datatypes::DataType;
use datafusion::arrow::util::display::array_value_to_string;
use datafusion::common::tree_node::{TreeNode, TreeNodeRecursion};
use datafusion::common::{ParamValues, ScalarValue};
use datafusion::logical_expr::{self, LogicalPlan};
use datafusion::sql::sqlparser::ast::{Expr, Ident, SelectItem, SetExpr, Statement, Value, VisitMut};
use datafusion_postgres::arrow_pg::datatypes::df::deserialize_parameters;
use datafusion_postgres::pgwire::api::Type;
use datafusion_postgres::pgwire::api::portal::{Format, Portal};
use datafusion_postgres::pgwire::api::stmt::StoredStatement;
use datafusion_postgres::pgwire::error::PgWireResult;

use super::errors::{INVALID_VALUE, error, refusal};
use super::types;
use crate::dialect::literals;
use crate::dialect::syntax::{each_expression, placeholder, template};

/// Prepares a statement for its values, which then change no name of a column. Returns how many it takes.
pub(super) fn prepare(statement: &mut Statement) -> usize {
    fn count(tree: &mut impl VisitMut) -> usize {
        let mut count = 0;
        each_expression(tree, |expression| count = count.max(placeholder(expression).map_or(0, |nth| nth + 1)));
        count
    }
    if let Statement::Query(query) = statement
        && let SetExpr::Select(select) = &mut *query.body
    {
        for item in &mut select.projection {
            if let SelectItem::UnnamedExpr(expression) = item
                && count(expression) > 0
            {
                let alias = Ident::with_quote('"', expression.to_string());
                *item = SelectItem::ExprWithAlias { expr: expression.clone(), alias };
            }
        }
    }
    count(statement)
}

/// What stands for a parameter while a statement is planned without values.
pub(super) fn unbound(nth: usize, kind: Option<&Type>) -> Expr {
    let parameter = Expr::value(Value::Placeholder(format!("${}", nth + 1)));
    match kind {
        Some(&Type::TEXT | &Type::VARCHAR) => template("$1::text", [parameter]),
        Some(kind) => typed(parameter, kind.name()),
        None => parameter,
    }
}

/// The types that a plan has for `$1`, `$2` and so on.
pub(super) fn inferred(plan: &LogicalPlan) -> PgWireResult<BTreeMap<String, Type>> {
    use logical_expr::Expr::{Cast, Placeholder};
    let mut found = BTreeMap::new();
    let mut note = |expression: &logical_expr::Expr| {
        let (inner, field) = match expression {
            Cast(cast) => (&*cast.expr, Some(&cast.field)),
            other => (other, None),
        };
        if let Placeholder(parameter) = inner
            && let Some(field) = field.or(parameter.field.as_ref())
        {
            found.entry(parameter.id.clone()).or_insert_with(|| types::of_field(field));
        }
        Ok(TreeNodeRecursion::Continue)
    };
    plan.apply_with_subqueries(|node| node.apply_expressions(|whole| whole.apply(&mut note))).map_err(refusal)?;
    Ok(found)
}

/// Whether a value without a type can stand as a text, as words and times can. That spares planning twice.
pub(super) fn is_plain_text(value: &[u8]) -> bool {
    let text = String::from_utf8_lossy(value).to_lowercase();
    text.parse::<f64>().is_err() && !text.starts_with(['{', '\\']) && !matches!(&*text, "t" | "f" | "true" | "false")
}

pub(super) fn constant(value: Option<&Bytes>, kind: &Type, is_binary: bool) -> PgWireResult<Expr> {
    let Some(value) = value else { return Ok(of_text(None, kind.name())) };
    if is_binary || [Type::BYTEA, Type::INTERVAL].contains(kind) {
        return of_scalar(&decoded(value, kind, is_binary)?, kind.name());
    }
    let text = str::from_utf8(value).map_err(|_| error(INVALID_VALUE, "a parameter is not valid UTF-8"))?;
    // The name of a type of arrays is that of its elements after an underscore.
    let Some(element) = kind.name().strip_prefix('_') else { return Ok(of_text(Some(text), kind.name())) };
    let elements = literals::elements(text).map_err(refusal)?;
    Ok(literals::list(elements.iter().map(|text| of_text(text.as_deref(), element)).collect()))
}

fn decoded(value: &Bytes, kind: &Type, is_binary: bool) -> PgWireResult<ScalarValue> {
    let statement = StoredStatement::new(String::new(), (), vec![Some(kind.clone())]);
    let mut portal = Portal::new_cursor(String::new(), Arc::new(statement));
    portal.parameters = vec![Some(value.clone())];
    portal.parameter_format = if is_binary { Format::UnifiedBinary } else { Format::UnifiedText };
    match deserialize_parameters(&portal, &[])? {
        ParamValues::List(values) if values.len() == 1 => Ok(values[0].value.clone()),
        _ => Err(error(INVALID_VALUE, format!("cannot read a parameter of type {kind}: send it in text format"))),
    }
}

fn of_scalar(value: &ScalarValue, kind: &str) -> PgWireResult<Expr> {
    let array = match value {
        _ if value.is_null() => return Ok(of_text(None, kind)),
        ScalarValue::List(list) => {
            let elements = list.value(0);
            let element = |nth| {
                of_scalar(&ScalarValue::try_from_array(&elements, nth).map_err(refusal)?, kind.trim_start_matches('_'))
            };
            return Ok(literals::list((0..elements.len()).map(element).collect::<PgWireResult<_>>()?));
        }
        ScalarValue::IntervalMonthDayNano(Some(span)) => {
            let text = format!("{} months {} days {} microseconds", span.months, span.days, span.nanoseconds / 1_000);
            return Ok(of_text(Some(&text), kind));
        }
        // The precision that `arrow-pg` gives a number below 0.1 is less than its scale.
        ScalarValue::Decimal128(digits, _, scale) => ScalarValue::Decimal128(*digits, 38, *scale).to_array(),
        other => other.to_array(),
    };
    let text = array_value_to_string(&array.map_err(refusal)?, 0).map_err(|cause| error(INVALID_VALUE, cause))?;
    Ok(match value.data_type() {
        DataType::Binary => Expr::value(Value::HexStringLiteral(text)),
        DataType::Timestamp(_, None) if kind == "timestamptz" => of_text(Some(&format!("{text}Z")), kind),
        _ => of_text(Some(&text), kind),
    })
}

fn of_text(text: Option<&str>, kind: &str) -> Expr {
    match text {
        Some(number) if kind == "numeric" => literals::decimal(number).unwrap_or_else(|| of_text(text, "float8")),
        _ => typed(text.map_or_else(literals::null, literals::text), kind),
    }
}

fn typed(value: Expr, kind: &str) -> Expr {
    let sql = match kind {
        "int2" => "$1::smallint",
        "int4" | "oid" => "$1::integer",
        "int8" => "$1::bigint",
        "float4" => "$1::real",
        "float8" => "$1::double precision",
        // With nanoseconds, the years would end at 2262.
        "timestamp" | "timestamptz" => &format!("$1::{kind}(6)"),
        "bool" | "numeric" | "date" | "time" | "interval" | "bytea" => &format!("$1::{kind}"),
        _ => return value,
    };
    template(sql, [value])
}
