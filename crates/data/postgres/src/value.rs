//! A value of JSON as the text that PostgreSQL reads for a column. Pure.
//!
//! Holds: a number, a time or a text that the server would round or cut does not fit.

use std::borrow::Cow;

use jiff::{SignedDuration, civil};
use thalweg_formats::{ColumnType, Json, Number, Scalar, TimeColumn, TimeMisfit, TimeUnit};
use thalweg_mapping::{Literal, RowFacts, Target};
use thalweg_sink::Settings;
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
    UnlimitedNumeric,
    Text {
        chars_max: usize,
    },
    Name {
        bytes_max: usize,
    },
    Bytes,
    Json,
    Date(Option<TimeUnit>),
    Timestamp(TimeColumn),
    Time {
        decimals: u32,
        has_zone: bool,
        may_cut: bool,
    },
    Interval {
        decimals: u32,
        has_seconds: bool,
        may_cut: bool,
    },
    Array(Box<Kind>),
    /// A range or multirange of dates or timestamps, whose bounds the server would read by `DateStyle` and `TimeZone`.
    Range(Box<Kind>),
    /// The server alone judges the text.
    Other,
}

/// Why a value does not fit.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Misfit {
    #[error("is not a valid value of this type")]
    Type,
    #[error("would be rounded, truncated or shifted")]
    Inexact,
    #[error("has more fractional digits than the column stores: set --cut-times to truncate them")]
    TimeDigits,
    #[error("is a number whose time unit is ambiguous: set --time-unit")]
    TimeUnit,
    #[error("is not a valid time for this column in the unit of --time-unit")]
    TimeRange,
    #[error("contains a NUL character")]
    Nul,
    #[error("{0}")]
    Mapping(&'static str),
}

type Converted<'v> = Result<Cow<'v, str>, Misfit>;

impl Kind {
    /// For `money`, the modifier is the number of fractional digits of the server's currency.
    pub(crate) fn of(oid: u32, modifier: i32) -> Kind {
        let decimals = u32::from(modifier as u16).min(SECOND_DECIMALS_MAX);
        let is_limited = modifier >= HEADER_BYTES;
        let step_micros = 10_i64.pow(SECOND_DECIMALS_MAX - decimals);
        let timestamp = |has_zone| Kind::Timestamp(TimeColumn { step_micros, has_zone, may_cut: false, unit: None });
        match Type::from_oid(oid).unwrap_or(Type::UNKNOWN) {
            Type::INT2 | Type::INT4 | Type::INT8 => Kind::Integer,
            Type::FLOAT4 => Kind::Real,
            Type::FLOAT8 => Kind::Double,
            // The scale has the lowest eleven bits, with a sign.
            Type::NUMERIC if is_limited => Kind::Numeric { scale: ((modifier - HEADER_BYTES) << 21) >> 21 },
            Type::NUMERIC => Kind::UnlimitedNumeric,
            Type::MONEY => Kind::Numeric { scale: modifier },
            Type::VARCHAR | Type::BPCHAR if is_limited => Kind::Text { chars_max: (modifier - HEADER_BYTES) as usize },
            Type::NAME => Kind::Name { bytes_max: NAME_BYTES_MAX },
            Type::CHAR => Kind::Name { bytes_max: 1 },
            Type::BYTEA => Kind::Bytes,
            Type::JSON | Type::JSONB => Kind::Json,
            Type::DATE => Kind::Date(None),
            Type::DATE_RANGE | Type::DATEMULTI_RANGE => Kind::Range(Box::new(Kind::Date(None))),
            Type::TS_RANGE | Type::TSMULTI_RANGE => Kind::Range(Box::new(timestamp(false))),
            Type::TSTZ_RANGE | Type::TSTZMULTI_RANGE => Kind::Range(Box::new(timestamp(true))),
            Type::TIMESTAMP => timestamp(false),
            Type::TIMESTAMPTZ => timestamp(true),
            Type::TIME => Kind::Time { decimals, has_zone: false, may_cut: false },
            Type::TIMETZ => Kind::Time { decimals, has_zone: true, may_cut: false },
            Type::INTERVAL => {
                Kind::Interval { decimals, has_seconds: modifier & INTERVAL_SECONDS != 0, may_cut: false }
            }
            _ => Kind::Other,
        }
    }

