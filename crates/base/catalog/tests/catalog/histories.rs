//! The catalog's rules hold after every command of any history.

use std::collections::{BTreeMap, BTreeSet};

use proptest::prelude::*;
use proptest::sample::Index;
use proptest::strategy::ValueTree;
use thalweg_catalog::{
    Applied, AssignedGroupChange, Catalog, CatalogOperation, Changes, Command, NewStream, NodeChange, ReplicaSpec,
    RetentionChange, Rules, ShardFilter, Step, Stream, StreamStatus, create, desired_changes, desired_replicas,
    placement, reshard, scale,
};
use thalweg_types::{GroupId, HashKey, NodeId, Partitions, ShardId, StreamId, StreamName, UnixMillis};

use crate::support::{all_ready, cluster, name, registration as node_registration, tiles};
use crate::wishes;

/// An event of a history. Its meaning depends on the catalog at that time.
#[derive(Clone, Debug)]
enum Event {
    Create {
        stream: u8,
        shards: u32,
    },
    Delete {
        stream: u8,
        with_consumers: bool,
    },
    Progress(Index),
    Abort(Index),
    Split {
        stream: u8,
        shard: Index,
        at: Option<u128>,
        rules: Rules,
    },
    Merge {
        stream: u8,
        shard: Index,
        far: bool,
        rules: Rules,
    },
    Scale {
        stream: u8,
        target: u32,
        rules: Rules,
    },
    StopScaling {
        stream: u8,
    },
    Partitions {
        stream: u8,
        count: u32,
    },
    Retention {
        stream: u8,
        hours: u32,
    },
    Expire {
        stream: u8,
    },
    Register {
        node: u64,
    },
    Change {
        node: u64,
        change: NodeChange,
    },
    Remove {
        node: u64,
    },
    Move(Index),
    Settle(Index),
    Replay(Index),
    RegisterGroup(&'static str),
    /// Removes registered Kafka groups. The replay of such a command names registrations that may have been renewed.
    RemoveGroups(Vec<Index>),
    /// A request about settings, consumers, keys or the account.
    Wish(wishes::Wish),
    /// The same for one incarnation of a stream, which may have been created again in the meantime.
    WishOfIncarnation {
        id: u64,
        wish: wishes::Wish,
    },
}

fn rules() -> impl Strategy<Value = Rules> {
    prop::sample::select(vec![Rules::Free, Rules::Kinesis])
}

fn event() -> impl Strategy<Value = Event> {
    let stream = || 0u8..2;
    let change = prop::sample::select(vec![
        NodeChange::Drain,
        NodeChange::Undrain,
        NodeChange::MarkDead,
        NodeChange::MarkAlive,
        NodeChange::MarkAlive,
    ]);
    prop_oneof![
        3 => (stream(), 0u32..6).prop_map(|(stream, shards)| Event::Create { stream, shards }),
        1 => (stream(), any::<bool>())
            .prop_map(|(stream, with_consumers)| Event::Delete { stream, with_consumers }),
        20 => any::<Index>().prop_map(Event::Progress),
        2 => any::<Index>().prop_map(Event::Abort),
        4 => (stream(), any::<Index>(), any::<Option<u128>>(), rules())
            .prop_map(|(stream, shard, at, rules)| Event::Split { stream, shard, at, rules }),
        4 => (stream(), any::<Index>(), any::<bool>(), rules())
            .prop_map(|(stream, shard, far, rules)| Event::Merge { stream, shard, far, rules }),
        2 => (stream(), 0u32..9, rules()).prop_map(|(stream, target, rules)| Event::Scale { stream, target, rules }),
        1 => stream().prop_map(|stream| Event::StopScaling { stream }),
        2 => (stream(), 20u32..100).prop_map(|(stream, hours)| Event::Retention { stream, hours }),
        4 => stream().prop_map(|stream| Event::Expire { stream }),
        2 => (0u64..8).prop_map(|node| Event::Register { node }),
        3 => (0u64..8, change).prop_map(|(node, change)| Event::Change { node, change }),
        1 => (0u64..8).prop_map(|node| Event::Remove { node }),
        4 => any::<Index>().prop_map(Event::Move),
        4 => any::<Index>().prop_map(Event::Settle),
        2 => any::<Index>().prop_map(Event::Replay),
        16 => wishes::wish().prop_map(Event::Wish),
        2 => (0u64..6, wishes::wish()).prop_map(|(id, wish)| Event::WishOfIncarnation { id, wish }),
    ]
}

/// An event of a history in which streams also become topics and receive partitions, and Kafka groups are registered.
fn event_with_topics() -> impl Strategy<Value = Event> {
    prop_oneof![
        50 => event(),
        1 => (0u8..2, 0u32..12).prop_map(|(stream, count)| Event::Partitions { stream, count }),
        2 => prop::sample::select(vec!["g", "h", "a \"quoted\" näme", ""]).prop_map(Event::RegisterGroup),
        1 => prop::collection::vec(any::<Index>(), 0..3).prop_map(Event::RemoveGroups),
    ]
}

fn pick<T: Clone>(index: &Index, from: &[T]) -> Option<T> {
    (!from.is_empty()).then(|| index.get(from).clone())
}

pub(crate) fn stream_name(stream: u8) -> StreamName {
    name(["s", "t"][usize::from(stream)])
}

/// A shard for a request: any existing one, or the one after the last.
fn any_shard(catalog: &Catalog, stream: u8, index: &Index) -> ShardId {
    let next = catalog.stream(&stream_name(stream)).map_or(0, |stream| stream.next_shard.0);
    ShardId(index.index(next as usize + 1) as u32)
}

/// The shard whose range starts after the end of this one's.
fn neighbour(catalog: &Catalog, stream: u8, shard: ShardId) -> ShardId {
    let next = || {
        let stream = catalog.stream(&stream_name(stream))?;
        let end = stream.shards.get(shard)?.range.end();
        stream.shard_for(HashKey(end.0.checked_add(1)?)).map(|shard| shard.id)
    };
    next().unwrap_or(shard)
}

/// All commands that the controller's loops would propose at this moment.
fn loop_commands(catalog: &Catalog, now: UnixMillis) -> Vec<Command> {
    let observed = all_ready(catalog);
    let reshards = catalog.reshards().map(|running| reshard::next_step(catalog, running, &observed, now));
    let creations = catalog.streams().filter_map(|stream| create::next_step(stream, &observed));
    let mut commands: Vec<Command> = reshards.chain(creations).filter_map(proposed).collect();
    for stream in catalog.streams() {
        commands.extend(scale::next_commands(catalog, &stream.name, 3, 5, now));
        if stream.status == StreamStatus::Deleting {
            commands.push(Command::FinishDelete { stream: stream.name.clone(), id: stream.id });
        }
    }
    let voters = placement::controller_voters(catalog, 3, |_| true);
    commands.push(Command::SetControllerVoters { voters });
    commands
}

fn proposed(step: Step) -> Option<Command> {
    match step {
        Step::Propose(command) => Some(command),
        Step::Wait(_) => None,
    }
}

fn unsettled(catalog: &Catalog) -> Vec<Command> {
    let moving = catalog.shards().filter(|(_, shard)| !shard.settled);
    let settle = |(stream, shard): (&Stream, &thalweg_catalog::Shard)| Command::ReplicasSettled {
        stream: stream.name.clone(),
        shard: shard.id,
        voters: shard.replicas.iter().rev().copied().collect(),
        placement: Some(shard.placement),
    };
    moving.map(settle).collect()
}

fn command(event: &Event, catalog: &Catalog, past: &[Command], now: UnixMillis) -> Option<Command> {
    let ask = |operation: CatalogOperation| operation.command(catalog, now, 11).ok();
    match event {
        Event::Create { stream, shards } => {
            ask(CatalogOperation::CreateStream(NewStream::named(stream_name(*stream), *shards)))
        }
        Event::Delete { stream, with_consumers } => {
            ask(CatalogOperation::DeleteStream { stream: stream_name(*stream), with_consumers: *with_consumers })
        }
        Event::Progress(index) => pick(index, &loop_commands(catalog, now)),
        Event::Abort(index) => {
            let running: Vec<_> = catalog.reshards().map(|reshard| reshard.id).collect();
            pick(index, &running).map(|reshard| Command::AbortReshard { reshard })
        }
        Event::Split { stream, shard, at, rules } => {
            let shard = any_shard(catalog, *stream, shard);
            ask(CatalogOperation::SplitShard {
                stream: stream_name(*stream),
                shard,
                at: at.map(HashKey),
                rules: *rules,
            })
        }
        Event::Merge { stream, shard, far, rules } => {
            let shard = any_shard(catalog, *stream, shard);
            let adjacent = if *far { ShardId(0) } else { neighbour(catalog, *stream, shard) };
            ask(CatalogOperation::MergeShards { stream: stream_name(*stream), shard, adjacent, rules: *rules })
        }
        Event::Scale { stream, target, rules } => {
            ask(CatalogOperation::UpdateShardCount { stream: stream_name(*stream), target: *target, rules: *rules })
        }
        Event::StopScaling { stream } => ask(CatalogOperation::StopScaling { stream: stream_name(*stream) }),
        Event::Partitions { stream, count } => {
            ask(CatalogOperation::SetPartitions { stream: stream_name(*stream), partitions: Partitions(*count) })
        }
        Event::Retention { stream, hours } => ask(CatalogOperation::SetRetention {
            stream: stream_name(*stream),
            hours: *hours,
            change: RetentionChange::Set,
        }),
        Event::Expire { stream } => {
            let stream = catalog.stream(&stream_name(*stream))?;
            Some(Command::ExpireShards { stream: stream.name.clone(), shards: stream.expired_shards(now), now })
        }
        Event::Register { node } => Some(Command::RegisterNode { node: node_registration(*node, "d"), now }),
        Event::Change { node, change } => Some(Command::ChangeNode { node: NodeId(*node), change: *change, now }),
        Event::Remove { node } => Some(Command::RemoveNode { node: NodeId(*node) }),
        Event::Move(index) => {
            let moves = catalog.shards().map(|(stream, shard)| Command::SetReplicas {
                stream: stream.name.clone(),
                shard: shard.id,
                replicas: placement::place(catalog, 1, stream.replication, catalog.revision()).remove(0),
            });
            pick(index, &Vec::from_iter(moves))
        }
        Event::Settle(index) => pick(index, &unsettled(catalog)),
        Event::Replay(index) => pick(index, past),
        Event::RegisterGroup(group) => {
            ask(CatalogOperation::ChangeAssignedGroups(AssignedGroupChange::Register((*group).to_owned())))
        }
        Event::RemoveGroups(indexes) => {
            let registered = Vec::from_iter(catalog.assigned_groups().map(|(group, at)| (group.clone(), at)));
            let groups = indexes.iter().filter_map(|index| pick(index, &registered)).collect();
            ask(CatalogOperation::ChangeAssignedGroups(AssignedGroupChange::Remove(groups)))
        }
        Event::Wish(wish) => ask(wish.operation()),
        Event::WishOfIncarnation { id, wish } => {
            let (stream, operation) = (wish.stream()?, Box::new(wish.operation()));
            ask(CatalogOperation::OfIncarnation { stream, id: StreamId(*id), operation })
        }
    }
}

/// The ids of a history, to detect an id that is used again.
#[derive(Default)]
struct Seen {
    /// Every registration of a consumer so far, as stream, name and second.
    registrations: BTreeSet<(StreamName, String, u64)>,
    groups: BTreeMap<GroupId, (StreamId, ShardId)>,
    shards: BTreeMap<(StreamId, ShardId), GroupId>,
    gone: BTreeSet<GroupId>,
}

impl Seen {
    fn look(&mut self, catalog: &Catalog) {
        let mut here = BTreeSet::new();
        for (stream, shard) in catalog.shards() {
            let key = (stream.id, shard.id);
            assert_eq!(*self.groups.entry(shard.group).or_insert(key), key, "a group serves another shard");
            assert_eq!(*self.shards.entry(key).or_insert(shard.group), shard.group, "a shard id names another shard");
            assert!(!self.gone.contains(&shard.group), "{} is back", shard.id);
            here.insert(shard.group);
        }
        self.gone = self.groups.keys().filter(|group| !here.contains(group)).copied().collect();
    }
}

/// The stream and name of a command that registers a consumer.
fn registration(command: &Command) -> Option<(&StreamName, &str)> {
    match command {
        Command::RegisterConsumer { stream, consumer, .. } => Some((stream, consumer)),
        Command::OfIncarnation { command, .. } => registration(command),
        _ => None,
    }
}

/// The view of a client: the listed shards tile the hash space, at the latest position and at any
/// readable time.
fn clients_see_whole_ranges(catalog: &Catalog, now: UnixMillis, back_ms: u64, key: HashKey) {
    for stream in catalog.streams().filter(|stream| stream.serves()) {
        let asked = [
            ShardFilter::AtLatest,
            ShardFilter::AtTrimHorizon,
            ShardFilter::AtTimestamp(now.minus_ms(back_ms)),
            ShardFilter::AtTimestamp(UnixMillis(now.0 + back_ms)),
        ];
        for filter in asked {
            assert!(tiles(stream.list_shards(filter, now)), "{filter:?} of {stream:#?}");
        }
        assert!(stream.shard_for(key).unwrap().range.contains(key));
    }
}

fn replicas(catalog: &Catalog, node: NodeId) -> BTreeMap<GroupId, ReplicaSpec> {
    desired_replicas(catalog, node).into_iter().map(|spec| (spec.group, spec)).collect()
}

/// The replicas that a node runs if it knew the catalog `before` and has only received changes since.
fn changed_replicas(before: &Catalog, after: &Catalog, node: NodeId) -> BTreeMap<GroupId, ReplicaSpec> {
    let mut runs = replicas(before, node);
    for (group, spec) in desired_changes(before, after, node) {
        match spec {
            Some(spec) => drop(runs.insert(group, spec)),
            None => drop(runs.remove(&group)),
        }
    }
    runs
}

/// Each host of a shard has to run a replica of it, and no other node.
fn hosts_are_told(catalog: &Catalog) {
    let mut told: BTreeMap<GroupId, BTreeSet<NodeId>> = BTreeMap::new();
    for node in catalog.nodes() {
        for spec in desired_replicas(catalog, node.id) {
            told.entry(spec.group).or_default().insert(node.id);
            assert!(!(spec.bootstrap && spec.writable), "a group that forms takes no writes");
        }
    }
    let kept = catalog.shards().filter(|(stream, _)| stream.status != StreamStatus::Deleting);
    let hosts: BTreeMap<_, _> = kept.map(|(_, shard)| (shard.group, shard.hosts().collect())).collect();
    assert_eq!(told, hosts);
}

/// Room for nodes that register and drain, and for registered Kafka groups, which `bytes_added_max` does not count.
const REST_BYTES_MAX: u64 = 4_096;

proptest! {
    #![proptest_config(ProptestConfig { cases: 300, max_shrink_iters: 4000, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn every_rule_holds_after_every_command_of_any_history(
        events in prop::collection::vec((event_with_topics(), -5_000i64..20 * 3_600_000), 1..150),
        back_ms in 0u64..200 * 3_600_000,
        key: u128,
        told_every in 1usize..8,
    ) {
        let mut catalog = cluster(&["a", "b", "c", "a"]);
        let (mut seen, mut past, mut now) = (Seen::default(), Vec::new(), 1_800_000_000_000u64);
        let mut room = catalog.encode().len() as u64 + REST_BYTES_MAX;
        let mut told = Catalog::decode(&catalog.encode()).unwrap();
        let mut sent = catalog.clone();
        for (event, step_ms) in events {
            now = now.saturating_add_signed(step_ms);
            let Some(command) = command(&event, &catalog, &past, UnixMillis(now)) else { continue };
            let before = catalog.clone();
            let added = command.bytes_added_max(&catalog);
            let outcome = catalog.apply(&command);
            match &outcome {
                Ok(Applied::Unchanged) | Err(_) => prop_assert_eq!(&catalog, &before),
                Ok(_) => prop_assert_eq!(catalog.revision(), before.revision() + 1),
            }
            room += if outcome.is_ok() { added } else { 0 };
            let bytes = catalog.encode().len() as u64;
            if catalog.streams().all(|stream| stream.scaling.is_none()) {
                prop_assert_eq!(catalog.bytes(), bytes);
            }
            prop_assert!(bytes <= room, "{} bytes, and the bound was {}: {:?}", bytes, room, command);
            if let (Ok(Applied::ConsumerRegistered { created_at }), Some((stream, name))) =
                (&outcome, registration(&command))
            {
                let new = seen.registrations.insert((stream.clone(), name.to_owned(), created_at.secs()));
                prop_assert!(new, "{} of {} got the second of an earlier registration", name, stream);
            }
            prop_assert_eq!(Command::decode(&command.encode()).unwrap(), command.clone());
            past.push(command);
            prop_assert_eq!(catalog.check(), Ok(()));
            seen.look(&catalog);
            if past.len() % told_every == 0 {
                let changes = Changes::decode(&catalog.changes_since(&sent).encode()).unwrap();
                told = told.with(changes).unwrap();
                prop_assert_eq!(&told, &catalog);
                for node in catalog.nodes().map(|node| node.id) {
                    prop_assert_eq!(changed_replicas(&sent, &catalog, node), replicas(&catalog, node));
                }
                sent = catalog.clone();
            }
            clients_see_whole_ranges(&catalog, UnixMillis(now), back_ms, HashKey(key));
        }
        hosts_are_told(&catalog);
        prop_assert_eq!(Catalog::decode(&catalog.encode()).unwrap(), catalog.clone());

        let mut replica = cluster(&["a", "b", "c", "a"]);
        past.iter().for_each(|command| drop(replica.apply(command)));
        prop_assert_eq!(replica, catalog);
    }
}

