//! Decides which shard answers for an offset of a partition. Pure.
//!
//! The base of a compacted shard contains the surviving records of all its ancestors, and only the shard itself knows
//! whether it has a base. A search therefore begins at the newest shard, and moves to the parent as long as a shard
//! reports that the offset is in its parents.
//!
//! Holds: an offset has expired only if every shard of the chain has declined it since the last deletion of an ancestor.
//! A partition continues in a child only after the seal of the parent.

use thalweg_catalog::Stream;
use thalweg_proto::v1::PartitionProgress;
use thalweg_types::{Partition, ShardId};

/// The shards that have had a partition, from the newest to the oldest that is retained.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PartitionChain(pub Vec<ShardId>);

/// Where a reader sends its next request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PartitionRoute {
    /// The shard to query.
    pub shard: ShardId,
    /// The oldest shard of the chain when the search began. `None` if the reader needs nothing from the shard's parents.
    searches_until: Option<ShardId>,
}

/// What a reader does with the response of a shard.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Routed {
    /// The shard answers for the offset, so the reader uses the response, with this progress.
    Here(PartitionProgress),
    /// The response may skip records. The reader discards it and requests the same offset at this route.
    Elsewhere(PartitionRoute),
    /// The offset was in a shard that has expired.
    Expired,
}

impl PartitionRoute {
    /// For a reader that needs nothing from the parents of this shard.
    pub fn at(shard: ShardId) -> PartitionRoute {
        PartitionRoute { shard, searches_until: None }
    }
}

impl PartitionChain {
    /// The chain as the catalog describes it.
    pub fn of(topic: &Stream, partition: Partition) -> PartitionChain {
        PartitionChain(topic.shards_of_partition(partition).map(|shard| shard.id).collect())
    }

    /// Begins the search for an offset. `None` if the chain is empty.
    pub fn search(&self) -> Option<PartitionRoute> {
        Some(PartitionRoute { shard: *self.0.first()?, searches_until: self.0.last().copied() })
    }

    /// Whether no shard follows this one.
    pub fn ends_with(&self, shard: ShardId) -> bool {
        self.0.first() == Some(&shard)
    }

    /// Interprets the response to a request for `offset`.
    pub fn check(&self, route: PartitionRoute, offset: u64, progress: &PartitionProgress) -> Routed {
        let restart = || self.search().map_or(Routed::Expired, Routed::Elsewhere);
        let Some(place) = self.0.iter().position(|shard| *shard == route.shard) else { return restart() };
        if offset >= progress.in_parents_until {
            return Routed::Here(*progress);
        }
        match (route.searches_until, self.0.get(place + 1)) {
            // The reader has finished the parent. After a restore or a recovery, it may end before its child begins.
            (None, _) => Routed::Here(PartitionProgress {
                offset: progress.in_parents_until,
                index: 0,
                is_expired: false,
                ..*progress
            }),
            (Some(_), Some(parent)) => Routed::Elsewhere(PartitionRoute { shard: *parent, ..route }),
            (Some(oldest), None) if oldest == route.shard => Routed::Expired,
            // The parent was deleted during the search, so a shard that the search has passed may have a base by now.
            (Some(_), None) => restart(),
        }
    }

    /// The route to the child of `shard`, if a read has reached the seal.
    pub fn after(&self, shard: ShardId, is_sealed: bool, progress: &PartitionProgress) -> Option<PartitionRoute> {
        let child = self.0.iter().take_while(|newer| **newer != shard).last()?;
        // A leader that was replaced, or has just been elected, may lack the last records of its shard, and the seal.
        (is_sealed && progress.offset >= progress.end).then_some(PartitionRoute::at(*child))
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const SHARDS: u32 = 4;
    /// Shard `n` was written from the offset `n * RECORDS` on.
    const RECORDS: u64 = 3;

    fn chain_from(oldest: u32) -> PartitionChain {
        PartitionChain((oldest..SHARDS).rev().map(ShardId).collect())
    }

    /// The response of a shard that returns one record at a time.
    fn read(shard: ShardId, has_base: bool, offset: u64) -> PartitionProgress {
        let inherited = u64::from(shard.0) * RECORDS;
        let in_parents_until = if has_base { 0 } else { inherited };
        let offset = offset.max(in_parents_until) + 1;
        PartitionProgress { offset, end: inherited + RECORDS, in_parents_until, ..PartitionProgress::default() }
    }

    #[test]
    fn an_offset_has_expired_if_no_shard_has_absorbed_its_deleted_shard() {
        let chain = chain_from(2);
        let check = |route: PartitionRoute| chain.check(route, 0, &read(route.shard, false, 0));
        let Routed::Elsewhere(parent) = check(chain.search().unwrap()) else { panic!("the parent may have a base") };
        assert_eq!(check(parent), Routed::Expired);
    }

    #[test]
    fn a_reader_does_not_return_to_a_parent_that_it_has_finished() {
        let chain = chain_from(0);
        let child = chain.after(ShardId(0), true, &PartitionProgress::default()).unwrap();
        let routed = chain.check(child, 0, &read(child.shard, false, 0));
        assert!(matches!(routed, Routed::Here(progress) if progress.offset == RECORDS));
    }

    proptest! {
        /// Before each request, a shard may complete a base, and ancestors that a base covers may be deleted.
        #[test]
        fn a_reader_receives_every_offset_while_parents_are_absorbed_and_deleted(
            events in prop::collection::vec(prop::option::weighted(0.3, (0..SHARDS, 0..SHARDS)), 60),
            mut offset in 0..RECORDS * 2,
        ) {
            let end = u64::from(SHARDS) * RECORDS;
            let mut has_base = [false; SHARDS as usize];
            let mut oldest = 0;
            let mut route = chain_from(oldest).search().unwrap();
            for event in events {
                if let Some((compacted, deleted_until)) = event {
                    has_base[compacted as usize] = true;
                    oldest = deleted_until.min(compacted).max(oldest);
                }
                let chain = chain_from(oldest);
                let progress = read(route.shard, has_base[route.shard.0 as usize], offset);
                match chain.check(route, offset, &progress) {
                    _ if offset == end => {}
                    Routed::Here(progress) => {
                        prop_assert_eq!(progress.offset, offset + 1);
                        offset = progress.offset;
                        route = chain.after(route.shard, true, &progress).unwrap_or(route);
                    }
                    Routed::Elsewhere(other) => route = other,
                    Routed::Expired => prop_assert!(false, "offset {} still has a record", offset),
                }
            }
            prop_assert_eq!(offset, end);
        }
    }
}
