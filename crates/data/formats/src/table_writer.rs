//! Writes records into a data file of an Iceberg table, and describes it for the manifest.
//!
//! Holds: no value of a column is outside its bounds. A column whose bounds are in doubt has none.

use bytes::Bytes;
use parquet::basic::ConvertedType;
use parquet::file::metadata::{ColumnChunkMetaData, RowGroupMetaData};
use parquet::file::statistics::Statistics;

use crate::rows::{Columns, Leaf};
use crate::schema::table_message;
use crate::{Field, ObjectRecord, ParquetOptions, ParquetWriter, RecordColumn, Unfit, Unmapped};

/// Parquet shortens longer bounds where it can.
const BOUND_BYTES_MAX: usize = 64;

/// A [`ParquetWriter`] with field ids and required columns. It refuses a value that its column would change.
pub struct TableWriter(ParquetWriter);

/// A complete data file.
#[derive(Debug)]
pub struct TableFile {
    /// Its bytes.
    pub content: Vec<Bytes>,
    /// How many rows it has.
    pub rows: i64,
    /// Its columns outside lists and maps. The record columns are the last.
    pub columns: Vec<ColumnFacts>,
}

/// What lets a reader skip a file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ColumnFacts {
    /// See [`Field::id`].
    pub id: i32,
    /// The rows without a value.
    pub nulls: i64,
    /// The lower and the upper one, in Iceberg's binary form of single values.
    pub bounds: Option<[Vec<u8>; 2]>,
}

/// Numbers are ordered by `rank`, texts by their bytes.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Bound {
    rank: i128,
    bytes: Vec<u8>,
}

impl TableWriter {
    /// A file without records. A field with the name of a [`RecordColumn`] must have its type; `_key` may be binary.
    pub fn new(fields: &[Field], options: &ParquetOptions) -> TableWriter {
        let (mut filled, own): (Vec<Field>, Vec<Field>) =
            fields.iter().cloned().partition(|field| RecordColumn::named(&field.name).is_none());
        let columns = Columns::of_fields(&filled, options, "");
        let leaf = |field: &Field| Some((RecordColumn::named(&field.name)?, Leaf::of_field(field, options)));
        let record_columns = own.iter().filter_map(leaf).collect();
        filled.extend(own);
        let message = table_message(&filled).expect("each type of a field is one of Parquet");
        TableWriter(ParquetWriter::of_columns(message, columns, record_columns, options))
    }

    /// See [`ParquetWriter::add`].
    pub fn add(&mut self, record: &ObjectRecord<'_>) -> Result<(), Unfit> {
        self.0.add(record)
    }

    /// See [`ParquetWriter::unmapped`].
    pub fn unmapped(&mut self) -> &Unmapped {
        self.0.unmapped()
    }

    /// Whether a record would fit.
    pub fn check(&mut self, data: &[u8]) -> Result<(), Unfit> {
        self.0.columns.check_record(data)
    }

    /// `None` if it has no rows.
    pub fn finish(mut self) -> Option<TableFile> {
        let groups = self.0.flush();
        let columns = (0..groups.first()?.num_columns()).filter_map(|column| facts(groups, column)).collect();
        let rows = groups.iter().map(RowGroupMetaData::num_rows).sum();
        Some(TableFile { content: self.0.finish(), rows, columns })
    }
}

fn facts(groups: &[RowGroupMetaData], column: usize) -> Option<ColumnFacts> {
    let descriptor = groups.first()?.column(column).column_descr();
    if descriptor.max_rep_level() > 0 {
        return None;
    }
    let mut nulls = 0;
    let mut of_groups = Vec::new();
    for chunk in groups.iter().map(|group| group.column(column)) {
        let of_chunk = chunk.statistics()?.null_count_opt()? as i64;
        nulls += of_chunk;
        if of_chunk < chunk.num_values() {
            of_groups.extend(bounds(chunk));
        }
    }
    let all: Option<Vec<Bound>> = of_groups.into_iter().collect();
    let bounds = all.and_then(|all| Some([all.iter().min()?.bytes.clone(), all.iter().max()?.bytes.clone()]));
    Some(ColumnFacts { id: descriptor.self_type().get_basic_info().id(), nulls, bounds })
}

