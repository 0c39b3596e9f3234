//! The usual spellings of dates and times.
//!
//! Holds: a spelling that people read in different ways, such as `01/02/2026` or `"261228"`, is no time.

use std::ops::RangeInclusive;

use jiff::civil::{self, DateTime};
use jiff::fmt::temporal::Pieces;
use jiff::fmt::{rfc2822, strtime};
use jiff::tz::Offset;

use super::time_unit::{CALENDAR_SECONDS, NEAR_EPOCH_SECONDS};
use super::{Json, Number, TimeMisfit, TimeUnit};

pub(crate) const EPOCH: DateTime = civil::date(1970, 1, 1).at(0, 0, 0, 0);
const SECOND_MICROS: i64 = 1_000_000;
const DAY_MICROS: i64 = 86_400 * SECOND_MICROS;
/// The years with which digits alone are read as a date of the calendar.
const COMPACT_YEARS: RangeInclusive<&str> = "1900"..="2199";
/// A number with no more digits may count days.
const DAY_COUNT_DIGITS_MAX: u64 = 7;
/// Spellings beside ISO 8601 that begin with the year. Slashes have been replaced by hyphens.
const YEAR_FIRST: [&str; 5] =
    ["%Y-%m-%d %H:%M:%S%.f", "%Y-%m-%d %H:%M:%S%.f %z", "%Y-%m-%d %H:%M:%S%.f %:z", "%Y-%m-%d %H:%M", "%Y-%m-%d"];
/// As in the logs of web servers.
const COMMON_LOG: &str = "%d/%b/%Y:%H:%M:%S %z";

/// An instant, and the day that its spelling names.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Time {
    /// Microseconds since 1970.
    pub(crate) micros: i64,
    /// Whether its spelling has a fraction of a microsecond.
    pub(crate) is_rounded: bool,
    /// How far the zone of its spelling is ahead of UTC.
    pub(crate) offset_micros: i64,
}

impl Time {
    /// `unit` is that of numbers. Without one, it is [inferred](TimeUnit::infer).
    pub(crate) fn of(value: Json<'_>, unit: Option<TimeUnit>) -> Result<Time, TimeMisfit> {
        match value.number() {
            // Twelve digits are also the milliseconds of 1976.
            Some(digits) if unit.is_none() && is_compact(digits) && digits.len() != 12 => {
                Time::compact(digits).ok_or(TimeMisfit::Unit)
            }
            Some(number) => Time::since_epoch(Number::parse(number).ok_or(TimeMisfit::Spelling)?, unit),
            None => Time::of_text(&value.text().ok_or(TimeMisfit::Spelling)?, unit),
        }
    }

    /// The same for a date column. Feeds that count times in one unit often write dates as `20261228`, or count days.
    pub(crate) fn of_date(value: Json<'_>, unit: Option<TimeUnit>) -> Result<Time, TimeMisfit> {
        let time = Time::of(value, unit);
        let is_clear = |time: Time| time.is_midnight() || i128::from(time.seconds()).abs() >= NEAR_EPOCH_SECONDS;
        if unit.is_none() || time.is_ok_and(is_clear) {
            return time;
        }
        let text = value.to_text().ok_or(TimeMisfit::Spelling)?;
        // No unit is inferred here: that would override the given one.
        match Number::parse(text.trim()) {
            Some(_) if is_compact(&text) => Time::compact(&text).ok_or(TimeMisfit::Unit),
            Some(number) if number.whole_digits() <= DAY_COUNT_DIGITS_MAX => Err(TimeMisfit::Unit),
            _ => time,
        }
    }

