//! The planner's input, and the load of each node that follows from it. Nodes, zones, streams and shards are indexes.
//!
//! Holds: a moving replica counts on its target, so successive plans do not correct the same imbalance twice.

use super::Plan;

/// Replicas below this fraction of the mean size have no weight: moving them would not even out the disks.
const WEIGHTLESS_FRACTION: f64 = 1.0 / 16.0;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum State {
    Active,
    Draining,
    Dead,
}

/// The space for replicas. The reserve and the files of other programs or nodes are not part of it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Disk {
    pub(crate) capacity_bytes: f64,
    pub(crate) free_bytes: f64,
}

#[derive(Clone, Debug)]
pub(crate) struct Node {
    pub(crate) zone: usize,
    pub(crate) state: State,
    pub(crate) is_connected: bool,
    /// Whether its disk accepts writes.
    pub(crate) is_writable: bool,
    pub(crate) is_fit_to_lead: bool,
    /// `None` if the node does not report it.
    pub(crate) disk: Option<Disk>,
    /// The open replicas up to which the node accepts new shards.
    pub(crate) memory_max: f64,
    /// The open replicas that the node can run.
    pub(crate) running_memory_max: f64,
}

/// A new replica that is being copied, and does not vote yet.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Transfer {
    pub(crate) to: usize,
    pub(crate) bytes_left: f64,
    pub(crate) is_stuck: bool,
}

/// Why a shard moves, with the most urgent reason first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Purpose {
    Repair,
    Drain,
    Balance,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Shard {
    /// Breaks ties.
    pub(crate) seed: u64,
    pub(crate) stream: usize,
    pub(crate) replication: usize,
    pub(crate) is_open: bool,
    /// The size of one replica.
    pub(crate) bytes: f64,
    /// The memory of one replica, where an open one counts 1.
    pub(crate) memory: f64,
    /// The wanted nodes, with the preferred leader first.
    pub(crate) replicas: Vec<usize>,
    /// Voters that are no longer wanted.
    pub(crate) leaving: Vec<usize>,
    pub(crate) transfers: Vec<Transfer>,
    /// `None` if no leader has the quorum to change the voters.
    pub(crate) leader: Option<usize>,
    /// Whether the group is being created or deleted, so that its replicas cannot change.
    pub(crate) is_fixed: bool,
    /// Whether the last change of the voters is incomplete.
    pub(crate) is_moving: bool,
    /// Whether the stream's open shards are about to change, so that balancing them would be wasted.
    pub(crate) is_resharding: bool,
    /// Nodes that have yet to delete an earlier replica. They would count as caught up, and then delete the log.
    pub(crate) barred: Vec<usize>,
    /// Nodes to which a transfer failed recently.
    pub(crate) avoided: Vec<usize>,
    /// Replicas that are unfit to lead although their nodes are fit.
    pub(crate) unfit: Vec<usize>,
}

impl Shard {
    /// Why the shard's transfers run.
    pub(crate) fn purpose(&self, nodes: &[Node]) -> Purpose {
        match self.leaving.iter().map(|node| nodes[*node].state).max() {
            _ if self.transfers.len() > self.leaving.len() => Purpose::Repair,
            Some(State::Dead) => Purpose::Repair,
            Some(State::Draining) => Purpose::Drain,
            Some(State::Active) | None => Purpose::Balance,
        }
    }
}

/// What a node holds once all moves are complete, and its part in those moves.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Load {
    pub(crate) replicas: i32,
    /// The open shards of which it is the preferred leader.
    pub(crate) leaders: i32,
    pub(crate) memory: f64,
    pub(crate) bytes: f64,
    /// `bytes` without the weightless replicas.
    pub(crate) weight: f64,
    pub(crate) incoming_bytes: f64,
    pub(crate) receiving: i32,
    pub(crate) sending: i32,
}

/// The cluster as the plan so far would leave it.
pub(crate) struct Layout {
    pub(super) nodes: Vec<Node>,
    pub(super) shards: Vec<Shard>,
    pub(super) loads: Vec<Load>,
    /// The replicas of open shards, by stream and node.
    pub(super) open: Vec<Vec<i32>>,
    pub(super) mean_replica_bytes: f64,
    /// The share of each active disk that an even placement would fill. `None` unless all of them are known.
    pub(super) mean_share: Option<f64>,
    pub(super) plan: Plan,
}

