//! Checks by their names and sizes whether objects cover what the shards have tiered. Pure. It keeps one object per shard
//! and a bounded number of holes in memory.

use std::collections::BTreeMap;
use std::ops::Range;

use thalweg_backup::tiered::{Listed, ShardKey, TieredObject};
use thalweg_catalog::{Catalog, LostObject};
use thalweg_proto::v1::TieredShard;
use thalweg_types::UnixMillis;

pub(crate) const MISSING: &str = "is missing";
/// Beyond this many holes in all shards, an audit keeps only the first hole of each further shard.
const HOLES_MAX: usize = 10_000;
/// No record has a lower log index.
const FIRST_INDEX: u64 = 2;

/// Takes the objects of each shard in the order of their ends.
pub(crate) struct Audit {
    shards: BTreeMap<ShardKey, Covered>,
    holes: usize,
}

struct Covered {
    shard: TieredShard,
    /// Every index from the horizon up to this one is in a whole object or in a hole.
    until: u64,
    /// The last object so far.
    last: Option<TieredObject>,
    holes: Vec<Hole>,
}

/// Log indexes that no whole object has.
struct Hole {
    indexes: Range<u64>,
    before: Option<TieredObject>,
    /// The object after the hole, or the one that has its indexes and cannot be read.
    next: Option<Listed>,
}

/// A lost object that has not been abandoned.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Finding {
    pub(crate) shard: ShardKey,
    pub(crate) lost: LostObject,
    /// If `lost.until` is only an upper bound: the following object, whose table has the exact time.
    pub(crate) following: Option<TieredObject>,
}

impl Audit {
    /// The shards must have been queried before the listing began.
    pub(crate) fn new(shards: &BTreeMap<ShardKey, TieredShard>) -> Audit {
        let covered =
            |shard: &TieredShard| Covered { shard: *shard, until: shard.horizon, last: None, holes: Vec::new() };
        Audit { shards: shards.iter().map(|(key, shard)| (*key, covered(shard))).collect(), holes: 0 }
    }

    pub(crate) fn add(&mut self, listed: &Listed) {
        let Some(covered) = self.shards.get_mut(&listed.shard) else { return };
        let object = &listed.object;
        let is_whole = listed.problem().is_none();
        if is_whole {
            // An object that an interrupted upload has left may overlap others.
            covered.holes.retain(|hole| hole.indexes.start < object.first);
            if let Some(hole) = covered.holes.last_mut().filter(|hole| hole.indexes.end > object.first) {
                (hole.indexes.end, hole.next) = (object.first, Some(listed.clone()));
            }
        }
        let missing = covered.until..object.first;
        let cut_off = covered.until.max(object.first)..if is_whole { 0 } else { object.next };
        for indexes in [missing, cut_off].into_iter().filter(|indexes| !indexes.is_empty()) {
            if self.holes < HOLES_MAX || covered.holes.is_empty() {
                self.holes += 1;
                covered.holes.push(Hole { indexes, before: covered.last.clone(), next: Some(listed.clone()) });
            }
        }
        covered.until = covered.until.max(object.next);
        covered.last = Some(object.clone());
    }

    /// The lost objects by shard and log index, without those that the catalog has as abandoned.
    pub(crate) fn finish(self, catalog: &Catalog) -> Vec<Finding> {
        let of_shard = |(key, covered): (ShardKey, Covered)| match catalog.stream_by_id(key.0) {
            Some(stream) => covered.findings(key, &Vec::from_iter(stream.tiering.gaps(key.1))),
            None => covered.findings(key, &[]),
        };
        self.shards.into_iter().flat_map(of_shard).collect()
    }
}

impl Covered {
    fn findings(mut self, key: ShardKey, gaps: &[&LostObject]) -> Vec<Finding> {
        self.holes.push(Hole { indexes: self.until..u64::MAX, before: self.last, next: None });
        let findings = self.holes.into_iter().filter_map(|hole| hole.finding(key, &self.shard));
        findings.flat_map(|finding| finding.without(gaps)).collect()
    }
}

impl Hole {
    fn finding(self, key: ShardKey, shard: &TieredShard) -> Option<Finding> {
        let indexes = self.indexes.start..self.indexes.end.min(shard.next_index);
        if indexes.is_empty() {
            return None;
        }
        let before = self.before.as_ref();
        let after = before.map_or(UnixMillis(0), |before| before.arrived);
        if let Some(cut_off) = self.next.as_ref().filter(|next| next.object.first <= indexes.start) {
            let lost = LostObject {
                after,
                ..lost_object(key, &cut_off.object, indexes, cut_off.problem().unwrap_or_default())
            };
            return Some(Finding { shard: key, lost, following: None });
        }
        let following = self.next.map(|next| next.object).filter(|_| indexes.end < shard.next_index);
        let (records, bytes, until) = match &following {
            Some(next) => (next.records_before, next.bytes_before, next.arrived),
            None => (shard.total_records, shard.total_bytes, UnixMillis(shard.last_arrived_ms)),
        };
        let lost = LostObject {
            shard: key.1,
            first_index: indexes.start,
            next_index: indexes.end,
            name: TieredObject::name_ending_at(indexes.end),
            problem: MISSING.to_owned(),
            records: records.saturating_sub(before.map_or(0, |before| before.records_before + before.records)),
            bytes: bytes.saturating_sub(before.map_or(0, |before| before.bytes_before + before.bytes)),
            is_exact: before.map_or(indexes.start <= FIRST_INDEX, |before| before.next == indexes.start),
            after,
            until,
            ..LostObject::default()
        };
        Some(Finding { shard: key, lost, following })
    }
}

