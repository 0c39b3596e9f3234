//! Deletes the backups of a schedule that are not kept, with the objects that only they use.
//!
//! It counts in memory how often each object is used, so a backup is read twice in its life: when it appears, and when it
//! is deleted. A new leader counts again.
//!
//! Holds: no count is ever too low, wherever a call fails or is dropped. An object is deleted only while all backups of
//! the schedule are counted. What is left behind is found by [`crate::deletion`].

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures::{StreamExt, TryStreamExt};
use object_store::path::Path;
use sha2::{Digest, Sha256};
use thalweg_types::UnixMillis;
use tokio::time::Instant;

use super::keep::{self, Made};
use crate::layout::{self, ObjectKind, RecordObject};
use crate::location::Store;
use crate::manifest::{self, Backup, StreamInBackup};
use crate::verify::shows_damage;
use crate::{BackupError, ManifestError, deletion};

/// Objects of streams that are read at the same time.
const READS_MAX: usize = 8;
/// Backups that a call counts, and deletes, however late it is. It must be faster than the schedule adds them.
const STEPS_MIN: usize = 3;

/// What one node knows of the backups of its schedule.
#[derive(Debug)]
pub struct Ledger {
    cluster: String,
    /// The backups that were read; `None` for those that are not of the schedule.
    backups: BTreeMap<String, Option<Made>>,
    /// Those whose objects are in `uses`.
    counted: BTreeSet<String>,
    /// By the hash of its name, how many backups name an object, or how many objects of streams.
    uses: BTreeMap<u64, u32>,
}

impl Ledger {
    /// For the schedule of this cluster.
    pub fn new(cluster: String) -> Ledger {
        Ledger { cluster, backups: BTreeMap::new(), counted: BTreeSet::new(), uses: BTreeMap::new() }
    }

    /// Deletes what is not kept. It must not run beside a backup of the schedule. It ends soon after `deadline`, and
    /// the next call goes on.
    pub async fn tidy(
        &mut self,
        store: &Store,
        keep: Duration,
        now: UnixMillis,
        deadline: Instant,
    ) -> Result<(), BackupError> {
        let listed = manifest::ids(store).await?;
        if !self.counted.is_subset(&listed) {
            // An operator has deleted one, so its counts cannot be taken back.
            self.counted.clear();
            self.uses.clear();
        }
        self.backups.retain(|id, _| listed.contains(id));
        let mut unreadable = None;
        let is_new = |id: &String| !self.counted.contains(id) && self.backups.get(id).is_none_or(Option::is_some);
        let new: Vec<String> = listed.into_iter().filter(is_new).collect();
        let is_late = |steps: usize| steps >= STEPS_MIN && Instant::now() >= deadline;
        for (steps, id) in new.iter().enumerate() {
            if is_late(steps) {
                return unreadable.map_or(Ok(()), Err);
            }
            match self.count(store, id).await {
                Err(BackupError::Manifest(ManifestError::Unknown { .. })) => {}
                Err(error @ BackupError::Manifest(_)) => unreadable = Some(error),
                counted => counted?,
            }
        }
        let expired = self.expired(store, &new, keep, now, deadline).await?;
        for (steps, id) in expired.iter().enumerate() {
            if is_late(steps) {
                break;
            }
            self.delete(store, id, unreadable.is_none()).await?;
        }
        unreadable.map_or(Ok(()), Err)
    }

    /// The backups to delete. Before a good one is among them, the newest good one is checked, unless the schedule has
    /// just made it. `new` are the backups that this call has read.
    async fn expired(
        &mut self,
        store: &Store,
        new: &[String],
        keep: Duration,
        now: UnixMillis,
        deadline: Instant,
    ) -> Result<Vec<String>, BackupError> {
        let mut checks = 0;
        loop {
            let backups = keep::in_order(self.backups.values().flatten().cloned().collect(), now);
            let mut expired = keep::expired(&backups, keep, now);
            let is_good = |id: &String| backups.iter().any(|made| made.id == *id && made.is_good());
            let newest_good = backups.iter().rfind(|made| made.is_good());
            let Some(good) = newest_good.filter(|_| expired.iter().any(is_good)) else { return Ok(expired) };
            if checks >= STEPS_MIN && Instant::now() >= deadline {
                expired.retain(|id| !is_good(id));
                return Ok(expired);
            }
            let is_fresh = backups.last() == Some(good) && new.contains(&good.id);
            if is_fresh || !is_damaged(store, &good.id).await? {
                return Ok(expired);
            }
            self.backups.insert(good.id.clone(), Some(Made { is_damaged: true, ..good.clone() }));
            checks += 1;
        }
    }

