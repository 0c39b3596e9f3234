//! Which hash keys each partition of a topic has, also after partitions were added.
//!
//! ```text
//!   3 partitions   │       0       │       1       │       2       │
//!   5 partitions   │   0   │   3   │   1   │   4   │       2       │
//!   7 partitions   │ 0 │ 6 │   3   │   1   │   4   │   2   │   5   │
//! ```
//! A topic begins with equal slices. Each further partition receives the upper half of an existing one, in the order of
//! linear hashing, so two numbers describe the whole layout. A *position* counts the partitions by rising hash keys.
//!
//! Holds: adding partitions removes no border, and the first hash key of a partition never changes.

use std::ops::Range;

use serde::{Deserialize, Serialize};

use super::{Partition, Partitions};
use crate::limits::PARTITIONS_MAX;
use crate::{HashKey, HashRange};

/// How the hash space of a topic is divided into partitions.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PartitionLayout {
    /// The number of equal slices with which the topic began.
    pub first: u32,
    /// The number of partitions; at least `first`.
    pub count: u32,
}

impl From<Partitions> for PartitionLayout {
    fn from(partitions: Partitions) -> PartitionLayout {
        PartitionLayout { first: partitions.0, count: partitions.0 }
    }
}

impl PartitionLayout {
    /// Whether a topic can have this layout. The other methods require that.
    pub fn is_valid(self) -> bool {
        1 <= self.first && self.first <= self.count && self.count <= PARTITIONS_MAX
    }

    /// The hash keys of a partition.
    pub fn range(self, partition: Partition) -> HashRange {
        let (slice, mut path) = (u32::from(partition) % self.first, u32::from(partition) / self.first);
        let mut range = HashRange::FULL.part(slice, self.first);
        let mut parts = self.parts_of(slice);
        while parts > 1 {
            range = range.part(path % 2, 2);
            parts = half(parts, path % 2);
            path /= 2;
        }
        range
    }

    /// The partition of a hash key.
    pub fn of(self, key: HashKey) -> Partition {
        let slice = u32::from(Partitions(self.first).of(key));
        let mut parts = self.parts_of(slice);
        if parts == 1 {
            return slice as Partition;
        }
        let mut range = HashRange::FULL.part(slice, self.first);
        let (mut partition, mut step) = (slice, self.first);
        while parts > 1 {
            let side = u32::from(key > range.part(0, 2).end());
            range = range.part(side, 2);
            parts = half(parts, side);
            partition += side * step;
            step *= 2;
        }
        partition as Partition
    }

    /// The partitions that have keys of a range.
    pub fn within(self, range: HashRange) -> PartitionRange {
        let (lowest, highest) = (self.position(self.of(range.start())), self.position(self.of(range.end())));
        PartitionRange { layout: self, positions: lowest..highest + 1 }
    }

    /// Whether a range consists of whole partitions.
    pub fn divides(self, range: HashRange) -> bool {
        self.range(self.of(range.start())).start() == range.start()
            && self.range(self.of(range.end())).end() == range.end()
    }

    /// The ranges of `shards` shards with as equal numbers of partitions as possible. There must be a partition for each.
    pub fn tile(self, shards: u32) -> Vec<HashRange> {
        let first = |shard: u32| (u64::from(shard) * u64::from(self.count) / u64::from(shards)) as u32;
        let keys = |position| self.range(self.at(position));
        let range = |shard| HashRange::new(keys(first(shard)).start(), keys(first(shard + 1) - 1).end());
        (0..shards).filter_map(range).collect()
    }

    /// The border of partitions inside `range` that is nearest to `key`; `None` if the range has one partition.
    pub fn border_near(self, range: HashRange, key: HashKey) -> Option<HashKey> {
        let (within, partition) = (self.within(range).positions, self.of(key));
        let nearest = self.position(partition) + u32::from(key > self.range(partition).middle());
        (within.len() > 1).then(|| self.range(self.at(nearest.clamp(within.start + 1, within.end - 1))).start())
    }

    /// The number of partitions in one of the first slices.
    fn parts_of(self, slice: u32) -> u32 {
        self.count / self.first + u32::from(slice < self.count % self.first)
    }

    /// The number of partitions with lower hash keys.
    fn position(self, partition: Partition) -> u32 {
        let (slice, mut path) = (u32::from(partition) % self.first, u32::from(partition) / self.first);
        let mut position = slice * (self.count / self.first) + slice.min(self.count % self.first);
        let mut parts = self.parts_of(slice);
        while parts > 1 {
            position += path % 2 * half(parts, 0);
            parts = half(parts, path % 2);
            path /= 2;
        }
        position
    }

