//! The last backup of a schedule, which the next backup builds on.
//!
//! It serves two purposes. A shard that cannot be read is carried over from it. And while it is *trusted*, the next backup
//! takes the names of existing objects from it instead of listing the storage, so that an idle shard costs no request.
//!
//! ```text
//! rechecks/<cluster>      written by `verify` when it has found damage; the next scheduled backup deletes it and lists
//! ```
//! Holds: a backup is trusted only if this process has written it, it still exists, and the storage was listed within
//! [`recheck_interval`]. No deletion removes an object that an existing backup names.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt;
use object_store::path::Path;
use thalweg_types::StreamId;
use tokio::time::Instant;

use super::Schedule;
use crate::location::{Store, StoreError};
use crate::manifest::patch::Base;
use crate::manifest::{self, Backup, StreamContent};
use crate::order::newest_first;
use crate::{BackupError, Stale};

/// The storage is listed again after this many backups, and after [`RECHECK_MAX`] at the latest.
const RECHECK_BACKUPS: u32 = 120;
const RECHECK_MAX: Duration = Duration::from_secs(3600);
/// Objects of streams that are read at the same time.
const READS_MAX: usize = 16;

/// A backup with the contents of its streams.
#[derive(Debug)]
pub(crate) struct Previous {
    pub(crate) backup: Backup,
    /// Streams whose objects are damaged are left out.
    pub(crate) streams: BTreeMap<StreamId, PreviousStream>,
    /// When the storage was last listed. `None` if the backup is not trusted.
    pub(crate) listed: Option<Instant>,
    /// The ids of backups that are known to be ordered before it.
    pub(crate) follows: BTreeSet<String>,
}

/// One stream of it.
#[derive(Debug)]
pub(crate) struct PreviousStream {
    pub(crate) content: StreamContent,
    /// The SHA-256 of its object.
    pub(crate) sha256: String,
    /// What the next version of a large object can be a patch of.
    pub(crate) base: Option<Base>,
}

/// The longest time within which a schedule notices objects that were deleted, archived or marked by others.
fn recheck_interval(every_secs: u32) -> Duration {
    (Duration::from_secs(every_secs.into()) * RECHECK_BACKUPS).min(RECHECK_MAX)
}

fn recheck_request(cluster: &str) -> Path {
    Path::from("rechecks").join(cluster)
}

/// Makes the next scheduled backup of a cluster list the storage, so that it sees the marks of damaged objects.
pub(crate) async fn request_recheck(store: &Store, cluster: &str) -> Result<(), StoreError> {
    let text = Bytes::from_static(
        b"`thalweg backup verify` has found damage. The next scheduled backup checks all objects.\n",
    );
    store.put(&recheck_request(cluster), vec![text]).await
}

impl Previous {
    /// Takes the last backup out of the schedule, or reads it from the storage. If the new backup fails, it puts nothing
    /// back, so the backup after it lists the storage and reuses what was copied. `ids` are those at the location.
    pub(crate) async fn take(
        schedule: &Schedule,
        store: &Store,
        ids: &BTreeSet<String>,
    ) -> Result<Option<Previous>, BackupError> {
        let request = recheck_request(&schedule.cluster);
        let known = schedule.replace_previous(None);
        let is_requested = store.has(&request).await?;
        if is_requested {
            store.delete(&request).await?;
        }
        if let Some(mut known) = known
            && ids.contains(&known.backup.id)
        {
            known.listed.take_if(|listed| is_requested || listed.elapsed() >= recheck_interval(schedule.every_secs));
            return Ok(Some(known));
        }
        let Some(backup) = newest(store, ids, &schedule.cluster).await? else { return Ok(None) };
        let reads =
            backup.streams.iter().map(|stream| async move { (stream, manifest::read_stream(store, stream).await) });
        let mut reads = futures::stream::iter(Vec::from_iter(reads)).buffered(READS_MAX);
        let mut streams = BTreeMap::new();
        while let Some((stream, read)) = reads.next().await {
            let content = match read {
                // The stream is copied from the cluster. If that fails too, its new entry says that it has no copy.
                Err(BackupError::Manifest(_)) => continue,
                Err(BackupError::Store(error)) if error.is_archived() => continue,
                read => read?,
            };
            streams.insert(stream.stream_id, PreviousStream { content, sha256: stream.sha256.clone(), base: None });
        }
        drop(reads);
        Ok(Some(Previous { backup, streams, listed: None, follows: BTreeSet::new() }))
    }

