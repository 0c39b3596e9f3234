//! Where the newest records of a stream begin.
//!
//! ```text
//!   each shard, backwards from its end:   ◄── 4 entries ──◄─ 2 ─◄ 1 ┤
//!                                              until its records are older than those that are wanted
//! ```
//! Holds: the records of all shards are compared by their arrival, and exactly the wanted number is found, or all that
//! there are. What is read and not wanted is at most twice as many entries of each shard as hold wanted records.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap};

use futures::{StreamExt, TryStreamExt, stream};
use parking_lot::Mutex;
use thalweg_types::{HashRange, ShardId, UnixMillis};

use super::checkpoint::{Checkpoint, ShardProgress};
use super::ends::{LOOKUPS_MAX, ShardFacts};
use super::error::ConsumeError;
use super::skips::{BatchStart, Skips};
use crate::internal::{ClusterSource, Page, Until};
use crate::shard::read::Position;
use crate::user_record::UserRecord;

/// Bytes of records that are read at once.
const PAGE_BYTES: u32 = 1024 * 1024;
/// Most log entries that are read at once.
const ENTRIES_MAX: u64 = 4_096;

/// A record: its arrival, its shard, the log index of its batch, and its place in there.
type Place = (UnixMillis, ShardId, u64, u32);

/// The newest records that were seen so far. Pure.
struct Newest {
    wanted: usize,
    /// The oldest of them is on top.
    places: BinaryHeap<Reverse<Place>>,
}

impl Newest {
    fn offer(&mut self, place: Place) {
        self.places.push(Reverse(place));
        if self.places.len() > self.wanted {
            self.places.pop();
        }
    }

    /// Whether no record that arrived at `time` or before is among the newest.
    fn are_all_after(&self, time: UnixMillis) -> bool {
        self.places.len() >= self.wanted && self.places.peek().is_none_or(|Reverse((oldest, ..))| *oldest > time)
    }

    /// The first of them in each shard.
    fn first_by_shard(self) -> BTreeMap<ShardId, BatchStart> {
        let mut first = BTreeMap::new();
        for Reverse((_, shard, index, records)) in self.places {
            let found = first.entry(shard).or_insert(BatchStart { index, records });
            if (index, records) < (found.index, found.records) {
                *found = BatchStart { index, records };
            }
        }
        first
    }
}

/// Where to start for the newest `wanted` records before `ends`.
pub(super) async fn find(
    source: &ClusterSource,
    shards: Vec<ShardFacts>,
    ends: &Checkpoint,
    wanted: u32,
    whole_records: bool,
) -> Result<(Checkpoint, Skips), ConsumeError> {
    let newest = Mutex::new(Newest { wanted: wanted as usize, places: BinaryHeap::new() });
    let search = Search { source, newest: &newest, whole_records };
    let (mut closed, open): (Vec<_>, Vec<_>) = shards.iter().copied().partition(|shard| shard.closed.is_some());
    let searches = open.into_iter().map(|shard| search.shard(shard, ends.progress(shard.id)));
    stream::iter(searches).buffer_unordered(LOOKUPS_MAX).try_collect::<()>().await?;
    // The children have the newer records.
    closed.sort_by_key(|shard| Reverse(shard.closed));
    for shard in closed {
        if shard.closed.is_some_and(|closed| newest.lock().are_all_after(closed)) {
            break;
        }
        search.shard(shard, ends.progress(shard.id)).await?;
    }
    let (first, mut start, mut skips) =
        (newest.into_inner().first_by_shard(), Checkpoint::new(source.stream, None), Skips::default());
    for shard in shards {
        match first.get(&shard.id) {
            Some(begins) => {
                start.note(shard.id, ShardProgress::ReadTo(begins.index));
                skips.insert(shard.id, *begins);
            }
            None => start.note(shard.id, ends.progress(shard.id).unwrap_or(ShardProgress::Finished)),
        }
    }
    Ok((start, skips))
}

struct Search<'s> {
    source: &'s ClusterSource,
    newest: &'s Mutex<Newest>,
    whole_records: bool,
}

impl Search<'_> {
    async fn shard(&self, shard: ShardFacts, end: Option<ShardProgress>) -> Result<(), ConsumeError> {
        let mut above = match end {
            Some(ShardProgress::ReadTo(index)) => index,
            Some(ShardProgress::Finished) => match self.source.page(shard.id, Position::Latest, 1).await? {
                Some(page) => page.next_index,
                None => return Ok(()),
            },
            None => return Ok(()),
        };
        let first = self.source.reader(shard.id, Position::TrimHorizon, Until::Index(above)).next(1).await?;
        let Some(oldest) = first.page().and_then(|page| page.first_index()) else { return Ok(()) };
        let mut entries = 1;
        while above > oldest {
            let from = above.saturating_sub(entries).max(oldest);
            let earliest = self.range(shard, from, above).await?;
            if earliest.is_some_and(|earliest| self.newest.lock().are_all_after(earliest)) {
                break;
            }
            (above, entries) = (from, (entries * 2).min(ENTRIES_MAX));
        }
        Ok(())
    }

    /// Offers the records between two indexes, and returns the arrival of the first one.
    async fn range(&self, shard: ShardFacts, from: u64, to: u64) -> Result<Option<UnixMillis>, ConsumeError> {
        let mut reader = self.source.range(shard.id, from..to);
        let mut earliest = None;
        while let Some(page) = reader.next(PAGE_BYTES).await?.page() {
            earliest = earliest.or(page.records.first().map(|first| first.arrived));
            let places = places(page.records, &shard.range, self.whole_records);
            let mut newest = self.newest.lock();
            places.for_each(|place| newest.offer(place));
        }
        Ok(earliest)
    }
}

/// The places of the records that a consumer returns for these.
fn places(records: Vec<UserRecord>, range: &HashRange, whole: bool) -> impl Iterator<Item = Place> {
    let (mut batch, mut place) = (None, 0);
    records.into_iter().flat_map(move |record| {
        let (index, shard, arrived) = (record.sequence_number.raft_index(), record.shard, record.arrived);
        if batch.replace(index) != Some(index) {
            place = 0;
        }
        let packed = if whole { None } else { record.parts(range) };
        let count = packed.map_or(1, |packed| packed.records.len() as u32);
        let first = place;
        place += count;
        (first..place).map(move |place| (arrived, shard, index, place))
    })
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn the_newest_of_all_shards_are_kept_however_they_come(
            mut all in proptest::collection::btree_set((0_u64..50, 0_u32..3, 0_u64..9, 0_u32..4), 0..60),
            wanted in 1_usize..30,
        ) {
            let mut newest = Newest { wanted, places: BinaryHeap::new() };
            let place = |(arrived, shard, index, place)| (UnixMillis(arrived), ShardId(shard), index, place);
            all.iter().copied().rev().for_each(|found| newest.offer(place(found)));
            let kept: Vec<_> = newest.places.clone().into_sorted_vec().into_iter().map(|Reverse(place)| place).collect();
            while all.len() > wanted {
                all.pop_first();
            }
            prop_assert_eq!(kept, all.iter().copied().rev().map(place).collect::<Vec<_>>());
        }
    }
}