    /// Applies `--cut-times` and `--time-unit`.
    pub(crate) fn configure_times(&mut self, settings: &Settings) {
        match self {
            Kind::Timestamp(column) => {
                *column = TimeColumn { may_cut: settings.rows.cut_times, unit: settings.time_unit, ..*column }
            }
            Kind::Time { may_cut, .. } | Kind::Interval { may_cut, .. } => *may_cut = settings.rows.cut_times,
            Kind::Date(unit) => *unit = settings.time_unit,
            Kind::Array(element) | Kind::Range(element) => element.configure_times(settings),
            _ => {}
        }
    }

    /// A number with the same order as a converted value, if this kind has one.
    pub(crate) fn magnitude(&self, text: &str) -> Option<f64> {
        match self {
            Kind::Integer | Kind::Real | Kind::Double | Kind::Numeric { .. } | Kind::UnlimitedNumeric => {
                text.trim().parse().ok()
            }
            Kind::Date(_) | Kind::Timestamp(_) => Some(text.parse::<jiff::Timestamp>().ok()?.as_microsecond() as f64),
            _ => None,
        }
    }

    /// The text for a value that is not null. `target` is the type within all arrays.
    pub(crate) fn convert<'v>(&self, value: Json<'v>, facts: &RowFacts, target: Target) -> Converted<'v> {
        if let Kind::Array(element) = self {
            return shape(value, element, DIMENSIONS_MAX).and_then(|_| element.array(value, facts, target));
        }
        match facts.literal(value, target).map_err(Misfit::Mapping)? {
            Literal::Unchanged => self.scalar(value),
            Literal::Json(json) => Ok(self.scalar(Json::parse(&json).map_err(|_| Misfit::Type)?)?.into_owned().into()),
            Literal::Text(text) => Ok(text.into()),
        }
    }

    /// The text for plain JSON in a column that is not an array.
    pub(crate) fn scalar<'v>(&self, value: Json<'v>) -> Converted<'v> {
        match self {
            Kind::Json => Ok(value.as_written().into()),
            Kind::Integer if value.as_written().parse::<i64>().is_ok() => Ok(value.as_written().into()),
            Kind::Integer => Ok(integer(value)?.to_string().into()),
            Kind::Bytes => Ok(bytea(value.text().ok_or(Misfit::Type)?.as_bytes()).into()),
            Kind::Range(bound) => bound.range(&value.to_text().ok_or(Misfit::Type)?),
            Kind::Date(_) | Kind::Timestamp(_)
                if !matches!(value.text().as_deref(), Some("infinity" | "-infinity")) =>
            {
                self.instant(value)
            }
            _ => {
                let text = value.to_text().ok_or(Misfit::Type)?;
                if text.contains('\0') {
                    return Err(Misfit::Nul);
                }
                if !self.keeps(&text)? {
                    return Err(Misfit::Inexact);
                }
                let span = if matches!(self, Kind::Interval { .. }) { time_span(&text) } else { None };
                let text = self.within_decimals(span.map_or(text, Cow::Owned))?;
                // The server would assume its `TimeZone`.
                let lacks_zone = matches!(self, Kind::Time { has_zone: true, .. }) && zone(&text).is_empty();
                Ok(if lacks_zone { text + "+00" } else { text })
            }
        }
    }

    /// Truncates the seconds of a time or an interval if that is allowed, because the server would round them.
    fn within_decimals<'v>(&self, text: Cow<'v, str>) -> Converted<'v> {
        let (Kind::Time { decimals, may_cut, .. } | Kind::Interval { decimals, may_cut, .. }) = *self else {
            return Ok(text);
        };
        let Some((whole, rest)) = text.rsplit_once(['.', ',']) else { return Ok(text) };
        let (fraction, suffix) = rest.split_at(rest.bytes().take_while(u8::is_ascii_digit).count());
        if fraction.trim_end_matches('0').len() <= decimals as usize {
            return Ok(text);
        }
        // An interval can also have a fraction of days or hours.
        if !whole.contains(':') && !suffix.trim_start().starts_with(['s', 'S']) {
            return Err(Misfit::Inexact);
        }
        if may_cut {
            Ok(format!("{whole}.{}0{suffix}", &fraction[..decimals as usize]).into())
        } else {
            Err(Misfit::TimeDigits)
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
            Kind::Time { has_zone, .. } => {
                // The server drops a date, and a zone for which the column has no room. It moves a leap second.
                let is_time = text.find(':').is_some_and(|colon| colon <= "hh".len()) && !text.contains(":60");
                is_time && (has_zone || zone(text).is_empty())
            }
            // A number does not tell its unit.
            Kind::Interval { .. } if number().is_ok() => return Err(Misfit::Type),
            Kind::Interval { has_seconds, .. } => has_seconds,
            _ => true,
        })
    }

    fn instant(&self, value: Json<'_>) -> Converted<'static> {
        let micros = match *self {
            Kind::Timestamp(column) => value.exact_micros(column),
            Kind::Date(unit) => value.exact_days(unit).map(|days| days.saturating_mul(DAY_MICROS)),
            _ => Err(TimeMisfit::Spelling),
        };
        let has_unit = matches!(self, Kind::Date(Some(_)) | Kind::Timestamp(TimeColumn { unit: Some(_), .. }));
        let micros = micros.map_err(|misfit| match misfit {
            TimeMisfit::Spelling => Misfit::Type,
            TimeMisfit::Unit if has_unit => Misfit::TimeRange,
            TimeMisfit::Unit => Misfit::TimeUnit,
            TimeMisfit::Digits => Misfit::TimeDigits,
            TimeMisfit::Zone | TimeMisfit::TimeOfDay => Misfit::Inexact,
        })?;
        utc(micros).map(Cow::Owned).ok_or(Misfit::Type)
    }

    /// A range or multirange with bounds of this kind. The server checks the punctuation.
    fn range(&self, given: &str) -> Converted<'static> {
        const PUNCTUATION: [char; 7] = ['{', '[', '(', ',', ')', ']', '}'];
        let mut text = String::new();
        for piece in given.split_inclusive(PUNCTUATION) {
            let (bound, punctuation) = piece.split_at(piece.trim_end_matches(PUNCTUATION).len());
            let unquoted = bound.trim().trim_matches('"');
            if unquoted.is_empty() || unquoted.eq_ignore_ascii_case("empty") || unquoted.ends_with(" BC") {
                text.push_str(bound);
            } else {
                let json = serde_json::Value::from(unquoted).to_string();
                text.push_str(&self.scalar(Json::parse(&json).map_err(|_| Misfit::Type)?)?);
            }
            text.push_str(punctuation);
        }
        Ok(text.into())
    }

    /// An array with elements of this kind.
    fn array(&self, value: Json<'_>, facts: &RowFacts, target: Target) -> Converted<'static> {
        let mut text = String::from("{");
        for element in value.elements().ok_or(Misfit::Type)? {
            if text.len() > 1 {
                text.push(',');
            }
            if element.is_null() {
                text.push_str("NULL");
            } else if element.is_array() && *self != Kind::Json {
                text.push_str(&self.array(element, facts, target)?);
            } else {
                text.extend([
                    "\"",
                    &self.convert(element, facts, target)?.replace('\\', "\\\\").replace('"', "\\\""),
                    "\"",
                ]);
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
    // An offset can move the years 1 and 9999 into their neighbours. The calendar repeats every 400 years.
    const CYCLE_MICROS: i64 = 146_097 * DAY_MICROS;
    let within_cycle = SignedDuration::from_micros(micros.rem_euclid(CYCLE_MICROS));
    let time = civil::date(1970, 1, 1).at(0, 0, 0, 0).checked_add(within_cycle).ok()?;
    let rest = time.to_string().split_off("YYYY".len());
    match i64::from(time.year()) + 400 * micros.div_euclid(CYCLE_MICROS) {
        0 => Some(format!("0001{rest}Z BC")),
        year @ 1..=10_000 => Some(format!("{year:04}{rest}Z")),
        _ => None,
    }
}

pub(crate) fn bytea(bytes: &[u8]) -> String {
    format!("\\x{}", base16ct::lower::encode_string(bytes))
}

/// Converts .NET's `DAYS.HH:MM:SS`, in which the server would read the hours as a fraction of a day.
fn time_span(text: &str) -> Option<String> {
    let (days, time) = text.trim().split_once('.')?;
    let has_days_and_hours = days.parse::<i64>().is_ok() && time.split_once(':')?.0.parse::<u64>().is_ok();
    let sign = if days.starts_with('-') { "-" } else { "" };
    has_days_and_hours.then(|| format!("{days} days {sign}{time}"))
}

/// What follows a time of day.
fn zone(text: &str) -> &str {
    text.trim_start_matches(|c| matches!(c, '0'..='9' | ':' | '.'))
}

fn integer(value: Json<'_>) -> Result<i64, Misfit> {
    match Scalar::convert(value, &ColumnType::BigInt) {
        Some(Scalar::Integer(integer)) => Ok(integer),
        _ => Err(Misfit::Type),
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn fits(kind: Kind, json: &str) -> bool {
        kind.scalar(Json::parse(json).unwrap()).is_ok()
    }

    #[test]
    fn a_number_beyond_the_given_unit_is_not_called_ambiguous() {
        let mut kind = Kind::of(Type::TIMESTAMPTZ.oid(), -1);
        kind.configure_times(&Settings { time_unit: Some(TimeUnit::Milliseconds), ..Settings::default() });
        assert_eq!(kind.scalar(Json::parse("1767225600000000").unwrap()), Err(Misfit::TimeRange));
    }

    #[test]
    fn an_offset_can_move_the_first_and_the_last_year_into_their_neighbours() {
        for (given, converted) in [
            (r#""0001-01-01T00:00:00+01:00""#, "0001-12-31T23:00:00Z BC"),
            (r#""9999-12-31T23:59:59.999999-08:00""#, "10000-01-01T07:59:59.999999Z"),
        ] {
            assert_eq!(Kind::of(Type::TIMESTAMPTZ.oid(), -1).scalar(Json::parse(given).unwrap()).unwrap(), converted);
        }
    }

    #[test]
    fn seven_digits_of_a_time_are_truncated_only_on_request() {
        let mut settings = Settings::default();
        settings.rows.cut_times = true;
        for (column, given, truncated) in [
            (Type::TIME, r#""23:59:59.9999999""#, "23:59:59.9999990"),
            (Type::TIMETZ, r#""01:02:03.1234567+02""#, "01:02:03.1234560+02"),
            (Type::INTERVAL, r#""PT1.1234567S""#, "PT1.1234560S"),
            (Type::TIMESTAMPTZ, r#""2026-01-02T03:04:05.1234567+01:00""#, "2026-01-02T02:04:05.123456Z"),
        ] {
            let mut kind = Kind::of(column.oid(), -1);
            assert_eq!(kind.scalar(Json::parse(given).unwrap()), Err(Misfit::TimeDigits));
            kind.configure_times(&settings);
            assert_eq!(kind.scalar(Json::parse(given).unwrap()).unwrap(), truncated);
        }
    }

    #[test]
    fn the_hours_of_a_dotnet_time_span_are_not_a_fraction_of_its_days() {
        for (given, converted) in [
            (r#""1.02:03:04""#, "1 days 02:03:04"),
            (r#""-1.02:03:04.5""#, "-1 days -02:03:04.5"),
            (r#""02:03:04.5""#, "02:03:04.5"),
            (r#""1.5 days 02:00""#, "1.5 days 02:00"),
        ] {
            assert_eq!(Kind::of(Type::INTERVAL.oid(), -1).scalar(Json::parse(given).unwrap()).unwrap(), converted);
        }
        assert!(fits(Kind::of(Type::INTERVAL.oid(), INTERVAL_SECONDS), r#""1.02:03:04""#), "interval(0)");
    }

    proptest! {
        #[test]
        fn a_decimal_fits_unless_a_digit_would_be_lost(digits in -9_999..9_999_i64, decimals in 0..5_i32, scale in -2..5_i32) {
            let is_exact = digits % 10_i64.pow((decimals - scale).max(0) as u32) == 0;
            let kind = Kind::of(Type::NUMERIC.oid(), (20 << 16 | scale & 0x7ff) + HEADER_BYTES);
            prop_assert_eq!(fits(kind, &format!("{digits}e-{decimals}")), is_exact);
        }

        #[test]
        fn a_range_is_refused_or_keeps_its_punctuation(given in r#"([\[\](){}, "ä\\]|2026-01-02|empty){0,9}"#) {
            let punctuation = |text: &str| text.replace(|c| !"[](){},".contains(c), "");
            if let Ok(text) = Kind::Date(None).range(&given) {
                prop_assert_eq!(punctuation(&text), punctuation(&given));
            }
        }

        #[test]
        fn each_float_fits_its_own_type(real: f32, double: f64) {
            let texts = [format!("{real:e}"), format!("{double:e}")];
            prop_assert!(fits(Kind::Real, &texts[0]) && fits(Kind::Double, &texts[1]));
        }
    }
}
