//! Manifests of data files.
//!
//! Holds: a merged entry keeps its sequence number, so the delete files of other programs still apply to it.

use std::collections::BTreeSet;
use std::sync::Arc;

use apache_avro::Decimal;
use apache_avro::types::Value as Avro;
use bytes::Bytes;
use serde_json::{Value, json};
use thalweg_formats::ColumnFacts;

use super::list::{Manifest, Summary};
use super::{Members, bare, malformed, nullable, optional, record, record_type, required};
use crate::Result;
use crate::layout::{Layout, Partition};
use crate::metadata::Snapshot;
use crate::partition::{PartitionValue, Partitioner, ValueType, decimal_from_bytes, decimal_to_bytes};

const EXISTING: i32 = 0;
const ADDED: i32 = 1;

/// A data file in storage.
pub(crate) struct DataFile {
    pub(crate) path: String,
    pub(crate) partition: Partition,
    pub(crate) rows: i64,
    pub(crate) bytes: i64,
    pub(crate) columns: Vec<ColumnFacts>,
}

struct Entry {
    status: i32,
    /// Both are `None` if readers inherit them from the manifest list.
    snapshot_id: Option<i64>,
    sequence: Option<i64>,
    partition: Partition,
    rows: i64,
    /// The other members of its `data_file`.
    file: Members,
}

/// A manifest with the `new` files and those of the `merged` manifests, which this module has written for the same spec.
/// Without a `snapshot`, any snapshot can [add](Manifest::added_by) the manifest later.
pub(crate) fn write(
    path: String,
    layout: &Layout,
    snapshot: Option<&Snapshot>,
    new: &[Arc<DataFile>],
    merged: &[(Manifest, Bytes)],
) -> Result<(Manifest, Bytes)> {
    let fields = &layout.partitioners;
    let mut manifest = Manifest { path, spec_id: layout.spec.spec_id, ..Manifest::default() };
    if let Some(snapshot) = snapshot {
        manifest = manifest.added_by(snapshot);
    }
    let mut values = vec![BTreeSet::new(); fields.len()];
    let readers = merged.iter().map(|(_, content)| super::read(content)).collect::<Result<Vec<_>>>()?;
    let existing = readers
        .into_iter()
        .zip(merged)
        .flat_map(|(reader, (old, _))| reader.map(move |value| Entry::read(value.map_err(malformed)?, old)));
    let entries = new.iter().map(|file| Ok(Entry::new(file, snapshot))).chain(existing).map(|entry| {
        let entry = entry?;
        let counts = if entry.status == ADDED { &mut manifest.added } else { &mut manifest.existing };
        counts.files += 1;
        counts.rows += entry.rows;
        manifest.min_sequence = manifest.min_sequence.min(entry.sequence.unwrap_or(i64::MAX));
        for (known, value) in values.iter_mut().zip(&entry.partition) {
            known.insert(value.clone());
        }
        Ok(entry.into_avro(fields))
    });
    let header = [
        ("schema", json!(layout.schema).to_string()),
        ("schema-id", layout.schema.schema_id.to_string()),
        ("partition-spec", json!(layout.spec.fields).to_string()),
        ("partition-spec-id", layout.spec.spec_id.to_string()),
        ("content", "data".to_owned()),
    ];
    let content = super::write(schema(fields), &header, entries)?;
    if manifest.existing.files != merged.iter().map(|(old, _)| old.added.files + old.existing.files).sum::<i32>() {
        return Err(malformed("the number of entries in a manifest differs from its manifest list"));
    }
    manifest.length = content.len() as i64;
    manifest.partitions =
        Some(values.into_iter().zip(fields).map(|(values, field)| summary(values, field.kind)).collect());
    Ok((manifest, content))
}

fn schema(partitioners: &[Partitioner]) -> Value {
    let partition = |field: &Partitioner| {
        let kind = match field.kind {
            ValueType::Boolean => json!("boolean"),
            ValueType::Int => json!("int"),
            ValueType::Long => json!("long"),
            ValueType::Date => json!({"type": "int", "logicalType": "date"}),
            ValueType::Text => json!("string"),
            ValueType::Binary => json!("bytes"),
            ValueType::Decimal { precision, scale } => json!({
                "type": "fixed",
                "name": format!("decimal_{}", field.id),
                "size": decimal_to_bytes(10_i128.pow(precision.into()) - 1).len(),
                "logicalType": "decimal",
                "precision": precision,
                "scale": scale,
            }),
        };
        optional(field.id, &avro_name(field), kind)
    };
    let map = |key: i32, kind: &str| {
        let pair = [required(key, "key", "int"), required(key + 1, "value", kind)];
        json!({"type": "array", "logicalType": "map", "items": record_type(&format!("k{key}_v{}", key + 1), &pair)})
    };
    let file = [
        required(134, "content", "int"),
        required(100, "file_path", "string"),
        required(101, "file_format", "string"),
        required(102, "partition", record_type("r102", &partitioners.iter().map(partition).collect::<Vec<_>>())),
        required(103, "record_count", "long"),
        required(104, "file_size_in_bytes", "long"),
        optional(109, "value_counts", map(119, "long")),
        optional(110, "null_value_counts", map(121, "long")),
        optional(125, "lower_bounds", map(126, "bytes")),
        optional(128, "upper_bounds", map(129, "bytes")),
    ];
    let entry = [
        required(0, "status", "int"),
        optional(1, "snapshot_id", "long"),
        optional(3, "sequence_number", "long"),
        optional(4, "file_sequence_number", "long"),
        required(2, "data_file", record_type("r2", &file)),
    ];
    record_type("manifest_entry", &entry)
}

