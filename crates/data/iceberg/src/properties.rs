//! Interprets the table properties that a delivery honours. Pure.

use std::collections::BTreeSet;
use std::str::FromStr;

use thalweg_formats::ParquetCompression;
use thalweg_sink::Settings;

use crate::metadata::{MAIN, Metadata};
use crate::schema::untyped::UntypedFields;

/// Names the delivery that created the table.
pub(crate) const CREATOR: &str = "thalweg.created-by";
/// The ids of the columns that a delivery has added with an inferred type, as a JSON array.
pub(crate) const INFERRED: &str = "thalweg.inferred-columns";
/// The paths of the fields that wait for their first value, as a JSON array.
pub(crate) const UNTYPED: &str = "thalweg.untyped-fields";
/// Without this property, each commit leaves a copy of the metadata behind.
pub(crate) const DELETES_METADATA: &str = "write.metadata.delete-after-commit.enabled";
pub(crate) const CODEC: &str = "write.parquet.compression-codec";

/// Which snapshots of the main branch the table's owner wants to keep.
pub(crate) struct Retention {
    pub(crate) age_ms: Option<u64>,
    pub(crate) count_min: usize,
}

impl Metadata {
    /// Parses a property in lower case. `None` if it is missing or invalid.
    pub(crate) fn setting<T: FromStr>(&self, name: &str) -> Option<T> {
        self.properties.get(name)?.trim().to_ascii_lowercase().parse().ok()
    }

    /// As in Iceberg's Java library, every value other than `true` means false.
    pub(crate) fn flag(&self, name: &str) -> Option<bool> {
        self.properties.get(name).map(|value| value.eq_ignore_ascii_case("true"))
    }

    pub(crate) fn data_folder(&self) -> String {
        let path = |name: &str| self.properties.get(name);
        let has_object_layout = self.flag("write.object-storage.enabled") == Some(true);
        let legacy =
            path("write.object-storage.path").filter(|_| has_object_layout).or(path("write.folder-storage.path"));
        self.folder(path("write.data.path").or(legacy), "data")
    }

    pub(crate) fn metadata_folder(&self) -> String {
        self.folder(self.properties.get("write.metadata.path"), "metadata")
    }

    fn folder(&self, path: Option<&String>, default: &str) -> String {
        match path {
            Some(path) => path.trim_end_matches('/').to_owned(),
            None => format!("{}/{default}", self.location.trim_end_matches('/')),
        }
    }

    /// `None` if the table asks for a codec that is not supported.
    pub(crate) fn compression(&self) -> Option<ParquetCompression> {
        match self.setting::<String>(CODEC).as_deref() {
            None | Some("zstd") => Some(ParquetCompression::Zstd),
            Some("snappy") => Some(ParquetCompression::Snappy),
            Some("uncompressed") => Some(ParquetCompression::None),
            Some(_) => None,
        }
    }

    /// The settings of the branch override those of the table. The error is the name of an invalid property.
    pub(crate) fn retention(&self) -> Result<Retention, &'static str> {
        let main = self.refs.get(MAIN).cloned().unwrap_or_default();
        let age_ms = main.max_snapshot_age_ms.or(self.validated("history.expire.max-snapshot-age-ms")?);
        let count_min = main.min_snapshots_to_keep.or(self.validated("history.expire.min-snapshots-to-keep")?);
        Ok(Retention { age_ms, count_min: count_min.unwrap_or(1) })
    }

    fn validated<T: FromStr>(&self, name: &'static str) -> Result<Option<T>, &'static str> {
        self.properties.contains_key(name).then(|| self.setting(name).ok_or(name)).transpose()
    }

    /// Whether a delivery created the table without declared columns.
    pub(crate) fn is_all_inferred(&self, settings: &Settings) -> bool {
        settings.columns.is_empty() && self.properties.contains_key(CREATOR)
    }

    pub(crate) fn untyped_fields(&self) -> UntypedFields {
        let mut fields: UntypedFields =
            self.properties.get(UNTYPED).and_then(|paths| serde_json::from_str(paths).ok()).unwrap_or_default();
        if !fields.is_empty()
            && let Ok(schema) = self.schema(self.current_schema_id)
        {
            fields.remove_columns_of(&schema);
        }
        fields
    }

    pub(crate) fn inferred_columns(&self) -> BTreeSet<i32> {
        self.properties.get(INFERRED).and_then(|ids| serde_json::from_str(ids).ok()).unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_write_path_overrides_the_older_ones() {
        let mut table = Metadata { location: "s3://table/".to_owned(), ..Metadata::default() };
        for (name, value, expected) in [
            ("write.object-storage.path", "s3://objects", "s3://table/data"),
            ("write.folder-storage.path", "s3://folder/", "s3://folder"),
            ("write.object-storage.enabled", "TRUE", "s3://objects"),
            ("write.data.path", "s3://data", "s3://data"),
        ] {
            table.set(name, value);
            assert_eq!(table.data_folder(), expected);
        }
    }
}
