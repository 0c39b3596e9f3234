//! The records of one partition of a compacted topic, by offset, by arrival time, or counted from its end.
//!
//! Most offsets may have no record, so the difference between two offsets is only an upper bound of a count.

use std::collections::VecDeque;
use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;
use thalweg_client::internal::PartitionReader;
use thalweg_client::plain::{SeekPartitionRequest, SeekPartitionResponse, SeekTo};
use thalweg_client::{CallError, Client, ConsumedRecord, PartitionOffset, ShardId, StreamName, UnixMillis, UserRecord};
use thalweg_types::{Partition, TopicBatch, TopicRecord, is_base};

use crate::commands::tail::print::no_sequence_number;

const PAGE_BYTES: u32 = 1024 * 1024;
/// A search by time stops at a range of this many offsets, which is cheaper to read than to divide.
const SEARCH_OFFSETS_MIN: u64 = 1_024;

/// A partition, with the offsets that it had when it was looked up.
pub(super) struct PartitionRecords {
    client: Client,
    topic: StreamName,
    partition: Partition,
    found: SeekPartitionResponse,
}

/// Reads a range of offsets.
pub(super) struct Pages {
    reader: PartitionReader,
    partition: Partition,
    unread: Range<u64>,
    page_bytes: u32,
}

impl PartitionRecords {
    /// Looks up the records from `at` on, or all records.
    pub(super) async fn find(
        client: &Client,
        topic: &StreamName,
        partition: Partition,
        at: Option<SeekTo>,
    ) -> Result<PartitionRecords, CallError> {
        let request = SeekPartitionRequest { stream_name: topic.to_string(), partition: partition.into(), at };
        let found = client.seek_partition(request).await?;
        Ok(PartitionRecords { client: client.clone(), topic: topic.clone(), partition, found })
    }

    pub(super) fn offsets(&self) -> Range<u64> {
        self.found.offset..self.found.end_offset
    }

    pub(super) fn pages(&self, offsets: Range<u64>) -> Result<Pages, CallError> {
        let start = SeekPartitionResponse { offset: offsets.start, ..self.found.clone() };
        let reader = PartitionReader::following(&self.client, &self.topic, self.partition, &start)?;
        Ok(Pages { reader, partition: self.partition, unread: offsets, page_bytes: PAGE_BYTES })
    }

    /// The records that were written since the lookup, if compaction has already reached them.
    pub(super) async fn rest_if_compacted(self) -> Result<Option<PartitionRecords>, CallError> {
        let end = self.found.end_offset;
        let next = self.pages(end..u64::MAX)?.reader.next(1, Duration::ZERO).await?;
        if !next.batches.iter().any(|(batch, _)| is_base(batch)) {
            return Ok(None);
        }
        let mut rest = PartitionRecords::find(&self.client, &self.topic, self.partition, None).await?;
        rest.found.offset = rest.found.offset.max(end);
        Ok(Some(rest))
    }

    /// Offsets that include all records with these arrival times, and few others.
    pub(super) async fn offsets_around(&self, arrivals: &Range<UnixMillis>) -> Result<Range<u64>, CallError> {
        Ok(self.search(arrivals.start).await?.start..self.search(arrivals.end).await?.end)
    }

    /// Narrows the offsets by bisection. The records before the result arrived before `time`, and those after it did not.
    async fn search(&self, time: UnixMillis) -> Result<Range<u64>, CallError> {
        let mut offsets = self.offsets();
        let is_bound = !matches!(time.0, 0 | u64::MAX);
        while is_bound && offsets.end.saturating_sub(offsets.start) > SEARCH_OFFSETS_MIN {
            let middle = offsets.start.midpoint(offsets.end);
            match self.first_arrival(middle..offsets.end).await? {
                Some(arrived) if arrived < time => offsets.start = middle,
                _ => offsets.end = middle,
            }
        }
        Ok(offsets)
    }

    async fn first_arrival(&self, offsets: Range<u64>) -> Result<Option<UnixMillis>, CallError> {
        let mut pages = Pages { page_bytes: 1, ..self.pages(offsets)? };
        while let Some(records) = pages.next(Duration::ZERO).await? {
            if let Some(first) = records.first() {
                return Ok(Some(first.arrived));
            }
        }
        Ok(None)
    }

    /// The newest `count` records with these arrival times. Reads backwards in steps that double.
    pub(super) async fn newest(
        &self,
        count: usize,
        arrivals: &Range<UnixMillis>,
    ) -> Result<VecDeque<UserRecord>, CallError> {
        let mut unread = self.offsets_around(arrivals).await?;
        let mut step = count as u64;
        let mut newest = VecDeque::new();
        while newest.len() < count && !unread.is_empty() {
            let start = unread.end.saturating_sub(step).max(unread.start);
            let mut pages = self.pages(start..unread.end)?;
            let mut older = VecDeque::new();
            while let Some(records) = pages.next(Duration::ZERO).await? {
                older.extend(records.into_iter().filter(|record| arrivals.contains(&record.arrived)));
                older.drain(..older.len().saturating_sub(count - newest.len()));
            }
            older.append(&mut newest);
            newest = older;
            unread.end = start;
            step = step.saturating_mul(2);
        }
        Ok(newest)
    }
}

impl Pages {
    /// The next records, which may be none; `None` after the last offset. Waits up to `wait` for a new record.
    pub(super) async fn next(&mut self, wait: Duration) -> Result<Option<Vec<UserRecord>>, CallError> {
        if self.unread.is_empty() {
            return Ok(None);
        }
        let page = self.reader.next(self.page_bytes, wait).await?;
        let offsets = page.offsets.start..page.offsets.end.min(self.unread.end);
        self.unread.start = page.offsets.end;
        let mut records = Vec::new();
        for (batch, arrived) in page.batches {
            let batch = TopicBatch::parse(batch, arrived).map_err(|error| CallError::BadAnswer(error.to_string()))?;
            let own =
                batch.records().filter(|record| record.partition == self.partition && offsets.contains(&record.offset));
            records.extend(own.map(|record| user_record(page.shard, record)));
        }
        Ok(Some(records))
    }
}

/// A record that is read by offset has no sequence number. It receives a placeholder, which is never printed.
fn user_record(shard: ShardId, TopicRecord { partition, offset, arrived, record }: TopicRecord<'_>) -> UserRecord {
    let mut user_record = UserRecord::from(ConsumedRecord {
        shard,
        sequence_number: no_sequence_number(),
        arrived,
        partition_key: record.partition_key.to_owned(),
        explicit_hash_key: record.explicit_hash_key,
        data: Bytes::copy_from_slice(record.data),
    });
    user_record.attributes = record.attributes.to_owned();
    user_record.partition_offset = Some(PartitionOffset { partition, offset });
    user_record
}
