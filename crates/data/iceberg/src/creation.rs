//! The requests that create a table, and that add columns to it. Pure.

use std::ops::RangeInclusive;
use std::sync::Arc;

use serde_json::{Value, json};
use thalweg_formats::{Column, ColumnType, Inference, ParquetCompression, REST, RecordColumn};
use thalweg_sink::{Record, Settings};

use crate::catalog::Change;
use crate::layout::Layout;
use crate::metadata::Metadata;
use crate::partition::{Spec, Wanted};
use crate::properties::{CODEC, CREATOR, DELETES_METADATA, INFERRED, UNTYPED};
use crate::schema::growth::{Growth, NewColumns};
use crate::schema::promotion::promote;
use crate::schema::untyped::UntypedFields;
use crate::schema::{Schema, Type};
use crate::{Result, failed};

/// A table keeps all its former schemas. Beyond so many bytes of them, new members go to `_rest`.
const SCHEMAS_BYTES_MAX: usize = 4 << 20;
/// The fields that the mapping stage adds to a change event, besides those that [`Settings::columns`] includes.
const CHANGE_LOG_COLUMNS: [&str; 3] = ["_source_schema", "_source_table", "_source_time"];

/// A schema with additional or wider columns.
pub(crate) struct Grown {
    pub(crate) schema: Schema,
    /// The ids of the new columns whose types are inferred. The range ends at the highest id of the schema.
    inferred: RangeInclusive<i32>,
    untyped: UntypedFields,
}

/// What some records show about their fields.
#[derive(Default)]
pub(crate) struct Observed {
    pub(crate) inference: Inference,
    /// The columns of each distinct schema that the records were decoded with.
    declared: Vec<Arc<[Column]>>,
}

impl Observed {
    pub(crate) fn of<'r>(records: impl IntoIterator<Item = &'r Record>) -> Observed {
        let mut observed = Observed::default();
        for record in records {
            if let Some(columns) = &record.facts.columns
                && !observed.declared.iter().rev().any(|known| Arc::ptr_eq(known, columns) || known == columns)
            {
                observed.inference.declare(columns);
                observed.declared.push(columns.clone());
            }
            observed.inference.add(&record.data);
        }
        observed
    }
}

