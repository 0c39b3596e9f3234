//! How a node judges its own disk and links, and the [results](super::results) of its work. Pure.
//!
//! Holds: a delay is a fault only in comparison with the peers, so a cluster that is slow everywhere has no slow node. A
//! node whose fault keeps returning waits ever longer before it is fit again.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use thalweg_storage::{ReadPace, WritePace};
use thalweg_types::NodeId;
use tokio::time::Instant;

use super::Declared;
use super::absences::Absences;
use super::condition::{Condition, Fitness};
use super::recent::{Delays, Recovery, SUSTAINED_FOR, Streaks, lower_median};
use super::results::{Commits, ReadFault, Reads};

/// The time between two samples.
pub(super) const SAMPLE_INTERVAL: Duration = Duration::from_millis(250);
/// A delay is a fault if it is this many times that of the peers.
pub(super) const SLOWER_FACTOR: u32 = 4;
/// Writes or round trips are a fault only if three quarters of the samples reach this.
pub(super) const SLOW_FROM: Duration = Duration::from_millis(100);
/// Every sample must reach this. It is lower, because the delays of a faulty device vary.
const QUICK_BELOW: Duration = Duration::from_millis(25);
/// A write that has taken this long is measured although it is not complete.
const OVERDUE_FROM: Duration = Duration::from_secs(1);
/// The disk is stalled if a write or a read has taken this long in so many consecutive samples.
pub(super) const STALLED_FROM: Duration = Duration::from_secs(3);
pub(super) const STALLED_SAMPLES: u32 = 4;
/// Three seconds. When a node dies or starts, its peers notice that up to two seconds apart.
const BROKEN_LINK_SAMPLES: u32 = 12;

/// A peer that answers pings.
#[derive(Clone, Debug, Default)]
pub(crate) struct PeerLink {
    pub(crate) round_trip: Duration,
    /// The time since the answered ping was sent.
    pub(crate) age: Duration,
    /// `None` for a node of an earlier release.
    pub(crate) condition: Option<Arc<Condition>>,
    /// Whether the peer is late in answering this node's new entries.
    pub(crate) is_late: bool,
    /// Whether it is late, or is catching up.
    pub(crate) lags: bool,
}

/// What a node measures at one moment.
#[derive(Clone, Debug, Default)]
pub(super) struct Sample {
    pub(super) pace: WritePace,
    pub(super) reads: ReadPace,
    /// Whether a failed read is being repeated, and has no result yet.
    pub(super) repeats_read: bool,
    /// The median wait for a commit in the busy shards that this node leads with a fit majority.
    pub(super) commit_delay: Option<Duration>,
    pub(super) proposed_bytes: u64,
    pub(super) is_full: bool,
    pub(super) peers: BTreeMap<NodeId, PeerLink>,
    pub(super) declared: Declared,
}

/// What a node has found wrong with its disk, its links and its work.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Findings {
    /// How long the log has had writes to do without completing any.
    pub write_wait: Duration,
    /// The disk completes no writes, while those of the peers do.
    pub is_disk_stalled: bool,
    /// Writes take much longer than on the peers.
    pub is_disk_slow: bool,
    /// Why reads from the disk do not return records.
    pub read_fault: Option<ReadFault>,
    /// The shards that this node leads, or has led last, commit much more slowly than those of its peers.
    pub are_commits_slow: bool,
    /// The nearest peer is much farther from this node than the peers are from each other.
    pub is_distant: bool,
    /// Running nodes that are not connected with this node in both directions, unless they are cut off themselves.
    pub broken_links: BTreeSet<NodeId>,
    /// Nodes that answer this node, but cannot call it. A leader there cannot replicate to this node.
    pub one_way_peers: BTreeSet<NodeId>,
    /// Nodes that have disappeared repeatedly, and get no leaders yet.
    pub unsteady_peers: BTreeSet<NodeId>,
}

/// The memory between samples.
#[derive(Debug, Default)]
pub(super) struct Monitor {
    me: NodeId,
    writes: Delays,
    round_trips: Delays,
    stalled_samples: u32,
    broken_links: Streaks,
    one_way_peers: Streaks,
    reads: Reads,
    commits: Commits,
    absences: Absences,
    recovery: Recovery,
    disk_failed_since: Option<Instant>,
    pub(super) findings: Findings,
}

impl Monitor {
    pub(super) fn new(me: NodeId) -> Monitor {
        Monitor { me, ..Monitor::default() }
    }

