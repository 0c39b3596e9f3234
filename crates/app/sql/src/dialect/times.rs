//! Conversions between texts, dates, times of a wall clock and instants, and the arithmetic of intervals. Pure.

use std::sync::Arc;

use chrono::{DateTime, FixedOffset, Months, NaiveDate, NaiveDateTime, TimeDelta, Utc};
use datafusion::arrow::array::{ArrayRef, AsArray, Int64Array, IntervalMonthDayNanoArray};
use datafusion::arrow::compute::kernels::cast_utils::string_to_datetime;
use datafusion::arrow::datatypes::{
    DataType, Float64Type, Int64Type, IntervalMonthDayNano, IntervalMonthDayNanoType, IntervalUnit, TimeUnit,
};
use datafusion::common::{exec_datafusion_err, exec_err};
use datafusion::error::Result;
use datafusion::logical_expr::Expr;
use jiff::fmt::temporal::Pieces;

use super::function::{Function, as_texts, strictly};
use super::{SessionZone, Zone};
use crate::arrays::UTC;

pub(super) const INTERVAL: DataType = DataType::Interval(IntervalUnit::MonthDayNano);
pub(super) const LOCAL: DataType = DataType::Timestamp(TimeUnit::Microsecond, None);
pub(super) const NANOS_PER_DAY: i64 = 86_400_000_000_000;
/// As Postgres counts where it compares or divides intervals.
pub(super) const DAYS_PER_MONTH: i32 = 30;

pub(super) fn instant_type() -> DataType {
    DataType::Timestamp(TimeUnit::Microsecond, Some(UTC.into()))
}

pub(super) fn is_instant(kind: &DataType) -> bool {
    matches!(kind, DataType::Timestamp(_, Some(_)))
}

pub(super) fn is_local(kind: &DataType) -> bool {
    matches!(kind, DataType::Timestamp(_, None) | DataType::Date32 | DataType::Date64)
}

