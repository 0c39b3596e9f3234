//! The log of a shard as one round sees it: the base or the ancestors, and then the batches up to the cut.
//!
//! Holds: if the start of the log moves during the round, the next read fails instead of skipping records.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use thalweg_client::partitions::PartitionCalls;
use thalweg_marks::Point;
use thalweg_proto::v1::PartitionRead;
use thalweg_shard::read::DataEntry;
use thalweg_shard::{ClosedBase, LedLog, Replica};
use thalweg_types::{BaseCut, BaseSummary, BatchError, BatchOffsets, TopicBatch, is_base, is_encrypted};

use crate::Compaction;
use crate::ancestors::Ancestor;
use crate::error::{CompactionError, in_time};
use crate::round::{Page, RoundLog};
use crate::survival::Offsets;

const PAGE_BYTES: usize = 256 * 1024;
/// A round stops while the disk still has space for this many batches, so that it does not cause writes to be refused.
const SPARE_BATCHES: u64 = 64;

/// What one round reads and writes.
pub(crate) struct ShardLog {
    pub(crate) compaction: Arc<Compaction>,
    pub(crate) log: LedLog,
    pub(crate) replica: Arc<Replica>,
    pub(crate) calls: PartitionCalls,
    pub(crate) base: Option<Arc<ClosedBase>>,
    /// Empty if there is a base.
    pub(crate) ancestors: Vec<Ancestor>,
    /// The first index of the log.
    pub(crate) horizon: u64,
    pub(crate) cut: BaseCut,
    /// The records below these offsets were deleted before the round began.
    pub(crate) starts: Offsets,
}

/// The next page.
#[derive(Clone)]
pub(crate) enum Cursor {
    Base { number: usize, index: u64 },
    Ancestor { number: usize, reads: Vec<PartitionRead> },
    Tail { index: u64 },
}

impl ShardLog {
    pub(crate) fn start(&self) -> Cursor {
        self.at_base(0)
    }

    fn at_base(&self, number: usize) -> Cursor {
        match self.base.as_ref().and_then(|closed| closed.base.indexes.get(number)) {
            Some(&index) => Cursor::Base { number, index },
            None => self.at_ancestor(0),
        }
    }

    fn at_ancestor(&self, number: usize) -> Cursor {
        match self.ancestors.get(number) {
            Some(ancestor) => Cursor::Ancestor { number, reads: ancestor.first_reads() },
            None => Cursor::Tail { index: self.horizon },
        }
    }

    async fn page_of(&self, entries: Vec<DataEntry>) -> Result<Page, CompactionError> {
        if self.log.extent().horizon() != self.horizon {
            return Err(CompactionError::Overtaken);
        }
        let mut batches = Vec::with_capacity(entries.len());
        for entry in entries {
            // Deleting the records of a lost key must allow compaction to continue.
            if is_encrypted(&entry.batch) && self.is_deleted(&entry.batch)? {
                continue;
            }
            let plain = in_time(self.replica.decrypt(entry)).await?;
            batches.push(TopicBatch::parse(plain.batch, plain.facts.arrived)?);
        }
        Ok(Page { batches, only: None })
    }

    /// Whether the unencrypted part of a batch proves that all its records are deleted.
    fn is_deleted(&self, batch: &[u8]) -> Result<bool, BatchError> {
        if is_base(batch) {
            let positions = BaseSummary::of(batch)?.positions;
            return Ok(positions.iter().all(|(partition, position)| position.end <= self.starts.get(*partition)));
        }
        let mut runs = BatchOffsets::of(batch)?.runs().filter(|run| run.records > 0).peekable();
        Ok(runs.peek().is_some() && runs.all(|run| run.end() <= self.starts.get(run.partition)))
    }
}

impl Compaction {
    /// Fails if `bytes` would fill the disk of a replica. A follower that is already full needs the round to free its space.
    pub(crate) fn check_disk_space(&self, replica: &Replica, bytes: u64) -> Result<(), CompactionError> {
        let needed = bytes + SPARE_BATCHES * self.options.batch_bytes as u64;
        let short = replica.least_room().filter(|(_, room)| *room < needed);
        short.map_or(Ok(()), |(node, _)| Err(CompactionError::DiskSpace { node, mib: needed.div_ceil(1 << 20) }))
    }
}

impl RoundLog for ShardLog {
    type Cursor = Cursor;

    fn after_base(&self, cursor: &Cursor) -> Option<Cursor> {
        matches!(cursor, Cursor::Base { .. }).then(|| self.at_ancestor(0))
    }

    async fn read(&self, cursor: &mut Cursor) -> Result<Option<Page>, CompactionError> {
        if !self.replica.is_leading() || self.log.extent().is_sealed {
            return Err(CompactionError::Overtaken);
        }
        match cursor {
            Cursor::Base { number, index } => {
                let entry = in_time(self.replica.read_base(*index)).await?;
                *cursor = self.at_base(*number + 1);
                self.page_of(vec![entry]).await.map(Some)
            }
            Cursor::Ancestor { number, reads } => {
                let page = in_time(self.ancestors[*number].read(&self.calls, reads)).await?;
                if reads.is_empty() {
                    *cursor = self.at_ancestor(*number + 1);
                }
                Ok(Some(page))
            }
            Cursor::Tail { index } if *index > self.cut.index => Ok(None),
            Cursor::Tail { index } => {
                let mut page = in_time(self.log.read(*index, PAGE_BYTES)).await?;
                if page.next_index <= *index {
                    return Err(CompactionError::Overtaken);
                }
                *index = page.next_index;
                page.entries.retain(|entry| entry.facts.index <= self.cut.index && entry.facts.record_count > 0);
                self.page_of(page.entries).await.map(Some)
            }
        }
    }

    async fn append(&self, batch: Bytes) -> Result<(), CompactionError> {
        let bytes = batch.len() as u64;
        self.compaction.check_disk_space(&self.replica, bytes)?;
        in_time(self.replica.append_base(batch)).await?;
        Point::BaseBatchAppended.pause().await;
        self.compaction.report.written_bytes.fetch_add(bytes, Ordering::Relaxed);
        Ok(())
    }
}