/// Describes an object that exists, and in which these log indexes cannot be read.
pub(crate) fn lost_object(key: ShardKey, object: &TieredObject, indexes: Range<u64>, problem: String) -> LostObject {
    LostObject {
        shard: key.1,
        first_index: indexes.start,
        next_index: indexes.end,
        name: object.to_string(),
        problem,
        records: object.records,
        bytes: object.bytes,
        is_exact: indexes.start <= object.first.max(FIRST_INDEX) && indexes.end == object.next,
        until: object.arrived,
        ..LostObject::default()
    }
}

impl Finding {
    /// The parts of the finding that are in none of these gaps, which are sorted.
    fn without(self, gaps: &[&LostObject]) -> Vec<Finding> {
        let Finding { shard, lost: mut rest, following } = self;
        let whole = rest.indexes();
        let overlapping: Vec<_> = gaps.iter().filter(|gap| gap.overlaps(shard.1, &whole)).collect();
        for gap in &overlapping {
            let is_counted = gap.is_exact && whole.start <= gap.first_index;
            if is_counted {
                (rest.records, rest.bytes) =
                    (rest.records.saturating_sub(gap.records), rest.bytes.saturating_sub(gap.bytes));
            }
            rest.is_exact &= is_counted;
        }
        let mut parts = Vec::new();
        for gap in overlapping {
            let name = TieredObject::name_ending_at(gap.first_index);
            let until = if gap.after > UnixMillis(0) { gap.after } else { gap.until };
            let lost = LostObject { next_index: gap.first_index, name, until, ..rest.clone() };
            parts.push(Finding { shard, lost, following: None });
            (rest.first_index, rest.after) = (gap.next_index, gap.until);
        }
        parts.push(Finding { shard, lost: rest, following });
        parts.retain(|part| !part.lost.indexes().is_empty());
        if parts.len() > 1 {
            parts.iter_mut().for_each(|part| part.lost.is_exact = false);
        }
        parts
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use thalweg_types::{ShardId, StreamId};

    use super::*;

    const SHARD: ShardKey = (StreamId(1), ShardId(0));

    /// Each log index has one record of one byte, which arrived in the millisecond of that number.
    fn listed(first: u64, next: u64, is_whole: bool) -> Listed {
        let object = TieredObject {
            next,
            first,
            arrived: UnixMillis(next - 1),
            epoch: 1,
            records_before: first - 1,
            records: next - first,
            bytes_before: first - 1,
            bytes: next - first,
            sha256: [0; 32],
        };
        Listed { shard: SHARD, bytes: object.bytes * u64::from(is_whole), object, is_archived: false }
    }

    /// Audits a shard that has tiered the indexes from `horizon` up to 40.
    fn audit(horizon: u64, objects: &[Listed], gaps: &[&LostObject]) -> Vec<LostObject> {
        let shard = TieredShard {
            horizon,
            next_index: 40,
            total_records: 39,
            total_bytes: 39,
            last_arrived_ms: 39,
            ..TieredShard::default()
        };
        let mut audit = Audit::new(&BTreeMap::from([(SHARD, shard)]));
        objects.iter().for_each(|listed| audit.add(listed));
        let findings = audit.shards.remove(&SHARD).unwrap().findings(SHARD, gaps);
        findings.into_iter().map(|finding| finding.lost).collect()
    }

    proptest! {
        #[test]
        fn the_findings_are_exactly_the_indexes_that_are_unreadable_and_not_abandoned(
            horizon in 1..40_u64,
            objects in prop::collection::vec((1..45_u64, 1..12_u64, prop::bool::weighted(0.8)), 0..10),
            gap in (1..40_u64, 1..9_u64),
        ) {
            let mut objects = Vec::from_iter(objects.into_iter().map(|(first, length, whole)| listed(first, first + length, whole)));
            objects.sort_by(|a, b| a.object.cmp(&b.object));
            let gap = LostObject { first_index: gap.0, next_index: gap.0 + gap.1, is_abandoned: true, ..LostObject::default() };
            let has = |listed: &Listed, index: &u64| listed.bytes > 0 && (listed.object.first..listed.object.next).contains(index);
            let unreadable = (horizon..40).filter(|index| !gap.indexes().contains(index) && !objects.iter().any(|it| has(it, index)));
            let found = audit(horizon, &objects, &[&gap]).into_iter().flat_map(|lost| lost.indexes());
            prop_assert_eq!(Vec::from_iter(found), Vec::from_iter(unreadable));
        }
    }

    #[test]
    fn the_neighbours_of_a_missing_object_give_its_records() {
        let counts =
            |lost: Vec<LostObject>| Vec::from_iter(lost.iter().map(|lost| (lost.records, lost.is_exact, lost.after.0)));
        let objects = [listed(10, 20, true), listed(25, 30, true), listed(30, 34, false)];
        assert_eq!(counts(audit(1, &objects, &[])), [(9, true, 0), (5, true, 19), (4, true, 29), (6, true, 33)]);
        assert_eq!(counts(audit(5, &objects, &[]))[0], (9, false, 0), "some of them have expired");
        let gap = audit(10, &objects, &[]).remove(0);
        assert_eq!(counts(audit(10, &[listed(10, 20, true), listed(30, 40, true)], &[&gap])), [(5, true, 29)]);
    }
}
