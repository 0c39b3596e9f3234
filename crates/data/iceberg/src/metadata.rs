//! The metadata of a table, as far as appending needs it. Pure.

use std::collections::BTreeMap;

use serde::{Deserialize, Deserializer, Serialize};
use serde_json::value::RawValue;

use crate::partition::Spec;
use crate::schema::Schema;
use crate::{Result, failed};

pub(crate) const MAIN: &str = "main";
/// Enough for about 20,000 snapshots.
pub(crate) const METADATA_BYTES_MAX: usize = 16 << 20;

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) struct Metadata {
    pub(crate) table_uuid: String,
    pub(crate) location: String,
    pub(crate) last_sequence_number: i64,
    pub(crate) last_updated_ms: u64,
    pub(crate) last_column_id: i32,
    pub(crate) current_schema_id: i32,
    /// Only the one in use is parsed.
    pub(crate) schemas: Vec<Box<RawValue>>,
    pub(crate) default_spec_id: i32,
    pub(crate) partition_specs: Vec<Spec>,
    #[serde(default)]
    pub(crate) properties: BTreeMap<String, String>,
    pub(crate) current_snapshot_id: Option<i64>,
    #[serde(default, deserialize_with = "by_id")]
    pub(crate) snapshots: BTreeMap<i64, Snapshot>,
    #[serde(default)]
    pub(crate) refs: BTreeMap<String, Ref>,
    #[serde(default)]
    pub(crate) default_sort_order_id: i32,
    pub(crate) statistics: Option<Vec<Statistics>>,
    pub(crate) partition_statistics: Option<Vec<Statistics>>,
    /// The oldest first.
    pub(crate) metadata_log: Option<Vec<PreviousVersion>>,
    /// The size of the catalog's response.
    #[serde(skip)]
    pub(crate) bytes: usize,
}

/// A statistics file that another engine has attached to a snapshot.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) struct Statistics {
    pub(crate) snapshot_id: i64,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) struct PreviousVersion {
    pub(crate) timestamp_ms: u64,
    pub(crate) metadata_file: String,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) struct Snapshot {
    pub(crate) snapshot_id: i64,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) parent_snapshot_id: Option<i64>,
    #[serde(default)]
    pub(crate) sequence_number: i64,
    pub(crate) timestamp_ms: u64,
    pub(crate) manifest_list: String,
    #[serde(default)]
    pub(crate) summary: BTreeMap<String, String>,
    pub(crate) schema_id: Option<i32>,
}

/// A branch or a tag.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) struct Ref {
    pub(crate) snapshot_id: i64,
    #[serde(rename = "type")]
    pub(crate) kind: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) min_snapshots_to_keep: Option<usize>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) max_snapshot_age_ms: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) max_ref_age_ms: Option<u64>,
}

#[derive(Deserialize)]
struct Loaded<T> {
    metadata: T,
}

#[derive(Deserialize)]
#[serde(rename_all = "kebab-case")]
struct Versioned {
    format_version: u32,
}

#[derive(Deserialize)]
#[serde(rename_all = "kebab-case")]
struct Numbered {
    schema_id: i32,
}

impl Metadata {
    /// Reads the reply to a load or a commit, and refuses a table that cannot be written.
    pub(crate) fn of_reply(body: &[u8]) -> Result<Metadata> {
        let unreadable =
            |error: serde_json::Error| failed(format!("the catalog's response is not Iceberg table metadata: {error}"));
        let version = serde_json::from_slice::<Loaded<Versioned>>(body).map_err(unreadable)?.metadata.format_version;
        if version != 2 {
            return Err(failed(format!(
                "the table has format version {version}, which is not supported: use a table with `format-version` 2"
            )));
        }
        let table = serde_json::from_slice::<Loaded<Metadata>>(body).map_err(unreadable)?.metadata;
        if table.properties.contains_key("encryption.key-id") {
            return Err(failed(
                "the table has `encryption.key-id`, which is not supported: encrypt its bucket instead",
            ));
        }
        if table.current_snapshot_id.is_some_and(|id| id != -1) && table.head().is_none() {
            return Err(failed("the catalog's response lacks the table's current snapshot"));
        }
        Ok(Metadata { bytes: body.len(), ..table })
    }

