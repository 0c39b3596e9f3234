//! What a delivery does, as its user said, and as the catalog and the notes store it.

mod destination;
mod mapping;
mod parsed;
mod request;
mod rows;

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use serde::{Deserialize, Serialize};
use thalweg_catalog::FeatureLevel;
use thalweg_formats::{Compression, FolderRules, PrefixError, SchemaError, SelectorError, Unpack};
use thalweg_input::{duration, size};
use thalweg_jobs::within;
use thalweg_proto::v1::{MappingSettings, RowSettings};
use thalweg_types::visible;

use crate::epoch::TableHistory;
use crate::layout::{Accepts, Layout, SIZE_BYTES_MAX, TableOptions};
pub use destination::Destination;
pub(crate) use destination::is_bucket_name;
pub(crate) use parsed::{Names, Parsed};
pub use request::RequestOptions;

/// How long a record waits for others by default, in milliseconds.
const EVERY_MS_DEFAULT: u64 = 300_000;
/// The longest such time.
const EVERY_MS_MAX: u64 = 86_400_000;
/// The longest time for which retention waits: 30 days.
const HOLD_MS_MAX: u64 = 30 * 86_400_000;
/// The bytes of records in an object by default.
const SIZE_BYTES_DEFAULT: u64 = 64 * 1024 * 1024;
/// The least of them.
const SIZE_BYTES_MIN: u64 = 1024;
/// Most retries of a call of the function, as in Firehose.
const FUNCTION_RETRIES_MAX: u64 = 300;
/// Most bytes of the JSON without `aws`, because it is part of the note of each object.
pub(crate) const TEXT_BYTES_MAX: usize = 7 * 1024;

/// What a delivery does.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Definition {
    /// Where the objects go, as the user wrote it.
    pub to: String,
    /// The place with the address and the credentials of the storage.
    pub place: String,
    /// What stands between records.
    pub format: Layout,
    /// The columns of tables, such as `customer string, total bigint`; empty for those that the records have.
    pub columns: String,
    /// The schema of which `columns` are a copy; empty if they were given.
    #[serde(skip_serializing_if = "is_default")]
    pub schema: String,
    /// How tables are made.
    #[serde(skip_serializing_if = "is_default")]
    pub table: TableOptions,
    /// How records become the rows of PostgreSQL or Iceberg.
    #[serde(skip_serializing_if = "is_default")]
    pub rows: RowSettings,
    /// How records are decoded, filtered and mapped to columns.
    #[serde(skip_serializing_if = "is_default", with = "mapping::stored")]
    pub mapping: MappingSettings,
    /// The name under which the table stores the positions, if it is that of a predecessor. No user sets it.
    #[serde(skip_serializing_if = "is_default")]
    pub writer: String,
    /// What such a table has got. No user sets it.
    #[serde(skip_serializing_if = "is_default")]
    pub history: TableHistory,
    /// Whether `delete_where` refuses values of another type. No user sets it.
    #[serde(skip_serializing_if = "is_default")]
    pub typed_deletes: bool,
    /// What requests to an HTTP endpoint have beside their records.
    #[serde(skip_serializing_if = "is_default")]
    pub request: RequestOptions,
    /// The records that objects take.
    #[serde(skip_serializing_if = "is_default")]
    pub accepts: Accepts,
    /// Only a unique suffix and the extension follow the prefix in names.
    #[serde(skip_serializing_if = "is_default")]
    pub short_names: bool,
    /// The place for `errors`, if the destination is a service.
    #[serde(skip_serializing_if = "is_default")]
    pub errors_place: String,
    /// How records are taken apart before anything else looks at them.
    #[serde(skip_serializing_if = "is_default")]
    pub unpack: Unpack,
    /// The function that transforms, drops and routes the records; empty for none.
    #[serde(skip_serializing_if = "is_default")]
    pub function: String,
    /// How often a call of it is repeated after a failure.
    #[serde(skip_serializing_if = "is_default")]
    pub function_retries: Option<u32>,
    /// How objects are compressed.
    pub compression: Compression,
    /// How long a record may wait for others of its object.
    pub every_ms: u64,
    /// Bytes of records in an object, before compression.
    pub size_bytes: u64,
    /// The prefix for records that cannot be delivered as they should; empty for the usual one.
    pub errors: String,
    /// The time zone of names; empty for UTC.
    pub time_zone: String,
    /// Values in records that the prefix uses, by name.
    pub partition_by: BTreeMap<String, String>,
    /// How those values stand in names. No user sets it: each plan notes the rules with which it was begun.
    #[serde(skip_serializing_if = "is_default")]
    pub folders: FolderRules,
    /// Replaces the ending of names; empty for that of the compression.
    pub extension: String,
    /// How much longer than retention records stay if the delivery is behind.
    pub hold_ms: u64,
    /// What a client of Amazon's API has said beyond this, to be described to it again.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub aws: Option<serde_json::Value>,
}

fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

impl Default for Definition {
    fn default() -> Definition {
        Definition {
            to: String::new(),
            place: String::new(),
            format: Layout::default(),
            columns: String::new(),
            schema: String::new(),
            table: TableOptions::default(),
            rows: RowSettings::default(),
            mapping: MappingSettings::default(),
            writer: String::new(),
            history: TableHistory::default(),
            typed_deletes: false,
            request: RequestOptions::default(),
            accepts: Accepts::default(),
            short_names: false,
            errors_place: String::new(),
            unpack: Unpack::default(),
            function: String::new(),
            function_retries: None,
            compression: Compression::default(),
            every_ms: EVERY_MS_DEFAULT,
            size_bytes: SIZE_BYTES_DEFAULT,
            errors: String::new(),
            time_zone: String::new(),
            partition_by: BTreeMap::new(),
            folders: FolderRules::default(),
            extension: String::new(),
            hold_ms: 0,
            aws: None,
        }
    }
}

/// Why a delivery cannot be as its user said.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DefinitionError {
    /// The destination is missing or of an unknown kind.
    #[error(
        "`{}` is not a valid destination: use s3://BUCKET/PREFIX, az://CONTAINER/PREFIX, file:///PREFIX for the \
         nodes' `outgoing_dir`, https://HOST/PATH for a Firehose HTTP endpoint, opensearch+https://HOST/INDEX, \
         postgres://HOST/DATABASE/SCHEMA.TABLE or iceberg+https://CATALOG/NAMESPACE.TABLE",
        visible(.0)
    )]
    Destination(String),
    /// The address of a table is malformed.
    #[error("{0}")]
    Table(String),
    /// A setting of the mapping is invalid.
    #[error("{0}")]
    Mapping(String),
    /// A prefix is malformed.
    #[error("{0}")]
    Prefix(#[from] PrefixError),
    /// The error output is no storage.
    #[error("`{}` is not a valid error output: use s3://BUCKET/PREFIX or file:///PREFIX", visible(.0))]
    Errors(String),
    /// The time zone does not exist.
    #[error("{0}")]
    TimeZone(String),
    /// A number is out of its bounds.
    #[error("{reason}")]
    Bound {
        /// The setting.
        name: &'static str,
        /// The value and its bounds, with their unit.
        reason: String,
    },
    /// The columns of a table are malformed.
    #[error("`columns`: {0}")]
    Columns(#[from] SchemaError),
    /// Tables are compressed inside.
    #[error("Parquet files are compressed internally: set the compression to `zstd`, or to `none` to use Snappy")]
    ParquetCompression,
    /// A value in the records is described in a way that is not known.
    #[error("{0}")]
    Selector(#[from] SelectorError),
    /// The prefix names a value that the records do not give.
    #[error("the prefix uses `{0}`, but `partition_by` does not define it")]
    PartitionKey(String),
    /// The prefix names a value that only a function gives.
    #[error("the prefix takes `{0}` from a function, but the delivery has none: set `function`")]
    FunctionKey(String),
    /// A function can refuse records.
    #[error("a delivery with a function needs an error output: set `errors` to s3://BUCKET/PREFIX")]
    FunctionErrors,
    /// The source of requests cannot stand in a header.
    #[error("`source_arn` must contain only printable ASCII characters")]
    SourceArn,
    /// The change would make the description of a delivery stream or a channel untrue.
    #[error(
        "`{0}` was created through the Firehose or Kinesis API: change it with UpdateDestination or UpdateChannel. \
         Only `hold` and the mapping options can be changed here"
    )]
    OfAws(String),
    /// A setting would have no effect.
    #[error("`{setting}` has no effect {unless}; alternatively, omit the setting")]
    NoEffect {
        /// Which one.
        setting: &'static str,
        /// What it needs.
        unless: &'static str,
    },
    /// Too much text.
    #[error(
        "the settings take {0} bytes, which exceeds the maximum of {TEXT_BYTES_MAX}: use fewer columns or attributes, \
         shorter prefixes, or a schema registry"
    )]
    Text(usize),
}

