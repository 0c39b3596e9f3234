//! Compares rows such as `(a, b)` value by value. DataFusion compares them as structs, in which nulls are equal. Pure.

use datafusion::sql::sqlparser::ast::{BinaryOperator, Expr};

use super::syntax::{call, joined, template};

/// The same condition without rows; `None` if it compares none.
pub(super) fn expanded(condition: &Expr) -> Option<Expr> {
    let (parts, operator, negated) = match condition {
        Expr::BinaryOp { left, op, right } => return compared(left, op, right),
        Expr::InList { expr, list, negated } if !list.is_empty() => {
            (list.iter().map(|row| compared(expr, &BinaryOperator::Eq, row)).collect::<Option<_>>()?, "OR", negated)
        }
        Expr::Between { expr, negated, low, high } => {
            let from = compared(expr, &BinaryOperator::GtEq, low)?;
            (vec![from, compared(expr, &BinaryOperator::LtEq, high)?], "AND", negated)
        }
        _ => return None,
    };
    Some(template(if *negated { "NOT $1" } else { "$1" }, [joined(parts, operator)]))
}

fn values(row: &Expr) -> Option<Vec<&Expr>> {
    match row {
        Expr::Nested(inner) => values(inner),
        Expr::Tuple(values) => Some(values.iter().collect()),
        _ => call(row).filter(|(name, _)| name == "row").map(|(_, values)| values),
    }
}

fn compared(left: &Expr, operator: &BinaryOperator, right: &Expr) -> Option<Expr> {
    let left = values(left)?;
    let right = values(right).filter(|right| right.len() == left.len() && !right.is_empty())?;
    by_halves(&left, operator, &right)
}

/// Halving keeps the tree shallow, however long the rows are.
fn by_halves(left: &[&Expr], operator: &BinaryOperator, right: &[&Expr]) -> Option<Expr> {
    use BinaryOperator::{Eq, Gt, GtEq, Lt, LtEq, NotEq};
    if let ([left], [right]) = (left, right) {
        return Some(Expr::BinaryOp {
            left: Expr::clone(left).into(),
            op: operator.clone(),
            right: Expr::clone(right).into(),
        });
    }
    let middle = left.len() / 2;
    let first = |operator| by_halves(&left[..middle], &operator, &right[..middle]);
    let rest = by_halves(&left[middle..], operator, &right[middle..])?;
    Some(match operator {
        Eq => template("($1 AND $2)", [first(Eq)?, rest]),
        NotEq => template("($1 OR $2)", [first(NotEq)?, rest]),
        Lt | LtEq => template("($1 OR $2 AND $3)", [first(Lt)?, first(Eq)?, rest]),
        Gt | GtEq => template("($1 OR $2 AND $3)", [first(Gt)?, first(Eq)?, rest]),
        _ => return None,
    })
}
