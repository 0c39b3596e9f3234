//! Durations: `30s`, `1h 30min`, `1.5 days`, `2 weeks`.
//!
//! Holds: a day has 24 hours, a month 30 days and a year 365 days. Units may be written in upper or
//! lower case. The only exception is `M` alone, which could mean minutes or months.

use std::time::Duration;

use crate::number::{Decimal, split_where};

/// The text is not a duration.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DurationError {
    /// It does not consist of numbers with units.
    #[error("`{given}` is not a valid duration; use a value such as 30s, 5min, 1h 30min or 7d")]
    Form {
        /// What was written.
        given: String,
    },
    /// A number has no unit.
    #[error("`{number}` has no unit; write for example {number}s, {number}min or {number}h")]
    NoUnit {
        /// The number.
        number: String,
    },
    /// The last of several parts has no unit.
    #[error("`{number}` in `{given}` has no unit; give every number a unit, as in 1h 30min")]
    NoLastUnit {
        /// The last number.
        number: String,
        /// What was written.
        given: String,
    },
    /// The unit is unknown.
    #[error("`{unit}` is not a valid time unit; use ns, us, ms, s, min, h, days, weeks, months or years")]
    UnknownUnit {
        /// The text in place of the unit.
        unit: String,
    },
    /// The unit is `M`, which is ambiguous.
    #[error("`{number}M` is ambiguous: it could mean minutes or months; write {number}min or {number} months")]
    MinutesOrMonths {
        /// The number before it.
        number: String,
    },
    /// It is not a whole number of nanoseconds, or longer than [`LONGEST`].
    #[error("`{given}` is out of range: durations are whole nanoseconds, up to 10000 years")]
    OutOfRange {
        /// What was written.
        given: String,
    },
}

/// The longest duration that is accepted. It can still be added to clocks and deadlines without overflow.
pub const LONGEST: Duration = Duration::from_secs(10_000 * 365 * 86_400);

const SECOND: u128 = 1_000_000_000;
const DAY: u128 = 86_400 * SECOND;

/// The names of each unit, and its length in nanoseconds.
const UNITS: &[(&[&str], u128)] = &[
    (&["ns", "nsec", "nsecs", "nanos", "nanosecond", "nanoseconds"], 1),
    // Both characters that look like the Greek letter mu.
    (&["us", "\u{b5}s", "\u{3bc}s", "usec", "usecs", "micros", "microsecond", "microseconds"], 1_000),
    (&["ms", "msec", "msecs", "millis", "millisecond", "milliseconds"], 1_000_000),
    (&["s", "sec", "secs", "second", "seconds"], SECOND),
    (&["m", "min", "mins", "minute", "minutes"], 60 * SECOND),
    (&["h", "hr", "hrs", "hour", "hours"], 3_600 * SECOND),
    (&["d", "day", "days"], DAY),
    (&["w", "wk", "wks", "week", "weeks"], 7 * DAY),
    (&["mo", "mos", "month", "months"], 30 * DAY),
    (&["y", "yr", "yrs", "year", "years"], 365 * DAY),
];

/// Parses a duration. Several parts are added up; `0` needs no unit.
pub fn parse(given: &str) -> Result<Duration, DurationError> {
    let out_of_range = || DurationError::OutOfRange { given: given.to_owned() };
    let mut rest = given.trim();
    if rest == "0" {
        return Ok(Duration::ZERO);
    }
    if !rest.starts_with(|first: char| first.is_ascii_digit()) {
        return Err(DurationError::Form { given: given.to_owned() });
    }
    let mut total = 0_u128;
    while !rest.is_empty() {
        let (digits, after) = split_where(rest, |c| !c.is_ascii_digit() && c != '.');
        let (unit, after) = split_where(after.trim_start(), |c| !c.is_alphabetic());
        let number = Decimal::parse(digits).ok_or_else(|| DurationError::Form { given: given.to_owned() })?;
        if unit.is_empty() && after.is_empty() {
            let (number, given) = (digits.to_owned(), given.trim());
            return Err(if digits == given {
                DurationError::NoUnit { number }
            } else {
                DurationError::NoLastUnit { number, given: given.to_owned() }
            });
        }
        let (nanos, is_whole) = number.times(length(digits, unit, given)?).ok_or_else(out_of_range)?;
        total = total.checked_add(nanos).filter(|_| is_whole).ok_or_else(out_of_range)?;
        rest = after.trim_start();
        // "1 day, 2 hours"
        rest = rest.strip_prefix(", ").map_or(rest, str::trim_start);
    }
    if total > LONGEST.as_nanos() {
        return Err(out_of_range());
    }
    Ok(Duration::new((total / SECOND) as u64, (total % SECOND) as u32))
}

/// The length of the unit in nanoseconds.
fn length(number: &str, unit: &str, given: &str) -> Result<u128, DurationError> {
    if unit == "M" {
        return Err(DurationError::MinutesOrMonths { number: number.to_owned() });
    }
    if unit.is_empty() {
        return Err(DurationError::Form { given: given.to_owned() });
    }
    let name = unit.to_lowercase();
    let known = UNITS.iter().find(|(names, _)| names.contains(&name.as_str()));
    known.map(|(_, nanos)| *nanos).ok_or_else(|| DurationError::UnknownUnit { unit: unit.to_owned() })
}

