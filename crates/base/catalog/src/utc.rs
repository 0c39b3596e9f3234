//! Times in messages.

use std::fmt;

use thalweg_types::UnixMillis;

/// Displays a time as RFC 3339 in UTC.
pub struct Utc(pub UnixMillis);

impl fmt::Display for Utc {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (secs, millis) = (self.0.secs(), self.0.0 % 1_000);
        // Days since 0000-03-01, so that a leap day is the last day of its year. An era has 400 years.
        let days = secs / 86_400 + 719_468;
        let of_era = days % 146_097;
        let year_of_era = (of_era - of_era / 1_460 + of_era / 36_524 - of_era / 146_096) / 365;
        let of_year = of_era - (365 * year_of_era + year_of_era / 4 - year_of_era / 100);
        let since_march = (5 * of_year + 2) / 153;
        let day = of_year - (153 * since_march + 2) / 5 + 1;
        let month = (since_march + 2) % 12 + 1;
        let year = days / 146_097 * 400 + year_of_era + u64::from(month <= 2);
        write!(f, "{year:04}-{month:02}-{day:02}T")?;
        write!(f, "{:02}:{:02}:{:02}.{millis:03}Z", secs / 3_600 % 24, secs / 60 % 60, secs % 60)
    }
}
