//! Restores a stream from its tiered objects and its saved definition, without a backup and without its cluster.
//!
//! It describes the objects as a backup would, and passes that to the [restore](mod@crate::restore) of backups.
//!
//! Holds: it only lists and reads. A lost object between two others stops the restore unless it was abandoned or the caller
//! asks to skip damage. The loss of a shard's newest objects is detected only if the cluster had recorded it.

use std::collections::BTreeMap;
use std::pin::pin;

use futures::{StreamExt, TryStreamExt};
use object_store::path::Path;
use thalweg_catalog::LostObject;
use thalweg_client::{Client, StreamDefinition, StreamName};
use thalweg_types::{ShardId, StreamId, UnixMillis};

use super::{DefinitionFile, ShardKey, Table, TierStore, TieredObject, TieredPart};
use crate::location::{Store, StoreError};
use crate::manifest::{self, Backup, FIRST_INDEX, Horizon, ShardContent, StreamContent};
use crate::restore::{LeftOut, Restore, RestoreOptions, Restored, restore_content};
use crate::{BackupError, Progress};

/// Shards that are listed at the same time.
const LISTINGS_MAX: usize = 16;
/// More objects than interrupted uploads leave at one index.
const OVERLAPS_MAX: usize = 64;

/// A stream that has tiered objects at a location.
#[derive(Debug)]
pub struct FoundStream {
    /// The folder of its cluster.
    pub cluster: String,
    /// Its incarnation.
    pub id: StreamId,
    /// Its newest definition, or why that cannot be read.
    pub definition: Result<StreamDefinition, String>,
    /// The records of its objects, including expired and lost ones.
    pub records: u64,
    /// The size of its objects.
    pub bytes: u64,
    /// When its newest tiered record arrived.
    pub newest: UnixMillis,
    /// When its cluster last wrote to the location.
    last_written: UnixMillis,
}

/// What a listing shows of one stream.
#[derive(Default)]
struct Seen {
    definition: Option<DefinitionFile>,
    /// For each shard, the records that it had tiered before its first object and after its last.
    records: BTreeMap<ShardId, (u64, u64)>,
    bytes: u64,
    newest: UnixMillis,
}

/// The streams of all clusters that have tiered objects at a location. It lists every object once.
pub async fn find_streams(store: &Store) -> Result<Vec<FoundStream>, BackupError> {
    let mut streams = BTreeMap::<(String, StreamId), Seen>::new();
    let mut last_written = BTreeMap::<String, UnixMillis>::new();
    let mut files = store.found(&Path::from("tiered"));
    while let Some(found) = files.try_next().await? {
        let Some(cluster) = found.name.as_ref().split('/').nth(1).map(str::to_owned) else { continue };
        let objects = TierStore::new(store.clone(), &cluster);
        let written = last_written.entry(cluster.clone()).or_default();
        *written = found.written.max(*written);
        if let Some(listed) = objects.parse(&found) {
            let seen = streams.entry((cluster, listed.shard.0)).or_default();
            let object = listed.object;
            let (before, after) = seen.records.entry(listed.shard.1).or_insert((u64::MAX, 0));
            *before = object.records_before.min(*before);
            *after = (object.records_before + object.records).max(*after);
            seen.bytes += listed.bytes;
            seen.newest = seen.newest.max(object.arrived);
        } else if let Some(file) = objects.parse_definition(&found.name) {
            let seen = streams.entry((cluster, file.stream)).or_default();
            seen.definition = seen.definition.take().max(Some(file));
        }
    }
    let mut found = Vec::new();
    for ((cluster, id), seen) in streams.into_iter().filter(|(_, seen)| !seen.records.is_empty()) {
        let definition = match &seen.definition {
            None => Err("its definition is missing; a cluster writes it once all its nodes are upgraded".to_owned()),
            Some(file) => match TierStore::new(store.clone(), &cluster).read_definition(file).await {
                Err(BackupError::Manifest(error)) => Err(error.to_string()),
                read => Ok(read?),
            },
        };
        let records = seen.records.values().map(|(before, after)| after - before).sum();
        let last_written = last_written[&cluster].max(seen.newest);
        found.push(FoundStream {
            cluster,
            id,
            definition,
            records,
            bytes: seen.bytes,
            newest: seen.newest,
            last_written,
        });
    }
    Ok(found)
}

