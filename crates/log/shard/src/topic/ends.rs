//! Where each partition of a shard ends. Part of the replicated state. Pure.
//!
//! ```text
//! checked until u64 │ count u16: [partition u16 │ next offset u64 │ latest time i64] …
//! ```
//! Holds: ends only rise, so a snapshot has the newest ones, and the batches that they include are not checked again.

use std::collections::BTreeMap;

use bytes::{Buf, BufMut, BytesMut};
use thalweg_catalog::TopicShard;
use thalweg_types::{BatchOffsets, Partition, Run};

/// Where a partition stands at some place of the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct End {
    /// The offset after its last record.
    pub(crate) offset: u64,
    /// No record of it in this shard has a later time.
    pub(crate) latest_ms: i64,
}

impl End {
    /// After a run.
    pub(crate) fn of(run: Run) -> End {
        End { offset: run.end(), latest_ms: run.latest_ms }
    }

    pub(crate) fn max(self, other: End) -> End {
        End { offset: self.offset.max(other.offset), latest_ms: self.latest_ms.max(other.latest_ms) }
    }
}

/// The ends of the partitions that any applied batch names.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct PartitionEnds {
    ends: BTreeMap<Partition, End>,
    /// The index of the newest batch that they include.
    until: u64,
}

impl PartitionEnds {
    /// Whether a batch uses no offset again. That of a leader which has not seen an earlier one would.
    pub(crate) fn is_followed_by(&self, index: u64, offsets: BatchOffsets<'_>) -> bool {
        let follows = |run: Run| self.ends.get(&run.partition).is_none_or(|end| end.offset <= run.first);
        index <= self.until || offsets.runs().all(follows)
    }

    pub(crate) fn add(&mut self, index: u64, offsets: BatchOffsets<'_>) {
        for run in offsets.runs() {
            self.ends.entry(run.partition).and_modify(|end| *end = end.max(End::of(run))).or_insert(End::of(run));
            self.until = self.until.max(index);
        }
    }

    /// Lets a partition end at `offset` or later. A restored log may lack the records that a start offset has passed.
    pub(crate) fn raise(&mut self, partition: Partition, offset: u64) {
        self.raise_to(partition, End { offset, latest_ms: i64::MIN });
    }

    /// The same, with a time that records of the partition have reached.
    pub(crate) fn raise_to(&mut self, partition: Partition, least: End) {
        self.ends.entry(partition).and_modify(|end| *end = end.max(least)).or_insert(least);
    }

    /// Raises all ends to those of another replica.
    pub(crate) fn raise_all(&mut self, other: &PartitionEnds) {
        other.ends.iter().for_each(|(partition, end)| self.raise_to(*partition, *end));
        self.until = self.until.max(other.until);
    }

    /// Lowers the ends of a closed shard to the offsets at which its children begin.
    pub(crate) fn end_before(&mut self, continued: &BTreeMap<Partition, u64>) {
        for (partition, end) in &mut self.ends {
            end.offset = end.offset.min(continued.get(partition).copied().unwrap_or(u64::MAX));
        }
    }

    /// Checks the batches after `index` again, because those that the ends include were lost.
    pub(crate) fn rewind(&mut self, index: u64) {
        self.until = self.until.min(index);
    }

    /// The end of a partition of this shard. A start offset may have been set among the offsets of its parents.
    pub(crate) fn get(&self, shard: &TopicShard, partition: Partition) -> End {
        let inherited = End { offset: shard.inherited_offset(partition), latest_ms: i64::MIN };
        self.ends.get(&partition).map_or(inherited, |end| end.max(inherited))
    }

    /// The ends of all its partitions, in the order of [`TopicShard::own`].
    pub(crate) fn all(&self, shard: &TopicShard) -> Vec<End> {
        shard.own.clone().map(|partition| self.get(shard, partition)).collect()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.ends.is_empty()
    }

    pub(crate) fn encode(&self, to: &mut BytesMut) {
        to.put_u64_le(self.until);
        to.put_u16_le(self.ends.len() as u16);
        for (partition, end) in &self.ends {
            to.put_u16_le(*partition);
            to.put_u64_le(end.offset);
            to.put_i64_le(end.latest_ms);
        }
    }

    pub(crate) fn decode(from: &mut &[u8]) -> Option<PartitionEnds> {
        let (until, count) = (from.try_get_u64_le().ok()?, from.try_get_u16_le().ok()?);
        let mut entry = || {
            let (partition, offset) = (from.try_get_u16_le().ok()?, from.try_get_u64_le().ok()?);
            Some((partition, End { offset, latest_ms: from.try_get_i64_le().ok()? }))
        };
        Some(PartitionEnds { ends: (0..count).map(|_| entry()).collect::<Option<_>>()?, until })
    }
}
