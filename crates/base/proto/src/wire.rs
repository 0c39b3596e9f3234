//! Conversions between messages and the settings, consumers and account values of the catalog.
//!
//! The client and the controller's services both convert here. These functions check the form of a
//! message; the catalog decides whether a value is allowed. An enum value that this version does not
//! know is refused, because a guessed default would change a stream in a way that was not asked for.

use std::collections::BTreeSet;

use thalweg_catalog::{
    AccountPatch, AccountSettings, Catalog, Commitment, ConsumerGroup, ConsumerPatch, ConsumerRef, Distribution, Edit,
    FanOutConsumer, GroupStart, KafkaPatch, KafkaSettings, LimitsProfile, ShardLimits, ShardMetric, SizeLimit,
    StreamMode, StreamPatch, StreamSettings, Traffic, UnhandledRecords, VideoPatch, VideoSettings, WhenFull,
};
use thalweg_types::{Partitions, StreamName, UnixMillis};

use crate::errors::{Reason, WireError};
use crate::v1;

type Result<T> = std::result::Result<T, WireError>;

/// Maps an enum of the catalog to one on the wire and back, where 0 is unspecified.
macro_rules! words {
    ($to:ident, $from:ident, $ours:ident, $what:literal, [$($word:ident),* $(,)?]) => {
        fn $to(word: $ours) -> v1::$ours {
            match word { $($ours::$word => v1::$ours::$word,)* }
        }

        fn $from(word: i32) -> Result<Option<$ours>> {
            match v1::$ours::try_from(word) {
                Ok(v1::$ours::Unspecified) => Ok(None),
                $(Ok(v1::$ours::$word) => Ok(Some($ours::$word)),)*
                Err(_) => Err(invalid(format!("unsupported {} value {word}", $what))),
            }
        }
    };
}

words!(to_mode, mode, StreamMode, "stream mode", [Provisioned, OnDemand]);
words!(to_when_full, when_full, WhenFull, "`when_full`", [Refuse, DropOldest]);
words!(to_distribution, distribution, Distribution, "distribution", [UserPartitionKey, Auto]);
words!(
    to_metric,
    metric,
    ShardMetric,
    "shard-level metric",
    [
        IncomingBytes,
        IncomingRecords,
        OutgoingBytes,
        OutgoingRecords,
        WriteProvisionedThroughputExceeded,
        ReadProvisionedThroughputExceeded,
        IteratorAgeMilliseconds,
    ]
);

/// The message for a stream's settings.
pub fn to_settings(settings: &StreamSettings) -> v1::StreamSettings {
    v1::StreamSettings {
        mode: to_mode(settings.mode).into(),
        tags: settings.tags.clone().into_iter().collect(),
        encryption_key: settings.encryption_key.clone().unwrap_or_default(),
        metrics: to_metrics(&settings.monitoring),
        warm_mibps: settings.warm_mibps.unwrap_or(0),
        distribution: to_distribution(settings.distribution).into(),
        policy: settings.policy.clone().unwrap_or_default(),
        limits: Some(to_limits(&settings.limits)),
        size_limit: settings.size_limit.map(to_size_limit),
        video: settings.video.clone().map(to_video),
        keep_local_seconds: settings.keep_local_secs.unwrap_or_default(),
        partitions: settings.partitions.map_or(0, |partitions| partitions.0),
        kafka: to_kafka(&settings.kafka),
        mode_changes_ms: settings.mode_changes.iter().map(|time| time.0).collect(),
    }
}

/// Parses a stream's settings of a message; absent ones have their defaults.
pub fn settings(message: v1::StreamSettings) -> Result<StreamSettings> {
    Ok(StreamSettings {
        mode: mode(message.mode)?.unwrap_or_default(),
        tags: message.tags.into_iter().collect(),
        encryption_key: present(message.encryption_key),
        monitoring: metrics(&message.metrics)?,
        warm_mibps: (message.warm_mibps > 0).then_some(message.warm_mibps),
        distribution: distribution(message.distribution)?.unwrap_or_default(),
        policy: present(message.policy),
        limits: limits(message.limits)?.unwrap_or_default(),
        size_limit: size_limit(message.size_limit.unwrap_or_default())?,
        video: message.video.map(video),
        keep_local_secs: Some(message.keep_local_seconds).filter(|secs| *secs > 0),
        partitions: (message.partitions > 0).then_some(Partitions(message.partitions)),
        kafka: kafka(message.kafka),
        mode_changes: message.mode_changes_ms.into_iter().map(UnixMillis).collect(),
    })
}

