//! Which type holds given numbers, or the values of two other types.
//!
//! ```text
//!   bigint ──► double ─────────────────────────────┬──► string
//!      └─────► decimal ──► decimal with more digits ┘
//! ```
//! Holds: readers that unify the types of several files change no value on these ways. They would turn a double and a
//! decimal into a double, and cut the fraction of a decimal that has fewer digits before its point than another one.

use super::naming::folded;
use super::{Column, ColumnType};
use crate::value::Number;

pub(super) const DECIMAL_DIGITS_MAX: u64 = 38;
const BIGINT_DIGITS: u64 = 19;

/// What a type needs in order to hold some numbers.
#[derive(Clone, Copy, Debug)]
pub struct Numbers {
    are_bigints: bool,
    pub(super) are_doubles: bool,
    pub(super) whole_digits: u64,
    scale: u64,
}

impl Numbers {
    /// One number; `None` if the text is none.
    pub fn of(text: &str) -> Option<Numbers> {
        let number = Number::parse(text)?;
        Some(Numbers {
            are_bigints: number.is_written_as_integer() && number.integer().is_some(),
            are_doubles: number.is_double(),
            whole_digits: number.whole_digits(),
            scale: number.scale(),
        })
    }

    /// The numbers of a column; `None` if it has none. Integers count as doubles, which most of them are.
    pub(super) fn of_type(kind: &ColumnType) -> Option<Numbers> {
        Some(match *kind {
            ColumnType::TinyInt | ColumnType::SmallInt | ColumnType::Int | ColumnType::BigInt => {
                Numbers { are_bigints: true, are_doubles: true, whole_digits: BIGINT_DIGITS, scale: 0 }
            }
            ColumnType::Float | ColumnType::Double => {
                Numbers { are_bigints: false, are_doubles: true, whole_digits: f64::MAX_10_EXP as u64, scale: 0 }
            }
            ColumnType::Decimal { precision, scale } => {
                let whole_digits = precision.saturating_sub(scale).into();
                Numbers { are_bigints: false, are_doubles: false, whole_digits, scale: scale.into() }
            }
            _ => return None,
        })
    }

    /// These numbers and the other ones.
    pub fn and(self, other: Numbers) -> Numbers {
        Numbers {
            are_bigints: self.are_bigints && other.are_bigints,
            are_doubles: self.are_doubles && other.are_doubles,
            whole_digits: self.whole_digits.max(other.whole_digits),
            scale: self.scale.max(other.scale),
        }
    }

    /// Whether a column of this type, which inference may have chosen, holds them.
    pub(super) fn fit(self, kind: &ColumnType) -> bool {
        match *kind {
            ColumnType::BigInt => self.are_bigints,
            ColumnType::Double => self.are_doubles,
            ColumnType::Decimal { precision, scale } => {
                self.scale <= scale.into() && self.whole_digits + u64::from(scale) <= precision.into()
            }
            _ => false,
        }
    }

    /// The first of `bigint`, `double`, `decimal` and `string` that holds them.
    pub fn narrowest_type(self) -> ColumnType {
        match self.whole_digits + self.scale {
            _ if self.are_bigints => ColumnType::BigInt,
            _ if self.are_doubles => ColumnType::Double,
            digits @ ..=DECIMAL_DIGITS_MAX => ColumnType::Decimal { precision: digits as u8, scale: self.scale as u8 },
            _ => ColumnType::String,
        }
    }
}

impl ColumnType {
    /// Whether a column of this type holds a number without rounding it.
    pub fn holds_number(&self, text: &str) -> bool {
        Number::parse(text).is_some_and(|number| match *self {
            ColumnType::String => true,
            ColumnType::TinyInt => number.integer().is_some_and(|integer| i8::try_from(integer).is_ok()),
            ColumnType::SmallInt => number.integer().is_some_and(|integer| i16::try_from(integer).is_ok()),
            ColumnType::Int => number.integer().is_some_and(|integer| i32::try_from(integer).is_ok()),
            ColumnType::BigInt => number.integer().is_some(),
            ColumnType::Float => text.parse::<f32>().is_ok_and(|float| number.is_spelling_of(float.into())),
            ColumnType::Double => number.is_double(),
            ColumnType::Decimal { precision, scale } => {
                number.scale() <= scale.into() && number.whole_digits() + u64::from(scale) <= precision.into()
            }
            _ => false,
        })
    }

