//! Regroups the operators that the parser binds otherwise than Postgres. Pure.
//!
//! It reads `a IS DISTINCT FROM b AND c` as `a IS DISTINCT FROM (b AND c)`, and `-2 ^ 2` as `-(2 ^ 2)`. Parentheses that were
//! written are nodes of the tree, so they stay.

use datafusion::sql::sqlparser::ast::{BinaryOperator, Expr, UnaryOperator};

use super::syntax::take;

/// Regroups an expression whose operands are regrouped already.
pub(super) fn regroup(expression: &mut Expr) {
    use BinaryOperator::{And, Or, PGExp};
    let (last, weaker): (_, &[BinaryOperator]) = match expression {
        Expr::IsDistinctFrom(_, last)
        | Expr::IsNotDistinctFrom(_, last)
        | Expr::UnaryOp { op: UnaryOperator::Not, expr: last } => (last, &[And, Or]),
        Expr::BinaryOp { op: And, right, .. } => (right, &[Or]),
        Expr::UnaryOp { op: UnaryOperator::Minus, expr } => (expr, &[PGExp]),
        _ => return,
    };
    match take(last) {
        Expr::BinaryOp { left, op, right } if weaker.contains(&op) => {
            *last = left;
            regroup(expression);
            *expression = Expr::BinaryOp { left: take(expression).into(), op, right };
        }
        other => **last = other,
    }
}