fn bounds(chunk: &ColumnChunkMetaData) -> [Option<Bound>; 2] {
    // Readers disagree on whether NaN is above all numbers.
    let Some(statistics) = chunk.statistics().filter(|known| known.nan_count_opt().unwrap_or(0) == 0) else {
        return [None, None];
    };
    let is_decimal = chunk.column_descr().converted_type() == ConvertedType::DECIMAL;
    [statistics.min_bytes_opt(), statistics.max_bytes_opt()].map(|plain| {
        let plain = plain.filter(|plain| plain.len() <= BOUND_BYTES_MAX)?;
        let rank = match statistics {
            Statistics::Int32(_) | Statistics::Int64(_) => signed(plain.iter().rev()),
            // The bits of a negative number rise as it falls.
            Statistics::Float(_) | Statistics::Double(_) => match signed(plain.iter().rev()) {
                bits @ ..0 => bits ^ i128::MAX,
                bits => bits,
            },
            Statistics::FixedLenByteArray(_) => signed(plain.iter()),
            _ => 0,
        };
        Some(Bound { rank, bytes: if is_decimal { shortest_bytes(rank) } else { plain.to_vec() } })
    })
}

/// Reads two's complement, from the highest byte.
fn signed<'b>(mut bytes: impl Iterator<Item = &'b u8>) -> i128 {
    let highest = bytes.next().map_or(0, |byte| i128::from(byte.cast_signed()));
    bytes.fold(highest, |number, byte| (number << 8) | i128::from(*byte))
}

fn shortest_bytes(number: i128) -> Vec<u8> {
    let sign_bits = number.leading_zeros().max(number.leading_ones()) as usize;
    number.to_be_bytes()[(sign_bits - 1) / 8..].to_vec()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use thalweg_types::{ShardId, UnixMillis};

    use super::*;
    use crate::{ColumnType, FieldType};

    /// Each value has a row group of its own.
    fn bounds_of(kind: FieldType, values: &[impl std::fmt::Display]) -> Result<Option<[Vec<u8>; 2]>, Unfit> {
        let fields = [Field { id: 7, name: "a".to_owned(), is_required: true, kind }];
        let mut writer = TableWriter::new(&fields, &ParquetOptions { row_group_bytes: Some(1), ..Default::default() });
        for value in values {
            let data = format!(r#"{{"a":{value}}}"#);
            writer.add(&ObjectRecord {
                attributes: Default::default(),
                sequence_number: "1",
                sub_sequence_number: None,
                shard: ShardId(0),
                arrived: UnixMillis(0),
                partition_key: "",
                data: data.as_bytes(),
            })?;
        }
        Ok(writer.finish().unwrap().columns.remove(0).bounds)
    }

    proptest! {
        #[test]
        fn the_bounds_of_doubles_are_those_of_all_row_groups(mut values in prop::collection::vec(-1e9..1e9f64, 1..5)) {
            let bounds = bounds_of(FieldType::Plain(ColumnType::Double), &values).unwrap().unwrap();
            values.sort_by(f64::total_cmp);
            prop_assert_eq!(bounds, [values[0], values[values.len() - 1]].map(|value| value.to_le_bytes().to_vec()));
        }
    }

    #[test]
    fn a_decimal_of_any_precision_holds_its_extremes() {
        for precision in 1..=38 {
            let most = 10_i128.pow(u32::from(precision)) - 1;
            let bounds = bounds_of(FieldType::Plain(ColumnType::Decimal { precision, scale: 0 }), &[0, most, -most]);
            assert_eq!(bounds.unwrap().unwrap().map(|bytes| signed(bytes.iter())), [-most, most]);
        }
        assert_eq!([127, 128, -128].map(shortest_bytes), [vec![127], vec![0, 128], vec![128]]);
    }

    #[test]
    fn a_column_with_nan_has_no_bounds() {
        assert_eq!(bounds_of(FieldType::Plain(ColumnType::Double), &["1", r#""NaN""#]), Ok(None));
    }

    #[test]
    fn a_value_that_would_change_is_refused() {
        let plain = FieldType::Plain;
        for (kind, fits, changes) in [
            (plain(ColumnType::Decimal { precision: 5, scale: 2 }), "1.250", "1.255"),
            (plain(ColumnType::Float), "0.1", "0.123456789"),
            (plain(ColumnType::Date), r#""2026-01-02T00:00:00+02:00""#, r#""2026-01-02T00:00:01Z""#),
            (plain(ColumnType::Timestamp), "1767225600000001000", "1767225600000000001"),
            (plain(ColumnType::Timestamp), "1767225600.000001", r#""2026-01-02T00:00:00.0000001Z""#),
            (FieldType::LocalTimestamp, r#""2026-01-02 03:00:00""#, r#""2026-01-02T03:00:00+02:00""#),
        ] {
            assert!(bounds_of(kind.clone(), &[fits]).is_ok(), "{fits}");
            assert!(bounds_of(kind, &[changes]).is_err(), "{changes}");
        }
    }
}
