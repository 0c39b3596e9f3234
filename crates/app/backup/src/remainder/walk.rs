//! Reads the remainder of one shard, counts it, and puts it if that is wanted.
//!
//! Holds: if the source has compacted part of the remainder, the survivors in its base come before the later records.

use std::ops::Range;

use thalweg_client::backup::StoredBatch;
use thalweg_client::internal::{ReadPlan, ShardReader};
use thalweg_client::{Client, SequenceNumber, ShardId, StreamId, UnixMillis};
use thalweg_types::{BatchBuilder, BatchError, RecordBatch, TopicBatch, is_base};

use super::ShardRemainder;
use super::appender::Appender;
use super::offsets::{Ends, SharedReceived};
use crate::compacted::{self, BasePart, SavedBase};
use crate::source::{Decrypted, ShardSource};
use crate::{BackupError, Progress};

const PAGE_BYTES: u32 = 1024 * 1024;
/// Batches that are put before the standby notes how far they are. A shard recognises this many if they come again,
/// even hours later.
const UNNOTED_MAX: usize = 5;

/// One pass over a shard of the source.
#[derive(Clone, Copy)]
pub(super) struct ShardWalk<'a> {
    pub(super) shard: &'a ShardSource<'a>,
    pub(super) standby: &'a Client,
    /// The stream id under which the progress is noted.
    pub(super) noted_as: StreamId,
    /// The standby's first shard that accepts records; `None` to count only.
    pub(super) put: Option<ShardId>,
    pub(super) received: &'a SharedReceived,
    pub(super) progress: &'a Progress,
}

impl<'a> ShardWalk<'a> {
    /// Reads from this log index to the end.
    pub(super) async fn run(self, mut next: u64) -> Result<Option<ShardRemainder>, BackupError> {
        let mut found = None;
        for _ in 0..compacted::ATTEMPTS_MAX {
            let end = self.shard.end().await?;
            if let Some(base) = end.base.filter(|base| next <= base.cut_index) {
                if !self.walk_base(base, &mut found).await? {
                    continue;
                }
                next = base.horizon();
            }
            match self.walk_batches(next..end.index, &mut found).await? {
                Some(overtaken_at) => next = overtaken_at,
                None => return Ok(found),
            }
        }
        Err(compacted::overtaken(self.shard.to_string()))
    }

    /// Reads the ordinary batches. Returns the index at which compaction has overtaken it, if it has.
    async fn walk_batches(
        self,
        indexes: Range<u64>,
        found: &mut Option<ShardRemainder>,
    ) -> Result<Option<u64>, BackupError> {
        let stream = self.shard.stream.definition();
        let notes_offsets = stream.settings.kafka.is_compacted() && stream.has_offsets(self.shard.shard);
        let mut appender = self.appender("");
        let mut next = indexes.start;
        let mut reader = self.reader(indexes);
        let mut ends = Ends::new();
        let overtaken_at = loop {
            let Some(mut page) = reader.next(PAGE_BYTES).await?.page() else { break None };
            if self.shard.is_compacted(next) {
                break Some(next);
            }
            next = page.next_index;
            page.batches.retain(|stored| !is_base(&stored.batch));
            for batches in page.batches.chunks(UNNOTED_MAX) {
                for stored in batches {
                    let batch = RecordBatch::parse(stored.batch.clone()).map_err(|error| self.damaged(error))?;
                    self.take(stored, &batch, appender.as_mut(), found).await?;
                    if notes_offsets {
                        ends.extend(self.parse(stored)?.records().map(|record| (record.partition, record.offset + 1)));
                    }
                }
                if let Some(last) = batches.last() {
                    self.note(self.noted_as, self.shard.shard, last.index + 1).await?;
                }
            }
        };
        self.note_offsets(ends).await?;
        Ok(overtaken_at)
    }

