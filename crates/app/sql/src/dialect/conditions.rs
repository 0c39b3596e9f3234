//! Keeps the optimizer from shortcuts that give a condition another value for a null or a negative zero. Pure.

use std::mem::take;

use datafusion::common::{DFSchema, ScalarValue};
use datafusion::error::Result;
use datafusion::logical_expr::{BinaryExpr, Expr, ExprSchemable, Operator, cast, lit};

use super::function::{Function, constant_text};

pub(super) fn protect(condition: &mut Expr, schema: &DFSchema) -> Result<()> {
    match condition {
        // It would become IS NOT NULL.
        Expr::BinaryExpr(BinaryExpr { op: Operator::RegexMatch | Operator::RegexIMatch, right, .. })
            if constant_text(right) == Some(".*") =>
        {
            **right = cast(lit("(?:.*)"), right.get_type(schema)?);
        }
        // Two lists would become their intersection or difference, and an empty one a constant.
        Expr::BinaryExpr(BinaryExpr { left, op: op @ (Operator::And | Operator::Or), right }) => {
            if (*op == Operator::And || is_negated(left) || is_negated(right))
                && let Some(value) = looked_up(left).filter(|value| looked_up(right) == Some(*value))
                && value.nullable(schema)?
            {
                **right = Function::identity("as_written").call([take(&mut **right)]);
            }
        }
        // A list is searched by the bits of its numbers, and -0 + 0 is 0.
        Expr::InList(it) if it.expr.get_type(schema)?.is_floating() => {
            let zero = lit(ScalarValue::new_zero(&it.expr.get_type(schema)?)?);
            it.list.iter_mut().chain([&mut *it.expr]).for_each(|value| *value = take(value) + zero.clone());
        }
        _ => {}
    }
    Ok(())
}

/// The value that a condition may look for in a list.
fn looked_up(condition: &Expr) -> Option<&Expr> {
    match condition {
        Expr::InList(it) => Some(&it.expr),
        Expr::Not(inner) => looked_up(inner),
        Expr::BinaryExpr(it) if it.op == Operator::Eq && !it.right.any_column_refs() => Some(&it.left),
        Expr::BinaryExpr(it) if it.op == Operator::Or => looked_up(&it.right),
        _ => None,
    }
}

fn is_negated(condition: &Expr) -> bool {
    matches!(condition, Expr::Not(_)) || matches!(condition, Expr::InList(it) if it.negated)
}