/// The message for a requested change of settings.
pub fn to_patch(patch: &StreamPatch) -> v1::StreamPatch {
    v1::StreamPatch {
        mode: patch.mode.map(to_mode).unwrap_or_default().into(),
        encryption_key: to_text_edit(&patch.encryption_key),
        enable_metrics: to_metrics(&patch.enable_metrics),
        disable_metrics: to_metrics(&patch.disable_metrics),
        warm_mibps: match patch.warm_mibps {
            Edit::Keep => None,
            Edit::Clear => Some(0),
            Edit::Set(mibps) => Some(mibps),
        },
        distribution: patch.distribution.map(to_distribution).unwrap_or_default().into(),
        policy: to_text_edit(&patch.policy),
        limits: patch.limits.as_ref().map(to_limits),
        record_bytes_max: patch.record_bytes_max,
        replication: patch.replication,
        video: patch.video.clone().map(to_video_patch),
        remove_kafka: patch.kafka.remove.iter().cloned().collect(),
        set_kafka: to_kafka(&patch.kafka.set),
        keep_local_seconds: match patch.keep_local_secs {
            Edit::Keep => None,
            Edit::Clear => Some(0),
            Edit::Set(secs) => Some(secs),
        },
        size_limit: match patch.size_limit {
            Edit::Keep => None,
            Edit::Clear => Some(v1::SizeLimit::default()),
            Edit::Set(limit) => Some(to_size_limit(limit)),
        },
    }
}

/// Parses the requested change of a stream's settings.
pub fn patch(message: v1::StreamPatch) -> Result<StreamPatch> {
    Ok(StreamPatch {
        mode: mode(message.mode)?,
        encryption_key: text_edit(message.encryption_key),
        enable_metrics: metrics(&message.enable_metrics)?,
        disable_metrics: metrics(&message.disable_metrics)?,
        warm_mibps: match message.warm_mibps {
            None => Edit::Keep,
            Some(0) => Edit::Clear,
            Some(mibps) => Edit::Set(mibps),
        },
        distribution: distribution(message.distribution)?,
        policy: text_edit(message.policy),
        limits: limits(message.limits)?,
        record_bytes_max: message.record_bytes_max,
        replication: message.replication,
        video: message.video.map(video_patch),
        kafka: KafkaPatch { remove: message.remove_kafka.into_iter().collect(), set: kafka(message.set_kafka) },
        keep_local_secs: match message.keep_local_seconds {
            None => Edit::Keep,
            Some(0) => Edit::Clear,
            Some(secs) => Edit::Set(secs),
        },
        size_limit: match message.size_limit {
            None => Edit::Keep,
            Some(limit) => size_limit(limit)?.map_or(Edit::Clear, Edit::Set),
        },
    })
}

fn to_kafka(settings: &KafkaSettings) -> Option<v1::KafkaSettings> {
    (!settings.is_empty()).then(|| v1::KafkaSettings {
        values: settings.values.clone().into_iter().collect(),
        explicit: settings.explicit.iter().cloned().collect(),
    })
}

fn kafka(message: Option<v1::KafkaSettings>) -> KafkaSettings {
    let v1::KafkaSettings { values, explicit } = message.unwrap_or_default();
    KafkaSettings { values: values.into_iter().collect(), explicit: explicit.into_iter().collect() }
}

fn to_video(settings: VideoSettings) -> v1::VideoSettings {
    let VideoSettings { device_name, media_type, version, retention_hours } = settings;
    v1::VideoSettings { device_name, media_type, version, retention_hours }
}

fn video(message: v1::VideoSettings) -> VideoSettings {
    let v1::VideoSettings { device_name, media_type, version, retention_hours } = message;
    VideoSettings { device_name, media_type, version, retention_hours }
}

fn to_video_patch(patch: VideoPatch) -> v1::VideoPatch {
    let VideoPatch { expected_version, device_name, media_type, retention_hours } = patch;
    v1::VideoPatch { expected_version, device_name, media_type, retention_hours }
}

fn video_patch(message: v1::VideoPatch) -> VideoPatch {
    let v1::VideoPatch { expected_version, device_name, media_type, retention_hours } = message;
    VideoPatch { expected_version, device_name, media_type, retention_hours }
}

fn to_size_limit(limit: SizeLimit) -> v1::SizeLimit {
    v1::SizeLimit { bytes: limit.bytes, when_full: to_when_full(limit.when_full).into() }
}

fn size_limit(message: v1::SizeLimit) -> Result<Option<SizeLimit>> {
    let when_full = when_full(message.when_full)?.unwrap_or_default();
    Ok((message.bytes > 0).then_some(SizeLimit { bytes: message.bytes, when_full }))
}

/// The message for what a reader has not handled.
pub fn to_unhandled(UnhandledRecords { group, records, has_more }: UnhandledRecords) -> v1::UnhandledRecords {
    v1::UnhandledRecords { group, records, has_more }
}

