//! The partition transforms of Iceberg's specification. Pure.
//!
//! Holds: a value gets the partition that every other engine computes for it. Otherwise a query would skip its file.

use std::fmt;

use jiff::SignedDuration;
use jiff::civil::{Date, date};
use thalweg_formats::ColumnType;

use super::value::{PartitionValue, ValueType, decimal_to_bytes};

const HOUR_MICROS: i64 = 3_600_000_000;
const EPOCH: Date = date(1970, 1, 1);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Transform {
    Identity,
    Year,
    Month,
    Day,
    Hour,
    /// With the number of buckets, which is positive.
    Bucket(i32),
    /// With the width, which is positive.
    Truncate(i32),
    /// Always null. It replaces a partition field that was dropped in format version 1.
    Void,
}

impl Transform {
    /// Parses the spelling of a partition spec, such as `bucket[16]`.
    pub(crate) fn parse(text: &str) -> Option<Transform> {
        match text.split_once('[') {
            Some((name, rest)) => Transform::new(name, Some(rest.strip_suffix(']')?)),
            None => Transform::new(text, None),
        }
    }

    pub(crate) fn new(name: &str, argument: Option<&str>) -> Option<Transform> {
        let positive = |text: &str| text.parse().ok().filter(|number: &i32| *number > 0);
        Some(match (name.to_lowercase().as_str(), argument) {
            ("identity", None) => Transform::Identity,
            ("year", None) => Transform::Year,
            ("month", None) => Transform::Month,
            ("day", None) => Transform::Day,
            ("hour", None) => Transform::Hour,
            ("bucket", Some(count)) => Transform::Bucket(positive(count)?),
            ("truncate", Some(width)) => Transform::Truncate(positive(width)?),
            ("void", None) => Transform::Void,
            _ => return None,
        })
    }

    pub(crate) fn name(self) -> &'static str {
        match self {
            Transform::Identity => "identity",
            Transform::Year => "year",
            Transform::Month => "month",
            Transform::Day => "day",
            Transform::Hour => "hour",
            Transform::Bucket(_) => "bucket",
            Transform::Truncate(_) => "truncate",
            Transform::Void => "void",
        }
    }

    pub(crate) fn is_temporal(self) -> bool {
        matches!(self, Transform::Year | Transform::Month | Transform::Day | Transform::Hour)
    }

    /// `None` if the transform is not supported for columns of this type.
    pub(crate) fn result_type(self, source: &ColumnType) -> Option<ValueType> {
        use ColumnType::{BigInt, Binary, Date, Decimal, Int, String, Timestamp};
        match (self, source) {
            (Transform::Identity, _) | (Transform::Truncate(_), Int | BigInt | Decimal { .. } | String | Binary) => {
                ValueType::of(source)
            }
            (Transform::Day, Date | Timestamp) => Some(ValueType::Date),
            (Transform::Year | Transform::Month, Date | Timestamp)
            | (Transform::Hour, Timestamp)
            | (Transform::Bucket(_), Int | BigInt | Decimal { .. } | Date | Timestamp | String | Binary) => {
                Some(ValueType::Int)
            }
            (Transform::Void, _) => ValueType::of(source).or(Some(ValueType::Int)),
            _ => None,
        }
    }

    /// Transforms a value of a [supported](Transform::result_type) type. `None` if the result is out of range.
    pub(crate) fn apply(self, value: PartitionValue, source: &ColumnType) -> Option<PartitionValue> {
        use PartitionValue::{Integer, Null};
        let days = |time: i64| if *source == ColumnType::Date { time } else { time.div_euclid(24 * HOUR_MICROS) };
        Some(match (self, value) {
            (Transform::Void, _) | (_, Null) => Null,
            (Transform::Identity, value) => value,
            (Transform::Year, Integer(time)) => Integer(months(days(time))?.div_euclid(12)),
            (Transform::Month, Integer(time)) => Integer(months(days(time))?),
            (Transform::Day, Integer(time)) => Integer(days(time)),
            (Transform::Hour, Integer(micros)) => Integer(micros.div_euclid(HOUR_MICROS)),
            (Transform::Bucket(count), value) => Integer(((hash(&value)? & i32::MAX) % count).into()),
            (Transform::Truncate(width), value) => truncate(value, width)?,
            _ => return None,
        })
    }
}

