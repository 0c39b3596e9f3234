//! Kafka's topic settings, from Kafka 2.8 to 4: their names, types and defaults.
//!
//! Holds: applying a command checks it against this table, so a new row or a wider type needs a new feature level.

use KafkaType::{Boolean, Int, Long, OneOf, Ratio, Text, TextList, Words};

/// The name of the setting that says whether a topic is compacted, deletes old records, or both.
pub const CLEANUP_POLICY: &str = "cleanup.policy";
/// The name of the setting that says whose clock a record's timestamp comes from.
pub(super) const TIMESTAMP_TYPE: &str = "message.timestamp.type";
/// Kafka's name for the retention.
pub const RETENTION_MS: &str = "retention.ms";
/// Kafka's name for the size limit, per partition.
pub const RETENTION_BYTES: &str = "retention.bytes";
/// Kafka's name for the maximum record size.
pub const MAX_MESSAGE_BYTES: &str = "max.message.bytes";

/// Settings with these prefixes are stored without a check of their values. Most belong to other vendors' brokers.
const UNCHECKED_PREFIXES: [&str; 5] = ["confluent.", "redpanda.", "kafka.", "flush.", "segment."];
/// With these, the vendor's broker rejects records that do not match a schema.
const VALIDATIONS: [&str; 4] = [
    "confluent.key.schema.validation",
    "confluent.value.schema.validation",
    "redpanda.key.schema.id.validation",
    "redpanda.value.schema.id.validation",
];
const LONG_MAX: &str = "9223372036854775807";

/// One of Kafka's topic settings.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct KafkaSetting {
    /// Its name for a topic.
    pub name: &'static str,
    /// The values that it accepts.
    pub kind: KafkaType,
    /// The value of a topic that does not override it.
    pub default: &'static str,
    /// The name of the broker setting that holds the default in Kafka, if there is one.
    pub broker_name: Option<&'static str>,
}

/// The values that a setting accepts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KafkaType {
    /// `true` or `false`, in any case.
    Boolean,
    /// A 32-bit integer with this minimum.
    Int(i32),
    /// A 64-bit integer with this minimum.
    Long(i64),
    /// A number from 0 to 1.
    Ratio,
    /// One of these words.
    OneOf(&'static [&'static str]),
    /// Any of these words, separated by commas.
    Words(&'static [&'static str]),
    /// Any string.
    Text,
    /// Any strings, separated by commas.
    TextList,
}

const fn row(name: &'static str, kind: KafkaType, default: &'static str, broker_name: &'static str) -> KafkaSetting {
    KafkaSetting { name, kind, default, broker_name: if broker_name.is_empty() { None } else { Some(broker_name) } }
}

const CODECS: &[&str] = &["uncompressed", "zstd", "lz4", "snappy", "gzip", "producer"];

/// All settings, by name.
#[rustfmt::skip]
pub const KAFKA_SETTINGS: &[KafkaSetting] = &[
    row(CLEANUP_POLICY, Words(&["compact", "delete"]), "delete", "log.cleanup.policy"),
    row("compression.gzip.level", Int(-1), "-1", "compression.gzip.level"),
    row("compression.lz4.level", Int(1), "9", "compression.lz4.level"),
    row("compression.type", OneOf(CODECS), "producer", "compression.type"),
    row("compression.zstd.level", Int(-131_072), "3", "compression.zstd.level"),
    row("delete.retention.ms", Long(0), "86400000", "log.cleaner.delete.retention.ms"),
    row("errors.deadletterqueue.group.enable", Boolean, "false", ""),
    row("file.delete.delay.ms", Long(0), "60000", "log.segment.delete.delay.ms"),
    row("flush.messages", Long(0), LONG_MAX, "log.flush.interval.messages"),
    row("flush.ms", Long(0), LONG_MAX, "log.flush.interval.ms"),
    row("follower.replication.throttled.replicas", TextList, "", ""),
    row("index.interval.bytes", Int(0), "4096", "log.index.interval.bytes"),
    row("leader.replication.throttled.replicas", TextList, "", ""),
    row("local.retention.bytes", Long(-2), "-2", "log.local.retention.bytes"),
    row("local.retention.ms", Long(-2), "-2", "log.local.retention.ms"),
    row("max.compaction.lag.ms", Long(1), LONG_MAX, "log.cleaner.max.compaction.lag.ms"),
    row("max.decompressed.message.bytes", Int(0), "10485760", ""),
    row(MAX_MESSAGE_BYTES, Int(0), "1048576", "message.max.bytes"),
    row("message.downconversion.enable", Boolean, "true", "log.message.downconversion.enable"),
    row("message.format.version", Text, "3.0-IV1", "log.message.format.version"),
    row("message.timestamp.after.max.ms", Long(0), LONG_MAX, "log.message.timestamp.after.max.ms"),
    row("message.timestamp.before.max.ms", Long(0), LONG_MAX, "log.message.timestamp.before.max.ms"),
    row("message.timestamp.difference.max.ms", Long(0), LONG_MAX, "log.message.timestamp.difference.max.ms"),
    row(TIMESTAMP_TYPE, OneOf(&["CreateTime", "LogAppendTime"]), "CreateTime", "log.message.timestamp.type"),
    row("min.cleanable.dirty.ratio", Ratio, "0.5", "log.cleaner.min.cleanable.ratio"),
    row("min.compaction.lag.ms", Long(0), "0", "log.cleaner.min.compaction.lag.ms"),
    row("min.insync.replicas", Int(1), "2", "min.insync.replicas"),
    row("preallocate", Boolean, "false", "log.preallocate"),
    row("remote.copy.lag.bytes", Long(-1), "0", ""),
    row("remote.copy.lag.ms", Long(-1), "0", ""),
    row("remote.log.copy.disable", Boolean, "false", ""),
    row("remote.log.delete.on.disable", Boolean, "false", ""),
    row("remote.storage.enable", Boolean, "false", ""),
    row(RETENTION_BYTES, Long(i64::MIN), "-1", "log.retention.bytes"),
    row(RETENTION_MS, Long(-1), "604800000", "log.retention.ms"),
    row("segment.bytes", Int(14), "1073741824", "log.segment.bytes"),
    row("segment.index.bytes", Int(4), "10485760", "log.index.size.max.bytes"),
    row("segment.jitter.ms", Long(0), "0", "log.roll.jitter.ms"),
    row("segment.ms", Long(1), "604800000", "log.roll.ms"),
    row("unclean.leader.election.enable", Boolean, "false", "unclean.leader.election.enable"),
];

