//! Moves replicas of healthy shards to nodes on which their [`Cost`] is lower, the most useful moves first.
//!
//! Holds: a move never puts more of a shard's replicas into one zone. It waits for its best target, because a replica
//! that went to the second best would often have to move again.

use std::cmp::Reverse;

use super::cost::{BALANCE_SHARE_MAX, Cost, tie_break};
use super::{Balancing, Layout, Shard};

/// Balancing starts a transfer only if its target receives, and its leader sends, fewer than this many.
pub(super) const BALANCE_TRANSFERS_MAX: i32 = 2;
/// The pairs of a shard and a node that one plan compares. In a larger cluster, each plan takes another sample of shards.
const PAIRS_MAX: usize = 80_000;

/// How useful a move is, from best to worst.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Benefit {
    SeparatesZones,
    RelievesFullDisk,
    SpreadsStream,
    EvensDisksWithClosedShard,
    EvensDisks,
    EvensCounts,
    /// Evens out the disks, but the target already has this many more of the stream's open shards.
    ConcentratesStream(i32),
}

impl Benefit {
    fn of(shard: &Shard, from: &Cost, to: &Cost) -> Benefit {
        let evens_disks = to.outer_band < from.outer_band || to.inner_band < from.inner_band;
        match to.stream - from.stream {
            _ if to.zone < from.zone => Benefit::SeparatesZones,
            _ if from.is_overfull => Benefit::RelievesFullDisk,
            ..0 => Benefit::SpreadsStream,
            0 if !evens_disks => Benefit::EvensCounts,
            0 if shard.is_open => Benefit::EvensDisks,
            0 => Benefit::EvensDisksWithClosedShard,
            more => Benefit::ConcentratesStream(more),
        }
    }
}

struct Move {
    benefit: Benefit,
    from: usize,
    to: usize,
}

impl Layout {
    pub(super) fn balance(&mut self, balancing: Balancing, seed: u64) {
        let step = (self.shards.len() * self.nodes.len()).div_ceil(PAIRS_MAX).max(1);
        let mut wanted = Vec::new();
        for (index, shard) in self.shards.iter().enumerate().skip(seed as usize % step).step_by(step) {
            if let Some(Move { benefit, .. }) = self.best_move(shard, balancing) {
                let bytes = if benefit == Benefit::EvensCounts { 0 } else { shard.bytes as u64 };
                wanted.push((benefit, Reverse(bytes), tie_break(shard, 0), index));
            }
        }
        wanted.sort_unstable();
        // A stream is concentrated only if no other move is left.
        let is_harmless = |benefit: Benefit| benefit <= Benefit::EvensCounts;
        if wanted.first().is_some_and(|(benefit, ..)| is_harmless(*benefit)) {
            wanted.retain(|(benefit, ..)| is_harmless(*benefit));
        }
        for (expected, _, _, index) in wanted {
            let shard = &self.shards[index];
            if shard.leader.is_none_or(|leader| self.loads[leader].sending >= BALANCE_TRANSFERS_MAX) {
                continue;
            }
            // The earlier moves of this plan have changed the costs.
            let Some(Move { benefit, from, to }) = self.best_move(shard, balancing) else { continue };
            if benefit <= expected && self.loads[to].receiving < BALANCE_TRANSFERS_MAX {
                let mut replicas =
                    Vec::from_iter(shard.replicas.iter().map(|node| if *node == from { to } else { *node }));
                replicas.sort_by_key(|node| !self.may_lead(*node, shard));
                self.assign(index, replicas);
            }
        }
    }

    fn best_move(&self, shard: &Shard, balancing: Balancing) -> Option<Move> {
        let is_busy = shard.is_fixed || shard.is_moving || shard.is_resharding;
        if is_busy || shard.leader.is_none() || !shard.replicas.iter().all(|node| self.is_active(*node)) {
            return None;
        }
        let mut targets = self.active().filter(|node| self.may_balance_to(*node, shard)).peekable();
        targets.peek()?;
        let sources =
            Vec::from_iter(shard.replicas.iter().map(|from| (*from, self.cost(*from, shard, &shard.replicas))));
        let mut best = None;
        for to in targets {
            let beside_all = self.cost(to, shard, &shard.replicas);
            for &(from, present) in &sources {
                let cost = Cost { zone: beside_all.zone - usize::from(self.share_zone(from, to)), ..beside_all };
                if cost >= present {
                    continue;
                }
                let benefit = Benefit::of(shard, &present, &cost);
                let is_allowed = (balancing == Balancing::Full || cost.replicas < present.replicas)
                    && (self.is_strained(from) || !self.is_strained(to));
                let ties = [to, from].map(|node| tie_break(shard, node));
                let key = (benefit, cost.stream - present.stream, cost, Reverse(present), ties);
                if (is_allowed || benefit == Benefit::SeparatesZones || self.is_out_of_space(from))
                    && best.as_ref().is_none_or(|(best, _)| key < *best)
                {
                    best = Some((key, Move { benefit, from, to }));
                }
            }
        }
        best.map(|(_, best)| best)
    }

    fn may_balance_to(&self, node: usize, shard: &Shard) -> bool {
        !shard.replicas.contains(&node)
            && !shard.barred.contains(&node)
            && !shard.avoided.contains(&node)
            && self.loads[node].memory + shard.memory <= BALANCE_SHARE_MAX * self.nodes[node].memory_max
            && self.fits(node, shard.bytes, BALANCE_SHARE_MAX)
    }
}
