//! Restores streams of a backup with their shard ids and sequence numbers.
//!
//! Holds: a stream is opened only when all its records are durable. An interrupted restore is continued by
//! the same call: the cluster knows which records it has. Damaged records are left out only if the caller says so, and the
//! others keep their sequence numbers.

mod data_keys;

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::time::Duration;

use futures::{StreamExt, TryStreamExt};
use thalweg_client::backup::{LoadingShard, RestoringStream, SavedJob, StoredBatch};
use thalweg_client::{CallError, Client, StreamDefinition, StreamName, StreamStatus, UnixMillis};

use self::data_keys::DataKeys;
use crate::compacted::salvage::Salvage;
use crate::compacted::{self, LACKS_BASE};
use crate::location::Store;
use crate::manifest::{self, Backup, ShardContent, StreamContent, StreamInBackup};
use crate::shard_batches::{Reading, batches_from};
use crate::shard_writer::{ShardTarget, ShardWriter};
use crate::{BackupError, Memory, Progress, jobs};

/// How often a restore shows the cluster that it is still running. Nodes report a restore after 30 seconds of silence.
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(5);

/// What to restore.
#[derive(Clone, Debug)]
pub struct Restore<'a> {
    /// The backup.
    pub backup: &'a Backup,
    /// One of its streams.
    pub stream: &'a StreamInBackup,
    /// The name of the restored stream.
    pub name: StreamName,
    /// Another retention than that of the backup.
    pub retention_hours: Option<u32>,
    /// Whether to leave out records that are damaged or missing. Otherwise the restore ends with an error.
    pub skip_damaged: bool,
    /// The present time.
    pub now: UnixMillis,
}

/// What a restore does beyond restoring records, settings and consumer groups.
#[derive(Clone, Copy, Debug, Default)]
pub struct RestoreOptions<'a> {
    /// Those of [the stream's jobs](manifest::read_jobs) that are restored, paused.
    pub jobs: &'a [SavedJob],
    /// The number of offsets that each partition of a topic leaves unused; `None` for a jump that reuses no offset.
    pub offset_gap: Option<u64>,
}

/// A restored stream.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Restored {
    /// Its name.
    pub name: StreamName,
    /// Records of the backup.
    pub records: u64,
    /// Those of them that are past retention, so that the stream does not show them.
    pub expired_records: u64,
    /// Its retention.
    pub retention_hours: u32,
    /// What was left out because it is damaged or missing.
    pub left_out: Vec<LeftOut>,
    /// Why the cluster may be unable to decrypt the records that AWS KMS protects, or running clients to continue.
    pub warnings: Vec<String>,
}

impl Restored {
    /// Records that were left out because they are damaged or missing.
    pub fn damaged_records(&self) -> u64 {
        self.left_out.iter().map(|left_out| left_out.records).sum()
    }
}

/// Records that were not restored.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LeftOut {
    /// Their record object.
    pub object: String,
    /// What is wrong with it.
    pub what: String,
    /// How many of its records are not restored.
    pub records: u64,
}

/// The restores that have begun and not ended, each with its backup: of all streams, or of `stream` as `name`.
///
/// The cluster does not say from which backup a restore has begun. It refuses to restore a stream that exists, unless the
/// request names the same backup. The requests have no shards, so they cannot create a stream that was deleted meanwhile.
pub async fn begun(
    client: &Client,
    store: &Store,
    backups: &[Backup],
    stream: Option<&StreamName>,
    name: Option<&StreamName>,
) -> Result<Vec<(Backup, StreamInBackup)>, BackupError> {
    let is_wanted = |found: &StreamName| name.or(stream).is_none_or(|wanted| found == wanted);
    let streams = match client.streams().list().await {
        // The access key may be for restores only.
        Err(CallError::Refused(_)) => Vec::new(),
        listed => listed?,
    };
    let mut begun = Vec::new();
    for found in streams.into_iter().filter(|found| found.status == StreamStatus::Creating && is_wanted(&found.name)) {
        let original = stream.unwrap_or(&found.name).clone();
        let candidates = backups.iter().rev().filter_map(|backup| Some((backup, backup.stream(&original)?)));
        let mut candidates = candidates.peekable();
        let Some((_, newest)) = candidates.peek() else { continue };
        let Ok(content) = manifest::read_stream(store, newest).await else { continue };
        let probe = StreamDefinition { name: found.name, shards: Vec::new(), ..content.definition };
        for (backup, stream) in candidates {
            match client.backups().begin_restore(&probe, &source(backup, stream)).await {
                Ok(_) => {
                    begun.push((backup.clone(), stream.clone()));
                    break;
                }
                Err(CallError::Refused(_)) => {}
                Err(error) => return Err(error.into()),
            }
        }
    }
    Ok(begun)
}

