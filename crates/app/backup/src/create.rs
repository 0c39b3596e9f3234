//! Makes a backup while records are written.
//!
//! For each shard, the backup contains every record up to a position that its leader confirmed before the first record
//! of the stream was copied. Batches that an earlier backup has already written are not read again: the names of
//! the record objects tell where to continue, also after an interruption. Objects that `verify` has marked as damaged are
//! written again. Records that the cluster has tiered to the same location are named, not copied.
//!
//! Without a majority, no position can be confirmed. [`create_without_majority`] saves what the nodes have that answer, and
//! says so in the backup. If only some shards have no majority, [`create`] saves the others in a partial backup.
//!
//! Nodes say how busy they are with new records. The busier they are, the longer the backup pauses between pages.
//!
//! The positions of consumer groups and jobs are read after the records, so that a restored group repeats as few records as
//! possible. A position that is ahead of the records skips no new one, because restored shards take no more records. In a
//! topic, the new records begin at a floor that is above any commit.

mod shard_copy;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::mem::take;
use std::sync::OnceLock;

use futures::{StreamExt, TryStreamExt};
use object_store::path::Path;
use thalweg_client::{Client, ReadError, Reason, RoutingError, StreamName, UnixMillis};
use tokio::time::Instant;

use crate::deletion::DELAY;
use crate::location::Store;
use crate::manifest::{self, Backup, Made, ShardContent, StreamContent, StreamInBackup};
use crate::outage::Outage;
use crate::scheduled::Schedule;
use crate::source::StreamSource;
use crate::used::Used;
use crate::{BackupError, Memory, Progress, TableInBackup, jobs, layout, set_aside, set_back, tables};
use shard_copy::ShardCopy;

/// Shards whose leaders are asked for positions at the same time.
pub(crate) const POSITIONS_MAX: usize = 32;
/// How often a stream of dead letters is copied again. Triggers may pass their letters on, also in a circle.
const REPEATS_MAX: u32 = 4;

/// A new backup.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Created {
    /// The backup.
    pub backup: Backup,
    /// Bytes of record objects that this call has written. The others were there already.
    pub new_bytes: u64,
    /// Streams that were not open, or were deleted while the backup was made. They are no part of it.
    pub left_out: Vec<StreamName>,
    /// Why the backup [is partial](Backup::is_partial).
    pub outage: Option<String>,
}

/// Backs up these streams, or all streams and lease tables if none is named. `now` is the time of the backup.
pub async fn create(
    client: &Client,
    store: &Store,
    streams: &[StreamName],
    now: UnixMillis,
    progress: &Progress,
) -> Result<Created, BackupError> {
    let how = How { without_majority: false, schedule: None, all: None, memory: &Memory::of_command(), now };
    create_from(client, store, streams, how, progress).await
}

/// As [`create`], when a majority of the nodes or of the replicas of a shard is lost: saves the records that the nodes
/// have which answer. Records that were acknowledged may be missing.
pub async fn create_without_majority(
    client: &Client,
    store: &Store,
    streams: &[StreamName],
    now: UnixMillis,
    progress: &Progress,
) -> Result<Created, BackupError> {
    let how = How { without_majority: true, schedule: None, all: None, memory: &Memory::of_command(), now };
    create_from(client, store, streams, how, progress).await
}

/// As [`create`] of all streams, for a node that carries out the [schedule](crate::scheduled) of its cluster. The node
/// names `all` from a confirmed catalog, because a standby deletes a stream that a backup lacks.
pub async fn create_scheduled(
    client: &Client,
    store: &Store,
    schedule: &Schedule,
    all: &[StreamName],
    memory: &Memory,
    now: UnixMillis,
) -> Result<Created, BackupError> {
    let how = How { without_majority: false, schedule: Some(schedule), all: Some(all), memory, now };
    create_from(client, store, &[], how, &Progress::default()).await
}

/// What differs between the kinds of backups.
#[derive(Clone, Copy)]
struct How<'a> {
    without_majority: bool,
    schedule: Option<&'a Schedule>,
    /// All streams, if the caller knows them.
    all: Option<&'a [StreamName]>,
    memory: &'a Memory,
    /// The time of the backup.
    now: UnixMillis,
}

