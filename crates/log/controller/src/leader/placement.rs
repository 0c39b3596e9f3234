//! Connects the [planner] to the cluster: translates the catalog and the nodes' reports into its input,
//! and its plans into commands.
//!
//! [`history`] keeps what the planner cannot see in one snapshot, [`new_groups`] places the shards that commands create,
//! and [`status`] reports to the operator.

pub(crate) mod history;
pub(crate) mod new_groups;
#[cfg(test)]
mod placement_test;
pub(crate) mod status;

use std::collections::BTreeMap;

use thalweg_catalog::{Catalog, Command, FeatureLevel, NodeState, Shard, Stream, StreamStatus, capacity};
use thalweg_raft::Fitness;
use thalweg_types::{GroupId, NodeId, UnixMillis};

use super::hub::ClusterView;
use crate::planner::{self, Balancing, Disk, Layout, State, Transfer};
use history::MoveHistory;
use status::Findings;

/// Returns the fitness of a node's replica of a group.
pub(crate) type FitnessOf<'a> = &'a dyn Fn(NodeId, GroupId) -> Fitness;

/// The cluster at one moment, with its nodes numbered for the planner.
pub(crate) struct Snapshot<'a> {
    catalog: &'a Catalog,
    view: &'a ClusterView,
    fitness: FitnessOf<'a>,
    /// In ascending order.
    ids: Vec<NodeId>,
    nodes: Vec<planner::Node>,
    repairs_resume_at: Option<UnixMillis>,
}

impl<'a> Snapshot<'a> {
    pub(crate) fn new(catalog: &'a Catalog, view: &'a ClusterView, fitness: FitnessOf<'a>) -> Snapshot<'a> {
        let mut snapshot =
            Snapshot { catalog, view, fitness, ids: Vec::new(), nodes: Vec::new(), repairs_resume_at: None };
        let mut zones = BTreeMap::new();
        for node in catalog.nodes() {
            let state = match node.state {
                NodeState::Active => State::Active,
                NodeState::Draining => State::Draining,
                NodeState::Removed if catalog.replicas_on(node.id) == 0 => continue,
                NodeState::Dead { .. } | NodeState::Removed => State::Dead,
            };
            let disk = view.disk(node.id).map(|disk| {
                let free_bytes = disk.room_bytes.saturating_sub(disk.segment_bytes) as f64;
                Disk { capacity_bytes: free_bytes + disk.store_bytes.max(disk.replica_bytes) as f64, free_bytes }
            });
            let memory_bytes = view.memory_bytes.get(&node.id).copied().filter(|bytes| *bytes > 0).unwrap_or(u64::MAX);
            let fitness = fitness(node.id, GroupId::CONTROLLER);
            snapshot.nodes.push(planner::Node {
                zone: *zones.entry(&node.zone).or_insert(snapshot.ids.len()),
                state,
                is_connected: view.connected.contains(&node.id),
                is_writable: !fitness.has_unusable_disk(),
                // A node that has just started may be connected before it answers the first ping.
                is_fit_to_lead: matches!(fitness, Fitness::Fit | Fitness::Down),
                disk,
                memory_max: capacity::replicas_max(memory_bytes) as f64,
                running_memory_max: capacity::running_replicas_max(memory_bytes) as f64,
            });
            snapshot.ids.push(node.id);
        }
        snapshot
    }

    /// While repairs are paused, lets the planner take dead nodes for nodes that are only out of contact.
    pub(crate) fn pausing_repairs(mut self, now: UnixMillis) -> Snapshot<'a> {
        self.repairs_resume_at = self.catalog.movement().repairs_resume_at(now);
        for (id, planned) in self.ids.iter().zip(&mut self.nodes).filter(|_| self.repairs_resume_at.is_some()) {
            if self.catalog.node(*id).is_some_and(|node| matches!(node.state, NodeState::Dead { draining: false, .. }))
            {
                (planned.state, planned.is_connected) = (State::Active, false);
            }
        }
        self
    }

    /// Returns the repairs, drains and balancing moves that are due. With `with_leaders` it also balances the leaders.
    pub(crate) fn plan(&self, history: &MoveHistory, with_leaders: bool, seed: u64) -> (Vec<Command>, Findings) {
        let asks_fitness = with_leaders || self.nodes.iter().any(|node| node.state == State::Draining);
        let mut places = Vec::new();
        let mut shards = Vec::new();
        for (number, stream) in self.catalog.streams().filter(|it| it.status != StreamStatus::Deleting).enumerate() {
            for shard in stream.shards.iter() {
                let unfit = if asks_fitness { self.unfit_replicas(shard) } else { Vec::new() };
                shards.push(planner::Shard { stream: number, unfit, ..self.shard(stream, shard, history) });
                places.push((&stream.name, shard));
            }
        }
        let (balancing, waiting_for) = self.balancing(history);
        let plan = Layout::new(self.nodes.clone(), shards).plan(balancing, with_leaders, seed);
        let mut obstacles = Vec::from_iter(plan.obstacles.iter().map(|obstacle| self.explain(*obstacle)));
        if waiting_for.is_none() && plan.changes.is_empty() && self.catalog.unsettled_shards().next().is_none() {
            obstacles.extend(self.unrelieved_disks());
        }
        obstacles.extend(self.paused_repairs());
        let findings = Findings {
            waiting_for,
            obstacles,
            zone_warnings: super::zones::warnings(self.catalog),
            failed: plan.failed.iter().map(|(shard, node)| (places[*shard].1.group, self.ids[*node])).collect(),
        };
        let mut changes =
            Vec::from_iter(plan.changes.iter().map(|(shard, nodes)| (places[*shard], self.ids_of(nodes))));
        // A round may be cut off, so transfers come before changes of the preferred leader.
        changes.sort_by_key(|((_, shard), replicas)| replicas.iter().all(|node| shard.replicas.contains(node)));
        let commands = changes.into_iter().map(|((stream, shard), replicas)| Command::SetReplicas {
            stream: stream.clone(),
            shard: shard.id,
            replicas,
        });
        (commands.collect(), findings)
    }