/// By this text, the cluster recognises the restore that it continues.
fn source(backup: &Backup, stream: &StreamInBackup) -> String {
    format!("{}/{}", backup.id, stream.sha256)
}

/// Restores one stream without its jobs. Returns when it takes records.
pub async fn restore(
    client: &Client,
    store: &Store,
    restore: Restore<'_>,
    progress: &Progress,
) -> Result<Restored, BackupError> {
    restore_with_options(client, store, restore, RestoreOptions::default(), progress).await
}

/// As [`restore`], with these of [its jobs](manifest::read_jobs). They are paused. A job is left out if another stream has
/// one of its name. A restore that is continued has the jobs with which it began.
pub async fn restore_with_jobs(
    client: &Client,
    store: &Store,
    restore: Restore<'_>,
    jobs: &[SavedJob],
    progress: &Progress,
) -> Result<Restored, BackupError> {
    restore_with_options(client, store, restore, RestoreOptions { jobs, offset_gap: None }, progress).await
}

/// As [`restore_with_jobs`]. A restore that is continued has the offset gap of the call that ends it.
pub async fn restore_with_options(
    client: &Client,
    store: &Store,
    restore: Restore<'_>,
    options: RestoreOptions<'_>,
    progress: &Progress,
) -> Result<Restored, BackupError> {
    let content = manifest::read_stream(store, restore.stream).await?;
    restore_content(client, store, restore, content, options, progress).await
}

/// Restores the shards and the record objects that `content` names.
pub(crate) async fn restore_content(
    client: &Client,
    store: &Store,
    restore: Restore<'_>,
    content: StreamContent,
    RestoreOptions { jobs, offset_gap }: RestoreOptions<'_>,
    progress: &Progress,
) -> Result<Restored, BackupError> {
    let without_base = compacted::without_base(&content);
    if let Some(shard) = without_base.first().filter(|_| !restore.skip_damaged) {
        return Err(compacted::missing_base(*shard));
    }
    let mut definition = StreamDefinition { name: restore.name.clone(), ..content.definition.clone() };
    definition.groups.extend(jobs.iter().map(|job| job.group.clone()));
    if let Some(hours) = restore.retention_hours {
        definition.trimmed_until = readable_since(store, restore.backup, &content).await?;
        definition.retention_hours = hours;
        // During a grace period, shards delete records by the previous retention.
        definition.retention_grace.take_if(|grace| grace.previous_hours <= hours);
        if let Some(video) = &mut definition.settings.video {
            video.retention_hours = None;
            video.version = video.version.saturating_add(1);
        }
    }
    let source = source(restore.backup, restore.stream);
    let (stream, jobs) = client.backups().begin_restore_with_jobs(&definition, &source).await?;
    let horizon = definition.expired_until(restore.now);
    let memory = Memory::of_command();
    let reading = Reading { store, memory: &memory, skip_damaged: restore.skip_damaged };
    let data_keys = DataKeys::default();
    let loads = content.shards.iter().map(|shard| {
        let to = stream.shards.iter().find(|place| place.shard == shard.shard);
        ShardLoad {
            client,
            reading,
            content: &content,
            stream: &stream,
            jobs: &jobs,
            shard,
            lacks_base: without_base.contains(&shard.shard),
            horizon,
            now: restore.now,
            progress,
            data_keys: &data_keys,
        }
        .run(to)
    });
    let first_shard = content.shards.iter().min_by_key(|shard| shard.shard).and_then(|shard| {
        let to = stream.shards.iter().find(|place| place.shard == shard.shard)?;
        let target = ShardTarget { client, stream: &stream, jobs: &jobs, to };
        Some(ShardWriter { target, first_index: shard.first_readable() })
    });
    let loaded: Vec<Loaded> = tokio::select! {
        biased;
        loaded = futures::stream::iter(loads).buffered(memory.shards_max).try_collect() => loaded?,
        never = send_heartbeats(first_shard) => match never {},
    };
    let offset_gap = offset_gap.filter(|_| definition.settings.partitions.is_some());
    client.backups().end_restore_with_offset_gap(&restore.name, stream.id, offset_gap).await?;
    let is_new_topic =
        definition.settings.partitions.is_some() && definition.origin.is_none() && restore.name == restore.stream.name;
    let id_warning = is_new_topic.then(|| {
        format!(
            "`{}` has a new Kafka topic ID, because the former ID was not saved: restart the clients that report \
             UNKNOWN_TOPIC_ID",
            restore.name
        )
    });
    Ok(Restored {
        warnings: data_keys.check(client, &restore.name).await.into_iter().chain(id_warning).collect(),
        name: restore.name,
        records: loaded.iter().map(|shard| shard.records).sum(),
        expired_records: loaded.iter().map(|shard| shard.expired_records).sum(),
        retention_hours: definition.retention_hours,
        left_out: loaded.into_iter().flat_map(|shard| shard.left_out).collect(),
    })
}

