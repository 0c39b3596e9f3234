//! The streams of a backup that are not up to date: as the catalog stores them, and as callers see them.

use thalweg_backup::{Backup, Stale};
use thalweg_catalog::{StaleStream, StaleStreams, TroubleCause};
use thalweg_proto::v1;
use thalweg_types::UnixMillis;

use crate::Failure;

/// The streams that the source could not copy completely, and its lease tables if it could not read them.
pub(crate) fn of_backup(backup: &Backup) -> Vec<StaleStream> {
    let entry = |name: String, stale: &Stale| StaleStream {
        name,
        complete_until: UnixMillis(stale.complete_until_ms),
        why: stale.why.clone(),
    };
    let streams = backup.stale_streams().map(|(name, stale)| entry(name.to_string(), stale));
    streams.chain(backup.tables_stale.iter().map(|stale| entry(String::new(), stale))).collect()
}

/// During an upgrade the catalog cannot store the list, so the stream that is furthest behind is reported as a failure.
pub(crate) fn as_failure(stale: &StaleStreams) -> Result<(), Failure> {
    let Some(StaleStream { name, why, .. }) = stale.oldest.first() else { return Ok(()) };
    let what = if name.is_empty() { "the lease tables".to_owned() } else { format!("stream {name}") };
    Err(Failure::new(TroubleCause::Cluster, why).of(format_args!("the backups lack the newest records of {what}")))
}

pub(crate) fn describe(stale: &StaleStreams, now: UnixMillis) -> Option<v1::StaleStreams> {
    let stream = |stream: &StaleStream| v1::StaleStream {
        name: stream.name.clone(),
        complete_until_ms: stream.complete_until.0,
        behind_ms: now.0.saturating_sub(stream.complete_until.0),
        why: stream.why.clone(),
    };
    (!stale.is_empty())
        .then(|| v1::StaleStreams { count: stale.count, oldest: stale.oldest.iter().map(stream).collect() })
}
