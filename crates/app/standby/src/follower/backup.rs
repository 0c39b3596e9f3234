//! Loads one backup into a standby: its streams, what its jobs use, and its lease tables.
//!
//! Holds: the backup counts as loaded only when all of it is. A stream that fails is listed as stale, and holds up
//! only positions: topics of positions and lease tables come last, and those of groups and jobs have a fallback. So no
//! position stands for output that the standby lacks, wherever a load breaks off.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use thalweg_backup::consistency::Rank;
use thalweg_backup::follow::{Positions, SavedStream};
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

/// A stream of a backup with its description.
type ReadStream<'a> = (&'a StreamInBackup, Arc<SavedStream>);

/// The outcome of loading the streams of a backup.
struct LoadedStreams {
    /// The number of moves that the standby has had, if no other node has made one meanwhile.
    moves: u64,
    /// In the order of the failures, so that a cause comes before its consequences.
    failed: Vec<(StreamName, Failure)>,
}

impl LoadedStreams {
    /// Records the failure of one stream. One of the storage ends the load, because each further stream would wait too.
    fn tolerate<T>(&mut self, name: &StreamName, result: Result<T, Failure>) -> Result<Option<T>, Failure> {
        match result {
            Err(failure) if failure.0.cause == TroubleCause::Storage => {
                let earlier = decisive(std::mem::take(&mut self.failed)).filter(Failure::prevents_opening);
                Err(earlier.unwrap_or_else(|| failure.of(format_args!("stream {name}"))))
            }
            Err(failure) => {
                self.failed.push((name.clone(), failure));
                Ok(None)
            }
            Ok(value) => Ok(Some(value)),
        }
    }

    /// Records the results of concurrent loads. A failure of the storage comes last, so that it hides no other.
    fn tolerate_all<T>(&mut self, mut results: Vec<(&StreamName, Result<T, Failure>)>) -> Result<(), Failure> {
        results.sort_by_key(|(_, result)| matches!(result, Err(failure) if failure.0.cause == TroubleCause::Storage));
        results.into_iter().try_for_each(|(name, result)| self.tolerate(name, result).map(drop))
    }
}

