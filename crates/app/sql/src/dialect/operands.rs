//! Gives operands their types before DataFusion would choose ones that lose something.

use datafusion::arrow::datatypes::{DataType, TimeUnit};
use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::Transformed;
use datafusion::common::{DFSchema, ScalarValue};
use datafusion::error::Result;
use datafusion::functions_nested::expr_fn::array_has_any;
use datafusion::logical_expr::expr_rewriter::FunctionRewrite;
use datafusion::logical_expr::planner::{ExprPlanner, PlannerResult, RawBinaryExpr};
use datafusion::logical_expr::{Expr, ExprSchemable, Operator, cast, lit};
use datafusion::sql::sqlparser::ast::BinaryOperator;

use super::function::Function;
use super::times::{self, is_instant, is_local, is_span};
use super::{SessionZone, literals, micros};

/// The operators whose result has another type than DataFusion would give it.
#[derive(Debug)]
pub(super) struct Operators;

impl ExprPlanner for Operators {
    fn plan_binary_op(&self, raw: RawBinaryExpr, schema: &DFSchema) -> Result<PlannerResult<RawBinaryExpr>> {
        use BinaryOperator::{Divide, Minus, Modulo, Multiply, PGOverlap, Plus};
        match raw.op {
            PGOverlap => return Ok(PlannerResult::Planned(array_has_any(raw.left, raw.right))),
            Plus | Minus | Multiply | Divide | Modulo => {}
            _ => return Ok(PlannerResult::Original(raw)),
        }
        let (Ok(left_type), Ok(right_type)) = (raw.left.get_type(schema), raw.right.get_type(schema)) else {
            return Ok(PlannerResult::Original(raw));
        };
        let RawBinaryExpr { op, left, right } = raw;
        let scaled = |span, factor| {
            PlannerResult::Planned(Function::new("scale_interval", times::INTERVAL, times::scale).call([span, factor]))
        };
        Ok(match op {
            Multiply if is_span(&left_type) && right_type.is_numeric() => scaled(left, right),
            Multiply if left_type.is_numeric() && is_span(&right_type) => scaled(right, left),
            Divide if is_span(&left_type) && right_type.is_numeric() => {
                scaled(left, lit(1.0) / cast(right, DataType::Float64))
            }
            _ => {
                let left = operand(left, &left_type, &right, &right_type);
                let right = operand(right, &right_type, &left, &left_type);
                PlannerResult::Original(RawBinaryExpr { op, left, right })
            }
        })
    }
}

fn operand(value: Expr, kind: &DataType, other: &Expr, other_kind: &DataType) -> Expr {
    let is_whole_days =
        matches!(other, Expr::Literal(ScalarValue::IntervalMonthDayNano(Some(span)), _) if span.nanoseconds == 0);
    match kind {
        // Ranks and lengths of lists have no sign in DataFusion.
        DataType::UInt64 if !matches!(value, Expr::Literal(..)) => cast(value, DataType::Int64),
        DataType::Date32 if is_instant(other_kind) => cast(value, other_kind.clone()),
        DataType::Date32 if is_span(other_kind) && !is_whole_days => cast(value, times::LOCAL),
        _ if kind.is_string() && value.any_column_refs() && (is_span(other_kind) || is_instant(other_kind)) => {
            cast(value, times::instant_type())
        }
        DataType::Timestamp(TimeUnit::Nanosecond, zone) if micros::may_exceed_nanos(other, other_kind) => {
            cast(value, DataType::Timestamp(TimeUnit::Microsecond, zone.clone()))
        }
        _ => value,
    }
}

/// The operands of comparisons.
#[derive(Debug)]
pub(super) struct Comparisons(pub(super) SessionZone);

pub(super) fn is_comparison(operator: Operator) -> bool {
    use Operator::{Eq, Gt, GtEq, IsDistinctFrom, IsNotDistinctFrom, Lt, LtEq, NotEq};
    matches!(operator, Eq | NotEq | Lt | LtEq | Gt | GtEq | IsDistinctFrom | IsNotDistinctFrom)
}

/// The values that an expression compares with each other.
pub(super) fn compared(expression: &mut Expr) -> Vec<&mut Expr> {
    match expression {
        Expr::BinaryExpr(it) if is_comparison(it.op) => vec![&mut *it.left, &mut *it.right],
        Expr::Between(it) => vec![&mut *it.expr, &mut *it.low, &mut *it.high],
        Expr::InList(it) => std::iter::once(&mut *it.expr).chain(&mut it.list).collect(),
        _ => Vec::new(),
    }
}

/// Whether it is a constant whose double stands for several integers of 64 bits.
fn is_large_integer(value: &Expr) -> bool {
    let size = match value.as_literal() {
        Some(ScalarValue::Int64(Some(number))) => number.unsigned_abs(),
        Some(ScalarValue::Float64(Some(number))) => number.abs() as u64,
        _ => 0,
    };
    (1 << f64::MANTISSA_DIGITS..u64::MAX).contains(&size)
}

impl FunctionRewrite for Comparisons {
    fn name(&self) -> &str {
        "postgres_comparisons"
    }

    fn rewrite(&self, mut expression: Expr, schema: &DFSchema, _: &ConfigOptions) -> Result<Transformed<Expr>> {
        let values = compared(&mut expression);
        let kinds: Vec<_> = values.iter().map(|value| value.get_type(schema).unwrap_or(DataType::Null)).collect();
        let has_double =
            values.iter().zip(&kinds).any(|(value, kind)| kind.is_floating() && !matches!(value, Expr::Literal(..)));
        let needs_digits = kinds.iter().any(|kind| matches!(kind, DataType::Decimal128(..)))
            || (kinds.iter().any(DataType::is_integer) && values.iter().any(|value| is_large_integer(value)));
        let has_instant = kinds.iter().any(is_instant);
        let in_micros =
            values.iter().zip(&kinds).find_map(|(value, kind)| micros::may_exceed_nanos(value, kind).then_some(kind));
        let mut is_changed = false;
        for (value, kind) in values.into_iter().zip(&kinds) {
            let wanted = match (&*value, kind) {
                (_, DataType::Decimal128(..)) if has_double => Some(DataType::Float64),
                (Expr::Literal(ScalarValue::Float64(Some(number)), _), _) if needs_digits && !has_double => {
                    literals::decimal_size(&number.to_string())
                        .map(|(digits, scale)| DataType::Decimal128(digits, scale))
                }
                // If `_time` were converted instead, the condition would spare no reading.
                _ if has_instant && is_local(kind) && !self.0.get().is_utc() => Some(times::instant_type()),
                _ => in_micros.and_then(|other| micros::operand_type(kind, other)),
            };
            if let Some(wanted) = wanted {
                *value = cast(std::mem::take(value), wanted);
                is_changed = true;
            }
        }
        Ok(Transformed::new_transformed(expression, is_changed))
    }
}