async fn create_from(
    client: &Client,
    store: &Store,
    streams: &[StreamName],
    how: How<'_>,
    progress: &Progress,
) -> Result<Created, BackupError> {
    let How { without_majority, schedule, now, .. } = how;
    let begun = Instant::now();
    let names: Vec<StreamName> = match (streams, how.all) {
        ([], Some(all)) => all.to_vec(),
        ([], None) => client.streams().list().await?.into_iter().map(|stream| stream.name).collect(),
        (named, _) => named.to_vec(),
    };
    let mut run = Run { client, store, how, progress, outage: Outage::default(), saved: Saved::default() };
    if streams.is_empty() && !without_majority {
        let tables = run.outage.tolerate(tables::save_all(client, store, schedule).await)?;
        run.saved.missing_tables = tables.is_none();
        run.saved.tables = tables.unwrap_or_default();
        run.saved.used.add_tables(&run.saved.tables);
    }
    let mut left_out = Vec::new();
    let mut waiting = VecDeque::from(names.clone());
    while let Some(name) = waiting.pop_front() {
        match run.add_stream(&name).await {
            Err(error) if streams.is_empty() && is_not_open(&error) => left_out.push(name),
            added => {
                added?;
                waiting.extend(run.saved.take_outdated_by(&name));
            }
        }
    }
    let order: BTreeMap<&StreamName, usize> = names.iter().zip(0..).collect();
    run.saved.streams.sort_by_key(|(stream, _)| order.get(&stream.name).copied());
    // They are read after the jobs, so that no job names one that the backup lacks.
    let resources = client.backups().job_resources(without_majority).await?;
    run.secure_objects(begun).await?;
    run.secure_tiered().await?;

    let Saved { streams: saved, tables, used, missing_streams, missing_tables, .. } = run.saved;
    let outage = match run.outage.into_cause() {
        Some(cause) if saved.is_empty() && tables.is_empty() => return Err(cause),
        cause => cause.map(|cause| cause.to_string()),
    };
    let jobs = || saved.iter().flat_map(|(_, content)| content.jobs.iter().flatten());
    let has_all_jobs = resources.is_some() && saved.iter().all(|(_, content)| content.jobs.is_some());
    let resources = resources.unwrap_or_default();
    let cluster = saved.last().map(|(_, content)| &content.cluster).or(schedule.map(|schedule| &schedule.cluster));
    let cluster = cluster.cloned().unwrap_or_default();
    let made = Made {
        without_majority,
        all_streams: streams.is_empty() && outage.is_none(),
        jobs: jobs().map(|job| job.group.name.clone()).collect(),
        resources: if streams.is_empty() { resources } else { jobs::used_by(&resources, jobs()) },
        has_all_jobs,
        missing_streams,
        missing_tables,
        schedule_secs: schedule.map(|schedule| schedule.every_secs),
        set_back_ms: set_back::newest(store, &cluster).await?,
    };
    let saved = saved.into_iter().map(|(stream, _)| stream).collect();
    let backup = manifest::write_backup(store, now, cluster, made, saved, tables).await?;
    // The backup exists. If this fails, its readers look among what is set aside, and the next deletion brings it back.
    let _ = set_aside::bring_back(store, &used).await;
    Ok(Created { backup, new_bytes: progress.bytes(), left_out, outage })
}

/// A backup that is being made.
struct Run<'a> {
    client: &'a Client,
    store: &'a Store,
    how: How<'a>,
    progress: &'a Progress,
    outage: Outage,
    saved: Saved,
}

/// What it has so far, and what it lacks.
#[derive(Default)]
struct Saved {
    streams: Vec<(StreamInBackup, StreamContent)>,
    tables: Vec<TableInBackup>,
    used: Used,
    missing_streams: Vec<StreamName>,
    missing_tables: bool,
    /// How often each stream was taken out to be copied again.
    repeats: BTreeMap<StreamName, u32>,
}

impl Saved {
    /// Takes out the streams with the dead letters of this one's triggers. They were copied before the positions of the
    /// triggers were read, so they may lack letters for records that count as done.
    fn take_outdated_by(&mut self, name: &StreamName) -> Vec<StreamName> {
        let newest = self.streams.last().filter(|(stream, _)| stream.name == *name);
        let jobs = newest.into_iter().flat_map(|(_, content)| content.jobs.iter().flatten());
        let mut letters: BTreeSet<StreamName> = jobs.filter_map(jobs::dead_letters).collect();
        letters.retain(|letters| self.repeats.get(letters).is_none_or(|repeats| *repeats < REPEATS_MAX));
        let outdated = self.streams.extract_if(.., |(stream, _)| letters.contains(&stream.name));
        let outdated: Vec<StreamName> = outdated.map(|(stream, _)| stream.name).collect();
        outdated.iter().for_each(|name| *self.repeats.entry(name.clone()).or_default() += 1);
        outdated
    }
}

