//! What a standby needs of backups: the newest one, and its streams shard by shard, from where the standby is.
//!
//! [`Finder`] watches a location. A [`SavedStream`] writes its new batches into loading shards, and its [`Positions`] seal
//! them without the storage.

mod finder;
mod positions;
mod succession;
mod writers;

use std::collections::BTreeMap;

pub use finder::{Finder, Newest};
use futures::TryStreamExt;
pub(crate) use positions::Deleted;
pub use positions::Positions;
use thalweg_client::{ShardId, StreamDefinition, StreamName};
pub use writers::{Writer, last_active, writers};

use crate::consistency::Rank;
use crate::location::Store;
use crate::manifest::{self, StreamContent};
use crate::shard_batches::{Reading, batches_from};
pub use crate::shard_writer::ShardTarget;
use crate::shard_writer::ShardWriter;
use crate::{BackupError, Memory, compacted};

/// One stream as a backup has it.
#[derive(Clone, Debug)]
pub struct SavedStream {
    content: StreamContent,
}

/// How far a shard was loaded. An object may end with indexes that have no batch, and is not read again for those.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LoadedUntil {
    /// The next index of the shard's log.
    log: u64,
    /// Where the objects end that were read.
    objects: u64,
    /// Whether the shard has a base, and so needs none of its ancestors.
    has_base: bool,
}

impl SavedStream {
    /// Reads the object of a stream. It fails for a compacted topic without its base, so that the standby keeps what it has.
    pub async fn read(store: &Store, name: &StreamName, sha256: &str) -> Result<SavedStream, BackupError> {
        let content = manifest::read_stream_object(store, name, sha256).await?;
        match compacted::without_base(&content).first() {
            Some(shard) => Err(compacted::missing_base(*shard)),
            None => Ok(SavedStream { content }),
        }
    }

    /// Its definition, with its jobs.
    pub fn definition(&self) -> StreamDefinition {
        let mut definition = self.content.definition.clone();
        definition.groups.extend(self.content.jobs.iter().flatten().map(|job| job.group.clone()));
        definition
    }

    /// Its definition without its jobs, which needs no copy.
    pub fn definition_without_jobs(&self) -> &StreamDefinition {
        &self.content.definition
    }

    /// A standby loads streams by falling rank, so that output arrives before the positions that stand for it.
    pub fn rank(&self) -> Rank {
        // Loading also applies deletions, with which Kafka Streams marks records as processed.
        let is_purged = self.content.shards.iter().any(|shard| !shard.start_offsets.is_empty());
        Rank::of(&self.content.definition).min(if is_purged { Rank::Either } else { Rank::Output })
    }

    /// The positions of its groups and jobs.
    pub fn positions(&self) -> Positions {
        Positions::of(&self.content)
    }

    /// Its positions, with the bases that shards must load before they may open. `loaded` tells how far a shard is, and
    /// `known` are the positions that the standby has stored so far.
    ///
    /// A shard needs no new base if the backup continues its log without a gap, because any prefix of a log is consistent.
    pub fn positions_after(&self, known: &Positions, loaded: impl Fn(ShardId) -> LoadedUntil) -> Positions {
        let mut positions = self.positions();
        positions.note_outdated(&self.content, known);
        for (shard, entry) in self.content.definition.shards.iter().zip(&self.content.shards) {
            let Some(base) = entry.compacted else { continue };
            let known = loaded(shard.id);
            let has_gap = known.objects < base.horizon();
            let may_lack_ancestors = !known.has_base && !shard.parents.is_empty();
            if has_gap || may_lack_ancestors {
                positions.require_base(shard.id, base.cut_index);
            }
        }
        positions
    }

    /// Its shards, in [generations].
    pub fn generations(&self) -> Vec<Vec<ShardId>> {
        generations(&self.content.definition)
    }

