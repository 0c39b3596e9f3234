//! The part of a shard that a backup names instead of copying it: a range of log indexes that tiered objects at the same
//! location have. A range takes the same room however many objects there are.

mod coverage;

use std::collections::BTreeMap;
use std::ops::Range;

use bytes::Bytes;
use futures::{Stream, TryStreamExt};
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
use thalweg_catalog::LostObject;
use thalweg_client::backup::{LOAD_BYTES_MAX, StoredBatch};
use thalweg_memory::Reservation;
use thalweg_types::{BatchOffsets, Partition, UnixMillis};

use super::{Listed, NAMES_LEFT_MIN, ShardKey, Table, TierStore, TieredObject};
use crate::Memory;
use crate::location::{Store, StoreError};
use crate::store::content_or_damage;
pub(crate) use coverage::Coverage;

/// More objects than interrupted uploads leave at one index.
const PAGE_NAMES: usize = 64;

/// The tiered records of one shard in a backup.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct TieredPart {
    /// The cluster's folder.
    pub(crate) folder: String,
    pub(crate) first_index: u64,
    pub(crate) next_index: u64,
    /// Of the objects. The first one may have older records too.
    pub(crate) records: u64,
    pub(crate) bytes: u64,
    /// What the name of the first object says. It tells how many records a missing object had.
    records_before: u64,
    /// When its last batch arrived. Later objects with its indexes are of a cluster that was set back.
    pub(crate) last_arrived: UnixMillis,
    /// Lost objects that an operator has abandoned. Their records are not counted, and readers skip them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    gaps: Vec<Gap>,
}

/// The log indexes of an abandoned object.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Gap {
    first_index: u64,
    next_index: u64,
    records: u64,
}

impl Gap {
    fn of(lost: &LostObject) -> Gap {
        Gap { first_index: lost.first_index, next_index: lost.next_index, records: lost.records }
    }
}

/// One object of a part, or a gap.
pub(crate) struct TieredRead {
    /// Its name within the location.
    pub(crate) name: String,
    /// Where the next one continues.
    next: Progress,
    /// The records that it should have. Each record of the part is counted by one read only.
    pub(crate) records: u64,
    pub(crate) bytes: u64,
    /// Its intact batches from the wanted index on, with the number of their records.
    pub(crate) batches: Vec<(StoredBatch, usize)>,
    /// What is wrong with it.
    pub(crate) damage: Option<String>,
    pub(crate) memory: Reservation,
}

/// How far a part has been read.
#[derive(Clone, Copy)]
struct Progress {
    index: u64,
    records_before: u64,
}

impl Progress {
    fn after(object: &TieredObject) -> Progress {
        Progress { index: object.next, records_before: object.records_before + object.records }
    }
}

impl TieredRead {
    /// Adds the batches from the index `from` on that only `other` contains. If there are any, the read ends with `other` at
    /// the latest, which bounds its size.
    fn complete_with(&mut self, from: u64, other: &TieredObject, batches: Vec<(StoredBatch, usize)>) {
        let is_lacking = |index: u64| {
            (from..self.next.index).contains(&index)
                && self.batches.binary_search_by_key(&index, |(stored, _)| stored.index).is_err()
        };
        // The copies let the rest of the other object be freed.
        let copy = |(stored, records): (StoredBatch, usize)| {
            (StoredBatch { batch: Bytes::copy_from_slice(&stored.batch), ..stored }, records)
        };
        let lacking = Vec::from_iter(batches.into_iter().filter(|(stored, _)| is_lacking(stored.index)).map(copy));
        if lacking.is_empty() {
            return;
        }
        let older_records = self.records - self.batch_records();
        if other.next < self.next.index {
            self.next = Progress::after(other);
        }
        self.batches.extend(lacking);
        self.batches.retain(|(stored, _)| stored.index < self.next.index);
        self.batches.sort_by_key(|(stored, _)| stored.index);
        self.records = older_records + self.batch_records();
    }

    fn batch_records(&self) -> u64 {
        count_records(&self.batches)
    }

