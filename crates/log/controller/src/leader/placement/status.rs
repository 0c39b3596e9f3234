//! What the operator sees of placement: disks, running moves, and why a repair or a drain cannot proceed.
//!
//! Holds: the text of an obstacle names no stream, because every caller of `status` sees it.

use std::collections::BTreeMap;
use std::time::Duration;

use parking_lot::Mutex;
use thalweg_catalog::{Node, NodeState, Utc};
use thalweg_proto::v1::{DescribeBalancingResponse, MoveObstacle, NodeDisk, ReplicaMove};
use thalweg_types::{GroupId, NodeId};
use tokio::time::Instant;

use super::Snapshot;
use super::history::{MoveHistory, TransferId};
use crate::planner::{Cause, Obstacle, Purpose, State};
use crate::{Problems, Severity, Topic};

/// An obstacle is reported once it has lasted this long, so that an election is not reported.
const REPORTED_AFTER: Duration = Duration::from_secs(3);
/// The most moves in one description.
const MOVES_MAX: usize = 1_000;
const PAUSED: &str = "balancing is paused, so disks may fill unevenly. Resume it with `thalweg admin balancing resume`";

/// What a plan has found, besides its commands.
#[derive(Debug, Default)]
pub(crate) struct Findings {
    pub(crate) waiting_for: Option<&'static str>,
    pub(crate) obstacles: Vec<(Severity, MoveObstacle)>,
    pub(crate) zone_warnings: Vec<String>,
    pub(crate) failed: Vec<TransferId>,
}

/// The findings of the latest plan.
pub(crate) struct PlacementStatus {
    problems: Problems,
    latest: Mutex<Latest>,
}

#[derive(Default)]
struct Latest {
    findings: Findings,
    /// When each obstacle appeared, by its text.
    since: BTreeMap<String, Instant>,
}

impl PlacementStatus {
    pub(crate) fn new(problems: Problems) -> PlacementStatus {
        PlacementStatus { problems, latest: Mutex::default() }
    }

    /// Replaces the findings, and this node's problems about placement.
    pub(crate) fn set(&self, mut findings: Findings, is_paused: bool) {
        let mut latest = self.latest.lock();
        let mut since = BTreeMap::new();
        findings.obstacles.retain(|(_, obstacle)| {
            let appeared = latest.since.get(&obstacle.text).copied().unwrap_or_else(Instant::now);
            since.insert(obstacle.text.clone(), appeared);
            appeared.elapsed() >= REPORTED_AFTER
        });
        let obstacles = findings.obstacles.iter().map(|(severity, obstacle)| match severity {
            Severity::Warning => (*severity, obstacle.text.clone()),
            // Released programs put the reporting node in front of every error, although it is not at fault here.
            Severity::Error => (*severity, format!("as the controller's leader, it reports that {}", obstacle.text)),
        });
        let paused = is_paused.then(|| (Severity::Warning, PAUSED.to_owned()));
        let zones = findings.zone_warnings.iter().map(|text| (Severity::Warning, text.clone()));
        self.problems.set_with_severity(Topic::Placement, obstacles.chain(paused).chain(zones));
        *latest = Latest { findings, since };
    }
}

