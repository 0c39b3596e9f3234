//! The rules of a definition that decodes, filters or maps its records.
//!
//! The definition stores the API's `MappingSettings` itself, so a new option needs no conversion.

use thalweg_catalog::DestinationKind;
use thalweg_formats::{ChoiceError, TimeUnit};
use thalweg_input::{duration, size};
use thalweg_mapping::{Options, Stage};
use thalweg_proto::v1::MappingSettings;

use super::{Definition, DefinitionError, bound, is_default};
use crate::layout::Layout;

const SCHEMA_BYTES_MAX: usize = 256 * 1024;
const FOREIGN_KEY_WAIT_MS_MAX: u64 = 3_600_000;
/// The fields that the stage adds to a change log, and that a table may leave out.
const OPTIONAL_FIELDS: [&str; 3] = ["_source_schema", "_source_table", "_source_time"];

impl Definition {
    /// Whether records become the rows of a table or of Parquet files.
    pub(crate) fn makes_rows(&self) -> bool {
        self.format == Layout::Parquet || DestinationKind::of(&self.to).is_table()
    }

    /// Whether a field can lack a column. Parquet without declared columns gets a column for every field.
    pub(crate) fn has_fixed_columns(&self) -> bool {
        DestinationKind::of(&self.to).is_table() || (self.format == Layout::Parquet && !self.columns.is_empty())
    }

    pub(crate) fn counts_unmapped(&self) -> bool {
        self.can_drop_fields() && self.mapping.unmapped != "ignore"
    }

    fn can_drop_fields(&self) -> bool {
        self.has_fixed_columns() || !self.mapping.input_schema.is_empty()
    }

    pub(crate) fn refuses_unmapped(&self) -> bool {
        self.mapping.unmapped == "refuse"
    }

    /// The fields that need no column.
    pub(crate) fn ignored_fields(&self) -> Vec<String> {
        let optional = OPTIONAL_FIELDS.into_iter().filter(|_| !self.mapping.change_events.is_empty());
        optional.map(str::to_owned).chain(self.mapping.ignore_fields.iter().cloned()).collect()
    }

    pub(crate) fn time_unit(&self) -> Result<Option<TimeUnit>, DefinitionError> {
        let given = Some(&self.mapping.time_unit).filter(|unit| !unit.is_empty());
        given.map(|unit| unit.parse()).transpose().map_err(invalid)
    }

    pub(crate) fn stage_options(&self) -> Options {
        let MappingSettings {
            input_format,
            input_schema,
            input_message,
            registry,
            change_events,
            tombstones,
            filter,
            map,
            // The writers apply these.
            time_unit: _,
            unmapped: _,
            ignore_fields: _,
            foreign_key_wait_ms: _,
        } = self.mapping.clone();
        Options {
            decode: input_format,
            schema: input_schema,
            message: input_message,
            registry,
            changes: change_events,
            map,
            filter,
            tombstones: !tombstones.is_empty(),
        }
    }

    /// The stage between record and row; `None` if the records are plain JSON that needs none.
    pub(crate) fn stage(&self) -> Result<Option<Stage>, DefinitionError> {
        let options = self.stage_options();
        if options.is_empty() {
            return Ok(None);
        }
        let stage = Stage::new(&options, &self.rows.key).map_err(invalid)?;
        Ok(Some(stage.with_delete_where(&self.rows.delete_where).with_time_unit(self.time_unit()?)))
    }

    /// Rejects mapping options that are invalid, or that this destination would ignore.
    pub(super) fn check_mapping(&self) -> Result<(), DefinitionError> {
        let mapping = &self.mapping;
        one_of("unmapped", &mapping.unmapped, &["warn", "refuse", "ignore"])?;
        one_of("tombstones", &mapping.tombstones, &["delete"])?;
        bound("input_schema", mapping.input_schema.len() as u64, 0..=SCHEMA_BYTES_MAX as u64, size::format)?;
        let wait_ms = mapping.foreign_key_wait_ms.unwrap_or_default();
        bound("foreign_key_wait", wait_ms, 0..=FOREIGN_KEY_WAIT_MS_MAX, duration::format_millis)?;
        let rows = (self.makes_rows(), "unless the destination is a table or the format is parquet");
        let fixed = (self.has_fixed_columns(), "unless the destination is a table, or Parquet with declared columns");
        let postgres = DestinationKind::of(&self.to) == DestinationKind::Postgres;
        DefinitionError::unless_effective([
            (!mapping.input_schema.is_empty(), "input_schema", rows),
            (!mapping.registry.is_empty(), "registry", rows),
            (!mapping.change_events.is_empty(), "change_events", rows),
            (!mapping.tombstones.is_empty(), "tombstones", rows),
            (!mapping.filter.is_empty(), "where", rows),
            (!mapping.map.is_empty(), "map", rows),
            (!is_default(&self.stage_options()), "input_format", rows),
            (!mapping.time_unit.is_empty() && self.partition_by.is_empty(), "time_unit", rows),
            (!mapping.unmapped.is_empty(), "unmapped", fixed),
            (!mapping.ignore_fields.is_empty(), "ignore_fields", (self.can_drop_fields(), fixed.1)),
            (
                mapping.foreign_key_wait_ms.is_some(),
                "foreign_key_wait",
                (postgres, "unless the destination is postgres://"),
            ),
        ])?;
        self.stage().map(drop)
    }
}

