//! Keeps timestamps in microseconds, as Postgres does. DataFusion prefers nanoseconds, which cover only the years 1678 to
//! 2261, so one record with a time outside them would fail a whole query.

use chrono::{DateTime, Datelike, FixedOffset, NaiveDate, TimeDelta, Timelike, Weekday};
use datafusion::arrow::datatypes::{DataType, TimeUnit};
use datafusion::common::exec_datafusion_err;
use datafusion::logical_expr::Expr;

use super::Zone;
use super::function::Function;
use super::times::{self, Moment};
use crate::rows::TIME;

/// Whether the value is a timestamp that may not fit into nanoseconds. Arrival times always fit.
pub(super) fn may_exceed_nanos(value: &Expr, kind: &DataType) -> bool {
    matches!(kind, DataType::Timestamp(TimeUnit::Microsecond, _))
        && !matches!(value, Expr::Column(column) if column.name == TIME)
}

/// The type to give an operand, so that DataFusion does not convert a timestamp of the type `other` to nanoseconds.
pub(super) fn operand_type(kind: &DataType, other: &DataType) -> Option<DataType> {
    match kind {
        DataType::Timestamp(TimeUnit::Nanosecond, zone) => {
            Some(DataType::Timestamp(TimeUnit::Microsecond, zone.clone()))
        }
        DataType::Date32 | DataType::Date64 => Some(other.clone()),
        _ => kind.is_string().then(|| other.clone()),
    }
}

/// `date_trunc(unit, time)`, for the units that DataFusion truncates in nanoseconds.
pub(super) fn truncation(unit: &str, kind: &DataType, zone: &Zone) -> Option<Function> {
    fn midnight(date: Option<NaiveDate>) -> Option<Moment> {
        date.map(|date| Moment::Local(date.into()))
    }
    let start: fn(DateTime<FixedOffset>) -> Option<Moment> = match unit.to_lowercase().as_str() {
        "hour" => |time| {
            let past = TimeDelta::new((time.minute() * 60 + time.second()).into(), time.nanosecond())?;
            time.to_utc().checked_sub_signed(past).map(Moment::Instant)
        },
        "day" => |time| midnight(NaiveDate::from_yo_opt(time.year(), time.ordinal())),
        "week" => |time| {
            let week = time.iso_week();
            midnight(NaiveDate::from_isoywd_opt(week.year(), week.week(), Weekday::Mon))
        },
        "month" => |time| midnight(NaiveDate::from_ymd_opt(time.year(), time.month(), 1)),
        "quarter" => |time| midnight(NaiveDate::from_ymd_opt(time.year(), time.month0() / 3 * 3 + 1, 1)),
        "year" => |time| midnight(NaiveDate::from_yo_opt(time.year(), 1)),
        _ => return None,
    };
    // A timestamp without a zone has no daylight saving time.
    let zone = if times::is_instant(kind) { zone.clone() } else { Zone::default() };
    Some(Function::new("truncate_time", kind.clone(), move |values| {
        let truncate = |moment: Moment| {
            start(moment.zoned(&zone))
                .ok_or_else(|| exec_datafusion_err!("the timestamp is out of range: check its unit"))
        };
        let moments = times::moments(&values[1], &zone)?.into_iter();
        let starts = moments.map(|moment| moment.map(truncate).transpose()).collect::<Result<_, _>>()?;
        times::array(starts, values[1].data_type(), &zone)
    }))
}
