//! Translates between Kafka's topic settings and the settings of a stream. Pure.
//!
//! Holds: a retention is only ever rounded up, and setting a value that was described changes nothing that is in force.

use std::borrow::Cow;

use thalweg_access::cut_for_log;
use thalweg_catalog::{
    CLEANUP_POLICY, Edit, KAFKA_SETTINGS, KafkaPatch, KafkaSetting, KafkaSettings, KafkaType, MAX_MESSAGE_BYTES,
    NewStream, RETENTION_BYTES, RETENTION_MS, SizeLimit, Stream, StreamPatch, StreamSettings, WhenFull,
    check_kafka_setting, kafka_retention_hours,
};
use thalweg_types::limits::{
    RECORD_BYTES_DEFAULT_MAX, RECORD_BYTES_MAX, RETENTION_HOURS_UNLIMITED, TOPIC_RETENTION_HOURS_DEFAULT,
};
use thalweg_types::{Partitions, StreamName, visible};

use crate::failure::{Code, Failure, Result};

const HOUR_MS: u64 = 3_600_000;
/// Kafka always keeps a partition's newest segment, so a tiny `retention.bytes` does not delete records at once there.
const PARTITION_BYTES_MIN: u64 = 1024 * 1024;
const MESSAGE_BYTES_MIN: u64 = 1024;
const MIN_INSYNC_REPLICAS: &str = "min.insync.replicas";

/// A change of one setting.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Change<'v> {
    Set(&'v str),
    /// Restores the default.
    Delete,
    /// Adds items to a list.
    Append(&'v str),
    /// Removes items from a list.
    Subtract(&'v str),
}

/// One setting as it is in force.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Described<'c> {
    pub(super) name: &'c str,
    pub(super) value: Cow<'c, str>,
    pub(super) is_override: bool,
}

/// Everything about a stream that Kafka's settings can read or change.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct TopicConfigs {
    pub(super) settings: StreamSettings,
    pub(super) replication: u32,
    pub(super) retention_hours: u32,
    record_bytes_max: u32,
}

impl TopicConfigs {
    /// A new topic with the default settings.
    pub(super) fn new(partitions: Partitions, replication: u32) -> TopicConfigs {
        TopicConfigs {
            settings: StreamSettings { partitions: Some(partitions), ..StreamSettings::default() },
            replication,
            retention_hours: TOPIC_RETENTION_HOURS_DEFAULT,
            record_bytes_max: RECORD_BYTES_DEFAULT_MAX as u32,
        }
    }

    pub(super) fn of(stream: &Stream) -> TopicConfigs {
        TopicConfigs {
            settings: stream.settings.clone(),
            replication: stream.replication,
            retention_hours: stream.retention_hours,
            record_bytes_max: stream.record_bytes_max,
        }
    }

    pub(super) fn partitions(&self) -> u32 {
        self.settings.partitions.map_or(1, |partitions| partitions.0)
    }

