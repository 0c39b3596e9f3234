//! Makes a backup while records are written.
//!
//! For each shard, the backup contains every record up to a position that its leader confirmed after the backup
//! began. Batches that an earlier backup has already written are not read again: the names of
//! the record objects tell where to continue, also after an interruption. Objects that `verify` has marked as damaged are
//! written again. Records that the cluster has tiered to the same location are named, not copied.
//!
//! Without a majority, no position can be confirmed. [`create_without_majority`] saves what the nodes have that answer, and
//! says so in the backup. If only some shards cannot be read, [`create`] saves the others in a partial backup, and
//! [`create_scheduled`] carries them over from the backup before it.
//!
//! Nodes say how busy they are with new records. The busier they are, the longer the backup pauses between pages.
//!
//! Each `pass` makes a `plan` of positions and ends before it copies records, which keeps the backup
//! [consistent](crate::consistency). `hold_back` keeps it so when a stream is stale. `overtaken` detects input that
//! was processed and then deleted before its copy.

mod carry;
mod hold_back;
mod overtaken;
mod pass;
mod plan;
mod shard_copy;
mod stream_copy;

use std::collections::{BTreeMap, BTreeSet};
use std::mem::take;

use futures::{StreamExt, TryStreamExt};
use object_store::path::Path;
use thalweg_client::{Client, StreamName, UnixMillis};
use tokio::time::Instant;

use crate::agreement::Findings;
use crate::consistency::Consistency;
use crate::deletion::DELAY;
use crate::location::Store;
use crate::manifest::{self, Backup, Made, StreamContent, StreamInBackup};
use crate::outage::Outage;
use crate::scheduled::Schedule;
use crate::scheduled::previous::{Previous, PreviousStream};
use crate::scheduled::probes::Watched;
use crate::tiered::TieringProbe;
use crate::used::Used;
use crate::{
    BackupError, Memory, Progress, Stale, TableInBackup, jobs, keys, layout, order, owners, set_aside, set_back, tables,
};
use stream_copy::Copied;

/// Shards whose leaders are asked for positions at the same time.
pub(crate) const POSITIONS_MAX: usize = 32;
/// Objects of streams that are written at the same time.
const WRITES_MAX: usize = 16;
/// The most passes in a row. A further pass copies only the newest records, so it is rarely overtaken again.
const PASSES_MAX: u32 = 5;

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
    /// Whether the first failure was that of a shard without a majority, and not that of tiered records.
    pub lacks_majority: bool,
}

/// Backs up these streams, or all streams and lease tables if none is named. `now` is the time of the backup.
pub async fn create(
    client: &Client,
    store: &Store,
    streams: &[StreamName],
    now: UnixMillis,
    progress: &Progress,
) -> Result<Created, BackupError> {
    let memory = Memory::of_command();
    let how = How::manual(client, store, &memory, now).await;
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
    let memory = Memory::of_command();
    let how = How { without_majority: true, ..How::manual(client, store, &memory, now).await };
    create_from(client, store, streams, how, progress).await
}

/// As [`create`] of all streams, for a node that carries out the [schedule](crate::scheduled) of its cluster. The node
/// names `all` from a confirmed catalog, because a standby deletes a stream that a backup lacks. Streams that cannot be
/// copied completely are [stale](Stale) in the backup.
pub async fn create_scheduled(
    client: &Client,
    store: &Store,
    schedule: &Schedule,
    all: &[StreamName],
    memory: &Memory,
    now: UnixMillis,
) -> Result<Created, BackupError> {
    let how = How {
        without_majority: false,
        refers_to_tiered: schedule.refers_to_tiered,
        schedule: Some(schedule),
        known: all,
        memory,
        now,
    };
    create_from(client, store, &[], how, &Progress::default()).await
}

/// What differs between the kinds of backups.
#[derive(Clone, Copy)]
struct How<'a> {
    without_majority: bool,
    /// Whether the backup may name the tiered objects at its location instead of copying their records.
    refers_to_tiered: bool,
    schedule: Option<&'a Schedule>,
    /// Streams that the caller knows to exist.
    known: &'a [StreamName],
    memory: &'a Memory,
    /// The time of the backup.
    now: UnixMillis,
}

