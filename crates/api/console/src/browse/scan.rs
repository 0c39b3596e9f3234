//! Merges the shards of a stream into one list of the records that pass a filter.
//!
//! Holds: the result has every such record between `from` and [`Found::reached`], and no other. A scan that goes on from
//! there misses none and repeats none. Its memory is a page for each of [`READS_MAX`] shards, and the rows that it returns.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::future::join_all;
use parking_lot::Mutex;
use thalweg_client::{PartitionOffset, SequenceNumber, ShardDescription, ShardId, UserRecord};
use thalweg_types::RecordView;
use tokio::time::Instant;

use super::Source;
use super::filter::Filter;
use super::place::{Direction, Place, Rank};
use super::shard_scan::ShardScan;
use crate::answer::PageError;
use crate::view::excerpt::Excerpt;

/// Shards that are read at a time.
const READS_MAX: usize = 8;
/// After this many bytes a scan gives way to writers.
const FREE_BYTES: u64 = 4 * 1024 * 1024;
/// Above this write load it then reads one shard at a time.
const BUSY_LOAD: f64 = 0.1;
/// After a read it pauses for this many times as long as that took, on a node that does nothing but write.
const PAUSES_MAX: f64 = 120.0;
const PAUSE_MAX: Duration = Duration::from_secs(1);
/// Bytes of an excerpt that precede the text that was searched for.
const CONTEXT_BYTES: usize = 40;

/// What to read.
#[derive(Clone, Copy)]
pub(crate) struct Scan<'s> {
    pub(crate) shards: &'s [&'s ShardDescription],
    pub(crate) filter: &'s Filter,
    /// Whether the records inside those of the Kinesis Producer Library are wanted.
    pub(crate) unpacks: bool,
    pub(crate) direction: Direction,
    /// Neither of the two places is included.
    pub(crate) from: Place,
    pub(crate) until: Place,
    pub(crate) rows_max: usize,
    /// After this time the scan ends as soon as it has got anywhere.
    pub(crate) patience: Duration,
}

/// A record, with as much of it as a list shows.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Row {
    pub(crate) place: Place,
    pub(crate) number: SequenceNumber,
    pub(crate) packed: Option<u32>,
    pub(crate) partition_offset: Option<PartitionOffset>,
    pub(crate) key: String,
    pub(crate) data_bytes: usize,
    pub(crate) excerpt: Excerpt,
}

/// The result of a scan.
#[derive(Debug, Default)]
pub(crate) struct Found {
    /// In the direction of the scan.
    pub(crate) rows: Vec<Row>,
    /// Where to go on; `None` if everything is read.
    pub(crate) reached: Option<Place>,
    pub(crate) read_bytes: u64,
    /// An estimate; `None` if some shards have not been looked at.
    pub(crate) bytes_left: Option<u64>,
    /// The shards that could not be read to the end. The result may lack their records.
    pub(crate) failed: Vec<(ShardId, PageError)>,
    /// The shards that were read from a replica that may lack their newest records.
    pub(crate) stale: Vec<ShardId>,
}

