//! Converts a value of JSON to the type of a column, as generously as the usual readers of Hive.
//!
//! A number may come as a text. A time may be RFC 3339, `yyyy-MM-dd HH:mm:ss` in UTC, or a number since 1970, whose size
//! tells seconds from milliseconds, microseconds and nanoseconds. Digits of a decimal that do not fit behind the point
//! are rounded.

use std::borrow::Cow;

use jiff::Timestamp;
use jiff::civil::DateTime;
use jiff::tz::Offset;
use serde_json::Value;

use crate::schema::ColumnType;

const DAY_SECONDS: i64 = 86_400;

/// The value of a column that is not nested. Only values of the same column have a meaningful order.
#[derive(Clone, Debug, PartialEq, PartialOrd)]
pub enum Scalar<'v> {
    /// Of a `string`, or the bytes of a `binary`.
    Text(Cow<'v, str>),
    /// Of a `boolean`.
    Boolean(bool),
    /// Within the range of its type. A `date` counts the days since 1970, a `timestamp` the microseconds.
    Integer(i64),
    /// Of a `float` or a `double`.
    Number(f64),
    /// The digits of a `decimal`, without its point.
    Decimal(i128),
}

impl<'v> Scalar<'v> {
    /// A value that is not null, as a column of this type has it; `None` if it does not fit.
    pub fn convert(value: &'v Value, kind: &ColumnType) -> Option<Scalar<'v>> {
        Some(match kind {
            ColumnType::String => Scalar::Text(value.as_str().map_or_else(|| value.to_string().into(), Cow::Borrowed)),
            ColumnType::Binary => Scalar::Text(value.as_str()?.into()),
            ColumnType::Boolean => Scalar::Boolean(match value {
                Value::Bool(is_true) => *is_true,
                Value::String(text) => text.trim().to_ascii_lowercase().parse().ok()?,
                _ => return None,
            }),
            ColumnType::TinyInt => Scalar::Integer(i8::try_from(integer(value)?).ok()?.into()),
            ColumnType::SmallInt => Scalar::Integer(i16::try_from(integer(value)?).ok()?.into()),
            ColumnType::Int => Scalar::Integer(i32::try_from(integer(value)?).ok()?.into()),
            ColumnType::BigInt => Scalar::Integer(integer(value)?),
            ColumnType::Float | ColumnType::Double => Scalar::Number(number(value)?),
            ColumnType::Date => Scalar::Integer(time(value)?.as_second().div_euclid(DAY_SECONDS)),
            ColumnType::Timestamp => Scalar::Integer(time(value)?.as_microsecond()),
            ColumnType::Decimal { precision, scale } => Scalar::Decimal(decimal(value, *precision, *scale)?),
            ColumnType::Array(_) | ColumnType::Map(..) | ColumnType::Struct(_) => return None,
        })
    }
}

/// A whole record as the column `_data` has it: its text, or else `\x` and its bytes in hex, as Postgres shows bytes.
pub fn data_text(data: &[u8]) -> Cow<'_, str> {
    match std::str::from_utf8(data) {
        Ok(text) if !data.contains(&0) => text.into(),
        _ => format!("\\x{}", base16ct::lower::encode_string(data)).into(),
    }
}

fn integer(value: &Value) -> Option<i64> {
    match value {
        Value::String(text) => text.trim().parse().ok(),
        Value::Number(number) => number.as_i64().or_else(|| whole(number.as_f64()?)),
        _ => None,
    }
}

/// Integers that some programs write as `1.0` or `1e3`. Larger ones may have lost digits.
fn whole(number: f64) -> Option<i64> {
    (number.fract() == 0.0 && number.abs() < 9e15).then_some(number as i64)
}

fn number(value: &Value) -> Option<f64> {
    match value {
        Value::String(text) => text.trim().parse().ok(),
        other => other.as_f64(),
    }
}

fn time(value: &Value) -> Option<Timestamp> {
    match value {
        Value::Number(number) => match number.as_i64() {
            Some(whole) => since_epoch(whole),
            None => Timestamp::from_nanosecond((number.as_f64()? * 1e3).round() as i128 * 1_000_000).ok(),
        },
        Value::String(text) => {
            let text = text.trim();
            let local = || text.parse::<DateTime>().or_else(|_| DateTime::strptime("%Y-%m-%d %H:%M:%S%.f", text));
            text.parse::<Timestamp>()
                .ok()
                .or_else(|| text.parse().ok().and_then(since_epoch))
                .or_else(|| Offset::UTC.to_timestamp(local().ok()?).ok())
        }
        _ => None,
    }
}

/// Seconds reach the year 5138, and milliseconds begin in 1973.
fn since_epoch(number: i64) -> Option<Timestamp> {
    match number.unsigned_abs() {
        0..100_000_000_000 => Timestamp::from_second(number).ok(),
        100_000_000_000..100_000_000_000_000 => Timestamp::from_millisecond(number).ok(),
        100_000_000_000_000..100_000_000_000_000_000 => Timestamp::from_microsecond(number).ok(),
        _ => Timestamp::from_nanosecond(number.into()).ok(),
    }
}