/// The spelling of a partition spec.
impl fmt::Display for Transform {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Transform::Bucket(argument) | Transform::Truncate(argument) => write!(f, "{}[{argument}]", self.name()),
            _ => f.write_str(self.name()),
        }
    }
}

/// Converts days since 1970 to months since 1970.
fn months(days: i64) -> Option<i64> {
    let date = EPOCH.checked_add(SignedDuration::from_secs(days.checked_mul(86_400)?)).ok()?;
    Some(i64::from(date.year() - EPOCH.year()) * 12 + i64::from(date.month() - 1))
}

fn hash(value: &PartitionValue) -> Option<i32> {
    let murmur = |mut bytes: &[u8]| murmur3::murmur3_32(&mut bytes, 0).ok().map(u32::cast_signed);
    match value {
        PartitionValue::Integer(number) => murmur(&number.to_le_bytes()),
        PartitionValue::Decimal(unscaled) => murmur(&decimal_to_bytes(*unscaled)),
        PartitionValue::Text(text) => murmur(text.as_bytes()),
        PartitionValue::Bytes(bytes) => murmur(bytes),
        PartitionValue::Null | PartitionValue::Boolean(_) => None,
    }
}

fn truncate(value: PartitionValue, width: i32) -> Option<PartitionValue> {
    use PartitionValue::{Boolean, Bytes, Decimal, Integer, Null, Text};
    match value {
        Integer(number) => number.checked_sub(number.rem_euclid(width.into())).map(Integer),
        Decimal(unscaled) => unscaled.checked_sub(unscaled.rem_euclid(width.into())).map(Decimal),
        Text(text) => Some(Text(text.chars().take(width as usize).collect())),
        Bytes(bytes) => Some(Bytes(bytes.iter().copied().take(width as usize).collect())),
        Null | Boolean(_) => None,
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::PartitionValue::{Bytes, Decimal, Integer, Text};
    use super::*;

    #[test]
    fn hashes_match_the_test_vectors_of_the_specification() {
        for (value, expected) in [
            (Integer(34), 2_017_239_379),
            (Decimal(1_420), -500_754_589),
            // 2017-11-16, then 22:31:08 on that day, then one microsecond later.
            (Integer(17_486), -653_330_422),
            (Integer(1_510_871_468_000_000), -2_047_944_441),
            (Integer(1_510_871_468_000_001), -1_207_196_810),
            (Text("iceberg".to_owned()), 1_210_000_089),
            (Bytes(vec![0, 1, 2, 3]), -188_683_207),
        ] {
            assert_eq!(hash(&value), Some(expected), "{value:?}");
        }
    }

    #[test]
    fn truncation_matches_the_examples_of_the_specification() {
        for (value, width, expected) in [
            (Integer(1), 10, Integer(0)),
            (Integer(-1), 10, Integer(-10)),
            (Decimal(1_065), 50, Decimal(1_050)),
            (Text("iceberg".to_owned()), 3, Text("ice".to_owned())),
            (Bytes(vec![1, 2, 3, 4, 5]), 3, Bytes(vec![1, 2, 3])),
        ] {
            assert_eq!(truncate(value, width), Some(expected));
        }
    }

    proptest! {
        #[test]
        fn a_whole_day_belongs_to_its_month_and_year(year in 1..=9_999_i16, month in 1..=12_i8, is_last: bool) {
            let first = date(year, month, 1);
            let days = if is_last { first.last_of_month() } else { first }.duration_since(EPOCH).as_hours() / 24;
            let years = i64::from(year) - 1970;
            for (time, kind) in [
                (days, ColumnType::Date),
                (days * 24 * HOUR_MICROS, ColumnType::Timestamp),
                ((days + 1) * 24 * HOUR_MICROS - 1, ColumnType::Timestamp),
            ] {
                let found = [Transform::Year, Transform::Month, Transform::Day].map(|it| it.apply(Integer(time), &kind));
                prop_assert_eq!(found, [years, years * 12 + i64::from(month) - 1, days].map(|it| Some(Integer(it))));
            }
        }
    }
}
