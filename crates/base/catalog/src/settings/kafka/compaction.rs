//! The compaction policy of a topic, parsed from its Kafka settings.

use std::str::FromStr;

use super::table::KafkaSetting;
use crate::{KafkaSettings, StreamSettings};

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

    /// Whether the uncompacted bytes have reached the share of the log that `min.cleanable.dirty.ratio` requires.
    pub fn is_dirty_enough(&self, uncompacted_bytes: u64, base_bytes: u64) -> bool {
        let uncompacted = u128::from(uncompacted_bytes);
        let total = uncompacted + u128::from(base_bytes);
        uncompacted > 0 && uncompacted * u128::from(PERMILLE) >= total * u128::from(self.dirty_ratio_permille)
    }
}

impl Default for CompactionPolicy {
    fn default() -> CompactionPolicy {
        CompactionPolicy { deletes: false, ..CompactionPolicy::of(&KafkaSettings::default()) }
    }
}

impl StreamSettings {
    /// The compaction policy, if the stream is a compacted topic.
    pub fn compaction(&self) -> Option<CompactionPolicy> {
        self.kafka.is_compacted().then(|| CompactionPolicy::of(&self.kafka))
    }
}

/// The value of a numeric setting, or Kafka's default.
fn parsed<T: FromStr>(settings: &KafkaSettings, name: &str) -> T {
    let given = settings.values.get(name).and_then(|value| value.parse().ok());
    given.or_else(|| KafkaSetting::named(name)?.default.parse().ok()).expect("the table has a numeric default")
}
