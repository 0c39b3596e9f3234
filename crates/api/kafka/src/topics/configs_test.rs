//! Kafka's settings are applied, stored or refused, and described as they are in force.

use proptest::prelude::*;

use super::Change::{Append, Delete, Set, Subtract};
use super::*;

fn topic(values: &[(&str, &str)]) -> Result<TopicConfigs> {
    let changes: Vec<_> = values.iter().map(|&(name, value)| (name, Set(value))).collect();
    TopicConfigs::new(Partitions(3), 3).changed(&changes)
}

fn overrides(configs: &TopicConfigs) -> Vec<String> {
    let overrides = configs.described().into_iter().filter(|setting| setting.is_override);
    overrides.map(|setting| format!("{}={}", setting.name, setting.value)).collect()
}

#[test]
fn a_new_topic_has_the_defaults_of_the_table_and_no_override() {
    let new = topic(&[]).unwrap();
    assert_eq!(new.retention_hours, 7 * 24);
    assert!(new.settings.kafka.is_empty());
    for (described, setting) in new.described().iter().zip(KAFKA_SETTINGS) {
        assert_eq!((described.name, &*described.value, described.is_override), (setting.name, setting.default, false));
    }
}

#[test]
fn a_setting_is_described_with_the_value_in_force() {
    for (name, given, in_force) in [
        ("retention.ms", "1000", "86400000"),
        ("retention.ms", "86400001", "90000000"),
        ("retention.ms", "604800000", "604800000"),
        ("retention.ms", "63072000000", "63072000000"),
        ("retention.ms", "-1", "-1"),
        ("retention.ms", "9223372036854775807", "-1"),
        ("retention.bytes", "10", "1048576"),
        ("retention.bytes", "1073741824", "1073741824"),
        ("retention.bytes", "-1", "-1"),
        ("max.message.bytes", "1048588", "1048588"),
        ("max.message.bytes", "2147483647", "10485760"),
        ("min.insync.replicas", "1", "1"),
        ("min.insync.replicas", "3", "2"),
        ("cleanup.policy", "delete, compact", "delete,compact"),
        ("compression.type", "lz4", "lz4"),
        ("confluent.tier.enable", "true", "true"),
    ] {
        assert_eq!(overrides(&topic(&[(name, given)]).unwrap()), [format!("{name}={in_force}")]);
    }
}

#[test]
fn unknown_names_and_wrong_values_are_refused_by_name() {
    for (name, value) in [("x", "y"), ("retention.ms", "7d"), ("retention.ms", "-2"), ("cleanup.policy", "keep")] {
        let refused = topic(&[(name, value)]).unwrap_err();
        assert!(refused.code == Code::InvalidConfig && refused.text.starts_with(&format!("`{name}={value}`: ")));
    }
    assert_eq!(topic(&[]).unwrap().changed(&[("segment.ms", Append("1"))]).unwrap_err().code, Code::InvalidConfig);
}

#[test]
fn a_compacted_topic_ignores_the_limits_that_could_delete_the_last_record_of_a_key() {
    let limits = [("retention.ms", "172800000"), ("retention.bytes", "2000000")];
    let compact = topic(&[limits[0], limits[1], ("cleanup.policy", "compact")]).unwrap();
    assert_eq!(overrides(&compact), ["cleanup.policy=compact", "retention.bytes=-1", "retention.ms=172800000"]);
    assert_eq!(compact.retention_hours, RETENTION_HOURS_UNLIMITED);
    let windowed = topic(&[limits[0], limits[1], ("cleanup.policy", "compact,delete")]).unwrap();
    assert_eq!((windowed.retention_hours, windowed.settings.size_limit), (48, None));

    let replaced = compact.replaced(&[("cleanup.policy", Set("compact,delete"))]).unwrap();
    assert_eq!(replaced.retention_hours, RETENTION_HOURS_UNLIMITED);
    assert!(topic(&[("cleanup.policy", "")]).unwrap().replaced(&[]).is_err());
    assert!(compact.replaced(&[("segment.ms", Set("5"))]).unwrap_err().text.contains("include `cleanup.policy`"));
}