    /// The partition at a position.
    fn at(self, position: u32) -> Partition {
        // The lowest slices have one partition more than the others.
        let (least, larger_slices) = (self.count / self.first, self.count % self.first);
        let (slice, mut rest) = match position.checked_sub(larger_slices * (least + 1)) {
            Some(above) => (larger_slices + above / least, above % least),
            None => (position / (least + 1), position % (least + 1)),
        };
        let mut parts = self.parts_of(slice);
        let (mut partition, mut step) = (slice, self.first);
        while parts > 1 {
            let side = u32::from(rest >= half(parts, 0));
            rest -= side * half(parts, 0);
            parts = half(parts, side);
            partition += side * step;
            step *= 2;
        }
        partition as Partition
    }
}

/// How many of the partitions of a range are in its lower half (side 0) or in its upper half (side 1).
fn half(parts: u32, side: u32) -> u32 {
    (parts + 1 - side) / 2
}

/// Adjacent partitions, by rising hash keys. Their numbers do not rise if partitions were added to the topic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PartitionRange {
    layout: PartitionLayout,
    positions: Range<u32>,
}

impl PartitionRange {
    /// The partition with the lowest hash keys.
    pub fn first(&self) -> Partition {
        self.layout.at(self.positions.start)
    }

    /// The index of a partition in lists that have an entry for each of these.
    pub fn place(&self, partition: Partition) -> Option<usize> {
        let position = (u32::from(partition) < self.layout.count).then(|| self.layout.position(partition))?;
        self.positions.contains(&position).then(|| (position - self.positions.start) as usize)
    }

    /// Whether the partition is one of these.
    pub fn contains(&self, partition: &Partition) -> bool {
        self.place(*partition).is_some()
    }
}

impl Iterator for PartitionRange {
    type Item = Partition;

    fn next(&mut self) -> Option<Partition> {
        self.positions.next().map(|position| self.layout.at(position))
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        self.positions.size_hint()
    }
}

impl ExactSizeIterator for PartitionRange {}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn layouts(count_max: u32) -> impl Strategy<Value = PartitionLayout> {
        (1..=count_max, 1..=count_max).prop_map(|(one, other)| PartitionLayout {
            first: if one % 2 == 0 { one.min(other) } else { one.min(other).min(3) },
            count: one.max(other),
        })
    }

    #[test]
    fn a_new_partition_receives_the_upper_half_of_an_existing_one() {
        let order = |count| Vec::from_iter(PartitionLayout { first: 3, count }.within(HashRange::FULL));
        assert_eq!(order(3), [0, 1, 2]);
        assert_eq!(order(5), [0, 3, 1, 4, 2]);
        assert_eq!(order(7), [0, 6, 3, 1, 4, 2, 5]);
    }

    proptest! {
        #[test]
        fn a_key_is_in_the_range_of_its_partition(
            layout in layouts(PARTITIONS_MAX),
            key in prop_oneof![any::<u128>(), Just(0), Just(u128::MAX)],
        ) {
            let partition = layout.of(HashKey(key));
            let range = layout.range(partition);
            prop_assert!(range.contains(HashKey(key)) && layout.divides(range));
            prop_assert_eq!(Vec::from_iter(layout.within(range)), [partition]);
        }

        #[test]
        fn the_partitions_tile_the_hash_space_in_the_order_of_their_places(layout in layouts(200)) {
            let all = layout.within(HashRange::FULL);
            prop_assert_eq!(all.len(), layout.count as usize);
            prop_assert!(all.clone().map(|partition| all.place(partition)).eq((0..all.len()).map(Some)));
            prop_assert_eq!(all.place(layout.count as Partition), None);
            let mut ranges = all.clone().map(|partition| layout.range(partition));
            let lowest = ranges.next().unwrap();
            prop_assert_eq!(ranges.try_fold(lowest, |below, next| below.merged_with(&next)), Some(HashRange::FULL));
        }

        #[test]
        fn adding_partitions_keeps_first_keys_and_moves_keys_only_to_new_partitions(
            before in layouts(200),
            added in 1u32..200,
            key: u128,
        ) {
            let after = PartitionLayout { count: before.count + added, ..before };
            for partition in 0..before.count as Partition {
                prop_assert_eq!(after.range(partition).start(), before.range(partition).start());
                prop_assert!(after.divides(before.range(partition)));
            }
            let partition = after.of(HashKey(key));
            prop_assert!(partition == before.of(HashKey(key)) || u32::from(partition) >= before.count);
        }

        #[test]
        fn shards_have_whole_partitions_also_after_a_split(layout in layouts(200), shards in 1u32..200, key: u128) {
            let tiles = layout.tile(shards.min(layout.count));
            prop_assert_eq!(tiles.len(), shards.min(layout.count) as usize);
            prop_assert!(tiles.iter().flat_map(|tile| layout.within(*tile)).eq(layout.within(HashRange::FULL)));
            for tile in tiles {
                let halves = layout.border_near(tile, HashKey(key)).map(|at| tile.split_at(at).unwrap());
                prop_assert_eq!(halves.is_some(), layout.within(tile).len() > 1);
                prop_assert!(halves.is_none_or(|(low, high)| layout.divides(low) && layout.divides(high)));
            }
        }
    }
}
