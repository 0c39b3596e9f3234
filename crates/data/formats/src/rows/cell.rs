//! A value in the types of Parquet.

use bytes::Bytes;
use parquet::data_type::{ByteArray, FixedLenByteArray};

use super::Scalar;
use crate::schema::{ColumnType, SHORT_DECIMAL_DIGITS};

/// A value as Parquet has it.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Cell {
    Boolean(bool),
    Int32(i32),
    Int64(i64),
    Float(f32),
    Double(f64),
    Bytes(ByteArray),
    /// Bytes of a length that the column has.
    Fixed(FixedLenByteArray),
}

impl Cell {
    /// The cell of a text.
    pub(crate) fn text(text: String) -> Cell {
        Cell::Bytes(Bytes::from(text).into())
    }

    /// The bytes that a string spells as `\x` and hex digits.
    pub(super) fn of_hex(text: &str) -> Option<Cell> {
        Some(Cell::Bytes(base16ct::mixed::decode_vec(text.strip_prefix("\\x")?).ok()?.into()))
    }

    /// The cell of a value that was converted to this type.
    pub(super) fn of(scalar: Scalar<'_>, kind: &ColumnType) -> Option<Cell> {
        Some(match (scalar, kind) {
            (Scalar::Text(text), _) => Cell::text(text.into_owned()),
            (Scalar::Boolean(is_true), _) => Cell::Boolean(is_true),
            (Scalar::Integer(number), ColumnType::BigInt | ColumnType::Timestamp) => Cell::Int64(number),
            (Scalar::Integer(number), _) => Cell::Int32(number.try_into().ok()?),
            (Scalar::Number(number), ColumnType::Float) => Cell::Float(number as f32),
            (Scalar::Number(number), _) => Cell::Double(number),
            (Scalar::Decimal(unscaled), ColumnType::Decimal { precision: ..=SHORT_DECIMAL_DIGITS, .. }) => {
                Cell::Int64(unscaled.try_into().ok()?)
            }
            (Scalar::Decimal(unscaled), _) => Cell::Fixed(unscaled.to_be_bytes().to_vec().into()),
        })
    }
}
