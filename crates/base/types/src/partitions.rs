//! The partitions of a topic: slices of the hash space, which are equal until partitions are added ([`layout`]).
//!
//! Holds: a shard of a topic has whole partitions, so the records of a partition are in one shard at a time.

mod layout;

use std::ops::Range;

use serde::{Deserialize, Serialize};

use crate::{HashKey, HashRange};
pub use layout::{PartitionLayout, PartitionRange};

/// The number of a partition, from 0.
pub type Partition = u16;

/// How many partitions a topic has.
///
/// The methods describe equal slices. They apply to a topic only as long as no partitions were added to it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Partitions(pub u32);

impl Partitions {
    /// The hash keys of a partition.
    pub fn range(self, partition: Partition) -> HashRange {
        HashRange::FULL.part(partition.into(), self.0)
    }

    /// The partition of a hash key.
    pub fn of(self, key: HashKey) -> Partition {
        match self.0 {
            0 | 1 => 0,
            count => (key.0 / self.range(1).start().0).min(u128::from(count - 1)) as Partition,
        }
    }

    /// The partitions that have keys of a range.
    pub fn within(self, range: HashRange) -> Range<Partition> {
        self.of(range.start())..self.of(range.end()) + 1
    }

    /// The ranges of `shards` shards with as equal numbers of partitions as possible. There must be a partition for each.
    pub fn tile(self, shards: u32) -> Vec<HashRange> {
        PartitionLayout::from(self).tile(shards)
    }

    /// The border of partitions inside `range` that is nearest to `key`; `None` if the range has one partition.
    pub fn border_near(self, range: HashRange, key: HashKey) -> Option<HashKey> {
        PartitionLayout::from(self).border_near(range, key)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::limits::PARTITIONS_MAX;

    proptest! {
        #[test]
        fn a_key_is_in_the_range_of_its_partition(count in 1..=PARTITIONS_MAX, key in prop_oneof![any::<u128>(), Just(u128::MAX)]) {
            let partitions = Partitions(count);
            let range = partitions.range(partitions.of(HashKey(key)));
            prop_assert!(range.contains(HashKey(key)));
            prop_assert_eq!(partitions.within(range).len(), 1);
        }

        #[test]
        fn shards_have_whole_partitions_also_after_a_split(count in 1u32..300, shards in 1u32..300, key: u128) {
            let (partitions, shards) = (Partitions(count), shards.min(count));
            let tiles = partitions.tile(shards);
            prop_assert_eq!(tiles.len(), shards as usize);
            prop_assert!(tiles.iter().flat_map(|tile| partitions.within(*tile)).eq(0..count as Partition));
            for tile in tiles {
                let halves = partitions.border_near(tile, HashKey(key)).map(|at| tile.split_at(at).unwrap());
                let counts = halves.map(|(low, high)| partitions.within(low).len() + partitions.within(high).len());
                prop_assert_eq!(counts, Some(partitions.within(tile).len()).filter(|count| *count > 1));
            }
        }
    }
}
