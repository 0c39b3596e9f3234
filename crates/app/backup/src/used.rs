//! The objects that backups need: those of their streams, and the record objects that these name.
//!
//! Holds: an object that is not known to be unused counts as used. If a backup cannot be read, nothing is known.

use std::collections::BTreeSet;

use futures::StreamExt;
use object_store::path::Path;

use crate::location::Store;
use crate::manifest::{self, Backup, StreamContent, StreamInBackup};
use crate::{BackupError, ManifestError, TableInBackup, layout, written};

/// Objects that are read at the same time.
const READS_MAX: usize = 16;

/// The objects that some backups use.
#[derive(Debug, Default)]
pub(crate) struct Used {
    backups: BTreeSet<String>,
    objects: BTreeSet<Path>,
    /// Folders whose objects may all be used, because the object that names them is damaged.
    unknown: BTreeSet<Path>,
}

impl Used {
    /// What all backups at a location use. Fails if one of them cannot be read.
    pub(crate) async fn by_all(store: &Store) -> Result<Used, BackupError> {
        let mut used = Used::default();
        used.add_new(store).await?;
        Ok(used)
    }

    /// Adds what backups use that were made since the last call.
    pub(crate) async fn add_new(&mut self, store: &Store) -> Result<(), BackupError> {
        for found in store.list(&layout::backups_folder()).await? {
            let Some(id) = layout::backup_id(&found.name).filter(|id| !self.backups.contains(*id)) else { continue };
            match manifest::read_backup(store, id).await {
                Ok(backup) => self.add_backup(store, &backup).await?,
                // Another deletion was faster.
                Err(BackupError::Manifest(ManifestError::Unknown { .. })) => {}
                // A file of people or of their tools.
                Err(BackupError::Manifest(_)) if layout::time_of_backup(id).is_none() => {}
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    async fn add_backup(&mut self, store: &Store, backup: &Backup) -> Result<(), BackupError> {
        self.backups.insert(backup.id.clone());
        self.add_tables(&backup.tables);
        // Most streams that did not change are in several backups.
        let new = backup.streams.iter().filter(|stream| !self.objects.contains(&stream.object()));
        let reads: Vec<_> =
            new.map(|stream| async move { (stream, manifest::read_stream(store, stream).await) }).collect();
        let mut reads = futures::stream::iter(reads).buffer_unordered(READS_MAX);
        while let Some((stream, read)) = reads.next().await {
            match read {
                // A schedule has deleted the backup meanwhile, with this object.
                Err(BackupError::Manifest(_)) if !store.has(&layout::backup_object(&backup.id)).await? => {}
                Err(BackupError::Manifest(_)) => {
                    // The object may have been a patch of any other one.
                    self.unknown.insert(layout::streams_folder().join(stream.name.as_str()));
                    self.objects.insert(stream.object());
                    self.unknown.insert(layout::stream_folder(&backup.cluster, stream.stream_id));
                }
                read => self.add(stream, &read?),
            }
        }
        Ok(())
    }

    /// Adds one stream of a backup.
    pub(crate) fn add(&mut self, stream: &StreamInBackup, content: &StreamContent) {
        self.objects.insert(stream.object());
        self.objects.extend(content.record_objects().chain(content.base_object()));
    }

    /// Adds the lease tables of a backup.
    pub(crate) fn add_tables(&mut self, tables: &[TableInBackup]) {
        self.objects.extend(tables.iter().map(TableInBackup::object));
    }

    /// Whether a backup uses an object. The mark of an object counts as the object.
    pub(crate) fn contains(&self, name: &Path) -> bool {
        let marked = written::object_of_any_mark(name);
        let name = marked.as_ref().unwrap_or(name);
        self.objects.contains(name) || self.unknown.iter().any(|folder| name.prefix_matches(folder))
    }
}
