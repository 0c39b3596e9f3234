//! The settings that a topic has under Kafka's names, and the rules of compacted topics.
//!
//! Three of Kafka's settings are other names for settings of every stream: the retention, the size limit and the maximum
//! record size. Their values are not stored here, so that they cannot disagree. The exception is a *deferred* retention: a
//! `retention.ms` that has no effect yet, because the cleanup policy lacks `delete`.
//!
//! Holds: only a topic has such settings. If its cleanup policy lacks `delete`, its retention is unlimited. A compacted
//! topic never drops records at a size limit.

pub(crate) mod compaction;
pub(crate) mod table;

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use thalweg_types::limits::{RETENTION_HOURS_MIN, RETENTION_HOURS_UNLIMITED, TOPIC_RETENTION_HOURS_MAX};

use self::table::{
    CLEANUP_POLICY, KafkaType, MAX_MESSAGE_BYTES, RETENTION_BYTES, RETENTION_MS, TIMESTAMP_TYPE, check_kafka_setting,
};
use crate::{Refusal, StreamMode, StreamSettings, WhenFull};

/// Most bytes of the names and values of a topic's Kafka settings together.
const KAFKA_SETTINGS_BYTES_MAX: usize = 8 * 1024;
/// Most characters of a name or a value that a refusal quotes.
const QUOTED_CHARS_MAX: usize = 100;
const HOUR_MS: u64 = 3_600_000;

/// The Kafka settings that were given for a topic.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct KafkaSettings {
    /// The values by name, except for those that are settings of every stream. See [`KafkaSettings::may_store`].
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub values: BTreeMap<String, String>,
    /// Which of `retention.ms`, `retention.bytes` and `max.message.bytes` were given. Kafka's tools see these as
    /// overrides even if they have their default values.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub explicit: BTreeSet<String>,
}

/// A change of [`KafkaSettings`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct KafkaPatch {
    /// The names to remove. They are removed before the others are set.
    pub remove: BTreeSet<String>,
    /// The settings to add or replace. A `cleanup.policy` without `delete` also makes the retention unlimited.
    pub set: KafkaSettings,
}

impl KafkaSettings {
    /// Whether this is Kafka's name for a setting of every stream.
    pub fn is_native(name: &str) -> bool {
        [RETENTION_MS, RETENTION_BYTES, MAX_MESSAGE_BYTES].contains(&name)
    }

    /// Whether [`KafkaSettings::values`] may contain this name. It contains `retention.ms` only while the cleanup policy
    /// keeps that value from taking effect.
    pub fn may_store(&self, name: &str) -> bool {
        !KafkaSettings::is_native(name) || (name == RETENTION_MS && self.forbids_deletion())
    }

    /// Stores a retention that takes effect when the cleanup policy contains `delete`.
    pub fn defer_retention(&mut self, hours: u32) {
        self.explicit.remove(RETENTION_MS);
        self.values.insert(RETENTION_MS.to_owned(), (u64::from(hours) * HOUR_MS).to_string());
    }

    /// Removes the deferred retention, and returns its hours.
    pub fn take_deferred_retention(&mut self) -> Option<u32> {
        let ms = self.values.remove(RETENTION_MS)?;
        self.explicit.insert(RETENTION_MS.to_owned());
        Some(kafka_retention_hours(&ms))
    }

    /// Whether no setting was given.
    pub fn is_empty(&self) -> bool {
        self.values.is_empty() && self.explicit.is_empty()
    }

    /// The cleanup policy, as it was given.
    pub fn cleanup_policy(&self) -> &str {
        self.values.get(CLEANUP_POLICY).map_or("delete", String::as_str)
    }

    /// Whether the cleanup policy contains `compact`. Every record then needs a key.
    pub fn is_compacted(&self) -> bool {
        KafkaType::items(self.cleanup_policy()).any(|item| item == "compact")
    }

    /// Whether the cleanup policy lacks `delete`, so that nothing may delete the last record of a key.
    pub fn forbids_deletion(&self) -> bool {
        KafkaType::items(self.cleanup_policy()).all(|item| item != "delete")
    }