impl Follower<'_> {
    /// `created_at` is the backup's [`Backup::load_time`].
    pub(super) async fn load(&mut self, store: &Store, backup: &Backup, created_at: UnixMillis) -> Result<(), Failure> {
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
        let LoadedStreams { moves, failed } = self.load_streams(store, backup, created_at).await?;
        let stale = self.stale_streams(backup, &failed)?;
        if is_recorded && stale != self.standby()?.stale {
            self.site.change_standby(StandbyChange::NoteStale { backup: created_at, stale: stale.clone() }).await?;
        }
        self.load_resources(&backup.resources).await?;
        self.load_quotas(&backup.quotas).await?;
        if let Some(failure) = decisive(failed) {
            return Err(failure);
        }
        if !is_recorded {
            stale::as_failure(&stale)?;
        }
        self.load_tables(store, backup).await?;
        let mut tables: BTreeSet<String> = backup.tables.iter().map(|table| table.name.clone()).collect();
        if backup.tables_stale.is_some() {
            tables.extend(self.standby()?.tables);
        }
        let warning = backup.position_warning();
        if catalog.feature_level() >= FeatureLevel::POSITION_WARNINGS && warning != self.standby()?.position_warning {
            self.site.change_standby(StandbyChange::NotePositions { backup: created_at, warning }).await?;
        }
        let backup = BackupMark { id: backup.id.clone(), created_at };
        Ok(self.site.change_standby(StandbyChange::Loaded { backup, tables, moves }).await?)
    }

    /// The streams that the source could not copy, those that this standby could not load, and those that may have holes.
    fn stale_streams(&self, backup: &Backup, failed: &[(StreamName, Failure)]) -> Result<StaleStreams, Failure> {
        let standby = self.standby()?;
        let loaded_at = standby.loaded.as_ref().map_or(standby.since, |loaded| loaded.created_at);
        let mut stale = stale::of_backup(backup);
        stale.retain(|stream| failed.iter().all(|(name, _)| name.as_str() != stream.name));
        stale.extend(failed.iter().map(|(name, failure)| {
            let known = standby.stale.oldest.iter().find(|known| known.name == name.as_str());
            let complete_until = known.map_or(loaded_at, |known| known.complete_until);
            StaleStream { name: name.to_string(), complete_until, why: failure.0.text.clone() }
        }));
        let incomplete = stale::of_replicas(&self.site.catalog(), backup);
        stale.retain(|stream| incomplete.iter().all(|other| other.name != stream.name));
        stale.extend(incomplete);
        Ok(StaleStreams::new(stale))
    }

    /// Fails as a whole only if the storage does.
    async fn load_streams(
        &mut self,
        store: &Store,
        backup: &Backup,
        created_at: UnixMillis,
    ) -> Result<LoadedStreams, Failure> {
        let mut outcome = LoadedStreams { moves: self.standby()?.moves, failed: Vec::new() };
        let read = self.create_streams(store, backup, created_at, &mut outcome).await?;
        for rank in Rank::ALL.into_iter().rev() {
            let streams = Vec::from_iter(read.iter().filter(|(_, saved)| saved.rank() == rank).cloned());
            if let Some((name, cause)) = outcome.failed.first().filter(|_| rank == Rank::Positions) {
                let held = cause.clone().of(format_args!("positions are held back until stream {name} is loaded"));
                outcome.failed.extend(streams.iter().map(|(stream, _)| (stream.name.clone(), held.clone())));
                break;
            }
            for streams in streams.chunks(STREAMS_MAX) {
                let mut loads = Vec::new();
                let mut names = Vec::new();
                for (stream, saved) in streams {
                    let defined = self.define(stream, saved, created_at, &mut outcome.moves).await;
                    if outcome.tolerate(&stream.name, defined)?.is_some() {
                        loads.push(self.load_stream(store, stream.stream_id, saved, None));
                        names.push(&stream.name);
                    }
                }
                outcome.tolerate_all(names.into_iter().zip(join_all(loads).await).collect())?;
            }
        }
        self.streams = read.into_iter().map(|(stream, saved)| (stream.sha256.clone(), saved)).collect();
        Ok(outcome)
    }

    /// Reads the descriptions of all streams, and creates the new streams.
    async fn create_streams<'b>(
        &self,
        store: &Store,
        backup: &'b Backup,
        created_at: UnixMillis,
        outcome: &mut LoadedStreams,
    ) -> Result<Vec<ReadStream<'b>>, Failure> {
        let mut streams: Vec<&StreamInBackup> = backup.streams.iter().collect();
        // A cluster gives ids in rising order.
        streams.sort_by_key(|stream| stream.stream_id);
        let mut all = Vec::new();
        for streams in streams.chunks(STREAMS_MAX) {
            let reads = Vec::from_iter(streams.iter().map(|stream| self.read_stream(store, stream)));
            for (stream, read) in streams.iter().zip(join_all(reads).await) {
                let Some(saved) = outcome.tolerate(&stream.name, read.map_err(Failure::from))? else { continue };
                let exists = self.site.catalog().followed_stream(stream.stream_id).is_some();
                let created = match exists {
                    true => Ok(()),
                    false => self.define(stream, &saved, created_at, &mut outcome.moves).await,
                };
                all.extend(outcome.tolerate(&stream.name, created)?.map(|()| (*stream, saved)));
            }
        }
        Ok(all)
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
        saved: &SavedStream,
        backup: UnixMillis,
        moves: &mut u64,
    ) -> Result<(), Failure> {
        let (source, catalog) = (stream.stream_id, self.site.catalog());
        let exists = catalog.followed_stream(source).is_some();
        if !exists {
            let mut catalog = self.site.node.catalog.clone();
            let is_free = catalog.wait_for(|catalog| catalog.stream(&stream.name).is_none());
            // Otherwise the catalog refuses, and says why.
            let _ = tokio::time::timeout(DELETION_TIMEOUT, is_free).await;
        }
        let has_changed = catalog.standby_stream(source).is_none_or(|known| known.sha256 != stream.sha256);
        if !exists || has_changed || catalog.lacks_followed_origin(saved.definition_without_jobs()) {
            let loaded = |id| self.loaded.lock().get(&catalog.followed_stream(source)?.shards.get(id)?.group).copied();
            let known = catalog.standby_stream(source).map(|known| Positions::decode(&known.positions));
            let known = known.transpose()?.unwrap_or_default();
            let current = known.fallback(self.loaded_at()?).unwrap_or(&known);
            let positions = saved.positions_after(&known, |id| loaded(id).unwrap_or_default());
            let mut positions = positions.with_fallback(current, backup);
            if catalog.feature_level() >= FeatureLevel::POSITION_WARNINGS {
                positions.note_deleted_input(current);
            }
            let positions = positions.encode();
            let (definition, sha256) = (Box::new(saved.definition()), stream.sha256.clone());
            let change = StandbyChange::Define { backup, definition, sha256, positions };
            if let Err(failure) = self.site.change_standby(change).await.map_err(Failure::from) {
                // A promotion may cancel the load before the other streams are done.
                let named = failure.clone().of(format_args!("stream {}", stream.name));
                self.note_if_refused(backup, named).await?;
                return Err(failure);
            }
        }
        *moves += u64::from(self.move_stranded(source).await?);
        Ok(())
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

/// The failure that a load reports: the first that prevents an opening, or else the first.
fn decisive(failed: Vec<(StreamName, Failure)>) -> Option<Failure> {
    let (name, failure) = failed.into_iter().min_by_key(|(_, failure)| !failure.prevents_opening())?;
    Some(failure.of(format_args!("stream {name}")))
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_damaged_stream_does_not_hide_one_that_prevents_an_opening() {
        let reported = |causes: [TroubleCause; 3]| {
            let names = ["a", "b", "c"].map(|name| name.parse::<StreamName>().unwrap());
            let failed = names.into_iter().zip(causes.map(|cause| Failure::new(cause, "failed")));
            decisive(failed.collect()).unwrap().0.text
        };
        let damaged = TroubleCause::Damaged;
        assert_eq!(reported([damaged; 3]), "stream a: failed");
        assert_eq!(reported([damaged, TroubleCause::Incomplete, TroubleCause::Cluster]), "stream b: failed");
        assert_eq!(reported([damaged, damaged, TroubleCause::Cluster]), "stream c: failed");
    }

    #[test]
    fn a_failure_of_the_storage_does_not_hide_one_that_prevents_an_opening() {
        use TroubleCause::{Damaged, Incomplete, Storage};
        let reported = |causes: [TroubleCause; 2]| {
            let (mut outcome, name) = (LoadedStreams { moves: 0, failed: Vec::new() }, "a".parse().unwrap());
            let results = causes.map(|cause| (&name, Err::<(), _>(Failure::new(cause, "failed"))));
            outcome.tolerate_all(results.into()).unwrap_err().0.cause
        };
        assert_eq!(reported([Incomplete, Storage]), Incomplete);
        assert_eq!(reported([Storage, Incomplete]), Incomplete);
        assert_eq!(reported([Damaged, Storage]), Storage);
    }
}
