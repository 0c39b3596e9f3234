//! Some old and some new records of a stream, from which its columns follow.

use std::pin::pin;

use bytes::Bytes;
use futures::TryStreamExt;
use futures::future::try_join_all;
use thalweg_client::{Distribution, HashKey, HashRange, ShardDescription, UserRecord};

use crate::SqlError;
use crate::log::{Log, PROBE_BYTES, data_bytes, unpacked};

/// Further shards are read until there are so many records. It is also the most that is taken of one page.
const RECORDS_WANTED: usize = 1_000;
const SHARDS_AT_ONCE: usize = 8;
/// How far before the end of a log its newest records are looked for, until some are found.
const ENTRIES_BACK: [u64; 3] = [4, 64, 1_024];
/// If the pages have too few records, a stream up to this size is read completely.
const SMALL_STREAM_BYTES: usize = 4 * 1024 * 1024;

#[derive(Debug, Default)]
pub(crate) struct Sample {
    pub(crate) records: Vec<Bytes>,
    /// Whether each record lies in the shard of its key. An explicit hash key places it elsewhere.
    pub(crate) is_placed_by_key: bool,
    /// Whether it has all records of the stream.
    pub(crate) is_complete: bool,
}

impl Sample {
    fn new(log: &Log) -> Sample {
        let is_placed_by_key = log.stream.settings.distribution == Distribution::UserPartitionKey;
        Sample { records: Vec::new(), is_placed_by_key, is_complete: true }
    }

    fn add(&mut self, range: HashRange, records: Vec<UserRecord>) {
        let is_placed = |record: &UserRecord| range.contains(HashKey::of_partition_key(&record.partition_key));
        self.is_placed_by_key &= records.iter().all(is_placed);
        self.records.extend(records.into_iter().map(|record| record.data));
    }
}

pub(crate) async fn take(log: &Log) -> Result<Sample, SqlError> {
    let mut sample = Sample::new(log);
    let mut shards = log.shards().await?;
    // The oldest shard has the oldest records, and the newest shards have the newest ones.
    if let Some(later) = shards.get_mut(1..) {
        later.reverse();
    }
    for shards in shards.chunks(SHARDS_AT_ONCE) {
        let found = try_join_all(shards.iter().map(|shard| of_shard(log, shard))).await?;
        for (shard, (records, is_complete)) in shards.iter().zip(found) {
            sample.add(shard.range, records);
            sample.is_complete &= is_complete;
        }
        if sample.records.len() >= RECORDS_WANTED {
            return Ok(Sample { is_complete: false, ..sample });
        }
    }
    if sample.is_complete { Ok(sample) } else { Ok(of_small_stream(log).await?.unwrap_or(sample)) }
}

async fn of_small_stream(log: &Log) -> Result<Option<Sample>, SqlError> {
    let mut sample = Sample::new(log);
    let mut bytes = 0;
    let mut pages = pin!(log.read_all());
    while let Some((range, records)) = pages.try_next().await? {
        bytes += data_bytes(&records);
        if bytes > SMALL_STREAM_BYTES {
            return Ok(None);
        }
        sample.add(range, records);
    }
    Ok(Some(sample))
}

/// The first, the middle and the last page, and whether the first page reaches the end.
async fn of_shard(log: &Log, shard: &ShardDescription) -> Result<(Vec<UserRecord>, bool), SqlError> {
    let end = log.end(shard.id).await?;
    let Some(first) = log.page(shard.id, 0..end, PROBE_BYTES).await? else { return Ok((Vec::new(), true)) };
    let read_to = first.next_index;
    let mut pages = vec![first];
    for back in ENTRIES_BACK {
        let from = end.saturating_sub(back).max(read_to);
        if let Some(mut last) = log.page(shard.id, from..end, ENTRIES_BACK[0] as u32 * PROBE_BYTES).await? {
            last.records.reverse();
            pages.push(last);
            pages.extend(log.page(shard.id, read_to.midpoint(from)..from, PROBE_BYTES).await?);
            break;
        }
    }
    let records = pages.into_iter().flat_map(|page| unpacked(page.records, shard.range).take(RECORDS_WANTED));
    Ok((records.collect(), read_to >= end))
}