    /// Treats the batches whose offsets earlier batches have used as damaged, because a shard would ignore them. `ends` has
    /// the offset after the last record of each partition so far.
    fn remove_repeated_offsets(&mut self, ends: &mut BTreeMap<Partition, u64>) {
        let records = self.batch_records();
        self.batches.retain(|(stored, _)| {
            let runs = || BatchOffsets::of(&stored.batch).unwrap_or_default().runs().filter(|run| run.records > 0);
            let is_new = runs().all(|run| ends.get(&run.partition).is_none_or(|end| run.first >= *end));
            if is_new {
                ends.extend(runs().map(|run| (run.partition, run.end())));
            }
            is_new
        });
        if self.damage.is_none() && self.batch_records() < records {
            self.records = records;
            self.damage = Some("a replica of release 0.3.0 gave its records the offsets of earlier records".to_owned());
        }
    }
}

fn count_records(batches: &[(StoredBatch, usize)]) -> u64 {
    batches.iter().map(|(_, records)| *records as u64).sum()
}

/// The next objects that end after `index`: a page, and more if objects with that index are near its end.
async fn objects_around(objects: &TierStore, shard: ShardKey, index: u64) -> Result<Vec<TieredObject>, StoreError> {
    let mut listing = std::pin::pin!(objects.objects_after(shard, index, PAGE_NAMES));
    let mut found = Vec::new();
    let mut wanted = PAGE_NAMES;
    while found.len() < wanted
        && let Some(Listed { object, .. }) = listing.try_next().await?
    {
        if object.first <= index {
            wanted = wanted.max(found.len() + 1 + NAMES_LEFT_MIN);
        }
        found.push(object);
    }
    Ok(found)
}

fn is_whole(listed: &Listed, index: u64) -> bool {
    listed.object.first <= index && listed.bytes == listed.object.bytes
}

async fn whole_object_at(objects: &TierStore, shard: ShardKey, index: u64) -> Result<Option<Listed>, StoreError> {
    Ok(objects.page_after(shard, index, PAGE_NAMES).await?.into_iter().find(|listed| is_whole(listed, index)))
}

impl TieredPart {
    /// The part with these indexes, if the location has its first and its last object.
    pub(crate) async fn find(
        store: &Store,
        folder: &str,
        shard: ShardKey,
        indexes: Range<u64>,
    ) -> Result<Option<TieredPart>, StoreError> {
        if indexes.is_empty() {
            return Ok(None);
        }
        let objects = TierStore::new(store.clone(), folder);
        let Some(first) = whole_object_at(&objects, shard, indexes.start).await? else { return Ok(None) };
        let mut last = objects.page_after(shard, indexes.end - 1, PAGE_NAMES).await?.into_iter();
        let last = last.find(|listed| listed.object.next == indexes.end && is_whole(listed, indexes.end));
        Ok(last.map(|Listed { object: last, .. }| TieredPart {
            folder: folder.to_owned(),
            first_index: indexes.start,
            next_index: indexes.end,
            records: (last.records_before + last.records).saturating_sub(first.object.records_before),
            bytes: (last.bytes_before + last.bytes).saturating_sub(first.object.bytes_before),
            records_before: first.object.records_before,
            last_arrived: last.arrived,
            gaps: Vec::new(),
        }))
    }

    /// The part from `first_index` to the end of `last`, without the abandoned objects in `gaps`.
    pub(super) fn between(
        folder: &str,
        first_index: u64,
        records_before: u64,
        last: &TieredObject,
        bytes: u64,
        gaps: &[LostObject],
    ) -> TieredPart {
        let abandoned: u64 = gaps.iter().map(|gap| gap.records).sum();
        TieredPart {
            folder: folder.to_owned(),
            first_index,
            next_index: last.next,
            records: (last.records_before + last.records).saturating_sub(records_before + abandoned),
            bytes,
            records_before,
            last_arrived: last.arrived,
            gaps: gaps.iter().map(Gap::of).collect(),
        }
    }

    /// Whether it skips abandoned objects.
    pub(crate) fn has_gaps(&self) -> bool {
        !self.gaps.is_empty()
    }

    /// The first position from `at` on that is not abandoned.
    fn past_gaps(&self, mut at: Progress) -> Progress {
        while let Some(gap) = self.gaps.iter().find(|gap| (gap.first_index..gap.next_index).contains(&at.index)) {
            at = Progress { index: gap.next_index, records_before: at.records_before + gap.records };
        }
        at
    }

