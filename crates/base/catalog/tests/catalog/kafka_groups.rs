//! The names, the number and the lifetime of Kafka's groups.

use proptest::prelude::*;
use thalweg_catalog::{
    ASSIGNED_GROUPS_MAX, Applied, AssignedGroupChange, Catalog, CatalogOperation, Command, FeatureLevel, GroupStart,
    JobKind, KAFKA_GROUPS_MAX, KAFKA_GROUPS_PER_KEY_MAX, NewStream, Outcome, Refusal, Stream, StreamSettings,
    check_kafka_group_name, is_job_group,
};
use thalweg_types::Partitions;
use thalweg_types::limits::RETENTION_HOURS_UNLIMITED;

use crate::support::*;

fn cluster_at(to: FeatureLevel) -> Catalog {
    let mut catalog = cluster(&["a", "b", "c"]);
    catalog.apply(&Command::RaiseFeatureLevel { to }).unwrap();
    let settings = Box::new(StreamSettings { partitions: Some(Partitions(1)), ..StreamSettings::default() });
    create_stream(&mut catalog, NewStream { settings, ..NewStream::named(name("s"), 1) }, START);
    catalog
}

fn of_kafka(group: &str) -> Command {
    Command::CreateKafkaGroup { stream: name("s"), group: group.to_owned(), creator: None, now: START }
}

fn create_native(catalog: &mut Catalog, group: &str) -> Outcome {
    catalog.apply(&Command::CreateGroup {
        stream: name("s"),
        group: group.to_owned(),
        start: GroupStart::Latest,
        handled: Default::default(),
        filter: None,
        now: START,
    })
}

fn full(limit: usize) -> Outcome {
    Err(Refusal::GroupLimit { stream: name("s"), limit })
}

/// The topic with this many groups of Kafka.
fn with_groups(count: usize) -> Stream {
    let catalog = &mut cluster_at(FeatureLevel::OWNERSHIP);
    catalog.apply(&of_kafka("g")).unwrap();
    let mut topic = Stream::clone(stream(catalog));
    let group = topic.groups["g"].clone();
    topic.groups = (0..count).map(|nth| (nth.to_string(), group.clone())).collect();
    topic
}

#[test]
fn a_name_that_other_groups_cannot_have_needs_level_5() {
    let catalog = &mut cluster_at(FeatureLevel::OWNERSHIP);
    for group in ["orders:billing", "a b/c?d#e%", "Bücher", &"x".repeat(255)] {
        assert_eq!(of_kafka(group).feature_level(), FeatureLevel::OWNERSHIP);
        assert_eq!(catalog.apply(&of_kafka(group)), Ok(Applied::Changed));
        assert!(matches!(create_native(catalog, group), Err(Refusal::GroupName { .. })));
    }
    assert_eq!(of_kafka("billing").feature_level(), FeatureLevel::MANAGED_JOBS);
    for group in ["", "a\nb", "\u{1b}[2J", "queue:mail", &"ü".repeat(128)] {
        assert!(matches!(catalog.apply(&of_kafka(group)), Err(Refusal::KafkaGroupName { .. })), "{group:?}");
    }
}

#[test]
fn the_groups_of_kafka_have_their_own_limit_once_all_nodes_know_it() {
    let catalog = &mut cluster_at(FeatureLevel::MANAGED_JOBS);
    for nth in 0..100 {
        catalog.apply(&of_kafka(&format!("g{nth}"))).unwrap();
    }
    assert_eq!([catalog.apply(&of_kafka("more")), create_native(catalog, "own")], [full(100), full(100)]);
    catalog.apply(&Command::RaiseFeatureLevel { to: FeatureLevel::OWNERSHIP }).unwrap();
    assert_eq!(catalog.apply(&of_kafka("more")), Ok(Applied::Changed));
    assert_eq!(create_native(catalog, "own"), Ok(Applied::Changed));

    let accepts_more = |count| with_groups(count).check_group_count(true, FeatureLevel::OWNERSHIP).is_ok();
    assert!(accepts_more(KAFKA_GROUPS_MAX - 1) && !accepts_more(KAFKA_GROUPS_MAX));
}

