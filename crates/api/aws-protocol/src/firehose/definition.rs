//! A delivery stream as it was defined.

use std::collections::BTreeMap;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use thalweg_types::UnixMillis;

use super::rules;
use super::texts::invalid;
use crate::model::{Shape, StructShape};
use crate::{ApiError, FirehoseOperation, Format, Struct, Value, decode, encode};

/// A delivery stream.
#[derive(Clone, Debug, PartialEq)]
pub struct DeliveryStream {
    /// Its name, unique in its account and region.
    pub name: String,
    /// Whether it delivers yet.
    pub status: DeliveryStreamStatus,
    /// When it was created.
    pub created_at: UnixMillis,
    /// When its destination was changed last.
    pub updated_at: Option<UnixMillis>,
    /// Starts at 1, and rises with each change of the destination.
    pub version: u64,
    /// Where its records come from.
    pub source: DeliverySource,
    /// The `DeliveryStreamEncryptionConfigurationInput` that was given last; `None` if encryption is off.
    pub encryption: Option<Struct>,
    /// Its tags.
    pub tags: BTreeMap<String, String>,
    /// Where its records go.
    pub destination: Destination,
}

/// The state of a delivery stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DeliveryStreamStatus {
    /// It is being created.
    Creating,
    /// It takes records and delivers them.
    Active,
    /// It is being deleted.
    Deleting,
}

/// Where the records of a delivery stream come from.
#[derive(Clone, Debug, PartialEq)]
pub enum DeliverySource {
    /// From PutRecord and PutRecordBatch.
    DirectPut {
        /// The throughput that its user expects.
        hint_mibps: Option<i64>,
    },
    /// From a Kinesis stream.
    KinesisStream {
        /// The ARN of the stream.
        stream_arn: String,
        /// The role that was given for reading it. It has no effect.
        role_arn: String,
    },
}

/// The kind of a destination. Both configurations for S3 describe the same kind.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DestinationKind {
    /// Objects in S3.
    S3,
    /// Requests to an HTTP endpoint.
    HttpEndpoint,
    /// Documents in OpenSearch.
    OpenSearch,
    /// Documents in Elasticsearch, or in OpenSearch by its older name.
    Elasticsearch,
    /// Rows in PostgreSQL, with the shapes of Redshift.
    Redshift,
    /// Rows in a table of Apache Iceberg.
    Iceberg,
}

/// The destination of a delivery stream.
#[derive(Clone, Debug, PartialEq)]
pub struct Destination {
    /// Its kind.
    pub kind: DestinationKind,
    /// Its configuration as given: for S3 an `ExtendedS3DestinationConfiguration`, which has all members of the older
    /// one, and for other kinds the configuration of that name.
    pub configuration: Struct,
}

impl DeliveryStreamStatus {
    /// Its name in answers.
    pub fn as_str(self) -> &'static str {
        match self {
            DeliveryStreamStatus::Creating => "CREATING",
            DeliveryStreamStatus::Active => "ACTIVE",
            DeliveryStreamStatus::Deleting => "DELETING",
        }
    }
}

impl DeliverySource {
    /// The name of its type.
    pub fn type_name(&self) -> &'static str {
        match self {
            DeliverySource::DirectPut { .. } => "DirectPut",
            DeliverySource::KinesisStream { .. } => "KinesisStreamAsSource",
        }
    }
}

