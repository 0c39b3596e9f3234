//! Which tiered objects the backups at their location name.
//!
//! Holds: the cluster deletes no object that a backup names. It asks [`named_by_backups`] before each deletion.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use futures::TryStreamExt;
use thalweg_types::StreamId;

use super::{Listed, ShardKey};
use crate::location::Store;
use crate::{BackupError, ManifestError, layout, manifest};

/// For each shard, ranges of log indexes that do not touch each other.
#[derive(Debug, Default)]
pub struct Named(BTreeMap<ShardKey, Vec<Range<u64>>>);

impl Named {
    /// Whether a backup needs a record of the object.
    pub fn contains(&self, listed: &Listed) -> bool {
        self.overlaps(listed.shard, listed.object.first..listed.object.next)
    }

    fn overlaps(&self, shard: ShardKey, indexes: Range<u64>) -> bool {
        self.0.get(&shard).into_iter().flatten().any(|named| named.start < indexes.end && indexes.start < named.end)
    }

    fn add(&mut self, shard: ShardKey, new: Range<u64>) {
        let ranges = self.0.entry(shard).or_default();
        let touching = ranges.extract_if(.., |named| named.start <= new.end && new.start <= named.end);
        let joined = touching.fold(new.clone(), |all, named| all.start.min(named.start)..all.end.max(named.end));
        ranges.push(joined);
    }
}

/// What backups name of these streams in the cluster's folder. Fails if a backup that may name some cannot be read.
pub async fn named_by_backups(store: &Store, folder: &str, streams: &BTreeSet<StreamId>) -> Result<Named, BackupError> {
    let (mut named, mut seen) = (Named::default(), BTreeSet::new());
    let mut found = store.found(&layout::backups_folder());
    while let Some(found) = found.try_next().await? {
        let Some(id) = layout::backup_id(&found.name).filter(|id| layout::time_of_backup(id).is_some()) else {
            continue;
        };
        let backup = match manifest::read_backup(store, id).await {
            // It was deleted meanwhile.
            Err(BackupError::Manifest(ManifestError::Unknown { .. })) => continue,
            read => read?,
        };
        for stream in backup.streams.iter().filter(|stream| streams.contains(&stream.stream_id)) {
            if !seen.insert(stream.sha256.clone()) {
                continue;
            }
            for shard in manifest::read_stream(store, stream).await?.shards {
                if let Some(part) = shard.tiered.filter(|part| part.folder == folder) {
                    named.add((stream.stream_id, shard.shard), part.first_index..part.next_index);
                }
            }
        }
    }
    Ok(named)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use thalweg_types::ShardId;

    use super::*;

    proptest! {
        #[test]
        fn an_old_backup_keeps_only_the_objects_that_it_names(
            parts in prop::collection::vec((0..60_u64, 1..15_u64), 0..8),
            first in 0..80_u64,
            length in 1..10_u64,
        ) {
            let (shard, mut named) = ((StreamId(1), ShardId(0)), Named::default());
            parts.iter().for_each(|(first, length)| named.add(shard, *first..first + length));
            let is_named = |index| parts.iter().any(|(first, length)| (*first..first + length).contains(&index));
            prop_assert_eq!(named.overlaps(shard, first..first + length), (first..first + length).any(is_named));
            prop_assert!(!named.overlaps((StreamId(1), ShardId(1)), 0..100));
        }
    }
}
