//! A standby: its streams follow the definitions of the source, keep their logs, and open with numbers of their own.

use std::collections::{BTreeMap, BTreeSet};

use proptest::prelude::*;
use thalweg_catalog::{
    Applied, BackupMark, BackupTrouble, Catalog, CatalogOperation, Command, FeatureLevel, NewStream, NodeChange,
    Outcome, Refusal, RetentionGrace, ScheduleChange, ScheduleSettings, SiteProblem, StandbyChange, StandbyPhase,
    StorageAddress, StreamDefinition, StreamStatus, TopicOrigin, TroubleCause,
};
use thalweg_types::{GroupId, ShardId, StreamId, StreamName, UnixMillis};

use crate::support::*;

fn address() -> StorageAddress {
    StorageAddress { url: "s3://backups/a".to_owned(), connection: None }
}

/// Makes a change, and checks that other nodes can follow it and that a refusal changes nothing.
fn change(catalog: &mut Catalog, change: StandbyChange) -> Outcome {
    let before = catalog.clone();
    let level = match change {
        StandbyChange::NoteRefusal { .. } => FeatureLevel::STANDBY_REFUSALS,
        _ => FeatureLevel::MANAGED_JOBS,
    };
    let operation = CatalogOperation::ChangeStandby { change: Box::new(change) };
    assert_eq!(operation.command(catalog, START, 7).unwrap().feature_level(), level);
    let outcome = ask(catalog, operation, at_hour(9));
    assert!(outcome.as_ref().is_ok_and(|applied| *applied != Applied::Unchanged) || *catalog == before);
    catalog.check().unwrap();
    assert_eq!(before.with(catalog.changes_since(&before)).as_ref(), Ok(&*catalog));
    assert_eq!(Catalog::decode(&catalog.encode()).unwrap(), *catalog);
    assert_eq!(catalog.bytes(), catalog.encode().len() as u64);
    outcome
}

fn standby() -> Catalog {
    let mut catalog = cluster(&["a", "b", "c"]);
    change(&mut catalog, StandbyChange::Follow { from: address(), cluster: None }).unwrap();
    catalog
}

/// Begins the backup of this hour, with one stream.
fn define(catalog: &mut Catalog, definition: StreamDefinition, hour: u64) -> Outcome {
    let backup = at_hour(hour);
    change(catalog, StandbyChange::Begin { cluster: "source".to_owned(), backup })?;
    let definition = Box::new(definition);
    change(catalog, StandbyChange::Define { backup, definition, sha256: hour.to_string(), positions: "{}".to_owned() })
}

fn loaded(catalog: &mut Catalog, hour: u64, moves: u64) {
    let backup = BackupMark { id: hour.to_string(), created_at: at_hour(hour) };
    change(catalog, StandbyChange::Loaded { backup, tables: BTreeSet::new(), moves }).unwrap();
}

fn of(source: &Catalog) -> StreamDefinition {
    StreamDefinition::of(stream(source))
}

fn groups(catalog: &Catalog) -> BTreeMap<u32, GroupId> {
    stream(catalog).shards.iter().map(|shard| (shard.id.0, shard.group)).collect()
}

fn refused(problem: SiteProblem) -> Outcome {
    Err(Refusal::Site { problem })
}

#[test]
fn a_stream_follows_reshards_and_expiry_and_its_shards_keep_their_logs() {
    let (mut source, mut catalog) = (cluster_with_stream(2), standby());
    define(&mut catalog, of(&source), 1).unwrap();
    assert_eq!(define(&mut catalog, of(&source), 1), Ok(Applied::Unchanged));
    let first = groups(&catalog);
    reshard_now(&mut source, split(0), at_hour(2));
    define(&mut catalog, StreamDefinition { retention_hours: 48, ..of(&source) }, 3).unwrap();
    assert_eq!((groups(&catalog).len(), groups(&catalog)[&0], groups(&catalog)[&1]), (4, first[&0], first[&1]));
    assert_eq!((stream(&catalog).retention_hours, stream(&catalog).status), (48, StreamStatus::Creating));

    let mut expired = of(&source);
    expired.shards.remove(0);
    define(&mut catalog, expired, 30).unwrap();
    assert_eq!(groups(&catalog).into_keys().collect::<Vec<_>>(), [1, 2, 3]);
    assert_eq!(define(&mut catalog, of(&source), 29), refused(SiteProblem::OlderBackup));
}