impl Snapshot<'_> {
    pub(super) fn explain(&self, Obstacle { node, cause }: Obstacle) -> (Severity, MoveObstacle) {
        let what = match node.map(|node| (self.ids[node], self.nodes[node].state)) {
            Some((id, State::Dead)) => format!("replicas of dead node {id} cannot be rebuilt"),
            Some((id, _)) if cause == Cause::NoFitLeader => format!("draining node {id} cannot hand over its leaders"),
            Some((id, _)) => format!("replicas of draining node {id} cannot move"),
            None => "shards cannot get all their replicas".to_owned(),
        };
        let why = match cause {
            Cause::TooFewNodes => {
                "every active node already has a replica of these shards. Add a node to hold them".to_owned()
            }
            Cause::Disconnected => {
                "the nodes that could hold them are out of contact. Start those nodes, or add one".to_owned()
            }
            Cause::NoMemory => {
                "no other node has the memory for more replicas. Add a node, or raise `memory_bytes`".to_owned()
            }
            Cause::NoSpace => {
                "no other node has a working disk with enough space. Add a node, enlarge a disk, or free \
                               space with `thalweg stream trim`; `thalweg admin nodes` shows the disks"
                    .to_owned()
            }
            Cause::NoQuorum => {
                "their shards have no leader with a quorum. Start the other nodes of these shards, or run `thalweg admin \
                 recover` if their disks are permanently lost".to_owned()
            }
            Cause::NoFitLeader => format!("no other replica is fit to lead ({})", self.unfit_nodes()),
            Cause::TransferFailed(to) => {
                format!("a copy to node {} failed, and is being repeated. Check its disk and its links", self.ids[to])
            }
        };
        let severity = match cause {
            // These occur during ordinary maintenance, or accompany a fault that has its own error.
            Cause::TooFewNodes
            | Cause::Disconnected
            | Cause::NoQuorum
            | Cause::NoFitLeader
            | Cause::TransferFailed(_) => Severity::Warning,
            Cause::NoMemory | Cause::NoSpace => Severity::Error,
        };
        (severity, MoveObstacle { node_id: node.map(|node| self.ids[node].0), text: format!("{what}, because {why}") })
    }

    /// Why full disks keep their replicas, given that nothing is moving.
    pub(super) fn unrelieved_disks(&self) -> impl Iterator<Item = (Severity, MoveObstacle)> {
        let why = match self.catalog.movement().balancing_paused {
            true => "balancing is paused",
            false => {
                "no other node can take them without filling up or weakening the zone spread. Add a node to its zone"
            }
        };
        let is_full =
            |id: &NodeId| self.view.disk(*id).is_some_and(|disk| disk.room_bytes == 0 && disk.replica_bytes > 0);
        self.catalog.active_nodes().map(|node| node.id).filter(is_full).map(move |id| {
            let text = format!("replicas stay on the full disk of node {id}, because {why}");
            (Severity::Warning, MoveObstacle { node_id: Some(id.0), text })
        })
    }

    /// Reminds operators of a pause of repairs, once for each dead node that it concerns.
    pub(super) fn paused_repairs(&self) -> Vec<(Severity, MoveObstacle)> {
        let Some(until) = self.repairs_resume_at else { return Vec::new() };
        let pause = format!("repairs are paused until {}; `thalweg admin repairs resume` ends the pause", Utc(until));
        let waits = |node: &&Node| {
            matches!(node.state, NodeState::Dead { draining: false, .. }) && self.catalog.replicas_on(node.id) > 0
        };
        let of_node = |node: &Node| MoveObstacle {
            node_id: Some(node.id.0),
            text: format!("the replicas of node {} are not rebuilt, because {pause}", node.id),
        };
        let mut obstacles = Vec::from_iter(self.catalog.nodes().filter(waits).map(of_node));
        obstacles.extend(obstacles.is_empty().then(|| MoveObstacle { node_id: None, text: pause.clone() }));
        obstacles.into_iter().map(|obstacle| (Severity::Warning, obstacle)).collect()
    }

    fn unfit_nodes(&self) -> String {
        let mut reasons = Vec::new();
        for (id, node) in self.ids.iter().zip(&self.nodes).filter(|(_, node)| node.state == State::Active) {
            if !node.is_connected {
                reasons.push(format!("node {id} is out of contact"));
            } else if !node.is_fit_to_lead {
                reasons.push(format!("node {id} {}", (self.fitness)(*id, GroupId::CONTROLLER)));
            }
        }
        if reasons.is_empty() { "`thalweg status` names their faults".to_owned() } else { reasons.join("; ") }
    }

    pub(crate) fn describe(&self, status: &PlacementStatus) -> DescribeBalancingResponse {
        let disk = |node: &NodeId| {
            let disk = self.view.disk(*node)?;
            Some(NodeDisk {
                node_id: node.0,
                total_bytes: disk.total_bytes,
                free_bytes: disk.room_bytes,
                replica_bytes: disk.replica_bytes,
            })
        };
        let moves = self.moves();
        let latest = status.latest.lock();
        DescribeBalancingResponse {
            paused: self.catalog.movement().balancing_paused,
            catch_up_bytes_per_s: self.catalog.movement().catch_up_bytes_per_s.unwrap_or(0),
            repairs_paused_until_ms: self.repairs_resume_at.map_or(0, |until| until.0),
            waiting_for: latest.findings.waiting_for.unwrap_or_default().to_owned(),
            disks: self.ids.iter().filter_map(disk).collect(),
            moves,
            obstacles: latest.findings.obstacles.iter().map(|(_, obstacle)| obstacle.clone()).collect(),
        }
    }

    fn moves(&self) -> Vec<ReplicaMove> {
        let mut moves = Vec::new();
        for (stream, shard) in self.catalog.unsettled_shards() {
            let planned = self.shard(stream, shard, &MoveHistory::new());
            let reason = match planned.purpose(&self.nodes) {
                Purpose::Repair => "repair",
                Purpose::Drain => "drain",
                Purpose::Balance => "balance",
            };
            moves.extend(planned.transfers.iter().enumerate().map(|(nth, transfer)| ReplicaMove {
                stream_name: stream.name.to_string(),
                shard_id: shard.id.to_string(),
                from_node_id: planned.leaving.get(nth).map(|node| self.ids[*node].0),
                to_node_id: self.ids[transfer.to].0,
                reason: reason.to_owned(),
                copied_bytes: (planned.bytes - transfer.bytes_left) as u64,
                total_bytes: planned.bytes as u64,
            }));
        }
        moves.truncate(MOVES_MAX);
        moves
    }
}
