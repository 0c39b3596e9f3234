//! The compaction policy of a topic, parsed from its Kafka settings, and the uses that a compacted topic refuses.
//!
//! Holds: a compacted topic stays compacted.

use std::str::FromStr;

use thalweg_types::StreamName;

use super::refuse;
use super::table::KafkaSetting;
use crate::{DeliveryShape, GroupStart, KafkaSettings, Refusal, StreamSettings};

const PERMILLE: u32 = 1_000;

/// How a compacted topic removes records. The default is `cleanup.policy=compact` without other settings.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CompactionPolicy {
    /// Whether the cleanup policy also contains `delete`, so that the retention applies to the last record of a key.
    pub deletes: bool,
    /// `min.compaction.lag.ms`: younger records are not compacted.
    pub min_lag_ms: u64,
    /// `max.compaction.lag.ms`: a record of this age is compacted, however little has been written.
    pub max_lag_ms: u64,
    /// `delete.retention.ms`: how long a tombstone stays after it was first compacted.
    pub tombstone_retention_ms: u64,
    /// `min.cleanable.dirty.ratio` in thousandths: the share of uncompacted bytes at which compaction is worthwhile.
    pub dirty_ratio_permille: u32,
    /// `segment.ms`: the age at which Kafka makes the records of a quiet partition eligible for compaction.
    pub segment_ms: u64,
}

impl CompactionPolicy {
    fn of(settings: &KafkaSettings) -> CompactionPolicy {
        let dirty_ratio: f64 = parsed(settings, "min.cleanable.dirty.ratio");
        CompactionPolicy {
            deletes: !settings.forbids_deletion(),
            min_lag_ms: parsed(settings, "min.compaction.lag.ms"),
            max_lag_ms: parsed(settings, "max.compaction.lag.ms"),
            tombstone_retention_ms: parsed(settings, "delete.retention.ms"),
            dirty_ratio_permille: (dirty_ratio * f64::from(PERMILLE)).round() as u32,
            segment_ms: parsed(settings, "segment.ms"),
        }
    }

    /// How long records stay uncompacted on a node whose `compaction_window` is `least_ms`.
    pub fn window_ms(&self, retention_ms: u64, least_ms: u64) -> u64 {
        // Only a round frees expired records, so a lag that exceeds the retention must not delay it.
        self.min_lag_ms.min(retention_ms).max(least_ms)
    }

    /// Whether the uncompacted bytes have reached the share of the log that `min.cleanable.dirty.ratio` requires.
    pub fn is_dirty_enough(&self, uncompacted_bytes: u64, base_bytes: u64) -> bool {
        let uncompacted = u128::from(uncompacted_bytes);
        let total = uncompacted + u128::from(base_bytes);
        uncompacted > 0 && uncompacted * u128::from(PERMILLE) >= total * u128::from(self.dirty_ratio_permille)
    }
}

impl Default for CompactionPolicy {
    fn default() -> CompactionPolicy {
        let kafka_defaults = CompactionPolicy::of(&KafkaSettings::default());
        CompactionPolicy { deletes: false, ..kafka_defaults }
    }
}

impl StreamSettings {
    /// The compaction policy, if the stream is a compacted topic.
    pub fn compaction(&self) -> Option<CompactionPolicy> {
        self.kafka.is_compacted().then(|| CompactionPolicy::of(&self.kafka))
    }
}

impl KafkaSettings {
    /// Checks that a topic with these settings may change to `next`. Without compaction, retention would delete the
    /// compacted records by the time at which they were last copied, and native readers would silently skip them.
    pub fn check_change_to(&self, next: &KafkaSettings) -> Result<(), Refusal> {
        if !self.is_compacted() || next.is_compacted() {
            return Ok(());
        }
        refuse(
            "`compact` cannot be removed from a topic's `cleanup.policy`: use `cleanup.policy=compact,delete` to let \
             old records expire, or copy the records to a new topic",
        )
    }

    /// Checks that a native consumer group, a queue or a job does not ask for the whole history of a compacted topic.
    /// Whether a start time is recent enough depends on a node setting, so the nodes check that.
    pub fn check_native_start(&self, topic: &StreamName, start: GroupStart) -> Result<(), Refusal> {
        self.check_start(topic, start, None)
    }

    /// As [`KafkaSettings::check_native_start`], for a reader that may be a delivery and load the compacted records.
    pub fn check_start(
        &self,
        topic: &StreamName,
        start: GroupStart,
        delivery: Option<DeliveryShape>,
    ) -> Result<(), Refusal> {
        if !self.is_compacted()
            || start != GroupStart::TrimHorizon
            || delivery.is_some_and(DeliveryShape::loads_compacted)
        {
            return Ok(());
        }
        refuse(format!(
            "topic `{topic}` is compacted, so native consumer groups, queues, deliveries and triggers cannot start at \
             its oldest record: start at `latest`, or read all keys with a Kafka consumer or `thalweg tail {topic} \
             --from oldest`. From feature level 6 on, a PostgreSQL delivery with --key and without a function also \
             loads all keys"
        ))
    }

    /// Checks that the stream can store `records`, such as "dead letters", which share keys and must all be kept.
    pub fn check_keeps_all(&self, topic: &StreamName, records: &str) -> Result<(), Refusal> {
        if !self.is_compacted() {
            return Ok(());
        }
        refuse(format!(
            "topic `{topic}` cannot both be compacted and store {records}, because compaction keeps only the newest \
             record of each key: store them in a stream that is not compacted"
        ))
    }
}

/// The value of a numeric setting, or Kafka's default.
fn parsed<T: FromStr>(settings: &KafkaSettings, name: &str) -> T {
    let given = settings.values.get(name).and_then(|value| value.parse().ok());
    given.or_else(|| KafkaSetting::named(name)?.default.parse().ok()).expect("the table has a numeric default")
}
