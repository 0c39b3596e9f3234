//! Reads a whole backup, and names what is missing or damaged. Marks such record objects, so that the next backup writes
//! them again.

use std::collections::{BTreeMap, BTreeSet};

use futures::{StreamExt, TryStreamExt};
use object_store::path::Path;
use thalweg_types::ShardId;

use crate::compacted::{self, BasePart, LACKS_BASE};
use crate::layout::{self, RecordObject};
use crate::location::Store;
use crate::manifest::{self, Backup, ShardContent, StreamContent};
use crate::scheduled::previous::request_recheck;
use crate::store::content_or_damage;
use crate::tiered::{Coverage, TieredRead};
use crate::{BackupError, ManifestError, Memory, Progress, StoreError, records, set_aside, tables, written};

/// Record objects that are read at the same time.
const OBJECTS_MAX: usize = 3;

/// The result of a check.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Verified {
    /// Records that are there and undamaged.
    pub records: u64,
    /// Bytes of their objects.
    pub bytes: u64,
    /// What is missing or damaged.
    pub damage: Vec<Damage>,
    /// Why damaged objects could not be marked, so that the next backup does not write them again.
    pub not_marked: Option<String>,
}

/// An object that is missing or damaged.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Damage {
    /// The stream whose records it has; `table/NAME` for a lease table.
    pub stream: String,
    /// The object.
    pub object: String,
    /// What is wrong.
    pub what: String,
}

/// Reads every object of a backup, and checks it and each batch by their checksums.
pub async fn verify(store: &Store, backup: &Backup, progress: &Progress) -> Result<Verified, BackupError> {
    let mut verified = Verified::default();
    for stream in &backup.streams {
        let damage = |object: String, what: String| Damage { stream: stream.name.to_string(), object, what };
        let content = match manifest::read_stream(store, stream).await {
            Ok(content) => content,
            Err(BackupError::Manifest(ManifestError::Damaged { object, what })) => {
                verified.damage.push(damage(object, what));
                continue;
            }
            Err(error) => return Err(error),
        };
        verified.damage.extend(gaps(&content).into_iter().map(|(object, what)| damage(object, what)));
        let marks = written::marks(store, &layout::stream_folder(&content.cluster, content.stream_id)).await?;
        let checks = content.shards.iter().flat_map(|shard| {
            let folder = layout::shard_folder(&content.cluster, content.stream_id, shard.shard);
            shard.objects.iter().map(move |name| check(store, shard.shard, folder.clone().join(name.as_str()), name))
        });
        let mut checks = futures::stream::iter(checks).buffered(OBJECTS_MAX);
        let mut bases = BTreeMap::<ShardId, Vec<BasePart>>::new();
        while let Some(checked) = checks.next().await {
            let Checked { shard, path, object } = checked?;
            match object {
                Ok((object, parts)) => {
                    bases.entry(shard).or_default().extend(parts);
                    progress.add(object.records, object.bytes);
                    verified.records += object.records;
                    verified.bytes += object.bytes;
                    if marks.contains(&path) {
                        written::remove_mark(store, &path).await.unwrap_or_else(|error| verified.note_unmarked(&error));
                    }
                }
                Err(what) => {
                    written::set_mark(store, &path, &what).await.unwrap_or_else(|error| verified.note_unmarked(&error));
                    verified.damage.push(damage(path.to_string(), what));
                }
            }
        }
        check_bases(&content, &bases, &mut verified);
        check_tiered(store, &content, &mut verified, progress).await?;
        content.shards.iter().for_each(|_| progress.add_shard());
    }
    verified.damage.extend(damaged_tables(store, backup).await?);
    if !verified.damage.is_empty() {
        request_recheck(store, &backup.cluster).await.unwrap_or_else(|error| verified.note_unmarked(&error));
    }
    Ok(verified)
}

/// Whether descriptions, listings or the marks of [`verify`] show that a backup is damaged. Reads no records.
pub(crate) async fn shows_damage(store: &Store, backup: &Backup) -> Result<bool, BackupError> {
    let check = async {
        for stream in &backup.streams {
            if lacks_objects(store, &manifest::read_stream(store, stream).await?).await? {
                return Ok(true);
            }
        }
        Ok::<_, BackupError>(!damaged_tables(store, backup).await?.is_empty())
    };
    match check.await {
        Err(BackupError::Manifest(_)) => Ok(true),
        Err(BackupError::Store(error)) if error.is_archived() => Ok(true),
        checked => checked,
    }
}

