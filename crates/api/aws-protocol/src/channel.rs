//! Channels, by which Kinesis itself delivers a stream to a bucket: what the service checks, keeps and answers, as pure
//! functions.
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
const FRESHNESS: &str = "DataFreshnessInSeconds";

/// A channel to S3.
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

fn no_tables(request: &Struct) -> Result<(), ApiError> {
    match request.get("S3TablesDestinationConfiguration") {
        Some(_) => Err(unsupported(
            "S3 Tables",
            "use S3DestinationConfiguration, or write Parquet with `thalweg deliver create --format parquet`",
        )),
        None => Ok(()),
    }
}

impl Channel {
    /// The channel that a CreateChannel defines. The constraints of its model hold already.
    pub fn requested(request: Struct, id: String, now: UnixMillis) -> Result<Channel, ApiError> {
        no_tables(&request)?;
        if request.structure(S3).is_none() {
            return Err(invalid("A channel needs a destination: give S3DestinationConfiguration."));
        }
        if request.list("StreamConfigurationList").len() != 1 {
            return Err(invalid("StreamConfigurationList must have exactly one stream."));
        }
        let channel = Channel { id, created_at: now, request };
        if channel.record_format() == "GSR_JSON" {
            return Err(unsupported("the RecordFormatType GSR_JSON, which is for S3 Tables", "use JSON"));
        }
        if let Some(class) = channel.storage("StorageClass").filter(|class| *class != "STANDARD") {
            let instead = "use STANDARD, and a lifecycle rule of the bucket";
            return Err(unsupported(&format!("the StorageClass {class}"), instead));
        }
        channel.checked()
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
        no_tables(request)?;
        let mut changed = self.clone();
        if let Some(secs) = request.structure(S3).and_then(|s3| s3.int(FRESHNESS)) {
            let mut s3 = changed.request.take_structure(S3).unwrap_or_default();
            s3.set(FRESHNESS, secs);
            changed.request.set(S3, s3);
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

    /// `NONE`, `GZIP` or `ZSTD`.
    pub fn compression(&self) -> &str {
        self.storage("CompressionType").unwrap_or_default()
    }

    /// The bucket for its records.
    pub fn bucket_arn(&self) -> &str {
        self.storage("BucketARN").unwrap_or_default()
    }

    /// How long a record may wait for others of its object.
    pub fn freshness_secs(&self) -> i64 {
        self.request.structure(S3).and_then(|s3| s3.int(FRESHNESS)).unwrap_or(*FRESHNESS_SECS.start())
    }

    /// Its `DeadLetterQueueS3Configuration`, with all members.
    pub fn dead_letters(&self) -> Struct {
        let given = self.request.structure(S3).and_then(|s3| s3.structure("DeadLetterQueueS3Configuration"));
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
        self.head(arn).with("ChannelDestinationType", "S3").with("Streams", Value::from_iter([stream]))
    }

    /// Its `ChannelDescription`, likewise.
    pub fn describe(&self, arn: String, stream: Struct) -> Struct {
        let storage = Struct::new()
            .with("BucketARN", self.bucket_arn())
            .with_some("ExpectedBucketOwner", self.storage("ExpectedBucketOwner"))
            .with("OutputKeyTemplate", self.template())
            .with("StorageClass", "STANDARD")
            .with("CompressionType", self.compression());
        let s3 = Struct::new()
            .with(FRESHNESS, self.freshness_secs())
            .with("DeadLetterQueueS3Configuration", self.dead_letters())
            .with("StorageConfiguration", storage);
        let no_logs = || Struct::new().with("CloudWatchLogs", Struct::new().with("Enabled", false));
        let stream = stream.with_some("RecordConfiguration", self.records().cloned());
        self.head(arn)
            .with("ServiceExecutionRoleARN", self.role_arn())
            .with("StreamConfigurationList", Value::from_iter([stream]))
            .with(S3, s3)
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
