//! Reads the batches that a backup has of one shard, object by object. Restores and standbys read records only here.
//!
//! Holds: a damaged or missing object is an error that names it, unless the caller asks for what is intact.

use futures::StreamExt;
use futures::stream::BoxStream;
use object_store::path::Path;
use thalweg_client::backup::{LOAD_BYTES_MAX, StoredBatch};
use thalweg_memory::Reservation;

use crate::layout::{self, RecordObject};
use crate::location::Store;
use crate::manifest::{ShardContent, StreamContent};
use crate::store::content_or_damage;
use crate::tiered::TieredRead;
use crate::verify::objects;
use crate::{BackupError, LeftOut, Memory, records, set_aside};

/// How objects are read.
#[derive(Clone, Copy)]
pub(crate) struct Reading<'a> {
    pub(crate) store: &'a Store,
    pub(crate) memory: &'a Memory,
    /// Whether to leave out batches that are damaged or missing.
    pub(crate) skip_damaged: bool,
}

/// The batches of one object. Drop it before the next one is read, which may wait for its memory.
pub(crate) struct ObjectBatches {
    /// In order, each with the number of its records.
    pub(crate) batches: Vec<(StoredBatch, usize)>,
    pub(crate) left_out: Option<LeftOut>,
    /// Of the whole object, including damaged ones, but without those of a tiered object that was read before.
    pub(crate) records: u64,
    pub(crate) bytes: u64,
    _memory: Reservation,
}

/// The batches of a shard from the log index `from` on.
pub(crate) fn batches_from<'a>(
    reading: Reading<'a>,
    content: &StreamContent,
    shard: &ShardContent,
    from: u64,
) -> Result<BoxStream<'a, Result<ObjectBatches, BackupError>>, BackupError> {
    let gap =
        || BackupError::Damaged { object: shard.shard.to_string(), what: "its record objects leave a gap".to_owned() };
    let mut objects = objects(shard).ok_or_else(gap)?;
    objects.retain(|object| object.next > from);
    let folder = layout::shard_folder(&content.cluster, content.stream_id, shard.shard);
    let read = move |object: RecordObject| read(reading, folder.clone().join(object.to_string()), object, from);
    let key = (content.stream_id, shard.shard);
    let tiered = shard.tiered.as_ref().map(|part| part.read_from(reading.store, reading.memory, key, from));
    let tiered = futures::stream::iter(tiered).flatten().map(move |read| of_tiered(read?, reading.skip_damaged));
    Ok(tiered.chain(futures::stream::iter(objects).then(read)).boxed())
}

fn of_tiered(read: TieredRead, skip_damaged: bool) -> Result<ObjectBatches, BackupError> {
    let TieredRead { name: object, records, bytes, batches, damage, memory, .. } = read;
    let left_out = match damage {
        Some(what) if skip_damaged => Some(LeftOut { object, what, records: lacking(records, &batches) }),
        Some(what) => return Err(BackupError::Damaged { object, what }),
        None => None,
    };
    Ok(ObjectBatches { batches, left_out, records, bytes, _memory: memory })
}

fn lacking(records: u64, intact: &[(StoredBatch, usize)]) -> u64 {
    records.saturating_sub(intact.iter().map(|(_, records)| *records as u64).sum())
}

async fn read(reading: Reading<'_>, path: Path, object: RecordObject, from: u64) -> Result<ObjectBatches, BackupError> {
    // A page of it is copied into a request.
    let bytes = object.bytes as usize;
    let memory = reading.memory.reserve(bytes.saturating_add(bytes.min(LOAD_BYTES_MAX))).await;
    let content = content_or_damage(set_aside::get(reading.store, &path).await)?;
    let whole = content.clone().and_then(|content| records::read(&object, &content));
    let (mut batches, left_out) = match whole {
        Ok(batches) => (batches, None),
        Err(what) if reading.skip_damaged => {
            let intact =
                content.map(|content| records::salvage(object.first..object.next, &content)).unwrap_or_default();
            let records = lacking(object.records, &intact);
            (intact, Some(LeftOut { object: path.to_string(), what, records }))
        }
        Err(what) => return Err(BackupError::Damaged { object: path.to_string(), what }),
    };
    batches.retain(|(stored, _)| stored.index >= from);
    Ok(ObjectBatches { batches, left_out, records: object.records, bytes: object.bytes, _memory: memory })
}
