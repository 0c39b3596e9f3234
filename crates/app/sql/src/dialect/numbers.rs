//! Arithmetic that fails where DataFusion's would wrap, and casts that round where its own would cut. Pure.

use std::sync::Arc;

use datafusion::arrow::array::{Array, ArrayRef, AsArray, Datum, StringArray};
use datafusion::arrow::compute::kernels::numeric;
use datafusion::arrow::datatypes::{DECIMAL128_MAX_PRECISION, DataType, Float64Type};
use datafusion::arrow::error::ArrowError;
use datafusion::error::{DataFusionError, Result};
use datafusion::logical_expr::{Expr, Operator, cast};

use super::function::{Function, strictly};
use crate::SqlError;

/// DataFusion gives a sum so many digits more than its terms have, if its type has them.
const SUM_DIGITS: u8 = 10;

type Kernel = fn(&dyn Datum, &dyn Datum) -> Result<ArrayRef, ArrowError>;

fn out_of_range(what: &str, kind: &DataType) -> DataFusionError {
    let wider = if kind.is_integer() { "numeric(38)" } else { "numeric(76, 10)" };
    SqlError::OutOfRange(format!("{what} is out of range for its type: cast to a wider type, as in x::{wider}")).into()
}

/// The function that takes the place of an operator between two numbers of this type.
pub(super) fn checked(operator: Operator, kind: &DataType) -> Option<Function> {
    let (name, what, kernel): (_, _, Kernel) = match operator {
        Operator::Plus if kind.is_integer() => ("checked_add", "a sum", numeric::add),
        Operator::Minus if kind.is_integer() => ("checked_sub", "a difference", numeric::sub),
        Operator::Multiply if kind.is_integer() => ("checked_mul", "a product", numeric::mul),
        Operator::Divide if kind.is_floating() => return Some(Function::new("checked_div", kind.clone(), divide)),
        _ => return None,
    };
    Some(Function::new(name, kind.clone(), move |values| {
        kernel(&values[0], &values[1]).map_err(|_| out_of_range(what, values[0].data_type()))
    }))
}

pub(super) fn negation(kind: DataType) -> Function {
    Function::new("checked_neg", kind, |values| {
        numeric::neg(&values[0]).map_err(|_| out_of_range("a negation", values[0].data_type()))
    })
}

fn divide(values: &[ArrayRef]) -> Result<ArrayRef> {
    let divisors = strictly(&values[1], &DataType::Float64)?;
    let mut rows = divisors.as_primitive::<Float64Type>().iter().enumerate();
    if rows.any(|(row, divisor)| divisor == Some(0.0) && values[0].is_valid(row)) {
        return Err(SqlError::failed("division by zero: x / nullif(y, 0) gives null instead").into());
    }
    Ok(numeric::div(&values[0], &values[1])?)
}

/// A type in which the sum of such terms does not wrap; `None` if their own is one.
pub(super) fn wide_enough(term: &DataType) -> Option<DataType> {
    match *term {
        DataType::Int64 | DataType::UInt64 => Some(DataType::Decimal128(20, 0)),
        DataType::Decimal128(precision, scale) if precision + SUM_DIGITS > DECIMAL128_MAX_PRECISION => {
            Some(DataType::Decimal256(precision, scale))
        }
        _ => None,
    }
}

/// Gives a sum that was computed in a wider type its own.
pub(super) fn narrowing(kind: &DataType) -> Function {
    let target = kind.clone();
    Function::new("checked_sum", kind.clone(), move |values| {
        strictly(&values[0], &target).map_err(|_| out_of_range("a sum", &target))
    })
}

/// A value from which Arrow's cast gives what that of Postgres gives from `value`.
pub(super) fn before_cast(value: Expr, from: &DataType, to: &DataType) -> Expr {
    let places = if let DataType::Decimal128(_, scale) = to { Some(*scale) } else { to.is_integer().then_some(0) };
    if let DataType::Decimal128(_, scale) = *from
        && let Some(fewer) = places.filter(|places| *places < scale)
    {
        // In a comparison with a constant, the optimizer would drop the cast, and so the rounding.
        return Function::identity("rounded")
            .call([cast(value, DataType::Decimal128(DECIMAL128_MAX_PRECISION, fewer))]);
    }
    match *from {
        // Arrow divides by a power of ten, which can miss the nearest double.
        DataType::Decimal128(..) if to.is_floating() && !value.any_column_refs() => cast(value, DataType::Utf8),
        DataType::Float32 | DataType::Float64 if to.is_integer() => {
            // A constant is a decimal in Postgres, whose halves are rounded away from zero.
            let (name, round): (_, fn(f64) -> f64) = match value {
                Expr::Literal(..) => ("round_ties_away", f64::round),
                _ => ("round_ties_even", f64::round_ties_even),
            };
            let rounded = Function::new(name, DataType::Float64, move |values| {
                Ok(Arc::new(values[0].as_primitive::<Float64Type>().unary::<_, Float64Type>(round)))
            });
            rounded.call([cast(value, DataType::Float64)])
        }
        // Arrow multiplies by a power of ten, which makes up digits.
        DataType::Float64 if matches!(to, DataType::Decimal128(_, 0..) | DataType::Decimal256(_, 0..)) => {
            let digits = Function::new("shortest_digits", DataType::Utf8, |values| {
                let numbers = values[0].as_primitive::<Float64Type>().iter();
                Ok(Arc::new(numbers.map(|number| Some(number?.to_string())).collect::<StringArray>()))
            });
            digits.call([value])
        }
        _ => value,
    }
}
