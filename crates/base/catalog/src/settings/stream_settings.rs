//! The settings of a stream apart from its shards: mode, tags, limits, policy and others.
//!
//! [`StreamSettings`] are the settings in force, and [`StreamPatch`] is a requested change. The checks
//! here are pure. [`crate::apply`] decides which change is allowed at which time.
//!
//! Holds for settings in the catalog: each part is within its own bound, and only on-demand streams have
//! warm throughput or record placement by the service.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use thalweg_types::limits::{RETENTION_HOURS_MAX, RETENTION_HOURS_UNLIMITED};
use thalweg_types::{Partitions, UnixMillis};

use crate::settings::tiering::TIERING_SECS_MAX;
use crate::streams::size::SIZE_LIMIT_BYTES_MIN;
use crate::{
    FeatureLevel, KafkaPatch, KafkaSettings, LimitsProfile, Refusal, ShardMetric, SizeLimit, Stream, VideoPatch,
    VideoSettings, WhenFull, tags,
};

/// Most characters in the name of an encryption key.
pub(crate) const ENCRYPTION_KEY_CHARS_MAX: usize = 2_048;
/// Most bytes of a resource policy.
pub(crate) const POLICY_BYTES_MAX: usize = 20 * 1024;
/// Largest warm throughput of a stream in MiB a second: 10 GiB a second.
pub(crate) const WARM_MIBPS_MAX: u32 = 10_240;
/// The period in which Kinesis limits the number of certain changes.
pub(crate) const RULE_DAY_MS: u64 = 24 * 3_600_000;
/// Changes of mode that Kinesis allows for a stream within 24 hours.
pub(crate) const MODE_CHANGES_PER_DAY_MAX: usize = 2;

/// The settings of a stream apart from its shards.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct StreamSettings {
    /// How the number of shards is chosen.
    pub mode: StreamMode,
    /// The user's tags; at most 50.
    pub tags: BTreeMap<String, String>,
    /// Selects the encryption key. Until encryption is enabled in the cluster, it only marks the stream.
    pub encryption_key: Option<String>,
    /// The enabled shard-level metrics.
    pub monitoring: BTreeSet<ShardMetric>,
    /// The write throughput for which an on-demand stream has to be ready, in MiB a second.
    pub warm_mibps: Option<u32>,
    /// How the shard of a record is chosen.
    pub distribution: Distribution,
    /// Resource policy, exactly as it was written.
    pub policy: Option<String>,
    /// The limits of each shard.
    pub limits: LimitsProfile,
    /// When the mode was changed, rising. At most as many as the rules of Kinesis count within a day.
    pub mode_changes: Vec<UnixMillis>,
    /// How many bytes the stream may hold.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub size_limit: Option<SizeLimit>,
    /// Set for a video stream, from its creation on.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub video: Option<VideoSettings>,
    /// How long records stay on the disks before they are tiered; `None` for as long as they are retained.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub keep_local_secs: Option<u64>,
    /// Set for a topic.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub partitions: Option<Partitions>,
    /// The settings that a topic has under Kafka's names.
    #[serde(skip_serializing_if = "KafkaSettings::is_empty")]
    pub kafka: KafkaSettings,
}

/// How the number of a stream's shards is chosen.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum StreamMode {
    /// By the user.
    #[default]
    Provisioned,
    /// By the cluster, from the observed traffic.
    OnDemand,
}

/// How the shard of a record is chosen.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Distribution {
    /// By the record's partition key or explicit hash key.
    #[default]
    UserPartitionKey,
    /// By the service, evenly. Keys are stored but do not determine the shard. Only for on-demand streams.
    Auto,
}

/// Whether the rules that Kinesis sets for billing and protection also apply to a request.
///
/// They do not apply to the native API. The Kinesis front asks for them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Rules {
    /// Only the rules that protect the cluster.
    #[default]
    Free,
    /// Also the rules of Kinesis: a scaling between half and double the shard count, ten times a day;
    /// two changes of mode a day; no reshards of on-demand streams by users; warm throughput only with
    /// the account's commitment.
    Kinesis,
}

impl Rules {
    pub(crate) fn are_free(&self) -> bool {
        *self == Rules::Free
    }
}

/// A change of an optional value.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Edit<T> {
    /// Keeps the value.
    #[default]
    Keep,
    /// Removes the value.
    Clear,
    /// Sets the value.
    Set(T),
}

impl<T: Clone> Edit<T> {
    pub(crate) fn keeps(&self) -> bool {
        matches!(self, Edit::Keep)
    }

    /// The value after the edit.
    pub fn applied_to(&self, current: &Option<T>) -> Option<T> {
        match self {
            Edit::Keep => current.clone(),
            Edit::Clear => None,
            Edit::Set(value) => Some(value.clone()),
        }
    }
}

