//! Finds where to begin in a stream.
//!
//! Holds: the reads grow with the logarithm of the fragments. A search by producer time finds every fragment that the
//! [index](crate::index) covers, and all later ones. Footage from before the index is bisected with a margin on both
//! sides, which misses what is further out of order.

use std::collections::VecDeque;
use std::time::Duration;

use thalweg_client::Position;
use thalweg_types::{SequenceNumber, ShardId, UnixMillis};

use crate::cursor::ONE_BATCH;
use crate::log::Records;
use crate::{Cursor, Fragment, Reader, VideoError};

/// Producers repeat up to 40 seconds after a failure.
const MARGIN_MS: u64 = 120_000;
pub(crate) const MARGIN_FRAGMENTS: u32 = 100;
/// Of the smallest fragment.
const FRAGMENT_ENTRIES: u64 = 3;

/// Where a cursor begins.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Start {
    /// At the oldest fragment.
    Oldest,
    /// At this one, or at the oldest if it has expired.
    At(SequenceNumber),
    /// After this one, likewise.
    After(SequenceNumber),
}

/// The clock by which fragments are selected.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TimeSource {
    /// [`Fragment::server_time`], at its end.
    Server,
    /// [`Fragment::producer_time`], at its beginning.
    Producer,
}

/// A range of time. Both ends count.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Selection {
    /// Its clock.
    pub source: TimeSource,
    /// Its beginning.
    pub from: UnixMillis,
    /// Its end, if it has one.
    pub until: Option<UnixMillis>,
    /// Whether it has each fragment that reaches into it, and not only those whose timestamp lies in it.
    pub overlapping: bool,
}

impl Selection {
    /// The first and the last millisecond by which a fragment counts.
    fn times(&self, fragment: &Fragment) -> (UnixMillis, UnixMillis) {
        let further_ms = if self.overlapping { fragment.duration_ms().saturating_sub(1) } else { 0 };
        match self.source {
            TimeSource::Server => (fragment.server_time.minus_ms(further_ms), fragment.server_time),
            TimeSource::Producer => (fragment.producer_time, UnixMillis(fragment.producer_time.0 + further_ms)),
        }
    }

    /// Whether it ends before a fragment.
    pub fn is_before(&self, fragment: &Fragment) -> bool {
        self.until.is_some_and(|until| until < self.times(fragment).0)
    }

    /// Whether it has a fragment.
    pub fn has(&self, fragment: &Fragment) -> bool {
        self.from <= self.times(fragment).1 && !self.is_before(fragment)
    }
}

impl Reader {
    /// All fragments from a start on.
    pub async fn cursor(&self, start: Start) -> Result<Cursor, VideoError> {
        let oldest = self.oldest_shard().await?;
        Ok(match start {
            Start::At(number) if number.shard() >= oldest => self.at(number.shard(), Position::At(number)),
            Start::After(number) if number.shard() >= oldest => self.at(number.shard(), Position::After(number)),
            _ => self.at(oldest, Position::TrimHorizon),
        })
    }

    /// The fragments of a range of time.
    pub async fn select(&self, selection: Selection) -> Result<Cursor, VideoError> {
        let cursor = match selection.source {
            TimeSource::Server => self.at(self.oldest_shard().await?, Position::AtTime(selection.from)),
            TimeSource::Producer => {
                let index = self.index().await?;
                let cursor = match index.bounds().zip(self.oldest().await?) {
                    Some(((first, _), oldest)) if oldest.number < first => {
                        self.near_producer_time(selection.from, first).await?
                    }
                    _ => self.cursor(Start::Oldest).await?,
                };
                cursor.with_index(index)
            }
        };
        Ok(cursor.within(selection))
    }

    /// The oldest fragment.
    pub async fn oldest(&self) -> Result<Option<Fragment>, VideoError> {
        self.cursor(Start::Oldest).await?.next(Duration::ZERO).await
    }

    /// The fragment with the lowest producer time.
    pub async fn earliest(&self) -> Result<Option<Fragment>, VideoError> {
        let mut cursor = self.cursor(Start::Oldest).await?;
        let mut earliest = None;
        while let Some(fragment) = cursor.next(Duration::ZERO).await? {
            earliest = Some(fragment);
            let Some(until_ms) = fragment.producer_time.0.checked_sub(1) else { break };
            let until = Some(UnixMillis(until_ms));
            cursor = cursor.within(Selection {
                source: TimeSource::Producer,
                from: UnixMillis(0),
                until,
                overlapping: false,
            });
        }
        Ok(earliest)
    }

