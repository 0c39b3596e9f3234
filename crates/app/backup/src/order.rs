//! The order of the backups at a location, which does not depend on a correct clock.
//!
//! Each backup has a time that only orders it, [`Backup::order_ms`]. That is the time of the clock, unless the location
//! has a backup with that time or a later one. The id contains the whole seconds of this time, so a listing also orders
//! the backups that cannot be read. Ages and expiry use [`Backup::created_ms`], which is never adjusted.
//!
//! Holds: a backup is ordered after every backup that existed at its location when it began.

use std::borrow::Borrow;
use std::cmp::Reverse;
use std::collections::BTreeSet;

use futures::{Stream, StreamExt, stream};
use thalweg_types::UnixMillis;

use crate::location::Store;
use crate::scheduled::previous::Previous;
use crate::{Backup, BackupError, layout, manifest};

/// How far a backup is ordered after the newest one if the clock is not past that. It is shorter than any interval of a
/// schedule, so that the clock catches up. It is long enough that few backups share a second, and must be read together.
const STEP_MS: u64 = 250;

impl Backup {
    /// The time by which it is ordered.
    pub fn order(&self) -> UnixMillis {
        UnixMillis(self.order_ms.unwrap_or(self.created_ms))
    }
}

/// The time that orders a backup which begins `now`, at a location with these `ids`.
pub(crate) async fn next(
    store: &Store,
    ids: &BTreeSet<String>,
    previous: Option<&Previous>,
    now: UnixMillis,
) -> Result<UnixMillis, BackupError> {
    let last_second = ids.iter().rev().find_map(|id| layout::second_of_backup(id));
    let Some(second) = last_second.filter(|second| second.secs() >= now.secs()) else { return Ok(now) };
    let mut newest = second;
    for id in ids.iter().filter(|id| layout::second_of_backup(id) == Some(second)) {
        let order = match previous.filter(|previous| previous.backup.id == *id || previous.follows.contains(id)) {
            Some(previous) => previous.backup.order(),
            None => read_order(store, id).await?.unwrap_or(UnixMillis(second.0 + 999)),
        };
        newest = newest.max(order);
    }
    Ok(if now > newest { now } else { UnixMillis(newest.0 + STEP_MS) })
}

/// `None` if the backup cannot be read.
async fn read_order(store: &Store, id: &str) -> Result<Option<UnixMillis>, BackupError> {
    match manifest::read_backup(store, id).await {
        Err(BackupError::Manifest(_)) => Ok(None),
        Err(BackupError::Store(error)) if error.is_archived() => Ok(None),
        read => Ok(Some(read?.order())),
    }
}

/// Reads backups from the newest to the oldest, a second at a time, and no more of them than the caller needs.
///
/// `ids` are in rising order. Within a second, the errors come first, because such a backup may be the newest.
pub(crate) fn newest_first<B: Borrow<Backup>, Reading: Future<Output = Result<B, BackupError>>>(
    ids: &[String],
    read: impl Fn(String) -> Reading,
) -> impl Stream<Item = Result<B, BackupError>> {
    let seconds = ids.chunk_by(|a, b| layout::time_of_backup(a) == layout::time_of_backup(b));
    let seconds = Vec::from_iter(seconds.rev().map(<[String]>::to_vec));
    let reads = stream::iter(seconds).then(move |ids| futures::future::join_all(ids.into_iter().map(&read)));
    reads.flat_map(|mut backups| {
        backups.sort_by_key(|read| read.as_ref().ok().map(|backup| Reverse(B::borrow(backup).order())));
        stream::iter(backups)
    })
}

#[cfg(test)]
#[path = "order_test.rs"]
pub(crate) mod order_test;