/// A requested change of settings. Absent fields stay as they are. Tags have a command of their own.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct StreamPatch {
    /// The new mode. A change away from on-demand also clears the warm throughput.
    pub mode: Option<StreamMode>,
    /// The new encryption key, or none.
    pub encryption_key: Edit<String>,
    /// Shard-level metrics to add.
    pub enable_metrics: BTreeSet<ShardMetric>,
    /// Shard-level metrics to remove. They are removed after the others are added.
    pub disable_metrics: BTreeSet<ShardMetric>,
    /// The new warm throughput, or none.
    pub warm_mibps: Edit<u32>,
    /// The new way to choose the shard of a record.
    pub distribution: Option<Distribution>,
    /// The new resource policy, or none.
    pub policy: Edit<String>,
    /// The new limits of each shard.
    pub limits: Option<LimitsProfile>,
    /// The new bound on the size of a record, data and partition key together.
    pub record_bytes_max: Option<u32>,
    /// The new number of replicas that a shard should have.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub replication: Option<u32>,
    /// The new size limit, or none.
    #[serde(skip_serializing_if = "Edit::keeps")]
    pub size_limit: Edit<SizeLimit>,
    /// A change that only a video stream takes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub video: Option<VideoPatch>,
    /// How long records stay on the disks from now on. What is tiered stays so.
    #[serde(skip_serializing_if = "Edit::keeps")]
    pub keep_local_secs: Edit<u64>,
    /// A change of a topic's Kafka settings.
    #[serde(skip_serializing_if = "KafkaPatch::is_empty")]
    pub kafka: KafkaPatch,
}

impl StreamPatch {
    /// The settings after the change at `now`. They are not checked yet.
    pub(crate) fn applied_to(&self, stream: &Stream, now: UnixMillis) -> Result<StreamSettings, Refusal> {
        let mut next = self.preview(&stream.settings);
        if next.mode != stream.settings.mode {
            note_within_day(&mut next.mode_changes, now, MODE_CHANGES_PER_DAY_MAX);
        }
        if let Some(video) = &self.video {
            next.video = Some(video.applied_to(stream)?);
        }
        Ok(next)
    }

    /// The settings after the change, as far as they follow from the current ones alone: without a change of the video
    /// settings, and without the time of a change of mode. They are not checked yet.
    pub fn preview(&self, current: &StreamSettings) -> StreamSettings {
        let mut next = current.clone();
        next.mode = self.mode.unwrap_or(current.mode);
        if next.mode != current.mode {
            // Warm throughput has no meaning if the user chooses the number of shards.
            next.warm_mibps = next.warm_mibps.filter(|_| next.mode == StreamMode::OnDemand);
        }
        next.encryption_key = self.encryption_key.applied_to(&current.encryption_key);
        next.monitoring.extend(&self.enable_metrics);
        next.monitoring.retain(|metric| !self.disable_metrics.contains(metric));
        next.warm_mibps = self.warm_mibps.applied_to(&next.warm_mibps);
        next.distribution = self.distribution.unwrap_or(current.distribution);
        next.policy = self.policy.applied_to(&current.policy);
        next.limits = self.limits.unwrap_or(current.limits);
        next.size_limit = self.size_limit.applied_to(&current.size_limit);
        next.keep_local_secs = self.keep_local_secs.applied_to(&current.keep_local_secs);
        next.kafka = self.kafka.applied_to(&current.kafka);
        next
    }

    /// Whether it may be sent again if its outcome is unknown. A change that expects a version would then be refused,
    /// although it was applied.
    pub fn is_idempotent(&self) -> bool {
        self.video.as_ref().is_none_or(|video| video.expected_version.is_none())
    }

    /// The retention that it puts in force, if it names one.
    pub(crate) fn retention_hours(&self) -> Option<u32> {
        if self.kafka.set.forbids_deletion() {
            return Some(RETENTION_HOURS_UNLIMITED);
        }
        self.video.as_ref()?.kept_hours()
    }

    /// The names of the changed settings. Their values are left out, because a policy may be long.
    pub(crate) fn changed_settings(&self) -> Vec<String> {
        self.touched().into_iter().map(|(name, _)| name.to_owned()).collect()
    }

    /// The level from which on all nodes understand the change. Older ones would ignore a field that they do not know.
    pub fn feature_level(&self) -> FeatureLevel {
        self.touched().into_iter().map(|(_, level)| level).max().unwrap_or(FeatureLevel::FIRST)
    }