    /// The type of a column of files after a schema has declared another one. A nested column keeps its shape.
    pub(super) fn redeclared(&self, declared: &ColumnType) -> ColumnType {
        use ColumnType::{Array, BigInt, Double, Float, Map, Struct};
        match (self, declared) {
            (Array(element), Array(other)) => Array(element.redeclared(other).into()),
            (Map(key, value), Map(_, other)) => Map(key.clone(), value.redeclared(other).into()),
            (Struct(columns), Struct(others)) => {
                let mut columns = columns.clone();
                for other in others {
                    match columns.iter_mut().find(|column| folded(&column.name) == folded(&other.name)) {
                        Some(column) => column.kind = column.kind.redeclared(&other.kind),
                        None => columns.push(other.clone()),
                    }
                }
                Struct(columns)
            }
            (Array(_) | Map(..) | Struct(_), _) => self.clone(),
            // A double cannot hold large integers, and readers would round those of earlier files.
            (BigInt, Float | Double) | (Float | Double, BigInt) => ColumnType::String,
            _ => self.widened(declared),
        }
    }

    /// The type for the values of both. That of `bigint` and `double` is `double`, which lacks integers above 2^53.
    pub fn widened(&self, other: &ColumnType) -> ColumnType {
        use ColumnType::{Array, Date, Map, Struct, Timestamp, Void};
        match (self, other) {
            _ if self == other => self.clone(),
            (Void, known) | (known, Void) => known.clone(),
            (Date, Timestamp) | (Timestamp, Date) => Timestamp,
            (Array(element), Array(other)) => Array(element.widened(other).into()),
            (Map(key, value), Map(other_key, other)) => Map(key.widened(other_key).into(), value.widened(other).into()),
            (Struct(columns), Struct(others)) => {
                let mut columns = columns.clone();
                others.iter().for_each(|other| merge_columns(&mut columns, other.clone()));
                Struct(columns)
            }
            _ => match (Numbers::of_type(self), Numbers::of_type(other)) {
                (Some(numbers), Some(others)) => numbers.and(others).narrowest_type(),
                _ => ColumnType::String,
            },
        }
    }
}

/// Adds a column, or [widens](ColumnType::widened) the one of its name.
fn merge_columns(columns: &mut Vec<Column>, other: Column) {
    let name = folded(&other.name).into_owned();
    match columns.iter_mut().find(|column| folded(&column.name) == name) {
        Some(column) => column.kind = column.kind.widened(&other.kind),
        None => columns.push(other),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_column_declared_as_both_long_and_floating_point_is_a_string() {
        for float in [ColumnType::Float, ColumnType::Double] {
            assert_eq!(float.redeclared(&ColumnType::BigInt), ColumnType::String);
            assert_eq!(ColumnType::BigInt.redeclared(&float), ColumnType::String);
            assert_eq!(float.redeclared(&ColumnType::Int), ColumnType::Double);
        }
    }

    #[test]
    fn two_types_widen_alike_in_both_orders() {
        for types in [
            ["int", "double", "double"],
            ["bigint", "decimal(4,2)", "decimal(21,2)"],
            ["decimal(38,0)", "decimal(4,2)", "string"],
            ["double", "decimal(20,0)", "string"],
            ["array<void>", "array<boolean>", "array<boolean>"],
            ["struct<a:int>", "struct<a:bigint,b:date>", "struct<a:bigint,b:date>"],
            ["struct<a:int>", "int", "string"],
        ] {
            let [one, other, both] = types.map(|text| text.parse::<ColumnType>().unwrap());
            assert_eq!([one.widened(&other), other.widened(&one)], [both.clone(), both]);
        }
    }
}
