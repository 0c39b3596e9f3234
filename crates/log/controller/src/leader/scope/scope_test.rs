//! A round that checks only changed streams returns the same commands as a round that checks all streams.

use proptest::prelude::*;
use proptest::sample::Index;
use thalweg_catalog::{CatalogOperation, NewStream, Rules, StreamStatus, WriteRate};
use thalweg_types::{NodeId, ShardId, UnixMillis};

use super::*;
use crate::leader::placement::history::MoveHistory;
use crate::leader::round::{RoundInput, plan};
use crate::testing::{NOW, all_fit, all_sealed, cluster, create, register};

fn names(streams: &[&str]) -> Scope {
    Scope::Streams(streams.iter().map(|name| name.parse().unwrap()).collect())
}

#[tokio::test(start_paused = true)]
async fn a_round_checks_what_changed_and_a_sweep_checks_everything() {
    let (mut rounds, mut view, mut catalog) = (Rounds::default(), ClusterView::default(), cluster(1));
    ["a", "b"].into_iter().for_each(|stream| create(&mut catalog, stream, 1));
    let mut next = |catalog: &Catalog, view: &ClusterView| {
        let (catalog, began) = (Arc::new(catalog.clone()), Instant::now());
        let scope = rounds.next(&catalog, view);
        rounds.end(&scope, began, &catalog, &[]);
        scope
    };
    assert_eq!(next(&catalog, &view), Scope::Everything);
    assert_eq!(next(&catalog, &view), names(&[]));
    create(&mut catalog, "c", 1);
    assert_eq!(next(&catalog, &view), names(&["c"]));
    let group = catalog.stream(&"b".parse().unwrap()).unwrap().shards.iter().next().unwrap().group;
    view.observed.insert(group, Observed { ready: true, ..Observed::default() });
    assert_eq!(next(&catalog, &view), names(&["b"]));
    view.observed.get_mut(&group).unwrap().write = Some(WriteRate { bytes_per_s: 1, records_per_s: 1 });
    assert_eq!(next(&catalog, &view), names(&[]));
    view.connected.insert(NodeId(1));
    assert_eq!(next(&catalog, &view), Scope::Everything);
    register(&mut catalog, 2);
    assert_eq!(next(&catalog, &view), Scope::Everything);
    tokio::time::advance(SWEEP_INTERVAL).await;
    assert_eq!(next(&catalog, &view), Scope::Everything);
}

/// Something that happens to a cluster of four nodes.
#[derive(Clone, Debug)]
enum Event {
    Create {
        stream: u8,
        shards: u32,
    },
    Delete {
        stream: u8,
    },
    Split {
        stream: u8,
        shard: Index,
    },
    Scale {
        stream: u8,
        target: u32,
    },
    /// A shard's leader reports that its group is as the catalog wants it.
    LeaderReports(Index),
    /// The nodes report which of them hold replicas of a shard.
    HoldersReport(Index),
    ReportAll,
    /// A node disconnects, or connects again.
    Reconnect {
        node: u64,
    },
    /// Another node becomes the controller's leader and has no reports yet.
    NewLeader,
}

fn event() -> impl Strategy<Value = Event> {
    let stream = || 0u8..4;
    prop_oneof![
        4 => (stream(), 1u32..4).prop_map(|(stream, shards)| Event::Create { stream, shards }),
        1 => stream().prop_map(|stream| Event::Delete { stream }),
        3 => (stream(), any::<Index>()).prop_map(|(stream, shard)| Event::Split { stream, shard }),
        2 => (stream(), 1u32..6).prop_map(|(stream, target)| Event::Scale { stream, target }),
        6 => any::<Index>().prop_map(Event::LeaderReports),
        4 => any::<Index>().prop_map(Event::HoldersReport),
        4 => Just(Event::ReportAll),
        1 => (1u64..5).prop_map(|node| Event::Reconnect { node }),
        1 => Just(Event::NewLeader),
    ]
}

struct World {
    catalog: Arc<Catalog>,
    view: ClusterView,
    rounds: Rounds,
}

impl World {
    fn new() -> World {
        let catalog = Arc::new(cluster(4));
        let view = ClusterView { listening: Duration::ZERO, ..all_sealed(&catalog) };
        World { catalog, view, rounds: Rounds::default() }
    }

