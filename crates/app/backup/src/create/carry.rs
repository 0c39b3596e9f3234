//! What a backup keeps of a shard that it cannot copy: the shard's entry in an earlier copy of the stream. Pure.
//!
//! Holds: a carried shard never has fewer records than the earlier copy, and never claims to be complete for longer than
//! that copy was. In a scheduled backup, no shard gets new records while one of its ancestors may lack some, because a
//! standby would then have later records of a partition key without the earlier ones.

use std::collections::BTreeSet;

use thalweg_catalog::ShardDefinition;
use thalweg_client::{ConsumerGroup, ShardId, StreamDefinition};

use crate::manifest::{ShardContent, StreamContent};
use crate::scheduled::previous::Previous;

/// An earlier copy of a stream.
#[derive(Clone, Copy)]
pub(super) struct Earlier<'a> {
    pub(super) content: &'a StreamContent,
    /// When the backup with that copy began.
    pub(super) began_ms: u64,
    /// Whether its objects are known to exist and to belong to the logs of this cluster.
    pub(super) is_trusted: bool,
}

impl<'a> Earlier<'a> {
    /// The copy of a stream in the previous scheduled backup.
    pub(super) fn in_previous(previous: Option<&'a Previous>, stream: &StreamDefinition) -> Option<Earlier<'a>> {
        let previous = previous?;
        let content = &previous.streams.get(&stream.id)?.content;
        let earlier = Earlier { content, began_ms: previous.backup.created_ms, is_trusted: previous.is_trusted() };
        earlier.is_of(stream).then_some(earlier)
    }

    /// Whether it is a copy of this stream. After a rollback of the disks, another stream may get the same id.
    pub(super) fn is_of(&self, stream: &StreamDefinition) -> bool {
        let earlier = &self.content.definition;
        (earlier.id, &earlier.name, earlier.created_at) == (stream.id, &stream.name, stream.created_at)
    }

    pub(super) fn shard(&self, id: ShardId) -> Option<&'a ShardContent> {
        let shards = &self.content.shards;
        shards.binary_search_by_key(&id, |shard| shard.shard).ok().map(|at| &shards[at])
    }

    /// The entry of a shard of `current`, with the positions that its readers had in this copy.
    pub(super) fn with_positions(&self, mut entry: ShardContent, current: &StreamContent) -> ShardContent {
        let Some(old) = self.shard(entry.shard) else { return entry };
        let is_same = |name: &str| self.has_same_reader(current, name, old.shard);
        entry.positions = old.positions.iter().filter(|position| is_same(&position.group)).cloned().collect();
        entry.commits = old.commits.iter().filter(|commits| is_same(&commits.group)).cloned().collect();
        entry.jobs = old.jobs.iter().filter(|job| is_same(&job.cursor.group)).cloned().collect();
        entry
    }

    /// Whether a shard with commits has been deleted since. In a compacted topic, its children have taken them over.
    pub(super) fn has_lost_commits(&self, current: &StreamContent) -> bool {
        let current = Earlier { content: current, ..*self };
        self.content.shards.iter().any(|old| !old.commits.is_empty() && current.shard(old.shard).is_none())
    }

    /// Whether a group or job has been moved or created again since.
    pub(super) fn has_moved_reader(&self, current: &StreamContent) -> bool {
        readers(current).any(|new| {
            let old = readers(self.content).find(|old| old.name == new.name);
            old.is_some_and(|old| old.generation != new.generation || old.shard_starts != new.shard_starts)
        })
    }

    /// Whether records that a Kafka group had not committed have been deleted since. Kafka Streams deletes the records of
    /// its repartition topics once it has processed them, so their start offsets stand for output like a commit.
    pub(super) fn has_purged_input(&self, current: &StreamContent) -> bool {
        let has_group = self.content.definition.groups.iter().any(|group| group.is_kafka);
        let is_purged = |new: &ShardContent| {
            let old = self.shard(new.shard);
            let mut raised = new
                .start_offsets
                .iter()
                .filter(|(at, start)| old.and_then(|old| old.start_offsets.get(*at)) < Some(*start));
            let commits = old.map_or(&[][..], |old| &old.commits);
            raised.any(|(at, start)| commits.is_empty() || commits.iter().any(|it| it.offsets.get(at) < Some(start)))
        };
        has_group && current.shards.iter().filter(|shard| shard.complete_until_ms.is_none()).any(is_purged)
    }

