//! The faults of the progress check, and what the cluster must do during each of them. Pure.

use std::collections::BTreeSet;
use std::time::Duration;

use thalweg_checker::progress::{FAILOVER_MS, RECOVERY_MS, STALL_MS};
use thalweg_client::{NodeId, ShardId};

use super::status::named_nodes;
use crate::faults::FaultKind;
use crate::load::ballast::{Ballast, Shards};
use crate::load::probes::{Api, Operation, Probe, Wait};

const RECOVERY: Duration = Duration::from_millis(RECOVERY_MS);
const STALL: Duration = Duration::from_millis(STALL_MS);
const FAILOVER: Duration = Duration::from_millis(FAILOVER_MS);

/// Four times the write queue of the smallest node, and more than a segment of its log.
const QUEUES_FULL: Ballast = Ballast { mib: 64, mib_per_second: 12, shards: Shards::OfVictim };
/// More than a thin link carries to even one follower.
const STEADY: Ballast = Ballast { mib: u32::MAX, mib_per_second: 2, shards: Shards::CrowdedAtVictim };
const LARGE_FRAMES: Ballast = Ballast { mib: 2, mib_per_second: 1, shards: Shards::OfVictim };

/// What a fault makes of the affected node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Condition {
    /// It stays ready and serves its clients. It may keep its leaders.
    Impaired,
    /// It stays ready and serves its clients, but leads nothing.
    Unfit,
    /// It leads nothing. Its own clients may have to wait, or may be refused.
    Unusable,
    /// It stays ready, and the quorums need it because its neighbour has stopped. Only reads of old records have limits.
    Needed,
    /// It runs, but is not ready.
    Unready,
    /// It has stopped, and its connections are reset.
    Dead,
    /// It has stopped, and its connections stay open.
    Silent,
    /// The fault affects all nodes equally, so all stay ready and keep their leaders.
    LikeAllOthers,
}

/// A fault and its expected effects.
#[derive(Clone, Copy, Debug)]
pub(super) struct Case {
    pub(super) kind: FaultKind,
    pub(super) condition: Condition,
    /// The default numbers of nodes.
    pub(super) sizes: &'static [u8],
    pub(super) ballast: Option<Ballast>,
    /// `status` must report a problem with the node's id and one of these phrases, unless there are none.
    pub(super) causes: &'static [&'static str],
}

const UNREACHABLE: &[&str] = &["out of contact", "cut off"];
/// Six nodes have two nodes in each zone.
const CUT_SIZES: &[u8] = &[3, 5, 6];

pub(super) const CASES: [Case; 24] = [
    Case::new(FaultKind::DiskFull, Condition::Unfit, &["full"]),
    Case::new(FaultKind::StalledDisk, Condition::Unfit, &["stalled"]).with(QUEUES_FULL),
    Case::new(FaultKind::OldKeyFile, Condition::Unready, &["key"]),
    Case::new(FaultKind::LinkDown, Condition::Impaired, &["link"]).on(CUT_SIZES),
    Case::new(FaultKind::FarNode, Condition::Unfit, &["are slow"]),
    Case::new(FaultKind::IsolateLeader, Condition::Unready, UNREACHABLE).on(CUT_SIZES),
    Case::new(FaultKind::PowerCutSilent, Condition::Silent, UNREACHABLE),
    Case::new(FaultKind::Kill, Condition::Dead, UNREACHABLE),
    Case::new(FaultKind::OneWayLink, Condition::Impaired, &["link"]).on(CUT_SIZES),
    Case::new(FaultKind::SlowDisk, Condition::Impaired, &[]),
    Case::new(FaultKind::SmallMtu, Condition::Unready, UNREACHABLE).with(LARGE_FRAMES),
    Case::new(FaultKind::ZoneCut, Condition::Impaired, &["link"]).on(&[6, 9]),
    Case::new(FaultKind::ClockBehind, Condition::Impaired, &["the clock is"]).on(&[3]),
    Case::new(FaultKind::ClockAhead, Condition::Impaired, &["the clock is"]).on(&[3]),
    Case::new(FaultKind::ReadError, Condition::Unfit, &["reads from the disk fail"]).on(&[3]),
    Case::new(FaultKind::ReadHang, Condition::Unfit, &["reads from the disk hang"]).on(&[3]),
    Case::new(FaultKind::ThinLink, Condition::Unusable, &["its shards commit slowly"]).on(&[3]).with(STEADY),
    Case::new(FaultKind::SlowQuorum, Condition::Needed, &[]).on(&[3]),
    Case::new(FaultKind::NoFiles, Condition::Unusable, &["new clients are refused"]).on(&[3]),
    Case::new(FaultKind::NoInodes, Condition::Unfit, &["inodes"]).with(QUEUES_FULL),
    Case::new(FaultKind::HotShard, Condition::LikeAllOthers, &[]),
    Case::new(FaultKind::Flood, Condition::LikeAllOthers, &[]),
    Case::new(FaultKind::SlowDiskAll, Condition::LikeAllOthers, &[]).with(Ballast::FLOOD),
    Case::new(FaultKind::DiskFullAll, Condition::LikeAllOthers, &[]),
];

