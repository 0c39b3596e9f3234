//! Points in time, for commands and the console: `oldest`, `now`, `-1h`, `12:00`, `yesterday 3pm`, `2026-12-20`,
//! `2026-12-20T06:36:38+01:00`, `1797744998`, `1797744998123`.
//!
//! Holds: an offset from UTC is never ignored. For a time without an offset, the caller chooses the zone.

mod of_day;

use std::time::Duration;

use jiff::Timestamp;
use jiff::civil::Time;
use jiff::fmt::temporal::Pieces;
use jiff::tz::Offset;
use thalweg_types::UnixMillis;

pub use self::of_day::TimeOfDay;
use crate::duration::{self, DurationError};

/// A point in time, in the form in which it was written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Moment {
    /// Before the oldest record.
    Oldest,
    /// Now, and so after the newest record.
    Newest,
    /// A time of today or yesterday.
    OfDay(TimeOfDay),
    /// This long before now.
    Ago(Duration),
    /// An exact instant.
    At(UnixMillis),
    /// A date or time that was written without an offset, taken as UTC.
    AtUtc(UnixMillis),
}

impl Moment {
    /// The instant, relative to `now`. A time without an offset is UTC.
    pub fn seen_from(self, now: UnixMillis) -> UnixMillis {
        self.seen_in_zone(now, 0)
    }

    /// The instant, relative to `now`. A time without an offset is in the zone that is `zone_ms` ahead of UTC.
    pub fn seen_in_zone(self, now: UnixMillis, zone_ms: i64) -> UnixMillis {
        match self {
            Moment::Oldest => UnixMillis(0),
            Moment::Newest => now,
            Moment::OfDay(time) => time.seen_in_zone(now, zone_ms),
            Moment::Ago(ago) => now.minus_ms(u64::try_from(ago.as_millis()).unwrap_or(u64::MAX)),
            Moment::At(instant) => instant,
            Moment::AtUtc(local) => UnixMillis(local.0.saturating_add_signed(-zone_ms)),
        }
    }

    /// As the end of a period: a time without a day is the first such one after `start`, in UTC unless it has an offset.
    #[must_use]
    pub fn after(self, start: UnixMillis) -> Moment {
        let Moment::OfDay(time) = self else { return self };
        time.first_after(start).map_or(self, if self.lacks_offset() { Moment::AtUtc } else { Moment::At })
    }

    /// Whether the instant depends on the zone.
    pub fn lacks_offset(self) -> bool {
        matches!(self, Moment::AtUtc(_) | Moment::OfDay(TimeOfDay { offset_ms: None, .. }))
    }
}

/// The text is not a point in time.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TimeError {
    /// It has none of the accepted forms.
    #[error(
        "`{given}` is not a valid time; use a value such as 12:00, yesterday 3pm, -1h for an hour ago, 2026-12-20, \
         2026-12-20T06:36:38+01:00, 1797744998, oldest or latest"
    )]
    Form {
        /// What was written.
        given: String,
    },
    /// It is a number whose unit cannot be determined from its digits.
    #[error(
        "`{given}` is ambiguous as a time; write a date as 2026-12-20, or a Unix timestamp with 10 digits for \
         seconds or 13 for milliseconds"
    )]
    Number {
        /// What was written.
        given: String,
    },
    /// It names a time zone instead of an offset.
    #[error(
        "`{given}` contains a time zone name, which is not supported; use an offset from UTC instead, as in \
         2026-12-20T06:36:38+01:00"
    )]
    Zone {
        /// What was written.
        given: String,
    },
    /// It is before 1970.
    #[error("`{given}` is before 1970")]
    BeforeEpoch {
        /// What was written.
        given: String,
    },
    /// The text after the minus is not a duration.
    #[error(transparent)]
    Ago(#[from] DurationError),
}

/// The hyphen, and the characters by which word processors replace it.
const MINUS: [char; 3] = ['-', '\u{2013}', '\u{2212}'];

/// Parses a point in time.
pub fn parse(given: &str) -> Result<Moment, TimeError> {
    let text = given.trim();
    // Kinesis writes TRIM_HORIZON.
    match text.to_ascii_lowercase().replace('_', "-").as_str() {
        "oldest" | "earliest" | "trim-horizon" | "trim" => return Ok(Moment::Oldest),
        "latest" | "newest" | "now" => return Ok(Moment::Newest),
        _ => {}
    }
    if let Some(time) = TimeOfDay::parse(text) {
        return Ok(Moment::OfDay(time));
    }
    if let Some(ago) = text.strip_prefix(MINUS).or_else(|| text.strip_suffix(" ago")) {
        return Ok(Moment::Ago(duration::parse(ago)?));
    }
    match text.bytes().all(|byte| byte.is_ascii_digit() || byte == b'.') {
        true => since_epoch(text).map(Moment::At).ok_or_else(|| TimeError::Number { given: given.to_owned() }),
        false => calendar(text, given),
    }
}

/// Seconds since 1970, with or without a fraction, or milliseconds, microseconds or nanoseconds. The
/// number of digits determines the unit, because from 2001 to 2286 it is constant for each of them.
fn since_epoch(text: &str) -> Option<UnixMillis> {
    let (whole, fraction) = text.split_once('.').unwrap_or((text, ""));
    let number: u64 = whole.parse().ok()?;
    let millis = match whole.len() {
        1 if number == 0 => 0,
        10 => {
            let thousandths: String = fraction.chars().chain("000".chars()).take(3).collect();
            return Some(UnixMillis(number * 1_000 + thousandths.parse::<u64>().ok()?));
        }
        13 => number,
        16 => number / 1_000,
        19 => number / 1_000_000,
        _ => return None,
    };
    fraction.is_empty().then_some(UnixMillis(millis))
}

