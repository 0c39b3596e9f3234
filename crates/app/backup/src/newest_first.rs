//! Reads backups from the newest to the oldest, and no more of them than the caller needs.
//!
//! An id has the time in whole seconds, so all backups of a second are read before any of them is returned.

use std::borrow::Borrow;
use std::cmp::Reverse;

use futures::{Stream, StreamExt, stream};

use crate::{Backup, BackupError, layout};

/// `ids` are in rising order. Within a second, the errors come first, because such a backup may be the newest.
pub(crate) fn newest_first<B: Borrow<Backup>, Reading: Future<Output = Result<B, BackupError>>>(
    ids: &[String],
    read: impl Fn(String) -> Reading,
) -> impl Stream<Item = Result<B, BackupError>> {
    let seconds = ids.chunk_by(|a, b| layout::time_of_backup(a) == layout::time_of_backup(b));
    let seconds = Vec::from_iter(seconds.rev().map(<[String]>::to_vec));
    let reads = stream::iter(seconds).then(move |ids| futures::future::join_all(ids.into_iter().map(&read)));
    reads.flat_map(|mut backups| {
        backups.sort_by_key(|read| read.as_ref().ok().map(|backup| Reverse(B::borrow(backup).created_ms)));
        stream::iter(backups)
    })
}