impl<'a> How<'a> {
    async fn manual(client: &Client, store: &Store, memory: &'a Memory, now: UnixMillis) -> How<'a> {
        // Releases without tiering refuse the call.
        let refers_to_tiered = TieringProbe::default().is_location(client, store, now.0).await.unwrap_or(false);
        How { without_majority: false, refers_to_tiered, schedule: None, known: &[], memory, now }
    }
}

async fn create_from(
    client: &Client,
    store: &Store,
    streams: &[StreamName],
    how: How<'_>,
    progress: &Progress,
) -> Result<Created, BackupError> {
    let How { without_majority, schedule, now, .. } = how;
    if schedule.is_none() {
        owners::check_manual_backup(client, store).await?;
    }
    let begun = Instant::now();
    // A long backup must not be ordered after those that begin later, and so have newer records.
    let ids = manifest::ids(store).await?;
    let previous = match schedule {
        Some(schedule) => {
            schedule.probes.forget_finished();
            Previous::take(schedule, store, &ids).await?
        }
        None => None,
    };
    let order = order::next(store, &ids, previous.as_ref(), now).await?;
    let outage = Outage::new(schedule.map(|schedule| schedule.probes.clone()));
    let findings = Findings::query(&outage.impatient(client), None).await;
    let mut run =
        Run { client, store, how, progress, named: streams, previous, outage, findings, saved: Saved::default() };
    let (mut described, used) = run.save_securely(begun).await?;
    // They are read after the jobs, so that no job names one that the backup lacks.
    let (resources, quotas) = client.backups().job_resources_and_quotas(without_majority).await?;

    let is_of_all = run.is_of_all();
    let cluster = run.cluster();
    let Run { previous, outage, saved, .. } = run;
    let names = if is_of_all { saved.streams.copied.keys().cloned().collect() } else { streams.to_vec() };
    let why_partial = saved.why_partial();
    let lacks_majority = match outage.into_cause() {
        Some(cause) if schedule.is_none() && saved.streams.copied.is_empty() && saved.tables.is_empty() => {
            return Err(cause);
        }
        cause => cause.is_some_and(|cause| cause.lacks_majority()),
    };
    let contents = || saved.streams.copied.values().map(|copied| &copied.content);
    let jobs = || {
        names
            .iter()
            .filter_map(|name| saved.streams.copied.get(name))
            .flat_map(|copied| copied.content.jobs.iter().flatten())
    };
    let has_all_jobs = resources.is_some() && contents().all(|content| content.jobs.is_some());
    let mut resources = resources.unwrap_or_default();
    if !is_of_all {
        let all = take(&mut resources);
        resources = jobs::used_by(&all, jobs());
        contents().for_each(|content| keys::add_connections(&mut resources, &all, &content.definition));
    }
    let made = Made {
        order_ms: Some(order.0),
        without_majority,
        all_streams: is_of_all && (schedule.is_some() || why_partial.is_none()),
        jobs: jobs().map(|job| job.group.name.clone()).collect(),
        resources,
        quotas: if is_of_all { quotas } else { Vec::new() },
        has_all_jobs,
        missing_streams: saved.streams.missing.keys().cloned().collect(),
        missing_tables: saved.tables_failure.is_some(),
        tables_stale: saved.tables_stale(previous.as_ref(), now).filter(|_| schedule.is_some()),
        schedule_secs: schedule.map(|schedule| schedule.every_secs),
        set_back_ms: saved.set_back_ms,
        consistency: Some(saved.consistency.clone()),
        writer: schedule.and_then(|schedule| schedule.writer),
        has_patches: contents().any(|content| content.base.is_some()),
    };
    let Saved { streams: Streams { copied: mut copies, left_out, .. }, tables, .. } = saved;
    let (mut entries, mut kept) = (Vec::new(), BTreeMap::new());
    for (Described { entry, base }, copied) in
        names.iter().filter_map(|name| described.remove(name).zip(copies.remove(name)))
    {
        kept.insert(entry.stream_id, PreviousStream { content: copied.content, sha256: entry.sha256.clone(), base });
        entries.push(entry);
    }
    let backup = manifest::write_backup(store, now, cluster, made, entries, tables).await?;
    if let Some(used) = used {
        // The backup exists. If this fails, its readers look among what is set aside, and the next deletion brings it back.
        let _ = set_aside::bring_back(store, &used).await;
    }
    if let Some(schedule) = schedule {
        let listed = match previous.filter(Previous::is_trusted) {
            // After another writer has noted a rollback, objects may have marks that only a listing shows.
            Some(previous) => previous.listed.filter(|_| previous.backup.set_back_ms == backup.set_back_ms),
            None => Some(begun),
        };
        schedule.replace_previous(Some(Previous { backup: backup.clone(), streams: kept, listed, follows: ids }));
    }
    Ok(Created {
        backup,
        new_bytes: progress.bytes(),
        left_out: Vec::from_iter(left_out),
        outage: why_partial,
        lacks_majority,
    })
}

/// A backup that is being made.
struct Run<'a> {
    client: &'a Client,
    store: &'a Store,
    how: How<'a>,
    progress: &'a Progress,
    /// The streams that the caller has named, if any.
    named: &'a [StreamName],
    previous: Option<Previous>,
    outage: Outage,
    /// The state of the replicas before the current pass.
    findings: Findings,
    saved: Saved,
}

