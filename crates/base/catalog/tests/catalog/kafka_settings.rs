//! The Kafka settings of topics: unlimited retention, and what a compacted topic refuses.

use thalweg_catalog::{
    Catalog, CatalogOperation, CompactionPolicy, Edit, FeatureLevel, GroupStart, HandledRecords, JobChange, JobKind,
    KafkaPatch, KafkaSettings, NewStream, Outcome, Refusal, RetentionChange, Rules, SizeLimit, StreamDefinition,
    StreamMode, StreamPatch, StreamSettings, WhenFull,
};
use thalweg_types::Partitions;
use thalweg_types::limits::{RETENTION_HOURS_UNLIMITED as UNLIMITED, TOPIC_RETENTION_HOURS_MAX};

use crate::support::{START, ask, at_hour, cluster, cluster_with_stream, create_stream, name, stream};

fn kafka(values: &[(&str, &str)]) -> KafkaSettings {
    let values = values.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned()));
    KafkaSettings { values: values.collect(), ..KafkaSettings::default() }
}

fn topic(retention_hours: u32, values: &[(&str, &str)]) -> NewStream {
    let settings = StreamSettings { partitions: Some(Partitions(4)), kafka: kafka(values), ..Default::default() };
    NewStream { retention_hours, settings: Box::new(settings), ..NewStream::named(name("s"), 1) }
}

fn cluster_with(topic: NewStream) -> Catalog {
    let mut catalog = cluster(&["a", "b", "c"]);
    create_stream(&mut catalog, topic, START);
    catalog
}

fn update(patch: StreamPatch) -> CatalogOperation {
    CatalogOperation::UpdateStream { stream: name("s"), patch: Box::new(patch), rules: Rules::Free }
}

fn set(values: &[(&str, &str)]) -> CatalogOperation {
    update(StreamPatch { kafka: KafkaPatch { set: kafka(values), ..KafkaPatch::default() }, ..StreamPatch::default() })
}

fn retain(hours: u32) -> CatalogOperation {
    CatalogOperation::SetRetention { stream: name("s"), hours, change: RetentionChange::Set }
}

#[track_caller]
fn assert_refused(outcome: Outcome, part: &str) {
    let text = outcome.unwrap_err().to_string();
    assert!(text.contains(part), "{text}");
}

#[test]
fn only_a_topic_keeps_records_for_longer_than_a_year() {
    let plain = &mut cluster_with_stream(1);
    assert_eq!(ask(plain, retain(8_761), START), Err(Refusal::RetentionTooLong { hours: 8_761 }));
    assert_refused(ask(plain, retain(UNLIMITED), START), "only a topic");
    assert_refused(ask(plain, set(&[("segment.ms", "5")]), START), "only a topic");

    let catalog = &mut cluster_with(topic(8_761, &[]));
    assert_refused(ask(catalog, retain(TOPIC_RETENTION_HOURS_MAX + 1), START), "too long");
    ask(catalog, retain(UNLIMITED), START).unwrap();
    assert_eq!(stream(catalog).trim_horizon(at_hour(10_000_000)), START);
}

#[test]
fn a_compacted_topic_refuses_whatever_could_delete_the_last_record_of_a_key() {
    let compact = [("cleanup.policy", "compact")];
    let empty = &mut cluster(&["a", "b", "c"]);
    assert_refused(ask(empty, CatalogOperation::CreateStream(topic(168, &compact)), START), "must be unlimited");

    let catalog = &mut cluster_with(topic(UNLIMITED, &compact));
    let trim =
        CatalogOperation::TrimStream { stream: name("s"), id: stream(catalog).id, before: START, by_limit: None };
    let size_limit = Edit::Set(SizeLimit { bytes: 1 << 20, when_full: WhenFull::DropOldest });
    for (operation, part) in [
        (retain(8_760), "set `cleanup.policy=compact,delete` first"),
        (trim, "cannot be trimmed"),
        (update(StreamPatch { size_limit, ..StreamPatch::default() }), "refuse writes when full"),
        (update(StreamPatch { keep_local_secs: Edit::Set(60), ..StreamPatch::default() }), "compacted and tiered"),
        (update(StreamPatch { mode: Some(StreamMode::OnDemand), ..StreamPatch::default() }), "on-demand"),
    ] {
        assert_refused(ask(catalog, operation, at_hour(1)), part);
    }
}

#[test]
fn a_change_of_the_cleanup_policy_deletes_nothing() {
    let catalog = &mut cluster_with(topic(24, &[]));
    assert!(set(&[("cleanup.policy", "compact")]).gives_up_by_time());
    ask(catalog, set(&[("cleanup.policy", "compact")]), at_hour(30)).unwrap();
    // What had expired before stays expired.
    assert_eq!(stream(catalog).trim_horizon(at_hour(900)), at_hour(6));
    ask(catalog, set(&[("cleanup.policy", "compact,delete")]), at_hour(900)).unwrap();
    assert!(stream(catalog).has_unlimited_retention());
    ask(catalog, retain(48), at_hour(900)).unwrap();
}

