//! The `::CONVERSION` of a rule, with which the user states what a record leaves open.

use std::str::FromStr;

use bigdecimal::{BigDecimal, ToPrimitive};
use thalweg_formats::{ColumnType, Json, TimeUnit};

use crate::value::logical::{self, Logical};
use crate::value::spelling::{self, read_bytes, shown};
use crate::value::time;

const CHOICES: &str = "the conversion must be s, ms, us, ns, ticks, days, time(UNIT), duration, duration(UNIT), \
    decimal(SCALE), number, text, base64, hex, bytes, uuid, int32be, int64be or float64be";
/// Bounds the arithmetic on a timestamp with a fraction or an exponent.
const TIME_DIGITS_MAX: usize = 40;
/// .NET counts time in steps of this length since the year 1.
const TICK_NANOS: i128 = 100;
const TICKS_AT_1970: i128 = 621_355_968_000_000_000;
/// `DateTime.MaxValue`, the end of the year 9999.
const TICKS_MAX: i128 = 3_155_378_975_999_999_999;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Conversion {
    Logical(Logical),
    Ticks,
    Number,
    Text,
    Base64,
    Hex,
    Bytes,
    Uuid,
    Int32,
    Int64,
    Float64,
}

impl FromStr for Conversion {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Conversion, &'static str> {
        let text = text.to_lowercase();
        let unit = |name: &str| name.parse::<TimeUnit>().map_err(|_| CHOICES);
        Ok(match text.strip_suffix(')').and_then(|call| call.split_once('(')).unwrap_or((text.as_str(), "")) {
            ("ticks", "") => Conversion::Ticks,
            ("number", "") => Conversion::Number,
            ("text", "") => Conversion::Text,
            ("base64", "") => Conversion::Base64,
            ("hex", "") => Conversion::Hex,
            ("bytes", "") => Conversion::Bytes,
            ("uuid", "") => Conversion::Uuid,
            ("int32be", "") => Conversion::Int32,
            ("int64be", "") => Conversion::Int64,
            ("float64be", "") => Conversion::Float64,
            call => Conversion::Logical(match call {
                ("decimal", scale) => {
                    Logical::Decimal { precision: None, scale: scale.parse::<i8>().map_err(|_| CHOICES)?.into() }
                }
                ("time", name) => Logical::Time { unit: unit(name)?, has_zone: false },
                ("duration", "") => Logical::Duration(TimeUnit::Microseconds),
                ("duration", name) => Logical::Duration(unit(name)?),
                _ if unit(&text)? == TimeUnit::Days => Logical::Date,
                _ => Logical::Timestamp { unit: unit(&text)?, has_zone: true },
            }),
        })
    }
}

impl Conversion {
    /// Whether it reads a key or a header as bytes, even if those happen to be valid text.
    pub(super) fn reads_bytes(self) -> bool {
        matches!(self, Self::Bytes | Self::Uuid | Self::Int32 | Self::Int64 | Self::Float64)
    }

    /// Whether it reads the key without looking for a schema id or JSON in it.
    pub(super) fn reads_raw_key(self) -> bool {
        self.reads_bytes() || self == Conversion::Text
    }

    /// The type of its results in a file and in PostgreSQL.
    pub(super) fn types(self) -> Option<(ColumnType, String)> {
        let (kind, postgres) = match self {
            Conversion::Logical(logical) => return Some((logical.column_type(), logical.postgres_type())),
            Conversion::Ticks => {
                return Conversion::Logical(Logical::Timestamp { unit: TimeUnit::Nanoseconds, has_zone: true }).types();
            }
            Conversion::Number => return None,
            Conversion::Text => (ColumnType::String, "text"),
            Conversion::Base64 | Conversion::Hex | Conversion::Bytes => (ColumnType::Binary, "bytea"),
            Conversion::Uuid => (ColumnType::String, "uuid"),
            Conversion::Int32 => (ColumnType::Int, "integer"),
            Conversion::Int64 => (ColumnType::BigInt, "bigint"),
            Conversion::Float64 => (ColumnType::Double, "double precision"),
        };
        Some((kind, postgres.to_owned()))
    }

    /// Converts one value that is written as JSON.
    pub(super) fn apply(self, json: &str) -> Result<String, String> {
        Json::parse(json).ok().and_then(|value| self.convert(value)).ok_or_else(|| {
            let expected = match self {
                Conversion::Logical(Logical::Decimal { .. }) => "a decimal in base64",
                Conversion::Logical(_) => "a number of that unit, within the years 0 to 9999",
                Conversion::Ticks => "a whole number of .NET ticks, within the years 1 to 9999",
                Conversion::Number => "a number",
                Conversion::Text => "valid Unicode",
                Conversion::Base64 => "base64",
                Conversion::Hex => "hex digits",
                Conversion::Bytes => "bytes",
                Conversion::Uuid => "a UUID",
                Conversion::Int32 => "4 bytes",
                Conversion::Int64 | Conversion::Float64 => "8 bytes",
            };
            format!("expected {expected}, but found {}", shown(json))
        })
    }