    /// Up to so many of the newest fragments, in their order.
    pub async fn newest(&self, count: usize) -> Result<Vec<Fragment>, VideoError> {
        self.newest_before(None, count).await
    }

    /// The same among the fragments before a number.
    pub(crate) async fn newest_before(
        &self,
        before: Option<SequenceNumber>,
        count: usize,
    ) -> Result<Vec<Fragment>, VideoError> {
        let mut newest = VecDeque::new();
        let mut shards = self.log.shards().await?;
        shards.retain(|shard| before.is_none_or(|before| *shard <= before.shard()));
        while let Some(shard) = shards.pop().filter(|_| newest.len() < count) {
            let mut end = match before.filter(|before| before.shard() == shard) {
                Some(before) => before.raft_index(),
                None => self.end_index(shard).await?,
            };
            let mut entries = (count as u64 - 1) * FRAGMENT_ENTRIES + 1;
            while end > 0 && newest.len() < count {
                let start = end.saturating_sub(entries);
                let mut cursor = self.at(shard, Position::Index(start));
                let mut earlier = VecDeque::new();
                let is_earlier = |one: &Fragment| one.number.shard() == shard && one.number.raft_index() < end;
                while let Some(fragment) = cursor.next(Duration::ZERO).await?.filter(is_earlier) {
                    earlier.push_back(fragment);
                    if earlier.len() + newest.len() > count {
                        earlier.pop_front();
                    }
                }
                earlier.append(&mut newest);
                newest = earlier;
                end = start;
                entries *= 2;
            }
        }
        Ok(newest.into())
    }

    /// Finds a start among the fragments before the first `indexed` one.
    ///
    /// Old footage that was uploaded late can lead the bisection past live footage, which arrives as it is recorded. The
    /// fragment that arrived at `from` reveals that, and the cursor then visits both positions.
    async fn near_producer_time(&self, from: UnixMillis, indexed: SequenceNumber) -> Result<Cursor, VideoError> {
        let early = from.minus_ms(MARGIN_MS);
        let Some(found) = self.before_producer_time(early).await? else {
            return self.cursor(Start::Oldest).await;
        };
        let (shard, index) = found.min((indexed.shard(), indexed.raft_index()));
        let oldest = self.oldest_shard().await?;
        let arrived = self.at(oldest, Position::AtTime(from)).next(Duration::ZERO).await?;
        Ok(match arrived.is_some_and(|one| one.producer_time >= early && one.is_before(shard, index)) {
            true => self.at(oldest, Position::AtTime(early)).then_at(shard, index),
            false => self.at(shard, Position::Index(index)),
        })
    }

    /// Bisects the last shard that begins before this time.
    async fn before_producer_time(&self, time: UnixMillis) -> Result<Option<(ShardId, u64)>, VideoError> {
        for shard in self.log.shards().await?.into_iter().rev() {
            let Some(mut low) = self.index_if_before(shard, Position::TrimHorizon, time).await? else { continue };
            let mut high = self.end_index(shard).await?;
            while high.saturating_sub(low) > u64::from(MARGIN_FRAGMENTS) * FRAGMENT_ENTRIES {
                let middle = low.midpoint(high);
                match self.index_if_before(shard, Position::Index(middle), time).await? {
                    Some(index) => low = index,
                    None => high = middle,
                }
            }
            return Ok(Some((shard, low)));
        }
        Ok(None)
    }

    /// The index of the next fragment of a shard, if its producer time is before this one.
    async fn index_if_before(
        &self,
        shard: ShardId,
        position: Position,
        time: UnixMillis,
    ) -> Result<Option<u64>, VideoError> {
        let next = self.at(shard, position).next(Duration::ZERO).await?;
        Ok(next
            .filter(|next| next.number.shard() == shard && next.producer_time < time)
            .map(|next| next.number.raft_index()))
    }

    pub(crate) async fn end_index(&self, shard: ShardId) -> Result<u64, VideoError> {
        Ok(self.log.page(shard, Position::Latest, ONE_BATCH, Duration::ZERO).await?.next_index)
    }

    async fn oldest_shard(&self) -> Result<ShardId, VideoError> {
        Ok(self.log.shards().await?.first().copied().unwrap_or(ShardId(0)))
    }

    pub(crate) fn at(&self, shard: ShardId, position: Position) -> Cursor {
        Cursor::new(self.clone(), Records::new(self.log.clone(), shard, position))
    }
}
