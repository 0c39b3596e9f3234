//! Streams.

use std::time::Duration;

use serde_json::{Value, json};
use thalweg_client::quotas::QuotaCounts;
use thalweg_client::sizes::{SizeLimit, WhenFull};
use thalweg_client::{
    CallError, CreateStream, Distribution, Durability, KafkaPatch, KafkaSettings, LimitsProfile, ShardLimits,
    ShardMetric, StreamDescription, StreamMode, StreamName, StreamPatch, StreamSettings, StreamStatus, Streams,
    VideoPatch, VideoSettings,
};
use thalweg_types::Partitions;
use thalweg_types::limits::{
    PARTITIONS_MAX, RECORD_BYTES_DEFAULT_MAX, RECORD_BYTES_MAX, RETENTION_HOURS_MAX, RETENTION_HOURS_MIN,
    RETENTION_HOURS_UNLIMITED, TOPIC_RETENTION_HOURS_MAX,
};

use super::forms::{self, TAGS, edit};
use super::{Kind, Listed, Needed, Settled, Table, refuse, storage};
use crate::setting::{Form, Rule, Setting, UNLIMITED_MS, setting};
use crate::values::{Typed, Values, removed};
use crate::{Action, ApplyError, Cluster, Step};

const HOUR_MS: u64 = 3_600_000;
/// The Kafka setting that a topic stores only while its cleanup policy lacks `delete`.
const DEFERRED_RETENTION: &str = "retention.ms";
/// A value that only the cluster describes, and that no file contains: whether the stream encrypts its new records.
pub(crate) const IS_ENCRYPTED: &str = "is_encrypted";
/// How long a step waits for the shards of a stream, and how often it looks.
const ACTIVE_TIMEOUT: Duration = Duration::from_secs(600);
const ACTIVE_INTERVAL: Duration = Duration::from_millis(100);

const SHARD_LIMITS: &[Setting] = &[
    setting("write_bytes", Form::Size),
    setting("write_records", Form::Number(1, u32::MAX)),
    setting("read_bytes", Form::Size),
    setting("read_calls", Form::Number(1, u32::MAX)),
];
const SETTINGS: &[Setting] = &[
    setting("shards", Form::Number(1, 100_000)).with(Rule::Kept),
    setting("video", Form::Flag).with(Rule::Fixed),
    setting("partitions", Form::Number(1, PARTITIONS_MAX)).with(Rule::Kept),
    // Kafka's programs set these on their own topics, and rely on them.
    setting("kafka_settings", Form::Map(&Form::Text)).with(Rule::Kept),
    setting("device_name", Form::Text),
    setting("media_type", Form::Text),
    setting("asked_retention_hours", Form::Number(0, RETENTION_HOURS_MIN - 1)),
    setting("retention", Form::Retention),
    setting("keep_local", Form::Time),
    setting("replication", Form::Number(1, 7)).with(Rule::Kept),
    setting("durability", Form::Choice(&["fsync", "os"])).with(Rule::Fixed),
    setting("mode", Form::Choice(&["provisioned", "on-demand"])),
    setting("distribution", Form::Choice(&["user-partition-key", "auto"])),
    setting("warm_throughput", Form::Number(0, 10_240)),
    setting("max_record_size", Form::Size),
    setting("max_size", Form::Size),
    setting("when_full", Form::Choice(&["refuse", "drop-oldest"])),
    setting("limits", Form::Choice(&["unlimited", "kinesis"])),
    setting("shard_limits", Form::Record(SHARD_LIMITS)),
    setting("shard_metrics", Form::List(&Form::Parsed(metric))),
    setting("encryption_key", Form::Text),
    setting("policy", Form::Json),
    TAGS,
];

pub(super) const TABLE: Table = Table {
    name: |given| forms::stream(given).map(|name| name.to_string()).map_err(|error| error.to_string()),
    defaults,
    settle,
    check,
    implied,
    lost_with_it: "all its records",
    ..Table::new("stream", "streams", SETTINGS)
};

fn metric(given: &str) -> Result<String, String> {
    given.parse::<ShardMetric>().map(|metric| metric.to_string()).map_err(|error| error.to_string())
}