    /// The settings after these changes.
    pub(super) fn changed(&self, changes: &[(&str, Change<'_>)]) -> Result<TopicConfigs> {
        let mut next = self.clone();
        if let Some(hours) = next.settings.kafka.take_deferred_retention() {
            next.retention_hours = hours;
        }
        for (name, change) in changes {
            next.change(name, *change).map_err(|why| refused(name, *change, &why))?;
        }
        next.follow_cleanup_policy();
        let checked = self.settings.kafka.check_change_to(&next.settings.kafka).and_then(|()| next.settings.check());
        checked.map_err(|refusal| Code::InvalidConfig.because(refusal.to_string()))?;
        Ok(next)
    }

    /// The settings after a request that lists all overrides, so that the others return to their defaults.
    pub(super) fn replaced(&self, changes: &[(&str, Change<'_>)]) -> Result<TopicConfigs> {
        let is_listed = |name: &str| changes.iter().any(|(listed, _)| *listed == name);
        let forbids_deletion = self.settings.kafka.forbids_deletion();
        if (forbids_deletion || self.settings.kafka.is_compacted()) && !is_listed(CLEANUP_POLICY) {
            return Err(Code::InvalidConfig.because(
                "AlterConfigs resets every setting that it omits, so this topic would start to delete \
                 records: include `cleanup.policy`, or use IncrementalAlterConfigs",
            ));
        }
        // If the request omits the retention, the unlimited one that the policy has caused stays, and a deferred one ends.
        let mut kept = self.clone();
        kept.settings.kafka.values.remove(RETENTION_MS);
        let stays = |name: &str| is_listed(name) || (forbids_deletion && name == RETENTION_MS);
        let omitted = self.described().into_iter().filter(|setting| setting.is_override && !stays(setting.name));
        let mut all: Vec<(&str, Change<'_>)> = omitted.map(|setting| (setting.name, Change::Delete)).collect();
        all.extend_from_slice(changes);
        kept.changed(&all)
    }

    /// Leaves out what nodes of an earlier release cannot store, as long as it has no effect.
    pub(super) fn for_older_nodes(mut self) -> TopicConfigs {
        if !self.settings.kafka.has_effect() {
            self.settings.kafka = KafkaSettings::default();
        }
        self
    }

    fn change(&mut self, name: &str, change: Change<'_>) -> Result<(), String> {
        match change {
            Change::Set(value) => self.set(name, value.trim()),
            // MirrorMaker deletes every setting that has its default at the source, whether or not it is known here.
            Change::Delete => {
                if let Some(setting) = KafkaSetting::named(name).filter(|_| KafkaSettings::is_native(name)) {
                    self.set(name, setting.default)?;
                }
                self.settings.kafka.values.remove(name);
                self.settings.kafka.explicit.remove(name);
                Ok(())
            }
            Change::Append(items) | Change::Subtract(items) => {
                let Some(setting) = KafkaSetting::named(name).filter(|setting| setting.kind.is_list()) else {
                    return Err("append and subtract apply only to a list: use set instead".to_owned());
                };
                let current = self.value(setting).into_owned();
                let list = match change {
                    Change::Append(_) => format!("{current},{items}"),
                    _ => {
                        let removed: Vec<&str> = KafkaType::items(items).collect();
                        KafkaType::items(&current).filter(|item| !removed.contains(item)).collect::<Vec<_>>().join(",")
                    }
                };
                self.set(name, &list)
            }
        }
    }

    fn set(&mut self, name: &str, value: &str) -> Result<(), String> {
        check_kafka_setting(name, value)?;
        // A negative number means "no limit".
        let limit = value.parse::<u64>().ok();
        match name {
            RETENTION_MS => self.retention_hours = kafka_retention_hours(value),
            MAX_MESSAGE_BYTES => {
                let bytes = limit.unwrap_or_default().clamp(MESSAGE_BYTES_MIN, RECORD_BYTES_MAX as u64);
                self.record_bytes_max = bytes as u32;
            }
            // The limit may be an operator's, which refuses writes or is not a multiple of the partition count.
            RETENTION_BYTES if limit == self.partition_bytes() => {}
            RETENTION_BYTES if self.settings.size_limit.is_some_and(|limit| limit.when_full == WhenFull::Refuse) => {
                return Err("the topic has a size limit that refuses writes, and this setting would make it delete \
                            records instead: change that limit with `thalweg stream change --max-size --when-full`"
                    .to_owned());
            }
            RETENTION_BYTES => {
                let partitions = self.partitions();
                self.settings.size_limit = limit.map(|bytes| size_limit(bytes.max(PARTITION_BYTES_MIN), partitions));
            }
            _ => {
                let is_list = KafkaType::of(name).is_some_and(KafkaType::is_list);
                let value = if is_list { normalized(value) } else { value.to_owned() };
                self.settings.kafka.values.insert(name.to_owned(), value);
                return Ok(());
            }
        }
        self.settings.kafka.explicit.insert(name.to_owned());
        Ok(())
    }

    /// As in Kafka, the retention is only stored until the policy contains `delete`. A size limit has no effect in any
    /// compacted topic, because dropping the oldest entries of the log would destroy the base.
    fn follow_cleanup_policy(&mut self) {
        let forbids_deletion = self.settings.kafka.forbids_deletion();
        if forbids_deletion {
            let hours = std::mem::replace(&mut self.retention_hours, RETENTION_HOURS_UNLIMITED);
            let is_override =
                hours != TOPIC_RETENTION_HOURS_DEFAULT || self.settings.kafka.explicit.contains(RETENTION_MS);
            if is_override && hours != RETENTION_HOURS_UNLIMITED {
                self.settings.kafka.defer_retention(hours);
            }
        }
        if forbids_deletion || self.settings.kafka.is_compacted() {
            self.settings.size_limit.take_if(|limit| limit.when_full == WhenFull::DropOldest);
        }
    }

    /// Each partition's share of a size limit that deletes records.
    fn partition_bytes(&self) -> Option<u64> {
        let limit = self.settings.size_limit.filter(|limit| limit.when_full == WhenFull::DropOldest)?;
        Some((limit.bytes / u64::from(self.partitions())).min(i64::MAX as u64))
    }

    /// The size limit for another partition count, if the limit was given per partition.
    pub(super) fn size_limit_for(&self, partitions: Partitions) -> Option<SizeLimit> {
        let bytes = self.partition_bytes().filter(|_| self.settings.kafka.explicit.contains(RETENTION_BYTES))?;
        Some(size_limit(bytes, partitions.0))
    }

    fn value(&self, setting: &KafkaSetting) -> Cow<'_, str> {
        let stored = self.settings.kafka.values.get(setting.name);
        let number = match setting.name {
            RETENTION_MS if stored.is_none() => Some(self.retention_hours)
                .filter(|hours| *hours != RETENTION_HOURS_UNLIMITED)
                .map(|hours| u64::from(hours) * HOUR_MS),
            RETENTION_BYTES => self.partition_bytes(),
            MAX_MESSAGE_BYTES => Some(u64::from(self.record_bytes_max)),
            // A write always waits for a majority, which satisfies any lower minimum and no higher one.
            MIN_INSYNC_REPLICAS => {
                let majority = u64::from(self.replication / 2 + 1);
                Some(stored.and_then(|given| given.parse::<u64>().ok()).map_or(majority, |given| given.min(majority)))
            }
            _ => return Cow::Borrowed(stored.map_or(setting.default, String::as_str)),
        };
        number.map_or(Cow::Borrowed("-1"), |number| Cow::Owned(number.to_string()))
    }

    /// All settings of Kafka, and then those of other vendors that were given.
    pub(super) fn described(&self) -> Vec<Described<'_>> {
        let kafka = &self.settings.kafka;
        let mut described = Vec::new();
        for setting in KAFKA_SETTINGS {
            let value = self.value(setting);
            let is_given = kafka.values.contains_key(setting.name) || kafka.explicit.contains(setting.name);
            // Without `delete` in the cleanup policy, the unlimited retention is not a choice.
            let is_implied = setting.name == RETENTION_MS && kafka.forbids_deletion();
            let is_override =
                is_given || (KafkaSettings::is_native(setting.name) && value != setting.default && !is_implied);
            described.push(Described { name: setting.name, value, is_override });
        }
        for (name, value) in kafka.values.iter().filter(|(name, _)| KafkaSetting::named(name).is_none()) {
            described.push(Described { name, value: Cow::Borrowed(value), is_override: true });
        }
        described
    }

    /// The change from these settings to `next`, except for the retention.
    pub(super) fn patch_to(&self, next: &TopicConfigs) -> StreamPatch {
        StreamPatch {
            kafka: KafkaPatch::between(&self.settings.kafka, &next.settings.kafka),
            record_bytes_max: Some(next.record_bytes_max).filter(|bytes| *bytes != self.record_bytes_max),
            size_limit: match next.settings.size_limit {
                same if same == self.settings.size_limit => Edit::Keep,
                Some(limit) => Edit::Set(limit),
                None => Edit::Clear,
            },
            ..StreamPatch::default()
        }
    }

    /// The stream for a new topic. It has a shard for each node, if it has as many partitions.
    pub(super) fn new_stream(&self, name: StreamName, nodes: u32) -> NewStream {
        NewStream {
            replication: self.replication,
            retention_hours: self.retention_hours,
            record_bytes_max: self.record_bytes_max,
            settings: Box::new(self.settings.clone()),
            ..NewStream::named(name, self.partitions().min(nodes.max(1)))
        }
    }
}

fn size_limit(partition_bytes: u64, partitions: u32) -> SizeLimit {
    SizeLimit { bytes: partition_bytes.saturating_mul(partitions.into()), when_full: WhenFull::DropOldest }
}

/// The items of a list in their order, without spaces and repetitions.
fn normalized(list: &str) -> String {
    let mut seen = std::collections::BTreeSet::new();
    KafkaType::items(list).filter(|item| seen.insert(*item)).collect::<Vec<_>>().join(",")
}

fn refused(name: &str, change: Change<'_>, why: &str) -> Failure {
    let value = match change {
        Change::Set(value) | Change::Append(value) | Change::Subtract(value) => value,
        Change::Delete => "",
    };
    Code::InvalidConfig.because(format!("`{}={}`: {why}", visible(cut_for_log(name)), visible(cut_for_log(value))))
}

#[cfg(test)]
#[path = "configs_test.rs"]
mod configs_test;