    /// The names of the changed settings, and the level from which on all nodes know each.
    fn touched(&self) -> Vec<(&'static str, FeatureLevel)> {
        const FIRST: FeatureLevel = FeatureLevel::FIRST;
        let StreamPatch {
            mode,
            encryption_key,
            enable_metrics,
            disable_metrics,
            warm_mibps,
            distribution,
            policy,
            limits,
            record_bytes_max,
            replication,
            size_limit,
            video,
            keep_local_secs,
            kafka,
        } = self;
        let settings = [
            (mode.is_some(), "mode", FIRST),
            (*encryption_key != Edit::Keep, "encryption key", FIRST),
            (!enable_metrics.is_empty() || !disable_metrics.is_empty(), "shard-level metrics", FIRST),
            (*warm_mibps != Edit::Keep, "warm throughput", FIRST),
            (distribution.is_some(), "distribution", FIRST),
            (*policy != Edit::Keep, "policy", FIRST),
            (limits.is_some(), "limits", FIRST),
            (record_bytes_max.is_some(), "largest record", FIRST),
            (replication.is_some(), "replicas", FeatureLevel::NAMED_PEERS),
            (!size_limit.keeps(), "size limit", FeatureLevel::MANAGED_JOBS),
            (video.is_some(), "video", FeatureLevel::MANAGED_JOBS),
            (!keep_local_secs.keeps(), "tiering", FeatureLevel::MANAGED_JOBS),
            (!kafka.is_empty(), "Kafka settings", FeatureLevel::OWNERSHIP),
            (self.retention_hours().is_some(), "retention", FeatureLevel::MANAGED_JOBS),
        ];
        settings.into_iter().filter(|(is_touched, ..)| *is_touched).map(|(_, name, level)| (name, level)).collect()
    }
}

/// The level from which on all nodes accept this retention.
pub fn retention_level(hours: u32) -> FeatureLevel {
    if hours > RETENTION_HOURS_MAX { FeatureLevel::OWNERSHIP } else { FeatureLevel::FIRST }
}

impl StreamSettings {
    /// The level from which on all nodes understand a stream with these settings and this retention.
    pub fn feature_level_with(&self, retention_hours: u32) -> FeatureLevel {
        // Every version refuses a long retention for a stream that is not a topic.
        let retention = self.partitions.map_or(FeatureLevel::FIRST, |_| retention_level(retention_hours));
        self.feature_level().max(retention)
    }

    /// The level from which on all nodes understand these settings.
    pub(crate) fn feature_level(&self) -> FeatureLevel {
        if !self.kafka.is_empty() {
            return FeatureLevel::OWNERSHIP;
        }
        let is_new = self.size_limit.is_some() || self.video.is_some() || self.keep_local_secs.is_some();
        if is_new || self.partitions.is_some() { FeatureLevel::MANAGED_JOBS } else { FeatureLevel::FIRST }
    }

    /// Checks that each part is within its bounds and that the parts fit together.
    pub fn check(&self) -> Result<(), Refusal> {
        tags::check(&self.tags)?;
        check_encryption_key(self.encryption_key.as_deref())?;
        check_policy(self.policy.as_deref())?;
        self.limits.check()?;
        self.check_kafka()?;
        if let Some(limit) = self.size_limit.filter(|limit| limit.bytes < SIZE_LIMIT_BYTES_MIN) {
            return Err(Refusal::SizeLimit { given: limit.bytes });
        }
        if let Some(given_secs) = self.keep_local_secs.filter(|secs| !(1..=TIERING_SECS_MAX).contains(secs)) {
            return Err(Refusal::TieringDuration { given_secs });
        }
        let drops = self.size_limit.is_some_and(|limit| limit.when_full == WhenFull::DropOldest);
        if drops && self.keep_local_secs.is_some() {
            return Err(Refusal::TieringDrops);
        }
        let on_demand = self.mode == StreamMode::OnDemand;
        match self.warm_mibps {
            Some(given) if given > WARM_MIBPS_MAX => return Err(Refusal::WarmThroughput { given }),
            Some(_) if !on_demand => return Err(Refusal::WarmThroughputMode),
            _ => {}
        }
        if self.distribution == Distribution::Auto && !on_demand { Err(Refusal::DistributionMode) } else { Ok(()) }
    }
}

fn check_encryption_key(key: Option<&str>) -> Result<(), Refusal> {
    let chars = key.map_or(1, |key| key.chars().count());
    if (1..=ENCRYPTION_KEY_CHARS_MAX).contains(&chars) { Ok(()) } else { Err(Refusal::EncryptionKey { chars }) }
}

/// Checks that a policy is not empty and not too long. The component that enforces it checks its content.
pub(crate) fn check_policy(policy: Option<&str>) -> Result<(), Refusal> {
    let bytes = policy.map_or(1, str::len);
    if (1..=POLICY_BYTES_MAX).contains(&bytes) { Ok(()) } else { Err(Refusal::Policy { bytes }) }
}

/// Number of `times` within the 24 hours before `now`, or after it.
pub(crate) fn within_day(times: &[UnixMillis], now: UnixMillis) -> usize {
    times.iter().filter(|time| time.0.saturating_add(RULE_DAY_MS) > now.0).count()
}

/// Adds `now`, and removes the times that no rule counts any more. Keeps the times rising.
pub(crate) fn note_within_day(times: &mut Vec<UnixMillis>, now: UnixMillis, counted_max: usize) {
    let last = times.last().copied().unwrap_or_default();
    times.push(now.max(last));
    times.retain(|time| time.0.saturating_add(RULE_DAY_MS) > now.0);
    let surplus = times.len().saturating_sub(counted_max);
    times.drain(..surplus);
}