impl Entry {
    fn new(file: &DataFile, snapshot: Option<&Snapshot>) -> Entry {
        let by_column = |value: &dyn Fn(&ColumnFacts) -> Option<Avro>| {
            let pair = |column: &ColumnFacts| Some(record([("key", column.id.into()), ("value", value(column)?)]));
            Avro::Array(file.columns.iter().filter_map(pair).collect())
        };
        let bounds = |side: usize| by_column(&|column| Some(Avro::Bytes(column.bounds.as_ref()?[side].clone())));
        let members = [
            ("file_path", Avro::String(file.path.clone())),
            ("file_size_in_bytes", Avro::Long(file.bytes)),
            ("value_counts", by_column(&|_| Some(Avro::Long(file.rows)))),
            ("null_value_counts", by_column(&|column| Some(Avro::Long(column.nulls)))),
            ("lower_bounds", bounds(0)),
            ("upper_bounds", bounds(1)),
        ];
        Entry {
            status: ADDED,
            snapshot_id: snapshot.map(|snapshot| snapshot.snapshot_id),
            sequence: snapshot.map(|snapshot| snapshot.sequence_number),
            partition: file.partition.clone(),
            rows: file.rows,
            file: Members(members.map(|(name, value)| (name.to_owned(), value)).into()),
        }
    }

    fn read(value: Avro, manifest: &Manifest) -> Result<Entry> {
        let mut entry = Members::of(value)?;
        let mut file = Members::of(entry.take("data_file"))?;
        let partition = Members::of(file.take("partition"))?.0.into_iter().map(|(_, value)| match bare(value) {
            Avro::Null => Ok(PartitionValue::Null),
            Avro::Boolean(is_true) => Ok(PartitionValue::Boolean(is_true)),
            Avro::Int(number) | Avro::Date(number) => Ok(PartitionValue::Integer(number.into())),
            Avro::Long(number) => Ok(PartitionValue::Integer(number)),
            Avro::String(text) => Ok(PartitionValue::Text(text)),
            Avro::Bytes(bytes) => Ok(PartitionValue::Bytes(bytes)),
            Avro::Decimal(number) => {
                Ok(PartitionValue::Decimal(decimal_from_bytes(&Vec::try_from(number).map_err(malformed)?)))
            }
            _ => Err(malformed("a partition has an unknown type")),
        });
        Ok(Entry {
            status: EXISTING,
            snapshot_id: entry.number("snapshot_id").or(Some(manifest.snapshot_id)),
            sequence: entry.number("sequence_number").or(Some(manifest.sequence)),
            partition: partition.collect::<Result<_>>()?,
            rows: file.required_number("record_count")?,
            file,
        })
    }

    fn into_avro(mut self, fields: &[Partitioner]) -> Avro {
        let partition = self
            .partition
            .into_iter()
            .zip(fields)
            .map(|(value, field)| (avro_name(field), nullable(typed(value, field.kind))));
        let file = record([
            ("content", Avro::Int(0)),
            ("file_path", self.file.take("file_path")),
            ("file_format", "PARQUET".into()),
            ("partition", Avro::Record(partition.collect())),
            ("record_count", self.rows.into()),
            ("file_size_in_bytes", self.file.take("file_size_in_bytes")),
            ("value_counts", nullable(self.file.take("value_counts"))),
            ("null_value_counts", nullable(self.file.take("null_value_counts"))),
            ("lower_bounds", nullable(self.file.take("lower_bounds"))),
            ("upper_bounds", nullable(self.file.take("upper_bounds"))),
        ]);
        record([
            ("status", self.status.into()),
            ("snapshot_id", self.snapshot_id.into()),
            ("sequence_number", self.sequence.into()),
            ("file_sequence_number", self.sequence.into()),
            ("data_file", file),
        ])
    }
}

fn typed(value: PartitionValue, kind: ValueType) -> Avro {
    match (value, kind) {
        (PartitionValue::Null, _) => Avro::Null,
        (PartitionValue::Boolean(is_true), _) => Avro::Boolean(is_true),
        (PartitionValue::Integer(days), ValueType::Date) => Avro::Date(days as i32),
        (PartitionValue::Integer(number), ValueType::Int) => Avro::Int(number as i32),
        (PartitionValue::Integer(number), _) => Avro::Long(number),
        (PartitionValue::Text(text), _) => Avro::String(text),
        (PartitionValue::Bytes(bytes), _) => Avro::Bytes(bytes),
        (PartitionValue::Decimal(unscaled), _) => {
            Avro::Decimal(Decimal::new(decimal_to_bytes(unscaled)).expect("a number has at least one byte"))
        }
    }
}

fn summary(mut values: BTreeSet<PartitionValue>, kind: ValueType) -> Summary {
    let bound = |value: &PartitionValue| match value {
        PartitionValue::Null => None,
        PartitionValue::Boolean(is_true) => Some(vec![u8::from(*is_true)]),
        PartitionValue::Integer(number) if kind == ValueType::Long => Some(number.to_le_bytes().to_vec()),
        PartitionValue::Integer(number) => Some((*number as i32).to_le_bytes().to_vec()),
        PartitionValue::Text(text) => Some(text.clone().into_bytes()),
        PartitionValue::Bytes(bytes) => Some(bytes.clone()),
        PartitionValue::Decimal(unscaled) => Some(decimal_to_bytes(*unscaled)),
    };
    let has_null = values.remove(&PartitionValue::Null);
    Summary {
        has_null,
        has_nan: Some(false),
        lower: values.first().and_then(bound),
        upper: values.last().and_then(bound),
    }
}

/// Avro allows fewer names than Iceberg. Readers go by the id.
fn avro_name(field: &Partitioner) -> String {
    let is_word = field.name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_');
    if is_word && field.name.starts_with(|first: char| !first.is_ascii_digit()) {
        field.name.clone()
    } else {
        format!("_partition_{}", field.id)
    }
}