    /// Whether the object that is deleted first still exists.
    pub(crate) async fn has_oldest(&self, store: &Store, shard: ShardKey) -> Result<bool, StoreError> {
        let oldest = self.past_gaps(Progress { index: self.first_index, records_before: 0 }).index;
        let objects = TierStore::new(store.clone(), &self.folder);
        Ok(oldest >= self.next_index || whole_object_at(&objects, shard, oldest).await?.is_some())
    }

    /// Its objects and gaps from the log index `from` on. Drop each before the next one is read.
    pub(crate) fn read_from<'a>(
        &self,
        store: &Store,
        memory: &'a Memory,
        shard: ShardKey,
        from: u64,
    ) -> impl Stream<Item = Result<TieredRead, StoreError>> + Send + use<'a> {
        let start = Progress { index: from.max(self.first_index), records_before: self.records_before };
        let reader = (self.clone(), TierStore::new(store.clone(), &self.folder));
        futures::stream::try_unfold((reader, start, BTreeMap::new()), move |(reader, at, mut ends)| async move {
            let at = reader.0.past_gaps(at);
            if at.index >= reader.0.next_index {
                return Ok(None);
            }
            let mut read = reader.0.read(&reader.1, memory, shard, at).await?;
            read.remove_repeated_offsets(&mut ends);
            let next = read.next;
            Ok(Some((read, (reader, next, ends))))
        })
    }

    async fn read(
        &self,
        objects: &TierStore,
        memory: &Memory,
        shard: ShardKey,
        at: Progress,
    ) -> Result<TieredRead, StoreError> {
        // An object with later arrivals ends beyond the part, or was written after a rollback.
        let (after, younger): (Vec<TieredObject>, Vec<TieredObject>) =
            objects_around(objects, shard, at.index).await?.into_iter().partition(|it| it.arrived <= self.last_arrived);
        let beyond = Vec::from_iter(younger.into_iter().filter(|it| it.next > self.next_index));
        let (mut having, later): (Vec<TieredObject>, Vec<TieredObject>) =
            after.into_iter().partition(|it| it.first <= at.index);
        // Those that reach further are what the shard has used. One that ends beyond the part is the last choice.
        having.sort_by_key(|it| (it.next > self.next_index, std::cmp::Reverse(it.next)));
        let reach = having.iter().map(|object| object.next).max().unwrap_or(0).min(self.next_index);
        let overlapping = || having.iter().chain(later.iter().chain(&beyond).filter(|object| object.first < reach));
        let bytes = overlapping().map(|object| object.bytes as usize).max().unwrap_or(0);
        // A second object is in memory together with the batches that are copied from it.
        let copies = if overlapping().count() > 1 { 3 } else { 1 };
        let memory = memory.reserve(bytes.saturating_mul(copies).saturating_add(bytes.min(LOAD_BYTES_MAX))).await;
        let mut best = None;
        let mut untried = having.into_iter();
        for object in untried.by_ref() {
            let (batches, damage) = batches(&object, content_or_damage(objects.get_whole(shard, &object).await)?);
            if damage.is_none() {
                best = Some((object, batches, None));
                break;
            }
            best.get_or_insert((object, batches, damage));
        }
        let abandoned: u64 = self.gaps.iter().map(|gap| gap.records).sum();
        let end = Progress { index: self.next_index, records_before: self.records_before + self.records + abandoned };
        if let Some((object, mut found, damage)) = best {
            let next = if object.next > end.index { end } else { Progress::after(&object) };
            found.retain(|(stored, _)| stored.index < next.index);
            let with_older = count_records(&found);
            found.retain(|(stored, _)| stored.index >= at.index);
            let records = match damage {
                None if at.index == self.first_index => with_older,
                None => count_records(&found),
                Some(_) if object.first == at.index && object.next == next.index => object.records,
                Some(_) => next.records_before.saturating_sub(at.records_before).min(object.records),
            };
            let name = objects.name(shard, &object);
            let mut read = TieredRead { name, next, records, bytes: object.bytes, batches: found, damage, memory };
            // An object lacks the batches that a replica of release 0.3.0 has wrongly rejected, and another may have them.
            for other in untried.chain(later).chain(beyond) {
                if read.damage.is_none()
                    && other.first < read.next.index
                    && let (found, None) = batches(&other, content_or_damage(objects.get_whole(shard, &other).await)?)
                    && self.is_of_same_log(&found)
                {
                    read.complete_with(at.index, &other, found);
                }
            }
            return Ok(read);
        }
        let later = later.iter().map(|it| Progress { index: it.first, records_before: it.records_before });
        let mut next = later.chain([end]).min_by_key(|next| next.index).unwrap_or(end);
        while let Some(gap) = self.gaps.iter().find(|gap| gap.next_index == next.index && gap.first_index > at.index) {
            next = Progress { index: gap.first_index, records_before: next.records_before.saturating_sub(gap.records) };
        }
        Ok(TieredRead {
            name: objects.name_ending_at(shard, next.index),
            next,
            records: next.records_before.saturating_sub(at.records_before),
            bytes: 0,
            batches: Vec::new(),
            damage: Some("it is missing".to_owned()),
            memory,
        })
    }

    /// Whether the batches with indexes of the part arrived in time for it. Those written after a rollback are later.
    fn is_of_same_log(&self, batches: &[(StoredBatch, usize)]) -> bool {
        batches.iter().all(|(stored, _)| stored.index >= self.next_index || stored.arrived <= self.last_arrived)
    }
}

