//! What the service checks in a configuration beyond the constraints of its model.
//!
//! Holds: of several faults the first in the service's order is reported, with the service's text where it is recorded.
//! What Thalweg does not have is refused by its name, with what to use instead.

mod conversion;
mod iceberg;
mod prefix;
mod processing;
mod time_pattern;

use super::texts::invalid;
use super::{DeliverySource, Destination, DestinationKind};
use crate::{ApiError, Struct};

pub use conversion::is_enabled as converts;

/// Sources and destinations that Thalweg does not have: how their members begin, their name, and what to use instead.
const UNSUPPORTED: [(&str, &str, &str); 5] = [
    ("Splunk", "Splunk", "use an HTTP endpoint destination, or read the stream with `thalweg deliver`"),
    ("Snowflake", "Snowflake", "deliver to S3 and load the objects from there"),
    ("AmazonOpenSearchServerless", "Amazon OpenSearch Serverless", "use an HTTP endpoint destination"),
    ("MSK", "Amazon MSK as a source", "write to the delivery stream, or use a Kinesis stream as its source"),
    ("Database", "a database as a source", "write to the delivery stream, or use a Kinesis stream as its source"),
];

/// The least buffer of a destination that writes several objects at a time, in MiB.
const LARGE_BUFFER_MIB: i64 = 64;

/// The refusal of a request without a destination, or with several.
pub(super) fn no_destination() -> ApiError {
    invalid("Exactly one destination configuration is supported for a Firehose")
}

/// Checks that a request has one destination, and one that Thalweg has. `suffix` ends the names of their members.
pub(super) fn one_destination(request: &Struct, suffix: &str) -> Result<(), ApiError> {
    let is_destination = |name: &str| name.strip_suffix(suffix).is_some_and(|name| name.ends_with("Destination"));
    let mut given = request.members().map(|(name, _)| name).filter(|name| is_destination(name));
    match (given.next(), given.next()) {
        (Some(name), None) => supported(name),
        _ => Err(no_destination()),
    }
}

/// Checks that Thalweg has the source of a new delivery stream.
pub(super) fn supported_source(request: &Struct) -> Result<(), ApiError> {
    supported(request.text("DeliveryStreamType").unwrap_or_default())?;
    let mut sources = request.members().map(|(name, _)| name).filter(|name| name.ends_with("SourceConfiguration"));
    sources.try_for_each(supported)
}

fn supported(name: &str) -> Result<(), ApiError> {
    match UNSUPPORTED.iter().find(|(prefix, ..)| name.starts_with(prefix)) {
        Some((_, what, instead)) => Err(unsupported(what, instead)),
        None => Ok(()),
    }
}

pub(super) fn unsupported(what: &str, instead: &str) -> ApiError {
    invalid(format!("Thalweg does not support {what}: {instead}."))
}

/// Checks the encryption of a delivery stream with this source.
pub fn encryption(source: &DeliverySource, given: &Struct) -> Result<(), ApiError> {
    let (is_own_key, key) = (given.text("KeyType") == Some("CUSTOMER_MANAGED_CMK"), given.text("KeyARN"));
    match (source, is_own_key, key) {
        (DeliverySource::KinesisStream { .. }, ..) => Err(invalid(
            "Server-side encryption cannot be enabled for a delivery stream with a Kinesis stream as its source: encrypt \
             the stream.",
        )),
        (_, true, None) => Err(invalid("KeyARN is required when KeyType is CUSTOMER_MANAGED_CMK.")),
        (_, false, Some(_)) => Err(invalid("KeyARN cannot be given when KeyType is AWS_OWNED_CMK.")),
        _ => Ok(()),
    }
}

