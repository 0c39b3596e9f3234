//! Loads one backup into a standby: its streams, what its jobs use, and its lease tables.
//!
//! Holds: the backup counts as loaded only when all of it is. A stream that fails does not hold up the others. Lease tables
//! come last, so that no lease names a shard that the standby lacks.

use std::collections::BTreeSet;
use std::time::Duration;

use futures::future::join_all;
use thalweg_backup::follow::SavedStream;
use thalweg_backup::location::Store;
use thalweg_backup::{Backup, BackupError, StreamInBackup, tables};
use thalweg_catalog::{
    BackupMark, Catalog, CatalogOperation, JobResource, StandbyChange, StandbyPhase, TableSchema, TroubleCause,
};
use thalweg_types::{StreamId, UnixMillis};

use super::Follower;
use crate::Failure;

/// Streams that are loaded at the same time.
const STREAMS_MAX: usize = 8;
/// How long a stream waits for the deletion of an earlier one of its name.
const DELETION_TIMEOUT: Duration = Duration::from_secs(5);

impl Follower<'_> {
    pub(super) async fn load(&mut self, store: &Store, backup: &Backup) -> Result<(), Failure> {
        let created_at = UnixMillis(backup.created_ms);
        self.site.change_standby(StandbyChange::Begin { cluster: backup.cluster.clone(), backup: created_at }).await?;
        let catalog = self.site.catalog();
        self.loaded.lock().retain(|group, _| catalog.groups().contains_key(group));
        let present: BTreeSet<StreamId> = backup.streams.iter().map(|stream| stream.stream_id).collect();
        let gone =
            Vec::from_iter(catalog.standby_streams().map(|(source, _)| source).filter(|id| !present.contains(id)));
        for source in gone {
            self.site.change_standby(StandbyChange::Forget { backup: created_at, source }).await?;
        }
        let moves = self.load_streams(store, backup).await?;
        self.load_resources(&backup.resources).await?;
        self.load_tables(store, backup).await?;
        let tables = backup.tables.iter().map(|table| table.name.clone()).collect();
        let backup = BackupMark { id: backup.id.clone(), created_at };
        Ok(self.site.change_standby(StandbyChange::Loaded { backup, tables, moves }).await?)
    }

    /// Returns the number of moves that the standby has had if no other node has made one meanwhile.
    async fn load_streams(&self, store: &Store, backup: &Backup) -> Result<u64, Failure> {
        let mut moves = self.standby()?.moves;
        let mut streams: Vec<&StreamInBackup> = backup.streams.iter().collect();
        // A cluster gives ids in rising order.
        streams.sort_by_key(|stream| stream.stream_id);
        let mut failures = Vec::new();
        for streams in streams.chunks(STREAMS_MAX) {
            let reads =
                Vec::from_iter(streams.iter().map(|stream| SavedStream::read(store, &stream.name, &stream.sha256)));
            let mut defined = Vec::new();
            for (stream, read) in streams.iter().zip(join_all(reads).await) {
                match self.define(stream, read, UnixMillis(backup.created_ms), &mut moves).await {
                    Ok(saved) => defined.push((*stream, saved)),
                    Err(failure) => failures.push(failure.of(format_args!("stream {}", stream.name))),
                }
            }
            let loads = Vec::from_iter(
                defined.iter().map(|(stream, saved)| self.load_stream(store, stream.stream_id, saved, None)),
            );
            failures.extend(join_all(loads).await.into_iter().filter_map(Result::err));
            // Each further stream would wait for the storage too.
            if let Some(failure) = failures.iter().find(|failure| failure.0.cause == TroubleCause::Storage) {
                return Err(failure.clone());
            }
            failures.truncate(1);
        }
        failures.pop().map_or(Ok(moves), Err)
    }

    /// Brings the stream in the catalog up to date, on nodes that can load it.
    async fn define(
        &self,
        stream: &StreamInBackup,
        read: Result<SavedStream, BackupError>,
        backup: UnixMillis,
        moves: &mut u64,
    ) -> Result<SavedStream, Failure> {
        let (saved, source, catalog) = (read?, stream.stream_id, self.site.catalog());
        let exists = catalog.followed_stream(source).is_some();
        if !exists {
            let mut catalog = self.site.node.catalog.clone();
            let is_free = catalog.wait_for(|catalog| catalog.stream(&stream.name).is_none());
            // Otherwise the catalog refuses, and says why.
            let _ = tokio::time::timeout(DELETION_TIMEOUT, is_free).await;
        }
        if !exists || catalog.standby_stream(source).is_none_or(|known| known.sha256 != stream.sha256) {
            let (definition, sha256, positions) =
                (Box::new(saved.definition()), stream.sha256.clone(), saved.positions().encode());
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

    async fn load_tables(&mut self, store: &Store, backup: &Backup) -> Result<(), Failure> {
        let client = self.site.client();
        let mut gone = self.standby()?.tables;
        gone.extend(self.tables.keys().cloned());
        gone.retain(|name| backup.tables.iter().all(|table| table.name != *name));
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
            false => Err(Failure::new(TroubleCause::Cluster, "the standby loads nothing any more")),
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
