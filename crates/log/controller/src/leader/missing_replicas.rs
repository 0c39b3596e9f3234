//! Records in the event log that shards lack replicas, and that the replicas are complete again.
//!
//! Holds: there is one event for each node whose replicas are missing, however many shards are affected,
//! and one when they are complete again. Short absences are not recorded. The events recorded last are
//! read from the log itself, so a new leader repeats nothing.

use std::collections::BTreeMap;
use std::time::Duration;

use thalweg_catalog::{Catalog, Command, EventLog, FeatureLevel, ReplicasSeen, StreamStatus};
use thalweg_types::NodeId;
use tokio::time::Instant;

use super::hub::{ClusterView, Hub};
use super::round::FIRST_REPORTS_TIMEOUT;
use super::scope::SWEEP_REST;
use crate::replicas;

/// Time between two checks. Rounds may follow each other much faster.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// A difference that lasts less than this is not recorded.
const ABSENCE_MIN: Duration = Duration::from_secs(3);

/// Missing replicas by the node that should have them; `None` for replicas that have no node.
type Missing = BTreeMap<Option<NodeId>, ReplicasSeen>;

/// Differences between the missing replicas that this leader observes and those in the event log.
#[derive(Default)]
pub(crate) struct MissingReplicas {
    /// When the shards are checked next.
    check_at: Option<Instant>,
    /// For each node, since when the observation differs from the event log.
    differs_since: BTreeMap<Option<NodeId>, Instant>,
    fixed_nodes: Option<u32>,
}

impl MissingReplicas {
    pub(crate) fn new(fixed_nodes: Option<u32>) -> MissingReplicas {
        MissingReplicas { fixed_nodes, ..MissingReplicas::default() }
    }

    /// Returns the events that are due.
    pub(crate) fn due(&mut self, catalog: &Catalog, hub: &Hub, log: &EventLog) -> Vec<Command> {
        let now = Instant::now();
        if self.check_at.is_some_and(|check_at| now < check_at) {
            return Vec::new();
        }
        let commands = self.check(catalog, &hub.view(), log, now);
        // A check walks over all shards, so it runs less often the longer it takes.
        self.check_at = Some(now + CHECK_INTERVAL.max(now.elapsed() * SWEEP_REST));
        commands
    }

    fn check(&mut self, catalog: &Catalog, view: &ClusterView, log: &EventLog, now: Instant) -> Vec<Command> {
        if view.listening < FIRST_REPORTS_TIMEOUT || catalog.feature_level() < FeatureLevel::NAMED_PEERS {
            self.differs_since.clear();
            return Vec::new();
        }
        let (missing, recorded) = (missing(catalog, view, self.fixed_nodes), log.replicas_missing());
        let begun = missing.keys().filter(|node| !recorded.contains(node));
        let ended = recorded.iter().filter(|node| !missing.contains_key(node));
        let since = |node: &Option<NodeId>| (*node, self.differs_since.get(node).copied().unwrap_or(now));
        self.differs_since = begun.chain(ended).map(since).collect();
        let lasting = self.differs_since.iter().filter(|(_, since)| now >= **since + ABSENCE_MIN);
        let seen = |node| missing.get(node).copied().unwrap_or(ReplicasSeen { node: *node, ..ReplicasSeen::default() });
        lasting.map(|(node, _)| Command::NoteReplicas { seen: seen(node) }).collect()
    }
}