impl Layout {
    pub(crate) fn new(nodes: Vec<Node>, shards: Vec<Shard>) -> Layout {
        let streams = shards.iter().map(|shard| shard.stream + 1).max().unwrap_or(0);
        let mut layout = Layout {
            loads: vec![Load::default(); nodes.len()],
            open: vec![vec![0; nodes.len()]; streams],
            mean_replica_bytes: shards.iter().map(|shard| shard.bytes).sum::<f64>() / shards.len().max(1) as f64,
            mean_share: None,
            plan: Plan::default(),
            nodes,
            shards,
        };
        (0..layout.shards.len()).for_each(|shard| layout.count(shard, 1));
        layout.with_mean_share()
    }

    /// A layout for placing new shards, whose cost does not depend on the number of existing ones.
    pub(crate) fn of_loads(nodes: Vec<Node>, loads: Vec<Load>) -> Layout {
        let replicas: i32 = loads.iter().map(|load| load.replicas).sum();
        let mean_replica_bytes = loads.iter().map(|load| load.bytes).sum::<f64>() / f64::from(replicas.max(1));
        Layout { loads, mean_replica_bytes, ..Layout::new(nodes, Vec::new()) }.with_mean_share()
    }

    fn with_mean_share(self) -> Layout {
        let capacity: Option<f64> = self.active().map(|node| Some(self.nodes[node].disk?.capacity_bytes)).sum();
        let weight: f64 = self.loads.iter().map(|load| load.weight).sum();
        Layout { mean_share: capacity.map(|capacity| weight / capacity.max(1.0)), ..self }
    }

    pub(super) fn is_active(&self, node: usize) -> bool {
        self.nodes[node].state == State::Active
    }

    pub(super) fn active(&self) -> impl Iterator<Item = usize> {
        (0..self.nodes.len()).filter(|node| self.is_active(*node))
    }

    pub(super) fn may_lead(&self, node: usize, shard: &Shard) -> bool {
        let Node { is_connected, is_fit_to_lead, .. } = self.nodes[node];
        self.is_active(node) && is_connected && is_fit_to_lead && !shard.unfit.contains(&node)
    }

    pub(super) fn weight(&self, shard: &Shard) -> f64 {
        if shard.bytes < self.mean_replica_bytes * WEIGHTLESS_FRACTION { 0.0 } else { shard.bytes }
    }

    /// Adds a change of a shard's replicas to the plan.
    pub(super) fn assign(&mut self, index: usize, replicas: Vec<usize>) {
        if replicas == self.shards[index].replicas {
            return;
        }
        self.count(index, -1);
        let shard = &mut self.shards[index];
        shard.transfers.retain(|transfer| replicas.contains(&transfer.to));
        for &to in replicas.iter().filter(|node| !shard.replicas.contains(node) && !shard.leaving.contains(node)) {
            shard.transfers.push(Transfer { to, bytes_left: shard.bytes, is_stuck: false });
        }
        shard.is_moving |=
            replicas.len() != shard.replicas.len() || replicas.iter().any(|node| !shard.replicas.contains(node));
        shard.replicas.clone_from(&replicas);
        self.count(index, 1);
        self.plan.changes.insert(index, replicas);
    }

    /// Adds a shard to the loads, or subtracts it if `sign` is -1.
    pub(super) fn count(&mut self, index: usize, sign: i32) {
        let shard = &self.shards[index];
        let weight = self.weight(shard);
        let factor = f64::from(sign);
        for (position, &node) in shard.replicas.iter().enumerate() {
            let load = &mut self.loads[node];
            load.replicas += sign;
            load.memory += factor * shard.memory;
            load.bytes += factor * shard.bytes;
            load.weight += factor * weight;
            if shard.is_open {
                self.open[shard.stream][node] += sign;
                load.leaders += sign * i32::from(position == 0);
            }
        }
        // The transfers of a shard without a quorum may never end, and must not hold up others.
        let Some(leader) = shard.leader else { return };
        for transfer in &shard.transfers {
            self.loads[transfer.to].incoming_bytes += factor * transfer.bytes_left;
            self.loads[transfer.to].receiving += sign;
            self.loads[leader].sending += sign;
        }
    }
}