#[test]
fn a_standby_without_room_opens_only_by_force_until_it_has_loaded_a_backup() {
    let (source, mut catalog) = (cluster_with_stream(2), standby());
    define(&mut catalog, of(&source), 1).unwrap();
    loaded(&mut catalog, 1, 0);
    define(&mut catalog, of(&source), 2).unwrap();
    let why = BackupTrouble::new(TroubleCause::Incomplete, "no room");
    let refusal = |hour| StandbyChange::NoteRefusal { backup: at_hour(hour), why: why.clone() };
    assert_eq!(change(&mut catalog, refusal(1)), refused(SiteProblem::OlderBackup));
    change(&mut catalog, refusal(2)).unwrap();
    change(&mut catalog, StandbyChange::Note { trouble: None }).unwrap();
    change(&mut catalog, StandbyChange::Open { force: false }).unwrap();
    let seal = |catalog: &mut Catalog| change(catalog, StandbyChange::Seal { unread: None });
    assert_eq!(seal(&mut catalog), refused(SiteProblem::Incomplete));

    let mut forced = catalog.clone();
    change(&mut forced, StandbyChange::Open { force: true }).unwrap();
    loaded(&mut catalog, 2, 0);
    assert_eq!(change(&mut catalog, refusal(2)), Ok(Applied::Unchanged), "a former leader is late");
    assert_eq!([seal(&mut forced), seal(&mut catalog)], [Ok(Applied::Changed), Ok(Applied::Changed)]);
}

#[test]
fn an_open_standby_gives_no_number_that_its_source_can_give() {
    let (mut source, mut catalog) = (cluster_with_stream(2), standby());
    let id = stream(&source).id;
    define(&mut catalog, of(&source), 1).unwrap();
    change(&mut catalog, StandbyChange::Open { force: false }).unwrap();
    assert_eq!(change(&mut catalog, StandbyChange::Seal { unread: None }), refused(SiteProblem::Incomplete));
    loaded(&mut catalog, 1, 0);
    change(&mut catalog, StandbyChange::Seal { unread: None }).unwrap();
    let sealing = refused(SiteProblem::Phase { phase: StandbyPhase::Sealing });
    assert_eq!(
        (define(&mut catalog, of(&source), 2), change(&mut catalog, StandbyChange::Stop)),
        (sealing.clone(), sealing)
    );
    assert_eq!(change(&mut catalog, StandbyChange::Opened), refused(SiteProblem::Incomplete));
    let open = StandbyChange::OpenStream { source: id, ends: [(ShardId(0), 7)].into() };
    assert_eq!(change(&mut catalog, open.clone()), Ok(Applied::Changed));
    assert_eq!(change(&mut catalog, open), Ok(Applied::Unchanged));
    change(&mut catalog, StandbyChange::Opened).unwrap();
    assert_eq!(change(&mut catalog, StandbyChange::Open { force: true }), Ok(Applied::Unchanged));

    reshard_now(&mut source, split(0), at_hour(9));
    assert_eq!(groups(&source).into_keys().collect::<Vec<_>>(), [0, 1, 2, 3]);
    assert_eq!(groups(&catalog).into_keys().collect::<Vec<_>>(), [0, 1, 1_000_000, 1_000_001]);
    assert!([0, 1].iter().all(|id| shard(&catalog, *id).closed_at().is_some()));
    for (end, applied) in [(9, Applied::Changed), (8, Applied::Unchanged)] {
        assert_eq!(
            change(&mut catalog, StandbyChange::Put { source: id, name: name("s"), shard: ShardId(0), end }),
            Ok(applied)
        );
    }
    change(&mut catalog, StandbyChange::Stop).unwrap();
    assert_eq!((catalog.standby(), stream(&catalog).status), (None, StreamStatus::Creating), "its streams stay");
}

#[test]
fn streams_keep_their_ids_in_any_order_and_beside_the_lease_tables() {
    let (source, mut catalog) = (cluster_with_stream(1), standby());
    ask(&mut catalog, CatalogOperation::CreateStream(NewStream::named(StreamName::of_lease_tables(), 1)), START)
        .unwrap();
    let named = |id: u64| StreamDefinition { id: StreamId(id), name: name(&format!("s{id}")), ..of(&source) };
    for id in [1, 5, 3, 6] {
        assert_eq!(define(&mut catalog, named(id), 1), Ok(Applied::StreamCreated { id: StreamId(id) }));
    }
    change(&mut catalog, StandbyChange::Forget { backup: at_hour(1), source: StreamId(3) }).unwrap();
    assert!(matches!(define(&mut catalog, named(3), 2), Err(Refusal::StreamStatus { .. })), "it is being deleted");
    catalog.apply(&thalweg_catalog::Command::FinishDelete { stream: name("s3"), id: StreamId(3) }).unwrap();
    assert_eq!(
        define(&mut catalog, named(3), 2),
        Ok(Applied::StreamCreated { id: StreamId(7) }),
        "no id is used twice"
    );
}