/// What it has so far, and what it lacks.
#[derive(Default)]
struct Saved {
    streams: Streams,
    tables: Vec<TableInBackup>,
    /// Why the tables are missing or carried over.
    tables_failure: Option<String>,
    set_back_ms: Option<u64>,
    consistency: Consistency,
}

/// The result of a pass.
#[derive(Default)]
struct Streams {
    copied: BTreeMap<StreamName, Copied>,
    left_out: BTreeSet<StreamName>,
    /// The streams of which a manual backup has nothing, each with the reason.
    missing: BTreeMap<StreamName, String>,
    /// See [`plan::Plan::is_outdated_by`] and [`overtaken`].
    are_positions_outdated: bool,
}

/// A stream whose object is written.
struct Described {
    entry: StreamInBackup,
    base: Option<manifest::patch::Base>,
}

impl Saved {
    fn why_partial(&self) -> Option<String> {
        let stale = self.streams.copied.iter().filter_map(|(name, copied)| Some((name, &copied.stale.as_ref()?.why)));
        let streams = stale.chain(&self.streams.missing).map(|(name, why)| format!("stream {name}: {why}"));
        streams.chain(self.tables_failure.iter().map(|why| format!("lease tables: {why}"))).next()
    }

    /// Tables that were never copied count from the creation of the oldest stream, because their leases refer to streams.
    fn tables_stale(&self, previous: Option<&Previous>, now: UnixMillis) -> Option<Stale> {
        let complete_until_ms = match previous.map(|previous| &previous.backup) {
            Some(Backup { tables_stale: Some(stale), .. }) => stale.complete_until_ms,
            Some(backup) if backup.schedule_secs.is_some() => backup.created_ms,
            _ => self.streams.copied.values().map(|copied| copied.content.definition.created_at).fold(now, Ord::min).0,
        };
        Some(Stale { complete_until_ms, why: self.tables_failure.clone()? })
    }
}

