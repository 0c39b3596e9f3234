//! Creating, describing and changing streams. Any node answers.
//!
//! Consumers of a stream: [`super::fan_out`].

use std::collections::{BTreeMap, BTreeSet};

use thalweg_catalog::{FeatureLevel, RetentionChange, Rules, StreamPatch, StreamSettings};
use thalweg_proto::errors::Reason;
use thalweg_proto::v1::{self, Durability, ShardFilter};
use thalweg_proto::wire;
use thalweg_types::{HashKey, Partitions, ShardId, StreamId, StreamName, UnixMillis};

use crate::admin::describe::{ShardDescription, StreamDescription};
use crate::client::Client;
use crate::transport::retry::{CallError, Idempotency};
use crate::transport::stub;

const SHARDS_PER_PAGE: u32 = 1_000;
const STREAMS_PER_PAGE: u32 = 1_000;

/// Calls about streams. Made by [`Client::streams`].
///
/// ```no_run
/// # async fn example(client: thalweg_client::Client) -> Result<(), Box<dyn std::error::Error>> {
/// use thalweg_client::{StreamMode, StreamName, StreamPatch};
///
/// let orders: StreamName = "orders".parse()?;
/// let id = client.streams().describe(&orders).await?.id;
/// // Refused if the stream was deleted and created again meanwhile, or changed its mode twice today.
/// let streams = client.streams().incarnation(id).kinesis_rules();
/// let patch = StreamPatch { mode: Some(StreamMode::OnDemand), ..StreamPatch::default() };
/// streams.update(&orders, &patch).await?;
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Debug)]
pub struct Streams {
    client: Client,
    incarnation: Option<StreamId>,
    rules: Rules,
}

/// Settings of a new stream; `None` takes the default of the cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CreateStream {
    /// Number of shards, with hash key ranges of equal size; default 1.
    pub shard_count: Option<u32>,
    /// Replicas of each shard; default 3. With fewer nodes, the others follow when there are more.
    pub replication: Option<u32>,
    /// How long records stay readable, 24 to 8,760 hours; default 24. A topic may keep them for up to 100 years, or
    /// without a limit with `u32::MAX`.
    pub retention_hours: Option<u32>,
    /// When a write is acknowledged; default: synced on a majority.
    pub durability: Option<Durability>,
    /// Largest record in bytes; default 1 MiB, at most 10 MiB.
    pub record_bytes_max: Option<u32>,
    /// Mode, tags, limits and other settings.
    pub settings: StreamSettings,
}

/// Which shards to list.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ListShards {
    /// Default: all shards with retained records.
    pub filter: ShardFilter,
    /// The time of the two filters by time.
    pub time: UnixMillis,
}

/// The progress of a change of the shard count.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ScaleProgress {
    /// Open shards now.
    pub current: u32,
    /// Open shards when it is done.
    pub target: u32,
}

/// Calls one method of the stream service. The request is cloned for each attempt.
macro_rules! call {
    ($self:ident, $repeat:ident, $method:ident, $request:expr) => {
        call!($self, $repeat, $method, $request, None)
    };
    ($self:ident, $repeat:ident, $method:ident, $request:expr, $needs:expr) => {{
        let needs: crate::transport::version::Needs = $needs;
        let request = $request;
        let call = |line: crate::transport::retry::CallChannel| {
            let request = request.clone();
            async move { stub::streams(crate::transport::version::checked(line, needs).await?).$method(request).await }
        };
        $self.client().call(Idempotency::$repeat, call).await
    }};
}
pub(crate) use call;

impl Client {
    /// Creating, describing and changing streams.
    pub fn streams(&self) -> Streams {
        Streams::new(self.clone())
    }
}

impl Streams {
    pub(crate) fn new(client: Client) -> Streams {
        Streams { client, incarnation: None, rules: Rules::Free }
    }

    /// The same calls for one incarnation of a stream: changes are refused if the stream was deleted and created
    /// again.
    #[must_use]
    pub fn incarnation(mut self, id: StreamId) -> Streams {
        self.incarnation = Some(id);
        self
    }

    /// The same calls under the rules by which Kinesis limits changes for billing: see [`Rules::Kinesis`].
    #[must_use]
    pub fn kinesis_rules(mut self) -> Streams {
        self.rules = Rules::Kinesis;
        self
    }

    pub(crate) fn client(&self) -> &Client {
        &self.client
    }

    /// The incarnation as a request names it; 0 for any.
    pub(crate) fn stream_id(&self) -> u64 {
        self.incarnation.map_or(0, |id| id.0)
    }

    fn by_kinesis_rules(&self) -> bool {
        self.rules == Rules::Kinesis
    }

