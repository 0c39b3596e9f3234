//! How far a consumer group is behind in a shard.

use thalweg_catalog::{ConsumerGroup, FeatureLevel, GroupBacklog};
use thalweg_proto::v1::{CursorLag, PartitionLag};
use thalweg_types::compression::uncompressed_len;
use thalweg_types::{SequenceNumber, UnixMillis};

use super::{Cursor, DonePosition, ReaderKey};
use crate::command::EntryFacts;
use crate::read::{DataPage, ReadError};
use crate::replica::Replica;

/// Bytes of batches that are counted.
pub(crate) const COUNTED_BYTES: usize = 1024 * 1024;

/// The records that are not done.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Lag {
    pub(crate) records: u64,
    /// Their bytes: of each batch, the share of those that are left. An estimate if there are more records than were
    /// counted.
    pub(crate) bytes: u64,
    /// Whether more follow after those that were counted.
    pub(crate) has_more: bool,
    /// An estimate of those, if they are as large as the counted ones.
    pub(crate) uncounted: u64,
    /// When the oldest of them arrived.
    pub(crate) oldest: Option<UnixMillis>,
}

/// A count of the records that are not done.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Counting {
    next_index: u64,
    /// The index of a batch, and how many of its records are done.
    done: Option<(u64, u32)>,
    /// How much more may be read.
    bytes_left: usize,
    lag: Lag,
    /// The index and the bytes of the first batch that is not done.
    first: Option<(u64, u64)>,
}

impl Counting {
    fn add(&mut self, page: &DataPage) {
        self.next_index = page.next_index;
        for entry in &page.entries {
            let done = self.done.filter(|(index, _)| *index == entry.facts.index).map_or(0, |(_, records)| records);
            let left = entry.facts.record_count.saturating_sub(done);
            if left > 0 {
                let bytes = share(uncompressed_len(&entry.batch), left, entry.facts.record_count);
                self.bytes_left = self.bytes_left.saturating_sub(uncompressed_len(&entry.batch));
                self.lag.records += u64::from(left);
                self.lag.bytes += bytes;
                self.lag.oldest.get_or_insert(entry.facts.arrived);
                self.first.get_or_insert((entry.facts.index, bytes));
            }
        }
    }
}

impl From<Lag> for CursorLag {
    fn from(Lag { records, bytes, has_more, oldest, .. }: Lag) -> CursorLag {
        CursorLag { records, has_more, oldest_arrived_ms: oldest.map_or(0, |time| time.0), bytes }
    }
}

/// Where a consumer group begins in a shard of which it has done nothing.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CursorStart {
    /// After this record.
    pub after: Option<SequenceNumber>,
    /// Otherwise with the records that arrived at this time; `None` for the oldest.
    pub since: Option<UnixMillis>,
}

impl CursorStart {
    /// The cursor of a group that begins after a certain record, and that no member has had.
    pub(crate) fn cursor(self) -> Option<Cursor> {
        let done = Some(DonePosition::from(self.after?));
        Some(Cursor { done, released: true, ..Cursor::default() })
    }
}

fn needs_base(group: &ConsumerGroup, cursor: Option<&Cursor>, level: FeatureLevel) -> bool {
    cursor.is_none_or(|cursor| cursor.done.is_none() && !cursor.finished)
        && group.since.is_none()
        && group.job.as_ref().is_some_and(|job| job.loads_compacted(level))
}

impl Replica {
    /// Whether the group is a delivery that has yet to complete its load of the shard's compacted records.
    pub fn is_loading_base(&self, group: &ConsumerGroup) -> bool {
        let shard = self.spec().shard;
        let cursor = self.newest_cursor(&group.name).filter(|cursor| cursor.generation == group.generation_in(shard));
        group.starts_after(shard).is_none() && needs_base(group, cursor.as_ref(), self.node().feature_level())
    }

