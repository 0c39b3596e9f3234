//! The rows of a result as JSON lines, CSV, Parquet, or texts for a table. Pure.

use std::collections::BTreeSet;
use std::sync::Arc;

pub use datafusion::arrow::array::RecordBatch;
use datafusion::arrow::array::{Array, ArrayRef, AsArray, Float64Array};
use datafusion::arrow::compute::cast;
use datafusion::arrow::datatypes::{DataType, Field, Float64Type, Schema, SchemaRef};
use datafusion::arrow::error::ArrowError;
use datafusion::arrow::json::writer::{
    Encoder, EncoderFactory, EncoderOptions, LineDelimited, NullableEncoder, WriterBuilder, make_encoder,
};
use datafusion::arrow::util::display::{ArrayFormatter, FormatOptions};
use datafusion::parquet::arrow::ArrowWriter;
use datafusion::parquet::basic::{Compression, ZstdLevel};
use datafusion::parquet::file::properties::WriterProperties;

use crate::{SqlError, rows};

/// A row group is written when it takes so much memory.
const ROW_GROUP_BYTES: usize = 64 * 1024 * 1024;

/// Turns the batches of a result into the pieces of one file.
pub struct Writer(Kind);

enum Kind {
    Json,
    /// With the names of the columns, until they are written.
    Csv(Option<Vec<String>>),
    Parquet(Box<ArrowWriter<Vec<u8>>>),
}

impl Writer {
    /// An object a line.
    pub fn json() -> Writer {
        Writer(Kind::Json)
    }

    /// A line with the names, and a line for each row. A text that a spreadsheet would compute gets a `'` in front.
    pub fn csv(schema: &SchemaRef) -> Writer {
        Writer(Kind::Csv(Some(schema.fields().iter().map(|field| as_text(field.name().clone())).collect())))
    }

    /// Parquet with zstd.
    pub fn parquet(schema: SchemaRef) -> Result<Writer, SqlError> {
        let properties = WriterProperties::builder().set_compression(Compression::ZSTD(ZstdLevel::default())).build();
        let writer = ArrowWriter::try_new(Vec::new(), distinct(&schema), Some(properties)).map_err(SqlError::failed)?;
        Ok(Writer(Kind::Parquet(writer.into())))
    }

    /// The next piece, which may be empty.
    pub fn write(&mut self, batch: &RecordBatch) -> Result<Vec<u8>, SqlError> {
        match &mut self.0 {
            Kind::Json => Ok(json_lines(batch)?.into_bytes()),
            Kind::Csv(names) => {
                let is_text: Vec<_> = batch.columns().iter().map(|array| is_text(array.data_type())).collect();
                let cell = |(cell, is_text): (Option<String>, &bool)| match cell.unwrap_or_default() {
                    cell if *is_text => as_text(cell),
                    cell => cell,
                };
                let rows = cells(batch)?.into_iter().map(|row| row.into_iter().zip(&is_text).map(cell).collect());
                csv(names.take().into_iter().chain(rows))
            }
            Kind::Parquet(writer) => {
                writer.write(batch).map_err(SqlError::failed)?;
                if writer.memory_size() >= ROW_GROUP_BYTES {
                    writer.flush().map_err(SqlError::failed)?;
                }
                Ok(std::mem::take(writer.inner_mut()))
            }
        }
    }

    /// The last piece.
    pub fn finish(self) -> Result<Vec<u8>, SqlError> {
        match self.0 {
            Kind::Json => Ok(Vec::new()),
            Kind::Csv(names) => csv(names.into_iter()),
            Kind::Parquet(writer) => writer.into_inner().map_err(SqlError::failed),
        }
    }
}

fn csv(lines: impl Iterator<Item = Vec<String>>) -> Result<Vec<u8>, SqlError> {
    let mut writer = csv::Writer::from_writer(Vec::new());
    lines.into_iter().try_for_each(|line| writer.write_record(line)).map_err(SqlError::failed)?;
    writer.into_inner().map_err(SqlError::failed)
}