/// What to restore from tiered objects.
#[derive(Debug)]
pub struct TieredRestore<'a> {
    /// The stream.
    pub stream: &'a FoundStream,
    /// The name of the restored stream.
    pub name: StreamName,
    /// Another retention than that of the definition.
    pub retention_hours: Option<u32>,
    /// Whether to leave out records that are damaged or missing. Otherwise the restore ends with an error.
    pub skip_damaged: bool,
    /// The present time.
    pub now: UnixMillis,
}

/// Restores the tiered records of a stream. Returns when it accepts records. The same call continues an interrupted restore.
pub async fn restore_stream(
    client: &Client,
    store: &Store,
    wanted: TieredRestore<'_>,
    options: RestoreOptions<'_>,
    progress: &Progress,
) -> Result<Restored, BackupError> {
    let TieredRestore { stream: found, name, retention_hours, skip_damaged, now } = wanted;
    let objects = &TierStore::new(store.clone(), &found.cluster);
    let source = format!("{}/{}", objects.root(), found.id.0);
    let damaged = |what: &String| BackupError::Damaged { object: source.clone(), what: what.clone() };
    let definition = found.definition.as_ref().map_err(damaged)?;
    let restored = StreamDefinition { retention_grace: None, ..definition.clone() };
    let hours = retention_hours.unwrap_or(definition.retention_hours);
    let wanted = StreamDefinition { retention_hours: hours, ..restored.clone() };
    // A missing object is a loss only if the old cluster still kept its records, and the restored stream would show them.
    let needed_since = |at| wanted.expired_until(at).max(definition.deletable_until(found.last_written));
    let needed =
        NeededSince { at_last_write: needed_since(found.last_written), now: needed_since(now.max(found.last_written)) };
    let shards = definition
        .shards
        .iter()
        .map(|shard| ShardObjects { objects, found, definition, key: (found.id, shard.id), needed }.content());
    let shards: Vec<ShardContent> =
        futures::stream::iter(Vec::from_iter(shards)).buffered(LISTINGS_MAX).try_collect().await?;
    let lost_ends = lost_ends(objects, definition, &shards, needed.now);
    if let Some(lost) = lost_ends.first().filter(|_| !skip_damaged) {
        return Err(BackupError::Damaged { object: lost.object.clone(), what: lost.what.clone() });
    }
    // With a creation time of 0, a longer retention shows every record that still exists and was not trimmed.
    let backup = Backup { id: source, cluster: found.cluster.clone(), ..Backup::default() };
    let content = StreamContent::new(found.cluster.clone(), found.id, restored, shards);
    // The name of the source does not depend on the objects, so a restore continues although some have expired since.
    let stream = manifest::entry(&content, String::new());
    let restore = Restore { backup: &backup, stream: &stream, name, retention_hours, skip_damaged, now };
    let mut outcome = restore_content(client, store, restore, content, options, progress).await?;
    outcome.records += lost_ends.iter().map(|lost| lost.records).sum::<u64>();
    outcome.left_out.extend(lost_ends);
    Ok(outcome)
}

/// The objects that the cluster had recorded as lost, and that no later object of their shard reveals.
fn lost_ends(
    objects: &TierStore,
    definition: &StreamDefinition,
    shards: &[ShardContent],
    needed_since: UnixMillis,
) -> Vec<LeftOut> {
    let is_after_end =
        |lost: &&LostObject| shards.iter().any(|shard| shard.shard == lost.shard && shard.next_index < lost.next_index);
    let left_out = |lost: &LostObject| LeftOut {
        object: objects.name_of_file((definition.id, lost.shard), &lost.name),
        what: "it is missing".to_owned(),
        records: lost.records,
    };
    let needed = definition.lost_objects.iter().filter(|lost| !lost.is_abandoned && lost.until >= needed_since);
    needed.filter(is_after_end).map(left_out).collect()
}

/// The arrival time from which on records must exist.
#[derive(Clone, Copy)]
struct NeededSince {
    /// When the old cluster last wrote to the location.
    at_last_write: UnixMillis,
    now: UnixMillis,
}

/// The objects of one shard.
struct ShardObjects<'a> {
    objects: &'a TierStore,
    found: &'a FoundStream,
    definition: &'a StreamDefinition,
    key: ShardKey,
    needed: NeededSince,
}

/// Objects that are restored together.
struct Run {
    first: TieredObject,
    last: TieredObject,
}

