//! Whether a replica fits on a node, and how well the node suits it.
//!
//! Holds: each field of [`Cost`] is the amount that the replica adds to a convex sum over the whole cluster. A move to a
//! node with a lower cost therefore lowers those sums in lexicographic order, so balancing cannot cycle.

use thalweg_catalog::placement::mix;

use super::{Layout, Shard};

/// The share of a disk, and of a node's memory for replicas, that balancing may fill.
pub(super) const BALANCE_SHARE_MAX: f64 = 0.8;
/// Above this share of its disk, a node sheds replicas to any node on which they fit.
const OVERFULL_SHARE: f64 = 0.85;
/// The share of a disk that repairs, drains and new shards may fill.
pub(super) const REPAIR_SHARE_MAX: f64 = 0.9;
/// How far a disk may be from the mean before that outweighs the spread of streams, as a fraction of the mean.
const OUTER_BAND: f64 = 0.25;
/// The limits of that distance, as shares of the disk.
const OUTER_BAND_SHARE_MIN: f64 = 0.03;
const OUTER_BAND_SHARE_MAX: f64 = 0.1;
/// How far a disk may be from the mean without any move, as a fraction of the mean.
const INNER_BAND: f64 = 0.1;
const INNER_BAND_BYTES_MIN: f64 = 16.0 * 1024.0 * 1024.0;

/// The cost of a replica on a node. Each field outweighs all later ones.
#[derive(Clone, Copy, Debug, Default, PartialEq, PartialOrd)]
pub(super) struct Cost {
    /// The shard's other replicas in the node's zone.
    pub(super) zone: usize,
    pub(super) is_overfull: bool,
    pub(super) outer_band: f64,
    /// The stream's other open shards on the node.
    pub(super) stream: i32,
    pub(super) inner_band: f64,
    /// The node's other replicas.
    pub(super) replicas: i32,
}

/// The weight that a node has in an even placement, and the tolerated distances from it, in bytes.
struct Bands {
    capacity: f64,
    even: f64,
    inner: f64,
    outer: f64,
}

impl Bands {
    /// How much `added` bytes on top of `weight` raise the squared distance from a band.
    fn penalty(&self, band: f64, weight: f64, added: f64) -> f64 {
        let before = ((weight - self.even).abs() - band).max(0.0);
        let after = ((weight + added - self.even).abs() - band).max(0.0);
        (after - before) * (after + before) / self.capacity
    }
}

impl Layout {
    fn bands(&self, node: usize) -> Option<Bands> {
        let capacity = self.nodes[node].disk?.capacity_bytes.max(1.0);
        let share = self.mean_share?;
        let even = share * capacity;
        let outer = (share * OUTER_BAND).clamp(OUTER_BAND_SHARE_MIN, OUTER_BAND_SHARE_MAX) * capacity;
        Some(Bands { capacity, even, inner: (even * INNER_BAND).max(INNER_BAND_BYTES_MIN).min(outer / 2.0), outer })
    }

    /// The cost of a replica of `shard` on `node`, in a shard that consists of `members`.
    pub(super) fn cost(&self, node: usize, shard: &Shard, members: &[usize]) -> Cost {
        let load = &self.loads[node];
        let is_held = shard.replicas.contains(&node);
        let is_full = self.nodes[node].disk.is_some_and(|disk| load.bytes > OVERFULL_SHARE * disk.capacity_bytes);
        let mut cost = Cost {
            zone: members.iter().filter(|other| **other != node && self.share_zone(**other, node)).count(),
            is_overfull: (is_full && shard.bytes > 0.0) || self.is_out_of_space(node),
            stream: if shard.is_open { self.open[shard.stream][node] - i32::from(is_held) } else { 0 },
            replicas: load.replicas - i32::from(is_held),
            ..Cost::default()
        };
        if let Some(bands) = self.bands(node) {
            let added = self.weight(shard);
            // A target counts as fuller than it is, so that small changes of the sizes do not reverse a move.
            let weight = if is_held { load.weight - added } else { load.weight + bands.inner / 2.0 };
            cost.outer_band = bands.penalty(bands.outer, weight, added);
            cost.inner_band = bands.penalty(bands.inner, weight, added);
        }
        cost
    }

    /// Whether the node refuses records for lack of space, however little of its disk the replicas use.
    pub(super) fn is_out_of_space(&self, node: usize) -> bool {
        !self.nodes[node].is_writable && self.nodes[node].disk.is_some_and(|disk| disk.free_bytes <= 0.0)
    }

    pub(super) fn share_zone(&self, one: usize, other: usize) -> bool {
        self.nodes[one].zone == self.nodes[other].zone
    }

    /// Whether the node's disk stays within `share_max` with `bytes` more, after all transfers to it. Space that a move
    /// away from the node will free does not count.
    pub(super) fn fits(&self, node: usize, bytes: f64, share_max: f64) -> bool {
        self.nodes[node].is_writable
            && self.nodes[node].disk.is_none_or(|disk| {
                let load = &self.loads[node];
                // The reported free space may not show the latest moves yet.
                let free_bytes = (disk.free_bytes - load.incoming_bytes).min(disk.capacity_bytes - load.bytes);
                free_bytes - bytes > (1.0 - share_max) * disk.capacity_bytes
            })
    }

    /// Whether the node is much fuller than the others, or lacks the space for a replica to grow to the mean size.
    pub(super) fn is_strained(&self, node: usize) -> bool {
        !self.fits(node, self.mean_replica_bytes, BALANCE_SHARE_MAX)
            || self.bands(node).is_some_and(|bands| self.loads[node].weight > bands.even + bands.outer)
    }

    /// Ranks the nodes for a replica that has to be placed somewhere. It outweighs the [`Cost`].
    pub(super) fn tier(&self, node: usize, shard: &Shard, cost: &Cost) -> impl Ord + Copy + use<> {
        let lacks_memory = self.loads[node].memory + shard.memory > self.nodes[node].memory_max;
        let is_tight = self.is_strained(node) || !self.fits(node, shard.bytes, BALANCE_SHARE_MAX);
        (shard.avoided.contains(&node), cost.zone, lacks_memory, is_tight)
    }
}

/// The node with the lowest key. The shard's seed breaks ties.
pub(super) fn lowest<K: PartialOrd>(shard: &Shard, keyed: impl Iterator<Item = (K, usize)>) -> Option<usize> {
    let keyed = keyed.map(|(key, node)| (key, tie_break(shard, node), node));
    keyed.reduce(|best, next| if next < best { next } else { best }).map(|(_, _, node)| node)
}

pub(super) fn tie_break(shard: &Shard, node: usize) -> u64 {
    mix(mix(shard.seed) ^ node as u64)
}
