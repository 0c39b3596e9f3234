//! Logical types: the meaning that Avro, Protobuf, Kafka Connect or Debezium gives to a number, bytes or a record.

use serde_json::Value;
use thalweg_formats::TimeUnit::{self, Microseconds, Milliseconds, Nanoseconds};
use thalweg_formats::{ColumnType, Json};

use super::spelling::{self, read_binary, read_integer};
use super::time::{self, SECOND_NANOS};

/// The most digits of a `decimal` column.
const PRECISION_MAX: i64 = 38;
/// Debezium declares a far greater length for an unlimited `bit varying`.
const BITS_MAX: usize = 64 * 1024;
/// What Debezium sends for PostgreSQL's infinite values, depending on its version and the unit.
const INFINITE_DAYS: [i64; 3] = [2_146_033_979, -2_147_472_692, -622_191_234];
const NEGATIVE_INFINITE_DAYS: [i64; 2] = [-2_147_472_691, -625_821_272];
const INFINITE_TIMES: [i64; 3] = [i64::MAX, 9_223_372_036_825_200_000, 9_223_372_036_825_200];
const NEGATIVE_INFINITE_TIMES: [i64; 3] = [i64::MIN, -9_223_372_036_832_400_000, -9_223_372_036_832_400];
/// In a fine unit, the same counts are ordinary times. Infinity is at least 250,000 years away.
const INFINITE_NANOS_MIN: i128 = 250_000 * 365 * 86_400 * SECOND_NANOS;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Logical {
    /// Bytes with the unscaled number.
    Decimal { precision: Option<u32>, scale: i32 },
    /// A record with `scale` and `value`.
    VariableDecimal,
    /// Days since 1970, a string, or a record of parts.
    Date,
    /// A count since midnight, a string, or a record of parts.
    Time { unit: TimeUnit, has_zone: bool },
    /// A count since 1970, a string, or a record of parts.
    Timestamp { unit: TimeUnit, has_zone: bool },
    /// A count, Avro's twelve bytes, or a record of parts.
    Duration(TimeUnit),
    /// Little-endian bytes.
    Bits { length: usize },
    /// A string or sixteen bytes.
    Uuid,
    /// A value that needs no conversion, and its type in PostgreSQL.
    Verbatim(&'static str),
}

impl Logical {
    /// The type for the name of a Kafka Connect schema.
    pub(crate) fn of_connect(name: &str, parameters: &Value) -> Option<Logical> {
        let parameter = |name: &str| parameters[name].as_str()?.parse::<i32>().ok();
        let packages = ["io.debezium.time.", "io.debezium.data.", "org.apache.kafka.connect.data."];
        let name = packages.iter().find_map(|package| name.strip_prefix(package))?;
        let prefixes =
            [("Micro", Microseconds), ("Nano", Nanoseconds), ("Iso", Nanoseconds), ("Structured", Nanoseconds)];
        let prefixed = prefixes.into_iter().find_map(|(prefix, unit)| Some((name.strip_prefix(prefix)?, unit)));
        let (name, unit) = prefixed.unwrap_or((name, Milliseconds));
        let has_zone = name.starts_with("Zoned");
        Some(match name {
            "Decimal" => Logical::Decimal {
                precision: parameter("connect.decimal.precision").map(i32::unsigned_abs),
                scale: parameter("scale")?,
            },
            "VariableScaleDecimal" => Logical::VariableDecimal,
            "Date" => Logical::Date,
            "Time" | "ZonedTime" => Logical::Time { unit, has_zone },
            "Timestamp" | "ZonedTimestamp" => Logical::Timestamp { unit, has_zone },
            "Duration" | "Interval" => Logical::Duration(unit),
            "Bits" => Logical::Bits { length: parameter("length")?.try_into().ok()? },
            "Uuid" => Logical::Uuid,
            "Json" => Logical::Verbatim("jsonb"),
            "Xml" => Logical::Verbatim("xml"),
            "Tsvector" => Logical::Verbatim("tsvector"),
            "geometry.Point" => Logical::Verbatim("point"),
            "geometry.Circle" => Logical::Verbatim("circle"),
            "geometry.Line" => Logical::Verbatim("line"),
            _ => return None,
        })
    }

    /// The JSON that states the value without its schema; `None` if the value is not of this type.
    pub(crate) fn convert(self, value: Json<'_>) -> Option<String> {
        let text = match self {
            Logical::Verbatim(_) => return Some(value.as_written().to_owned()),
            // Kafka Connect's `decimal.format=NUMERIC`.
            Logical::Decimal { .. } if value.number().is_some() => return Some(value.as_written().to_owned()),
            Logical::Decimal { scale, .. } => return spelling::decimal(&read_binary(value)?, scale.into()),
            Logical::VariableDecimal => {
                return spelling::decimal(&read_binary(value.get("value")?)?, read_integer(value.get("scale")?)?);
            }
            Logical::Bits { length } => bits(&read_binary(value)?, length)?,
            Logical::Uuid => spelling::read_bytes(value).map_or_else(|| value.text().map(String::from), uuid)?,
            _ if value.is_object() => self.time_of_parts(value)?,
            _ => read_integer(value).map_or_else(|| self.time_of_string(value), |count| self.time_of_count(count))?,
        };
        Some(spelling::string(&text))
    }

    fn time_of_count(self, count: i64) -> Option<String> {
        Some(match self {
            Logical::Date if INFINITE_DAYS.contains(&count) => "infinity".to_owned(),
            Logical::Date if NEGATIVE_INFINITE_DAYS.contains(&count) => "-infinity".to_owned(),
            Logical::Date => time::date(count.into()),
            Logical::Timestamp { unit, .. } => match time::nanos(count, unit) {
                nanos if nanos > INFINITE_NANOS_MIN && INFINITE_TIMES.contains(&count) => "infinity".to_owned(),
                nanos if nanos < -INFINITE_NANOS_MIN && NEGATIVE_INFINITE_TIMES.contains(&count) => {
                    "-infinity".to_owned()
                }
                nanos => time::timestamp(nanos),
            },
            Logical::Time { unit, .. } => time::time_of_day(time::nanos(count, unit)),
            Logical::Duration(unit) => time::duration(time::nanos(count, unit)),
            _ => return None,
        })
    }

    fn time_of_string(self, value: Json<'_>) -> Option<String> {
        Some(match (self, spelling::read_bytes(value)) {
            (Logical::Duration(_), Some(bytes)) => {
                let parts: [[u8; 4]; 3] = bytes.as_chunks::<4>().0.try_into().ok()?;
                let [months, days, millis] = parts.map(u32::from_le_bytes);
                time::interval(months.into(), days.into(), time::nanos(millis.into(), Milliseconds))
            }
            // Debezium's ISO strings end in `Z` even for types that have no zone.
            (Logical::Date | Logical::Time { has_zone: false, .. }, _) => value.text()?.trim_end_matches('Z').into(),
            _ => value.text()?.into_owned(),
        })
    }

    /// Debezium's structured types, and `google.type.Date` and `TimeOfDay`.
    fn time_of_parts(self, value: Json<'_>) -> Option<String> {
        let parts = value.members()?;
        if let Some(special) = parts.get("specialValue").and_then(|special| special.text()) {
            return Some(special.replace("POSITIVE_", "").replace("NEGATIVE_", "-").to_lowercase());
        }
        let part = |name: &str| {
            let part = parts.get(name).or_else(|| parts.get(name.trim_end_matches('s')));
            part.copied().and_then(read_integer).map_or(0, i128::from)
        };
        let nanos = ((part("hours") * 60 + part("minutes")) * 60 + part("seconds")) * SECOND_NANOS + part("nanos");
        let date = time::calendar_date(part("years"), part("months"), part("days"));
        let zone = time::zone_offset(part("offsetSeconds"));
        Some(match self {
            Logical::Date => date,
            Logical::Time { has_zone, .. } => time::time_of_day(nanos) + if has_zone { zone.as_str() } else { "" },
            Logical::Timestamp { .. } => format!("{date}T{}{zone}", time::time_of_day(nanos)),
            _ => time::interval(part("years") * 12 + part("months"), part("days"), nanos),
        })
    }

    /// A type that stores every such value. A string keeps all digits of a number that no `decimal` can hold.
    pub(crate) fn column_type(self) -> ColumnType {
        match self {
            Logical::Decimal { precision, scale } => {
                let scale = i64::from(scale);
                match precision.map_or(PRECISION_MAX, i64::from).max(scale) - scale.min(0) {
                    digits @ 1..=PRECISION_MAX => {
                        ColumnType::Decimal { precision: digits as u8, scale: scale.max(0) as u8 }
                    }
                    _ => ColumnType::String,
                }
            }
            Logical::Date => ColumnType::Date,
            Logical::Timestamp { .. } => ColumnType::Timestamp,
            _ => ColumnType::String,
        }
    }

    pub(crate) fn postgres_type(self) -> String {
        String::from(match self {
            Logical::Decimal { precision: Some(precision @ 1..=1_000), scale }
                if (0..=precision.cast_signed()).contains(&scale) =>
            {
                return format!("numeric({precision},{scale})");
            }
            Logical::Decimal { .. } | Logical::VariableDecimal => "numeric",
            Logical::Date => "date",
            Logical::Time { has_zone: true, .. } => "timetz",
            Logical::Time { .. } => "time",
            Logical::Timestamp { has_zone: true, .. } => "timestamptz",
            Logical::Timestamp { .. } => "timestamp",
            Logical::Duration(_) => "interval",
            Logical::Bits { length: length @ ..=BITS_MAX } => return format!("bit({length})"),
            Logical::Bits { .. } => "text",
            Logical::Uuid => "uuid",
            Logical::Verbatim(name) => name,
        })
    }
}

/// PostgreSQL accepts the prefix `b`, which keeps a numeric column from reading the bits as decimal digits.
fn bits(bytes: &[u8], length: usize) -> Option<String> {
    if bytes.len() * 8 > BITS_MAX {
        return None;
    }
    let digits: String = bytes.iter().rev().map(|byte| format!("{byte:08b}")).collect();
    let digits = digits.trim_start_matches('0');
    let padding = if length <= BITS_MAX { length.checked_sub(digits.len())? } else { 0 };
    Some(format!("b{}{digits}", "0".repeat(padding)))
}

pub(crate) fn uuid(bytes: Vec<u8>) -> Option<String> {
    let hex = (bytes.len() == 16).then(|| base16ct::lower::encode_string(&bytes))?;
    Some([&hex[..8], &hex[8..12], &hex[12..16], &hex[16..20], &hex[20..]].join("-"))
}
