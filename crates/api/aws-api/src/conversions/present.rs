//! Converts streams, shards and consumers to structures of the API.

use thalweg_aws_protocol::arn::{ConsumerArn, StreamArn};
use thalweg_aws_protocol::{Struct, Value};
use thalweg_catalog::{FanOutConsumer, Shard, Stream};
use thalweg_types::limits::RETENTION_HOURS_MAX;
use thalweg_types::{HashRange, ShardId, StreamName};

use crate::Gateway;
use crate::actions::encryption;
use crate::call::Call;
use crate::conversions::settings;

/// The ARN of a stream, in the region of the request.
pub(crate) fn stream_arn(call: &Call, stream: &Stream) -> StreamArn {
    arn_of(call, &stream.name)
}

/// The ARN for a stream name, whether the stream exists or not.
pub(crate) fn arn_of(call: &Call, name: &StreamName) -> StreamArn {
    StreamArn {
        partition: "aws".to_owned(),
        region: call.region.clone(),
        account: call.account.to_string(),
        stream: name.clone(),
    }
}

/// The ARN of a consumer, in the region of the request.
pub(crate) fn consumer_arn(call: &Call, stream: &Stream, consumer: &FanOutConsumer) -> ConsumerArn {
    stream_arn(call, stream).consumer(&consumer.name, consumer.created_at.secs())
}

/// The members that both descriptions of a stream have in common.
pub(crate) fn stream(gateway: &Gateway, call: &Call, stream: &Stream) -> Struct {
    let key = encryption::key_id(gateway, stream);
    Struct::new()
        .with("StreamName", stream.name.local())
        .with("StreamARN", stream_arn(call, stream).to_string())
        .with("StreamStatus", stream.status.as_str())
        .with("StreamModeDetails", mode(stream))
        .with("RetentionPeriodHours", stream.retention_hours.min(RETENTION_HOURS_MAX))
        .with("StreamCreationTimestamp", stream.created_at)
        .with("EnhancedMonitoring", Value::from_iter([Struct::new().with("ShardLevelMetrics", metrics(stream))]))
        .with("EncryptionType", if key.is_some() { "KMS" } else { "NONE" })
        .with_some("KeyId", key)
}

/// A stream's mode.
pub(crate) fn mode(stream: &Stream) -> Struct {
    Struct::new().with("StreamMode", settings::mode_name(stream.settings.mode))
}

/// The names of the shard-level metrics that are enabled.
pub(crate) fn metrics(stream: &Stream) -> Value {
    stream.settings.monitoring.iter().map(|metric| metric.as_str()).collect()
}

/// A shard with its parents. An open shard has no ending sequence number, which is how clients recognise it.
pub(crate) fn shard(shard: &Shard) -> Struct {
    let numbers = Struct::new()
        .with("StartingSequenceNumber", shard.starting().to_string())
        .with_some("EndingSequenceNumber", shard.ending().map(|number| number.to_string()));
    Struct::new()
        .with("ShardId", shard.id.to_string())
        .with_some("ParentShardId", shard.parent().map(|id| id.to_string()))
        .with_some("AdjacentParentShardId", shard.adjacent_parent().map(|id| id.to_string()))
        .with("HashKeyRange", hash_range(shard.range))
        .with("SequenceNumberRange", numbers)
}

/// A range of hash keys, both ends inclusive.
fn hash_range(range: HashRange) -> Struct {
    Struct::new().with("StartingHashKey", range.start().to_string()).with("EndingHashKey", range.end().to_string())
}

/// The children of a closed shard, each with all its parents, which KCL checks.
pub(crate) fn children(stream: &Stream, parent: ShardId) -> Vec<Value> {
    let child = |child: &Shard| {
        let parents: Value = child.parents.iter().map(|parent| parent.to_string()).collect();
        Struct::new()
            .with("ShardId", child.id.to_string())
            .with("ParentShards", parents)
            .with("HashKeyRange", hash_range(child.range))
    };
    stream.children_of(parent).into_iter().map(|shard| Value::Struct(child(shard))).collect()
}

/// An enhanced fan-out consumer. It is active as soon as it is registered.
pub(crate) fn consumer(call: &Call, stream: &Stream, consumer: &FanOutConsumer) -> Struct {
    Struct::new()
        .with("ConsumerName", consumer.name.as_str())
        .with("ConsumerARN", consumer_arn(call, stream, consumer).to_string())
        .with("ConsumerStatus", "ACTIVE")
        .with("ConsumerCreationTimestamp", consumer.created_at)
}

/// Tags as a list of pairs.
pub(crate) fn tags<'t>(tags: impl IntoIterator<Item = (&'t String, &'t String)>) -> Value {
    tags.into_iter().map(|(key, value)| Struct::new().with("Key", key.as_str()).with("Value", value.as_str())).collect()
}
