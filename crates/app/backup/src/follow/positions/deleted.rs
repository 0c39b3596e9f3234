//! Whether a reader has processed records between two of its positions that have since been deleted. Pure.
//!
//! Holds: in doubt, it has. Deliveries are ignored, because their output is outside the cluster.

use std::collections::BTreeMap;

use thalweg_client::backup::{GroupPosition, JobKind};

use super::{InShard, Positions};
use crate::manifest::ShardContent;

/// The deleted records of a shard.
pub(crate) struct Deleted<'a> {
    /// They are below this log index.
    pub(crate) index: u64,
    /// They are below these offsets, by partition. `None` if the offsets are unknown.
    pub(crate) offsets: Option<&'a BTreeMap<u32, u64>>,
}

impl Deleted<'_> {
    pub(crate) fn was_read_between(&self, old: &ShardContent, new: &ShardContent) -> bool {
        self.was_read(&InShard::of(old), &InShard::of(new))
    }

    fn was_read(&self, old: &InShard, new: &InShard) -> bool {
        let resumed = old.resume_points();
        let by_cursor = new.resume_points().into_iter().any(|(reader, reached)| {
            let from = resumed.get(reader).copied().unwrap_or_default();
            from < reached && from.0 < self.index
        });
        let by_commit = new.commits.iter().any(|commits| {
            let earlier = old.commits.iter().find(|earlier| earlier.group == commits.group);
            commits.offsets.iter().any(|(partition, reached)| {
                let from = earlier.and_then(|earlier| earlier.offsets.get(partition)).unwrap_or(&0);
                from < reached && self.offsets.is_none_or(|offsets| Some(from) < offsets.get(partition))
            })
        });
        by_cursor || by_commit
    }
}

impl InShard {
    /// For each group and job: the log index and the record within that batch from which it needs the shard.
    fn resume_points(&self) -> BTreeMap<&str, (u64, u32)> {
        let after = |cursor: &GroupPosition| match cursor.finished {
            true => (u64::MAX, 0),
            false => cursor.done.map_or((0, 0), |done| (done.raft_index(), done.record() + 1)),
        };
        let mut points = BTreeMap::from_iter(self.groups.iter().map(|cursor| (cursor.group.as_str(), after(cursor))));
        for job in self.jobs.iter().filter(|job| !job.cursor.group.starts_with(&JobKind::Deliver.group_name(""))) {
            let point = job.queue.as_ref().map_or(after(&job.cursor), |queue| {
                queue.open.iter().filter(|open| open.dead.is_none()).map(|open| open.at).fold(queue.next, Ord::min)
            });
            points.insert(&job.cursor.group, point);
        }
        points
    }
}

impl Positions {
    /// Sets [`lacks_input`](Self::lacks_input) in the fallback to the `current` positions. It needs feature level 6.
    pub fn note_deleted_input(&mut self, current: &Positions) {
        let Some(fallback) = self.fallback.as_mut().map(|fallback| &mut fallback.positions) else { return };
        let was_read = self.shards.iter().zip(fallback.shards.values()).any(|((id, new), old)| {
            let deleted = match current.shards.get(id).is_some_and(|known| known.first_index < new.first_index) {
                true => Deleted { index: new.first_index, offsets: None },
                false => Deleted { index: 0, offsets: Some(&new.start_offsets) },
            };
            deleted.was_read(old, new)
        });
        fallback.lacks_input = was_read || current.lacks_input;
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use thalweg_client::ShardId;

    use super::super::rewind::tests::readers;
    use super::*;

    /// A group, a Kafka group, a trigger and a queue at `index`, each alone, and then a delivery.
    fn each_reader(index: u64) -> [InShard; 5] {
        let InShard { groups, commits, jobs, .. } = readers(0, index, index).shards.remove(&ShardId(0)).unwrap();
        let job = |nth: usize| InShard { jobs: vec![jobs[nth].clone()], ..InShard::default() };
        [InShard { groups, ..InShard::default() }, InShard { commits, ..InShard::default() }, job(1), job(2), job(0)]
    }

    proptest! {
        #[test]
        fn only_a_reader_that_moves_on_from_a_deleted_record_has_read_it(old in 2..9u64, new in 2..9u64, index in 2..9u64) {
            let offsets = BTreeMap::from([(3, index)]);
            let deleted = Deleted { index, offsets: Some(&offsets) };
            for (nth, (before, after)) in each_reader(old).iter().zip(&each_reader(new)).enumerate() {
                prop_assert_eq!(deleted.was_read(before, after), nth < 4 && old < new && old < index);
            }
        }
    }
}