    /// Whether the node's clock replaces the timestamps of Kafka's producers.
    pub fn uses_append_time(&self) -> bool {
        self.values.get(TIMESTAMP_TYPE).is_some_and(|value| value == "LogAppendTime")
    }

    /// Whether the topic would behave differently without these settings. Most are only stored and described.
    pub fn has_effect(&self) -> bool {
        self.is_compacted() || self.forbids_deletion() || self.uses_append_time()
    }

    fn check(&self) -> Result<(), Refusal> {
        let bytes: usize = self.values.iter().map(|(name, value)| name.len() + value.len()).sum();
        if bytes > KAFKA_SETTINGS_BYTES_MAX {
            return refuse(format!(
                "the topic's Kafka settings total {bytes} bytes, which exceeds the maximum of \
                 {KAFKA_SETTINGS_BYTES_MAX}: remove some"
            ));
        }
        for (name, value) in &self.values {
            let checked = match self.may_store(name) {
                true => check_kafka_setting(name, value),
                false => Err("remove this setting, and set the stream's retention, size limit or maximum record size \
                              instead"
                    .to_owned()),
            };
            checked.or_else(|why| refuse(format!("`{}={}`: {why}", quoted(name), quoted(value))))?;
        }
        match self.explicit.iter().find(|name| !KafkaSettings::is_native(name)) {
            Some(name) => refuse(format!("the Kafka setting `{}` needs a value", quoted(name))),
            None => Ok(()),
        }
    }

    /// Checks that the stream may be trimmed.
    pub fn check_trim(&self) -> Result<(), Refusal> {
        if !self.is_compacted() {
            return self.check_deletion();
        }
        refuse(
            "a compacted topic cannot be trimmed: write a tombstone to delete a key, or use \
             `cleanup.policy=compact,delete` with a shorter retention or with `kafka-delete-records`",
        )
    }

    /// Checks that records may be deleted, by a trim or by a limited retention.
    fn check_deletion(&self) -> Result<(), Refusal> {
        if !self.forbids_deletion() {
            return Ok(());
        }
        refuse(format!(
            "a topic with `cleanup.policy={}` keeps the last record of every key, so its retention must be unlimited \
             and it cannot be trimmed: to delete old records, set `cleanup.policy=compact,delete` first",
            self.cleanup_policy()
        ))
    }

    /// Checks that the cleanup policy allows this retention.
    pub(crate) fn check_retention(&self, hours: u32) -> Result<(), Refusal> {
        if hours == RETENTION_HOURS_UNLIMITED { Ok(()) } else { self.check_deletion() }
    }

    /// Checks that the cleanup policy allows tiering, if the stream is tiered or has been.
    pub(crate) fn check_tiering(&self, is_tiered: bool) -> Result<(), Refusal> {
        match is_tiered && self.is_compacted() {
            true => refuse("a topic cannot be both compacted and tiered: use a separate topic for each"),
            false => Ok(()),
        }
    }
}

impl KafkaPatch {
    /// The change that turns `before` into `after`.
    pub fn between(before: &KafkaSettings, after: &KafkaSettings) -> KafkaPatch {
        let removed = before.values.keys().filter(|name| !after.values.contains_key(*name));
        let remove = BTreeSet::from_iter(removed.chain(before.explicit.difference(&after.explicit)).cloned());
        // A removal affects both collections, and `retention.ms` can be in either.
        let removal = KafkaPatch { remove, set: KafkaSettings::default() };
        let kept = removal.applied_to(before);
        let values = after.values.iter().filter(|(name, value)| kept.values.get(*name) != Some(*value));
        let set = KafkaSettings {
            values: values.map(|(name, value)| (name.clone(), value.clone())).collect(),
            explicit: &after.explicit - &kept.explicit,
        };
        KafkaPatch { set, ..removal }
    }

    /// Whether it changes nothing.
    pub fn is_empty(&self) -> bool {
        self.remove.is_empty() && self.set.is_empty()
    }

    /// Whether it sets or removes the cleanup policy.
    pub fn changes_policy(&self) -> bool {
        self.remove.contains(CLEANUP_POLICY) || self.set.values.contains_key(CLEANUP_POLICY)
    }

