//! Channels, by which Kinesis itself delivers a stream to a bucket or a table: what the service checks, keeps and answers,
//! as pure functions.
//!
//! Holds: a channel is kept as the request that would create it as it is now. Defaults are added when it is described.

mod template;

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use bytes::Bytes;
use serde_json::json;
use thalweg_types::UnixMillis;

use crate::{ApiError, ErrorKind, Format, Operation, Struct, Value, decode, encode};
pub use template::ObjectKeys;

/// How long a record may wait for others of its object. The least is the default.
const FRESHNESS_SECS: RangeInclusive<i64> = 300..=900;
const TAGS_MAX: usize = 50;
const S3: &str = "S3DestinationConfiguration";
const TABLES: &str = "S3TablesDestinationConfiguration";
const TABLE_LIST: &str = "S3TablesConfigurationList";
const FRESHNESS: &str = "DataFreshnessInSeconds";

/// A channel to S3, or to a table.
#[derive(Clone, Debug, PartialEq)]
pub struct Channel {
    /// The end of its ARN.
    pub id: String,
    /// When it was created.
    pub created_at: UnixMillis,
    request: Struct,
}

fn invalid(text: impl Into<String>) -> ApiError {
    ApiError::new(ErrorKind::Validation, text)
}

fn unsupported(what: &str, instead: &str) -> ApiError {
    ApiError::new(ErrorKind::InvalidArgument, format!("Thalweg does not support {what}: {instead}."))
}

/// The id in the ARN of a channel, with its region and account; `None` for any other ARN.
pub fn parse_arn(arn: &str) -> Option<(&str, &str, &str)> {
    let mut parts = arn.splitn(6, ':').skip(3);
    let (region, account) = (parts.next()?, parts.next()?);
    Some((parts.next()?.strip_prefix("channel/")?, region, account))
}

/// The stream that a CreateChannel names.
pub fn stream_arn(request: &Struct) -> Option<&str> {
    request.structures("StreamConfigurationList").next()?.text("StreamARN")
}

impl Channel {
    /// The channel that a CreateChannel defines. The constraints of its model hold already.
    pub fn requested(request: Struct, id: String, now: UnixMillis) -> Result<Channel, ApiError> {
        if request.structure(S3).is_some() == request.structure(TABLES).is_some() {
            return Err(invalid(format!("A channel needs exactly one destination: specify {S3} or {TABLES}.")));
        }
        if request.list("StreamConfigurationList").len() != 1 {
            return Err(invalid("StreamConfigurationList must have exactly one stream."));
        }
        let channel = Channel { id, created_at: now, request };
        if channel.record_format() == "GSR_JSON" {
            return Err(unsupported("the RecordFormatType GSR_JSON", "use JSON, without the Glue serializer's header"));
        }
        channel.check_table()?;
        if let Some(class) = channel.storage("StorageClass").filter(|class| *class != "STANDARD") {
            let instead = "use STANDARD, and add a lifecycle rule to the bucket";
            return Err(unsupported(&format!("the StorageClass {class}"), instead));
        }
        channel.checked()
    }

    fn check_table(&self) -> Result<(), ApiError> {
        let Some(tables) = self.request.structure(TABLES) else { return Ok(()) };
        if tables.list(TABLE_LIST).len() != 1 {
            return Err(invalid(format!("{TABLE_LIST} must have exactly one table.")));
        }
        if self.record_format() != "JSON" || self.schema().is_none() {
            return Err(invalid("A channel to a table needs the RecordFormatType JSON and a GSRSchemaARN."));
        }
        Ok(())
    }

    fn checked(self) -> Result<Channel, ApiError> {
        if !FRESHNESS_SECS.contains(&self.freshness_secs()) {
            let (min, max) = FRESHNESS_SECS.into_inner();
            return Err(invalid(format!("{FRESHNESS} must be between {min} and {max}.")));
        }
        if self.tags().len() > TAGS_MAX {
            let text = format!("A channel cannot have more than {TAGS_MAX} tags.");
            return Err(ApiError::new(ErrorKind::InvalidArgument, text));
        }
        Ok(self)
    }

    /// This channel after an UpdateChannel.
    pub fn updated(&self, request: &Struct) -> Result<Channel, ApiError> {
        let mut changed = self.clone();
        for member in [S3, TABLES] {
            let Some(secs) = request.structure(member).and_then(|given| given.int(FRESHNESS)) else { continue };
            let other = || invalid(format!("The channel has no {member}, and its destination cannot be changed."));
            let mut destination = changed.request.take_structure(member).ok_or_else(other)?;
            destination.set(FRESHNESS, secs);
            changed.request.set(member, destination);
        }
        if let Some(logging) = request.get("LoggingConfiguration") {
            changed.request.set("LoggingConfiguration", logging.clone());
        }
        changed.checked()
    }

    /// This channel with these tags and no others.
    pub fn with_tags(&self, tags: BTreeMap<String, String>) -> Result<Channel, ApiError> {
        let mut changed = self.clone();
        changed.request.set("Tags", Value::Map(tags.into_iter().collect()));
        changed.checked()
    }

    /// Its name, unique in its account and region.
    pub fn name(&self) -> &str {
        self.request.text("ChannelName").unwrap_or_default()
    }

    /// Its tags.
    pub fn tags(&self) -> BTreeMap<String, String> {
        self.request.map("Tags").iter().cloned().collect()
    }

    /// The role that was given for writing.
    pub fn role_arn(&self) -> &str {
        self.request.text("ServiceExecutionRoleARN").unwrap_or_default()
    }

    /// `JSON`, `STRING` or `BYTE_ARRAY`.
    pub fn record_format(&self) -> &str {
        self.records().and_then(|records| records.text("RecordFormatType")).unwrap_or_default()
    }