fn decimal(value: &Value, precision: u8, scale: u8) -> Option<i128> {
    let unscaled = match value {
        Value::String(text) => unscaled(text.trim(), scale)?,
        Value::Number(number) if number.is_f64() => unscaled(&number.as_f64()?.to_string(), scale)?,
        Value::Number(number) => unscaled(&number.to_string(), scale)?,
        _ => return None,
    };
    (unscaled.unsigned_abs() < 10u128.pow(precision.into())).then_some(unscaled)
}

/// The number without its point, with `scale` digits after it.
fn unscaled(text: &str, scale: u8) -> Option<i128> {
    let (is_negative, digits) = match text.strip_prefix('-') {
        Some(digits) => (true, digits),
        None => (false, text.strip_prefix('+').unwrap_or(text)),
    };
    let (whole, fraction) = digits.split_once('.').unwrap_or((digits, ""));
    let mut all = whole.bytes().chain(fraction.bytes());
    if digits.len() > 100 || whole.len() + fraction.len() == 0 || !all.all(|byte| byte.is_ascii_digit()) {
        return None;
    }
    let scale = usize::from(scale);
    let (kept, dropped) = fraction.split_at(fraction.len().min(scale));
    let shifted: i128 = format!("0{whole}{kept:0<scale$}").parse().ok()?;
    let rounded = shifted + i128::from(dropped.as_bytes().first().is_some_and(|digit| *digit >= b'5'));
    Some(if is_negative { -rounded } else { rounded })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::rows::Cell;

    fn converted(value: Value, kind: &str) -> Option<Cell> {
        Cell::convert(&value, &kind.parse().unwrap())
    }

    #[test]
    fn numbers_may_be_texts_and_must_fit() {
        assert_eq!(converted(json!("42"), "int"), Some(Cell::Int32(42)));
        assert_eq!(converted(json!(1.0), "bigint"), Some(Cell::Int64(1)));
        assert_eq!(converted(json!(1.5), "bigint"), None);
        assert_eq!(converted(json!(128), "tinyint"), None);
        assert_eq!(converted(json!(3_000_000_000_u32), "int"), None);
        assert_eq!(converted(json!("1.5"), "double"), Some(Cell::Double(1.5)));
        assert_eq!(converted(json!("True"), "boolean"), Some(Cell::Boolean(true)));
        assert_eq!(converted(json!(1), "boolean"), None);
        assert_eq!(converted(json!({"a": 1}), "string"), Some(Cell::text("{\"a\":1}".to_owned())));
    }

    #[test]
    fn times_have_many_forms() {
        let micros = Some(Cell::Int64(1_565_382_027_500_000));
        for time in [
            json!("2019-08-09T20:20:27.5Z"),
            json!("2019-08-09T22:20:27.500+02:00"),
            json!("2019-08-09T22:20:27.500+0200"),
            json!("2019-08-09 20:20:27.5"),
            json!("2019-8-9 20:20:27.5"),
            json!(1_565_382_027.5),
            json!(1_565_382_027_500_i64),
            json!("1565382027500"),
            json!(1_565_382_027_500_000_i64),
            json!(1_565_382_027_500_000_000_i64),
        ] {
            assert_eq!(converted(time.clone(), "timestamp"), micros, "{time}");
            assert_eq!(converted(time, "date"), Some(Cell::Int32(18_117)));
        }
        assert_eq!(converted(json!("2019-08-09"), "date"), Some(Cell::Int32(18_117)));
        assert_eq!(converted(json!("1969-12-31"), "date"), Some(Cell::Int32(-1)));
        assert_eq!(converted(json!("yesterday"), "timestamp"), None);
    }

    #[test]
    fn decimals_keep_their_digits_and_are_rounded_behind_them() {
        let decimal = |value| match converted(value, "decimal(5,2)") {
            Some(Cell::Int64(unscaled)) => Some(unscaled),
            other => other.map(|_| unreachable!()),
        };
        assert_eq!(decimal(json!("12.34")), Some(1_234));
        assert_eq!(decimal(json!(0.1 + 0.2)), Some(30));
        assert_eq!(decimal(json!(-1.005)), Some(-101));
        assert_eq!(decimal(json!(7)), Some(700));
        assert_eq!(decimal(json!(999.99)), Some(99_999));
        for refused in [json!(1000), json!(999.995), json!("1,5"), json!("."), json!(""), json!("1e3"), json!(true)] {
            assert_eq!(decimal(refused.clone()), None, "{refused}");
        }
        let long = converted(json!("-12345678901234567890.5"), "decimal(30,1)");
        assert_eq!(long, Some(Cell::Fixed((-123_456_789_012_345_678_905_i128).to_be_bytes().to_vec().into())));
    }
}
