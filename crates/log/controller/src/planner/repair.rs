//! The moves that are not optional: replaces the replicas of dead and draining nodes, gives each shard as many replicas as
//! its stream wants, and cancels transfers that cannot finish.
//!
//! Holds: a voter without a replacement stays, because removing it would not help, and a dead node may return. A shard
//! that is already moving changes only if a transfer fails or another replica is lost.

use std::cmp::Reverse;

use super::cost::{REPAIR_SHARE_MAX, lowest};
use super::{Layout, Purpose, Shard, State, Transfer};

/// The transfers that one node receives at a time, and also the transfers that it sends.
pub(super) const TRANSFERS_MAX: i32 = 8;
/// The same limit for starting the transfer of a drain. The rest is kept for repairs.
const DRAIN_TRANSFERS_MAX: i32 = 4;

/// Why a repair or a drain cannot proceed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Cause {
    TooFewNodes,
    Disconnected,
    NoMemory,
    NoSpace,
    NoQuorum,
    NoFitLeader,
    /// A transfer to this node has failed, and is being repeated for lack of another target.
    TransferFailed(usize),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Obstacle {
    /// The dead or draining node. `None` for shards that have too few replicas.
    pub(crate) node: Option<usize>,
    pub(crate) cause: Cause,
}

enum Target {
    Found(usize),
    /// A suitable node will become available by itself.
    Later,
    Blocked(Cause),
}

impl Layout {
    /// Returns whether repairs or drains are running, or waiting for their turn.
    pub(super) fn repair(&mut self) -> bool {
        let active = self.active().count();
        let mut due = Vec::new();
        let mut optional = Vec::new();
        let mut most_urgent = Purpose::Balance;
        for (index, shard) in self.shards.iter().enumerate().filter(|(_, shard)| !shard.is_fixed) {
            if shard.leader.is_none() {
                let draining = shard.replicas.iter().filter(|node| self.nodes[**node].state == State::Draining);
                self.plan.obstacles.extend(draining.map(|node| Obstacle { node: Some(*node), cause: Cause::NoQuorum }));
                continue;
            }
            let running = if shard.transfers.is_empty() { Purpose::Balance } else { shard.purpose(&self.nodes) };
            most_urgent = most_urgent.min(running);
            for transfer in shard.transfers.iter().filter(|transfer| shard.avoided.contains(&transfer.to)) {
                let node = shard.leaving.first().copied();
                self.plan.obstacles.insert(Obstacle { node, cause: Cause::TransferFailed(transfer.to) });
            }
            let size = shard.replicas.len().max(active).min(shard.replication);
            let alive = shard.replicas.iter().filter(|node| self.nodes[**node].state != State::Dead).count();
            let is_misplaced = shard.replicas.len() != size || !shard.replicas.iter().all(|node| self.is_active(*node));
            let has_failed = shard.transfers.iter().any(|transfer| self.has_failed(transfer));
            if has_failed || alive < shard.replicas.len() || (is_misplaced && !shard.is_moving) {
                let purpose = if alive < size { Purpose::Repair } else { running.min(Purpose::Drain) };
                due.push((purpose, alive, !shard.is_open, index, size));
            } else if running == Purpose::Balance && shard.transfers.iter().any(|it| it.bytes_left > shard.bytes / 2.0)
            {
                optional.push((index, size));
            }
        }
        due.sort_unstable();
        for (purpose, _, _, index, size) in due {
            let failed = self.shards[index].transfers.iter().filter(|transfer| self.has_failed(transfer));
            let failed = Vec::from_iter(failed.map(|transfer| transfer.to));
            let unexplained = failed.iter().filter(|to| self.nodes[**to].state == State::Active);
            self.plan.failed.extend(unexplained.map(|to| (index, *to)));
            if self.replace(index, size, &failed, purpose) {
                most_urgent = most_urgent.min(purpose);
            }
        }
        // Repairs get the bandwidth of the balancing moves that are less than half done.
        for (index, size) in optional.into_iter().filter(|_| most_urgent == Purpose::Repair) {
            let targets = Vec::from_iter(self.shards[index].transfers.iter().map(|transfer| transfer.to));
            self.replace(index, size, &targets, Purpose::Balance);
        }
        most_urgent != Purpose::Balance
    }