/// The replicas that are missing. A replica that is being built to replace another one does not count;
/// the one that it replaces does.
fn missing(catalog: &Catalog, view: &ClusterView, fixed_nodes: Option<u32>) -> Missing {
    let mut missing = Missing::new();
    let mut note = |node: Option<NodeId>, silent: bool, wanted: u32, present: u32| {
        let seen = missing.entry(node).or_insert(ReplicasSeen { node, silent, ..ReplicasSeen::default() });
        seen.missing += 1;
        if seen.present.is_none_or(|fewest| present < fewest) {
            (seen.wanted, seen.present) = (Some(wanted), Some(present));
        }
    };
    let kept = catalog.shards().filter(|(stream, shard)| stream.status != StreamStatus::Deleting && shard.is_visible());
    for (stream, shard) in kept {
        let followers = view.followers.get(&shard.group).map_or(&[][..], |nodes| nodes);
        let is_present = |host: &NodeId| view.connected.contains(host) && followers.contains(host);
        let (wanted, present) =
            (replicas::expected(stream, fixed_nodes), shard.hosts().filter(is_present).count() as u32);
        let present = present.min(wanted);
        if shard.replicas.len() < wanted as usize {
            note(None, false, wanted, present);
        }
        for host in shard.hosts() {
            let silent = !view.connected.contains(&host);
            if silent || (shard.settled && !followers.contains(&host)) {
                note(Some(host), silent, wanted, present);
            }
        }
    }
    missing
}

#[cfg(test)]
mod tests {
    use thalweg_types::UnixMillis;

    use super::*;
    use crate::testing::{all_follow, with_orders};

    struct World {
        catalog: Catalog,
        log: EventLog,
        view: ClusterView,
        leader: MissingReplicas,
        begun: Instant,
    }

    impl World {
        /// All replicas of two shards, on `nodes` nodes.
        fn of(nodes: u64) -> World {
            let mut catalog = with_orders(nodes, 2);
            catalog.apply(&Command::RaiseFeatureLevel { to: FeatureLevel::CURRENT }).unwrap();
            let view = ClusterView {
                connected: (1..=nodes).map(NodeId).collect(),
                followers: all_follow(&catalog),
                listening: FIRST_REPORTS_TIMEOUT,
                ..ClusterView::default()
            };
            World { catalog, log: EventLog::default(), view, leader: MissingReplicas::default(), begun: Instant::now() }
        }

        /// The events that are recorded after so many seconds.
        fn recorded(&mut self, seconds: u64) -> Vec<String> {
            let now = self.begun + Duration::from_secs(seconds);
            let commands = self.leader.check(&self.catalog, &self.view, &self.log, now);
            let before = self.log.last_number();
            for command in commands {
                let applied = self.catalog.clone().apply(&command).unwrap();
                let at = UnixMillis(seconds * 1_000);
                self.log.note(
                    &self.catalog,
                    &self.catalog,
                    &command,
                    &applied,
                    thalweg_catalog::Proposed { at, caller: None },
                );
            }
            self.log.page(before, 100, None).events.iter().map(|event| event.kind.what()).collect()
        }
    }

    #[test]
    fn a_lost_node_is_one_event_and_its_return_another() {
        let mut world = World::of(3);
        assert!(world.recorded(0).is_empty() && world.recorded(10).is_empty());
        world.view.connected.remove(&NodeId(2));
        assert!(world.recorded(11).is_empty(), "a short absence is not recorded");
        assert_eq!(
            world.recorded(14),
            ["under-replicated: 2 shards without the replica on node 2, at least 2 of 3 present"]
        );
        world.leader = MissingReplicas::default();
        assert!(world.recorded(15).is_empty() && world.recorded(30).is_empty(), "a new leader repeats nothing");
        world.view.connected.insert(NodeId(2));
        let whole = std::mem::take(&mut world.view.followers);
        assert!(world.recorded(31).is_empty() && world.recorded(40).len() == 2, "it is there, but has not caught up");
        world.view.followers = whole;
        world.recorded(41);
        assert!(world.recorded(44).contains(&"the replicas on node 2 are complete again".to_owned()));
        assert!(world.recorded(60).is_empty());
    }

    #[test]
    fn streams_that_want_more_replicas_than_there_are_nodes_are_told() {
        let mut world = World::of(1);
        world.recorded(0);
        assert_eq!(
            world.recorded(3),
            ["under-replicated: 2 shards with fewer replicas than configured, at least 1 of 3 present"]
        );
        assert!(world.recorded(10).is_empty());
    }

    #[test]
    fn nothing_is_told_while_a_node_could_not_read_it() {
        let mut world = World::of(1);
        world.catalog = with_orders(1, 2);
        assert!(world.recorded(0).is_empty() && world.recorded(10).is_empty());
    }
}
