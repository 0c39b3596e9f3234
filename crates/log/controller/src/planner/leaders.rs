//! Spreads the preferred leaders of each stream's open shards, and then those of all streams together.
//!
//! Choosing the leader of each shard separately leaves imbalances. So a node may also be relieved through a chain of
//! handovers, in which each node in between receives one shard and passes on another.

use std::cmp::Reverse;
use std::collections::{BTreeMap, VecDeque};

use super::{Balancing, Layout};

/// The chains of handovers in one plan, for each node of the cluster.
const CHAINS_PER_NODE_MAX: usize = 6;

#[derive(Clone, Copy)]
struct Handover {
    shard: usize,
    from: usize,
    to: usize,
}

impl Layout {
    pub(super) fn balance_leaders(&mut self, balancing: Balancing) {
        let mut by_stream: BTreeMap<usize, Vec<usize>> = BTreeMap::new();
        for (index, shard) in self.shards.iter().enumerate().filter(|(_, shard)| shard.is_open && !shard.is_fixed) {
            by_stream.entry(if balancing == Balancing::Full { shard.stream } else { 0 }).or_default().push(index);
        }
        let mut chains_left = CHAINS_PER_NODE_MAX * self.active().count();
        for shards in by_stream.values() {
            let mut leaders = vec![0; self.nodes.len()];
            shards.iter().flat_map(|shard| self.shards[*shard].replicas.first()).for_each(|node| leaders[*node] += 1);
            while chains_left > 0 && self.relieve_a_leader(shards, &mut leaders) {
                chains_left -= 1;
            }
        }
    }

    /// Plans one chain of handovers among `shards`, if any improves the balance. `leaders` counts their stream by node.
    pub(super) fn relieve_a_leader(&mut self, shards: &[usize], leaders: &mut [i32]) -> bool {
        let mut led: BTreeMap<usize, Vec<usize>> = BTreeMap::new();
        for &index in shards.iter().filter(|index| !self.shards[**index].is_moving) {
            if let Some(leader) = self.shards[index].replicas.first() {
                led.entry(*leader).or_default().push(index);
            }
        }
        let mut busiest = Vec::from_iter(led.keys().copied());
        busiest.sort_by_key(|node| Reverse((leaders[*node], self.loads[*node].leaders)));
        let Some(chain) = busiest.into_iter().find_map(|from| self.chain(from, &led, leaders)) else { return false };
        for Handover { shard, from, to } in chain {
            let mut replicas = self.shards[shard].replicas.clone();
            replicas.sort_by_key(|node| *node != to);
            self.assign(shard, replicas);
            leaders[from] -= 1;
            leaders[to] += 1;
        }
        true
    }

    /// The shortest chain from `start` to a node that leads less, by breadth-first search.
    fn chain(&self, start: usize, led: &BTreeMap<usize, Vec<usize>>, leaders: &[i32]) -> Option<Vec<Handover>> {
        let leads_less = |node: usize| {
            (leaders[node] + 1, self.loads[node].leaders + 1) < (leaders[start], self.loads[start].leaders)
        };
        self.active().find(|node| self.nodes[*node].is_fit_to_lead && leads_less(*node))?;
        let mut reached: Vec<Option<Handover>> = vec![None; self.nodes.len()];
        let mut queue = VecDeque::from([start]);
        while let Some(from) = queue.pop_front() {
            for &shard in led.get(&from).into_iter().flatten() {
                for &to in &self.shards[shard].replicas[1..] {
                    if to != start && reached[to].is_none() && self.may_lead(to, &self.shards[shard]) {
                        reached[to] = Some(Handover { shard, from, to });
                        if leads_less(to) {
                            return Some(std::iter::successors(reached[to], |step| reached[step.from]).collect());
                        }
                        queue.push_back(to);
                    }
                }
            }
        }
        None
    }
}
