//! Deletes backups, and the objects that no other backup needs.
//!
//! Backups share objects, and a backup on another machine may be choosing some of them at this moment. No lock tells a
//! deletion about it. These steps make it safe:
//!
//! ```text
//!   delete the backup objects ─► list what no backup uses ─► set it aside ─► look for new backups, bring back theirs
//!                                                                 │
//!   the first deletion after DELAY: delete what is set aside ◄────┘ unless a backup uses it by then
//! ```
//! A backup that is being made looks, before and after it writes its backup object, whether something that it uses was
//! set aside, and brings it back. So either the deletion sees the backup, or the backup sees the deletion.
//!
//! Holds: no step can damage a backup, in whatever order deletions and backups take theirs. An interrupted deletion leaves
//! objects that are unused or set aside, and the next one continues with them. Ages are differences between times of the
//! storage, so clocks of machines do not matter.

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use futures::{StreamExt, TryStreamExt};
use object_store::path::Path;
use thalweg_types::{UnixMillis, trim_invisible};

use crate::layout::{self, RecordObject};
use crate::location::{Store, StoreError};
use crate::set_aside::{self, SINCE, SetAside};
use crate::store::Found;
use crate::used::Used;
use crate::{BackupError, ManifestError, manifest, written};

/// How long objects without a backup stay, and then again how long they stay set aside. Far more than a backup needs from
/// its last look at them to its end, and less than a day, so that each nightly deletion continues the one before.
pub const DELAY: Duration = Duration::from_secs(12 * 3600);

/// Objects that are moved or deleted at the same time.
const CHANGES_MAX: usize = 16;

/// When the space of a deleted backup becomes free.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Free {
    /// After [`DELAY`], with later deletions.
    Later,
    /// At once. Damages backups that are being made at the same time.
    Now,
}

/// What a deletion has done.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Deleted {
    /// The backups that exist no more.
    pub backups: Vec<String>,
    /// Bytes of the objects that were deleted.
    pub freed_bytes: u64,
    /// Bytes of objects that no backup uses and that later deletions delete.
    pub waiting_bytes: u64,
    /// Why no object was deleted: a backup cannot be read, so what it uses is unknown.
    pub unreadable: Option<String>,
}

/// Deletes these backups, and frees what no other one needs. Without ids, it only does the latter.
pub async fn delete(store: &Store, ids: &[String], free: Free, now: UnixMillis) -> Result<Deleted, BackupError> {
    let ids: BTreeSet<&str> = ids.iter().map(|id| trim_invisible(id)).collect();
    for id in &ids {
        match manifest::read_backup(store, id).await {
            // A backup that cannot be read can be deleted. Other files stay.
            Err(BackupError::Manifest(ManifestError::Damaged { .. } | ManifestError::Format { .. }))
                if layout::time_of_backup(id).is_some() => {}
            Err(BackupError::Manifest(_)) => return Err(ManifestError::Unknown { id: (*id).to_owned() }.into()),
            read => drop(read?),
        }
    }
    for id in &ids {
        store.delete(&layout::backup_object(id)).await?;
    }
    let delay = if free == Free::Now { Duration::ZERO } else { DELAY };
    let swept = sweep(store, delay, free, now).await?;
    Ok(Deleted { backups: ids.into_iter().map(str::to_owned).collect(), ..swept })
}

/// Deletes what was set aside more than `delay` ago, and sets aside what no backup has used for `delay`.
async fn sweep(store: &Store, delay: Duration, free: Free, now: UnixMillis) -> Result<Deleted, BackupError> {
    let folder = layout::deletion_folder(now);
    let since = folder.clone().join(SINCE);
    store
        .put(&since, vec![Bytes::from_static(b"No backup needs the objects here. A later deletion removes them.\n")])
        .await?;
    let mut used = match Used::by_all(store).await {
        Ok(used) => used,
        Err(BackupError::Manifest(error)) => {
            store.delete(&since).await?;
            return Ok(Deleted { unreadable: Some(error.to_string()), ..Deleted::default() });
        }
        Err(error) => return Err(error),
    };
    set_aside::bring_back(store, &used).await?;
    let earlier = set_aside::list(store).await?;
    let Some(now) = earlier.iter().find(|entry| entry.found.name == since).map(|entry| entry.found.written) else {
        // Another deletion frees everything at this moment.
        return Ok(Deleted::default());
    };
    let is_old = |written: UnixMillis| u128::from(now.0.saturating_sub(written.0)) >= delay.as_millis();
    let mut swept = delete_old(store, &folder, earlier, is_old).await?;

    let unused = unused(store, &used, free).await?;
    let (old, young): (Vec<Found>, Vec<Found>) = unused.into_iter().partition(|found| is_old(found.written));
    let (old_bytes, young_bytes) = (bytes(&old), bytes(&young));
    swept.waiting_bytes += young_bytes;
    if free == Free::Now {
        delete_each(store, names(old)).await?;
        swept.freed_bytes += old_bytes;
    } else if !old.is_empty() {
        each(names(old), |name| {
            let aside: Path = folder.parts().chain(name.parts()).collect();
            async move { store.rename(&name, &aside).await.map(drop) }
        })
        .await?;
        swept.waiting_bytes += old_bytes;
        // The objects of a backup that was finished meanwhile get their names back. Later ones look for themselves.
        used.add_new(store).await?;
        set_aside::bring_back(store, &used).await?;
        return Ok(swept);
    }
    store.delete(&since).await?;
    Ok(swept)
}

