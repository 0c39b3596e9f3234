//! Reads the records of a plan.

use thalweg_catalog::Stream;
use thalweg_client::internal::{self, ClusterSource, OnLag, ReadPlan, ShardReader, Step};
use thalweg_client::{Client, HashRange, Position, ReadError, ReadPage, Reason, UserRecord, WireError};
use thalweg_sink::compute;
use thalweg_types::{SequenceNumber, ShardId};

use crate::contents::Contents;
use crate::error::{CommitError, TargetError};

/// Bytes of batches in one read.
const PAGE_BYTES: std::ops::RangeInclusive<u64> = 64 * 1024..=2 * 1024 * 1024;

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
        let source = ClusterSource::new(self.client, &self.stream.name, self.stream.id).preferring_local();
        let (mut reader, bytes_max) = match until {
            Until::Record(last) => (source.reader(shard, position, internal::Until::Record(last)), None),
            Until::Full(bytes_max) => {
                // Records that a lagging replica lacks go into the next plan.
                let plan = ReadPlan { from: position, until: internal::Until::Newest, on_lag: OnLag::Report };
                (ShardReader::new(source, shard, plan), Some(bytes_max))
            }
        };
        let left = |bytes: u64| bytes_max.unwrap_or(u64::MAX).saturating_sub(bytes);
        let mut part = ReadPart { last: None, is_end: false };
        let mut next = next_page(&mut reader, shard, left(contents.bytes())).await?;
        while let Some(ReadPage { records, end, .. }) = next {
            let newest = records.last().map(|record| record.sequence_number);
            let left = left(contents.bytes() + records.iter().map(|record| record.data.len() as u64).sum::<u64>());
            let prefetch = async { if left > 0 { next_page(&mut reader, shard, left).await } else { Ok(None) } };
            let (added, prefetched) = tokio::join!(add_page(contents, records, range, bytes_max), prefetch);
            let (added, filled) = added?;
            contents = filled;
            part = ReadPart { last: added.or(part.last), is_end: end.is_some() && added == newest };
            next = prefetched?.filter(|_| added == newest);
        }
        Ok((contents, part))
    }
}

/// A page of about `bytes`; `None` at the end.
async fn next_page(
    reader: &mut ShardReader<ClusterSource>,
    shard: ShardId,
    bytes: u64,
) -> Result<Option<ReadPage<UserRecord>>, ReadError> {
    match reader.next(bytes.clamp(*PAGE_BYTES.start(), *PAGE_BYTES.end()) as u32).await? {
        Step::Expired => {
            let error = WireError::new(Reason::ShardNotFound, "retention has removed the shard");
            Err(ReadError::Refused { shard, error })
        }
        step => Ok(step.page()),
    }
}

/// [Adds](Contents::add) the records of one page, and decodes them.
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
        if !contents.awaits_decoding() {
            return Ok((last, contents));
        }
        contents = contents.decoded().await?;
    }
}
