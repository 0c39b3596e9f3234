//! The records of one stream, as ranges of log indexes in its shards.
//!
//! Holds: an end is confirmed by a majority, and reading waits for a replica that has not reached it. So a range has the same
//! records whenever it is read, until retention drops them.

use std::ops::Range;

use async_stream::try_stream;
use datafusion::common::runtime::SpawnedTask;
use futures::{Stream, StreamExt, TryStreamExt, stream};
use thalweg_client::internal::{ClusterSource, Page, ShardReader, UncompactedTail, Until};
use thalweg_client::{
    Client, ConsumeError, HashRange, ListShards, Position, ReadPage, ShardDescription, ShardId, StreamDescription,
    StreamName, UnixMillis, UserRecord,
};
use thalweg_schedules::Cut;

use crate::SqlError;

/// Shards that are asked at the same time while a query is planned.
pub(crate) const LOOKUPS_MAX: usize = 32;
/// Bytes of a page that is read to learn something about a shard.
pub(crate) const PROBE_BYTES: u32 = 32 * 1024;
const PAGE_BYTES: u32 = 1024 * 1024;

type Reader = ShardReader<ClusterSource>;
/// The records of a page, and the reader for the pages after it; `None` at the end.
type Prefetched = Option<(Vec<UserRecord>, Reader)>;

/// One incarnation of a stream.
#[derive(Clone, Debug)]
pub(crate) struct Log {
    pub(crate) stream: StreamDescription,
    client: Client,
    source: ClusterSource,
}

/// What a query reads of one shard.
#[derive(Clone, Debug)]
pub(crate) struct Span {
    pub(crate) shard: ShardId,
    pub(crate) range: HashRange,
    pub(crate) indexes: Range<u64>,
    /// An estimate of its data and keys.
    pub(crate) bytes: u64,
}

impl Log {
    pub(crate) async fn open(client: &Client, name: &StreamName) -> Result<Log, SqlError> {
        let stream = client.streams().describe(name).await?;
        Ok(Log { source: ClusterSource::new(client, name, stream.id), stream, client: client.clone() })
    }

    pub(crate) fn retention_ms(&self) -> u64 {
        u64::from(self.stream.retention_hours) * 3_600_000
    }

    /// The part of a compacted topic that can be read now; `None` for other streams.
    pub(crate) async fn uncompacted(&self) -> Result<Option<UncompactedTail>, SqlError> {
        match self.stream.settings.kafka.is_compacted() {
            true => Ok(Some(UncompactedTail::of(&self.client, &self.stream.name).await?)),
            false => Ok(None),
        }
    }

    /// Open and closed shards, parents first.
    pub(crate) async fn shards(&self) -> Result<Vec<ShardDescription>, SqlError> {
        let mut shards = self.client.streams().list_shards(&self.stream.name, ListShards::default()).await?;
        shards.sort_unstable_by_key(|shard| shard.id);
        Ok(shards)
    }

    /// The index after the newest record; 0 if retention has removed the shard.
    pub(crate) async fn end(&self, shard: ShardId) -> Result<u64, SqlError> {
        let page = self.source.page(shard, Position::Latest, 1).await.map_err(ConsumeError::from)?;
        Ok(page.map_or(0, |page| page.next_index))
    }

    /// The index of the first record that arrived at `time` or later; `end` if there is none before it.
    pub(crate) async fn index_at(&self, shard: ShardId, time: UnixMillis, end: u64) -> Result<u64, SqlError> {
        let mut reader = self.source.reader(shard, Position::AtTime(time), Until::Index(end));
        Ok(next_records(&mut reader, 1).await?.and_then(|page| page.first_index()).unwrap_or(end))
    }

    /// The indexes of the first records that arrived at `time` or later, in all shards.
    pub(crate) async fn cut(&self, time: UnixMillis) -> Result<Cut, SqlError> {
        let lookups = self.shards().await?.into_iter().map(|shard| async move {
            Ok((shard.id.0, self.index_at(shard.id, time, self.end(shard.id).await?).await?))
        });
        stream::iter(lookups).buffer_unordered(LOOKUPS_MAX).try_collect().await
    }

