//! Describes a delivery stream: what was given, with the defaults of the service, and without secrets.

use super::{DeliverySource, DeliveryStream, Destination, DestinationKind};
use crate::{Struct, Value};

/// The id of the only destination.
pub(super) const DESTINATION_ID: &str = "destinationId-000000000001";

/// The members that both descriptions of an S3 destination have, in the service's order.
const S3_MEMBERS: [&str; 8] = [
    "RoleARN",
    "BucketARN",
    "Prefix",
    "ErrorOutputPrefix",
    "BufferingHints",
    "CompressionFormat",
    "EncryptionConfiguration",
    "CloudWatchLoggingOptions",
];

impl DeliveryStream {
    /// Its `DeliveryStreamDescription`.
    pub fn describe(&self, arn: String) -> Struct {
        Struct::new()
            .with("DeliveryStreamName", self.name.as_str())
            .with("DeliveryStreamARN", arn)
            .with("DeliveryStreamStatus", self.status.as_str())
            .with("DeliveryStreamEncryptionConfiguration", encryption(self.encryption.as_ref()))
            .with("DeliveryStreamType", self.source.type_name())
            .with("VersionId", self.version.to_string())
            .with("CreateTimestamp", self.created_at)
            .with_some("LastUpdateTimestamp", self.updated_at)
            .with_some("Source", self.describe_source())
            .with("Destinations", Value::from_iter([self.destination.describe()]))
            .with("HasMoreDestinations", false)
    }

    fn describe_source(&self) -> Option<Struct> {
        match &self.source {
            DeliverySource::DirectPut { hint_mibps } => {
                let hint = Struct::new().with("ThroughputHintInMBs", (*hint_mibps)?);
                Some(Struct::new().with("DirectPutSourceDescription", hint))
            }
            DeliverySource::KinesisStream { stream_arn, role_arn } => {
                let stream = Struct::new()
                    .with("KinesisStreamARN", stream_arn.as_str())
                    .with("RoleARN", role_arn.as_str())
                    .with("DeliveryStartTimestamp", self.created_at);
                Some(Struct::new().with("KinesisStreamSourceDescription", stream))
            }
        }
    }
}

impl Destination {
    fn describe(&self) -> Struct {
        let description = Struct::new().with("DestinationId", DESTINATION_ID);
        let given = &self.configuration;
        match self.kind {
            DestinationKind::S3 => {
                let extended = extended_s3(given);
                description
                    .with("S3DestinationDescription", s3(given))
                    .with("ExtendedS3DestinationDescription", extended)
            }
            DestinationKind::HttpEndpoint => description.with("HttpEndpointDestinationDescription", http(given)),
            DestinationKind::OpenSearch => {
                description.with("AmazonopensearchserviceDestinationDescription", search(given))
            }
            DestinationKind::Elasticsearch => description.with("ElasticsearchDestinationDescription", search(given)),
            DestinationKind::Redshift => description.with("RedshiftDestinationDescription", redshift(given)),
            DestinationKind::Iceberg => description.with("IcebergDestinationDescription", iceberg(given)),
        }
    }
}

fn encryption(given: Option<&Struct>) -> Struct {
    match given {
        Some(given) => given.clone().with("Status", "ENABLED"),
        None => Struct::new().with("Status", "DISABLED"),
    }
}

fn hints(size_mib: i64, interval_secs: i64) -> Struct {
    Struct::new().with("SizeInMBs", size_mib).with("IntervalInSeconds", interval_secs)
}

/// The default of a member that every description has.
fn with_default(description: &mut Struct, name: &'static str, default: impl Into<Value>) {
    if description.get(name).is_none() {
        description.set(name, default);
    }
}

fn s3(given: &Struct) -> Struct {
    let mut description = Struct::new();
    for name in S3_MEMBERS {
        if let Some(value) = given.get(name) {
            description.set(name, value.clone());
        }
    }
    let size_mib = if super::rules::converts(given) { 128 } else { 5 };
    with_default(&mut description, "BufferingHints", hints(size_mib, 300));
    with_default(&mut description, "CompressionFormat", "UNCOMPRESSED");
    with_default(&mut description, "EncryptionConfiguration", Struct::new().with("NoEncryptionConfig", "NoEncryption"));
    with_default(&mut description, "CloudWatchLoggingOptions", disabled());
    description
}

fn extended_s3(given: &Struct) -> Struct {
    let mut description = s3(given);
    let others = given.members().filter(|(name, _)| !S3_MEMBERS.contains(name) && *name != "S3BackupConfiguration");
    for (name, value) in others {
        description.set(name, value.clone());
    }
    with_default(&mut description, "ProcessingConfiguration", no_processing());
    with_default(&mut description, "S3BackupMode", "Disabled");
    with_default(&mut description, "DataFormatConversionConfiguration", disabled());
    with_default(&mut description, "CustomTimeZone", "UTC");
    description.with_some("S3BackupDescription", given.structure("S3BackupConfiguration").map(s3))
}

fn http(given: &Struct) -> Struct {
    let mut description = described_with_backup(given);
    if let Some(mut endpoint) = description.take_structure("EndpointConfiguration") {
        endpoint.take("AccessKey");
        description.set("EndpointConfiguration", endpoint);
    }
    with_default(&mut description, "RequestConfiguration", Struct::new().with("ContentEncoding", "NONE"));
    with_default(&mut description, "S3BackupMode", "FailedDataOnly");
    description
}

fn search(given: &Struct) -> Struct {
    let mut description = described_with_backup(given);
    let ids = Struct::new().with("DefaultDocumentIdFormat", "FIREHOSE_DEFAULT");
    with_default(&mut description, "IndexRotationPeriod", "OneDay");
    with_default(&mut description, "S3BackupMode", "FailedDocumentsOnly");
    with_default(&mut description, "DocumentIdOptions", ids);
    description
}

fn redshift(given: &Struct) -> Struct {
    let mut given = given.clone();
    given.take("Password");
    let backup = given.take_structure("S3BackupConfiguration");
    with_default(&mut given, "RetryOptions", Struct::new().with("DurationInSeconds", 3600i64));
    with_default(&mut given, "S3BackupMode", "Disabled");
    let mut description = described_with_backup(&given);
    description.take("BufferingHints");
    description.with_some("S3BackupDescription", backup.as_ref().map(s3))
}

fn iceberg(given: &Struct) -> Struct {
    let mut description = described_with_backup(given);
    with_default(&mut description, "S3BackupMode", "FailedDataOnly");
    with_default(&mut description, "AppendOnly", true);
    description
}

/// What the descriptions of all destinations but S3 have in common.
fn described_with_backup(given: &Struct) -> Struct {
    let mut description = given.clone();
    if let Some(backup) = description.take_structure("S3Configuration") {
        description.set("S3DestinationDescription", s3(&backup));
    }
    with_default(&mut description, "BufferingHints", hints(5, 300));
    with_default(&mut description, "RetryOptions", Struct::new().with("DurationInSeconds", 300i64));
    with_default(&mut description, "ProcessingConfiguration", no_processing());
    with_default(&mut description, "CloudWatchLoggingOptions", disabled());
    description
}

fn disabled() -> Struct {
    Struct::new().with("Enabled", false)
}

fn no_processing() -> Struct {
    disabled().with("Processors", Value::List(Vec::new()))
}