impl Run<'_> {
    async fn add_stream(&mut self, name: &StreamName) -> Result<(), BackupError> {
        // Without the controller, no other stream can be saved either.
        let source = StreamSource::open(self.client, name, self.how.without_majority).await?;
        let copied = stream(&source, self.store, self.how, &self.outage, self.progress).await;
        match self.outage.tolerate(copied)?.flatten() {
            Some((stream, content)) => {
                self.saved.used.add(&stream, &content);
                self.saved.streams.push((stream, content));
            }
            None => self.saved.missing_streams.push(name.clone()),
        }
        Ok(())
    }

    /// See `deletion`: one may have set aside objects since they were found here. If that is long ago, a later one may have
    /// deleted them.
    async fn secure_objects(&mut self, mut looked: Instant) -> Result<(), BackupError> {
        set_aside::bring_back(self.store, &self.saved.used).await?;
        while looked.elapsed() >= DELAY / 2 {
            looked = Instant::now();
            self.saved.tables =
                tables::save_missing(self.client, self.store, take(&mut self.saved.tables), self.how.schedule).await?;
            self.saved.used.add_tables(&self.saved.tables);
            for (stream, content) in take(&mut self.saved.streams) {
                match is_whole(self.store, &stream, &content).await? {
                    true => self.saved.streams.push((stream, content)),
                    false => self.add_stream(&stream.name).await?,
                }
            }
            set_aside::bring_back(self.store, &self.saved.used).await?;
        }
        Ok(())
    }

    /// Until the backup exists, the cluster deletes tiered objects that expire. Streams that lost some are saved again.
    async fn secure_tiered(&mut self) -> Result<(), BackupError> {
        for (stream, content) in take(&mut self.saved.streams) {
            let parts = content.shards.iter().filter_map(|shard| Some((shard.shard, shard.tiered.as_ref()?)));
            let checks =
                Vec::from_iter(parts.map(|(shard, part)| part.has_oldest(self.store, (content.stream_id, shard))));
            match futures::stream::iter(checks).buffered(POSITIONS_MAX).try_all(async |exists| exists).await? {
                true => self.saved.streams.push((stream, content)),
                false => self.add_stream(&stream.name).await?,
            }
        }
        Ok(())
    }
}

/// Whether the objects of a stream still exist.
async fn is_whole(store: &Store, stream: &StreamInBackup, content: &StreamContent) -> Result<bool, BackupError> {
    let found = store.found(&layout::stream_folder(&content.cluster, content.stream_id));
    let found: BTreeSet<Path> = found.map_ok(|found| found.name).try_collect().await?;
    let has_records = content.record_objects().all(|object| found.contains(&object));
    Ok(has_records && store.has(&layout::stream_object(&stream.name, &stream.sha256)).await?)
}

fn is_not_open(error: &BackupError) -> bool {
    match error {
        BackupError::Call(error) => matches!(error.reason(), Some(Reason::StreamNotFound | Reason::InUse)),
        BackupError::Read(ReadError::Routing(RoutingError::StreamNotFound { .. })) => true,
        BackupError::Read(ReadError::Refused { error, .. }) => error.reason == Reason::StreamNotFound,
        _ => false,
    }
}

/// Copies one stream, and returns its entry in the backup; `None` if none of its shards answers.
async fn stream(
    source: &StreamSource<'_>,
    store: &Store,
    how: How<'_>,
    outage: &Outage,
    progress: &Progress,
) -> Result<Option<(StreamInBackup, StreamContent)>, BackupError> {
    let (shards, stream_id) = (&source.definition().shards, source.stream_id());
    let copies = shards.iter().map(|shard| async move {
        let source = source.shard(shard.id).await;
        ShardCopy { store, how, source, is_closed: shard.closed.is_some(), progress, first_extended: OnceLock::new() }
    });
    let mut copies: Vec<ShardCopy<'_>> =
        futures::stream::iter(Vec::from_iter(copies)).buffered(POSITIONS_MAX).collect().await;
    // All ends are found first. Otherwise the last shards would grow for as long as the others are copied.
    let ends = Vec::from_iter(copies.iter().map(|copy| outage.probe(copy.end())));
    let ends: Vec<_> = futures::stream::iter(ends).buffered(POSITIONS_MAX).try_collect().await?;
    copies.iter_mut().zip(&ends).for_each(|(copy, answer)| copy.source.is_silent = answer.is_none());
    if copies.iter().all(|copy| copy.source.is_silent) {
        return Ok(None);
    }
    let missing = copies.iter().filter(|copy| copy.source.is_lost()).map(|copy| copy.source.shard).collect();
    let copied: Vec<_> = copies.iter().zip(ends).map(|(copy, end)| copy.run(end.flatten())).collect();
    let mut shards: Vec<ShardContent> =
        futures::stream::iter(copied).buffered(how.memory.shards_max).try_collect().await?;
    let mut definition = source.definition().clone();
    definition.groups = source.groups().await?;
    let positions: Vec<_> = copies.iter().map(|copy| copy.source.positions(&definition.groups)).collect();
    let positions: Vec<_> = futures::stream::iter(positions).buffered(POSITIONS_MAX).try_collect().await?;
    shards.iter_mut().zip(positions).for_each(|(shard, positions)| shard.positions = positions);
    let commits: Vec<_> = copies.iter().map(|copy| copy.source.commits(&definition.groups)).collect();
    let commits: Vec<_> = futures::stream::iter(commits).buffered(POSITIONS_MAX).try_collect().await?;
    shards.iter_mut().zip(commits).for_each(|(shard, commits)| shard.commits = commits);
    let mut content = StreamContent::new(source.cluster().to_owned(), stream_id, definition, shards);
    content.scheduled = how.schedule.is_some();
    let sources: Vec<_> = copies.iter().map(|copy| &copy.source).collect();
    if let Some(saved) = source.jobs().await?
        && let Some(positions) = jobs::positions(&sources, &saved).await?
    {
        content.shards.iter_mut().zip(positions).for_each(|(shard, positions)| shard.jobs = positions);
        content.jobs = Some(saved);
    }
    Ok(Some((manifest::write_stream(store, &content, missing).await?, content)))
}
