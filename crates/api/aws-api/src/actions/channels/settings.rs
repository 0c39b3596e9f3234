//! The delivery that a channel is.

use thalweg_aws_protocol::channel::Channel;
use thalweg_aws_protocol::{ApiError, Struct};
use thalweg_catalog::{Catalog, JOB_NAME_CHARS_MAX};
use thalweg_client::deliveries::{DeliverySettings, RowSettings, TableSettings};
use thalweg_types::{HashKey, StreamName};

use crate::firehose::{IcebergCatalog, bucket_address, place_of_role};

/// How the names of the deliveries begin that are channels.
pub(super) const DELIVERY_PREFIX: &str = "channel.";

/// The name of the delivery. A channel may have a longer name than a delivery: then a hash stands for its end.
pub(super) fn delivery_name(channel: &str) -> String {
    let name = format!("{DELIVERY_PREFIX}{channel}");
    if name.len() < JOB_NAME_CHARS_MAX {
        return name;
    }
    let hash = format!(".{:016x}", HashKey::of_partition_key(channel).0 as u64);
    name.chars().take(JOB_NAME_CHARS_MAX - hash.len()).chain(hash.chars()).collect()
}

pub(super) fn settings(
    catalog: &Catalog,
    stream: &StreamName,
    channel: &Channel,
) -> Result<DeliverySettings, ApiError> {
    let destination = match channel.table() {
        Some(table) => to_table(catalog, channel, table)?,
        None => to_bucket(catalog, stream, channel)?,
    };
    let dead_letters = channel.dead_letters();
    let dead_letter = |member| dead_letters.text(member).unwrap_or_default();
    Ok(DeliverySettings {
        every_ms: Some(channel.freshness_secs().unsigned_abs() * 1000),
        errors: bucket_address(dead_letter("BucketARN"), dead_letter("ErrorOutputPrefix")),
        aws: channel.to_json().to_string(),
        ..destination
    })
}

fn to_table(catalog: &Catalog, channel: &Channel, table: &Struct) -> Result<DeliverySettings, ApiError> {
    let rest = IcebergCatalog::of(catalog, channel.role_arn(), channel.role_arn())?;
    let text = |member| table.text(member).unwrap_or_default();
    let fields = table.structure("PartitionSpec").into_iter().flat_map(|spec| spec.structures("PartitionFields"));
    let rows = RowSettings {
        // The model has no other transform than TIME_HOUR.
        partitions: fields
            .filter_map(|field| field.text("SourceName"))
            .map(|column| format!("hour({column})"))
            .collect(),
        warehouse: text("TableBucketARN").rsplit('/').next().unwrap_or_default().to_owned(),
        storage_place: rest.storage_place.clone(),
        ..RowSettings::default()
    };
    let compression = text("CompressionType");
    Ok(DeliverySettings {
        to: rest.address(text("Namespace"), text("TableName")),
        place: rest.place,
        errors_place: rest.storage_place,
        schema: channel.schema().unwrap_or_default().to_owned(),
        compression: compression.to_ascii_lowercase(),
        table: Some(TableSettings {
            only_columns: true,
            uncompressed: compression == "NONE",
            ..TableSettings::default()
        }),
        rows: Some(rows),
        ..DeliverySettings::default()
    })
}

fn to_bucket(catalog: &Catalog, stream: &StreamName, channel: &Channel) -> Result<DeliverySettings, ApiError> {
    let keys = channel.object_keys(stream.local())?;
    let (format, accepts) = match channel.record_format() {
        "JSON" => ("lines", "json"),
        "STRING" => ("lines", "text"),
        _ => ("raw", ""),
    };
    Ok(DeliverySettings {
        to: bucket_address(channel.bucket_arn(), &keys.prefix),
        place: place_of_role(channel.role_arn(), |place| catalog.place(place).is_some()),
        format: format.to_owned(),
        accepts: accepts.to_owned(),
        compression: channel.compression().to_ascii_lowercase(),
        extension: keys.extension,
        short_names: true,
        ..DeliverySettings::default()
    })
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn each_channel_has_a_delivery_of_its_own(begin in "[a-z]{40,127}") {
            let [one, other] = ["1", "2"].map(|end| delivery_name(&format!("{begin}{end}")));
            prop_assert!(one != other && one.len() <= JOB_NAME_CHARS_MAX);
        }
    }
}