impl Run<'_> {
    fn is_of_all(&self) -> bool {
        self.named.is_empty()
    }

    fn cluster(&self) -> String {
        let of_streams = self.saved.streams.copied.values().map(|copied| &copied.content.cluster);
        of_streams.chain(self.how.schedule.map(|schedule| &schedule.cluster)).next().cloned().unwrap_or_default()
    }

    /// The previous backup, if its objects need not be listed or written again.
    fn trusted(&self) -> Option<&Previous> {
        self.previous.as_ref().filter(|previous| previous.is_trusted())
    }

    async fn add_tables(&mut self) -> Result<(), BackupError> {
        let schedule = self.how.schedule;
        let mut failure = schedule.and_then(|schedule| schedule.probes.failure(Watched::Tables));
        if failure.is_none() {
            let stored = self.trusted().map_or(&[][..], |previous| &previous.backup.tables);
            match tables::save_all(self.client, self.store, schedule, stored, &self.outage).await {
                Err(error) if error.is_of_shard() => {
                    failure = Some(error.explained(false));
                    self.outage.note(error);
                }
                tables => self.saved.tables = tables?,
            }
        }
        if let (Some(why), Some(schedule)) = (&failure, schedule) {
            tables::watch(self.client, schedule, why.clone());
            self.saved.tables = self.previous.iter().flat_map(|previous| previous.backup.tables.clone()).collect();
        }
        self.saved.tables_failure = failure;
        Ok(())
    }

    /// Saves the tables and the streams. Whatever has to be saved again needs a whole pass, because it may hold positions.
    async fn add_all(&mut self) -> Result<(), BackupError> {
        let (mut lost, mut last_loss_ms) = (Vec::new(), self.last_loss_ms().await);
        for _ in 0..PASSES_MAX {
            self.forget(&lost);
            if self.is_of_all() && !self.how.without_majority {
                self.add_tables().await?;
            }
            self.saved.streams = self.pass().await?;
            lost = self.lost_tiered().await?;
            let have_findings_changed = self.refresh_findings().await?;
            // A backup must be from before a recovery or from after it.
            let loss_before = std::mem::replace(&mut last_loss_ms, self.last_loss_ms().await);
            let is_same_history = loss_before.as_ref().ok() == last_loss_ms.as_ref().ok();
            if lost.is_empty()
                && is_same_history
                && !have_findings_changed
                && !self.saved.streams.are_positions_outdated
            {
                break;
            }
        }
        // A backup that lacks records replaces no earlier one, so it need not know.
        let lacks_records =
            self.how.without_majority || self.saved.why_partial().is_some() || self.saved.streams.copied.is_empty();
        let last_loss_ms = last_loss_ms.or_else(|error| if lacks_records { Ok(0) } else { Err(error) })?;
        set_back::note_recovery(self.store, &self.cluster(), last_loss_ms, self.how.now).await?;
        self.saved.set_back_ms = set_back::newest(self.store, &self.cluster()).await?;
        self.saved.streams.are_positions_outdated |= self.are_held_positions_overtaken().await?;
        self.saved.consistency = self.settle_positions(self.saved.set_back_ms);
        Ok(())
    }

    async fn last_loss_ms(&self) -> Result<u64, BackupError> {
        match self.how.schedule {
            Some(schedule) => Ok(schedule.last_loss_ms),
            None => Ok(self.outage.impatient(self.client).cluster().describe().await?.last_loss_ms),
        }
    }

    /// Makes the next pass copy streams whose objects have vanished, without relying on any earlier listing.
    fn forget(&mut self, names: &[StreamName]) {
        for name in names {
            self.saved.streams.copied.remove(name);
            self.previous.iter_mut().for_each(|previous| previous.listed = None);
        }
    }

    /// Until the backup exists, the cluster deletes tiered objects that expire. Returns the streams that have lost some.
    async fn lost_tiered(&self) -> Result<Vec<StreamName>, BackupError> {
        let mut lost = Vec::new();
        for (name, Copied { content, .. }) in &self.saved.streams.copied {
            let previous = self.previous.as_ref().and_then(|previous| previous.streams.get(&content.stream_id));
            let previous = previous.into_iter().flat_map(|previous| &previous.content.shards);
            let named: BTreeMap<_, _> =
                previous.filter_map(|shard| Some((shard.shard, shard.tiered.as_ref()?))).collect();
            let complete = content.shards.iter().filter(|shard| shard.complete_until_ms.is_none());
            let mut parts = Vec::from_iter(complete.filter_map(|shard| Some((shard.shard, shard.tiered.as_ref()?))));
            // The cluster deletes no object that the previous backup names.
            parts.retain(|(shard, part)| {
                named.get(shard).is_none_or(|old| !(old.first_index..old.next_index).contains(&part.first_index))
            });
            let checks = Vec::from_iter(
                parts.iter().map(|(shard, part)| part.has_oldest(self.store, (content.stream_id, *shard))),
            );
            let exist: Vec<bool> = futures::stream::iter(checks).buffered(POSITIONS_MAX).try_collect().await?;
            lost.extend(exist.contains(&false).then(|| name.clone()));
        }
        Ok(lost)
    }

    /// Writes all objects but the last. Also returns what the backup uses, unless the previous backup names all of it.
    ///
    /// See `deletion`: one may have set aside objects since they were found here. If that is long ago, a later one may have
    /// deleted them.
    async fn save_securely(
        &mut self,
        mut looked: Instant,
    ) -> Result<(BTreeMap<StreamName, Described>, Option<Used>), BackupError> {
        self.add_all().await?;
        loop {
            let described = self.describe().await?;
            let has_same_streams = |previous: &Previous| {
                let is_same = |entry: &StreamInBackup| {
                    previous.streams.get(&entry.stream_id).is_some_and(|old| old.sha256 == entry.sha256)
                };
                described.values().all(|described| is_same(&described.entry))
            };
            if self
                .trusted()
                .is_some_and(|previous| has_same_streams(previous) && previous.backup.tables == self.saved.tables)
            {
                return Ok((described, None));
            }
            let mut used = Used::default();
            used.add_tables(&self.saved.tables);
            described
                .values()
                .zip(self.saved.streams.copied.values())
                .for_each(|(described, copied)| used.add(&described.entry, &copied.content));
            set_aside::bring_back(self.store, &used).await?;
            if looked.elapsed() < DELAY / 2 {
                return Ok((described, Some(used)));
            }
            looked = Instant::now();
            let mut has_tables = true;
            for table in &self.saved.tables {
                has_tables &= self.store.has(&table.object()).await?;
            }
            let mut lost = Vec::new();
            for (name, copied) in &self.saved.streams.copied {
                lost.extend((!has_records(self.store, &copied.content).await?).then(|| name.clone()));
            }
            if !has_tables || !lost.is_empty() {
                self.forget(&lost);
                self.add_all().await?;
            }
        }
    }

    /// Writes the object of each stream that differs from the trusted backup.
    async fn describe(&mut self) -> Result<BTreeMap<StreamName, Described>, BackupError> {
        let store = self.store;
        let trusted = self.previous.as_ref().filter(|previous| previous.is_trusted());
        let writes_patches = self.how.schedule.is_some_and(|schedule| schedule.writes_patches);
        let writes = Vec::from_iter(self.saved.streams.copied.iter_mut().map(|(name, copied)| async move {
            let Copied { content, missing_shards, stale, .. } = copied;
            let old = trusted.and_then(|previous| previous.streams.get(&content.stream_id));
            content.base = old.and_then(|old| old.content.base.clone());
            let (sha256, base) = match old {
                Some(old) if old.content == *content => (old.sha256.clone(), old.base.clone()),
                _ if writes_patches => {
                    manifest::write_patched(store, content, old.and_then(|old| old.base.as_ref())).await?
                }
                _ => (manifest::write_stream(store, content, Vec::new()).await?.sha256, None),
            };
            content.base = base.as_ref().map(|base| base.sha256.clone());
            let entry = StreamInBackup {
                missing_shards: missing_shards.clone(),
                stale: stale.clone(),
                ..manifest::entry(content, sha256)
            };
            Ok::<_, BackupError>((name.clone(), Described { entry, base }))
        }));
        futures::stream::iter(writes).buffer_unordered(WRITES_MAX).try_collect().await
    }
}

/// Whether the record objects of a stream still exist.
async fn has_records(store: &Store, content: &StreamContent) -> Result<bool, BackupError> {
    let found = store.found(&layout::stream_folder(&content.cluster, content.stream_id));
    let found: BTreeSet<Path> = found.map_ok(|found| found.name).try_collect().await?;
    Ok(content.record_objects().all(|object| found.contains(&object)))
}
