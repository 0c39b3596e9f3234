//! Gives the rows of an object the columns of the table. A delivery without fixed columns infers them for each object. Pure.

use std::sync::Arc;

use datafusion::arrow::array::{
    Array, ArrayRef, AsArray, ListArray, RecordBatch, StringArray, StructArray, new_null_array,
};
use datafusion::arrow::compute::kernels::cmp::neq;
use datafusion::arrow::compute::{can_cast_types, cast, nullif};
use datafusion::arrow::datatypes::{DataType, Field, Fields, SchemaRef};
use datafusion::arrow::error::ArrowError;
use thalweg_formats::{Column, ColumnType};

use crate::rows::{self, ERROR};

/// Adds a column, or makes the type of the one of its name fit both.
pub(super) fn widen(columns: &mut Vec<Column>, other: Column) {
    match columns.iter_mut().find(|column| column.name.to_lowercase() == other.name.to_lowercase()) {
        Some(column) => widen_type(&mut column.kind, other.kind),
        None => columns.push(other),
    }
}

fn widen_type(kind: &mut ColumnType, other: ColumnType) {
    match (kind, other) {
        (kind @ ColumnType::BigInt, ColumnType::Double) => *kind = ColumnType::Double,
        (ColumnType::Array(element), ColumnType::Array(other)) => widen_type(element, *other),
        (ColumnType::Struct(columns), ColumnType::Struct(others)) => {
            others.into_iter().for_each(|other| widen(columns, other))
        }
        _ => {}
    }
}

/// The rows with the columns of `schema`, and for each of them why it does not fit.
pub(super) fn batch(found: &RecordBatch, schema: &SchemaRef) -> Result<(RecordBatch, Vec<Option<String>>), ArrowError> {
    let mut reasons = vec![None; found.num_rows()];
    let mut arrays = Vec::new();
    for field in schema.fields() {
        let source = named(found.schema_ref().fields(), found.columns(), field);
        let array = conformed(source, field.data_type(), found.num_rows())?;
        if let Some(source) = source.filter(|source| source.null_count() < array.null_count()) {
            let why = format!(
                "column `{}` is {}, and the archive has {} there",
                field.name(),
                field.data_type(),
                source.data_type()
            );
            (0..source.len())
                .filter(|row| source.is_valid(*row) && array.is_null(*row))
                .for_each(|row| reasons[row] = Some(why.clone()));
        }
        arrays.push(array);
    }
    if let Ok(place) = schema.index_of(ERROR) {
        arrays[place] = Arc::new(reasons.iter().map(Option::as_deref).collect::<StringArray>());
    }
    Ok((rows::batch(schema, arrays, found.num_rows()), reasons))
}

fn named<'a>(fields: &Fields, arrays: &'a [ArrayRef], wanted: &Field) -> Option<&'a ArrayRef> {
    fields.iter().position(|field| field.name().to_lowercase() == *wanted.name()).map(|place| &arrays[place])
}

/// Values that do not fit become null.
fn conformed(source: Option<&ArrayRef>, wanted: &DataType, len: usize) -> Result<ArrayRef, ArrowError> {
    let Some(source) = source else { return Ok(new_null_array(wanted, len)) };
    Ok(match (source.data_type(), wanted) {
        (DataType::Struct(known), DataType::Struct(fields)) => {
            let child = |field: &Arc<Field>| {
                conformed(named(known, source.as_struct().columns(), field), field.data_type(), len)
            };
            let children = fields.iter().map(child).collect::<Result<_, _>>()?;
            Arc::new(StructArray::try_new_with_length(fields.clone(), children, source.nulls().cloned(), len)?)
        }
        (DataType::List(_), DataType::List(element)) => {
            let list = source.as_list::<i32>();
            let elements = conformed(Some(list.values()), element.data_type(), list.values().len())?;
            Arc::new(ListArray::try_new(element.clone(), list.offsets().clone(), elements, list.nulls().cloned())?)
        }
        // A cast would drop the digits after the point.
        (known, wanted) if known.is_floating() && wanted.is_integer() => {
            let whole = cast(source, wanted)?;
            nullif(&whole, &neq(&cast(&whole, known)?, source)?)?
        }
        (known, wanted) if known.is_nested() == wanted.is_nested() && can_cast_types(known, wanted) => {
            cast(source, wanted)?
        }
        _ => new_null_array(wanted, len),
    })
}

#[cfg(test)]
mod tests {
    use datafusion::arrow::array::Float64Array;

    use super::*;
    use crate::output::json_lines;

    #[test]
    fn a_fraction_is_not_cut_to_fit_a_column_of_integers() {
        let found =
            RecordBatch::try_from_iter([("Total", Arc::new(Float64Array::from(vec![2.0, 2.5])) as ArrayRef)]).unwrap();
        let all = rows::schema(&crate::parse_columns("total bigint, coupon string").unwrap());
        let (rows, reasons) = batch(&found, &all.project(&[0, 1]).unwrap().into()).unwrap();
        assert_eq!(json_lines(&rows).unwrap(), "{\"total\":2,\"coupon\":null}\n{\"total\":null,\"coupon\":null}\n");
        assert_eq!(reasons.iter().map(Option::is_some).collect::<Vec<_>>(), [false, true]);
    }
}