impl Scan<'_> {
    pub(crate) async fn run(self, source: &impl Source) -> Result<Found, PageError> {
        let reader = |shard| ShardScan::new(shard, self.direction, self.from, self.until);
        let mut readers: Vec<_> = self.shards.iter().copied().filter_map(reader).collect();
        let (rows, mut failed) = (Mutex::new(BTreeMap::new()), Vec::new());
        let (began, start) = (Instant::now(), self.direction.rank(self.from));
        let reached = loop {
            let last_row = self.last_row(&rows.lock());
            readers.sort_by_key(|reader| (reader.frontier.is_none(), reader.frontier));
            let Some(least) = readers.first().and_then(|reader| reader.frontier) else { break last_row };
            if last_row.is_some_and(|last| last <= least) || (least > start && began.elapsed() >= self.patience) {
                break Some(last_row.map_or(least, |last| last.min(least)));
            }
            let read_bytes: u64 = readers.iter().map(|reader| reader.read_bytes).sum();
            let gives_way = least > start && read_bytes > FREE_BYTES;
            let write_load = if gives_way { readers[0].write_load } else { 0.0 };
            let is_behind = |rank: Rank| last_row.is_none_or(|last| rank < last);
            let behind = readers.iter_mut().take_while(|reader| reader.frontier.is_some_and(is_behind));
            let steps: Vec<_> = behind
                .take(if write_load > BUSY_LOAD { 1 } else { READS_MAX })
                .map(|reader| self.step(reader, source, &rows))
                .collect();
            let round = Instant::now();
            failed.extend(join_all(steps).await.into_iter().flatten());
            if let Some((_, denial)) = failed.iter().find(|(_, error)| error.is_denial()) {
                return Err(denial.clone());
            }
            if write_load > 0.0 {
                tokio::time::sleep(round.elapsed().mul_f64(PAUSES_MAX * write_load).min(PAUSE_MAX)).await;
            }
        };
        let rows = rows.into_inner().into_iter().filter(|(rank, _)| reached.is_none_or(|reached| *rank <= reached));
        Ok(Found {
            rows: rows.map(|(_, row)| row).collect(),
            reached: reached.map(|rank| self.direction.place(rank)),
            read_bytes: readers.iter().map(|reader| reader.read_bytes).sum(),
            bytes_left: readers.iter().filter(|reader| reader.frontier.is_some()).map(ShardScan::bytes_left).sum(),
            failed,
            stale: readers.iter().filter(|reader| reader.is_stale).map(|reader| reader.shard.id).collect(),
        })
    }

    /// The last row, if there are enough.
    fn last_row(&self, rows: &BTreeMap<Rank, Row>) -> Option<Rank> {
        rows.last_key_value().map(|(rank, _)| *rank).filter(|_| rows.len() >= self.rows_max)
    }

    async fn step(
        &self,
        reader: &mut ShardScan<'_>,
        source: &impl Source,
        rows: &Mutex<BTreeMap<Rank, Row>>,
    ) -> Option<(ShardId, PageError)> {
        let shard = reader.shard;
        let look = |record: UserRecord| match self.unpacks.then(|| record.parts(&shard.range)).flatten() {
            None => self.offer(rows, &record, None, &record.partition_key, &record.data),
            Some(packed) => packed.records.iter().for_each(|inner| {
                self.offer(rows, &record, inner.sub_sequence_number, &inner.partition_key, &inner.data);
            }),
        };
        let error = reader.step(source, look).await.err()?;
        reader.frontier = None;
        Some((shard.id, error))
    }

    /// Keeps a record if it passes the filter and is among the first.
    fn offer(
        &self,
        rows: &Mutex<BTreeMap<Rank, Row>>,
        record: &UserRecord,
        packed: Option<u32>,
        key: &str,
        data: &[u8],
    ) {
        let place = Place::of(record, packed.unwrap_or(0));
        let rank = self.direction.rank(place);
        if rank <= self.direction.rank(self.from)
            || rank >= self.direction.rank(self.until)
            || !self.filter.accepts_offset(record.partition_offset)
            || !self.filter.accepts(RecordView {
                shard: record.shard,
                arrived: record.arrived,
                partition_key: key,
                attributes: record.attributes.view(),
                data,
            })
        {
            return;
        }
        let mut rows = rows.lock();
        if self.last_row(&rows).is_some_and(|last| last < rank) {
            return;
        }
        let excerpt_at =
            self.filter.place_in(data).filter(|at| *at > 2 * CONTEXT_BYTES).map_or(0, |at| at - CONTEXT_BYTES);
        let is_tombstone = record.attributes.view().marks().is_tombstone;
        let excerpt = if is_tombstone { Excerpt::tombstone() } else { Excerpt::of(data, excerpt_at) };
        let (number, key, data_bytes) = (record.sequence_number, key.to_owned(), data.len());
        rows.insert(
            rank,
            Row { place, number, packed, partition_offset: record.partition_offset, key, data_bytes, excerpt },
        );
        if rows.len() > self.rows_max {
            rows.pop_last();
        }
    }
}

#[cfg(test)]
#[path = "scan_test.rs"]
mod scan_test;
