//! Loads one backup into a standby: its streams, what its jobs use, and its lease tables.
//!
//! Holds: the backup counts as loaded only when all of it is. A stream that fails does not hold up the others, and is
//! listed as stale. Lease tables come last, so that no lease names a shard that the standby lacks.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use thalweg_backup::follow::SavedStream;
use thalweg_backup::location::Store;
use thalweg_backup::{Backup, BackupError, StreamInBackup, tables};
use thalweg_catalog::{
    BackupMark, Catalog, CatalogOperation, FeatureLevel, JobResource, Quota, QuotaChange, StaleStream, StaleStreams,
    StandbyChange, StandbyPhase, TableSchema, TroubleCause,
};
use thalweg_types::{StreamId, StreamName, UnixMillis};

use super::Follower;
use crate::{Failure, stale};

/// Streams that are loaded at the same time.
const STREAMS_MAX: usize = 8;
/// How long a stream waits for the deletion of an earlier one of its name.
const DELETION_TIMEOUT: Duration = Duration::from_secs(5);

/// The outcome of loading the streams of a backup.
struct LoadedStreams {
    /// The number of moves that the standby has had, if no other node has made one meanwhile.
    moves: u64,
    failed: BTreeMap<StreamName, Failure>,
}

impl Follower<'_> {
    pub(super) async fn load(&mut self, store: &Store, backup: &Backup) -> Result<(), Failure> {
        let created_at = UnixMillis(backup.created_ms);
        self.site.change_standby(StandbyChange::Begin { cluster: backup.cluster.clone(), backup: created_at }).await?;
        let catalog = self.site.catalog();
        let is_recorded = thalweg_ownership::is_recorded(&catalog);
        let known_writer = self.standby()?.writer.map(|known| known.current);
        if let Some(writer) = backup.writer.filter(|writer| is_recorded && known_writer != Some(*writer)) {
            self.site.change_standby(StandbyChange::NoteWriter { backup: created_at, writer }).await?;
        }
        self.loaded.lock().retain(|group, _| catalog.groups().contains_key(group));
        let present: BTreeSet<StreamId> = backup.streams.iter().map(|stream| stream.stream_id).collect();
        let gone =
            Vec::from_iter(catalog.standby_streams().map(|(source, _)| source).filter(|id| !present.contains(id)));
        for source in gone {
            self.site.change_standby(StandbyChange::Forget { backup: created_at, source }).await?;
        }
        let LoadedStreams { moves, failed } = self.load_streams(store, backup).await?;
        let stale = self.stale_streams(backup, &failed)?;
        if is_recorded && stale != self.standby()?.stale {
            self.site.change_standby(StandbyChange::NoteStale { backup: created_at, stale: stale.clone() }).await?;
        }
        self.load_resources(&backup.resources).await?;
        self.load_quotas(&backup.quotas).await?;
        if let Some((name, failure)) = failed.into_iter().next() {
            return Err(failure.of(format_args!("stream {name}")));
        }
        if !is_recorded {
            stale::as_failure(&stale)?;
        }
        self.load_tables(store, backup).await?;
        let mut tables: BTreeSet<String> = backup.tables.iter().map(|table| table.name.clone()).collect();
        if backup.tables_stale.is_some() {
            tables.extend(self.standby()?.tables);
        }
        let backup = BackupMark { id: backup.id.clone(), created_at };
        Ok(self.site.change_standby(StandbyChange::Loaded { backup, tables, moves }).await?)
    }

    /// The streams that the source could not copy, and those that this standby could not load.
    fn stale_streams(&self, backup: &Backup, failed: &BTreeMap<StreamName, Failure>) -> Result<StaleStreams, Failure> {
        let standby = self.standby()?;
        let loaded_at = standby.loaded.as_ref().map_or(standby.since, |loaded| loaded.created_at);
        let mut stale = stale::of_backup(backup);
        stale.retain(|stream| failed.keys().all(|name| name.as_str() != stream.name));
        stale.extend(failed.iter().map(|(name, failure)| {
            let known = standby.stale.oldest.iter().find(|known| known.name == name.as_str());
            let complete_until = known.map_or(loaded_at, |known| known.complete_until);
            StaleStream { name: name.to_string(), complete_until, why: failure.0.text.clone() }
        }));
        Ok(StaleStreams::new(stale))
    }

    /// Fails as a whole only if the storage does.
    async fn load_streams(&mut self, store: &Store, backup: &Backup) -> Result<LoadedStreams, Failure> {
        let mut moves = self.standby()?.moves;
        let mut streams: Vec<&StreamInBackup> = backup.streams.iter().collect();
        // A cluster gives ids in rising order.
        streams.sort_by_key(|stream| stream.stream_id);
        let (mut failed, mut read) = (BTreeMap::new(), BTreeMap::new());
        for streams in streams.chunks(STREAMS_MAX) {
            let reads = Vec::from_iter(streams.iter().map(|stream| self.read_stream(store, stream)));
            let (mut defined, mut failures) = (Vec::new(), Vec::new());
            for (stream, read) in streams.iter().zip(join_all(reads).await) {
                match self.define(stream, read, UnixMillis(backup.created_ms), &mut moves).await {
                    Ok(saved) => defined.push((*stream, saved)),
                    Err(failure) => failures.push((stream.name.clone(), failure)),
                }
            }
            let loads = Vec::from_iter(
                defined.iter().map(|(stream, saved)| self.load_stream(store, stream.stream_id, saved, None)),
            );
            let loaded = defined.iter().zip(join_all(loads).await);
            failures.extend(loaded.filter_map(|((stream, _), loaded)| Some((stream.name.clone(), loaded.err()?))));
            // Each further stream would wait for the storage too.
            if let Some((name, failure)) = failures.iter().find(|(_, failure)| failure.0.cause == TroubleCause::Storage)
            {
                return Err(failure.clone().of(format_args!("stream {name}")));
            }
            failed.extend(failures);
            read.extend(defined.into_iter().map(|(stream, saved)| (stream.sha256.clone(), saved)));
        }
        self.streams = read;
        Ok(LoadedStreams { moves, failed })
    }

    /// An idle stream has the same object in every backup, and costs no request.
    async fn read_stream(&self, store: &Store, stream: &StreamInBackup) -> Result<Arc<SavedStream>, BackupError> {
        match self.streams.get(&stream.sha256) {
            Some(known) => Ok(known.clone()),
            None => SavedStream::read(store, &stream.name, &stream.sha256).await.map(Arc::new),
        }
    }

    /// Brings the stream in the catalog up to date, on nodes that can load it.
    async fn define(
        &self,
        stream: &StreamInBackup,
        read: Result<Arc<SavedStream>, BackupError>,
        backup: UnixMillis,
        moves: &mut u64,
    ) -> Result<Arc<SavedStream>, Failure> {
        let (saved, source, catalog) = (read?, stream.stream_id, self.site.catalog());
        let exists = catalog.followed_stream(source).is_some();
        if !exists {
            let mut catalog = self.site.node.catalog.clone();
            let is_free = catalog.wait_for(|catalog| catalog.stream(&stream.name).is_none());
            // Otherwise the catalog refuses, and says why.
            let _ = tokio::time::timeout(DELETION_TIMEOUT, is_free).await;
        }
        if !exists || catalog.standby_stream(source).is_none_or(|known| known.sha256 != stream.sha256) {
            let loaded = |id| self.loaded.lock().get(&catalog.followed_stream(source)?.shards.get(id)?.group).copied();
            let positions = saved.positions_after(|id| loaded(id).unwrap_or_default()).encode();
            let (definition, sha256) = (Box::new(saved.definition()), stream.sha256.clone());
            self.site.change_standby(StandbyChange::Define { backup, definition, sha256, positions }).await?;
        }
        *moves += u64::from(self.move_stranded(source).await?);
        Ok(saved)
    }

    async fn load_resources(&self, resources: &[JobResource]) -> Result<(), Failure> {
        let catalog = self.site.catalog();
        let operations = Vec::from_iter(resources.iter().filter_map(|resource| resource_change(resource, &catalog)));
        for operation in operations {
            (self.site.node.change)(operation).await?;
        }
        Ok(())
    }

    /// Makes the quotas equal to those of the source. Deletions come first, because subjects must never overlap.
    async fn load_quotas(&self, saved: &[Quota]) -> Result<(), Failure> {
        let catalog = self.site.catalog();
        // Records matter more than quotas, which the first backup after the upgrade supplies.
        if catalog.feature_level() < FeatureLevel::OWNERSHIP {
            return Ok(());
        }
        let is_kept =
            |known: &Quota| saved.iter().any(|quota| quota.name == known.name && quota.subject == known.subject);
        let is_loaded = |quota: &Quota| catalog.quota(&quota.name).is_some_and(|known| **known == *quota);
        let mut changes = Vec::from_iter(
            catalog.quotas().filter(|known| !is_kept(known)).map(|known| QuotaChange::Delete(known.name.clone())),
        );
        changes.extend(saved.iter().filter(|quota| !is_loaded(quota)).cloned().map(Box::new).map(QuotaChange::Put));
        for change in changes {
            self.check_not_sealed().await?;
            (self.site.node.change)(CatalogOperation::ChangeQuota(change)).await?;
        }
        Ok(())
    }

    async fn load_tables(&mut self, store: &Store, backup: &Backup) -> Result<(), Failure> {
        let client = self.site.client();
        let mut gone = self.standby()?.tables;
        gone.extend(self.tables.keys().cloned());
        // A source that could not read its lease tables does not know which of them exist.
        gone.retain(|name| backup.tables_stale.is_none() && backup.tables.iter().all(|table| table.name != *name));
        for name in gone {
            self.check_not_sealed().await?;
            tables::delete(&client, &name).await?;
            self.tables.remove(&name);
        }
        for table in &backup.tables {
            if self.tables.get(&table.name) != Some(&table.sha256) {
                let saved = tables::to_load(store, table, true).await?;
                self.check_not_sealed().await?;
                self.tables.remove(&table.name);
                let loaded = client.tables().load(&table.name, &saved, true).await.map_err(BackupError::from);
                loaded.map_err(|error| Failure::from(error).of(format_args!("lease table {}", table.name)))?;
                self.tables.insert(table.name.clone(), table.sha256.clone());
            }
        }
        Ok(())
    }

    /// A node that has lost the lead unnoticed must not replace tables that are in use by now.
    async fn check_not_sealed(&self) -> Result<(), Failure> {
        let catalog = self.site.node.confirmed_catalog().await?;
        match catalog.standby().is_some_and(|standby| standby.phase < StandbyPhase::Sealing) {
            true => Ok(()),
            false => Err(Failure::new(TroubleCause::Cluster, "the standby has stopped loading backups")),
        }
    }
}

/// Schemas follow the source. Connections and functions are only created, because each site may need its own addresses and
/// secrets in them.
fn resource_change(resource: &JobResource, catalog: &Catalog) -> Option<CatalogOperation> {
    if let JobResource::Schema(schema) = resource
        && let Some(known) = catalog.schema(&schema.name)
    {
        let differs = **known != TableSchema { changed_at: known.changed_at, ..schema.clone() };
        return differs.then(|| CatalogOperation::PutSchema { schema: Box::new(schema.clone()) });
    }
    resource.clone().restored_in(catalog)
}