/// Formats a duration so that [`parse`] can read it: `7d`, `1h 30min`, `0s`.
pub fn format(duration: Duration) -> String {
    const WRITTEN: [(&str, u128); 7] = [
        ("d", DAY),
        ("h", 3_600 * SECOND),
        ("min", 60 * SECOND),
        ("s", SECOND),
        ("ms", 1_000_000),
        ("us", 1_000),
        ("ns", 1),
    ];
    let mut left = duration.as_nanos();
    let mut parts = Vec::new();
    for (unit, nanos) in WRITTEN {
        if left >= nanos {
            parts.push(format!("{}{unit}", left / nanos));
            left %= nanos;
        }
    }
    if parts.is_empty() { "0s".to_owned() } else { parts.join(" ") }
}

/// Formats a number of milliseconds, the unit of settings in messages and in the catalog, as [`format()`] does.
pub fn format_millis(millis: u64) -> String {
    format(Duration::from_millis(millis))
}

/// Formats a measured time: in whole seconds, and from ten minutes on in whole minutes.
pub fn about(duration: Duration) -> String {
    let seconds = duration.as_secs();
    format(Duration::from_secs(if seconds < 600 { seconds } else { seconds - seconds % 60 }))
}

/// For serde's `with`: a duration as text.
pub mod setting {
    use std::fmt;
    use std::time::Duration;

    use serde::de::{Error, Visitor};
    use serde::{Deserializer, Serializer};

    /// Serialises it with [`super::format`].
    pub fn serialize<S: Serializer>(duration: &Duration, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&super::format(*duration))
    }

    /// Deserialises it with [`super::parse`].
    pub fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Duration, D::Error> {
        deserializer.deserialize_str(Text)
    }

    struct Text;

    impl Visitor<'_> for Text {
        type Value = Duration;

        fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
            f.write_str("a duration with its unit, such as \"30s\" or \"5min\"")
        }

        fn visit_str<E: Error>(self, given: &str) -> Result<Duration, E> {
            super::parse(given).map_err(E::custom)
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn secs(given: &str) -> Result<u64, String> {
        parse(given).map(|duration| duration.as_secs()).map_err(|error| error.to_string())
    }

    #[test]
    fn units_are_read_in_any_letter_case_and_by_their_usual_names() {
        for (given, expected) in [
            ("24H", 86_400),
            ("7D", 604_800),
            ("5min", 300),
            ("5 Minutes", 300),
            ("1 month", 30 * 86_400),
            ("2y", 2 * 365 * 86_400),
            ("1h30min", 5_400),
            ("1 day, 2 hours", 93_600),
            ("1.5 days", 129_600),
            (" 2 weeks ", 1_209_600),
            ("7\u{a0}d", 604_800),
            ("0", 0),
        ] {
            assert_eq!(secs(given), Ok(expected), "{given}");
        }
    }

    #[test]
    fn what_could_be_minutes_or_months_is_refused_with_both_spellings() {
        let error = secs("5M").unwrap_err();
        assert!(error.contains("5min") && error.contains("5 months"), "{error}");
    }

    #[test]
    fn what_is_no_duration_is_refused_with_how_to_write_one() {
        for (given, hint) in [
            ("30", "30s"),
            ("", "5min"),
            ("soon", "5min"),
            ("1,5h", "5min"),
            ("-5s", "5min"),
            ("1.h", "5min"),
            ("3 parsecs", "weeks"),
            ("0.5ns", "nanoseconds"),
            ("99999999999999999999y", "10000 years"),
            ("99999999999999999999999999999999999999999999s", "30s"),
        ] {
            let error = secs(given).unwrap_err();
            assert!(error.contains(hint), "{given}: {error}");
        }
    }

    #[test]
    fn a_last_part_without_a_unit_is_refused_with_the_whole_duration() {
        for (given, expected) in [
            ("1h30", "`30` in `1h30` has no unit; give every number a unit, as in 1h 30min"),
            (" 1 day, 12 ", "`12` in `1 day, 12` has no unit; give every number a unit, as in 1h 30min"),
        ] {
            assert_eq!(secs(given).unwrap_err(), expected);
        }
    }

    proptest! {
        #[test]
        fn what_is_written_is_read_back(seconds in 0..LONGEST.as_secs(), nanos in 0..1_000_000_000_u32) {
            let duration = Duration::new(seconds, nanos);
            prop_assert_eq!(parse(&format(duration)), Ok(duration));
        }

        /// Months and years are left out, because humantime counts 30.44 and 365.25 days for them.
        #[test]
        fn what_humantime_reads_has_the_same_value(parts in prop::collection::vec((0..10_000_u32, 0..26_usize, 0..100_u32), 1..4)) {
            const UNITS: [&str; 26] = [
                "nanos", "nsec", "ns", "usec", "us", "µs", "millis", "msec", "ms", "seconds", "second", "secs", "sec", "s",
                "minutes", "minute", "min", "mins", "m", "hours", "hr", "h", "days", "d", "weeks", "wk",
            ];
            let written = |(number, unit, fraction): &(u32, usize, u32)| match fraction {
                0..50 => format!("{number}{}", UNITS[*unit]),
                _ => format!("{number}.{fraction} {}", UNITS[*unit]),
            };
            let text = parts.iter().map(written).collect::<Vec<_>>().join(" ");
            if let Ok(expected) = humantime::parse_duration(&text) {
                prop_assert_eq!(parse(&text), Ok(expected), "{}", text);
            }
        }
    }
}
