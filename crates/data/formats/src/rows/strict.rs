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
    time: TimeColumn,
}

impl Strict {
    pub(super) fn of(field: &Field, options: &ParquetOptions) -> Strict {
        let has_zone = field.kind != FieldType::LocalTimestamp;
        let time = TimeColumn { step_micros: 1, has_zone, may_cut: options.cut_times };
        Strict { is_required: field.is_required, time }
    }

    /// Refuses a value that the conversion would change.
    pub(super) fn check(self, value: Json<'_>, kind: &ColumnType) -> Result<(), Unfit> {
        self.change(value, kind).map_or(Ok(()), |change| Err(Unfit::of_value(value, kind).with_type_note(change)))
    }

    fn change(self, value: Json<'_>, kind: &ColumnType) -> Option<&'static str> {
        match kind {
            ColumnType::Date => value.exact_days().err().map(time_note),
            ColumnType::Timestamp => value.exact_micros(self.time).err().map(time_note),
            ColumnType::Float | ColumnType::Double | ColumnType::Decimal { .. } => {
                let text = value.to_text()?;
                (!kind.holds_number(text.trim()) && Number::parse(text.trim()).is_some())
                    .then_some("with too few digits")
            }
            _ => None,
        }
    }
}

fn time_note(misfit: TimeMisfit) -> &'static str {
    match misfit {
        TimeMisfit::Spelling => "in a usual spelling",
        TimeMisfit::Unit => "from a number of a clear unit",
        TimeMisfit::Digits => "in whole microseconds (--cut-times drops the rest)",
        TimeMisfit::Zone => "without a zone",
        TimeMisfit::TimeOfDay => "without a time of day",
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
