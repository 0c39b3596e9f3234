//! Writes and reads the object that describes one stream of a backup, whole or as a [patch](super::patch).
//!
//! Holds: a base is written before the first patch of it.

use bytes::Bytes;
use serde_json::Value;
use thalweg_client::backup::SavedJob;
use thalweg_types::{ShardId, StreamName};

use super::patch::{Base, BaseObject, PATCHED_BYTES_MIN, PatchObject};
use super::{Format, ManifestError, PATCH_FORMAT, ShardContent, StreamContent, StreamInBackup, decode, encode};
use crate::keys::NeededKey;
use crate::layout::{self, RecordObject};
use crate::location::Store;
use crate::{BackupError, agreement, set_aside};

/// Writes the whole object of a stream, and returns its entry in the backup.
pub(crate) async fn write_stream(
    store: &Store,
    content: &StreamContent,
    missing_shards: Vec<ShardId>,
) -> Result<StreamInBackup, BackupError> {
    let (text, sha256) = encode(content);
    store.put(&layout::stream_object(&content.definition.name, &sha256), vec![text]).await?;
    Ok(StreamInBackup { missing_shards, ..entry(content, sha256) })
}

/// Writes the object of a stream, as a patch if it is large. Returns its SHA-256 and the base for the next version.
pub(crate) async fn write_patched(
    store: &Store,
    content: &StreamContent,
    base: Option<&Base>,
) -> Result<(String, Option<Base>), BackupError> {
    let object = |sha256: &str| layout::stream_object(&content.definition.name, sha256);
    let stored = base.filter(|base| !base.is_spent());
    let base = stored.cloned().unwrap_or_else(|| Base::of(content));
    let patch = (base.text.len() >= PATCHED_BYTES_MIN).then(|| base.patch(content)).flatten();
    let Some((text, sha256)) = patch else { return Ok((write_stream(store, content, Vec::new()).await?.sha256, None)) };
    if stored.is_none() {
        store.put(&object(&base.sha256), vec![base.text.clone()]).await?;
    }
    let patch_bytes = base.patch_bytes + text.len();
    store.put(&object(&sha256), vec![text]).await?;
    Ok((sha256, Some(Base { patch_bytes, ..base })))
}

/// The entry of a stream whose object has this SHA-256 and whose shards are all complete.
pub(crate) fn entry(content: &StreamContent, sha256: String) -> StreamInBackup {
    let objects = || content.shards.iter().flat_map(|shard| &shard.objects);
    let objects = || objects().filter_map(|name| name.parse::<RecordObject>().ok());
    let tiered = || content.shards.iter().filter_map(|shard| shard.tiered.as_ref());
    let abandoned = content.definition.lost_objects.iter().filter(|lost| lost.is_abandoned);
    StreamInBackup {
        name: content.definition.name.clone(),
        stream_id: content.stream_id,
        sha256,
        shards: content.shards.len() as u32,
        records: content.shards.iter().map(ShardContent::records).sum(),
        bytes: objects().map(|object| object.bytes).chain(tiered().map(|part| part.bytes)).sum(),
        missing_shards: Vec::new(),
        stale: None,
        abandoned_records: abandoned.map(|lost| lost.records).sum(),
        encryption_keys: NeededKey::all_of(&content.definition),
        replica_warnings: agreement::warnings(&content.shards),
    }
}

/// Everything that the backup knows of a stream.
pub(crate) async fn read_stream(store: &Store, stream: &StreamInBackup) -> Result<StreamContent, BackupError> {
    read_stream_object(store, &stream.name, &stream.sha256).await
}

pub(crate) async fn read_stream_object(
    store: &Store,
    name: &StreamName,
    sha256: &str,
) -> Result<StreamContent, BackupError> {
    let (object, text) = read_text(store, name, sha256).await?;
    if decode::<Format>(&object, &text, Some(sha256))?.format != PATCH_FORMAT {
        return Ok(decode(&object, &text, Some(sha256))?);
    }
    let patch: PatchObject = decode(&object, &text, Some(sha256))?;
    let (base_object, base_text) = read_text(store, name, &patch.base).await?;
    let base: BaseObject<Value> = decode(&base_object, &base_text, Some(&patch.base))?;
    Ok(patch.applied_to(base.content).map_err(|what| ManifestError::Damaged { object, what })?)
}

/// The name and the text of an object in the folder of a stream.
async fn read_text(store: &Store, name: &StreamName, sha256: &str) -> Result<(String, Bytes), BackupError> {
    let object = layout::stream_object(name, sha256);
    let missing = || ManifestError::Damaged { object: object.to_string(), what: "it is missing".to_owned() };
    Ok((object.to_string(), set_aside::get(store, &object).await?.ok_or_else(missing)?))
}

/// The deliveries, triggers and queues that a backup has of a stream.
pub async fn read_jobs(store: &Store, stream: &StreamInBackup) -> Result<Vec<SavedJob>, BackupError> {
    Ok(read_stream(store, stream).await?.jobs.unwrap_or_default())
}
