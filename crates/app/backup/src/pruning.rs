//! Chooses the backups that `--keep-last` deletes.
//!
//! Holds: a backup is deleted only if a newer one that replaces it shows no damage. So the newest good backup stays.

use std::collections::{BTreeMap, BTreeSet};

use thalweg_types::StreamName;

use crate::BackupError;
use crate::location::Store;
use crate::manifest::{self, Backup, Listed, StreamInBackup};
use crate::verify::shows_damage;

/// The outcome of [`prunable`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Prunable {
    /// The backups to delete, oldest first.
    pub ids: Vec<String>,
    /// The backups that would have replaced older ones, and are damaged.
    pub damaged: Vec<String>,
}

/// Those of the [`superseded`] backups at a location that can be deleted safely.
pub async fn prunable(store: &Store, keep: usize, of: Option<&Backup>) -> Result<Prunable, BackupError> {
    let Listed { backups, written, .. } = manifest::list(store).await?;
    // Earlier versions order a backup by their clock alone, so the storage's clock has to confirm that order.
    let is_confirmed = |newer: &Backup, older: &Backup| {
        older.order_ms.is_some() || written.get(newer.id.as_str()) >= written.get(older.id.as_str())
    };
    let mut damage = BTreeMap::<&str, bool>::new();
    let mut ids = Vec::new();
    for older in superseded(&backups, keep, of) {
        for newer in backups.iter().rev().take_while(|newer| newer.id != older.id) {
            if !replaces(newer, older) || !is_confirmed(newer, older) {
                continue;
            }
            let is_damaged = match damage.get(newer.id.as_str()) {
                Some(is_damaged) => *is_damaged,
                None => shows_damage(store, newer).await?,
            };
            damage.insert(&newer.id, is_damaged);
            if !is_damaged {
                ids.push(older.id.clone());
                break;
            }
        }
    }
    damage.retain(|_, is_damaged| *is_damaged);
    Ok(Prunable { ids, damaged: damage.into_keys().map(str::to_owned).collect() })
}

/// The backups with at least `keep` newer ones of the same cluster and the same streams. Both lists begin with the oldest.
/// `of` limits them to the others that are like this one.
///
/// Backups that were made without a majority or are partial lack records: they do not count, and stay. So do those of a
/// schedule, which deletes them itself. A backup with replica warnings supersedes only others that have some.
pub fn superseded<'b>(backups: &'b [Backup], keep: usize, of: Option<&Backup>) -> Vec<&'b Backup> {
    let is_selected = |backup: &&Backup| counts(backup) && of.is_none_or(|of| is_alike(of, backup));
    let by_age: Vec<&Backup> = backups.iter().filter(is_selected).collect();
    let newer = |at: usize| by_age[at + 1..].iter().filter(|newer| replaces(newer, by_age[at])).count();
    let old = (0..by_age.len()).filter(|at| newer(*at) >= keep).map(|at| by_age[at]);
    old.filter(|old| of.is_none_or(|of| of.id != old.id)).collect()
}

/// Whether `backups[at]` is the last complete one of its kind from before a recovery or a rollback, so that the later ones
/// may lack records that it has. The list begins with the oldest.
pub fn is_last_before_loss(backups: &[Backup], at: usize) -> bool {
    let (backup, later) = (&backups[at], &backups[at + 1..]);
    let is_complete = |it: &Backup| !it.without_majority && !it.is_partial();
    let repeats = |it: &Backup| is_complete(it) && is_alike(it, backup) && it.set_back_ms == backup.set_back_ms;
    // A recovery of the controller gives the cluster another id, but keeps those of its streams.
    let has_stream =
        |own: &StreamInBackup| backup.streams.iter().any(|it| (&it.name, it.stream_id) == (&own.name, own.stream_id));
    let is_same_cluster = |it: &Backup| it.cluster == backup.cluster || it.streams.iter().any(has_stream);
    let follows_loss = |it: &Backup| it.set_back_ms > backup.set_back_ms && is_same_cluster(it);
    is_complete(backup) && !later.iter().any(repeats) && later.iter().any(follows_loss)
}

fn counts(backup: &Backup) -> bool {
    backup.schedule_secs.is_none() && !backup.without_majority && !backup.is_partial()
}

fn replaces(newer: &Backup, older: &Backup) -> bool {
    // After a rollback or a recovery, the older backup has records that the cluster has lost.
    let is_same_history = newer.set_back_ms == older.set_back_ms;
    counts(newer)
        && is_alike(newer, older)
        && is_same_history
        && (older.has_replica_warnings() || !newer.has_replica_warnings())
}

/// Whether two backups were made by the same command: of all streams, or of the same ones.
fn is_alike(a: &Backup, b: &Backup) -> bool {
    let names =
        |backup: &Backup| backup.streams.iter().map(|stream| stream.name.clone()).collect::<BTreeSet<StreamName>>();
    a.cluster == b.cluster && (a.all_streams && b.all_streams || names(a) == names(b))
}
