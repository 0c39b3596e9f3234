//! Notices that the log of a shard is not the one that earlier backups have copied: the disks were rolled back to a snapshot, a
//! recovery has lost records, or a copy of the cluster has made backups here. Log indexes and the ids of streams are then
//! given a second time.
//!
//! ```text
//! set-backs/<cluster>/<milliseconds>      when a backup has noticed it; standbys stop at it
//! recoveries/<cluster>/<milliseconds>     a backup has noticed the recovery of that time
//! ```
//! Holds: objects of another log end after all that both logs share. So it is enough to compare the object that reaches
//! furthest, and to continue backwards while they differ. Whole shards, and records that a backup only refers to, have no
//! objects to compare, so a schedule compares its previous backup with the cluster instead.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, PoisonError};

use bytes::Bytes;
use object_store::path::Path;
use thalweg_client::StreamDefinition;
use thalweg_client::backup::StoredBatch;
use thalweg_types::UnixMillis;

use crate::layout::RecordObject;
use crate::location::{Store, StoreError};
use crate::manifest::StreamContent;
use crate::source::ShardSource;
use crate::tiered::TieredPart;
use crate::{BackupError, Memory, compacted, manifest, records};

/// The end of an object, in which the last batch usually begins.
const TAIL_BYTES: u64 = 256 * 1024;
/// More shards than a cluster has at a time.
const KNOWN_MAX: usize = 100_000;

/// For the folder of each shard, an object that is known to be of its log. Cheap to clone.
#[derive(Clone, Debug, Default)]
pub(crate) struct Known(Arc<Mutex<BTreeMap<Path, RecordObject>>>);

impl Known {
    pub(crate) fn contains(&self, folder: &Path, object: &RecordObject) -> bool {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).get(folder) == Some(object)
    }

    pub(crate) fn set(&self, folder: &Path, object: &RecordObject) {
        let mut known = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if known.len() >= KNOWN_MAX {
            known.clear();
        }
        known.insert(folder.clone(), object.clone());
    }
}

/// Whether an object has other batches than the shard. Damage and expired records prove nothing.
pub(crate) async fn is_foreign(
    store: &Store,
    memory: &Memory,
    path: &Path,
    object: &RecordObject,
    shard: &ShardSource<'_>,
) -> Result<bool, BackupError> {
    if shard.end().await?.index < object.next {
        return Ok(true);
    }
    if let Some(last) = last_in_tail(store, path, object).await?
        && ends_alike(object, Some(&last), shard).await?
    {
        return Ok(false);
    }
    // What looks like a batch in the tail may be the data of a record.
    let _reserved = memory.reserve(object.bytes as usize).await;
    let whole = store.get(path).await?.and_then(|content| records::read(object, &content).ok());
    let Some(batches) = whole else { return Ok(false) };
    Ok(!ends_alike(object, batches.last().map(|(last, _)| last), shard).await?)
}

/// The last batch of an object, if it begins near the end.
pub(crate) async fn last_in_tail(
    store: &Store,
    path: &Path,
    object: &RecordObject,
) -> Result<Option<StoredBatch>, BackupError> {
    let tail = store.get_range(path, object.bytes.saturating_sub(TAIL_BYTES)..object.bytes).await?.unwrap_or_default();
    Ok(records::salvage(object.first..object.next, &tail).pop().map(|(last, _)| last))
}

/// Whether `last` is also the shard's last batch within the indexes of the object.
async fn ends_alike(
    object: &RecordObject,
    last: Option<&StoredBatch>,
    shard: &ShardSource<'_>,
) -> Result<bool, BackupError> {
    let Some(last) = last else { return Ok(shard.first_in(object.first..object.next).await?.is_none()) };
    let is_alike = !lacks_batch(shard, last.index, |arrived| arrived == last.arrived).await?;
    Ok(is_alike && shard.first_in(last.index + 1..object.next).await?.is_none())
}

/// Whether the tiered records to which an earlier backup refers end with another batch than the shard has at that index.
/// The shard ends before the index `end`.
pub(crate) async fn is_foreign_part(part: &TieredPart, shard: &ShardSource<'_>, end: u64) -> Result<bool, BackupError> {
    Ok(end < part.next_index || lacks_batch(shard, part.next_index - 1, |arrived| arrived <= part.last_arrived).await?)
}

/// Whether the shard has no batch with a matching arrival time at `index`, which must be before its end. Lost and expired
/// records prove nothing.
pub(crate) async fn lacks_batch(
    shard: &ShardSource<'_>,
    index: u64,
    matches: impl Fn(UnixMillis) -> bool,
) -> Result<bool, BackupError> {
    if shard.stream.definition().lost_objects.iter().any(|lost| lost.overlaps(shard.shard, &(index..index + 1))) {
        return Ok(false);
    }
    if shard.known_arrival(index).is_some_and(&matches) {
        return Ok(false);
    }
    match shard.first_in(index..index + 1).await {
        Ok(Some(batch)) => Ok(!matches(batch.arrived)),
        Ok(None) => Ok(!shard.is_compacted(index) && shard.horizon().await?.index <= index),
        Err(error) if error.is_data_loss() => Ok(false),
        Err(error) => Err(error),
    }
}

/// Whether an earlier copy of a stream has records in a shard that the stream has not kept, expired or compacted. When
/// a shard expires, `trimmed_until` rises to the time at which it was closed.
pub(crate) fn has_foreign_shard(earlier: &StreamContent, stream: &StreamDefinition) -> bool {
    let kept = BTreeSet::from_iter(stream.shards.iter().map(|shard| (shard.id, shard.created_at)));
    earlier.definition.shards.iter().zip(&earlier.shards).any(|(shard, content)| {
        let last_open = shard.closed.map_or(shard.opened_at, |closed| closed.at);
        !content.is_empty()
            && !kept.contains(&(shard.id, shard.created_at))
            && last_open > stream.trimmed_until
            && !compacted::is_absorbed(shard, stream)
    })
}

fn folder(cluster: &str) -> Path {
    Path::from("set-backs").join(cluster)
}

/// Notes that the backup of this time has found objects of another log.
pub(crate) async fn note(store: &Store, cluster: &str, at: UnixMillis) -> Result<(), StoreError> {
    let text = Bytes::from_static(b"A backup has found that earlier ones have records which the cluster has not.\n");
    store.put(&folder(cluster).join(at.0.to_string()), vec![text]).await
}

/// Notes a set-back once for the recovery of the time `loss_ms`. A comparison can miss what a recovery has lost, because the
/// records of a shard that continues with an empty log seem to have expired.
pub(crate) async fn note_recovery(
    store: &Store,
    cluster: &str,
    loss_ms: u64,
    at: UnixMillis,
) -> Result<(), BackupError> {
    let noticed = Path::from("recoveries").join(cluster).join(loss_ms.to_string());
    if loss_ms == 0 || store.get(&noticed).await?.is_some() {
        return Ok(());
    }
    if manifest::exist(store).await? {
        // A wrong clock may have dated an earlier note in the future.
        let after_newest = newest(store, cluster).await?.map_or(0, |newest| newest.saturating_add(1));
        note(store, cluster, UnixMillis(at.0.max(after_newest))).await?;
    }
    Ok(store.put(&noticed, vec![Bytes::from_static(b"A backup has noticed this recovery.\n")]).await?)
}

/// The time of the newest set-back.
pub(crate) async fn newest(store: &Store, cluster: &str) -> Result<Option<u64>, StoreError> {
    let notes = store.list(&folder(cluster)).await?;
    Ok(notes.iter().filter_map(|note| note.name.filename()?.parse().ok()).max())
}
