//! Finds out which clusters have backups at a location, and which of them are still writing there.

use std::collections::BTreeMap;
use std::time::Duration;

use thalweg_types::UnixMillis;

use super::finder::is_loadable;
use crate::location::Store;
use crate::owners::{self, RENEWAL_INTERVAL_MAX, Signs};
use crate::{Backup, BackupError, manifest};

/// A cluster that has written to a location.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Writer {
    /// Its id.
    pub cluster: String,
    /// The id of its newest backup that a standby can load.
    pub last_backup: Option<String>,
    /// Whether its schedule is running, and no standby has taken over from it.
    pub is_writing: bool,
}

/// The clusters that have a backup at a location which a standby can load, or that are making their first one.
pub async fn writers(store: &Store, now: UnixMillis) -> Result<Vec<Writer>, BackupError> {
    Ok(writers_of(&manifest::list(store).await?.backups, &Signs::list(store).await?, now))
}

/// The time of the last sign of life of a cluster, if that is recent. `newest` is the cluster's newest backup.
pub fn last_active(cluster: &str, newest: Option<&Backup>, signs: &Signs, now: UnixMillis) -> Option<UnixMillis> {
    let every = newest.and_then(|backup| backup.schedule_secs).map(|secs| Duration::from_secs(secs.into()));
    let renewal_interval = every.map_or(RENEWAL_INTERVAL_MAX, |every| every.min(RENEWAL_INTERVAL_MAX));
    let renewed = signs.renewals().filter(|(id, _)| *id == cluster).map(|(_, written)| written).max();
    // Earlier versions have no tokens, so their scheduled backups are the only sign.
    let (written, interval) = match renewed {
        Some(renewed) => (renewed, renewal_interval),
        None => (UnixMillis(newest?.created_ms), every?),
    };
    owners::is_recent(written, interval, now).then_some(written)
}

fn writers_of(backups: &[Backup], signs: &Signs, now: UnixMillis) -> Vec<Writer> {
    let mut by_cluster: BTreeMap<&str, Vec<&Backup>> = signs.renewals().map(|(id, _)| (id, Vec::new())).collect();
    for backup in backups.iter().filter(|backup| is_loadable(backup)) {
        by_cluster.entry(&backup.cluster).or_default().push(backup);
    }
    let writer = |(cluster, mut backups): (&str, Vec<&Backup>)| {
        backups.sort_by_key(|backup| backup.order());
        let scheduled = backups.iter().rfind(|backup| backup.schedule_secs.is_some()).copied();
        let is_writing = signs.successor_of(cluster).is_none() && last_active(cluster, scheduled, signs, now).is_some();
        Writer { cluster: cluster.to_owned(), last_backup: backups.last().map(|last| last.id.clone()), is_writing }
    };
    by_cluster.into_iter().map(writer).filter(|writer| writer.is_writing || writer.last_backup.is_some()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::owners::{Sign, Token};

    const NOW: UnixMillis = UnixMillis(10_000_000);

    fn backup(cluster: &str, age_secs: u64, schedule_secs: Option<u32>) -> Backup {
        let (cluster, created_ms) = (cluster.to_owned(), NOW.0 - age_secs * 1000);
        Backup { cluster, created_ms, schedule_secs, all_streams: true, has_all_jobs: true, ..Backup::default() }
    }

    fn token(cluster: &str, age_secs: u64) -> Sign {
        let token = Token { epoch: 1, value: 1 };
        Sign::Token { lineage: cluster.into(), cluster: cluster.into(), token, at: NOW.minus_ms(age_secs * 1000) }
    }

    #[test]
    fn a_cluster_is_writing_while_its_token_or_its_schedule_is_recent_and_no_standby_has_taken_over() {
        let backups = [
            backup("daily", 5_000, Some(86_400)),
            backup("daily-stopped", 5_000, Some(86_400)),
            backup("earlier-version", 40, Some(30)),
            backup("earlier-version-stopped", 70, Some(30)),
            backup("manual", 1, None),
            backup("replaced", 1, Some(30)),
        ];
        let taken_over = Sign::TakenOver { cluster: "replaced".into(), by: "other".into() };
        let tokens = [("daily", 100), ("daily-stopped", 200), ("first-backup", 1), ("gone", 900), ("replaced", 1)];
        let signs = Signs(tokens.into_iter().map(|(id, age)| token(id, age)).chain([taken_over]).collect());
        let found = writers_of(&backups, &signs, NOW);
        let writing = found.iter().filter(|writer| writer.is_writing).map(|writer| writer.cluster.as_str());
        assert_eq!(Vec::from_iter(writing), ["daily", "earlier-version", "first-backup"]);
        assert!(found.iter().all(|writer| writer.cluster != "gone"), "it has no backup to follow");
    }
}
