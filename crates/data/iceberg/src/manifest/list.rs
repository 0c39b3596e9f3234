//! Manifest lists.
//!
//! Holds: the entry of another program's manifest is written as it was read, whether it has data files or delete files.

use apache_avro::types::Value as Avro;
use bytes::Bytes;
use serde_json::{Value, json};

use super::{Members, malformed, nullable, optional, record, record_type, required};
use crate::Result;
use crate::metadata::Snapshot;

pub(crate) const MANIFESTS_MAX: usize = 50_000;
/// The member of the header with a copy of the delivery's progress.
const PROGRESS: &str = "thalweg.positions";

/// An entry of a list.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Manifest {
    pub(crate) path: String,
    pub(crate) length: i64,
    pub(crate) spec_id: i32,
    /// 0 for data, 1 for deletes.
    pub(crate) content: i32,
    pub(crate) sequence: i64,
    pub(crate) min_sequence: i64,
    pub(crate) snapshot_id: i64,
    pub(crate) added: Counts,
    pub(crate) existing: Counts,
    pub(crate) deleted: Counts,
    pub(crate) partitions: Option<Vec<Summary>>,
    pub(crate) key_metadata: Option<Vec<u8>>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(crate) struct Counts {
    pub(crate) files: i32,
    pub(crate) rows: i64,
}

/// The values of one partition field in a manifest.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Summary {
    pub(super) has_null: bool,
    pub(super) has_nan: Option<bool>,
    pub(super) lower: Option<Vec<u8>>,
    pub(super) upper: Option<Vec<u8>>,
}

pub(crate) fn read(content: &[u8]) -> Result<Vec<Manifest>> {
    let entry = |(index, value): (usize, apache_avro::AvroResult<Avro>)| match index {
        MANIFESTS_MAX.. => Err(malformed(format!("there are more than {MANIFESTS_MAX} manifests: rewrite them"))),
        _ => Manifest::of(Members::of(value.map_err(malformed)?)?),
    };
    super::read(content)?.enumerate().map(entry).collect()
}

/// The progress in the header of a list that a delivery has written.
pub(crate) fn progress(content: &[u8]) -> Result<Vec<u8>> {
    super::read(content)?
        .user_metadata()
        .get(PROGRESS)
        .cloned()
        .ok_or_else(|| malformed("a manifest list lacks the delivery's positions"))
}

pub(crate) fn write(snapshot: &Snapshot, progress: String, manifests: Vec<Manifest>) -> Result<Bytes> {
    let header = [
        ("snapshot-id", snapshot.snapshot_id.to_string()),
        ("parent-snapshot-id", json!(snapshot.parent_snapshot_id).to_string()),
        ("sequence-number", snapshot.sequence_number.to_string()),
        (PROGRESS, progress),
    ];
    super::write(schema(), &header, manifests.into_iter().map(|manifest| Ok(manifest.into_avro())))
}

fn schema() -> Value {
    let summary = [
        required(509, "contains_null", "boolean"),
        optional(518, "contains_nan", "boolean"),
        optional(510, "lower_bound", "bytes"),
        optional(511, "upper_bound", "bytes"),
    ];
    let fields = [
        required(500, "manifest_path", "string"),
        required(501, "manifest_length", "long"),
        required(502, "partition_spec_id", "int"),
        required(517, "content", "int"),
        required(515, "sequence_number", "long"),
        required(516, "min_sequence_number", "long"),
        required(503, "added_snapshot_id", "long"),
        required(504, "added_files_count", "int"),
        required(505, "existing_files_count", "int"),
        required(506, "deleted_files_count", "int"),
        required(512, "added_rows_count", "long"),
        required(513, "existing_rows_count", "long"),
        required(514, "deleted_rows_count", "long"),
        optional(
            507,
            "partitions",
            json!({"type": "array", "element-id": 508, "items": record_type("r508", &summary)}),
        ),
        optional(519, "key_metadata", "bytes"),
    ];
    record_type("manifest_file", &fields)
}

impl Manifest {
    /// Assigns a manifest to the snapshot that adds it.
    pub(crate) fn added_by(self, snapshot: &Snapshot) -> Manifest {
        let sequence = snapshot.sequence_number;
        Manifest { sequence, min_sequence: sequence, snapshot_id: snapshot.snapshot_id, ..self }
    }

