//! Values that get one type because each may be the result, as in `CASE`, `coalesce` and `UNION`. Pure.
//!
//! Holds: a constant with a point, which is a double, changes no integer beside it. The statement fails instead.

use std::mem::take;
use std::sync::Arc;

use datafusion::arrow::array::AsArray;
use datafusion::arrow::datatypes::{DataType, Int64Type};
use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::Transformed;
use datafusion::common::{DFSchema, ScalarValue};
use datafusion::error::Result;
use datafusion::logical_expr::expr_rewriter::FunctionRewrite;
use datafusion::logical_expr::{Expr, ExprSchemable, LogicalPlan, Projection, cast};

use super::function::Function;
use super::times::{self, is_instant, is_local};
use crate::SqlError;

const CHOOSING_FUNCTIONS: [&str; 6] = ["coalesce", "nvl", "nullif", "greatest", "least", "make_array"];

#[derive(Debug)]
pub(super) struct Alternatives;

impl FunctionRewrite for Alternatives {
    fn name(&self) -> &str {
        "postgres_alternatives"
    }

    fn rewrite(&self, mut expression: Expr, schema: &DFSchema, _: &ConfigOptions) -> Result<Transformed<Expr>> {
        let kind = |value: &Expr| value.get_type(schema).unwrap_or(DataType::Null);
        let values: Vec<&mut Expr> = match &mut expression {
            Expr::ScalarFunction(call) if CHOOSING_FUNCTIONS.contains(&call.name()) => call.args.iter_mut().collect(),
            Expr::Case(case) => {
                let results = case.when_then_expr.iter_mut().map(|(_, result)| &mut **result);
                results.chain(case.else_expr.as_deref_mut()).collect()
            }
            Expr::WindowFunction(call) if matches!(call.fun.name(), "lag" | "lead") => {
                if let [value, _, default] = &call.params.args[..] {
                    check_default(default, &kind(default), &kind(value))?;
                }
                Vec::new()
            }
            _ => Vec::new(),
        };
        let has_point = values.iter().any(|value| is_double_constant(value));
        let has_instant = values.iter().any(|value| is_instant(&kind(value)));
        for value in values {
            if has_point && kind(value) == DataType::Int64 {
                *value = fitting_double(take(value));
            } else if has_instant && is_local(&kind(value)) {
                *value = cast(take(value), times::instant_type());
            }
        }
        Ok(Transformed::new_transformed(expression, has_point || has_instant))
    }
}

/// DataFusion casts the default of `lag` to the type of its column.
fn check_default(default: &Expr, own: &DataType, column: &DataType) -> Result<()> {
    let is_changed = match default {
        _ if !own.is_numeric() || !column.is_numeric() || column.is_floating() => false,
        Expr::Literal(number, _) => number.cast_to(column)?.cast_to(own)? != *number,
        _ => column.is_integer() && !own.is_integer(),
    };
    let why = "the default value of lag() or lead() does not fit the column's type: cast the column, as in \
         lag(x::float8, 1, 0.5)";
    if is_changed { Err(SqlError::invalid(why).into()) } else { Ok(()) }
}

/// The same check for the unions of a plan whose types are not coerced yet.
pub(super) fn check_unions(plan: LogicalPlan) -> Result<LogicalPlan> {
    let checked = plan.transform_up_with_subqueries(|node| {
        let LogicalPlan::Union(mut all) = node else { return Ok(Transformed::no(node)) };
        let inputs = all.inputs.clone();
        for input in &mut all.inputs {
            let mut columns: Vec<_> = input.schema().iter().map(Expr::from).collect();
            for (nth, (table, field)) in input.schema().iter().enumerate() {
                if *field.data_type() == DataType::Int64 && inputs.iter().any(|rows| has_double_constant(rows, nth)) {
                    columns[nth] =
                        fitting_double(take(&mut columns[nth])).alias_qualified(table.cloned(), field.name());
                }
            }
            if columns.iter().any(|column| !matches!(column, Expr::Column(_))) {
                *input = Arc::new(LogicalPlan::Projection(Projection::try_new(columns, input.clone())?));
            }
        }
        Ok(Transformed::yes(LogicalPlan::Union(all)))
    });
    Ok(checked?.data)
}

fn has_double_constant(rows: &LogicalPlan, column: usize) -> bool {
    match rows {
        LogicalPlan::Projection(projection) => projection.expr.get(column).is_some_and(is_double_constant),
        LogicalPlan::Values(given) => given.values.iter().filter_map(|row| row.get(column)).any(is_double_constant),
        _ => rows.inputs().iter().any(|input| has_double_constant(input, column)),
    }
}

fn is_double_constant(value: &Expr) -> bool {
    match value {
        Expr::Alias(alias) => is_double_constant(&alias.expr),
        _ => matches!(value, Expr::Literal(ScalarValue::Float64(Some(_)), _)),
    }
}

/// The same integer, or an error if no double holds it.
fn fitting_double(integer: Expr) -> Expr {
    let check = Function::new("fitting_double", DataType::Int64, |values| {
        let mut integers = values[0].as_primitive_opt::<Int64Type>().into_iter().flatten().flatten();
        match integers.find(|integer| *integer as f64 as i128 != i128::from(*integer)) {
            Some(changed) => Err(SqlError::OutOfRange(format!(
                "{changed} would be rounded, because a constant with a decimal point is a double: cast the \
                 constant, as in 0.5::numeric"
            ))
            .into()),
            None => Ok(values[0].clone()),
        }
    });
    check.returning(|kinds| kinds.first().cloned()).call([integer])
}