    /// What a consumer group has left to do. Until it has done a record, it begins at `start`. Its generation existed at
    /// `begun`. Costs no read if all records are done.
    pub async fn waiting(
        &self,
        group: &str,
        generation: u64,
        start: CursorStart,
        begun: UnixMillis,
    ) -> Result<GroupBacklog, ReadError> {
        if self.is_kafka_group(group) {
            let unread = self.unread(&ReaderKey { group: group.to_owned(), generation }, start).await;
            let (index, has_lost) = unread.as_ref().map_or((None, false), |unread| (unread.index, unread.has_lost));
            let Lag { oldest, bytes, .. } = self.or_least(unread.map(|unread| unread.lag))?;
            return Ok(GroupBacklog { oldest, bytes, done: index.map(|index| (index, 0)), member: None, has_lost });
        }
        let cursor = self.newest_cursor(group).filter(|cursor| cursor.generation == generation);
        let (queue, queue_has_lost) = self.queue_as_cursor(generation).unzip();
        let (cursor, start) = (cursor.or(queue).or_else(|| start.cursor()), start.since);
        if let Some(Lag { oldest, bytes, .. }) = self.lag_with_base(group, cursor.as_ref()).await? {
            let member = cursor.filter(|cursor| !cursor.released).map(|cursor| cursor.owner);
            return Ok(GroupBacklog { oldest, bytes, member, ..GroupBacklog::default() });
        }
        let (last, trim) = self.state().with(|state| (state.last(), state.trim()));
        let Some(last) = last else { return Ok(GroupBacklog::default()) };
        let done = cursor.as_ref().and_then(|cursor| cursor.done);
        let is_at_end = match done {
            Some(done) => (done.index, done.record + 1) >= (last.index, last.record_count),
            None => start > Some(last.arrived),
        };
        if is_at_end {
            return Ok(GroupBacklog { has_lost: queue_has_lost == Some(true), ..GroupBacklog::default() });
        }
        let Lag { oldest, bytes, .. } = self.or_least(self.count_after(cursor.as_ref(), start, 1).await)?;
        // A restored log begins after an empty batch, which no reader has missed.
        let has_lost = trim.filter(|trim| trim.record_count > 0).is_some_and(|trim| match (done, &cursor) {
            (Some(done), _) => trim.index > done.index,
            (None, Some(cursor)) if cursor.finished => false,
            // A token is the time at which its member began to read.
            (None, cursor) => {
                let begun = cursor.as_ref().map_or(begun, |cursor| begun.min(UnixMillis(cursor.token)));
                let dropped = self.spec().dropped_until.unwrap_or_default().min(begun);
                trim.arrived >= start.unwrap_or_default().max(self.spec().expired_until(begun)).max(dropped)
            }
        });
        let member = cursor.filter(|cursor| !cursor.released).map(|cursor| cursor.owner);
        let done = done.map(|done| (done.index, done.record));
        Ok(GroupBacklog { oldest, bytes, done, member, has_lost: queue_has_lost.unwrap_or(has_lost) })
    }

    /// The lag of a consumer group of any kind, and for a group of Kafka that of each partition. See [`Replica::lag`].
    pub(crate) async fn group_lag(
        &self,
        reader: &ReaderKey,
        start: CursorStart,
        counted_bytes: usize,
    ) -> Result<(Lag, Vec<PartitionLag>), ReadError> {
        if self.is_kafka_group(&reader.group) {
            let unread = self.unread(reader, start).await?;
            return Ok((unread.lag, unread.partitions));
        }
        let cursor = self.newest_cursor(&reader.group).filter(|cursor| cursor.generation == reader.generation);
        let cursor = cursor.or_else(|| start.cursor());
        let lag = match self.lag_with_base(&reader.group, cursor.as_ref()).await? {
            Some(lag) => lag,
            None => self.lag(cursor.as_ref(), start.since, counted_bytes).await?,
        };
        Ok((lag, Vec::new()))
    }

    /// The lag of a delivery that has yet to load the shard's compacted records; `None` for all other readers.
    async fn lag_with_base(&self, group: &str, cursor: Option<&Cursor>) -> Result<Option<Lag>, ReadError> {
        let unloaded = || {
            let closed = self.bases().current?;
            let catalog = self.node().catalog()?;
            let group = catalog.stream_by_id(self.spec().stream_id)?.groups.get(group)?;
            let job = group.job.as_ref().filter(|_| needs_base(group, cursor, catalog.feature_level()))?;
            // Compacted records do not expire, so they count as waiting only since the load became due.
            Some((closed.closing.at.max(job.changed_at), closed))
        };
        let Some((since, closed)) = unloaded() else { return Ok(None) };
        let tail = self.lag(None, None, 1).await?;
        let oldest = Some(tail.oldest.map_or(since, |oldest| oldest.min(since)));
        Ok(Some(Lag {
            records: tail.records + closed.base.records(),
            bytes: tail.bytes + closed.base.bytes,
            oldest,
            ..tail
        }))
    }

