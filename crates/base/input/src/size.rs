//! Numbers of bytes: `512`, `64KiB`, `1.5 MiB`, `2GB`. `K`, `M`, `G` and `T` without a `B` are binary.
//!
//! Holds: the result is a whole number. If a fraction of a larger unit is not a whole number of bytes,
//! it is rounded down.

use serde::Deserialize;

use crate::number::{Decimal, split_where};

/// The text is not a number of bytes.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SizeError {
    /// It is not a number with a unit of bytes.
    #[error("`{given}` is not a valid size; use a value such as 512, 64KiB or 1MB")]
    Form {
        /// What was written.
        given: String,
    },
    /// It does not fit into 64 bits.
    #[error("`{given}` is too large for a size")]
    OutOfRange {
        /// What was written.
        given: String,
    },
}

const UNITS: &[(&str, u128)] = &[
    ("", 1),
    ("b", 1),
    ("k", 1 << 10),
    ("kib", 1 << 10),
    ("kb", 1_000),
    ("m", 1 << 20),
    ("mib", 1 << 20),
    ("mb", 1_000_000),
    ("g", 1 << 30),
    ("gib", 1 << 30),
    ("gb", 1_000_000_000),
    ("t", 1 << 40),
    ("tib", 1 << 40),
    ("tb", 1_000_000_000_000),
];

/// Parses a number of bytes.
pub fn parse(given: &str) -> Result<u64, SizeError> {
    let form = || SizeError::Form { given: given.to_owned() };
    let (number, unit) = split_where(given.trim(), |c| !c.is_ascii_digit() && c != '.');
    let unit = unit.trim().to_ascii_lowercase();
    let (_, factor) = UNITS.iter().find(|(name, _)| *name == unit).ok_or_else(form)?;
    let bytes = Decimal::parse(number).ok_or_else(form)?.times(*factor);
    match bytes.map(|(bytes, is_whole)| (u64::try_from(bytes), is_whole)) {
        Some((_, false)) if *factor == 1 => Err(form()),
        Some((Ok(bytes), _)) => Ok(bytes),
        _ => Err(SizeError::OutOfRange { given: given.to_owned() }),
    }
}

/// Formats a number of bytes for people, with a binary unit and two decimals: `512 B`, `1.50 KiB`.
pub fn format(bytes: u64) -> String {
    match bytes.checked_ilog(1_024).unwrap_or(0) {
        0 => format!("{bytes} B"),
        power => {
            let unit = ["KiB", "MiB", "GiB", "TiB", "PiB", "EiB"][power as usize - 1];
            format!("{:.2} {unit}", bytes as f64 / 1_024_f64.powi(power as i32))
        }
    }
}

/// For serde's `with`: a number of bytes, as a number or as text with a unit.
pub mod setting {
    use std::fmt;

    use serde::de::{Error, Visitor};
    use serde::{Deserializer, Serializer};

    /// Serialises the number.
    pub fn serialize<S: Serializer>(bytes: &u64, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_u64(*bytes)
    }

    /// Deserialises a number, or a text with [`super::parse`].
    pub fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<u64, D::Error> {
        deserializer.deserialize_any(Size)
    }

    struct Size;

    impl Visitor<'_> for Size {
        type Value = u64;

        fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
            f.write_str("a number of bytes, or a size such as \"64MiB\"")
        }

        fn visit_u64<E: Error>(self, bytes: u64) -> Result<u64, E> {
            Ok(bytes)
        }

        fn visit_i64<E: Error>(self, bytes: i64) -> Result<u64, E> {
            u64::try_from(bytes).map_err(|_| E::invalid_value(serde::de::Unexpected::Signed(bytes), &self))
        }

        fn visit_str<E: Error>(self, given: &str) -> Result<u64, E> {
            super::parse(given).map_err(E::custom)
        }
    }
}

/// For serde's `deserialize_with`: as [`setting`], or nothing.
pub fn optional<'de, D: serde::Deserializer<'de>>(deserializer: D) -> Result<Option<u64>, D::Error> {
    #[derive(serde::Deserialize)]
    struct Size(#[serde(with = "setting")] u64);
    Ok(Option::<Size>::deserialize(deserializer)?.map(|size| size.0))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_are_read_with_binary_and_decimal_units() {
        for (given, expected) in [
            ("512", 512),
            ("64KiB", 65_536),
            ("1.5 MiB", 1_572_864),
            ("2GB", 2_000_000_000),
            ("4k", 4_096),
            ("0.1MiB", 104_857),
            ("9007199254740993", 9_007_199_254_740_993),
        ] {
            assert_eq!(parse(given), Ok(expected), "{given}");
        }
    }

    #[test]
    fn what_is_no_size_is_refused() {
        for given in ["many", "", "3 parsecs", "1.5", "1.2.3k", "-1", "1,5MiB", "99999999TiB"] {
            assert!(parse(given).is_err(), "{given}");
        }
    }
}
