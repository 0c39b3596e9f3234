//! The conversion of JSON records to Parquet, with a schema of the cluster in the place of a table of AWS Glue.
//!
//! Holds: each setting has its effect, with the default of AWS, or is refused.

use thalweg_aws_protocol::firehose::redshift::CopyCommand;
use thalweg_aws_protocol::firehose::{DeliveryStream, DestinationKind, rules};
use thalweg_aws_protocol::{ApiError, Struct};
use thalweg_client::deliveries::{DeliverySettings, TableSettings};

use super::unsupported;

/// The default of `BlockSizeBytes`.
const ROW_GROUP_BYTES: i64 = 256 * 1024 * 1024;

/// Adds the conversion of an S3 destination to its settings. The rules of the API hold for it.
pub(super) fn added(conversion: &Struct, settings: DeliverySettings) -> Result<DeliverySettings, ApiError> {
    let none = Struct::new();
    let part = |path: &[&str]| path.iter().try_fold(conversion, |outer, name| outer.structure(name)).unwrap_or(&none);
    let (schema, parquet) =
        (part(&["SchemaConfiguration"]), part(&["OutputFormatConfiguration", "Serializer", "ParquetSerDe"]));
    let [open_x, hive] =
        ["OpenXJsonSerDe", "HiveJsonSerDe"].map(|name| part(&["InputFormatConfiguration", "Deserializer", name]));
    if schema.text("VersionId").is_some_and(|version| !version.eq_ignore_ascii_case("LATEST")) {
        let instead = "use LATEST, and store a schema that must not change under a separate table name";
        return Err(unsupported("a schema VersionId", instead));
    }
    if let Some(pattern) = hive.texts("TimestampFormats").find(|pattern| !is_known_time(pattern)) {
        let instead = "send timestamps in ISO 8601, as `yyyy-MM-dd HH:mm:ss`, or as Unix time";
        return Err(unsupported(&format!("the TimestampFormats `{pattern}`"), instead));
    }
    if parquet.text("Compression") == Some("GZIP") {
        return Err(unsupported("GZIP compression in ParquetSerDe", "use SNAPPY or UNCOMPRESSED"));
    }
    let table = TableSettings {
        only_columns: true,
        case_sensitive: open_x.get("CaseInsensitive") == Some(&false.into()),
        dots_as_underscores: open_x.flag("ConvertDotsInJsonKeysToUnderscores"),
        members: open_x.map("ColumnToJsonKeyMappings").iter().cloned().collect(),
        uncompressed: parquet.text("Compression") == Some("UNCOMPRESSED"),
        no_dictionary: !parquet.flag("EnableDictionaryCompression"),
        version_2: parquet.text("WriterVersion") == Some("V2"),
        page_bytes: parquet.int("PageSizeBytes").unwrap_or(0).unsigned_abs(),
        row_group_bytes: parquet.int("BlockSizeBytes").unwrap_or(ROW_GROUP_BYTES).unsigned_abs(),
    };
    let [database, name] = ["DatabaseName", "TableName"].map(|member| schema.text(member).unwrap_or_default());
    Ok(DeliverySettings {
        format: "parquet".to_owned(),
        schema: format!("{database}/{name}"),
        table: Some(table),
        ..settings
    })
}

/// The unit of numeric timestamps that the delivery stream states, or an empty string.
pub(crate) fn time_unit(stream: &DeliveryStream) -> &'static str {
    let given = &stream.destination.configuration;
    if stream.destination.kind == DestinationKind::Redshift {
        return CopyCommand::of(given).map_or("", |copy| copy.time_unit);
    }
    let path = ["DataFormatConversionConfiguration", "InputFormatConfiguration", "Deserializer", "HiveJsonSerDe"];
    let hive = path.iter().try_fold(given, |outer, name| outer.structure(name)).filter(|_| rules::converts(given));
    let has_millis = hive.is_some_and(|hive| hive.texts("TimestampFormats").any(|pattern| pattern == "millis"));
    if has_millis { "milliseconds" } else { "" }
}

/// Whether the nodes read the times of this pattern of Joda-Time without being told.
fn is_known_time(pattern: &str) -> bool {
    let Some(time) = pattern.strip_prefix("yyyy-MM-dd") else { return pattern == "millis" };
    let Some(rest) = ["'T'HH:mm:ss", " HH:mm:ss"].iter().find_map(|form| time.strip_prefix(form)) else {
        return time.is_empty();
    };
    let zone = rest.strip_prefix(".S").map_or(rest, |digits| digits.trim_start_matches('S'));
    ["", "Z", "ZZ", "'Z'", "X", "XX", "XXX"].contains(&zone)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_patterns_of_iso_8601_and_milliseconds_are_taken() {
        for known in
            ["millis", "yyyy-MM-dd", "yyyy-MM-dd HH:mm:ss", "yyyy-MM-dd'T'HH:mm:ss.SSS'Z'", "yyyy-MM-dd'T'HH:mm:ssZZ"]
        {
            assert!(is_known_time(known), "{known}");
        }
        for other in ["dd.MM.yyyy", "yyyyMMdd", "yyyy-MM-dd hh:mm:ss a", "yyyy-MM-dd HH:mm:ss ZZZ"] {
            assert!(!is_known_time(other), "{other}");
        }
    }
}
