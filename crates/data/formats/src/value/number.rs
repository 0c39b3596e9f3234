//! A number as its decimal digits, however many they are.

mod kept;

use std::cmp::Ordering;

/// A double keeps any number with so many significant digits.
const DOUBLE_DIGITS_MIN: usize = 15;
/// So many significant digits tell any two doubles apart.
const DOUBLE_DIGITS_MAX: usize = 17;
/// Doubles have their full precision up to this power of ten, in both directions.
const DOUBLE_EXPONENT_MAX: i64 = 307;
/// A double holds all integers up to this one.
const DOUBLE_INTEGER_MAX: u64 = 1 << f64::MANTISSA_DIGITS;
/// Most digits of a decimal.
const DIGITS_MAX: i64 = 38;

/// A number such as `-12`, `0.50` or `1e400`.
#[derive(Clone, Copy, Debug)]
pub struct Number<'t> {
    text: &'t str,
    /// The digits from the first to the last that is not zero: those before the written point, and those after it.
    significant: [&'t str; 2],
    /// The number is `0.DIGITS` times ten to this power.
    exponent: i64,
    is_written_as_integer: bool,
}

impl<'t> Number<'t> {
    /// Reads a number of JSON or SQL.
    pub fn parse(text: &'t str) -> Option<Number<'t>> {
        let digits = |text: &'t str| text.split_at(text.bytes().take_while(u8::is_ascii_digit).count());
        let (whole, after_whole) = digits(text.strip_prefix(['-', '+']).unwrap_or(text));
        let (fraction, rest) = after_whole.strip_prefix('.').map_or(("", after_whole), digits);
        let shift: i32 = if rest.is_empty() { 0 } else { rest.strip_prefix(['e', 'E'])?.parse().ok()? };
        if whole.is_empty() && fraction.is_empty() {
            return None;
        }
        let (significant, exponent) = match (whole.trim_start_matches('0'), fraction.trim_end_matches('0')) {
            ("", fraction) => {
                let significant = fraction.trim_start_matches('0');
                (["", significant], significant.len() as i64 - fraction.len() as i64)
            }
            (whole, "") => ([whole.trim_end_matches('0'), ""], whole.len() as i64),
            (whole, fraction) => ([whole, fraction], whole.len() as i64),
        };
        let exponent = if significant == ["", ""] { 0 } else { exponent + i64::from(shift) };
        Some(Number { text, significant, exponent, is_written_as_integer: after_whole.is_empty() })
    }

    /// The order of two numbers. Two spellings of one double, such as `0.1` and `0.10000000000000001`, are equal.
    pub fn compare(&self, other: &Number<'_>) -> Ordering {
        let may_be_one_double = self.digit_count().max(other.digit_count()) > DOUBLE_DIGITS_MIN;
        match may_be_one_double && self.nearest_double() == other.nearest_double() {
            true if self.is_double() && other.is_double() => Ordering::Equal,
            _ => self.compare_digits(other),
        }
    }

    /// Whether it has neither a point nor an exponent.
    pub fn is_written_as_integer(&self) -> bool {
        self.is_written_as_integer
    }

    /// How many digits it needs before the point.
    pub(crate) fn whole_digits(&self) -> u64 {
        self.exponent.max(0).unsigned_abs()
    }

    /// How many digits it needs after the point.
    pub(crate) fn scale(&self) -> u64 {
        (self.digit_count() as i64 - self.exponent).max(0).unsigned_abs()
    }

    /// The integer that it is, also if it is written as `1.0` or `1e3`.
    pub(crate) fn integer(&self) -> Option<i64> {
        match self.is_written_as_integer {
            true => self.text.parse().ok(),
            false => self.shifted(0).filter(|_| self.scale() == 0)?.try_into().ok(),
        }
    }

    /// The number times ten to the power of `scale`, rounded half away from zero. `None` beyond 38 digits.
    pub(crate) fn shifted(&self, scale: u8) -> Option<i128> {
        let kept = self.exponent + i64::from(scale);
        if !(0..=DIGITS_MAX).contains(&kept) {
            return (kept < 0).then_some(0);
        }
        let mut digits = self.digits().chain(std::iter::repeat(0));
        let size = digits.by_ref().take(kept as usize).fold(0, |size, digit| size * 10 + i128::from(digit));
        Some((size + i128::from(digits.next() >= Some(5))) * i128::from(self.sign()))
    }

    /// Whether a double holds it. A large integer does not count, because its neighbours would be the same double.
    pub(crate) fn is_double(&self) -> bool {
        if self.is_written_as_integer {
            return self.integer().is_some_and(|integer| integer.unsigned_abs() <= DOUBLE_INTEGER_MAX);
        }
        match self.digit_count() {
            ..=DOUBLE_DIGITS_MIN if self.exponent.abs() < DOUBLE_EXPONENT_MAX => true,
            count => count <= DOUBLE_DIGITS_MAX && self.is_spelling_of(self.nearest_double()),
        }
    }

    /// Whether a program may print `double` like this: with the fewest digits that identify it, or with a fixed count.
    pub(crate) fn is_spelling_of(&self, double: f64) -> bool {
        let is_same = |text: String| Number::parse(&text).is_some_and(|other| self.compare_digits(&other).is_eq());
        let decimals = self.digit_count().clamp(1, DIGITS_MAX as usize) - 1;
        // Between two shortest spellings, the first takes the even one and the last the higher one.
        serde_json::to_string(&double).is_ok_and(is_same)
            || is_same(format!("{double:.decimals$e}"))
            || is_same(format!("{double:e}"))
    }

    fn nearest_double(&self) -> f64 {
        self.text.parse().expect("it has the syntax of a double")
    }

    fn compare_digits(&self, other: &Number<'_>) -> Ordering {
        let by_size = self.exponent.cmp(&other.exponent).then_with(|| self.digits().cmp(other.digits()));
        self.sign().cmp(&other.sign()).then(if self.sign() < 0 { by_size.reverse() } else { by_size })
    }

    /// -1, 0 or 1.
    pub(crate) fn sign(&self) -> i8 {
        match self.digit_count() {
            0 => 0,
            _ if self.text.starts_with('-') => -1,
            _ => 1,
        }
    }

    fn digit_count(&self) -> usize {
        self.significant[0].len() + self.significant[1].len()
    }

    fn digits(&self) -> impl Iterator<Item = u8> {
        self.significant.into_iter().flat_map(str::bytes).map(|digit| digit - b'0')
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn number(text: &str) -> Number<'_> {
        Number::parse(text).unwrap()
    }

    #[test]
    fn numbers_of_all_sizes_are_ordered_by_their_digits() {
        let rising = "-1e400 -2 -0.5 0 1e-400 .1 99999999999999.98 99999999999999.99 9007199254740992.0 9007199254740993 \
            18446744073709551616 18446744073709551617 1e400";
        let rising: Vec<_> = rising.split(' ').map(number).enumerate().collect();
        for (place, one) in &rising {
            rising.iter().for_each(|(at, other)| assert_eq!(one.compare(other), place.cmp(at), "{one:?} {other:?}"));
        }
        for (one, same) in [("-0.0", "0e9"), ("1200", "+01.20E3"), ("0.1", "0.10000000000000001")] {
            assert!(number(one).compare(&number(same)).is_eq(), "{one}");
        }
    }

    #[test]
    fn a_double_between_two_shortest_spellings_has_both() {
        assert!(number("763254757187025.2").is_double() && number("763254757187025.3").is_double());
    }

    proptest! {
        #[test]
        fn a_double_holds_what_programs_print_of_it(double in any::<f64>()) {
            for text in [format!("{double:e}"), format!("{double:.16e}"), serde_json::to_string(&double).unwrap()] {
                prop_assert!(number(&text).is_double(), "{}", text);
            }
        }

        #[test]
        fn a_text_is_a_number_if_rust_reads_one(text in "[-+.eE019]{0,8}") {
            prop_assert_eq!(Number::parse(&text).is_some(), text.parse::<f64>().is_ok());
        }

        #[test]
        fn shifting_undoes_an_exponent(digits in any::<i64>(), scale in 0..38_u8) {
            let text = format!("{digits}e-{scale}");
            prop_assert_eq!(number(&text).shifted(scale), Some(digits.into()));
        }
    }
}