impl KafkaSetting {
    /// The row of the table with this name.
    pub fn named(name: &str) -> Option<&'static KafkaSetting> {
        KAFKA_SETTINGS.iter().find(|setting| setting.name == name)
    }
}

impl KafkaType {
    /// The type of a setting that a topic may have; `None` if the name is unknown.
    pub fn of(name: &str) -> Option<KafkaType> {
        let is_unchecked = UNCHECKED_PREFIXES.iter().any(|prefix| name.starts_with(prefix))
            && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"._-".contains(&byte));
        KafkaSetting::named(name).map(|setting| setting.kind).or(is_unchecked.then_some(Text))
    }

    /// Whether a value is a list, to which items can be appended.
    pub fn is_list(self) -> bool {
        matches!(self, Words(_) | TextList)
    }

    /// The items of a list.
    pub fn items(list: &str) -> impl Iterator<Item = &str> {
        list.split(',').map(str::trim).filter(|item| !item.is_empty())
    }

    /// The error says what is expected.
    fn check(self, value: &str) -> Result<(), String> {
        let (is_valid, expected) = match self {
            Boolean => {
                (["true", "false"].iter().any(|word| value.eq_ignore_ascii_case(word)), "`true` or `false`".to_owned())
            }
            Int(least) => (value.parse::<i32>().is_ok_and(|n| n >= least), format!("a 32-bit integer from {least}")),
            Long(least) => (value.parse::<i64>().is_ok_and(|n| n >= least), format!("a 64-bit integer from {least}")),
            Ratio => (value.parse::<f64>().is_ok_and(|n| (0.0..=1.0).contains(&n)), "a number from 0 to 1".to_owned()),
            OneOf(words) => (words.contains(&value), format!("one of `{}`", words.join("`, `"))),
            Words(words) => (
                KafkaType::items(value).all(|item| words.contains(&item)),
                format!("a list of `{}`", words.join("` and `")),
            ),
            Text | TextList => (!value.contains(char::is_control), "a string without control characters".to_owned()),
        };
        if is_valid { Ok(()) } else { Err(format!("the value must be {expected}")) }
    }
}

/// Checks that a topic may have this setting. The error is the reason, without the name and the value.
pub fn check_kafka_setting(name: &str, value: &str) -> Result<(), String> {
    let kind =
        KafkaType::of(name).ok_or("Kafka has no topic setting of this name: check the spelling, or remove it")?;
    if VALIDATIONS.contains(&name) && !value.eq_ignore_ascii_case("false") {
        return Err("Thalweg does not validate records against schemas: remove the setting, and validate in the \
                    producer"
            .to_owned());
    }
    kind.check(value)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_table_is_sorted_and_every_default_is_valid() {
        assert!(KAFKA_SETTINGS.windows(2).all(|pair| pair[0].name < pair[1].name));
        for setting in KAFKA_SETTINGS {
            assert_eq!(check_kafka_setting(setting.name, setting.default), Ok(()), "{}", setting.name);
        }
    }

    #[test]
    fn values_are_checked_by_type_and_other_vendors_settings_are_accepted() {
        for (name, value, is_valid) in [
            ("cleanup.policy", "delete, compact", true),
            ("cleanup.policy", "compacted", false),
            ("preallocate", "TRUE", true),
            ("segment.bytes", "4294967296", false),
            ("min.cleanable.dirty.ratio", "NaN", false),
            ("retention.ms", "-2", false),
            ("retention.mss", "1", false),
            ("confluent.placement.constraints", "{}", true),
            ("confluent.tier\n", "1", false),
            ("confluent.value.schema.validation", "false", true),
            ("confluent.value.schema.validation", "true", false),
        ] {
            assert_eq!(check_kafka_setting(name, value).is_ok(), is_valid, "{name}={value}");
        }
    }
}