impl DestinationKind {
    /// All kinds.
    pub const ALL: &'static [DestinationKind] = &[
        DestinationKind::S3,
        DestinationKind::HttpEndpoint,
        DestinationKind::OpenSearch,
        DestinationKind::Elasticsearch,
        DestinationKind::Redshift,
        DestinationKind::Iceberg,
    ];

    /// The member of CreateDeliveryStream with its configuration.
    pub fn configuration(self) -> &'static str {
        match self {
            DestinationKind::S3 => "ExtendedS3DestinationConfiguration",
            DestinationKind::HttpEndpoint => "HttpEndpointDestinationConfiguration",
            DestinationKind::OpenSearch => "AmazonopensearchserviceDestinationConfiguration",
            DestinationKind::Elasticsearch => "ElasticsearchDestinationConfiguration",
            DestinationKind::Redshift => "RedshiftDestinationConfiguration",
            DestinationKind::Iceberg => "IcebergDestinationConfiguration",
        }
    }

    /// The shape of its configuration.
    pub(super) fn shape(self) -> &'static StructShape {
        match FirehoseOperation::CreateDeliveryStream.input().member(self.configuration()).map(|member| &member.shape) {
            Some(Shape::Struct(shape)) => shape,
            _ => unreachable!("the model has a structure for every kind: a test asks for them all"),
        }
    }

    /// The member of UpdateDestination with a change of it.
    pub(super) fn update(self) -> &'static str {
        match self {
            DestinationKind::S3 => "ExtendedS3DestinationUpdate",
            DestinationKind::HttpEndpoint => "HttpEndpointDestinationUpdate",
            DestinationKind::OpenSearch => "AmazonopensearchserviceDestinationUpdate",
            DestinationKind::Elasticsearch => "ElasticsearchDestinationUpdate",
            DestinationKind::Redshift => "RedshiftDestinationUpdate",
            DestinationKind::Iceberg => "IcebergDestinationUpdate",
        }
    }
}

impl Destination {
    /// The address of an HTTP endpoint.
    pub fn endpoint_url(&self) -> Option<&str> {
        self.configuration.structure("EndpointConfiguration")?.text("Url")
    }

    /// The address of an HTTP endpoint or of a search cluster.
    pub fn address(&self) -> Option<&str> {
        self.endpoint_url().or_else(|| self.configuration.text("ClusterEndpoint"))
    }

    /// Replaces its [address](Destination::address).
    pub fn set_address(&mut self, address: &str) {
        match self.configuration.take_structure("EndpointConfiguration") {
            Some(mut endpoint) => {
                endpoint.set("Url", address);
                self.configuration.set("EndpointConfiguration", endpoint);
            }
            None => self.configuration.set("ClusterEndpoint", address),
        }
    }

    /// What its secret is given for: the address of an endpoint, or a database and its user. `None` for other kinds.
    pub fn secret_scope(&self) -> Option<String> {
        match self.configuration.text("ClusterJDBCURL") {
            Some(url) => Some(format!("{url}\n{}", self.configuration.text("Username").unwrap_or_default())),
            None => self.endpoint_url().map(str::to_owned),
        }
    }

    /// Takes out the access key of an endpoint or the password of a database, so that it can be kept where secrets are.
    pub fn take_secret(&mut self) -> Option<String> {
        if let Some(Value::Text(password)) = self.configuration.take("Password") {
            return Some(password);
        }
        let mut endpoint = self.configuration.take_structure("EndpointConfiguration")?;
        let key = endpoint.text("AccessKey").map(str::to_owned);
        endpoint.take("AccessKey");
        self.configuration.set("EndpointConfiguration", endpoint);
        key
    }
}

impl DeliveryStream {
    /// The delivery stream that a CreateDeliveryStream defines. The constraints of its model hold already.
    pub fn requested(request: Struct, now: UnixMillis) -> Result<DeliveryStream, ApiError> {
        rules::one_destination(&request, "Configuration")?;
        let stream = DeliveryStream::read(request, now)?;
        if let Some(encryption) = &stream.encryption {
            rules::encryption(&stream.source, encryption)?;
        }
        rules::destination(&stream.destination)?;
        Ok(stream)
    }

    fn read(mut request: Struct, now: UnixMillis) -> Result<DeliveryStream, ApiError> {
        if let Some(plain) = request.take_structure("S3DestinationConfiguration") {
            request.set(DestinationKind::S3.configuration(), plain);
        }
        let destination = DestinationKind::ALL.iter().find_map(|kind| {
            let configuration = request.take_structure(kind.configuration())?;
            Some(Destination { kind: *kind, configuration })
        });
        Ok(DeliveryStream {
            name: request.text("DeliveryStreamName").unwrap_or_default().to_owned(),
            status: DeliveryStreamStatus::Creating,
            created_at: now,
            updated_at: None,
            version: 1,
            source: source(&request)?,
            encryption: request.take_structure("DeliveryStreamEncryptionConfigurationInput"),
            tags: tags(&request),
            destination: destination.ok_or_else(rules::no_destination)?,
        })
    }