#[test]
fn a_key_is_charged_for_the_groups_that_it_has_created_and_for_older_ones_that_it_claims() {
    let mut topic = with_groups(KAFKA_GROUPS_PER_KEY_MAX);
    assert!(topic.is_group_share_used("a", |_| true) && !topic.is_group_share_used("a", |_| false));
    topic.groups.values_mut().for_each(|group| group.creator = Some("a".to_owned()));
    assert!(topic.is_group_share_used("a", |_| false) && !topic.is_group_share_used("b", |_| true));
    topic.groups.pop_first();
    assert!(!topic.is_group_share_used("a", |_| true));
}

#[test]
fn the_creator_of_a_group_is_recorded_once_all_nodes_know_the_field() {
    for (level, recorded) in [(FeatureLevel::OWNERSHIP, None), (FeatureLevel::CREATORS, Some("a"))] {
        let catalog = &mut cluster_at(level);
        let creation =
            CatalogOperation::CreateKafkaGroup { stream: name("s"), group: "g".into(), creator: Some("a".into()) };
        let command = creation.command(catalog, START, 0).unwrap();
        assert_eq!(command.feature_level() == FeatureLevel::CREATORS, recorded.is_some());
        catalog.apply(&command).unwrap();
        assert_eq!(stream(catalog).groups["g"].creator.as_deref(), recorded);
    }
}

#[test]
fn an_idle_group_outlasts_its_records_unless_they_never_expire_or_the_topic_is_crowded() {
    let days = |groups, retention_hours| {
        Stream { retention_hours, ..with_groups(groups) }.kafka_group_idle_ms_max() / (24 * 3_600_000)
    };
    assert_eq!([days(1, 24), days(1_250, 720), days(1_251, 720), days(1, RETENTION_HOURS_UNLIMITED)], [7, 30, 7, 7]);
}

proptest! {
    #[test]
    fn no_group_of_kafka_has_the_name_of_a_job(job in "[a-z:]{0,8}") {
        for group in [JobKind::Deliver, JobKind::Trigger, JobKind::Queue].map(|kind| kind.group_name(&job)) {
            prop_assert!(is_job_group(&group) && check_kafka_group_name(&group).is_err());
            let other = format!("my-{group}");
            prop_assert!(check_kafka_group_name(&other).is_ok());
        }
    }
}

#[test]
fn every_group_counts_as_assigned_while_their_list_is_full() {
    let register = |group: &str| Command::ChangeAssignedGroups(AssignedGroupChange::Register(group.to_owned()));
    let mut catalog = cluster_at(FeatureLevel::TOPIC_IDS);
    for nth in 0..ASSIGNED_GROUPS_MAX {
        assert_eq!(catalog.assigned_group("late"), None);
        catalog.apply(&register(&nth.to_string())).unwrap();
    }
    assert_eq!(catalog.apply(&register("late")), Ok(Applied::Unchanged));
    assert!(catalog.assigned_group("late").is_some());
    let before = catalog.clone();
    let first = [("0".to_owned(), catalog.assigned_group("0").unwrap())];
    catalog.apply(&register("1")).unwrap();
    catalog.apply(&Command::ChangeAssignedGroups(AssignedGroupChange::Remove(first.into()))).unwrap();
    assert_eq!([catalog.assigned_group("0"), catalog.assigned_group("late")], [None, None]);
    assert_eq!(before.with(catalog.changes_since(&before)).as_ref(), Ok(&catalog));
    assert_eq!(Catalog::decode(&catalog.encode()).unwrap(), catalog);
    assert_eq!(catalog.bytes(), catalog.encode().len() as u64);
}
