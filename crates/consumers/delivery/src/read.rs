//! Reads the records of a plan.

use std::time::Duration;

use thalweg_catalog::Stream;
use thalweg_client::{Client, HashRange, Position, ReadOptions, UserRecord};
use thalweg_sink::compute;
use thalweg_types::{SequenceNumber, ShardId};

use crate::contents::Contents;
use crate::error::{CommitError, TargetError};

/// Bytes of batches in one read.
const PAGE_BYTES: std::ops::RangeInclusive<u64> = 64 * 1024..=2 * 1024 * 1024;
/// How long to wait for records that a replica does not have yet.
const PAGE_WAIT: Duration = Duration::from_secs(1);

/// Reads the records of shards.
pub(crate) struct Reader<'a> {
    pub(crate) client: &'a Client,
    pub(crate) stream: &'a Stream,
}

/// Where reading ends.
#[derive(Clone, Copy)]
pub(crate) enum Until {
    /// After this record.
    Record(SequenceNumber),
    /// At the newest record, or when the contents are [full](Contents::is_full) with so many bytes.
    Full(u64),
}

/// How far a shard was read.
pub(crate) struct ReadPart {
    /// The last record that was read.
    pub(crate) last: Option<SequenceNumber>,
    /// Whether the shard is closed and has no more records. Only a replica that has applied the seal says so.
    pub(crate) is_end: bool,
}

impl Reader<'_> {
    /// Adds the records of a shard from `position` on. The next page is read while one is compressed.
    pub(crate) async fn read(
        &self,
        shard: ShardId,
        position: Position,
        until: Until,
        mut contents: Contents,
    ) -> Result<(Contents, ReadPart), CommitError> {
        let range = self.stream.visible_shard(shard).map_or(HashRange::FULL, |shard| shard.range);
        let (last, bytes_max) = match until {
            Until::Record(last) => (Some(last), None),
            Until::Full(bytes_max) => (None, Some(bytes_max)),
        };
        let left = |bytes: u64| bytes_max.unwrap_or(u64::MAX).saturating_sub(bytes);
        let mut part = ReadPart { last: None, is_end: false };
        let first = self.options(left(contents.bytes()), Duration::ZERO);
        let mut page = self.client.read_page_with_headers(&self.stream.name, shard, position, first).await?;
        loop {
            let mut records = std::mem::take(&mut page.records);
            let newest = records.last().map(|record| record.sequence_number);
            records.retain(|record| last.is_none_or(|last| record.sequence_number <= last));
            let left = left(contents.bytes() + records.iter().map(|record| record.data.len() as u64).sum::<u64>());
            let has_more = match last {
                // Another replica may not have it yet.
                Some(last) => page.next_index <= last.raft_index(),
                None => left > 0 && newest.is_some() && page.millis_behind_latest > 0,
            };
            let adding = add_page(contents, records, range, bytes_max);
            let wait = if newest.is_none() { PAGE_WAIT } else { Duration::ZERO };
            let (position, options) = (Position::Index(page.next_index), self.options(left, wait));
            let next = async {
                match has_more && page.end.is_none() {
                    true => self
                        .client
                        .read_backlog_page_with_headers(&self.stream.name, shard, position, options)
                        .await
                        .map(Some),
                    false => Ok(None),
                }
            };
            let (added, next) = tokio::join!(adding, next);
            let (added, filled) = added?;
            contents = filled;
            part = ReadPart { last: added.or(part.last), is_end: page.end.is_some() && added == newest };
            let Some(next) = next?.filter(|_| added == newest) else { return Ok((contents, part)) };
            page = next;
        }
    }

    fn options(&self, bytes: u64, wait: Duration) -> ReadOptions {
        let max_bytes = bytes.clamp(*PAGE_BYTES.start(), *PAGE_BYTES.end()) as u32;
        ReadOptions { incarnation: Some(self.stream.id), max_bytes, wait }
    }
}

/// [Adds](Contents::add) the records of one page, and fetches the schemas that they need.
async fn add_page(
    mut contents: Contents,
    records: Vec<UserRecord>,
    range: HashRange,
    bytes_max: Option<u64>,
) -> Result<(Option<SequenceNumber>, Contents), TargetError> {
    let mut records = records.into_iter();
    let mut last = None;
    loop {
        (last, records, contents) =
            compute(move || (contents.add(&mut records, &range, bytes_max).or(last), records, contents)).await;
        if !contents.awaits_schema() {
            return Ok((last, contents));
        }
        contents = contents.decoded().await?;
    }
}