impl DefinitionError {
    /// The wrong setting, or an empty string if the error concerns several.
    pub(crate) fn setting(&self) -> &'static str {
        match self {
            DefinitionError::Destination(_) | DefinitionError::Table(_) | DefinitionError::PartitionKey(_) => "to",
            DefinitionError::Bound { name, .. } => name,
            DefinitionError::NoEffect { setting, .. } => setting,
            _ => "",
        }
    }

    /// Fails for the first setting that is given without effect. Each entry is: whether it is given, its name, whether it
    /// has an effect, and what it needs.
    fn unless_effective<const N: usize>(settings: [(bool, &'static str, (bool, &'static str)); N]) -> Result<(), Self> {
        match settings.into_iter().find(|(is_given, _, (has_effect, _))| *is_given && !has_effect) {
            Some((_, setting, (_, unless))) => Err(DefinitionError::NoEffect { setting, unless }),
            None => Ok(()),
        }
    }
}

impl Definition {
    /// Checks everything that can be checked without the destination.
    pub fn check(&self) -> Result<(), DefinitionError> {
        bound("every", self.every_ms, 0..=EVERY_MS_MAX, duration::format_millis)?;
        bound("hold", self.hold_ms, 0..=HOLD_MS_MAX, duration::format_millis)?;
        bound("size", self.size_bytes, SIZE_BYTES_MIN..=SIZE_BYTES_MAX, size::format)?;
        let retries = self.function_retries.unwrap_or_default().into();
        bound("function_retries", retries, 0..=FUNCTION_RETRIES_MAX, |count| count.to_string())?;
        let bytes = serde_json::to_vec(&Definition { aws: None, ..self.clone() }).map_or(usize::MAX, |json| json.len());
        if bytes > TEXT_BYTES_MAX {
            return Err(DefinitionError::Text(bytes));
        }
        let Parsed { errors, columns, .. } = self.parse_unnamed()?;
        self.check_rows()?;
        self.check_mapping()?;
        if !self.function.is_empty() && errors.is_none() {
            return Err(DefinitionError::FunctionErrors);
        }
        if !columns.is_empty() {
            self.table.schema(columns)?;
        }
        if !self.request.source_arn.bytes().all(|byte| byte.is_ascii_graphic()) {
            return Err(DefinitionError::SourceArn);
        }
        if self.format == Layout::Parquet && !matches!(self.compression, Compression::None | Compression::Zstd) {
            return Err(DefinitionError::ParquetCompression);
        }
        Ok(())
    }

    /// The level from which on all nodes deliver as these settings say.
    pub(crate) fn feature_level(&self) -> FeatureLevel {
        thalweg_catalog::delivery_level(&serde_json::to_value(self).unwrap_or_default())
    }

    /// Refuses settings that would be ignored. Amazon's APIs have rules of their own, which allow some.
    pub(crate) fn check_effects(&self) -> Result<(), DefinitionError> {
        let parsed = self.parse_unnamed()?;
        let is_service = parsed.destination.is_service();
        let is_table = self.format == Layout::Parquet;
        let has_columns = self.makes_rows();
        let is_divided = !is_service && parsed.names.records.partition_keys().next().is_some();
        let for_objects = "when the destination is a service or a table: deliver to s3:// or file://";
        let ignored = [
            (self.function.is_empty() && self.function_retries.is_some(), "function_retries", "without a function"),
            (
                self.unpack.extract.is_some() && self.unpack.decompress.is_none(),
                "extract",
                "without decompression: set `decompress` to gzip",
            ),
            (is_service && is_table, "format", for_objects),
            (is_service && self.compression != Compression::None, "compression", for_objects),
            (!has_columns && !self.schema.is_empty(), "schema", "without Parquet: set the format to `parquet`"),
            (!has_columns && !self.columns.is_empty(), "columns", "without Parquet: set the format to `parquet`"),
            (
                !is_divided && !self.partition_by.is_empty(),
                "partition_by",
                "unless the object prefix uses it: add !{partitionKeyFromQuery:NAME} to the prefix",
            ),
        ];
        match ignored.into_iter().find(|(is_ignored, ..)| *is_ignored && self.aws.is_none()) {
            Some((_, setting, unless)) => Err(DefinitionError::NoEffect { setting, unless }),
            None => Ok(()),
        }
    }

    /// These settings as a change of those `before`. What a client of Amazon's API has said stays, and must stay true.
    pub(crate) fn after(self, before: Definition, delivery: &str) -> Result<Definition, DefinitionError> {
        if self.aws.is_some() || before.aws.is_none() {
            return Ok(self);
        }
        let changed = Definition { aws: before.aws.clone(), ..self };
        match changed == (Definition { hold_ms: changed.hold_ms, mapping: changed.mapping.clone(), ..before }) {
            true => Ok(changed),
            false => Err(DefinitionError::OfAws(delivery.to_owned())),
        }
    }