#[test]
fn a_retention_is_stored_only_while_the_cleanup_policy_defers_it() {
    let catalog = &mut cluster_with(topic(UNLIMITED, &[("cleanup.policy", "compact"), ("retention.ms", "172800000")]));
    assert!(stream(catalog).has_unlimited_retention());
    let current = stream(catalog).settings.kafka.clone();
    let mut unrelated = KafkaPatch { set: kafka(&[("segment.ms", "5")]), ..KafkaPatch::default() };
    assert_eq!(unrelated.release_retention(&current), None);

    let deleting = [("cleanup.policy", "compact,delete")];
    assert_refused(ask(catalog, set(&deleting), START), "`retention.ms=172800000`: remove this setting");
    let mut releasing = KafkaPatch { set: kafka(&deleting), ..KafkaPatch::default() };
    assert_eq!(releasing.release_retention(&current), Some(48));
    ask(catalog, update(StreamPatch { kafka: releasing, ..StreamPatch::default() }), START).unwrap();
    assert_eq!(stream(catalog).settings.kafka.values, kafka(&deleting).values);
}

#[test]
fn stored_settings_are_checked_bounded_and_part_of_the_definition() {
    let catalog = &mut cluster_with(topic(24, &[("segment.ms", "5")]));
    assert_refused(ask(catalog, set(&[("segment.ms", "soon")]), START), "`segment.ms=soon`: the value must be");
    assert_refused(ask(catalog, set(&[("retention.ms", "-1")]), START), "the stream's retention");
    assert_refused(ask(catalog, set(&[("confluent.x", "x".repeat(9_000).as_str())]), START), "exceeds the maximum");
    let saved = StreamDefinition::decode(&StreamDefinition::of(stream(catalog)).encode()).unwrap();
    assert_eq!(saved.settings.kafka, kafka(&[("segment.ms", "5")]));
}

#[test]
fn kafka_settings_and_long_retention_wait_until_all_nodes_know_them() {
    let catalog = cluster(&["a", "b", "c"]);
    let level = |operation: CatalogOperation| operation.command(&catalog, START, 7).unwrap().feature_level();
    assert_eq!(level(CatalogOperation::CreateStream(topic(168, &[]))), FeatureLevel::MANAGED_JOBS);
    assert_eq!(level(retain(8_760)), FeatureLevel::FIRST);
    let restore = |wanted| {
        let definition = Box::new(StreamDefinition::of(stream(&cluster_with(wanted))));
        CatalogOperation::RestoreStream { definition, source: "backup".to_owned() }
    };
    for operation in [
        CatalogOperation::CreateStream(topic(UNLIMITED, &[])),
        CatalogOperation::CreateStream(topic(24, &[("segment.ms", "5")])),
        restore(topic(UNLIMITED, &[])),
        restore(topic(24, &[("segment.ms", "5")])),
        retain(8_761),
        set(&[("segment.ms", "5")]),
    ] {
        assert_eq!(level(operation), FeatureLevel::OWNERSHIP);
    }
}

const COMPACT: [(&str, &str); 1] = [("cleanup.policy", "compact")];

fn create_job(stream: &str, kind: JobKind, definition: &str, start: GroupStart) -> CatalogOperation {
    let change = JobChange::Create {
        kind,
        definition: definition.to_owned(),
        hold_ms: 0,
        start,
        handled: HandledRecords::new(),
        created_by: None,
        is_paused: false,
    };
    CatalogOperation::ChangeJob { stream: name(stream), group: kind.group_name("j"), change: Box::new(change) }
}

#[test]
fn the_compaction_policy_has_kafkas_defaults_unless_the_topic_overrides_them() {
    assert_eq!(topic(24, &[("segment.ms", "5")]).settings.compaction(), None);
    let default = topic(UNLIMITED, &COMPACT).settings.compaction().unwrap();
    assert_eq!((default, default.tombstone_retention_ms), (CompactionPolicy::default(), 86_400_000));
    assert_eq!([0, 99, 100].map(|uncompacted| default.is_dirty_enough(uncompacted, 100)), [false, false, true]);
    let given =
        [("cleanup.policy", "delete, compact"), ("min.cleanable.dirty.ratio", "0.01"), ("min.compaction.lag.ms", "7")];
    let expected = CompactionPolicy { deletes: true, dirty_ratio_permille: 10, min_lag_ms: 7, ..default };
    assert_eq!(topic(24, &given).settings.compaction(), Some(expected));
}

