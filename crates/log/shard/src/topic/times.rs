//! Finds records of a partition by their time, which is the producer's, or else the arrival.
//!
//! Each run has the highest time of its partition so far, so a binary search finds a time although producers' times may
//! fall. That maximum includes records that have expired or were deleted; only those make a search read much of the log.
//!
//! Holds: a search reads a bounded number of bytes, and never returns a deleted record.

use std::cmp::Reverse;

use thalweg_types::{Partition, Run, TopicBatch};

use super::base::Since;
use super::ends::End;
use super::read::Progress;
use super::seek::{PROBE_PAGE_BYTES, TopicView, offsets_of};
use crate::read::{PlainEntry, ReadError, data_from};

/// How much a search by time reads after its probes. It then returns the next record, whatever its time.
pub(super) const TIME_SCAN_BYTES_MAX: usize = 64 * 1024 * 1024;
/// How many reads compare the times of the newest records, and how many bytes each of them returns.
const COMPARING_READS_MAX: usize = 12;
const COMPARING_READ_BYTES: usize = 4 * 1024 * 1024;
/// They move back from the end, in windows of offsets that grow by this factor.
const WINDOW_FACTOR: u64 = 8;

/// The offset and the time of a record.
pub(crate) type TimedOffset = (u64, i64);

impl TopicView<'_> {
    /// The first record of a partition whose time is not below `time_ms`.
    pub(crate) async fn first_since(&self, partition: u32, time_ms: i64) -> Result<Option<TimedOffset>, ReadError> {
        let place = self.place(partition)?;
        if let Some(found) = self.first_in_base(partition, time_ms).await? {
            return Ok(Some(found));
        }
        let start = self.starts[place];
        let is_past = |ends: &[End]| ends[place].latest_ms < time_ms || ends[place].offset <= start;
        if is_past(&self.ends) {
            return Ok(None);
        }
        let mut next = self.search(is_past).await?.unwrap_or(self.extent.horizon());
        let mut scanned = 0;
        let may_match = |run: Run| u32::from(run.partition) == partition && run.records > 0 && run.latest_ms >= time_ms;
        while next < self.end_index() {
            if scanned > TIME_SCAN_BYTES_MAX {
                return self.first_from_index(partition, next).await;
            }
            let page = data_from(self.replica, next, PROBE_PAGE_BYTES).await?;
            for entry in &page.entries {
                scanned += entry.batch.len();
                let records = match offsets_of(entry)?.runs().any(may_match) {
                    true => records_since(&self.replica.decrypt(entry.clone()).await?, partition, time_ms)?,
                    false => Vec::new(),
                };
                let found = records.into_iter().find(|(offset, _)| *offset >= start);
                let is_last = |run: Run| u32::from(run.partition) == partition && run.end() >= self.ends[place].offset;
                if found.is_some() || offsets_of(entry)?.runs().any(is_last) {
                    return Ok(found);
                }
            }
            next = page.next_index.max(next + 1);
        }
        Ok(None)
    }

    /// The same among the records of the base.
    async fn first_in_base(&self, partition: u32, time_ms: i64) -> Result<Option<TimedOffset>, ReadError> {
        let Some(base) = self.base() else { return Ok(None) };
        let start = (partition as Partition, self.starts[self.place(partition)?]);
        Ok(base.first_since([start].into(), Since::Time(time_ms)).await?.into_values().next())
    }

    /// The first record of a partition from a log index on.
    async fn first_from_index(&self, partition: u32, index: u64) -> Result<Option<TimedOffset>, ReadError> {
        let place = self.place(partition)?;
        let first = self.offsets_at(index).await?[place];
        let mut progress = vec![Progress::default(); self.ends.len()];
        progress[place] = Progress { offset: first, bytes_left: 1, ..Progress::default() };
        let Some(entry) = self.read(&mut progress, &[place], 1).await?.pop() else { return Ok(None) };
        Ok(records_since(&entry, partition, i64::MIN)?.into_iter().find(|(offset, _)| *offset >= first))
    }

    /// The first record of a partition that has its highest time.
    pub(crate) async fn highest_time(&self, partition: u32) -> Result<Option<TimedOffset>, ReadError> {
        let base_ms =
            self.base().and_then(|base| base.position(partition as Partition)).map_or(i64::MIN, |it| it.latest_ms);
        let highest_ms = self.ends[self.place(partition)?].latest_ms.max(base_ms);
        if highest_ms == i64::MIN {
            // The shard has never had a record of the partition.
            return Ok(None);
        }
        match self.first_since(partition, highest_ms).await? {
            Some(found) if found.1 >= highest_ms => Ok(Some(found)),
            _ => {
                let candidates =
                    [self.first_in_base(partition, base_ms).await?, self.highest_among_newest(partition).await?];
                Ok(candidates.into_iter().flatten().max_by_key(|(offset, time_ms)| (*time_ms, Reverse(*offset))))
            }
        }
    }

    /// The same if the record with the highest time has been removed. Only the newest records are compared.
    async fn highest_among_newest(&self, partition: u32) -> Result<Option<TimedOffset>, ReadError> {
        let place = self.place(partition)?;
        let start = self.offsets_at(0).await?[place];
        let mut progress = vec![Progress::default(); self.ends.len()];
        let mut window = self.ends[place].offset..self.ends[place].offset;
        progress[place].offset = window.end;
        let mut highest = None;
        for _ in 0..COMPARING_READS_MAX {
            if progress[place].offset >= window.end {
                let width = (window.end - window.start).max(1).saturating_mul(WINDOW_FACTOR);
                window = window.start.saturating_sub(width).max(start)..window.start;
                progress[place] = Progress { offset: window.start, ..Progress::default() };
            }
            if window.is_empty() || progress[place].is_expired {
                break;
            }
            progress[place].bytes_left = COMPARING_READ_BYTES;
            for entry in self.read(&mut progress, &[place], COMPARING_READ_BYTES).await? {
                let records = records_since(&entry, partition, i64::MIN)?.into_iter();
                let kept = records.filter(|(offset, _)| *offset >= start);
                highest = kept.chain(highest).max_by_key(|(offset, time_ms)| (*time_ms, Reverse(*offset)));
            }
        }
        Ok(highest)
    }
}

/// The records of a partition in a batch whose times are not below `time_ms`.
fn records_since(entry: &PlainEntry, partition: u32, time_ms: i64) -> Result<Vec<TimedOffset>, ReadError> {
    let batch = TopicBatch::parse(entry.batch.clone(), entry.facts.arrived)
        .map_err(|error| ReadError::damaged(entry.facts.index, &error))?;
    let records = batch.records().filter(|record| u32::from(record.partition) == partition);
    Ok(records.map(|record| (record.offset, record.time_ms())).filter(|(_, time)| *time >= time_ms).collect())
}
