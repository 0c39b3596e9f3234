//! Casts numbers to dates and timestamps by the rule that columns and deliveries use. Pure.
//!
//! DataFusion would take the unit from the types: a `bigint` counts seconds, but a `double` counts nanoseconds.

use std::sync::Arc;

use datafusion::arrow::array::{ArrayRef, TimestampMicrosecondArray};
use datafusion::arrow::datatypes::{self, DataType};
use datafusion::common::exec_err;
use datafusion::error::Result;
use datafusion::logical_expr::Expr;
use thalweg_formats::{ColumnType, Json, Scalar, TimeUnit};

use super::function::{Function, as_texts, strictly};
use crate::arrays::UTC;

/// A cast of numbers. An ambiguous number is an error, or null if the cast `is_try`.
pub(super) fn cast(numbers: Expr, to: &DataType, is_try: bool) -> Expr {
    let kind = match to {
        // DataFusion casts an integer to seconds first, which would drop the milliseconds.
        DataType::Timestamp(datatypes::TimeUnit::Second, zone) => {
            DataType::Timestamp(datatypes::TimeUnit::Microsecond, zone.clone())
        }
        other => other.clone(),
    };
    let target = kind.clone();
    let compute = move |values: &[ArrayRef]| {
        let convert = |number: Option<&str>| {
            let Some(number) = number else { return Ok(None) };
            match micros(number, target == DataType::Date32) {
                None if !is_try => exec_err!(
                    "the time unit of {number} is ambiguous: use to_timestamp_seconds(), to_timestamp_millis(), \
                     to_timestamp_micros() or to_timestamp_nanos()"
                ),
                found => Ok(found),
            }
        };
        let times = as_texts(&values[0])?.iter().map(convert).collect::<Result<TimestampMicrosecondArray>>()?;
        strictly(&(Arc::new(times.with_timezone(UTC)) as ArrayRef), &target)
    };
    Function::new(if is_try { "try_cast_epoch" } else { "cast_epoch" }, kind, compute).named_by_type().call([numbers])
}

/// A date cast to an integer counts days, so the reverse cast accepts days too.
fn micros(number: &str, is_date: bool) -> Option<i64> {
    let number = Json::parse(number).ok()?;
    let read = |unit| Scalar::convert_in(number, &ColumnType::Timestamp, unit);
    match read(None).or_else(|| read(Some(TimeUnit::Days)).filter(|_| is_date))? {
        Scalar::Integer(micros) => Some(micros),
        _ => None,
    }
}