#[test]
fn the_shards_of_a_dead_node_get_new_logs_and_count_as_lacking_until_they_are_loaded() {
    let (source, mut catalog) = (cluster_with_stream(3), standby());
    let id = stream(&source).id;
    define(&mut catalog, of(&source), 1).unwrap();
    loaded(&mut catalog, 1, 0);
    assert_eq!(change(&mut catalog, StandbyChange::Move { source: id }), Ok(Applied::Unchanged));
    let (before, node) = (groups(&catalog), shard(&catalog, 0).replicas[0]);
    catalog.apply(&thalweg_catalog::Command::ChangeNode { node, change: NodeChange::MarkDead, now: START }).unwrap();
    change(&mut catalog, StandbyChange::Move { source: id }).unwrap();
    assert_eq!((catalog.replicas_on(node), groups(&catalog)[&1]), (0, before[&1]));
    assert!(groups(&catalog)[&0] > before[&2]);
    loaded(&mut catalog, 1, 0);
    assert!(!catalog.standby().unwrap().is_complete(), "that was loaded before the move");
    loaded(&mut catalog, 1, 1);
    assert!(catalog.standby().unwrap().is_complete());
}

#[test]
fn a_standby_has_one_source_and_no_streams_of_its_own() {
    let follow = |cluster: &str| StandbyChange::Follow { from: address(), cluster: Some(cluster.to_owned()) };
    let mut source = cluster_with_stream(1);
    assert_eq!(change(&mut source, follow("other")), refused(SiteProblem::HasStreams { streams: 1 }));
    assert_eq!(change(&mut source, StandbyChange::Open { force: false }), refused(SiteProblem::NoStandby));
    let mut catalog = standby();
    define(&mut catalog, of(&source), 1).unwrap();
    assert_eq!(
        change(&mut catalog, follow("other")),
        refused(SiteProblem::OtherCluster { follows: "source".to_owned() })
    );
    let create = CatalogOperation::CreateStream(NewStream::named(name("own"), 1));
    let end = CatalogOperation::EndLoading { stream: name("s"), id: stream(&source).id, offset_gap: None };
    let restore = CatalogOperation::RestoreStream { definition: Box::new(of(&source)), source: "b".to_owned() };
    for operation in [create.clone(), end, restore] {
        assert_eq!(ask(&mut catalog, operation, START), refused(SiteProblem::NotOpen));
    }
    change(&mut catalog, StandbyChange::Stop).unwrap();
    assert_eq!(stream(&catalog).status, StreamStatus::Deleting);
    ask(&mut catalog, create, START).unwrap();
}

#[test]
fn a_schedule_knows_its_last_backup_at_its_address_and_is_not_due_in_a_standby() {
    let mut catalog = cluster(&["a"]);
    let mut schedule = |change, hour| {
        ask(&mut catalog, CatalogOperation::ChangeBackupSchedule { change: Box::new(change) }, at_hour(hour))?;
        Ok::<Option<UnixMillis>, Refusal>(catalog.backed_up_until())
    };
    let set = |to, every_secs| ScheduleChange::Set(ScheduleSettings { to, every_secs, keep_secs: 60 });
    let made = Some(BackupMark { id: "b".to_owned(), created_at: at_hour(2) });
    let note = ScheduleChange::Note { to: address(), made, trouble: None };
    assert_eq!(schedule(set(address(), 0), 1), Err(SiteProblem::Every { secs: 0 }.into()));
    assert_eq!(schedule(set(address(), 30), 1), Ok(Some(at_hour(1))));
    assert_eq!(schedule(note.clone(), 3), Ok(Some(at_hour(2))));
    assert_eq!(schedule(set(address(), 60), 4), Ok(Some(at_hour(2))));
    let elsewhere = StorageAddress { url: "s3://other".to_owned(), connection: None };
    assert_eq!((schedule(set(elsewhere, 60), 5), schedule(note, 6)), (Ok(Some(at_hour(5))), Ok(Some(at_hour(5)))));
    change(&mut catalog, StandbyChange::Follow { from: address(), cluster: None }).unwrap();
    assert_eq!((catalog.backed_up_until(), catalog.storage_addresses().len()), (None, 2));
}

