//! Retention periods: `48`, `48h`, `7d`, `1 year`, `unlimited`.
//!
//! Holds: the result is a retention that a topic may have. The cluster refuses more than 365 days for other streams.

use std::time::Duration;

use thalweg_types::limits::{
    RETENTION_HOURS_MAX, RETENTION_HOURS_MIN, RETENTION_HOURS_UNLIMITED, TOPIC_RETENTION_HOURS_MAX,
};

use crate::duration;

/// How a retention without a limit is written.
pub const UNLIMITED: &str = "unlimited";

const HOUR: Duration = Duration::from_secs(3_600);

/// Whether the string means a retention without a limit. Kafka writes it as -1.
pub fn is_unlimited(given: &str) -> bool {
    [UNLIMITED, "forever", "infinite", "-1"].iter().any(|word| given.trim().eq_ignore_ascii_case(word))
}

/// Parses a retention into hours. A number without a unit is a number of hours.
pub fn parse(given: &str) -> Result<u32, String> {
    if is_unlimited(given) {
        return Ok(RETENTION_HOURS_UNLIMITED);
    }
    let trimmed = given.trim();
    let is_number = trimmed.bytes().all(|byte| byte.is_ascii_digit()) && !trimmed.is_empty();
    let with_unit = if is_number { format!("{trimmed}h") } else { given.to_owned() };
    let retention = duration::parse(&with_unit).map_err(|error| error.to_string())?;
    if !retention.as_nanos().is_multiple_of(HOUR.as_nanos()) {
        return Err(format!("`{given}` is not a whole number of hours; use a value such as 48h or 7d"));
    }
    let hours = u32::try_from(retention.as_secs() / HOUR.as_secs()).ok();
    hours.filter(|hours| (RETENTION_HOURS_MIN..=TOPIC_RETENTION_HOURS_MAX).contains(hours)).ok_or_else(|| {
        let (days, years) = (RETENTION_HOURS_MAX / 24, TOPIC_RETENTION_HOURS_MAX / RETENTION_HOURS_MAX);
        format!(
            "`{given}` is out of range: the retention must be between {RETENTION_HOURS_MIN}h and {days}d; for a topic it \
             may be up to {years} years, or `{UNLIMITED}`"
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_retention_is_parsed_as_it_was_written() {
        for (given, hours) in [
            ("48", 48),
            ("48h", 48),
            ("24H", 24),
            ("7d", 168),
            ("7D", 168),
            ("365d", 8_760),
            ("1y", 8_760),
            ("1 year", 8_760),
            ("1 month", 720),
            ("2 days 12 hours", 60),
            ("400 days", 9_600),
            ("Unlimited", RETENTION_HOURS_UNLIMITED),
            ("-1", RETENTION_HOURS_UNLIMITED),
        ] {
            assert_eq!(parse(given), Ok(hours), "{given}");
        }
    }

    #[test]
    fn spaces_around_a_retention_are_ignored() {
        for (given, hours) in [(" 48h ", 48), (" unlimited ", RETENTION_HOURS_UNLIMITED), (" 48 ", 48), ("48\n", 48)] {
            assert_eq!(parse(given), Ok(hours), "{given:?}");
        }
    }

    #[test]
    fn an_impossible_retention_is_refused_instead_of_rounded() {
        for (given, cause) in [
            ("101y", "100 years"),
            ("604800000", "10000 years"),
            ("1h", "24h"),
            ("1day 30min", "whole number of hours"),
            ("5M", "5 months"),
            ("long", "7d"),
            ("", "7d"),
        ] {
            let error = parse(given).unwrap_err();
            assert!(error.contains(cause), "{given}: {error}");
        }
    }
}
