//! The unit of a number that counts time since 1970.
//!
//! Holds: a unit is inferred only if no other unit gives a plausible time.

use std::fmt;
use std::ops::RangeInclusive;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

use super::Number;
use crate::{ChoiceError, choice};

const SECOND_NANOS: i128 = 1_000_000_000;
/// The years 1 to 9999 in any time zone. Databases use both ends for "always" and "never".
pub(super) const CALENDAR_SECONDS: RangeInclusive<i128> = -62_135_683_200..=253_402_387_199;
/// The years 1900 to 2199. A number outside them is just as likely a time around 1970 in a finer unit.
const LIKELY_SECONDS: RangeInclusive<i128> = -2_208_988_800..=7_258_118_399;
/// About three years. Every number is this close to 1970 in some unit, so such a reading is no evidence for that unit.
pub(super) const NEAR_EPOCH_SECONDS: i128 = 100_000_000;

/// What a number counts since 1970-01-01T00:00:00Z.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum TimeUnit {
    /// As in the dates of Avro and Kafka Connect. This unit is never inferred.
    Days,
    /// Unix time.
    Seconds,
    /// As in Java and JavaScript.
    Milliseconds,
    /// Millionths of a second.
    Microseconds,
    /// Billionths of a second.
    Nanoseconds,
}

impl TimeUnit {
    /// All units, from the coarsest to the finest.
    pub const ALL: [TimeUnit; 5] =
        [TimeUnit::Days, TimeUnit::Seconds, TimeUnit::Milliseconds, TimeUnit::Microseconds, TimeUnit::Nanoseconds];

    /// The name of the unit in settings.
    pub fn name(self) -> &'static str {
        match self {
            TimeUnit::Days => "days",
            TimeUnit::Seconds => "seconds",
            TimeUnit::Milliseconds => "milliseconds",
            TimeUnit::Microseconds => "microseconds",
            TimeUnit::Nanoseconds => "nanoseconds",
        }
    }

    /// The only unit in which the number is a plausible time, if there is one.
    pub fn infer(number: Number<'_>) -> Option<TimeUnit> {
        if number.sign() == 0 {
            return Some(TimeUnit::Seconds);
        }
        let count = number.shifted(0)?;
        let mut readings = TimeUnit::ALL[1..].iter().map(|unit| (*unit, count / (SECOND_NANOS / unit.nanos())));
        // If the coarsest possible reading is a likely one, all finer readings are close to 1970.
        let (unit, seconds) = readings.find(|(_, seconds)| CALENDAR_SECONDS.contains(seconds))?;
        (LIKELY_SECONDS.contains(&seconds) && seconds.abs() >= NEAR_EPOCH_SECONDS).then_some(unit)
    }

    /// The number in microseconds, and whether digits were lost.
    pub(super) fn micros(self, number: Number<'_>) -> Option<(i128, bool)> {
        let (micros, scale) = match self {
            TimeUnit::Days => (number.shifted(8)?.checked_mul(864)?, 8),
            TimeUnit::Seconds => (number.shifted(6)?, 6),
            TimeUnit::Milliseconds => (number.shifted(3)?, 3),
            TimeUnit::Microseconds => (number.shifted(0)?, 0),
            TimeUnit::Nanoseconds => (number.shifted(0)?.div_euclid(1_000), -3),
        };
        Some((micros, !number.is_kept_at_scale(scale)))
    }

    fn nanos(self) -> i128 {
        match self {
            TimeUnit::Days => 86_400 * SECOND_NANOS,
            TimeUnit::Seconds => SECOND_NANOS,
            TimeUnit::Milliseconds => 1_000_000,
            TimeUnit::Microseconds => 1_000,
            TimeUnit::Nanoseconds => 1,
        }
    }
}

impl fmt::Display for TimeUnit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl FromStr for TimeUnit {
    type Err = ChoiceError;

    fn from_str(given: &str) -> Result<TimeUnit, ChoiceError> {
        match given.trim().to_ascii_lowercase().as_str() {
            "d" => Ok(TimeUnit::Days),
            "s" => Ok(TimeUnit::Seconds),
            "ms" | "millis" => Ok(TimeUnit::Milliseconds),
            "us" | "µs" | "micros" => Ok(TimeUnit::Microseconds),
            "ns" | "nanos" => Ok(TimeUnit::Nanoseconds),
            _ => choice::parse("time unit", given, &TimeUnit::ALL, TimeUnit::name),
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use proptest::sample::select;

    use super::*;

    fn spelled(seconds: i128, unit: TimeUnit) -> String {
        (seconds * SECOND_NANOS / unit.nanos()).to_string()
    }

    fn inferred(number: &str) -> Option<TimeUnit> {
        TimeUnit::infer(Number::parse(number).unwrap())
    }

    #[test]
    fn a_number_that_is_plausible_in_two_units_has_none() {
        for number in ["253402214400000", "253402300799", "-62135596800000", "31536000000", "86400000", "20815", "-1"] {
            assert_eq!(inferred(number), None, "{number}");
        }
    }

    proptest! {
        #[test]
        fn the_years_1979_to_2199_need_no_setting(
            seconds in 283_996_800..=*LIKELY_SECONDS.end(),
            unit in select(&TimeUnit::ALL[1..]),
        ) {
            prop_assert_eq!(inferred(&spelled(seconds, unit)), Some(unit));
        }

        #[test]
        fn only_a_time_within_months_of_1970_can_be_misread(
            seconds in prop_oneof![CALENDAR_SECONDS, LIKELY_SECONDS, -300_000_000..300_000_000_i128],
            unit in select(&TimeUnit::ALL[1..]),
        ) {
            let is_right = inferred(&spelled(seconds, unit)).is_none_or(|found| found == unit);
            prop_assert!(is_right || LIKELY_SECONDS.contains(&(seconds * 1_000)));
        }

        #[test]
        fn a_given_unit_reads_every_day_exactly(day in -719_162..=2_932_896_i128, unit in select(&TimeUnit::ALL[..])) {
            let number = spelled(day * 86_400, unit);
            prop_assert_eq!(unit.micros(Number::parse(&number).unwrap()), Some((day * 86_400_000_000, false)));
        }
    }
}
