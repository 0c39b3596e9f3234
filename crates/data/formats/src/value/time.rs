//! The usual spellings of dates and times.
//!
//! Holds: a spelling that people read in different ways, such as `01/02/2026` or `"261228"`, is no time.

use std::ops::RangeInclusive;

use jiff::civil::{self, DateTime};
use jiff::fmt::temporal::Pieces;
use jiff::fmt::{rfc2822, strtime};
use jiff::tz::Offset;

use super::{Json, Number};

const EPOCH: DateTime = civil::date(1970, 1, 1).at(0, 0, 0, 0);
const SECOND_MICROS: i64 = 1_000_000;
const DAY_MICROS: i64 = 86_400 * SECOND_MICROS;
/// The years with which digits alone are read as a date of the calendar.
const COMPACT_YEARS: RangeInclusive<&str> = "1900"..="2199";
/// Seconds since 1970 have had so many digits since 1973. A shorter number may as well be a year or a count of days.
const SECONDS_DIGITS_MIN: u64 = 9;
/// The years 1900 to 2199 in seconds since 1970. Milliseconds of 1967 to 1972, read as seconds, are mostly outside.
const LIKELY_SECONDS: RangeInclusive<i64> = -2_208_988_800..=7_258_118_399;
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
    /// Days since 1970; `None` for a small number, which programs use for days as well as for seconds.
    pub(crate) days: Option<i64>,
    /// Whether its spelling has a fraction of a microsecond.
    pub(crate) is_rounded: bool,
    /// Whether it is a number that more likely has another unit than its size suggests.
    pub(crate) is_doubtful: bool,
    /// How far the zone of its spelling is ahead of UTC.
    pub(crate) offset_micros: i64,
}

impl Time {
    pub(crate) fn of(value: Json<'_>) -> Option<Time> {
        match value.number() {
            // Twelve digits are also the milliseconds of 1976.
            Some(digits) if is_compact(digits) && digits.len() != 12 => Time::compact(digits),
            Some(number) => Time::since_epoch(Number::parse(number)?),
            None => Time::of_text(&value.text()?),
        }
    }

    /// A time without a zone is in UTC.
    pub(crate) fn of_text(text: &str) -> Option<Time> {
        let text = text.trim();
        match Number::parse(text) {
            Some(number) if is_compact(text) => {
                Time::compact(text).or_else(|| Time::since_epoch(number).filter(|_| text.len() == 12))
            }
            Some(number) => Time::since_epoch(number).filter(|time| time.days.is_some()),
            None => Time::iso(text).or_else(|| Time::year_first(text)).or_else(|| Time::with_month_name(text)),
        }
    }

    /// Whether its spelling names the beginning of a day.
    pub(crate) fn is_midnight(self) -> bool {
        !self.is_rounded && (self.micros + self.offset_micros) % DAY_MICROS == 0
    }

    /// Whole seconds since 1970.
    pub(crate) fn seconds(self) -> i64 {
        self.micros.div_euclid(SECOND_MICROS)
    }

    /// The size tells the unit: seconds reach the year 5138, and milliseconds begin in 1973.
    fn since_epoch(number: Number<'_>) -> Option<Time> {
        let micros = match number.whole_digits() {
            ..=11 => number.shifted(6)?,
            12..=14 => number.shifted(3)?,
            15..=17 => number.shifted(0)?,
            18..=19 => number.shifted(0)?.div_euclid(1_000),
            _ => return None,
        };
        let micros = i64::try_from(micros).ok()?;
        let is_clear = micros == 0 || number.whole_digits() >= SECONDS_DIGITS_MIN;
        let is_rounded = !number.is_time_in_whole_micros();
        let is_doubtful = !LIKELY_SECONDS.contains(&(micros / SECOND_MICROS));
        Some(Time {
            micros,
            days: is_clear.then_some(micros.div_euclid(DAY_MICROS)),
            is_rounded,
            is_doubtful,
            offset_micros: 0,
        })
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
        Some(Time {
            micros,
            days: Some(local.div_euclid(DAY_MICROS)),
            is_rounded,
            is_doubtful: false,
            offset_micros: local - micros,
        })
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
        Time::of(Json::parse(json).unwrap())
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
            let expected = (instant.parse::<Timestamp>().unwrap().as_microsecond(), Some(20_815));
            assert_eq!(time(json).map(|time| (time.micros, time.days)), Some(expected), "{json}");
        }
        assert_eq!(time(r#""9999-12-31""#).unwrap().days, Some(2_932_896));
    }

    #[test]
    fn a_spelling_with_several_meanings_or_none_is_refused() {
        let texts = "2026|202612|261228|28122026|20261328|01/02/2026|26-12-28 10:30:59|2026-02-30|10:30|1e300|\
            2026-12-28 10:30:59 CET|Mon, 28 Dec 2026 10:30:59 CET|2026-10-25T02:30[Europe/Berlin]|";
        texts.split('|').for_each(|text| assert!(Time::of_text(text).is_none(), "{text}"));
        assert_eq!(time("20815").unwrap().days, None);
    }
}