    /// Adds a sample, and returns what the node publishes until the next one.
    pub(super) fn assess(&mut self, sample: &Sample, now: Instant) -> Condition {
        self.examine_disk(sample, now);
        self.examine_links(sample, now);
        let found = &mut self.findings;
        found.read_fault = self.reads.examine(sample, now);
        found.are_commits_slow = self.commits.examine(self.me, sample, now);
        found.unsteady_peers = self.absences.unsteady(sample, now);
        let has_disk_failed = found.is_disk_stalled || found.read_fault.is_some();
        self.disk_failed_since = has_disk_failed.then(|| self.disk_failed_since.unwrap_or(now));
        let is_port_closed = sample.declared.refuses_connections
            || sample.conditions().any(|(_, peer)| peer.closed_ports.contains(&self.me.0));
        let faults = [
            (found.is_disk_slow || found.is_distant || found.are_commits_slow, Fitness::Slow),
            (found.read_fault.is_some(), Fitness::OldRecordsUnreadable),
            (sample.declared.rejects_clients, Fitness::RejectsClients),
            (!found.broken_links.is_empty() || is_port_closed, Fitness::PartlyUnreachable),
            (sample.is_full, Fitness::DiskFull),
            (sample.declared.is_stopping, Fitness::Stopping),
            (found.is_disk_stalled, Fitness::DiskStalled),
        ];
        let worst = faults.into_iter().filter_map(|(applies, fitness)| applies.then_some(fitness)).max();
        let is_unsteady = sample.conditions().any(|(_, peer)| peer.unsteady.contains(&self.me.0));
        let is_recovering = self.recovery.note(worst.is_some(), now) || is_unsteady;
        let without_fault = if is_recovering { Fitness::Recovering } else { Fitness::Fit };
        let Declared { unfit_replicas, closed_ports, .. } = &sample.declared;
        let ms = |delay: Duration| delay.as_millis() as u64;
        Condition {
            fitness: worst.unwrap_or(without_fault).into(),
            unfit_replicas: unfit_replicas.iter().map(|(group, fitness)| (group.0, i32::from(*fitness))).collect(),
            reached: sample.peers.keys().map(|node| node.0).collect(),
            closed_ports: closed_ports.iter().map(|node| node.0).collect(),
            room_bytes: sample.declared.room_bytes,
            slowest_write_ms: self.writes.peak().map(ms),
            typical_write_ms: self.writes.typical().map(ms),
            round_trip_ms: self.round_trips.typical().max(sample.nearest_peer()).map(ms),
            needed_by: Vec::new(),
            link_counts: sample.link_counts(self.me),
            slowest_read_ms: self.reads.delays.peak().map(ms),
            typical_commit_ms: self.commits.typical(now).map(ms),
            abandoned_commit_ms: self.commits.abandoned(now).map(ms),
            lagging: sample.peers.iter().filter(|(_, peer)| peer.lags).map(|(node, _)| node.0).collect(),
            late: sample.peers.iter().filter(|(_, peer)| peer.is_late).map(|(node, _)| node.0).collect(),
            unsteady: self.findings.unsteady_peers.iter().map(|node| node.0).collect(),
            is_unsteady,
            disk_failed_ms: self.disk_failed_since.map(|since| ms(now - since)),
        }
    }

    /// Whether the next sample may find the disk stalled.
    pub(super) fn may_stall(&self) -> bool {
        self.stalled_samples > 0
    }

    /// Under overload, disks take turns at being the slowest. So this disk must also be worse than the others at their worst.
    fn examine_disk(&mut self, sample: &Sample, now: Instant) {
        let WritePace { slowest, waiting } = sample.pace;
        self.writes.record(slowest.max((waiting >= OVERDUE_FROM).then_some(waiting)), now);
        let peak_of_peers = sample.of_peers(|peer| peer.slowest_write_ms);
        let found = &mut self.findings;
        // Without a peer that understands the condition, no other replica would take over.
        let is_alone = sample.conditions().next().is_none();
        let is_unusual = !is_alone && waiting >= SLOWER_FACTOR * peak_of_peers.unwrap_or_default();
        let is_stalled = waiting >= STALLED_FROM && (found.is_disk_stalled || is_unusual);
        self.stalled_samples = if is_stalled { self.stalled_samples.saturating_add(1) } else { 0 };
        found.write_wait = waiting;
        found.is_disk_stalled = self.stalled_samples >= STALLED_SAMPLES;
        let exceeds_peak = found.is_disk_slow || self.writes.sustained() > peak_of_peers;
        found.is_disk_slow =
            exceeds_peak && is_slow(&self.writes, sample.of_peers(|peer| peer.typical_write_ms), found.is_disk_slow);
    }