/// The batches of the intact blocks of an object, and what is wrong with it.
fn batches(object: &TieredObject, content: Result<Bytes, String>) -> (Vec<(StoredBatch, usize)>, Option<String>) {
    let content = match content {
        Ok(content) => content,
        Err(damage) => return (Vec::new(), Some(damage)),
    };
    let decoded = || {
        if content.len() as u64 != object.bytes {
            return Err(format!("it has {} bytes instead of {}", content.len(), object.bytes));
        }
        let mut batches = Vec::new();
        for block in Table::decode(object, &content)?.0 {
            let read = block.decode(&content.slice(block.bytes.start as usize..block.bytes.end as usize))?;
            batches.extend(read.into_iter().map(|(facts, batch)| {
                (StoredBatch { index: facts.index, arrived: facts.arrived, batch }, facts.record_count as usize)
            }));
        }
        match Sha256::digest(&content)[..] == object.sha256 {
            true => Ok(batches),
            false => Err("its SHA-256 does not match its name".to_owned()),
        }
    };
    match decoded() {
        Ok(batches) => (batches, None),
        Err(what) => (crate::records::salvage(object.first..object.next, &content), Some(what)),
    }
}

#[cfg(test)]
mod tests {
    use std::convert::identity;

    use thalweg_types::{BatchBuilder, Record, Run, ShardId, StreamId};

    use super::*;
    use crate::tiered::{BatchFacts, TieredWriter};

    const SHARD: ShardKey = (StreamId(1), ShardId(0));

    /// Writes an object with one record at each index. Each earlier index counts as one record too.
    async fn put(
        store: &Store,
        before: u64,
        indexes: &[u64],
        offset_of: fn(u64) -> u64,
        arrival_of: fn(u64) -> u64,
    ) -> TieredObject {
        let mut writer = TieredWriter::after(BatchFacts { index: before, ..BatchFacts::default() });
        for index in indexes.iter().copied() {
            let mut builder = BatchBuilder::with_capacity(0);
            builder.push(&Record::new("key", "value")).unwrap();
            let run = Run { partition: 0, records: 1, first: offset_of(index), latest_ms: 0 };
            let batch = builder.finish().unwrap().with_offsets(&[run], &[0]).unwrap();
            writer.push(&StoredBatch { index, arrived: UnixMillis(arrival_of(index)), batch }).unwrap();
        }
        let (object, content) = writer.finish();
        let object = TieredObject { records_before: before, ..object };
        TierStore::new(store.clone(), "c").put(SHARD, &object, content).await.unwrap();
        object
    }

