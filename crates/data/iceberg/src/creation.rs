//! The requests that create a table, and that add columns to it. Pure.

use serde_json::{Value, json};
use thalweg_formats::{Column, ColumnType, Inference, ParquetCompression, REST, RecordColumn};
use thalweg_sink::Settings;

use crate::catalog::Change;
use crate::layout::Layout;
use crate::metadata::Metadata;
use crate::partition::{Spec, Transform, Wanted};
use crate::schema::growth::{Growth, NewColumns};
use crate::schema::{Schema, Type};
use crate::{Result, failed};

/// A table keeps all its former schemas. Beyond so many bytes of them, new members go to `_rest`.
const SCHEMAS_BYTES_MAX: usize = 4 << 20;
/// The property that names the delivery that has created the table.
const CREATOR: &str = "thalweg.created-by";
/// Without this property, each commit leaves a copy of the metadata behind.
pub(crate) const DELETES_METADATA: &str = "write.metadata.delete-after-commit.enabled";

/// Refuses settings with which no table can be created.
pub(crate) fn check_settings(settings: &Settings) -> Result<()> {
    let location = &settings.rows.location;
    if !location.is_empty()
        && !["s3://", "s3a://", "s3n://", "file:/", "/"].iter().any(|start| location.starts_with(start))
    {
        return Err(failed(
            "`location` is no folder for a table: write s3://BUCKET/FOLDER, or file:///PATH below `outgoing_dir`",
        ));
    }
    new_layout(settings, &Inference::default()).map(drop)
}

/// The columns and partitions of a new table for these records.
pub(crate) fn new_layout(settings: &Settings, records: &Inference) -> Result<Layout> {
    let partitions = Wanted::parse_all(&settings.rows.partitions)?;
    let mut schema = Schema::default();
    let mut growth = Growth::new(0, &settings.matching);
    growth.add_given(&mut schema, &settings.columns);
    if settings.columns.is_empty() {
        growth.add_inferred(&mut schema, records, new_columns(settings))?;
        // The table must exist even if the first records show no column, because it keeps the positions.
        if schema.fields.iter().all(|field| field.name == REST) {
            let sources = partitions.iter().map(|wanted| wanted.column.as_str());
            let names = sources.chain(settings.matching.members.keys().map(String::as_str)).chain([REST]);
            let text = |name: &str| Column { name: name.to_owned(), kind: ColumnType::String };
            let columns: Vec<Column> = names.filter(|name| RecordColumn::named(name).is_none()).map(text).collect();
            growth.add_given(&mut schema, &columns);
        }
        for field in &mut schema.fields {
            if partitions.iter().any(|wanted| wanted.transform != Transform::Identity && wanted.is_of(&field.name)) {
                field.kind = Type::primitive(&ColumnType::Timestamp);
            }
        }
    }
    if !settings.only_columns {
        growth.add_given(
            &mut schema,
            &RecordColumn::ALL.map(|own| Column { name: own.name().to_owned(), kind: own.kind() }),
        );
    }
    let spec = Spec::new(&partitions, &schema)?;
    Layout::new(schema, spec, settings, ParquetCompression::Zstd)
}

/// The request for a new table, without its name.
pub(crate) fn request(settings: &Settings, records: &Inference, writer: &str) -> Result<Value> {
    let layout = new_layout(settings, records)?;
    let properties = json!({"format-version": "2", DELETES_METADATA: "true", CREATOR: writer});
    let mut request = json!({"schema": layout.schema, "partition-spec": layout.spec, "stage-create": false, "properties": properties});
    if let Some(compression) = settings.compression {
        request["properties"]["write.parquet.compression-codec"] = json!(match compression {
            ParquetCompression::None => "uncompressed",
            ParquetCompression::Snappy => "snappy",
            ParquetCompression::Zstd => "zstd",
        });
    }
    if !settings.rows.location.is_empty() {
        request["location"] = json!(settings.rows.location.trim_end_matches('/'));
    }
    Ok(request)
}

/// Whether records may add columns. Without `evolve`, only the first rows of a table with inferred columns do.
pub(crate) fn may_grow(table: &Metadata, settings: &Settings, writer: &str) -> bool {
    let is_empty = table.head().is_none_or(|head| head.summary.get("total-records").is_some_and(|rows| rows == "0"));
    let is_inferred = settings.columns.is_empty() && table.properties.get(CREATOR).is_some_and(|known| known == writer);
    settings.rows.evolve || (is_inferred && is_empty)
}

/// The schema with the columns that these records lack, and its highest id. `None` if they lack none.
pub(crate) fn grown(table: &Metadata, settings: &Settings, records: &Inference) -> Result<Option<(Schema, i32)>> {
    let mut schema = table.schema(table.current_schema_id)?;
    let is_full = table.schemas.iter().map(|text| text.get().len()).sum::<usize>() > SCHEMAS_BYTES_MAX;
    let mut growth = Growth::new(table.last_column_id, &settings.matching);
    growth.reserved = table.partition_specs.iter().flat_map(Spec::derived_names).collect();
    growth.add_given(&mut schema, &settings.columns);
    growth.add_inferred(&mut schema, records, if is_full { NewColumns::Rest } else { new_columns(settings) })?;
    if growth.added.is_empty() {
        return Ok(None);
    }
    schema.schema_id = table.next_schema_id();
    Ok(Some((schema, growth.last_id)))
}

/// The commit that makes a [`grown`] schema the current one.
pub(crate) fn evolution(table: &Metadata, schema: &Schema, last_id: i32) -> Change {
    Change {
        requirements: vec![
            json!({"type": "assert-current-schema-id", "current-schema-id": table.current_schema_id}),
            json!({"type": "assert-last-assigned-field-id", "last-assigned-field-id": table.last_column_id}),
        ],
        updates: vec![
            json!({"action": "add-schema", "schema": schema, "last-column-id": last_id}),
            json!({"action": "set-current-schema", "schema-id": -1}),
        ],
    }
}

fn new_columns(settings: &Settings) -> NewColumns {
    if settings.rows.evolve { NewColumns::Own } else { NewColumns::OwnAndRest }
}
