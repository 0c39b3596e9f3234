//! Times for columns that must not round, cut or shift them.

use super::{Json, Time};

impl Json<'_> {
    /// Microseconds since 1970, if they hold this time. A column without a zone holds only a time in UTC.
    pub fn exact_micros(self, has_zone: bool) -> Option<i64> {
        Time::of(self)
            .filter(|time| !time.is_doubtful && !time.is_rounded && (has_zone || time.offset_micros == 0))
            .map(|time| time.micros)
    }

    /// Days since 1970, if it has no time of day.
    pub fn exact_days(self) -> Option<i64> {
        Time::of(self).filter(|time| !time.is_doubtful && time.is_midnight())?.days
    }
}
