//! What a column of a table demands beyond its type.
//!
//! Holds: a value that the type would round, cut or shift does not fit.

use super::{Cell, Unfit};
use crate::ParquetOptions;
use crate::schema::{ColumnType, Field, FieldType, INT_DECIMAL_DIGITS, decimal_bytes};
use crate::value::{Json, Number, TimeColumn, TimeMisfit};

/// The demands of a column that is not nested.
#[derive(Clone, Copy, Debug)]
pub(super) struct Strict {
    pub(super) is_required: bool,
    /// Whether a value that does not fit may go to `_rest`, because the type is only a guess.
    pub(super) may_divert: bool,
    is_inferred: bool,
    time: TimeColumn,
}

impl Strict {
    pub(super) fn of(field: &Field, options: &ParquetOptions) -> Strict {
        let has_zone = field.kind != FieldType::LocalTimestamp;
        let time = TimeColumn { step_micros: 1, has_zone, may_cut: options.cut_times, unit: options.time_unit };
        let is_inferable = matches!(
            field.kind,
            FieldType::Plain(
                ColumnType::Boolean
                    | ColumnType::BigInt
                    | ColumnType::Double
                    | ColumnType::Decimal { precision: 38, .. }
            )
        );
        let may_divert = is_inferable && options.may_divert(field);
        Strict { is_required: field.is_required, may_divert, is_inferred: options.is_inferred, time }
    }

    /// Refuses a value that the conversion would change.
    pub(super) fn check(self, value: Json<'_>, kind: &ColumnType) -> Result<(), Unfit> {
        self.change(value, kind).map_or(Ok(()), |change| Err(Unfit::of_value(value, kind).because(change)))
    }

    fn change(self, value: Json<'_>, kind: &ColumnType) -> Option<&'static str> {
        match kind {
            ColumnType::Date => value.exact_days(self.time.unit).err().map(time_note),
            ColumnType::Timestamp => value.exact_micros(self.time).err().map(time_note),
            ColumnType::String | ColumnType::Binary => None,
            _ if self.is_inferred && value.is_code() => {
                Some("storing it as a number would lose its formatting; declare the column as string")
            }
            ColumnType::Float | ColumnType::Double | ColumnType::Decimal { .. } => {
                let text = value.to_text()?;
                (!kind.holds_number(text.trim()) && Number::parse(text.trim()).is_some())
                    .then_some("the type has too few digits")
            }
            _ => None,
        }
    }
}

pub(super) fn time_note(misfit: TimeMisfit) -> &'static str {
    match misfit {
        TimeMisfit::Spelling => "it is not in a supported time format",
        TimeMisfit::Unit => {
            "its unit is ambiguous or does not match its value; set --time-unit to seconds, milliseconds, \
             microseconds, nanoseconds or days"
        }
        TimeMisfit::Digits => "the type stores whole microseconds; --cut-times drops the remaining digits",
        TimeMisfit::Zone => "the type has no time zone",
        TimeMisfit::TimeOfDay => "the type has no time of day",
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