fn is_text(kind: &DataType) -> bool {
    match kind {
        DataType::Dictionary(_, values) => is_text(values),
        other => other.is_string(),
    }
}

fn as_text(cell: String) -> String {
    let is_formula = cell.starts_with(['\t', '\r']) || cell.trim_start().starts_with(['=', '+', '-', '@']);
    if is_formula { format!("'{cell}") } else { cell }
}

/// The values of each row as texts, nested ones as JSON. `None` stands for null.
pub fn cells(batch: &RecordBatch) -> Result<Vec<Vec<Option<String>>>, SqlError> {
    let mut rows = vec![Vec::with_capacity(batch.num_columns()); batch.num_rows()];
    for array in batch.columns() {
        rows.iter_mut().zip(texts(array).map_err(SqlError::failed)?).for_each(|(row, text)| row.push(text));
    }
    Ok(rows)
}

/// Each value as JSON.
pub(crate) fn json_values(array: &ArrayRef) -> Result<Vec<String>, ArrowError> {
    let field = Arc::new(Field::new("", array.data_type().clone(), true));
    let options = EncoderOptions::default().with_explicit_nulls(true).with_encoder_factory(Arc::new(AllValues));
    let mut encoder = make_encoder(&field, array, &options)?;
    Ok((0..array.len()).map(|row| encoded(&mut encoder, row)).collect())
}

fn texts(array: &ArrayRef) -> Result<Vec<Option<String>>, ArrowError> {
    let nulls = array.logical_nulls();
    let rows = (0..array.len()).map(|row| nulls.as_ref().is_none_or(|nulls| nulls.is_valid(row)).then_some(row));
    if array.data_type().is_nested() {
        return Ok(rows.zip(json_values(array)?).map(|(row, json)| row.and(Some(json))).collect());
    }
    let formatter = ArrayFormatter::try_new(array, &FormatOptions::default())?;
    rows.map(|row| row.map(|row| formatter.value(row).try_to_string()).transpose()).collect()
}

fn encoded(encoder: &mut NullableEncoder<'_>, row: usize) -> String {
    let mut json = Vec::new();
    if encoder.is_null(row) {
        json.extend(b"null")
    } else {
        encoder.encode(row, &mut json)
    }
    String::from_utf8_lossy(&json).into_owned()
}

/// One object for each row, with a line break after it.
pub(crate) fn json_lines(batch: &RecordBatch) -> Result<String, SqlError> {
    let builder = WriterBuilder::new().with_explicit_nulls(true).with_encoder_factory(Arc::new(AllValues));
    let mut writer = builder.build::<_, LineDelimited>(Vec::new());
    let batch = rows::batch(&distinct(batch.schema_ref()), batch.columns().to_vec(), batch.num_rows());
    batch.and_then(|batch| writer.write(&batch)).and_then(|()| writer.finish()).map_err(SqlError::failed)?;
    String::from_utf8(writer.into_inner()).map_err(SqlError::failed)
}

/// Calls the second column `id` of a join `id__2`, because readers keep only one value of a name.
fn distinct(schema: &SchemaRef) -> SchemaRef {
    let mut taken = BTreeSet::new();
    let field = |field: &Arc<Field>| {
        let numbered = (2..).map(|nth| format!("{}__{nth}", field.name()));
        let mut names =
            [field.name().clone()].into_iter().chain(numbered.filter(|name| schema.column_with_name(name).is_none()));
        Field::clone(field).with_name(names.find(|name| taken.insert(name.clone())).expect("the numbers have no end"))
    };
    Arc::new(Schema::new(schema.fields().iter().map(field).collect::<Vec<_>>()))
}

/// A number as JSON. One that JSON lacks is a text, as in Postgres and Protobuf.
pub(crate) fn float_json(number: f64) -> serde_json::Value {
    match number {
        f64::INFINITY => "Infinity".into(),
        f64::NEG_INFINITY => "-Infinity".into(),
        _ if number.is_nan() => "NaN".into(),
        _ => number.into(),
    }
}