fn defaults(values: &Values) -> Values {
    json!({
        "retention": if kafka(values).forbids_deletion() { UNLIMITED_MS } else { 24 * HOUR_MS },
        "durability": "fsync",
        "mode": "provisioned",
        "distribution": "user-partition-key",
        "max_record_size": 1 << 20,
        "when_full": "refuse",
        "limits": "unlimited",
    })
}

fn settle(before: &Values, after: &mut Values) -> Settled {
    // The cluster chooses the shards of an on-demand stream.
    if after["mode"] == "on-demand" && !before.is_null() {
        after["shards"] = before["shards"].clone();
    }
    after[IS_ENCRYPTED] = before[IS_ENCRYPTED].clone();
    after["shard_metrics"] = json!(settings(after).monitoring);
    kafka(before).check_change_to(&kafka(after)).map_err(|refusal| ("kafka_settings", refusal.to_string()))?;
    settle_deferred_retention(before, after);
    let is_topic = !after["partitions"].is_null();
    let is_unlimited = after["retention"] == UNLIMITED_MS;
    let has_retention_up_to = |max: u32| hours(after).is_some_and(|hours| (RETENTION_HOURS_MIN..=max).contains(&hours));
    let kafka = kafka(after);
    let is_video = after["video"] == true;
    let has_small_records = after["max_record_size"].as_u64() < Some(RECORD_BYTES_DEFAULT_MAX as u64);
    refuse(&[
        (!is_video && !after["device_name"].text().is_empty(), "device_name", "`device_name` needs `video: true`"),
        (!is_video && !after["media_type"].text().is_empty(), "media_type", "`media_type` needs `video: true`"),
        (
            !after["asked_retention_hours"].is_null() && (!is_video || hours(after) != Some(RETENTION_HOURS_MIN)),
            "asked_retention_hours",
            "`asked_retention_hours` is valid only for a video stream with a `retention` of 24h",
        ),
        (is_video && after["shards"].count() > Some(1), "shards", "a video stream must have exactly one shard"),
        (is_video && is_topic, "partitions", "a video stream cannot have partitions"),
        (
            after["partitions"].count() < before["partitions"].count(),
            "partitions",
            "`partitions` is lower than in the cluster, and partitions can only be added: raise it, or leave it out",
        ),
        (!is_topic && !kafka.is_empty(), "kafka_settings", "`kafka_settings` needs `partitions`"),
        (
            kafka.values.keys().any(|name| !kafka.may_store(name)),
            "kafka_settings",
            "write retention.ms as `retention`, retention.bytes as `max_size`, and max.message.bytes as `max_record_size`",
        ),
        (
            after["partitions"].count().is_some_and(|partitions| Some(partitions) < after["shards"].count()),
            "shards",
            "a topic cannot have more shards than `partitions`: lower `shards`, or raise `partitions`",
        ),
        (is_video && after["mode"] == "on-demand", "mode", "a video stream must use the provisioned mode"),
        (
            is_video && has_small_records,
            "max_record_size",
            "the maximum record size of a video stream is fixed at 1MiB",
        ),
        (
            is_video && settings(after).limits != LimitsProfile::Unlimited,
            "video",
            "a video stream cannot have throughput limits: use `max_size` instead",
        ),
        (
            !is_topic && !has_retention_up_to(RETENTION_HOURS_MAX),
            "retention",
            "`retention` must be between 24h and 365d, in whole hours; only a topic may keep records for longer",
        ),
        (
            !is_unlimited && !has_retention_up_to(TOPIC_RETENTION_HOURS_MAX),
            "retention",
            "`retention` must be between 24h and 100 years, in whole hours, or `unlimited`",
        ),
        (
            !is_unlimited && kafka.forbids_deletion(),
            "retention",
            "the topic's `cleanup.policy` does not include `delete`, so its retention is unlimited: omit \
             `retention`, or set `cleanup.policy: compact,delete` under `kafka_settings`",
        ),
        (
            after["keep_local"].as_u64().is_some_and(|millis| !storage::is_duration(millis)),
            "keep_local",
            "`keep_local` must be between 1s and 365d, in whole seconds",
        ),
        (
            !after["keep_local"].is_null() && after["when_full"] != "refuse",
            "when_full",
            "a stream with `keep_local` cannot drop its oldest records, because they are in tiered storage and use \
             no local disk space",
        ),
        (
            after["max_record_size"].as_u64().is_some_and(|bytes| !(1_024..=RECORD_BYTES_MAX as u64).contains(&bytes)),
            "max_record_size",
            "`max_record_size` must be between 1KiB and 10MiB",
        ),
        (after["when_full"] != "refuse" && after["max_size"].is_null(), "when_full", "`when_full` needs `max_size`"),
        (
            after["limits"] != "unlimited" && !after["shard_limits"].is_null(),
            "limits",
            "give either `limits` or `shard_limits`",
        ),
    ])
}

