//! The options that decode, filter and map the records of a delivery.

use std::path::Path;

use clap::Args;
use thalweg_client::deliveries::MappingSettings;
use thalweg_input::duration;
use thalweg_types::visible;

use super::table::POSTGRES;
use crate::text_file;

const MAPPING: &str = "For PostgreSQL, Iceberg and Parquet (\"\" removes an option)";

/// How records are decoded and mapped to columns.
#[derive(Args, Debug, Default, PartialEq)]
pub(super) struct MappingArgs {
    /// The format of the records: json, avro or protobuf [default: that of the schema, or json]
    #[arg(long, value_name = "FORMAT", help_heading = MAPPING)]
    input_format: Option<String>,
    /// The schema of the records, such as order.avsc, order.proto or order.proto#Order; the delivery stores a copy
    #[arg(long, value_name = "FILE", value_parser = SchemaFile::read, help_heading = MAPPING)]
    input_schema: Option<SchemaFile>,
    /// The connection to a schema registry, for records that begin with a schema id
    #[arg(long, value_name = "NAME", help_heading = MAPPING)]
    registry: Option<String>,
    /// Unwrap change events: debezium or dms
    #[arg(long, value_name = "KIND", help_heading = MAPPING)]
    change_events: Option<String>,
    /// How to handle Kafka tombstones: `delete` deletes the row with the tombstone's key
    #[arg(long, value_name = "ACTION", help_heading = MAPPING)]
    tombstones: Option<String>,
    /// Deliver only the records that match this SQL condition, such as "total > 100"
    #[arg(long = "where", value_name = "CONDITION", help_heading = MAPPING)]
    filter: Option<String>,
    /// Map a field, a header or the record's key to a column, such as city=address.city; can be repeated. `deliver
    /// change` keeps the mappings of other columns
    #[arg(long, value_name = "COLUMN=SOURCE", help_heading = MAPPING)]
    map: Option<Vec<String>>,
    /// The unit of numbers in timestamp and date columns: days, s, ms, us or ns [default: refuse ambiguous numbers]
    #[arg(long, value_name = "UNIT", help_heading = MAPPING)]
    time_unit: Option<String>,
    /// How to handle fields that do not map to a column: warn, refuse or ignore [default: warn about new ones]
    #[arg(long, value_name = "ACTION", help_heading = MAPPING)]
    unmapped: Option<String>,
    /// Fields to ignore if they do not map to a column, such as debug,address.floor; `deliver change` adds to the list
    #[arg(long, value_name = "FIELDS", value_delimiter = ',', help_heading = MAPPING)]
    ignore_fields: Option<Vec<String>>,
    /// How long to wait for the parent row after a foreign key violation, before the record is refused [default: 30s]
    #[arg(long, value_name = "TIME", value_parser = wait, help_heading = POSTGRES)]
    foreign_key_wait: Option<Wait>,
}

/// Milliseconds, or `None` to remove the option.
type Wait = Option<u64>;

fn wait(given: &str) -> Result<Wait, String> {
    match given {
        "" => Ok(None),
        "0" => Ok(Some(0)),
        _ => duration::parse(given).map(|time| Some(time.as_millis() as u64)).map_err(|error| error.to_string()),
    }
}

/// The content of `FILE[#MESSAGE]`.
#[derive(Clone, Debug, Default, PartialEq)]
struct SchemaFile {
    text: String,
    message: String,
}

impl SchemaFile {
    fn read(given: &str) -> Result<SchemaFile, String> {
        if given.is_empty() {
            return Ok(SchemaFile::default());
        }
        let (path, message) =
            given.rsplit_once('#').filter(|(path, _)| path.ends_with(".proto")).unwrap_or((given, ""));
        let text = text_file::read(Path::new(path)).map_err(|error| format!("{error:#}"))?;
        match text.trim_end() {
            "" => Err("the file is empty".to_owned()),
            text => Ok(SchemaFile { text: text.replace("\r\n", "\n"), message: message.to_owned() }),
        }
    }
}

impl MappingArgs {
    /// An empty result is not `None`, which would keep the present mapping.
    pub(super) fn applied_to(&self, present: Option<MappingSettings>) -> Option<MappingSettings> {
        if *self == MappingArgs::default() {
            return present;
        }
        let present = present.unwrap_or_default();
        let schema = SchemaFile { text: present.input_schema, message: present.input_message };
        let schema = self.input_schema.clone().unwrap_or(schema);
        Some(MappingSettings {
            input_format: self.input_format.clone().unwrap_or(present.input_format),
            input_schema: schema.text,
            input_message: schema.message,
            registry: self.registry.clone().unwrap_or(present.registry),
            change_events: self.change_events.clone().unwrap_or(present.change_events),
            tombstones: self.tombstones.clone().unwrap_or(present.tombstones),
            filter: self.filter.clone().unwrap_or(present.filter),
            map: merged(&self.map, present.map),
            time_unit: self.time_unit.clone().unwrap_or(present.time_unit),
            unmapped: self.unmapped.clone().unwrap_or(present.unmapped),
            ignore_fields: merged(&self.ignore_fields, present.ignore_fields),
            foreign_key_wait_ms: self.foreign_key_wait.unwrap_or(present.foreign_key_wait_ms),
        })
    }
}

/// Adds entries to a list, so that fixing one column does not erase the rules for the others. An entry replaces a present one
/// with the same name before its `=`, and an empty entry removes all present ones.
fn merged(given: &Option<Vec<String>>, mut present: Vec<String>) -> Vec<String> {
    let name = |entry: &str| entry.split('=').next().unwrap_or_default().trim().to_owned();
    let given = given.iter().flatten().map(|entry| entry.trim());
    present.retain(|old| given.clone().all(|new| !new.is_empty() && name(new) != name(old)));
    present.extend(given.filter(|entry| !entry.is_empty()).map(str::to_owned));
    present
}

/// The options for `describe`; empty for those that are not set.
pub(super) fn facts(mapping: &MappingSettings) -> impl Iterator<Item = (&'static str, String)> {
    let MappingSettings {
        input_format,
        input_schema,
        input_message,
        registry,
        change_events,
        tombstones,
        filter,
        map,
        time_unit,
        unmapped,
        ignore_fields,
        foreign_key_wait_ms,
    } = mapping.clone();
    let schema = (!input_schema.is_empty()).then(|| format!("{} bytes; `-o json` prints it", input_schema.len()));
    let wait = foreign_key_wait_ms.map(duration::format_millis);
    let facts = [
        ("input format", input_format),
        ("input schema", schema.unwrap_or_default()),
        ("input message", input_message),
        ("registry", registry),
        ("change events", change_events),
        ("tombstones", tombstones),
        ("where", filter),
        ("map", map.join(", ")),
        ("time unit", time_unit),
        ("if unmapped", unmapped),
        ("ignored fields", ignore_fields.join(", ")),
        ("foreign key wait", wait.unwrap_or_default()),
    ];
    facts.into_iter().map(|(name, text)| (name, visible(&text).to_string()))
}