/// What a reader has not handled, of a message.
pub fn unhandled(v1::UnhandledRecords { group, records, has_more }: v1::UnhandledRecords) -> UnhandledRecords {
    UnhandledRecords { group, records, has_more }
}

fn to_metrics<'m>(metrics: impl IntoIterator<Item = &'m ShardMetric>) -> Vec<i32> {
    metrics.into_iter().map(|metric| to_metric(*metric).into()).collect()
}

fn metrics<C: FromIterator<ShardMetric>>(message: &[i32]) -> Result<C> {
    let known = |word: &i32| metric(*word)?.ok_or_else(|| invalid("a shard-level metric is unspecified"));
    message.iter().map(known).collect()
}

fn to_limits(limits: &LimitsProfile) -> v1::Limits {
    let (kind, custom) = match limits {
        LimitsProfile::Unlimited => (v1::LimitsKind::Unlimited, None),
        LimitsProfile::Kinesis => (v1::LimitsKind::Kinesis, None),
        LimitsProfile::Custom(limits) => (v1::LimitsKind::Custom, Some(to_shard_limits(limits))),
    };
    v1::Limits { kind: kind.into(), custom }
}

/// The message for the limits of each shard.
pub fn to_shard_limits(limits: &ShardLimits) -> v1::ShardLimits {
    v1::ShardLimits {
        write_bytes_per_second: limits.write_bytes_per_second,
        write_records_per_second: limits.write_records_per_second,
        read_bytes_per_second: limits.read_bytes_per_second,
        read_calls_per_second: limits.read_calls_per_second,
    }
}

/// Parses the limits of a message; without them there are none.
fn limits(message: Option<v1::Limits>) -> Result<Option<LimitsProfile>> {
    let Some(message) = message else { return Ok(None) };
    Ok(match v1::LimitsKind::try_from(message.kind) {
        Ok(v1::LimitsKind::Unspecified) => None,
        Ok(v1::LimitsKind::Unlimited) => Some(LimitsProfile::Unlimited),
        Ok(v1::LimitsKind::Kinesis) => Some(LimitsProfile::Kinesis),
        Ok(v1::LimitsKind::Custom) => {
            let custom = message.custom.unwrap_or_default();
            Some(LimitsProfile::Custom(ShardLimits {
                write_bytes_per_second: custom.write_bytes_per_second,
                write_records_per_second: custom.write_records_per_second,
                read_bytes_per_second: custom.read_bytes_per_second,
                read_calls_per_second: custom.read_calls_per_second,
            }))
        }
        Err(_) => return Err(invalid(format!("unsupported limits preset {}", message.kind))),
    })
}

/// The message for a consumer.
pub fn to_consumer(consumer: &FanOutConsumer) -> v1::FanOutConsumer {
    v1::FanOutConsumer {
        name: consumer.name.clone(),
        created_ms: consumer.created_at.0,
        tags: consumer.tags.clone().into_iter().collect(),
        policy: consumer.policy.clone().unwrap_or_default(),
    }
}

/// Parses the consumer of a message.
pub fn consumer(message: v1::FanOutConsumer) -> FanOutConsumer {
    FanOutConsumer {
        name: message.name,
        created_at: UnixMillis(message.created_ms),
        tags: message.tags.into_iter().collect(),
        policy: present(message.policy),
    }
}

/// The consumer that a request names.
pub fn consumer_ref(name: String, created_second: u64) -> ConsumerRef {
    ConsumerRef { name, created_second: (created_second > 0).then_some(created_second) }
}

/// What a request wants to change about a consumer.
pub fn consumer_patch(request: &v1::UpdateConsumerRequest) -> ConsumerPatch {
    ConsumerPatch {
        set_tags: request.set_tags.clone().into_iter().collect(),
        remove_tags: request.remove_tags.iter().cloned().collect(),
        policy: text_edit(request.policy.clone()),
    }
}

/// Encodes the edit of a text: absent keeps it, empty removes it.
pub fn to_text_edit(edit: &Edit<String>) -> Option<String> {
    match edit {
        Edit::Keep => None,
        Edit::Clear => Some(String::new()),
        Edit::Set(text) => Some(text.clone()),
    }
}

fn text_edit(message: Option<String>) -> Edit<String> {
    match message {
        None => Edit::Keep,
        Some(text) if text.is_empty() => Edit::Clear,
        Some(text) => Edit::Set(text),
    }
}

