//! Columns that were only null when a schedule was created. They stay texts, in which 9 comes after 100. Pure.

use std::collections::BTreeSet;

use bytes::Bytes;
use datafusion::common::tree_node::{Transformed, TreeNode, TreeNodeRecursion};
use datafusion::logical_expr::{Expr, LogicalPlan, Operator, SortExpr};
use thalweg_formats::{Column, ColumnType};
use thalweg_types::visible;

use crate::SqlError;

/// The names of the inferred columns and members that have no value in a sample of JSON.
pub(crate) fn names(columns: &[Column], sample: &[Bytes]) -> BTreeSet<String> {
    // Any value that made a column a text widens a boolean to a text again.
    let mut probes = columns.to_vec();
    each_leaf(&mut probes, &mut |column| {
        column.kind = if column.kind == ColumnType::String { ColumnType::Boolean } else { ColumnType::String };
    });
    let mut names = BTreeSet::new();
    each_leaf(&mut thalweg_formats::widen_columns(&probes, sample.iter().map(|record| &record[..])), &mut |column| {
        names.extend((column.kind == ColumnType::Boolean).then(|| column.name.to_lowercase()));
    });
    names
}

fn each_leaf(columns: &mut [Column], visit: &mut impl FnMut(&mut Column)) {
    for column in columns {
        match &mut column.kind {
            ColumnType::Struct(members) => each_leaf(members, visit),
            _ => visit(column),
        }
    }
}

/// Refuses a query that depends on the order of such a column.
pub(super) fn check(plan: LogicalPlan, mut names: BTreeSet<String>) -> Result<(), SqlError> {
    let mut found = None;
    plan.transform_up_with_subqueries(|step| {
        for whole in step.expressions() {
            whole.apply(|part| {
                found = found.take().or_else(|| ordered(part).into_iter().find_map(|value| source(value, &names)));
                Ok(TreeNodeRecursion::Continue)
            })?;
            match &whole {
                _ if matches!(step, LogicalPlan::Sort(_)) => found = found.take().or_else(|| source(&whole, &names)),
                Expr::Alias(alias) => names.extend(source(&alias.expr, &names).map(|_| alias.name.clone())),
                _ => {}
            }
        }
        Ok(Transformed::no(step))
    })?;
    let Some(name) = found else { return Ok(()) };
    Err(SqlError::Invalid(format!(
        "cannot infer the type of `{0}` from the records, so numbers in it would be ordered as strings: cast it, as \
         in {0}::numeric or {0}::text, or declare it with --columns",
        visible(&name)
    )))
}

/// The one of these names that a value is taken from unchanged.
fn source(value: &Expr, names: &BTreeSet<String>) -> Option<String> {
    match value {
        Expr::Column(column) => names.get(&column.name).cloned(),
        Expr::ScalarFunction(call) if call.name() == "get_field" => {
            names.get(call.args.last()?.as_literal()?.try_as_str()??).cloned()
        }
        Expr::ScalarFunction(call) if call.name() == "coalesce" => source(call.args.last()?, names),
        Expr::Case(case) => case.when_then_expr.iter().find_map(|(_, result)| source(result, names)),
        _ => None,
    }
}

/// The values whose order decides the result of an expression. A constant says which type is meant.
fn ordered(expression: &Expr) -> Vec<&Expr> {
    use Operator::{Gt, GtEq, Lt, LtEq};
    let (name, arguments, keys): (_, _, &[SortExpr]) = match expression {
        Expr::AggregateFunction(call) => (call.func.name(), &call.params.args, &call.params.order_by),
        Expr::WindowFunction(call) => (call.fun.name(), &call.params.args, &call.params.order_by),
        Expr::ScalarFunction(call) => (call.name(), &call.args, &[]),
        Expr::BinaryExpr(it)
            if matches!(it.op, Lt | LtEq | Gt | GtEq) && it.left.any_column_refs() && it.right.any_column_refs() =>
        {
            return vec![&*it.left, &*it.right];
        }
        _ => return Vec::new(),
    };
    let compared = arguments.iter().filter(|_| matches!(name, "min" | "max" | "least" | "greatest"));
    compared.chain(keys.iter().map(|key| &key.expr)).collect()
}