#[test]
fn a_retention_is_stored_until_the_policy_contains_delete() {
    let (compact, deleting) = (("cleanup.policy", Set("compact")), ("cleanup.policy", Append("delete")));
    for ms in ["172800000", "604800000"] {
        let limited = topic(&[("retention.ms", ms)]).unwrap();
        let deferred = limited.changed(&[compact]).unwrap();
        assert_eq!(deferred, topic(&[("cleanup.policy", "compact"), ("retention.ms", ms)]).unwrap());
        assert_eq!(overrides(&deferred), ["cleanup.policy=compact".to_owned(), format!("retention.ms={ms}")]);
        assert_eq!(deferred.retention_hours, RETENTION_HOURS_UNLIMITED);
        assert_eq!(deferred.changed(&[]).unwrap(), deferred);
        assert!(deferred.changed(&[("cleanup.policy", Delete)]).unwrap_err().text.contains("cannot be removed"));
        assert_eq!(deferred.patch_to(&limited).kafka.applied_to(&deferred.settings.kafka), limited.settings.kafka);

        let hours_after = |changes: &[(&str, Change<'_>)]| deferred.changed(changes).unwrap().retention_hours;
        assert_eq!(hours_after(&[deleting]), limited.retention_hours);
        assert_eq!(hours_after(&[deleting, ("retention.ms", Set("-1"))]), RETENTION_HOURS_UNLIMITED);
    }
    let never_given = topic(&[]).unwrap().changed(&[compact]).unwrap();
    assert_eq!(never_given.changed(&[deleting]).unwrap().retention_hours, RETENTION_HOURS_UNLIMITED);
}

#[test]
fn lists_are_appended_to_and_subtracted_from() {
    let both = topic(&[]).unwrap().changed(&[("cleanup.policy", Append("compact,delete"))]).unwrap();
    assert_eq!(overrides(&both), ["cleanup.policy=delete,compact"]);
    let compact = both.changed(&[("cleanup.policy", Subtract("delete"))]).unwrap();
    assert_eq!(overrides(&compact), ["cleanup.policy=compact"]);
}

#[test]
fn deleting_or_omitting_a_setting_restores_its_default() {
    let new = topic(&[]).unwrap();
    let names = ["retention.ms", "retention.bytes", "max.message.bytes", "segment.ms"];
    let configured = topic(&names.map(|name| (name, "5000"))).unwrap();
    assert_eq!(configured.replaced(&[]).unwrap(), new);
    assert_eq!(configured.changed(&names.map(|name| (name, Delete))).unwrap(), new);
    assert_eq!(new.changed(&[("of.a.later.kafka", Delete)]).unwrap(), new);
}

#[test]
fn a_limit_that_refuses_writes_is_not_retention() {
    let mut limited = topic(&[]).unwrap();
    limited.settings.size_limit = Some(SizeLimit { bytes: 5_000, when_full: WhenFull::Refuse });
    assert!(limited.changed(&[("retention.bytes", Set("2000000"))]).unwrap_err().text.contains("refuses writes"));
    assert_eq!(limited.replaced(&[]).unwrap(), limited);
    for change in [Delete, Set("-1")] {
        assert_eq!(limited.patch_to(&limited.changed(&[("retention.bytes", change)]).unwrap()).size_limit, Edit::Keep);
    }
}

#[test]
fn a_limit_per_partition_grows_with_the_partitions() {
    let limited = topic(&[("retention.bytes", "2000000")]).unwrap();
    assert_eq!(limited.settings.size_limit.unwrap().bytes, 6_000_000);
    assert_eq!(limited.size_limit_for(Partitions(5)).unwrap().bytes, 10_000_000);
}

#[test]
fn during_an_upgrade_only_settings_without_an_effect_are_left_out() {
    let harmless = topic(&[("segment.ms", "5"), ("retention.ms", "172800000")]).unwrap().for_older_nodes();
    assert_eq!(overrides(&harmless), ["retention.ms=172800000"]);
    assert!(harmless.settings.kafka.is_empty());
    let compact = topic(&[("cleanup.policy", "compact,delete")]).unwrap();
    assert_eq!(compact.clone().for_older_nodes(), compact);
}

proptest! {
    #[test]
    fn sending_back_a_description_changes_nothing_in_force(
        retention_hours in 24..20_000u32,
        bytes in 1_024..=u64::MAX,
        record_bytes_max in 1_024..10_485_760u32,
    ) {
        let mut before = TopicConfigs { retention_hours, record_bytes_max, ..topic(&[]).unwrap() };
        before.settings.size_limit = Some(SizeLimit { bytes, when_full: WhenFull::DropOldest });
        let described = before.described();
        let changes: Vec<_> = described.iter().map(|setting| (setting.name, Set(&setting.value))).collect();
        let mut after = before.replaced(&changes).unwrap();
        after.settings.kafka = KafkaSettings::default();
        prop_assert_eq!(&after, &before);
    }
}