/// Parses RFC 3339 and similar forms, and the dates of mail and HTTP headers.
fn calendar(text: &str, given: &str) -> Result<Moment, TimeError> {
    let instant = |time: Timestamp| {
        let millis = u64::try_from(time.as_millisecond());
        millis.map(UnixMillis).map_err(|_| TimeError::BeforeEpoch { given: given.to_owned() })
    };
    let form = || TimeError::Form { given: given.to_owned() };
    if let Ok(zoned) = jiff::fmt::rfc2822::parse(text) {
        return instant(zoned.timestamp()).map(Moment::At);
    }
    let joined = offset_joined(text);
    let pieces = Pieces::parse(&joined).map_err(|_| form())?;
    let local = pieces.date().to_datetime(pieces.time().unwrap_or(Time::midnight()));
    let at = |offset: Offset| offset.to_timestamp(local).map_err(|_| form()).and_then(instant);
    match (pieces.to_numeric_offset(), pieces.time_zone_annotation()) {
        (Some(offset), _) => at(offset).map(Moment::At),
        (None, Some(_)) => Err(TimeError::Zone { given: given.to_owned() }),
        (None, None) => at(Offset::UTC).map(Moment::AtUtc),
    }
}

/// Formats an instant in UTC with milliseconds: `2026-12-20T05:36:38.123Z`.
pub fn format(instant: UnixMillis) -> String {
    let millis = i64::try_from(instant.0).unwrap_or(i64::MAX);
    let time = Timestamp::from_millisecond(millis).unwrap_or(Timestamp::MAX);
    format!("{time:.3}")
}

/// Converts `06:36:38 +0100` and `06:36:38 UTC`, which many programs print, to the form of RFC 3339.
fn offset_joined(text: &str) -> String {
    let Some((time, zone)) = text.rsplit_once(' ') else { return text.to_owned() };
    match zone {
        "UTC" | "GMT" | "Z" => format!("{}Z", time.trim_end()),
        zone if zone.starts_with(['+', '-']) => format!("{}{zone}", time.trim_end()),
        _ => text.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const THEN: UnixMillis = UnixMillis(1_797_744_998_123);
    const SECOND: UnixMillis = UnixMillis(1_797_744_998_000);

    #[test]
    fn an_instant_is_the_same_in_every_spelling() {
        for given in [
            "2026-12-20T05:36:38.123Z",
            "2026-12-20T06:36:38.123+01:00",
            "2026-12-20T06:36:38.123+0100",
            "2026-12-20t05:36:38.123z",
            "2026-12-20 06:36:38.123 +01:00",
            "2026-12-20 05:36:38.123 UTC",
            "2026-12-19T21:06:38.123-08:30",
            "2026-12-20T06:36:38.123+01:00[Europe/Berlin]",
            "1797744998.123",
            "1797744998123",
            "1797744998123000",
            "1797744998123456789",
            " 1797744998123 ",
        ] {
            assert_eq!(parse(given), Ok(Moment::At(THEN)), "{given}");
        }
        for given in ["2026-12-20T06:36:38+01:00", "1797744998", "Sun, 20 Dec 2026 06:36:38 +0100"] {
            assert_eq!(parse(given), Ok(Moment::At(SECOND)), "{given}");
        }
    }

    #[test]
    fn every_instant_can_be_written() {
        assert_eq!(format(THEN), "2026-12-20T05:36:38.123Z");
        assert_eq!(format(SECOND), "2026-12-20T05:36:38.000Z");
        assert!(format(UnixMillis(u64::MAX)).starts_with("9999-"));
    }

    #[test]
    fn what_has_no_offset_is_utc_and_says_so() {
        let midnight = UnixMillis(SECOND.0 - SECOND.0 % 86_400_000);
        assert_eq!(parse("2026-12-20"), Ok(Moment::AtUtc(midnight)));
        assert_eq!(parse("2026-12-20 05:36:38"), Ok(Moment::AtUtc(SECOND)));
        assert_eq!(parse("2026-12-20T05:36"), Ok(Moment::AtUtc(UnixMillis(SECOND.0 - 38_000))));
    }

    #[test]
    fn so_long_ago_is_a_duration_behind_a_minus_however_it_was_typed() {
        for given in ["-1h", "1 hour ago", "-60min", "\u{2013}1H", "\u{2212}1 hour"] {
            assert_eq!(parse(given), Ok(Moment::Ago(Duration::from_secs(3_600))), "{given}");
        }
    }

    #[test]
    fn what_may_mean_several_times_is_refused_with_what_to_write() {
        for (given, hint) in [
            ("20261220", "2026-12-20"),
            ("17977449", "10 digits"),
            ("01/02/2026", "2026-12-20"),
            ("recently", "-1h"),
            ("2026-12-20T06:36[Europe/Berlin]", "offset"),
            ("2026-12-20T06:36:38+99:00", "+01:00"),
            ("2026-13-20", "2026-12-20"),
            ("1969-12-31", "before 1970"),
            ("-5M", "5min"),
        ] {
            let error = parse(given).unwrap_err().to_string();
            assert!(error.contains(hint), "{given}: {error}");
        }
    }

    proptest! {
        #[test]
        fn an_offset_never_moves_an_instant(millis in 1_000_000_000_000..9_999_999_999_999_u64, minutes in -1_000..1_000_i32) {
            let offset = Offset::from_seconds(minutes * 60).unwrap();
            let time = Timestamp::from_millisecond(millis as i64).unwrap();
            prop_assert_eq!(parse(&time.display_with_offset(offset).to_string()), Ok(Moment::At(UnixMillis(millis))));
        }
    }
}
