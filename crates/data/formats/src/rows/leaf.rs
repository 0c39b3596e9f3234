//! A column with values of its own, until they are written.
//!
//! Parquet keeps nulls and lists apart from the values, as two numbers a place. The definition level says how many of the
//! columns around the place, and of the value itself, are there. The repetition level says which list goes on; 0 begins a
//! new row.

use parquet::data_type::{
    BoolType, ByteArray, ByteArrayType, DataType, DoubleType, FixedLenByteArray, FixedLenByteArrayType, FloatType,
    Int32Type, Int64Type,
};
use parquet::errors::Result;
use parquet::file::writer::SerializedColumnWriter;
use serde_json::Value;

use super::{Cell, Unfit};
use crate::schema::ColumnType;

/// A place in a column.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Levels {
    pub(super) definition: i16,
    pub(super) repetition: i16,
}

/// A column with values of its own.
#[derive(Debug)]
pub(crate) struct Leaf {
    kind: ColumnType,
    values: Values,
    definitions: Vec<i16>,
    repetitions: Vec<i16>,
    /// The lengths of values and levels before the current record.
    kept: (usize, usize),
}

#[derive(Debug)]
enum Values {
    Boolean(Vec<bool>),
    Int32(Vec<i32>),
    Int64(Vec<i64>),
    Float(Vec<f32>),
    Double(Vec<f64>),
    Bytes(Vec<ByteArray>),
    Fixed(Vec<FixedLenByteArray>),
}

/// Does the same with the values of any type.
macro_rules! with_values {
    ($values:expr, $vector:ident => $do:expr) => {
        match $values {
            Values::Boolean($vector) => $do,
            Values::Int32($vector) => $do,
            Values::Int64($vector) => $do,
            Values::Float($vector) => $do,
            Values::Double($vector) => $do,
            Values::Bytes($vector) => $do,
            Values::Fixed($vector) => $do,
        }
    };
}

impl Leaf {
    pub(crate) fn new(kind: &ColumnType) -> Leaf {
        let values = match kind {
            ColumnType::Boolean => Values::Boolean(Vec::new()),
            ColumnType::TinyInt | ColumnType::SmallInt | ColumnType::Int | ColumnType::Date => {
                Values::Int32(Vec::new())
            }
            ColumnType::BigInt | ColumnType::Timestamp => Values::Int64(Vec::new()),
            ColumnType::Decimal { precision, .. } if *precision <= crate::schema::SHORT_DECIMAL_DIGITS => {
                Values::Int64(Vec::new())
            }
            ColumnType::Decimal { .. } => Values::Fixed(Vec::new()),
            ColumnType::Float => Values::Float(Vec::new()),
            ColumnType::Double => Values::Double(Vec::new()),
            _ => Values::Bytes(Vec::new()),
        };
        Leaf { kind: kind.clone(), values, definitions: Vec::new(), repetitions: Vec::new(), kept: (0, 0) }
    }

    /// Adds a value of JSON that is not null.
    pub(super) fn add(&mut self, value: &Value, levels: Levels) -> std::result::Result<(), Unfit> {
        let cell = Cell::convert(value, &self.kind).ok_or_else(|| Unfit::of_value(value, &self.kind))?;
        self.push(cell, levels);
        Ok(())
    }

    /// Adds a cell of the type of the column.
    pub(crate) fn push(&mut self, cell: Cell, levels: Levels) {
        match (&mut self.values, cell) {
            (Values::Boolean(values), Cell::Boolean(value)) => values.push(value),
            (Values::Int32(values), Cell::Int32(value)) => values.push(value),
            (Values::Int64(values), Cell::Int64(value)) => values.push(value),
            (Values::Float(values), Cell::Float(value)) => values.push(value),
            (Values::Double(values), Cell::Double(value)) => values.push(value),
            (Values::Bytes(values), Cell::Bytes(value)) => values.push(value),
            (Values::Fixed(values), Cell::Fixed(value)) => values.push(value),
            (values, cell) => unreachable!("a column of {values:?} got {cell:?}"),
        }
        self.push_null(Levels { definition: levels.definition + 1, ..levels });
    }

    pub(super) fn push_null(&mut self, levels: Levels) {
        self.definitions.push(levels.definition);
        self.repetitions.push(levels.repetition);
    }

    /// Keeps everything that was added.
    pub(crate) fn keep(&mut self) {
        self.kept = (with_values!(&self.values, values => values.len()), self.definitions.len());
    }

    /// Removes everything that was added since the last [`keep`](Self::keep).
    pub(crate) fn drop_rest(&mut self) {
        let (values_kept, levels_kept) = self.kept;
        with_values!(&mut self.values, values => values.truncate(values_kept));
        self.definitions.truncate(levels_kept);
        self.repetitions.truncate(levels_kept);
    }

    /// Writes all values to a file, and forgets them.
    pub(crate) fn write(&mut self, mut column: SerializedColumnWriter<'_>) -> Result<()> {
        let levels = (self.definitions.as_slice(), self.repetitions.as_slice());
        match &self.values {
            Values::Boolean(values) => write::<BoolType>(&mut column, values, levels)?,
            Values::Int32(values) => write::<Int32Type>(&mut column, values, levels)?,
            Values::Int64(values) => write::<Int64Type>(&mut column, values, levels)?,
            Values::Float(values) => write::<FloatType>(&mut column, values, levels)?,
            Values::Double(values) => write::<DoubleType>(&mut column, values, levels)?,
            Values::Bytes(values) => write::<ByteArrayType>(&mut column, values, levels)?,
            Values::Fixed(values) => write::<FixedLenByteArrayType>(&mut column, values, levels)?,
        }
        self.kept = (0, 0);
        self.drop_rest();
        column.close()
    }
}

/// The writer ignores repetition levels of columns without lists.
fn write<T: DataType>(
    column: &mut SerializedColumnWriter<'_>,
    values: &[T::T],
    (definitions, repetitions): (&[i16], &[i16]),
) -> Result<()> {
    column.typed::<T>().write_batch(values, Some(definitions), Some(repetitions)).map(|_| ())
}
