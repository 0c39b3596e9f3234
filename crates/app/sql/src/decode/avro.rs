//! Records that are one datum of Avro: bare, after the head of a schema registry, or in Avro's single-object encoding.

use std::collections::BTreeMap;

use apache_avro::reader::datum::GenericDatumReader;
use apache_avro::schema::{Names, ResolvedSchema};
use apache_avro::types::Value as Datum;
use apache_avro::{BigDecimal, Schema};
use datafusion::arrow::temporal_conversions::{
    date32_to_datetime, timestamp_ms_to_datetime, timestamp_ns_to_datetime, timestamp_us_to_datetime,
};
use serde_json::Value;
use thalweg_formats::{Column, ColumnType, data_text};

use super::{DEPTH_MAX, after_registry_head};
use crate::SqlError;
use crate::output::float_json;

/// A damaged length must not take more memory than the largest record has.
const ALLOCATION_BYTES_MAX: usize = 16 * 1024 * 1024;
/// A marker and the fingerprint of the schema.
const SINGLE_OBJECT_HEAD: (&[u8], usize) = (&[0xC3, 0x01], 8);

#[derive(Debug)]
pub(crate) struct Avro {
    schema: Box<Schema>,
    named: Names,
    kind: ColumnType,
}

impl Avro {
    pub(super) fn new(text: &str) -> Result<Avro, SqlError> {
        apache_avro::util::max_allocation_bytes(ALLOCATION_BYTES_MAX);
        let refuse = |error| SqlError::Invalid(format!("this is no schema of Avro: {error}"));
        let schema = Schema::parse_str(text).map_err(refuse)?;
        let resolved = ResolvedSchema::new(&schema).map_err(refuse)?;
        let named: Names =
            resolved.get_names().iter().map(|(name, schema)| (name.clone(), Schema::clone(schema))).collect();
        let decimals = named.iter().filter(|(_, schema)| matches!(schema, Schema::Decimal(_)));
        let mut kinds: BTreeMap<_, _> =
            decimals.map(|(name, schema)| (name.to_string(), kind(schema, &mut BTreeMap::new(), 0))).collect();
        match kind(&schema, &mut kinds, 0) {
            kind @ ColumnType::Struct(_) => Ok(Avro { schema: schema.into(), named, kind }),
            _ => Err(SqlError::invalid("the schema of Avro must be a record with fields")),
        }
    }

    pub(super) fn columns(&self) -> Vec<Column> {
        if let ColumnType::Struct(columns) = &self.kind { columns.clone() } else { Vec::new() }
    }

    /// A bare datum may begin like a head, so the reading counts that ends with the record.
    pub(super) fn decode(&self, record: &[u8]) -> Result<Value, String> {
        let reader = GenericDatumReader::builder(&self.schema).build().map_err(|error| error.to_string())?;
        let read = |mut rest: &[u8]| match reader.read_value(&mut rest) {
            Ok(datum) if rest.is_empty() => json(datum, &self.schema, &self.named),
            Ok(_) => Err(format!("the record is not Avro of this schema: {} bytes are left", rest.len())),
            Err(error) => Err(format!("the record is not Avro of this schema: {error}")),
        };
        let (marker, fingerprint_bytes) = SINGLE_OBJECT_HEAD;
        let after_head = after_registry_head(record).or_else(|| record.strip_prefix(marker)?.get(fingerprint_bytes..));
        after_head.and_then(|rest| read(rest).ok()).map_or_else(|| read(record), Ok)
    }
}