/// The partitions of a restored topic that continue from the clock despite a gap, because their last offset is unknown.
pub fn partitions_without_gap(topic: &StreamDefinition) -> Vec<thalweg_types::Partition> {
    let mut found = Vec::new();
    for shard in topic.leaves().filter(|shard| shard.offsets.gap.is_some()) {
        let Some(layout) = shard.offsets.layout.resolve(topic.settings.partitions) else { continue };
        let from_clock = thalweg_catalog::ShardOffsets::floor_from_clock(shard.created_at);
        let floors = layout.within(shard.range).zip(&shard.offsets.floors);
        found.extend(floors.filter(|(_, floor)| **floor == from_clock).map(|(partition, _)| partition));
    }
    found
}

/// Sends empty pages to the first shard, whose node would otherwise report the restore as stopped.
async fn send_heartbeats(first_shard: Option<ShardWriter<'_>>) -> Infallible {
    let Some(writer) = first_shard else { std::future::pending().await };
    loop {
        tokio::time::sleep(HEARTBEAT_INTERVAL).await;
        // A failure that matters to the restore also fails one of its other calls.
        let _ = writer.next_index().await;
    }
}

/// A time that is not after any record that was readable when the backup was made. Retention may have waited for a job.
async fn readable_since(store: &Store, backup: &Backup, content: &StreamContent) -> Result<UnixMillis, BackupError> {
    let by_retention = content.definition.expired_until(UnixMillis(backup.created_ms));
    let horizons = || content.shards.iter().filter_map(|shard| shard.horizon);
    if horizons().next().is_some() {
        return Ok(horizons().filter_map(|horizon| horizon.arrived).fold(by_retention, UnixMillis::min));
    }
    // Earlier versions note no horizon. Records that had expired are in their backups only by the objects of older ones.
    let is_older = |other: &Backup| {
        let has_stream = other.streams.iter().any(|stream| stream.stream_id == content.stream_id);
        has_stream && other.cluster == backup.cluster && other.order() < backup.order()
    };
    Ok(if manifest::list(store).await?.backups.iter().any(is_older) { by_retention } else { UnixMillis(0) })
}

/// Writes the records of one shard.
struct ShardLoad<'a> {
    client: &'a Client,
    reading: Reading<'a>,
    content: &'a StreamContent,
    stream: &'a RestoringStream,
    /// The generations of the jobs that the stream gets, by group.
    jobs: &'a BTreeMap<String, u64>,
    shard: &'a ShardContent,
    /// Whether the description of the stream already shows that the shard lacks its base.
    lacks_base: bool,
    horizon: UnixMillis,
    now: UnixMillis,
    progress: &'a Progress,
    data_keys: &'a DataKeys,
}

/// What became of the records of one shard.
#[derive(Default)]
struct Loaded {
    /// All of them, including damaged ones. The names of tiered objects give a wrong number if one lacks batches.
    records: u64,
    /// Those that are past retention.
    expired_records: u64,
    left_out: Vec<LeftOut>,
}

