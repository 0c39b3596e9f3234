//! Checks by names and sizes which tiered records of a shard a location has, before a backup names them.
//!
//! Holds: the resulting part counts only the records of objects that are listed, complete, readable and not known to be lost.
//! Memory grows with the number of holes, not with the number of objects.

use std::collections::BTreeMap;
use std::ops::Range;

use futures::TryStreamExt;
use thalweg_catalog::LostObject;
use thalweg_types::{ShardId, StreamId, UnixMillis};

use super::{Gap, TieredPart};
use crate::location::{Store, StoreError};
use crate::store::Found;
use crate::tiered::{RECORDS, ShardKey, TierStore, TieredObject, name};

/// The objects that cover a range of log indexes of one shard.
#[derive(Clone, Debug)]
pub(crate) struct Coverage {
    folder: String,
    shard: ShardKey,
    indexes: Range<u64>,
    /// What the cluster reports as lost within the range.
    lost: Vec<LostObject>,
    /// The first and the last object of each sequence without a hole, in order.
    runs: Vec<(TieredObject, TieredObject)>,
}

/// Tiered records that no usable object contains, and that were not abandoned.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Hole {
    pub(crate) indexes: Range<u64>,
    /// When the last batch before it arrived.
    pub(crate) after: Option<UnixMillis>,
    /// The last part of the name of the object.
    pub(crate) file: String,
    /// Such as "is missing".
    pub(crate) problem: String,
    /// Whether the cluster has noticed the loss too.
    pub(crate) is_known: bool,
}

impl Coverage {
    /// No object is known yet. `lost` are the lost objects of the whole stream.
    pub(crate) fn new(folder: &str, shard: ShardKey, indexes: Range<u64>, lost: &[LostObject]) -> Coverage {
        let lost = lost.iter().filter(|lost| lost.shard == shard.1 && overlap(&lost.indexes(), &indexes));
        Coverage { folder: folder.to_owned(), shard, lost: lost.cloned().collect(), indexes, runs: Vec::new() }
    }

    /// Lists the objects of one shard.
    pub(crate) async fn of_shard(mut self, store: &Store) -> Result<Coverage, StoreError> {
        let objects = TierStore::new(store.clone(), &self.folder);
        let folder = objects.shard_folder(RECORDS, self.shard);
        let after = folder.clone().join(name::index(self.indexes.start.saturating_add(1)));
        let mut found = store.found_after(&folder, Some(after), usize::MAX);
        while let Some(found) = found.try_next().await? {
            if let Some((_, object)) = usable(&objects, &found) {
                self.add(object);
            }
        }
        Ok(self)
    }

    /// Lists the objects of several shards of a stream with one listing.
    pub(crate) async fn of_stream(
        store: &Store,
        stream: StreamId,
        mut shards: BTreeMap<ShardId, Coverage>,
    ) -> Result<BTreeMap<ShardId, Coverage>, StoreError> {
        let Some(any) = shards.values().next() else { return Ok(shards) };
        let objects = TierStore::new(store.clone(), &any.folder);
        let mut found = store.found(&objects.root.clone().join(RECORDS).join(stream.0.to_string()));
        while let Some(found) = found.try_next().await? {
            if let Some((shard, object)) = usable(&objects, &found)
                && let Some(coverage) = shards.get_mut(&shard)
            {
                coverage.add(object);
            }
        }
        Ok(shards)
    }

    /// Objects must be added in the order of their ends. Interrupted uploads leave objects that overlap.
    fn add(&mut self, object: TieredObject) {
        let is_within = self.indexes.start < object.next && object.next <= self.indexes.end;
        if !is_within || self.lost.iter().any(|lost| overlap(&lost.indexes(), &(object.first..object.next))) {
            return;
        }
        let mut first = object.clone();
        while let Some((earlier, _)) = self.runs.pop_if(|(_, last)| last.next >= object.first) {
            if earlier.first < first.first {
                first = earlier;
            }
        }
        self.runs.push((first, object));
    }

    /// Whether the location has none of the objects.
    pub(crate) fn is_empty(&self) -> bool {
        self.runs.is_empty()
    }