    /// A time without a zone is in UTC.
    pub(crate) fn of_text(text: &str, unit: Option<TimeUnit>) -> Result<Time, TimeMisfit> {
        let text = text.trim();
        let Some(number) = Number::parse(text) else {
            let time = Time::iso(text).or_else(|| Time::year_first(text)).or_else(|| Time::with_month_name(text));
            return time.ok_or(TimeMisfit::Spelling);
        };
        let may_be_compact = is_compact(text) && (unit.is_none() || text.len() != 12);
        may_be_compact.then(|| Time::compact(text)).flatten().map_or_else(|| Time::since_epoch(number, unit), Ok)
    }

    /// The day that its spelling names, counted from 1970.
    pub(crate) fn days(self) -> i64 {
        (self.micros + self.offset_micros).div_euclid(DAY_MICROS)
    }

    /// Whether its spelling names the beginning of a day.
    pub(crate) fn is_midnight(self) -> bool {
        !self.is_rounded && (self.micros + self.offset_micros) % DAY_MICROS == 0
    }

    /// Whole seconds since 1970.
    pub(crate) fn seconds(self) -> i64 {
        self.micros.div_euclid(SECOND_MICROS)
    }

    fn since_epoch(number: Number<'_>, unit: Option<TimeUnit>) -> Result<Time, TimeMisfit> {
        let is_in_calendar = |micros: i128| CALENDAR_SECONDS.contains(&(micros / i128::from(SECOND_MICROS)));
        match unit.or_else(|| TimeUnit::infer(number)).and_then(|unit| unit.micros(number)) {
            Some((micros, is_rounded)) if is_in_calendar(micros) => {
                Ok(Time { micros: micros as i64, is_rounded, offset_micros: 0 })
            }
            _ => Err(TimeMisfit::Unit),
        }
    }

    fn compact(digits: &str) -> Option<Time> {
        let all = format!("{digits:0<17}");
        Time::iso(&format!("{}T{}.{}", &all[..8], &all[8..14], &all[14..]))
    }

    fn iso(text: &str) -> Option<Time> {
        let pieces = Pieces::parse(text).ok()?;
        let local = pieces.date().to_datetime(pieces.time().unwrap_or_default());
        if let Some(offset) = pieces.to_numeric_offset() {
            return Time::local(local, offset);
        }
        match pieces.to_time_zone().ok()? {
            Some(zone) => Time::local(local, zone.to_offset(zone.to_ambiguous_timestamp(local).unambiguous().ok()?)),
            None => Time::local(local, Offset::UTC),
        }
    }

    fn year_first(text: &str) -> Option<Time> {
        let text = text.trim_end_matches(" UTC").trim_end_matches(" GMT").replace('/', "-");
        if text.find('-') != Some("yyyy".len()) {
            return None;
        }
        Time::iso(&text).or_else(|| YEAR_FIRST.iter().find_map(|pattern| Time::by_pattern(pattern, &text)))
    }

    fn with_month_name(text: &str) -> Option<Time> {
        if text.find(':') == Some("dd/Mon/yyyy".len()) {
            return Time::by_pattern(COMMON_LOG, text);
        }
        // RFC 2822 reads the zones that it does not know, such as CET, as UTC.
        let zone = text.rsplit(' ').next()?;
        let is_clear = zone.starts_with(['+', '-']) || matches!(zone, "GMT" | "UTC" | "UT");
        let zoned = rfc2822::parse(text).ok().filter(|_| is_clear)?;
        Time::local(zoned.datetime(), zoned.offset())
    }

    fn by_pattern(pattern: &str, text: &str) -> Option<Time> {
        let parsed = strtime::parse(pattern, text).ok()?;
        Time::local(parsed.to_datetime().ok()?, parsed.offset().unwrap_or(Offset::UTC))
    }

    /// Not by way of `jiff::Timestamp`, which ends before the usual last day, 9999-12-31.
    fn local(time: DateTime, offset: Offset) -> Option<Time> {
        let local = i64::try_from(time.duration_since(EPOCH).as_nanos().div_euclid(1_000)).ok()?;
        let micros = local - i64::from(offset.seconds()) * SECOND_MICROS;
        let is_rounded = time.subsec_nanosecond() % 1_000 != 0;
        Some(Time { micros, is_rounded, offset_micros: local - micros })
    }
}