impl ShardLoad<'_> {
    async fn run(self, to: Option<&LoadingShard>) -> Result<Loaded, BackupError> {
        // If the records were complete before, the restore only has to be ended.
        let Some(to) = to else { return Ok(Loaded { records: self.shard.records(), ..Loaded::default() }) };
        let mut loaded = Loaded { records: self.shard.base_records(), ..Loaded::default() };
        let mut objects = batches_from(self.reading, self.content, self.shard, 0)?;
        let target = ShardTarget { client: self.client, stream: self.stream, jobs: self.jobs, to };
        let writer = ShardWriter { target, first_index: self.shard.first_readable() };
        let mut next = writer.next_index().await?;
        let mut lacking = jobs::open_batches(&self.shard.jobs);
        let mut salvage = self.shard.compacted.filter(|_| self.reading.skip_damaged).map(Salvage::new);
        while let Some(mut object) = objects.try_next().await? {
            for (stored, _) in object.batches.iter().filter(|(stored, _)| stored.index >= writer.first_index) {
                lacking.remove(&stored.index);
            }
            let records = object.batches.iter().filter(|(stored, _)| self.has_expired(stored));
            loaded.expired_records += records.map(|(_, records)| *records as u64).sum::<u64>();
            loaded.records += object.records;
            loaded.left_out.extend(object.left_out.take());
            let batches = self.repaired(std::mem::take(&mut object.batches), salvage.as_mut())?;
            for (stored, _) in batches.iter().filter(|(stored, _)| !self.has_expired(stored)) {
                self.data_keys.note(self.shard.shard, stored);
            }
            next = writer.write(next, batches).await?;
            self.progress.add(object.records, object.bytes);
        }
        loaded.left_out.extend(self.check_base(&writer, salvage).await?);
        let closed = self.content.definition.shards.iter().find(|shard| shard.id == self.shard.shard);
        let closed = closed.and_then(|shard| shard.closed).map_or(self.now, |closing| closing.at);
        let ShardContent { positions, commits, start_offsets, jobs, .. } = self.shard;
        writer.seal(closed, positions, commits, start_offsets, jobs, &lacking).await?;
        self.progress.add_shard();
        Ok(loaded)
    }

    fn repaired(
        &self,
        batches: Vec<(StoredBatch, usize)>,
        salvage: Option<&mut Salvage>,
    ) -> Result<Vec<(StoredBatch, usize)>, BackupError> {
        let Some(salvage) = salvage else { return Ok(batches) };
        let damaged = |error| BackupError::Damaged { object: self.shard.shard.to_string(), what: format!("{error}") };
        let mut repaired = Vec::new();
        for (stored, records) in batches {
            repaired.extend(salvage.repair(stored).map_err(damaged)?.map(|stored| (stored, records)));
        }
        Ok(repaired)
    }

    /// Fails if the loaded shard lacks records of its base, unless damage is to be skipped.
    async fn check_base(
        &self,
        writer: &ShardWriter<'_>,
        salvage: Option<Salvage>,
    ) -> Result<Option<LeftOut>, BackupError> {
        let is_loaded = match self.shard.compacted {
            Some(base) => writer.has_base(base.cut_index).await?,
            None => true,
        };
        let records = if is_loaded { salvage.map_or(0, |it| it.lost_records()) } else { self.shard.base_records() };
        if is_loaded && records == 0 && !self.lacks_base {
            return Ok(None);
        }
        if !self.reading.skip_damaged {
            return Err(compacted::missing_base(self.shard.shard));
        }
        Ok(Some(LeftOut { object: self.shard.shard.to_string(), what: LACKS_BASE.to_owned(), records }))
    }

    /// Whether a batch was trimmed, or is past retention and no restored job holds it.
    fn has_expired(&self, batch: &StoredBatch) -> bool {
        let holds = |saved: &SavedJob| {
            let hold_ms = saved.group.job.as_ref().map_or(0, |job| job.hold_ms);
            let position = self.shard.jobs.iter().find(|job| job.cursor.group == saved.group.name);
            let done = position.and_then(|job| job.cursor.done).or(saved.group.starts_after(self.shard.shard));
            batch.arrived >= self.horizon.minus_ms(hold_ms) && done.is_none_or(|done| done.raft_index() < batch.index)
        };
        let mut restored = self.content.jobs.iter().flatten().filter(|saved| self.jobs.contains_key(&saved.group.name));
        batch.index < self.shard.first_readable() || batch.arrived < self.horizon && !restored.any(holds)
    }
}