    /// How much balancing is allowed, and what the rest waits for.
    fn balancing(&self, history: &MoveHistory) -> (Balancing, Option<&'static str>) {
        if self.catalog.movement().balancing_paused {
            (Balancing::Off, None)
        } else if self.nodes.iter().any(|node| node.state != State::Dead && !node.is_connected) {
            (Balancing::Off, Some("a node that is out of contact"))
        } else if self.catalog.feature_level() < FeatureLevel::BALANCING || history.is_just_upgraded() {
            (Balancing::Counts, Some("the end of the upgrade; until then it only evens out the numbers of replicas"))
        } else {
            (Balancing::Full, None)
        }
    }

    fn shard(&self, stream: &Stream, shard: &Shard, history: &MoveHistory) -> planner::Shard {
        let group = shard.group;
        let bytes_on = |node| self.view.replica_usage(node, group).bytes;
        let bytes = shard.hosts().map(bytes_on).max().unwrap_or(0);
        let observed = self.view.with_majority(shard).filter(|observed| observed.can_serve());
        let votes = |node: &NodeId| observed.is_none_or(|observed| observed.voters.contains(node));
        let transfer = |to: NodeId| {
            let is_stuck = history.is_stuck(group, to);
            Some(Transfer { to: self.index(to)?, bytes_left: (bytes - bytes_on(to)) as f64, is_stuck })
        };
        let holders = self.view.holders.get(&group).into_iter().flatten().chain(&shard.previous).copied();
        let holders = holders.chain(self.ids.iter().copied().filter(|node| self.catalog.is_set_aside(*node, group)));
        let is_open = shard.closed_at().is_none();
        let is_light = !is_open && self.catalog.feature_level() >= FeatureLevel::AGEING;
        planner::Shard {
            seed: group.0,
            replication: stream.replication as usize,
            is_open,
            bytes: bytes as f64,
            memory: if is_light { 1.0 / capacity::CLOSED_PER_OPEN as f64 } else { 1.0 },
            replicas: self.indexes(shard.replicas.iter().copied()),
            leaving: self.indexes(shard.previous.iter().copied().filter(votes)),
            transfers: targets(self.view, shard).filter_map(transfer).collect(),
            leader: observed.and_then(|observed| self.index(observed.leader?)),
            is_fixed: !shard.is_visible(),
            is_moving: !shard.settled,
            is_resharding: is_open && (stream.scaling.is_some() || !stream.reshards.is_empty()),
            barred: self.indexes(holders.filter(|node| !shard.replicas.contains(node))),
            avoided: self.indexes(history.avoided(group)),
            ..planner::Shard::default()
        }
    }

    /// The replicas to which the shard's leader would refuse to hand over.
    fn unfit_replicas(&self, shard: &Shard) -> Vec<usize> {
        let leader = self.view.observed.get(&shard.group).and_then(|observed| observed.leader);
        let present = leader.map_or(Fitness::Fit, |leader| (self.fitness)(leader, shard.group));
        self.indexes(shard.replicas.iter().copied().filter(|node| (self.fitness)(*node, shard.group) > present))
    }

    fn index(&self, node: NodeId) -> Option<usize> {
        self.ids.binary_search(&node).ok()
    }

    fn indexes(&self, nodes: impl Iterator<Item = NodeId>) -> Vec<usize> {
        nodes.filter_map(|node| self.index(node)).collect()
    }

    fn ids_of(&self, nodes: &[usize]) -> Vec<NodeId> {
        nodes.iter().map(|node| self.ids[*node]).collect()
    }
}

/// The wanted replicas of a moving shard that do not vote yet. Empty while the shard has no leader that could send to them.
fn targets<'a>(view: &'a ClusterView, shard: &'a Shard) -> impl Iterator<Item = NodeId> + 'a {
    let observed = if shard.settled { None } else { view.with_majority(shard) };
    shard.replicas.iter().copied().filter(move |node| observed.is_some_and(|seen| !seen.voters.contains(node)))
}