    /// The CreateDeliveryStream that would define it as it is now.
    fn request(&self) -> Struct {
        let request = Struct::new()
            .with("DeliveryStreamName", self.name.as_str())
            .with("DeliveryStreamType", self.source.type_name())
            .with_some("DeliveryStreamEncryptionConfigurationInput", self.encryption.clone())
            .with(self.destination.kind.configuration(), self.destination.configuration.clone())
            .with("Tags", described_tags(&self.tags));
        match &self.source {
            DeliverySource::DirectPut { hint_mibps } => {
                let hint = hint_mibps.map(|hint| Struct::new().with("ThroughputHintInMBs", hint));
                request.with_some("DirectPutSourceConfiguration", hint)
            }
            DeliverySource::KinesisStream { stream_arn, role_arn } => {
                let stream =
                    Struct::new().with("KinesisStreamARN", stream_arn.as_str()).with("RoleARN", role_arn.as_str());
                request.with("KinesisStreamSourceConfiguration", stream)
            }
        }
    }

    /// Everything that a client has said of it, as JSON to be kept.
    pub fn to_json(&self) -> serde_json::Value {
        let request = encode(Format::Json, &self.request());
        let kept = Kept {
            version: self.version,
            updated_at: self.updated_at,
            request: serde_json::from_slice(&request).unwrap_or_default(),
        };
        serde_json::to_value(kept).unwrap_or_default()
    }

    /// Reads the result of [`DeliveryStream::to_json`]; `None` if it is none. It has been active since `created_at`.
    pub fn from_json(kept: &serde_json::Value, created_at: UnixMillis) -> Option<DeliveryStream> {
        let Kept { version, updated_at, request } = Kept::deserialize(kept).ok()?;
        let body = Bytes::from(request.to_string());
        let request = decode(Format::Json, FirehoseOperation::CreateDeliveryStream.input(), &body).ok()?;
        let stream = DeliveryStream::read(request, created_at).ok()?;
        Some(DeliveryStream { version, updated_at, status: DeliveryStreamStatus::Active, ..stream })
    }
}

/// The form in which a delivery stream is kept.
#[derive(Serialize, Deserialize)]
struct Kept {
    version: u64,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    updated_at: Option<UnixMillis>,
    request: serde_json::Value,
}

/// The tags of a request. If a key is there twice, the last value counts.
pub fn tags(request: &Struct) -> BTreeMap<String, String> {
    let text = |tag: &Struct, name| tag.text(name).unwrap_or_default().to_owned();
    request.structures("Tags").map(|tag| (text(tag, "Key"), text(tag, "Value"))).collect()
}

/// Tags as a list of pairs.
pub fn described_tags<'t>(tags: impl IntoIterator<Item = (&'t String, &'t String)>) -> Value {
    tags.into_iter().map(|(key, value)| Struct::new().with("Key", key.as_str()).with("Value", value.as_str())).collect()
}

fn source(request: &Struct) -> Result<DeliverySource, ApiError> {
    const KINESIS: &str = "KinesisStreamAsSource";
    rules::supported_source(request)?;
    let stream = request.structure("KinesisStreamSourceConfiguration");
    match (request.text("DeliveryStreamType"), stream) {
        (Some(KINESIS), Some(stream)) => Ok(DeliverySource::KinesisStream {
            stream_arn: stream.text("KinesisStreamARN").unwrap_or_default().to_owned(),
            role_arn: stream.text("RoleARN").unwrap_or_default().to_owned(),
        }),
        (Some(KINESIS), None) => Err(invalid(
            "KinesisStreamSourceConfiguration is required when DeliveryStreamType is KinesisStreamAsSource.",
        )),
        (_, Some(_)) => Err(invalid(
            "KinesisStreamSourceConfiguration can only be given when DeliveryStreamType is KinesisStreamAsSource.",
        )),
        (_, None) => {
            let hint = request.structure("DirectPutSourceConfiguration");
            Ok(DeliverySource::DirectPut { hint_mibps: hint.and_then(|hint| hint.int("ThroughputHintInMBs")) })
        }
    }
}
