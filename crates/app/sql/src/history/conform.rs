//! The columns of a history, and the rows of an object in them. Objects may differ in their columns and types. Pure.
//!
//! Holds: a value of another type is converted as its JSON in the log would be, so no cast changes it unnoticed.

use std::sync::Arc;

use datafusion::arrow::array::{
    Array, ArrayRef, AsArray, BooleanArray, ListArray, RecordBatch, StructArray, new_null_array,
};
use datafusion::arrow::buffer::OffsetBuffer;
use datafusion::arrow::compute::kernels::zip::zip;
use datafusion::arrow::compute::{cast, is_null};
use datafusion::arrow::datatypes::{DataType, Field, Fields, Int64Type};
use datafusion::arrow::error::ArrowError;
use thalweg_formats::{AttributeColumn, Column, ColumnType, Json, Picked, Picker, REST};

use crate::arrays::{self, Remarks};
use crate::output::json_values;
use crate::rows::{self, Converted, ERROR, Projection, RECORD_COLUMNS, TOMBSTONE};
use crate::widening::is_number;

/// The columns of objects with these fields, after the `fixed` ones, whose types stay.
pub(super) fn columns(fixed: &[Column], objects: &[Fields]) -> Vec<Column> {
    let mut found = Vec::new();
    let fields = objects.iter().flatten().filter(|field| !RECORD_COLUMNS.contains(&field.name().as_str()));
    let is_attribute =
        |column: &Column| AttributeColumn::ALL.iter().any(|it| it.name() == column.name && it.kind() == column.kind);
    let members = fields.map(|field| arrays::column(field)).filter(|column| !is_attribute(column));
    members.for_each(|column| merge(&mut found, column, false));
    let mut columns = fixed.to_vec();
    found.into_iter().for_each(|column| merge(&mut columns, column, true));
    columns
}

fn merge(columns: &mut Vec<Column>, other: Column, keeps_types: bool) {
    let name = other.name.to_lowercase();
    let same = columns.iter().position(|column| column.name == other.name);
    match same.or_else(|| columns.iter().position(|column| column.name.to_lowercase() == name)) {
        Some(place) => merge_type(&mut columns[place].kind, other.kind, keeps_types),
        None => columns.push(other),
    }
}

fn merge_type(kind: &mut ColumnType, other: ColumnType, keeps_types: bool) {
    match (kind, other) {
        (ColumnType::Array(element), ColumnType::Array(other)) => merge_type(element, *other, keeps_types),
        (ColumnType::Struct(columns), ColumnType::Struct(others)) => {
            others.into_iter().for_each(|other| merge(columns, other, keeps_types));
        }
        _ if keeps_types => {}
        (kind, other) => match kind.widened(&other) {
            // No type holds all doubles and all decimals, but the scan may find one for the values that there are.
            ColumnType::String if is_number(kind) && is_number(&other) => {}
            wider => *kind = wider,
        },
    }
}

/// Makes a text of each column that has no value anywhere.
pub(super) fn without_void(kind: &mut ColumnType) {
    match kind {
        ColumnType::Void => *kind = ColumnType::String,
        ColumnType::Array(element) => without_void(element),
        ColumnType::Map(key, value) => [key, value].into_iter().for_each(|kind| without_void(kind)),
        ColumnType::Struct(columns) => columns.iter_mut().for_each(|column| without_void(&mut column.kind)),
        _ => {}
    }
}

/// The rows with the columns of a scan.
pub(super) fn batch(found: &RecordBatch, projection: &Projection, widens: bool) -> Result<Converted, ArrowError> {
    let Projection { schema, columns, picker, .. } = projection;
    let rows: Vec<_> = (0..found.num_rows()).collect();
    let mut remarks = Remarks::new(vec![None; rows.len()], widens);
    remarks.time_unit = projection.time_unit;
    let members = members(&StructArray::from(found.clone()), columns, picker, &rows, &mut remarks)?;
    let converted = rows::by_name(columns, members);
    let array = |field: &Arc<Field>| match (converted.get(field.name()), found.column_by_name(field.name())) {
        (Some(member), _) => Ok(member.clone()),
        _ if field.name() == ERROR => Ok(rows::errors(&remarks.reasons)),
        (None, Some(own)) => cast(own, field.data_type()),
        (None, None) if field.name() == TOMBSTONE => {
            Ok(Arc::new(BooleanArray::from(vec![false; rows.len()])) as ArrayRef)
        }
        (None, None) => Ok(new_null_array(field.data_type(), rows.len())),
    };
    let batch = rows::batch(schema, schema.fields().iter().map(array).collect::<Result<_, _>>()?, rows.len())?;
    Ok(Converted { batch, remarks })
}