    /// Whether its position of a group or job applies to `current`. A group that was reset or created again must not get
    /// the position of its predecessor.
    fn has_same_reader(&self, current: &StreamContent, name: &str, shard: ShardId) -> bool {
        generation(self.content, name, shard).is_some_and(|old| generation(current, name, shard) == Some(old))
    }

    /// Where the partitions of a shard ended in this copy.
    pub(super) fn end_offsets(&self, id: ShardId) -> Option<Vec<u64>> {
        let shard = self.content.definition.shards.iter().find(|shard| shard.id == id)?;
        Some(shard.offsets.saved_ends.clone())
    }

    /// The entry of a shard, if a backup may use its objects without listing them.
    pub(super) fn trusted(&self, id: ShardId) -> Option<&'a ShardContent> {
        self.shard(id).filter(|shard| self.is_trusted && shard.complete_until_ms.is_none())
    }
}

/// The time up to which the earlier copy has all records of a shard. A shard that it lacks was opened after it began.
fn complete_until_ms(earlier: Option<Earlier<'_>>, stream: &StreamDefinition, id: ShardId) -> u64 {
    let Some(earlier) = earlier else { return stream.created_at.0 };
    earlier.shard(id).and_then(|shard| shard.complete_until_ms).unwrap_or(earlier.began_ms)
}

/// The entry of a shard whose copy has failed. `attempt` has the records that were copied before the failure.
pub(super) fn carried(attempt: ShardContent, earlier: Option<Earlier<'_>>, stream: &StreamContent) -> ShardContent {
    let id = attempt.shard;
    let until_ms = complete_until_ms(earlier, &stream.definition, id);
    let complete_until_ms = Some(attempt.complete_until_ms.map_or(until_ms, |hole_ms| hole_ms.min(until_ms)));
    let Some((earlier, old)) = earlier.and_then(|earlier| Some((earlier, earlier.shard(id)?))) else {
        return ShardContent { complete_until_ms, ..attempt };
    };
    let mut carried = if attempt.next_index > old.next_index && !attempt.lacks_base() { attempt } else { old.clone() };
    carried.complete_until_ms = complete_until_ms;
    carried.start_offsets.clone_from(&old.start_offsets);
    earlier.with_positions(carried, stream)
}

/// The groups and the jobs of a stream.
pub(super) fn readers(content: &StreamContent) -> impl Iterator<Item = &ConsumerGroup> {
    content.definition.groups.iter().chain(content.jobs.iter().flatten().map(|job| &job.group))
}

/// The generation that a group or job has in a shard.
fn generation(content: &StreamContent, name: &str, shard: ShardId) -> Option<u64> {
    Some(readers(content).find(|group| group.name == name)?.generation_in(shard))
}

/// Whether the earlier copy has all records that a shard will ever have.
pub(super) fn has_all(earlier: Option<Earlier<'_>>, stream: &StreamDefinition, shard: &ShardDefinition) -> bool {
    shard.closed.is_some_and(|closed| closed.at.0 < complete_until_ms(earlier, stream, shard.id))
}