    async fn count(&mut self, store: &Store, id: &str) -> Result<(), BackupError> {
        let backup = manifest::read_backup(store, id).await?;
        let Some(every_secs) = backup.schedule_secs.filter(|_| backup.cluster == self.cluster) else {
            self.backups.insert(id.to_owned(), None);
            return Ok(());
        };
        let recent = recent_objects(store, self.streams_used(&backup, 0)).await;
        let made = Made {
            id: id.to_owned(),
            created: UnixMillis(backup.created_ms),
            order: backup.order_ms.map(UnixMillis),
            every_ms: u64::from(every_secs) * 1000,
            is_partial: backup.is_partial() || backup.has_replica_warnings(),
            is_damaged: recent.is_err(),
            set_back_ms: backup.set_back_ms,
        };
        self.backups.insert(id.to_owned(), Some(made));
        let recent = recent?;
        for object in described_by(&backup).iter().chain(&recent) {
            *self.uses.entry(key(object)).or_default() += 1;
        }
        self.counted.insert(id.to_owned());
        Ok(())
    }

    async fn delete(&mut self, store: &Store, id: &str, frees: bool) -> Result<(), BackupError> {
        let objects = match self.objects_of(store, id).await {
            // It was damaged since it was counted.
            Err(BackupError::Manifest(_)) => Vec::new(),
            objects => objects?,
        };
        store.delete(&layout::backup_object(id)).await?;
        self.backups.remove(id);
        self.counted.remove(id);
        let unused: Vec<Path> = objects.into_iter().filter(|object| self.release(object)).collect();
        if frees {
            deletion::delete_each(store, unused).await?;
        }
        Ok(())
    }

    /// The objects whose counts fall with this backup.
    async fn objects_of(&self, store: &Store, id: &str) -> Result<Vec<Path>, BackupError> {
        if !self.counted.contains(id) {
            return Ok(Vec::new());
        }
        let backup = manifest::read_backup(store, id).await?;
        let recent = recent_objects(store, self.streams_used(&backup, 1)).await?;
        Ok([recent, described_by(&backup)].concat())
    }

    /// The streams of a backup whose objects are used this often.
    fn streams_used<'b>(&self, backup: &'b Backup, uses: u32) -> Vec<&'b StreamInBackup> {
        let used = |stream: &StreamInBackup| self.uses.get(&key(&stream.object())).copied().unwrap_or(0);
        backup.streams.iter().filter(|stream| used(stream) == uses).collect()
    }

    /// Returns whether that was the last use of the object.
    fn release(&mut self, object: &Path) -> bool {
        let key = key(object);
        let Some(uses) = self.uses.get_mut(&key) else { return false };
        *uses -= 1;
        *uses == 0 && self.uses.remove(&key).is_some()
    }
}

async fn is_damaged(store: &Store, id: &str) -> Result<bool, BackupError> {
    match manifest::read_backup(store, id).await {
        Err(BackupError::Manifest(_)) => Ok(true),
        read => shows_damage(store, &read?).await,
    }
}

fn key(object: &Path) -> u64 {
    u64::from_le_bytes(Sha256::digest(object.as_ref())[..8].try_into().expect("eight bytes"))
}

/// The objects of its streams and tables.
fn described_by(backup: &Backup) -> Vec<Path> {
    backup.streams.iter().map(StreamInBackup::object).chain(backup.tables.iter().map(|table| table.object())).collect()
}

/// The small record objects of these streams, and the bases of their patches.
async fn recent_objects(store: &Store, streams: Vec<&StreamInBackup>) -> Result<Vec<Path>, BackupError> {
    let reads: Vec<_> = streams.into_iter().map(|stream| recent_objects_of(store, stream)).collect();
    futures::stream::iter(reads).buffered(READS_MAX).try_concat().await
}

async fn recent_objects_of(store: &Store, stream: &StreamInBackup) -> Result<Vec<Path>, BackupError> {
    let content = manifest::read_stream(store, stream).await?;
    let object = |name: &Path| name.filename()?.parse::<RecordObject>().ok();
    Ok(content
        .record_objects()
        .filter(|name| object(name).is_some_and(|object| object.kind == ObjectKind::Recent))
        .chain(content.base_object())
        .collect())
}

#[cfg(test)]
#[path = "ledger_test.rs"]
mod ledger_test;