/// An array for each column. A value that found no column in its object is taken from `_rest`.
fn members(
    found: &StructArray,
    columns: &[Column],
    picker: &Picker,
    rows: &[usize],
    remarks: &mut Remarks,
) -> Result<Vec<ArrayRef>, ArrowError> {
    let rest = found.column_by_name(REST).and_then(|rest| rest.as_string_opt::<i32>()).map(|objects| {
        let mut picked = Picked::default();
        for (nth, object) in objects.iter().enumerate() {
            // A text that is no object is a member of this name, and fills only its own column.
            let _ = object.map(|object| picker.pick(object.as_bytes(), &mut picked));
            picked.resize((nth + 1) * columns.len());
        }
        picked
    });
    let names: Vec<_> = found.fields().iter().map(|field| field.name().to_lowercase()).collect();
    let member = |place: usize, column: &Column, remarks: &mut Remarks| {
        let name = column.name.to_lowercase();
        let own = match names.iter().position(|other| *other == name) {
            Some(source) => conformed(found.column(source), &column.kind, rows, remarks)?,
            None => new_null_array(&arrays::data_type(&column.kind), rows.len()),
        };
        let Some(rest) = &rest else { return Ok(own) };
        let value = |nth| if own.is_null(nth) { rest.get(nth * columns.len() + place) } else { Json::NULL };
        let values: Vec<_> = rows.iter().enumerate().map(|(nth, row)| (*row, value(nth))).collect();
        zip(&is_null(&own)?, &arrays::array(&values, &column.kind, remarks), &own)
    };
    columns
        .iter()
        .enumerate()
        .map(|(place, column)| remarks.within(&column.name, |remarks| member(place, column, remarks)))
        .collect()
}

/// `rows` has the row of each value.
fn conformed(
    source: &ArrayRef,
    kind: &ColumnType,
    rows: &[usize],
    remarks: &mut Remarks,
) -> Result<ArrayRef, ArrowError> {
    let wanted = arrays::data_type(kind);
    let is_double = |integer: &i64| integer.unsigned_abs() <= 1 << f64::MANTISSA_DIGITS;
    match (source.data_type(), kind) {
        _ if source.logical_null_count() == source.len() => Ok(new_null_array(&wanted, source.len())),
        (DataType::Struct(_), ColumnType::Struct(columns)) => {
            let children = members(source.as_struct(), columns, &Picker::of_columns(columns, columns), rows, remarks)?;
            let fields = columns.iter().map(arrays::field).collect();
            Ok(Arc::new(StructArray::try_new_with_length(fields, children, source.nulls().cloned(), rows.len())?))
        }
        (DataType::List(_), ColumnType::Array(element)) => {
            let list = source.as_list::<i32>();
            let lengths = || list.offsets().lengths();
            let rows: Vec<_> =
                rows.iter().zip(lengths()).flat_map(|(row, length)| std::iter::repeat_n(*row, length)).collect();
            let elements =
                conformed(&list.values().slice(list.offsets()[0] as usize, rows.len()), element, &rows, remarks)?;
            let offsets = OffsetBuffer::from_lengths(lengths());
            Ok(Arc::new(ListArray::try_new(arrays::element_field(element), offsets, elements, list.nulls().cloned())?))
        }
        (DataType::Int64, ColumnType::Double) if source.as_primitive::<Int64Type>().values().iter().all(is_double) => {
            cast(source, &wanted)
        }
        (DataType::Binary, ColumnType::String) => cast(source, &wanted),
        (known, _) if arrays::kind(known) == arrays::kind(&wanted) => cast(source, &wanted),
        _ => {
            let texts = json_values(source)?;
            let values = rows.iter().zip(&texts).map(|(row, text)| Ok((*row, Json::parse(text)?)));
            let values = values.collect::<serde_json::Result<Vec<_>>>();
            Ok(arrays::array(&values.map_err(|error| ArrowError::JsonError(error.to_string()))?, kind, remarks))
        }
    }
}

#[cfg(test)]
mod tests {
    use datafusion::arrow::array::{Float64Array, Int64Array, StringArray};

    use super::*;
    use crate::decode::Decoder;
    use crate::output::json_lines;

    fn converted(name: &str, found: impl Array + 'static, columns: &str) -> (String, Remarks) {
        let found = RecordBatch::try_from_iter([(name, Arc::new(found) as ArrayRef)]).unwrap();
        let columns = crate::parse_columns(columns).unwrap();
        let schema = rows::schema(&columns).project(&Vec::from_iter(0..columns.len())).unwrap();
        let converted =
            batch(&found, &Projection::new(schema.into(), &columns, &Arc::new(Decoder::Json)), true).unwrap();
        (json_lines(&converted.batch).unwrap(), converted.remarks)
    }

    #[test]
    fn a_fraction_is_not_cut_to_fit_a_column_of_integers() {
        let (rows, remarks) = converted("Total", Float64Array::from(vec![2.0, 2.5]), "total bigint, coupon string");
        assert_eq!(rows, "{\"total\":2,\"coupon\":null}\n{\"total\":null,\"coupon\":null}\n");
        assert_eq!(remarks.reasons.iter().map(Option::is_some).collect::<Vec<_>>(), [false, true]);
    }

    #[test]
    fn a_large_integer_needs_more_than_a_double() {
        assert_eq!(converted("id", Int64Array::from(vec![1_234_567_890_123_456_789]), "id double").1.needs.len(), 1);
    }

    #[test]
    fn a_member_without_a_column_in_its_object_fills_that_of_the_table() {
        let (rows, _) = converted(REST, StringArray::from(vec![None, Some(r#"{"n": 7}"#)]), "n bigint");
        assert_eq!(rows, "{\"n\":null}\n{\"n\":7}\n");
    }
}