#[test]
fn a_standby_knows_that_it_lacks_records_that_were_hidden_at_its_first_load() {
    for had_them in [false, true] {
        let mut catalog = standby();
        catalog.apply(&Command::RaiseFeatureLevel { to: FeatureLevel::HIDDEN_AT_LOAD }).unwrap();
        let long = StreamDefinition { retention_hours: 100, ..of(&cluster_with_stream(1)) };
        if had_them {
            define(&mut catalog, long.clone(), 49).unwrap();
            loaded(&mut catalog, 49, 0);
        }
        let retention_grace = Some(RetentionGrace { previous_hours: 100, until: Some(at_hour(60)) });
        let hiding = StreamDefinition { retention_hours: 24, retention_grace, ..long.clone() };
        let lacks = [(hiding, 50), (long.clone(), 51), (long, 126)].map(|(definition, hour)| {
            define(&mut catalog, definition, hour).unwrap();
            catalog.streams_lacking_recalled().count() > 0
        });
        assert_eq!(lacks, [false, !had_them, false]);
    }
}

#[test]
fn a_topic_keeps_its_origin_through_a_failover_whichever_site_was_upgraded_first() {
    let raise = Command::RaiseFeatureLevel { to: FeatureLevel::TOPIC_IDS };
    let origin = TopicOrigin { cluster: "source".to_owned(), stream: StreamId(1), name: name("s") };
    let definition = StreamDefinition { origin: Some(origin.clone()), ..of(&cluster_with_stream(2)) };
    for is_upgraded_first in [true, false] {
        let mut catalog = standby();
        if is_upgraded_first {
            catalog.apply(&raise).unwrap();
        }
        define(&mut catalog, definition.clone(), 1).unwrap();
        let logs = groups(&catalog);
        catalog.apply(&raise).unwrap();
        assert_eq!(catalog.lacks_followed_origin(&definition), !is_upgraded_first);
        define(&mut catalog, definition.clone(), 1).unwrap();
        assert_eq!(define(&mut catalog, definition.clone(), 1), Ok(Applied::Unchanged));
        assert_eq!(groups(&catalog), logs);
        loaded(&mut catalog, 1, 0);
        let open = StandbyChange::OpenStream { source: definition.id, ends: BTreeMap::new() };
        for step in
            [StandbyChange::Open { force: false }, StandbyChange::Seal { unread: None }, open, StandbyChange::Opened]
        {
            change(&mut catalog, step).unwrap();
        }
        assert_eq!(catalog.origin_of(stream(&catalog)), ("source", origin.stream));
    }
}

/// A change that a leader of the controller may propose at any time, even one that has lost the lead.
fn late_change() -> impl Strategy<Value = StandbyChange> {
    let why = BackupTrouble::new(TroubleCause::Incomplete, "no room");
    let backup = || (1..5_u64).prop_map(at_hour);
    let mark = |created_at| BackupMark { id: "backup".to_owned(), created_at };
    prop_oneof![
        backup().prop_map(|backup| StandbyChange::Begin { cluster: "source".to_owned(), backup }),
        backup().prop_map(move |at| StandbyChange::Loaded { backup: mark(at), tables: BTreeSet::new(), moves: 0 }),
        backup().prop_map(move |backup| StandbyChange::NoteRefusal { backup, why: why.clone() }),
        Just(StandbyChange::Note { trouble: None }),
        Just(StandbyChange::Open { force: false }),
        Just(StandbyChange::Seal { unread: None }),
    ]
}

proptest! {
    #[test]
    fn without_force_a_standby_opens_only_if_it_has_loaded_the_last_backup_that_did_not_fit(
        changes in proptest::collection::vec(late_change(), 0..24),
    ) {
        let (mut catalog, mut refused_backup) = (standby(), None);
        for next in changes {
            // A leader begins a backup before it loads or refuses it.
            let refusal = if let StandbyChange::NoteRefusal { backup, .. } = next { Some(backup) } else { None };
            let load = if let StandbyChange::Loaded { backup, .. } = &next { Some(backup.created_at) } else { None };
            if let Some(backup) = refusal.or(load) {
                drop(change(&mut catalog, StandbyChange::Begin { cluster: "source".to_owned(), backup }));
            }
            if change(&mut catalog, next).is_ok() {
                refused_backup = refused_backup.max(refusal);
            }
            let standby = catalog.standby().unwrap();
            let lacks_backup = standby.loaded.as_ref().map(|loaded| loaded.created_at) < refused_backup;
            prop_assert_eq!(standby.refusal.is_some(), lacks_backup);
            prop_assert!(!lacks_backup || standby.phase < StandbyPhase::Sealing);
        }
    }
}
