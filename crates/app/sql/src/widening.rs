//! Gives an inferred column a wider type when a scan meets a number that the sample has not shown.
//!
//! ```text
//!   plan ──► scan ──► 99.5 in a bigint ──► the session notes what the column needs ──┐
//!    ▲         └────► rows, held back ──► result                                     │
//!    └───────────────────────────────────────────────────────────────────────────────┘
//! ```
//! Holds: no number of an inferred column is left out or rounded. If rows have been returned by then, the statement fails.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;

use datafusion::arrow::array::RecordBatch;
use datafusion::execution::SendableRecordBatchStream;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use futures::{StreamExt, TryStreamExt, stream};
use parking_lot::Mutex;
use thalweg_client::StreamId;
use thalweg_formats::{Column, ColumnType, Json, Numbers};
use thalweg_types::visible;

use crate::SqlError;
use crate::statement::Statement;

/// So much of a result is computed before its first row is returned.
const HELD_BYTES_MAX: usize = 32 * 1024 * 1024;
/// Each attempt widens at least one column.
const ATTEMPTS_MAX: usize = 64;
/// A decimal that has been too narrow gets all digits, so that larger numbers need no further attempt.
const DECIMAL_DIGITS_MAX: u8 = 38;

/// The numbers that columns have to hold, by their paths in lower case.
pub(crate) type Needs = BTreeMap<Vec<String>, Numbers>;

/// What the scans of a session have found.
#[derive(Debug, Default)]
pub(crate) struct Learned(Mutex<BTreeMap<StreamId, Needs>>);

impl Learned {
    pub(crate) fn note(&self, stream: StreamId, needs: Needs) {
        let mut all = self.0.lock();
        needs.into_iter().for_each(|(path, numbers)| add(all.entry(stream).or_default(), path, numbers));
    }

    /// Returns the paths of the columns that become texts, because no type of numbers is wide enough.
    pub(crate) fn widen(&self, stream: StreamId, columns: &mut [Column]) -> Vec<String> {
        let needs = self.0.lock().get(&stream).cloned().unwrap_or_default();
        let mut texts = Vec::new();
        for (path, numbers) in needs {
            let Some(kind) = leaf(columns, &path).filter(|kind| is_number(kind)) else { continue };
            *kind = match numbers.narrowest_type() {
                ColumnType::BigInt => ColumnType::Decimal { precision: DECIMAL_DIGITS_MAX, scale: 0 },
                ColumnType::Decimal { scale, .. } => ColumnType::Decimal { precision: DECIMAL_DIGITS_MAX, scale },
                other => other,
            };
            texts.extend((*kind == ColumnType::String).then(|| path.join(".")));
        }
        texts
    }
}

/// The notice for an inferred column of texts that has numbers.
pub(crate) fn text_notice(path: &str) -> String {
    format!(
        "column `{0}` is a string column, so its numbers are ordered as strings: cast it, as in {0}::numeric",
        visible(path)
    )
}

pub(crate) fn add(needs: &mut Needs, path: Vec<String>, numbers: Numbers) {
    needs.entry(path).and_modify(|known| *known = known.and(numbers)).or_insert(numbers);
}

fn leaf<'c>(columns: &'c mut [Column], path: &[String]) -> Option<&'c mut ColumnType> {
    fn within<'c>(kind: &'c mut ColumnType, path: &[String]) -> Option<&'c mut ColumnType> {
        match kind {
            ColumnType::Array(element) | ColumnType::Map(_, element) => within(element, path),
            ColumnType::Struct(columns) => leaf(columns, path),
            simple => path.is_empty().then_some(simple),
        }
    }
    let (name, rest) = path.split_first()?;
    within(&mut columns.iter_mut().find(|column| column.name.to_lowercase() == *name)?.kind, rest)
}

/// Whether it is a type of numbers that may widen. A `float` is never inferred, and is meant to round.
pub(crate) fn is_number(kind: &ColumnType) -> bool {
    use ColumnType::{BigInt, Decimal, Double, Int, SmallInt, TinyInt};
    matches!(kind, TinyInt | SmallInt | Int | BigInt | Double | Decimal { .. })
}