/// The cluster would find these mistakes only after a change of the partitions, which cannot be undone.
fn check(Step { after, .. }: &Step) -> Settled {
    let setting = if kafka(after).is_empty() { "" } else { "kafka_settings" };
    settings(after).check().map_err(|refusal| (setting, refusal.to_string()))
}

fn settle_deferred_retention(before: &Values, after: &mut Values) {
    let mut kafka = kafka(after);
    let Some(given) = kafka.values.get(DEFERRED_RETENTION) else { return };
    let is_valid = given.parse::<i64>().is_ok_and(|ms| ms >= -1);
    let is_new = after["kafka_settings"][DEFERRED_RETENTION] != before["kafka_settings"][DEFERRED_RETENTION];
    if kafka.forbids_deletion() && is_new && is_valid {
        // The Kafka API also rounds the value, and does not store an unlimited one.
        if let Some(hours) = kafka.take_deferred_retention().filter(|hours| *hours != RETENTION_HOURS_UNLIMITED) {
            kafka.defer_retention(hours);
        }
    } else if !kafka.forbids_deletion() && !is_new {
        // A deferred retention ends with the policy that deferred it, and the file's `retention` applies instead.
        kafka.values.remove(DEFERRED_RETENTION);
    }
    after["kafka_settings"] = json!(kafka.values);
}

fn implied(_: &str, values: &Values) -> Needed {
    values["keep_local"].as_u64().map(|_| ("keep_local", Kind::Tiering, storage::NAME.to_owned())).into_iter().collect()
}

fn hours(values: &Values) -> Option<u32> {
    let millis = values["retention"].as_u64().filter(|millis| millis.is_multiple_of(HOUR_MS))?;
    u32::try_from(millis / HOUR_MS).ok()
}

pub(crate) fn kafka(values: &Values) -> KafkaSettings {
    KafkaSettings { values: values["kafka_settings"].pairs(), ..KafkaSettings::default() }
}

/// What a stream with these values uses of its quota; nothing if it does not exist.
pub(crate) fn quota_counts(values: &Values) -> QuotaCounts {
    match values.is_null() {
        true => QuotaCounts::default(),
        false => QuotaCounts::of_stream(values["shards"].count().unwrap_or(1), &settings(values)),
    }
}

/// Whether a file has a stream.
pub(super) fn is_defined(stream: &&StreamDescription) -> bool {
    !stream.name.is_internal() && stream.status != StreamStatus::Deleting
}

pub(super) fn list(streams: &[StreamDescription]) -> Listed {
    streams.iter().filter(is_defined).map(|stream| (stream.name.to_string(), values(stream))).collect()
}

