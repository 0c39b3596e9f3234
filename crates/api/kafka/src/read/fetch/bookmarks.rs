//! Where the partitions of a connection continue. Clients ask by offset alone, which would cost a search each time. Pure.
//!
//! Holds: a partition continues in a child only after the seal of the parent.

use std::collections::BTreeMap;

use thalweg_client::internal::{PartitionChain, PartitionRoute};
use thalweg_proto::v1::PartitionProgress;
use thalweg_types::{Partition, StreamId};

pub(super) const BOOKMARKS_MAX: usize = 32_768;

/// Identifies a partition.
pub(super) type Key = (StreamId, Partition);

/// What a client wants of one partition.
#[derive(Clone, Copy, Debug)]
pub(super) struct Cursor {
    pub(super) key: Key,
    /// The next offset of the client.
    pub(super) offset: u64,
    pub(super) from: Bookmark,
    pub(super) max_bytes: u32,
}

/// The position of the next read in a partition, and what the last one has found.
#[derive(Clone, Copy, Debug)]
pub(super) struct Bookmark {
    pub(super) route: PartitionRoute,
    /// Above the client's offset if no record is between the two.
    pub(super) offset: u64,
    pub(super) index: u64,
    /// Whether the last read has reached the end of the partition.
    pub(super) is_at_end: bool,
    /// The highest end and start that any shard has reported for the partition.
    pub(super) end: u64,
    pub(super) removed_until: u64,
    /// Whether the last read returned records that are stored compressed.
    pub(super) has_compressed: bool,
    /// Whether the last read was slow.
    pub(super) is_slow: bool,
    /// The number of the last fetch that had records or an error for the partition, or found its end.
    pub(super) served_in: u64,
}

impl Bookmark {
    pub(super) fn new(route: PartitionRoute, offset: u64) -> Bookmark {
        Bookmark {
            route,
            offset,
            index: 0,
            is_at_end: false,
            end: 0,
            removed_until: 0,
            has_compressed: false,
            is_slow: false,
            served_in: 0,
        }
    }

    /// Where the partition continues after a read of its shard.
    pub(super) fn after(self, chain: &PartitionChain, is_sealed: bool, progress: PartitionProgress) -> Bookmark {
        let seen =
            Bookmark { offset: progress.offset, has_compressed: progress.has_compressed, ..self.with_bounds(progress) };
        match chain.after(self.route.shard, is_sealed, &progress) {
            Some(child) => seen.moved_to(child),
            None => Bookmark {
                index: progress.index,
                is_at_end: progress.offset == progress.end && !is_sealed && chain.ends_with(self.route.shard),
                ..seen
            },
        }
    }

    /// The same offset in another shard.
    pub(super) fn moved_to(self, route: PartitionRoute) -> Bookmark {
        Bookmark { route, index: 0, is_at_end: false, ..self }
    }

    /// Notes the start and the end that a shard has reported.
    pub(super) fn with_bounds(self, progress: PartitionProgress) -> Bookmark {
        let removed_until = self.removed_until.max(progress.removed_until);
        Bookmark { end: self.end.max(progress.end), removed_until, ..self }
    }

    /// The high watermark. Clients report the end of a partition if it equals their offset, so it is never a guess.
    pub(super) fn known_end(&self) -> Option<u64> {
        (self.is_at_end || self.end > 0 && self.end >= self.offset).then_some(self.end)
    }
}

/// The bookmarks of a connection, each with the offset that the client will ask for.
#[derive(Default)]
pub(super) struct Bookmarks(BTreeMap<Key, (u64, Bookmark)>);

impl Bookmarks {
    pub(super) fn get(&self, key: Key, offset: u64) -> Option<Bookmark> {
        self.0.get(&key).filter(|(expected, _)| *expected == offset).map(|(_, bookmark)| *bookmark)
    }

    pub(super) fn count(&self) -> usize {
        self.0.len()
    }

    pub(super) fn note(&mut self, cursor: &Cursor) {
        self.0.insert(cursor.key, (cursor.offset, cursor.from));
        if self.0.len() > BOOKMARKS_MAX {
            self.0.pop_first();
        }
    }
}

#[cfg(test)]
mod tests {
    use thalweg_types::ShardId;

    use super::*;

    const PARENT: ShardId = ShardId(0);
    const CHILD: ShardId = ShardId(1);

    /// The parent has the offsets below 8, but its deposed leader knows only those below 5.
    #[test]
    fn a_fetch_skips_no_record_at_the_end_of_a_closed_shard() {
        let after = |offset, end, is_sealed| {
            let progress = PartitionProgress { offset, end, ..PartitionProgress::default() };
            let next = Bookmark::new(PartitionRoute::at(PARENT), 0).after(
                &PartitionChain(vec![CHILD, PARENT]),
                is_sealed,
                progress,
            );
            assert!(!next.is_at_end, "the next fetch must read instead of waiting");
            (next.route.shard, next.offset)
        };
        assert_eq!(after(5, 5, false), (PARENT, 5), "the deposed leader lacks the seal");
        assert_eq!(after(7, 8, true), (PARENT, 7), "the new leader has another record");
        assert_eq!(after(8, 8, true), (CHILD, 8));
    }

    #[test]
    fn a_partition_that_was_not_read_has_no_high_watermark() {
        assert_eq!([0, 7].map(|offset| Bookmark::new(PartitionRoute::at(PARENT), offset).known_end()), [None, None]);
        let empty = Bookmark::new(PartitionRoute::at(PARENT), 0).after(
            &PartitionChain(vec![PARENT]),
            false,
            PartitionProgress::default(),
        );
        assert_eq!(empty.known_end(), Some(0));
    }
}
