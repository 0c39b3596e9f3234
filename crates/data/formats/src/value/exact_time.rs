//! Times for the columns of tables, which must not change them unasked.

use super::{Json, Time, TimeUnit};

/// What a column keeps of a timestamp.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TimeColumn {
    /// Its precision.
    pub step_micros: i64,
    /// A column without a zone holds only a time in UTC.
    pub has_zone: bool,
    /// Whether it may drop the digits beyond its precision.
    pub may_cut: bool,
    /// The unit of numbers. Without one, it is [inferred](TimeUnit::infer) for each number.
    pub unit: Option<TimeUnit>,
}

/// Why a column does not hold a time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TimeMisfit {
    /// The value is no time.
    Spelling,
    /// It is a number whose unit is unclear.
    Unit,
    /// It has digits beyond the column's precision.
    Digits,
    /// Its zone would be lost.
    Zone,
    /// A date would lose its time of day.
    TimeOfDay,
}

impl Json<'_> {
    /// Microseconds since 1970, as this column keeps them.
    pub fn exact_micros(self, column: TimeColumn) -> Result<i64, TimeMisfit> {
        let time = self.without_leap_second(Time::of(self, column.unit)?)?;
        let excess_micros = time.micros.rem_euclid(column.step_micros);
        if !column.may_cut && (time.is_rounded || excess_micros != 0) {
            return Err(TimeMisfit::Digits);
        }
        (column.has_zone || time.offset_micros == 0).then_some(time.micros - excess_micros).ok_or(TimeMisfit::Zone)
    }

    /// Days since 1970.
    pub fn exact_days(self, unit: Option<TimeUnit>) -> Result<i64, TimeMisfit> {
        let time = self.without_leap_second(Time::of_date(self, unit)?)?;
        time.is_midnight().then_some(time.days()).ok_or(TimeMisfit::TimeOfDay)
    }

    /// The parser takes a leap second for the one before it.
    fn without_leap_second(self, time: Time) -> Result<Time, TimeMisfit> {
        if self.as_written().contains(":59:60") { Err(TimeMisfit::Spelling) } else { Ok(time) }
    }
}
