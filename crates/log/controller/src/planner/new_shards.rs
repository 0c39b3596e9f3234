//! Chooses the nodes of new shards.
//!
//! Holds: a shard gets all its replicas, even if too few nodes are connected or have space. Such nodes are used last,
//! because a group cannot start without a connected majority. As the catalog requires, draining nodes take part only
//! if the active ones are too few.

use super::cost::{REPAIR_SHARE_MAX, lowest};
use super::{Layout, Node, Shard, State};

impl Layout {
    /// Returns the replicas of new shards of one stream, with the preferred leader first. `sizes` has the number of
    /// replicas of each, and `staying` the replicas of the stream's other open shards.
    pub(crate) fn place(&mut self, staying: &[Vec<usize>], sizes: &[usize], seed: u64) -> Vec<Vec<usize>> {
        let mut open = vec![0; self.nodes.len()];
        let mut leaders = open.clone();
        staying.iter().flatten().for_each(|node| open[*node] += 1);
        staying.iter().filter_map(|replicas| replicas.first()).for_each(|node| leaders[*node] += 1);
        let stream = self.open.len();
        self.open.push(open);
        let added = Vec::from_iter(self.shards.len()..self.shards.len() + sizes.len());
        for (&index, &size) in added.iter().zip(sizes) {
            let shard = Shard { seed: seed ^ index as u64, stream, is_open: true, memory: 1.0, ..Shard::default() };
            let mut replicas = Vec::with_capacity(size);
            for _ in 0..size {
                replicas.extend(self.best_addition(&shard, &replicas));
            }
            replicas.sort_by_key(|&node| {
                let Node { is_connected, state, is_fit_to_lead, .. } = self.nodes[node];
                (!is_connected, state, !is_fit_to_lead, leaders[node], self.loads[node].leaders)
            });
            replicas.iter().take(1).for_each(|node| leaders[*node] += 1);
            self.shards.push(Shard { replicas, ..shard });
            self.count(index, 1);
        }
        while self.relieve_a_leader(&added, &mut leaders) {}
        added.into_iter().map(|index| self.shards[index].replicas.clone()).collect()
    }

    fn best_addition(&self, shard: &Shard, members: &[usize]) -> Option<usize> {
        let others =
            (0..self.nodes.len()).filter(|node| self.nodes[*node].state != State::Dead && !members.contains(node));
        let keyed = others.map(|node| {
            let Node { state, is_connected, is_writable, .. } = self.nodes[node];
            let cost = self.cost(node, shard, members);
            let lacks_space = !self.fits(node, 0.0, REPAIR_SHARE_MAX);
            ((state, !is_connected, !is_writable, lacks_space, self.tier(node, shard, &cost), cost), node)
        });
        lowest(shard, keyed)
    }
}