    /// The indexes that a restore reads up to the end of `last`, and the number of records that it reports as damaged.
    /// The total that it reports must be the sum of both.
    async fn read_until(store: &Store, last: &TieredObject) -> (Vec<u64>, u64) {
        let memory = Memory::of_command();
        let part = TieredPart::between("c", 1, 0, last, 0, &[]);
        let mut reads = std::pin::pin!(part.read_from(store, &memory, SHARD, 0));
        let (mut indexes, mut damaged, mut total) = (Vec::new(), 0, 0);
        while let Some(read) = reads.try_next().await.unwrap() {
            indexes.extend(read.batches.iter().map(|(stored, _)| stored.index));
            damaged += read.damage.as_ref().map_or(0, |_| read.records - read.batch_records());
            total += read.records;
        }
        assert_eq!(total, indexes.len() as u64 + damaged, "the total of {indexes:?}");
        (indexes, damaged)
    }

    /// Reads all of these objects, each of which is given as the index before it and the indexes of its batches.
    /// `offset_of` gives the record at an index its offset.
    async fn restored(stored: &[(u64, &[u64])], offset_of: fn(u64) -> u64) -> (Vec<u64>, u64) {
        let store = Store::in_memory();
        let mut names = Vec::new();
        for (before, indexes) in stored {
            names.push(put(&store, *before, indexes, offset_of, identity).await);
        }
        read_until(&store, names.iter().max().unwrap()).await
    }

    #[tokio::test]
    async fn an_object_that_ends_beyond_the_part_completes_it() {
        let arrivals: [fn(u64) -> u64; 2] = [identity, |_| 7];
        for arrival_of in arrivals {
            let store = Store::in_memory();
            let last = put(&store, 0, &[1, 4], identity, arrival_of).await;
            put(&store, 0, &[1, 2, 3, 4, 5, 6], identity, arrival_of).await;
            assert_eq!(read_until(&store, &last).await, (vec![1, 2, 3, 4], 0));
        }
    }

    #[tokio::test]
    async fn an_object_of_a_cluster_that_was_set_back_does_not_complete_the_part() {
        let store = Store::in_memory();
        let last = put(&store, 0, &[1, 4], identity, identity).await;
        put(&store, 0, &[2, 3, 5], identity, |index| index + 100).await;
        assert_eq!(read_until(&store, &last).await, (vec![1, 4], 0));
    }

    #[tokio::test]
    async fn the_end_of_a_listing_does_not_separate_objects_that_overlap() {
        let store = Store::in_memory();
        let end = PAGE_NAMES as u64 + 2;
        put(&store, 0, &[1], identity, identity).await;
        for index in 3..end - 1 {
            put(&store, index - 1, &[index], identity, identity).await;
        }
        // This is the last name in the first listing.
        put(&store, 0, &[1, end], identity, identity).await;
        put(&store, end - 2, &[end - 1], identity, identity).await;
        let all = Vec::from_iter(1..=end + 1);
        let last = put(&store, 0, &all, identity, identity).await;
        assert_eq!(read_until(&store, &last).await, (all, 0));
    }

    #[tokio::test]
    async fn records_that_two_objects_have_are_counted_once() {
        assert_eq!(restored(&[(0, &[1, 2, 3]), (1, &[2, 3, 4, 5])], identity).await, (vec![1, 2, 3, 4, 5], 0));

        let store = Store::in_memory();
        put(&store, 0, &[1, 2, 3], identity, identity).await;
        let last = put(&store, 1, &[2, 3, 4, 5], identity, identity).await;
        TierStore::new(store.clone(), "c").put(SHARD, &last, Vec::new()).await.unwrap();
        assert_eq!(read_until(&store, &last).await, (vec![1, 2, 3], 2));
    }

    #[tokio::test]
    async fn an_object_that_lacks_batches_is_completed_from_those_that_overlap_it() {
        for incomplete in [&[6][..], &[1, 2, 6], &[2, 5], &[2], &[1, 2, 3, 4, 6]] {
            let read = restored(&[(0, &[1, 2]), (2, &[3, 4]), (4, &[5, 6]), (0, incomplete)], |index| index).await;
            assert_eq!(read, (vec![1, 2, 3, 4, 5, 6], 0), "next to an object with {incomplete:?}");
        }
    }

    #[tokio::test]
    async fn a_record_that_repeats_the_offset_of_one_in_an_overlapping_object_is_reported() {
        // The replica that lacked index 2 gave its offset to the record at index 3.
        let offset_of = |index| if index < 3 { index } else { index - 1 };
        assert_eq!(restored(&[(0, &[1, 2]), (0, &[1, 3, 4])], offset_of).await, (vec![1, 2, 4], 1));
    }
}