    fn happen(&mut self, event: &Event) {
        let name = |stream: &u8| format!("stream-{stream}").parse::<StreamName>().unwrap();
        match event {
            Event::Create { stream, shards } => {
                self.ask(CatalogOperation::CreateStream(NewStream::named(name(stream), *shards)));
            }
            Event::Delete { stream } => {
                self.ask(CatalogOperation::DeleteStream { stream: name(stream), with_consumers: true });
            }
            Event::Split { stream, shard } => {
                let stream = name(stream);
                let count = self.catalog.stream(&stream).map_or(0, |stream| stream.next_shard.0 as usize);
                let shard = ShardId(shard.index(count + 1) as u32);
                self.ask(CatalogOperation::SplitShard { stream, shard, at: None, rules: Rules::Free });
            }
            Event::Scale { stream, target } => {
                self.ask(CatalogOperation::UpdateShardCount {
                    stream: name(stream),
                    target: *target,
                    rules: Rules::Free,
                });
            }
            Event::LeaderReports(index) => self.leader_reports(self.any_group(index)),
            Event::HoldersReport(index) => self.holders_report(self.any_group(index)),
            Event::ReportAll => (1..self.catalog.next_group().0).map(GroupId).for_each(|group| {
                self.leader_reports(group);
                self.holders_report(group);
            }),
            Event::Reconnect { node } => {
                if !self.view.connected.remove(&NodeId(*node)) {
                    self.view.connected.insert(NodeId(*node));
                }
            }
            Event::NewLeader => {
                self.rounds = Rounds::default();
                self.view = ClusterView { connected: self.view.connected.clone(), ..ClusterView::default() };
            }
        }
    }

    /// A user's request, which may be refused.
    fn ask(&mut self, operation: CatalogOperation) {
        let command = operation.command(&self.catalog, NOW, 1);
        let _ = command.map(|command| Arc::make_mut(&mut self.catalog).apply(&command));
    }

    /// A group that exists, existed or will exist.
    fn any_group(&self, index: &Index) -> GroupId {
        GroupId(1 + index.index(self.catalog.next_group().0 as usize) as u64)
    }

    fn is_kept(&self, group: GroupId) -> bool {
        self.catalog.shard_of_group(group).is_some_and(|(stream, _)| stream.status != StreamStatus::Deleting)
    }

    fn leader_reports(&mut self, group: GroupId) {
        match self.is_kept(group) {
            true => drop(self.view.observed.insert(group, all_sealed(&self.catalog).observed[&group].clone())),
            false => drop(self.view.observed.remove(&group)),
        }
    }

    fn holders_report(&mut self, group: GroupId) {
        match self.is_kept(group) {
            true => drop(self.view.holders.insert(group, all_sealed(&self.catalog).holders[&group].clone())),
            false => drop(self.view.holders.remove(&group)),
        }
    }

    fn plan(&self, scope: &Scope) -> Vec<Command> {
        plan(&RoundInput {
            catalog: &self.catalog,
            view: &self.view,
            present_voters: &[].into(),
            founders: 3,
            fitness: &all_fit,
            disk_failure: &|_| None,
            moves: &MoveHistory::new(),
            scope,
            now: UnixMillis(10_000),
            agreed_time: None,
            seed: 1,
            node_dead_after: Duration::MAX,
            balance: false,
            on_demand: &[],
        })
        .0
    }

    /// Runs rounds until no command is due, and compares each with a round that checks all streams.
    fn settle(&mut self) -> Result<usize, TestCaseError> {
        for done in 0..200 {
            let scope = self.rounds.next(&self.catalog, &self.view);
            let commands = self.plan(&scope);
            prop_assert_eq!(&commands, &self.plan(&Scope::Everything), "by {:?}", scope);
            self.rounds.end(&scope, Instant::now(), &self.catalog, &commands);
            if commands.is_empty() {
                return Ok(done);
            }
            for command in commands {
                let applied = Arc::make_mut(&mut self.catalog).apply(&command);
                prop_assert!(applied.is_ok(), "{:?}: {:?}", command, applied);
            }
        }
        Err(TestCaseError::fail("rounds without end"))
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 200, failure_persistence: None, ..ProptestConfig::default() })]

    /// While the leader is busy, several events happen between two rounds.
    #[test]
    fn a_round_that_checks_changed_streams_misses_no_command_in_any_history(
        events in prop::collection::vec((event(), any::<bool>()), 1..60),
    ) {
        // The clock is stopped, so that no sweep finds what a round has missed.
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build().unwrap();
        runtime.block_on(async {
            let mut world = World::new();
            world.settle()?;
            for (event, is_busy) in &events {
                world.happen(event);
                if !is_busy {
                    world.settle()?;
                }
            }
            world.settle().map(drop)
        })?;
    }
}