/// Refuses settings with which no table can be created.
pub(crate) fn check_settings(settings: &Settings) -> Result<()> {
    let location = &settings.rows.location;
    if !location.is_empty()
        && !["s3://", "s3a://", "s3n://", "file:/", "/"].iter().any(|start| location.starts_with(start))
    {
        return Err(failed(
            "`location` is not a valid table location: use s3://BUCKET/FOLDER, or file:///PATH below `outgoing_dir`",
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
        adapt_partition_sources(&mut schema, &partitions, records);
    } else if settings.is_mapped {
        let mut log_columns = records.extend(Vec::new());
        log_columns.retain(|column| CHANGE_LOG_COLUMNS.contains(&column.name.as_str()));
        growth.add_given(&mut schema, &log_columns);
    }
    if !settings.only_columns {
        growth.add_given(
            &mut schema,
            &RecordColumn::ALL.map(|own| Column { name: own.name().to_owned(), kind: own.kind() }),
        );
    }
    let spec = Spec::new(&partitions, &schema)?;
    let table = Metadata { properties: [(CREATOR.to_owned(), String::new())].into(), ..Metadata::default() };
    Layout::new(schema, spec, settings, &table)
}

/// Inference keeps times as strings and widens integers to doubles, but partition transforms accept neither.
fn adapt_partition_sources(schema: &mut Schema, partitions: &[Wanted], records: &Inference) {
    let narrowest = records.columns();
    for wanted in partitions {
        let Some(field) = schema.fields.iter_mut().find(|field| wanted.is_of(&field.name)) else { continue };
        if field.kind.plain().is_some_and(|kind| wanted.transform.result_type(&kind).is_some()) {
            continue;
        }
        if wanted.transform.is_temporal() {
            field.kind = Type::primitive(&ColumnType::Timestamp);
        } else if narrowest.iter().any(|column| wanted.is_of(&column.name) && column.kind == ColumnType::BigInt) {
            field.kind = Type::primitive(&ColumnType::BigInt);
        }
    }
}

/// The request for a new table, without its name.
pub(crate) fn request(settings: &Settings, records: &Inference, writer: &str) -> Result<Value> {
    let layout = new_layout(settings, records)?;
    let properties = json!({"format-version": "2", DELETES_METADATA: "true", CREATOR: writer});
    let mut request = json!({"schema": layout.schema, "partition-spec": layout.spec, "stage-create": false, "properties": properties});
    let untyped = UntypedFields::of(&layout.schema, records);
    if settings.columns.is_empty() && !untyped.is_empty() {
        request["properties"][UNTYPED] = json!(untyped).to_string().into();
    }
    if let Some(compression) = settings.compression {
        request["properties"][CODEC] = json!(match compression {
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

/// Whether records may add columns. Without `evolve`, only the first rows of a table with inferred columns do, and
/// later the values of the fields that were null in those rows.
pub(crate) fn may_grow(table: &Metadata, settings: &Settings, writer: &str) -> bool {
    let is_inferred = settings.columns.is_empty() && table.properties.get(CREATOR).is_some_and(|known| known == writer);
    settings.rows.evolve || (is_inferred && (!table.has_rows() || !table.untyped_fields().is_empty()))
}

/// The fields that may get columns in a table that [may grow](may_grow). `None` if all may.
pub(crate) fn only_fields(table: &Metadata, settings: &Settings) -> Option<UntypedFields> {
    (!settings.rows.evolve && table.has_rows()).then(|| table.untyped_fields())
}

/// The schema with the columns and types that these records need. `None` if the table has them.
pub(crate) fn grown(table: &Metadata, settings: &Settings, records: &Observed) -> Result<Option<Grown>> {
    let mut schema = table.schema(table.current_schema_id)?;
    let mut is_promoted = false;
    let only = only_fields(table, settings);
    for columns in records.declared.iter().filter(|_| only.is_none()) {
        is_promoted |= promote(&mut schema.fields, columns);
    }
    let is_full = table.schemas.iter().map(|text| text.get().len()).sum::<usize>() > SCHEMAS_BYTES_MAX;
    let mut growth = Growth::new(table.last_column_id, &settings.matching);
    growth.has_inferred_types = table.is_all_inferred(settings) || !table.inferred_columns().is_empty();
    growth.only = only;
    growth.reserved = table.partition_specs.iter().flat_map(Spec::derived_names).collect();
    growth.add_given(&mut schema, &settings.columns);
    let first_inferred = growth.last_id.saturating_add(1);
    growth.add_inferred(
        &mut schema,
        &records.inference,
        if is_full { NewColumns::Rest } else { new_columns(settings) },
    )?;
    if growth.added.is_empty() && !is_promoted {
        return Ok(None);
    }
    schema.schema_id = table.next_schema_id();
    let lacking = UntypedFields::of(&schema, &records.inference);
    let untyped = if table.has_rows() { table.untyped_fields().after(&growth, lacking) } else { lacking };
    Ok(Some(Grown { schema, inferred: first_inferred..=growth.last_id, untyped }))
}

/// The commit that makes a [`grown`] schema the current one.
pub(crate) fn evolution(table: &Metadata, Grown { schema, inferred, untyped }: Grown) -> Change {
    let last_id = *inferred.end();
    let mut ids = table.inferred_columns();
    ids.extend(inferred);
    let properties = json!({INFERRED: json!(ids).to_string(), UNTYPED: json!(untyped).to_string()});
    Change {
        requirements: vec![
            json!({"type": "assert-current-schema-id", "current-schema-id": table.current_schema_id}),
            json!({"type": "assert-last-assigned-field-id", "last-assigned-field-id": table.last_column_id}),
        ],
        updates: vec![
            json!({"action": "add-schema", "schema": schema, "last-column-id": last_id}),
            json!({"action": "set-current-schema", "schema-id": -1}),
            json!({"action": "set-properties", "updates": properties}),
        ],
    }
}

fn new_columns(settings: &Settings) -> NewColumns {
    if settings.rows.evolve { NewColumns::Own } else { NewColumns::OwnAndRest }
}