/// Checks the whole configuration of a destination.
pub fn destination(destination: &Destination) -> Result<(), ApiError> {
    let given = &destination.configuration;
    if destination.kind == DestinationKind::S3 {
        prefix::check(given)?;
        partitioning(given)?;
        conversion::check(given)?;
    }
    if destination.kind == DestinationKind::Iceberg {
        iceberg::no_routing(given)?;
    }
    hints(given)?;
    processing::check(given, partitions(given))?;
    match destination.kind {
        DestinationKind::S3 => backup(given),
        DestinationKind::HttpEndpoint => secret(given, "specify the endpoint's AccessKey directly"),
        DestinationKind::Redshift => {
            secret(given, "specify Username and Password directly").and_then(|()| backup(given))
        }
        DestinationKind::Iceberg => iceberg::one_table(given),
        DestinationKind::OpenSearch | DestinationKind::Elasticsearch => search(given),
    }?;
    let others = ["S3BackupConfiguration", "S3Configuration"].into_iter().filter_map(|name| given.structure(name));
    others.into_iter().try_for_each(|s3| {
        prefix::check(s3)?;
        no_partition_keys(s3)?;
        hints(s3)
    })
}

/// Checks what a destination of the same kind cannot change.
pub(super) fn change(before: &Struct, after: &Struct) -> Result<(), ApiError> {
    if partitions(before) != partitions(after) {
        return Err(invalid(
            "Dynamic Partitioning can only be enabled or disabled when the delivery stream is created.",
        ));
    }
    let backs_up = |given: &Struct| given.text("S3BackupMode") == Some("Enabled");
    if backs_up(before) && !backs_up(after) {
        return Err(invalid("S3 backup cannot be disabled once it is enabled."));
    }
    Ok(())
}

fn partitions(given: &Struct) -> bool {
    given.structure("DynamicPartitioningConfiguration").is_some_and(|partitioning| partitioning.flag("Enabled"))
}

/// The size of the buffer, if it is given.
fn buffer_mib(given: &Struct) -> Option<i64> {
    given.structure("BufferingHints")?.int("SizeInMBs")
}

fn partitioning(given: &Struct) -> Result<(), ApiError> {
    if !partitions(given) {
        return no_partition_keys(given);
    }
    if buffer_mib(given).is_some_and(|mib| mib < LARGE_BUFFER_MIB) {
        return Err(buffer_too_small("Dynamic Partitioning"));
    }
    if !prefix::has_partition_keys(given) {
        return Err(invalid(
            "S3 Prefix should contain Dynamic Partitioning namespaces when Dynamic Partitioning is enabled",
        ));
    }
    Ok(())
}

fn no_partition_keys(given: &Struct) -> Result<(), ApiError> {
    if !prefix::has_partition_keys(given) {
        return Ok(());
    }
    Err(invalid(
        "Dynamic Partitioning Namespaces can only be part of a prefix expression when Dynamic Partitioning is enabled.",
    ))
}

fn buffer_too_small(feature: &str) -> ApiError {
    invalid(format!("BufferingHints.SizeInMBs must be at least {LARGE_BUFFER_MIB} when {feature} is enabled."))
}

fn hints(given: &Struct) -> Result<(), ApiError> {
    let Some(hints) = given.structure("BufferingHints") else { return Ok(()) };
    if hints.get("SizeInMBs").is_some() == hints.get("IntervalInSeconds").is_some() {
        return Ok(());
    }
    Err(invalid("BufferingHints needs both SizeInMBs and IntervalInSeconds, or neither."))
}

fn backup(given: &Struct) -> Result<(), ApiError> {
    if given.text("S3BackupMode") == Some("Enabled") && given.structure("S3BackupConfiguration").is_none() {
        return Err(invalid("S3 backup destination configuration is required when enabling S3 backup."));
    }
    Ok(())
}

fn secret(given: &Struct, instead: &str) -> Result<(), ApiError> {
    if given.structure("SecretsManagerConfiguration").is_some_and(|secrets| secrets.flag("Enabled")) {
        return Err(unsupported("AWS Secrets Manager", instead));
    }
    Ok(())
}

fn search(given: &Struct) -> Result<(), ApiError> {
    if given.get("VpcConfiguration").is_some() {
        return Err(unsupported("VpcConfiguration", "specify a ClusterEndpoint that the nodes can reach"));
    }
    match (given.text("DomainARN"), given.text("ClusterEndpoint")) {
        (None, Some(_)) => Ok(()),
        (Some(_), Some(_)) => Err(invalid("Only one of DomainARN and ClusterEndpoint can be given.")),
        (Some(_), None) => Err(unsupported("DomainARN", "specify the search cluster's address as ClusterEndpoint")),
        (None, None) => Err(invalid("ClusterEndpoint is required.")),
    }
}
