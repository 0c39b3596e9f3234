//! Checks by their names and sizes whether objects cover what the shards have tiered. Pure, and without memory for an object.

use std::collections::BTreeMap;

use thalweg_backup::tiered::{Listed, ShardKey};
use thalweg_proto::v1::TieredShard;
use thalweg_shard::read::ColdError;

use crate::storage::Storage;

/// Takes the objects of each shard in the order of their ends.
pub(crate) struct Audit(BTreeMap<ShardKey, Covered>);

struct Covered {
    /// Whole objects have all indexes from the horizon up to this one.
    until: u64,
    wanted: u64,
    /// What the first object beyond `until` shows.
    flaw: Option<Flaw>,
}

/// The first damage of a shard.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Flaw {
    Missing { next: u64 },
    WrongSize(Box<Listed>),
}

/// The shards with damage.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Findings(Vec<(ShardKey, Flaw)>);

impl Audit {
    /// The shards must have been asked before the listing began.
    pub(crate) fn new(shards: &BTreeMap<ShardKey, TieredShard>) -> Audit {
        let covered = |shard: &TieredShard| Covered { until: shard.horizon, wanted: shard.next_index, flaw: None };
        Audit(shards.iter().map(|(key, shard)| (*key, covered(shard))).collect())
    }

    pub(crate) fn add(&mut self, listed: &Listed) {
        let object = &listed.object;
        let Some(covered) = self.0.get_mut(&listed.shard).filter(|covered| object.next > covered.until) else { return };
        if object.first > covered.until {
            covered.flaw.get_or_insert(Flaw::Missing { next: object.first.min(covered.wanted) });
        } else if listed.bytes != object.bytes {
            covered.flaw.get_or_insert(Flaw::WrongSize(Box::new(listed.clone())));
        } else {
            (covered.until, covered.flaw) = (object.next, None);
        }
    }

    pub(crate) fn finish(self) -> Findings {
        let damaged = self.0.into_iter().filter(|(_, covered)| covered.until < covered.wanted);
        let flaw = |covered: Covered| covered.flaw.unwrap_or(Flaw::Missing { next: covered.wanted });
        Findings(damaged.map(|(shard, covered)| (shard, flaw(covered))).collect())
    }
}

impl Findings {
    /// The first damaged object, as a reader would name it.
    pub(crate) fn first(&self, storage: &Storage) -> Option<(String, String)> {
        let (name, what) = match self.0.first()? {
            (shard, Flaw::Missing { next }) => (storage.objects.name_ending_at(*shard, *next), "is missing".to_owned()),
            (shard, Flaw::WrongSize(listed)) => (storage.objects.name(*shard, &listed.object), listed.wrong_size()),
        };
        Some((storage.address(&name), what))
    }

    /// A text for operators.
    pub(crate) fn describe(&self, storage: &Storage) -> Option<String> {
        let (object, what) = self.first(storage)?;
        let others =
            if self.0.len() > 1 { format!("; {} shards have such damage", self.0.len()) } else { String::new() };
        Some(format!("{}{others}", ColdError::Damaged { object, what, last_arrived: None }))
    }
}

#[cfg(test)]
mod tests {
    use thalweg_backup::tiered::TieredObject;
    use thalweg_types::{ShardId, StreamId, UnixMillis};

    use super::*;

    const SHARD: ShardKey = (StreamId(1), ShardId(0));

    fn listed(first: u64, next: u64, bytes: u64) -> Listed {
        let arrived = UnixMillis(next);
        let object = TieredObject {
            next,
            first,
            arrived,
            epoch: 1,
            records_before: 0,
            records: 1,
            bytes_before: 0,
            bytes: 9,
            sha256: [0; 32],
        };
        Listed { shard: SHARD, object, bytes }
    }

    /// Of a shard that has tiered the indexes from 15 up to 40.
    fn flaw(objects: &[Listed]) -> Option<Flaw> {
        let shard = TieredShard { horizon: 15, next_index: 40, ..TieredShard::default() };
        let mut audit = Audit::new(&BTreeMap::from([(SHARD, shard)]));
        objects.iter().for_each(|listed| audit.add(listed));
        audit.finish().0.pop().map(|(_, flaw)| flaw)
    }

    #[test]
    fn expired_and_overlapping_objects_are_no_damage() {
        assert_eq!(
            flaw(&[listed(1, 5, 9), listed(10, 20, 9), listed(20, 25, 3), listed(20, 40, 9), listed(50, 60, 9)]),
            None
        );
    }

    #[test]
    fn the_first_missing_or_cut_object_is_named() {
        assert_eq!(flaw(&[]), Some(Flaw::Missing { next: 40 }));
        assert_eq!(flaw(&[listed(20, 40, 9)]), Some(Flaw::Missing { next: 20 }));
        assert_eq!(flaw(&[listed(10, 20, 9), listed(25, 30, 9), listed(35, 40, 9)]), Some(Flaw::Missing { next: 25 }));
        let cut = listed(20, 30, 8);
        assert_eq!(flaw(&[listed(10, 20, 9), cut.clone(), listed(30, 40, 9)]), Some(Flaw::WrongSize(Box::new(cut))));
    }
}
