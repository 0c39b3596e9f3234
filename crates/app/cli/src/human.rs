//! Sizes, rates, counts and times as people write and read them.

use std::str::FromStr;
use std::time::Duration;

use thalweg_client::UnixMillis;
pub use thalweg_input::retention::parse as parse_hours;
use thalweg_input::{duration, retention, size, time};
use thalweg_types::limits::{RETENTION_HOURS_MAX, RETENTION_HOURS_UNLIMITED};

const HOUR: Duration = Duration::from_secs(3_600);

/// A number of bytes: `512`, `64KiB`, `1.5MiB`, `2GB`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Size(pub u64);

impl FromStr for Size {
    type Err = String;

    fn from_str(given: &str) -> Result<Size, String> {
        size::parse(given).map(Size).map_err(|error| error.to_string())
    }
}

/// A size that fits 32 bits and is not 0, as a number of bytes.
pub fn parse_size_u32(given: &str) -> Result<u32, String> {
    let Size(bytes) = given.parse()?;
    match u32::try_from(bytes) {
        Ok(bytes) if bytes > 0 => Ok(bytes),
        _ => Err(format!("`{given}` is out of range: 1 byte to 4 GiB")),
    }
}

/// Formats a count: `3`, or `2 of 3` if some are missing.
pub fn part(there: u32, all: u32) -> String {
    if there >= all { all.to_string() } else { format!("{there} of {all}") }
}

/// How fast to send.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Rate {
    /// As fast as the cluster takes it.
    Max,
    /// Records a second.
    Records(f64),
    /// Bytes a second.
    Bytes(f64),
}

impl FromStr for Rate {
    type Err = String;

    fn from_str(given: &str) -> Result<Rate, String> {
        if given.eq_ignore_ascii_case("max") {
            return Ok(Rate::Max);
        }
        let wrong = || format!("`{given}` is not a valid rate; use max, 5000 (records per second) or 50MB/s");
        let number = given.strip_suffix("/s").unwrap_or(given);
        let rate = match number.parse::<f64>() {
            Ok(records) => Rate::Records(records),
            Err(_) => Rate::Bytes(number.parse::<Size>().map_err(|_| wrong())?.0 as f64),
        };
        match rate {
            Rate::Records(rate) | Rate::Bytes(rate) if rate.is_finite() && rate > 0.0 => Ok(()),
            _ => Err(wrong()),
        }?;
        Ok(rate)
    }
}

impl Rate {
    /// Records a second when records have this size; nothing for the maximum.
    pub fn records_per_second(self, record_bytes: u64) -> Option<f64> {
        match self {
            Rate::Max => None,
            Rate::Records(records) => Some(records),
            Rate::Bytes(bytes) => Some(bytes / record_bytes.max(1) as f64),
        }
    }
}

/// Whole seconds, from 1 second to 365 days: `90s`, `24h`, `7d`.
pub fn parse_seconds(given: &str) -> Result<u64, String> {
    let parsed = duration::parse(given).map_err(|error| error.to_string())?;
    let is_allowed = parsed.subsec_nanos() == 0 && !parsed.is_zero() && parsed <= HOUR * RETENTION_HOURS_MAX;
    if is_allowed {
        Ok(parsed.as_secs())
    } else {
        Err(format!("`{given}` is out of range: 1s to 365d, in whole seconds"))
    }
}

/// Seconds as they are typed: `90s`, `24h`.
pub fn seconds(secs: u64) -> String {
    duration::format(Duration::from_secs(secs))
}

/// Hours as people say them: `24 h`, `7 d`, `unlimited`.
pub fn hours(hours: u32) -> String {
    match hours {
        RETENTION_HOURS_UNLIMITED => retention::UNLIMITED.to_owned(),
        25.. if hours.is_multiple_of(24) => format!("{} d", hours / 24),
        _ => format!("{hours} h"),
    }
}

/// Bytes with a binary unit.
pub fn bytes(bytes: u64) -> String {
    size::format(bytes)
}

/// An instant as text, to the millisecond.
pub fn instant(instant: UnixMillis) -> String {
    time::format(instant)
}

/// A latency in the unit that suits it.
pub fn latency(micros: u64) -> String {
    match micros {
        0..1_000 => format!("{micros} µs"),
        1_000..1_000_000 => format!("{:.2} ms", micros as f64 / 1e3),
        _ => format!("{:.2} s", micros as f64 / 1e6),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rates_count_records_or_bytes() {
        assert_eq!("max".parse(), Ok(Rate::Max));
        assert_eq!("5000".parse(), Ok(Rate::Records(5000.0)));
        assert_eq!("5000/s".parse(), Ok(Rate::Records(5000.0)));
        assert_eq!("50MB/s".parse(), Ok(Rate::Bytes(5e7)));
        assert!("0".parse::<Rate>().is_err() && "-3".parse::<Rate>().is_err() && "fast".parse::<Rate>().is_err());
        assert_eq!(Rate::Bytes(1024.0 * 1024.0).records_per_second(1024), Some(1024.0));
    }

    #[test]
    fn a_retention_is_shown_as_it_can_be_typed() {
        let retentions = [24, 168, 36, RETENTION_HOURS_UNLIMITED];
        assert_eq!(retentions.map(hours), ["24 h", "7 d", "36 h", "unlimited"]);
        assert_eq!(retentions.map(|retention| parse_hours(&hours(retention))), retentions.map(Ok));
    }
}