    /// A page from the first of these indexes on; `None` if they have no records.
    pub(crate) async fn page(
        &self,
        shard: ShardId,
        indexes: Range<u64>,
        bytes: u32,
    ) -> Result<Option<ReadPage<UserRecord>>, SqlError> {
        next_records(&mut self.source.range(shard, indexes), bytes).await
    }

    /// The span of these indexes; `None` if they have no records. Its size follows from its first and its middle page.
    pub(crate) async fn span(&self, shard: &ShardDescription, indexes: Range<u64>) -> Result<Option<Span>, SqlError> {
        let Some(first) = self.page(shard.id, indexes.clone(), PROBE_BYTES).await? else { return Ok(None) };
        let indexes = first.first_index().unwrap_or(indexes.start)..indexes.end;
        let middle = first.next_index.midpoint(indexes.end);
        let (mut bytes, mut entries) = (data_bytes(&first.records), first.next_index - indexes.start);
        if let Some(page) = self.page(shard.id, middle..indexes.end, PROBE_BYTES).await? {
            (bytes, entries) = (bytes + data_bytes(&page.records), entries + (page.next_index - middle));
        }
        let bytes = (bytes as u64).saturating_mul(indexes.end - indexes.start) / entries.max(1);
        Ok(Some(Span { shard: shard.id, range: shard.range, indexes, bytes }))
    }

    /// All records, unpacked and page by page, each page with the range of its shard.
    pub(crate) fn read_all(&self) -> impl Stream<Item = Result<(HashRange, Vec<UserRecord>), SqlError>> + '_ {
        try_stream! {
            let shards = self.shards().await?;
            for shard in shards {
                let end = self.end(shard.id).await?;
                let span = Span { shard: shard.id, range: shard.range, indexes: 0..end, bytes: 0 };
                for await page in self.read(&span) {
                    let records: Vec<UserRecord> = unpacked(page?, span.range).collect();
                    yield (span.range, records);
                }
            }
        }
    }

    /// The records of a span, page by page. The next page is fetched while the caller works on this one.
    pub(crate) fn read(&self, span: &Span) -> impl Stream<Item = Result<Vec<UserRecord>, SqlError>> + use<> {
        let reader = self.source.range(span.shard, span.indexes.clone());
        try_stream! {
            // A query with a limit often needs only the first few records.
            let mut next = prefetch(reader, PROBE_BYTES);
            loop {
                let prefetched = next.join().await.map_err(SqlError::failed)??;
                let Some((records, reader)) = prefetched else { break };
                next = prefetch(reader, PAGE_BYTES);
                yield records;
            }
        }
    }
}

/// The next page; `None` if no records are left.
async fn next_records(reader: &mut Reader, bytes: u32) -> Result<Option<ReadPage<UserRecord>>, SqlError> {
    let step = reader.next(bytes).await.map_err(ConsumeError::from)?;
    Ok(step.page().filter(|page| !page.records.is_empty()))
}

/// Reads the next page in a task of its own.
fn prefetch(mut reader: Reader, bytes: u32) -> SpawnedTask<Result<Prefetched, SqlError>> {
    SpawnedTask::spawn(async move {
        let page = next_records(&mut reader, bytes).await;
        page.map(|page| page.map(|page| (page.records, reader)))
    })
}

pub(crate) fn data_bytes(records: &[UserRecord]) -> usize {
    records.iter().map(UserRecord::counted_bytes).sum()
}

/// The records as applications wrote them.
pub(crate) fn unpacked(records: Vec<UserRecord>, range: HashRange) -> impl Iterator<Item = UserRecord> {
    records.into_iter().flat_map(move |record| {
        let (alone, packed) = match record.parts(&range) {
            Some(packed) => (None, packed.records),
            None => (Some(record), Vec::new()),
        };
        alone.into_iter().chain(packed)
    })
}