    /// A list from before an upgrade to version 2 has no content and no sequence numbers.
    fn of(mut entry: Members) -> Result<Manifest> {
        let Avro::String(path) = entry.take("manifest_path") else {
            return Err(malformed("`manifest_path` is missing"));
        };
        Ok(Manifest {
            path,
            length: entry.required_number("manifest_length")?,
            spec_id: entry.required_number("partition_spec_id")? as i32,
            content: entry.number("content").unwrap_or(0) as i32,
            sequence: entry.number("sequence_number").unwrap_or(0),
            min_sequence: entry.number("min_sequence_number").unwrap_or(0),
            snapshot_id: entry.required_number("added_snapshot_id")?,
            added: Counts::of(&mut entry, "added")?,
            existing: Counts::of(&mut entry, "existing")?,
            deleted: Counts::of(&mut entry, "deleted")?,
            partitions: match entry.take("partitions") {
                Avro::Array(fields) => Some(fields.into_iter().map(Summary::of).collect::<Result<_>>()?),
                _ => None,
            },
            key_metadata: bytes(entry.take("key_metadata")),
        })
    }

    fn into_avro(self) -> Avro {
        let partitions = self.partitions.map(|fields| fields.into_iter().map(Summary::into_avro).collect());
        record([
            ("manifest_path", self.path.into()),
            ("manifest_length", self.length.into()),
            ("partition_spec_id", self.spec_id.into()),
            ("content", self.content.into()),
            ("sequence_number", self.sequence.into()),
            ("min_sequence_number", self.min_sequence.into()),
            ("added_snapshot_id", self.snapshot_id.into()),
            ("added_files_count", self.added.files.into()),
            ("existing_files_count", self.existing.files.into()),
            ("deleted_files_count", self.deleted.files.into()),
            ("added_rows_count", self.added.rows.into()),
            ("existing_rows_count", self.existing.rows.into()),
            ("deleted_rows_count", self.deleted.rows.into()),
            ("partitions", nullable(partitions.map_or(Avro::Null, Avro::Array))),
            ("key_metadata", self.key_metadata.into()),
        ])
    }
}

impl Counts {
    fn of(entry: &mut Members, status: &str) -> Result<Counts> {
        // Older versions of Iceberg for Java have this name.
        let files = match entry.number(&format!("{status}_data_files_count")) {
            Some(files) => files,
            None => entry.required_number(&format!("{status}_files_count"))?,
        };
        Ok(Counts { files: files as i32, rows: entry.required_number(&format!("{status}_rows_count"))? })
    }
}

impl Summary {
    fn of(value: Avro) -> Result<Summary> {
        let mut field = Members::of(value)?;
        Ok(Summary {
            has_null: field.take("contains_null") != Avro::Boolean(false),
            has_nan: if let Avro::Boolean(has_nan) = field.take("contains_nan") { Some(has_nan) } else { None },
            lower: bytes(field.take("lower_bound")),
            upper: bytes(field.take("upper_bound")),
        })
    }

    fn into_avro(self) -> Avro {
        record([
            ("contains_null", self.has_null.into()),
            ("contains_nan", self.has_nan.into()),
            ("lower_bound", self.lower.into()),
            ("upper_bound", self.upper.into()),
        ])
    }
}

fn bytes(value: Avro) -> Option<Vec<u8>> {
    if let Avro::Bytes(bytes) = value { Some(bytes) } else { None }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_delete_manifest_keeps_all_its_members() {
        let manifest = Manifest {
            path: "s3://lake/m0.avro".to_owned(),
            length: 2,
            spec_id: 3,
            content: 1,
            sequence: 5,
            min_sequence: 4,
            snapshot_id: 6,
            added: Counts { files: 7, rows: 8 },
            existing: Counts { files: 9, rows: 10 },
            deleted: Counts { files: 11, rows: 12 },
            partitions: Some(vec![Summary { has_null: true, has_nan: Some(true), lower: Some(vec![1]), upper: None }]),
            key_metadata: Some(vec![13]),
        };
        let manifests = vec![manifest, Manifest::default()];
        let content = write(&Snapshot::default(), "far".to_owned(), manifests.clone()).unwrap();
        assert_eq!(read(&content).unwrap(), manifests);
        assert_eq!(progress(&content).unwrap(), b"far");
        assert!(read(&content[..content.len() - 20]).is_err());
    }
}