    /// Creates a stream, and returns when records can be written to it.
    pub async fn create(&self, name: &StreamName, settings: CreateStream) -> Result<StreamDescription, CallError> {
        let request = v1::CreateStreamRequest {
            name: name.to_string(),
            shard_count: settings.shard_count.unwrap_or(0),
            replication: settings.replication.unwrap_or(0),
            retention_hours: settings.retention_hours.unwrap_or(0),
            durability: settings.durability.unwrap_or_default().into(),
            record_bytes_max: settings.record_bytes_max.unwrap_or(0),
            settings: Some(wire::to_settings(&settings.settings)),
            kinesis_rules: self.by_kinesis_rules(),
        };
        let level = settings.settings.feature_level_with(request.retention_hours);
        let StreamSettings { video, size_limit, keep_local_secs, partitions, .. } = settings.settings;
        let new_setting = video.map(|_| "video streams").or(size_limit.map(|_| "size limits"));
        let new_setting = new_setting.or(keep_local_secs.map(|_| "tiered streams")).or(partitions.map(|_| "topics"));
        let needs = new_setting.map(|what| (FeatureLevel::MANAGED_JOBS, what));
        let needs = if level > FeatureLevel::MANAGED_JOBS { Some((level, "these topic settings")) } else { needs };
        described(call!(self, NotIdempotent, create_stream, request, needs)?.stream)
    }

    /// Deletes a stream and its data. Refused while the stream has fan-out consumers.
    pub async fn delete(&self, name: &StreamName) -> Result<(), CallError> {
        self.delete_stream(name, false).await
    }

    /// Deletes a stream, its data and its fan-out consumers.
    pub async fn delete_with_consumers(&self, name: &StreamName) -> Result<(), CallError> {
        self.delete_stream(name, true).await
    }

    async fn delete_stream(&self, name: &StreamName, with_consumers: bool) -> Result<(), CallError> {
        let request = v1::DeleteStreamRequest { name: name.to_string(), with_consumers, stream_id: self.stream_id() };
        call!(self, NotIdempotent, delete_stream, request)?;
        self.client.forget_stream(name);
        Ok(())
    }

    /// Changes settings. Settings that the patch does not name stay as they are.
    pub async fn update(&self, name: &StreamName, patch: &StreamPatch) -> Result<StreamDescription, CallError> {
        let request = v1::UpdateStreamRequest {
            name: name.to_string(),
            patch: Some(wire::to_patch(patch)),
            kinesis_rules: self.by_kinesis_rules(),
            stream_id: self.stream_id(),
        };
        let level = patch.feature_level();
        let needs = (level > FeatureLevel::FIRST).then_some((level, "these settings"));
        let answer = if patch.is_idempotent() {
            call!(self, Idempotent, update_stream, request, needs)
        } else {
            call!(self, NotIdempotent, update_stream, request, needs)
        };
        described(answer?.stream)
    }

    /// Removes tags, then sets others. Missing tags are ignored.
    pub async fn tag(
        &self,
        name: &StreamName,
        set: BTreeMap<String, String>,
        remove: BTreeSet<String>,
    ) -> Result<StreamDescription, CallError> {
        let request = v1::TagStreamRequest {
            name: name.to_string(),
            set: set.into_iter().collect(),
            remove: remove.into_iter().collect(),
            stream_id: self.stream_id(),
        };
        described(call!(self, Idempotent, tag_stream, request)?.stream)
    }

    /// A stream and its settings.
    pub async fn describe(&self, name: &StreamName) -> Result<StreamDescription, CallError> {
        let request = v1::DescribeStreamRequest { name: name.to_string() };
        described(call!(self, Idempotent, describe_stream, request)?.stream)
    }

    /// All streams, by name.
    pub async fn list(&self) -> Result<Vec<StreamDescription>, CallError> {
        let mut streams = Vec::new();
        let mut page_token = String::new();
        loop {
            let request = v1::ListStreamsRequest { page_size: STREAMS_PER_PAGE, page_token };
            let page = call!(self, Idempotent, list_streams, request)?;
            for stream in page.streams {
                streams.push(stream.try_into()?);
            }
            page_token = page.next_page_token;
            if page_token.is_empty() {
                return Ok(streams);
            }
        }
    }