impl Case {
    const fn new(kind: FaultKind, condition: Condition, causes: &'static [&'static str]) -> Case {
        Case { kind, condition, sizes: &[3, 5], ballast: None, causes }
    }

    const fn on(self, sizes: &'static [u8]) -> Case {
        Case { sizes, ..self }
    }

    const fn with(self, ballast: Ballast) -> Case {
        Case { ballast: Some(ballast), ..self }
    }

    pub(super) fn named(name: &str) -> Result<Case, String> {
        let known = || format!("use one of {}", CASES.map(|case| case.kind.name()).join(", "));
        CASES.into_iter().find(|case| case.kind.name() == name).ok_or_else(known)
    }

    /// Whether the case also reads records that are no longer in the nodes' memory.
    pub(super) fn reads_backlog(&self) -> bool {
        matches!(self.kind, FaultKind::ReadError | FaultKind::ReadHang | FaultKind::SlowQuorum)
    }

    /// Whether a problem in the output of `status` names this fault of this node.
    pub(super) fn is_named_by(&self, problem: &str, node: NodeId) -> bool {
        let problem = problem.to_lowercase();
        named_nodes(&problem).contains(&node) && self.causes.iter().any(|cause| problem.contains(cause))
    }
}

impl Condition {
    pub(super) fn is_ready(self) -> bool {
        matches!(self, Condition::Impaired | Condition::Unfit | Condition::Needed | Condition::LikeAllOthers)
    }

    /// Whether the node must respond on new connections.
    pub(super) fn responds(self) -> bool {
        !matches!(self, Condition::Dead | Condition::Silent | Condition::Unusable)
    }
}

/// The affected node.
#[derive(Clone, Debug)]
pub(super) struct Victim {
    pub(super) node: NodeId,
    /// The second node of a fault that affects two.
    pub(super) neighbour: NodeId,
    pub(super) condition: Condition,
    /// The shards that it led before the fault.
    pub(super) shards: BTreeSet<ShardId>,
}

impl Victim {
    fn is_called_by(&self, probe: Probe) -> bool {
        probe.via.map_or(self.shards.contains(&probe.shard), |node| node == self.node)
    }

    /// Whether the probe uses a node that can serve it, or can switch to one.
    pub(super) fn leaves_a_way_for(&self, probe: Probe) -> bool {
        match self.condition {
            Condition::Needed => probe.operation == Operation::BacklogRead && probe.via != Some(self.neighbour),
            condition => condition.is_ready() || probe.via != Some(self.node),
        }
    }

    /// The limit that a wait exceeds. Its times count from the beginning of the fault.
    pub(super) fn exceeded_limit(&self, wait: &Wait) -> Option<Duration> {
        let is_called = self.is_called_by(wait.probe);
        let is_kafka_write = wait.probe.api == Api::Kafka && wait.probe.operation == Operation::Write;
        // The node may also be the coordinator of a group, which then has to rebalance.
        let is_bystander = !is_called && wait.probe.operation != Operation::GroupRead;
        match self.condition {
            Condition::LikeAllOthers => None,
            _ if !self.leaves_a_way_for(wait.probe) => None,
            // This producer writes to one partition, so no other broker receives a request that it could answer.
            Condition::Silent if is_called && is_kafka_write => None,
            Condition::Dead | Condition::Silent if is_bystander => (wait.length() >= FAILOVER).then_some(FAILOVER),
            _ => (wait.to > RECOVERY && wait.length() >= STALL).then_some(RECOVERY),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn exceeded(condition: Condition, via: u64, secs: std::ops::Range<u64>) -> Option<Duration> {
        let probe = Probe { api: Api::Kinesis, operation: Operation::Write, via: Some(NodeId(via)), shard: ShardId(0) };
        let wait =
            Wait { probe, from: Duration::from_secs(secs.start), to: Duration::from_secs(secs.end), last_error: None };
        Victim { node: NodeId(1), neighbour: NodeId(3), condition, shards: BTreeSet::from([ShardId(0)]) }
            .exceeded_limit(&wait)
    }

    #[test]
    fn an_outage_must_end_within_ten_seconds_of_the_fault_and_not_return() {
        assert_eq!(exceeded(Condition::Unfit, 2, 0..9), None);
        assert_eq!(exceeded(Condition::Unfit, 2, 6..11), Some(RECOVERY));
        assert_eq!(exceeded(Condition::Unfit, 2, 15..19), Some(RECOVERY));
        assert_eq!(exceeded(Condition::Silent, 2, 0..2), Some(FAILOVER));
    }

    #[test]
    fn the_affected_node_must_serve_only_if_it_is_ready() {
        assert_eq!(exceeded(Condition::Unfit, 1, 0..20), Some(RECOVERY));
        assert_eq!(exceeded(Condition::Unready, 1, 0..20), None);
    }

    #[test]
    fn a_problem_must_name_both_the_node_and_the_cause() {
        let case = Case::named("disk-full").unwrap();
        assert!(case.is_named_by("node 2: the disk is full", NodeId(2)));
        assert!(!case.is_named_by("node 1: the disk is full", NodeId(2)));
        assert!(!case.is_named_by("node 2 is not connected", NodeId(2)));
    }
}