#[test]
fn histories_reach_the_deep_states() {
    // A property of histories proves little if all their commands are refused.
    let mut runner = proptest::test_runner::TestRunner::deterministic();
    let strategy = prop::collection::vec(event(), 170);
    let (mut flips, mut expired, mut moved) = (0, 0, 0);
    let mut reached: BTreeMap<&str, usize> = BTreeMap::new();
    for _ in 0..40 {
        let events = strategy.new_tree(&mut runner).unwrap().current();
        let (mut catalog, mut past, mut now) = (cluster(&["a", "b", "c", "a"]), Vec::new(), 1_800_000_000_000);
        for event in events {
            now += 7_200_000;
            let Some(command) = command(&event, &catalog, &past, UnixMillis(now)) else { continue };
            let changed = catalog.apply(&command).is_ok_and(|applied| applied != Applied::Unchanged);
            flips += usize::from(changed && matches!(command, Command::FlipReshard { .. }));
            expired += usize::from(changed && matches!(command, Command::ExpireShards { .. }));
            moved += usize::from(changed && matches!(command, Command::ReplicasSettled { .. }));
            if changed {
                *reached.entry(wishes::kind(&command)).or_default() += 1;
            }
            past.push(command);
        }
    }
    for kind in wishes::KINDS {
        assert!(reached.get(kind).is_some_and(|times| *times >= 5), "{kind} in {reached:?}");
    }
    assert!(flips > 40 && expired > 10 && moved > 20, "{flips} flips, {expired} expiries, {moved} moves");
}
