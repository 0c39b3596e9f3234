//! A value of JSON as the text that PostgreSQL reads for a column. Pure.
//!
//! Holds: a number, a time or a text that the server would round or cut does not fit.

use std::borrow::Cow;

use jiff::{SignedDuration, civil};
use thalweg_formats::{ColumnType, Json, Number, Scalar, TimeColumn, TimeMisfit};
use tokio_postgres::types::Type;

use crate::address::NAME_BYTES_MAX;

const DIMENSIONS_MAX: usize = 6;
const SECOND_DECIMALS_MAX: u32 = 6;
const DAY_MICROS: i64 = 86_400_000_000;
/// The modifiers of texts and numbers include the length of a header.
const HEADER_BYTES: i32 = 4;
/// In the modifier of an interval that keeps its seconds. The server cuts others, such as `interval day`, in silence.
const INTERVAL_SECONDS: i32 = 1 << 28;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    Integer,
    Real,
    Double,
    Numeric {
        scale: i32,
    },
    Text {
        chars_max: usize,
    },
    Name {
        bytes_max: usize,
    },
    Bytes,
    Json,
    Date,
    Timestamp(TimeColumn),
    Time {
        decimals: u32,
        has_zone: bool,
    },
    Interval {
        decimals: u32,
        has_seconds: bool,
    },
    Array(Box<Kind>),
    /// The server alone judges the text.
    Other,
}

/// Why a value does not fit.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Misfit {
    #[error("is not of this type")]
    Type,
    #[error("would be rounded, cut or shifted")]
    Inexact,
    #[error("has more digits than the column keeps: --cut-times drops them")]
    TimeDigits,
    #[error("is a number of an unclear unit")]
    TimeUnit,
    #[error("has a NUL character")]
    Nul,
}

type Converted<'v> = Result<Cow<'v, str>, Misfit>;

impl Kind {
    pub(crate) fn of(oid: u32, modifier: i32) -> Kind {
        let decimals = u32::from(modifier as u16).min(SECOND_DECIMALS_MAX);
        let is_limited = modifier >= HEADER_BYTES;
        let step_micros = 10_i64.pow(SECOND_DECIMALS_MAX - decimals);
        let timestamp = |has_zone| Kind::Timestamp(TimeColumn { step_micros, has_zone, may_cut: false });
        match Type::from_oid(oid).unwrap_or(Type::UNKNOWN) {
            Type::INT2 | Type::INT4 | Type::INT8 => Kind::Integer,
            Type::FLOAT4 => Kind::Real,
            Type::FLOAT8 => Kind::Double,
            // The scale has the lowest eleven bits, with a sign.
            Type::NUMERIC if is_limited => Kind::Numeric { scale: ((modifier - HEADER_BYTES) << 21) >> 21 },
            Type::MONEY => Kind::Numeric { scale: 2 },
            Type::VARCHAR | Type::BPCHAR if is_limited => Kind::Text { chars_max: (modifier - HEADER_BYTES) as usize },
            Type::NAME => Kind::Name { bytes_max: NAME_BYTES_MAX },
            Type::CHAR => Kind::Name { bytes_max: 1 },
            Type::BYTEA => Kind::Bytes,
            Type::JSON | Type::JSONB => Kind::Json,
            Type::DATE => Kind::Date,
            Type::TIMESTAMP => timestamp(false),
            Type::TIMESTAMPTZ => timestamp(true),
            Type::TIME => Kind::Time { decimals, has_zone: false },
            Type::TIMETZ => Kind::Time { decimals, has_zone: true },
            Type::INTERVAL => Kind::Interval { decimals, has_seconds: modifier & INTERVAL_SECONDS != 0 },
            _ => Kind::Other,
        }
    }

    /// Lets timestamps lose the digits that the column does not keep.
    pub(crate) fn cut_times(&mut self) {
        match self {
            Kind::Timestamp(column) => column.may_cut = true,
            Kind::Array(element) => element.cut_times(),
            _ => {}
        }
    }