#[test]
fn a_compacted_topic_stays_compacted_and_is_never_trimmed() {
    let catalog = &mut cluster_with(topic(24, &[("cleanup.policy", "compact,delete")]));
    let reset = KafkaPatch { remove: ["cleanup.policy".to_owned()].into(), ..KafkaPatch::default() };
    let reset = update(StreamPatch { kafka: reset, ..StreamPatch::default() });
    for operation in [set(&[("cleanup.policy", "delete")]), set(&[("cleanup.policy", "")]), reset] {
        assert_refused(ask(catalog, operation, START), "`compact` cannot be removed");
    }
    let trim =
        CatalogOperation::TrimStream { stream: name("s"), id: stream(catalog).id, before: START, by_limit: None };
    assert_refused(ask(catalog, trim, at_hour(1)), "write a tombstone");
    ask(catalog, set(&COMPACT), at_hour(1)).unwrap();
}

#[test]
fn native_readers_of_a_compacted_topic_cannot_start_at_the_oldest_record() {
    let create = |group: &str, start| CatalogOperation::CreateGroup {
        stream: name("s"),
        group: group.to_owned(),
        start,
        handled: HandledRecords::new(),
        filter: None,
    };
    let oldest = GroupStart::TrimHorizon;
    let catalog = &mut cluster_with(topic(UNLIMITED, &[]));
    ask(catalog, create("earlier", oldest), START).unwrap();
    let loses_after = |catalog: &Catalog| stream(catalog).groups["earlier"].loses_records_after_ms(stream(catalog));
    assert_eq!(loses_after(catalog), None);
    ask(catalog, set(&COMPACT), START).unwrap();
    assert_eq!(loses_after(catalog), Some(24 * 3_600_000));
    // Workers create their group at each start.
    ask(catalog, create("earlier", oldest), START).unwrap();

    assert_refused(ask(catalog, create("g", oldest), START), "start at `latest`");
    ask(catalog, create("g", GroupStart::Latest), START).unwrap();
    let handled = HandledRecords::new();
    let seek = CatalogOperation::SeekGroup { stream: name("s"), group: "g".to_owned(), start: oldest, handled };
    assert_refused(ask(catalog, seek, START), "start at `latest`");
    for kind in [JobKind::Deliver, JobKind::Trigger, JobKind::Queue] {
        assert_refused(ask(catalog, create_job("s", kind, "{}", oldest), START), "start at `latest`");
        ask(catalog, create_job("s", kind, "{}", GroupStart::Latest), START).unwrap();
    }
}

#[test]
fn dead_letters_and_compaction_exclude_each_other_in_either_order() {
    let trigger = || create_job("source", JobKind::Trigger, r#"{"dead_letters":"s"}"#, GroupStart::Latest);
    for [first, second] in [[trigger(), set(&COMPACT)], [set(&COMPACT), trigger()]] {
        let catalog = &mut cluster_with(topic(24, &[]));
        create_stream(catalog, NewStream::named(name("source"), 1), START);
        ask(catalog, first, START).unwrap();
        assert_refused(ask(catalog, second, START), "store the dead letters");
    }
}

#[test]
fn a_firehose_stream_cannot_store_its_records_in_a_compacted_topic() {
    let catalog = &mut cluster_with(NewStream { name: name("firehose.j"), ..topic(UNLIMITED, &COMPACT) });
    let delivery = create_job("firehose.j", JobKind::Deliver, "{}", GroupStart::TrimHorizon);
    assert_refused(ask(catalog, delivery, START), "of a Firehose stream");
}

#[test]
fn deleting_a_firehose_stream_deletes_the_connections_that_only_it_uses() {
    let connections = [0, 1].map(|hash| format!("firehose.f.{hash:032x}"));
    for (level, left) in [(FeatureLevel::OWNERSHIP, 3), (FeatureLevel::FIREHOSE_CLEANUP, 2)] {
        let catalog = &mut crate::history_ids::at_level(cluster_with_stream(1), level);
        create_stream(catalog, NewStream::named(name("firehose.f"), 1), START);
        for name in [connections[0].as_str(), &connections[1], "firehose.f.manual"] {
            let place = serde_json::from_value(serde_json::json!({"name": name, "changed_at": 0})).unwrap();
            ask(catalog, CatalogOperation::PutPlace { place }, START).unwrap();
        }
        let sharing = format!(r#"{{"place":"{}"}}"#, connections[1]);
        ask(catalog, create_job("s", JobKind::Deliver, &sharing, GroupStart::Latest), START).unwrap();
        let before = catalog.clone();
        ask(catalog, CatalogOperation::DeleteStream { stream: name("firehose.f"), with_consumers: true }, START)
            .unwrap();
        assert_eq!((catalog.places().count(), catalog.place(&connections[0]).is_some()), (left, left == 3));
        assert_eq!(before.with(catalog.changes_since(&before)).as_ref(), Ok(&*catalog));
    }
}
