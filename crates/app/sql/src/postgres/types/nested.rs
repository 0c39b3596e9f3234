//! Records and arrays in Postgres' text format. Pure.

use std::sync::Arc;

use datafusion::arrow::array::{Array, ArrayRef, AsArray, RecordBatch};
use datafusion::arrow::datatypes::DataType;
use datafusion_postgres::pgwire::api::results::{FieldFormat, FieldInfo};

use crate::SqlError;
use crate::dialect::Zone;
use crate::dialect::function::strictly;

/// The text of each value of a column, or of an array within it.
pub(super) fn texts(array: &ArrayRef, column: &FieldInfo, zone: &Zone) -> Result<Vec<Option<String>>, SqlError> {
    let rows = (0..array.len()).map(|row| array.is_valid(row).then_some(row));
    match array.data_type() {
        DataType::Struct(_) => {
            let members = array.as_struct().columns().iter().map(|member| texts(member, column, zone));
            let members = members.collect::<Result<Vec<_>, _>>()?;
            let record =
                |row: usize| members.iter().map(|all| member(all[row].as_deref())).collect::<Vec<_>>().join(",");
            Ok(rows.map(|row| Some(format!("({})", record(row?)))).collect())
        }
        DataType::List(_) => {
            let list = array.as_list::<i32>();
            let first = list.offsets()[0];
            let start = |row: usize| (list.offsets()[row] - first) as usize;
            let all = texts(&list.values().slice(first as usize, start(list.len())), column, zone)?;
            let all: Vec<_> = all.iter().map(|text| element(text.as_deref())).collect();
            Ok(rows.map(|row| Some(format!("{{{}}}", all[start(row?)..start(row? + 1)].join(",")))).collect())
        }
        DataType::LargeList(field) | DataType::FixedSizeList(field, _) => {
            texts(&strictly(array, &DataType::List(field.clone()))?, column, zone)
        }
        kind => {
            let alone = FieldInfo::new(String::new(), None, None, super::of(kind), FieldFormat::Text)
                .with_format_options(column.format_options().clone());
            let batch = RecordBatch::try_from_iter([("", array.clone())]).map_err(SqlError::failed)?;
            let encoded = super::encode(&batch, &Arc::new(vec![alone]), zone).map_err(SqlError::failed)?;
            Ok(encoded.iter().map(|row| only_value(&row.data)).collect())
        }
    }
}

/// A value follows its length, which is -1 for null.
fn only_value(row: &[u8]) -> Option<String> {
    let (length, text) = row.split_first_chunk()?;
    (i32::from_be_bytes(*length) >= 0).then(|| String::from_utf8_lossy(text).into_owned())
}

fn needs_quotes(text: &str, brackets: [char; 2]) -> bool {
    text.is_empty()
        || text.contains(brackets)
        || text.contains(|letter| matches!(letter, '"' | '\\' | ',' | ' ' | '\t'..='\r'))
}

fn member(text: Option<&str>) -> String {
    match text {
        Some(text) if needs_quotes(text, ['(', ')']) => {
            format!("\"{}\"", text.replace('\\', r"\\").replace('"', "\"\""))
        }
        _ => text.unwrap_or_default().to_owned(),
    }
}

fn element(text: Option<&str>) -> String {
    match text {
        Some(text) if needs_quotes(text, ['{', '}']) || text.eq_ignore_ascii_case("null") => {
            format!("\"{}\"", text.replace('\\', r"\\").replace('"', "\\\""))
        }
        _ => text.unwrap_or("NULL").to_owned(),
    }
}