pub(super) fn is_span(kind: &DataType) -> bool {
    matches!(kind, DataType::Interval(_) | DataType::Duration(_))
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Moment {
    Instant(DateTime<Utc>),
    /// What a wall clock shows.
    Local(NaiveDateTime),
}

impl Moment {
    /// A date or a time of ISO 8601, with or without an offset.
    pub(super) fn of_iso(text: &str) -> Option<Moment> {
        if !matches!(text.as_bytes(), [b'0'..=b'9', _, _, _, b'-', _, _, b'-', _, _, ..]) {
            return None;
        }
        let pieces = Pieces::parse(text).ok()?;
        let date = pieces.date();
        let time = pieces.time().unwrap_or_default();
        let local = NaiveDate::from_ymd_opt(date.year().into(), date.month() as u32, date.day() as u32)?
            .and_hms_nano_opt(
                time.hour() as u32,
                time.minute() as u32,
                time.second() as u32,
                time.subsec_nanosecond() as u32,
            )?;
        Some(match pieces.to_numeric_offset() {
            Some(offset) => Moment::Instant((local - TimeDelta::seconds(offset.seconds().into())).and_utc()),
            None => Moment::Local(local),
        })
    }

    fn of_text(text: &str, zone: &Zone) -> Result<Moment> {
        let text = text.trim();
        let with_named_zone = || Some(Moment::Instant(string_to_datetime(&zone.rules, text).ok()?.to_utc()));
        // JDBC writes an offset after a date.
        let date = text.split_once(" +").or_else(|| text.split_once(" -")).map_or(text, |(date, _)| date);
        let day = |pattern| Some(Moment::Local(NaiveDate::parse_from_str(date, pattern).ok()?.into()));
        let found = Moment::of_iso(text).or_else(with_named_zone).or_else(|| day("%Y-%m-%d"));
        found.or_else(|| day("%Y%m%d").filter(|_| date.len() == "YYYYMMDD".len())).ok_or_else(|| {
            exec_datafusion_err!(
                "`{text}` is not a valid timestamp: write it as '2026-12-28 13:05:00Z', or use \
                 to_timestamp() with a pattern"
            )
        })
    }

    pub(super) fn instant(self, zone: &Zone) -> DateTime<Utc> {
        match self {
            Moment::Instant(instant) => instant,
            Moment::Local(local) => zone.instant(local),
        }
    }

    pub(crate) fn zoned(self, zone: &Zone) -> DateTime<FixedOffset> {
        zone.at(self.instant(zone))
    }

    pub(super) fn local(self, zone: &Zone) -> NaiveDateTime {
        match self {
            Moment::Instant(instant) => zone.at(instant).naive_local(),
            Moment::Local(local) => local,
        }
    }
}

fn nanos_of(unit: TimeUnit) -> i128 {
    match unit {
        TimeUnit::Second => 1_000_000_000,
        TimeUnit::Millisecond => 1_000_000,
        TimeUnit::Microsecond => 1_000,
        TimeUnit::Nanosecond => 1,
    }
}

/// The values of an array of texts, dates or times.
pub(crate) fn moments(values: &ArrayRef, zone: &Zone) -> Result<Vec<Option<Moment>>> {
    let unit = match values.data_type() {
        DataType::Timestamp(unit, _) | DataType::Time64(unit) => *unit,
        DataType::Time32(_) => return moments(&strictly(values, &DataType::Time64(TimeUnit::Nanosecond))?, zone),
        DataType::Date32 | DataType::Date64 => return moments(&strictly(values, &LOCAL)?, zone),
        _ => {
            return as_texts(values)?.iter().map(|text| text.map(|it| Moment::of_text(it, zone)).transpose()).collect();
        }
    };
    let moment = |count: i64| -> Result<Moment> {
        let found = match unit {
            TimeUnit::Second => DateTime::from_timestamp(count, 0),
            TimeUnit::Millisecond => DateTime::from_timestamp_millis(count),
            TimeUnit::Microsecond => DateTime::from_timestamp_micros(count),
            TimeUnit::Nanosecond => Some(DateTime::from_timestamp_nanos(count)),
        };
        let found = found.ok_or_else(|| exec_datafusion_err!("the timestamp is out of range: check its unit"))?;
        Ok(if is_instant(values.data_type()) { Moment::Instant(found) } else { Moment::Local(found.naive_utc()) })
    };
    let counts = strictly(values, &DataType::Int64)?;
    counts.as_primitive::<Int64Type>().iter().map(|count| count.map(moment).transpose()).collect()
}

/// The reverse of [`moments`].
pub(super) fn array(moments: Vec<Option<Moment>>, kind: &DataType, zone: &Zone) -> Result<ArrayRef> {
    let DataType::Timestamp(unit, _) = kind else { return strictly(&array(moments, &LOCAL, zone)?, kind) };
    let count = |moment: Moment| -> Result<i64> {
        let time = if is_instant(kind) { moment.instant(zone) } else { moment.local(zone).and_utc() };
        match unit {
            TimeUnit::Second => Ok(time.timestamp()),
            TimeUnit::Millisecond => Ok(time.timestamp_millis()),
            TimeUnit::Microsecond => Ok(time.timestamp_micros()),
            TimeUnit::Nanosecond => time
                .timestamp_nanos_opt()
                .ok_or_else(|| exec_datafusion_err!("{time} is out of range: use a year from 1678 to 2261")),
        }
    };
    let counts = moments.into_iter().map(|moment| moment.map(count).transpose()).collect::<Result<Int64Array>>()?;
    strictly(&(Arc::new(counts) as ArrayRef), kind)
}

/// A cast in this zone.
pub(super) fn convert(value: Expr, kind: &DataType, zone: &Zone) -> Expr {
    let target = kind.clone();
    let zone = zone.clone();
    Function::new("cast_time", kind.clone(), move |values| array(moments(&values[0], &zone)?, &target, &zone))
        .named_by_type()
        .call([value])
}

/// A `TRY_CAST` of a text in this zone.
pub(super) fn try_parse(text: Expr, kind: &DataType, zone: &Zone) -> Expr {
    let target = kind.clone();
    let zone = zone.clone();
    let has_nanos = matches!(kind, DataType::Timestamp(TimeUnit::Nanosecond, _));
    let parse = move |values: &[ArrayRef]| {
        let fits = |moment: &Moment| !has_nanos || moment.instant(&zone).timestamp_nanos_opt().is_some();
        let texts = as_texts(&values[0])?;
        array(texts.iter().map(|text| Moment::of_text(text?, &zone).ok().filter(fits)).collect(), &target, &zone)
    };
    Function::new("try_cast_time", kind.clone(), parse).named_by_type().call([text])
}

/// `AT TIME ZONE`: the wall clock of an instant, or the instant of a wall clock.
pub(super) fn at_time_zone(session: SessionZone) -> Function {
    fn reversed(kind: &DataType) -> DataType {
        if matches!(kind, DataType::Timestamp(_, None)) { instant_type() } else { LOCAL }
    }
    let compute = move |values: &[ArrayRef]| {
        let session = session.get();
        let kind = reversed(values[0].data_type());
        let mut zone = session.clone();
        let mut previous = None;
        let mut found = moments(&values[0], &session)?;
        let names = as_texts(&values[1])?;
        for (moment, name) in found.iter_mut().zip(&names) {
            if let Some(name) = name.filter(|name| previous.replace(*name) != Some(*name)) {
                zone = Zone::exactly(name).map_or_else(|| Zone::parse(name), Ok)?;
            }
            *moment = name.and(*moment).map(|moment| match is_instant(&kind) {
                true => Moment::Instant(moment.instant(&zone)),
                false => Moment::Local(zone.at(moment.instant(&session)).naive_local()),
            });
        }
        array(found, &kind, &session)
    };
    let function = Function::new("at_time_zone", LOCAL, compute).with_arguments(2).named_as_cast();
    function.returning(|kinds| kinds.first().map(reversed))
}

/// Rounds times to a multiple of their unit, where a cast to fewer digits would cut them.
pub(super) fn rounding() -> Function {
    let compute = |values: &[ArrayRef]| {
        let counts = strictly(&values[0], &DataType::Int64)?;
        let steps = strictly(&values[1], &DataType::Int64)?;
        let round =
            |(count, step): (i64, i64)| count.checked_add(step / 2)?.checked_div_euclid(step)?.checked_mul(step);
        let pairs = counts.as_primitive::<Int64Type>().iter().zip(steps.as_primitive::<Int64Type>());
        let rounded: Int64Array = pairs.map(|(count, step)| round(count.zip(step)?)).collect();
        strictly(&(Arc::new(rounded) as ArrayRef), values[0].data_type())
    };
    Function::new("round_time", LOCAL, compute)
        .with_arguments(2)
        .named_as_cast()
        .returning(|kinds| kinds.first().cloned())
}

/// Instants plus intervals. Arrow fails where the days lead to a time that the clocks skip or show twice.
pub(super) fn shift(kind: DataType, zone: Zone) -> Function {
    Function::new("shift_time", kind, move |values| {
        let spans = intervals(&values[1])?;
        let sum = |(moment, span)| {
            shifted(moment, span, &zone)
                .ok_or_else(|| exec_datafusion_err!("the timestamp is out of range: use a smaller interval"))
        };
        let pairs = moments(&values[0], &zone)?.into_iter().zip(&spans);
        let sums = pairs.map(|(moment, span)| moment.zip(span).map(sum).transpose()).collect::<Result<_>>()?;
        array(sums, values[0].data_type(), &zone)
    })
}

fn shifted(mut moment: Moment, span: IntervalMonthDayNano, zone: &Zone) -> Option<Moment> {
    if span.months != 0 || span.days != 0 {
        let step = if span.months < 0 { NaiveDateTime::checked_sub_months } else { NaiveDateTime::checked_add_months };
        let local = step(moment.local(zone), Months::new(span.months.unsigned_abs()))?;
        moment = Moment::Local(local.checked_add_signed(TimeDelta::days(span.days.into()))?);
    }
    moment.instant(zone).checked_add_signed(TimeDelta::nanoseconds(span.nanoseconds)).map(Moment::Instant)
}

/// Intervals as they are, and differences of times as days and a rest.
pub(super) fn intervals(values: &ArrayRef) -> Result<IntervalMonthDayNanoArray> {
    let DataType::Duration(unit) = values.data_type() else {
        return Ok(strictly(values, &INTERVAL)?.as_primitive::<IntervalMonthDayNanoType>().clone());
    };
    let day = i128::from(NANOS_PER_DAY);
    Ok(strictly(values, &DataType::Int64)?.as_primitive::<Int64Type>().unary(|count| {
        let nanos = i128::from(count) * nanos_of(*unit);
        IntervalMonthDayNano::new(0, (nanos / day) as i32, (nanos % day) as i64)
    }))
}

/// Intervals times numbers. A fraction of a month becomes days, and one of a day hours.
pub(super) fn scale(values: &[ArrayRef]) -> Result<ArrayRef> {
    let scaled = |(span, factor): (IntervalMonthDayNano, f64)| {
        let months = f64::from(span.months) * factor;
        let days = f64::from(span.days) * factor + months.fract() * f64::from(DAYS_PER_MONTH);
        let nanos = span.nanoseconds as f64 * factor + days.fract() * NANOS_PER_DAY as f64;
        if months.abs().max(days.abs()) < f64::from(i32::MAX) && nanos.abs() < i64::MAX as f64 {
            return Ok(IntervalMonthDayNano::new(months as i32, days as i32, (nanos / 1e3).round() as i64 * 1_000));
        }
        exec_err!("an interval is out of range: use a smaller factor")
    };
    let spans = intervals(&values[0])?;
    let factors = strictly(&values[1], &DataType::Float64)?;
    let pairs = spans.iter().zip(factors.as_primitive::<Float64Type>());
    let products = pairs.map(|(span, factor)| span.zip(factor).map(scaled).transpose());
    Ok(Arc::new(products.collect::<Result<IntervalMonthDayNanoArray>>()?))
}