    pub(crate) fn head(&self) -> Option<&Snapshot> {
        self.snapshots.get(&self.current_snapshot_id?)
    }

    /// `None` also if it has expired.
    pub(crate) fn parent(&self, snapshot: &Snapshot) -> Option<&Snapshot> {
        self.snapshots.get(&snapshot.parent_snapshot_id?)
    }

    /// A snapshot and its ancestors, up to the first that has expired.
    pub(crate) fn ancestry(&self, id: Option<i64>) -> Vec<&Snapshot> {
        let first = id.and_then(|id| self.snapshots.get(&id));
        std::iter::successors(first, |snapshot| self.parent(snapshot)).take(self.snapshots.len()).collect()
    }

    pub(crate) fn schema(&self, id: i32) -> Result<Schema> {
        let text = self.schemas.iter().rfind(|text| schema_id(text) == Some(id));
        let text = text.ok_or_else(|| failed(format!("the table's metadata has no schema with ID {id}")))?;
        serde_json::from_str(text.get()).map_err(|error| failed(format!("cannot read the table's schema: {error}")))
    }

    pub(crate) fn next_schema_id(&self) -> i32 {
        self.schemas.iter().filter_map(|text| schema_id(text)).max().unwrap_or(0).saturating_add(1)
    }

    pub(crate) fn spec(&self, id: i32) -> Result<Spec> {
        let spec = self.partition_specs.iter().find(|spec| spec.spec_id == id).cloned();
        spec.ok_or_else(|| failed(format!("the table's metadata has no partition spec with ID {id}")))
    }

    /// A snapshot without totals is assumed to have rows.
    pub(crate) fn has_rows(&self) -> bool {
        self.head().is_some_and(|head| head.summary.get("total-records").is_none_or(|rows| rows != "0"))
    }
}

impl Snapshot {
    /// The member of a summary that names the delivery.
    pub(crate) const WRITER: &'static str = "thalweg.writer";

    pub(crate) fn is_of(&self, writer: &str) -> bool {
        self.summary.get(Snapshot::WRITER).is_some_and(|known| known == writer) && self.is_of_a_delivery()
    }

    /// A cherry-pick by another engine may copy the summary, but has its own manifest list.
    pub(crate) fn is_of_a_delivery(&self) -> bool {
        self.summary.contains_key(Snapshot::WRITER) && crate::store::is_own(&self.manifest_list)
    }
}

fn schema_id(text: &RawValue) -> Option<i32> {
    serde_json::from_str(text.get()).ok().map(|schema: Numbered| schema.schema_id)
}

fn by_id<'de, D: Deserializer<'de>>(list: D) -> std::result::Result<BTreeMap<i64, Snapshot>, D::Error> {
    Ok(Vec::<Snapshot>::deserialize(list)?.into_iter().map(|snapshot| (snapshot.snapshot_id, snapshot)).collect())
}

#[cfg(test)]
impl Metadata {
    /// A table with a snapshot for each letter, which is its writer. `x` is another engine.
    pub(crate) fn written_by(writers: &str) -> Metadata {
        let mut table = Metadata::default();
        writers.chars().for_each(|writer| table.append(writer));
        table
    }

    pub(crate) fn set(&mut self, property: &str, value: &str) {
        self.properties.insert(property.to_owned(), value.to_owned());
    }

    /// Its kind is also its name.
    pub(crate) fn add_ref(&mut self, kind: &str, snapshot_id: i64) {
        self.refs.insert(kind.to_owned(), Ref { snapshot_id, kind: kind.to_owned(), ..Ref::default() });
    }

    /// The sequence number of the snapshot is also its id.
    pub(crate) fn append(&mut self, writer: char) {
        self.last_sequence_number += 1;
        let id = self.last_sequence_number;
        let snapshot = Snapshot {
            snapshot_id: id,
            sequence_number: id,
            parent_snapshot_id: self.current_snapshot_id.replace(id),
            manifest_list: if writer == 'x' { format!("/snap-{id}.avro") } else { format!("/thalweg-{id}.avro") },
            summary: [(Snapshot::WRITER.to_owned(), writer.to_string())].into(),
            ..Snapshot::default()
        };
        self.snapshots.insert(id, snapshot);
    }
}