    /// When all nodes become busy, their reports arrive late. An old report may date from before the delay, and each node
    /// would find that it alone is distant. So only recent reports can start that finding, and they show a rise at once.
    fn examine_links(&mut self, sample: &Sample, now: Instant) {
        self.round_trips.record(sample.nearest_peer(), now);
        let found = &mut self.findings;
        let usable = sample.peers.values().filter(|peer| found.is_distant || peer.age < SUSTAINED_FOR / 2);
        let reported = usable.filter_map(|peer| peer.condition.as_ref()?.round_trip_ms);
        let of_peers = lower_median(reported.map(Duration::from_millis));
        found.is_distant = is_slow(&self.round_trips, of_peers, found.is_distant);
        found.broken_links = self.broken_links.lasting(sample.broken_links(self.me), BROKEN_LINK_SAMPLES);
        let one_way = sample.conditions().filter(|(_, peer)| !peer.reaches(self.me)).map(|(node, _)| node);
        found.one_way_peers = self.one_way_peers.lasting(one_way, BROKEN_LINK_SAMPLES);
    }
}

/// A node that was slow stays so until it has drawn level with its peers, so that their spikes do not clear the finding.
fn is_slow(own: &Delays, of_peers: Option<Duration>, was_slow: bool) -> bool {
    let factor = if was_slow { 1 } else { SLOWER_FACTOR };
    own.mostly_sustained() >= Some(SLOW_FROM)
        && own.sustained().zip(of_peers).is_some_and(|(own, of_peers)| own >= QUICK_BELOW && own > factor * of_peers)
}

impl Sample {
    pub(super) fn conditions(&self) -> impl Iterator<Item = (NodeId, &Condition)> {
        self.peers.iter().filter_map(|(node, peer)| Some((*node, peer.condition.as_deref()?)))
    }

    fn nearest_peer(&self) -> Option<Duration> {
        self.peers.values().map(|peer| peer.round_trip).min()
    }

    pub(super) fn of_peers(&self, delay_ms: impl Fn(&Condition) -> Option<u64>) -> Option<Duration> {
        lower_median(self.conditions().filter_map(|(_, peer)| delay_ms(peer)).map(Duration::from_millis))
    }

    /// Whether calls between a peer and `other` succeed in both directions, as far as this node can tell.
    fn is_linked(&self, peer: NodeId, other: NodeId) -> bool {
        let reaches = |from, to| self.peers.get(&from)?.condition.as_ref().map(|condition| condition.reaches(to));
        self.peers.contains_key(&peer) && reaches(peer, other) != Some(false) && reaches(other, peer) != Some(false)
    }

    fn own_link_count(&self, me: NodeId) -> usize {
        self.peers.keys().filter(|peer| self.is_linked(**peer, me)).count()
    }

    fn link_counts(&self, me: NodeId) -> BTreeMap<u64, u64> {
        let of_peers = self.conditions().filter_map(|(node, peer)| Some((node.0, *peer.link_counts.get(&node.0)?)));
        of_peers.chain([(me.0, self.own_link_count(me) as u64)]).collect()
    }

    /// With how many nodes another one is linked. This node cannot see its links to others that it does not reach either,
    /// such as those within a zone that is cut off from this one, so it relies on the count that its peers pass on.
    fn link_count_of(&self, node: NodeId) -> usize {
        let witnesses = self.conditions().filter(|(peer, _)| self.is_linked(*peer, node)).count();
        let passed_on = self.conditions().filter_map(|(_, peer)| peer.link_counts.get(&node.0)).min();
        witnesses.max(passed_on.map_or(0, |count| *count as usize))
    }

    /// If only one end of a broken link is in a minority, that end alone is at fault.
    fn broken_links(&self, me: NodeId) -> impl Iterator<Item = NodeId> {
        let seen = self.conditions().flat_map(|(_, peer)| peer.reached.iter().copied().map(NodeId));
        let alive = BTreeSet::from_iter(seen.chain(self.peers.keys().copied()).chain([me]));
        let count = alive.len();
        let is_minority = move |links: usize| 2 * (links + 1) < count;
        let is_in_minority = is_minority(self.own_link_count(me));
        let unlinked = alive.into_iter().filter(move |node| *node != me && !self.is_linked(*node, me));
        unlinked.filter(move |node| is_in_minority || !is_minority(self.link_count_of(*node)))
    }
}

#[cfg(test)]
#[path = "monitor_test.rs"]
mod tests;