impl ShardObjects<'_> {
    async fn content(self) -> Result<ShardContent, BackupError> {
        let empty = ShardContent::empty(self.key.1);
        let Some(Run { first, last }) = self.newest_run().await? else {
            return Ok(ShardContent { horizon: Some(Horizon { index: FIRST_INDEX, arrived: None }), ..empty });
        };
        let table = self.table(&first).await?;
        // The first object names the batch before it. If that batch should still be readable, its object is lost.
        let before = table.as_ref().map(|table| table.0[0].before).filter(|_| first.records_before > 0);
        let lost = before.filter(|before| before.arrived >= self.needed.now && !self.is_abandoned(before.index));
        let (first_index, records_before) = lost.map_or((first.first, first.records_before), |lost| (lost.index, 0));
        let first_index = first_index.max(FIRST_INDEX);
        let horizon = match table.filter(|_| lost.is_none()) {
            Some(table) => self.first_untrimmed(&first, &table).await?.max(first_index),
            None => first_index,
        };
        let inside = |gap: &&LostObject| gap.overlaps(self.key.1, &(first_index..last.next));
        let gaps: Vec<LostObject> = self.gaps().filter(inside).cloned().collect();
        let bytes = (last.bytes_before + last.bytes).saturating_sub(first.bytes_before);
        Ok(ShardContent {
            first_index: last.next,
            next_index: last.next,
            horizon: Some(Horizon { index: horizon, arrived: None }),
            tiered: Some(TieredPart::between(&self.found.cluster, first_index, records_before, &last, bytes, &gaps)),
            ..empty
        })
    }

    /// The abandoned objects of the stream.
    fn gaps(&self) -> impl Iterator<Item = &LostObject> {
        self.definition.lost_objects.iter().filter(|lost| lost.is_abandoned)
    }

    fn is_abandoned(&self, index: u64) -> bool {
        self.gaps().any(|gap| gap.overlaps(self.key.1, &(index..index + 1)))
    }

    /// The objects after the last range that has expired. Older ones may remain, for example because a backup names them.
    async fn newest_run(&self) -> Result<Option<Run>, BackupError> {
        let expired_until = self.needed.at_last_write;
        let mut listed = pin!(self.objects.objects_after(self.key, 0, usize::MAX));
        let mut run = None::<Run>;
        while let Some(object) = listed.try_next().await?.map(|listed| listed.object) {
            if object.arrived < self.definition.trimmed_until || self.is_abandoned(object.next - 1) {
                continue;
            }
            let follows_expired = match &run {
                None => true,
                Some(Run { last, .. }) if object.first <= last.next => false,
                // The records between the two expired before they were tiered.
                Some(Run { last, .. }) if object.records_before == last.records_before + last.records => true,
                Some(_) if self.is_abandoned(object.first - 1) => false,
                Some(_) => self.table(&object).await?.is_some_and(|table| table.0[0].before.arrived < expired_until),
            };
            let first = run.filter(|_| !follows_expired).map_or_else(|| object.clone(), |run| run.first);
            run = Some(Run { first, last: object });
        }
        Ok(run)
    }

    /// `None` if it is damaged. The restore then reports the object.
    async fn table(&self, object: &TieredObject) -> Result<Option<Table>, StoreError> {
        let listed = self.objects.page_after(self.key, object.next - 1, OVERLAPS_MAX).await?;
        // The storage refuses a range beyond the end of a truncated object.
        if !listed.iter().any(|listed| listed.object == *object && listed.bytes == object.bytes) {
            return Ok(None);
        }
        let end = self.objects.get(self.key, object, Table::place(object)).await?;
        Ok(end.and_then(|end| Table::decode(object, &end).ok()))
    }

    /// The log index from which on the records of the first object were not trimmed.
    async fn first_untrimmed(&self, object: &TieredObject, table: &Table) -> Result<u64, StoreError> {
        let since = self.definition.trimmed_until;
        let block = table.0.iter().find(|block| block.last.arrived >= since);
        let Some(block) = block.filter(|block| block.before.arrived < since) else { return Ok(object.first) };
        let content = self.objects.get(self.key, object, block.bytes.clone()).await?;
        let batches = content.and_then(|content| block.decode(&content).ok()).unwrap_or_default();
        let trimmed = batches.iter().map(|(facts, _)| *facts).take_while(|facts| facts.arrived < since).last();
        Ok(trimmed.unwrap_or(block.before).index + 1)
    }
}