/// Deletes what earlier deletions have set aside long enough ago. Backups that use some of it have got it back before.
async fn delete_old(
    store: &Store,
    present: &Path,
    earlier: Vec<SetAside>,
    is_old: impl Fn(UnixMillis) -> bool,
) -> Result<Deleted, BackupError> {
    let (times, objects): (Vec<SetAside>, Vec<SetAside>) = earlier.into_iter().partition(SetAside::tells_time);
    let has_time = |entry: &SetAside| times.iter().any(|time| time.deletion == entry.deletion);
    // Without its time, for example after a copy of the folder that broke off, the delay begins again.
    let timeless: BTreeSet<Path> =
        objects.iter().filter(|entry| !has_time(entry)).map(|entry| entry.deletion.clone()).collect();
    for deletion in timeless {
        store.put(&deletion.join(SINCE), Vec::new()).await?;
    }
    let old: Vec<SetAside> =
        times.into_iter().filter(|time| time.deletion != *present && is_old(time.found.written)).collect();
    let is_of = |entry: &SetAside, time: &SetAside| entry.deletion == time.deletion;
    // A deletion in a bucket may take hours, and its last copies are younger than its beginning.
    let is_gone = |entry: &SetAside| is_old(entry.found.written) && old.iter().any(|time| is_of(entry, time));
    let (gone, waiting): (Vec<SetAside>, Vec<SetAside>) = objects.into_iter().partition(is_gone);
    let old = old.into_iter().filter(|time| !waiting.iter().any(|entry| is_of(entry, time))).collect();
    let found = |entries: Vec<SetAside>| entries.into_iter().map(|entry| entry.found).collect::<Vec<Found>>();
    let (gone, waiting) = (found(gone), found(waiting));
    let swept = Deleted { freed_bytes: bytes(&gone), waiting_bytes: bytes(&waiting), ..Deleted::default() };
    delete_each(store, names(gone)).await?;
    // The times go last, so that an interrupted deletion knows the age of the rest.
    delete_each(store, names(found(old))).await?;
    Ok(swept)
}

/// The objects that no backup uses.
///
/// A damaged one may be written again under its name at this moment, by a backup that uses it from then on. So it stays,
/// unless no backup is being made. The same applies to an archived one, which cannot be moved either.
async fn unused(store: &Store, used: &Used, free: Free) -> Result<Vec<Found>, StoreError> {
    let (mut unused, mut damaged) = (Vec::new(), BTreeSet::new());
    for folder in [layout::records_folder(), layout::streams_folder(), layout::tables_folder()] {
        let mut found = store.found(&folder);
        while let Some(found) = found.try_next().await? {
            let marked = written::marked_object(&found.name);
            let object = found.name.filename().and_then(|name| name.parse::<RecordObject>().ok());
            let is_cut_off = object.is_some_and(|object| object.bytes != found.bytes);
            damaged.extend(marked.or_else(|| (is_cut_off || found.is_archived).then(|| found.name.clone())));
            let object = written::object_of_any_mark(&found.name);
            if !used.contains(&found.name) && layout::is_object(object.as_ref().unwrap_or(&found.name)) {
                unused.push(found);
            }
        }
    }
    if free == Free::Later {
        let is_damaged = |name: &Path| damaged.contains(written::marked_object(name).as_ref().unwrap_or(name));
        unused.retain(|found| !is_damaged(&found.name));
    }
    Ok(unused)
}

fn bytes(found: &[Found]) -> u64 {
    found.iter().map(|found| found.bytes).sum()
}

fn names(found: Vec<Found>) -> Vec<Path> {
    found.into_iter().map(|found| found.name).collect()
}

/// Deletes objects at once.
pub(crate) async fn delete_each(store: &Store, names: Vec<Path>) -> Result<(), StoreError> {
    each(names, |name| async move { store.delete(&name).await }).await
}

async fn each<F>(names: Vec<Path>, change: impl Fn(Path) -> F) -> Result<(), StoreError>
where
    F: Future<Output = Result<(), StoreError>>,
{
    futures::stream::iter(names).map(change).buffer_unordered(CHANGES_MAX).try_collect().await
}

#[cfg(test)]
#[path = "deletion_test.rs"]
mod deletion_test;