    fn convert(self, value: Json<'_>) -> Option<String> {
        let bytes = || read_bytes(value).or_else(|| Some(value.text()?.as_bytes().to_vec()));
        Some(match self {
            _ if value.is_null() => value.as_written().to_owned(),
            Conversion::Text => spelling::string(&value.to_text()?),
            _ if value.is_array() => return None,
            Conversion::Logical(Logical::Decimal { .. }) if value.is_object() => {
                Logical::VariableDecimal.convert(value)?
            }
            _ if value.is_object() => return None,
            Conversion::Logical(logical) => {
                convert_logical(logical, value).filter(|json| !is_distant(logical, json))?
            }
            Conversion::Ticks => {
                let ticks = value.to_text()?.parse::<i128>().ok().filter(|ticks| (0..=TICKS_MAX).contains(ticks))?;
                spelling::string(&time::timestamp((ticks - TICKS_AT_1970) * TICK_NANOS))
            }
            Conversion::Number => match &*value.to_text()? {
                // Debezium's `decimal.handling.mode=string`.
                "NAN" | "NaN" => spelling::float(f64::NAN),
                text => unpadded_number(text.trim_ascii())?,
            },
            Conversion::Base64 => spelling::bytes(&spelling::read_base64(value)?),
            Conversion::Hex => {
                let text = value.text()?;
                let digits = text.strip_prefix("\\x").or_else(|| text.strip_prefix("0x")).unwrap_or(&text);
                spelling::bytes(&base16ct::mixed::decode_vec(digits).ok()?)
            }
            Conversion::Bytes => spelling::bytes(&bytes()?),
            Conversion::Uuid => {
                let of_text = || base16ct::mixed::decode_vec(String::from_utf8(bytes()?).ok()?.replace('-', "")).ok();
                spelling::string(&logical::uuid(bytes()?).or_else(|| logical::uuid(of_text()?))?)
            }
            Conversion::Int32 => i32::from_be_bytes(read_bytes(value)?.try_into().ok()?).to_string(),
            Conversion::Int64 => i64::from_be_bytes(read_bytes(value)?.try_into().ok()?).to_string(),
            Conversion::Float64 => spelling::float(f64::from_be_bytes(read_bytes(value)?.try_into().ok()?)),
        })
    }
}

/// The JSON for a number that may have a plus sign or leading zeros.
fn unpadded_number(text: &str) -> Option<String> {
    let sign = if text.starts_with('-') { "-" } else { "" };
    let mut digits = text.strip_prefix(['-', '+']).unwrap_or(text);
    while matches!(digits.as_bytes(), [b'0', b'0'..=b'9', ..]) {
        digits = &digits[1..];
    }
    let json = format!("{sign}{digits}");
    let is_number = digits.starts_with(|first: char| first.is_ascii_digit()) && Json::parse(&json).is_ok();
    is_number.then_some(json)
}

fn convert_logical(logical: Logical, value: Json<'_>) -> Option<String> {
    let text = value.to_text()?;
    let is_number = thalweg_formats::Number::parse(&text).is_some();
    let is_fraction = is_number && spelling::read_integer(value).is_none();
    let text = match logical {
        Logical::Timestamp { unit, .. } if is_fraction => time::timestamp(exact_nanos(&text, unit)?),
        Logical::Time { unit, .. } if is_fraction => time::time_of_day(exact_nanos(&text, unit)?),
        Logical::Date if is_fraction => return None,
        Logical::Duration(unit) => {
            let duration = if is_number { time::duration(exact_nanos(&text, unit)?).into() } else { text };
            // Stating that there are no months makes a long duration acceptable to an `interval` column.
            if duration.contains(['Y', 'M']) { duration.into_owned() } else { duration.replacen('P', "P0M", 1) }
        }
        _ => return logical.convert(value),
    };
    Some(spelling::string(&text))
}

/// Whether the year has a sign, which almost always means that the unit is wrong.
fn is_distant(logical: Logical, json: &str) -> bool {
    matches!(logical, Logical::Date | Logical::Timestamp { .. })
        && matches!(json.as_bytes(), [b'"', b'+' | b'-', b'0'..=b'9', ..])
}

fn exact_nanos(number: &str, unit: TimeUnit) -> Option<i128> {
    let number: BigDecimal = (number.len() <= TIME_DIGITS_MAX).then(|| number.parse().ok())??;
    let is_bounded = number.fractional_digit_count().unsigned_abs() <= TIME_DIGITS_MAX as u64;
    let nanos = is_bounded.then(|| number * BigDecimal::from(time::nanos(1, unit)))?;
    nanos.to_i128().filter(|whole| nanos.is_integer() && whole.checked_abs().is_some())
}
