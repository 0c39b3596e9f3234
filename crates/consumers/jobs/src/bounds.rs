//! Checks the range of a number, so that every kind of job refuses one in the same words. Pure.

use std::fmt::Display;
use std::ops::RangeInclusive;

/// Returns `given` if it is in `range`, and otherwise the reason. `show` formats a number with its unit.
pub fn within<T: Copy + PartialOrd>(
    what: impl Display,
    given: T,
    range: RangeInclusive<T>,
    show: impl Fn(T) -> String,
) -> Result<T, String> {
    if range.contains(&given) {
        return Ok(given);
    }
    let [given, min, max] = [given, *range.start(), *range.end()].map(show);
    Err(format!("{what} is {given}; it must be between {min} and {max}"))
}
