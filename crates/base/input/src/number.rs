//! Decimal numbers without rounding errors.

/// An exact decimal number.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Decimal {
    whole: u128,
    /// The digits after the point as a number, to be divided by `power`, a power of ten.
    fraction: u128,
    power: u128,
}

impl Decimal {
    /// Parses digits with at most one decimal point between them.
    pub(crate) fn parse(digits: &str) -> Option<Decimal> {
        let (whole, fraction) = match digits.split_once('.') {
            Some((_, "")) => return None,
            Some((whole, fraction)) => (whole, fraction.trim_end_matches('0')),
            None => (digits, ""),
        };
        let is_number = |text: &str| text.bytes().all(|byte| byte.is_ascii_digit());
        if !is_number(whole) || !is_number(fraction) {
            return None;
        }
        let power = 10_u128.checked_pow(u32::try_from(fraction.len()).ok()?)?;
        let fraction = if fraction.is_empty() { 0 } else { fraction.parse().ok()? };
        Some(Decimal { whole: whole.parse().ok()?, fraction, power })
    }

    /// The number multiplied by `unit`, rounded down, and whether it was a whole number. `None` if it
    /// does not fit.
    pub(crate) fn times(self, unit: u128) -> Option<(u128, bool)> {
        let parts = self.fraction.checked_mul(unit)?;
        let product = self.whole.checked_mul(unit)?.checked_add(parts / self.power)?;
        Some((product, parts.is_multiple_of(self.power)))
    }
}

/// Splits a text before the first character for which `ends` is true.
pub(crate) fn split_where(text: &str, ends: impl Fn(char) -> bool) -> (&str, &str) {
    text.split_at(text.find(ends).unwrap_or(text.len()))
}
