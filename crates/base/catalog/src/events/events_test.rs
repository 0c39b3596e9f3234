//! The events that commands cause, and reading the log.

use thalweg_types::{Incarnation, ShardId};

use super::*;
use crate::on_demand::ScalingReason;
use crate::{
    AccessKey, CatalogOperation, GroupStart, GroupTrouble, NewStream, NodeChange, NodeRegistration, Observations,
    Observed, ReshardCause, ReshardKind, RetentionChange, Rules, Secret, Step, StreamMode, WriteRate, create,
    placement, reshard,
};

/// A catalog and its event log, changed together as the controller does it.
#[derive(Default)]
struct World {
    catalog: Catalog,
    log: EventLog,
    now: u64,
    /// The caller of the next commands.
    caller: Option<String>,
}

impl World {
    fn of(nodes: u64) -> World {
        let mut world = World::default();
        for id in 1..=nodes {
            let node = NodeRegistration::new(NodeId(id), Incarnation(id));
            world.apply(&Command::RegisterNode { node, now: UnixMillis(1) });
        }
        world
    }

    fn apply(&mut self, command: &Command) {
        let before = self.catalog.clone();
        self.now += 1_000;
        let applied = self.catalog.apply(command).unwrap();
        let proposed = Proposed { at: UnixMillis(self.now), caller: self.caller.clone() };
        self.log.note(&before, &self.catalog, command, &applied, proposed);
    }

    fn ask(&mut self, operation: &CatalogOperation) {
        let command = operation.command(&self.catalog, UnixMillis(self.now), 3).unwrap();
        self.apply(&command);
    }

    /// Runs the controller's workflows until no step is due.
    fn settle(&mut self) {
        while let Some(command) = self.due() {
            self.apply(&command);
        }
    }

    fn observed(&self) -> Observations {
        let ready = |shard: &crate::Shard| Observed {
            leader: shard.preferred_leader(),
            ready: true,
            sealed_at: Some(shard.starting()),
            ..Observed::default()
        };
        self.catalog.shards().map(|(_, shard)| (shard.group, ready(shard))).collect()
    }

    fn due(&self) -> Option<Command> {
        let observed = self.observed();
        let created = self.catalog.streams().filter_map(|stream| create::next_step(stream, &observed));
        let now = UnixMillis(self.now);
        let reshards =
            self.catalog.reshards().map(|running| reshard::next_step(&self.catalog, running, &observed, now));
        created.chain(reshards).find_map(|step| match step {
            Step::Propose(command) => Some(command),
            Step::Wait(_) => None,
        })
    }

    fn orders(shards: u32) -> World {
        let mut world = World::of(3);
        world.ask(&CatalogOperation::CreateStream(NewStream::named("orders".parse().unwrap(), shards)));
        world.settle();
        world
    }

    fn lines(&self) -> Vec<String> {
        let line = |event: &Arc<Event>| format!("{} {}|{}", event.kind.name(), event.kind.what(), event.kind.why());
        self.log.page(0, usize::MAX, None).events.iter().map(line).collect()
    }

    fn last_line(&self) -> String {
        self.lines().pop().unwrap()
    }
}

fn stream() -> StreamName {
    "orders".parse().unwrap()
}

#[test]
fn a_split_is_told_once_it_is_done_with_its_reason() {
    let mut world = World::orders(4);
    let kind = ReshardKind::Split { shard: ShardId(3), at: None };
    let rate = WriteRate { bytes_per_s: 812 * 1024, records_per_s: 40 };
    let patch = crate::StreamPatch { mode: Some(StreamMode::OnDemand), ..Default::default() };
    world.ask(&CatalogOperation::UpdateStream { stream: stream(), patch: Box::new(patch), rules: Rules::Free });
    assert_eq!(world.last_line(), "stream_changed changed: mode|");
    let told = world.log.last_number();
    let why = ScalingReason::Hot { rate, held_ms: 185_000 };
    let placement = placement::place(&world.catalog, 2, 3, 1);
    let (cause, now) = (ReshardCause::OnDemand(why), UnixMillis(9_000));
    world.apply(&Command::PlanReshard { stream: stream(), kind, cause, placement, rules: Rules::Free, now });
    assert_eq!(world.log.last_number(), told, "the split is not complete yet");
    world.settle();
    let expected = "shard_split split shardId-000000000003 into shardId-000000000004 and shardId-000000000005|\
                    812 KiB/s, 40 records/s for 3 min";
    assert_eq!((world.last_line().as_str(), world.log.last_number()), (expected, told + 1));
    let page = world.log.page(told, 10, Some(&stream()));
    assert_eq!(page.events[0].kind.shards(), (vec![ShardId(3)], vec![ShardId(4), ShardId(5)]));
}

