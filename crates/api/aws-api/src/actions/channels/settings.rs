//! The delivery that a channel is.

use thalweg_aws_protocol::ApiError;
use thalweg_aws_protocol::channel::Channel;
use thalweg_catalog::{Catalog, JOB_NAME_CHARS_MAX};
use thalweg_client::deliveries::DeliverySettings;
use thalweg_types::{HashKey, StreamName};

use crate::firehose::{bucket_address, place_of_role};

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
    let (keys, dead_letters) = (channel.object_keys(stream.local())?, channel.dead_letters());
    let dead_letter = |member| dead_letters.text(member).unwrap_or_default();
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
        every_ms: Some(channel.freshness_secs().unsigned_abs() * 1000),
        errors: bucket_address(dead_letter("BucketARN"), dead_letter("ErrorOutputPrefix")),
        extension: keys.extension,
        short_names: true,
        aws: channel.to_json().to_string(),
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