/// Writes maps whose keys are no texts, which Arrow's own encoder refuses, and infinite numbers, for which it writes null.
#[derive(Debug)]
struct AllValues;

struct FloatEncoder<'a> {
    numbers: Float64Array,
    finite: ArrayFormatter<'a>,
}

impl Encoder for FloatEncoder<'_> {
    fn encode(&mut self, row: usize, out: &mut Vec<u8>) {
        let number = self.numbers.value(row);
        let json = if number.is_finite() { self.finite.value(row).to_string() } else { float_json(number).to_string() };
        out.extend(json.bytes());
    }
}

struct MapEncoder<'a> {
    offsets: &'a [i32],
    keys: Vec<Option<String>>,
    values: NullableEncoder<'a>,
}

impl EncoderFactory for AllValues {
    fn make_default_encoder<'a>(
        &self,
        field: &'a Arc<Field>,
        array: &'a dyn Array,
        options: &'a EncoderOptions,
    ) -> Result<Option<NullableEncoder<'a>>, ArrowError> {
        if array.data_type().is_floating() {
            let numbers = cast(array, &DataType::Float64)?.as_primitive::<Float64Type>().clone();
            if !numbers.values().iter().all(|number| number.is_finite()) {
                let encoder =
                    FloatEncoder { numbers, finite: ArrayFormatter::try_new(array, &FormatOptions::default())? };
                return Ok(Some(NullableEncoder::new(Box::new(encoder), array.nulls().cloned())));
            }
        }
        let Some(map) = array.as_map_opt() else { return Ok(None) };
        let (keys, values) = (texts(map.keys())?, make_encoder(field, map.values(), options)?);
        let encoder = MapEncoder { offsets: map.value_offsets(), keys, values };
        Ok(Some(NullableEncoder::new(Box::new(encoder), map.nulls().cloned())))
    }
}

impl Encoder for MapEncoder<'_> {
    fn encode(&mut self, row: usize, out: &mut Vec<u8>) {
        let entries = self.offsets[row] as usize..self.offsets[row + 1] as usize;
        let pair = |entry: usize| {
            let key = serde_json::Value::from(self.keys[entry].as_deref().unwrap_or_default());
            format!("{key}:{}", encoded(&mut self.values, entry))
        };
        out.extend(format!("{{{}}}", entries.map(pair).collect::<Vec<_>>().join(",")).bytes());
    }
}

#[cfg(test)]
mod tests {
    use datafusion::arrow::array::{Int64Array, StringArray};

    use super::*;

    #[test]
    fn json_keeps_infinite_numbers_and_columns_of_the_same_name() {
        let numbers = [94.95886283158103, f64::NAN, f64::NEG_INFINITY];
        let batch =
            RecordBatch::try_from_iter(numbers.map(|x| ("x", Arc::new(Float64Array::from(vec![x])) as ArrayRef)));
        assert_eq!(
            json_lines(&batch.unwrap()).unwrap().trim(),
            r#"{"x":94.95886283158103,"x__2":"NaN","x__3":"-Infinity"}"#
        );
    }

    #[test]
    fn text_that_looks_like_a_formula_stays_text_and_a_negative_number_a_number() {
        let texts = StringArray::from(vec![Some("=1+1"), Some(" @a,\"b\""), Some("a-b"), None]);
        let columns: [(_, ArrayRef); 2] =
            [("+name", Arc::new(texts)), ("n", Arc::new(Int64Array::from(vec![-1, 2, 3, 4])))];
        let batch = RecordBatch::try_from_iter(columns).unwrap();
        let written = Writer::csv(&batch.schema()).write(&batch).unwrap();
        assert_eq!(String::from_utf8(written).unwrap(), "'+name,n\n'=1+1,-1\n\"' @a,\"\"b\"\"\",2\na-b,3\n,4\n");
        assert_eq!(Writer::csv(&batch.schema()).finish().unwrap(), b"'+name,n\n");
    }
}
