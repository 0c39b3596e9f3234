//! Converts a value of JSON to the type of a column, as generously as the usual readers of Hive.
//!
//! A number may come as a text, and a time in any [usual spelling](Time).
//!
//! Holds: a number is read from its digits. Only a fraction is ever rounded, to the precision of a `decimal`, a `float` or
//! a `double`. An integer that the type would change does not fit, nor does a number beyond its range.

use std::borrow::Cow;
use std::cmp::Ordering;

use crate::schema::ColumnType;
use crate::value::{Json, Number, Time, TimeUnit};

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
    pub fn convert(value: Json<'v>, kind: &ColumnType) -> Option<Scalar<'v>> {
        Scalar::convert_in(value, kind, None)
    }

    /// The same, with the unit of numbers that become dates or timestamps.
    pub fn convert_in(value: Json<'v>, kind: &ColumnType, unit: Option<TimeUnit>) -> Option<Scalar<'v>> {
        match kind {
            ColumnType::String => value.to_text().map(Scalar::Text),
            ColumnType::Binary => value.text().map(Scalar::Text),
            ColumnType::Date => Some(Scalar::Integer(Time::of_date(value, unit).ok()?.days())),
            ColumnType::Timestamp => Some(Scalar::Integer(Time::of(value, unit).ok()?.micros)),
            _ => parse(value.text().as_deref().map_or(value.as_written(), str::trim), kind),
        }
    }

    /// The same for the content of a string.
    pub fn of_text(text: impl Into<Cow<'v, str>>, kind: &ColumnType) -> Option<Scalar<'v>> {
        match kind {
            ColumnType::String | ColumnType::Binary => Some(Scalar::Text(text.into())),
            _ => parse(text.into().trim(), kind),
        }
    }

    /// An object as a map, in the order of its keys. `None` if a name does not fit, or two names are the same key.
    pub fn entries(object: Json<'v>, key: &ColumnType) -> Option<Vec<(Scalar<'v>, Json<'v>)>> {
        // NaN is equal to no key, and has no place in their order.
        let is_key = |key: &Scalar<'_>| !matches!(key, Scalar::Number(number) if number.is_nan());
        let entry = |(name, value)| Some((Scalar::of_text(name, key).filter(is_key)?, value));
        let mut entries: Vec<_> = object.members()?.into_iter().map(entry).collect::<Option<_>>()?;
        entries.sort_by(|(one, _), (other, _)| one.partial_cmp(other).unwrap_or(Ordering::Equal));
        entries.is_sorted_by(|(one, _), (other, _)| one < other).then_some(entries)
    }
}

/// A whole record as the column `_data` has it: its text, or else `\x` and its bytes in hex, as Postgres shows bytes.
pub fn data_text(data: &[u8]) -> Cow<'_, str> {
    match std::str::from_utf8(data) {
        Ok(text) if !data.contains(&0) => text.into(),
        _ => format!("\\x{}", base16ct::lower::encode_string(data)).into(),
    }
}

fn parse(text: &str, kind: &ColumnType) -> Option<Scalar<'static>> {
    let integer = || text.parse::<i64>().ok().or_else(|| Number::parse(text)?.integer());
    Some(match kind {
        ColumnType::Boolean if text.eq_ignore_ascii_case("true") => Scalar::Boolean(true),
        ColumnType::Boolean if text.eq_ignore_ascii_case("false") => Scalar::Boolean(false),
        ColumnType::TinyInt => Scalar::Integer(i8::try_from(integer()?).ok()?.into()),
        ColumnType::SmallInt => Scalar::Integer(i16::try_from(integer()?).ok()?.into()),
        ColumnType::Int => Scalar::Integer(i32::try_from(integer()?).ok()?.into()),
        ColumnType::BigInt => Scalar::Integer(integer()?),
        ColumnType::Float => floating(text, text.parse::<f32>().ok()?.into(), f32::MANTISSA_DIGITS)?,
        ColumnType::Double => floating(text, text.parse().ok()?, f64::MANTISSA_DIGITS)?,
        ColumnType::Date => Scalar::Integer(Time::of_text(text, None).ok()?.days()),
        ColumnType::Timestamp => Scalar::Integer(Time::of_text(text, None).ok()?.micros),
        ColumnType::Decimal { precision, scale } => {
            let fits = |unscaled: &i128| unscaled.unsigned_abs() < 10u128.pow((*precision).into());
            Scalar::Decimal(Number::parse(text)?.shifted(*scale).filter(fits)?)
        }
        _ => return None,
    })
}

/// The `nearest` number with so many bits, if it may stand for the text.
fn floating(text: &str, nearest: f64, mantissa_bits: u32) -> Option<Scalar<'static>> {
    let is_ordinary = nearest != 0.0 && nearest.abs() < (1_u64 << mantissa_bits) as f64;
    let fits = is_ordinary
        || match Number::parse(text) {
            Some(number) if nearest == 0.0 => number.sign() == 0,
            Some(number) if number.is_written_as_integer() => number.is_spelling_of(nearest),
            Some(_) => nearest.is_finite(),
            // `NaN` or `Infinity`.
            None => !text.bytes().any(|byte| byte.is_ascii_digit()),
        };
    fits.then_some(Scalar::Number(nearest))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::rows::Cell;

    fn converted(value: impl ToString, kind: &str) -> Option<Cell> {
        let kind = kind.parse().unwrap();
        Cell::of(Scalar::convert(Json::parse(&value.to_string()).unwrap(), &kind)?, &kind)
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

    #[test]
    fn numbers_are_read_from_their_text() {
        assert_eq!(converted("94.95886283158103", "double"), Some(Cell::Double(94.95886283158103)));
        assert_eq!(converted("99999999999999.99", "decimal(18,2)"), Some(Cell::Int64(9_999_999_999_999_999)));
        assert_eq!(converted(r#""1.5E+2""#, "decimal(5,2)"), Some(Cell::Int64(15_000)));
        assert_eq!(converted("9007199254740993.0", "bigint"), Some(Cell::Int64(9_007_199_254_740_993)));
        assert_eq!(converted("18446744073709551616.10", "string"), Some(Cell::text("18446744073709551616.10".into())));
    }

    #[test]
    fn a_number_that_would_become_another_one_does_not_fit() {
        for (number, kind) in [
            ("1.0000000000000000001", "bigint"),
            ("9007199254740993", "double"),
            ("16777217", "float"),
            ("1e39", "float"),
            ("1e-60", "float"),
            (r#""1e400""#, "double"),
            ("1e99999999999", "double"),
        ] {
            assert_eq!(converted(number, kind), None, "{number}");
        }
        assert_eq!(Scalar::entries(Json(r#"{"1": 1, "01": 2}"#), &ColumnType::Int), None);
    }
}