fn values(stream: &StreamDescription) -> Values {
    let settings = &stream.settings;
    let drops = settings.size_limit.is_some_and(|limit| limit.when_full == WhenFull::DropOldest);
    let limits = if let LimitsProfile::Custom(limits) = settings.limits { limits } else { ShardLimits::NONE };
    json!({
        // A stream that is being created or restored has none yet.
        "shards": Some(stream.open_shard_count).filter(|count| *count > 0),
        "video": settings.video.is_some(),
        "partitions": settings.partitions,
        "kafka_settings": settings.kafka.values,
        "device_name": settings.video.as_ref().map(|video| &video.device_name),
        "media_type": settings.video.as_ref().map(|video| &video.media_type),
        "asked_retention_hours": settings.video.as_ref().and_then(|video| video.retention_hours),
        "retention": u64::from(stream.retention_hours) * HOUR_MS,
        "keep_local": settings.keep_local_secs.map(|secs| secs * 1_000),
        "replication": stream.replication,
        "durability": if stream.durability == Durability::Os { "os" } else { "fsync" },
        "mode": if settings.mode == StreamMode::OnDemand { "on-demand" } else { "provisioned" },
        "distribution": if settings.distribution == Distribution::Auto { "auto" } else { "user-partition-key" },
        "warm_throughput": settings.warm_mibps,
        "max_record_size": stream.record_bytes_max,
        "max_size": settings.size_limit.map(|limit| limit.bytes),
        "when_full": if drops { "drop-oldest" } else { "refuse" },
        "limits": if settings.limits == LimitsProfile::Kinesis { "kinesis" } else { "unlimited" },
        "shard_limits": {
            "write_bytes": limits.write_bytes_per_second,
            "write_records": limits.write_records_per_second,
            "read_bytes": limits.read_bytes_per_second,
            "read_calls": limits.read_calls_per_second,
        },
        "shard_metrics": settings.monitoring,
        "encryption_key": settings.encryption_key,
        IS_ENCRYPTED: stream.encryption.key.is_some(),
        "policy": settings.policy,
        "tags": settings.tags,
    })
}

fn settings(values: &Values) -> StreamSettings {
    let when_full = if values["when_full"] == "drop-oldest" { WhenFull::DropOldest } else { WhenFull::Refuse };
    StreamSettings {
        mode: if values["mode"] == "on-demand" { StreamMode::OnDemand } else { StreamMode::Provisioned },
        tags: values["tags"].pairs(),
        encryption_key: values["encryption_key"].as_str().map(str::to_owned),
        monitoring: values["shard_metrics"].texts().iter().filter_map(|metric| metric.parse().ok()).collect(),
        warm_mibps: values["warm_throughput"].count(),
        distribution: if values["distribution"] == "auto" {
            Distribution::Auto
        } else {
            Distribution::UserPartitionKey
        },
        policy: values["policy"].as_str().map(str::to_owned),
        limits: match &values["shard_limits"] {
            Value::Null if values["limits"] == "kinesis" => LimitsProfile::Kinesis,
            Value::Null => LimitsProfile::Unlimited,
            limits => LimitsProfile::Custom(ShardLimits {
                write_bytes_per_second: limits["write_bytes"].as_u64(),
                write_records_per_second: limits["write_records"].count(),
                read_bytes_per_second: limits["read_bytes"].as_u64(),
                read_calls_per_second: limits["read_calls"].count(),
            }),
        },
        mode_changes: Vec::new(),
        video: (values["video"] == true).then(|| VideoSettings {
            device_name: values["device_name"].text(),
            media_type: values["media_type"].text(),
            retention_hours: values["asked_retention_hours"].count(),
            ..VideoSettings::default()
        }),
        size_limit: values["max_size"].as_u64().map(|bytes| SizeLimit { bytes, when_full }),
        keep_local_secs: values["keep_local"].as_u64().map(|millis| millis / 1_000),
        partitions: values["partitions"].count().map(Partitions),
        kafka: kafka(values),
    }
}

pub(super) async fn apply(cluster: &Cluster, step: &Step) -> Result<(), ApplyError> {
    let streams = cluster.client.streams();
    let name = forms::stream(&step.name)?;
    match step.action {
        Action::Delete => return Ok(streams.delete_with_consumers(&name).await?),
        Action::Create => create(&streams, &name, &step.after).await?,
        _ => change(&streams, &name, step).await?,
    }
    if step.sends("encryption_key")
        && let Ok(stream) = streams.describe(&name).await
        && let Some(warning) = stream.encryption.warning(&stream.name, stream.settings.encryption_key.as_deref())
    {
        (cluster.warn)(&warning);
    }
    Ok(())
}

