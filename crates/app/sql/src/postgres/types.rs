//! The types of Postgres, and values in them. Pure.
//!
//! `arrow-pg` writes most values. It lacks maps, lists of lists and decimals of more than 28 digits, writes a null interval as
//! zero, drops the minutes of an offset, and quotes the members of records wrongly.

mod nested;

use std::sync::Arc;

use datafusion::arrow::array::{ArrayRef, RecordBatch};
use datafusion::arrow::buffer::NullBuffer;
use datafusion::arrow::datatypes::{DataType, Field, FieldRef, Schema};
use datafusion_postgres::arrow_pg::datatypes::{field_into_pg_type, into_pg_type};
use datafusion_postgres::arrow_pg::encoder::encode_value;
use datafusion_postgres::pgwire::api::Type;
use datafusion_postgres::pgwire::api::portal::Format;
use datafusion_postgres::pgwire::api::results::{DataRowEncoder, FieldFormat, FieldInfo};
use datafusion_postgres::pgwire::error::PgWireResult;
use datafusion_postgres::pgwire::messages::data::DataRow;
use datafusion_postgres::pgwire::types::format::FormatOptions;

use super::errors::{changed_columns, refusal};
use crate::dialect::function::strictly;
use crate::dialect::{Zone, times};
use crate::{SqlError, output};

pub(super) type Columns = Arc<Vec<FieldInfo>>;

/// What Postgres has no type for is `json`.
pub(super) fn of(kind: &DataType) -> Type {
    match kind {
        DataType::Null => Type::TEXT,
        DataType::Decimal32(..) | DataType::Decimal64(..) | DataType::Decimal256(..) => Type::NUMERIC,
        _ => into_pg_type(kind).unwrap_or(if kind.is_nested() { Type::JSON } else { Type::TEXT }),
    }
}

/// The columns of the catalog say in their metadata that they are an `oid` or a `"char"`.
pub(super) fn of_field(field: &FieldRef) -> Type {
    field_into_pg_type(field).ok().filter(|kind| *kind != Type::UNKNOWN).unwrap_or_else(|| of(field.data_type()))
}

pub(super) fn columns(schema: &Schema, format: &Format, options: FormatOptions) -> PgWireResult<Columns> {
    if matches!(format, Format::Individual(codes) if codes.len() != schema.fields().len()) {
        return Err(changed_columns());
    }
    let options = Arc::new(options);
    let column = |(nth, field): (usize, &FieldRef)| {
        FieldInfo::new(field.name().clone(), None, None, of_field(field), format.format_for(nth))
            .with_format_options(options.clone())
    };
    Ok(Arc::new(schema.fields().iter().enumerate().map(column).collect()))
}

enum Values {
    Arrow { array: ArrayRef, field: Field, nulls: Option<NullBuffer> },
    Written(Vec<Option<Vec<u8>>>),
}

pub(super) fn encode(batch: &RecordBatch, columns: &Columns, zone: &Zone) -> PgWireResult<Vec<DataRow>> {
    let values = columns.iter().enumerate().map(|(nth, column)| values(batch, nth, column, zone));
    let values = values.collect::<Result<Vec<_>, _>>().map_err(refusal)?;
    let mut encoder = DataRowEncoder::new(columns.clone());
    let mut rows = Vec::with_capacity(batch.num_rows());
    for row in 0..batch.num_rows() {
        for (values, column) in values.iter().zip(columns.iter()) {
            let bytes = match values {
                Values::Written(written) => written[row].as_deref(),
                Values::Arrow { nulls: Some(nulls), .. } if nulls.is_null(row) => None,
                Values::Arrow { array, field, .. } => {
                    encode_value(&mut encoder, array, row, field, column)?;
                    continue;
                }
            };
            encoder.encode_field_with_type_and_format(
                &bytes,
                &Type::BYTEA,
                FieldFormat::Binary,
                column.format_options(),
            )?;
        }
        rows.push(encoder.take_row());
    }
    Ok(rows)
}

fn values(batch: &RecordBatch, nth: usize, column: &FieldInfo, zone: &Zone) -> Result<Values, SqlError> {
    let array = batch.column(nth);
    let is_text = column.format() == FieldFormat::Text;
    let printed = |write: fn(String) -> Vec<u8>| -> Result<Values, SqlError> {
        let rows = output::cells(&batch.project(&[nth]).map_err(SqlError::failed)?)?;
        Ok(Values::Written(rows.into_iter().flatten().map(|text| text.map(write)).collect()))
    };
    let kind = match array.data_type() {
        _ if *column.datatype() == Type::NUMERIC && !is_text => return printed(|number| binary_numeric(&number)),
        _ if [Type::NUMERIC, Type::JSON].contains(column.datatype()) => return printed(String::into_bytes),
        DataType::Struct(_) | DataType::List(_) | DataType::LargeList(_) | DataType::FixedSizeList(..) if is_text => {
            let texts = nested::texts(array, column, zone)?;
            return Ok(Values::Written(texts.into_iter().map(|text| text.map(String::into_bytes)).collect()));
        }
        DataType::Timestamp(_, Some(_)) if is_text && column.format_options().date_style.starts_with("ISO") => {
            let write = |moment: times::Moment| {
                let text = moment.zoned(zone).format("%Y-%m-%d %H:%M:%S%.6f%::z").to_string();
                text.trim_end_matches(":00").as_bytes().to_vec()
            };
            return Ok(Values::Written(
                times::moments(array, zone)?.into_iter().map(|moment| moment.map(write)).collect(),
            ));
        }
        DataType::Timestamp(unit, Some(_)) => DataType::Timestamp(*unit, Some(zone.name.clone())),
        DataType::Int8 => DataType::Int16,
        other => other.clone(),
    };
    let array = strictly(array, &kind)?;
    let field = batch.schema_ref().field(nth).clone().with_data_type(kind);
    Ok(Values::Arrow { nulls: array.logical_nulls(), array, field })
}

/// The count of its groups of four digits, the weight of the first, the sign, the scale, and the groups.
fn binary_numeric(number: &str) -> Vec<u8> {
    let unsigned = number.trim_start_matches('-');
    let (whole, fraction) = unsigned.split_once('.').unwrap_or((unsigned, ""));
    let before = whole.len().next_multiple_of(4);
    let after = fraction.len().next_multiple_of(4);
    let digits = format!("{whole:0>before$}{fraction:0<after$}");
    let group = |digits: &[u8]| digits.iter().fold(0, |sum, digit| sum * 10 + i16::from(digit - b'0'));
    let mut groups: Vec<_> = digits.as_bytes().chunks(4).map(group).skip_while(|group| *group == 0).collect();
    let weight = if groups.is_empty() { 0 } else { groups.len() as i16 - (after / 4) as i16 - 1 };
    while groups.pop_if(|group| *group == 0).is_some() {}
    let sign = if number.starts_with('-') { 0x4000 } else { 0 };
    [groups.len() as i16, weight, sign, fraction.len() as i16]
        .into_iter()
        .chain(groups)
        .flat_map(i16::to_be_bytes)
        .collect()
}