    /// Reads the records of a base that the standby lacks. Returns `false` if a newer base has replaced it meanwhile.
    async fn walk_base(self, base: SavedBase, found: &mut Option<ShardRemainder>) -> Result<bool, BackupError> {
        // The batches of a base lie between the later records, so they need a producer of their own.
        let mut appender = self.appender("/base");
        let mut reader = self.reader(base.horizon()..base.closing_index);
        let is_of_base = |stored: &StoredBatch| BasePart::of(stored).is_some_and(|it| it.cut_index == base.cut_index);
        while let Some(mut page) = reader.next(PAGE_BYTES).await?.page() {
            if self.shard.base() != Some(base) {
                return Ok(false);
            }
            page.batches.retain(is_of_base);
            for stored in page.batches {
                let Some(Lacking { batch, arrived, ends }) = self.lacking(&stored)? else { continue };
                self.take(&StoredBatch { arrived, ..stored }, &batch, appender.as_mut(), found).await?;
                self.note_offsets(ends).await?;
            }
        }
        self.note(self.noted_as, self.shard.shard, base.horizon()).await?;
        Ok(true)
    }

    fn lacking(self, stored: &StoredBatch) -> Result<Option<Lacking>, BackupError> {
        let base = self.parse(stored)?;
        let received = self.received.lock();
        let mut builder = BatchBuilder::with_capacity(0);
        let mut ends = Ends::new();
        let mut arrived = UnixMillis(0);
        for found in base.records().filter(|record| received.lacks(record)) {
            builder.push_ref(found.record, found.record.hash_key()).map_err(|error| self.damaged(error))?;
            ends.insert(found.partition, found.offset + 1);
            arrived = arrived.max(found.arrived);
        }
        Ok(builder.finish().map(|batch| Lacking { batch, arrived, ends }))
    }

    /// Puts the records of `batch`, which are from `stored`, and counts them.
    async fn take(
        self,
        stored: &StoredBatch,
        batch: &RecordBatch,
        appender: Option<&mut Appender<'a>>,
        found: &mut Option<ShardRemainder>,
    ) -> Result<(), BackupError> {
        if let Some(appender) = appender {
            appender.append(stored.index, batch).await?;
        }
        let shard = self.shard.shard;
        let shards = &self.shard.stream.definition().shards;
        let created = shards.iter().find(|found| found.id == shard).map(|found| found.created_at).unwrap_or_default();
        let at = |record| (SequenceNumber::new(created, shard, stored.index, record, stored.arrived), stored.arrived);
        let found = found.get_or_insert(ShardRemainder { shard, records: 0, bytes: 0, first: at(0), last: at(0) });
        found.records += batch.record_count() as u64;
        found.bytes += batch.counted_bytes() as u64;
        found.last = at(batch.record_count() as u32 - 1);
        self.progress.add(batch.record_count() as u64, batch.counted_bytes() as u64);
        Ok(())
    }

    async fn note_offsets(self, ends: Ends) -> Result<(), BackupError> {
        let noted_as = self.received.lock().noted_as;
        for (partition, end) in &ends {
            self.note(noted_as, ShardId(u32::from(*partition)), *end).await?;
        }
        self.received.lock().add(ends);
        Ok(())
    }

    async fn note(self, stream: StreamId, shard: ShardId, end: u64) -> Result<(), BackupError> {
        if self.put.is_some() {
            self.standby.standby().note_remainder(stream, &self.shard.stream.definition().name, shard, end).await?;
        }
        Ok(())
    }

    fn appender(self, suffix: &str) -> Option<Appender<'a>> {
        let stream = self.shard.stream;
        let origin = format!("{}/{}/{}{suffix}", stream.cluster(), self.noted_as.0, self.shard.shard);
        self.put.map(|first_shard| Appender::new(self.standby, &stream.definition().name, origin, first_shard))
    }

    fn reader(self, indexes: Range<u64>) -> ShardReader<Decrypted<'a>> {
        ShardReader::new(
            Decrypted(self.shard),
            self.shard.shard,
            ReadPlan::indexes(indexes, self.shard.wait_for_replicas()),
        )
    }

    fn parse(self, stored: &StoredBatch) -> Result<TopicBatch, BackupError> {
        TopicBatch::parse(stored.batch.clone(), stored.arrived).map_err(|error| self.damaged(error))
    }

    fn damaged(self, error: BatchError) -> BackupError {
        BackupError::Damaged { object: self.shard.to_string(), what: error.to_string() }
    }
}

/// The records of a base batch that the standby lacks.
struct Lacking {
    batch: RecordBatch,
    /// The arrival of the newest one.
    arrived: UnixMillis,
    ends: Ends,
}