async fn create(streams: &Streams, name: &StreamName, values: &Values) -> Result<(), ApplyError> {
    let wanted = CreateStream {
        shard_count: values["shards"].count(),
        replication: values["replication"].count(),
        retention_hours: hours(values),
        durability: Some(if values["durability"] == "os" { Durability::Os } else { Durability::Fsync }),
        record_bytes_max: values["max_record_size"].count(),
        settings: settings(values),
    };
    match streams.create(name, wanted).await {
        Err(CallError::Refused(error)) if error.is_under_way() => active(streams, name, |_| true).await,
        created => Ok(created.map(drop)?),
    }
}

async fn change(streams: &Streams, name: &StreamName, step: &Step) -> Result<(), ApplyError> {
    let before = settings(&step.before);
    let after = settings(&step.after);
    let changed = |setting: &str| step.after[setting].count().filter(|_| step.sends(setting));
    let patch = StreamPatch {
        mode: (before.mode != after.mode).then_some(after.mode),
        encryption_key: edit(before.encryption_key, after.encryption_key),
        enable_metrics: &after.monitoring - &before.monitoring,
        disable_metrics: &before.monitoring - &after.monitoring,
        warm_mibps: edit(before.warm_mibps, after.warm_mibps),
        distribution: (before.distribution != after.distribution).then_some(after.distribution),
        policy: edit(before.policy, after.policy),
        limits: (before.limits != after.limits).then_some(after.limits),
        record_bytes_max: changed("max_record_size"),
        replication: changed("replication"),
        size_limit: edit(before.size_limit, after.size_limit),
        keep_local_secs: edit(before.keep_local_secs, after.keep_local_secs),
        video: after.video.filter(|video| before.video.as_ref() != Some(video)).map(|video| VideoPatch {
            device_name: Some(video.device_name),
            media_type: Some(video.media_type),
            retention_hours: video
                .retention_hours
                .or(hours(&step.after))
                .filter(|_| step.sends("asked_retention_hours")),
            expected_version: None,
        }),
        kafka: KafkaPatch::between(&before.kafka, &after.kafka),
    };
    // An earlier run may have begun to scale it.
    active(streams, name, |_| true).await?;
    // Only a topic accepts Kafka settings and a long retention.
    if let Some(count) = changed("partitions") {
        streams.set_partitions(name, Partitions(count)).await?;
        active(streams, name, |stream| stream.settings.partitions.is_some_and(|now| now.0 >= count)).await?;
    }
    // The present cleanup policy may forbid the new retention.
    let retention = hours(&step.after).filter(|_| step.sends("retention"));
    if let Some(hours) = retention.filter(|_| !patch.kafka.changes_policy()) {
        streams.set_retention(name, hours).await?;
    }
    if step.sends("tags") {
        streams.tag(name, after.tags, removed(&step.before["tags"], &step.after["tags"])).await?;
    }
    if patch != StreamPatch::default() {
        streams.update(name, &patch).await?;
    }
    // The stream is updating until all its shards use the new key.
    if step.sends("encryption_key") {
        active(streams, name, |_| true).await?;
    }
    if let Some(hours) = retention.filter(|_| patch.kafka.changes_policy()) {
        streams.set_retention(name, hours).await?;
    }
    // New partitions may bring more shards than the plan has shown.
    let may_differ = step.sends("shards") || step.sends("partitions") && after.mode == StreamMode::Provisioned;
    if let Some(shards) = step.after["shards"].count().filter(|_| may_differ)
        && streams.describe(name).await?.open_shard_count != shards
    {
        streams.scale(name, shards).await?;
        active(streams, name, |stream| stream.open_shard_count == shards).await?;
    }
    Ok(())
}

/// Waits until a stream is active and meets a condition.
async fn active(
    streams: &Streams,
    name: &StreamName,
    is_ready: impl Fn(&StreamDescription) -> bool,
) -> Result<(), ApplyError> {
    let deadline = tokio::time::Instant::now() + ACTIVE_TIMEOUT;
    while tokio::time::Instant::now() < deadline {
        let stream = streams.describe(name).await?;
        if stream.status == StreamStatus::Active && is_ready(&stream) {
            return Ok(());
        }
        tokio::time::sleep(ACTIVE_INTERVAL).await;
    }
    Err(ApplyError::Conflict(format!(
        "its shards are not ready yet; `thalweg stream describe {name}` shows their progress"
    )))
}