    /// Counts the records after `cursor`, or those since `start` if it has none done. It reads at most `counted_bytes`, but one
    /// batch at least.
    pub(crate) async fn lag(
        &self,
        cursor: Option<&Cursor>,
        start: Option<UnixMillis>,
        counted_bytes: usize,
    ) -> Result<Lag, ReadError> {
        let last = self.state().with(|state| state.last());
        let done = cursor.and_then(|cursor| cursor.done);
        let is_done = |last: EntryFacts| {
            done.is_some_and(|done| (done.index, done.record + 1) >= (last.index, last.record_count))
        };
        if last.is_none_or(is_done) {
            return Ok(Lag::default());
        }
        self.count_after(cursor, start, counted_bytes.clamp(1, COUNTED_BYTES)).await
    }

    /// The lag, or the least that a reader has whose next record is tiered and cannot be read.
    pub(crate) fn or_least(&self, lag: Result<Lag, ReadError>) -> Result<Lag, ReadError> {
        match lag {
            Err(ReadError::Cold(_)) => {
                Ok(Lag { records: 1, has_more: true, oldest: self.last_cold_arrival(), ..Lag::default() })
            }
            lag => lag,
        }
    }

    /// Counts the records of at most `max_bytes` of batches, but of one batch at least.
    async fn count_after(
        &self,
        cursor: Option<&Cursor>,
        start: Option<UnixMillis>,
        max_bytes: usize,
    ) -> Result<Lag, ReadError> {
        if cursor.is_some_and(|cursor| cursor.finished) {
            return Ok(Lag::default());
        }
        let done = cursor.and_then(|cursor| cursor.done);
        let from = match (done, start) {
            (Some(done), _) => done.index,
            (None, Some(start)) => self.glance_since(start).await?,
            (None, None) => 0,
        };
        let done = done.map(|done| (done.index, done.record + 1));
        let next_index = from.max(self.extent().horizon());
        let begun = Counting { next_index, done, bytes_left: max_bytes, lag: Lag::default(), first: None };
        let mut counting = self.cold_memo.counts.get(&begun).unwrap_or(begun);
        // A page of tiered records may be shorter than it was asked for, and a large batch may be all done.
        while counting.bytes_left > 0 || counting.first.is_none() {
            let cold = self.extent().cold();
            let page = match self.glance_from(counting.next_index, counting.bytes_left.max(1)).await {
                // The reader has records to handle before it meets this.
                Err(ReadError::Cold(_)) if counting.first.is_some() => break,
                page => page?,
            };
            counting.add(&page);
            if page.entries.last().is_some_and(|last| cold.contains(&last.facts.index)) {
                self.cold_memo.counts.set(begun, counting);
            } else if counting.first.is_some() || page.entries.is_empty() {
                break;
            }
        }
        let newest = self.state().with(|state| state.last()).map_or(0, |last| last.index);
        let Counting { next_index, lag, first, .. } = counting;
        let mut lag = Lag { has_more: next_index <= newest, ..lag };
        if lag.has_more {
            let (first, bytes) = first.unwrap_or((next_index - 1, 0));
            let counted_bytes = lag.bytes;
            lag.bytes = bytes + self.bytes_after(first).await;
            lag.uncounted = lag.bytes.saturating_sub(counted_bytes).saturating_mul(lag.records) / counted_bytes.max(1);
        }
        Ok(lag)
    }
}

/// The bytes of `left` of the `all` records of a batch. Applications may write thousands of records in a batch, so the
/// whole batch would stay for a long time while its records are handled.
fn share(batch_bytes: usize, left: u32, all: u32) -> u64 {
    batch_bytes as u64 * u64::from(left) / u64::from(all.max(1))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_left_of_a_batch_shrinks_with_each_record_that_is_done() {
        assert_eq!([4, 3, 1, 0].map(|left| share(1_000, left, 4)), [1_000, 750, 250, 0]);
    }
}
