//! Chooses numeric types for a table whose columns can never be widened.
//!
//! JSON does not distinguish `2` from `2.0`, and JavaScript and Go write both as `2`. So integers in the first records
//! do not show that a field has no fractions.

use crate::schema::ColumnType;
use crate::schema::widen::{DECIMAL_DIGITS_MAX, Numbers};

/// Integers with this many digits are identifiers or Unix times, and may outgrow what a double stores exactly.
const IDENTIFIER_DIGITS_MIN: u64 = 13;
/// With this scale, a decimal of 38 digits still holds every 64-bit integer.
const SPARE_SCALE: u64 = 18;
/// A field whose name ends with one of these words contains identifiers or counters.
const INTEGER_WORDS: [&str; 10] = ["id", "ids", "uid", "pk", "key", "hash", "seq", "sequence", "lsn", "count"];

/// The type for the field of this name that holds these numbers and is the most likely to hold later ones.
pub(super) fn number_type(name: &str, numbers: Numbers) -> ColumnType {
    match numbers.narrowest_type() {
        ColumnType::BigInt if numbers.whole_digits < IDENTIFIER_DIGITS_MIN && !names_integers(name) => {
            ColumnType::Double
        }
        ColumnType::Decimal { scale, .. } => {
            let spare = if scale == 0 { 0 } else { SPARE_SCALE.min((DECIMAL_DIGITS_MAX - numbers.whole_digits) / 2) };
            ColumnType::Decimal { precision: DECIMAL_DIGITS_MAX as u8, scale: scale.max(spare as u8) }
        }
        kind => kind,
    }
}

fn names_integers(name: &str) -> bool {
    let name = name.rsplit(|letter: char| !letter.is_alphabetic()).find(|part| !part.is_empty()).unwrap_or_default();
    let is_hump = |pair: &[u8]| pair[0].is_ascii_lowercase() && pair[1].is_ascii_uppercase();
    let last_word = name.as_bytes().windows(2).rposition(is_hump).map_or(name, |before| &name[before + 1..]);
    INTEGER_WORDS.iter().any(|word| word.eq_ignore_ascii_case(last_word))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn chosen(name: &str, number: &str) -> String {
        number_type(name, Numbers::of(number).unwrap()).to_string()
    }

    #[test]
    fn integers_leave_room_for_fractions_unless_they_identify_or_count() {
        for name in ["mag", "paid", "discount", "count_ratio", "größe", ""] {
            assert_eq!(chosen(name, "2"), "double", "{name}");
        }
        for name in ["id", "ID__2", "user_id", "orderId", "tagIDs", "retry-count"] {
            assert_eq!(chosen(name, "2"), "bigint", "{name}");
        }
        assert_eq!(chosen("tweet", "9007199254740993"), "bigint");
    }

    #[test]
    fn a_decimal_has_spare_digits_on_both_sides() {
        assert_eq!(chosen("a", "99999999999999.99"), "decimal(38,12)");
        assert_eq!(chosen("a", "18446744073709551615"), "decimal(38,0)");
    }
}