#[test]
fn each_change_names_the_caller_that_asked_for_it() {
    let mut world = World::orders(2);
    world.caller = Some("AKIA1".to_owned());
    world.ask(&CatalogOperation::SetRetention { stream: stream(), hours: 48, change: RetentionChange::Set });
    world.ask(&CatalogOperation::SplitShard { stream: stream(), shard: ShardId(0), at: None, rules: Rules::Free });
    world.caller = None;
    world.settle();
    let stored = serde_json::to_string(&world.log).unwrap();
    let log: EventLog = serde_json::from_str(&stored).unwrap();
    let callers: Vec<_> = log.events.iter().map(|event| (event.kind.name(), event.caller.as_deref())).collect();
    assert_eq!(callers[4..], [("retention_changed", Some("AKIA1")), ("shard_split", Some("AKIA1"))]);
    assert!(log.reshard_callers.is_empty(), "the split has ended");
}

#[test]
fn a_log_of_an_earlier_version_is_read_without_callers() {
    let stored = r#"{"written":1,"events":[{"number":1,"at":5,"kind":{"node_joined":{"node":1}}}]}"#;
    let log: EventLog = serde_json::from_str(stored).unwrap();
    assert_eq!((log.last_number(), log.events[0].caller.as_deref()), (1, None));
    assert_eq!(serde_json::to_string(&log).unwrap(), stored, "and written as before");
}