/// Whether an object with records of the stream is missing, truncated, archived or marked as damaged.
async fn lacks_objects(store: &Store, content: &StreamContent) -> Result<bool, StoreError> {
    let needed = BTreeSet::from_iter(content.record_objects());
    let mut whole = 0;
    let mut listing = store.found(&layout::stream_folder(&content.cluster, content.stream_id));
    while let Some(found) = listing.try_next().await? {
        if written::marked_object(&found.name).is_some_and(|marked| needed.contains(&marked)) {
            return Ok(true);
        }
        let object = found.name.filename().and_then(|name| name.parse::<RecordObject>().ok());
        let is_whole = !found.is_archived && object.is_some_and(|object| object.bytes == found.bytes);
        whole += usize::from(is_whole && needed.contains(&found.name));
    }
    let mut tiered = BTreeMap::new();
    for shard in &content.shards {
        let Some(part) = &shard.tiered else { continue };
        let indexes = part.first_index..part.next_index;
        let lost = &content.definition.lost_objects;
        tiered.insert(shard.shard, Coverage::new(&part.folder, (content.stream_id, shard.shard), indexes, lost));
    }
    let tiered = Coverage::of_stream(store, content.stream_id, tiered).await?;
    Ok(whole < needed.len() || tiered.values().any(|coverage| coverage.first_hole().is_some()))
}

/// Checks that each shard of a compacted topic has its whole base among the intact batches that were `found`.
fn check_bases(content: &StreamContent, found: &BTreeMap<ShardId, Vec<BasePart>>, verified: &mut Verified) {
    let lacking = compacted::without_base(content);
    for shard in &content.shards {
        let parts = found.get(&shard.shard).map_or(&[][..], Vec::as_slice);
        if lacking.contains(&shard.shard) || shard.compacted.is_some_and(|base| !base.is_among(parts)) {
            let stream = content.definition.name.to_string();
            verified.damage.push(Damage { stream, object: shard.shard.to_string(), what: LACKS_BASE.to_owned() });
        } else {
            verified.records += shard.base_records();
        }
    }
}

/// Tiered objects get no marks, because a backup never writes them.
async fn check_tiered(
    store: &Store,
    content: &StreamContent,
    verified: &mut Verified,
    progress: &Progress,
) -> Result<(), BackupError> {
    let memory = Memory::of_command();
    for (shard, part) in content.shards.iter().filter_map(|shard| Some((shard.shard, shard.tiered.as_ref()?))) {
        let mut objects = std::pin::pin!(part.read_from(store, &memory, (content.stream_id, shard), 0));
        while let Some(TieredRead { name: object, records, bytes, damage, .. }) = objects.try_next().await? {
            match damage {
                Some(what) => {
                    verified.damage.push(Damage { stream: content.definition.name.to_string(), object, what })
                }
                None => {
                    progress.add(records, bytes);
                    verified.records += records;
                    verified.bytes += bytes;
                }
            }
        }
    }
    Ok(())
}

async fn damaged_tables(store: &Store, backup: &Backup) -> Result<Vec<Damage>, BackupError> {
    let mut damage = Vec::new();
    for table in &backup.tables {
        match tables::read(store, table).await {
            Err(BackupError::Manifest(ManifestError::Damaged { object, what })) => {
                damage.push(Damage { stream: format!("table/{}", table.name), object, what });
            }
            read => drop(read?),
        }
    }
    Ok(damage)
}

impl Verified {
    fn note_unmarked(&mut self, error: &StoreError) {
        self.not_marked.get_or_insert_with(|| error.to_string());
    }
}

/// An object with its base batches, or what is wrong with it.
struct Checked {
    shard: ShardId,
    path: Path,
    object: Result<(RecordObject, Vec<BasePart>), String>,
}

async fn check(store: &Store, shard: ShardId, path: Path, name: &str) -> Result<Checked, BackupError> {
    let Ok(object) = name.parse::<RecordObject>() else {
        return Ok(Checked { shard, path, object: Err("its name is not valid for a record object".to_owned()) });
    };
    let content = content_or_damage(set_aside::get(store, &path).await)?;
    let batches = content.and_then(|content| records::read(&object, &content));
    let object =
        batches.map(|batches| (object, batches.iter().filter_map(|(stored, _)| BasePart::of(stored)).collect()));
    Ok(Checked { shard, path, object })
}

/// Shards whose objects do not follow each other.
fn gaps(content: &StreamContent) -> Vec<(String, String)> {
    let broken = |shard: &&ShardContent| objects(shard).is_none();
    let told = |shard: &ShardContent| (shard.shard.to_string(), "its record objects leave a gap".to_owned());
    content.shards.iter().filter(broken).map(told).collect()
}

/// The record objects of a shard, if they have everything from its first index to its last.
pub(crate) fn objects(shard: &ShardContent) -> Option<Vec<RecordObject>> {
    let objects: Vec<RecordObject> = shard.objects.iter().map(|name| name.parse().ok()).collect::<Option<_>>()?;
    let end = objects.iter().try_fold(shard.first_index, |at, object| (object.first == at).then_some(object.next));
    let follows_tiered = shard.tiered.as_ref().is_none_or(|part| part.next_index == shard.first_index);
    (follows_tiered && end == Some(shard.next_index)).then_some(objects)
}
