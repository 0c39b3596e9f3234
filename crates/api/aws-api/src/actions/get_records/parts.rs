//! Reads a page in parts, and encodes each part before it reads the next. So a request only reserves memory for what it
//! returns and for one part, however much it may ask for.
//!
//! Holds: each part begins where the last one ended. Only the first part can fail the request, or wait long. Whatever
//! prevents a later part ends the page, and the next request meets it again.

use std::time::Duration;

use thalweg_access::{Flow, Meter};
use thalweg_aws_protocol::codec::page::PageRecord;
use thalweg_aws_protocol::token::TokenPosition;
use thalweg_aws_protocol::{ApiError, Format};
use thalweg_catalog::{Shard, Stream};
use thalweg_client::internal::{PageAtRest, ReservedRead};
use thalweg_types::UnixMillis;
use thalweg_types::limits::BATCH_BYTES_MAX;
use tokio::time::timeout;

use super::over_quota;
use crate::call::Call;
use crate::conversions::page::{self, PageWriter};
use crate::conversions::read;
use crate::http::{PageSize, ReservedMemory};
use crate::{Gateway, failure};

/// Maximum size of a page's data.
const PAGE_BYTES_MAX: usize = 10 * 1024 * 1024;
/// The usual part. It is larger for a shard with larger batches.
const PART: PageSize = PageSize { bytes: 1024 * 1024, records: 2_500 };
/// The whole page while many answers are in memory.
const SMALL_PAGE: PageSize = PageSize { bytes: 1024 * 1024, records: 500 };
/// How long the records that were read wait for a further part.
const PART_TIMEOUT: Duration = Duration::from_secs(1);

/// One request's read of a shard.
pub(super) struct PageReader<'a> {
    pub(super) gateway: &'a Gateway,
    pub(super) call: &'a Call,
    pub(super) stream: &'a Stream,
    pub(super) shard: &'a Shard,
    pub(super) meter: Meter,
    /// The most records of the page.
    pub(super) limit: usize,
}

/// The encoded records of a page.
pub(super) struct Page {
    pub(super) writer: PageWriter,
    pub(super) memory: ReservedMemory,
    pub(super) end: PageEnd,
}

/// Where a page ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct PageEnd {
    pub(super) position: TokenPosition,
    /// How far it is behind the newest record. Zero means that all records have been read.
    pub(super) behind_ms: u64,
    /// Whether the shard is closed, and has no further record.
    pub(super) ends_shard: bool,
    /// Whether the next record was read, and a quota or a limit of the page has refused it.
    is_full: bool,
}

struct Part {
    page: PageAtRest,
    /// How many of its records the memory is reserved for.
    records_max: usize,
    memory: ReservedMemory,
}

impl PageEnd {
    /// The end of a part that is returned up to the record `unread`.
    fn new(part: &PageAtRest, unread: Option<&PageRecord<'_>>, is_full: bool, now: UnixMillis) -> PageEnd {
        let Some(PageRecord { sequence_number: next, arrived, .. }) = unread else {
            let position = TokenPosition::AtCounter { index: part.next_index, record: 0 };
            return PageEnd { position, behind_ms: part.millis_behind_latest, ends_shard: part.end.is_some(), is_full };
        };
        let position = TokenPosition::AtCounter { index: next.raft_index(), record: next.record() };
        // This node's clock may be behind that of the leader.
        PageEnd { position, behind_ms: now.0.saturating_sub(arrived.0).max(1), ends_shard: false, is_full }
    }
}

