//! Records that are one datum of Avro: bare, after the head of a schema registry, or in Avro's single-object encoding.

use std::collections::BTreeMap;

use apache_avro::Schema;
use apache_avro::reader::datum::GenericDatumReader;
use apache_avro::types::Value as Datum;
use jiff::Timestamp;
use serde_json::Value;
use thalweg_formats::{Column, ColumnType, data_text};

use super::{DEPTH_MAX, after_registry_head};
use crate::SqlError;

/// A damaged length must not take more memory than the largest record has.
const ALLOCATION_BYTES_MAX: usize = 16 * 1024 * 1024;
/// A marker and the fingerprint of the schema.
const SINGLE_OBJECT_HEAD: (&[u8], usize) = (&[0xC3, 0x01], 8);

#[derive(Debug)]
pub(crate) struct Avro {
    schema: Box<Schema>,
    kind: ColumnType,
}

impl Avro {
    pub(super) fn new(text: &str) -> Result<Avro, SqlError> {
        apache_avro::util::max_allocation_bytes(ALLOCATION_BYTES_MAX);
        let schema = Schema::parse_str(text)
            .map_err(|error| SqlError::Invalid(format!("this is no schema of Avro: {error}")))?;
        match kind(&schema, &mut BTreeMap::new(), 0) {
            kind @ ColumnType::Struct(_) => Ok(Avro { schema: schema.into(), kind }),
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
            Ok(datum) if rest.is_empty() => Ok(json(datum, &self.kind)),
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

/// Times and decimals become texts, which say their unit.
fn json(datum: Datum, kind: &ColumnType) -> Value {
    let time = |count: i64, nanos: i128| {
        Timestamp::from_nanosecond(i128::from(count) * nanos).ok().map(|time| time.to_string()).into()
    };
    let inner = |name: &str| match kind {
        ColumnType::Struct(columns) => {
            columns.iter().find(|column| column.name == name).map_or(kind, |column| &column.kind)
        }
        ColumnType::Array(inner) | ColumnType::Map(_, inner) => inner,
        _ => kind,
    };
    let member = |(name, datum): (String, Datum)| {
        let value = json(datum, inner(&name));
        (name, value)
    };
    match datum {
        Datum::Union(_, datum) => json(*datum, kind),
        Datum::Array(elements) => elements.into_iter().map(|element| json(element, inner(""))).collect(),
        Datum::Record(members) => members.into_iter().map(member).collect(),
        Datum::Map(members) => members.into_iter().map(member).collect(),
        Datum::Bytes(bytes) | Datum::Fixed(_, bytes) => data_text(&bytes).into(),
        Datum::Date(days) => time(days.into(), 86_400_000_000_000),
        Datum::TimestampMillis(count) | Datum::LocalTimestampMillis(count) => time(count, 1_000_000),
        Datum::TimestampMicros(count) | Datum::LocalTimestampMicros(count) => time(count, 1_000),
        Datum::TimestampNanos(count) | Datum::LocalTimestampNanos(count) => time(count, 1),
        Datum::BigDecimal(number) => number.to_string().into(),
        Datum::Decimal(number) => Vec::try_from(&number).ok().and_then(|bytes| decimal(&bytes, kind)).into(),
        other => Value::try_from(other).unwrap_or_default(),
    }
}

/// The text of a number whose digits are big-endian bytes with a sign.
fn decimal(bytes: &[u8], kind: &ColumnType) -> Option<String> {
    let ColumnType::Decimal { scale, .. } = kind else { return None };
    let sign = i128::from(bytes.first()?.cast_signed() >> 7);
    let unscaled = bytes.iter().try_fold(sign, |number, byte| number.checked_mul(256)?.checked_add((*byte).into()))?;
    let (digits, scale) = (unscaled.unsigned_abs(), usize::from(*scale));
    let digits = format!("{digits:0>width$}", width = scale + 1);
    let (whole, fraction) = digits.split_at(digits.len() - scale);
    Some(format!("{}{whole}.{fraction}", if unscaled < 0 { "-" } else { "" }))
}
