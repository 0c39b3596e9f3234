//! Tiers one object of a shard: builds it from the log, writes it, reads it back, and cuts the log.
//!
//! No lock and no lease is needed. The batches are committed, so an object that a deposed leader writes is true, and the
//! shard takes a cut only where its log begins. An object that an earlier attempt has left is used, so that failures do not
//! fill the storage.

use std::sync::atomic::Ordering;

use bytes::Bytes;
use thalweg_backup::tiered::{BLOCK_BYTES, BatchFacts, ShardKey, TieredObject, TieredWriter};
use thalweg_client::backup::StoredBatch;
use thalweg_marks::Point;
use thalweg_memory::Purpose;
use thalweg_shard::LedLog;
use thalweg_shard::command::EntryFacts;
use thalweg_shard::state::{Extent, TierChange};
use thalweg_types::UnixMillis;

use crate::storage::{Storage, TierError};
use crate::{Tiering, claim, due};

/// More objects than interrupted attempts leave after a cut.
const LEFTOVERS_MAX: usize = 64;
/// Blocks that one request reads back.
const CHECKED_BLOCKS: usize = 2;

/// An object that has not been written yet.
struct Built {
    object: TieredObject,
    content: Vec<Bytes>,
    last: EntryFacts,
}

/// Where an object ends at the latest.
#[derive(Clone, Copy)]
struct Limits {
    arrived_before: UnixMillis,
    next: u64,
    bytes: usize,
}

pub(crate) fn key_of(log: &LedLog) -> ShardKey {
    let spec = log.spec();
    (spec.stream_id, spec.shard)
}

/// Tiers the oldest local records that arrived before `cutoff`. Returns whether more of them may be left.
pub(crate) async fn tier(tiering: &Tiering, log: &LedLog, cutoff: UnixMillis) -> Result<bool, TierError> {
    let catalog = tiering.storages.catalog();
    let settings = catalog.tiering().ok_or(TierError::NoStorage)?;
    let (storage, shard) = (tiering.storages.at(&settings.storage)?, key_of(log));
    let claim = claim::check(tiering, &storage).await?;
    if claim.foreign_after.is_some() {
        return Err(TierError::TakingOver);
    }
    tiering.definitions.save(&catalog, &storage, shard.0).await?;
    log.confirm().await?;
    let extent = log.extent();
    let from = extent.local_first();
    let left = storage.objects.page_after(shard, from, LEFTOVERS_MAX).await?;
    let left = left.into_iter().map(|listed| listed.object).rfind(|object| object.first == from);

    let memory = tiering.host.memory().share(Purpose::Tiering);
    let object_bytes = due::object_bytes(memory.limit_bytes());
    let local_bytes: u64 = log.byte_spans().iter().map(|span| span.bytes).sum();
    let mut reserved = memory.reserve(object_bytes.min(local_bytes as usize) + CHECKED_BLOCKS * BLOCK_BYTES).await;
    let next = left.as_ref().map_or(u64::MAX, |left| left.next);
    let limits = Limits { arrived_before: cutoff.min(claim.confirmed_until), next, bytes: object_bytes };
    let Some(Built { object, content, last }) = build(log, extent, limits).await? else { return Ok(false) };
    reserved.resize(object.bytes as usize + CHECKED_BLOCKS * BLOCK_BYTES);

    let left = left.filter(|left| *left == TieredObject { epoch: left.epoch, ..object.clone() });
    let was_left = left.is_some();
    let object = left.unwrap_or(TieredObject { epoch: claim.epoch, ..object });
    if !(was_left && is_stored(&storage, shard, &object, &content).await?) {
        storage.objects.put(shard, &object, content.clone()).await?;
        if !is_stored(&storage, shard, &object, &content).await? {
            return Err(TierError::NotStored(storage.address(&storage.objects.name(shard, &object))));
        }
    }
    drop((content, reserved));
    tiering.report.counts.written_bytes.fetch_add(object.bytes, Ordering::Relaxed);
    // From feature level 5 on, the generation also protects a node that does not know of a move yet.
    if tiering.storages.catalog().tiering().is_none_or(|newest| newest.storage != settings.storage) {
        return Ok(true);
    }
    let generation = settings.generation;
    Point::ObjectTiered.pause().await;
    log.change(TierChange::Cut { from, last, records: object.records, bytes: object.bytes, generation }).await?;
    Ok(was_left || object.bytes >= object_bytes as u64)
}

/// `None` if the first local batch is beyond the limits.
async fn build(log: &LedLog, extent: Extent, limits: Limits) -> Result<Option<Built>, TierError> {
    let before = |EntryFacts { index, arrived, record_count }| BatchFacts { index, arrived, record_count };
    let mut writer = TieredWriter::after(extent.before_local().map(before).unwrap_or_default());
    let (mut next, mut last) = (extent.local_first(), None);
    'pages: loop {
        let page = log.read(next, BLOCK_BYTES).await?;
        if page.entries.is_empty() {
            break;
        }
        for entry in page.entries {
            let EntryFacts { index, arrived, .. } = entry.facts;
            if arrived >= limits.arrived_before || index >= limits.next || writer.bytes() >= limits.bytes {
                break 'pages;
            }
            writer.push(&StoredBatch { index, arrived, batch: entry.batch }).map_err(TierError::Batch)?;
            last = Some(entry.facts);
        }
        next = page.next_index;
        // Pages from memory are ready at once, and hashing them would keep the thread from writers.
        tokio::task::yield_now().await;
    }
    let Some(last) = last else { return Ok(None) };
    let (object, content) = writer.finish();
    let (records_before, bytes_before) = extent.tiered.map_or((0, 0), |tiered| (tiered.records, tiered.bytes));
    Ok(Some(Built { object: TieredObject { records_before, bytes_before, ..object }, content, last }))
}

/// Whether readers find the object and get these bytes. It is about to be the only copy, so no acknowledgement is trusted.
async fn is_stored(
    storage: &Storage,
    shard: ShardKey,
    object: &TieredObject,
    content: &[Bytes],
) -> Result<bool, TierError> {
    let listed = storage.objects.page_after(shard, object.next - 1, LEFTOVERS_MAX).await?;
    if !listed.iter().any(|listed| listed.object == *object && listed.bytes == object.bytes) {
        return Ok(false);
    }
    let (mut begin, mut parts) = (0, content);
    while !parts.is_empty() {
        let mut bytes = 0;
        let fitting = parts.iter().take_while(|part| {
            bytes += part.len();
            bytes - part.len() < CHECKED_BLOCKS * BLOCK_BYTES
        });
        let (checked, rest) = parts.split_at(fitting.count());
        let end = begin + checked.iter().map(|part| part.len() as u64).sum::<u64>();
        let stored = storage.objects.get(shard, object, begin..end).await?.unwrap_or_default();
        if checked.iter().try_fold(&stored[..], |stored, part| stored.strip_prefix(&part[..])) != Some(&[]) {
            return Ok(false);
        }
        (begin, parts) = (end, rest);
    }
    Ok(true)
}