    /// The settings for a plan that any node with this feature level may have to complete.
    pub(crate) fn for_plan(self, level: FeatureLevel) -> Definition {
        let folders = match &self.aws {
            _ if level < FeatureLevel::MANAGED_JOBS => FolderRules::Former,
            Some(_) => FolderRules::Plain,
            None => FolderRules::Hive,
        };
        Definition { folders, aws: None, ..self }
    }
}

fn bound(
    name: &'static str,
    given: u64,
    range: RangeInclusive<u64>,
    show: fn(u64) -> String,
) -> Result<(), DefinitionError> {
    within(format_args!("`{name}`"), given, range, show)
        .map(drop)
        .map_err(|reason| DefinitionError::Bound { name, reason })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn to(to: &str) -> Definition {
        Definition { to: to.to_owned(), ..Definition::default() }
    }

    #[test]
    fn a_destination_is_taken_as_people_write_it() {
        let bucket = |bucket: &str, prefix: &str| Destination::Bucket {
            bucket: thalweg_egress::StorageApi::S3.bucket(bucket),
            prefix: prefix.into(),
        };
        for (given, destination) in [
            ("s3://lake/orders/", bucket("lake", "orders/")),
            ("S3://lake\n", bucket("lake", "")),
            ("file:///orders/", Destination::Folder { prefix: "orders/".into() }),
            ("https://logs.example/in", Destination::Endpoint { url: "https://logs.example/in".into() }),
            (
                "opensearch+http://search:9200/orders",
                Destination::Search { url: "http://search:9200".into(), index: "orders".into() },
            ),
        ] {
            assert_eq!(Destination::parse(given), Ok(destination), "{given}");
            assert_eq!(to(given).check(), Ok(()), "{given}");
        }
        for given in ["", "orders", "/var/lake", "s3://", "s3://../x", "gs://lake", "opensearch+http://x"] {
            assert!(matches!(to(given).check(), Err(DefinitionError::Destination(_))), "{given}");
        }
    }

    #[test]
    fn a_delivery_stream_is_changed_only_by_its_own_api_except_for_its_hold() {
        let before = Definition { aws: Some(serde_json::json!({})), ..to("s3://lake") };
        let held = Definition { hold_ms: 1, ..to("s3://lake") }.after(before.clone(), "clicks");
        assert_eq!(held, Ok(Definition { hold_ms: 1, ..before.clone() }));
        assert_eq!(to("s3://other").after(before, "clicks"), Err(DefinitionError::OfAws("clicks".to_owned())));
        assert_eq!(to("s3://other").after(to("s3://lake"), "clicks"), Ok(to("s3://other")));
    }

    #[test]
    fn a_setting_that_would_be_ignored_is_refused() {
        let partition_by = BTreeMap::from([("c".to_owned(), ".c".to_owned())]);
        let divided = Definition { partition_by, ..to("s3://lake/!{partitionKeyFromQuery:c}/") };
        assert_eq!(divided.check_effects(), Ok(()));
        for (definition, setting) in [
            (Definition { to: "s3://lake/".to_owned(), ..divided }, "`partition_by`"),
            (Definition { columns: "a int".to_owned(), ..to("s3://lake/") }, "`columns`"),
            (Definition { compression: Compression::Zstd, ..to("https://logs.example") }, "`compression`"),
        ] {
            assert!(definition.check_effects().unwrap_err().to_string().starts_with(setting), "{setting}");
        }
    }

    #[test]
    fn a_refusal_repeats_no_password() {
        let error = to("htps://user:hush@logs.example/in?token=hush").check().unwrap_err().to_string();
        assert!(error.starts_with("`htps://logs.example/in` is not a valid destination"), "{error}");
    }

    #[test]
    fn columns_that_make_no_table_are_refused_before_a_record_is() {
        let table = |columns: &str| Definition { columns: columns.to_owned(), ..to("s3://lake") };
        assert!(table("id int, ID int").check().is_err() && table("_time timestamp").check().is_err());
        let only_columns = TableOptions { only_columns: true, ..TableOptions::default() };
        assert_eq!(Definition { table: only_columns, ..table("_time timestamp") }.check(), Ok(()));
    }

    #[test]
    fn what_a_prefix_needs_has_to_be_given() {
        let error = to("s3://lake/!{partitionKeyFromQuery:customer}/").check().unwrap_err();
        assert!(error.to_string().contains("`customer`"), "{error}");
        assert!(matches!(to("s3://lake/!{nonsense:x}/").check(), Err(DefinitionError::Prefix(_))));
        let small = Definition { size_bytes: 3, ..to("s3://lake") };
        assert_eq!(small.check().unwrap_err().to_string(), "`size` is 3 B; it must be between 1.00 KiB and 128.00 MiB");
    }
}
