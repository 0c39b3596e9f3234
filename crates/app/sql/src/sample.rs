//! Some old and some new records of a stream, from which its columns follow.

use bytes::Bytes;
use futures::future::try_join_all;
use thalweg_client::{Distribution, HashKey, ShardDescription, UserRecord};

use crate::SqlError;
use crate::log::{Log, PROBE_BYTES, unpacked};

/// Further shards are read until there are so many records. It is also the most that is taken of one page.
const RECORDS_WANTED: usize = 1_000;
const SHARDS_AT_ONCE: usize = 8;
/// How far before the end of a log its newest records are looked for, until some are found.
const ENTRIES_BACK: [u64; 3] = [4, 64, 1_024];

#[derive(Debug, Default)]
pub(crate) struct Sample {
    pub(crate) records: Vec<Bytes>,
    /// Whether each record lies in the shard of its key. An explicit hash key places it elsewhere.
    pub(crate) is_placed_by_key: bool,
}

pub(crate) async fn take(log: &Log) -> Result<Sample, SqlError> {
    let is_placed_by_key = log.stream.settings.distribution == Distribution::UserPartitionKey;
    let mut sample = Sample { records: Vec::new(), is_placed_by_key };
    let mut shards = log.shards().await?;
    // The oldest shard has the oldest records, and the newest shards have the newest ones.
    if let Some(later) = shards.get_mut(1..) {
        later.reverse();
    }
    for shards in shards.chunks(SHARDS_AT_ONCE) {
        let found = try_join_all(shards.iter().map(|shard| of_shard(log, shard))).await?;
        for (shard, records) in shards.iter().zip(found) {
            let is_placed =
                |record: &UserRecord| shard.range.contains(HashKey::of_partition_key(&record.partition_key));
            sample.is_placed_by_key &= records.iter().all(is_placed);
            sample.records.extend(records.into_iter().map(|record| record.data));
        }
        if sample.records.len() >= RECORDS_WANTED {
            break;
        }
    }
    Ok(sample)
}

/// The first, the middle and the last page.
async fn of_shard(log: &Log, shard: &ShardDescription) -> Result<Vec<UserRecord>, SqlError> {
    let end = log.end(shard.id).await?;
    let Some(first) = log.page(shard.id, 0..end, PROBE_BYTES).await? else { return Ok(Vec::new()) };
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
    Ok(pages.into_iter().flat_map(|page| unpacked(page.records, shard.range).take(RECORDS_WANTED)).collect())
}
