//! Whether a column keeps a number as it is.

use super::{DOUBLE_DIGITS_MIN, Number};

impl Number<'_> {
    /// Whether so many digits after the point hold it. A negative scale rounds before the point.
    pub fn is_kept_at_scale(&self, scale: i32) -> bool {
        self.sign() == 0 || self.digit_count() as i64 - self.exponent <= i64::from(scale)
    }

    /// Whether this double stands for it.
    pub fn is_kept_by(&self, double: f64) -> bool {
        let is_short = self.digit_count() <= DOUBLE_DIGITS_MIN && double.is_normal();
        (is_short && self.nearest_double() == double) || self.is_spelling_of(double)
    }
}
