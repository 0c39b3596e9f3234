//! Conversions that depend on the type of the destination column.
//!
//! Holds: a value whose unit, scale or length the record does not state is refused, with a remedy.

use thalweg_formats::{ColumnType, Json, TimeUnit};

use super::Encoding;
use super::geometry::Shape;
use crate::decode::typed_json::entries;
use crate::value::logical::Logical;
use crate::value::spelling::{self, read_base64, read_bytes, read_integer};

/// In milliseconds, this is the year 10000. A greater timestamp from Debezium is in a finer unit.
const MILLIS_MAX: u64 = 253_402_300_800_000;
/// Debezium counts a month as 30.4375 days. Sixteen months are the fewest that make a whole number of days.
const MONTH_SECONDS: f64 = 30.4375 * 86_400.0;
const SIXTEEN_MONTHS_DAYS: f64 = 487.0;

const UNKNOWN_SCALE: &str = "may be a base64 decimal, whose scale is unknown without a schema: set the converter's \
    schemas.enable=true, or add --map 'COLUMN=COLUMN::decimal(SCALE)' (or ::number if it is a number in a string)";
const UNKNOWN_TIMESTAMP_UNIT: &str = "has an unknown unit without a schema: set the converter's schemas.enable=true, \
    or add --map COLUMN=COLUMN::us (::ms if the source column has at most 3 fractional digits)";
const UNKNOWN_TIME_UNIT: &str = "has an unknown unit without a schema: set the converter's schemas.enable=true, or \
    add --map 'COLUMN=COLUMN::time(us)' or 'COLUMN=COLUMN::time(ms)'";
const UNKNOWN_MONTHS: &str = "may include months, which Debezium has converted to 30.4375 days each: set the \
    connector's interval.handling.mode=string, or accept the value with --map COLUMN=COLUMN::duration";
const UNKNOWN_BITS: &str = "is a bit string whose length is unknown without a schema: set the converter's \
    schemas.enable=true";
const UNKNOWN_LENGTH: &str = "has an unknown number of leading zeros, because Debezium does not send the length of a \
    bit varying value: use a bit(n) or text column";
const UNKNOWN_BYTES: &str = "has an unknown encoding: add --map COLUMN=COLUMN::base64 or COLUMN=COLUMN::hex";

/// The type of a destination column, as far as it affects the reading of a value.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Target(Kind);

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Kind {
    Bytes,
    Json,
    Hstore,
    Number,
    Date,
    Time,
    Timestamp,
    Interval,
    Bit,
    VaryingBit,
    SparseVector,
    Geometry(Shape),
    #[default]
    Other,
}

impl Target {
    /// The target for a name in `pg_type.typname`.
    pub fn of_postgres(name: &str) -> Target {
        Target(match name {
            "bytea" => Kind::Bytes,
            "json" | "jsonb" => Kind::Json,
            "hstore" => Kind::Hstore,
            "numeric" | "money" | "int2" | "int4" | "int8" | "float4" | "float8" => Kind::Number,
            "date" => Kind::Date,
            "time" => Kind::Time,
            "timestamp" | "timestamptz" => Kind::Timestamp,
            "interval" => Kind::Interval,
            "bit" => Kind::Bit,
            "varbit" => Kind::VaryingBit,
            "sparsevec" => Kind::SparseVector,
            _ => Shape::named(name).map_or(Kind::Other, Kind::Geometry),
        })
    }

    pub(super) fn of_column(kind: &ColumnType) -> Target {
        use ColumnType::{BigInt, Decimal, Double, Float, Int, SmallInt, TinyInt};
        Target(match kind {
            ColumnType::Binary => Kind::Bytes,
            ColumnType::Date => Kind::Date,
            ColumnType::Timestamp => Kind::Timestamp,
            Decimal { .. } | TinyInt | SmallInt | Int | BigInt | Float | Double => Kind::Number,
            _ => Kind::Other,
        })
    }
}

/// A value after its conversion.
#[derive(Debug, PartialEq, Eq)]
pub enum Literal {
    /// The rules for plain JSON apply to the value.
    Unchanged,
    /// Those rules apply to this JSON instead, so the column still checks that it keeps all digits.
    Json(String),
    /// PostgreSQL must receive exactly this text.
    Text(String),
}