    /// If the change makes a deferred retention due, also removes that setting and returns its hours. The caller sets them
    /// as the stream's retention after the change.
    pub fn release_retention(&mut self, current: &KafkaSettings) -> Option<u32> {
        let mut next = self.applied_to(current);
        if next.forbids_deletion() {
            return None;
        }
        let hours = next.take_deferred_retention()?;
        self.remove.insert(RETENTION_MS.to_owned());
        self.set.explicit.insert(RETENTION_MS.to_owned());
        Some(hours)
    }

    /// The settings after the change. They are not checked yet.
    pub fn applied_to(&self, current: &KafkaSettings) -> KafkaSettings {
        let mut next = current.clone();
        next.values.retain(|name, _| !self.remove.contains(name));
        next.explicit.retain(|name| !self.remove.contains(name));
        next.values.extend(self.set.values.clone());
        next.explicit.extend(self.set.explicit.clone());
        next
    }
}

impl StreamSettings {
    /// Checks the Kafka settings, and that the other settings fit them.
    pub(crate) fn check_kafka(&self) -> Result<(), Refusal> {
        if self.kafka.is_empty() {
            return Ok(());
        }
        if self.partitions.is_none() {
            return refuse("only a topic has Kafka settings: give the stream partitions first");
        }
        self.kafka.check()?;
        self.kafka.check_tiering(self.keep_local_secs.is_some())?;
        let drops = self.size_limit.is_some_and(|limit| limit.when_full == WhenFull::DropOldest);
        if drops && (self.kafka.is_compacted() || self.kafka.forbids_deletion()) {
            return refuse(format!(
                "a topic with `cleanup.policy={}` cannot drop its oldest records at a size limit, because one of them \
                 may be the last record of its key: configure it to refuse writes when full, or remove the limit",
                self.kafka.cleanup_policy()
            ));
        }
        if self.kafka.is_compacted() && self.mode == StreamMode::OnDemand {
            return refuse("a compacted topic cannot be on-demand: use provisioned mode, and `thalweg stream scale`");
        }
        Ok(())
    }
}

/// The shortest retention that keeps records for a valid value of `retention.ms`. A negative value means "no limit".
pub fn kafka_retention_hours(ms: &str) -> u32 {
    let hours = ms.parse::<u64>().ok().and_then(|ms| u32::try_from(ms.div_ceil(HOUR_MS)).ok());
    let limited = hours.filter(|hours| *hours <= TOPIC_RETENTION_HOURS_MAX);
    limited.map_or(RETENTION_HOURS_UNLIMITED, |hours| hours.max(RETENTION_HOURS_MIN))
}

fn refuse(problem: impl Into<String>) -> Result<(), Refusal> {
    Err(Refusal::TopicSetting { problem: problem.into() })
}

fn quoted(text: &str) -> String {
    text.chars().take(QUOTED_CHARS_MAX).flat_map(char::escape_debug).collect()
}

#[cfg(test)]
mod tests {
    use proptest::collection::{btree_map, btree_set};
    use proptest::prelude::*;

    use super::*;

    fn any_settings() -> impl Strategy<Value = KafkaSettings> {
        (btree_map("[a-d]", "[0-2]", 0..4), btree_set("[c-f]", 0..3))
            .prop_map(|(values, explicit)| KafkaSettings { values, explicit })
    }

    proptest! {
        #[test]
        fn the_patch_between_two_settings_turns_one_into_the_other(before in any_settings(), after in any_settings()) {
            let patch = KafkaPatch::between(&before, &after);
            prop_assert_eq!(patch.is_empty(), before == after);
            prop_assert_eq!(patch.applied_to(&before), after);
        }

        #[test]
        fn a_retention_is_never_rounded_down(ms in prop_oneof![0..1u64 << 43, 0..=i64::MAX as u64]) {
            let hours = kafka_retention_hours(&ms.to_string());
            prop_assert!(hours == RETENTION_HOURS_UNLIMITED || u64::from(hours) * HOUR_MS >= ms);
        }
    }
}