/// Whether a number looks like `yyyyMMdd`, alone or with `HHmm`, `HHmmss` or `HHmmssSSS`.
fn is_compact(number: &str) -> bool {
    matches!(number.len(), 8 | 12 | 14 | 17)
        && number.bytes().all(|byte| byte.is_ascii_digit())
        && COMPACT_YEARS.contains(&&number[..4])
}

#[cfg(test)]
mod tests {
    use jiff::Timestamp;

    use super::*;

    fn time(json: &str) -> Option<Time> {
        Time::of(Json::parse(json).unwrap(), None).ok()
    }

    #[test]
    fn the_usual_spellings_are_read_as_people_mean_them() {
        for (json, instant) in [
            (r#""20261228""#, "2026-12-28T00:00:00Z"),
            ("20261228", "2026-12-28T00:00:00Z"),
            (r#""202612281030""#, "2026-12-28T10:30:00Z"),
            ("20261228103059", "2026-12-28T10:30:59Z"),
            (r#""20261228103059123""#, "2026-12-28T10:30:59.123Z"),
            (r#""20261228T103059Z""#, "2026-12-28T10:30:59Z"),
            (r#""2026/12/28""#, "2026-12-28T00:00:00Z"),
            (r#""2026-12-28 10:30:59,5 UTC""#, "2026-12-28T10:30:59.5Z"),
            (r#""2026-12-28 10:30:59 +0100""#, "2026-12-28T09:30:59Z"),
            (r#""2026-12-28T00:30:00+02:00""#, "2026-12-27T22:30:00Z"),
            (r#""2026-12-28T10:30[Europe/Berlin]""#, "2026-12-28T09:30:00Z"),
            (r#""Mon, 28 Dec 2026 10:30:59 GMT""#, "2026-12-28T10:30:59Z"),
            (r#""28/Dec/2026:10:30:59 -0700""#, "2026-12-28T17:30:59Z"),
            ("1798416000.123456", "2026-12-28T00:00:00.123456Z"),
            (r#""1798416000.5""#, "2026-12-28T00:00:00.5Z"),
            ("1.7984160001235e12", "2026-12-28T00:00:00.1235Z"),
        ] {
            let expected = (instant.parse::<Timestamp>().unwrap().as_microsecond(), 20_815);
            assert_eq!(time(json).map(|time| (time.micros, time.days())), Some(expected), "{json}");
        }
        assert_eq!(time(r#""9999-12-31""#).unwrap().days(), 2_932_896);
    }

    #[test]
    fn a_spelling_with_several_meanings_or_none_is_refused() {
        let texts = "2026|202612|261228|28122026|20261328|01/02/2026|26-12-28 10:30:59|2026-02-30|10:30|1e300|\
            2026-12-28 10:30:59 CET|Mon, 28 Dec 2026 10:30:59 CET|2026-10-25T02:30[Europe/Berlin]|";
        texts.split('|').for_each(|text| assert!(Time::of_text(text, None).is_err(), "{text}"));
        assert!(time("20815").is_none());
    }

    #[test]
    fn the_unit_of_timestamps_does_not_move_dates_to_1970() {
        let days = |json, unit| Time::of_date(Json(json), Some(unit)).map(Time::days);
        assert_eq!(days("20261228", TimeUnit::Milliseconds), Ok(20_815));
        assert_eq!(days("86400000", TimeUnit::Milliseconds), Ok(1));
        assert_eq!(days("20815", TimeUnit::Milliseconds), Err(TimeMisfit::Unit));
        assert_eq!(days("20815", TimeUnit::Days), Ok(20_815));
        assert_eq!(days("1798416000000", TimeUnit::Seconds), Err(TimeMisfit::Unit));
    }
}