    /// Writes the batches that a shard lacks. `known` is what the last call for its log returned.
    pub async fn load(
        &self,
        store: &Store,
        memory: &Memory,
        target: ShardTarget<'_>,
        known: LoadedUntil,
    ) -> Result<LoadedUntil, BackupError> {
        let id = target.to.shard;
        let damaged = |what: String| BackupError::Damaged {
            object: format!("{id} of stream {}", self.content.definition.name),
            what,
        };
        let shard = self.content.shards.iter().find(|shard| shard.shard == id);
        let shard = shard.ok_or_else(|| damaged("the backup does not describe it".to_owned()))?;
        let writer = ShardWriter { target, first_index: shard.first_readable() };
        let mut next = writer.follow_deletions(&shard.start_offsets).await?;
        let from = if known.log == next { next.max(known.objects) } else { next };
        let mut objects = batches_from(Reading { store, memory, skip_damaged: false }, &self.content, shard, from)?;
        while let Some(mut object) = objects.try_next().await? {
            let last = object.batches.last().map(|(stored, _)| stored.index);
            next = writer.write(next, std::mem::take(&mut object.batches)).await?;
            if last.is_some_and(|last| last >= next) {
                return Err(damaged(format!("its log is sealed before index {next}")));
            }
        }
        if let Some(base) = shard.compacted
            && !writer.has_base(base.cut_index).await?
        {
            return Err(compacted::missing_base(id));
        }
        Ok(LoadedUntil { log: next, objects: from.max(shard.next_index), has_base: shard.compacted.is_some() })
    }
}

/// The shards of a stream in sets, each after those with its parents. If one set is copied after the other, a copy that
/// breaks off has no record of a key without the earlier ones.
pub fn generations(definition: &StreamDefinition) -> Vec<Vec<ShardId>> {
    let mut depths = BTreeMap::<ShardId, usize>::new();
    let mut generations: Vec<Vec<ShardId>> = Vec::new();
    // Children have higher ids than their parents.
    for shard in &definition.shards {
        let depth = shard.parents.iter().filter_map(|parent| depths.get(parent)).max().map_or(0, |depth| depth + 1);
        depths.insert(shard.id, depth);
        generations.resize_with(generations.len().max(depth + 1), Vec::new);
        generations[depth].push(shard.id);
    }
    generations
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::agreement::Retirement;
    use crate::compacted::compacted_test::{entry, topic};
    use crate::manifest::ShardContent;

    /// Whether a standby is outdated after each of these backups, which have a range of indexes and the time of a repair.
    fn outdated<const N: usize>(backups: [(std::ops::Range<u64>, u64); N]) -> [bool; N] {
        let mut stored = Positions::default().encode();
        backups.map(|(indexes, repaired_ms)| {
            let retired = Retirement { repaired_ms, next_index: 0 };
            let shards = vec![ShardContent { retired, compacted: None, ..entry(0, indexes) }];
            let saved = SavedStream { content: StreamContent { shards, ..topic(0..1) } };
            stored = saved.positions_after(&Positions::decode(&stored).unwrap(), |_| LoadedUntil::default()).encode();
            Positions::is_outdated(&stored)
        })
    }

    #[test]
    fn a_standby_is_outdated_by_a_repair_until_the_records_that_it_had_loaded_expire() {
        assert_eq!(outdated([(2..10, 0), (2..20, 7), (15..30, 7), (20..40, 7)]), [false, true, true, false]);
        assert_eq!(outdated([(2..20, 7), (2..30, 7), (2..30, 8)]), [false, false, true], "it began after the first");
    }

    #[test]
    fn a_shard_must_load_the_new_base_only_after_a_gap_or_in_place_of_its_ancestors() {
        let needs_base = |shard: u32, objects, has_base| {
            let content = StreamContent { shards: vec![entry(shard, 10..15)], ..topic(shard..shard + 1) };
            let positions = SavedStream { content }.positions_after(&Positions::default(), |_| LoadedUntil {
                log: 0,
                objects,
                has_base,
            });
            Positions::decode(&positions.encode()).unwrap().requires_base(ShardId(shard))
        };
        assert_eq!([needs_base(0, 10, false), needs_base(1, 10, true)], [false; 2]);
        assert_eq!([needs_base(0, 9, true), needs_base(1, 10, false)], [true; 2]);
    }
}