    fn has_failed(&self, transfer: &Transfer) -> bool {
        let to = transfer.to;
        let overflows = self.nodes[to].disk.is_some_and(|disk| self.loads[to].incoming_bytes > disk.free_bytes);
        transfer.is_stuck || overflows || !self.is_active(to)
    }

    /// Gives a shard `size` replicas on active nodes as far as possible, without the targets of `cancelled` transfers.
    /// Returns whether a transfer starts or waits for its turn.
    fn replace(&mut self, index: usize, size: usize, cancelled: &[usize], purpose: Purpose) -> bool {
        let shard = &self.shards[index];
        let wanted = shard.replicas.iter().filter(|node| !cancelled.contains(node));
        let (mut members, mut spare): (Vec<usize>, Vec<usize>) = wanted.partition(|node| self.is_active(**node));
        while members.len() > size {
            // The preferred leader stays, so that writes continue without an election.
            let followers = members[1..].iter().map(|node| (Reverse(self.cost(*node, shard, &members)), *node));
            let Some(surplus) = lowest(shard, followers) else { break };
            members.retain(|member| *member != surplus);
        }
        spare.extend(&shard.leaving);
        spare.sort_by_key(|node| self.nodes[*node].state);
        while members.len() < size && spare.first().is_some_and(|node| self.is_active(*node)) {
            members.push(spare.remove(0));
        }
        let kept = members.len();
        let mut outcome = None;
        while members.len() < size && outcome.is_none() {
            match self.target(shard, &members, members.len() - kept, purpose) {
                Target::Found(node) => members.push(node),
                other => outcome = Some(other),
            }
        }
        let is_under_way = members.len() > kept || matches!(outcome, Some(Target::Later));
        spare.truncate(size.saturating_sub(members.len()));
        if let Some(Target::Blocked(cause)) = outcome {
            let nodes = spare.iter().copied().map(Some).chain(spare.is_empty().then_some(None));
            self.plan.obstacles.extend(nodes.map(|node| Obstacle { node, cause }));
        }
        if shard.leader.iter().chain(shard.replicas.first()).any(|node| !self.is_active(*node)) {
            match members.iter().position(|node| self.may_lead(*node, shard)) {
                Some(fit) => members[..=fit].rotate_right(1),
                None if is_under_way || members.is_empty() => {}
                None => {
                    let draining = shard.leader.filter(|node| self.nodes[*node].state == State::Draining);
                    self.plan
                        .obstacles
                        .extend(draining.map(|_| Obstacle { node: draining, cause: Cause::NoFitLeader }));
                }
            }
        }
        members.extend(spare);
        self.assign(index, members);
        is_under_way
    }

    /// The node for one more replica. `started` of the `members` are new in this plan.
    fn target(&self, shard: &Shard, members: &[usize], started: usize, purpose: Purpose) -> Target {
        let mut cause = Cause::TooFewNodes;
        let mut candidates = Vec::new();
        for node in self.active().filter(|node| !members.contains(node)) {
            if !self.nodes[node].is_connected {
                cause = cause.max(Cause::Disconnected);
            } else if !self.fits(node, shard.bytes, REPAIR_SHARE_MAX) {
                cause = cause.max(Cause::NoSpace);
            } else if self.loads[node].memory + shard.memory > self.nodes[node].running_memory_max {
                cause = cause.max(Cause::NoMemory);
            } else {
                let cost = self.cost(node, shard, members);
                let is_barred = shard.barred.contains(&node) || shard.replicas.contains(&node);
                candidates.push(((is_barred, self.tier(node, shard, &cost)), cost, node));
            }
        }
        let Some(best @ (is_barred, _)) = candidates.iter().map(|(tier, ..)| *tier).min() else {
            return Target::Blocked(cause);
        };
        let limit = if purpose == Purpose::Repair { TRANSFERS_MAX } else { DRAIN_TRANSFERS_MAX };
        if is_barred || shard.leader.is_none_or(|leader| self.loads[leader].sending + started as i32 >= limit) {
            return Target::Later;
        }
        candidates.retain(|(tier, _, node)| *tier == best && self.loads[*node].receiving < limit);
        lowest(shard, candidates.into_iter().map(|(_, cost, node)| (cost, node))).map_or(Target::Later, Target::Found)
    }
}