    /// The text for a value that is not null.
    pub(crate) fn convert<'v>(&self, value: Json<'v>) -> Converted<'v> {
        match self {
            Kind::Json => Ok(value.as_written().into()),
            Kind::Integer if value.as_written().parse::<i64>().is_ok() => Ok(value.as_written().into()),
            Kind::Integer => Ok(integer(value)?.to_string().into()),
            Kind::Bytes => {
                let text = value.text().ok_or(Misfit::Type)?;
                Ok(format!("\\x{}", base16ct::lower::encode_string(text.as_bytes())).into())
            }
            Kind::Array(element) => shape(value, element, DIMENSIONS_MAX).and_then(|_| element.array(value)),
            Kind::Date | Kind::Timestamp(_) if !matches!(value.text().as_deref(), Some("infinity" | "-infinity")) => {
                self.instant(value)
            }
            _ => {
                let text = value.to_text().ok_or(Misfit::Type)?;
                if text.contains('\0') {
                    return Err(Misfit::Nul);
                }
                self.keeps(&text)?.then_some(text).ok_or(Misfit::Inexact)
            }
        }
    }

    fn keeps(&self, text: &str) -> Result<bool, Misfit> {
        let number = || Number::parse(text.trim()).ok_or(Misfit::Type);
        let is = |printed: String| {
            Number::parse(&printed).zip(number().ok()).is_some_and(|(kept, given)| kept.compare(&given).is_eq())
        };
        Ok(match *self {
            Kind::Real | Kind::Double | Kind::Numeric { .. } if matches!(text, "NaN" | "Infinity" | "-Infinity") => {
                true
            }
            Kind::Real => {
                let nearest: f32 = text.trim().parse().map_err(|_| Misfit::Type)?;
                is(format!("{nearest:e}")) || number()?.is_kept_by(nearest.into())
            }
            Kind::Double => number()?.is_kept_by(text.trim().parse().map_err(|_| Misfit::Type)?),
            Kind::Numeric { scale } => number()?.is_kept_at_scale(scale),
            Kind::Text { chars_max } => text.chars().count() <= chars_max,
            Kind::Name { bytes_max } => text.len() <= bytes_max,
            Kind::Time { decimals, has_zone } => {
                // The server drops a date, and a zone for which the column has no room.
                let zone = text.trim_start_matches(|c| matches!(c, '0'..='9' | ':' | '.'));
                let is_time = text.find(':').is_some_and(|colon| colon <= "hh".len());
                is_time && (has_zone || zone.is_empty()) && second_decimals(text) <= decimals
            }
            // A number does not tell its unit.
            Kind::Interval { .. } if number().is_ok() => return Err(Misfit::Type),
            Kind::Interval { decimals, has_seconds } => has_seconds && second_decimals(text) <= decimals,
            _ => true,
        })
    }

    fn instant(&self, value: Json<'_>) -> Converted<'static> {
        let micros = match *self {
            Kind::Timestamp(column) => value.exact_micros(column),
            _ => value.exact_days().map(|days| days.saturating_mul(DAY_MICROS)),
        };
        let micros = micros.map_err(|misfit| match misfit {
            TimeMisfit::Spelling => Misfit::Type,
            TimeMisfit::Unit => Misfit::TimeUnit,
            TimeMisfit::Digits => Misfit::TimeDigits,
            TimeMisfit::Zone | TimeMisfit::TimeOfDay => Misfit::Inexact,
        })?;
        utc(micros).map(Cow::Owned).ok_or(Misfit::Type)
    }

    /// An array with elements of this kind.
    fn array(&self, value: Json<'_>) -> Converted<'static> {
        let mut text = String::from("{");
        for element in value.elements().ok_or(Misfit::Type)? {
            if text.len() > 1 {
                text.push(',');
            }
            if element.is_null() {
                text.push_str("NULL");
            } else if element.is_array() && *self != Kind::Json {
                text.push_str(&self.array(element)?);
            } else {
                text.extend(["\"", &self.convert(element)?.replace('\\', "\\\\").replace('"', "\\\""), "\""]);
            }
        }
        Ok((text + "}").into())
    }
}

/// The lengths of an array's dimensions, from the innermost. Some servers reshape an array that is not rectangular.
fn shape(value: Json<'_>, element: &Kind, dimensions_max: usize) -> Result<Vec<usize>, Misfit> {
    if !value.is_array() || *element == Kind::Json {
        return Ok(Vec::new());
    }
    let elements = value.elements().filter(|_| dimensions_max > 0).ok_or(Misfit::Type)?;
    let mut shapes = elements.iter().map(|inner| shape(*inner, element, dimensions_max - 1));
    let mut first = shapes.next().transpose()?.unwrap_or_default();
    if first.contains(&0) || !shapes.all(|other| other.as_ref() == Ok(&first)) {
        return Err(Misfit::Type);
    }
    first.push(elements.len());
    Ok(first)
}

/// Microseconds since 1970, spelled so that no setting of the server changes their meaning.
pub(crate) fn utc(micros: i64) -> Option<String> {
    let time = civil::date(1970, 1, 1).at(0, 0, 0, 0).checked_add(SignedDuration::from_micros(micros)).ok()?;
    (time.year() > 0).then(|| format!("{time}Z"))
}

fn integer(value: Json<'_>) -> Result<i64, Misfit> {
    match Scalar::convert(value, &ColumnType::BigInt) {
        Some(Scalar::Integer(integer)) => Ok(integer),
        _ => Err(Misfit::Type),
    }
}

/// The digits that a time needs after the point of its seconds.
fn second_decimals(text: &str) -> u32 {
    let fraction = text.rsplit_once(['.', ',']).and_then(|(_, rest)| rest.split(|c: char| !c.is_ascii_digit()).next());
    fraction.map_or(0, |digits| digits.trim_end_matches('0').len() as u32)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn fits(kind: Kind, json: &str) -> bool {
        kind.convert(Json::parse(json).unwrap()).is_ok()
    }

    proptest! {
        #[test]
        fn a_decimal_fits_unless_a_digit_would_be_lost(digits in -9_999..9_999_i64, decimals in 0..5_i32, scale in -2..5_i32) {
            let is_exact = digits % 10_i64.pow((decimals - scale).max(0) as u32) == 0;
            let kind = Kind::of(Type::NUMERIC.oid(), (20 << 16 | scale & 0x7ff) + HEADER_BYTES);
            prop_assert_eq!(fits(kind, &format!("{digits}e-{decimals}")), is_exact);
        }

        #[test]
        fn each_float_fits_its_own_type(real: f32, double: f64) {
            let texts = [format!("{real:e}"), format!("{double:e}")];
            prop_assert!(fits(Kind::Real, &texts[0]) && fits(Kind::Double, &texts[1]));
        }
    }
}