/// Whether a type, or one within it, meets a condition.
pub(crate) fn has_leaf(kind: &ColumnType, meets: fn(&ColumnType) -> bool) -> bool {
    match kind {
        ColumnType::Array(element) | ColumnType::Map(_, element) => has_leaf(element, meets),
        ColumnType::Struct(columns) => columns.iter().any(|column| has_leaf(&column.kind, meets)),
        simple => meets(simple),
    }
}

/// Whether the conversion of a value that fits this type may have rounded it.
pub(crate) fn may_round(value: Json<'_>, kind: &ColumnType) -> bool {
    match kind {
        ColumnType::Double => value.as_written().len() > f64::DIGITS as usize,
        other => matches!(other, ColumnType::Decimal { .. }),
    }
}

/// Whether a value is a number, perhaps in quotes, that this type does not hold.
pub(crate) fn exceeds(value: Json<'_>, kind: &ColumnType) -> bool {
    is_number(kind) && as_number(value, |text| !kind.holds_number(text) && Numbers::of(text).is_some())
}

pub(crate) fn numbers<'v>(values: impl Iterator<Item = Json<'v>>) -> Option<Numbers> {
    values.filter_map(|value| as_number(value, Numbers::of)).reduce(Numbers::and)
}

fn as_number<T>(value: Json<'_>, read: impl Fn(&str) -> T) -> T {
    read(value.text().as_deref().map_or(value.as_written(), str::trim))
}

/// Repeats planning and starting a statement until its columns are wide enough.
pub(crate) async fn replanned<T, F: Future<Output = Result<T, SqlError>>>(
    mut attempt: impl FnMut() -> F,
) -> Result<T, SqlError> {
    for _ in 1..ATTEMPTS_MAX {
        match attempt().await {
            Err(SqlError::Widened(_)) => {}
            outcome => return outcome,
        }
    }
    attempt().await
}

/// The same batches, of which the first ones are computed already if a column may still widen.
pub(crate) async fn held_back(
    batches: SendableRecordBatchStream,
    statement: &Statement,
) -> Result<SendableRecordBatchStream, SqlError> {
    if !statement.may_widen.load(Ordering::Relaxed) {
        return Ok(batches);
    }
    let schema = batches.schema();
    let mut rest = batches.fuse();
    let mut held = Vec::new();
    let mut bytes = 0;
    while bytes < HELD_BYTES_MAX
        && let Some(batch) = rest.try_next().await?
    {
        bytes += size_of::<RecordBatch>() + batch.get_array_memory_size();
        held.push(Ok(batch));
    }
    Ok(Box::pin(RecordBatchStreamAdapter::new(schema, stream::iter(held).chain(rest))))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::arrays::{self, Remarks};

    /// The type at which a column settles if each value is in a batch of its own.
    fn settled(kind: &str, values: &[&str]) -> String {
        let learned = Learned::default();
        for _ in 0..ATTEMPTS_MAX {
            let mut columns = crate::parse_columns(&format!("Total {kind}")).unwrap();
            learned.widen(StreamId(1), &mut columns);
            let needs = values.iter().map(|value| {
                let mut remarks = Remarks::new(vec![None], true);
                remarks.within("Total", |remarks| {
                    arrays::array(&[(0, Json::parse(value).unwrap())], &columns[0].kind, remarks)
                });
                remarks.needs
            });
            match needs.into_iter().find(|needs| !needs.is_empty()) {
                Some(needs) => learned.note(StreamId(1), needs),
                None => return columns[0].kind.to_string(),
            }
        }
        panic!("{values:?} do not settle");
    }

    #[test]
    fn a_column_widens_until_it_holds_all_numbers() {
        assert_eq!(settled("bigint", &["10", "1.0", "\"many\"", "null"]), "bigint");
        assert_eq!(settled("bigint", &["10", "\"99.5\""]), "double");
        assert_eq!(settled("bigint", &["1234567890123456789", "0.5"]), "decimal(38,1)");
        assert_eq!(settled("bigint", &["18446744073709551615"]), "decimal(38,0)");
        assert_eq!(settled("double", &["0.125", "99999999999999.99"]), "decimal(38,3)");
        assert_eq!(settled("double", &["1e300", "1234567890123456789"]), "string");
        assert_eq!(settled("array<struct<N:bigint>>", &[r#"[{"N": 0.5}]"#]), "array<struct<N:double>>");
    }
}