    /// Whether its objects are known to exist and to belong to the logs of this cluster.
    pub(crate) fn is_trusted(&self) -> bool {
        self.listed.is_some()
    }
}

/// The newest backup of a cluster that lists everything. If it is a manual one, it gets the lease tables of the newest
/// scheduled one: the schedule deletes the table objects that its backups name, so it must not name those of a manual backup.
async fn newest(store: &Store, ids: &BTreeSet<String>, cluster: &str) -> Result<Option<Backup>, BackupError> {
    let mut manual: Option<Backup> = None;
    let ids = Vec::from_iter(ids.iter().cloned());
    let mut backups = newest_first(&ids, |id| async move { manifest::read_backup(store, &id).await }).boxed();
    while let Some(read) = backups.next().await {
        let backup = match read {
            // The deletion of old backups reports those that cannot be read.
            Err(BackupError::Manifest(_)) => continue,
            Err(BackupError::Store(error)) if error.is_archived() => continue,
            read => read?,
        };
        if backup.cluster != cluster || backup.without_majority || !backup.lists_everything() {
            continue;
        }
        if backup.schedule_secs.is_none() {
            manual.get_or_insert(backup);
            continue;
        }
        let Some(manual) = manual else { return Ok(Some(backup)) };
        let since_scheduled = Stale { complete_until_ms: backup.created_ms, why: String::new() };
        return Ok(Some(Backup {
            tables: backup.tables,
            tables_stale: backup.tables_stale.or(Some(since_scheduled)),
            ..manual
        }));
    }
    Ok(manual.map(|manual| Backup { tables: Vec::new(), ..manual }))
}

#[cfg(test)]
mod tests {
    use thalweg_types::UnixMillis;

    use super::*;
    use crate::TableInBackup;
    use crate::manifest::Made;

    async fn newest_of_a(store: &Store) -> Backup {
        newest(store, &manifest::ids(store).await.unwrap(), "a").await.unwrap().unwrap()
    }

    #[tokio::test]
    async fn a_schedule_builds_on_the_newest_backup_of_a_second() {
        let store = Store::in_memory();
        for created_ms in 1_000..1_010 {
            let made = Made { all_streams: true, schedule_secs: Some(1), ..Made::default() };
            manifest::write_backup(&store, UnixMillis(created_ms), "a".to_owned(), made, Vec::new(), Vec::new())
                .await
                .unwrap();
            assert_eq!(newest_of_a(&store).await.created_ms, created_ms);
        }
    }

    #[tokio::test]
    async fn a_schedule_builds_on_a_newer_manual_backup_but_not_on_its_tables() {
        let store = Store::in_memory();
        let mut seen = Vec::new();
        for (second, cluster, schedule_secs) in [(1, "a", None), (2, "a", Some(30)), (3, "a", None), (4, "b", Some(30))]
        {
            let made = Made { all_streams: true, schedule_secs, ..Made::default() };
            let tables = vec![TableInBackup { name: "leases".to_owned(), sha256: String::new(), items: second }];
            manifest::write_backup(&store, UnixMillis(second * 1000), cluster.to_owned(), made, Vec::new(), tables)
                .await
                .unwrap();
            let found = newest_of_a(&store).await;
            seen.push((found.created_ms / 1000, found.tables.first().map(|table| table.items)));
        }
        assert_eq!(seen, [(1, None), (2, Some(2)), (3, Some(2)), (3, Some(2))]);
    }
}