fn invalid(error: impl ToString) -> DefinitionError {
    DefinitionError::Mapping(error.to_string())
}

fn one_of(setting: &'static str, given: &str, words: &[&'static str]) -> Result<(), DefinitionError> {
    if given.is_empty() || words.contains(&given) {
        return Ok(());
    }
    Err(invalid(ChoiceError { setting, given: given.chars().take(64).collect(), words: words.to_vec() }))
}

/// Stores the schema as gzip in base64, because every plan has a copy of the definition and must fit into a cursor.
pub(super) mod stored {
    use base64_simd::STANDARD;
    use serde::de::Error;
    use serde::{Deserialize, Deserializer, Serialize, Serializer};
    use thalweg_formats::{Compression, decompress, gzip};

    use super::{MappingSettings, SCHEMA_BYTES_MAX};

    pub(crate) fn serialize<S: Serializer>(mapping: &MappingSettings, serializer: S) -> Result<S::Ok, S::Error> {
        let mut mapping = mapping.clone();
        if !mapping.input_schema.is_empty() {
            mapping.input_schema = STANDARD.encode_to_string(gzip(mapping.input_schema.as_bytes()));
        }
        mapping.serialize(serializer)
    }

    pub(crate) fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<MappingSettings, D::Error> {
        let mut mapping = MappingSettings::deserialize(deserializer)?;
        if !mapping.input_schema.is_empty() {
            let packed = STANDARD.decode_to_vec(&mapping.input_schema).map_err(D::Error::custom)?;
            let text = decompress(&packed, Compression::Gzip, SCHEMA_BYTES_MAX).map_err(D::Error::custom)?;
            mapping.input_schema = String::from_utf8(text).map_err(D::Error::custom)?;
        }
        Ok(mapping)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};
    use thalweg_catalog::FeatureLevel;

    use super::*;

    fn parquet(mapping: Value) -> Definition {
        let mapping = serde_json::from_value(mapping).unwrap();
        Definition { to: "s3://lake".to_owned(), format: Layout::Parquet, mapping, ..Definition::default() }
    }

    #[test]
    fn a_schema_with_hundreds_of_fields_fits_and_is_stored_exactly() {
        let field = |number| json!({"name": format!("field_{number}"), "type": ["null", "string"], "default": null});
        let schema = json!({"type": "record", "name": "Wide", "fields": (0..500).map(field).collect::<Value>()});
        let definition = parquet(json!({"input_format": "avro", "input_schema": format!("{schema:#}")}));
        assert_eq!(definition.check(), Ok(()));
        assert_eq!(serde_json::from_value::<Definition>(json!(definition)).unwrap(), definition);
    }

    #[test]
    fn only_a_definition_with_a_mapping_needs_upgraded_nodes() {
        let plain = parquet(json!({}));
        assert_eq!((plain.feature_level(), json!(plain).get("mapping")), (FeatureLevel::JOBS, None));
        assert_eq!(parquet(json!({"time_unit": "seconds"})).feature_level(), FeatureLevel::OWNERSHIP);
    }

    #[test]
    fn an_option_that_would_be_ignored_is_rejected() {
        let lines = Definition { format: Layout::Lines, ..parquet(json!({"where": "a = 1"})) };
        for (definition, option) in [(lines, "where"), (parquet(json!({"unmapped": "refuse"})), "unmapped")] {
            assert!(matches!(definition.check(), Err(DefinitionError::NoEffect { setting, .. }) if setting == option));
        }
    }
}