pub(super) fn of(value: Json<'_>, encoding: Encoding, Target(kind): Target) -> Result<Literal, &'static str> {
    let decoded = match encoding {
        Encoding::Schemaless { has_time_unit } => decode_schemaless(value, kind, has_time_unit)?,
        _ => None,
    };
    let value = decoded.as_deref().and_then(|json| Json::parse(json).ok()).unwrap_or(value);
    Ok(text(value, encoding, kind)?.map(Literal::Text).or(decoded.map(Literal::Json)).unwrap_or(Literal::Unchanged))
}

/// The JSON that the value would have become with a schema, assuming the connector's default settings.
fn decode_schemaless(value: Json<'_>, kind: Kind, has_time_unit: bool) -> Result<Option<String>, &'static str> {
    let unit = TimeUnit::Microseconds;
    Ok(match (kind, value.number().and_then(|_| read_integer(value))) {
        (Kind::Bytes, _) => Some(spelling::bytes(&spelling::read_binary(value).ok_or(UNKNOWN_BYTES)?)),
        (Kind::Number, _) if value.is_object() => Logical::VariableDecimal.convert(value),
        (Kind::Number, _) if read_base64(value).is_some() && value.as_written() != "\"Infinity\"" => {
            return Err(UNKNOWN_SCALE);
        }
        (Kind::Bit, _) if value.boolean().is_none() => return Err(UNKNOWN_BITS),
        (Kind::Date, Some(_)) => Logical::Date.convert(value),
        (Kind::Interval, Some(_)) => Logical::Duration(unit).convert(value),
        (Kind::Time, Some(_)) => return Err(UNKNOWN_TIME_UNIT),
        (Kind::Timestamp, Some(_)) if has_time_unit => None,
        (Kind::Timestamp, Some(count)) => {
            let is_micros = count == 0 || (MILLIS_MAX..MILLIS_MAX * 1_000).contains(&count.unsigned_abs());
            let read = |unit| Logical::Timestamp { unit, has_zone: false }.convert(value);
            let infinite = read(TimeUnit::Milliseconds).filter(|json| json.contains("infinity"));
            Some(infinite.or_else(|| read(unit).filter(|_| is_micros)).ok_or(UNKNOWN_TIMESTAMP_UNIT)?)
        }
        _ => None,
    })
}

fn text(value: Json<'_>, encoding: Encoding, kind: Kind) -> Result<Option<String>, &'static str> {
    let is_debezium = matches!(encoding, Encoding::Connect | Encoding::Schemaless { .. });
    let text = match kind {
        Kind::Bytes => match read_bytes(value) {
            None if encoding == Encoding::Dms => return Err(UNKNOWN_BYTES),
            bytes => bytes.as_deref().map(spelling::hex),
        },
        Kind::Json if encoding != Encoding::Mapped => value.text().map(String::from),
        Kind::Hstore => hstore(value),
        Kind::Date | Kind::Timestamp => value.text().as_deref().and_then(distant_time),
        Kind::Interval if is_debezium && may_include_months(value) == Some(true) => return Err(UNKNOWN_MONTHS),
        Kind::VaryingBit if is_debezium && value.boolean().is_none() => return Err(UNKNOWN_LENGTH),
        Kind::Bit | Kind::VaryingBit => value.boolean().map(|bit| u8::from(bit).to_string()),
        Kind::SparseVector => sparse_vector(value),
        Kind::Geometry(shape) => shape.literal(value),
        _ => None,
    };
    if text.as_ref().is_some_and(|text| text.contains('\0')) { Err("contains a NUL character") } else { Ok(text) }
}

/// `None` unless the value is a [duration](crate::value::time::duration).
fn may_include_months(value: Json<'_>) -> Option<bool> {
    let text = value.text()?;
    let (days, seconds) = text.strip_prefix('P')?.strip_suffix('S')?.split_once("DT")?;
    let (days, seconds) = (days.parse::<f64>().ok()?.abs(), seconds.parse::<f64>().ok()?.abs());
    Some(days * 86_400.0 + seconds >= MONTH_SECONDS && (seconds != 0.0 || days >= SIXTEEN_MONTHS_DAYS))
}

/// PostgreSQL's spelling of an ISO 8601 date or timestamp outside the years 1 to 9999.
fn distant_time(text: &str) -> Option<String> {
    let (year, rest) = text.split_at(1 + text.get(1..)?.find('-')?);
    match year.parse::<i32>().ok()? {
        number @ ..=0 if year.len() >= 4 => Some(format!("{:04}{rest} BC", number.unsigned_abs() + 1)),
        number @ 10_000.. if year.starts_with('+') => Some(format!("{number}{rest}")),
        _ => None,
    }
}

/// From an object, which may be in a string.
fn hstore(value: Json<'_>) -> Option<String> {
    let quoted = |text: &str| format!("\"{}\"", text.replace('\\', "\\\\").replace('"', "\\\""));
    let document = value.to_text()?;
    let pairs = Json::parse(&document).ok()?.members()?.into_iter().map(|(key, value)| {
        let value = if value.is_null() { "NULL".to_owned() } else { quoted(&value.to_text()?) };
        Some(format!("{}=>{value}", quoted(&key)))
    });
    Some(pairs.collect::<Option<Vec<_>>>()?.join(","))
}

fn sparse_vector(value: Json<'_>) -> Option<String> {
    let entries = entries(value.get("vector")?)?;
    let entries: Vec<_> = entries.iter().map(|(index, value)| format!("{index}:{}", value.as_written())).collect();
    Some(format!("{{{}}}/{}", entries.join(","), value.get("dimensions")?.number()?))
}