/// The message for a consumer group.
pub fn to_group(stream: &StreamName, group: &ConsumerGroup) -> v1::Group {
    v1::Group {
        name: group.name.clone(),
        stream_name: stream.to_string(),
        start: Some(to_group_start(group.start)),
        start_ms: group.since.map_or(0, |time| time.0),
        created_ms: group.created_at.0,
        generation: group.generation,
        first_start: group.first_start.map(to_group_start),
        filter: group.filter.clone().unwrap_or_default(),
        is_kafka: group.is_kafka,
    }
}

/// Parses the consumer group of a message.
pub fn group(message: v1::Group) -> ConsumerGroup {
    ConsumerGroup {
        name: message.name,
        generation: message.generation,
        start: group_start(message.start),
        since: (message.start_ms > 0).then_some(UnixMillis(message.start_ms)),
        created_at: UnixMillis(message.created_ms),
        first_start: message.first_start.map(|start| group_start(Some(start))),
        shard_starts: Default::default(),
        filter: Some(message.filter).filter(|filter| !filter.is_empty()),
        job: None,
        is_kafka: message.is_kafka,
        creator: None,
        moved_at: None,
    }
}

/// The message for the start of a consumer group.
pub fn to_group_start(start: GroupStart) -> v1::GroupStart {
    use v1::group_start::At;
    let at = match start {
        GroupStart::TrimHorizon => At::TrimHorizon(true),
        GroupStart::Latest => At::Latest(true),
        GroupStart::At(time) => At::AtTimestampMs(time.0),
    };
    v1::GroupStart { at: Some(at) }
}

/// Parses the start of a consumer group; by default the oldest records.
pub fn group_start(message: Option<v1::GroupStart>) -> GroupStart {
    use v1::group_start::At;
    match message.and_then(|start| start.at) {
        None | Some(At::TrimHorizon(_)) => GroupStart::TrimHorizon,
        Some(At::Latest(_)) => GroupStart::Latest,
        Some(At::AtTimestampMs(time)) => GroupStart::At(UnixMillis(time)),
    }
}

/// The message for what holds for all streams together.
pub fn to_account(catalog: &Catalog) -> v1::AccountSettings {
    let AccountSettings { commitment, on_demand_streams_max } = *catalog.account();
    let millis = |time: Option<UnixMillis>| time.map_or(0, |time| time.0);
    v1::AccountSettings {
        commitment: Some(v1::Commitment {
            started_ms: millis(commitment.started_at),
            ended_ms: millis(commitment.ended_at),
        }),
        on_demand_streams_max,
        shards_max: catalog.shard_limit(),
    }
}

/// Parses the settings of the account.
pub fn account(message: &v1::AccountSettings) -> AccountSettings {
    let time = |millis: u64| (millis > 0).then_some(UnixMillis(millis));
    let commitment = message.commitment.unwrap_or_default();
    AccountSettings {
        commitment: Commitment { started_at: time(commitment.started_ms), ended_at: time(commitment.ended_ms) },
        on_demand_streams_max: message.on_demand_streams_max,
    }
}

/// The message for a requested change of the account's settings.
pub fn to_account_patch(patch: &AccountPatch) -> v1::UpdateAccountRequest {
    v1::UpdateAccountRequest {
        commitment: patch.commitment,
        on_demand_streams_max: patch.on_demand_streams_max,
        shards_max: patch.shards_max,
    }
}

/// Parses the requested change of the account's settings.
pub fn account_patch(message: &v1::UpdateAccountRequest) -> AccountPatch {
    AccountPatch {
        commitment: message.commitment,
        on_demand_streams_max: message.on_demand_streams_max,
        shards_max: message.shards_max,
    }
}

/// Parses what an access key may do.
pub fn allowed_actions(restricted: bool, actions: Vec<String>) -> Option<BTreeSet<String>> {
    restricted.then(|| actions.into_iter().collect())
}

/// Parses the patterns of stream names to which an access key is limited.
pub fn allowed_streams(patterns: Vec<String>) -> Option<BTreeSet<String>> {
    (!patterns.is_empty()).then(|| patterns.into_iter().collect())
}

fn present(text: String) -> Option<String> {
    (!text.is_empty()).then_some(text)
}

fn invalid(message: impl Into<String>) -> WireError {
    WireError::new(Reason::InvalidArgument, message)
}

/// What is written in a second, as a field of a message.
pub fn to_traffic(Traffic { bytes, records }: Traffic) -> Option<v1::Traffic> {
    Some(v1::Traffic { bytes, records })
}

/// What is written in a second; nothing if the field is absent.
pub fn traffic(field: Option<v1::Traffic>) -> Traffic {
    let v1::Traffic { bytes, records } = field.unwrap_or_default();
    Traffic { bytes, records }
}

#[cfg(test)]
#[path = "wire_test.rs"]
mod wire_test;
