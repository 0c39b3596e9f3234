//! The part of a shard that a backup names instead of copying it: a range of log indexes that tiered objects at the same
//! location have. A range takes the same room however many objects there are.
//!
//! Holds: the cluster deletes no object that a backup names. It asks [`named_by_backups`] before each deletion.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use bytes::Bytes;
use futures::TryStreamExt;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
use thalweg_client::backup::StoredBatch;
use thalweg_types::StreamId;

use super::{Listed, ShardKey, Table, TierStore, TieredObject};
use crate::location::{Store, StoreError};
use crate::{BackupError, ManifestError, layout, manifest};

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
}

/// One object of a part, or a gap.
#[derive(Debug)]
pub(crate) struct TieredRead {
    /// Its name within the location.
    pub(crate) name: String,
    /// The index at which the next one continues.
    pub(crate) next: u64,
    /// The records and the bytes that it should have.
    pub(crate) records: u64,
    pub(crate) bytes: u64,
    /// Its intact batches from the wanted index on, with the number of their records.
    pub(crate) batches: Vec<(StoredBatch, usize)>,
    /// What is wrong with it.
    pub(crate) damage: Option<String>,
}

fn is_whole(listed: &Listed, index: u64) -> bool {
    listed.object.first <= index && listed.bytes == listed.object.bytes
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
        let mut first = objects.page_after(shard, indexes.start, PAGE_NAMES).await?.into_iter();
        let Some(first) = first.find(|listed| is_whole(listed, indexes.start)) else { return Ok(None) };
        let mut last = objects.page_after(shard, indexes.end - 1, PAGE_NAMES).await?.into_iter();
        let last = last.find(|listed| listed.object.next == indexes.end && is_whole(listed, indexes.end));
        Ok(last.map(|Listed { object: last, .. }| TieredPart {
            folder: folder.to_owned(),
            first_index: indexes.start,
            next_index: indexes.end,
            records: (last.records_before + last.records).saturating_sub(first.object.records_before),
            bytes: (last.bytes_before + last.bytes).saturating_sub(first.object.bytes_before),
        }))
    }

    /// The object that has `index`; `None` after the last one.
    pub(crate) async fn read(
        &self,
        store: &Store,
        shard: ShardKey,
        index: u64,
    ) -> Result<Option<TieredRead>, StoreError> {
        if index >= self.next_index {
            return Ok(None);
        }
        let objects = TierStore::new(store.clone(), &self.folder);
        let after = objects.page_after(shard, index, PAGE_NAMES).await?;
        let (mut having, later): (Vec<Listed>, Vec<Listed>) =
            after.into_iter().partition(|it| it.object.first <= index);
        // Those that reach further are what the shard has used. One that ends beyond the part is the last choice.
        having.sort_by_key(|it| (it.object.next > self.next_index, std::cmp::Reverse(it.object.next)));
        let mut damaged = None;
        for Listed { object, .. } in having {
            let (mut batches, damage) = batches(&object, objects.get_whole(shard, &object).await?);
            batches.retain(|(stored, _)| (index..self.next_index).contains(&stored.index));
            let TieredObject { next, records, bytes, .. } = object;
            let read = TieredRead { name: objects.name(shard, &object), next, records, bytes, batches, damage };
            if read.damage.is_none() {
                return Ok(Some(read));
            }
            damaged.get_or_insert(read);
        }
        let next = later.iter().map(|listed| listed.object.first).fold(self.next_index, u64::min);
        let (name, damage) = (objects.name_ending_at(shard, next), Some("it is missing".to_owned()));
        Ok(damaged.or(Some(TieredRead { name, next, records: 0, bytes: 0, batches: Vec::new(), damage })))
    }
}

/// The batches of the intact blocks of an object, and what is wrong with it.
fn batches(object: &TieredObject, content: Option<Bytes>) -> (Vec<(StoredBatch, usize)>, Option<String>) {
    let Some(content) = content else { return (Vec::new(), Some("it is missing".to_owned())) };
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
            false => Err("it has another SHA-256 than its name says".to_owned()),
        }
    };
    match decoded() {
        Ok(batches) => (batches, None),
        Err(what) => (crate::records::salvage(object.first..object.next, &content), Some(what)),
    }
}

/// For each shard of these streams, the lowest index that a backup names in the cluster's folder. Fails if a backup that may
/// name some cannot be read.
pub async fn named_by_backups(
    store: &Store,
    folder: &str,
    streams: &BTreeSet<StreamId>,
) -> Result<BTreeMap<ShardKey, u64>, BackupError> {
    let (mut named, mut seen) = (BTreeMap::<ShardKey, u64>::new(), BTreeSet::new());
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
                    let first = named.entry((stream.stream_id, shard.shard)).or_insert(u64::MAX);
                    *first = part.first_index.min(*first);
                }
            }
        }
    }
    Ok(named)
}