/// The shards that must not get new records, because an ancestor among `failed` may lack some of its own.
pub(super) fn held_back(
    failed: &BTreeSet<ShardId>,
    earlier: Option<Earlier<'_>>,
    stream: &StreamDefinition,
) -> BTreeSet<ShardId> {
    let (mut incomplete, mut held) = (BTreeSet::new(), BTreeSet::new());
    // Children have higher ids than their parents.
    for shard in &stream.shards {
        let is_held = shard.parents.iter().any(|parent| incomplete.contains(parent));
        if is_held {
            held.insert(shard.id);
        }
        if is_held || failed.contains(&shard.id) && !has_all(earlier, stream, shard) {
            incomplete.insert(shard.id);
        }
    }
    held
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use thalweg_catalog::ShardClosing;
    use thalweg_client::backup::GroupPosition;
    use thalweg_types::{HashRange, SequenceNumber, StreamId, UnixMillis};

    use super::*;
    use crate::compacted::compacted_test::entry;

    /// A stream that was created at 5. Each shard is the child of the one before it, which was closed at 100, 200, …
    fn stream(shards: u32, group_generation: u64) -> StreamContent {
        let definition = json!({
            "id": 1, "name": "orders", "retention_hours": 24, "replication": 1, "durability": "fsync",
            "record_bytes_max": 1000, "created_at": 5, "trimmed_until": 0, "shards": [],
        });
        let mut definition: StreamDefinition = serde_json::from_value(definition).unwrap();
        let shard = |id: u32| {
            let at = UnixMillis(u64::from(id + 1) * 100);
            let ending = SequenceNumber::new(UnixMillis(0), ShardId(id), 9, 0, at);
            ShardDefinition {
                id: ShardId(id),
                range: HashRange::FULL,
                parents: id.checked_sub(1).map(ShardId).into_iter().collect(),
                created_at: UnixMillis(0),
                opened_at: UnixMillis(0),
                closed: (id + 1 < shards).then_some(ShardClosing { ending, at }),
                offsets: Default::default(),
            }
        };
        definition.shards = (0..shards).map(shard).collect();
        let group = json!({"name": "billing", "generation": group_generation, "start": thalweg_catalog::GroupStart::TrimHorizon, "created_at": 5});
        definition.groups = vec![serde_json::from_value(group).unwrap()];
        let position = GroupPosition { group: "billing".to_owned(), token: 1, done: None, finished: false };
        let content = |id| ShardContent { positions: vec![position.clone()], ..until(id, 10) };
        StreamContent::new("c".to_owned(), StreamId(1), definition, (0..shards).map(content).collect())
    }

    fn until(shard: u32, next_index: u64) -> ShardContent {
        ShardContent { next_index, ..ShardContent::empty(ShardId(shard)) }
    }

    fn at(content: &StreamContent, began_ms: u64) -> Option<Earlier<'_>> {
        Some(Earlier { content, began_ms, is_trusted: true })
    }

    #[test]
    fn a_carried_shard_keeps_the_longer_copy_and_the_time_of_its_last_complete_one() {
        let mut content = stream(1, 1);
        for (began_ms, copied_until, expected) in [(50, 2, 10), (60, 20, 20), (70, 15, 20)] {
            let shard = carried(until(0, copied_until), at(&content, began_ms), &content);
            assert_eq!((shard.next_index, shard.complete_until_ms, shard.positions.len()), (expected, Some(50), 1));
            content.shards = vec![shard];
        }
        assert_eq!(carried(until(0, 2), None, &content).complete_until_ms, Some(5), "it was never copied");
        assert!(at(&content, 80).unwrap().trusted(ShardId(0)).is_none());
    }

    #[test]
    fn a_longer_copy_replaces_the_earlier_one_only_with_its_whole_base() {
        let content = stream(1, 1);
        let kept = |copied_until| carried(entry(0, 10..copied_until), at(&content, 50), &content).next_index;
        assert_eq!([kept(14), kept(15)], [10, 15]);
    }

    #[test]
    fn a_group_that_was_created_again_does_not_inherit_a_position() {
        assert_eq!(carried(until(0, 2), at(&stream(1, 1), 50), &stream(1, 2)).positions, []);
    }

    #[test]
    fn descendants_wait_only_for_a_parent_whose_copy_may_lack_records() {
        let content = stream(3, 1);
        let held = |began_ms| held_back(&[ShardId(0)].into(), at(&content, began_ms), &content.definition);
        assert_eq!([held(99), held(101)], [[ShardId(1), ShardId(2)].into(), BTreeSet::new()]);
    }
}