impl PageReader<'_> {
    pub(super) async fn read(self, from: TokenPosition, format: Format) -> Result<Page, ApiError> {
        let wanted_bytes = self.meter.page_bytes(&self.stream.name, PAGE_BYTES_MAX);
        let mut writer = PageWriter::new(format);
        let first = self.read_part(from, wanted_bytes, &writer).await?;
        let (mut memory, mut end) = self.write_part(first, &mut writer).await?;
        while writer.records > 0
            && writer.bytes < wanted_bytes
            && end.behind_ms > 0
            && !(end.ends_shard || end.is_full)
            && self.gateway.answers(self.call).is_plentiful(self.part_size(&writer))
            && let Ok(Ok(part)) = timeout(PART_TIMEOUT, self.read_part(end.position, wanted_bytes, &writer)).await
            && !part.page.records.is_empty()
            && let Ok((more, later_end)) = self.write_part(part, &mut writer).await
        {
            memory.merge(more);
            end = later_end;
        }
        Ok(Page { writer, memory, end })
    }

    /// What the next part reserves memory for.
    fn part_size(&self, written: &PageWriter) -> PageSize {
        let sizes = self.gateway.recent_sizes().of((self.stream.id, self.shard.id));
        let batch_bytes = sizes.map_or(0, |sizes| BATCH_BYTES_MAX.min(sizes.largest_batch_bytes * 5 / 4));
        PageSize { bytes: PART.bytes.max(batch_bytes as u32), records: PART.records.min(self.limit - written.records) }
    }

    async fn read_part(&self, from: TokenPosition, page_bytes: usize, written: &PageWriter) -> Result<Part, ApiError> {
        let PageReader { gateway, stream, shard, .. } = *self;
        let key = (stream.id, shard.id);
        let skipped = match from {
            TokenPosition::AtCounter { record, .. } => record as usize,
            TokenPosition::TrimHorizon | TokenPosition::AtTime(_) => 0,
        };
        let read = |size: PageSize| async move {
            // One more record shows where the next page begins, and how far that is behind.
            let wanted_records = size.records + 1;
            let estimate = gateway.recent_sizes().of(key).map(|sizes| sizes.bytes_for(skipped + wanted_records));
            let read = ReservedRead {
                incarnation: stream.id,
                shard: shard.id,
                position: read::position(shard, from),
                wanted_bytes: (page_bytes - written.bytes).min(estimate.unwrap_or(usize::MAX)) as u32,
                wanted_records,
                reserved_bytes: size.bytes,
                is_backlog: written.records > 0,
            };
            read.page(gateway.client(), &stream.name).await.map_err(|error| failure::of_read(&error))
        };
        let (memory, size, page) = gateway.answers(self.call).page(self.part_size(written), SMALL_PAGE, read).await?;
        gateway.recent_sizes().note(key, &page.records);
        Ok(Part { page, records_max: size.records, memory })
    }

    /// Encodes the records that the page and the quotas allow. Fails, without encoding any, if a quota refuses the first.
    async fn write_part(&self, part: Part, writer: &mut PageWriter) -> Result<(ReservedMemory, PageEnd), ApiError> {
        let Part { page, records_max, mut memory } = part;
        let records = page::records(self.gateway, self.stream, &page, records_max + 1);
        let wanted = &records[..records_max.min(records.len())];
        let fitting = &wanted[..fitting_records(wanted, writer.bytes)];
        // Other requests may have used the quota since it was checked.
        let count = match self.meter.admit_first(Flow::Read, &self.stream.name, fitting.iter().map(page::counted_bytes))
        {
            Ok(()) => fitting.len(),
            Err((0, throttle)) => return Err(over_quota(throttle)),
            Err((admitted, _)) => admitted,
        };
        memory.settle(writer.write(Some(self.gateway.bulk_work()), &records[..count]).await);
        let unread = records.get(count);
        let is_full = unread.is_some() && (count < wanted.len() || writer.records == self.limit);
        Ok((memory, PageEnd::new(&page, unread, is_full, self.call.now)))
    }
}

/// How many of these records fit into a page that has so many bytes already. An empty page takes any record.
fn fitting_records(records: &[PageRecord<'_>], earlier_bytes: usize) -> usize {
    let mut bytes = earlier_bytes;
    let overflows = |record: &PageRecord<'_>| {
        let is_first = bytes == 0;
        bytes += page::counted_bytes(record);
        bytes > PAGE_BYTES_MAX && !is_first
    };
    records.iter().position(overflows).unwrap_or(records.len())
}

#[cfg(test)]
mod tests {
    use thalweg_types::{SequenceNumber, ShardId};

    use super::*;

    fn record(data: &[u8], arrived: UnixMillis) -> PageRecord<'_> {
        let sequence_number = SequenceNumber::new(UnixMillis(5_000), ShardId(0), 2, 7, arrived);
        PageRecord { sequence_number, arrived, data, partition_key: Some("k"), is_encrypted: false }
    }

    #[test]
    fn a_page_is_not_the_latest_while_a_record_is_unread_whatever_the_clocks_say() {
        let (shard, shard_created, now) = (ShardId(0), UnixMillis(5_000), UnixMillis(9_000));
        let end = Some(Vec::new());
        let part =
            PageAtRest { shard, records: Vec::new(), next_index: 3, millis_behind_latest: 0, end, shard_created };
        let before = |ms| PageEnd::new(&part, Some(&record(b"", UnixMillis(ms))), false, now);
        assert_eq!([8_300, 9_000, 9_700].map(|ms| before(ms).behind_ms), [700, 1, 1]);
        assert_eq!(
            (before(0).position, before(0).ends_shard),
            (TokenPosition::AtCounter { index: 2, record: 7 }, false)
        );
        let position = TokenPosition::AtCounter { index: 3, record: 0 };
        let all = PageEnd { position, behind_ms: 0, ends_shard: true, is_full: false };
        assert_eq!(PageEnd::new(&part, None, false, now), all);
    }

    #[test]
    fn a_page_exceeds_its_size_only_with_a_single_record() {
        let data = vec![0; PAGE_BYTES_MAX];
        let [small, largest] = [&data[..99], &data].map(|data| record(data, UnixMillis(0)));
        assert_eq!(fitting_records(&[largest, small], 0), 1);
        assert_eq!(fitting_records(&[small, largest], 0), 1);
        assert_eq!(fitting_records(&[small; 3], PAGE_BYTES_MAX - 200), 2);
        assert_eq!(fitting_records(&[small], PAGE_BYTES_MAX - 99), 0);
    }
}
