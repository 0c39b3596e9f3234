//! Numbers as DynamoDB has them: exact decimals of up to 38 digits, from 1E-130 to below 1E+126.
//!
//! Holds: each number has one representation, so that `1.0` equals `1`. Nothing is ever rounded.

use std::cmp::Ordering;
use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

use crate::Refusal;
use crate::refusal::excerpt;

const DIGITS_MAX: usize = 38;
const MAGNITUDE_MAX: i64 = 125;
const MAGNITUDE_MIN: i64 = -130;

/// An exact decimal.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct Number {
    negative: bool,
    /// From the most significant one, without zeros at either end. Empty for zero.
    digits: Vec<u8>,
    /// The power of ten of the last digit.
    exponent: i64,
}

impl Number {
    fn new(negative: bool, digits: &[u8], exponent: i64) -> Result<Number, Refusal> {
        let is_significant = |digit: &u8| *digit != 0;
        let (Some(first), Some(last)) =
            (digits.iter().position(is_significant), digits.iter().rposition(is_significant))
        else {
            return Ok(Number::default());
        };
        let exponent = exponent + (digits.len() - 1 - last) as i64;
        let number = Number { negative, digits: digits[first..=last].to_vec(), exponent };
        let problem = match number.magnitude() {
            _ if number.digits.len() > DIGITS_MAX => "Attempting to store more than 38 significant digits in a Number",
            magnitude if magnitude > MAGNITUDE_MAX => {
                "Number overflow. Attempting to store a number with magnitude larger than supported range"
            }
            magnitude if magnitude < MAGNITUDE_MIN => {
                "Number underflow. Attempting to store a number with magnitude smaller than supported range"
            }
            _ => return Ok(number),
        };
        Err(Refusal::invalid(problem))
    }

    /// The power of ten of the first digit.
    fn magnitude(&self) -> i64 {
        self.exponent + self.digits.len() as i64 - 1
    }

    fn digit_at(&self, power: i64) -> i8 {
        let place = usize::try_from(self.magnitude() - power).ok();
        place.and_then(|place| self.digits.get(place)).map_or(0, |digit| *digit as i8)
    }

    fn cmp_absolute(&self, other: &Number) -> Ordering {
        let size = |number: &Number| (!number.digits.is_empty(), number.magnitude());
        size(self).cmp(&size(other)).then_with(|| self.digits.cmp(&other.digits))
    }

    /// The number with the other sign.
    pub(crate) fn negated(&self) -> Number {
        Number { negative: !self.negative && !self.digits.is_empty(), ..self.clone() }
    }

    /// The exact sum; refused if it has too many digits.
    pub(crate) fn plus(&self, other: &Number) -> Result<Number, Refusal> {
        let (large, small) = if self.cmp_absolute(other).is_ge() { (self, other) } else { (other, self) };
        let sign = if large.negative == small.negative { 1 } else { -1 };
        let lowest = large.exponent.min(small.exponent);
        let (mut digits, mut carry) = (Vec::new(), 0);
        for power in lowest..=large.magnitude() + 1 {
            let sum = large.digit_at(power) + sign * small.digit_at(power) + carry;
            digits.push(sum.rem_euclid(10) as u8);
            carry = sum.div_euclid(10);
        }
        digits.reverse();
        Number::new(large.negative, &digits, lowest)
    }
}

impl Ord for Number {
    fn cmp(&self, other: &Number) -> Ordering {
        match (self.negative, other.negative) {
            (false, false) => self.cmp_absolute(other),
            (true, true) => other.cmp_absolute(self),
            (mine, theirs) => theirs.cmp(&mine),
        }
    }
}

impl PartialOrd for Number {
    fn partial_cmp(&self, other: &Number) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl FromStr for Number {
    type Err = Refusal;

    fn from_str(text: &str) -> Result<Number, Refusal> {
        let refused =
            || Refusal::invalid(format!("The parameter cannot be converted to a numeric value: {}", excerpt(text)));
        let unsigned = text.strip_prefix(['-', '+']).unwrap_or(text);
        let (mantissa, exponent) = unsigned.split_once(['e', 'E']).unwrap_or((unsigned, "0"));
        let exponent: i32 = exponent.parse().map_err(|_| refused())?;
        let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
        let digits: Vec<u8> = whole.bytes().chain(fraction.bytes()).map(|byte| byte.wrapping_sub(b'0')).collect();
        if digits.is_empty() || digits.iter().any(|digit| *digit > 9) {
            return Err(refused());
        }
        Number::new(text.starts_with('-'), &digits, i64::from(exponent) - fraction.len() as i64)
    }
}

impl fmt::Display for Number {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut text = String::from(if self.negative { "-" } else { "" });
        for power in (self.exponent.min(0)..=self.magnitude().max(0)).rev() {
            if power == -1 {
                text.push('.');
            }
            text.push(char::from(b'0' + self.digit_at(power) as u8));
        }
        f.write_str(&text)
    }
}

impl TryFrom<String> for Number {
    type Error = Refusal;

    fn try_from(text: String) -> Result<Number, Refusal> {
        text.parse()
    }
}

impl From<Number> for String {
    fn from(number: Number) -> String {
        number.to_string()
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn number(text: &str) -> Number {
        text.parse().unwrap()
    }

    #[test]
    fn a_number_has_one_form() {
        let forms =
            [("1.0", "1"), ("-0", "0"), ("+007.50", "7.5"), ("1E3", "1000"), ("12.5e-3", "0.0125"), (".5", "0.5")];
        for (given, written) in forms {
            assert_eq!(number(given).to_string(), written);
        }
    }

    #[test]
    fn what_cannot_be_kept_exactly_is_refused() {
        let long = "1".repeat(39);
        for text in ["", "-", ".", "1e", "0x1", "1.2.3", " 1", "NaN", "1e126", "1e-131", "1e99999999999", &long] {
            assert!(text.parse::<Number>().is_err(), "{text}");
        }
        assert!(number("1e38").plus(&number("1")).is_err());
        assert!(number("9e125").plus(&number("1e125")).is_err());
        assert_eq!(number(&"9".repeat(38)).plus(&number("1")), Ok(number("1e38")));
        assert_eq!(number("0.1").plus(&number("0.2")), Ok(number("0.3")));
    }

    proptest! {
        #[test]
        fn sums_and_order_are_those_of_integers(
            a in prop_oneof![any::<i64>(), -20_i64..20],
            b in prop_oneof![any::<i64>(), -20_i64..20],
            shift in 0_u32..15,
            scale in -100..80,
        ) {
            let (a, b) = (i128::from(a), i128::from(b) * 10_i128.pow(shift));
            let scaled = |value: i128| number(&format!("{value}e{scale}"));
            prop_assert_eq!(scaled(a).plus(&scaled(b)), Ok(scaled(a + b)));
            prop_assert_eq!(scaled(a).plus(&scaled(b).negated()), Ok(scaled(a - b)));
            prop_assert_eq!(scaled(a).cmp(&scaled(b)), a.cmp(&b));
        }

        #[test]
        fn any_text_is_refused_or_reads_back(text in "[-+0-9.eE]{0,12}|.{0,6}") {
            if let Ok(read) = text.parse::<Number>() {
                prop_assert_eq!(number(&read.to_string()), read);
            }
        }
    }
}
