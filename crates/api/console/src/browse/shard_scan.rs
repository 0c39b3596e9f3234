//! Reads a stretch of one shard in steps, forwards or backwards.
//!
//! The API reads only forwards. So a step backwards reads the entries just before those of the last step, and adapts their
//! number to their size. Holds: a step reads at most [`STEP_PAGES_MAX`] pages, and keeps one at a time.

use std::ops::Range;

use parking_lot::Mutex;
use thalweg_client::internal::{Fetch, OnLag, Page, PageSource, ReadPlan, ShardReader};
use thalweg_client::{Position, ReadPage, ShardDescription, UnixMillis, UserRecord};

use super::place::{Direction, Place, Rank};
use super::{Source, is_from_stale_replica};
use crate::answer::PageError;

/// The bytes that a step reads grow between these.
const STEP_BYTES_MIN: u64 = 16 * 1024;
const STEP_BYTES_MAX: u64 = 512 * 1024;
const STEP_PAGES_MAX: u32 = 4;
const GROWTH: u64 = 4;

pub(super) struct ShardScan<'s> {
    pub(super) shard: &'s ShardDescription,
    direction: Direction,
    /// The arrival times that are wanted.
    times: Range<UnixMillis>,
    /// The log indexes that are left to read; `None` before the first step.
    left: Option<Range<u64>>,
    /// All records up to here are read; `None` if all are.
    pub(super) frontier: Option<Rank>,
    step_entries: u64,
    step_bytes: u64,
    read_entries: u64,
    pub(super) read_bytes: u64,
    /// How busy the node of the last page was with writes.
    pub(super) write_load: f64,
    /// Whether a replica has answered that may lack wanted records.
    pub(super) is_stale: bool,
}

impl<'s> ShardScan<'s> {
    /// For the records after `from` and before `until`. `None` if the shard was not open in that time.
    pub(super) fn new(shard: &'s ShardDescription, direction: Direction, from: Place, until: Place) -> Option<Self> {
        let times = from.min(until).time()..UnixMillis(from.max(until).time().0 + 1);
        let after_close = shard.closed.map_or(Place::END, |closed| Place::at(UnixMillis(closed.0 + 1)));
        let edge = if direction == Direction::Older { after_close } else { Place::at(shard.created) };
        (shard.created < times.end && after_close.time() > times.start).then(|| ShardScan {
            frontier: Some(direction.rank(from).max(direction.rank(edge))),
            shard,
            direction,
            times,
            left: None,
            step_entries: 1,
            step_bytes: STEP_BYTES_MIN,
            read_entries: 0,
            read_bytes: 0,
            write_load: 0.0,
            is_stale: false,
        })
    }

    /// An estimate of the bytes that are left; `None` if nothing is known.
    pub(super) fn bytes_left(&self) -> Option<u64> {
        let entries = self.left.as_ref().map(|left| left.end.saturating_sub(left.start))?;
        Some(entries.saturating_mul(self.read_bytes / self.read_entries.max(1)))
    }

    /// Reads on, and shows each record to `look`, some of them more than once.
    pub(super) async fn step(
        &mut self,
        source: &impl Source,
        look: impl Fn(UserRecord) + Send,
    ) -> Result<(), PageError> {
        let left = match self.left.clone() {
            Some(left) => left,
            None => self.index_at(source, self.times.start).await?..self.index_at(source, self.times.end).await?,
        };
        self.left = Some(left.clone());
        let (wanted, pages_max) = match self.direction {
            Direction::Newer => (left.clone(), 1),
            Direction::Older => (left.end.saturating_sub(self.step_entries).max(left.start)..left.end, STEP_PAGES_MAX),
        };
        let (mut next, mut bytes, mut furthest) = (wanted.start, 0, None);
        let replicas = Mutex::new(ReplicaState { write_load: self.write_load, is_stale: self.is_stale });
        let plan = ReadPlan::indexes(wanted.clone(), OnLag::Report);
        let mut reader = ShardReader::new(ObservedSource { source, replicas: &replicas }, self.shard.id, plan);
        for _ in 0..pages_max {
            let step = reader.next(self.step_bytes as u32).await?;
            ReplicaState { write_load: self.write_load, is_stale: self.is_stale } = *replicas.lock();
            // The viewer does not wait for a lagging replica, and is shown a warning instead.
            let Some(page) = step.page() else {
                next = next.max(wanted.end);
                break;
            };
            next = page.next_index;
            for record in page.records {
                let ranks = [0, u32::MAX].map(|packed| Some(self.direction.rank(Place::of(&record, packed))));
                furthest = furthest.max(ranks[0]).max(ranks[1]);
                bytes += record.counted_bytes() as u64;
                look(record);
            }
        }
        match self.direction {
            Direction::Newer => self.advance(next..left.end, next - left.start, bytes, furthest),
            Direction::Older if next >= wanted.end => {
                self.advance(left.start..wanted.start, wanted.end.saturating_sub(wanted.start), bytes, furthest);
            }
            // The entries are larger than expected, and the newest of them were not reached.
            Direction::Older => self.step_entries = (next - wanted.start).min(self.step_entries / 2).max(1),
        }
        Ok(())
    }

    fn advance(&mut self, left: Range<u64>, entries: u64, bytes: u64, furthest: Option<Rank>) {
        self.frontier = self.frontier.max(furthest).filter(|_| !left.is_empty());
        (self.left, self.read_entries, self.read_bytes) =
            (Some(left), self.read_entries + entries, self.read_bytes + bytes);
        let fitting = entries.saturating_mul(STEP_BYTES_MAX) / bytes.max(1);
        self.step_entries = entries.saturating_mul(GROWTH).min(fitting).max(1);
        self.step_bytes = bytes.saturating_mul(GROWTH + 1).clamp(STEP_BYTES_MIN, STEP_BYTES_MAX);
    }

    /// The index of the first batch that arrived at `time` or later, or the end of the log.
    async fn index_at(&mut self, source: &impl Source, time: UnixMillis) -> Result<u64, PageError> {
        let position = if time <= self.shard.created { Position::TrimHorizon } else { Position::AtTime(time) };
        let (page, _) = source.page(self.shard.id, position, 1).await?;
        self.is_stale |= is_from_stale_replica(&page);
        Ok(page.first_index().unwrap_or(page.next_index))
    }
}

/// What the pages of a step have shown about their replicas.
#[derive(Clone, Copy)]
struct ReplicaState {
    write_load: f64,
    is_stale: bool,
}

/// Updates a [`ReplicaState`] with each page, including the empty pages that the reader skips.
struct ObservedSource<'a, S> {
    source: &'a S,
    replicas: &'a Mutex<ReplicaState>,
}

impl<S: Source> PageSource for ObservedSource<'_, S> {
    type Page = ReadPage<UserRecord>;
    type Error = PageError;

    async fn fetch(&self, fetch: Fetch) -> Result<Option<Self::Page>, PageError> {
        let (page, write_load) = self.source.page(fetch.shard, fetch.position, fetch.max_bytes).await?;
        let mut replicas = self.replicas.lock();
        replicas.write_load = write_load;
        replicas.is_stale |= is_from_stale_replica(&page);
        Ok(Some(page))
    }
}