#[test]
fn missing_replicas_are_told_with_the_wanted_and_present_ones_if_they_were_counted() {
    let kind = |counted: &str| {
        let stored = format!(r#"{{"replicas_missing":{{"node":2,"shards":5,"silent":true{counted}}}}}"#);
        let kind: EventKind = serde_json::from_str(&stored).unwrap();
        assert_eq!(serde_json::to_string(&kind).unwrap(), stored);
        kind
    };
    let (earlier, now) = (kind(""), kind(r#","wanted":3,"present":1"#));
    assert_eq!((earlier.replicas(), now.replicas()), (None, Some((3, 1))));
    assert_eq!(earlier.what(), "under-replicated: 5 shards without the replica on node 2");
    assert_eq!(now.what(), format!("{}, at least 1 of 3 present", earlier.what()));
    let later = r#"{"replicas_missing":{"node":2,"shards":5,"silent":true,"not_known_here":1}}"#;
    assert_eq!(serde_json::from_str::<EventKind>(later).unwrap(), earlier, "fields of later versions are no error");
}

#[test]
fn a_scaling_is_two_lines_however_many_steps_it_takes() {
    let mut world = World::orders(1);
    let told = world.log.last_number();
    world.ask(&CatalogOperation::UpdateShardCount { stream: stream(), target: 9, rules: Rules::Free });
    while world.catalog.stream(&stream()).unwrap().scaling.is_some() {
        for command in crate::scale::next_commands(&world.catalog, &stream(), 4, 1, UnixMillis(9_000)) {
            world.apply(&command);
        }
        world.settle();
    }
    let lines = &world.lines()[told as usize..];
    assert_eq!(lines, ["scaling_started scaling from 1 to 9 shards|", "scaling_ended scaled to 9 shards|"]);
}

#[test]
fn a_dead_node_is_told_and_when_it_is_rebuilt() {
    let mut world = World::of(4);
    world.ask(&CatalogOperation::CreateStream(NewStream::named(stream(), 8)));
    world.settle();
    let now = UnixMillis(5);
    world.apply(&Command::ChangeNode { node: NodeId(2), change: NodeChange::MarkDead, now });
    let replicas = world.catalog.replicas_on(NodeId(2));
    assert!(
        replicas > 0
            && world.last_line().contains(&format!("its {replicas} replicas are being rebuilt on other nodes"))
    );
    while world.catalog.replicas_on(NodeId(2)) > 0 {
        assert!(!world.last_line().starts_with("node_emptied"));
        let (_, shard) = world.catalog.shards().find(|(_, shard)| shard.replicas.contains(&NodeId(2))).unwrap();
        let replicas = world.catalog.active_nodes().map(|node| node.id).take(3).collect();
        let repair = Command::SetReplicas { stream: stream(), shard: shard.id, replicas };
        world.apply(&repair);
        let moving: Vec<Command> = world.catalog.shards().filter(|(_, shard)| !shard.settled).map(settled).collect();
        moving.iter().for_each(|command| world.apply(command));
    }
    assert_eq!(world.last_line(), "node_emptied no shard needs dead node 2 any more|");
}

fn settled((stream, shard): (&crate::Stream, &crate::Shard)) -> Command {
    let (voters, placement) = (shard.replicas.clone(), Some(shard.placement));
    Command::ReplicasSettled { stream: stream.name.clone(), shard: shard.id, voters, placement }
}

#[test]
fn the_trouble_of_a_consumer_group_is_told_once_however_many_nodes_notice_it() {
    let mut world = World::orders(4);
    world.ask(&CatalogOperation::CreateGroup {
        filter: None,
        stream: stream(),
        group: "billing".to_owned(),
        start: GroupStart::Latest,
        handled: Default::default(),
    });
    let note = |trouble| CatalogOperation::NoteGroup { stream: stream(), group: "billing".to_owned(), trouble };
    let told = world.log.last_number();
    world.ask(&note(GroupTrouble::Stalled { shard: ShardId(3), member: Some("host-7".to_owned()) }));
    world.ask(&note(GroupTrouble::Stalled { shard: ShardId(1), member: None }));
    world.ask(&note(GroupTrouble::LosesRecords { shard: ShardId(1) }));
    world.now += TROUBLE_REST_MS;
    world.ask(&note(GroupTrouble::Stalled { shard: ShardId(1), member: None }));
    let expected = [
        "group_stalled consumer group billing has made no progress in shardId-000000000003 for several minutes, \
         although records are waiting|worker host-7 was the last to read the shard",
        "group_loses_records records in shardId-000000000001 that consumer group billing has not processed will expire \
         within an hour|",
        "group_stalled consumer group billing has made no progress in shardId-000000000001 for several minutes, \
         although records are waiting|no worker is reading the shard",
    ];
    assert_eq!(world.lines()[told as usize..], expected);
    let unknown = CatalogOperation::NoteGroup {
        stream: stream(),
        group: "gone".to_owned(),
        trouble: GroupTrouble::LostRecords { shard: ShardId(1) },
    };
    let command = unknown.command(&world.catalog, UnixMillis(1), 3).unwrap();
    assert!(world.catalog.apply(&command).is_err(), "it was deleted meanwhile");
}

#[test]
fn secrets_never_reach_the_log() {
    let mut world = World::of(1);
    let key = AccessKey {
        id: "AKIA1".to_owned(),
        secret: Secret::new("open-sesame"),
        description: "ci".to_owned(),
        created_at: UnixMillis(1),
        ..AccessKey::default()
    };
    world.apply(&Command::CreateAccessKey { key: Box::new(key) });
    world.apply(&Command::DeleteAccessKey { id: "AKIA1".to_owned() });
    let lines = world.lines();
    assert_eq!(
        lines[1..],
        ["access_key_created access key AKIA1 created|", "access_key_deleted access key AKIA1 deleted|"]
    );
    assert!(!format!("{:?}", world.log).contains("open-sesame"));
}

#[test]
fn what_changed_nothing_is_no_event() {
    let mut world = World::of(2);
    let told = world.log.last_number();
    world.apply(&Command::ChangeNode { node: NodeId(1), change: NodeChange::Undrain, now: UnixMillis(1) });
    assert_eq!(world.log.last_number(), told);
}

#[test]
fn the_log_keeps_the_newest_and_pages_meet_without_gap_or_overlap() {
    let mut world = World::of(1);
    for _ in 0..EVENTS_MAX {
        world.apply(&Command::ChangeNode { node: NodeId(1), change: NodeChange::Drain, now: UnixMillis(1) });
        world.apply(&Command::ChangeNode { node: NodeId(1), change: NodeChange::Undrain, now: UnixMillis(1) });
    }
    let written = 1 + 2 * EVENTS_MAX as u64;
    assert_eq!(world.log.last_number(), written);
    let (mut after, mut numbers, mut gaps) = (0, Vec::new(), 0);
    loop {
        let page = world.log.page(after, 7, None);
        gaps += usize::from(page.gap);
        if page.events.is_empty() {
            break;
        }
        numbers.extend(page.events.iter().map(|event| event.number));
        after = page.next_after;
    }
    let expected: Vec<u64> = (written - EVENTS_MAX as u64 + 1..=written).collect();
    assert_eq!((numbers, gaps, after), (expected, 1, written));
    let none = world.log.page(0, 7, Some(&stream()));
    assert_eq!((none.events.len(), none.next_after), (0, written), "a filtered reader advances");
}

#[test]
fn times_never_fall_though_the_clock_does() {
    let mut world = World::of(1);
    world.now = 500_000;
    world.apply(&Command::ChangeNode { node: NodeId(1), change: NodeChange::Drain, now: UnixMillis(1) });
    world.now = 0;
    world.apply(&Command::ChangeNode { node: NodeId(1), change: NodeChange::Undrain, now: UnixMillis(1) });
    let times: Vec<u64> = world.log.page(0, 9, None).events.iter().map(|event| event.at.0).collect();
    assert!(times.is_sorted(), "{times:?}");
}

#[test]
fn the_log_travels_with_a_snapshot_and_not_with_an_image() {
    let world = World::orders(2);
    let snapshot = world.catalog.encode_with(&world.log);
    assert_eq!(Catalog::decode_with(&snapshot).unwrap(), (world.catalog.clone(), world.log.clone()));
    assert_eq!(Catalog::decode(&snapshot).unwrap(), world.catalog);
    let image = String::from_utf8(world.catalog.encode()).unwrap();
    assert!(!image.contains("node_joined") && snapshot.len() > image.len());
    let (_, none) = Catalog::decode_with(image.as_bytes()).unwrap();
    assert_eq!(none, EventLog::default(), "snapshots of versions without events are read");
}

#[test]
fn drops_are_told_once_and_end_when_the_limit_changes() {
    use crate::{Edit, SizeLimit, StreamPatch, WhenFull};
    let mut world = World::orders(1);
    let limit = SizeLimit { bytes: 5_000, when_full: WhenFull::DropOldest };
    let set = |size_limit| {
        let patch = Box::new(StreamPatch { size_limit, ..StreamPatch::default() });
        CatalogOperation::UpdateStream { stream: stream(), patch, rules: Default::default() }
    };
    let id = world.catalog.stream(&stream()).unwrap().id;
    let trim =
        |ms| CatalogOperation::TrimStream { stream: stream(), id, before: UnixMillis(ms), by_limit: Some(limit) };
    for operation in [set(Edit::Set(limit)), trim(2), trim(3), trim(1), set(Edit::Clear), trim(4)] {
        world.ask(&operation);
    }
    assert_eq!(world.catalog.stream(&stream()).unwrap().dropped_until, Some(UnixMillis(3)));
    assert_eq!(world.lines().iter().filter(|line| line.starts_with("oldest_records_dropped")).count(), 1);
}
