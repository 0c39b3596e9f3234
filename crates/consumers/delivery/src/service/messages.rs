//! Converts between the settings of a delivery in messages and its [`Definition`].

use std::collections::BTreeMap;
use std::str::FromStr;

use thalweg_catalog::DestinationKind;
use thalweg_formats::{ChoiceError, Matching, TimeUnit, Unpack};
use thalweg_jobs::FoundJob;
use thalweg_proto::errors::{Reason, WireError};
use thalweg_proto::v1::{Delivery, DeliverySettings, MappingSettings, RequestSettings, RowSettings, TableSettings};
use thalweg_proto::wire;
use thalweg_types::secrets::masked_address;

use super::{invalid, schemas};
use crate::definition::{Definition, RequestOptions};
use crate::layout::{Accepts, TableOptions};

/// How long a row for PostgreSQL waits for others by default.
const POSTGRES_EVERY_MS: u64 = 1_000;

pub(super) fn to_json(definition: &Definition) -> Result<String, WireError> {
    serde_json::to_string(definition).map_err(|error| WireError::new(Reason::Internal, error.to_string()))
}

pub(super) fn from_message(settings: DeliverySettings) -> Result<Definition, WireError> {
    let default = Definition::default();
    let aws = (!settings.aws.is_empty()).then(|| serde_json::from_str(&settings.aws)).transpose();
    let choice = |error: ChoiceError| invalid(error.to_string());
    let every_ms = if DestinationKind::of(&settings.to) == DestinationKind::Postgres {
        POSTGRES_EVERY_MS
    } else {
        default.every_ms
    };
    Ok(Definition {
        typed_deletes: false,
        to: settings.to,
        place: settings.place,
        format: if settings.format.is_empty() { default.format } else { settings.format.parse().map_err(choice)? },
        schema: if settings.columns.is_empty() { schemas::name(&settings.schema) } else { String::new() },
        columns: settings.columns,
        table: from_table(settings.table.unwrap_or_default()),
        rows: settings.rows.unwrap_or_default(),
        mapping: normalized(settings.mapping.unwrap_or_default()),
        writer: default.writer,
        history: default.history,
        request: from_request(settings.request.unwrap_or_default()),
        accepts: Accepts::parse(&settings.accepts).map_err(choice)?,
        short_names: settings.short_names,
        errors_place: settings.errors_place,
        unpack: Unpack {
            decompress: step(&settings.decompress)?,
            extract: step(&settings.extract)?,
            split: step(&settings.split)?,
        },
        function: settings.function,
        function_retries: settings.function_retries,
        compression: match settings.compression.as_str() {
            "" => default.compression,
            given => given.parse().map_err(choice)?,
        },
        every_ms: settings.every_ms.unwrap_or(every_ms),
        size_bytes: settings.size_bytes.unwrap_or(default.size_bytes),
        errors: settings.errors,
        time_zone: settings.time_zone,
        partition_by: settings.partition_by.into_iter().collect::<BTreeMap<_, _>>(),
        folders: default.folders,
        extension: settings.extension,
        hold_ms: settings.hold_ms,
        aws: aws.map_err(|error| invalid(format!("`aws` is not valid JSON: {error}")))?,
    })
}

/// A step of unpacking; `None` if it is left out.
fn step<T: FromStr<Err = ChoiceError>>(given: &str) -> Result<Option<T>, WireError> {
    (!matches!(given, "" | "none")).then(|| T::from_str(given)).transpose().map_err(|error| invalid(error.to_string()))
}

fn to_settings(definition: Definition) -> DeliverySettings {
    DeliverySettings {
        to: masked_address(&definition.to),
        place: definition.place,
        format: definition.format.to_string(),
        // A client that sends these settings back must not replace the schema by a copy.
        columns: if definition.schema.is_empty() { definition.columns } else { String::new() },
        schema: definition.schema,
        table: (definition.table != TableOptions::default()).then(|| to_table(definition.table)),
        rows: (definition.rows != RowSettings::default()).then_some(definition.rows),
        mapping: Some(definition.mapping).filter(|mapping| *mapping != MappingSettings::default()),
        request: (definition.request != RequestOptions::default()).then(|| to_request(definition.request)),
        accepts: definition.accepts.name().to_owned(),
        short_names: definition.short_names,
        errors_place: definition.errors_place,
        decompress: definition.unpack.decompress.map_or("", |step| step.name()).to_owned(),
        extract: definition.unpack.extract.map_or("", |step| step.name()).to_owned(),
        split: definition.unpack.split.map(|step| step.to_string()).unwrap_or_default(),
        function: definition.function,
        function_retries: definition.function_retries,
        compression: definition.compression.to_string(),
        every_ms: Some(definition.every_ms),
        size_bytes: Some(definition.size_bytes),
        errors: definition.errors,
        time_zone: definition.time_zone,
        partition_by: definition.partition_by.into_iter().collect(),
        extension: definition.extension,
        hold_ms: definition.hold_ms,
        // Settings that have it come from the API of Firehose or Kinesis, which alone may change them.
        aws: String::new(),
    }
}

pub(super) fn to_message(FoundJob { stream, group, job }: &FoundJob) -> Delivery {
    Delivery {
        name: group.job_name().unwrap_or_default().to_owned(),
        stream_name: stream.name.to_string(),
        settings: serde_json::from_str(&job.definition).ok().map(to_settings),
        version: job.version,
        paused: job.is_paused,
        created_ms: group.created_at.0,
        created_by: job.created_by.clone().unwrap_or_default(),
        changed_ms: job.changed_at.0,
        start: Some(wire::to_group_start(group.start)),
    }
}

fn from_table(table: TableSettings) -> TableOptions {
    let TableSettings { only_columns, uncompressed, no_dictionary, version_2, page_bytes, row_group_bytes, .. } = table;
    let matching = Matching {
        case_sensitive: table.case_sensitive,
        dots_as_underscores: table.dots_as_underscores,
        members: table.members.into_iter().collect(),
    };
    TableOptions { only_columns, matching, uncompressed, no_dictionary, version_2, page_bytes, row_group_bytes }
}

fn to_table(table: TableOptions) -> TableSettings {
    TableSettings {
        only_columns: table.only_columns,
        case_sensitive: table.matching.case_sensitive,
        dots_as_underscores: table.matching.dots_as_underscores,
        members: table.matching.members.into_iter().collect(),
        uncompressed: table.uncompressed,
        no_dictionary: table.no_dictionary,
        version_2: table.version_2,
        page_bytes: table.page_bytes,
        row_group_bytes: table.row_group_bytes,
    }
}

fn from_request(RequestSettings { source_arn, attributes, gzip }: RequestSettings) -> RequestOptions {
    RequestOptions { source_arn, attributes: attributes.into_iter().collect(), gzip }
}

fn to_request(RequestOptions { source_arn, attributes, gzip }: RequestOptions) -> RequestSettings {
    RequestSettings { source_arn, attributes: attributes.into_iter().collect(), gzip }
}

/// Gives each choice the one spelling that `export` prints and `apply` compares.
fn normalized(mut mapping: MappingSettings) -> MappingSettings {
    for word in [&mut mapping.input_format, &mut mapping.change_events, &mut mapping.tombstones, &mut mapping.unmapped]
    {
        *word = word.trim().to_ascii_lowercase();
    }
    if let Ok(unit) = mapping.time_unit.parse::<TimeUnit>() {
        mapping.time_unit = unit.to_string();
    }
    mapping
}
