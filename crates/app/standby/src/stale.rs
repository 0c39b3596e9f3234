//! The streams of a backup that are not up to date: as the catalog stores them, and as callers see them.

use thalweg_backup::follow::Positions;
use thalweg_backup::{Backup, Stale, StreamInBackup};
use thalweg_catalog::{Catalog, StaleStream, StaleStreams, Stream, TroubleCause};
use thalweg_proto::v1;
use thalweg_types::UnixMillis;

use crate::Failure;

/// The cause and the remedy for the [`outdated`] streams.
pub(crate) const OUTDATED: &str = "the standby may lack records that the source has restored in its replicas and backups \
    since they were loaded: run `thalweg standby stop` and then `thalweg standby follow` again";

/// The streams that the standby has loaded from objects that the source has replaced since. A log cannot be amended.
pub(crate) fn outdated(catalog: &Catalog) -> impl Iterator<Item = &Stream> {
    let outdated = catalog.standby_streams().filter(|(_, followed)| Positions::is_outdated(&followed.positions));
    outdated.filter_map(|(source, _)| catalog.followed_stream(source).map(|stream| &**stream))
}

/// The streams of a standby that may lack records of any age, because of the replicas of the source.
pub(crate) fn of_replicas(catalog: &Catalog, backup: &Backup) -> Vec<StaleStream> {
    let entry = |saved: &StreamInBackup| {
        let stream = catalog.followed_stream(saved.stream_id)?;
        let why = match Positions::is_outdated(&catalog.standby_stream(saved.stream_id)?.positions) {
            true => OUTDATED.to_owned(),
            false => format!("at the source, {}", saved.confirmed_replica_warning()?.explained()),
        };
        Some(StaleStream { name: saved.name.to_string(), complete_until: stream.created_at, why })
    };
    backup.streams.iter().filter_map(entry).collect()
}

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
