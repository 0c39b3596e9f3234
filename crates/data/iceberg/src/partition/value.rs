//! The values of partition fields, and their types. Pure.

use thalweg_formats::ColumnType;

/// Each manifest list repeats partition values in full.
pub(super) const VALUE_BYTES_MAX: usize = 1_024;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ValueType {
    Boolean,
    Int,
    Long,
    Date,
    Decimal { precision: u8, scale: u8 },
    Text,
    Binary,
}

/// The value of a partition field, or of its source column.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum PartitionValue {
    Null,
    Boolean(bool),
    /// A date counts days since 1970, and a timestamp counts microseconds.
    Integer(i64),
    /// The digits without the decimal point.
    Decimal(i128),
    Text(String),
    Bytes(Vec<u8>),
}

impl ValueType {
    pub(super) fn of(column: &ColumnType) -> Option<ValueType> {
        Some(match *column {
            ColumnType::Boolean => ValueType::Boolean,
            ColumnType::Int => ValueType::Int,
            ColumnType::BigInt => ValueType::Long,
            ColumnType::Date => ValueType::Date,
            ColumnType::Decimal { precision, scale } => ValueType::Decimal { precision, scale },
            ColumnType::String => ValueType::Text,
            ColumnType::Binary => ValueType::Binary,
            _ => return None,
        })
    }

    /// Whether a manifest can store the value. Truncation can take a negative number out of its type's range.
    pub(super) fn holds(self, value: &PartitionValue) -> bool {
        match (self, value) {
            (ValueType::Int | ValueType::Date, PartitionValue::Integer(number)) => i32::try_from(*number).is_ok(),
            (ValueType::Decimal { precision, .. }, PartitionValue::Decimal(unscaled)) => {
                unscaled.unsigned_abs() < 10_u128.pow(precision.into())
            }
            (_, PartitionValue::Text(text)) => text.len() <= VALUE_BYTES_MAX,
            (_, PartitionValue::Bytes(bytes)) => bytes.len() <= VALUE_BYTES_MAX,
            _ => true,
        }
    }
}

/// The shortest big-endian two's complement.
pub(crate) fn decimal_to_bytes(unscaled: i128) -> Vec<u8> {
    let sign_bits = unscaled.leading_zeros().max(unscaled.leading_ones()) as usize;
    unscaled.to_be_bytes()[(sign_bits - 1) / 8..].to_vec()
}

pub(crate) fn decimal_from_bytes(bytes: &[u8]) -> i128 {
    let sign = if bytes.first().is_some_and(|highest| *highest >= 0x80) { -1 } else { 0 };
    bytes.iter().fold(sign, |number, byte| (number << 8) | i128::from(*byte))
}