    /// Whether the cluster reports no lost object in the range except those that `part` skips.
    pub(crate) fn has_same_gaps(&self, part: &TieredPart) -> bool {
        self.lost.iter().all(|lost| lost.is_abandoned) && Vec::from_iter(self.lost.iter().map(Gap::of)) == part.gaps
    }

    /// The name within the location of a file in the shard's folder.
    pub(crate) fn name_of(&self, store: &Store, file: &str) -> String {
        TierStore::new(store.clone(), &self.folder).name_of_file(self.shard, file)
    }

    /// The oldest records that are missing.
    pub(crate) fn first_hole(&self) -> Option<Hole> {
        let runs = self.runs.iter().map(|(first, last)| (first.first, last.next, last.arrived));
        let abandoned = self.lost.iter().filter(|lost| lost.is_abandoned);
        let mut covered = Vec::from_iter(runs.chain(abandoned.map(|gap| (gap.first_index, gap.next_index, gap.until))));
        covered.sort();
        let (mut next, mut after, mut end) = (self.indexes.start, None, self.indexes.end);
        for (first, covered_until, arrived) in covered {
            if first > next {
                end = first;
                break;
            }
            next = next.max(covered_until);
            after = Some(arrived);
        }
        let indexes = next..end;
        let known = self.lost.iter().find(|lost| !lost.is_abandoned && overlap(&lost.indexes(), &indexes));
        let file = known.map_or_else(|| TieredObject::name_ending_at(end), |lost| lost.name.clone());
        let problem = known.map_or("is missing or cannot be read", |lost| &lost.problem).to_owned();
        (!indexes.is_empty()).then_some(Hole { indexes, after, file, problem, is_known: known.is_some() })
    }

    /// The part that names the whole range, including its holes. `now` is later than any arrival in it.
    pub(crate) fn part(&self, now: UnixMillis) -> TieredPart {
        let records = |(first, last): &(TieredObject, TieredObject)| {
            (last.records_before + last.records).saturating_sub(first.records_before)
        };
        let bytes = |(first, last): &(TieredObject, TieredObject)| {
            (last.bytes_before + last.bytes).saturating_sub(first.bytes_before)
        };
        let last = self.runs.last().map(|(_, last)| last).filter(|last| last.next == self.indexes.end);
        TieredPart {
            folder: self.folder.clone(),
            first_index: self.indexes.start,
            next_index: self.indexes.end,
            records: self.runs.iter().map(records).sum(),
            bytes: self.runs.iter().map(bytes).sum(),
            records_before: self.runs.first().map_or(0, |(first, _)| first.records_before),
            last_arrived: last.map_or(now, |last| last.arrived),
            gaps: self.lost.iter().filter(|lost| lost.is_abandoned).map(Gap::of).collect(),
        }
    }
}

fn usable(objects: &TierStore, found: &Found) -> Option<(ShardId, TieredObject)> {
    let listed = objects.parse(found).filter(|listed| listed.bytes == listed.object.bytes && !found.is_archived)?;
    Some((listed.shard.1, listed.object))
}

fn overlap(one: &Range<u64>, other: &Range<u64>) -> bool {
    one.start < other.end && other.start < one.end
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// Each index has one record of one byte.
    fn object(first: u64, next: u64) -> TieredObject {
        TieredObject {
            next,
            first,
            arrived: UnixMillis(next),
            epoch: 1,
            records_before: first,
            records: next - first,
            bytes_before: first,
            bytes: next - first,
            sha256: [0; 32],
        }
    }

    proptest! {
        #[test]
        fn a_part_counts_exactly_the_records_that_exist_and_finds_the_first_hole(
            ranges in prop::collection::vec((0..30_u64, 1..12_u64), 0..10),
        ) {
            let mut objects = Vec::from_iter(ranges.iter().map(|(first, length)| object(*first, first + length)));
            objects.sort();
            let mut coverage = Coverage::new("a", (StreamId(1), ShardId(0)), 0..30, &[]);
            objects.iter().for_each(|object| coverage.add(object.clone()));
            let exists = |index: &u64| objects.iter().any(|it| it.next <= 30 && (it.first..it.next).contains(index));
            prop_assert_eq!(coverage.part(UnixMillis(99)).records, (0..30).filter(exists).count() as u64);
            prop_assert_eq!(coverage.first_hole().map(|hole| hole.indexes.start), (0..30).find(|index| !exists(index)));
        }
    }
}