    /// `S3` or `S3_TABLES`.
    pub fn destination_type(&self) -> &'static str {
        if self.table().is_some() { "S3_TABLES" } else { "S3" }
    }

    /// Its `S3TablesConfiguration`; `None` if it delivers to a bucket.
    pub fn table(&self) -> Option<&Struct> {
        self.request.structure(TABLES)?.structures(TABLE_LIST).next()
    }

    /// The schema of its records, as `REGISTRY/SCHEMA`.
    pub fn schema(&self) -> Option<&str> {
        Some(self.records()?.text("GSRSchemaARN")?.split_once(":schema/")?.1)
    }

    /// The compression of its objects: `NONE`, `GZIP` or `ZSTD`.
    pub fn compression(&self) -> &str {
        self.storage("CompressionType").unwrap_or_default()
    }

    /// The bucket for its records.
    pub fn bucket_arn(&self) -> &str {
        self.storage("BucketARN").unwrap_or_default()
    }

    /// How long a record may wait for others of its object.
    pub fn freshness_secs(&self) -> i64 {
        self.destination().and_then(|given| given.int(FRESHNESS)).unwrap_or(*FRESHNESS_SECS.start())
    }

    /// Its `DeadLetterQueueS3Configuration`, with all members.
    pub fn dead_letters(&self) -> Struct {
        let given = self.destination().and_then(|given| given.structure("DeadLetterQueueS3Configuration"));
        let member = |name| given.and_then(|given| given.text(name)).or_else(|| self.storage(name));
        let usual = format!("kinesis-channel/errors/{}/{}/", self.name(), self.id);
        Struct::new()
            .with_some("BucketARN", member("BucketARN"))
            .with_some("ExpectedBucketOwner", member("ExpectedBucketOwner"))
            .with("ErrorOutputPrefix", member("ErrorOutputPrefix").unwrap_or(&usual))
    }

    /// How its objects are called, if its stream has this name.
    pub fn object_keys(&self, stream: &str) -> Result<ObjectKeys, ApiError> {
        let names = template::Names { channel: self.name(), id: &self.id, stream };
        template::read(self.template(), &names, self.compression() != "NONE").map_err(invalid)
    }

    fn destination(&self) -> Option<&Struct> {
        self.request.structure(S3).or_else(|| self.request.structure(TABLES))
    }

    fn template(&self) -> &str {
        self.storage("OutputKeyTemplate").unwrap_or(template::DEFAULT)
    }

    fn records(&self) -> Option<&Struct> {
        self.request.structures("StreamConfigurationList").next()?.structure("RecordConfiguration")
    }

    fn storage(&self, member: &str) -> Option<&str> {
        self.request.structure(S3)?.structure("StorageConfiguration")?.text(member)
    }

    fn head(&self, arn: String) -> Struct {
        Struct::new()
            .with("ChannelName", self.name())
            .with("ChannelARN", arn)
            .with("ChannelId", self.id.as_str())
            .with("ChannelStatus", "ACTIVE")
            .with("ChannelCreationTimestamp", self.created_at)
    }

    /// Its `ChannelSummary`. `stream` is the `ChannelStreamIdentifier` of its stream.
    pub fn summary(&self, arn: String, stream: Struct) -> Struct {
        self.head(arn)
            .with("ChannelDestinationType", self.destination_type())
            .with("Streams", Value::from_iter([stream]))
    }

    /// The member of a description with its destination, and its value.
    fn describe_destination(&self) -> (&'static str, Struct) {
        let common = Struct::new()
            .with(FRESHNESS, self.freshness_secs())
            .with("DeadLetterQueueS3Configuration", self.dead_letters());
        if let Some(table) = self.table() {
            return (TABLES, common.with(TABLE_LIST, Value::from_iter([table.clone()])));
        }
        let storage = Struct::new()
            .with("BucketARN", self.bucket_arn())
            .with_some("ExpectedBucketOwner", self.storage("ExpectedBucketOwner"))
            .with("OutputKeyTemplate", self.template())
            .with("StorageClass", "STANDARD")
            .with("CompressionType", self.compression());
        (S3, common.with("StorageConfiguration", storage))
    }

    /// Its `ChannelDescription`. `stream` is the `ChannelStreamIdentifier` of its stream.
    pub fn describe(&self, arn: String, stream: Struct) -> Struct {
        let (member, destination) = self.describe_destination();
        let no_logs = || Struct::new().with("CloudWatchLogs", Struct::new().with("Enabled", false));
        let stream = stream.with_some("RecordConfiguration", self.records().cloned());
        self.head(arn)
            .with("ServiceExecutionRoleARN", self.role_arn())
            .with("StreamConfigurationList", Value::from_iter([stream]))
            .with(member, destination)
            .with_some("EncryptionConfiguration", self.request.get("EncryptionConfiguration").cloned())
            .with(
                "LoggingConfiguration",
                self.request.structure("LoggingConfiguration").cloned().unwrap_or_else(no_logs),
            )
    }

    /// Everything that a client has said of it, as JSON to be kept.
    pub fn to_json(&self) -> serde_json::Value {
        let request: serde_json::Value =
            serde_json::from_slice(&encode(Format::Json, &self.request)).unwrap_or_default();
        json!({"channel_id": self.id, "request": request})
    }

    /// Reads the result of [`Channel::to_json`]; `None` if it is none.
    pub fn from_json(kept: &serde_json::Value, created_at: UnixMillis) -> Option<Channel> {
        let id = kept.get("channel_id")?.as_str()?.to_owned();
        let body = Bytes::from(kept.get("request")?.to_string());
        Some(Channel { id, created_at, request: decode(Format::Json, Operation::CreateChannel.input(), &body).ok()? })
    }
}
