//! A column with values of its own, until they are written.

use parquet::data_type::{
    BoolType, ByteArray, ByteArrayType, DataType, DoubleType, FixedLenByteArray, FixedLenByteArrayType, FloatType,
    Int32Type, Int64Type,
};
use parquet::errors::Result;
use parquet::file::writer::SerializedColumnWriter;

use super::places::{Levels, Place, Places};
use super::strict::{Strict, narrowed};
use super::{Cell, Scalar, Unfit};
use crate::ParquetOptions;
use crate::schema::{ColumnType, Field, INT_DECIMAL_DIGITS};
use crate::value::{Json, TimeUnit};

/// A column with values of its own.
#[derive(Debug)]
pub(crate) struct Leaf {
    pub(crate) kind: ColumnType,
    values: Values,
    pub(super) places: Places,
    /// The number of values before the current record.
    kept: usize,
    /// Only in a table.
    pub(super) strict: Option<Strict>,
    time_unit: Option<TimeUnit>,
    hex_bytes: bool,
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
    pub(crate) fn new(kind: &ColumnType, options: &ParquetOptions) -> Leaf {
        let values = match kind {
            ColumnType::Boolean => Values::Boolean(Vec::new()),
            ColumnType::TinyInt | ColumnType::SmallInt | ColumnType::Int | ColumnType::Date | ColumnType::Void => {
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
        Leaf {
            kind: kind.clone(),
            values,
            places: Places::default(),
            kept: 0,
            strict: None,
            time_unit: options.time_unit,
            hex_bytes: options.hex_bytes,
        }
    }

    /// A column of a table.
    pub(crate) fn of_field(field: &Field, options: &ParquetOptions) -> Leaf {
        let mut leaf = Leaf { strict: Some(Strict::of(field, options)), ..Leaf::new(&field.column().kind, options) };
        if let ColumnType::Decimal { precision: ..=INT_DECIMAL_DIGITS, .. } = leaf.kind {
            leaf.values = Values::Int32(Vec::new());
        }
        leaf
    }

    pub(crate) fn is_required(&self) -> bool {
        self.strict.is_some_and(|strict| strict.is_required)
    }

    /// Adds a value of JSON.
    pub(super) fn add(&mut self, value: Json<'_>, levels: Levels) -> std::result::Result<(), Unfit> {
        if value.is_null() {
            if self.is_required() {
                return Err(Unfit::of_required());
            }
            self.places.push(Place::End(levels));
            return Ok(());
        }
        self.push(self.convert(value)?, levels);
        Ok(())
    }

    /// The cell for a value that is not null.
    pub(super) fn convert(&self, value: Json<'_>) -> std::result::Result<Cell, Unfit> {
        if self.hex_bytes
            && self.kind == ColumnType::Binary
            && let Some(bytes) = value.text().and_then(|text| Cell::of_hex(&text))
        {
            return Ok(bytes);
        }
        let scalar = Scalar::convert_in(value, &self.kind, self.time_unit);
        let cell = scalar.and_then(|scalar| Cell::of(scalar, &self.kind));
        let cell = cell.ok_or_else(|| Unfit::of_value(value, &self.kind))?;
        if let Some(strict) = self.strict {
            strict.check(value, &self.kind)?;
        }
        Ok(cell)
    }

    /// Whether an inferred column of a file holds a value as it is.
    pub(super) fn holds(&self, value: Json<'_>) -> bool {
        match self.kind {
            ColumnType::String => true,
            ColumnType::Boolean => value.boolean().is_some(),
            // Only the schema of a record declares these types, and spells these values.
            ColumnType::Binary | ColumnType::Date | ColumnType::Timestamp => self.convert(value).is_ok(),
            ColumnType::Float | ColumnType::Double if value.number().is_none() => {
                matches!(value.text().as_deref(), Some("NaN" | "Infinity" | "-Infinity"))
            }
            _ => value.number().is_some_and(|number| self.kind.holds_number(number)),
        }
    }

    /// Adds a cell of the type of the column.
    pub(crate) fn push(&mut self, cell: Cell, levels: Levels) {
        let cell = if self.strict.is_some() { narrowed(cell, &self.kind) } else { cell };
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
        let definition = levels.definition + i16::from(!self.is_required());
        self.places.push(Place::End(Levels { definition, ..levels }));
    }

    /// Adds a cell or a null to a column at the top of a file.
    pub(crate) fn push_optional(&mut self, cell: Option<Cell>) {
        match cell {
            Some(cell) => self.push(cell, Levels::default()),
            None => self.places.push(Place::End(Levels::default())),
        }
    }

    /// Keeps what the current record has added, or removes it.
    pub(crate) fn end_record(&mut self, keeps: bool) {
        self.places.end_record(keeps);
        with_values!(&mut self.values, values => match keeps {
            true => self.kept = values.len(),
            false => values.truncate(self.kept),
        });
    }

    /// Writes all values to a file, and forgets them. `outer` has the places of the column around this one.
    pub(crate) fn write(&mut self, outer: &[Place], mut column: SerializedColumnWriter<'_>) -> Result<()> {
        let levels = self.places.take_within(outer).into_iter().map(|place| match place {
            Place::End(levels) => (levels.definition, levels.repetition),
            Place::First | Place::Further => unreachable!("no column is within a leaf"),
        });
        let (definitions, repetitions): (Vec<i16>, Vec<i16>) = levels.unzip();
        let levels = (definitions.as_slice(), repetitions.as_slice());
        match &self.values {
            Values::Boolean(values) => write::<BoolType>(&mut column, values, levels)?,
            Values::Int32(values) => write::<Int32Type>(&mut column, values, levels)?,
            Values::Int64(values) => write::<Int64Type>(&mut column, values, levels)?,
            Values::Float(values) => write::<FloatType>(&mut column, values, levels)?,
            Values::Double(values) => write::<DoubleType>(&mut column, values, levels)?,
            Values::Bytes(values) => write::<ByteArrayType>(&mut column, values, levels)?,
            Values::Fixed(values) => write::<FixedLenByteArrayType>(&mut column, values, levels)?,
        }
        with_values!(&mut self.values, values => *values = Vec::new());
        self.kept = 0;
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