/// `named` has the types that are defined so far.
fn kind(schema: &Schema, named: &mut BTreeMap<String, ColumnType>, depth: usize) -> ColumnType {
    match schema {
        Schema::Boolean => ColumnType::Boolean,
        Schema::Int | Schema::TimeMillis => ColumnType::Int,
        Schema::Long | Schema::TimeMicros => ColumnType::BigInt,
        Schema::Float => ColumnType::Float,
        Schema::Double | Schema::BigDecimal => ColumnType::Double,
        Schema::Date => ColumnType::Date,
        Schema::TimestampMillis | Schema::TimestampMicros | Schema::TimestampNanos => ColumnType::Timestamp,
        Schema::LocalTimestampMillis | Schema::LocalTimestampMicros | Schema::LocalTimestampNanos => {
            ColumnType::Timestamp
        }
        Schema::Decimal(decimal) if decimal.precision.get() <= 38 => {
            ColumnType::Decimal { precision: decimal.precision.get() as u8, scale: decimal.scale as u8 }
        }
        Schema::Ref { name } => named.get(&name.to_string()).cloned().unwrap_or(ColumnType::String),
        _ if depth >= DEPTH_MAX => ColumnType::String,
        Schema::Array(array) => ColumnType::Array(kind(&array.items, named, depth + 1).into()),
        Schema::Map(map) => ColumnType::Map(ColumnType::String.into(), kind(&map.types, named, depth + 1).into()),
        Schema::Union(union) => {
            let variants = union.variants().iter().filter(|variant| !matches!(variant, Schema::Null));
            let mut kinds: Vec<_> = variants.map(|variant| kind(variant, named, depth)).collect();
            kinds.pop().filter(|_| kinds.is_empty()).unwrap_or(ColumnType::String)
        }
        Schema::Record(record) if !record.fields.is_empty() => {
            let columns = record
                .fields
                .iter()
                .map(|field| Column { name: field.name.clone(), kind: kind(&field.schema, named, depth + 1) });
            let whole = ColumnType::Struct(columns.collect());
            named.insert(record.name.to_string(), whole.clone());
            whole
        }
        _ => ColumnType::String,
    }
}

/// Times and decimals become texts, which say their unit and keep their digits.
fn json(datum: Datum, schema: &Schema, named: &Names) -> Result<Value, String> {
    let time = |time: Option<_>| match time {
        Some(time) => Ok(Value::from(format!("{time:?}Z"))),
        None => Err("the record has a time beyond all calendars".to_owned()),
    };
    let member = |(name, datum): (String, Datum), schema: &Schema| Ok((name, json(datum, schema, named)?));
    match (datum, schema) {
        (datum, Schema::Ref { name }) => {
            json(datum, named.get(name).ok_or_else(|| format!("the schema lacks the type `{name}`"))?, named)
        }
        (Datum::Union(nth, datum), Schema::Union(union)) => json(*datum, &union.variants()[nth as usize], named),
        (Datum::Array(elements), Schema::Array(array)) => {
            elements.into_iter().map(|element| json(element, &array.items, named)).collect()
        }
        (Datum::Record(members), Schema::Record(record)) => {
            members.into_iter().zip(&record.fields).map(|(pair, field)| member(pair, &field.schema)).collect()
        }
        (Datum::Map(members), Schema::Map(map)) => members.into_iter().map(|pair| member(pair, &map.types)).collect(),
        (Datum::Decimal(digits), Schema::Decimal(decimal)) => {
            Ok(BigDecimal::new(digits.into(), decimal.scale as i64).to_plain_string().into())
        }
        (Datum::BigDecimal(number), _) => Ok(number.to_string().into()),
        (Datum::Float(number), _) => Ok(float_json(number.into())),
        (Datum::Double(number), _) => Ok(float_json(number)),
        (Datum::Bytes(bytes) | Datum::Fixed(_, bytes), _) => Ok(data_text(&bytes).into()),
        (Datum::Date(days), _) => time(date32_to_datetime(days)),
        (Datum::TimestampMillis(count) | Datum::LocalTimestampMillis(count), _) => {
            time(timestamp_ms_to_datetime(count))
        }
        (Datum::TimestampMicros(count) | Datum::LocalTimestampMicros(count), _) => {
            time(timestamp_us_to_datetime(count))
        }
        (Datum::TimestampNanos(count) | Datum::LocalTimestampNanos(count), _) => time(timestamp_ns_to_datetime(count)),
        (other, _) => Value::try_from(other).map_err(|error| error.to_string()),
    }
}
