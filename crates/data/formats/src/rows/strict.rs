//! What a column of a table demands beyond its type.
//!
//! Holds: a value that the type would round, cut or shift does not fit.

use super::{Cell, Unfit};
use crate::schema::{ColumnType, Field, FieldType, INT_DECIMAL_DIGITS, decimal_bytes};
use crate::value::{Json, Number, Time};

/// The demands of a column that is not nested.
#[derive(Clone, Copy, Debug)]
pub(super) struct Strict {
    pub(super) is_required: bool,
    has_no_zone: bool,
}

impl Strict {
    pub(super) fn of(field: &Field) -> Strict {
        Strict { is_required: field.is_required, has_no_zone: field.kind == FieldType::LocalTimestamp }
    }

    /// Refuses a value that the conversion would change.
    pub(super) fn check(self, value: Json<'_>, kind: &ColumnType) -> Result<(), Unfit> {
        self.change(value, kind).map_or(Ok(()), |change| Err(Unfit::of_value(value, kind).with_type_note(change)))
    }

    fn change(self, value: Json<'_>, kind: &ColumnType) -> Option<&'static str> {
        match kind {
            ColumnType::Date | ColumnType::Timestamp if Time::of(value)?.is_doubtful => {
                Some("from a number of a clear unit")
            }
            ColumnType::Date => (!Time::of(value)?.is_midnight()).then_some("without a time of day"),
            ColumnType::Timestamp => match Time::of(value)? {
                time if time.is_rounded => Some("in whole microseconds"),
                time => (self.has_no_zone && time.offset_micros != 0).then_some("without a zone"),
            },
            ColumnType::Float | ColumnType::Double | ColumnType::Decimal { .. } => {
                let text = value.to_text()?;
                (!kind.holds_number(text.trim()) && Number::parse(text.trim()).is_some())
                    .then_some("with too few digits")
            }
            _ => None,
        }
    }
}

/// A cell as Iceberg stores it: its decimals take the fewest bytes.
pub(super) fn narrowed(cell: Cell, kind: &ColumnType) -> Cell {
    let ColumnType::Decimal { precision, .. } = *kind else { return cell };
    match cell {
        Cell::Int64(unscaled) if precision <= INT_DECIMAL_DIGITS => Cell::Int32(unscaled as i32),
        Cell::Fixed(bytes) => Cell::Fixed(bytes.data()[bytes.len() - decimal_bytes(precision)..].to_vec().into()),
        other => other,
    }
}