    /// The shards that pass a filter, by id.
    pub async fn list_shards(&self, name: &StreamName, which: ListShards) -> Result<Vec<ShardDescription>, CallError> {
        let mut shards: Vec<ShardDescription> = Vec::new();
        loop {
            let request = v1::ListShardsRequest {
                name: name.to_string(),
                filter: which.filter.into(),
                timestamp_ms: which.time.0,
                exclusive_start_shard_id: shards.last().map(|shard| shard.id.to_string()).unwrap_or_default(),
                page_size: SHARDS_PER_PAGE,
            };
            let page = call!(self, Idempotent, list_shards, request)?;
            let progress = !page.shards.is_empty();
            for shard in page.shards {
                shards.push(shard.try_into()?);
            }
            if !(page.has_more && progress) {
                return Ok(shards);
            }
        }
    }

    /// Splits an open shard at `at`, or in the middle.
    pub async fn split(
        &self,
        name: &StreamName,
        shard: ShardId,
        at: Option<HashKey>,
    ) -> Result<Vec<ShardDescription>, CallError> {
        let request = v1::SplitShardRequest {
            name: name.to_string(),
            shard_id: shard.to_string(),
            new_starting_hash_key: at.map(|key| key.to_string()).unwrap_or_default(),
            kinesis_rules: self.by_kinesis_rules(),
            stream_id: self.stream_id(),
        };
        let children = call!(self, NotIdempotent, split_shard, request)?.children;
        children.into_iter().map(|child| child.try_into().map_err(CallError::from)).collect()
    }

    /// Merges two open shards with adjacent ranges.
    pub async fn merge(
        &self,
        name: &StreamName,
        lower: ShardId,
        upper: ShardId,
    ) -> Result<ShardDescription, CallError> {
        let request = v1::MergeShardsRequest {
            name: name.to_string(),
            shard_id: lower.to_string(),
            adjacent_shard_id: upper.to_string(),
            kinesis_rules: self.by_kinesis_rules(),
            stream_id: self.stream_id(),
        };
        let child = call!(self, NotIdempotent, merge_shards, request)?.child;
        Ok(child
            .ok_or_else(|| {
                CallError::BadAnswer("the child shard of the merge is missing from the response".to_owned())
            })?
            .try_into()?)
    }

    /// Starts to split and merge until the stream has `target` shards of about equal size.
    pub async fn scale(&self, name: &StreamName, target: u32) -> Result<ScaleProgress, CallError> {
        let request = v1::UpdateShardCountRequest {
            name: name.to_string(),
            target_shard_count: target,
            kinesis_rules: self.by_kinesis_rules(),
            stream_id: self.stream_id(),
        };
        let answer = call!(self, NotIdempotent, update_shard_count, request)?;
        Ok(ScaleProgress { current: answer.current_shard_count, target: answer.target_shard_count })
    }

    /// Starts to add partitions to a topic until it has so many, or to convert a stream into a topic. The stream's settings
    /// show the new number once all shards have it, and the change is complete when the stream is active again.
    pub async fn set_partitions(&self, name: &StreamName, partitions: Partitions) -> Result<(), CallError> {
        let request =
            v1::SetPartitionsRequest { name: name.to_string(), partitions: partitions.0, stream_id: self.stream_id() };
        let needs = Some((FeatureLevel::OWNERSHIP, "changes of partitions"));
        call!(self, Idempotent, set_partitions, request, needs).map(drop)
    }

    /// Changes the retention.
    pub async fn set_retention(&self, name: &StreamName, hours: u32) -> Result<StreamDescription, CallError> {
        self.change_retention(name, hours, RetentionChange::Set).await
    }

    /// Changes the retention in one direction. A value in the other direction is refused.
    pub async fn change_retention(
        &self,
        name: &StreamName,
        hours: u32,
        change: RetentionChange,
    ) -> Result<StreamDescription, CallError> {
        let change = match change {
            RetentionChange::Set => v1::RetentionChange::Unspecified,
            RetentionChange::Increase => v1::RetentionChange::Increase,
            RetentionChange::Decrease => v1::RetentionChange::Decrease,
        };
        let request = v1::UpdateRetentionRequest {
            name: name.to_string(),
            retention_hours: hours,
            change: change.into(),
            stream_id: self.stream_id(),
        };
        described(call!(self, Idempotent, update_retention, request)?.stream)
    }

    /// Whether a stream of this name exists.
    pub async fn exists(&self, name: &StreamName) -> Result<bool, CallError> {
        match self.describe(name).await {
            Ok(_) => Ok(true),
            Err(error) if error.reason() == Some(Reason::StreamNotFound) => Ok(false),
            Err(error) => Err(error),
        }
    }
}

fn described(stream: Option<v1::StreamSummary>) -> Result<StreamDescription, CallError> {
    let stream = stream.ok_or_else(|| CallError::BadAnswer("the stream is missing from the response".to_owned()))?;
    Ok(stream.try_into()?)
}
